package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore"
	"minikafka/protocol"
)

// scanLog reads the metadata log without modifying it and calls visit for each batch at or after
// offset from. Invalid data at the very end is a torn write: it is reported as torn and left for
// log recovery to truncate. Invalid data followed by a valid batch is an error, because truncation
// would lose committed records.
func scanLog(
	fsys vfs.FS, dir string, from int64, visit func(protocol.Batch) error,
) (start, end int64, torn bool, err error) {
	s := segmentScan{fsys: fsys, dir: dir, from: from, visit: visit}
	start, err = s.run()
	return start, s.end, s.corruption != nil, err
}

func segmentPath(dir string, base int64) string {
	return filepath.Join(dir, fmt.Sprintf("%020d.log", base))
}

// run scans all segments and returns the log start offset.
func (s *segmentScan) run() (start int64, err error) {
	bases, err := segmentBaseOffsets(s.fsys, s.dir)
	s.end = s.from
	if err != nil || len(bases) == 0 {
		return s.from, err
	}
	s.unsyncedOffset, err = readUnsyncedOffset(s.fsys, s.dir)
	if err != nil {
		return 0, err
	}
	start = bases[0]
	s.end = bases[0]

	for i, base := range bases {
		if i+1 < len(bases) && bases[i+1] <= s.from {
			s.end = bases[i+1] // The snapshot covers the entire segment.
			continue
		}
		hasGap := i > 0 && base != s.end
		if hasGap && s.corruption == nil {
			s.corruption = fmt.Errorf("%w: segment %020d does not follow offset %d", protocol.ErrCorrupt, base, s.end)
		}
		if err := s.scanSegment(base); err != nil {
			return 0, err
		}
	}
	return start, nil
}

func segmentBaseOffsets(fsys vfs.FS, dir string) (bases []int64, err error) {
	entries, err := fsys.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("listing %s: %w", dir, err)
	}
	for _, e := range entries {
		if base, suffix, ok := logstore.SegmentFile(e.Name()); ok && suffix == ".log" {
			bases = append(bases, base)
		}
	}
	return bases, nil
}

// segmentScan scans segments in offset order. After the first invalid batch it only searches for a
// later valid batch.
type segmentScan struct {
	fsys vfs.FS
	dir  string
	from int64
	end  int64 // offset after the last valid batch
	// corruption describes the invalid data that follows the last valid batch, or is nil.
	corruption error
	visit      func(protocol.Batch) error
	// lastSegment and lastPosition are the base offset and file position at which the valid
	// batches end.
	lastSegment, lastPosition int64
	// unsyncedOffset is the offset from which any invalid batch counts as a torn write.
	unsyncedOffset int64
}

// scanSegment scans the batches of one segment, unless the scan has already found invalid data. It
// returns an error if a valid batch follows invalid data below unsyncedOffset.
func (s *segmentScan) scanSegment(base int64) error {
	path := segmentPath(s.dir, base)
	f, err := s.fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return fmt.Errorf("reading the metadata log: %w", err)
	}
	defer func() { _ = f.Close() }() // opened read-only

	// position is the file position of the first invalid batch, or -1 if that batch is in an
	// earlier segment.
	position := int64(-1)
	if s.corruption == nil {
		position, err = s.scanBatches(f)
		s.lastSegment = base
		s.lastPosition = position
	}
	if err != nil {
		return fmt.Errorf("scanning %s, position %d: %w", path, position, err)
	}
	if s.corruption == nil || s.end >= s.unsyncedOffset {
		return nil
	}

	validFollows, err := logstore.ValidBatchAfter(f, position, s.end)
	if err != nil {
		return fmt.Errorf("scanning %s, position %d: %w", path, position, err)
	}
	if validFollows {
		return fmt.Errorf("the metadata log is corrupt: %s, position %d, offset %d: %w. A valid batch "+
			"follows, so truncation would lose committed records and the log was left unchanged: restore %s "+
			"from a backup, or see docs/operations/recovery.md", path, position, s.end, s.corruption, s.dir)
	}
	return nil
}

// scanBatches visits the valid batches of a segment file and returns the position after the last
// one. Invalid data that a torn write could explain sets s.corruption and is not an error.
func (s *segmentScan) scanBatches(f vfs.File) (position int64, err error) {
	size, err := f.Size()
	if err != nil {
		return 0, err
	}
	read, err := logstore.InspectBatches(f, 0, size, func(b logstore.InspectedBatch) error {
		_, s.corruption = checkBatch(b.Bytes)
		if s.corruption == nil && b.BaseOffset < s.end {
			s.corruption = fmt.Errorf("%w: out-of-order offset %d after %d", protocol.ErrCorrupt, b.BaseOffset, s.end-1)
		}
		if s.corruption != nil {
			return s.corruption
		}
		if b.BaseOffset > s.end { // The checksum is valid, so this is not a torn write.
			return fmt.Errorf("%w: offset %d follows offset %d", protocol.ErrCorrupt, b.BaseOffset, s.end-1)
		}
		if b.LastOffset >= s.from {
			if err := s.visit(b.Batch); err != nil {
				return err
			}
		}
		s.end = b.LastOffset + 1
		position = b.Position + b.Size
		return nil
	})

	switch {
	case s.corruption != nil:
		err = nil // already recorded in s.corruption
	case err == nil && read < size:
		s.corruption = fmt.Errorf("%w: incomplete batch", protocol.ErrCorrupt)
	}
	return position, err
}

// splitAt copies the batches from offset on into a new segment, unless one starts there, and
// returns the paths of the earlier segments. The scan must have found corruption below offset. It
// returns nil if the batch at offset is lost.
func (s *segmentScan) splitAt(offset int64) (earlier []string, err error) {
	bases, err := segmentBaseOffsets(s.fsys, s.dir)
	if err != nil {
		return nil, err
	}
	numEarlier, isSplit := slices.BinarySearch(bases, offset)
	for _, base := range bases[:numEarlier] {
		earlier = append(earlier, segmentPath(s.dir, base))
	}
	if isSplit || numEarlier == 0 {
		return earlier, nil
	}

	// Find the first valid batch at or after offset in the segment that contains that offset.
	tail, err := s.fsys.ReadFile(earlier[numEarlier-1])
	if err != nil {
		return nil, err
	}
	if s.lastSegment == bases[numEarlier-1] {
		// Skip the corrupt batch, which may have a valid checksum and any base offset.
		tail = tail[min(int(s.lastPosition)+1, len(tail)):]
	}
	for len(tail) > 0 {
		b, _ := checkBatch(tail) // b is nil if no valid batch starts at this byte.
		if b != nil && b.BaseOffset() >= offset {
			break
		}
		tail = tail[max(len(b), 1):]
	}

	// An empty tail is the end of the log, unless a later segment exists.
	hasGap := numEarlier < len(bases)
	if len(tail) > 0 {
		hasGap = protocol.Batch(tail).BaseOffset() > offset
	}
	if hasGap {
		return nil, nil
	}
	return earlier, logstore.WriteAtomic(s.fsys, segmentPath(s.dir, offset), tail)
}
