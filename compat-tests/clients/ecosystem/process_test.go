package ecosystem

import (
	"cmp"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

// process is a running product. Its output goes to a file, whose tail is logged if the test fails.
type process struct {
	t      *testing.T
	name   string
	stdin  io.WriteCloser
	log    string
	cmd    *exec.Cmd
	exited chan struct{}
}

// startProcess runs a command until the test finishes.
func startProcess(t *testing.T, name string, command ...string) *process {
	t.Helper()
	p := &process{t: t, name: name, log: filepath.Join(t.TempDir(), name+".log"), exited: make(chan struct{})}
	log, err := os.Create(p.log)
	require.NoError(t, err)
	p.cmd = exec.Command(command[0], command[1:]...)
	p.cmd.Stdout, p.cmd.Stderr = log, log
	p.stdin, err = p.cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, brokerproc.StartChild(p.cmd))
	go func() {
		_ = p.cmd.Wait()
		_ = log.Close()
		close(p.exited)
	}()
	t.Cleanup(func() {
		p.stop()
		if t.Failed() {
			output := p.output()
			t.Logf("last output of %s:\n%s", name, output[max(0, len(output)-6000):])
		}
	})
	return p
}

func (p *process) output() string {
	text, err := os.ReadFile(p.log)
	require.NoError(p.t, err)
	return string(text)
}

// findInOutput returns the first capture group of pattern in the process's output, or "".
func (p *process) findInOutput(pattern string) string {
	if m := regexp.MustCompile(pattern).FindStringSubmatch(p.output()); m != nil {
		return m[1]
	}
	return ""
}

// stop sends SIGTERM, followed by SIGKILL after 20 seconds.
func (p *process) stop() {
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.exited:
	case <-time.After(20 * time.Second):
		_ = p.cmd.Process.Kill()
		<-p.exited
	}
}

// commandVersion runs a command and returns the first capture group of pattern in its output.
func commandVersion(t *testing.T, pattern string, command ...string) string {
	t.Helper()
	out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	m := regexp.MustCompile(pattern).FindSubmatch(out)
	require.NotNil(t, m, "no version in the output of %v: %s", command, out)
	return string(m[1])
}

// javaCommand returns the command line that runs a Java class. classPath is relative to the cache
// directory.
func javaCommand(t *testing.T, heap, classPath, class string, args ...string) []string {
	t.Helper()
	paths := strings.Split(classPath, ":")
	for i, path := range paths {
		paths[i] = cachePath(t, path)
	}
	config, err := filepath.Abs("../../harness/kafka/log4j2.properties")
	require.NoError(t, err)
	return append([]string{
		"java", "-Xmx" + heap, "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dlog4j2.configurationFile=" + config,
		"-Dkafka.log.level=" + cmp.Or(os.Getenv("KAFKA_LOG_LEVEL"), "warn"), "-cp", strings.Join(paths, ":"), class,
	}, args...)
}

// jarVersion returns the version in the file name NAME-VERSION.jar.
func jarVersion(t *testing.T, jars, name string) string {
	t.Helper()
	found, err := filepath.Glob(cachePath(t, jars, name+"-[0-9]*.jar"))
	require.NoError(t, err)
	require.Len(t, found, 1, "expected one %s jar in %s", name, jars)
	return strings.TrimSuffix(strings.TrimPrefix(filepath.Base(found[0]), name+"-"), ".jar")
}
