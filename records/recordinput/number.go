package recordinput

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"minikafka/internal/lib/schemaformat"
)

// numberPattern matches a number with a decimal point. Its whole part can have groups of three digits.
var numberPattern = sync.OnceValue(func() *regexp.Regexp { //nolint:gochecknoglobals // It is constant.
	return regexp.MustCompile(`^([-+−]?)(\d*|[1-9]\d{0,2}(?:[, '’\x{a0}\x{202f}]\d{3})+)(?:\.(\d*))?([eE][-+]?\d+)?$`)
})

// parseNumber returns a cell as a JSON number, or "" if it is no number with that decimal mark.
func parseNumber(cell string, mark byte) string {
	cell = strings.Map(func(r rune) rune {
		if r >= '！' && r <= '～' { // The full-width forms of East Asian keyboards.
			r -= '！' - '!'
		}
		if mark == ',' && (r == ',' || r == '.') {
			return ',' + '.' - r
		}
		return r
	}, cell)
	// Accountants write (5) and 5- for -5. But 5.- is a price of 5.
	if strings.HasPrefix(cell, "(") && strings.HasSuffix(cell, ")") {
		cell = "-" + cell[1:len(cell)-1]
	} else if unsigned, ok := strings.CutSuffix(cell, "-"); ok && !strings.HasSuffix(unsigned, ".") {
		cell = "-" + unsigned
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
	if c.decimalMark == 0 {
		if err := c.findDecimalMark(cell, isInteger); err != nil {
			return "", err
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

// findDecimalMark sets c.decimalMark if the meaning of a cell depends on it.
func (c *csvReader) findDecimalMark(cell string, isInteger bool) error {
	withPoint, withComma := parseNumber(cell, '.'), parseNumber(cell, ',')
	if withPoint == withComma {
		return nil
	}
	c.decimalMark = c.findEvidence(cell, markOf, func(m *member) bool {
		return m.allows(schemaformat.IntegerKind, schemaformat.NumberKind)
	})
	switch {
	case c.decimalMark != 0:
	case c.rows.Separator == ',' && !isInteger && strings.Contains(withPoint, "."):
		c.decimalMark = '.' // A program that separates with commas writes a decimal point.
	default:
		return fmt.Errorf("can be %s or %s, and no other number shows the decimal mark; "+
			"remove the thousands separators, or add a decimal place", withPoint, withComma)
	}
	return nil
}
