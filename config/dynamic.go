package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"minikafka/internal/spec/topics"
)

// perListenerOnlyConfigs can be updated dynamically only with a listener prefix.
var perListenerOnlyConfigs = []string{
	"ssl.keystore.type", "ssl.keystore.location", "ssl.keystore.password", "ssl.key.password",
	"ssl.keystore.certificate.chain", "ssl.keystore.key",
	"ssl.truststore.type", "ssl.truststore.location", "ssl.truststore.password", "ssl.truststore.certificates",
}

// clusterWideListenerConfigs can be set as cluster-wide defaults with a listener prefix.
var clusterWideListenerConfigs = []string{"max.connections", "max.connection.creation.rate", "num.network.threads"}

// threadPoolConfigs can at most be halved or doubled by one dynamic update.
var threadPoolConfigs = []string{
	"num.io.threads", "num.network.threads", "num.replica.fetchers", "background.threads",
	"num.recovery.threads.per.data.dir",
}

// ValidateBroker validates the complete proposed set of dynamic configs for this broker, or for the
// cluster-wide default if isDefault is true. Unknown names are allowed, because Kafka plugins may
// read them. The error maps to INVALID_REQUEST, never INVALID_CONFIG (KAFKA-13609).
func (v *Values) ValidateBroker(props map[string]string, isDefault bool) error {
	if err := v.ValidateBrokerEntries(props, isDefault); err != nil {
		return err
	}
	return v.validateChange(v.WithProposed(props, isDefault))
}

// validateChange returns an error if a running node cannot change its configuration from v to next.
func (v *Values) validateChange(next *Values) error {
	if err := next.validateStatic(); err != nil {
		return err
	}
	if ListenerSettingsDiffer(v, next) {
		if err := cmp.Or(v.checkListenerChange(next), v.checkListenersStayOpen(next)); err != nil {
			return err
		}
	}
	return v.validateThreadPoolResize(next)
}

// WithProposed returns v with its per-broker dynamic configs, or its cluster-wide ones if isDefault
// is true, replaced by props.
func (v *Values) WithProposed(props map[string]string, isDefault bool) *Values {
	if isDefault {
		return v.WithDynamic(v.broker, props)
	}
	return v.WithDynamic(props, v.cluster)
}

// WithoutIgnored returns a proposed set of dynamic configs in which the stored configs that this
// node ignores have their current state, unless touched names them. They would otherwise fail the
// validation of every later change.
func (v *Values) WithoutIgnored(props map[string]string, isDefault bool, touched []string) map[string]string {
	var names []string
	for _, f := range v.ignoredDynamic {
		if !slices.Contains(touched, f.Name) {
			names = append(names, f.Name)
		}
	}
	if isDefault {
		return withEntriesFrom(props, v.cluster, names)
	}
	return withEntriesFrom(props, v.broker, names)
}

// ValidateBrokerEntries validates each dynamic broker config on its own, without regard to the
// other configs of the node that it applies to.
func (v *Values) ValidateBrokerEntries(props map[string]string, isDefault bool) error {
	if uses := dynamicConfigsUsingProviders(props, providerAliases(v.static)); len(uses) > 0 {
		return &Error{
			Text: "Config providers and ${...} placeholders are supported only in the static configuration; " +
				"delete these dynamic configs or use literal values: [" + strings.Join(uses, ", ") + "]",
		}
	}
	names := slices.Sorted(maps.Keys(props))
	if err := rejectMatchingConfigs(names, "Cannot update these configs dynamically", func(name string) bool {
		r := Lookup(BrokerScope, name)
		return r != nil && r.Mode == ReadOnly
	}); err != nil {
		return err
	}
	if err := rejectMatchingConfigs(names,
		"These security configs can be dynamically updated only per-listener using the listener prefix",
		func(name string) bool { return slices.Contains(perListenerOnlyConfigs, name) }); err != nil {
		return err
	}
	for _, name := range names {
		if r := Lookup(BrokerScope, stripListenerPrefix(name)); r != nil {
			if _, err := r.Parse(props[name]); err != nil {
				return err
			}
		}
	}
	return rejectMatchingConfigs(names,
		"Cannot update these configs at default cluster level, broker id must be specified",
		func(name string) bool { return isDefault && isPerBroker(name) })
}

