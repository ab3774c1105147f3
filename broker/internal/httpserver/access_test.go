package httpserver

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config"
)

const (
	local, remote = "127.0.0.1:5000", "192.0.2.7:5000"
	secured       = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
)

func loadPolicy(t *testing.T, properties ...string) (*accessPolicy, error) {
	t.Helper()
	v, _, err := config.Load(config.Sources{Defaults: config.DevDefaults("/unused"), Overrides: properties})
	require.NoError(t, err)
	return newAccessPolicy(v, func() bool { return config.IsSecured(v) })
}

// serve returns "status body" for a request to routes that echo a secret and the resolved client.
func serve(t *testing.T, properties []string, from, target string, headers ...string) string {
	t.Helper()
	p, err := loadPolicy(t, properties...)
	require.NoError(t, err)
	mux := http.NewServeMux()
	for _, pattern := range []string{"/", "GET /metrics", "GET /readyz", "/reset", "/debug/pprof/"} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if pattern == "GET /readyz" {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			_, _ = fmt.Fprint(w, "secret ", r.URL.Scheme, " ", r.RemoteAddr)
		})
	}
	r, w := httptest.NewRequestWithContext(t.Context(), http.MethodGet, target, nil), httptest.NewRecorder()
	r.RemoteAddr, r.Host, r.TLS = from, "localhost", nil
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	p.protect(mux).ServeHTTP(w, r)
	return fmt.Sprint(w.Code, " ", strings.TrimSpace(w.Body.String()))
}

func TestAccessPolicyRestrictsRemoteClientsOfSecuredNode(t *testing.T) {
	const token, console = "minikafka.http.metrics.token=t0ken", "minikafka.http.remote.console.enable=true"
	for _, c := range []struct {
		properties               []string
		from, path, header, want string
	}{
		{nil, remote, "/metrics", "", "200 secret"},
		{nil, remote, "/reset", "", "200 secret"},
		{[]string{secured}, local, "/metrics", "", "200 secret"},
		{[]string{secured}, local, "/api/v1/topics", "", "200 secret"},
		{[]string{secured}, local, "/metrics", "X-Forwarded-For: 127.0.0.1", "401 "},
		{[]string{secured}, remote, "/metrics", "", "401 metrics require authentication: set minikafka.http."},
		{[]string{"listeners=PLAINTEXT://:1,SSL://:2"}, remote, "/metrics", "", "401 "},
		{[]string{secured}, remote, "/api/v1/session", "", "403 "},
		{[]string{secured}, remote, "/readyz?verbose", "", `503 {"ready":false}`},
		{[]string{secured, console}, remote, "/api/v1/session", "", "200 secret"},
		{[]string{secured, console}, remote, "/reset", "", "403 "},
		{[]string{secured, console}, remote, "/metrics", "", "401 "},
		{[]string{secured, "minikafka.http.metrics.anonymous.enable=true"}, remote, "/metrics", "", "200 secret"},
		{[]string{token}, local, "/metrics", "", "401 metrics require authentication: the token is missing or wrong"},
		{[]string{secured, token}, remote, "/metrics", "Authorization: Bearer wrong", "401 "},
		{[]string{secured, token}, remote, "/metrics", "Authorization: Bearer t0ken", "200 secret"},
		{[]string{secured, token}, remote, "/metrics", "Authorization: Basic dTp0MGtlbg==", "200 secret"},
		{[]string{secured, token}, remote, "/readyz", "Authorization: Bearer t0ken", "503 secret"},
		{nil, local, "/debug/pprof/heap", "", "200 secret"},
		{[]string{secured}, local, "/debug/pprof/heap", "", "200 secret"},
		{[]string{secured}, remote, "/debug/pprof/heap", "", "403 "},
		{[]string{secured}, local, "/debug/pprof/cmdline", "", "401 "},
		{[]string{token}, local, "/debug/pprof/heap", "", "401 "},
		{[]string{secured, token}, local, "/debug/pprof/heap", "Authorization: Bearer t0ken", "200 secret"},
		{[]string{secured, token}, remote, "/debug/pprof/heap", "Authorization: Bearer t0ken", "403 "},
		{[]string{secured, "minikafka.http.metrics.anonymous.enable=true"}, local, "/debug/pprof/trace", "", "200 "},
	} {
		got := serve(t, c.properties, c.from, c.path, strings.FieldsFunc(c.header, func(rune) bool { return false })...)
		require.True(t, strings.HasPrefix(got, c.want), "%+v: %s", c, got)
	}
}

func TestForwardingHeadersCountOnlyFromTrustedProxies(t *testing.T) {
	proxies := []string{"minikafka.http.trusted.proxies=10.0.0.0/24,127.0.0.1"}
	const https = "X-Forwarded-Proto: https"
	require.Equal(t, "200 secret http "+remote,
		serve(t, proxies, remote, "https://localhost/", "X-Forwarded-For: 10.1.1.1", https))
	require.Equal(t, "200 secret http "+local, serve(t, nil, local, "/", "X-Forwarded-For: 10.1.1.1", https))
	require.Equal(t, "200 secret http "+local, serve(t, proxies, local, "/", https), "the client's address is unknown")
	require.Equal(t, "200 secret https 192.0.2.9:0", serve(
		t, proxies, local, "/", "X-Forwarded-For: 10.0.0.9", "X-Forwarded-For: 192.0.2.9, 10.0.0.2", https,
	))
	require.Equal(t, "200 secret http 192.0.2.9:0",
		serve(t, proxies, local, "/", "X-Forwarded-For: 192.0.2.9", https, "X-Forwarded-Proto: http"))
	require.Contains(t, serve(t, proxies, local, "/", "X-Forwarded-For: unknown"), "400 ")
	_, err := loadPolicy(t, "minikafka.http.trusted.proxies=proxy.example.org")
	require.ErrorContains(t, err, "not an IP address")
}

func TestAccessPolicyRejectsAnonymousWritesThatCannotApply(t *testing.T) {
	const write = "minikafka.http.anonymous.write.enable=true"
	for _, other := range []string{
		secured, "listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2", "minikafka.http.console.read.only=true",
	} {
		_, err := loadPolicy(t, write, other)
		require.ErrorContains(t, err, write, other)
	}
}
