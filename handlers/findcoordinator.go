package handlers

import (
	"context"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/groupcoord"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/kclient"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/txncoord"
)

// Key types of FindCoordinator.
const (
	keyTypeGroup       int8 = 0
	keyTypeTransaction int8 = 1
	keyTypeShare       int8 = 2
)

// First FindCoordinator versions with batched keys and with share groups.
const (
	findCoordinatorBatchVersion = 4
	findCoordinatorShareVersion = 6
)

// coordinatorResult is the coordinator endpoint for one key, or an error.
type coordinatorResult struct {
	node    int32
	host    string
	port    int32
	code    *kerr.Error // code is the lookup error, or nil on success.
	message string      // Error message for v4 and later.
}

func coordinatorError(e *kerr.Error) coordinatorResult {
	return coordinatorResult{node: -1, port: -1, code: e}
}

// handleFindCoordinator serves FindCoordinator v0-v6. Kafka returns COORDINATOR_NOT_AVAILABLE while
// it creates the internal topic; this handler waits for the topic instead, which saves the client a
// backoff.
func (h *Handlers) handleFindCoordinator(ctx context.Context, r *Request, req *kmsg.FindCoordinatorRequest) Result {
	resp := kmsg.NewPtrFindCoordinatorResponse()
	if req.Version < findCoordinatorBatchVersion {
		h.findSingleCoordinator(ctx, r, req, resp)
		return Result{Response: resp}
	}

	resp.Coordinators = make([]kmsg.FindCoordinatorResponseCoordinator, 0, len(req.CoordinatorKeys))
	triedCreation := false
	for _, key := range req.CoordinatorKeys {
		found := h.lookupCoordinator(ctx, r, req, key, &triedCreation)
		entry := kmsg.FindCoordinatorResponseCoordinator{
			Key:          key,
			NodeID:       found.node,
			Host:         found.host,
			Port:         found.port,
			ErrorMessage: &found.message,
		}
		if found.code != nil {
			entry.ErrorCode = found.code.Code
		}
		resp.Coordinators = append(resp.Coordinators, entry)
	}
	return Result{Response: resp}
}

// findSingleCoordinator serves v0-v3. As in Kafka, the error message is "NONE" rather than null on
// success.
func (h *Handlers) findSingleCoordinator(
	ctx context.Context, r *Request, req *kmsg.FindCoordinatorRequest, resp *kmsg.FindCoordinatorResponse,
) {
	found := h.lookupCoordinator(ctx, r, req, req.CoordinatorKey, new(bool))
	text := "NONE"
	if found.code != nil {
		resp.ErrorCode = found.code.Code
		text = found.code.Description
		for _, resourceType := range []kmsg.ACLResourceType{resourceGroup, resourceTransactionalID} {
			if denied := authorizationError(resourceType); denied.Code == found.code {
				text = denied.Text
			}
		}
	}
	resp.NodeID = found.node
	resp.Host = found.host
	resp.Port = found.port
	resp.ErrorMessage = &text
}

// lookupCoordinator returns the coordinator for key. It creates a missing internal topic at most
// once per request, as tracked by triedCreation.
func (h *Handlers) lookupCoordinator(
	ctx context.Context, r *Request, req *kmsg.FindCoordinatorRequest, key string, triedCreation *bool,
) coordinatorResult {
	name := groupcoord.Topic
	partitionFor := h.Groups.PartitionFor
	switch req.CoordinatorType {
	case keyTypeGroup:
		if !r.Authorize(opDescribe, resourceGroup, key) {
			return coordinatorError(kerr.GroupAuthorizationFailed)
		}
		// Consumers look up one group, whereas monitoring tools look up all.
		if len(req.CoordinatorKeys) <= 1 {
			h.Activity.Record(activity.Event{Kind: activity.FoundCoordinator, Client: r.activityClient(), Group: key})
		}
	case keyTypeTransaction:
		if !r.Authorize(opDescribe, resourceTransactionalID, key) {
			return coordinatorError(kerr.TransactionalIDAuthorizationFailed)
		}
		name = txncoord.Topic
		partitionFor = h.Transactions.PartitionFor
	case keyTypeShare:
		return h.lookupShareCoordinator(ctx, r, req.Version, key, triedCreation)
	default:
		rejected := coordinatorError(kerr.InvalidRequest)
		rejected.message = kerr.InvalidRequest.Description
		return rejected
	}

	topic := h.Image().TopicByName(name)
	if topic == nil && !*triedCreation {
		*triedCreation = true
		if name == txncoord.Topic {
			h.createTransactionTopic(ctx)
		} else {
			h.createOffsetsTopic(ctx)
		}
		topic = h.Image().TopicByName(name)
	}

	if topic == nil {
		return coordinatorError(kerr.CoordinatorNotAvailable)
	}
	return h.newClusterView(r).coordinatorEndpoint(topic, partitionFor(key))
}

