package batches

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math/big"
	"math/bits"
	"slices"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/stretchr/testify/require"

	"minikafka/protocol"
)

func le32(v int) []byte { return binary.LittleEndian.AppendUint32(nil, uint32(v)) }
func be32(v int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(v)) }

func (g *generator) emptyFrame() []byte {
	switch g.codec {
	case protocol.CodecGzip:
		return gzipMember([]byte{3, 0}, nil)
	case protocol.CodecSnappy:
		return snappyStream()
	case protocol.CodecLz4:
		return lz4Frame(lz4Flags, lz4Blocks64K)
	default:
		return zstdFrame(0, zstdBlock(zstdRaw, true, nil))
	}
}

// encodeFragment returns data as a deflate stream or as one block of the codec, without a checksum.
func (g *generator) encodeFragment(data []byte) []byte {
	switch g.codec {
	case protocol.CodecGzip:
		return deflate(data, []int{flate.HuffmanOnly, 1, 6, 9}[g.rng.IntN(4)])
	case protocol.CodecSnappy:
		return snappy.Encode(nil, data)
	case protocol.CodecLz4:
		return g.lz4Compress(data)
	default:
		frame, err := protocol.AppendCompressed(nil, g.codec, []int32{1, 3, 9}[g.rng.IntN(3)], data)
		require.NoError(g.t, err)
		var h zstd.Header
		require.NoError(g.t, h.Decode(frame))
		return frame[h.HeaderSize+3:][:max(1, h.FirstBlock.CompressedSize)]
	}
}

// embedFragment returns a body with one record, whose value is the output of fragment. ok is false if Mini Kafka
// cannot decode the fragment.
func (g *generator) embedFragment(fragment []byte) (body []byte, ok bool) {
	var frame []byte
	switch g.codec {
	case protocol.CodecGzip:
		data, err := io.ReadAll(flate.NewReader(bytes.NewReader(fragment)))
		if err != nil {
			return nil, false
		}
		frame = gzipMember(fragment, data)
	case protocol.CodecSnappy:
		frame = snappyStream(fragment)
	case protocol.CodecLz4:
		frame = lz4Frame(lz4Flags, lz4Blocks64K, lz4Block(fragment))
	default:
		frame = zstdFrame(byte(g.rng.IntN(2)*0x50), zstdBlock(zstdCompressed, true, fragment))
	}
	value, err := protocol.Decompress(g.codec, frame, 512<<10)
	if err != nil {
		return nil, false
	}
	prefix, suffix := recordPrefix(0, len(value)), []byte{0}
	if g.codec == protocol.CodecLz4 { // Kafka reads only one frame.
		return lz4Frame(lz4Flags, lz4Blocks64K, lz4Stored(prefix), lz4Block(fragment), lz4Stored(suffix)), true
	}
	return slices.Concat(g.compress(prefix), frame, g.compress(suffix)), true
}

func (g *generator) addFragment(class string, detail any, fragment []byte) {
	if body, ok := g.embedFragment(fragment); ok {
		g.add(class, detail, body)
	}
}

// gzip (RFC 1951 and RFC 1952).

const gzipHeader = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"

func deflate(data []byte, level int) []byte {
	var out bytes.Buffer
	w, _ := flate.NewWriter(&out, level) // The level is valid, and the buffer does not fail.
	_, _ = w.Write(data)
	_ = w.Close()
	return out.Bytes()
}

func gzipMember(deflated, data []byte) []byte {
	return slices.Concat([]byte(gzipHeader), deflated, le32(int(crc32.ChecksumIEEE(data))), le32(len(data)))
}

