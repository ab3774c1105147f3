package handlers

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/spec/activity"
	"minikafka/internal/spec/topics"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
)

// This file records successful requests in Handlers.Activity (ADR 0070). The coordinators record the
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

// recordPartitionEvent records e, unless it concerns an internal topic or the group of a lock.
func (h *Handlers) recordPartitionEvent(e *activity.Event) {
	if !topics.IsInternal(e.Topic) && !strings.HasPrefix(e.Group, topics.LockGroupPrefix) {
		h.Activity.Record(*e)
	}
}

// recordProduced records an append, or a retry that the log has recognized as a duplicate.
func (c *produceCall) recordProduced(
	p *replication.Partition, batch protocol.Batch, transactionalID *string, result *replication.AppendResult,
) {
	tp := p.TopicPartition()
	e := activity.Event{
		Kind:      activity.Produced,
		Client:    c.request.activityClient(),
		Topic:     tp.Topic,
		Partition: tp.Partition,
		Offset:    result.FirstOffset,
		End:       result.LastOffset + 1,
		Records:   result.LastOffset + 1 - result.FirstOffset,
		Bytes:     int64(batch.Size()),
		Timestamp: batch.MaxTimestamp(),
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
	c.h.recordPartitionEvent(&e)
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
func (c *fetchCall) newEvent(kind activity.Kind, client activity.Client, t *fetchTarget) activity.Event {
	return activity.Event{
		Kind:          kind,
		Client:        client,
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
	client := c.request.activityClient()
	for i := range c.targets {
		t := &c.targets[i]
		needsClientAction := t.err != nil || t.preferred >= 0 || t.result.DivergingEpoch >= 0
		if !needsClientAction && t.result.Records == nil && t.readOffset() >= c.readLimit(t) {
			e := c.newEvent(activity.Waiting, client, t)
			c.h.recordPartitionEvent(&e)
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

		e := c.newEvent(activity.Fetched, c.request.activityClient(), t)
		e.Bytes = int64(records.Size())
		e.End, ok = records.NextOffset(e.Offset, c.readLimit(t))
		if !ok {
			continue // The log was truncated or cannot be read, so sending the records fails too.
		}
		if !e.ReadCommitted && records.HasAbortedRecords(e.Offset, e.End) {
			e.Cause = activity.CauseAborted
		}
		c.h.recordPartitionEvent(&e)
	}
}

// recordFetched records each range that the member has acquired. The first has the bytes of all.
func (d *delayedShareFetch) recordFetched(t *shareFetchTarget) {
	group, member, client := d.session.Member()
	e := activity.Event{
		Kind:      activity.Fetched,
		Client:    activity.Client{ID: client.ID, Host: client.Host},
		Group:     group,
		Member:    member,
		Topic:     t.replica.TopicPartition().Topic,
		Partition: t.Partition,
		Bytes:     int64(t.result.Bytes),
	}
	for _, acquired := range t.result.Acquired {
		e.Offset = acquired.First
		e.End = acquired.Last + 1
		d.h.recordPartitionEvent(&e)
		e.Bytes = 0
	}
}

func (h *Handlers) recordListedOffset(r *Request, tp logstore.TopicPartition, timestamp, offset int64) {
	if !h.recordsReads(r) {
		return
	}
	h.recordPartitionEvent(&activity.Event{
		Kind:      activity.ListedOffset,
		Client:    r.activityClient(),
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
	e := activity.Event{Kind: activity.ReadCommit, Client: r.activityClient(), Group: g.Group}
	for _, t := range g.Topics {
		e.Topic = t.Topic
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				e.Partition = p.Partition
				e.Offset = p.Offset
				h.recordPartitionEvent(&e)
			}
		}
	}
}

// recordCommitted records the accepted offsets. resp has the entries of commit, in the same order.
func (h *Handlers) recordCommitted(commit *groupcoord.Commit, transactionalID string, resp *kmsg.OffsetCommitResponse) {
	if h.Activity == nil {
		return
	}
	e := activity.Event{
		Kind:            activity.Committed,
		Client:          activity.Client{ID: commit.Client.ID, Host: commit.Client.Host},
		Group:           commit.Group,
		Member:          commit.MemberID,
		TransactionalID: transactionalID,
	}
	for t, topic := range commit.Topics {
		e.Topic = topic.Topic
		for p, entry := range topic.Partitions {
			if resp.Topics[t].Partitions[p].ErrorCode == 0 {
				e.Partition = entry.Partition
				e.Offset = entry.Offset
				h.recordPartitionEvent(&e)
			}
		}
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
