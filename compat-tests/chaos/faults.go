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

	"minikafka/compat-tests/brokerproc"
)

// nemesis has one thing after the other go wrong.
type nemesis struct {
	*cluster
	rng  *rand.Rand
	seen map[string]int // faults by their names
}

// fault does something to a node, and leaves it running and connected.
type fault struct {
	name string
	do   func(*nemesis, *node) error
	// unsynced: what the node wrote and did not sync is lost. Replicas make up for one such fault at a time, so all have to be in
	// sync before and after it.
	unsynced bool
}

var faults = []fault{
	{name: "kill -9", do: func(n *nemesis, x *node) error {
		if err := x.Kill(); err != nil {
			return err
		}
		n.pause(3 * time.Second)
		return x.Run()
	}},
	{name: "clean restart", do: func(n *nemesis, x *node) error {
		if err := x.Stop(); err != nil {
			return err
		}
		n.pause(time.Second)
		return x.Run()
	}},
	{name: "kill -9 of all", do: func(n *nemesis, _ *node) error {
		if err := n.Kill(); err != nil {
			return err
		}
		n.pause(time.Second)
		return n.Run()
	}},
	{name: "SIGSTOP", do: func(n *nemesis, x *node) error {
		if err := syscall.Kill(x.Pid(), syscall.SIGSTOP); err != nil {
			return err
		}
		n.pause(10 * time.Second)
		return syscall.Kill(x.Pid(), syscall.SIGCONT)
	}},
	{name: "power failure", unsynced: true, do: func(n *nemesis, x *node) error { // of min.insync.replicas - 1 nodes
		others := n.others(x)
		n.rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
		return n.blackOut(5*time.Second, append(others[:n.replicas-3], x))
	}},
	{name: powerOfAll, do: func(n *nemesis, _ *node) error { return n.blackOut(0, n.nodes) }},
	{name: "cable out", do: func(n *nemesis, x *node) error {
		if err := x.plug(false); err != nil {
			return err
		}
		n.pause(10 * time.Second)
		return x.plug(true)
	}},
	{name: "cut off from the other nodes", do: func(n *nemesis, x *node) error { // clients still reach it
		return n.cut(func() error {
			for _, other := range n.others(x) {
				if err := errors.Join(x.deaf(other), other.deaf(x)); err != nil {
					return err
				}
			}
			return nil
		})
	}},
	{name: "leader alone", do: func(n *nemesis, x *node) error { // it keeps its session, and its followers do not reach it
		return n.cut(func() error { return x.deafAt(brokerPort, n.others(x)...) })
	}},
	{name: "active controller alone", do: func(n *nemesis, _ *node) error { // records still go everywhere
		quorum := n.quorum()
		if quorum == nil || quorum.LeaderID < 0 {
			return errNotNow
		}
		x := n.nodes[quorum.LeaderID-1]
		return n.cut(func() error {
			for _, other := range n.others(x) {
				if err := errors.Join(x.deafAt(controllerPort, other), other.deafAt(controllerPort, x)); err != nil {
					return err
				}
			}
			return nil
		})
	}},
	{name: "deaf to the other nodes", do: func(n *nemesis, x *node) error {
		return n.cut(func() error { return x.deaf(n.others(x)...) })
	}},
	{name: "not heard by the other nodes", do: func(n *nemesis, x *node) error {
		return n.cut(func() error {
			for _, other := range n.others(x) {
				if err := other.deaf(x); err != nil {
					return err
				}
			}
			return nil
		})
	}},
	{name: "two nodes apart", do: func(n *nemesis, x *node) error {
		other := n.others(x)[n.rng.IntN(len(n.nodes)-1)]
		return n.cut(func() error { return errors.Join(x.deaf(other), other.deaf(x)) })
	}},
	{name: "disk stands still", do: func(n *nemesis, x *node) error {
		resume := x.disk.Stall()
		n.pause(8 * time.Second)
		resume()
		return nil
	}},
	{name: "disk full", do: func(n *nemesis, x *node) error {
		free, err := x.disk.Fill()
		if err != nil {
			return err
		}
		n.pause(5 * time.Second)
		if err := free(); err != nil {
			return err
		}
		if x.Running() { // a directory that failed is offline until the next start
			if err := x.Stop(); err != nil {
				return err
			}
		}
		return x.Run()
	}},
	{name: "disk is slow", do: func(n *nemesis, x *node) error {
		for range 20 {
			resume := x.disk.Stall()
			n.pause(500 * time.Millisecond)
			resume()
			n.pause(200 * time.Millisecond)
		}
		return nil
	}},
	{name: "syncs fail", do: func(n *nemesis, x *node) error {
		strace := exec.Command("strace", "-f", "-p", strconv.Itoa(x.Pid()), "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:error=EIO")
		if err := brokerproc.StartBound(strace); err != nil {
			return err
		}
		n.pause(5 * time.Second)
		err := strace.Process.Kill() // after a SIGINT it waits for a process that ended for ever
		_ = strace.Wait()
		return errors.Join(err, x.Stop(), x.Run()) // it may have ended by itself: what is on its disk is not known any more
	}},
	{name: "clean restart of one after the other", do: func(n *nemesis, _ *node) error {
		for _, x := range n.nodes {
			if err := errors.Join(x.Stop(), x.Run()); err != nil {
				return err
			}
		}
		return nil
	}},
	{name: clockAhead, do: func(n *nemesis, x *node) error { // until its next start
		resp, err := http.Post("http://"+x.ip+":8080/clock", "application/json", strings.NewReader(fmt.Sprintf(`{"advanceMs":%d}`, n.rng.IntN(3_600_000))))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return errors.New(resp.Status)
		}
		return nil
	}},
	{name: "a controller votes no more, and joins again", do: (*nemesis).unseat},
	{name: "replicas elsewhere, or in another order", do: func(n *nemesis, _ *node) error {
		if !n.assign(3, nil) {
			return errNotNow
		}
		return nil
	}},
	{name: "replicas taken away, and given back", do: func(n *nemesis, x *node) error {
		n.assign(1, x)
		n.pause(5 * time.Second)
		for began := time.Now(); !n.assign(1, nil) && time.Since(began) < n.wholeWithin; {
			time.Sleep(100 * time.Millisecond)
		}
		return nil
	}},
}

