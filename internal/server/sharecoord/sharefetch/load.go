package sharefetch

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/internal/server/sharecoord"
	"minikafka/replication"
)

// admit reads the persisted state unless that has happened since s was opened. Until then, s cannot
// acquire records. The first read loads the state. Later reads detect that an administrator has
// reset or deleted the group's offsets, of which the leader is not notified. That requires an empty
// group, so the next consumer has a new session. Kafka serves it the old offsets (KAFKA-20910).
func (p *Partition) admit(s *Session) {
	if s.owner.session <= p.admitted.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wanted = max(p.wanted, s.owner.session)
	p.startRead()
}

// stateRead is a read of the persisted state in progress.
type stateRead struct {
	lastSession uint64 // The newest session when the read started.
	// machine is the loaded state when the read started, or nil. The persisted start offset was at
	// least minStart then.
	machine  *machine
	minStart int64
}

// startRead reads the persisted state, unless a read is in progress. The caller must hold mu.
func (p *Partition) startRead() {
	if p.reading || p.dropped.Load() {
		return
	}
	p.reading = true
	r := stateRead{lastSession: p.manager.lastSession.Load(), machine: p.machine}
	if r.machine != nil {
		r.minStart = r.machine.persistedStart
	}
	p.readState(r)
}

func (p *Partition) readState(r stateRead) {
	p.manager.opts.Persister.Read(p.key, p.leaderEpoch, func(state sharecoord.State, err error) {
		switch {
		case err == nil && state.StartOffset < 0:
			p.manager.startTask(func() { p.initializeStartOffset(r, state) })
		case err == nil && r.machine == nil && state.EpochLimit > 0:
			p.manager.startTask(func() { p.truncateLostOffsets(r, state) })
		default:
			p.finishRead(r, state, err)
		}
	})
}

// truncateLostOffsets discards the persisted state of the offsets whose records the log has lost, and then finishes
// the read. Kafka keeps that state, and so skips the new records at those offsets.
//
// The state covers only records of epochs below its EpochLimit, and only committed ones, which every cleanly elected
// leader has. So if it covers the first offset of a later epoch, records were lost (compare KIP-320). Nothing is
// acquired or written before this check, because a write raises EpochLimit.
func (p *Partition) truncateLostOffsets(r stateRead, state sharecoord.State) {
	epoch, isLeader := p.currentLeaderEpoch()
	if !isLeader {
		p.finishRead(r, state, replication.ErrNotLeader)
		return
	}
	if state.EpochLimit > epoch {
		p.finishRead(r, state, nil)
		return
	}
	end, err := p.replica.ConfirmedEndOffsetForEpoch(epoch, state.EpochLimit-1)
	if err != nil {
		p.finishRead(r, state, fmt.Errorf("%w: %w", replication.ErrNotLeader, err))
		return
	}
	if end < 0 || end >= state.EndOffset() {
		p.finishRead(r, state, nil)
		return
	}
	p.logEvent(slog.LevelWarn, "log has lost records that a share group had received; "+
		"the group will receive the new records at those offsets",
		"firstOffset", end, "lastOffset", state.EndOffset()-1)
	// If Apache Kafka has become the coordinator, it applies this as a write that changes nothing.
	p.manager.opts.Persister.Write(p.key, sharecoord.State{
		StateEpoch: state.StateEpoch, LeaderEpoch: p.leaderEpoch, StartOffset: min(state.StartOffset, end),
		EpochLimit: epoch + 1, TruncateAt: &end,
	}, func(err error) {
		if err != nil {
			p.finishRead(r, state, err)
			return
		}
		p.readState(r)
	})
}

// initializeStartOffset applies share.auto.offset.reset and persists the result before any record
// is delivered. Kafka persists it with the first acknowledgement, so that a leader change before
// then skips the records that were delivered.
func (p *Partition) initializeStartOffset(r stateRead, state sharecoord.State) {
	r.minStart = notFetchable // A loaded state predates the deletion of the group's offsets.
	start, err := p.chooseStartOffset()
	if err != nil {
		p.finishRead(r, state, err)
		return
	}
	state = sharecoord.State{StateEpoch: state.StateEpoch, LeaderEpoch: p.leaderEpoch, StartOffset: start}
	// During a restore, start can be beyond the log end, and later epochs then append records below it.
	_, _, _, logEnd := p.replica.Offsets()
	if epoch, isLeader := p.currentLeaderEpoch(); isLeader && start <= logEnd {
		state.EpochLimit = epoch + 1
	}
	p.manager.opts.Persister.Write(p.key, state, func(err error) { p.finishRead(r, state, err) })
}

