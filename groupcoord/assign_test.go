package groupcoord

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"flag"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
)

var casesFile = flag.String("cases", "",
	"write the cases of TestAssignorsAgainstKafka to this file instead of running them")

// fixedTopics implements Topics with a slice; each topic ID encodes its index.
type fixedTopics []TopicInfo

func (f fixedTopics) Version() int64           { return 1 }
func (f fixedTopics) ShareStateVersion() int64 { return 1 }

func (f fixedTopics) ByName(name string) (TopicInfo, bool) {
	for _, t := range f {
		if t.Name == name {
			return t, true
		}
	}
	return TopicInfo{}, false
}

func (f fixedTopics) ByID(id metadata.UUID) (TopicInfo, bool) {
	i := int(binary.BigEndian.Uint64(id[8:]))
	if i >= len(f) || f[i].ID != id {
		return TopicInfo{}, false
	}
	return f[i], true
}

func (f fixedTopics) All() iter.Seq[TopicInfo] { return slices.Values(f) }

// topicID returns the ID of topic i. IDs deliberately sort in a different order than indexes.
func topicID(i int) (id metadata.UUID) {
	binary.BigEndian.PutUint64(id[:], uint64(i)*0x9e3779b97f4a7c15>>1)
	binary.BigEndian.PutUint64(id[8:], uint64(i))
	return id
}

func newFixedTopics(partitions ...int32) (f fixedTopics) {
	for i, n := range partitions {
		f = append(f, TopicInfo{Name: fmt.Sprintf("t%d", i), ID: topicID(i), Partitions: n})
	}
	return f
}

func sortedTopicIDs(topics ...int) (ids []metadata.UUID) {
	for _, t := range topics {
		ids = append(ids, topicID(t))
	}
	slices.SortFunc(ids, func(a, b metadata.UUID) int { return bytes.Compare(a[:], b[:]) })
	return ids
}

// homogeneousSpec returns a group of n members (m000, m001, ...) that subscribe to all topics.
func homogeneousSpec(topics fixedTopics, n int) *AssignSpec {
	all := make([]int, len(topics))
	for i := range all {
		all[i] = i
	}
	spec := &AssignSpec{Homogeneous: true, Topics: topics}
	subscribed := sortedTopicIDs(all...)
	for i := range n {
		spec.Members = append(spec.Members, AssignMember{ID: fmt.Sprintf("m%03d", i), Subscribed: subscribed})
	}
	return spec
}

// setTargets makes assignments the members' previous targets for the next assignor run.
func setTargets(spec *AssignSpec, assignments []Assignment) {
	for i := range spec.Members {
		spec.Members[i].Target = assignments[i]
	}
}

func partitionCount(a Assignment) (n int) {
	for _, partitions := range a {
		n += len(partitions)
	}
	return n
}

// countMoved returns the number of still-valid partitions that were taken from their previous
// owners.
func countMoved(spec *AssignSpec, assignments []Assignment) (n int) {
	for i, m := range spec.Members {
		for id, partitions := range m.Target {
			info, ok := spec.Topics.ByID(id)
			if !ok || !slices.Contains(m.Subscribed, id) {
				continue
			}
			for _, p := range partitions {
				if p < info.Partitions && !slices.Contains(assignments[i][id], p) {
					n++
				}
			}
		}
	}
	return n
}

// requireValidAssignment checks that every subscribed partition has exactly one owner, which
// subscribes to its topic.
func requireValidAssignment(t *testing.T, spec *AssignSpec, assignments []Assignment) {
	t.Helper()
	require.Len(t, assignments, len(spec.Members))
	owned := map[metadata.UUID][]bool{}
	for _, m := range spec.Members {
		for _, id := range m.Subscribed {
			info, _ := spec.Topics.ByID(id)
			owned[id] = make([]bool, info.Partitions)
		}
	}
	for i, a := range assignments {
		for id, partitions := range a {
			if !slices.Contains(spec.Members[i].Subscribed, id) ||
				len(partitions) == 0 ||
				!slices.IsSorted(partitions) {
				t.Fatalf("member %s has invalid partitions %v of topic %x", spec.Members[i].ID, partitions, id)
			}
			for _, p := range partitions {
				if owned[id][p] {
					t.Fatalf("partition %d of %x has two owners", p, id)
				}
				owned[id][p] = true
			}
		}
	}
	for id, topic := range owned {
		if slices.Contains(topic, false) {
			t.Fatalf("a partition of %x has no owner", id)
		}
	}
}

