package recordmask

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"math"
	"math/bits"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"uuid"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/timelayout"
)

// pseudonyms replaces values by others of the same form. Its keys are random and never leave the process, so a
// guessed original cannot be checked against a result.
//
// Invariants: equal values get equal results, and different ones different results, so that keys still join and
// compact. No result equals its original, except for the empty string. See symbol for enums and booleans, and
// fit.go for fields with limits.
type pseudonyms struct {
	keys  [64]byte
	mac   hash.Hash
	block cipher.Block
	// buffer is the input and output of block, which would otherwise escape to the heap.
	buffer [aes.BlockSize]byte
	// scratch is the input and output of mac.
	scratch []byte
	// avoidsZero is true if no integer becomes 0. See Masker.freeze.
	avoidsZero bool
}

func newPseudonyms() *pseudonyms {
	var keys [64]byte
	_, _ = rand.Read(keys[:]) // It never fails.
	return newPseudonymsWithKeys(keys)
}

func newPseudonymsWithKeys(keys [64]byte) *pseudonyms {
	block, _ := aes.NewCipher(keys[:32]) // The length is valid.
	return &pseudonyms{keys: keys, mac: hmac.New(sha256.New, keys[32:]), block: block}
}

// bytes returns n bytes that depend on all of original. They are valid until the next call.
func (p *pseudonyms) bytes(original string, n int) []byte {
	p.mac.Reset()
	p.scratch = append(p.scratch[:0], original...)
	p.mac.Write(p.scratch)
	p.scratch = p.mac.Sum(p.scratch[:0])
	for len(p.scratch) < n {
		p.mac.Write([]byte{0})
		p.scratch = p.mac.Sum(p.scratch)
	}
	return p.scratch[:n]
}

// binary replaces data that is not text by as many bytes, which do not look like a schema ID.
func (p *pseudonyms) binary(original []byte) []byte {
	const maxPermutedBytes = 4 // A hash would merge such short keys, and a schema ID needs more.
	if len(original) > maxPermutedBytes {
		masked := slices.Clone(p.bytes(string(original), len(original)))
		masked[0] |= 0x80
		return masked
	}
	var word [8]byte
	copy(word[:], original)
	n := p.next(binary.LittleEndian.Uint64(word[:]), 0, 1<<(8*len(original))-1)
	return binary.LittleEndian.AppendUint64(nil, n)[:len(original)]
}

const (
	// tokenLength is the length of the pseudonym of plain text, and maxUsualLength that of a URL.
	tokenLength    = 20
	maxUsualLength = len("https://example.com/") + tokenLength
	// era is the period within which a time stays.
	era = 50 * 365 * timelayout.Day
)

