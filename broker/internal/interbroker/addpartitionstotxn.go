package interbroker

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/txncoord"
)

// PartitionAdder sends AddPartitionsToTxn to transaction coordinators on behalf of producers that
// write to this broker's partitions (KIP-890). It corresponds to Apache Kafka's
// AddPartitionsToTxnManager.
type PartitionAdder struct {
	opts         Options
	transactions *txncoord.Service
	sender       *batchSender[*pendingAddPartitions]
}

// NewPartitionAdder returns a PartitionAdder that calls local when this broker is the coordinator.
func NewPartitionAdder(opts Options, local *txncoord.Service) *PartitionAdder {
	return &PartitionAdder{
		opts,
		local,
		newBatchSender(opts, "AddPartitionsManager-client-"+strconv.Itoa(int(opts.NodeID)), sendAddPartitionsBatch),
	}
}

// Apply is a metadata.Subscriber. It fails pending requests to fenced or restarted brokers.
func (a *PartitionAdder) Apply(image *metadata.Image, delta *metadata.Delta) {
	a.sender.Apply(image, delta)
}

// Close cancels pending requests and waits for the sender goroutines to exit.
func (a *PartitionAdder) Close() { a.sender.close() }

// partitionErrors holds the error of each partition that could not be added or verified.
type partitionErrors = map[txncoord.TopicPartition]*kerr.Error

// pendingAddPartitions is a request that is queued for, or in flight to, a remote coordinator.
type pendingAddPartitions struct {
	txncoord.AddPartitionsRequest
	result chan partitionErrors // Buffered, so that the sender never blocks.
}

// initialAddPartitionsBackoff is the delay before the first AddPartitionsToTxn retry. It is roughly
// the time it takes to write the previous transaction's markers.
const initialAddPartitionsBackoff = 2 * time.Millisecond

// AddPartitions adds partitions to a transaction, or verifies them, and returns the errors by
// partition. A remote coordinator does not wait for the producer's previous transaction to
// complete, since that would delay the other producers in the batch. CONCURRENT_TRANSACTIONS is
// therefore retried here, with backoff.
func (a *PartitionAdder) AddPartitions(ctx context.Context, r txncoord.AddPartitionsRequest) partitionErrors {
	image := a.opts.Image()
	t := image.TopicByName(txncoord.Topic)
	partition := a.transactions.PartitionFor(r.TransactionalID)
	if t == nil || int(partition) >= len(t.Partitions) || t.Partitions[partition].Leader == -1 {
		return errorForAllPartitions(r.Partitions, kerr.CoordinatorNotAvailable)
	}
	coordinator := t.Partitions[partition].Leader
	if coordinator == a.opts.NodeID {
		return a.addViaLocalCoordinator(ctx, r)
	}
	return a.sendWithRetry(ctx, r, func() partitionErrors { return a.addViaRemoteCoordinator(ctx, coordinator, r) })
}

// sendWithRetry calls send and retries CONCURRENT_TRANSACTIONS with exponential backoff, for up to
// add.partitions.to.txn.retry.backoff.max.ms. Verify-only requests are not retried.
func (a *PartitionAdder) sendWithRetry(
	ctx context.Context, r txncoord.AddPartitionsRequest, send func() partitionErrors,
) partitionErrors {
	maxBackoff := config.Get(a.opts.Config, config.AddPartitionsRetryBackoffMs)
	deadline := a.opts.Clock.Now().Add(config.Get(a.opts.Config, config.AddPartitionsRetryBackoffMaxMs))
	for backoff := min(initialAddPartitionsBackoff, maxBackoff); ; backoff = min(2*backoff, maxBackoff) {
		errs := send()
		if r.VerifyOnly ||
			len(errs) == 0 ||
			!a.opts.Clock.Now().Before(deadline) ||
			errs[r.Partitions[0]] != kerr.ConcurrentTransactions {
			return errs
		}
		timer := a.opts.Clock.NewTimer(backoff)
		select {
		case <-timer.C():
		case <-ctx.Done():
			timer.Stop()
			return errs
		}
	}
}

