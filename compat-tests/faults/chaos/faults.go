package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

// faultInjector injects random faults sequentially, like a Jepsen nemesis.
type faultInjector struct {
	*cluster
	monitor     *availabilityMonitor
	rng         *rand.Rand
	faultCounts map[string]int // faultCounts counts the injected faults by fault name.
	// killBalancer makes the supervisor kill and restart the balancer.
	killBalancer chan struct{}
}

// fault is a named failure. Its inject function returns with all nodes running and connected.
type fault struct {
	name   string
	inject func(*faultInjector, *node) error
	// losesUnsynced is true if the fault discards unsynced writes. Replication tolerates only one
	// such fault at a time, so the ISR must be full before and after it.
	losesUnsynced bool
	// needsHealthyCluster is true if the health check must pass before and after the fault.
	needsHealthyCluster bool
}

var faults = []fault{
	{name: "kill -9", inject: func(n *faultInjector, x *node) error {
		if err := x.Kill(); err != nil {
			return err
		}
		n.sleepUpTo(3 * time.Second)
		return x.Run()
	}},
	{name: "clean restart", inject: func(n *faultInjector, x *node) error {
		if err := x.Stop(); err != nil {
			return err
		}
		n.sleepUpTo(time.Second)
		return x.Run()
	}},
	{name: "kill -9 of all nodes", inject: func(n *faultInjector, _ *node) error {
		if err := n.Kill(); err != nil {
			return err
		}
		n.sleepUpTo(time.Second)
		return n.Run()
	}},
	{name: "SIGSTOP", inject: func(n *faultInjector, x *node) error {
		if err := syscall.Kill(x.Pid(), syscall.SIGSTOP); err != nil {
			return err
		}
		n.sleepUpTo(10 * time.Second)
		return syscall.Kill(x.Pid(), syscall.SIGCONT)
	}},
	// This fault cuts power to min.insync.replicas - 1 nodes, so every acknowledged record survives
	// on at least one replica.
	{name: "power failure", losesUnsynced: true, inject: func(n *faultInjector, x *node) error {
		others := n.otherNodes(x)
		n.rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
		return n.cutPower(5*time.Second, append(others[:n.replicas-3], x))
	}},
	{name: clusterPowerLossFault, inject: func(n *faultInjector, _ *node) error { return n.cutPower(0, n.nodes) }},
	{name: "network link down", inject: func(n *faultInjector, x *node) error {
		if err := x.setLinkUp(false); err != nil {
			return err
		}
		n.sleepUpTo(10 * time.Second)
		return x.setLinkUp(true)
	}},
	// This fault blocks only traffic between nodes. Clients can still reach the isolated node.
	{name: "partitioned from other nodes", inject: func(n *faultInjector, x *node) error {
		return n.partitionNetwork(func() error {
			for _, other := range n.otherNodes(x) {
				if err := errors.Join(x.dropInbound(other), other.dropInbound(x)); err != nil {
					return err
				}
			}
			return nil
		})
	}},
	// The broker keeps its controller session, but followers cannot fetch from it.
	{name: "leader isolated from followers", inject: func(n *faultInjector, x *node) error {
		return n.partitionNetwork(func() error { return x.dropInboundOnPort(brokerPort, n.otherNodes(x)...) })
	}},
	// This fault blocks only the controller port, so partition replication continues.
	{name: "active controller isolated", inject: func(n *faultInjector, _ *node) error {
		quorum := n.describeQuorum()
		if quorum == nil || quorum.LeaderID < 0 {
			return errFaultSkipped
		}
		x := n.nodes[quorum.LeaderID-1]
		return n.partitionNetwork(func() error {
			for _, other := range n.otherNodes(x) {
				if err := errors.Join(
					x.dropInboundOnPort(controllerPort, other), other.dropInboundOnPort(controllerPort, x),
				); err != nil {
					return err
				}
			}
			return nil
		})
	}},
	{name: "packets from other nodes dropped", inject: func(n *faultInjector, x *node) error {
		return n.partitionNetwork(func() error { return x.dropInbound(n.otherNodes(x)...) })
	}},
	{name: "packets to other nodes dropped", inject: func(n *faultInjector, x *node) error {
		return n.partitionNetwork(func() error {
			for _, other := range n.otherNodes(x) {
				if err := other.dropInbound(x); err != nil {
					return err
				}
			}
			return nil
		})
	}},
	{name: "partition between two nodes", inject: func(n *faultInjector, x *node) error {
		other := n.otherNodes(x)[n.rng.IntN(len(n.nodes)-1)]
		return n.partitionNetwork(func() error { return errors.Join(x.dropInbound(other), other.dropInbound(x)) })
	}},
	{name: "disk stall", inject: func(n *faultInjector, x *node) error {
		resume := x.disk.Stall()
		n.sleepUpTo(8 * time.Second)
		resume()
		return nil
	}},
	{name: "disk full", inject: func(n *faultInjector, x *node) error {
		free, err := x.disk.Fill()
		if err != nil {
			return err
		}
		n.sleepUpTo(5 * time.Second)
		if err := free(); err != nil {
			return err
		}
		if x.Running() { // A failed log directory stays offline until restart.
			if err := x.Stop(); err != nil {
				return err
			}
		}
		return x.Run()
	}},
	{name: "slow disk", inject: func(n *faultInjector, x *node) error {
		for range 20 {
			resume := x.disk.Stall()
			n.sleepUpTo(500 * time.Millisecond)
			resume()
			n.sleepUpTo(200 * time.Millisecond)
		}
		return nil
	}},
	{name: "fsync errors", inject: func(n *faultInjector, x *node) error {
		strace := exec.Command("strace", "-f", "-p", strconv.Itoa(x.Pid()), "-o", "/dev/null", "-e",
			"trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:error=EIO")
		if err := brokerproc.StartChild(strace); err != nil {
			return err
		}
		n.sleepUpTo(5 * time.Second)
		err := strace.Process.Kill() // After SIGINT, strace hangs if the traced process has exited.
		_ = strace.Wait()
		// The node may already have exited, because a failed fsync leaves the disk state unknown.
		return errors.Join(err, x.Stop(), x.Run())
	}},
	{name: "rolling clean restart", inject: func(n *faultInjector, _ *node) error {
		for _, x := range n.nodes {
			if err := errors.Join(x.Stop(), x.Run()); err != nil {
				return err
			}
		}
		return nil
	}},
	// The clock skew lasts until the node restarts.
	{name: clockSkewFault, inject: func(n *faultInjector, x *node) error {
		x.skewedAt = time.Now()
		resp, err := http.Post("http://"+x.ip+":8080/clock", "application/json",
			strings.NewReader(fmt.Sprintf(`{"advanceMs":%d}`, n.rng.IntN(3_600_000))))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return errors.New(resp.Status)
		}
		return nil
	}},
	{name: "voter removal and rejoin", inject: (*faultInjector).removeVoter},
	{name: "partition reassignment", inject: func(n *faultInjector, _ *node) error {
		if n.reassignPartitions(3, nil) != nil {
			return errFaultSkipped
		}
		return nil
	}},
	{name: "broker drain and refill", inject: (*faultInjector).drainAndRefill},
}

