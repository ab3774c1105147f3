package avro

import (
	"encoding/json"
	"errors"
	"math"
	"strconv"
	"strings"
	"unicode"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// Encode converts JSON to a binary record.
func (s *Schema) Encode(text []byte, _ string) ([]byte, error) {
	input, err := jsontree.ParseRecord(text)
	if err != nil {
		return nil, err
	}
	c := converter{budget: 8 * base.MaxRecordBytes}
	value, err := c.convert(s.root, input, nil)
	if err != nil {
		return nil, err
	}
	if s.root.kind == "bytes" { // see Decode
		return value.([]byte), nil
	}
	codec, err := s.codec()
	if err != nil {
		return nil, err
	}
	payload, err := codec.Encode(value)
	if len(payload) > base.MaxRecordBytes {
		return nil, base.TooLargef("its encoded form exceeds %d bytes", base.MaxRecordBytes)
	}
	return payload, err
}

// converter validates JSON and builds the library's values from it.
type converter struct {
	// budget is the memory that remains, in bytes. It also bounds the time, which is otherwise
	// exponential in nested unions and in defaults that contain defaults.
	budget int
	depth  int
	// inDefault is set within a default value, which is always in Avro's standard encoding.
	inDefault bool
	// standardOnly rejects the readable forms of logical types, which other implementations do not know.
	standardOnly bool
	// loss grows with each number that is rounded, and more for a float than for a double.
	loss int
}

func (c *converter) charge(bytes int) error {
	c.budget -= bytes
	if c.budget < 0 {
		return base.TooLargef("it has too many values, or too many that could match several union branches; " +
			`name the branch, as in {"com.example.Type": {...}}`)
	}
	return nil
}

func (c *converter) convert(n *node, v *jsontree.Value, path *base.Path) (any, error) {
	if c.depth >= base.MaxDepth {
		return nil, base.TooDeep(base.MaxDepth)
	}
	if err := c.charge(2*entryMemory + len(v.Text)); err != nil {
		return nil, err
	}
	c.depth++
	defer func() { c.depth-- }()
	switch {
	case n.kind == "union":
		return c.convertUnion(n, v, path)
	case n.kind == "record" && v.Kind == jsontree.Object:
		return c.convertRecord(n, v, path)
	case n.kind == "map" && v.Kind == jsontree.Object:
		return c.convertMap(n, v, path)
	case n.kind == "array" && v.Kind == jsontree.Array:
		return c.convertArray(n, v, path)
	case n.kind == "bytes" || n.kind == "fixed":
		return c.convertBytes(n, v, path)
	}
	return c.convertScalar(n, v, path)
}

func typeMismatch(n *node, v *jsontree.Value, path *base.Path) error {
	return path.Errorf("expected %s, but got %s", n, v)
}

func (c *converter) convertScalar(n *node, v *jsontree.Value, path *base.Path) (any, error) {
	isInteger := n.kind == "int" || n.kind == "long"
	switch {
	case n.kind == "null" && v.Kind == jsontree.Null:
		return nil, nil
	case n.kind == "boolean" && v.Kind == jsontree.Bool:
		return v.Text == "true", nil
	case n.kind == "string" && v.Kind == jsontree.String:
		return v.Text, nil
	case n.kind == "enum" && v.Kind == jsontree.String:
		if _, ok := n.members[v.Text]; !ok {
			return nil, path.Errorf("%s is not a symbol of %s, such as %q", v, n, n.symbols[:min(len(n.symbols), 10)])
		}
		return v.Text, nil
	case n.logical.layout != "" && v.Kind == jsontree.String && !c.standardOnly:
		return n.logical.parseTime(v, path)
	case isInteger && v.Kind == jsontree.Number:
		return convertInteger(n, v, path)
	case n.kind == "float" || n.kind == "double":
		return c.convertFloat(n, v, path)
	}
	return nil, typeMismatch(n, v, path)
}

func convertInteger(n *node, v *jsontree.Value, path *base.Path) (any, error) {
	number := jsontree.ParseDecimal(v.Text)
	if !number.IsInteger() {
		return nil, path.Errorf("expected %s, but got the fraction %s", n, v)
	}
	value := number.Unscaled(0, 19)
	fitsLong := value != nil && value.IsInt64()
	overflowsInt := fitsLong && n.kind == "int" && value.Int64() != int64(int32(value.Int64()))
	if !fitsLong || overflowsInt {
		return nil, path.Errorf("%s is outside the range of the type %s", v, n)
	}
	return value.Int64(), nil
}

func (c *converter) convertFloat(n *node, v *jsontree.Value, path *base.Path) (any, error) {
	isNonFinite := v.Text == "NaN" || strings.TrimPrefix(v.Text, "-") == "Infinity"
	special := v.Kind == jsontree.String && isNonFinite
	if v.Kind != jsontree.Number && !special {
		return nil, typeMismatch(n, v, path)
	}
	bits := 64
	if n.kind == "float" {
		bits = 32
	}
	value, err := strconv.ParseFloat(v.Text, bits)
	if err != nil {
		return nil, path.Errorf("%s is outside the range of the type %s", v, n)
	}
	if math.IsNaN(value) {
		value = math.Float64frombits(0x7ff8 << 48) // Java's NaN
	}
	if !special && !c.inDefault && isRounded(v.Text, value, bits) {
		c.loss += 64 / bits
	}
	if bits == 32 {
		return float32(value), nil
	}
	return value, nil
}

// isRounded reports whether value differs from the integer literal, or prints as another fraction.
func isRounded(literal string, value float64, bits int) bool {
	number := jsontree.ParseDecimal(literal)
	if number.IsInteger() && math.Abs(value) < 1e20 { // a long could hold it
		return number != jsontree.ParseDecimal(strconv.FormatFloat(value, 'f', 0, bits))
	}
	return number != jsontree.ParseDecimal(strconv.FormatFloat(value, 'e', -1, bits))
}

func (c *converter) convertBytes(n *node, v *jsontree.Value, path *base.Path) (any, error) {
	switch {
	case n.logical.isDecimal() && v.Kind == jsontree.Number && !c.standardOnly:
		return c.convertDecimal(n, v, path)
	case n.logical.name == "duration" && v.Kind == jsontree.Object && !c.standardOnly:
		return parseDuration(v, path)
	case v.Kind != jsontree.String:
		return nil, typeMismatch(n, v, path)
	}
	if data, ok := parseUUID(v.Text); ok && n.logical.name == "uuid" && !c.standardOnly {
		return data, nil
	}
	// In the standard encoding, the string "1,5" holds the three bytes of the number 3222581.
	mayBeTyped := n.logical.isDecimal() && !c.inDefault && !strings.ContainsFunc(v.Text, isUntypable)
	isNumber := mayBeTyped && strings.Trim(v.Text, "-.0123456789") == "" && json.Valid([]byte(v.Text))
	if mayBeTyped && !isNumber {
		return nil, path.Errorf("%s is not a decimal; write a number such as 1234.50, without quotes", v)
	}
	data := make([]byte, 0, len(v.Text))
	for _, r := range v.Text {
		if r > 0xff {
			return nil, path.Errorf(`%q is not a byte; write each byte as a character from \u0000 to \u00ff`, r)
		}
		data = append(data, byte(r))
	}
	sizeMatches := n.kind == "bytes" || len(data) == n.size
	if isNumber { // If its bytes are a valid decimal too, a guess would corrupt one of the two.
		if _, valid := n.logical.formatDecimal(data); valid && sizeMatches {
			return nil, path.Errorf("%s could be a number or the bytes of a decimal; write the number without quotes", v)
		}
		return c.convertDecimal(n, v, path)
	}
	if !sizeMatches {
		return nil, path.Errorf("%s has %d bytes, but got %d", n, n.size, len(data))
	}
	return data, nil
}

func isUntypable(r rune) bool { return !unicode.IsGraphic(r) && r != '\t' && r != '\r' && r != '\n' }

func (c *converter) convertDecimal(n *node, v *jsontree.Value, path *base.Path) (any, error) {
	if err := c.charge(8 * min(n.size+n.logical.precision/16, base.MaxRecordBytes+1)); err != nil {
		return nil, err
	}
	if n.logical.name == bigDecimal {
		return parseBigDecimal(v, path)
	}
	unscaled := jsontree.ParseDecimal(v.Text).Unscaled(n.logical.scale, n.logical.precision)
	if unscaled == nil {
		return nil, path.Errorf("%s does not fit a decimal with %d digits, %d of them after the decimal point",
			v, n.logical.precision, n.logical.scale)
	}
	return jsontree.ToTwosComplement(unscaled, n.size), nil
}

func (c *converter) convertArray(n *node, v *jsontree.Value, path *base.Path) (any, error) {
	items := []any{}
	for i, item := range v.Items {
		value, err := c.convert(n.element, item, path.Index(i))
		if err != nil {
			return nil, err
		}
		items = append(items, value)
	}
	return items, nil
}

func (c *converter) convertMap(n *node, v *jsontree.Value, path *base.Path) (_ any, err error) {
	members := map[string]any{}
	for _, member := range v.Items {
		if err := c.charge(entryMemory + len(member.Key)); err != nil {
			return nil, err
		}
		members[member.Key], err = c.convert(n.element, member, path.Field(member.Key))
		if err != nil {
			return nil, err
		}
	}
	return members, nil
}

func (c *converter) convertRecord(n *node, v *jsontree.Value, path *base.Path) (_ any, err error) {
	if err := c.charge(mapMemory + 8*len(v.Items)); err != nil {
		return nil, err
	}
	for _, member := range v.Items {
		if _, ok := n.members[member.Key]; !ok && !c.inDefault {
			return nil, path.Field(member.Key).Errorf("%s has no such field", n)
		}
	}
	members := map[string]any{}
	for _, f := range n.fields {
		members[f.name], err = c.convertField(f, v.Get(f.name), path.Field(f.name))
		if err != nil {
			return nil, err
		}
	}
	return members, nil
}

func (c *converter) convertField(f *field, v *jsontree.Value, path *base.Path) (any, error) {
	if v != nil {
		return c.convert(f.typ, v, path)
	}
	if f.defaultValue == nil {
		return nil, path.Errorf("the field is missing and has no default value; its type is %s", f.typ)
	}
	defer func(previous bool) { c.inDefault = previous }(c.inDefault)
	c.inDefault = true
	value, err := c.convert(f.typ, f.defaultValue, path)
	if err != nil && !errors.Is(err, base.ErrTooLarge) {
		return nil, path.Errorf("the field is missing, and its default value is not a valid %s", f.typ)
	}
	return value, err
}

// candidate is a way to read a JSON value as a branch of a union.
type candidate struct {
	branch *node
	value  *jsontree.Value
	likely bool // its error explains why the value does not match
}

// candidates returns the branch that a wrapper {"branch": value} names, then the branches whose usual
// JSON form is that of v, and then the remaining branches.
func (c *converter) candidates(n *node, v *jsontree.Value) []candidate {
	var candidates []candidate
	if v.Kind == jsontree.Object && len(v.Items) == 1 && !c.inDefault {
		if branch := n.branchByTag(v.Items[0].Key); branch != nil {
			candidates = append(candidates, candidate{branch, v.Items[0], true})
		}
	}
	for _, preferred := range []bool{true, false} {
		for _, branch := range n.branches {
			if (c.inDefault || branch.prefers(v.Kind)) == preferred {
				isQuotedDecimal := branch.logical.isDecimal() && v.Kind == jsontree.String
				candidates = append(candidates, candidate{branch, v, preferred || isQuotedDecimal})
			}
		}
	}
	return candidates
}

// convertUnion selects the branch that a wrapper names. Otherwise it selects the first of the
// candidates that accept v with the least rounding.
func (c *converter) convertUnion(n *node, v *jsontree.Value, path *base.Path) (any, error) {
	if err := c.charge(mapMemory + 8*len(n.branches)); err != nil {
		return nil, err
	}
	var firstErr error
	var best map[string]any
	before, bestLoss := c.loss, math.MaxInt
	for _, candidate := range c.candidates(n, v) {
		c.loss = before
		value, err := c.convert(candidate.branch, candidate.value, path)
		isExactOrNamed := c.loss == before || candidate.value != v
		switch {
		case err == nil && candidate.branch.kind == "null":
			return nil, nil
		case err == nil && isExactOrNamed:
			return map[string]any{candidate.branch.tag(): value}, nil
		case err == nil && c.loss < bestLoss:
			best, bestLoss = map[string]any{candidate.branch.tag(): value}, c.loss
		case errors.Is(err, base.ErrTooLarge):
			return nil, err
		case firstErr == nil && candidate.likely:
			firstErr = err
		}
	}
	if best != nil {
		c.loss = bestLoss
		return best, nil
	}
	if firstErr != nil {
		return nil, firstErr
	}
	return nil, typeMismatch(n, v, path)
}
