package handlers

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/controller"
	"minikafka/protocol"
	"minikafka/security"
)

// What a controller's listener serves: the metadata log, the requests that brokers send for themselves, and those that
// they forward for their clients.

// ControllerTable is every API of a controller's listener, by key.
var ControllerTable = []API{
	forCluster(api(kmsg.Fetch, 17, 18, fewOptions, (*Handlers).fetchMetadata), opClusterAction),
	api(kmsg.SASLHandshake, 0, 1, fewOptions, (*Handlers).saslHandshake, forEveryone),
	api(kmsg.ApiVersions, 0, 5, fewOptions, (*Handlers).apiVersions, forEveryone),
	api(kmsg.CreateTopics, 2, 7, manyTopics, (*Handlers).createTopicsForBroker, need(onCluster, opCreate), need(onTopic, opCreate, opDescribeConfigs)),
	api(kmsg.DeleteTopics, 1, 6, manyTopics, (*Handlers).deleteTopics, need(onCluster, opDelete), need(onTopic, opDescribe, opDelete)),
	forCluster(api(kmsg.DescribeACLs, 1, 3, fewOptions, (*Handlers).describeACLs), opDescribe),
	api(kmsg.CreateACLs, 1, 3, manyACLs, (*Handlers).createACLs, need(onCluster, opAlter)),
	api(kmsg.DeleteACLs, 1, 3, fewOptions, (*Handlers).deleteACLs, need(onCluster, opAlter)),
	inPool(PoolConfigs, api(kmsg.DescribeConfigs, 1, 4, manyTopics, (*Handlers).describeConfigs, needConfigs(opDescribeConfigs))),
	api(kmsg.AlterConfigs, 0, 2, manyTopics, (*Handlers).alterConfigs, needConfigs(opAlterConfigs)),
	api(kmsg.SASLAuthenticate, 0, 2, fewOptions, (*Handlers).saslAuthenticate, forEveryone),
	api(kmsg.CreatePartitions, 0, 3, manyTopics, (*Handlers).createPartitions, need(onTopic, opAlter)),
	api(kmsg.CreateDelegationToken, 1, 3, fewOptions, (*Handlers).createDelegationToken, need(onUser, opCreateTokens)),
	api(kmsg.RenewDelegationToken, 1, 2, fewOptions, (*Handlers).renewDelegationToken, forEveryone),
	api(kmsg.ExpireDelegationToken, 1, 2, fewOptions, (*Handlers).expireDelegationToken, forEveryone),
	api(kmsg.ElectLeaders, 0, 2, manyPartitions, (*Handlers).electLeaders, need(onCluster, opAlter)),
	api(kmsg.IncrementalAlterConfigs, 0, 1, manyTopics, (*Handlers).incrementalAlterConfigs, needConfigs(opAlterConfigs)),
	api(kmsg.AlterPartitionAssignments, 0, 1, manyPartitions, (*Handlers).alterPartitionReassignments, need(onCluster, opAlter)),
	forCluster(api(kmsg.ListPartitionReassignments, 0, 0, manyPartitions, (*Handlers).listPartitionReassignments), opDescribe),
	api(kmsg.AlterClientQuotas, 0, 1, manyACLs, (*Handlers).alterClientQuotas, need(onCluster, opAlterConfigs)),
	api(kmsg.AlterUserSCRAMCredentials, 0, 0, manyGroups, (*Handlers).alterUserScramCredentials, need(onCluster, opAlter)),
	forCluster(api(kmsg.DescribeQuorum, 0, 2, fewOptions, (*Handlers).describeQuorum), opDescribe),
	forCluster(api(kmsg.AlterPartition, 2, 3, manyPartitions, decided[*kmsg.AlterPartitionRequest]), opClusterAction),
	forCluster(api(kmsg.UpdateFeatures, 0, 2, fewOptions, (*Handlers).updateFeatures), opAlter),
	forCluster(api(kmsg.Envelope, 0, 0, fewOptions, (*Handlers).envelope), opClusterAction),
	forCluster(api(kmsg.FetchSnapshot, 0, 1, fewOptions, (*Handlers).fetchSnapshot), opClusterAction),
	forCluster(api(kmsg.DescribeCluster, 0, 2, fewOptions, (*Handlers).describeControllers), opAlter, opClusterAction),
	forCluster(api(kmsg.BrokerRegistration, 0, 4, fewOptions, decided[*kmsg.BrokerRegistrationRequest]), opClusterAction),
	forCluster(api(kmsg.BrokerHeartbeat, 0, 2, fewOptions, (*Handlers).brokerHeartbeat), opClusterAction),
	forCluster(api(kmsg.UnregisterBroker, 0, 0, fewOptions, (*Handlers).unregisterBroker), opAlter),
	forCluster(api(kmsg.AllocateProducerIDs, 0, 0, fewOptions, decided[*kmsg.AllocateProducerIDsRequest]), opClusterAction),
	forCluster(api(kmsg.AssignReplicasToDirs, 0, 0, manyPartitions, decided[*kmsg.AssignReplicasToDirsRequest]), opClusterAction),
	forCluster(api(kmsg.AddRaftVoter, 0, 1, fewOptions, changeQuorum[*kmsg.AddRaftVoterRequest]), opAlter),
	forCluster(api(kmsg.RemoveRaftVoter, 0, 0, fewOptions, changeQuorum[*kmsg.RemoveRaftVoterRequest]), opAlter),
	forCluster(api(kmsg.UpdateRaftVoter, 0, 0, fewOptions, changeQuorum[*kmsg.UpdateRaftVoterRequest]), opClusterAction),
	forCluster(api(kmsg.UnregisterController, 0, 0, fewOptions, changeQuorum[*kmsg.UnregisterControllerRequest]), opAlter),
}