func (a *PartitionAdder) addViaLocalCoordinator(ctx context.Context, r txncoord.AddPartitionsRequest) partitionErrors {
	added, e := txncoord.Wait[txncoord.AddPartitionsResult](ctx, a.transactions.AddPartitions(r))
	if e == nil {
		e = added.Code
	}
	if e != nil {
		return errorForAllPartitions(r.Partitions, e)
	}
	return errorForAllPartitions(slices.Collect(maps.Keys(added.Missing)), kerr.TransactionAbortable)
}

func (a *PartitionAdder) addViaRemoteCoordinator(
	ctx context.Context, coordinator int32, r txncoord.AddPartitionsRequest,
) partitionErrors {
	sent := &pendingAddPartitions{r, make(chan partitionErrors, 1)}
	if err := a.sender.enqueue(coordinator, sent); err != nil {
		return errorForAllPartitions(r.Partitions, kerr.CoordinatorNotAvailable)
	}
	select {
	case errs := <-sent.result:
		return errs
	case <-ctx.Done():
		return errorForAllPartitions(r.Partitions, kerr.NetworkException)
	}
}

func errorForAllPartitions(partitions []txncoord.TopicPartition, e *kerr.Error) partitionErrors {
	if len(partitions) == 0 {
		return nil
	}
	errs := make(partitionErrors, len(partitions))
	for _, tp := range partitions {
		errs[tp] = e
	}
	return errs
}

// sendAddPartitionsBatch sends one AddPartitionsToTxn request and returns the entries that did not
// fit. It includes each transactional ID at most once, because results are matched by that ID.
func sendAddPartitionsBatch(
	roundTrip roundTripFunc, queued []*pendingAddPartitions,
) (remaining []*pendingAddPartitions) {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Version = 5
	sent := map[string]*pendingAddPartitions{}
	partitions := 0
	for _, pending := range queued {
		exceedsLimit := len(sent) > 0 && partitions+len(pending.Partitions) > maxPartitionsPerRequest
		if sent[pending.TransactionalID] != nil || exceedsLimit {
			remaining = append(remaining, pending)
			continue
		}
		sent[pending.TransactionalID] = pending
		partitions += len(pending.Partitions)
		req.Transactions = append(req.Transactions, pending.requestEntry())
	}
	rawResp, err := roundTrip(req)
	if err == nil {
		resp := rawResp.(*kmsg.AddPartitionsToTxnResponse)
		for i := range resp.Transactions {
			t := &resp.Transactions[i]
			if pending := sent[t.TransactionalID]; pending != nil && resp.ErrorCode == 0 {
				delete(sent, t.TransactionalID)
				pending.result <- errorsFromResponse(t)
			}
		}
	}
	for _, pending := range sent {
		pending.result <- errorForAllPartitions(pending.Partitions, kerr.NetworkException)
	}
	return remaining
}

func errorsFromResponse(t *kmsg.AddPartitionsToTxnResponseTransaction) partitionErrors {
	errs := partitionErrors{}
	for _, topic := range t.Topics {
		for _, p := range topic.Partitions {
			if p.ErrorCode != 0 {
				errs[txncoord.TopicPartition{Topic: topic.Topic, Partition: p.Partition}] = kerr.TypedErrorForCode(
					p.ErrorCode,
				)
			}
		}
	}
	return errs
}

func (pending *pendingAddPartitions) requestEntry() kmsg.AddPartitionsToTxnRequestTransaction {
	entry := kmsg.NewAddPartitionsToTxnRequestTransaction()
	entry.TransactionalID = pending.TransactionalID
	entry.ProducerID = pending.ProducerID
	entry.ProducerEpoch = pending.Epoch
	entry.VerifyOnly = pending.VerifyOnly
	for topic, partitions := range groupByTopic(pending.Partitions) {
		entry.Topics = append(entry.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{
			Topic:      topic,
			Partitions: partitions,
		})
	}
	return entry
}

// groupByTopic returns the partition numbers grouped by topic name.
func groupByTopic(partitions []txncoord.TopicPartition) map[string][]int32 {
	topics := map[string][]int32{}
	for _, tp := range partitions {
		topics[tp.Topic] = append(topics[tp.Topic], tp.Partition)
	}
	return topics
}
