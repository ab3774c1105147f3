package logstore

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/vfs"
	"minikafka/protocol"
)

// batchAt is a batch as a leader sends it to a follower.
func batchAt(t testing.TB, offset int64, epoch int32, records int) protocol.Batch {
	t.Helper()
	b := protocol.Batch(testBatch(t, records, 1000, "v"))
	b.SetBaseOffset(offset)
	b.SetLeaderEpoch(epoch)
	return b
}

// TestFollowerOfACompactedLogOpensAfterAKill copies a log of which compaction left a batch here and there.
func TestFollowerOfACompactedLogOpensAfterAKill(t *testing.T) {
	for name, gap := range map[string]int64{"small": 100, "more than a segment can span": math.MaxInt32 + 10} {
		for _, kept := range []vfs.Unsynced{vfs.KeepAll, vfs.KeepNone} {
			t.Run(name, func(t *testing.T) {
				mem := vfs.NewMem()
				c := Config{SegmentBytes: 300, IndexIntervalBytes: 100}
				s, err := testStore(t, mem, Options{})
				require.NoError(t, err)
				l, err := s.Create(crashTP, UUID{1}, c)
				require.NoError(t, err)
				s.scheduler.stop()
				for i := range int64(12) {
					_, err := l.Append(batchAt(t, (i+1)*gap, 1, 2), 1, OriginReplication, -1)
					require.NoError(t, err)
				}
				require.Greater(t, len(l.segments()), 3)
				require.NoError(t, l.Flush())

				clone := mem.CrashClone(vfs.CrashOptions{Unsynced: kept})
				s, err = testStore(t, clone, Options{DefaultConfig: c})
				require.NoError(t, err)
				l = s.Log(crashTP)
				require.NoError(t, l.checkOnline())
				require.Equal(t, 12*gap+2, l.LogEndOffset())
				require.Len(t, readAll(t, l), 12)
				require.NoError(t, s.Close(1))
				verify(t, clone, "/d/crash-0")
			})
		}
	}
}

// TestLostEndOfAFollowersSegmentIsNoticed: where offsets may be missing between segments, a power failure that kept
// the newer segment and lost the end of the older one would go unseen. So it is for a compacted topic, once compaction began.
func TestLostEndOfAFollowersSegmentIsNoticed(t *testing.T) {
	mem := vfs.NewMem()
	c := Config{SegmentBytes: 300, CleanupCompact: true}
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, c)
	require.NoError(t, err)
	s.scheduler.stop()
	for i := range int64(6) {
		_, err := l.Append(batchAt(t, i*100, 1, 2), 1, OriginReplication, -1)
		require.NoError(t, err)
		if i == 0 {
			require.NoError(t, l.Flush())
			require.NoError(t, s.checkpointAll(recoveryPointFile))
		}
	}
	first := l.segments()[0]
	clone := mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepAll})
	data, err := clone.ReadFile(first.filePath(logSuffix))
	require.NoError(t, err)
	put(t, clone, first.filePath(logSuffix), data[:len(batchAt(t, 0, 1, 2))])
	s, err = testStore(t, clone, Options{DefaultConfig: c})
	require.NoError(t, err)
	var corrupt *CorruptError
	require.ErrorAs(t, s.Log(crashTP).checkOnline(), &corrupt)
	require.NoError(t, s.Close(1))
}

// TestKillAfterATruncationWithinAGap: the log then ends below the offset that it was cut at.
func TestKillAfterATruncationWithinAGap(t *testing.T) {
	for _, kept := range []vfs.Unsynced{vfs.KeepAll, vfs.KeepNone} {
		mem := vfs.NewMem()
		s, err := testStore(t, mem, Options{})
		require.NoError(t, err)
		l, err := s.Create(crashTP, UUID{1}, Config{})
		require.NoError(t, err)
		for _, at := range []int64{0, 100} {
			_, err := l.Append(batchAt(t, at, 1, 2), 1, OriginReplication, -1)
			require.NoError(t, err)
		}
		require.NoError(t, l.Flush())
		require.NoError(t, l.TruncateTo(50))
		require.EqualValues(t, 2, l.LogEndOffset())
		require.EqualValues(t, 2, l.recoveryPoint.Load(), "what is left is on disk")

		s, err = testStore(t, mem.CrashClone(vfs.CrashOptions{Unsynced: kept}), Options{})
		require.NoError(t, err)
		require.NoError(t, s.Log(crashTP).checkOnline())
		require.EqualValues(t, 2, s.Log(crashTP).LogEndOffset())
		require.NoError(t, s.Close(1))
	}
}

// beside runs f in another goroutine and says whether it ended although a lock is held that it should wait for.
func beside(f func()) (done chan struct{}, early bool) {
	done = make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
		return done, true
	case <-time.After(30 * time.Millisecond): // too short a time only hides an error
		return done, false
	}
}

// TestFollowerWhoseLeaderStartsWithinABatchStartsAnewBehindFlushes: all segments are replaced, so that no flush and
// no compaction may be under way.
func TestFollowerWhoseLeaderStartsWithinABatchStartsAnewBehindFlushes(t *testing.T) {
	mem := vfs.NewMem()
	s, err := testStore(t, mem, Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{})
	require.NoError(t, err)
	require.NoError(t, l.TruncateFullyAndStartAt(10))

	l.flushMu.Lock()
	before := l.segments()[0]
	var info AppendInfo
	done, early := beside(func() { info, err = l.Append(batchAt(t, 5, 1, 10), 1, OriginReplication, -1) })
	require.False(t, early)
	require.Same(t, before, l.segments()[0])
	l.flushMu.Unlock()
	<-done

	require.NoError(t, err)
	require.EqualValues(t, 5, info.FirstOffset)
	require.EqualValues(t, 10, l.LogStartOffset())
	require.EqualValues(t, 15, l.LogEndOffset())
	require.EqualValues(t, 5, l.segments()[0].base)
	require.NoError(t, s.Close(1))
	verify(t, mem, "/d/crash-0")
}

