package registry

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin/backup"
	"minikafka/admin/mirror"
	"minikafka/admin/restore"
	"minikafka/broker/brokerregistry"
	"minikafka/broker/brokertasks"
	"minikafka/brokertest"
	"minikafka/brokertest/mirrortest"
	"minikafka/internal/lib/objstore"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/topics"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

// fastFailover makes the controller fence a partitioned broker soon.
var fastFailover = []string{enabled, "broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=500"}

// leaderOf waits until the broker with the given ID knows a leader of the registry's topic with the given ISR size.
func leaderOf(t *testing.T, cluster *testcluster.Cluster, id, isr int) (leader int) {
	eventually(t, func(c *assert.CollectT) {
		partitions := describeTopic(t, cluster.Node(id).Addr).Partitions
		if assert.NotEmpty(c, partitions) && assert.Len(c, partitions[0].ISR, isr) {
			leader = int(partitions[0].Leader)
			assert.Positive(c, leader)
		}
	})
	return leader
}

// history checks the responses of concurrent clients.
type history struct {
	t       *testing.T
	clients [4]atomic.Pointer[client] // By node ID.
	next    atomic.Int32

	mu      sync.Mutex
	schemas map[int]string // The acknowledged schemas by ID.
	lastID  int
}

func (h *history) count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.schemas)
}

// step registers a schema through one node, and reads the last acknowledged one through another.
func (h *history) step(writer, reader int) {
	n := int(h.next.Add(1))
	r := h.clients[writer].Load().try(fmt.Sprint("POST /subjects/s", n, "/versions"), numbered(n))
	h.mu.Lock()
	if assert.True(h.t, r.status == http.StatusOK || r.isOutage(), r.body) && !r.isOutage() {
		h.lastID = decodeVersion(r.body).ID
		assert.NotContains(h.t, h.schemas, h.lastID, "the ID was issued twice")
		h.schemas[h.lastID] = record(fmt.Sprint("R", n))
	}
	id, want := h.lastID, h.schemas[h.lastID]
	h.mu.Unlock()
	c := h.clients[reader].Load()
	if r := c.try(fmt.Sprintf("GET /schemas/ids/%d/schema", id), ""); !r.isOutage() {
		assert.Equal(h.t, want, r.body, "ID %d on node %d", id, reader)
	}
	assert.NotEqual(h.t, "[]", c.try("GET /subjects?limit=1", "").body)
}

func TestConcurrentRegistrationSurvivesKillsAndPartitions(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	cluster := starter().StartCluster(t, 3, fastFailover...)
	h := &history{t: t, schemas: map[int]string{1: record("R0")}, lastID: 1}
	connect := func(id int) { h.clients[id].Store(new(newClient(t, cluster.Node(id)))) }
	for id := 1; id <= 3; id++ {
		connect(id)
	}
	h.clients[1].Load().register("s0", numbered(0))
	// The clients work in bursts, which keeps the test cheap while it waits for timeouts.
	permits := make(chan struct{}, 64)
	var wg sync.WaitGroup
	for worker := range 6 {
		wg.Go(func() {
			for range permits {
				h.step(1+worker%3, 1+(worker+worker/3+1)%3)
			}
		})
	}
	stop := sync.OnceFunc(func() { close(permits); wg.Wait() })
	defer stop()
	underLoad := func(fault func()) {
		offer := func(n int) {
			for range n {
				select {
				case permits <- struct{}{}:
				default:
				}
			}
		}
		offer(cap(permits))
		fault()
		target := h.count() + 12
		eventually(t, func(c *assert.CollectT) {
			offer(2)
			assert.GreaterOrEqual(c, h.count(), target)
		})
	}
	for range 2 {
		leader := leaderOf(t, cluster, 1, 3)
		underLoad(func() { cluster.KillNode(leader) })
		underLoad(func() { cluster.StartNode(leader); connect(leader) })
	}
	leader := leaderOf(t, cluster, 1, 3)
	underLoad(func() {
		cluster.PartitionNetwork(leader, leader%3+1)
		cluster.PartitionNetwork(leader, (leader+1)%3+1)
		leaderOf(t, cluster, leader%3+1, 2)
	})
	// The deposed leader cannot know this schema.
	id := h.clients[leader%3+1].Load().register("late", request(`"int"`))
	deposed := h.clients[leader].Load().try(fmt.Sprint("GET /schemas/ids/", id), "")
	require.GreaterOrEqual(t, deposed.status, http.StatusInternalServerError, deposed.body)
	underLoad(cluster.HealNetwork)
	stop()
	for id, want := range h.schemas {
		require.Equal(t, want, h.clients[1+id%3].Load().ok(fmt.Sprintf("GET /schemas/ids/%d/schema", id), ""))
	}
}

