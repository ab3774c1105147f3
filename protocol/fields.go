package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
)

// This file holds the encoding primitives used by the generated record codecs
// (internal/server/metadata/record_gen.go, groupcoord/record_gen.go).

// ErrMalformedRecord indicates a record key or value that is truncated or has an invalid length, a
// null in a non-nullable field, or trailing bytes.
var ErrMalformedRecord = errors.New("malformed record")

// FieldReader decodes the fields of one record. Errors are sticky: after the first error, methods
// return zero values, so callers need to check Err only once. Every length is checked against the
// remaining input.
type FieldReader struct {
	b   []byte
	err error
}

// NewFieldReader returns a reader of b. Returned values are copies unless a method documents
// otherwise.
func NewFieldReader(b []byte) *FieldReader { return &FieldReader{b: b} }

// Err returns the first decoding error.
func (r *FieldReader) Err() error { return r.err }

func (r *FieldReader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: %s", ErrMalformedRecord, fmt.Sprintf(format, args...))
	}
	r.b = nil
}

// CheckFullyRead returns the first decoding error, or an error if unread bytes remain.
func (r *FieldReader) CheckFullyRead() error {
	if len(r.b) > 0 {
		r.fail("%d trailing bytes", len(r.b))
	}
	return r.err
}

// readBytes returns the next n bytes without copying, or nil if fewer remain.
func (r *FieldReader) readBytes(n uint64) []byte {
	if r.err != nil {
		return nil
	}
	if n > uint64(len(r.b)) {
		r.fail("length %d exceeds the %d remaining bytes", n, len(r.b))
		return nil
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}

// Uvarint reads an unsigned varint, limited to 32 bits (five bytes) as in Kafka.
func (r *FieldReader) Uvarint() uint64 {
	if r.err != nil {
		return 0
	}
	v, n := binary.Uvarint(r.b[:min(len(r.b), binary.MaxVarintLen32)])
	if n <= 0 || v > math.MaxUint32 {
		r.fail("invalid varint")
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *FieldReader) readBigEndian(n uint64) uint64 {
	var v uint64
	for _, b := range r.readBytes(n) {
		v = v<<8 | uint64(b)
	}
	return v
}

// Boolean reads one byte and reports whether it is nonzero.
func (r *FieldReader) Boolean() bool { return r.readBigEndian(1) != 0 }

// Int8 reads a signed byte.
func (r *FieldReader) Int8() int8 { return int8(r.readBigEndian(1)) }

// Int16 reads a big-endian int16.
func (r *FieldReader) Int16() int16 { return int16(r.readBigEndian(2)) }

// Uint16 reads a big-endian uint16.
func (r *FieldReader) Uint16() uint16 { return uint16(r.readBigEndian(2)) }

// Int32 reads a big-endian int32.
func (r *FieldReader) Int32() int32 { return int32(r.readBigEndian(4)) }

// Int64 reads a big-endian int64.
func (r *FieldReader) Int64() int64 { return int64(r.readBigEndian(8)) }

// Float64 reads a big-endian IEEE 754 double.
func (r *FieldReader) Float64() float64 { return math.Float64frombits(r.readBigEndian(8)) }

// UUID reads a 16-byte UUID.
func (r *FieldReader) UUID() (u [16]byte) {
	copy(u[:], r.readBytes(16))
	return u
}

// compactLength reads a compact length, which is encoded as length+1, with 0 meaning null.
func (r *FieldReader) compactLength(nullable bool) (n uint64, null bool) {
	n = r.Uvarint()
	if n == 0 {
		if !nullable {
			r.fail("null in non-nullable field")
		}
		return 0, true
	}
	return n - 1, false
}

// CompactCount reads a compact array length and checks that so many elements of at least elementMin
// bytes fit in the remaining input. null is true for a null array and after an error.
func (r *FieldReader) CompactCount(elementMin int, nullable bool) (n int, null bool) {
	count, null := r.compactLength(nullable)
	if null || r.err != nil {
		return 0, true
	}
	if count > uint64(len(r.b)/elementMin) {
		r.fail("array length %d is too large for the %d remaining bytes", count, len(r.b))
		return 0, true
	}
	return int(count), false
}

// ReadCompactArray reads a compact array whose elements take at least elementMin bytes. It returns
// nil for a null array.
func ReadCompactArray[T any](r *FieldReader, elementMin int, nullable bool, read func(*FieldReader) T) []T {
	n, null := r.CompactCount(elementMin, nullable)
	if null {
		return nil
	}
	elements := make([]T, n)
	for i := range elements {
		elements[i] = read(r)
	}
	return elements
}

// ReadCompactStructs is like ReadCompactArray, for structs of the given version.
func ReadCompactStructs[T any](
	r *FieldReader, elementMin int, nullable bool, version int16, decode func(*T, *FieldReader, int16),
) []T {
	n, null := r.CompactCount(elementMin, nullable)
	if null {
		return nil
	}
	elements := make([]T, n)
	for i := range elements {
		decode(&elements[i], r, version)
	}
	return elements
}

// ReadUUID reads an array element of a UUID type.
func ReadUUID[T ~[16]byte](r *FieldReader) T { return r.UUID() }

// stringBytes reads a string of n bytes, enforcing Kafka's limit of math.MaxInt16.
func (r *FieldReader) stringBytes(n uint64) []byte {
	if n > math.MaxInt16 {
		r.fail("string too long: %d bytes", n)
	}
	return r.readBytes(n)
}

// CompactString reads a COMPACT_STRING.
func (r *FieldReader) CompactString() string {
	n, _ := r.compactLength(false)
	return string(r.stringBytes(n))
}

// CompactNullableString reads a COMPACT_NULLABLE_STRING and returns nil for null.
func (r *FieldReader) CompactNullableString() *string {
	n, null := r.compactLength(true)
	if null || r.err != nil {
		return nil
	}
	s := string(r.stringBytes(n))
	return &s
}

// CompactBytes reads a COMPACT_BYTES field and returns a copy.
func (r *FieldReader) CompactBytes() []byte {
	n, _ := r.compactLength(false)
	return append([]byte{}, r.readBytes(n)...)
}

// Count reads the int32 length of a non-compact array whose elements take at least elementMin
// bytes. It returns 0 for a null array.
func (r *FieldReader) Count(elementMin int) int {
	n := max(r.Int32(), 0)
	if int(n) > len(r.b)/elementMin {
		r.fail("array length %d is too large for the %d remaining bytes", n, len(r.b))
		return 0
	}
	return int(n)
}

// NonNullString reads a string with an int16 length prefix.
func (r *FieldReader) NonNullString() string {
	n := r.Int16()
	if n < 0 {
		r.fail("null in non-nullable field")
	}
	return string(r.readBytes(uint64(n)))
}

// NullableString reads a string with an int16 length prefix and returns nil if the length is
// negative.
func (r *FieldReader) NullableString() *string {
	n := r.Int16()
	if n < 0 || r.err != nil {
		return nil
	}
	s := string(r.readBytes(uint64(n)))
	return &s
}

// RawBytes reads bytes with an int32 length prefix, without copying. Null is returned as empty.
func (r *FieldReader) RawBytes() []byte { return r.readBytes(uint64(max(r.Int32(), 0))) }

// SkipCompact skips a nullable compact string or bytes field.
func (r *FieldReader) SkipCompact() {
	n, _ := r.compactLength(true)
	r.readBytes(n)
}

// Tags iterates over a tagged field section, yielding each tag number and a reader of its value.
// It skips a value that the caller does not read, such as that of an unknown tag. A value that is
// read only in part is an error.
func (r *FieldReader) Tags() iter.Seq2[uint64, *FieldReader] {
	return func(yield func(uint64, *FieldReader) bool) {
		for n := r.Uvarint(); n > 0 && r.err == nil; n-- {
			tag := r.Uvarint()
			field := &FieldReader{b: r.readBytes(r.Uvarint()), err: r.err}
			if r.err != nil {
				return
			}
			size := len(field.b)
			more := yield(tag, field)
			if field.err == nil && len(field.b) == size {
				field.b = nil
			}
			if err := field.CheckFullyRead(); err != nil {
				r.err = fmt.Errorf("tag %d: %w", tag, err)
				r.b = nil
			}
			if !more {
				return
			}
		}
	}
}

// SkipTags skips a tagged field section.
func (r *FieldReader) SkipTags() {
	for range r.Tags() {
	}
}

// TaggedFields builds a tagged field section. Tags must be added in ascending order.
type TaggedFields struct {
	n     uint64
	bytes []byte
}

// Add adds a tagged field with its encoded value.
func (t *TaggedFields) Add(tag uint64, value []byte) {
	t.bytes = binary.AppendUvarint(t.bytes, tag)
	t.bytes = binary.AppendUvarint(t.bytes, uint64(len(value)))
	t.bytes = append(t.bytes, value...)
	t.n++
}

// AppendTo appends the encoded tagged field section to dst.
func (t *TaggedFields) AppendTo(dst []byte) []byte {
	return append(binary.AppendUvarint(dst, t.n), t.bytes...)
}

// AppendBool appends v as one byte.
func AppendBool(dst []byte, v bool) []byte {
	if v {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// AppendInt8 appends a signed byte.
func AppendInt8(dst []byte, v int8) []byte { return append(dst, byte(v)) }

// AppendInt16 appends a big-endian int16.
func AppendInt16(dst []byte, v int16) []byte { return binary.BigEndian.AppendUint16(dst, uint16(v)) }

// AppendUint16 appends a big-endian uint16.
func AppendUint16(dst []byte, v uint16) []byte { return binary.BigEndian.AppendUint16(dst, v) }

// AppendInt32 appends a big-endian int32.
func AppendInt32(dst []byte, v int32) []byte { return binary.BigEndian.AppendUint32(dst, uint32(v)) }

// AppendInt64 appends a big-endian int64.
func AppendInt64(dst []byte, v int64) []byte { return binary.BigEndian.AppendUint64(dst, uint64(v)) }

// AppendUUID appends a 16-byte UUID.
func AppendUUID[T ~[16]byte](dst []byte, v T) []byte { return append(dst, v[:]...) }

// AppendFloat64 appends a big-endian IEEE 754 double.
func AppendFloat64(dst []byte, v float64) []byte {
	return binary.BigEndian.AppendUint64(dst, math.Float64bits(v))
}

// AppendCompactCount appends a compact array length, or the null marker.
func AppendCompactCount(dst []byte, n int, null bool) []byte {
	if null {
		return append(dst, 0)
	}
	return binary.AppendUvarint(dst, uint64(n)+1)
}

// AppendCompactArray appends a compact array. If nullable is true, a nil slice encodes as null.
func AppendCompactArray[T any](dst []byte, elements []T, nullable bool, encode func([]byte, T) []byte) []byte {
	dst = AppendCompactCount(dst, len(elements), nullable && elements == nil)
	for _, element := range elements {
		dst = encode(dst, element)
	}
	return dst
}

// AppendCompactStructs is like AppendCompactArray, for structs of the given version.
func AppendCompactStructs[T any](
	dst []byte, elements []T, nullable bool, version int16, encode func(*T, []byte, int16) []byte,
) []byte {
	dst = AppendCompactCount(dst, len(elements), nullable && elements == nil)
	for i := range elements {
		dst = encode(&elements[i], dst, version)
	}
	return dst
}

// AppendNullableStruct appends a presence marker, followed by the struct unless it is nil.
func AppendNullableStruct[T any](dst []byte, x *T, version int16, encode func(*T, []byte, int16) []byte) []byte {
	if x == nil {
		return append(dst, 0)
	}
	return encode(x, append(dst, 1), version)
}

// AppendCompactString appends s as a COMPACT_STRING.
func AppendCompactString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))+1), s...)
}

// AppendCompactNullableString appends s as a COMPACT_NULLABLE_STRING; nil encodes as null.
func AppendCompactNullableString(dst []byte, s *string) []byte {
	if s == nil {
		return append(dst, 0)
	}
	return AppendCompactString(dst, *s)
}

// AppendCompactBytes appends b as COMPACT_BYTES.
func AppendCompactBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))+1), b...)
}
