package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
)

// Limits on a request body, in addition to MaxFrameBytes.
const (
	maxTags = 64 // maxTags limits the number of tags in one tagged field section.

	// Decoding with kmsg may allocate a fixed base plus a multiple of the body size. Legitimate
	// requests need at most 4.5 times their size (Fetch v4, 16 bytes per partition); malicious
	// requests reach 64 to 152 times.
	decodeMemoryBase   = 1 << 20
	decodeMemoryFactor = 8

	// Memory cost in bytes of kmsg's unknown-tag map and of each entry.
	unknownTagMapBytes = 512
	unknownTagBytes    = 128
)

// fieldKind is a field's wire encoding. Nullable and compact variants are flags in layoutField.
type fieldKind uint8

const (
	kindFixed        fieldKind = iota // One or more consecutive fixed-size fields.
	kindString                        // A string with an int16 or compact length.
	kindBytes                         // Bytes or records with an int32 or compact length.
	kindArray                         // An int32 or compact count, followed by the elements.
	kindStruct                        // An inline struct, preceded by an int8 marker if nullable.
	kindForbiddenTag                  // A tagged field that is valid only in later versions.
)

// layout describes the wire encoding of a struct or array element.
type layout struct {
	fields   []layoutField
	tags     []layoutField // Tagged fields of all versions, in ascending order.
	flexible bool          // flexible is set if a tagged field section follows the fields.
	size     int           // Encoded size in bytes if constant, otherwise 0.
	minSize  int           // Minimum encoded size in bytes.
}

type layoutField struct {
	// name is Kafka's field name. Consecutive fixed-size fields are merged and use the first
	// field's name.
	name     string
	kind     fieldKind
	compact  bool
	nullable bool
	tag      uint32
	size     int     // Size in bytes of a fixed-size field.
	elem     *layout // Layout of the array element or struct.
	memory   int     // Bytes that kmsg allocates per array element or nullable struct.
}

// requestLayouts holds the request layout of each version of an API. It is zero for unknown API
// keys.
type requestLayouts struct {
	*requestSchema
	layouts func() []*layout // layouts()[v-min] is the request layout of version v.
}

// APIName returns Apache Kafka's name for an API key, or the key in decimal if it is unknown.
func APIName(key int16) string {
	if api := lookupAPI(key); api != nil {
		return api.name
	}
	return strconv.Itoa(int(key))
}

// lookupAPI returns the request layouts for an API key, or nil if Kafka 4.4 has no such API.
func lookupAPI(key int16) *requestLayouts {
	if key < 0 || int(key) >= len(requests) || requests[key].layouts == nil {
		return nil
	}
	return &requests[key]
}

// ErrBadRequest indicates a request body that is malformed or exceeds a decoding limit. The caller
// must close the connection.
var ErrBadRequest = errors.New("bad request")

// LayoutError identifies the field that made a request body invalid. It wraps ErrBadRequest.
type LayoutError struct {
	API     string
	Version int16
	Path    string // Field path, such as topics[3].partitions[0].records.
	Reason  string
	Value   int64 // The value found in the request.
	Limit   int64 // The limit that the value violated.
}

// Error describes the API, the field path and the violated limit.
func (e *LayoutError) Error() string {
	return fmt.Sprintf("%s version %d: %s: %s (%d, limit %d)", e.API, e.Version, e.Path, e.Reason, e.Value, e.Limit)
}

// Unwrap returns ErrBadRequest.
func (e *LayoutError) Unwrap() error { return ErrBadRequest }

// prependPath adds the enclosing field's name to the front of Path.
func (e *LayoutError) prependPath(name string) *LayoutError {
	switch {
	case e.Path == "" || name == "":
		e.Path = name + e.Path
	case e.Path[0] == '[':
		e.Path = name + e.Path
	default:
		e.Path = name + "." + e.Path
	}
	return e
}

// tooManyElements is the LayoutError reason for exceeding the element limit, which is not a
// protocol violation.
const tooManyElements = "too many elements"

// IsTooManyElements reports whether CheckRequest failed on the element limit, in which case the
// broker can still send an error response.
func IsTooManyElements(err error) bool {
	var layoutErr *LayoutError
	return errors.As(err, &layoutErr) && layoutErr.Reason == tooManyElements
}

func newLayoutError(reason string, value, limit int64) *LayoutError {
	return &LayoutError{Reason: reason, Value: value, Limit: limit}
}

