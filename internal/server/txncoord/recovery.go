package txncoord

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
)

// This file ends the transactions that lost writes have left incomplete or without a coordinator
// (docs/design/recovery.md). It acts on two kinds of evidence, neither of which a kill can produce:
//
//   - The only replica of a partition has reported a loss. The ongoing transactions that include it are
//     aborted.
//   - On a single node, a partition contradicts the coordinator: it has a higher epoch of a producer, or an
//     open transaction that no marker will end. The producer's transactional ID is expired, and its open
//     transactions are aborted.
//
// Invariant: while a recovery is pending, the Service changes no transaction on request, so neither kind can be
// committed. A recovery stores nothing. An interrupted one finds the same contradictions at the next start.

const (
	// A failed recovery is retried with an exponential backoff between these bounds.
	minRecoveryBackoff = 10 * time.Millisecond
	maxRecoveryBackoff = 5 * time.Second
)

// LocalLogs gives recovery access to this broker's logs.
type LocalLogs interface {
	// Producers loads the log of tp, which reports any damage, and returns its transactional producers. It
	// returns nil if the log is offline, or if its topic is read-only, as during mirroring or a restore.
	Producers(tp TopicPartition) []ProducerState
}

// recovery runs the recoveries of a Service on one goroutine.
type recovery struct {
	o      *ServiceOptions
	shards *coordinator.Shards[*shard, *Machine]
	image  atomic.Pointer[metadata.Image] // Nil before the first apply.
	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup

	// leadershipMu keeps a recovery from starting between the request for it and the start of the new shards.
	leadershipMu sync.Mutex

	mu sync.Mutex
	// lostAtMs has the time at which the latest loss of each unreplicated partition was handled.
	lostAtMs map[TopicPartition]int64

	// orphans has the producer IDs that no transactional ID owns, until their open transactions are aborted.
	// Only the goroutine uses it.
	orphans map[int64]bool
}

func newRecovery(o *ServiceOptions, shards *coordinator.Shards[*shard, *Machine]) *recovery {
	r := &recovery{o: o, shards: shards, lostAtMs: map[TopicPartition]int64{}, orphans: map[int64]bool{}}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// apply starts and stops shards as partition leadership changes. A single node requests a recovery whenever
// it loads existing transaction state: at startup, and when a partition of Topic gets a new leader epoch.
func (r *recovery) apply(image *metadata.Image, delta *metadata.Delta) {
	r.leadershipMu.Lock()
	defer r.leadershipMu.Unlock()
	previous := r.image.Swap(image)
	isFirst := previous == nil
	mayCompare := r.o.Logs != nil && isSingleNode(image)
	if mayCompare && isFirst && image.TopicCount() > 0 {
		r.o.Losses.requestRecovery()
	}
	delta.NotifyLeadership(Topic, r.o.NodeID, func(epochs []int32) {
		if mayCompare && !isFirst && reloadsState(previous.TopicByName(Topic), r.o.NodeID, epochs) {
			r.o.Losses.requestRecovery()
		}
		r.shards.UpdateLeadership(epochs)
	})
	if isFirst && r.o.Logs != nil && r.ctx.Err() == nil {
		r.done.Go(r.run)
	}
}

// reloadsState reports whether the leader epochs of a broker have changed since previous, an earlier version of
// Topic. It is false if the topic is new or deleted.
func reloadsState(previous *metadata.Topic, nodeID int32, epochs []int32) bool {
	return previous != nil && epochs != nil && !slices.Equal(epochs, previous.LeaderEpochs(nodeID))
}

// close stops the goroutine.
func (r *recovery) close() {
	r.leadershipMu.Lock()
	r.cancel()
	r.leadershipMu.Unlock()
	r.done.Wait()
}

func isSingleNode(image *metadata.Image) bool { return image.BrokerCount() == 1 }

// isSoleReplica reports whether this broker has the only replica of tp.
func (r *recovery) isSoleReplica(tp TopicPartition) bool {
	t := r.image.Load().TopicByName(tp.Topic)
	if t == nil || int(tp.Partition) >= len(t.Partitions) {
		return false
	}
	return slices.Equal(t.Partitions[tp.Partition].Replicas, []int32{r.o.NodeID})
}

// lostOffset implements Settings.LostOffset for a partition of Topic. It ignores the loss of one of several
// replicas, because another may have supplied the records.
func (r *recovery) lostOffset(partition int32) int64 {
	if !r.isSoleReplica(TopicPartition{Topic, partition}) {
		return 0
	}
	return r.o.Losses.coordinatorOffset(partition)
}

// includesDamagedLog implements Settings.IncludesDamagedLog.
func (r *recovery) includesDamagedLog(startedMs int64, partitions []TopicPartition) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(partitions, func(tp TopicPartition) bool {
		lostAtMs, isDamaged := r.lostAtMs[tp]
		return isDamaged && startedMs <= lostAtMs
	})
}

