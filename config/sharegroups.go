package config

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Configs for share groups (KIP-932). A group can override some of them with its share.* group
// configs, within the broker's min and max bounds. Read them with Values.ShareGroup.
var (
	shareSessionTimeoutMs = durationKey("group.share.session.timeout.ms", 45000,
		"Time without a heartbeat after which a member is removed from a share group.", withIntType, atLeast(1))
	_ = durationKey("group.share.min.session.timeout.ms", 45000,
		"Minimum session timeout for share groups.", withIntType, atLeast(1))
	_ = durationKey("group.share.max.session.timeout.ms", 60000,
		"Maximum session timeout for share groups.", withIntType, atLeast(1))
	shareHeartbeatIntervalMs = durationKey("group.share.heartbeat.interval.ms", 5000,
		"Heartbeat interval sent to share group members. A member that waits for an assignment is sent a shorter one.",
		withIntType, atLeast(1))
	_ = durationKey("group.share.min.heartbeat.interval.ms", 5000,
		"Minimum heartbeat interval for share groups.", withIntType, atLeast(1))
	_ = durationKey("group.share.max.heartbeat.interval.ms", 15000,
		"Maximum heartbeat interval for share groups.", withIntType, atLeast(1))
	shareAssignmentIntervalMs = durationKey("group.share.assignment.interval.ms", 1000,
		"Minimum time between target assignment updates of a share group, unless a member has no partitions.",
		withIntType, clusterWide, atLeast(0))
	_ = durationKey("group.share.min.assignment.interval.ms", 0,
		"Minimum assignment interval for share groups.", withIntType, atLeast(0))
	_ = durationKey("group.share.max.assignment.interval.ms", 15000,
		"Maximum assignment interval for share groups.", withIntType, atLeast(0))
	shareRecordLockDurationMs = durationKey("group.share.record.lock.duration.ms", 30000,
		"Time after which an acquired record that is not acknowledged becomes available again.",
		withIntType, between(1000, 3600000))
	_ = durationKey("group.share.min.record.lock.duration.ms", 15000,
		"Minimum record lock duration for share groups.", withIntType, between(1000, 30000))
	_ = durationKey("group.share.max.record.lock.duration.ms", 60000,
		"Maximum record lock duration for share groups.", withIntType, between(30000, 3600000))
	shareDeliveryCountLimit = intKey("group.share.delivery.count.limit", 5,
		"Maximum number of delivery attempts for a record in a share group.", between(2, 10))
	_ = intKey("group.share.min.delivery.count.limit", 2, "Minimum delivery count limit for share groups.",
		between(2, 5))
	_ = intKey("group.share.max.delivery.count.limit", 10, "Maximum delivery count limit for share groups.",
		between(5, 25))

	sharePartitionMaxRecordLocks = intKey("group.share.partition.max.record.locks", 2000,
		"Maximum number of in-flight records of a share group in one partition.", between(100, 10000))
	_ = intKey("group.share.min.partition.max.record.locks", 100,
		"Minimum in-flight record limit for share groups.", between(100, 2000))
	_ = intKey("group.share.max.partition.max.record.locks", 4000,
		"Maximum in-flight record limit for share groups.", between(2000, 10000))

	shareMaxSize = intKey("group.share.max.size", 200, "Maximum number of members in a share group.",
		between(1, 1000))
	shareMaxSessions = intKey("group.share.max.share.sessions", 2000, "Maximum number of share sessions on a broker.",
		atLeast(1))
)

// Share coordinator configs. Read them with Values.ShareCoordinator.
var (
	shareLoadBufferSize = intKey("share.coordinator.load.buffer.size", 5242880,
		"Read size in bytes for loading a __share_group_state partition.", atLeast(1))
	shareUpdatesPerSnapshot = intKey("share.coordinator.snapshot.update.records.per.snapshot", 500,
		"Number of update records of a share partition between two snapshot records.", between(0, 500))
	shareWriteTimeoutMs = durationKey("share.coordinator.write.timeout.ms", 5000,
		"Timeout for replicating share partition state to all in-sync replicas.", withIntType, atLeast(1))
	shareTopicMinISR = shortKey("share.coordinator.state.topic.min.isr", 2,
		"Minimum number of in-sync replicas for writes to __share_group_state.", atLeast(1))
	shareTopicNumPartitions = intKey("share.coordinator.state.topic.num.partitions", 50,
		"Number of partitions of __share_group_state. Do not change it after the topic is created.", atLeast(1))
	shareTopicReplicationFactor = shortKey("share.coordinator.state.topic.replication.factor", 3,
		"Replication factor of __share_group_state.", atLeast(1))
	shareTopicSegmentBytes = intKey("share.coordinator.state.topic.segment.bytes", 104857600,
		"Segment size of __share_group_state.", atLeast(1))
)

