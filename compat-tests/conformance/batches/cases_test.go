package batches

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/protocol"
)

const (
	// validClass has the batches that a correct client may send, which both brokers must accept.
	validClass    = "valid"
	mutationClass = "mutation"
)

type testCase struct {
	class, detail string
	batch         protocol.Batch
}

func (c testCase) name() string {
	return strings.ReplaceAll(fmt.Sprintf("%s/%s/%s", c.batch.Codec(), c.class, c.detail), " ", ",")
}

// generator collects the cases of one codec at a time.
type generator struct {
	t     *testing.T
	rng   *rand.Rand
	codec protocol.Codec
	cases []testCase
}

func generateCases(t *testing.T, mutations int) []testCase {
	g := &generator{t: t, rng: rand.New(rand.NewPCG(1, 2))}
	g.addClientBodies()
	for g.codec = protocol.CodecNone; g.codec <= protocol.CodecZstd; g.codec++ {
		g.addValidBatches()
		g.addRecordCases()
		g.addHeaderCases()
		switch g.codec {
		case protocol.CodecNone:
			g.addByteCases("records", smallRecord())
			continue
		case protocol.CodecGzip:
			g.addGzipCases()
		case protocol.CodecSnappy:
			g.addSnappyCases()
		case protocol.CodecLz4:
			g.addLZ4Cases()
		case protocol.CodecZstd:
			g.addZstdCases()
		}
		g.addConcatenations()
		g.addMutations(mutations)
	}
	return g.cases
}

// Positions in a batch.
const (
	attributesPos      = 21
	lastOffsetDeltaPos = 23
	producerIDPos      = 43
	countPos           = 57
)

func newBatch(codec protocol.Codec, count int, body []byte) protocol.Batch {
	const lengthPos, magicPos = 8, 16
	b := protocol.Batch(slices.Concat(make([]byte, protocol.BatchHeaderSize), body))
	binary.BigEndian.PutUint32(b[lengthPos:], uint32(len(b)-protocol.LogOverhead))
	b[magicPos] = 2
	b[attributesPos+1] = byte(codec)
	binary.BigEndian.PutUint32(b[lastOffsetDeltaPos:], uint32(count-1))
	copy(b[producerIDPos:], bytes.Repeat([]byte{0xff}, countPos-producerIDPos))
	binary.BigEndian.PutUint32(b[countPos:], uint32(count))
	b.SetCRC()
	return b
}

// add adds a batch of one record whose body is the concatenation of parts.
func (g *generator) add(class string, detail any, parts ...[]byte) {
	g.addBatch(class, detail, newBatch(g.codec, 1, slices.Concat(parts...)))
}

func (g *generator) addBatch(class string, detail any, b protocol.Batch) {
	g.cases = append(g.cases, testCase{class, fmt.Sprint(detail), b})
}

// compress returns data in the framing of the Java client.
func (g *generator) compress(data []byte) []byte {
	out, err := protocol.AppendCompressed(nil, g.codec, 0, data)
	require.NoError(g.t, err)
	return out
}

// text returns n bytes with literals and matches of many lengths.
func (g *generator) text(n int) (text []byte) {
	alphabet := 2 + g.rng.IntN(60)
	for len(text) < n {
		if len(text) == 0 || g.rng.IntN(8) > 0 {
			text = append(text, byte('0'+g.rng.IntN(1+g.rng.IntN(alphabet))))
			continue
		}
		distance := 1 + g.rng.IntN(len(text))
		for range 3 + g.rng.IntN(1+g.rng.IntN(30)) {
			text = append(text, text[len(text)-distance])
		}
	}
	return text[:n]
}

// recordPrefix returns the bytes that precede a value of n bytes in a record without a key. The value is followed by
// the header count, which is one zero byte.
func recordPrefix(offsetDelta, n int) []byte {
	fields := binary.AppendVarint([]byte{0, 0}, int64(offsetDelta))
	fields = binary.AppendVarint(append(fields, 1), int64(n))
	return append(binary.AppendVarint(nil, int64(len(fields)+n+1)), fields...)
}

func record(value []byte) []byte { return slices.Concat(recordPrefix(0, len(value)), value, []byte{0}) }

