package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/lib/loopback"
)

// devNode is a node of a development cluster that can be stopped and restarted.
type devNode struct {
	id      int
	options broker.Options
	claim   *projectClaim
	state   atomic.Pointer[string] // "stopped", "starting", "running" or "stopping".
	// latest is the broker of the latest start. Unlike the field broker, it can be read while the node stops.
	latest atomic.Pointer[broker.Broker]

	mu      sync.Mutex // Guards the fields below, and is held while the node stops.
	broker  *broker.Broker
	cancel  context.CancelFunc // Interrupts the start.
	started func() error       // Waits for the start to complete and returns its result.
}

func (n *devNode) currentState() string {
	if s := n.state.Load(); s != nil {
		return *s
	}
	return "stopped"
}

// start starts the node in the background unless it is starting or running. wait blocks until the
// node runs, which needs a majority of the controllers. ctx bounds only the start.
func (n *devNode) start(ctx context.Context) (wait func() error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.currentState() != "stopped" {
		return n.started
	}
	b, err := broker.New(n.options)
	if err != nil {
		return func() error { return fmt.Errorf("node %d: %w", n.id, err) }
	}
	ctx, cancel := context.WithCancel(ctx)
	n.state.Store(new("starting"))
	n.broker, n.cancel = b, cancel
	n.latest.Store(b)
	n.started = sync.OnceValue(func() error {
		if err := b.Start(ctx); err != nil {
			n.state.Store(nil)
			return fmt.Errorf("node %d: %w", n.id, err)
		}
		n.claim.setServing(n, true)
		n.state.Store(new("running"))
		return nil
	})
	go n.started() //nolint:errcheck // Callers of wait receive the error.
	return n.started
}

// stop shuts the node down, or interrupts its start.
func (n *devNode) stop(ctx context.Context) error {
	return n.end(func(b *broker.Broker) error { return b.Stop(ctx) })
}

// kill ends the node like kill -9, or interrupts its start.
func (n *devNode) kill() error { return n.end((*broker.Broker).Kill) }

func (n *devNode) end(stopBroker func(*broker.Broker) error) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.currentState() == "starting" {
		n.cancel()
	}
	if n.currentState() == "stopped" || n.started() != nil {
		return nil // A node that failed to start has stopped.
	}
	defer n.cancel()
	n.claim.setServing(n, false)
	n.state.Store(new("stopping"))
	defer n.state.Store(nil)
	return stopBroker(n.broker)
}

// devCluster is a set of nodes in one process. They replicate and elect leaders over TCP like
// separate processes.
type devCluster struct {
	nodes []*devNode
	claim *projectClaim
	// kit is nil unless the control API includes the test API.
	kit *broker.TestKit
	// hasDefaultTestAPI is true if no config has enabled the test API, which then needs unsecured nodes.
	hasDefaultTestAPI bool
	// isTemporary is true if the data is removed after Stop, which therefore needs no controlled shutdown.
	isTemporary bool
}

// Start starts all nodes and returns once every broker's metadata lists all brokers and initial topics.
func (c *devCluster) Start(ctx context.Context) (err error) {
	results := make(chan error, len(c.nodes))
	for _, n := range c.nodes {
		wait := n.start(ctx)
		go func() { results <- wait() }()
	}
	for i := 0; i < len(c.nodes) && err == nil; i++ {
		err = <-results
	}
	for i := 0; i < len(c.nodes) && err == nil; i++ {
		err = c.nodes[i].broker.AwaitBrokers(ctx, len(c.nodes))
		if err == nil {
			err = c.nodes[i].broker.CreateTopics(ctx)
		}
	}
	if err != nil {
		stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		return errors.Join(err, c.Stop(stopCtx))
	}
	return nil
}

// Stop stops the brokers, and then the controllers concurrently, because controlled shutdown needs
// the quorum.
func (c *devCluster) Stop(ctx context.Context) error {
	c.claim.retract()
	for _, n := range c.nodes {
		// The nodes would warn of each other's absence, or report the interrupted shutdown.
		if level := n.options.LogLevel; c.isTemporary {
			level.Set(slog.LevelError + 1)
		} else if len(c.nodes) > 1 && level.Level() == slog.LevelWarn {
			level.Set(slog.LevelError)
		}
	}
	ctx, skipWaits := context.WithCancel(ctx)
	defer skipWaits()
	if c.isTemporary {
		skipWaits()
	}
	errs := make([]error, len(c.nodes))
	voters := devVoterCount(len(c.nodes))
	for _, group := range [][]*devNode{c.nodes[voters:], c.nodes[:voters]} {
		var wg sync.WaitGroup
		for _, n := range group {
			wg.Go(func() { errs[n.id-1] = n.stop(ctx) })
		}
		wg.Wait()
	}
	if c.isTemporary {
		return nil
	}
	return errors.Join(errs...)
}

