package logstore

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/spec/deletedtopic"
	"minikafka/internal/testutil/testtier"
	"minikafka/protocol"
)

// boundedFS is a file system whose free space is its capacity minus the size of its .log files. If hidesLimit is
// set, only writes reveal the limit, as with a quota.
type boundedFS struct {
	vfs.FS
	free       func(used int64) int64
	hidesLimit bool
}

func (f *boundedFS) used(dir string) (n int64) {
	entries, _ := f.ReadDir(dir)
	for _, e := range entries {
		if info, err := e.Info(); e.IsDir() {
			n += f.used(filepath.Join(dir, e.Name()))
		} else if err == nil && strings.HasSuffix(e.Name(), logSuffix) {
			n += info.Size()
		}
	}
	return n
}

func (f *boundedFS) Space(string) (total, usable int64, err error) {
	if f.free == nil || f.hidesLimit {
		return 1 << 40, 1 << 39, nil
	}
	return 1 << 40, diskReserveBytes + f.free(f.used("/d")), nil
}

// retainedStore is a store with a manual clock and scheduler, and helpers to delete topics.
type retainedStore struct {
	*Store
	t              *testing.T
	fs             vfs.FS
	clock          *clock.Manual
	isClockTrusted bool
}

func newRetainedStore(t *testing.T, fsys vfs.FS) *retainedStore {
	s := &retainedStore{t: t, fs: fsys, clock: clock.NewManual(time.UnixMilli(1_700_000_000_000)), isClockTrusted: true}
	s.start()
	return s
}

func (s *retainedStore) start() {
	var err error
	s.Store, err = testStore(s.t, s.fs, Options{
		Clock: s.clock, ManualScheduling: true, IsClockTrusted: func() bool { return s.isClockTrusted },
	})
	require.NoError(s.t, err)
	store := s.Store
	s.t.Cleanup(func() { _ = store.Close(1) })
}

func (s *retainedStore) restart() {
	require.NoError(s.t, s.Close(1))
	s.start()
}

func (s *retainedStore) advance(d time.Duration) {
	s.clock.Advance(d)
	s.RunDueTasks()
}

func retainedID(topic string) (id deletedtopic.ID) {
	copy(id[:], topic)
	return id
}

// fill creates a log with the given number of batches of two records, in segments of three batches.
func (s *retainedStore) fill(topic string, batches int) *Log {
	batch := testBatch(s.t, 2, 1000, "v")
	config := Config{SegmentBytes: int32(3 * len(batch)), RetentionMs: -1, RetentionBytes: -1}
	l, err := s.Create(TopicPartition{topic, 0}, retainedID(topic), config)
	require.NoError(s.t, err)
	for range batches {
		_, err := l.Append(slices.Clone(batch), 0, OriginClient, -1)
		require.NoError(s.t, err)
	}
	l.SetHighWatermark(l.LogEndOffset())
	return l
}

// retain deletes a log's topic with a period of an hour, and returns the size of the log.
func (s *retainedStore) retain(l *Log) int64 {
	s.clock.Advance(time.Millisecond)
	now, size := s.clock.Now(), l.SizeBytes()
	require.NoError(s.t, s.Retain(l.tp, deletedtopic.Log{
		Topic: deletedtopic.Topic{
			Name: l.tp.Topic, ID: l.topicID, DeletedAtMs: now.UnixMilli(), RetentionMs: time.Hour.Milliseconds(),
		},
		Replica: deletedtopic.Replica{HighWatermark: l.HighWatermark()},
	}, now.Add(time.Hour), true))
	return size
}

// requireRetained checks the topics that are listed and the directories on disk.
func (s *retainedStore) requireRetained(want ...string) {
	s.t.Helper()
	var listed, onDisk []string
	for _, l := range s.Retained().List(&deletedtopic.Request{}).Logs {
		listed = append(listed, l.Topic.Name)
	}
	for _, name := range s.retainedDirs() {
		// An evicted log can leave an empty directory until the next checkpoint.
		if files, err := s.fs.ReadDir("/d/" + name); err != nil || len(files) > 0 {
			onDisk = append(onDisk, name[:strings.IndexByte(name, '-')])
		}
	}
	require.ElementsMatch(s.t, want, listed)
	require.ElementsMatch(s.t, want, onDisk)
	require.EqualValues(s.t, len(want), s.Retained().Totals().Logs)
}