// CheckTakesEffect returns an error if a request sets a dynamic broker config that Kafka would
// accept but that would have no effect here: a rejected value, a likely typo, or a wrong prefix.
// v must include the change. Irrelevant configs and other unknown names pass.
func (v *Values) CheckTakesEffect(set map[string]string, isDefault bool) error {
	findings := v.classifyAll(BrokerScope, set)
	if err := rejectionError(findings); err != nil {
		return err
	}
	for _, f := range findings {
		anyNode := Classify(BrokerScope, f.Name, set[f.Name]).Support
		switch {
		case f.Name == SuperUsers, f.Name == AllowEveryoneIfNoACLFound:
			return &Error{Text: "Cannot update these configs dynamically: [" + f.Name + "]"}
		case f.Support == Unknown && Suggest(f.Name) != "":
			return &Error{Text: "Unknown broker config " + f.Name + "; " + f.Reason}
		case anyNode == Ignored, f.Support == Ignored && anyNode == Applied && !isDefault:
			return &Error{Text: f.Name + " would have no effect: " + f.Reason}
		}
	}
	return nil
}

func isPerBroker(name string) bool {
	if base := stripListenerPrefix(name); base != name {
		return !slices.Contains(clusterWideListenerConfigs, base)
	}
	r := Lookup(BrokerScope, name)
	return r != nil && r.Mode == PerBroker
}

func rejectMatchingConfigs(names []string, reason string, matches func(string) bool) error {
	var rejected []string
	for _, name := range names {
		if matches(name) {
			rejected = append(rejected, name)
		}
	}
	if rejected == nil {
		return nil
	}
	return &Error{Text: reason + ": [" + strings.Join(rejected, ", ") + "]"}
}

// validateThreadPoolResize applies Kafka's limits on dynamic changes to thread counts.
func (v *Values) validateThreadPoolResize(next *Values) error {
	resizeError := func(format string, args ...any) error {
		return &Error{Text: "Invalid value org.apache.kafka.common.config.ConfigException: " +
			fmt.Sprintf(format, args...) + " for configuration Invalid dynamic configuration"}
	}
	for _, name := range threadPoolConfigs {
		oldCount := v.int64Value(name)
		newCount := next.int64Value(name)
		const failed = "Dynamic thread count update validation failed for %s=%d, value should "
		switch {
		case newCount < oldCount/2:
			return resizeError(failed+"be at least half the current value %d", name, newCount, oldCount)
		case newCount > oldCount*2:
			return resizeError(failed+"not be greater than double the current value %d", name, newCount, oldCount)
		}
	}
	oldCount := v.int64Value("log.cleaner.threads")
	newCount := next.int64Value("log.cleaner.threads")
	switch {
	case newCount == oldCount:
		return nil
	case newCount < 1:
		return resizeError("Log cleaner threads should be at least 1")
	case newCount < oldCount/2:
		return resizeError("Log cleaner threads cannot be reduced to less than half the current value %d", oldCount)
	case newCount > oldCount*2:
		return resizeError("Log cleaner threads cannot be increased to more than double the current value %d", oldCount)
	}
	return nil
}

// ValidateGroup validates a group's complete set of configs. The error is an *Error that maps to
// INVALID_CONFIG.
func (v *Values) ValidateGroup(overrides map[string]string) error {
	names := slices.Sorted(maps.Keys(overrides))
	for _, name := range names {
		if Lookup(GroupScope, name) == nil {
			return &Error{Text: "Unknown group config name: " + name}
		}
	}
	for _, name := range names {
		parsed, err := Lookup(GroupScope, name).Parse(overrides[name])
		if err != nil {
			return err
		}
		if n, ok := parsed.(int64); ok {
			if err := v.checkGroupBounds(name, n); err != nil {
				return err
			}
		}
	}
	if err := v.checkSessionExceedsHeartbeat(overrides); err != nil {
		return err
	}
	if topics.HasReservedPrefix(groupOverride(overrides, deadLetterTopicName, "")) {
		return &Error{Text: deadLetterTopicName + ": DLQ topic name must not start with '__'"}
	}
	return nil
}

