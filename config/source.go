package config

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Sources are where a node's static configuration comes from, the weakest first.
type Sources struct {
	// Defaults stand below everything: Dev, or nil. Kafka has no such level: they count as static.
	Defaults map[string]string
	File     []byte   // server.properties; nil: none
	Environ  []string // KEY=value, as os.Environ has them; only KAFKA_* names count
	// Overrides are name=value, as --override has them.
	Overrides []string
}

// Warnings are names that were set in vain: to be logged, never fatal.
type Warnings struct {
	Unknown  []string // not Kafka's
	NoEffect []string // Kafka's, but nothing here reads them
}

// Dev are the properties of a server that was started with nothing given: one node that is broker and
// controller, on the loopback interface, whose internal topics need one replica and whose groups do
// not wait. They count as lines of server.properties, like the file in Kafka's image: DescribeConfigs
// shows them as STATIC_BROKER_CONFIG.
func Dev(dataDir string) map[string]string {
	return map[string]string{
		"node.id":                          "1",
		"process.roles":                    "broker,controller",
		"listeners":                        "PLAINTEXT://127.0.0.1:9092",
		"advertised.listeners":             "PLAINTEXT://localhost:9092",
		"log.dirs":                         dataDir,
		"offsets.topic.replication.factor": "1",
		"transaction.state.log.replication.factor":         "1",
		"transaction.state.log.min.isr":                    "1",
		"share.coordinator.state.topic.replication.factor": "1",
		"share.coordinator.state.topic.min.isr":            "1",
		"group.initial.rebalance.delay.ms":                 "0",
	}
}

// replaced: a user who sets the left name does not want the default of the right ones.
var replaced = map[string][]string{
	"listeners": {"advertised.listeners"},
	"broker.id": {"node.id"},
	"log.dir":   {"log.dirs"},
	// Whoever names the controllers may have several brokers: internal topics then have Kafka's three replicas.
	"controller.quorum.voters":            forOneNode,
	"controller.quorum.bootstrap.servers": forOneNode,
}

// forOneNode are the defaults that would be dangerous with several brokers.
var forOneNode = []string{
	"offsets.topic.replication.factor",
	"transaction.state.log.replication.factor", "transaction.state.log.min.isr",
	"share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.min.isr",
}

// Load reads and validates a node's static configuration: file < environment < overrides, on top of
// the defaults. The error is what Kafka would refuse to start with.
func Load(s Sources) (*Values, Warnings, error) {
	given, err := ParseProperties(s.File)
	if err != nil {
		return nil, Warnings{}, err
	}
	env, overrides := environment(s.Environ), map[string]string{}
	for _, o := range s.Overrides {
		name, value, ok := strings.Cut(o, "=")
		if !ok {
			return nil, Warnings{}, fmt.Errorf("override %q is not of the form name=value", o)
		}
		overrides[strings.TrimSpace(name)] = value
	}
	resolver, err := newReferenceResolver(mergeProperties(s.Defaults, given, env, overrides), s.Environ)
	if err != nil {
		return nil, Warnings{}, err
	}
	if err := deriveListeners(env, resolver); err != nil {
		return nil, Warnings{}, err
	}
	given = mergeProperties(given, env, overrides)
	resolved, err := resolver.resolveAll(given)
	if err != nil {
		return nil, Warnings{}, err
	}
	props := maps.Clone(s.Defaults)
	for name, dropped := range replaced {
		if _, ok := given[name]; ok && (name != quorumVoters.Name() || !s.aloneAtBitnami(resolved)) {
			for _, d := range dropped {
				delete(props, d)
			}
		}
	}
	v, err := resolver.loadStatic(mergeProperties(props, given))
	return v, warnings(given), err
}

// mergeProperties returns the union of the layers. Later layers take precedence.
func mergeProperties(layers ...map[string]string) map[string]string {
	merged := map[string]string{}
	for _, layer := range layers {
		maps.Copy(merged, layer)
	}
	return merged
}

// aloneAtBitnami says whether Bitnami's variables name this node, a broker, too, as the only controller. There may be other brokers, but
// internal topics have one replica in that image, whose users do not say so. Elsewhere Kafka's rule holds.
func (s Sources) aloneAtBitnami(given map[string]string) bool {
	if !slices.ContainsFunc(s.Environ, func(v string) bool { return strings.HasPrefix(v, "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=") }) {
		return false
	}
	voters, err := QuorumVoters(New(given))
	id := cmp.Or(given[NodeID.Name()], given[brokerID.Name()], s.Defaults[NodeID.Name()])
	roles := cmp.Or(given[processRoles.Name()], s.Defaults[processRoles.Name()])
	return err == nil && len(voters) == 1 && strconv.Itoa(int(voters[0].ID)) == strings.TrimSpace(id) && strings.Contains(roles, RoleBroker)
}

