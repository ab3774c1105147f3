package replication

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/invariant"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication/internal/recovery"
)

// Partition is a partition replica on this broker.
//
// The role is read without locking and changed under mu. mu is never held during disk I/O, so a
// stalled disk cannot block metadata updates. Log writes hold diskMu and check the role after
// acquiring it. The lock order is diskMu, mu, publishMu.
type Partition struct {
	tp      logstore.TopicPartition
	topicID metadata.UUID
	config  *atomic.Pointer[topicConfig] // Shared by the topic's partitions.
	log     *logstore.Log                // Nil if the log could not be opened.
	manager *Manager
	clock   clock.Clock
	logger  *slog.Logger
	// state is the partition's latest metadata. It is stored under mu, unless only its address changes.
	state atomic.Pointer[metadata.Partition]
	role  atomic.Pointer[replicaRole]

	// pendingOpen is nil once the log is open, which is always so after Manager.Partition returns.
	pendingOpen atomic.Pointer[pendingOpen]
	// publishMu serializes the raises of the high watermark, so that it never decreases within a
	// leader epoch. Only the log stores the high watermark: a copy here could outlive its log.
	publishMu sync.Mutex
	watchers  watchers

	// diskMu is held during log writes, which can block indefinitely. Leader appends share it.
	// Opening the log, starting a leader epoch and follower writes hold it exclusively, so they
	// wait for all appends of the previous epoch.
	diskMu sync.RWMutex
	mu     sync.RWMutex
	isr    *isrTracker // Nil unless this broker is the leader.
	// recovery is guarded by mu, and changed only by reconcileLocked.
	recovery recovery.State
	// committedAsLeader is the high watermark at the end of this replica's last leadership, or nil. See fulldisk.go.
	committedAsLeader atomic.Pointer[CommittedEnd]
	// loadedEnd is the offset after the records that predate this process. Any of them may be committed,
	// because the checkpointed high watermark lags. It is guarded by diskMu.
	loadedEnd int64

	// repeatedFetch is one more than the last offset at which a follower failed to make progress.
	repeatedFetch atomic.Int64
	// tombstoneRisk and lastAppendFailed belong to appendFetched and are guarded by diskMu.
	tombstoneRisk    tombstoneRisk
	lastAppendFailed bool

	copyRelease atomic.Pointer[copyRelease] // See ReleaseCopied.

	flushErr     atomic.Pointer[error] // The error of the last requested flush, or nil.
	flushLatency atomic.Int64          // Latency of the last requested flush in nanoseconds.

	lag   atomic.Int64 // Follower lag in records; see Lag.
	stats partitionStats
}

// replicaRole is an immutable snapshot of a partition's leadership state.
type replicaRole struct {
	leader, leaderEpoch, partitionEpoch int32
	isLeader                            bool
	// leaderSinceEpoch is the first epoch of this broker's uninterrupted leadership.
	leaderSinceEpoch int32
	// epochStarted is true once the leader epoch is recorded in the log. Appends require it.
	epochStarted bool
	// soleReplica is true if there are no other replicas, so every append commits immediately.
	soleReplica bool
	fullISR     bool // fullISR is true if every assigned replica is in the ISR.
	hasPeer     bool // hasPeer is true if another replica is in the ISR or ELR.
	// recovery is the status of the last recovery decision.
	recovery recovery.Status
	mode     topicMode
	// offlineErr is set if the partition was deleted or its log is unavailable.
	offlineErr error
}

// checkLeader validates the leader epoch and then leadership, in Kafka's order. An epoch of -1
// skips the epoch check.
func (r *replicaRole) checkLeader(currentLeaderEpoch int32) error {
	switch {
	case r.offlineErr != nil:
		return r.offlineErr
	case currentLeaderEpoch != -1 && currentLeaderEpoch < r.leaderEpoch:
		return ErrFencedLeaderEpoch
	case currentLeaderEpoch > r.leaderEpoch:
		return ErrUnknownLeaderEpoch
	case !r.isLeader:
		return ErrNotLeader
	}
	return nil
}

// reflects reports whether the role was derived from state.
func (r *replicaRole) reflects(state *metadata.Partition) bool {
	return r.partitionEpoch == state.PartitionEpoch && r.leaderEpoch == state.LeaderEpoch
}

// hasLedSince reports whether this broker has led continuously since leaderEpoch, so that records
// appended in that epoch cannot have been truncated.
func (r *replicaRole) hasLedSince(leaderEpoch int32) bool {
	leads := r.offlineErr == nil && r.isLeader
	return leads && r.leaderSinceEpoch <= leaderEpoch && leaderEpoch <= r.leaderEpoch
}

