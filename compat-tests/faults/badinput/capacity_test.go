package badinput

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

var memoryLimitMiB = flag.Int("memory-limit", 512, "cgroup limit of the capacity tests in MiB")

// scaled returns the count for the memory limit, given the count for 512 MiB.
func scaled(n int) int { return n * *memoryLimitMiB / 512 }

// newMemoryCgroup creates a cgroup with the memory limit, and returns its directory. It requires root.
func newMemoryCgroup(t *testing.T) string {
	parent, limitFile := "/sys/fs/cgroup", "memory.max"
	own, err := os.ReadFile("/proc/self/cgroup")
	require.NoError(t, err)
	if v1 := regexp.MustCompile(`(?m)^\d+:memory:(.*)$`).FindSubmatch(own); v1 != nil {
		parent, limitFile = "/sys/fs/cgroup/memory", "memory.limit_in_bytes"
		// In a container, the process's own cgroup may be mounted as the root.
		if _, err := os.Stat(parent + string(v1[1])); err == nil {
			parent += string(v1[1])
		}
	}
	dir, err := os.MkdirTemp(parent, "minikafka-capacity")
	require.NoError(t, err, "the capacity tests need root and a writable memory cgroup")
	t.Cleanup(func() { assert.NoError(t, os.Remove(dir)) })
	require.NoError(t, os.WriteFile(filepath.Join(dir, limitFile), fmt.Append(nil, *memoryLimitMiB<<20), 0o600))
	return dir
}

// limitedBroker is a broker that the kernel kills if it exceeds the memory limit.
type limitedBroker struct {
	*brokerproc.SecuredBroker
	t        *testing.T
	httpAddr string
	steady   *kgo.Client
}

// startLimitedBroker starts a broker with the topics "good" and "flood", which has 100 partitions.
func startLimitedBroker(t *testing.T, properties ...string) *limitedBroker {
	files := scaled(testtier.Size{CI: 12_000, Endurance: 20_000}.Get(t))
	raiseFileLimit(t, uint64(min(files, 20_000))) // 20,000 suffice for 11,250 clients.
	t.Setenv("GOMEMLIMIT", "")
	cgroup := newMemoryCgroup(t)
	b := &limitedBroker{t: t, httpAddr: brokerproc.MustFreeAddr(t)}
	b.SecuredBroker = brokerproc.StartSecured(t, append(properties, "minikafka.http.listeners="+b.httpAddr,
		"minikafka.http.anonymous.console.enable=true", "minikafka.http.metrics.anonymous.enable=true",
		"group.initial.rebalance.delay.ms=0", "group.streams.initial.rebalance.delay.ms=0",
		"offsets.topic.num.partitions=4", "transaction.state.log.num.partitions=4",
		"share.coordinator.state.topic.num.partitions=4", "log.retention.ms=-1", brokerproc.NotDurable)...)
	b.Wrapper = []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, cgroup}
	b.restart()
	var err error
	b.steady, err = kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.DefaultProduceTopic("good"))
	require.NoError(t, err)
	t.Cleanup(b.steady.Close)
	b.createTopic("good", 1)
	b.createTopic("flood", 100)
	requireNewClientServed(t, b.SecuredBroker, "before")
	return b
}

func (b *limitedBroker) restart() {
	require.NoError(b.t, b.Stop())
	require.NoError(b.t, b.Run())
}

// createTopic returns when all partitions accept records.
func (b *limitedBroker) createTopic(name string, partitions int) {
	_, err := kadm.NewClient(b.steady).CreateTopic(b.t.Context(), int32(partitions), 1, nil, name)
	require.NoError(b.t, err)
	c := b.dial()
	defer c.close()
	require.EventuallyWithT(b.t, func(t *assert.CollectT) {
		_, err := c.produce(name, partitions, encodeBatch(0, 1, encodeRecord(1)))
		assert.NoError(t, err)
	}, probeTimeout, 100*time.Millisecond)
}

func (b *limitedBroker) get(path string) string { return b.requestHTTP(http.MethodGet, path, "") }

