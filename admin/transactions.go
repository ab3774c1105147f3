package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// Transaction is the coordinator's state of one transactional ID (KIP-664).
type Transaction struct {
	ID            string `json:"transactionalId"`
	State         string `json:"state"` // Such as Ongoing or CompleteCommit.
	Coordinator   int32  `json:"coordinator"`
	ProducerID    int64  `json:"producerId,string"` // A string, because it can exceed 2^53.
	ProducerEpoch int16  `json:"producerEpoch"`
	TimeoutMs     int32  `json:"timeoutMs"`
	// StartTimestamp is the start of the latest transaction in Unix milliseconds, or -1.
	StartTimestamp int64 `json:"startTimestamp"`
	// Partitions holds the partitions of the open transaction by topic.
	Partitions map[string][]int32 `json:"partitions"`
}

const listTransactionsAction = "list the transactions in"

// Transactions returns the transactional IDs that the principal may describe, sorted by ID. With
// states, it returns only those in one of the states. It fails if any broker does not respond, and
// records a Gap for each coordinator that is offline.
func (c *Cluster) Transactions(ctx context.Context, states ...string) ([]Transaction, error) {
	defer c.recordCoordinatorGaps(ctx, listTransactionsAction, topics.TransactionState)()
	listed, err := c.ListTransactions(ctx, nil, states)
	if err != nil {
		return []Transaction{}, err
	}
	return c.describeTransactions(ctx, listed.TransactionalIDs()...)
}

// OmitHiddenTransactions records an omission if the principal may describe only certain transactional IDs.
// Transactions omits the others without an error.
func (c *Cluster) OmitHiddenTransactions(ctx context.Context) {
	c.Omit("any hidden transactions", c.probeTransactionalIDs(ctx, nil))
}

// describeTransactions omits the IDs that do not exist.
func (c *Cluster) describeTransactions(ctx context.Context, ids ...string) ([]Transaction, error) {
	described, err := kclient.DescribeTransactions(ctx, c.raw, ids...)
	all := []Transaction{}
	for _, d := range described {
		t := Transaction{
			d.TxnID, d.State, d.Coordinator, d.ProducerID, d.ProducerEpoch, d.TimeoutMillis, d.StartTimestamp,
			map[string][]int32{},
		}
		for _, topic := range d.Topics.Sorted() {
			t.Partitions[topic.Topic] = topic.Partitions
		}
		all = append(all, t)
	}
	return all, err
}

// Transaction describes one transactional ID. It returns ErrNotFound if the ID does not exist.
func (c *Cluster) Transaction(ctx context.Context, id string) (Transaction, error) {
	found, err := c.describeTransactions(ctx, id)
	if err != nil || len(found) == 0 {
		return Transaction{}, cmp.Or(err, Errorf(ErrNotFound, "transactional ID %q does not exist", id))
	}
	return found[0], nil
}

// AbortTransaction makes the coordinator abort an open transaction on all its partitions, which fences the
// producer. It returns ErrRejected if seen, which its ID and start time identify, is not ongoing. It honors DryRun.
//
// The protocol names only the ID, so a transaction that starts between the check and the request is aborted instead.
func (c *Cluster) AbortTransaction(ctx context.Context, seen Transaction) error {
	id := seen.ID
	t, err := c.Transaction(ctx, id)
	if err != nil {
		return err
	}
	if t.State == "Ongoing" && t.StartTimestamp != seen.StartTimestamp {
		return Errorf(ErrRejected, "that transaction has ended, and %s has started another; nothing was aborted",
			humanize.Name(id))
	}
	if t.State != "Ongoing" {
		return Errorf(ErrRejected, "transactional ID %s has no ongoing transaction: its state is %s",
			humanize.Name(id), t.State)
	}
	if c.DryRun {
		return nil
	}
	return kclient.FenceProducer(ctx, c.raw, id, t.TimeoutMs)
}

// DefaultHangingAge is the default of transaction.max.timeout.ms. A coordinator has aborted every
// transaction that it tracks by then.
const DefaultHangingAge = 15 * time.Minute

