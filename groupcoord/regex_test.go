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
	"minikafka/internal/lib/limit"
	"minikafka/internal/server/coordinator"
)

// matchTopics parses, compiles and evaluates a pattern.
func matchTopics(pattern string, topics Topics) ([]string, error) {
	regex, err := ParsePattern(pattern)
	if err != nil {
		return nil, err
	}
	release, err := regex.AcquirePermit(context.Background(), "")
	if err != nil {
		return nil, err
	}
	defer release()
	return regex.matchingTopics(topics)
}

func TestRegexMatchesEntireTopicName(t *testing.T) {
	topics := fixedTopics{
		{Name: "orders"},
		{Name: "orders.eu"},
		{Name: "old-orders"},
		{Name: "Orders"},
		{Name: "__consumer_offsets"},
	}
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
		names, err := matchTopics(pattern, topics)
		require.NoError(t, err, pattern)
		require.Equal(t, want, names, pattern)
	}
}

// A short regex can compile to millions of instructions.
func TestOversizedRegexIsRejected(t *testing.T) {
	_, err := matchTopics(strings.Repeat("a{1000}", 100), fixedTopics{{Name: "a"}})
	require.ErrorIs(t, err, config.ErrRegexTooCostly)
	names := make([]string, 1000)
	for i := range names {
		names[i] = fmt.Sprintf("a-topic-%d", i)
	}
	matched, err := matchTopics(strings.Join(names, "|"), fixedTopics{{Name: "a-topic-7"}, {Name: "a-topic-"}})
	require.NoError(t, err)
	require.Equal(t, []string{"a-topic-7"}, matched)
}

// Regression test: 100 small concurrent requests used 1 GB of memory.
func TestExpensiveRegexesAreMatchedSequentially(t *testing.T) {
	// With synthetic time, a stalled host cannot make a match exceed maxRegexMatchTime.
	synctest.Test(t, func(t *testing.T) {
		var cache regexCache
		topics := newFakeTopics(1, map[string]int32{"t1": 1})
		pattern := func(n int) string { return strings.Repeat("(.?){999}", 10) + strings.Repeat("x", n) }
		release := holdRegexPermit(t, "a")
		all := make(chan error)
		for i := range 10 {
			go func() {
				match, err := cache.resolve(t.Context(), "a", pattern(i%2), topics)
				all <- errors.Join(err, match.Err)
			}()
		}
		select {
		case err := <-all:
			t.Fatal("two expensive regexes were matched concurrently", err)
		case <-time.After(50 * time.Millisecond):
		}
		cheap, err := cache.resolve(t.Context(), "a", "t.*", topics)
		require.NoError(t, err)
		require.Equal(t, []string{"t1"}, cheap.Topics, "a cheap regex must not wait for a permit")
		release()
		for range 10 {
			require.NoError(t, <-all)
		}
	})
}

// holdRegexPermit holds the permit for expensive regexes until release is called.
func holdRegexPermit(t *testing.T, host string) (release func()) {
	t.Helper()
	costly, err := ParsePattern("(.?){999}")
	require.NoError(t, err)
	release, err = costly.AcquirePermit(t.Context(), host)
	require.NoError(t, err)
	return release
}

// Regression test: 99 heartbeats queued for up to 102 s although their clients had disconnected.
func TestQueuedRegexMatchHonorsTimeoutAndCancellation(t *testing.T) {
	synctest.Test(t, testQueuedRegexMatch)
}

