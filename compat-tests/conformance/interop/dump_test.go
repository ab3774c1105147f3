package interop

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// The test runs a mixed workload with clean stops and kills. After each, and before log recovery,
// Kafka's DumpLogSegments must accept every file, except for a torn write at the end of a log.
func TestDumpLogSegmentsAcceptsMiniKafkaFiles(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	t.Parallel()
	n := newNode(t, staticQuorum, 2, "log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=500",
		"metadata.log.max.record.bytes.between.snapshots=4000", "log.index.interval.bytes=1024",
		"log.cleaner.backoff.ms=200")
	var l ackedRecords
	for round, killed := range []bool{false, true, true, false} {
		n.start(miniKafka)
		n.runMixedWorkload(&l, round)
		l.requirePresentIn(n, n.captureClusterView())
		if killed {
			n.killUnderLoad(&l, "rolled")
		} else {
			n.stop()
		}
		n.requireDumpsClean(l.count(), !killed)
	}
	n.requireMetadataSnapshot()
	segments := n.readFiles(func(p string) bool {
		return strings.Contains(p, "rolled-0/") && strings.HasSuffix(p, ".log")
	})
	require.Greater(t, len(segments), 3, "too few segments were rolled")
}

// requireMetadataSnapshot checks that a snapshot other than the bootstrap snapshot exists.
func (n *node) requireMetadataSnapshot() {
	n.t.Helper()
	for _, path := range n.globLogDirs("__cluster_metadata-0/*.checkpoint") {
		if filepath.Base(path) != "00000000000000000000-0000000000.checkpoint" {
			return
		}
	}
	n.t.Fatal("no metadata snapshot was taken")
}

func (n *node) runMixedWorkload(l *ackedRecords, round int) {
	n.t.Helper()
	if round == 0 {
		n.createTopic("rolled", 2, "segment.bytes", "1048576", "index.interval.bytes", "256")
		n.createTopic("appendtime", 2, "message.timestamp.type", "LogAppendTime", "segment.bytes", "1048576")
		n.createTopic("converted", 1, "compression.type", "lz4")
		n.createTopic("short", 1, "segment.bytes", "1048576", "retention.bytes", "1000000", "file.delete.delay.ms", "0")
		n.createTopic("compacted", 1, "cleanup.policy", "compact", "segment.bytes", "1048576",
			"min.cleanable.dirty.ratio", "0.01")
		n.createTopic("cut", 1, "segment.bytes", "1048576")
	}
	n.produce(l, "rolled", 2, 4_000_000)
	n.produce(l, "appendtime", 2, 1_500_000)
	n.produce(l, "converted", 1, 100_000)
	n.produce(&ackedRecords{}, "short", 1, 3_000_000)
	n.produce(&ackedRecords{}, "compacted", 1, 1_500_000)
	n.produce(&ackedRecords{}, "cut", 1, 1_500_000)
	n.alterTopicConfig("converted", "compression.type", []string{"gzip", "zstd", "snappy", "producer"}[round])
	n.alterTopicConfig("rolled", "max.message.bytes", "200000")
	n.createTopic("dropped", 3)
	n.produce(&ackedRecords{}, "dropped", 3, 100)
	n.deleteTopic("dropped")
	ctx, cancel := n.timeoutContext()
	defer cancel()
	adm := kadm.NewClient(n.newClient())
	ends, err := adm.ListEndOffsets(ctx, "cut")
	require.NoError(n.t, err)
	end, _ := ends.Lookup("cut", 0)
	deleteBefore := kadm.Offsets{}
	deleteBefore.AddOffset("cut", 0, end.Offset-3, -1)
	_, err = adm.DeleteRecords(ctx, deleteBefore)
	require.NoError(n.t, err)
	require.Eventually(n.t, func() bool {
		starts, err := adm.ListStartOffsets(ctx, "short")
		o, _ := starts.Lookup("short", 0)
		return err == nil && o.Offset > 0
	}, waitTimeout, 100*time.Millisecond, "retention deleted no segment")
	require.Eventually(n.t, func() bool {
		return slices.ContainsFunc(n.checkpointOffsets("cleaner-offset-checkpoint", "compacted"), func(o int64) bool {
			return o > 0
		})
	}, waitTimeout, 100*time.Millisecond, "no partition was compacted")
}

// dumpErrorPattern matches the lines in which DumpLogSegments reports an invalid file.
var dumpErrorPattern = regexp.MustCompile(
	`(?i)exception|mismatch|isvalid: false|invalid|out of order|^found|error|could not|unknown|malformed|not match`)

