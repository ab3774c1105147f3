package faults

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/broker/brokerregistry"
	"minikafka/internal/testutil/storagematrix"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

func TestStorageFaultMatrix(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	o := storagematrix.Options{
		StartCluster: startStorageCluster,
		Release:      storagematrix.EighthOfCover,
		Endurance:    storagematrix.AllCells,
		Parallel:     testtier.Size{CI: 6, Endurance: 24},
	}
	// Each of these cells failed once, or covers a mechanism that no other covers.
	o.Default = map[string]string{
		"metadata/.checkpoint/last/flip-middle/follower/clean":    "correct",
		"metadata/.log/last/deleted/follower/clean":               "correct",
		"partition/.log/last/flip-end/leader/crash":               "correct",
		"metadata/quorum-state/emptied/follower/crash":            "correct",
		"partition/.log/first/deleted/follower/clean":             "correct",
		"partition/.log/last/emptied/all/crash":                   "all copies lost",
		"partition/.log/last/flip-end/all/clean":                  "all copies lost",
		"partition/.log/last/emptied/leader/crash":                "correct",
		"partition/.log/last/read-error/leader/clean":             "correct",
		"partition/.log/last/shortened/all/clean":                 "all copies lost",
		"partition/.log/last/shortened/leader/crash":              "correct",
		"partition/.log/middle/flip-start/leader/clean":           "correct",
		"partition/.timeindex/first/read-error/all/crash":         "correct",
		"partition/.txnindex/last/deleted/leader/clean":           "correct",
		"partition/leader-epoch-checkpoint/flip-end/leader/clean": "correct",
		"partition/partition.metadata/flip-middle/leader/clean":   "correct",
		"partition/partition.metadata/read-error/all/crash":       "correct",
		"root/.journal/truncated/leader/power":                    "correct",
		"root/log-start-offset-checkpoint/flip-end/leader/clean":  "correct",
		"root/meta.properties/zeroed/follower/clean":              "correct",
	}
	storagematrix.Run(t, &o)
}

func TestStorageFaultMatrixWithoutFlushes(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	storagematrix.Run(t, &storagematrix.Options{
		StartCluster: startStorageCluster,
		NeverFlush:   true,
		Default:      map[string]string{"partition/.log/last/shortened/leader/crash": "correct"},
		Endurance:    storagematrix.Cover,
		Parallel:     testtier.Size{CI: 12},
	})
}

// storageCluster implements storagematrix.Cluster.
type storageCluster struct {
	t       *testing.T
	nodes   *testcluster.Cluster
	first   map[int]*testcluster.Broker // Addresses and directories do not change with a restart.
	running map[int]bool
}

func startStorageCluster(t *testing.T, voters bool, properties []string) storagematrix.Cluster {
	t.Helper()
	starter := testcluster.WithoutTasksOrFsync() // A kill loses no write, so an fsync would only cost time.
	starter.SchemaRegistry = brokerregistry.New
	c := &storageCluster{t: t, first: map[int]*testcluster.Broker{}, running: map[int]bool{}}
	if voters {
		c.nodes = starter.StartStaticQuorum(t, 3, properties...)
	} else {
		c.nodes = starter.StartWithDedicatedController(t, 3, properties...)
	}
	for id := 1; id <= 3; id++ {
		c.first[id] = c.nodes.Node(id)
		c.running[id] = true
	}
	return c
}

func (c *storageCluster) Addr(id int) string { return c.first[id].Addr }
func (c *storageCluster) Dir(id int) string  { return c.first[id].Dir }
func (c *storageCluster) RunPeriodicTasks()  { c.nodes.Clock().Advance(5 * time.Second) }

func (c *storageCluster) Start(ids ...int) error {
	errs := c.nodes.TryStartNodes(ids...)
	for i, id := range ids {
		c.running[id] = errs[i] == nil
	}
	return errors.Join(errs...)
}

func (c *storageCluster) Stop(id int) {
	c.nodes.StopNode(id)
	c.running[id] = false
}

func (c *storageCluster) Kill(id int) {
	if c.running[id] {
		c.nodes.KillNode(id)
	}
	c.running[id] = false
}

func (c *storageCluster) FailReads(id int, path string) bool {
	info, err := os.Stat(path)
	require.NoError(c.t, err)
	c.nodes.FailReads(id, info)
	return true
}
