// Package badinput sends malformed and malicious input to a broker. It checks that other clients
// are still served, memory stays bounded and each malformed frame is logged once. The broker runs
// as a child process so that its memory and log can be inspected.
package badinput

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"regexp"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

// maxRSSGrowth is the resident memory, in bytes, that one test may add. It is far below the sizes
// that the malicious requests declare.
const maxRSSGrowth = 64 << 20

// probeTimeout bounds each step of a client. It only detects hangs.
const probeTimeout = time.Minute

// attackFixture holds a broker, its baseline memory use and a well-behaved client that must remain
// unaffected.
type attackFixture struct {
	t           *testing.T
	broker      *brokerproc.Broker
	client      *kgo.Client
	baselineRSS int64
}

func newAttackFixture(t *testing.T) *attackFixture {
	t.Helper()
	a := &attackFixture{t: t, broker: brokerproc.Start(t, brokerproc.NotDurable)}
	client, err := kgo.NewClient(kgo.SeedBrokers(a.broker.Addr), kgo.DefaultProduceTopic("other"))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	a.client = client
	_, err = kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, "other")
	require.NoError(t, err)
	a.requireServing()
	a.baselineRSS, _, err = a.broker.RSS()
	require.NoError(t, err)
	return a
}

// requireServing checks that the well-behaved client can produce a record.
func (a *attackFixture) requireServing() {
	a.t.Helper()
	done := make(chan error, 1)
	a.client.Produce(a.t.Context(), kgo.StringRecord("x"), func(_ *kgo.Record, err error) { done <- err })
	select {
	case err := <-done:
		require.NoError(a.t, err)
	case <-time.After(probeTimeout):
		require.FailNow(a.t, "well-behaved client timed out")
	}
}

// requireOneLogLine waits for exactly one broker log line that names conn, concerns the network or is an
// error. It ignores other lines, such as a warning about a slow disk.
func (a *attackFixture) requireOneLogLine(conn net.Conn, logStart int) {
	a.t.Helper()
	addr := regexp.QuoteMeta(conn.LocalAddr().String())
	relevant := regexp.MustCompile(`.*(` + addr + `\b|logger=kafka\.network|level=ERROR).*`)
	lines := func() []string { return relevant.FindAllString(a.broker.Log()[logStart:], -1) }
	require.Eventually(a.t, func() bool { return len(lines()) > 0 }, probeTimeout, 5*time.Millisecond,
		"nothing was logged")
	time.Sleep(30 * time.Millisecond) // Allow time for an unexpected second line.
	require.Len(a.t, lines(), 1)
}

// requireBoundedMemory checks that peak RSS grew by less than maxRSSGrowth.
func (a *attackFixture) requireBoundedMemory() {
	a.t.Helper()
	now, peak, err := a.broker.RSS()
	require.NoError(a.t, err)
	a.t.Logf("RSS: baseline %d MiB, current %d MiB, peak %d MiB", a.baselineRSS>>20, now>>20, peak>>20)
	require.Less(a.t, peak, a.baselineRSS+maxRSSGrowth, "peak RSS")
}

func (a *attackFixture) dial() net.Conn {
	a.t.Helper()
	return a.dialFrom(nil)
}

// dialFrom connects from a local address, or from any if it is nil.
func (a *attackFixture) dialFrom(local net.Addr) net.Conn {
	a.t.Helper()
	conn, err := (&net.Dialer{Timeout: probeTimeout, LocalAddr: local}).Dial("tcp", a.broker.Addr)
	require.NoError(a.t, err)
	a.t.Cleanup(func() { _ = conn.Close() })
	require.NoError(a.t, conn.SetDeadline(time.Now().Add(probeTimeout)))
	return conn
}

// requireDisconnect sends b and checks that the broker closes the connection without responding.
func (a *attackFixture) requireDisconnect(conn net.Conn, b []byte) {
	a.t.Helper()
	_, _ = conn.Write(b)
	rest, err := io.ReadAll(conn)
	require.Empty(a.t, rest, "unexpected response")
	if err != nil {
		require.ErrorIs(a.t, err, syscall.ECONNRESET, "the connection stayed open")
	}
}

func frame(payload []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(payload))), payload...)
}

// requestFrame returns a length-prefixed request with a v1 header.
func requestFrame(key, version int16, body ...byte) []byte {
	b := binary.BigEndian.AppendUint16(nil, uint16(key))
	b = binary.BigEndian.AppendUint16(b, uint16(version))
	b = append(b, 0, 0, 0, 1, 0, 1, 'x')
	return frame(append(b, body...))
}

