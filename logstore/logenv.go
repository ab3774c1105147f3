package logstore

import (
	"sync/atomic"
	"time"
)

// logEnv holds the services and state that the logs of one store share. Its plain fields are immutable, and
// the others synchronize themselves.
type logEnv struct {
	// standalone is set for a log opened with OpenLog. It has no checkpoints, background tasks, manifest or
	// known corruption, because it is verified entirely at startup.
	standalone bool
	retry      *retryFS // Nil if standalone is set.

	isClockTrusted func() bool                 // Options.IsClockTrusted.
	onLoss         func(TopicPartition, int64) // Options.OnLoss.
	// writeCheckpoint is Store.writeCheckpoint. It acquires logDir.checkpointMu and Store.mu.
	writeCheckpoint  func(d *logDir, name string, optional bool) error
	scheduleFlush    func(*Log)
	scheduleDeletion func(d *logDir, delay time.Duration, description string, remove func() error)
	// onLogStartChange schedules the log start offset checkpoint.
	onLogStartChange func()

	hooks     atomic.Pointer[ReplicaHooks]
	integrity integrityCounters
	aside     setAsideIndex
}

func newStandaloneEnv() *logEnv {
	return &logEnv{
		standalone:      true,
		isClockTrusted:  func() bool { return true },
		writeCheckpoint: func(*logDir, string, bool) error { return nil },
		scheduleFlush:   func(*Log) {},
	}
}

// ReplicaHooks connects a Store to the replication layer. The functions must not block.
type ReplicaHooks struct {
	// OnCorruptionChange is called after Condition.Corruption or Condition.IsCorrupt changed.
	OnCorruptionChange func(*Log)
	// IsFullyReplicated reports whether every assigned replica is in sync. While it is false,
	// compaction retains expired tombstones and transaction markers.
	IsFullyReplicated func(*Log) bool
	// HostsReplicatedLog reports whether any partition on this broker has other replicas. It may be nil.
	HostsReplicatedLog func() bool
}

// SetReplicaHooks installs the hooks. Without them, every log counts as fully replicated.
func (s *Store) SetReplicaHooks(h ReplicaHooks) { s.env.hooks.Store(&h) }

// confinesReadErrors reports whether an unreadable file takes only its log offline. A failed directory can stop
// the broker, whose other logs may be the only ones that can confirm a killed leader. Without replication,
// the directory fails as in Apache Kafka.
func (e *logEnv) confinesReadErrors() bool {
	h := e.hooks.Load()
	return h != nil && h.HostsReplicatedLog != nil && h.HostsReplicatedLog()
}

func (e *logEnv) notifyCorruptionChange(l *Log) {
	if h := e.hooks.Load(); h != nil {
		h.OnCorruptionChange(l)
	}
}
