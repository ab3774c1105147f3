package metrics

import (
	"context"
	"time"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/spec/history"
)

// Recorder holds the samples and events for the console. The zero value is disabled.
type Recorder struct {
	interval time.Duration
	samples  *history.Store
	timeline *history.Timeline
}

// NewRecorder returns a Recorder, which is disabled on a dedicated controller or by configuration.
func NewRecorder(v *config.Values) Recorder {
	interval := config.Get(v, config.HistoryIntervalMs)
	if !config.Get(v, config.HistoryEnable) || !config.IsBroker(v) {
		return Recorder{}
	}
	return Recorder{interval: interval, samples: history.NewStore(interval), timeline: history.NewTimeline(time.Now())}
}

// Timeline returns the store for events, or nil if the Recorder is disabled.
func (h *Recorder) Timeline() *history.Timeline { return h.timeline }

// Start samples at each multiple of the interval, so that the samples of all brokers line up. It
// returns a function that stops sampling.
func (h *Recorder) Start(
	ctx context.Context, currentSources func() Sources, listOffsets ListOffsetsFunc,
) (stop func()) {
	if h.samples == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	sampler := &Sampler{ListOffsets: listOffsets}
	sampler.Reset(time.Now())
	go func() {
		defer close(done)
		for {
			intervalMs := h.interval.Milliseconds()
			next := time.UnixMilli((time.Now().UnixMilli()/intervalMs + 1) * intervalMs)
			if !clock.Sleep(ctx, clock.Real(), min(time.Until(next), h.interval)) {
				return
			}
			if sources := currentSources(); sources.Running {
				sampleCtx, cancel := context.WithTimeout(ctx, max(h.interval/2, time.Second))
				sample := sampler.Sample(sampleCtx, &sources)
				cancel()
				sample.Time = next
				h.samples.Add(sample)
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// Query returns the samples or events that q selects. The result is empty if the Recorder is disabled.
func (h *Recorder) Query(q history.Query) *history.Result {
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
