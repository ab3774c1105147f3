package fsm

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// The voter set changes by one controller at a time (KIP-853), through a VotersRecord that lists
// all voters. The active controller writes no batch until the previous one is committed, so at most
// one change is in flight. docs/design/quorum.md explains why this is safe and why a leader never removes
// itself.

// validateVoterRequest checks the cluster ID and voter key of an add, remove or update request.
func validateVoterRequest(
	image *metadata.Image, clusterID *string, voter int32, directory metadata.UUID, operation string,
) *apiError {
	switch {
	case clusterID != nil && *clusterID != image.ClusterID:
		return protocol.NewAPIError(
			kerr.InconsistentClusterID,
			"The given id \"%s\" doesn't match the cluster id \"%s\"",
			*clusterID,
			image.ClusterID,
		)
	case voter < 0 || directory == metadata.UUID{}:
		return protocol.NewAPIError(kerr.InvalidRequest, "%s voter request didn't include a valid voter", operation)
	}
	return nil
}

// maxVoterEndpointBytes limits the JSON size of a voter's listeners. The whole voter set must fit
// in one record batch and in the JSON peer handshake.
const maxVoterEndpointBytes = 3000

func endpointsWithinLimit(endpoints []metadata.KRaftVoterEndpoint) bool {
	text, err := json.Marshal(endpoints)
	return err == nil && len(text) <= maxVoterEndpointBytes
}

// ValidateAddVoter returns the error for an invalid AddRaftVoter request, or nil. The checks run in
// Kafka's order. The caller must also check that the new voter has caught up.
func (m *Machine) ValidateAddVoter(image *metadata.Image, req *kmsg.AddRaftVoterRequest) *protocol.APIError {
	if r := validateVoterRequest(image, req.ClusterID, req.VoterID, req.VoterDirectoryID, "Add"); r != nil {
		return r
	}
	voters := metadata.VoterSet(image.Voters)
	var names, endpoints []string
	for _, l := range req.Listeners {
		names = append(names, l.Name)
		endpoints = append(endpoints, fmt.Sprintf("ListenerName(%s)=%s/<unresolved>:%d", l.Name, l.Host, l.Port))
	}
	if required := defaultListener(voters, m.nodeID); !slices.Contains(names, required) {
		return protocol.NewAPIError(kerr.InvalidRequest,
			"Add voter request didn't include the endpoint (Endpoints(endpoints={%s})) for the default listener ListenerName(%s)",
			strings.Join(endpoints, ", "), required)
	}

	if image.KRaftVersion == 0 {
		return protocol.NewAPIError(
			kerr.UnsupportedVersion, "Cluster doesn't support adding voter because the kraft.version feature is 0",
		)
	}
	if voters.ByNodeID(req.VoterID) != nil {
		return protocol.NewAPIError(
			kerr.DuplicateVoter,
			"The voter id for %s is already part of the set of voters %s.",
			metadata.ReplicaKey(req.VoterID, req.VoterDirectoryID),
			voters.ReplicaKeys(),
		)
	}
	return nil
}

// addRaftVoter handles AddRaftVoter. The new voter set is a control record, which it returns
// through View.ControlRecords. It copies the listeners' strings, which belong to the request's
// buffer.
func (m *Machine) addRaftVoter(v View, req *kmsg.AddRaftVoterRequest) ([]metadata.Record, *kmsg.AddRaftVoterResponse) {
	resp := req.ResponseKind().(*kmsg.AddRaftVoterResponse)
	if apiErr := m.ValidateAddVoter(v.Image, req); apiErr != nil {
		resp.ErrorCode = apiErr.Code.Code
		resp.ErrorMessage = apiErr.Message()
		return nil, resp
	}

	added := metadata.NewVoter(req.VoterID, req.VoterDirectoryID, nil)
	for _, l := range req.Listeners {
		added.Endpoints = append(added.Endpoints, metadata.KRaftVoterEndpoint{
			Name: strings.Clone(l.Name),
			Host: strings.Clone(l.Host),
			Port: l.Port,
		})
	}
	if !endpointsWithinLimit(added.Endpoints) {
		apiErr := protocol.NewAPIError(
			kerr.InvalidRequest,
			"The voter's listeners exceed the limit of %d bytes; use fewer or shorter listeners",
			maxVoterEndpointBytes,
		)
		resp.ErrorCode = apiErr.Code.Code
		resp.ErrorMessage = apiErr.Message()
		return nil, resp
	}
	v.writeVoterSet(append(slices.Clone(v.Image.Voters), added))
	return nil, resp
}

