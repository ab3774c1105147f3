package handlers

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/groupcoord"
	"minikafka/internal/deletedtopic"
	"minikafka/internal/privatetag"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/sharecoord"
)

// This file serves privatetag.DeletedTopics (ADR 0042). A request with that tag has no other effect.

// undeleteWait limits the time for which a request waits for pending deletions or for the coordinators.
const undeleteWait = 2 * time.Second

// deletedTopicsTag returns the value of privatetag.DeletedTopics, or nil. It aliases the request buffer.
func deletedTopicsTag(tags *kmsg.Tags) (value []byte) {
	tags.Each(func(tag uint32, v []byte) {
		if tag == privatetag.DeletedTopics {
			value = v
		}
	})
	return value
}

// estimateUndeleteBytes returns the memory to build and encode a page of logs or the batches of one read.
func estimateUndeleteBytes(tags *kmsg.Tags) int {
	if deletedTopicsTag(tags) == nil {
		return 0
	}
	return 2 * deletedtopic.MaxReadBytes
}

// parseUndeleteRequest returns a request without an operation if value is malformed.
func parseUndeleteRequest(value []byte) *deletedtopic.Request {
	req := new(deletedtopic.Request)
	if len(value) > deletedtopic.MaxRequestBytes || json.Unmarshal(value, req) != nil {
		return new(deletedtopic.Request)
	}
	return req
}

func undeleteError(code *kerr.Error, message string) *deletedtopic.Response {
	return &deletedtopic.Response{ErrorCode: code.Code, ErrorMessage: message}
}

func invalidUndeleteRequest() *deletedtopic.Response {
	return undeleteError(kerr.InvalidRequest, "malformed or unsupported request for deleted topics")
}

// undeleteResult returns resp, with the result of serve in its tags. serve may block on a disk.
func undeleteResult(resp kmsg.Response, tags *kmsg.Tags, serve func(context.Context) *deletedtopic.Response) Result {
	return Result{Async: func(ctx context.Context) kmsg.Response {
		ctx, cancel := context.WithTimeout(ctx, undeleteWait)
		defer cancel()
		value, _ := json.Marshal(serve(ctx)) // The type has no field that can fail to encode.
		tags.Set(privatetag.DeletedTopics, value)
		return resp
	}}
}

// listRetainedLogs serves deletedtopic.List. The API table has checked the ACL.
func (h *Handlers) listRetainedLogs(carrier *kmsg.DescribeLogDirsRequest, value []byte) Result {
	req := parseUndeleteRequest(value)
	resp := carrier.ResponseKind().(*kmsg.DescribeLogDirsResponse)
	return undeleteResult(resp, &resp.UnknownTags, func(ctx context.Context) *deletedtopic.Response {
		if req.Operation != deletedtopic.List {
			return invalidUndeleteRequest()
		}
		return h.describeRetainedLogs(ctx, req)
	})
}

func (h *Handlers) describeRetainedLogs(ctx context.Context, req *deletedtopic.Request) *deletedtopic.Response {
	image, isDone := h.Partitions.AwaitDeletions(ctx)
	resp := h.Store.ListRetained(req)
	resp.MetadataOffset = image.Offset
	resp.IsPending = !isDone || image.TopicByID(metadata.UUID(req.ID)) != nil
	for i := range resp.Logs {
		l := &resp.Logs[i]
		if l.Dir = reportedDirPath(logstore.DirInfo{Path: l.Dir}); req.Operation != deletedtopic.Describe {
			l.Topic.Configs = nil
		}
	}
	return resp
}

// removeRetainedLogs serves deletedtopic.Remove, with the ACLs of a topic deletion. It removes the logs with the
// last page of the listing.
func (h *Handlers) removeRetainedLogs(r *Request, carrier *kmsg.DeleteTopicsRequest, value []byte) Result {
	req := parseUndeleteRequest(value)
	isValid := req.Operation == deletedtopic.Remove && req.Name != ""
	isAllowed := isValid && r.authorizeTopicOrCluster(opDelete, req.Name)
	resp := carrier.ResponseKind().(*kmsg.DeleteTopicsResponse)
	return undeleteResult(resp, &resp.UnknownTags, func(ctx context.Context) *deletedtopic.Response {
		switch {
		case !isValid:
			return invalidUndeleteRequest()
		case !isAllowed:
			return undeleteError(kerr.TopicAuthorizationFailed, "the principal needs the Delete ACL on the topic")
		}
		result := h.describeRetainedLogs(ctx, req)
		if req.DryRun || result.Next != nil {
			return result
		}
		if err := h.Store.RemoveRetained(req.Name, req.ID); err != nil {
			result.Omissions = append(result.Omissions, err.Error())
		}
		return result
	})
}

