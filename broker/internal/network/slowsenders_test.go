package network

import (
	"context"
	"encoding/binary"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// sendAtPace has a Produce of size bytes read within a budget. Its peer takes pause for each progressBytes. The error is the reader's.
func sendAtPace(ctx context.Context, b *budget, size int, pause time.Duration) error {
	peer, nc := net.Pipe()
	var sender sync.WaitGroup
	defer sender.Wait()
	defer func() { _ = peer.Close() }()
	sender.Go(func() {
		const pieces = 4
		piece := make([]byte, progressBytes/pieces)
		binary.BigEndian.PutUint32(piece, uint32(size-frameSizeBytes))
		for range size / len(piece) {
			if _, err := peer.Write(piece); err != nil {
				return
			}
			time.Sleep(pause / pieces)
		}
	})
	f := newFrameReader(ctx, nc)
	defer f.release()
	f.budget, f.limit, f.share.giveUp = b, func(int16) int { return size }, func(error) { _ = nc.Close() }
	f.firstByteTimeout, f.idleTimeout, f.frameTimeout = time.Hour, time.Hour, frameTimeout
	_, err := f.next(func() error { return nil })
	return err
}

// A few trickles could hold all memory for minutes, and every request above 64 KiB would wait in vain.
func TestSlowSendersGiveWayToOthers(t *testing.T) {
	const size = 8 << 20
	for takes, cut := range map[time.Duration]bool{slowestFill / 2: false, slowestFill * 4: true} {
		synctest.Test(t, func(t *testing.T) {
			b, oldest, second, youngest := &budget{limit: 2 * size}, make(chan error), make(chan error), make(chan error)
			for _, end := range []chan error{oldest, second, youngest} {
				go func() { end <- sendAtPace(t.Context(), b, size, takes/(size/progressBytes)) }()
				time.Sleep(time.Millisecond)
			}
			time.Sleep(takes * 9 / 16) // they have the whole budget by now, also without the one that is spared
			began := time.Now()
			assert.NoError(t, sendAtPace(t.Context(), b, largeBuffer, 0))
			assert.Less(t, time.Since(began), slowestFill/2)
			assert.NoError(t, <-oldest)
			assert.NoError(t, <-second)
			assert.Equal(t, cut, <-youngest != nil, "a sender who takes %s", takes)
			time.Sleep(lookForMemory) // the budget's last look
		})
	}
}

// Clients that are cut try again, and then need the memory of others.
func TestOfSlowSendersTheOldestComeToTheirEnd(t *testing.T) {
	const size, mostCuts = 8 << 20, 20
	for _, c := range []struct{ room, senders, spared int }{{1, 2, 1}, {4, 6, 3}} {
		synctest.Test(t, func(t *testing.T) {
			b, cuts := &budget{limit: c.room * size}, make([]int, c.senders)
			var senders sync.WaitGroup
			for i := range cuts {
				senders.Go(func() {
					for cuts[i] < mostCuts && sendAtPace(t.Context(), b, size, 4*slowestFill/(size/progressBytes)) != nil {
						cuts[i]++
					}
				})
				time.Sleep(time.Second)
			}
			senders.Wait()
			time.Sleep(lookForMemory)
			assert.Equal(t, make([]int, c.spared), cuts[:c.spared], "the oldest were cut")
			if c.room > 1 {
				assert.NotEqual(t, make([]int, c.senders), cuts, "nobody had to wait")
			}
			assert.NotContains(t, cuts, mostCuts, "one never came to its end")
		})
	}
}

// Many large frames that wait to grow would else keep a produce of a megabyte waiting until the last of them is through.
func TestANewShareThatFitsPassesThoseThatWaitToGrow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, shares := &budget{limit: 8}, make([]share, 2)
		for i := range shares {
			require.NoError(t, b.enlarge(t.Context(), &shares[i], 1, time.Second))
		}
		b.exceeded = true // by somebody else
		for i := range shares {
			go func() { assert.ErrorIs(t, b.enlarge(t.Context(), &shares[i], 8, time.Minute), errNoMemory) }()
		}
		synctest.Wait()
		assert.NoError(t, reserveBytes(t.Context(), b, 1, time.Second))
		time.Sleep(2 * time.Minute)
	})
}