// Each malformed frame closes its connection, is logged once and does not affect other clients.
func TestMalformedFrameClosesConnection(t *testing.T) {
	a := newAttackFixture(t)
	for i, c := range []struct {
		name  string
		bytes []byte
	}{
		{"garbage", bytes.Repeat([]byte{0xa5, 0x5a, 0x13, 0x37}, 300)},
		{"HTTP", []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n")},
		{"TLS", append([]byte{0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3}, make([]byte, 500)...)},
		{"2 GB frame", []byte{0x7f, 0xff, 0xff, 0xff, 0, 18, 0, 0}},
		{"negative frame size", []byte{0xff, 0xff, 0xff, 0xff, 0, 18, 0, 0}},
		{"empty frame", []byte{0, 0, 0, 0}},
		{"unknown API key", requestFrame(999, 0, 0, 0, 0, 0)},
		{"negative API key", requestFrame(-5, 0, 0, 0, 0, 0)},
		{"too-new version", requestFrame(3, 99, 0, 0, 0, 0)},
		{"too-old version", requestFrame(0, 2, 0, 0, 0, 0)},
		{"truncated body", requestFrame(3, 1, 0, 0, 0, 9, 0, 3, 'a')},
		{"huge array length", requestFrame(3, 1, 0x7f, 0xff, 0xff, 0xff)},
		{
			"huge tagged field count",
			frame([]byte{0, 18, 0, 3, 0, 0, 0, 1, 0xff, 0xff, 0, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f}),
		},
		{
			"huge tagged field count in header",
			frame([]byte{0, 18, 0, 3, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x0f}),
		},
		{"truncated client ID", frame([]byte{0, 18, 0, 0, 0, 0, 0, 1, 0x7f, 0xff, 'x'})},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := *a
			b.t = t
			logStart := len(a.broker.Log())
			// The broker logs a host's repeated mistake only once, and some of these have the same cause.
			conn := b.dialFrom(&net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(i+1))})
			b.requireDisconnect(conn, c.bytes)
			b.requireOneLogLine(conn, logStart)
			b.requireServing()
		})
	}
	a.requireBoundedMemory()
}

// An incomplete frame must not affect other clients, whether its connection closes or stays open.
func TestTruncatedFrameDoesNotBlockOtherClients(t *testing.T) {
	a := newAttackFixture(t)
	encoded := requestFrame(3, 1, 0xff, 0xff, 0xff, 0xff)
	for length := 1; length < len(encoded); length += 3 {
		conn := a.dial()
		_, err := conn.Write(encoded[:length])
		require.NoError(t, err)
		if length%2 == 0 {
			require.NoError(t, conn.Close())
		}
	}
	a.requireServing()
	a.requireBoundedMemory()
}

// zstdBomb returns a zstd stream that decompresses to prefix followed by n zero bytes.
func zstdBomb(t *testing.T, prefix []byte, n int) []byte {
	var out bytes.Buffer
	w, err := zstd.NewWriter(&out, zstd.WithEncoderLevel(zstd.SpeedFastest))
	require.NoError(t, err)
	_, err = w.Write(prefix)
	require.NoError(t, err)
	zeros := make([]byte, 1<<20)
	for range n >> 20 {
		_, err := w.Write(zeros)
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return out.Bytes()
}

// encodeBatch wraps encoded, possibly compressed, records in a v2 record batch.
func encodeBatch(attributes int16, count int32, records []byte) []byte {
	b := make([]byte, 8, 61+len(records))
	b = binary.BigEndian.AppendUint32(b, uint32(49+len(records)))
	b = append(b, 0xff, 0xff, 0xff, 0xff, 2, 0, 0, 0, 0)
	b = binary.BigEndian.AppendUint16(b, uint16(attributes))
	b = binary.BigEndian.AppendUint32(b, uint32(count-1))
	b = binary.BigEndian.AppendUint64(b, 1_700_000_000_000)
	b = binary.BigEndian.AppendUint64(b, 1_700_000_000_000)
	b = append(b, bytes.Repeat([]byte{0xff}, 14)...)
	b = binary.BigEndian.AppendUint32(b, uint32(count))
	b = append(b, records...)
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// produce sends a record set to partition 0 of topic and returns the partition's error, or nil on
// success.
func (a *attackFixture) produce(topic string, set []byte) *kerr.Error {
	a.t.Helper()
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 5000
	p := kmsg.NewProduceRequestTopicPartition()
	p.Records = set
	rt := kmsg.NewProduceRequestTopic()
	rt.Topic, rt.Partitions = topic, append(rt.Partitions, p)
	req.Topics = append(req.Topics, rt)
	req.SetVersion(9)
	conn := a.dial()
	_, err := conn.Write(frame(req.AppendTo([]byte{0, 0, 0, 9, 0, 0, 0, 1, 0xff, 0xff, 0})))
	require.NoError(a.t, err)
	var size [4]byte
	_, err = io.ReadFull(conn, size[:])
	require.NoError(a.t, err)
	body := make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err = io.ReadFull(conn, body)
	require.NoError(a.t, err)
	resp := kmsg.NewPtrProduceResponse()
	resp.SetVersion(9)
	require.NoError(a.t, resp.ReadFrom(body[5:]))
	return kerr.TypedErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// encodeRecord returns an encoded record with an n-byte value.
func encodeRecord(n int) []byte {
	r := kmsg.Record{Value: make([]byte, n)}
	r.Length = int32(len(r.AppendTo(nil)) - 1)
	return r.AppendTo(nil)
}

func TestProduceRejectsInvalidBatches(t *testing.T) {
	a := newAttackFixture(t)
	wrongCRC := encodeBatch(0, 1, encodeRecord(10))
	wrongCRC[17]++
	for _, c := range []struct {
		name  string
		set   []byte
		topic string
		want  *kerr.Error
	}{
		{"wrong CRC", wrongCRC, "other", kerr.CorruptMessage},
		{"oversized", encodeBatch(0, 1, encodeRecord(2_000_000)), "other", kerr.MessageTooLarge},
		{"garbage", bytes.Repeat([]byte("garbage!"), 20), "other", nil},
		{"invalid topic name", encodeBatch(0, 1, encodeRecord(10)), "invalid name", kerr.UnknownTopicOrPartition},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := *a
			b.t = t
			got := b.produce(c.topic, c.set)
			require.NotNil(t, got, "invalid batch was accepted")
			if c.want != nil {
				require.Equal(t, c.want.Message, got.Message)
			}
			b.requireServing()
		})
	}
	a.requireBoundedMemory()
}

// About 100 kB of zstd data expand to 1 GiB, either of bare zeros or of one huge record. Each bomb
// is sent to a topic that stores batches unchanged and to a topic that recompresses them.
func TestZstdBombUsesBoundedMemory(t *testing.T) {
	a := newAttackFixture(t)
	const size = 1 << 30
	recompressed := "gzip"
	_, err := kadm.NewClient(a.client).CreateTopic(
		t.Context(), 1, 1, map[string]*string{"compression.type": &recompressed}, "gzipped",
	)
	require.NoError(t, err)
	body := []byte{0, 0, 0, 1} // Attributes, timestamp delta, offset delta, null key.
	body = binary.AppendVarint(body, size)
	// The extra byte is the header count, also zero.
	encoded := binary.AppendVarint(nil, int64(len(body)+size+1))
	for _, c := range []struct {
		name, topic string
		start       []byte
		zeros       int
		mayAccept   bool
	}{
		{"zeros without recompression", "other", nil, size, false},
		{"zeros with recompression", "gzipped", nil, size, false},
		{"huge record without recompression", "other", append(encoded, body...), size + 1<<20, true},
		{"huge record with recompression", "gzipped", append(encoded, body...), size + 1<<20, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := *a
			b.t = t
			bomb := zstdBomb(t, c.start, c.zeros)
			require.Less(t, len(bomb), 1<<20)
			got := b.produce(c.topic, encodeBatch(4, 1, bomb))
			t.Logf("produce result: %v", got)
			if !c.mayAccept {
				require.NotNil(t, got, "decompression bomb was accepted")
			}
			b.requireServing()
		})
	}
	a.requireBoundedMemory()
}