func smallRecord() []byte { return record([]byte(strings.Repeat("abc", 12) + "the end")) }

// addClientBodies adds the bodies of compressed-bodies.txt, which include those of real clients.
func (g *generator) addClientBodies() {
	text, err := os.ReadFile(testdata + "compressed-bodies.txt")
	require.NoError(g.t, err)
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		// A bomb exceeds max.message.bytes once it is decompressed.
		if fields[0] == "#" || strings.HasPrefix(fields[1], "bomb") || fields[1] == "large-window" {
			continue
		}
		codec, _ := protocol.CodecForType(fields[0])
		count, err := strconv.Atoi(fields[3])
		require.NoError(g.t, err)
		body, err := hex.DecodeString(strings.TrimPrefix(fields[4], "0x"))
		require.NoError(g.t, err)
		class := "sample"
		client, _, _ := strings.Cut(fields[1], "-")
		if slices.Contains([]string{"java", "librdkafka", "franz"}, client) {
			class = validClass
		}
		g.addBatch(class, fields[1], newBatch(codec, count, body))
	}
}

func (g *generator) addValidBatches() {
	for i := range 100 {
		var body []byte
		count := 1 + g.rng.IntN(4)
		for offset := range count {
			value := g.text(g.rng.IntN(1 + i))
			body = slices.Concat(body, recordPrefix(offset, len(value)), value, []byte{0})
		}
		g.addBatch(validClass, i, newBatch(g.codec, count, g.compress(body)))
	}
	if g.codec != protocol.CodecNone {
		for size := 64<<10 - 14; size < 64<<10-6; size++ { // The record ends near the end of a block.
			g.add(validClass, size, g.compress(record(make([]byte, size))))
		}
	}
}

// varint returns the zigzag encoding of v, padded with zero bits to at least width bytes.
func varint(v int64, width int) []byte {
	out := binary.AppendVarint(nil, v)
	for len(out) < width {
		out[len(out)-1] |= 0x80
		out = append(out, 0)
	}
	return out
}

// addRecordCases changes the width and the value of each varint of a record.
func (g *generator) addRecordCases() {
	valueSizes := []int{5}
	if g.codec != protocol.CodecNone {
		valueSizes = append(valueSizes, 66_000) // Mini Kafka does not buffer such a record.
	}
	fields := strings.Fields("length timestamp offset key value headers header-key header-value")
	for _, size := range valueSizes {
		for _, field := range fields {
			add := func(class string, detail any, encode func(v int64) []byte) {
				next := func(name string, v int) []byte {
					if name == field {
						return encode(int64(v))
					}
					return varint(int64(v), 1)
				}
				body := slices.Concat([]byte{0}, next("timestamp", 7), next("offset", 0), next("key", 1), []byte("k"),
					next("value", size), make([]byte, size), next("headers", 1),
					next("header-key", 1), []byte("h"), next("header-value", 1), []byte("v"))
				g.add(class, fmt.Sprint(field, " ", size, " ", detail),
					g.compress(append(next("length", len(body)), body...)))
			}
			for _, width := range []int{4, 5, 6, 10, 11} {
				add("varint-width", width, func(v int64) []byte { return varint(v, width) })
			}
			for _, delta := range []int64{-1, 1, 1 << 31, 1 << 32} {
				add("varint-value", fmt.Sprintf("%+d", delta), func(v int64) []byte { return varint(v+delta, 1) })
			}
			for _, v := range []int64{-2, math.MinInt32, math.MaxInt32, math.MinInt64} {
				add("varint-value", fmt.Sprint("=", v), func(int64) []byte { return varint(v, 1) })
			}
		}
	}
	for _, null := range []int64{-1, -2, math.MinInt32, math.MinInt32 - 1, math.MinInt64} {
		body := slices.Concat([]byte{0, 0, 0}, varint(null, 1), varint(null, 1), []byte{0})
		g.add("null-length", null, g.compress(append(varint(int64(len(body)), 1), body...)))
	}
}

