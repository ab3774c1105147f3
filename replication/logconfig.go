package replication

import (
	"cmp"
	"math"
	"slices"
	"time"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
)

// topicConfig is a topic's configuration, parsed for the data path. It is rebuilt on each change
// and shared by the topic's partitions.
type topicConfig struct {
	log logstore.Config
	// validate holds the topic's batch validation options; validateBatch adds the per-request
	// fields.
	validate     protocol.ValidateOptions
	minInsync    int32
	subjectRules config.SubjectRules
	// deletable is true if DeleteRecords is allowed: cleanup.policy is not only "compact".
	deletable             bool
	allowsUncleanElection bool

	throttledLeaders, throttledFollowers throttledReplicas
}

// topicConfigInImage returns a topic's configuration, given the broker's defaults.
func topicConfigInImage(image *metadata.Image, topic string, defaults *config.Values) *topicConfig {
	c := newTopicConfig(topic, defaults.Topic(image.Configs(metadata.Resource{
		Type: metadata.ResourceTopic,
		Name: topic,
	})))
	if mode := topicModeInImage(image, topic); mode.isCopy() {
		// A copy follows the source's log start offset, and keeps its records if the source is lost.
		c.log.RetentionMs = -1
		c.log.RetentionBytes = -1
		if mode.isRestoring() {
			// The delete horizons of restored tombstones and markers may have passed. The cleaner would remove
			// them before a consumer that follows the restore has read them.
			c.log.MinCompactionLagMs = math.MaxInt64
		}
	}
	return c
}

func newTopicConfig(topic string, v *config.Values) *topicConfig {
	c := LogConfig(v)
	return &topicConfig{
		log: c,
		validate: protocol.ValidateOptions{
			Topic:                topic,
			MaxMessageBytes:      config.Get(v, config.MaxMessageBytes),
			Compacted:            c.CleanupCompact,
			LogAppendTime:        config.Get(v, config.MessageTimestampType) == "LogAppendTime",
			BeforeMaxMs:          config.Get(v, config.MessageTimestampBeforeMaxMs).Milliseconds(),
			AfterMaxMs:           config.Get(v, config.MessageTimestampAfterMaxMs).Milliseconds(),
			CompressionType:      config.Get(v, config.CompressionType),
			CompressionLevel:     compressionLevel(v),
			MaxDecompressedBytes: c.MaxDecompressedMessageBytes,
		},
		subjectRules: config.SchemaValidation(topic, v),
		minInsync:    config.Get(v, config.MinInsyncReplicas),
		deletable:    c.CleanupDelete || !c.CleanupCompact,

		allowsUncleanElection: config.Get(v, config.UncleanLeaderElectionEnable),

		throttledLeaders:   newThrottledReplicas(config.Get(v, config.LeaderReplicationThrottledReplicas)),
		throttledFollowers: newThrottledReplicas(config.Get(v, config.FollowerReplicationThrottledReplicas)),
	}
}

// SubjectRules returns the schema validation that the topic demands of producers, or nil.
func (p *Partition) SubjectRules() config.SubjectRules { return p.config.Load().subjectRules }

// compressionLevel returns the level for the topic's compression.type. Batches that are
// recompressed with the producer's codec use that codec's default level.
func compressionLevel(v *config.Values) int32 {
	switch config.Get(v, config.CompressionType) {
	case "gzip":
		return config.Get(v, config.CompressionGzipLevel)
	case "lz4":
		return config.Get(v, config.CompressionLz4Level)
	case "zstd":
		return config.Get(v, config.CompressionZstdLevel)
	}
	return 0
}

// LogConfig converts a topic's effective configuration to a log configuration.
func LogConfig(v *config.Values) logstore.Config {
	policy := config.Get(v, config.CleanupPolicy)
	segmentBytes := cmp.Or(config.Get(v, config.InternalSegmentBytes), config.Get(v, config.SegmentBytes))
	return logstore.Config{
		SegmentBytes:                segmentBytes,
		SegmentIndexBytes:           config.Get(v, config.SegmentIndexBytes),
		IndexIntervalBytes:          config.Get(v, config.IndexIntervalBytes),
		SegmentMs:                   config.Get(v, config.SegmentMs),
		SegmentJitterMs:             config.Get(v, config.SegmentJitterMs),
		RetentionBytes:              config.Get(v, config.RetentionBytes),
		RetentionMs:                 config.Get(v, config.RetentionMs),
		FileDeleteDelay:             config.Get(v, config.FileDeleteDelayMs),
		FlushMessages:               config.Get(v, config.FlushMessages),
		FlushMs:                     cmp.Or(config.Get(v, config.FlushMs), time.Nanosecond), // 0 is unset.
		CleanupDelete:               slices.Contains(policy, "delete"),
		CleanupCompact:              slices.Contains(policy, "compact"),
		Preallocate:                 config.Get(v, config.Preallocate),
		DeleteRetentionMs:           config.Get(v, config.DeleteRetentionMs),
		MinCompactionLagMs:          config.Get(v, config.MinCompactionLagMs),
		MaxCompactionLagMs:          config.Get(v, config.MaxCompactionLagMs),
		MinCleanableDirtyRatio:      config.Get(v, config.MinCleanableDirtyRatio),
		MaxDecompressedMessageBytes: config.Get(v, config.MaxDecompressedMessageBytes),
		ProducerIDExpiration:        config.Get(v, config.ProducerIDExpirationMs),
	}
}