func (b *limitedBroker) requestHTTP(method, path, content string) string {
	req, err := http.NewRequestWithContext(b.t.Context(), method, "http://"+b.httpAddr+path, strings.NewReader(content))
	require.NoError(b.t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(b.t, err)
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	require.NoError(b.t, err)
	return string(body)
}

// sum adds up the numbers in a page that follow the matches of prefix at the start of a line.
func (b *limitedBroker) sum(path, prefix string) (total int) {
	matches := regexp.MustCompile(`(?m)^`+prefix+` (\d+)`).FindAllStringSubmatch(b.get(path), -1)
	require.NotEmpty(b.t, matches, prefix)
	for _, match := range matches {
		n, err := strconv.Atoi(match[1])
		require.NoError(b.t, err)
		total += n
	}
	return total
}

func (b *limitedBroker) accountedBytes() int {
	return b.sum("/metrics", `minikafka_memory_budget_used_bytes\{.*\}`)
}

func (b *limitedBroker) logUsage(count int) {
	_, peak, err := b.RSS()
	require.NoError(b.t, err)
	b.t.Logf("count %d, accounted %d MiB, peak RSS %d MiB", count, b.accountedBytes()>>20, peak>>20)
}

// rawConn sends one request at a time and never reconnects or retries.
type rawConn struct {
	t *testing.T
	net.Conn
}

func (b *limitedBroker) dialAddr(addr string) rawConn {
	conn, err := net.DialTimeout("tcp", addr, probeTimeout)
	require.NoError(b.t, err)
	b.t.Cleanup(func() { _ = conn.Close() })
	return rawConn{b.t, conn}
}

func (b *limitedBroker) dial() rawConn { return b.dialAddr(b.Addr) }

// dialTLS returns an authenticated TLS connection.
func (b *limitedBroker) dialTLS() rawConn {
	c := b.dialAddr(b.SASLSSLAddr)
	c.Conn = tls.Client(c.Conn, &tls.Config{InsecureSkipVerify: true})
	c.request(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	resp := c.request(&kmsg.SASLAuthenticateRequest{
		SASLAuthBytes: []byte("\x00" + brokerproc.User + "\x00" + brokerproc.Password),
	})
	require.Zero(b.t, resp.(*kmsg.SASLAuthenticateResponse).ErrorCode)
	return c
}

func (c rawConn) close() { _ = c.Close() }

func (c rawConn) send(req kmsg.Request) {
	require.NoError(c.t, c.SetDeadline(time.Now().Add(probeTimeout)))
	_, err := c.Write(encode(req))
	require.NoError(c.t, err)
}

func (c rawConn) receive(req kmsg.Request) kmsg.Response {
	var size [4]byte
	_, err := io.ReadFull(c, size[:])
	require.NoError(c.t, err, "the broker has closed the connection")
	frame := make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err = io.ReadFull(c, frame)
	require.NoError(c.t, err)
	resp, headerBytes := req.ResponseKind(), 4
	if resp.IsFlexible() {
		headerBytes++
	}
	require.NoError(c.t, resp.ReadFrom(frame[headerBytes:]))
	return resp
}

func (c rawConn) request(req kmsg.Request) kmsg.Response {
	c.send(req)
	return c.receive(req)
}

// produce appends a batch to the first partitions of a topic, and returns its offsets.
func (c rawConn) produce(topic string, partitions int, batch []byte) (offsets []int64, err error) {
	entry := kmsg.ProduceRequestTopic{Topic: topic}
	for p := range int32(partitions) {
		entry.Partitions = append(entry.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: batch})
	}
	req := &kmsg.ProduceRequest{Version: 7, Acks: 1, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{entry}}
	for _, p := range c.request(req).(*kmsg.ProduceResponse).Topics[0].Partitions {
		offsets = append(offsets, p.BaseOffset)
		if err == nil {
			err = kerr.ErrorForCode(p.ErrorCode)
		}
	}
	return offsets, err
}

// commit commits offsets for all partitions of the topic "flood".
func (c rawConn) commit(group string) error {
	topic := kmsg.OffsetCommitRequestTopic{Topic: "flood"}
	for p := range int32(100) {
		topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, Offset: 1})
	}
	resp := c.request(&kmsg.OffsetCommitRequest{
		Version: 5, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{topic},
	})
	return kerr.ErrorForCode(resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode)
}

func (c rawConn) initProducer(id string) *kmsg.InitProducerIDResponse {
	req := &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 600_000}
	return c.request(req).(*kmsg.InitProducerIDResponse)
}

func (c rawConn) initTransactionalID(i int) error {
	return kerr.ErrorForCode(c.initProducer(fmt.Sprint("checkpointed-sink-0-", i)).ErrorCode)
}

// alterConfigs sets a config of 100 resources, or deletes it if value is nil.
func (c rawConn) alterConfigs(kind kmsg.ConfigResourceType, prefix, key string, value *string) (err error) {
	op := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: value}
	if value == nil {
		op.Op = kmsg.IncrementalAlterConfigOpDelete
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Version: 1}
	for _, name := range hundredNames(prefix) {
		req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kind,
			ResourceName: name,
			Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{op},
		})
	}
	for _, r := range c.request(req).(*kmsg.IncrementalAlterConfigsResponse).Resources {
		err = cmp.Or(err, kerr.ErrorForCode(r.ErrorCode))
	}
	return err
}

func (c rawConn) configureGroups(prefix string, sessionTimeout *string) error {
	return c.alterConfigs(kmsg.ConfigResourceTypeGroupConfig, prefix, "consumer.session.timeout.ms", sessionTimeout)
}

