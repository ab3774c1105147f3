package logstore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"minikafka/internal/lib/vfs"
	"minikafka/protocol"
)

// A damaged log of which no better copy exists is made valid while it is loaded (ADR 0052). Its segments are split at
// their corrupt bytes, which are set aside. Each range of lost offsets, or hole, is then reported and filled with a
// batch without records, as compaction leaves them. Consumers, coordinators and followers therefore need no special
// case, and no offset is reused. The manifest is deleted last, so that an interrupted salvage is repeated.

var errNoIntactRecords = errors.New("no segment has intact records with these offsets, and no other replica has them")

// salvage holds the state of one salvage.
type salvage struct {
	*logLoader
	failure      *CorruptError // The error of the load, or nil.
	damage       []Corruption
	end, holeEnd int64 // The end offsets of the log and of the last hole that was filled.
	// final is the producer state at the end of the log, from the newest snapshot and the intact batches after it.
	final *producerState
	// knowsAborts is true while the transaction indexes on disk are known to list every aborted transaction.
	knowsAborts bool
	// markerOwners holds the producer IDs in the headers of corrupt markers, by offset.
	markerOwners map[int64]int64
}

// assignedEnd returns the offset up to which the files of the log show that offsets were assigned.
func (l *logLoader) assignedEnd() int64 {
	c := l.checkpoint
	end := max(c.highWatermark, c.recoveryPoint)
	if lower := min(c.highWatermark, c.recoveryPoint); c.cleanShutdown && lower > 0 && l.replicas.IsSoleReplica {
		end = lower // They were equal, and have no checksum.
	}
	if m := l.expected; m != nil {
		end = max(end, m.Segments[len(m.Segments)-1].Base)
	}
	return slices.Max(slices.Concat(l.onDisk.snapshots, l.orphanedIndexBases, []int64{end}))
}

// salvage repairs a log whose load has found corrupt ranges, or has failed with loadErr because of its contents.
// The log must then be loaded again with l.checkpoint. It returns ErrDiskFull if there is no space for a split.
func (l *logLoader) salvage(loadErr error) error {
	s := &salvage{logLoader: l, knowsAborts: l.lostNoWrites(), markerOwners: map[int64]int64{}}
	_, epochStart := l.EpochStartAt(math.MaxInt64)
	s.end = max(l.assignedEnd(), epochStart)
	l.segmentList.Store(&l.loaded)
	first, err := s.locateDamage(loadErr)
	for i := len(l.loaded) - 1; i >= first && err == nil; i-- {
		s.knowsAborts = s.knowsAborts && l.onDisk.indexed[l.loaded[i].base]
		err = s.splitSegment(i)
	}
	if err != nil {
		return err
	}
	isEmpty := l.SizeBytes() == 0
	if err := s.recoverFrom(first); err != nil {
		return err
	}
	l.checkpoint.hasFinalLogStart = false // The log starts after lost first segments.
	if l.checkpoint.cleanShutdown, l.checkpoint.recoveryPoint = true, s.end; isEmpty {
		l.checkpoint.logStart = s.end
	}
	_ = writeCorruptionFile(l.fs, l.path().get(), nil) // It need not exist.
	return errors.Join(l.fs.SyncDir(l.path().get()), l.removeManifest())
}

// locateDamage returns the index of the first segment that is damaged or not flushed. It reports lost first segments.
func (s *salvage) locateDamage(loadErr error) (first int, err error) {
	from, base := int64(math.MaxInt64), s.loaded[0].base
	if m := s.expected; m != nil && m.LogStart < base {
		s.lossReports().reportRange(m.LogStart, base, errNoIntactRecords)
	}
	s.logStart.Store(max(s.checkpoint.logStart, base))
	if errors.As(loadErr, &s.failure) {
		from = s.failure.Offset
	} else if loadErr != nil {
		from = 0
	}
	if !s.checkpoint.cleanShutdown {
		from = min(from, s.checkpoint.recoveryPoint)
	}
	err = s.checkSegments() // A failed load may have ended before this step.
	for _, c := range s.corruption.list() {
		if c.EndOffset > base {
			s.damage, from = append(s.damage, c), min(from, c.Offset)
		}
	}
	return s.loaded.floor(from), err
}

// splitSegment removes the corrupt ranges of segment i. The batches after each of them become a new segment.
func (s *salvage) splitSegment(i int) error {
	seg, isLast := s.loaded[i], i == len(s.loaded)-1
	f, err := seg.log.acquire(false)
	if err != nil {
		return err
	}
	defer seg.log.release()
	v := segmentVerifier{segment: seg, endOffset: seg.base + math.MaxInt32 + 1}
	if !isLast {
		v.endOffset = s.loaded[i+1].base
	}
	if v.size, err = f.Size(); err != nil {
		return err
	}
	seg.size.Store(v.size) // A failed recovery may have changed it.
	r, err := v.verify(seg.base, math.MaxInt64)
	if e := s.failure; e != nil && e.Offset == r.gapStart && e.Position == r.last.position { // See verifyLogEnd.
		c := Corruption{Position: e.Position, endPosition: v.size, Offset: e.Offset, EndOffset: v.endOffset}
		r.corrupt = append(r.corrupt, c)
	}
	for _, c := range slices.Backward(r.corrupt) {
		// A file that ends within a batch may be an earlier version, like its transaction index.
		isCut := c.endPosition == v.size && errors.Is(c.Cause, errPartialBatch)
		s.onDisk.indexed[c.Offset] = s.onDisk.indexed[seg.base] && !isCut
		if err == nil {
			err = s.removeRange(f, i, c, isLast && c.endPosition == v.size)
		}
	}
	return cmp.Or(err, s.restoreEpochs(f, seg))
}

