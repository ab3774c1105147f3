// Package brokermetrics links the Prometheus endpoint, /metrics, into an embedded broker or a test:
//
//	broker.Options{Config: values, Metrics: brokermetrics.New}
//	brokertest.Options{Metrics: brokermetrics.New}
package brokermetrics

import (
	"bytes"
	"log/slog"
	"net/http"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"

	"minikafka/broker/internal/metrics"
)

// New is the value for the option Metrics. Only the broker calls it.
func New(log *slog.Logger, sources func() metrics.Sources) http.Handler {
	registry := sync.OnceValue(func() *prometheus.Registry { // Most brokers are never scraped.
		r := prometheus.NewRegistry()
		r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
		return r
	})
	return metrics.Handler(log, sources, func() (_ []byte, cpuSeconds float64) {
		families, err := registry().Gather()
		if err != nil {
			log.Warn("failed to gather some process metrics", "error", err)
		}
		var text bytes.Buffer
		for _, f := range families {
			_, _ = expfmt.MetricFamilyToText(&text, f) // Gather returns only valid families.
			if f.GetName() == "process_cpu_seconds_total" {
				cpuSeconds = f.GetMetric()[0].GetCounter().GetValue()
			}
		}
		return text.Bytes(), cpuSeconds
	})
}
