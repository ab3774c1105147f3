package properties

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/config"
	"minikafka/internal/lib/certs"
	"minikafka/internal/lib/textfile"
	"minikafka/internal/server/security"
)

// Canonical returns a copy without white space around the values of the security properties, which Java trims, and
// with Java's names instead of librdkafka's. If p has both, Java's applies, as it does in Kafka's tools.
func (p Properties) Canonical() Properties {
	c := Properties{}
	maps.Copy(c, p)
	for name, value := range c {
		// librdkafka keeps the spaces of a user name and a password.
		switch {
		case strings.HasPrefix(name, "sasl.mechanism") && !config.HasPlaceholder(value):
			c[name] = strings.ToUpper(strings.TrimSpace(value))
		case name == "security.protocol", name == loginHandlerProperty, strings.HasPrefix(name, "ssl."),
			strings.HasPrefix(name, "sasl.mechanism"), strings.HasPrefix(name, "sasl.oauthbearer."):
			c[name] = strings.TrimSpace(value)
		}
	}
	rename := func(from, to string, isTaken bool) (isRenamed bool) {
		value := c[from]
		delete(c, from)
		if value != "" && !isTaken {
			c[to] = value
		}
		return value != "" && !isTaken
	}
	rename("sasl.mechanisms", "sasl.mechanism", c["sasl.mechanism"] != "")
	rename("sasl.oauthbearer.client.id", ClientIDProperty, c[ClientIDProperty] != "")
	rename("sasl.oauthbearer.client.secret", ClientSecretProperty, c[ClientSecretProperty] != "")
	for _, name := range []string{"ssl.ca.location", "https.ca.location"} {
		if c[name] == "probe" { // It selects the system's CAs.
			delete(c, name)
		}
	}
	hasTruststore := c["ssl.truststore.location"]+c["ssl.truststore.certificates"] != ""
	if rename("ssl.ca.location", "ssl.truststore.location", hasTruststore) ||
		rename("ssl.ca.pem", "ssl.truststore.certificates", hasTruststore) {
		c["ssl.truststore.type"] = "PEM"
	}
	if strings.EqualFold(c["ssl.endpoint.identification.algorithm"], "none") {
		c["ssl.endpoint.identification.algorithm"] = ""
	}
	return c
}

// Override sets the properties of layer. A login or a store in layer also replaces one that p has in another form.
func (p Properties) Override(layer Properties) {
	layer = layer.Canonical()
	// These would take precedence over the login of layer.
	if layer["sasl.jaas.config"]+layer["sasl.password"]+layer[ClientIDProperty] != "" {
		delete(p, TokenCommandProperty)
	}
	if layer["sasl.jaas.config"] != "" {
		delete(p, ClientIDProperty)
		delete(p, ClientSecretProperty)
	}
	for _, forms := range [][]string{
		{"sasl.jaas.config", "sasl.username sasl.password"},
		{"ssl.truststore.location", "ssl.truststore.certificates"},
		{"ssl.keystore.location", "ssl.keystore.key ssl.keystore.certificate.chain",
			"ssl.key.location ssl.certificate.location"},
	} {
		isSet := func(form string) bool {
			return slices.ContainsFunc(strings.Fields(form), func(name string) bool { return layer[name] != "" })
		}
		if slices.ContainsFunc(forms, isSet) {
			for _, name := range strings.Fields(strings.Join(slices.DeleteFunc(forms, isSet), " ")) {
				delete(p, name)
			}
		}
	}
	maps.Copy(p, layer)
}

