package fsm

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
	"minikafka/protocol"
)

// The voters change by one controller at a time (KIP-853), with a VotersRecord that names all of them. The active controller writes no
// batch before the last one is committed, so there is never a second change under way. ADR 0008 says why that is safe, and why none
// removes itself.

// refuseAny are the checks that all changes of the voters begin with.
func refuseAny(image *metadata.Image, clusterID *string, voter int32, directory metadata.UUID, what string) *refusal {
	switch {
	case clusterID != nil && *clusterID != image.ClusterID:
		return protocol.Refuse(kerr.InconsistentClusterID, "The given id \"%s\" doesn't match the cluster id \"%s\"", *clusterID, image.ClusterID)
	case voter < 0 || directory == metadata.UUID{}:
		return protocol.Refuse(kerr.InvalidRequest, "%s voter request didn't include a valid voter", what)
	}
	return nil
}

// mostEndpointBytes bounds a voter's listeners. All voters are one record, which has to fit a batch, and a part of an introduction, which is JSON.
const mostEndpointBytes = 3000

func endpointsFit(endpoints []metadata.KRaftVoterEndpoint) bool {
	text, err := json.Marshal(endpoints)
	return err == nil && len(text) <= mostEndpointBytes
}

// refuseVoter says why a controller cannot become a voter; nil: it can, if it has the log. The checks are in Kafka's order.
func (m *Machine) ValidateAddVoter(image *metadata.Image, req *kmsg.AddRaftVoterRequest) *refusal {
	if r := refuseAny(image, req.ClusterID, req.VoterID, req.VoterDirectoryID, "Add"); r != nil {
		return r
	}
	members := metadata.VoterSet(image.Voters)
	var names, given []string
	for _, l := range req.Listeners {
		names, given = append(names, l.Name), append(given, fmt.Sprintf("ListenerName(%s)=%s/<unresolved>:%d", l.Name, l.Host, l.Port))
	}
	if wanted := defaultListener(members, m.nodeID); !slices.Contains(names, wanted) {
		return protocol.Refuse(kerr.InvalidRequest, "Add voter request didn't include the endpoint (Endpoints(endpoints={%s})) for the default listener ListenerName(%s)",
			strings.Join(given, ", "), wanted)
	}
	if image.KRaftVersion == 0 {
		return protocol.Refuse(kerr.UnsupportedVersion, "Cluster doesn't support adding voter because the kraft.version feature is 0")
	}
	if members.ByNodeID(req.VoterID) != nil {
		return protocol.Refuse(kerr.DuplicateVoter, "The voter id for %s is already part of the set of voters %s.", metadata.ReplicaKey(req.VoterID, req.VoterDirectoryID), members.ReplicaKeys())
	}
	return nil
}

func (m *Machine) addRaftVoter(v View, req *kmsg.AddRaftVoterRequest) ([]metadata.Record, *kmsg.AddRaftVoterResponse) {
	resp := req.ResponseKind().(*kmsg.AddRaftVoterResponse)
	if r := m.ValidateAddVoter(v.Image, req); r != nil {
		resp.ErrorCode, resp.ErrorMessage = r.Code.Code, r.Message()
		return nil, resp
	}
	added := metadata.NewVoter(req.VoterID, req.VoterDirectoryID, nil)
	for _, l := range req.Listeners {
		added.Endpoints = append(added.Endpoints, metadata.KRaftVoterEndpoint{Name: strings.Clone(l.Name), Host: strings.Clone(l.Host), Port: l.Port})
	}
	if !endpointsFit(added.Endpoints) {
		r := protocol.Refuse(kerr.InvalidRequest, "The listeners of a voter may have %d bytes in all: name fewer, or shorter ones", mostEndpointBytes)
		resp.ErrorCode, resp.ErrorMessage = r.Code.Code, r.Message()
		return nil, resp
	}
	v.name(append(slices.Clone(v.Image.Voters), added))
	return nil, resp
}

// refuseRemoval says why a voter cannot be removed; nil: it can, if enough of the others are there.
func (m *Machine) ValidateRemoveVoter(image *metadata.Image, req *kmsg.RemoveRaftVoterRequest) *refusal {
	members := metadata.VoterSet(image.Voters)
	r := refuseAny(image, req.ClusterID, req.VoterID, req.VoterDirectoryID, "Remove")
	switch {
	case r != nil:
	case image.KRaftVersion == 0:
		r = protocol.Refuse(kerr.UnsupportedVersion, "Cluster doesn't support removing voter because the kraft.version feature is 0")
	case members.ByRaftID(metadata.RaftID(req.VoterID, req.VoterDirectoryID)) == nil:
		r = protocol.Refuse(kerr.VoterNotFound, "Cannot remove voter %s from the set of voters %s", metadata.ReplicaKey(req.VoterID, req.VoterDirectoryID), members.ReplicaKeys())
	case len(members) == 1:
		r = protocol.Refuse(kerr.InvalidRequest, "Controller %d is the only voter: add another one before this one is removed", req.VoterID)
	case req.VoterID == m.nodeID:
		r = protocol.Refuse(kerr.NotController, "Controller %d is active: the next one removes it", req.VoterID)
	}
	return r
}

