package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"minikafka/internal/lib/kafkaversion"
)

// Support states how Mini Kafka treats a config.
type Support int8

// Support levels. A Definition has one of the first three; a Finding may have any.
const (
	// Applied configs take effect.
	Applied Support = iota + 1
	// Irrelevant configs tune a part of Apache Kafka that Mini Kafka does not have. Ignoring them
	// affects neither security, durability nor the results that clients see.
	Irrelevant
	// Rejected configs are not implemented and are unsafe to ignore. Only the default and
	// equivalent values are accepted.
	Rejected
	// Ignored settings have no effect although the operator probably expects one: they are listed
	// in minikafka.ignored.configs, have a wrong prefix, are set on the wrong node, or are internal
	// configs that select code for Kafka's own tests.
	Ignored
	// Unknown names are not configs of Apache Kafka 4.4 or Mini Kafka.
	Unknown
)

// String returns the level in lowercase.
func (s Support) String() string {
	return [...]string{"unclassified", "applied", "irrelevant", "rejected", "ignored", "unknown"}[s]
}

var ignoredConfigs = listKey(extensionPrefix+"ignored.configs", "",
	"Unsupported or unknown configs to ignore with a warning instead of rejecting them. A name without a listener prefix also covers its prefixed forms.",
	hiddenUnlessSet)

// Finding is the classification of one setting.
type Finding struct {
	Name    string
	Support Support
	Reason  string // Reason is empty if the setting is applied.
}

// acknowledgedPrefix starts the reason of a setting that is listed in minikafka.ignored.configs.
const acknowledgedPrefix = "listed in " + extensionPrefix + "ignored.configs; "

// IsAcknowledged reports whether the setting is ignored because minikafka.ignored.configs lists it.
func (f Finding) IsAcknowledged() bool { return strings.HasPrefix(f.Reason, acknowledgedPrefix) }

// rejects reports whether value selects behavior that Mini Kafka does not implement.
func (r *Definition) rejects(value string) bool {
	if r.Support != Rejected && r.accepted == nil {
		return false
	}
	value = r.Canonical(value)
	def, _ := r.Default()
	return value != "" && value != def && !slices.Contains(r.accepted, value)
}

// Classify returns how Mini Kafka treats a setting, regardless of the node's other configs. A
// broker config may have a listener prefix.
func Classify(scope Scope, name, value string) Finding {
	base := name
	if scope == BrokerScope {
		base = stripListenerPrefix(name)
	}
	r := Lookup(scope, base)
	switch {
	case r == nil:
		return classifyUndefined(scope, name, value)
	case r.rejects(value):
		return Finding{name, Rejected, r.Reason}
	case r.Support == Rejected:
		return Finding{name, Irrelevant, "the value selects the built-in behavior"}
	case r.Support == Irrelevant:
		return Finding{name, Irrelevant, r.Reason}
	}
	if reason := prefixProblem(name, base); reason != "" && scope == BrokerScope {
		return Finding{name, Ignored, reason}
	}
	return Finding{Name: name, Support: Applied}
}

// revocationProperty is the JVM system property that enables certificate revocation checks.
const revocationProperty = "com.sun.net.ssl.checkRevocation"

func classifyUndefined(scope Scope, name, value string) Finding {
	if rule := findRule(internalConfigRules, scope, name); rule != nil {
		return Finding{name, rule.support, "an internal config of Apache Kafka; " + rule.reason}
	}
	switch {
	case scope != BrokerScope:
	case name == SuperUsers, name == AllowEveryoneIfNoACLFound, isProviderConfig(name):
		return Finding{Name: name, Support: Applied}
	case name == revocationProperty && strings.EqualFold(value, "true"):
		return Finding{name, Rejected, "certificate revocation (CRL and OCSP) is not checked"}
	case name == "zookeeper.connect":
		return Finding{name, Unknown, "ZooKeeper mode is not supported, as in Apache Kafka 4"}
	case matchesAny(removedConfigs, name):
		return Finding{name, Irrelevant, "Apache Kafka 4.0 removed it"}
	}
	if similar := Suggest(name); similar != "" && scope == BrokerScope {
		return Finding{name, Unknown, "did you mean " + similar + "?"}
	}
	return Finding{name, Unknown, "not a config of Apache Kafka " + kafkaversion.MajorMinor()}
}