// createTopics succeeds if the topics exist already.
func (c rawConn) createTopics(partitions int32, names ...string) (err error) {
	req := &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 60_000}
	for _, name := range names {
		req.Topics = append(req.Topics,
			kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 1})
	}
	for _, t := range c.request(req).(*kmsg.CreateTopicsResponse).Topics {
		if t.ErrorCode != kerr.TopicAlreadyExists.Code {
			err = cmp.Or(err, kerr.ErrorForCode(t.ErrorCode))
		}
	}
	return err
}

func (c rawConn) deleteTopics(names ...string) {
	c.request(&kmsg.DeleteTopicsRequest{Version: 3, TopicNames: names, TimeoutMillis: 60_000})
}

func hundredNames(prefix string) (names []string) {
	for i := range 100 {
		names = append(names, fmt.Sprint(prefix, "-", i))
	}
	return names
}

// idempotentBatch returns the first batch of a producer, with the current time.
func idempotentBatch(producer int) []byte { return idempotentBatchAt(producer, time.Now()) }

func idempotentBatchAt(producer int, timestamp time.Time) []byte {
	batch := encodeBatch(0, 1, encodeRecord(1))
	binary.BigEndian.PutUint64(batch[27:], uint64(timestamp.UnixMilli()))
	copy(batch[35:43], batch[27:])
	binary.BigEndian.PutUint64(batch[43:], uint64(1_000_000+producer))
	clear(batch[51:57]) // Producer epoch and base sequence.
	binary.BigEndian.PutUint32(batch[17:], crc32.Checksum(batch[21:], crc32.MakeTable(crc32.Castagnoli)))
	return batch
}

func longPoll(topic string, partitions int) *kmsg.FetchRequest {
	req := fetchRequest(partitions, -1).(*kmsg.FetchRequest)
	req.Topics[0].Topic = topic
	for i := range req.Topics[0].Partitions {
		req.Topics[0].Partitions[i].FetchOffset = 1 // The log end offset after createTopic.
	}
	return req
}

// workers is the number of requests in flight. Sequential round trips are very slow on a loaded host.
const workers = 32

// forEachConcurrently calls f with the indexes below n. Each worker stops when f returns false.
func forEachConcurrently(t *testing.T, n int, f func(worker, i int) bool) {
	var next atomic.Int64
	var done sync.WaitGroup
	for worker := range workers {
		done.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && f(worker, i); {
				i = int(next.Add(1)) - 1
			}
		})
	}
	done.Wait()
	require.False(t, t.Failed())
}

func (b *limitedBroker) dialWorkers() (conns [workers]rawConn) {
	for i := range conns {
		conns[i] = b.dial()
		conns[i].request(&kmsg.ApiVersionsRequest{}) // The broker closes connections that never send a request.
	}
	return conns
}

func retryIdempotentBatches(b *limitedBroker) int {
	const partitions = 400
	b.createTopic("wide", partitions)
	c, offsets := b.dial(), make([][]int64, scaled(200))
	for round := range 2 {
		for producer := range offsets {
			got, err := c.produce("wide", partitions, idempotentBatch(producer))
			require.NoError(b.t, err)
			if round == 0 {
				offsets[producer] = got
			}
			require.Equal(b.t, offsets[producer], got, "a retry was appended again")
		}
	}
	return len(offsets) * partitions
}

// produceOverTLS opens n connections, and then lets each send batches of the given size.
func produceOverTLS(b *limitedBroker, n, batches, batchBytes int) int {
	conns := make([]rawConn, n)
	forEachConcurrently(b.t, n, func(_, i int) bool {
		conns[i] = b.dialTLS()
		return true
	})
	batch := encodeBatch(0, 1, encodeRecord(batchBytes))
	for range batches {
		forEachConcurrently(b.t, n, func(_, i int) bool {
			_, err := conns[i].produce("flood", 1, batch)
			return assert.NoError(b.t, err)
		})
	}
	return n
}

func holdLongPolls(b *limitedBroker) int {
	const partitions = 500
	b.createTopic("wide", partitions)
	req := longPoll("wide", partitions)
	req.MinBytes = 1
	before, conns := b.accountedBytes(), make([]rawConn, scaled(300))
	for i := range conns {
		conns[i] = b.dial()
		conns[i].send(req)
	}
	require.Eventually(b.t, func() bool { return b.accountedBytes()-before > len(conns)*partitions*256 },
		probeTimeout, 200*time.Millisecond, "the fetches are not waiting")
	b.logUsage(len(conns))
	_, err := b.dial().produce("wide", 1, encodeBatch(0, 1, encodeRecord(1)))
	require.NoError(b.t, err)
	for _, c := range conns {
		c.receive(req)
	}
	return len(conns)
}

