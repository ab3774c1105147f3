package storagematrix

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/health"
)

// If all nodes have the same damage, no copy may be left. Such a cell requires only that no wrong record
// is delivered, that a lasting outage is reported, and that self-repair makes nothing worse.

// slowRetries returns the options of a client whose requests may fail for the entire timeout.
func slowRetries() []kgo.Opt {
	return []kgo.Opt{
		kgo.MetadataMinAge(time.Second), kgo.FetchMaxWait(time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return time.Second }),
	}
}

// observeSharedFault starts the damaged nodes and classifies what clients get.
func (s *scenario) observeSharedFault() outcome {
	for _, id := range allNodes() {
		s.running[id] = true
	}
	if err := s.cluster.Start(allNodes()...); err != nil {
		s.t.Logf("startup failed: %v", err)
		s.missing = math.MaxInt
		return outcomeReported
	}
	ctx := s.context()
	client := s.newClient(slowRetries()...)
	defer client.Close()
	// The checks run concurrently, because each can take the entire timeout.
	checks := []coordinatorCheck{s.findLostOffsets, s.findLostProducers}
	lost := make([][]string, len(checks))
	errs := make([]error, len(checks)+1)
	var wg sync.WaitGroup
	for i, check := range checks {
		wg.Go(func() { lost[i], errs[i] = check.retry(ctx, kadm.NewClient(client)) })
	}
	s.missing, errs[len(checks)] = s.countUnreadRecords(ctx)
	wg.Wait()
	for i, total := range []int{len(s.groups), len(s.producers)} {
		if s.missing += len(lost[i]); errs[i] != nil {
			s.missing += total
		}
	}
	err := errors.Join(errs...)
	s.t.Logf("self-repair=%t: %d items are missing, including %v; error: %v",
		!s.withoutSelfRepair, s.missing, lost, err)
	switch {
	case errors.Is(err, errWrongData):
		return outcomeWrong
	case err != nil && s.isReportedHealthy():
		return outcomeUnreported
	case err != nil:
		return outcomeReported
	case s.missing > 0:
		return outcomeLost
	}
	return outcomeCorrect
}

// countUnreadRecords writes to each user topic, reads it from the start, and returns the number of required
// records that it did not receive or whose topic is unavailable. It fails in that case, or with errWrongData.
func (s *scenario) countUnreadRecords(ctx context.Context) (count int, err error) {
	client := s.newConsumer(slowRetries()...)
	defer client.Close()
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
				return 0, fmt.Errorf("%w: %s has key %s at offset %d", errWrongData, r.Topic, r.Key, r.Offset)
			}
		}
	}
	for topic, offsets := range unread {
		// How much the consumer receives before a partition goes offline depends on timing.
		if markers[topic] {
			offsets = s.required[topic]
		}
		count += len(offsets)
	}
	if len(markers) > 0 {
		err = fmt.Errorf("the topics %v are unavailable", slices.Sorted(maps.Keys(markers)))
	}
	return count, err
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
		require.LessOrEqual(s.t, s.missing, baseline.missing, "clients get more data without self-repair")
	}
	s.outcome = result
}