// Static validates static properties and makes values of them.
func Static(props map[string]string) (*Values, error) {
	resolver, err := newReferenceResolver(props, nil)
	if err != nil {
		return nil, err
	}
	return resolver.loadStatic(props)
}

// newValidated validates resolved static properties and returns their Values. It modifies props.
func newValidated(props map[string]string, fromProvider map[string]bool) (*Values, error) {
	if err := foldNodeID(props); err != nil {
		return nil, err
	}
	for _, r := range Rows(BrokerScope) {
		raw, ok := props[r.Name]
		if !ok {
			continue
		}
		if _, err := r.Parse(raw); err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(props)) { // those of one listener
		if r := Lookup(BrokerScope, baseName(name)); r != nil && r.Name != name {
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

// foldNodeID gives node.id and its old name broker.id the same value, as Kafka does.
func foldNodeID(props map[string]string) error {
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

// notProperties are KAFKA_ variables of the image's scripts that are no configuration.
var notProperties = []string{
	"KAFKA_VERSION", "KAFKA_HEAP_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_OPTS", "KAFKA_JMX_OPTS",
	"KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_GC_LOG_OPTS", "KAFKA_LOG4J_ROOT_LOGLEVEL", "KAFKA_LOG4J_LOGGERS",
	"KAFKA_TOOLS_LOG4J_LOGLEVEL", "KAFKA_JMX_HOSTNAME",
	// Of other images: what a broker begins with.
	"KAFKA_CREATE_TOPICS", "KAFKA_KRAFT_CLUSTER_ID",
}

var hostOfListener = regexp.MustCompile(`://[^:]*:`)

// environment maps KAFKA_* variables to properties as Kafka's image does.
func environment(environ []string) map[string]string {
	props := map[string]string{}
	for _, kv := range environ {
		name, value, _ := strings.Cut(kv, "=")
		if property, ok := propertyOfVariable(name); ok {
			props[property] = value
		}
	}
	return props
}

// deriveListeners validates KAFKA_ADVERTISED_LISTENERS and, if KAFKA_LISTENERS is not set, derives
// listeners from it, as Kafka's image does.
func deriveListeners(props map[string]string, resolver referenceResolver) error {
	advertised, err := resolver.resolveValue(advertisedListeners.Name(), props[advertisedListeners.Name()])
	if err != nil || advertised == "" {
		return err
	}
	names := strings.Split(strings.ToUpper(props[controllerListeners.Name()]), ",")
	forClients := func(listener string) bool {
		name, _, _ := strings.Cut(strings.TrimSpace(listener), "://")
		return !slices.Contains(names, strings.ToUpper(name))
	}
	// Kafka's example of a dynamic quorum advertises the controllers' own listener.
	if props[processRoles.Name()] == "controller" && slices.ContainsFunc(strings.Split(advertised, ","), forClients) {
		return &Error{Text: "KAFKA_ADVERTISED_LISTENERS is not supported on a KRaft controller."}
	}
	if props[listeners.Name()] == "" {
		props[listeners.Name()] = hostOfListener.ReplaceAllString(advertised, "://0.0.0.0:")
	}
	return nil
}

// propertyOfVariable has the rule of Kafka's image. Bitnami's has the same with KAFKA_CFG_ before the name.
func propertyOfVariable(name string) (string, bool) {
	rest, ok := strings.CutPrefix(name, "KAFKA_")
	if !ok || slices.Contains(notProperties, name) {
		return "", false
	}
	rest = strings.TrimPrefix(rest, "CFG_")
	dotted := strings.ReplaceAll(strings.ToLower(rest), "_", ".")
	return strings.ReplaceAll(strings.ReplaceAll(dotted, "...", "-"), "..", "_"), true
}

func warnings(given map[string]string) (w Warnings) {
	for _, name := range slices.Sorted(maps.Keys(given)) {
		switch r := Lookup(BrokerScope, baseName(name)); {
		case r == nil && (name == SuperUsers || name == AllowEveryone): // the authorizer's own
		case configuresDeclaredProvider(name, given):
		case r == nil:
			w.Unknown = append(w.Unknown, name)
		case !r.Effect, !inLowerCase(name), name == saslJaasConfig, name == SaslServerCallbackHandlerClass.Name():
			w.NoEffect = append(w.NoEffect, name)
		}
	}
	return w
}

// inLowerCase: a listener's prefix is looked for in lower case alone.
func inLowerCase(name string) bool {
	base := baseName(name)
	prefix := strings.TrimSuffix(name, base)
	return prefix == strings.ToLower(prefix)
}

var listenerPrefix = regexp.MustCompile(`^listener\.name\.[^.]*\.(.*)$`)

// baseName takes listener.name.{listener}. off a name, and a SASL mechanism behind it.
func baseName(name string) string {
	m := listenerPrefix.FindStringSubmatch(name)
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