func testQueuedRegexMatch(t *testing.T) {
	// Simulated time advances only while goroutines wait on channels that were created in the bubble.
	shared := regexLimiter
	regexLimiter = limit.NewKeyed(1, 1)
	t.Cleanup(func() { regexLimiter = shared })
	fx := newServiceFixture(t, nil)
	fx.leadPartitions(0, 1, 2, 3)
	heartbeat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	heartbeat.Group, heartbeat.MemberID, heartbeat.RebalanceTimeoutMillis = "g", "m", 1000
	heartbeat.SubscribedTopicRegex = kmsg.StringPtr("(x?){999}")
	send := func(ctx context.Context) *kerr.Error {
		_, e := Wait[*kmsg.ConsumerGroupHeartbeatResponse](
			t.Context(), fx.s.ConsumerGroupHeartbeat(ctx, Client{Host: "b"}, heartbeat),
		)
		return e
	}
	release := holdRegexPermit(t, "a")
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	start := time.Now()
	require.Equal(t, kerr.CoordinatorLoadInProgress, send(canceled))
	require.Less(t, time.Since(start), RegexPermitTimeout, "a canceled request must not wait for the permit timeout")
	require.Equal(t, kerr.CoordinatorLoadInProgress, send(t.Context()),
		"a permit timeout must return a retriable error")
	release()
	require.Nil(t, send(t.Context()))
	defer holdRegexPermit(t, "a")()
	require.Nil(t, send(t.Context()), "a cached regex must not need a permit")
	require.Equal(t, 1, regexLimiter.ActiveKeys(), "abandoned waiters must leave no state in the limiter")
}

// A host with many expensive regexes must delay other hosts by only one match.
func TestRegexLimiterIsFairAcrossHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := limit.NewKeyed(1, 1)
		release, err := limiter.Acquire(t.Context(), "many")
		require.NoError(t, err)
		var order []string // guarded by the permit
		var all sync.WaitGroup
		for _, host := range append(slices.Repeat([]string{"many"}, 20), "one") {
			all.Go(func() {
				done, err := limiter.Acquire(t.Context(), host)
				if assert.NoError(t, err) {
					order = append(order, host)
					done()
				}
			})
			synctest.Wait()
		}
		release()
		all.Wait()
		require.Len(t, order, 21)
		require.Equal(t, "one", order[0])
	})
}

func TestRegexCacheReusesResultUntilTopicsChange(t *testing.T) {
	var p regexCache
	topics := newFakeTopics(1, map[string]int32{"t1": 1, "u": 1})
	match := func() RegexMatch {
		match, err := p.resolve(t.Context(), "", "t.*", topics)
		require.NoError(t, err)
		return match
	}
	first, second := match(), match()
	require.Equal(t, RegexMatch{Topics: []string{"t1"}, Version: 1}, first)
	require.Same(t, &first.Topics[0], &second.Topics[0])
	topics = newFakeTopics(2, map[string]int32{"t1": 1, "t2": 1})
	require.Equal(t, RegexMatch{Topics: []string{"t1", "t2"}, Version: 2}, match())
}

// The expected messages were recorded from Kafka 4.4.0 with compat-tests/conformance/wirediff.
func TestRegexSyntaxErrorsMatchKafka(t *testing.T) {
	for pattern, want := range map[string]string{
		"[": "missing closing ]", "(": "missing closing )", "(?=x)": "invalid or unsupported Perl syntax",
		"a**": "invalid nested repetition operator", `\`: "trailing backslash at end of expression",
		"(?P<n": "invalid named capture", "x{1001}": "invalid repeat count", "a)(b": "unexpected )",
	} {
		_, err := matchTopics(pattern, fixedTopics{})
		require.EqualError(t, err, want, pattern)
	}
}

// A topic is created after a regex is resolved but before its heartbeat is processed, while the
// group's other regexes are already up to date.
func TestStaleRegexResolutionTriggersRefresh(t *testing.T) {
	s := newMachineHarness()
	before, after := newFakeTopics(1, map[string]int32{"a1": 1}), newFakeTopics(2, map[string]int32{"a1": 1, "a2": 1})
	heartbeat := func(member, pattern string, epoch int32, matched Topics) coordinator.Result {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.MemberEpoch = "g", member, epoch
		if epoch == joinGroupEpoch {
			req.SubscribedTopicRegex, req.RebalanceTimeoutMillis = &pattern, 1000
		}
		o := s.m.ConsumerGroupHeartbeat(s.now, 1, Client{}, req, resolveUncached(pattern, matched))
		require.Zero(t, o.Replies[0].Response.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode)
		s.appendRecords(o)
		return o
	}
	s.topics = after
	heartbeat("x", "x.*", joinGroupEpoch, after)
	heartbeat("a", "a.*", joinGroupEpoch, before)
	s.now = s.now.Add(2 * time.Second)
	require.Equal(t, []any{RefreshRegexAction{"g", []string{"a.*", "x.*"}, Client{}}},
		heartbeat("x", "", 2, after).Actions)
}
