package soak

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// previousRelease is the Git tag from which an upgrade must work. It is empty until the first release,
// and the test then upgrades from the current binary.
const previousRelease = ""

var upgradeFrom = flag.String("upgrade-from", "", "absolute path of a minikafka to use instead of previousRelease")

const upgradeStepPause = 5 * time.Second

// previousBinary returns the path of the binary from which the test upgrades.
func previousBinary(t *testing.T) string {
	switch {
	case *upgradeFrom != "":
		return *upgradeFrom
	case previousRelease == "":
		t.Log("there is no previous release; upgrading from the current binary")
		return currentBinary(t)
	}
	prereq.Need(t, prereq.Commit(previousRelease))
	return filepath.Join(brokerproc.CompatTestsDir(), ".cache", "commits", "minikafka-"+previousRelease)
}

// upgradeRun is a workload on nodes whose binary changes.
type upgradeRun struct {
	*workload
	previous string // The path of the old binary.
	kills    bool   // Nodes are killed instead of stopped, so the other version recovers their logs.
	schemas  *schemaClient
}

// TestUpgrade upgrades a cluster, downgrades it and upgrades it again, all under load. It then restores a
// backup of each version with the current one.
func TestUpgrade(t *testing.T) {
	testtier.Require(t, testtier.Release)
	previous := previousBinary(t)
	for _, test := range []struct {
		name   string
		nodes  int
		quorum brokerproc.Quorum
		kills  bool
	}{
		{"three nodes", 3, brokerproc.StaticQuorum, false},
		{"dynamic quorum with kills", 3, brokerproc.DynamicQuorum, true},
		{"single node", 1, brokerproc.StaticQuorum, false},
		{"single node with kills", 1, brokerproc.DynamicQuorum, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newWorkload(newSite(t, "cluster", test.nodes, test.quorum), 24*time.Hour)
			u := &upgradeRun{w, previous, test.kills, &schemaClient{workload: w}}
			defer u.checkOutput()
			u.startOldVersion()
			u.runTransactions(1, time.Hour, func(context.Context) { u.changeVersions() })
			u.stopAndVerify()
			u.verifyBackups()
			u.awaitHealthy()
		})
	}
}

func (u *upgradeRun) startOldVersion() {
	for _, b := range u.Nodes {
		b.Binary = u.previous
	}
	u.binary = u.previous
	u.enableRegistry()
	u.configure("minikafka.backup.url="+u.backupURL(), "minikafka.backup.interval.ms=15000")
	if u.Quorum == brokerproc.DynamicQuorum {
		u.formatDynamicQuorum()
	}
	u.start()
	// The state is applied only once, because a broker that kept applying it would hide a loss.
	require.NoError(u.t, replaceFile(u.statePath(), stateFile(len(u.Nodes), u.retention, firstRevision)))
	u.mustCommand("apply", "-f", u.statePath())
	u.awaitCommand("diff", "-f", u.statePath())
	u.startClients()
	u.startCommonSteps(upgradeStepPause)
	u.repeat(u.steps, "schema registry", upgradeStepPause, u.schemas.step)
}

func (u *upgradeRun) changeVersions() {
	u.awaitProgress()
	u.awaitNextBackup() // The backups of the current version then reuse the records of this one.
	u.changeVersion("upgrade", currentBinary(u.t))
	u.changeVersion("downgrade", u.previous)
	u.changeVersion("upgrade", currentBinary(u.t))
}

// changeVersion switches the nodes and then the commands to a binary. The binary finds the directories
// of a topic that the other version has just deleted.
func (u *upgradeRun) changeVersion(description, binary string) {
	u.await("a scratch topic", u.replaceScratchTopic)
	u.await("the deletion of the scratch topics", u.deleteScratchTopics)
	u.roll(description, binary)
	u.binary = binary
	u.awaitCommand("diff", "-f", u.statePath())
}

// roll restarts each node with a binary, as docs/operations/upgrade.md describes. Every feature must make
// progress with each mixture of versions.
func (u *upgradeRun) roll(description, binary string) {
	for _, b := range u.Nodes {
		u.t.Logf("%s %s of node %d", time.Now().Format(time.TimeOnly), description, b.ID)
		// The topic with two replicas cannot accept writes without one of them.
		u.awaitCommand("cluster", "check-restart", fmt.Sprint(b.ID), "--allow-unavoidable", "--wait", "20s")
		require.True(u.t, u.Running(), "a node has exited")
		if u.kills {
			require.NoError(u.t, b.Kill())
		} else {
			u.stopCleanly(b)
		}
		b.Binary = binary
		u.start()
		u.awaitProgress()
	}
	for _, b := range u.Nodes {
		require.Empty(u.t, b.StorageRepairs(), "node %d took the files of the other version for damaged", b.ID)
	}
}

// verifyBackups compares two restored backups with the cluster, whose clients must have stopped: a
// scheduled one in the store that both versions have written, and one that only the old binary has written.
func (u *upgradeRun) verifyBackups() {
	u.await("the deletion of the scratch topics", u.deleteScratchTopics)
	oldURL := filepath.Join(u.Dir, "old-backup")
	u.binary = u.previous
	u.mustCommand("backup", "create", "--url", oldURL)
	u.binary = currentBinary(u.t)

	topics := slices.Concat(sequenceTopics, txncheckTopics, []string{schemasTopic})
	source := u.mustReadLogs(topics...)
	for url, id := range map[string]string{oldURL: "latest", u.backupURL(): u.awaitNextBackup()} {
		restored := u.restoreBackup(url, id)
		requireEqualLogs(u.t, "cluster restored from "+filepath.Base(url), source, restored.mustReadLogs(topics...))
		restored.await("the schemas", func(ctx context.Context) error { return u.schemas.checkSchemas(ctx, restored) })
	}
}