// run performs each requested recovery until close is called.
func (r *recovery) run() {
	backoff := minRecoveryBackoff
	for r.ctx.Err() == nil {
		// The markers need not precede other transactions, because no producer can commit an orphan.
		err := errors.Join(r.recoverPending(), r.abortOrphans())
		var retry <-chan time.Time
		if err == nil {
			backoff = minRecoveryBackoff
		} else {
			// The first failures are expected, because the group coordinator may still be loading.
			if backoff < maxRecoveryBackoff && 2*backoff >= maxRecoveryBackoff {
				r.o.Logger.Warn("failed to recover transactions after lost writes; retrying", "error", err)
			}
			retry = r.o.Clock.NewTimer(backoff).C()
			backoff = min(2*backoff, maxRecoveryBackoff)
		}
		select {
		case <-retry:
		case <-r.o.Losses.wake:
		case <-r.ctx.Done():
		}
	}
}

// recoverPending performs the pending recovery, if there is one, and then lets transactions continue.
func (r *recovery) recoverPending() error {
	if !r.o.Losses.isPending.Load() {
		return nil
	}
	r.leadershipMu.Lock()
	damaged, requests := r.o.Losses.snapshot()
	r.leadershipMu.Unlock()

	r.abortTransactionsIn(damaged)
	if isSingleNode(r.image.Load()) {
		if err := r.expireContradictedIDs(); err != nil {
			return err
		}
	}
	r.o.Losses.complete(requests)
	return nil
}

// abortTransactionsIn makes the shards abort the ongoing transactions that include a damaged sole replica.
// Each shard does so before it runs a later request.
func (r *recovery) abortTransactionsIn(damaged map[TopicPartition]bool) {
	if len(damaged) == 0 {
		return
	}
	nowMs := timestampMs(r.o.Timestamp, r.o.Clock.Now())
	r.mu.Lock()
	for tp := range damaged {
		if r.isSoleReplica(tp) {
			r.lostAtMs[tp] = nowMs
		}
	}
	r.mu.Unlock()
	for _, sh := range r.shards.All() {
		sh.Notify((*Machine).OnLostWrites)
	}
}

// expireContradictedIDs compares the logs with the shards, and expires each transactional ID that a log
// contradicts. It adds their producers, and the unknown producers with an open transaction, to r.orphans.
//
// Markers and timeouts change both sides meanwhile, so the order of the reads matters. A coordinator stores an
// epoch before any partition can, and tracks a transaction for as long as it is open in a partition. An epoch is
// therefore compared with a later state of the coordinator. A transaction must be open both before and after it.
func (r *recovery) expireContradictedIDs() error {
	producers := r.readProducers()
	owners, hasAllIDs, err := r.findOwners(producers)
	if err != nil {
		return err
	}
	contradicted := map[int64]bool{}
	for _, p := range producers {
		owner := owners[p.ProducerID]
		hasLostEpoch := owner != nil && p.Epoch > owner.epoch
		isUntracked := hasAllIDs
		if owner != nil {
			isUntracked = !owner.tracks(p)
		}
		isOrphan := p.hasOpenTxn() && isUntracked && slices.Contains(r.o.Logs.Producers(p.Partition), p)
		if hasLostEpoch || isOrphan {
			contradicted[p.ProducerID] = true
		}
	}
	for producerID := range contradicted {
		if owner := owners[producerID]; owner != nil {
			expire := func(m *Machine, now time.Time, from coordinator.Token) coordinator.Result {
				return m.expireOwner(now, from, owner.id, producerID)
			}
			if _, err := r.shards.Write(owner.id, expire).Wait(r.ctx); err != nil {
				return fmt.Errorf("expiring transactional ID %q: %w", owner.id, err)
			}
		}
		r.orphans[producerID] = true
	}
	return r.ctx.Err()
}

