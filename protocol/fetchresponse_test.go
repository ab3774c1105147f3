package protocol

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fakeSource is a RecordSource that counts Release calls.
type fakeSource struct {
	memoryRecordSource
	err      error
	released int
}

func (s *fakeSource) AppendTo(dst []byte) ([]byte, error) {
	if s.err != nil {
		return nil, s.err
	}
	return s.memoryRecordSource.AppendTo(dst)
}
func (s *fakeSource) Release() { s.released++ }

// randomFetchResponse returns a random response with the same records in both RecordBatches and
// Sources.
func randomFetchResponse(rng *rand.Rand, version int16) *FetchResponse {
	k := kmsg.NewPtrFetchResponse()
	(&randomFiller{rng: rng, arrayLen: 3}).fill(reflect.ValueOf(k).Elem(), 0)
	k.Version = version
	if version < 16 {
		k.Brokers = nil
	}
	r := &FetchResponse{FetchResponse: k}
	for t := range k.Topics {
		for p := range k.Topics[t].Partitions {
			entry := &k.Topics[t].Partitions[p]
			if rng.IntN(2) == 0 {
				entry.DivergingEpoch.Default()
				entry.DivergingEpoch.UnknownTags = kmsg.Tags{}
			}
			if rng.IntN(2) == 0 {
				entry.CurrentLeader.Default()
				entry.CurrentLeader.UnknownTags = kmsg.Tags{}
			}
			if rng.IntN(2) == 0 {
				entry.SnapshotID.Default()
				entry.SnapshotID.UnknownTags = kmsg.Tags{}
			}
			entry.RecordBatches = make([]byte, rng.IntN(400)) // Records are never null.
			for i := range entry.RecordBatches {
				entry.RecordBatches[i] = byte(rng.Uint32())
			}
			var source RecordSource
			if len(entry.RecordBatches) > 0 || rng.IntN(2) == 0 {
				source = &fakeSource{memoryRecordSource: entry.RecordBatches}
			}
			r.Sources = append(r.Sources, source)
		}
	}
	return r
}

func concatParts(parts []ResponsePart) (all []byte) {
	for _, p := range parts {
		if p.Source != nil {
			all, _ = p.Source.AppendTo(all)
		}
		all = append(all, p.Bytes...)
	}
	return all
}

func TestFetchResponsePartsMatchKmsgEncoding(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for version := int16(4); version <= 18; version++ {
		for range 60 {
			r := randomFetchResponse(rng, version)
			want := r.FetchResponse.AppendTo(nil)
			parts, size := r.AppendParts(nil)
			require.Equal(t, want, concatParts(parts), "version %d", version)
			require.Equal(t, len(want), size)
			for _, p := range parts {
				require.True(t, (p.Source == nil) != (len(p.Bytes) == 0), "a part must hold either bytes or a source")
				if p.Source != nil {
					require.Zero(t, p.Source.(*fakeSource).released, "AppendParts must not release sources")
				}
			}

			head := append(make([]byte, 0, 4096), "header"...)
			parts, size = r.AppendParts([]ResponsePart{{Bytes: head}})
			require.Equal(t, append([]byte("header"), want...), concatParts(parts))
			require.Equal(t, len(want), size)
			parts, _ = r.AppendParts([]ResponsePart{{Bytes: []byte("before")}, {Source: memoryRecordSource("source")}})
			require.Equal(t, append([]byte("beforesource"), want...), concatParts(parts))

			require.Equal(t, append([]byte("x"), want...), r.AppendTo([]byte("x")))
			require.Equal(t, want, r.AppendTo(nil), "AppendTo must be repeatable")
		}
	}
}

func TestRejectedPartitionsEncodeAsErrorOnlyEntries(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for version := int16(4); version <= 18; version++ {
		full, compact := randomFetchResponse(rng, version), &FetchResponse{}
		rest := *full.FetchResponse
		rest.Topics = slices.Clone(full.Topics)
		compact.FetchResponse, compact.Sources = &rest, full.Sources
		for i := range full.Topics {
			for p := range int32(i % 3) {
				entry := kmsg.NewFetchResponseTopicPartition()
				entry.Partition, entry.ErrorCode, entry.HighWatermark, entry.LastStableOffset = 100+p, 3, -1, -1
				entry.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
				entry.RecordBatches = []byte{}
				full.Topics[i].Partitions = append(slices.Clip(full.Topics[i].Partitions), entry)
				compact.Rejected = append(compact.Rejected, RejectedPartition{
					Topic:     int32(i),
					Partition: 100 + p,
					ErrorCode: 3,
				})
			}
		}
		parts, _ := compact.AppendParts(nil)
		require.Equal(t, full.FetchResponse.AppendTo(nil), concatParts(parts), "version %d", version)
		require.Equal(t, errorCodes(full), errorCodes(compact), "error counts for metrics must match")
	}
}