// prefixProblem explains why an applied config has no effect under the given name, or returns "".
// Apache Kafka ignores the same names.
func prefixProblem(name, base string) string {
	prefix := strings.TrimSuffix(name, base)
	hasMechanism := strings.Count(prefix, ".") > strings.Count(listenerConfigPrefix(""), ".")
	switch {
	case matchesAny(mechanismOnlyConfigs, base) && !hasMechanism:
		return "it requires the prefix listener.name.{listener}.{mechanism}."
	case prefix == "":
		return ""
	case prefix != strings.ToLower(prefix):
		return "the listener prefix must be lowercase: " + strings.ToLower(prefix) + base
	case !matchesAny(listenerConfigs, base):
		return "it cannot be set per listener; use " + base
	case hasMechanism && !matchesAny(mechanismConfigs, base):
		return "it cannot be set per SASL mechanism; use " + listenerConfigPrefix(prefixedListener(name)) + base
	}
	return ""
}

// prefixedListener returns the uppercase listener name in a config's prefix, or "" if it has none.
func prefixedListener(name string) string {
	rest, ok := strings.CutPrefix(name, "listener.name.")
	if !ok {
		return ""
	}
	listener, _, _ := strings.Cut(rest, ".")
	return strings.ToUpper(listener)
}

// classify is like Classify, but also considers this node's roles, listeners and
// minikafka.ignored.configs.
func (v *Values) classify(scope Scope, name, value string) Finding {
	f := Classify(scope, name, value)
	ignored := Get(v, ignoredConfigs)
	listed := slices.Contains(ignored, name) || slices.Contains(ignored, stripListenerPrefix(name))
	isIgnorableRejection := f.Support == Rejected && isIgnorable(name)
	mayIgnore := f.Support == Unknown || isIgnorableRejection
	switch {
	case listed && mayIgnore:
		return Finding{name, Ignored, acknowledgedPrefix + f.Reason}
	case scope != BrokerScope:
	case f.Support == Unknown && value != "" && v.misspellsSecurityConfig(name):
		return Finding{name, Rejected, "unknown name that resembles the security setting " + Suggest(name)}
	case f.Support == Unknown && value != "" && v.misspellsDataConfig(name):
		return Finding{name, Rejected,
			"unknown name that resembles " + Suggest(name) + ", whose default can lose records"}
	case f.Support == Applied:
		if reason := v.nodeProblem(name, value); reason != "" {
			return Finding{name, Ignored, reason}
		}
	}
	return f
}

// misspellsSecurityConfig reports whether an unknown name is probably a typo for a security config
// that is not set. Ignoring it, as Apache Kafka does, could leave the node open.
func (v *Values) misspellsSecurityConfig(name string) bool {
	intended := Suggest(name)
	base := stripListenerPrefix(intended)
	r := Lookup(BrokerScope, base)
	isRelevant := r == nil || r.Support != Irrelevant
	return matchesAny(securityConfigs, base) && isRelevant && !v.IsSet(intended)
}

// misspellsDataConfig reports whether an unknown static name of a server is probably a typo for a config that keeps
// records, and that is not set. A development broker is exempt, because it inherits its application's variables.
func (v *Values) misspellsDataConfig(name string) bool {
	_, isStatic := v.static[name]
	intended := Suggest(name)
	return isStatic && !v.IsDevelopmentBroker() && matchesAny(dataConfigs, intended) && !v.IsSet(intended)
}

// nodeProblem explains why an applied broker config has no effect on this node, or returns "".
func (v *Values) nodeProblem(name, value string) string {
	if listener := prefixedListener(name); listener != "" {
		switch {
		case v.knowsListener(listener):
			return ""
		case listener == HTTPSListener:
			return v.httpsPrefixProblem(stripListenerPrefix(name))
		}
		return "listener.security.protocol.map has no listener " + listener
	}
	r := Lookup(BrokerScope, name)
	if r == nil {
		return ""
	}
	switch def, _ := r.Default(); {
	case r.Canonical(value) == def:
	case !IsController(v) && matchesAny(controllerOnlyConfigs, name):
		return "only controllers read it; set it on the controllers"
	case IsController(v) && !IsBroker(v) && matchesAny(brokerOnlyConfigs, name) && !isTopicDefault(r):
		return "only brokers read it; set it on the brokers"
	case name == sslClientAuth.Name() && !v.bindsProtocol(SSL):
		return v.clientAuthProblem()
	}
	return ""
}

// isTopicDefault reports whether a broker config supplies the default of a topic config.
func isTopicDefault(r *Definition) bool {
	return slices.ContainsFunc(declaredConfigs, func(d *Definition) bool {
		return d.topic != nil && slices.Contains(d.topic.synonyms, r)
	})
}

func (v *Values) bindsProtocol(p SecurityProtocol) bool {
	all, _ := BoundListeners(v) // Validation reports invalid listeners.
	return slices.ContainsFunc(all, func(l Listener) bool { return l.Protocol == p })
}