// HangingTransaction is a transaction that is open on a partition although no coordinator tracks it.
// It blocks read_committed consumers and compaction until it is aborted.
type HangingTransaction struct {
	Topic         string `json:"topic"`
	Partition     int32  `json:"partition"`
	StartOffset   int64  `json:"startOffset"`
	ProducerID    int64  `json:"producerId,string"`
	ProducerEpoch int16  `json:"producerEpoch"`
	LastTimestamp int64  `json:"lastTimestamp"` // The producer's last write, in Unix milliseconds.

	coordinatorEpoch int32
}

// openTransaction is a transaction that is open on a partition. It has the fields of a hanging one.
type openTransaction struct {
	HangingTransaction
	leader int32
	// tracked is the coordinator's view, which askCoordinators sets. It is nil if none has reported the transaction.
	tracked *kadm.DescribedTransaction
}

// HangingTransactions returns the hanging transactions of the given topics, or of all topics, whose
// last write is older than minAge. Each partition without a leader is a Gap. It returns ErrRejected if a
// transaction looks hanging but may have an ID that the principal may not describe.
func (c *Cluster) HangingTransactions(
	ctx context.Context, minAge time.Duration, topics ...string,
) ([]HangingTransaction, error) {
	set, err := c.transactionCandidates(ctx, topics)
	if err != nil {
		return nil, err
	}
	open, err := c.openTransactions(ctx, set)
	open = slices.DeleteFunc(open, func(t openTransaction) bool {
		return time.Since(time.UnixMilli(t.LastTimestamp)) < minAge
	})
	if err != nil || len(open) == 0 {
		return []HangingTransaction{}, err
	}
	return c.selectHanging(ctx, open)
}

// transactionCandidates returns the partitions of topics, or of all topics, that may have an open
// transaction or whose producers cannot be described. Partitions without a leader are skipped.
func (c *Cluster) transactionCandidates(ctx context.Context, topics []string) (kadm.TopicsSet, error) {
	set := kadm.TopicsSet{}
	if len(topics) > 0 {
		m, err := c.Metadata(ctx, topics...)
		m.Topics.EachPartition(func(p kadm.PartitionDetail) {
			if p.Leader >= 0 {
				set.Add(p.Topic, p.Partition)
			} else {
				c.recordUnsearchedPartition(p.Topic, p.Partition)
			}
		})
		return set, cmp.Or(err, m.Topics.Error())
	}
	// With 10,000 topics, querying the leaders directly is several times faster than kadm.
	all, err := c.TopicSummaries(ctx, "", true)
	c.recordOfflinePartitions(all)
	var mu sync.Mutex
	forEachLeader(all, func(leader int32, led []ledPartitions, _ map[string]*Topic) {
		req := kmsg.NewPtrDescribeProducersRequest()
		req.Topics = make([]kmsg.DescribeProducersRequestTopic, len(led))
		for i, t := range led {
			req.Topics[i].Topic = t.topic
			req.Topics[i].Partitions = t.partitions
		}
		resp, requestErr := kclient.Send(ctx, c.node(leader), req)
		mu.Lock()
		defer mu.Unlock()
		if requestErr != nil {
			for _, t := range led {
				set.Add(t.topic, t.partitions...)
			}
			return
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode != 0 || slices.ContainsFunc(p.ActiveProducers, hasOpenTransaction) {
					set.Add(t.Topic, p.Partition)
				}
			}
		}
	})
	return set, err
}

func (c *Cluster) recordOfflinePartitions(all []*Topic) {
	for _, t := range all {
		for i := range t.partitions {
			if t.partitions[i].Leader < 0 {
				c.recordUnsearchedPartition(t.Name, t.partitions[i].Partition)
			}
		}
	}
}

func (c *Cluster) recordUnsearchedPartition(topic string, partition int32) {
	g := PartitionGap("search", kadm.PartitionDetail{Topic: topic, Partition: partition, Leader: -1})
	g.OmitsEntries = true
	c.RecordGaps(g)
}