// The budget for requests without records is as large as the largest of them.
func TestOneSlowSenderWithAllOfTheMemoryHoldsUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, takes = 8 << 20, 4 * slowestFill
		b, slow := &budget{limit: size}, make(chan error)
		go func() { slow <- sendAtPace(t.Context(), b, size, takes/(size/progressBytes)) }()
		time.Sleep(takes * 9 / 16)
		began := time.Now()
		assert.NoError(t, sendAtPace(t.Context(), b, largeBuffer, 0))
		assert.Less(t, time.Since(began), inVain)
		assert.NoError(t, <-slow)
		assert.Zero(t, b.used)
		time.Sleep(lookForMemory)
	})
}

// Those who wait to grow are not slow, and nobody takes their memory. So they must not wait for a slow sender.
func TestASlowSenderOverTheLimitLetsTheNextOneGrow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, slow, next := &budget{limit: 8}, &share{giveUp: func(error) { t.Error("the oldest was cut") }}, &share{}
		require.NoError(t, b.enlarge(t.Context(), slow, 1, time.Second))
		require.NoError(t, b.enlarge(t.Context(), next, 7, time.Second))
		require.NoError(t, b.enlarge(t.Context(), slow, 8, time.Second))
		b.idleSince(slow, time.Now(), inVain)
		assert.NoError(t, b.enlarge(t.Context(), next, 8, time.Second))
		b.giveBack(next)
		b.giveBack(slow)
		assert.Zero(t, b.used)
		assert.False(t, b.exceeded)
		time.Sleep(lookForMemory)
	})
}

// Many producers on one full link: each sends all the time, but less than progressBytes within inVain.
func TestVerySlowSendersAreNotTakenForStalledOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const mostCuts = 200
		b, cuts := &budget{limit: 4 * largeBuffer}, make([]int, 8)
		var senders sync.WaitGroup
		for i := range cuts {
			senders.Go(func() {
				for cuts[i] < mostCuts && sendAtPace(t.Context(), b, largeBuffer, 3*inVain) != nil {
					cuts[i]++
				}
			})
			time.Sleep(inVain / 3)
		}
		senders.Wait()
		time.Sleep(lookForMemory)
		assert.Zero(t, cuts[0], "the oldest was cut")
		assert.NotContains(t, cuts, mostCuts, "one never came to its end")
	})
}

func TestTheWaitForMemoryIsNotThePeersTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &budget{limit: largeBuffer}
		require.NoError(t, reserveBytes(t.Context(), b, largeBuffer, time.Second))
		time.AfterFunc(frameTimeout+time.Second, func() { releaseBytes(b, largeBuffer) })
		assert.NoError(t, sendAtPace(t.Context(), b, largeBuffer, 4*time.Second))
	})
}

// Else one silent connection could keep the place for days, and slow clients would cut each other.
func TestASparedSenderWhoStallsLosesItsPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, s := &budget{limit: 8}, &share{}
		s.giveUp = func(error) { b.giveBack(s) }
		require.NoError(t, b.enlarge(t.Context(), s, 8, time.Second))
		b.idleSince(s, time.Now(), inVain)
		require.NoError(t, reserveBytes(t.Context(), b, 8, time.Second))
		require.Same(t, s, b.spared)
		require.ErrorIs(t, reserveBytes(t.Context(), b, 8, 2*inVain), errNoMemory)
		time.Sleep(2 * lookForMemory)
		releaseBytes(b, 8)
		assert.Nil(t, b.spared)
		assert.Zero(t, s.bytes)
		assert.Zero(t, b.used)
	})
}
