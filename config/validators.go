package config

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Validator checks a parsed config value. String describes the valid values in the notation of
// Kafka's documentation.
type Validator interface {
	// check validates value, which is a bool, int64, float64, string or []string.
	check(name string, value any) error
	String() string
}

// Range is a Validator for an inclusive numeric range. An infinite bound means no limit.
type Range struct{ Min, Max float64 }

func (r Range) check(name string, value any) error {
	var f float64
	switch n := value.(type) {
	case int64:
		f = float64(n)
	case float64:
		f = n
	}
	if f < r.Min {
		return invalidValueError(name, value, "Value must be at least "+formatBound(r.Min))
	}
	if f > r.Max {
		return invalidValueError(name, value, "Value must be no more than "+formatBound(r.Max))
	}
	return nil
}

// String returns the range in Kafka's notation, such as "[1,...]".
func (r Range) String() string {
	if math.IsInf(r.Max, 1) {
		return "[" + formatBound(r.Min) + ",...]"
	}
	return "[" + formatBound(r.Min) + ",...," + formatBound(r.Max) + "]"
}

func formatBound(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }

// gzipLevelValidator accepts 1 to 9, or -1 for the default level.
type gzipLevelValidator struct{}

func (gzipLevelValidator) check(name string, value any) error {
	n, ok := value.(int64)
	isInRange := n >= 1 && n <= 9
	if ok && n != -1 && !isInRange {
		return invalidValueError(name, value, "Value must be between 1 and 9 or equal to -1")
	}
	return nil
}
func (gzipLevelValidator) String() string { return "[1,...,9] or -1" }

// OneOf is a Validator that accepts only the listed strings.
type OneOf struct {
	Values     []string
	IgnoreCase bool
}

func (o OneOf) check(name string, value any) error {
	s, _ := value.(string)
	if o.IgnoreCase {
		if !slices.ContainsFunc(o.Values, func(v string) bool { return strings.EqualFold(v, s) }) {
			return invalidValueError(
				name, value, "String must be one of (case insensitive): "+strings.Join(o.Values, ", "),
			)
		}
		return nil
	}
	if !slices.Contains(o.Values, s) {
		return invalidValueError(name, value, "String must be one of: "+strings.Join(o.Values, ", "))
	}
	return nil
}

// String returns the allowed values in Kafka's notation.
func (o OneOf) String() string {
	s := "[" + strings.Join(o.Values, ", ") + "]"
	if o.IgnoreCase {
		return "(case insensitive) " + s
	}
	return s
}

// ListOf is a Validator for lists (KIP-1161). Elements must be non-empty and, if Values is set,
// contained in Values.
type ListOf struct {
	Values   []string
	NonEmpty bool // Requires at least one element.
	// Description is returned by String if Values is empty.
	Description string
}

func (l ListOf) check(name string, value any) error {
	elements, _ := value.([]string)
	if l.NonEmpty && len(elements) == 0 {
		values := "any non-empty value"
		if len(l.Values) > 0 {
			values = l.String()
		}
		return &Error{Text: "Configuration '" + name + "' must not be empty. Valid values include: " + values}
	}
	for _, e := range elements {
		if e == "" {
			return &Error{Text: "Configuration '" + name + "' values must not be empty."}
		}
		if len(l.Values) > 0 && !slices.Contains(l.Values, e) {
			return invalidValueError(name, e, "String must be one of: "+strings.Join(l.Values, ", "))
		}
	}
	return nil
}

// String returns the allowed elements in Kafka's notation.
func (l ListOf) String() string {
	if len(l.Values) == 0 {
		return l.Description
	}
	return "[" + strings.Join(l.Values, ", ") + "]"
}

// nonEmptyValidator rejects the empty string.
type nonEmptyValidator struct{}

func (nonEmptyValidator) check(name string, value any) error {
	if value == "" {
		return invalidValueError(name, value, "String must be non-empty")
	}
	return nil
}
func (nonEmptyValidator) String() string { return "non-empty string" }

// nonNullValidator accepts every value, because a parsed string is never null.
type nonNullValidator struct{}

func (nonNullValidator) check(string, any) error { return nil }
func (nonNullValidator) String() string          { return "non-null string" }

const throttledReplicasFormat = "[partitionId]:[brokerId],[partitionId]:[brokerId],..."

var throttledReplicaPattern = regexp.MustCompile(`^[0-9]+:[0-9]+$`)

// throttledReplicasValidator accepts a single "*" or partition:broker pairs.
type throttledReplicasValidator struct{}

func (throttledReplicasValidator) check(name string, value any) error {
	l, _ := value.([]string)
	if len(l) == 1 && l[0] == "*" {
		return nil
	}
	for _, e := range l {
		if !throttledReplicaPattern.MatchString(e) {
			return invalidValueError(name, "["+strings.Join(l, ", ")+"]",
				name+" must be the literal '*' or a list of replicas in the following format: "+throttledReplicasFormat)
		}
	}
	return nil
}

func (throttledReplicasValidator) String() string { return throttledReplicasFormat }

// Error is a config validation error, like Kafka's ConfigException. Its Text is sent to clients
// verbatim.
type Error struct {
	Text string
	// InvalidRequest selects the error code INVALID_REQUEST instead of INVALID_CONFIG.
	InvalidRequest bool
}

// Error returns Text.
func (e *Error) Error() string { return e.Text }

func invalidValueError(name string, value any, reason string) *Error {
	return &Error{Text: fmt.Sprintf("Invalid value %s for configuration %s: %s", formatValue(value), name, reason)}
}