func hasOpenTransaction(p kmsg.DescribeProducersResponseTopicPartitionActiveProducer) bool {
	return p.CurrentTxnStartOffset >= 0
}

// openTransactions returns the transactions that are open on the given partitions, sorted by partition. After an
// error, the result has those of the partitions that were described.
func (c *Cluster) openTransactions(ctx context.Context, set kadm.TopicsSet) (open []openTransaction, _ error) {
	if len(set) == 0 { // kadm would describe all partitions.
		return nil, nil
	}
	described, err := c.DescribeProducers(ctx, set)
	for _, partition := range described.SortedPartitions() {
		err = cmp.Or(err, kclient.WithMessage(partition.Err, partition.ErrMessage))
		for _, p := range partition.ActiveProducers.Sorted() {
			if p.CurrentTxnStartOffset >= 0 {
				open = append(open, openTransaction{leader: p.Leader, HangingTransaction: HangingTransaction{
					p.Topic, p.Partition, p.CurrentTxnStartOffset, p.ProducerID, p.ProducerEpoch, p.LastTimestamp,
					p.CoordinatorEpoch,
				}})
			}
		}
	}
	return open, err
}

// askCoordinators returns those of open, which must not be empty, that are still open, with their coordinators' view.
// If it also returns a gap or an error, a transaction without a view may have a coordinator nevertheless.
func (c *Cluster) askCoordinators(ctx context.Context, open []openTransaction) ([]openTransaction, Gaps, error) {
	var producerIDs []int64
	for _, t := range open {
		producerIDs = append(producerIDs, t.ProducerID)
	}
	// No broker lists the transactions of an offline coordinator, although its successor may commit them.
	gaps := c.coordinatorGaps(ctx, listTransactionsAction, topics.TransactionState)
	listed, listErr := c.ListTransactions(ctx, producerIDs, nil)
	described, describeErr := kclient.DescribeTransactions(ctx, c.raw, listed.TransactionalIDs()...)
	untracked := kadm.TopicsSet{}
	for i := range open {
		t := &open[i]
		t.tracked = described.Tracking(t.ProducerID, t.Topic, t.Partition)
		if t.tracked == nil {
			untracked.Add(t.Topic, t.Partition)
		}
	}

	// A transaction may have completed before its coordinator was queried.
	stillOpen, err := c.openTransactions(ctx, untracked)
	if err == nil {
		open = slices.DeleteFunc(open, func(t openTransaction) bool {
			return t.tracked == nil && !slices.ContainsFunc(stillOpen, func(other openTransaction) bool {
				return other.Topic == t.Topic && other.Partition == t.Partition && other.StartOffset == t.StartOffset
			})
		})
	}
	return open, gaps, cmp.Or(listErr, describeErr, err)
}

// selectHanging returns those of open for which no coordinator will write a marker. It fails unless that is certain.
func (c *Cluster) selectHanging(ctx context.Context, open []openTransaction) ([]HangingTransaction, error) {
	open, gaps, err := c.askCoordinators(ctx, open)
	if len(gaps) > 0 {
		return nil, Errorf(ErrUnavailable, "cannot determine which transactions hang: %s; restart its brokers first",
			gaps.Messages()[0])
	}
	hanging := []HangingTransaction{}
	for _, t := range open {
		if t.tracked == nil {
			hanging = append(hanging, t.HangingTransaction)
		}
	}
	if err == nil && len(hanging) > 0 {
		err = c.checkTransactionsVisible(ctx)
	}
	if err != nil {
		return nil, err
	}
	return hanging, nil
}

