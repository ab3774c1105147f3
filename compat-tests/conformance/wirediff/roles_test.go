package wirediff

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

// rolePrefix starts the names of the role scenarios, and so their rules in differences.txt.
const rolePrefix = "roles-"

// Topics of the role scenarios, each with one partition. The replicas of broker 2 are in the log
// directory that fails, and broker 1 is killed afterwards.
const (
	replicatedTopic = "roles.replicated" // Replicas 1 and 2, like the coordinators' topics.
	soleTopic       = "roles.sole"       // Replica 2.
	failoverTopic   = "roles.failover"   // Replicas 2 and 1.
	survivingTopic  = "roles.surviving"  // Replicas 1 and 3.
	triggerTopic    = "roles.trigger"    // Replica 2; receives the writes that reveal the failed directory.
)

// roleCluster is a cluster of three brokers and a dedicated controller, with a script that can send
// to any of them.
type roleCluster struct {
	*script
	t       *testing.T
	cluster *brokerproc.Cluster
	// replicas holds the assignment of each topic.
	replicas map[string][]int32
}

// The responses of every API must match Apache Kafka's on a follower, on a broker without the replica
// and on a dedicated controller, and in a cluster with a failed log directory or a dead broker.
func TestRolesMatchKafka(t *testing.T) {
	all, err := readAllowRules(allowRulesFile)
	require.NoError(t, err)
	rules := slices.DeleteFunc(all, func(r *allowRule) bool { return !strings.HasPrefix(r.step, rolePrefix) })
	runRoleScenarios(t, brokerproc.MiniKafka, matchRecording(rules))
	for _, r := range rules {
		if !r.used {
			t.Errorf("%s:%d: unused rule: %s | %s", allowRulesFile, r.line, r.step, r.path)
		}
	}
}

func runRoleScenarios(t *testing.T, implementation brokerproc.Implementation, check checkFunc) {
	c := startRoleCluster(t, implementation)
	require.NoError(t, c.run(func(*script) { c.createTopics() }))
	var advertised []kmsg.ApiVersionsResponseApiKey
	if implementation == brokerproc.MiniKafka {
		require.NoError(t, c.run(func(*script) { advertised = c.advertisedAPIs() }))
	}
	// Each scenario depends on the faults of its predecessors, so they are not subtests.
	for _, sc := range c.scenarios() {
		c.exchanges = nil
		require.NoError(t, c.run(sc.run), sc.name)
		file, got, err := normalizeExchanges(c.exchanges)
		require.NoError(t, err)
		requireEveryAPI(t, sc.name, advertised, got)
		check(t, sc.name, file, got)
	}
}

// requireEveryAPI fails unless a scenario has sent every API that is advertised or in supportedAPIs,
// at its highest version.
func requireEveryAPI(t *testing.T, name string, advertised []kmsg.ApiVersionsResponseApiKey, sent []Exchange) {
	apis := slices.Clone(supportedAPIs)
	for _, a := range advertised {
		apis = append(apis, apiRange{a.ApiKey, a.MinVersion, a.MaxVersion})
	}
	for _, a := range apis {
		require.True(t,
			slices.ContainsFunc(sent, func(x Exchange) bool { return x.Key == a.key && x.Version == a.max }),
			"%s does not send %s v%d; add it to corpus_roles.go and record again", name, kmsg.NameForKey(a.key), a.max)
	}
}

func (c *roleCluster) scenarios() []scenario {
	return []scenario{
		{rolePrefix + "follower", func(*script) { c.sendEveryAPI(followerID, replicatedTopic) }},
		{rolePrefix + "no-replica", func(*script) { c.sendEveryAPI(noReplicaID, replicatedTopic) }},
		{rolePrefix + "controller", func(*script) { c.sendEveryAPI(controllerID, replicatedTopic) }},
		{rolePrefix + "failed-dir", func(*script) {
			c.failDirectory()
			c.sendEveryAPI(followerID, soleTopic)
			c.sendPartitionAPIs(followerID, replicatedTopic)
			c.sendPartitionAPIs(followerID, failoverTopic)
			c.sendPartitionAPIs(leaderID, failoverTopic)
		}},
		{rolePrefix + "dead-broker", func(*script) {
			c.killLeader()
			c.sendEveryAPI(noReplicaID, replicatedTopic)
			c.sendPartitionAPIs(noReplicaID, survivingTopic)
		}},
	}
}

