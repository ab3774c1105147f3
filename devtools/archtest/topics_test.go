package archtest

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInternalTopicsAreNamedOnlyInTheirTable(t *testing.T) {
	require.Empty(t, TopicLiteralViolations(module(t)))
}

func TestInternalTopicLiteralsAreReported(t *testing.T) {
	const code = `package p

var _ = []string{
	"__consumer_offsets",
	"__cluster_metadata-0",
	"__",
	"__minikafka_new",
	"Segment size of __consumer_offsets.",
	"__admin_client",
}
`
	root := t.TempDir()
	for _, path := range []string{"handlers/a.go", "handlers/a_test.go", "internal/spec/topics/a.go"} {
		write(t, root, path, code)
	}
	sources, err := Load(root)
	require.NoError(t, err)
	require.Equal(t, []string{
		`handlers/a.go:4: use internal/spec/topics instead of "__consumer_offsets"`,
		`handlers/a.go:5: use internal/spec/topics instead of "__cluster_metadata-0"`,
		`handlers/a.go:6: use internal/spec/topics instead of "__"`,
		`handlers/a.go:7: use internal/spec/topics instead of "__minikafka_new"`,
	}, TopicLiteralViolations(sources))
}
