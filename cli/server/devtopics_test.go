package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDevCreatesNoDataDirectoryForInvalidFlags(t *testing.T) {
	t.Parallel()
	for args, message := range map[string]string{
		"--topic=no/slash":               `failed to create topic "no/slash": Topic name is invalid`,
		"--topic=orders --topic=:3":      "the empty string is not allowed",
		"--topic=orders:many":            "invalid partition count",
		"--topic=orders:0":               "invalid partition count 0",
		"--topic=orders:1:0":             "invalid replication factor 0",
		"--topic=orders:1:3":             "lower it to 1, or use --nodes 3",
		"--topic=orders:1:4 --nodes=3":   "lower it to 3, or use --nodes 4",
		"--topic=orders:1:1:compacted":   "cleanup.policy",
		"--topic=no/slash --tls":         "Topic name is invalid",
		"--user=alice":                   "expected NAME:PASSWORD",
		"--override=num.partitions=many": "num.partitions",
	} {
		dir := filepath.Join(t.TempDir(), "data")
		require.ErrorContains(t, devError(t, append(strings.Fields(args), "--data-dir", dir)...), message)
		require.NoDirExists(t, dir, args)
	}
}

func TestDevReportsRejectedTopicOnce(t *testing.T) {
	dir := t.TempDir()
	startDev(t, dir, "--topic=my.orders:-1:-1:compact").stop()
	startDev(t, dir, "--topic=my.orders:1:3").stop() // The settings of an existing topic are ignored.

	log, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	require.NoError(t, err)
	defer func(original *os.File) { os.Stderr = original }(os.Stderr)
	os.Stderr = log
	for _, topic := range []string{"my_orders", "no/slash", "payments:1:3"} {
		require.ErrorContains(t, devError(t, "--data-dir", dir, "--topic", topic), "failed to create topic")
	}
	require.NoError(t, log.Close())
	text, err := os.ReadFile(log.Name())
	require.NoError(t, err)
	require.NotContains(t, string(text), "initial topic")
}
