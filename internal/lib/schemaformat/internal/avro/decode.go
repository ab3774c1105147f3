package avro

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/avro"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// Decode converts a binary record to JSON.
func (s *Schema) Decode(payload []byte, maxBytes int) ([]byte, error) {
	r := renderer{tagged: s.tagged, maxBytes: maxBytes}
	var value any = payload
	// Confluent's serializers write a top-level bytes value without its length.
	if s.root.kind != "bytes" {
		var err error
		value, err = s.decodeValue(payload, maxBytes)
		if err != nil {
			return nil, err
		}
	}
	r.render(s.root, value)
	if len(r.out) > maxBytes {
		return nil, base.DecodedTooLarge(maxBytes)
	}
	return r.out, nil
}

func (s *Schema) decodeValue(payload []byte, maxBytes int) (any, error) {
	m := measurer{data: payload, budget: base.NewDecodeBudget(maxBytes), tagged: s.tagged}
	if err := m.skipValue(s.root, nil, 0); err != nil {
		return nil, err
	}
	if len(m.data) > 0 {
		return nil, fmt.Errorf("%d bytes remain after the value; it may have been written with another schema",
			len(m.data))
	}
	codec, err := s.codec()
	if err != nil {
		return nil, err
	}
	var options []avro.Opt
	if s.tagged {
		options = append(options, avro.TaggedUnions())
	}
	var value any
	_, err = codec.Decode(payload, &value, options...)
	return value, err
}

// renderer prints the library's values as JSON. It stops early once the output exceeds maxBytes.
type renderer struct {
	out      []byte
	maxBytes int
	tagged   bool
}

func (r *renderer) render(n *node, value any) {
	if len(r.out) > r.maxBytes {
		return
	}
	if n.kind == "union" {
		r.renderUnion(n, value)
		return
	}
	switch value := value.(type) {
	case nil:
		r.out = append(r.out, "null"...)
	case bool:
		r.out = strconv.AppendBool(r.out, value)
	case int32:
		r.renderInteger(n, int64(value))
	case int64:
		r.renderInteger(n, value)
	case float32:
		r.renderFloat(float64(value), 32)
	case float64:
		r.renderFloat(value, 64)
	case string:
		r.out = jsontree.AppendString(r.out, value[:r.clamp(len(value))])
	case []byte:
		r.renderBytes(n, value)
	case []any:
		r.out = append(r.out, '[')
		for i, item := range value {
			r.separate(i)
			r.render(n.element, item)
		}
		r.out = append(r.out, ']')
	case map[string]any:
		r.renderObject(n, value)
	default:
		panic(fmt.Sprintf("unexpected %T for %s", value, n))
	}
}

// clamp shortens the length of a value that exceeds the limit in any case.
func (r *renderer) clamp(length int) int { return min(length, max(r.maxBytes, 0)) }

func (r *renderer) separate(index int) {
	if index > 0 {
		r.out = append(r.out, ',')
	}
}

func (r *renderer) renderObject(n *node, members map[string]any) {
	r.out = append(r.out, '{')
	for i, f := range n.fields {
		r.renderMember(i, f.name, f.typ, members[f.name])
	}
	if n.kind == "map" {
		for i, key := range slices.Sorted(maps.Keys(members)) {
			r.renderMember(i, key, n.element, members[key])
		}
	}
	r.out = append(r.out, '}')
}

func (r *renderer) renderMember(index int, key string, n *node, value any) {
	if len(r.out) <= r.maxBytes {
		r.separate(index)
		r.out = append(jsontree.AppendString(r.out, key[:r.clamp(len(key))]), ':')
		r.render(n, value)
	}
}

// renderUnion omits the wrapper {"branch": value} if Encode selects the same branch without it:
// no other branch accepts this kind of JSON value, and the value does not look like a wrapper.
func (r *renderer) renderUnion(n *node, value any) {
	if value == nil {
		r.out = append(r.out, "null"...)
		return
	}
	branch := n.branches[0]
	if r.tagged {
		for tag, inner := range value.(map[string]any) {
			branch, value = n.branches[n.members[tag]], inner
		}
	} else if branch.kind == "null" {
		branch = n.branches[1]
	}
	start := len(r.out)
	r.render(branch, value)
	if len(r.out) > r.maxBytes {
		return
	}
	kind := kindOfJSON(r.out[start])
	ambiguous := false
	if r.tagged {
		ambiguous = n.preferring[kind] > 1 || !branch.prefers(kind)
	}
	if members, ok := value.(map[string]any); ok && len(members) == 1 {
		for key := range members {
			ambiguous = ambiguous || n.branchByTag(key) != nil
		}
	}
	if ambiguous {
		wrapper := append(jsontree.AppendString([]byte{'{'}, branch.tag()), ':')
		r.out = append(slices.Insert(r.out, start, wrapper...), '}')
	}
}

func kindOfJSON(first byte) jsontree.Kind {
	switch first {
	case '{':
		return jsontree.Object
	case '[':
		return jsontree.Array
	case '"':
		return jsontree.String
	case 't', 'f':
		return jsontree.Bool
	}
	return jsontree.Number
}

// prefers reports whether kind is the usual JSON form of n.
func (n *node) prefers(kind jsontree.Kind) bool {
	switch {
	case n.logical.layout != "":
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
	if n.logical.layout != "" {
		if text, ok := n.logical.formatTime(value); ok {
			r.out = jsontree.AppendString(r.out, text)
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
		r.out = jsontree.AppendString(r.out, formatUUID(data))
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
