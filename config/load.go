package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Sources holds the inputs of a node's static configuration, in increasing order of precedence.
type Sources struct {
	// Defaults is typically DevDefaults or nil. Kafka has no such layer, so these values are
	// reported as static configs.
	Defaults map[string]string
	File     []byte // Contents of server.properties; may be nil.
	// Environ holds KEY=value pairs. KAFKA_* variables become configs. The environment config
	// provider can read all of them, and uses os.Environ if Environ is nil.
	Environ []string
	// Overrides holds name=value pairs, as passed to --override.
	Overrides []string
	// OnRetry, if not nil, makes Load retry remote config providers for
	// minikafka.config.retry.timeout.ms. It is called before each retry with the time that remains.
	OnRetry func(err error, remaining time.Duration)
	// Needed, if not nil, names the only configs that the caller reads. Other configs that refer to
	// a provider are omitted, so it may be unavailable. If Load omits any, it validates nothing.
	Needed []string
	// InImage is true in the container image. A combined node that is the only voter then keeps the
	// single-replica internal topics of Defaults, because files for other images rely on that.
	InImage bool
	// MayLackThirdBroker makes a node in the image keep those defaults although it is not the only voter.
	MayLackThirdBroker bool
	// IsDevelopment is true for a node of `minikafka dev` or of a test fixture. See Values.IsDevelopmentBroker.
	IsDevelopment bool
	// IsTemporary is true if the node's data is removed when the node stops. It then does not flush by default.
	IsTemporary bool
}

// Warnings lists the configs that were set but are not applied. Callers should log them and
// continue.
type Warnings struct {
	Findings []Finding // One entry per setting, sorted by name.
	Unknown  []string  // Names of the Unknown findings.
	NoEffect []string  // Names of the Irrelevant findings.
	// UndeclaredAliases has one message for each config whose value stays literal because it refers
	// to an undeclared config provider.
	UndeclaredAliases []string
}

// DevDefaults returns the properties of a development server: a combined broker and controller on
// both loopback addresses, with single-replica internal topics and no initial rebalance delay. Like
// the server.properties in Kafka's image, they appear as STATIC_BROKER_CONFIG in DescribeConfigs.
// dataDir is a single path, which may contain commas.
func DevDefaults(dataDir string) map[string]string {
	return map[string]string{
		"node.id":                          "1",
		"process.roles":                    "broker,controller",
		"listeners":                        "PLAINTEXT://localhost:9092",
		"advertised.listeners":             "PLAINTEXT://localhost:9092",
		"log.dirs":                         EscapePath(dataDir),
		"offsets.topic.replication.factor": "1",
		"transaction.state.log.replication.factor":         "1",
		"transaction.state.log.min.isr":                    "1",
		"share.coordinator.state.topic.replication.factor": "1",
		"share.coordinator.state.topic.min.isr":            "1",
		"group.initial.rebalance.delay.ms":                 "0",
	}
}

// FixtureDefaults returns the properties that the test fixtures add to DevDefaults. With them, the
// members of a consumer or share group learn of a test's event within about 100 ms. The heartbeat
// interval of streams groups is unchanged, because Kafka Streams waits only two intervals for its topics.
func FixtureDefaults() map[string]string {
	return map[string]string{
		"group.consumer.heartbeat.interval.ms":     "100",
		"group.consumer.min.heartbeat.interval.ms": "100",
		"group.consumer.assignment.interval.ms":    "0",
		"group.share.heartbeat.interval.ms":        "100",
		"group.share.min.heartbeat.interval.ms":    "100",
		"group.share.assignment.interval.ms":       "0",
		"group.streams.assignment.interval.ms":     "0",
	}
}

// DevReplication returns the properties that give all topics of a development cluster up to three
// replicas, so that a cluster of three or more brokers survives the loss of one.
func DevReplication(brokers int) map[string]string {
	replicas := strconv.Itoa(min(brokers, 3))
	minISR := strconv.Itoa(max(min(brokers, 3)-1, 1))
	return map[string]string{
		"default.replication.factor": replicas, "offsets.topic.replication.factor": replicas,
		"transaction.state.log.replication.factor": replicas, "transaction.state.log.min.isr": minISR,
		"share.coordinator.state.topic.replication.factor": replicas, "share.coordinator.state.topic.min.isr": minISR,
	}
}

// supersededDefaults maps a config to the defaults that are dropped when the user sets it.
var supersededDefaults = map[string][]string{
	"listeners": {"advertised.listeners"},
	"broker.id": {"node.id"},
	"log.dir":   {"log.dirs"},
}

