package logstore

// A consumer's checksum does not cover base offsets, and startup does not read records. The bytes
// that a segment had when it was loaded are therefore verified when they are first read, and then
// sent with sendfile like any others. Bytes that this process has written are not verified again.

// verifiedRange is the part of a segment from an offset up to a file position.
type verifiedRange struct{ fromOffset, toPosition int64 }

// needsFirstVerification reports whether r, which was read at offset, depends on loaded bytes that
// have not been verified.
func (l *Log) needsFirstVerification(offset int64, r ReadResult) bool {
	if r.Records == nil {
		return false
	}
	s := r.segment
	if offset < s.base {
		// The read skipped the end of another segment, as it would after a lowered base offset.
		segments := l.segments()
		return s.loadedSize > 0 || segments[segments.floor(offset)].loadedSize > 0
	}
	if r.Records.position >= s.loadedSize {
		return false
	}
	v := s.verified.Load()
	return v == nil || offset < v.fromOffset || min(r.Records.endPosition(), s.loadedSize) > v.toPosition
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