// LookupController finds the row of a key; false: the connection is closed.
func LookupController(key int16) (API, bool) { return find(ControllerTable, key) }

// forwarded is the row of an API that a broker may forward.
func (h *Handlers) forwarded(key int16) (API, bool) {
	if !isForwarded(key) {
		return API{}, false
	}
	return find(h.APIs, key)
}

// isForwarded: a broker forwards these in an Envelope.
func isForwarded(key int16) bool {
	switch kmsg.Key(key) { //nolint:exhaustive // the others are not
	case kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.AlterConfigs, kmsg.CreatePartitions, kmsg.IncrementalAlterConfigs,
		kmsg.CreateACLs, kmsg.DeleteACLs, kmsg.ElectLeaders, kmsg.AlterPartitionAssignments, kmsg.ListPartitionReassignments,
		kmsg.AlterClientQuotas, kmsg.AlterUserSCRAMCredentials, kmsg.DescribeQuorum, kmsg.UpdateFeatures, kmsg.UnregisterBroker,
		kmsg.CreateDelegationToken, kmsg.RenewDelegationToken, kmsg.ExpireDelegationToken,
		kmsg.AddRaftVoter, kmsg.RemoveRaftVoter, kmsg.UnregisterController:
		return true
	}
	return false
}

// fetchMetadata waits for new metadata off the connection's goroutine.
func (h *Handlers) fetchMetadata(_ context.Context, r *Request, req *kmsg.FetchRequest) Answer {
	own := *req // the request's bytes go when this returns; none of its strings and slices are theirs but the cluster's id
	own.Topics = slices.Clone(req.Topics)
	listener := r.Listener
	return Answer{Later: func(ctx context.Context) kmsg.Response { return h.Quorum.Fetch(ctx, &own, listener) }}
}

// hasCode says whether a response has an error code, on top or in any of its parts.
func hasCode(v reflect.Value, code int16) bool {
	switch v.Kind() { //nolint:exhaustive // nothing else holds one
	case reflect.Pointer:
		return !v.IsNil() && hasCode(v.Elem(), code)
	case reflect.Slice:
		if v.Type().Elem().Kind() != reflect.Struct {
			return false
		}
		for i := range v.Len() {
			if hasCode(v.Index(i), code) {
				return true
			}
		}
	case reflect.Struct:
		if f := v.FieldByName("ErrorCode"); f.IsValid() && f.Int() == int64(code) {
			return true
		}
		for i := range v.NumField() {
			if hasCode(v.Field(i), code) {
				return true
			}
		}
	}
	return false
}

// describeControllers is DescribeCluster as a controller answers it (KIP-919): endpoint type 2.
func (h *Handlers) describeControllers(_ context.Context, r *Request, req *kmsg.DescribeClusterRequest) Answer {
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	resp.Brokers, resp.ClusterAuthorizedOperations, resp.ControllerID = []kmsg.DescribeClusterResponseBroker{}, noOperations, -1
	if req.EndpointType != 2 {
		text := "The request was sent to an endpoint of type CONTROLLER, but we wanted an endpoint of type BROKER"
		resp.ErrorCode, resp.ErrorMessage = kerr.MismatchedEndpointType.Code, &text
		return Answer{Now: resp}
	}
	active, all := h.Quorum.Controllers()
	resp.ClusterID, resp.ControllerID, resp.EndpointType = h.ClusterID, active, 2
	for _, v := range all {
		for _, e := range v.Endpoints {
			if e.Name == r.Listener {
				resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: v.VoterID, Host: e.Host, Port: int32(e.Port)})
			}
		}
	}
	return Answer{Now: resp}
}

