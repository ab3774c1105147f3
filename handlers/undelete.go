package handlers

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/groupcoord"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/sharecoord"
	"minikafka/internal/spec/deletedtopic"
	"minikafka/internal/spec/privatetag"
	"minikafka/logstore"
	"minikafka/protocol"
)

// This file serves privatetag.DeletedTopics (ADR 0042). A request with that tag has no other effect.

// undeleteWait limits the time for which a request waits for pending deletions or for the coordinators.
const undeleteWait = 2 * time.Second

// estimateUndeleteBytes returns the memory to build and encode a page of logs or the batches of one read.
func estimateUndeleteBytes(tags *kmsg.Tags) int {
	if !privatetag.DeletedTopics.Request().IsSet(tags) {
		return 0
	}
	return 2 * deletedtopic.MaxReadBytes
}

func undeleteError(code *kerr.Error, message string) *deletedtopic.Response {
	return &deletedtopic.Response{ErrorCode: code.Code, ErrorMessage: message}
}

func invalidUndeleteRequest() *deletedtopic.Response {
	return undeleteError(kerr.InvalidRequest, "malformed or unsupported request for deleted topics")
}

func rejectUndelete(c *extensionCall, err *apiError) {
	resp := undeleteError(err.Code, err.Text)
	if errors.Is(err.Code, kerr.InvalidRequest) {
		resp = invalidUndeleteRequest()
	}
	privatetag.DeletedTopics.Response().Set(unknownTags(c.resp), resp)
}

// serveRetainedListing serves deletedtopic.List.
func serveRetainedListing(c *extensionCall, req deletedtopic.Request) (*deletedtopic.Response, bool) {
	if req.Operation != deletedtopic.List {
		return invalidUndeleteRequest(), true
	}
	return c.h.describeRetainedLogs(c.ctx, &req), true
}

func (h *Handlers) describeRetainedLogs(ctx context.Context, req *deletedtopic.Request) *deletedtopic.Response {
	ctx, cancel := context.WithTimeout(ctx, undeleteWait)
	defer cancel()
	image, isDone := h.Partitions.AwaitDeletions(ctx)
	resp := h.Store.Retained().List(req)
	period, _ := h.Config().DeletedTopicRetention("", nil)
	resp.MetadataOffset, resp.IsRetaining = image.Offset, period > 0
	resp.IsPending = !isDone || image.TopicByID(metadata.UUID(req.ID)) != nil
	for i := range resp.Logs {
		l := &resp.Logs[i]
		if l.Dir = reportedDirPath(logstore.DirInfo{Path: l.Dir}); req.Operation != deletedtopic.Describe {
			l.Topic.Configs = nil
		}
	}
	return resp
}

// authorizeRetainedRemoval validates and authorizes deletedtopic.Remove.
//
// The ACLs of a name may belong to a newer topic. Delete on the topic therefore covers only a deletion whose ID the
// client knows and that no undelete holds. Everything else needs Delete on the cluster.
func authorizeRetainedRemoval(c *extensionCall) *apiError {
	switch req := c.request.(deletedtopic.Request); {
	case c.h.Quorum != nil || req.Operation != deletedtopic.Remove || req.Name == "": // A controller has no logs.
		return &apiError{Code: kerr.InvalidRequest}
	case !config.Get(c.h.Config(), config.DeleteTopicEnable):
		return &apiError{Code: kerr.TopicDeletionDisabled, Text: "delete.topic.enable is false"}
	case req.ID == deletedtopic.ID{} && !c.r.authorizeCluster(opDelete):
		return protocol.NewAPIError(kerr.ClusterAuthorizationFailed,
			"without a topic ID, the principal needs the Delete ACL on the cluster")
	case !c.r.authorizeTopicOrCluster(opDelete, req.Name):
		return &apiError{Code: kerr.TopicAuthorizationFailed, Text: "the principal needs the Delete ACL on the topic"}
	}
	return nil
}

// serveRetainedRemoval serves deletedtopic.Remove. It removes the logs with the last page of the listing.
func serveRetainedRemoval(c *extensionCall, req deletedtopic.Request) (*deletedtopic.Response, bool) {
	isPrivileged := c.r.authorizeUnaudited(opDelete, resourceCluster, clusterResourceName)
	result := c.h.describeRetainedLogs(c.ctx, &req)
	// The client selects the page, so only the store can tell whether any log is held.
	var err error
	if !isPrivileged && slices.ContainsFunc(result.Logs, func(l deletedtopic.Log) bool { return l.IsHeld }) {
		err = logstore.ErrHeld
	} else if !req.DryRun && result.Next == nil {
		err = c.h.Store.Retained().Remove(req.Name, req.ID, !isPrivileged)
	}
	if errors.Is(err, logstore.ErrHeld) {
		return undeleteError(kerr.ClusterAuthorizationFailed,
			"an undelete holds the topic, so the principal needs the Delete ACL on the cluster"), true
	}
	if err != nil {
		result.Omissions = append(result.Omissions, err.Error())
	}
	if !isPrivileged {
		redactRetainedLogs(result)
	}
	return result, true
}

// redactRetainedLogs removes what only Describe on the cluster reveals, such as directories and assignments.
func redactRetainedLogs(resp *deletedtopic.Response) {
	for i, l := range resp.Logs {
		replica := deletedtopic.Replica{Partition: l.Replica.Partition, Bytes: l.Replica.Bytes}
		resp.Logs[i] = deletedtopic.Log{Topic: l.Topic, Replica: replica}
	}
	if len(resp.Omissions) > 0 {
		resp.Omissions = []string{"it failed to access some of its logs"}
	}
}

