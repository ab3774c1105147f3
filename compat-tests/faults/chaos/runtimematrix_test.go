package chaos

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/faults/txncheck"
	"minikafka/compat-tests/faults/txncheck/history"
	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

// This file runs the faults of the runtime matrix (internal/testutil/testcluster) against processes, with the
// default timeouts. Each node leads one canary partition and follows the others.

const (
	// runtimeFaultDuration exceeds log.dir.failure.timeout.ms, so that the failover happens during the fault.
	runtimeFaultDuration = 40 * time.Second
	maxConnections       = 300
	// clockJump exceeds the default retention of records and committed offsets.
	clockJump = 30 * 24 * time.Hour
)

// runtimeFault is a fault that lasts until remove is called.
type runtimeFault struct {
	name   string
	inject func(m *runtimeMatrix, x *node) (remove func() error, err error)
	// codes lists the health problems that name the fault on one node. One of them must be reported.
	codes []string
	// servesOnAll is true if writes must succeed with the fault on all nodes.
	servesOnAll bool
}

func runtimeFaults() []runtimeFault {
	strace := func(syscalls, action string) func(*runtimeMatrix, *node) (func() error, error) {
		return func(_ *runtimeMatrix, x *node) (func() error, error) {
			return startUntilRepaired(
				exec.Command("strace", "-f", "-qq", "-p", strconv.Itoa(x.Pid()), "-o", "/dev/null",
					"-e", "trace="+syscalls, "-e", "inject="+syscalls+":"+action))
		}
	}
	dropInbound := func(port string) func(*runtimeMatrix, *node) (func() error, error) {
		return func(m *runtimeMatrix, x *node) (func() error, error) {
			return x.clearDropRules, x.dropInboundOnPort(port, m.otherNodes(x)...)
		}
	}
	jump := func(d time.Duration) func(*runtimeMatrix, *node) (func() error, error) {
		return func(_ *runtimeMatrix, x *node) (func() error, error) { return x.jumpClock(d) }
	}
	lostContact := []string{"broker_down", "controller_down", "no_quorum"}
	return []runtimeFault{
		{name: "slow-disk", inject: strace("pwrite64,pwritev", "delay_enter=1500000"), codes: []string{"disk_slow"}},
		{
			name:   "stalled-fsync",
			inject: strace("fsync,fdatasync", "delay_enter=600000000"),
			codes:  []string{"disk_stalled"},
		},
		{name: "stalled-disk", inject: (*runtimeMatrix).stallDisk, codes: []string{"disk_stalled", "broker_down"}},
		{name: "full-disk", inject: (*runtimeMatrix).fillDisk, codes: []string{"disk_full", "disk_stalled"}},
		{name: failedDisk, inject: strace("fsync,fdatasync", "error=EIO"), codes: []string{"broker_down"}},
		{name: "no-inodes", inject: (*runtimeMatrix).useAllInodes, codes: []string{"disk_full", "disk_stalled"}},
		{
			name:   "no-descriptors",
			inject: (*runtimeMatrix).lowerFileLimit,
			codes:  []string{"node_unreachable", "broker_down"},
		},
		{name: "no-connections", inject: (*runtimeMatrix).useAllConnections, codes: []string{"node_unreachable"}},
		{name: "blocked-broker-port", inject: dropInbound(brokerPort), codes: []string{"peer_unreachable"}},
		{name: "blocked-controller-port", inject: dropInbound(controllerPort), codes: lostContact},
		{name: "inbound-loss", inject: dropInbound(""), codes: lostContact},
		{name: "outbound-loss", inject: (*runtimeMatrix).dropOutbound, codes: lostContact},
		{
			name:        "blocked-log-output",
			inject:      (*runtimeMatrix).blockLogOutput,
			codes:       []string{"log_output_blocked"},
			servesOnAll: true,
		},
		{name: "frozen", inject: (*runtimeMatrix).freeze, codes: lostContact},
		{name: "clock-forward", inject: jump(clockJump), codes: []string{"clock_untrusted"}, servesOnAll: true},
		{name: "clock-backward", inject: jump(-clockJump), codes: []string{"clock_untrusted"}},
	}
}

func runtimeTargets() []string { return []string{"broker", "controller", "all"} }

// failedDisk names the only fault after which a node may need a restart.
const failedDisk = "failed-disk"

// runtimeMatrix is a cluster whose log output the test can block.
type runtimeMatrix struct {
	*faultInjector
	outputs map[*node]*logPipe
	topics  int // The number of topics that blockLogOutput has created.
	// results holds the text of each cell in the report, by name.
	results map[string]string
}