func TestCapacityForOrdinaryClients(t *testing.T) {
	prereq.Need(t, prereq.Root)
	for name, run := range map[string]func(*limitedBroker) (count int){
		"idempotent producers": retryIdempotentBatches,
		"TLS producers": func(b *limitedBroker) int {
			return produceOverTLS(b, scaled(testtier.Size{CI: 800, Endurance: 2000}.Get(t)), 4, 16_000)
		},
		"idle TLS connections": func(b *limitedBroker) int {
			return produceOverTLS(b, min(scaled(testtier.Size{CI: 3000, Endurance: 10_000}.Get(t)), 10_000), 1, 1)
		},
		"long polls": holdLongPolls,
	} {
		t.Run(name, func(t *testing.T) {
			b := startLimitedBroker(t)
			stop := produceInBackground(t, b.steady)
			b.logUsage(run(b))
			require.NoError(t, stop())
			require.Zero(t, b.sum("/metrics", `minikafka_memory_budget_rejections_total\{use="[^r].*\}`))
			requireNewClientServed(t, b.SecuredBroker, "after")
		})
	}
}

// processInBackground runs an established transactional consumer and producer until stop is called, which
// returns the first error.
func processInBackground(b *limitedBroker) (stop func() error) {
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(b.Addr), kgo.TransactionalID("established"),
		kgo.ConsumerGroup("established"), kgo.ConsumeTopics("good"), kgo.DefaultProduceTopic("good"),
		kgo.FetchMaxWait(100*time.Millisecond))
	require.NoError(b.t, err)
	b.t.Cleanup(session.Close)
	process := func() error {
		ctx, cancel := context.WithTimeout(b.t.Context(), probeTimeout)
		defer cancel()
		err := errors.Join(session.PollFetches(ctx).Err(), session.Begin(),
			session.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr())
		_, endErr := session.End(ctx, kgo.TryCommit)
		return errors.Join(err, endErr)
	}
	require.NoError(b.t, process())
	return repeatInBackground(b.t, process)
}

// One client creates state until it is rejected. The console must report that, other clients must keep
// working, and the broker must be able to load the state.
func TestCapacityForState(t *testing.T) {
	prereq.Need(t, prereq.Root)
	const heldByFlood = `the largest holder is client \"flood\" at /127.0.0.1`
	for _, c := range []struct {
		name, problem, holder string
		minCount              int
		create                func(c rawConn, i int) error
		rejection             error
		isSlow                bool // Takes minutes on a loaded host.
	}{
		{
			name: "groups", problem: "memory_limit", holder: heldByFlood, minCount: 4300,
			create:    func(c rawConn, i int) error { return c.commit(fmt.Sprint("group-", i)) },
			rejection: kerr.CoordinatorLoadInProgress,
		},
		{
			name: "transactional IDs", problem: "memory_limit", holder: heldByFlood, minCount: 70_000,
			create: rawConn.initTransactionalID, rejection: kerr.CoordinatorLoadInProgress, isSlow: true,
		},
		{
			name: "producers of 100 partitions", problem: "producer_limit", holder: "new producers of flood-",
			minCount: 3000,
			create: func(c rawConn, i int) error {
				_, err := c.produce("flood", 100, idempotentBatch(i))
				return err
			},
			rejection: kerr.NotEnoughReplicas,
		},
		{
			name: "topics of 100 partitions", problem: "memory_limit", holder: "the largest holder is topic",
			minCount:  100,
			create:    func(c rawConn, i int) error { return c.createTopics(100, fmt.Sprint("topic-", i)) },
			rejection: kerr.PolicyViolation, isSlow: true,
		},
		{
			name: "configs of 100 groups", problem: "memory_limit", holder: "no memory for more metadata",
			minCount:  900,
			create:    func(c rawConn, i int) error { return c.configureGroups(fmt.Sprint(i), new("50000")) },
			rejection: kerr.PolicyViolation, isSlow: true,
		},
	} {
		if c.isSlow && !testtier.IncludesCell(t, testtier.Release) {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			b := startLimitedBroker(t)
			stop := produceInBackground(t, b.steady)
			stopProcessing := processInBackground(b)
			conns := b.dialWorkers()
			var created atomic.Int64
			forEachConcurrently(t, math.MaxInt, func(worker, i int) bool {
				err := c.create(conns[worker], i)
				if err == nil {
					created.Add(1)
				}
				return !errors.Is(err, c.rejection) && assert.NoError(t, err)
			})
			conn, count := conns[0], int(created.Load())
			b.logUsage(count)
			require.GreaterOrEqual(t, count, scaled(c.minCount))
			require.Positive(t, b.sum("/metrics", `minikafka_health_problems\{code="`+c.problem+`"\}`))
			overview := b.get("/api/v1/cluster")
			require.Contains(t, overview, c.holder)
			require.Contains(t, overview, "raise the memory limit")
			require.NoError(t, c.create(conn, 0), "existing state must remain usable")
			requireNewClientServed(t, b.SecuredBroker, "after")
			require.NoError(t, stopProcessing())
			require.NoError(t, stop())
			b.restart()
			conn = b.dial()
			require.Eventually(t, func() bool { return c.create(conn, 1) == nil }, probeTimeout, 100*time.Millisecond)
			requireNewClientServed(t, b.SecuredBroker, "restarted")
			b.logUsage(count)
		})
	}
}

