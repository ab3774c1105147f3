package handlers

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/server/txncoord"
	"minikafka/internal/spec/diskusage"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/topics"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
)

// This file implements Produce v3-v13, advertised from v0 (KAFKA-18659). Checks follow Kafka's
// order: the transactional ID, then for each partition the topic, batch framing, acks, internal
// topic, transaction state and the append itself. acks=0 has no response, so an error closes the
// connection.

// adminClientID is the client ID that may produce to internal topics, as in Kafka.
const adminClientID = "__admin_client"

// minFlushTimeout is the minimum time for which a request waits if it needs no other replica. Apache
// Kafka flushes inline and ignores the timeout of such a request, so clients may send any value.
const minFlushTimeout = 30 * time.Second

// pendingCommit is a partition whose records are appended, but not yet committed (acks=-1) or
// flushed (acks=1).
type pendingCommit struct {
	partition   *replication.Partition
	resp        *kmsg.ProduceResponseTopicPartition
	lastOffset  int64
	leaderEpoch int32
}

// produceCall is the state of one Produce request. It does not reference the request buffer.
type produceCall struct {
	h             *Handlers
	request       *Request
	resp          *kmsg.ProduceResponse
	version       int16
	acks          int16
	endpoints     endpointResolver
	actions       *replication.ActionQueue
	image         *metadata.Image
	allowInternal bool // The client may produce to internal topics.
	pending       []pendingCommit
	// firstErr is the first partition error. With acks=0, it closes the connection.
	firstErr   error
	requestErr error // requestErr, if set, is returned for every partition of the request.
	// verified holds each partition's transaction verification result. It is nil for
	// non-transactional requests.
	verified map[txncoord.TopicPartition]txnVerificationResult
	// decompression limits the request's decompression work. It is nil until the first compressed
	// batch.
	decompression *protocol.DecompressionBudget
	// receivedAt is a time of the real clock after the request has arrived. It is zero until a topic validates schemas.
	receivedAt time.Time
}

// handleProduce appends the records of each partition, and then:
//   - with acks=0, returns no response, or closes the connection if any partition failed;
//   - returns a delayed response if a partition still awaits replication or a flush;
//   - otherwise responds immediately.
func (h *Handlers) handleProduce(ctx context.Context, r *Request, req *kmsg.ProduceRequest) Result {
	if req.UnknownTags.Len() > 0 && privatetag.RestoreAppend.Request().IsSet(&req.UnknownTags) {
		return h.handleRestoreAppend(r, req)
	}

	c := produceCall{
		h:             h,
		request:       r,
		resp:          newProduceResponse(req),
		version:       req.Version,
		acks:          req.Acks,
		endpoints:     r.endpointResolver(),
		actions:       r.Actions,
		image:         h.Image(),
		allowInternal: r.ClientID == adminClientID,
	}
	if !r.authorizeTransactionalRecords(req) {
		c.requestErr = ErrTransactionalIDAuthorization
	} else if req.TransactionID != nil {
		c.verifyTransaction(ctx, req)
	}
	defer c.actions.StartFlushes()

	for t := range req.Topics {
		// resolveTopic only reads the entry's name or ID. With a request error, it runs only to
		// audit the ACL check.
		topic, topicErr := c.resolveTopic(&c.resp.Topics[t])
		if c.requestErr != nil {
			topicErr = c.requestErr
		}
		for p := range req.Topics[t].Partitions {
			entry := &c.resp.Topics[t].Partitions[p]
			if topicErr != nil {
				c.failPartition(entry, topicErr)
				continue
			}
			records := req.Topics[t].Partitions[p].Records
			if err := c.appendToPartition(topic, records, req.TransactionID, entry); err != nil {
				c.failPartition(entry, err)
				c.explainAppendFailure(topic, entry, records, err)
			}
		}
	}

	c.addLeaderHints()
	// Kafka omits the topics that were sent without partitions.
	c.resp.Topics = slices.DeleteFunc(c.resp.Topics, func(t kmsg.ProduceResponseTopic) bool {
		return len(t.Partitions) == 0
	})

	wait := r.chargeProduceQuota()
	switch {
	case req.Acks == 0 && c.firstErr != nil:
		r.dropsRecords = true
		return Result{CloseErr: c.firstErr, Unsent: c.resp}
	case req.Acks == 0:
		return Result{Throttle: wait}
	case len(c.pending) > 0:
		timeout := time.Duration(req.TimeoutMillis) * time.Millisecond
		isReplicated := func(p pendingCommit) bool { return !p.partition.IsSoleReplica() }
		if req.Acks == 1 || !slices.ContainsFunc(c.pending, isReplicated) {
			timeout = max(timeout, minFlushTimeout)
		}
		return Result{Delayed: c.newDelayedProduce(timeout), Throttle: wait}
	}
	return Result{Response: c.resp, Throttle: wait}
}

