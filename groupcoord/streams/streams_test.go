package streams

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// joinTopology repartitions topic "a" and joins it with topic "b". Subtopology 1 precedes its input.
func joinTopology(fixedPartitions int32) *Topology {
	return &Topology{Subtopologies: []Subtopology{{
		SubtopologyID: "1", SourceTopics: []string{"b"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: "changelog"}},
		RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: "repartition", NumPartitions: fixedPartitions}},
		CopartitionGroups:       []CopartitionGroup{{SourceTopics: []int16{0}, RepartitionSourceTopics: []int16{0}}},
	}, {
		SubtopologyID: "0", SourceTopics: []string{"a"}, RepartitionSinkTopics: []string{"repartition"},
	}}}
}

func configure(t *testing.T, topology *Topology, existing map[string]int32) *Configured {
	t.Helper()
	require.NoError(t, Validate(topology))
	c, err := Configure(topology, func(name string) int32 { return existing[name] })
	require.NoError(t, err)
	return c
}

func TestConfigureComputesInternalTopics(t *testing.T) {
	existing := map[string]int32{"a": 5}
	require.Equal(t, "Source topics b are missing.", configure(t, joinTopology(0), existing).Status.StatusDetail)
	existing["b"] = 3
	require.Equal(t, []kmsg.TopicInfo{{Topic: "changelog", NumPartitions: 3}, {Topic: "repartition", NumPartitions: 3}},
		configure(t, joinTopology(0), existing).MissingTopics,
		"copartitioning overrides the count of the writing subtopology")
	require.Equal(t, IncorrectlyPartitionedTopics, configure(t, joinTopology(4), existing).Status.StatusCode)
	existing["changelog"], existing["repartition"] = 3, 3
	require.Equal(t, map[string]int32{"0": 5, "1": 3}, configure(t, joinTopology(0), existing).Tasks)
	existing["b"] = 4
	require.Equal(t, "Existing topic changelog has different number of partitions: expected 4, found 3",
		configure(t, joinTopology(0), existing).Status.StatusDetail)
}

func TestInvalidTopologiesAreRejected(t *testing.T) {
	reads := func(name string) []kmsg.TopicInfo { return []kmsg.TopicInfo{{Topic: name}} }
	for want, subtopologies := range map[string][]Subtopology{
		"loops":            {{RepartitionSourceTopics: reads("r"), RepartitionSinkTopics: []string{"r"}}},
		"never used":       {{RepartitionSourceTopics: reads("r")}},
		"No source topics": {{}},
		"defined twice":    {{}, {}},
		"copartition":      {{CopartitionGroups: []CopartitionGroup{{SourceTopics: []int16{0}}}}},
		"ID has 256 bytes": {{SubtopologyID: strings.Repeat("x", MaxIDBytes+1)}},
		"input partitions": {{
			RepartitionSourceTopics: slices.Repeat([]kmsg.TopicInfo{{Topic: "r", NumPartitions: 1000}}, 201),
		}},
		"negative": {{RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: "r", NumPartitions: -1}}}},
	} {
		topology := &Topology{Subtopologies: subtopologies}
		err := Validate(topology)
		if err == nil {
			_, err = Configure(topology, func(string) int32 { return 0 })
		}
		require.ErrorContains(t, err, want)
	}
}

func TestAssignIsBalancedAndSticky(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		topology := joinTopology(0)
		c := &Configured{Tasks: map[string]int32{"0": 1 + rng.Int32N(8), "1": 1 + rng.Int32N(8)}}
		total, standbys := int(c.Tasks["0"]+c.Tasks["1"]), rng.IntN(3)
		var members []Member
		for range 6 {
			members = append(members, Member{Process: fmt.Sprint(rng.IntN(4))})
			moved := 0
			for i, a := range Assign(topology, c, members, standbys) {
				for task := range members[i].Previous[Active] {
					if !a[Active].Has(task) {
						moved++
					}
				}
				require.InDelta(t, float64(total)/float64(len(members)), len(a[Active]), 0.999, "seed %d", seed)
				members[i].Previous = a
			}
			require.LessOrEqual(t, moved, len(members[len(members)-1].Previous[Active]),
				"seed %d: tasks move only to the new member", seed)
			requireEachTaskPlaced(t, c, members, standbys)
			for i, a := range Assign(topology, c, members, standbys) {
				require.Equal(t, members[i].Previous[Active], a[Active], "seed %d: nothing changed", seed)
			}
		}
	}
}

