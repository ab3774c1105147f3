// Package clockcheck decides whether a node may delete data because of its age, and corrects its
// timestamps. It compares the system clock with the monotonic clock and with the clocks of other brokers
// (docs/design/recovery.md). On a dedicated controller, the other voters take the place of the brokers.
package clockcheck

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/privatetag"
	"minikafka/protocol"
)

const (
	// checkInterval is the time between two checks of a trusted clock, and retryInterval that of any
	// other. Jumps do not depend on them, because IsTrusted detects a jump itself.
	checkInterval = time.Minute
	retryInterval = 2 * time.Second
	// maxPeers is the number of brokers that one comparison asks.
	maxPeers       = 4
	requestTimeout = 2 * time.Second
)

// Options configures a Monitor.
type Options struct {
	NodeID int32
	Clock  clock.Clock
	Logger *slog.Logger
	// Enabled returns the current value of minikafka.self.repair.enable. If it is false, a wrong clock
	// is only reported.
	Enabled func() bool
}

// Monitor checks the clock of one node. It is safe for concurrent use.
type Monitor struct {
	opts    Options
	created time.Time
	state   atomic.Pointer[state] // Nil before Start.
	// isSingleNode reports whether the cluster has no other node. It is set before state.
	isSingleNode func() bool

	mu      sync.Mutex // Serializes checks.
	compare func() comparison
}

// NewMonitor returns a Monitor that does not trust the clock until Start.
func NewMonitor(opts Options) *Monitor { return &Monitor{opts: opts, created: time.Now()} }

