package recordfilter

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/tidwall/gjson"

	"minikafka/admin"
	"minikafka/records/recordpath"
)

// ErrUnordered is the reason why a record cannot be tested if <, <=, > or >= compares a number with text.
var ErrUnordered = errors.New("invalid comparison")

// fieldCondition compares the values at a path with an operand.
type fieldCondition struct {
	pathText string
	path     recordpath.Path
	// accepted says whether a value may be less than, equal to and greater than the operand.
	accepted [3]bool

	operand string
	number  *big.Float // Nil unless the operand is a number.
	rounded float64    // The number, rounded.
	instant time.Time
	isTime  bool

	// errUnordered is the reason why a number cannot be tested, or nil. metNumber applies to the current record.
	errUnordered error
	metNumber    bool

	wasTested bool // A record has been tested.
	wasFound  bool // A tested record had a value at the path, or may have had one.
}

//nolint:gochecknoglobals // It is constant.
var comparisons = map[string][3]bool{
	"": {true, true, true}, "=": {false, true, false}, "==": {false, true, false}, "!=": {true, false, true},
	"<": {true, false, false}, "<=": {true, true, false}, ">": {false, false, true}, ">=": {false, true, true},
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
	accepted, isOperator := comparisons[operator]
	if err == nil && !isOperator {
		err = fmt.Errorf("%s is neither part of a path nor a comparison", rest)
	}
	if err == nil && swappedComparison().MatchString(rest) {
		err = fmt.Errorf("=%c is no comparison: use %[1]c=, or =%s for that text", rest[1], rest)
	}
	if err != nil {
		return nil, admin.Errorf(admin.ErrInvalidArgument,
			"invalid field=%s: %v; write a condition such as customer.id=42, total>=100 or items[*].sku=A", field, err)
	}

	operand := strings.TrimSpace(rest[len(operator):])
	c := &fieldCondition{
		pathText: strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(field), rest)),
		path:     p,
		accepted: accepted,
		operand:  jsonText([]byte(operand)),
		number:   parseJSONNumber(operand),
	}
	if c.number != nil {
		c.rounded, _ = c.number.Float64()
	}
	c.instant, c.isTime = parseTime(c.operand)
	if c.isOrdering() && c.number == nil {
		c.errUnordered = fmt.Errorf("%w: %s is a number, but %q is not; write a number such as 1.5, or a Unix time",
			ErrUnordered, c.pathText, c.operand)
	}
	return c, nil
}

func (c *fieldCondition) match(r *admin.Record) (bool, error) {
	document := ReplaceNonFinite(content(r.Value, &r.DecodedValue))
	c.wasTested, c.metNumber = true, false
	c.wasFound = c.wasFound || r.DecodedValue.Err != nil
	// Validation costs far more than the lookup, and most records do not match.
	if c.path.Contains(gjson.ParseBytes(document), c.accepts) && gjson.ValidBytes(document) {
		return true, nil
	}
	if c.metNumber {
		return false, c.errUnordered
	}
	return false, r.DecodedValue.Err
}

// isOrdering reports whether the comparison is one of <, <=, > and >=.
func (c *fieldCondition) isOrdering() bool { return c.accepted[0] != c.accepted[2] }

func (c *fieldCondition) accepts(value gjson.Result) bool {
	c.wasFound = true
	text := value.Raw
	if value.Type == gjson.String {
		text = value.Str
	}
	if c.isTime {
		if t, ok := parseTime(text); ok {
			return c.accepted[t.Compare(c.instant)+1]
		}
	}
	if c.number == nil && value.Type != gjson.String && c.isOrdering() { // "null" would follow every date.
		c.metNumber = c.metNumber || value.Type == gjson.Number
		return false
	}
	if c.number == nil {
		return c.accepted[strings.Compare(text, c.operand)+1]
	}
	// Rounding keeps the order of numbers that it does not make equal.
	if value.Type == gjson.Number && value.Num != c.rounded {
		return c.accepted[cmp.Compare(value.Num, c.rounded)+1]
	}
	if n := parseJSONNumber(text); n != nil {
		return c.accepted[n.Cmp(c.number)+1]
	}
	return c.accepted == comparisons["!="] // Other values have no order relative to a number.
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

// parseJSONNumber returns nil if text is not a number. Unlike a float64, the result distinguishes
// all 128-bit IDs.
func parseJSONNumber(text string) *big.Float {
	const maxDigits, precision = 64, 256
	if text == "" || len(text) > maxDigits || !json.Valid([]byte(text)) {
		return nil
	}
	n, _, _ := big.ParseFloat(text, 10, precision, big.ToNearestEven)
	return n
}

// parseTime parses a timestamp, a date or a time of day in ISO 8601, or a Protobuf duration such as "1.5s". Their
// texts have varying decimals and offsets, so they do not sort in time order. A value without an offset is in UTC.
func parseTime(text string) (_ time.Time, ok bool) {
	if d, err := time.ParseDuration(text); err == nil && strings.HasSuffix(text, "s") {
		return time.Time{}.Add(d), true
	}
	text = strings.Replace(text, " ", "T", 1)
	for _, layout := range []string{
		time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04Z07:00", "2006-01-02T15:04", time.DateOnly,
		time.TimeOnly, "15:04",
	} {
		if t, err := time.Parse(layout, text); err == nil { // It also accepts decimals after the seconds.
			return t, true
		}
	}
	return time.Time{}, false
}
