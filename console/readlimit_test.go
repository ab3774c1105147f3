package console

import (
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/records/recordreader"
)

func TestOnlyLargeReadsWaitForPermit(t *testing.T) {
	b := StartBroker(t, "message.max.bytes=8000000")
	_, client := newConsoleWithTopic(t, Options{Broker: func() string { return b.Addr }})
	produce := func(size int, codec kgo.CompressionCodec) {
		producer, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.ProducerBatchMaxBytes(8_000_000),
			kgo.ProducerBatchCompression(codec))
		require.NoError(t, err)
		defer producer.Close()
		record := &kgo.Record{Topic: "t", Value: make([]byte, size)}
		require.NoError(t, producer.ProduceSync(t.Context(), record).FirstErr())
	}
	produce(2*smallReadBytes, kgo.NoCompression())
	produce(2*smallReadBytes, kgo.Lz4Compression())
	produce(smallReadBytes/2, kgo.Lz4Compression())
	topic, err := client.FindTopic(t.Context(), "t")
	require.NoError(t, err)
	client.readLimiter = newReadLimiter(256 << 20)

	release, err := client.readLimiter.acquire(t.Context())
	require.NoError(t, err)
	for offset := range int64(2) {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		offsets, err := readOffsets(ctx, client, topic, offset, offset+1)
		cancel()
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Empty(t, offsets)
	}
	offsets, err := readOffsets(t.Context(), client, topic, 2, 3)
	require.NoError(t, err)
	require.Equal(t, []int64{2}, offsets)

	time.AfterFunc(100*time.Millisecond, release)
	offsets, err = readOffsets(t.Context(), client, topic, 0, 3)
	require.NoError(t, err)
	require.Equal(t, []int64{0, 1, 2}, offsets)
	require.Empty(t, client.readLimiter.permits)
}

// readOffsets returns the offsets of the records in [from, to) of partition 0.
func readOffsets(ctx context.Context, c *clusterClient, t kadm.TopicDetail, from, to int64) (offsets []int64, _ error) {
	ranges := []recordreader.Range{{Topic: t.Topic, Start: from, End: to}}
	for chunk, err := range c.readRanges(ctx, t, ranges, entireLog) {
		if err != nil {
			return offsets, err
		}
		for _, r := range chunk.Records {
			offsets = append(offsets, r.Offset)
		}
	}
	return offsets, nil
}

// readSizeConn notes whether a client has allocated a buffer for a large response. If so, or if the client closes the
// connection after the size prefix of such a response, it calls onLargeResponse.
type readSizeConn struct {
	net.Conn
	sawLargePrefix  atomic.Bool
	allocated       *atomic.Bool
	onLargeResponse func()
}

func (c *readSizeConn) Read(p []byte) (int, error) {
	if len(p) > smallReadBytes {
		c.allocated.Store(true)
		c.onLargeResponse()
	}
	n, err := c.Conn.Read(p)
	if n >= 4 && binary.BigEndian.Uint32(p) > smallReadBytes {
		c.sawLargePrefix.Store(true)
	}
	return n, err
}

func (c *readSizeConn) Close() error {
	if c.sawLargePrefix.Load() {
		c.onLargeResponse()
	}
	return c.Conn.Close()
}

func TestLargeResponseIsNotReceivedWithoutPermit(t *testing.T) {
	b := StartBroker(t, "message.max.bytes=8000000")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var allocated atomic.Bool
	_, client := newConsoleWithTopic(t, Options{
		Broker: func() string { return b.Addr },
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := new(net.Dialer).DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return &readSizeConn{Conn: nc, allocated: &allocated, onLargeResponse: cancel}, nil
		},
	})
	producer, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.ProducerBatchMaxBytes(8_000_000),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, err)
	defer producer.Close()
	record := &kgo.Record{Topic: "t", Value: make([]byte, 2*smallReadBytes)}
	require.NoError(t, producer.ProduceSync(t.Context(), record).FirstErr())
	topic, err := client.FindTopic(t.Context(), "t")
	require.NoError(t, err)
	client.readLimiter = newReadLimiter(256 << 20)
	_, err = client.readLimiter.acquire(t.Context())
	require.NoError(t, err)

	_, err = readOffsets(ctx, client, topic, 0, 1)
	require.ErrorIs(t, err, context.Canceled)
	require.False(t, allocated.Load())
}

func TestResponseLimitShrinksWithBudget(t *testing.T) {
	require.EqualValues(t, 32<<20, maxResponseBytes(0))
	require.EqualValues(t, 32<<20, maxResponseBytes(1<<40))
	require.EqualValues(t, 12<<20, maxResponseBytes(48<<20))
	require.EqualValues(t, smallReadBytes, maxResponseBytes(1<<20))
}