func TestRuntimeFaultsOnProcesses(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	// The matrix in one process has all other faults.
	isReleaseCell := regexp.MustCompile(`^(frozen|blocked-log-output)/(broker|controller)`).MatchString
	c := newCluster(t, clusterOptions{nodes: 3, controllers: 3, replicas: 3, diskMegabytes: 512},
		"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "log.roll.ms=30000",
		"log.retention.check.interval.ms=5000", fmt.Sprint("max.connections=", maxConnections))
	m := &runtimeMatrix{
		faultInjector: &faultInjector{cluster: c, monitor: new(availabilityMonitor)},
		outputs:       map[*node]*logPipe{},
		results:       map[string]string{},
	}
	defer m.writeReport(t)
	for _, x := range c.nodes {
		m.outputs[x] = newLogPipe(t, x)
	}
	cells := 0
	m.runUnderCheckedLoad(t, func(context.Context) error {
		for _, f := range runtimeFaults() {
			for _, target := range runtimeTargets() {
				name := f.name + "/" + target
				if !isReleaseCell(name) && !testtier.IncludesCell(t, testtier.Endurance) {
					continue
				}
				hasPassed := t.Run(name, func(cell *testing.T) {
					cells++
					m.results[name] = "**failed**"
					result, err := m.runCell(t, f, target) // The cluster outlives the cell.
					require.NoError(cell, err)
					m.results[name] = result
				})
				if !hasPassed {
					return fmt.Errorf("cell %s failed", name)
				}
			}
		}
		return nil
	})
	require.Positive(t, cells, "-run matches no cell")
}

// writeReport writes the table of results, as docs/internals/testing.md describes.
func (m *runtimeMatrix) writeReport(t *testing.T) {
	table := []byte("| Fault | Broker | Active controller | All nodes |\n|---|---|---|---|\n")
	for _, f := range runtimeFaults() {
		table = fmt.Appendf(table, "| %s |", f.name)
		for _, target := range runtimeTargets() {
			table = fmt.Appendf(table, " %s |", cmp.Or(m.results[f.name+"/"+target], "not run"))
		}
		table = append(table, '\n')
	}
	assert.NoError(t, os.WriteFile(filepath.Join(testtier.OutputDir(t), "report.md"), table, 0o600))
}

// runUnderCheckedLoad starts the cluster and calls run while the availability monitor and the steady
// clients of txncheck are running. It fails the test if their history has an anomaly.
func (n *faultInjector) runUnderCheckedLoad(t *testing.T, run func(context.Context) error) {
	t.Helper()
	result, err := txncheck.Run(t.Context(), txncheck.Config{
		Broker:              n.cluster,
		Replicas:            int16(n.replicas),
		Duration:            24 * time.Hour, // The workload stops when run returns.
		Steady:              true,
		Producers:           1,
		Processors:          1,
		IdempotentProducers: 1,
		TxnTimeout:          time.Minute,
		// No transaction completes while all nodes have a fault.
		TxnTimeoutGrace: 3 * time.Minute,
		Log:             func(string, ...any) {},
		InjectFaults: func(ctx context.Context) error {
			var tasks sync.WaitGroup
			defer tasks.Wait()
			ctx, stop := context.WithCancel(ctx)
			defer stop()
			if err := n.monitor.run(ctx, n.cluster, &tasks, true); err != nil {
				return err
			}
			if err := n.awaitHealthyCluster(ctx); err != nil {
				return err
			}
			return run(ctx)
		},
	})
	require.NoError(t, err)
	report := history.Check(result.History)
	t.Log(result.Summary(report))
	assert.Empty(t, report.Anomalies[:min(len(report.Anomalies), 10)])
	assert.Empty(t, n.monitor.violations)
	require.Positive(t, report.Committed)
	require.Positive(t, report.NonTransactional)
}

// runCell injects one fault into a healthy cluster, removes it and returns the cell's text in the report.
// A violated invariant fails the test. An error means that the cluster is unfit for the next cell.
func (m *runtimeMatrix) runCell(t *testing.T, f runtimeFault, target string) (result string, err error) {
	if err := m.restoreCanaryLeaders(); err != nil {
		return "", err
	}
	controller := m.activeController().id
	if controller == 0 {
		return "", errors.New("no controller is active")
	}
	faulty := map[string][]*node{
		"broker":     {m.nodes[controller%len(m.nodes)]},
		"controller": {m.nodes[controller-1]},
		"all":        m.nodes,
	}[target]
	name := f.name + "/" + target
	t.Logf("%s: %s starts on node %d", time.Now().UTC().Format(time.TimeOnly), name, faulty[0].id)
	var removers []func() error
	for _, x := range faulty {
		remove, err := f.inject(m, x)
		if err != nil {
			return "", err
		}
		removers = append(removers, remove)
	}
	result = m.observeFault(t, name, f, faulty)
	t.Logf("%s: %s", name, result)

	for _, remove := range removers {
		err = errors.Join(err, remove())
	}
	if f.name == failedDisk {
		err = errors.Join(err, m.Run())
	}
	if !m.Running() {
		err = errors.Join(err, errors.New("a node has exited"))
	}
	if err != nil {
		return "", err
	}
	// An outage of all nodes may exceed maxOutage.
	for partition := range int32(canaryPartitions) {
		m.monitor.recordWrite(partition, time.Now())
	}
	return result, m.awaitHealthyCluster(context.Background())
}

