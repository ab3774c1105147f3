package mirror

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/state"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

// join adds a member that commits nothing to the group billing.
func (s *site) join() *kgo.Client {
	client := s.newClient(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
		kgo.SessionTimeout(5*time.Minute), kgo.FetchMaxWait(100*time.Millisecond))
	s.awaitMembers(true)
	return client
}

func (s *site) awaitMembers(want bool) {
	s.eventually(func(c *assert.CollectT) {
		groups, err := s.local.listGroups(s.ctx, new(selector).selectsGroup)
		require.NoError(c, err)
		require.Equal(c, want, groups["billing"].hasMembers)
	})
}

func (s *site) failoverWarnings(opts FailoverOptions) string {
	s.t.Helper()
	result, err := s.Failover(s.ctx, testMirror, opts)
	require.NoError(s.t, err)
	return fmt.Sprint(result.Warnings)
}

func TestFailoverMovesGroupsBackOnce(t *testing.T) {
	east, west := startPair(t, "a", "b", "c")
	east.commit(1)
	east.commitAs("workers", 2, true)
	west.awaitCovered(west.newSyncer())
	west.commit(3)
	west.commitAs("workers", 3, true)
	west.commitAs("local", 3, false)
	require.Contains(t, west.failoverWarnings(FailoverOptions{DryRun: true}), "would be moved back: billing, workers")
	require.EqualValues(t, 3, west.groupOffset("billing", false))
	require.Regexp(t, "were moved back: billing, workers .*no known offset.*: local",
		west.failoverWarnings(FailoverOptions{}))
	require.EqualValues(t, 1, west.groupOffset("billing", false))
	require.EqualValues(t, 2, west.groupOffset("workers", true))
	require.EqualValues(t, 3, west.groupOffset("local", false))

	west.commit(2)
	west.failOver()
	require.EqualValues(t, 2, west.groupOffset("billing", false), "a rerun keeps the progress on a writable topic")
}

func TestFailoverRejectsGroupWithMembersInBothClusters(t *testing.T) {
	east, west := startPair(t, "a", "b", "c")
	east.commit(1)
	west.awaitCovered(west.newSyncer())
	west.commit(3)
	local := west.join()
	require.Contains(t, west.failoverWarnings(FailoverOptions{DryRun: true}), "have members here: billing")

	east.join()
	west.runCheckpoint(west.newSyncer())
	_, err := west.Failover(west.ctx, testMirror, FailoverOptions{})
	require.ErrorIs(t, err, admin.ErrRejected)
	require.ErrorContains(t, err, "have read further: billing")
	west.requireReadOnly()
	require.Contains(t, west.failoverWarnings(FailoverOptions{Force: true, DryRun: true}), "have members here: billing")
	local.Close()
	west.awaitMembers(false)
	west.failOver()
	require.EqualValues(t, 1, west.groupOffset("billing", false))
}

func TestFailoverWithUnreadableOffsetsNeedsForce(t *testing.T) {
	east, west := startPair(t, "a")
	east.commit(1)
	west.awaitCovered(west.newSyncer())
	west.InjectFault(testcluster.Fault{API: "ListGroups", Error: "CLUSTER_AUTHORIZATION_FAILED"})
	_, err := west.Failover(west.ctx, testMirror, FailoverOptions{})
	require.ErrorContains(t, err, "--force")
	west.requireReadOnly()
	require.Contains(t, west.failoverWarnings(FailoverOptions{Force: true}), "may skip records")
	west.produce(west.client, "b")
}