// singleNodeDefaults lists the development defaults that are unsafe in a multi-broker cluster.
var singleNodeDefaults = []string{
	"offsets.topic.replication.factor",
	"transaction.state.log.replication.factor", "transaction.state.log.min.isr",
	"share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.min.isr",
}

// Load merges the sources, resolves config provider references and validates the result. It fails
// on an unresolvable reference, on a configuration that Kafka would reject at startup, and with an
// *UnsupportedError on a Rejected setting. Warnings may be non-empty even if it fails.
func Load(s Sources) (*Values, Warnings, error) {
	explicit, err := ParseProperties(s.File)
	if err != nil {
		return nil, Warnings{}, err
	}
	env := PropertiesFromEnv(s.Environ)
	overrides := map[string]string{}
	for _, o := range s.Overrides {
		name, value, ok := strings.Cut(o, "=")
		if !ok {
			return nil, Warnings{}, fmt.Errorf("override %q is not of the form name=value", o)
		}
		overrides[strings.TrimSpace(name)] = value
	}
	all := mergeProperties(s.Defaults, explicit, env, overrides)
	providers, err := newProviders(all, s.Environ)
	if err != nil {
		return nil, Warnings{}, err
	}
	ctx := context.Background() // Each request has a timeout.
	resolver, err := s.awaitRemoteProviders(ctx, providers, all)
	if err != nil {
		return nil, Warnings{}, err
	}
	omitted := s.unneededReferences(providers, all)
	isPartial := len(omitted) > 0
	needsDerivedListeners := env[listeners.Name()] == "" && slices.Contains(s.Needed, listeners.Name())
	if !isPartial || needsDerivedListeners {
		if err := deriveListeners(ctx, env, resolver); err != nil {
			return nil, Warnings{}, err
		}
	}
	explicit = mergeProperties(explicit, env, overrides)
	resolved, err := resolver.resolveAll(ctx, withoutNames(explicit, omitted))
	if err != nil {
		return nil, Warnings{}, err
	}
	props := maps.Clone(s.Defaults)
	for name, dropped := range supersededDefaults {
		if _, ok := explicit[name]; ok {
			for _, d := range dropped {
				delete(props, d)
			}
		}
	}
	if s.mayHaveSeveralBrokers(explicit, resolved) {
		props = withoutNames(props, singleNodeDefaults)
	}
	s.dropDevelopmentDefaults(props, explicit, env)
	if isPartial {
		props = withoutNames(mergeProperties(props, resolved), omitted)
		_ = syncNodeIDAlias(props) // A node with conflicting IDs does not start.
		return New(props), Warnings{}, nil
	}
	v, err := resolver.loadStatic(ctx, mergeProperties(props, explicit))
	undeclared := providers.undeclaredAliasWarnings(explicit)
	if err != nil && undeclared != nil {
		err = fmt.Errorf("%w\n%s", err, strings.Join(undeclared, "\n"))
		undeclared = nil
	}
	if v == nil {
		return nil, Warnings{}, err
	}
	v = v.withKind(nodeKind{isDevelopment: s.isDevelopmentBroker(v), isTemporary: s.IsTemporary})
	offsetsFactor := OffsetsTopicReplicationFactor.Name()
	v.defaultsToSingleReplica = s.InImage && props[offsetsFactor] == "1" && explicit[offsetsFactor] == ""
	w := v.collectWarnings(mergeProperties(resolved, jvmSecurityProperties(s.Environ)))
	w.UndeclaredAliases = undeclared
	return v, w, cmp.Or(err, rejectionError(w.Findings))
}

// unneededReferences returns the names of the configs that refer to a provider and that the caller
// does not read.
func (s Sources) unneededReferences(providers *Providers, props map[string]string) (names []string) {
	for name, value := range props {
		if s.Needed != nil && !slices.Contains(s.Needed, name) && providers.hasReference(value) {
			names = append(names, name)
		}
	}
	return names
}

// withoutNames returns a copy of props without the named entries.
func withoutNames(props map[string]string, names []string) map[string]string {
	props = maps.Clone(props)
	maps.DeleteFunc(props, func(name, _ string) bool { return slices.Contains(names, name) })
	return props
}

