package broker

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/lifecycle"
	"minikafka/config"
	"minikafka/metadata"
	"minikafka/protocol"
)

// enter makes the broker known, and lets it serve: its partitions are there by then.
func (b *Broker) enter(ctx context.Context) error {
	// Before the registration: once that names other directories, nobody knows any more which ones there were.
	if last := b.cluster.Image().Broker(b.nodeID); last != nil {
		if err := b.writePlaces(ctx, last.Epoch, b.partitions.Places(last, b.cluster.Image())); err != nil {
			return fmt.Errorf("writing down the directories of the logs: %w", err)
		}
	}
	l := lifecycle.New(b.registration(), lifecycle.Options{
		Controller: b.cluster, Standalone: b.alone, Clock: b.o.Clock, Logger: b.o.Logger,
		HeartbeatInterval: config.Get(b.o.Config, config.BrokerHeartbeatIntervalMs),
		SessionTimeout:    config.Get(b.o.Config, config.BrokerSessionTimeoutMs),
		CordonDirs:        b.cordon, OnRegistered: b.store.Registered, Fatal: b.fatal,
	})
	b.life.Store(l)
	if err := l.AwaitRegistration(ctx); err != nil {
		return err
	}
	b.cluster.Subscribe("lifecycle", l.Apply)
	// Whoever learns that this broker leads may come before it knows itself, and a controller takes one whose port refuses for dead.
	if err := b.network.Broker.ResumeListening(); err != nil {
		return err
	}
	return l.Unfence(ctx)
}

// registration is what this broker says of itself.
func (b *Broker) registration() kmsg.BrokerRegistrationRequest {
	req := kmsg.NewBrokerRegistrationRequest()
	req.Version, req.BrokerID, req.ClusterID = 4, b.nodeID, b.store.ClusterID()
	req.PreviousBrokerEpoch = b.store.PreviousBrokerEpoch()
	req.IncarnationID = protocol.NewUUID()
	if rack := config.Get(b.o.Config, config.BrokerRack); rack != "" {
		req.Rack = &rack
	}
	for _, e := range b.network.Broker.Endpoints() {
		l := kmsg.NewBrokerRegistrationRequestListener()
		l.Name, l.Host, l.Port, l.SecurityProtocol = e.Name, e.Host, e.Port, e.SecurityProtocol
		req.Listeners = append(req.Listeners, l)
	}
	for _, f := range metadata.SupportedFeatures() {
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

// epoch is the broker's; -1 before it is registered.
func (b *Broker) epoch() int64 {
	if l := b.life.Load(); l != nil {
		return l.Epoch()
	}
	return -1
}

// leave gives up the broker's leaderships, and returns the epoch of the life that ends.
func (b *Broker) leave(ctx context.Context, errs *[]error) (epoch int64) {
	l := b.life.Load()
	if l == nil {
		return -1
	}
	epoch = l.Epoch()
	*errs = append(*errs, l.Shutdown(ctx))
	return epoch
}
