package faults

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/spec/health"
	"minikafka/internal/testutil/testclient"
)

// remedyCase produces a problem of a replica, and follows one of its remedies.
type remedyCase struct {
	name string
	code health.Code
	// hasEligibleReplica selects the cluster of startLostEndTest instead of a running one with the topic t.
	hasEligibleReplica bool
	properties         []string
	produce            func(*remedyTest)
	// steps quotes the remedy that health gives, or the runbook's section for the code. A command runs through the
	// CLI, and any other step calls an entry of remedyTest.actions.
	steps []string
}

// remedyTest is the cluster of a remedyCase.
type remedyTest struct {
	*lostEndTest
	// arguments holds pairs of a placeholder in a command and its value.
	arguments []string
	// actions holds what an operator does besides commands, by the words of the remedy.
	actions map[string]func()
	// finish, if not nil, brings back a broker whose data the remedy has given up.
	finish func()
}

const (
	showTopic       = "minikafka topic show TOPIC"
	electUncleanly  = "kafka-leader-election --election-type unclean --topic TOPIC --partition N"
	scrubOften      = "minikafka.log.scrub.interval.ms=1000"
	continueWithout = "minikafka config set minikafka.sole.replica.strict.enable=false"
	electByConfig   = "set `unclean.leader.election.enable=true` on the topic"
	startOthers     = "Start the other replicas"
	restartNode     = "Repair or replace the disk, then restart the node"
	startEmpty      = "start it with the same node.id and addresses, and an empty data directory"
	putFilesBack    = "stop the broker, put the missing files back"
	redundantMark   = "0000a5519ed00000"
	twoDirs         = "log.dirs={dir}/a,{dir}/b"
	ownMetadataDir  = "metadata.log.dir={dir}/metadata"
	// largeRecordBytes is the size of a record of createLargeTopic.
	largeRecordBytes = 600 << 10
)

// stop stops brokers, and makes the action with the given words start them.
func (s *remedyTest) stop(action string, ids ...int) {
	for _, id := range ids {
		s.StopNode(id)
	}
	s.actions[action] = func() { s.StartNodes(ids...) }
}

// restart restarts brokers one at a time, with an additional config.
func (s *remedyTest) restart(property string, ids ...int) {
	s.AddProperties(property)
	for _, id := range ids {
		s.StopNode(id)
		s.StartNode(id)
	}
}

// stopLeaderLast stops all brokers, so that only broker 1 is eligible to lead a topic.
func (s *remedyTest) stopLeaderLast(topic string) {
	s.StopNode(3)
	s.StopNode(2)
	s.awaitISRWithoutELR(topic, 1)
	s.StopNode(1)
}

// replaceDisk starts a stopped broker with an empty disk.
func (s *remedyTest) replaceDisk(id int) {
	require.NoError(s.t, os.RemoveAll(s.dirs[id]))
	s.StartNode(id)
}

// createSoleTopic creates the topic sole with two records on broker 1, and selects it for commands.
func (s *remedyTest) createSoleTopic(configs map[string]string) {
	testclient.CreateAssignedTopic(s.t, s.client, "sole", configs, []int32{1})
	testclient.ProduceValues(s.t, s.client, "sole", "first")
	testclient.ProduceValues(s.t, s.client, "sole", "second")
	s.arguments = []string{"TOPIC", "sole"}
}

// corrupt damages a record of topic t on the given running brokers.
func (s *remedyTest) corrupt(ids ...int) {
	for _, id := range ids {
		corruptText(s.t, s.firstSegment(id, "t"), "first")
	}
}

// awaitEligibleReplica makes broker 1 lead and wait for broker 2, which is down.
func (s *remedyTest) awaitEligibleReplica() {
	s.StartNode(1)
	s.StartNode(3)
	s.awaitWait()
	s.actions["Start broker 2"] = func() { s.StartNode(2) }
	s.actions[electByConfig] = func() {
		s.run("topic alter t -c unclean.leader.election.enable=true --allow-data-loss")
	}
}

func (s *remedyTest) loseEligibleReplica() {
	s.awaitEligibleReplica()
	s.arguments, s.finish = []string{"ID", "2"}, func() { s.replaceDisk(2) }
}

