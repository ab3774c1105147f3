package badinput

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

const containerLimit = 256 << 20

// floodDeadline returns the time at which a flood that starts now ends.
func floodDeadline(t *testing.T) time.Time {
	return time.Now().Add(testtier.Duration{CI: 2 * time.Second, Endurance: 10 * time.Second}.Get(t))
}

// flooder opens connections that stay open until the end of a subtest.
type flooder struct {
	t        *testing.T
	broker   *brokerproc.SecuredBroker
	httpAddr string
	deadline time.Time
}

// hold opens up to n connections and sends payload on each without reading the responses. The
// broker may close them at any time.
func (f *flooder) hold(addr string, n int, payload []byte) {
	var writers sync.WaitGroup
	defer writers.Wait()
	for ; n > 0 && time.Now().Before(f.deadline); n-- {
		conn, err := net.DialTimeout("tcp", addr, time.Second)
		if err != nil {
			continue
		}
		f.t.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(2 * time.Second))
		writers.Go(func() { _, _ = conn.Write(payload) })
	}
}

// pipeline sends up to n requests over a few connections and discards the responses.
func (f *flooder) pipeline(n int, request func(i int) kmsg.Request) {
	const conns = 4
	var done sync.WaitGroup
	for first := range conns {
		conn, err := net.Dial("tcp", f.broker.Addr)
		require.NoError(f.t, err)
		require.NoError(f.t, conn.SetDeadline(f.deadline))
		done.Go(func() {
			for i := first; i < n; i += conns {
				if _, err := conn.Write(encode(request(i))); err != nil {
					return
				}
			}
			_ = conn.(*net.TCPConn).CloseWrite()
		})
		done.Go(func() {
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		})
	}
	done.Wait()
}

func encode(req kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("flood")).AppendRequest(nil, req, 1)
}

// partialFrame returns the first sent bytes of a request that declares the given size.
func partialFrame(key int16, size, sent int) []byte {
	b := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32(nil, uint32(size)), uint16(key))
	return append(b, make([]byte, sent)...)
}

// unfinishedTLSHandshake returns a ClientHello followed by the start of a 256 KB Certificate
// message.
func unfinishedTLSHandshake(t *testing.T, records int) []byte {
	client, server := net.Pipe()
	defer func() { _ = server.Close() }()
	go func() {
		_ = tls.Client(client, &tls.Config{ServerName: "localhost", MaxVersion: tls.VersionTLS12}).
			HandshakeContext(t.Context())
	}()
	hello := make([]byte, 16<<10)
	n, err := server.Read(hello)
	require.NoError(t, err)
	record := append([]byte{0x16, 3, 3, 0x40, 0, 0x0b, 0x03, 0xff, 0x00}, make([]byte, 16<<10-4)...)
	return append(hello[:n], bytes.Repeat(record, records)...)
}

func produceRequest(batch []byte) kmsg.Request {
	return &kmsg.ProduceRequest{Version: 7, Acks: 1, TimeoutMillis: 5000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: "flood", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}}
}

func fetchRequest(partitions int, epoch int32) kmsg.Request {
	req, topic := kmsg.NewPtrFetchRequest(), kmsg.FetchRequestTopic{Topic: "flood"}
	for i := range int32(partitions) {
		topic.Partitions = append(topic.Partitions, kmsg.FetchRequestTopicPartition{
			Partition:          i,
			CurrentLeaderEpoch: -1,
			PartitionMaxBytes:  1,
		})
	}
	req.Version, req.SessionEpoch, req.MaxBytes, req.Topics = 10, epoch, 1, []kmsg.FetchRequestTopic{topic}
	if epoch < 0 {
		req.MaxWaitMillis, req.MinBytes = 600_000, 1<<30
	}
	return req
}

func metadataRequest(topics int, prefix string, create bool) kmsg.Request {
	req := &kmsg.MetadataRequest{Version: 4, AllowAutoTopicCreation: create}
	for i := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: new(fmt.Sprint(prefix, i))})
	}
	return req
}

