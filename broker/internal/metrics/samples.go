package metrics

import (
	"sync"
	"time"

	"minikafka/broker/internal/network"
	"minikafka/controller"
)

// sample is what grows for as long as the node runs, at the time of a scrape. Rates and quantiles are of what came between two.
type sample struct {
	at       time.Time
	cpu      float64 // seconds of all processors
	requests []network.APIStats
	quorum   controller.Counts
}

// recently is the least time between the two, on a node that is not younger.
const recently = time.Minute

// samples are the two that the next scrapes are compared with.
type samples struct {
	mu         sync.Mutex
	last, next sample
}

// before is the sample that now is compared with. However many scrape, it is one to two minutes old where they come often.
func (s *samples) before(now *sample) sample {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.at.Sub(s.next.at) >= recently {
		s.last, s.next = s.next, *now
	}
	return s.last
}

// of is what an API's requests were; zero: there were none.
func (s *sample) of(name string) *network.APIStats {
	for i := range s.requests {
		if s.requests[i].Name == name {
			return &s.requests[i]
		}
	}
	return &network.APIStats{}
}
