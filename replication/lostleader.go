package replication

import (
	"context"
	"time"

	"minikafka/internal/clock"
)

// electionWithin is how long an election is waited for after a leader's connection broke. Our controller needs milliseconds, and some
// more if it has to be elected first. Apache Kafka's needs seconds, and nobody waits for that.
const electionWithin = 500 * time.Millisecond

// loseLeader says that the connection to the leader has broken, perhaps with its process. That is settled when the leader answers
// again (call settle), when nothing follows it any more (ctx ends), or after electionWithin.
func (f *fetcher) loseLeader(ctx context.Context) (settle func()) {
	unsettled, end := context.WithCancel(ctx)
	timer := clock.Steady(f.o.clock).AfterFunc(electionWithin, end)
	f.o.election.Store(unsettled.Done())
	return func() { timer.Stop(); end() }
}

// AwaitElection returns at once, unless this broker has just lost its connection to a leader. Then it waits until others lead, for at most
// half a second. That leader's clients have lost their connections, too. They ask who leads now, and back off if they are told the dead one.
func (m *Manager) AwaitElection(ctx context.Context) {
	if over, ok := m.followers.o.election.Load().(<-chan struct{}); ok {
		select {
		case <-over:
		case <-ctx.Done():
		}
	}
}
