package logstore

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/testutil/testtier"
	"minikafka/logstore/internal/journal"
	"minikafka/protocol"
)

// modelBatch is a batch of one record. Its timestamp is unique, and survives compaction.
type modelBatch struct {
	offset, timestamp int64
	epoch             int32
	incarnation       int // Counts the creations of logs with this name.
	key               string
	producer          int64 // Zero unless the batch is part of a transaction, which has one record and a marker.
	isMarker          bool
}

// journalModel holds what one partition must and may contain after a crash. An operation changes it before it starts
// to allow the results of an interruption, and again when it has finished.
type journalModel struct {
	log         *Log
	tp          TopicPartition
	topicID     UUID
	config      Config
	epoch       int32
	incarnation int
	isStray     bool

	// required holds the batches that must survive a kill. Those below acked must survive a power failure.
	required []modelBatch
	acked    int64
	// allowed holds the batches that may be found, by timestamp.
	allowed map[int64]modelBatch
	// ackedStart is a lower bound of the log start offset.
	ackedStart int64
}

func (m *journalModel) stopRequiring(matches func(modelBatch) bool) {
	m.required = slices.DeleteFunc(m.required, matches)
}

func (m *journalModel) forbid(matches func(modelBatch) bool) {
	maps.DeleteFunc(m.allowed, func(_ int64, b modelBatch) bool { return matches(b) })
}

// ackedEnd returns the offset after the last batch that must survive a power failure, or 0.
func (m *journalModel) ackedEnd() (end int64) {
	for _, b := range m.required {
		if b.offset < m.acked {
			end = b.offset + 1
		}
	}
	return end
}

// openTxns returns the batches that have no marker.
func openTxns(batches []modelBatch) (open []modelBatch) {
	for _, b := range batches {
		if b.isMarker {
			open = slices.DeleteFunc(open, func(o modelBatch) bool { return o.producer == b.producer })
		} else if b.producer != 0 {
			open = append(open, b)
		}
	}
	return open
}

// check loads the partition from a store that has crashed, and compares it with the model.
func (m *journalModel) check(s *Store, unsynced vfs.Unsynced) error {
	if m.isStray {
		if err := s.RestoreStray(m.tp, m.topicID); err != nil {
			return err
		}
	}
	var found []modelBatch
	if l := s.LoadReplica(m.tp, m.config, Redundancy{IsSoleReplica: true}); l != nil {
		// As without a journal, a power failure can tear unsynced records and keep later ones.
		corrupt, isCorrupt := errors.AsType[*CorruptError](l.CheckOnline())
		if isCorrupt && unsynced == vfs.KeepRandom && corrupt.Offset >= m.ackedEnd() {
			return nil
		}
		var err error
		if found, err = m.checkLog(l); err != nil {
			return err
		}
	}
	for _, b := range m.required {
		if (b.offset < m.acked || unsynced == vfs.KeepAll) && !slices.Contains(found, b) {
			return fmt.Errorf("%+v is lost; the acknowledged end is %d", b, m.acked)
		}
	}
	return nil
}

func (m *journalModel) checkLog(l *Log) (found []modelBatch, err error) {
	c := l.Condition()
	// A full truncation removes committed records before it lowers the checkpointed high watermark.
	isReset := c.EndsBelowCheckpoint && m.ackedEnd() == 0
	if c != (Condition{EndUnconfirmed: c.EndUnconfirmed, EndsBelowCheckpoint: isReset}) || l.CheckOnline() != nil {
		return nil, errors.Join(fmt.Errorf("the log reports damage: %+v", c), l.CheckOnline())
	}
	if start := l.LogStartOffset(); start < m.ackedStart {
		return nil, fmt.Errorf("the log starts at %d instead of %d", start, m.ackedStart)
	}
	err = l.Batches(l.LogStartOffset(), l.LogEndOffset(), func(stored protocol.Batch) error {
		b, isAllowed := m.allowed[stored.MaxTimestamp()]
		found = append(found, b)
		switch {
		case !isAllowed || b.offset != stored.BaseOffset() || b.incarnation != found[0].incarnation:
			return fmt.Errorf("the removed batch %d is back at offset %d", stored.MaxTimestamp(), stored.BaseOffset())
		case !stored.CheckCRC() || l.EpochAt(b.offset) != b.epoch:
			return fmt.Errorf("%+v is corrupt, or has leader epoch %d", b, l.EpochAt(b.offset))
		}
		return nil
	})
	stable := l.LogEndOffset()
	if open := openTxns(found); len(open) > 0 {
		stable = open[0].offset
	}
	if l.SetHighWatermark(l.LogEndOffset()); err == nil && l.LastStableOffset() != stable {
		err = fmt.Errorf("the last stable offset is %d instead of %d", l.LastStableOffset(), stable)
	}
	return found, err
}

