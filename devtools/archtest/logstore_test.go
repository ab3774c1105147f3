package archtest

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLogAndStoreDoNotGrow(t *testing.T) {
	const fix = "give the logic to the type that owns its data, and pass that type only what it needs"
	sources := productSources(t, "logstore")
	for typeName, limit := range map[string]struct {
		methods int
		holders string
	}{
		"Log":   {200, "Slice compaction futureLog logLoader logToClean queuedFlush scrubTarget"},
		"Store": {130, "cleaner scheduler scrubber"},
	} {
		methods, holders := countMethods(t, sources, typeName)
		require.LessOrEqual(t, methods, limit.methods, "too many methods on %s; %s", typeName, fix)
		require.Subset(t, strings.Fields(limit.holders), holders, "a new type holds a %s; %s", typeName, fix)
	}
}
