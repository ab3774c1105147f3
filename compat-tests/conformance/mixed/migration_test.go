package mixed

import (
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

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// migration is a cluster whose controllers are replaced under load. All listeners require
// authentication.
type migration struct {
	*cluster
	securityConfig
	controllerAddrs []string // controller addresses, reused by the replacements
	bootstrap       string   // bootstrap server for CLI tools
}

// The test replaces three Apache Kafka controllers with minikafka controllers and migrates back,
// under load. One broker of each implementation runs throughout.
func TestControllerMigrationRoundTrip(t *testing.T) {
	testtier.Require(t, testtier.Endurance)
	prereq.Need(t, prereq.Kafka)
	m := newMigration(t, brokerproc.ClusterSpec{
		InitialNodes: dedicatedControllers(apacheKafka, 3),
		Quorum:       brokerproc.DynamicQuorum,
		Properties:   twoBrokerProperties(),
	})
	old := slices.Clone(m.Nodes)
	m.addMixedBrokers()
	m.bootstrap = m.nodes[0].Addr
	m.createApplicationUser(m.nodes[:]...)
	c := m.cluster
	c.createTopic(c.nodes[0], "t", "1", []int32{1, 2}, []int32{2, 1}, []int32{1, 2}, []int32{2, 1})
	load := startWorkload(c, "t", []string{"readers"})
	require.Contains(t, m.mustRunCLI("migrate", "check", "--bootstrap-server", c.nodes[1].Addr),
		"Nothing stops a migration.")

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

// newMigration secures the cluster of spec and starts its initial nodes, which must be controllers.
func newMigration(t *testing.T, spec brokerproc.ClusterSpec) *migration {
	m := &migration{securityConfig: newSecurityConfig(t)}
	spec.TLS = m.tls
	spec.ClientOptions = []kgo.Opt{kgo.SASL(applicationSASL)}
	// Frequent snapshots make each implementation load the other's snapshots.
	spec.Properties = slices.Concat(spec.Properties, m.serverProperties(),
		[]string{"metadata.log.max.record.bytes.between.snapshots=5000"})
	m.cluster = newCluster(t, spec)
	for _, b := range m.Nodes {
		m.controllerAddrs = append(m.controllerAddrs, b.ControllerAddr)
	}
	require.NoError(t, m.Run())
	return m
}

// replaceControllers performs step 3 of docs/operations/migration.md: it replaces old with n
// controllers of implementation impl. create creates a topic to prove that a controller is active.
func (m *migration) replaceControllers(
	old []*brokerproc.Broker, impl brokerproc.Implementation, firstID, n int, create func(topic string),
) []*brokerproc.Broker {
	t := m.t
	first := m.newController(impl, firstID, 0)
	prepare := []string{"migrate", "controller", "--config", first.PropertiesPath()}
	for _, b := range old {
		require.NoError(t, b.Stop())
		prepare = append(prepare, "--from", filepath.Join(b.Dir, "data"))
	}
	stopped := time.Now()
	m.mustRunCLI(prepare...)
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

// newController configures a controller that reuses the address at addrIndex and auto-joins the
// quorum.
func (m *migration) newController(impl brokerproc.Implementation, id, addrIndex int) *brokerproc.Broker {
	m.t.Helper()
	return m.Create(brokerproc.NodeSpec{
		ID:             int32(id),
		Roles:          brokerproc.ControllerOnly,
		Implementation: impl,
		ControllerAddr: m.controllerAddrs[addrIndex],
	})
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