// ignoredFlushes is a FlushListener for tests that check Log.AcknowledgeableEnd instead.
type ignoredFlushes struct{}

func (ignoredFlushes) OnFlush(time.Duration, error) {}

// The first log of a journalWorkload is compacted, and the second has transactions.
const compactedLog, transactionalLog, workloadLogs = 0, 1, 4

// journalWorkload applies random operations to several logs, and checks the recovery from a crash before each of
// their file operations.
type journalWorkload struct {
	t      *testing.T
	r      *rand.Rand
	mem    *vfs.Mem
	disk   vfs.FS
	clock  *clock.Manual
	s      *Store
	models []*journalModel

	timestamp int64
	operation string
	// Only every stride-th crash point is checked.
	points, stride int
	failure        error // The first failed check. Store.Close causes checks on other goroutines.
	counts         map[string]int
}

func (w *journalWorkload) open(disk vfs.FS) (*Store, error) {
	return testStore(w.t, disk, Options{
		Dirs: []string{"/a", "/b"}, Clock: w.clock, Lazy: true, ManualFlushes: true, ManualScheduling: true,
		Cleaner: CleanerConfig{Disabled: true}, Journal: JournalConfig{Bytes: journal.MinSize, MinFlushes: 2},
	})
}

func (w *journalWorkload) start() {
	var err error
	w.s, err = w.open(w.disk)
	require.NoError(w.t, err)
	w.s.dirs[1].cordoned.Store(true) // Only moves use it, so that the first ring wraps sooner.
	for _, m := range w.models {
		w.load(m)
	}
	w.s.createRunningMarkers()
}

func (w *journalWorkload) load(m *journalModel) {
	m.log = w.s.LoadReplica(m.tp, m.config, Redundancy{IsSoleReplica: true})
	require.NoError(w.t, m.log.CheckOnline())
}

func changesDisk(op vfs.Op) bool { return op != vfs.OpRead && op != vfs.OpOpen && op != vfs.OpLock }

// crash is the workload's vfs.FaultRule.
func (w *journalWorkload) crash(op vfs.Op, name string, _ int) error {
	if !changesDisk(op) || len(w.models) == 0 || w.failure != nil {
		return nil //nolint:nilerr // The rule only observes, and keeps its first failure.
	}
	if w.points++; w.points%w.stride != 0 {
		return nil
	}
	w.counts["crash points"]++
	for i, unsynced := range []vfs.Unsynced{vfs.KeepAll, vfs.KeepNone, vfs.KeepRandom, vfs.KeepRandom} {
		o := vfs.CrashOptions{Unsynced: unsynced, Seed: uint64(4*w.points + i)}
		if err := w.checkCrash(o); err != nil {
			w.failure = fmt.Errorf("%s: crash %+v before %s %s: %w", w.operation, o, op, name, err)
			break
		}
	}
	return nil
}

func (w *journalWorkload) checkCrash(o vfs.CrashOptions) error {
	disk := w.mem.CrashClone(o)
	if o.Unsynced != vfs.KeepNone {
		return w.checkRecovery(disk, o.Unsynced)
	}
	needsReplay, err := w.checkSegments(disk)
	if err != nil {
		return err
	}
	if needsReplay {
		w.counts["crashes that need a replay"]++
		if w.counts["crashes that need a replay"]%60 == 10 {
			return w.checkInterruptedReplay(disk)
		}
	}
	return w.checkRecovery(disk, o.Unsynced)
}

