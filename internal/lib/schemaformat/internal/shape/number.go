package shape

import (
	"math"
	"strconv"
	"strings"
)

// maxPlaces limits the decimal places of a random number.
const maxPlaces = 20

// Grid returns the numbers of s that have some decimal places. Without their decimal point, they are the multiples of
// step from low to high. The bounds can be infinite. step is infinite if s has hardly any such numbers.
func (s *Shape) Grid(places int) (low, high, step float64) {
	scale := math.Pow10(places)
	// The product can be off by a rounding error, but the quotient is the number that the digits stand for.
	least := func(bound float64) float64 {
		n := math.Ceil(bound*scale) - 1
		for i := 0; i < 2 && n/scale < bound; i++ {
			n++
		}
		return n
	}
	low, high, step = least(s.Min), -least(-s.Max), 1
	if s.Step > 0 {
		step = leastWholeMultiple(s.Step * scale)
	}
	if s.Kind == IntegerKind && !math.IsInf(step, 0) {
		step = leastWholeMultiple(step/scale) * scale
	}
	return low, high, step
}

// leastWholeMultiple returns the least multiple of a positive decimal fraction that is an integer, or infinity.
func leastWholeMultiple(x float64) float64 {
	isWhole := func(x float64) bool { return math.Abs(x-math.Round(x)) <= x*1e-12 }
	if isWhole(1 / x) {
		return 1
	}
	for factor := 1.0; factor <= 1000; factor++ {
		if isWhole(x * factor) {
			return math.Round(x * factor)
		}
	}
	return math.Inf(1)
}

// RandomNumber returns a number for s as JSON. As far as s allows, the number is from low to high, and has some decimal
// places. For a time, it is a count.
func (s *Shape) RandomNumber(r Random, low, high float64, places int) string {
	if s.Time.Unit != 0 {
		return r.Time(s.Time)
	}
	const enough = 10 // Steps that give a choice.
	mostPlaces := maxPlaces
	if s.Kind == IntegerKind {
		mostPlaces = 0
	} else if s.Step > 0 {
		mostPlaces = DecimalPlaces(strconv.FormatFloat(s.Step, 'f', -1, 64))
	}
	places = min(places, mostPlaces)
	first, last, step := s.Grid(places)
	for places < mostPlaces && (math.IsInf(step, 0) || (last-first)/step < enough) {
		places++
		first, last, step = s.Grid(places)
	}
	// From here on, numbers count steps.
	scale := math.Pow10(places)
	first, last = math.Ceil(first/step), math.Floor(last/step)
	low, high = math.Ceil(low*scale/step), math.Floor(high*scale/step)
	switch width := max(high-low, enough); {
	case high < first:
		low, high = first, first+width
	case low > last:
		low, high = last-width, last
	case high < low:
		high = low + width
	}
	low, high = max(low, first), min(high, last)
	value := (low + math.Floor(r.Float64()*(high-low+1))) * step / scale
	if math.IsInf(value, 0) || math.IsNaN(value) || value == 0 { // Zero can be negative.
		value = 0
	}
	return strconv.FormatFloat(value, 'f', places, 64)
}

// DecimalPlaces returns the number of digits after the decimal point of a number without an exponent.
func DecimalPlaces(number string) int {
	_, fraction, _ := strings.Cut(number, ".")
	return len(fraction)
}