// startStoppedNodes implements broker.TestKit.StartStoppedNodes. The nodes start together, because each needs
// a majority of the controllers. They are not started after lifetime is done.
func (c *devCluster) startStoppedNodes(lifetime, ctx context.Context) error {
	results := make(chan error, len(c.nodes))
	for _, n := range c.nodes {
		wait := n.start(lifetime)
		go func() { results <- wait() }()
	}
	for range c.nodes {
		select {
		case err := <-results:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// runningBrokers returns the nodes that run, in the order of their IDs.
func (c *devCluster) runningBrokers() (running []*broker.Broker) {
	for _, n := range c.nodes {
		b := n.latest.Load()
		// After a concurrent restart, the state is that of another broker.
		if n.currentState() == "running" && b == n.latest.Load() {
			running = append(running, b)
		}
	}
	return running
}

// serveControl serves the control API on a reserved address, unless it is empty, until ctx is done.
func (c *devCluster) serveControl(ctx context.Context, ports *portReservations, address string, log *slog.Logger) {
	if address == "" {
		return
	}
	server := &http.Server{Handler: c.controlHandler(ctx, log), ReadHeaderTimeout: 10 * time.Second}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	sockets, _ := loopback.Listen(ports.listen, address) // The sockets are already bound.
	for _, socket := range sockets {
		go server.Serve(socket) //nolint:errcheck // It returns ErrServerClosed.
	}
}

// nodeStartWait is how long a start request waits before it responds that the node is starting.
const nodeStartWait = 10 * time.Second

// controlHandler serves GET /nodes, POST /nodes/{id}/start, /stop and /kill, and the test API to programs on
// this host. Nodes are not started after ctx is done.
func (c *devCluster) controlHandler(ctx context.Context, log *slog.Logger) http.Handler {
	type status struct {
		ID    int    `json:"id"`
		State string `json:"state"`
		// Ports lets a client tell whether this is the cluster that it has selected. Only the list has it.
		Ports []int32 `json:"ports,omitempty"`
		// DataDir lets a command tell whether this is another project's cluster. Only the list has it.
		DataDir string `json:"dataDir,omitempty"`
	}
	respond := func(w http.ResponseWriter, code int, body any) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(code)
		_ = json.NewEncoder(w).Encode(body) // The client may have disconnected.
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /nodes", func(w http.ResponseWriter, _ *http.Request) {
		var all []status
		for _, n := range c.nodes {
			s := status{ID: n.id, State: n.currentState()}
			listeners, _ := config.Listeners(n.options.Config) // Loading the config has validated them.
			for _, l := range listeners {
				s.Ports = append(s.Ports, l.Port)
			}
			s.DataDir, _ = filepath.Abs(config.Get(n.options.Config, config.LogDirs)[0]) // Empty means unknown.
			all = append(all, s)
		}
		respond(w, http.StatusOK, all)
	})
	mux.HandleFunc("POST /nodes/{id}/{action}", func(w http.ResponseWriter, r *http.Request) {
		id, _ := strconv.Atoi(r.PathValue("id"))
		action := r.PathValue("action")
		done, isKnownAction := map[string]string{"start": "started", "stop": "stopped", "kill": "killed"}[action]
		if !isKnownAction {
			http.Error(w, "path must be /nodes/ID/start, /nodes/ID/stop or /nodes/ID/kill", http.StatusNotFound)
			return
		}
		if id < 1 || id > len(c.nodes) {
			message := fmt.Sprintf("node %s does not exist; use an ID from 1 to %d", r.PathValue("id"), len(c.nodes))
			http.Error(w, message, http.StatusNotFound)
			return
		}
		if code, err := c.nodes[id-1].control(ctx, action, log); err != nil {
			http.Error(w, err.Error(), code)
		} else {
			c.kit.RecordEvent(fmt.Sprintf("the test %s node %d", done, id))
			respond(w, code, status{ID: id, State: c.nodes[id-1].currentState()})
		}
	})
	testAPI := c.testAPIHandler()
	protection := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		checked := r.WithContext(r.Context()) // Make a shallow copy.
		checked.Method = http.MethodPost      // CrossOriginProtection always allows GET.
		if err := protection.Check(checked); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		if !broker.IsLocalRequest(r) {
			http.Error(w, "nodes can be controlled only from this host, via localhost", http.StatusForbidden)
			return
		}
		if strings.HasPrefix(r.URL.Path, "/nodes") {
			mux.ServeHTTP(w, r)
			return
		}
		testAPI.ServeHTTP(w, r)
	})
}

// testAPIHandler serves the test API, or the 403 that says how to enable it. A dynamic config can secure a
// node at any time, so each request checks that.
func (c *devCluster) testAPIHandler() http.Handler {
	enabled, disabled := http.NewServeMux(), http.NewServeMux()
	c.kit.Mount(enabled)
	(*broker.TestKit)(nil).Mount(disabled)
	isSecured := func(n *devNode) bool {
		b := n.latest.Load()
		return b != nil && b.IsSecured()
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c.hasDefaultTestAPI && slices.ContainsFunc(c.nodes, isSecured) {
			disabled.ServeHTTP(w, r)
			return
		}
		enabled.ServeHTTP(w, r)
	})
}

// control starts, stops or kills the node and returns the HTTP status of the result.
func (n *devNode) control(ctx context.Context, action string, log *slog.Logger) (int, error) {
	//nolint:gosec // The logger quotes its message.
	log.Info("received request to "+action+" node", "node", n.id)
	done := make(chan error, 1)
	switch action {
	case "kill":
		done <- n.kill()
	case "stop":
		stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		done <- n.stop(stopCtx)
	default:
		wait := n.start(ctx)
		go func() {
			err := wait()
			if err != nil && !errors.Is(err, context.Canceled) {
				log.Error("failed to start node", "node", n.id, "error", err)
			}
			done <- err
		}()
	}
	select {
	case err := <-done:
		if err != nil {
			return http.StatusInternalServerError, err
		}
		return http.StatusOK, nil
	case <-time.After(nodeStartWait):
		return http.StatusAccepted, nil
	}
}
