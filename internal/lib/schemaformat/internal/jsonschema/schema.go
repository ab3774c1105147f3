// Package jsonschema implements JSON Schema, drafts 4, 6, 7, 2019-09 and 2020-12.
//
// The compatibility check needs a graph of the schema, and Encode validates against the same graph.
// The validation libraries cannot bound their work; see docs/design/groups.md. "format" and the content keywords
// are annotations, as the specification allows.
package jsonschema

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// Schema is a parsed JSON schema.
type Schema struct {
	root *node
	json *jsontree.Value
	// tracksEvaluation is set if the schema uses unevaluatedProperties or unevaluatedItems.
	tracksEvaluation bool
}

type operator uint8

const (
	leaf operator = iota
	never
	allOf
	anyOf
	oneOf
)

// node is a schema in a form that has either keywords or one combinator. A schema object that mixes
// keywords, $ref and combinators becomes an allOf of them, and a list of types becomes an anyOf.
type node struct {
	operator operator
	parts    []*node
	// typ and keywords belong to a leaf. typ is "" for any type. keywords is never nil in a leaf.
	typ string
	*keywords

	// resolved caches the result of target, so that a chain of references costs one step of a check.
	resolved *node
	json     *jsontree.Value // the schema object; nil for a boolean schema or a derived node
	// dynamicAnchor is set on a $dynamicRef or $recursiveRef, whose static target is the only part.
	dynamicAnchor                           string
	resource                                *resource
	unevaluatedProperties, unevaluatedItems *node
}

// keywords holds the assertions of a schema object. Absent subschemas and bounds are nil.
type keywords struct {
	empty bool // no keyword is set

	enum    []*jsontree.Value // also from const
	enumSet map[string]bool   // canonical forms; nil without enum and const

	// bounds is indexed like boundKeywords.
	bounds     []*bound
	multipleOf *bound
	pattern    *pattern

	prefixItems []*node
	items       *node // applies after prefixItems
	uniqueItems bool
	contains    *node
	minContains int
	maxContains int // -1 if absent

	properties           namedSchemas
	patternProperties    []patternSchema
	additionalProperties *node
	propertyNames        *node
	required             []string
	dependentRequired    []dependency
	dependentSchemas     namedSchemas

	not, condition, then, otherwise *node
}

type namedSchemas struct {
	names  []string
	byName map[string]*node
}

type patternSchema struct {
	pattern *pattern
	schema  *node
}

type dependency struct {
	name     string
	required []string
}

type bound struct {
	value jsontree.Decimal
	text  string
}

// boundKeyword describes a keyword that limits a number, or the size of another value.
type boundKeyword struct {
	name      string
	rule      string // prefix of the rule names
	kind      jsontree.Kind
	sign      int // 1 for an upper bound, -1 for a lower bound
	exclusive bool
}

//nolint:gochecknoglobals // constant table
var boundKeywords = [...]boundKeyword{
	{"maximum", "MAXIMUM", jsontree.Number, 1, false},
	{"exclusiveMaximum", "EXCLUSIVE_MAXIMUM", jsontree.Number, 1, true},
	{"minimum", "MINIMUM", jsontree.Number, -1, false},
	{"exclusiveMinimum", "EXCLUSIVE_MINIMUM", jsontree.Number, -1, true},
	{"maxLength", "MAX_LENGTH", jsontree.String, 1, false},
	{"minLength", "MIN_LENGTH", jsontree.String, -1, false},
	{"maxItems", "MAX_ITEMS", jsontree.Array, 1, false},
	{"minItems", "MIN_ITEMS", jsontree.Array, -1, false},
	{"maxProperties", "MAX_PROPERTIES", jsontree.Object, 1, false},
	{"minProperties", "MIN_PROPERTIES", jsontree.Object, -1, false},
}

// allows reports whether value is within the limit.
func (k boundKeyword) allows(limit, value jsontree.Decimal) bool {
	order := k.sign * value.Compare(limit)
	if order == 0 {
		return !k.exclusive
	}
	return order < 0
}

// kindOfType returns the kind of the values of a type, and whether the type exists.
func kindOfType(typ string) (jsontree.Kind, bool) {
	for kind, name := range [...]string{"null", "boolean", "number", "string", "array", "object"} {
		if name == typ {
			return jsontree.Kind(kind), true
		}
	}
	return jsontree.Number, typ == "integer"
}

func hasType(v *jsontree.Value, typ string) bool {
	if typ == "" {
		return true
	}
	if kind, _ := kindOfType(typ); kind != v.Kind {
		return false
	}
	return typ != "integer" || jsontree.ParseDecimal(v.Text).IsInteger()
}

// canonical returns a string that is equal for equal JSON values.
func canonical(v *jsontree.Value) string {
	number := func(literal string) string { return jsontree.ParseDecimal(literal).String() }
	return string(v.Append(nil, jsontree.Style{Sorted: true, Number: number}))
}

// Print returns compact JSON. The normalized form has sorted members.
func (s *Schema) Print() (base.Printed, error) {
	text := string(s.json.Append(nil, jsontree.Style{Number: trimFraction}))
	normalized := string(s.json.Append(nil, jsontree.Style{Number: trimFraction, Sorted: true}))
	return base.Printed{Text: text, Normalized: normalized, Identity: text}, nil
}

// trimFraction removes the trailing zeros that clients add or drop when they print a schema.
func trimFraction(literal string) string {
	if !strings.Contains(literal, ".") || strings.ContainsAny(literal, "eE") {
		return literal
	}
	return strings.TrimSuffix(strings.TrimRight(literal, "0"), ".")
}

// Format supports no other forms.
func (*Schema) Format(string) (text string, supported bool, err error) { return "", false, nil }

// Decode checks that payload is JSON, and compacts it.
func (*Schema) Decode(payload []byte, maxBytes int) ([]byte, error) {
	if len(payload)/8 > maxBytes { // allows for indentation
		return nil, base.DecodedTooLarge(maxBytes)
	}
	if err := jsontree.Validate(payload); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err := json.Compact(&out, payload)
	return bytes.ToValidUTF8(out.Bytes(), []byte("\uFFFD")), err
}

// Encode validates text against the schema, and compacts it.
func (s *Schema) Encode(text []byte, _ string) ([]byte, error) {
	value, err := s.parseValid(text)
	if err != nil {
		return nil, err
	}
	return value.Append(make([]byte, 0, len(text)), jsontree.Style{}), nil
}

// Reencode is like Encode, but keeps the white space and the escapes of original where text has not changed it.
func (s *Schema) Reencode(text, original []byte) ([]byte, error) {
	value, err := s.parseValid(text)
	if err != nil {
		return nil, err
	}
	old, err := jsontree.Parse(string(original), new(base.MaxRecordValues))
	if err != nil {
		return nil, err
	}
	return jsontree.Splice(string(original), old, value), nil
}

func (s *Schema) parseValid(text []byte) (*jsontree.Value, error) {
	value, err := jsontree.ParseRecord(text)
	if err != nil {
		return nil, err
	}
	v := validator{tracksEvaluation: s.tracksEvaluation, steps: maxValidationSteps}
	_, err = v.validate(s.root, value, nil)
	return value, cmp.Or(v.abort, err)
}
