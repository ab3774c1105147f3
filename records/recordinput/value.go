package recordinput

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/textfile"
	"minikafka/internal/lib/timelayout"
)

// This file converts the cells of a row to JSON.

// isEmpty reports whether m has no value in a row. White space and "" are values only in text.
func (m *member) isEmpty(cells []textfile.CSVCell) bool {
	for _, child := range m.children {
		if !child.isEmpty(cells) {
			return false
		}
	}
	if m.children != nil {
		return true
	}
	cell := cells[m.column]
	if m.allowsText || cell.Text == "" {
		return cell.Text == "" && (!cell.IsQuoted || !m.allowsEmpty)
	}
	switch text := strings.TrimSpace(cell.Text); text {
	case "":
		return !cell.IsQuoted || !m.hasSymbol(cell.Text)
	case "NA", "N/A", "n/a", "#N/A", "NULL", "null", `\N`: // R, spreadsheets and databases write these.
		return !m.isNull(cell) && !m.hasSymbol(text)
	}
	return false
}

func (m *member) hasSymbol(text string) bool {
	return slices.ContainsFunc(m.choices, func(c schemaformat.ShapeChoice) bool {
		return slices.Contains(c.Shape.Values, `"`+text+`"`)
	})
}

func (m *member) isNull(cell textfile.CSVCell) bool {
	return cell.Text == "null" && !cell.IsQuoted && m.spellsNull()
}

// isOmittedIfEmpty reports whether the JSON lacks m if its cells are empty.
func (m *member) isOmittedIfEmpty() bool { return m.IsOptional && (!m.isNullable || m.spellsNull()) }

// appendChildren appends the object or the array m.
func (c *csvReader) appendChildren(dst []byte, m *member, cells []textfile.CSVCell) (_ []byte, err error) {
	brackets, children := "{}", m.children
	if m.isArray {
		brackets = "[]"
		for len(children) > 0 && children[len(children)-1].isEmpty(cells) {
			children = children[:len(children)-1]
		}
	}
	dst = append(dst, brackets[0])
	start := len(dst)
	for _, child := range children {
		isEmpty := child.isEmpty(cells)
		if isEmpty && !m.isArray && child.isOmittedIfEmpty() {
			continue
		}
		if len(dst) > start {
			dst = append(dst, ',')
		}
		switch dst = append(dst, child.prefix...); {
		case isEmpty && child.isNullable:
			dst = append(dst, "null"...)
		case child.children != nil:
			dst, err = c.appendChildren(dst, child, cells)
		default:
			dst, err = c.appendCell(dst, child, cells[child.column])
		}
		if err != nil {
			return nil, err
		}
	}
	return append(dst, brackets[1]), nil
}

func openTag(dst []byte, tag string) []byte {
	if tag == "" {
		return dst
	}
	return append(quote(append(dst, '{'), tag), ':')
}

func closeTag(dst []byte, tag string) []byte {
	if tag == "" {
		return dst
	}
	return append(dst, '}')
}

