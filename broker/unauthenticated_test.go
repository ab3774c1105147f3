package broker_test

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

	"minikafka/brokertest"
)

// strangers are what somebody with a socket may have sent when he leaves, and how much of the answers he reads before.
func strangers(topicID [16]byte) map[string]struct {
	sent []byte
	read int
} {
	frame := func(req kmsg.Request) []byte { return kmsg.NewRequestFormatter().AppendRequest(nil, req, 1) }
	metadata := frame(kmsg.NewPtrMetadataRequest())
	fetch := func(wait, least int32) []byte {
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 13, wait, least, 50<<20
		p := kmsg.NewFetchRequestTopicPartition()
		p.PartitionMaxBytes = 50 << 20
		req.Topics = []kmsg.FetchRequestTopic{{TopicID: topicID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		return frame(req)
	}
	join := kmsg.NewPtrJoinGroupRequest()
	join.Version, join.Group, join.ProtocolType, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 3, "g", "consumer", 30_000, 1<<30
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
	produce := binary.BigEndian.AppendUint32(nil, 1<<20)
	produce = append(produce, make([]byte, 300<<10)...)
	forEver := fetch(math.MaxInt32, 50<<20)
	return map[string]struct {
		sent []byte
		read int
	}{
		"nothing":                         {},
		"half a size":                     {metadata[:2], 0},
		"half a request":                  {metadata[:len(metadata)-1], 0},
		"a third of a large request":      {produce, 0},
		"a request":                       {metadata, 0},
		"a request, half an answer":       {metadata, 10},
		"many requests":                   {bytes.Repeat(metadata, 3000), 0},
		"many requests, some answers":     {bytes.Repeat(metadata, 3000), 5000},
		"garbage":                         {bytes.Repeat([]byte{0xff}, 100), 0},
		"many fetches of megabytes":       {bytes.Repeat(fetch(0, 0), 50), 0},
		"a fetch of megabytes, half read": {fetch(0, 0), 1 << 20},
		"a fetch that waits":              {forEver, 0},
		"a fetch that waits, and more":    {append(bytes.Clone(forEver), metadata...), 0},
		"a member that waits":             {frame(join), 0},
	}
}

// used are the goroutines and the descriptors of the process.
func used(t *testing.T) (goroutines, descriptors int) {
	t.Helper()
	open, err := os.ReadDir("/dev/fd")
	require.NoError(t, err)
	return runtime.NumGoroutine(), len(open)
}

// Whatever state a connection is in when its peer leaves, and however it leaves, nothing stays.
func TestNothingStaysOfThoseWhoLeave(t *testing.T) {
	b := brokertest.Start(t, "group.initial.rebalance.delay.ms=600000", "message.max.bytes=10000000")
	c := client(t, b.Addr)
	createTopic(t, c, "t", 1)
	for range 6 {
		require.NoError(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, 900_000)}).FirstErr())
	}
	ask := kmsg.NewPtrMetadataRequest()
	ask.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("t")}}
	metadata, err := ask.RequestWith(t.Context(), c)
	require.NoError(t, err)
	c.Close()
	visit := func(times int) {
		var visits sync.WaitGroup
		for name, s := range strangers(metadata.Topics[0].TopicID) {
			for _, linger := range []int{-1, 0} { // closed, reset
				for range times {
					visits.Go(func() {
						if err := comeAndLeave(b.Addr, s.sent, s.read, linger); err != nil {
							t.Errorf("%s: %v", name, err)
						}
					})
				}
			}
		}
		visits.Wait()
	}
	visit(1) // logs and coordinators are open from now on
	time.Sleep(time.Second)
	goroutines, descriptors := used(t)
	visit(20)
	var g, d int
	for range 2000 {
		if g, d = used(t); g <= goroutines && d <= descriptors {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	var stacks bytes.Buffer
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1)
	t.Fatalf("%d goroutines and %d descriptors, before %d and %d\n%s", g, d, goroutines, descriptors, stacks.String())
}

func comeAndLeave(addr string, sent []byte, read, linger int) error {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer func() { _ = nc.Close() }()
	first := min(len(sent), 4096) // any socket takes these; on a busy machine the deadline may be over before a byte is written
	_, _ = nc.Write(sent[:first])
	if err := nc.SetDeadline(time.Now().Add(200 * time.Millisecond)); err != nil {
		return err
	}
	_, _ = nc.Write(sent[first:]) // as much as is taken of a peer that does not read
	if read > 0 {
		_ = nc.SetDeadline(time.Now().Add(20 * time.Second))
		if _, err := nc.Read(make([]byte, read)); err != nil {
			return fmt.Errorf("no answer: %w", err)
		}
	}
	time.Sleep(20 * time.Millisecond)
	return nc.(*net.TCPConn).SetLinger(linger)
}
