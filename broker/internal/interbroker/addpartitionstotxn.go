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
	"minikafka/metadata"
	"minikafka/txncoord"
)

// PartitionAdder asks the coordinators of transactions for producers that write on this broker's partitions.
type PartitionAdder struct {
	opts         Options
	transactions *txncoord.Service
	nodes        *nodeSenders[*sentAdd]
}

// NewPartitionAdder returns a PartitionAdder that calls local when this broker is the coordinator.
func NewPartitionAdder(opts Options, local *txncoord.Service) *PartitionAdder {
	return &PartitionAdder{opts, local, newNodeSenders(opts, "AddPartitionsManager-client-"+strconv.Itoa(int(opts.NodeID)), exchangeAdds)}
}

// Apply is a metadata.Subscriber. It fails pending requests to fenced or restarted brokers.
func (a *PartitionAdder) Apply(image *metadata.Image, delta *metadata.Delta) {
	a.nodes.Apply(image, delta)
}

// Close cancels pending requests and waits for the sender goroutines to exit.
func (a *PartitionAdder) Close() { a.nodes.close() }

// refusals are why partitions may not be written to.
type refusals = map[txncoord.TopicPartition]*kerr.Error

// sentAdd waits for another broker's answer.
type sentAdd struct {
	txncoord.Add
	answer chan refusals // one slot
}

// firstAddPause is about what the markers of a transaction take.
const firstAddPause = 2 * time.Millisecond

// AddPartitions implements handlers.Adding. Another broker does not wait until the transaction before has ended, as that would
// hold up other producers' answers: it is asked again for a while.
func (a *PartitionAdder) AddPartitions(ctx context.Context, r txncoord.Add) refusals {
	image := a.opts.Image()
	t, partition := image.TopicByName(txncoord.Topic), a.transactions.PartitionFor(r.TransactionalID)
	if t == nil || int(partition) >= len(t.Partitions) || t.Partitions[partition].Leader == -1 {
		return refuseAll(r.Partitions, kerr.CoordinatorNotAvailable)
	}
	coordinator := t.Partitions[partition].Leader
	if coordinator == a.opts.NodeID {
		return a.addHere(ctx, r)
	}
	longest := config.Get(a.opts.Config, config.AddPartitionsRetryBackoffMs)
	until := a.opts.Clock.Now().Add(config.Get(a.opts.Config, config.AddPartitionsRetryBackoffMaxMs))
	for pause := firstAddPause; ; pause *= 2 {
		refused := a.ask(ctx, coordinator, r)
		if r.VerifyOnly || len(refused) == 0 || !a.opts.Clock.Now().Before(until) || refused[r.Partitions[0]] != kerr.ConcurrentTransactions {
			return refused
		}
		timer := a.opts.Clock.NewTimer(min(pause, longest))
		select {
		case <-timer.C():
		case <-ctx.Done():
			timer.Stop()
			return refused
		}
	}
}

func (a *PartitionAdder) addHere(ctx context.Context, r txncoord.Add) refusals {
	added, e := txncoord.Wait[txncoord.Added](ctx, a.transactions.AddPartitions(r))
	if e == nil {
		e = added.Code
	}
	if e != nil {
		return refuseAll(r.Partitions, e)
	}
	return refuseAll(slices.Collect(maps.Keys(added.Missing)), kerr.TransactionAbortable)
}

func (a *PartitionAdder) ask(ctx context.Context, coordinator int32, r txncoord.Add) refusals {
	sent := &sentAdd{r, make(chan refusals, 1)}
	if err := a.nodes.send(coordinator, sent); err != nil {
		return refuseAll(r.Partitions, kerr.CoordinatorNotAvailable)
	}
	select {
	case refused := <-sent.answer:
		return refused
	case <-ctx.Done():
		return refuseAll(r.Partitions, kerr.NetworkException)
	}
}

func refuseAll(partitions []txncoord.TopicPartition, e *kerr.Error) refusals {
	if len(partitions) == 0 {
		return nil
	}
	refused := make(refusals, len(partitions))
	for _, tp := range partitions {
		refused[tp] = e
	}
	return refused
}

// exchangeAdds asks for each transactional id once: answers are known by it.
func exchangeAdds(ask askNode, waiting []*sentAdd) (rest []*sentAdd) {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Version = 5
	sent, partitions := map[string]*sentAdd{}, 0
	for _, one := range waiting {
		if sent[one.TransactionalID] != nil || len(sent) > 0 && partitions+len(one.Partitions) > maxSentPartitions {
			rest = append(rest, one)
			continue
		}
		sent[one.TransactionalID] = one
		partitions += len(one.Partitions)
		req.Transactions = append(req.Transactions, one.row())
	}
	answered, err := ask(req)
	if err == nil {
		resp := answered.(*kmsg.AddPartitionsToTxnResponse)
		for i := range resp.Transactions {
			t := &resp.Transactions[i]
			if one := sent[t.TransactionalID]; one != nil && resp.ErrorCode == 0 {
				delete(sent, t.TransactionalID)
				one.answer <- refusedIn(t)
			}
		}
	}
	for _, one := range sent {
		one.answer <- refuseAll(one.Partitions, kerr.NetworkException)
	}
	return rest
}

func refusedIn(t *kmsg.AddPartitionsToTxnResponseTransaction) refusals {
	refused := refusals{}
	for _, topic := range t.Topics {
		for _, p := range topic.Partitions {
			if p.ErrorCode != 0 {
				refused[txncoord.TopicPartition{Topic: topic.Topic, Partition: p.Partition}] = kerr.TypedErrorForCode(p.ErrorCode)
			}
		}
	}
	return refused
}

func (one *sentAdd) row() kmsg.AddPartitionsToTxnRequestTransaction {
	row := kmsg.NewAddPartitionsToTxnRequestTransaction()
	row.TransactionalID, row.ProducerID, row.ProducerEpoch, row.VerifyOnly = one.TransactionalID, one.ProducerID, one.Epoch, one.VerifyOnly
	for topic, partitions := range byTopic(one.Partitions) {
		row.Topics = append(row.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: topic, Partitions: partitions})
	}
	return row
}

// byTopic gathers partitions by their topics.
func byTopic(partitions []txncoord.TopicPartition) map[string][]int32 {
	topics := map[string][]int32{}
	for _, tp := range partitions {
		topics[tp.Topic] = append(topics[tp.Topic], tp.Partition)
	}
	return topics
}
