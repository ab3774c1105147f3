package logstore

import (
	"errors"
	"io"

	"minikafka/protocol"
)

// BatchInfo describes a record batch within a Slice.
type BatchInfo struct {
	// BaseOffset is -1 for a message of a format before v2, whose header has only the last offset.
	BaseOffset, LastOffset int64
	Position, Size         int   // In bytes, relative to the start of the slice.
	ProducerID             int64 // protocol.NoProducerID unless the batch is transactional.
	Control                bool
}

// ScanBatches calls fn for each complete batch of the slice until fn returns false. It reads only
// the headers of large batches.
func (s *Slice) ScanBatches(fn func(BatchInfo) bool) error {
	truncationSeq := s.log.truncationSeq.Load()
	scan := &headerScanner{
		position: s.position,
		end:      s.position + int64(s.size),
		buf:      s.data,
		bufPos:   s.position,
		filled:   len(s.data),
	}
	if s.f != nil {
		scan = scanHeaders(s.f, scan.position, scan.end)
		defer scan.release()
	}
	for {
		h, err := scan.next()
		if errors.Is(err, io.EOF) || errors.Is(err, errPartialBatch) {
			return nil
		}
		if err != nil {
			err = s.log.handleRacingReadError(truncationSeq, err)
			if errors.Is(err, errSegmentRemoved) {
				return ErrOffsetOutOfRange
			}
			return err
		}
		info := BatchInfo{
			BaseOffset: -1,
			LastOffset: h.lastOffset,
			Position:   int(h.position - s.position),
			Size:       int(h.size),
			ProducerID: protocol.NoProducerID,
		}
		if h.magic >= 2 {
			b := protocol.Batch(scan.header())
			info.BaseOffset = h.baseOffset
			info.Control = b.IsControl()
			if b.IsTransactional() {
				info.ProducerID = b.ProducerID()
			}
		}
		if !fn(info) {
			return nil
		}
	}
}

// Narrow reduces the slice to size bytes starting at pos, relative to its start.
func (s *Slice) Narrow(pos, size int) {
	s.position += int64(pos)
	s.size = size
	if s.f == nil {
		s.data = s.data[pos : pos+size]
	}
}
