// Package properties creates franz-go clients from the Java client's configuration properties,
// including TLS and SASL. It is separate from package kclient so that programs that import package
// lock do not link the broker's config and security packages. Error messages match Apache Kafka's.
package properties

import (
	"cmp"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/lib/textfile"
	"minikafka/internal/server/security"
)

// Properties holds client configuration under the Java client's key names, such as
// security.protocol.
type Properties map[string]string

// Read parses a Java properties file. If file is empty, it returns empty Properties. It rejects
// TokenCommandProperty unless the file is a profile.
func Read(file string) (Properties, error) {
	if file == "" {
		return Properties{}, nil
	}
	text, err := textfile.ReadProperties(file)
	if err != nil {
		return nil, err
	}
	props, err := config.ParseProperties(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	if props[TokenCommandProperty] != "" && !isProfile(file) {
		return nil, fmt.Errorf("%s sets %s, but only a profile may run a command; remove that line, and "+
			"pass it with -X to minikafka profile create", file, TokenCommandProperty)
	}
	return props, nil
}

// SetPairs applies key=value pairs from the command line.
func (p Properties) SetPairs(pairs []string) {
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

// NewClient returns a franz-go client configured from bootstrap.servers, client.id,
// retry.backoff.ms, ReadOnlyProperty and the TLS and SASL properties. Other properties are ignored. opts take
// precedence. The caller must close the client.
func (p Properties) NewClient(opts ...kgo.Opt) (*kgo.Client, error) { return p.newClient(opts) }

func (p Properties) newClient(opts []kgo.Opt, alsoIfReadOnly ...kmsg.Key) (*kgo.Client, error) {
	p = maps.Clone(p) // The client reads the properties later, on its own goroutines.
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
	usesTLS, _, err := p.securityProtocol()
	if err != nil {
		return nil, err
	}
	if usesTLS {
		dialer, err := p.TLSDialer()
		if err != nil {
			return nil, err
		}
		all = append(all, kgo.Dialer(dialer.DialContext))
	}
	mechanism, err := p.mechanism()
	if err != nil {
		return nil, err
	}
	if mechanism != nil {
		all = append(all, kgo.SASL(mechanism))
	}
	if p.IsReadOnly() {
		return newReadOnlyClient(append(all, opts...), alsoIfReadOnly)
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
			return nil, fmt.Errorf(
				"Invalid url in bootstrap.servers: %s\n--bootstrap-server must be host:port[,host:port…]",
				server)
		}
	}
	return servers, nil
}

// ResolveReferences substitutes config provider references in place. Call it exactly once, after
// merging the properties file with the command-line properties. Errors never contain a resolved
// value.
func (p Properties) ResolveReferences() error {
	others := maps.Clone(p)
	delete(others, TokenCommandProperty) // Another file can declare the providers.
	resolved, err := config.ResolveReferences(others)
	if err != nil {
		return err
	}
	const jaas = "sasl.jaas.config"
	if resolved[jaas] != p[jaas] {
		if _, err := security.ParseJAASConfig(resolved[jaas]); err != nil {
			return fmt.Errorf("%s: %w", jaas, security.ErrInvalidResolvedJAAS)
		}
	}
	maps.Copy(p, resolved)
	return nil
}

// ProducerOpts translates Java producer properties to franz-go options. An empty compression.type
// means gzip. It returns an error if acks or compression.type is invalid. The options create no topic.
func (p Properties) ProducerOpts() ([]kgo.Opt, error) {
	opts := []kgo.Opt{
		kgo.ProducerLinger(p.Millis("linger.ms", 0)),
		kgo.ProduceRequestTimeout(p.Millis("request.timeout.ms", 30*time.Second)),
		kgo.RecordDeliveryTimeout(
			max(time.Second, p.Millis("delivery.timeout.ms", p.Millis("max.block.ms", time.Minute))),
		),
	}
	switch p["acks"] {
	case "0":
		opts = append(opts, kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite())
	case "1":
		opts = append(opts, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	case "", "-1", "all":
	default:
		return nil, fmt.Errorf(
			"org.apache.kafka.common.config.ConfigException: Invalid value %s for configuration acks: String must be one of: all, -1, 0, 1",
			p["acks"])
	}
	codec, ok := map[string]kgo.CompressionCodec{
		"":       kgo.GzipCompression(),
		"none":   kgo.NoCompression(),
		"gzip":   kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(),
		"lz4":    kgo.Lz4Compression(),
		"zstd":   kgo.ZstdCompression(),
	}[p["compression.type"]]
	if !ok {
		return nil, fmt.Errorf(
			"org.apache.kafka.common.config.ConfigException: Invalid value %s for configuration compression.type: String must be one of: none, gzip, snappy, lz4, zstd",
			p["compression.type"])
	}
	opts = append(opts, kgo.ProducerBatchCompression(codec))
	const defaultMaxRequestSize = "1048576" // The default of franz-go is lower than that of Apache Kafka.
	if size, err := strconv.ParseInt(cmp.Or(p["max.request.size"], defaultMaxRequestSize), 10, 32); err == nil {
		opts = append(opts, kgo.ProducerBatchMaxBytes(int32(size)))
	}
	return opts, nil
}
