package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/clock"
	"minikafka/metadata"
)

// What tests in any language have this broker do, where minikafka.http.faults is set (docs/guides/fault-injection.md):
//
//	/faults   requests go wrong, see faults.go
//	/clock    time passes
//	/reset    all topics and groups go
//	/snapshot all topics and groups are copied, see snapshots.go
//	/restore  and come back
func (b *Broker) mountForTests(mux *http.ServeMux) {
	for path, serve := range map[string]http.HandlerFunc{
		"/faults": b.faults.ServeHTTP, "/clock": b.serveClock, "/reset": b.serveReset, "/snapshot": b.serveSnapshot, "/restore": b.serveRestore,
	} {
		if b.faults == nil {
			serve = func(w http.ResponseWriter, _ *http.Request) {
				http.Error(w, "this broker does nothing for tests: "+config.HTTPFaults.Name()+"=true allows it", http.StatusForbidden)
			}
		}
		mux.HandleFunc(path, serve)
	}
}

// readJSON takes the body of a request. What it does not know is an error: a test that is spelt wrong must not pass.
func readJSON(w http.ResponseWriter, r *http.Request, into any) error {
	in := json.NewDecoder(http.MaxBytesReader(w, r.Body, httpHeaderBytes))
	in.DisallowUnknownFields()
	return in.Decode(into)
}

// mostAhead is as far as the clock goes.
const mostAhead = 100 * 365 * 24 * time.Hour

// serveClock tells the broker's time, and moves it ahead.
func (b *Broker) serveClock(w http.ResponseWriter, r *http.Request) {
	movable, ok := b.o.Clock.(*clock.Movable)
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
	writeJSON(w, http.StatusOK, map[string]any{"now": movable.Now().UTC().Truncate(time.Millisecond), "aheadMs": clock.Ahead(movable).Milliseconds()})
}

func (b *Broker) serveReset(w http.ResponseWriter, r *http.Request) {
	b.serveInTurn(w, r, func(ctx context.Context, _ string) (any, error) { return nil, b.reset(ctx) })
}

// serveInTurn serves what concerns all topics: one request at a time, and each to its end. A client that has gone before its turn may
// have begun another test.
func (b *Broker) serveInTurn(w http.ResponseWriter, r *http.Request, do func(ctx context.Context, name string) (answer any, err error)) {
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
	if now := b.progress.now(); now != phaseServing {
		http.Error(w, "the node "+now.String(), http.StatusServiceUnavailable)
		return
	}
	b.snapshots.mu.Lock()
	defer b.snapshots.mu.Unlock()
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
		writeJSON(w, http.StatusCreated, answer)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}

// turnTimeout is far more than any of them takes.
const turnTimeout = time.Minute

// reset deletes all topics. Groups and transactions go with those that hold them, and the topics of the start come back.
func (b *Broker) reset(ctx context.Context) error {
	b.faults.clear()
	if err := b.deleteTopics(ctx); err != nil {
		return err
	}
	b.tryToCreate(ctx, b.o.Topics)
	return nil
}

// deleteTopics deletes all topics, and nobody remembers them.
func (b *Broker) deleteTopics(ctx context.Context) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Version, req.TimeoutMillis = 6, int32(createTopicsTimeout.Milliseconds())
	for t := range b.cluster.Image().Topics() {
		topic := kmsg.NewDeleteTopicsRequestTopic()
		topic.TopicID = t.ID
		req.Topics = append(req.Topics, topic)
	}
	resp, err := b.cluster.Request(ctx, req)
	if err != nil {
		return fmt.Errorf("deleting all topics: %w", err)
	}
	for _, t := range resp.(*kmsg.DeleteTopicsResponse).Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil && !errors.Is(err, kerr.UnknownTopicID) { // somebody else was faster
			return fmt.Errorf("deleting topic %s: %w", metadata.UUID(t.TopicID), err)
		}
	}
	if b.faults.forgetDeletions != nil {
		b.faults.forgetDeletions()
	}
	return nil
}
