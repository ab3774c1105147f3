package replication

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTopicConfigSelectsCompressionLevelByCodec(t *testing.T) {
	n := newTestNode(t)
	levels := map[string]string{
		"compression.gzip.level": "7",
		"compression.lz4.level":  "12",
		"compression.zstd.level": "-5",
	}
	for codec, want := range map[string]int32{
		"gzip":         7,
		"lz4":          12,
		"zstd":         -5,
		"snappy":       0,
		"uncompressed": 0,
		"producer":     0,
	} {
		overrides := map[string]string{"compression.type": codec, "max.decompressed.message.bytes": "1234"}
		for name, level := range levels {
			overrides[name] = level
		}
		s := newTopicConfig("t", n.values.Load().Topic(overrides))
		require.Equal(t, want, s.validate.CompressionLevel, codec)
		require.EqualValues(t, 1234, s.validate.MaxDecompressedBytes)
		require.EqualValues(t, 1234, s.log.MaxDecompressedMessageBytes)
	}
	// Topics without an override inherit the broker's compression level.
	n.values.Store(n.values.Load().WithDynamic(nil, map[string]string{
		"compression.type":       "zstd",
		"compression.zstd.level": "19",
	}))
	require.EqualValues(t, 19, newTopicConfig("t", n.values.Load().Topic(nil)).validate.CompressionLevel)
}
