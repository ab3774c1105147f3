//go:build powerloss

package chaos

import (
	"bytes"
	"context"
	"errors"
	"flag"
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
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/txncheck"
	"minikafka/compat-tests/txncheck/history"
)

// This file runs the faults of the runtime matrix (internal/testcluster) against processes, with the
// default timeouts. Each node leads one canary partition and follows the others.

var cellFilter = flag.String("cells", "", "run only the runtime faults whose fault/target name matches this pattern")

const (
	// runtimeFaultDuration exceeds log.dir.failure.timeout.ms, so that the failover happens during the fault.
	runtimeFaultDuration = 40 * time.Second
	maxConnections       = 300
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
	lostContact := []string{"broker_down", "controller_down", "no_quorum"}
	return []runtimeFault{
		{name: "slow-disk", inject: strace("pwrite64,pwritev", "delay_enter=1500000"), codes: []string{"disk_slow"}},
		{
			name:        "stalled-fsync",
			inject:      strace("fsync,fdatasync", "delay_enter=600000000"),
			codes:       []string{"disk_stalled"},
			servesOnAll: true,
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
	}
}

// failedDisk names the only fault after which a node may need a restart.
const failedDisk = "failed-disk"

// runtimeMatrix is a cluster whose log output the test can block.
type runtimeMatrix struct {
	*faultInjector
	outputs map[*node]*logPipe
	topics  int // The number of topics that blockLogOutput has created.
}

func TestRuntimeFaultsOnProcesses(t *testing.T) {
	selected, err := regexp.Compile(*cellFilter)
	require.NoError(t, err)
	c := newCluster(t, clusterOptions{nodes: 3, controllers: 3, replicas: 3, diskMegabytes: 512},
		"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "log.roll.ms=30000",
		fmt.Sprint("max.connections=", maxConnections))
	m := &runtimeMatrix{
		faultInjector: &faultInjector{cluster: c, monitor: new(availabilityMonitor)},
		outputs:       map[*node]*logPipe{},
	}
	for _, x := range c.nodes {
		m.outputs[x] = newLogPipe(t, x)
	}
	cells := 0
	m.runUnderCheckedLoad(t, func(context.Context) error {
		for _, f := range runtimeFaults() {
			for _, target := range []string{"broker", "controller", "all"} {
				name := f.name + "/" + target
				if !selected.MatchString(name) {
					continue
				}
				cells++
				if err := m.runCell(t, f, target); err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
			}
		}
		return nil
	})
	require.Positive(t, cells, "-cells matches nothing")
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

// runCell injects one fault into a healthy cluster and removes it. A violated invariant fails the test.
// An error means that the cluster is unfit for the next cell.
func (m *runtimeMatrix) runCell(t *testing.T, f runtimeFault, target string) error {
	quorum := m.describeQuorum()
	if quorum == nil || quorum.LeaderID < 1 {
		return errors.New("no controller is active")
	}
	faulty := map[string][]*node{
		"broker":     {m.nodes[int(quorum.LeaderID)%len(m.nodes)]},
		"controller": {m.nodes[quorum.LeaderID-1]},
		"all":        m.nodes,
	}[target]
	var removers []func() error
	for _, x := range faulty {
		remove, err := f.inject(m, x)
		if err != nil {
			return err
		}
		removers = append(removers, remove)
	}
	name := f.name + "/" + target
	var outage time.Duration
	for start := time.Now(); time.Since(start) < runtimeFaultDuration; time.Sleep(100 * time.Millisecond) {
		outage = max(outage, m.monitor.currentOutage())
	}
	if target != "all" || f.servesOnAll {
		start := time.Now()
		before := m.monitor.currentOutage()
		assert.NoError(t, m.monitor.awaitWritable(start), name)
		outage = max(outage, before+time.Since(start))
	}
	codes := m.awaitHealthCode(f.codes, target != "all")
	if target != "all" {
		assert.NotEmpty(t, codes, "%s: health reports none of %v: %s", name, f.codes, m.monitor.nextHealth().output)
	}
	t.Logf("%s: longest outage %.0f s, health %v", name, outage.Seconds(), codes)

	var err error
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
		return err
	}
	// An outage of all nodes may exceed maxOutage.
	for partition := range int32(canaryPartitions) {
		m.monitor.recordWrite(partition, time.Now())
	}
	return m.awaitHealthyCluster(context.Background())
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