// addHeaderCases changes the attributes and the counts of a batch.
func (g *generator) addHeaderCases() {
	body := g.compress(slices.Concat(smallRecord(), recordPrefix(1, 0), []byte{0}))
	for _, count := range []int{-1, 0, 1, 2, 3, math.MaxInt32} {
		g.addBatch("count", count, newBatch(g.codec, count, body))
		b := newBatch(g.codec, 2, body)
		binary.BigEndian.PutUint32(b[lastOffsetDeltaPos:], uint32(count))
		b.SetCRC()
		g.addBatch("last-offset", count, b)
	}
	for bit := range 16 {
		const transactionalBit = 4 // The verdict depends on the state of the producer.
		if bit != transactionalBit {
			b := newBatch(g.codec, 2, body)
			b[attributesPos+1-bit/8] ^= 1 << (bit % 8)
			b.SetCRC()
			g.addBatch("attributes", fmt.Sprint(g.codec, bit), b)
		}
	}
}

// addByteCases truncates body at each position, flips each of its bits, and appends bytes to it.
func (g *generator) addByteCases(variant string, body []byte) {
	g.add(validClass, variant, body)
	for i := range body {
		g.add("truncated", fmt.Sprint(variant, " ", i), body[:i])
		for bit := range 8 {
			g.add("bit", fmt.Sprint(variant, " ", i, bit), withByte(body, i, body[i]^1<<bit))
		}
	}
	for _, n := range []int{1, 2, 3, 4, 5, 8, 16, 32} {
		for _, filler := range []byte{0, 0xff} {
			g.add("trailing", fmt.Sprint(variant, " ", n, filler), body, bytes.Repeat([]byte{filler}, n))
		}
		g.add("trailing", fmt.Sprint(variant, " header ", n), body, body[:min(n, len(body))])
	}
}

func withByte(data []byte, i int, value byte) []byte {
	out := slices.Clone(data)
	out[i] = value
	return out
}

// addConcatenations splits a record between frames, and adds empty and skippable frames.
func (g *generator) addConcatenations() {
	r := smallRecord()
	for i := 0; i <= len(r); i += 5 {
		g.add("frames", i, g.compress(r[:i]), g.compress(r[i:]))
	}
	fillers := map[string][]byte{
		"empty-frames":     g.emptyFrame(),
		"skippable-frames": []byte("\x50\x2a\x4d\x18\x02\x00\x00\x00ab"),
	}
	for _, class := range []string{"empty-frames", "skippable-frames"} {
		for _, n := range []int{1, 2, 1000, 1002, 30_000} {
			isRecursive := g.codec == protocol.CodecGzip || g.codec == protocol.CodecSnappy
			if n > 2 && (class != "empty-frames" || !isRecursive) {
				continue
			}
			filler := bytes.Repeat(fillers[class], n)
			g.add(class, fmt.Sprint("middle ", n), g.compress(r[:9]), filler, g.compress(r[9:]))
			if n <= 2 {
				g.add(class, fmt.Sprint("first ", n), filler, g.compress(r))
				g.add(class, fmt.Sprint("last ", n), g.compress(r), filler)
			}
		}
	}
}

// addMutations adds n random changes of compressed data. It keeps only those that Mini Kafka's lenient decoder
// reads, and makes their output the value of a record, so that only the codec's rules can reject them.
func (g *generator) addMutations(n int) {
	var original []byte
	for attempt, added := 0, 0; added < n; attempt++ {
		if attempt%50 == 0 {
			original = g.encodeFragment(g.text(1 + g.rng.IntN(1+g.rng.IntN(3000))))
		}
		data := slices.Clone(original)
		for range 1 + g.rng.IntN(3) {
			// The tables are near the start, and the rules about the last symbols apply near the end.
			i := g.rng.IntN(min(len(data), []int{8, 40, len(data)}[g.rng.IntN(3)]))
			if g.rng.IntN(3) == 0 {
				i = len(data) - 1 - i
			}
			switch g.rng.IntN(8) {
			case 0:
				data = data[:i+1]
			case 1:
				data = slices.Insert(data, i, byte(g.rng.Uint32()))
			case 2:
				data[i] = 0
			case 3:
				data[i] = byte(g.rng.Uint32())
			default:
				data[i] ^= 1 << g.rng.IntN(8)
			}
		}
		if body, ok := g.embedFragment(data); ok && !bytes.Equal(data, original) {
			g.add(mutationClass, added, body)
			added++
		}
	}
}
