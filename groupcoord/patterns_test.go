package groupcoord

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/coordinator"
	"minikafka/internal/limit"
)

func TestPatternsMatchWholeNames(t *testing.T) {
	topics := fixedTopics{{Name: "orders"}, {Name: "orders.eu"}, {Name: "old-orders"}, {Name: "Orders"}, {Name: "__consumer_offsets"}}
	for pattern, want := range map[string][]string{
		"orders":             {"orders"},
		"orders.*":           {"orders", "orders.eu"},
		".*":                 {"Orders", "__consumer_offsets", "old-orders", "orders", "orders.eu"},
		"(?i)orders":         {"Orders", "orders"},
		"^orders$":           {"orders"},
		"orders|old":         {"orders"},
		"order":              {},
		"":                   {},
		`orders\.eu|old-.+`:  {"old-orders", "orders.eu"},
		"(?m)^orders$\n|x":   {},
		"orders(\n|$)(?:)":   {"orders"},
		"(?:__consumer_.*)$": {"__consumer_offsets"},
	} {
		names, err := MatchTopics(pattern, topics)
		require.NoError(t, err, pattern)
		require.Equal(t, want, names, pattern)
	}
}

// TestCostlyPatternsAreRefused: a few bytes can stand for millions of instructions.
func TestCostlyPatternsAreRefused(t *testing.T) {
	_, err := MatchTopics(strings.Repeat("a{1000}", 100), fixedTopics{{Name: "a"}})
	require.ErrorIs(t, err, config.ErrCostlyPattern)
	names := make([]string, 1000)
	for i := range names {
		names[i] = fmt.Sprintf("a-topic-%d", i)
	}
	matched, err := MatchTopics(strings.Join(names, "|"), fixedTopics{{Name: "a-topic-7"}, {Name: "a-topic-"}})
	require.NoError(t, err)
	require.Equal(t, []string{"a-topic-7"}, matched)
}

// TestCostlyPatternsWaitForEachOther: a hundred small requests took a gigabyte together.
func TestCostlyPatternsWaitForEachOther(t *testing.T) {
	var known patterns
	topics := newFakeTopics(1, map[string]int32{"t1": 1})
	pattern := func(n int) string { return strings.Repeat("(.?){999}", 10) + strings.Repeat("x", n) }
	end := beginCostly(t, "a")
	all := make(chan error)
	for i := range 10 {
		go func() {
			match, err := known.match(t.Context(), "a", pattern(i%2), topics)
			all <- errors.Join(err, match.Err)
		}()
	}
	select {
	case err := <-all:
		t.Fatal("two at once", err)
	case <-time.After(50 * time.Millisecond):
	}
	usual, err := known.match(t.Context(), "a", "t.*", topics)
	require.NoError(t, err)
	require.Equal(t, []string{"t1"}, usual.Topics, "usual ones wait for nobody")
	end()
	for range 10 {
		require.NoError(t, <-all)
	}
}

// beginCostly has the turn of costly patterns until end.
func beginCostly(t *testing.T, host string) (end func()) {
	t.Helper()
	costly, err := ParsePattern("(.?){999}")
	require.NoError(t, err)
	end, err = costly.Begin(t.Context(), host)
	require.NoError(t, err)
	return end
}

// TestTheWaitForCostlyPatternsEnds: 99 heartbeats waited up to 102 s for each other, though their clients had gone.
func TestTheWaitForCostlyPatternsEnds(t *testing.T) {
	w := newWorld(t, nil)
	w.lead(0, 1, 2, 3)
	beat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	beat.Group, beat.MemberID, beat.RebalanceTimeoutMillis = "g", "m", 1000
	beat.SubscribedTopicRegex = kmsg.StringPtr("(x?){999}")
	ask := func(ctx context.Context) *kerr.Error {
		_, e := Wait[*kmsg.ConsumerGroupHeartbeatResponse](t.Context(), w.s.ConsumerGroupHeartbeat(ctx, Client{Host: "b"}, beat))
		return e
	}
	end := beginCostly(t, "a")
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	began := time.Now()
	require.Equal(t, kerr.CoordinatorLoadInProgress, ask(gone))
	require.Less(t, time.Since(began), PatternPatience, "nobody waits for a client that has gone")
	require.Equal(t, kerr.CoordinatorLoadInProgress, ask(t.Context()), "the client is to ask again")
	end()
	require.Nil(t, ask(t.Context()))
	defer beginCostly(t, "a")()
	require.Nil(t, ask(t.Context()), "what was matched is known")
	require.Equal(t, 1, costlyPatterns.ActiveKeys(), "nothing is left of those who gave up")
}

