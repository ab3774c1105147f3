package brokerconsole

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/broker"
	"minikafka/broker/brokermetrics"
	"minikafka/config"
	"minikafka/internal/server/security"
)

func TestConsoleRestrictsAnonymousRemoteAccess(t *testing.T) {
	const local, remote = "127.0.0.1:5000", "192.0.2.7:5000"
	const loopback, all, lan, wan = "127.0.0.1", "::", "192.0.2.1", "203.0.113.1"
	for _, c := range []struct {
		name, from string
		bound      string // bind address of the Kafka listener
		httpAddr   string // local address that received the HTTP request
		forwarded  string
		isServer   bool // not a development broker
		wantDenied bool
		properties []string
	}{
		{name: "wildcard listener, remote client", from: remote, bound: all, httpAddr: wan},
		{name: "server, local client", from: local, bound: all, httpAddr: loopback, isServer: true},
		{name: "server, remote client", from: remote, bound: all, httpAddr: wan, isServer: true, wantDenied: true},
		{
			name: "server, remote console", from: remote, bound: all, httpAddr: wan, isServer: true,
			properties: []string{"minikafka.http.remote.console.enable=true"},
		},
		{
			name: "server, anonymous writes", from: remote, bound: all, httpAddr: wan, isServer: true,
			properties: []string{anonymousWrite},
		},
		{
			name: "remote console disabled", from: remote, bound: all, httpAddr: wan, wantDenied: true,
			properties: []string{"minikafka.http.remote.console.enable=false"},
		},
		{name: "loopback listener, remote client", from: remote, bound: loopback, httpAddr: wan, wantDenied: true},
		{name: "loopback listener, local client", from: local, bound: loopback, httpAddr: loopback},
		{
			name:       "loopback listener, local proxy",
			from:       local,
			forwarded:  "192.0.2.7",
			bound:      loopback,
			httpAddr:   loopback,
			wantDenied: true,
		},
		{name: "LAN listener, same interface", from: remote, bound: lan, httpAddr: lan},
		{name: "LAN listener, other interface", from: remote, bound: lan, httpAddr: wan, wantDenied: true},
		{
			name:       "authorizer",
			from:       remote,
			bound:      all,
			httpAddr:   wan,
			wantDenied: true,
			properties: []string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"},
		},
		{
			name:       "PLAINTEXT and SASL listeners",
			from:       remote,
			bound:      all,
			httpAddr:   wan,
			wantDenied: true,
			properties: []string{"listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2"},
		},
		{
			name:       "SASL listener, opt-in, remote client",
			from:       remote,
			bound:      all,
			httpAddr:   wan,
			wantDenied: true,
			properties: []string{
				"listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2", "minikafka.http.anonymous.console.enable=true"},
		},
		{
			name:       "SASL listener only",
			from:       local,
			bound:      all,
			httpAddr:   loopback,
			wantDenied: true,
			properties: []string{
				"listeners=SASL_PLAINTEXT://:2", "security.inter.broker.protocol=SASL_PLAINTEXT"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			v, _, err := config.Load(
				config.Sources{
					Defaults: map[string]string{
						"node.id":                             "1",
						"process.roles":                       "broker",
						"controller.listener.names":           "CONTROLLER",
						"controller.quorum.bootstrap.servers": "127.0.0.1:3",
						"listeners":                           "PLAINTEXT://:1",
					},
					Overrides:     c.properties,
					IsDevelopment: !c.isServer,
				})
			require.NoError(t, err)
			if _, err = consoleListener(v); err == nil {
				ctx := context.WithValue(
					t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(c.httpAddr)},
				)
				r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/api/v1/topics", nil)
				r.RemoteAddr, r.Host = c.from, "localhost:8080"
				if c.forwarded != "" {
					r.Header.Set("X-Forwarded-For", c.forwarded)
				}
				err = authorizeAnonymous(v, config.IsSecured(v), &net.TCPAddr{IP: net.ParseIP(c.bound)}, r)
			}
			require.Equal(t, c.wantDenied, err != nil, "%v", err)
		})
	}
}

