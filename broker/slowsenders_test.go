package broker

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

// sendAtPace has a Produce of size bytes read within a budget. Its peer sends progressBytes, pauses, and so on. The error is the reader's.
func sendAtPace(ctx context.Context, b *budget, size int, pause time.Duration) error {
	peer, nc := net.Pipe()
	var sender sync.WaitGroup
	defer sender.Wait()
	defer func() { _ = peer.Close() }()
	sender.Go(func() {
		piece := make([]byte, progressBytes)
		binary.BigEndian.PutUint32(piece, uint32(size-frameSizeBytes))
		for range size / progressBytes {
			if _, err := peer.Write(piece); err != nil {
				return
			}
			time.Sleep(pause)
		}
	})
	f := newFrameReader(ctx, nc)
	defer f.release()
	f.budget, f.limit, f.share.giveUp = b, func(int16) int { return size }, func(error) { _ = nc.Close() }
	f.firstByteTimeout, f.idleTimeout, f.frameTimeout = time.Hour, time.Hour, time.Hour
	_, err := f.next(func() error { return nil })
	return err
}

// A few trickles could hold all memory for minutes, and every request above 64 KiB would wait in vain.
func TestSlowSendersGiveWayToOthers(t *testing.T) {
	const size = 8 << 20
	for takes, cut := range map[time.Duration]bool{slowestFill / 2: false, slowestFill * 4: true} {
		synctest.Test(t, func(t *testing.T) {
			b, oldest, second := &budget{limit: 2 * size}, make(chan error), make(chan error)
			for _, end := range []chan error{oldest, second} {
				go func() { end <- sendAtPace(t.Context(), b, size, takes/(size/progressBytes)) }()
				time.Sleep(time.Millisecond)
			}
			time.Sleep(takes * 9 / 16) // they have the whole budget by now
			began := time.Now()
			assert.NoError(t, sendAtPace(t.Context(), b, largeBuffer, 0))
			assert.Less(t, time.Since(began), slowestFill/2)
			assert.NoError(t, <-oldest)
			assert.Equal(t, cut, <-second != nil, "a sender who takes %s", takes)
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
		assert.NoError(t, b.acquire(t.Context(), 1, time.Second))
		time.Sleep(2 * time.Minute)
	})
}