// observeFault checks availability and health during a fault that has just started. It returns the
// cell's text in the report.
func (m *runtimeMatrix) observeFault(t *testing.T, name string, f runtimeFault, faulty []*node) string {
	isSingle := len(faulty) == 1
	ctx, cancel := context.WithTimeout(t.Context(), runtimeFaultDuration)
	defer cancel()
	var failover time.Duration
	var observer sync.WaitGroup
	if isSingle {
		observer.Go(func() { failover = m.timeFailover(ctx, faulty[0]) })
	}
	var outage time.Duration
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		outage = max(outage, m.monitor.currentOutage())
	}
	observer.Wait()
	passed := true
	if isSingle || f.servesOnAll {
		start := time.Now()
		before := m.monitor.currentOutage()
		passed = assert.NoError(t, m.monitor.awaitWritable(start), name)
		outage = max(outage, before+time.Since(start))
	}
	codes := m.awaitHealthCode(f.codes, isSingle)
	if isSingle && len(codes) == 0 {
		passed = false
		t.Errorf("%s: health reports none of %v: %s", name, f.codes, m.monitor.nextHealth().output)
	}
	result := fmt.Sprintf("%.0f s", outage.Seconds())
	switch {
	case !passed:
		return "**failed**"
	case failover > 0:
		result += fmt.Sprintf(" (%.1f s)", failover.Seconds())
	case !isSingle && !f.servesOnAll && outage > runtimeFaultDuration/2:
		result = "no writes"
	}
	if len(codes) > 0 {
		result += ", `" + codes[0] + "`"
	}
	return result
}

// restoreCanaryLeaders makes each node lead a canary partition again. After an earlier cell, a node may
// lead none, and a fault on it would test only a follower.
func (m *runtimeMatrix) restoreCanaryLeaders() error {
	ctx, cancel := context.WithTimeout(context.Background(), m.recoveryTimeout)
	defer cancel()
	var canary kadm.TopicsSet
	for partition := range int32(canaryPartitions) {
		canary.Add(canaryTopic, partition)
	}
	for ; ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
		_, _ = m.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, canary) // The leaders show the outcome.
		isLagging := func(x *node) bool {
			leaders := x.canaryLeaders(ctx)
			return slices.ContainsFunc(m.nodes, func(y *node) bool { return !slices.Contains(leaders, int32(y.id)) })
		}
		if !slices.ContainsFunc(m.nodes, isLagging) {
			return m.monitor.awaitWritable(time.Now())
		}
	}
	return errors.New("the canary partitions have not returned to their preferred leaders")
}

// timeFailover returns the time until the metadata of another node shows that x's canary partition has a
// new leader, or 0 if ctx is done first.
func (m *runtimeMatrix) timeFailover(ctx context.Context, x *node) time.Duration {
	for start := time.Now(); ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		leaders := m.otherNodes(x)[0].canaryLeaders(ctx)
		if len(leaders) == canaryPartitions && !slices.Contains(leaders, int32(x.id)) {
			return time.Since(start)
		}
	}
	return 0
}

// canaryLeaders returns the leader of each canary partition that has one in the node's metadata, or nil
// if the node does not respond.
func (x *node) canaryLeaders(ctx context.Context) (leaders []int32) {
	client, err := kgo.NewClient(kgo.SeedBrokers(x.Addr))
	if err != nil {
		return nil
	}
	defer client.Close()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: new(canaryTopic)}}
	resp, err := req.RequestWith(ctx, client.SeedBrokers()[0])
	if err != nil {
		return nil
	}
	for _, p := range resp.Topics[0].Partitions {
		if p.Leader >= 0 {
			leaders = append(leaders, p.Leader)
		}
	}
	return leaders
}

