// Package humanize formats sizes, numbers, IDs and the names that clients choose for messages, logs and tables.
package humanize

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Bytes formats a size with a decimal unit, such as "999 B" or "1.5 MB". It returns "?" if n is
// negative, which means unknown.
func Bytes(n int64) string {
	switch {
	case n < 0:
		return "?"
	case n < 1000:
		return fmt.Sprintf("%d B", n)
	}
	const prefixes = "kMGT"
	value := float64(n) / 1000
	prefix := 0
	// 999.95 and above would be rounded to "1000.0".
	for value >= 999.95 && prefix < len(prefixes)-1 {
		value /= 1000
		prefix++
	}
	return fmt.Sprintf("%.1f %cB", value, prefixes[prefix])
}

// Count formats a number and a noun with a regular plural, such as "1 topic" or "2 topics".
func Count[N int | int16 | int32 | int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// IDs returns the decimal IDs joined by separator, or "" if there are none.
func IDs[T ~int | ~int32](ids []T, separator string) string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = strconv.Itoa(int(id))
	}
	return strings.Join(texts, separator)
}

// IDSeries formats IDs for use in a sentence: "1", "1 and 2" or "1, 2 and 3".
func IDSeries(ids []int32) string {
	last := len(ids) - 1
	if last < 1 {
		return IDs(ids, "")
	}
	return IDs(ids[:last], ", ") + " and " + IDs(ids[last:], "")
}

// JavaFloat formats a number of 32 or 64 bits like Java's Float.toString or Double.toString: always with a
// decimal point, and with an exponent outside [1e-3, 1e7).
func JavaFloat(x float64, bits int) string {
	switch {
	case math.IsNaN(x):
		return "NaN"
	case math.IsInf(x, 1):
		return "Infinity"
	case math.IsInf(x, -1):
		return "-Infinity"
	}
	format := byte('E')
	abs := math.Abs(x)
	isInPlainRange := abs >= 1e-3 && abs < 1e7
	if abs == 0 || isInPlainRange {
		format = 'f'
	}
	mantissa, exponent, hasExponent := strings.Cut(strconv.FormatFloat(x, format, -1, bits), "E")
	if !strings.Contains(mantissa, ".") {
		mantissa += ".0"
	}
	if !hasExponent {
		return mantissa
	}
	n, _ := strconv.Atoi(exponent) // Java omits the plus sign and leading zeros.
	return mantissa + "E" + strconv.Itoa(n)
}

// EditDistance returns the Levenshtein distance between a and b, in bytes.
func EditDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			substitution := diagonal
			if a[i] != b[j] {
				substitution++
			}
			diagonal = row[j+1]
			row[j+1] = min(substitution, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}

// ShellQuote returns s as one word of a POSIX shell, for a suggested command. It is for the operator's
// own paths, URLs and flags. Use Arg for a name that a client chose.
func ShellQuote(s string) string {
	const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/:@%=,"
	if s != "" && strings.Trim(s, safe) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