// A follower gets more producers than twice its own limit, with timestamps that suggest that they are idle.
// It must deduplicate all of them after a failover, and pause replication before it runs out of memory.
func TestCapacityOfFollowerWithLowerLimit(t *testing.T) {
	prereq.Need(t, prereq.Root)
	const partitions, beyondHeadroom, beyondPool = 100, 1000, 1600
	t.Setenv("GOMEMLIMIT", "")
	spec := brokerproc.SingleController(brokerproc.MiniKafka, 2,
		brokerproc.NotDurable, "auto.leader.rebalance.enable=false",
		"replica.lag.time.max.ms=600000", "broker.session.timeout.ms=600000") // The follower must stay in sync.
	spec.InitialNodes[1].Env = []string{"GOMEMLIMIT=48MiB"}
	cluster := brokerproc.StartCluster(t, spec)
	leader := cluster.Nodes[0]
	follower := cluster.Nodes[1]
	client := kadm.NewClient(cluster.Client())
	_, err := client.CreateTopic(t.Context(), partitions, 2, nil, "t")
	require.NoError(t, err)
	lead := func(first, second *brokerproc.Broker) rawConn {
		var assignment kadm.AlterPartitionAssignmentsReq
		for p := range int32(partitions) {
			assignment.Assign("t", p, []int32{first.ID, second.ID})
		}
		c := (&limitedBroker{t: t}).dialAddr(first.Addr)
		cluster.Await("the leaders", func(ctx context.Context) error {
			_, assignErr := client.AlterPartitionAssignments(ctx, assignment)
			_, electErr := client.ElectLeaders(ctx, kadm.ElectPreferredReplica, nil)
			_, err := c.produce("t", partitions, encodeBatch(0, 1, encodeRecord(1)))
			return errors.Join(assignErr, electErr, err)
		})
		return c
	}
	timestamp := time.Now().Add(-time.Hour)
	produce := func(c rawConn, from, to int) (offsets [][]int64) {
		for producer := from; producer < to; producer++ {
			got, err := c.produce("t", partitions, idempotentBatchAt(producer, timestamp))
			require.NoError(t, err)
			offsets = append(offsets, got)
		}
		return offsets
	}
	awaitReplicated := func(lastOffsets []int64) {
		cluster.Await("replication", func(ctx context.Context) error {
			ends, err := client.ListEndOffsets(ctx, "t")
			for p, last := range lastOffsets {
				if end, _ := ends.Lookup("t", int32(p)); end.Offset <= last {
					return errors.Join(err, fmt.Errorf("partition %d ends at %d", p, end.Offset))
				}
			}
			return err
		})
	}
	original := produce(lead(leader, follower), 0, beyondHeadroom)
	awaitReplicated(original[beyondHeadroom-1])
	require.Equal(t, original, produce(lead(follower, leader), 0, beyondHeadroom), "retries were appended again")
	produce(lead(leader, follower), beyondHeadroom, beyondPool)
	cluster.Await("the health report", func(context.Context) error {
		if output, _ := cluster.RunCLI("cluster", "health"); !strings.Contains(output, "paused the replication of t-") {
			return errors.New(output)
		}
		return nil
	})
}

// liveBytes returns the broker's live heap and stacks. Each collection halves unused stacks, and the
// second one empties the buffer pools.
func (b *limitedBroker) liveBytes() int {
	for range 2 {
		b.get("/debug/pprof/heap?gc=1")
	}
	return b.sum("/debug/pprof/heap?gc=1&debug=1", `# (?:HeapAlloc|Stack) =`)
}

// stateKind is a kind of memory that a client can make a broker hold.
type stateKind struct {
	name  string
	count int
	// create creates one item, and returns a function that removes it, or nil if it can only expire.
	create func(b *limitedBroker, c rawConn, id string, i int) (remove func())
}

// accountingProperties enables every kind of state. The test API lets the test advance the broker's clock,
// but declines fetch sessions.
func accountingProperties(kind stateKind) []string {
	return []string{
		fmt.Sprint("minikafka.http.test.api.enable=", kind.name != "fetch sessions"),
		"delegation.token.secret.key=secret", "super.users=User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true", "log.segment.delete.delay.ms=0",
	}
}

func (c rawConn) deleteGroup(id string) {
	require.Eventually(c.t, func() bool {
		resp := c.request(&kmsg.DeleteGroupsRequest{Groups: []string{id}})
		return resp.(*kmsg.DeleteGroupsResponse).Groups[0].ErrorCode == 0
	}, probeTimeout, time.Millisecond)
}

// manyTopics returns the name of an existing topic, and those of many missing ones.
func manyTopics(id string) []string { return append(hundredNames(id), "good") }

func allPartitions() (partitions []int32) {
	for p := range int32(100) {
		partitions = append(partitions, p)
	}
	return partitions
}

