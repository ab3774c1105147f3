package protocol

import (
	"bytes"
	"compress/gzip"
	"encoding/hex"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// kafkaVerdict is a batch with the verdicts of Apache Kafka, which compat-tests/conformance/batches records.
type kafkaVerdict struct {
	name  string // codec/class/detail
	batch Batch
	// isAccepted is for a topic that keeps the codec, and isRecompressed for one that changes it. Only the second
	// makes Kafka parse the records as its consumers do.
	isAccepted, isRecompressed bool
}

func (v kafkaVerdict) class() string { return v.name[:strings.LastIndexByte(v.name, '/')] }

func readKafkaVerdicts(t testing.TB) (verdicts []kafkaVerdict) {
	t.Helper()
	file, err := os.ReadFile("testdata/kafka-4.4.0-batch-verdicts.txt.gz")
	require.NoError(t, err)
	r, err := gzip.NewReader(bytes.NewReader(file))
	require.NoError(t, err)
	text, err := io.ReadAll(r)
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); fields[0] != "#" {
			batch, err := hex.DecodeString(fields[3])
			require.NoError(t, err)
			verdicts = append(verdicts, kafkaVerdict{fields[0], batch, fields[1] == "0", fields[2] == "0"})
		}
	}
	require.Greater(t, len(verdicts), 5000)
	return verdicts
}

func validateForTopic(b Batch, compressionType string) error {
	o := defaultValidateOptions()
	o.CompressionType = compressionType
	o.NowMs = 1_800_000_000_000 // Kafka judged the timestamps by its own clock.
	_, err := Validate(slices.Clone(b), o)
	return err
}

func TestValidateAcceptsNoBatchThatKafkaRejects(t *testing.T) {
	stricter := map[string]int{}
	for _, v := range readKafkaVerdicts(t) {
		err := validateForTopic(v.batch, "producer")
		switch {
		case strings.HasSuffix(v.class(), "/valid"):
			assert.True(t, v.isAccepted && v.isRecompressed, v.name)
			assert.NoError(t, err, v.name)
		case !v.isAccepted:
			assert.Error(t, err, v.name)
			assert.NotErrorIs(t, err, ErrCorrupt, "%s: a producer would retry", v.name)
		case !v.isRecompressed:
			otherCodec := "uncompressed"
			if v.batch.Codec() == CodecNone {
				otherCodec = "lz4"
			}
			assert.Error(t, validateForTopic(v.batch, otherCodec), v.name)
		case err != nil:
			stricter[v.class()]++
		}
	}

	// We also reject these batches, which Kafka can read. docs/reference/differences.md has the reasons.
	assert.Equal(t, map[string]int{
		"none/varint-value": 14,

		"gzip/bit": 6, "gzip/empty-frames": 1, "gzip/flags": 224, "gzip/long-name": 2, "gzip/sample": 3,
		"gzip/skippable-frames": 2, "gzip/trailing": 46, "gzip/varint-value": 27,

		"snappy/bit": 2, "snappy/empty-frames": 1, "snappy/sample": 1, "snappy/trailing": 9, "snappy/varint-value": 27,
		"snappy/version": 8,

		"lz4/bit": 34, "lz4/block-end": 53, "lz4/empty-blocks": 3, "lz4/full-block-end": 5, "lz4/sample": 3,
		"lz4/varint-value": 27,

		"zstd/offset": 13, "zstd/sample": 2, "zstd/trailing": 16, "zstd/varint-value": 27, "zstd/weight-table": 6,
		"zstd/window": 3,
	}, stricter)
}

// A mirror or a restore can store a batch that Produce rejects, and compaction and reads must handle it.
func TestStoredBatchesAreReadLeniently(t *testing.T) {
	rules := []error{
		errEmptyFrames, errS2Repeat, errLZ4EmptyBlock, errLZ4BlockEnd, errZstdBlockSize, errZstdLiteralStreams,
		errZstdWeights,
	}
	unseen := slices.Clone(rules)
	for _, v := range readKafkaVerdicts(t) {
		if v.isAccepted {
			continue
		}
		err := validateForTopic(v.batch, "producer")
		isPadded := strings.HasSuffix(v.class(), "/varint-width") && strings.HasSuffix(v.name, ",6")
		isCause := func(rule error) bool { return errors.Is(err, rule) }
		if !isPadded && !slices.ContainsFunc(rules, isCause) {
			continue
		}
		unseen = slices.DeleteFunc(unseen, isCause)
		require.NoError(t, ValidateStored(v.batch, 0, nil), v.name)
		scanner := v.batch.Scan(0)
		count := 0
		for scanner.Next(new(RecordSummary)) {
			count++
		}
		require.NoError(t, scanner.Err(), v.name)
		require.Equal(t, 1, count, v.name)
		scanner.Close()
	}
	require.Empty(t, unseen, "no recorded batch needs these rules")
}

// Go clients and the broker itself use these encoders.
func TestOurEncodersWritePortableBodies(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range 200 {
		size := rng.IntN(1 + 3*i)
		if i%20 == 0 {
			size = 64<<10 - 4 + i/20 // Around the end of an LZ4 block.
		}
		data := make([]byte, size)
		for j := range data {
			data[j] = byte(rng.IntN(1 + rng.IntN(1+i%50)))
		}
		for codec, levels := range map[Codec][]int32{CodecSnappy: {0}, CodecLz4: {0, 12}, CodecZstd: {1, 9}} {
			for _, level := range levels {
				body, err := AppendCompressed(nil, codec, level, data)
				require.NoError(t, err)
				require.NoError(t, checkPortableBody(codec, body), "level %d, %d bytes", level, size)
			}
		}
	}
}

// The checks rely on a successful decompression for their result, but not for their safety.
func FuzzCheckPortableBody(f *testing.F) {
	for _, c := range readCompressedBodies(f) {
		f.Add(c.body)
	}
	f.Fuzz(func(_ *testing.T, body []byte) {
		for codec := CodecGzip; codec <= CodecZstd; codec++ {
			_ = checkPortableBody(codec, body)
		}
		_ = checkZstdLiterals(body)
		_ = checkLZ4Block(body, 64<<10)
	})
}
