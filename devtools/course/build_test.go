//go:build course

// The tests in this file compile and run generated directories. The suites named course and
// course-full run them.

package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/devtools/overlay"
	"minikafka/internal/testutil/testport"
)

// goCommand uses -trimpath so that generated directories share the build cache.
func goCommand(dir, verb string, args ...string) (string, error) {
	cmd := exec.Command("go", append([]string{verb, "-trimpath"}, args...)...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func requireGo(t *testing.T, dir, verb string, args ...string) string {
	t.Helper()
	out, err := goCommand(dir, verb, args...)
	require.NoError(t, err, out)
	return out
}

func TestSkeletonsCompile(t *testing.T) {
	for _, s := range stages() {
		requireGo(t, generated(t, s.number), "vet", "./...")
	}
	requireGo(t, generated(t, 1, 2, 5, 3, 4, 6, 7, 8, 9, 10), "vet", "./...")
}

func TestRenamedModuleWithChineseCommentsCompiles(t *testing.T) {
	to := target{dir: t.TempDir(), module: "example.com/mine", comments: "zh"}
	require.NoError(t, generate(source, stages()[3], to, io.Discard))
	require.NoError(t, exec.Command("go", "mod", "edit", "-C", to.dir, "-module", to.module).Run())
	requireGo(t, to.dir, "vet", "./...")
}

func TestSkeletonsFailAndSolutionsPass(t *testing.T) {
	for _, s := range stages() {
		t.Run(fmt.Sprint(s.number), func(t *testing.T) {
			out, err := goCommand(generated(t, s.number), "test", "./"+s.checks())
			require.Error(t, err)
			require.Contains(t, out, fmt.Sprintf("TODO stage %d", s.number))

			to := target{dir: t.TempDir(), module: referenceModule}
			for _, number := range append(s.needs, s.number) {
				require.NoError(t, stages()[number-1].install(source, to, true, io.Discard))
			}
			requireGo(t, to.dir, "test", "./...")
		})
	}
}

func TestWrongSolutionsGetSpecificFeedback(t *testing.T) {
	for _, w := range wrongSolutions() {
		t.Run(fmt.Sprint(w.stage, "/", w.feedback), func(t *testing.T) {
			sources := overlay.New(courseDir)
			require.NoError(t, sources.Replace(w.pkg, w.old, w.replacement))
			binary := filepath.Join(t.TempDir(), "checks")
			require.NoError(t, sources.BuildTest(stages()[w.stage-1].checks(), binary))
			// A stall of the machine can hide a missing wait in one run.
			out, err := exec.Command(binary, "-test.run", w.test, "-test.count=5", "-test.failfast").CombinedOutput()
			assert.Error(t, err)
			assert.Contains(t, string(out), w.feedback)
			assert.Regexp(t, `\p{Han}`, string(out))
		})
	}
}

func TestProgramsOfStages1And4(t *testing.T) {
	assert.Equal(t, 9, strings.Count(requireGo(t, courseDir, "run", "./cmd/orders"), "order "))
	table := requireGo(t, courseDir, "run", "./cmd/placement")
	assert.Regexp(t, `modulo +(7\d|8[0-4])\.`, table)
	assert.Regexp(t, `ring x200 +(1[5-9]|2[0-4])\.`, table)
	assert.Regexp(t, `explicit table +20\.0% +\[200 200 200 200 200\]`, table)
}

func build(t *testing.T, pkg string) string {
	binary := filepath.Join(t.TempDir(), "program")
	requireGo(t, courseDir, "build", "-o", binary, pkg)
	return binary
}

// start runs a server, and returns its address and a function that sends it SIGKILL.
func start(t *testing.T, binary string, args ...string) (address string, kill func()) {
	cmd := exec.Command(binary, args...)
	cmd.Stderr = t.Output()
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	kill = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	t.Cleanup(kill)
	line, err := bufio.NewReader(stdout).ReadString('\n')
	require.NoError(t, err)
	return strings.TrimSpace(strings.TrimPrefix(line, "listening on ")), kill
}

func kcat(t *testing.T, address, input, args string) string {
	t.Helper()
	cmd := exec.Command("timeout", append([]string{"90", "kcat", "-q", "-b", address}, strings.Fields(args)...)...)
	cmd.Stdin = strings.NewReader(input)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	require.NoError(t, err, "kcat %s", args)
	return string(out)
}

func TestProgramBrokerServesKcatAndSurvivesKill(t *testing.T) {
	binary := build(t, "./cmd/broker")
	address, _ := start(t, binary, "-listen", "127.0.0.1:0")
	kcat(t, address, "a\nb\n", "-P -t orders -p 0")
	assert.Contains(t, kcat(t, address, "", "-L"), `topic "orders" with 3 partitions`)
	assert.Equal(t, "a\nb\n", kcat(t, address, "", "-C -t orders -e"))

	dir := t.TempDir()
	config := filepath.Join(dir, "broker.properties")
	require.NoError(t, os.WriteFile(config, []byte("http.address=127.0.0.1:0"), 0o600))
	args := []string{"-listen", "127.0.0.1:0", "-data", dir, "-offsets", filepath.Join(dir, "offsets")}
	const group = "-G billing -X auto.offset.reset=earliest -e orders"
	address, kill := start(t, binary, args...)
	kcat(t, address, "a\nb\n", "-P -t orders -p 0")
	assert.Equal(t, "a\nb\n", kcat(t, address, "", group))
	kill()

	segment := filepath.Join(dir, "orders-0", "00000000000000000000.log")
	data, err := os.ReadFile(segment)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(segment, append(data, data[:30]...), 0o600))
	address, _ = start(t, binary, append(args, "-fast", "-config", config)...)
	kcat(t, address, "c\n", "-P -t orders -p 0")
	assert.Equal(t, "a\nb\nc\n", kcat(t, address, "", "-C -t orders -e"))
	assert.Equal(t, "c\n", kcat(t, address, "", group))

	minikafka := os.Getenv("MINIKAFKA_TEST_BINARY")
	dump, err := exec.Command(minikafka, "dump-log", "--print-data-log", "--files", segment).CombinedOutput()
	require.NoError(t, err, "set MINIKAFKA_TEST_BINARY: %s", dump)
	assert.Regexp(t, `(?s)isvalid: true.*offset: 2 .*payload: c`, string(dump))
	assert.NotContains(t, string(dump), "isvalid: false")
}

func TestProgramNodeSurvivesKill(t *testing.T) {
	binary := build(t, "./cmd/node")
	port := testport.Block(t, 100) // Internal ports are 100 higher.
	args := []string{"-replicate", "-data", t.TempDir(), "-port", fmt.Sprint(port)}
	_, kill := start(t, binary, append(args, "-id", "1")...)
	start(t, binary, append(args, "-id", "2")...)
	address, _ := start(t, binary, append(args, "-id", "3")...)
	await := func(args, want string) {
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
			out, _ := exec.Command("kcat", append([]string{"-b", address}, strings.Fields(args)...)...).Output()
			if strings.Contains(string(out), want) {
				return
			}
			require.True(t, time.Now().Before(deadline), "kcat %s never printed %q:\n%s", args, want, out)
		}
	}
	await("-L", "3 brokers")
	kcat(t, address, "a\n", "-P -t orders -p 0") // Node 1 leads partition 0.
	kill()
	await("-L", "2 brokers")
	kcat(t, address, "b\n", "-P -t orders -p 0")
	assert.Regexp(t, `^(a\n)+(b\n)+$`, kcat(t, address, "", "-C -t orders -p 0 -e"))
}
