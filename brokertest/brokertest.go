// Package brokertest runs a whole broker inside a Go test: on a free port of the loopback interface,
// with its data in a directory of the test, stopped when the test ends.
//
//	b := brokertest.Start(t)
//	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
//
// Nodes, Apart and Quorum run a Cluster, whose nodes can be killed and parted. examples/unittest shows both.
//
// Next: [minikafka/devtools/sim], a cluster without real disks, network and time.
package brokertest

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"minikafka/broker"
	"minikafka/config"
)

const stopTimeout = 10 * time.Second

// Broker is a running broker.
type Broker struct {
	*broker.Broker
	Addr string // host:port of its first listener; of a node that is a controller alone, where that listens
	Dir  string // its data

	clock *Clock
}

// Clock is the broker's time.
func (b *Broker) Clock() *Clock { return b.clock }

// Start runs a fresh broker with the given properties ("name=value") over those of a broker for
// development. It returns when the broker answers.
func Start(t testing.TB, properties ...string) *Broker {
	t.Helper()
	return StartIn(t, t.TempDir(), properties...)
}

// StartIn is Start with the data in dir, which may hold those of an earlier broker.
func StartIn(t testing.TB, dir string, properties ...string) *Broker {
	t.Helper()
	defaults := config.Dev(dir)
	defaults["listeners"] = "PLAINTEXT://127.0.0.1:0"
	delete(defaults, "advertised.listeners")
	clock := newClock()
	b := start(t, defaults, properties, broker.Options{Logger: logger(t), Clock: clock.movable})
	b.Dir, b.clock = dir, clock
	t.Cleanup(func() { stop(t, b, "the broker") })
	return b
}

func stop(t testing.TB, b *Broker, who string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if err := b.Stop(ctx); err != nil {
		t.Errorf("brokertest: stopping %s: %v", who, err)
	}
}

func logger(t testing.TB) *slog.Logger {
	return slog.New(slog.NewTextHandler(logWriter{t}, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func start(t testing.TB, defaults map[string]string, properties []string, o broker.Options) *Broker {
	t.Helper()
	b, err := tryStart(t, defaults, properties, o)
	if err != nil {
		t.Fatalf("brokertest: %v", err)
	}
	return b
}

// tryStart may be called by any goroutine of a test.
func tryStart(t testing.TB, defaults map[string]string, properties []string, o broker.Options) (*Broker, error) {
	values, _, err := config.Load(config.Sources{Defaults: defaults, Overrides: properties})
	if err != nil {
		return nil, err
	}
	o.Config = values
	b, err := broker.New(o)
	if err != nil {
		return nil, err
	}
	if err := b.Start(t.Context()); err != nil {
		return nil, err
	}
	return &Broker{Broker: b, Addr: append(b.Endpoints(), b.ControllerEndpoints()...)[0].Address()}, nil
}

// logWriter shows the broker's warnings with the test's output.
type logWriter struct{ t testing.TB }

func (w logWriter) Write(p []byte) (int, error) {
	w.t.Helper()
	w.t.Log(string(p))
	return len(p), nil
}
