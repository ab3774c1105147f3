package records

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/faults/txncheck/faultproxy"
	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// lossyCluster has two brokers, which the commands reach through proxies that can drop the Produce responses.
type lossyCluster struct {
	*brokerproc.Cluster
	admin *kadm.Client // It bypasses the proxies.
	plan  *faultproxy.Plan
	// untilLoss counts down the Produce requests. At zero, the loss of all responses starts.
	untilLoss, lost atomic.Int32
}

func startLossyCluster(t *testing.T, impl brokerproc.Implementation) *lossyCluster {
	c := &lossyCluster{plan: faultproxy.NewPlan(1, time.Second, faultproxy.Rule{Key: kmsg.Produce, DropResponse: 1})}
	spec := brokerproc.SingleController(impl, 2, "auto.leader.rebalance.enable=false", "min.insync.replicas=1")
	var seeds []string
	for i := range spec.InitialNodes {
		proxy, err := faultproxy.Listen()
		require.NoError(t, err)
		t.Cleanup(proxy.Close)
		backend := brokerproc.MustFreeAddr(t)
		proxy.Serve(faultproxy.Options{
			Backend: backend, Plan: c.plan,
			Log: func(*faultproxy.Request, faultproxy.Fault, time.Time, string) { c.lost.Add(1) },
			Rewrite: func(r kmsg.Request) bool {
				if r.Key() == kmsg.Produce.Int16() && c.untilLoss.Add(-1) == 0 {
					c.plan.SetEnabled(true)
				}
				return false
			},
		})
		spec.InitialNodes[i].Listeners = []brokerproc.Listener{
			{Name: "PROXIED", Protocol: "PLAINTEXT", Addr: backend, Advertised: proxy.Addr},
		}
		seeds = append(seeds, proxy.Addr)
	}
	c.Cluster = brokerproc.StartCluster(t, spec)
	c.admin, c.Seeds = kadm.NewClient(c.Client()), seeds[:1]
	return c
}

// awaitLeader waits until a broker leads all partitions of topics. If it elects, it first makes that the preferred one.
func (c *lossyCluster) awaitLeader(leader int32, elects bool, topics ...string) {
	c.Await(fmt.Sprint("leader ", leader), func(ctx context.Context) error {
		details, err := c.admin.ListTopics(ctx, topics...)
		if err := errors.Join(err, details.Error()); err != nil {
			return err
		}
		var assignments kadm.AlterPartitionAssignmentsReq
		details.EachPartition(func(p kadm.PartitionDetail) {
			if p.Leader != leader {
				assignments.Assign(p.Topic, p.Partition, []int32{leader, 3 - leader})
			}
		})
		if len(assignments) == 0 {
			return nil
		}
		if elects { // The next check shows a failure.
			_, _ = c.admin.AlterPartitionAssignments(ctx, assignments)
			_, _ = c.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, details.TopicsSet())
		}
		return fmt.Errorf("these partitions have other leaders: %v", assignments)
	})
}

// Each fault happens while batches are stored without an acknowledgement. The leader must recognize their repetition.
func TestProduceAndCopyAreExactUnderFaults(t *testing.T) {
	t.Parallel()
	testtier.Require(t, testtier.Release)
	for _, impl := range []brokerproc.Implementation{brokerproc.MiniKafka, brokerproc.ApacheKafka} {
		t.Run(string(impl), func(t *testing.T) {
			t.Parallel()
			if impl == brokerproc.ApacheKafka {
				prereq.Need(t, prereq.Kafka)
			}
			source, c := start(t), startLossyCluster(t, impl)
			count := testtier.Size{CI: 3000, Endurance: 300_000}.Get(t)
			seedOrders(t, source, count)
			c.writeDuring(t, "loss", source, count, func(...string) {})
			c.writeDuring(t, "move", source, count, func(topics ...string) {
				c.awaitLeader(1, true /* elects */, topics...)
			})
			c.writeDuring(t, "kill", source, count, func(topics ...string) {
				require.NoError(t, c.Node(2).Kill())
				c.awaitLeader(1, false /* elects */, topics...)
			})
		})
	}
}

// writeDuring runs produce and copy with new topics that broker 2 leads, and calls fault while both are waiting.
func (c *lossyCluster) writeDuring(
	t *testing.T, name string, source *brokerproc.Cluster, count int, fault func(topics ...string),
) {
	produced, copied := name+"-produced", name+"-copied"
	run(t, c.Cluster, "topic create -p 3 -r 2", produced, copied)
	c.awaitLeader(2, true /* elects */, produced, copied)
	c.Await("the followers", func(ctx context.Context) error { return brokerproc.CheckFullISR(ctx, c.admin) })

	const keys = 50
	var lines []string
	for i := range count {
		lines = append(lines, fmt.Sprintf("%02d:%040d\n", i%keys, i))
	}
	// With small batches, each command needs more requests than pass before the loss.
	const flags = " -X max.request.size=2000 -X delivery.timeout.ms=300000"
	commands := []*exec.Cmd{
		c.CLI(strings.Fields("produce -K : " + produced + flags)...),
		c.CLI(strings.Fields("copy orders --as " + copied + " --from " + source.Addr() + flags)...),
	}
	commands[0].Stdin = strings.NewReader(strings.Join(lines, ""))
	c.lost.Store(0)
	c.untilLoss.Store(12)
	for _, cmd := range commands {
		cmd.Stderr = new(bytes.Buffer)
		require.NoError(t, brokerproc.StartChild(cmd))
	}
	c.Await("lost acknowledgements", func(ctx context.Context) error {
		ends, err := c.admin.ListEndOffsets(ctx, produced, copied)
		for _, topic := range []string{produced, copied} {
			if ends[topic][0].Offset+ends[topic][1].Offset+ends[topic][2].Offset <= 0 || c.lost.Load() < 10 {
				return errors.Join(err, fmt.Errorf("%d are lost, and the offsets are %v", c.lost.Load(), ends))
			}
		}
		return nil
	})
	fault(produced, copied)
	c.plan.SetEnabled(false)
	for _, cmd := range commands {
		require.NoError(t, cmd.Wait(), "%v: %s", cmd.Args, cmd.Stderr)
	}

	const everyPart = `consume -f %p,%o,%T,%k,%S,%h\n`
	require.Equal(t, run(t, source, everyPart, "orders"), run(t, c.Cluster, everyPart, copied), name)
	stored := slices.Collect(strings.Lines(run(t, c.Cluster, `consume -f %k:%s\n`, produced)))
	byKey := func(a, b string) int { return strings.Compare(a[:2], b[:2]) }
	slices.SortStableFunc(stored, byKey)
	slices.SortStableFunc(lines, byKey)
	require.Equal(t, lines, stored, name)
}
