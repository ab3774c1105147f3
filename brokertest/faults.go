package brokertest

import (
	"cmp"
	"crypto/rand"
	"net/http"
	"sync/atomic"
)

// FaultRule is a [Fault] or an event that a test has added. It is removed when that test finishes.
//
// A rule that has never fired means that the test has not tested what it says, so it fails the test when that
// finishes. That does not apply to a rule with a Probability, or after [FaultRule.Remove].
type FaultRule struct {
	fixtures fixtures
	id       int
	owner    string       // The name under which the brokers keep the rule's verdict.
	fired    atomic.Int64 // The latest count, which remains after the removal.
}

// AddFault adds a rule to every node, or only to fault.Node. Its Times are counted across all nodes. It
// fails the test if the rule is invalid.
func (f fixtures) AddFault(fault Fault) *FaultRule {
	f.t.Helper()
	return f.addRule(func(query string, added *Fault) {
		f.t.Helper()
		if err := f.setup.Send(http.MethodPost, "/faults"+query, fault, added); err != nil {
			f.t.Fatalf("brokertest: invalid fault: %v", err)
		}
	})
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
	return f.addRule(func(query string, added *Fault) {
		f.t.Helper()
		f.call(path+query, request, added)
	})
}

// addRule calls add with the query that names the rule's owner, and checks the rule when the test finishes.
func (f fixtures) addRule(add func(query string, added *Fault)) *FaultRule {
	f.t.Helper()
	rule := &FaultRule{fixtures: f, owner: rand.Text()}
	var added Fault
	add("?owner="+rule.owner, &added)
	rule.id = added.ID
	f.t.Cleanup(func() {
		f.t.Helper()
		if failure := rule.remove(); failure != "" && !f.t.Skipped() {
			f.t.Errorf("brokertest: %s", failure)
		}
	})
	return rule
}

// Fired returns the number of requests for which the rule has fired.
func (r *FaultRule) Fired() int {
	r.fixtures.t.Helper()
	if err := r.readFired(); err != nil {
		r.fixtures.t.Fatalf("brokertest: reading fault rule %d: %v", r.id, err)
	}
	return int(r.fired.Load())
}

// AwaitFired waits until the rule has fired Times times, or once if it is unlimited.
func (r *FaultRule) AwaitFired() {
	r.fixtures.t.Helper()
	r.fixtures.call("/await-fault", fields{"id": r.id}, nil)
}

// Remove removes the rule and ends its running delays. It does nothing if the rule has been removed.
func (r *FaultRule) Remove() {
	r.fixtures.t.Helper()
	r.remove()
}

// remove returns the message for a rule that has never fired, or "" if it has or was removed before.
func (r *FaultRule) remove() (failure string) {
	r.fixtures.t.Helper()
	var response struct{ Failure string }
	request := fields{"owner": r.owner, "remove": true}
	err := cmp.Or(r.readFired(), r.fixtures.setup.Send(http.MethodPost, "/check-faults", request, &response))
	if err != nil {
		r.fixtures.t.Errorf("brokertest: removing fault rule %d: %v", r.id, err)
	}
	return response.Failure
}

// readFired updates fired, unless the rule has been removed.
func (r *FaultRule) readFired() error {
	var all []Fault
	err := r.fixtures.setup.Send(http.MethodGet, "/faults?owner="+r.owner, nil, &all)
	for _, fault := range all {
		if fault.ID == r.id {
			r.fired.Store(int64(fault.Fired))
		}
	}
	return err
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
