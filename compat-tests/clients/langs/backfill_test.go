package langs

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/compat-tests/harness/loopdisk"
	"minikafka/internal/testutil/prereq"
)

// Apache Kafka expires a producer by its record timestamps, and so stores the repeated batches again.
func TestBackfillIsStoredOnceThroughRestarts(t *testing.T) {
	prereq.Need(t, prereq.Langs, prereq.Root)
	t.Parallel()
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	disks := loopdisk.NewSet(t, 1, 512)
	proxy := newAckProxy(t)
	c := startCrashTest(t, filepath.Join(disks[0].Dir, "data"), func(b *brokerproc.Broker) {
		require.NoError(t, b.Configure("advertised.listeners=PLAINTEXT://"+proxy.listener.Addr().String(),
			"producer.id.expiration.check.interval.ms=10", "log.retention.ms=-1"))
		go proxy.serve(b.Addr)
	})
	createTopic(t, c.client, numbersTopic, 1)
	weekAgo := time.Now().Add(-7 * 24 * time.Hour).UnixMilli()
	writer := c.startWorker(confluent, "write",
		"topic="+numbersTopic, "partitions=1", fmt.Sprint("timestamp=", weekAgo))

	awaitMore := func(what string, count *atomic.Int64, before int64) {
		c.await(what, func(context.Context) error {
			if count.Load() == before {
				return errors.New("the proxy has seen none")
			}
			return nil
		})
	}
	cutPower := func() error {
		defer disks.Remount()
		return c.cluster.CutPower(disks)
	}
	ends := []func() error{c.broker.Stop, c.broker.Kill, cutPower}
	awaitMore("an acknowledgment", &proxy.delivered, proxy.delivered.Load())
	for i := range crashCount(t) {
		// The broker has stored a batch when it acknowledges it, and the producer must repeat that batch.
		withheld := proxy.withheld.Load()
		proxy.withholds.Store(true)
		awaitMore("a withheld acknowledgment", &proxy.withheld, withheld)
		require.NoError(t, ends[i%len(ends)]())
		proxy.withholds.Store(false)
		require.NoError(t, c.cluster.Run())
		awaitMore("an acknowledgment", &proxy.delivered, proxy.delivered.Load())
	}

	c.stopWorkers(writer)
	written, err := strconv.Atoi(strings.TrimPrefix(writer.events("wrote")[0], "wrote "))
	require.NoError(t, err)
	requireNumberedRecords(t, c.cluster.Addr(), numbersTopic, 1, written)
	first := readCommittedRecords(t, c.cluster.Addr(), numbersTopic, written)[0][0]
	require.Equal(t, weekAgo, first.Timestamp.UnixMilli())
	require.GreaterOrEqual(t, proxy.repeated.Load(), int64(crashCount(t)), "retries of stored batches")
	c.requireNoLossReport()
}

// ackProxy forwards connections to a broker, and can withhold its acknowledgments of the writes to one partition.
type ackProxy struct {
	listener  net.Listener
	withholds atomic.Bool
	// The numbers of acknowledgments. A repeated one has the base offset of an earlier one.
	delivered, withheld, repeated atomic.Int64
	baseOffsets                   sync.Map
}

func newAckProxy(t *testing.T) *ackProxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return &ackProxy{listener: l}
}

func (p *ackProxy) serve(brokerAddr string) {
	serveProxy(p.listener, brokerAddr, func(client, broker net.Conn) {
		var versions sync.Map // The versions of the Produce requests, by correlation ID.
		go forwardFrames(client, broker, func(frame []byte) []byte {
			if kmsg.Key(binary.BigEndian.Uint16(frame)) == kmsg.Produce {
				versions.Store(binary.BigEndian.Uint32(frame[4:]), int16(binary.BigEndian.Uint16(frame[2:])))
			}
			return frame
		})
		go forwardFrames(broker, client, func(frame []byte) []byte {
			version, isProduce := versions.LoadAndDelete(binary.BigEndian.Uint32(frame))
			if !isProduce || !p.recordAck(version.(int16), frame[4:]) {
				return frame
			}
			if p.withholds.Load() {
				p.withheld.Add(1)
				_, _ = io.Copy(io.Discard, broker) // It returns when the broker ends.
				_ = client.Close()
				return nil
			}
			p.delivered.Add(1)
			return frame
		})
	})
}

// recordAck reports whether the part of a Produce response after its correlation ID is an acknowledgment.
func (p *ackProxy) recordAck(version int16, body []byte) bool {
	resp := kmsg.NewPtrProduceResponse()
	resp.Version = version
	if resp.IsFlexible() {
		body = body[1:]
	}
	if resp.ReadFrom(body) != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		return false
	}
	if _, isRepeated := p.baseOffsets.LoadOrStore(resp.Topics[0].Partitions[0].BaseOffset, nil); isRepeated {
		p.repeated.Add(1)
	}
	return true
}