// checkLedSince returns the error for a record appended in leaderEpoch unless hasLedSince holds.
func (r *replicaRole) checkLedSince(leaderEpoch int32) error {
	if err := r.checkLeader(-1); err != nil || r.hasLedSince(leaderEpoch) {
		return err
	}
	return ErrNotLeader
}

// needsEpochStart reports whether this leader's epoch has yet to be recorded in the log.
func (r *replicaRole) needsEpochStart() bool {
	return r.isLeader && !r.epochStarted && r.offlineErr == nil
}

// CheckEpoch returns ErrFencedLeaderEpoch or ErrUnknownLeaderEpoch for a mismatched leader epoch,
// and otherwise ErrNotLeader on a follower. An epoch of -1 skips the epoch check.
func (p *Partition) CheckEpoch(currentLeaderEpoch int32) error {
	return p.role.Load().checkLeader(currentLeaderEpoch)
}

// CheckOnline returns the error that keeps this replica, leader or follower, offline, or nil.
func (p *Partition) CheckOnline() error {
	if err := p.role.Load().offlineErr; err != nil {
		return err
	}
	return p.log.CheckOnline()
}

// Leader returns the current leader ID and leader epoch, and whether this broker is the leader.
func (p *Partition) Leader() (id, epoch int32, isLeader bool) {
	r := p.role.Load()
	return r.leader, r.leaderEpoch, r.isLeader
}

// now returns the time used to measure follower lag. It ignores any amount by which a test has
// advanced the clock.
func (p *Partition) now() time.Time { return clock.WithoutOffset(p.clock).Now() }

// TopicPartition returns the topic name and partition index.
func (p *Partition) TopicPartition() logstore.TopicPartition { return p.tp }

// TopicID returns the ID of the partition's topic.
func (p *Partition) TopicID() metadata.UUID { return p.topicID }

// Log returns the local log, or nil if it could not be opened.
func (p *Partition) Log() *logstore.Log { return p.log }

// Offsets returns the partition's current offsets. All are -1 if it has no log. Unless the log is being
// truncated, logStart <= lastStable <= highWatermark <= logEnd.
func (p *Partition) Offsets() (logStart, highWatermark, lastStable, logEnd int64) {
	if p.log == nil {
		return -1, -1, -1, -1
	}
	// The offsets advance concurrently, so load the lower ones first. The exception is the last stable offset, which
	// must be below the high watermark only if a transaction is open.
	logStart = p.log.LogStartOffset()
	highWatermark = p.log.HighWatermark()
	lastStable = min(p.log.LastStableOffset(), highWatermark)
	return logStart, highWatermark, lastStable, p.log.LogEndOffset()
}

// publishHighWatermark raises the high watermark and wakes the waiters, or queues them in actions.
func (p *Partition) publishHighWatermark(highWatermark int64, actions *ActionQueue) {
	if p.raiseHighWatermark(highWatermark) {
		p.watchers.wake(actions)
	}
}

// raiseHighWatermark stores a higher high watermark and reports whether it changed.
func (p *Partition) raiseHighWatermark(highWatermark int64) bool {
	p.publishMu.Lock()
	defer p.publishMu.Unlock()
	if highWatermark <= p.log.HighWatermark() {
		return false
	}
	if invariant.Enabled && highWatermark > p.log.LogEndOffset() {
		invariant.Check(false, "high watermark %d of %v is above the log end %d",
			highWatermark, p.tp, p.log.LogEndOffset())
	}
	p.log.SetHighWatermark(highWatermark)
	return true
}

// AppendRequest holds the Produce parameters for one partition.
type AppendRequest struct {
	Batch          []byte // One record batch. Append modifies it in place and does not retain it.
	Acks           int16
	ProduceVersion int16
	Internal       bool // The batch was written by a coordinator.
	// LeaderEpoch, if not nil, makes the append fail in any other leader epoch.
	LeaderEpoch *int32
	// TransactionV2, MarkerVersion and Verification are passed to the log in
	// logstore.AppendOptions.
	TransactionV2 bool
	MarkerVersion int8
	Verification  logstore.TxnVerification
	// Collects unblocked delayed operations; may be nil. Otherwise the caller must call its StartFlushes.
	Actions       *ActionQueue
	Decompression *protocol.DecompressionBudget // The request's decompression budget; may be nil.
	Checkers      protocol.FieldCheckers        // They apply the partition's SubjectRules.
}

// AppendResult describes a completed append. With acks=all, the high watermark must reach
// LastOffset+1 before the response is sent.
type AppendResult struct {
	logstore.AppendInfo
	LeaderEpoch int32
	// NeedsFlush is true if even an acks=1 response must wait, until CheckFlushed reports done.
	NeedsFlush bool
}
