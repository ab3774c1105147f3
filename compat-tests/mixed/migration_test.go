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

// migration is a cluster whose controllers are replaced while clients write and read. Nobody gets in without a certificate or a password.
type migration struct {
	*cluster
	guard
	clusterID string
	addresses []string // of the controllers, whoever they are
	common    []string // properties of all nodes
	bootstrap string   // the broker that tools ask
}

// TestControllersMoveToUsAndBack replaces three controllers of Apache Kafka by three of ours, and these by Apache Kafka's again, under
// load, with a broker of each kind that is never stopped.
func TestControllersMoveToUsAndBack(t *testing.T) {
	m := newMigration(t)
	old := m.startKafka()
	c := m.cluster
	c.create(c.nodes[0], "t", "1", []int32{1, 2}, []int32{2, 1}, []int32{1, 2}, []int32{2, 1})
	load := startLoad(c, "t", []string{"readers"})
	require.Contains(t, m.minikafka("migrate", "check", "--bootstrap-server", c.nodes[1].Addr), "Nothing stops a migration.")

	next := m.replaceControllers(old, ours, 200, 3, m.requireCreated)
	require.NoError(t, next[0].Kill()) // the others have all that it took over
	m.requireCreated("two")
	require.NoError(t, next[0].Run())

	m.replaceControllers(next, apache, 300, 1, m.requireCreated)
	c.awaitInSync()
	load.end("t")
	c.requireSameLogs()
}

func newMigration(t *testing.T) *migration {
	m := &migration{cluster: &cluster{t: t}, guard: newGuard(t)}
	m.login = []kgo.Opt{kgo.DialTLSConfig(m.tls), kgo.SASL(application)}
	m.common = append(m.properties(), "metadata.log.max.record.bytes.between.snapshots=5000") // who takes over finds snapshots of the others
	return m
}

// replaceControllers is step 3 of docs/operations/migration.md: n controllers of a kind take over. create makes a topic, which shows that one is active.
func (m *migration) replaceControllers(old []*brokerproc.Broker, by kind, firstID, n int, create func(topic string)) []*brokerproc.Broker {
	t := m.t
	first := m.newController(ours, firstID, 0) // Apache Kafka would format its directory
	prepare := []string{"migrate", "controller", "--config", filepath.Join(first.Dir, "server.properties")}
	for _, b := range old {
		require.NoError(t, b.Stop())
		prepare = append(prepare, "--from", filepath.Join(b.Dir, "data"))
	}
	stopped := time.Now()
	m.minikafka(prepare...)
	if by == apache {
		first.BecomeKafka()
	}
	require.NoError(t, first.Run())
	create(fmt.Sprint("after", firstID))
	t.Logf("a topic %v after the last old controller had stopped", time.Since(stopped).Round(time.Millisecond))
	next, ids := []*brokerproc.Broker{first}, []int{firstID}
	for place := 1; place < n; place++ {
		next, ids = append(next, m.newController(by, firstID+place, place)), append(ids, firstID+place)
	}
	require.NoError(t, brokerproc.AtOnce(next[1:], (*brokerproc.Broker).Run))
	m.awaitVoters(ids...)
	return next
}

// startKafka starts three controllers of Apache Kafka, 100 to 102, and a broker of each kind.
func (m *migration) startKafka() (controllers []*brokerproc.Broker) {
	t := m.t
	m.clusterID = "AAAAAAAAQACEAAAAAAAAAA"
	var initial []string
	for i := range 3 {
		address, err := brokerproc.FreeAddr()
		require.NoError(t, err)
		directory := [16]byte{15: byte(i + 1), 0: 1}
		m.addresses = append(m.addresses, address)
		initial = append(initial, fmt.Sprintf("%d@%s:%s", 100+i, address, base64.RawURLEncoding.EncodeToString(directory[:])))
	}
	m.common = append(m.common,
		"controller.quorum.bootstrap.servers="+strings.Join(m.addresses, ","), "group.initial.rebalance.delay.ms=0",
		"offsets.topic.num.partitions=2", "offsets.topic.replication.factor=2", "broker.session.timeout.ms=6000", "broker.heartbeat.interval.ms=500")
	for i := range 3 {
		b, err := brokerproc.NewKafkaController(filepath.Join(t.TempDir(), "controller"), m.clusterID, strings.Join(initial, ","), m.controller(100+i, i)...)
		require.NoError(t, err)
		controllers = append(controllers, m.watched(b, i))
	}
	for _, b := range controllers { // two of them make a quorum
		require.NoError(t, b.Run())
	}
	for i, of := range []kind{apache, ours} {
		n := &node{id: int32(i + 1), kind: of}
		n.Broker = m.broker(of, i+1)
		m.nodes[i] = n
		require.NoError(t, n.Run())
	}
	m.bootstrap = m.nodes[0].Addr
	m.admit(m.nodes[0].Broker, m.nodes[1].Broker)
	return controllers
}

