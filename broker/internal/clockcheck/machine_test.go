package clockcheck

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStateTrustsClockOnlyWithoutEvidenceAgainstIt(t *testing.T) {
	const day, second = 24 * time.Hour, time.Second
	ahead := func(offsets ...time.Duration) comparison { return comparison{offsets: offsets} }
	alone, silent, kafka := comparison{alone: true}, comparison{}, comparison{unsupported: true}
	type step struct {
		elapsed, jump time.Duration // jump is the sum of all jumps so far.
		peers         comparison
		trusted       bool
	}
	for name, steps := range map[string][]step{
		"single node": {{0, 0, alone, true}, {day, 30 * second, alone, true}},
		"single node resumes from suspend": {
			{0, 0, alone, true}, {second, day, alone, false}, {gracePeriod, day, alone, false},
			{gracePeriod + second, day, alone, true},
		},
		"all nodes step together": {
			{0, 0, ahead(0, 0), true}, {second, day, ahead(0, 0), false},
			{gracePeriod + second, day, ahead(0, 0), true},
		},
		"step is undone": {{0, 0, ahead(0), true}, {second, day, ahead(day), false}, {2 * second, 0, ahead(0), true}},
		"one node steps": {
			{0, 0, ahead(0, 0), true}, {second, day, ahead(day, day), false}, {day, day, ahead(day, day), false},
			{2 * day, day, silent, false}, {3 * day, day, kafka, false},
		},
		"wrong clock at startup": {
			{0, 0, silent, false}, {second, 0, ahead(day, day), false}, {day, 0, ahead(day, day), false},
		},
		"peers stay down":       {{0, 0, silent, false}, {gracePeriod, 0, silent, true}},
		"Apache Kafka peers":    {{0, 0, kafka, true}},
		"one peer is ahead":     {{0, 0, ahead(0, -day), true}},
		"one peer is behind":    {{0, 0, ahead(0, day), true}},
		"behind the majority":   {{0, 0, ahead(-day, -day), false}},
		"later of two clocks":   {{0, 0, ahead(day), false}},
		"earlier of two clocks": {{0, 0, ahead(-day), true}},
	} {
		origin := time.Unix(1_700_000_000, 0)
		s := newState(reading{origin: origin})
		for i, step := range steps {
			s = s.next(reading{elapsed: step.elapsed, origin: origin.Add(step.jump)}, step.peers)
			require.Equal(t, step.trusted, s.isTrusted(), "%s, step %d", name, i)
		}
	}
}

func TestAdvanceOfTestClockNeedsOnlyAgreement(t *testing.T) {
	s := newState(reading{}).next(reading{}, comparison{alone: true})
	advanced := reading{advance: time.Hour}
	require.True(t, s.hasMoved(advanced))
	require.True(t, s.next(advanced, comparison{alone: true}).isTrusted())
	require.Equal(t, "is 1h0m0s ahead of the other nodes",
		s.next(advanced, comparison{offsets: []time.Duration{time.Hour}}).fault())
}

func TestStateReportsEveryJumpExceptForwardOnSingleNode(t *testing.T) {
	afterJump := func(jump time.Duration) state {
		start := reading{origin: time.Unix(1_700_000_000, 0)}
		return newState(start).next(reading{origin: start.origin.Add(jump)}, comparison{alone: true})
	}
	require.Empty(t, afterJump(time.Hour).reportedFault(true))
	require.False(t, afterJump(time.Hour).isTrusted())
	require.Equal(t, "has jumped by 1h0m0s", afterJump(time.Hour).reportedFault(false))
	require.Equal(t, "has jumped by -1h0m0s", afterJump(-time.Hour).reportedFault(true))
}

func TestStateDetectsPauseInWhichBothClocksRun(t *testing.T) {
	s := newState(reading{})
	for _, step := range []struct {
		elapsed   time.Duration
		wasPaused bool
	}{
		{checkInterval, false},
		{2*checkInterval + requestTimeout, false},
		{time.Hour, true},
		{time.Hour + time.Second, true},
		{time.Hour + catchUpPeriod, false},
	} {
		s = s.next(reading{elapsed: step.elapsed}, comparison{alone: true})
		require.Equal(t, step.wasPaused, s.wasRecentlyPaused(), "after %v", step.elapsed)
		require.True(t, s.isTrusted())
	}
}