// ValidateRemoveVoter returns the error for an invalid RemoveRaftVoter request, or nil. The caller
// must also check that a majority of the remaining voters is reachable.
func (m *Machine) ValidateRemoveVoter(image *metadata.Image, req *kmsg.RemoveRaftVoterRequest) *protocol.APIError {
	apiErr := validateVoterRequest(image, req.ClusterID, req.VoterID, req.VoterDirectoryID, "Remove")
	if apiErr != nil {
		return apiErr
	}
	voters := metadata.VoterSet(image.Voters)
	switch {
	case image.KRaftVersion == 0:
		return protocol.NewAPIError(
			kerr.UnsupportedVersion, "Cluster doesn't support removing voter because the kraft.version feature is 0",
		)
	case voters.ByRaftID(metadata.RaftID(req.VoterID, req.VoterDirectoryID)) == nil:
		return protocol.NewAPIError(
			kerr.VoterNotFound,
			"Cannot remove voter %s from the set of voters %s",
			metadata.ReplicaKey(req.VoterID, req.VoterDirectoryID),
			voters.ReplicaKeys(),
		)
	case len(voters) == 1:
		return protocol.NewAPIError(
			kerr.InvalidRequest, "Controller %d is the only voter; add another voter before removing it", req.VoterID,
		)
	case req.VoterID == m.nodeID:
		// On this error, package controller transfers leadership (docs/design/quorum.md).
		return protocol.NewAPIError(
			kerr.NotController,
			"Controller %d is the active controller and can only be removed by the next leader",
			req.VoterID,
		)
	}
	return nil
}

func (m *Machine) removeRaftVoter(
	v View, req *kmsg.RemoveRaftVoterRequest,
) ([]metadata.Record, *kmsg.RemoveRaftVoterResponse) {
	resp := req.ResponseKind().(*kmsg.RemoveRaftVoterResponse)
	if apiErr := m.ValidateRemoveVoter(v.Image, req); apiErr != nil {
		resp.ErrorCode = apiErr.Code.Code
		resp.ErrorMessage = apiErr.Message()
		return nil, resp
	}
	v.writeVoterSet(metadata.VoterSet(v.Image.Voters).Without(req.VoterID))
	return nil, resp
}

// validateUpdateVoter returns the error for an invalid UpdateRaftVoter request, or nil.
func (m *Machine) validateUpdateVoter(image *metadata.Image, req *kmsg.UpdateRaftVoterRequest) *kerr.Error {
	apiErr := validateVoterRequest(image, req.ClusterID, req.VoterID, req.VoterDirectoryID, "Update")
	if apiErr != nil {
		return apiErr.Code
	}

	voters := metadata.VoterSet(image.Voters)
	required := defaultListener(voters, m.nodeID)
	hasRequiredListener := slices.ContainsFunc(req.Listeners, func(l kmsg.UpdateRaftVoterRequestListener) bool {
		return l.Name == required
	})
	minVersion := req.KRaftVersionFeature.MinSupportedVersion
	maxVersion := req.KRaftVersionFeature.MaxSupportedVersion
	switch {
	case minVersion < 0 || maxVersion < minVersion || !hasRequiredListener:
		return kerr.InvalidRequest
	case image.KRaftVersion == 0:
		return kerr.UnsupportedVersion
	case image.KRaftVersion < minVersion || image.KRaftVersion > maxVersion:
		return kerr.InvalidRequest
	case voters.ByRaftID(metadata.RaftID(req.VoterID, req.VoterDirectoryID)) == nil:
		return kerr.VoterNotFound
	}
	return nil
}

