package langs

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

const (
	backedUpApplication = "shop"
	backupDuration      = time.Minute
	// backupStagger spreads the starts of the backups over the 30 seconds between two purges.
	backupStagger = 7 * time.Second
	// finalInputs is enough to reach every partition of the repartition topic from every partition of the input.
	finalInputs = 100
)

// Overlapping backups of a minute each run while Kafka Streams, with exactly_once_v2, purges its repartition topic
// and its changelogs are compacted. After each restore, the application must have output for all of its input.
func TestBackupOfStreamsApplicationLosesNoOutput(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	urls := backUpUnderStreams(t)
	complete := 0
	for i, url := range urls {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			s := brokerproc.ClusterOf(t, brokerproc.Start(t, brokerProperties...))
			out, status := s.RunCLI("backup", "list", "--url", url, "-o", "json")
			require.Zero(t, status, out)
			var listed []struct {
				RecordGaps []string
				DurationMs int64
			}
			require.NoError(t, json.Unmarshal([]byte(out), &listed))
			require.Empty(t, listed[0].RecordGaps)
			complete++
			out, status = s.RunCLI("backup", "restore", "latest", "--url", url)
			require.Zero(t, status, out)
			t.Logf("the backup took %d ms", listed[0].DurationMs)
			requireOutputForAllInput(t, s)
		})
	}
	t.Logf("%d of %d backups are complete", complete, len(urls))
}

func applicationTopic(name string) string { return backedUpApplication + "-" + name }

// newInputs returns a line and a pair that the output identifies by id. The line also has a word that recurs.
func newInputs(id string) []*kgo.Record {
	return []*kgo.Record{
		{Topic: applicationTopic("lines"), Key: []byte(id), Value: []byte(id + " common")},
		{Topic: applicationTopic("left"), Key: []byte(id), Value: []byte("l")},
		{Topic: applicationTopic("right"), Key: []byte(id), Value: []byte("r")},
	}
}

func startApplication(t *testing.T, s *brokerproc.Cluster, args ...string) *worker {
	return streams.startWorker(t, "application", "streams",
		append(args, "bootstrap="+s.Addr(), "prefix="+backedUpApplication, "state="+t.TempDir())...)
}

// backUpUnderStreams returns the stores of the backups, after it has stopped the application and its cluster.
func backUpUnderStreams(t *testing.T) (urls []string) {
	s := brokerproc.ClusterOf(t, brokerproc.Start(t, append([]string{"log.roll.ms=20000"}, brokerProperties...)...))
	cl := newFranzClient(t, s.Addr())
	admin := kadm.NewClient(cl)
	for _, name := range []string{"lines", "counts", "left", "right", "joined"} {
		createTopic(t, cl, applicationTopic(name), 3)
	}
	// In the order of the names, this topic would delay the copy of the others.
	createTopic(t, cl, "archive", 6)
	for i := range 300 {
		r := &kgo.Record{Topic: "archive", Key: []byte(strconv.Itoa(i)), Value: make([]byte, 50_000)}
		_, _ = rand.Read(r.Value) // It never fails.
		require.NoError(t, cl.ProduceSync(t.Context(), r).FirstErr())
	}
	// The wait leaves unconsumed records in the repartition topic, as a high rate would.
	application := startApplication(t, s, "fetchWaitMs=3000")
	load := startCustomProducer(t, s.Addr(), 100*time.Millisecond, 1, func(n int) []*kgo.Record {
		return newInputs(fmt.Sprint("id", n))
	})
	brokerproc.Await(t, testTimeout, "a purge of the repartition topic", func(ctx context.Context) error {
		repartition := applicationTopic("fields-repartition")
		starts, err := admin.ListStartOffsets(ctx, repartition)
		if start, _ := starts.Lookup(repartition, 0); err == nil && start.Offset <= 0 {
			return errors.New("its log starts at 0")
		}
		return err
	})
	var backups sync.WaitGroup
	defer backups.Wait()
	backupCount := testtier.Size{CI: 4, Endurance: 20}.Get(t)
	for range backupCount {
		dirs, err := admin.DescribeBrokerLogDirs(t.Context(), s.Nodes[0].ID, nil)
		require.NoError(t, err)
		var bytes int64
		dirs.EachPartition(func(p kadm.DescribedLogDirPartition) {
			if !strings.HasPrefix(p.Topic, "__") {
				bytes += p.Size
			}
		})
		url := t.TempDir()
		urls = append(urls, url)
		cmd := s.CLI("backup", "create", "--url", url, "--rate", fmt.Sprint(bytes/int64(backupDuration.Seconds())))
		backups.Go(func() {
			out, err := cmd.CombinedOutput()
			assert.NoError(t, err, "%s", out)
			assert.NotContains(t, string(out), "warning")
		})
		time.Sleep(backupStagger)
	}
	backups.Wait()
	load.stop(t)
	require.Empty(t, application.events("error"))
	application.kill()
	require.NoError(t, s.Kill())
	return urls
}

// requireOutputForAllInput runs the application until it has processed the restored input, and checks its output.
func requireOutputForAllInput(t *testing.T, s *brokerproc.Cluster) {
	cl := newFranzClient(t, s.Addr(), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeRegex(), kgo.ConsumeTopics("^"+applicationTopic("(lines|counts|left|right|joined)$")))
	// Each partition is processed in order, so the output for these inputs follows that for the restored ones.
	for n := range finalInputs {
		require.NoError(t, cl.ProduceSync(t.Context(), newInputs(fmt.Sprint("final", n))...).FirstErr())
	}
	startApplication(t, s)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	values := map[string]map[string]string{"lines": {}, "counts": {}, "left": {}, "right": {}, "joined": {}}
	repeated := 0
	// The client reads only complete transactions, but each partition separately. So the count of the common word
	// can arrive after the output for the final inputs.
	poll := func() {
		fetches := cl.PollFetches(ctx)
		require.NoError(t, ctx.Err(), "the output for the final inputs, or a count of the common word, is missing")
		for _, r := range fetches.Records() {
			latest, key := values[strings.TrimPrefix(r.Topic, applicationTopic(""))], string(r.Key)
			if latest[key] != "" && key != "common" {
				repeated++
			}
			latest[key] = string(r.Value)
		}
	}
	for name := range values {
		for n := 0; n < finalInputs; {
			if values[name][fmt.Sprint("final", n)] == "" {
				poll()
			} else {
				n++
			}
		}
	}
	uncounted := slices.DeleteFunc(slices.Sorted(maps.Keys(values["lines"])), func(id string) bool {
		return values["counts"][id] != ""
	})
	unjoined := slices.DeleteFunc(slices.Sorted(maps.Keys(values["left"])), func(id string) bool {
		return values["right"][id] == "" || values["joined"][id] != ""
	})
	require.Greater(t, len(values["lines"]), finalInputs)
	require.Empty(t, uncounted, "lines without a count")
	require.Empty(t, unjoined, "pairs that were not joined")
	for count := 0; count < len(values["lines"]); {
		if count, _ = strconv.Atoi(values["counts"]["common"]); count < len(values["lines"]) { // Absent means 0.
			poll()
		}
	}
	t.Logf("%d restored lines; %d records of the output are repeated", len(values["lines"])-finalInputs, repeated)
}
