package avro

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"uuid"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// Decode converts a binary record to JSON. The entries of a map keep their order.
func (s *Schema) Decode(payload []byte, maxBytes int) ([]byte, error) {
	r := renderer{data: payload, tagged: s.tagged, maxBytes: maxBytes}
	r.out = make([]byte, 0, r.clamp(len(payload)+len(payload)/2+64))
	// Confluent's serializers write a top-level bytes value without its length.
	if s.root.kind == "bytes" {
		r.renderBytes(s.root, payload)
		return r.out, nil
	}
	if err := r.render(s.root, nil, 0); err != nil {
		return nil, err
	}
	if len(r.data) > 0 {
		return nil, fmt.Errorf("%d bytes remain after the value; it may have been written with another schema",
			len(r.data))
	}
	return r.out, nil
}

// renderer prints a binary record as JSON. Nulls and empty records take no bytes, so the length of the payload does
// not bound the work. Each value prints at least one byte, so maxBytes does.
type renderer struct {
	data     []byte // What remains to be read.
	out      []byte
	maxBytes int
	tagged   bool
	// memberCount and lastKey describe the last record or map that was completed.
	memberCount int
	lastKey     string
}

func (r *renderer) render(n *node, path *base.Path, depth int) error {
	if depth >= base.MaxDepth {
		return base.TooDeep(base.MaxDepth)
	}
	if len(r.out) > r.maxBytes {
		return base.DecodedTooLarge(r.maxBytes)
	}
	switch n.kind {
	case "null":
		r.out = append(r.out, "null"...)
		return nil
	case "record":
		return r.renderRecord(n, path, depth)
	case "array", "map":
		return r.renderBlocks(n, path, depth)
	case "union":
		return r.renderUnion(n, path, depth)
	case "int", "long", "enum":
		return r.renderVarint(n, path)
	}
	data, err := r.readContent(n, path)
	switch {
	case err != nil:
	case n.kind == "string":
		r.renderString(string(data[:r.clamp(len(data))]))
	case n.kind == "boolean":
		r.out = strconv.AppendBool(r.out, data[0] != 0)
	case n.kind == "float":
		r.renderFloat(float64(math.Float32frombits(binary.LittleEndian.Uint32(data))), 32)
	case n.kind == "double":
		r.renderFloat(math.Float64frombits(binary.LittleEndian.Uint64(data)), 64)
	default:
		r.renderBytes(n, data)
	}
	return err
}

func (r *renderer) readLong(path *base.Path) (int64, error) {
	value, length := binary.Varint(r.data)
	if length <= 0 {
		return 0, path.Errorf("the record is truncated or has a malformed number")
	}
	r.data = r.data[length:]
	return value, nil
}

// readContent reads the bytes of a value that has a fixed size or a length.
func (r *renderer) readContent(n *node, path *base.Path) (data []byte, err error) {
	length := int64(n.size)
	switch n.kind {
	case "boolean":
		length = 1
	case "float":
		length = 4
	case "double":
		length = 8
	case "bytes", "string", "map": // A map stands for its key.
		length, err = r.readLong(path)
	}
	if err != nil {
		return nil, err
	}
	if length < 0 || length > int64(len(r.data)) {
		return nil, path.Errorf("the value has the length %d, but %d bytes remain", length, len(r.data))
	}
	data, r.data = r.data[:length], r.data[length:]
	return data, nil
}

func (r *renderer) renderVarint(n *node, path *base.Path) error {
	value, err := r.readLong(path)
	switch {
	case err != nil:
	case n.kind == "int" && value != int64(int32(value)):
		return path.Errorf("%d is outside the range of an int", value)
	case n.kind != "enum":
		r.renderInteger(n, value)
	case value < 0 || value >= int64(len(n.symbols)):
		return path.Errorf("%s has no symbol with the index %d", n, value)
	default:
		r.renderString(n.symbols[value])
	}
	return err
}

// clamp shortens the length of a value that exceeds the limit in any case.
func (r *renderer) clamp(length int) int { return min(length, max(r.maxBytes, 0)) }

func (r *renderer) renderString(text string) {
	r.out = jsontree.AppendString(r.out, text[:r.clamp(len(text))])
}

func (r *renderer) separate(index int) {
	if index > 0 {
		r.out = append(r.out, ',')
	}
}

func (r *renderer) renderRecord(n *node, path *base.Path, depth int) error {
	r.out = append(r.out, '{')
	for i, f := range n.fields {
		r.separate(i)
		r.renderString(f.name)
		r.out = append(r.out, ':')
		if err := r.render(f.typ, path.Field(f.name), depth+1); err != nil {
			return err
		}
		r.lastKey = f.name
	}
	r.out, r.memberCount = append(r.out, '}'), len(n.fields)
	return nil
}