// appendCell appends the cell of m as the JSON of its type.
func (c *csvReader) appendCell(dst []byte, m *member, cell textfile.CSVCell) ([]byte, error) {
	if m.isNull(cell) {
		return append(dst, "null"...), nil
	}
	if m.isMixed {
		if tag, ok := c.findLiteralChoice(m, cell); ok {
			return closeTag(append(openTag(dst, tag), cell.Text...), tag), nil
		}
		if tag, ok := c.findTextChoice(m, cell); ok {
			return closeTag(quote(openTag(dst, tag), cell.Text), tag), nil
		}
	}
	var firstErr error
	for _, choice := range m.choices {
		kind := choice.Shape.Kind
		if m.allowsText && kind != schemaformat.StringKind && kind != schemaformat.AnyKind {
			continue // Where text is allowed, another spelling of a number or a boolean is text.
		}
		out, err := choice.Shape.AppendCell(openTag(dst, choice.Tag), cell.Text, c.readNumber)
		// A field with its own order of day and month would read only some of the dates in the table's order.
		if layout := choice.Shape.Time; err != nil && layout.Kind != timelayout.None && !layout.IsRegional {
			out, err = choice.Shape.AppendCell(openTag(dst, choice.Tag), c.putYearFirst(cell.Text), c.readNumber)
		}
		if err == nil {
			return closeTag(out, choice.Tag), nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	if cell.IsBlank() {
		return nil, fmt.Errorf("column %q is empty, but the schema requires a value", c.header[m.column])
	}
	return nil, fmt.Errorf("column %q: %.60q %w", c.header[m.column], cell.Text,
		cmp.Or(firstErr, errors.New("is not allowed by the schema")))
}

// parseLiteral returns the JSON number, boolean, object or array that a cell spells exactly. Quotes make a number or
// a boolean text. An object or an array needs them anyway.
func parseLiteral(cell textfile.CSVCell) (_ gjson.Result, ok bool) {
	text := cell.Text
	if strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[") {
		ok = text == strings.TrimSpace(text) && jsontext.Value(text).IsValid()
	} else if !cell.IsQuoted {
		ok = text == "true" || text == "false" || schemaformat.IsNumber(text)
	}
	if !ok {
		return gjson.Result{}, false
	}
	return gjson.Parse(text), true
}

// findLiteralChoice returns the tag of the first alternative of m that accepts a cell as it is spelled.
func (c *csvReader) findLiteralChoice(m *member, cell textfile.CSVCell) (tag string, ok bool) {
	value, ok := parseLiteral(cell)
	mayHaveGroups := value.Type == gjson.Number && c.rows.Separator != ',' && c.decimalMark != '.'
	if !ok || mayHaveGroups && markOf(cell.Text) == 0 && strings.Contains(cell.Text, ".") {
		return "", false
	}
	if value.IsObject() && slices.ContainsFunc(m.choices, func(c schemaformat.ShapeChoice) bool {
		return c.Tag != "" && value.Get(gjson.Escape(c.Tag)).Exists() && len(value.Map()) == 1
	}) {
		return "", true // The cell names its branch.
	}
	for _, choice := range m.choices {
		if acceptsLiteral(choice.Shape, value) {
			return choice.Tag, true
		}
	}
	return "", false
}

// findTextChoice returns the tag of the first alternative of m that accepts a cell as text, without converting it.
func (c *csvReader) findTextChoice(m *member, cell textfile.CSVCell) (tag string, ok bool) {
	for _, choice := range m.choices {
		s := choice.Shape
		if s.Kind == schemaformat.AnyKind || s.Kind == schemaformat.StringKind && s.Time.Kind == timelayout.None {
			return choice.Tag, true
		}
		if s.Kind != schemaformat.StringKind && s.Kind != schemaformat.EnumKind {
			continue
		}
		got, err := s.AppendCell(nil, cell.Text, c.readNumber)
		if err == nil && bytes.Equal(got, quote(nil, cell.Text)) {
			return choice.Tag, true
		}
	}
	return "", false
}

func acceptsLiteral(s *schemaformat.Shape, value gjson.Result) bool {
	isInRange := value.Type == gjson.Number && value.Num >= s.Min && value.Num <= s.Max
	switch s.Kind { //nolint:exhaustive // The others have no literal.
	case schemaformat.AnyKind:
		return true
	case schemaformat.BoolKind:
		return value.IsBool()
	case schemaformat.IntegerKind:
		_, err := strconv.ParseInt(value.Raw, 10, 64)
		return isInRange && err == nil
	case schemaformat.NumberKind:
		return isInRange
	case schemaformat.EnumKind:
		return slices.Contains(s.Values, value.Raw)
	case schemaformat.ArrayKind:
		return value.IsArray()
	case schemaformat.ObjectKind, schemaformat.MapKind:
		return value.IsObject()
	}
	return false
}