func TestUniformAssignorBalancesWithMinimalMoves(t *testing.T) {
	spec := homogeneousSpec(newFixedTopics(7, 3, 12), 1)
	assignments := UniformAssignor{}.Assign(spec)
	requireValidAssignment(t, spec, assignments)
	r := rand.New(rand.NewPCG(1, 2))
	for range 400 {
		setTargets(spec, assignments)
		shared := spec.Members[0].Subscribed
		if n := len(spec.Members); r.IntN(2) == 0 {
			for range r.IntN(n) {
				i := r.IntN(len(spec.Members))
				spec.Members = slices.Delete(spec.Members, i, i+1)
			}
		} else {
			for range r.IntN(5) {
				spec.Members = append(spec.Members, AssignMember{
					ID:         fmt.Sprintf("m%06d", r.IntN(1e6)),
					Subscribed: shared,
				})
			}
		}
		assignments = UniformAssignor{}.Assign(spec)
		requireValidAssignment(t, spec, assignments)
		share, extra, minMoves := 22/len(spec.Members), 22%len(spec.Members), 0
		for i, a := range assignments {
			require.InDelta(t, float64(22)/float64(len(spec.Members)), partitionCount(a), 1)
			previous := partitionCount(spec.Members[i].Target)
			quota := share
			if extra > 0 && previous > share {
				extra--
				quota++
			}
			minMoves += max(0, previous-quota)
		}
		require.Equal(t, minMoves, countMoved(spec, assignments), "moved more partitions than balancing requires")
	}
}

func TestUniformAssignorSpreadsEachTopicAcrossMembers(t *testing.T) {
	spec := homogeneousSpec(newFixedTopics(10, 10, 10), 1)
	assignments := UniformAssignor{}.Assign(spec)
	setTargets(spec, assignments)
	spec.Members = append(spec.Members, AssignMember{ID: "new", Subscribed: spec.Members[0].Subscribed})
	for _, a := range (UniformAssignor{}).Assign(spec) {
		for topic := range 3 {
			require.Len(t, a[topicID(topic)], 5, "each member must get half of each topic")
		}
	}
}

func TestUniformAssignorReusesUnchangedAssignment(t *testing.T) {
	for _, topics := range [][]int{{0, 1}, {0}} {
		spec := homogeneousSpec(newFixedTopics(5, 5), 3)
		spec.Members[2].Subscribed = sortedTopicIDs(topics...)
		spec.Homogeneous = len(topics) == 2
		first := UniformAssignor{}.Assign(spec)
		setTargets(spec, first)
		for i, a := range (UniformAssignor{}).Assign(spec) {
			a[metadata.UUID{}] = nil // visible through first[i] only if both are the same map
			require.Contains(t, first[i], metadata.UUID{})
		}
	}
}

// Balancing needs a chain of moves: m1 shares a topic only with m2, and m3 only with m2.
func TestUniformAssignorBalancesOverlappingSubscriptions(t *testing.T) {
	spec := &AssignSpec{Topics: newFixedTopics(6, 6), Members: []AssignMember{
		{ID: "m1", Subscribed: sortedTopicIDs(0)},
		{ID: "m2", Subscribed: sortedTopicIDs(0, 1), Target: Assignment{topicID(1): {0, 1, 2, 3, 4, 5}}},
		{ID: "m3", Subscribed: sortedTopicIDs(1)},
	}}
	assignments := UniformAssignor{}.Assign(spec)
	requireValidAssignment(t, spec, assignments)
	for _, a := range assignments {
		require.Equal(t, 4, partitionCount(a))
	}
}

// Regression test: running a full chain search for each moved partition took minutes.
func TestUniformAssignorScalesToThousandsOfTopics(t *testing.T) {
	const topics, members = 3_000, 11
	partitions, target := map[string]int32{}, Assignment{}
	for i := range topics {
		partitions[fmt.Sprint(i)] = 1
		target[topicIDFromName(fmt.Sprint(i))] = []int32{0}
	}
	spec := &AssignSpec{
		Topics:  newFakeTopics(1, partitions),
		Members: []AssignMember{{ID: "first", Subscribed: sortedTopics(target), Target: target}},
	}
	for i := 1; i < members; i++ {
		spec.Members = append(spec.Members, AssignMember{ID: fmt.Sprint(i), Subscribed: spec.Members[0].Subscribed[i:]})
	}
	assignments := UniformAssignor{}.Assign(spec)
	requireValidAssignment(t, spec, assignments)
	for _, a := range assignments {
		require.InDelta(t, topics/members, partitionCount(a), 1)
	}
	require.Equal(t, topics-partitionCount(assignments[0]), countMoved(spec, assignments))
}

func TestAssignorsHandleEmptyGroupsAndMissingTopics(t *testing.T) {
	for _, a := range []Assignor{UniformAssignor{}, RangeAssignor{}} {
		require.Empty(t, a.Assign(&AssignSpec{Homogeneous: true, Topics: newFixedTopics()}))
		spec := homogeneousSpec(newFixedTopics(), 2)
		requireValidAssignment(t, spec, a.Assign(spec))
		spec = homogeneousSpec(newFixedTopics(1), 3)
		spec.Members[0].Target = Assignment{topicID(9): {0}, topicID(0): {7}}
		requireValidAssignment(t, spec, a.Assign(spec))
	}
}