// addStrayLog gives broker 3 a copy of broker 1's log of a topic as a stray log, whose name has the given mark.
func (s *remedyTest) addStrayLog(topic, mark string) {
	name := topic + "-0.0123456789abcdef" + mark + "-stray"
	s.StopNode(3)
	require.NoError(s.t, os.CopyFS(filepath.Join(s.dirs[3], name), os.DirFS(filepath.Join(s.dirs[1], topic+"-0"))))
	s.StartNode(3)
	s.awaitPartition("t", 1, 3)
	s.arguments = []string{"ID", "3", "NAME", name}
}

// createLargeTopic creates the topic large with four segments of one record each, and selects it for commands.
func (s *remedyTest) createLargeTopic(replicas ...int32) {
	testclient.CreateAssignedTopic(s.t, s.client, "large", map[string]string{"segment.bytes": "1048576"}, replicas)
	for _, text := range []string{"first", "second", "third", "fourth"} {
		testclient.ProduceValues(s.t, s.client, "large", text+strings.Repeat(" ", largeRecordBytes))
	}
	s.awaitPartition("large", replicas[0], len(replicas))
	s.arguments = []string{"TOPIC", "large"}
}

// limitDisk leaves a broker's disk the given number of free bytes, and returns a function that grows the disk.
func (s *remedyTest) limitDisk(id int, free int64) (grow func()) {
	capacity := &hostOf(s.Cluster, id).capacity
	capacity.Store(segmentBytes(s.dirs[id]) + free)
	return func() { capacity.Store(0) }
}

// fillDisk fills the disk of broker 3 with the topic large.
func (s *remedyTest) fillDisk() {
	s.createLargeTopic(1, 2, 3)
	s.actions["Add disk space"] = s.limitDisk(3, 0)
	s.arguments = append(s.arguments, "MS", "1")
}

// failDirectory fails the log directory of broker 3 that has the given topic.
func (s *remedyTest) failDirectory(topic string, isReplaced bool) {
	logs, _ := filepath.Glob(filepath.Join(s.dirs[3], "*", topic+"-0"))
	require.Len(s.t, logs, 1)
	s.FailDisk(3, filepath.Dir(logs[0])+"/")
	s.actions[restartNode] = func() {
		s.KillNode(3) // A clean shutdown returns the directory's error, which would fail the test.
		s.awaitProblem(1, health.BrokerDown, true)
		if isReplaced {
			require.NoError(s.t, os.RemoveAll(filepath.Dir(logs[0])))
		}
		s.StartNode(3)
	}
}

// removeFile moves a file or directory out of a stopped broker's log directory, and starts the broker.
func (s *remedyTest) removeFile(id int, name string) {
	path, backup := filepath.Join(s.dirs[id], name), filepath.Join(s.t.TempDir(), "backup")
	require.NoError(s.t, os.Rename(path, backup))
	s.StartNode(id)
	s.actions[putFilesBack] = func() {
		s.StopNode(id)
		require.NoError(s.t, os.Rename(backup, path))
		s.StartNode(id)
	}
}

// removeFromLastCopy removes a file of the topic large from broker 1, which stops after any other replica.
func (s *remedyTest) removeFromLastCopy(name string, replicas ...int32) {
	s.createLargeTopic(replicas...)
	if len(replicas) > 1 {
		s.stopLeaderLast("large")
		s.actions[startOthers] = func() { s.StartNodes(2, 3) }
	} else {
		s.StopNode(1)
	}
	s.removeFile(1, name)
}

// makeLastCopyUnreadable makes reads of topic t fail on broker 1, which is the only eligible replica.
func (s *remedyTest) makeLastCopyUnreadable() {
	segment := s.firstSegment(1, "t")
	s.stopLeaderLast("t")
	info, err := os.Stat(segment)
	require.NoError(s.t, err)
	require.NoError(s.t, os.Remove(strings.TrimSuffix(segment, "log")+"index")) // The load must read the segment.
	s.FailReads(1, info)
	s.StartNodes(1, 2, 3)
	s.actions["Repair the disk and restart the broker"] = func() {
		s.StopNode(1)
		require.NoError(s.t, os.Chtimes(segment, time.Time{}, info.ModTime().Add(time.Second))) // See FailReads.
		s.StartNode(1)
	}
}

