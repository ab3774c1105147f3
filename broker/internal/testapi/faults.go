package testapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/internal/httpserver"
	"minikafka/broker/internal/network"
	"minikafka/handlers"
	"minikafka/protocol"
)

// fault is what happens to some requests of clients, for tests of these (docs/guides/fault-injection.md). What is not set does not matter.
type fault struct {
	ID int `json:"id"`

	API       string `json:"api,omitempty"` // "Produce"
	Topic     string `json:"topic,omitempty"`
	Partition *int32 `json:"partition,omitempty"`
	Client    string `json:"client,omitempty"` // its client.id
	Group     string `json:"group,omitempty"`

	DelayMs int    `json:"delayMs,omitempty"` // before anything else
	Error   string `json:"error,omitempty"`   // is answered, and nothing is done
	Cut     string `json:"cut,omitempty"`     // the connection: "before" the request is worked on, or "after" it
	Leader  *int32 `json:"leader,omitempty"`  // that Metadata names

	Times  int     `json:"times,omitempty"` // 0: always
	Chance float64 `json:"chance,omitempty"`
	Seed   uint64  `json:"seed,omitempty"`
	Fired  int     `json:"fired"`

	code   int16 // of Error
	chance *rand.Rand
}

const (
	cutBefore, cutAfter = "before", "after"
	mostFaults          = 1000
)

func (f *fault) validate() error {
	metadata := protocol.APIName(kmsg.Metadata.Int16())
	if f.Leader != nil {
		f.API = cmp.Or(f.API, metadata)
	}
	known := slices.ContainsFunc(handlers.Table, func(a handlers.API) bool { return protocol.APIName(a.Key) == f.API })
	for f.code = -1; f.code < network.ErrorCodeSlots && protocol.ErrorName(f.code) != f.Error; f.code++ {
	}
	switch {
	case f.API != "" && !known:
		return fmt.Errorf("there is no API %q", f.API)
	case f.Error != "" && (f.code == 0 || f.code == network.ErrorCodeSlots):
		return fmt.Errorf("there is no error %q", f.Error)
	case f.Cut != "" && f.Cut != cutBefore && f.Cut != cutAfter:
		return fmt.Errorf("cut is %q or %q", cutBefore, cutAfter)
	case f.Leader != nil && f.API != metadata:
		return errors.New("only Metadata names a leader")
	case f.DelayMs <= 0 && f.Error == "" && f.Cut == "" && f.Leader == nil:
		return errors.New("say what is to happen: delayMs, error, cut or leader")
	case f.Times < 0 || f.Chance < 0 || f.Chance > 1:
		return errors.New("times is 0 or more, and chance from 0 to 1")
	}
	return nil
}

// faults are those of a broker. It has them only where minikafka.http.faults is set.
type faults struct {
	mu   sync.Mutex
	last int // id
	all  []*fault
}

// ServeFunc handles a decoded Kafka request.
type ServeFunc = func(context.Context, handlers.API, *handlers.Request, kmsg.Request) handlers.Answer

// around is serve with the faults.
func (f *faults) around(serve ServeFunc, topicName func(id [16]byte) string) ServeFunc {
	return func(ctx context.Context, api handlers.API, r *handlers.Request, body kmsg.Request) handlers.Answer {
		if fetch, ok := body.(*kmsg.FetchRequest); ok {
			if max(fetch.ReplicaID, fetch.ReplicaState.ID) >= 0 {
				return serve(ctx, api, r, body)
			}
			if fetch.SessionEpoch == 0 { // the client gets no session, so that each Fetch names its topics
				fetch.SessionID, fetch.SessionEpoch = 0, -1
			}
		}
		hit := f.next(r, body, topicName)
		if hit == nil {
			return serve(ctx, api, r, body)
		}
		select {
		case <-time.After(time.Duration(hit.DelayMs) * time.Millisecond):
		case <-ctx.Done():
		}
		return hit.answer(ctx, api, body, func() handlers.Answer { return serve(ctx, api, r, body) })
	}
}