// clientAuthProblem names a SASL_SSL listener that does not request client certificates although
// the unprefixed ssl.client.auth does, or returns "". Apache Kafka behaves in the same way (KIP-684).
func (v *Values) clientAuthProblem() string {
	all, _ := BoundListeners(v) // Validation reports invalid listeners.
	for _, l := range all {
		name := listenerConfigPrefix(l.Name) + sslClientAuth.Name()
		if l.Protocol == SASLSSL && !v.IsSet(name) && Get(v, sslClientAuth) != "none" {
			return "it applies only to SSL listeners, so the SASL_SSL listener " + l.Name +
				" requests no client certificate; set " + name
		}
	}
	return ""
}

// isIgnorable reports whether minikafka.ignored.configs can list name. An applied config, such as
// authorizer.class.name, has no safe substitute for an unsupported value.
func isIgnorable(name string) bool {
	r := Lookup(BrokerScope, stripListenerPrefix(name))
	return r == nil || r.Support != Applied
}

// knowsListener reports whether name has a security protocol.
func (v *Values) knowsListener(name string) bool {
	_, err := ListenerSecurityProtocol(v, name)
	return err == nil
}

func (v *Values) classifyAll(scope Scope, props map[string]string) []Finding {
	findings := make([]Finding, 0, len(props))
	for _, name := range slices.Sorted(maps.Keys(props)) {
		findings = append(findings, v.classify(scope, name, props[name]))
	}
	return findings
}

// UnsupportedError reports the settings that prevent a node from starting. It never includes their
// values, which may come from a config provider.
type UnsupportedError struct{ Findings []Finding }

// Error lists the rejected settings with their reasons, and the fix.
func (e *UnsupportedError) Error() string {
	var lines, ignorable []string
	for _, f := range e.Findings {
		format := "Unsupported value for %s: %s."
		if Classify(BrokerScope, f.Name, "").Support == Unknown && Suggest(f.Name) != "" {
			format = "Invalid config %s: %s."
		}
		lines = append(lines, fmt.Sprintf(format, f.Name, f.Reason))
		if isIgnorable(f.Name) {
			ignorable = append(ignorable, f.Name)
		}
	}
	if ignorable != nil {
		lines = append(lines,
			fmt.Sprintf("Remove the setting or, to run without its effect, add %s=%s to the static configuration.",
				ignoredConfigs.Name(), strings.Join(ignorable, ",")))
	}
	return strings.Join(lines, "\n")
}

// rejectionError returns an *UnsupportedError for the rejected findings, or nil if there are none.
func rejectionError(findings []Finding) error {
	rejected := slices.DeleteFunc(slices.Clone(findings), func(f Finding) bool { return f.Support != Rejected })
	if len(rejected) == 0 {
		return nil
	}
	return &UnsupportedError{rejected}
}

// CheckSupported returns an *UnsupportedError if a static config has a rejected value.
func (v *Values) CheckSupported() error {
	return rejectionError(v.classifyAll(BrokerScope, v.static))
}

// CheckChangeSupported returns an *UnsupportedError if next gives a config a rejected value, or an *Error
// if Apache Kafka has its own message for that value. Values that are unchanged from current pass, so
// that one stored by Apache Kafka blocks no other update.
func (v *Values) CheckChangeSupported(scope Scope, current, next map[string]string) error {
	findings := v.classifyAll(scope, changedConfigs(current, next))
	for _, f := range findings {
		if f.Support == Rejected && scope == GroupScope && f.Name == "streams.assignor.name" {
			return &Error{Text: fmt.Sprintf(
				"%s '%s' is not a registered task assignor. Registered assignors are: [sticky]; %s.",
				f.Name, next[f.Name], f.Reason)}
		}
	}
	return rejectionError(findings)
}

// changedConfigs returns the entries of next that are new or differ from current.
func changedConfigs(current, next map[string]string) map[string]string {
	changed := maps.Clone(next)
	maps.DeleteFunc(changed, func(name, value string) bool {
		old, ok := current[name]
		return ok && old == value
	})
	return changed
}

var revocationOption = regexp.MustCompile(`^(?:KAFKA_OPTS|JAVA_TOOL_OPTIONS|KAFKA_JVM_PERFORMANCE_OPTS)=(?s:.*)-D` +
	regexp.QuoteMeta(revocationProperty) + `=(?i:true)`)

// jvmSecurityProperties returns the JVM options in environ that enforce a security policy.
func jvmSecurityProperties(environ []string) map[string]string {
	if slices.ContainsFunc(environ, revocationOption.MatchString) {
		return map[string]string{revocationProperty: "true"}
	}
	return nil
}
