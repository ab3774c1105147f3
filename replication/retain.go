package replication

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/deletedtopic"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/logstore"
)

// This file records what a replica knew when its topic was deleted, and has the store retain its log (ADR 0042).
// It only reports facts. Package internal/admin/undelete decides which replicas are complete.

// MissedDeletions collects the topic deletions that a node replays before its first Manager.Apply. Add and
// Manager.Apply must be called from one goroutine.
type MissedDeletions struct {
	names     map[string]bool // The topics that have logs on this node. It is nil after the first Apply.
	deletions map[metadata.UUID]metadata.Deletion
}

// NewMissedDeletions returns a collector for the deletions that concern the logs of store.
func NewMissedDeletions(store *logstore.Store) *MissedDeletions {
	d := &MissedDeletions{names: map[string]bool{}, deletions: map[metadata.UUID]metadata.Deletion{}}
	for _, tp := range store.Partitions() {
		d.names[tp.Topic] = true
	}
	return d
}

// Add implements controller.Options.OnDeletion. A snapshot does not prove a deletion, because the quorum may
// have lost the topic, so such a log is marked as stray.
func (d *MissedDeletions) Add(deletion metadata.Deletion) {
	if deletion.IsFinal && d.names[deletion.Topic.Name] {
		d.deletions[deletion.Topic.ID] = deletion
	}
}

// topicRetention holds the parameters for retaining the logs of one deleted topic.
type topicRetention struct {
	topic      deletedtopic.Topic
	partitions []metadata.Partition
	expiresAt  time.Time
	// log and redundancy are for loading a log that is not open.
	log        logstore.Config
	redundancy logstore.Redundancy
}

// newTopicRetention returns nil if the topic is of a kind that cannot be restored. age is the time since the deletion.
func (m *Manager) newTopicRetention(d metadata.Deletion, age time.Duration) *topicRetention {
	period, restorable := m.o.Config().DeletedTopicRetention(d.Topic.Name, d.Configs)
	if !restorable {
		return nil
	}
	now := m.o.Clock.Now()
	stored := now
	if m.o.ClockSkew != nil { // Whichever clock is wrong, a restart must not shorten the period.
		stored = now.Add(-min(m.o.ClockSkew(now), 0))
	}
	mirror, _ := mirrorspec.ParseTopic(d.Configs) // An invalid state is not that of a restore.
	r := &topicRetention{
		partitions: d.Topic.Partitions,
		expiresAt:  now.Add(period - age),
		log:        LogConfig(m.o.Config().Topic(d.Configs)),
		topic: deletedtopic.Topic{
			Name:         d.Topic.Name,
			ID:           deletedtopic.ID(d.Topic.ID),
			Partitions:   int32(len(d.Topic.Partitions)),
			Configs:      config.WithoutMirrorConfigs(config.TopicScope, d.Configs),
			IsFinal:      d.IsFinal,
			WasRestoring: mirror.State == mirrorspec.Restoring,
			DeletedAtMs:  stored.Add(-age).UnixMilli(),
			RetentionMs:  period.Milliseconds(),
		},
	}
	r.log.RetentionMs, r.log.RetentionBytes, r.redundancy.IsCopy = -1, -1, mirror.State.IsCopy()
	// A throttle is not restored, and may list every partition, which each record would repeat.
	maps.DeleteFunc(r.topic.Configs, func(name, _ string) bool {
		return strings.HasSuffix(name, ".throttled.replicas")
	})
	for i := range r.partitions {
		p := &r.partitions[i] // A reassignment counts with its target.
		r.topic.ReplicationFactor = max(r.topic.ReplicationFactor, int16(len(p.Replicas)-len(p.Removing)))
	}
	return r
}

// newRecord returns the deletion record of a partition, without the state of its replica.
func (r *topicRetention) newRecord(partition int32) deletedtopic.Log {
	record := deletedtopic.Log{Topic: r.topic, Replica: deletedtopic.Replica{Partition: partition}}
	if r.topic.IsFinal && int(partition) < len(r.partitions) {
		p := &r.partitions[partition]
		record.Replica.Assignment = &deletedtopic.Assignment{
			Replicas: p.Replicas, Eligible: slices.Concat(p.ISR, p.ELR), Leader: p.Leader, LeaderEpoch: p.LeaderEpoch,
		}
	}
	return record
}

// finalRole describes a replica at the moment at which it was taken offline for deletion.
type finalRole struct {
	leadership *deletedtopic.Epoch // Nil unless it was serving as the leader.
	// isNew is true if its log had not been created yet, and isUnopened if the log had not been loaded yet.
	isNew, isUnopened bool
}

// markDeleted is markOffline, and returns the state that this ends. A log that is opened later stays nil.
func (p *Partition) markDeleted(reason error) (role finalRole) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if u := p.pendingOpen.Load(); u != nil {
		role.isNew, role.isUnopened = !u.expectLog, u.expectLog
	} else if r := p.role.Load(); p.isr != nil && r.epochStarted && !r.recovery.AwaitsPeer {
		role.leadership = &deletedtopic.Epoch{Epoch: r.leaderEpoch, Start: p.isr.epochStart}
	}
	p.markOfflineLocked(reason)
	return role
}

