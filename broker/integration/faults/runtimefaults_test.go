package faults

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/spec/health"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

// This file is the runtime fault matrix. docs/operations/fault-model.md describes its rows.

const (
	matrixTopic = "events"
	// idleTopic has one record in each partition, from before the fault.
	idleTopic = "idle"
	// matrixPartitions puts one partition in each of a node's two log directories.
	matrixPartitions = 2
	// faultTimeout is generous so that the tests pass on an overloaded machine.
	faultTimeout = 2 * time.Minute
	pollInterval = 250 * time.Millisecond
	// maxOutage limits the time without an acknowledged write while one node is faulty. It is checked
	// only on an idle host.
	maxOutage = time.Minute
	// settleTime exceeds the time that any automatic action takes with the configs of matrixCluster.
	settleTime = 20 * time.Second
	// longSessions keeps an overloaded machine from fencing brokers, which would move their leaderships.
	longSessions = "broker.session.timeout.ms=600000"
)

// target selects the nodes that have a fault.
type target string

const (
	onLeader     target = "leader"     // The partitions' leader, which is not the active controller.
	onFollower   target = "follower"   // A follower that is not the active controller.
	onController target = "controller" // The active controller, which also leads the partitions.
	onAll        target = "all"
)

func targets() []target { return []target{onLeader, onFollower, onController, onAll} }

type partitionStates = []kmsg.MetadataResponseTopicPartition

// runtimeFault is a row of the matrix.
type runtimeFault struct {
	name string
	// properties holds the "key=value" configs that the row needs.
	properties []string
	// inject returns nil if the fault lasts until the node restarts.
	inject func(c *testcluster.Cluster, id int) (remove func())
	// handled reports whether the cluster has reacted as it must to the fault on one node. If it is nil,
	// no reaction is required, and the fault lasts for settleTime.
	handled func(partitions partitionStates, faulty int32) bool
	// codes lists the health problems that name the fault. One of them must be reported.
	codes []health.Code
	// unreported lists the targets on which the fault need not show in health.
	unreported []target
	// servesOnAll is true if writes must succeed, and nodes stay ready, with the fault on all nodes.
	servesOnAll bool
	// keepsLeaderOnAll is true if leadership must not move with the fault on all nodes.
	keepsLeaderOnAll bool
	// short lists the cells that run at the ci level.
	short []target
}

func runtimeFaults() []runtimeFault {
	return slices.Concat(diskFaults(), resourceFaults(), networkFaults(), clockFaults())
}

// diskFaultsWithoutFlushes returns the disk faults for a cluster that acknowledges unflushed records.
func diskFaultsWithoutFlushes() []runtimeFault {
	faults := diskFaults()
	for i := range faults {
		f := &faults[i]
		f.properties = append(f.properties, testcluster.NotDurable)
		f.short = nil
		// No write waits for a sync, so the cluster serves writes even if all its disks have these faults.
		f.servesOnAll = slices.Contains([]string{"stalled-data-fsync", "stalled-fsync", "slow-disk"}, f.name)
		if f.name == "stalled-fsync" {
			f.short = []target{onAll}
		}
	}
	return faults
}

func diskFaults() []runtimeFault {
	delay := func(dir string, d testcluster.DiskDelay) func(*testcluster.Cluster, int) func() {
		return func(c *testcluster.Cluster, id int) func() {
			onNode := d
			onNode.Path = filepath.Join(c.Node(id).Dir, dir)
			return c.DelayDisk(id, onNode)
		}
	}
	fail := func(dir string) func(*testcluster.Cluster, int) func() {
		return func(c *testcluster.Cluster, id int) func() {
			c.FailDisk(id, filepath.Join(c.Node(id).Dir, dir))
			return nil
		}
	}
	stalled := []health.Code{health.DiskStalled}
	return []runtimeFault{{
		name:    "full-disk",
		inject:  (*testcluster.Cluster).FillDisk,
		handled: leftISRs(matrixPartitions),
		codes:   []health.Code{health.DiskFull},
	}, {
		name:    "stalled-disk",
		inject:  delay("", testcluster.DiskDelay{}),
		handled: leftISRs(matrixPartitions),
		codes:   stalled,
	}, {
		name:    "stalled-directory",
		inject:  delay("data2", testcluster.DiskDelay{}),
		handled: leftISRs(1),
		codes:   stalled,
		short:   []target{onFollower},
	}, {
		name:    "stalled-data-fsync",
		inject:  delay("data", testcluster.DiskDelay{SyncOnly: true}),
		handled: leftISRs(matrixPartitions),
		codes:   stalled,
		short:   []target{onLeader, onFollower},
	}, {
		name:    "stalled-fsync",
		inject:  delay("", testcluster.DiskDelay{SyncOnly: true}),
		handled: leftISRs(matrixPartitions),
		codes:   stalled,
	}, {
		name:    "slow-disk",
		inject:  delay("data", testcluster.DiskDelay{Delay: 2 * time.Second}),
		handled: leftISRs(matrixPartitions),
		codes:   []health.Code{health.DiskSlow},
		short:   []target{onLeader},
	}, {
		name:    "failed-directory",
		inject:  fail("data2"),
		handled: leftISRs(1),
		codes:   []health.Code{health.DiskFailed},
	}, {
		name:       "failed-disk", // The node stops.
		inject:     fail(""),
		handled:    leftISRs(matrixPartitions),
		codes:      []health.Code{health.BrokerDown},
		unreported: []target{onAll}, // No node is left to respond.
	}}
}

