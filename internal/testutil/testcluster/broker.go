// Package testcluster runs brokers and clusters inside a Go test. It implements package brokertest,
// which most tests should use.
//
// It links no optional component. The in-package tests of what the background tasks import (admin, its
// subpackages and lock) cannot import brokertasks. They start their brokers with [WithoutTasks], which
// also keeps a task from competing with the code under test.
package testcluster

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"sync"
	"testing"
	"time"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/lib/nosync"
	"minikafka/internal/lib/vfs"
)

// These limits only detect hangs. A controlled shutdown can need an election and several commits, and
// each of their fsyncs can take seconds on a busy machine.
const (
	startTimeout = 3 * time.Minute
	stopTimeout  = time.Minute
)

// NotDurable is the property with which a broker acknowledges records without flushing them, as Apache Kafka does.
const NotDurable = "log.flush.interval.messages=" + config.NeverFlush

// Starter starts brokers and clusters. The functions that add components may be nil.
type Starter struct {
	// Versions holds the broker.Options.Version of a cluster's nodes, by node ID.
	Versions map[int]string
	// NewTasks returns broker.Options.Tasks for a node with the given static configuration.
	NewTasks func(context.Context, *config.Values) (broker.TaskHook, error)
	// NewHTTP is like NewTasks for broker.Options.HTTP.
	NewHTTP        func(*config.Values, *slog.Logger) (func(*broker.Broker) http.Handler, error)
	SchemaRegistry broker.SchemaRegistryFunc
	Metrics        broker.MetricsFunc
	// IsBrokertest selects the behavior for the tests of applications: the setup client is a super user on any
	// listener, a cluster's ID is known in advance, and the cleanup kills its nodes.
	IsBrokertest bool
	// IsServer starts the nodes as servers instead of development brokers.
	IsServer bool
	// Timeout limits each setup method. The default is a minute.
	Timeout time.Duration
	// Customize, if not nil, may change a node's options before each of its starts.
	Customize func(*broker.Options)
	// Defaults holds configs that the properties of a test override.
	Defaults map[string]string
	// SkipFsync makes the fsyncs of all nodes return immediately, so that a busy disk of the test
	// machine adds no fault of its own. The nodes still flush by default. With IsBrokertest they do not, and
	// their fsyncs become real once a config asks for flushes.
	SkipFsync bool
	// InternalPartitions, if positive, is the default number of partitions of the coordinators' topics.
	// Creating the 50 partitions of one such topic costs more than starting a broker.
	InternalPartitions int
}

// WithoutTasks returns a Starter whose brokers accept the configs of background tasks, but run none.
func WithoutTasks() Starter {
	return Starter{NewTasks: func(context.Context, *config.Values) (broker.TaskHook, error) {
		return func(broker.TaskConfig) []broker.Task { return nil }, nil
	}}
}

// WithoutTasksOrFsync is like WithoutTasks, and also sets SkipFsync.
func WithoutTasksOrFsync() Starter {
	s := WithoutTasks()
	s.SkipFsync = true
	return s
}

// Broker implements brokertest.Broker.
type Broker struct {
	*broker.Broker
	// Addr is the host:port of the first listener, or of the controller listener on a dedicated
	// controller.
	Addr string
	Dir  string // data directory

	Fixtures
	clock  *Clock
	single *singleNode // Nil for a node of a Cluster.
}

// Clock implements brokertest.Broker.Clock.
func (b *Broker) Clock() *Clock { return b.clock }

// Start implements brokertest.Start.
func (s Starter) Start(t testing.TB, properties ...string) *Broker {
	t.Helper()
	return s.StartIn(t, t.TempDir(), properties...)
}

// StartIn implements brokertest.StartIn.
func (s Starter) StartIn(t testing.TB, dir string, properties ...string) *Broker {
	t.Helper()
	defaults := config.DevDefaults(dir)
	defaults["listeners"] = "PLAINTEXT://127.0.0.1:0"
	delete(defaults, "advertised.listeners")
	clock := newClock()
	options := broker.Options{Logger: newTestLogger(t), Clock: clock.offsetClock}
	if s.SkipFsync {
		options.FS, options.OnFlushConfig = s.newUnsyncedDisk()
	}
	single, fixtures := new(singleNode), s.newFixtures(t)
	options.Listen = single.listen
	options.IsKillable = s.IsBrokertest
	single.start = func() (*Broker, error) { return s.tryStart(fixtures, defaults, properties, options) }
	b, err := single.start()
	if err != nil {
		t.Fatalf("brokertest: %v", err)
	}
	b.Dir, b.clock = dir, clock
	b.single = single
	b.Kit.StartStoppedNodes = b.startIfStopped
	t.Cleanup(func() {
		if !single.isStopped {
			stopBroker(t, b, "the broker")
		}
	})
	return b
}

