package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/spec/topics"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// A damaged log of which no better copy exists is made valid while it is loaded (docs/design/recovery.md). Its
// segments are split at their corrupt bytes, which are set aside. Intact records keep their offsets,
// and each range of lost offsets is reported. The position of a range decides the rest:
//
//   - Before the first segment: the log start offset advances, as after retention.
//   - Before an intact batch: a filler (protocol.AppendFiller) covers the range, so that recovery,
//     the scrubber and followers find no offset gap. Consumers skip it (ReadOptions.SkipEmpty).
//   - After the last intact batch: the log ends there and reuses the offsets, as in Apache Kafka.
//     Some clients never reach the end of a log that ends with a gap, and others fail on a filler.
//   - The entire log: it restarts, empty, after the range.
//
// salvagetxn.go handles the transactions that are open at a lost range. The manifest is deleted
// last, so that an interrupted salvage is repeated.

var errNoIntactRecords = errors.New("no segment has intact records with these offsets, and no other replica has them")

// salvage holds the state of one salvage.
type salvage struct {
	*logLoader
	failure *CorruptError // The error of the load, or nil.
	damage  []Corruption
	// assignedEnd is the offset up to which offsets are known to have been assigned.
	assignedEnd int64
	// hasLostRange is true once a lost range after the log start offset has been found.
	hasLostRange bool
	txns         txnEvidence
}

// recordedEnd returns the offset up to which the files of the log, other than its batches, show that
// offsets were assigned.
func (e *loadEvidence) recordedEnd() int64 {
	c := e.checkpoint
	end := max(c.highWatermark, c.recoveryPoint)
	lower := min(c.highWatermark, c.recoveryPoint)
	if c.cleanShutdown && e.replicas.IsSoleReplica && lower > 0 {
		end = lower // They were equal, and have no checksum.
	}
	if m := e.expected; m != nil {
		end = max(end, m.Segments[len(m.Segments)-1].Base)
	}
	return slices.Max(slices.Concat(e.onDisk.snapshots, e.onDisk.orphans, []int64{end}))
}

// hasLostEnd reports whether the log, which recovery has found to end at end, has lost its last
// records.
func (e *loadEvidence) hasLostEnd(end int64) bool {
	return max(end, e.checkpoint.logStart) < e.recordedEnd()
}

// isFiller reports whether the batch with the header h is readable and is a filler.
func (s *segment) isFiller(h *segmentfile.Header) bool {
	if !h.IsEmpty() {
		return false
	}
	f, err := s.log.acquire()
	if err != nil {
		return false
	}
	defer s.log.release()
	header := make(protocol.Batch, segmentfile.HeaderSize)
	return segmentfile.ReadFull(f, header, h.Position) == nil && header.IsFiller()
}

// salvage repairs a log whose load has found corrupt ranges, or has failed with loadErr because of
// its contents. The log must then be loaded again with l.checkpoint. It returns ErrDiskFull if there
// is no space for a split.
func (l *logLoader) salvage(loadErr error) error {
	s := &salvage{
		logLoader:   l,
		assignedEnd: max(l.recordedEnd(), l.loaded.active().base),
		txns: txnEvidence{
			snapshots: l.snapshots(), snapshotOffsets: l.onDisk.snapshots,
			indexes: l.onDisk.txns, isIndexed: l.onDisk.indexed,
			knowsAborts: l.lostNoWrites(), markerOwners: map[int64]int64{},
		},
	}
	l.segmentList.Store(&l.loaded) // Unlike setSegments, this lets SizeBytes see the segments that are split below.
	first, err := s.locateDamage(loadErr)
	if err != nil {
		return err
	}
	first, last, err := s.splitSegments(first)
	if err != nil {
		return err
	}
	if l.replicas.IsCopy {
		s.assignedEnd = l.loaded.active().base // A mirror copies its end again.
	}
	if l.SizeBytes() == 0 {
		if err := s.restartEmpty(); err != nil {
			return err
		}
	}
	end, err := s.recoverFrom(first, last)
	if err != nil {
		return err
	}
	s.reportStaleState()
	return s.finish(end)
}

