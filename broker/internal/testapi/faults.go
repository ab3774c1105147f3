package testapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/internal/httpserver"
	"minikafka/broker/internal/network"
	"minikafka/handlers"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// Fault is a fault injection rule (see docs/guides/fault-injection.md). Its fields select requests,
// specify the effect, and limit how often it fires. An unset selector matches every request.
type Fault struct {
	ID int `json:"id"`

	API       string `json:"api,omitempty"` // API name, such as "Produce".
	Topic     string `json:"topic,omitempty"`
	Partition *int32 `json:"partition,omitempty"`
	ClientID  string `json:"clientId,omitempty"`
	Group     string `json:"group,omitempty"`
	Node      *int32 `json:"node,omitempty"` // ID of the node that receives the request.

	// DelayMs delays the request before the fault's error, disconnect or leader override applies.
	DelayMs int    `json:"delayMs,omitempty"`
	Error   string `json:"error,omitempty"` // Error to return instead of handling the request.
	// Disconnect "before" or "after" handling the request.
	Disconnect string `json:"disconnect,omitempty"`
	Leader     *int32 `json:"leader,omitempty"` // Leader ID to report in Metadata responses.

	// Maximum number of times to fire; 0 means unlimited.
	Times       int     `json:"times,omitempty"`
	Probability float64 `json:"probability,omitempty"`
	Seed        uint64  `json:"seed,omitempty"`
	Fired       int     `json:"fired"`

	code int16 // Numeric error code of Error.
	rng  *rand.Rand
}

const (
	disconnectBefore, disconnectAfter = "before", "after"
	maxFaults                         = 1000
)

func (f *Fault) validate() error {
	metadata := protocol.APIName(kmsg.Metadata.Int16())
	if f.Leader != nil {
		f.API = cmp.Or(f.API, metadata)
	}
	known := slices.ContainsFunc(handlers.Table, func(a handlers.API) bool { return protocol.APIName(a.Key) == f.API })
	for f.code = -1; f.code < network.ErrorCodeSlots && protocol.ErrorName(f.code) != f.Error; f.code++ {
	}
	switch {
	case f.API != "" && !known:
		return fmt.Errorf("unknown API %q; use a name such as Produce or OffsetCommit", f.API)
	case f.Error != "" && (f.code == 0 || f.code == network.ErrorCodeSlots):
		return fmt.Errorf("unknown error name %q", f.Error)
	case f.Disconnect != "" && f.Disconnect != disconnectBefore && f.Disconnect != disconnectAfter:
		return fmt.Errorf("disconnect must be %q or %q", disconnectBefore, disconnectAfter)
	case f.Leader != nil && f.API != metadata:
		return errors.New("leader applies only to the Metadata API")
	case f.DelayMs <= 0 && f.Error == "" && f.Disconnect == "" && f.Leader == nil:
		return errors.New("fault has no effect: set delayMs, error, disconnect or leader")
	case f.Times < 0 || f.Probability < 0 || f.Probability > 1:
		return errors.New("times must not be negative, and probability must be between 0 and 1")
	}
	return nil
}

// Faults holds the fault injection rules of one or more brokers in a process. The zero value has no
// rules. It is safe for concurrent use.
type Faults struct {
	// ExemptClientID, unless empty, is a client ID that no rule matches. It must be set before the first
	// use.
	ExemptClientID string

	mu     sync.Mutex
	lastID int // ID of the most recently added fault.
	rules  []*Fault
	used   atomic.Bool // Set by the first rule, or if the HTTP endpoints are enabled.
}

// Add validates and adds a rule, and returns it with its ID.
func (f *Faults) Add(rule Fault) (Fault, error) {
	if err := rule.validate(); err != nil {
		return rule, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.rules) == maxFaults {
		return rule, fmt.Errorf("too many faults (limit %d)", maxFaults)
	}
	f.lastID++
	//nolint:gosec // Faults must be reproducible from the seed.
	rule.ID, rule.Fired, rule.rng = f.lastID, 0, rand.New(rand.NewPCG(rule.Seed, 0))
	f.rules = append(f.rules, new(rule))
	f.used.Store(true)
	return rule, nil
}

// Remove removes the rule with the given ID and reports whether it existed.
func (f *Faults) Remove(id int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := len(f.rules)
	f.rules = slices.DeleteFunc(f.rules, func(rule *Fault) bool { return rule.ID == id })
	return len(f.rules) < n
}

// List returns copies of the rules, oldest first.
func (f *Faults) List() []Fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	list := make([]Fault, len(f.rules))
	for i, rule := range f.rules {
		list[i] = *rule
	}
	return list
}

// ServeFunc handles a decoded Kafka request.
type ServeFunc = func(context.Context, handlers.API, *handlers.Request, kmsg.Request) handlers.Result

// Wrap returns serve with the faults of k applied, or serve itself if k is nil. It uses image to resolve
// topic IDs. Fetches from followers are never affected.
func Wrap(k *Kit, serve ServeFunc, node int32, image func() *metadata.Image) ServeFunc {
	if k == nil {
		return serve
	}
	f := &k.Faults
	topicName := func(id [16]byte) string {
		if t := image().TopicByID(id); t != nil {
			return t.Name
		}
		return ""
	}
	return func(ctx context.Context, api handlers.API, r *handlers.Request, body kmsg.Request) handlers.Result {
		if !f.used.Load() {
			return serve(ctx, api, r, body)
		}
		if fetch, ok := body.(*kmsg.FetchRequest); ok {
			if max(fetch.ReplicaID, fetch.ReplicaState.ID) >= 0 {
				return serve(ctx, api, r, body)
			}
			// Decline new fetch sessions and expire older ones, so that every Fetch lists its topics.
			if fetch.SessionEpoch > 0 {
				resp := fetch.ResponseKind().(*kmsg.FetchResponse)
				resp.ErrorCode = kerr.FetchSessionIDNotFound.Code
				return handlers.Result{Response: resp}
			}
			fetch.SessionID = 0
			fetch.SessionEpoch = -1
		}
		hit := f.matchFault(node, r, body, topicName)
		if hit == nil {
			return serve(ctx, api, r, body)
		}
		clock.Sleep(ctx, clock.Real(), time.Duration(hit.DelayMs)*time.Millisecond)
		return hit.inject(ctx, api, body, func() handlers.Result { return serve(ctx, api, r, body) })
	}
}