// Start starts the periodic checks and returns a function that stops them.
func (m *Monitor) Start(peers Peers) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	m.compare = func() comparison { return m.askPeers(ctx, peers) }
	m.isSingleNode = func() bool { return peers.isSingleNode(m.opts.NodeID) }
	r := m.read()
	_, alone := peers.addresses(m.opts.NodeID)
	m.state.Store(new(newState(r).next(r, comparison{alone: alone})))
	var running sync.WaitGroup
	running.Go(func() {
		timer := time.NewTimer(0)
		defer timer.Stop()
		for {
			select {
			case <-timer.C:
			case <-ctx.Done():
				return
			}
			if timer.Reset(retryInterval); m.check(true).isTrusted() {
				timer.Reset(checkInterval)
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// IsTrusted reports whether data may be deleted because of its age. The caller must read the time that
// it acts on first. The first calls after a jump wait up to 2 s for the other brokers, and all other
// calls return immediately.
func (m *Monitor) IsTrusted() bool {
	s := m.state.Load()
	if s != nil && s.hasMoved(m.read()) {
		s = m.check(false)
	}
	isTrusted := s != nil && s.isTrusted()
	return isTrusted || !m.opts.Enabled()
}

// Skew returns the amount by which the local clock is ahead of the other brokers', or 0 if it is within
// the tolerance or unknown. now is a recent reading of Options.Clock. Like IsTrusted, Skew waits only after a
// jump. Otherwise it reads no clock and takes no lock.
func (m *Monitor) Skew(now time.Time) time.Duration {
	s := m.state.Load()
	if s == nil {
		return 0
	}
	if origin := now.Round(0).Add(-now.Sub(m.created)); origin.Sub(s.origin).Abs() > tolerance {
		s = m.check(false)
	}
	if s.offset.Abs() <= tolerance || !m.opts.Enabled() {
		return 0
	}
	return s.offset
}

// Timestamp returns the time in Unix ms to store with data that expires. It is the later of now and the
// other brokers' time: whichever of them is wrong, the data does not expire early.
func (m *Monitor) Timestamp(now time.Time) int64 {
	return now.UnixMilli() - min(m.Skew(now), 0).Milliseconds()
}

// CheckHealth reports a clock that has jumped or disagrees with the other brokers. It does not report a
// forward jump of a single node, although that suspends deletion too.
func (m *Monitor) CheckHealth(n *health.Node) {
	if s := m.state.Load(); s != nil {
		n.ClockFault = s.next(m.read(), comparison{}).reportedFault(m.isSingleNode())
	}
}

// WasRecentlyPaused reports whether the process has resumed within the last minute from a pause of at
// least 2 minutes in which the monotonic clock kept running, as under SIGSTOP or docker pause.
func (m *Monitor) WasRecentlyPaused() bool {
	s := m.state.Load()
	return s != nil && s.next(m.read(), comparison{}).wasRecentlyPaused()
}

func (m *Monitor) read() reading {
	elapsed := time.Since(m.created)
	return reading{
		elapsed: elapsed,
		origin:  clock.WithoutOffset(m.opts.Clock).Now().Round(0).Add(-elapsed), // Round drops the monotonic part.
		advance: clock.Offset(m.opts.Clock),
	}
}

// check updates the state and returns it. Unless always is set, it does so only if the clock has moved.
func (m *Monitor) check(always bool) *state {
	m.mu.Lock()
	defer m.mu.Unlock()
	old := m.state.Load()
	r := m.read()
	if !always && !old.hasMoved(r) {
		return old
	}
	s := old.next(r, m.compare())
	m.state.Store(&s)
	isSingleNode := m.isSingleNode()
	switch {
	case s.reportedFault(isSingleNode) != "" && old.reportedFault(isSingleNode) == "":
		m.opts.Logger.Warn("system clock is not trusted; suspending time-based deletion",
			"clock", s.fault(), "suspended", m.opts.Enabled())
	case s.fault() != "" && old.fault() == "":
		m.opts.Logger.Info("system clock jumped forward, as after sleep; suspending time-based deletion",
			"jump", s.jump().Round(time.Second), "duration", gracePeriod, "suspended", m.opts.Enabled())
	case s.fault() == "" && old.fault() != "":
		m.opts.Logger.Info("system clock is trusted again; resuming time-based deletion")
	}
	return &s
}

// askPeers asks up to maxPeers peers for their time.
func (m *Monitor) askPeers(ctx context.Context, peers Peers) (c comparison) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var addresses []string
	addresses, c.alone = peers.addresses(m.opts.NodeID)
	var mu sync.Mutex
	var requests sync.WaitGroup
	for _, address := range addresses[:min(len(addresses), maxPeers)] {
		requests.Go(func() {
			client := protocol.Client{
				ID:      fmt.Sprintf("broker-%d-clock", m.opts.NodeID),
				Address: address,
				Dial:    peers.dial,
			}
			defer client.Close()
			offset, found, err := m.askPeer(ctx, &client)
			mu.Lock()
			defer mu.Unlock()
			if found {
				c.offsets = append(c.offsets, offset)
			}
			if err == nil && !found {
				c.unsupported = true
			}
		})
	}
	requests.Wait()
	return c
}

// askPeer returns the smallest amount by which the local clock can be ahead of a broker's, given the
// duration of the request. found is false if the response has no time.
func (m *Monitor) askPeer(ctx context.Context, client *protocol.Client) (offset time.Duration, found bool, err error) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version = 3 // The first version with tagged fields.
	req.ClientSoftwareName = "minikafka"
	req.ClientSoftwareVersion = "0"
	privatetag.WallClock.Request().Set(&req.UnknownTags, privatetag.Empty{})
	sent := m.opts.Clock.Now()
	resp, err := client.Do(ctx, req)
	if err != nil {
		return 0, false, err
	}
	received := m.opts.Clock.Now()
	peerMs, found, _ := privatetag.WallClock.Response().Get(&resp.(*kmsg.ApiVersionsResponse).UnknownTags)
	if !found {
		return 0, false, nil
	}
	peerTime := time.UnixMilli(peerMs)
	return max(sent.Sub(peerTime), min(received.Sub(peerTime), 0)), true, nil
}
