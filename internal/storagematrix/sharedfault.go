package storagematrix

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/health"
)

// If all nodes have the same damage, no copy may be left. Such a cell requires only that no wrong record
// is delivered, that a lasting outage is reported, and that self-repair makes nothing worse.

// observeSharedFault starts the damaged nodes and classifies what clients get.
func (s *scenario) observeSharedFault() outcome {
	for _, id := range allNodes() {
		s.running[id] = true
	}
	if err := s.cluster.Start(allNodes()...); err != nil {
		s.t.Logf("startup failed: %v", err)
		return outcomeReported
	}
	client := s.newConsumer()
	defer client.Close()
	ctx := s.context()
	defer context.AfterFunc(ctx, client.Close)() // A context does not interrupt an idempotent produce request.
	// The consumer has read a topic once it receives the record that is written here.
	markers := map[string]bool{}
	for _, topic := range userTopics() {
		markers[topic] = true
		client.Produce(ctx, &kgo.Record{Topic: topic, Key: []byte("marker"), Value: []byte("marker")}, nil)
	}
	unread := map[string]map[int64]bool{}
	for topic, offsets := range s.required {
		unread[topic] = maps.Clone(offsets)
	}
	for len(markers) > 0 && ctx.Err() == nil {
		for _, r := range client.PollFetches(ctx).Records() {
			switch value := string(r.Value); value {
			case "marker":
				delete(markers, r.Topic)
			case s.committed[r.Topic][r.Offset]:
				delete(unread[r.Topic], r.Offset)
			default:
				s.t.Logf("%s: received key %s at offset %d", r.Topic, r.Key, r.Offset)
				return outcomeWrong
			}
		}
	}
	switch {
	case len(markers) > 0 && s.isReportedHealthy():
		return outcomeUnreported
	case len(markers) > 0:
		return outcomeReported
	case slices.ContainsFunc(userTopics(), func(topic string) bool { return len(unread[topic]) > 0 }):
		return outcomeLost
	}
	return outcomeCorrect
}

// isReportedHealthy reports whether every node responds and reports no problem.
func (s *scenario) isReportedHealthy() bool {
	return !slices.ContainsFunc(allNodes(), func(id int) bool {
		ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
		defer cancel()
		report, err := Health(ctx, s.cluster.Addr(id))
		return err != nil || report.Status != health.Healthy
	})
}

// compareWithoutSelfRepair repeats the cell with self-repair turned off, and fails if that is better.
func (s *scenario) compareWithoutSelfRepair() {
	for id := range s.running {
		s.kill(id)
	}
	result := s.outcome
	s.outcome = outcomeSetupFailed
	baseline := newScenario(s.t, s.opts, s.cell)
	baseline.withoutSelfRepair = true
	baseline.run()
	s.outcome = outcomeWorse
	if rank := slices.Index(passingOutcomes(), baseline.outcome); rank >= 0 {
		require.GreaterOrEqual(s.t, rank, slices.Index(passingOutcomes(), result),
			"the outcome is %q, but %q without self-repair", result, baseline.outcome)
	}
	s.outcome = result
}
