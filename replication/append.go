package replication

import (
	"errors"
	"math"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/invariant"
	"minikafka/logstore"
	"minikafka/protocol"
)

// Append validates a batch and appends it to the leader's log. If flush.messages is reached, it
// requests a flush but does not wait for it. It fails with ErrNotLeader, ErrNotEnoughReplicas,
// ErrRestoring, ErrReadOnly, *protocol.RecordErrors, or another protocol or logstore error.
func (p *Partition) Append(r AppendRequest) (AppendResult, error) {
	p.AddStat(ProduceRequests, 1)
	role := p.role.Load()
	if err := p.admit(opBeginWrite, role, r.requiredLeaderEpoch()); err != nil {
		return AppendResult{LeaderEpoch: role.leaderEpoch}, err
	}
	v := p.validateBatch(r)
	for {
		result, err := p.appendAsLeader(r, v)
		if !errors.Is(err, errEpochNotStarted) {
			return result, err
		}
		if err := p.startLeaderEpoch(); err != nil {
			return result, err
		}
	}
}

// requiredLeaderEpoch returns the leader epoch that the append requires, or -1 for any epoch.
func (r *AppendRequest) requiredLeaderEpoch() int32 {
	if r.LeaderEpoch == nil {
		return -1
	}
	return *r.LeaderEpoch
}

// isMarker reports whether the batch is a coordinator's transaction marker.
func (r *AppendRequest) isMarker() bool {
	b, _, err := protocol.NextBatch(r.Batch)
	return err == nil && r.Internal && b.IsControl()
}

// validatedBatch holds a batch that is ready to append, or its validation error.
type validatedBatch struct {
	batch      []byte
	appendTime int64 // LogAppendTime in ms, or -1 for CreateTime.
	nowMs      int64 // The time of the validation on this broker's clock.
	err        error
}

// validateBatch validates the request's batch. It holds no lock, because decompression is slow and
// may block on memory.
func (p *Partition) validateBatch(r AppendRequest) validatedBatch {
	o := p.config.Load().validate
	o.Partition = p.tp.Partition
	o.ProduceVersion = r.ProduceVersion
	o.Internal = r.Internal
	o.Decompression = r.Decompression
	o.Checkers = r.Checkers
	now := p.clock.Now()
	var skewMs int64
	if p.manager.o.ClockSkew != nil {
		skewMs = p.manager.o.ClockSkew(now).Milliseconds()
	}
	// If this broker's clock disagrees with the others', either may be right. A timestamp is valid if it is
	// between the two, and the append time is the later one, so that no replica deletes the records early.
	o.NowMs = now.UnixMilli() - min(skewMs, 0)
	o.BeforeMaxMs += min(max(skewMs, -skewMs), math.MaxInt64-o.BeforeMaxMs)
	// Widen the tolerance for old timestamps by the amount that a test has advanced the broker's
	// clock, because client clocks do not advance with it.
	o.BeforeMaxMs += min(clock.Offset(p.clock).Milliseconds(), math.MaxInt64-o.BeforeMaxMs)
	v := validatedBatch{appendTime: -1, nowMs: now.UnixMilli()}
	if o.LogAppendTime {
		v.appendTime = o.NowMs
	}
	v.batch, v.err = protocol.Validate(r.Batch, o)
	return v
}

