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
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/compat-tests/brokerproc"
)

// migration is a cluster whose controllers are replaced while clients write and read.
type migration struct {
	*cluster
	addresses []string // of the controllers, whoever they are
	common    []string // properties of all nodes
	bootstrap string   // the broker that tools ask
}

// TestControllersMoveToUsAndBack replaces three controllers of Apache Kafka by three of ours, and these by Apache Kafka's again, under
// load, with a broker of each kind that is never stopped.
func TestControllersMoveToUsAndBack(t *testing.T) {
	m := &migration{cluster: &cluster{t: t}}
	old := m.startKafka()
	c := m.cluster
	c.create(c.nodes[0], "t", "1", []int32{1, 2}, []int32{2, 1}, []int32{1, 2}, []int32{2, 1})
	load := startLoad(c, "t", []string{"readers"})
	require.Contains(t, m.minikafka("migrate", "check", "--bootstrap-server", c.nodes[1].Addr), "Nothing stops a migration.")

	next := m.controllersToUs(old, m.requireCreated)
	require.NoError(t, next[0].Kill()) // the others have all that it took over
	m.requireCreated("two")
	require.NoError(t, next[0].Run())

	m.controllersBack(next, m.requireCreated)
	c.awaitInSync()
	load.end("t")
	c.requireSameLogs()
}

// controllersToUs replaces Apache Kafka's controllers by ours, 200 to 202. create makes a topic, which shows that one is active.
func (m *migration) controllersToUs(old []*brokerproc.Broker, create func(topic string)) []*brokerproc.Broker {
	t := m.t
	var from []string
	for _, b := range old {
		require.NoError(t, b.Stop())
		from = append(from, "--from", filepath.Join(b.Dir, "data"))
	}
	stopped := time.Now()
	next := make([]*brokerproc.Broker, len(old))
	for i := range next {
		next[i] = m.ours(i)
		if i == 0 {
			m.minikafka(append([]string{"migrate", "controller", "--config", filepath.Join(next[i].Dir, "server.properties")}, from...)...)
		}
		require.NoError(t, next[i].Run())
		if i == 0 {
			create("ours")
			t.Logf("a topic %v after the last controller of Apache Kafka had stopped", time.Since(stopped).Round(time.Millisecond))
		}
	}
	m.awaitVoters(200, 201, 202)
	return next
}

// controllersBack leaves one of our controllers, 200, and starts Apache Kafka in its place.
func (m *migration) controllersBack(next []*brokerproc.Broker, create func(topic string)) {
	t := m.t
	for _, b := range next[1:] { // else they come back when they are removed
		require.NoError(t, b.Stop())
		require.NoError(t, b.Configure("controller.quorum.auto.join.enable=false"))
		require.NoError(t, b.Run())
	}
	for _, id := range []int{201, 202} {
		require.Eventually(t, func() bool { // another one may just become active
			out, err := m.try("kafka-metadata-quorum", "--bootstrap-server", m.bootstrap, "remove-controller", "--controller-id", strconv.Itoa(id),
				"--controller-directory-id", directoryID(t, next[id-200]))
			return err == nil || strings.Contains(out, "VoterNotFound")
		}, patience, 100*time.Millisecond, "controller %d is removed", id)
	}
	m.awaitVoters(200)
	for _, b := range slices.Backward(next) {
		require.NoError(t, b.Stop())
	}
	stopped := time.Now()
	next[0].BecomeKafka()
	require.NoError(t, next[0].Run())
	create("back")
	t.Logf("a topic %v after the last of ours had stopped", time.Since(stopped).Round(time.Millisecond))
}

// startKafka starts three controllers of Apache Kafka, 100 to 102, and a broker of each kind.
func (m *migration) startKafka() (controllers []*brokerproc.Broker) {
	t := m.t
	const clusterID = "AAAAAAAAQACEAAAAAAAAAA"
	var initial []string
	for i := range 3 {
		address, err := brokerproc.FreeAddr()
		require.NoError(t, err)
		directory := [16]byte{15: byte(i + 1), 0: 1}
		m.addresses = append(m.addresses, address)
		initial = append(initial, fmt.Sprintf("%d@%s:%s", 100+i, address, base64.RawURLEncoding.EncodeToString(directory[:])))
	}
	m.common = []string{
		"controller.listener.names=CONTROLLER", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
		"controller.quorum.bootstrap.servers=" + strings.Join(m.addresses, ","), "group.initial.rebalance.delay.ms=0",
		"offsets.topic.num.partitions=2", "offsets.topic.replication.factor=2", "broker.session.timeout.ms=6000", "broker.heartbeat.interval.ms=500",
	}
	for i := range 3 {
		b, err := brokerproc.NewKafkaController(filepath.Join(t.TempDir(), "controller"), clusterID, strings.Join(initial, ","), m.controller(100+i, i)...)
		require.NoError(t, err)
		controllers = append(controllers, m.watched(b, i))
	}
	for _, b := range controllers { // two of them make a quorum
		require.NoError(t, b.Run())
	}
	for i, of := range []kind{apache, ours} {
		n := &node{id: int32(i + 1), kind: of}
		n.Broker = m.newBroker(n, clusterID, append(m.common[:len(m.common):len(m.common)], "process.roles=broker", "node.id="+strconv.Itoa(i+1)))
		m.nodes[i] = n
		require.NoError(t, n.Run())
	}
	m.bootstrap = m.nodes[0].Addr
	m.anybody = m.client()
	m.admin = kadm.NewClient(m.anybody)
	return controllers
}

func (m *migration) controller(id, place int) []string {
	return append(m.common[:len(m.common):len(m.common)], "process.roles=controller", "node.id="+strconv.Itoa(id),
		"listeners=CONTROLLER://"+m.addresses[place], "advertised.listeners=CONTROLLER://"+m.addresses[place])
}

// ours is a controller of ours that listens where one of Apache Kafka's did, and joins those that there are.
func (m *migration) ours(place int) *brokerproc.Broker {
	m.t.Helper()
	b, err := brokerproc.New(filepath.Join(m.t.TempDir(), "next"), append(m.controller(200+place, place), "controller.quorum.auto.join.enable=true")...)
	require.NoError(m.t, err)
	return m.watched(b, place)
}

func (m *migration) watched(b *brokerproc.Broker, place int) *brokerproc.Broker {
	b.Addr, b.Patience = m.addresses[place], 3*patience // Java starts slowly among brokers that look for it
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

// directoryID is that of a node's metadata log.
func directoryID(t *testing.T, b *brokerproc.Broker) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(b.Dir, "data", "meta.properties"))
	require.NoError(t, err)
	return regexp.MustCompile(`directory\.id=(\S+)`).FindStringSubmatch(string(text))[1]
}
