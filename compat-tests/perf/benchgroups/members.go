package benchgroups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// group holds the client-side state of a simulated KIP-848 consumer group.
type group struct {
	broker     *broker
	id, topic  string
	topicID    [16]byte
	partitions int
	heartbeats atomic.Int64
	// Latency, if set, receives the round-trip time of each heartbeat.
	latency func(time.Duration)

	mu      sync.Mutex
	members map[*member]bool
	// stableSince is when the group became stable, or zero during a rebalance.
	stableSince time.Time
	err         error
}

// member is a simulated consumer. Fields read by other goroutines are guarded by group.mu.
type member struct {
	group      *group
	id         string
	conn       *conn
	epoch      int32
	owned      []int32 // assigned partitions, sorted
	ackPending bool    // the next heartbeat must acknowledge the assignment
	stop       context.CancelFunc
	done       chan struct{}
}

func newGroup(b *broker, id, topic string, topicID [16]byte, partitions int) *group {
	return &group{
		broker:     b,
		id:         id,
		topic:      topic,
		topicID:    topicID,
		partitions: partitions,
		members:    map[*member]bool{},
	}
}

// join starts a member on a new connection.
func (g *group) join(id string) (*member, error) {
	c, err := dial(g.broker.addr)
	if err != nil {
		return nil, err
	}
	return g.startMember(id, c), nil
}

// startMember starts a member on c, which may be shared with other members.
func (g *group) startMember(id string, c *conn) *member {
	ctx, stop := context.WithCancel(context.Background())
	m := &member{group: g, id: id, conn: c, stop: stop, done: make(chan struct{})}
	g.mu.Lock()
	g.members[m], g.stableSince = true, time.Time{}
	g.mu.Unlock()
	go m.heartbeatLoop(ctx)
	return m
}

// leave removes the member from the local state, then sends the leave heartbeat (epoch -1).
func (m *member) leave() {
	m.stop()
	<-m.done
	m.group.removeMember(m)
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group = m.group.id
	req.MemberID = m.id
	req.MemberEpoch = -1
	req.RebalanceTimeoutMillis = -1
	_, _ = m.conn.roundTrip(req, 1)
	_ = m.conn.Close()
}

func (g *group) removeMember(m *member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.members, m)
	g.stableSince = time.Time{}
}

// heartbeatLoop sends a heartbeat at each interval, and immediately after an assignment change.
func (m *member) heartbeatLoop(ctx context.Context) {
	defer close(m.done)
	timer := time.NewTimer(0)
	full := true
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		resp, err := m.heartbeat(full)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			m.group.fail(fmt.Errorf("heartbeat of member %s failed: %w", m.id, err))
			return
		}
		full = false
		interval := time.Duration(resp.HeartbeatIntervalMillis) * time.Millisecond
		switch e := kerr.ErrorForCode(resp.ErrorCode); {
		case errors.Is(e, kerr.CoordinatorLoadInProgress), errors.Is(e, kerr.CoordinatorNotAvailable),
			errors.Is(e, kerr.NotCoordinator):
			full = m.epoch == 0
			interval = 50 * time.Millisecond
		case e != nil:
			m.group.fail(fmt.Errorf("heartbeat of member %s failed: %w", m.id, e))
			return
		case m.applyHeartbeatResponse(resp):
			interval = 0
		}
		timer.Reset(interval)
	}
}

func (m *member) heartbeat(full bool) (*kmsg.ConsumerGroupHeartbeatResponse, error) {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group = m.group.id
	req.MemberID = m.id
	req.MemberEpoch = m.epoch
	req.RebalanceTimeoutMillis = -1
	req.SubscribedTopicNames, req.Topics = nil, nil
	if full {
		req.RebalanceTimeoutMillis = 300_000
		req.SubscribedTopicNames = []string{m.group.topic}
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	} else if m.ackPending {
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: m.group.topicID, Partitions: m.owned}}
	}
	m.group.heartbeats.Add(1)
	startTime := time.Now()
	resp, err := m.conn.roundTrip(req, 1)
	if err != nil {
		return nil, err
	}
	if m.group.latency != nil {
		m.group.latency(time.Since(startTime))
	}
	return resp.(*kmsg.ConsumerGroupHeartbeatResponse), nil
}

// applyHeartbeatResponse updates the member's epoch and assignment. It reports whether the
// assignment changed and must be acknowledged.
func (m *member) applyHeartbeatResponse(resp *kmsg.ConsumerGroupHeartbeatResponse) bool {
	g := m.group
	g.mu.Lock()
	defer g.mu.Unlock()
	m.epoch, m.ackPending = resp.MemberEpoch, false
	if resp.Assignment != nil {
		next := []int32{}
		for _, t := range resp.Assignment.Topics {
			next = append(next, t.Partitions...)
		}
		slices.Sort(next)
		m.ackPending = !slices.Equal(next, m.owned)
		m.owned = next
	}
	g.updateStability()
	return m.ackPending
}

// updateStability records when the group became stable: all members have the same epoch, every
// partition has one owner, and the assignment is balanced.
func (g *group) updateStability() {
	owned := make([]bool, g.partitions)
	epoch := int32(0)
	minOwned := g.partitions
	maxOwned := 0
	total := 0
	for m := range g.members {
		if epoch == 0 {
			epoch = m.epoch
		}
		if m.epoch != epoch || epoch <= 0 {
			g.stableSince = time.Time{}
			return
		}
		minOwned = min(minOwned, len(m.owned))
		maxOwned = max(maxOwned, len(m.owned))
		for _, p := range m.owned {
			if owned[p] {
				g.err = fmt.Errorf("partition %d of group %s has two owners", p, g.id)
			}
			owned[p] = true
			total++
		}
	}
	switch {
	case total < g.partitions || maxOwned-minOwned > 1:
		g.stableSince = time.Time{}
	case g.stableSince.IsZero():
		g.stableSince = time.Now()
	}
}

func (g *group) fail(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err == nil {
		g.err = err
	}
}

// stableTime returns when the group became stable with the given member count, or the zero time if
// it is not stable.
func (g *group) stableTime(members int) (time.Time, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.members) != members {
		return time.Time{}, g.err
	}
	return g.stableSince, g.err
}

// awaitStable waits until the group is stable with the given member count.
func (g *group) awaitStable(members int, timeout time.Duration) (time.Time, error) {
	for startTime := time.Now(); time.Since(startTime) < timeout; time.Sleep(2 * time.Millisecond) {
		if stableAt, err := g.stableTime(members); err != nil || !stableAt.IsZero() {
			return stableAt, err
		}
	}
	return time.Time{}, fmt.Errorf("group %s is not stable with %d members after %v", g.id, members, timeout)
}
