package tools

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// toolsVersion is the Apache Kafka release whose tool output must be matched.
const toolsVersion = brokerproc.KafkaVersion

const standardAuthorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"

var verbose = flag.Bool("outputs", false, "log the output of each tool")

// toolClasses maps Apache Kafka's script names to their Java classes.
var toolClasses = map[string]string{
	"kafka-acls":                   "AclCommand",
	"kafka-broker-api-versions":    "BrokerApiVersionsCommand",
	"kafka-cluster":                "ClusterTool",
	"kafka-configs":                "ConfigCommand",
	"kafka-console-consumer":       "consumer.ConsoleConsumer",
	"kafka-console-producer":       "ConsoleProducer",
	"kafka-console-share-consumer": "consumer.ConsoleShareConsumer",
	"kafka-consumer-groups":        "consumer.group.ConsumerGroupCommand",
	"kafka-consumer-perf-test":     "ConsumerPerformance",
	"kafka-delegation-tokens":      "DelegationTokenCommand",
	"kafka-delete-records":         "DeleteRecordsCommand",
	"kafka-features":               "FeatureCommand",
	"kafka-get-offsets":            "GetOffsetShell",
	"kafka-groups":                 "GroupsCommand",
	"kafka-leader-election":        "LeaderElectionCommand",
	"kafka-log-dirs":               "LogDirsCommand",
	"kafka-metadata-quorum":        "MetadataQuorumCommand",
	"kafka-producer-perf-test":     "ProducerPerformance",
	"kafka-reassign-partitions":    "reassign.ReassignPartitionsCommand",
	"kafka-share-groups":           "consumer.group.ShareGroupCommand",
	"kafka-streams-groups":         "streams.StreamsGroupCommand",
	"kafka-topics":                 "TopicCommand",
	"kafka-transactions":           "TransactionsCommand",
}

// step is one command line of a scenario.
type step struct {
	line          string
	anyOrder      bool // ignore the order of output lines
	firstLineOnly bool // compare only the exit status and the first line, with numbers masked
	input         string
	tool          string
	arguments     []string
}

// toolResult holds the exit status and output of a tool.
type toolResult struct {
	status      int
	out, errOut string
}

// readScenario parses a file of command lines. The prefix ~ sets anyOrder, the prefix # sets
// firstLineOnly, and <"text" supplies standard input. $B expands to the broker address and $T to
// testdata/files.
func readScenario(t *testing.T, file, broker string) []step {
	t.Helper()
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	var steps []step
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "//") {
			continue
		}
		s := step{line: line}
		line, s.anyOrder = strings.CutPrefix(line, "~")
		line, s.firstLineOnly = strings.CutPrefix(line, "#")
		line = strings.NewReplacer("$B", broker, "$T", filepath.Join(filepath.Dir(file), "files")).Replace(line)
		for _, word := range regexp.MustCompile(`(?:[^\s'"]|'[^']*'|"[^"]*")+`).FindAllString(line, -1) {
			s.arguments = append(s.arguments,
				strings.NewReplacer(`'`, "", `"`, "", `\n`, "\n", `\t`, "\t").Replace(word))
		}
		if input, ok := strings.CutPrefix(s.arguments[0], "<"); ok {
			s.input, s.arguments = input, s.arguments[1:]
		}
		s.tool, s.arguments = s.arguments[0], s.arguments[1:]
		require.Contains(t, toolClasses, s.tool, s.line)
		steps = append(steps, s)
	}
	require.NotEmpty(t, steps, file)
	return steps
}

// javaToolRunner drives Tools.java, which runs Apache Kafka's tools sequentially in one JVM.
type javaToolRunner struct {
	in  io.Writer
	out *bufio.Reader
}

func startJava(t *testing.T) *javaToolRunner {
	t.Helper()
	t.Setenv("TOOLS_VERSION", toolsVersion)
	require.NoError(t, brokerproc.FetchKafka())
	cmd := brokerproc.KafkaJava("tools-"+toolsVersion, "256m", "Tools")
	path := slices.Index(cmd.Args, "-cp") + 1
	dir := t.TempDir()
	out, err := exec.Command("javac", "-Xlint:all", "-Werror", "-cp", cmd.Args[path], "-d", dir, "Tools.java").
		CombinedOutput()
	require.NoError(t, err, "%s", out)
	cmd.Args[path] = dir + string(filepath.ListSeparator) + cmd.Args[path]
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = in.Close()
		_ = cmd.Wait()
	})
	return &javaToolRunner{in, bufio.NewReader(stdout)}
}

