package testapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

const (
	// maxSeedBatchBytes limits a batch of several records, if max.message.bytes is not lower.
	maxSeedBatchBytes = 512 << 10
	// recordOverheadBytes exceeds what a batch needs for a record or header besides its key and value.
	recordOverheadBytes = 32
	// produceTimeout is the time after which a batch is sent again, possibly to a new leader.
	produceTimeout = time.Second
)

// seedQueue holds the records of a partition that are not yet written.
type seedQueue struct {
	partition int32
	records   []*Record
	sequence  int32 // Of the first record.
	// batchRecords is the length of the first batch, or 0 before it is sent. A retry must repeat the same batch.
	batchRecords int
	// spare is the memory of the last written batch. The broker may still use that of a failed request.
	spare []byte
	err   error // Of the latest round.
}

// producePartitions writes the records in rounds. A round has one request for each leader, with the next batch of each
// partition, so that the partitions share their syncs.
func (p *seedProducer) producePartitions(ctx context.Context, byPartition map[int32][]*Record) error {
	var queues []*seedQueue
	for _, partition := range slices.Sorted(maps.Keys(byPartition)) {
		queues = append(queues, &seedQueue{partition: partition, records: byPartition[partition]})
	}
	builders := map[int32]*protocol.Builder{} // By leader.
	for len(queues) > 0 {
		err := await(ctx, "the write to "+p.topic, func() (err error) {
			p.produceRound(ctx, queues, builders)
			for _, q := range queues {
				if q.err != nil && !errors.As(q.err, new(unavailableError)) {
					return q.err
				}
				err = cmp.Or(err, q.err)
			}
			queues = slices.DeleteFunc(queues, func(q *seedQueue) bool { return len(q.records) == 0 })
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// produceRound sends the next batch of each queue, and sets its error.
func (p *seedProducer) produceRound(ctx context.Context, queues []*seedQueue, builders map[int32]*protocol.Builder) {
	byLeader, leaders := map[int32][]*seedQueue{}, map[int32]node{}
	for _, q := range queues {
		var leader replica
		if leader, q.err = p.findLeader(q.partition); q.err != nil {
			continue
		}
		if q.batchRecords == 0 {
			q.batchRecords = countBatchRecords(q.records, int(leader.MaxMessageBytes()))
		}
		id := leader.broker.ID
		byLeader[id], leaders[id] = append(byLeader[id], q), leader.broker
	}
	var wg sync.WaitGroup
	for id, led := range byLeader {
		builder := cmp.Or(builders[id], new(protocol.Builder))
		builders[id] = builder
		wg.Go(func() {
			if err := p.produceBatches(ctx, leaders[id], led, builder); err != nil {
				for _, q := range led {
					q.err = err
				}
			}
		})
	}
	wg.Wait()
}

func (p *seedProducer) findLeader(partition int32) (replica, error) {
	topic, err := p.kit.latestTopic(p.topic)
	if err != nil {
		return replica{}, err
	}
	if int(partition) >= len(topic.Partitions) {
		return replica{}, conflictError(fmt.Sprintf("topic %q was replaced while it was being seeded", p.topic))
	}
	return p.kit.leaderReplica(topic, partition)
}

// countBatchRecords returns how many of the first records fit in a batch. The result is at least 1.
func countBatchRecords(records []*Record, maxMessageBytes int) int {
	size := protocol.BatchHeaderSize
	for i, r := range records {
		size += r.size()
		if i > 0 && size > min(maxMessageBytes, maxSeedBatchBytes) {
			return i
		}
	}
	return len(records)
}

// produceBatches sends one request with the first batch of each queue. It returns the error of the whole request.
func (p *seedProducer) produceBatches(
	ctx context.Context, leader node, queues []*seedQueue, builder *protocol.Builder,
) error {
	batches := make([]kmsg.ProduceRequestTopicPartition, len(queues))
	for i, q := range queues {
		batch, err := p.buildBatch(q, builder)
		if err != nil {
			return err
		}
		batches[i].Partition, batches[i].Records = q.partition, batch
	}
	req := &kmsg.ProduceRequest{
		Version: 11, TransactionID: p.transactionalID, Acks: -1, TimeoutMillis: int32(produceTimeout.Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{{Topic: p.topic, Partitions: slices.Clone(batches)}},
	}
	resp, err := req.RequestWith(ctx, leader.client())
	if err != nil {
		return err
	}
	for i, q := range queues { // The response has the order of the request.
		if q.err = q.advance(p.topic, &resp.Topics[0].Partitions[i]); q.err == nil {
			q.spare = batches[i].Records
		}
	}
	return nil
}

func (p *seedProducer) buildBatch(q *seedQueue, builder *protocol.Builder) ([]byte, error) {
	builder.Reset(protocol.BuilderOptions{
		ProducerID: p.id, ProducerEpoch: p.epoch, BaseSequence: q.sequence, Transactional: p.transactionalID != nil,
	})
	for _, r := range q.records[:q.batchRecords] {
		var headers []protocol.RecordHeader
		for _, h := range r.Headers {
			headers = append(headers, protocol.RecordHeader{Key: h.Key, Value: h.Value.bytes()})
		}
		builder.Append(r.TimestampMs, r.Key.bytes(), r.Value.bytes(), headers)
	}
	buffer := q.spare[:0]
	q.spare = nil
	return builder.AppendTo(buffer)
}

// advance sets the offsets of the first batch and removes it, unless its result is an error.
func (q *seedQueue) advance(topic string, result *kmsg.ProduceResponseTopicPartition) error {
	message := result.ErrorMessage
	if len(result.ErrorRecords) > 0 {
		message = cmp.Or(result.ErrorRecords[0].ErrorMessage, message)
	}
	err := responseError(fmt.Sprintf("failed to write to %s-%d", topic, q.partition), result.ErrorCode, message)
	if result.ErrorCode == kerr.CorruptMessage.Code { // The same batch would fail again.
		return conflictError(err.Error())
	}
	if err != nil {
		return err
	}
	for i, r := range q.records[:q.batchRecords] {
		r.Offset = result.BaseOffset + int64(i)
		if result.LogAppendTime > 0 {
			r.TimestampMs = result.LogAppendTime
		}
	}
	q.records, q.sequence, q.batchRecords = q.records[q.batchRecords:], q.sequence+int32(q.batchRecords), 0
	return nil
}