// checkSegments compares the recovery points on a disk that has only synced data with its segments, and reports
// whether those lack acknowledged records.
func (w *journalWorkload) checkSegments(disk vfs.FS) (needsReplay bool, _ error) {
	for _, dir := range []string{"/a", "/b"} {
		recoveryPoints, err := readOffsets(disk, filepath.Join(dir, recoveryPointFile))
		if err != nil {
			return false, err
		}
		for _, m := range w.models {
			end, exists := endOfSegments(disk, filepath.Join(dir, m.tp.dirName()))
			if exists && end < recoveryPoints[m.tp] {
				return false, fmt.Errorf("%s is synced up to %d, but its recovery point in %s is %d",
					m.tp, end, dir, recoveryPoints[m.tp])
			}
			needsReplay = needsReplay || exists && end < m.ackedEnd()
		}
	}
	return needsReplay, nil
}

// endOfSegments returns the offset after the complete batches of the last segment in dir.
func endOfSegments(disk vfs.FS, dir string) (end int64, exists bool) {
	entries, err := disk.ReadDir(dir)
	for _, e := range slices.Backward(entries) {
		if base, suffix, _ := parseSegmentFileName(e.Name()); suffix == logSuffix {
			data, _ := disk.ReadFile(filepath.Join(dir, e.Name()))
			for end = base; ; {
				b, rest, err := protocol.NextBatch(data)
				if err != nil {
					return end, true
				}
				end, data = b.NextOffset(), rest
			}
		}
	}
	return 0, err == nil
}

// checkInterruptedReplay adds a second crash before each file operation of a startup, and of the deletion of markers.
func (w *journalWorkload) checkInterruptedReplay(disk *vfs.Mem) error {
	var failure error
	isLoading := false
	s, err := w.open(vfs.Faulty(disk, func(op vfs.Op, name string, _ int) error {
		if !changesDisk(op) || failure != nil || isLoading && !strings.Contains(name, journalMarkerPrefix) {
			return nil //nolint:nilerr // The rule only observes, and keeps its first failure.
		}
		w.counts["crash points in replays"]++
		for _, unsynced := range []vfs.Unsynced{vfs.KeepAll, vfs.KeepNone, vfs.KeepRandom} {
			o := vfs.CrashOptions{Unsynced: unsynced, Seed: uint64(w.counts["crash points in replays"])}
			if err := w.checkRecovery(disk.CrashClone(o), vfs.KeepNone); err != nil {
				failure = fmt.Errorf("second crash %+v before %s %s: %w", o, op, name, err)
			}
		}
		return nil
	}))
	if isLoading = true; err == nil {
		err = w.checkStore(s, vfs.KeepNone)
	}
	return errors.Join(failure, err, w.checkRecovery(disk.CrashClone(vfs.CrashOptions{}), vfs.KeepNone))
}

// checkRecovery need not close its store, which has no goroutines.
func (w *journalWorkload) checkRecovery(disk vfs.FS, unsynced vfs.Unsynced) error {
	s, err := w.open(disk)
	if err != nil {
		return err
	}
	return w.checkStore(s, unsynced)
}

func (w *journalWorkload) checkStore(s *Store, unsynced vfs.Unsynced) error {
	w.counts["recoveries"]++
	for _, m := range w.models {
		if err := m.check(s, unsynced); err != nil {
			return fmt.Errorf("%s: %w", m.tp, err)
		}
	}
	if files := s.SetAsideFiles(); len(files) > 0 {
		return fmt.Errorf("a loss is reported: %v", files)
	}
	return errors.Join(s.dirs[0].checkOnline(), s.dirs[1].checkOnline())
}

func (w *journalWorkload) create(m *journalModel) {
	var err error
	m.log, err = w.s.Create(m.tp, m.topicID, m.config)
	require.NoError(w.t, err)
}

