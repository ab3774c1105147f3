package apply

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

// topicCount is the number of topics that TestManyTopics applies.
const topicCount = 20

var clusterProperties = []string{
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
	"group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1", "offsets.topic.replication.factor=1",
}

// cli runs minikafka commands with fixed connection flags.
type cli struct {
	*testing.T
	flags []string
}

func (c cli) command(input, args string) *exec.Cmd {
	binary, err := brokerproc.Binary()
	require.NoError(c, err)
	cmd := exec.CommandContext(c.Context(), binary, append(strings.Fields(args), c.flags...)...)
	cmd.Stdin = strings.NewReader(input)
	return cmd
}

// run requires an exit status and returns the standard output, or the error message of a failure.
func (c cli) run(status int, input, args string) string {
	c.Helper()
	var stdout, stderr strings.Builder
	cmd := c.command(input, args)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	_ = cmd.Run()
	require.Equal(c, status, cmd.ProcessState.ExitCode(), "%s: %s%s", args, &stdout, &stderr)
	require.NotContains(c, stdout.String()+stderr.String(), "hunter2")
	if status == 1 {
		return stderr.String()
	}
	return stdout.String()
}

// killAt runs a command and kills it when it prints a line with the given prefix, and then
// await has returned.
func (c cli) killAt(prefix, input, args string, await func()) {
	cmd := c.command(input, args)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	require.NoError(c, err)
	require.NoError(c, cmd.Start())
	defer func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}()
	found := false
	for lines := bufio.NewScanner(out); !found && lines.Scan(); {
		found = strings.HasPrefix(lines.Text(), prefix)
	}
	require.True(c, found, "no line starts with %q", prefix)
	await()
}

//nolint:lll // multi-line string literal
const state = `version: 1
scope: {prefixes: [shop.], users: [alice], brokers: [default, 1, 2]}
topics:
  shop.orders: {partitions: 1, replicationFactor: 1, config: {retention.ms: 30d, min.cleanable.dirty.ratio: .25, cleanup.policy: [delete]}}
  shop.other: {partitions: 2, replicationFactor: 1}
acls: [{principal: "User:alice", allow: [read, describe-configs], topic: shop., group: shop., patternType: prefixed}]
quotas: [{user: alice, producer_byte_rate: 10MB}, {clientId: <default>, request_percentage: 99.5}, {ip: 10.0.0.1, connection_creation_rate: 5}]
users: {alice: {password: hunter2}}
brokers: {default: {log.retention.ms: 10d}, 2: {log.cleaner.backoff.ms: 20s}}
groups: {shop.billing: {consumer.session.timeout.ms: 50s}}
...
`

func TestApplyConverges(t *testing.T) {
	t.Parallel()
	testApplyConverges(
		t,
		brokerproc.StartCluster(t, brokerproc.SingleController(brokerproc.MiniKafka, 2, clusterProperties...)).Seeds[0],
	)
}