const (
	clockAhead = "clock ahead"          // Apache Kafka has nothing for it
	powerOfAll = "power failure of all" // only what was synced is left
)

// errNotNow is no fault: the cluster has refused it, or did not answer.
var errNotNow = errors.New("not now")

// blackOut cuts the power of nodes at once, for up to so long.
func (n *nemesis) blackOut(most time.Duration, nodes []*node) error {
	dark := &cluster{nodes: nodes}
	if err := dark.each(func(x *node) error { return errors.Join(x.plug(false), x.disk.CutPower(), x.Kill()) }); err != nil {
		return err
	}
	for _, x := range nodes {
		x.disk.Remount()
	}
	n.pause(most)
	return dark.each(func(x *node) error { return errors.Join(x.plug(true), x.Run()) })
}

func (n *nemesis) others(x *node) []*node {
	return slices.DeleteFunc(slices.Clone(n.nodes), func(other *node) bool { return other == x })
}

// pause takes up to most; short pauses are more frequent than long ones.
func (n *nemesis) pause(most time.Duration) {
	time.Sleep(time.Duration(n.rng.Float64() * n.rng.Float64() * float64(most)))
}

// cut has nodes not hear each other for a while.
func (n *nemesis) cut(deafen func() error) error {
	if err := deafen(); err != nil {
		return err
	}
	n.pause(15 * time.Second)
	return n.each((*node).hear)
}

// quorum is what the active controller says of it; nil: nobody answers now.
func (n *nemesis) quorum() *kmsg.DescribeQuorumResponseTopicPartition {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	resp, err := req.RequestWith(ctx, n.client)
	if err != nil || resp.ErrorCode != 0 || len(resp.Topics) == 0 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		return nil
	}
	return &resp.Topics[0].Partitions[0]
}

// unseat has the controllers remove one of them.
func (n *nemesis) unseat(x *node) error {
	quorum := n.quorum()
	if quorum == nil {
		return errNotNow
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	for _, v := range quorum.CurrentVoters {
		if v.ReplicaID == int32(x.id) {
			remove := kmsg.NewPtrRemoveRaftVoterRequest()
			remove.VoterID, remove.VoterDirectoryID = v.ReplicaID, v.ReplicaDirectoryID
			if resp, err := remove.RequestWith(ctx, n.client); err == nil && resp.ErrorCode == 0 {
				return nil
			}
		}
	}
	return errNotNow
}

// assign gives one partition of so many other replicas, none of them on a node that is to have none, and has the first of them lead. false: it
// does not work out now.
func (n *nemesis) assign(one int, none *node) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	topics, err := n.admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return false
	}
	var ids []int32
	for _, x := range n.nodes {
		if x != none {
			ids = append(ids, int32(x.id))
		}
	}
	var move kadm.AlterPartitionAssignmentsReq
	var lead kadm.TopicsSet
	for name, topic := range topics {
		for _, p := range topic.Partitions {
			if n.rng.IntN(one) == 0 {
				n.rng.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
				move.Assign(name, p.Partition, slices.Clone(ids[:min(len(ids), n.replicas)]))
				lead.Add(name, p.Partition)
			}
		}
	}
	answers, err := n.admin.AlterPartitionAssignments(ctx, move)
	if err == nil {
		_, _ = n.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, lead)
	}
	return err == nil && answers.Error() == nil
}

// run has things go wrong until the context ends, and returns when the cluster is whole again.
func (n *nemesis) run(ctx context.Context) error {
	started := time.Now()
	for ctx.Err() == nil {
		f, x := faults[n.rng.IntN(len(faults))], n.nodes[n.rng.IntN(len(n.nodes))]
		if f.unsynced {
			if err := n.whole(context.WithoutCancel(ctx)); err != nil {
				return err
			}
		}
		n.log("%7.1f s: node %d: %s", time.Since(started).Seconds(), x.id, f.name)
		if err := f.do(n, x); err == nil {
			n.seen[f.name]++
		} else if !errors.Is(err, errNotNow) {
			return fmt.Errorf("%s of node %d: %w", f.name, x.id, err)
		}
		if !n.Running() {
			return fmt.Errorf("a node ended by itself after: %s of node %d", f.name, x.id)
		}
		if f.unsynced || n.rng.IntN(2) == 0 {
			if err := n.whole(context.WithoutCancel(ctx)); err != nil {
				return err
			}
		}
		n.pause(4 * time.Second)
	}
	return n.whole(context.WithoutCancel(ctx))
}