func TestFailoverWithUnreadableStateStoreNeedsForceOnlyIfGroupsHaveOffsets(t *testing.T) {
	fault := testcluster.Fault{API: "Fetch", Topic: state.Topic, Error: "TOPIC_AUTHORIZATION_FAILED"}
	east, west := startPair(t, "a", "b")
	west.awaitCovered(west.newSyncer())
	remove := west.InjectFault(fault)
	west.store = state.NewStore(west.client)
	require.Contains(t, west.failoverWarnings(FailoverOptions{DryRun: true}), "the RPO is unknown")

	remove()
	east.commit(1)
	west.runCheckpoint(west.newSyncer())
	west.commit(2)
	west.InjectFault(fault)
	west.store = state.NewStore(west.client)
	_, err := west.Failover(west.ctx, testMirror, FailoverOptions{})
	require.ErrorContains(t, err, state.Topic)
	require.ErrorContains(t, err, "--force")
	west.requireReadOnly()
	require.Contains(t, west.failoverWarnings(FailoverOptions{Force: true}), "may skip records")
	west.produce(west.client, "c")
}

func TestFailoverWaitsForOfflineStateStore(t *testing.T) {
	testtier.Require(t, testtier.Release)
	east, west := startPair(t, "a", "b")
	east.commit(1)
	west.awaitCovered(west.newSyncer())
	west.commit(2)
	west.local.timeout = brokerTimeout
	remove := west.InjectFault(testcluster.Fault{API: "ListOffsets", Topic: state.Topic, Error: "LEADER_NOT_AVAILABLE"})
	west.Progress = func(message string) {
		if strings.Contains(message, state.Topic) {
			remove()
		}
	}
	west.failOver()
	require.EqualValues(t, 1, west.groupOffset("billing", false))
}

func TestPromoteMovesGroupOfStoppingTopicBackToSource(t *testing.T) {
	for _, reverse := range []bool{false, true} {
		t.Run(fmt.Sprint("reverse=", reverse), func(t *testing.T) {
			east, west := startPair(t, "a", "b", "c")
			east.commit(1)
			west.awaitCovered(west.newSyncer())
			east.commit(2)
			_, _, topics, err := west.load(west.ctx, testMirror, nil)
			require.NoError(t, err)
			require.NoError(t, west.changeState(west.ctx, topics, mirrorspec.Stopping))
			require.NoError(t, west.awaitReports(west.ctx, topics, checkSettled))
			west.commit(3)
			west.promote(PromoteOptions{Reverse: reverse})
			require.EqualValues(t, 2, west.groupOffset("billing", false))
		})
	}
}

func TestStoredOffsetsOfDeletedGroupAreRemoved(t *testing.T) {
	east, west := startPair(t, "a")
	east.commit(1)
	west.awaitCovered(west.newSyncer())
	s := west.newSyncer()
	s.source.timeout = time.Minute // A slow check of the coordinators would postpone the removal.
	require.Len(t, s.state.sourceOffsets, 1)
	_, err := kadm.NewClient(east.client).DeleteGroup(east.ctx, "billing")
	require.NoError(t, err)
	west.runCheckpoint(s)
	require.Empty(t, west.newSyncer().state.sourceOffsets)
}

func TestRewindStopsAtLogStartAndIgnoresEarlierGeneration(t *testing.T) {
	orders := &topic{name: "orders"}
	tp := topicPartition{"orders", 0}
	reports := leaderReports{tp: {PartitionStatus: mirrorspec.PartitionStatus{LogStartOffset: 5}}}
	local := groupOffsets{"billing": {tp: {offset: 9}}}
	source := map[string]*sourceOffsets{"key": {Group: "billing", Topic: "orders", Offsets: []int64{1}}}
	plan := func() *rewindPlan { return planRewind(topicsByName([]*topic{orders}), reports, nil, local, source) }
	require.Equal(t, groupOffsets{"billing": {tp: {offset: 5, leaderEpoch: -1}}}, plan().changes)
	orders.spec.Generation = 2
	require.Equal(t, &rewindPlan{changes: groupOffsets{}, resets: groupOffsets{}, unknown: []string{"billing"}}, plan())
}

func TestReportsAreReadAgainIfNoBrokerRespondsInShortTimeout(t *testing.T) {
	_, west := startPair(t, "a")
	west.local.timeout = time.Nanosecond
	reports, err := west.local.readReports(west.ctx)
	require.NoError(t, err)
	require.Contains(t, reports, topicPartition{"orders", 0})
}

