package replication

import (
	"context"
	"slices"
	"sync"
	"time"

	"minikafka/internal/clock"
)

// electionWithin is how long an election is waited for after a leader's connection broke. Our controller needs milliseconds, and some
// more if it has to be elected first. Apache Kafka's needs seconds: under it, requests wait all this time and are told the dead leader.
const electionWithin = 500 * time.Millisecond

// lostLeaders are the leaders whose connections have just broken, perhaps with their processes.
type lostLeaders struct {
	mu   sync.Mutex
	open []context.Context // each ends when it is known what became of one; replaced whole
}

// add notes one. That is over when the leader answers again (call found), when nothing follows it any more (following ends),
// or after electionWithin.
func (l *lostLeaders) add(following context.Context, c clock.Clock) (found func()) {
	lost, end := context.WithCancel(following)
	timer := clock.Steady(c).AfterFunc(electionWithin, end)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open = append(slices.DeleteFunc(slices.Clone(l.open), func(old context.Context) bool { return old.Err() != nil }), lost)
	return func() { timer.Stop(); end() }
}

func (l *lostLeaders) await(ctx context.Context) {
	l.mu.Lock()
	open := l.open
	l.mu.Unlock()
	for _, lost := range open {
		select {
		case <-lost.Done():
		case <-ctx.Done():
		}
	}
}

// AwaitElection returns at once, unless this broker has just lost its connection to a leader. Then it waits until others lead, for at most
// half a second. That leader's clients have lost their connections, too. They ask who leads now, and back off if they are told the dead one.
func (m *Manager) AwaitElection(ctx context.Context) { m.followers.o.lost.await(ctx) }