// coordinatorEndpoint returns the partition leader's endpoint for the client's listener.
func (v clusterView) coordinatorEndpoint(t *metadata.Topic, partition int32) coordinatorResult {
	if int(partition) >= len(t.Partitions) {
		return coordinatorError(kerr.CoordinatorNotAvailable)
	}
	leader, code := v.partitionLeader(&t.Partitions[partition], true /* listenerNotFound */)
	if code != 0 {
		return coordinatorError(kerr.CoordinatorNotAvailable)
	}
	e, _ := v.request.endpointResolver().resolve(v.image, v.image.Broker(leader))
	return coordinatorResult{node: leader, host: e.Host, port: int32(e.Port)}
}

func (h *Handlers) createOffsetsTopic(ctx context.Context) {
	values := h.Config()
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = groupcoord.Topic
	t.NumPartitions = config.Get(values, config.OffsetsTopicNumPartitions)
	t.ReplicationFactor = config.Get(values, config.OffsetsTopicReplicationFactor)
	_ = h.createInternalTopic(ctx, t, [][2]string{
		{"cleanup.policy", "compact"},
		{"compression.type", "producer"},
		{"segment.bytes", strconv.Itoa(int(config.Get(values, config.OffsetsTopicSegmentBytes)))},
	})
}

func (h *Handlers) createTransactionTopic(ctx context.Context) {
	values := h.Config()
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = txncoord.Topic
	t.NumPartitions = config.Get(values, config.TransactionStateLogNumPartitions)
	t.ReplicationFactor = config.Get(values, config.TransactionStateLogReplicationFactor)
	_ = h.createInternalTopic(ctx, t, [][2]string{
		{"cleanup.policy", "compact"},
		{"compression.type", "uncompressed"},
		{"min.insync.replicas", strconv.Itoa(int(config.Get(values, config.TransactionStateLogMinISR)))},
		{"segment.bytes", strconv.Itoa(int(config.Get(values, config.TransactionStateLogSegmentBytes)))},
		{"unclean.leader.election.enable", "false"},
	})
}

// createInternalTopic creates a coordinator's topic, and logs and returns any error. Concurrent
// creation is not an error.
func (h *Handlers) createInternalTopic(
	ctx context.Context, t kmsg.CreateTopicsRequestTopic, configs [][2]string,
) error {
	for _, c := range configs {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c[0], Value: &c[1]})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 7
	req.TimeoutMillis = autoCreateTimeoutMs
	req.Topics = []kmsg.CreateTopicsRequestTopic{t}
	resp, err := callController[*kmsg.CreateTopicsResponse](ctx, h.Controller, req)
	if err == nil && len(resp.Topics) > 0 {
		if result := &resp.Topics[0]; result.ErrorCode != kerr.TopicAlreadyExists.Code {
			h.recordCreationFailures(resp)
			err = kclient.ResponseError(result.ErrorCode, result.ErrorMessage)
		}
	}
	if err != nil {
		h.Logger.Error("failed to create internal topic",
			"topic", t.Topic, "replicationFactor", t.ReplicationFactor, "error", err)
	}
	return err
}
