package brokerconsole

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/admin/connect/connecttest"
	"minikafka/broker"
	"minikafka/config"
	"minikafka/console"
)

// startConsoleBehindProxy starts a broker, and returns a function that sends a request from a client address
// through a trusted proxy. That function returns the status and the body.
func startConsoleBehindProxy(t *testing.T, properties ...string) func(from, request, body string, h ...string) string {
	v, _, err := config.Load(config.Sources{Defaults: config.DevDefaults(t.TempDir()), Overrides: append([]string{
		"listeners=PLAINTEXT://:0", "minikafka.http.listeners=127.0.0.1:0", "minikafka.http.trusted.proxies=127.0.0.1",
	}, properties...)})
	require.NoError(t, err)
	external, err := newServices(v)
	require.NoError(t, err)
	console := consoleHandler(v, slog.New(slog.DiscardHandler), external, false)
	b, err := broker.New(broker.Options{Config: v, HTTP: console})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	t.Cleanup(func() { require.NoError(t, b.Stop(context.WithoutCancel(t.Context()))) })
	return func(from, request, body string, headers ...string) string {
		method, path, _ := strings.Cut(request, " ")
		url := "http://" + b.HTTPAddress() + path
		r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
		require.NoError(t, err)
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set("X-Forwarded-For", from)
		for _, header := range headers {
			name, value, _ := strings.Cut(header, ": ")
			r.Header.Set(name, value)
		}
		r.Host = r.Header.Get("Host")
		resp, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return fmt.Sprint(resp.StatusCode, " ", string(text))
	}
}

const (
	anonymousWrite = "minikafka.http.anonymous.write.enable=true"
	createTopic    = "POST /api/v1/topics"
	remoteClient   = "192.0.2.7"
)

func TestMetricsPortOfServerServesNoDataToRemoteClients(t *testing.T) {
	send := startConsoleBehindProxy(t)
	requests := append(console.ReadRoutes(), createTopic, "POST /api/v1/topics/t/export/protobuf")
	for _, request := range requests {
		require.Regexp(t, "^403 .*minikafka.http.remote.console.enable=true", send(remoteClient, request, "{}"),
			request)
	}
	require.Regexp(t, "^200 ", send(remoteClient, "GET /livez", ""))
}

func TestConsoleRefusalNamesAnonymousWriteConfig(t *testing.T) {
	send := startConsoleBehindProxy(t, "minikafka.http.remote.console.enable=true")
	require.Regexp(t, "^403 .*--override "+anonymousWrite, send(remoteClient, createTopic, `{"name":"t"}`))
	require.Regexp(t, `^200 .*"readOnlyReason":".*`+anonymousWrite, send(remoteClient, "GET /api/v1/session", ""))

	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
	require.ErrorContains(t, authorizeAnonymousWrite(config.New(nil), nil, true, r), "-e MINIKAFKA_CONSOLE_WRITE=true")
}

func TestAnonymousWriteGrantsOnlyAccessOfKafkaClient(t *testing.T) {
	const blockedClient, topic = "192.0.2.8", `{"name":"t"}`
	registry := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the external registry received %s %s", r.Method, r.URL)
	}))
	defer registry.Close()
	send := startConsoleBehindProxy(t, anonymousWrite, "max.connections.per.ip.overrides="+blockedClient+":0",
		"minikafka.http.console.schema.registry.url="+registry.URL)

	require.Regexp(t, "^403 .*max.connections.per.ip", send(blockedClient, createTopic, topic))
	require.Regexp(t, "^403 .*cross-origin", send(remoteClient, createTopic, topic, "Origin: http://example.org"))
	require.Regexp(t, "^421 ", send(remoteClient, createTopic, topic, "Host: example.org"))
	require.Regexp(t, "^403 ", send(remoteClient, "GET /debug/pprof/heap", ""))
	for _, request := range []string{
		"POST /api/v1/schemas/s/versions", "DELETE /api/v1/%73chemas/s", "PUT /api/v1/schemas/s/config",
		"PUT /api/v1/schema-config",
	} {
		require.Regexp(t, "^403 .*external schema registry", send(remoteClient, request, "{}"), request)
	}
	require.Regexp(t, "^200 ", send(remoteClient, createTopic, topic))

	send = startConsoleBehindProxy(t, anonymousWrite, "listeners=PLAINTEXT://127.0.0.1:0")
	require.Regexp(t, "^403 .*does not serve Kafka clients", send(remoteClient, createTopic, topic))
}

func TestAnonymousWriteCoversKafkaConnectOnlyWithoutCredentials(t *testing.T) {
	const pause = "POST /api/v1/connectors/archive/pause"
	worker := connecttest.Start(t, connecttest.FailedSink("archive"))
	url := "minikafka.http.console.connect.url=" + worker.URL

	send := startConsoleBehindProxy(t, anonymousWrite, url, "minikafka.http.console.connect.basic.auth.user.info=u:p")
	require.Regexp(t, "^403 .*needs credentials", send(remoteClient, pause, "{}"))
	require.Empty(t, worker.Changes())

	send = startConsoleBehindProxy(t, anonymousWrite, url)
	require.Regexp(t, "^403 .*cross-origin", send(remoteClient, pause, "{}", "Origin: http://example.org"))
	require.Regexp(t, "^200 ", send(remoteClient, pause, "{}"))
	require.Equal(t, []string{"PUT /connectors/archive/pause"}, worker.Changes())
}
