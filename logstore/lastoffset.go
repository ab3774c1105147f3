package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
)

// No checksum covers a base offset, and no later batch confirms that of the last batch. An offset gap before
// that batch is therefore either damage, or was copied from a compacted log by a follower or a mirror. A
// checkpoint is always at the end of a batch, so one that lies within the gap or the batch proves damage.

// raisedOffsetError describes a last batch whose base offset was raised from a known value.
type raisedOffsetError struct {
	segment     *segment
	position    int64
	found, want int64
}

func (e *raisedOffsetError) Error() string {
	return fmt.Sprintf("the last batch of %s has the base offset %d instead of %d",
		e.segment.filePath(logSuffix), e.found, e.want)
}

// verifyLogEnd checks the base offset of the last batch after loading, unless a checkpoint covers the log end
// offset. It returns a *CorruptError if the batch must be replaced from or compared with other replicas, and a
// *raisedOffsetError if there are none and the checkpoints determine the offset.
func (l *logLoader) verifyLogEnd() error {
	s, end := l.loaded.active(), l.leo.Load()
	checkpointed := max(l.checkpoint.highWatermark, l.checkpoint.recoveryPoint)
	if l.scheduler == nil || s.size.Load() == 0 || end <= checkpointed {
		return nil
	}
	v := segmentVerifier{segment: s, size: s.size.Load(), endOffset: end}
	r, err := v.verify(end-1, math.MaxInt64)
	if err != nil || r.gapStart < 0 || r.last.magic != 2 {
		return err
	}
	config := l.config.Load()
	// With this base offset, the log would end at the checkpoint. A second source must confirm it: the end of
	// the previous batch, or both checkpoints of a clean shutdown.
	want := r.last.baseOffset - (end - checkpointed)
	isEndKnown := l.checkpoint.cleanShutdown && l.checkpoint.highWatermark == l.checkpoint.recoveryPoint
	wasRaised := want == r.gapStart || want > r.gapStart && isEndKnown
	neverCompacted := !l.checkpoint.compacted && !config.CleanupCompact
	isSuspect := r.last.position > 0 && neverCompacted
	isSole := !config.IsReplicated && !config.HasCompletePeer
	switch {
	case config.HasCompletePeer && (wasRaised || isSuspect && l.lostNoWrites()),
		config.IsReplicated && wasRaised && l.lostNoWrites():
		// As the leader, this replica would serve the batch at its wrong offset and replicate it.
		return &CorruptError{
			File: s.filePath(logSuffix), Position: r.last.position, Offset: r.gapStart, Cause: errInvalidBatch,
			Reason: fmt.Sprintf("the last batch has the unexpected base offset %d", r.last.baseOffset),
		}
	case isSole && wasRaised && (isEndKnown || !config.IsCopy): // A mirror may have truncated since its checkpoint.
		return &raisedOffsetError{segment: s, position: r.last.position, found: r.last.baseOffset, want: want}
	case isSole && neverCompacted && !config.IsCopy:
		// No peer can confirm the offset, so the range includes the batch, and reads end before it.
		gap := newOffsetGap(s, r.gapStart, end)
		gap.Position = r.last.position
		gap.endPosition = r.last.position
		l.recordCorruption(0, gap)
	case isSuspect:
		l.recordCorruption(0, newOffsetGap(s, r.gapStart, r.last.baseOffset))
	}
	l.unconfirmedTail = [2]int64{r.gapStart, end}
	return nil
}

// restoreBaseOffset durably corrects the batch in a log whose files are closed. The offset index is deleted
// first, so that the next load rebuilds everything that was derived from the wrong offset.
func (l *Log) restoreBaseOffset(e *raisedOffsetError) error {
	if err := l.fs.Remove(e.segment.filePath(indexSuffix)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := l.fs.SyncDir(l.path().get()); err != nil {
		return err
	}
	f, err := l.fs.OpenFile(e.segment.filePath(logSuffix), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(binary.BigEndian.AppendUint64(nil, uint64(e.want)), e.position)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	l.logger.Warn("repaired a corrupt base offset from the checkpoints; check the disk", "error", e)
	l.scheduler.store.integrity.corruptions.Add(1)
	l.scheduler.store.integrity.repairs.Add(1)
	return nil
}

// UnconfirmedTail returns the offsets from the start of an offset gap to the end of the last batch, if
// that batch followed the gap when the log was loaded and no checkpoint confirmed its offset. Otherwise
// the range is empty.
func (l *Log) UnconfirmedTail() (start, end int64) { return l.unconfirmedTail[0], l.unconfirmedTail[1] }
