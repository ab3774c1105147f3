package web

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/admin"
)

// DeclaredEffects returns the kinds of effects of each guarded endpoint, by URL pattern.
func DeclaredEffects() map[string][]admin.EffectKind {
	declared := map[string][]admin.EffectKind{}
	for pattern, m := range new(Console).mutationRoutes() {
		if len(m.kinds) > 0 {
			declared[pattern] = m.kinds
		}
	}
	return declared
}

// TestEveryWritingEndpointDeclaresItsEffects reads the sources, because a ServeMux does not list its patterns.
// TestGuardedEndpointsRefuseTheirEffects checks that the declarations are true.
func TestEveryWritingEndpointDeclaresItsEffects(t *testing.T) {
	routes := new(Console).mutationRoutes()
	for pattern, m := range routes {
		require.NotEqual(t, len(m.kinds) > 0, m.whyHarmless != "", "declare %s with guarded or harmless", pattern)
	}
	for _, pattern := range ReadRoutes() {
		require.True(t, strings.HasPrefix(pattern, "GET "), "%s belongs in mutationRoutes", pattern)
	}
	want := append(slices.Collect(maps.Keys(routes)),
		"POST /api/v1/session", "DELETE /api/v1/session", // These change only the console's own state.
		"POST /api/v1/topics/{topic}/", // The prefix of the reads that have a Protobuf schema in their body.
	)
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	var found []string
	for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, match := range regexp.MustCompile(`"((?:(?:POST|PUT|PATCH|DELETE) )/[^"]*)"`).FindAllSubmatch(text, -1) {
			found = append(found, string(match[1]))
		}
	}
	require.ElementsMatch(t, want, found, "register every endpoint that writes in mutationRoutes")
}

func TestWriteWithoutVerdictHasUnknownOutcome(t *testing.T) {
	c := New(Options{Broker: func() string { return "127.0.0.1:1" }})
	t.Cleanup(c.Close)
	for _, test := range []struct {
		err                    error
		isConfirmed, isUnknown bool
	}{
		{context.DeadlineExceeded, true, true},
		{os.ErrClosed, true, true},
		{kerr.RequestTimedOut, true, true},
		{kerr.NotEnoughReplicasAfterAppend, true, true},
		{registryWriteError(admin.ErrUnavailable), true, true},
		{context.DeadlineExceeded, false, false},
		{kerr.InvalidRecord, true, false},
		{kerr.TopicAuthorizationFailed, true, false},
		{admin.ErrRejected, true, false},
	} {
		m := guarded(func(_ context.Context, c *clusterClient, r *http.Request) (any, error) {
			if test.isConfirmed {
				require.NoError(t, c.confirm(r, nil))
			}
			return nil, test.err
		}, admin.Deletion)
		w := httptest.NewRecorder()
		c.apiHandler(m.run).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil))
		require.Equal(t, test.isUnknown, strings.Contains(w.Body.String(), `"outcomeUnknown":true`), "%+v", test)
	}
}
