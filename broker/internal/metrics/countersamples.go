package metrics

import (
	"sync"
	"time"

	"minikafka/broker/internal/network"
	"minikafka/controller"
)

// counterSample is a snapshot of the cumulative counters. Rates and quantiles are computed from the
// difference between two samples.
type counterSample struct {
	takenAt  time.Time
	cpu      float64 // CPU seconds used by the process.
	requests []network.APIStats
	quorum   controller.Metrics
}

// minSampleAge is the minimum period over which rates and quantiles are computed, once the node has
// run that long.
const minSampleAge = time.Minute

// sampleWindow holds two earlier counter samples: last is the baseline for rates and quantiles, and
// next replaces it once next is minSampleAge old.
type sampleWindow struct {
	mu         sync.Mutex
	last, next counterSample
}

// baseline returns the sample to compare now with. With frequent scrapes it is one to two minutes
// old, regardless of the number of scrapers.
func (s *sampleWindow) baseline(now *counterSample) counterSample {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.takenAt.Sub(s.next.takenAt) >= minSampleAge {
		s.last = s.next
		s.next = *now
	}
	return s.last
}

// apiStats returns the statistics of the named API, which are zero if it had no requests.
func (s *counterSample) apiStats(name string) *network.APIStats {
	for i := range s.requests {
		if s.requests[i].Name == name {
			return &s.requests[i]
		}
	}
	return &network.APIStats{}
}
