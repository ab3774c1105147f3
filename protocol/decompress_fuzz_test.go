package protocol

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/hex"
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/stretchr/testify/require"
)

// compressedBody is a line of testdata/compressed-bodies.txt.
type compressedBody struct {
	codec   Codec
	name    string
	verdict error
	count   uint16
	body    []byte
}

func readCompressedBodies(t testing.TB) (bodies []compressedBody) {
	t.Helper()
	text, err := os.ReadFile("testdata/compressed-bodies.txt")
	require.NoError(t, err)
	verdicts := map[string]error{
		"ok": nil, "invalid-record": ErrInvalidRecord, "undecodable": ErrUndecodable, "too-large": ErrTooLarge,
	}
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		fields := strings.Fields(line)
		codec, ok := CodecForType(fields[0])
		require.True(t, ok, line)
		require.Contains(t, verdicts, fields[2])
		count, err := strconv.ParseUint(fields[3], 10, 16)
		require.NoError(t, err)
		body, err := hex.DecodeString(strings.TrimPrefix(fields[4], "0x"))
		require.NoError(t, err)
		bodies = append(bodies, compressedBody{codec, fields[1], verdicts[fields[2]], uint16(count), body})
	}
	return bodies
}

// batchWithBody returns a batch with a valid header and the given body.
func batchWithBody(codec Codec, count uint16, body []byte) Batch {
	b := Batch(slices.Concat(make([]byte, BatchHeaderSize), body))
	b[magicPos] = magicV2
	binary.BigEndian.PutUint32(b[lastOffsetDeltaPos:], uint32(count)-1)
	b.updateCompactedHeader(uint16(codec), 0, 0, int32(count))
	return b
}

func validateBody(codec Codec, count uint16, body []byte) error {
	_, err := Validate(batchWithBody(codec, count, body), defaultValidateOptions())
	return err
}

// measureAllocatedBytes returns the bytes that the process allocates while f runs.
func measureAllocatedBytes(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

// An upgrade of a compression library must not change a verdict unnoticed.
func TestCompressedBodiesHaveRecordedVerdicts(t *testing.T) {
	for _, c := range readCompressedBodies(t) {
		require.ErrorIs(t, validateBody(c.codec, c.count, c.body), c.verdict, "%s %s", c.codec, c.name)
	}
}

// decodeWholeBody is the reference for decompressStream. It has no pool and no limit, uses another
// implementation for gzip, and the library's other code path for the remaining codecs.
func decodeWholeBody(codec Codec, body []byte) ([]byte, error) {
	switch codec {
	case CodecGzip:
		r, err := gzip.NewReader(bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		return io.ReadAll(r)
	case CodecSnappy:
		return decodeWholeSnappyBody(body)
	case CodecLz4:
		frame, _ := firstLZ4Frame(body)
		var out bytes.Buffer
		_, err := lz4.NewReader(bytes.NewReader(frame)).WriteTo(&out)
		return out.Bytes(), err
	case CodecZstd:
		d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		defer d.Close()
		return d.DecodeAll(body, nil)
	case CodecNone:
	}
	return body, nil
}

// decodeWholeSnappyBody panics if the framing of a stream is invalid.
func decodeWholeSnappyBody(body []byte) (out []byte, err error) {
	if !bytes.HasPrefix(body, []byte(snappyMagic)) {
		return snappy.Decode(nil, body)
	}
	for len(body) > 0 {
		if bytes.HasPrefix(body, []byte(snappyMagic)) {
			body = body[snappyHeaderSize:]
			continue
		}
		end := 4 + int(binary.BigEndian.Uint32(body))
		block, err := snappy.Decode(nil, body[4:end])
		if err != nil {
			return nil, err
		}
		out = append(out, block...)
		body = body[end:]
	}
	return out, nil
}

// FuzzCompressedBody checks that a new decoder stays within its memory limit, and that the reference
// decodes each accepted body to the same valid records.
func FuzzCompressedBody(f *testing.F) {
	for _, c := range readCompressedBodies(f) {
		f.Add(uint8(c.codec-CodecGzip), c.count, c.body)
	}
	f.Fuzz(func(t *testing.T, codecIndex uint8, count uint16, body []byte) {
		codec := CodecGzip + Codec(codecIndex%uint8(CodecZstd))
		streamPools[codec].Get() // Discard the pooled decoder, whose buffers would not be counted.
		var err error
		allocated := measureAllocatedBytes(func() { err = validateBody(codec, count, body) })
		const batchCopies = 2
		reserved := max(decoderMemoryBytes(codec, body), maxUnreservedDecoderBytes)
		limit := reserved + maxUnreservedDecoderBytes + batchCopies*len(body)
		require.LessOrEqual(t, allocated, limit)
		if err != nil {
			return
		}

		want, err := decodeWholeBody(codec, body)
		require.NoError(t, err)
		got, err := decompressBody(codec, body, MaxDecompressedBytes)
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, got), "the decoders disagree")
		if len(want) < int(defaultValidateOptions().MaxMessageBytes)-BatchHeaderSize {
			require.NoError(t, validateBody(CodecNone, count, want))
		}
	})
}
