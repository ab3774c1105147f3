package storagefaults

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/storagematrix"
	"minikafka/internal/testutil/testtier"
)

func TestStorageFaultMatrixOfProcesses(t *testing.T) {
	prereq.Need(t, prereq.Root)
	o := storagematrix.Options{
		StartCluster: startCluster,
		Endurance:    storagematrix.Cover, // The matrix in one process runs all cells.
		Parallel:     testtier.Size{CI: 2, Endurance: 12},
	}
	o.Default = map[string]string{
		"partition/.log/last/emptied/all/crash":      "all copies lost",
		"partition/.log/last/shortened/leader/crash": "correct",
	}
	storagematrix.Run(t, &o)
}

// cluster implements storagematrix.Cluster.
type cluster struct {
	t          *testing.T
	nodes      *brokerproc.Cluster
	unreadable *unreadableFS // Nil until FailReads needs it.
}

func startCluster(t *testing.T, voters bool, properties []string) storagematrix.Cluster {
	t.Helper()
	spec := brokerproc.CombinedNodes(brokerproc.MiniKafka, 3,
		append(properties, "replica.high.watermark.checkpoint.interval.ms=500")...)
	if !voters {
		for i := range spec.InitialNodes {
			spec.InitialNodes[i].Roles = brokerproc.BrokerOnly
		}
		spec.InitialNodes = append(spec.InitialNodes,
			brokerproc.NodeSpec{Implementation: brokerproc.MiniKafka, Roles: brokerproc.ControllerOnly})
	}
	return &cluster{t: t, nodes: brokerproc.StartCluster(t, spec)}
}

func (c *cluster) node(id int) *brokerproc.Broker { return c.nodes.Node(int32(id)) }

func (c *cluster) Addr(id int) string { return c.node(id).Addr }
func (c *cluster) Dir(id int) string  { return filepath.Join(c.node(id).Dir, "data") }
func (c *cluster) Stop(id int)        { require.NoError(c.t, c.node(id).Stop()) }
func (c *cluster) Kill(id int)        { require.NoError(c.t, c.node(id).Kill()) }
func (c *cluster) RunPeriodicTasks()  {}

func (c *cluster) Start(ids ...int) error {
	return brokerproc.ForEachConcurrently(ids, func(id int) error { return c.node(id).Run() })
}

// FailReads replaces the file with a link to the process's memory, whose first page is not mapped. Writes
// to that fail too, as on a failed disk, so a file that is overwritten in place moves to an unreadableFS.
func (c *cluster) FailReads(_ int, path string) bool {
	target := "/proc/self/mem"
	if slices.Contains([]string{".index", ".timeindex", ".txnindex", ".lock", ".probe"}, filepath.Ext(path)) ||
		filepath.Base(path) == "high-watermark" || strings.HasPrefix(filepath.Base(path), ".journal") {
		if c.unreadable == nil {
			c.unreadable = mountUnreadableFS(c.t)
		}
		target = c.unreadable.addCopy(c.t, path)
	}
	require.NoError(c.t, os.Remove(path))
	require.NoError(c.t, os.Symlink(target, path))
	return true
}
