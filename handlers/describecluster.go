package handlers

import (
	"cmp"
	"context"
	"encoding/json"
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

// maxHistoryQueryBytes allows for the longest group ID.
const maxHistoryQueryBytes = 64 << 10

// handleDescribeCluster serves DescribeCluster v0-v2 on a broker listener. Endpoint type 1 means
// brokers and 2 means controllers.
func (h *Handlers) handleDescribeCluster(_ context.Context, r *Request, req *kmsg.DescribeClusterRequest) Result {
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	resp.Brokers = []kmsg.DescribeClusterResponseBroker{}
	resp.ClusterAuthorizedOperations = authorizedOperationsOmitted
	resp.ControllerID = -1
	if req.Version >= 1 && req.EndpointType != 1 {
		text := fmt.Sprintf("Unsupported endpoint type %d", req.EndpointType)
		resp.ErrorCode = kerr.UnsupportedEndpointType.Code
		if req.EndpointType == 2 {
			text = "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER"
			resp.ErrorCode = kerr.MismatchedEndpointType.Code
		}
		resp.ErrorMessage = &text
		return Result{Response: resp}
	}
	if result, ok := h.serveRegistryCall(r, req, resp); ok {
		return result
	}
	v := h.newClusterView(r)
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = r.authorizedClusterOperations()
	}
	resp.ClusterID, resp.ControllerID = h.ClusterID, v.advertisedControllerID()
	for b := range v.image.Brokers() {
		e, reachable := r.endpointResolver().resolve(v.image, b)
		if !reachable || (b.Fenced && !req.IncludeFencedBrokers) {
			continue
		}
		m := kmsg.NewDescribeClusterResponseBroker()
		m.NodeID = b.ID
		m.Host = e.Host
		m.Port = int32(e.Port)
		m.Rack = b.Rack
		m.IsFenced = b.Fenced
		resp.Brokers = append(resp.Brokers, m)
	}
	slices.SortFunc(resp.Brokers, func(a, b kmsg.DescribeClusterResponseBroker) int {
		return cmp.Compare(a.NodeID, b.NodeID)
	})
	h.addHistory(r, req, resp)
	addExemptsAdding(v.image, req, resp)
	h.addNodePrincipals(r, req, resp)
	h.addRegistryURL(req, resp)
	addRegistryExcluded(v.image, req, resp)
	h.addOfflineCoordinators(v.image, req, resp)
	// The snapshot names topics, as DescribeLogDirs does with the same permission.
	scope, requested := healthSnapshotScope(req)
	if h.HealthSnapshot == nil || !requested || !r.authorizeCluster(opDescribe) {
		return Result{Response: resp}
	}
	return Result{Async: func(ctx context.Context) kmsg.Response {
		if scope == health.LocalSnapshot {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, 0)
			defer cancel()
		}
		if snapshot, err := json.Marshal(h.HealthSnapshot(ctx, scope == health.ControllersSnapshot)); err == nil {
			resp.UnknownTags.Set(privatetag.HealthSnapshot, snapshot)
		}
		return resp
	}}
}

func healthSnapshotScope(req *kmsg.DescribeClusterRequest) (scope string, requested bool) {
	req.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == privatetag.HealthSnapshot {
			scope, requested = string(value), true
		}
	})
	return scope, requested
}

// addLocalHealth responds to privatetag.HealthSnapshot in a request to a controller, if it is there.
func (h *Handlers) addLocalHealth(req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
	if _, requested := healthSnapshotScope(req); !requested || h.LocalHealth == nil {
		return
	}
	if n := h.LocalHealth(); n != nil {
		if value, err := json.Marshal(n); err == nil {
			resp.UnknownTags.Set(privatetag.HealthSnapshot, value)
		}
	}
}

