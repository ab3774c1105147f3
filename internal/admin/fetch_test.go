package admin

import (
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDecodeFetchStopsAfterLargeBatchesAndResumes(t *testing.T) {
	record := kmsg.Record{Value: make([]byte, maxDecodedBytes/2)}
	record.Length = int32(len(record.AppendTo(nil)) - 1) // The encoded length 0 takes one byte.
	encoder, err := zstd.NewWriter(nil)
	require.NoError(t, err)
	compressed := encoder.EncodeAll(record.AppendTo(nil), nil)
	var resp kmsg.FetchResponseTopicPartition
	for offset := range int64(5) {
		batch := kmsg.RecordBatch{
			FirstOffset: offset, Length: int32(49 + len(compressed)), Magic: 2, Attributes: int16(kgo.CodecZstd),
			NumRecords: 1, Records: compressed,
		}
		raw := batch.AppendTo(nil)
		binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
		resp.RecordBatches = append(resp.RecordBatches, raw...)
	}

	var counts []int
	for offset := int64(0); offset < 5; {
		var decoded kgo.FetchPartition
		decoded, offset = DecodeFetch(kgo.ProcessFetchPartitionOpts{Offset: offset}, &resp)
		require.NoError(t, decoded.Err)
		require.NotEmpty(t, decoded.Records)
		counts = append(counts, len(decoded.Records))
	}
	require.Equal(t, []int{2, 2, 1}, counts)
}