func (j *javaToolRunner) run(t *testing.T, s step) toolResult {
	t.Helper()
	var line []byte
	words := append([]string{"org.apache.kafka.tools." + toolClasses[s.tool], s.input}, s.arguments...)
	line = binary.BigEndian.AppendUint32(line, uint32(len(words)))
	for _, word := range words {
		line = append(binary.BigEndian.AppendUint32(line, uint32(len(word))), word...)
	}
	_, err := j.in.Write(line)
	require.NoError(t, err)
	var n int32
	require.NoError(t, binary.Read(j.out, binary.BigEndian, &n))
	result := toolResult{status: int(n)}
	for _, text := range []*string{&result.out, &result.errOut} {
		require.NoError(t, binary.Read(j.out, binary.BigEndian, &n))
		data := make([]byte, n)
		_, err := io.ReadFull(j.out, data)
		require.NoError(t, err)
		*text = string(data)
	}
	return result
}

// runMiniKafkaTool runs a step through the kafka-* symlink in dir.
func runMiniKafkaTool(t *testing.T, dir string, s step) toolResult {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(dir, s.tool), s.arguments...)
	var out, errOut bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(s.input), &out, &errOut
	err := cmd.Run()
	if exit := new(exec.ExitError); err != nil && !errors.As(err, &exit) {
		require.NoError(t, err)
	}
	return toolResult{cmd.ProcessState.ExitCode(), out.String(), errOut.String()}
}

func createToolSymlinks(t *testing.T) string {
	t.Helper()
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	dir := t.TempDir()
	for name := range toolClasses {
		require.NoError(t, os.Symlink(binary, filepath.Join(dir, name)))
	}
	return dir
}

// resetCluster deletes all groups, ACLs and topics.
func resetCluster(t *testing.T, broker string) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(broker))
	require.NoError(t, err)
	defer client.Close()
	admin := kadm.NewClient(client)
	groups, err := admin.ListGroups(t.Context())
	require.NoError(t, err)
	_, err = admin.DeleteGroups(t.Context(), groups.Groups()...)
	require.NoError(t, err)
	everything := kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Operations(kadm.OpAny).Allow().
		AllowHosts().Deny().DenyHosts()
	_, err = admin.DeleteACLs(t.Context(), everything)
	require.NoError(t, err)
	topics, err := admin.ListTopics(t.Context())
	require.NoError(t, err)
	_, err = admin.DeleteTopics(t.Context(), topics.Names()...)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		topics, err := admin.ListTopics(t.Context())
		return err == nil && len(topics) == 0
	}, 10*time.Second, 50*time.Millisecond)
}

// outputMasks replaces nondeterministic output with placeholders.
var outputMasks = []struct {
	pattern     *regexp.Regexp
	replacement string
}{
	{regexp.MustCompile(`(TopicId: )[\w-]{22}`), "${1}ID"},
	{regexp.MustCompile(`(Time:)\d{13}`), "${1}NOW"},
	{regexp.MustCompile(`[\w.-]+-[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}`), "MEMBER"},
	{regexp.MustCompile(`(HighWatermark: +)\d+`), "${1}N"},
	// kafka-metadata-quorum --replication.
	{regexp.MustCompile(`(?m)^(\d+ +\t[\w-]{22}\t)\d+ *\t(\d+) *\t\d+ *\t\d+ *`), "${1}N\t${2}\tNOW\tNOW"},
	// kafka-acls indents the first ACL of a set differently.
	{regexp.MustCompile(`(?m)^ \t`), "\t"},
	// Java's set order is unspecified.
	{regexp.MustCompile(`(operations )\[.*\]`), "${1}LIST"},
	{regexp.MustCompile(`(Epoch: )\d+`), "${1}N"},
	{regexp.MustCompile(`\t\d{13}\b`), "\tNOW"},
	// Producer epoch in kafka-transactions output.
	{regexp.MustCompile(`(?m)^((?:\d+ +\ttx\w* +\t)?\d+ +\t)\d+( +\t)`), "${1}N${2}"},
	{regexp.MustCompile(`(\tNOW +\t)\d+ +`), "${1}TAKEN"},
	{regexp.MustCompile(`(?m) +$`), ""},
}

