package recordinput

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/textfile"
)

// numberPattern matches a number with a decimal point. Its whole part can have groups of three digits.
var numberPattern = sync.OnceValue(func() *regexp.Regexp { //nolint:gochecknoglobals // It is constant.
	return regexp.MustCompile(`^([-+−]?)(\d*|[1-9]\d{0,2}(?:[, '’\x{a0}\x{202f}]\d{3})+)(?:\.(\d*))?([eE][-+]?\d+)?$`)
})

// parseNumber returns a cell as a JSON number, or "" if it is no number with that decimal mark.
func parseNumber(cell string, mark byte) string {
	if mark == ',' {
		cell = strings.Map(func(r rune) rune {
			if r == ',' || r == '.' {
				return ',' + '.' - r
			}
			return r
		}, cell)
	}
	match := numberPattern().FindStringSubmatch(cell)
	if match == nil || match[2]+match[3] == "" {
		return ""
	}
	digits := strings.FieldsFunc(match[2], func(r rune) bool { return r < '0' || r > '9' })
	number := cmp.Or(strings.TrimLeft(strings.Join(digits, ""), "0"), "0")
	if match[1] != "" && match[1] != "+" {
		number = "-" + number
	}
	return strings.TrimSuffix(number+"."+match[3], ".") + match[4]
}

// markOf returns the only decimal mark with which a cell is a number, or 0.
func markOf(cell string) byte {
	switch withPoint, withComma := parseNumber(cell, '.'), parseNumber(cell, ','); {
	case withPoint != "" && withComma == "":
		return '.'
	case withComma != "" && withPoint == "":
		return ','
	}
	return 0
}

func isDigits(text string) bool {
	return text != "" && !strings.ContainsFunc(text, func(r rune) bool { return r < '0' || r > '9' })
}

// readNumber returns a cell as a JSON number. All numbers of a file have the same decimal mark.
func (c *csvReader) readNumber(cell string, isInteger bool) (string, error) {
	whole, fraction, hasPoint := strings.Cut(strings.TrimPrefix(cell, "-"), ".")
	isCanonical := isDigits(whole) && (whole[0] != '0' || len(whole) == 1)
	if isCanonical && (!hasPoint || c.decimalMark == '.' && isDigits(fraction)) {
		return cell, nil
	}
	if c.decimalMark == 0 && strings.ContainsAny(cell, ".,") {
		c.decimalMark = cmp.Or(markOf(cell), c.findDecimalMark(cell, isInteger))
		if withPoint := parseNumber(cell, '.'); c.decimalMark == 0 && withPoint != "" {
			return "", fmt.Errorf("can be %s or %s, and no other number shows the decimal mark; "+
				"remove the thousands separators, or add a decimal place", withPoint, parseNumber(cell, ','))
		}
	}
	switch number := parseNumber(cell, c.decimalMark); {
	case number == "" && markOf(cell) != 0:
		return "", fmt.Errorf("does not have the decimal mark %q of the other numbers", c.decimalMark)
	case number == "":
		return "", errors.New("is not a number such as 1234.5, without a unit")
	case isInteger && strings.ContainsAny(number, "eE"):
		// R writes 1e+05. A spreadsheet rounds only what has more than 11 digits.
		if n := schemaformat.ParseDecimal(number).Unscaled(0, 11); n != nil {
			return n.String(), nil
		}
		return "", errors.New("has an exponent, for which a spreadsheet drops digits; format the column as text")
	default:
		return number, nil
	}
}

// markOfRow returns the decimal mark that a number of a row shows, or 0.
func (c *csvReader) markOfRow(cells []textfile.CSVCell) byte {
	for i, m := range c.leaves {
		isNumber := m != nil && !m.allowsText && m.allows(schemaformat.IntegerKind, schemaformat.NumberKind)
		if !isNumber {
			continue
		}
		if mark := markOf(strings.TrimSpace(cells[i].Text)); mark != 0 {
			return mark
		}
	}
	return 0
}

// findDecimalMark returns the decimal mark for a cell such as 1.234 from the following rows, or 0.
func (c *csvReader) findDecimalMark(cell string, isInteger bool) byte {
	const maxRows, maxBytes = 1000, 4 << 20
	if markOf(cell) != 0 || parseNumber(cell, '.') == "" {
		return 0
	}
	rows := append([]row{c.current}, c.ahead...)
	for i, size := 0, 0; i < len(rows); i++ {
		if mark := c.markOfRow(rows[i].cells); mark != 0 {
			return mark
		}
		for _, cell := range rows[i].cells {
			size += len(cell.Text) + 24
		}
		if i == len(rows)-1 && c.aheadErr == nil && i < maxRows && size < maxBytes {
			var next row
			if next, c.aheadErr = c.readRow(); c.aheadErr == nil {
				next.cells = slices.Clone(next.cells)
				rows, c.ahead = append(rows, next), append(c.ahead, next)
			}
		}
	}
	// A program that separates with commas writes a decimal point.
	if c.rows.Separator == ',' && !isInteger && !strings.Contains(cell, ",") {
		return '.'
	}
	return 0
}
