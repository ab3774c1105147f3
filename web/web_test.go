package web_test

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

	"minikafka/brokertest"
	"minikafka/web"
)

// site is a console over a broker of the test, and a client that fills that.
type site struct {
	*testing.T
	url    string
	addr   string
	client *kgo.Client
}

func open(t *testing.T, properties ...string) *site {
	t.Helper()
	return over(t, brokertest.Start(t, properties...).Addr)
}

func over(t *testing.T, addr string) *site {
	t.Helper()
	console := web.New(web.Options{Broker: func() string { return addr }, Change: func(r *http.Request) error {
		if r.Header.Get("Referer") == "stranger" {
			return errors.New("not you")
		}
		return nil
	}, Connections: func() []web.Connection { return slices.Clone(connections) }})
	t.Cleanup(console.Close)
	server := httptest.NewServer(console)
	t.Cleanup(server.Close)
	s := &site{T: t, url: server.URL, addr: addr}
	s.client = s.connect(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	return s
}

func (s *site) connect(options ...kgo.Opt) *kgo.Client {
	s.Helper()
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(s.addr), kgo.DisableClientMetrics())...)
	require.NoError(s, err)
	s.Cleanup(client.Close)
	return client
}

// forEver is for topics with records of long ago: retention would delete them 30 s after the broker's start.
const forEver = "retention.ms=-1"

func (s *site) create(topic string, partitions int32, configs ...string) {
	s.Helper()
	settings := map[string]*string{}
	for _, c := range configs {
		name, value, _ := strings.Cut(c, "=")
		settings[name] = &value
	}
	_, err := kadm.NewClient(s.client).CreateTopic(s.Context(), partitions, 1, settings, topic)
	require.NoError(s, err)
}

func (s *site) produce(records ...*kgo.Record) {
	s.Helper()
	require.NoError(s, s.client.ProduceSync(s.Context(), records...).FirstErr())
}

