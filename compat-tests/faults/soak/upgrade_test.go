//go:build soak

package soak

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

var upgradeFrom = flag.String("upgrade-from", "", "absolute path of the older minikafka of TestUpgrade")

// upgradeRun is a workload on nodes whose binary changes.
type upgradeRun struct {
	*workload
	kills bool // Nodes are killed instead of stopped, so the other version recovers their logs.
	// oldProperties holds each node's server.properties without the configs of the new features.
	oldProperties map[int32][]byte
	schemas       *schemaClient
}

// TestUpgrade upgrades a cluster, uses the new features, downgrades it and upgrades it again, all under load.
func TestUpgrade(t *testing.T) {
	require.NotEmpty(t, *upgradeFrom, "the test needs -upgrade-from; run `make chaos NAME=upgrade`")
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
			u := &upgradeRun{w, test.kills, map[int32][]byte{}, &schemaClient{workload: w}}
			defer u.checkOutput()
			u.startOldVersion()
			u.runTransactions(1, time.Hour, func(context.Context) { u.changeVersions() })
			u.stopAndVerify()

			u.await("the deletion of the scratch topics", u.deleteScratchTopics)
			topics := slices.Concat(sequenceTopics, txncheckTopics, []string{schemasTopic})
			restored := u.restoreNextBackup()
			requireEqualLogs(t, restored.name, u.mustReadLogs(topics...), restored.mustReadLogs(topics...))
			u.awaitHealthy()
		})
	}
}

func (u *upgradeRun) startOldVersion() {
	for _, b := range u.Nodes {
		b.Binary = *upgradeFrom
		text, err := os.ReadFile(b.PropertiesPath())
		require.NoError(u.t, err)
		u.oldProperties[b.ID] = text
	}
	u.binary = *upgradeFrom
	if u.Quorum == brokerproc.DynamicQuorum {
		u.formatDynamicQuorum()
	}
	u.start()
	// The state is applied only once, because a broker that kept applying it would hide a loss.
	require.NoError(u.t, replaceFile(u.statePath(), stateFile(len(u.Nodes), u.retention, firstRevision)))
	u.mustCommand("apply", "-f", u.statePath())
	u.awaitCommand("diff", "-f", u.statePath())
	u.binary = currentBinary(u.t)
	u.startClients()
	u.startCommonSteps(5 * time.Second)
}

func (u *upgradeRun) changeVersions() {
	u.awaitProgress()
	u.upgrade()
	u.downgrade()
	u.upgrade()
}

// downgrade first disables the new features. The schema registry is unhealthy if an old node leads its topic.
func (u *upgradeRun) downgrade() {
	for _, b := range u.Nodes {
		require.NoError(u.t, os.WriteFile(b.PropertiesPath(), u.oldProperties[b.ID], 0o600))
	}
	u.roll("reconfiguration", u.binary)
	u.roll("downgrade", *upgradeFrom)
}

// upgrade enables the new features only after all nodes run the new version.
func (u *upgradeRun) upgrade() {
	u.roll("upgrade", u.binary)
	u.enableRegistry()
	u.configure("minikafka.backup.url="+u.backupURL(), "minikafka.backup.interval.ms=15000")
	u.roll("reconfiguration", u.binary)
	u.useNewFeatures()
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
	u.awaitCommand("diff", "-f", u.statePath())
	for _, b := range u.Nodes {
		require.Empty(u.t, b.StorageRepairs(), "node %d took the files of the other version for damaged", b.ID)
	}
}

// useNewFeatures leaves schemas, a restored topic, deleted topics and a new dynamic config in the cluster.
func (u *upgradeRun) useNewFeatures() {
	u.mustCommand("config", "set", "minikafka.deleted.topic.retention.ms=1800000")
	u.await("the schema registry", u.schemas.step)
	u.await("an undelete", u.undeleteTopic)
	u.await("a backup", func(ctx context.Context) error {
		_, err := u.completeBackups(ctx)
		return err
	})
	u.awaitHealthy()
}
