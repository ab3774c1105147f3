package console

import (
	"context"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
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

func TestEveryEndpointRejectsUnknownParameter(t *testing.T) {
	c := New(Options{Broker: func() string { return "" }, AuthorizeWrite: func(*http.Request) error { return nil }})
	c.anonymous.newClient = func(...kgo.Opt) (*kgo.Client, error) {
		return kgo.NewClient(kgo.Dialer(func(context.Context, string, string) (net.Conn, error) {
			return nil, net.ErrClosed
		}))
	}
	t.Cleanup(c.Close)
	patterns := append(ReadRoutes(), "GET /api/v1/session", "POST /api/v1/session", "DELETE /api/v1/session",
		"POST /api/v1/topics/{topic}/export/protobuf")
	for _, pattern := range slices.AppendSeq(patterns, maps.Keys(c.mutationRoutes())) {
		method, path, _ := strings.Cut(regexp.MustCompile(`{\w+}`).ReplaceAllString(pattern, "1"), " ")
		w := httptest.NewRecorder()
		c.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, path+"?search=x", nil))
		require.Equal(t, http.StatusBadRequest, w.Code, pattern)
		require.Contains(t, w.Body.String(), `unknown query parameter \"search\"; this endpoint takes `, pattern)
	}
}

func TestTimesAndPositionsAcceptEveryFormOfTime(t *testing.T) {
	now := time.Date(2026, 2, 1, 9, 0, 0, 0, time.FixedZone("Tokyo", 9*3600))
	const noon = "2026-01-31T12:00:00Z"
	for _, text := range []string{noon, "2026-01-31 12:00", "2026-01-31T21:00+09:00", "12h", "@12h", "@1769860800"} {
		q := url.Values{"since": {text}, "until": {text}, "from": {text}, "to": {text}}
		require.NoError(t, resolveTimes(q, now), text)
		require.Equal(t, url.Values{"since": {noon}, "until": {noon}, "from": {noon}, "to": {noon}}, q, text)
	}
	q := url.Values{"since": {"1769860800000"}, "from": {"1769860800"}, "to": {"newest"}}
	require.NoError(t, resolveTimes(q, now))
	require.Equal(t, url.Values{"since": {noon}, "from": {"1769860800"}, "to": {"newest"}}, q)
	require.ErrorContains(t, resolveTimes(url.Values{"until": {"20260131"}}, now), "until=20260131: it is not a recent")
	require.ErrorContains(t, resolveTimes(url.Values{"from": {"@noon"}}, now), "from=@noon: it must be a time")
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
		{serviceWriteError(admin.ErrUnavailable), true, true},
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
