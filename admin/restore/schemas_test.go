package restore

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testcluster"
	"minikafka/internal/topics"
)

func TestRestoreWithoutSchemasWarns(t *testing.T) {
	t.Parallel()
	s := newSite(t, testcluster.WithoutTasksOrFsync().StartCluster(t, 1).Addrs()...)
	source := newTestSource().add("a", "", newTestLog(0)).add(topics.Schemas, "cleanup.policy=compact", newTestLog(0))
	warnings := func(opts Options) string { return strings.Join(s.restore(source, opts).Warnings, "\n") }
	require.Contains(t, warnings(Options{Topics: []string{"a"}}), "schemas in topic _schemas are not restored")
	require.NotContains(t, warnings(Options{}), "are not restored")
}
