package nodehealth

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/spec/health"
)

type leaderlessQuorum struct{ Quorum }

func (leaderlessQuorum) IsLeaderless() bool { return true }

// A metrics scrape does not wait for the probe, which takes seconds without a quorum.
func TestFirstScrapeOfLeaderlessNodeReportsNoQuorum(t *testing.T) {
	m := &Monitor{node: components{Quorum: leaderlessQuorum{}}}
	m.running = &quorumProbe{done: make(chan struct{})}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.Equal(t, health.NoQuorum,
		health.Evaluate(&health.Snapshot{Quorum: m.probeQuorum(ctx).quorum}).Problems[0].Code)
}
