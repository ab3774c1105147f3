package avro

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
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
	c := converter{budget: 8 * base.MaxRecordBytes, out: make([]byte, 0, len(text))}
	if err := c.convert(s.root, input, nil); err != nil {
		return nil, err
	}
	if len(c.out) > base.MaxRecordBytes {
		return nil, base.TooLargef("its encoded form exceeds %d bytes", base.MaxRecordBytes)
	}
	if s.root.kind == "bytes" { // see Decode
		_, lengthBytes := binary.Varint(c.out)
		return c.out[lengthBytes:], nil
	}
	return c.out, nil
}

// The costs of a value, and in addition of a record or a union. Each byte of text costs 1.
const (
	valueCost     = 128
	compositeCost = 336
)

// converter validates JSON and appends its binary encoding to out.
type converter struct {
	out []byte
	// budget is the cost that remains. It bounds the output and the time, which are otherwise
	// exponential in nested unions and in defaults that contain defaults.
	budget int
	depth  int
	// inDefault is set within a default value, which is always in Avro's standard encoding.
	inDefault bool
	// standardOnly rejects the readable forms of logical types, which other implementations do not know.
	standardOnly bool
	// loss grows with each number that is rounded, and more for a float than for a double.
	loss int
	// choices counts the enclosing unions that have several branches besides null. Only they need loss.
	choices int
}

func (c *converter) charge(bytes int) error {
	c.budget -= bytes
	if c.budget < 0 {
		return base.TooLargef("it has too many values, or too many that could match several union branches; " +
			`name the branch, as in {"com.example.Type": {...}}`)
	}
	return nil
}

func (c *converter) convert(n *node, v *jsontree.Value, path *base.Path) error {
	if c.depth >= base.MaxDepth {
		return base.TooDeep(base.MaxDepth)
	}
	if err := c.charge(valueCost + len(v.Text)); err != nil {
		return err
	}
	c.depth++
	defer func() { c.depth-- }()
	switch {
	case n.kind == "union":
		return c.convertUnion(n, v, path)
	case n.kind == "record" && v.Kind == jsontree.Object:
		return c.convertRecord(n, v, path)
	case n.kind == "map" && v.Kind == jsontree.Object, n.kind == "array" && v.Kind == jsontree.Array:
		return c.convertItems(n, v, path)
	case n.kind == "bytes" || n.kind == "fixed":
		data, err := c.convertBytes(n, v, path)
		if n.kind == "bytes" {
			c.writeLong(int64(len(data)))
		}
		c.out = append(c.out, data...)
		return err
	}
	return c.convertScalar(n, v, path)
}

func (c *converter) writeLong(value int64) { c.out = binary.AppendVarint(c.out, value) }

func (c *converter) writeString(text string) {
	c.writeLong(int64(len(text)))
	c.out = append(c.out, text...)
}

func typeMismatch(n *node, v *jsontree.Value, path *base.Path) error {
	return path.Errorf("expected %s, but got %s", n, v)
}

func (c *converter) convertScalar(n *node, v *jsontree.Value, path *base.Path) error {
	isInteger := n.kind == "int" || n.kind == "long"
	switch {
	case n.kind == "string" && v.Kind == jsontree.String:
		c.writeString(v.Text)
	case n.kind == "null" && v.Kind == jsontree.Null:
	case n.kind == "boolean" && v.Kind == jsontree.Bool:
		c.out = append(c.out, 0)
		if v.Text == "true" {
			c.out[len(c.out)-1] = 1
		}
	case n.kind == "enum" && v.Kind == jsontree.String:
		index, ok := n.members[v.Text]
		if !ok {
			return path.Errorf("%s is not a symbol of %s, such as %q", v, n, n.symbols[:min(len(n.symbols), 10)])
		}
		c.writeLong(int64(index))
	case n.logical.isTime() && v.Kind == jsontree.String && !c.standardOnly:
		count, err := n.logical.parseTime(v, path)
		c.writeLong(count)
		return err
	case isInteger && v.Kind == jsontree.Number:
		return c.convertInteger(n, v, path)
	case n.kind == "float" || n.kind == "double":
		return c.convertFloat(n, v, path)
	default:
		return typeMismatch(n, v, path)
	}
	return nil
}

func (c *converter) convertInteger(n *node, v *jsontree.Value, path *base.Path) error {
	bits := 64
	if n.kind == "int" {
		bits = 32
	}
	value, ok := jsontree.ParseInt(v.Text, bits)
	switch {
	case ok:
		c.writeLong(value)
		return nil
	case !jsontree.ParseDecimal(v.Text).IsInteger():
		return path.Errorf("expected %s, but got the fraction %s", n, v)
	}
	return path.Errorf("%s is outside the range of the type %s", v, n)
}

