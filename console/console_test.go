package console_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/console"
)

// testConsole is a running console plus a Kafka client for setting up test data.
type testConsole struct {
	*testing.T
	url    string
	addr   string
	client *kgo.Client
}

func startConsole(t *testing.T, properties ...string) *testConsole {
	t.Helper()
	return startConsoleForBroker(t, console.StartBroker(t, properties...).Addr)
}

func startConsoleForBroker(t *testing.T, addr string) *testConsole {
	t.Helper()
	broker := func() string { return addr }
	handler := console.New(console.Options{Broker: broker, AuthorizeWrite: func(r *http.Request) error {
		if r.Header.Get("Referer") == "read-only-caller" {
			return errors.New("write access denied")
		}
		return nil
	}, Connections: func() []console.Connection { return slices.Clone(testConnections) }})
	t.Cleanup(handler.Close)
	server := httptest.NewServer(behindTrustedProxy(handler))
	t.Cleanup(server.Close)
	s := &testConsole{T: t, url: server.URL, addr: addr}
	s.client = s.newKafkaClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	return s
}

func (s *testConsole) newKafkaClient(options ...kgo.Opt) *kgo.Client {
	s.Helper()
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(s.addr), kgo.DisableClientMetrics())...)
	require.NoError(s, err)
	s.Cleanup(client.Close)
	return client
}

// infiniteRetention is for topics with old timestamps, whose records retention would delete 30 s
// after the broker starts.
const infiniteRetention = "retention.ms=-1"

func (s *testConsole) createTopic(topic string, partitions int32, configs ...string) {
	s.Helper()
	settings := map[string]*string{}
	for _, c := range configs {
		name, value, _ := strings.Cut(c, "=")
		settings[name] = &value
	}
	_, err := kadm.NewClient(s.client).CreateTopic(s.Context(), partitions, 1, settings, topic)
	require.NoError(s, err)
}

func (s *testConsole) produce(records ...*kgo.Record) {
	s.Helper()
	require.NoError(s, s.client.ProduceSync(s.Context(), records...).FirstErr())
}

