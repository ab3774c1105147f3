package controller

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
	"minikafka/protocol"
)

// producerIDBlock is the number of producer ids that a broker gets at once, Kafka's number.
const producerIDBlock = 1000

// registerBroker writes a registration, fenced, or amends that of the same incarnation. A broker's epoch is the offset
// of the batch's first record, as in Kafka. One that was unregistered may come back with an empty disk: it counts as stopped uncleanly.
func (m *machine) registerBroker(v view, req *kmsg.BrokerRegistrationRequest) ([]metadata.Record, *kmsg.BrokerRegistrationResponse) {
	resp := req.ResponseKind().(*kmsg.BrokerRegistrationResponse)
	old := v.image.Broker(req.BrokerID)
	if r := checkRegistration(v, old, req); r != nil {
		resp.ErrorCode = r.Code.Code
		return nil, resp
	}
	b := registration(req)
	if old != nil && old.IncarnationID == b.IncarnationID {
		b.Epoch, b.Fenced, b.InControlledShutdown, b.CordonedDirectories = old.Epoch, old.Fenced, old.InControlledShutdown, old.CordonedDirectories
		resp.BrokerEpoch = b.Epoch
		v.sessions.begin(b.ID, b.Epoch, v.next, v.now)
		return []metadata.Record{b.Registration()}, resp
	}
	b.Epoch, b.Fenced = v.next, true
	resp.BrokerEpoch = b.Epoch
	clean := old != nil && req.Version >= 3 && req.PreviousBrokerEpoch == old.Epoch
	records := takeAway(v, b.ID, elr(v.image) && !clean)
	v.sessions.begin(b.ID, b.Epoch, v.next+int64(len(records)), v.now)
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
func checkRegistration(v view, old *metadata.Broker, req *kmsg.BrokerRegistrationRequest) *refusal {
	if req.ClusterID != v.image.ClusterID {
		return protocol.Refuse(kerr.InconsistentClusterID, "Expected cluster ID %s, but got cluster ID %s", v.image.ClusterID, req.ClusterID)
	}
	if old != nil && old.IncarnationID != req.IncarnationID && v.sessions.inPlace(old.ID, old.Epoch, v.now) {
		return protocol.Refuse(kerr.DuplicateBrokerRegistration, "Another broker is registered with that broker id.")
	}
	if r := checkDirectories(v.image, req); r != nil {
		return r
	}
	return checkFeatures(v.image, req)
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

// heartbeat takes a broker through its life: fenced → unfenced → in controlled shutdown → told to stop.
func (m *machine) heartbeat(v view, req *kmsg.BrokerHeartbeatRequest) ([]metadata.Record, *kmsg.BrokerHeartbeatResponse) {
	resp := req.ResponseKind().(*kmsg.BrokerHeartbeatResponse)
	b, err := registered(v.image, req.BrokerID, req.BrokerEpoch)
	if err != nil {
		resp.ErrorCode = kerr.StaleBrokerEpoch.Code
		return nil, resp
	}
	session := v.sessions.touch(b.ID, b.Epoch, req.CurrentMetadataOffset, v.now)
	online := withoutOffline(b, req)
	records := directoryChanges(v, b, online, req)
	caughtUp := req.CurrentMetadataOffset >= session.registered
	resp.IsCaughtUp, resp.IsFenced = caughtUp, b.Fenced
	switch {
	case b.Fenced && req.WantShutdown, req.WantFence && req.WantShutdown:
		return m.stopNow(v, b, records, resp)
	case b.Fenced && !req.WantFence && caughtUp:
		resp.IsFenced = false
		return append(records, unfence(v, online)...), resp
	case b.Fenced:
		return records, resp
	case b.InControlledShutdown:
		if leadsAny(v.image, b.ID) || !v.sessions.seenByOthers(v.image, b.ID, session.shutdownOffset) {
			return records, resp
		}
		return m.stopNow(v, b, records, resp)
	case req.WantFence:
		resp.IsFenced = true
		return append(records, fence(v, b)...), resp
	case req.WantShutdown && leadsAny(v.image, b.ID):
		records = append(append(records, &metadata.BrokerRegistrationChangeRecord{
			BrokerID: b.ID, BrokerEpoch: b.Epoch, InControlledShutdown: metadata.ChangeShutdown,
		}), takeAway(v, b.ID, false)...)
		session.shutdownOffset = v.next + int64(len(records)) - 1
		return records, resp
	case req.WantShutdown:
		return m.stopNow(v, b, records, resp)
	}
	return records, resp
}

// stopNow fences a broker and tells it to stop. Its session ends here, so that its next life can register at once.
func (m *machine) stopNow(v view, b *metadata.Broker, records []metadata.Record, resp *kmsg.BrokerHeartbeatResponse) ([]metadata.Record, *kmsg.BrokerHeartbeatResponse) {
	resp.IsFenced, resp.ShouldShutdown = true, true
	v.sessions.end(b.ID)
	if b.Fenced {
		return records, resp
	}
	return append(records, fence(v, b)...), resp
}

// vanish takes the news that a broker's connection is closed, so that its next life need not wait for its session's end;
// ended: its process is gone, too, and others take its partitions at once.
func (m *machine) vanish(v view, id int32, epoch int64, ended bool) []metadata.Record {
	b, err := registered(v.image, id, epoch)
	if err != nil {
		return nil
	}
	if !ended {
		v.sessions.close(id, epoch)
		return nil
	}
	v.sessions.end(id)
	if b.Fenced {
		return nil
	}
	return fence(v, b)
}

// fence takes the partitions from a broker, then its right to serve.
func fence(v view, b *metadata.Broker) []metadata.Record {
	return append(takeAway(v, b.ID, false),
		&metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch, Fenced: metadata.ChangeFence})
}

// unfence lets a broker serve, and gives leaders to the partitions that waited for it.
func unfence(v view, b *metadata.Broker) []metadata.Record {
	records := []metadata.Record{&metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch, Fenced: metadata.ChangeUnfence}}
	for t := range sortedTopics(v.image) {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.Leader == metadata.NoLeader {
				alive := func(id int32) bool { return canLead(v.image, p, id) || id == b.ID && hasDirectory(b, p) }
				records = appendChange(records, changeOf(v, t, int32(i), alive).record())
			}
		}
	}
	return records
}

