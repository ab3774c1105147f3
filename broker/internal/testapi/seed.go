package testapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/groupcoord"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/topics"
	"minikafka/records/recordwriter"
)

const (
	commitTransaction = "commit"
	abortTransaction  = "abort"

	// abortTimeout limits the cleanup after a failed transaction.
	abortTimeout = time.Second
)

// Seed produces records with acks=all, and returns them in the same order with their partitions and
// offsets. It creates a missing topic with num.partitions, or with as many as the records need. After an
// error, some of the records may have been written, unless they are part of a transaction.
func (k *Kit) Seed(ctx context.Context, req SeedRequest) (RecordList, error) {
	if err := req.validate(); err != nil {
		return RecordList{}, err
	}
	records, err := k.encodeRecords(ctx, req)
	if err != nil {
		return RecordList{}, err
	}
	topic, err := k.ensureSeededTopic(ctx, req)
	if err != nil {
		return RecordList{}, err
	}
	byPartition, err := assignPartitions(topic, req.Records, records)
	if err != nil {
		return RecordList{}, err
	}

	// A new producer for each call has no state that a reset could invalidate.
	p := &seedProducer{kit: k, topic: req.Topic}
	receipt := &seedReceipt{topic: req.Topic, ends: map[groupcoord.Partition]int64{}, before: k.readTraffic()}
	if req.Transaction == "" {
		err = p.produceAll(ctx, byPartition)
	} else {
		err = p.produceInTransaction(ctx, byPartition, req.Transaction == commitTransaction)
	}
	if err == nil && len(records) > 0 && req.Transaction != abortTransaction {
		for partition, written := range byPartition {
			receipt.ends[groupcoord.Partition{Topic: req.Topic, Index: partition}] = written[len(written)-1].Offset + 1
		}
		k.lastSeed.Store(receipt)
	}
	return RecordList{records}, err
}

// encodeRecords returns the records of req without offsets, and with only the partitions that req names.
func (k *Kit) encodeRecords(ctx context.Context, req SeedRequest) ([]Record, error) {
	encoding := recordwriter.Encoding{FindSchema: k.newSchemaCodec().findSeeded(ctx, req.Topic)}
	now := time.Now()
	records := make([]Record, len(req.Records))
	fields := make([]Data, 0, 2*len(records)) // The keys and the values share one allocation.
	toData := func(b []byte) *Data {
		if b == nil || len(fields) == cap(fields) {
			return newData(b)
		}
		fields = append(fields, Data{Bytes: b})
		return &fields[len(fields)-1]
	}
	var out kgo.Record
	for i, requested := range req.Records {
		out = kgo.Record{Topic: req.Topic}
		if err := encoding.Encode(requested, &out); err != nil {
			return nil, fmt.Errorf("record %d: %w", i, asInvalid(err))
		}
		if out.Timestamp.IsZero() {
			out.Timestamp = now
		}
		records[i] = toRecord(&out, toData)
		records[i].Key.describe(requested.Key)
		records[i].Value.describe(requested.Value)
	}
	return records, nil
}

// asInvalid gives an error without a status that of an invalid request.
func asInvalid(err error) error {
	if httpStatus(err) == http.StatusInternalServerError {
		return invalidError(err.Error())
	}
	return err
}

func (k *Kit) ensureSeededTopic(ctx context.Context, req SeedRequest) (*metadata.Topic, error) {
	partitions := int32(brokerDefault)
	if n, err := k.latestBroker(); err == nil {
		defaultCount := config.Get(n.Handlers.Config(), config.NumPartitions)
		for _, r := range req.Records {
			if r.Partition >= max(partitions, defaultCount) {
				partitions = r.Partition + 1
			}
		}
	}
	image, err := k.ensureTopic(ctx, req.Topic, partitions, nil)
	if err != nil {
		return nil, err
	}
	return image.TopicByName(req.Topic), nil
}

// assignPartitions sets the partition of each record as the requested record at the same index says, and
// returns the records of each partition in order.
func assignPartitions(topic *metadata.Topic, requested seedRecords, records []Record) (map[int32][]*Record, error) {
	count := len(topic.Partitions)
	byPartition := map[int32][]*Record{}
	for i := range records {
		r := &records[i]
		if !requested[i].HasPartition && r.Key != nil {
			r.Partition = int32(recordwriter.Murmur2Partition(r.Key.Bytes, count))
		}
		if int(r.Partition) >= count {
			return nil, conflictError(fmt.Sprintf("record %d: partition %d does not exist; topic %q has %s",
				i, r.Partition, topic.Name, humanize.Count(count, "partition")))
		}
		byPartition[r.Partition] = append(byPartition[r.Partition], r)
	}
	return byPartition, nil
}

