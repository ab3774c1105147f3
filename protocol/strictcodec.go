package protocol

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"

	"github.com/klauspost/compress/zstd"
)

// Our decoders read some bodies that the decoders of Apache Kafka reject: zlib, snappy-java, liblz4 and libzstd.
// Consumers use those decoders too, so such a batch would stop them permanently. This file has the rules that our
// decoders lack. Only Validate applies them, because a batch that is already in a log must stay readable.
//
// Apache Kafka decides which rules are needed: see TestValidateAcceptsNoBatchThatKafkaRejects.

// checkPortableBody returns ErrUndecodable if Kafka's decoders may reject a body that ours has read to its end. It
// decompresses nothing, and does not repeat the checks of our decoder.
func checkPortableBody(codec Codec, body []byte) error {
	var err error
	switch codec {
	case CodecGzip:
		err = checkGzipBody(body)
	case CodecSnappy:
		err = checkSnappyBody(body)
	case CodecLz4:
		err = checkLZ4Body(body)
	case CodecZstd:
		err = checkZstdBody(body)
	case CodecNone:
	}
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrUndecodable, codec, err)
	}
	return nil
}

// maxEmptyFrames limits the gzip members and snappy streams without data. Java skips each with a recursive call, so
// many thousands overflow its stack.
const maxEmptyFrames = 1000

var (
	errEmptyFrames        = fmt.Errorf("more than %d frames are empty", maxEmptyFrames)
	errS2Repeat           = errors.New("a copy has offset 0, which only the S2 format allows")
	errLZ4EmptyBlock      = errors.New("a compressed block is empty")
	errLZ4BlockEnd        = errors.New("a match is too close to the end of its block")
	errZstdBlockSize      = errors.New("a block is larger than the frame's window")
	errZstdLiteralStreams = errors.New("too few literals for four streams")
	errZstdWeights        = errors.New("a Huffman tree has a table with too many weights")
)

// skipBytes returns b without its first n bytes. The result is empty if b is shorter.
func skipBytes(b []byte, n int) []byte { return b[min(uint(n), uint(len(b))):] }

// littleEndian returns the first n bytes of b as a number, where n is at most 8. Missing bytes count as 0.
func littleEndian(b []byte, n int) uint64 {
	var padded [8]byte
	copy(padded[:n], b)
	return binary.LittleEndian.Uint64(padded[:])
}

func checkGzipBody(body []byte) error {
	// An empty member ends with a checksum and a size of 0. Only decompression could tell these bytes from data, but
	// data that repeats them so often is compressed.
	const afterEmptyMember, minMemberSize = "\x00\x00\x00\x00\x00\x00\x00\x00\x1f\x8b\x08", 20
	if len(body) > maxEmptyFrames*minMemberSize && bytes.Count(body, []byte(afterEmptyMember)) > maxEmptyFrames {
		return errEmptyFrames
	}
	return nil
}

func checkSnappyBody(body []byte) error {
	if !bytes.HasPrefix(body, []byte(snappyMagic)) {
		return checkSnappyBlock(body)
	}
	emptyStreams := 0
	for len(body) > 4 {
		if bytes.HasPrefix(body, []byte(snappyMagic)) {
			body = skipBytes(body, snappyHeaderSize)
			if bytes.HasPrefix(body, []byte(snappyMagic)) {
				emptyStreams++
			}
			continue
		}
		rest := skipBytes(body[4:], int(binary.BigEndian.Uint32(body)))
		if err := checkSnappyBlock(body[4 : len(body)-len(rest)]); err != nil {
			return err
		}
		body = rest
	}
	if emptyStreams > maxEmptyFrames {
		return errEmptyFrames
	}
	return nil
}

// checkSnappyBlock looks for the one extension of S2, whose decoder we use. A block is its decoded length and a list
// of elements. The low two bits of an element's tag select a literal, or a copy with an offset of 1, 2 or 4 bytes.
func checkSnappyBlock(block []byte) error {
	const (
		shortCopy, shortCopyWithoutLength = 1, 0xe3 // The top three bits of the tag belong to the offset.
		copySizes                         = 5<<24 | 3<<16 | 2<<8
		maxShortLiteral                   = 60 // Longer ones are preceded by 1 to 4 bytes of length.
	)
	_, i := binary.Uvarint(block)
	for i > 0 && i+1 < len(block) {
		tag := int(block[i])
		if tag&shortCopyWithoutLength|int(block[i+1])<<8 == shortCopy {
			return errS2Repeat
		}
		// The kinds of elements alternate unpredictably, so a mask is faster than a branch.
		kind := tag & 3
		literalMask := (kind - 1) >> 8
		size := copySizes>>(kind*8)&0xff + (2+tag>>2)&literalMask
		if size > 1+maxShortLiteral {
			lengthBytes := size - 1 - maxShortLiteral
			size = 2 + lengthBytes + int(littleEndian(block[i+1:], lengthBytes))
		}
		i += size
	}
	return nil
}

func checkLZ4Body(body []byte) error {
	const isStored = 1 << 31
	frame, _ := firstLZ4Frame(body)
	if frame == nil {
		return errUnsupportedLZ4Frame
	}
	fieldSize := func(flag byte, size int) int { return int(min(frame[4]&flag, 1)) * size }
	for rest := skipBytes(frame, lz4HeaderSize+fieldSize(lz4ContentSize, 8)); len(rest) >= 4; {
		header := binary.LittleEndian.Uint32(rest)
		if header&^isStored == 0 {
			break
		}
		after := skipBytes(rest[4:], int(header&^isStored))
		if header&isStored == 0 {
			if err := checkLZ4Block(rest[4:len(rest)-len(after)], lz4BlockSize(frame)); err != nil {
				return err
			}
		}
		rest = skipBytes(after, fieldSize(lz4BlockChecksum, 4))
	}
	return nil
}

