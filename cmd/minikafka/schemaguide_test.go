//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/broker/brokerregistry"
	"minikafka/broker/brokertasks"
	"minikafka/brokertest"
	"minikafka/internal/testutil/testtier"
)

// The test saves the files of the guide, runs its console blocks in order and compares their output.
func TestSchemaRegistryGuideRuns(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t)
	t.Parallel()
	guide, err := os.ReadFile("../../docs/guides/schema-registry.md")
	require.NoError(t, err)
	binary, err := filepath.Abs(testBinary(t))
	require.NoError(t, err)
	dir := createExampleDir(t, binary)
	savedFile := regexp.MustCompile("(?s)Save this as `(\\S+)`:\n\n```\\w*\n(.*?)```")
	for _, file := range savedFile.FindAllSubmatch(guide, -1) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, string(file[1])), file[2], 0o600))
	}
	options := brokertest.Options{SchemaRegistry: brokerregistry.New, Tasks: brokertasks.New}
	first := options.Start(t)
	second := options.Start(t)
	urls := strings.NewReplacer(
		"http://old-registry:8081", first.SchemaRegistryURL(), "http://new-registry:8081", second.SchemaRegistryURL(),
	)
	var script, want strings.Builder
	for _, block := range regexp.MustCompile("(?s)```console\n(.*?)```").FindAllSubmatch(guide, -1) {
		for line := range strings.Lines(string(block[1])) {
			if command, ok := strings.CutPrefix(line, "$ "); ok {
				script.WriteString(urls.Replace(command))
			} else {
				want.WriteString(line)
			}
		}
	}
	cmd := exec.CommandContext(t.Context(), "bash", "-c", script.String())
	cmd.Dir = dir
	cmd.Env = []string{
		"MINIKAFKA_BROKERS=" + first.Addr, "HOME=" + dir, "PATH=" + filepath.Join(dir, "bin") + ":" + os.Getenv("PATH"),
	}
	output, err := cmd.CombinedOutput()
	// A busy host adds notices about slow responses and progress.
	notices := regexp.MustCompile(
		`(?m)^(waiting for a response from \S+|retrying after (UNKNOWN_TOPIC|NOT_LEADER)_.*|[a-z -]+: \d+ of \d+)\n`)
	require.Equal(t, want.String(), notices.ReplaceAllString(string(output), ""))
	require.NoError(t, err)
}
