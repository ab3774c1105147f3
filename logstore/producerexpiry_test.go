package logstore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/clocktest"
	"minikafka/internal/testutil/vfstest"
	"minikafka/logstore/internal/layout"
	"minikafka/protocol"
)

const (
	producerExpiration = 24 * time.Hour
	oneWeek            = 7 * 24 * time.Hour
)

// expiryFixture is a durable log whose producers' timestamps differ from the broker's clock by skew.
type expiryFixture struct {
	t     *testing.T
	clock *clocktest.Manual
	skew  time.Duration
	disk  *vfstest.Mem
	store *Store
	log   *Log
}

func expiryConfig() Config {
	return Config{
		FlushMessages: 1, ProducerIDExpiration: producerExpiration, SegmentMs: 100 * oneWeek,
		CleanupDelete: true, CleanupCompact: true, RetentionMs: 3 * 24 * time.Hour, RetentionBytes: -1,
	}
}

func newExpiryFixture(t *testing.T, skew time.Duration) *expiryFixture {
	f := &expiryFixture{t: t, clock: clocktest.NewManual(time.UnixMilli(1_700_000_000_000)), skew: skew}
	f.open(vfstest.NewMem())
	var err error
	f.log, err = f.store.Create(crashTP, UUID{1}, expiryConfig())
	require.NoError(t, err)
	return f
}

func (f *expiryFixture) options() Options {
	return Options{
		Clock: f.clock, DefaultConfig: expiryConfig(), ManualScheduling: true, ManualFlushes: true,
		Dirs: []string{dirA, dirB}, Cleaner: CleanerConfig{Disabled: true},
	}
}

func (f *expiryFixture) open(disk *vfstest.Mem) {
	s, err := testStore(f.t, disk, f.options())
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = s.Close(1) })
	f.disk, f.store, f.log = disk, s, s.Log(crashTP)
}

func (f *expiryFixture) batch(producer int64, sequence int32) protocol.Batch {
	var b protocol.Builder
	b.Reset(protocol.BuilderOptions{ProducerID: producer, BaseSequence: sequence})
	b.Append(f.clock.Now().Add(f.skew).UnixMilli(), []byte("key"), []byte("v"), nil)
	batch, err := b.AppendTo(nil)
	require.NoError(f.t, err)
	return batch
}

// append makes a batch durable, through the journal if possible.
func (f *expiryFixture) append(batch protocol.Batch, origin Origin) AppendInfo {
	batch.SetBaseOffset(f.log.LogEndOffset())
	batch.SetLeaderEpoch(0)
	info, err := f.log.Append(batch, 0, origin, -1)
	require.NoError(f.t, err)
	f.log.RequestFlush(make(flushResults, 1))
	for f.store.RunNextFlush() {
	}
	f.log.SetHighWatermark(f.log.LogEndOffset())
	return info
}

func (f *expiryFixture) produce(producer int64, sequence int32) AppendInfo {
	return f.append(f.batch(producer, sequence), OriginClient)
}

// producersAfter advances the clock, and returns the IDs of the producers that have not expired.
func (f *expiryFixture) producersAfter(d time.Duration) (ids []int64) {
	f.clock.Advance(d)
	f.store.removeExpiredProducers(f.clock.Now())
	for _, p := range f.log.ActiveProducers() {
		ids = append(ids, p.ProducerID)
	}
	return ids
}

func (f *expiryFixture) stop() {
	require.NoError(f.t, f.store.Close(1))
	f.open(f.disk)
}

func (f *expiryFixture) kill() {
	f.open(f.disk.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll}))
}

func (f *expiryFixture) cutPower() { f.open(f.disk.CrashClone(vfstest.CrashOptions{})) }

// stopAndRemove restarts the log without the files that files returns.
func (f *expiryFixture) stopAndRemove(files func() []string) {
	require.NoError(f.t, f.store.Close(1))
	for _, path := range files() {
		require.NoError(f.t, f.disk.Remove(path))
	}
	f.open(f.disk)
}

// producerRebuilds returns the events that make a log derive its producer state from its files.
func producerRebuilds() map[string]func(*expiryFixture) {
	return map[string]func(*expiryFixture){
		"stop":          (*expiryFixture).stop,
		"kill":          (*expiryFixture).kill,
		"power failure": (*expiryFixture).cutPower,
		"kill after a snapshot": func(f *expiryFixture) {
			require.NoError(f.t, f.log.saveRecoveryState(1))
			f.kill()
		},
		"no manifest": func(f *expiryFixture) {
			f.stopAndRemove(func() []string { return []string{f.log.manifestPath()} })
		},
		"truncation": func(f *expiryFixture) {
			require.NoError(f.t, f.log.Truncate(f.produce(99, 0).FirstOffset, Discard))
		},
	}
}

