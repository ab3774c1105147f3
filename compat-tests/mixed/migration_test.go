//go:build kafka

package mixed

import (
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/brokerproc"
)

// migration is a cluster whose controllers are replaced under load. All listeners require
// authentication.
type migration struct {
	*cluster
	securityConfig
	clusterID       string
	controllerAddrs []string // controller addresses, reused by the replacements
	common          []string // properties of all nodes
	bootstrap       string   // bootstrap server for CLI tools
}

// The test replaces three Apache Kafka controllers with minikafka controllers and migrates back,
// under load. One broker of each implementation runs throughout.
func TestControllerMigrationRoundTrip(t *testing.T) {
	m := newMigration(t)
	old := m.startKafkaQuorum()
	c := m.cluster
	c.createTopic(c.nodes[0], "t", "1", []int32{1, 2}, []int32{2, 1}, []int32{1, 2}, []int32{2, 1})
	load := startWorkload(c, "t", []string{"readers"})
	require.Contains(t, m.mustRunCLI("migrate", "check", "--bootstrap-server", c.nodes[1].Addr), "Nothing stops a migration.")

	next := m.replaceControllers(old, miniKafka, 200, 3, m.createTopicViaEachBroker)
	// The other voters must have replicated the migrated metadata.
	require.NoError(t, next[0].Kill())
	m.createTopicViaEachBroker("two")
	require.NoError(t, next[0].Run())

	m.replaceControllers(next, apacheKafka, 300, 1, m.createTopicViaEachBroker)
	c.awaitInSync()
	load.stopAndVerify("t")
	c.requireSameLogs()
}

func newMigration(t *testing.T) *migration {
	m := &migration{cluster: &cluster{t: t}, securityConfig: newSecurityConfig(t)}
	m.authOpts = []kgo.Opt{kgo.DialTLSConfig(m.tls), kgo.SASL(applicationSASL)}
	// Frequent snapshots make each implementation load the other's snapshots.
	m.common = append(m.serverProperties(), "metadata.log.max.record.bytes.between.snapshots=5000")
	return m
}

// replaceControllers performs step 3 of docs/operations/migration.md: it replaces old with n
// controllers of implementation impl. create creates a topic to prove that a controller is active.
func (m *migration) replaceControllers(old []*brokerproc.Broker, impl serverKind, firstID, n int, create func(topic string)) []*brokerproc.Broker {
	t := m.t
	// Setting up an Apache Kafka node would format the directory.
	first := m.newController(miniKafka, firstID, 0)
	prepare := []string{"migrate", "controller", "--config", filepath.Join(first.Dir, "server.properties")}
	for _, b := range old {
		require.NoError(t, b.Stop())
		prepare = append(prepare, "--from", filepath.Join(b.Dir, "data"))
	}
	stopped := time.Now()
	m.mustRunCLI(prepare...)
	if impl == apacheKafka {
		first.SwitchToKafka()
	}
	require.NoError(t, first.Run())
	create(fmt.Sprint("after", firstID))
	t.Logf("created a topic %v after the last old controller stopped", time.Since(stopped).Round(time.Millisecond))
	next, ids := []*brokerproc.Broker{first}, []int{firstID}
	for addrIndex := 1; addrIndex < n; addrIndex++ {
		next, ids = append(next, m.newController(impl, firstID+addrIndex, addrIndex)), append(ids, firstID+addrIndex)
	}
	require.NoError(t, brokerproc.ForEachConcurrently(next[1:], (*brokerproc.Broker).Run))
	m.awaitVoters(ids...)
	return next
}

// startKafkaQuorum starts three Apache Kafka controllers (IDs 100 to 102) and one broker of each
// implementation.
func (m *migration) startKafkaQuorum() (controllers []*brokerproc.Broker) {
	t := m.t
	m.clusterID = "AAAAAAAAQACEAAAAAAAAAA"
	var initial []string
	for i := range 3 {
		address, err := brokerproc.FreeAddr()
		require.NoError(t, err)
		directory := [16]byte{15: byte(i + 1), 0: 1}
		m.controllerAddrs = append(m.controllerAddrs, address)
		initial = append(initial, fmt.Sprintf("%d@%s:%s", 100+i, address, base64.RawURLEncoding.EncodeToString(directory[:])))
	}
	m.common = append(m.common,
		"controller.quorum.bootstrap.servers="+strings.Join(m.controllerAddrs, ","), "group.initial.rebalance.delay.ms=0",
		"offsets.topic.num.partitions=2", "offsets.topic.replication.factor=2", "broker.session.timeout.ms=6000", "broker.heartbeat.interval.ms=500")
	for i := range 3 {
		b, err := brokerproc.NewKafkaController(filepath.Join(t.TempDir(), "controller"), m.clusterID, strings.Join(initial, ","), m.controllerProperties(100+i, i)...)
		require.NoError(t, err)
		controllers = append(controllers, m.setUpController(b, i))
	}
	for _, b := range controllers { // Two controllers form a majority.
		require.NoError(t, b.Run())
	}
	for i, impl := range []serverKind{apacheKafka, miniKafka} {
		n := &node{id: int32(i + 1), kind: impl}
		n.Broker = m.newBrokerOnlyNode(impl, i+1)
		m.nodes[i] = n
		require.NoError(t, n.Run())
	}
	m.bootstrap = m.nodes[0].Addr
	m.createApplicationUser(m.nodes[0].Broker, m.nodes[1].Broker)
	return controllers
}