// readProducers loads all logs, and returns their transactional producers.
func (r *recovery) readProducers() (producers []ProducerState) {
	for t := range r.image.Load().Topics() {
		for i := 0; i < len(t.Partitions) && r.ctx.Err() == nil; i++ {
			producers = append(producers, r.o.Logs.Producers(TopicPartition{t.Name, int32(i)})...)
		}
	}
	return producers
}

// findOwners returns the transactional IDs of producers, by producer ID. hasAllIDs is false if a partition of
// Topic is offline, which may own the remaining producers. It returns an error if one is only slow.
func (r *recovery) findOwners(producers []ProducerState) (owners map[int64]*transaction, hasAllIDs bool, _ error) {
	t := r.image.Load().TopicByName(Topic)
	if t == nil || len(producers) == 0 {
		return nil, true, nil
	}
	producerIDs := map[int64]bool{}
	for _, p := range producers {
		producerIDs[p.ProducerID] = true
	}
	owners = map[int64]*transaction{}
	responses := 0
	for _, sh := range r.shards.All() {
		call := sh.Notify(func(m *Machine, now time.Time, from coordinator.Token) coordinator.Result {
			return m.findOwners(now, from, producerIDs)
		})
		resp, err := call.Wait(r.ctx)
		if errors.Is(err, coordinator.ErrTimedOut) {
			return nil, false, fmt.Errorf("reading %s: %w", Topic, err)
		}
		if err != nil {
			continue
		}
		responses++
		found := resp.([]transaction)
		for i := range found {
			owners[found[i].producerID] = &found[i]
		}
	}
	return owners, responses == len(t.Partitions), nil
}

// abortOrphans aborts the open transactions of r.orphans, and clears that set if it succeeds.
func (r *recovery) abortOrphans() (err error) {
	if len(r.orphans) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, commitTimeout)
	defer cancel()
	for _, p := range r.readProducers() {
		if r.orphans[p.ProducerID] && p.hasOpenTxn() && ctx.Err() == nil {
			err = errors.Join(err, r.abortOrphan(ctx, p))
		}
	}
	err = errors.Join(err, ctx.Err())
	if err == nil {
		clear(r.orphans)
	}
	return err
}

// abortOrphan writes an abort marker for the open transaction of p, and waits until it is committed.
func (r *recovery) abortOrphan(ctx context.Context, p ProducerState) error {
	marker := Marker{
		ProducerID:       p.ProducerID,
		ProducerEpoch:    nextEpoch(p.Epoch),         // The producer may still be running.
		CoordinatorEpoch: max(p.CoordinatorEpoch, 0), // This fences no coordinator.
	}
	result := make(chan error, 1)
	r.o.Markers.WriteMarkers(ctx, []TopicPartition{p.Partition}, marker, func(_ TopicPartition, err error) {
		result <- err
	})
	if err := <-result; err != nil {
		return fmt.Errorf("aborting a transaction in %s-%d: %w", p.Partition.Topic, p.Partition.Partition, err)
	}
	r.o.Logger.Warn("aborted an open transaction that no coordinator knows", "topic", p.Partition.Topic,
		"partition", p.Partition.Partition, "startOffset", p.TxnFirstOffset, "producerId", p.ProducerID)
	return nil
}