func (w *journalWorkload) append(m *journalModel, size int) {
	w.timestamp++
	b := modelBatch{
		offset: m.log.LogEndOffset(), timestamp: w.timestamp, epoch: m.epoch, incarnation: m.incarnation,
		key: fmt.Sprint(w.r.IntN(3)),
	}
	producer := protocol.NoProducer()
	if m.tp.Partition == transactionalLog {
		b.producer = w.timestamp
		producer = protocol.BuilderOptions{ProducerID: b.producer, Transactional: true}
	}
	var builder protocol.Builder
	builder.Reset(producer)
	builder.Append(b.timestamp, []byte(b.key), slices.Repeat([]byte{'v'}, size), nil)
	data, err := builder.AppendTo(nil)
	require.NoError(w.t, err)
	if m.tp.Partition == transactionalLog {
		if open := openTxns(m.required); len(open) > w.r.IntN(2) {
			b.producer, b.isMarker = open[0].producer, true
			data = protocol.AppendMarker(nil, b.producer, 0, protocol.Marker{Commit: w.r.IntN(2) == 0}, b.timestamp)
		}
	}
	m.allowed[b.timestamp] = b
	_, err = m.log.Append(data, m.epoch, OriginCoordinator, -1)
	require.NoError(w.t, err)
	m.required = append(m.required, b)
	if m.log.NeedsFlush(m.log.LogEndOffset()) {
		m.log.RequestFlush(ignoredFlushes{})
	}
}

// flush runs the requested flushes, and takes the logs' word for what is durable.
func (w *journalWorkload) flush() {
	for {
		before := w.journalEnd()
		if !w.s.RunNextFlush() {
			return
		}
		if w.journalEnd() != before {
			w.counts["commits"]++
		}
		for _, m := range w.models {
			m.acked = max(m.acked, m.log.flushedEnd())
			if m.ackedEnd() > 0 { // Until then, a power failure can undo the deletion of an earlier log.
				m.forbid(func(b modelBatch) bool { return b.incarnation != m.incarnation })
			}
		}
	}
}

func (w *journalWorkload) journalEnd() (end journal.Mark) {
	if writer := w.s.dirs[0].journal.writer.Load(); writer != nil {
		end = writer.End()
	}
	return end
}

func (w *journalWorkload) runDueTasks() {
	before := w.journalEnd()
	if w.s.RunDueTasks(); w.journalEnd() != before && before != (journal.Mark{}) {
		w.counts["checkpoints"]++
	}
}

func (w *journalWorkload) produce() {
	for _, m := range w.models {
		w.append(m, 300+w.r.IntN(900))
	}
	w.flush()
	w.runDueTasks()
}

func (w *journalWorkload) advanceHighWatermark(m *journalModel) {
	m.log.SetHighWatermark(max(m.log.HighWatermark(), m.acked))
}

// truncate removes records that this replica has flushed, and replaces them with those of a new leader.
func (w *journalWorkload) truncate(m *journalModel) {
	end := m.log.LogEndOffset()
	to := max(m.log.HighWatermark(), end-1-w.r.Int64N(4))
	isRemoved := func(b modelBatch) bool { return b.offset >= to && b.incarnation == m.incarnation }
	m.stopRequiring(isRemoved)
	m.acked = min(m.acked, to)
	require.NoError(w.t, m.log.Truncate(to, Discard))
	m.forbid(isRemoved)
	m.epoch++
	w.append(m, 100)
	w.flush()
}

func (w *journalWorkload) truncateFully(m *journalModel) {
	// The new segment has the name of the old one, so that old entries would fit.
	to := m.log.segments().active().base
	m.required, m.acked, m.ackedStart = nil, 0, 0
	require.NoError(w.t, m.log.TruncateFullyAndStartAt(to))
	last := w.timestamp
	w.append(m, 100)
	require.NoError(w.t, m.log.Flush()) // Only this makes the deletion of the segments durable.
	m.forbid(func(b modelBatch) bool { return b.timestamp <= last })
}

func (w *journalWorkload) deleteRecords(m *journalModel) {
	w.advanceHighWatermark(m)
	start := max(m.log.HighWatermark()-1, m.log.LogStartOffset())
	m.stopRequiring(func(b modelBatch) bool { return b.offset < start })
	require.NoError(w.t, m.log.IncrementLogStartOffset(start))
	w.flushLogStart(m)
	require.NoError(w.t, m.log.DeleteOldSegments())
}

func (w *journalWorkload) flushLogStart(m *journalModel) {
	m.log.RequestFlush(ignoredFlushes{})
	if w.flush(); m.config.isDurable() {
		require.False(w.t, m.log.StartNeedsFlush())
		m.ackedStart = m.log.AcknowledgeableStart()
	}
}

