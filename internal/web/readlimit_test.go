package web

import (
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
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
	limiter := newReadLimiter(256 << 20)
	read := func(ctx context.Context, from, to int64) (offsets []int64, next int64, err error) {
		r := &topicReader{clusterClient: client, topic: topic, permit: readPermit{limiter: limiter}}
		next, err = r.readRange(ctx, 0, from, to, func(m *recordView) bool {
			require.Empty(t, m.Error)
			offsets = append(offsets, m.Offset)
			return true
		})
		return offsets, next, err
	}

	other := readPermit{limiter: limiter}
	require.NoError(t, other.acquire(t.Context()))
	for offset := range int64(2) {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		offsets, next, err := read(ctx, offset, offset+1)
		cancel()
		require.Error(t, err)
		require.Empty(t, offsets)
		require.Equal(t, offset, next, "the cursor must stay before the batch")
	}
	offsets, _, err := read(t.Context(), 2, 3)
	require.NoError(t, err)
	require.Equal(t, []int64{2}, offsets)

	time.AfterFunc(100*time.Millisecond, other.release)
	offsets, _, err = read(t.Context(), 0, 3)
	require.NoError(t, err)
	require.Equal(t, []int64{0, 1, 2}, offsets)
	require.Empty(t, limiter.permits)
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
	other := readPermit{limiter: newReadLimiter(256 << 20)}
	require.NoError(t, other.acquire(t.Context()))

	r := &topicReader{clusterClient: client, topic: topic, permit: readPermit{limiter: other.limiter}}
	_, err = r.fetchWithinLimit(ctx, &partitionRange{to: 1}, true)
	require.ErrorIs(t, err, context.Canceled)
	require.False(t, allocated.Load())
}

func TestResponseLimitShrinksWithBudget(t *testing.T) {
	require.EqualValues(t, 32<<20, maxResponseBytes(0))
	require.EqualValues(t, 32<<20, maxResponseBytes(1<<40))
	require.EqualValues(t, 12<<20, maxResponseBytes(48<<20))
	require.EqualValues(t, smallReadBytes, maxResponseBytes(1<<20))
}
