package web

import (
	"bytes"
	"encoding/json"
	"math"
	"math/big"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"minikafka/protocol"
)

// recordFilter selects the records of a search, live tail or export. A record must meet all
// conditions. A recordFilter is not safe for concurrent use.
type recordFilter struct {
	since, until int64 // Timestamp range [since, until) in Unix milliseconds.
	conditions   []func(*protocol.Record) bool
}

// maxRepeatedConditions limits the header conditions, and the field conditions, of a filter. Each
// one scans the record again, and a scan cannot be canceled within a batch.
const maxRepeatedConditions = 8

// parseRecordFilter reads the query parameters q, key, header, field, since and until.
func parseRecordFilter(q url.Values) (*recordFilter, error) {
	f := &recordFilter{since: math.MinInt64, until: math.MaxInt64}
	for name, bound := range map[string]*int64{"since": &f.since, "until": &f.until} {
		if q.Get(name) == "" {
			continue
		}
		t, err := time.Parse(time.RFC3339, q.Get(name))
		if err != nil {
			return nil, httpErrorf(http.StatusBadRequest,
				"invalid %s=%s: must be a timestamp such as 2026-01-31T12:00:00Z",
				name, q.Get(name))
		}
		*bound = t.UnixMilli()
	}
	if max(len(q["header"]), len(q["field"])) > maxRepeatedConditions {
		return nil, httpErrorf(http.StatusBadRequest,
			"too many conditions: header and field can each be given at most %d times",
			maxRepeatedConditions)
	}
	// The cheapest conditions come first.
	if key := q.Get("key"); key != "" {
		f.conditions = append(f.conditions, func(r *protocol.Record) bool { return string(r.Key) == key })
	}
	for _, header := range q["header"] {
		f.conditions = append(f.conditions, headerCondition(header))
	}
	if text := q.Get("q"); text != "" {
		f.conditions = append(f.conditions, textCondition(text))
	}
	for _, field := range q["field"] {
		condition, err := fieldCondition(field)
		if err != nil {
			return nil, err
		}
		f.conditions = append(f.conditions, condition)
	}
	return f, nil
}

func (f *recordFilter) isEmpty() bool {
	return len(f.conditions) == 0 && f.since == math.MinInt64 && f.until == math.MaxInt64
}

func (f *recordFilter) matches(timestamp int64, r *protocol.Record) bool {
	if timestamp < f.since || timestamp >= f.until && f.until != math.MaxInt64 {
		return false
	}
	for _, condition := range f.conditions {
		if !condition(r) {
			return false
		}
	}
	return true
}

// headerCondition matches records that have a header, given as "name" or "name=value".
func headerCondition(header string) func(*protocol.Record) bool {
	wantName, wantValue, hasValue := strings.Cut(header, "=")
	return func(r *protocol.Record) bool {
		for name, value := range r.AllHeaders() {
			if string(name) == wantName && (!hasValue || string(value) == wantValue) {
				return true
			}
		}
		return false
	}
}

// textCondition matches records whose key, value or a header value contains text, ignoring case.
func textCondition(text string) func(*protocol.Record) bool {
	lower := []byte(strings.ToLower(text))
	contains := func(b []byte) bool { return bytes.Contains(bytes.ToLower(b), lower) }
	if utf8.RuneCountInString(text) == len(text) { // ASCII text needs no decoding or allocation.
		var buf []byte
		var toLower [256]byte
		for c := range toLower {
			if toLower[c] = byte(c); 'A' <= c && c <= 'Z' {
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
	return func(r *protocol.Record) bool {
		if contains(r.Value) || contains(r.Key) {
			return true
		}
		for _, value := range r.AllHeaders() {
			if contains(value) {
				return true
			}
		}
		return false
	}
}

// maxFieldDepth limits the segments of a field path, each of which parses the value again.
const maxFieldDepth = 16

// fieldCondition matches records whose value is JSON with a field, given as a dotted path such as
// items.0.sku, optionally followed by =, !=, <, <=, > or >= and an operand.
func fieldCondition(field string) (func(*protocol.Record) bool, error) {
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
		return nil, httpErrorf(http.StatusBadRequest,
			"invalid field=%s: must be a path with an optional comparison, such as customer.id=42 or total>=100",
			field)
	}
	number := parseJSONNumber(operand)
	operand = jsonText([]byte(operand))
	return func(r *protocol.Record) bool {
		value := lookupJSON(r.Value, segments)
		if value == nil {
			return false
		}
		text := jsonText(value)
		if number == nil {
			return accepted[strings.Compare(text, operand)+1]
		}
		if n := parseJSONNumber(text); n != nil {
			return accepted[n.Cmp(number)+1]
		}
		return operator == "!=" // Other values have no order relative to a number.
	}, nil
}

// lookupJSON returns the JSON value at path, or nil if there is none or doc is not valid JSON.
func lookupJSON(doc json.RawMessage, path []string) json.RawMessage {
	if !json.Valid(doc) {
		return nil
	}
	for _, segment := range path {
		if doc = jsonChild(doc, segment); doc == nil {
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
	if !isObject && (open != json.Delim('[') || err != nil) {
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
