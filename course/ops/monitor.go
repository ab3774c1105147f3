package ops

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"minikafka/course/group"
	"minikafka/course/queue"
)

// Monitor serves /metrics, /healthz and the status page. It samples lag whenever it is asked.
//
// Monitor 提供 /metrics、/healthz 和状态页。积压是在收到请求时才采样的。
type Monitor struct {
	Broker      *queue.Broker
	Coordinator *group.Coordinator
	Metrics     *Metrics
	Probes      map[string]Probe
	Tracker     LagTracker

	mu sync.Mutex // guards Tracker; 保护 Tracker
}

func (m *Monitor) progress() []Progress {
	m.mu.Lock()
	defer m.mu.Unlock()
	var samples []Sample
	for name, offsets := range m.Coordinator.Committed() {
		for tp, committed := range offsets {
			if start, end, err := m.Broker.Offsets(tp); err == nil {
				key := GroupPartition{Group: name, TopicPartition: tp}
				samples = append(samples, Sample{GroupPartition: key, Committed: committed, Start: start, End: end})
			}
		}
	}
	slices.SortFunc(samples, func(a, b Sample) int {
		return cmp.Or(
			cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition),
		)
	})
	return m.Tracker.Update(time.Now(), samples)
}

// Handler returns the HTTP endpoints.
//
// Handler 返回这些 HTTP 接口。
func (m *Monitor) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /healthz", HealthHandler(m.Probes, 2*time.Second))
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		var gauges Metrics // Rebuilt for each scrape, so that no stale series remain; 每次抓取都重建，不会残留过时的序列
		for _, p := range m.progress() {
			labels := Labels{"group": p.Group, "topic": p.Topic, "partition": fmt.Sprint(p.Partition)}
			var stuck float64
			if p.Stuck {
				stuck = 1
			}
			gauges.Add("consumer_lag", labels, float64(p.Lag))
			gauges.Add("consumer_stuck", labels, stuck)
		}
		w.Header().Set("Content-Type", "text/plain; version=0.0.4")
		fmt.Fprint(w, gauges.Text(), m.Metrics.Text())
	})
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		if err := WriteStatus(w, m.progress()); err != nil {
			slog.Warn("failed to write the status page", "error", err)
		}
	})
	return mux
}