// streamsJoin returns the request of a joining member. Each subtopology has 100 tasks.
func streamsJoin(group, member string, subtopologies int) *kmsg.StreamsGroupHeartbeatRequest {
	topology, none := &kmsg.StreamsGroupHeartbeatRequestTopology{}, []kmsg.TaskIDs{}
	for i := range subtopologies {
		topology.Subtopologies = append(topology.Subtopologies, kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			SubtopologyID: fmt.Sprint(i),
			SourceTopics:  []string{"flood"},
		})
	}
	return &kmsg.StreamsGroupHeartbeatRequest{
		Group: group, MemberID: member, Topology: topology, RebalanceTimeoutMillis: 30_000, ProcessID: &member,
		ActiveTasks: none, StandbyTasks: none, WarmupTasks: none,
	}
}

type flood struct {
	name string
	run  func(f *flooder)
}

func connectionFloods() []flood {
	first := encode(metadataRequest(1, "flood", false)) // Makes a connection count as established.
	return []flood{
		{"TLS handshakes", func(f *flooder) {
			f.hold(f.broker.SASLSSLAddr, 2000, unfinishedTLSHandshake(f.t, 5))
			f.hold(f.broker.SASLSSLAddr, 500, unfinishedTLSHandshake(f.t, 15))
		}},
		{
			"SASL tokens",
			func(f *flooder) { f.hold(f.broker.SASLPlaintextAddr, 500, partialFrame(36, 500_000, 400_000)) },
		},
		{"idle connections", func(f *flooder) { f.hold(f.broker.Addr, 4000, first) }},
		{
			"small partial frames",
			func(f *flooder) { f.hold(f.broker.Addr, 4000, slices.Concat(first, partialFrame(0, 60_000, 5000))) },
		},
		{"large partial frames", func(f *flooder) { f.hold(f.broker.Addr, 30, partialFrame(0, 25<<20, 20<<20)) }},
		{"delayed fetches", func(f *flooder) { f.hold(f.broker.Addr, 4000, encode(fetchRequest(100, -1))) }},
		{"unread responses", func(f *flooder) {
			f.hold(f.broker.Addr, 20, bytes.Repeat(encode(metadataRequest(20_000, strings.Repeat("x", 200), false)), 2))
		}},
		{"HTTP", func(f *flooder) {
			f.hold(f.httpAddr, 1000, []byte("GET / HTTP/1.1\r\nX: "+strings.Repeat("x", 15_000)))
		}},
		{"decompression", func(f *flooder) {
			f.hold(f.broker.Addr, 40,
				encode(produceRequest(encodeBatch(4, 1, zstdBomb(f.t, binary.AppendVarint(nil, 32<<20), 32<<20)))))
		}},
	}
}

// repeatLeaderJoin forms a group with much member metadata. Until the leader sends its assignment, each
// repetition of its small JoinGroup request returns all of that metadata.
func repeatLeaderJoin(f *flooder) {
	const members = 4
	join := func(member string, metadataBytes int) *kmsg.JoinGroupRequest {
		return &kmsg.JoinGroupRequest{
			Version: 2, Group: "large", MemberID: member, ProtocolType: "x",
			SessionTimeoutMillis: 120_000, RebalanceTimeoutMillis: 120_000,
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "x", Metadata: make([]byte, metadataBytes)}},
		}
	}
	dial := func() rawConn {
		conn, err := net.Dial("tcp", f.broker.Addr)
		require.NoError(f.t, err)
		f.t.Cleanup(func() { _ = conn.Close() })
		return rawConn{f.t, conn}
	}
	leader := dial()
	first := leader.request(join("", 0)).(*kmsg.JoinGroupResponse)
	require.Zero(f.t, first.ErrorCode)
	for range members {
		dial().send(join("", 3<<20))
	}
	var joined []kmsg.DescribeGroupsResponseGroupMember
	for deadline := time.Now().Add(probeTimeout); len(joined) <= members; time.Sleep(50 * time.Millisecond) {
		require.True(f.t, time.Now().Before(deadline), "the members have not joined")
		described := leader.request(&kmsg.DescribeGroupsRequest{Groups: []string{"large"}})
		joined = described.(*kmsg.DescribeGroupsResponse).Groups[0].Members
	}
	require.Len(f.t, leader.request(join(first.MemberID, 0)).(*kmsg.JoinGroupResponse).Members, 1+members)
	f.deadline = floodDeadline(f.t)
	f.hold(f.broker.Addr, 100, encode(join(first.MemberID, 0)))
	for _, m := range joined { // The following floods need the memory for large members.
		leader.request(&kmsg.LeaveGroupRequest{Group: "large", MemberID: m.MemberID})
	}
}

