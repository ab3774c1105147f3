package handlers

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/controller/fsm"
	"minikafka/groupcoord"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/topics"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
)

// This file implements the private tags with which a client restores a topic. Each needs
// the ACLs of its API and also AlterConfigs on the cluster, because it bypasses checks that bind
// other clients. It also keeps the producers and consumers that run during a restore in order.

// handleRestoreAppend serves a Produce request with privatetag.RestoreAppend. It responds as to
// acks=all.
func (h *Handlers) handleRestoreAppend(r *Request, req *kmsg.ProduceRequest) Result {
	if req.Acks == 0 {
		return Result{CloseErr: ErrInvalidAcks}
	}

	c := produceCall{
		h:         h,
		request:   r,
		resp:      newProduceResponse(req),
		version:   req.Version,
		acks:      -1,
		endpoints: r.endpointResolver(),
		image:     h.Image(),
	}
	// The tag shows the client that this broker has not served the request as a plain Produce.
	privatetag.RestoreAppend.Response().Set(&c.resp.UnknownTags, privatetag.Empty{})
	if err := c.appendRestored(req); err != nil {
		if errors.Is(err, protocol.ErrUndecodable) { // The message names the batch; the table's code would hide it.
			err = protocol.NewAPIError(kerr.InvalidRecord, "%v", err)
		}
		for t := range c.resp.Topics {
			for p := range c.resp.Topics[t].Partitions {
				entry := &c.resp.Topics[t].Partitions[p]
				c.failPartition(entry, err)
				entry.ErrorMessage = new(err.Error())
			}
		}
	}

	wait := r.chargeProduceQuota()
	if len(c.pending) > 0 {
		return Result{Delayed: c.newDelayedProduce(time.Duration(req.TimeoutMillis) * time.Millisecond), Throttle: wait}
	}
	return Result{Response: c.resp, Throttle: wait}
}

// appendRestored appends the batches of a restore request, which must have exactly one partition.
// The response's BaseOffset is the log end offset afterward. For the lock topic, a request without
// records only advances the log end offset.
func (c *produceCall) appendRestored(req *kmsg.ProduceRequest) error {
	if !c.request.authorizeCluster(opAlterConfigs) {
		return kerr.ClusterAuthorizationFailed
	}
	header, hasHeader, _ := privatetag.RestoreAppend.Request().Get(&req.UnknownTags)
	hasOnePartition := len(req.Topics) == 1 && len(req.Topics[0].Partitions) == 1
	if !hasHeader || !hasOnePartition || req.TransactionID != nil {
		return kerr.InvalidRequest
	}

	requested := &req.Topics[0].Partitions[0]
	entry := &c.resp.Topics[0].Partitions[0]
	topic, err := c.resolveTopic(&c.resp.Topics[0])
	if err := checkPartitionExists(topic, err, requested.Partition); err != nil {
		return err
	}

	partition := c.h.Partitions.Partition(topic.Name, requested.Partition)
	switch {
	case partition == nil:
		return replication.ErrNotLeader
	case partition.TopicID() != metadata.UUID(header.TopicID):
		return ErrUnknownTopicID
	}

	var logEnd int64
	var leaderEpoch int32
	if topic.Name == topics.Locks && len(requested.Records) == 0 {
		// The offsets of this topic are fencing tokens, which must not repeat after a restore.
		logEnd, leaderEpoch, err = partition.SkipOffsets(header.From, nil /* actions */)
	} else {
		logEnd, leaderEpoch, err = partition.AppendRestored(replication.RestoreRequest{
			RestoreAppend: header,
			Batches:       requested.Records,
			Decompression: protocol.NewDecompressionBudget(c.request.Size),
		})
	}
	if err != nil {
		return err
	}

	entry.BaseOffset = logEnd
	pending := pendingCommit{partition, entry, logEnd - 1, leaderEpoch}
	done, err := c.checkPending(&pending)
	if !done {
		c.pending = append(c.pending, pending)
	}
	return err
}