func (g *generator) addGzipCases() {
	r := smallRecord()
	member := gzipMember(deflate(r, 9), r)
	g.addByteCases("member", member)
	g.addByteCases("stored", gzipMember(deflate(record(nil), flate.NoCompression), record(nil)))

	const flagsPos, hasChecksum, hasExtra, hasName, hasComment = 3, 2, 4, 8, 16
	for flags := range 256 {
		header := withByte([]byte(gzipHeader), flagsPos, byte(flags))
		for _, field := range []struct {
			flag  int
			value string
		}{{hasExtra, "\x02\x00ab"}, {hasName, "name\x00"}, {hasComment, "\xff\x00"}} {
			if flags&field.flag != 0 {
				header = append(header, field.value...)
			}
		}
		if flags&hasChecksum != 0 {
			checksum := le32(int(crc32.ChecksumIEEE(header)))[:2]
			g.add("header-checksum", flags, header, withByte(checksum, 0, ^checksum[0]), member[len(gzipHeader):])
			header = append(header, checksum...)
		}
		g.add("flags", flags, header, member[len(gzipHeader):])
	}
	for _, n := range []int{511, 512, 5000} {
		g.add("long-name", n, withByte([]byte(gzipHeader), flagsPos, hasName), bytes.Repeat([]byte{'a'}, n), []byte{0},
			member[len(gzipHeader):])
	}
	for _, n := range []int{1, 10_000} {
		g.addFragment("empty-blocks", n, append(bytes.Repeat([]byte{0, 0, 0, 0xff, 0xff}, n), deflate(r, 9)...))
	}
}

// snappy (format_description.txt of Google's snappy, and snappy-java's SnappyOutputStream).

func snappyStream(blocks ...[]byte) []byte {
	stream := slices.Concat([]byte("\x82SNAPPY\x00"), be32(1), be32(1))
	for _, block := range blocks {
		stream = slices.Concat(stream, be32(len(block)), block)
	}
	return stream
}

func (g *generator) addSnappyCases() {
	r := smallRecord()
	block := snappy.Encode(nil, r)
	g.addByteCases("raw", block)
	g.addByteCases("stream", snappyStream(block))
	g.add("framing-format", "snappy", func() []byte {
		var out bytes.Buffer
		w := snappy.NewBufferedWriter(&out)
		_, _ = w.Write(r)
		_ = w.Close()
		return out.Bytes()
	}())

	for _, version := range []int{-1, 0, 1, 2} {
		for _, compatible := range []int{-1, 0, 1, 2} {
			header := slices.Concat(snappyStream()[:8], be32(version), be32(compatible))
			g.add("version", []int{version, compatible}, header, be32(len(block)), block)
			g.add("version", []any{"second", version, compatible}, snappyStream(), header, be32(len(block)), block)
		}
	}
	for i, empty := range [][]byte{{}, {0}, {0x80, 0}} {
		g.add("empty-blocks", []any{"first", i}, snappyStream(empty, block))
		g.add("empty-blocks", []any{"last", i}, snappyStream(block, empty))
	}
	g.add("empty-blocks", 10_000, snappyStream(), bytes.Repeat(append(be32(1), 0), 10_000), be32(len(block)), block)
	for width := 2; width <= 10; width++ {
		length := slices.Concat([]byte{block[0] | 0x80}, bytes.Repeat([]byte{0x80}, width-2), []byte{0})
		g.add("length-width", width, length, block[1:])
		g.add("length-width", []any{"stream", width}, snappyStream(append(length, block[1:]...)))
	}

	// Each copy follows four literals and a copy with offset 2. S2 reads offset 0 as a repetition of that offset,
	// and may then read further bytes as a length.
	start := []byte("\x0cabcd\x01\x02")
	for tag := range 256 {
		for _, operand := range [][]byte{{}, {0}, {1}, {0, 0}, {1, 0}, {8, 0}, {9, 0}, {0, 0, 0, 0}, {1, 0, 0, 0}} {
			for size := 8; size < 100; size++ { // At most one size is correct.
				g.addFragment("element", []any{tag, operand},
					slices.Concat([]byte{byte(size)}, start, []byte{byte(tag)}, operand))
			}
		}
	}
	for i := range 40 {
		data := record(bytes.Repeat(g.text(1+i), 3+i))
		//nolint:staticcheck // Producers still use these deprecated encoders.
		for j, encode := range []func(dst, src []byte) []byte{s2.Encode, s2.EncodeBetter, s2.EncodeBest} {
			g.add("s2", []int{i, j}, encode(nil, data))
		}
		g.add(validClass, []any{"raw", i}, snappy.Encode(nil, data))
	}
}

