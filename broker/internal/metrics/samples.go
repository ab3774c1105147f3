package metrics

import (
	"sync"
	"time"

	"minikafka/broker/internal/network"
	"minikafka/controller"
)

// sample is a snapshot of the cumulative counters. Rates and quantiles are computed from the
// difference between two samples.
type sample struct {
	takenAt  time.Time
	cpu      float64 // CPU seconds used by the process.
	requests []network.APIStats
	quorum   controller.Metrics
}

// minSampleAge is the minimum age of the baseline sample, once the node has run that long.
const minSampleAge = time.Minute

// sampleWindow holds the current baseline sample and its successor.
type sampleWindow struct {
	mu         sync.Mutex
	last, next sample
}

// baseline returns the sample to compare now with. With frequent scrapes it is one to two minutes
// old, regardless of the number of scrapers.
func (s *sampleWindow) baseline(now *sample) sample {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.takenAt.Sub(s.next.takenAt) >= minSampleAge {
		s.last, s.next = s.next, *now
	}
	return s.last
}

// apiStats returns the statistics of the named API, which are zero if it had no requests.
func (s *sample) apiStats(name string) *network.APIStats {
	for i := range s.requests {
		if s.requests[i].Name == name {
			return &s.requests[i]
		}
	}
	return &network.APIStats{}
}
