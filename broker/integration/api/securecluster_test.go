package api

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/security"
	"minikafka/internal/testutil/testclient"
)

// Three combined broker and controller nodes authenticate to each other over SASL_SSL. Every node
// must enforce ACLs, including the new active controller after a failover.
func TestSASLAndACLsAreEnforcedAcrossControllerFailover(t *testing.T) {
	t.Parallel()
	a := newTestCA(t)
	c := starter().StartStaticQuorum(t, 3,
		a.brokerTLSProperties("listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:SASL_SSL",
			"inter.broker.listener.name=PLAINTEXT",
			"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
			"sasl.mechanism.controller.protocol=PLAIN",
			"listener.name.plaintext.plain.sasl.jaas.config="+plainJAAS,
			"listener.name.controller.plain.sasl.jaas.config="+plainJAAS,
			"authorizer.class.name="+security.StandardAuthorizer, "super.users=User:node")...)
	clientFor := func(user string, addrs ...string) *kgo.Client {
		client, err := kgo.NewClient(
			kgo.SeedBrokers(addrs...),
			kgo.DialTLSConfig(a.clientTLSConfig()),
			kgo.SASL(plainMechanism(user, user+"-secret")),
			kgo.MetadataMinAge(10*time.Millisecond),
		)
		require.NoError(t, err)
		t.Cleanup(client.Close)
		return client
	}
	admin, alice := clientFor("node", c.Addrs()...), clientFor("alice", c.Addrs()...)
	testclient.CreateReplicatedTopic(t, admin, "orders", 3)
	require.ErrorIs(t, alice.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(),
		kerr.TopicAuthorizationFailed)
	grantWrite := func(topic string, live ...int) *kgo.Client {
		req := kmsg.NewPtrCreateACLsRequest()
		req.Creations = []kmsg.CreateACLsRequestCreation{{
			ResourceType:        kmsg.ACLResourceTypeTopic,
			ResourceName:        topic,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal:           "User:alice",
			Host:                "*",
			Operation:           kmsg.ACLOperationWrite,
			PermissionType:      kmsg.ACLPermissionTypeAllow,
		}}
		resp, err := req.RequestWith(t.Context(), admin)
		require.NoError(t, err)
		require.Zero(t, resp.Results[0].ErrorCode)
		// CreateAcls does not wait for a node that lags by half a second, and a client that was
		// denied may see the error once more. So use a new client and poll every node.
		allowed := clientFor("alice", c.Addrs()...)
		metadataReq := kmsg.NewPtrMetadataRequest()
		metadataReq.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
		for _, id := range live {
			require.Eventually(t, func() bool {
				resp, err := metadataReq.RequestWith(t.Context(), clientFor("alice", c.Node(id).Addr))
				return err == nil && resp.Topics[0].ErrorCode != kerr.TopicAuthorizationFailed.Code
			}, time.Minute, 10*time.Millisecond, "node %d", id)
		}
		return allowed
	}
	testclient.ProduceRange(t, grantWrite("orders", 1, 2, 3), "orders", 0, 50)

	quorum := kmsg.NewPtrDescribeQuorumRequest()
	quorum.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic:      "__cluster_metadata",
		Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
	}}
	described, err := quorum.RequestWith(t.Context(), admin)
	require.NoError(t, err)
	active := int(described.Topics[0].Partitions[0].LeaderID)
	require.Positive(t, active)
	requireDenied := func(ids ...int) {
		for _, id := range ids {
			addr := c.Node(id).Addr
			described, err := quorum.RequestWith(t.Context(), clientFor("alice", addr))
			require.NoError(t, err)
			require.Equal(t, kerr.ClusterAuthorizationFailed.Code, described.ErrorCode, "node %d", id)
			create := kmsg.NewPtrCreateTopicsRequest()
			topic := kmsg.NewCreateTopicsRequestTopic()
			topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "of-alice", 1, 1
			create.Topics, create.TimeoutMillis = append(create.Topics, topic), 60_000
			resp, err := create.RequestWith(t.Context(), clientFor("alice", addr))
			require.NoError(t, err)
			require.Equal(t, kerr.TopicAuthorizationFailed.Code, resp.Topics[0].ErrorCode, "node %d", id)
			require.ErrorIs(t, clientFor("unknown", addr).Ping(t.Context()), kerr.SaslAuthenticationFailed)
		}
	}
	requireDenied(1, 2, 3)

	c.KillNode(active)
	alice = grantWrite("later", active%3+1, (active+1)%3+1)
	testclient.CreateReplicatedTopic(t, admin, "later", 2)
	requireDenied(active%3+1, (active+1)%3+1)
	c.StartNode(active)
	testclient.ProduceRange(t, alice, "later", 0, 10)
	testclient.ProduceRange(t, alice, "orders", 50, 100)
	requireDenied(active)
	require.Eventually(t, func() bool { return testclient.SmallestISR(t, admin, "orders") == 3 }, 20*time.Second,
		50*time.Millisecond)
}

// A controller loads SCRAM credentials from its local metadata log before it joins the quorum. Node
// 3 was down when the credential was created.
func TestControllersAuthenticateToEachOtherWithSCRAM(t *testing.T) {
	t.Parallel()
	properties := []string{
		"sasl.mechanism.controller.protocol=PLAIN",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "listener.name.controller.plain.sasl.jaas.config=" + plainJAAS,
		"listener.name.controller.scram-sha-256.sasl.jaas.config=" + plainJAAS,
	}
	c := starter().StartStaticQuorum(t, 3, properties...)
	c.StopNode(3)
	setSCRAMPassword(t, testclient.New(t, c.Node(1).Addr), 1, "node", "node-secret")
	c.StopAll()
	// The cluster shares this slice.
	properties[0] = "sasl.mechanism.controller.protocol=SCRAM-SHA-256"
	c.StartNodes(1, 2, 3)
	testclient.CreateReplicatedTopic(t, testclient.New(t, c.Node(1).Addr), "t", 3)
}
