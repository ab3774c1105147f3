package console

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/balance/planner"
	"minikafka/admin/connect/connecttest"
	"minikafka/admin/mirror"
	"minikafka/broker/brokerregistry"
	"minikafka/internal/testutil/testcluster"
	"minikafka/lock"
)

// withSchemaRegistry is a property that serves the schema registry on a free port of each broker.
const withSchemaRegistry = "minikafka.schema.registry.listeners=127.0.0.1:0"

func TestBytesPreviewChoosesTextOrBase64(t *testing.T) {
	text := func(s string) *string { return &s }
	for _, c := range []struct {
		in    []byte
		limit int
		want  *bytesPreview
	}{
		{nil, 9, nil},
		{[]byte{}, 9, &bytesPreview{Size: 0, Text: text("")}},
		{[]byte("größe"), 9, &bytesPreview{Size: 7, Text: text("größe")}},
		// Truncation must not split the two-byte ö.
		{[]byte("größe"), 3, &bytesPreview{Size: 7, Text: text("gr")}},
		{[]byte("größe"), 4, &bytesPreview{Size: 7, Text: text("grö")}},
		{[]byte{0xff, 0xfe, 1}, 2, &bytesPreview{Size: 3, Base64: []byte{0xff, 0xfe}}},
		// NUL bytes indicate binary data, here an int32.
		{[]byte{0, 0, 0, 7}, 9, &bytesPreview{Size: 4, Base64: []byte{0, 0, 0, 7}}},
	} {
		require.Equal(t, c.want, newBytesPreview(c.in, c.limit), "%q", c.in)
	}
}

func TestKafkaClientClosesAfterIdleTimeout(t *testing.T) {
	b := StartBroker(t)
	c := New(Options{Broker: func() string { return b.Addr }})
	t.Cleanup(c.Close)
	require.Nil(t, c.anonymous.client, "no client must exist before the first request")
	c.anonymous.idleTimeout = time.Millisecond
	w := httptest.NewRecorder()
	c.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/api/v1/cluster", nil))
	require.Equal(t, http.StatusOK, w.Code, w.Body)
	require.Eventually(t, func() bool {
		c.anonymous.mu.Lock()
		defer c.anonymous.mu.Unlock()
		return c.anonymous.client == nil
	}, time.Minute, time.Millisecond)
}

// jsonShape replaces the strings and numbers in a JSON value by their type, and each array by its
// first element that is not null.
func jsonShape(v any) any {
	switch v := v.(type) {
	case map[string]any:
		all := map[string]any{}
		for name, field := range v {
			all[name] = jsonShape(field)
		}
		return all
	case []any:
		for _, element := range v {
			if element != nil {
				return []any{jsonShape(element)}
			}
		}
		return "list"
	case string:
		return "text"
	case float64:
		return "number"
	}
	return v
}

