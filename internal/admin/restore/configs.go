package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/protocol"
)

const (
	cleanupPolicy  = "cleanup.policy"
	retentionMs    = "retention.ms"
	retentionBytes = "retention.bytes"
	minISR         = "min.insync.replicas"
)

// inheritedConfigs returns the configs whose source defaults are kept, because they decide which records a topic
// accepts and retains.
func inheritedConfigs() []string {
	return []string{
		cleanupPolicy, retentionMs, retentionBytes, "delete.retention.ms", "min.compaction.lag.ms",
		"max.message.bytes", "message.timestamp.type",
	}
}

// isRestoredConfig reports whether a config is meaningful outside the cluster that held it.
func isRestoredConfig(key string) bool {
	return !mirrorspec.IsTopicKey(key) && !strings.HasSuffix(key, ".throttled.replicas")
}

// defineNewTopic adapts the replication factor and the configs of t until the controller accepts them. It returns
// the controller's error if it cannot.
func (p *Plan) defineNewTopic(ctx context.Context, t *topicRestore) error {
	for key, value := range t.source.Configs {
		if isRestoredConfig(key) {
			t.Configs[key] = value
		}
	}
	maps.Copy(t.Configs, p.opts.Configs)
	err := p.validate(ctx, t, t.Configs)
	if errors.Is(err, kerr.InvalidConfig) {
		err = p.dropRejectedConfigs(ctx, t)
	}
	if err != nil {
		return err
	}
	if t.effective == nil { // Retention could not be checked.
		return kerr.TopicAuthorizationFailed
	}
	if n, _ := strconv.Atoi(t.Configs[minISR]); n > int(t.ReplicationFactor) && p.opts.Configs[minISR] == "" &&
		t.ReplicationFactor < t.source.ReplicationFactor {
		t.Configs[minISR] = strconv.Itoa(int(t.ReplicationFactor))
		t.warnf("gets %s=%d instead of %d, to match its replication factor", minISR, t.ReplicationFactor, n)
	}
	return p.keepSourceDefaults(ctx, t)
}

// validate asks the controller whether t can be created with configs, and sets t.effective if so. It lowers the
// source's replication factor as far as necessary. Only the controller knows the brokers that are down.
func (p *Plan) validate(ctx context.Context, t *topicRestore, configs map[string]string) error {
	const maxFencedBrokers = 16
	for wanted := t.ReplicationFactor; ; {
		created, err := p.cluster.createTopic(ctx, t.TopicPlan, configs, p.newState(t), true)
		if errors.Is(err, kerr.InvalidReplicationFactor) && p.opts.ReplicationFactor == 0 &&
			int(t.ReplicationFactor) > len(p.brokers) {
			t.ReplicationFactor = int16(min(int(t.ReplicationFactor)-1, len(p.brokers)+maxFencedBrokers))
			continue
		}
		if t.ReplicationFactor < wanted {
			t.warnf("gets the replication factor %d instead of %d, because the cluster has no more brokers",
				t.ReplicationFactor, wanted)
		}
		if err == nil {
			t.effective = created.effective
		}
		return err
	}
}

// dropRejectedConfigs removes the source's configs that the cluster rejects. The operator's configs are kept.
func (p *Plan) dropRejectedConfigs(ctx context.Context, t *topicRestore) error {
	if err := p.validate(ctx, t, nil); errors.Is(err, kerr.InvalidConfig) {
		return admin.Errorf(admin.ErrRejected,
			"the cluster does not support restores, which need this version of Mini Kafka on every node: %v", err)
	} else if err != nil {
		return err
	}
	wanted := t.Configs
	t.Configs = map[string]string{}
	maps.Copy(t.Configs, p.opts.Configs)
	if err := p.validate(ctx, t, t.Configs); err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(wanted)) {
		if _, err := p.tryConfig(ctx, t, key, wanted[key]); err != nil {
			return err
		}
	}
	return nil
}