func TestStoredOffsetsOfDeletedCopyAreRemoved(t *testing.T) {
	east, west := startPair(t, "a")
	east.CreateTopic("output", 1)
	require.NoError(t, west.syncOnce())
	east.commit(1)
	west.awaitCovered(west.newSyncer())
	s := west.newSyncer()
	require.Len(t, s.state.sourceOffsets, 1)

	west.failOver("orders")
	west.runCheckpoint(s)
	require.Len(t, west.newSyncer().state.sourceOffsets, 1, "a resync can make the topic a copy again")
	west.deleteTopic("orders")
	west.eventually(func(c *assert.CollectT) {
		west.runCheckpoint(s)
		require.Empty(c, s.state.sourceOffsets)
	})
	require.Empty(t, west.newSyncer().state.sourceOffsets)
}

func TestFailoverKeepsOffsetsOfGroupThatIsNoLongerSelected(t *testing.T) {
	east, west := startPair(t, "a", "b", "c")
	east.commit(1)
	west.awaitCovered(west.newSyncer())
	_, err := west.Alter(west.ctx, testMirror, func(def *mirrorspec.Mirror) { def.Groups = "other" }, nil, false)
	require.NoError(t, err)
	west.commit(3)
	west.failOver()
	require.EqualValues(t, 3, west.groupOffset("billing", false))
}

func TestFailoverWaitsForCoordinatorBeyondRequestTimeout(t *testing.T) {
	testtier.Require(t, testtier.Release)
	east, west := startPair(t, "a", "b", "c")
	east.commit(1)
	west.awaitCovered(west.newSyncer())
	west.commit(3)
	remove := west.InjectFault(testcluster.Fault{API: "ListGroups", Error: "COORDINATOR_LOAD_IN_PROGRESS"})
	start := time.Now()
	west.Progress = func(message string) {
		if strings.Contains(message, "--force") && time.Since(start) > requestTimeout+time.Second {
			remove()
		}
	}
	west.failOver()
	require.EqualValues(t, 1, west.groupOffset("billing", false))
}

func TestFailoverRerunPrintsResetCommandsForStoppedTopics(t *testing.T) {
	east, west := startPair(t, "a", "b", "c")
	east.commit(1)
	east.commitAs("night shift", 2, false)
	east.commitAs("idle", 2, false)
	west.awaitCovered(west.newSyncer())
	west.commit(3)
	west.commitAs("night shift", 3, false)
	remove := west.InjectFault(testcluster.Fault{API: "ListGroups", Error: "CLUSTER_AUTHORIZATION_FAILED"})
	assert.Contains(t, west.failoverWarnings(FailoverOptions{Force: true}), "run minikafka mirror failover again")
	remove()
	warnings := west.failoverWarnings(FailoverOptions{})
	require.Contains(t, warnings, "keep their offsets: billing, \"night shift\"\n")
	require.Contains(t, warnings, "minikafka group reset billing --topic orders --partition 0 --to 1")
	require.Contains(t, warnings, "minikafka group reset GROUP --topic orders --partition 0 --to 2")
	require.EqualValues(t, 3, west.groupOffset("billing", false))

	west.InjectFault(testcluster.Fault{API: "OffsetFetch", Error: "UNKNOWN_SERVER_ERROR"})
	require.Contains(t, west.failoverWarnings(FailoverOptions{}), "failed to compare the groups")
}

func TestVerifyReportsOffsetThatSourceGroupHasOnlyInCopy(t *testing.T) {
	east, west := startPair(t, "a")
	east.CreateTopic("output", 1)
	east.eventually(func(c *assert.CollectT) {
		require.NoError(c, east.adm.CommitAllOffsets(east.ctx, "billing", kadm.Offsets{"output": {0: {
			Topic: "output",
		}}}))
	})
	west.commit(1)
	west.commitAs("local", 1, false)
	differences := west.verify(VerifyOptions{})
	require.Contains(t, differences, "notice group billing has offsets for which the source has none")
	require.NotContains(t, differences, "group local")
}