func errorCodes(r *FetchResponse) map[int16]int {
	codes := map[int16]int{}
	codes[0] = EachErrorCode(r, r.Version, func(code int16) { codes[code]++ })
	return codes
}

func TestSmallFetchResponseReusesHeaderBuffer(t *testing.T) {
	r := &FetchResponse{FetchResponse: kmsg.NewPtrFetchResponse()}
	r.Version = 12
	r.Topics = []kmsg.FetchResponseTopic{{
		Topic:      "t",
		Partitions: []kmsg.FetchResponseTopicPartition{kmsg.NewFetchResponseTopicPartition()},
	}}
	buffer := make([]byte, 9, 512)
	in := make([]ResponsePart, 1, 4)
	require.Zero(t, testing.AllocsPerRun(100, func() {
		in[0] = ResponsePart{Bytes: buffer}
		parts, _ := r.AppendParts(in)
		if len(parts) != 1 || &parts[0].Bytes[0] != &buffer[0] {
			t.Fatal("header buffer was not reused")
		}
	}))
}

func TestPartitionWithoutSourceHasEmptyRecordsNotNull(t *testing.T) {
	for _, version := range []int16{4, 11, 12, 18} {
		r := &FetchResponse{FetchResponse: kmsg.NewPtrFetchResponse()}
		r.Version = version
		r.Topics = []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{
			kmsg.NewFetchResponseTopicPartition(),
		}}}
		parts, _ := r.AppendParts(nil)
		got := kmsg.NewPtrFetchResponse()
		got.Version = version
		require.NoError(t, got.ReadFrom(concatParts(parts)))
		require.NotNil(t, got.Topics[0].Partitions[0].RecordBatches)
		require.Empty(t, got.Topics[0].Partitions[0].RecordBatches)
	}
}

func TestFetchResponseOmitsNodeEndpointsBeforeV16(t *testing.T) {
	r := &FetchResponse{FetchResponse: kmsg.NewPtrFetchResponse()}
	r.Brokers = []kmsg.FetchResponseBroker{{NodeID: 1, Host: "h"}}
	for version, want := range map[int16]int{12: 0, 15: 0, 16: 1, 18: 1} {
		r.Version = version
		parts, _ := r.AppendParts(nil)
		got := kmsg.NewPtrFetchResponse()
		got.Version = version
		require.NoError(t, got.ReadFrom(concatParts(parts)))
		require.Len(t, got.Brokers, want, "version %d", version)
	}
}

func TestUnreadableRecordsReturnStorageError(t *testing.T) {
	r := &FetchResponse{FetchResponse: kmsg.NewPtrFetchResponse()}
	r.Version = 18
	partitions := []kmsg.FetchResponseTopicPartition{
		kmsg.NewFetchResponseTopicPartition(), kmsg.NewFetchResponseTopicPartition(),
	}
	r.Topics = []kmsg.FetchResponseTopic{{Partitions: partitions}}
	broken := &fakeSource{memoryRecordSource: memoryRecordSource("lost"), err: errors.New("disk")}
	valid := &fakeSource{memoryRecordSource: memoryRecordSource("kept")}
	r.Sources = []RecordSource{broken, valid}
	got := kmsg.NewPtrFetchResponse()
	got.Version = 18
	require.NoError(t, got.ReadFrom(r.AppendTo(nil)))
	require.Equal(t, kerr.KafkaStorageError.Code, got.Topics[0].Partitions[0].ErrorCode)
	require.Empty(t, got.Topics[0].Partitions[0].RecordBatches)
	require.Equal(t, "kept", string(got.Topics[0].Partitions[1].RecordBatches))
	require.Equal(t, 1, broken.released)
	require.Equal(t, 1, valid.released)
}