// matchFault returns the first fault that fires for the request, or nil.
func (f *Faults) matchFault(
	node int32, r *handlers.Request, body kmsg.Request, topicName func(id [16]byte) string,
) *Fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	isExempt := r.ClientID != "" && r.ClientID == f.ExemptClientID
	if len(f.rules) == 0 || isExempt {
		return nil
	}
	resources := extractResources(body, topicName)
	for _, rule := range f.rules {
		isUsedUp := rule.Times > 0 && rule.Fired == rule.Times
		if isUsedUp || !rule.matches(node, r, resources) {
			continue
		}
		if rule.Probability > 0 && rule.rng.Float64() >= rule.Probability {
			continue
		}
		rule.Fired++
		return rule
	}
	return nil
}

func (f *Fault) matches(node int32, r *handlers.Request, resources requestResources) bool {
	return (f.API == "" || f.API == protocol.APIName(r.Key)) && (f.ClientID == "" || f.ClientID == r.ClientID) &&
		(f.Group == "" || slices.Contains(resources.groups, f.Group)) &&
		resources.contains(f.Topic, f.Partition) &&
		(f.Node == nil || *f.Node == node)
}

// inject applies the fault's error, disconnect or leader override and returns the result.
func (f *Fault) inject(
	ctx context.Context, api handlers.API, body kmsg.Request, serve func() handlers.Result,
) handlers.Result {
	produce, ok := body.(*kmsg.ProduceRequest)
	acksZero := ok && produce.Acks == 0
	switch {
	case f.Disconnect == disconnectBefore, f.Error != "" && acksZero:
		return handlers.Result{CloseErr: errInjectedDisconnect}
	case f.Error != "":
		return handlers.Result{Response: buildErrorResponse(api, body, f.code)}
	}
	result := serve()
	if f.Disconnect == disconnectAfter {
		if resp := awaitResponse(ctx, result); resp != nil {
			// Encode the discarded response, because that releases the log segments that a Fetch
			// references.
			resp.AppendTo(nil)
		}
		return handlers.Result{CloseErr: errInjectedDisconnect}
	}
	if resp, ok := result.Response.(*kmsg.MetadataResponse); ok && f.Leader != nil {
		f.overrideLeader(resp)
	}
	return result
}

var errInjectedDisconnect = errors.New("disconnect injected by the test API")

// overrideLeader replaces the leader of the matching partitions in resp.
func (f *Fault) overrideLeader(resp *kmsg.MetadataResponse) {
	for t := range resp.Topics {
		topic := &resp.Topics[t]
		for p := range topic.Partitions {
			matchesTopic := f.Topic == "" || (topic.Topic != nil && *topic.Topic == f.Topic)
			matchesPartition := f.Partition == nil || topic.Partitions[p].Partition == *f.Partition
			if matchesTopic && matchesPartition {
				topic.Partitions[p].Leader = *f.Leader
			}
		}
	}
}

// awaitResponse blocks until a handler's result is complete. It returns nil if the request has no
// response, and may return nil if the connection has closed.
func awaitResponse(ctx context.Context, a handlers.Result) kmsg.Response {
	switch {
	case a.Async != nil:
		return a.Async(ctx)
	case a.Delayed == nil:
		return a.Response
	}
	completed := make(chan kmsg.Response, 1)
	a.Delayed.Start(func(tryComplete func() kmsg.Response) {
		if resp := tryComplete(); resp != nil {
			completed <- resp
		}
	})
	select {
	case resp := <-completed:
		return resp
	case <-ctx.Done():
		a.Delayed.ForceComplete()
		return <-completed
	}
}

// serveFaults implements /faults: GET lists the faults, POST adds one and DELETE removes all.
func (k *Kit) serveFaults(w http.ResponseWriter, r *http.Request) {
	switch r.Method {
	case http.MethodGet:
		httpserver.WriteJSON(w, http.StatusOK, k.Faults.List())
	case http.MethodPost:
		var rule Fault
		_, err := readRequest(w, r, &rule)
		if err == nil {
			rule, err = k.Faults.Add(rule)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		httpserver.WriteJSON(w, http.StatusCreated, rule)
	case http.MethodDelete:
		k.Faults.clear()
		w.WriteHeader(http.StatusNoContent)
	default:
		http.Error(w, "method must be GET, POST or DELETE", http.StatusMethodNotAllowed)
	}
}

// serveRemoveFault implements DELETE /faults/{id}.
func (k *Kit) serveRemoveFault(w http.ResponseWriter, r *http.Request) {
	if id, _ := strconv.Atoi(r.PathValue("id")); !k.Faults.Remove(id) {
		http.Error(w, fmt.Sprintf("fault %q does not exist", r.PathValue("id")), http.StatusNotFound)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (f *Faults) clear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rules = nil
}