// authorizeTransactionalRecords reports whether the request has no transactional records, or a
// transactional ID that the client may write to.
func (r *Request) authorizeTransactionalRecords(req *kmsg.ProduceRequest) bool {
	if req.TransactionID == nil {
		return !hasTransactionalRecords(req)
	}
	if r.auth == nil || !hasTransactionalRecords(req) {
		return true
	}
	return r.Authorize(opWrite, resourceTransactionalID, *req.TransactionID)
}

// newProduceResponse returns a response with Kafka's default values for each requested partition,
// in request order.
func newProduceResponse(req *kmsg.ProduceRequest) *kmsg.ProduceResponse {
	storage := new(struct { // A single-partition response needs one allocation.
		resp      kmsg.ProduceResponse
		topic     [1]kmsg.ProduceResponseTopic
		partition [1]kmsg.ProduceResponseTopicPartition
	})
	resp := &storage.resp
	resp.Version = req.Version
	resp.Topics = sliceWithInlineStorage(len(req.Topics), &storage.topic)[:len(req.Topics)]
	for t := range req.Topics {
		requested := &req.Topics[t]
		topic := &resp.Topics[t]
		topic.Topic = requested.Topic
		topic.TopicID = requested.TopicID
		if n := len(requested.Partitions); t == 0 {
			topic.Partitions = sliceWithInlineStorage(n, &storage.partition)[:n]
		} else {
			topic.Partitions = make([]kmsg.ProduceResponseTopicPartition, n)
		}
		for p := range requested.Partitions {
			topic.Partitions[p].Default()
			topic.Partitions[p].Partition = requested.Partitions[p].Partition
			topic.Partitions[p].BaseOffset = -1
		}
	}
	return resp
}

// hasTransactionalRecords reports whether the first batch of any partition is transactional.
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

// resolveTopic authorizes and looks up a topic, by ID from v13 on.
func (c *produceCall) resolveTopic(t *kmsg.ProduceResponseTopic) (topic *metadata.Topic, err error) {
	if c.version < 13 {
		return c.request.authorizedTopic(opWrite, c.image, t.Topic)
	}
	return c.request.authorizedTopicByID(opWrite, c.image, t.TopicID)
}