// CheckRequest validates an untrusted request body before kmsg decodes it, and returns the total
// number of array elements. It checks lengths, counts, nulls and tagged fields, bounds the memory
// that decoding will allocate, and enforces maxElements. As in Kafka, trailing bytes are allowed.
// It allocates only on failure and for an API's first request.
//
// The error is a *LayoutError or an *UnsupportedVersionError, or wraps ErrUnknownAPI. The caller
// must close the connection unless IsTooManyElements is true. An ApiVersions request of an unknown
// version cannot be checked; respond based on its header.
//
// CheckRequest rejects these inputs, on which kmsg and Kafka disagree:
//   - null in a non-nullable field (kmsg reads it as empty)
//   - a compact string over 32,767 bytes, or a varint over 32 bits
//   - a known tag whose size differs from its content (Kafka continues at the wrong position)
//   - a negative nullable-struct marker other than -1 (null in Kafka, present in kmsg)
//   - a tag from a later version (rejected by Kafka, accepted by kmsg)
func CheckRequest(key, version int16, body []byte, maxElements int) (elements int, err error) {
	api := lookupAPI(key)
	if api == nil {
		return 0, unknownAPIError(key)
	}
	if version < api.min || version > api.max {
		return 0, &UnsupportedVersionError{Key: key, Version: version, Min: api.min, Max: api.max}
	}
	w := schemaWalker{b: body, elements: maxElements, memory: decodeMemoryBase + decodeMemoryFactor*len(body)}
	if layoutErr := w.walkLayout(api.layouts()[version-api.min]); layoutErr != nil {
		layoutErr.API = api.name
		layoutErr.Version = version
		return 0, layoutErr
	}
	return maxElements - w.elements, nil
}

// schemaWalker validates encoded bytes against a layout without decoding them.
type schemaWalker struct {
	b        []byte // Unread input.
	elements int    // Remaining array element budget.
	memory   int
}

// walkLayout validates one struct and its tagged fields.
func (w *schemaWalker) walkLayout(l *layout) *LayoutError {
	for i := range l.fields {
		f := &l.fields[i]
		if f.kind == kindFixed {
			if len(w.b) < f.size {
				return newLayoutError("truncated field", int64(f.size), int64(len(w.b))).prependPath(f.name)
			}
			w.b = w.b[f.size:]
			continue
		}
		if err := w.walkField(f); err != nil {
			return err.prependPath(f.name)
		}
	}

	if !l.flexible {
		return nil
	}
	if len(w.b) > 0 && w.b[0] == 0 { // Fast path: no tagged fields.
		w.b = w.b[1:]
		return nil
	}
	if err := w.walkTagSection(l); err != nil {
		return err
	}
	return nil
}

// walkField validates one field.
func (w *schemaWalker) walkField(f *layoutField) *LayoutError {
	switch f.kind {
	case kindString:
		return w.walkString(f)
	case kindBytes:
		n, err := w.readLength(f)
		if err != nil || n < 0 {
			return err
		}
		return w.skip(n)
	case kindArray:
		return w.walkArray(f)
	case kindStruct:
		return w.walkStruct(f)
	case kindFixed:
		return w.skip(f.size)
	case kindForbiddenTag:
	}
	return newLayoutError("tag is not valid in this version", int64(f.tag), 0)
}

func (w *schemaWalker) skip(n int) *LayoutError {
	if n > len(w.b) {
		return newLayoutError("length exceeds remaining bytes", int64(n), int64(len(w.b)))
	}
	w.b = w.b[n:]
	return nil
}

// chargeMemory deducts bytes from the decoding memory budget.
func (w *schemaWalker) chargeMemory(bytes int) *LayoutError {
	w.memory -= bytes
	if w.memory < 0 {
		return newLayoutError("decoding would take too much memory", int64(bytes), int64(bytes+w.memory))
	}
	return nil
}

func (w *schemaWalker) walkString(f *layoutField) *LayoutError {
	var n int
	if f.compact {
		var err *LayoutError
		n, err = w.readLength(f)
		if err != nil {
			return err
		}
		if n > math.MaxInt16 {
			return newLayoutError("string too long", int64(n), math.MaxInt16)
		}
	} else {
		if len(w.b) < 2 {
			return newLayoutError("truncated field", 2, int64(len(w.b)))
		}
		n = int(int16(binary.BigEndian.Uint16(w.b)))
		w.b = w.b[2:]
		if n < 0 && !f.nullable {
			return newLayoutError("null in non-nullable field", int64(n), 0)
		}
	}

	if n < 0 {
		return nil
	}
	if err := w.skip(n); err != nil {
		return err
	}
	if f.nullable {
		n += 16 // A *string also allocates a string header.
	}
	return w.chargeMemory(n)
}