func requireEachTaskPlaced(t *testing.T, c *Configured, members []Member, standbys int) {
	t.Helper()
	processes := map[string]bool{}
	for _, m := range members {
		processes[m.Process] = true
	}
	for id, count := range c.Tasks {
		for p := range count {
			var roles []Role
			holding := map[string]bool{}
			for _, m := range members {
				for role, tasks := range m.Previous {
					if tasks.Has(Task{id, p}) {
						roles, holding[m.Process] = append(roles, Role(role)), true
					}
				}
			}
			want := []Role{Active}
			if id == "1" {
				want = append(want, slices.Repeat([]Role{Standby}, min(standbys, len(processes)-1))...)
			}
			require.ElementsMatch(t, want, roles)
			require.Len(t, holding, len(roles), "a process has the task twice")
		}
	}
}

func TestAssignPrefersMembersWithState(t *testing.T) {
	topology, c := joinTopology(0), &Configured{Tasks: map[string]int32{"1": 2}}
	restarted := Assign(topology, c, []Member{
		{Process: "a", Offsets: map[Task]int64{{"1", 0}: 5, {"1", 1}: 90}},
		{Process: "b", Offsets: map[Task]int64{{"1", 0}: 70}},
	}, 0)
	require.Equal(t, []Assignment{{Active: {{"1", 1}: 0}}, {Active: {{"1", 0}: 0}}}, restarted)
	failedOver := Assign(topology, c, []Member{
		{Process: "a"},
		{Process: "b", Previous: Assignment{Standby: {{"1", 0}: 0}}},
	}, 0)
	require.True(t, failedOver[1][Active].Has(Task{"1", 0}))
}

func TestNegativeTopologyEpochIsRejected(t *testing.T) {
	require.ErrorContains(t, Validate(&Topology{Epoch: -1}), "must not be negative")
}

// Each round resolves only one subtopology of a chain that is listed backward.
func TestConfigureResolvesLongChain(t *testing.T) {
	topology := &Topology{}
	for i := MaxSubtopologies - 1; i > 0; i-- {
		topology.Subtopologies = append(topology.Subtopologies, Subtopology{
			SubtopologyID: fmt.Sprint(i), RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: fmt.Sprint("r", i)}},
			RepartitionSinkTopics: []string{fmt.Sprint("r", i+1)},
		})
	}
	topology.Subtopologies[0].RepartitionSinkTopics = slices.Repeat([]string{"out"}, 40_000)
	topology.Subtopologies = append(topology.Subtopologies, Subtopology{
		SourceTopics:          []string{"in"},
		RepartitionSinkTopics: []string{"r1"},
	})
	missing := configure(t, topology, map[string]int32{"in": 7}).MissingTopics
	require.Len(t, missing, MaxSubtopologies-1)
	require.False(t, slices.ContainsFunc(missing, func(t kmsg.TopicInfo) bool { return t.NumPartitions != 7 }))
}

func TestLeastLoadedProcessMatchesLinearScan(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	members := make([]Member, 60)
	for i := range members {
		members[i].Process = fmt.Sprint(rng.IntN(20))
	}
	a := newAssigner(members)
	for i := range int32(600) {
		task := Task{"0", i / 3}
		free := slices.DeleteFunc(slices.Clone(a.processes), func(p *process) bool { return p.tasks.Has(task) })
		got := a.leastLoadedWithout(task, 0)
		require.Same(t, slices.MinFunc(free, (*process).compareLoad), got)
		require.Same(t, slices.MinFunc(got.members, (*assignee).compareLoad), got.members[0])
		p := free[rng.IntN(len(free))]
		a.assign(p.members[rng.IntN(len(p.members))], Active, task)
	}
}

func BenchmarkAssign(b *testing.B) {
	members := make([]Member, 5000)
	for i := range members {
		members[i].Process = fmt.Sprint(i / 4)
	}
	for b.Loop() {
		Assign(joinTopology(0), &Configured{Tasks: map[string]int32{"0": 10_000, "1": 10_000}}, members, 2)
	}
}