// checkTransactionsVisible returns ErrRejected unless the principal may describe every transactional ID.
// ListTransactions omits the others without an error, so their transactions look untracked. Apache Kafka also
// shows an offline coordinator only to a principal that may describe its topic.
func (c *Cluster) checkTransactionsVisible(ctx context.Context) error {
	acls, err := c.ACLs(ctx)
	if errors.Is(err, kerr.SecurityDisabled) {
		return nil
	}
	if err == nil {
		err = c.probeTransactionalIDs(ctx, acls)
	}
	if err == nil {
		_, err = c.FindTopic(ctx, topics.TransactionState)
		if IsNotFound(err) {
			return nil
		}
	}
	if IsAuthorizationError(err) {
		return Errorf(ErrRejected, "cannot determine which transactions hang: the principal needs "+
			"Describe on all transactional IDs, on topic %s and on the cluster", topics.TransactionState)
	}
	return err
}

// probeTransactionalIDs returns an authorization error if the principal may not describe some transactional ID.
//
// The patterns that match an ID decide its permissions. Every ID has the same matches as one of the probes: a
// literal name, a prefix with a random suffix, or a random name.
func (c *Cluster) probeTransactionalIDs(ctx context.Context, acls []ACL) error {
	const maxProbesPerRequest = 500
	suffix := rand.Text()
	probes := []string{suffix}
	for _, acl := range acls {
		switch {
		case acl.ResourceType != "transactional-id":
		case acl.PatternType == "prefixed":
			probes = append(probes, acl.ResourceName+suffix)
		default:
			probes = append(probes, acl.ResourceName)
		}
	}
	m, err := c.BrokerMetadata(ctx)
	if err != nil || len(m.Brokers) == 0 {
		return cmp.Or(err, error(kerr.BrokerNotAvailable))
	}
	slices.Sort(probes)
	for batch := range slices.Chunk(slices.Compact(probes), maxProbesPerRequest) {
		isHidden, err := kclient.HidesTransactionalID(ctx, c.node(m.Brokers[0].NodeID), batch...)
		if err != nil || isHidden {
			return cmp.Or(err, error(kerr.TransactionalIDAuthorizationFailed))
		}
	}
	return nil
}

// AbortHangingTransaction writes an abort marker for the transaction that starts at startOffset. It
// needs ALTER on the cluster. It returns ErrNotFound if there is no such transaction, and
// ErrRejected if a coordinator tracks it or may do so, because a later commit would then be partial.
// For the same reason it returns ErrUnavailable while a coordinator is offline. It honors DryRun.
func (c *Cluster) AbortHangingTransaction(ctx context.Context, topic string, partition int32, startOffset int64) error {
	set := kadm.TopicsSet{}
	set.Add(topic, partition)
	find := func() ([]openTransaction, error) {
		open, err := c.openTransactions(ctx, set)
		return slices.DeleteFunc(open, func(t openTransaction) bool { return t.StartOffset != startOffset }), err
	}
	open, err := find()
	if err != nil || len(open) == 0 {
		return cmp.Or(err, Errorf(ErrNotFound, "no open transaction starts at offset %d of %s-%d",
			startOffset, topic, partition))
	}
	t := open[0]
	if hanging, err := c.selectHanging(ctx, open); err != nil || len(hanging) == 0 {
		return cmp.Or(err, Errorf(ErrRejected, "the transaction at offset %d of %s-%d is not hanging: its coordinator tracks it; abort it by its transactional ID",
			startOffset, topic, partition))
	}
	if c.DryRun {
		return c.CheckAlterCluster(ctx)
	}
	// The coordinator epoch is -1 before the first marker. Epoch 0 cannot fence a coordinator.
	written, err := c.WriteTxnMarkers(ctx, kadm.TxnMarkers{
		ProducerID:       t.ProducerID,
		ProducerEpoch:    t.ProducerEpoch,
		CoordinatorEpoch: max(t.coordinatorEpoch, 0),
		Topics:           set,
	})
	written.EachPartition(func(r kadm.TxnMarkersPartitionResponse) { err = cmp.Or(err, r.Err) })
	if err != nil {
		return err
	}
	open, err = find()
	if len(open) > 0 {
		return Errorf(ErrRejected,
			"the transaction at offset %d of %s-%d is still open; in a mirror topic, abort it in the source cluster",
			startOffset, topic, partition)
	}
	return err
}