func (c *converter) convertFloat(n *node, v *jsontree.Value, path *base.Path) error {
	isNonFinite := v.Text == "NaN" || strings.TrimPrefix(v.Text, "-") == "Infinity"
	special := v.Kind == jsontree.String && isNonFinite
	if v.Kind != jsontree.Number && !special {
		return typeMismatch(n, v, path)
	}
	bits := 64
	if n.kind == "float" {
		bits = 32
	}
	value, err := strconv.ParseFloat(v.Text, bits)
	if err != nil {
		return path.Errorf("%s is outside the range of the type %s", v, n)
	}
	if math.IsNaN(value) {
		value = math.Float64frombits(0x7ff8 << 48) // Java's NaN
	}
	if c.choices > 0 && !special && !c.inDefault && isRounded(v.Text, value, bits) {
		c.loss += 64 / bits
	}
	if bits == 32 {
		c.out = binary.LittleEndian.AppendUint32(c.out, math.Float32bits(float32(value)))
	} else {
		c.out = binary.LittleEndian.AppendUint64(c.out, math.Float64bits(value))
	}
	return nil
}

// isRounded reports whether value differs from the integer literal, or prints as another fraction.
func isRounded(literal string, value float64, bits int) bool {
	number := jsontree.ParseDecimal(literal)
	if number.IsInteger() && math.Abs(value) < 1e20 { // a long could hold it
		return number != jsontree.ParseDecimal(strconv.FormatFloat(value, 'f', 0, bits))
	}
	return number != jsontree.ParseDecimal(strconv.FormatFloat(value, 'e', -1, bits))
}

func (c *converter) convertBytes(n *node, v *jsontree.Value, path *base.Path) ([]byte, error) {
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
	isNumber := mayBeTyped && strings.Trim(v.Text, "-.0123456789") == "" && jsontree.IsNumber(v.Text)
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

func (c *converter) convertDecimal(n *node, v *jsontree.Value, path *base.Path) ([]byte, error) {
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

// convertItems writes an array or a map as one block, in the order of v.
func (c *converter) convertItems(n *node, v *jsontree.Value, path *base.Path) error {
	if len(v.Items) > 0 {
		c.writeLong(int64(len(v.Items)))
	}
	for i, item := range v.Items {
		var itemPath *base.Path
		if n.kind == "map" {
			c.budget -= len(item.Key) // The value checks it.
			c.writeString(item.Key)
			itemPath = path.Field(item.Key)
		} else {
			itemPath = path.Index(i)
		}
		if err := c.convert(n.element, item, itemPath); err != nil {
			return err
		}
	}
	c.writeLong(0)
	return nil
}

func (c *converter) convertRecord(n *node, v *jsontree.Value, path *base.Path) error {
	if err := c.charge(compositeCost + 8*len(v.Items)); err != nil {
		return err
	}
	for _, member := range v.Items {
		if _, ok := n.members[member.Key]; !ok && !c.inDefault {
			return path.Field(member.Key).Errorf("%s has no such field", n)
		}
	}
	for _, f := range n.fields {
		if err := c.convertField(f, v.Get(f.name), path.Field(f.name)); err != nil {
			return err
		}
	}
	return nil
}

func (c *converter) convertField(f *field, v *jsontree.Value, path *base.Path) error {
	if v != nil {
		return c.convert(f.typ, v, path)
	}
	if f.defaultValue == nil {
		return path.Errorf("the field is missing and has no default value; its type is %s", f.typ)
	}
	defer func(previous bool) { c.inDefault = previous }(c.inDefault)
	c.inDefault = true
	err := c.convert(f.typ, f.defaultValue, path)
	if err != nil && !errors.Is(err, base.ErrTooLarge) {
		return path.Errorf("the field is missing, and its default value is not a valid %s", f.typ)
	}
	return err
}

// candidate is a way to read a JSON value as a branch of a union.
type candidate struct {
	branch *node
	value  *jsontree.Value
	likely bool // its error explains why the value does not match
}

// appendCandidates appends the branch that a wrapper {"branch": value} names, then the branches whose usual
// JSON form is that of v, and then the remaining branches.
func (c *converter) appendCandidates(candidates []candidate, n *node, v *jsontree.Value) []candidate {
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
func (c *converter) convertUnion(n *node, v *jsontree.Value, path *base.Path) error {
	if err := c.charge(compositeCost + 8*len(n.branches)); err != nil {
		return err
	}
	// A map or a record can look like a wrapper, but that choice does not depend on rounding.
	if !n.isOptionalValue() {
		c.choices++
		defer func() { c.choices-- }()
	}
	var firstErr error
	var best []byte
	start, before, bestLoss := len(c.out), c.loss, math.MaxInt
	for _, candidate := range c.appendCandidates(make([]candidate, 0, 4), n, v) {
		c.out, c.loss = c.out[:start], before
		c.writeLong(int64(n.members[candidate.branch.tag()]))
		err := c.convert(candidate.branch, candidate.value, path)
		isExactOrNamed := c.loss == before || candidate.value != v
		switch {
		case err == nil && isExactOrNamed:
			return nil
		case err == nil && c.loss < bestLoss:
			best, bestLoss = slices.Clone(c.out[start:]), c.loss
		case errors.Is(err, base.ErrTooLarge):
			return err
		case firstErr == nil && candidate.likely:
			firstErr = err
		}
	}
	if best != nil {
		c.out, c.loss = append(c.out[:start], best...), bestLoss
		return nil
	}
	if firstErr != nil {
		return firstErr
	}
	return typeMismatch(n, v, path)
}
