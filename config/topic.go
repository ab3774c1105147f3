package config

import (
	"math"
	"time"
)

const unlimited = math.MaxInt64 // Kafka's value for "no limit" on milliseconds or messages.

// Fallback configs, which apply only if the corresponding millisecond config is not set.
var (
	retentionMinutes = durationKey("log.retention.minutes", 0,
		"Log retention time in minutes. Used if log.retention.ms is not set.",
		withIntType, withUnit(time.Minute), withNullDefault)
	retentionHours = durationKey("log.retention.hours", 168,
		"Log retention time in hours. Used if neither log.retention.ms nor log.retention.minutes is set.",
		withIntType, withUnit(time.Hour))
	rollHours = durationKey("log.roll.hours", 168,
		"Age in hours at which a segment is rolled. Used if log.roll.ms is not set.",
		withIntType, withUnit(time.Hour), atLeast(1))
	rollJitterHours = durationKey("log.roll.jitter.hours", 0,
		"Maximum segment roll jitter in hours. Used if log.roll.jitter.ms is not set.",
		withIntType, withUnit(time.Hour), atLeast(0))
)

// LogFlushSchedulerIntervalMs is the interval of the check of flush.ms, and also the fallback of FlushMs.
var LogFlushSchedulerIntervalMs = durationKey("log.flush.scheduler.interval.ms", unlimited,
	"Interval at which logs are checked against flush.ms; if it is not set, every 5 seconds. "+
		"It is also the default of log.flush.interval.ms.")

// Topic configs. Each key declares a broker-level default and the topic config that overrides it.
var (
	CleanupPolicy = listKey("log.cleanup.policy", "delete",
		"Cleanup policy for old segments: delete, compact, both, or empty to retain everything.",
		clusterWide, listOf("compact", "delete"), topicConfig("cleanup.policy"))
	CompressionType = stringKey("compression.type", "producer",
		"Compression codec for stored batches; producer retains the producer's codec.",
		clusterWide, oneOf("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"),
		topicConfig("compression.type"))
	CompressionGzipLevel = intKey("compression.gzip.level", -1, "Compression level for broker-side gzip compression.",
		clusterWide, withValidator(gzipLevelValidator{}), topicConfig("compression.gzip.level"))
	CompressionLz4Level = intKey("compression.lz4.level", 9, "Compression level for broker-side lz4 compression.",
		clusterWide, between(1, 17), topicConfig("compression.lz4.level"))
	CompressionZstdLevel = intKey("compression.zstd.level", 3, "Compression level for broker-side zstd compression.",
		clusterWide, between(-131072, 22), topicConfig("compression.zstd.level"))
	DeleteRetentionMs = durationKey("log.cleaner.delete.retention.ms", 86400000,
		"Retention time for tombstones in a compacted topic.",
		clusterWide, atLeast(0), topicConfig("delete.retention.ms"))
	FileDeleteDelayMs = durationKey("log.segment.delete.delay.ms", 60000,
		"Delay before the files of a deleted segment are removed from disk.",
		clusterWide, atLeast(0), topicConfig("file.delete.delay.ms"))
	FlushMessages = longKey("log.flush.interval.messages", 1,
		"Number of appended records that triggers a flush to disk. With 1, a record is acknowledged only once it is "+
			"on disk. With a higher value, a power failure can lose acknowledged records. "+NeverFlush+
			" is the default of Apache Kafka, and of a test fixture with a temporary directory.",
		clusterWide, atLeast(1), topicConfig("flush.messages"))
	FlushMs = durationKey("log.flush.interval.ms", unlimited,
		"Time after which unflushed records are flushed to disk. It matters only if flush.messages is above 1.",
		clusterWide, withNullDefault, withFallbacks(LogFlushSchedulerIntervalMs.def),
		topicConfig("flush.ms", withDefault("9223372036854775807"), atLeast(0)))
	IndexIntervalBytes = intKey("log.index.interval.bytes", 4096, "Number of log bytes between offset index entries.",
		clusterWide, atLeast(0), topicConfig("index.interval.bytes"))
	MaxCompactionLagMs = durationKey("log.cleaner.max.compaction.lag.ms", unlimited,
		"Maximum time a record remains ineligible for compaction.",
		clusterWide, atLeast(1), topicConfig("max.compaction.lag.ms"))
	MaxDecompressedMessageBytes = intKey("max.decompressed.message.bytes", math.MaxInt32-8,
		"Maximum decompressed size of a record in a compressed batch. The entire batch is limited to 256 MiB, or to this value if it is set higher.",
		clusterWide, between(1, math.MaxInt32-8), topicConfig("max.decompressed.message.bytes"))
	MaxMessageBytes = intKey("message.max.bytes", 1048588, "Maximum size of a record batch, after compression.",
		clusterWide, atLeast(0), topicConfig("max.message.bytes"))
	MessageTimestampType = stringKey("log.message.timestamp.type", "CreateTime",
		"Whether record timestamps are set by the producer (CreateTime) or the broker (LogAppendTime).",
		clusterWide, oneOf("CreateTime", "LogAppendTime"), topicConfig("message.timestamp.type"))
	MessageTimestampBeforeMaxMs = durationKey("log.message.timestamp.before.max.ms", unlimited,
		"Maximum amount by which a record's timestamp may be earlier than the broker's time.",
		clusterWide, atLeast(0), topicConfig("message.timestamp.before.max.ms"))
	MessageTimestampAfterMaxMs = durationKey("log.message.timestamp.after.max.ms", 3600000,
		"Maximum amount by which a record's timestamp may be later than the broker's time.",
		clusterWide, atLeast(0), topicConfig("message.timestamp.after.max.ms"))
	MinCleanableDirtyRatio = doubleKey("log.cleaner.min.cleanable.ratio", 0.5,
		"Minimum ratio of uncompacted to total bytes that makes a log eligible for compaction.",
		clusterWide, between(0, 1), topicConfig("min.cleanable.dirty.ratio"))
	MinCompactionLagMs = durationKey("log.cleaner.min.compaction.lag.ms", 0,
		"Minimum time a record remains uncompacted.",
		clusterWide, atLeast(0), topicConfig("min.compaction.lag.ms"))
	MinInsyncReplicas = intKey("min.insync.replicas", 1,
		"Minimum number of in-sync replicas required for a write with acks=all.",
		clusterWide, atLeast(1), topicConfig("min.insync.replicas"))
	Preallocate = boolKey("log.preallocate", false, "Whether new segment files are preallocated.",
		clusterWide, topicConfig("preallocate"))
	RetentionBytes = longKey("log.retention.bytes", -1,
		"Partition size above which old segments are deleted; -1 means no limit.",
		clusterWide, topicConfig("retention.bytes"))
	RetentionMs = durationKey("log.retention.ms", 604800000, "Age at which segments are deleted; -1 means no limit.",
		clusterWide, withNullDefault, withFallbacks(retentionMinutes.def, retentionHours.def),
		topicConfig("retention.ms", withDefault("604800000"), atLeast(-1)))
	SegmentBytes = intKey("log.segment.bytes", 1<<30, "Size at which a segment is rolled.",
		clusterWide, atLeast(1<<20), topicConfig("segment.bytes"))
	SegmentIndexBytes = intKey("log.index.size.max.bytes", 10<<20, "Maximum size of a segment's index file.",
		clusterWide, atLeast(4), topicConfig("segment.index.bytes"))
	SegmentJitterMs = durationKey("log.roll.jitter.ms", 0,
		"Maximum random jitter subtracted from the segment roll time.",
		clusterWide, withNullDefault, withFallbacks(rollJitterHours.def),
		topicConfig("segment.jitter.ms", withDefault("0"), atLeast(0)))
	SegmentMs = durationKey("log.roll.ms", 604800000, "Age at which a segment is rolled even if it is not full.",
		clusterWide, withNullDefault, withFallbacks(rollHours.def),
		topicConfig("segment.ms", withDefault("604800000"), atLeast(1)))
	UncleanLeaderElectionEnable = boolKey("unclean.leader.election.enable", false,
		"Whether a replica outside the ISR may be elected leader, which can lose data.",
		clusterWide, topicConfig("unclean.leader.election.enable"))
)

