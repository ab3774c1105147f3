package topologies

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/groupcoord/streams"
	"minikafka/internal/lib/kafkaversion"
	"minikafka/internal/testutil/prereq"
)

var record = flag.Bool("record", false, "rewrite "+recordedFile+" with Apache Kafka's verdicts")

const (
	// recordedFile has Apache Kafka's verdicts for the seeds from 0 on, one per line.
	recordedFile  = "testdata/kafka-4.4.0.txt"
	recordedSeeds = 600
)

// generate returns a random topology and the partition counts of the existing topics.
func generate(seed int) (*streams.Topology, map[string]int32) {
	rng := rand.New(rand.NewPCG(uint64(seed), 0))
	oneIn := func(n int) bool { return rng.IntN(n) == 0 }
	existing := map[string]int32{}
	hasFixedCounts, hasOldTopics := oneIn(3), oneIn(5)
	internalTopic := func(name string) kmsg.TopicInfo {
		if hasOldTopics && oneIn(3) {
			existing[name] = 1 + rng.Int32N(4)
		}
		return kmsg.TopicInfo{Topic: name}
	}

	size := 2 + rng.IntN(4)
	if oneIn(5) {
		size = 9 + rng.IntN(20) // Java's hash map grows above 12 and 24 entries.
	}
	subtopologies := make([]streams.Subtopology, size)
	for i, id := range rng.Perm(size) {
		s := &subtopologies[i]
		s.SubtopologyID = strconv.Itoa(id)
		for j := range min(i, rng.IntN(3)) {
			topic := internalTopic(fmt.Sprintf("r%d.%d", id, j))
			if hasFixedCounts && oneIn(4) {
				topic.NumPartitions = 2 + rng.Int32N(2)
			}
			s.RepartitionSourceTopics = append(s.RepartitionSourceTopics, topic)
			writers := rng.Perm(i)[:min(i, 1+rng.IntN(2))]
			if oneIn(30) {
				writers = rng.Perm(size)[:rng.IntN(2)] // No writer, or possibly a loop.
			}
			for _, w := range writers {
				subtopologies[w].RepartitionSinkTopics = append(subtopologies[w].RepartitionSinkTopics, topic.Topic)
			}
		}
		count := 1 + rng.Int32N(4)
		for j := 0; j < 2 && (len(streams.InputTopics(s)) == 0 || oneIn(4)); j++ {
			name := fmt.Sprintf("s%d.%d", id, j)
			s.SourceTopics = append(s.SourceTopics, name)
			existing[name] = count + rng.Int32N(10)/9
		}
		switch {
		case oneIn(4):
			s.StateChangelogTopics = []kmsg.TopicInfo{internalTopic(fmt.Sprint("c", id))}
		case len(s.SourceTopics) > 0 && oneIn(20):
			s.StateChangelogTopics = []kmsg.TopicInfo{{Topic: s.SourceTopics[0]}}
		}
		indexes := func(n int) []int16 { return []int16{0, 1}[:max(0, n-rng.IntN(4)/3)] }
		if oneIn(2) {
			s.CopartitionGroups = []streams.CopartitionGroup{{
				SourceTopics:            indexes(len(s.SourceTopics)),
				RepartitionSourceTopics: indexes(len(s.RepartitionSourceTopics)),
			}}
		}
	}
	rng.Shuffle(size, func(i, j int) { subtopologies[i], subtopologies[j] = subtopologies[j], subtopologies[i] })
	return &streams.Topology{Subtopologies: subtopologies}, existing
}

// verdict describes the internal topics that are created, and then the task counts or the status code.
func verdict(topology *streams.Topology, existing map[string]int32) string {
	c, err := streams.Configure(topology, func(name string) int32 { return existing[name] })
	switch {
	case err != nil:
		return "invalid"
	case c.Ready():
		return "tasks {" + formatCounts(c.Tasks, ", ") + "}"
	case len(c.MissingTopics) == 0:
		return fmt.Sprint("status ", c.Status.StatusCode)
	}
	created := map[string]int32{}
	for _, topic := range c.MissingTopics {
		created[topic.Topic] = topic.NumPartitions
	}
	maps.Copy(existing, created)
	return "create {" + formatCounts(created, ", ") + "} " + verdict(topology, existing)
}

func formatCounts(counts map[string]int32, separator string) string {
	var entries []string
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		entries = append(entries, fmt.Sprintf("%s=%d", name, counts[name]))
	}
	return strings.Join(entries, separator)
}

// kafkaVerdicts runs the topologies of the first seeds through Apache Kafka's classes.
func kafkaVerdicts(t *testing.T, seeds int) []byte {
	prereq.Need(t, prereq.Kafka)
	var input bytes.Buffer
	for seed := range seeds {
		topology, existing := generate(seed)
		req := kmsg.StreamsGroupHeartbeatRequest{Topology: topology}
		fmt.Fprintf(&input, "%x %s\n", req.AppendTo(nil), formatCounts(existing, " "))
	}
	cmd := brokerproc.KafkaJava("broker-"+kafkaversion.Full, "256m", "Verdicts.java")
	cmd.Stdin, cmd.Stderr = &input, os.Stderr
	out, err := cmd.Output()
	require.NoError(t, err)
	return out
}

func requireVerdicts(t *testing.T, seeds int, kafka []byte) {
	wanted := strings.Split(strings.TrimSpace(string(kafka)), "\n")
	require.Len(t, wanted, seeds)
	differing := 0
	for seed, want := range wanted {
		got := verdict(generate(seed))
		if got == want {
			continue
		}
		differing++
		if differing <= 5 {
			t.Logf("seed %d\nApache Kafka: %s\nMini Kafka:   %s", seed, want, got)
		}
	}
	require.Zero(t, differing, "topologies with another verdict, of %d", seeds)
}

func TestVerdictsMatchRecording(t *testing.T) {
	if *record {
		require.NoError(t, os.WriteFile(recordedFile, kafkaVerdicts(t, recordedSeeds), 0o600))
	}
	recorded, err := os.ReadFile(recordedFile)
	require.NoError(t, err)
	requireVerdicts(t, recordedSeeds, recorded)
}

func TestVerdictsMatchApacheKafka(t *testing.T) {
	const seeds = 20_000
	requireVerdicts(t, seeds, kafkaVerdicts(t, seeds))
}