func (m *Machine) removeRaftVoter(v View, req *kmsg.RemoveRaftVoterRequest) ([]metadata.Record, *kmsg.RemoveRaftVoterResponse) {
	resp := req.ResponseKind().(*kmsg.RemoveRaftVoterResponse)
	if r := m.ValidateRemoveVoter(v.Image, req); r != nil {
		resp.ErrorCode, resp.ErrorMessage = r.Code.Code, r.Message()
		return nil, resp
	}
	v.name(metadata.VoterSet(v.Image.Voters).Without(req.VoterID))
	return nil, resp
}

// updateRaftVoter takes what a voter says of itself, as a rule that it listens elsewhere. The answer has no text.
func (m *Machine) updateRaftVoter(v View, req *kmsg.UpdateRaftVoterRequest) ([]metadata.Record, *kmsg.UpdateRaftVoterResponse) {
	resp := req.ResponseKind().(*kmsg.UpdateRaftVoterResponse)
	members, supported := metadata.VoterSet(slices.Clone(v.Image.Voters)), req.KRaftVersionFeature
	var names []string
	for _, l := range req.Listeners {
		names = append(names, l.Name)
	}
	known := members.ByRaftID(metadata.RaftID(req.VoterID, req.VoterDirectoryID))
	var r *refusal
	switch r = refuseAny(v.Image, req.ClusterID, req.VoterID, req.VoterDirectoryID, "Update"); {
	case r != nil:
	case supported.MinSupportedVersion < 0 || supported.MaxSupportedVersion < supported.MinSupportedVersion || !slices.Contains(names, defaultListener(members, m.nodeID)):
		r = protocol.Refuse(kerr.InvalidRequest, "")
	case v.Image.KRaftVersion == 0:
		r = protocol.Refuse(kerr.UnsupportedVersion, "")
	case supported.MinSupportedVersion > v.Image.KRaftVersion || supported.MaxSupportedVersion < v.Image.KRaftVersion:
		r = protocol.Refuse(kerr.InvalidRequest, "")
	case known == nil:
		r = protocol.Refuse(kerr.VoterNotFound, "")
	}
	if r != nil {
		resp.ErrorCode = r.Code.Code
		return nil, resp
	}
	known.KRaftVersionFeature = metadata.KRaftVersionRange{MinSupportedVersion: supported.MinSupportedVersion, MaxSupportedVersion: supported.MaxSupportedVersion}
	known.Endpoints = nil
	for _, l := range req.Listeners {
		known.Endpoints = append(known.Endpoints, metadata.KRaftVoterEndpoint{Name: strings.Clone(l.Name), Host: strings.Clone(l.Host), Port: l.Port})
	}
	if !endpointsFit(known.Endpoints) {
		resp.ErrorCode = kerr.InvalidRequest.Code
		return nil, resp
	}
	v.name(members)
	return nil, resp
}

// listener is the name of the listener by which controllers speak: the first of the active one, self. Where that has none, it is the usual name.
func defaultListener(v metadata.VoterSet, self int32) string {
	if one := v.ByNodeID(self); one != nil && len(one.Endpoints) > 0 {
		return one.Endpoints[0].Name
	}
	return "CONTROLLER"
}

// name has the log name other voters.
func (v View) name(members metadata.VoterSet) {
	slices.SortFunc(members, func(a, b metadata.KRaftVoter) int { return int(a.VoterID) - int(b.VoterID) })
	*v.ControlRecords = []metadata.ControlRecord{&metadata.VotersRecord{Voters: members}}
}

// unregisterController forgets a controller that will not come back (KIP-1312). Ours do not register: those there are come from Apache Kafka.
func (m *Machine) unregisterController(v View, req *kmsg.UnregisterControllerRequest) ([]metadata.Record, *kmsg.UnregisterControllerResponse) {
	resp := req.ResponseKind().(*kmsg.UnregisterControllerResponse)
	for r := range v.Image.Records() {
		if c, ok := r.(*metadata.RegisterControllerRecord); ok && c.ControllerID == req.ControllerID {
			return []metadata.Record{&metadata.UnregisterControllerRecord{ControllerID: req.ControllerID}}, resp
		}
	}
	r := protocol.Refuse(kerr.ControllerIDNotRegistered, "Controller ID %d is not currently registered.", req.ControllerID)
	resp.ErrorCode, resp.ErrorMessage = r.Code.Code, r.Message()
	return nil, resp
}