func resourceFaults() []runtimeFault {
	exhaust := func(r resource) func(*testcluster.Cluster, int) func() {
		return func(c *testcluster.Cluster, id int) func() { return exhaustResource(c, id, r) }
	}
	return []runtimeFault{{
		name:    "no-inodes",
		inject:  exhaust(inodes),
		handled: leftISRs(matrixPartitions),
		codes:   []health.Code{health.DiskFull, health.DiskStalled},
	}, {
		name:       "no-descriptors",
		inject:     exhaust(descriptors),
		codes:      []health.Code{health.NodeUnreachable, health.BrokerDown},
		unreported: []target{onAll}, // No node accepts the connection of the health check.
	}, {
		name:       "no-connections",
		inject:     exhaust(connections),
		codes:      []health.Code{health.NodeUnreachable},
		unreported: []target{onAll},
	}}
}

func networkFaults() []runtimeFault {
	leadsNothing := func(partitions partitionStates, faulty int32) bool {
		return !slices.ContainsFunc(partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == faulty
		})
	}
	lostContact := []health.Code{health.BrokerDown, health.ControllerDown, health.PeerUnreachable, health.NoQuorum}
	return []runtimeFault{{
		name:             "blocked-broker-port",
		properties:       []string{longSessions}, // The fault does not affect heartbeats.
		inject:           (*testcluster.Cluster).BlockBrokerPort,
		handled:          leadsNothing,
		codes:            []health.Code{health.PeerUnreachable},
		keepsLeaderOnAll: true,
		short:            []target{onLeader, onAll},
	}, {
		name:   "blocked-controller-port",
		inject: (*testcluster.Cluster).BlockControllerPort,
		codes:  lostContact,
	}, {
		name: "blocked-inbound",
		inject: func(c *testcluster.Cluster, id int) func() {
			unblockBroker := c.BlockBrokerPort(id)
			unblockController := c.BlockControllerPort(id)
			return func() {
				unblockBroker()
				unblockController()
			}
		},
		handled: leadsNothing,
		codes:   lostContact,
	}, {
		name:    "blocked-outbound",
		inject:  (*testcluster.Cluster).BlockOutbound,
		handled: leftISRs(matrixPartitions),
		codes:   lostContact,
	}, {
		name: "isolated",
		inject: func(c *testcluster.Cluster, id int) func() {
			c.PartitionNetwork(id, id%3+1)
			c.PartitionNetwork(id, (id+1)%3+1)
			return c.HealNetwork
		},
		handled: leftISRs(matrixPartitions),
		codes:   lostContact,
	}}
}

func clockFaults() []runtimeFault {
	const month = 30 * 24 * time.Hour // It exceeds the default retention.
	jump := func(d time.Duration) func(*testcluster.Cluster, int) func() {
		return func(c *testcluster.Cluster, id int) func() {
			skewClock(c, id, d)
			return func() { skewClock(c, id, 0) }
		}
	}
	properties := []string{"log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=0"}
	return []runtimeFault{{
		name:             "clock-forward",
		properties:       properties,
		inject:           jump(month),
		codes:            []health.Code{health.ClockUntrusted},
		servesOnAll:      true,
		keepsLeaderOnAll: true,
	}, {
		name:             "clock-backward",
		properties:       properties,
		inject:           jump(-month),
		codes:            []health.Code{health.ClockUntrusted},
		keepsLeaderOnAll: true,
	}}
}

