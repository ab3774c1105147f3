package repair

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// faulty is the broker on which a state has its fault. It has a replica of each coordination partition.
const faulty = 5

// state is a row of the matrix.
type state struct {
	name      string
	brokers   int32
	customize func(*brokerproc.NodeSpec)
	// damage injects the fault, and returns when it has settled.
	damage func(*cluster)
	// impossible lists the operations that must fail, until the test has run the remedy that they print.
	impossible []string
}

func states() []state {
	needSpace := []string{"balance", "repair", "decommission", "factor"}
	return []state{
		{name: "healthy", brokers: 5, damage: func(*cluster) {}},
		{name: "dead", brokers: 5, impossible: []string{"balance"}, damage: func(c *cluster) {
			c.stopBrokers(syscall.SIGKILL, faulty)
		}},
		{name: "frozen", brokers: 5, impossible: []string{"balance"}, damage: func(c *cluster) {
			c.stopBrokers(syscall.SIGSTOP, faulty)
		}},
		{name: "two-dead", brokers: 6, impossible: []string{"balance"}, damage: func(c *cluster) {
			c.stopBrokers(syscall.SIGKILL, faulty, 6)
		}},
		{name: "failed-dir", brokers: 5, customize: addSecondDir, damage: (*cluster).failSecondDir},
		{name: "disk-full", brokers: 5, damage: func(c *cluster) {
			c.fillDisks(slices.Repeat([][]int32{{faulty}}, 15), faulty)
			c.awaitOutOfSync(faulty)
		}},
		{name: "all-full", brokers: 3, impossible: needSpace, damage: func(c *cluster) {
			c.fillDisks(rotate(3, 12), 1, 2, 3)
			c.awaitPartitions("resignations", func(p kadm.PartitionDetail) bool { return len(p.ISR) == 1 })
		}},
		{name: "rolling-config", brokers: 5, customize: changeConfigOfLastBrokers, damage: func(*cluster) {}},
	}
}

// rotate returns n replica lists of three consecutive brokers.
func rotate(brokers, n int32) (replicas [][]int32) {
	for i := range n {
		replicas = append(replicas, []int32{i%brokers + 1, (i+1)%brokers + 1, (i+2)%brokers + 1})
	}
	return replicas
}

func (c *cluster) stopBrokers(signal syscall.Signal, ids ...int32) {
	for _, id := range ids {
		require.NoError(c.t, c.Node(id).Signal(signal))
	}
	c.down = ids
	for _, id := range ids {
		c.awaitOutOfSync(id)
	}
}

func (c *cluster) awaitOutOfSync(id int32) {
	c.awaitPartitions("a broker to leave the ISRs", func(p kadm.PartitionDetail) bool {
		return len(p.Replicas) == 1 || !slices.Contains(p.ISR, id)
	})
}

// addSecondDir gives the faulty broker two log directories on one volume.
func addSecondDir(spec *brokerproc.NodeSpec) {
	if spec.ID == faulty {
		spec.LogDirs = append(spec.LogDirs, filepath.Join(filepath.Dir(spec.LogDirs[0]), "b"))
	}
}

func (c *cluster) failSecondDir() {
	dir := c.specs[faulty].LogDirs[1]
	logs, err := filepath.Glob(filepath.Join(dir, "*-[0-9]*"))
	require.NoError(c.t, err)
	require.NotEmpty(c.t, logs)
	require.NoError(c.t, os.Rename(dir, dir+".failed"))
	require.NoError(c.t, os.WriteFile(dir, nil, 0o600))
	c.awaitPartitions("offline replicas", func(p kadm.PartitionDetail) bool {
		failed := slices.Contains(logs, filepath.Join(dir, fmt.Sprintf("%s-%d", p.Topic, p.Partition)))
		return !failed || !slices.Contains(p.ISR, faulty)
	})
}

func changeConfigOfLastBrokers(spec *brokerproc.NodeSpec) {
	if spec.ID > 3 {
		spec.Rack = fmt.Sprint("rack", spec.ID)
		spec.Properties = append(spec.Properties, "offsets.topic.replication.factor=4", "min.insync.replicas=1",
			"log.segment.delete.delay.ms=8000", "log.retention.hours=24", "minikafka.balance.max.disk.percent=70")
	}
}

// operation is a column of the matrix. run returns the output of a failure, or "" once the operation
// is complete.
type operation struct {
	name string
	run  func(*cluster) (failure string)
}