// The test deletes the group, because a listing omits it in the same way as one without a coordinator.
func TestUnlistedGroupIsKeptWhileCoordinatorIsUnavailable(t *testing.T) {
	east, west := startPair(t, "a", "b", "c")
	east.commit(1)
	sync := west.newSyncer()
	west.awaitCovered(sync)
	require.Len(t, sync.state.sourceOffsets, 1)
	remove := east.InjectFault(testcluster.Fault{
		API: "ListOffsets", Topic: "__consumer_offsets", Error: "KAFKA_STORAGE_ERROR",
	})
	_, err := kadm.NewClient(east.client).DeleteGroup(east.ctx, "billing")
	require.NoError(t, err)
	west.eventually(func(c *assert.CollectT) {
		west.runCheckpoint(sync)
		assert.False(c, sync.coordinatorGapAt.IsZero())
	})
	require.Len(t, sync.state.sourceOffsets, 1)
	_, pending, err := east.clampOffsets(east.ctx, nil, nil, nil)
	require.NoError(t, err)
	require.Contains(t, pending, "failed to list the groups in __consumer_offsets-0")
	_, _, err = sync.readGroups(west.ctx, sync.source)
	require.ErrorContains(t, err, "__consumer_offsets-0", "promote and verify must not omit the group")

	remove()
	west.eventually(func(c *assert.CollectT) {
		west.runCheckpoint(sync)
		assert.Empty(c, sync.state.sourceOffsets)
	})
}

// The broker gives no evidence of the outage here, like Apache Kafka to a principal that may not describe
// __consumer_offsets.
func TestUnlistedGroupIsKeptUntilItsCoordinatorConfirmsDeletion(t *testing.T) {
	east, west := startPair(t, "a")
	east.commit(1)
	sync := west.newSyncer(kgo.RetryTimeout(100 * time.Millisecond))
	sync.source.timeout = time.Minute
	sync.timers.topicSync = 0
	west.awaitCovered(sync)
	_, err := kadm.NewClient(east.client).DeleteGroup(east.ctx, "billing")
	require.NoError(t, err)
	remove := east.InjectFault(testcluster.Fault{API: "OffsetFetch", Error: "COORDINATOR_NOT_AVAILABLE"})
	west.runCheckpoint(sync)
	require.Len(t, sync.state.sourceOffsets, 1)
	remove()
	west.eventually(func(c *assert.CollectT) {
		west.runCheckpoint(sync)
		assert.Empty(c, sync.state.sourceOffsets)
	})
}

// localOffsetChanges returns ways to change the copied offsets of the groups billing and workers.
func localOffsetChanges() map[string]func(*site) {
	return map[string]func(*site){
		"delete offsets": func(s *site) {
			for _, group := range []string{"billing", "workers"} {
				_, err := admin.NewCluster(s.client).DeleteGroupOffsets(s.ctx, group, "orders", nil, false)
				require.NoError(s.t, err)
			}
		},
		"delete groups": func(s *site) {
			for _, group := range []string{"billing", "workers"} {
				require.NoError(s.t, admin.NewCluster(s.client).DeleteInactiveGroup(s.ctx, group))
			}
		},
		"reset": func(s *site) {
			s.commit(1)
			s.commitAs("workers", 1, true)
		},
	}
}

