package recordquery

import (
	"math/big"
	"strconv"
	"strings"

	"minikafka/internal/lib/schemaformat"
)

// maxSumDigits limits the digits of a term, and so the cost of adding it. Every float64 fits.
const maxSumDigits = 800

// sum is the exact total unscaled / 10^scale. The zero value is the sum of no numbers.
type sum struct {
	unscaled big.Int
	scale    int32
	isSet    bool
}

func isDigits(text string) bool {
	for i := range len(text) {
		if text[i] < '0' || text[i] > '9' {
			return false
		}
	}
	return text != ""
}

// isNumber reports whether text is a JSON number, or digits with leading zeros such as -007.50.
func isNumber(text string) bool {
	whole, fraction, hasPoint := strings.Cut(strings.TrimPrefix(text, "-"), ".")
	return isDigits(whole) && (!hasPoint || isDigits(fraction)) || schemaformat.IsNumber(text)
}

// add adds text, and reports whether it is a number. term is scratch space.
func (s *sum) add(text string, term *big.Int) bool {
	if !isNumber(text) {
		return false
	}
	whole, fraction, _ := strings.Cut(text, ".")
	scale := len(fraction)
	if n, err := strconv.ParseInt(whole+fraction, 10, 64); err == nil && scale < maxSumDigits {
		term.SetInt64(n) // Most numbers need no allocation.
	} else if term, scale = schemaformat.ParseScaled(text, maxSumDigits); term == nil {
		return false
	}
	shiftLeft(&s.unscaled, scale-int(s.scale))
	shiftLeft(term, int(s.scale)-scale)
	s.unscaled.Add(&s.unscaled, term)
	s.scale, s.isSet = max(s.scale, int32(scale)), true
	return true
}

// shiftLeft multiplies n by 10^places, unless places is negative.
func shiftLeft(n *big.Int, places int) {
	if places > 0 {
		factor := big.NewInt(10)
		n.Mul(n, factor.Exp(factor, big.NewInt(int64(places)), nil))
	}
}

// cell returns s with as many decimals as its most precise term had.
func (s *sum) cell() Cell {
	if !s.isSet {
		return Cell{}
	}
	return Cell{Number, schemaformat.FormatScaled(&s.unscaled, int(s.scale))}
}
