package jsontree

import (
	"cmp"
	"encoding/json/jsontext"
	"math/big"
	"strconv"
	"strings"
)

// Decimal is an exact number, Digits × 10^Exponent. The exponent stays symbolic, so that
// 1e999999999 costs no more than 1. Equal numbers have equal fields.
type Decimal struct {
	Negative bool
	// Digits has no leading or trailing zeros, and is empty for zero.
	Digits   string
	Exponent int64
}

// MaxDigits limits the numbers that are converted to big integers, which takes quadratic time.
const MaxDigits = 1000

// ParseDecimal converts a valid JSON number. Exponents saturate at ±2^31.
func ParseDecimal(literal string) Decimal {
	var d Decimal
	literal, d.Negative = strings.CutPrefix(literal, "-")
	if i := strings.IndexAny(literal, "eE"); i >= 0 {
		d.Exponent, _ = strconv.ParseInt(literal[i+1:], 10, 32) // saturates on overflow
		literal = literal[:i]
	}
	whole, fraction, _ := strings.Cut(literal, ".")
	digits := strings.TrimLeft(whole+fraction, "0")
	d.Digits = strings.TrimRight(digits, "0")
	d.Exponent += int64(len(digits) - len(d.Digits) - len(fraction))
	if d.Digits == "" {
		return Decimal{}
	}
	return d
}

// Sign returns -1, 0 or 1.
func (d Decimal) Sign() int {
	if d.Negative {
		return -1
	}
	return min(len(d.Digits), 1)
}

// Compare returns -1, 0 or 1 if d is less than, equal to or greater than other.
func (d Decimal) Compare(other Decimal) int {
	if d.Sign() != other.Sign() {
		return cmp.Compare(d.Sign(), other.Sign())
	}
	magnitude := cmp.Compare(d.Exponent+int64(len(d.Digits)), other.Exponent+int64(len(other.Digits)))
	return d.Sign() * cmp.Or(magnitude, strings.Compare(d.Digits, other.Digits))
}

// IsInteger reports whether d has no fraction.
func (d Decimal) IsInteger() bool { return d.Exponent >= 0 }

// Unscaled returns d × 10^scale, or nil unless that is an integer of at most maxDigits digits.
func (d Decimal) Unscaled(scale, maxDigits int) *big.Int {
	if d.Digits == "" {
		return new(big.Int)
	}
	zeros := d.Exponent + int64(scale)
	if zeros < 0 || zeros+int64(len(d.Digits)) > int64(min(maxDigits, MaxDigits)) {
		return nil
	}
	n, _ := new(big.Int).SetString(d.Digits+strings.Repeat("0", int(zeros)), 10)
	if d.Negative {
		n.Neg(n)
	}
	return n
}

// IsNumber reports whether text is a JSON number without white space.
func IsNumber(text string) bool {
	return text != "" && strings.Trim(text, "+-.0123456789eE") == "" && jsontext.Value(text).IsValid()
}

// ParseInt converts a valid JSON number, such as 12 or 1.2e1. ok is false unless it is an integer of that size.
func ParseInt(literal string, bits int) (n int64, ok bool) {
	n, err := strconv.ParseInt(literal, 10, bits)
	if err != nil {
		n, err = strconv.ParseInt(integerDigits(literal), 10, bits)
	}
	return n, err == nil
}

// ParseUint is like ParseInt for an unsigned integer.
func ParseUint(literal string, bits int) (n uint64, ok bool) {
	n, err := strconv.ParseUint(literal, 10, bits)
	if err != nil {
		n, err = strconv.ParseUint(integerDigits(literal), 10, bits)
	}
	return n, err == nil
}

// integerDigits returns a number without fraction and exponent, or "" if that takes more digits than 64 bits have.
func integerDigits(literal string) string {
	if n := ParseDecimal(literal).Unscaled(0, 20); n != nil {
		return n.String()
	}
	return ""
}

// IsMultipleOf reports whether d divided by the positive number divisor is an integer.
// It returns false if either has more than MaxDigits significant digits.
func (d Decimal) IsMultipleOf(divisor Decimal) bool {
	if d.Digits == "" {
		return true
	}
	// Digits does not end in 0, so it is no multiple of a power of ten.
	shift := d.Exponent - divisor.Exponent
	if shift < 0 || max(len(d.Digits), len(divisor.Digits)) > MaxDigits {
		return false
	}
	n, _ := new(big.Int).SetString(d.Digits, 10)
	modulus, _ := new(big.Int).SetString(divisor.Digits, 10)
	n.Mul(n, new(big.Int).Exp(big.NewInt(10), big.NewInt(shift), modulus))
	return n.Mod(n, modulus).Sign() == 0
}

// String returns a JSON number that is equal for equal values.
func (d Decimal) String() string {
	text := cmp.Or(d.Digits, "0") + "e" + strconv.FormatInt(d.Exponent, 10)
	if d.Negative {
		return "-" + text
	}
	return text
}

// ParseScaled is the inverse of FormatScaled: it keeps the trailing zeros of the fraction.
// unscaled is nil if the number needs more than maxDigits digits or decimal places.
func ParseScaled(literal string, maxDigits int) (unscaled *big.Int, scale int) {
	number := ParseDecimal(literal)
	_, fraction, _ := strings.Cut(literal, ".")
	if strings.ContainsAny(literal, "eE") {
		fraction = ""
	}
	scale = int(min(max(int64(len(fraction)), -number.Exponent), int64(maxDigits)))
	return number.Unscaled(scale, maxDigits), scale
}

// FormatScaled returns unscaled × 10^-scale with exactly scale decimal places. scale is not negative.
func FormatScaled(unscaled *big.Int, scale int) string {
	digits, negative := strings.CutPrefix(unscaled.String(), "-")
	if scale > 0 {
		digits = strings.Repeat("0", max(scale+1-len(digits), 0)) + digits
		digits = digits[:len(digits)-scale] + "." + digits[len(digits)-scale:]
	}
	if negative {
		return "-" + digits
	}
	return digits
}

// FromTwosComplement converts a big-endian signed integer, as Java's BigInteger does.
func FromTwosComplement(data []byte) *big.Int {
	n := new(big.Int).SetBytes(data)
	if len(data) > 0 && data[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(data))))
	}
	return n
}

// ToTwosComplement returns n as a big-endian signed integer, in the fewest bytes but at least minBytes.
func ToTwosComplement(n *big.Int, minBytes int) []byte {
	magnitude := n
	if n.Sign() < 0 {
		magnitude = new(big.Int).Not(n)
	}
	data := magnitude.FillBytes(make([]byte, max(magnitude.BitLen()/8+1, minBytes)))
	if n.Sign() < 0 {
		for i := range data {
			data[i] = ^data[i]
		}
	}
	return data
}
