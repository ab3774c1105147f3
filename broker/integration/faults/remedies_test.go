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
)

// stop stops brokers, and makes the action with the given words start them.
func (s *remedyTest) stop(action string, ids ...int) {
	for _, id := range ids {
		s.StopNode(id)
	}
	s.actions[action] = func() { s.StartNodes(ids...) }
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
}

func (s *remedyTest) loseEligibleReplica() {
	s.awaitEligibleReplica()
	s.arguments, s.finish = []string{"ID", "2"}, func() { s.replaceDisk(2) }
}

// addStrayLog gives broker 3 a copy of its log as a stray log, whose name has the given mark.
func (s *remedyTest) addStrayLog(mark string) {
	name := "t-0.0123456789abcdef" + mark + "-stray"
	s.StopNode(3)
	require.NoError(s.t, os.CopyFS(filepath.Join(s.dirs[3], name), os.DirFS(filepath.Join(s.dirs[3], "t-0"))))
	s.StartNode(3)
	s.awaitPartition("t", 1, 3)
	s.arguments = []string{"ID", "3", "NAME", name}
}

func brokerRemedies() []remedyCase {
	return []remedyCase{
		{
			name: "stopped broker", code: health.BrokerDown, steps: []string{"Start the broker"},
			produce: func(s *remedyTest) { s.stop("Start the broker", 3) },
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
			name: "failed directory", code: health.DiskFailed,
			properties: []string{"log.dirs={dir}/a,{dir}/b", "metadata.log.dir={dir}/metadata"},
			steps:      []string{"Repair or replace the disk, then restart the node"},
			produce: func(s *remedyTest) {
				s.FailDisk(3, "t-0")
				s.produce("t")
				s.actions["Repair or replace the disk, then restart the node"] = func() {
					s.KillNode(3) // A clean shutdown returns the directory's error, which would fail the test.
					s.awaitProblem(1, health.BrokerDown, true)
					s.StartNode(3)
				}
			},
		},
		{
			name: "full disk", code: health.DiskFull, steps: []string{"Add disk space"},
			produce: func(s *remedyTest) { s.actions["Add disk space"] = s.FillDisk(3) },
		},
		{
			name: "internal topic with one replica", code: health.TooFewReplicas,
			steps: []string{"minikafka cluster balance"},
			produce: func(s *remedyTest) {
				testclient.CreateAssignedTopic(s.t, s.client, "__consumer_offsets", nil, []int32{1})
				s.arguments = []string{"balance", "balance --max-disk 100"}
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
				for id := 3; id >= 1; id-- {
					s.StopNode(id)
				}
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
			name: "eligible broker lost", code: health.PartitionsOffline, hasEligibleReplica: true,
			produce: (*remedyTest).loseEligibleReplica, steps: []string{"kafka-cluster unregister --id ID"},
		},
	}
}

func logRemedies() []remedyCase {
	return []remedyCase{
		{
			name: "corrupt last copy", code: health.CorruptReplica, properties: []string{scrubOften},
			steps: []string{"Start the other replicas"},
			produce: func(s *remedyTest) {
				s.stop("Start the other replicas", 2, 3)
				s.corrupt(1)
			},
		},
		{
			name: "range corrupt on all replicas", code: health.CorruptReplica,
			properties: []string{strict, scrubOften},
			steps:      []string{"minikafka topic trim TOPIC --before OFFSET"},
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
				for id := 3; id >= 1; id-- {
					s.StopNode(id)
				}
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
			name: "strict only replica is missing", code: health.LogUnavailable, properties: []string{strict},
			steps: []string{continueWithout},
			produce: func(s *remedyTest) {
				s.createSoleTopic(nil)
				s.StopNode(1)
				require.NoError(s.t, os.RemoveAll(filepath.Join(s.dirs[1], "sole-0")))
				s.StartNode(1)
			},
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
			steps:      []string{"minikafka topic trim TOPIC --before OFFSET", "restart the broker"},
		},
		{
			name: "lost records", code: health.RecordsSetAside,
			produce: func(s *remedyTest) { s.truncateCommittedRecord() },
			steps:   []string{"minikafka cluster losses", "minikafka cluster losses acknowledge"},
		},
		{
			name: "redundant stray log", code: health.StrayLogsFound,
			produce: func(s *remedyTest) { s.addStrayLog("0000a5519ed00000") },
			steps:   []string{"minikafka broker stray list", "minikafka broker stray delete"},
		},
		{
			name: "stray log after lost metadata", code: health.StrayLogsFound,
			produce: func(s *remedyTest) { s.addStrayLog("0000000010570000") },
			steps: []string{
				"minikafka broker stray list", "minikafka broker stray delete ID --allow-data-loss --name NAME",
			},
		},
	}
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
	s.run("topic alter sole -c cleanup.policy=compact,delete -c min.cleanable.dirty.ratio=0")
	s.arguments = append(s.arguments, "OFFSET", "latest")
	s.actions["restart the broker"] = func() {
		s.StopNode(1)
		s.StartNode(1)
	}
}

func remedyCases() []remedyCase {
	return slices.Concat(brokerRemedies(), partitionRemedies(), logRemedies())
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

// runbookSection returns the runbook's section for a problem code, without the option that runCommand adds.
func runbookSection(t *testing.T, code health.Code) string {
	text, err := os.ReadFile("../../../docs/operations/runbook.md")
	require.NoError(t, err)
	heading := regexp.MustCompile("\nProblem codes?: .*`" + string(code) + "`")
	sections := strings.Split(strings.ReplaceAll(string(text), " --bootstrap-server HOST:PORT", ""), "\n## ")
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

// follow performs steps, which must be in the remedy or in the runbook's section for its code.
func (s *remedyTest) follow(steps []string, code health.Code, remedy string) {
	section, commands := runbookSection(s.t, code), findCommands(healthCommand, remedy)
	requireTested(s.t, commands)
	commands = append(commands, findCommands(runbookCommand, section)...)
	arguments := strings.NewReplacer(append(s.arguments, "TOPIC", "t", "--partition N", "--partition 0")...)
	for _, step := range steps {
		if action := s.actions[step]; action != nil {
			require.Contains(s.t, remedy+section, step)
			action()
			continue
		}
		require.Contains(s.t, commands, step)
		command := arguments.Replace(strings.TrimPrefix(step, "minikafka "))
		// The controller learns that a leader waits with its next heartbeat, and elects no replica until then.
		s.await(func(_ context.Context, collect *assert.CollectT) {
			require.NotContains(collect, s.run(command), "Valid replica already elected")
		})
	}
}

func TestEachRemedyForReplicaEndsWithHealthyCluster(t *testing.T) {
	t.Parallel()
	for _, c := range remedyCases() {
		t.Run(c.name, func(t *testing.T) {
			s := &remedyTest{actions: map[string]func(){}}
			if c.hasEligibleReplica {
				s.lostEndTest = startLostEndTest(t)
			} else {
				s.lostEndTest = &lostEndTest{startStorageTest(t, c.properties...), map[int]string{}}
				s.createTopic("t")
				testclient.ProduceValues(t, s.client, "t", "first")
				s.awaitPartition("t", 1, 3)
				for id := 1; id <= 3; id++ {
					s.dirs[id] = s.Node(id).Dir
				}
			}
			c.produce(s)
			var remedy string
			s.await(func(ctx context.Context, collect *assert.CollectT) {
				_, remedy = s.remedies(ctx, collect, c.code)
				require.NotEmpty(collect, remedy, "health does not report %s", c.code)
			})
			s.follow(c.steps, c.code, remedy)
			if s.finish != nil {
				s.awaitEnd(2)
				s.finish()
			}
			// A remedy that gives up records leaves their loss to be acknowledged.
			s.await(func(ctx context.Context, collect *assert.CollectT) {
				status, lossRemedy := s.remedies(ctx, collect, health.RecordsSetAside)
				for _, command := range findCommands(healthCommand, lossRemedy) {
					_, err := runCommand(ctx, s.Addrs()[0], strings.TrimPrefix(command, "minikafka "))
					require.NoError(collect, err)
				}
				require.Equal(collect, health.Healthy, status)
			})
			_, remedy = s.remedies(t.Context(), t, c.code)
			require.Empty(t, remedy)
		})
	}
}

func TestEveryReplicaProblemHasTestedRemedies(t *testing.T) {
	otherCodes := []health.Code{
		// These end by themselves or with their cause, and have no remedy of their own.
		health.DiskStalled, health.DiskSlow, health.SlowCommits, health.PeerUnreachable, health.LogsLoading,
		health.ClockUntrusted, health.LogOutputBlocked, health.NodeUnreachable, health.StaleData,
		health.ReplicationFailing,
		// These concern no replica.
		health.NoQuorum, health.QuorumAtRisk, health.ControllerDown, health.ControllerNotVoting, health.AddressConflict,
		health.ConfigNotApplied, health.ConfigReloadFailing, health.SingleReplicaDefault, health.InternalTopicMissing,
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
