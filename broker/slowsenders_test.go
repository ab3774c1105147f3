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
			b, first := &budget{limit: size}, make(chan error)
			go func() { first <- sendAtPace(t.Context(), b, size, takes/(size/progressBytes)) }()
			time.Sleep(takes * 9 / 16) // it has the whole budget by now
			began := time.Now()
			assert.NoError(t, sendAtPace(t.Context(), b, largeBuffer, 0))
			assert.Less(t, time.Since(began), slowestFill/2)
			assert.Equal(t, cut, <-first != nil, "a sender who takes %s", takes)
			time.Sleep(lookForMemory) // the budget's last look
		})
	}
}

// Clients that are cut try again, and then need the memory of others.
func TestOfSlowSendersTheOldestComeToTheirEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 8 << 20
		b := &budget{limit: 4 * size}
		var cuts [6]int
		var senders sync.WaitGroup
		for i := range cuts {
			senders.Go(func() {
				for cuts[i] < 10 && sendAtPace(t.Context(), b, size, 4*slowestFill/(size/progressBytes)) != nil {
					cuts[i]++
				}
			})
			time.Sleep(time.Second)
		}
		senders.Wait()
		time.Sleep(lookForMemory)
		require.Equal(t, []int{0, 0, 0}, cuts[:3], "the oldest were cut")
		require.NotZero(t, cuts[3]+cuts[4]+cuts[5], "nobody had to wait")
		require.NotContains(t, cuts, 10, "one never came to its end")
	})
}