func TestOneOfSeveralIncompatibleSchemasWins(t *testing.T) {
	t.Parallel()
	cluster := starter().StartCluster(t, 3, enabled)
	for round := range 5 { // The first round also races to create the topic.
		var wins atomic.Int32
		var wg sync.WaitGroup
		for i := range 6 {
			c := newClient(t, cluster.Node(1+i%3))
			wg.Go(func() {
				field := fmt.Sprintf(`{"name":"f%d","type":"int"}`, i)
				if r := c.do(fmt.Sprint("POST /subjects/s", round, "/versions"),
					request(record("R", field))); r.code() != 409 {
					assert.Equal(t, http.StatusOK, r.status, r.body)
					wins.Add(1)
				}
			})
		}
		wg.Wait()
		require.EqualValues(t, 1, wins.Load())
	}
	require.Len(t, describeTopic(t, cluster.Node(1).Addr).Partitions[0].Replicas, 3)
}

func TestOutageServesCachedIDsAndOtherwiseFails(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	cluster := starter().StartWithDedicatedController(t, 2, enabled, "offsets.topic.replication.factor=1")
	newClient(t, cluster.Node(1)).register("uncached", numbered(1))
	leader := leaderOf(t, cluster, 1, 1)
	newClient(t, cluster.Node(leader)).register("uncached-2", numbered(2))
	newClient(t, cluster.Node(leader)).register("read", numbered(3))
	c := newClient(t, cluster.Node(3-leader))
	before := c.ok("GET /schemas/ids/3?subject=read", "")
	c.register("registered", numbered(4))

	cluster.KillNode(leader)
	require.Equal(t, response{http.StatusOK, before}, c.try("GET /schemas/ids/3?subject=read&format=serialized", ""))
	require.Equal(t, response{http.StatusOK, record("R4")}, c.try("GET /schemas/ids/4/schema", ""))
	var wg sync.WaitGroup
	for _, request := range []string{
		"GET /schemas/ids/2", "GET /schemas/ids/9", "GET /schemas/ids/3?subject=:.x:",
		"GET /schemas/ids/3?subject=of-another-context", "GET /subjects", "GET /schemas",
		"GET /subjects/read/versions/latest", "GET /config/read", "POST /subjects/read", "DELETE /subjects/none",
	} {
		wg.Go(func() {
			r := c.try(request, numbered(3))
			assert.GreaterOrEqual(t, r.status, http.StatusInternalServerError, "%s: %s", request, r.body)
		})
	}
	wg.Wait()
	kafka := newKafkaClient(t, cluster.Node(3-leader).Addr)
	eventually(t, func(c *assert.CollectT) {
		assert.Contains(c, registryProblems(t, kafka)[health.RegistryUnavailable], "no leader")
	})
	cluster.StartNode(leader)
	c.ok("GET /schemas/ids/2", "")
	newClient(t, cluster.Node(leader)).purge("read")
	eventually(t, func(collect *assert.CollectT) {
		assert.Equal(collect, 40403, c.try("GET /schemas/ids/3", "").code())
	})
}

