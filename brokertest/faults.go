package brokertest

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
)

// FaultRule is a [Fault] or an event that a test has added. It is removed when that test finishes.
//
// A rule that has never fired means that the test has not tested what it says, so it fails the test: when
// the test finishes, or when Reset removes the rule. That does not apply to a rule with a
// Probability, or after [FaultRule.Remove].
type FaultRule struct {
	fixtures  fixtures
	id        int
	isRemoved bool // Guarded by activeRules.mu.
	fired     int  // The final count if isRemoved is true.
}

// activeRules holds the rules that the tests have added to some brokers, and that have not been removed.
type activeRules struct {
	mu    sync.Mutex
	rules []*FaultRule
}

// AddFault adds a rule to every node, or only to fault.Node. Its Times are counted across all nodes. It
// fails the test if the rule is invalid.
func (f fixtures) AddFault(fault Fault) *FaultRule {
	f.t.Helper()
	var added Fault
	if err := f.setup.Send(http.MethodPost, "/faults", fault, &added); err != nil {
		f.t.Fatalf("brokertest: invalid fault: %v", err)
	}
	return f.trackRule(added.ID)
}

// WriteFaultOption selects the writes for LoseAck and Reject. The default is the next write to any partition.
type WriteFaultOption func(request map[string]any)

// OnPartition selects only the writes to one partition.
func OnPartition(partition int32) WriteFaultOption {
	return func(request map[string]any) { request["partition"] = partition }
}

// Times selects the next n writes, or all if n is 0.
func Times(n int) WriteFaultOption { return func(request map[string]any) { request["times"] = n } }

// LoseAck makes the brokers store the next write to a topic, and close the connection instead of responding.
// A write with acks=0 and a write that fails do not count. A retry counts as another write.
func (f fixtures) LoseAck(topic string, opts ...WriteFaultOption) *FaultRule {
	f.t.Helper()
	return f.addWriteFault("/lose-ack", topic, opts)
}

// Reject makes the brokers fail the next batch for a topic with INVALID_RECORD, which clients do not retry.
// The other topics of the same request are not affected.
func (f fixtures) Reject(topic string, opts ...WriteFaultOption) *FaultRule {
	f.t.Helper()
	return f.addWriteFault("/reject", topic, opts)
}

func (f fixtures) addWriteFault(path, topic string, opts []WriteFaultOption) *FaultRule {
	f.t.Helper()
	request := fields{"topic": topic}
	for _, apply := range opts {
		apply(request)
	}
	return f.addEvent(path, request)
}

// addEvent runs an operation that returns a rule.
func (f fixtures) addEvent(path string, request fields) *FaultRule {
	f.t.Helper()
	var added Fault
	f.call(path, request, &added)
	return f.trackRule(added.ID)
}

func (f fixtures) trackRule(id int) *FaultRule {
	f.t.Helper()
	rule := &FaultRule{fixtures: f, id: id}
	f.rules.mu.Lock()
	defer f.rules.mu.Unlock()
	f.rules.rules = append(f.rules.rules, rule)
	f.t.Cleanup(func() {
		f.t.Helper()
		rule.removeAndCheck()
	})
	return rule
}

// removeRules removes the rules of all tests, and fails those tests whose rules have never fired.
func (f fixtures) removeRules() {
	f.t.Helper()
	f.rules.mu.Lock()
	rules := slices.Clone(f.rules.rules)
	f.rules.mu.Unlock()
	for _, rule := range rules {
		rule.removeAndCheck()
	}
}

// Fired returns the number of requests for which the rule has fired.
func (r *FaultRule) Fired() int {
	r.fixtures.t.Helper()
	r.fixtures.rules.mu.Lock()
	defer r.fixtures.rules.mu.Unlock()
	if r.isRemoved {
		return r.fired
	}
	state, err := r.read()
	if err != nil {
		r.fixtures.t.Fatalf("brokertest: %v", err)
	}
	return state.Fired
}

// AwaitFired waits until the rule has fired Times times, or once if it is unlimited.
func (r *FaultRule) AwaitFired() {
	r.fixtures.t.Helper()
	r.fixtures.call("/await-fault", fields{"id": r.id}, nil)
}

// Remove removes the rule and ends its running delays. It does nothing if the rule has been removed.
func (r *FaultRule) Remove() {
	r.fixtures.t.Helper()
	if _, err := r.remove(); err != nil {
		r.fixtures.t.Errorf("brokertest: %v", err)
	}
}

func (r *FaultRule) removeAndCheck() {
	t := r.fixtures.t
	t.Helper()
	warning, err := r.remove()
	switch {
	case err != nil:
		t.Errorf("brokertest: %v", err)
	case warning != "" && !t.Skipped():
		t.Errorf("brokertest: %s If that is expected, call Remove.", warning)
	}
}

// remove returns the rule's warning, or "" if it has none or was removed before.
func (r *FaultRule) remove() (warning string, err error) {
	active := r.fixtures.rules
	active.mu.Lock()
	defer active.mu.Unlock()
	if r.isRemoved {
		return "", nil
	}
	r.isRemoved = true
	active.rules = slices.DeleteFunc(active.rules, func(other *FaultRule) bool { return other == r })
	state, err := r.read()
	if err != nil || state.ID == 0 {
		return "", err
	}
	r.fired = state.Fired
	return state.Warning, r.fixtures.setup.Send(http.MethodDelete, fmt.Sprint("/faults/", r.id), nil, nil)
}

// read returns the state of the rule, which is zero if a client of the HTTP API has removed it.
func (r *FaultRule) read() (Fault, error) {
	var all []Fault
	if err := r.fixtures.setup.Send(http.MethodGet, "/faults", nil, &all); err != nil {
		return Fault{}, fmt.Errorf("reading fault rule %d: %w", r.id, err)
	}
	if i := slices.IndexFunc(all, func(fault Fault) bool { return fault.ID == r.id }); i >= 0 {
		return all[i], nil
	}
	return Fault{}, nil
}

// LeaderMove is the change of a partition's leader, with the IDs of both brokers.
type LeaderMove struct{ Partition, From, To int32 }

// MoveLeader makes other brokers the leaders of some partitions of a topic, or of all. It returns when every
// running node knows the new leaders, and these serve their partitions. It needs two running brokers.
func (f fixtures) MoveLeader(topic string, partitions ...int32) (moves []LeaderMove) {
	f.t.Helper()
	var response struct{ Leaders []LeaderMove }
	if len(partitions) == 0 {
		f.call("/move-leader", fields{"topic": topic}, &response)
		return response.Leaders
	}
	for _, partition := range partitions {
		f.call("/move-leader", fields{"topic": topic, "partition": partition}, &response)
		moves = append(moves, response.Leaders...)
	}
	return moves
}