func TestProducerExpiresByItsLastWriteWhateverItsTimestamps(t *testing.T) {
	rebuilds := producerRebuilds()
	rebuilds["none"] = func(*expiryFixture) {}
	rebuilds["no snapshot"] = func(f *expiryFixture) {
		f.stopAndRemove(func() []string { return []string{f.log.snapshots().path(f.log.LogEndOffset())} })
	}
	origins := map[string]Origin{"leader": OriginClient, "follower": OriginReplication}
	for name, rebuild := range rebuilds {
		for role, origin := range origins {
			for _, skew := range []time.Duration{-oneWeek, oneWeek} {
				t.Run(fmt.Sprint(name, "/", role, "/", skew), func(t *testing.T) {
					f := newExpiryFixture(t, skew)
					batch := f.batch(7, 0)
					f.append(batch, origin)
					rebuild(f)
					require.Equal(t, []int64{7}, f.producersAfter(producerExpiration-time.Millisecond))
					require.Equal(t, batch.MaxTimestamp(), f.log.ActiveProducers()[0].LastTimestamp)
					require.True(t, f.produce(7, 0).Duplicate)
					require.Empty(t, f.producersAfter(time.Millisecond))
				})
			}
		}
	}
}

// The busy producer keeps the segment and the snapshot young, so their modification times prove nothing.
func TestFrequentRestartsKeepNoIdleProducer(t *testing.T) {
	for _, name := range []string{"stop", "kill", "power failure", "truncation"} {
		t.Run(name, func(t *testing.T) {
			f := newExpiryFixture(t, oneWeek)
			f.produce(7, 0)
			for hour := range int32(48) {
				f.produce(8, hour)
				require.NoError(t, f.log.Flush())
				f.log.refreshManifest()
				require.NoError(t, f.store.dirs[0].lock.SyncFS(nil)) // The kernel writes the files within the hour.
				producerRebuilds()[name](f)
				want := []int64{7, 8}
				if hour >= 23 {
					want = []int64{8}
				}
				require.Equal(t, want, f.producersAfter(time.Hour), "after hour %d", hour)
			}
			require.Less(t, len(f.log.producers.WriteTimes(f.log.LogEndOffset())), 35)
		})
	}
}

func TestMarkerRenewsProducerAcrossRestart(t *testing.T) {
	f := newExpiryFixture(t, -oneWeek)
	f.produce(7, 0)
	f.clock.Advance(producerExpiration / 2)
	marker := protocol.AppendMarker(nil, 7, 0, protocol.Marker{Commit: true}, f.clock.Now().UnixMilli())
	f.append(marker, OriginCoordinator)
	f.stop()
	require.Equal(t, []int64{7}, f.producersAfter(producerExpiration-time.Millisecond))
	require.Empty(t, f.producersAfter(time.Millisecond))
}

func TestReusedOffsetDoesNotInheritWriteTime(t *testing.T) {
	for name, remove := range map[string]func(*expiryFixture){
		"truncation": func(f *expiryFixture) { require.NoError(f.t, f.log.Truncate(1, Discard)) },
		"reset":      func(f *expiryFixture) { require.NoError(f.t, f.log.TruncateFullyAndStartAt(1)) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newExpiryFixture(t, -oneWeek)
			f.produce(7, 0)
			f.produce(7, 1)
			f.clock.Advance(2 * producerExpiration)
			remove(f)
			f.produce(8, 0)
			require.Equal(t, []int64{8}, f.producersAfter(0))
			f.stop()
			require.Equal(t, []int64{8}, f.producersAfter(0))
		})
	}
}

func TestProducerExpiresAfterClockIsSetBack(t *testing.T) {
	f := newExpiryFixture(t, 0)
	f.produce(7, 0)
	f.clock = clocktest.NewManual(f.clock.Now().Add(-100 * oneWeek))
	f.stop()
	require.Equal(t, []int64{7}, f.producersAfter(0))
	f.stop()
	require.Empty(t, f.producersAfter(producerExpiration))
}

