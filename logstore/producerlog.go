package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"time"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/producers"
	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// This file connects the producer state machine to the log: validation before an append,
// transaction indexing after it, snapshots, and rebuilding at load time.

// CheckProducers validates batches against the producer state without appending them. The result is
// valid until the next append, so the caller must be the log's only writer.
func (l *Log) CheckProducers(opts AppendOptions, batches []byte) error {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	_, _, err := l.producers.CheckBatches(batches, opts)
	return err
}

// VerificationPoint returns the number of transaction markers applied so far, which the caller
// records before it asks the coordinator to verify a transaction (KIP-890). ongoing reports that
// the producer already has an open transaction with this epoch, so no verification is needed. It
// returns ErrProducerEpoch for a stale epoch.
func (l *Log) VerificationPoint(producerID int64, epoch int16) (since int64, ongoing bool, err error) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.producers.VerificationPoint(producerID, epoch)
}

// updateProducers applies newly written batches to the producer state. nowMs is AppendOptions.NowMs.
func (l *Log) updateProducers(s *segment, rest []byte, nowMs int64) error {
	for len(rest) > 0 {
		h, err := segmentfile.ParseHeader(rest, 0)
		if err != nil {
			return err
		}
		b := protocol.Batch(rest[:h.Size])
		rest = rest[h.Size:]
		if h.Magic != 2 || !b.HasProducerID() {
			continue
		}
		if nowMs == 0 {
			nowMs = l.clock.Now().UnixMilli()
		}
		if l.producers.RecordWrite(h.LastOffset+1, nowMs) {
			l.manifest.current.Store(false)
		}
		if err := l.applyBatch(s, b); err != nil {
			return err
		}
	}
	return nil
}

// applyBatch applies a batch to the producer state and the segment's transaction index.
func (l *Log) applyBatch(s *segment, b protocol.Batch) error {
	if e, aborted := l.producers.Apply(b); aborted {
		if err := l.ensureTxnIndex(s); err != nil {
			return err
		}
		s.indexMu.Lock()
		first := len(s.txnIndex.Entries()) == 0
		err := s.txnIndex.Append(e)
		s.indexMu.Unlock()
		if err != nil {
			return err
		}
		l.manifest.current.Store(false)
		if first { // The first entry creates the index file.
			l.dirDirty.Store(true)
		}
	}
	if b.IsTransactional() { // Transaction markers are also transactional batches.
		l.publishUnstableTxns()
	}
	return nil
}

// publishUnstableTxns publishes the transactions that determine the last stable offset. The caller
// must hold appendMu.
func (l *Log) publishUnstableTxns() {
	old := l.unstable.Load()
	next := l.producers.NextUnstableTxns(old, l.highWatermark.Load(), l.clock)
	if next != old {
		l.unstable.Store(next)
	}
}

// OldestTxnAge returns for how long the earliest open transaction has been the earliest, since the log
// was loaded, or 0 if none is open. It uses the broker's clock, because clients choose the timestamps
// of their records. It does not block.
func (l *Log) OldestTxnAge() time.Duration {
	if since, ok := l.unstable.Load().OpenSince(); ok {
		return l.clock.Now().Sub(since)
	}
	return 0
}

