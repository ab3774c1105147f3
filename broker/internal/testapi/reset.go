package testapi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"minikafka/controller/fsm"
	"minikafka/groupcoord"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/txncoord"
	"minikafka/internal/spec/topics"
	"minikafka/logstore"
	"minikafka/replication"
)

// Reset prepares the brokers for the next test of an application that keeps running (docs/design/test-kit.md). It
// removes all fault rules, starts the stopped nodes, lets the live groups finish their work, deletes all
// records, soft-deletes all subjects and removes the members and groups whose clients are gone.
//
// It invalidates nothing that a live client holds: topic IDs, offsets, group membership, producer IDs
// and epochs, and schema IDs. Each step is idempotent, so the next reset completes one that ctx has ended.
func (k *Kit) Reset(ctx context.Context) error {
	k.resetMu.Lock()
	defer k.resetMu.Unlock()
	if ctx.Err() != nil { // The caller may have started another test.
		return timeoutError("timed out waiting for another reset")
	}
	if err := k.removeFaults(ctx); err != nil {
		return err
	}
	k.lastSeed.Store(nil)
	k.awaitLiveGroups(ctx)
	n, err := k.latestBroker()
	if err != nil {
		return err
	}
	for _, running := range k.runningNodes() {
		if err := running.CreateInitialTopics(ctx); err != nil {
			return err
		}
	}
	if err := k.deleteAllRecords(ctx, n); err != nil {
		return err
	}
	if n.Registry != nil && hasRegistryTopic(n.Cluster.Image()) {
		if err := n.Registry.DeleteSubjects(ctx); err != nil {
			return fmt.Errorf("deleting the subjects: %w", err)
		}
	}
	// This step is last, so that the brokers have noticed the connections that the test has closed.
	removeGroups := func() error { return k.removeAbandonedGroups(ctx) }
	if err := await(ctx, "the group coordinators", removeGroups); err != nil {
		return err
	}
	k.clearActivity()
	return nil
}

// resetGracePeriod limits the wait of a reset for a group that is slow, is stuck or never commits.
const resetGracePeriod = 2 * time.Second

// awaitLiveGroups waits until the groups with connected members have no lag, for at most resetGracePeriod.
// The output for a record that a failed test has left in flight would otherwise appear in the next test.
func (k *Kit) awaitLiveGroups(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, resetGracePeriod)
	defer cancel()
	_ = await(ctx, "the groups", func() error { // The reset continues in any case.
		groups, err := k.listGroups(ctx)
		if err != nil {
			return err
		}
		// A group may write to the input of one that precedes it, so each is checked twice.
		for _, listed := range slices.Repeat(groups, 2) {
			g, err := k.describeMembership(ctx, listed.Group)
			if err != nil {
				return err
			}
			if g == nil || !slices.ContainsFunc(g.Members, isWorking) {
				continue
			}
			if err := k.checkCaughtUp(ctx, AwaitCaughtUpRequest{Group: g.Group}); err != nil {
				return err
			}
		}
		return nil
	})
}

// isWorking reports whether a member may be processing records.
func isWorking(m groupcoord.Member) bool { return !m.IsDisconnected && len(m.Assigned) > 0 }

// hasRegistryTopic reports whether the schema registry is enabled and protects its topic.
func hasRegistryTopic(image *metadata.Image) bool {
	return fsm.CheckSchemasDeletion(image, image.TopicByName(topics.Schemas)) != nil
}

// removeFaults removes the rules, starts the stopped nodes, and waits until the cluster has recovered.
func (k *Kit) removeFaults(ctx context.Context) error {
	k.judgeRules(ctx, "" /* owner */)
	k.Faults.clear()
	if err := k.startStoppedNodes(ctx); err != nil {
		return err
	}
	return await(ctx, "all replicas to be in sync", func() error {
		if _, err := k.latestBroker(); err != nil {
			return err
		}
		for _, n := range k.runningNodes() {
			if err := k.checkRecovered(n.Cluster.Image()); err != nil {
				return err
			}
		}
		return nil
	})
}