// The test replays the curl examples of docs/reference/console.md and compares the shape of each
// response with the documented one.
func TestAPIResponsesMatchDocumentedExamples(t *testing.T) {
	doc, err := os.ReadFile("../docs/reference/console.md")
	require.NoError(t, err)
	// Without the sync task, the unreachable source of the mirror below adds no error to the responses.
	starter := testcluster.WithoutTasksOrFsync()
	starter.SchemaRegistry = brokerregistry.New
	b := starter.Start(t,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
		"minikafka.history.interval.ms=100", "minikafka.balance.max.disk.percent=100", withSchemaRegistry,
		"minikafka.activity.enable=true")
	client, err := kgo.NewClient(
		kgo.SeedBrokers(b.Addr), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.ClientID("billing-1"),
	)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	retention := "3600000"
	_, err = kadm.NewClient(client).CreateTopic(
		t.Context(), 1, 1, map[string]*string{"retention.ms": &retention}, "orders",
	)
	require.NoError(t, err)
	record := &kgo.Record{
		Topic:   "orders",
		Key:     []byte("42"),
		Value:   []byte(`{"item":"tea"}`),
		Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte("7f")}},
	}
	require.NoError(t, client.ProduceSync(t.Context(), record).FirstErr())
	require.NoError(t, client.PollFetches(t.Context()).Err())
	require.NoError(t, client.CommitUncommittedOffsets(t.Context()))
	payments, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.TransactionalID("payments-3"))
	require.NoError(t, err)
	t.Cleanup(payments.Close)
	require.NoError(t, payments.BeginTransaction())
	require.NoError(t, payments.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	held, err := lock.Acquire(t.Context(), lock.Options{
		Name:          "scheduler",
		TTL:           time.Minute,
		Value:         "host-a:8080",
		ClientOptions: []kgo.Opt{kgo.SeedBrokers(b.Addr)},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, held.Release()) })
	definition := `{"bootstrapServers":["127.0.0.1:1"],"sourceClusterId":"east"}`
	require.NoError(t, admin.NewCluster(client).ChangeBrokerConfigs(t.Context(),
		admin.ConfigChange{Set: map[string]*string{"minikafka.mirror.dr": &definition}, AllowUnknown: true}))
	require.Eventually(t, func() bool {
		names, _ := mirror.Names(t.Context(), client)
		return len(names) == 1
	}, time.Minute, time.Millisecond)
	console := New(
		Options{Broker: func() string { return b.Addr }, AuthorizeWrite: func(*http.Request) error { return nil },
			Connect:     ConnectClient(t, connecttest.Start(t, connecttest.FailedSink("archive")).URL),
			Connections: func() []Connection { return []Connection{{ClientID: "billing-1"}} }})
	t.Cleanup(console.Close)
	for _, change := range regexp.MustCompile("(?m)^\\| `POST /api/v1/(users|acls|quotas|schemas/\\S+)` \\| `([^`]*)`").
		FindAllStringSubmatch(string(doc), -1) {
		r := httptest.NewRequestWithContext(
			t.Context(), http.MethodPost, "/api/v1/"+change[1], strings.NewReader(change[2]),
		)
		r.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		console.ServeHTTP(w, r)
		require.Equal(t, http.StatusOK, w.Code, "%s: %s", change[0], w.Body)
	}

	require.Eventually(t, func() bool {
		h, err := admin.NewCluster(client).History(t.Context(), admin.HistoryQuery{Group: "billing"})
		return err == nil && slices.ContainsFunc(h.Series["lag"], func(lag *float32) bool { return lag != nil })
	}, time.Minute, 10*time.Millisecond)

	covered := map[string]bool{}
	for _, example := range regexp.MustCompile(`(?m)^\$ curl -s '?http://127.0.0.1:\d+([^' \n]*)'?\n(.*)$`).
		FindAllStringSubmatch(string(doc), -1) {
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, example[1], nil)
		_, pattern := console.mux.Handler(r)
		covered[pattern] = true
		console.ServeHTTP(w, r)
		body, err := io.ReadAll(w.Result().Body)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, w.Code, "%s: %s", example[1], body)
		var got, want any
		require.NoError(t, json.Unmarshal(body, &got))
		require.NoError(t, json.Unmarshal([]byte(example[2]), &want), example[1])
		if flow, ok := got.(map[string]any); ok && pattern == "GET /api/v1/flow" {
			require.IsType(t, []any{}, flow["findings"])
			flow["findings"] = []any{} // Which notes there are depends on the timing.
		}
		if pattern == "GET /api/v1/groups/{group}/forecast" { // Whether these are known depends on the timing.
			forecast := got.(map[string]any)["items"].([]any)[0].(map[string]any)
			volatile := map[string]any{"inRate": nil, "outRate": nil, "lossSeconds": nil, "lagSeconds": 0.5}
			for name, value := range volatile {
				require.Contains(t, forecast, name)
				forecast[name] = value
			}
			delete(forecast, "lossCause")
		}
		require.Equal(t, jsonShape(want), jsonShape(got), "%s returned\n%s", example[1],
			strings.TrimSpace(string(body)))
	}
	w := httptest.NewRecorder()
	console.ServeHTTP(w, httptest.NewRequestWithContext(
		t.Context(), http.MethodGet, "/api/v1/topics/orders/search?q=tea", nil,
	))
	require.Contains(t, string(doc), "/api/v1/topics/orders/search?q=tea")
	events := regexp.MustCompile(`(?m)^event: .*$`)
	require.Equal(t, []string{"event: records", "event: progress"}, events.FindAllString(w.Body.String(), -1))
	require.Equal(t, events.FindAllString(string(doc), -1), events.FindAllString(w.Body.String(), -1))
	w = httptest.NewRecorder()
	require.Contains(t, string(doc), "/api/v1/topics/orders/export?q=tea'")
	console.ServeHTTP(w, httptest.NewRequestWithContext(
		t.Context(), http.MethodGet, "/api/v1/topics/orders/export?q=tea", nil,
	))
	require.Equal(t, 1, strings.Count(w.Body.String(), "\n"), w.Body)
	require.Equal(t, "attachment; filename=orders.jsonl", w.Result().Header.Get("Content-Disposition"))
	for pattern := range console.queryRoutes() {
		require.True(t, covered[pattern], "docs/reference/console.md has no example of %s", pattern)
	}
}

