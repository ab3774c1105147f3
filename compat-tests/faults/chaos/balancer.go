package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

// withBalancer returns a function that runs injectFaults while `minikafka cluster balance --watch`
// undoes the imbalance that the faults cause. It fails if the balancer leaves a throttle behind.
func (n *faultInjector) withBalancer(injectFaults func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		output, err := os.Create(filepath.Join(n.scratchDir, "balancer.log"))
		if err != nil {
			return err
		}
		defer output.Close()
		n.killBalancer = make(chan struct{})
		superviseCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
		stopped := make(chan error)
		go func() { stopped <- n.superviseBalancer(superviseCtx, output) }()
		if err = injectFaults(ctx); err == nil {
			err = n.awaitIdleBalancer(superviseCtx)
		}
		stop()
		text, readErr := os.ReadFile(output.Name())
		n.log("the balancer acquired its lock %d times and started %d moves", strings.Count(string(text), "acquired"),
			strings.Count(string(text), "started move"))
		if err != nil {
			n.log("end of the balancer's log:\n%s", text[max(0, len(text)-4000):])
		}
		return errors.Join(err, readErr, <-stopped)
	}
}

// superviseBalancer restarts the balancer whenever it exits or n.killBalancer receives.
func (n *faultInjector) superviseBalancer(ctx context.Context, output *os.File) error {
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		cmd := exec.Command(
			n.binary, "cluster", "balance", "--watch", "--rate", "10MB", "--min-bytes", "1MB", "--bootstrap-server",
			n.Addr(),
		)
		cmd.Stdout, cmd.Stderr = output, output
		if err := brokerproc.StartChild(cmd); err != nil {
			return err
		}
		exited := make(chan struct{})
		go func() { _ = cmd.Wait(); close(exited) }()
		select {
		case <-ctx.Done():
		case <-n.killBalancer:
		case <-exited: // No broker was reachable at its start.
		}
		_ = cmd.Process.Kill()
		<-exited
	}
	return nil
}

// awaitIdleBalancer pauses balancing and waits until no move or throttle is left.
func (n *faultInjector) awaitIdleBalancer(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*n.recoveryTimeout)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		out, pauseErr := exec.CommandContext(
			ctx, n.binary, "cluster", "balance", "pause", "--bootstrap-server", n.Addr(),
		).CombinedOutput()
		if pauseErr != nil {
			err = fmt.Errorf("failed to pause the balancer: %w: %s", pauseErr, out)
		} else if err = n.checkNoThrottles(ctx); err == nil {
			return n.awaitFullISR(ctx)
		}
	}
	return err
}

func (n *faultInjector) checkNoThrottles(ctx context.Context) error {
	topics, err := n.admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return err
	}
	topicConfigs, topicErr := n.admin.DescribeTopicConfigs(ctx, topics.Names()...)
	defaults, err := n.admin.DescribeBrokerConfigs(ctx)
	for _, resource := range slices.Concat(topicConfigs, defaults) {
		for _, c := range resource.Configs {
			if strings.Contains(c.Key, "throttled") && strings.HasPrefix(c.Source.String(), "DYNAMIC") {
				return fmt.Errorf("the balancer left %s=%s on %q", c.Key, c.MaybeValue(), resource.Name)
			}
		}
	}
	return errors.Join(topicErr, err)
}

// interruptBalancer removes all replicas from x, waits until the balancer copies one back, and kills
// both. It then restores the replication factor, which replaces the balancer's running moves.
func (n *faultInjector) interruptBalancer(x *node) error {
	_ = n.reassignPartitions(1, x)
	err := errFaultSkipped
	if n.awaitMoveTo(x, 20*time.Second) {
		select {
		case n.killBalancer <- struct{}{}:
		case <-time.After(n.recoveryTimeout):
			return errors.New("the balancer is not running")
		}
		if err = errors.Join(x.Kill(), x.Run()); err != nil {
			return err
		}
		n.sleepUpTo(5 * time.Second)
	}
	for start := time.Now(); n.reassignPartitions(1, nil) != nil; time.Sleep(100 * time.Millisecond) {
		if time.Since(start) > n.recoveryTimeout {
			return errors.New("reassignment rejected")
		}
	}
	return err
}

// awaitMoveTo reports whether a reassignment added a replica to x within the timeout.
func (n *faultInjector) awaitMoveTo(x *node, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, n.client)
		for i := 0; err == nil && i < len(resp.Topics); i++ {
			for _, p := range resp.Topics[i].Partitions {
				if slices.Contains(p.AddingReplicas, int32(x.id)) {
					return true
				}
			}
		}
	}
	return false
}