// corruptSegmentWithBackup damages the first segment of the topic sole, of which the operator has a copy.
func (s *remedyTest) corruptSegmentWithBackup() {
	s.createSoleTopic(nil)
	segment := s.firstSegment(1, "sole")
	backup, err := os.ReadFile(segment)
	require.NoError(s.t, err)
	corruptText(s.t, segment, "first")
	s.actions["Restore the segment"] = func() {
		s.StopNode(1)
		require.NoError(s.t, os.WriteFile(segment, backup, 0o600))
		for _, name := range []string{
			"00000000000000000000.index", "corruption-checkpoint", "09223372036854775807.manifest.deleted",
		} {
			require.NoError(s.t, os.Remove(filepath.Join(filepath.Dir(segment), name)))
		}
		s.StartNode(1)
	}
}

func diskRemedies() []remedyCase {
	return []remedyCase{
		{
			name: "repaired directory", code: health.DiskFailed, properties: []string{twoDirs, ownMetadataDir},
			produce: func(s *remedyTest) { s.failDirectory("t", false) }, steps: []string{restartNode},
		},
		{
			name: "replaced directory", code: health.DiskFailed, properties: []string{twoDirs, ownMetadataDir},
			produce: func(s *remedyTest) { s.failDirectory("t", true) }, steps: []string{restartNode},
		},
		{
			name: "replaced directory of only replica", code: health.DiskFailed,
			properties: []string{twoDirs, ownMetadataDir}, steps: []string{restartNode},
			produce: func(s *remedyTest) {
				s.createLargeTopic(3)
				s.failDirectory("large", true)
			},
		},
		{
			name: "stalled disk", code: health.DiskStalled, steps: []string{"when the disk responds"},
			produce: func(s *remedyTest) {
				resume := s.StallDisk(3)
				s.t.Cleanup(resume)
				s.actions["when the disk responds"] = resume
			},
		},
		{
			name: "full disk grows", code: health.DiskFull,
			produce: (*remedyTest).fillDisk, steps: []string{"Add disk space"},
		},
		{
			name: "full disk with old records", code: health.DiskFull,
			produce: (*remedyTest).fillDisk,
			steps:   []string{"minikafka topic alter TOPIC -c retention.ms=MS --allow-data-loss"},
		},
		{
			name: "full disk with unused topic", code: health.DiskFull,
			produce: (*remedyTest).fillDisk, steps: []string{"minikafka topic delete TOPIC"},
		},
		{
			name: "full disk with stray log", code: health.DiskFull, steps: []string{"minikafka broker stray delete"},
			produce: func(s *remedyTest) {
				s.createLargeTopic(1, 2)
				s.addStrayLog("large", redundantMark)
				s.limitDisk(3, 0)
			},
		},
		{
			name: "full disk and a new broker", code: health.DiskFull, steps: []string{"minikafka cluster balance"},
			produce: func(s *remedyTest) {
				s.createLargeTopic(3)
				s.StartNode(4)
				hostOf(s.Cluster, 4).capacity.Store(1 << 30)
				s.limitDisk(3, 0)
			},
		},
	}
}

func missingFileRemedies() []remedyCase {
	const log, segment = "large-0", "large-0/00000000000000000001.log"
	return []remedyCase{
		{
			name: "last copy lacks a segment", code: health.LogUnavailable, steps: []string{startOthers},
			produce: func(s *remedyTest) { s.removeFromLastCopy(segment, 1, 2, 3) },
		},
		{
			name: "last copy is missing", code: health.LogUnavailable,
			steps: []string{"Start the partition's other replicas", electUncleanly},
			produce: func(s *remedyTest) {
				s.removeFromLastCopy(log, 1, 2, 3)
				s.actions["Start the partition's other replicas"] = s.actions[startOthers]
			},
		},
		{
			name: "no space for a missing segment", code: health.LogUnavailable, steps: []string{"free disk space"},
			produce: func(s *remedyTest) {
				s.createLargeTopic(1, 2, 3)
				s.StopNode(3)
				s.actions["free disk space"] = s.limitDisk(3, -largeRecordBytes/2) // Half of the segment fits.
				s.removeFile(3, segment)
				s.await(func(ctx context.Context, c *assert.CollectT) {
					output, _ := runCommand(ctx, s.Addrs()[0], "cluster health") // It fails unless all is healthy.
					require.Contains(c, output, "waiting for free disk space")
				})
			},
		},
		{
			name: "strict only replica lacks a segment", code: health.LogUnavailable, properties: []string{strict},
			produce: func(s *remedyTest) { s.removeFromLastCopy(segment, 1) }, steps: []string{continueWithout},
		},
		{
			name: "segment of strict only replica returns", code: health.LogUnavailable, properties: []string{strict},
			produce: func(s *remedyTest) { s.removeFromLastCopy(segment, 1) }, steps: []string{putFilesBack},
		},
		{
			name: "strict only replica is missing", code: health.LogUnavailable, properties: []string{strict},
			produce: func(s *remedyTest) { s.removeFromLastCopy(log, 1) }, steps: []string{continueWithout},
		},
		{
			name: "log of strict only replica returns", code: health.LogUnavailable, properties: []string{strict},
			produce: func(s *remedyTest) { s.removeFromLastCopy(log, 1) }, steps: []string{putFilesBack},
		},
	}
}