// auditedReads remembers on which connections the audit log has recorded a read of a deleted topic.
type auditedReads struct {
	mu   sync.Mutex
	seen map[auditedRead]bool
}

type auditedRead struct {
	principal, address string
	id                 deletedtopic.ID
}

// add reports whether read is new. All reads are forgotten from time to time, and are then recorded again.
func (a *auditedReads) add(read auditedRead) bool {
	const maxEntries = 64
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.seen[read] {
		return false
	}
	if a.seen == nil || len(a.seen) == maxEntries {
		a.seen = map[auditedRead]bool{}
	}
	a.seen[read] = true
	return true
}

// authorizeUndelete requires Alter on the cluster. It audits only the first of a connection's reads of a topic.
func authorizeUndelete(c *extensionCall) *apiError {
	req := c.request.(deletedtopic.Request)
	isAudited := req.Operation == deletedtopic.Read &&
		c.r.authorizeUnaudited(opAlter, resourceCluster, clusterResourceName) &&
		!c.h.auditedReads.add(auditedRead{c.r.Principal, c.r.RemoteAddress, req.ID})
	if isAudited || c.r.authorizeCluster(opAlter) {
		return nil
	}
	return &apiError{Code: kerr.ClusterAuthorizationFailed, Text: "the principal needs the Alter ACL on the cluster"}
}

// serveUndelete serves the operations that expose or keep a deleted topic's data.
func serveUndelete(c *extensionCall, req deletedtopic.Request) (*deletedtopic.Response, bool) {
	if req.ID == (deletedtopic.ID{}) {
		return invalidUndeleteRequest(), true
	}
	switch h := c.h; req.Operation { //nolint:exhaustive // The other operations belong to other APIs.
	case deletedtopic.Describe:
		return h.describeRetainedLogs(c.ctx, &req), true
	case deletedtopic.FetchOffsets:
		return h.fetchDeletedOffsets(c.ctx, &req), true
	case deletedtopic.Read:
		return h.readRetainedLog(&req, unknownTags(c.resp)), true
	case deletedtopic.Hold:
		query := h.newOffsetQuery(&req)
		h.Groups.HoldSavedOffsets(query)
		h.ShareCoordinator.HoldDeletedTopic(query)
		return h.holdRetainedLogs(req.ID, deletedtopic.HoldPeriod), true
	case deletedtopic.Release:
		return h.holdRetainedLogs(req.ID, 0), true
	}
	return invalidUndeleteRequest(), true
}

func (h *Handlers) holdRetainedLogs(id deletedtopic.ID, period time.Duration) *deletedtopic.Response {
	if err := h.Store.Retained().Hold(id, period); err != nil {
		h.Logger.Warn("failed to record the hold of a deleted topic; it may expire if the broker restarts",
			"topicID", id.String(), "error", err)
	}
	return &deletedtopic.Response{}
}

func (h *Handlers) readRetainedLog(req *deletedtopic.Request, tags *kmsg.Tags) *deletedtopic.Response {
	result, batches, err := h.Store.Retained().Read(req.ID, req.Read)
	switch {
	case errors.Is(err, logstore.ErrNotRetained):
		result = deletedtopic.ReadResult{
			Next:   req.Read.From,
			Damage: "the log has expired, was removed on request, or was evicted because the disk was full",
		}
	case err != nil:
		return undeleteError(kerr.KafkaStorageError, err.Error())
	}
	privatetag.DeletedRecords.Set(tags, batches)
	return &deletedtopic.Response{Read: result}
}

func (h *Handlers) fetchDeletedOffsets(ctx context.Context, req *deletedtopic.Request) *deletedtopic.Response {
	ctx, cancel := context.WithTimeout(ctx, undeleteWait)
	defer cancel()
	partitions := func(topic string) int {
		if t := h.Image().TopicByName(topic); t != nil {
			return len(t.Partitions)
		}
		return 0
	}
	query := h.newOffsetQuery(req)
	return &deletedtopic.Response{
		Groups: deletedtopic.CoordinatorOffsets{
			Partitions: partitions(groupcoord.Topic), Shards: h.Groups.DeletedTopicOffsets(ctx, query),
		},
		ShareGroups: deletedtopic.CoordinatorOffsets{
			Partitions: partitions(sharecoord.Topic), Shards: h.ShareCoordinator.DeletedTopicOffsets(ctx, query),
		},
	}
}

// newOffsetQuery decides whether this broker's coordinators are still bound to have the offsets of req's topic.
func (h *Handlers) newOffsetQuery(req *deletedtopic.Request) deletedtopic.OffsetQuery {
	periodMs := config.Get(h.Config(), config.DeletedTopicRetentionMs).Milliseconds()
	if req.OwnRetentionMs > 0 && periodMs > 0 { // A coordinator that missed the deletion does not know that period.
		periodMs = min(req.OwnRetentionMs, max(periodMs, deletedtopic.MissedDeletionPeriod.Milliseconds()))
	}
	return deletedtopic.OffsetQuery{
		Name: req.Name, ID: req.ID, DeletedAtMs: req.DeletedAtMs,
		IsWithinPeriod: periodMs > 0 && h.Clock.Now().UnixMilli()-req.DeletedAtMs < periodMs,
	}
}