// seedProducer is an idempotent producer for one call of Seed, so that a retry after a leader change
// writes no duplicate. It uses the request versions from before KIP-890, which every
// transaction.version accepts.
type seedProducer struct {
	kit             *Kit
	topic           string
	transactionalID *string // Nil without a transaction.
	id              int64
	epoch           int16
}

// produceAll writes the records outside a transaction, and sets their offsets.
func (p *seedProducer) produceAll(ctx context.Context, byPartition map[int32][]*Record) error {
	if err := await(ctx, "a producer ID", func() error { return p.initProducerID(ctx) }); err != nil {
		return err
	}
	return p.producePartitions(ctx, byPartition)
}

// produceInTransaction is like produceAll for one transaction. It returns once the markers are written.
func (p *seedProducer) produceInTransaction(ctx context.Context, byPartition map[int32][]*Record, commit bool) error {
	p.transactionalID = new(activity.SetupClientID + "-" + rand.Text()[:8])
	if err := await(ctx, "a producer ID", func() error { return p.initProducerID(ctx) }); err != nil {
		return err
	}
	partitions := slices.Sorted(maps.Keys(byPartition))
	err := await(ctx, "the start of the transaction", func() error { return p.addPartitions(ctx, partitions) })
	if err == nil {
		err = p.producePartitions(ctx, byPartition)
	}
	if err != nil {
		// An open transaction would block read_committed consumers until it expires.
		abortCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = p.endTransaction(abortCtx, false /* commit */) // The first error says more.
		return err
	}
	return p.endTransaction(ctx, commit)
}

// coordinator returns the transaction coordinator, or any broker for a producer without a transaction.
func (p *seedProducer) coordinator(ctx context.Context) (node, error) {
	n, err := p.kit.latestBroker()
	if err != nil || p.transactionalID == nil {
		return n, err
	}
	if n.Cluster.Image().TopicByName(topics.TransactionState) == nil {
		req := kmsg.NewPtrFindCoordinatorRequest() // It creates the topic.
		req.Version = 3
		req.CoordinatorType = 1 // A transaction.
		req.CoordinatorKey = *p.transactionalID
		if _, err := req.RequestWith(ctx, n.client()); err != nil {
			return node{}, err
		}
	}
	n, err = p.kit.coordinatorOf(topics.TransactionState, func(n node) int32 {
		return n.Handlers.Transactions.PartitionFor(*p.transactionalID)
	})
	return n, awaitMissingTopic(err)
}

func (p *seedProducer) initProducerID(ctx context.Context) error {
	n, err := p.coordinator(ctx)
	if err != nil {
		return err
	}
	timeout := min(time.Minute, config.Get(n.Handlers.Config(), config.TransactionMaxTimeoutMs))
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version = 4
	req.TransactionalID = p.transactionalID
	req.TransactionTimeoutMillis = int32(timeout.Milliseconds())
	resp, err := req.RequestWith(ctx, n.client())
	if err != nil {
		return err
	}
	p.id = resp.ProducerID
	p.epoch = resp.ProducerEpoch
	return responseError("failed to get a producer ID", resp.ErrorCode, nil, kerr.ConcurrentTransactions)
}

func (p *seedProducer) addPartitions(ctx context.Context, partitions []int32) error {
	n, err := p.coordinator(ctx)
	if err != nil {
		return err
	}
	req := &kmsg.AddPartitionsToTxnRequest{
		Version: 3, TransactionalID: *p.transactionalID, ProducerID: p.id, ProducerEpoch: p.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: p.topic, Partitions: partitions}},
	}
	resp, err := req.RequestWith(ctx, n.client())
	if err != nil {
		return err
	}
	for _, result := range resp.Topics[0].Partitions {
		err = cmp.Or(err, responseError("failed to start the transaction", result.ErrorCode, nil,
			kerr.ConcurrentTransactions, kerr.OperationNotAttempted))
	}
	return err
}

// endTransaction commits or aborts, and waits for the markers.
func (p *seedProducer) endTransaction(ctx context.Context, commit bool) error {
	err := await(ctx, "the end of the transaction", func() error {
		n, err := p.coordinator(ctx)
		if err != nil {
			return err
		}
		req := &kmsg.EndTxnRequest{
			Version: 3, TransactionalID: *p.transactionalID, ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit,
		}
		resp, err := req.RequestWith(ctx, n.client())
		if err != nil {
			return err
		}
		return responseError("failed to end the transaction", resp.ErrorCode, nil, kerr.ConcurrentTransactions)
	})
	if err != nil {
		return err
	}
	return await(ctx, "the transaction markers", func() error { return p.kit.checkMarkersWritten(ctx, []int64{p.id}) })
}