// 200 connections each declare a 100 MB frame and never send it. Apache Kafka allocates all the
// buffers and stops serving.
func TestDeclaredFrameSizeIsNotPreallocated(t *testing.T) {
	a := newAttackFixture(t)
	for i := range 200 {
		conn := a.dial()
		sizePrefix := []byte{0x05, 0xf5, 0xe1, 0x00}
		if i%2 == 0 { // Half of the connections also send a Produce header.
			sizePrefix = append(sizePrefix, 0, 0, 0, 9, 0, 0, 0, 1, 0, 1, 'x', 0)
		}
		_, _ = conn.Write(sizePrefix)
	}
	for range 20 {
		a.requireServing()
		time.Sleep(20 * time.Millisecond)
	}
	a.requireBoundedMemory()
}

// 5,000 concurrent connections each send ApiVersions. All must get a response, and other clients
// must still be served.
func TestBrokerServes5000Connections(t *testing.T) {
	const connections = 5000
	raiseFileLimit(t, connections+500)
	a := newAttackFixture(t)
	conns := make(chan net.Conn, connections)
	var wg sync.WaitGroup
	var mu sync.Mutex
	served, closed := 0, 0
	for worker := range 50 {
		wg.Go(func() {
			for range connections / 50 {
				conn, err := net.DialTimeout("tcp", a.broker.Addr, probeTimeout)
				if err != nil {
					t.Errorf("worker %d: %v", worker, err)
					return
				}
				conns <- conn
				_ = conn.SetDeadline(time.Now().Add(probeTimeout))
				_, _ = conn.Write(requestFrame(18, 0))
				_, err = io.ReadFull(conn, make([]byte, 10))
				mu.Lock()
				if err == nil {
					served++
				} else {
					closed++
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	t.Logf("%d connections served, %d closed", served, closed)
	require.Equal(t, connections, served, "default limits must allow 5,000 connections")
	a.requireServing()
	now, peak, err := a.broker.RSS()
	require.NoError(t, err)
	t.Logf("RSS: baseline %d MiB, with %d connections %d MiB, peak %d MiB",
		a.baselineRSS>>20, connections, now>>20, peak>>20)
	require.Less(t, peak, a.baselineRSS+int64(256<<20))
	close(conns)
	for conn := range conns {
		_ = conn.Close()
	}
	a.requireServing()
}

func raiseFileLimit(t *testing.T, n uint64) {
	t.Helper()
	var limit syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	if limit.Cur < n {
		limit.Cur = n
		require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit),
			fmt.Sprintf("this test needs %d open files", n))
	}
}