const (
	// clockSkewFault names the fault that advances a node's clock. It uses Mini Kafka's HTTP test
	// API, so it cannot run against Apache Kafka.
	clockSkewFault        = "clock skew"
	clusterPowerLossFault = "power failure of all nodes" // Only fsynced data survives this fault.
)

// errFaultSkipped means that a fault was not injected, because the cluster rejected the request or
// did not respond.
var errFaultSkipped = errors.New("fault skipped")

// cutPower simulates simultaneous power loss on nodes and restarts them after at most maxDuration.
func (n *faultInjector) cutPower(maxDuration time.Duration, nodes []*node) error {
	err := brokerproc.ForEachConcurrently(nodes, func(x *node) error {
		return errors.Join(x.setLinkUp(false), x.disk.CutPower(), x.Kill())
	})
	if err != nil {
		return err
	}
	for _, x := range nodes {
		x.disk.Remount()
	}
	n.sleepUpTo(maxDuration)
	return brokerproc.ForEachConcurrently(nodes, func(x *node) error { return errors.Join(x.setLinkUp(true), x.Run()) })
}

func (n *faultInjector) otherNodes(x *node) []*node {
	return slices.DeleteFunc(slices.Clone(n.nodes), func(other *node) bool { return other == x })
}

// sleepUpTo sleeps for a random time up to maxDuration, biased toward short times.
func (n *faultInjector) sleepUpTo(maxDuration time.Duration) {
	time.Sleep(time.Duration(n.rng.Float64() * n.rng.Float64() * float64(maxDuration)))
}

// partitionNetwork calls addDropRules, sleeps for a random time and then heals the network.
func (n *faultInjector) partitionNetwork(addDropRules func() error) error {
	if err := addDropRules(); err != nil {
		return err
	}
	n.sleepUpTo(15 * time.Second)
	return brokerproc.ForEachConcurrently(n.nodes, (*node).clearDropRules)
}

