package protocol

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"math"
)

// RecordSummary holds the properties of a record that determine whether compaction retains it.
type RecordSummary struct {
	OffsetDelta int32             // OffsetDelta is relative to the batch's base offset.
	KeyHash     [sha256.Size]byte // SHA-256 of the key; zero if the key is null.
	HasKey      bool              // HasKey is set if the record's key is not null.
	// HasValue is set if the record's value is not null, so the record is not a tombstone.
	HasValue bool
}

// RecordScanner reads a batch's records through a fixed-size buffer, so its memory use does not
// depend on their size. It has the limits and errors of RecordIterator, but does not parse headers.
type RecordScanner struct {
	// The iterator reads through a decompressStream even if the batch is uncompressed.
	it RecordIterator

	// Fields of the current record.
	timestampDelta int64
	offsetDelta    int32
	end            int64 // Position after the record in the decompressed body.
}

// Scan returns a scanner over the batch's records, which the caller must close. maxRecordBytes has
// the same meaning as in IterateWithLimit.
func (b Batch) Scan(maxRecordBytes int32) RecordScanner {
	it := b.IterateWithLimit(maxRecordBytes)
	if b.Codec() == CodecNone {
		it.maxRecordBytes = math.MaxInt32
		it.stream, it.err = openDecompressStream(CodecNone, b.Body(), int64(len(b)))
	}
	return RecordScanner{it: it}
}

// Close returns the decoder to its pool.
func (s *RecordScanner) Close() { s.it.Close() }

// Err returns the error that stopped the scan, or nil at the end of the batch.
func (s *RecordScanner) Err() error { return s.it.err }

// Next summarizes the next record in r. It returns false at the end of the batch or on error.
func (s *RecordScanner) Next(r *RecordSummary) bool {
	if !s.nextRecord() {
		return false
	}
	*r = RecordSummary{OffsetDelta: s.offsetDelta}
	if n := s.readFieldLength(); n >= 0 {
		r.HasKey = true
		r.KeyHash = s.hashBytes(n)
	}
	r.HasValue = s.readFieldLength() >= 0
	s.skip(s.unreadBytes())
	return s.Err() == nil
}

// nextRecord skips the rest of the current record and reads the next record up to its key.
func (s *RecordScanner) nextRecord() bool {
	it := &s.it
	if it.stream != nil {
		s.skip(s.unreadBytes())
	}
	if it.err != nil || it.finished {
		return false
	}
	if it.remaining <= 0 {
		it.finished = true
		it.err = it.checkNoTrailingBytes()
		return false
	}

	it.remaining--
	size := s.readVarint()
	if size < 0 || size > math.MaxInt32 {
		s.setError(errInvalidRecordStructure)
	} else if size > it.maxRecordBytes {
		s.setError(fmt.Errorf("%w: %d exceeds the configured maximum record size of %d",
			ErrRecordSize, size, it.maxRecordBytes))
	}

	s.end = it.stream.consumedBytes() + size
	s.skip(1) // Record attributes, unused.
	s.timestampDelta = s.readVarint()
	delta := s.readVarint()
	s.offsetDelta = int32(delta)
	if int64(s.offsetDelta) != delta || s.unreadBytes() <= 0 {
		s.setError(errInvalidRecordStructure)
	}
	return it.err == nil
}

// copyRecord writes the current record with a new timestamp delta. It must directly follow
// nextRecord. scratch is an empty buffer for the record's leading fields.
func (s *RecordScanner) copyRecord(w io.Writer, timestampDelta int64, scratch []byte) error {
	size := int64(1+varintSize(timestampDelta)+varintSize(int64(s.offsetDelta))) + s.unreadBytes()
	fields := append(binary.AppendVarint(scratch, size), 0) // Record attributes, unused.
	fields = binary.AppendVarint(fields, timestampDelta)
	if _, err := w.Write(binary.AppendVarint(fields, int64(s.offsetDelta))); err != nil {
		return err
	}
	return mapStreamError(s.it.stream.copyTo(w, s.unreadBytes()))
}

// unreadBytes returns the number of bytes remaining in the current record.
func (s *RecordScanner) unreadBytes() int64 { return s.end - s.it.stream.consumedBytes() }

// setError records the first error of the scan.
func (s *RecordScanner) setError(err error) {
	if err != nil && s.it.err == nil {
		s.it.err = mapStreamError(err)
	}
}

func (s *RecordScanner) skip(n int64) {
	if s.Err() == nil {
		s.setError(s.it.stream.skip(n))
	}
}

func (s *RecordScanner) readVarint() int64 {
	v, err := s.it.stream.readVarint(lenientIntBytes)
	s.setError(err)
	return v
}

// readFieldLength returns the length of a key or value. It is negative for null or after an error.
func (s *RecordScanner) readFieldLength() int64 {
	n := s.readVarint()
	// The field cannot fill the rest of the record, because the header count must follow.
	if max(n, 0) >= s.unreadBytes() {
		s.setError(errInvalidRecordStructure)
	}
	if s.Err() != nil {
		return -1
	}
	return n
}

// hashBytes consumes n bytes and returns their SHA-256.
func (s *RecordScanner) hashBytes(n int64) [sha256.Size]byte {
	if n <= streamBufferSize { // Avoids allocating a hasher for typical keys.
		key, err := s.it.stream.readBytes(int(n))
		s.setError(err)
		return sha256.Sum256(key)
	}
	h := sha256.New()
	s.setError(s.it.stream.copyTo(h, n))
	return [sha256.Size]byte(h.Sum(nil))
}
