package logstore

// A consumer's checksum does not cover base offsets, and startup does not read records. The bytes
// that a segment had when it was loaded are therefore verified when they are first read, and then
// sent with sendfile like any others. Bytes that this process has written are not verified again.

// verifiedRange is the part of a segment from an offset up to a file position.
type verifiedRange struct{ fromOffset, toPosition int64 }

// needsFirstVerification reports whether r, which was read at offset, depends on loaded bytes that
// have not been verified.
func (s segmentList) needsFirstVerification(offset int64, r ReadResult) bool {
	if r.Records == nil {
		return false
	}
	seg := r.segment
	if offset < seg.base {
		// The read skipped the end of another segment, as it would after a lowered base offset.
		return seg.loadedSize > 0 || s[s.floor(offset)].loadedSize > 0
	}
	if r.Records.position >= seg.loadedSize {
		return false
	}
	if c := seg.deletedCorruption.Load(); c != nil && r.Records.position < c.endPosition {
		return true // Another reader has verified the segment since r was read.
	}
	v := seg.verified.Load()
	return v == nil || offset < v.fromOffset || min(r.Records.endPosition(), seg.loadedSize) > v.toPosition
}

// isEmptyReadSuspect reports whether a read that returned no records should have returned loaded ones. A
// corrupt base offset can hide a batch, and the reader would wait for it until the scrubber finds it.
func (l *Log) isEmptyReadSuspect(w ReadOptions) bool {
	if !w.MinOneBatch || w.Offset >= min(w.UpTo, l.leo.Load()) || l.env.standalone {
		return false
	}
	segments := l.segments()
	return segments[segments.floor(w.Offset)].loadedSize > 0
}

// noteVerified records that r, which was read at offset, has been verified. A segment keeps one
// range, which grows under a sequential reader. Losing a range costs only another verification.
func noteVerified(offset int64, r ReadResult) {
	if r.Records == nil || r.Records.position >= r.segment.loadedSize {
		return
	}
	next := &verifiedRange{fromOffset: offset, toPosition: r.Records.endPosition()}
	if v := r.segment.verified.Load(); v != nil && v.fromOffset <= offset && r.Records.position <= v.toPosition {
		next.fromOffset = v.fromOffset
		next.toPosition = max(next.toPosition, v.toPosition)
	}
	r.segment.verified.Store(next)
}

func (s *Slice) endPosition() int64 { return s.position + int64(s.size) }
