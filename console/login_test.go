package console_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"minikafka/console"
)

// startSecuredConsole starts a console that requires login, backed by a broker where admin is a
// super user. disconnect closes the Kafka connections of all sessions.
func startSecuredConsole(t *testing.T, adjust ...func(*console.Options)) (_ *testConsole, disconnect func()) {
	t.Helper()
	b := console.StartBroker(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0",
		"security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.mechanism.inter.broker.protocol=PLAIN",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", "super.users=User:node;User:admin",
		"connection.failed.authentication.delay.ms=150", withSchemaRegistry,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config="+
			`org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="n" user_node="n" user_admin="root";`)
	var mu sync.Mutex
	var connected []net.Conn
	options := console.Options{
		AuthorizeRead: func(*http.Request) error { return errors.New("log in") },
		Login: &console.LoginOptions{
			Mechanisms: []string{"SCRAM-SHA-512", "PLAIN"},
			Broker:     func() string { return b.Addr },
			Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
				nc, err := new(net.Dialer).DialContext(ctx, network, address)
				mu.Lock()
				defer mu.Unlock()
				if nc != nil { // A dial fails if its client is closed meanwhile.
					connected = append(connected, nc)
				}
				return nc, err
			},
			CheckTransport: func(r *http.Request) error {
				if r.Header.Get("Referer") == "plaintext" {
					return errors.New("insecure transport")
				}
				return nil
			},
		},
	}
	for _, f := range adjust {
		f(&options)
	}
	handler := console.New(options)
	t.Cleanup(handler.Close)
	server := httptest.NewServer(behindTrustedProxy(handler))
	t.Cleanup(server.Close)
	s := &testConsole{T: t, url: server.URL, addr: b.Addr}
	s.client = s.newKafkaClient(
		kgo.SASL(plain.Auth{User: "admin", Pass: "root"}.AsMechanism()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
	)
	return s, func() {
		mu.Lock()
		defer mu.Unlock()
		for _, nc := range connected {
			_ = nc.Close()
		}
	}
}

// logIn returns the login response as "status body" and the session's Cookie header value, or "" if
// no cookie was set.
func (s *testConsole) logIn(user, password string, headers ...string) (result, cookie string) {
	s.Helper()
	credentials, err := json.Marshal(map[string]string{"user": user, "password": password})
	require.NoError(s, err)
	req, err := http.NewRequestWithContext(
		s.Context(), http.MethodPost, s.url+"/api/v1/session", bytes.NewReader(credentials),
	)
	require.NoError(s, err)
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	require.NoError(s, err)
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	require.NoError(s, err)
	for _, c := range resp.Cookies() {
		require.True(s, c.HttpOnly && c.SameSite == http.SameSiteStrictMode, "%v", c)
		require.Equal(s, req.Header.Get("X-Forwarded-Proto") == "https", c.Secure)
		cookie = c.Name + "=" + c.Value
	}
	return fmt.Sprintf("%d %s", resp.StatusCode, strings.TrimSpace(string(body))), cookie
}

