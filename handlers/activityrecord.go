package handlers

import (
	"encoding/binary"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/sharecoord/sharefetch"
	"minikafka/internal/spec/topics"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
)

// This file records successful requests in Handlers.Activity (docs/design/test-kit.md). The coordinators record the
// events of groups, and the aborts that no client has asked for.

// recordsReads reports whether the client's Fetch, ListOffsets and OffsetFetch requests are recorded.
// A fetch can end after its client has disconnected, and then delivers nothing.
func (h *Handlers) recordsReads(r *Request) bool {
	if h.Activity == nil {
		return false
	}
	isDisconnected := r.Disconnected != nil && r.Disconnected.Load()
	return !isDisconnected && !activity.IsOwnClient(r.ClientID)
}

// recordPartitionEvent records e, unless it concerns an internal topic or the group of a lock. If r is not nil,
// it supplies the client and the connection.
func (h *Handlers) recordPartitionEvent(r *Request, e *activity.Event) {
	if r != nil {
		e.Client = r.activityClient()
		e.Connection = r.ConnectionID
	}
	if !topics.IsInternal(e.Topic) && !strings.HasPrefix(e.Group, topics.LockGroupPrefix) {
		h.Activity.Record(*e)
	}
}

// recordProduced records an append, or a retry that the log has recognized as a duplicate. sentCRC is the batch's CRC
// before the append, which can rewrite the header.
func (c *produceCall) recordProduced(
	p *replication.Partition, batch protocol.Batch, sentCRC uint32, transactionalID *string,
	result *replication.AppendResult,
) {
	tp := p.TopicPartition()
	if topics.IsInternal(tp.Topic) {
		return
	}
	e := activity.Event{
		Kind:       activity.Produced,
		Client:     c.request.activityClient(),
		Connection: c.request.ConnectionID,
		Topic:      tp.Topic,
		Partition:  tp.Partition,
		Offset:     result.FirstOffset,
		End:        result.LastOffset + 1,
		Records:    result.LastOffset + 1 - result.FirstOffset,
		Bytes:      int64(batch.Size()),
		Timestamp:  batch.MaxTimestamp(),
	}
	if result.Duplicate {
		e.Kind = activity.Deduplicated
	}
	if result.LogAppendTime >= 0 {
		e.Timestamp = result.LogAppendTime
	}
	if transactionalID != nil && batch.IsTransactional() {
		e.TransactionalID = *transactionalID
	}
	if c.h.isBeyondRetention(p, e.Timestamp) {
		e.Cause = activity.CauseExpired
	}
	var sent activity.Batch
	if !batch.HasProducerID() && c.acks != 0 { // The log drops an idempotent retry, and acks=0 has none.
		topicID := p.TopicID()
		sent.Checksum = binary.BigEndian.Uint64(topicID[:]) ^ uint64(sentCRC)
		sent.CreatedMs = batch.BaseTimestamp()
	}
	c.h.Activity.RecordBatch(&e, sent)
}

// isBeyondRetention reports whether retention.ms already allows the deletion of a batch with the given timestamp.
func (h *Handlers) isBeyondRetention(p *replication.Partition, timestamp int64) bool {
	config := p.Log().Config()
	isLimited := config.CleanupDelete && config.RetentionMs >= 0
	return isLimited && timestamp > 0 && h.Clock.Now().UnixMilli()-timestamp > config.RetentionMs.Milliseconds()
}

// recordsActivity reports whether the fetch is recorded.
func (c *fetchCall) recordsActivity() bool {
	return c.replica < 0 && c.h.recordsReads(c.request)
}

// readLimit returns the offset up to which the consumer could read t.
func (c *fetchCall) readLimit(t *fetchTarget) int64 {
	if c.isolation == replication.ReadCommitted {
		return t.result.LastStableOffset
	}
	return t.result.HighWatermark
}

// newEvent returns an event at the fetch offset of t.
func (c *fetchCall) newEvent(kind activity.Kind, t *fetchTarget) activity.Event {
	return activity.Event{
		Kind:          kind,
		Topic:         t.name,
		Partition:     t.key.partition,
		Offset:        t.readOffset(),
		ReadCommitted: c.isolation == replication.ReadCommitted,
	}
}

// recordWaiting records the partitions in which the first read has found nothing to deliver. A
// partition that only did not fit into the response is not waiting. An idle partition of a session
// is recorded again at each sweep.
func (c *fetchCall) recordWaiting() {
	for i := range c.targets {
		t := &c.targets[i]
		needsClientAction := t.err != nil || t.preferred >= 0 || t.result.DivergingEpoch >= 0
		if !needsClientAction && t.result.Records == nil && t.readOffset() >= c.readLimit(t) {
			e := c.newEvent(activity.Waiting, t)
			c.h.recordPartitionEvent(c.request, &e)
		}
	}
}

// recordFetched records the deliveries of a response. Its sources that are not nil belong to the
// delivered targets, in the same order.
func (c *fetchCall) recordFetched(sources []protocol.RecordSource) {
	next := 0
	for _, source := range sources {
		records, ok := source.(*logstore.Slice)
		if !ok {
			continue
		}
		for !c.targets[next].isDelivered {
			next++
		}
		t := &c.targets[next]
		next++

		e := c.newEvent(activity.Fetched, t)
		e.Bytes = int64(records.Size())
		e.End, ok = records.NextOffset(e.Offset, c.readLimit(t))
		if !ok {
			continue // The log was truncated or cannot be read, so sending the records fails too.
		}
		c.h.recordPartitionEvent(c.request, &e)
	}
}