// awaitRemoteProviders returns a Resolver that has read the remote documents that props refers to.
func (s Sources) awaitRemoteProviders(
	ctx context.Context, providers *Providers, props map[string]string,
) (*Resolver, error) {
	if s.OnRetry == nil || len(providers.byAlias) == 0 {
		return providers.NewResolver(), nil
	}
	timeout := Get(New(props), configRetryTimeoutMs)
	deadline := time.Now().Add(timeout)
	for backoff := 250 * time.Millisecond; ; backoff = min(2*backoff, 5*time.Second) {
		resolver := providers.NewResolver()
		_, err := resolver.resolveAll(ctx, props)
		remaining := time.Until(deadline)
		switch {
		case !errors.Is(err, ErrRemoteProvider):
			return resolver, nil // The caller reports other errors.
		case remaining <= 0:
			return nil, fmt.Errorf("%w (retried for %v; see %s)", err, timeout, configRetryTimeoutMs.Name())
		}
		s.OnRetry(err, remaining)
		time.Sleep(min(backoff, remaining))
	}
}

// dropDevelopmentDefaults removes the defaults that differ from Kafka's if the node is configured
// for more than development. A file without a quorum, which Kafka would reject, describes a
// standalone node and keeps the identity and listener defaults.
func (s Sources) dropDevelopmentDefaults(defaults, explicit, env map[string]string) {
	hasQuorum := func(props map[string]string) bool {
		return props[quorumVoters.Name()] != "" || props[quorumBootstrapServers.Name()] != ""
	}
	if s.File != nil || hasQuorum(env) {
		delete(defaults, GroupInitialRebalanceDelayMs.Name())
	}
	if s.File != nil && hasQuorum(explicit) {
		for _, name := range []string{
			NodeID.Name(), processRoles.Name(), listeners.Name(), advertisedListeners.Name(),
		} {
			delete(defaults, name)
		}
	}
}

// mergeProperties returns the union of the layers. Later layers take precedence.
func mergeProperties(layers ...map[string]string) map[string]string {
	merged := map[string]string{}
	for _, layer := range layers {
		maps.Copy(merged, layer)
	}
	return merged
}

// mayHaveSeveralBrokers reports whether internal topics need Kafka's replication factor of 3. That is
// so with any configured quorum, unless the image runs a single node or MayLackThirdBroker is set.
// resolved is explicit with its config provider references resolved.
func (s Sources) mayHaveSeveralBrokers(explicit, resolved map[string]string) bool {
	_, hasVoters := explicit[quorumVoters.Name()]
	_, hasServers := explicit[quorumBootstrapServers.Name()]
	if !hasVoters && !hasServers {
		return false
	}
	if !s.InImage {
		return true
	}
	v := New(mergeProperties(s.Defaults, resolved))
	// An explicit factor above 1 shows that the file was written for several brokers.
	replicates := slices.ContainsFunc(slices.Concat(singleNodeDefaults, []string{DefaultReplicationFactor.Name()}),
		func(name string) bool { return v.int64Value(name) > 1 })
	if replicates {
		return true
	}
	return !IsOnlyVoterAndBroker(v) && !s.MayLackThirdBroker
}

// IsOnlyVoterAndBroker reports whether the node is a broker and is configured as the only controller.
func IsOnlyVoterAndBroker(v *Values) bool {
	return IsBroker(v) && IsController(v) && len(Get(v, quorumVoters)) <= 1 && !ExpectsDynamicQuorum(v)
}

// DefaultsToSingleReplica reports whether the container image chose a single replica for the internal
// topics, as opposed to the user. It is valid only for the result of Load.
func (v *Values) DefaultsToSingleReplica() bool { return v.defaultsToSingleReplica }

// FromProperties resolves config provider references in static properties, validates them and
// returns their Values.
func FromProperties(props map[string]string) (*Values, error) {
	providers, err := NewProviders(props)
	if err != nil {
		return nil, err
	}
	return providers.NewResolver().loadStatic(context.Background(), props)
}

// newValidatedValues validates resolved static properties and returns their Values. It modifies
// props.
func newValidatedValues(props map[string]string, fromProvider map[string]bool) (*Values, error) {
	if err := syncNodeIDAlias(props); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(props)) {
		if r := Lookup(BrokerScope, stripListenerPrefix(name)); r != nil {
			named := *r
			named.Name = name
			if _, err := named.Parse(props[name]); err != nil {
				return nil, err
			}
		}
	}
	v := New(props)
	v.fromProvider = fromProvider
	return v, v.validateStatic()
}

// syncNodeIDAlias sets node.id and its deprecated alias broker.id to the same value, as Kafka does.
func syncNodeIDAlias(props map[string]string) error {
	node, hasNode := props[NodeID.Name()]
	broker, hasBroker := props[brokerID.Name()]
	switch {
	case hasNode && hasBroker && node != broker:
		return &Error{Text: "`node.id` and `broker.id` must be set to the same value. " +
			"`broker.id` is deprecated, please use `node.id` instead."}
	case hasNode:
		props[brokerID.Name()] = node
	case hasBroker:
		props[NodeID.Name()] = broker
	}
	return nil
}

