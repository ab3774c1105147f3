package handlers

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/replication"
	"minikafka/txncoord"
)

// Produce v3-v13, advertised from 0 (KAFKA-18659). The order of checks is Kafka's: transactional id (the
// whole request); per partition topic id or name, framing, then acks, the topic's being internal, the
// transaction, and what the partition says. acks=0 has no answer: an error closes the connection.

// adminClientID may produce to internal topics, as in Kafka.
const adminClientID = "__admin_client"

// pendingCommit is a partition of an acks=-1 request that is appended but not committed.
type pendingCommit struct {
	partition   *replication.Partition
	answer      *kmsg.ProduceResponseTopicPartition
	lastOffset  int64
	leaderEpoch int32
}

// produceCall is one Produce request under way. It has no part in the request's bytes.
type produceCall struct {
	h        *Handlers
	request  *Request
	resp     *kmsg.ProduceResponse
	version  int16
	acks     int16
	from     place
	woken    *replication.Woken
	image    *metadata.Image
	internal bool // internal topics are allowed
	pending  []pendingCommit
	failed   error                              // the first error, for acks=0
	refused  error                              // of the whole request
	joined   map[txncoord.TopicPartition]joined // of a transactional request
	expands  *protocol.Decompression            // nil until a batch is compressed
}

func (h *Handlers) produce(ctx context.Context, r *Request, req *kmsg.ProduceRequest) Answer {
	c := produceCall{
		h: h, request: r, resp: newProduceResponse(req), version: req.Version, acks: req.Acks,
		from: r.place(), woken: r.Woken, image: h.Image(), internal: r.ClientID == adminClientID,
	}
	switch {
	case req.TransactionID == nil && hasTransactionalRecords(req),
		req.TransactionID != nil && r.guard != nil && hasTransactionalRecords(req) && !r.Allow(opWrite, onTransactionalID, *req.TransactionID):
		c.refused = ErrTransactionalID
	case req.TransactionID != nil:
		c.joinTransaction(ctx, req)
	}
	for t := range req.Topics {
		topic, err := c.topic(&c.resp.Topics[t])
		if c.refused != nil {
			err = c.refused
		}
		for p := range req.Topics[t].Partitions {
			row, rowErr := &c.resp.Topics[t].Partitions[p], err
			if err == nil {
				rowErr = c.partition(topic, req.Topics[t].Partitions[p].Records, row)
			}
			if rowErr != nil {
				c.fail(row, rowErr)
			}
		}
	}
	c.endpoints()
	c.resp.Topics = slices.DeleteFunc(c.resp.Topics, func(t kmsg.ProduceResponseTopic) bool { return len(t.Partitions) == 0 })
	wait := r.produced()
	switch {
	case req.Acks == 0 && c.failed != nil:
		return Answer{Close: c.failed}
	case req.Acks == 0:
		return Answer{Wait: wait}
	case len(c.pending) > 0:
		return Answer{Delayed: c.delayed(time.Duration(req.TimeoutMillis) * time.Millisecond), Wait: wait}
	}
	return Answer{Now: c.resp, Wait: wait}
}

// newProduceResponse has a row for each partition of the request, in its order, as Kafka's rows are
// before anything is known.
func newProduceResponse(req *kmsg.ProduceRequest) *kmsg.ProduceResponse {
	a := new(struct { // the usual answer is one allocation
		resp  kmsg.ProduceResponse
		topic [1]kmsg.ProduceResponseTopic
		row   [1]kmsg.ProduceResponseTopicPartition
	})
	resp := &a.resp
	resp.Version, resp.Topics = req.Version, roomFor(len(req.Topics), &a.topic)[:len(req.Topics)]
	for t := range req.Topics {
		from, to := &req.Topics[t], &resp.Topics[t]
		to.Topic, to.TopicID = from.Topic, from.TopicID
		if n := len(from.Partitions); t == 0 {
			to.Partitions = roomFor(n, &a.row)[:n]
		} else {
			to.Partitions = make([]kmsg.ProduceResponseTopicPartition, n)
		}
		for p := range from.Partitions {
			to.Partitions[p].Default()
			to.Partitions[p].Partition = from.Partitions[p].Partition
			to.Partitions[p].BaseOffset = -1
		}
	}
	return resp
}

// hasTransactionalRecords looks at the first batch of each partition.
func hasTransactionalRecords(req *kmsg.ProduceRequest) bool {
	for t := range req.Topics {
		for p := range req.Topics[t].Partitions {
			b, _, err := protocol.NextBatch(req.Topics[t].Partitions[p].Records)
			if err == nil && b.IsTransactional() {
				return true
			}
		}
	}
	return false
}

// topic is a topic of the request, which from v13 on is asked for by id.
func (c *produceCall) topic(t *kmsg.ProduceResponseTopic) (*metadata.Topic, error) {
	if c.version < 13 {
		return c.request.topic(opWrite, c.image, t.Topic)
	}
	return c.request.topicByID(opWrite, c.image, t.TopicID)
}