// requireDumpsClean runs DumpLogSegments on all files of the stopped server. The indexes of active
// segments are complete only after a clean shutdown.
func (n *node) requireDumpsClean(records int, clean bool) {
	n.t.Helper()
	filesByKind := map[string][]string{}
	for path, data := range n.readFiles(func(p string) bool { return !strings.Contains(p, "-delete/") }) {
		kind := filepath.Ext(path)
		if !clean && kind == ".snapshot" && len(data) == 0 {
			continue // killed between creating and writing a producer snapshot
		}
		if strings.Contains(path, "__cluster_metadata-0/") {
			kind = "metadata" + kind
		}
		filesByKind[kind] = append(filesByKind[kind], path)
	}
	var torn []string
	if !clean {
		torn = activeSegments(append(filesByKind[".log"], filesByKind["metadata.log"]...))
	}
	out := n.dumpTornLogSegments(filesByKind[".log"], torn, "--deep-iteration")
	require.GreaterOrEqual(n.t, strings.Count(out, "| offset: "), records,
		"DumpLogSegments printed fewer records than were acknowledged")
	indexes := append(append([]string{}, filesByKind[".index"]...), filesByKind[".timeindex"]...)
	indexes = append(append(indexes, filesByKind["metadata.index"]...), filesByKind["metadata.timeindex"]...)
	require.NotEmpty(n.t, indexes)
	out = n.dumpLogSegments(indexes, "--index-sanity-check")
	require.Equal(n.t, len(indexes), strings.Count(out, "passed sanity check")+strings.Count(out, "index is empty."),
		"%s", out)
	n.dumpLogSegments(indexes, "--verify-index-only")
	if clean {
		require.NotEmpty(n.t, filesByKind[".snapshot"])
	}
	n.dumpLogSegments(append(filesByKind[".snapshot"], filesByKind[".txnindex"]...))
	out = n.dumpTornLogSegments(
		append(filesByKind["metadata.log"], filesByKind["metadata.checkpoint"]...), torn, "--cluster-metadata-decoder",
	)
	require.Contains(n.t, out, `"type":"TOPIC_RECORD"`)
	require.Contains(n.t, out, `"type":"REGISTER_BROKER_RECORD"`)
	n.t.Logf("dump clean: %d logs, %d indexes, %d snapshots, %d metadata files",
		len(filesByKind[".log"]), len(indexes), len(filesByKind[".snapshot"]),
		len(filesByKind["metadata.log"])+len(filesByKind["metadata.checkpoint"]))
}

// activeSegments returns the segment with the highest base offset of each partition.
func activeSegments(segments []string) []string {
	last := map[string]string{}
	for _, path := range segments {
		dir := filepath.Dir(path)
		last[dir] = max(last[dir], path)
	}
	return slices.Collect(maps.Values(last))
}

var tornWritePattern = regexp.MustCompile(`^Found \d+ invalid bytes at the end of `)

func (n *node) dumpLogSegments(files []string, args ...string) string {
	n.t.Helper()
	return n.dumpTornLogSegments(files, nil, args...)
}

// dumpTornLogSegments runs DumpLogSegments and fails if it reports an invalid file. The segments in
// torn may end with a partial batch: SIGKILL interrupts a write between two pages.
func (n *node) dumpTornLogSegments(files, torn []string, args ...string) string {
	n.t.Helper()
	if len(files) == 0 {
		return ""
	}
	cmd := brokerproc.KafkaJava(
		toolJars,
		"256m",
		"org.apache.kafka.tools.DumpLogSegments",
		append([]string{"--files", strings.Join(files, ",")}, args...)...,
	)
	out, err := cmd.CombinedOutput()
	if err != nil {
		n.t.Fatalf("%v: %v\n%.4000s", args, err, out)
	}
	file := ""
	for line := range strings.Lines(string(out)) {
		if path, ok := strings.CutPrefix(line, "Dumping "); ok {
			file = strings.TrimSpace(path)
			continue
		}
		if tornWritePattern.MatchString(line) && slices.Contains(torn, file) {
			continue
		}
		if dumpErrorPattern.MatchString(line) {
			outputDir, _ := os.MkdirTemp("", "interop-dump")
			_ = os.WriteFile(filepath.Join(outputDir, "out"), out, 0o600)
			n.t.Fatalf("%v, %s: %.500s\n(full output in %s/out)", args, file, line, outputDir)
		}
	}
	return string(out)
}