// testApplyConverges needs a cluster of two brokers.
func testApplyConverges(t *testing.T, address string) {
	c := cli{t, []string{"-b", address}}
	client, err := kgo.NewClient(
		kgo.SeedBrokers(address), kgo.DefaultProduceTopic("shop.orders"), kgo.MetadataMinAge(10*time.Millisecond),
	)
	require.NoError(t, err)
	defer client.Close()
	adm := kadm.NewClient(client)
	require.Eventually(t, func() bool {
		brokers, _ := adm.ListBrokers(t.Context())
		return len(brokers) == 2
	}, time.Minute, 50*time.Millisecond)

	c.run(5, state, "diff -f -")
	require.Contains(t, c.run(0, state, "apply -f -"), "Applied 13 changes.")
	awaitMetadataPropagation(t, client, "applied")
	require.Regexp(t, `^No changes\.\n`, c.run(0, state, "apply -f - --prune"))
	exported := c.run(0, "", "export")
	require.Contains(t, exported, "shop.billing")
	c.run(0, exported, "diff -f -")
	old := &kgo.Record{Topic: "shop.other", Timestamp: time.Now().AddDate(0, 0, -8)}
	require.NoError(t, client.ProduceSync(t.Context(), old).FirstErr())
	require.Contains(t, c.run(1, "", "config unset log.retention.ms"), "from 10d to 7d deletes up to 1 record")
	require.Contains(t, c.run(1, "", "topic alter shop.other -c retention.bytes=1"), "deletes up to 1 record")
	c.run(0, "", "topic alter shop.other -c retention.bytes=1GB")
	c.run(0, "", "topic alter shop.other --unset retention.bytes")
	require.Contains(t, c.run(1, strings.Replace(state, "10d", "1m", 1), "apply -f -"),
		"<stdin>:9: broker default: changing log.retention.ms from 10d to 1m deletes up to 1 record of topic shop.other")
	c.run(0, strings.Replace(state, "10d", "9d", 1), "apply -f - --dry-run")

	// Each fetch copies about 1 MB, so the throttle keeps the reassignment running.
	for range 30 {
		value := make([]byte, 900_000)
		_, _ = rand.Read(value)
		require.NoError(t, client.ProduceSync(t.Context(), kgo.SliceRecord(value)).FirstErr())
	}
	replicated := strings.Replace(
		state, "partitions: 1, replicationFactor: 1", "partitions: 1, replicationFactor: 2", 1,
	)
	var moving kadm.ListPartitionReassignmentsResponses
	c.killAt("Waiting for the reassignment", replicated, "apply -f - --throttle 1000", func() {
		require.Eventually(t, func() bool {
			moving, err = adm.ListPartitionReassignments(t.Context(), kadm.TopicsSet{"shop.orders": {0: {}}})
			return err == nil && len(moving["shop.orders"]) == 1
		}, time.Minute, 50*time.Millisecond)
	})
	// The topic has two lists, and each broker inherits two rates.
	require.Eventually(t, func() bool { return strings.Count(describeThrottles(t, adm), "\n") == 6 }, time.Minute,
		50*time.Millisecond)
	throttles := describeThrottles(t, adm)

	// diff reports the change, and a file that reverts it may not interfere with it.
	require.Contains(t, c.run(5, replicated, "diff -f - --prune"), "in progress, throttled to 1000 bytes/s")
	require.Equal(t, 1, strings.Count(c.run(5, c.run(0, "", "export"), "diff -f -"), "update "))
	c.killAt("Waiting for the reassignment", state, "apply -f - --prune --allow-data-loss", func() {
		time.Sleep(time.Second)
	})
	require.Equal(t, throttles, describeThrottles(t, adm))
	stillMoving, err := adm.ListPartitionReassignments(t.Context(), kadm.TopicsSet{
		"shop.orders": {0: {}},
		"shop.other":  {0: {}, 1: {}},
	})
	require.NoError(t, err)
	require.Equal(t, moving, stillMoving)

	// The rerun raises the rate, and removes the throttles of the killed command.
	require.Contains(t, c.run(0, replicated, "apply -f - --throttle 1GB"), "throttle: 1000 -> ")
	require.Eventually(t, func() bool { return describeThrottles(t, adm) == "" }, time.Minute, 50*time.Millisecond)
	c.run(0, replicated, "diff -f - --prune")

	const pruned = "version: 1\nscope: {prefixes: [shop.], users: [alice], brokers: [2]}\ntopics: {shop.orders: {replicationFactor: 1}}\n" +
		"acls: []\nquotas: []\nusers: {}\nbrokers: {}\ngroups: {}\n..."
	c.run(1, pruned, "apply -f - --prune")
	c.run(0, pruned, "apply -f - --prune --allow-data-loss")
	awaitMetadataPropagation(t, client, "pruned")
	require.NotRegexp(t, "alice|shop.other|shop.billing|backoff|cleanup.policy", c.run(0, "", "export"))
}

// awaitMetadataPropagation creates a topic and waits until both brokers list it. They have then
// applied all earlier metadata records. apply itself waits only for the brokers that it reads from.
func awaitMetadataPropagation(t *testing.T, client *kgo.Client, topic string) {
	t.Helper()
	_, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, topic)
	require.NoError(t, err)
	for _, id := range []int{1, 2} {
		brokerproc.Await(t, time.Minute, "topic "+topic, func(ctx context.Context) error {
			req := kmsg.NewPtrMetadataRequest()
			req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
			req.AllowAutoTopicCreation = false
			resp, err := req.RequestWith(ctx, client.Broker(id))
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
		})
	}
}

// describeThrottles returns one line for each throttle config of shop.orders and of the brokers.
func describeThrottles(t *testing.T, adm *kadm.Client) (text string) {
	topics, err := adm.DescribeTopicConfigs(t.Context(), "shop.orders")
	require.NoError(t, err)
	for _, id := range []int32{1, 2} {
		broker, err := adm.DescribeBrokerConfigs(t.Context(), id)
		require.NoError(t, err)
		topics = append(topics, broker...)
	}
	for _, resource := range topics {
		for _, c := range resource.Configs {
			if strings.Contains(c.Key, "throttled") && strings.HasPrefix(c.Source.String(), "DYNAMIC") {
				text += fmt.Sprintf("%s %s=%s\n", resource.Name, c.Key, c.MaybeValue())
			}
		}
	}
	return text
}

// TestEveryBrokerAppliesSameSource starts three brokers at once. Each must wait for the others.
func TestEveryBrokerAppliesSameSource(t *testing.T) {
	t.Parallel()
	source := filepath.Join(t.TempDir(), "state.yaml")
	require.NoError(t, os.WriteFile(
		source, []byte("version: 1\ntopics: {a: {partitions: 3, replicationFactor: 3}, b: {}}"), 0o600,
	))
	nodes := brokerproc.StartCluster(t, brokerproc.CombinedNodes(
		brokerproc.MiniKafka, 3, "minikafka.apply.source="+source, "offsets.topic.num.partitions=1",
	)).Nodes
	var logs string
	for _, b := range nodes {
		cli{t, nil}.run(0, "", "health --wait 2m --config "+filepath.Join(b.Dir, "server.properties"))
		logs += b.Log()
	}
	cli{t, []string{"-b", nodes[0].Addr}}.run(0, "", "diff -f "+source)
	require.Equal(t, 2, strings.Count(logs, `msg="applied change"`), logs)
}

