// Package recordfilter selects records by their key, headers, text and JSON fields, for the console's
// searches and for `minikafka consume`. Conditions also apply to decoded keys and values.
package recordfilter

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math/big"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"minikafka/internal/admin"
)

const (
	// maxRepeatedConditions limits the header conditions, and the field conditions, of a filter. Each
	// one scans the record again, and a scan cannot be canceled within a record.
	maxRepeatedConditions = 8
	// maxFieldDepth limits the segments of a field path, each of which parses the value again.
	maxFieldDepth = 16
)

// Conditions lists what a record must have. Empty conditions match every record.
type Conditions struct {
	Text    string   // Occurs in the key, the value or a header value, ignoring case.
	Key     string   // Equals the key.
	Headers []string // Each is "name" or "name=value".
	// Fields holds dotted paths into a JSON value, such as items.0.sku, each optionally followed by =, !=,
	// <, <=, > or >= and an operand.
	Fields []string
}

// Filter matches records against Conditions. It is not safe for concurrent use.
type Filter struct {
	headers []func(*admin.Record) bool
	content []condition // The conditions that need the decoded record.
}

// condition reports whether a record matches. If it does not, the error is the reason why a part that could
// have matched was not decoded, or nil.
type condition func(*admin.Record) (bool, error)

// New returns the Filter for c. The error wraps admin.ErrInvalidArgument.
func New(c Conditions) (*Filter, error) {
	if max(len(c.Headers), len(c.Fields)) > maxRepeatedConditions {
		return nil, admin.Errorf(admin.ErrInvalidArgument,
			"too many conditions: header and field can each be given at most %d times", maxRepeatedConditions)
	}
	f := new(Filter)
	for _, header := range c.Headers {
		f.headers = append(f.headers, headerCondition(header))
	}
	// The cheapest conditions come first.
	if c.Key != "" {
		f.content = append(f.content, keyCondition(c.Key))
	}
	if c.Text != "" {
		f.content = append(f.content, textCondition(c.Text))
	}
	for _, field := range c.Fields {
		condition, err := fieldCondition(field)
		if err != nil {
			return nil, err
		}
		f.content = append(f.content, condition)
	}
	return f, nil
}

// IsEmpty reports whether f matches every record.
func (f *Filter) IsEmpty() bool { return len(f.headers)+len(f.content) == 0 }

// Match reports whether r meets all conditions. It calls decode, unless that is nil, before the first
// condition that depends on r.DecodedKey or r.DecodedValue.
//
// A non-nil error means that the result is unknown: r could match, but failed to decode for that reason.
func (f *Filter) Match(r *admin.Record, decode func(*admin.Record)) (matches bool, unknown error) {
	for _, hasHeader := range f.headers {
		if !hasHeader(r) {
			return false, nil
		}
	}
	if decode != nil && len(f.content) > 0 {
		decode(r)
	}
	for _, condition := range f.content {
		matches, err := condition(r)
		if !matches && err == nil {
			return false, nil
		}
		if !matches {
			unknown = cmp.Or(unknown, err)
		}
	}
	return unknown == nil, unknown
}

func headerCondition(header string) func(*admin.Record) bool {
	wantName, wantValue, hasValue := strings.Cut(header, "=")
	return func(r *admin.Record) bool {
		for name, value := range r.Headers {
			matchesValue := !hasValue || string(value) == wantValue
			if string(name) == wantName && matchesValue {
				return true
			}
		}
		return false
	}
}

func keyCondition(key string) condition {
	return func(r *admin.Record) (bool, error) {
		return string(r.Key) == key || jsonText(r.DecodedKey.JSON) == key, r.DecodedKey.Err
	}
}

// content returns the decoded form of a key or value if there is one, and otherwise its bytes.
func content(raw []byte, decoded *admin.Decoded) []byte {
	if decoded.JSON != nil {
		return decoded.JSON
	}
	return raw
}

