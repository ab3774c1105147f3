// Package brokertest runs brokers inside a Go test. A broker listens on a free loopback port,
// stores its data in a temporary directory, and stops when the test finishes.
//
//	b := brokertest.Start(t)
//	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
//
// [StartCluster] and its variants start a [Cluster], which supports killing nodes and partitioning
// the network. Both types can create and seed topics and inject faults. See examples/unittest.
package brokertest

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"minikafka/broker"
	"minikafka/config"
)

const stopTimeout = 10 * time.Second

// Broker is a running in-process broker.
type Broker struct {
	*broker.Broker
	// Addr is the host:port of the first listener, or of the controller listener on a dedicated
	// controller.
	Addr string
	Dir  string // data directory

	fixtures
	clock *Clock
}

// Clock returns the broker's clock.
func (b *Broker) Clock() *Clock { return b.clock }

// Start starts a broker with an empty data directory and returns once it accepts requests. The
// properties, each "name=value", override the development defaults ([config.DevDefaults]). It fails
// the test if the broker cannot start or a property name is unknown.
func Start(t testing.TB, properties ...string) *Broker {
	t.Helper()
	return StartIn(t, t.TempDir(), properties...)
}

// StartIn is like [Start] but uses dir as the data directory, which may contain the data of an
// earlier broker.
func StartIn(t testing.TB, dir string, properties ...string) *Broker {
	t.Helper()
	defaults := config.DevDefaults(dir)
	defaults["listeners"] = "PLAINTEXT://127.0.0.1:0"
	delete(defaults, "advertised.listeners")
	clock := newClock()
	b := mustStart(t, defaults, properties, broker.Options{Logger: newTestLogger(t), Clock: clock.offsetClock, Faults: new(broker.Faults)})
	b.Dir, b.clock = dir, clock
	t.Cleanup(func() { stopBroker(t, b, "the broker") })
	return b
}

func stopBroker(t testing.TB, b *Broker, name string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if err := b.Stop(ctx); err != nil {
		t.Errorf("brokertest: stopping %s: %v", name, err)
	}
}

func newTestLogger(t testing.TB) *slog.Logger {
	return slog.New(slog.NewTextHandler(logWriter{t}, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func mustStart(t testing.TB, defaults map[string]string, properties []string, o broker.Options) *Broker {
	t.Helper()
	b, err := tryStart(t, defaults, properties, o)
	if err != nil {
		t.Fatalf("brokertest: %v", err)
	}
	return b
}

// tryStart starts a broker. It returns an error instead of failing the test, so any goroutine may
// call it.
func tryStart(t testing.TB, defaults map[string]string, properties []string, o broker.Options) (*Broker, error) {
	values, warnings, err := config.Load(config.Sources{Defaults: defaults, Overrides: properties})
	if err != nil {
		return nil, err
	}
	for _, f := range warnings.Findings {
		if f.Support == config.Unknown {
			return nil, fmt.Errorf("unknown property %s: %s", f.Name, f.Reason)
		}
	}
	o.Config = values
	b, err := broker.New(o)
	if err != nil {
		return nil, err
	}
	if err := b.Start(t.Context()); err != nil {
		return nil, err
	}
	addr := append(b.Endpoints(), b.ControllerEndpoints()...)[0].Address()
	return &Broker{Broker: b, Addr: addr, fixtures: fixtures{t, func() []string { return []string{addr} }, o.Faults}}, nil
}

// logWriter forwards the broker's log to the test log.
type logWriter struct{ t testing.TB }

func (w logWriter) Write(p []byte) (int, error) {
	w.t.Helper()
	w.t.Log(string(p))
	return len(p), nil
}
