package handlers

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/testutil/testbuffer"
	"minikafka/protocol"
)

// Neither the partition, the pooled decompressors nor the handler's result may refer to the request.
func TestProduceDoesNotRetainRequestBuffer(t *testing.T) {
	newBatch := func(codec protocol.Codec, sequence int32, timestamp time.Time) protocol.Batch {
		var b protocol.Builder
		b.Reset(protocol.BuilderOptions{ProducerID: 1, BaseSequence: sequence, Codec: codec})
		b.Append(timestamp.UnixMilli(), []byte("key"), []byte("value"), nil)
		out, err := b.AppendTo(nil)
		require.NoError(t, err)
		return out
	}
	request := func(batch []byte) *kmsg.ProduceRequest { return produceRequest(9, -1, "t", 0, batch) }
	now := time.Now()
	type testCase struct {
		req       *kmsg.ProduceRequest
		want      *kerr.Error
		isDelayed bool
	}
	unknown := produceRequest(9, -1, "u", 0, newTestBatch(t, false))
	transactional := request(newTestBatch(t, true))
	transactional.TransactionID = new("x")
	restore := request(newTestBatch(t, false))
	privatetag.RestoreAppend.Request().Set(&restore.UnknownTags, mirrorspec.RestoreAppend{})
	cases := map[string]testCase{
		"unknown topic":          {req: unknown, want: kerr.UnknownTopicOrPartition},
		"unverified transaction": {req: transactional, want: kerr.InvalidTxnState},
		"rejected restore":       {req: restore, want: kerr.UnknownTopicID},
		"awaiting replication":   {req: request(newTestBatch(t, false)), isDelayed: true},
	}
	for codec := protocol.CodecNone; codec <= protocol.CodecZstd; codec++ {
		corrupt := newBatch(codec, 1, now)
		corrupt[len(corrupt)-1] ^= 1
		for name, c := range map[string]testCase{
			"accepted":          {req: request(newBatch(codec, 1, now))},
			"duplicate":         {req: request(newBatch(codec, 0, now))},
			"out of sequence":   {req: request(newBatch(codec, 5, now)), want: kerr.OutOfOrderSequenceNumber},
			"invalid timestamp": {req: request(newBatch(codec, 1, now.AddDate(1, 0, 0))), want: kerr.InvalidTimestamp},
			"corrupt":           {req: request(corrupt), want: kerr.CorruptMessage},
		} {
			cases[fmt.Sprint(name, " ", codec)] = c
		}
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			n := newTestBroker(t)
			n.TxnPartitionAdder = rejectingTxnAdder{kerr.InvalidTxnState}
			require.Zero(t, n.produceOne(request(newBatch(protocol.CodecNone, 0, now))).ErrorCode)
			if c.isDelayed {
				n.apply(&metadata.PartitionChangeRecord{
					TopicID: metadata.UUID{7}, Replicas: []int32{1, 2}, ISR: []int32{1, 2},
					Directories: []metadata.UUID{metadata.UnassignedDirectory, metadata.UnassignedDirectory},
				})
			}
			var result Result
			testbuffer.RequireRequestReleased(t, c.req, func(req *kmsg.ProduceRequest) {
				result = n.handleProduce(t.Context(), &Request{}, req)
			})
			runtime.KeepAlive(n)
			if c.isDelayed {
				require.NotNil(t, result.Delayed)
				return
			}
			entry := result.Response.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
			require.Equal(t, c.want, kerr.TypedErrorForCode(entry.ErrorCode))
		})
	}
}