// serveUndelete serves the operations that expose or keep a deleted topic's data.
func (h *Handlers) serveUndelete(r *Request, carrier *kmsg.AlterReplicaLogDirsRequest, value []byte) Result {
	req := parseUndeleteRequest(value)
	// The audit log records the first read of each range, and every denial.
	isContinuation := req.Operation == deletedtopic.Read && req.Read.From.Position > 0
	isAllowed := isContinuation && r.authorizeUnaudited(opAlter, resourceCluster, clusterResourceName) ||
		r.authorizeCluster(opAlter)
	resp := carrier.ResponseKind().(*kmsg.AlterReplicaLogDirsResponse)
	return undeleteResult(resp, &resp.UnknownTags, func(ctx context.Context) *deletedtopic.Response {
		if !isAllowed {
			return undeleteError(kerr.ClusterAuthorizationFailed, "the principal needs the Alter ACL on the cluster")
		}
		if req.ID == (deletedtopic.ID{}) {
			return invalidUndeleteRequest()
		}
		switch req.Operation { //nolint:exhaustive // The other operations belong to other APIs.
		case deletedtopic.Describe:
			return h.describeRetainedLogs(ctx, req)
		case deletedtopic.FetchOffsets:
			return h.fetchDeletedOffsets(ctx, req)
		case deletedtopic.Read:
			return h.readRetainedLog(req, &resp.UnknownTags)
		case deletedtopic.Hold:
			h.Groups.HoldSavedOffsets(metadata.UUID(req.ID))
			h.ShareCoordinator.HoldDeletedTopic(metadata.UUID(req.ID))
			return h.holdRetainedLogs(req.ID, deletedtopic.HoldPeriod)
		case deletedtopic.Release:
			return h.holdRetainedLogs(req.ID, 0)
		}
		return invalidUndeleteRequest()
	})
}

func (h *Handlers) holdRetainedLogs(id deletedtopic.ID, period time.Duration) *deletedtopic.Response {
	if err := h.Store.HoldRetained(id, period); err != nil {
		h.Logger.Warn("failed to record the hold of a deleted topic; it may expire if the broker restarts",
			"topicID", id.String(), "error", err)
	}
	return &deletedtopic.Response{}
}

func (h *Handlers) readRetainedLog(req *deletedtopic.Request, tags *kmsg.Tags) *deletedtopic.Response {
	result, batches, err := h.Store.ReadRetained(req.ID, req.Read)
	switch {
	case errors.Is(err, logstore.ErrNotRetained):
		result = deletedtopic.ReadResult{
			Next:   req.Read.From,
			Damage: "the log has expired, was removed on request, or was evicted because the disk was full",
		}
	case err != nil:
		return undeleteError(kerr.KafkaStorageError, err.Error())
	}
	tags.Set(privatetag.DeletedRecords, batches)
	return &deletedtopic.Response{Read: result}
}

func (h *Handlers) fetchDeletedOffsets(ctx context.Context, req *deletedtopic.Request) *deletedtopic.Response {
	partitions := func(topic string) int {
		if t := h.Image().TopicByName(topic); t != nil {
			return len(t.Partitions)
		}
		return 0
	}
	return &deletedtopic.Response{
		RetentionMs: config.Get(h.Config(), config.DeletedTopicRetentionMs).Milliseconds(),
		Groups: deletedtopic.CoordinatorOffsets{
			Partitions: partitions(groupcoord.Topic), Shards: h.Groups.DeletedTopicOffsets(ctx, req),
		},
		ShareGroups: deletedtopic.CoordinatorOffsets{
			Partitions: partitions(sharecoord.Topic), Shards: h.ShareCoordinator.DeletedTopicOffsets(ctx, req),
		},
	}
}