// describeQuorum returns the state of the metadata quorum, or nil if DescribeQuorum fails.
func (n *faultInjector) describeQuorum() *kmsg.DescribeQuorumResponseTopicPartition {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic:      "__cluster_metadata",
		Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
	}}
	resp, err := req.RequestWith(ctx, n.client)
	if err != nil || resp.ErrorCode != 0 || len(resp.Topics) == 0 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		return nil
	}
	return &resp.Topics[0].Partitions[0]
}

// removeVoter removes x from the voter set. With auto-join enabled, it rejoins by itself.
func (n *faultInjector) removeVoter(x *node) error {
	quorum := n.describeQuorum()
	if quorum == nil {
		return errFaultSkipped
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	for _, v := range quorum.CurrentVoters {
		if v.ReplicaID == int32(x.id) {
			remove := kmsg.NewPtrRemoveRaftVoterRequest()
			remove.VoterID = v.ReplicaID
			remove.VoterDirectoryID = v.ReplicaDirectoryID
			if resp, err := remove.RequestWith(ctx, n.client); err == nil && resp.ErrorCode == 0 {
				return nil
			}
		}
	}
	return errFaultSkipped
}

// drainAndRefill moves all replicas off x, and then reassigns the partitions among all nodes. It only logs a
// failure, because the cluster may not have recovered from the previous fault.
func (n *faultInjector) drainAndRefill(x *node) error {
	// A drain that fails may still have moved some partitions, so the refill follows in any case.
	if err := n.reassignPartitions(1, x); err != nil {
		n.log("failed to drain node %d: %v", x.id, err)
	}
	n.sleepUpTo(5 * time.Second)
	for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		err := n.reassignPartitions(1, nil)
		if err == nil {
			return nil
		}
		if time.Since(start) >= n.recoveryTimeout {
			n.log("failed to refill node %d within %v; partitions may have fewer than %d replicas: %v",
				x.id, n.recoveryTimeout, n.replicas, err)
			return nil
		}
	}
}

// reassignPartitions moves each partition, with probability 1/oneIn, to random nodes other than
// excluded, and elects the preferred leaders. It returns nil if the reassignment was accepted.
func (n *faultInjector) reassignPartitions(oneIn int, excluded *node) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	topics, err := n.admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return err
	}
	var ids []int32
	for _, x := range n.nodes {
		if x != excluded {
			ids = append(ids, int32(x.id))
		}
	}
	var reassignment kadm.AlterPartitionAssignmentsReq
	var toElect kadm.TopicsSet
	for name, topic := range topics {
		for _, p := range topic.Partitions {
			if n.rng.IntN(oneIn) == 0 {
				n.rng.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
				reassignment.Assign(name, p.Partition, slices.Clone(ids[:min(len(ids), n.replicas)]))
				toElect.Add(name, p.Partition)
			}
		}
	}
	resps, err := n.admin.AlterPartitionAssignments(ctx, reassignment)
	if err != nil {
		return err
	}
	_, _ = n.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, toElect)
	return resps.Error()
}

// run injects faults until ctx is done, then waits until all replicas are in sync.
func (n *faultInjector) run(ctx context.Context) error {
	started := time.Now()
	for ctx.Err() == nil {
		f := faults[n.rng.IntN(len(faults))]
		x := n.nodes[n.rng.IntN(len(n.nodes))]
		awaitRecovery := n.awaitFullISR
		if f.needsHealthyCluster {
			awaitRecovery = n.restoreHealth
		}
		exclusive := f.losesUnsynced || f.needsHealthyCluster
		if exclusive {
			if err := awaitRecovery(context.WithoutCancel(ctx)); err != nil {
				return err
			}
		}
		n.log("%7.1f s: node %d: %s", time.Since(started).Seconds(), x.id, f.name)
		if err := f.inject(n, x); err == nil {
			n.faultCounts[f.name]++
		} else if !errors.Is(err, errFaultSkipped) {
			return fmt.Errorf("injecting %q on node %d: %w", f.name, x.id, err)
		}
		if !n.Running() {
			return fmt.Errorf("a node exited unexpectedly after fault %q on node %d", f.name, x.id)
		}
		if exclusive || n.rng.IntN(2) == 0 {
			if err := awaitRecovery(context.WithoutCancel(ctx)); err != nil {
				return err
			}
		}
		n.sleepUpTo(4 * time.Second)
	}
	return n.awaitFullISR(context.WithoutCancel(ctx))
}