// locateDamage returns the index of the first segment that is damaged or not flushed. It reports lost
// first segments.
func (s *salvage) locateDamage(loadErr error) (first int, err error) {
	base := s.loaded[0].base
	if m := s.expected; m != nil && m.LogStart < base {
		s.lossReports().reportRange(m.LogStart, base, errNoIntactRecords)
	}
	s.logStart.Store(max(s.checkpoint.logStart, base))

	from := int64(math.MaxInt64)
	if errors.As(loadErr, &s.failure) {
		from = s.failure.Offset
	} else if loadErr != nil {
		from = 0
	}
	if !s.checkpoint.cleanShutdown {
		from = min(from, s.checkpoint.recoveryPoint)
	}
	// A failed load may have ended before this step.
	if err := s.checkSegments(); err != nil {
		return 0, err
	}
	for _, c := range s.corruption.list() {
		if c.EndOffset > base {
			s.damage = append(s.damage, c)
			from = min(from, c.Offset)
		}
	}
	return s.loaded.floor(from), nil
}

// splitSegments removes the corrupt ranges from segment damaged onward, and the fillers that no
// intact batch follows. It returns the index of the first segment that it has examined, and that of
// the last segment with a batch. Both are 0 if the log is empty.
func (s *salvage) splitSegments(damaged int) (first, last int, err error) {
	first = len(s.loaded)
	for last = len(s.loaded) - 1; ; last-- {
		// Split at least segment last, which may become the end of the log.
		for first > min(damaged, last) {
			first--
			count := len(s.loaded)
			if err := s.splitSegment(first); err != nil {
				return 0, 0, err
			}
			last += len(s.loaded) - count
		}
		if err := s.loaded[last].removeTrailingFillers(); err != nil {
			return 0, 0, err
		}
		if last == 0 || s.loaded[last].size.Load() > 0 {
			return first, last, nil
		}
	}
}

// splitSegment removes the corrupt ranges of segment i. The batches after each of them become a new
// segment.
func (s *salvage) splitSegment(i int) error {
	seg := s.loaded[i]
	f, err := seg.log.acquire()
	if err != nil {
		return err
	}
	defer seg.log.release()
	size, err := f.Size()
	if err != nil {
		return err
	}
	seg.size.Store(size) // A failed recovery may have changed it.

	isActive := seg == s.loaded.active()
	v := segmentVerifier{segment: seg, size: size, endOffset: seg.base + math.MaxInt32 + 1}
	if !isActive {
		v.endOffset = s.loaded[i+1].base
	}
	r, err := v.verify(seg.base, math.MaxInt64)
	if err != nil {
		return err
	}
	// Only verifyLogEnd can tell that the base offset of the last batch was raised.
	e := s.failure
	hasRaisedLastBatch := e != nil && e.Offset == r.gapStart && e.Position == r.last.Position
	if hasRaisedLastBatch {
		c := Corruption{Position: e.Position, endPosition: size, Offset: e.Offset, EndOffset: v.endOffset}
		r.corrupt = append(r.corrupt, c)
	}

	isIndexed := s.txns.isIndexed[seg.base]
	s.txns.knowsAborts = s.txns.knowsAborts && isIndexed
	// Each removal truncates the file, so the last range comes first.
	for _, c := range slices.Backward(r.corrupt) {
		endsFile := c.endPosition == size
		// A file that ends within a batch may be an earlier version, like its transaction index.
		isTruncated := endsFile && errors.Is(c.Cause, segmentfile.ErrPartialBatch)
		s.txns.isIndexed[c.Offset] = isIndexed && !isTruncated
		s.txns.noteCorruptBatch(f, c)
		hadData, err := s.removeRange(f, i, c)
		if err != nil {
			return err
		}
		if hadData && endsFile && isActive {
			s.assignedEnd = max(s.assignedEnd, c.Offset+1)
		}
	}
	return s.restoreEpochs(f, seg)
}

