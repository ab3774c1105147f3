package storagematrix

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/broker/brokerregistry"
	"minikafka/internal/lib/neterr"
	"minikafka/internal/spec/health"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

// The further outcomes of cells that fail.
const (
	outcomeWorseThanKafka outcome = "worse than Apache Kafka"
	outcomeStaleException outcome = "stale exception"
)

// TestStorageFaultMatrixAgainstKafka runs the cells with one node and with two replicas.
func TestStorageFaultMatrixAgainstKafka(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t)
	o := Options{Release: EighthOfCover, Endurance: AllCells, Parallel: testtier.Size{CI: 6, Endurance: 24}}
	// CI runs these cells, none of which waits for a timeout.
	o.Default = map[string]string{
		"one-node/metadata/.log/last/deleted/all/crash":                                 "correct",
		"one-node/metadata/.log/last/flip-start/all/clean":                              "correct",
		"one-node/metadata/.raft/last/emptied/all/clean":                                "correct",
		"one-node/partition/.log/last/truncated/all/crash":                              "all copies lost",
		"one-node/partition/.log/middle/zeroed/all/clean":                               "all copies lost",
		"one-node/partition/09223372036854775807.manifest.deleted/read-error/all/clean": "correct",
		"one-node/root/.journal/flip-middle/all/power":                                  "all copies lost",
		"one-node/root/.journal/none/all/power":                                         "correct",
		"one-node/root/.journal/zeroed/all/crash":                                       "correct",
		"two-replicas/partition/.log/last/deleted/all/clean":                            "all copies lost",
		"two-replicas/partition/.log/last/deleted/follower/crash":                       "correct",
		"two-replicas/partition/directory/deleted/follower/clean":                       "correct",
	}
	kafka := readRecording(t)
	cells := discoverComparedCells(t)
	var withoutExcess sync.Map // By the name of the cell.
	runCells(t, &o, cells, func(s *scenario) {
		s.opts = inProcessOptions(s.topology)
		if excess := s.compareWithKafka(parseObservation(kafka[s.String()])); len(excess) == 0 {
			withoutExcess.Store(s.String(), true)
		}
	})
	for _, e := range exceptions {
		mayNeedIt := func(c cell) bool {
			_, hasNoExcess := withoutExcess.Load(c.String())
			return matchesWhole(e.cells, c.String()) && !hasNoExcess
		}
		assert.True(t, slices.ContainsFunc(cells, mayNeedIt), "no cell needs the exception for %s", e.cells)
	}
}

func discoverComparedCells(t *testing.T) (cells []cell) {
	t.Helper()
	for _, top := range []topology{oneNode(), twoReplicas()} {
		cells = append(cells, discoverCells(t, inProcessOptions(top), top)...)
	}
	return cells
}

// compareWithKafka runs the cell, sets its outcome and returns its excess defects. kafka is empty for a cell without
// a recording, in which everything must work.
func (s *scenario) compareWithKafka(kafka observation) observation {
	s.populate()
	s.stopNodes()
	if !s.damageFiles() {
		s.outcome = outcomeUnchanged
		return nil
	}
	if s.damagesAllJournaledCopies() {
		kafka = s.lossOfJournaledRecords()
	}
	seen := s.restartAndObserve(s.t.Context())
	s.t.Logf("Mini Kafka: %s\nApache Kafka: %s", seen, kafka)
	hadDefects := len(seen) > 0
	if matchesWhole(cellsWithoutEvidence, s.String()) {
		maps.DeleteFunc(seen, func(d defect, _ bool) bool { return kafka[d] })
	}
	excess := excessDefects(seen, kafka)
	s.t.Logf("excess: %s", excess)
	e := findException(s.String())
	switch {
	case hadDefects && len(seen) == 0:
		s.outcome = outcomeLost
	case seen.hasKind(defectWrong):
		s.outcome = outcomeWrong
	case e != nil && !e.dependsOnTiming && len(excess) == 0:
		s.outcome = outcomeStaleException
	case len(excess) > 0 && !e.covers(excess):
		s.outcome = outcomeWorseThanKafka
	case len(seen) == 0:
		s.outcome = outcomeCorrect
	case !seen.has(subjectNode, defectExits) && s.retry(s.t.Context(), "health", s.checkHealthReportsDamage) != nil:
		s.outcome = outcomeUnreported
	case seen.hasOutage():
		s.outcome = outcomeReported
	default:
		s.outcome = outcomeLost
	}
	return excess
}

// lossOfJournaledRecords returns what the power failure would cost without a journal, as in Apache Kafka.
func (s *scenario) lossOfJournaledRecords() observation {
	lost := observation{}
	for _, topic := range journaledTopics() {
		last := slices.Max(slices.Collect(maps.Keys(s.committed[topic])))
		lost[defect{topic, defectLost, fmt.Sprint(last)}] = true
	}
	return lost
}