func startRoleCluster(t *testing.T, implementation brokerproc.Implementation) *roleCluster {
	dir := t.TempDir()
	spec := brokerproc.ClusterSpec{
		Dir:    dir,
		Quorum: brokerproc.DynamicQuorum,
		InitialNodes: []brokerproc.NodeSpec{
			{ID: controllerID, Roles: brokerproc.ControllerOnly, Implementation: implementation},
		},
		// Only the scenarios may change a role, however slow the machine is.
		Properties: append(slices.Clone(baseProperties),
			"auto.leader.rebalance.enable=false", "auto.create.topics.enable=false", "replica.lag.time.max.ms=600000",
			"replica.high.watermark.checkpoint.interval.ms=200",
			"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
			"share.coordinator.state.topic.num.partitions=1",
		),
	}
	if implementation == brokerproc.MiniKafka {
		// Mini Kafka fences a killed broker without waiting for its session to expire.
		spec.Properties = append(spec.Properties,
			"broker.session.timeout.ms=600000", "log.dir.failure.timeout.ms=600000",
			"minikafka.self.repair.enable=false")
	} else {
		spec.Properties = append(spec.Properties, "broker.session.timeout.ms=20000")
	}
	for _, id := range []int32{leaderID, followerID, noReplicaID} {
		spec.InitialNodes = append(spec.InitialNodes, brokerproc.NodeSpec{
			ID:             id,
			Roles:          brokerproc.BrokerOnly,
			Implementation: implementation,
			LogDirs:        []string{logDir(dir, id, "first"), logDir(dir, id, "second")},
		})
	}
	c := &roleCluster{script: newScript("roles", "", 0), t: t, cluster: brokerproc.StartCluster(t, spec)}
	t.Cleanup(c.client.close)
	c.normalizer.sortAll = true
	c.normalizer.nodesByPort = map[int32]int32{}
	for _, node := range c.cluster.Nodes {
		_, portText, err := net.SplitHostPort(node.Addr)
		require.NoError(t, err)
		port, err := strconv.ParseInt(portText, 10, 32)
		require.NoError(t, err)
		c.normalizer.nodesByPort[int32(port)] = node.ID
	}
	for _, api := range controllerOnlyAPIs {
		c.normalizer.apiKeys[api.key] = true
	}
	return c
}

func logDir(clusterDir string, node int32, name string) string {
	return filepath.Join(clusterDir, fmt.Sprint(name, node))
}

// replicaDir returns the log directory that holds all of a broker's replicas. The metadata log is in
// the other one.
func (c *roleCluster) replicaDir(node int32) string { return logDir(c.cluster.Dir, node, "second") }

// connect makes the script send to the given node.
func (c *roleCluster) connect(node int32) {
	c.client.close()
	c.client.addr = c.cluster.Node(node).Addr
}