func brokerRemedies() []remedyCase {
	return []remedyCase{
		{
			name: "stopped broker", code: health.BrokerDown, steps: []string{"Start the broker"},
			produce: func(s *remedyTest) { s.stop("Start the broker", 3) },
		},
		{
			name: "lost host", code: health.BrokerDown, steps: []string{startEmpty},
			produce: func(s *remedyTest) {
				s.StopNode(3)
				require.NoError(s.t, os.RemoveAll(s.dirs[3]))
				s.actions[startEmpty] = func() { s.StartNode(3) }
			},
		},
		{
			name: "removed broker", code: health.BrokerDown, steps: []string{"minikafka broker decommission ID"},
			produce: func(s *remedyTest) {
				s.StartNode(4)
				s.StopNode(3)
				s.arguments = []string{"ID", "3 --max-disk 100"} // The test's disk may be nearly full.
			},
		},
		{
			name: "internal topic with one replica", code: health.TooFewReplicas,
			steps: []string{"minikafka cluster balance"},
			produce: func(s *remedyTest) {
				testclient.CreateAssignedTopic(s.t, s.client, "__consumer_offsets", nil, []int32{1})
				s.arguments = []string{"balance", "balance --max-disk 100"}
			},
		},
		{
			name: "one replica of internal topic is accepted", code: health.TooFewReplicas,
			steps: []string{"lower the config"},
			produce: func(s *remedyTest) {
				testclient.CreateAssignedTopic(s.t, s.client, "__consumer_offsets", nil, []int32{1})
				s.actions["lower the config"] = func() { s.restart("offsets.topic.replication.factor=1", 1, 2, 3) }
			},
		},
		{
			name: "follower cannot reach leader", code: health.ReplicationFailing, steps: []string{"Correct the cause"},
			properties: []string{"replica.socket.timeout.ms=2000"},
			produce: func(s *remedyTest) {
				testclient.CreateAssignedTopic(s.t, s.client, "pair", nil, []int32{1, 3})
				testclient.ProduceValues(s.t, s.client, "pair", "first")
				s.PartitionNetwork(1, 3)
				s.actions["Correct the cause"] = s.HealNetwork
			},
		},
		{
			name: "shared address", code: health.AddressConflict, steps: []string{"Give each broker its own address"},
			produce: func(s *remedyTest) {
				own := "advertised.listeners=PLAINTEXT://" + s.Node(3).Addr
				s.restart("advertised.listeners=PLAINTEXT://"+s.Node(2).Addr, 3)
				s.actions["Give each broker its own address"] = func() { s.restart(own, 3) }
			},
		},
	}
}

