package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"minikafka/internal/lib/vfs"
	"minikafka/protocol"
)

// Repair overwrites the first corrupt range with the same batches from another replica. batches
// must have been fetched at the range's offset. All other bytes stay in place, so a repair that is
// interrupted, or that depends on a replica which is corrupt elsewhere, loses nothing. A suspected
// offset gap is accepted if the other replica has no records in it either.
//
// repairable is false if the log must be replaced instead: records are missing, or the other
// replica's batches differ because of compaction or divergence. After an error, or if batches is
// empty, the caller must retry.
func (l *Log) Repair(batches []byte) (repairable bool, err error) {
	l.flushMu.Lock() // Exclude truncation, retention and segment swaps.
	defer l.flushMu.Unlock()
	if err := l.checkOnline(); err != nil {
		return true, err
	}
	ranges := l.corruption.list()
	segments := l.segments()
	if len(ranges) == 0 {
		return true, nil
	}
	c := ranges[0]
	if c.kind == suspectedGap {
		return l.compareGap(c, batches)
	}
	i := slices.Index(segments, c.segment)
	if i < 0 || c.truncationSeq != l.truncationSeq.Load() ||
		slices.ContainsFunc(ranges, func(c Corruption) bool { return !c.isRepairable() }) {
		return false, nil
	}
	if _, _, err := protocol.NextBatch(batches); errors.Is(err, protocol.ErrShortBatch) {
		return true, nil
	}
	written, err := l.overwriteRange(&c, batches)
	if err != nil || written == 0 {
		return err != nil, err
	}
	// Verifying up to the old end finds the remainder of a range that exceeds one fetch.
	v := segmentVerifier{segment: c.segment, epochs: l.epochs.entries()}
	if v.size, v.endOffset = l.visibleBounds(c.segment); i+1 < len(segments) {
		v.endOffset = segments[i+1].base
	}
	r, err := v.verify(c.Offset, c.endPosition-c.Position)
	if err != nil {
		return true, l.handleReadError(err)
	}
	if slices.ContainsFunc(r.corrupt, func(left Corruption) bool {
		return left.Position < c.Position+written && left.endPosition > c.Position
	}) {
		return false, nil
	}
	l.logger.Info("repaired corrupt records from another replica",
		"file", c.File, "position", c.Position, "offset", c.Offset, "bytes", written)
	l.env.integrity.repairs.Add(1)
	l.updateCorruption(func(ranges []Corruption) []Corruption { return c.replaceIn(ranges, r.corrupt) })
	return true, nil
}

// compareGap accepts a suspected gap if batches, which another replica returned for its first
// offset, start after it. Otherwise that replica has records that this log lacks.
func (l *Log) compareGap(gap Corruption, batches []byte) (repairable bool, err error) {
	b, _, err := protocol.NextBatch(batches)
	switch {
	case errors.Is(err, protocol.ErrShortBatch):
		return true, nil
	case err != nil:
		return true, err
	case b.Magic() != 2 || b.BaseOffset() < gap.EndOffset:
		return false, nil
	}
	l.logger.Info("accepting an offset gap that the leader has too", "offset", gap.Offset, "endOffset", gap.EndOffset)
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return true, l.acceptGapsLocked(func(c Corruption) bool { return isSameRange(c, gap) })
}

// replaceIn replaces the repaired range c in ranges by the corruption that remains in or next to it.
func (c *Corruption) replaceIn(ranges, remaining []Corruption) []Corruption {
	isRepaired := func(r Corruption) bool { return r.segment == c.segment && r.Position == c.Position }
	ranges = slices.DeleteFunc(ranges, isRepaired)
	for _, r := range remaining {
		if r.truncationSeq = c.truncationSeq; !slices.ContainsFunc(ranges, r.isCoveredBy) {
			ranges = append(ranges, r)
		}
	}
	return ranges
}

