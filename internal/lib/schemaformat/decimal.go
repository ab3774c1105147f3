package schemaformat

import (
	"math/big"

	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// Decimal is an exact number of any size.
type Decimal = jsontree.Decimal

// IsNumber reports whether text is a JSON number without white space.
func IsNumber(text string) bool { return jsontree.IsNumber(text) }

// ParseDecimal converts a JSON number, which may have leading zeros.
func ParseDecimal(number string) Decimal { return jsontree.ParseDecimal(number) }

// ParseScaled converts a JSON number to unscaled × 10^-scale, and keeps the trailing zeros of its fraction.
// unscaled is nil if the number needs more than maxDigits digits or decimal places.
func ParseScaled(number string, maxDigits int) (unscaled *big.Int, scale int) {
	return jsontree.ParseScaled(number, maxDigits)
}

// FormatScaled is the inverse of ParseScaled.
func FormatScaled(unscaled *big.Int, scale int) string { return jsontree.FormatScaled(unscaled, scale) }
