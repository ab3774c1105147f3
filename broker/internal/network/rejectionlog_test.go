package network

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/clock"
)

func testRejectionLog(t *testing.T, test func(*testing.T, *rejectionLog, *logBuffer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		out := new(logBuffer)
		l := newRejectionLog(slog.New(slog.NewTextHandler(out, nil)), clock.Real())
		defer l.lines.Flush()
		test(t, l, out)
	})
}

func newTestRejection(host, clientID, kind, topic string) *rejection {
	return &rejection{
		Rejection: handlers.Rejection{Level: slog.LevelWarn, Error: kind, Topic: topic},
		message:   rejectedRequestMessage,
		kind:      kind,
		client:    activity.Client{ID: clientID, Host: host},
	}
}

func TestRepeatedRejectionIsLoggedRarelyWithItsCount(t *testing.T) {
	testRejectionLog(t, func(t *testing.T, l *rejectionLog, out *logBuffer) {
		for range 601 {
			l.report(newTestRejection("h", "a", "E", "t"))
			time.Sleep(time.Second)
		}
		require.Equal(t, 3, strings.Count(out.String(), "\n"))
		require.Equal(t, 2, strings.Count(out.String(), "count=300"))

		l.report(newTestRejection("h", "b", "E", "t"))
		l.report(newTestRejection("h", "a", "E", "u"))
		require.Equal(t, 5, strings.Count(out.String(), "\n"))
	})
}

func TestTransientRejectionIsLoggedOnlyIfItPersists(t *testing.T) {
	testRejectionLog(t, func(t *testing.T, l *rejectionLog, out *logBuffer) {
		report := func(topic string, times int) {
			r := newTestRejection("h", "a", "E", topic)
			r.MayBeTransient = true
			for range times {
				l.report(r)
			}
		}
		report("burst", 100)
		report("twice", 1)
		report("persistent", 2)
		time.Sleep(minPersistentTime)
		report("twice", 1)
		require.Empty(t, out.String())
		report("persistent", 1)
		require.Contains(t, out.String(), "topic=persistent")
	})
}

func TestInventedNamesHideNoOtherHostOrError(t *testing.T) {
	testRejectionLog(t, func(t *testing.T, l *rejectionLog, out *logBuffer) {
		const invented = 10 * maxGenerationKeys
		for i := range invented {
			l.report(newTestRejection("h", fmt.Sprint(i), "E", fmt.Sprint(i)))
		}
		require.Equal(t, maxSourceLines, strings.Count(out.String(), "\n"))
		require.LessOrEqual(t, len(l.mistakes.current)+len(l.mistakes.previous), 2*maxGenerationKeys)

		l.report(newTestRejection("h", "other-error", "F", "t"))
		l.report(newTestRejection("i", "other-host", "E", "t"))
		require.Contains(t, out.String(), "other-error")
		require.Contains(t, out.String(), "other-host")

		time.Sleep(sourceInterval)
		l.report(newTestRejection("h", "later", "E", "t"))
		require.Contains(t, out.String(), fmt.Sprint("suppressed=", invented-maxSourceLines))
	})
}

func TestManyHostsCannotFloodTheLog(t *testing.T) {
	testRejectionLog(t, func(t *testing.T, l *rejectionLog, out *logBuffer) {
		for i := range 10_000 {
			l.report(newTestRejection(fmt.Sprint(i), "a", "E", "t"))
		}
		require.Less(t, strings.Count(out.String(), "\n"), 100)
	})
}

func TestRejectionLogEscapesAndShortensClientText(t *testing.T) {
	testRejectionLog(t, func(t *testing.T, l *rejectionLog, out *logBuffer) {
		hostile := "\nlevel=ERROR \x1b[2J" + strings.Repeat("x", 30_000)
		r := newTestRejection("h", hostile, "E", hostile)
		r.Reason = hostile
		l.report(r)
		require.Equal(t, 1, strings.Count(out.String(), "\n"))
		require.NotContains(t, out.String(), "\x1b")
		require.Less(t, len(out.String()), 1500)
	})
}

func TestSuccessfulResponseIsRecordedWithoutAllocation(t *testing.T) {
	q := &responseQueue{counts: new(requestCounters).nextStripe()}
	q.reportRejections = func(*handlers.Request, kmsg.Response) { t.Error("the response has no error") }
	request := new(handlers.Request)
	resp := &kmsg.ProduceResponse{
		Topics: []kmsg.ProduceResponseTopic{{Partitions: make([]kmsg.ProduceResponseTopicPartition, 1)}},
	}
	require.Zero(t, testing.AllocsPerRun(10, func() {
		q.timing = requestTiming{request: request}
		q.recordResponse(&q.timing, resp)
	}))
}
