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

// readPacedFrame reads a Produce frame of size bytes using pool, from a peer that takes delay for
// every minProgressBytes. It returns the reader's error.
func readPacedFrame(ctx context.Context, pool *memoryPool, size int, delay time.Duration) error {
	peer, nc := net.Pipe()
	var sender sync.WaitGroup
	defer sender.Wait()
	defer func() { _ = peer.Close() }()
	sender.Go(func() {
		const pieces = 4
		chunk := make([]byte, minProgressBytes/pieces)
		binary.BigEndian.PutUint32(chunk, uint32(size-frameSizeBytes))
		for range size / len(chunk) {
			if _, err := peer.Write(chunk); err != nil {
				return
			}
			time.Sleep(delay / pieces)
		}
	})
	f := newFrameReader(ctx, nc)
	defer f.release()
	f.pool, f.limit, f.reservation.evict = pool, func(int16) int { return size }, func(error) { _ = nc.Close() }
	f.firstByteTimeout, f.idleTimeout, f.frameTimeout = time.Hour, time.Hour, frameTimeout
	_, err := f.next(func() error { return nil })
	return err
}

// Without eviction, a few slow senders could hold the whole pool for minutes and starve every
// request above 64 KiB.
func TestSlowSendersAreEvictedUnderMemoryPressure(t *testing.T) {
	const size = 8 << 20
	for duration, wantEvicted := range map[time.Duration]bool{
		maxBufferFillTime / 2: false,
		maxBufferFillTime * 4: true,
	} {
		synctest.Test(t, func(t *testing.T) {
			pool := &memoryPool{limit: 2 * size}
			oldest := make(chan error)
			second := make(chan error)
			youngest := make(chan error)
			for _, result := range []chan error{oldest, second, youngest} {
				go func() { result <- readPacedFrame(t.Context(), pool, size, duration/(size/minProgressBytes)) }()
				time.Sleep(time.Millisecond)
			}
			// By now the senders fill the pool, even without the exempt one.
			time.Sleep(duration * 9 / 16)
			start := time.Now()
			assert.NoError(t, readPacedFrame(t.Context(), pool, largeBufferBytes, 0))
			assert.Less(t, time.Since(start), maxBufferFillTime/2)
			assert.NoError(t, <-oldest)
			assert.NoError(t, <-second)
			assert.Equal(t, wantEvicted, <-youngest != nil, "sender that takes %s", duration)
			time.Sleep(evictionScanInterval) // Let the last eviction scan finish.
		})
	}
}

// Evicted clients retry and compete for memory again, which must not cause a livelock.
func TestOldestSlowSendersCompleteWithoutEviction(t *testing.T) {
	const size, maxEvictions = 8 << 20, 20
	for _, c := range []struct{ capacity, senders, survivors int }{{1, 2, 1}, {4, 6, 3}} {
		synctest.Test(t, func(t *testing.T) {
			pool, evictions := &memoryPool{limit: c.capacity * size}, make([]int, c.senders)
			var senders sync.WaitGroup
			for i := range evictions {
				senders.Go(func() {
					for evictions[i] < maxEvictions &&
						readPacedFrame(t.Context(), pool, size, 4*maxBufferFillTime/(size/minProgressBytes)) != nil {
						evictions[i]++
					}
				})
				time.Sleep(time.Second)
			}
			senders.Wait()
			time.Sleep(evictionScanInterval)
			assert.Equal(t, make([]int, c.survivors), evictions[:c.survivors], "the oldest senders were evicted")
			if c.capacity > 1 {
				assert.NotEqual(t, make([]int, c.senders), evictions, "expected at least one eviction")
			}
			assert.NotContains(t, evictions, maxEvictions, "a sender never completed")
		})
	}
}

// A 1 MB Produce request must not have to wait until all large frames that are waiting to grow have
// completed.
func TestMemoryPoolServesNewRequestBeforeBlockedBufferResizes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool, reservations := &memoryPool{limit: 8}, make([]reservation, 2)
		for i := range reservations {
			require.NoError(t, pool.reserve(t.Context(), &reservations[i], 1, time.Second))
		}
		pool.overcommitted = true // Simulate another overcommitted reservation.
		for i := range reservations {
			go func() {
				assert.ErrorIs(t, pool.reserve(t.Context(), &reservations[i], 8, time.Minute), errMemoryTimeout)
			}()
		}
		synctest.Wait()
		assert.NoError(t, reserveBytes(t.Context(), pool, 1, time.Second))
		time.Sleep(2 * time.Minute)
	})
}