func TestConsoleIsServedOnHTTPListener(t *testing.T) {
	v, _, err := config.Load(config.Sources{
		Defaults:  config.DevDefaults(t.TempDir()),
		Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:0", "minikafka.http.listeners=127.0.0.1:0"},
	})
	require.NoError(t, err)
	console := consoleHandler(v, slog.New(slog.DiscardHandler), services{}, false)
	b, err := broker.New(broker.Options{Config: v, HTTP: console})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	t.Cleanup(func() { require.NoError(t, b.Stop(context.WithoutCancel(t.Context()))) })
	for path, want := range map[string]string{
		"/":                   "<title>Mini Kafka</title>",
		"/api/v1/cluster":     `"id":"` + b.ClusterID(),
		"/api/v1/connections": `"clientId":"minikafka-console","software":"kgo `,
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+b.HTTPAddress()+path, nil)
		require.NoError(t, err)
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Contains(t, string(body), want)
	}
}

func TestConsoleLoginCanBeDisabled(t *testing.T) {
	for login, want := range map[string]bool{"true": true, "false": false} {
		v, _, err := config.Load(
			config.Sources{
				Defaults: config.DevDefaults(t.TempDir()),
				Overrides: []string{"listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2",
					"sasl.enabled.mechanisms=SCRAM-SHA-256", "minikafka.http.login.enable=" + login},
			})
		require.NoError(t, err)
		require.Equal(t, want, consoleLogin(v, nil, slog.Default()) != nil, login)
	}
}

func TestConsoleLoginAuthenticatesAgainstSASLListener(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		DNSNames:     []string{"kafka.example.org"},
		NotAfter:     time.Now().Add(time.Hour),
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	store := filepath.Join(t.TempDir(), "broker.pem")
	require.NoError(t,
		os.WriteFile(store, slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
			pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})), 0o600))
	v, _, err := config.Load(config.Sources{Defaults: config.DevDefaults(t.TempDir()), Overrides: []string{
		"listeners=PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0",
		"advertised.listeners=PLAINTEXT://localhost:0,SASL_SSL://kafka.example.org:9093",
		"minikafka.http.listeners=127.0.0.1:0",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + store, "sasl.enabled.mechanisms=PLAIN",
		"minikafka.http.remote.console.enable=true",
		`listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";`}})
	require.NoError(t, err)
	console := consoleHandler(v, slog.New(slog.DiscardHandler), services{}, false)
	b, err := broker.New(broker.Options{Config: v, HTTP: console})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	t.Cleanup(func() { require.NoError(t, b.Stop(context.WithoutCancel(t.Context()))) })
	browser := &http.Client{}
	browser.Jar, err = cookiejar.New(nil)
	require.NoError(t, err)
	send := func(method, path, body string, headers ...string) string {
		req, err := http.NewRequestWithContext(
			t.Context(), method, "http://"+b.HTTPAddress()+"/api/v1/"+path, strings.NewReader(body),
		)
		require.NoError(t, err)
		req.Header.Set("Content-Type", "application/json")
		for i := 0; i < len(headers); i += 2 {
			req.Header.Set(headers[i], headers[i+1])
		}
		resp, err := browser.Do(req)
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return strconv.Itoa(resp.StatusCode) + " " + string(text)
	}
	const alice = `{"user":"alice","password":"secret"}`
	require.Contains(t, send(http.MethodPost, "session", alice, "X-Forwarded-For", "192.0.2.7"),
		`403 {"error":"login over unencrypted HTTP would expose your password`)
	require.Contains(t, send(http.MethodPost, "session", alice, "X-Forwarded-For", "192.0.2.7"),
		"start it with --network host", "the hint must cover docker run -p, where localhost counts as remote")
	require.Contains(t, send(http.MethodPost, "session", alice, "Origin", "http://example.org"), "403 ")
	require.Contains(t, send(http.MethodPost, "session", `{"user":"alice","password":"x"}`), "401 ")
	require.Contains(t, send(http.MethodGet, "session", "", "X-Forwarded-For", "192.0.2.7"),
		`"user":"","login":true,"deniedReason":"anonymous access is disabled`)
	require.Contains(t, send(http.MethodPost, "session", alice), `200 {"name":"alice"}`)
	require.Contains(t, send(http.MethodGet, "connections?filter=alice", ""),
		`"principal":"User:alice","listener":"SASL_SSL"`)
	require.Contains(t, send(http.MethodPost, "topics", `{"name":"orders"}`), `200 {"name":"orders"`)
	require.Contains(t,
		send(http.MethodGet, "topics", "", "X-Forwarded-For", "192.0.2.7", "X-Forwarded-Proto", "https"), "403 ",
		"the proxy is not trusted")
}

