package config

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Configs for the consumer group protocol (KIP-848). A group can override some of them with its
// consumer.* group configs, within the broker's min and max bounds.
var (
	GroupConsumerSessionTimeoutMs = durationKey("group.consumer.session.timeout.ms", 45000,
		"Time without a heartbeat after which a member is removed from a consumer group.", withIntType, atLeast(1))
	_ = durationKey("group.consumer.min.session.timeout.ms", 45000,
		"Minimum session timeout for consumer groups.", withIntType, atLeast(1))
	_ = durationKey("group.consumer.max.session.timeout.ms", 60000,
		"Maximum session timeout for consumer groups.", withIntType, atLeast(1))
	GroupConsumerHeartbeatIntervalMs = durationKey("group.consumer.heartbeat.interval.ms", 5000,
		"Heartbeat interval sent to consumer group members. If not set explicitly, the default is an upper bound: "+
			"small and rebalancing groups use a shorter interval.", withIntType, atLeast(1))
	_ = durationKey("group.consumer.min.heartbeat.interval.ms", 5000,
		"Minimum heartbeat interval for consumer groups.", withIntType, atLeast(1))
	_ = durationKey("group.consumer.max.heartbeat.interval.ms", 15000,
		"Maximum heartbeat interval for consumer groups.", withIntType, atLeast(1))
	GroupConsumerAssignmentIntervalMs = durationKey("group.consumer.assignment.interval.ms", 1000,
		"Minimum time between target assignment updates of a consumer group.", withIntType, clusterWide, atLeast(0))
	_ = durationKey("group.consumer.min.assignment.interval.ms", 0,
		"Minimum assignment interval for consumer groups.", withIntType, atLeast(0))
	_ = durationKey("group.consumer.max.assignment.interval.ms", 15000,
		"Maximum assignment interval for consumer groups.", withIntType, atLeast(0))
	GroupConsumerRegexRefreshIntervalMs = durationKey("group.consumer.regex.refresh.interval.ms", 600000,
		"Interval at which subscription regexes are resolved again, so that ACL changes take effect.", withIntType,
		hiddenUnlessSet, atLeast(10000))
	GroupConsumerMaxSize = intKey("group.consumer.max.size", 2147483647,
		"Maximum number of members in a consumer group.", atLeast(1))
	GroupConsumerAssignors = listKey("group.consumer.assignors", "uniform,range",
		"Server-side assignors that members may request. The first is the default.",
		withValidator(assignorListValidator{}))
	GroupConsumerMigrationPolicy = stringKey("group.consumer.migration.policy", "bidirectional",
		"Allowed protocol migrations for non-empty groups: upgrade (classic to consumer), downgrade, bidirectional or disabled.",
		withValidator(OneOf{Values: []string{"DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"}, IgnoreCase: true}))
	GroupCoordinatorRebalanceProtocols = listKey("group.coordinator.rebalance.protocols", "classic,consumer,streams",
		"Enabled group rebalance protocols.",
		withValidator(ListOf{Values: []string{"consumer", "classic", "share", "streams"}, NonEmpty: true}))
)

// assignorsByClass maps Kafka's assignor class names to built-in assignor names.
var assignorsByClass = map[string]string{
	"org.apache.kafka.coordinator.group.assignor.UniformAssignor": "uniform",
	"org.apache.kafka.coordinator.group.assignor.RangeAssignor":   "range",
}

// AssignorName resolves an assignor name or Kafka class name to a built-in assignor's name. It
// returns "" if the assignor is unknown.
func AssignorName(nameOrClass string) string {
	if name := assignorsByClass[nameOrClass]; name != "" {
		return name
	}
	for _, name := range assignorsByClass {
		if name == nameOrClass {
			return name
		}
	}
	return ""
}

// assignorListValidator requires built-in assignors and rejects an assignor listed by both name and
// class.
type assignorListValidator struct{}