// LZ4 (lz4_Frame_format.md and lz4_Block_format.md).

const (
	lz4Flags           = 0x60 // Version 1, with independent blocks.
	lz4BlockChecksum   = 0x10
	lz4ContentSize     = 0x08
	lz4ContentChecksum = 0x04
	lz4Dictionary      = 0x01
	lz4Blocks64K       = 0x40
)

// lz4Header returns a frame header with a correct checksum. The descriptor must be shorter than 16 bytes.
func lz4Header(descriptor ...byte) []byte {
	const p1, p2, p3, p4, p5 = 2654435761, 2246822519, 3266489917, 668265263, 374761393 // xxHash32
	h := uint32(p5 + len(descriptor))
	rest := descriptor
	for ; len(rest) >= 4; rest = rest[4:] {
		h = bits.RotateLeft32(h+binary.LittleEndian.Uint32(rest)*p3, 17) * p4
	}
	for _, b := range rest {
		h = bits.RotateLeft32(h+uint32(b)*p5, 11) * p1
	}
	h = (h ^ h>>15) * p2
	h = (h ^ h>>13) * p3
	return slices.Concat([]byte("\x04\x22\x4d\x18"), descriptor, []byte{byte((h ^ h>>16) >> 8)})
}

func lz4Frame(flags, blockSize byte, blocks ...[]byte) []byte {
	return slices.Concat(lz4Header(flags, blockSize), slices.Concat(blocks...), le32(0))
}

func lz4Block(compressed []byte) []byte { return append(le32(len(compressed)), compressed...) }
func lz4Stored(data []byte) []byte      { return append(le32(len(data)|1<<31), data...) }

func (g *generator) lz4Compress(data []byte) []byte {
	out := make([]byte, lz4.CompressBlockBound(len(data)))
	n, err := lz4.CompressBlock(data, out, nil)
	require.NoError(g.t, err)
	return out[:n]
}

// lz4Sequence returns n literals, followed by a match at offset 1 unless matchLength is 0.
func lz4Sequence(n, matchLength int) []byte {
	extension := func(length int) []byte {
		if length < 15 {
			return nil
		}
		return append(bytes.Repeat([]byte{255}, (length-15)/255), byte((length-15)%255))
	}
	token := byte(min(n, 15)<<4 | min(max(matchLength-4, 0), 15))
	sequence := slices.Concat([]byte{token}, extension(n), bytes.Repeat([]byte{'a'}, n))
	if matchLength == 0 {
		return sequence
	}
	return slices.Concat(sequence, []byte{1, 0}, extension(matchLength-4))
}