func partitionRemedies() []remedyCase {
	const startReplicas = "Start the brokers that host these partitions"
	return []remedyCase{
		{
			name: "follower down", code: health.UnderReplicated, steps: []string{showTopic, "Start the brokers"},
			produce: func(s *remedyTest) { s.stop("Start the brokers", 3) },
		},
		{
			name: "followers down", code: health.UnderMinISR,
			steps: []string{showTopic, "Bring the out-of-sync replicas back"},
			produce: func(s *remedyTest) {
				s.run("topic alter t -c min.insync.replicas=2")
				s.stop("Bring the out-of-sync replicas back", 2, 3)
			},
		},
		{
			name: "writes before followers return", code: health.UnderMinISR,
			steps: []string{
				"minikafka topic alter TOPIC -c min.insync.replicas=1 --allow-data-loss", "accept writes",
				"Bring the out-of-sync replicas back",
			},
			produce: func(s *remedyTest) {
				s.run("topic alter t -c min.insync.replicas=2")
				s.stop("Bring the out-of-sync replicas back", 2, 3)
				s.actions["accept writes"] = func() { s.produce("t") }
			},
		},
		{
			name: "last in-sync replica lost", code: health.PartitionsOffline, steps: []string{electUncleanly},
			produce: func(s *remedyTest) {
				s.stopLeaderLast("t")
				s.StartNodes(2, 3)
				s.finish = func() { s.replaceDisk(1) }
			},
		},
		{
			name: "only replica down", code: health.PartitionsOffline, steps: []string{showTopic, startReplicas},
			produce: func(s *remedyTest) {
				s.createSoleTopic(nil)
				s.stop(startReplicas, 1)
			},
		},
		{
			name: "no eligible replica", code: health.PartitionsOffline, steps: []string{electUncleanly},
			properties: []string{"minikafka.self.repair.enable=false"},
			produce: func(s *remedyTest) {
				s.stopLeaderLast("t")
				s.StartNodes(2, 3)
				s.replaceDisk(1)
			},
		},
		{
			name: "eligible replica down", code: health.PartitionsOffline, hasEligibleReplica: true,
			produce: (*remedyTest).awaitEligibleReplica, steps: []string{"Start broker 2"},
		},
		{
			name: "eligible replica lost", code: health.PartitionsOffline, hasEligibleReplica: true,
			produce: (*remedyTest).loseEligibleReplica, steps: []string{electUncleanly},
		},
		{
			name: "eligible replica lost, election by config", code: health.PartitionsOffline, hasEligibleReplica: true,
			produce: (*remedyTest).loseEligibleReplica, steps: []string{electByConfig},
		},
		{
			name: "comparison waits for a replica", code: health.PartitionsOffline, hasEligibleReplica: true,
			steps: []string{"kafka-cluster unregister --id ID", "any other replica that is down"},
			produce: func(s *remedyTest) {
				s.loseEligibleReplica()
				s.stop("any other replica that is down", 3)
			},
		},
		{
			name: "eligible broker lost", code: health.PartitionsOffline, hasEligibleReplica: true,
			produce: (*remedyTest).loseEligibleReplica, steps: []string{"kafka-cluster unregister --id ID"},
		},
	}
}