// finish does what is left of a large change of a broker, when the controller before this one ended between two parts. Where the broker's own
// record comes first, its next heartbeat changes nothing. Replicas that cannot lead leave their ISR, and partitions get leaders.
func finish(v view) (records []metadata.Record) {
	for t := range sortedTopics(v.image) {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			away := func(id int32) bool { return !canLead(v.image, p, id) }
			if p.Leader != metadata.NoLeader && !slices.ContainsFunc(p.ISR, away) {
				continue
			}
			c := changeOf(v, t, int32(i), func(id int32) bool { return !away(id) })
			c.wanted.ISR = slices.DeleteFunc(slices.Clone(p.ISR), away)
			if r := c.record(); r != nil && (r.Leader != nil || p.Leader != metadata.NoLeader) {
				records = append(records, r)
			}
		}
	}
	return records
}

// withoutOffline is a broker with the directories alone that work now. One that has none is about to end.
func withoutOffline(b *metadata.Broker, req *kmsg.BrokerHeartbeatRequest) *metadata.Broker {
	online := slices.DeleteFunc(slices.Clone(b.Directories), func(d metadata.UUID) bool { return slices.Contains(req.OfflineLogDirs, [16]byte(d)) })
	if len(online) == 0 || len(online) == len(b.Directories) {
		return b
	}
	left := *b
	left.Directories = online
	return &left
}

// directoryChanges follows what a broker says of its directories: replicas in one that broke are led by others.
func directoryChanges(v view, b, left *metadata.Broker, req *kmsg.BrokerHeartbeatRequest) []metadata.Record {
	change := metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch}
	changed := left != b
	if changed {
		change.LogDirs = left.Directories
	}
	if req.CordonedLogDirs != nil {
		cordoned := make([]metadata.UUID, len(req.CordonedLogDirs))
		for i, d := range req.CordonedLogDirs {
			cordoned[i] = d
		}
		if b.CordonedDirectories == nil || !slices.Equal(b.CordonedDirectories, cordoned) {
			change.CordonedLogDirs, changed = cordoned, true
		}
	}
	if !changed {
		return nil
	}
	records := []metadata.Record{&change}
	if change.LogDirs == nil {
		return records
	}
	for t := range sortedTopics(v.image) {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if slices.Contains(p.Replicas, b.ID) && hasDirectory(b, p) && !hasDirectory(left, p) {
				alive := func(id int32) bool { return id != b.ID && canLead(v.image, p, id) }
				records = appendChange(records, changeOf(v, t, int32(i), alive).without(b.ID).record())
			}
		}
	}
	return records
}