// TestAHostWithManyCostlyPatternsHoldsUpOthersForOne of them, not for all.
func TestAHostWithManyCostlyPatternsHoldsUpOthersForOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := limit.NewKeyed(1, 1)
		end, err := turns.Acquire(t.Context(), "many")
		require.NoError(t, err)
		var order []string // the turn guards it
		var all sync.WaitGroup
		for _, host := range append(slices.Repeat([]string{"many"}, 20), "one") {
			all.Go(func() {
				done, err := turns.Acquire(t.Context(), host)
				if assert.NoError(t, err) {
					order = append(order, host)
					done()
				}
			})
			synctest.Wait()
		}
		end()
		all.Wait()
		require.Len(t, order, 21)
		require.Equal(t, "one", order[0])
	})
}

// TestMembersWithOnePatternShareItsTopics until a topic changes.
func TestMembersWithOnePatternShareItsTopics(t *testing.T) {
	var p patterns
	topics := newFakeTopics(1, map[string]int32{"t1": 1, "u": 1})
	match := func() Match {
		match, err := p.match(t.Context(), "", "t.*", topics)
		require.NoError(t, err)
		return match
	}
	first, second := match(), match()
	require.Equal(t, Match{Topics: []string{"t1"}, Version: 1}, first)
	require.Same(t, &first.Topics[0], &second.Topics[0])
	topics = newFakeTopics(2, map[string]int32{"t1": 1, "t2": 1})
	require.Equal(t, Match{Topics: []string{"t1", "t2"}, Version: 2}, match())
}

// TestPatternErrorsAreRE2s: the texts are those that Kafka 4.4.0 was recorded to answer (wirediff, consumer-refused).
func TestPatternErrorsAreRE2s(t *testing.T) {
	for pattern, want := range map[string]string{
		"[": "missing closing ]", "(": "missing closing )", "(?=x)": "invalid or unsupported Perl syntax",
		"a**": "invalid nested repetition operator", `\`: "trailing backslash at end of expression",
		"(?P<n": "invalid named capture", "x{1001}": "invalid repeat count", "a)(b": "unexpected )",
	} {
		_, err := MatchTopics(pattern, fixedTopics{})
		require.EqualError(t, err, want, pattern)
	}
}

// The topic comes between a pattern's match and the heartbeat that brings the pattern. Other patterns have been looked for since.
func TestAPatternThatWasMatchedBeforeATopicCameIsLookedForAgain(t *testing.T) {
	s := newSim()
	before, after := newFakeTopics(1, map[string]int32{"a1": 1}), newFakeTopics(2, map[string]int32{"a1": 1, "a2": 1})
	beat := func(member, pattern string, epoch int32, matched Topics) coordinator.Outcome {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.MemberEpoch = "g", member, epoch
		if epoch == epochJoining {
			req.SubscribedTopicRegex, req.RebalanceTimeoutMillis = &pattern, 1000
		}
		o := s.m.ConsumerGroupHeartbeat(s.now, 1, Client{}, req, matchAlone(pattern, matched))
		require.Zero(t, o.Replies[0].Answer.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode)
		s.keep(o)
		return o
	}
	s.topics = after
	beat("x", "x.*", epochJoining, after)
	beat("a", "a.*", epochJoining, before)
	s.now = s.now.Add(2 * time.Second)
	require.Equal(t, []any{Stale{"g", []string{"a.*", "x.*"}, Client{}}}, beat("x", "", 2, after).Actions)
}
