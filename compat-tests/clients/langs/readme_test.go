package langs

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

func TestReadmeProgramConsumesItsRecord(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	programOf := func(page string) string {
		text, err := os.ReadFile(filepath.Join(brokerproc.CompatTestsDir(), "..", page))
		require.NoError(t, err)
		match := regexp.MustCompile("```python\n(from confluent_kafka [^`]*)```").FindSubmatch(text)
		require.NotNil(t, match, "%s has no Python client", page)
		return string(match[1])
	}
	program := programOf("README.md")
	require.Equal(t, program, programOf("README.zh.md"))

	b := brokerproc.Start(t, brokerProperties...)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	python := pythonProgram("README", "-").command
	cmd := exec.CommandContext(ctx, python[0], python[1:]...)
	cmd.Stdin = strings.NewReader(strings.ReplaceAll(program, "127.0.0.1:9092", b.Addr))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "b'hello'")
}
