package logstore

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
	"minikafka/internal/testutil/vfstest"
	"minikafka/logstore/internal/layout"
	"minikafka/protocol"
)

// journalModel holds what a crash may leave of one partition.
type journalModel struct {
	tp      TopicPartition
	log     *Log // Nil while the partition has no log. A crash may then leave any of its earlier ones.
	topicID UUID
	epoch   int32
	// allowed holds the batches that the log may have, and required those that it must have, by base offset.
	allowed, required map[int64]string
}

// journalDriver applies random operations to the logs of two directories whose journals fill quickly.
type journalDriver struct {
	t      *testing.T
	random *rand.Rand
	store  *Store
	models []*journalModel
	steps  int
}

func journalConfig() Config {
	return Config{
		SegmentBytes: 1500, IndexIntervalBytes: 150, SegmentMs: time.Hour, RetentionMs: -1, RetentionBytes: -1,
		CleanupDelete: true, CleanupCompact: true, MaxCompactionLagMs: time.Hour, FlushMessages: 1,
	}
}

func journalOptions() Options {
	return Options{
		Dirs: []string{dirA, dirB}, DefaultConfig: journalConfig(), ManualScheduling: true, ManualFlushes: true,
		JournalBytes: 3000, Cleaner: CleanerConfig{Disabled: true, DedupeBufferSize: 1 << 10},
	}
}

// acknowledger makes the batches that a flush has made acknowledgeable required.
type acknowledger struct {
	t *testing.T
	m *journalModel
	l *Log
}

func (a acknowledger) OnFlush(_ time.Duration, err error) {
	if a.m.log != a.l {
		return
	}
	require.NoError(a.t, err)
	for offset, batch := range a.m.allowed {
		if a.l.LogStartOffset() <= offset && offset < a.l.AcknowledgeableEnd() {
			a.m.required[offset] = batch
		}
	}
}

func (d *journalDriver) step() {
	d.steps++
	m := d.models[d.random.IntN(len(d.models))]
	if m.log == nil {
		d.create(m)
	}
	switch k := d.random.IntN(44); {
	case k < 22:
		d.append(m)
	case k < 33:
		d.store.RunNextFlush()
	case k == 33:
		require.NoError(d.t, m.log.Flush())
	case k == 34, k == 35:
		d.truncate(m)
	case k == 36:
		d.deleteRecords(m)
	case k == 37:
		d.compact(m)
	case k == 38:
		d.move(m)
	case k == 39:
		m.log = nil
		require.NoError(d.t, []func(TopicPartition) error{d.store.Delete, d.store.MarkStray}[d.steps%2](m.tp))
	case k == 40:
		d.store.checkpointJournals(time.Time{})
	case k == 41:
		m.log.refreshManifest()
		m.log.SetHighWatermark(m.log.AcknowledgeableEnd())
		require.NoError(d.t, d.store.checkpointAll(layout.RecoveryPointFile, layout.HighWatermarkFile))
	case k == 42:
		clear(m.required)
		require.NoError(d.t, m.log.TruncateFullyAndStartAt(0))
		d.flushAfterRemoval(m)
	}
}

// create creates a log, with the same topic ID as after a reassignment, or with a new one.
func (d *journalDriver) create(m *journalModel) {
	m.topicID[1] += byte(d.random.IntN(2))
	config := journalConfig()
	config.Preallocate = d.random.IntN(4) == 0
	l, err := d.store.Create(m.tp, m.topicID, config)
	require.NoError(d.t, err)
	m.log, m.allowed, m.required = l, map[int64]string{}, map[int64]string{}
}

// append writes batches that all have the same size and tail, so that no anchor can tell them apart.
func (d *journalDriver) append(m *journalModel) {
	var builder protocol.Builder
	builder.Reset(protocol.NoProducer())
	key := fmt.Appendf(nil, "%d", d.random.IntN(3))
	builder.Append(1000, key, fmt.Appendf(nil, "%05d%s", d.steps, strings.Repeat(".", 40)), nil)
	batch, err := builder.AppendTo(nil)
	require.NoError(d.t, err)
	protocol.Batch(batch).SetLeaderEpoch(m.epoch)
	protocol.Batch(batch).SetBaseOffset(m.log.LogEndOffset())
	m.allowed[m.log.LogEndOffset()] = string(batch)
	_, err = m.log.Append(batch, m.epoch, OriginClient, -1)
	require.NoError(d.t, err)
	m.log.RequestFlush(acknowledger{d.t, m, m.log})
}

func (d *journalDriver) truncate(m *journalModel) {
	from := max(m.log.LogStartOffset(), m.log.cleanedTo.Load())
	to := from + d.random.Int64N(m.log.LogEndOffset()-from+1)
	maps.DeleteFunc(m.required, func(offset int64, _ string) bool { return offset >= to })
	require.NoError(d.t, m.log.Truncate(to, Discard))
	d.flushAfterRemoval(m)
}

// flushAfterRemoval forbids the batches that a truncation has removed.
func (d *journalDriver) flushAfterRemoval(m *journalModel) {
	require.NoError(d.t, d.store.opts.FS.SyncDir(m.log.path().get())) // A reset leaves that to the next flush.
	m.epoch++
	maps.DeleteFunc(m.allowed, func(offset int64, _ string) bool { return offset >= m.log.LogEndOffset() })
	m.log.RequestFlush(acknowledger{d.t, m, m.log})
}