func logRemedies() []remedyCase {
	return []remedyCase{
		{
			name: "corrupt last copy", code: health.CorruptReplica, properties: []string{scrubOften},
			steps: []string{startOthers},
			produce: func(s *remedyTest) {
				s.stop(startOthers, 2, 3)
				s.corrupt(1)
			},
		},
		{
			name: "range corrupt on all replicas", code: health.CorruptReplica,
			properties: []string{strict, scrubOften},
			steps:      []string{"minikafka topic trim TOPIC --partition N --before OFFSET"},
			produce: func(s *remedyTest) {
				s.corrupt(1, 2, 3)
				s.arguments = []string{"OFFSET", "3"}
			},
		},
		{
			name: "longer replica than the last copy", code: health.CorruptReplica,
			steps: []string{"Stop this broker", electUncleanly, "start it again"},
			produce: func(s *remedyTest) {
				s.actions["Stop this broker"] = func() { s.StopNode(1) }
				s.actions["start it again"] = func() {
					s.await(func(ctx context.Context, c *assert.CollectT) {
						offsets, err := s.admin.ListEndOffsets(ctx, "t")
						require.NoError(c, err)
						require.EqualValues(c, 3, offsets["t"][0].Offset)
					})
					s.StartNode(1)
				}
				s.stopLeaderLast("t")
				s.keepRecords(1, 2, true)
				s.StartNodes(1, 2, 3)
				s.await(func(ctx context.Context, c *assert.CollectT) {
					_, remedy := s.remedies(ctx, c, health.CorruptReplica)
					require.Contains(c, remedy, "may have records that this log lacks")
				})
			},
		},
		{
			name: "strict only replica is corrupt", code: health.CorruptReplica,
			properties: []string{strict, scrubOften},
			steps:      []string{continueWithout},
			produce: func(s *remedyTest) {
				s.createSoleTopic(nil)
				corruptText(s.t, s.firstSegment(1, "sole"), "first")
			},
		},
		{
			name: "corrupt segment has a backup", code: health.CorruptReplica, properties: []string{strict, scrubOften},
			produce: (*remedyTest).corruptSegmentWithBackup, steps: []string{"Restore the segment"},
		},
		{
			name: "no space to salvage only replica", code: health.CorruptReplica, properties: []string{scrubOften},
			steps: []string{"free the disk space"},
			produce: func(s *remedyTest) {
				s.createSoleTopic(nil)
				testclient.ProduceValues(s.t, s.client, "sole", strings.Repeat(" ", largeRecordBytes))
				s.actions["free the disk space"] = s.limitDisk(1, largeRecordBytes/2)
				corruptText(s.t, s.firstSegment(1, "sole"), "second")
				s.awaitProblem(2, health.PartitionsOffline, true)
			},
		},
		{
			name: "unreadable last copy is repaired", code: health.CorruptReplica,
			produce: (*remedyTest).makeLastCopyUnreadable, steps: []string{"Repair the disk and restart the broker"},
		},
		{
			name: "unreadable last copy is given up", code: health.CorruptReplica,
			produce: (*remedyTest).makeLastCopyUnreadable, steps: []string{electUncleanly},
		},
		{
			name: "unusable name", code: health.LogUnavailable, steps: []string{"minikafka topic delete TOPIC"},
			produce: func(s *remedyTest) {
				require.NoError(s.t, os.WriteFile(filepath.Join(s.dirs[1], "taken-0"), nil, 0o600))
				testclient.CreateAssignedTopic(s.t, s.client, "taken", nil, []int32{1})
				s.arguments = []string{"TOPIC", "taken"}
			},
		},
		{
			name: "undecodable batch", code: health.CompactionFailed,
			properties: []string{"log.cleaner.backoff.ms=100"},
			produce:    (*remedyTest).failCompaction,
			steps:      []string{"minikafka topic trim TOPIC --partition N --before OFFSET", "restart the broker"},
		},
		{
			name: "lost records", code: health.RecordsSetAside,
			produce: func(s *remedyTest) { s.truncateCommittedRecord() },
			steps:   []string{"minikafka cluster losses", "minikafka cluster losses acknowledge"},
		},
		{
			name: "group beyond the log end", code: health.RecordsSetAside,
			produce: (*remedyTest).loseConsumedRecord,
			steps: []string{
				"minikafka group show billing", "minikafka group reset billing --topic orders --partition 0 --to 100",
			},
		},
		{
			name: "redundant stray log", code: health.StrayLogsFound,
			produce: func(s *remedyTest) { s.addStrayLog("t", redundantMark) },
			steps:   []string{"minikafka broker stray list", "minikafka broker stray delete"},
		},
		{
			name: "stray log after lost metadata", code: health.StrayLogsFound,
			produce: func(s *remedyTest) { s.addStrayLog("t", "0000000010570000") },
			steps: []string{
				"minikafka broker stray list", "minikafka broker stray delete ID --allow-data-loss --name NAME",
			},
		},
	}
}

// loseConsumedRecord removes the last record of a sole replica after the group billing has committed it.
func (s *remedyTest) loseConsumedRecord() {
	s.createSoleTopic(nil)
	segment := s.firstSegment(1, "sole")
	kept, err := os.Stat(segment)
	require.NoError(s.t, err)
	testclient.ProduceValues(s.t, s.client, "sole", "third")
	s.run("group reset billing --create --topic sole --to latest")

	s.StopNode(1)
	require.NoError(s.t, os.Truncate(segment, kept.Size()))
	s.StartNode(1)
	s.await(func(ctx context.Context, c *assert.CollectT) {
		output, _ := runCommand(ctx, s.Addrs()[0], "group show billing")
		require.Contains(c, output, "minikafka group reset billing --topic sole --partition 0 --to 2")
	})
	s.arguments = []string{"orders", "sole", "--to 100", "--to 2"}
}

