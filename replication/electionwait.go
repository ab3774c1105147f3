package replication

import (
	"context"
	"slices"
	"sync"
	"time"

	"minikafka/internal/lib/clock"
)

// maxElectionWait limits the wait for an election after a leader disconnects. Mini Kafka's
// controller elects a leader in milliseconds, or slightly more after a controller failover. Apache
// Kafka's takes seconds, so under it requests wait the full time and still return the failed
// leader.
const maxElectionWait = 500 * time.Millisecond

// disconnectedLeaders tracks leaders whose connections just failed and that may have crashed.
type disconnectedLeaders struct {
	mu    sync.Mutex
	waits []context.Context // One context per leader, canceled when its wait ends. Copy-on-write.
}

// add makes AwaitElection block for a leader whose connection failed. The wait ends when
// reconnected is called, when fetcherCtx is canceled because no partition is fetched from that
// leader anymore, or after maxElectionWait.
func (l *disconnectedLeaders) add(fetcherCtx context.Context, c clock.Clock) (reconnected func()) {
	waitCtx, cancel := context.WithCancel(fetcherCtx)
	timer := clock.WithoutOffset(c).AfterFunc(maxElectionWait, cancel)
	l.mu.Lock()
	defer l.mu.Unlock()
	hasEnded := func(old context.Context) bool { return old.Err() != nil }
	l.waits = slices.DeleteFunc(slices.Clone(l.waits), hasEnded)
	l.waits = append(l.waits, waitCtx)
	return func() {
		timer.Stop()
		cancel()
	}
}

func (l *disconnectedLeaders) awaitElection(ctx context.Context) {
	l.mu.Lock()
	waits := l.waits
	l.mu.Unlock()
	for _, waitCtx := range waits {
		select {
		case <-waitCtx.Done():
		case <-ctx.Done():
		}
	}
}

// AwaitElection blocks for up to 500 ms if this broker has just lost its connection to a leader,
// until new leaders are elected. Otherwise it returns immediately. That leader's clients are
// refreshing their metadata, and would back off if the response still named the failed leader.
func (m *Manager) AwaitElection(ctx context.Context) { m.fetchers.o.disconnected.awaitElection(ctx) }