func (k *Kit) startStoppedNodes(ctx context.Context) error {
	if k.StartStoppedNodes == nil {
		return nil
	}
	if err := k.StartStoppedNodes(ctx); err != nil {
		return fmt.Errorf("starting the stopped nodes: %w", err)
	}
	return nil
}

// checkRecovered returns an error unless all brokers of image run and all replicas are in sync, so
// that the next test can stop a node without making a partition unavailable.
func (k *Kit) checkRecovered(image *metadata.Image) error {
	for b := range image.Brokers() {
		if _, err := k.broker(b.ID); err != nil {
			return err
		}
		if b.Fenced {
			return unavailableError(fmt.Sprintf("broker %d is fenced", b.ID))
		}
	}
	for t := range image.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.Leader == metadata.NoLeader || len(p.ISR) < len(p.Replicas) {
				return unavailableError(fmt.Sprintf("%s-%d has the leader %d, the replicas %v and the ISR %v",
					t.Name, i, p.Leader, p.Replicas, p.ISR))
			}
		}
	}
	return nil
}

// partitionID identifies a partition, also among topics that have had the same name.
type partitionID struct {
	topic     metadata.UUID
	partition int32
}

// EndAtReset returns the function for handlers.Handlers.EndAtReset. With it, a consumer that lags at a
// reset continues at the next record. After OFFSET_OUT_OF_RANGE, auto.offset.reset=latest could skip
// that record, and none would fail.
func EndAtReset(k *Kit) func(topic metadata.UUID, partition int32) int64 {
	return func(topic metadata.UUID, partition int32) int64 {
		value, _ := k.resetEnds.Load(partitionID{topic, partition})
		end, _ := value.(int64)
		return end
	}
}

// deleteAllRecords empties the user topics, and ends the transactions that hold back committed
// offsets. It returns when no replica would serve a deleted record, even after it is killed.
func (k *Kit) deleteAllRecords(ctx context.Context, n node) error {
	var emptied []logstore.TopicPartition
	image := n.Cluster.Image()
	for t := range image.Topics() {
		if mirror, _ := replication.MirrorState(image, t.Name); mirror != nil {
			continue // It is read-only, and must keep the records of the other cluster.
		}
		isUserTopic := topics.Lookup(t.Name).Name == ""
		if !isUserTopic && t.Name != topics.ConsumerOffsets {
			continue
		}
		for i := range t.Partitions {
			tp := logstore.TopicPartition{Topic: t.Name, Partition: int32(i)}
			err := k.onLeader(ctx, tp, func(leader node, p *replication.Partition) error {
				if err := leader.abortTransactions(ctx, p); err != nil || !isUserTopic {
					return err
				}
				isChanged, err := k.emptyPartition(ctx, p)
				if isChanged {
					emptied = append(emptied, tp)
				}
				return err
			})
			if err != nil {
				return err
			}
		}
	}
	for _, tp := range emptied {
		if err := k.onLeader(ctx, tp, k.saveLogStart); err != nil {
			return err
		}
	}
	return nil
}

// onLeader calls do with the leader of a partition, and again if the leader changes or do returns an
// unavailableError. It skips a partition that was deleted or has never had records.
func (k *Kit) onLeader(
	ctx context.Context, tp logstore.TopicPartition, do func(node, *replication.Partition) error,
) error {
	attempt := func() error {
		t, err := k.latestTopic(tp.Topic)
		switch {
		case errors.As(err, new(missingTopicError)):
			return nil
		case err != nil:
			return err
		case int(tp.Partition) >= len(t.Partitions):
			return nil
		}
		leader, err := k.broker(t.Partitions[tp.Partition].Leader)
		if err != nil {
			return err
		}
		if _, isNew := leader.Partitions.Lookup(tp.Topic, tp.Partition); isNew {
			return nil
		}
		p := leader.Partitions.Partition(tp.Topic, tp.Partition)
		if p == nil || p.Log() == nil || p.CheckEpoch(-1) != nil {
			return replication.ErrNotLeader
		}
		return do(leader, p)
	}
	return await(ctx, "the reset of "+tp.String(), func() error {
		err := attempt()
		switch {
		case errors.Is(err, replication.ErrNotLeader), errors.Is(err, txncoord.ErrMarkerFenced):
			return unavailableError(err.Error())
		case err != nil:
			return fmt.Errorf("resetting %s: %w", tp, err)
		}
		return nil
	})
}

