package killtest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/compat-tests/harness/loopdisk"
)

// A cluster of a release that did not sync by default loses power, and returns with the binary under test. Such a
// cluster may lose records that no disk has, but none that one replica still has.
//
// Only the last node has written back the latest records, and it returns after the others have formed a quorum. Their
// short logs must not be elected, although the new default config says that they sync.
func TestUpgradeAfterPowerLossKeepsWhatAnyReplicaHas(t *testing.T) {
	released := brokerproc.BinaryOf(t, "fdf08c99")
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	u := startUpgradeTest(t, released)
	const complete = 2 // The index of the node that keeps all records.
	u.produce()
	u.writeBack(u.disks...)
	u.produce()
	u.writeBack(u.disks[complete])
	u.failPower()
	for node := range complete {
		require.Less(t, u.storedBytes(node), u.storedBytes(complete), "test is vacuous: disk %d lost nothing", node)
	}

	for _, b := range u.cluster.Nodes {
		b.Binary = ""
	}
	short := u.cluster.Nodes[:complete]
	require.NoError(t, brokerproc.ForEachConcurrently(short, (*brokerproc.Broker).Run))
	u.cluster.AwaitUnfenced(short...)
	time.Sleep(2 * time.Second) // This gives the controller the time for a wrong election.
	u.startAndVerify()

	// From now on, an acknowledged record needs no writeback.
	u.produce()
	u.failPower()
	u.startAndVerify()
}

const (
	// upgradePartitions is large enough that each node leads several partitions.
	upgradePartitions = 12
	// upgradeRecords is the number of records that one call of produce adds to each partition.
	upgradeRecords = 100
)

// upgradeTest is a cluster of three nodes, each with its own disk and a replica of every partition.
type upgradeTest struct {
	t       *testing.T
	cluster *brokerproc.Cluster
	disks   loopdisk.Set
	acked   int // The records in each partition. The key of a record is its index.
}

func startUpgradeTest(t *testing.T, binary string) *upgradeTest {
	u := &upgradeTest{t: t, disks: loopdisk.NewSet(t, 3, 1024)}
	spec := brokerproc.CombinedNodes(brokerproc.MiniKafka, len(u.disks), "min.insync.replicas=2")
	for i := range spec.InitialNodes {
		spec.InitialNodes[i].Binary = binary
		spec.InitialNodes[i].LogDirs = []string{u.dataDir(i)}
	}
	u.cluster = brokerproc.StartCluster(t, spec)
	_, err := kadm.NewClient(u.cluster.Client()).CreateTopic(t.Context(), upgradePartitions, 3, nil, topic)
	require.NoError(t, err)
	return u
}

func (u *upgradeTest) dataDir(node int) string { return filepath.Join(u.disks[node].Dir, "data") }

// produce returns when every node has the new records in its page cache.
func (u *upgradeTest) produce() {
	var records []*kgo.Record
	for range upgradeRecords {
		for partition := range int32(upgradePartitions) {
			key, value := []byte(strconv.Itoa(u.acked)), make([]byte, 200)
			records = append(records, &kgo.Record{Topic: topic, Partition: partition, Key: key, Value: value})
		}
		u.acked++
	}
	client := u.cluster.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	ctx, cancel := context.WithTimeout(u.t.Context(), hangTimeout)
	defer cancel()
	require.NoError(u.t, client.ProduceSync(ctx, records...).FirstErr())
	u.awaitFullISR(client)
}

func (u *upgradeTest) awaitFullISR(client *kgo.Client) {
	admin := kadm.NewClient(client)
	u.cluster.Await("full ISRs", func(ctx context.Context) error { return brokerproc.CheckFullISR(ctx, admin) })
}

// writeBack simulates the kernel's writeback.
func (u *upgradeTest) writeBack(disks ...*loopdisk.Disk) {
	for _, disk := range disks {
		require.NoError(u.t, exec.Command("sync", "-f", disk.Dir).Run())
	}
}

func (u *upgradeTest) failPower() {
	require.NoError(u.t, u.cluster.CutPower(u.disks))
	u.disks.Remount()
}

// storedBytes returns the size of the topic's segments on a node.
func (u *upgradeTest) storedBytes(node int) (total int64) {
	segments, err := filepath.Glob(filepath.Join(u.dataDir(node), topic+"-*", "*.log"))
	require.NoError(u.t, err)
	for _, path := range segments {
		info, err := os.Stat(path)
		require.NoError(u.t, err)
		total += info.Size()
	}
	return total
}

// startAndVerify starts the stopped nodes, and checks that each partition has the acknowledged records in order.
func (u *upgradeTest) startAndVerify() {
	require.NoError(u.t, u.cluster.Run())
	client := u.cluster.Client(kgo.ConsumeTopics(topic))
	defer client.Close()
	u.awaitFullISR(client)
	var counts [upgradePartitions]int
	u.cluster.Await("the acknowledged records", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			require.Equal(u.t, strconv.Itoa(counts[r.Partition]), string(r.Key), "partition %d", r.Partition)
			counts[r.Partition]++
		})
		for _, count := range counts {
			if count != u.acked {
				return fmt.Errorf("the partitions have %v records, want %d each", counts, u.acked)
			}
		}
		return nil
	})
}