// restoreEpochs gives the batches of seg that have only a corrupt leader epoch the checkpointed one.
func (s *salvage) restoreEpochs(f vfs.File, seg *segment) error {
	hasEpoch := func(c Corruption) bool { return c.segment == seg && errors.Is(c.Cause, errEpoch) }
	if !slices.ContainsFunc(s.damage, hasEpoch) {
		return nil
	}
	seg.synced.Store(0)
	return seg.eachHeader(func(h *batchHeader) (err error) {
		if epoch := s.EpochAt(h.baseOffset); h.magic == 2 && epoch >= 0 && epoch != h.epoch {
			_, err = f.WriteAt(binary.BigEndian.AppendUint32(nil, uint32(epoch)), h.position+logOverhead)
		}
		return err
	})
}

// removeRange truncates segment i, whose file is f, at c. isTail is true if c ends the log.
func (s *salvage) removeRange(f vfs.File, i int, c Corruption, isTail bool) error {
	seg := s.loaded[i]
	s.salvageBytes = seg.size.Load() - c.Position
	if header := make(protocol.Batch, headerSize); readFull(f, header, c.Position) == nil && header.IsControl() {
		s.markerOwners[c.Offset] = header.ProducerID()
	}
	if size := seg.size.Load(); c.endPosition < size {
		rest := newSegment(s.files, s.path(), c.EndOffset, s.clock.Now(), s.config.Load())
		rest.size.Store(size - c.endPosition)
		path := rest.filePath(logSuffix)
		if err := s.copyAside(f, c.endPosition, size, path+cleanedSuffix); err != nil {
			return err
		}
		if err := errors.Join(s.fs.Rename(path+cleanedSuffix, path), s.fs.SyncDir(s.path().get())); err != nil {
			return err
		}
		s.loaded = slices.Insert(s.loaded, i+1, rest)
	}
	isZero, err := isZeroFilled(f, c.Position, c.endPosition)
	if err == nil && !isZero {
		if isTail && s.end <= c.Offset { // Only the batch itself shows how many offsets it had.
			h, _ := readHeaderAt(f, c.Position)
			s.end = c.Offset + max(h.lastOffset-h.baseOffset, 0) + 1
		}
		var path string
		if path, err = s.setAsidePath(c.Offset, setAsideSuffix, f.Name(), c.Position); err == nil {
			err = s.copyAside(f, c.Position, c.endPosition, path)
		}
	}
	if err != nil {
		return err
	}
	s.damage = append(s.damage, c)
	seg.size.Store(c.Position)
	seg.synced.Store(0)
	return errors.Join(f.Truncate(c.Position), f.Sync())
}

// recoverFrom fills the holes from segment first onward, and durably rebuilds all derived state.
func (s *salvage) recoverFrom(first int) (err error) {
	if s.replicas.IsCopy {
		s.end = 0 // A mirror copies its end again.
	}
	s.final, err = s.producersAt(math.MaxInt64)
	// An epoch that starts within a hole would make a follower diverge at the batch that fills it.
	err = cmp.Or(err, s.epochs.truncateFromEnd(s.loaded[first].base))
	s.producerStateOffset = -1
	for i := first; i < len(s.loaded) && err == nil; i++ {
		err = s.recoverAndFill(i)
	}
	if err != nil {
		return err
	}
	if c := s.corruption.first(); s.holeEnd == 0 && c != nil && c.kind == staleState && !errors.Is(c.Cause, errEpoch) {
		loss := fmt.Sprintf("may have outdated records or wrong offsets from offset %d to %d", c.Offset, c.EndOffset-1)
		s.lossReports().write(c.Offset, loss, c.Cause)
	}
	isRebuilt := func(offset int64) bool { return offset <= s.loaded.active().base }
	return errors.Join(s.snapshots().remove(s.onDisk.snapshots, isRebuilt), s.epochs.persist(s.end))
}

