package faultproxy

import (
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Action is the kind of fault applied to a request.
type Action int8

// Fault actions. Pass forwards the request normally.
const (
	Pass        Action = iota
	Delay              // Delay delivers the request late, even if the client has disconnected.
	Abandon            // Abandon disconnects the client immediately and delivers the request late.
	Replay             // Replay delivers the request now, and again later on a new connection.
	DropRequest        // DropRequest disconnects the client without delivering the request.
	// DropResponse delivers the request, then disconnects instead of responding.
	DropResponse
)

// String returns the action's name for logs.
func (a Action) String() string {
	return [...]string{"pass", "delay", "abandon", "replay", "drop request", "drop response"}[a]
}

// Fault is the action chosen for a request and, for actions that wait, its delay.
type Fault struct {
	Action Action
	After  time.Duration
}

// Rule gives the probability (0 to 1) of each action for an API key and version range.
type Rule struct {
	Key kmsg.Key
	// MinVersion and MaxVersion are the inclusive range of API versions that the rule matches. A
	// MaxVersion of 0 means no upper bound.
	MinVersion, MaxVersion                            int16
	Delay, Abandon, Replay, DropRequest, DropResponse float64
}

// Plan chooses random faults according to its rules. It is safe for concurrent use.
type Plan struct {
	mu    sync.Mutex
	rng   *rand.Rand
	rules []Rule
	// maxDelay is the upper bound of a request's delay.
	maxDelay time.Duration
	enabled  bool
}

// minDelay is the lower bound of a request's delay.
const minDelay = 3 * time.Millisecond

// NewPlan returns a plan that injects no faults until SetEnabled(true) is called.
func NewPlan(seed uint64, maxDelay time.Duration, rules ...Rule) *Plan {
	return &Plan{rng: rand.New(rand.NewPCG(seed, 0xfa017)), rules: rules, maxDelay: maxDelay}
}

// SetEnabled turns fault injection on or off.
func (p *Plan) SetEnabled(enabled bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.enabled = enabled
}

func (p *Plan) chooseFault(key, version int16) Fault {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.rules {
		if !p.enabled || r.Key.Int16() != key || version < r.MinVersion || r.MaxVersion > 0 && version > r.MaxVersion {
			continue
		}
		roll := p.rng.Float64()
		for _, choice := range []struct {
			action      Action
			probability float64
		}{
			{Delay, r.Delay},
			{Abandon, r.Abandon},
			{Replay, r.Replay},
			{DropRequest, r.DropRequest},
			{DropResponse, r.DropResponse},
		} {
			if roll < choice.probability {
				return Fault{choice.action, p.randomDelay()}
			}
			roll -= choice.probability
		}
	}
	return Fault{}
}

// randomDelay returns a log-uniform duration between minDelay and maxDelay.
func (p *Plan) randomDelay() time.Duration {
	span := math.Log(float64(p.maxDelay) / float64(minDelay))
	return time.Duration(float64(minDelay) * math.Exp(p.rng.Float64()*span))
}