func TestBrokerWithStaleMetadataNeverReportsAbsence(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	cluster := starter().StartWithDedicatedController(t, 3,
		append(fastFailover, "offsets.topic.replication.factor=1")...)
	stale, current := newClient(t, cluster.Node(1)), newClient(t, cluster.Node(2))
	requireOutage := func(id int) {
		var wg sync.WaitGroup
		for _, request := range []string{fmt.Sprint("GET /schemas/ids/", id),
			"GET /subjects?subjectPrefix=s" + fmt.Sprint(id)} {
			wg.Go(func() {
				r := stale.try(request, "")
				assert.GreaterOrEqual(t, r.status, http.StatusInternalServerError, "%s: %s", request, r.body)
			})
		}
		wg.Wait()
	}
	// Broker 1 misses the creation of the topic.
	cluster.PartitionNetwork(1, testcluster.ControllerID)
	eventually(t, func(c *assert.CollectT) {
		metadata, err := kadm.NewClient(newKafkaClient(t, cluster.Node(2).Addr)).BrokerMetadata(t.Context())
		assert.NoError(c, err)
		assert.Len(c, metadata.Brokers, 2)
	})
	requireOutage(current.register("s1", numbered(1)))
	cluster.HealNetwork()

	// Broker 1 is the only replica, and then misses that a reassignment has replaced it.
	admin := kadm.NewClient(newKafkaClient(t, cluster.Node(2).Addr))
	reassign := func(replicas ...int32) {
		var req kadm.AlterPartitionAssignmentsReq
		req.Assign(topics.Schemas, 0, replicas)
		eventually(t, func(c *assert.CollectT) {
			resp, err := admin.AlterPartitionAssignments(t.Context(), req)
			assert.NoError(c, err)
			assert.NoError(c, resp.Error())
			assert.ElementsMatch(c, replicas, describeTopic(t, cluster.Node(2).Addr).Partitions[0].ISR)
		})
	}
	reassign(1)
	reassign(1, 2)
	stale.ok("GET /subjects/s1/versions", "")
	cluster.PartitionNetwork(1, testcluster.ControllerID)
	reassign(2)
	requireOutage(current.register("s2", numbered(2)))
}

func TestUncleanElectionReusesNoID(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	cluster := starter().StartWithDedicatedController(t, 2, enabled, "offsets.topic.replication.factor=2")
	newClient(t, cluster.Node(1)).register("s1", numbered(1))
	leader := leaderOf(t, cluster, 1, 2)
	cluster.StopNode(3 - leader)
	c := newClient(t, cluster.Node(leader))
	require.Equal(t, 1, c.register(":.x:s", numbered(2)))
	require.Equal(t, 2, c.register("s2", numbered(2)))
	cluster.KillNode(leader)

	survivor := cluster.StartNode(3 - leader)
	admin := kadm.NewClient(newKafkaClient(t, survivor.Addr))
	eventually(t, func(c *assert.CollectT) {
		_, err := admin.ElectLeaders(t.Context(), kadm.ElectLiveReplica, kadm.TopicsSet{topics.Schemas: {0: {}}})
		assert.NoError(c, err)
		assert.EqualValues(c, 3-leader, describeTopic(t, survivor.Addr).Partitions[0].Leader)
	})
	c = newClient(t, survivor)
	eventually(t, func(c *assert.CollectT) {
		assert.Contains(c, registryProblems(t, newKafkaClient(t, survivor.Addr))[health.RegistryDegraded],
			"lost schemas")
	})
	require.Equal(t, 3, c.register("s3", numbered(3)))
	require.Contains(t, c.try("GET /schemas/ids/2", "").body, "may have been lost")
	c.fails(40403, "GET /schemas/ids/4", "")
	require.Equal(t, 50001, c.try("GET /subjects/s2/versions/1", "").code())
	require.Equal(t, 3, c.register(":.x:s", numbered(3)))
}

func TestNewIDIsWithheldUntilTheControllerHasRecordedIt(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	cluster := starter().StartWithDedicatedController(t, 1, enabled, "offsets.topic.replication.factor=1")
	c := newClient(t, cluster.Node(1))
	c.register("s1", numbered(1))
	cluster.KillNode(testcluster.ControllerID)
	require.Equal(t, http.StatusOK, c.try("POST /subjects/s1/versions", numbered(1)).status, "producers continue")
	require.True(t, c.try("POST /subjects/s2/versions", numbered(2)).isOutage())
	cluster.StartNode(testcluster.ControllerID)
	require.Equal(t, 2, c.register("s2", numbered(2)))
}

