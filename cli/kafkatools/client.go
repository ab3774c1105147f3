package kafkatools

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/config"
	"minikafka/security"
)

// Properties holds client configuration under the Java client's key names, such as
// security.protocol.
type Properties map[string]string

// ReadProperties parses a Java properties file. If file is empty, it returns empty Properties.
func ReadProperties(file string) (Properties, error) {
	if file == "" {
		return Properties{}, nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	props, err := config.ParseProperties(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return props, nil
}

// setPairs applies key=value pairs from the command line.
func (p Properties) setPairs(pairs []string) {
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		p[name] = value
	}
}

// Millis parses a property in milliseconds. It returns fallback if the property is unset or not an
// integer.
func (p Properties) Millis(name string, fallback time.Duration) time.Duration {
	if ms, err := strconv.ParseInt(p[name], 10, 64); err == nil {
		return time.Duration(ms) * time.Millisecond
	}
	return fallback
}

// addConnectionFlags defines --bootstrap-server and --command-config.
func addConnectionFlags(flags *pflag.FlagSet) {
	flags.String("bootstrap-server", "", "bootstrap brokers, as host:port[,host:port…]")
	flags.String("command-config", "", "client properties file")
}

// validateBootstrapServer checks that --bootstrap-server is non-empty and includes a port.
func (l *commandLine) validateBootstrapServer() error {
	switch servers := l.stringFlag("bootstrap-server"); {
	case strings.TrimSpace(servers) == "":
		return l.usageErrorf("Error while validating the bootstrap address\n")
	case !strings.Contains(servers, ":"):
		return l.usageErrorf("Please provide valid host:port like host1:9091,host2:9092\n")
	}
	return nil
}

// adminClient sends a tool's admin requests. Its context expires after default.api.timeout.ms,
// which defaults to 60 s as in Kafka's Admin client.
type adminClient struct {
	*kgo.Client
	ctx    context.Context
	cancel context.CancelFunc
	// controller is the target of all requests with --bootstrap-controller, and nil otherwise.
	// Controllers serve no Metadata for kgo to route by.
	controller *kgo.Broker
}

func (l *commandLine) newAdminClient() (*adminClient, error) {
	return l.connect(l.stringFlag("command-config"), l.stringFlag("bootstrap-server"))
}

// withAdminClient wraps a tool action: it checks the required flags, creates an admin client, and
// closes it afterward.
func withAdminClient(handler func(*commandLine, *adminClient) error, required ...string) func(*commandLine) error {
	return func(l *commandLine) error {
		if err := l.requireFlags(required...); err != nil {
			return err
		}
		a, err := l.newAdminClient()
		if err != nil {
			return err
		}
		defer a.close()
		return handler(l, a)
	}
}

func (l *commandLine) connect(file, servers string) (*adminClient, error) {
	props, err := ReadProperties(file)
	if err != nil {
		return nil, err
	}
	props["bootstrap.servers"] = servers
	if err := props.ResolveReferences(); err != nil {
		return nil, err
	}
	timeout := props.Millis("default.api.timeout.ms", time.Minute)
	client, err := props.NewClient(kgo.RetryTimeout(timeout))
	if err != nil {
		return nil, fmt.Errorf("Failed to create new KafkaAdminClient\n%w", err)
	}
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	return &adminClient{Client: client, ctx: ctx, cancel: cancel}, nil
}

func (a *adminClient) close() {
	a.cancel()
	a.Close()
}

// sendRequest sends req to the responsible broker or the controller, retrying dial errors until the
// client's timeout.
func sendRequest[R kmsg.Response](a *adminClient, req kmsg.Request) (R, error) {
	var target requestor = a.Client
	if a.controller != nil {
		target = a.controller
	}
	resp, err := target.Request(a.ctx, req)
	for dial := new(net.OpError); errors.As(err, &dial) && dial.Op == "dial" && waitBackoff(a.ctx); {
		// Scripts often run a tool while the broker is still starting.
		resp, err = target.Request(a.ctx, req)
	}
	if err != nil {
		var zero R
		return zero, requestError(err, req)
	}
	return resp.(R), nil
}

// waitBackoff sleeps for the retry backoff. It returns false if ctx is done first.
func waitBackoff(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(100 * time.Millisecond):
		return true
	}
}

// requestError converts the error of a failed request. Network errors and timeouts get Apache
// Kafka's timeout message, followed by the cause.
func requestError(err error, req kmsg.Request) error {
	if broker := new(kerr.Error); errors.As(err, &broker) {
		return errorForCode(broker.Code, nil)
	}
	name := kmsg.NameForKey(req.Key())
	if dial := new(net.OpError); !errors.As(err, &dial) && !errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s: %w", name, err)
	}
	if req.Key() == int16(kmsg.Metadata) {
		name = "listTopics"
	}
	return fmt.Errorf("Timed out waiting for a node assignment. Call: %s%s\nCheck that a broker is reachable at --bootstrap-server: %w",
		strings.ToLower(name[:1]), name[1:], err)
}

