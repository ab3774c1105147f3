package network

import (
	"encoding/binary"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// FuzzFrames checks that frameReader returns exactly the valid frames at the start of any input,
// however the input is split across reads.
func FuzzFrames(f *testing.F) {
	f.Add([]byte{0, 0, 0, 8, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0, 0, 9, 0, 3, 0, 0, 0, 0, 0, 2, 7}, uint16(3))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff}, uint16(1))
	f.Add(append([]byte{0, 2, 0, 0, 0, 0}, make([]byte, 0x20000)...), uint16(5000))
	f.Fuzz(func(t *testing.T, data []byte, chunk uint16) {
		const limit = 1 << 20
		client, server := net.Pipe()
		defer func() { _ = client.Close() }()
		go func() {
			for rest := data; len(rest) > 0; {
				n := min(len(rest), int(chunk)+1)
				if _, err := client.Write(rest[:n]); err != nil {
					return
				}
				rest = rest[n:]
			}
			_ = client.Close()
		}()
		r := newFrameReader(t.Context(), server)
		r.pool = &memoryPool{limit: 8 << 20}
		r.limit = func(int16) int { return limit }
		r.idle = func() bool { return true }
		r.firstByteTimeout, r.idleTimeout, r.frameTimeout = 5*time.Second, 5*time.Second, 5*time.Second
		rest := data
		for {
			frame, err := r.next(func() error { return nil })
			if err != nil {
				require.NotErrorIs(t, err, errFrameTimeout, "reader timed out although all input was sent")
				require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
				break
			}
			size := int(binary.BigEndian.Uint32(rest))
			require.Equal(t, rest[4:4+size], frame)
			rest = rest[4+size:]
		}
		_ = server.Close()
		r.release()
		require.Zero(t, r.pool.used)
		if len(rest) >= 6 { // The remaining bytes must not form a complete, valid frame.
			size := int32(binary.BigEndian.Uint32(rest))
			require.True(t, size < minFrameBytes || size > limit || int(size) > len(rest)-4,
				"a frame of %d bytes was lost", size)
		}
	})
}

func TestFrameTimeoutRestartsAfterPauseOfProcess(t *testing.T) {
	for _, isPeerSilent := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			frame := []byte{0, 0, 0, 8, 0, 18, 0, 0, 0, 0, 0, 1}
			client, server := net.Pipe()
			defer func() { _ = client.Close() }()
			go func() {
				_, _ = client.Write(frame[:6])
				_, _ = client.Write(frame[6:8])
				if !isPeerSilent {
					_, _ = client.Write(frame[8:])
				}
			}()
			r := newFrameReader(t.Context(), server)
			defer r.release()
			r.limit = func(int16) int { return len(frame) }
			r.firstByteTimeout = time.Minute
			r.frameTimeout = time.Minute
			reads := 0
			_, err := r.next(func() error {
				reads++
				if reads == 3 { // The second read has set the frame's deadline.
					time.Sleep(time.Hour)
				}
				return nil
			})
			if isPeerSilent {
				require.ErrorIs(t, err, errFrameTimeout)
			} else {
				require.NoError(t, err)
			}
		})
	}
}
