package properties

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/config"
	"minikafka/internal/server/security"
)

// jaasLogin returns the login module in sasl.jaas.config or, if that is unset, in the KafkaClient
// section of the JAAS file that KAFKA_OPTS names.
func (p Properties) jaasLogin() (security.JAASEntry, error) {
	path := security.JAASFileOption(os.Getenv("KAFKA_OPTS"))
	if p["sasl.jaas.config"] != "" || path == "" {
		login, err := security.ParseJAASConfig(p["sasl.jaas.config"])
		if err != nil {
			return login, fmt.Errorf("sasl.jaas.config: %w", err)
		}
		return login, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return security.JAASEntry{}, fmt.Errorf("KAFKA_OPTS: java.security.auth.login.config: %w", err)
	}
	sections, err := security.ParseJAASFile(string(text))
	if err != nil {
		return security.JAASEntry{}, fmt.Errorf("%s: %w", path, err)
	}
	if len(sections["KafkaClient"]) == 0 {
		return security.JAASEntry{}, fmt.Errorf("Could not find a 'KafkaClient' entry in the JAAS configuration. System property 'java.security.auth.login.config' is %s", path)
	}
	return sections["KafkaClient"][0], nil
}

func (p Properties) saslMechanism() (sasl.Mechanism, error) {
	login, err := p.jaasLogin()
	if err != nil {
		return nil, err
	}
	user := login.Options["username"]
	password := login.Options["password"]
	token := login.Options["tokenauth"] == "true"
	switch mechanism := p["sasl.mechanism"]; mechanism {
	case security.Plain:
		return plain.Auth{User: user, Pass: password}.AsMechanism(), nil
	case security.ScramSHA256:
		return scram.Auth{User: user, Pass: password, IsToken: token}.AsSha256Mechanism(), nil
	case security.ScramSHA512:
		return scram.Auth{User: user, Pass: password, IsToken: token}.AsSha512Mechanism(), nil
	default:
		return nil, fmt.Errorf("unsupported sasl.mechanism %q: must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512",
			mechanism)
	}
}

// tlsConfig returns the client TLS configuration for host. The host may be empty when only
// validating the properties.
func (p Properties) tlsConfig(host string) (*tls.Config, error) {
	return security.ClientTLS(config.New(p), host, os.ReadFile)
}

func (p Properties) dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	cfg, err := p.tlsConfig(cmp.Or(host, "localhost"))
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{
		NetDialer: &net.Dialer{Timeout: 10 * time.Second},
		Config:    cfg,
	}).DialContext(ctx, network, address)
}

// Identity returns the principal that a broker assigns to a client with these properties, and the
// password if the client uses SCRAM. The principal is empty if it depends on the broker, as it does
// for a certificate or a delegation token.
func (p Properties) Identity() (principal string, scramPassword config.Password) {
	switch protocol := strings.ToUpper(p["security.protocol"]); {
	case protocol == "SSL":
		return "", ""
	case !strings.HasPrefix(protocol, "SASL_"):
		return "User:ANONYMOUS", ""
	}
	login, _ := p.jaasLogin() // An invalid entry has no username.
	return login.Identity(p["sasl.mechanism"])
}

// TLSDialer returns a function that connects with the ssl.* properties, or an error if they are invalid.
func (p Properties) TLSDialer() (func(ctx context.Context, network, address string) (net.Conn, error), error) {
	_, err := p.tlsConfig("")
	return p.dialTLS, err
}

// PasswordLogin returns the SASL user and password. ok is false if the client does not log in with them.
func (p Properties) PasswordLogin() (user, password string, ok bool) {
	if !strings.HasPrefix(strings.ToUpper(strings.TrimSpace(p["security.protocol"])), "SASL_") {
		return "", "", false
	}
	login, _ := p.jaasLogin() // An invalid entry has no username.
	user = login.Options["username"]
	return user, login.Options["password"], user != "" && login.Options["tokenauth"] != "true"
}
