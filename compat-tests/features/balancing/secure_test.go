package balancing

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"minikafka/compat-tests/harness/brokerproc"
)

// secureCluster uses SASL_SSL on all listeners and has an authorizer. The user node is a super user,
// and the user operator has no ACLs.
type secureCluster struct {
	*cluster
	ca   string
	http map[int32]string
}

func startSecureCluster(t *testing.T) *secureCluster {
	c := &secureCluster{cluster: &cluster{t: t}, http: map[int32]string{}}
	ca, keystore, err := brokerproc.WriteCertificates(t.TempDir())
	require.NoError(t, err)
	pem, err := os.ReadFile(ca)
	require.NoError(t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	config.RootCAs.AppendCertsFromPEM(pem)
	const jaas = `PlainLoginModule required username="node" password="secret" user_node="secret" user_operator="secret";`
	c.ca = ca
	c.customize = func(node *brokerproc.NodeSpec) {
		c.http[node.ID] = brokerproc.MustFreeAddr(t)
		node.Properties = append(node.Properties, "minikafka.http.listeners="+c.http[node.ID])
	}
	c.start(3, brokerproc.ClusterSpec{
		TLS:           config,
		ClientOptions: []kgo.Opt{kgo.SASL(plain.Auth{User: "node", Pass: "secret"}.AsMechanism())},
		Properties: []string{
			"listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:SASL_SSL",
			"inter.broker.listener.name=PLAINTEXT",
			"ssl.keystore.type=PEM", "ssl.keystore.location=" + keystore, "ssl.truststore.type=PEM",
			"ssl.truststore.location=" + ca,
			"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
			"sasl.mechanism.controller.protocol=PLAIN",
			"listener.name.plaintext.plain.sasl.jaas.config=" + jaas,
			"listener.name.controller.plain.sasl.jaas.config=" + jaas,
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:node",
			"minikafka.http.metrics.anonymous.enable=true",
		},
	})
	c.logIn("node")
	return c
}

// logIn makes the next commands run as user.
func (c *secureCluster) logIn(user string) {
	file := filepath.Join(c.Dir, user+".properties")
	require.NoError(c.t,
		os.WriteFile(file,
			[]byte(
				"security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nssl.truststore.type=PEM\nssl.truststore.location="+
					c.ca+
					"\nsasl.jaas.config=PlainLoginModule required username=\""+user+"\" password=\"secret\";\n"),
			0o600))
	c.CLIFlags = []string{"--command-config", file}
}

// awaitMetric waits until one of the brokers 1 to 3 exports line.
func (c *secureCluster) awaitMetric(line string) {
	c.t.Helper()
	c.eventually(func(t *assert.CollectT) {
		var all []byte
		for id := int32(1); id <= 3; id++ {
			req, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, "http://"+c.http[id]+"/metrics", nil)
			require.NoError(t, err)
			resp, err := http.DefaultClient.Do(req)
			require.NoError(t, err)
			body, _ := io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			all = append(all, body...)
		}
		require.True(t, bytes.Contains(all, []byte("\n"+line+"\n")), "no broker exports %s", line)
	})
}

// awaitACLCount waits until every broker has applied count ACLs.
func (c *secureCluster) awaitACLCount(count int) {
	c.t.Helper()
	client := c.Client()
	defer client.Close()
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType = kmsg.ACLResourceTypeAny
	req.ResourcePatternType = kmsg.ACLResourcePatternTypeAny
	req.Operation = kmsg.ACLOperationAny
	req.PermissionType = kmsg.ACLPermissionTypeAny
	for _, b := range c.Nodes {
		c.eventually(func(t *assert.CollectT) {
			resp, err := req.RequestWith(c.t.Context(), client.Broker(int(b.ID)))
			require.NoError(t, err)
			applied := 0
			for _, resource := range resp.Resources {
				applied += len(resource.ACLs)
			}
			require.Equal(t, count, applied, "ACLs on broker %d", b.ID)
		})
	}
}

