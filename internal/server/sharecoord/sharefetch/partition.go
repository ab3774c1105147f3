package sharefetch

import (
	"container/list"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/invariant"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/sharecoord"
	"minikafka/internal/spec/sharestats"
	"minikafka/protocol"
	"minikafka/replication"
)

// errNotLoaded is Kafka's error for acknowledgements of a share partition that is not in memory,
// for example after a leader change.
var errNotLoaded error = &protocol.APIError{
	Code: kerr.UnknownTopicOrPartition,
	Text: kerr.UnknownTopicOrPartition.Description,
}

const (
	// runBytes is the memory of one run in both of the machine's buffers, with room for growth.
	runBytes = 200
	// baseRuns is the number of runs that partitionBytes includes.
	baseRuns       = 8
	partitionBytes = 1<<10 + baseRuns*runBytes
	// maxIdleRuns is the largest buffer that a share partition keeps with no records in flight.
	maxIdleRuns = 1024
)

// Partition is a share partition whose topic partition this broker leads. It exists from the first
// fetch until the leadership is lost or the group has no more sessions on this broker.
//
// At most one write to the share coordinator is in flight. The transitions that arrive meanwhile
// form the next write, so the number of writes does not grow with the number of consumers.
type Partition struct {
	manager     *Manager
	group       *group
	key         sharecoord.Key
	replica     *replication.Partition
	leaderEpoch int32
	createdAt   time.Time // The start of events, on the host's clock.
	watch       *replication.WatchSet
	ctx         context.Context //nolint:containedctx // Its cause is the reason for the drop.
	cancel      context.CancelCauseFunc

	// These fields are written under mu and read without it, because appends check them.
	dropped     atomic.Bool
	fetchOffset atomic.Int64 // notFetchable while loading or at the limit of in-flight records.
	waiterCount atomic.Int32
	// admitted is the serial number of the newest session that may acquire records; see admit.
	admitted atomic.Uint64
	// dispatches counts the requests to serve the waiting fetches.
	dispatches atomic.Int32

	// fetchMu serializes reads of the log, so that two fetches do not read the same records. It is
	// acquired before mu, which is never held during I/O.
	fetchMu sync.Mutex
	batches []logBatch // Buffer for batch headers; guarded by fetchMu.

	mu         sync.Mutex
	machine    *machine // Nil while the state is loading.
	stateEpoch int32
	epochLimit int32  // The State.EpochLimit of the next write.
	reading    bool   // The state is being read, or the start offset is being chosen.
	wanted     uint64 // Serial number of the newest session that waits to be admitted.
	writing    bool
	// queuedAcks wait for the next write.
	queuedAcks    []func(error)
	timer         clock.Timer
	timerDeadline time.Duration // noDeadline if the timer is not armed.
	deadLettering bool          // A goroutine is writing to the dead-letter topic.
	reservedRuns  int
	events        EventCounts
	faults        map[sharestats.Fault]time.Duration // Time of each fault's last occurrence.
	// skipped holds the offsets that were beyond the log end although machine had finished some of them, or is nil.
	skipped *offsetRange
	// The waiting fetches (replication.DelayedOperation), longest first.
	waiters list.List
}

func newPartition(
	m *Manager, g *group, tp TopicPartition, replica *replication.Partition, leaderEpoch int32,
) *Partition {
	p := &Partition{
		manager:       m,
		group:         g,
		key:           sharecoord.Key{Group: g.name, TopicID: tp.TopicID, Partition: tp.Partition},
		replica:       replica,
		leaderEpoch:   leaderEpoch,
		createdAt:     clock.WithoutOffset(m.opts.Clock).Now(),
		watch:         replication.NewWatchSet(1),
		timerDeadline: noDeadline,
		reservedRuns:  baseRuns,
	}
	p.ctx, p.cancel = context.WithCancelCause(context.Background())
	p.fetchOffset.Store(notFetchable)
	p.watch.Add(replica, (*dispatcher)(p))
	return p
}

// logEvent logs a rate-limited event about the share partition.
func (p *Partition) logEvent(level slog.Level, message string, attrs ...any) {
	attrs = append([]any{"group", p.key.Group, "partition", p.replica.TopicPartition().String()}, attrs...)
	p.manager.log.Log(level, message, p.key.Group, attrs...)
}

// lockMachine acquires mu and returns the machine with the group's current configs, or nil if the
// state is not loaded. The caller must call unlockMachine in either case.
func (p *Partition) lockMachine() *machine {
	p.mu.Lock()
	if p.machine != nil {
		p.machine.limits = p.manager.groupConfig(p.group).limits()
	}
	// Records are read before they are acquired under mu, so their epochs are at most the current one.
	if epoch, isLeader := p.currentLeaderEpoch(); isLeader {
		p.epochLimit = epoch + 1
	}
	return p.machine
}

// currentLeaderEpoch returns the partition's leader epoch, which can grow while this broker leads. isLeader is
// false if the leadership has been interrupted since p was created.
func (p *Partition) currentLeaderEpoch() (epoch int32, isLeader bool) {
	_, epoch, _ = p.replica.Leader()
	return epoch, p.replica.HasLedSince(p.leaderEpoch)
}

