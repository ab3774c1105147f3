package broker

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/health"
)

type leaderlessQuorum struct{ metadataQuorum }

func (leaderlessQuorum) IsLeaderless() bool { return true }

// A metrics scrape does not wait for the probe, which takes seconds without a quorum.
func TestFirstScrapeOfLeaderlessNodeReportsNoQuorum(t *testing.T) {
	b := &Broker{cluster: leaderlessQuorum{}}
	b.health.running = &quorumProbe{done: make(chan struct{})}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.Equal(t, health.NoQuorum, health.Evaluate(&health.Snapshot{Quorum: b.probeQuorum(ctx).quorum}).Problems[0].Code)
}
