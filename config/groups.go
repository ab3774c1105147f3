package config

import (
	"strconv"
	"time"
)

func shortKey(name string, def int16, doc string, opts ...definitionOption) Key[int16] {
	return Key[int16]{
		declareConfig(&Definition{Name: name, Type: Short, defaultValue: strconv.Itoa(int(def)), Doc: doc}, opts),
	}
}

// Classic group and committed offset configs.
var (
	GroupMinSessionTimeoutMs = durationKey("group.min.session.timeout.ms", 6000,
		"Minimum session timeout that a classic group member may request.", withIntType)
	GroupMaxSessionTimeoutMs = durationKey("group.max.session.timeout.ms", 1800000,
		"Maximum session timeout that a classic group member may request.", withIntType)
	GroupInitialRebalanceDelayMs = durationKey("group.initial.rebalance.delay.ms", 3000,
		"How long an empty classic group waits for more members before its first rebalance.", withIntType)
	GroupDisconnectTimeoutMs = durationKey("minikafka.group.disconnect.timeout.ms", 0,
		"For development: time after which a group member is removed if its client has closed its connection and not reconnected. 0 waits for the session timeout, as Apache Kafka does. It never applies to static members, locks or Kafka Connect workers. A change applies to later disconnects.",
		clusterWide, atLeast(0), hiddenUnlessSet)
	GroupMaxSize = intKey("group.max.size", 2147483647, "Maximum number of members in a classic group.", atLeast(1))

	OffsetMetadataMaxBytes = intKey("offset.metadata.max.bytes", 4096,
		"Maximum length of a committed offset's metadata, in UTF-16 code units.")
	OffsetsCommitTimeoutMs = durationKey("offsets.commit.timeout.ms", 5000,
		"Timeout for replicating offset commits and other group records to all in-sync replicas.", withIntType,
		atLeast(1))
	OffsetsLoadBufferSize = intKey("offsets.load.buffer.size", 5242880,
		"Read size in bytes for loading a __consumer_offsets partition.", atLeast(1))
	OffsetsRetentionMinutes = durationKey("offsets.retention.minutes", 10080,
		"Retention time for committed offsets that no group member uses.", withIntType, withUnit(time.Minute),
		atLeast(1))
	OffsetsRetentionCheckIntervalMs = durationKey("offsets.retention.check.interval.ms", 600000,
		"Interval between checks for expired offsets.", atLeast(1))

	OffsetsTopicNumPartitions = intKey("offsets.topic.num.partitions", 50,
		"Number of partitions of __consumer_offsets. Do not change it after the topic is created.", atLeast(1))
	OffsetsTopicReplicationFactor = shortKey("offsets.topic.replication.factor", 3,
		"Replication factor of __consumer_offsets.", atLeast(1))
	OffsetsTopicSegmentBytes = intKey("offsets.topic.segment.bytes", 104857600, "Segment size of __consumer_offsets.",
		atLeast(1))
)
