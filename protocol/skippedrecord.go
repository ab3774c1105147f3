package protocol

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// recordSkipper validates one record of a compressed batch without buffering it.
type recordSkipper struct {
	stream      *decompressStream
	end         int64 // The position after the record in the decompressed body.
	maxIntBytes int
	// headerNames is the result of FieldCheckers.headerNames. If it is nil, no bytes are retained.
	headerNames []string
	prefix      []byte // The result of the last readField.
	err         error  // The first error. Later reads do nothing.
}

// skipRecordPayload validates a record of size bytes without buffering it. It sets r's deltas and whether the key and
// value are null. If the iterator has checkedHeaders, it also sets the start of the key, of the value and of the last
// header with each name. It returns ErrInvalidRecord or a stream error.
func (it *RecordIterator) skipRecordPayload(size int64, r *Record) error {
	s := recordSkipper{
		stream: it.stream, end: it.stream.consumedBytes() + size, maxIntBytes: it.maxIntBytes,
		headerNames: it.checkedHeaders, prefix: []byte{},
	}
	_, s.err = s.stream.ReadByte() // Skip the record attributes.
	*r = Record{
		TimestampDelta: s.readVarint(binary.MaxVarintLen64), OffsetDelta: int32(s.readVarint(s.maxIntBytes)),
		Key: slices.Clone(s.readField()), Value: slices.Clone(s.readField()),
	}
	headers := s.readVarint(s.maxIntBytes)
	if headers < 0 || headers > size {
		return cmp.Or(s.err, errInvalidRecordStructure)
	}
	if s.err == nil {
		s.err = s.stream.countItems(headers)
	}

	values := make([][]byte, len(s.headerNames))
	for i := int64(0); i < headers && s.err == nil; i++ {
		name := s.readField()
		if name == nil { // Header keys must not be null.
			return cmp.Or(s.err, errInvalidRecordStructure)
		}
		index := slices.IndexFunc(s.headerNames, func(checked string) bool { return checked == string(name) })
		if value := s.readField(); index >= 0 {
			values[index] = slices.Clone(value)
		}
	}
	for i, value := range values {
		r.addHeader(s.headerNames[i], value)
	}

	if s.err == nil && s.stream.consumedBytes() != s.end {
		return errInvalidRecordStructure
	}
	return s.err
}

func (s *recordSkipper) readVarint(maxBytes int) (v int64) {
	if s.err == nil {
		v, s.err = s.stream.readVarint(maxBytes)
	}
	return v
}

// readField consumes a nullable field. It returns nil for null, and otherwise the retained bytes, which are valid
// until the next call.
func (s *recordSkipper) readField() []byte {
	n := s.readVarint(s.maxIntBytes)
	if n < 0 || s.err != nil {
		return nil
	}
	if n > s.end-s.stream.consumedBytes() {
		s.err = errInvalidRecordStructure
		return nil
	}
	if s.headerNames != nil {
		var start []byte
		if start, s.err = s.stream.readBytes(int(min(n, checkedBytes))); s.err != nil {
			return nil
		}
		s.prefix = append(s.prefix[:0], start...)
	}
	s.err = s.stream.skip(n - int64(len(s.prefix)))
	return s.prefix
}
