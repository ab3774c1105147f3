// Package incarnation identifies one run of a broker to the controller, and tells the controller
// whether the broker still has the records of its previous run.
package incarnation

import (
	"log/slog"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/controller"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
)

// Incarnation is one run of a broker.
type Incarnation struct {
	id    [16]byte
	store *logstore.Store
	// outdatedDirs and hasOldLogs are the results of logstore.Store.StartIncarnation.
	outdatedDirs   []logstore.UUID
	hasOldLogs     bool
	hasOldMetadata bool // The logs are known to be from a later run than the metadata.
}

// Start chooses the incarnation ID and detects a wiped or rolled-back disk. It must run
// before any log is created. last is the broker's previous registration, or nil. standalone is true
// if this node is the only controller.
func Start(store *logstore.Store, last *metadata.Broker, standalone bool, log *slog.Logger) Incarnation {
	i := Incarnation{id: protocol.NewUUID(), store: store}
	var previous logstore.Registration
	if last != nil {
		previous = logstore.Registration{Incarnation: logstore.UUID(last.IncarnationID), Epoch: last.Epoch}
		previous.IsApacheKafka = !last.ExemptsAddingReplicas() // Only Mini Kafka registers that feature.
		for _, id := range last.Directories {
			previous.Dirs = append(previous.Dirs, logstore.UUID(id))
		}
	}
	// A self-contained node's metadata is rolled back only together with its logs, so it needs no record of the
	// incarnation. One from a run with more directories must stay current, or their return would look like a restore.
	isSelfContained := standalone && len(store.DirStatuses()) == 1
	i.outdatedDirs, i.hasOldLogs = store.StartIncarnation(i.id, previous, isSelfContained)
	i.hasOldMetadata = store.PreviousBrokerEpoch() > previous.Epoch
	if i.hasOldLogs || len(i.outdatedDirs) > 0 {
		log.Warn("a log directory or the cluster metadata was wiped or restored from an old copy; this broker's " +
			"replicas may lack acknowledged records. A replicated partition without another eligible replica stays " +
			"offline until all its logs can be compared; see docs/operations/recovery.md")
	}
	return i
}

// HasOldLogs reports whether a log directory has logs from before the broker's previous run.
func (i Incarnation) HasOldLogs() bool { return i.hasOldLogs }

// LostReplicas returns assignments to LostDirectory for the broker's replicas that a wiped or restored
// directory lacks. It has kept its ID, so they would otherwise count as new and start empty. It writes a loss report
// for each unreplicated log that a restored directory has.
func (i Incarnation) LostReplicas(nodeID int32, image *metadata.Image) (lost []replication.DirAssignment) {
	for t := range image.Topics() {
		for index := range int32(len(t.Partitions)) {
			dir := logstore.UUID(t.Partitions[index].ReplicaDirectory(nodeID))
			if !slices.Contains(i.outdatedDirs, dir) {
				continue
			}
			tp := logstore.TopicPartition{Topic: t.Name, Partition: index}
			if _, found := i.store.PartitionDirID(tp); !found {
				lost = append(lost,
					replication.DirAssignment{Topic: t.ID, Partition: index, Directory: metadata.LostDirectory})
			} else if i.hasOldLogs && !i.hasOldMetadata && len(t.Partitions[index].Replicas) == 1 {
				i.store.ReportReturnedLog(tp, logstore.UUID(t.ID), dir)
			}
		}
	}
	return lost
}

// RegistrationRequest returns the BrokerRegistration request. rack may be empty.
func (i Incarnation) RegistrationRequest(
	nodeID int32, rack string, endpoints []metadata.Endpoint,
) kmsg.BrokerRegistrationRequest {
	req := kmsg.NewBrokerRegistrationRequest()
	req.Version, req.BrokerID, req.ClusterID = 4, nodeID, i.store.ClusterID()
	req.PreviousBrokerEpoch = i.store.PreviousBrokerEpoch()
	req.IncarnationID = i.id
	if i.hasOldLogs {
		req.PreviousBrokerEpoch = controller.EpochRecordsLost
	}
	if rack != "" {
		req.Rack = &rack
	}
	for _, e := range endpoints {
		l := kmsg.NewBrokerRegistrationRequestListener()
		l.Name = e.Name
		l.Host = e.Host
		l.Port = e.Port
		l.SecurityProtocol = e.SecurityProtocol
		req.Listeners = append(req.Listeners, l)
	}
	for _, f := range metadata.BrokerFeatures() {
		feature := kmsg.NewBrokerRegistrationRequestFeature()
		feature.Name = f.Name
		feature.MinSupportedVersion = f.Min
		feature.MaxSupportedVersion = f.Max
		req.Features = append(req.Features, feature)
	}
	for _, d := range i.store.Dirs() {
		if !d.Offline {
			req.LogDirs = append(req.LogDirs, d.ID)
		}
	}
	return req
}
