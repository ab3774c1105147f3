package repair

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// guideCommands returns the arguments of the minikafka commands in the code blocks of the guide.
func guideCommands(t *testing.T) (commands [][]string) {
	guide, err := os.ReadFile("../../../docs/operations/deploy.md")
	require.NoError(t, err)
	_, section, found := strings.Cut(string(guide), "\n## Grow one node to three\n")
	require.True(t, found, "deploy.md has no section on growing a cluster")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, match := range regexp.MustCompile(`(?m)^ *minikafka ([^>#\n]*)`).FindAllStringSubmatch(section, -1) {
		commands = append(commands, strings.Fields(match[1]))
	}
	return commands
}

// TestGrowingGuide runs the guide's commands, and then loses the original node.
func TestGrowingGuide(t *testing.T) {
	prereq.Need(t, prereq.Root)
	t.Parallel()
	const healthy = "cluster is healthy"
	network := newNetwork()
	var nodes []*brokerproc.Broker
	for range 3 {
		b, err := brokerproc.New(mountDisk(t))
		require.NoError(t, err)
		b.Timeout = 3 * time.Minute
		nodes = append(nodes, b)
		t.Cleanup(func() { _ = b.Kill() })
	}
	require.NoError(t, nodes[0].Run())
	c := &cluster{Cluster: brokerproc.ClusterOf(t, nodes[0]), t: t, acked: map[string]bool{}}
	c.admin = kadm.NewClient(c.Client())
	c.mustRun("topic", "create", topic, "--partitions", "3")
	client := c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, c.produce(t.Context(), client, topic, 0, 1))
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, 1, -1)
	c.Await("a commit", func(ctx context.Context) error { return c.admin.CommitAllOffsets(ctx, "g", offsets) })
	c.mustRun("cluster", "balance", "cancel")
	c.mustRun("cluster", "balance", "resume")
	c.awaitDiagnosis(healthy, "the cluster has one broker")
	require.NoError(t, nodes[0].Stop())

	commands := guideCommands(t)
	require.Equal(t, []string{"generate", "properties"}, commands[0][:2])
	hosts := strings.NewReplacer("kafka1", network+"1", "kafka2", network+"2", "kafka3", network+"3")
	ports := strings.NewReplacer(":9092", brokerPort, ":9093", controllerPort, ":8080", httpPort)
	c.Seeds = nil
	for i, b := range nodes {
		args := strings.Replace(hosts.Replace(strings.Join(commands[0][2:], " ")), "-id 1", fmt.Sprint("-id ", i+1), 1)
		require.NoError(t, os.Remove(b.PropertiesPath()))
		require.NoError(t, b.Configure(ports.Replace(generateProperties(t, strings.Fields(args)...)),
			"log.dirs="+filepath.Join(b.Dir, "data")))
		b.ID = int32(i + 1)
		b.Addr = fmt.Sprint(network, b.ID, brokerPort)
		c.Seeds = append(c.Seeds, b.Addr)
	}
	require.NoError(t, brokerproc.ForEachConcurrently(nodes, (*brokerproc.Broker).Run))
	c.AwaitUnfenced(nodes...)
	c.awaitDiagnosis("internal topic __consumer_offsets has 1 replica", "if node 1 fails")
	for _, args := range commands[1:] {
		switch args[0] {
		case "server":
		case "doctor":
			c.awaitDiagnosis(healthy, "the cluster survives the loss of any one node", "min.insync.replicas")
		default:
			c.mustRun(args...)
		}
	}

	require.NoError(t, nodes[0].Kill())
	c.Seeds = c.Seeds[1:]
	client = c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for partition := range int32(3) {
		c.Await("a write", func(ctx context.Context) error { return c.produce(ctx, client, topic, partition, 1) })
	}
	c.verifyRecords()
	c.Await("the committed offset", func(ctx context.Context) error {
		fetched, err := kadm.NewClient(client).FetchOffsets(ctx, "g")
		if offset, _ := fetched.Lookup(topic, 0); err == nil && offset.At != 1 {
			err = fmt.Errorf("the offset is %d", offset.At)
		}
		return err
	})
}

// awaitDiagnosis waits until doctor prints the given health and want, but none of unwanted. New
// voters join, and configs reach the brokers, asynchronously. The exit status also depends on the host.
func (c *cluster) awaitDiagnosis(health, want string, unwanted ...string) {
	c.t.Helper()
	c.Await(fmt.Sprintf("a diagnosis with %q and %q, without %q", health, want, unwanted), func(context.Context) error {
		out, _ := c.RunCLI("doctor")
		prints := func(text string) bool { return strings.Contains(out, text) }
		if !prints(health) || !prints(want) || slices.ContainsFunc(unwanted, prints) {
			return fmt.Errorf("doctor prints:\n%s", out)
		}
		return nil
	})
}
