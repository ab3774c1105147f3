package broker

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"minikafka/broker/internal/httpserver"
	"minikafka/broker/lifecycle"
	"minikafka/config"
)

// What programs ask that look after a process: restart it (/livez), send clients to it (/readyz), wait for it (/startupz).

// phase is how far a node is. Its text is what the node does then.
type phase int32

const (
	phaseNew phase = iota
	phaseLogs
	phaseCluster
	phaseBroker
	phaseServing
	phaseStopping
)

// String says what the node does.
func (p phase) String() string {
	return [...]string{
		"has not begun", "opens its log directories", "waits for the metadata of its cluster, from the controllers",
		"takes over its partitions", "serves", "stops",
	}[p]
}

// progress is written by Start and Stop alone. What a phase stands on is there for whoever sees the phase.
type progress struct {
	phase  atomic.Int32
	opened atomic.Int64 // when the broker began to open its partitions' logs, in nanoseconds since 1970
}

func (p *progress) now() phase { return phase(p.phase.Load()) }

func (p *progress) enter(next phase) {
	if next == phaseBroker {
		p.opened.Store(time.Now().UnixNano())
	}
	p.phase.Store(int32(next))
}

// Health is how a node is, as /startupz and /readyz?verbose show it.
type Health struct {
	Ready   bool     `json:"ready"`
	Reasons []string `json:"reasons"` // why it is not ready; empty when it is
	Started bool     `json:"started"`
	Doing   string   `json:"doing"`
	State   string   `json:"state,omitempty"` // Kafka's name of the broker's state; none on a node that is a controller alone
	// Logs are those of the broker's partitions. A start after a kill verifies them; clients are served meanwhile, and wait for a
	// log that they need.
	Logs LogsHealth `json:"logs"`
}

// LogsHealth is how many logs there are, and how many can be used at once.
type LogsHealth struct {
	Total  int `json:"total"`
	Opened int `json:"opened"`
	// SecondsLeft until all are open, if it goes on as it did so far; 0 when they are.
	SecondsLeft float64 `json:"secondsLeft"`
}

// Health may be called at any time.
func (b *Broker) Health() Health {
	now := b.progress.now()
	h := Health{Reasons: []string{}, Doing: now.String(), Started: now == phaseServing}
	if now != phaseServing {
		h.Reasons = append(h.Reasons, "the node "+now.String())
	}
	if (now == phaseBroker || now == phaseServing) && config.IsBroker(b.o.Config) {
		b.brokerHealth(&h)
	}
	h.Ready = len(h.Reasons) == 0
	return h
}

// AwaitBrokers waits until this node knows so many brokers that serve. A start ends when the controllers have unfenced the
// broker, and the others hear of it a moment later. Valid after Start.
func (b *Broker) AwaitBrokers(ctx context.Context, n int) error {
	for {
		known := 0
		for one := range b.cluster.Image().Brokers() {
			if !one.Fenced {
				known++
			}
		}
		if known >= n {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("node %d knows %d of %d brokers: %w", b.nodeID, known, n, context.Cause(ctx))
		case <-time.After(time.Millisecond):
		}
	}
}

// brokerHealth adds what only a broker has.
func (b *Broker) brokerHealth(h *Health) {
	h.Logs.Total, h.Logs.Opened = b.partitions.Opened()
	if left := h.Logs.Total - h.Logs.Opened; left > 0 && h.Logs.Opened > 0 {
		h.Logs.SecondsLeft = time.Since(time.Unix(0, b.progress.opened.Load())).Seconds() * float64(left) / float64(h.Logs.Opened)
	}
	if l := b.life.Load(); l != nil {
		state, unregistered := l.State()
		h.State = state.String()
		switch {
		case unregistered:
			h.Reasons = append(h.Reasons, "the broker was taken out of the cluster: start it again to bring it back")
		case state != lifecycle.BrokerRunning:
			h.Reasons = append(h.Reasons, "the controllers have not unfenced the broker: its state is "+h.State)
		}
	}
	if behind, example := b.behind(); behind > 0 {
		h.Reasons = append(h.Reasons, fmt.Sprintf("%d of the broker's replicas are not in sync, such as that of %s", behind, example))
	}
}

// behind counts the replicas of this broker that another leads, and that are not in sync.
func (b *Broker) behind() (n int, example string) {
	for t := range b.cluster.Image().Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if slices.Contains(p.Replicas, b.nodeID) && !slices.Contains(p.ISR, b.nodeID) {
				if n++; n == 1 {
					example = fmt.Sprintf("%s-%d", t.Name, i)
				}
			}
		}
	}
	return n, example
}

func (b *Broker) mountHealth(mux *http.ServeMux) {
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { answerHealth(w, true, map[string]bool{"alive": true}) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		h := b.Health()
		if r.URL.Query().Has("verbose") {
			answerHealth(w, h.Ready, h)
			return
		}
		answerHealth(w, h.Ready, struct {
			Ready   bool     `json:"ready"`
			Reasons []string `json:"reasons"`
		}{h.Ready, h.Reasons})
	})
	mux.HandleFunc("GET /startupz", func(w http.ResponseWriter, _ *http.Request) {
		h := b.Health()
		answerHealth(w, h.Started, h)
	})
}

func answerHealth(w http.ResponseWriter, ok bool, body any) {
	status := http.StatusOK
	if !ok {
		status = http.StatusServiceUnavailable
	}
	httpserver.WriteJSON(w, status, body)
}
