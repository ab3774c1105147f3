// Package storagematrix runs the storage fault matrix (docs/internals/testing.md) against nodes in
// the test process or in processes of their own. It follows Ganesan et al., "Redundancy Does Not Imply
// Fault Tolerance" (FAST 2017). Each cell starts a cluster, writes to four kinds of topics, stops one
// node or all, damages one group of their files and starts them again. Run has the cells with three
// replicas, and this package's tests compare those with fewer replicas with Apache Kafka.
package storagematrix

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

// Cluster is a running cluster of brokers with IDs from 1, each with one log directory.
type Cluster interface {
	// Addr and Dir return a broker's host:port and log directory, even while it is stopped.
	Addr(id int) string
	Dir(id int) string
	// Start starts brokers concurrently, and returns when each serves requests or has exited.
	Start(ids ...int) error
	Stop(id int)
	// Kill does nothing if the broker is not running.
	Kill(id int)
	// RunPeriodicTasks makes the tasks with an interval of 5 s due, if that is possible.
	RunPeriodicTasks()
	// FailReads makes reads of a file of a stopped broker fail with EIO until the file is replaced. It
	// reports whether that is possible for this file.
	FailReads(id int, path string) bool
}

// Options configures Run.
type Options struct {
	// StartCluster starts a cluster with the given "key=value" configs. The brokers are the controllers
	// if voters is true. Otherwise there is one dedicated controller.
	StartCluster func(t *testing.T, voters bool, properties []string) Cluster
	// Default holds the cells that run at every level. Each maps to the outcome that it must have.
	Default map[string]string
	// Release and Endurance select further cells at these levels. A -run pattern for subtests
	// chooses among all cells; their names have commas instead of slashes.
	Release, Endurance Sample
	// Parallel is the number of cells that run at a time.
	Parallel testtier.Size
	// NeverFlush gives the brokers Apache Kafka's flush default, and keeps only the cells with a kill.
	NeverFlush bool
	// Timeout limits each step of a cell. Zero means one minute.
	Timeout time.Duration
}

// Sample is a subset of the cells.
type Sample int

// The samples, from smallest to largest.
const (
	noCells Sample = iota
	// EighthOfCover has one in eight of the cells of Cover.
	EighthOfCover
	// Cover has one cell for each kind of file with each damage. Of three nodes, it damages one.
	Cover
	// AllCells is the whole matrix.
	AllCells
)

// sample returns the cells that run in addition to the default ones.
func (o *Options) sample(t *testing.T) Sample {
	t.Helper()
	switch {
	case len(o.Default) == 0 || strings.Contains(testtier.RunPattern(), "/"):
		return AllCells
	case testtier.AtLeast(t, testtier.Endurance):
		return o.Endurance
	case testtier.AtLeast(t, testtier.Release):
		return o.Release
	}
	return noCells
}

func (o *Options) stepTimeout() time.Duration { return cmp.Or(o.Timeout, time.Minute) }

// outcome is the result of a cell.
type outcome string

// The outcomes of cells that pass.
const (
	outcomeCorrect outcome = "correct"
	// outcomeUnchanged means that the file does not exist in this scenario, or the damage left it as
	// it was.
	outcomeUnchanged outcome = "not applicable"
	// outcomeLost means that all copies of some records were damaged, and the rest is served.
	outcomeLost outcome = "all copies lost"
	// outcomeReported means that all nodes were damaged, and that some data is unavailable while health
	// or a startup error says so.
	outcomeReported outcome = "reported"
)

// The outcomes of cells that fail.
const (
	outcomeWrong       outcome = "wrong or lost records"
	outcomeUnavailable outcome = "unavailable"
	outcomeUnreported  outcome = "not reported by health"
	outcomeWorse       outcome = "worse than without self-repair"
	outcomeOperator    outcome = "needs an operator"
	outcomeSetupFailed outcome = "setup failed"
	outcomeUnexpected  outcome = "failed another assertion"
)

// passingOutcomes returns the outcomes that pass, from best to worst.
func passingOutcomes() []outcome {
	return []outcome{outcomeUnchanged, outcomeCorrect, outcomeLost, outcomeReported}
}

// role selects the nodes that are stopped and damaged.
type role string