// checkLZ4Block applies the end of block conditions of lz4_Block_format.md, on which the wide copies of liblz4 rely.
// A block is a list of sequences: a token with two lengths, literals, and a match that the last sequence lacks.
func checkLZ4Block(block []byte, maxBlockSize int) error {
	const minMatch, offsetSize, minLastLiterals, minBytesAfterMatchStart = 4, 2, 5, 12
	decoded, matchStart := 0, -1
	for i := 0; i < len(block); {
		token := int(block[i])
		literals, match := token>>4, token&15
		i++
		if literals == 15 {
			literals, i = extendLZ4Length(block, i)
		}
		i += literals
		decoded += literals
		if i >= len(block) {
			// liblz4 measures the distance of the last match from the end of its buffer, not of the data.
			isMatchTooLate := literals < minLastLiterals || matchStart > maxBlockSize-minBytesAfterMatchStart
			switch {
			case decoded == 0:
				return errLZ4EmptyBlock // Java takes it for the end of the frame.
			case matchStart >= 0 && isMatchTooLate:
				return errLZ4BlockEnd
			}
			return nil
		}
		i += offsetSize
		if match == 15 {
			match, i = extendLZ4Length(block, i)
		}
		matchStart = decoded
		decoded += minMatch + match
	}
	return errLZ4BlockEnd
}

// extendLZ4Length returns a length whose four bits are all set and that continues at block[i], and the next position.
func extendLZ4Length(block []byte, i int) (length, next int) {
	length = 15
	for i < len(block) {
		length += int(block[i])
		i++
		if block[i-1] != 255 {
			break
		}
	}
	return length, i
}

func checkZstdBody(body []byte) error {
	for len(body) > 0 {
		var h zstd.Header
		if err := h.Decode(body); err != nil {
			return err
		}
		body = skipBytes(body, h.HeaderSize)
		if h.Skippable {
			body = skipBytes(body, int(h.SkippableSize))
			continue
		}
		for isLast := false; !isLast && len(body) > 0; {
			var block zstdBlock
			block, body = nextZstdBlock(body)
			isLast = block.isLast
			if !block.isCompressed {
				continue
			}
			// Our decoder raises the window of a small single segment to 1 KiB.
			if uint64(len(block.content)) > zstdWindow(&h) {
				return errZstdBlockSize
			}
			if err := checkZstdLiterals(block.content); err != nil {
				return err
			}
		}
		if h.HasCheckSum {
			body = skipBytes(body, zstdChecksumSize)
		}
	}
	return nil
}

type zstdBlock struct {
	content              []byte
	isLast, isCompressed bool
}

// nextZstdBlock splits off the block at the start of b. Its content is truncated if b is.
func nextZstdBlock(b []byte) (block zstdBlock, rest []byte) {
	header := int(littleEndian(b, zstdBlockHeaderSize))
	kind, size := header>>1&3, header>>3
	if kind == zstdBlockTypeRLE {
		size = 1
	}
	b = skipBytes(b, zstdBlockHeaderSize)
	rest = skipBytes(b, size)
	return zstdBlock{b[:len(b)-len(rest)], header&1 == 1, kind == zstdBlockTypeCompressed}, rest
}

// checkZstdLiterals checks the Huffman-coded literals at the start of a compressed block (RFC 8878, section
// 3.1.1.3.1).
func checkZstdLiterals(block []byte) error {
	const (
		huffmanType               = 2 // Type 3 reuses the previous tree, and the lower types have none.
		minLiteralsForFourStreams = 6
		maxWeightSymbols          = 12 // The weights of a tree are 0 to 11.
	)
	header := littleEndian(block, 5)
	kind, format := header&3, header>>2&3
	if kind < huffmanType {
		return nil
	}
	// The header continues with the number of literals and their compressed size, in fields of equal width.
	width := [...]int{10, 10, 14, 18}[format]
	literals := header >> 4 & (1<<width - 1)
	if format != 0 && literals < minLiteralsForFourStreams {
		return errZstdLiteralStreams
	}
	tree := skipBytes(block, (4+2*width)/8)
	hasCompressedWeights := kind == huffmanType && len(tree) > 0 && tree[0] < 128
	if hasCompressedWeights && countFSESymbols(tree[1:]) > maxWeightSymbols {
		return errZstdWeights
	}
	return nil
}

// countFSESymbols returns the number of symbols of the table description at the start of table (RFC 8878, section
// 4.1.1). It lists a probability for each symbol until their sum equals the number of states.
func countFSESymbols(table []byte) (symbols int) {
	states := 32 << (littleEndian(table, 1) & 15)
	position := 4 // In bits.
	peek := func(width int) int {
		return int(littleEndian(skipBytes(table, position/8), 4)>>(position%8)) & (1<<width - 1)
	}
	for remaining := states; remaining > 0 && position < 8*len(table); {
		// The value is at most remaining+1. The codes that this leaves unused shorten the smallest values by a bit.
		width := bits.Len(uint(remaining + 1))
		shortValues := 1<<width - 1 - (remaining + 1)
		value := peek(width)
		if short := peek(width - 1); short < shortValues {
			value = short
			width--
		} else if value != short {
			value -= shortValues
		}
		position += width
		symbols++

		// The probability is value-1. -1 means less than 1, and takes one state. 0 is followed by repeat counts.
		remaining -= max(value-1, 1-value)
		for hasRepeats := value == 1; hasRepeats; position += 2 {
			symbols += peek(2)
			hasRepeats = peek(2) == 3
		}
	}
	return symbols
}