// removeRange truncates segment i, whose file is f, at c. It first moves the batches after c to a new
// segment, and sets the bytes of c aside. hadData is false if they were all zero.
func (s *salvage) removeRange(f vfs.File, i int, c Corruption) (hadData bool, err error) {
	seg := s.loaded[i]
	size := seg.size.Load()
	s.salvageBytes = size - c.Position // The space to wait for if a copy fails on a full disk.
	if c.endPosition < size {
		rest, err := s.copyToSegment(f, c.endPosition, size, c.EndOffset)
		if err != nil {
			return false, err
		}
		s.loaded = slices.Insert(s.loaded, i+1, rest)
	}
	isZero, err := isZeroFilled(f, c.Position, c.endPosition)
	if err != nil {
		return false, err
	}
	if !isZero {
		path, err := s.setAsidePath(c.Offset, setAsideSuffix, f.Name(), c.Position)
		if err != nil {
			return false, err
		}
		if err := s.copyAside(f, c.Position, c.endPosition, path); err != nil {
			return false, err
		}
	}
	s.damage = append(s.damage, c)
	return !isZero, seg.truncateFile(c.Position)
}

// copyToSegment durably creates a segment at base with the bytes [from, to) of f.
func (s *salvage) copyToSegment(f vfs.File, from, to, base int64) (*segment, error) {
	seg := newSegment(s.files, s.path(), base, s.clock.Now(), s.config.Load())
	seg.size.Store(to - from)
	path := seg.filePath(layout.LogSuffix)
	if err := s.copyAside(f, from, to, path+layout.CleanedSuffix); err != nil {
		return nil, err
	}
	if err := s.fs.Rename(path+layout.CleanedSuffix, path); err != nil {
		return nil, err
	}
	return seg, s.fs.SyncDir(s.path().get())
}

// truncateFile durably truncates the .log file to size bytes. The segment must then be recovered.
func (s *segment) truncateFile(size int64) error {
	f, err := s.log.acquire()
	if err != nil {
		return err
	}
	defer s.log.release()
	s.size.Store(size)
	s.synced.Store(0)
	return errors.Join(f.Truncate(size), f.Sync())
}

// removeTrailingFillers truncates the segment after its last batch that is no filler.
func (s *segment) removeTrailingFillers() error {
	size := int64(0)
	err := s.eachHeader(func(h *segmentfile.Header) error {
		if !s.isFiller(h) {
			size = h.EndPosition()
		}
		return nil
	})
	if err != nil || size == s.size.Load() {
		return err
	}
	return s.truncateFile(size)
}

// restoreEpochs gives the batches of seg that have only a corrupt leader epoch the checkpointed one.
func (s *salvage) restoreEpochs(f vfs.File, seg *segment) error {
	isCorruptEpoch := func(c Corruption) bool { return c.segment == seg && errors.Is(c.Cause, errEpoch) }
	if !slices.ContainsFunc(s.damage, isCorruptEpoch) {
		return nil
	}
	seg.synced.Store(0)
	return seg.eachHeader(func(h *segmentfile.Header) error {
		epoch := s.EpochAt(h.BaseOffset)
		if h.Magic != 2 || epoch < 0 || epoch == h.LeaderEpoch {
			return nil
		}
		_, err := f.WriteAt(binary.BigEndian.AppendUint32(nil, uint32(epoch)), h.Position+segmentfile.LogOverhead)
		return err
	})
}

// restartEmpty replaces the segments of a log without batches with one at s.assignedEnd.
func (s *salvage) restartEmpty() error {
	if start := s.logStart.Load(); start < s.assignedEnd {
		s.lossReports().reportRange(start, s.assignedEnd, errNoIntactRecords)
	}
	if err := s.ensureActiveSegmentAt(s.assignedEnd); err != nil {
		return err
	}
	active := len(s.loaded) - 1
	removed := s.loaded[:active]
	s.loaded = s.loaded[active:]
	s.hasLostRange = true
	s.checkpoint.logStart = max(s.checkpoint.logStart, s.assignedEnd)
	s.logStart.Store(s.checkpoint.logStart)
	return s.deleteSegments(removed)
}

// deleteSegments durably deletes segments. Unlike Log.removeSegments, it leaves no background work
// that could race with the next load.
func (s *salvage) deleteSegments(segments segmentList) error {
	for _, seg := range segments {
		if err := seg.renameDeleted(); err != nil {
			return err
		}
		if err := seg.remove(s.fs); err != nil {
			return err
		}
	}
	return s.fs.SyncDir(s.path().get())
}

// ensureActiveSegmentAt durably creates an empty segment at base, unless the last segment starts there.
func (s *salvage) ensureActiveSegmentAt(base int64) error {
	if s.loaded.active().base == base {
		return nil
	}
	seg, err := s.createSegment(base)
	if err != nil {
		return err
	}
	s.loaded = append(s.loaded, seg)
	return s.fs.SyncDir(s.path().get())
}

