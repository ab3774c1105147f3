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
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"minikafka/internal/spec/registryspec"
)

// pseudonyms replaces values by others of the same form. Its keys are random and never leave the process, so a
// guessed original cannot be checked against a result.
//
// Invariants: equal values get equal results, and different ones different results, so that keys still join and
// compact. No result equals its original, except for the empty string. See symbol for enums and booleans.
type pseudonyms struct {
	keys  [64]byte
	mac   hash.Hash
	block cipher.Block
	// buffer is the input and output of block, which would otherwise escape to the heap.
	buffer [aes.BlockSize]byte
	// scratch is the input and output of mac.
	scratch []byte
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

//nolint:gochecknoglobals // They are compiled on first use.
var (
	numberPattern = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^(-?)(\d+)(?:\.(\d+))?([eE][-+]?\d{1,3})?$`)
	})
	uuidPattern = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)
	})
)

// appendText keeps the forms that decoded records use for typed values: numbers, times and UUIDs. An email address
// remains one. The result needs no escaping in JSON.
func (p *pseudonyms) appendText(dst []byte, original string) []byte {
	const tokenBytes, uuidLength = 10, 36
	if original == "" {
		return dst
	}
	if number, ok := p.number(original); ok {
		return append(dst, number...)
	}
	if instant, ok := p.time(original); ok {
		return append(dst, instant...)
	}
	if len(original) == uuidLength && uuidPattern().MatchString(original) {
		id := p.bytes(original, 16)
		id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80 // Version 4.
		return append(dst, registryspec.FormatUUID(id)...)
	}
	dst = hex.AppendEncode(dst, p.bytes(original, tokenBytes))
	if strings.Contains(original, "@") {
		return append(dst, "@example.com"...)
	}
	return dst
}

// number keeps the sign, the exponent and the number of digits, so that the result fits the type of the original,
// which must not be empty.
func (p *pseudonyms) number(original string) (_ string, ok bool) {
	if first := original[0]; first != '-' && (first < '0' || first > '9') {
		return "", false
	}
	match := numberPattern().FindStringSubmatch(original)
	if match == nil {
		return "", false
	}
	sign, whole, fraction, exponent := match[1], match[2], match[3], match[4]
	digits := []byte(whole + fraction)
	if n, err := strconv.ParseUint(whole+fraction, 10, 64); err == nil {
		if n = p.integer(n); n == 0 && sign != "" { // An integer type would merge -0 with 0.
			n = p.integer(n)
		}
		masked := strconv.FormatUint(n, 10)
		copy(digits[len(digits)-len(masked):], masked)
	} else {
		for i, b := range p.bytes(original, len(digits)) {
			if i > 0 || digits[0] != '0' {
				digits[i] = '1' + b%9
			}
		}
	}
	if fraction == "" {
		return sign + string(digits) + exponent, true
	}
	return sign + string(digits[:len(whole)]) + "." + string(digits[len(whole):]) + exponent, true
}

// integer returns another number with as many digits, which fits the same integer types.
func (p *pseudonyms) integer(n uint64) uint64 {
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
	return p.next(n, first, last)
}

// time returns another date or time within the same 50 years, or another time of day.
func (p *pseudonyms) time(original string) (_ string, ok bool) {
	const (
		day, era          = 24 * 3600, 50 * 365 * 24 * 3600
		yearZero, yearEnd = -62167219200, 253402300800 // The years 0 and 10000 in Unix seconds.
	)
	if len(original) < len(time.TimeOnly) || original[2] != ':' && original[4] != '-' {
		return "", false
	}
	for _, form := range []struct {
		layout     string
		unit, span int64
	}{
		{time.DateOnly, day, era}, {time.RFC3339Nano, 1, era}, {"2006-01-02T15:04:05.999999999", 1, era},
		{"15:04:05.999999999", 1, day},
	} {
		t, err := time.Parse(form.layout, original)
		if err != nil || t.Unix() < yearZero || t.Unix() >= yearEnd {
			continue
		}
		seconds := t.Unix() - yearZero
		start := seconds - seconds%form.span
		end := min(start+form.span, yearEnd-yearZero)
		n := p.next(uint64(seconds/form.unit), uint64(start/form.unit), uint64(end/form.unit-1))
		return time.Unix(int64(n)*form.unit+yearZero, int64(t.Nanosecond())).UTC().Format(form.layout), true
	}
	return "", false
}

// symbol replaces original, which is one of symbols. Their frequencies would undo a mapping of few values, so the
// result is the first symbol. Keys must stay distinct for compaction, so they get a secret permutation instead.
func (p *pseudonyms) symbol(symbols []string, original string, isKey bool) string {
	if !isKey {
		return symbols[0]
	}
	index := uint64(slices.Index(symbols, original))
	return symbols[p.shuffle(index, uint64(len(symbols)), [...]byte{0, 1, 2, 3, 4, 5, 6, 7})]
}

// next returns the successor of n in a secret cyclic order of [first, last]. A hash would merge small numbers.
func (p *pseudonyms) next(n, first, last uint64) uint64 {
	size := last - first + 1
	position := p.shuffle(n-first, size, [...]byte{0, 1, 2, 3, 4, 5, 6, 7})
	return first + p.shuffle((position+1)%size, size, [...]byte{7, 6, 5, 4, 3, 2, 1, 0})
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