// leftISRs returns a predicate that holds if the faulty node is outside exactly n ISRs.
func leftISRs(n int) func(partitionStates, int32) bool {
	return func(partitions partitionStates, faulty int32) bool {
		left := 0
		for _, p := range partitions {
			if p.Leader >= 0 && !slices.Contains(p.ISR, faulty) {
				left++
			}
		}
		return left == n
	}
}

func TestRuntimeFaultMatrix(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	runRuntimeMatrix(t, runtimeFaults(), testtier.Size{CI: 6, Endurance: 12}.Get(t))
}

func TestRuntimeFaultMatrixWithoutFlushes(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	runRuntimeMatrix(t, diskFaultsWithoutFlushes(), 6)
}

// runRuntimeMatrix runs the cells of the given rows. They mostly wait, so more of them run at a
// time than -parallel would allow.
func runRuntimeMatrix(t *testing.T, faults []runtimeFault, parallel int) {
	var results sync.Map // The text of each cell in the report, by name.
	var cells sync.WaitGroup
	permits := make(chan struct{}, parallel)
	for _, fault := range faults {
		for _, role := range targets() {
			if !slices.Contains(fault.short, role) && !testtier.IncludesCell(t, testtier.Release) {
				continue
			}
			name := fault.name + "/" + string(role)
			permits <- struct{}{}
			cells.Go(func() {
				defer func() { <-permits }()
				t.Run(name, func(t *testing.T) {
					results.Store(name, "**failed**")
					if result := runMatrixCell(t, &fault, role); !t.Failed() {
						results.Store(name, result)
					}
				})
			})
		}
	}
	cells.Wait()
	writeRuntimeReport(t, faults, &results)
}

// writeRuntimeReport writes the results, as docs/internals/testing.md describes.
func writeRuntimeReport(t *testing.T, faults []runtimeFault, results *sync.Map) {
	table := []byte("| Fault | Leader | Follower | Active controller | All nodes |\n|---|---|---|---|---|\n")
	for _, fault := range faults {
		table = fmt.Appendf(table, "| %s |", fault.name)
		for _, role := range targets() {
			result, _ := results.LoadOrStore(fault.name+"/"+string(role), "not run")
			table = fmt.Appendf(table, " %s |", result)
		}
		table = append(table, '\n')
	}
	require.NoError(t, os.WriteFile(filepath.Join(testtier.OutputDir(t), "report.md"), table, 0o600))
}

// runMatrixCell checks one cell and returns its text in the report.
func runMatrixCell(t *testing.T, fault *runtimeFault, role target) (result string) {
	var baseline service
	if role == onAll && testtier.AtLeast(t, testtier.Release) {
		t.Run("without-self-repair", func(t *testing.T) {
			c := startMatrixCluster(t, append(slices.Clone(fault.properties), "minikafka.self.repair.enable=false")...)
			defer c.injectFault(fault, role)()
			time.Sleep(settleTime)
			baseline = c.observeService()
		})
	}
	c := startMatrixCluster(t, fault.properties...)
	removeFault := c.injectFault(fault, role)
	defer removeFault()
	if role == onAll {
		result = c.checkSharedFault(fault, baseline)
	} else {
		result = c.checkSingleFault(fault)
	}
	if !slices.Contains(fault.unreported, role) {
		var code health.Code
		c.awaitHealth(fmt.Sprint("health reports one of ", fault.codes), func(r *health.Report) bool {
			namesFault := func(p health.Problem) bool { return slices.Contains(fault.codes, p.Code) }
			i := slices.IndexFunc(r.Problems, namesFault)
			if i >= 0 {
				code = r.Problems[i].Code
			}
			return i >= 0
		})
		result += ", `" + string(code) + "`"
	}

	removeFault()
	c.awaitWrites()
	c.awaitPartitions("redundancy returns", isFullyReplicated)
	c.awaitHealth("health recovers", func(r *health.Report) bool { return r.Status == health.Healthy })
	c.awaitIdleHighWatermarks()
	c.stopWriting()
	c.requireAcknowledgedRecords()
	return result
}