func TestLoggedInUserIsSubjectToACLs(t *testing.T) {
	t.Parallel()
	s, disconnect := startSecuredConsole(t)
	s.createTopic("orders", 1)
	s.createTopic("salaries", 1)
	s.produce(&kgo.Record{Topic: "orders", Value: []byte("tea")})
	const get, post = http.MethodGet, http.MethodPost
	require.Equal(t, `401 {"error":"log in"}`, s.request(get, "/api/v1/topics", ""))
	require.Equal(t, `401 {"error":"log in"}`, s.request(get, "/api/v1/topics/orders/export", ""))
	require.Equal(t, `200 {"user":"","login":true,"deniedReason":"log in","readOnlyReason":""}`,
		s.request(get, "/api/v1/session", ""))

	result, admin := s.logIn("admin", "root")
	require.Equal(t, `200 {"name":"admin"}`, result)
	for path, body := range map[string]string{
		"users": `{"name":"alice","password":"secret"}`,
		"acls":  `{"principal":"User:alice","permissionType":"allow","operation":"read","resourceType":"topic","resourceName":"orders"}`,
	} {
		require.Contains(t, s.request(post, "/api/v1/"+path, body, "Cookie", admin), "200 ")
	}
	result, alice := s.logIn("alice", "secret", "X-Forwarded-Proto", "https")
	require.Equal(t, `200 {"name":"alice"}`, result)
	for _, c := range [][3]string{
		{"session", "", `200 {"user":"alice","login":true,"deniedReason":"","readOnlyReason":""}`},
		{"topics", "", `200 {"total":1,"items":[{"name":"orders"`},
		{"topics/orders", "", `"configs":[]`}, // Alice lacks DescribeConfigs.
		{"topics/orders/messages", "", `"text":"tea"`},
		{"topics/salaries/messages", "", `403 {"error":"TOPIC_AUTHORIZATION_FAILED`},
		{"topics/orders/messages", `{"value":"more"}`, `403 {"error":"`},
		{"connections", "", `403 {"error":"CLUSTER_AUTHORIZATION_FAILED`},
		{"users", "", `403 {"error":"CLUSTER_AUTHORIZATION_FAILED`},
		{"users", `{"name":"admin","password":"mine"}`, `403 {"error":"CLUSTER_AUTHORIZATION_FAILED`},
	} {
		method := get
		if c[1] != "" {
			method = post
		}
		require.Contains(t, s.request(method, "/api/v1/"+c[0], c[1], "Cookie", alice), c[2], "%s %s", c[0], c[1])
	}
	require.Contains(t, s.request(get, "/api/v1/topics/salaries", "", "Cookie", admin), "200 ",
		"the admin session must remain valid")

	s.produce(&kgo.Record{Topic: "salaries", Value: []byte("secret")})
	const write = `{"principal":"User:alice","permissionType":"allow","operation":"write","resourceType":"topic",` +
		`"resourceName":"*"}`
	require.Contains(t, s.request(post, "/api/v1/acls", write, "Cookie", admin), "200 ")
	for source, want := range map[string]string{"orders": "200 ", "salaries": `403 {"error":"TOPIC_AUTHORIZATION`} {
		body := `{"source":{"topic":"` + source + `"}}`
		require.Contains(t, s.request(post, "/api/v1/topics/orders/messages", body, "Cookie", alice), want,
			"copying a record requires the permission to read it")
	}

	require.Contains(t, s.request(post, "/api/v1/users", `{"name":"alice","password":"another"}`, "Cookie", admin),
		"200 ")
	disconnect()
	require.Equal(t, `401 {"error":"credentials for alice were changed or deleted; log in again"}`,
		s.request(get, "/api/v1/topics", "", "Cookie", alice))
	require.Equal(t, `401 {"error":"log in"}`, s.request(get, "/api/v1/topics", "", "Cookie", alice))
	_, alice = s.logIn("alice", "another")
	require.Contains(t, s.request(get, "/api/v1/topics", "", "Cookie", alice), "200 ")
	require.Equal(t, `200 {}`, s.request(http.MethodDelete, "/api/v1/session", "", "Cookie", alice))
	require.Equal(t, `401 {"error":"log in"}`, s.request(get, "/api/v1/topics", "", "Cookie", alice))
}

