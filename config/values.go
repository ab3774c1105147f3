package config

import "maps"

// Values is an immutable snapshot of a node's static and dynamic configs, optionally with a topic's
// overrides applied.
type Values struct {
	// Unparsed values by name, one map per config source. Each may be nil.
	topic, broker, cluster, static map[string]string
	effective                      []any // Typed values, indexed by Definition.slot.
	topicDefaults                  *topicDefaultsCache

	// fromProvider holds the names of the static configs whose values were resolved by a config
	// provider.
	fromProvider map[string]bool
	providers    *Providers
	// unresolved holds the static configs before their references were resolved.
	unresolved map[string]string
	// ignoredDynamic lists the stored dynamic configs that are not in effect.
	ignoredDynamic []Finding

	defaultsToSingleReplica bool // See DefaultsToSingleReplica.
	kind                    nodeKind
}

// New returns Values for static properties without validating them or running config providers.
// Unparsable values are treated as unset. Use Load for user input.
func New(static map[string]string) *Values {
	v := &Values{static: maps.Clone(static), topicDefaults: &topicDefaultsCache{}}
	v.computeEffective()
	return v
}

// Get returns the effective value of k. The precedence is topic override, dynamic broker config,
// dynamic cluster default, static config, built-in default. Null yields the zero value.
func Get[T any](v *Values, k Key[T]) T {
	t, _ := v.effective[k.def.slot].(T) // toKeyType and zeroValue guarantee type T.
	return t
}

// Topic returns v with a topic's config overrides applied.
func (v *Values) Topic(overrides map[string]string) *Values {
	if len(overrides) == 0 {
		return v
	}
	t := *v
	t.topic = maps.Clone(overrides)
	t.effective = append([]any(nil), v.effective...)
	for name, raw := range overrides {
		r := Lookup(TopicScope, name)
		if r == nil || r.slot < 0 {
			continue
		}
		if parsed, err := r.Parse(raw); err == nil {
			t.effective[r.slot] = r.toKeyType(parsed)
		}
	}
	return &t
}

// WithDynamic returns a copy of v with its per-broker and cluster-wide dynamic configs replaced.
// Configs that need a config provider are dropped (see IgnoredDynamic), as are mirror configs.
func (v *Values) WithDynamic(broker, cluster map[string]string) *Values {
	broker = WithoutMirrorConfigs(BrokerScope, broker)
	cluster = WithoutMirrorConfigs(BrokerScope, cluster)
	n := &Values{static: v.static, broker: broker, cluster: cluster, topicDefaults: &topicDefaultsCache{}}
	n.kind = v.kind
	n.fromProvider = v.fromProvider
	n.providers = v.providers
	n.unresolved = v.unresolved
	n.dropDynamicConfigsUsingProviders()
	// Fast path for startup, when there are usually no dynamic configs.
	if len(broker)+len(cluster)+len(v.topic)+len(v.broker)+len(v.cluster) == 0 {
		n.effective = v.effective
		return n
	}
	n.computeEffective()
	return n
}

// Authorizer configs. They have no Definition; read them with Values.Static.
const (
	SuperUsers                = "super.users"
	AllowEveryoneIfNoACLFound = "allow.everyone.if.no.acl.found"
)

// Static returns the unparsed static value of a broker config and whether it is set. The name does
// not need a Definition.
func (v *Values) Static(name string) (string, bool) {
	s, ok := v.static[name]
	return s, ok
}

// IsSet reports whether a broker config is set statically or dynamically.
func (v *Values) IsSet(name string) bool {
	for _, level := range v.brokerConfigsByPrecedence() {
		if _, ok := level[name]; ok {
			return true
		}
	}
	return false
}

// brokerConfigsByPrecedence returns the broker config maps, highest precedence first.
func (v *Values) brokerConfigsByPrecedence() [3]map[string]string {
	return [3]map[string]string{v.broker, v.cluster, v.static}
}

func (v *Values) computeEffective() {
	v.effective = make([]any, len(declaredConfigs))
	for i, r := range declaredConfigs {
		v.effective[i] = v.effectiveValue(r)
	}
}

// effectiveValue returns a config's typed value. It searches the sources in precedence order,
// trying r and then its fallbacks in each source.
func (v *Values) effectiveValue(r *Definition) any {
	chain := append([]*Definition{r}, r.fallbacks...)
	if r.Scope == BrokerScope {
		for _, level := range v.brokerConfigsByPrecedence() {
			for _, c := range chain {
				raw, ok := level[c.Name]
				if !ok {
					continue
				}
				if parsed, err := c.Parse(raw); err == nil {
					return r.convertFallbackValue(c, parsed)
				}
			}
		}
	}
	for _, c := range chain {
		if text, ok := v.defaultOf(c); ok {
			if parsed, err := c.Parse(text); err == nil {
				return r.convertFallbackValue(c, parsed)
			}
		}
	}
	return r.zeroValue()
}

// convertFallbackValue converts the parsed value of c, which is r or one of its fallbacks, to r's
// Go type. Any negative duration means unlimited, regardless of its unit.
func (r *Definition) convertFallbackValue(c *Definition, parsed any) any {
	if n, ok := parsed.(int64); ok && c.unit != 0 {
		return toDuration(n, c.unit)
	}
	return r.toKeyType(parsed)
}