// injectFault creates the topic, starts writing to it and injects a fault. remove restarts the nodes if
// the fault requires it, and may be called repeatedly.
func (c *matrixCluster) injectFault(fault *runtimeFault, role target) (remove func()) {
	controller := c.activeController()
	replicas := []int32{controller%3 + 1, (controller+1)%3 + 1, controller}
	if role == onController {
		slices.Reverse(replicas)
	}
	c.assignDirectories(replicas)
	c.createTopic(replicas, "segment.ms=10000") // Some faults affect only new files.
	c.startWriting()
	c.awaitWrites()
	c.awaitPartitions("all replicas are in sync", isFullyReplicated)
	c.createIdleTopic(replicas)
	// Brokers report the directories of new replicas after a delay. A metadata write that happens to be
	// in flight would decide the outcome of a fault on all nodes.
	c.awaitIdleMetadata(5 * time.Second)

	c.faulty = map[target][]int32{
		onLeader: replicas[:1], onFollower: replicas[1:2], onController: replicas[:1], onAll: replicas,
	}[role]
	c.observer = c.faulty[0]%3 + 1
	c.longestWrite.Store(0)
	var removers []func()
	var mustRestart []int
	for _, id := range c.faulty {
		if remove := fault.inject(c.Cluster, int(id)); remove != nil {
			removers = append(removers, remove)
		} else {
			mustRestart = append(mustRestart, int(id))
		}
	}
	return sync.OnceFunc(func() {
		for _, remove := range removers {
			remove()
		}
		for _, id := range mustRestart {
			c.KillNode(id)
		}
		c.StartNodes(mustRestart...)
	})
}

// checkSingleFault verifies that the cluster serves writes despite one faulty node. It returns the
// duration of the longest write.
func (c *matrixCluster) checkSingleFault(fault *runtimeFault) string {
	if fault.handled == nil {
		time.Sleep(settleTime)
		c.awaitWrites()
	} else {
		handled := func(p partitionStates) bool { return fault.handled(p, c.faulty[0]) }
		c.awaitPartitions("the cluster reacts", handled)
		c.awaitWrites()
		c.awaitPartitions("the reaction lasts", handled)
	}
	outage := time.Duration(c.longestWrite.Load())
	if testtier.JudgesSpeed() {
		assert.Less(c.t, outage, maxOutage, "longest write")
	}
	return fmt.Sprintf("%.0f s", outage.Seconds())
}

// checkSharedFault verifies that automatic actions do no harm if all nodes have the fault. baseline is
// the service without them. It returns a comparison of the two.
func (c *matrixCluster) checkSharedFault(fault *runtimeFault, baseline service) string {
	time.Sleep(settleTime) // No event marks the absence of an action.
	if fault.keepsLeaderOnAll {
		c.awaitPartitions("leadership stays", func(partitions partitionStates) bool {
			return partitions[0].Leader == partitions[0].Replicas[0] &&
				partitions[1].Leader == partitions[1].Replicas[0]
		})
	}
	want := baseline
	if want.writable == 0 {
		want.ready = 0 // A node is then ready only until it notices the fault.
	}
	if fault.servesOnAll {
		want = service{writable: matrixPartitions, readable: matrixPartitions, ready: 3}
	}
	got := c.observeService()
	for deadline := time.Now().Add(faultTimeout); !got.isAtLeast(want); got = c.observeService() {
		require.True(c.t, time.Now().Before(deadline), "service is %v, want at least %v", got, want)
	}
	return fmt.Sprintf("%v (%v)", got, baseline)
}

// service counts the partitions that accept writes, those that a new consumer can read, and the nodes
// that are ready.
type service struct{ writable, readable, ready int }

func (s service) String() string { return fmt.Sprintf("%d/%d/%d", s.writable, s.readable, s.ready) }

func (s service) isAtLeast(other service) bool {
	return s.writable >= other.writable && s.readable >= other.readable && s.ready >= other.ready
}

// observeService returns the service that clients get within settleTime.
func (c *matrixCluster) observeService() (s service) {
	ctx, cancel := context.WithTimeout(c.t.Context(), settleTime)
	defer cancel()
	var writable, readable atomic.Int32
	var probes sync.WaitGroup
	for partition := range int32(matrixPartitions) {
		consumer := c.newConsumer(partition)
		probes.Go(func() {
			defer consumer.Close()
			for ctx.Err() == nil {
				if consumer.PollRecords(ctx, 1).NumRecords() > 0 {
					readable.Add(1)
					return
				}
			}
		})
		probes.Go(func() {
			count := &c.acknowledged[partition]
			for before := count.Load(); ctx.Err() == nil; time.Sleep(pollInterval) {
				// The first acknowledgement may be for a record that was replicated before the fault.
				if count.Load() > before+1 {
					writable.Add(1)
					return
				}
			}
		})
	}
	probes.Wait()
	s = service{writable: int(writable.Load()), readable: int(readable.Load())}
	for id := 1; id <= 3; id++ {
		if c.Node(id).Health().Ready {
			s.ready++
		}
	}
	return s
}