func TestLoginRejectsBadCredentialsAndInsecureRequests(t *testing.T) {
	t.Parallel()
	s, _ := startSecuredConsole(t)
	for _, user := range []string{"admin", "unknown", "admin\x00admin", xssPayload} {
		start := time.Now()
		result, cookie := s.logIn(user, "wrong")
		require.Equal(t, `401 {"error":"invalid username or password"}`, result, "%q", user)
		require.Greater(t, time.Since(start), 150*time.Millisecond,
			"the listener's failed-authentication delay must apply")
		require.Empty(t, cookie)
	}
	result, cookie := s.logIn("admin", "")
	require.Contains(t, result, "400 ")
	require.Empty(t, cookie)
	result, cookie = s.logIn("admin", "root", "Referer", "plaintext")
	require.Equal(t, `403 {"error":"insecure transport"}`, result)
	require.Empty(t, cookie)
	_, admin := s.logIn("admin", "root")
	const another = `{"name":"alice","password":"secret"}`
	require.Equal(t, `403 {"error":"insecure transport"}`,
		s.request(http.MethodPost, "/api/v1/users", another, "Cookie", admin, "Referer", "plaintext"))
	result, cookie = s.logIn("admin", "root", "Content-Type", "text/plain")
	require.Contains(t, result, "415 ", "a content type that cross-site forms can send must be rejected")
	require.Empty(t, cookie)
	for _, forged := range []string{"", "x", "admin"} {
		require.Contains(t,
			s.request(
				http.MethodGet,
				"/api/v1/topics",
				"",
				"Cookie",
				"minikafka"+s.url[strings.LastIndexByte(s.url, ':')+1:]+"="+forged,
			),
			"401 ")
	}
}

func TestLoginFailsWhenDisabled(t *testing.T) {
	s := startConsole(t)
	result, cookie := s.logIn("admin", "root")
	require.Contains(t, result, `404 {"error":"login is disabled`)
	require.Empty(t, cookie)
	require.Equal(t, `200 {"user":"","login":false,"deniedReason":"","readOnlyReason":""}`,
		s.request(http.MethodGet, "/api/v1/session", ""))
}

// lineWriter sends each write to a channel.
type lineWriter chan string

func (w lineWriter) Write(line []byte) (int, error) {
	w <- string(line)
	return len(line), nil
}

// awaitProblem returns the message of the stream's problem event, and checks that it is the last.
func (s *testConsole) awaitProblem(next func() (name, data string)) string {
	s.Helper()
	name, data := next()
	for name == "records" {
		name, data = next()
	}
	require.Equal(s, "problem", name, data)
	name, _ = next()
	require.Empty(s, name)
	return data
}

func TestLiveTailEndsWithSession(t *testing.T) {
	t.Parallel()
	var revoked atomic.Bool
	audit := make(lineWriter, 10)
	s, _ := startSecuredConsole(t, func(o *console.Options) {
		// The broker keeps accepting the password, as it does if the same one is set again.
		o.Login.WatchUser = func(string, string) func() bool { return revoked.Load }
		o.Login.Audit = slog.New(slog.NewTextHandler(audit, nil))
	})
	s.createTopic("orders", 1)
	for _, c := range []struct {
		end             func(cookie string)
		problem, reason string
	}{
		{
			func(cookie string) { s.request(http.MethodDelete, "/api/v1/session", "", "Cookie", cookie) },
			"session has ended",
			"logout",
		},
		{func(string) { revoked.Store(true) }, "changed or deleted", "revoked"},
	} {
		_, cookie := s.logIn("admin", "root")
		require.Contains(t, <-audit, "Console login")
		next := s.openEventStream("/api/v1/topics/orders/tail", cookie)
		c.end(cookie)
		require.Contains(t, s.awaitProblem(next), c.problem)
		require.Len(t, audit, 1)
		require.Contains(t, <-audit, `msg="Console logout" principal=User:admin host=127.0.0.1 reason=`+c.reason)
	}
}

func TestAnonymousLiveTailEndsWhenAccessIsWithdrawn(t *testing.T) {
	t.Parallel()
	var secured atomic.Bool
	s := startConsole(t)
	broker := func() string { return s.addr }
	handler := console.New(console.Options{Broker: broker, AuthorizeRead: func(*http.Request) error {
		if secured.Load() {
			return errors.New("the broker is secured")
		}
		return nil
	}})
	t.Cleanup(handler.Close)
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	s.url = server.URL
	s.createTopic("orders", 1)
	next := s.openEventStream("/api/v1/topics/orders/tail")
	secured.Store(true)
	require.Contains(t, s.awaitProblem(next), "the broker is secured")
}