// readLength reads an int32 or compact length. A negative result means null and is returned only
// for nullable fields.
func (w *schemaWalker) readLength(f *layoutField) (int, *LayoutError) {
	var n int
	if f.compact {
		v, err := w.readUvarint()
		if err != nil {
			return 0, err
		}
		n = int(v) - 1
	} else {
		if len(w.b) < 4 {
			return 0, newLayoutError("truncated field", 4, int64(len(w.b)))
		}
		n = int(int32(binary.BigEndian.Uint32(w.b)))
		w.b = w.b[4:]
	}

	if n < 0 && !f.nullable {
		return 0, newLayoutError("null in non-nullable field", int64(n), 0)
	}
	return n, nil
}

func (w *schemaWalker) readUvarint() (uint32, *LayoutError) {
	if len(w.b) > 0 && w.b[0] < 0x80 {
		v := w.b[0]
		w.b = w.b[1:]
		return uint32(v), nil
	}
	head := w.b[:min(len(w.b), binary.MaxVarintLen32)]
	v, n := binary.Uvarint(head)
	if n <= 0 || v > math.MaxUint32 {
		return 0, newLayoutError("unterminated or oversized varint", int64(len(head)), binary.MaxVarintLen32)
	}
	w.b = w.b[n:]
	return uint32(v), nil
}

func (w *schemaWalker) walkArray(f *layoutField) *LayoutError {
	n, err := w.readLength(f)
	if err != nil || n <= 0 {
		return err
	}
	if n > len(w.b)/f.elem.minSize {
		return newLayoutError("array length exceeds remaining bytes", int64(n), int64(len(w.b)/f.elem.minSize))
	}
	w.elements -= n
	if w.elements < 0 {
		return newLayoutError(tooManyElements, int64(n), int64(n+w.elements))
	}
	if err := w.chargeMemory(n * f.memory); err != nil {
		return err
	}
	if f.elem.size > 0 {
		return w.skip(n * f.elem.size)
	}

	for i := range n {
		if err := w.walkLayout(f.elem); err != nil {
			return err.prependPath("[" + strconv.Itoa(i) + "]")
		}
	}
	return nil
}

func (w *schemaWalker) walkStruct(f *layoutField) *LayoutError {
	if f.nullable {
		if len(w.b) == 0 {
			return newLayoutError("truncated field", 1, 0)
		}
		present := int8(w.b[0])
		w.b = w.b[1:]
		if present == -1 {
			return nil
		}
		if present < 0 {
			return newLayoutError("invalid nullable struct marker", int64(present), -1)
		}
		if err := w.chargeMemory(f.memory); err != nil {
			return err
		}
	}
	return w.walkLayout(f.elem)
}

// walkTagSection validates known tagged fields against their layouts and skips unknown tags.
func (w *schemaWalker) walkTagSection(l *layout) *LayoutError {
	n, err := w.readUvarint()
	if err != nil {
		return err.prependPath("tags")
	}
	if n > maxTags {
		return newLayoutError("too many tags", int64(n), maxTags).prependPath("tags")
	}

	unknown := 0
	for range n {
		number, err := w.readUvarint()
		if err != nil {
			return err.prependPath("tags")
		}
		size, err := w.readUvarint()
		if err != nil {
			return err.prependPath("tags")
		}
		if int(size) > len(w.b) {
			return newLayoutError("length exceeds remaining bytes", int64(size), int64(len(w.b))).prependPath("tags")
		}

		f := l.findTag(number)
		if f == nil {
			unknown++
			w.b = w.b[size:]
			continue
		}
		if err := w.walkTaggedField(f, int(size)); err != nil {
			return err.prependPath(f.name)
		}
	}

	if unknown > 0 {
		return w.chargeMemory(unknownTagMapBytes + unknown*unknownTagBytes)
	}
	return nil
}

// walkTaggedField validates a known tagged field, which must occupy exactly size bytes.
func (w *schemaWalker) walkTaggedField(f *layoutField, size int) *LayoutError {
	rest := w.b[size:]
	w.b = w.b[:size]
	if err := w.walkField(f); err != nil {
		return err
	}
	if len(w.b) > 0 {
		return newLayoutError("tag longer than its content", int64(size), int64(size-len(w.b)))
	}
	w.b = rest
	return nil
}

func (l *layout) findTag(number uint32) *layoutField {
	for i := range l.tags {
		if l.tags[i].tag == number {
			return &l.tags[i]
		}
	}
	return nil
}
