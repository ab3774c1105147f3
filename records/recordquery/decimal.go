package recordquery

import (
	"math/big"
	"strconv"
	"strings"
)

// maxDecimalDigits limits the digits and the exponent of a number, and so the cost of adding it. Every float64 fits.
const maxDecimalDigits = 400

// decimal is the exact number unscaled / 10^scale. The zero value is unset, which is the sum of no numbers.
type decimal struct {
	unscaled big.Int
	scale    int32 // Not negative.
	isSet    bool
}

func isDigits(text string) bool {
	return text != "" && !strings.ContainsFunc(text, func(r rune) bool { return r < '0' || r > '9' })
}

// parse sets d to a number such as -12.50 or 1e3, and reports whether text is one.
func (d *decimal) parse(text string) bool {
	exponent := 0
	if i := max(strings.IndexByte(text, 'e'), strings.IndexByte(text, 'E')); i >= 0 {
		var err error
		exponent, err = strconv.Atoi(text[i+1:])
		if err != nil || exponent < -maxDecimalDigits || exponent > maxDecimalDigits {
			return false
		}
		text = text[:i]
	}
	whole, fraction, hasPoint := strings.Cut(text, ".")
	if len(text) > maxDecimalDigits || !isDigits(strings.TrimPrefix(whole, "-")) || hasPoint && !isDigits(fraction) {
		return false
	}
	if n, err := strconv.ParseInt(whole+fraction, 10, 64); err == nil {
		d.unscaled.SetInt64(n)
	} else {
		d.unscaled.SetString(whole+fraction, 10)
	}
	d.scale, d.isSet = int32(len(fraction)-exponent), true
	d.raiseScale(0)
	return true
}

func (d *decimal) raiseScale(scale int32) {
	if d.scale < scale {
		factor := big.NewInt(10)
		d.unscaled.Mul(&d.unscaled, factor.Exp(factor, big.NewInt(int64(scale-d.scale)), nil))
		d.scale = scale
	}
}

// add adds term to d. It may change the scale of term.
func (d *decimal) add(term *decimal) {
	d.raiseScale(term.scale)
	term.raiseScale(d.scale)
	d.unscaled.Add(&d.unscaled, &term.unscaled)
	d.isSet = true
}

// cell returns d with as many decimals as its most precise term had.
func (d *decimal) cell() Cell {
	if !d.isSet {
		return Cell{}
	}
	text, isNegative := strings.CutPrefix(d.unscaled.String(), "-")
	if scale := int(d.scale); scale > 0 {
		text = strings.Repeat("0", max(0, scale+1-len(text))) + text
		text = text[:len(text)-scale] + "." + text[len(text)-scale:]
	}
	if isNegative {
		text = "-" + text
	}
	return Cell{Number, text}
}