func (g *generator) addLZ4Cases() {
	r := smallRecord()
	block := lz4Block(g.lz4Compress(r))
	g.addByteCases("frame", lz4Frame(lz4Flags, lz4Blocks64K, block))
	var out bytes.Buffer
	w := lz4.NewWriter(&out)
	require.NoError(g.t, w.Apply(
		lz4.BlockChecksumOption(true), lz4.ChecksumOption(true), lz4.SizeOption(uint64(len(r)))))
	_, _ = w.Write(r)
	require.NoError(g.t, w.Close())
	full := out.Bytes()
	g.addByteCases("checksums", full)

	const fullHeaderSize = 15
	blockChecksum, contentChecksum := full[len(full)-12:len(full)-8], full[len(full)-4:]
	fullBlock := full[fullHeaderSize : len(full)-12]
	for value := range 256 {
		g.add("block-descriptor", value, lz4Frame(lz4Flags, byte(value), block))
		field := func(flag int, data []byte) []byte {
			if value&flag == 0 {
				return nil
			}
			return data
		}
		descriptor := slices.Concat([]byte{byte(value), lz4Blocks64K},
			field(lz4ContentSize, append(le32(len(r)), 0, 0, 0, 0)), field(lz4Dictionary, le32(0)))
		g.add("flags", value, lz4Header(descriptor...), fullBlock, field(lz4BlockChecksum, blockChecksum), le32(0),
			field(lz4ContentChecksum, contentChecksum))
	}
	for i, empty := range [][]byte{lz4Stored(nil), lz4Block([]byte{0}), lz4Block([]byte{5})} {
		g.add("empty-blocks", []any{"first", i}, lz4Frame(lz4Flags, lz4Blocks64K, empty, block))
		g.add("empty-blocks", []any{"middle", i},
			lz4Frame(lz4Flags, lz4Blocks64K, lz4Stored(r[:9]), empty, lz4Stored(r[9:])))
		g.add("empty-blocks", []any{"last", i}, lz4Frame(lz4Flags, lz4Blocks64K, block, empty))
	}

	// The format requires five final literals, and twelve bytes of output after the start of the last match.
	for _, literals := range []int{1, 13, 14, 15, 40} {
		for _, match := range []int{4, 6, 7, 18, 19, 300} {
			g.addFragment("block-end", []any{literals, match, "none"}, lz4Sequence(literals, match))
			for last := range 7 {
				g.addFragment("block-end", []int{literals, match, last},
					append(lz4Sequence(literals, match), lz4Sequence(last, 0)...))
			}
		}
	}
	for _, free := range []int{0, 1, 2, 3, 7, 64} {
		for _, match := range []int{4, 5, 6, 7, 19} {
			for last := 3; last <= 8; last++ {
				g.addFragment("full-block-end", []int{free, match, last}, slices.Concat(
					lz4Sequence(1, 64<<10-free-last-match-2), lz4Sequence(1, match), lz4Sequence(last, 0)))
			}
		}
	}
	for _, size := range []int{64 << 10, 64<<10 + 1} {
		g.add("block-size", size, lz4Frame(lz4Flags, lz4Blocks64K,
			lz4Stored(recordPrefix(0, size)), lz4Stored(make([]byte, size)), lz4Stored([]byte{0})))
	}
	g.add("linked-block", 0, lz4Frame(lz4Flags, lz4Blocks64K, lz4Stored(recordPrefix(0, 25)),
		lz4Block(append(lz4Sequence(0, 20), lz4Sequence(5, 0)...)), lz4Stored([]byte{0})))
}

// zstd (RFC 8878).

const (
	zstdMagic                        = "\x28\xb5\x2f\xfd"
	zstdRaw, zstdRLE, zstdCompressed = 0, 1, 2
)

func zstdFrame(window byte, blocks ...[]byte) []byte {
	return slices.Concat([]byte(zstdMagic), []byte{0, window}, slices.Concat(blocks...))
}

func zstdBlockHeader(kind int, isLast bool, size int) []byte {
	header := size<<3 | kind<<1
	if isLast {
		header |= 1
	}
	return le32(header)[:3]
}

func zstdBlock(kind int, isLast bool, content []byte) []byte {
	return append(zstdBlockHeader(kind, isLast, len(content)), content...)
}

// zstdOneSequence returns a compressed block with one literal and one match of 3+matchCode bytes. Its three tables
// have one symbol each, so its bit stream has only the extra bits of the offset.
func zstdOneSequence(offset int, matchCode byte) []byte {
	value := offset + 3
	code := bits.Len(uint(value)) - 1
	const rleTables = 0x54
	return append([]byte{1 << 3, 'a', 1, rleTables, 1, byte(code), matchCode}, le32(value)[:code/8+1]...)
}

