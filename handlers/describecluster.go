package handlers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/groupcoord"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
	"minikafka/internal/server/txncoord"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/history"
	"minikafka/internal/spec/privatetag"
	"minikafka/replication"
)

// handleDescribeCluster serves DescribeCluster v0-v2 on a broker listener. Endpoint type 1 means
// brokers and 2 means controllers.
func (h *Handlers) handleDescribeCluster(_ context.Context, r *Request, req *kmsg.DescribeClusterRequest) Result {
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	resp.Brokers = []kmsg.DescribeClusterResponseBroker{}
	resp.ClusterAuthorizedOperations = authorizedOperationsOmitted
	resp.ControllerID = -1
	if hasOtherEndpointType(req) {
		text := fmt.Sprintf("Unsupported endpoint type %d", req.EndpointType)
		resp.ErrorCode = kerr.UnsupportedEndpointType.Code
		if req.EndpointType == 2 {
			text = "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER"
			resp.ErrorCode = kerr.MismatchedEndpointType.Code
		}
		resp.ErrorMessage = &text
		return Result{Response: resp}
	}

	view := h.newClusterView(r)
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = r.authorizedClusterOperations()
	}

	resp.ClusterID = h.ClusterID
	resp.ControllerID = view.advertisedControllerID()
	for b := range view.image.Brokers() {
		endpoint, reachable := r.endpointResolver().resolve(view.image, b)
		isHidden := b.Fenced && !req.IncludeFencedBrokers
		if !reachable || isHidden {
			continue
		}
		entry := kmsg.NewDescribeClusterResponseBroker()
		entry.NodeID = b.ID
		entry.Host = endpoint.Host
		entry.Port = int32(endpoint.Port)
		entry.Rack = b.Rack
		entry.IsFenced = b.Fenced
		resp.Brokers = append(resp.Brokers, entry)
	}

	slices.SortFunc(resp.Brokers, func(a, b kmsg.DescribeClusterResponseBroker) int {
		return cmp.Compare(a.NodeID, b.NodeID)
	})
	return Result{Response: resp}
}

// hasOtherEndpointType reports whether body is a DescribeCluster request that is not meant for a
// broker.
func hasOtherEndpointType(body kmsg.Request) bool {
	req, ok := body.(*kmsg.DescribeClusterRequest)
	return ok && req.Version >= 1 && req.EndpointType != 1
}

func serveHealthSnapshot(c *extensionCall, scope string) (*health.Snapshot, bool) {
	ctx := c.ctx
	if scope == health.LocalSnapshot {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 0)
		defer cancel()
	}
	return c.h.Sources.HealthSnapshot(ctx, scope == health.ControllersSnapshot), true
}

func serveControllerHealth(c *extensionCall, _ string) (*health.Node, bool) {
	n := c.h.Sources.LocalHealth()
	return n, n != nil
}

func serveHistory(c *extensionCall, q history.Query) (*history.Result, bool) {
	switch {
	case !q.Activity:
		return c.h.Sources.History(q), true
	case c.h.Activity != nil && !c.r.authorizeUnaudited(opDescribe, resourceCluster, clusterResourceName):
		return &history.Result{IsActivityDenied: true}, true
	}
	return &history.Result{Activity: c.h.visibleActivity(c.ctx, c.r, q)}, true
}

// authorizeHistory requires Describe on the cluster. For the activity, serveHistory does.
func authorizeHistory(c *extensionCall) *apiError {
	if c.request.(history.Query).Activity || c.r.authorizeCluster(opDescribe) {
		return nil
	}
	return authorizationError(resourceCluster)
}

func serveExemptsAdding(c *extensionCall, empty privatetag.Empty) (privatetag.Empty, bool) {
	for b := range c.h.Image().Brokers() {
		if !b.Fenced && !b.ExemptsAddingReplicas() {
			return empty, false
		}
	}
	return empty, true
}

func serveDevelopmentBroker(c *extensionCall, empty privatetag.Empty) (privatetag.Empty, bool) {
	return empty, c.h.Config().IsDevelopmentBroker()
}

// authorizeNodePrincipals requires Alter on the cluster. The names give such a client no new
// access, because it can already grant itself every ACL. Read-only clients ask routinely, so the
// lack of Alter is not audited.
func authorizeNodePrincipals(c *extensionCall) *apiError {
	if c.r.authorizedClusterOperations()&(1<<opAlter) == 0 {
		return authorizationError(resourceCluster)
	}
	return nil
}

// serveNodePrincipals returns the principals that the cluster depends on: the super users, and this
// node's SCRAM users for inter-node listeners. The value is true for the latter. It ignores invalid
// configs, because they have already failed the startup.
func serveNodePrincipals(c *extensionCall, _ privatetag.Empty) (map[string]bool, bool) {
	values := c.h.Config()
	principals := map[string]bool{}
	superUsers, _ := values.Static(config.SuperUsers)
	for principal := range strings.SplitSeq(superUsers, ";") {
		principal = strings.TrimSpace(principal)
		if principal != "" {
			principals[principal] = false
		}
	}

	for _, user := range security.NodeScramUsers(values) {
		principals["User:"+user] = true
	}
	return principals, true
}

func serveOfflineCoordinators(c *extensionCall, topic string) (map[int32]int32, bool) {
	t := c.h.Image().TopicByName(topic)
	isCoordinatorTopic := topic == groupcoord.Topic || topic == txncoord.Topic
	if t == nil || !isCoordinatorTopic {
		return nil, false
	}
	return c.h.offlinePartitions(t), true
}

// offlinePartitions returns the leaders of the partitions of t that have none, or that this broker
// leads but cannot serve.
func (h *Handlers) offlinePartitions(t *metadata.Topic) map[int32]int32 {
	leaders := map[int32]int32{}
	req := &kmsg.ListOffsetsRequest{ReplicaID: consumerReplicaID}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		isOffline := p.Leader < 0
		if p.Leader == h.NodeID {
			requested := &kmsg.ListOffsetsRequestTopicPartition{
				Partition:          int32(i),
				CurrentLeaderEpoch: -1,
				Timestamp:          replication.TimestampEarliest,
			}
			err := h.listOffset(req, t.Name, requested, nil, new(kmsg.ListOffsetsResponseTopicPartition))
			// In epoch 0, the replica of a new topic may not exist yet. It has no entries.
			isBeingCreated := p.LeaderEpoch <= 0 && errors.Is(err, replication.ErrNotLeader)
			isOffline = err != nil && !isBeingCreated
		}
		if isOffline {
			leaders[int32(i)] = p.Leader
		}
	}
	return leaders
}
