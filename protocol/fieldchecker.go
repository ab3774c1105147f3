package protocol

import (
	"encoding/binary"
)

// checkedBytes is the length of the prefix of a key, a value or a header that a FieldChecker can rely on.
const checkedBytes = 32

// FieldChecker decides whether a topic accepts the keys, or the values, of produced records. It sees no null data.
// Its arguments can be truncated to checkedBytes, so that a large compressed record need not be buffered, and are
// valid only during the call. It must not block, because its caller can hold a decompression permit.
type FieldChecker interface {
	// HeaderName returns the name of a header that belongs to the field. It is shorter than checkedBytes.
	HeaderName() string
	// Accepts reports whether data is valid. header is the value of the last header with HeaderName, or nil.
	Accepts(header, data []byte) bool
	// Explain returns the message of the RecordError for data that Accepts has rejected.
	Explain(header, data []byte) string
}

// FieldCheckers holds the checkers of a topic. Each may be nil.
type FieldCheckers struct{ Key, Value FieldChecker }

func (c *FieldCheckers) isEmpty() bool { return c.Key == nil && c.Value == nil }

func (c *FieldCheckers) accepts(r *Record) bool {
	return r.passes(c.Key, r.Key) && r.passes(c.Value, r.Value)
}

// addError adds the error of a record that c does not accept.
func (c *FieldCheckers) addError(errs *recordErrorCollector, index int32, r *Record) {
	if !errs.countError(false) {
		return
	}
	checker, data := c.Value, r.Value
	if !r.passes(c.Key, r.Key) {
		checker, data = c.Key, r.Key
	}
	errs.add(index, checker.Explain(r.headerOf(checker), data))
}

// passes reports whether checker, which may be nil, accepts data, which is the key or the value of r.
func (r *Record) passes(checker FieldChecker, data []byte) bool {
	switch {
	case checker == nil || data == nil:
		return true
	case r.HeaderCount == 0:
		return checker.Accepts(nil, data)
	}
	return checker.Accepts(r.headerOf(checker), data)
}

// headerOf returns the value of the last header that belongs to the field of checker, or nil.
func (r *Record) headerOf(checker FieldChecker) (last []byte) {
	name := checker.HeaderName()
	for key, value := range r.AllHeaders() {
		if string(key) == name {
			last = value
		}
	}
	return last
}

// headerNames returns the names of the headers that the checkers need, or nil if there is no checker.
func (c *FieldCheckers) headerNames() (names []string) {
	for _, checker := range []FieldChecker{c.Key, c.Value} {
		if checker != nil {
			names = append(names, checker.HeaderName())
		}
	}
	return names
}

// addHeader appends a header to a record that is not buffered. It omits one whose value is null.
func (r *Record) addHeader(name string, value []byte) {
	if value != nil {
		r.headers = append(binary.AppendVarint(r.headers, int64(len(name))), name...)
		r.headers = append(binary.AppendVarint(r.headers, int64(len(value))), value...)
		r.HeaderCount++
	}
}
