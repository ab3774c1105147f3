package replication

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// This file finds the brokers that this broker cannot reach, so that the controller can replace a
// leader that its followers cannot use (docs/design/replication.md).
//
// A broker is silent while a request to it is outstanding or has failed, and nothing has been received
// since. A silent broker is probed with ApiVersions on a new connection, so one that is merely slow
// to respond to fetches is not reported. Probing continues after the leadership has moved, which keeps
// it from moving back. Time is counted in checks, so a pause of this process is not evidence.

// peerContact is this broker's contact with another broker.
type peerContact struct {
	waiting   atomic.Bool // A request was sent after the last response.
	responded atomic.Bool // A response has arrived since the last check.
	probing   atomic.Bool

	// Only checkReachability accesses these fields.
	brokerEpoch int64
	silence     time.Duration
}

func (c *peerContact) recordResponse() {
	c.waiting.Store(false)
	c.responded.Store(true)
}

// reachabilityLimits are the durations of silence from which each step is taken.
type reachabilityLimits struct{ probe, suspect, unreachable time.Duration }

func newReachabilityLimits(maxWait, maxLag time.Duration) (l reachabilityLimits) {
	l.probe = maxWait + progressCheckInterval
	l.suspect = l.probe + progressCheckInterval
	// The margin lets the suspicion of other brokers reach the controller first.
	l.unreachable = l.probe + max(maxLag/6, 5*progressCheckInterval)
	return l
}

// judgeSilence returns the brokers to probe and to report, given the silence of each active broker.
// Once one broker is suspected, all are probed, because the controller needs to know whether another
// leader would be any better.
func judgeSilence(silence map[int32]time.Duration, l reachabilityLimits) (probe []int32, r metadata.ReplicaReport) {
	ids := slices.Sorted(maps.Keys(silence))
	for _, id := range ids {
		if silence[id] >= l.probe {
			probe = append(probe, id)
		}
		if silence[id] >= l.suspect {
			r.Suspected = append(r.Suspected, id)
		}
		if silence[id] >= l.unreachable {
			r.Unreachable = append(r.Unreachable, id)
		}
	}
	if len(r.Suspected) > 0 {
		probe = ids
	}
	return probe, r
}

// contactWith returns the contact with a broker, creating it on first use.
func (s *fetcherManager) contactWith(id int32) *peerContact {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.contactLocked(id)
}

func (s *fetcherManager) contactLocked(id int32) *peerContact {
	if s.contacts[id] == nil {
		s.contacts[id] = new(peerContact)
	}
	return s.contacts[id]
}

// checkReachability runs one check and returns the brokers to probe and to report.
func (m *Manager) checkReachability(image *metadata.Image) (probe []int32, r metadata.ReplicaReport) {
	silence := map[int32]time.Duration{}
	for b := range image.Brokers() {
		if b.ID == m.o.NodeID || m.fetchers.leaderAddress(b) == "" {
			continue
		}
		c := m.fetchers.contactWith(b.ID)
		switch responded := c.responded.Swap(false); {
		case !b.Active():
			c.waiting.Store(false)
			c.silence = 0
			continue
		case responded || !c.waiting.Load() || c.brokerEpoch != b.Epoch:
			c.silence = 0
		default:
			c.silence += progressCheckInterval
		}
		c.brokerEpoch = b.Epoch
		silence[b.ID] = c.silence
	}
	maxLag := config.Get(m.o.Config(), config.ReplicaLagTimeMaxMs)
	return judgeSilence(silence, newReachabilityLimits(m.fetchers.o.config.maxWait, maxLag))
}

// startProbe reports whether the caller must send a probe and then call finishProbe.
func (c *peerContact) startProbe() bool {
	c.waiting.Store(true)
	return c.probing.CompareAndSwap(false, true)
}

func (c *peerContact) finishProbe(err error) {
	if err == nil {
		c.recordResponse()
	}
	c.probing.Store(false)
}

// checksPerSuccessorProbe is the number of checks between two calls of probeSuccessor.
const checksPerSuccessorProbe = 30

// probeSuccessor probes the active broker that follows this one in a ring ordered by ID. Otherwise no
// broker would connect to one that leads no partition, and its fault would show only after a failover.
func (m *Manager) probeSuccessor() {
	m.applyMu.Lock()
	image := m.lastImage
	m.applyMu.Unlock()
	var ids []int32
	for b := range image.Brokers() {
		if b.Active() && m.fetchers.leaderAddress(b) != "" {
			ids = append(ids, b.ID)
		}
	}
	if id, ok := successorOf(m.o.NodeID, ids); ok {
		m.probeBroker(image.Broker(id))
	}
}

// successorOf sorts ids and returns the one after self, or the first if self is the last. ok is false
// unless ids holds self and another ID.
func successorOf(self int32, ids []int32) (id int32, ok bool) {
	slices.Sort(ids)
	i := slices.Index(ids, self)
	if i < 0 || len(ids) < 2 {
		return 0, false
	}
	return ids[(i+1)%len(ids)], true
}

// probeBroker sends a probe in the background, unless one is in flight.
func (m *Manager) probeBroker(b *metadata.Broker) {
	c := m.fetchers.contactWith(b.ID)
	if !c.startProbe() {
		return
	}
	m.runInBackground(func() {
		ctx, cancel := context.WithTimeout(m.closing, standbyDialTimeout)
		defer cancel()
		client := protocol.Client{
			ID:      fmt.Sprintf("broker-%d-probe", m.o.NodeID),
			Address: m.fetchers.leaderAddress(b),
			Dial:    m.o.Dial,
		}
		defer client.Close()
		_, err := client.Do(ctx, newProbeRequest())
		c.finishProbe(err)
	})
}

// newProbeRequest returns a request that every broker serves without authorization or disk I/O.
func newProbeRequest() kmsg.Request { return kmsg.NewPtrApiVersionsRequest() }