// nonConfigEnvVars lists the KAFKA_* variables that control image scripts and are not broker
// configs.
var nonConfigEnvVars = []string{
	"KAFKA_VERSION", "KAFKA_HEAP_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_OPTS", "KAFKA_JMX_OPTS",
	"KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_GC_LOG_OPTS", "KAFKA_LOG4J_ROOT_LOGLEVEL", "KAFKA_LOG4J_LOGGERS",
	"KAFKA_TOOLS_LOG4J_LOGLEVEL", "KAFKA_JMX_HOSTNAME", "KAFKA_HOME",
	// Third-party Kafka images read these variables to create topics and set the cluster ID.
	"KAFKA_CREATE_TOPICS", "KAFKA_KRAFT_CLUSTER_ID",
}

var listenerHostPattern = regexp.MustCompile(`://[^:]*:`)

// PropertiesFromEnv converts KAFKA_* variables to properties, as Kafka's Docker image does.
func PropertiesFromEnv(environ []string) map[string]string {
	props := map[string]string{}
	for _, kv := range environ {
		name, value, _ := strings.Cut(kv, "=")
		if property, ok := envVarToProperty(name); ok {
			props[property] = value
		}
	}
	return props
}

// deriveListeners validates KAFKA_ADVERTISED_LISTENERS and, if KAFKA_LISTENERS is not set, derives
// listeners from it, as Kafka's image does.
func deriveListeners(ctx context.Context, props map[string]string, resolver *Resolver) error {
	advertised, err := resolver.resolveValue(ctx, advertisedListeners.Name(), props[advertisedListeners.Name()])
	if err != nil || advertised == "" {
		return err
	}
	names := strings.Split(strings.ToUpper(props[controllerListeners.Name()]), ",")
	isBrokerListener := func(listener string) bool {
		name, _, _ := strings.Cut(strings.TrimSpace(listener), "://")
		return !slices.Contains(names, strings.ToUpper(name))
	}
	// Allow advertising the controller listener, as Kafka's dynamic quorum example does.
	if props[processRoles.Name()] == "controller" &&
		slices.ContainsFunc(strings.Split(advertised, ","), isBrokerListener) {
		return &Error{Text: "KAFKA_ADVERTISED_LISTENERS is not supported on a KRaft controller."}
	}
	if props[listeners.Name()] == "" {
		props[listeners.Name()] = listenerHostPattern.ReplaceAllString(advertised, "://0.0.0.0:")
	}
	return nil
}

// envVarToProperty converts a KAFKA_* (Apache image) or KAFKA_CFG_* (Bitnami image) variable name
// to a property name.
func envVarToProperty(name string) (string, bool) {
	rest, ok := strings.CutPrefix(name, "KAFKA_")
	if !ok || slices.Contains(nonConfigEnvVars, name) {
		return "", false
	}
	rest = strings.TrimPrefix(rest, "CFG_")
	dotted := strings.ReplaceAll(strings.ToLower(rest), "_", ".")
	return strings.ReplaceAll(strings.ReplaceAll(dotted, "...", "-"), "..", "_"), true
}

func (v *Values) collectWarnings(explicit map[string]string) Warnings {
	var w Warnings
	for _, f := range v.classifyAll(BrokerScope, explicit) {
		if f.Name == sslClientAuth.Name() && f.Support == Applied {
			// The config takes effect on SSL listeners, but may not on others.
			if reason := v.clientAuthProblem(); reason != "" {
				f.Support, f.Reason = Ignored, reason
			}
		}
		switch f.Support {
		case Applied:
			continue
		case Unknown:
			w.Unknown = append(w.Unknown, f.Name)
		case Irrelevant:
			w.NoEffect = append(w.NoEffect, f.Name)
		case Rejected, Ignored:
		}
		w.Findings = append(w.Findings, f)
	}
	return w
}

var listenerPrefixPattern = regexp.MustCompile(`^listener\.name\.[^.]*\.(.*)$`)

// stripListenerPrefix removes "listener.name.{listener}." and an optional SASL mechanism from a
// config name.
func stripListenerPrefix(name string) string {
	m := listenerPrefixPattern.FindStringSubmatch(name)
	if m == nil {
		return name
	}
	if Lookup(BrokerScope, m[1]) != nil {
		return m[1]
	}
	if _, after, ok := strings.Cut(m[1], "."); ok {
		return after
	}
	return m[1]
}
