package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"minikafka/compat-tests/harness/brokerproc"
)

// operationalFaults are failures that last until an operator repairs them, and operator mistakes.
// Each starts and ends on a healthy cluster. They do not run against Apache Kafka, which does not
// survive all of them.
var operationalFaults = []fault{
	persistentFault("node down", true, func(_ *faultInjector, x *node) (func() error, error) {
		return x.Run, x.Kill()
	}),
	persistentFault("SIGSTOP", true, func(_ *faultInjector, x *node) (func() error, error) {
		return func() error { return syscall.Kill(x.Pid(), syscall.SIGCONT) }, syscall.Kill(x.Pid(), syscall.SIGSTOP)
	}),
	persistentFault("network link down", true, func(_ *faultInjector, x *node) (func() error, error) {
		return func() error { return x.setLinkUp(true) }, x.setLinkUp(false)
	}),
	persistentFault("disk stall", true, func(_ *faultInjector, x *node) (func() error, error) {
		resume := x.disk.Stall()
		return func() error { resume(); return nil }, nil
	}),
	persistentFault("disk full", true, func(_ *faultInjector, x *node) (func() error, error) {
		free, err := x.disk.Fill()
		return func() error {
			// A node may stop if it cannot write its metadata log.
			if err := free(); err != nil || x.Running() {
				return err
			}
			return errors.Join(x.Kill(), x.Run())
		}, err
	}),
	persistentFault("slow fsync", false, (*faultInjector).delayFsyncs),
	persistentFault("duplicate node ID", false, (*faultInjector).startDuplicate),
	persistentFault("DNS failure", false, func(n *faultInjector, _ *node) (func() error, error) {
		return func() error { return n.writeHostsFile(true) }, n.writeHostsFile(false)
	}),
	{name: "wiped disk", needsHealthyCluster: true, inject: func(_ *faultInjector, x *node) error {
		return errors.Join(x.Kill(), os.RemoveAll(x.dataDir()), x.Run())
	}},
	{name: "rolled-back disk", needsHealthyCluster: true, inject: (*faultInjector).restoreBackup},
	{name: "bit flip", needsHealthyCluster: true, inject: (*faultInjector).flipBit},
	{name: "reassignment without faults", needsHealthyCluster: true, inject: (*faultInjector).reassignAndCheckHealth},
	{
		name:                "kill -9 of the balancer and its target",
		needsHealthyCluster: true,
		inject:              (*faultInjector).interruptBalancer,
	},
}

// minFaultDuration is longer than the broker needs to notice any fault, so that the writes that
// prove availability do not precede the failover.
const minFaultDuration = 10 * time.Second

// persistentFault returns a fault that is repaired only after every canary partition has accepted
// a write, which must happen within maxOutage. If visible is true, the health check must also
// report the fault. begin injects the fault and returns the function that repairs it.
func persistentFault(
	name string, visible bool, begin func(*faultInjector, *node) (repair func() error, err error),
) fault {
	return fault{name: "persistent " + name, needsHealthyCluster: true, inject: func(n *faultInjector, x *node) error {
		repair, err := begin(n, x)
		if err != nil {
			return err
		}
		time.Sleep(minFaultDuration)
		err = n.monitor.awaitWritable(time.Now())
		if err == nil && visible {
			err = n.monitor.awaitHealth(false, maxOutage)
		}
		return errors.Join(err, repair())
	}}
}

// delayFsyncs adds between 50 ms and half of the quorum's fetch timeout to every fsync of x.
func (n *faultInjector) delayFsyncs(x *node) (repair func() error, err error) {
	delay := 50*time.Millisecond + time.Duration(n.rng.Int64N(int64(quorumFetchTimeout/2-50*time.Millisecond)))
	strace := exec.Command("strace", "-f", "-p", strconv.Itoa(x.Pid()), "-o", "/dev/null", "-e",
		"trace=fsync,fdatasync",
		"-e", fmt.Sprint("inject=fsync,fdatasync:delay_enter=", delay.Microseconds()))
	return startUntilRepaired(strace)
}

// startDuplicate starts a process with x's node ID and an empty disk on the spare host. It then
// resets x's connections to the controllers, which must not make them accept the duplicate.
func (n *faultInjector) startDuplicate(x *node) (repair func() error, err error) {
	properties, err := os.ReadFile(filepath.Join(x.Dir, "server.properties"))
	if err != nil {
		return nil, err
	}
	for _, key := range []string{"://", "minikafka.http.listeners="} {
		properties = bytes.ReplaceAll(properties, []byte(key+x.ip), []byte(key+n.spare.ip))
	}
	properties = bytes.ReplaceAll(properties, []byte(nodeHostName(x.id)), []byte(n.spare.ip))
	dir := filepath.Join(n.scratchDir, "duplicate")
	properties = fmt.Appendf(properties, "log.dirs=%s\n", dir)
	path := dir + ".properties"
	if err := errors.Join(os.RemoveAll(dir), os.WriteFile(path, properties, 0o600)); err != nil {
		return nil, err
	}
	repair, err = startUntilRepaired(
		exec.Command("nsenter", n.spare.nsenterFlag(), n.binary, "server", "--config", path),
	)
	if err != nil {
		return nil, err
	}
	time.Sleep(2 * time.Second)
	return repair, x.runInNamespace("ss -K dport = :9093")
}