// unlockMachine starts the I/O that the machine needs, releases mu and wakes the waiting fetches.
func (p *Partition) unlockMachine() {
	before := p.fetchOffset.Load()
	after := int64(notFetchable)
	if m := p.machine; m != nil {
		if invariant.Enabled {
			m.checkInvariants()
		}
		after = m.fetchOffset()
		p.startWrite(m)
		p.armTimer(m.nextDeadline())
		p.startDeadLetters(m)
		p.collectEvents(m)
		p.shrinkBuffers(m)
	}
	p.fetchOffset.Store(after)
	p.mu.Unlock()
	if d := (*dispatcher)(p); after < before && d.MayComplete() {
		d.Wake()
	}
	if p.group.idle.Load() {
		p.evictIfIdle()
	}
}

func (p *Partition) collectEvents(m *machine) {
	if m.events[LockExpired] > 0 {
		p.recordFault(sharestats.LockExpired)
	}
	if m.events[LimitReached] > 0 && !m.limits.deadLetters {
		p.recordFault(sharestats.Discarded)
	}
	for e, n := range m.events {
		if n != 0 {
			p.events[e] += n
			p.manager.counters.events[e].Add(n)
		}
	}
	m.events = EventCounts{}

	for _, d := range m.discarded {
		e := activity.Event{
			Kind: activity.Discarded, Group: p.key.Group, Generation: p.stateEpoch, Cause: activity.CauseDeliveryLimit,
			Topic: p.replica.TopicPartition().Topic, Partition: p.key.Partition, Offset: d.first, End: d.last + 1,
		}
		if m.limits.deadLetters {
			e.Cause = activity.CauseDeadLetter
		} else if d.rejected {
			e.Cause = activity.CauseRejected
		}
		p.manager.opts.Activity.Record(e)
	}
	m.discarded = nil
}

// reserveRuns reserves memory for the given number of additional runs. The caller must hold mu.
func (p *Partition) reserveRuns(client membudget.Client, additional int) bool {
	needed := len(p.machine.runs) + additional
	if needed <= p.reservedRuns {
		return true
	}
	if !p.manager.reserveMemory(client, (needed-p.reservedRuns)*runBytes) {
		return false
	}
	p.reservedRuns = needed
	return true
}

func (p *Partition) shrinkBuffers(m *machine) {
	if len(m.runs) == 0 && p.reservedRuns > maxIdleRuns {
		p.manager.releaseMemory((p.reservedRuns - baseRuns) * runBytes)
		m.runs = nil
		m.spare = nil
		p.reservedRuns = baseRuns
	}
}

// armTimer makes the timer fire no later than deadline. A timer that fires early is harmless, so
// it is not reset when locks are acknowledged.
func (p *Partition) armTimer(deadline time.Duration) {
	if deadline >= p.timerDeadline {
		return
	}
	p.timerDeadline = deadline
	if wait := deadline - p.manager.now(); p.timer == nil {
		p.timer = p.manager.opts.Clock.AfterFunc(wait, p.expireLocks)
	} else {
		p.timer.Reset(wait)
	}
}

func (p *Partition) expireLocks() {
	m := p.lockMachine()
	defer p.unlockMachine()
	p.timerDeadline = noDeadline
	if m != nil {
		m.expireLocks(p.manager.now())
	}
}

func (p *Partition) releaseSession(o *owner) {
	m := p.lockMachine()
	defer p.unlockMachine()
	if m != nil {
		m.releaseSession(o)
	}
}

// acknowledge implements Session.Acknowledge.
func (p *Partition) acknowledge(s *Session, acks []Ack, done func(error)) (pending bool, err error) {
	if p.dropIfLeadershipLost() {
		return false, p.ackError(context.Cause(p.ctx))
	}
	m := p.lockMachine()
	defer p.unlockMachine()
	switch {
	case m == nil:
		return false, invalidRecordState(
			"Batch record not found. The request batch offsets are not found in the cache.")
	case !p.reserveRuns(s.client, min(2*len(acks), int(m.end-m.start))):
		return false, kerr.UnknownServerError
	}
	pending, err = m.acknowledge(s.owner.member, acks, p.manager.now())
	if pending {
		p.queuedAcks = append(p.queuedAcks, done)
	}
	return pending, err
}

// startWrite sends the machine's queued transitions, unless a write is in flight.
func (p *Partition) startWrite(m *machine) {
	if p.writing {
		return
	}
	update, ok := m.beginWrite()
	if !ok {
		return
	}
	acks := p.queuedAcks
	p.writing = true
	p.queuedAcks = nil
	update.StateEpoch = p.stateEpoch
	update.LeaderEpoch = p.leaderEpoch
	update.EpochLimit = p.epochLimit
	p.manager.opts.Persister.Write(p.key, update, func(err error) { p.finishWrite(m, acks, err) })
}