// partition appends one partition's records and fills its row. An error is the row's.
func (c *produceCall) partition(topic *metadata.Topic, records []byte, row *kmsg.ProduceResponseTopicPartition) error {
	if err := partitionOf(topic, nil, row.Partition); err != nil {
		return err
	}
	name := topic.Name
	batch, err := protocol.OnlyBatch(records, c.version)
	switch {
	case err != nil:
		row.ErrorMessage = framingMessage(err)
		return err
	case c.acks < -1 || c.acks > 1:
		return ErrInvalidAcks
	case isInternal(name) && !c.internal:
		return ErrInternalTopic
	}
	partition := c.h.Partitions.Partition(name, row.Partition)
	switch {
	case partition == nil:
		return replication.ErrNotLeader
	case c.version >= 13 && partition.TopicID() != topic.ID: // it was deleted, and made again
		return ErrUnknownTopicID
	}
	if c.expands == nil && batch.Codec() != protocol.CodecNone {
		c.expands = protocol.NewDecompression(c.request.Size)
	}
	r := replication.AppendRequest{Batch: records, Acks: c.acks, ProduceVersion: c.version, Woken: c.woken, Decompression: c.expands}
	if batch.IsTransactional() {
		joined := c.joinedTo(txncoord.TopicPartition{Topic: name, Partition: row.Partition}, partition)
		if errors.Is(joined.err, errNotAdded) {
			row.ErrorMessage = kmsg.StringPtr(notAddedText)
		}
		if joined.err != nil {
			return joined.err
		}
		r.Verification, r.TransactionV2 = joined.verification, c.version >= produceAdds
	}
	result, err := partition.Append(r)
	if err != nil {
		if tellsLogStart(err) {
			row.LogStartOffset, _, _, _ = partition.Offsets()
			partition.Count(replication.FailedProduces, 1) // as Apache Kafka, which counts what it cannot explain by the cluster's state
		}
		if errors.Is(err, protocol.ErrTooLarge) {
			partition.Count(replication.BytesRejected, int64(len(records)))
		}
		return err
	}
	row.BaseOffset, row.LogAppendTime, row.LogStartOffset = result.FirstOffset, result.LogAppendTime, result.LogStartOffset
	if c.acks != -1 {
		return nil
	}
	done, err := partition.Committed(result.LastOffset, result.LeaderEpoch)
	if !done {
		c.pending = append(c.pending, pendingCommit{partition, row, result.LastOffset, result.LeaderEpoch})
	}
	return err
}

// framingMessage is Kafka's text of a batch that cannot even be framed; other errors of the framing have
// none.
func framingMessage(err error) *string {
	text, found := strings.CutPrefix(err.Error(), protocol.ErrCorrupt.Error()+": ")
	if !found || text == "" {
		return nil
	}
	text = strings.ToUpper(text[:1]) + text[1:]
	return &text
}

// tellsLogStart: Kafka fills the log start offset beside errors of the records' contents, sequences and
// the ISR, and leaves -1 beside those that it knows before.
func tellsLogStart(err error) bool {
	for _, known := range []error{
		protocol.ErrCorrupt, protocol.ErrTooLarge, protocol.ErrUnsupportedCodec, logstore.ErrRecordListTooBig,
		logstore.ErrStorage, logstore.ErrNoRoom, replication.ErrNotLeader, replication.ErrUnknownPartition,
	} {
		if errors.Is(err, known) {
			return false
		}
	}
	return true
}

// fail fills a row with an error.
func (c *produceCall) fail(to *kmsg.ProduceResponseTopicPartition, err error) {
	if c.failed == nil {
		c.failed = err
	}
	to.ErrorCode = c.h.codeOf(err, kmsg.Produce, c.version)
	var records *protocol.RecordErrors
	if !errors.As(err, &records) {
		return
	}
	to.ErrorMessage = &records.Message
	to.ErrorRecords = make([]kmsg.ProduceResponseTopicPartitionErrorRecord, len(records.Records))
	for i := range records.Records {
		to.ErrorRecords[i].RelativeOffset = records.Records[i].Index
		if records.Records[i].Message != "" {
			to.ErrorRecords[i].ErrorMessage = &records.Records[i].Message
		}
	}
}

// endpoints tells clients of v10 on who leads instead (KIP-951).
func (c *produceCall) endpoints() {
	if c.version < 10 || c.failed == nil {
		return
	}
	image := c.h.Image() // not the one of when the records came: the leader may have changed while they waited
	for t := range c.resp.Topics {
		name := c.resp.Topics[t].Topic
		if c.version >= 13 {
			name = ""
			if known := c.image.TopicByID(c.resp.Topics[t].TopicID); known != nil {
				name = known.Name
			}
		}
		for p := range c.resp.Topics[t].Partitions {
			row := &c.resp.Topics[t].Partitions[p]
			if row.ErrorCode != kerr.NotLeaderForPartition.Code {
				continue
			}
			var leader *metadata.Broker
			row.CurrentLeader.LeaderID, row.CurrentLeader.LeaderEpoch, leader = currentLeader(image, name, row.Partition)
			c.endpoint(leader)
		}
	}
}

func (c *produceCall) endpoint(leader *metadata.Broker) {
	if leader == nil {
		return
	}
	for _, known := range c.resp.Brokers {
		if known.NodeID == leader.ID {
			return
		}
	}
	if e, ok := c.from.endpoint(c.image, leader); ok {
		b := kmsg.NewProduceResponseBroker()
		b.NodeID, b.Host, b.Port, b.Rack = leader.ID, e.Host, int32(e.Port), leader.Rack
		c.resp.Brokers = append(c.resp.Brokers, b)
	}
}

// currentLeader is what the metadata says of a partition's leader; -1s and nil when it knows none.
func currentLeader(image *metadata.Image, name string, partition int32) (id, epoch int32, broker *metadata.Broker) {
	t := image.TopicByName(name)
	if t == nil || int(partition) >= len(t.Partitions) {
		return -1, -1, nil
	}
	p := &t.Partitions[partition]
	return p.Leader, p.LeaderEpoch, image.Broker(p.Leader)
}