func (w *journalWorkload) applyRetention(m *journalModel) {
	w.advanceHighWatermark(m)
	c := m.config
	c.RetentionBytes = 0
	m.log.SetConfig(c)
	all := slices.Clone(m.required)
	m.stopRequiring(func(b modelBatch) bool { return b.offset < m.log.HighWatermark() })
	require.NoError(w.t, m.log.DeleteOldSegments())
	m.log.SetConfig(m.config)
	m.required = all
	m.stopRequiring(func(b modelBatch) bool { return b.offset < m.log.LogStartOffset() })
	w.flushLogStart(m)
}

func (w *journalWorkload) compact(m *journalModel) {
	w.advanceHighWatermark(m)
	latest := map[string]int64{}
	for _, b := range m.required {
		if b.offset < m.acked {
			latest[b.key] = b.offset
		}
	}
	m.stopRequiring(func(b modelBatch) bool { return b.offset < latest[b.key] })
	cleanNow(w.t, w.s, m.log, 1<<10)
	m.required = nil
	for _, b := range readAll(w.t, m.log) {
		m.required = append(m.required, m.allowed[b.MaxTimestamp()])
	}
	w.counts["compacted records"] += len(m.allowed) - len(m.required)
	m.forbid(func(b modelBatch) bool { return !slices.Contains(m.required, b) })
}

// moveAndReturn leaves entries for the log's name in the journals of both directories.
func (w *journalWorkload) moveAndReturn(m *journalModel) {
	for _, dir := range []string{"/b", "/a"} {
		next, err := w.s.CreateFuture(m.log, dir)
		require.NoError(w.t, err)
		catchUpFuture(w.t, m.log, next)
		require.NoError(w.t, w.s.ReplaceCurrentWithFuture(m.tp))
		w.s.logDirs.byPath(dir).journal.isDue.Store(true)
		w.runDueTasks()
		for range 2 {
			w.append(m, 100)
			w.flush()
		}
	}
}

// recreate removes the log with remove, and creates one with the same name and with topicID.
func (w *journalWorkload) recreate(m *journalModel, topicID UUID, remove func()) {
	m.required, m.acked, m.ackedStart = nil, 0, 0
	remove()
	m.incarnation++
	m.topicID = topicID
	w.create(m)
	w.append(m, 100)
}

func (w *journalWorkload) markStrayAndRestore(m *journalModel) {
	m.isStray, m.ackedStart = true, 0
	require.NoError(w.t, w.s.MarkStray(m.tp))
	w.s.strays.discoverStray(m.log.logDir(), m.tp, m.log.path().get()) // An intact log is otherwise not restored.
	require.NoError(w.t, w.s.RestoreStray(m.tp, m.topicID))
	w.load(m)
	m.isStray = false
}

func (w *journalWorkload) reload(m *journalModel) {
	m.log.markCorrupt(errChecksum)
	w.s.UnloadForRetry(m.tp, salvaging())
	require.True(w.t, w.s.Unloaded(m.tp))
	w.load(m)
	w.truncate(m) // The new Log does not know the marker of the old one.
}

func (w *journalWorkload) restart() {
	require.NoError(w.t, w.s.Close(1))
	for _, m := range w.models {
		m.acked = m.log.LogEndOffset()
	}
	w.start()
}

type journalOperation struct {
	name string
	run  func()
}

