// Package recordfilter selects records by their key, headers, text and JSON fields, for the console's
// searches and for `minikafka consume`. Conditions also apply to decoded keys and values.
package recordfilter

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strconv"
	"strings"

	"minikafka/admin"
	"minikafka/internal/spec/deadletter"
)

// maxRepeatedConditions limits the header conditions, and the field conditions, of a filter. Each
// one scans the record again, and a scan cannot be canceled within a record.
const maxRepeatedConditions = 8

// Conditions lists what a record must have. Empty conditions match every record.
type Conditions struct {
	Text    string   // Occurs in the key, the value or a header value, ignoring case.
	Key     string   // Equals the key.
	Headers []string // Each is "name" or "name=value".
	// Fields holds paths into a JSON value, such as items.0.sku or items[*].sku, each optionally followed by
	// =, !=, <, <=, > or >= and an operand. One of a path's values must satisfy the comparison. After = and !=,
	// | separates alternatives.
	Fields []string
}

// Filter matches records against Conditions. It is not safe for concurrent use.
type Filter struct {
	headers []func(*admin.Record) bool
	key     condition   // Nil if any key matches.
	content []condition // The conditions that need the decoded value.
	fields  []*fieldCondition
}

// condition reports whether a record matches. If it does not, the error is the reason why a part that could
// have matched was not decoded, or nil.
type condition func(*admin.Record) (bool, error)

// New returns the Filter for c. It rejects two values for one field. The error wraps admin.ErrInvalidArgument.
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
		f.key = keyCondition(c.Key)
	}
	if c.Text != "" {
		f.content = append(f.content, textCondition(c.Text))
	}
	for _, field := range c.Fields {
		condition, err := newFieldCondition(field)
		if err != nil {
			return nil, err
		}
		for _, earlier := range f.fields {
			if err := earlier.checkCompatible(condition); err != nil {
				return nil, err
			}
		}
		f.fields = append(f.fields, condition)
		f.content = append(f.content, condition.match)
	}
	return f, nil
}

// IsEmpty reports whether f matches every record.
func (f *Filter) IsEmpty() bool { return len(f.headers)+len(f.content) == 0 && f.key == nil }

// MissingField returns a path that none of the records had that passed the conditions before it, or "". Such a path
// is often misspelled.
func (f *Filter) MissingField() string {
	for _, field := range f.fields {
		if field.wasTested && !field.wasFound {
			return field.pathText
		}
	}
	return ""
}

// Match reports whether r meets all conditions. It calls decodeKey before the first condition that may depend on
// r.DecodedKey, and likewise decodeValue. Both may be nil. The value of a record with another key is not decoded.
//
// A non-nil error means that the result is unknown: r could match, but failed to decode for that reason.
func (f *Filter) Match(r *admin.Record, decodeKey, decodeValue func()) (matches bool, unknown error) {
	for _, hasHeader := range f.headers {
		if !hasHeader(r) {
			return false, nil
		}
	}
	needsKey := f.key != nil || len(f.content) > 0
	if needsKey && decodeKey != nil {
		decodeKey()
	}
	if f.key != nil {
		if matches, unknown = f.key(r); matches {
			unknown = nil
		} else if unknown == nil {
			return false, nil
		}
	}
	if len(f.content) > 0 && decodeValue != nil {
		decodeValue()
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
	wantInteger, err := strconv.ParseInt(wantValue, 10, 64)
	isIntegerWanted := err == nil
	return func(r *admin.Record) bool {
		for name, value := range r.Headers {
			if string(name) != wantName {
				continue
			}
			n, isInteger := deadletter.Integer(name, value)
			if !hasValue || string(value) == wantValue || isInteger && isIntegerWanted && n == wantInteger {
				return true
			}
		}
		return false
	}
}

func keyCondition(key string) condition {
	var compact bytes.Buffer // Decoded keys have no white space.
	isJSON := json.Compact(&compact, []byte(key)) == nil
	return func(r *admin.Record) (bool, error) {
		matchesDecoded := jsonText(r.DecodedKey.JSON) == key ||
			isJSON && bytes.Equal(r.DecodedKey.JSON, compact.Bytes())
		return string(r.Key) == key || matchesDecoded, r.DecodedKey.Err
	}
}

// content returns the decoded form of a key or value if there is one, and otherwise its bytes.
func content(raw []byte, decoded *admin.Decoded) []byte {
	if decoded.JSON != nil {
		return decoded.JSON
	}
	return raw
}