// recoverFrom handles the lost ranges from segment first onward, and durably rebuilds the indexes,
// producer state and leader epochs. Segment last has the last batch. It returns the log end offset.
func (s *salvage) recoverFrom(first, last int) (end int64, err error) {
	s.txns.final, err = s.producersAt(math.MaxInt64)
	if err != nil {
		return 0, err
	}
	// An epoch that starts within a lost range would make a follower diverge at its filler.
	if err := s.epochs.TruncateFromEnd(s.loaded[first].base); err != nil {
		return 0, err
	}
	s.producerStateOffset = -1
	for i := first; i < len(s.loaded); i++ { // The handling of a lost end replaces the segments after i.
		seg := s.loaded[i]
		if err := s.recoverProducersTo(seg.base); err != nil {
			return 0, err
		}
		end, _, err = s.recoverSegment(i)
		if err != nil {
			return 0, err
		}
		isLostEnd := i == last && end < s.assignedEnd
		switch {
		case isLostEnd && s.tp.Topic == topics.Locks:
			// The lock topic's offsets are fencing tokens and must not be reused.
			err = s.preserveEnd(i, end)
		case isLostEnd:
			err = s.truncateEnd(i, end)
		case s.isLostGap(i, end):
			err = s.fillGap(i, end)
		}
		if err != nil {
			return 0, err
		}
		if err := seg.finalize(true /* sync */); err != nil {
			return 0, err
		}
		if i+1 < len(s.loaded) {
			s.producerStateOffset = s.loaded[i+1].base
		}
	}
	return end, nil
}

// isLostGap reports whether segment i, which ends at start, is followed by an offset gap that
// compaction does not explain.
func (s *salvage) isLostGap(i int, start int64) bool {
	if i+1 == len(s.loaded) || start >= s.loaded[i+1].base {
		return false
	}
	end := s.loaded[i+1].base
	mayBeCompacted := s.checkpoint.compacted || s.config.Load().CleanupCompact
	overlapsGap := func(c Corruption) bool { return c.Offset < end && c.EndOffset > start }
	return !mayBeCompacted || slices.ContainsFunc(s.damage, overlapsGap)
}

// fillGap reports the offsets from start, where segment i ends, up to the next segment as lost. It
// covers them with transaction markers and a filler.
func (s *salvage) fillGap(i int, start int64) error {
	seg := s.loaded[i]
	end := s.loaded[i+1].base
	if logStart := s.logStart.Load(); end > logStart {
		s.lossReports().reportRange(max(start, logStart), end, errNoIntactRecords)
	}
	markers := s.txns.replaceLostMarkers(s.producers, lostRange{OffsetRange: OffsetRange{start, end}})
	markers = markers[:min(int64(len(markers)), end-start)]
	batches, next := s.assignOffsets(markers, start)
	// The offsets of a segment must fit 32 bits.
	if count := min(end, seg.base+protocol.MaxFillerOffsets) - next; count > 0 {
		batches = protocol.AppendFiller(batches, next, count, s.leaderEpoch())
	}
	return s.appendAtLostRange(seg, batches)
}

// truncateEnd reports the offsets from start, where segment i ends, as lost. It appends transaction
// markers if any are needed, and replaces the later segments, which are empty, with one that
// continues the log.
func (s *salvage) truncateEnd(i int, start int64) error {
	var markers []protocol.Batch
	if !s.replicas.IsCopy {
		if firstLost := max(start, s.logStart.Load()); firstLost < s.assignedEnd {
			s.lossReports().reportReusedRange(firstLost, s.assignedEnd, errNoIntactRecords)
		}
		// After a power failure, a transaction may still be open in other partitions. Its coordinator must end it.
		if s.lostNoWrites() {
			lost := lostRange{OffsetRange: OffsetRange{start, s.assignedEnd}, endsLog: true}
			markers = s.txns.replaceLostMarkers(s.producers, lost)
		}
	}
	// The later segments are deleted first, because the markers may overlap them.
	if err := s.deleteSegments(s.loaded[i+1:]); err != nil {
		return err
	}
	s.loaded = s.loaded[:i+1]
	batches, end := s.assignOffsets(markers, start)
	if err := s.appendAtLostRange(s.loaded[i], batches); err != nil {
		return err
	}
	return s.ensureActiveSegmentAt(end)
}