// advanceFencingTokens moves the log end offset of the lock topic, which is the next token, up to
// the clock. No token then repeats even if a loss has left no evidence, as when the topic is lost
// together with the metadata (docs/design/groups.md).
func (h *Handlers) advanceFencingTokens(partition *replication.Partition, actions *replication.ActionQueue) error {
	// Concurrent skips would add up, and move the tokens ahead of the clock.
	h.fencingTokenMu.Lock()
	defer h.fencingTokenMu.Unlock()
	token := fsm.ClockFloor(h.Clock.Now())
	logEnd, _, err := partition.SkipOffsets(0, actions)
	for err == nil && logEnd < token {
		logEnd, _, err = partition.SkipOffsets(token, actions)
	}
	return err
}

// retryOrderTimeout limits the time for which batches wait for the retry of an earlier one, which
// the producer may have abandoned. It exceeds the clients' default backoffs.
const retryOrderTimeout = 30 * time.Second

// PendingRetries holds, for each partition, the first batch of a connection that a restore or an
// outage of the schema registry has rejected.
type PendingRetries map[logstore.TopicPartition]pendingRetry

type pendingRetry struct {
	sequence  int32
	expiresAt time.Time
	cause     error
}

// appendInSequence is appendValidated, but also rejects the batches that follow one in PendingRetries,
// until that one is retried. A log accepts any first sequence number of a producer. If a later batch
// passed, because the restore had ended or its schema was known, the earlier batch would be out of
// order, which is fatal for librdkafka.
func (c *produceCall) appendInSequence(
	p *replication.Partition, r replication.AppendRequest, sequence int32,
) (replication.AppendResult, error) {
	retries := c.request.PendingRetries
	if retries == nil {
		return c.appendValidated(p, r)
	}
	first, isPending := (*retries)[p.TopicPartition()]
	if isPending && sequence > first.sequence && c.h.Clock.Now().Before(first.expiresAt) {
		return replication.AppendResult{}, first.cause
	}

	result, err := c.appendValidated(p, r)
	if errors.Is(err, replication.ErrRestoring) || errors.Is(err, errRegistryUnavailable) {
		if *retries == nil {
			*retries = PendingRetries{}
		}
		(*retries)[p.TopicPartition()] = pendingRetry{sequence, c.h.Clock.Now().Add(retryOrderTimeout), err}
	} else if isPending && (err == nil || rejectsRecords(err)) {
		delete(*retries, p.TopicPartition())
	}
	return result, err
}

// restoredEnd returns the offset up to which a restore has filled or will fill a partition, or
// mirrorspec.NoCut.
func restoredEnd(state *mirrorspec.Topic, partition int32) int64 {
	if _, end, ok := state.Restore.Bounds(partition); ok {
		return end
	}
	if state.Restore == nil { // The cuts are those of a mirror.
		return mirrorspec.NoCut
	}
	return state.Cut(partition)
}

// awaitsRestoredOffsets reports whether the offsets of a topic's groups are still to be restored.
func awaitsRestoredOffsets(image *metadata.Image, topic string) bool {
	restore := fsm.TopicRestore(image, topic)
	return restore != nil && restore.AwaitsOffsets
}

// markRestoredCommit sets commit.IsRestore if the request has privatetag.RestoreOffsets. It returns
// an error if such a request is not authorized, or if it is so late that it could move a running
// group back.
func (h *Handlers) markRestoredCommit(
	r *Request, req *kmsg.OffsetCommitRequest, commit *groupcoord.Commit,
) *kerr.Error {
	commit.IsRestore = privatetag.RestoreOffsets.IsSet(&req.UnknownTags)
	if !commit.IsRestore {
		return nil
	}
	image := h.Image()
	if !r.authorizeCluster(opAlterConfigs) {
		return kerr.ClusterAuthorizationFailed
	}
	for i := range commit.Topics {
		if !awaitsRestoredOffsets(image, commit.Topics[i].Topic) {
			return kerr.PolicyViolation
		}
	}
	return nil
}

// isLateShareRestore reports whether req has privatetag.RestoreOffsets although a topic no longer
// awaits its offsets. The tag only restricts this request, so it needs no ACL.
func (h *Handlers) isLateShareRestore(req *kmsg.AlterShareGroupOffsetsRequest) bool {
	isRestore := privatetag.RestoreOffsets.IsSet(&req.UnknownTags)
	return isRestore && slices.ContainsFunc(req.Topics, func(t kmsg.AlterShareGroupOffsetsRequestTopic) bool {
		image := h.Image()
		return image.TopicByName(t.Topic) != nil && !awaitsRestoredOffsets(image, t.Topic)
	})
}
