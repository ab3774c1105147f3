package kafkatools

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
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

// Properties are a Java client's.
type Properties map[string]string

// ReadProperties reads a file of properties; "" is none.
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

// set takes key=value pairs of a command line.
func (p Properties) set(pairs []string) {
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		p[name] = value
	}
}

// Millis is a property that is a time in milliseconds.
func (p Properties) Millis(name string, otherwise time.Duration) time.Duration {
	if ms, err := strconv.ParseInt(p[name], 10, 64); err == nil {
		return time.Duration(ms) * time.Millisecond
	}
	return otherwise
}

// connection defines the options of each tool that say how to reach the cluster.
func connection(flags *pflag.FlagSet) {
	flags.String("bootstrap-server", "", "the brokers to connect to first, host:port[,host:port…]")
	flags.String("command-config", "", "a file with properties of the client")
}

// checkServers is what the tools check that read records or offsets.
func (l *line) checkServers() error {
	switch servers := l.value("bootstrap-server"); {
	case strings.TrimSpace(servers) == "":
		return l.usage("Error while validating the bootstrap address\n")
	case !strings.Contains(servers, ":"):
		return l.usage("Please provide valid host:port like host1:9091,host2:9092\n")
	}
	return nil
}

// admin is a client for a tool that asks and alters. It waits for a broker as long as Kafka's admin client does, 60 s.
type admin struct {
	*kgo.Client
	ctx context.Context
	end context.CancelFunc
	// direct is the controller that is asked, if not brokers: it has no metadata that a client could use.
	direct *kgo.Broker
}

func (l *line) admin() (*admin, error) {
	return l.connect(l.value("command-config"), l.value("bootstrap-server"))
}

// asks runs a tool that needs these options, with a client for all that it does.
func asks(do func(*line, *admin) error, needed ...string) func(*line) error {
	return func(l *line) error {
		if err := l.need(needed...); err != nil {
			return err
		}
		a, err := l.admin()
		if err != nil {
			return err
		}
		defer a.close()
		return do(l, a)
	}
}

func (l *line) connect(file, servers string) (*admin, error) {
	props, err := ReadProperties(file)
	if err != nil {
		return nil, err
	}
	props["bootstrap.servers"] = servers
	if err := props.ResolveReferences(); err != nil {
		return nil, err
	}
	timeout := props.Millis("default.api.timeout.ms", time.Minute)
	client, err := props.Client(kgo.RetryTimeout(timeout))
	if err != nil {
		return nil, fmt.Errorf("Failed to create new KafkaAdminClient\n%w", err)
	}
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	return &admin{Client: client, ctx: ctx, end: cancel}, nil
}

func (a *admin) close() {
	a.end()
	a.Close()
}

// ask sends a request to the broker that can answer it.
func ask[R kmsg.Response](a *admin, req kmsg.Request) (R, error) {
	var to asker = a.Client
	if a.direct != nil {
		to = a.direct
	}
	resp, err := to.Request(a.ctx, req)
	for dial := new(net.OpError); errors.As(err, &dial) && dial.Op == "dial" && pause(a.ctx); {
		resp, err = to.Request(a.ctx, req) // scripts start a tool and a broker together
	}
	if err != nil {
		var none R
		return none, unreachable(err, req)
	}
	return resp.(R), nil
}

// pause waits a moment; false says that the time is up.
func pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(100 * time.Millisecond):
		return true
	}
}

// unreachable is Kafka's message for a request that no broker has answered, and why.
func unreachable(err error, req kmsg.Request) error {
	if broker := new(kerr.Error); errors.As(err, &broker) {
		return refusal(broker.Code, nil)
	}
	name := kmsg.NameForKey(req.Key())
	if dial := new(net.OpError); !errors.As(err, &dial) && !errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s: %w", name, err)
	}
	if req.Key() == int16(kmsg.Metadata) {
		name = "listTopics"
	}
	return fmt.Errorf("Timed out waiting for a node assignment. Call: %s%s\nIs a broker there (--bootstrap-server)? %w",
		strings.ToLower(name[:1]), name[1:], err)
}

// refused is what a broker says of a request that it does not do.
type refused struct {
	code int16
	text string
}

func (r *refused) Error() string { return r.text }

// refusal is nil for code 0.
func refusal(code int16, message *string) error {
	if code == 0 {
		return nil
	}
	if message != nil && *message != "" {
		return &refused{code, *message}
	}
	if e := kerr.TypedErrorForCode(code); e != nil {
		return &refused{code, e.Description}
	}
	return &refused{code, fmt.Sprintf("unknown error code %d", code)}
}

// firstRefusal is what the broker says of the first result that it refuses; of is a result's code and message.
func firstRefusal[R any](results []R, of func(R) (int16, *string)) error {
	for _, r := range results {
		if err := refusal(of(r)); err != nil {
			return err
		}
	}
	return nil
}

// thrown is an error as the tools print it that do not unwrap Java's exceptions: with the class before the text.
func thrown(err error) error {
	r := new(refused)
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

// Client is a Kafka client with these properties. It knows what a client needs to be let in; of other properties it says nothing.
func (p Properties) Client(opts ...kgo.Opt) (*kgo.Client, error) {
	servers := strings.Split(p["bootstrap.servers"], ",")
	for i, server := range servers {
		servers[i] = strings.TrimSpace(server)
		if !strings.Contains(server, ":") {
			return nil, fmt.Errorf("Invalid url in bootstrap.servers: %s\n--bootstrap-server is host:port[,host:port…]", server)
		}
	}
	all := []kgo.Opt{
		kgo.SeedBrokers(servers...), kgo.RequestRetries(1 << 30),
		kgo.RetryBackoffFn(func(int) time.Duration { return p.Millis("retry.backoff.ms", 100*time.Millisecond) }),
	}
	if id := p["client.id"]; id != "" {
		all = append(all, kgo.ClientID(id))
	}
	protocol := strings.ToUpper(p["security.protocol"])
	if strings.HasSuffix(protocol, "SSL") {
		if _, err := p.tls(""); err != nil {
			return nil, err
		}
		all = append(all, kgo.Dialer(p.dialTLS))
	}
	if strings.HasPrefix(protocol, "SASL_") {
		mechanism, err := p.sasl()
		if err != nil {
			return nil, err
		}
		all = append(all, kgo.SASL(mechanism))
	}
	return kgo.NewClient(append(all, opts...)...)
}

func (p Properties) sasl() (sasl.Mechanism, error) {
	login, err := security.ParseLogin(p["sasl.jaas.config"])
	if err != nil {
		return nil, fmt.Errorf("sasl.jaas.config: %w", err)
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
		return nil, fmt.Errorf("sasl.mechanism is %q: this tool knows PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512", mechanism)
	}
}

// tls is for a host; "": for any.
func (p Properties) tls(host string) (*tls.Config, error) {
	return security.ClientTLS(config.New(p), host, os.ReadFile)
}

func (p Properties) dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	settings, err := p.tls(cmp.Or(host, "localhost"))
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{NetDialer: &net.Dialer{Timeout: 10 * time.Second}, Config: settings}).DialContext(ctx, network, address)
}