// retainLog retains the log of an offline partition. The caller holds p.diskMu, so the high watermark is final.
func (m *Manager) retainLog(p *Partition, role finalRole, r *topicRetention) error {
	store := m.o.Store
	if r.topic.RetentionMs == 0 {
		return store.DeleteNow(p.tp)
	}
	log := store.LoadReplica(p.tp, r.log, r.redundancy)
	if log == nil && role.isNew && store.HasSpace() {
		// The replica is new and has no records. Its record proves that, if the partition is in sync.
		if created, err := store.CreateReplica(p.tp, p.topicID, r.log, r.redundancy); err == nil {
			log = created
			log.ConfirmEnd()
		}
	}
	if log == nil || log != p.log && metadata.UUID(log.TopicID()) != p.topicID {
		return store.Delete(p.tp)
	}
	record := r.newRecord(p.tp.Partition)
	record.Replica.Leadership = role.leadership
	if p.role.Load().recovery.IsRebuilding {
		record.Replica.Fault = "it was replacing its log"
	}
	return m.retainLoadedLog(log, record, r, role.isUnopened || !role.isNew && log != p.log)
}

// retainLoadedLog completes record and retains the log. predatesStart is true if the log is from an earlier
// process, and its replica has not used it since.
func (m *Manager) retainLoadedLog(
	log *logstore.Log, record deletedtopic.Log, r *topicRetention, predatesStart bool,
) error {
	replica := &record.Replica
	replica.HighWatermark = log.HighWatermark()
	replica.IsUnconfirmed = log.Condition().EndUnconfirmed && (predatesStart || replica.Leadership == nil)
	// The controller removes such a broker from the ISR and ELR, but only when it registers.
	if m.mayHaveLostWrites && (predatesStart || replica.IsUnconfirmed) {
		replica.Fault = "it may have lost records in a power failure or with its disk"
	}
	// Close waits for every queued deletion, so a shutdown must not pay for their fsyncs.
	return m.o.Store.Retain(log.TopicPartition(), record, r.expiresAt, m.closing.Err() == nil)
}

// retainMissedDeletions retains the logs of the topics that were deleted while this broker was down, unless
// their period is over. It returns their partitions. image is that of the first Apply.
func (m *Manager) retainMissedDeletions(image *metadata.Image) map[logstore.TopicPartition]bool {
	previous := image.Broker(m.o.NodeID)
	m.mayHaveLostWrites = previous != nil && previous.Epoch != m.o.Store.PreviousBrokerEpoch()
	if m.o.MissedDeletions == nil {
		return nil
	}
	missed := *m.o.MissedDeletions
	*m.o.MissedDeletions = MissedDeletions{}
	names := map[string]bool{}
	retentions := map[metadata.UUID]*topicRetention{}
	for id, d := range missed.deletions {
		age := max(m.o.Clock.Now().Sub(time.UnixMilli(d.Timestamp)), 0)
		if r := m.newTopicRetention(d, age); r != nil && age.Milliseconds() < r.topic.RetentionMs {
			names[d.Topic.Name], retentions[id] = true, r
		}
	}
	retained := map[logstore.TopicPartition]bool{}
	var list []logDeletion
	for _, tp := range m.o.Store.Partitions() {
		if !names[tp.Topic] {
			continue
		}
		r := retentions[m.o.Store.StoredTopicID(tp)]
		if r == nil || int(tp.Partition) >= len(r.partitions) ||
			!slices.Contains(r.partitions[tp.Partition].Replicas, m.o.NodeID) {
			continue
		}
		retained[tp] = true
		list = append(list, m.newLogDeletion(tp, func() error {
			if log := m.o.Store.LoadReplica(tp, r.log, r.redundancy); log != nil {
				return m.retainLoadedLog(log, r.newRecord(tp.Partition), r, true)
			}
			return m.o.Store.Delete(tp)
		}))
	}
	if len(list) > 0 {
		m.o.Logger.Info("retaining the logs of topics that were deleted while this broker was down", "logs", len(list))
	}
	m.runLogDeletions(list, true)
	return retained
}

// AwaitDeletions waits until the store reflects the topic deletions up to the returned image. isDone is false if
// ctx is done first. It must not be called before the first Apply.
func (m *Manager) AwaitDeletions(ctx context.Context) (image *metadata.Image, isDone bool) {
	m.applyMu.Lock()
	image = m.lastImage
	m.applyMu.Unlock()
	m.deletions.mu.Lock()
	pending := slices.Collect(maps.Values(m.deletions.logs))
	m.deletions.mu.Unlock()
	for _, done := range pending {
		select {
		case <-done:
		case <-ctx.Done():
			return image, false
		}
	}
	return image, true
}