// TestManyTopics logs the duration of a first and a second apply. Run it with -v -topics 1000.
func TestManyTopics(t *testing.T) {
	c := cli{t, []string{"-b", brokerproc.Start(t).Addr}}
	text := "version: 1\ntopics:\n"
	for i := range topicCount {
		text += fmt.Sprintf("  topic-%d: {partitions: 1, replicationFactor: 1, config: {retention.ms: 7d}}\n", i)
	}
	for _, want := range []string{fmt.Sprintf("Applied %d changes.", topicCount), "No changes."} {
		start := time.Now()
		require.Contains(t, c.run(0, text, "apply -f -"), want)
		t.Log(want, time.Since(start))
	}
}

// TestDocumentedACLsSuffice runs on a TLS listener with SASL. The broker applies the guide's ACLs
// through that listener, and a client with only those ACLs then makes every kind of change.
func TestDocumentedACLsSuffice(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../../docs/guides/declarative-state.md")
	require.NoError(t, err)
	acls := regexp.MustCompile("(?s)## Required ACLs.*?```yaml\n(.*?)```").FindSubmatch(guide)
	require.NotNil(t, acls)
	dir := t.TempDir()
	write := func(name, text string) string {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	ca, keystore, err := brokerproc.WriteCertificates(dir)
	require.NoError(t, err)
	secrets := write("secrets", "deploy=hunter2-deploy")
	source := write("acls.yaml", "version: 1\nusers: {deploy: {password: '${file:"+secrets+":deploy}'}}\n---\n"+
		string(acls[1]))
	address, err := brokerproc.FreeAddr()
	require.NoError(t, err)
	b, err := brokerproc.New(dir, "listeners=SASL_SSL://"+address, "advertised.listeners=SASL_SSL://"+address,
		"inter.broker.listener.name=SASL_SSL",
		"ssl.keystore.type=PEM", "ssl.keystore.location="+keystore, "ssl.truststore.type=PEM",
		"ssl.truststore.location="+ca,
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=PLAIN",
		`listener.name.sasl_ssl.plain.sasl.jaas.config=PlainLoginModule required username="node" password="hunter2-node" user_node="hunter2-node";`,
		clusterProperties[0], "super.users=User:node", "minikafka.apply.interval.ms=3600000",
		"minikafka.apply.source="+source,
		"config.providers=file",
		"config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider")
	require.NoError(t, err)
	b.Addr, b.TLS = address, &tls.Config{InsecureSkipVerify: true}
	require.NoError(t, b.Run())
	defer func() { _ = b.Kill() }()
	cli{t, nil}.run(0, "", "health --wait 1m --config "+filepath.Join(dir, "server.properties"))

	c := cli{
		t, []string{
			"-b", address, "--command-config",
			write("deploy.properties", "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n"+
				"ssl.truststore.type=PEM\nssl.truststore.location="+ca+"\n"+
				`sasl.jaas.config=ScramLoginModule required username="deploy" password="hunter2-deploy";`),
		},
	}
	text := strings.Replace(state, ", 2: {log", ", 1: {log", 1)
	text = strings.Replace(text, "log.retention.ms: 10d", "message.max.bytes: 2MB", 1)
	c.run(0, text, "apply -f -")
	c.run(0, c.run(0, "", "export --prefix shop."), "diff -f -")
	c.run(0, "", "export --kinds acls,quotas,users,brokers")
	const pruned = "version: 1\nscope: {prefixes: [shop.], users: [alice], brokers: [1]}\ntopics: {shop.orders: {partitions: 2}}\n" +
		"acls: []\nquotas: []\nusers: {}\nbrokers: {}\ngroups: {}\n..."
	require.Contains(t, c.run(1, pruned, "apply -f - --prune --allow-data-loss"),
		"on topic shop.orders from User:deploy, which is the caller")
	c.run(0, pruned+"\n---\n"+string(acls[1]), "apply -f - --prune --allow-data-loss")
	c.run(0, pruned+"\n---\n"+string(acls[1]), "diff -f - --prune")

	// A missing permission or a lockout is detected before anything changes.
	before := c.run(0, "", "export")
	require.Contains(t, c.run(1, "version: 1\ntopics:\n  shop.new: {}\n  hr.new: {}", "apply -f -"),
		"<stdin>:4: cannot create topic hr.new: TOPIC_AUTHORIZATION_FAILED")
	lockout := c.run(
		1, "version: 1\nscope: {users: [deploy]}\ntopics: {shop.new: {}}\nacls: []\nusers: {}", "apply -f - --prune",
	)
	require.Contains(t, lockout, "would take alter on cluster kafka-cluster from User:deploy, which is the caller")
	require.Contains(t, lockout, "user deploy is the caller")
	require.Equal(t, before, c.run(0, "", "export"))
	require.NotContains(t, b.Log(), "hunter2")
}