func stateFloods() []flood {
	long := strings.Repeat("x", 30_000)
	return []flood{
		{"join responses", repeatLeaderJoin},
		{"describe responses", func(f *flooder) {
			f.pipeline(9, func(i int) kmsg.Request {
				req := streamsJoin("described", fmt.Sprint("m", i), 1)
				for tag := range 30 {
					req.ClientTags = append(req.ClientTags,
						kmsg.StreamsGroupHeartbeatRequestClientTag{Key: fmt.Sprint(tag), Value: long})
				}
				return req
			})
			f.pipeline(16, func(int) kmsg.Request {
				return &kmsg.StreamsGroupDescribeRequest{Groups: slices.Repeat([]string{"described"}, 11)}
			})
		}},
		{
			"fetch sessions",
			func(f *flooder) { f.pipeline(1000, func(int) kmsg.Request { return fetchRequest(100, 0) }) },
		},
		{"group members", func(f *flooder) {
			f.pipeline(20_000, func(i int) kmsg.Request {
				return &kmsg.JoinGroupRequest{
					Version:              2,
					Group:                fmt.Sprint("g", i),
					SessionTimeoutMillis: 600_000,
					ProtocolType:         "x",
					Protocols:            []kmsg.JoinGroupRequestProtocol{{Name: "x", Metadata: []byte(long[:15_000])}},
				}
			})
		}},
		{"consumer protocol members", func(f *flooder) {
			f.pipeline(10_000, func(i int) kmsg.Request {
				return &kmsg.ConsumerGroupHeartbeatRequest{
					Version:              1,
					Group:                fmt.Sprint("c", i),
					MemberID:             long,
					SubscribedTopicNames: []string{"flood"},
					Topics:               []kmsg.ConsumerGroupHeartbeatRequestTopic{},
				}
			})
		}},
		{"streams group tasks", func(f *flooder) {
			f.pipeline(5000, func(i int) kmsg.Request { return streamsJoin(fmt.Sprint("s", i), "m", 50) })
		}},
		{"committed offsets", func(f *flooder) {
			f.pipeline(10_000, func(i int) kmsg.Request {
				return &kmsg.OffsetCommitRequest{
					Version:    5,
					Group:      fmt.Sprint(i, long),
					Generation: -1,
					Topics: []kmsg.OffsetCommitRequestTopic{
						{
							Topic:      "flood",
							Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Metadata: new(long[:4000])}},
						}},
				}
			})
		}},
		{"transactional IDs", func(f *flooder) {
			f.pipeline(10_000, func(i int) kmsg.Request {
				return &kmsg.InitProducerIDRequest{
					TransactionalID:          new(fmt.Sprint(i, long)),
					TransactionTimeoutMillis: 1000,
				}
			})
		}},
		{"producer IDs", func(f *flooder) {
			f.pipeline(200_000, func(i int) kmsg.Request { return produceRequest(idempotentBatch(i)) })
		}},
		{"producer descriptions", func(f *flooder) {
			topics := []kmsg.DescribeProducersRequestTopic{{Topic: "flood", Partitions: []int32{0}}}
			f.hold(f.broker.Addr, 100, encode(&kmsg.DescribeProducersRequest{Topics: topics}))
		}},
		{"group configs", func(f *flooder) {
			f.pipeline(40, func(i int) kmsg.Request {
				req := &kmsg.AlterConfigsRequest{}
				for group := range 1000 {
					req.Resources = append(req.Resources, kmsg.AlterConfigsRequestResource{
						ResourceType: kmsg.ConfigResourceTypeGroupConfig,
						ResourceName: fmt.Sprint(i, "-", group),
						Configs: []kmsg.AlterConfigsRequestResourceConfig{
							{Name: "share.isolation.level", Value: new("read_committed")},
						},
					})
				}
				return req
			})
		}},
		{"topics", func(f *flooder) {
			f.pipeline(40, func(i int) kmsg.Request { return metadataRequest(1000, fmt.Sprint("t", i, "-"), true) })
		}},
	}
}