// appendAsLeader appends a batch if this replica is the leader. Leadership may be lost during the
// write; diskMu keeps follower writes and the next leader epoch from modifying the log until the
// append completes. Unlocks are deferred because the broker recovers from panics.
func (p *Partition) appendAsLeader(r AppendRequest, v validatedBatch) (result AppendResult, err error) {
	p.diskMu.RLock()
	defer p.diskMu.RUnlock()
	role := p.role.Load()
	op := opAppend
	if role.mode.rejectsWrites() && r.isMarker() {
		if role.mode.isCopy() {
			// A mirror or restore acknowledges the marker without writing it. It would take the
			// offset of a source record, and a coordinator retries a rejected one forever.
			noOffsets := logstore.AppendInfo{FirstOffset: -1, LastOffset: -1}
			result = AppendResult{AppendInfo: noOffsets, LeaderEpoch: role.leaderEpoch}
			return result, role.checkLeader(r.requiredLeaderEpoch())
		}
		op = opAppendMarker // A frozen topic lets its open transactions complete.
	}
	if r.Acks == -1 {
		op |= needsMinISR
	}
	// As in Apache Kafka, these errors take precedence over validation errors.
	if err := p.admit(op, role, r.requiredLeaderEpoch()); err != nil {
		return AppendResult{LeaderEpoch: role.leaderEpoch}, err
	}
	result, err = p.appendToLog(role, r, v)
	if err != nil {
		return result, err
	}
	p.AddStat(MessagesIn, result.LastOffset-result.FirstOffset+1)
	p.AddStat(BytesIn, int64(len(v.batch)))
	result.NeedsFlush = p.onLeaderAppend(result.LastOffset+1, result.LeaderEpoch, r.Actions)
	if r.Acks == -1 && !role.soleReplica && r.Actions != nil {
		r.Actions.flushes.waiters.AwaitsFollowers = true
	}
	if current := p.role.Load(); !current.isLeader {
		// Leadership was lost. The new leader lacks these records, so they will be truncated.
		return result, current.checkLeader(-1 /* currentLeaderEpoch */)
	}
	return result, nil
}

// appendToLog writes an admitted batch, unless it is invalid.
func (p *Partition) appendToLog(role *replicaRole, r AppendRequest, v validatedBatch) (AppendResult, error) {
	result := AppendResult{LeaderEpoch: role.leaderEpoch}
	if v.err != nil {
		return result, v.err
	}
	if invariant.Enabled && (!role.epochStarted || p.log.LatestEpoch() > role.leaderEpoch) {
		invariant.Check(false, "appending to %v in leader epoch %d (started=%t), but the log is in epoch %d",
			p.tp, role.leaderEpoch, role.epochStarted, p.log.LatestEpoch())
	}
	rules := logstore.AppendOptions{
		Origin:        logstore.OriginClient,
		NowMs:         v.nowMs,
		TransactionV2: r.TransactionV2,
		MarkerVersion: r.MarkerVersion,
		Verification:  r.Verification,
	}
	if r.Internal {
		rules.Origin = logstore.OriginCoordinator
	}
	var err error
	result.AppendInfo, err = p.log.AppendWithOptions(rules, v.batch, role.leaderEpoch, v.appendTime)
	return result, err
}

// onLeaderAppend handles an append, or a duplicate of one, that ends at logEnd. It reports whether the
// records need a flush, in which case they count for the high watermark only afterwards.
func (p *Partition) onLeaderAppend(logEnd int64, leaderEpoch int32, actions *ActionQueue) (needsFlush bool) {
	if !p.log.NeedsFlush(logEnd) {
		p.advanceLogEnd(logEnd, leaderEpoch, actions)
		return false
	}
	actions.requestFlush(p)
	p.watchers.wake(actions) // Followers replicate the records during the flush.
	return true
}

// advanceLogEnd reports an offset that needs no flush to the ISR tracker and wakes follower fetches. If
// the leader epoch has changed, the next epoch accounts for the records when it starts.
func (p *Partition) advanceLogEnd(logEnd int64, leaderEpoch int32, actions *ActionQueue) {
	if p.commitIfSoleReplica(logEnd, leaderEpoch, actions) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	leadsInEpoch := p.isr != nil && p.isr.leaderEpoch == leaderEpoch
	if leadsInEpoch && p.isr.onAppend(logEnd, p.now()) {
		p.publishHighWatermark(p.isr.highWatermark, actions)
		return
	}
	// Follower fetches wait for the log end offset, not the high watermark.
	p.watchers.wake(actions)
}

// IsSoleReplica reports whether the partition has no other replica, so that a request can wait only for a flush.
func (p *Partition) IsSoleReplica() bool { return p.role.Load().soleReplica }

// commitIfSoleReplica advances the high watermark to logEnd if this leader is the only replica, and
// reports whether it is. It takes only the read lock, so appends do not serialize.
func (p *Partition) commitIfSoleReplica(logEnd int64, leaderEpoch int32, actions *ActionQueue) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	role := p.role.Load()
	if !role.soleReplica || !role.isLeader || role.leaderEpoch != leaderEpoch {
		return false
	}
	p.publishHighWatermark(logEnd, actions)
	return true
}

// underMinISR reports whether the ISR is too small to accept acks=all writes.
func (p *Partition) underMinISR() bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.isr != nil && p.isr.underMinISR()
}