func textCondition(text string) condition {
	lower := []byte(strings.ToLower(text))
	contains := func(b []byte) bool { return bytes.Contains(bytes.ToLower(b), lower) }
	if utf8.RuneCountInString(text) == len(text) { // ASCII text needs no decoding or allocation.
		var buf []byte
		var toLower [256]byte
		for c := range toLower {
			toLower[c] = byte(c)
			if 'A' <= c && c <= 'Z' {
				toLower[c] += 'a' - 'A'
			}
		}
		contains = func(b []byte) bool {
			buf = append(buf[:0], b...)
			for i, c := range buf {
				buf[i] = toLower[c]
			}
			return bytes.Contains(buf, lower)
		}
	}
	return func(r *admin.Record) (bool, error) {
		if contains(content(r.Value, &r.DecodedValue)) || contains(content(r.Key, &r.DecodedKey)) {
			return true, nil
		}
		// A key without a schema is only presumed to be an integer or a UUID.
		if key := &r.DecodedKey; key.JSON != nil && key.SchemaID == 0 && key.SchemaGUID == "" && contains(r.Key) {
			return true, nil
		}
		for _, value := range r.Headers {
			if contains(value) {
				return true, nil
			}
		}
		return false, cmp.Or(r.DecodedValue.Err, r.DecodedKey.Err)
	}
}

func fieldCondition(field string) (condition, error) {
	path := field
	operator := ""
	operand := ""
	if i := strings.IndexAny(field, "=!<>"); i >= 0 {
		end := i + 1
		if strings.HasPrefix(field[end:], "=") {
			end++
		}
		path = field[:i]
		operator = field[i:end]
		operand = strings.TrimSpace(field[end:])
	}
	// Each entry says whether the field may be less than, equal to and greater than the operand.
	accepted, ok := map[string][3]bool{
		"": {true, true, true}, "=": {false, true, false}, "==": {false, true, false}, "!=": {true, false, true},
		"<": {true, false, false}, "<=": {true, true, false}, ">": {false, false, true}, ">=": {false, true, true},
	}[operator]
	segments := strings.Split(strings.TrimSpace(path), ".")
	if !ok || segments[0] == "" || len(segments) > maxFieldDepth {
		return nil, admin.Errorf(admin.ErrInvalidArgument,
			"invalid field=%s: must be a path with an optional comparison, such as customer.id=42 or total>=100",
			field)
	}
	number := parseJSONNumber(operand)
	operand = jsonText([]byte(operand))
	instant, isTime := parseTime(operand)
	return func(r *admin.Record) (bool, error) {
		value := lookupJSON(content(r.Value, &r.DecodedValue), segments)
		if value == nil {
			return false, r.DecodedValue.Err
		}
		text := jsonText(value)
		if isTime {
			if t, ok := parseTime(text); ok {
				return accepted[t.Compare(instant)+1], nil
			}
		}
		if number == nil {
			return accepted[strings.Compare(text, operand)+1], nil
		}
		if n := parseJSONNumber(text); n != nil {
			return accepted[n.Cmp(number)+1], nil
		}
		return operator == "!=", nil // Other values have no order relative to a number.
	}, nil
}

// lookupJSON returns the JSON value at path, or nil if there is none or doc is not valid JSON.
func lookupJSON(doc json.RawMessage, path []string) json.RawMessage {
	if !json.Valid(doc) {
		return nil
	}
	for _, segment := range path {
		doc = jsonChild(doc, segment)
		if doc == nil {
			return nil
		}
	}
	return doc
}

// jsonChild returns the first member of a valid JSON object with the given name, or the element of
// an array at that index, or nil. It decodes one value at a time, because a map or slice of millions
// of tiny values would take many times the size of the record.
func jsonChild(doc json.RawMessage, name string) json.RawMessage {
	d := json.NewDecoder(bytes.NewReader(doc))
	open, _ := d.Token() // A nil token is rejected below.
	index, err := strconv.Atoi(name)
	isObject := open == json.Delim('{')
	isArrayIndex := open == json.Delim('[') && err == nil
	if !isObject && !isArrayIndex {
		return nil
	}
	var value json.RawMessage
	for i := 0; d.More(); i++ {
		found := i == index
		if isObject {
			key, _ := d.Token() // Decode reports the error.
			found = key == name
		}
		if d.Decode(&value) != nil {
			return nil
		}
		if found {
			return value
		}
	}
	return nil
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