// Dead-letter queue configs (KIP-1191). Read them with Values.DeadLetterQueue.
var (
	deadLetterAutoCreate = boolKey("errors.deadletterqueue.auto.create.topics.enable", false,
		"Whether a share group's dead-letter topic is created if it does not exist.", clusterWide)
	deadLetterTopicPrefix = stringKey("errors.deadletterqueue.topic.name.prefix", "dlq.",
		"Required prefix of dead-letter topic names; empty allows any name.", clusterWide)
	deadLetterTopicEnable = boolKey("errors.deadletterqueue.group.enable", false,
		"Whether share groups may use the topic as a dead-letter queue.", topicOnly)
)

// Group configs that have no broker-level default.
const (
	shareAutoOffsetReset = "share.auto.offset.reset"
	shareIsolationLevel  = "share.isolation.level"
	shareRenewEnable     = "share.renew.acknowledge.enable"
	deadLetterTopicName  = "errors.deadletterqueue.topic.name"
	deadLetterCopyRecord = "errors.deadletterqueue.copy.record.enable"
)

// groupOnlyConfigDocs describes the implemented group configs that have no broker-level default.
var groupOnlyConfigDocs = map[string]string{
	shareAutoOffsetReset: "Start offset of a share group in a topic that it has not consumed before.",
	shareIsolationLevel:  "Whether a share group receives records of aborted and open transactions.",
	shareRenewEnable:     "Whether share consumers may renew acquisition locks.",
	deadLetterTopicName:  "Topic that receives a share group's rejected and undeliverable records; empty disables it.",
	deadLetterCopyRecord: "Whether dead-letter records include the original key and value.",
}

// ResetStrategy is the kind of a share.auto.offset.reset value.
type ResetStrategy int8

// Offset reset strategies.
const (
	ResetLatest ResetStrategy = iota
	ResetEarliest
	ResetByDuration
)

// OffsetReset is a parsed share.auto.offset.reset value.
type OffsetReset struct {
	Strategy ResetStrategy
	// Duration is the age of the first record to deliver. It is set only for ResetByDuration.
	Duration time.Duration
}

// ShareGroupConfig holds the effective configs of one share group.
type ShareGroupConfig struct {
	SessionTimeout, HeartbeatInterval, AssignmentInterval time.Duration
	MaxSize                                               int

	RecordLockDuration time.Duration
	DeliveryCountLimit int16
	// MaxRecordLocks limits the in-flight records of each share partition.
	MaxRecordLocks int32
	OffsetReset    OffsetReset
	ReadCommitted  bool
	RenewEnabled   bool
	// DeadLetterTopic is empty if the group has no dead-letter queue.
	DeadLetterTopic      string
	DeadLetterCopyRecord bool
}

// ShareGroup returns the effective configs of a share group with the given overrides, which may be
// nil. Numeric overrides are clamped to the broker's current bounds; invalid ones are ignored.
func (v *Values) ShareGroup(overrides map[string]string) ShareGroupConfig {
	c := ShareGroupConfig{
		MaxSize:              int(Get(v, shareMaxSize)),
		DeliveryCountLimit:   int16(v.groupInt(shareDeliveryCountLimit, overrides)),
		MaxRecordLocks:       v.groupInt(sharePartitionMaxRecordLocks, overrides),
		ReadCommitted:        groupOverride(overrides, shareIsolationLevel, "") == "read_committed",
		RenewEnabled:         groupOverride(overrides, shareRenewEnable, true),
		DeadLetterTopic:      groupOverride(overrides, deadLetterTopicName, ""),
		DeadLetterCopyRecord: groupOverride(overrides, deadLetterCopyRecord, false),
	}
	c.OffsetReset, _ = parseOffsetReset(groupOverride(overrides, shareAutoOffsetReset, "latest"))
	c.SessionTimeout, _ = v.GroupDuration(shareSessionTimeoutMs, overrides)
	c.HeartbeatInterval, _ = v.GroupDuration(shareHeartbeatIntervalMs, overrides)
	c.AssignmentInterval, _ = v.GroupDuration(shareAssignmentIntervalMs, overrides)
	c.RecordLockDuration, _ = v.GroupDuration(shareRecordLockDurationMs, overrides)
	return c
}