// overwriteRange writes and syncs the batches that belong in c, and returns their size.
func (l *Log) overwriteRange(c *Corruption, batches []byte) (written int64, err error) {
	f, err := c.segment.log.acquire(false)
	if err != nil {
		return 0, l.handleReadError(err)
	}
	defer c.segment.log.release()
	patch, err := l.selectReplacements(f, c, batches)
	if err != nil || len(patch) == 0 {
		return 0, err
	}
	if _, err = f.WriteAt(patch, c.Position); err == nil {
		err = f.Sync()
	}
	if err != nil {
		return 0, l.handleIOError("repairing", err)
	}
	return int64(len(patch)), nil
}

// selectReplacements returns the fetched batches that replace the start of c.
func (l *Log) selectReplacements(f vfs.File, c *Corruption, batches []byte) (patch []byte, err error) {
	compacted := l.cleanedTo.Load() >= 0 || l.config.Load().CleanupCompact
	for next := c.Offset; c.Position+int64(len(patch)) < c.endPosition; {
		h, err := parseHeader(batches, c.Position+int64(len(patch)))
		if errors.Is(err, errPartialBatch) || err == nil && h.size > int64(len(batches)) {
			break
		}
		if err != nil || !checksumOK(batches[:h.size]) {
			return nil, fmt.Errorf("%w: the other replica sent an invalid batch after offset %d",
				protocol.ErrCorrupt, next-1)
		}
		b := batches[:h.size]
		batches = batches[h.size:]
		// Equal offsets and leader epochs imply equal records (KIP-101).
		epoch := l.EpochAt(h.baseOffset)
		matches := h.baseOffset >= next && h.lastOffset < c.EndOffset && h.endPosition() <= c.endPosition &&
			(epoch < 0 || epoch == h.epoch)
		switch {
		case !compacted && (!matches || h.baseOffset != next):
			return patch, nil
		case compacted && (!matches || !isSameBatch(f, h.position, b)):
			// The other replica may still have records that compaction removed here. Copying them
			// could restore a key whose tombstone has expired.
			continue
		}
		patch = append(patch, b...)
		next = h.lastOffset + 1
	}
	return patch, nil
}

// isSameBatch reports whether the corrupt batch at position is a copy of b: its checksum or the
// checksummed bytes are equal.
func isSameBatch(f vfs.File, position int64, b []byte) bool {
	local := make([]byte, len(b))
	if readFull(f, local, position) != nil {
		return false
	}
	return bytes.Equal(local[crcPosition:crcDataPosition], b[crcPosition:crcDataPosition]) ||
		bytes.Equal(local[crcDataPosition:], b[crcDataPosition:])
}

// OlderThanDeleteRetention reports whether a compacted log's newest record is so old that another
// replica may have both received and removed a later tombstone. It is false for an empty log.
func (l *Log) OlderThanDeleteRetention() (bool, error) {
	config := l.config.Load()
	if !config.CleanupCompact {
		return false, nil
	}
	limit := l.clock.Now().Add(-config.DeleteRetentionMs)
	for _, s := range slices.Backward(l.segments()) {
		if s.size.Load() == 0 {
			continue
		}
		// Producers can set future timestamps, and restoring a backup can reset the file's.
		info, err := l.fs.Stat(s.filePath(logSuffix))
		if err == nil && l.toClockTime(info.ModTime().UnixMilli()) < limit.UnixMilli() {
			return true, nil
		}
		return l.isSegmentOlderThan(s, limit)
	}
	return false, nil
}

// HasCompactedRecords reports whether compaction removed records from batches, which were fetched
// at offset.
func HasCompactedRecords(batches []byte, offset int64) bool {
	for {
		b, rest, err := protocol.NextBatch(batches)
		if err != nil || b.Magic() != 2 {
			return false
		}
		if b.BaseOffset() > offset || b.Count() <= b.LastOffsetDelta() {
			return true
		}
		batches, offset = rest, b.NextOffset()
	}
}