func TestBrokersAreFencedForBlockedMetadataOnlyIfOthersAreNot(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	c := newMatrixCluster(t, testcluster.Starter.StartWithDedicatedController, longSessions)
	c.createTopic([]int32{1, 2, 3})
	c.startWriting()
	c.awaitWrites()
	var resume []func()
	for id := 1; id <= 3; id++ {
		resume = append(resume, c.DelayDisk(id, testcluster.DiskDelay{Path: filepath.Join(c.Node(id).Dir, "metadata")}))
		defer resume[id-1]()
	}
	c.awaitHealth("all directories are stalled", func(r *health.Report) bool {
		return len(slices.DeleteFunc(r.Problems, func(p health.Problem) bool {
			return p.Code != health.DiskStalled || p.Since.IsZero()
		})) == 3
	})
	time.Sleep(3 * time.Second) // No event marks the absence of an action.
	c.awaitPartitions("brokers serve metadata", isFullyReplicated)
	c.awaitWrites()
	resume[1]()
	resume[2]()
	c.observer = 2
	c.awaitPartitions("broker 1 is fenced", func(p partitionStates) bool { return leftISRs(matrixPartitions)(p, 1) })
	c.awaitWrites()
}

// Each leader yields to a replica whose fsyncs stall next. A former leader that had to truncate its log
// would block in fsync, and the last leader would be left without followers.
func TestRuntimeFaultSuccessiveFsyncStallsKeepPartitionsWritable(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	// By default, writes stop once all disks stall.
	c := startMatrixCluster(t, longSessions, testcluster.NotDurable)
	c.createTopic([]int32{1, 2, 3}, "segment.ms=2000") // The flush of a rolled segment blocks.
	c.createNamedTopic(idleTopic, []int32{1, 2, 3})    // Its leader epochs have no records.
	if testtier.AtLeast(t, testtier.Release) {
		c.createNamedTopic("busy", []int32{1, 2, 3}) // Its leader is always ahead of the followers.
		c.startWritingWithLeaderAcks("busy")
	}
	c.startWriting()
	c.awaitWrites()
	c.awaitPartitions("all replicas are in sync", isFullyReplicated)
	for id := 1; id <= 3; id++ {
		defer c.DelayDisk(id, testcluster.DiskDelay{Path: filepath.Join(c.Node(id).Dir, "data"), SyncOnly: true})()
		c.awaitPartitions("leadership moves", func(partitions partitionStates) bool {
			return id == 3 || int(partitions[0].Leader) > id && int(partitions[1].Leader) > id
		})
		c.awaitWrites()
	}
	c.awaitPartitions("redundancy returns", isFullyReplicated)
	c.awaitWrites()
	c.stopWriting()
	c.requireAcknowledgedRecords()
}

func TestStalledDirectoryDoesNotBlockOtherDirectory(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	nodes := testcluster.WithoutTasksOrFsync().StartCluster(t, 1, "log.dirs={dir}/data1,{dir}/data2",
		"metadata.log.dir={dir}/metadata", "log.dir.failure.timeout.ms=8000", "log.retention.check.interval.ms=200")
	c := &matrixCluster{Cluster: nodes, t: t, seeds: nodes.Addrs(), observer: 1}
	c.client = c.newClient()
	adminClient := kadm.NewClient(c.client)
	c.createTopic([]int32{1})
	c.startWriting()
	c.awaitWrites()
	node := nodes.Node(1)
	resume := nodes.DelayDisk(1, testcluster.DiskDelay{Path: filepath.Join(node.Dir, "data2")})
	defer resume()
	c.awaitHealth("the directory is stalled", func(r *health.Report) bool {
		// Before its replicas resign, the directory is reported without a time.
		return slices.ContainsFunc(r.Problems, func(p health.Problem) bool {
			return p.Code == health.DiskStalled && !p.Since.IsZero()
		})
	})

	_, err := adminClient.CreateTopic(t.Context(), 2, 1, map[string]*string{"retention.ms": new("1")}, "new")
	require.NoError(t, err)
	producer := c.newClient() // Its connection is not blocked by a write to the stalled directory.
	for partition := range int32(2) {
		require.NoError(t,
			producer.ProduceSync(t.Context(), &kgo.Record{Topic: "new", Partition: partition}).FirstErr())
	}
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		starts, err := adminClient.ListStartOffsets(t.Context(), "new")
		require.NoError(collect, err)
		require.EqualValues(collect, 1, starts["new"][0].Offset)
		require.EqualValues(collect, 1, starts["new"][1].Offset)
	}, faultTimeout, pollInterval, "retention runs")

	stopped := make(chan error, 1)
	go func() { stopped <- node.Stop(context.Background()) }()
	marker := func(dir string) string { return filepath.Join(node.Dir, dir, ".kafka_cleanshutdown") }
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		require.FileExists(collect, marker("data1"))
	}, faultTimeout, pollInterval)
	require.NoFileExists(t, marker("data2"))
	resume()
	require.NoError(t, <-stopped)
	require.FileExists(t, marker("data2"))
}