// failCompaction compacts a topic whose first batch has a valid checksum, but claims to be compressed with gzip.
func (s *remedyTest) failCompaction() {
	const lengthAt, checksumAt, attributesAt = 8, 17, 21
	s.createSoleTopic(nil)
	s.StopNode(1)
	path := filepath.Join(s.dirs[1], "sole-0", "00000000000000000000.log")
	data, err := os.ReadFile(path)
	require.NoError(s.t, err)
	data[attributesAt+1] = 1
	covered := data[attributesAt : lengthAt+4+binary.BigEndian.Uint32(data[lengthAt:])]
	binary.BigEndian.PutUint32(data[checksumAt:], crc32.Checksum(covered, crc32.MakeTable(crc32.Castagnoli)))
	require.NoError(s.t, os.WriteFile(path, data, 0o600))
	s.StartNode(1)
	s.run("topic alter sole -c segment.ms=1")
	s.await(func(_ context.Context, c *assert.CollectT) {
		s.produce("sole")
		segments, _ := filepath.Glob(filepath.Join(s.dirs[1], "sole-0", "*.log"))
		require.Greater(c, len(segments), 1)
	})
	s.run("topic alter sole -c cleanup.policy=compact,delete -c min.cleanable.dirty.ratio=0 --allow-data-loss")
	s.arguments = append(s.arguments, "OFFSET", "latest")
	s.actions["restart the broker"] = func() {
		s.StopNode(1)
		s.StartNode(1)
	}
}

func remedyCases() []remedyCase {
	return slices.Concat(brokerRemedies(), diskRemedies(), partitionRemedies(), missingFileRemedies(), logRemedies())
}

var (
	// healthCommand matches a command in the prose of a remedy, which ends with its clause.
	healthCommand = regexp.MustCompile(`((?:minikafka|kafka-[a-z-]+) .*?)(?:[,;.](?: |$)| lists )`)
	// runbookCommand matches a command in a code span or on a line of a code block.
	runbookCommand = regexp.MustCompile("(?m)(?:^|`)((?:minikafka|kafka-[a-z-]+) [^`\n]*)")
)

func findCommands(pattern *regexp.Regexp, text string) (commands []string) {
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		commands = append(commands, match[1])
	}
	return commands
}

// runbookSection returns the runbook's section for a problem code. It removes the option that runCommand adds, and
// names Apache Kafka's tools as health does, without "minikafka".
func runbookSection(t *testing.T, code health.Code) string {
	text, err := os.ReadFile("../../../docs/operations/runbook.md")
	require.NoError(t, err)
	heading := regexp.MustCompile("\nProblem codes?: .*`" + string(code) + "`")
	commandForm := strings.NewReplacer(" --bootstrap-server HOST:PORT", "", "minikafka kafka-", "kafka-")
	sections := strings.Split(commandForm.Replace(string(text)), "\n## ")
	i := slices.IndexFunc(sections, heading.MatchString)
	require.GreaterOrEqual(t, i, 0, "the runbook has no section for %s", code)
	return sections[i]
}

// requireTested fails unless each command is a step of some case, or only shows the state of the cluster.
func requireTested(t *testing.T, commands []string) {
	tested := []string{"minikafka cluster health", "minikafka topic list", "minikafka group list"}
	for _, c := range remedyCases() {
		tested = append(tested, c.steps...)
	}
	for _, command := range commands {
		assert.True(t, slices.Contains(tested, command), "add a remedyCase that runs %q", command)
	}
}

// remedies returns the status, and the remedies of the problems and notes with the given code.
func (s *remedyTest) remedies(
	ctx context.Context, c require.TestingT, code health.Code,
) (_ health.Status, text string) {
	output, err := runCommand(ctx, s.Addrs()[0], "cluster health -o json")
	var report health.Report
	require.NoError(c, json.Unmarshal([]byte(output), &report), err)
	for _, p := range slices.Concat(report.Problems, report.Notices) {
		if p.Code == code {
			text += p.Remedy + " "
		}
	}
	return report.Status, text
}

// follow performs steps, which must be in the remedy, the runbook's section for its code or the fault model.
func (s *remedyTest) follow(steps []string, code health.Code, remedy string) {
	section, commands := runbookSection(s.t, code), findCommands(healthCommand, remedy)
	requireTested(s.t, commands)
	integrityPage, err := os.ReadFile("../../../docs/operations/fault-model.md")
	require.NoError(s.t, err)
	commands = append(commands, findCommands(runbookCommand, section)...)
	arguments := strings.NewReplacer(append(s.arguments, "TOPIC", "t", "--partition N", "--partition 0")...)
	for _, step := range steps {
		if action := s.actions[step]; action != nil {
			require.Contains(s.t, remedy+section+string(integrityPage), step)
			action()
			continue
		}
		require.Contains(s.t, commands, step)
		command := arguments.Replace(strings.TrimPrefix(step, "minikafka "))
		// The controller learns that a leader waits with its next heartbeat, and elects no replica until then.
		s.await(func(_ context.Context, collect *assert.CollectT) {
			ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute) // A balance outlasts the context of await.
			defer cancel()
			output, err := runCommand(ctx, s.Addrs()[0], command)
			require.NoError(collect, err, output)
			require.NotContains(collect, output, "Valid replica already elected")
		})
	}
}