const (
	roleFollower role = "follower" // The other nodes keep running, so the victim returns as a follower.
	roleLeader   role = "leader"   // The victim stops last and starts first.
	roleAll      role = "all"      // All nodes have the same damage.
)

// topology describes a cluster in which every broker has a replica of every partition.
type topology struct {
	prefix string // Of the names of its cells.
	nodes  []int
	scopes []fileGroup // The metadata logs that its brokers can have.
	roles  []role
	// isKafka is true for Apache Kafka, which has no schema registry, manifests or reserve files.
	isKafka bool
}

type cell struct {
	topology
	group  fileGroup
	damage damage
	role   role
	crash  bool
	// losesPower makes the crash of the damaged nodes a power failure. See journalcells.go.
	losesPower bool
}

func (c cell) String() string {
	stop := "clean"
	if c.losesPower {
		stop = "power"
	} else if c.crash {
		stop = "crash"
	}
	return c.prefix + strings.Join([]string{string(c.group), c.damage.name, string(c.role), stop}, "/")
}

func (c cell) hash() uint32 { return crc32.ChecksumIEEE([]byte(c.String())) }

// Run runs the selected cells with three replicas.
func Run(t *testing.T, o *Options) {
	t.Helper()
	threeReplicas := topology{
		nodes: []int{victim, 2, 3}, scopes: []fileGroup{"metadata/", "observer/"},
		roles: []role{roleFollower, roleLeader, roleAll},
	}
	runCells(t, o, discoverCells(t, o, threeReplicas), (*scenario).runWithBaseline)
}

// runCells runs the selected cells as subtests. It skips those that have passed according to the
// journal in the test's output directory, and writes a report there.
func runCells(t *testing.T, o *Options, cells []cell, run func(*scenario)) {
	t.Helper()
	dir := testtier.OutputDir(t)
	j := openJournal(t, filepath.Join(dir, "journal.txt"))
	t.Cleanup(func() { writeReport(t, filepath.Join(dir, "report.md"), len(cells), j.results) })
	// With t.Parallel, the parent would keep each finished subtest and its cluster in memory.
	permits := make(chan struct{}, o.Parallel.Get(t))
	var wg sync.WaitGroup
	defer wg.Wait()
	hasPassed := func(c cell) bool { return slices.Contains(passingOutcomes(), j.results[c.String()]) }
	for _, c := range slices.DeleteFunc(selectCells(t, o, cells), hasPassed) {
		permits <- struct{}{}
		wg.Go(func() {
			defer func() { <-permits }()
			t.Run(strings.ReplaceAll(c.String(), "/", ","), func(t *testing.T) {
				s := newScenario(t, o, c)
				defer func() { j.record(t, c, s.outcome) }()
				run(s)
				require.Contains(t, passingOutcomes(), s.outcome)
				if c.group == groupJournal {
					s.checkJournalOutcome()
				}
				if want := o.Default[c.String()]; want != "" {
					require.EqualValues(t, want, s.outcome)
				}
			})
		})
	}
}

func newScenario(t *testing.T, o *Options, c cell) *scenario {
	t.Helper()
	return &scenario{
		t: t, opts: o, cell: c, outcome: outcomeSetupFailed,
		stale:     map[int]map[string][]byte{},
		committed: map[string]map[int64]string{},
		required:  map[string]map[int64]bool{},
		producers: map[string]producer{},
		schemas:   map[string]int32{},
	}
}

// discoverCells lists the files of the victim in each scope after each kind of stop, and returns the full product.
func discoverCells(t *testing.T, o *Options, top topology) (cells []cell) {
	t.Helper()
	groups := [2]map[fileGroup][]string{{}, {}} // After a clean stop and after a crash.
	for i, crash := range []bool{false, true} {
		for _, scope := range top.scopes {
			s := newScenario(t, o, cell{topology: top, group: scope, role: roleFollower, crash: crash})
			s.populate()
			s.stopNodes()
			maps.Copy(groups[i], listFiles(t, s.cluster.Dir(victim), scope.isMetadata()))
			s.killAll()
		}
	}
	all := maps.Clone(groups[0])
	maps.Copy(all, groups[1])
	for _, group := range slices.Sorted(maps.Keys(all)) {
		for i, crash := range []bool{false, true} {
			if strings.HasPrefix(string(group), "root/") && groups[i][group] == nil {
				continue // Some marker files exist only after one kind of stop.
			}
			for _, d := range group.damages() {
				for _, r := range top.roles {
					cells = append(cells, cell{topology: top, group: group, damage: d, role: r, crash: crash})
				}
			}
		}
	}
	return append(cells, powerFailureCells(top)...)
}

