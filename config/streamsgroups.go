package config

import (
	"slices"
	"time"
)

// Configs for streams groups (KIP-1071). A group can override some of them with its streams.* group
// configs, within the broker's min and max bounds. Read them with Values.StreamsGroup.
var (
	streamsSessionTimeoutMs = durationKey("group.streams.session.timeout.ms", 45000,
		"Time without a heartbeat after which a member is removed from a streams group.", withIntType, atLeast(1))
	_ = durationKey("group.streams.min.session.timeout.ms", 45000,
		"Minimum session timeout for streams groups.", withIntType, atLeast(1))
	_ = durationKey("group.streams.max.session.timeout.ms", 60000,
		"Maximum session timeout for streams groups.", withIntType, atLeast(1))
	streamsHeartbeatIntervalMs = durationKey("group.streams.heartbeat.interval.ms", 5000,
		"Heartbeat interval sent to streams group members. If not set explicitly, a rebalancing group uses a shorter one.",
		withIntType, atLeast(1))
	_ = durationKey("group.streams.min.heartbeat.interval.ms", 5000,
		"Minimum heartbeat interval for streams groups.", withIntType, atLeast(1))
	_ = durationKey("group.streams.max.heartbeat.interval.ms", 15000,
		"Maximum heartbeat interval for streams groups.", withIntType, atLeast(1))
	streamsAssignmentIntervalMs = durationKey("group.streams.assignment.interval.ms", 1000,
		"Minimum time between target assignment updates of a streams group.", withIntType, clusterWide, atLeast(0))
	_ = durationKey("group.streams.min.assignment.interval.ms", 0,
		"Minimum assignment interval for streams groups.", withIntType, atLeast(0))
	_ = durationKey("group.streams.max.assignment.interval.ms", 15000,
		"Maximum assignment interval for streams groups.", withIntType, atLeast(0))
	streamsInitialRebalanceDelayMs = durationKey("group.streams.initial.rebalance.delay.ms", 3000,
		"Time for which an empty streams group waits for more members before its first assignment.", withIntType,
		atLeast(0))
	streamsStandbyReplicas = intKey("group.streams.num.standby.replicas", 0,
		"Number of standby tasks for each stateful task of a streams group.", atLeast(0))
	streamsMaxStandbyReplicas = intKey("group.streams.max.standby.replicas", 2,
		"Maximum number of standby tasks for each stateful task.", atLeast(0))
	streamsMaxSize = intKey("group.streams.max.size", 2147483647, "Maximum number of members in a streams group.",
		atLeast(1))
	streamsRackTags = listKey("group.streams.rack.aware.assignment.tags", "",
		"Client tags that members of a streams group are warned to set. As in Kafka 4.4, the sticky assignor ignores them.",
		withValidator(ListOf{}))
)

// Configs for streams groups that are internal in Apache Kafka 4.4.
var (
	streamsTaskOffsetIntervalMs = durationKey("group.streams.task.offset.interval.ms", 60000,
		"Interval at which members of a streams group are asked to report their changelog offsets.", withIntType,
		internalGroupConfig, atLeast(1))
	streamsMinTaskOffsetIntervalMs = durationKey("group.streams.min.task.offset.interval.ms", 15000,
		"Minimum task offset interval for streams groups.", withIntType, hiddenUnlessSet, atLeast(1))
	streamsAcceptableRecoveryLag = longKey("group.streams.acceptable.recovery.lag", 10000,
		"Number of offsets up to which members of a streams group consider a warm-up task caught up.",
		internalGroupConfig, atLeast(0))
	_ = intKey("group.streams.num.warmup.replicas", 2, "Maximum number of warm-up tasks in a streams group.",
		internalGroupConfig, unimplemented, atLeast(0))
	_ = intKey("group.streams.max.warmup.replicas", 20, "Upper bound for a group's streams.num.warmup.replicas.",
		hiddenUnlessSet, unimplemented, atLeast(0))
)

// StreamsGroupConfig holds the effective configs of one streams group.
type StreamsGroupConfig struct {
	SessionTimeout, HeartbeatInterval, AssignmentInterval, InitialRebalanceDelay time.Duration
	// HeartbeatIntervalSet is true if the broker or the group sets the interval explicitly.
	HeartbeatIntervalSet     bool
	MaxSize, StandbyReplicas int
	RackTags                 []string
	// TaskOffsetInterval and AcceptableRecoveryLag, a number of offsets, are sent to the members.
	TaskOffsetInterval    time.Duration
	AcceptableRecoveryLag int64
}

// StreamsGroup returns the effective configs of a streams group with the given overrides, which may
// be nil. Numeric overrides are clamped to the broker's current bounds; invalid ones are ignored.
func (v *Values) StreamsGroup(overrides map[string]string) StreamsGroupConfig {
	c := StreamsGroupConfig{
		MaxSize:         int(Get(v, streamsMaxSize)),
		StandbyReplicas: int(v.groupInt(streamsStandbyReplicas, overrides)),
		RackTags:        groupOverride(overrides, "streams.rack.aware.assignment.tags", Get(v, streamsRackTags)),
	}
	c.SessionTimeout, _ = v.GroupDuration(streamsSessionTimeoutMs, overrides)
	c.HeartbeatInterval, c.HeartbeatIntervalSet = v.GroupDuration(streamsHeartbeatIntervalMs, overrides)
	c.AssignmentInterval, _ = v.GroupDuration(streamsAssignmentIntervalMs, overrides)
	c.InitialRebalanceDelay, _ = v.GroupDuration(streamsInitialRebalanceDelayMs, overrides)
	c.TaskOffsetInterval, _ = v.GroupDuration(streamsTaskOffsetIntervalMs, overrides)
	c.AcceptableRecoveryLag = Get(v, streamsAcceptableRecoveryLag)
	if lag, ok := v.clampedGroupOverride(streamsAcceptableRecoveryLag.def, overrides); ok {
		c.AcceptableRecoveryLag = lag
	}
	return c
}

// StreamsProtocolEnabled reports whether group.coordinator.rebalance.protocols includes "streams".
func (v *Values) StreamsProtocolEnabled() bool {
	return slices.Contains(Get(v, GroupCoordinatorRebalanceProtocols), "streams")
}