func (g *generator) addZstdCases() {
	r := smallRecord()
	raw := zstdBlock(zstdRaw, true, r)
	g.addByteCases("frame", g.compress(r))
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderCRC(true), zstd.WithSingleSegment(true))
	require.NoError(g.t, err)
	single := encoder.EncodeAll(r, nil)
	g.addByteCases("single-segment", single)

	for value := range 256 {
		g.add("window", value, zstdFrame(byte(value), raw))
		for _, dictionary := range []int{0, 1} {
			g.add("descriptor", []int{value, dictionary}, zstdFrameWithDescriptor(value, dictionary, r, single))
		}
	}
	for _, window := range []byte{0x58, 0x68, 0x70, 0x88, 0x89} {
		g.add("window", []any{"second", window}, zstdFrame(0, zstdBlock(zstdRaw, true, nil)), zstdFrame(window, raw))
		g.add("window", []any{"both", window}, zstdFrame(0x70, zstdBlock(zstdRaw, true, nil)), zstdFrame(window, raw))
	}

	// A block may not exceed 128 KiB or the window, and a match may not reach beyond the window.
	const window1K, window2M, window16M = 0, 0x58, 0x70
	addValue := func(class string, detail any, size int, frame []byte) {
		g.add(class, detail, g.compress(recordPrefix(0, size)), frame, g.compress([]byte{0}))
		g.add(class, []any{detail, "large-window"},
			zstdFrame(window16M, zstdBlock(zstdRaw, true, recordPrefix(0, size))), frame, g.compress([]byte{0}))
	}
	rle := func(isLast bool, size int) []byte { return append(zstdBlockHeader(zstdRLE, isLast, size), 'a') }
	for _, window := range []byte{window1K, window2M} {
		for _, size := range []int{0, 1024, 1025, 128 << 10, 128<<10 + 1} {
			addValue("block-size", []any{"rle", window, size}, size, zstdFrame(window, rle(true, size)))
			literals := append(le32(size<<4 | 0x0d)[:3], 'a', 0) // RLE literals without sequences.
			addValue("block-size", []any{"literals", window, size}, size,
				zstdFrame(window, zstdBlock(zstdCompressed, true, literals)))
		}
		for _, offset := range []int{1, 1024, 1025, 1026, 2048, 3000, 4000, 5000, 8193, 8194} {
			addValue("offset", []any{window, offset}, 8<<10+4, zstdFrame(window,
				bytes.Repeat(rle(false, 1024), 8), zstdBlock(zstdCompressed, true, zstdOneSequence(offset, 0))))
		}
	}
	// In a single segment, the content size is the window.
	for size := range 12 {
		header := slices.Concat([]byte(zstdMagic), []byte{0x20, byte(size)})
		literals := slices.Concat([]byte{byte(size << 3)}, bytes.Repeat([]byte{'a'}, size), []byte{0})
		addValue("block-size", []any{"single-segment", size}, size,
			append(header, zstdBlock(zstdCompressed, true, literals)...))
	}
	// Huffman-coded literals with two symbols of one bit, in one stream and in four.
	for size := range 14 {
		const tree = "\x80\x10"
		stream := func(n int) []byte { return le32(1 << n)[:n/8+1] }
		quarter := (size + 3) / 4
		four := slices.Concat([]byte{1, 0, 1, 0, 1, 0}, bytes.Repeat(stream(quarter), 3),
			stream(max(0, size-3*quarter)))
		for format, streams := range [][]byte{stream(size), four} {
			header := le32(2 | format<<2 | size<<4 | (len(tree)+len(streams))<<14)[:3]
			g.addFragment("huffman", []int{format, size}, slices.Concat(header, []byte(tree), streams, []byte{0}))
		}
	}
	g.addZstdTableCases()
	sections := []string{"", "\x00", "\x00\x00", "\x80\x00", "\x80\x00\x00", "\x80\x00\x54\x01\x02\x00\x01"}
	for i, sequences := range sections {
		g.addFragment("no-sequences", i, []byte("\x08a"+sequences))
		g.addFragment("no-sequences", []any{"empty", i}, []byte("\x00"+sequences))
	}
	sequence := zstdOneSequence(1, 9)
	for i := range sequence {
		for value := range 256 {
			if i != 1 && (value < 60 || i == 3) { // The literal is arbitrary, and byte 3 has the modes.
				g.addFragment("sequence", []int{i, value}, withByte(sequence, i, byte(value)))
			}
		}
	}
	for _, n := range []int{1, 10_000} {
		g.add("empty-blocks", n, zstdFrame(0, bytes.Repeat(zstdBlock(zstdRaw, false, nil), n), raw))
	}
	for version := range 8 {
		g.add("legacy-magic", fmt.Sprint(version), withByte(zstdFrame(0, raw), 0, byte(0x20+version)))
	}
}

