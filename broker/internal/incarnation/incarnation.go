// Package incarnation identifies one run of a broker to the controller, and tells the controller
// whether the broker still has the records of its previous run.
package incarnation

import (
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/controller"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
)

// Incarnation is one run of a broker.
type Incarnation struct {
	id          [16]byte
	store       *logstore.Store
	recordsLost bool // A log directory was wiped or rolled back since the last registration.
}

// Start chooses the incarnation ID and detects a wiped or rolled-back disk. It must run
// before any log is created. last is the broker's previous registration, or nil. standalone is true
// if this node is the only controller.
func Start(store *logstore.Store, last *metadata.Broker, standalone bool, log *slog.Logger) Incarnation {
	i := Incarnation{id: protocol.NewUUID(), store: store}
	if standalone && len(store.DirStatuses()) == 1 {
		return i // The metadata was rolled back together with the logs, if at all.
	}
	var previous logstore.Registration
	if last != nil {
		previous = logstore.Registration{Incarnation: logstore.UUID(last.IncarnationID), Epoch: last.Epoch}
		for _, id := range last.Directories {
			previous.Dirs = append(previous.Dirs, logstore.UUID(id))
		}
	}
	if i.recordsLost = i.store.StartIncarnation(i.id, previous); i.recordsLost {
		log.Warn("a log directory or the cluster metadata was wiped or restored from an old copy; this broker's " +
			"replicas may lack acknowledged records. A replicated partition without another eligible replica stays " +
			"offline until the logs of all its replicas are compared; see docs/operations/recovery.md")
	}
	return i
}

// HasLostRecords reports whether a log directory is older than the broker's previous run.
func (i Incarnation) HasLostRecords() bool { return i.recordsLost }

// RegistrationRequest returns the BrokerRegistration request. rack may be empty.
func (i Incarnation) RegistrationRequest(
	nodeID int32, rack string, endpoints []metadata.Endpoint,
) kmsg.BrokerRegistrationRequest {
	req := kmsg.NewBrokerRegistrationRequest()
	req.Version, req.BrokerID, req.ClusterID = 4, nodeID, i.store.ClusterID()
	req.PreviousBrokerEpoch = i.store.PreviousBrokerEpoch()
	req.IncarnationID = i.id
	if i.recordsLost {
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
