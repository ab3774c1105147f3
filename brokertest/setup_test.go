package brokertest_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/brokertest"
	"minikafka/internal/testutil/testtier"
)

// securedProperties returns the configs of a SASL_SSL listener with an authorizer, and a client's TLS configuration.
func securedProperties(t *testing.T) ([]string, *tls.Config) {
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().AddDate(1, 0, 0), IPAddresses: []net.IP{{127, 0, 0, 1}},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	require.NoError(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	require.NoError(t, err)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	keystore, truststore := filepath.Join(t.TempDir(), "key.pem"), filepath.Join(t.TempDir(), "trust.pem")
	require.NoError(t, os.WriteFile(truststore, certificate, 0o600))
	keyAndCertificate := append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), certificate...)
	require.NoError(t, os.WriteFile(keystore, keyAndCertificate, 0o600))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificate)
	return []string{
		"listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name=PLAINTEXT",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + keystore,
		"ssl.truststore.type=PEM", "ssl.truststore.location=" + truststore,
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule " +
			`required username="broker" password="secret" user_broker="secret";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:broker;User:ANONYMOUS",
	}, &tls.Config{RootCAs: roots}
}

// kafka is the API that a Broker and a Cluster share.
type kafka interface {
	Addrs() []string
	CreateTopic(name string, partitions int32, configs ...string)
	CreateUser(name, password string)
	Allow(principal string, topics ...string)
	SeedPartition(topic string, partition int32, values ...string)
	AwaitRecords(topic string, n int) []*kgo.Record
}

func TestSetupWorksOnSecuredListenerWithoutOpeningIt(t *testing.T) {
	t.Parallel()
	properties, tlsConfig := securedProperties(t)
	for _, k := range []kafka{brokertest.Start(t, properties...), brokertest.StartCluster(t, 3, properties...)} {
		k.CreateTopic("orders", 3)
		k.CreateTopic("secrets", 1)
		k.SeedPartition("orders", 2, "tea")
		require.EqualValues(t, 2, k.AwaitRecords("orders", 1)[0].Partition)
		k.CreateUser("alice", "password")
		k.Allow("User:alice", "orders")

		alice := connectTo(t, k.Addrs(), kgo.DialTLSConfig(tlsConfig),
			kgo.SASL(scram.Auth{User: "alice", Pass: "password"}.AsSha512Mechanism()))
		require.NoError(t, alice.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
		denied := alice.ProduceSync(t.Context(), &kgo.Record{Topic: "secrets"})
		require.ErrorIs(t, denied.FirstErr(), kerr.TopicAuthorizationFailed)
		require.Error(t, connectTo(t, k.Addrs(), kgo.RequestRetries(0)).Ping(t.Context()), "without TLS and SASL")
	}
}

func TestAwaitMethodsIgnoreMarkersAndAbortedRecords(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
	b.CreateTopic("orders", 1)
	producer := b.Client(kgo.TransactionalID("till"))
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
		require.NoError(t, producer.EndTransaction(t.Context(), end))
	}
	require.Len(t, b.AwaitRecords("orders", 1), 1)
	offsets := kadm.Offsets{"orders": {0: {Topic: "orders", At: 1, LeaderEpoch: -1}}}
	require.NoError(t, kadm.NewClient(b.Client()).CommitAllOffsets(t.Context(), "billing", offsets))
	b.AwaitCaughtUp("billing", "orders")
}

func TestAwaitMethodsExplainTimeout(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	t.Run("setup", func(t *testing.T) { // It must not have the short timeout.
		b := brokertest.StartIn(t, dir, "offsets.topic.num.partitions=1")
		b.CreateTopic("orders", 2)
		b.SeedPartition("orders", 1, "tea", "milk")
		offsets := kadm.Offsets{"orders": {1: {Topic: "orders", Partition: 1, At: 1, LeaderEpoch: -1}}}
		require.NoError(t, kadm.NewClient(b.Client()).CommitAllOffsets(t.Context(), "billing", offsets))
	})
	r := fatalRecorder{t, make(chan string)}
	b := brokertest.Options{Timeout: time.Second}.StartIn(t, dir, "offsets.topic.num.partitions=1").For(r)

	go b.AwaitRecords("orders", 3)
	message := <-r.message
	require.Contains(t, message, "waiting for 3 records in orders: it has 2 records")
	require.Contains(t, message, "orders-1: log start offset 0, high watermark 2")

	go b.AwaitCaughtUp("billing", "orders")
	message = <-r.message
	require.Contains(t, message, "the group is Empty with 0 members")
	require.Contains(t, message, "orders-1: committed offset 1, next record at offset 1, end offset 2, assigned to no")
	require.NotContains(t, message, "orders-0")

	go b.AwaitRecords("typo", 1)
	require.Contains(t, <-r.message, `topic "typo" does not exist`)
}

type runFunc func() int

func (f runFunc) Run() int { return f() }

func TestMainStopsBrokerAndReturnsExitCode(t *testing.T) {
	t.Parallel()
	var b *brokertest.Broker
	run := runFunc(func() int {
		b.For(t).Seed("orders", "tea")
		return 3
	})
	require.Equal(t, 3, brokertest.Main(run, func(t testing.TB) { b = brokertest.Start(t) }))
	require.NoDirExists(t, b.Dir)

	require.Equal(t, 1, brokertest.Main(run, func(t testing.TB) {
		b = brokertest.Start(t)
		brokertest.Start(t, "num.partition=3")
	}))
	require.NoDirExists(t, b.Dir)
}

func TestMainSetupLogsAndFails(t *testing.T) {
	t.Parallel()
	run := runFunc(func() int { return 0 })
	require.Zero(t, brokertest.Main(run, func(t testing.TB) { t.Logf("%s has failed: %t", t.Name(), t.Failed()) }))
	require.Equal(t, 1, brokertest.Main(run, func(t testing.TB) { t.Error("expected", "failure") }))
	require.Equal(t, 1, brokertest.Main(run, func(t testing.TB) { require.NoError(t, os.ErrClosed, "expected") }))
}

func TestSetupMethodsLeaveFaultsToApplication(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.AddFault(brokertest.Fault{API: "Produce", Error: "INVALID_RECORD", Times: 1})
	b.AddFault(brokertest.Fault{API: "Fetch", Error: "TOPIC_AUTHORIZATION_FAILED", Times: 1})
	b.Seed("orders", "tea")
	b.AwaitRecords("orders", 1)

	produced := b.Client().ProduceSync(t.Context(), &kgo.Record{Topic: "orders"})
	require.ErrorIs(t, produced.FirstErr(), kerr.InvalidRecord)
	fetched := b.Client(kgo.ConsumeTopics("orders")).PollFetches(t.Context())
	require.ErrorIs(t, fetched.Err(), kerr.TopicAuthorizationFailed)
}

func TestAllowWaitsForLaggingBroker(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	c := brokertest.StartWithSingleController(t, 3,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	// A request through the partitioned node waits in any case, so each of two nodes lags once.
	for _, id := range []int{2, 3} {
		principal := fmt.Sprint("User:", id)
		c.PartitionNetwork(1, id)
		time.AfterFunc(time.Second, c.HealNetwork) // The controller itself waits for 500 ms.
		c.Allow(principal, "orders")

		req := kmsg.NewPtrDescribeACLsRequest()
		req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeAny
		req.Principal, req.Operation, req.PermissionType = &principal, kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
		resp, err := req.RequestWith(t.Context(), c.Node(id).Client().SeedBrokers()[0])
		require.NoError(t, err)
		require.Len(t, resp.Resources, 1)
	}
}

func TestFailedNodeStartFailsTestOfFor(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t, 1)
	dir := c.Node(1).Dir
	c.KillNode(1)
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.WriteFile(dir, nil, 0o600))
	r := fatalRecorder{t, make(chan string)}
	go c.For(r).StartNode(1)
	require.Contains(t, <-r.message, "brokertest: node 1: ")
}
