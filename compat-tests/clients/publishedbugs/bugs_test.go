package publishedbugs

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

const (
	// maxTestLines limits a test with its client code. Imports and blank lines do not count.
	maxTestLines = 20
	// commandTimeout only detects hangs.
	commandTimeout = 5 * time.Minute
)

// bug describes a test in testdata, and the versions of a client between which its result changes.
type bug struct {
	file            string // Relative to testdata.
	client          string // The name on PyPI or npm.
	affected, fixed string
	// symptom is a regular expression for the output on the affected version. It must not match the
	// test's source, which pytest prints after any failure.
	symptom string
}

func publishedBugs() []bug {
	return []bug{
		{
			file: "python/test_rebalance.py", client: "kafka-python", affected: "3.0.8", fixed: "3.0.9",
			symptom: `orders-0: committed offset 1, next record at offset 1, end offset 2`,
		},
		{
			file: "python/test_move_leader.py", client: "kafka-python", affected: "3.0.5", fixed: "3.0.6",
			symptom: `AssertionError: stalled after [1-9]\d? records`,
		},
		{
			file: "python/test_kill_node.py", client: "aiokafka", affected: "0.12.0", fixed: "0.13.0",
			symptom: `(?s)E +TimeoutError.*Could not send .*AddPartitionsToTxnRequest.*NodeNotReadyError`,
		},
		{
			file: "python/test_reject.py", client: "quixstreams", affected: "2.4.2", fixed: "2.5.0",
			symptom: `AssertionError: the order is committed, but has no bill`,
		},
		{
			file: "python/test_marker_delivered.py", client: "kafka-python", affected: "2.0.5", fixed: "2.0.6",
			symptom: `At index 1 diff: b'(\\x00){6}' != b'ink'`,
		},
		{
			file: "python/test_marker_committed.py", client: "confluent-kafka", affected: "2.2.0", fixed: "2.3.0",
			symptom: `code=_NO_OFFSET`,
		},
		{
			file: "node/compact.test.mjs", client: "kafkajs", affected: "1.11.0", fixed: "1.12.0",
			symptom: `prices-0: committed offset 1, next record at offset 2`,
		},
		{
			file: "node/evict.test.mjs", client: "@platformatic/kafka", affected: "1.33.2", fixed: "1.34.0",
			symptom: `(?s)error: 'Received response with error while executing API OffsetCommit.*UNKNOWN_MEMBER_ID`,
		},
		{
			file: "node/lose-ack.test.mjs", client: "@platformatic/kafka", affected: "2.2.3", fixed: "2.4.0",
			symptom: `expected: 'pen,ink'\s+actual: 'pen'`,
		},
	}
}

func TestKitExposesPublishedBugs(t *testing.T) {
	prereq.Need(t, prereq.PublishedBugs)
	kit := installKit(t)
	for _, b := range publishedBugs() {
		t.Run(filepath.Base(b.file), func(t *testing.T) {
			if filepath.Ext(b.file) == ".mjs" {
				prereq.Need(t, prereq.PublishedBugsNode)
			}
			t.Parallel()
			source, err := os.ReadFile(filepath.Join("testdata", b.file))
			require.NoError(t, err)
			require.LessOrEqual(t, countLines(string(source)), maxTestLines)
			require.NotRegexp(t, b.symptom, string(source))

			t.Run("affected", func(t *testing.T) {
				output, status := b.run(t, kit, b.affected, source)
				require.Equal(t, 1, status, output)
				symptom := regexp.MustCompile(b.symptom).FindString(output)
				require.NotEmpty(t, symptom, "the test failed without the symptom %s:\n%s", b.symptom, output)
				t.Logf("%s %s: %.300s", b.client, b.affected, symptom)
			})
			t.Run("fixed", func(t *testing.T) {
				output, status := b.run(t, kit, b.fixed, source)
				require.Zero(t, status, output)
				require.Regexp(t, `1 passed|# pass 1\n`, output)
			})
		})
	}
}

// countLines returns the number of lines that are neither blank nor imports.
func countLines(source string) int {
	count := 0
	for line := range strings.Lines(source) {
		isImport := strings.HasPrefix(line, "import ") || strings.HasPrefix(line, "from ")
		if !isImport && strings.TrimSpace(line) != "" {
			count++
		}
	}
	return count
}

func cachePath(name string) string {
	return filepath.Join(brokerproc.CompatTestsDir(), ".cache/publishedbugs", name)
}

// installKit builds the Python and Node.js packages around the binary under test. It returns a
// directory that has them unpacked in "python" and "package".
func installKit(t *testing.T) string {
	t.Helper()
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	dir := t.TempDir()
	// The affected clients need a Python that is older than the wheel allows; see setup.
	const script = `"$PACKAGE" python,node && tar -xzf ./*_npm.tgz && ` +
		`"$PIP" install -q --ignore-requires-python --no-index --no-deps --target python ./*.whl`
	env := []string{
		"PACKAGE=" + filepath.Join(brokerproc.CompatTestsDir(), "../packaging/package.sh"),
		"PIP=" + cachePath("python/runtime/bin/pip"),
		"BINARY=" + binary,
		"OUT=" + dir,
	}
	output, status := runCommand(t, dir, env, "sh", "-c", script)
	require.Zero(t, status, output)
	return dir
}

// run runs the test with a version of the client, and returns the runner's output and exit status.
func (b bug) run(t *testing.T, kit, version string, source []byte) (output string, status int) {
	t.Helper()
	dir, name := t.TempDir(), filepath.Base(b.file)
	require.NoError(t, os.WriteFile(filepath.Join(dir, name), source, 0o644))
	installed := b.client + "-" + version

	if filepath.Ext(name) == ".py" {
		path := "PYTHONPATH=" + cachePath("python/"+installed) + ":" + filepath.Join(kit, "python")
		return runCommand(t, dir, []string{path}, cachePath("python/runtime/bin/python"), "-m", "pytest", name)
	}
	clientLink := filepath.Join(dir, "node_modules", b.client)
	require.NoError(t, os.MkdirAll(filepath.Dir(clientLink), 0o755))
	require.NoError(t, os.Symlink(cachePath("node/node_modules/"+installed), clientLink))
	require.NoError(t, os.Symlink(filepath.Join(kit, "package"), filepath.Join(dir, "node_modules/minikafka")))
	return runCommand(t, dir, nil, "node", "--test-reporter=tap", name)
}

func runCommand(t *testing.T, dir string, env []string, args ...string) (output string, status int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), env...)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	require.NotNil(t, cmd.ProcessState, "failed to start %s: %v", args[0], err)
	return string(out), cmd.ProcessState.ExitCode()
}