// next is the first fault that the request is to have; nil: none.
func (f *faults) next(r *handlers.Request, body kmsg.Request, topicName func(id [16]byte) string) *fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.all) == 0 {
		return nil
	}
	said := whatIsNamed(body, topicName)
	for _, one := range f.all {
		if one.Times > 0 && one.Fired == one.Times || !one.concerns(r, said) || one.Chance > 0 && one.chance.Float64() >= one.Chance {
			continue
		}
		one.Fired++
		return one
	}
	return nil
}

func (f *fault) concerns(r *handlers.Request, said named) bool {
	return (f.API == "" || f.API == protocol.APIName(r.Key)) && (f.Client == "" || f.Client == r.ClientID) &&
		(f.Group == "" || slices.Contains(said.groups, f.Group)) && said.has(f.Topic, f.Partition)
}

// answer is what the client gets, after the delay.
func (f *fault) answer(ctx context.Context, api handlers.API, body kmsg.Request, serve func() handlers.Answer) handlers.Answer {
	produce, ok := body.(*kmsg.ProduceRequest)
	unanswered := ok && produce.Acks == 0
	switch {
	case f.Cut == cutBefore, f.Error != "" && unanswered:
		return handlers.Answer{Close: errFault}
	case f.Error != "":
		return handlers.Answer{Now: refusalOf(api, body, f.code)}
	}
	answer := serve()
	if f.Cut == cutAfter {
		if resp := await(ctx, answer); resp != nil {
			resp.AppendTo(nil) // lets go of records
		}
		return handlers.Answer{Close: errFault}
	}
	if resp, ok := answer.Now.(*kmsg.MetadataResponse); ok && f.Leader != nil {
		f.mislead(resp)
	}
	return answer
}

var errFault = errors.New("a fault that a test asked for")

// mislead names another leader.
func (f *fault) mislead(resp *kmsg.MetadataResponse) {
	for t := range resp.Topics {
		topic := &resp.Topics[t]
		for p := range topic.Partitions {
			if (f.Topic == "" || topic.Topic != nil && *topic.Topic == f.Topic) && (f.Partition == nil || topic.Partitions[p].Partition == *f.Partition) {
				topic.Partitions[p].Leader = *f.Leader
			}
		}
	}
}

// await is the response when it is there; nil: none is due, or the connection has ended.
func await(ctx context.Context, a handlers.Answer) kmsg.Response {
	switch {
	case a.Later != nil:
		return a.Later(ctx)
	case a.Delayed == nil:
		return a.Now
	}
	made := make(chan kmsg.Response, 1)
	a.Delayed.Begin(func(look func() kmsg.Response) {
		if resp := look(); resp != nil {
			made <- resp
		}
	})
	select {
	case resp := <-made:
		return resp
	case <-ctx.Done():
		a.Delayed.End()
		return <-made
	}
}

// ServeHTTP has tests in any language say what is to go wrong.
func (f *faults) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodDelete {
		f.clear()
		w.WriteHeader(http.StatusNoContent)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch r.Method {
	case http.MethodGet:
		httpserver.WriteJSON(w, http.StatusOK, append([]*fault{}, f.all...))
	case http.MethodPost:
		f.add(w, r)
	default:
		http.Error(w, "GET, POST or DELETE", http.StatusMethodNotAllowed)
	}
}

func (f *faults) clear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.all = nil
}

// add is called with mu held.
func (f *faults) add(w http.ResponseWriter, r *http.Request) {
	one := &fault{}
	err := readJSON(w, r, one)
	if err == nil {
		err = one.validate()
	}
	if err == nil && len(f.all) == mostFaults {
		err = fmt.Errorf("there are %d already", mostFaults)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	f.last++
	one.ID, one.Fired, one.chance = f.last, 0, rand.New(rand.NewPCG(one.Seed, 0)) //nolint:gosec // a test wants the same again
	f.all = append(f.all, one)
	httpserver.WriteJSON(w, http.StatusCreated, one)
}