// checkSessionExceedsHeartbeat rejects overrides with which members would expire between heartbeats.
func (v *Values) checkSessionExceedsHeartbeat(overrides map[string]string) error {
	effective := func(name string) int64 {
		if n, ok := v.clampedGroupOverride(Lookup(BrokerScope, "group."+name), overrides); ok {
			return n
		}
		return v.int64Value("group." + name)
	}
	for _, family := range []string{"consumer", "share", "streams"} {
		session := family + ".session.timeout.ms"
		heartbeat := family + ".heartbeat.interval.ms"
		if effective(session) <= effective(heartbeat) {
			return &Error{Text: session + " must be greater than " + heartbeat}
		}
	}
	return nil
}

// checkGroupBounds checks a group config against the broker's bounds, such as
// group.consumer.min.session.timeout.ms.
func (v *Values) checkGroupBounds(name string, n int64) error {
	low, high := groupConfigBounds(name)
	switch {
	case high == nil && low != nil && n < v.int64Value(low.Name):
		return &Error{Text: fmt.Sprintf("%s must be greater than or equal to %d", name, v.int64Value(low.Name))}
	case high == nil:
		return nil
	case low == nil && n > v.int64Value(high.Name):
		return &Error{Text: fmt.Sprintf("%s must be less than or equal to %d", name, v.int64Value(high.Name))}
	case low != nil && n < v.int64Value(low.Name), low != nil && n > v.int64Value(high.Name):
		return &Error{
			Text: fmt.Sprintf("%s must be in the range %d to %d inclusive.",
				name, v.int64Value(low.Name), v.int64Value(high.Name)),
		}
	}
	return nil
}

// groupConfigBounds returns the broker configs that hold a group config's minimum and maximum.
// Either may be nil.
func groupConfigBounds(name string) (low, high *Definition) {
	family, rest, _ := strings.Cut(name, ".")
	rest = strings.TrimPrefix(rest, "num.")
	return Lookup(BrokerScope, "group."+family+".min."+rest), Lookup(BrokerScope, "group."+family+".max."+rest)
}

// offsetResetValidator validates share.auto.offset.reset: earliest, latest, or by_duration with an
// ISO 8601 duration.
type offsetResetValidator struct{}

func (offsetResetValidator) check(name string, value any) error {
	s, _ := value.(string)
	if _, ok := parseOffsetReset(s); ok {
		return nil
	}
	return invalidValueError(name, value,
		fmt.Sprintf("Invalid value `%s` for configuration %s. The value must be either 'earliest', "+
			"'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.", s, name))
}

func (offsetResetValidator) String() string { return "[latest, earliest, by_duration:PnDTnHnMn.nS]" }

var metricsMatchKeys = []string{
	"client_instance_id", "client_id", "client_software_name", "client_software_version",
	"client_source_address", "client_source_port",
}

// ValidateClientMetrics validates a client metrics subscription. The error is an *Error.
func ValidateClientMetrics(configs map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		r := Lookup(ClientMetricsScope, name)
		if r == nil {
			return &Error{Text: "Unknown client metrics configuration: " + name, InvalidRequest: true}
		}
		parsed, err := r.Parse(configs[name])
		if err != nil {
			return err
		}
		switch p := parsed.(type) {
		case int64:
			if p < 100 || p > 3600000 {
				return &Error{
					Text: fmt.Sprintf(
						"Invalid value %d for interval.ms, interval must be between 100 and 3600000 (1 hour)",
						p),
					InvalidRequest: true,
				}
			}
		case []string:
			if err := validateClientMatchPatterns(name, p); err != nil {
				return err
			}
		}
	}
	return nil
}

func validateClientMatchPatterns(name string, patterns []string) error {
	if name != "match" {
		return nil
	}
	if regexParseCost(strings.Join(patterns, "|")) > maxRegexParseCost {
		return &Error{Text: "Illegal client matching pattern: " + ErrRegexTooCostly.Error()}
	}
	for _, p := range patterns {
		key, expr, ok := strings.Cut(p, "=")
		_, err := ParseRegex(strings.TrimSpace(expr))
		if !ok || err != nil || !slices.Contains(metricsMatchKeys, strings.TrimSpace(key)) {
			return &Error{Text: "Illegal client matching pattern: " + p}
		}
	}
	return nil
}