// advertisedAPIs returns the API tables of a broker and of the controller.
func (c *roleCluster) advertisedAPIs() (apis []kmsg.ApiVersionsResponseApiKey) {
	for _, node := range []int32{leaderID, controllerID} {
		c.connect(node)
		apis = append(apis, c.sendUnrecorded(0, kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys...)
	}
	return apis
}

func (c *roleCluster) sendEveryAPI(node int32, topic string) {
	c.connect(node)
	c.sendRoleRequests(fmt.Sprint(topic, " at ", node), c.everyRoleRequest(topic, node, c.replicaDir(node)))
}

func (c *roleCluster) sendPartitionAPIs(node int32, topic string) {
	c.connect(node)
	c.sendRoleRequests(fmt.Sprint(topic, " at ", node), c.partitionRequests(topic, c.replicaDir(node)))
}

// createTopics creates the topics, writes to them and waits until all replicas have the records.
func (c *roleCluster) createTopics() {
	c.replicas = map[string][]int32{
		"__consumer_offsets":  {leaderID, followerID},
		"__transaction_state": {leaderID, followerID},
		"__share_group_state": {leaderID, followerID},
		replicatedTopic:       {leaderID, followerID},
		soleTopic:             {followerID},
		failoverTopic:         {followerID, leaderID},
		survivingTopic:        {leaderID, noReplicaID},
		triggerTopic:          {followerID},
	}
	create := createTopics()
	create.TimeoutMillis = 60_000
	for _, topic := range sortedKeys(c.replicas) {
		create.Topics = append(create.Topics, topicWithAssignment(topic, c.replicas[topic]))
		for _, node := range c.replicas[topic] {
			c.connect(node)
			c.sendUnrecorded(2, alterLogDirs(moveToDir(c.replicaDir(node), topic, 0)))
		}
	}
	for _, created := range c.sendUnrecorded(7, create).(*kmsg.CreateTopicsResponse).Topics {
		require.Zero(c.t, created.ErrorCode, created.Topic)
	}
	c.awaitLeadersAndISRs()
	for _, node := range []int32{followerID, noReplicaID, leaderID} {
		c.connect(node)
		c.awaitProducerIDs()
	}
	c.awaitCoordinator()
	c.awaitTxnCoordinator(roleTransactional)
	c.awaitShareCoordinator(replicatedTopic)
	for _, topic := range []string{replicatedTopic, soleTopic, failoverTopic, survivingTopic} {
		c.connect(c.replicas[topic][0])
		c.awaitTopic(topic, 1)
		b := newBatch("a", "b")
		b.producerID = 1
		b.epoch = 0
		b.sequence = 0
		c.appendBatches(topic, b)
		for _, node := range c.replicas[topic] {
			c.connect(node)
			c.await(fmt.Sprint("the high watermark of ", topic, " at ", node), func() bool {
				resp := c.sendUnrecorded(12, c.fetch(12, topic, 0)).(*kmsg.FetchResponse)
				return resp.Topics[0].Partitions[0].HighWatermark == 2
			})
		}
	}
}

// awaitLeadersAndISRs waits until every running broker reports that exactly the replicas on the failed
// nodes are offline, that the others are in sync, and that the first of those leads.
func (c *roleCluster) awaitLeadersAndISRs(failed ...int32) {
	for _, node := range c.cluster.Nodes {
		if node.ID == controllerID || !node.Running() {
			continue
		}
		c.connect(node.ID)
		for topic, replicas := range c.replicas {
			online := slices.DeleteFunc(slices.Clone(replicas), func(id int32) bool {
				return slices.Contains(failed, id)
			})
			leader := int32(-1)
			if len(online) > 0 {
				leader = online[0]
			}
			c.await(fmt.Sprint("the ISR ", online, " of ", topic, " at ", node.ID), func() bool {
				partitions := c.sendUnrecorded(12, metadata(topic)).(*kmsg.MetadataResponse).Topics[0].Partitions
				return len(partitions) == 1 &&
					partitions[0].Leader == leader &&
					slices.Equal(partitions[0].ISR, online) &&
					len(partitions[0].OfflineReplicas) == len(replicas)-len(online)
			})
		}
	}
}

// failDirectory replaces the follower's replica directory with a file, and waits for the failover.
func (c *roleCluster) failDirectory() {
	dir := c.replicaDir(followerID)
	require.NoError(c.t, os.Rename(dir, dir+".failed"))
	require.NoError(c.t, os.WriteFile(dir, nil, 0o600))
	c.connect(followerID)
	// The broker notices the failure when it checkpoints the new high watermark.
	c.await("the failure of "+dir, func() bool {
		resp := c.sendUnrecorded(9, c.produce(9, triggerTopic, 1, newBatch("v"))).(*kmsg.ProduceResponse)
		return resp.Topics[0].Partitions[0].ErrorCode != 0
	})
	c.awaitLeadersAndISRs(followerID)
	c.connect(leaderID)
	c.awaitTopic(failoverTopic, 1)
}

// killLeader kills broker 1, which leaves the coordinators without a replica, and waits for the failover.
func (c *roleCluster) killLeader() {
	require.NoError(c.t, c.cluster.Node(leaderID).Kill())
	c.awaitLeadersAndISRs(leaderID, followerID)
	c.connect(noReplicaID)
	c.awaitTopic(survivingTopic, 1)
	c.await("an empty ELR of "+survivingTopic, func() bool { // See docs/design/replication.md.
		req := kmsg.NewPtrDescribeTopicPartitionsRequest()
		req.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: survivingTopic}}
		resp := c.sendUnrecorded(0, req).(*kmsg.DescribeTopicPartitionsResponse)
		return len(resp.Topics[0].Partitions[0].EligibleLeaderReplicas) == 0
	})
}