func (assignorListValidator) check(name string, value any) error {
	if err := (ListOf{NonEmpty: true}).check(name, value); err != nil {
		return err
	}
	elements, _ := value.([]string)
	var seen []string
	for _, e := range elements {
		assignor := AssignorName(e)
		switch {
		case assignor == "":
			return invalidValueError(name, e, "Class cannot be found")
		case slices.Contains(seen, assignor):
			return invalidValueError(name, e,
				fmt.Sprintf("Assignor name '%s' is already registered by another configured assignor. "+
					"Assignor names, whether built-in or custom, must be unique", assignor))
		}
		seen = append(seen, assignor)
	}
	return nil
}

func (assignorListValidator) String() string { return "" }

// validateGroups applies Kafka's consistency checks across the configs of each group type.
func (v *Values) validateGroups() error {
	requireAtLeast := func(a, b string) func() error {
		return v.comparisonCheck(v.int64Value(a) >= v.int64Value(b), a, "greater than or equal to", b)
	}
	requireAtMost := func(a, b string) func() error {
		return v.comparisonCheck(v.int64Value(a) <= v.int64Value(b), a, "less than or equal to", b)
	}
	const heartbeat, session, assignment = "heartbeat.interval.ms", "session.timeout.ms", "assignment.interval.ms"
	var checks []func() error
	for _, family := range []struct {
		prefix   string
		suffixes []string
	}{
		{"group.consumer.", []string{heartbeat, session, assignment}},
		{"group.streams.", []string{heartbeat, session, assignment}},
		{
			"group.share.",
			[]string{
				heartbeat, session, assignment, "record.lock.duration.ms", "delivery.count.limit",
				"partition.max.record.locks",
			},
		},
	} {
		for _, suffix := range family.suffixes {
			name := family.prefix + suffix
			low := family.prefix + "min." + suffix
			high := family.prefix + "max." + suffix
			checks = append(checks, requireAtLeast(high, low), requireAtLeast(name, low), requireAtMost(name, high))
			if suffix == session {
				h := family.prefix + heartbeat
				checks = append(checks, v.comparisonCheck(v.int64Value(h) < v.int64Value(name), h, "less than", name))
			}
		}
	}
	checks = append(checks,
		requireAtMost(streamsStandbyReplicas.Name(), streamsMaxStandbyReplicas.Name()),
		requireAtLeast(streamsTaskOffsetIntervalMs.Name(), streamsMinTaskOffsetIntervalMs.Name()),
	)
	return firstError(append(checks, func() error {
		if !slices.Contains(Get(v, GroupCoordinatorRebalanceProtocols), "classic") {
			return &Error{Text: "Disabling the 'classic' protocol is not supported."}
		}
		return nil
	})...)
}

func (v *Values) comparisonCheck(ok bool, a, relation, b string) func() error {
	return func() error {
		if ok {
			return nil
		}
		return &Error{Text: a + " must be " + relation + " " + b}
	}
}

// GroupDuration returns the effective value of k for a group with the given config overrides, and
// whether it was set explicitly on the group or broker. An override is clamped to the broker's
// current bounds.
func (v *Values) GroupDuration(k Key[time.Duration], overrides map[string]string) (d time.Duration, set bool) {
	if n, ok := v.clampedGroupOverride(k.def, overrides); ok {
		return toDuration(n, k.def.unit), true
	}
	return Get(v, k), v.IsSet(k.Name())
}

// clampedGroupOverride returns a group's override of a numeric broker config, clamped to the
// broker's current bounds. ok is false if the override is unset or invalid.
func (v *Values) clampedGroupOverride(r *Definition, overrides map[string]string) (n int64, ok bool) {
	name := strings.TrimPrefix(r.Name, "group.")
	text, ok := overrides[name]
	if !ok {
		return 0, false
	}
	parsed, err := Lookup(GroupScope, name).Parse(text)
	n, ok = parsed.(int64)
	if err != nil || !ok {
		return 0, false
	}
	low, high := groupConfigBounds(name)
	if low != nil {
		n = max(n, v.int64Value(low.Name))
	}
	if high != nil {
		n = min(n, v.int64Value(high.Name))
	}
	return n, true
}