func (s *retainedStore) retainedDirs() (names []string) {
	entries, err := s.fs.ReadDir("/d")
	require.NoError(s.t, err)
	for _, e := range entries {
		if isRetainedDirName(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names
}

// readAll reads a retained log from an offset, and returns its batches, the offset reached and any damage.
func (s *retainedStore) readAll(topic string, from, end int64) (data []byte, next int64, damage string) {
	rng := deletedtopic.ReadRange{From: deletedtopic.Cursor{Offset: from}, End: end}
	for rng.From.Offset < end && damage == "" {
		result, batches, err := s.Retained().Read(retainedID(topic), rng)
		require.NoError(s.t, err)
		require.True(s.t, result.Next.Offset > rng.From.Offset || result.Damage != "")
		data, rng.From, damage = append(data, batches...), result.Next, result.Damage
	}
	return data, rng.From.Offset, damage
}

func TestRetainedLogExpiresOnTimeAcrossRestarts(t *testing.T) {
	s := newRetainedStore(t, vfs.NewMem())
	s.retain(s.fill("a", 4))
	s.retain(s.fill("held", 4))
	require.Zero(t, s.files.open, "a retained log has no open file")
	s.advance(40 * time.Minute)
	require.NoError(t, s.Retained().Hold(retainedID("held"), time.Hour))
	s.restart()
	require.Len(t, s.dirs[0].retained.unloaded, 2, "startup reads no record")
	s.advance(19 * time.Minute)
	s.requireRetained("a", "held")
	s.advance(time.Minute)
	s.requireRetained("held")
	s.advance(40 * time.Minute)
	s.requireRetained()
	require.Zero(t, s.dirs[0].retained.due, "an empty directory needs no maintenance")
}

func TestRetainedLogNeedsTrustedClockOnlyAfterRestart(t *testing.T) {
	s := newRetainedStore(t, vfs.NewMem())
	s.retain(s.fill("loaded", 1))
	s.restart()
	s.retain(s.fill("monotonic", 1))
	s.isClockTrusted = false
	s.advance(2 * time.Hour)
	s.requireRetained("loaded")
	s.isClockTrusted = true
	s.advance(retainedCheckInterval)
	s.requireRetained()
}

func TestRetainedLogFromFutureExpiresAfterOnePeriod(t *testing.T) {
	s := newRetainedStore(t, vfs.NewMem())
	s.retain(s.fill("a", 1))
	s.clock = clock.NewManual(s.clock.Now().Add(-1000 * time.Hour))
	s.restart()
	s.advance(0)
	s.advance(time.Hour)
	s.requireRetained()
}

func TestRetainedLogWithDamagedRecordIsKeptAndReported(t *testing.T) {
	s := newRetainedStore(t, vfs.NewMem())
	s.clock = clock.NewManual(time.Now()) // The period counts from the directory's modification time.
	s.restart()
	s.retain(s.fill("a", 1))
	path := filepath.Join("/d", s.retainedDirs()[0], deletionRecordFile)
	require.NoError(t, overwriteFile(s.fs, path, []byte("{}\n"), false))
	s.restart()
	s.advance(0)
	resp := s.Retained().List(&deletedtopic.Request{Name: "a"})
	require.Empty(t, resp.Logs)
	require.Len(t, resp.Omissions, 1)
	s.advance(2 * time.Hour)
	s.requireRetained()
}

// A retained log must not excuse the loss of a newer log with its name.
func TestMissingLogIsDetectedBesideRetainedLog(t *testing.T) {
	mem := vfs.NewMem()
	s := newRetainedStore(t, mem)
	l := s.fill("a", 1)
	require.NoError(t, s.checkpoint(s.dirs[0], highWatermarkFile))
	s.retain(l)
	s.dirs.unlock() // The process is killed while the checkpoint still lists the deleted log.
	s.start()
	require.Empty(t, s.MissingLogs())
	s.advance(0)
	s.fill("a", 1)
	require.NoError(t, s.Close(1))
	require.NoError(t, mem.RemoveAll("/d/a-0"))
	s.start()
	require.Equal(t, []TopicPartition{{"a", 0}}, s.MissingLogs())
}

func TestRetainedLogsAreEvictedOldestFirstAndHeldLast(t *testing.T) {
	appendOne := func(s *retainedStore) {
		_, err := s.Log(TopicPartition{"live", 0}).Append(testBatch(s.t, 2, 1000, "v"), 0, OriginClient, -1)
		require.NoError(s.t, err)
	}
	// Each shortage ends once two logs are gone. It returns the operation that meets the shortage.
	for name, shortage := range map[string]func(s *retainedStore, disk *boundedFS, inodes *inodeLimitFS, limit int64){
		"headroom": func(s *retainedStore, disk *boundedFS, _ *inodeLimitFS, limit int64) {
			disk.free = func(used int64) int64 { return deletedtopic.HeadroomBytes(1<<40) + limit - used }
			s.advance(retainedCheckInterval)
		},
		"headroom at startup": func(s *retainedStore, disk *boundedFS, _ *inodeLimitFS, limit int64) {
			disk.free = func(used int64) int64 { return deletedtopic.HeadroomBytes(1<<40) + limit - used }
			s.restart()
			s.advance(0)
		},
		"append": func(s *retainedStore, disk *boundedFS, _ *inodeLimitFS, limit int64) {
			disk.free = func(used int64) int64 { return limit + 200 - used }
			s.expireSpaceEstimates(time.Time{})
			appendOne(s)
		},
		"probe": func(s *retainedStore, disk *boundedFS, _ *inodeLimitFS, limit int64) {
			disk.free = func(used int64) int64 { return limit - used }
			s.CheckDirs(time.Second, time.Minute)
		},
		"quota": func(s *retainedStore, disk *boundedFS, _ *inodeLimitFS, limit int64) {
			disk.hidesLimit, disk.free = true, func(used int64) int64 { return limit - used }
			appendOne(s)
		},
		"no inode": func(s *retainedStore, _ *boundedFS, inodes *inodeLimitFS, _ int64) {
			inodes.leave(-inodes.count(filepath.Join("/d", s.retainedDirs()[0])) - 1)
			require.NoError(s.t, s.opts.FS.Mkdir("/d/new", 0o755))
		},
		"few inodes": func(s *retainedStore, _ *boundedFS, _ *inodeLimitFS, _ int64) {
			s.retained.countInodes = func(vfs.FS, string) (int64, int64) {
				return 20 * 100, int64(102 - len(s.retainedDirs()))
			}
			s.advance(retainedCheckInterval)
		},
		"too many logs": func(s *retainedStore, _ *boundedFS, _ *inodeLimitFS, _ int64) {
			s.retained.maxRetainedLogs = 2
			s.advance(retainedCheckInterval)
		},
	} {
		t.Run(name, func(t *testing.T) {
			disk := &boundedFS{FS: vfs.NewMem()}
			inodes := &inodeLimitFS{FS: vfs.Faulty(disk, func(op vfs.Op, name string, _ int) error {
				if op == vfs.OpWrite && disk.hidesLimit && disk.free(disk.used("/d")) < 0 {
					return &fs.PathError{Op: "write", Path: name, Err: syscall.EDQUOT}
				}
				return nil
			})}
			s := newRetainedStore(t, inodes)
			var size int64
			for _, topic := range []string{"held", "second", "third", "latest"} {
				size = s.retain(s.fill(topic, 3))
			}
			s.fill("live", 0)
			require.NoError(t, s.Retained().Hold(retainedID("held"), time.Hour))
			require.Equal(t, 1<<39+4*size, s.Dirs()[0].UsableBytes, "retained logs count as free")
			shortage(s, disk, inodes, 2*size)
			s.requireRetained("held", "latest")
			require.Equal(t, DirOK, s.dirs[0].state())
			require.EqualValues(t, 2, s.Retained().Totals().Evictions)
		})
	}
}

func TestHeldLogIsEvictedOnlyForWriteThatWouldFail(t *testing.T) {
	disk := &boundedFS{FS: vfs.NewMem()}
	s := newRetainedStore(t, disk)
	s.retain(s.fill("held", 3))
	live := s.fill("live", 0)
	require.NoError(t, s.Retained().Hold(retainedID("held"), time.Hour))
	disk.free = func(int64) int64 { return 1 }
	s.advance(flushCheckInterval)
	require.Error(t, s.dirs[0].checkCompactionSpace(100))
	s.requireRetained("held")
	_, err := live.Append(testBatch(t, 1, 1000, "v"), 0, OriginClient, -1)
	require.NoError(t, err, "the eviction made room")
	s.requireRetained()
	_, _, err = s.Retained().Read(retainedID("held"), deletedtopic.ReadRange{End: 1})
	require.ErrorIs(t, err, ErrNotRetained)

	s.clock.Advance(creditPeriod) // The disk stays full despite the eviction.
	s.retain(live)
	s.advance(0)
	s.requireRetained() // A full directory retains nothing.
}

func TestSpaceThatIsReportedLateEvictsNoMoreAndFailsNoWrite(t *testing.T) {
	disk := &boundedFS{FS: vfs.NewMem()}
	s := newRetainedStore(t, disk)
	s.retain(s.fill("old", 3))
	s.retain(s.fill("new", 3))
	live := s.fill("live", 0)
	disk.free = func(int64) int64 { return -1 }
	for range 2 {
		_, err := live.Append(testBatch(t, 1, 1000, "v"), 0, OriginClient, -1)
		require.NoError(t, err)
		s.CheckDirs(time.Second, time.Minute)
	}
	s.requireRetained("new")
	require.Equal(t, DirOK, s.dirs[0].state())
	s.clock.Advance(creditPeriod) // The space has not arrived after all.
	s.CheckDirs(time.Second, time.Minute)
	s.requireRetained()
}

func TestShortLivedTopicsAndFutileWorkDoNotEvictLargeTopic(t *testing.T) {
	disk := &boundedFS{FS: vfs.NewMem()}
	s := newRetainedStore(t, disk)
	s.retained.maxRetainedLogs = 2
	size := s.retain(s.fill("large", 3))
	for _, topic := range []string{"a", "b", "c"} {
		s.retain(s.fill(topic, 1))
	}
	s.advance(retainedCheckInterval)
	s.requireRetained("large", "c")
	disk.free = func(int64) int64 { return 0 }
	require.Error(t, s.dirs[0].checkCompactionSpace(10*size))
	s.requireRetained("large", "c")
}

func TestMassDeletionIsBoundedAndSurvivesLackOfFileDescriptors(t *testing.T) {
	const topics = 5 * maxConcurrentDeletions
	var s *retainedStore
	attempts := map[string]int{}
	s = newRetainedStore(t, vfs.Faulty(vfs.NewMem(), func(op vfs.Op, name string, _ int) error {
		if op != vfs.OpOpen || filepath.Base(name) != deletionRecordFile || strings.Contains(name, deleteDirSuffix) {
			return nil
		}
		if attempts[name]++; attempts[name] == 1 {
			assert.LessOrEqual(t, len(attempts)-int(s.Retained().Totals().Logs), maxConcurrentDeletions)
			return &fs.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
		}
		return nil
	}))
	var logs []*Log
	for i := range topics {
		logs = append(logs, s.fill(fmt.Sprint("t", i), 1))
	}
	var deletions sync.WaitGroup
	for _, l := range logs {
		deletions.Go(func() { s.retain(l) })
	}
	deletions.Wait()
	require.Len(t, s.Retained().List(&deletedtopic.Request{}).Logs, topics)
}

// slowRenameFS delays the renames of deleted logs, and records whether too many of them overlapped.
type slowRenameFS struct {
	vfs.FS
	running     atomic.Int64
	hasExceeded atomic.Bool
}

func (f *slowRenameFS) Rename(from, to string) error {
	if strings.HasSuffix(to, deleteDirSuffix) {
		if f.running.Add(1) > maxConcurrentDeletions {
			f.hasExceeded.Store(true)
		}
		defer f.running.Add(-1)
		time.Sleep(5 * time.Millisecond)
	}
	return f.FS.Rename(from, to)
}

func TestMassDeletionWithoutRetentionBlocksFewThreads(t *testing.T) {
	disk := &slowRenameFS{FS: vfs.NewMem()}
	s := newRetainedStore(t, disk)
	var partitions []TopicPartition
	for i := range 5 * maxConcurrentDeletions {
		partitions = append(partitions, s.fill(fmt.Sprint("t", i), 1).TopicPartition())
	}
	var deletions sync.WaitGroup
	for _, tp := range partitions {
		deletions.Go(func() { assert.NoError(t, s.DeleteNow(tp)) })
	}
	deletions.Wait()
	require.False(t, disk.hasExceeded.Load())
	require.Empty(t, s.Partitions())
}

func TestDeletionInOfflineDirectoryNeedsNoPermit(t *testing.T) {
	s := newRetainedStore(t, vfs.NewMem())
	l := s.fill("t", 1)
	for range maxConcurrentDeletions {
		defer l.logDir().deletionPermits.acquire()()
	}
	l.logDir().markOffline(syscall.EIO)
	require.ErrorIs(t, s.Delete(l.TopicPartition()), ErrStorage)
}

func TestRecordThatWasUnreadableAtStartupIsReadAgain(t *testing.T) {
	isFailing := false
	s := newRetainedStore(t, vfs.Faulty(vfs.NewMem(), func(_ vfs.Op, name string, _ int) error {
		if isFailing && filepath.Base(name) == deletionRecordFile {
			return &fs.PathError{Op: "open", Path: name, Err: syscall.EIO}
		}
		return nil
	}))
	s.retain(s.fill("a", 1))
	s.restart()
	isFailing = true
	s.advance(0)
	isFailing = false
	require.Len(t, s.Retained().List(&deletedtopic.Request{ID: retainedID("a")}).Logs, 1)
}

func TestRetainedListingIsPaged(t *testing.T) {
	s := newRetainedStore(t, vfs.NewMem())
	const logs = deletedtopic.MaxLogsPerResponse + 5
	for i := range logs {
		s.retain(s.fill(fmt.Sprint("t", i), 0))
	}
	first := s.Retained().List(&deletedtopic.Request{})
	second := s.Retained().List(&deletedtopic.Request{After: first.Next})
	require.Len(t, first.Logs, deletedtopic.MaxLogsPerResponse)
	require.Len(t, second.Logs, 5)
	require.Nil(t, second.Next)
}

// Whatever is damaged, a read returns a prefix of the right batches, and reaches the end only with all of them.
func TestRetainedReadNeverReturnsDamagedOrSkipsBatches(t *testing.T) {
	s := newRetainedStore(t, vfs.NewMem())
	const batches, end = 5, 10
	s.retain(s.fill("a", batches))
	dir := filepath.Join("/d", s.retainedDirs()[0])
	intact, _, damage := s.readAll("a", 0, end)
	require.Empty(t, damage)
	size := len(intact) / batches
	// The restore assigns a new leader epoch.
	withoutEpochs := func(data []byte) []byte {
		for i := 0; i < len(data); i += size {
			protocol.Batch(data[i:]).SetLeaderEpoch(0)
		}
		return data
	}
	check := func(description string, isDetectable bool) {
		for _, from := range []int64{0, 3, 6} {
			data, next, damage := s.readAll("a", from, end)
			first, last := int(from)/2, int(max(next, from)+1)/2
			if next == from {
				last = first
			}
			require.Equal(t, string(intact[first*size:last*size]), string(withoutEpochs(data)),
				"%s, from %d", description, from)
			require.Equal(t, next == end, damage == "", "%s, from %d", description, from)
			require.False(t, from == 0 && isDetectable && next == end, description)
		}
	}
	for _, base := range []int64{0, 6} {
		path := filepath.Join(dir, segmentFileName(base, logSuffix))
		original, err := s.fs.ReadFile(path)
		require.NoError(t, err)
		for bit := 0; bit < 8*len(original); bit += testtier.ShortOr(7, 1) {
			flipped := slices.Clone(original)
			flipped[bit/8] ^= 1 << (bit % 8)
			require.NoError(t, overwriteFile(s.fs, path, flipped, false))
			isEpoch := bit/8%size >= logOverhead && bit/8%size < logOverhead+4
			check(fmt.Sprintf("bit %d of %s", bit, path), !isEpoch)
		}
		for length := range len(original) {
			require.NoError(t, overwriteFile(s.fs, path, original[:length], false))
			check(fmt.Sprintf("%d bytes of %s", length, path), true)
		}
		require.NoError(t, s.fs.Remove(path))
		check("no "+path, true)
		require.NoError(t, overwriteFile(s.fs, path, original, false))
	}
}

func TestRetainedReadCrossesOffsetGapsAndSizeLimit(t *testing.T) {
	s := newRetainedStore(t, vfs.NewMem())
	l, err := s.Create(TopicPartition{"a", 0}, retainedID("a"), Config{SegmentBytes: 5 << 20, CleanupCompact: true})
	require.NoError(t, err)
	var want []byte
	for i, size := range []int{10, deletedtopic.MaxReadBytes + 1, 1 << 20, 1 << 20, 1 << 20, 10} {
		batch := testBatch(t, 1, 1000, strings.Repeat("v", size))
		protocol.Batch(batch).SetBaseOffset(int64(10 * i))
		protocol.Batch(batch).SetLeaderEpoch(0)
		_, err := l.Append(batch, 0, OriginReplication, -1)
		require.NoError(t, err)
		want = append(want, batch...)
	}
	require.Greater(t, len(l.segments()), 1)
	s.retain(l)
	for from := int64(0); from <= 50; from += testtier.ShortOr[int64](5, 1) {
		data, _, damage := s.readAll("a", from, 45+from/45*6)
		require.Empty(t, damage)
		if from == 0 {
			require.Equal(t, len(want)-len(testBatch(t, 1, 1000, strings.Repeat("v", 10))), len(data))
			require.True(t, slices.Equal(want[:len(data)], data))
		}
	}
}

// After a power failure at any point, an old log is either still the partition's or retained with its record.
func TestCrashDuringRetainKeepsLogOrRecord(t *testing.T) {
	mem := vfs.NewMem()
	var crashes []*vfs.Mem
	isArmed := false
	s := newRetainedStore(t, vfs.Faulty(mem, func(vfs.Op, string, int) error {
		if isArmed {
			crashes = append(crashes, crashedCopies(mem)...)
		}
		return nil
	}))
	l := s.fill("a", 2)
	require.NoError(t, l.Flush())
	isArmed = true
	s.retain(l)
	require.NoError(t, mem.SyncDir("/d"))
	isArmed = false
	for _, disk := range append(crashes, crashedCopies(mem)...) {
		after := newRetainedStore(t, disk)
		if after.Log(l.tp) != nil {
			_, err := disk.OpenFile(filepath.Join("/d/a-0", deletionRecordFile), os.O_RDONLY, 0)
			require.ErrorIs(t, err, fs.ErrNotExist)
			continue
		}
		_, next, _ := after.readAll("a", 0, 4)
		require.EqualValues(t, 4, next)
	}
}

func crashedCopies(mem *vfs.Mem) (copies []*vfs.Mem) {
	for seed, kept := range []vfs.Unsynced{vfs.KeepAll, vfs.KeepNone, vfs.KeepRandom, vfs.KeepRandom} {
		copies = append(copies, mem.CrashClone(vfs.CrashOptions{Unsynced: kept, Seed: uint64(seed)}))
	}
	return copies
}

func TestStartupEvictsBeforeItFormatsADirectory(t *testing.T) {
	bounded := &boundedFS{FS: vfs.NewMem()}
	s := newRetainedStore(t, bounded)
	s.retain(s.fill("old", 1))
	size := s.retain(s.fill("new", 1))
	require.NoError(t, s.Close(1))
	bounded.free = func(used int64) int64 { return (2 - used/size) << 30 }
	full := vfs.Faulty(bounded, func(_ vfs.Op, name string, _ int) error {
		if strings.HasPrefix(name, "/added/") && bounded.used("/d") > size {
			return &fs.PathError{Op: "open", Path: name, Err: syscall.ENOSPC}
		}
		return nil
	})
	var err error
	s.Store, err = testStore(t, full, Options{
		Dirs: []string{"/d", "/added"}, Clock: s.clock, ManualScheduling: true, RequireAllDirs: true,
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close(1)) }()
	s.requireRetained("new")
}

func TestCreditThatNeverArrivesLeavesTheReserve(t *testing.T) {
	disk := &boundedFS{FS: vfs.NewMem()}
	s := newRetainedStore(t, disk)
	s.retained.maxCreditWait = exhaustionBackoff
	s.retain(s.fill("a", 1))
	s.retain(s.fill("b", 1))
	for _, l := range s.dirs[0].retained.logs {
		l.bytes = 1 << 30 // Concurrent writes or a snapshot take all that its eviction frees.
	}
	live := s.fill("live", 0)
	disk.free = func(int64) int64 { return -diskReserveBytes/borrowDivisor - 1 }
	s.expireSpaceEstimates(time.Time{})
	_, err := live.Append(testBatch(t, 1, 1000, "v"), 0, OriginClient, -1)
	require.ErrorIs(t, err, ErrDiskFull)
	require.True(t, live.HasDiskSpace())
	s.requireRetained()
}

func TestShutdownLeavesExpiryAndEvictionToTheNextStart(t *testing.T) {
	disk := &boundedFS{FS: vfs.NewMem()}
	s := newRetainedStore(t, disk)
	s.retain(s.fill("a", 1))
	s.scheduler.stop()
	s.clock.Advance(2 * time.Hour)
	disk.free = func(int64) int64 { return 1 << 20 }
	s.retained.maintainRetained(s.dirs[0])
	require.Len(t, s.retainedDirs(), 1)
	disk.free = nil
	s.restart()
	s.advance(0)
	s.requireRetained()
}

func TestEvictedLogIsNotMissingAfterKill(t *testing.T) {
	disk := &boundedFS{FS: vfs.NewMem()}
	s := newRetainedStore(t, disk)
	l := s.fill("a", 1)
	require.NoError(t, s.checkpoint(s.dirs[0], highWatermarkFile))
	s.retain(l)
	disk.free = func(int64) int64 { return 1 << 20 }
	s.retained.maintainRetained(s.dirs[0])
	s.requireRetained()
	s.dirs.unlock()
	s.start()
	require.Empty(t, s.MissingLogs())
}

func TestLogThatAWriteEvictsIsNotMissingAfterKill(t *testing.T) {
	disk := &boundedFS{FS: vfs.NewMem()}
	s := newRetainedStore(t, disk)
	l := s.fill("a", 1)
	require.NoError(t, s.checkpoint(s.dirs[0], highWatermarkFile))
	s.retain(l)
	disk.free = func(used int64) int64 { return -used }
	s.retained.evictBytes(s.dirs[0], 0, diskFull)
	require.Zero(t, disk.used("/d"))
	disk.free = nil
	s.dirs.unlock()
	s.start()
	require.Empty(t, s.MissingLogs())
	s.advance(0)
	s.advance(0) // The first run finds the empty directory and schedules its removal.
	require.Empty(t, s.retainedDirs())
}

func TestEvictionAtStartupDoesNotHideMissingLog(t *testing.T) {
	disk := &boundedFS{FS: vfs.NewMem()}
	s := newRetainedStore(t, disk)
	s.retain(s.fill("a", 1))
	s.retained.maintainRetained(s.dirs[0])
	s.fill("a", 1)
	require.NoError(t, s.Close(1))
	require.NoError(t, disk.RemoveAll("/d/a-0"))
	disk.free = func(int64) int64 { return 1 << 20 }
	s.start()
	s.requireRetained()
	require.Equal(t, []TopicPartition{{"a", 0}}, s.MissingLogs())
}

func TestFailedRemovalOfRetainedLogIsRetried(t *testing.T) {
	var fails atomic.Bool
	s := newRetainedStore(t, vfs.Faulty(vfs.NewMem(), func(op vfs.Op, name string, _ int) error {
		if fails.Load() && op == vfs.OpRemove && isRetainedDirName(name) {
			return &fs.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
		}
		return nil
	}))
	s.retain(s.fill("a", 1))
	fails.Store(true)
	require.ErrorIs(t, s.Retained().Remove("a", deletedtopic.ID{}, false), syscall.EMFILE)
	fails.Store(false)
	s.advance(0)
	require.Empty(t, s.retainedDirs())
}

func TestCorruptRecordDoesNotExtendAShortPeriod(t *testing.T) {
	s := newRetainedStore(t, vfs.NewMem())
	s.clock = clock.NewManual(time.Now()) // The period counts from the directory's modification time.
	s.restart()
	s.retain(s.fill("a", 1))
	require.NoError(t, overwriteFile(s.fs, filepath.Join("/d", s.retainedDirs()[0], deletionRecordFile), nil, false))
	s.restart()
	s.retained.defaultPeriod = new(5 * time.Second)
	s.advance(0)
	require.Len(t, s.retainedDirs(), 1)
	s.advance(10 * time.Second)
	require.Empty(t, s.retainedDirs())
}
