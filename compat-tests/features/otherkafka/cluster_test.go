package otherkafka

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

const (
	zooKeeperVersion = "2.8.2" // The oldest supported broker. The others use KRaft.
	startTimeout     = 3 * time.Minute
)

// versions are in the order of a row's outcomes.
var versions = []string{zooKeeperVersion, "3.9.2", brokerproc.KafkaVersion}

// cluster is one Apache Kafka broker. Its users log in at addr. The test is a super user at internalAddr.
type cluster struct{ addr, internalAddr string }

// The broker's own connections do not use SASL, because the SASL client of Kafka 2.8 fails on Java 24 and later.
const brokerProperties = `
listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
inter.broker.listener.name=INTERNAL
sasl.enabled.mechanisms=PLAIN
listener.name.client.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
  user_admin="admin-secret" user_reader="reader-secret";
super.users=User:admin;User:ANONYMOUS
auto.create.topics.enable=false
group.initial.rebalance.delay.ms=0
log.cleaner.dedupe.buffer.size=2097152
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=1
share.coordinator.state.topic.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
`

func startCluster(t *testing.T, version string) cluster {
	t.Helper()
	fetchJars(t, version)
	dir, jars := t.TempDir(), "broker-"+version
	c, controller := cluster{brokerproc.MustFreeAddr(t), brokerproc.MustFreeAddr(t)}, brokerproc.MustFreeAddr(t)
	listeners := fmt.Sprintf("listeners=CLIENT://%s,INTERNAL://%s", c.addr, c.internalAddr)
	common := []string{brokerProperties, "log.dirs=" + filepath.Join(dir, "data"), "advertised." + listeners}
	path := filepath.Join(dir, "server.properties")
	if version == zooKeeperVersion {
		host, port, _ := net.SplitHostPort(controller)
		zooKeeper := filepath.Join(dir, "zookeeper.properties")
		writeLines(t, zooKeeper, "dataDir="+dir, "clientPortAddress="+host, "clientPort="+port,
			"admin.enableServer=false", "maxSessionTimeout=120000")
		startJava(t, jars, "org.apache.zookeeper.server.ZooKeeperServerMain", zooKeeper)
		writeLines(t, path, append(common, listeners, "broker.id=1", "zookeeper.connect="+controller,
			"zookeeper.session.timeout.ms=120000", "authorizer.class.name=kafka.security.authorizer.AclAuthorizer")...)
	} else {
		writeLines(t, path, append(common, listeners+",CONTROLLER://"+controller, "node.id=1",
			"process.roles=broker,controller", "controller.listener.names=CONTROLLER",
			"controller.quorum.voters=1@"+controller, "broker.session.timeout.ms=120000",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")...)
		out, err := brokerproc.KafkaJava(jars, "256m", "kafka.tools.StorageTool",
			"format", "-t", "AAAAAAAAQACEAAAAAAAAAA", "-c", path).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	startJava(t, jars, "kafka.Kafka", path)
	return c
}

// fetchJars downloads a release. Before 4.0, its distribution adds the library with which it changes log levels.
func fetchJars(t *testing.T, version string) {
	t.Helper()
	path := filepath.Join(brokerproc.CompatTestsDir(), "apache-kafka")
	script := exec.CommandContext(t.Context(), path, "jars", version)
	script.Stderr = t.Output()
	out, err := script.Output()
	require.NoError(t, err)
	dir := strings.TrimSpace(string(out))
	if _, err := os.Stat(filepath.Join(dir, "reload4j-1.2.26.jar")); err != nil && version != brokerproc.KafkaVersion {
		brokerproc.RunScript(t, "mvn", "-q", "-B", "dependency:copy", "-Dartifact=ch.qos.reload4j:reload4j:1.2.26",
			"-DoutputDirectory="+dir)
	}
}

func writeLines(t *testing.T, path string, lines ...string) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
}

// startJava runs a class until the test ends.
func startJava(t *testing.T, jars, class string, args ...string) {
	t.Helper()
	var log strings.Builder
	cmd := brokerproc.KafkaJava(jars, "400m", class, args...)
	cmd.Stdout, cmd.Stderr = &log, &log
	loggers := filepath.Join(t.TempDir(), "log4j.properties") // Only the releases before 4.0 read it.
	writeLines(t, loggers, "log4j.rootLogger=WARN", "log4j.logger.kafka.authorizer.logger=WARN")
	cmd.Args = slices.Insert(cmd.Args, 1, "-Dlog4j.configuration=file:"+loggers, "-Dzookeeper.jmx.log4j.disable=true")
	require.NoError(t, brokerproc.StartChild(cmd))
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // It reports the kill.
		if t.Failed() {
			t.Logf("%s:\n%s", class, log.String()[max(log.Len()-4000, 0):])
		}
	})
}

func (c cluster) newClient(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.internalAddr), kgo.DisableClientMetrics(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond))...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// seed creates what the table names:
//   - the reader's ACLs, which are Read and Describe on all topics and groups;
//   - topic orders with three records, which no row changes, and topics for the rows that do;
//   - inactive groups with an offset in orders, and group shipping with a member;
//   - open transactions in topic payments.
func (c cluster) seed(t *testing.T) {
	t.Helper()
	ctx := t.Context()
	client := c.newClient(t)
	admin := kadm.NewClient(client)
	brokerproc.Await(t, startTimeout, "the reader's ACLs", func(ctx context.Context) error {
		created, err := admin.CreateACLs(ctx, kadm.NewACLs().Allow("User:reader").AllowHosts().Topics("*").Groups("*").
			ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead, kadm.OpDescribe))
		for _, acl := range created {
			err = cmp.Or(err, acl.Err)
		}
		return err
	})
	for _, topic := range []string{"orders", "payments", "scratch", "web-scratch"} {
		_, err := admin.CreateTopic(ctx, 1, 1, nil, topic)
		require.NoError(t, err)
		for _, value := range []string{`{"sku":"apple"}`, `{"sku":"pear"}`, `{"sku":"plum"}`} {
			record := &kgo.Record{Topic: topic, Key: []byte(value[8:10]), Value: []byte(value)}
			require.NoError(t, client.ProduceSync(ctx, record).FirstErr())
		}
	}
	for _, group := range []string{"billing", "scratch", "web-scratch"} {
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 0, 1, -1)
		offsets.AddOffset("payments", 0, 1, -1)
		brokerproc.Await(t, startTimeout, "the commit", func(ctx context.Context) error {
			return admin.CommitAllOffsets(ctx, group, offsets)
		})
	}
	member := c.newClient(t, kgo.ConsumerGroup("shipping"), kgo.ConsumeTopics("orders"), kgo.InstanceID("worker"))
	require.NoError(t, member.PollFetches(ctx).Err())
	require.NoError(t, member.CommitUncommittedOffsets(ctx))
	for _, id := range []string{"payments-1", "payments-2"} {
		producer := c.newClient(t, kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(ctx, &kgo.Record{Topic: "payments", Value: []byte("open")}).FirstErr())
	}
}
