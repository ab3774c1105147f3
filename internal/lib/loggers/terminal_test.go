package loggers

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTerminalHandlerWritesSentences(t *testing.T) {
	var out strings.Builder
	log := slog.New(NewTerminalHandler(&out, slog.LevelWarn))
	log.Info("hidden")
	log.Error("disk is full")
	log.With("node", 1).Warn("request rejected", "topic", "a b", "reason", "no key\nWARN forged")
	require.Regexp(t, `^\d\d:\d\d:\d\d ERROR disk is full
\d\d:\d\d:\d\d WARN request rejected: no key\\nWARN forged \(node=1 topic="a b"\)
$`, out.String())
}