// recoverAndFill recovers segment i, and fills the hole after it. For the last segment, it sets s.end.
func (s *salvage) recoverAndFill(i int) error {
	seg := s.loaded[i]
	if err := s.recoverProducersTo(seg.base); err != nil {
		return err
	}
	start, _, err := s.recoverSegment(i)
	if err != nil {
		return err
	}
	isGapLoss := !s.checkpoint.compacted && !s.config.Load().CleanupCompact
	if seg == s.loaded.active() && start < s.end {
		next, err := s.createSegment(s.end)
		if err != nil {
			return err
		}
		s.loaded, isGapLoss = append(s.loaded, next), true
	}
	var batches []byte
	if seg != s.loaded.active() {
		end := s.loaded[i+1].base
		overlaps := func(c Corruption) bool { return c.Offset < end && c.EndOffset > start }
		if s.producerStateOffset = end; start < end && (isGapLoss || slices.ContainsFunc(s.damage, overlaps)) {
			batches = s.fillHole(start, end, seg.base+math.MaxInt32)
		}
	} else if s.end = start; !s.replicas.IsCopy {
		batches, s.end = s.endTransactions(start, math.MaxInt64) // Those for which their hole was too small.
	}
	if err := seg.write(batches, false); err != nil {
		return err
	}
	err = errors.Join(seg.indexAppended(batches, s.config.Load().IndexIntervalBytes), s.updateProducers(seg, batches))
	seg.size.Add(int64(len(batches)))
	// The hole may have had a producer's latest sequence numbers. An unknown producer can continue with any.
	s.producers.removeEntries(func(p *producerEntry) bool { return start < s.holeEnd && p.TxnFirstOffset < 0 })
	return errors.Join(err, s.epochs.assignFrom(batches), seg.finalize(true))
}

// fillHole reports the offsets [start, end) as lost, and returns the batches that replace them up to maxOffset.
func (s *salvage) fillHole(start, end, maxOffset int64) []byte {
	if end > s.logStart.Load() {
		s.lossReports().reportRange(max(start, s.logStart.Load()), end, errNoIntactRecords)
	}
	s.holeEnd, s.knowsAborts = end, s.knowsAborts && s.onDisk.indexed[start]
	batches, next := s.endTransactions(start, end)
	if last := min(end-1, maxOffset); next <= last {
		o := protocol.NoProducer()
		o.BaseOffset, o.LeaderEpoch = next, max(s.LatestEpoch(), 0)
		var builder protocol.Builder
		builder.Reset(o)
		empty, _ := builder.AppendTo(nil) // An uncompressed header cannot fail.
		binary.BigEndian.PutUint32(empty[lastOffsetDeltaPosition:], uint32(last-next))
		protocol.Batch(empty).SetCRC()
		batches = append(batches, empty...)
	}
	return batches
}

// endTransactions returns markers with offsets in [start, end) for the transactions whose own marker may be lost, and
// the offset after them. Such a transaction would otherwise hang, or share the outcome of its producer's next one. It
// is committed only if it is known to have ended without an abort.
func (s *salvage) endTransactions(start, end int64) (batches []byte, next int64) {
	var aborted, ended, others []protocol.Batch // Ordered by evidence, because the hole may be too small for all.
	owner, hasOwner := s.markerOwners[start]
	// Only a snapshot at the end of the hole shows whether a transaction has ended in it.
	atEnd := newProducerState(s.config.Load().ProducerIDExpiration)
	snapshot, err := s.rebuildProducerState(atEnd, s.segments(), s.onDisk.snapshots, end)
	aborts := slices.Concat(slices.Collect(maps.Values(s.onDisk.txns))...)
	hasLaterSnapshot := slices.ContainsFunc(s.onDisk.snapshots, func(offset int64) bool { return offset >= s.holeEnd })
	for _, txn := range s.producers.open {
		// A transaction that starts later is the producer's next one. An earlier hole can hide the real start.
		isSame := func(t txnMetadata) bool { return t.ProducerID == txn.ProducerID && t.FirstOffset <= txn.FirstOffset }
		staysOpen, isOpenAtEnd := slices.ContainsFunc(s.final.open, isSame), slices.ContainsFunc(atEnd.open, isSame)
		abort := slices.IndexFunc(aborts, func(e txnIndexEntry) bool {
			return e.ProducerID == txn.ProducerID && e.FirstOffset < start && e.LastOffset > txn.FirstOffset
		})
		hasEnded := hasOwner && owner == txn.ProducerID || err == nil && !isOpenAtEnd
		p, m := s.producers.byID[txn.ProducerID], protocol.Marker{Commit: s.knowsAborts && abort < 0 && !staysOpen}
		switch marker := protocol.AppendMarker(nil, p.ProducerID, p.Epoch, m, p.LastTimestamp); {
		case txn.FirstOffset >= s.holeEnd, staysOpen && hasLaterSnapshot: // The coordinator ends it.
		case isOpenAtEnd && snapshot == end && err == nil: // Its marker follows the hole.
		case abort < 0 && hasEnded:
			ended = append(ended, marker)
		case abort < 0:
			others = append(others, marker)
		case aborts[abort].LastOffset < end:
			aborted = append(aborted, marker)
		}
	}
	markers := slices.Concat(aborted, ended, others)
	for next = start; next < end && len(markers) > 0; next, markers = next+1, markers[1:] {
		markers[0].SetBaseOffset(next)
		markers[0].SetLeaderEpoch(max(s.LatestEpoch(), 0))
		batches = append(batches, markers[0]...)
	}
	return batches, next
}