// awaitHealthCode returns the wanted codes that health reports. If wait is true, it waits for one for at
// most maxOutage.
func (m *runtimeMatrix) awaitHealthCode(wanted []string, wait bool) []string {
	for deadline := time.Now().Add(maxOutage); ; {
		reported := m.monitor.nextHealth().codes
		codes := slices.DeleteFunc(slices.Clone(wanted), func(c string) bool { return !slices.Contains(reported, c) })
		if len(codes) > 0 || !wait || time.Now().After(deadline) {
			return codes
		}
	}
}

// currentOutage returns the longest time since a canary partition has acknowledged a record.
func (m *availabilityMonitor) currentOutage() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(slices.MinFunc(m.lastWrite[:], time.Time.Compare))
}

func (*runtimeMatrix) stallDisk(x *node) (func() error, error) {
	resume := x.disk.Stall()
	return func() error {
		resume()
		return nil
	}, nil
}

func (*runtimeMatrix) freeze(x *node) (func() error, error) {
	return func() error { return syscall.Kill(x.Pid(), syscall.SIGCONT) }, syscall.Kill(x.Pid(), syscall.SIGSTOP)
}

func (*runtimeMatrix) fillDisk(x *node) (func() error, error) { return x.disk.Fill() }

func (*runtimeMatrix) useAllInodes(x *node) (func() error, error) { return x.disk.UseAllInodes() }

// lowerFileLimit makes every new file descriptor fail with EMFILE.
func (*runtimeMatrix) lowerFileLimit(x *node) (func() error, error) {
	prlimit := fmt.Sprint("prlimit --pid ", x.Pid(), " --nofile")
	soft, err := exec.Command("sh", "-c", prlimit+" --noheadings --raw --output SOFT").Output()
	if err != nil {
		return nil, err
	}
	return func() error { return runCommand(fmt.Sprintf("%s=%s:", prlimit, bytes.TrimSpace(soft))) },
		runCommand(prlimit + "=3:")
}

// useAllConnections opens more connections to the client listener than max.connections allows.
func (*runtimeMatrix) useAllConnections(x *node) (func() error, error) {
	apiVersions := []byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 0, 0xff, 0xff}
	var conns []net.Conn
	closeAll := func() (err error) {
		for _, conn := range conns {
			err = errors.Join(err, conn.Close())
		}
		return err
	}
	for range 2 * maxConnections {
		conn, err := net.DialTimeout("tcp", x.Addr, maxOutage)
		if err == nil {
			conns = append(conns, conn)
			_, err = conn.Write(apiVersions)
		}
		if err != nil {
			return nil, errors.Join(err, closeAll())
		}
	}
	return closeAll, nil
}

func (m *runtimeMatrix) dropOutbound(x *node) (remove func() error, err error) {
	for _, other := range m.otherNodes(x) {
		err = errors.Join(err, other.dropInbound(x))
	}
	return func() (err error) {
		for _, other := range m.otherNodes(x) {
			err = errors.Join(err, other.clearDropRules())
		}
		return err
	}, err
}

// blockLogOutput blocks the node's output and then creates a topic, which every node logs.
func (m *runtimeMatrix) blockLogOutput(x *node) (func() error, error) {
	unblock := m.outputs[x].block()
	time.Sleep(time.Second) // Let the pipe fill.
	m.topics++
	_, err := m.admin.CreateTopic(context.Background(), 1, int16(m.replicas), nil, fmt.Sprint("logged-", m.topics))
	return unblock, err
}

// logPipe carries a node's output to its log file, like a container's log driver.
type logPipe struct {
	input *os.File
	gate  sync.Mutex // Held while the reader is blocked.
	file  *os.File
}

func newLogPipe(t *testing.T, x *node) *logPipe {
	output, input, err := os.Pipe()
	require.NoError(t, err)
	file, err := os.OpenFile(filepath.Join(x.Dir, "broker.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(t, err)
	p := &logPipe{input: input, file: file}
	x.BeforeStart = func(cmd *exec.Cmd) {
		cmd.Stdout = input
		cmd.Stderr = input
	}
	go func() { _, _ = io.Copy(p, output) }() // It ends when output is closed.
	t.Cleanup(func() { assert.NoError(t, errors.Join(output.Close(), file.Close())) })
	return p
}

// Write appends to the log file, without the padding of block.
func (p *logPipe) Write(b []byte) (int, error) {
	p.gate.Lock()
	defer p.gate.Unlock()
	_, err := p.file.Write(bytes.ReplaceAll(b, []byte{0}, nil))
	return len(b), err
}

// block stops the reader and fills the pipe.
func (p *logPipe) block() (unblock func() error) {
	p.gate.Lock()
	written := make(chan error, 1)
	go func() {
		_, err := p.input.Write(make([]byte, 2<<20))
		written <- err
	}()
	return func() error {
		p.gate.Unlock()
		return <-written
	}
}