// A single request can fill the whole pool for non-record frames.
func TestSlowSenderHoldingWholePoolDoesNotBlockRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, duration = 8 << 20, 4 * maxBufferFillTime
		pool, slow := &memoryPool{limit: size}, make(chan error)
		go func() { slow <- readPacedFrame(t.Context(), pool, size, duration/(size/minProgressBytes)) }()
		time.Sleep(duration * 9 / 16)
		start := time.Now()
		assert.NoError(t, readPacedFrame(t.Context(), pool, largeBufferBytes, 0))
		assert.Less(t, time.Since(start), stallTimeout)
		assert.NoError(t, <-slow)
		assert.Zero(t, pool.used)
		time.Sleep(evictionScanInterval)
	})
}

// Reservations that are waiting to grow cannot be evicted, so they must not be blocked by a slow
// sender.
func TestSlowClientOverMemoryLimitDoesNotBlockOtherAllocations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := &memoryPool{limit: 8}
		slow := &reservation{evict: func(error) { t.Error("the oldest sender was evicted") }}
		next := &reservation{}
		require.NoError(t, pool.reserve(t.Context(), slow, 1, time.Second))
		require.NoError(t, pool.reserve(t.Context(), next, 7, time.Second))
		require.NoError(t, pool.reserve(t.Context(), slow, 8, time.Second))
		pool.setIdle(slow, time.Now(), stallTimeout)
		assert.NoError(t, pool.reserve(t.Context(), next, 8, time.Second))
		pool.release(next)
		pool.release(slow)
		assert.Zero(t, pool.used)
		assert.False(t, pool.overcommitted)
		time.Sleep(evictionScanInterval)
	})
}

// Simulates many producers on a saturated link: each sends continuously, but less than
// minProgressBytes per stallTimeout.
func TestVerySlowSendersAreNotTreatedAsStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxEvictions = 200
		pool, evictions := &memoryPool{limit: 4 * largeBufferBytes}, make([]int, 8)
		var senders sync.WaitGroup
		for i := range evictions {
			senders.Go(func() {
				for evictions[i] < maxEvictions &&
					readPacedFrame(t.Context(), pool, largeBufferBytes, 3*stallTimeout) != nil {
					evictions[i]++
				}
			})
			time.Sleep(stallTimeout / 3)
		}
		senders.Wait()
		time.Sleep(evictionScanInterval)
		assert.Zero(t, evictions[0], "the oldest sender was evicted")
		assert.NotContains(t, evictions, maxEvictions, "a sender never completed")
	})
}

func TestMemoryWaitDoesNotCountTowardFrameTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := &memoryPool{limit: largeBufferBytes}
		require.NoError(t, reserveBytes(t.Context(), pool, largeBufferBytes, time.Second))
		time.AfterFunc(frameTimeout+time.Second, func() { releaseBytes(pool, largeBufferBytes) })
		assert.NoError(t, readPacedFrame(t.Context(), pool, largeBufferBytes, 4*time.Second))
	})
}

// If a stalled connection kept the exemption, it could hold it for days while slow clients evict
// each other.
func TestMemoryPoolEvictsOldestSlowClientOnceItStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool, s := &memoryPool{limit: 8}, &reservation{}
		s.evict = func(error) { pool.release(s) }
		require.NoError(t, pool.reserve(t.Context(), s, 8, time.Second))
		pool.setIdle(s, time.Now(), stallTimeout)
		require.NoError(t, reserveBytes(t.Context(), pool, 8, time.Second))
		require.Same(t, s, pool.exempt)
		require.ErrorIs(t, reserveBytes(t.Context(), pool, 8, 2*stallTimeout), errMemoryTimeout)
		time.Sleep(2 * evictionScanInterval)
		releaseBytes(pool, 8)
		assert.Nil(t, pool.exempt)
		assert.Zero(t, s.bytes)
		assert.Zero(t, pool.used)
	})
}
