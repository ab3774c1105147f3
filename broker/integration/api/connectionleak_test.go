package api

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"net"
	"os"
	"runtime"
	"runtime/pprof"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testtier"
)

// disconnectCases returns, by name, the bytes that a client sends and the number of response bytes
// it reads before it disconnects.
func disconnectCases(topicID [16]byte) map[string]struct {
	sent []byte
	read int
} {
	frame := func(req kmsg.Request) []byte { return kmsg.NewRequestFormatter().AppendRequest(nil, req, 1) }
	metadata := frame(kmsg.NewPtrMetadataRequest())
	fetch := func(wait, minBytes int32) []byte {
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 13, wait, minBytes, 50<<20
		p := kmsg.NewFetchRequestTopicPartition()
		p.PartitionMaxBytes = 50 << 20
		req.Topics = []kmsg.FetchRequestTopic{{TopicID: topicID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		return frame(req)
	}
	join := kmsg.NewPtrJoinGroupRequest()
	join.Version = 3
	join.Group = "g"
	join.ProtocolType = "consumer"
	join.SessionTimeoutMillis = 30_000
	join.RebalanceTimeoutMillis = 1 << 30
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
	produce := binary.BigEndian.AppendUint32(nil, 1<<20)
	produce = append(produce, make([]byte, 300<<10)...)
	longPoll := fetch(math.MaxInt32, 50<<20)
	return map[string]struct {
		sent []byte
		read int
	}{
		"nothing":                               {},
		"half a size prefix":                    {metadata[:2], 0},
		"half a request":                        {metadata[:len(metadata)-1], 0},
		"a third of a large request":            {produce, 0},
		"a request":                             {metadata, 0},
		"a request, response partly read":       {metadata, 10},
		"many requests":                         {bytes.Repeat(metadata, 3000), 0},
		"many requests, some responses read":    {bytes.Repeat(metadata, 3000), 5000},
		"garbage":                               {bytes.Repeat([]byte{0xff}, 100), 0},
		"many large fetches":                    {bytes.Repeat(fetch(0, 0), 50), 0},
		"large fetch, partly read":              {fetch(0, 0), 1 << 20},
		"delayed fetch":                         {longPoll, 0},
		"delayed fetch and a pipelined request": {append(bytes.Clone(longPoll), metadata...), 0},
		"pending JoinGroup":                     {frame(join), 0},
	}
}

// resourceUsage returns the process's number of goroutines and open file descriptors.
func resourceUsage(t *testing.T) (goroutines, descriptors int) {
	t.Helper()
	open, err := os.ReadDir("/dev/fd")
	require.NoError(t, err)
	return runtime.NumGoroutine(), len(open)
}

// A client that closes or resets its connection in any state must not leak goroutines or file
// descriptors.
func TestDisconnectsLeakNoGoroutinesOrFileDescriptors(t *testing.T) {
	testtier.Require(t, testtier.Release)
	b := starter().Start(t, "group.initial.rebalance.delay.ms=600000", "message.max.bytes=10000000")
	c := testclient.New(t, b.Addr)
	testclient.CreateTopic(t, c, "t", 1)
	for range 6 {
		require.NoError(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, 900_000)}).FirstErr())
	}
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("t")}}
	metadata, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	c.Close()
	runClients := func(times int) {
		var clients sync.WaitGroup
		for name, s := range disconnectCases(metadata.Topics[0].TopicID) {
			for _, linger := range []int{-1, 0} { // Close with FIN, then with RST.
				for range times {
					clients.Go(func() {
						if err := sendAndDisconnect(b.Addr, s.sent, s.read, linger); err != nil {
							t.Errorf("%s: %v", name, err)
						}
					})
				}
			}
		}
		clients.Wait()
	}
	runClients(1) // Warm up, so that logs and coordinators are already open.
	time.Sleep(time.Second)
	goroutines, descriptors := resourceUsage(t)
	runClients(20)
	var g, d int
	for range 2000 {
		if g, d = resourceUsage(t); g <= goroutines && d <= descriptors {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	var stacks bytes.Buffer
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1)
	t.Fatalf("leak: %d goroutines and %d file descriptors, up from %d and %d\n%s",
		g, d, goroutines, descriptors, stacks.String())
}

func sendAndDisconnect(addr string, sent []byte, read, linger int) error {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer func() { _ = nc.Close() }()
	// Write this much without a deadline: it never blocks, and on a loaded host the deadline could
	// expire before the first byte.
	first := min(len(sent), 4096)
	_, _ = nc.Write(sent[:first])
	if err := nc.SetDeadline(time.Now().Add(200 * time.Millisecond)); err != nil {
		return err
	}
	// The broker may stop reading because the responses are not consumed.
	_, _ = nc.Write(sent[first:])
	if read > 0 {
		_ = nc.SetDeadline(time.Now().Add(20 * time.Second))
		if _, err := nc.Read(make([]byte, read)); err != nil {
			return fmt.Errorf("no response: %w", err)
		}
	}
	time.Sleep(20 * time.Millisecond)
	return nc.(*net.TCPConn).SetLinger(linger)
}