// groupKinds leaves the groups empty instead of deleting them, so that their maps remain.
func groupKinds() []stateKind {
	return []stateKind{
		{"offsets", 500, func(_ *limitedBroker, c rawConn, id string, _ int) func() {
			require.NoError(c.t, c.commit(id))
			return func() { c.deleteGroup(id) }
		}},
		{"classic members", 3000, func(_ *limitedBroker, c rawConn, id string, _ int) func() {
			resp := c.request(&kmsg.JoinGroupRequest{
				Version:                2,
				Group:                  id,
				SessionTimeoutMillis:   600_000,
				RebalanceTimeoutMillis: 600_000,
				ProtocolType:           "x",
				Protocols:              []kmsg.JoinGroupRequestProtocol{{Name: "x", Metadata: make([]byte, 500)}},
			}).(*kmsg.JoinGroupResponse)
			require.Zero(c.t, resp.ErrorCode)
			return func() { c.request(&kmsg.LeaveGroupRequest{Group: id, MemberID: resp.MemberID}) }
		}},
		// Members share their group's ID, but the estimate counts it for each. With much longer IDs it
		// would be three times the measured size.
		{"pending members", 6000, func(_ *limitedBroker, c rawConn, _ string, i int) func() {
			resp := c.request(&kmsg.JoinGroupRequest{
				Version:              4,
				Group:                fmt.Sprint(i%100, strings.Repeat("x", 600)),
				SessionTimeoutMillis: 600_000,
				ProtocolType:         "x",
				Protocols:            []kmsg.JoinGroupRequestProtocol{{Name: "x"}},
			})
			require.Equal(c.t, kerr.MemberIDRequired.Code, resp.(*kmsg.JoinGroupResponse).ErrorCode)
			return nil
		}},
		{"regex subscriptions", 1000, func(_ *limitedBroker, c rawConn, id string, _ int) func() {
			req := &kmsg.ConsumerGroupHeartbeatRequest{
				Version: 1, Group: id, MemberID: "m", RebalanceTimeoutMillis: 60_000,
				SubscribedTopicRegex: new("flood|" + id + "-[0-9]{1,20}"),
				Topics:               []kmsg.ConsumerGroupHeartbeatRequestTopic{},
			}
			require.Zero(c.t, c.request(req).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode)
			return func() {
				c.request(&kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: id, MemberID: "m", MemberEpoch: -1})
			}
		}},
		{"consumer members", 500, func(_ *limitedBroker, c rawConn, id string, _ int) func() {
			resp := c.request(&kmsg.ConsumerGroupHeartbeatRequest{
				Version: 1, Group: id, MemberID: "m", RebalanceTimeoutMillis: 60_000,
				SubscribedTopicNames: append(manyTopics(id), "flood"),
				Topics:               []kmsg.ConsumerGroupHeartbeatRequestTopic{},
			})
			require.Zero(c.t, resp.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode)
			return func() {
				c.request(&kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: id, MemberID: "m", MemberEpoch: -1})
			}
		}},
		{"share members", 500, func(_ *limitedBroker, c rawConn, id string, _ int) func() {
			resp := c.request(&kmsg.ShareGroupHeartbeatRequest{
				Version: 1, GroupID: id, MemberID: "m", SubscribedTopicNames: manyTopics(id),
			})
			require.Zero(c.t, resp.(*kmsg.ShareGroupHeartbeatResponse).ErrorCode)
			return func() {
				c.request(&kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: id, MemberID: "m", MemberEpoch: -1})
			}
		}},
		{"streams tasks", 50, func(_ *limitedBroker, c rawConn, id string, _ int) func() {
			require.Zero(c.t, c.request(streamsJoin(id, "m", 10)).(*kmsg.StreamsGroupHeartbeatResponse).ErrorCode)
			return func() { c.request(&kmsg.StreamsGroupHeartbeatRequest{Group: id, MemberID: "m", MemberEpoch: -1}) }
		}},
	}
}

// beginTransaction adds the partitions of the topic "flood" to a new transaction, and returns its producer
// and a function that aborts it.
func (c rawConn) beginTransaction(id string, partitions []int32) (_ *kmsg.InitProducerIDResponse, abort func()) {
	p := c.initProducer(id)
	require.Zero(c.t, p.ErrorCode)
	if len(partitions) > 0 {
		resp := c.request(&kmsg.AddPartitionsToTxnRequest{
			TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "flood", Partitions: partitions}},
		})
		require.Zero(c.t, resp.(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions[0].ErrorCode)
	}
	return p, func() {
		c.request(&kmsg.EndTxnRequest{TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch})
	}
}