// SetHighWatermark sets the high watermark, which is used by retention, compaction, checkpoints and
// the last stable offset. It is capped at the log end offset, because a follower may lag the
// leader's high watermark. The call blocks only during a truncation.
func (l *Log) SetHighWatermark(hw int64) {
	truncationSeq := l.truncationSeq.Load()
	l.highWatermark.Store(min(hw, l.leo.Load()))
	truncated := truncationSeq%2 == 1 || l.truncationSeq.Load() != truncationSeq
	if !truncated {
		return
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.highWatermark.Store(min(l.highWatermark.Load(), l.leo.Load()))
}

// LastStableOffset returns the minimum of the high watermark and the first unstable offset.
func (l *Log) LastStableOffset() int64 {
	// Load the high watermark first: transactions below it can be pruned concurrently.
	hw := l.highWatermark.Load()
	return min(hw, max(l.unstable.Load().FirstUnstableOffset(hw), l.logStart.Load()))
}

// ProducerCount returns the number of active producers. It does not wait for appends.
func (l *Log) ProducerCount() int { return l.producers.Count() }

// ActiveProducers returns the state of all active producers, sorted by producer ID.
func (l *Log) ActiveProducers() []ActiveProducer {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.producers.ActiveProducers()
}

// snapshotFiles accesses the producer snapshots in a partition directory. It has no mutable state.
type snapshotFiles struct {
	fs  vfs.FS
	dir string
}

func (l *Log) snapshots() snapshotFiles { return snapshotFiles{l.fs, l.path().get()} }

func (f snapshotFiles) path(offset int64) string {
	return filepath.Join(f.dir, layout.SegmentFileName(offset, layout.SnapshotSuffix))
}

// read returns the contents of a snapshot. An unreadable one counts as corrupt, because the log can replace it.
func (f snapshotFiles) read(offset int64) ([]byte, error) {
	data, err := f.fs.ReadFile(f.path(offset))
	if vfs.IsUnreadable(err) {
		return nil, fmt.Errorf("%w: %w", producers.ErrCorruptSnapshot, err)
	}
	return data, err
}

// snapshotProducers writes a producer snapshot for offset, the log end offset. It does not sync: a
// torn snapshot fails its checksum, and recovery uses the previous one.
func (l *Log) snapshotProducers(offset int64) error {
	if offset == l.lastSnapshot {
		return nil
	}
	if err := layout.WriteInPlace(l.fs, l.snapshots().path(offset), l.producers.EncodeSnapshot(), false); err != nil {
		return err
	}
	l.lastSnapshot = offset
	return nil
}

// snapshotProducersAtEnd writes the snapshot that spares the next load a replay. The caller must hold appendMu.
func (l *Log) snapshotProducersAtEnd() error {
	end := l.leo.Load()
	if end == l.segments()[0].base && l.producers.Count() == 0 {
		return nil
	}
	if err := l.snapshotProducers(end); err != nil {
		return l.handleIOError("writing a producer snapshot of", err)
	}
	return nil
}

// syncProducerSnapshot makes the snapshot at a segment's base offset durable. It must precede the removal of earlier
// batches, without which a replay cannot replace the snapshot. On a full disk, the removal is more urgent.
func (l *Log) syncProducerSnapshot(base int64) error {
	if l.producers.Count() == 0 || l.env.standalone || l.DirFull() {
		return nil
	}
	fsys := l.env.retry.FS // It does not wait for space.
	err := layout.SyncFile(fsys, l.snapshots().path(base))
	if err == nil && l.dirDirty.Load() {
		err = fsys.SyncDir(l.path().get())
	}
	if err != nil && !isExhaustion(err) {
		return l.handleIOError("flushing a producer snapshot of", err)
	}
	return nil
}

// list returns the offsets of the producer snapshot files in ascending order.
func (f snapshotFiles) list() ([]int64, error) {
	entries, err := f.fs.ReadDir(f.dir)
	if err != nil {
		return nil, err
	}
	var offsets []int64
	for _, e := range entries {
		if offset, suffix, ok := layout.ParseSegmentFileName(e.Name()); ok && suffix == layout.SnapshotSuffix {
			offsets = append(offsets, offset)
		}
	}
	// The offsets are sorted, because ReadDir sorts by name and names are zero-padded.
	return offsets, nil
}

// remove deletes the snapshots at offsets, except those for which keep, which may be nil, returns true.
func (f snapshotFiles) remove(offsets []int64, keep func(offset int64) bool) error {
	for _, offset := range offsets {
		if keep != nil && keep(offset) {
			continue
		}
		if err := f.fs.Remove(f.path(offset)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// restoreProducers rebuilds the log's producer state as of offset. offsets lists the available
// snapshots.
func (l *Log) restoreProducers(segments segmentList, offsets []int64, offset int64) error {
	snapshotOffset, err := l.rebuildProducerState(l.producers, segments, offsets, offset)
	if snapshotOffset >= 0 {
		l.lastSnapshot = snapshotOffset
	}
	if err != nil {
		return err
	}
	return l.verifyReplayed(segments, max(snapshotOffset, l.logStart.Load()), offset)
}

// rebuildProducerState rebuilds state as of offset by loading the newest valid snapshot at or below
// it and replaying later batches. It returns the snapshot's offset, or -1 if none was used.
// It skips a snapshot that has just been deleted, and deletes one that is corrupt. Without a snapshot,
// it replays all segments.
//
// Unlike Kafka, it uses the snapshots and batches below the log start offset, unless those batches are damaged. A
// producer may still retry a batch that is deleted. Retention may also have left only a producer's marker, from which
// the replay would conclude that its next sequence number is 0.
func (l *Log) rebuildProducerState(
	state *producers.State, segments segmentList, offsets []int64, offset int64,
) (snapshot int64, err error) {
	start := l.logStart.Load()
	from, snapshot, err := l.restoreSnapshot(state, offsets, min(segments[0].base, start), offset)
	if err == nil && !areIntact(segments, from, min(start, offset)) {
		from, snapshot, err = l.restoreSnapshot(state, offsets, start, offset)
	}
	if err != nil {
		return -1, err
	}
	for _, s := range segments[segments.floor(from):] {
		if from >= offset || s.base >= offset {
			break
		}
		if err := s.eachProducerBatch(from, offset, func(b protocol.Batch) { state.Apply(b) }); err != nil {
			return snapshot, err
		}
	}
	return snapshot, nil
}

// areIntact reports whether the batches in [from, to) are readable and valid. An offset gap after a segment counts as
// damage: a replay that misses a marker would leave its transaction open forever.
func areIntact(segments segmentList, from, to int64) bool {
	if from >= to {
		return true
	}
	next := from
	for _, s := range segments.startingAt(from).below(to) {
		hasKnownCorruption := s.deletedCorruption.Load() != nil // The verifier would skip it.
		if hasKnownCorruption || s.base > next {
			return false
		}
		v := segmentVerifier{segment: s, size: s.size.Load(), endOffset: math.MaxInt64}
		r, err := v.verify(from, math.MaxInt64)
		hasCorruptBatch := len(r.corrupt) > 0 && r.corrupt[0].Offset < to
		if err != nil || hasCorruptBatch {
			return false
		}
		next = r.next
	}
	return next >= to
}

// restoreSnapshot replaces state with the newest valid snapshot in [start, offset], and returns the offset at which
// the replay begins. Without such a snapshot, that is start, the state is empty, and snapshot is -1.
func (l *Log) restoreSnapshot(
	state *producers.State, offsets []int64, start, offset int64,
) (from, snapshot int64, err error) {
	state.Reset()
	nowMs := l.producerExpiryTimeMs()
	for _, snapshotOffset := range slices.Backward(offsets) {
		if snapshotOffset > offset || snapshotOffset < start {
			continue
		}
		data, err := l.snapshots().read(snapshotOffset)
		if err == nil {
			err = state.Restore(data, nowMs)
		}
		if err == nil {
			return snapshotOffset, snapshotOffset, nil
		}
		if errors.Is(err, fs.ErrNotExist) {
			continue // Retention or compaction has deleted it since it was listed.
		}
		if !errors.Is(err, producers.ErrCorruptSnapshot) {
			return 0, -1, err
		}
		logInvalidSnapshot(l.logger, snapshotOffset, data, err)
		if err := l.fs.Remove(l.snapshots().path(snapshotOffset)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, -1, err
		}
	}
	return start, -1, nil
}

// logInvalidSnapshot logs the deletion of a snapshot whose contents, data, could not be read or parsed.
func logInvalidSnapshot(logger *slog.Logger, offset int64, data []byte, err error) {
	if len(data) == 0 && !vfs.IsUnreadable(err) { // The process was killed between creating and writing the file.
		logger.Info("deleting empty producer snapshot; rebuilding producer state from the log", "snapshot", offset)
	} else {
		logger.Warn("deleting corrupt producer snapshot", "snapshot", offset, "error", err)
	}
}

// reloadProducers rebuilds producer state after a truncation and deletes snapshots beyond the log
// end offset.
func (l *Log) reloadProducers() error {
	defer l.publishUnstableTxns()
	end := l.leo.Load()
	l.producers.TruncateWriteTimes(end)
	offsets, err := l.snapshots().list()
	if err != nil {
		return err
	}
	if err := l.snapshots().remove(offsets, func(offset int64) bool { return offset <= end }); err != nil {
		return err
	}
	if n := len(offsets); n > 0 && offsets[n-1] > end {
		// Deleted snapshots must not reappear after their offsets are reused.
		if err := l.fs.SyncDir(l.path().get()); err != nil {
			return err
		}
	}
	l.lastSnapshot = -1
	return l.restoreProducers(l.segments(), offsets, end)
}

// clearProducers deletes all producer state and snapshots after a full truncation.
func (l *Log) clearProducers() error {
	offsets, err := l.snapshots().list()
	if err == nil {
		err = l.snapshots().remove(offsets, nil)
	}
	if err != nil {
		return l.handleIOError("clearing the producer state of", err)
	}
	l.lastSnapshot = -1
	l.producers.Reset()
	l.producers.TruncateWriteTimes(0)
	l.publishUnstableTxns()
	return nil
}

// producerExpiryTimeMs returns the time by which the producers of a snapshot expire. It is 0, at which
// none has expired, while the clock is not trusted.
func (l *Log) producerExpiryTimeMs() int64 {
	if !l.env.isClockTrusted() {
		return 0
	}
	return l.clock.Now().UnixMilli()
}