// tryConfig adds a config to t unless it is set already or the cluster rejects it.
func (p *Plan) tryConfig(ctx context.Context, t *topicRestore, key, value string) (isAdded bool, err error) {
	if _, isSet := t.Configs[key]; isSet {
		return false, nil
	}
	t.Configs[key] = value
	if err = p.validate(ctx, t, t.Configs); errors.Is(err, kerr.InvalidConfig) {
		delete(t.Configs, key)
		t.warnf("is restored without %s=%s, which the cluster rejects: %v", key, value, admin.WithoutErrorCode(err))
		return false, nil
	}
	return err == nil, err
}

// keepSourceDefaults sets the inheritedConfigs in which the two clusters' defaults differ.
func (p *Plan) keepSourceDefaults(ctx context.Context, t *topicRestore) error {
	for _, key := range inheritedConfigs() {
		value, isKnown := t.source.Defaults[key]
		local := t.effective[key]
		if !isKnown || value == local {
			continue
		}
		isAdded, err := p.tryConfig(ctx, t, key, value)
		if err != nil {
			return err
		}
		if isAdded {
			t.warnf("gets %s=%s, which was its default; this cluster's default is %s", key, value, local)
		}
	}
	return nil
}

// checkRetention reports the topics from which retention would delete restored records.
func (p *Plan) checkRetention(ctx context.Context) error {
	return p.forEachTopic(ctx, MaxOpenPartitions, func(ctx context.Context, t *topicRestore) error {
		if !t.isPending() || !strings.Contains(t.effective[cleanupPolicy], "delete") {
			return nil
		}
		report := func(key, problem string) {
			if p.opts.AllowDataLoss {
				t.warnf("%s, so retention will delete restored records; to keep them, restore it with --config %s=-1",
					problem, key)
			} else {
				t.conflictf("%s, so retention would delete restored records; raise it with --config %s=-1 or "+
					"another value, or add --allow-data-loss", problem, key)
			}
		}
		largest := slices.MaxFunc(t.Partitions, func(a, b PartitionPlan) int { return cmp.Compare(a.Bytes, b.Bytes) })
		if limit, ok := t.limit(retentionBytes); ok && largest.Bytes > limit {
			report(retentionBytes, fmt.Sprintf("has a partition of %s and %s=%d",
				humanize.Bytes(largest.Bytes), retentionBytes, limit))
		}
		limit, ok := t.limit(retentionMs)
		if !ok {
			return nil
		}
		oldest, err := p.oldestTimestamp(ctx, t)
		if err == nil && oldest >= 0 && time.Now().UnixMilli()-oldest > limit {
			report(retentionMs, fmt.Sprintf("has records from %s and %s=%d",
				time.UnixMilli(oldest).UTC().Format(time.RFC3339), retentionMs, limit))
		}
		return err
	})
}

// limit returns the effective value of a retention config. ok is false if it is unlimited.
func (t *topicRestore) limit(key string) (value int64, ok bool) {
	value, err := strconv.ParseInt(t.effective[key], 10, 64)
	return value, err == nil && value >= 0
}

// oldestTimestamp returns the lowest timestamp among the first batches of the partitions, or -1. Later batches do
// not matter, because retention deletes only a prefix of a log.
func (p *Plan) oldestTimestamp(ctx context.Context, t *topicRestore) (int64, error) {
	oldest := int64(-1)
	for i, partition := range t.Partitions {
		if partition.Start == partition.End {
			continue
		}
		timestamp := t.source.Partitions[i].FirstTimestampMs
		if timestamp == 0 {
			timestamp = -1
			err := p.scanBatches(ctx, t, int32(i), partition.Start, func(b protocol.Batch) bool {
				timestamp = b.MaxTimestamp()
				return b.Count() == 0 && timestamp < 0
			})
			if err != nil {
				return 0, fmt.Errorf("source partition %s-%d: %w", t.SourceName, i, err)
			}
		}
		if timestamp >= 0 && (oldest < 0 || timestamp < oldest) {
			oldest = timestamp
		}
	}
	return oldest, nil
}