func TestOnlyMissingOffsetsOfIdleGroupsAreRestored(t *testing.T) {
	for name, change := range localOffsetChanges() {
		t.Run(name, func(t *testing.T) {
			east, west := startPair(t, "a", "b", "c")
			east.commit(2)
			east.commitAs("workers", 2, true)
			sync := west.newSyncer()
			sync.timers.topicSync = 0
			west.awaitCovered(sync)
			offsets := func() []int64 {
				return []int64{west.groupOffset("billing", false), west.groupOffset("workers", true)}
			}
			change(west)
			west.runCheckpoint(sync)
			if name == "reset" {
				require.Equal(t, []int64{1, 1}, offsets(), "after a checkpoint")
				sync.recommitAt = time.Time{}
				west.runCheckpoint(sync)
				require.Equal(t, []int64{1, 1}, offsets(), "after a recommit")
				require.Contains(t, west.failoverWarnings(FailoverOptions{}), "repeat records: billing, workers")
				require.Equal(t, []int64{1, 1}, offsets())
				return
			}
			require.Equal(t, []int64{2, 2}, offsets(), "after a checkpoint")
			change(west)
			require.Contains(t, west.failoverWarnings(FailoverOptions{DryRun: true}), "would be restored: billing")
			require.Equal(t, []int64{0, 0}, offsets())
			require.Contains(t, west.failoverWarnings(FailoverOptions{}), "were restored: billing, workers")
			require.Equal(t, []int64{2, 2}, offsets())
		})
	}
}

func (s *site) deleteGroup(group string) {
	s.t.Helper()
	require.NoError(s.t, admin.NewCluster(s.client).DeleteInactiveGroup(s.ctx, group))
}

func TestUnreadableIdleGroupDoesNotAffectOtherGroups(t *testing.T) {
	for _, code := range []string{"GROUP_AUTHORIZATION_FAILED", "UNKNOWN_SERVER_ERROR"} {
		t.Run(code, func(t *testing.T) {
			east, west := startPair(t, "a", "b", "c")
			for _, group := range []string{"billing", "lost", "unreadable"} {
				east.commitAs(group, 2, false)
			}
			sync := west.newSyncer()
			sync.timers.topicSync = 0
			west.awaitCovered(sync)
			west.commitAs("unreadable", 1, false)
			west.deleteGroup("lost")
			east.commit(3)
			sync.copier.local = &cluster{client: west.client, timeout: time.Minute}
			remove := west.InjectFault(testcluster.Fault{API: "OffsetFetch", Group: "unreadable", Error: code})
			position, err := sync.takeCheckpoint(west.ctx, sync.topics)
			require.NoError(t, err)
			_, local, topics, err := west.load(west.ctx, testMirror, nil)
			require.NoError(t, err)
			require.NoError(t, sync.commitCheckpoint(west.ctx, position, local, topics, false))
			require.EqualValues(t, 3, west.groupOffset("billing", false))
			remove()
			require.EqualValues(t, 1, west.groupOffset("unreadable", false))
			if code != "GROUP_AUTHORIZATION_FAILED" { // The fault denies every group of a request.
				require.EqualValues(t, 2, west.groupOffset("lost", false))
			}
		})
	}
}

func TestPromoteRestoresOnlyStoredOffsetsOfStoppingTopic(t *testing.T) {
	east, west := startPair(t, "a", "b", "c")
	east.commit(1)
	east.commitAs("deleted", 1, false)
	west.awaitCovered(west.newSyncer())
	_, _, topics, err := west.load(west.ctx, testMirror, nil)
	require.NoError(t, err)
	require.NoError(t, west.changeState(west.ctx, topics, mirrorspec.Stopping))
	require.NoError(t, west.awaitReports(west.ctx, topics, checkSettled))
	east.commit(3)
	east.commitAs("new", 3, false)
	east.deleteGroup("deleted")
	west.deleteGroup("deleted")
	west.deleteGroup("billing")
	warnings := fmt.Sprint(west.promote(PromoteOptions{}).Warnings)
	require.EqualValues(t, 1, west.groupOffset("billing", false))
	require.Zero(t, west.groupOffset("new", false))
	require.Zero(t, west.groupOffset("deleted", false))
	require.Regexp(t, "auto.offset.reset[^:]*: new", warnings)
}