// renderBlocks prints an array or a map: blocks that start with their item count, and then a zero.
func (r *renderer) renderBlocks(n *node, path *base.Path, depth int) error {
	brackets := "[]"
	if n.kind == "map" {
		brackets = "{}"
	}
	r.out = append(r.out, brackets[0])
	for itemPath, total := path.Items(), 0; ; {
		count, err := r.readLong(path)
		if count < 0 { // the block's size in bytes follows
			count = -max(count, -math.MaxInt64)
			_, err = r.readLong(path)
		}
		if err != nil || count == 0 {
			r.out, r.memberCount = append(r.out, brackets[1]), total
			return err
		}
		for range count {
			r.separate(total)
			total++
			if err := r.renderItem(n, itemPath, depth); err != nil {
				return err
			}
		}
	}
}

func (r *renderer) renderItem(n *node, path *base.Path, depth int) error {
	if n.kind == "array" {
		return r.render(n.element, path, depth+1)
	}
	data, err := r.readContent(n, path)
	if err != nil {
		return err
	}
	key := string(data[:r.clamp(len(data))])
	r.renderString(key)
	r.out = append(r.out, ':')
	err = r.render(n.element, path, depth+1)
	r.lastKey = key
	return err
}

// renderUnion omits the wrapper {"branch": value} if Encode selects the same branch without it:
// no other branch accepts this kind of JSON value, and the value does not look like a wrapper.
func (r *renderer) renderUnion(n *node, path *base.Path, depth int) error {
	index, err := r.readLong(path)
	if err != nil {
		return err
	}
	if index < 0 || index >= int64(len(n.branches)) {
		return path.Errorf("the union %s has no branch with the index %d", n, index)
	}
	branch, start := n.branches[index], len(r.out)
	if err := r.render(branch, path, depth+1); err != nil || branch.kind == "null" {
		return err
	}
	kind := jsontree.KindOf(r.out[start])
	isAmbiguous := r.tagged && (n.preferring[kind] > 1 || !branch.prefers(kind))
	hasMembers := branch.kind == "record" || branch.kind == "map"
	looksWrapped := hasMembers && r.memberCount == 1 && n.branchByTag(r.lastKey) != nil
	if isAmbiguous || looksWrapped {
		wrapper := append(jsontree.AppendString([]byte{'{'}, branch.tag()), ':')
		r.out = append(slices.Insert(r.out, start, wrapper...), '}')
	}
	return nil
}

// prefers reports whether kind is the usual JSON form of n.
func (n *node) prefers(kind jsontree.Kind) bool {
	switch {
	case n.logical.isTime():
		return kind == jsontree.String
	case n.kind == "null":
		return kind == jsontree.Null
	case n.kind == "boolean":
		return kind == jsontree.Bool
	case n.kind == "array":
		return kind == jsontree.Array
	case n.kind == "record" || n.kind == "map" || n.logical.name == "duration":
		return kind == jsontree.Object
	case kindsMatch("double", n.kind) || n.logical.isDecimal():
		return kind == jsontree.Number
	}
	return kind == jsontree.String
}

// countBranchKinds fills in preferring. All branches must have been defined.
func (n *node) countBranchKinds() {
	for _, branch := range n.branches {
		for kind := range n.preferring {
			if branch.prefers(jsontree.Kind(kind)) {
				n.preferring[kind]++
			}
		}
	}
}

func (n *node) branchByTag(tag string) *node {
	if i, ok := n.members[tag]; ok {
		return n.branches[i]
	}
	return nil
}

func (r *renderer) renderInteger(n *node, value int64) {
	if n.logical.isTime() {
		if t, ok := n.logical.time.FromCount(value); ok {
			r.out = jsontree.AppendString(r.out, n.logical.time.Format(t))
			return
		}
	}
	r.out = strconv.AppendInt(r.out, value, 10)
}

func (r *renderer) renderFloat(value float64, bits int) {
	abs := math.Abs(value)
	isInPlainRange := abs >= 1e-6 && abs < 1e21
	switch {
	case math.IsNaN(value):
		r.out = append(r.out, `"NaN"`...)
	case math.IsInf(value, 1):
		r.out = append(r.out, `"Infinity"`...)
	case math.IsInf(value, -1):
		r.out = append(r.out, `"-Infinity"`...)
	case abs != 0 && !isInPlainRange:
		r.out = strconv.AppendFloat(r.out, value, 'e', -1, bits)
	default:
		r.out = strconv.AppendFloat(r.out, value, 'f', -1, bits)
	}
}

func (r *renderer) renderBytes(n *node, data []byte) {
	switch n.logical.name {
	case "decimal", bigDecimal:
		if number, ok := n.logical.formatDecimal(data); ok {
			r.out = append(r.out, number...)
			return
		}
	case "uuid":
		r.out = jsontree.AppendString(r.out, uuid.UUID(data).String())
		return
	case "duration":
		r.out = append(r.out, formatDuration(data)...)
		return
	}
	// Avro's JSON encoding has one code point for each byte.
	r.out = append(r.out, '"')
	for _, b := range data[:r.clamp(len(data))] {
		if b < ' ' || b > '~' || strings.IndexByte(`"\`, b) >= 0 {
			const digits = "0123456789abcdef"
			r.out = append(r.out, '\\', 'u', '0', '0', digits[b>>4], digits[b&15])
		} else {
			r.out = append(r.out, b)
		}
	}
	r.out = append(r.out, '"')
}