func TestProducerOutlivesItsRecords(t *testing.T) {
	removals := map[string]func(*expiryFixture){
		"retention": func(f *expiryFixture) {
			require.NoError(f.t, f.log.DeleteOldSegments())
			require.Zero(f.t, f.log.SizeBytes())
		},
		"log start at the end": func(f *expiryFixture) { require.NoError(f.t, f.log.IncrementLogStartOffset(3)) },
		"log start in a later segment": func(f *expiryFixture) {
			_, err := f.log.Roll()
			require.NoError(f.t, err)
			require.NoError(f.t, f.log.IncrementLogStartOffset(f.produce(8, 0).LastOffset+1))
		},
		"compaction": func(f *expiryFixture) {
			_, err := f.log.Roll()
			require.NoError(f.t, err)
			cleanNow(f.t, f.store, f.log, 1<<20)
			require.Len(f.t, readAll(f.t, f.log), 1)
		},
	}
	for removal, remove := range removals {
		for name, rebuild := range producerRebuilds() {
			t.Run(removal+"/"+name, func(t *testing.T) {
				f := newExpiryFixture(t, -oneWeek)
				for sequence := range int32(3) {
					f.produce(7, sequence)
				}
				remove(f)
				require.NoError(t, f.log.SaveLogStart())
				require.NoError(t, f.log.Flush())
				require.NoError(t, f.store.checkpointAll(layout.RecoveryPointFile))
				rebuild(f)
				require.Contains(t, f.producersAfter(time.Hour), int64(7))
				for sequence := range int32(3) {
					retry := f.produce(7, sequence)
					require.True(t, retry.Duplicate, "sequence %d", sequence)
					require.EqualValues(t, sequence, retry.FirstOffset)
				}
				require.False(t, f.produce(7, 3).Duplicate)
			})
		}
	}
}

// DeleteRecords is a remedy for corruption, so deleted records that are corrupt must have no effect.
func TestProducerStateIgnoresCorruptDeletedRecords(t *testing.T) {
	f := newExpiryFixture(t, 0)
	f.produce(7, 0)
	f.produce(8, 0)
	const producerIDPosition = 43
	writeAt(t, f.disk, f.log.segments()[0].filePath(layout.LogSuffix), producerIDPosition, []byte{1})
	require.NoError(t, f.log.IncrementLogStartOffset(1))
	producerRebuilds()["truncation"](f)
	require.Equal(t, []int64{8}, f.producersAfter(0))
	require.False(t, f.log.Condition().HasCorruptRange())
}

// A replay across lost segments would miss their markers, and nothing would end those transactions again.
func TestLostDeletedSegmentReopensNoTransaction(t *testing.T) {
	for name, c := range map[string]struct {
		lostSegments []int64
		logStart     int64
		producers    []int64
	}{
		"none lost":                 {nil, 3, []int64{7, 8}},
		"lost before the log start": {[]int64{1}, 3, []int64{8}},
		"lost up to the log start":  {[]int64{1}, 2, []int64{8}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newExpiryFixture(t, 0)
			marker := protocol.AppendMarker(nil, 7, 0, protocol.Marker{Commit: true}, f.clock.Now().UnixMilli())
			for _, batch := range []protocol.Batch{txnBatch(t, 7, 0), marker} {
				f.append(batch, OriginReplication)
				_, err := f.log.Roll()
				require.NoError(t, err)
			}
			f.produce(8, 0)
			f.produce(8, 1)
			require.NoError(t, f.log.IncrementLogStartOffset(c.logStart))
			f.stopAndRemove(func() (paths []string) {
				for _, base := range c.lostSegments {
					paths = append(paths, f.log.segments()[base].filePath(layout.LogSuffix))
				}
				snapshots := f.log.snapshots()
				return append(paths, snapshots.path(1), snapshots.path(2), snapshots.path(4))
			})
			require.EqualValues(t, 4, f.log.LastStableOffset())
			require.Equal(t, c.producers, f.producersAfter(0))
		})
	}
}

func TestRetentionSyncsProducerSnapshotWithoutBlockingAppends(t *testing.T) {
	f := newExpiryFixture(t, -oneWeek)
	f.produce(7, 0)
	require.NoError(t, f.store.Close(1))
	var couldAppend []bool
	rule := func(op vfstest.Op, name string, _ int) error {
		if op == vfstest.OpSync && strings.HasSuffix(name, layout.SnapshotSuffix) {
			isFree := f.log.appendMu.TryLock()
			if isFree {
				f.log.appendMu.Unlock()
			}
			couldAppend = append(couldAppend, isFree)
		}
		return nil
	}
	s, err := testStore(t, vfstest.Faulty(f.disk, rule), f.options())
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close(1)) }()
	f.log = s.Log(crashTP)
	require.NoError(t, f.log.DeleteOldSegments())
	require.Zero(t, f.log.SizeBytes())
	require.Equal(t, []bool{true}, couldAppend)
}