func TestHighWatermarkNeverPassesTheLogEnd(t *testing.T) {
	s, err := testStore(t, vfs.NewMem(), Options{})
	require.NoError(t, err)
	l, err := s.Create(crashTP, UUID{1}, Config{})
	require.NoError(t, err)
	_, err = l.Append(testBatch(t, 10, 1, "v"), 0, OriginClient, -1)
	require.NoError(t, err)
	l.SetHighWatermark(12) // a leader's, of records that this follower has not fetched yet
	require.EqualValues(t, 10, l.HighWatermark())

	// A truncation comes between what the caller saw and what it says.
	l.appendMu.Lock()
	end := l.beginTruncation()
	done, early := beside(func() { l.SetHighWatermark(10) })
	require.False(t, early)
	l.leo.Store(4)
	l.highWatermark.Store(4)
	end()
	l.appendMu.Unlock()
	<-done
	require.EqualValues(t, 4, l.HighWatermark())
}

// TestTruncationVoidsACleanUpToItsLastStep: records that come after the truncation were not looked at.
func TestTruncationVoidsACleanUpToItsLastStep(t *testing.T) {
	w := newCompactWorld(t, 1)
	for range 60 {
		w.step()
	}
	truncationSeq := w.l.truncationSeq.Load()
	w.l.appendMu.Lock()
	var err error
	done, early := beside(func() { err = w.l.setCleanedTo(40, truncationSeq) })
	require.False(t, early)
	end := w.l.beginTruncation()
	w.l.cleanedTo.Store(20)
	end()
	w.l.appendMu.Unlock()
	<-done
	require.ErrorIs(t, err, errCompactionAborted)
	require.EqualValues(t, 20, w.l.cleanedTo.Load())
	require.NoError(t, w.s.Close(1))
}

// TestKillAfterATruncationBelowTheLogStart: the log start on disk was above the new records, and took them away.
func TestKillAfterATruncationBelowTheLogStart(t *testing.T) {
	for name, more := range map[string]int64{"fewer records than before": 4, "more": 9} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMem()
			s, err := testStore(t, mem, Options{})
			require.NoError(t, err)
			l, err := s.Create(crashTP, UUID{1}, Config{})
			require.NoError(t, err)
			s.scheduler.stop()
			replicate := func(from, to int64, epoch int32) {
				for ; from < to; from++ {
					_, err := l.Append(batchAt(t, from, epoch, 1), epoch, OriginReplication, -1)
					require.NoError(t, err)
				}
			}
			replicate(0, 10, 1)
			l.SetHighWatermark(10)
			require.NoError(t, l.IncrementLogStartOffset(8))
			require.NoError(t, s.checkpointAll(logStartFile))
			require.NoError(t, l.TruncateTo(2)) // the new leader has no more
			replicate(2, 2+more, 2)
			require.NoError(t, l.Flush())

			s, err = testStore(t, mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepAll}), Options{})
			require.NoError(t, err)
			after := s.Log(crashTP)
			require.Equal(t, []int64{2, 2 + more}, []int64{after.LogStartOffset(), after.LogEndOffset()})
			require.Len(t, readAll(t, after), int(more))
			require.NoError(t, s.Close(1))
		})
	}
}

// TestPowerFailureAfterALogBeganAnew: the old segments may come back, as the new one's name is not on disk before the next flush.
func TestPowerFailureAfterALogBeganAnew(t *testing.T) {
	for _, records := range []int{0, 10} {
		mem := vfs.NewMem()
		s, err := testStore(t, mem, Options{})
		require.NoError(t, err)
		s.scheduler.stop()
		l, err := s.Create(crashTP, UUID{1}, Config{})
		require.NoError(t, err)
		if records > 0 {
			_, err = l.Append(batchAt(t, 0, 1, records), 1, OriginReplication, -1)
			require.NoError(t, err)
			require.NoError(t, l.Flush())
		}
		require.NoError(t, l.TruncateFullyAndStartAt(1000))
		require.NoError(t, s.checkpointAll(recoveryPointFile, logStartFile, highWatermarkFile))

		s, err = testStore(t, mem.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepNone}), Options{})
		require.NoError(t, err)
		require.NoError(t, s.Log(crashTP).checkOnline(), "%d records", records)
		require.NoError(t, s.Close(1))
	}
}

// TestCompactedLogThatIsCutBelowWhatWasCleanedBeginsAnew: an unclean election takes the last value of a key back, and compaction has
// removed the one before, which the new leader has.
func TestCompactedLogThatIsCutBelowWhatWasCleanedBeginsAnew(t *testing.T) {
	w := newCompactWorld(t, 1)
	for i := range 100 {
		if i == 49 {
			w.one("the last one that the new leader has")
		}
		w.one(fmt.Sprint("key ", i%10))
	}
	var leader []protocol.Batch
	for _, b := range readAll(t, w.l)[:50] {
		leader = append(leader, slices.Clone(b))
	}
	w.clean()
	require.NoError(t, w.l.TruncateTo(50))
	for _, b := range leader {
		if b.BaseOffset() >= w.l.LogEndOffset() {
			_, err := w.l.Append(b, 1, OriginReplication, -1)
			require.NoError(t, err)
		}
	}
	keys := map[string]bool{}
	for _, b := range readAll(t, w.l) {
		for _, r := range recordsOf(t, b) {
			keys[r.key] = true
		}
	}
	require.Len(t, keys, 11)
	require.NoError(t, w.s.Close(1))
}