func (p *Partition) chooseStartOffset() (int64, error) {
	reset := p.manager.groupConfig(p.group).OffsetReset
	list := func(timestamp int64) (int64, error) {
		found, err := p.replica.ListOffset(replication.ListOffsetsRequest{Timestamp: timestamp, CurrentLeaderEpoch: -1})
		return found.Offset, err
	}
	if reset.Strategy == config.ResetEarliest {
		return list(replication.TimestampEarliest)
	}
	// Look up the end first, so that no record that is appended during the search is skipped.
	latest, err := list(replication.TimestampLatest)
	if err != nil || reset.Strategy == config.ResetLatest {
		return latest, err
	}
	offset, err := list(max(0, p.manager.opts.Clock.Now().Add(-reset.Duration).UnixMilli()))
	if offset < 0 {
		return latest, err // Kafka fails every fetch until a recent record exists.
	}
	return offset, err
}

// finishRead loads state if it is needed, and admits the sessions that waited for the read.
func (p *Partition) finishRead(r stateRead, state sharecoord.State, err error) {
	m := p.lockMachine()
	p.reading = false
	var failedAcks []func(error)
	switch {
	case p.dropped.Load():
	case r.machine != m:
		err = nil
		p.startRead() // A write was fenced during the read, so the result may be stale.
	case m != nil && r.minStart != notFetchable && errors.Is(err, kerr.CoordinatorNotAvailable):
		err = nil // Keep the loaded state. If it is stale, the next write is fenced.
	case err != nil:
		failedAcks = p.discardMachine()
	case m == nil || state.StateEpoch != p.stateEpoch || state.StartOffset < r.minStart || state.StartOffset > m.start:
		failedAcks = p.discardMachine()
		err = p.loadMachine(state)
	}
	if err == nil && !p.reading {
		if p.admitted.Store(r.lastSession); p.wanted > r.lastSession {
			p.startRead()
		}
	}
	p.unlockMachine()
	for _, done := range failedAcks {
		done(replication.ErrNotLeader)
	}
	if err != nil {
		p.failLoad(err)
	} else if d := (*dispatcher)(p); d.MayComplete() {
		d.Wake()
	}
}

// loadMachine requires mu to be held.
func (p *Partition) loadMachine(state sharecoord.State) (err error) {
	p.stateEpoch = state.StateEpoch
	p.machine, err = newMachine(p.manager.groupConfig(p.group).limits(), state.StartOffset, state.Batches)
	if err != nil {
		return err
	}
	// Without an EpochLimit, a loss is indistinguishable from a deliberate reset to a future offset.
	if logEnd, finalEnd := p.replica.ExpectedLogEnd(), p.machine.finalEnd(); finalEnd > logEnd {
		p.skipped = &offsetRange{logEnd, finalEnd - 1}
		p.logEvent(slog.LevelWarn, "share partition has finished offsets beyond the log end offset; "+
			"new records at those offsets will not be delivered unless the group's offsets are reset",
			"startOffset", p.machine.start, "lastFinishedOffset", finalEnd-1, "logEndOffset", logEnd)
	}
	return nil
}

func (p *Partition) failLoad(err error) {
	switch {
	case p.dropped.Load():
	case errors.Is(err, kerr.InvalidRequest): // The group has no assignment for the partition.
		p.logEvent(slog.LevelDebug, "share partition is not initialized", "error", err)
	case !isPermanent(err) && !errors.Is(err, replication.ErrNotLeader):
		p.manager.counters.failedLoads.Add(1)
		p.logEvent(slog.LevelWarn, "failed to load share partition; the next fetch retries", "error", err)
	}
	p.drop(p.fetchError(err))
}