// appendToPartition appends one partition's records and fills its response entry. An error affects
// only that partition. The steps are: check the request and the topic, find the local replica,
// check the transaction, append, and add the partition to c.pending if the response must wait for
// it.
func (c *produceCall) appendToPartition(
	topic *metadata.Topic, records []byte, transactionalID *string, entry *kmsg.ProduceResponseTopicPartition,
) error {
	if err := checkPartitionExists(topic, nil, entry.Partition); err != nil {
		return err
	}

	name := topic.Name
	batch, err := protocol.ParseProduceBatch(records, c.version)
	switch {
	case err != nil:
		entry.ErrorMessage = framingErrorMessage(err)
		return err
	case c.acks < -1 || c.acks > 1:
		return ErrInvalidAcks
	case !c.allowInternal && topics.Lookup(name).Producers == topics.AdminClientID:
		return ErrInternalTopic
	case name == topics.Schemas:
		if err := c.h.checkRegistryProduce(); err != nil {
			return err
		}
	}

	partition := c.h.Partitions.Partition(name, entry.Partition)
	switch {
	case partition == nil:
		return replication.ErrNotLeader
	case c.version >= 13 && partition.TopicID() != topic.ID: // The topic was deleted and recreated.
		return ErrUnknownTopicID
	case name == topics.Locks:
		// The offsets of this topic are fencing tokens, which must not repeat after a data loss.
		// The empty batch shares the record's flush, because some clients cannot read a log that ends with one.
		if err := c.h.advanceFencingTokens(partition, c.actions); err != nil {
			return err
		}
	}

	if c.decompression == nil && batch.Codec() != protocol.CodecNone {
		c.decompression = protocol.NewDecompressionBudget(c.request.Size)
	}

	appendReq := replication.AppendRequest{
		Batch:          records,
		Acks:           c.acks,
		ProduceVersion: c.version,
		Actions:        c.actions,
		Decompression:  c.decompression,
	}
	if batch.IsTransactional() {
		verified := c.verificationResult(txncoord.TopicPartition{Topic: name, Partition: entry.Partition}, partition)
		if verified.err != nil {
			setVerificationErrorMessage(entry, verified.err)
			return verified.err
		}
		appendReq.Verification = verified.verification
		appendReq.TransactionV2 = c.version >= produceImplicitAddVersion
	}

	sentCRC := batch.CRC()
	// This is Partition.Append, with schema validation, and with pipelined batches kept in order.
	result, err := c.appendInSequence(partition, appendReq, batch.BaseSequence())
	if err != nil {
		recordAppendFailure(partition, entry, len(records), err)
		return err
	}

	if c.h.Activity != nil {
		c.recordProduced(partition, batch, sentCRC, transactionalID, &result)
	}

	entry.BaseOffset = result.FirstOffset
	entry.LogAppendTime = result.LogAppendTime
	entry.LogStartOffset = result.LogStartOffset

	awaitsReplication := c.acks == -1
	awaitsFlush := c.acks == 1 && result.NeedsFlush
	if !awaitsReplication && !awaitsFlush {
		return nil
	}

	pending := pendingCommit{partition, entry, result.LastOffset, result.LeaderEpoch}
	done, err := c.checkPending(&pending)
	if !done {
		c.pending = append(c.pending, pending)
	}
	return err
}

// recordAppendFailure updates the partition's statistics after a failed append, and sets the
// entry's log start offset if Kafka reports it with this error. It names a full disk.
func recordAppendFailure(
	partition *replication.Partition, entry *kmsg.ProduceResponseTopicPartition, batchBytes int, err error,
) {
	if errorIncludesLogStart(err) {
		entry.LogStartOffset, _, _, _ = partition.Offsets()
		// Like Kafka, count only these unexpected errors as failed requests.
		partition.AddStat(replication.FailedProduceRequests, 1)
	}
	if errors.Is(err, logstore.ErrDiskFull) {
		entry.ErrorMessage = new(diskusage.RejectedMessage)
	}
	if errors.Is(err, protocol.ErrTooLarge) {
		partition.AddStat(replication.BytesRejected, int64(batchBytes))
	}
}

// setVerificationErrorMessage sets the entry's message for a failed transaction verification, if
// the error has one.
func setVerificationErrorMessage(entry *kmsg.ProduceResponseTopicPartition, err error) {
	if errors.Is(err, errPartitionNotInTxn) {
		entry.ErrorMessage = kmsg.StringPtr(partitionNotInTxnMessage)
	}
	if e, ok := errors.AsType[*unverifiedTxnError](err); ok {
		entry.ErrorMessage = new(e.Error())
	}
}

// checkPending reports whether the wait for a partition is over, and its result if so.
func (c *produceCall) checkPending(p *pendingCommit) (done bool, err error) {
	if c.acks == 1 {
		return p.partition.CheckFlushed(p.lastOffset, p.leaderEpoch)
	}
	return p.partition.CheckCommitted(p.lastOffset, p.leaderEpoch)
}

