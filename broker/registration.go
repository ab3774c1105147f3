package broker

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/lifecycle"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/loggers"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
)

// registerAndUnfence registers the broker and waits until it is unfenced. The replica manager must
// already be running.
func (b *Broker) registerAndUnfence(ctx context.Context) error {
	// Report directory assignments first: registering overwrites the previous list of directories.
	if last := b.cluster.Image().Broker(b.nodeID); last != nil {
		if err := b.dirAssignments.Send(ctx, last.Epoch, b.partitions.MismatchedDirAssignments(last, b.cluster.Image())); err != nil {
			return fmt.Errorf("failed to report log directory assignments: %w", err)
		}
	}
	l := lifecycle.New(b.registrationRequest(), lifecycle.Options{
		Controller: b.cluster, Standalone: b.standalone, Clock: b.opts.Clock, Logger: b.logger(loggers.Lifecycle),
		HeartbeatInterval: config.Get(b.opts.Config, config.BrokerHeartbeatIntervalMs),
		SessionTimeout:    config.Get(b.opts.Config, config.BrokerSessionTimeoutMs),
		CordonDirs:        b.cordonLogDirs, OnRegistered: b.store.SetBrokerEpoch, Fatal: b.handleFatalError,
	})
	b.lifecycle.Store(l)
	if err := l.AwaitRegistration(ctx, config.Get(b.opts.Config, config.InitialBrokerRegistrationTimeoutMs)); err != nil {
		return err
	}
	b.cluster.Subscribe("lifecycle", l.Apply)
	// Listen before unfencing. Clients may learn that this broker is a leader before it does, and
	// the controller treats a refused connection as a sign that the broker has exited.
	if err := b.network.Broker.ResumeListening(); err != nil {
		return err
	}
	return l.Unfence(ctx)
}

// startIncarnation chooses the incarnation ID and detects a wiped or rolled-back disk. It must run
// before any log is created.
func (b *Broker) startIncarnation() {
	b.incarnation = protocol.NewUUID()
	if b.standalone {
		return // The metadata was rolled back together with the logs, if at all.
	}
	var previous logstore.Registration
	if last := b.cluster.Image().Broker(b.nodeID); last != nil {
		previous = logstore.Registration{Incarnation: logstore.UUID(last.IncarnationID), Epoch: last.Epoch}
		for _, id := range last.Directories {
			previous.Dirs = append(previous.Dirs, logstore.UUID(id))
		}
	}
	if b.recordsLost = b.store.StartIncarnation(b.incarnation, previous); b.recordsLost {
		b.opts.Logger.Warn("a log directory was wiped or restored from an old copy; its replicas will not lead until they have caught up")
	}
}

// registrationRequest returns the BrokerRegistration request.
func (b *Broker) registrationRequest() kmsg.BrokerRegistrationRequest {
	req := kmsg.NewBrokerRegistrationRequest()
	req.Version, req.BrokerID, req.ClusterID = 4, b.nodeID, b.store.ClusterID()
	req.PreviousBrokerEpoch = b.store.PreviousBrokerEpoch()
	req.IncarnationID = b.incarnation
	if b.recordsLost {
		req.PreviousBrokerEpoch = controller.EpochRecordsLost
	}
	if rack := config.Get(b.opts.Config, config.BrokerRack); rack != "" {
		req.Rack = &rack
	}
	for _, e := range b.network.Broker.Endpoints() {
		l := kmsg.NewBrokerRegistrationRequestListener()
		l.Name, l.Host, l.Port, l.SecurityProtocol = e.Name, e.Host, e.Port, e.SecurityProtocol
		req.Listeners = append(req.Listeners, l)
	}
	for _, f := range metadata.BrokerFeatures() {
		feature := kmsg.NewBrokerRegistrationRequestFeature()
		feature.Name, feature.MinSupportedVersion, feature.MaxSupportedVersion = f.Name, f.Min, f.Max
		req.Features = append(req.Features, feature)
	}
	for _, d := range b.store.Dirs() {
		if !d.Offline {
			req.LogDirs = append(req.LogDirs, d.ID)
		}
	}
	return req
}

// brokerEpoch returns the broker epoch, or -1 before registration.
func (b *Broker) brokerEpoch() int64 {
	if l := b.lifecycle.Load(); l != nil {
		return l.Epoch()
	}
	return -1
}

// mayBeFenced reports whether the broker lacks a valid lease with the controller.
func (b *Broker) mayBeFenced() bool {
	l := b.lifecycle.Load()
	return l == nil || l.MayBeFenced()
}

// controlledShutdown moves the broker's partition leaderships and returns its final broker epoch,
// or -1 if it never registered.
func (b *Broker) controlledShutdown(ctx context.Context) (epoch int64, err error) {
	l := b.lifecycle.Load()
	if l == nil {
		return -1, nil
	}
	epoch = l.Epoch()
	if !config.Get(b.opts.Config, config.ControlledShutdownEnable) {
		l.Stop()
		return epoch, nil
	}
	return epoch, l.Shutdown(ctx)
}