// startUntilRepaired starts cmd and returns a function that kills it.
func startUntilRepaired(cmd *exec.Cmd) (repair func() error, err error) {
	return func() error {
		err := cmd.Process.Kill()
		_ = cmd.Wait() // The exit status reports the kill.
		return err
	}, brokerproc.StartChild(cmd)
}

// restoreBackup copies the data of the stopped node, lets the node acknowledge more writes and then
// restores the copy.
func (n *faultInjector) restoreBackup(x *node) error {
	backup := filepath.Join(n.scratchDir, "backup")
	err := errors.Join(
		x.Stop(), runCommand("cp -a "+x.dataDir()+" "+backup), x.Run(), n.awaitHealthyCluster(context.Background()),
	)
	if err != nil {
		return err
	}
	n.sleepUpTo(5 * time.Second)
	// The copy is synced, because a later power failure would otherwise truncate its files.
	return errors.Join(x.Kill(), os.RemoveAll(x.dataDir()), runCommand("cp -a "+backup+" "+x.dataDir()),
		runCommand("sync -f "+x.dataDir()), os.RemoveAll(backup), x.Run())
}

// flipBit inverts one bit in a segment of the running node and waits until the node has replaced
// the corrupt data.
func (n *faultInjector) flipBit(x *node) error {
	segments, err := filepath.Glob(filepath.Join(x.dataDir(), probedTopic+"-?", "*.log"))
	if err != nil || len(segments) == 0 {
		return errFaultSkipped
	}
	path := segments[n.rng.IntN(len(segments))]
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return errFaultSkipped
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() < 4096 {
		return errFaultSkipped
	}
	position := n.rng.Int64N(info.Size() / 2)
	corrupt := make([]byte, 256)
	if _, err := f.ReadAt(corrupt, position); err != nil {
		return err
	}
	corrupt[0] ^= 1 << n.rng.IntN(8)
	if _, err := f.WriteAt(corrupt[:1], position); err != nil {
		return err
	}
	for deadline := time.Now().Add(n.recoveryTimeout); fileContainsAt(
		path, position, corrupt,
	); time.Sleep(250 * time.Millisecond) {
		if time.Now().After(deadline) {
			return fmt.Errorf("byte %d of %s is still corrupt after %v", position, path, n.recoveryTimeout)
		}
	}
	return nil
}

// fileContainsAt reports whether the file exists and has want at the given position.
func fileContainsAt(path string, position int64, want []byte) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	got := make([]byte, len(want))
	_, err = f.ReadAt(got, position)
	return err == nil && bytes.Equal(got, want)
}

// reassignAndCheckHealth drains and refills x, and fails if the cluster is reported unhealthy.
func (n *faultInjector) reassignAndCheckHealth(x *node) error {
	for _, excluded := range []*node{x, nil} {
		for start := time.Now(); n.reassignPartitions(1, excluded) != nil; time.Sleep(100 * time.Millisecond) {
			if time.Since(start) > n.recoveryTimeout {
				return errors.New("reassignment rejected")
			}
		}
		for done := false; !done; {
			done = n.checkFullISR(context.Background()) == nil
			if sample := n.monitor.nextHealth(); sample.status == statusUnhealthy {
				return fmt.Errorf("cluster is reported unhealthy during a reassignment: %s", sample.output)
			}
		}
	}
	return nil
}

// restoreHealth is like awaitHealthyCluster, but also resets skewed clocks, which keep a cluster
// degraded until an operator acts.
func (n *faultInjector) restoreHealth(ctx context.Context) error {
	for _, x := range n.nodes {
		if x.skewedAt.After(x.StartTime) {
			n.log("restarting node %d to reset its clock", x.id)
			if err := errors.Join(n.awaitFullISR(ctx), x.Stop(), x.Run()); err != nil {
				return err
			}
		}
	}
	if err := n.awaitFullISR(ctx); err != nil {
		return err
	}
	for deadline := time.Now().Add(n.recoveryTimeout); ; {
		// A quorum is healthy without a removed voter, but may not survive the next fault.
		sample := n.monitor.nextHealth()
		if sample.status == statusHealthy && sample.voters == n.voters {
			return n.monitor.awaitWritable(time.Now())
		}
		if sample.startedAt.After(deadline) {
			return fmt.Errorf("cluster is %s with %d of %d voters after %v: %s",
				sample.status, sample.voters, n.voters, n.recoveryTimeout, sample.output)
		}
	}
}

// awaitHealthyCluster waits until all replicas are in sync and the health check passes, which
// includes that every voter has its vote back.
func (n *faultInjector) awaitHealthyCluster(ctx context.Context) error {
	if err := n.awaitFullISR(ctx); err != nil {
		return err
	}
	return errors.Join(n.monitor.awaitHealth(true, n.recoveryTimeout), n.monitor.awaitWritable(time.Now()))
}

// upgradeAndRun restarts one node at a time with the binary under test and then injects faults.
// Each mix of versions must accept writes.
func (n *faultInjector) upgradeAndRun(ctx context.Context) error {
	for _, x := range n.nodes {
		time.Sleep(minFaultDuration)
		n.log("upgrading node %d", x.id)
		x.Binary = n.binary
		if err := errors.Join(x.Stop(), x.Run(), n.awaitFullISR(ctx), n.monitor.awaitWritable(time.Now())); err != nil {
			return fmt.Errorf("upgrading node %d: %w", x.id, err)
		}
	}
	return n.run(ctx)
}
