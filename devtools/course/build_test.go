// The tests in this file compile and run generated directories. The suite course runs them.

package main

import (
	"bufio"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testport"
	"minikafka/internal/testutil/testtier"
)

// goCommand adds no flags, so that the dependencies come from the build cache of `make test`.
func goCommand(dir, verb string, args ...string) (string, error) {
	cmd := exec.Command("go", append([]string{verb}, args...)...)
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

// typeChecker checks generated directories in this process, in a tenth of the compiler's time. It is
// the types.Importer of their packages.
type typeChecker struct {
	t            *testing.T
	files        *token.FileSet
	dependencies types.Importer
	dir          string
	packages     map[string]*types.Package
}

// newTypeChecker takes the reference's dependencies from the build cache.
func newTypeChecker(t *testing.T) *typeChecker {
	dependencies := requireGo(t, courseDir, "list", "-f", `{{join .Imports " "}} {{join .TestImports " "}}`, "./...")
	external := slices.DeleteFunc(strings.Fields(dependencies), func(name string) bool {
		return strings.HasPrefix(name, referenceModule)
	})
	args := append([]string{"-export", "-f", "{{.ImportPath}} {{.Export}}"}, external...)
	listed := requireGo(t, courseDir, "list", args...)
	exports := map[string]string{}
	for line := range strings.Lines(listed) {
		name, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[name] = file
	}
	files := token.NewFileSet()
	open := func(name string) (io.ReadCloser, error) { return os.Open(exports[name]) }
	return &typeChecker{t: t, files: files, dependencies: importer.ForCompiler(files, "gc", open)}
}

func (c *typeChecker) Import(name string) (*types.Package, error) {
	dir, own := strings.CutPrefix(name, referenceModule+"/")
	if !own {
		return c.dependencies.Import(name)
	}
	if c.packages[name] != nil {
		return c.packages[name], nil
	}
	paths, err := filepath.Glob(filepath.Join(c.dir, dir, "*.go"))
	require.NoError(c.t, err)
	require.NotEmpty(c.t, paths, "package %s is missing", name)
	var parsed []*ast.File
	for _, path := range paths {
		file, err := parser.ParseFile(c.files, path, nil, parser.SkipObjectResolution)
		require.NoError(c.t, err)
		parsed = append(parsed, file)
	}
	c.packages[name], err = (&types.Config{Importer: c}).Check(name, c.files, parsed, nil)
	return c.packages[name], err
}

// check checks all packages in dir, with their tests.
func (c *typeChecker) check(dir string) {
	c.dir = dir
	c.packages = map[string]*types.Package{}
	for name := range contents(c.t, os.DirFS(dir)) {
		if filepath.Ext(name) == ".go" {
			_, err := c.Import(referenceModule + "/" + filepath.Dir(name))
			require.NoError(c.t, err)
		}
	}
}

func TestSkeletonsCompile(t *testing.T) {
	testtier.Require(t, testtier.Release)
	checker := newTypeChecker(t)
	for _, s := range stages() {
		checker.check(generated(t, s.number))
	}
	checker.check(generated(t, 1, 2, 5, 3, 4, 6, 7, 8, 9, 10))
}

func TestRenamedModuleWithChineseCommentsCompiles(t *testing.T) {
	testtier.OnlyByName(t)
	to := target{dir: t.TempDir(), module: "example.com/mine", comments: "zh"}
	require.NoError(t, generate(source, stages()[3], to, io.Discard))
	require.NoError(t, exec.Command("go", "mod", "edit", "-C", to.dir, "-module", to.module).Run())
	requireGo(t, to.dir, "vet", "./...")
}

func TestSkeletonsFailAndSolutionsPass(t *testing.T) {
	testtier.OnlyByName(t)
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

func TestProgramOfStage1(t *testing.T) {
	testtier.OnlyByName(t)
	assert.Equal(t, 9, strings.Count(requireGo(t, courseDir, "run", "./cmd/orders"), "order "))
}

func build(t *testing.T, pkg string) string {
	binary := filepath.Join(t.TempDir(), "program")
	requireGo(t, courseDir, "build", "-ldflags=-s -w", "-o", binary, pkg)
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

// librdkafka silently sends uncompressed batches to a broker that lacks certain API versions.
func TestProgramBrokerGetsCompressedBatchesFromKcat(t *testing.T) {
	testtier.OnlyByName(t)
	prereq.Need(t, prereq.Kcat)
	binary := build(t, "./cmd/broker")
	value := strings.Repeat("compressible ", 100) + "\n"
	for _, flags := range [][]string{nil, {"-data", t.TempDir(), "-fast"}} {
		address, _ := start(t, binary, append(flags, "-listen", "127.0.0.1:0")...)
		for _, codec := range []string{"gzip", "snappy", "lz4", "zstd"} {
			cmd := exec.Command("timeout", "90", "kcat", "-b", address, "-P", "-t", codec, "-z", codec, "-d", "msg")
			cmd.Stdin = strings.NewReader(value)
			log, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", log)
			assert.Regexp(t, `Produce MessageSet with 1 message.*, `+codec+`\)`, string(log))
			assert.Equal(t, value, kcat(t, address, "", "-C -e -X fetch.wait.max.ms=10 -t "+codec))
		}
	}
}

func TestProgramBrokerServesKcatAndSurvivesKill(t *testing.T) {
	testtier.OnlyByName(t)
	prereq.Need(t, prereq.Kcat)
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

func TestProgramClusterSurvivesKill(t *testing.T) {
	testtier.OnlyByName(t)
	prereq.Need(t, prereq.Kcat)
	binary := build(t, "./cmd/broker")
	port := testport.Block(t, 100) // Internal ports are 100 higher.
	args := []string{"-replicate", "-data", t.TempDir(), "-listen", fmt.Sprint("127.0.0.1:", port)}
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
