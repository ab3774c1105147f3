package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/broker"
)

// devNode is a node of a development cluster that can be stopped and restarted.
type devNode struct {
	id      int
	options broker.Options
	state   atomic.Pointer[string] // "stopped", "starting", "running" or "stopping".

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
	n.started = sync.OnceValue(func() error {
		if err := b.Start(ctx); err != nil {
			n.state.Store(nil)
			return fmt.Errorf("node %d: %w", n.id, err)
		}
		n.state.Store(new("running"))
		return nil
	})
	go n.started() //nolint:errcheck // Callers of wait receive the error.
	return n.started
}

// stop shuts the node down, or interrupts its start.
func (n *devNode) stop(ctx context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.currentState() == "starting" {
		n.cancel()
	}
	if n.currentState() == "stopped" || n.started() != nil {
		return nil // A node that failed to start has stopped.
	}
	defer n.cancel()
	n.state.Store(new("stopping"))
	defer n.state.Store(nil)
	return n.broker.Stop(ctx)
}

// devCluster is a set of nodes in one process. They replicate and elect leaders over TCP like
// separate processes.
type devCluster []*devNode

// Start starts all nodes and returns once every broker's metadata lists all brokers.
func (c devCluster) Start(ctx context.Context) (err error) {
	results := make(chan error, len(c))
	for _, n := range c {
		wait := n.start(ctx)
		go func() { results <- wait() }()
	}
	for i := 0; i < len(c) && err == nil; i++ {
		err = <-results
	}
	for i := 0; i < len(c) && err == nil; i++ {
		err = c[i].broker.AwaitBrokers(ctx, len(c))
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
func (c devCluster) Stop(ctx context.Context) error {
	errs := make([]error, len(c))
	voters := devVoterCount(len(c))
	for _, group := range []devCluster{c[voters:], c[:voters]} {
		var wg sync.WaitGroup
		for _, n := range group {
			wg.Go(func() { errs[n.id-1] = n.stop(ctx) })
		}
		wg.Wait()
	}
	return errors.Join(errs...)
}

// nodeStartWait is how long a start request waits before it responds that the node is starting.
const nodeStartWait = 10 * time.Second

// controlHandler serves GET /nodes and POST /nodes/{id}/start and /stop to programs on this host.
// Nodes are not started after ctx is done.
func (c devCluster) controlHandler(ctx context.Context, log *slog.Logger) http.Handler {
	type status struct {
		ID    int    `json:"id"`
		State string `json:"state"`
	}
	respond := func(w http.ResponseWriter, code int, body any) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(code)
		_ = json.NewEncoder(w).Encode(body) // The client may have disconnected.
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /nodes", func(w http.ResponseWriter, _ *http.Request) {
		var all []status
		for _, n := range c {
			all = append(all, status{n.id, n.currentState()})
		}
		respond(w, http.StatusOK, all)
	})
	mux.HandleFunc("POST /nodes/{id}/{action}", func(w http.ResponseWriter, r *http.Request) {
		id, _ := strconv.Atoi(r.PathValue("id"))
		action := r.PathValue("action")
		if id < 1 || id > len(c) || action != "start" && action != "stop" {
			http.Error(
				w,
				fmt.Sprintf("path must be /nodes/ID/start or /nodes/ID/stop, with an ID from 1 to %d", len(c)),
				http.StatusNotFound,
			)
			return
		}
		if code, err := c[id-1].control(ctx, action, log); err != nil {
			http.Error(w, err.Error(), code)
		} else {
			respond(w, code, status{id, c[id-1].currentState()})
		}
	})
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !broker.IsLocalRequest(r) {
			http.Error(w, "nodes can be controlled only from this host, via localhost", http.StatusForbidden)
			return
		}
		mux.ServeHTTP(w, r)
	}))
}

// control starts or stops the node and returns the HTTP status of the result.
func (n *devNode) control(ctx context.Context, action string, log *slog.Logger) (int, error) {
	log.Warn("received request to "+action+" node", "node", n.id)
	done := make(chan error, 1)
	if action == "stop" {
		stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		done <- n.stop(stopCtx)
	} else {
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