// Comparing checksums needs no Node.js. The suite web verifies that rebuilding the sources
// reproduces console/dist.
func TestBuiltAssetsMatchSourceChecksums(t *testing.T) {
	sums, err := os.ReadFile("built.sha256")
	require.NoError(t, err)
	var got strings.Builder
	for _, root := range []string{"dist", "ui"} {
		require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.Name() == "node_modules":
				return filepath.SkipDir
			case d.IsDir() || filepath.Ext(path) == ".mjs" || d.Name() == filepath.Base(apiTypesPath):
				// They do not affect dist.
				return nil
			}
			file, err := os.ReadFile(path)
			fmt.Fprintf(&got, "%x  %s\n", sha256.Sum256(file), filepath.ToSlash(path))
			return err
		}))
	}
	lines := func(s string) []string { return slices.Sorted(strings.Lines(s)) }
	require.Equal(t, lines(string(sums)), lines(got.String()),
		"console/ui or console/dist has changed; run make web")
}

// awaitClockStep returns when the clock has advanced, which takes up to 16 ms on Windows.
func awaitClockStep() {
	for start := time.Now(); time.Since(start) == 0; {
		time.Sleep(time.Millisecond)
	}
}

func TestSessionLRUEvictionAndExpiry(t *testing.T) {
	c := New(Options{Login: &LoginOptions{}})
	t.Cleanup(c.Close)
	from := func(id string) *http.Request {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost:8080/", nil)
		r.AddCookie(&http.Cookie{Name: "minikafka8080", Value: id})
		return r
	}
	newSession := func(user string) string {
		return c.createSession(&session{
			user:       user,
			host:       "192.0.2.1",
			lazyClient: &lazyClient{newClient: func(...kgo.Opt) (*kgo.Client, error) { return kgo.NewClient() }},
		})
	}
	first, second := newSession("first"), newSession("second")
	awaitClockStep()
	require.NotNil(t, c.touchSession(from(first)), "the first session must exist and become the most recently used")
	client := c.sessions.byID[second].lazyClient
	for i := range maxSessions - 1 {
		newSession(fmt.Sprint(i))
	}
	require.Len(t, c.sessions.byID, maxSessions)
	require.NotNil(t, c.touchSession(from(first)))
	require.Nil(t, c.touchSession(from(second)))
	_, _, err := client.acquire()
	require.Error(t, err, "an evicted session's client must be closed")

	c.sessions.byID[first].createdAt = time.Now().Add(-sessionMaxLifetime)
	c.touchSession(from(first)) // Reschedules the expiry timer, which fires immediately.
	require.Eventually(t, func() bool { return c.touchSession(from(first)) == nil }, time.Minute, time.Millisecond)
}

func TestRepeatedLoginsDoNotEvictOtherUsersSessions(t *testing.T) {
	c := New(Options{Login: &LoginOptions{}})
	t.Cleanup(c.Close)
	newSession := func(user string) string {
		return c.createSession(&session{
			user:       user,
			host:       "192.0.2.1",
			lazyClient: &lazyClient{newClient: func(...kgo.Opt) (*kgo.Client, error) { return kgo.NewClient() }},
		})
	}
	alice, first := newSession("alice"), newSession("mallory")
	awaitClockStep()
	for range 2 * maxSessions {
		newSession("mallory")
	}
	require.Contains(t, c.sessions.byID, alice)
	require.NotContains(t, c.sessions.byID, first)
	require.Len(t, c.sessions.byID, 1+maxSessionsPerUser)
}

// logInFrom sends a login request from the given address and returns the status code.
func logInFrom(ctx context.Context, c *Console, remote, forwarded string) int {
	r := httptest.NewRequestWithContext(
		ctx, http.MethodPost, "/api/v1/session", strings.NewReader(`{"user":"alice","password":"x"}`),
	)
	r.Header.Set("Content-Type", "application/json")
	if r.RemoteAddr = remote; forwarded != "" {
		r.Header.Set("X-Forwarded-For", forwarded)
	}
	w := httptest.NewRecorder()
	c.ServeHTTP(w, r)
	return w.Code
}

func TestLoginDisconnectDoesNotBypassFailedAuthDelay(t *testing.T) {
	b := StartBroker(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.mechanism.inter.broker.protocol=PLAIN",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "connection.failed.authentication.delay.ms=50",
		"listener.name.sasl_plaintext.plain.sasl.jaas.config="+
			`org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="n" user_node="n";`)
	ctx, disconnect := context.WithCancel(t.Context())
	var tried atomic.Int32
	c := New(
		Options{Login: &LoginOptions{
			Mechanisms: []string{"SCRAM-SHA-256", "PLAIN"},
			Broker:     func() string { return b.Addr },
			Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
				nc, err := new(net.Dialer).DialContext(ctx, network, address)
				if err == nil {
					tried.Add(1)
				}
				disconnect()
				return nc, err
			},
		}})
	t.Cleanup(c.Close)
	require.Equal(t, http.StatusUnauthorized, logInFrom(ctx, c, "192.0.2.1:1", ""))
	require.EqualValues(t, 2, tried.Load(), "every mechanism must be tried even after the client disconnects")
}