func TestMirrorCopyIsReadOnlyUntilFailoverAndThenSkipsIDs(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	connect := func(b *brokertest.Broker) client {
		return client{t: t, url: b.SchemaRegistryURL(), http: http.DefaultClient}
	}
	options := brokertest.Options{SchemaRegistry: brokerregistry.New, Tasks: brokertasks.New}
	east, west := options.Start(t), options.Start(t)
	source, copied := connect(east), connect(west)
	source.register("s1", numbered(1))
	copied.expect("GET /subjects", "", `[]`)
	m := mirrortest.Start(t, "dr", []string{east.Addr}, []string{west.Addr})
	require.Equal(t, record("R1"), copied.ok("GET /schemas/ids/1/schema", ""))
	source.register("s2", numbered(2))
	require.Equal(t, record("R2"), copied.ok("GET /schemas/ids/2/schema", ""),
		"a lagging copy must not respond with 404")
	require.Equal(t, 2, copied.register("s2", numbered(2)))
	require.Contains(t, copied.fails(42205, "POST /subjects/s3/versions", numbered(3)), "mirror state")
	require.Equal(t, 50001, copied.try("GET /schemas/ids/3", "").code())
	// A slow first copy is a fault until the leader's next check.
	kafka := newKafkaClient(t, west.Addr)
	eventually(t, func(c *assert.CollectT) { assert.Empty(c, registryProblems(t, kafka)) })

	m.Failover()
	require.Equal(t, 3, source.register("s3", numbered(3)))
	id := copied.register("s4", numbered(4))
	require.Greater(t, id, 1_000_000)
	require.Equal(t, id+1, copied.register("s5", numbered(5)))
	require.Contains(t, copied.try("GET /schemas/ids/3", "").body, "not copied")
	copied.fails(40403, fmt.Sprint("GET /schemas/ids/", id+2), "")

	// The source cannot become the destination of an unrelated mirror.
	admin, err := mirror.NewAdmin(newKafkaClient(t, east.Addr, kgo.ClientID("test")))
	require.NoError(t, err)
	defer admin.Close()
	north := options.Start(t)
	connect(north).register("s1", numbered(9))
	_, err = admin.Create(t.Context(), "other", mirrorspec.Mirror{BootstrapServers: []string{north.Addr}}, nil, false)
	require.ErrorContains(t, err, "the destination has its own topic _schemas")
}

func TestDeletionOfAMirrorKeepsTheGap(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	for _, selected := range []string{topics.Schemas, "orders"} {
		t.Run(selected, func(t *testing.T) {
			source, target := startNode(t), starter().Start(t, enabled)
			source.CreateTopic("orders", 1)
			source.CreateTopic(topics.Schemas, 1, "cleanup.policy=compact")
			source.seed(schemaKey("s", 1), schemaValue("s", 1, 1, record("R1")))
			c, admin := newClient(t, target), mirror.NewSharedAdmin(newKafkaClient(t, target.Addr))
			def := mirrorspec.Mirror{BootstrapServers: []string{source.Addr}, Topics: selected}
			_, err := admin.Create(t.Context(), "dr", def, nil, false)
			require.NoError(t, err)
			if selected == topics.Schemas {
				c.ok("GET /schemas/ids/1", "")
			}
			_, err = admin.Failover(t.Context(), "dr", mirror.FailoverOptions{})
			require.NoError(t, err)
			_, err = admin.Delete(t.Context(), "dr", false)
			require.NoError(t, err)
			require.Greater(t, c.register("t", numbered(2)), 1_000_000)
		})
	}
}

func TestEarlyConfigChangeKeepsTheGapForLaterCopies(t *testing.T) {
	source, target := startNode(t), starter().Start(t, enabled)
	source.CreateTopic("orders", 1)
	c := newClient(t, target)
	c.ok("PUT /config", `{"compatibility":"FULL"}`)
	_, err := mirror.NewSharedAdmin(newKafkaClient(t, target.Addr)).Create(t.Context(), "dr",
		mirrorspec.Mirror{BootstrapServers: []string{source.Addr}}, nil, false)
	require.NoError(t, err)
	id := c.register("s1", numbered(1))
	require.Greater(t, id, 1_000_000)
	require.Equal(t, id+1, c.register("s2", numbered(2)))
}