// preserveEnd replaces truncateEnd for the lock topic, whose offsets are fencing tokens and must not
// be reused. It appends a record that names no lock after the lost offsets, and fills the gap.
func (s *salvage) preserveEnd(i int, start int64) error {
	if err := s.ensureActiveSegmentAt(s.assignedEnd); err != nil {
		return err
	}
	var builder protocol.Builder
	builder.Reset(protocol.NoProducer())
	builder.Append(s.clock.Now().UnixMilli(), []byte{}, []byte{}, nil)
	batch, err := builder.AppendTo(nil)
	if err != nil {
		return err
	}
	batch, _ = s.assignOffsets([]protocol.Batch{batch}, s.assignedEnd)
	active := s.loaded.active()
	if err := active.write(batch, false); err != nil {
		return err
	}
	active.size.Store(int64(len(batch)))
	return s.fillGap(i, start)
}

// leaderEpoch returns the epoch of the batches that the salvage writes: that of the last intact batch.
func (s *salvage) leaderEpoch() int32 { return max(s.LatestEpoch(), 0) }

// assignOffsets gives batches of one record each consecutive offsets from start. It returns their
// concatenation and the offset after them.
func (s *salvage) assignOffsets(batches []protocol.Batch, start int64) (data []byte, next int64) {
	next = start
	for _, b := range batches {
		b.SetBaseOffset(next)
		b.SetLeaderEpoch(s.leaderEpoch())
		data = append(data, b...)
		next++
	}
	return data, next
}

// appendAtLostRange appends batches, which may be empty, to the recovered segment that precedes a lost
// range.
func (s *salvage) appendAtLostRange(seg *segment, batches []byte) error {
	s.hasLostRange = true
	if err := seg.write(batches, false); err != nil {
		return err
	}
	if err := seg.indexAppended(batches, s.config.Load().IndexIntervalBytes); err != nil {
		return err
	}
	if err := s.updateProducers(seg, batches, s.clock.Now().UnixMilli()); err != nil {
		return err
	}
	seg.size.Add(int64(len(batches)))
	// The range may have had a producer's latest sequence numbers. An unknown producer can continue
	// with any. A producer with an open transaction is kept, so that it gets an error for a lost batch.
	s.producers.ForgetSequences()
	return s.epochs.AssignFrom(batches)
}

// reportStaleState reports damage that has cost no offsets, but whose effect is unknown.
func (s *salvage) reportStaleState() {
	c := s.corruption.first()
	hasUnknownEffect := c != nil && c.kind == staleState && !errors.Is(c.Cause, errEpoch)
	if s.hasLostRange || !hasUnknownEffect {
		return
	}
	loss := fmt.Sprintf("may have outdated records or wrong offsets from offset %d to %d", c.Offset, c.EndOffset-1)
	s.lossReports().write(c.Offset, loss, c.Cause)
}

// finish durably removes all evidence of the damage and of offsets beyond end, the log end offset.
// It prepares s.checkpoint for the next load.
func (s *salvage) finish(end int64) error {
	isRebuilt := func(offset int64) bool { return offset <= s.loaded.active().base }
	if err := s.snapshots().remove(s.onDisk.snapshots, isRebuilt); err != nil {
		return err
	}
	if err := s.epochs.Persist(end); err != nil {
		return err
	}
	for _, name := range []string{layout.HighWatermarkFile, layout.RecoveryPointFile, layout.CleanerFile} {
		if err := s.logDir().lowerCheckpointEntry(name, s.tp, end); err != nil {
			return err
		}
	}
	c := &s.checkpoint
	// recoverFrom has synced the unflushed segments, so the next load needs no recovery.
	c.cleanShutdown = true
	c.hasFinalLogStart = false // The log starts after lost first segments.
	c.recoveryPoint = end
	c.highWatermark = min(c.highWatermark, end)
	c.cleanedTo = min(c.cleanedTo, end)

	_ = writeCorruptionFile(s.fs, s.path().get(), nil /* ranges */) // It need not exist.
	if err := s.fs.SyncDir(s.path().get()); err != nil {
		return err
	}
	return s.removeManifest()
}