func (m *migration) controllerProperties(id, addrIndex int) []string {
	return append(m.common[:len(m.common):len(m.common)], "process.roles=controller", "node.id="+strconv.Itoa(id),
		"listeners=CONTROLLER://"+m.controllerAddrs[addrIndex], "advertised.listeners=CONTROLLER://"+m.controllerAddrs[addrIndex])
}

// newBrokerOnlyNode configures a node without the controller role.
func (m *migration) newBrokerOnlyNode(impl serverKind, id int) *brokerproc.Broker {
	b := m.newBroker(&node{id: int32(id), kind: impl}, m.clusterID, append(slices.Clone(m.common), "process.roles=broker", "node.id="+strconv.Itoa(id)))
	b.TLS, b.Timeout = m.tls, waitTimeout
	return b
}

// newController configures a controller that reuses the address at addrIndex and auto-joins the
// quorum.
func (m *migration) newController(impl serverKind, id, addrIndex int) *brokerproc.Broker {
	m.t.Helper()
	dir, properties := filepath.Join(m.t.TempDir(), fmt.Sprint("controller", id)), append(m.controllerProperties(id, addrIndex), "controller.quorum.auto.join.enable=true")
	create := brokerproc.New
	if impl == apacheKafka {
		create = func(dir string, properties ...string) (*brokerproc.Broker, error) {
			return brokerproc.NewJoiningKafka(dir, m.clusterID, properties...)
		}
	}
	b, err := create(dir, properties...)
	require.NoError(m.t, err)
	return m.setUpController(b, addrIndex)
}

func (m *migration) setUpController(b *brokerproc.Broker, addrIndex int) *brokerproc.Broker {
	// The JVM starts slowly while brokers keep reconnecting to it.
	b.Addr, b.TLS, b.Timeout = m.controllerAddrs[addrIndex], m.tls, 3*waitTimeout
	m.t.Cleanup(func() {
		_ = b.Kill()
		if m.t.Failed() {
			log := b.Log()
			m.t.Logf("log tail of %s:\n%s", b.Dir, log[max(0, len(log)-3000):])
		}
	})
	return b
}

// mustRunCLI is like runCLI, but fails the test on error.
func (m *migration) mustRunCLI(args ...string) string {
	m.t.Helper()
	out, err := m.runCLI(args...)
	require.NoError(m.t, err, "%v:\n%s", args, out)
	return out
}

// runCLI runs a minikafka command or one of its built-in kafka-* tools and returns the combined
// output.
func (m *migration) runCLI(args ...string) (string, error) {
	m.t.Helper()
	binary, err := brokerproc.Binary()
	require.NoError(m.t, err)
	if slices.Contains(args, "--bootstrap-server") {
		index := slices.Index(args, "--bootstrap-server")
		args = slices.Insert(slices.Clone(args), index, "--command-config", m.toolsFile)
	}
	if strings.HasPrefix(args[0], "kafka-") {
		link := filepath.Join(m.t.TempDir(), args[0])
		require.NoError(m.t, os.Symlink(binary, link))
		binary, args = link, args[1:]
	}
	out, err := exec.Command(binary, args...).CombinedOutput()
	return string(out), err
}

// createTopicViaEachBroker creates one topic through each broker.
func (m *migration) createTopicViaEachBroker(name string) {
	m.t.Helper()
	for i, n := range m.nodes {
		m.createTopic(n, name+strconv.Itoa(i), "1", []int32{1, 2})
	}
}

// awaitVoters waits until the voter set is exactly ids.
func (m *migration) awaitVoters(ids ...int) {
	m.t.Helper()
	var found []string
	want := fmt.Sprint(ids)
	require.Eventually(m.t, func() bool {
		text, err := m.runCLI("kafka-metadata-quorum", "--bootstrap-server", m.bootstrap, "describe", "--status")
		if err != nil { // There may be no active controller yet.
			return false
		}
		text = text[strings.Index(text, "CurrentVoters"):strings.Index(text, "CurrentObservers")]
		found = found[:0]
		for _, id := range regexp.MustCompile(`"id": (\d+)`).FindAllStringSubmatch(text, -1) {
			found = append(found, id[1])
		}
		slices.Sort(found)
		return fmt.Sprint(found) == want
	}, waitTimeout, 200*time.Millisecond, "voters %v", want)
}