func TestConsoleLoginPrefersClientOverInterBrokerListener(t *testing.T) {
	for listeners, want := range map[string][]string{
		"B://:1,O://:2,C://:3": {security.ScramSHA256},
		"O://:2,C://:3,B://:1": {security.ScramSHA256},
		"O://:2,B://:1":        {security.Plain},
	} {
		v, _, err := config.Load(
			config.Sources{Defaults: config.DevDefaults(t.TempDir()), Overrides: []string{"listeners=" + listeners,
				"listener.security.protocol.map=CONTROLLER:PLAINTEXT,B:SASL_PLAINTEXT,O:SASL_PLAINTEXT,C:SASL_PLAINTEXT",
				"inter.broker.listener.name=B",
				"listener.name.b.sasl.enabled.mechanisms=PLAIN", "listener.name.o.sasl.enabled.mechanisms=OAUTHBEARER",
				"listener.name.c.sasl.enabled.mechanisms=SCRAM-SHA-256"}})
		require.NoError(t, err)
		require.Equal(t, want, consoleLogin(v, nil, slog.Default()).Mechanisms, listeners)
	}
}

func TestLocalConsoleOfSecuredNodeFollowsAccessConfigs(t *testing.T) {
	const anonymous, readOnly = "minikafka.http.anonymous.console.enable=true", "minikafka.http.console.read.only=true"
	// The statuses of a read and a write without a login, and then with one.
	for properties, want := range map[string][4]int{
		"":                         {401, 401, 200, 200},
		anonymous:                  {200, 200, 200, 200},
		anonymous + " " + readOnly: {200, 403, 200, 403},
	} {
		v, _, err := config.Load(config.Sources{Defaults: config.DevDefaults(t.TempDir()), Overrides: append(
			strings.Fields(properties),
			"listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
			"advertised.listeners=PLAINTEXT://localhost:0,SASL_PLAINTEXT://localhost:0",
			"minikafka.http.listeners=127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-256",
		)})
		require.NoError(t, err)
		b, err := broker.New(broker.Options{
			Metrics: brokermetrics.New,
			Config:  v,
			HTTP:    consoleHandler(v, slog.New(slog.DiscardHandler), services{}, false),
			Users:   []string{"SCRAM-SHA-256=[name=alice,password=pw]"},
		})
		require.NoError(t, err)
		require.NoError(t, b.Start(t.Context()))
		t.Cleanup(func() { require.NoError(t, b.Stop(context.WithoutCancel(t.Context()))) })
		browser := &http.Client{}
		browser.Jar, err = cookiejar.New(nil)
		require.NoError(t, err)
		send := func(method, path, body string) int {
			req, err := http.NewRequestWithContext(
				t.Context(), method, "http://"+b.HTTPAddress()+path, strings.NewReader(body),
			)
			require.NoError(t, err)
			req.Header.Set("Content-Type", "application/json")
			resp, err := browser.Do(req)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			return resp.StatusCode
		}
		var got [4]int
		got[0] = send(http.MethodGet, "/api/v1/topics", "")
		got[1] = send(http.MethodPost, "/api/v1/topics", `{"name":"a"}`)
		for _, path := range []string{"/readyz", "/metrics"} {
			require.Equal(t, http.StatusOK, send(http.MethodGet, path, ""), path)
		}
		require.Equal(t, http.StatusUnauthorized, send(http.MethodGet, "/debug/pprof/goroutine", ""))
		require.Equal(t, http.StatusOK, send(http.MethodPost, "/api/v1/session", `{"user":"alice","password":"pw"}`))
		got[2] = send(http.MethodGet, "/api/v1/topics", "")
		got[3] = send(http.MethodPost, "/api/v1/topics", `{"name":"b"}`)
		require.Equal(t, want, got, properties)
	}
}
