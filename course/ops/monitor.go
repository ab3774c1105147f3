package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"html/template"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"minikafka/course/api"
	"minikafka/course/client"
	"minikafka/course/group"
)

// Monitor serves /metrics, /healthz, /manage and the web page, for one broker or its whole cluster.
// It samples lag whenever it is asked.
//
// Monitor 为单个 Broker 或它所在的整个集群提供 /metrics、/healthz、/manage 和网页。积压是在收到请求时才采样的。
type Monitor struct {
	Cluster     api.Cluster
	Client      *client.Client
	Coordinator *group.Coordinator
	Metrics     *Metrics
	Probes      map[string]Probe
	Actions     map[string]Action
	Tracker     LagTracker

	mu sync.Mutex // guards Tracker; 保护 Tracker
}

func (m *Monitor) progress(ctx context.Context) ([]Progress, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	groups, err := m.Coordinator.Store.All(ctx)
	if err != nil {
		return nil, err
	}
	topics := m.Cluster.Describe().Topics
	var samples []Sample
	for name, offsets := range groups {
		for tp, committed := range offsets {
			if tp.Partition < 0 || int(tp.Partition) >= len(topics[tp.Topic]) {
				continue // A client can commit for any partition; 客户端可以为不存在的分区提交
			}
			start, end, err := m.Client.Offsets(ctx, tp)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", tp, err)
			}
			key := GroupPartition{Group: name, TopicPartition: tp}
			samples = append(samples, Sample{GroupPartition: key, Committed: committed, Start: start, End: end})
		}
	}
	slices.SortFunc(samples, func(a, b Sample) int {
		return cmp.Or(
			cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition),
		)
	})
	return m.Tracker.Update(time.Now(), samples), nil
}

// Handler returns the HTTP endpoints.
//
// Handler 返回这些 HTTP 接口。
func (m *Monitor) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /healthz", HealthHandler(m.Probes, 2*time.Second))
	mux.Handle("/manage", ManageHandler(m.Actions))
	mux.HandleFunc("GET /{$}", m.servePage)
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, r *http.Request) {
		var gauges Metrics // Rebuilt for each scrape, so that no stale series remain; 每次抓取都重建，不会残留过时的序列
		progress, err := m.progress(r.Context())
		if err != nil {
			gauges.Add("consumer_lag_unknown", nil, 1)
		}
		for _, p := range progress {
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
	return mux
}

// restOfPage follows the output of WriteStatus.
//
// restOfPage 接在 WriteStatus 的输出之后。
var restOfPage = template.Must(template.New("").Parse(`
{{with .LagError}}<p>Lag is unknown: {{.}}{{end}}
{{range $group, $id := .Coordinators}}<p>Coordinator of {{$group}}: broker {{$id}}
{{end}}<h2>Live brokers: {{len .Brokers}}</h2>
{{range $id, $address := .Brokers}}<p>Broker {{$id}}: {{$address}}
{{end}}<table><tr><th>Partition<th>Leader<th>Replicas<th>ISR
{{range $topic, $all := .Topics}}{{range $i, $p := $all -}}
<tr><td>{{$topic}}-{{$i}}<td>{{$p.Leader}}<td>{{$p.Replicas}}<td>{{$p.ISR}}
{{end}}{{end}}</table><h2>Manage</h2>
{{range $name, $a := .Actions}}<form method="post" action="/manage">
<input name="argument" size="40" placeholder="{{$a.Usage}}"> <button name="action" value="{{$name}}">{{$name}}</button>
</form>{{end}}`))

func (m *Monitor) servePage(w http.ResponseWriter, r *http.Request) {
	progress, lagErr := m.progress(r.Context())
	coordinators := map[string]int32{}
	for _, p := range progress {
		if id, _, err := m.Coordinator.Locate(r.Context(), p.Group); err == nil {
			coordinators[p.Group] = id
		}
	}
	cluster := m.Cluster.Describe()
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	err := errors.Join(WriteStatus(w, progress), restOfPage.Execute(w, map[string]any{
		"LagError": lagErr, "Coordinators": coordinators,
		"Brokers": cluster.Brokers, "Topics": cluster.Topics, "Actions": m.Actions,
	}))
	if err != nil {
		slog.Warn("failed to write the web page", "error", err)
	}
}
