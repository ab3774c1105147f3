package broker

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/lifecycle"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/clock"
	"minikafka/metadata"
	"minikafka/protocol"
)

// life is the shell of the broker's life under the controller (lifecycle.Machine): its goroutine sends what is due.
type life struct {
	controller cluster
	clock      clock.Clock
	// own: the controller is in this process. It needs no signs of life, and an error of it is final.
	own bool

	mu      sync.Mutex
	machine *lifecycle.Machine
	lease   lease
	changed chan struct{} // closed and replaced when machine changed
	err     error         // of the last request
	// registered is told each epoch.
	registered func(epoch int64)
	ended      chan struct{}
}

// newLife begins with the registration. stop ends its goroutine, whatever state the broker is in.
func (b *Broker) newLife(stop context.Context, own bool) *life {
	interval := config.Get(b.o.Config, config.BrokerHeartbeatIntervalMs)
	// The session is the controller's setting. A broker with rare heartbeats may not have been given it, and its lease would never hold.
	session := max(config.Get(b.o.Config, config.BrokerSessionTimeoutMs), 2*interval)
	if own {
		interval = math.MaxInt64
	}
	l := &life{
		controller: b.cluster, clock: clock.Steady(b.o.Clock), own: own, registered: b.store.Registered,
		lease:   lease{session: session},
		machine: lifecycle.NewMachine(b.registration(), interval), changed: make(chan struct{}), ended: make(chan struct{}),
	}
	b.cordon(l.machine)
	go l.run(stop)
	return l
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
	for _, e := range b.endpoints {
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

// run sends requests until the broker may stop.
func (l *life) run(stop context.Context) {
	defer close(l.ended)
	timer := l.clock.NewTimer(0)
	defer timer.Stop()
	for {
		l.mu.Lock()
		state, due, changed := l.machine.State(), l.machine.Due(), l.changed
		l.mu.Unlock()
		if state == lifecycle.BrokerShuttingDown {
			return
		}
		if wait := due.Sub(l.clock.Now()); wait > 0 {
			timer.Reset(wait)
			select {
			case <-timer.C():
			case <-changed:
			case <-stop.Done():
				return
			}
			continue
		}
		l.mu.Lock()
		req := l.machine.Next()
		l.mu.Unlock()
		asked := l.clock.Now()
		resp, err := l.controller.Request(stop, req)
		if r, ok := resp.(*kmsg.BrokerRegistrationResponse); ok && err == nil && r.ErrorCode == 0 {
			l.registered(r.BrokerEpoch)
		}
		l.change(func(m *lifecycle.Machine) {
			if l.err = m.Answer(l.clock.Now(), resp, err); l.err == nil {
				l.lease.answered(renewal{asked, controller.Applied(resp)}, l.controller.Image().Offset)
			}
		})
		if stop.Err() != nil {
			return
		}
	}
}

// change changes the machine, and has everybody look at it.
func (l *life) change(f func(*lifecycle.Machine)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(l.machine)
	close(l.changed)
	l.changed = make(chan struct{})
}

// await returns when the broker has reached a point of its life.
func (l *life) await(ctx context.Context, reached func(*lifecycle.Machine) bool) error {
	for {
		l.mu.Lock()
		done, err, changed := reached(l.machine), l.err, l.changed
		l.mu.Unlock()
		switch {
		case done:
			return nil
		case l.own && err != nil:
			return err
		}
		select {
		case <-changed:
		case <-l.ended: // perhaps because it has reached that point
			l.mu.Lock()
			defer l.mu.Unlock()
			if reached(l.machine) {
				return nil
			}
			return errors.New("the broker stops")
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		}
	}
}

// cutOff says whether the controller may have fenced this broker without its knowledge.
func (l *life) cutOff() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.own && !l.lease.holds(l.clock.Now(), l.controller.Image().Offset)
}

// epoch is the broker's epoch; -1 before it is registered.
func (l *life) epoch() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.machine.Epoch()
}

// state is where the broker stands, and whether an operator has taken it out of the cluster.
func (l *life) state() (s lifecycle.BrokerState, unregistered bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.machine.State(), l.machine.Unregistered()
}

// registrationTimeout is Kafka's initial.broker.registration.timeout.ms.
const registrationTimeout = time.Minute

// register makes the broker known; its partitions have no leader from then on.
func (l *life) register(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, registrationTimeout)
	defer cancel()
	if err := l.await(ctx, func(m *lifecycle.Machine) bool { return m.Epoch() >= 0 }); err != nil {
		return fmt.Errorf("registering the broker: %w", err)
	}
	return nil
}

// serve asks for the broker's partitions, and returns when it may serve.
func (l *life) serve(ctx context.Context) error {
	l.change((*lifecycle.Machine).Ready)
	if err := l.await(ctx, (*lifecycle.Machine).Serves); err != nil {
		return fmt.Errorf("unfencing the broker: %w", err)
	}
	return nil
}

// leave gives the leaderships to others, and returns when the broker may stop.
func (l *life) leave(ctx context.Context) error {
	l.change((*lifecycle.Machine).Stop)
	if err := l.await(ctx, func(m *lifecycle.Machine) bool { return m.State() == lifecycle.BrokerShuttingDown }); err != nil {
		return fmt.Errorf("giving up leaderships: %w", err)
	}
	return nil
}

// errReplaced: two processes must not lead under one id.
var errReplaced = errors.New("another process has registered with this node.id")

// published is a metadata.Subscriber.
func (b *Broker) published(image *metadata.Image, _ *metadata.Delta) {
	b.life.Load().change(func(m *lifecycle.Machine) {
		before := m.Unregistered()
		m.Published(image)
		if m.Replaced() {
			b.fatal(errReplaced)
		}
		if m.Unregistered() && !before {
			b.o.Logger.Warn("this broker was unregistered: it is no part of the cluster until it is started again")
		}
	})
}