// MaxShareSessions returns group.share.max.share.sessions.
func (v *Values) MaxShareSessions() int { return int(Get(v, shareMaxSessions)) }

// ShareCoordinatorConfig holds the share.coordinator.* configs.
type ShareCoordinatorConfig struct {
	LoadBufferBytes    int32
	UpdatesPerSnapshot int
	WriteTimeout       time.Duration
	// The remaining fields apply when __share_group_state is created.
	Partitions, SegmentBytes  int32
	ReplicationFactor, MinISR int16
}

// ShareCoordinator returns the share coordinator's configs.
func (v *Values) ShareCoordinator() ShareCoordinatorConfig {
	return ShareCoordinatorConfig{
		LoadBufferBytes: Get(v, shareLoadBufferSize), UpdatesPerSnapshot: int(Get(v, shareUpdatesPerSnapshot)),
		WriteTimeout: Get(v, shareWriteTimeoutMs), Partitions: Get(v, shareTopicNumPartitions),
		SegmentBytes: Get(v, shareTopicSegmentBytes), ReplicationFactor: Get(v, shareTopicReplicationFactor),
		MinISR: Get(v, shareTopicMinISR),
	}
}

// DeadLetterQueueConfig holds the broker and topic configs for dead-letter queues.
type DeadLetterQueueConfig struct {
	TopicPrefix      string
	AutoCreateTopics bool
	// TopicEnabled is the topic config errors.deadletterqueue.group.enable; see Values.Topic.
	TopicEnabled bool
}

// DeadLetterQueue returns the errors.deadletterqueue.* broker and topic configs.
func (v *Values) DeadLetterQueue() DeadLetterQueueConfig {
	return DeadLetterQueueConfig{
		TopicPrefix: Get(v, deadLetterTopicPrefix), AutoCreateTopics: Get(v, deadLetterAutoCreate),
		TopicEnabled: Get(v, deadLetterTopicEnable),
	}
}

// groupOverride returns the parsed value of a group config, or fallback if it is unset or invalid.
func groupOverride[T any](overrides map[string]string, name string, fallback T) T {
	if text, ok := overrides[name]; ok {
		if parsed, err := Lookup(GroupScope, name).Parse(text); err == nil {
			return parsed.(T)
		}
	}
	return fallback
}

// groupInt is like GroupDuration for an integer config.
func (v *Values) groupInt(k Key[int32], overrides map[string]string) int32 {
	if n, ok := v.clampedGroupOverride(k.def, overrides); ok {
		return int32(n)
	}
	return Get(v, k)
}

var isoDuration = sync.OnceValue(func() *regexp.Regexp {
	const number = `([-+]?[0-9]+)`
	return regexp.MustCompile(`(?i)^([-+]?)P(?:` + number + `D)?(T(?:` + number + `H)?(?:` + number + `M)?` +
		`(?:([-+]?[0-9]+(?:[.,][0-9]{0,9})?)S)?)?$`)
})

// parseOffsetReset parses earliest, latest, or by_duration with an ISO 8601 duration in the syntax
// of Java's Duration.parse. It rejects negative durations and saturates long ones.
func parseOffsetReset(s string) (reset OffsetReset, ok bool) {
	switch s {
	case "latest":
		return OffsetReset{Strategy: ResetLatest}, true
	case "earliest":
		return OffsetReset{Strategy: ResetEarliest}, true
	}
	text, ok := strings.CutPrefix(s, "by_duration:")
	parts := isoDuration().FindStringSubmatch(text)
	if !ok || parts == nil || len(parts[3]) == 1 || parts[2]+parts[3] == "" {
		return OffsetReset{}, false
	}
	var total float64
	for i, unit := range []time.Duration{2: 24 * time.Hour, 4: time.Hour, 5: time.Minute, 6: time.Second} {
		if n, err := strconv.ParseFloat(strings.Replace(parts[i], ",", ".", 1), 64); err == nil {
			total += n * float64(unit)
		}
	}
	if parts[1] == "-" {
		total = -total
	}
	if total >= math.MaxInt64 {
		return OffsetReset{ResetByDuration, math.MaxInt64}, true
	}
	return OffsetReset{ResetByDuration, time.Duration(total)}, total >= 0
}