// randomAssignSpec returns a random group with random previous assignments.
func randomAssignSpec(r *rand.Rand) *AssignSpec {
	topics := make(fixedTopics, 1+r.IntN(5))
	for i := range topics {
		topics[i] = TopicInfo{Name: fmt.Sprintf("t%d", i), ID: topicID(i), Partitions: int32(1 + r.IntN(12))}
	}
	spec := &AssignSpec{Topics: topics, Homogeneous: r.IntN(2) == 0}
	n := 1 + r.IntN(12)
	for i := range n {
		m := AssignMember{ID: fmt.Sprintf("m%02d", i)}
		if r.IntN(4) == 0 {
			m.InstanceID = fmt.Sprintf("i%02d", (i*7+5)%100)
		}
		spec.Members = append(spec.Members, m)
	}
	subscribeAtRandom(r, spec)
	// Simulate earlier assignments with other members, partition counts and subscriptions.
	for range r.IntN(3) {
		earlier := *spec
		earlier.Members = slices.Clone(spec.Members)
		earlier.Topics = slices.Clone(topics)
		if r.IntN(3) == 0 {
			smaller := &earlier.Topics.(fixedTopics)[r.IntN(len(topics))]
			smaller.Partitions = 1 + r.Int32N(smaller.Partitions)
		}
		if r.IntN(4) == 0 && !spec.Homogeneous {
			subscribeAtRandom(r, &earlier)
		}
		earlier.Members = earlier.Members[min(len(earlier.Members)-1, r.IntN(4)):]
		for i := range len(spec.Members) - len(earlier.Members) {
			spec.Members[i].Target = nil
		}
		for i, a := range (UniformAssignor{}).Assign(&earlier) {
			spec.Members[len(spec.Members)-len(earlier.Members)+i].Target = a
		}
	}
	return spec
}

func subscribeAtRandom(r *rand.Rand, spec *AssignSpec) {
	topics := spec.Topics.(fixedTopics)
	var shared []int
	for t := range topics {
		if r.IntN(4) > 0 {
			shared = append(shared, t)
		}
	}
	for i := range spec.Members {
		if !spec.Homogeneous {
			shared = nil
			for t := range topics {
				if r.IntN(5) < 3 {
					shared = append(shared, t)
				}
			}
		}
		spec.Members[i].Subscribed = sortedTopicIDs(shared...)
	}
}

const (
	assignCases      = 4000
	kafkaResultsFile = "testdata/assignments-4.4.0.txt"
)

func forEachAssignCase(do func(n int, spec *AssignSpec)) {
	r := rand.New(rand.NewPCG(44, 0))
	for n := range assignCases {
		do(n, randomAssignSpec(r))
	}
}

// TestAssignorsAgainstKafka compares with the recorded output of Kafka 4.4.0's assignors
// (compat-tests/conformance/assignors). The range assignor must match exactly. The uniform assignor must be at
// least as balanced and, if equally balanced, must not move more partitions.
func TestAssignorsAgainstKafka(t *testing.T) {
	if *casesFile != "" {
		writeCases(t)
		return
	}
	data, err := os.ReadFile(kafkaResultsFile)
	require.NoError(t, err)
	kafkaResults := strings.Split(strings.TrimSpace(string(data)), "\n")
	require.Len(t, kafkaResults, assignCases)
	better, fewer, more := 0, 0, 0
	forEachAssignCase(func(n int, spec *AssignSpec) {
		var number, squares, moves int
		var hash string
		_, err := fmt.Sscanf(kafkaResults[n], "%d %s %d %d", &number, &hash, &squares, &moves)
		require.NoError(t, err)
		ranged := RangeAssignor{}.Assign(spec)
		requireValidAssignment(t, spec, ranged)
		require.Equal(t, hash, assignmentDigest(spec, ranged), "range, case %d", n)
		uniform := UniformAssignor{}.Assign(spec)
		requireValidAssignment(t, spec, uniform)
		require.Equal(t, uniform, UniformAssignor{}.Assign(spec), "the assignor must be deterministic")
		ours := 0
		for _, a := range uniform {
			ours += partitionCount(a) * partitionCount(a)
		}
		require.LessOrEqual(t, ours, squares, "uniform, case %d", n)
		moved := countMoved(spec, uniform)
		switch {
		case ours < squares:
			better++
		case moved < moves:
			fewer++
		case moved > moves:
			more++
			t.Logf("case %d moves %d, Kafka %d", n, moved, moves)
		}
	})
	t.Logf("of %d cases: %d better balanced than Kafka's, %d as balanced with fewer moves", assignCases, better, fewer)
	require.Zero(t, more)
}

