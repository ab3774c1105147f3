package soak

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

const upgradeStepPause = 5 * time.Second

// upgradeRun is a workload on nodes whose binary changes.
type upgradeRun struct {
	*workload
	previous string // The path of the old binary.
	kills    bool   // Nodes are killed instead of stopped, so the current version recovers their logs.
	schemas  *schemaClient
}

// TestUpgrade upgrades a cluster of a released commit under load. It then restores a backup of that
// version with the current one. Each commit needs a build, so only the endurance level tests them all. The
// release check stops the nodes of the oldest commit, and kills those of the newest.
func TestUpgrade(t *testing.T) {
	commits := sortByAge(t, brokerproc.Releases(t))
	stopped, killed := commits, commits
	if !testtier.AtLeast(t, testtier.Endurance) {
		stopped, killed = commits[:1], commits[len(commits)-1:]
	}
	for _, commit := range stopped {
		upgradeScenario{"three nodes", 3, brokerproc.StaticQuorum, false}.run(t, commit)
		upgradeScenario{"single node", 1, brokerproc.StaticQuorum, false}.run(t, commit)
	}
	for _, commit := range killed {
		upgradeScenario{"dynamic quorum with kills", 3, brokerproc.DynamicQuorum, true}.run(t, commit)
		upgradeScenario{"single node with kills", 1, brokerproc.DynamicQuorum, true}.run(t, commit)
	}
}

// sortByAge returns the commits from the oldest to the newest.
func sortByAge(t *testing.T, commits []string) []string {
	t.Helper()
	args := append([]string{"rev-list", "--no-walk", "--reverse", "--abbrev-commit", "--abbrev=8"}, commits...)
	out, err := exec.CommandContext(t.Context(), "git", args...).CombinedOutput()
	require.NoError(t, err, "%s\nIn a shallow clone, run: git fetch --unshallow", out)
	return strings.Fields(string(out))
}

// upgradeScenario is a cluster, and the way in which its nodes end.
type upgradeScenario struct {
	name   string
	nodes  int
	quorum brokerproc.Quorum
	kills  bool
}

// run runs the scenario as a subtest, starting from the binary of commit.
func (s upgradeScenario) run(t *testing.T, commit string) {
	t.Run(commit+"/"+s.name, func(t *testing.T) {
		previous := brokerproc.BinaryOf(t, commit)
		w := newWorkload(newSite(t, "cluster", s.nodes, s.quorum), 24*time.Hour)
		u := &upgradeRun{w, previous, s.kills, &schemaClient{workload: w}}
		defer u.checkOutput()
		u.startOldVersion()
		u.runTransactions(1, time.Hour, func(context.Context) { u.upgrade() })
		u.stopAndVerify()
		u.verifyBackups()
		u.awaitHealthy()
	})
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

// upgrade switches the nodes and then the commands to the current binary. That binary finds the directories
// of a topic that the old one has just deleted.
func (u *upgradeRun) upgrade() {
	u.awaitProgress()
	u.awaitNextBackup() // The backups of the current version then reuse the records of this one.
	u.await("a scratch topic", u.replaceScratchTopic)
	u.await("the deletion of the scratch topics", u.deleteScratchTopics)
	u.roll(currentBinary(u.t))
	u.binary = currentBinary(u.t)
	u.awaitCommand("diff", "-f", u.statePath())
}

// roll restarts each node with a binary. Every feature must make progress with each mixture of versions.
func (u *upgradeRun) roll(binary string) {
	for _, b := range u.Nodes {
		u.t.Logf("%s upgrade of node %d", time.Now().Format(time.TimeOnly), b.ID)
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
		require.Empty(u.t, b.StorageRepairs(), "node %d took the files of the old version for damaged", b.ID)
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