// excessDefects returns the defects in seen that Apache Kafka's result does not excuse. It excuses the same defect, and
// any defect of a subject for which Kafka rejects writes or returns wrong data. Nothing excuses wrong data.
func excessDefects(seen, kafka observation) observation {
	excess := observation{}
	for d := range seen {
		isExcused := kafka[d] || kafka.has(subjectNode, defectExits) ||
			kafka.has(d.subject, defectDown) || kafka.has(d.subject, defectWrong)
		if d.subject == subjectSchemas {
			// Kafka has no registry. Ours must lose nothing if Kafka loses nothing, and may otherwise wait.
			isExcused = len(kafka) > 0
		}
		if !isExcused || d.kind == defectWrong {
			excess[d] = true
		}
	}
	return excess
}

func TestExcessDefectsAreThoseThatKafkaLacks(t *testing.T) {
	for _, test := range []struct{ seen, kafka, want string }{
		{"plain:lost=0-5", "plain:lost=0-6", "ok"},
		{"plain:lost=0-7 txn:lost=2", "plain:lost=1-5", "plain:lost=0,6-7 txn:lost=2"},
		{"plain:down plain:stalls", "plain:stalls", "plain:down"},
		{"plain:down txn:down", "txn:wrong", "plain:down"},
		{"groups:lost=idle-0 transactions:down", "groups:down", "transactions:down"},
		{"node:exits", "plain:lost=0", "node:exits"},
		{"plain:down txn:wrong", "node:exits", "txn:wrong"},
		{"schemas:down", "ok", "schemas:down"},
		{"schemas:down schemas:wrong", "plain:lost=0", "schemas:wrong"},
	} {
		excess := excessDefects(parseObservation(test.seen), parseObservation(test.kafka))
		require.Equal(t, test.want, excess.String(), "%+v", test)
	}
}

// checkHealthReportsDamage fails unless a broker reports a problem that a restart alone does not cause, or none runs.
func (s *scenario) checkHealthReportsDamage(ctx context.Context) error {
	afterRestart := []health.Code{
		health.BrokerDown, health.NodeUnreachable, health.LogsLoading, health.UnderReplicated, health.UnderMinISR,
	}
	var errs []error
	for _, id := range s.nodes {
		requestCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
		report, err := Health(requestCtx, s.cluster.Addr(id))
		cancel()
		if neterr.IsRefused(err) {
			return nil // The broker has exited, and its error is the report.
		}
		if err == nil {
			namesDamage := func(p health.Problem) bool { return !slices.Contains(afterRestart, p.Code) }
			if slices.ContainsFunc(report.Problems, namesDamage) {
				return nil
			}
			err = fmt.Errorf("node %d reports %+v", id, report.Problems)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// inProcessOptions returns the options for clusters in the test process.
func inProcessOptions(top topology) *Options {
	var o Options
	o.StartCluster = func(t *testing.T, _ bool, properties []string) Cluster {
		t.Helper()
		starter := testcluster.WithoutTasksOrFsync() // A kill loses no write, so an fsync would only cost time.
		starter.SchemaRegistry = brokerregistry.New
		start := starter.StartWithDedicatedController
		if len(top.nodes) == 1 {
			start = starter.StartWithSingleController
		}
		nodes := start(t, len(top.nodes), append(properties, top.replicationProperties()...)...)
		c := &inProcessCluster{t: t, nodes: nodes, first: map[int]*testcluster.Broker{}, running: map[int]bool{}}
		for _, id := range top.nodes {
			c.first[id] = nodes.Node(id)
			c.running[id] = true
		}
		return c
	}
	return &o
}

// inProcessCluster implements Cluster.
type inProcessCluster struct {
	t       *testing.T
	nodes   *testcluster.Cluster
	first   map[int]*testcluster.Broker // Addresses and directories do not change with a restart.
	running map[int]bool
}

func (c *inProcessCluster) Addr(id int) string { return c.first[id].Addr }
func (c *inProcessCluster) Dir(id int) string  { return c.first[id].Dir }
func (c *inProcessCluster) RunPeriodicTasks()  { c.nodes.Clock().Advance(5 * time.Second) }

func (c *inProcessCluster) Start(ids ...int) error {
	errs := c.nodes.TryStartNodes(ids...)
	for i, id := range ids {
		c.running[id] = errs[i] == nil
	}
	return errors.Join(errs...)
}

func (c *inProcessCluster) Stop(id int) {
	c.nodes.StopNode(id)
	c.running[id] = false
}

func (c *inProcessCluster) Kill(id int) {
	if c.running[id] {
		c.nodes.KillNode(id)
	}
	c.running[id] = false
}

func (c *inProcessCluster) FailReads(id int, path string) bool {
	info, err := os.Stat(path)
	require.NoError(c.t, err)
	c.nodes.FailReads(id, info)
	return true
}