func transactionKinds() []stateKind {
	return []stateKind{
		{"partitions of transactions", 1000, func(_ *limitedBroker, c rawConn, id string, _ int) func() {
			c.beginTransaction(id, allPartitions())
			return nil // The markers of an abort would add producer state.
		}},
		{"offsets of transactions", 300, func(_ *limitedBroker, c rawConn, id string, _ int) func() {
			p, abort := c.beginTransaction(id, nil)
			c.request(&kmsg.AddOffsetsToTxnRequest{
				TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Group: id,
			})
			topic := kmsg.TxnOffsetCommitRequestTopic{Topic: "flood"}
			for _, p := range allPartitions() {
				topic.Partitions = append(topic.Partitions, kmsg.TxnOffsetCommitRequestTopicPartition{Partition: p})
			}
			resp := c.request(&kmsg.TxnOffsetCommitRequest{
				TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Group: id,
				Generation: -1, Topics: []kmsg.TxnOffsetCommitRequestTopic{topic},
			})
			require.Zero(c.t, resp.(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode)
			return abort
		}},
		{"transactional IDs", 15_000, func(_ *limitedBroker, c rawConn, _ string, i int) func() {
			require.NoError(c.t, c.initTransactionalID(i))
			return nil
		}},
		{"producers", 400, func(_ *limitedBroker, c rawConn, _ string, i int) func() {
			_, err := c.produce("flood", 100, idempotentBatch(i))
			require.NoError(c.t, err)
			return nil
		}},
	}
}

// adminClient returns a client for the items that are too many to build their requests by hand.
func (b *limitedBroker) adminClient() *kadm.Client { return kadm.NewClient(b.steady) }

// metadataKinds creates 100 objects for each item.
func metadataKinds() []stateKind {
	return []stateKind{
		{"partitions", 10, func(b *limitedBroker, c rawConn, id string, _ int) func() {
			b.createTopic(id, 100)
			return func() { c.deleteTopics(id) }
		}},
		{"topics", 10, func(_ *limitedBroker, c rawConn, id string, _ int) func() {
			names := hundredNames(id + strings.Repeat("x", 200))
			require.NoError(c.t, c.createTopics(1, names...))
			return func() { c.deleteTopics(names...) }
		}},
		{"group configs", 100, func(_ *limitedBroker, c rawConn, id string, _ int) func() {
			require.NoError(c.t, c.configureGroups(id, new("50000")))
			return func() { require.NoError(c.t, c.configureGroups(id, nil)) }
		}},
		{"ACLs", 100, func(b *limitedBroker, c rawConn, id string, _ int) func() {
			acls := kadm.NewACLs().Allow("User:" + id).AllowHosts().Topics(hundredNames(id)...).
				Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
			_, err := b.adminClient().CreateACLs(c.t.Context(), acls)
			require.NoError(c.t, err)
			return func() {
				_, err := b.adminClient().DeleteACLs(c.t.Context(), acls)
				require.NoError(c.t, err)
			}
		}},
		{"quotas", 100, func(b *limitedBroker, c rawConn, id string, _ int) func() {
			alter := func(remove bool) {
				var entries []kadm.AlterClientQuotaEntry
				for _, name := range hundredNames(id) {
					entries = append(entries, kadm.AlterClientQuotaEntry{
						Entity: kadm.ClientQuotaEntity{{Type: "user", Name: &name}},
						Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e6, Remove: remove}},
					})
				}
				_, err := b.adminClient().AlterClientQuotas(c.t.Context(), entries)
				require.NoError(c.t, err)
			}
			alter(false)
			return func() { alter(true) }
		}},
		{"users", 100, func(_ *limitedBroker, c rawConn, id string, _ int) func() {
			var create, remove kmsg.AlterUserSCRAMCredentialsRequest
			for _, name := range hundredNames(id) {
				create.Upsertions = append(create.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
					Name: name, Mechanism: 1, Iterations: 4096,
					Salt: make([]byte, 24), SaltedPassword: make([]byte, 32),
				})
				remove.Deletions = append(remove.Deletions,
					kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: name, Mechanism: 1})
			}
			c.request(&create)
			return func() { c.request(&remove) }
		}},
		{"delegation tokens", 8, func(b *limitedBroker, _ rawConn, _ string, _ int) func() {
			c := b.dialTLS()
			defer c.close()
			renewer := kmsg.CreateDelegationTokenRequestRenewer{
				PrincipalType: "User",
				PrincipalName: strings.Repeat("x", 3500),
			}
			for range 100 {
				resp := c.request(&kmsg.CreateDelegationTokenRequest{
					Version: 1, MaxLifetimeMillis: -1, Renewers: []kmsg.CreateDelegationTokenRequestRenewer{renewer},
				})
				require.Zero(c.t, resp.(*kmsg.CreateDelegationTokenResponse).ErrorCode)
			}
			return nil
		}},
	}
}