// Each partition loses its unflushed tail on another node, so that no choice of one broker is right
// for all of them.
func TestPowerLossOnAllNodesElectsLongestLogs(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	c := startMatrixCluster(t, testcluster.NotDurable)
	c.createTopic([]int32{1, 2, 3})
	c.startWriting()
	c.awaitWrites()
	c.stopWriting()
	c.awaitPartitions("all replicas are in sync", isFullyReplicated)
	dirs := []string{c.Node(1).Dir, c.Node(2).Dir, c.Node(3).Dir}
	// Without a quorum, the ISRs stay as they are while the nodes fail one after another.
	c.PartitionNetwork(1, 2)
	c.PartitionNetwork(1, 3)
	c.PartitionNetwork(2, 3)
	for id := 1; id <= 3; id++ {
		c.KillNode(id)
	}
	c.HealNetwork()
	for i, dir := range dirs {
		markers, err := filepath.Glob(filepath.Join(dir, "*", ".running"))
		require.NoError(t, err)
		require.NotEmpty(t, markers)
		for _, marker := range markers {
			require.NoError(t, os.Remove(marker))
		}
		for partition := range matrixPartitions {
			if partition == i {
				continue // Only node 1 keeps partition 0, and only node 2 keeps partition 1.
			}
			segments, err := filepath.Glob(filepath.Join(dir, "*", fmt.Sprint(matrixTopic, "-", partition), "*.log"))
			require.NoError(t, err)
			require.Len(t, segments, 1)
			require.NoError(t, os.Truncate(segments[0], 100))
		}
	}
	c.StartNodes(1, 2, 3)
	c.awaitPartitions("redundancy returns", isFullyReplicated)
	c.requireAcknowledgedRecords()
}

// matrixCluster is three brokers and a producer that records its acknowledgements.
type matrixCluster struct {
	*testcluster.Cluster
	t        *testing.T
	seeds    []string // The address of each broker, in order of their IDs.
	client   *kgo.Client
	observer int32 // The node whose metadata the test reads.
	faulty   []int32
	// acknowledged counts each partition's acknowledged records. Their values count from 0.
	acknowledged [matrixPartitions]atomic.Int64
	longestWrite atomic.Int64 // In nanoseconds.
	stopWriting  func()
}

// startMatrixCluster starts three combined nodes.
func startMatrixCluster(t *testing.T, properties ...string) *matrixCluster {
	return newMatrixCluster(t, testcluster.Starter.StartStaticQuorum, properties...)
}

func newMatrixCluster(
	t *testing.T, start func(testcluster.Starter, testing.TB, int, ...string) *testcluster.Cluster,
	properties ...string,
) *matrixCluster {
	properties = append(properties, "log.dirs={dir}/data1,{dir}/data2", "metadata.log.dir={dir}/metadata",
		"min.insync.replicas=2", "log.dir.failure.timeout.ms=8000")
	cluster := startOnHosts(t, testcluster.WithoutTasksOrFsync(), func(s testcluster.Starter) *testcluster.Cluster {
		return start(s, t, 3, properties...)
	})
	c := &matrixCluster{t: t, observer: 1, Cluster: cluster}
	c.seeds = []string{c.Node(1).Addr, c.Node(2).Addr, c.Node(3).Addr}
	c.client = c.newClient()
	return c
}

func (c *matrixCluster) newClient(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts,
		kgo.SeedBrokers(c.seeds...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.MetadataMaxAge(2*time.Second), kgo.UnknownTopicRetries(-1))...)
	require.NoError(c.t, err)
	c.t.Cleanup(client.Close)
	return client
}

func (c *matrixCluster) newConsumer(partition int32) *kgo.Client {
	return c.newClient(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{
		matrixTopic: {partition: kgo.NewOffset().AtStart()},
	}))
}