func TestEachRestoreOfABackupSkipsDifferentIDs(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	source := starter().Start(t, enabled)
	newClient(t, source).register("s1", numbered(1))
	store, err := objstore.Open(t.TempDir(), objstore.Options{})
	require.NoError(t, err)
	repository := backup.NewRepository(store)
	_, err = repository.Create(t.Context(), newKafkaClient(t, source.Addr), backup.CreateOptions{})
	require.NoError(t, err)
	issued := []int{newClient(t, source).register("s2", numbered(2))}
	for range 2 {
		target := starter().Start(t, enabled)
		c := newClient(t, target)
		c.expect("GET /subjects", "", `[]`)
		opened, err := repository.Open(t.Context(), "latest", backup.OpenOptions{})
		require.NoError(t, err)
		plan, err := restore.NewPlan(t.Context(), newKafkaClient(t, target.Addr), opened, restore.Options{})
		require.NoError(t, err)
		require.NoError(t, plan.Run(t.Context()))
		require.Equal(t, 1, c.register("s1", numbered(1)))
		id := c.register("s3", numbered(3))
		require.Greater(t, id, 1_000_000)
		require.NotContains(t, issued, id)
		issued = append(issued, id)
	}
}

func TestNewRegistrySkipsIDsAfterARestoreWithoutSchemas(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	source, target := starter().Start(t, enabled), starter().Start(t, enabled)
	newClient(t, source).register("orders-value", numbered(1))
	source.CreateTopic("orders", 1)
	store, err := objstore.Open(t.TempDir(), objstore.Options{})
	require.NoError(t, err)
	repository := backup.NewRepository(store)
	_, err = repository.Create(t.Context(), newKafkaClient(t, source.Addr), backup.CreateOptions{})
	require.NoError(t, err)
	opened, err := repository.Open(t.Context(), "latest", backup.OpenOptions{})
	require.NoError(t, err)
	options := restore.Options{Topics: []string{"orders"}}
	plan, err := restore.NewPlan(t.Context(), newKafkaClient(t, target.Addr), opened, options)
	require.NoError(t, err)
	require.NoError(t, plan.Run(t.Context()))

	c := newClient(t, target)
	id := c.register("s2", numbered(2))
	require.Greater(t, id, 1_000_000)
	require.Equal(t, id+1, c.register("s3", numbered(3)))
	require.Contains(t, c.try("GET /schemas/ids/1", "").body, "not copied")
}

func TestHealthReportsALeaderThatCannotBeReplaced(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	cluster := starter().StartWithDedicatedController(t, 2, enabled, "offsets.topic.replication.factor=2")
	newClient(t, cluster.Node(1)).register("s", numbered(1))
	leader := leaderOf(t, cluster, 1, 2)
	survivor := cluster.Node(3 - leader)
	c, kafka := newClient(t, survivor), newKafkaClient(t, survivor.Addr)
	c.ok("GET /subjects", "")
	require.Empty(t, registryProblems(t, kafka))
	cluster.KillNode(testcluster.ControllerID)
	cluster.KillNode(leader)
	require.Contains(t, c.try("GET /subjects", "").body, "minikafka cluster health")
	require.Contains(t, registryProblems(t, kafka)[health.RegistryUnavailable], "unreachable")
}

func TestBalancerRestoresTheReplicasOfTheTopic(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	cluster := brokertest.Options{SchemaRegistry: brokerregistry.New, Tasks: brokertasks.New}.StartCluster(t, 3)
	kafka := newKafkaClient(t, cluster.Node(1).Addr)
	admin := kadm.NewClient(kafka)
	_, err := admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"cleanup.policy": new("compact")}, topics.Schemas)
	require.NoError(t, err)
	eventually(t, func(c *assert.CollectT) {
		var problems string
		for id := 1; id <= 3; id++ {
			problems += registryProblems(t, newKafkaClient(t, cluster.Node(id).Addr))[health.RegistryDegraded]
		}
		assert.Contains(c, problems, "too few replicas")
	})
	resp, err := admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{
		{Name: "minikafka.balance.mode", Value: new("repair")},
	})
	require.NoError(t, err)
	require.NoError(t, resp[0].Err, resp[0].ErrMessage)
	eventually(t, func(c *assert.CollectT) {
		assert.Len(c, describeTopic(t, cluster.Node(1).Addr).Partitions[0].ISR, 3)
	})
}