func (m *migration) controller(id, place int) []string {
	return append(m.common[:len(m.common):len(m.common)], "process.roles=controller", "node.id="+strconv.Itoa(id),
		"listeners=CONTROLLER://"+m.addresses[place], "advertised.listeners=CONTROLLER://"+m.addresses[place])
}

// broker is a node that is no controller.
func (m *migration) broker(of kind, id int) *brokerproc.Broker {
	b := m.newBroker(&node{id: int32(id), kind: of}, m.clusterID, append(slices.Clone(m.common), "process.roles=broker", "node.id="+strconv.Itoa(id)))
	b.TLS, b.Patience = m.tls, patience
	return b
}

// newController listens where an old one did, and joins those that there are.
func (m *migration) newController(of kind, id, place int) *brokerproc.Broker {
	m.t.Helper()
	dir, properties := filepath.Join(m.t.TempDir(), fmt.Sprint("controller", id)), append(m.controller(id, place), "controller.quorum.auto.join.enable=true")
	create := brokerproc.New
	if of == apache {
		create = func(dir string, properties ...string) (*brokerproc.Broker, error) {
			return brokerproc.NewJoiningKafka(dir, m.clusterID, properties...)
		}
	}
	b, err := create(dir, properties...)
	require.NoError(m.t, err)
	return m.watched(b, place)
}

func (m *migration) watched(b *brokerproc.Broker, place int) *brokerproc.Broker {
	b.Addr, b.TLS, b.Patience = m.addresses[place], m.tls, 3*patience // Java starts slowly among brokers that look for it
	m.t.Cleanup(func() {
		_ = b.Kill()
		if m.t.Failed() {
			log := b.Log()
			m.t.Logf("end of the log of %s:\n%s", b.Dir, log[max(0, len(log)-3000):])
		}
	})
	return b
}

// minikafka runs a command of ours, which has to succeed.
func (m *migration) minikafka(args ...string) string {
	m.t.Helper()
	out, err := m.try(args...)
	require.NoError(m.t, err, "%v:\n%s", args, out)
	return out
}

// try runs a command of ours, or one of Kafka's tools by its name.
func (m *migration) try(args ...string) (string, error) {
	m.t.Helper()
	binary, err := brokerproc.Binary()
	require.NoError(m.t, err)
	if slices.Contains(args, "--bootstrap-server") {
		at := slices.Index(args, "--bootstrap-server")
		args = slices.Insert(slices.Clone(args), at, "--command-config", m.toolsFile)
	}
	if strings.HasPrefix(args[0], "kafka-") {
		link := filepath.Join(m.t.TempDir(), args[0])
		require.NoError(m.t, os.Symlink(binary, link))
		binary, args = link, args[1:]
	}
	out, err := exec.Command(binary, args...).CombinedOutput()
	return string(out), err
}

// requireCreated makes a topic by way of each broker.
func (m *migration) requireCreated(name string) {
	m.t.Helper()
	for i, n := range m.nodes {
		m.create(n, name+strconv.Itoa(i), "1", []int32{1, 2})
	}
}

// awaitVoters waits until these controllers vote, and no others.
func (m *migration) awaitVoters(ids ...int) {
	m.t.Helper()
	var found []string
	want := fmt.Sprint(ids)
	require.Eventually(m.t, func() bool {
		text, err := m.try("kafka-metadata-quorum", "--bootstrap-server", m.bootstrap, "describe", "--status")
		if err != nil { // no controller is active just now
			return false
		}
		text = text[strings.Index(text, "CurrentVoters"):strings.Index(text, "CurrentObservers")]
		found = found[:0]
		for _, id := range regexp.MustCompile(`"id": (\d+)`).FindAllStringSubmatch(text, -1) {
			found = append(found, id[1])
		}
		slices.Sort(found)
		return fmt.Sprint(found) == want
	}, patience, 200*time.Millisecond, "voters %v", want)
}
