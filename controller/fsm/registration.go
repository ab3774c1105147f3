package fsm

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
	"minikafka/protocol"
)

// registerBroker writes a registration, fenced, or amends that of the same incarnation. A broker's epoch is the offset
// of the batch's first record, as in Kafka. One that was unregistered may come back with an empty disk: it counts as stopped uncleanly.
func (m *Machine) registerBroker(v View, req *kmsg.BrokerRegistrationRequest) ([]metadata.Record, *kmsg.BrokerRegistrationResponse) {
	resp := req.ResponseKind().(*kmsg.BrokerRegistrationResponse)
	old := v.Image.Broker(req.BrokerID)
	if r := checkRegistration(v, old, req); r != nil {
		resp.ErrorCode = r.Code.Code
		return nil, resp
	}
	b := registration(req)
	if old != nil && old.IncarnationID == b.IncarnationID {
		b.Epoch, b.Fenced, b.InControlledShutdown, b.CordonedDirectories = old.Epoch, old.Fenced, old.InControlledShutdown, old.CordonedDirectories
		resp.BrokerEpoch = b.Epoch
		v.Heartbeats.begin(b.ID, b.Epoch, v.NextOffset, v.Now)
		return []metadata.Record{b.Registration()}, resp
	}
	b.Epoch, b.Fenced = v.NextOffset, true
	resp.BrokerEpoch = b.Epoch
	clean := old != nil && req.Version >= 3 && req.PreviousBrokerEpoch == old.Epoch
	records := takeAway(v, b.ID, elr(v.Image) && !clean)
	v.Heartbeats.begin(b.ID, b.Epoch, v.NextOffset+int64(len(records)), v.Now)
	return append(records, b.Registration()), resp
}

func registration(req *kmsg.BrokerRegistrationRequest) metadata.Broker {
	b := metadata.Broker{ID: req.BrokerID, IncarnationID: req.IncarnationID, Rack: req.Rack}
	for _, l := range req.Listeners {
		b.Endpoints = append(b.Endpoints, metadata.Endpoint{Name: l.Name, Host: l.Host, Port: l.Port, SecurityProtocol: l.SecurityProtocol})
	}
	for _, f := range req.Features {
		b.Features = append(b.Features, metadata.FeatureRange{Name: f.Name, Min: f.MinSupportedVersion, Max: f.MaxSupportedVersion})
	}
	for _, d := range req.LogDirs {
		b.Directories = append(b.Directories, d)
	}
	return b
}

// checkRegistration has Kafka's checks in Kafka's order (ClusterControlManager.registerBroker).
func checkRegistration(v View, old *metadata.Broker, req *kmsg.BrokerRegistrationRequest) *refusal {
	if req.ClusterID != v.Image.ClusterID {
		return protocol.Refuse(kerr.InconsistentClusterID, "Expected cluster ID %s, but got cluster ID %s", v.Image.ClusterID, req.ClusterID)
	}
	if old != nil && old.IncarnationID != req.IncarnationID && v.Heartbeats.inPlace(old.ID, old.Epoch, v.Now) {
		return protocol.Refuse(kerr.DuplicateBrokerRegistration, "Another broker is registered with that broker id.")
	}
	if r := checkDirectories(v.Image, req); r != nil {
		return r
	}
	return checkFeatures(v.Image, req)
}

// reservedDirectories is how many of the lowest directory ids mean something else than a directory.
const reservedDirectories = 100

func checkDirectories(image *metadata.Image, req *kmsg.BrokerRegistrationRequest) *refusal {
	if req.Version < 2 {
		return nil
	}
	if len(req.LogDirs) == 0 {
		return protocol.Refuse(kerr.InvalidRegistration, "No directories specified in request")
	}
	seen := map[metadata.UUID]bool{}
	for _, d := range req.LogDirs {
		if seen[d] || isReserved(d) {
			return protocol.Refuse(kerr.InvalidRegistration, "Directory %s is reserved or named twice", metadata.UUID(d))
		}
		seen[d] = true
	}
	for b := range image.Brokers() {
		if b.ID != req.BrokerID && slices.ContainsFunc(b.Directories, func(d metadata.UUID) bool { return seen[d] }) {
			return protocol.Refuse(kerr.InvalidRegistration, "Broker %d registers with a directory of broker %d", req.BrokerID, b.ID)
		}
	}
	return nil
}

func isReserved(d metadata.UUID) bool {
	return [15]byte(d[:15]) == [15]byte{} && d[15] < reservedDirectories
}

// checkFeatures wants the finalized level of every feature to be in the broker's range.
func checkFeatures(image *metadata.Image, req *kmsg.BrokerRegistrationRequest) *refusal {
	ranges := map[string]kmsg.BrokerRegistrationRequestFeature{}
	for _, f := range req.Features {
		ranges[f.Name] = f
	}
	if _, ok := ranges[metadata.MetadataVersion]; !ok {
		return protocol.Refuse(kerr.InvalidRegistration, "Request features do not contain 'metadata.version'")
	}
	for name, level := range image.Features() {
		if f := ranges[name]; level < f.MinSupportedVersion || level > f.MaxSupportedVersion {
			return protocol.Refuse(kerr.UnsupportedVersion, "Unable to register because the broker does not support finalized version %d of %s. "+
				"The broker wants a version between %d and %d, inclusive.", level, name, f.MinSupportedVersion, f.MaxSupportedVersion)
		}
	}
	return nil
}

// registered finds a broker by id and epoch. Kafka has one code for both errors.
func registered(image *metadata.Image, id int32, epoch int64) (*metadata.Broker, error) {
	b := image.Broker(id)
	if b == nil || b.Epoch != epoch {
		return nil, fmt.Errorf("%w: broker %d with epoch %d is not registered", kerr.StaleBrokerEpoch, id, epoch)
	}
	return b, nil
}

// unregisterBroker forgets a broker that will not come back. Its replicas stay where they are named, for whoever takes its id.
func (m *Machine) unregisterBroker(v View, req *kmsg.UnregisterBrokerRequest) ([]metadata.Record, *kmsg.UnregisterBrokerResponse) {
	resp := req.ResponseKind().(*kmsg.UnregisterBrokerResponse)
	b := v.Image.Broker(req.BrokerID)
	if b == nil {
		r := protocol.Refuse(kerr.BrokerIDNotRegistered, "Broker ID %d is not currently registered", req.BrokerID)
		resp.ErrorCode, resp.ErrorMessage = r.Code.Code, r.Message()
		return nil, resp
	}
	resp.ErrorMessage = new(string) // Kafka's is empty, not null
	v.Heartbeats.end(b.ID)
	return append(takeAway(v, b.ID, false), &metadata.UnregisterBrokerRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch}), resp
}
