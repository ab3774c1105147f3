package broker_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/vfs"
)

// TestAClientThatReadsNoAnswerDoesNotKeepTheLeaderships: it used up the time that a stop had for giving them up.
func TestAClientThatReadsNoAnswerDoesNotKeepTheLeaderships(t *testing.T) {
	b, err := startWith(t, vfs.NewMem()) // a real disk may take seconds for the records below, and the metadata waits behind them
	require.NoError(t, err)
	addr := b.Endpoints()[0].Address()
	c, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, err)
	defer c.Close()
	createTopic(t, c, "t", 1)
	for range 30 { // more than the sockets hold
		require.NoError(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, 900_000)}).FirstErr())
	}

	deaf, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	defer func() { _ = deaf.Close() }()
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version, fetch.ReplicaID, fetch.SessionEpoch, fetch.MaxBytes = 11, -1, -1, 1<<30
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{
		{CurrentLeaderEpoch: -1, LogStartOffset: -1, PartitionMaxBytes: 1 << 30},
	}}}
	_, err = deaf.Write(kmsg.NewRequestFormatter().AppendRequest(nil, fetch, 1))
	require.NoError(t, err)
	_, err = deaf.Read(make([]byte, 1))
	require.NoError(t, err, "the answer has begun")

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	require.NoError(t, b.Stop(ctx))
	require.Error(t, ctx.Err(), "the client was waited for: else this tests nothing")
}