// securityProtocol reports what security.protocol selects. A misspelled one must not select an unencrypted connection.
func (p Properties) securityProtocol() (usesTLS, usesSASL bool, _ error) {
	protocol := strings.ToUpper(strings.TrimSpace(p["security.protocol"]))
	if !slices.Contains([]string{"", "PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, protocol) {
		return false, false, fmt.Errorf(
			"Invalid value %s for configuration security.protocol: String must be one of (case insensitive): SASL_SSL, PLAINTEXT, SSL, SASL_PLAINTEXT",
			p["security.protocol"])
	}
	return strings.HasSuffix(protocol, "SSL"), strings.HasPrefix(protocol, "SASL_"), nil
}

// CheckLogin returns an error if sasl.username, sasl.password or TokenCommandProperty is set and would have no effect.
func (p Properties) CheckLogin() error {
	user, password := p["sasl.username"], p["sasl.password"]
	_, usesSASL, err := p.securityProtocol()
	if p[TokenCommandProperty] != "" {
		if !usesSASL {
			return cmp.Or(err, errors.New(TokenCommandProperty+" needs security.protocol=SASL_SSL or SASL_PLAINTEXT"))
		}
		return nil
	}
	if isComplete := usesSASL && user != "" && password != ""; user+password != "" && !isComplete {
		return cmp.Or(err, errors.New(
			"sasl.username and sasl.password must both be set, with security.protocol=SASL_SSL or SASL_PLAINTEXT"))
	}
	return nil
}

// jaasLogin returns the first that is set of sasl.jaas.config, librdkafka's sasl.username and sasl.password, and the
// KafkaClient section of the JAAS file that KAFKA_OPTS names.
func (p Properties) jaasLogin() (security.JAASEntry, error) {
	if user, password := p["sasl.username"], p["sasl.password"]; p["sasl.jaas.config"] == "" && user+password != "" {
		return security.JAASEntry{Options: map[string]string{"username": user, "password": password}}, p.CheckLogin()
	}
	path := security.JAASFileOption(os.Getenv("KAFKA_OPTS"))
	if p["sasl.jaas.config"] != "" || path == "" {
		login, err := security.ParseJAASConfig(p["sasl.jaas.config"])
		if err := cmp.Or(security.CheckJAASCharacters(p["sasl.jaas.config"]), err); err != nil {
			return login, fmt.Errorf("sasl.jaas.config: %w", err)
		}
		return login, nil
	}
	file, err := textfile.ReadBytes(path, textfile.MaxConfigBytes)
	if err != nil {
		return security.JAASEntry{}, fmt.Errorf("KAFKA_OPTS: java.security.auth.login.config: %w", err)
	}
	sections, err := security.ParseJAASFile(file)
	if err != nil {
		return security.JAASEntry{}, fmt.Errorf("%s: %w", path, err)
	}
	if len(sections["KafkaClient"]) == 0 {
		return security.JAASEntry{}, fmt.Errorf("Could not find a 'KafkaClient' entry in the JAAS configuration. System property 'java.security.auth.login.config' is %s", path)
	}
	return sections["KafkaClient"][0], nil
}

// Login holds the SASL credentials of a client.
type Login struct {
	Mechanism, Username, Password string
	IsToken                       bool // The credentials are those of a delegation token.
}

// login returns the zero Login if the client does not use SASL.
func (p Properties) login() (Login, error) {
	if _, usesSASL, err := p.securityProtocol(); !usesSASL {
		return Login{}, err
	}
	jaas, err := p.jaasLogin()
	return Login{
		Mechanism: p.Canonical()["sasl.mechanism"], Username: jaas.Options["username"],
		Password: jaas.Options["password"], IsToken: jaas.Options["tokenauth"] == "true",
	}, err
}

// SASL returns the mechanism with which a franz-go client logs in.
func (l Login) SASL() (sasl.Mechanism, error) {
	auth := scram.Auth{User: l.Username, Pass: l.Password, IsToken: l.IsToken}
	switch l.Mechanism {
	case security.Plain:
		return plain.Auth{User: l.Username, Pass: l.Password}.AsMechanism(), nil
	case security.ScramSHA256:
		return auth.AsSha256Mechanism(), nil
	case security.ScramSHA512:
		return auth.AsSha512Mechanism(), nil
	}
	return nil, fmt.Errorf("unsupported sasl.mechanism %q: must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512", l.Mechanism)
}

// tlsValues returns the ssl.* configs, with librdkafka's directory of CAs inline. Without a keystore, so are its
// certificate and key.
func (p Properties) tlsValues() (*config.Values, error) {
	p = p.Canonical()
	const truststore = "ssl.truststore.location"
	if info, err := os.Stat(p[truststore]); err == nil && info.IsDir() && p["ssl.truststore.type"] == "PEM" {
		text, err := certs.ReadCADirectory(p[truststore])
		if err != nil {
			return nil, err
		}
		p["ssl.truststore.certificates"], p[truststore] = string(text), ""
	}
	if p["ssl.keystore.location"]+p["ssl.keystore.key"] != "" {
		return config.New(p), nil
	}
	for from, to := range map[string]string{
		"ssl.certificate": "ssl.keystore.certificate.chain", "ssl.key": "ssl.keystore.key",
	} {
		text := []byte(p[from+".pem"])
		if path := p[from+".location"]; path != "" {
			var err error
			if text, err = certs.ReadFile(path); err != nil {
				return nil, fmt.Errorf("%s.location: %w", from, err)
			}
		}
		if len(text) > 0 {
			p[to], p["ssl.keystore.type"], p["ssl.keystore.password"] = string(text), "PEM", ""
		}
	}
	return config.New(p), nil
}

// inlineTLS returns the stores of the ssl.* properties as PEM text.
func (p Properties) inlineTLS() (c certs.Client, _ error) {
	v, err := p.tlsValues()
	if err != nil {
		return c, err
	}
	c.SkipHostnameVerification = config.Get(v, config.SSLEndpointIdentificationAlgorithm) == ""
	c.CA, c.Certificate, c.Key, err = security.ExportPEM(v, certs.ReadFile)
	return c, err
}

// TLSDialer returns a dialer that connects with the ssl.* properties, or an error if they are invalid. It reads the
// stores for each connection, so that they can be replaced.
func (p Properties) TLSDialer() (certs.Dialer, error) {
	dialer := func(host string) (*tls.Config, error) {
		v, err := p.tlsValues()
		if err != nil {
			return nil, err
		}
		return security.ClientTLS(v, host, certs.ReadFile)
	}
	_, err := dialer("")
	return dialer, err
}

// Identity returns the principal that a broker assigns to a client with these properties, and the
// password if the client uses SCRAM. The principal is empty if it depends on the broker, as it does
// for a certificate or a delegation token.
func (p Properties) Identity() (principal string, scramPassword config.Password) {
	switch usesTLS, usesSASL, _ := p.securityProtocol(); {
	case usesSASL:
		login, _ := p.jaasLogin() // An invalid entry has no username.
		return login.Identity(p.Canonical()["sasl.mechanism"])
	case usesTLS:
		return "", ""
	}
	return "User:ANONYMOUS", ""
}

// PasswordLogin returns the SASL user and password. ok is false if the client does not log in with them.
func (p Properties) PasswordLogin() (user, password string, ok bool) {
	l, _ := p.login() // An invalid entry has no username.
	return l.Username, l.Password, l.Username != "" && !l.IsToken && !p.usesIssuer()
}