func TestOffsetIsNotRestoredWithoutLeaderReport(t *testing.T) {
	_, west := startPair(t, "a")
	def, _, topics, err := west.load(west.ctx, testMirror, nil)
	require.NoError(t, err)
	warnings, err := rewind{Admin: west.Admin, def: def, topics: topics, offsets: map[string]*sourceOffsets{
		"key": {Group: "billing", Topic: "orders", Origin: topics[0].offsetsOrigin(), Offsets: []int64{5}},
	}}.run(west.ctx)
	require.NoError(t, err)
	require.Zero(t, west.groupOffset("billing", false))
	require.Contains(t, fmt.Sprint(warnings), "has not reported its end offset: billing")
}

func TestFailoverReadsUnlistedShareGroup(t *testing.T) {
	_, west := startSharePair(t)
	west.deleteGroup("workers") // A listing omits it in the same way as a group without a coordinator.
	remove := west.InjectFault(testcluster.Fault{API: "DescribeShareGroupOffsets", Error: "UNKNOWN_SERVER_ERROR"})
	_, err := west.Failover(west.ctx, testMirror, FailoverOptions{})
	require.ErrorContains(t, err, "failed to fetch the offsets of share group")
	remove()
	require.Zero(t, west.groupOffset("workers", true))
	require.Contains(t, west.failoverWarnings(FailoverOptions{}), "were restored: workers")
}

func TestLoweredOffsetOutlastsRestartOfSyncTask(t *testing.T) {
	east, west := startPair(t, "a", "b", "c")
	east.commit(2)
	sync := west.newSyncer()
	west.awaitCovered(sync)
	west.runCheckpoint(sync)
	west.commit(1)
	for range 2 {
		sync = west.newSyncer()
		west.runCheckpoint(sync)
		require.EqualValues(t, 1, west.groupOffset("billing", false))
	}

	// This task stops after it has stored an offset and before it commits it.
	east.commit(3)
	position, err := sync.takeCheckpoint(west.ctx, sync.topics)
	require.NoError(t, err)
	_, local, topics, err := west.load(west.ctx, testMirror, nil)
	require.NoError(t, err)
	require.NoError(t, sync.storeSourceOffsets(west.ctx, position, local, topics))
	west.runCheckpoint(west.newSyncer())
	require.EqualValues(t, 3, west.groupOffset("billing", false))
}

func TestFailoverRejectsIncompleteTopicIfOffsetsWereCopied(t *testing.T) {
	east, west := startPair(t, "input")
	east.commit(1)
	sync := west.newSyncer()
	west.awaitCovered(sync)
	requireRejected := func(opts FailoverOptions, reason string) {
		t.Helper()
		_, err := west.Failover(west.ctx, testMirror, opts)
		require.ErrorIs(t, err, admin.ErrRejected)
		require.Regexp(t, "(?s)"+reason+".*--allow-incomplete-topics", err.Error())
		west.requireReadOnly()
	}

	east.CreateTopic("output", 1)
	plan, err := sync.planTopics(west.ctx, &snapshot{topics: topicsByName(sync.topics)})
	require.NoError(t, err)
	sync.plan = *plan
	require.NoError(t, sync.runRound(west.ctx))
	requireRejected(FailoverOptions{}, "no copy: output")

	west.eventually(func(c *assert.CollectT) {
		require.True(c, sync.runTopicRound(west.ctx))
		require.True(c, west.hasTopic("output"))
	})
	for _, opts := range []FailoverOptions{{}, {DryRun: true}, {Topics: []string{"output"}}} {
		requireRejected(opts, "initial copy: output")
	}
	west.failoverWarnings(FailoverOptions{Topics: []string{"orders"}, DryRun: true})
	for _, opts := range []FailoverOptions{{Force: true, DryRun: true}, {AllowIncompleteTopics: true}} {
		require.Regexp(t, "initial copy is incomplete[^:]*: output", west.failoverWarnings(opts))
	}
	west.failOver() // A rerun needs no flag.
}
