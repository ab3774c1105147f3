package shape

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"minikafka/internal/lib/schemaformat/internal/jsontree"
	"minikafka/internal/lib/timelayout"
)

// NumberReader returns a cell as a JSON number. Only the cell's table knows its decimal mark.
type NumberReader func(cell string, isInteger bool) (string, error)

// AppendCell appends the JSON that the cell of a table stands for in s, which is no union. It never guesses. An error
// continues a sentence that starts with the cell.
func (s *Shape) AppendCell(dst []byte, cell string, readNumber NumberReader) ([]byte, error) {
	trimmed := strings.TrimSpace(cell)
	if s.Time.Kind != timelayout.None && (s.Kind != IntegerKind || !jsontree.IsNumber(trimmed)) {
		return s.appendTime(dst, trimmed)
	}
	switch s.Kind { //nolint:exhaustive // The others are written as JSON.
	case AnyKind, StringKind:
		return jsontree.AppendString(dst, cell), nil
	case IntegerKind, NumberKind:
		return s.appendNumber(dst, trimmed, readNumber)
	case BoolKind:
		spellings := []string{"true", "false", "yes", "no", "1", "0", "y", "n", "t", "f"}
		i := slices.Index(spellings, strings.ToLower(trimmed))
		if i < 0 {
			return nil, errors.New("is not true or false")
		}
		return strconv.AppendBool(dst, i%2 == 0), nil
	case EnumKind:
		return s.appendSymbol(dst, cell, readNumber)
	}
	want, example := jsontext.KindBeginObject, `{"a":1}`
	if s.Kind == ArrayKind {
		want, example = jsontext.KindBeginArray, `["a","b"]`
	}
	if value := jsontext.Value(trimmed); value.Kind() != want || !value.IsValid() {
		return nil, fmt.Errorf("is not JSON such as %s", example)
	}
	return append(dst, trimmed...), nil
}

func (s *Shape) appendNumber(dst []byte, cell string, readNumber NumberReader) ([]byte, error) {
	number, err := readNumber(cell, s.Kind == IntegerKind)
	if err != nil && s.HasNaN {
		switch strings.ToLower(cell) {
		case "nan":
			return append(dst, `"NaN"`...), nil
		case "inf", "infinity":
			return append(dst, `"Infinity"`...), nil
		case "-inf", "-infinity":
			return append(dst, `"-Infinity"`...), nil
		}
	}
	whole, fraction, _ := strings.Cut(number, ".")
	if s.Kind == IntegerKind && strings.Trim(fraction, "0") == "" { // 7.0 is the same key as 7.
		number = whole
	}
	return append(dst, number...), err
}

// appendSymbol appends the symbol that a cell spells, or else the only one that differs from it in case and separators.
func (s *Shape) appendSymbol(dst []byte, cell string, readNumber NumberReader) ([]byte, error) {
	out := jsontree.AppendString(dst, cell)
	if slices.ContainsFunc(s.Values, func(v string) bool { return v == string(out[len(dst):]) }) {
		return out, nil
	}
	if trimmed := strings.TrimSpace(cell); slices.Contains(s.Values, trimmed) {
		return append(dst, trimmed...), nil
	}
	if s.Items != nil {
		if out, err := s.Items.AppendCell(dst, cell, readNumber); err == nil {
			return out, nil
		}
	}
	fold := func(r rune) rune {
		if r == '_' || r == '-' || unicode.IsSpace(r) {
			return -1
		}
		return unicode.ToLower(r)
	}
	wanted := strings.Map(fold, string(jsontree.AppendString(nil, strings.TrimSpace(cell))))
	similar := slices.DeleteFunc(slices.Clone(s.Values), func(v string) bool { return strings.Map(fold, v) != wanted })
	if len(similar) != 1 {
		return nil, fmt.Errorf("is not one of %.200s", strings.Join(s.Values, ", "))
	}
	return append(dst, similar[0]...), nil
}

// appendTime appends a time in the layout of s. A cell that has that layout stays as it is.
func (s *Shape) appendTime(dst []byte, cell string) ([]byte, error) {
	want := s.Time
	if _, ok := want.Parse(cell); ok && isStrict(cell) && (s.Pattern == "" || s.AcceptsText(cell)) {
		return jsontree.AppendString(dst, cell), nil
	}
	// A count of the schema's units is certain only if another unit would put it before 1973 or after 5138.
	if count, err := strconv.ParseInt(cell, 10, 64); err == nil && want.Unit != 0 && want.Unit <= time.Second {
		if t, ok := want.FromCount(count); ok && t.Unix() >= 1e8 && t.Unix() < 1e11 {
			return strconv.AppendInt(dst, count, 10), nil
		}
	}
	found, t, ok := timelayout.Detect(cell)
	if ok && !found.IsRegional && !want.IsRegional && canConvert(found, t, want) {
		if s.Kind == IntegerKind {
			return append(dst, want.Format(t)...), nil
		}
		return jsontree.AppendString(dst, want.Format(t)), nil
	}
	if s.Pattern != "" && s.AcceptsText(cell) { // The pattern allows more than times.
		return jsontree.AppendString(dst, cell), nil
	}
	if want.Text == "" {
		want = timelayout.ISO(want.Kind, 0)
	}
	expected := [...]string{
		timelayout.Date:    "a date with a certain year, month and day",
		timelayout.Clock:   "a time of day",
		timelayout.Local:   "a time with a certain date and no time zone",
		timelayout.Instant: "a time with a certain date and a time zone",
	}
	return nil, fmt.Errorf("is not %s; write it like %s", expected[want.Kind], want.Example())
}

// isStrict reports whether a time lacks what package time accepts beyond its layout: a decimal comma, and an hour of
// one digit.
func isStrict(cell string) bool {
	hour, _, hasClock := strings.Cut(cell, ":")
	hasShortHour := hasClock && len(hour)-len(strings.TrimRight(hour, "0123456789")) < 2
	return !hasShortHour && !strings.Contains(cell, ",")
}

// canConvert reports whether the layout to holds t, which has the layout from, without a loss and without a guess.
func canConvert(from timelayout.Layout, t time.Time, to timelayout.Layout) bool {
	hasZone := func(l timelayout.Layout) bool { return strings.Contains(l.Text, "07") }
	converted, ok := to.Parse(to.Format(t))
	switch {
	case !ok:
		return false
	case from.Kind == timelayout.Clock && to.Kind == timelayout.Clock:
		isExact := converted.Second() == t.Second() && converted.Nanosecond() == t.Nanosecond()
		return isExact && hasZone(from) == hasZone(to)
	case from.Kind == timelayout.Clock || to.Kind == timelayout.Clock:
		return false
	}
	// A spreadsheet adds midnight to a date, and pandas omits it from a time.
	return (from.Kind == timelayout.Instant) == (to.Kind == timelayout.Instant) && converted.Equal(t)
}