// get sends a GET request and returns the status code and body.
func (s *testConsole) get(path string) (int, string) {
	s.Helper()
	req, err := http.NewRequestWithContext(context.WithoutCancel(s.Context()), http.MethodGet, s.url+path, nil)
	require.NoError(s, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(s, err)
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	require.NoError(s, err)
	return resp.StatusCode, string(body)
}

func (s *testConsole) getJSON(path string, into any) {
	s.Helper()
	status, body := s.get(path)
	require.Equal(s, http.StatusOK, status, "%s: %s", path, body)
	require.NoError(s, json.Unmarshal([]byte(body), into), body)
}

type recordJSON struct {
	Partition  int32
	Offset     int64
	Key, Value *struct {
		Size   int
		Text   *string
		Base64 []byte
	}
	Headers              []struct{ Name string }
	Transaction, Control string
	Error                string
}

func (m recordJSON) id() string { return fmt.Sprintf("%d:%d", m.Partition, m.Offset) }

type messagesPage struct {
	Records []recordJSON
	Next    string
}

// readAllPages follows the cursors through a topic and returns each record's "partition:offset".
func (s *testConsole) readAllPages(path string) (ids []string) {
	s.Helper()
	for next := ""; len(ids) < 10000; {
		var page messagesPage
		s.getJSON(path+next, &page)
		for _, m := range page.Records {
			ids = append(ids, m.id())
		}
		if page.Next == "" || strings.HasPrefix(page.Next, "newer-") && len(page.Records) == 0 {
			return ids
		}
		next = "&cursor=" + url.QueryEscape(page.Next)
	}
	require.Fail(s, "pagination did not terminate")
	return nil
}

func TestPaginationReturnsEachRecordOnceInBothDirections(t *testing.T) {
	s := startConsole(t)
	s.createTopic("t", 3, infiniteRetention)
	want := map[string]bool{}
	for i := range 100 { // The timestamps are deliberately out of order.
		p := int32(i * i % 3)
		r := &kgo.Record{
			Topic:     "t",
			Partition: p,
			Timestamp: time.UnixMilli(int64(1e12 + i*i%17)),
			Value:     fmt.Appendf(nil, "v%d", i),
		}
		s.produce(r)
		want[fmt.Sprintf("%d:%d", r.Partition, r.Offset)] = true
	}
	for _, from := range []string{"newest", "oldest"} {
		ids := s.readAllPages("/api/v1/topics/t/messages?limit=7&from=" + from)
		got := map[string]bool{}
		for _, id := range ids {
			require.False(t, got[id], "duplicate record %s with from=%s", id, from)
			got[id] = true
		}
		require.Equal(t, want, got, from)
	}
}

func TestMessagesIncludeTransactionState(t *testing.T) {
	s := startConsole(t)
	s.createTopic("t", 1)
	s.produce(&kgo.Record{Topic: "t", Value: []byte("plain")})
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		p := s.newKafkaClient(kgo.TransactionalID("x"))
		require.NoError(t, p.BeginTransaction())
		require.NoError(t, p.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("in")}).FirstErr())
		require.NoError(t, p.EndTransaction(t.Context(), end))
	}
	open := s.newKafkaClient(kgo.TransactionalID("y"))
	require.NoError(t, open.BeginTransaction())
	require.NoError(t, open.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("in")}).FirstErr())
	s.produce(&kgo.Record{Topic: "t", Value: []byte("behind")})
	want := []string{"0  ", "1 aborted ", "2 aborted abort", "3 committed ", "4 committed commit", "5 open ", "6  "}
	for _, from := range []string{"oldest", "newest"} {
		var page messagesPage
		s.getJSON("/api/v1/topics/t/messages?from="+from, &page)
		var got []string
		for _, m := range page.Records {
			got = append(got, fmt.Sprintf("%d %s %s", m.Offset, m.Transaction, m.Control))
		}
		if from == "newest" {
			slices.Reverse(got)
		}
		require.Equal(t, want, got, from)
	}
	require.NoError(t, open.EndTransaction(t.Context(), kgo.TryAbort))
}

func TestDescribeClassicAndConsumerGroupsWithLag(t *testing.T) {
	s := startConsole(t)
	s.createTopic("t", 1)
	s.produce(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"})
	classic := s.newKafkaClient(
		kgo.ConsumerGroup("a/ b"), kgo.ConsumeTopics("t"), kgo.ClientID("reader"), kgo.DisableAutoCommit(),
	)
	require.NoError(t, classic.PollFetches(t.Context()).Err())
	offsets := map[string]map[int32]kgo.EpochOffset{"t": {0: {Epoch: -1, Offset: 1}}}
	classic.CommitOffsetsSync(t.Context(), offsets,
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, _ *kmsg.OffsetCommitResponse, err error) {
			require.NoError(t, err)
		})
	next := s.newKafkaClient(
		kgo.ConsumerGroup("next"),
		kgo.ConsumeTopics("t"),
		kgo.ClientID("reader"),
		kgo.DisableAutoCommit(),
		kgo.ServerSideBalancer(),
	)
	require.NoError(t, next.PollFetches(t.Context()).Err())
	for group, lag := range map[string]int64{"a/ b": 2, "next": 3} {
		var g struct {
			Type, State string
			Lag         int64
			Members     []struct {
				ClientID   string
				Partitions []struct{ Partitions []int32 }
			}
			Offsets []struct{ Committed, HighWatermark, Lag int64 }
		}
		s.getJSON("/api/v1/groups/"+url.PathEscape(group), &g)
		require.Equal(t, lag, g.Lag, group)
		require.Len(t, g.Members, 1, group)
		require.Equal(t, "reader", g.Members[0].ClientID)
		require.Equal(t, []int32{0}, g.Members[0].Partitions[0].Partitions, group)
		require.Len(t, g.Offsets, 1, group)
		require.EqualValues(t, 3, g.Offsets[0].HighWatermark)
	}
	var groups struct {
		Total int
		Items []struct {
			Name, Type string
			Lag        int64
		}
	}
	s.getJSON("/api/v1/groups?filter=%20b", &groups)
	require.Equal(t, 1, groups.Total)
	require.Equal(t, "a/ b", groups.Items[0].Name)
	require.Equal(t, int64(2), groups.Items[0].Lag)
	status, _ := s.get("/api/v1/groups/none")
	require.Equal(t, http.StatusNotFound, status)
}