// get is a request's status and body.
func (s *site) get(path string) (int, string) {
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

func (s *site) read(path string, into any) {
	s.Helper()
	status, body := s.get(path)
	require.Equal(s, http.StatusOK, status, "%s: %s", path, body)
	require.NoError(s, json.Unmarshal([]byte(body), into), body)
}

type shown struct {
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

func (m shown) id() string { return fmt.Sprintf("%d:%d", m.Partition, m.Offset) }

type messages struct {
	Records []shown
	Next    string
}

// all follows the cursors to the end of a topic.
func (s *site) all(path string) (ids []string) {
	s.Helper()
	for next := ""; len(ids) < 10000; {
		var page messages
		s.read(path+next, &page)
		for _, m := range page.Records {
			ids = append(ids, m.id())
		}
		if page.Next == "" || strings.HasPrefix(page.Next, "newer-") && len(page.Records) == 0 {
			return ids
		}
		next = "&cursor=" + url.QueryEscape(page.Next)
	}
	require.Fail(s, "the cursors do not come to an end")
	return nil
}

func TestPagesInBothDirectionsShowEachRecordOnce(t *testing.T) {
	s := open(t)
	s.create("t", 3, forEver)
	want := map[string]bool{}
	for i := range 100 { // time goes backwards now and then
		p := int32(i * i % 3)
		r := &kgo.Record{Topic: "t", Partition: p, Timestamp: time.UnixMilli(int64(1e12 + i*i%17)), Value: fmt.Appendf(nil, "v%d", i)}
		s.produce(r)
		want[fmt.Sprintf("%d:%d", r.Partition, r.Offset)] = true
	}
	for _, from := range []string{"newest", "oldest"} {
		ids := s.all("/api/v1/topics/t/messages?limit=7&from=" + from)
		got := map[string]bool{}
		for _, id := range ids {
			require.False(t, got[id], "%s twice from the %s", id, from)
			got[id] = true
		}
		require.Equal(t, want, got, from)
	}
}

func TestTransactionsAreShownAsWhatBecameOfThem(t *testing.T) {
	s := open(t)
	s.create("t", 1)
	s.produce(&kgo.Record{Topic: "t", Value: []byte("plain")})
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		p := s.connect(kgo.TransactionalID("x"))
		require.NoError(t, p.BeginTransaction())
		require.NoError(t, p.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("in")}).FirstErr())
		require.NoError(t, p.EndTransaction(t.Context(), end))
	}
	open := s.connect(kgo.TransactionalID("y"))
	require.NoError(t, open.BeginTransaction())
	require.NoError(t, open.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("in")}).FirstErr())
	s.produce(&kgo.Record{Topic: "t", Value: []byte("behind")})
	want := []string{"0  ", "1 aborted ", "2 aborted abort", "3 committed ", "4 committed commit", "5 open ", "6  "}
	for _, from := range []string{"oldest", "newest"} {
		var page messages
		s.read("/api/v1/topics/t/messages?from="+from, &page)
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

func TestGroupsOfBothProtocolsHaveMembersAndLag(t *testing.T) {
	s := open(t)
	s.create("t", 1)
	s.produce(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"})
	classic := s.connect(kgo.ConsumerGroup("a/ b"), kgo.ConsumeTopics("t"), kgo.ClientID("reader"), kgo.DisableAutoCommit())
	require.NoError(t, classic.PollFetches(t.Context()).Err())
	offsets := map[string]map[int32]kgo.EpochOffset{"t": {0: {Epoch: -1, Offset: 1}}}
	classic.CommitOffsetsSync(t.Context(), offsets, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, _ *kmsg.OffsetCommitResponse, err error) {
		require.NoError(t, err)
	})
	next := s.connect(kgo.ConsumerGroup("next"), kgo.ConsumeTopics("t"), kgo.ClientID("reader"), kgo.DisableAutoCommit(), kgo.ServerSideBalancer())
	require.NoError(t, next.PollFetches(t.Context()).Err())
	for group, lag := range map[string]int64{"a/ b": 2, "next": -1} {
		var g struct {
			Type, State string
			Lag         int64
			Members     []struct {
				Client     string
				Partitions []struct{ Partitions []int32 }
			}
			Offsets []struct{ Committed, End, Lag int64 }
		}
		s.read("/api/v1/groups/"+url.PathEscape(group), &g)
		require.Equal(t, lag, g.Lag, group)
		require.Len(t, g.Members, 1, group)
		require.Equal(t, "reader", g.Members[0].Client)
		require.Equal(t, []int32{0}, g.Members[0].Partitions[0].Partitions, group)
		require.Len(t, g.Offsets, 1, group)
		require.EqualValues(t, 3, g.Offsets[0].End)
	}
	var groups struct {
		Total int
		Items []struct {
			Name, Type string
			Lag        int64
		}
	}
	s.read("/api/v1/groups?filter=%20b", &groups)
	require.Equal(t, 1, groups.Total)
	require.Equal(t, "a/ b", groups.Items[0].Name)
	require.Equal(t, int64(2), groups.Items[0].Lag)
	status, _ := s.get("/api/v1/groups/none")
	require.Equal(t, http.StatusNotFound, status)
}

func TestWhatAclsForbidIsNotShown(t *testing.T) {
	s := open(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	s.create("t", 1)
	status, _ := s.get("/api/v1/topics/t")
	require.Equal(t, http.StatusOK, status, "the super user")

	s = open(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	for _, path := range []string{"/api/v1/topics/t", "/api/v1/topics/t/messages", "/api/v1/topics/t/export", "/api/v1/brokers/1",
		"/api/v1/connections", "/api/v1/users", "/api/v1/acls", "/api/v1/quotas"} {
		status, body := s.get(path)
		require.Equal(t, http.StatusForbidden, status, "%s: %s", path, body)
		require.Contains(t, body, "no ACL allows it")
	}
	var topics struct{ Total int }
	s.read("/api/v1/topics?internal=true", &topics)
	require.Zero(t, topics.Total)
}

func TestPagesRunNothingThatComesFromElsewhere(t *testing.T) {
	used := false
	console := httptest.NewServer(web.New(web.Options{Broker: func() string { used = true; return "" }}))
	t.Cleanup(console.Close)
	get := func(path, etag string) (status int, header http.Header, body string) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, console.URL+path, nil)
		require.NoError(t, err)
		req.Header.Set("If-None-Match", etag)
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return resp.StatusCode, resp.Header, string(text)
	}
	for path, kind := range map[string]string{"/": "text/html", "/console.js": "text/javascript", "/console.css": "text/css"} {
		status, header, _ := get(path, "")
		require.Equal(t, http.StatusOK, status, path)
		require.Contains(t, header.Get("Content-Type"), kind)
		require.Contains(t, header.Get("Content-Security-Policy"), "default-src 'none'; script-src 'self';")
		status, _, _ = get(path, header.Get("ETag"))
		require.Equal(t, http.StatusNotModified, status, path)
	}
	_, _, page := get("/", "")
	require.NotRegexp(t, `<script[^>]*>[^<]|<style| on\w+=`, page, "the policy forbids it")
	status, _, _ := get("/../web.go", "")
	require.Equal(t, http.StatusNotFound, status)
	require.False(t, used, "pages need no client")
}

func TestWrongRequestsAreToldWhatIsWrong(t *testing.T) {
	s := open(t)
	s.create("t", 1)
	for path, want := range map[string]string{
		"/api/v1/topics/none":                             `404 {"error":"there is no topic \"none\""}`,
		"/api/v1/topics/none/messages":                    `404 {"error":"there is no topic \"none\""}`,
		"/api/v1/topics/t/messages?partition=7":           `404 {"error":"topic t has no partition 7"}`,
		"/api/v1/topics/t/messages?limit=1000":            `400 {"error":"limit=1000: it has to be a number from 1 to 200"}`,
		"/api/v1/topics/t/messages?limit=200&bytes=90000": `400 {"error":"bytes=90000: it has to be a number from 0 to 5242"}`,
		"/api/v1/topics/t/messages?cursor=older-9:1":      `400 {"error":"cursor=older-9:1: it has to be what an answer had as next"}`,
		"/api/v1/topics/t/messages?from=noon":             `400 {"error":"from=noon: it has to be newest, oldest, an offset, -5 for the last five, or a time as 2026-01-31T12:00:00Z"}`,
		"/api/v1/topics?sort=colour":                      `400 {"error":"sort=colour: it has to be name, partitions or trouble"}`,
		"/api/v1/brokers/77":                              `404 {"error":"the cluster has no broker 77, or it is away"}`,
		"/api/v1/nothing":                                 `404 {"error":"GET /api/v1/nothing is not in the API: docs/guides/console.md lists it"}`,
	} {
		status, body := s.get(path)
		require.Equal(t, want, fmt.Sprintf("%d %s", status, strings.TrimSpace(body)), path)
	}
}

func TestOffsetsOutsideOfALogBeginAtItsNearestEnd(t *testing.T) {
	s := open(t)
	s.create("t", 1)
	s.produce(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"})
	_, err := kadm.NewClient(s.client).DeleteRecords(t.Context(), kadm.Offsets{"t": {0: {Topic: "t", At: 1}}})
	require.NoError(t, err)
	require.Equal(t, []string{"0:1", "0:2"}, s.all("/api/v1/topics/t/messages?from=0"))
	require.Equal(t, []string{"0:2", "0:1"}, s.all("/api/v1/topics/t/messages?from=newest&limit=1"))
	require.Empty(t, s.all("/api/v1/topics/t/messages?from=99"))
	require.Equal(t, []string{"0:2"}, s.all("/api/v1/topics/t/messages?from=-1"))
	require.Equal(t, []string{"0:1", "0:2"}, s.all("/api/v1/topics/t/messages?from=-99"))
	require.Empty(t, s.all("/api/v1/topics/t/messages?from=2999-01-01T00:00:00Z"))
}

func TestNamesAndRecordsStayWhatTheyAre(t *testing.T) {
	s := open(t)
	s.create("t", 1)
	const evil = `</script><img src=x onerror=alert(1)>`
	s.produce(&kgo.Record{Topic: "t", Key: []byte(evil), Value: []byte(evil), Headers: []kgo.RecordHeader{{Key: evil, Value: []byte(evil)}}})
	var page messages
	s.read("/api/v1/topics/t/messages", &page)
	require.Equal(t, evil, *page.Records[0].Key.Text)
	require.Equal(t, evil, page.Records[0].Headers[0].Name)
	for _, group := range []string{evil, "a/../t", "a//b", "%2e%2e/?x=1#y", "größe"} {
		offsets := kadm.Offsets{}
		offsets.AddOffset("t", 0, 1, -1)
		require.NoError(t, kadm.NewClient(s.client).CommitAllOffsets(t.Context(), group, offsets))
		var g struct{ Name string }
		s.read("/api/v1/groups/"+url.PathEscape(group), &g)
		require.Equal(t, group, g.Name)
	}
}