// apiError is an error code and message from a Kafka response.
type apiError struct {
	code    int16
	message string
}

func (r *apiError) Error() string { return r.message }

// errorForCode returns an *apiError for a response's error code and optional message, or nil if the
// code is 0.
func errorForCode(code int16, message *string) error {
	if code == 0 {
		return nil
	}
	if message != nil && *message != "" {
		return &apiError{code, *message}
	}
	if e := kerr.TypedErrorForCode(code); e != nil {
		return &apiError{code, e.Description}
	}
	return &apiError{code, fmt.Sprintf("unknown error code %d", code)}
}

// firstAPIError returns the error of the first failed result, or nil. errorFields extracts a
// result's error code and message.
func firstAPIError[R any](results []R, errorFields func(R) (int16, *string)) error {
	for _, r := range results {
		if err := errorForCode(errorFields(r)); err != nil {
			return err
		}
	}
	return nil
}

// asJavaException prefixes an API error with its Java exception class, as some of Kafka's tools
// print it. Other errors are returned unchanged.
func asJavaException(err error) error {
	r := new(apiError)
	if !errors.As(err, &r) {
		return err
	}
	class := ""
	if e := kerr.TypedErrorForCode(r.code); e != nil {
		for word := range strings.SplitSeq(e.Message, "_") {
			class += word[:1] + strings.ToLower(word[1:])
		}
	}
	return fmt.Errorf("org.apache.kafka.common.errors.%sException: %w", class, err)
}

// NewClient returns a franz-go client configured from bootstrap.servers, client.id,
// retry.backoff.ms and the TLS and SASL properties. Other properties are ignored. opts take
// precedence. The caller must close the client.
func (p Properties) NewClient(opts ...kgo.Opt) (*kgo.Client, error) {
	servers, err := ParseBootstrapServers(p["bootstrap.servers"])
	if err != nil {
		return nil, err
	}
	all := []kgo.Opt{
		kgo.SeedBrokers(servers...), kgo.RequestRetries(1 << 30),
		kgo.RetryBackoffFn(func(int) time.Duration { return p.Millis("retry.backoff.ms", 100*time.Millisecond) }),
	}
	if id := p["client.id"]; id != "" {
		all = append(all, kgo.ClientID(id))
	}
	protocol := strings.ToUpper(strings.TrimSpace(p["security.protocol"]))
	// A misspelled protocol must not select an unencrypted connection.
	if !slices.Contains([]string{"", "PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, protocol) {
		return nil, fmt.Errorf("Invalid value %s for configuration security.protocol: String must be one of (case insensitive): SASL_SSL, PLAINTEXT, SSL, SASL_PLAINTEXT", p["security.protocol"])
	}
	if strings.HasSuffix(protocol, "SSL") {
		if _, err := p.tlsConfig(""); err != nil {
			return nil, err
		}
		all = append(all, kgo.Dialer(p.dialTLS))
	}
	if strings.HasPrefix(protocol, "SASL_") {
		mechanism, err := p.saslMechanism()
		if err != nil {
			return nil, err
		}
		all = append(all, kgo.SASL(mechanism))
	}
	return kgo.NewClient(append(all, opts...)...)
}

// ParseBootstrapServers returns the host:port addresses in a list of [LISTENER://]host:port entries,
// separated by commas or white space. As in Kafka's clients, the listener name has no effect.
func ParseBootstrapServers(list string) ([]string, error) {
	servers := strings.Fields(strings.ReplaceAll(list, ",", " "))
	if len(servers) == 0 {
		servers = []string{list}
	}
	for i, server := range servers {
		if _, address, ok := strings.Cut(server, "://"); ok {
			servers[i] = address
		}
		if strings.HasPrefix(servers[i], ":") && strings.Count(servers[i], ":") == 1 {
			servers[i] = "localhost" + servers[i]
		}
		if !strings.Contains(servers[i], ":") {
			return nil, fmt.Errorf("Invalid url in bootstrap.servers: %s\n--bootstrap-server must be host:port[,host:port…]", server)
		}
	}
	return servers, nil
}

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
	text, err := os.ReadFile(path) //nolint:gosec // the user names the file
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
	user, password := login.Options["username"], login.Options["password"]
	token := login.Options["tokenauth"] == "true"
	switch mechanism := p["sasl.mechanism"]; mechanism {
	case security.Plain:
		return plain.Auth{User: user, Pass: password}.AsMechanism(), nil
	case security.ScramSHA256:
		return scram.Auth{User: user, Pass: password, IsToken: token}.AsSha256Mechanism(), nil
	case security.ScramSHA512:
		return scram.Auth{User: user, Pass: password, IsToken: token}.AsSha512Mechanism(), nil
	default:
		return nil, fmt.Errorf("unsupported sasl.mechanism %q: must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512", mechanism)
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
	return (&tls.Dialer{NetDialer: &net.Dialer{Timeout: 10 * time.Second}, Config: cfg}).DialContext(ctx, network, address)
}
