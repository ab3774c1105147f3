package recordfilter

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/tidwall/gjson"

	"minikafka/admin"
	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordpath"
)

// ErrUnordered is the reason why a record cannot be tested if <, <=, > or >= compares a number with text.
var ErrUnordered = errors.New("invalid comparison")

// fieldCondition compares the values at a path with operands.
type fieldCondition struct {
	text, pathText string
	path           recordpath.Path
	operator       string // One of =, !=, <, <=, > and >=, or empty if the field only has to exist.
	operandText    string
	// operands has several only for = and !=, which then mean "one of" and "none of".
	operands []operand

	// errUnordered is the reason why a number cannot be tested, or nil. metNumber applies to the current record.
	errUnordered error
	metNumber    bool

	wasTested bool // A record has been tested.
	wasFound  bool // A tested record had a value at the path, or may have had one.
}

// swappedComparison matches a mistyped >= or <= with a number. Other text, such as <none>, is a value.
//
//nolint:gochecknoglobals // It is compiled on first use.
var swappedComparison = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^=[<>] *-?\d`) })

func newFieldCondition(field string) (*fieldCondition, error) {
	p, rest, err := recordpath.ParsePrefix(field)
	operator := rest[:min(len(rest), 1)]
	if strings.HasPrefix(rest[len(operator):], "=") {
		operator += "="
	}
	if err == nil && !slices.Contains([]string{"", "=", "==", "!=", "<", "<=", ">", ">="}, operator) {
		err = fmt.Errorf("%s is neither part of a path nor a comparison", rest)
	}
	if err == nil && swappedComparison().MatchString(rest) {
		err = fmt.Errorf("=%c is no comparison: use %[1]c=, or =%s for that text", rest[1], rest)
	}
	if err != nil {
		return nil, admin.Errorf(admin.ErrInvalidArgument,
			"invalid field=%s: %v; write a condition such as customer.id=42, total>=100 or items[*].sku=A", field, err)
	}

	c := &fieldCondition{
		text: field, pathText: strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(field), rest)), path: p,
		operator: strings.Replace(operator, "==", "=", 1), operandText: strings.TrimSpace(rest[len(operator):]),
	}
	c.operands = []operand{newOperand(c.operandText)}
	// The whole text remains an operand, so that a value with | in it matches without quotes. A value such as a||b is
	// no list: it must not match empty text.
	alternatives := recordpath.Split(c.operandText, '|')
	if len(alternatives) > 1 && !c.isOrdering() && !slices.Contains(alternatives, "") {
		if len(alternatives) > maxAlternatives {
			return nil, admin.Errorf(admin.ErrInvalidArgument, "invalid field=%.60s: it has more than %d alternatives",
				field, maxAlternatives)
		}
		for _, text := range alternatives {
			c.operands = append(c.operands, newOperand(text))
		}
	}
	if c.isOrdering() && !c.operands[0].isNumber {
		c.errUnordered = fmt.Errorf("%w: %s is a number, but %q is not; write a number such as 1.5, or a Unix time",
			ErrUnordered, c.pathText, c.operands[0].text)
	}
	return c, nil
}

func (c *fieldCondition) match(r *admin.Record) (bool, error) {
	document := ReplaceNonFinite(content(r.Value, &r.DecodedValue))
	c.wasTested, c.metNumber = true, false
	c.wasFound = c.wasFound || r.DecodedValue.Err != nil
	accepts := func(value gjson.Result) bool {
		c.wasFound, c.metNumber = true, c.metNumber || value.Type == gjson.Number
		return c.accepts(value)
	}
	// Validation costs far more than the lookup, and most records do not match.
	if c.path.Contains(gjson.ParseBytes(document), accepts) && gjson.ValidBytes(document) {
		return true, nil
	}
	if c.metNumber && c.errUnordered != nil {
		return false, c.errUnordered
	}
	return false, r.DecodedValue.Err
}

// isOrdering reports whether the comparison is one of <, <=, > and >=.
func (c *fieldCondition) isOrdering() bool {
	return c.operator != "" && (c.operator[0] == '<' || c.operator[0] == '>')
}

func (c *fieldCondition) accepts(value gjson.Result) bool {
	if c.operator == "" {
		return true
	}
	if !c.isOrdering() {
		for i := range c.operands {
			if c.operands[i].equals(value) {
				return c.operator == "="
			}
		}
		return c.operator == "!="
	}
	order, isOrdered := c.operands[0].orderOf(value)
	if order == 0 {
		return isOrdered && len(c.operator) == 2
	}
	return order < 0 == (c.operator[0] == '<')
}

// checkCompatible returns an error if c and a later condition demand different values of one field, because the user
// then means "or". An empty range is no error: a script may compute its bounds.
func (c *fieldCondition) checkCompatible(later *fieldCondition) error {
	elements, _ := c.path.CutWildcards()
	equateOneValue := c.operator == "=" && later.operator == "=" && len(elements) == 0 && c.path.Equal(later.path)
	// Both directions count, because the number 1 equals both 1.0 and "1".
	if !equateOneValue || c.acceptsOperandOf(later) || later.acceptsOperandOf(c) {
		return nil
	}
	return admin.Errorf(admin.ErrInvalidArgument, "no record can have both %s and %s, and a record must meet all "+
		"conditions; to accept either value, write '%s=%s|%s'",
		c.text, later.text, c.pathText, c.operandText, later.operandText)
}

func (c *fieldCondition) acceptsOperandOf(other *fieldCondition) bool {
	return slices.ContainsFunc(other.operands, func(o operand) bool {
		asText := gjson.Result{Type: gjson.String, Str: o.text}
		return c.accepts(asText) || schemaformat.IsNumber(o.text) && c.accepts(gjson.Parse(o.text))
	})
}

// stringOrNonFinite matches a JSON string, or a number that only Python's json.dumps writes.
//
//nolint:gochecknoglobals // constant, and compiled on first use
var stringOrNonFinite = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(recordpath.QuotedName + `|NaN|Infinity`)
})

// ReplaceNonFinite returns document with the string "NaN" in place of NaN, and a huge number in place of Infinity.
func ReplaceNonFinite(document []byte) []byte {
	mayHaveOne := bytes.Contains(document, []byte("NaN")) || bytes.Contains(document, []byte("Infinity"))
	if !mayHaveOne || gjson.ValidBytes(document) {
		return document
	}
	return stringOrNonFinite().ReplaceAllFunc(document, func(token []byte) []byte {
		switch string(token) {
		case "NaN":
			return []byte(`"NaN"`)
		case "Infinity":
			return []byte("1e999")
		}
		return token
	})
}

// jsonText returns the content of a JSON string, and any other input unchanged.
func jsonText(value []byte) string {
	var s string
	if bytes.HasPrefix(value, []byte(`"`)) && json.Unmarshal(value, &s) == nil {
		return s
	}
	return string(value)
}