func (d *journalDriver) deleteRecords(m *journalModel) {
	m.log.SetHighWatermark(m.log.AcknowledgeableEnd())
	start := d.random.Int64N(m.log.HighWatermark() + 1)
	maps.DeleteFunc(m.required, func(offset int64, _ string) bool { return offset < start })
	require.NoError(d.t, m.log.IncrementLogStartOffset(start))
	require.NoError(d.t, m.log.DeleteOldSegments())
}

func (d *journalDriver) compact(m *journalModel) {
	m.log.SetHighWatermark(m.log.AcknowledgeableEnd())
	_, err := m.log.Roll()
	require.NoError(d.t, err)
	required := m.required
	m.required = map[int64]string{}
	require.NoError(d.t, d.store.Compact(m.log))
	kept := batchesByOffset(d.t, m.log)
	maps.DeleteFunc(m.allowed, func(offset int64, _ string) bool {
		return kept[offset] == "" && offset >= m.log.LogStartOffset()
	})
	maps.DeleteFunc(required, func(offset int64, _ string) bool { return kept[offset] == "" })
	m.required = required
}

func (d *journalDriver) move(m *journalModel) {
	if m.log.cleanedTo.Load() >= 0 {
		return // catchUpFuture cannot copy a log that starts with an offset gap.
	}
	moveToOtherDir(d.t, d.store, m.log)
}

func moveToOtherDir(t *testing.T, s *Store, l *Log) {
	l.SetHighWatermark(l.AcknowledgeableEnd())
	next, err := s.CreateFuture(l, map[string]string{dirA: dirB, dirB: dirA}[l.Dir()])
	require.NoError(t, err)
	catchUpFuture(t, l, next)
	require.NoError(t, s.ReplaceCurrentWithFuture(l.tp))
}

func batchesByOffset(t *testing.T, l *Log) map[int64]string {
	batches := map[int64]string{}
	for _, b := range readAll(t, l) {
		batches[b.BaseOffset()] = string(b)
	}
	return batches
}

// check opens a crashed copy of the disk and compares it with the models. It then does the same after a power
// failure of that copy, whose journal is gone.
func (d *journalDriver) check(disk *vfstest.Mem, crash vfstest.CrashOptions, point string) {
	mayBeTorn := crash.Unsynced == vfstest.KeepRandom
	d.checkDisk(disk.CrashClone(crash), mayBeTorn, point, func(disk *vfstest.Mem) {
		if crash.Unsynced != vfstest.KeepNone {
			d.checkDisk(disk.CrashClone(vfstest.CrashOptions{}), mayBeTorn, point+", and then a power failure", nil)
		}
	})
}

func (d *journalDriver) checkDisk(disk *vfstest.Mem, mayBeTorn bool, point string, whileOpen func(*vfstest.Mem)) {
	t := d.t
	s, err := testStore(t, disk, journalOptions())
	require.NoError(t, err, point)
	defer func() { require.NoError(t, s.Close(1), point) }()
	for _, m := range d.models {
		if m.log == nil {
			continue
		}
		l := s.Log(m.tp)
		if l == nil {
			require.Empty(t, m.required, "%s: %s is missing", point, m.tp)
			continue
		}
		// A power failure can keep a new segment and lose the unacknowledged end of the previous one.
		if condition := l.Condition(); condition.State == PartlyValid && mayBeTorn {
			lastRequired := slices.Max(slices.AppendSeq([]int64{-1}, maps.Keys(m.required)))
			require.Greater(t, condition.ValidEnd, lastRequired, point)
			continue
		}
		require.NoError(t, l.CheckOnline(), point)
		if l.Condition().Corruption != nil && mayBeTorn {
			continue // The same, in a compacted log.
		}
		found := batchesByOffset(t, l)
		for offset, batch := range m.required {
			require.Equal(t, batch, found[offset], "%s: %s has lost offset %d", point, m.tp, offset)
			require.Equal(t, m.topicID, l.TopicID(), point)
		}
		for offset, batch := range found {
			require.Equal(t, m.allowed[offset], batch, "%s: %s has a removed batch at %d", point, m.tp, offset)
		}
	}
	if whileOpen != nil {
		whileOpen(disk)
	}
}

func TestCrashAtEveryWriteKeepsExactlyTheAcknowledgedRecords(t *testing.T) {
	testtier.NoRace(t)
	size := testtier.Size{Quick: 1, CI: 4, Endurance: 100}.Get(t)
	for seed := range uint64(size) {
		disk := vfstest.NewMem()
		d := &journalDriver{t: t, random: rand.New(rand.NewPCG(seed, 0))}
		crashes := uint64(0)
		rule := func(op vfstest.Op, name string, _ int) error {
			if d.store == nil || op == vfstest.OpRead || op == vfstest.OpOpen {
				return nil
			}
			crashes++
			unsynced := []vfstest.Unsynced{vfstest.KeepNone, vfstest.KeepRandom, vfstest.KeepNone,
				vfstest.KeepAll}[crashes%4]
			point := fmt.Sprintf("seed %d, step %d, before %s %s, %v", seed, d.steps, op, name, unsynced)
			d.check(disk, vfstest.CrashOptions{Unsynced: unsynced, Seed: crashes}, point)
			return nil
		}
		s, err := testStore(t, vfstest.Faulty(disk, rule), journalOptions())
		require.NoError(t, err)
		d.store = s
		for partition := range int32(3) {
			tp := TopicPartition{Topic: "t", Partition: partition}
			d.models = append(d.models, &journalModel{tp: tp, topicID: UUID{1}})
		}
		for range 150 {
			d.step()
			d.check(disk, vfstest.CrashOptions{}, fmt.Sprintf("seed %d, after step %d", seed, d.steps))
		}
		require.NoError(t, s.Close(1))
	}
}