// Replication throttle configs. The value is "*" or a comma-separated list of partition:broker
// pairs.
var (
	LeaderReplicationThrottledReplicas = listKey("leader.replication.throttled.replicas", "",
		"Replicas that leader.replication.throttled.rate applies to.", topicOnly,
		withValidator(throttledReplicasValidator{}))
	FollowerReplicationThrottledReplicas = listKey("follower.replication.throttled.replicas", "",
		"Replicas that follower.replication.throttled.rate applies to.", topicOnly,
		withValidator(throttledReplicasValidator{}))
	// InternalSegmentBytes is 0 if unset.
	InternalSegmentBytes = intKey("internal.segment.bytes", 0,
		"Replaces segment.bytes and may be below its minimum. Intended for tests.", topicOnly, withNullDefault,
		hiddenUnlessSet, atLeast(1))
)

// Topic configs that are validated, stored and described but not implemented.
var (
	_ = boolKey("remote.storage.enable", false, "Whether tiered storage is enabled for the topic.", topicOnly,
		unimplemented)
	_ = boolKey("remote.log.copy.disable", false, "Whether uploads to tiered storage are disabled.", topicOnly,
		unimplemented)
	_ = boolKey("remote.log.delete.on.disable", false,
		"Whether remote segments are deleted when tiered storage is disabled.", topicOnly, unimplemented)
	_ = durationKey("log.local.retention.ms", -2, "Local retention time with tiered storage; -2 uses retention.ms.",
		clusterWide, unimplemented, atLeast(-2), topicConfig("local.retention.ms"))
	_ = longKey("log.local.retention.bytes", -2,
		"Local retention size with tiered storage; -2 uses retention.bytes.",
		clusterWide, unimplemented, atLeast(-2), topicConfig("local.retention.bytes"))
	_ = durationKey("log.remote.copy.lag.ms", 0,
		"Minimum age of a rolled segment before upload to tiered storage; -1 derives it from retention.",
		clusterWide, unimplemented, atLeast(-1), topicConfig("remote.copy.lag.ms"))
	_ = longKey("log.remote.copy.lag.bytes", -1,
		"Minimum distance in bytes from the log end before a segment is uploaded to tiered storage.",
		clusterWide, unimplemented, atLeast(-1), topicConfig("remote.copy.lag.bytes"))
)