// TryStart starts a broker with the given options, and returns the error of its start. It sets o.Config
// to the development defaults and the properties. The default log directory suits only an in-memory
// o.FS. The broker stops when the test finishes; since its disk may have failed, errors are then ignored.
func TryStart(t testing.TB, o broker.Options, properties ...string) (*broker.Broker, error) {
	t.Helper()
	defaults := config.DevDefaults("/unused")
	defaults[config.ActivityEnable.Name()] = "false"
	properties = append([]string{"listeners=PLAINTEXT://127.0.0.1:0"}, properties...)
	values, _, err := Starter{}.loadConfig(defaults, properties)
	if err != nil {
		t.Fatalf("invalid properties: %v", err)
	}
	o.Config = values
	b, err := broker.New(o)
	if err != nil {
		t.Fatalf("invalid options: %v", err)
	}
	if err := b.Start(t.Context()); err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = b.Stop(context.Background()) })
	return b, nil
}

func (s Starter) loadConfig(defaults map[string]string, properties []string) (*config.Values, config.Warnings, error) {
	return config.Load(config.Sources{
		Defaults: defaults, Overrides: properties,
		IsDevelopment: !s.IsServer, IsTemporary: s.IsBrokertest && s.SkipFsync,
	})
}

// newUnsyncedDisk returns the FS and the OnFlushConfig of broker.Options that implement SkipFsync.
func (s Starter) newUnsyncedDisk() (_ vfs.FS, onFlushConfig func()) {
	disk := nosync.OS()
	if s.IsBrokertest {
		return disk, disk.EnableSyncs
	}
	return disk, nil
}

// TryStartOnFS is [TryStart] with a file system as the only option.
func TryStartOnFS(t testing.TB, fsys vfs.FS, properties ...string) (*broker.Broker, error) {
	t.Helper()
	return TryStart(t, broker.Options{FS: fsys}, properties...)
}

func stopBroker(t testing.TB, b *Broker, name string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if err := b.Stop(ctx); err != nil {
		t.Errorf("brokertest: stopping %s: %v", name, err)
	}
}

// newTestLogger returns a logger for brokers whose cleanup is registered after this call.
func newTestLogger(t testing.TB) *slog.Logger {
	w := &logWriter{t: t}
	t.Cleanup(w.close)
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// tryStart starts a broker. It returns an error instead of failing the test, so any goroutine may
// call it.
func (s Starter) tryStart(
	f Fixtures, defaults map[string]string, properties []string, o broker.Options,
) (*Broker, error) {
	defaults = maps.Clone(defaults)
	if !s.IsBrokertest { // The project's own tests cover the request paths of a production node.
		defaults[config.ActivityEnable.Name()] = "false"
	}
	maps.Copy(defaults, s.Defaults)
	if s.InternalPartitions > 0 {
		for _, topic := range []string{"offsets.topic", "transaction.state.log", "share.coordinator.state.topic"} {
			defaults[topic+".num.partitions"] = fmt.Sprint(s.InternalPartitions)
		}
	}
	values, warnings, err := s.loadConfig(defaults, properties)
	if err != nil {
		return nil, err
	}
	for _, w := range warnings.Findings {
		if w.Support == config.Unknown {
			return nil, fmt.Errorf("unknown property %s: %s", w.Name, w.Reason)
		}
	}
	if f.dialer != nil {
		o.TrustedPrincipal = f.dialer.principal
		if values, err = s.addSetupSuperUser(values, defaults, properties); err != nil {
			return nil, err
		}
	}
	o.Config, o.SchemaRegistry, o.Metrics, o.TestKit = values, s.SchemaRegistry, s.Metrics, f.Kit
	if s.Customize != nil {
		s.Customize(&o)
	}
	if s.NewTasks != nil {
		o.Tasks, err = s.NewTasks(f.T.Context(), values)
	}
	if s.NewHTTP != nil && err == nil {
		o.HTTP, err = s.NewHTTP(values, o.Logger)
	}
	if err != nil {
		return nil, err
	}
	b, err := broker.New(o)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(f.T.Context())
	defer time.AfterFunc(startTimeout, cancel).Stop() // The context must outlive a successful start.
	if err := b.Start(ctx); err != nil {
		return nil, err
	}
	addr := append(b.Endpoints(), b.ControllerEndpoints()...)[0].Address()
	f.addrs = func() []string { return []string{addr} }
	return &Broker{Broker: b, Addr: addr, Fixtures: f}, nil
}

// logWriter forwards the broker's log to the test log. It discards lines after the test, when
// logging would panic: Broker.Stop waits only a limited time for a background task.
type logWriter struct {
	t      testing.TB
	mu     sync.Mutex
	closed bool
}

func (w *logWriter) Write(p []byte) (int, error) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.closed {
		w.t.Log(string(p))
	}
	return len(p), nil
}

func (w *logWriter) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
}