func TestLoginAttemptsAreLimitedPerAddress(t *testing.T) {
	const wait, rejected = http.StatusServiceUnavailable, http.StatusTooManyRequests
	for _, from := range []struct {
		name      string
		remote    string
		forwarded []string
		want      []int
	}{
		{"single host", "192.0.2.1:%d", []string{"", "", ""}, []int{rejected, wait, wait}},
		{"several hosts", "192.0.2.%d:1", []string{"", "", ""}, []int{wait, wait, wait}},
		{
			"spoofed X-Forwarded-For",
			"127.0.0.1:%d",
			[]string{"192.0.2.1", "192.0.2.2", "192.0.2.3"},
			[]int{rejected, wait, wait},
		},
	} {
		c := New(Options{Login: &LoginOptions{}})
		for range maxConcurrentLogins {
			c.loginPermits <- struct{}{} // Exhaust the login permits.
		}
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		statuses := make(chan int)
		for i, forwarded := range from.forwarded {
			go func() { statuses <- logInFrom(ctx, c, fmt.Sprintf(from.remote, i), forwarded) }()
		}
		var got []int
		for range from.forwarded {
			got = append(got, <-statuses)
		}
		slices.Sort(got)
		require.Equal(t, from.want, got, from.name)
		cancel()
		c.Close()
	}
}

func TestSessionDoesNotExpireWithRequestInFlight(t *testing.T) {
	c := New(Options{Login: &LoginOptions{}})
	t.Cleanup(c.Close)
	client := &lazyClient{
		idleTimeout: clientIdleTimeout,
		newClient:   func(...kgo.Opt) (*kgo.Client, error) { return kgo.NewClient() },
	}
	id := c.createSession(&session{user: "alice", lazyClient: client})
	sessionExists := func() bool {
		c.sessions.mu.Lock()
		defer c.sessions.mu.Unlock()
		return c.sessions.byID[id] != nil
	}
	_, release, err := client.acquire() // Hold the client, as a long export does.
	require.NoError(t, err)
	c.sessions.byID[id].expiryTimer.Reset(0)
	require.Never(t, func() bool { return !sessionExists() }, 100*time.Millisecond, 10*time.Millisecond)
	release()
	c.sessions.byID[id].expiryTimer.Reset(0)
	require.Eventually(t, func() bool { return !sessionExists() }, time.Minute, time.Millisecond)
}

func TestEveryMutationRejectsReadOnlyCallers(t *testing.T) {
	c := New(Options{Broker: func() string { return "127.0.0.1:1" }})
	t.Cleanup(c.Close)
	for pattern := range c.mutationRoutes() {
		method, path, _ := strings.Cut(pattern, " ")
		w := httptest.NewRecorder()
		c.ServeHTTP(w, httptest.NewRequestWithContext(
			t.Context(), method, regexp.MustCompile(`{\w+}`).ReplaceAllString(path, "1"), strings.NewReader("{}"),
		))
		require.Equal(t, http.StatusForbidden, w.Code, pattern)
		require.Contains(t, w.Body.String(), errReadOnly.Error(), pattern)
	}
}

func TestReplicaChangesWarnOfRackViolations(t *testing.T) {
	require.Empty(t, newReplicaChangesResponse("orders", planner.Plan{}, false).Warning)
	require.Contains(t, newReplicaChangesResponse("orders", planner.Plan{RackViolations: 2}, false).Warning,
		"2 partitions of topic orders will span fewer racks")
}

func TestEditorIsSeparateChunkWithinSizeLimit(t *testing.T) {
	editor, err := staticAssets.ReadFile("dist/editor.js")
	require.NoError(t, err)
	require.Contains(t, string(editor), "cm-editor")
	require.LessOrEqual(t, len(editor), 500_000)
	for _, name := range []string{"dist/index.html", "dist/console.js"} {
		text, err := staticAssets.ReadFile(name)
		require.NoError(t, err)
		require.NotContains(t, string(text), "cm-editor", name)
		require.NotRegexp(t, `(from ?|src=|href=)"[./]*editor\.js"`, string(text), "%s loads the editor at once", name)
	}
	require.NotContains(t, contentSecurityPolicy, "unsafe")
}

func TestLicensesNameEveryBundledPackage(t *testing.T) {
	text, err := os.ReadFile("ui/package-lock.json")
	require.NoError(t, err)
	var lockFile struct{ Packages map[string]struct{ Dev bool } }
	require.NoError(t, json.Unmarshal(text, &lockFile))
	licenses, err := staticAssets.ReadFile("dist/licenses.txt")
	require.NoError(t, err)
	for path, p := range lockFile.Packages {
		if name, ok := strings.CutPrefix(path, "node_modules/"); ok && !p.Dev {
			require.Contains(t, string(licenses), "\n== "+name+"\n")
		}
	}
}
