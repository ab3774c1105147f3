// Package units parses the sizes, durations and times that users type. It accepts what the commands and the
// console print. An error is a predicate that follows the value, such as "must be a size such as 16kB".
package units

import (
	"errors"
	"math/big"
	"strings"
	"time"
)

var (
	errSize = errors.New("must be a size such as 100, 16kB, 1.5GB or 1GiB")
	errUnit = errors.New("must be a duration with a unit, such as 500ms, 30s, 5m, 1h30m, 7d or 2w")
)

// ParseSize returns the bytes of a size such as "100", "1.5 GB", "500mb", "1G" or "1Gi". As in Kubernetes,
// a prefix is decimal unless it has an "i".
func ParseSize(text string) (int64, error) {
	number, unit, rest := cutQuantity(strings.TrimSpace(text))
	prefix, isBinary := strings.CutSuffix(strings.TrimSuffix(strings.ToLower(unit), "b"), "i")
	power, known := map[string]int{"": 0, "k": 1, "m": 2, "g": 3, "t": 4, "p": 5}[prefix]
	needsPrefix := isBinary || strings.Contains(number, ".")
	if !known || rest != "" || power == 0 && needsPrefix {
		return 0, errSize
	}
	base, factor := int64(1000), int64(1)
	if isBinary {
		base = 1024
	}
	for range power {
		factor *= base
	}
	n, ok := multiply(number, factor)
	if !ok {
		return 0, errSize
	}
	return n, nil
}

// ParseRate is like ParseSize for bytes per second, which may end in "/s".
func ParseRate(text string) (int64, error) { return ParseSize(strings.TrimSuffix(text, "/s")) }

// ParseDuration is like time.ParseDuration, but also accepts days, weeks, spaces and words, as in "1d12h",
// "5 min" and "7 days". Only 0 needs no unit.
func ParseDuration(text string) (time.Duration, error) {
	rest, isNegative := strings.CutPrefix(strings.TrimSpace(text), "-")
	if rest == "0" {
		return 0, nil
	}
	var total time.Duration
	for isFirst := true; isFirst || rest != ""; isFirst = false {
		var number, unit string
		number, unit, rest = cutQuantity(rest)
		n, ok := multiply(number, int64(durationUnit(unit)))
		total += time.Duration(n)
		if !ok || total < 0 {
			return 0, errUnit
		}
	}
	if isNegative {
		return -total, nil
	}
	return total, nil
}

// durationUnit returns 0 for an unknown unit.
func durationUnit(unit string) time.Duration {
	if unit == "M" { // It may mean months.
		return 0
	}
	switch strings.ToLower(unit) {
	case "ns":
		return time.Nanosecond
	case "us", "µs", "μs":
		return time.Microsecond
	case "ms", "millisecond", "milliseconds":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return 24 * time.Hour
	case "w", "week", "weeks":
		return 7 * 24 * time.Hour
	}
	return 0
}

const numberCharacters = "0123456789."

// cutQuantity splits the leading number and its unit from text.
func cutQuantity(text string) (number, unit, rest string) {
	rest = strings.TrimLeft(text, numberCharacters)
	number = text[:len(text)-len(rest)]
	end := strings.IndexAny(rest, numberCharacters)
	if end < 0 {
		end = len(rest)
	}
	return number, strings.TrimSpace(rest[:end]), rest[end:]
}

// multiply returns a decimal number times factor, rounded down. It fails if factor is 0 or the result overflows.
func multiply(number string, factor int64) (_ int64, ok bool) {
	const maxDigits = 40 // The cost of big numbers is not linear.
	if factor == 0 || len(number) > maxDigits {
		return 0, false
	}
	x, ok := new(big.Rat).SetString(number)
	if !ok {
		return 0, false
	}
	product := new(big.Int).Mul(x.Num(), big.NewInt(factor))
	product.Quo(product, x.Denom())
	return product.Int64(), product.IsInt64()
}
