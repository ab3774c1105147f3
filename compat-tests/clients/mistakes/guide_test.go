package mistakes

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// TestGuideShowsRealOutput runs the example in docs/getting-started/troubleshooting.md.
func TestGuideShowsRealOutput(t *testing.T) {
	prereq.Need(t, prereq.Kcat)
	page, err := os.ReadFile("../../../docs/getting-started/troubleshooting.md")
	require.NoError(t, err)
	_, section, found := strings.Cut(string(page), "\n## A consumer gets no records\n")
	require.True(t, found, "the page lacks the example's section")
	var blocks []string
	for _, match := range regexp.MustCompile("(?s)```\\w+\n(.*?)\n```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, match[1])
	}
	trace, wantTrace := blocks[0], blocks[2]
	produce, consume, _ := strings.Cut(blocks[1], "\n")
	reset, consumeAgain, _ := strings.Cut(blocks[3], "\n")

	a := &application{T: t, broker: startBroker(t), id: "rdkafka"}
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	bin := t.TempDir()
	require.NoError(t, os.Symlink(binary, filepath.Join(bin, "minikafka")))
	shell := func(line string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(line, "localhost:9092", a.Addr))
		cmd.Env = append(os.Environ(), "MINIKAFKA_BROKERS="+a.Addr, "PATH="+bin+":"+os.Getenv("PATH"))
		return cmd
	}
	run := func(line string) string {
		out, err := shell(line).Output()
		require.NoError(t, err, line)
		return string(out)
	}

	run(produce)
	kcat := shell("exec " + consume)
	require.NoError(t, brokerproc.StartChild(kcat))
	a.awaitLine("started at the end")
	times := regexp.MustCompile(`the last .*`)
	require.Equal(t, times.ReplaceAllString(wantTrace+"\n", ""), times.ReplaceAllString(run(trace), ""))

	require.NoError(t, kcat.Process.Signal(syscall.SIGINT))
	require.NoError(t, kcat.Wait())
	run(reset)
	require.Equal(t, "tea\ncoffee\nmilk\n", run(consumeAgain+" -e")) // It exits at the end of the log.
}