// abortTransactions aborts the open transactions of one partition, like kafka-transactions.sh abort.
// Otherwise that of a failed test would block the next test's read_committed consumers.
//
// The markers keep the producers' epochs and the coordinator is not involved, so a live producer gets
// no error. It can write more records and end its transaction.
func (n node) abortTransactions(ctx context.Context, p *replication.Partition) error {
	tp := txncoord.TopicPartition{Topic: p.TopicPartition().Topic, Partition: p.TopicPartition().Partition}
	for _, producer := range p.Log().ActiveProducers() {
		if producer.CurrentTxnStartOffset < 0 {
			continue
		}
		marker := txncoord.Marker{
			ProducerID:       producer.ProducerID,
			ProducerEpoch:    producer.Epoch,
			CoordinatorEpoch: max(producer.CoordinatorEpoch, 0),
		}
		written := make(chan error, 1)
		done := func(_ txncoord.TopicPartition, err error) { written <- err }
		n.Handlers.Markers.WriteMarkers(ctx, []txncoord.TopicPartition{tp}, marker, done)
		if err := <-written; err != nil {
			return err
		}
	}
	return nil
}

// emptyPartition advances the log start offset of a leader to its current log end offset.
func (k *Kit) emptyPartition(ctx context.Context, p *replication.Partition) (isChanged bool, err error) {
	start, _, _, end := p.Offsets()
	// Store it first: a waiting fetch reads again as soon as the log start offset changes.
	k.resetEnds.Store(partitionID{p.TopicID(), p.TopicPartition().Partition}, end)
	if start == end {
		return false, nil
	}
	return true, await(ctx, "the last record to be replicated", func() error {
		_, err := p.DeleteRecordsForReset(end)
		if errors.Is(err, logstore.ErrOffsetOutOfRange) {
			return unavailableError(fmt.Sprintf("the high watermark is below %d", end))
		}
		return err
	})
}

// saveLogStart writes the log start offset to the disk of each replica. It returns an unavailableError
// until they all know it.
func (k *Kit) saveLogStart(_ node, leader *replication.Partition) error {
	tp := leader.TopicPartition()
	end := EndAtReset(k)(leader.TopicID(), tp.Partition)
	for _, n := range k.runningBrokers() {
		p := n.Partitions.Partition(tp.Topic, tp.Partition)
		if p == nil || p.Log() == nil {
			continue
		}
		if start := p.Log().LogStartOffset(); start < end {
			return unavailableError(fmt.Sprintf("the log of broker %d starts at %d instead of %d", n.ID, start, end))
		}
		if err := p.Log().SaveLogStart(); err != nil {
			return err
		}
	}
	return nil
}

func (k *Kit) removeAbandonedGroups(ctx context.Context) error {
	for _, n := range k.runningBrokers() {
		if err := n.Groups.RemoveAbandoned(ctx); err != nil {
			return unavailableError(fmt.Sprintf("broker %d: %v", n.ID, err))
		}
	}
	return nil
}

// clearActivity restarts the history of all nodes, and the findings. The events of groups remain as
// evidence, because a running consumer does not repeat them.
func (k *Kit) clearActivity() {
	k.clearedAt.Store(new(time.Now()))
	for _, r := range k.allNodes() {
		r.Activity.Clear()
		r.isRestarted.Store(false)
	}
}