func assignmentDigest(spec *AssignSpec, assignments []Assignment) string {
	h := sha256.New()
	for i, a := range assignments {
		_, _ = fmt.Fprintf(h, "%s%s\n", spec.Members[i].ID, formatIndexedAssignment(spec, a))
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:8])
}

// formatIndexedAssignment returns " topicIndex:partition,partition" for each topic.
func formatIndexedAssignment(spec *AssignSpec, a Assignment) string {
	var out strings.Builder
	for i := range 20 {
		if partitions := a[topicID(i)]; len(partitions) > 0 {
			fmt.Fprintf(&out, " %d:%s", i, strings.ReplaceAll(strings.Trim(fmt.Sprint(partitions), "[]"), " ", ","))
		}
	}
	return out.String()
}

// writeCases writes the input file for the Java program in compat-tests/conformance/assignors.
func writeCases(t *testing.T) {
	f, err := os.Create(*casesFile)
	require.NoError(t, err)
	out := bufio.NewWriter(f)
	forEachAssignCase(func(n int, spec *AssignSpec) {
		_, _ = fmt.Fprintf(out, "case %d %t\n", n, spec.Homogeneous)
		for i, topic := range spec.Topics.(fixedTopics) {
			_, _ = fmt.Fprintf(out, "topic %d %d %d\n", i, int64(binary.BigEndian.Uint64(topic.ID[:8])),
				topic.Partitions)
		}
		for _, m := range spec.Members {
			_, _ = fmt.Fprintf(out, "member %s %q subscribed", m.ID, m.InstanceID)
			for i := range spec.Topics.(fixedTopics) {
				if slices.Contains(m.Subscribed, topicID(i)) {
					_, _ = fmt.Fprintf(out, " %d", i)
				}
			}
			_, _ = fmt.Fprintf(out, " had%s\n", formatIndexedAssignment(spec, m.Target))
		}
	})
	require.NoError(t, out.Flush())
	require.NoError(t, f.Close())
}

func benchmarkAssign(b *testing.B, a Assignor, change func(*AssignSpec, []Assignment)) {
	partitions := make([]int32, 100)
	for i := range partitions {
		partitions[i] = 100
	}
	spec := homogeneousSpec(newFixedTopics(partitions...), 1000)
	change(spec, a.Assign(spec))
	b.ReportAllocs()
	for b.Loop() {
		a.Assign(spec)
	}
}

// The assignor benchmarks use 1,000 members and 100 topics with 100 partitions each.
func BenchmarkUniformInitialAssignment(b *testing.B) {
	benchmarkAssign(b, UniformAssignor{}, func(*AssignSpec, []Assignment) {})
}

func BenchmarkUniformMemberLeaves(b *testing.B) {
	benchmarkAssign(b, UniformAssignor{}, func(spec *AssignSpec, as []Assignment) {
		setTargets(spec, as)
		spec.Members = spec.Members[1:]
	})
}

func BenchmarkUniformHeterogeneousInitialAssignment(b *testing.B) {
	benchmarkAssign(b, UniformAssignor{}, func(spec *AssignSpec, _ []Assignment) { makeHeterogeneous(spec) })
}

func BenchmarkUniformHeterogeneousMemberLeaves(b *testing.B) {
	benchmarkAssign(b, UniformAssignor{}, func(spec *AssignSpec, _ []Assignment) {
		makeHeterogeneous(spec)
		setTargets(spec, UniformAssignor{}.Assign(spec))
		spec.Members = spec.Members[1:]
	})
}

func BenchmarkUniformHeterogeneous100MembersJoin(b *testing.B) {
	benchmarkAssign(b, UniformAssignor{}, func(spec *AssignSpec, _ []Assignment) {
		makeHeterogeneous(spec)
		allMembers := spec.Members
		spec.Members = spec.Members[:900]
		setTargets(spec, UniformAssignor{}.Assign(spec))
		spec.Members = allMembers
	})
}

func BenchmarkRangeAssignor(b *testing.B) {
	benchmarkAssign(b, RangeAssignor{}, func(*AssignSpec, []Assignment) {})
}

// makeHeterogeneous subscribes each member to ten of the topics.
func makeHeterogeneous(spec *AssignSpec) {
	spec.Homogeneous = false
	for i := range spec.Members {
		var topics []int
		for k := range 10 {
			topics = append(topics, (i*7+k*(1+i%3))%100)
		}
		slices.Sort(topics)
		spec.Members[i].Subscribed = sortedTopicIDs(slices.Compact(topics)...)
	}
}