func TestCommandsNeedTheDocumentedACLs(t *testing.T) {
	c := startSecureCluster(t)
	c.Add(c.nodeSpec(4))
	l := c.startLoad(8, 100_000)
	before := c.placement()
	decommission := []string{"broker", "decommission", "4", "--max-disk", "100"}
	acls := 0
	for _, step := range []struct {
		denial string
		acl    *kadm.ACLBuilder
	}{
		{"(?i)cluster.authorization", kadm.NewACLs().Clusters().Operations(kadm.OpDescribe, kadm.OpDescribeConfigs)},
		{"Describe ACL on every topic", kadm.NewACLs().Topics("*").Operations(kadm.OpDescribe)},
		{
			"ACLs: Alter, AlterConfigs on the cluster",
			kadm.NewACLs().Clusters().Operations(kadm.OpAlter, kadm.OpAlterConfigs),
		},
		{"AlterConfigs on topic", kadm.NewACLs().Topics("*").Operations(kadm.OpAlterConfigs)},
		{"(?i)group", kadm.NewACLs().Groups("minikafka.lock.minikafka.balance").Operations(kadm.OpRead)},
		{
			"__minikafka_state",
			kadm.NewACLs().Topics("__minikafka_state", "__minikafka_locks").Operations(
				kadm.OpCreate, kadm.OpRead, kadm.OpWrite,
			),
		},
	} {
		c.logIn("operator")
		require.Regexp(t, step.denial, c.run(1, decommission...))
		after := c.placement()
		for name := range before {
			require.Equal(t, before[name], after[name])
		}
		c.awaitThrottles()
		created, err := c.admin.CreateACLs(
			t.Context(), step.acl.Allow("User:operator").AllowHosts().ResourcePatternType(kadm.ACLPatternLiteral),
		)
		require.NoError(t, err)
		acls += len(created)
		c.awaitACLCount(acls)
	}
	require.Contains(t, c.run(0, decommission...), "safe to stop")
	// The controller shows at once that the moves are complete. A broker's metadata may lag.
	running, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(t.Context(), c.Client())
	require.NoError(t, err)
	require.Zero(t, running.ErrorCode)
	require.Empty(t, running.Topics)
	c.eventually(func(t *assert.CollectT) { require.Zero(t, c.counts(t, "")[4]) })
	c.awaitThrottles()
	l.verify()
}

func TestBrokersBalanceRepairAndRemoveLeftoverThrottles(t *testing.T) {
	c := startSecureCluster(t)
	l := c.startLoad(12, 500_000)
	setConfigs := func(configs ...string) {
		var changes []kadm.AlterConfig
		for _, config := range configs {
			name, value, _ := strings.Cut(config, "=")
			changes = append(changes, kadm.AlterConfig{Name: "minikafka.balance." + name, Value: &value})
		}
		results, err := c.admin.AlterBrokerConfigs(t.Context(), changes)
		require.NoError(t, err)
		require.NoError(t, results[0].Err)
	}
	c.Add(c.nodeSpec(4))

	// The mode is off, so the brokers only remove the throttles of the killed command.
	kill := c.spawn(balanceArgs("--rate", "200kB")...)
	c.awaitStatus(func(s status) bool { return s.RunningMoves > 0 && s.CopiedBytes > 0 })
	kill()
	c.awaitThrottles()
	c.placement()
	require.Less(t, c.counts(t, topic)[4], 8)

	setConfigs("mode=full", "max.disk.percent=100", "min.bytes=100000", "interval.ms=500", "repair.after.ms=3000")
	c.eventually(func(t *assert.CollectT) { require.GreaterOrEqual(t, c.counts(t, topic)[4], 8) })
	c.Add(c.nodeSpec(5))
	c.eventually(func(t *assert.CollectT) { require.GreaterOrEqual(t, c.counts(t, topic)[5], 6) })
	c.awaitStatus(func(s status) bool {
		return !s.Throttled && s.PendingMoves == 0 && strings.Contains(s.Executor, "broker ")
	})

	require.NoError(t, c.Node(4).Kill())
	c.eventually(func(t *assert.CollectT) { require.Zero(t, c.counts(t, "")[4]) })
	c.placement()

	// The command only follows the broker that holds the lock.
	require.Contains(t, c.run(0, "broker", "decommission", "4", "5", "--max-disk", "100"),
		"Broker 5 has no replicas and is safe to stop")
	require.NoError(t, c.Node(5).Stop())
	c.awaitMetric("minikafka_balance_draining_brokers 0")

	// A partition that cannot be repaired degrades the cluster's health.
	c.Add(c.nodeSpec(6))
	c.eventually(func(t *assert.CollectT) { require.GreaterOrEqual(t, c.counts(t, topic)[6], 8) })
	_, err := c.admin.CreateTopic(t.Context(), 1, 4, nil, "wide")
	require.NoError(t, err)
	require.NoError(t, c.Node(6).Kill())
	c.awaitMetric("minikafka_balance_blocked_partitions 1")
	c.awaitMetric("minikafka_balance_dead_brokers 1")
	c.eventually(func(t *assert.CollectT) {
		out, _ := c.CLI("cluster", "health").CombinedOutput()
		require.Contains(t, string(out), "cannot move wide-0: broker 6 is dead")
	})
	setConfigs("mode=off")
	c.awaitStatus(func(s status) bool { return s.Executor == "" })
	c.awaitThrottles()
	l.verify()
}