// javaStackTrace matches the stack trace that kafka-acls prints after an error.
var javaStackTrace = regexp.MustCompile(`(?ms)^[\w.]+Exception(: [^\n]*)?\n\tat .*`)

// normalizeResult returns the parts of a result that must match: exit status, standard output and
// the first line of an error.
func normalizeResult(s step, a toolResult) string {
	a.out = javaStackTrace.ReplaceAllString(a.out, "")
	for _, v := range outputMasks {
		a.out, a.errOut = v.pattern.ReplaceAllString(a.out, v.replacement),
			v.pattern.ReplaceAllString(a.errOut, v.replacement)
	}
	// Java's map order is unspecified.
	a.out = regexp.MustCompile(`(?m)Configs: .*$`).ReplaceAllStringFunc(a.out, func(list string) string {
		configs := strings.Split(strings.TrimPrefix(list, "Configs: "), ",")
		slices.Sort(configs)
		return "Configs: " + strings.Join(configs, ",")
	})
	lines := strings.SplitAfter(a.out, "\n")
	if s.firstLineOnly {
		lines = lines[:1]
		lines[0] = regexp.MustCompile(`[\d.,]+`).ReplaceAllString(lines[0], "N")
	}
	if s.anyOrder {
		slices.Sort(lines)
	}
	text := fmt.Sprintf("status %d\n%s", a.status, strings.Join(lines, ""))
	if a.status == 0 || a.out != "" {
		return text
	}
	if strings.HasPrefix(a.errOut, "usage:") { // argparse4j pads its messages with spaces
		_, message, _ := strings.Cut(strings.Join(strings.Fields(a.errOut), ""), ":error:")
		message, _, _ = strings.Cut(message, "Didyoumean")
		return text + "error: " + message
	}
	first, _, _ := strings.Cut(a.errOut, "\n")
	// Java's set order is unspecified.
	const alternatives = " takes one of these options: "
	if option, list, found := strings.Cut(first, alternatives); found {
		first = option + alternatives + strings.Join(slices.Sorted(strings.SplitSeq(list, ", ")), ", ")
	}
	return text + "error: " + first
}

// diffLines lists the lines found only in want (-, Apache Kafka) or only in got (+, Mini Kafka).
func diffLines(want, got string) string {
	var text strings.Builder
	lists := [2][]string{strings.Split(want, "\n"), strings.Split(got, "\n")}
	for i, sign := range []string{"-", "+"} {
		for _, line := range lists[i] {
			if !slices.Contains(lists[1-i], line) {
				fmt.Fprintln(&text, sign, line)
			}
		}
	}
	if text.Len() == 0 {
		return "the lines differ only in order or count"
	}
	return text.String()
}

func TestToolOutputMatchesApacheKafka(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	broker := brokerproc.Start(t, standardAuthorizer, "super.users=User:ANONYMOUS",
		"group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0",
		"group.streams.max.session.timeout.ms=600000", "group.streams.session.timeout.ms=600000").Addr
	dir, kafka := createToolSymlinks(t), startJava(t)
	t.Run("files", func(t *testing.T) { compareFiles(t, kafka, dir, broker) })
	files, err := filepath.Glob(filepath.Join("testdata", "*.txt"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			if filepath.Base(file) != "topics.txt" {
				testtier.Require(t, testtier.Release)
			}
			steps := readScenario(t, file, broker)
			prepare := func() (cleanup func()) {
				if resetCluster(t, broker); filepath.Base(file) == "streamsgroups.txt" {
					return createStreamsGroups(t, broker)
				}
				return func() {}
			}
			cleanup := prepare()
			wanted := make([]toolResult, len(steps))
			start := time.Now()
			for i, s := range steps {
				wanted[i] = kafka.run(t, s)
			}
			kafkaElapsed := time.Since(start)
			cleanup()
			defer prepare()()
			start = time.Now()
			for i, s := range steps {
				got := runMiniKafkaTool(t, dir, s)
				if *verbose {
					t.Logf("%s\n%s%s", s.line, got.out, got.errOut)
				}
				if want, got := normalizeResult(s, wanted[i]), normalizeResult(s, got); want != got {
					t.Errorf("%s\n%s", s.line, diffLines(want, got))
				}
			}
			t.Logf("%d commands took %v with Apache Kafka's tools and %v with Mini Kafka's",
				len(steps), kafkaElapsed.Round(time.Millisecond), time.Since(start).Round(time.Millisecond))
		})
	}
}