func (h *Handlers) fetchSnapshot(_ context.Context, r *Request, req *kmsg.FetchSnapshotRequest) Answer {
	return Answer{Now: h.Quorum.FetchSnapshot(req, r.Listener)}
}

// decided are the requests whose whole answer is the active controller's.
func decided[Req kmsg.Request](h *Handlers, ctx context.Context, _ *Request, req Req) Answer { //nolint:revive // a method in all but name
	resp, err := h.Controller.Request(ctx, req)
	if errors.Is(err, kerr.NotController) { // the broker looks for the active one elsewhere
		return Answer{Now: refusedOnTop(req, kerr.NotController, "")}
	}
	if err != nil {
		return Answer{Close: err}
	}
	return Answer{Now: resp}
}

func (h *Handlers) brokerHeartbeat(ctx context.Context, r *Request, req *kmsg.BrokerHeartbeatRequest) Answer {
	h.Quorum.Heard(ctx, req.BrokerID, req.BrokerEpoch)
	answer := decided(h, ctx, r, req)
	if beat, ok := answer.Now.(*kmsg.BrokerHeartbeatResponse); ok { // with older metadata the broker may not know that it was fenced
		h.tellApplied(&beat.UnknownTags)
	}
	return answer
}

// createTopicsForBroker is createTopics on a controller's listener: brokers ask it for their internal topics.
func (h *Handlers) createTopicsForBroker(ctx context.Context, r *Request, req *kmsg.CreateTopicsRequest) Answer {
	answer := h.createTopics(ctx, r, req)
	h.tellApplied(&answer.Now.(*kmsg.CreateTopicsResponse).UnknownTags)
	return answer
}

// envelope answers a request that a broker forwards for a client (KIP-590), with Kafka's order of checks.
func (h *Handlers) envelope(ctx context.Context, r *Request, req *kmsg.EnvelopeRequest) Answer {
	resp := req.ResponseKind().(*kmsg.EnvelopeResponse)
	refuse := func(code *kerr.Error) Answer {
		resp.ErrorCode = code.Code
		return Answer{Now: resp}
	}
	if controller.FromPeer(req.RequestData) {
		data, err := h.Quorum.Hear(ctx, req.RequestData)
		if err != nil {
			h.Logger.Warn("another controller is refused", "address", r.ClientHost, "error", err)
			return refuse(kerr.InvalidRequest)
		}
		resp.ResponseData = data
		return Answer{Now: resp}
	}
	if len(req.ClientHostAddress) != net.IPv4len && len(req.ClientHostAddress) != net.IPv6len {
		return refuse(kerr.InvalidRequest)
	}
	principal, byToken, ok := controller.ParsePrincipal(req.RequestPrincipal)
	if !ok {
		return refuse(kerr.PrincipalDeserializationFailure)
	}
	header, body, err := protocol.ParseHeader(req.RequestData)
	if err != nil {
		return refuse(kerr.UnsupportedVersion)
	}
	row, ok := h.forwarded(header.Key)
	if !ok {
		return refuse(kerr.InvalidRequest)
	}
	if _, err := protocol.CheckRequest(header.Key, header.Version, body, row.MostElements); err != nil || header.Version < row.Min || header.Version > row.Max {
		return refuse(kerr.UnsupportedVersion)
	}
	inner := kmsg.RequestForKey(header.Key)
	inner.SetVersion(header.Version)
	if err := inner.ReadFrom(body); err != nil {
		return refuse(kerr.UnsupportedVersion)
	}
	asked := *r
	asked.Header, asked.Principal, asked.Proof = header, principal, security.OwnProof // the broker has seen to that
	if byToken {
		asked.Proof = security.TokenProof
	}
	asked.ClientHost = "/" + security.HostText(net.IP(req.ClientHostAddress).String())
	if active, _ := h.Quorum.Controllers(); active != h.NodeID {
		return refuse(kerr.NotController)
	}
	answered := h.Serve(ctx, row, &asked, inner)
	answer := answered.Now
	if answered.Later != nil {
		answer = answered.Later(ctx)
	}
	if answer == nil {
		return refuse(kerr.UnknownServerError)
	}
	if v := reflect.ValueOf(answer); hasCode(v, kerr.NotController.Code) || hasCode(v, kerr.NotLeaderForPartition.Code) {
		return refuse(kerr.NotController) // the broker asks the new controller, and its client waits
	}
	answer.SetVersion(header.Version)
	resp.ResponseData = answer.AppendTo(protocol.AppendResponseHeader(nil, header))
	h.tellApplied(&resp.UnknownTags)
	return Answer{Now: resp}
}

// tellApplied tells a broker from when on its request's change is true.
func (h *Handlers) tellApplied(tags *kmsg.Tags) {
	tags.Set(controller.AppliedTag, binary.BigEndian.AppendUint64(nil, uint64(h.Image().Offset)))
}
