package logstore

import (
	"errors"
	"io"

	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// BatchInfo describes a record batch within a Slice.
type BatchInfo struct {
	// BaseOffset is -1 for a message of a format before v2, whose header has only the last offset.
	BaseOffset, LastOffset int64
	Position, Size         int   // In bytes, relative to the start of the slice.
	ProducerID             int64 // protocol.NoProducerID unless the batch is transactional.
	Count                  int32 // The number of records, or 0 for a format before v2.
	Control                bool
}

// ScanBatches calls fn for each complete batch of the slice until fn returns false. It reads only
// the headers of large batches.
func (s *Slice) ScanBatches(fn func(BatchInfo) bool) error {
	truncationSeq := s.log.truncationSeq.Load()
	end := s.position + int64(s.size)
	scan := segmentfile.ScanBuffer(s.data, s.position, end)
	if s.f != nil {
		scan = segmentfile.ScanHeaders(s.f, s.position, end)
		defer scan.Release()
	}
	for {
		h, err := scan.Next()
		if errors.Is(err, io.EOF) || errors.Is(err, segmentfile.ErrPartialBatch) {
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
			LastOffset: h.LastOffset,
			Position:   int(h.Position - s.position),
			Size:       int(h.Size),
			ProducerID: protocol.NoProducerID,
		}
		if h.Magic >= 2 {
			b := protocol.Batch(scan.Buffered())
			info.BaseOffset = h.BaseOffset
			info.Count = b.Count()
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
