package groups

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

// This test measures OffsetCommit throughput and broker CPU time per commit. Each of 32 connections
// commits 4 partitions in its own group. For an external broker, MINIKAFKA_TEST_PID gives the
// process ID.
func TestOffsetCommitThroughput(t *testing.T) {
	const connections, duration = 32, 3 * time.Second
	addr, pid := os.Getenv(brokerproc.BootstrapEnv), os.Getenv("MINIKAFKA_TEST_PID")
	if addr == "" {
		b := brokerproc.Start(t)
		addr, pid = b.Addr, strconv.Itoa(b.Pid())
	}
	topic, cl := createTopic(t, addr)
	produce(t, cl, topic, partitions)
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKeys = []string{"any"}
	require.Eventually(t, func() bool {
		resp, err := find.RequestWith(t.Context(), cl)
		return err == nil && resp.Coordinators[0].ErrorCode == 0
	}, testTimeout, 50*time.Millisecond)
	var conns [connections]net.Conn
	var frames [connections][]byte
	for i := range conns {
		conn, err := net.Dial("tcp", addr)
		require.NoError(t, err)
		defer conn.Close()
		conns[i], frames[i] = conn, commitFrame(fmt.Sprintf("%s-%d", topic, i), topic)
		require.Eventually(t, func() bool { // Wait for the group's coordinator to load.
			respBuf := make([]byte, 4096)
			n, err := roundTrip(conn, frames[i], respBuf)
			return err == nil && binary.BigEndian.Uint16(respBuf[n-2:]) == 0
		}, testTimeout, 50*time.Millisecond)
	}
	var commits atomic.Int64
	var writers sync.WaitGroup
	start, before := time.Now(), cpuTime(t, pid)
	for i, conn := range conns {
		writers.Go(func() {
			frame, respBuf := frames[i], make([]byte, 4096)
			for time.Since(start) < duration {
				if n, err := roundTrip(conn, frame, respBuf); err != nil ||
					binary.BigEndian.Uint16(respBuf[n-2:]) != 0 {
					t.Errorf("commit: %v, code %d", err, binary.BigEndian.Uint16(respBuf[max(n-2, 0):]))
					return
				}
				commits.Add(1)
			}
		})
	}
	writers.Wait()
	elapsed, cpu, n := time.Since(start), cpuTime(t, pid)-before, commits.Load()
	require.NotZero(t, n)
	t.Logf("%.0f commits/s, %v of CPU each",
		float64(n)/elapsed.Seconds(), (cpu / time.Duration(n)).Round(100*time.Nanosecond))
}

// commitFrame encodes an OffsetCommit v7 request for partitions 0 to 3. The last two bytes of the
// response are an error code.
func commitFrame(group, topic string) []byte {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.Generation = 7, group, -1
	rt := kmsg.NewOffsetCommitRequestTopic()
	rt.Topic = topic
	for p := range int32(4) {
		rp := kmsg.NewOffsetCommitRequestTopicPartition()
		rp.Partition, rp.Offset, rp.Metadata = p, 1, kmsg.StringPtr("")
		rt.Partitions = append(rt.Partitions, rp)
	}
	req.Topics = append(req.Topics, rt)
	body := req.AppendTo([]byte{0, 8, 0, 7, 0, 0, 0, 1, 0xff, 0xff})
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

func roundTrip(conn net.Conn, frame, respBuf []byte) (int, error) {
	if _, err := conn.Write(frame); err != nil {
		return 2, err
	}
	if _, err := io.ReadFull(conn, respBuf[:4]); err != nil {
		return 2, err
	}
	n := int(binary.BigEndian.Uint32(respBuf))
	_, err := io.ReadFull(conn, respBuf[:n])
	return n, err
}

// cpuTime returns the CPU time of a process with a resolution of 10 ms, or 0 if pid is empty.
func cpuTime(t *testing.T, pid string) time.Duration {
	t.Helper()
	if pid == "" {
		return 0
	}
	used, err := brokerproc.ProcessCPUTime(pid)
	require.NoError(t, err)
	return used
}