// operations returns each operation once, in random order.
func (w *journalWorkload) operations() []journalOperation {
	anyLog := func() *journalModel { return w.models[w.r.IntN(workloadLogs)] }
	plainLog := func() *journalModel { return w.models[2+w.r.IntN(workloadLogs-2)] }
	on := func(choose func() *journalModel, f func(*journalModel)) func() { return func() { f(choose()) } }
	deleteAndCreate := func(m *journalModel, topicID UUID) {
		w.recreate(m, topicID, func() { require.NoError(w.t, w.s.DeleteNow(m.tp)) })
	}
	list := []journalOperation{
		{"large append", on(plainLog, func(m *journalModel) { w.append(m, journal.MinSize/8) })},
		{"new epoch", on(anyLog, func(m *journalModel) { m.epoch++ })},
		{"truncation", on(plainLog, w.truncate)},
		{"truncation of transactions", func() { w.truncate(w.models[transactionalLog]) }},
		{"full truncation", on(plainLog, w.truncateFully)},
		{"DeleteRecords", on(plainLog, w.deleteRecords)},
		{"retention", on(plainLog, w.applyRetention)},
		{"move", on(plainLog, w.moveAndReturn)},
		{"same topic ID", on(plainLog, func(m *journalModel) { deleteAndCreate(m, m.topicID) })},
		{"new topic ID", on(plainLog, func(m *journalModel) { deleteAndCreate(m, UUID{2, byte(m.incarnation)}) })},
		{"retained log", on(plainLog, func(m *journalModel) {
			retained := retainedStore{Store: w.s, t: w.t, clock: w.clock}
			w.recreate(m, UUID{3, byte(m.incarnation)}, func() { retained.retain(m.log) })
		})},
		{"stray log", on(plainLog, w.markStrayAndRestore)},
		{"reload", on(plainLog, w.reload)},
		{"flush.messages", on(anyLog, func(m *journalModel) {
			m.config.FlushMessages, m.ackedStart = 2, 0
			m.log.SetConfig(m.config)
			w.produce()
			w.produce()
			m.config.FlushMessages = 1
			m.log.SetConfig(m.config)
		})},
		{"periodic tasks", func() {
			w.advanceHighWatermark(anyLog())
			w.clock.Advance(time.Minute)
			w.runDueTasks()
		}},
	}
	w.r.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return append(list,
		journalOperation{"compaction", func() { w.compact(w.models[compactedLog]) }},
		journalOperation{"restart", func() {
			// The first frame of a ring has the sequence number 0.
			data, err := w.mem.ReadFile("/a/" + journalFile)
			require.NoError(w.t, err)
			if sequence := data[4096+16:][:8]; !allZero(sequence) {
				w.counts["wrapped rings"]++
			}
			w.restart()
		}},
		journalOperation{"second journal", w.produce})
}

func (w *journalWorkload) run(seed uint64) {
	w.r, w.mem, w.models = rand.New(rand.NewPCG(seed, 0)), vfs.NewMem(), nil
	w.disk = vfs.Faulty(w.mem, w.crash)
	w.operation = "creation"
	w.start()
	for i := range int32(workloadLogs) {
		m := &journalModel{tp: TopicPartition{"t", i}, topicID: UUID{1}, allowed: map[int64]modelBatch{}}
		m.config = Config{
			SegmentBytes: 8000, IndexIntervalBytes: 1000, RetentionMs: -1, RetentionBytes: -1, FlushMessages: 1,
			CleanupCompact: i == compactedLog, CleanupDelete: i != compactedLog, Preallocate: (uint64(i)+seed)%2 == 0,
		}
		w.models = append(w.models, m)
		w.create(m)
	}
	w.produce()
	for _, op := range w.operations() {
		w.operation = "appends before " + op.name
		w.produce() // A log's first flush after most operations is direct, so only the second leaves an entry.
		w.produce()
		w.operation = op.name
		op.run()
		require.NoError(w.t, w.failure)
	}
	require.NoError(w.t, w.s.Close(1))
	require.NoError(w.t, w.failure)
}

func TestCrashWithJournalKeepsAcknowledgedAndNoRemovedRecords(t *testing.T) {
	testtier.NoRace(t)
	w := &journalWorkload{
		clock: clock.NewManual(time.UnixMilli(1_700_000_000_000)), timestamp: 1_700_000_000_000,
		counts: map[string]int{},
	}
	// Each seed has a stride: only the first of the full test is checked at every crash point.
	for seed, stride := range testtier.ShortOr([]int{29}, []int{1, 11}) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w.t, w.stride, w.failure = t, stride, nil
			w.run(uint64(seed))
		})
	}
	t.Log(w.counts)
	for _, name := range []string{
		"commits", "checkpoints", "wrapped rings", "compacted records", "crashes that need a replay",
		"crash points in replays",
	} {
		require.Positive(t, w.counts[name], name)
	}
}
