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
	"github.com/twmb/franz-go/pkg/kgo"
)

// If all nodes have the same damage, no copy may be left. Such a cell requires only that no wrong record
// is delivered, that a lasting outage is reported, and that self-repair makes nothing worse.

// The values of the records that end the first and the second read of a topic.
const (
	firstMarker  = "first marker"
	secondMarker = "second marker"
)

// slowRetries returns the options of a client whose requests may fail for the entire timeout.
func slowRetries() []kgo.Opt {
	return []kgo.Opt{
		kgo.MetadataMinAge(time.Second), kgo.FetchMaxWait(time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return time.Second }),
	}
}

// observeSharedFault starts the damaged nodes and classifies what clients get.
func (s *scenario) observeSharedFault() outcome {
	if err := s.cluster.Start(s.nodes...); err != nil {
		s.t.Logf("startup failed: %v", err)
		s.missing = math.MaxInt
		return outcomeReported
	}
	ctx := s.context()
	client := s.newClient(slowRetries()...)
	defer client.Close()
	// The checks run concurrently, because each can take the entire timeout.
	checks := s.coordinatorChecks()
	lost := make([][]string, len(checks))
	errs := make([]error, len(checks))
	var wg sync.WaitGroup
	for i, check := range checks {
		wg.Go(func() { lost[i], errs[i] = check.retry(ctx, client) })
	}
	unread := map[string]int{}
	available, err := s.readTopics(ctx, userTopics(), firstMarker, unread)
	wg.Wait()
	if ctx.Err() != nil && len(available) > 0 {
		// A topic may have worked only until the nodes met the damage and exited, which depends on timing.
		_, laterErr := s.readTopics(s.context(), available, secondMarker, unread)
		err = errors.Join(err, laterErr)
	}
	for _, count := range unread {
		s.missing += count
	}
	for i, total := range []int{len(s.groups), len(s.producers), len(s.schemas)} {
		if s.missing += len(lost[i]); errs[i] != nil {
			s.missing += total
		}
	}
	err = errors.Join(err, errors.Join(errs...))
	s.t.Logf("self-repair=%t: %d items are missing, including %v; error: %v",
		!s.withoutSelfRepair, s.missing, lost, err)
	switch {
	case errors.Is(err, errWrongData):
		return outcomeWrong
	case err != nil && s.checkHealthy(s.context()) == nil:
		return outcomeUnreported
	case err != nil:
		return outcomeReported
	case s.missing > 0:
		return outcomeLost
	}
	return outcomeCorrect
}

// readTopics writes a marker record to each topic and reads the topic from the start. It raises unread to
// the number of required records that it did not receive, which is all of them for an unavailable topic.
// It returns the other topics, and fails if one is unavailable, or with errWrongData.
func (s *scenario) readTopics(
	ctx context.Context, names []string, marker string, unread map[string]int,
) (available []string, err error) {
	client := s.newConsumer(slowRetries()...)
	defer client.Close()
	defer context.AfterFunc(ctx, client.Close)() // A context does not interrupt an idempotent produce request.
	// The consumer has read a topic once it receives the record that is written here.
	pending := map[string]map[int64]bool{}
	for _, topic := range names {
		pending[topic] = maps.Clone(s.required[topic])
		client.Produce(ctx, &kgo.Record{Topic: topic, Key: []byte("marker"), Value: []byte(marker)}, nil)
	}
	for len(pending) > 0 && ctx.Err() == nil {
		for _, r := range client.PollFetches(ctx).Records() {
			switch offsets, isPending := pending[r.Topic]; {
			case isPending && string(r.Value) == marker:
				unread[r.Topic] = max(unread[r.Topic], len(offsets))
				available = append(available, r.Topic)
				delete(pending, r.Topic)
			case string(r.Value) == firstMarker, string(r.Value) == secondMarker:
			case string(r.Value) == s.committed[r.Topic][r.Offset]:
				delete(offsets, r.Offset)
			default:
				return nil, fmt.Errorf("%w: %s has key %s at offset %d", errWrongData, r.Topic, r.Key, r.Offset)
			}
		}
	}
	// How much the consumer receives before a partition goes offline depends on timing.
	for topic := range pending {
		unread[topic] = len(s.required[topic])
	}
	if len(pending) > 0 {
		err = fmt.Errorf("the topics %v are unavailable", slices.Sorted(maps.Keys(pending)))
	}
	return available, err
}

// runWithBaseline runs the cell. If clients miss data and no outcome is prescribed, it repeats the cell with
// self-repair turned off, and fails if that is better.
func (s *scenario) runWithBaseline() {
	s.run()
	isPrescribed := s.opts.Default[s.String()] != ""
	if isPrescribed || s.outcome != outcomeLost && s.outcome != outcomeReported {
		return
	}
	s.killAll()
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