func operations() []operation {
	return []operation{
		{"balance", (*cluster).balance}, {"repair", (*cluster).repair}, {"decommission", (*cluster).decommission},
		{"factor", (*cluster).raiseFactor}, {"apply", (*cluster).apply}, {"autoscale", (*cluster).autoscale},
	}
}

func (c *cluster) tryRun(args ...string) (failure string) {
	if out, status := c.RunCLI(args...); status != 0 {
		return fmt.Sprintf("exit status %d: %s", status, out)
	}
	return ""
}

func (c *cluster) balance() string {
	if len(c.Nodes) == 5 {
		c.growTo(6)
	}
	failure := c.tryRun("cluster", "balance")
	if failure == "" {
		c.awaitPartitions("full replication", isFullyReplicated)
		c.awaitReplicasOn(c.liveBrokers()[len(c.liveBrokers())-1])
	}
	return failure
}

func (c *cluster) awaitReplicasOn(id int32) {
	c.Await("replicas on a new broker", func(ctx context.Context) error {
		time.Sleep(400 * time.Millisecond)
		all, err := c.listPartitions(ctx)
		if !slices.ContainsFunc(all, func(p kadm.PartitionDetail) bool {
			return !strings.HasPrefix(p.Topic, "__") && slices.Contains(p.ISR, id)
		}) {
			return errors.Join(err, fmt.Errorf("broker %d has no data", id))
		}
		return nil
	})
}

func (c *cluster) repair() (failure string) {
	c.mustRun("config", "set", "minikafka.balance.mode=repair")
	canRepair := len(c.Nodes) > 3
	c.Await("repair", func(ctx context.Context) error {
		time.Sleep(time.Second)
		if !canRepair {
			if failure, _ = c.RunCLI("cluster", "health"); !strings.Contains(failure, "add disks or brokers") {
				return errors.New(failure)
			}
			return nil
		}
		return brokerproc.CheckFullISR(ctx, c.admin)
	})
	return failure
}

// decommission removes the brokers that are down, or else the last of the initial brokers.
func (c *cluster) decommission() string {
	ids := c.down
	if len(ids) == 0 {
		ids = []int32{int32(len(c.specs))}
	}
	args := []string{"broker", "decommission"}
	for _, id := range ids {
		args = append(args, fmt.Sprint(id))
	}
	failure := c.tryRun(args...)
	if failure == "" {
		c.awaitPartitions("empty brokers", func(p kadm.PartitionDetail) bool {
			return !slices.ContainsFunc(p.Replicas, func(id int32) bool { return slices.Contains(ids, id) })
		})
	}
	return failure
}

func (c *cluster) raiseFactor() string {
	failure := c.tryRun("topic", "alter", topic, "--replication-factor", "4")
	if failure == "" {
		c.awaitFactor(4)
	}
	return failure
}

func (c *cluster) awaitFactor(factor int) {
	c.awaitPartitions("the replication factor", func(p kadm.PartitionDetail) bool {
		return p.Topic != topic || len(p.Replicas) == factor
	})
}

// apply changes a config and creates a topic. With enough brokers, it also raises a replication factor.
func (c *cluster) apply() string {
	factor := min(len(c.Nodes), 4)
	file := c.writeFile("state.yaml", fmt.Sprintf(`version: 1
topics:
  %s: {partitions: %d, replicationFactor: %d, config: {retention.ms: 30d}}
  created: {partitions: 1, replicationFactor: %d}
`, topic, partitions, factor, len(c.Nodes)))
	failure := c.tryRun("apply", "-f", file)
	if failure == "" {
		c.awaitFactor(factor)
		c.mustRun("diff", "-f", file)
	}
	return failure
}

// autoscale makes the autoscaler add brokers, unless the disks' usage already does.
func (c *cluster) autoscale() string {
	wanted := filepath.Join(c.Dir, "wanted")
	script := fmt.Sprintf("#!/bin/sh\n[ $1 = up ] && echo $2 >%[1]s.tmp && mv %[1]s.tmp %[1]s\n", wanted)
	minimum := len(c.Nodes) + 1
	if len(c.Nodes) == 3 {
		minimum = 3
	}
	defer c.spawn("cluster", "autoscale", "--min", fmt.Sprint(minimum), "--max", "7", "--up-after", "1s",
		"--interval", "2s", "--repair-after", "10s", "--exec", c.writeFile("provision", script))()
	var count int
	c.Await("a call of the provisioner", func(context.Context) error {
		text, err := os.ReadFile(wanted)
		if err == nil {
			count, err = strconv.Atoi(strings.TrimSpace(string(text)))
		}
		return err
	})
	require.Greater(c.t, count, len(c.Nodes))
	// Repair does not wait for the new brokers, so the moves before and after them have separate minimums.
	c.awaitStablePlacement()
	c.addGainsToMinimum()
	c.growTo(count)
	c.awaitReplicasOn(int32(count))
	c.awaitPartitions("full replication", isFullyReplicated)
	c.awaitStablePlacement()
	return ""
}