func TestReadEndpointsEnforceACLs(t *testing.T) {
	s := startConsole(
		t,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
	)
	s.createTopic("t", 1)
	status, _ := s.get("/api/v1/topics/t")
	require.Equal(t, http.StatusOK, status, "a super user must have access")

	s = startConsole(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	for _, path := range []string{
		"/api/v1/topics/t", "/api/v1/topics/t/messages", "/api/v1/topics/t/export",
		"/api/v1/connections", "/api/v1/users", "/api/v1/acls", "/api/v1/quotas",
	} {
		status, body := s.get(path)
		require.Equal(t, http.StatusForbidden, status, "%s: %s", path, body)
		require.Contains(t, body, "not authorized by any ACL")
	}
	_, broker := s.get("/api/v1/brokers/1") // Any client may know its address.
	require.Contains(t, broker, `"logDirs":[],"configs":[],"leftOut":["left out the configs, the log directories: not`)
	var topics struct{ Total int }
	s.getJSON("/api/v1/topics?internal=true", &topics)
	require.Zero(t, topics.Total)
}

func TestStaticFilesSetContentSecurityPolicyAndETag(t *testing.T) {
	used := false
	handler := httptest.NewServer(console.New(console.Options{Broker: func() string { used = true; return "" }}))
	t.Cleanup(handler.Close)
	get := func(path, etag string) (status int, header http.Header, body string) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, handler.URL+path, nil)
		require.NoError(t, err)
		req.Header.Set("If-None-Match", etag)
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return resp.StatusCode, resp.Header, string(text)
	}
	for path, kind := range map[string]string{
		"/":            "text/html",
		"/console.js":  "text/javascript",
		"/console.css": "text/css",
	} {
		status, header, _ := get(path, "")
		require.Equal(t, http.StatusOK, status, path)
		require.Contains(t, header.Get("Content-Type"), kind)
		require.Contains(t, header.Get("Content-Security-Policy"), "default-src 'none'; script-src 'self';")
		status, _, _ = get(path, header.Get("ETag"))
		require.Equal(t, http.StatusNotModified, status, path)
	}
	_, _, page := get("/", "")
	require.NotRegexp(t, `<script[^>]*>[^<]|<style| on\w+=`, page,
		"the Content-Security-Policy forbids inline scripts and styles")
	status, _, _ := get("/../web.go", "")
	require.Equal(t, http.StatusNotFound, status)
	require.False(t, used, "static files must not create a Kafka client")
}

func TestInvalidRequestsReturnDescriptiveErrors(t *testing.T) {
	s := startConsole(t)
	s.createTopic("t", 1)
	for path, want := range map[string]string{
		"/api/v1/topics/none":                             `404 {"error":"topic \"none\" does not exist"}`,
		"/api/v1/topics/none/messages":                    `404 {"error":"topic \"none\" does not exist"}`,
		"/api/v1/topics/t/messages?partition=7":           `404 {"error":"topic t has no partition 7"}`,
		"/api/v1/topics/t/messages?limit=1000":            `400 {"error":"invalid limit=1000: must be an integer from 1 to 200"}`,
		"/api/v1/topics/t/messages?limit=200&bytes=90000": `400 {"error":"invalid bytes=90000: must be an integer from 0 to 5242"}`,
		"/api/v1/topics/t/messages?cursor=older-9:1":      `400 {"error":"invalid cursor=older-9:1: must be the next field of a previous response"}`,
		"/api/v1/topics/t/messages?from=noon":             `400 {"error":"invalid position \"noon\": must be newest, oldest, an offset, -N for the last N offsets, or a timestamp such as 2026-01-31T12:00:00Z"}`,
		"/api/v1/topics?sort=colour":                      `400 {"error":"invalid sort=colour: must be one of name, partitions, replicationFactor, records, bytes, lastWrite, problems"}`,
		"/api/v1/topics?order=up":                         `400 {"error":"invalid order=up: must be asc or desc"}`,
		"/api/v1/brokers/77":                              `404 {"error":"broker 77 does not exist or is offline"}`,
		"/api/v1/nothing":                                 `404 {"error":"unknown API endpoint GET /api/v1/nothing; see docs/reference/console.md"}`,
	} {
		status, body := s.get(path)
		require.Equal(t, want, fmt.Sprintf("%d %s", status, strings.TrimSpace(body)), path)
	}
}