func selectCells(t *testing.T, o *Options, cells []cell) []cell {
	t.Helper()
	sample := o.sample(t)
	isOmitted := func(c cell) bool { return o.NeverFlush && (!c.crash || c.losesPower) }
	cells = slices.DeleteFunc(slices.Clone(cells), isOmitted)
	// The hash order spreads a partial run, and the choice of Cover, over all axes.
	slices.SortFunc(cells, func(a, b cell) int { return cmp.Compare(a.hash(), b.hash()) })
	covered := map[string]bool{}
	defaults := 0
	var selected []cell
	for _, c := range cells {
		key := fmt.Sprint(c.prefix, c.group.kind(), "/", c.damage.name, c.losesPower)
		damagesThreeNodes := c.role == roleAll && len(c.nodes) == 3
		smallestSample := AllCells
		if !covered[key] && !damagesThreeNodes {
			covered[key] = true
			smallestSample = Cover
			if c.hash()%8 == 0 {
				smallestSample = EighthOfCover
			}
		}
		isDefault := o.Default[c.String()] != ""
		if isDefault {
			defaults++
		}
		if isDefault || sample >= smallestSample {
			selected = append(selected, c)
		}
	}
	require.Equal(t, len(o.Default), defaults, "a default cell is not in the matrix")
	return selected
}

// journal holds the latest outcome of each cell. Its file has a line per run of a cell, with the name and
// the outcome separated by a tab.
type journal struct {
	mu      sync.Mutex
	file    *os.File
	results map[string]outcome
}

func openJournal(t *testing.T, path string) *journal {
	t.Helper()
	j := &journal{results: map[string]outcome{}}
	var err error
	j.file, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, j.file.Close()) })
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	for line := range strings.Lines(string(data)) {
		name, result, _ := strings.Cut(strings.TrimSpace(line), "\t")
		j.results[name] = outcome(result)
	}
	return j
}

func (j *journal) record(t *testing.T, c cell, result outcome) {
	t.Helper()
	if t.Failed() && slices.Contains(passingOutcomes(), result) {
		result = outcomeUnexpected // A resumed run must not skip the cell.
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.results[c.String()] = result
	_, err := fmt.Fprintf(j.file, "%s\t%s\n", c, result)
	require.NoError(t, err)
}

// writeReport writes the number of cells by kind of file and outcome, and the cells that failed.
func writeReport(t *testing.T, path string, total int, results map[string]outcome) {
	t.Helper()
	counts := map[string]map[outcome]int{"**All**": {}}
	var failed strings.Builder
	for _, name := range slices.Sorted(maps.Keys(results)) {
		kind := strings.Replace(fileGroup(name).kind(), "/", " `", 1) + "`"
		if counts[kind] == nil {
			counts[kind] = map[outcome]int{}
		}
		result := results[name]
		if !slices.Contains(passingOutcomes(), result) {
			fmt.Fprintf(&failed, "- `%s`: %s\n", name, result)
			result = "failed"
		}
		counts[kind][result]++
		counts["**All**"][result]++
	}
	report := fmt.Appendf(nil, "%d of %d cells ran.\n\n", len(results), total)
	report = append(report, "| File | Correct | All copies lost | Reported | Not applicable | Failed |\n"...)
	report = append(report, "|---|--:|--:|--:|--:|--:|\n"...)
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		n := counts[kind]
		report = fmt.Appendf(report, "| %s | %d | %d | %d | %d | %d |\n",
			kind, n[outcomeCorrect], n[outcomeLost], n[outcomeReported], n[outcomeUnchanged], n["failed"])
	}
	require.NoError(t, os.WriteFile(path, fmt.Appendf(report, "\n%s", &failed), 0o600))
}