// finishWrite applies the result of a write of m and reports it to acks.
func (p *Partition) finishWrite(m *machine, acks []func(error), err error) {
	// The machine differs if the state was reloaded or the partition was dropped meanwhile.
	current := p.lockMachine() == m
	p.writing = false
	if current && err != nil && !errors.Is(err, kerr.FencedStateEpoch) {
		p.recordFault(sharestats.StateWriteFailed)
	}
	if current && (errors.Is(err, kerr.FencedStateEpoch) || errors.Is(err, kerr.InvalidRequest)) {
		acks = append(acks, p.discardMachine()...)
		p.startRead()
	} else if current {
		m.finishWrite(err == nil, p.manager.now())
	}
	if current && isPermanent(err) {
		acks = append(acks, p.discardMachine()...) // The rollback must not make records available.
	}
	p.unlockMachine()
	if err != nil {
		p.manager.counters.failedWrites.Add(1)
		if isPermanent(err) {
			p.drop(p.fetchError(err))
		} else if current {
			p.logEvent(
				slog.LevelWarn,
				"failed to write share partition state; its acknowledgements fail and the records will be delivered again",
				"error", err,
			)
		}
		err = p.ackError(err)
	} else if !current && p.replica.HasLedSince(p.leaderEpoch) {
		// Leader epochs do not order this write and a reload on the same leader. The reloaded state
		// may lack the write, so its records may be delivered again.
		err = replication.ErrNotLeader
	}
	for _, done := range acks {
		done(err)
	}
}

// isPermanent reports whether a persister error means that this broker is no longer the leader.
func isPermanent(err error) bool {
	return errors.Is(err, kerr.FencedLeaderEpoch) || errors.Is(err, kerr.UnknownTopicOrPartition)
}

// ackError returns the error that a client receives for acknowledgements that failed with err.
func (p *Partition) ackError(err error) error {
	if errors.Is(err, kerr.CoordinatorNotAvailable) {
		return kerr.CoordinatorNotAvailable
	}
	return p.fetchError(err)
}

// fetchError maps a persister error to one that clients handle in a ShareFetch response. Kafka
// also returns COORDINATOR_NOT_AVAILABLE and GROUP_ID_NOT_FOUND, which are fatal to Java consumers.
func (p *Partition) fetchError(err error) error {
	switch {
	case !p.replica.HasLedSince(p.leaderEpoch):
		return leadershipError(p.replica)
	case errors.Is(err, kerr.FencedLeaderEpoch), errors.Is(err, kerr.FencedStateEpoch),
		errors.Is(err, replication.ErrNotLeader):
		return replication.ErrNotLeader
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return kerr.UnknownTopicOrPartition
	}
	return kerr.UnknownServerError
}

// discardMachine forgets the state and returns the acknowledgements that the caller must fail.
func (p *Partition) discardMachine() (acks []func(error)) {
	if p.machine != nil {
		p.collectEvents(p.machine)
	}
	acks = p.queuedAcks
	p.queuedAcks = nil
	p.machine = nil
	p.skipped = nil
	p.fetchOffset.Store(notFetchable)
	return acks
}

// dropIfLeadershipLost reports whether the share partition has been dropped, after dropping it if
// this broker has lost the leadership. Another leader may have changed the state since then.
func (p *Partition) dropIfLeadershipLost() bool {
	if !p.dropped.Load() && !p.replica.HasLedSince(p.leaderEpoch) {
		p.drop(leadershipError(p.replica))
	}
	return p.dropped.Load()
}

// drop removes the share partition from memory. Waiting fetches and acknowledgements fail with
// reason. The next fetch loads the state again.
func (p *Partition) drop(reason error) { p.dropIf(reason, func() bool { return true }) }

// evictIfIdle drops the share partition if its group has no sessions and all state is persisted.
func (p *Partition) evictIfIdle() {
	p.dropIf(replication.ErrNotLeader, func() bool {
		return len(p.group.sessions) == 0 && !p.writing && !p.deadLettering
	})
}

// dropIf calls condition with Manager.mu and mu held, and drops the share partition if it is true.
func (p *Partition) dropIf(reason error, condition func() bool) {
	acks, dropped := p.markDropped(reason, condition)
	if !dropped {
		return
	}
	p.watch.Close()
	for _, done := range acks {
		done(reason)
	}
	if d := (*dispatcher)(p); d.MayComplete() {
		d.Wake()
	}
}

func (p *Partition) markDropped(reason error, condition func() bool) (acks []func(error), dropped bool) {
	p.manager.mu.Lock()
	defer p.manager.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dropped.Load() || !condition() {
		return nil, false
	}
	p.cancel(reason)
	p.dropped.Store(true)
	if p.timer != nil {
		p.timer.Stop()
	}
	delete(p.group.partitions, TopicPartition{p.key.TopicID, p.key.Partition})
	p.manager.removeGroupIfEmpty(p.group)
	p.manager.releaseMemory(partitionBytes + (p.reservedRuns-baseRuns)*runBytes)
	return p.discardMachine(), true
}
