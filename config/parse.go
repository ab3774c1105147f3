package config

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"minikafka/internal/lib/humanize"
)

// splitListValue splits a trimmed list as Java's \s*,\s* does, in which \s matches ASCII whitespace.
func splitListValue(list string) []string {
	elements := strings.Split(list, ",")
	for i, element := range elements {
		elements[i] = strings.Trim(element, " \t\n\v\f\r")
	}
	return elements
}

// parseType converts raw to bool, int64 (for all integer types), float64, string or []string,
// following Kafka's rules. It does not run the validator.
func (r *Definition) parseType(raw string) (any, error) {
	trimmed := javaTrim(raw)
	switch r.Type {
	case Boolean:
		switch {
		case strings.EqualFold(trimmed, "true"):
			return true, nil
		case strings.EqualFold(trimmed, "false"):
			return false, nil
		}
		return nil, invalidValueError(r.Name, trimmed, "Expected value to be either true or false")
	case Short, Int, Long:
		bits := map[Type]int{Short: 16, Int: 32, Long: 64}[r.Type]
		n, err := strconv.ParseInt(trimmed, 10, bits)
		if err != nil {
			return nil, invalidValueError(r.Name, trimmed, "Not a number of type "+r.Type.String())
		}
		return n, nil
	case Double:
		f, ok := parseJavaDouble(trimmed)
		if !ok {
			return nil, invalidValueError(r.Name, trimmed, "Not a number of type "+r.Type.String())
		}
		return f, nil
	case List:
		if trimmed == "" {
			return []string{}, nil
		}
		elements := splitListValue(trimmed)
		if r.isPathList {
			for i := range elements {
				elements[i] = unescapePath(elements[i])
			}
		}
		return elements, nil
	case String, Class, PasswordText, typeUndefined:
	}
	return trimmed, nil
}

// Parse parses and validates a config value. The error is an *Error with Kafka's message.
func (r *Definition) Parse(raw string) (any, error) {
	v, err := r.parseType(raw)
	if err != nil {
		return nil, err
	}
	if l, ok := v.([]string); ok {
		v = withoutDuplicates(l)
	}
	if r.Validator == nil {
		return v, nil
	}
	if err := r.Validator.check(r.Name, v); err != nil {
		return nil, err
	}
	return v, nil
}

// Canonical normalizes a value for DescribeConfigs. An unparsable value is returned unchanged.
func (r *Definition) Canonical(raw string) string {
	v, err := r.parseType(raw)
	if err != nil {
		return raw
	}
	if l, ok := v.([]string); ok {
		return formatValue(withoutDuplicates(l))
	}
	return formatValue(v)
}

// toKeyType converts a parsed value to the Go type of the config's Key.
func (r *Definition) toKeyType(v any) any {
	n, isInt := v.(int64)
	switch {
	case isInt && r.unit != 0:
		return toDuration(n, r.unit)
	case isInt && r.Type == Int:
		return int32(n)
	case isInt && r.Type == Short:
		return int16(n)
	case r.Type == PasswordText:
		s, _ := v.(string)
		return Password(s)
	}
	return v
}

// zeroValue returns the value that Get returns for a null config.
func (r *Definition) zeroValue() any {
	switch {
	case r.unit != 0:
		return time.Duration(0)
	case r.Type == Boolean:
		return false
	case r.Type == Int, r.Type == Short, r.Type == Long:
		return r.toKeyType(int64(0))
	case r.Type == Double:
		return float64(0)
	case r.Type == List:
		return []string(nil)
	}
	return r.toKeyType("")
}

// toDuration returns n × unit, saturating on overflow. Kafka uses math.MaxInt64 milliseconds to
// mean "never".
func toDuration(n int64, unit time.Duration) time.Duration {
	limit := int64(math.MaxInt64 / unit)
	switch {
	case n > limit:
		return math.MaxInt64
	case n < -limit:
		return math.MinInt64
	}
	return time.Duration(n) * unit
}

// formatValue formats a parsed value like Kafka's ConfigDef.convertToString.
func formatValue(v any) string {
	switch x := v.(type) {
	case bool:
		return strconv.FormatBool(x)
	case int64:
		return strconv.FormatInt(x, 10)
	case float64:
		return humanize.JavaFloat(x, 64)
	case []string:
		return strings.Join(x, ",")
	case string:
		return x
	}
	return ""
}

// javaTrim trims characters up to U+0020 from both ends, like Java's String.trim.
func javaTrim(s string) string {
	return strings.TrimFunc(s, func(c rune) bool { return c <= ' ' })
}

// parseJavaDouble parses the decimal syntax of Java's Double.parseDouble, including exponents, an f
// or d suffix, NaN and Infinity.
func parseJavaDouble(s string) (float64, bool) {
	if s == "" {
		return 0, false
	}
	if strings.ContainsAny(s, "_xXpP") || strings.EqualFold(strings.TrimLeft(s, "+-"), "inf") {
		return 0, false // Reject underscores, hex floats and "inf", which strconv can accept.
	}
	if last := s[len(s)-1]; strings.IndexByte("fFdD", last) >= 0 {
		s = s[:len(s)-1]
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil && !math.IsInf(f, 0) {
		return 0, false
	}
	return f, true
}

// withoutDuplicates returns l with repeated elements removed (KIP-1161).
func withoutDuplicates(l []string) []string {
	seen := make(map[string]bool, len(l))
	unique := make([]string, 0, len(l))
	for _, e := range l {
		if !seen[e] {
			seen[e] = true
			unique = append(unique, e)
		}
	}
	return unique
}

// AppendToList adds comma-separated elements to a comma-separated list and removes duplicates.
func AppendToList(list, elements string) string {
	return strings.Join(withoutDuplicates(append(splitList(list), splitList(elements)...)), ",")
}

// SubtractFromList removes comma-separated elements from a comma-separated list.
func SubtractFromList(list, elements string) string {
	removed := map[string]bool{}
	for _, e := range splitList(elements) {
		removed[e] = true
	}
	return strings.Join(slices.DeleteFunc(splitList(list), func(e string) bool { return removed[e] }), ",")
}

func splitList(list string) []string {
	if list == "" {
		return nil
	}
	return strings.Split(list, ",")
}
