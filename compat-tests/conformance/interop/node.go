package interop

import (
	"cmp"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

const (
	miniKafka   = brokerproc.MiniKafka
	apacheKafka = brokerproc.ApacheKafka
)

// quorumMode selects how the single voter of the metadata quorum is configured.
type quorumMode string

const (
	// staticQuorum lists the voter in controller.quorum.voters (kraft.version 0).
	staticQuorum quorumMode = "static"
	// dynamicQuorum is created by `kafka-storage format --standalone` (kraft.version 1).
	dynamicQuorum quorumMode = "dynamic"
)

const toolJars = "tools-4.3.1"

// waitTimeout is long because four servers may share two CPUs.
const waitTimeout = 90 * time.Second

// kafkaVersion selects the jars in KAFKA_CACHE/broker-<version>. Override it to check the
// statements about other versions in docs/reference/compatibility.md manually.
var kafkaVersion = cmp.Or(os.Getenv("INTEROP_KAFKA_VERSION"), brokerproc.KafkaVersion)

// node is one data directory with its server.properties, and at most one server that runs on it.
type node struct {
	*brokerproc.Broker
	t          *testing.T
	logDirs    []string
	quorumMode quorumMode
}

// newNode writes a server.properties with dirs log directories. It does not format them.
func newNode(t *testing.T, mode quorumMode, dirs int, properties ...string) *node {
	t.Helper()
	require.NoError(t, brokerproc.FetchKafka())
	n := &node{t: t, quorumMode: mode}
	parent := t.TempDir()
	for i := range dirs {
		n.logDirs = append(n.logDirs, filepath.Join(parent, "data"+strconv.Itoa(i)))
	}
	spec := brokerproc.ClusterSpec{
		InitialNodes: []brokerproc.NodeSpec{{
			LogDirs:    n.logDirs,
			Process:    brokerproc.Process{KafkaVersion: kafkaVersion},
			Properties: properties,
		}},
		ID: brokerproc.DefaultClusterID,
		Properties: []string{
			"num.partitions=2", "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2",
			brokerproc.NotDurable, // Each implementation must recover what the other leaves with Kafka's default.
		},
	}
	if mode == dynamicQuorum {
		spec.Quorum = brokerproc.DynamicQuorum
	}
	n.Broker = brokerproc.NewCluster(t, spec).Nodes[0]
	require.NoError(t, n.Configure("advertised.listeners=PLAINTEXT://"+n.Addr+",CONTROLLER://"+n.ControllerAddr))
	return n
}

// useSeparateMetadataDir sets metadata.log.dir and adds that directory to n.logDirs.
func (n *node) useSeparateMetadataDir() {
	n.t.Helper()
	meta := filepath.Join(n.Dir, "meta")
	require.NoError(n.t, n.Configure("metadata.log.dir="+meta))
	n.logDirs = append(n.logDirs, meta)
}

// formatStorage runs `kafka-storage format` for the node's quorum mode.
func (n *node) formatStorage() {
	n.t.Helper()
	require.NoError(n.t, n.Format())
}

// start starts a server on the node's directories and waits until it responds.
func (n *node) start(impl brokerproc.Implementation) {
	n.t.Helper()
	require.NoError(n.t, n.tryStart(impl))
}

func (n *node) tryStart(impl brokerproc.Implementation) error {
	n.Implementation = impl
	return n.Run()
}

// stop sends SIGTERM and waits for the server to exit. minikafka must exit with status 0, and must not
// have repaired anything.
func (n *node) stop() {
	n.t.Helper()
	require.NoError(n.t, n.Stop())
	status, err := n.Wait()
	require.NoError(n.t, err)
	if n.Implementation == miniKafka {
		require.Zero(n.t, status, "minikafka exited with a nonzero status after SIGTERM")
		require.Empty(n.t, n.StorageRepairs(), "minikafka took intact files for damaged ones")
	}
}

// kill sends SIGKILL and waits for the server to exit.
func (n *node) kill() { require.NoError(n.t, n.Kill()) }