// fseTable returns the description of a table of 1<<accuracy states. The symbol common has all states that remain
// when each other symbol has one.
func fseTable(accuracy, symbols, common int) []byte {
	stream := big.NewInt(int64(accuracy - 5))
	position, remaining := 4, 1<<accuracy
	for symbol := range symbols {
		probability := 1
		if symbol == common {
			probability = 1<<accuracy - (symbols - 1)
		}
		value, width := probability+1, bits.Len(uint(remaining+1))
		if shortValues := 1<<width - 2 - remaining; value < shortValues {
			width--
		} else if value >= 1<<(width-1) {
			value += shortValues
		}
		stream.Or(stream, new(big.Int).Lsh(big.NewInt(int64(value)), uint(position)))
		position += width
		remaining -= probability
	}
	table := stream.FillBytes(make([]byte, (position+7)/8))
	slices.Reverse(table)
	return table
}

// addZstdTableCases varies the size of each FSE table. It guesses the bit streams until Mini Kafka decodes one.
func (g *generator) addZstdTableCases() {
	guess := func(class string, detail any, block func(random func(width int) []byte) []byte) {
		random := func(width int) []byte { // A stream ends with a set bit.
			return binary.LittleEndian.AppendUint64(nil, 1<<width|g.rng.Uint64N(1<<width))[:width/8+1]
		}
		for attempt, count := 0, len(g.cases); attempt < 3000 && len(g.cases) < count+2; attempt++ {
			g.addFragment(class, []any{detail, attempt}, block(random))
		}
	}
	const literals, fseOffsets, fseLengthsAndOffsets = "\x20abcd\x01", 0x64, 0xa4
	for accuracy := 5; accuracy <= 10; accuracy++ {
		offsets := fseTable(accuracy, 3, 2)
		guess("offset-table", accuracy, func(random func(int) []byte) []byte {
			return slices.Concat([]byte(literals), []byte{fseOffsets, 4}, offsets, []byte{0}, random(accuracy+2))
		})
		for _, lengthAccuracy := range []int{5, 9, 10} {
			guess("offset-table", []int{accuracy, lengthAccuracy}, func(random func(int) []byte) []byte {
				return slices.Concat([]byte(literals), []byte{fseLengthsAndOffsets},
					fseTable(lengthAccuracy, 9, 4), offsets, []byte{0}, random(lengthAccuracy+accuracy+2))
			})
		}
		for _, symbols := range []int{2, 11, 12, 13, 14, 30} {
			guess("weight-table", []int{accuracy, symbols}, func(random func(int) []byte) []byte {
				weights := append(fseTable(accuracy, symbols, 1), random(2*accuracy+g.rng.IntN(4))...)
				content := slices.Concat([]byte{byte(len(weights))}, weights, random(1+g.rng.IntN(8)))
				return slices.Concat(le32(2 | 1<<4 | len(content)<<14)[:3], content, []byte{0})
			})
		}
	}
}

// zstdFrameWithDescriptor returns a frame of data with the fields that descriptor announces. reference is another
// frame of data, and ends with its checksum.
func zstdFrameWithDescriptor(descriptor, dictionary int, data, reference []byte) []byte {
	const isSingleSegment, hasChecksum = 0x20, 0x04
	frame := append([]byte(zstdMagic), byte(descriptor))
	sizeWidths := []int{1, 2, 4, 8}
	if descriptor&isSingleSegment == 0 {
		frame = append(frame, 0)
		sizeWidths[0] = 0
	}
	frame = append(frame, le32(dictionary)[:[]int{0, 1, 2, 4}[descriptor&3]]...)
	frame = append(frame, binary.LittleEndian.AppendUint64(nil, uint64(len(data)))[:sizeWidths[descriptor>>6]]...)
	frame = append(frame, zstdBlock(zstdRaw, true, data)...)
	if descriptor&hasChecksum != 0 {
		frame = append(frame, reference[len(reference)-4:]...)
	}
	return frame
}