// startRemedyTest starts a cluster whose brokers all have the topic t.
func startRemedyTest(t *testing.T, properties ...string) *remedyTest {
	s := &remedyTest{actions: map[string]func(){}}
	s.lostEndTest = &lostEndTest{startStorageTest(t, properties...), map[int]string{}}
	s.createTopic("t")
	testclient.ProduceValues(t, s.client, "t", "first")
	s.awaitPartition("t", 1, 3)
	for id := 1; id <= 3; id++ {
		s.dirs[id] = s.Node(id).Dir
	}
	return s
}

// awaitHealthy waits until the cluster is healthy. It acknowledges the losses that a remedy has left.
func (s *remedyTest) awaitHealthy() {
	s.await(func(ctx context.Context, collect *assert.CollectT) {
		status, lossRemedy := s.remedies(ctx, collect, health.RecordsSetAside)
		for _, command := range findCommands(healthCommand, lossRemedy) {
			_, err := runCommand(ctx, s.Addrs()[0], strings.TrimPrefix(command, "minikafka "))
			require.NoError(collect, err)
		}
		require.Equal(collect, health.Healthy, status)
	})
}

func TestEachRemedyForReplicaEndsWithHealthyCluster(t *testing.T) {
	t.Parallel()
	for _, c := range remedyCases() {
		t.Run(c.name, func(t *testing.T) {
			s := &remedyTest{actions: map[string]func(){}}
			if c.hasEligibleReplica {
				s.lostEndTest = startLostEndTest(t)
			} else {
				s = startRemedyTest(t, c.properties...)
			}
			c.produce(s)
			var remedy string
			s.await(func(ctx context.Context, collect *assert.CollectT) {
				_, remedy = s.remedies(ctx, collect, c.code)
				require.NotEmpty(collect, remedy, "health does not report %s", c.code)
			})
			s.follow(c.steps, c.code, remedy)
			if s.finish != nil {
				s.await(func(ctx context.Context, collect *assert.CollectT) {
					_, remedy := s.remedies(ctx, collect, c.code)
					require.Empty(collect, remedy)
				})
				s.finish()
			}
			s.awaitHealthy()
			_, remedy = s.remedies(t.Context(), t, c.code)
			require.Empty(t, remedy)
		})
	}
}

func TestEveryReplicaProblemHasTestedRemedies(t *testing.T) {
	otherCodes := []health.Code{
		// TestRuntimeFaultMatrix removes the cause of these, and requires a healthy cluster.
		health.DiskSlow, health.PeerUnreachable,
		// TestSingleReplicaDefaultEndsAfterRestartAndBalance follows this remedy with the image's defaults.
		health.SingleReplicaDefault,
		// These end by themselves or with their cause, and have no remedy of their own.
		health.SlowCommits, health.LogsLoading,
		health.ClockUntrusted, health.LogOutputBlocked, health.NodeUnreachable, health.StaleData,
		// These concern no replica.
		health.NoQuorum, health.QuorumAtRisk, health.ControllerDown, health.ControllerNotVoting,
		health.ConfigNotApplied, health.ConfigReloadFailing, health.InternalTopicMissing,
		health.ProducerLimit, health.MemoryLimit, health.HangingTransaction, health.TaskFailing, health.MirrorDegraded,
		health.RegistryUnavailable, health.RegistryDegraded, health.RestoreIncomplete, health.TopicFrozen,
	}
	for _, code := range health.Codes() {
		isTested := slices.ContainsFunc(remedyCases(), func(c remedyCase) bool { return c.code == code })
		require.NotEqual(t, isTested, slices.Contains(otherCodes, code), "add %s to remedyCases or otherCodes", code)
		if isTested {
			requireTested(t, findCommands(runbookCommand, runbookSection(t, code)))
		}
	}
}