// runRemedy applies the remedy that the output of a failed operation names.
func (c *cluster) runRemedy(failure string) {
	switch lower := strings.ToLower(failure); {
	case strings.Contains(failure, "is fenced") && strings.Contains(failure, "minikafka broker decommission"):
		require.Empty(c.t, c.decommission())
	case strings.Contains(lower, "add a broker") || strings.Contains(lower, "add disks or brokers"):
		c.growTo(len(c.Nodes) + 3)
	default:
		c.t.Fatalf("the failure names no remedy:\n%s", failure)
	}
}

// awaitStablePlacement waits until no replica list has changed for several idle rounds of the balancer.
func (c *cluster) awaitStablePlacement() {
	var previous string
	var since time.Time
	c.Await("the balancer to stop moving replicas", func(ctx context.Context) error {
		time.Sleep(400 * time.Millisecond)
		all, err := c.listPartitions(ctx)
		var placement strings.Builder
		for _, p := range all {
			fmt.Fprint(&placement, p.Replicas)
		}
		if err != nil || placement.String() != previous {
			previous = placement.String()
			since = time.Now()
		}
		if time.Since(since) < 15*time.Second { // Longer than minikafka.balance.repair.after.ms.
			return errors.Join(err, errors.New("the placement changed recently"))
		}
		return nil
	})
}

// TestMatrix runs each operation in each state.
func TestMatrix(t *testing.T) {
	prereq.Need(t, prereq.Root)
	ciCells := []string{"all-full/balance", "all-full/apply"}
	// These have each state and each operation at least once.
	releaseCells := []string{
		"healthy/balance", "dead/decommission", "frozen/repair", "two-dead/autoscale", "failed-dir/factor",
		"disk-full/apply", "all-full/repair", "rolling-config/decommission",
	}
	for _, s := range states() {
		for _, op := range operations() {
			name := s.name + "/" + op.name
			lowest := testtier.Endurance
			if slices.Contains(releaseCells, name) {
				lowest = testtier.Release
			}
			if !slices.Contains(ciCells, name) && !testtier.IncludesCell(t, lowest) {
				continue
			}
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				runCell(t, s, op)
			})
		}
	}
}

// prepare returns a cluster with data in the given state.
func prepare(t *testing.T, s state) *cluster {
	c := startCluster(t, s.brokers, s.customize)
	c.createTopic(topic, rotate(s.brokers, partitions))
	client := c.Client()
	for i := range int32(partitions * partitionSize / recordBytes) {
		require.NoError(t, c.produce(t.Context(), client, topic, i%partitions, recordBytes))
	}
	client.Close()
	c.placeCoordination(s.brokers, s.brokers-1, 1)
	s.damage(c)
	return c
}

func runCell(t *testing.T, s state, op operation) {
	c := prepare(t, s)
	stopProbes := c.startProbes()
	c.stored = c.storedBytes()
	replicated := c.replicatedBytes()

	start := time.Now()
	failure := op.run(c)
	if slices.Contains(s.impossible, op.name) {
		require.NotEmpty(t, failure, "the operation is impossible")
		if testtier.JudgesSpeed() {
			require.Less(t, time.Since(start), time.Minute, failure)
		}
		c.runRemedy(failure)
		failure = op.run(c)
	}
	require.Empty(t, failure)
	duration := time.Since(start)

	moved := c.replicatedBytes() - replicated
	c.addGainsToMinimum()

	c.mustRun("config", "set", "minikafka.balance.mode=full")
	c.awaitStablePlacement()
	probed, longest := stopProbes()
	c.verifyRecords()
	t.Logf("RESULT %s: took %.0fs, moved %.1f MB for a minimum of %.1f MB, longest write to %d partitions %.1fs",
		t.Name(), duration.Seconds(), moved/1e6, c.minimum/1e6, probed, longest.Seconds())
	maxWrite := probeTimeout
	if testtier.JudgesSpeed() {
		maxWrite = 10 * time.Second
	}
	require.Less(t, longest, maxWrite, "a writable partition became unwritable")
	if testtier.AtLeast(t, testtier.Release) {
		// The probes' records and the journal are replicated too, and a partition cannot be split.
		require.LessOrEqual(t, moved, 1.2*c.minimum+partitionSize)
	}
}