// newShareEvent returns an event of the member of a share session.
func newShareEvent(kind activity.Kind, session *sharefetch.Session, topic string, partition int32) activity.Event {
	group, member, client := session.Member()
	return activity.Event{
		Kind: kind, Client: activity.Client{ID: client.ID, Host: client.Host},
		Group: group, Member: member, Topic: topic, Partition: partition,
	}
}

// recordFetched records each range that the member has acquired. The first has the bytes of all.
func (d *delayedShareFetch) recordFetched(t *shareFetchTarget) {
	e := newShareEvent(activity.Fetched, d.session, t.replica.TopicPartition().Topic, t.Partition)
	e.Bytes = int64(t.result.Bytes)
	e.ReadCommitted = d.session.ReadsCommitted()
	for _, acquired := range t.result.Acquired {
		e.Offset = acquired.First
		e.End = acquired.Last + 1
		d.h.recordPartitionEvent(nil, &e)
		e.Bytes = 0
	}
}

// recordAcknowledged records the accepted acknowledgements of a partition, which end at lastOffset.
func (h *Handlers) recordAcknowledged(session *sharefetch.Session, tp sharefetch.TopicPartition, lastOffset int64) {
	if h.Activity == nil {
		return
	}
	if topic := h.Image().TopicByID(tp.TopicID); topic != nil {
		e := newShareEvent(activity.Acknowledged, session, topic.Name, tp.Partition)
		e.Offset = lastOffset + 1
		h.recordPartitionEvent(nil, &e)
	}
}

func (d *delayedShareFetch) recordThrottled() {
	e := newShareEvent(activity.Throttled, d.session, "", 0)
	e.Member = "" // The events of one client ID would not merge.
	e.API = "ShareFetch"
	e.TimeoutMs = d.throttle.Milliseconds()
	d.h.Activity.Record(e)
}

func (h *Handlers) recordListedOffset(r *Request, tp logstore.TopicPartition, timestamp, offset int64) {
	if !h.recordsReads(r) {
		return
	}
	h.recordPartitionEvent(r, &activity.Event{
		Kind:      activity.ListedOffset,
		Topic:     tp.Topic,
		Partition: tp.Partition,
		Timestamp: timestamp,
		Offset:    offset,
	})
}

// recordReadCommits records the successful entries in a group's OffsetFetch response.
func (h *Handlers) recordReadCommits(r *Request, g *kmsg.OffsetFetchResponseGroup) {
	if !h.recordsReads(r) || g.ErrorCode != 0 {
		return
	}
	e := activity.Event{Kind: activity.ReadCommit, Group: g.Group}
	for _, t := range g.Topics {
		e.Topic = t.Topic
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				e.Partition = p.Partition
				e.Offset = p.Offset
				h.recordPartitionEvent(r, &e)
			}
		}
	}
}

// recordCommitted records the accepted offsets. resp has the entries of commit, in the same order.
func (h *Handlers) recordCommitted(r *Request, commit *groupcoord.Commit, resp *kmsg.OffsetCommitResponse) {
	if h.Activity == nil {
		return
	}
	e := activity.Event{
		Kind:            activity.Committed,
		Group:           commit.Group,
		Member:          commit.MemberID,
		TransactionalID: r.transactionalID,
	}
	for t, topic := range commit.Topics {
		e.Topic = topic.Topic
		for p, entry := range topic.Partitions {
			if resp.Topics[t].Partitions[p].ErrorCode == 0 {
				e.Partition = entry.Partition
				e.Offset = entry.Offset
				e.Cause = ""
				if entry.Metadata != nil && *entry.Metadata == activity.ConsumeMetadata {
					e.Cause = activity.CauseConsumed
				}
				h.recordPartitionEvent(r, &e)
			}
		}
	}
}

func (h *Handlers) recordThrottled(r *Request, wait time.Duration) {
	if wait >= time.Millisecond && h.Activity != nil {
		h.Activity.Record(activity.Event{
			Kind: activity.Throttled, Client: r.activityClient(), API: protocol.APIName(r.Key),
			TimeoutMs: wait.Milliseconds(),
		})
	}
}

// recordCreatedTopics records the topics that a Metadata request has created.
func (h *Handlers) recordCreatedTopics(r *Request, resp *kmsg.CreateTopicsResponse) {
	if h.Activity == nil {
		return
	}
	for i := range resp.Topics {
		if t := &resp.Topics[i]; t.ErrorCode == 0 {
			h.Activity.Record(activity.Event{Kind: activity.CreatedTopic, Client: r.activityClient(), Topic: t.Topic})
		}
	}
}

func (h *Handlers) recordInitializedProducer(client membudget.Client, transactionalID string, epoch int16) {
	h.Activity.Record(activity.Event{
		Kind:            activity.InitializedProducer,
		Client:          activity.Client{ID: client.ID, Host: client.Host},
		TransactionalID: transactionalID,
		Generation:      int32(epoch),
	})
}

// recordEndTxn records a successful EndTxn request. A retry after a lost response counts again.
func (h *Handlers) recordEndTxn(r *Request, transactionalID string, isCommit bool) {
	if h.Activity == nil {
		return
	}
	e := activity.Event{
		Kind:            activity.CommittedTransaction,
		Client:          r.activityClient(),
		TransactionalID: transactionalID,
	}
	if !isCommit {
		e.Kind = activity.AbortedTransaction
		e.Cause = activity.CauseRequest
	}
	h.Activity.Record(e)
}