// framingErrorMessage returns Kafka's message for a corrupt batch frame, or nil for other errors.
func framingErrorMessage(err error) *string {
	text, found := strings.CutPrefix(err.Error(), protocol.ErrCorrupt.Error()+": ")
	if !found || text == "" {
		return nil
	}
	text = strings.ToUpper(text[:1]) + text[1:]
	return &text
}

// errorIncludesLogStart reports whether Kafka returns the log start offset with err. It does for
// record, sequence and ISR errors, but returns -1 for the errors listed here.
func errorIncludesLogStart(err error) bool {
	for _, known := range []error{
		protocol.ErrCorrupt, protocol.ErrTooLarge, protocol.ErrUnsupportedCodec, logstore.ErrRecordListTooBig,
		logstore.ErrStorage, logstore.ErrDiskFull, replication.ErrNotLeader, replication.ErrUnknownPartition,
	} {
		if errors.Is(err, known) {
			return false
		}
	}
	return true
}

// failPartition sets err on a partition's response entry.
func (c *produceCall) failPartition(entry *kmsg.ProduceResponseTopicPartition, err error) {
	if c.firstErr == nil {
		c.firstErr = err
	}

	entry.ErrorCode = c.h.errorCodeFor(err, kmsg.Produce, c.version)
	if hasClientMessage(err) {
		entry.ErrorMessage = kmsg.StringPtr(err.Error())
	}
	var recordErrs *protocol.RecordErrors
	if !errors.As(err, &recordErrs) {
		return
	}

	entry.ErrorMessage = &recordErrs.Message
	entry.ErrorRecords = make([]kmsg.ProduceResponseTopicPartitionErrorRecord, len(recordErrs.Records))
	for i := range recordErrs.Records {
		entry.ErrorRecords[i].RelativeOffset = recordErrs.Records[i].Index
		if recordErrs.Records[i].Message != "" {
			entry.ErrorRecords[i].ErrorMessage = &recordErrs.Records[i].Message
		}
	}
}

// hasClientMessage reports whether the text of err goes into the response, because its error code
// alone would not explain the cause.
func hasClientMessage(err error) bool {
	return errors.Is(err, replication.ErrReadOnly) ||
		errors.Is(err, replication.ErrRestoring) ||
		errors.Is(err, logstore.ErrUnusableName) ||
		errors.Is(err, logstore.ErrProducerLimit) ||
		errors.Is(err, errRegistryUnavailable) ||
		errors.Is(err, errRegistryTopic)
}

// addLeaderHints adds the current leader to NOT_LEADER_OR_FOLLOWER errors, from v10 on (KIP-951).
func (c *produceCall) addLeaderHints() {
	if c.version < 10 || c.firstErr == nil {
		return
	}

	// Use the latest image: the leader may have changed while the request was delayed.
	image := c.h.Image()
	for t := range c.resp.Topics {
		name := c.resp.Topics[t].Topic
		if c.version >= 13 {
			name = ""
			if known := c.image.TopicByID(c.resp.Topics[t].TopicID); known != nil {
				name = known.Name
			}
		}

		for p := range c.resp.Topics[t].Partitions {
			entry := &c.resp.Topics[t].Partitions[p]
			if entry.ErrorCode != kerr.NotLeaderForPartition.Code {
				continue
			}
			id, epoch, leader := currentLeader(image, name, entry.Partition)
			entry.CurrentLeader.LeaderID = id
			entry.CurrentLeader.LeaderEpoch = epoch
			c.resp.Brokers = appendLeaderEndpoint(c.resp.Brokers, c.endpoints, c.image, leader)
		}
	}
}

// currentLeader returns a partition's leader from the metadata, or (-1, -1, nil) if the partition
// is unknown.
func currentLeader(image *metadata.Image, name string, partition int32) (id, epoch int32, broker *metadata.Broker) {
	t := image.TopicByName(name)
	if t == nil || int(partition) >= len(t.Partitions) {
		return -1, -1, nil
	}
	p := &t.Partitions[partition]
	return p.Leader, p.LeaderEpoch, image.Broker(p.Leader)
}
