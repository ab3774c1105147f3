package network

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// TestLargeAnswerThatNobodyReadsIsGivenUpForOthers: small ones never are, nor is the newest.
func TestLargeAnswerThatNobodyReadsIsGivenUpForOthers(t *testing.T) {
	for _, size := range []int{burstBuffer, largeBuffer} {
		requireOldestGivenUp(t, size)
	}
}

func requireOldestGivenUp(t *testing.T, size int) {
	t.Helper()
	u := unreadAnswers{limit: 3 * size}
	gone := make(chan int, 10)
	var nested func(n int)
	nested = func(n int) { // each write goes on while the next ones do
		if n == 6 {
			return
		}
		_ = u.write(size, new(atomic.Int64), func(err error) {
			require.ErrorIs(t, err, errUnread)
			gone <- n
		}, func() error {
			require.NoError(t, u.write(100, nil, func(error) { t.Error("a small one") }, func() error { return nil }))
			nested(n + 1)
			return nil
		})
	}
	nested(0)
	close(gone)
	order := []int{}
	for n := range gone {
		order = append(order, n)
	}
	require.Equal(t, []int{0, 1, 2}, order)
	require.Zero(t, u.bytes)
	require.Empty(t, u.all)
}

// After a broker's start hundreds of clients ask for all topics at once, over a network that carries less. Who lost his answer comes again.
func TestAllWhoReadGetTheirLargeAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients, atOnce, perSecond = 40, 8, 4
		u, reading := unreadAnswers{limit: atOnce * burstBuffer}, atomic.Int64{}
		read := func(ctx context.Context) error {
			sent := atomic.Int64{}
			ctx, giveUp := context.WithCancelCause(ctx)
			defer giveUp(nil)
			return u.write(burstBuffer, &sent, giveUp, func() error {
				reading.Add(1)
				defer reading.Add(-1)
				for sent.Load() < burstBuffer && ctx.Err() == nil {
					time.Sleep(10 * time.Millisecond)
					sent.Add(burstBuffer * perSecond / 100 / reading.Load())
				}
				return ctx.Err()
			})
		}
		ctx, end := context.WithTimeout(t.Context(), time.Minute)
		defer end()
		var all sync.WaitGroup
		for i := range clients {
			all.Go(func() {
				for time.Sleep(time.Duration(i) * 25 * time.Millisecond); read(ctx) != nil && ctx.Err() == nil; {
					time.Sleep(time.Second)
				}
			})
		}
		all.Wait()
		require.NoError(t, ctx.Err())
	})
}

func TestWhoCeasesToReadLosesHisLargeAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := unreadAnswers{limit: 3 * burstBuffer}
		begin := func(taken int64) (sent *atomic.Int64, lost context.Context) {
			sent = new(atomic.Int64)
			lost, giveUp := context.WithCancelCause(t.Context())
			go func() {
				_ = u.write(burstBuffer, sent, giveUp, func() error {
					<-lost.Done()
					return lost.Err()
				})
			}()
			synctest.Wait()
			sent.Store(taken)
			time.Sleep(time.Second)
			return sent, lost
		}
		_, stands := begin(3000)
		sent, reads := begin(2000)
		_, least := begin(1000)
		begin(4000)
		require.Error(t, least.Err())
		time.Sleep(standsFor)
		sent.Add(1)
		require.NoError(t, stands.Err())
		begin(0)
		require.Error(t, stands.Err())
		require.NoError(t, reads.Err())
	})
}
