package langs

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/testutil/prereq"
)

func inputLine(n int) string { return fmt.Sprintf("w%d w%d x%d", n%17, n%5, n%23) }

func createStreamsTopics(t *testing.T, cl *kgo.Client, prefix string) {
	for _, name := range []string{"lines", "counts", "left", "right", "joined"} {
		createTopic(t, cl, prefix+"-"+name, 3)
	}
}

// streamsInput returns the nth line and pair.
func streamsInput(prefix string, n int) []*kgo.Record {
	key := []byte(strconv.Itoa(n))
	return []*kgo.Record{
		{Topic: prefix + "-lines", Key: key, Value: []byte(inputLine(n))},
		{Topic: prefix + "-left", Key: key, Value: []byte("l")},
		{Topic: prefix + "-right", Key: key, Value: []byte("r")},
	}
}

// Kafka Streams runs a word count and a join with exactly_once_v2 while its instances and the
// broker are killed and restarted under load. A read_committed consumer must see consecutive counts
// for each word and each pair joined once.
func TestStreamsExactlyOnceUnderFailures(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	// Not parallel: competing with twenty other workers, an instance takes a minute to send its
	// first group request.
	runStreamsUnderFailures(t, startCluster(t), nil)
}

// runStreamsUnderFailures uses the classic protocol if checkStable is nil. Otherwise it uses the
// streams protocol, and calls checkStable between failures.
func runStreamsUnderFailures(t *testing.T, s *testCluster, checkStable func(group string, instances []*worker)) {
	t.Helper()
	cl := newFranzClient(t, s.addr)
	prefix := createUniqueTopic(t, cl, 1)
	createStreamsTopics(t, cl, prefix)
	l := startCustomProducer(t, s.addr, 100*time.Millisecond, 15, func(n int) []*kgo.Record {
		return streamsInput(prefix, n)
	})
	dir, startTime, incarnation := t.TempDir(), time.Now(), 0
	run := func(n int) *worker {
		incarnation++
		args := []string{"bootstrap=" + s.addr, "prefix=" + prefix, "state=" + filepath.Join(dir, strconv.Itoa(n))}
		if checkStable != nil {
			args = append(args, fmt.Sprintf("endpoint=instance%d:80", n))
		}
		return streams.startWorker(t, fmt.Sprintf("instance %d, incarnation %d", n, incarnation), "streams", args...)
	}
	running := []*worker{run(0), run(1)}
	progress := func(phase string) {
		t.Helper()
		counts, joined := sumEndOffsets(t, cl, prefix+"-counts"), sumEndOffsets(t, cl, prefix+"-joined")
		require.Eventually(t, func() bool {
			return sumEndOffsets(t, cl, prefix+"-counts") > counts+300 &&
				sumEndOffsets(t, cl, prefix+"-joined") > joined+100
		}, testTimeout, 50*time.Millisecond, phase)
		t.Logf("%6.2f s: %s", time.Since(startTime).Seconds(), phase)
	}
	awaitRunning := func(n int) {
		t.Helper()
		require.Eventually(t, func() bool { return len(running[n].events("state RUNNING")) > 0 }, testTimeout,
			50*time.Millisecond,
			"%s did not reach state RUNNING", running[n].name)
	}
	awaitRunning(0)
	awaitRunning(1)
	progress("both instances running")
	for n := range running {
		if checkStable != nil {
			checkStable(prefix, running)
		}
		running[n].kill()
		progress(fmt.Sprintf("instance %d was killed", n))
		running[n] = run(n)
		awaitRunning(n)
		progress("instance restarted")
	}
	s.killAndRestartCoordinator(t, prefix)
	progress("the broker was killed")
	running[0].kill()
	s.killAndRestartCoordinator(t, prefix)
	running[0] = run(0)
	progress("instance and broker killed")
	s.restartCoordinator(t, prefix)
	progress("the broker was stopped")
	total := l.stop(t) / 3
	if checkStable != nil {
		checkStable(prefix, running)
	}
	verifyStreamsOutput(t, s.addr, prefix, total)
	for _, p := range running {
		require.Empty(t, p.events("error"), "%s saw an error", p.name)
		p.stop()
	}
	t.Logf("%6.2f s: %d lines and pairs", time.Since(startTime).Seconds(), total)
}

func verifyStreamsOutput(t *testing.T, addr, prefix string, total int) {
	t.Helper()
	want, wordCount := map[string]int{}, 0
	for n := range total {
		for inputWord := range strings.FieldsSeq(inputLine(n)) {
			want[inputWord]++
			wordCount++
		}
	}
	got := map[string]int{}
	for _, records := range readCommittedRecords(t, addr, prefix+"-counts", wordCount) {
		for _, r := range records {
			inputWord := string(r.Key)
			got[inputWord]++
			require.Equal(t, strconv.Itoa(got[inputWord]), string(r.Value), "count of %s", inputWord)
		}
	}
	require.Equal(t, want, got)
	pairs := map[string]int{}
	for _, records := range readCommittedRecords(t, addr, prefix+"-joined", total) {
		for _, r := range records {
			pairs[string(r.Key)]++
			require.Equal(t, "lr", string(r.Value))
		}
	}
	require.Len(t, pairs, total)
}
