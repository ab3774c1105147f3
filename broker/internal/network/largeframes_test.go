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

// startHugeFrameRead starts reading from a peer that sends the first sent bytes of a huge frame
// filled with fill. The returned channel receives the frame.
func startHugeFrameRead(ctx context.Context, l *largeFrameLimiter, fill byte, sent int) (*frameReader, <-chan []byte) {
	peer, nc := net.Pipe()
	context.AfterFunc(ctx, func() { _ = peer.Close() })
	frame := bytes.Repeat([]byte{fill}, sent)
	binary.BigEndian.PutUint32(frame, hugeFrameBytes-frameSizeBytes)
	go func() { _, _ = peer.Write(frame) }()
	f := newFrameReader(ctx, nc)
	f.pool, f.limiter, f.limit = &memoryPool{limit: 256 << 20}, l, func(int16) int { return hugeFrameBytes }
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

const hugeFrameBytes = maxPooledBufferBytes + 100

func TestHugeRequestsAreReadSequentiallyUnlessClientIsSlow(t *testing.T) {
	for name, c := range map[string]struct {
		sent  int
		then  func(first *frameReader)
		waits time.Duration
	}{
		"first frame takes a second to handle": {
			hugeFrameBytes, func(f *frameReader) { time.Sleep(time.Second); f.consume() }, time.Second,
		},
		"first frame is incomplete": {2 * mediumBufferBytes, func(*frameReader) {}, slowPeerTimeout},
		"first connection blocks on its peer": {
			hugeFrameBytes, func(f *frameReader) { f.beginPeerWait() }, slowPeerTimeout,
		},
		"first connection blocked briefly": {
			hugeFrameBytes, func(f *frameReader) { f.endPeerWait(f.beginPeerWait()) }, frameLimiterAcquireTimeout,
		},
		"first frame is never consumed": {hugeFrameBytes, func(*frameReader) {}, frameLimiterAcquireTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, start := newLargeFrameLimiter(2), time.Now()
				first, _ := startHugeFrameRead(t.Context(), l, 1, c.sent)
				second, read := startHugeFrameRead(t.Context(), l, 2, hugeFrameBytes)
				c.then(first)
				frame := <-read
				require.Equal(t, c.waits, time.Since(start))
				require.Equal(t, hugeFrameBytes-frameSizeBytes, bytes.Count(frame, []byte{2}))
				second.consume()
			})
		})
	}
}

func TestSlowPeersDelayHugeFrameByAtMostOneTimeout(t *testing.T) {
	for _, disconnectAfter := range []time.Duration{slowPeerTimeout / 2, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			l, start := newLargeFrameLimiter(2), time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), disconnectAfter)
			defer cancel()
			startHugeFrameRead(ctx, l, 1, 2*mediumBufferBytes)
			for range 10 {
				startHugeFrameRead(t.Context(), l, 1, 2*mediumBufferBytes)
			}
			_, read := startHugeFrameRead(t.Context(), l, 2, hugeFrameBytes)
			require.NotEmpty(t, <-read)
			require.Equal(t, min(slowPeerTimeout, disconnectAfter), time.Since(start))
		})
	}
}

func TestHugeBufferIsReused(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	first := getFrameBuffer(3 * hugeFrameBytes)
	putFrameBuffer(first)
	next := getFrameBuffer(3*hugeFrameBytes + 1000)
	require.Len(t, next, 3*hugeFrameBytes+1000)
	require.Same(t, &first[0], &next[0])
}
