package broker

import (
	"context"
	"time"

	"minikafka/broker/internal/metrics"
	"minikafka/config"
	"minikafka/internal/history"
)

// historyRecorder holds the samples and events for the console. The zero value is disabled.
type historyRecorder struct {
	interval time.Duration
	samples  *history.Store
	timeline *history.Timeline
	stop     func() // Nil until sampling has started.
}

func newHistoryRecorder(v *config.Values) historyRecorder {
	interval := config.Get(v, config.HistoryIntervalMs)
	if !config.Get(v, config.HistoryEnable) || !config.IsBroker(v) {
		return historyRecorder{}
	}
	return historyRecorder{interval: interval, samples: history.NewStore(interval), timeline: history.NewTimeline(time.Now())}
}

// startHistory samples at each multiple of the interval, so that the samples of all brokers line
// up.
func (b *Broker) startHistory(ctx context.Context) {
	h := &b.history
	if h.samples == nil {
		return
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	h.stop = func() { cancel(); <-done }
	sampler := &metrics.Sampler{ListOffsets: b.offsetLister.ListOffsets}
	sampler.Reset(time.Now())
	go func() {
		defer close(done)
		for {
			intervalMs := h.interval.Milliseconds()
			next := time.UnixMilli((time.Now().UnixMilli()/intervalMs + 1) * intervalMs)
			select {
			case <-ctx.Done():
				return
			case <-time.After(min(time.Until(next), h.interval)):
			}
			if sources := b.metricSources(); sources.Running {
				sampleCtx, cancel := context.WithTimeout(ctx, max(h.interval/2, time.Second))
				sample := sampler.Sample(sampleCtx, &sources)
				cancel()
				sample.Time = next
				h.samples.Add(sample)
			}
		}
	}()
}

func (h *historyRecorder) query(q history.Query) *history.Result {
	switch {
	case h.samples == nil:
		return &history.Result{}
	case !q.Events:
		return h.samples.Series(q)
	}
	r := &history.Result{IntervalMs: h.interval.Milliseconds()}
	r.Since, r.Events = h.timeline.Events()
	return r
}

func (h *historyRecorder) close() {
	if h.stop != nil {
		h.stop()
	}
}