// request sends req to one node. It uses a new client, whose connection no other request blocks.
func (c *matrixCluster) request(id int32, req kmsg.Request) (kmsg.Response, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.seeds[id-1]))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), 15*time.Second)
	defer cancel()
	return client.SeedBrokers()[0].Request(ctx, req)
}

func (c *matrixCluster) activeController() (id int32) {
	c.awaitHealth("a controller is active", func(r *health.Report) bool {
		id = r.Controller
		return id > 0
	})
	return id
}

// assignDirectories makes the nodes create partition 0 of matrixTopic in data1, and partition 1 in data2. A node
// creates its logs concurrently, so the fault of one directory would otherwise affect varying replicas.
func (c *matrixCluster) assignDirectories(nodes []int32) {
	for _, id := range nodes {
		req := kmsg.NewPtrAlterReplicaLogDirsRequest()
		for partition, dir := range []string{"data1", "data2"} {
			topic := kmsg.AlterReplicaLogDirsRequestDirTopic{Topic: matrixTopic, Partitions: []int32{int32(partition)}}
			req.Dirs = append(req.Dirs, kmsg.AlterReplicaLogDirsRequestDir{
				Dir: filepath.Join(c.Node(int(id)).Dir, dir), Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{topic},
			})
		}
		resp, err := c.request(id, req)
		require.NoError(c.t, err)
		for _, topic := range resp.(*kmsg.AlterReplicaLogDirsResponse).Topics {
			for _, p := range topic.Partitions { // With this error, the node has stored the preference.
				require.Equal(c.t, kerr.UnknownTopicOrPartition.Code, p.ErrorCode)
			}
		}
	}
}

// createTopic creates matrixTopic with the given "key=value" configs.
func (c *matrixCluster) createTopic(replicas []int32, configs ...string) {
	c.createNamedTopic(matrixTopic, replicas, configs...)
}

func (c *matrixCluster) createNamedTopic(name string, replicas []int32, configs ...string) {
	topic := kmsg.NewCreateTopicsRequestTopic()
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	topic.Topic = name
	topic.NumPartitions = -1
	topic.ReplicationFactor = -1
	for i := range int32(matrixPartitions) {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: i, Replicas: replicas})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{topic}
	resp, err := req.RequestWith(c.t.Context(), c.client)
	require.NoError(c.t, err)
	// The client repeats the request if the first attempt times out.
	require.Contains(c.t, []int16{0, kerr.TopicAlreadyExists.Code}, resp.Topics[0].ErrorCode)
}

// createIdleTopic creates idleTopic and writes its records.
func (c *matrixCluster) createIdleTopic(replicas []int32) {
	c.createNamedTopic(idleTopic, replicas)
	for partition := range int32(matrixPartitions) {
		record := &kgo.Record{Topic: idleTopic, Partition: partition}
		require.NoError(c.t, c.client.ProduceSync(c.t.Context(), record).FirstErr())
	}
}

// awaitIdleHighWatermarks checks that an idle leader's high watermark reaches the end of its ISR.
// The writes to matrixTopic would hide a violation.
func (c *matrixCluster) awaitIdleHighWatermarks() {
	c.t.Helper()
	adminClient := kadm.NewClient(c.newClient())
	require.EventuallyWithT(c.t, func(t *assert.CollectT) {
		highWatermarks, err := adminClient.ListEndOffsets(c.t.Context(), idleTopic)
		require.NoError(t, err)
		lastStables, err := adminClient.ListCommittedOffsets(c.t.Context(), idleTopic)
		require.NoError(t, err)
		for partition := range int32(matrixPartitions) {
			require.EqualValues(t, 1, highWatermarks[idleTopic][partition].Offset, "partition %d", partition)
			require.EqualValues(t, 1, lastStables[idleTopic][partition].Offset, "partition %d", partition)
		}
	}, faultTimeout, pollInterval, "the high watermarks of an idle topic")
}

// startWriting writes one record at a time to each partition, with acks=all, until stopWriting is called.
func (c *matrixCluster) startWriting() {
	ctx, cancel := context.WithCancel(c.t.Context())
	var writers sync.WaitGroup
	var clients []*kgo.Client
	for partition := range int32(matrixPartitions) {
		client := c.newClient()
		clients = append(clients, client)
		count := &c.acknowledged[partition]
		writers.Go(func() {
			for ctx.Err() == nil {
				value := strconv.AppendInt(nil, count.Load(), 10)
				record := &kgo.Record{Topic: matrixTopic, Partition: partition, Value: value}
				start := time.Now()
				if client.ProduceSync(ctx, record).FirstErr() == nil {
					c.recordWriteDuration(time.Since(start))
					count.Add(1)
				}
				time.Sleep(100 * time.Millisecond)
			}
		})
	}
	c.stopWriting = sync.OnceFunc(func() {
		cancel()
		for _, client := range clients {
			client.Close()
		}
		writers.Wait()
	})
	c.t.Cleanup(c.stopWriting)
}

