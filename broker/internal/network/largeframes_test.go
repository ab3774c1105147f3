package network

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// hugeReader reads from a peer that sends so many bytes of a huge frame, each of them fill. Its channel gets the frame.
func hugeReader(ctx context.Context, l *lanes, fill byte, sent int) (*frameReader, <-chan []byte) {
	peer, nc := net.Pipe()
	context.AfterFunc(ctx, func() { _ = peer.Close() })
	frame := bytes.Repeat([]byte{fill}, sent)
	binary.BigEndian.PutUint32(frame, hugeFrame-frameSizeBytes)
	go func() { _, _ = peer.Write(frame) }()
	f := newFrameReader(ctx, nc)
	f.budget, f.lanes, f.limit = &budget{limit: 256 << 20}, l, func(int16) int { return hugeFrame }
	f.firstByteTimeout, f.idleTimeout, f.frameTimeout = time.Hour, time.Hour, time.Hour
	read := make(chan []byte, 1)
	go func() {
		got, err := f.next(func() error { return nil })
		if err != nil {
			f.release()
		}
		read <- got
	}()
	synctest.Wait()
	return f, read
}

const hugeFrame = largestPooled + 100

func TestHugeFramesWaitForOneAnotherButNotForSlowPeers(t *testing.T) {
	for name, c := range map[string]struct {
		sent  int
		then  func(first *frameReader)
		waits time.Duration
	}{
		"the first is handled in a second": {hugeFrame, func(f *frameReader) { time.Sleep(time.Second); f.consume() }, time.Second},
		"the first does not arrive":        {2 * burstBuffer, func(*frameReader) {}, peersPatience},
		"the first waits for its peer":     {hugeFrame, func(f *frameReader) { f.pause() }, peersPatience},
		"the first waited for a moment":    {hugeFrame, func(f *frameReader) { f.resume(f.pause()) }, longestForLane},
		"the first is never handled":       {hugeFrame, func(*frameReader) {}, longestForLane},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, began := newLanes(2), time.Now()
				first, _ := hugeReader(t.Context(), l, 1, c.sent)
				second, read := hugeReader(t.Context(), l, 2, hugeFrame)
				c.then(first)
				frame := <-read
				require.Equal(t, c.waits, time.Since(began))
				require.Equal(t, hugeFrame-frameSizeBytes, bytes.Count(frame, []byte{2}))
				second.consume()
			})
		})
	}
}

func TestManySlowPeersHoldUpAHugeFrameOnlyOnce(t *testing.T) {
	for _, hangsUp := range []time.Duration{peersPatience / 2, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			l, began := newLanes(2), time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), hangsUp)
			defer cancel()
			hugeReader(ctx, l, 1, 2*burstBuffer)
			for range 10 {
				hugeReader(t.Context(), l, 1, 2*burstBuffer)
			}
			_, read := hugeReader(t.Context(), l, 2, hugeFrame)
			require.NotEmpty(t, <-read)
			require.Equal(t, min(peersPatience, hangsUp), time.Since(began))
		})
	}
}

func TestAHugeBufferIsUsedAgain(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	first := frameBuffer(3 * hugeFrame)
	recycleFrame(first)
	next := frameBuffer(3*hugeFrame + 1000)
	require.Len(t, next, 3*hugeFrame+1000)
	require.Same(t, &first[0], &next[0])
}