// addHistory responds to the history query in req, if there is one.
func (h *Handlers) addHistory(r *Request, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
	req.UnknownTags.Each(func(tag uint32, value []byte) {
		var q history.Query
		switch {
		case tag != privatetag.History || h.History == nil:
		case !r.authorizeCluster(opDescribe):
			resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		case len(value) > maxHistoryQueryBytes || json.Unmarshal(value, &q) != nil:
			resp.ErrorCode = kerr.InvalidRequest.Code
		default:
			if result, err := json.Marshal(h.History(q)); err == nil {
				resp.UnknownTags.Set(privatetag.History, result)
			}
		}
	})
}

// addExemptsAdding responds to privatetag.ExemptsAdding in req, if it is there.
func addExemptsAdding(image *metadata.Image, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
	req.UnknownTags.Each(func(tag uint32, _ []byte) {
		if tag != privatetag.ExemptsAdding {
			return
		}
		for b := range image.Brokers() {
			if !b.Fenced && !b.ExemptsAddingReplicas() {
				return
			}
		}
		resp.UnknownTags.Set(tag, []byte{})
	})
}

// addNodePrincipals responds to privatetag.NodePrincipals in req, if it is there. The names give a client with Alter
// on the cluster no new access, because it can already grant itself every ACL.
func (h *Handlers) addNodePrincipals(r *Request, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
	req.UnknownTags.Each(func(tag uint32, _ []byte) {
		if tag == privatetag.NodePrincipals && r.authorizedClusterOperations()&(1<<opAlter) != 0 {
			principals, _ := json.Marshal(nodePrincipals(h.Config())) // A map of booleans always encodes.
			resp.UnknownTags.Set(tag, principals)
		}
	})
}

// nodePrincipals returns the value of privatetag.NodePrincipals. Invalid configs have already failed the startup.
func nodePrincipals(v *config.Values) map[string]bool {
	principals := map[string]bool{}
	superUsers, _ := v.Static(config.SuperUsers)
	for principal := range strings.SplitSeq(superUsers, ";") {
		if principal = strings.TrimSpace(principal); principal != "" {
			principals[principal] = false
		}
	}
	for _, l := range config.InterNodeListeners(v) {
		mechanism := config.Get(v, config.SaslMechanismInterBrokerProtocol)
		if l.Name == config.ControllerListener(v) {
			mechanism = config.Get(v, config.SaslMechanismControllerProtocol)
		}
		login, _ := security.FindJAASEntry(v.StaticOnly(), l.Name, mechanism)
		if principal, scramPassword := login.Identity(mechanism); l.Protocol.UsesSASL() && scramPassword != "" {
			principals[principal] = true
		}
	}
	return principals
}

// addOfflineCoordinators responds to privatetag.OfflineCoordinators in req, if it is there. It needs no ACL,
// because every principal may list its groups and transactions, and must know if that list is complete.
func (h *Handlers) addOfflineCoordinators(
	image *metadata.Image, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse,
) {
	req.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag != privatetag.OfflineCoordinators ||
			string(value) != groupcoord.Topic && string(value) != txncoord.Topic {
			return
		}
		if t := image.TopicByName(string(value)); t != nil {
			leaders, _ := json.Marshal(h.offlinePartitions(t)) // A map of integers always encodes.
			resp.UnknownTags.Set(tag, leaders)
		}
	})
}

// offlinePartitions returns the leaders of the partitions of t that have none, or that this broker leads but
// cannot serve.
func (h *Handlers) offlinePartitions(t *metadata.Topic) map[int32]int32 {
	leaders := map[int32]int32{}
	req := &kmsg.ListOffsetsRequest{ReplicaID: consumerReplicaID}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		isOffline := p.Leader < 0
		if p.Leader == h.NodeID {
			err := h.listOffset(req, t.Name, &kmsg.ListOffsetsRequestTopicPartition{
				Partition: int32(i), CurrentLeaderEpoch: -1, Timestamp: replication.TimestampEarliest,
			}, nil, new(kmsg.ListOffsetsResponseTopicPartition))
			// In epoch 0, the replica of a new topic may not exist yet. It has no entries.
			isOffline = err != nil && (p.LeaderEpoch > 0 || !errors.Is(err, replication.ErrNotLeader))
		}
		if isOffline {
			leaders[int32(i)] = p.Leader
		}
	}
	return leaders
}