// updateRaftVoter updates a voter's endpoints and supported kraft.version range. The response has
// no error message field.
func (m *Machine) updateRaftVoter(
	v View, req *kmsg.UpdateRaftVoterRequest,
) ([]metadata.Record, *kmsg.UpdateRaftVoterResponse) {
	resp := req.ResponseKind().(*kmsg.UpdateRaftVoterResponse)
	if code := m.validateUpdateVoter(v.Image, req); code != nil {
		resp.ErrorCode = code.Code
		return nil, resp
	}

	voters := metadata.VoterSet(slices.Clone(v.Image.Voters))
	// voter points into the copy, so the assignments below change the new voter set.
	voter := voters.ByRaftID(metadata.RaftID(req.VoterID, req.VoterDirectoryID))
	voter.KRaftVersionFeature = metadata.KRaftVersionRange{
		MinSupportedVersion: req.KRaftVersionFeature.MinSupportedVersion,
		MaxSupportedVersion: req.KRaftVersionFeature.MaxSupportedVersion,
	}
	voter.Endpoints = nil
	for _, l := range req.Listeners {
		voter.Endpoints = append(voter.Endpoints, metadata.KRaftVoterEndpoint{
			Name: strings.Clone(l.Name),
			Host: strings.Clone(l.Host),
			Port: l.Port,
		})
	}
	if !endpointsWithinLimit(voter.Endpoints) {
		resp.ErrorCode = kerr.InvalidRequest.Code
		return nil, resp
	}
	v.writeVoterSet(voters)
	return nil, resp
}

// defaultListener returns the listener name used between controllers: the first listener of the
// active controller self, or "CONTROLLER" if it has none.
func defaultListener(v metadata.VoterSet, self int32) string {
	if voter := v.ByNodeID(self); voter != nil && len(voter.Endpoints) > 0 {
		return voter.Endpoints[0].Name
	}
	return "CONTROLLER"
}

// writeVoterSet sorts voters by node ID and emits a VotersRecord for them.
func (v View) writeVoterSet(voters metadata.VoterSet) {
	slices.SortFunc(voters, func(a, b metadata.KRaftVoter) int { return int(a.VoterID) - int(b.VoterID) })
	*v.ControlRecords = []metadata.ControlRecord{&metadata.VotersRecord{Voters: voters}}
}

// minMetadataVersionForUnregisterController is 4.4-IV2. Earlier releases cannot read the record.
const minMetadataVersionForUnregisterController = 33

// unregisterController removes a controller's registration (KIP-1312). Mini Kafka controllers do
// not register, so registrations exist only in logs written by Apache Kafka.
func (m *Machine) unregisterController(
	v View, req *kmsg.UnregisterControllerRequest,
) ([]metadata.Record, *kmsg.UnregisterControllerResponse) {
	resp := req.ResponseKind().(*kmsg.UnregisterControllerResponse)
	apiErr := protocol.NewAPIError(
		kerr.ControllerIDNotRegistered, "Controller ID %d is not currently registered.", req.ControllerID,
	)
	switch {
	case req.ControllerID == m.nodeID:
		apiErr = protocol.NewAPIError(kerr.InvalidRequest, "Controller cannot unregister itself while it is active.")
	case v.Image.MetadataVersion() < minMetadataVersionForUnregisterController:
		apiErr = protocol.NewAPIError(kerr.UnsupportedVersion,
			"The current MetadataVersion is too old to support controller unregistration.")
	default:
		for r := range v.Image.Records() {
			if c, ok := r.(*metadata.RegisterControllerRecord); ok && c.ControllerID == req.ControllerID {
				return []metadata.Record{&metadata.UnregisterControllerRecord{ControllerID: req.ControllerID}}, resp
			}
		}
	}
	resp.ErrorCode = apiErr.Code.Code
	resp.ErrorMessage = apiErr.Message()
	return nil, resp
}