func TestOutOfRangeStartOffsetsAreClamped(t *testing.T) {
	s := startConsole(t)
	s.createTopic("t", 1)
	s.produce(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"})
	_, err := kadm.NewClient(s.client).DeleteRecords(t.Context(), kadm.Offsets{"t": {0: {Topic: "t", At: 1}}})
	require.NoError(t, err)
	require.Equal(t, []string{"0:1", "0:2"}, s.readAllPages("/api/v1/topics/t/messages?from=0"))
	require.Equal(t, []string{"0:2", "0:1"}, s.readAllPages("/api/v1/topics/t/messages?from=newest&limit=1"))
	require.Equal(t, []string{"0:1", "0:2"}, s.readAllPages("/api/v1/topics/t/messages?from=earliest"))
	require.Equal(t, []string{"0:2", "0:1"}, s.readAllPages("/api/v1/topics/t/messages?from=latest"))
	require.Empty(t, s.readAllPages("/api/v1/topics/t/messages?from=99"))
	require.Equal(t, []string{"0:2"}, s.readAllPages("/api/v1/topics/t/messages?from=-1"))
	require.Equal(t, []string{"0:1", "0:2"}, s.readAllPages("/api/v1/topics/t/messages?from=-99"))
	require.Empty(t, s.readAllPages("/api/v1/topics/t/messages?from=2999-01-01T00:00:00Z"))
}

func TestSpecialCharactersInRecordsAndGroupIDsRoundTrip(t *testing.T) {
	s := startConsole(t)
	s.createTopic("t", 1)
	const xssPayload = `</script><img src=x onerror=alert(1)>`
	s.produce(&kgo.Record{
		Topic:   "t",
		Key:     []byte(xssPayload),
		Value:   []byte(xssPayload),
		Headers: []kgo.RecordHeader{{Key: xssPayload, Value: []byte(xssPayload)}},
	})
	var page messagesPage
	s.getJSON("/api/v1/topics/t/messages", &page)
	require.Equal(t, xssPayload, *page.Records[0].Key.Text)
	require.Equal(t, xssPayload, page.Records[0].Headers[0].Name)
	for _, group := range []string{xssPayload, "a/../t", "a//b", "%2e%2e/?x=1#y", "größe"} {
		offsets := kadm.Offsets{}
		offsets.AddOffset("t", 0, 1, -1)
		require.NoError(t, kadm.NewClient(s.client).CommitAllOffsets(t.Context(), group, offsets))
		var g struct{ Name string }
		s.getJSON("/api/v1/groups/"+url.PathEscape(group), &g)
		require.Equal(t, group, g.Name)
	}
}

// behindTrustedProxy applies the forwarding headers to each request, as the broker's HTTP server
// does for a trusted proxy.
func behindTrustedProxy(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		r.URL.Scheme = r.Header.Get("X-Forwarded-Proto")
		if client := r.Header.Get("X-Forwarded-For"); client != "" {
			r.RemoteAddr = client + ":0"
		}
		next.ServeHTTP(w, r)
	})
}
