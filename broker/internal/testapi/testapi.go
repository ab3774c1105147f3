// Package testapi implements the HTTP endpoints with which client tests in any language control a
// broker. They are disabled by default; see docs/guides/fault-injection.md.
//
//	/faults    inject errors, delays and disconnects into requests
//	/clock     read or advance the broker's clock
//	/reset     delete all topics and groups
//	/snapshot  copy all topics and committed offsets to memory
//	/restore   return to a snapshot
package testapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/internal/httpserver"
	"minikafka/config"
	"minikafka/groupcoord"
	"minikafka/handlers"
	"minikafka/internal/clock"
	"minikafka/metadata"
	"minikafka/replication"
)

// Options configures the test API.
type Options struct {
	// Clock is the broker's clock. The /clock endpoint works only if it can be advanced.
	Clock clock.Clock
	// MaxSnapshotBytes limits the total size of all snapshots.
	MaxSnapshotBytes int64
	// CreateInitialTopics recreates the broker's startup topics after a reset.
	CreateInitialTopics func(context.Context)
	// Node returns the node's components, or an error if the node is starting or stopping.
	Node func() (Node, error)
}

// Node holds the components that reset, snapshot and restore operate on. On a dedicated controller
// only Cluster is set.
type Node struct {
	Cluster interface {
		handlers.Controller
		Image() *metadata.Image
	}
	Partitions *replication.Manager
	Groups     *groupcoord.Service
	Handlers   *handlers.Handlers
}

// API implements the test endpoints. A nil *API represents a disabled test API.
type API struct {
	opts   Options
	faults faults

	mu        sync.Mutex // Serializes reset, snapshot and restore, and guards the fields below.
	node      Node
	snapshots map[string]*snapshot
}

// New returns an API with no faults and no snapshots.
func New(opts Options) *API { return &API{opts: opts} }

// controllerTimeout is the timeout of CreateTopics and DeleteTopics requests.
const controllerTimeout = 10 * time.Second

// Wrap returns serve with fault injection applied, or serve itself if a is nil. It uses image to
// resolve topic IDs.
func (a *API) Wrap(serve ServeFunc, image func() *metadata.Image) ServeFunc {
	if a == nil {
		return serve
	}
	return a.faults.around(serve, func(id [16]byte) string {
		if t := image().TopicByID(id); t != nil {
			return t.Name
		}
		return ""
	})
}

func (a *API) serveFaults(w http.ResponseWriter, r *http.Request) { a.faults.ServeHTTP(w, r) }

// Mount registers the test endpoints on mux. If a is nil, they respond with 403 Forbidden.
func (a *API) Mount(mux *http.ServeMux) {
	for path, serve := range map[string]http.HandlerFunc{
		"/faults": a.serveFaults, "/clock": a.serveClock, "/reset": a.serveReset, "/snapshot": a.serveSnapshot, "/restore": a.serveRestore,
	} {
		if a == nil {
			serve = func(w http.ResponseWriter, _ *http.Request) {
				http.Error(w, "this broker does nothing for tests: "+config.HTTPFaults.Name()+"=true allows it", http.StatusForbidden)
			}
		}
		mux.HandleFunc(path, serve)
	}
}

// readJSON takes the body of a request. What it does not know is an error: a test that is spelt wrong must not pass.
func readJSON(w http.ResponseWriter, r *http.Request, into any) error {
	in := json.NewDecoder(http.MaxBytesReader(w, r.Body, httpserver.MaxHeaderBytes))
	in.DisallowUnknownFields()
	return in.Decode(into)
}

// mostAhead is as far as the clock goes.
const mostAhead = 100 * 365 * 24 * time.Hour

// serveClock tells the broker's time, and moves it ahead.
func (a *API) serveClock(w http.ResponseWriter, r *http.Request) {
	movable, ok := a.opts.Clock.(*clock.Movable)
	if !ok {
		http.Error(w, "the program around this broker has its own clock for it", http.StatusNotImplemented)
		return
	}
	switch r.Method {
	case http.MethodGet:
	case http.MethodPost:
		var asked struct {
			AdvanceMs int64 `json:"advanceMs"`
		}
		err := readJSON(w, r, &asked)
		if most := (mostAhead - clock.Ahead(movable)).Milliseconds(); err == nil && (asked.AdvanceMs <= 0 || asked.AdvanceMs > most) {
			err = fmt.Errorf("advanceMs is from 1 to %d", most)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		movable.Advance(time.Duration(asked.AdvanceMs) * time.Millisecond)
	default:
		http.Error(w, "GET or POST", http.StatusMethodNotAllowed)
		return
	}
	httpserver.WriteJSON(w, http.StatusOK, map[string]any{"now": movable.Now().UTC().Truncate(time.Millisecond), "aheadMs": clock.Ahead(movable).Milliseconds()})
}

func (a *API) serveReset(w http.ResponseWriter, r *http.Request) {
	a.serveInTurn(w, r, func(ctx context.Context, _ string) (any, error) { return nil, a.reset(ctx) })
}

// serveInTurn serves what concerns all topics: one request at a time, and each to its end. A client that has gone before its turn may
// have begun another test.
func (a *API) serveInTurn(w http.ResponseWriter, r *http.Request, do func(ctx context.Context, name string) (answer any, err error)) {
	var asked struct {
		Name string `json:"name"`
	}
	if r.Method != http.MethodPost {
		http.Error(w, "POST", http.StatusMethodNotAllowed)
		return
	}
	if err := readJSON(w, r, &asked); err != nil && !errors.Is(err, io.EOF) {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	node, err := a.opts.Node()
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.node = node
	if r.Context().Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), turnTimeout)
	defer cancel()
	answer, err := do(ctx, asked.Name)
	refused := refusal("")
	switch {
	case errors.As(err, &refused):
		http.Error(w, err.Error(), http.StatusConflict)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	case answer != nil:
		httpserver.WriteJSON(w, http.StatusCreated, answer)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}

// turnTimeout is far more than any of them takes.
const turnTimeout = time.Minute

// reset deletes all topics. Groups and transactions go with those that hold them, and the topics of the start come back.
func (a *API) reset(ctx context.Context) error {
	a.faults.clear()
	if err := a.deleteTopics(ctx); err != nil {
		return err
	}
	a.opts.CreateInitialTopics(ctx)
	return nil
}

// deleteTopics deletes all topics, and nobody remembers them.
func (a *API) deleteTopics(ctx context.Context) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Version, req.TimeoutMillis = 6, int32(controllerTimeout.Milliseconds())
	for t := range a.node.Cluster.Image().Topics() {
		topic := kmsg.NewDeleteTopicsRequestTopic()
		topic.TopicID = t.ID
		req.Topics = append(req.Topics, topic)
	}
	resp, err := a.node.Cluster.Request(ctx, req)
	if err != nil {
		return fmt.Errorf("deleting all topics: %w", err)
	}
	for _, t := range resp.(*kmsg.DeleteTopicsResponse).Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil && !errors.Is(err, kerr.UnknownTopicID) { // somebody else was faster
			return fmt.Errorf("deleting topic %s: %w", metadata.UUID(t.TopicID), err)
		}
	}
	if a.node.Handlers != nil {
		a.node.Handlers.ForgetDeletions()
	}
	return nil
}