func (m *machine) allocateProducerIDs(v view, req *kmsg.AllocateProducerIDsRequest) ([]metadata.Record, *kmsg.AllocateProducerIDsResponse) {
	resp := req.ResponseKind().(*kmsg.AllocateProducerIDsResponse)
	if _, err := registered(v.image, req.BrokerID, req.BrokerEpoch); err != nil {
		resp.ErrorCode = kerr.StaleBrokerEpoch.Code
		return nil, resp
	}
	resp.ProducerIDStart, resp.ProducerIDLen = v.image.NextProducerID, producerIDBlock
	return []metadata.Record{&metadata.ProducerIdsRecord{
		BrokerID: req.BrokerID, BrokerEpoch: req.BrokerEpoch, NextProducerID: v.image.NextProducerID + producerIDBlock,
	}}, resp
}

// registered finds a broker by id and epoch. Kafka has one code for both errors.
func registered(image *metadata.Image, id int32, epoch int64) (*metadata.Broker, error) {
	b := image.Broker(id)
	if b == nil || b.Epoch != epoch {
		return nil, fmt.Errorf("%w: broker %d with epoch %d is not registered", kerr.StaleBrokerEpoch, id, epoch)
	}
	return b, nil
}

func isActive(image *metadata.Image, id int32) bool {
	b := image.Broker(id)
	return b != nil && b.Active()
}

// canLead says whether a replica's broker is active and has the replica's directory.
func canLead(image *metadata.Image, p *metadata.Partition, id int32) bool {
	b := image.Broker(id)
	return b != nil && b.Active() && hasDirectory(b, p)
}

// hasDirectory says whether the directory of b's replica works; one that is not assigned yet does.
func hasDirectory(b *metadata.Broker, p *metadata.Partition) bool {
	i := slices.Index(p.Replicas, b.ID)
	if i < 0 || i >= len(p.Directories) {
		return i >= 0
	}
	d := p.Directories[i]
	return d == metadata.MigratingDirectory || d == metadata.UnassignedDirectory || slices.Contains(b.Directories, d)
}

func leadsAny(image *metadata.Image, id int32) bool {
	for t := range image.Topics() {
		for i := range t.Partitions {
			if t.Partitions[i].Leader == id {
				return true
			}
		}
	}
	return false
}

// takeAway takes a broker out of every ISR, and the leadership where it has it. One that stopped without flushing is
// not eligible any more, either.
func takeAway(v view, id int32, unclean bool) (records []metadata.Record) {
	for t := range sortedTopics(v.image) {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			concerned := p.Leader == id || slices.Contains(p.ISR, id) || unclean && slices.Contains(p.ELR, id)
			if !concerned {
				continue
			}
			c := changeOf(v, t, int32(i), func(other int32) bool { return other != id && canLead(v.image, p, other) }).without(id)
			if unclean {
				c.unclean = []int32{id}
			}
			records = appendChange(records, c.record())
		}
	}
	return records
}

func appendChange(records []metadata.Record, r *metadata.PartitionChangeRecord) []metadata.Record {
	if r == nil {
		return records
	}
	return append(records, r)
}

// sortedTopics visits the topics by name, so that the same image gives the same records.
func sortedTopics(image *metadata.Image) func(func(*metadata.Topic) bool) {
	topics := slices.SortedFunc(image.Topics(), func(a, b *metadata.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return slices.Values(topics)
}

// unregisterBroker forgets a broker that will not come back. Its replicas stay where they are named, for whoever takes its id.
func (m *machine) unregisterBroker(v view, req *kmsg.UnregisterBrokerRequest) ([]metadata.Record, *kmsg.UnregisterBrokerResponse) {
	resp := req.ResponseKind().(*kmsg.UnregisterBrokerResponse)
	b := v.image.Broker(req.BrokerID)
	if b == nil {
		r := protocol.Refuse(kerr.BrokerIDNotRegistered, "Broker ID %d is not currently registered", req.BrokerID)
		resp.ErrorCode, resp.ErrorMessage = r.Code.Code, r.Message()
		return nil, resp
	}
	resp.ErrorMessage = new(string) // Kafka's is empty, not null
	v.sessions.end(b.ID)
	return append(takeAway(v, b.ID, false), &metadata.UnregisterBrokerRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch}), resp
}