//nolint:gochecknoglobals // It is compiled on first use.
var numberPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(-?)(\d+)(?:\.(\d+))?([eE][-+]?\d{1,3})?$`)
})

// text returns the usual pseudonym of a text that is not empty. It keeps the forms that the text shows by itself: a
// number, a time and the formats of schemaformat.FormatOf. s, which may be nil, only adds the layout of a time.
// isHashed is true if the pseudonym is too long to be that of another text by chance.
func (p *pseudonyms) text(original string, s *schemaformat.Shape) (pseudonym string, isHashed bool) {
	format := schemaformat.FormatOf(original)
	switch format {
	case schemaformat.UUIDFormat:
		return p.uuid(original), true
	case schemaformat.IPv4Format:
		address := netip.MustParseAddr(original).As4()
		return netip.AddrFrom4([4]byte(p.binary(address[:]))).String(), false
	case schemaformat.IPv6Format: // It is reserved for examples (RFC 3849).
		address := append([]byte{0x20, 0x01, 0x0d, 0xb8}, p.bytes(original, 12)...)
		return netip.AddrFrom16([16]byte(address)).String(), true
	}
	if layout, t, ok := timelayout.Detect(original); ok {
		return p.time(t, layout), false
	}
	if s != nil && s.Time.Text != "" { // Only the schema shows that 20300131 is a date.
		if t, ok := s.Time.Parse(original); ok {
			return p.time(t, s.Time), false
		}
	}
	if number := p.number(original, nil); number != "" {
		return number, false
	}
	token := hex.EncodeToString(p.bytes(original, tokenLength/2))
	switch {
	case format == schemaformat.URIFormat:
		return "https://example.com/" + token, true
	case strings.Contains(original, "@"):
		return token + "@example.com", true
	}
	return token, true
}

// uuid gives a UUID in upper case the pseudonym of its lower case, in upper case. So the two stay different keys, and
// are equal for a reader that ignores case.
func (p *pseudonyms) uuid(original string) string {
	lower := strings.ToLower(original)
	if original != lower && original == strings.ToUpper(original) {
		return strings.ToUpper(p.uuid(lower))
	}
	id := p.bytes(original, 16)
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x1f|0xa0 // Version 4. The variant is a letter, which shows the case.
	return uuid.UUID(id).String()
}

// number keeps the sign, the exponent and the number of digits, so that the result fits the type of the original,
// which must not be empty. It also stays within the limits of s, which may be nil. It returns "" if original is no
// number, or if it is the only one with such digits within the limits.
//
// 12, 12.0 and 1.2e1 get equal numbers, but keep their spellings, because those are different keys.
func (p *pseudonyms) number(original string, s *schemaformat.Shape) string {
	if first := original[0]; first != '-' && (first < '0' || first > '9') {
		return ""
	}
	match := numberPattern().FindStringSubmatch(original)
	if match == nil {
		return ""
	}
	sign, whole, fraction, exponent := match[1], match[2], match[3], match[4]
	significant := strings.TrimRight(fraction, "0")
	d := decimal{digits: whole + significant, places: len(significant), sign: sign, exponent: exponent}
	const maxShift = 18 // An ID has at most 64 bits.
	if fraction != "" && exponent != "" {
		if shift, _ := strconv.Atoi(exponent[1:]); 0 <= shift && shift <= maxShift {
			d.digits += strings.Repeat("0", max(shift-d.places, 0))
			d.places, d.exponent = max(d.places-shift, 0), ""
		}
	}
	switch digits := p.digits(d, s); {
	case digits == "":
		return ""
	case fraction == "":
		return sign + digits + exponent
	default:
		return sign + digits[:len(whole)] + "." + digits[len(whole):] + fraction[len(significant):] + exponent
	}
}

// decimal is a number without the zeros that end its fraction.
type decimal struct {
	sign, digits, exponent string
	places                 int // The digits that follow the point.
}

// digits returns as many other digits as d has, or "" if the limits of s, which may be nil, leave none.
func (p *pseudonyms) digits(d decimal, s *schemaformat.Shape) string {
	original, err := strconv.ParseUint(d.digits, 10, 64)
	if err != nil {
		digits := []byte(d.digits)
		for i, b := range p.bytes(d.sign+d.digits+"/"+strconv.Itoa(d.places)+d.exponent, len(digits)) {
			if i > 0 || digits[0] != '0' {
				digits[i] = '1' + b%9
			}
		}
		return string(digits)
	}
	allowed := grid{0, math.MaxUint64, 1}
	if s != nil && d.exponent == "" {
		allowed = findGrid(s, d.places, d.sign != "")
	}
	if d.sign != "" || p.avoidsZero && d.places == 0 && d.exponent == "" { // An integer type would merge -0 with 0.
		allowed.first = max(allowed.first, min(original, 1))
	}
	n, ok := p.integer(original, allowed)
	// A fraction that ends in 0 is the pseudonym of a shorter one. The cycle leads back to original at the latest.
	for ok && d.places > 0 && n%10 == 0 {
		n, ok = p.integer(n, allowed)
		ok = ok && n != original
	}
	if !ok {
		return ""
	}
	masked := strconv.FormatUint(n, 10)
	return d.digits[:len(d.digits)-len(masked)] + masked
}

// grid is the set of the multiples of step from first to last.
type grid struct{ first, last, step uint64 }

// findGrid returns the digits of the numbers of s that have a sign and some decimal places.
func findGrid(s *schemaformat.Shape, places int, isNegative bool) grid {
	low, high, step := s.Grid(places)
	if isNegative {
		low, high = -high, -low
	}
	convert := func(n float64) uint64 {
		if n >= math.MaxUint64 {
			return math.MaxUint64
		}
		return uint64(max(n, 0))
	}
	return grid{convert(low), convert(high), max(convert(step), 1)}
}

// integer returns another number of a grid that has as many digits as n, and fits the same integer types. It returns
// false if there is none, or if n is not in the grid. If there is only one, it returns either that or n.
func (p *pseudonyms) integer(n uint64, allowed grid) (_ uint64, ok bool) {
	first, last := uint64(0), uint64(math.MaxUint64)
	narrow := func(boundary uint64) {
		if boundary <= n {
			first = max(first, boundary)
		} else {
			last = min(last, boundary-1)
		}
	}
	for i, power := 0, uint64(10); i < 19; i, power = i+1, power*10 {
		narrow(power)
	}
	narrow(1 << 31)
	narrow(1 << 32)
	narrow(1 << 63)
	low, high, step := max(first, allowed.first), min(last, allowed.last), allowed.step
	if n < low || n > high || n%step != 0 {
		return 0, false
	}
	lowest, highest := low/step+min(low%step, 1), high/step
	const maxSkipped = 16
	switch {
	case lowest == highest:
		return 0, false
	case highest-lowest == 1: // Anyone could undo a certain swap.
		return (lowest + p.permute(n/step-lowest, 2)) * step, true
	case highest-lowest < (last-first)/maxSkipped:
		return p.next(n/step, lowest, highest) * step, true
	}
	// Skipping the numbers outside the grid gives most numbers the pseudonym that they have in other fields.
	for {
		if n = p.next(n, first, last); n >= low && n <= high && n%step == 0 {
			return n, true
		}
	}
}

// time returns another date or time within the same era, or another time of day, in a layout. The zone becomes UTC.
func (p *pseudonyms) time(t time.Time, layout timelayout.Layout) string {
	const yearOne, yearEnd = -62135596800, 253402300800 // The years 1 and 10000 in Unix seconds.
	const day = int64(timelayout.Day / time.Second)
	unit, span, seconds := int64(1), int64(era/time.Second), t.Unix()-yearOne
	switch {
	case layout.Kind == timelayout.Date:
		unit = day
	case layout.Text != "" && !strings.Contains(layout.Text, "05"): // It has no seconds.
		unit = 60
	}
	if layout.Kind == timelayout.Clock {
		span, seconds = day, (seconds%day+day)%day
	}
	seconds = min(max(seconds, 0), yearEnd-yearOne-1) // Protobuf has no other years.
	start := seconds - seconds%span
	end := min(start+span, yearEnd-yearOne)
	isLateInMonth := time.Unix(seconds+yearOne, 0).UTC().Day() > 12
	for n := uint64(seconds / unit); ; {
		n = p.next(n, uint64(start/unit), uint64(end/unit-1))
		masked := time.Unix(int64(n)*unit+yearOne, p.fraction(t)).UTC()
		// 01/02/2030 must remain a date in both orders, and 31/01/2030 must still show its order.
		if !layout.IsRegional || (masked.Day() > 12) == isLateInMonth {
			return layout.Format(masked)
		}
	}
}

// fraction replaces the nanoseconds of t, which could identify an event. It keeps the number of significant digits, so
// that the result fits every layout and unit that t fits.
func (p *pseudonyms) fraction(t time.Time) int64 {
	digits, scale := uint64(t.Nanosecond()), uint64(1)
	if digits == 0 {
		return 0
	}
	for digits%10 == 0 {
		digits, scale = digits/10, scale*10
	}
	for {
		if digits = p.next(digits, 0, uint64(time.Second)/scale-1); digits%10 != 0 {
			return int64(digits * scale)
		}
	}
}

// symbol replaces the symbol at an index. Their frequencies would undo a mapping of few values, so the result is the
// first symbol. Symbols that must stay distinct, as in keys for compaction, get a secret permutation instead.
func (p *pseudonyms) symbol(symbols []string, index int, mustDiffer bool) string {
	if !mustDiffer {
		return symbols[0]
	}
	return symbols[p.permute(uint64(index), uint64(len(symbols)))]
}

// permute returns the position of n in a secret order of [0, size). It can be n.
func (p *pseudonyms) permute(n, size uint64) uint64 {
	return p.shuffle(n, size, [...]byte{0, 1, 2, 3, 4, 5, 6, 7})
}

// next returns the successor of n in a secret cyclic order of [first, last]. A hash would merge small numbers.
func (p *pseudonyms) next(n, first, last uint64) uint64 {
	size := last - first + 1
	return first + p.shuffle((p.permute(n-first, size)+1)%size, size, [...]byte{7, 6, 5, 4, 3, 2, 1, 0})
}

// shuffle permutes [0, size) with a Feistel network, which it repeats until the result is in range. Each round is
// its own inverse, so the reversed rounds undo it.
func (p *pseudonyms) shuffle(n, size uint64, rounds [8]byte) uint64 {
	halfBits := (bits.Len64(size-1) + 1) / 2
	mask := uint64(1)<<halfBits - 1
	for {
		halves := [2]uint64{n >> halfBits, n & mask}
		for _, round := range rounds {
			binary.BigEndian.PutUint64(p.buffer[:], size)
			binary.BigEndian.PutUint64(p.buffer[8:], halves[round%2]<<8|uint64(round))
			p.block.Encrypt(p.buffer[:], p.buffer[:])
			halves[1-round%2] ^= binary.BigEndian.Uint64(p.buffer[:]) & mask
		}
		if n = halves[0]<<halfBits | halves[1]; n < size {
			return n
		}
	}
}