// The floods run against one broker, so the state that each leaves behind adds up.
func TestFloodsStayWithinMemoryLimit(t *testing.T) {
	raiseFileLimit(t, 10_000)
	t.Setenv("GOMEMLIMIT", fmt.Sprint(containerLimit-48<<20)) // What the broker derives from a cgroup limit.
	httpAddr, err := brokerproc.FreeAddr()
	require.NoError(t, err)
	b := brokerproc.StartSecured(t, "minikafka.http.listeners="+httpAddr, "group.initial.rebalance.delay.ms=0",
		"offsets.topic.num.partitions=4", "transaction.state.log.num.partitions=4", brokerproc.NotDurable)
	steady, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.DefaultProduceTopic("good"))
	require.NoError(t, err)
	defer steady.Close()
	_, err = kadm.NewClient(steady).CreateTopics(t.Context(), 100, 1, nil, "flood")
	require.NoError(t, err)
	_, err = kadm.NewClient(steady).CreateTopic(t.Context(), 1, 1, nil, "good")
	require.NoError(t, err)
	requireNewClientServed(t, b, "before")
	for _, c := range append(stateFloods(), connectionFloods()...) {
		t.Run(c.name, func(t *testing.T) {
			stop := produceInBackground(t, steady)
			c.run(&flooder{t, b, httpAddr, floodDeadline(t)})
			requireNewClientServed(t, b, c.name)
			require.NoError(t, stop())
			current, peak, err := b.RSS()
			require.NoError(t, err)
			t.Logf("RSS %d MiB, peak %d MiB", current>>20, peak>>20)
			if !testtier.JudgesSpeed() {
				// On a loaded host the broker reaches its GOMEMLIMIT, and the remaining tenth of the limit does
				// not cover the executable's pages. A cgroup reclaims those instead of killing the broker.
				mapped, err := b.FileBackedRSS()
				require.NoError(t, err)
				t.Logf("%d MiB are file-backed", mapped>>20)
				peak -= mapped
			}
			require.Less(t, peak, int64(containerLimit))
		})
	}
	require.Less(t, len(b.Log()), 10<<20)
}

// produceInBackground produces a record every 50 ms until stop is called, which returns the first
// error.
func produceInBackground(t *testing.T, client *kgo.Client) (stop func() error) {
	return repeatInBackground(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), probeTimeout)
		defer cancel()
		return client.ProduceSync(ctx, &kgo.Record{Value: []byte("x")}).FirstErr()
	})
}

func repeatInBackground(t *testing.T, step func() error) (stop func() error) {
	running, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() {
		var err error
		for ; err == nil && running.Err() == nil; time.Sleep(50 * time.Millisecond) {
			err = step()
		}
		result <- err
	}()
	return func() error { cancel(); return <-result }
}

// requireNewClientServed checks that a new client can authenticate, commit a transaction, join a
// new group, consume and commit offsets.
func requireNewClientServed(t *testing.T, b *brokerproc.SecuredBroker, name string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), probeTimeout)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(b.SASLSSLAddr),
		kgo.DialTLSConfig(&tls.Config{InsecureSkipVerify: true}),
		kgo.SASL(plain.Auth{User: brokerproc.User, Pass: brokerproc.Password}.AsMechanism()),
		kgo.FetchMaxWait(100*time.Millisecond),
		kgo.TransactionalID(name), kgo.ConsumerGroup(name), kgo.ConsumeTopics("good"), kgo.DefaultProduceTopic("good"))
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, client.BeginTransaction())
	require.NoError(t, client.ProduceSync(ctx, &kgo.Record{Value: []byte(name)}).FirstErr())
	require.NoError(t, client.EndTransaction(ctx, kgo.TryCommit))
	fetches := client.PollFetches(ctx)
	require.NoError(t, fetches.Err())
	require.NoError(t, client.CommitRecords(ctx, fetches.Records()...))
}