// openShareSession joins a new share group and fetches all partitions of the topic "flood".
func (c rawConn) openShareSession(group string) {
	join := &kmsg.ShareGroupHeartbeatRequest{
		Version: 1, GroupID: group, MemberID: "m", SubscribedTopicNames: []string{"flood"},
	}
	require.Zero(c.t, c.request(join).(*kmsg.ShareGroupHeartbeatResponse).ErrorCode)
	flood := c.request(&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: new("flood")}}})
	topic := kmsg.ShareFetchRequestTopic{TopicID: flood.(*kmsg.MetadataResponse).Topics[0].TopicID}
	for _, p := range allPartitions() {
		topic.Partitions = append(topic.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: p})
	}
	resp := c.request(&kmsg.ShareFetchRequest{
		Version: 1, GroupID: &group, MemberID: new("m"), MaxBytes: 1, MaxRecords: 1, BatchSize: 1,
		Topics: []kmsg.ShareFetchRequestTopic{topic},
	})
	require.Zero(c.t, resp.(*kmsg.ShareFetchResponse).ErrorCode)
}

func connectionKinds() []stateKind {
	return []stateKind{
		{"fetch sessions", 300, func(_ *limitedBroker, c rawConn, _ string, _ int) func() {
			resp := c.request(fetchRequest(100, 0)).(*kmsg.FetchResponse)
			require.NotZero(c.t, resp.SessionID, "error %d", resp.ErrorCode)
			return func() { c.request(&kmsg.FetchRequest{Version: 10, SessionID: resp.SessionID, SessionEpoch: -1}) }
		}},
		{"share sessions and partitions", 30, func(b *limitedBroker, _ rawConn, id string, _ int) func() {
			c := b.dial()
			c.openShareSession(id)
			return c.close
		}},
		{"connections", 1000, func(b *limitedBroker, _ rawConn, _ string, _ int) func() {
			c := b.dial()
			c.request(metadataRequest(1, "missing", false))
			return c.close
		}},
		{"TLS connections", 1000, func(b *limitedBroker, _ rawConn, _ string, _ int) func() {
			c := b.dialTLS()
			c.request(metadataRequest(1, "missing", false))
			return c.close
		}},
		{"TLS producers", 200, func(b *limitedBroker, _ rawConn, _ string, _ int) func() {
			c := b.dialTLS()
			for range 2 {
				_, err := c.produce("good", 1, encodeBatch(0, 1, encodeRecord(16_000)))
				require.NoError(c.t, err)
			}
			return c.close
		}},
		{"delayed fetches", 300, func(b *limitedBroker, _ rawConn, _ string, _ int) func() {
			c := b.dial()
			c.send(longPoll("flood", 100))
			return func() {
				require.NoError(c.t, c.Conn.(*net.TCPConn).SetLinger(0))
				c.close()
			}
		}},
	}
}

func TestCapacityAccountingMatchesMeasuredMemory(t *testing.T) {
	prereq.Need(t, prereq.Root)
	const noiseBytes = 3 << 19
	for _, kind := range slices.Concat(groupKinds(), transactionKinds(), metadataKinds(), connectionKinds()) {
		t.Run(kind.name, func(t *testing.T) {
			b := startLimitedBroker(t, accountingProperties(kind)...)
			accountedBefore, liveBefore := b.accountedBytes(), b.liveBytes()
			// The coordinators measure their state a few seconds after a change.
			expires := false
			requireMatch := func(phase string, minAccounted, maxAccounted, slack int) (accounted int) {
				live := 0
				require.EventuallyWithT(t, func(t *assert.CollectT) {
					if expires { // An expiry can create other state, such as the markers of a transaction.
						b.requestHTTP(http.MethodPost, "/clock", fmt.Sprintf(`{"advanceMs":%d}`, 8*24*3_600_000))
					}
					accounted, live = b.accountedBytes()-accountedBefore, b.liveBytes()-liveBefore
					assert.LessOrEqual(t, live, accounted*11/10+slack, "unaccounted memory")
					assert.LessOrEqual(t, accounted, live*3+noiseBytes, "the estimate wastes capacity")
					assert.GreaterOrEqual(t, accounted, minAccounted)
					assert.LessOrEqual(t, accounted, maxAccounted)
				}, probeTimeout/2, 500*time.Millisecond, phase)
				t.Logf("%s: accounted %d, measured %d bytes per item", phase, accounted/kind.count, live/kind.count)
				return accounted
			}
			conns, removals := b.dialWorkers(), make([]func(), kind.count)
			var byWorker [workers][]func() // A removal may use its worker's connection.
			forEachConcurrently(t, kind.count, func(worker, i int) bool {
				removals[i] = kind.create(b, conns[worker], fmt.Sprint(strings.ReplaceAll(kind.name, " ", "-"), i), i)
				byWorker[worker] = append(byWorker[worker], removals[i])
				return true
			})
			created := requireMatch("created", 3*noiseBytes, *memoryLimitMiB<<20, noiseBytes)
			expires = removals[0] == nil
			forEachConcurrently(t, workers, func(_, worker int) bool {
				for _, remove := range byWorker[worker] {
					if !expires {
						remove()
					}
				}
				return true
			})
			// The runtime keeps the descriptors and some stacks of exited goroutines.
			requireMatch("removed", -noiseBytes, created*2/3, noiseBytes+created/5)
		})
	}
}
