package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/internal/incarnation"
	"minikafka/config"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/server/lifecycle"
	"minikafka/internal/server/metadata"
)

// registerAndUnfence registers the broker and waits until it is unfenced. The replica manager must
// already be running.
func (b *Broker) registerAndUnfence(ctx context.Context, current incarnation.Incarnation) error {
	// Report directory assignments first: registering overwrites the previous list of directories.
	last := b.cluster.Image().Broker(b.nodeID)
	// A new cluster may not have committed its first records, which include min.insync.replicas.
	isBootstrapped := len(b.cluster.Image().Features()) > 0
	if last == nil && isBootstrapped {
		b.currentConfig.RaiseUnusedMinISR(ctx, b.cluster.Image(), b.cluster.Request)
	}
	// An earlier disk is an exception, because the broker may still be running with its replacement.
	reportsFirst := last != nil && !current.HasOldLogs()
	if reportsFirst {
		if err := b.reportMismatchedDirs(ctx, current, last); err != nil {
			return err
		}
	}
	rack := config.Get(b.opts.Config, config.BrokerRack)
	req := current.RegistrationRequest(b.nodeID, rack, b.network.Broker.Endpoints())
	if b.registry == nil { // Other brokers must not expect this one to run the registry.
		req.Features = slices.DeleteFunc(req.Features, func(f kmsg.BrokerRegistrationRequestFeature) bool {
			return f.Name == metadata.SchemaRegistryFeature
		})
	}
	if b.registryHTTP != nil {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{
			Name: metadata.SchemaRegistryListenerFeature, MaxSupportedVersion: 1,
		})
	}
	if b.registryHTTP != nil && b.isRegistryImplicit() {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{
			Name: metadata.SchemaRegistryImplicitFeature, MaxSupportedVersion: 1,
		})
	}
	l := lifecycle.New(req, lifecycle.Options{
		Controller: b.cluster, Standalone: b.standalone, Clock: b.opts.Clock, Logger: b.logger(loggers.Lifecycle),
		HeartbeatInterval: config.Get(b.opts.Config, config.BrokerHeartbeatIntervalMs),
		SessionTimeout:    config.Get(b.opts.Config, config.BrokerSessionTimeoutMs),
		CordonDirs:        b.cordonLogDirs, OnRegistered: b.store.SetBrokerEpoch, Fatal: b.handleFatalError,
	})
	b.lifecycle.Store(l)
	if err := l.AwaitRegistration(
		ctx, config.Get(b.opts.Config, config.InitialBrokerRegistrationTimeoutMs),
	); err != nil {
		return err
	}
	if !reportsFirst {
		// An unregistered broker keeps its replicas, but has had no epoch with which to report them.
		// A replica that is assigned to a directory outside the registration cannot join the ISR.
		registration := &metadata.Broker{Epoch: l.Epoch()}
		if last != nil {
			registration.Directories = last.Directories
		}
		if err := b.reportMismatchedDirs(ctx, current, registration); err != nil {
			return err
		}
	}
	b.cluster.Subscribe("lifecycle", l.Apply)
	// Listen before unfencing. Clients may learn that this broker is a leader before it does, and
	// the controller treats a refused connection as a sign that the broker has exited.
	if err := b.network.Broker.ResumeListening(); err != nil {
		return err
	}
	if err := l.Unfence(ctx); err != nil {
		return err
	}
	if !isBootstrapped {
		b.currentConfig.RaiseUnusedMinISR(ctx, b.cluster.Image(), b.cluster.Request)
	}
	return nil
}

// reportMismatchedDirs reports the replicas whose log directory differs from the metadata.
// registration supplies the broker epoch and the directories that the broker had.
func (b *Broker) reportMismatchedDirs(
	ctx context.Context, current incarnation.Incarnation, registration *metadata.Broker,
) error {
	image := b.cluster.Image()
	assignments := append(b.partitions.MismatchedDirAssignments(registration, image),
		current.LostReplicas(b.nodeID, image)...)
	if err := b.dirAssignments.Send(ctx, registration.Epoch, assignments); err != nil {
		return fmt.Errorf("failed to report log directory assignments: %w", err)
	}
	return nil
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
	if b.opts.killSwitch.IsKilled() || !config.Get(b.opts.Config, config.ControlledShutdownEnable) {
		l.Stop()
		return epoch, nil
	}
	return epoch, l.Shutdown(ctx)
}