// startWritingWithLeaderAcks writes to each partition of a topic with acks=1 until the test ends.
func (c *matrixCluster) startWritingWithLeaderAcks(topic string) {
	client := c.newClient(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	var writer sync.WaitGroup
	c.t.Cleanup(writer.Wait)
	writer.Go(func() {
		for i := int32(0); c.t.Context().Err() == nil; i++ {
			client.Produce(c.t.Context(), &kgo.Record{Topic: topic, Partition: i % matrixPartitions}, nil)
			time.Sleep(time.Millisecond)
		}
	})
}

func (c *matrixCluster) recordWriteDuration(d time.Duration) {
	for {
		if old := c.longestWrite.Load(); int64(d) <= old || c.longestWrite.CompareAndSwap(old, int64(d)) {
			return
		}
	}
}

// awaitWrites waits until each partition has acknowledged records that were sent after the call.
func (c *matrixCluster) awaitWrites() {
	c.t.Helper()
	for partition := range c.acknowledged {
		count := &c.acknowledged[partition]
		want := count.Load() + 3
		require.Eventually(c.t, func() bool { return count.Load() >= want }, faultTimeout, pollInterval,
			"partition %d accepts writes", partition)
	}
}

func isFullyReplicated(partitions partitionStates) bool {
	return !slices.ContainsFunc(partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader < 0 || len(p.ISR) < len(p.Replicas)
	})
}

func (c *matrixCluster) awaitPartitions(description string, wanted func(partitionStates) bool) {
	c.t.Helper()
	require.EventuallyWithT(c.t, func(t *assert.CollectT) {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: new(matrixTopic)}}
		resp, err := c.request(c.observer, req)
		require.NoError(t, err)
		partitions := resp.(*kmsg.MetadataResponse).Topics[0].Partitions
		require.Len(t, partitions, matrixPartitions)
		require.True(t, wanted(partitions), "%+v", partitions)
	}, faultTimeout, pollInterval, description)
}

// awaitIdleMetadata waits until no metadata has been committed for d. It counts polls instead of measuring
// time, so that a pause of this process does not count.
func (c *matrixCluster) awaitIdleMetadata(d time.Duration) {
	c.t.Helper()
	var highWatermark int64
	var idle time.Duration
	require.Eventually(c.t, func() bool {
		quorum := health.NewQuorum(c.request(c.observer, health.NewDescribeQuorumRequest()))
		idle += pollInterval
		if !quorum.HasLeader() || quorum.HighWatermark != highWatermark {
			idle = 0
		}
		highWatermark = quorum.HighWatermark
		return idle >= d
	}, faultTimeout, pollInterval, "the metadata log is idle")
}

// awaitHealth waits until the report of `minikafka cluster health` satisfies wanted.
func (c *matrixCluster) awaitHealth(description string, wanted func(*health.Report) bool) {
	c.t.Helper()
	require.EventuallyWithT(c.t, func(t *assert.CollectT) {
		client, err := kgo.NewClient(kgo.SeedBrokers(c.seeds...))
		require.NoError(t, err)
		defer client.Close()
		ctx, cancel := context.WithTimeout(c.t.Context(), 30*time.Second)
		defer cancel()
		report, err := admin.NewCluster(client).Health(ctx)
		require.NoError(t, err)
		require.True(t, wanted(report), "%+v", report)
	}, faultTimeout, pollInterval, description)
}

// requireAcknowledgedRecords verifies that each partition starts with its acknowledged records, in order.
func (c *matrixCluster) requireAcknowledgedRecords() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), faultTimeout)
	defer cancel()
	for partition := range int32(matrixPartitions) {
		client := c.newConsumer(partition)
		want := c.acknowledged[partition].Load()
		for next := int64(0); next < want; {
			fetches := client.PollFetches(ctx)
			require.NoError(c.t, ctx.Err(), "partition %d has %d of %d acknowledged records", partition, next, want)
			for _, r := range fetches.Records() {
				require.Equal(c.t, strconv.FormatInt(next, 10), string(r.Value), "partition %d", partition)
				require.Equal(c.t, next, r.Offset, "partition %d", partition)
				next++
			}
		}
	}
}
