package balance

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/balance/planner"
	"minikafka/internal/diskusage"
)

// awaitStrays waits until the stray logs are want: by topic, the start of the reason to keep each.
func (c *testCluster) awaitStrays(want map[string]string) (logs []StrayLog) {
	c.t.Helper()
	c.eventually(func(t *assert.CollectT) {
		var err error
		logs, _, err = ListStrayLogs(c.t.Context(), c.client)
		require.NoError(t, err)
		require.Len(t, logs, len(want))
		for i := range logs {
			l := &logs[i]
			require.Contains(t, want, l.Topic)
			require.Equal(t, want[l.Topic] == "", l.Redundant, "%+v", l)
			require.Contains(t, l.KeptBecause, want[l.Topic])
		}
	})
	return logs
}

func TestExecutorReclaimsOnlyRedundantStrayLogs(t *testing.T) {
	c := startCluster(t, 2)
	c.createSystemTopics()
	c.StartNodes(3, 4)
	c.createTopic("moved", 2, []int32{1, 3})
	c.createTopic("degraded", 2, []int32{1, 3})
	c.createTopic("deleted", 2, []int32{3})
	c.createTopic("unclean", 2, []int32{3, 4})
	c.StopNode(4)
	require.NoError(t, c.client.ProduceSync(t.Context(), &kgo.Record{Topic: "unclean"}).FirstErr())
	c.StopNode(3)
	c.StartNode(4)
	c.eventually(func(t *assert.CollectT) { // Broker 4 lacks the last record.
		_, err := c.admin.ElectLeaders(c.t.Context(), kadm.ElectLiveReplica, kadm.TopicsSet{"unclean": {0: {}}})
		require.NoError(t, err)
		require.Equal(t, int32(4), c.partition(t, "unclean").Leader)
	})
	c.place("unclean", 4, 1)
	c.place("unclean", 1, 2)
	c.place("moved", 1, 2)
	c.place("degraded", 1, 4)
	_, err := c.admin.DeleteTopics(t.Context(), "deleted")
	require.NoError(t, err)
	c.StopNode(4)
	c.StartNode(3)

	strays := map[string]string{
		"moved":    "",
		"degraded": "not fully replicated",
		"deleted":  "no such partition",
		"unclean":  "records that the partition's leader lacks",
	}
	c.awaitStrays(strays)
	c.eventually(func(t *assert.CollectT) {
		report, err := admin.NewCluster(c.client).Health(c.t.Context())
		require.NoError(t, err)
		require.Len(t, report.Notices, 1)
		require.Contains(t, report.Notices[0].Message, "broker 3 has 4 stray logs")
	})
	w := c.watch(c.newBalancer(), WatchOptions{Mode: ModeRepair, Settings: testSettings()})
	delete(strays, "moved")
	c.awaitStrays(strays)
	c.awaitRounds(w)
	logs := c.awaitStrays(strays)

	require.NoError(t, DeleteStrayLogs(t.Context(), c.client, logs))
	c.awaitStrays(nil)
	live := StrayLog{Broker: 3, Dir: logs[0].Dir, Name: "moved-0"}
	require.ErrorContains(t, DeleteStrayLogs(t.Context(), c.client, []StrayLog{live}), "is not a stray log")
}

func TestStrayLogIsKeptWithoutEvidence(t *testing.T) {
	type input struct {
		log       diskusage.StrayLog
		partition *planner.Partition
		leader    diskusage.LogEnd
		fenced    bool
	}
	isRedundant := func(change func(*input)) bool {
		in := input{
			log:       diskusage.StrayLog{Reassigned: true, End: &diskusage.LogEnd{Offset: 10, Epoch: 3}},
			partition: &planner.Partition{Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1, 2}},
			leader:    diskusage.LogEnd{Offset: 10, Epoch: 3},
		}
		change(&in)
		o := &observation{Snapshot: planner.Snapshot{Brokers: []planner.Broker{{ID: 1}, {ID: 2, Fenced: in.fenced}}}}
		l := StrayLog{reported: in.log}
		if o.reasonToKeep(&in.log, in.partition) == "" {
			l.setLeaderEnd(in.leader)
		}
		return l.Redundant
	}
	require.True(t, isRedundant(func(*input) {}))
	for name, change := range map[string]func(*input){
		"corrupt or truncated":    func(in *input) { in.log.Reassigned = false },
		"unreadable":              func(in *input) { in.log.End = nil },
		"all nodes lost metadata": func(in *input) { in.partition = nil },
		"all replicas lost data":  func(in *input) { in.leader.Offset = 0 },
		"leader lacks a record":   func(in *input) { in.leader.Offset = 9 },
		"leader lacks the epoch":  func(in *input) { in.leader = diskusage.LogEnd{Offset: 50, Epoch: 2} },
		"no epochs":               func(in *input) { in.log.End.Epoch, in.leader.Epoch = -1, -1 },
		"no leader":               func(in *input) { in.partition.Leader = -1 },
		"under-replicated":        func(in *input) { in.partition.ISR = []int32{1} },
		"offline replica":         func(in *input) { in.partition.Offline = []int32{2} },
		"unreachable replica":     func(in *input) { in.fenced = true },
		"being reassigned":        func(in *input) { in.partition.Removing = []int32{2} },
	} {
		require.False(t, isRedundant(change), name)
	}
}
