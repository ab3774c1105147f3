package web

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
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
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
	"minikafka/internal/testtier"
	"minikafka/protocol"
)

// newTestBatch wraps encoded records in a batch header. It does not set the CRC.
func newTestBatch(codec int16, count int32, records []byte) protocol.Batch {
	length := int32(protocol.BatchHeaderSize - protocol.LogOverhead + len(records))
	return (&kmsg.RecordBatch{Length: length, Magic: 2, Attributes: codec, NumRecords: count, Records: records}).AppendTo(nil)
}

// encodeRecordOfSize returns a record whose encoding is size bytes long, and the record's value.
func encodeRecordOfSize(size int) (encoded, value []byte) {
	if size == 0 {
		return nil, nil
	}
	const oneByteFields = 5 // Attributes, timestamp delta, offset delta, key length, header count.
	varintLen := func(n int) int { return len(binary.AppendVarint(nil, int64(n))) }
	length := size - varintLen(size-oneByteFields)
	value = bytes.Repeat([]byte("a"), length-oneByteFields-varintLen(length))
	return (&kmsg.Record{Length: int32(length), Value: value}).AppendTo(nil), value
}

func TestBatchesAreDecompressedUpToALimit(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	for codec, option := range map[int16]kgo.CompressionCodec{
		1: kgo.GzipCompression(), 2: kgo.SnappyCompression(), 3: kgo.Lz4Compression(), 4: kgo.ZstdCompression(),
	} {
		c, err := kgo.DefaultCompressor(option)
		require.NoError(t, err)
		for _, size := range []int{0, 100, maxBatchBytes, maxBatchBytes + 1, 8 * maxBatchBytes} {
			encoded, text := encodeRecordOfSize(size)
			require.Len(t, encoded, size)
			small, _ := c.Compress(new(bytes.Buffer), encoded)
			var got []byte
			err := eachRecord(newTestBatch(codec, int32(min(size, 1)), small), func(r *protocol.Record) bool { got = bytes.Clone(r.Value); return true })
			if size > maxBatchBytes {
				require.ErrorIs(t, err, errLargeBatch, "codec %d, %d bytes", codec, size)
				continue
			}
			require.NoError(t, err, "codec %d, %d bytes", codec, size)
			require.True(t, bytes.Equal(text, got), "codec %d, %d bytes", codec, size)
		}
	}
}

func FuzzBatchesOfStrangersAreReadOrRefused(f *testing.F) {
	f.Add(make([]byte, protocol.BatchHeaderSize))
	f.Fuzz(func(_ *testing.T, b []byte) {
		_ = eachBatch(b, func(batch protocol.Batch) bool {
			return eachRecord(batch, func(r *protocol.Record) bool { return newRecord(0, batch, r, 10) != nil }) == nil
		})
	})
}

func TestContentIsTextWhereverItCanBe(t *testing.T) {
	text := func(s string) *string { return &s }
	for _, c := range []struct {
		in    []byte
		limit int
		want  *content
	}{
		{nil, 9, nil},
		{[]byte{}, 9, &content{Size: 0, Text: text("")}},
		{[]byte("größe"), 9, &content{Size: 7, Text: text("größe")}},
		{[]byte("größe"), 3, &content{Size: 7, Text: text("gr")}}, // not half of ö
		{[]byte("größe"), 4, &content{Size: 7, Text: text("grö")}},
		{[]byte{0xff, 0xfe, 1}, 2, &content{Size: 3, Base64: []byte{0xff, 0xfe}}},
		{[]byte{0, 0, 0, 7}, 9, &content{Size: 4, Base64: []byte{0, 0, 0, 7}}}, // a number
	} {
		require.Equal(t, c.want, newContent(c.in, c.limit), "%q", c.in)
	}
}

func TestClientIsClosedWhenNobodyLooksAnyMore(t *testing.T) {
	b := brokertest.Start(t)
	c := New(Options{Broker: func() string { return b.Addr }})
	t.Cleanup(c.Close)
	require.Nil(t, c.anybody.client, "nobody has looked yet")
	c.anybody.idle = time.Millisecond
	w := httptest.NewRecorder()
	c.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/api/v1/cluster", nil))
	require.Equal(t, http.StatusOK, w.Code, w.Body)
	require.Eventually(t, func() bool {
		c.anybody.mu.Lock()
		defer c.anybody.mu.Unlock()
		return c.anybody.client == nil
	}, 10*time.Second, time.Millisecond)
}

// shape is a JSON value with each simple value replaced by its type, and each list by its first element.
func shape(v any) any {
	switch v := v.(type) {
	case map[string]any:
		all := map[string]any{}
		for name, field := range v {
			all[name] = shape(field)
		}
		return all
	case []any:
		if len(v) == 0 {
			return "list"
		}
		return []any{shape(v[0])}
	case string:
		return "text"
	case float64:
		return "number"
	}
	return v
}

// The curl lines of docs/guides/console.md are sent to a broker that has what they ask for: the answers look as they do there.
func TestDocumentedRequestsAnswerAsDocumented(t *testing.T) {
	doc, err := os.ReadFile("../docs/guides/console.md")
	require.NoError(t, err)
	b := brokertest.Start(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.ClientID("billing-1"))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	retention := "3600000"
	_, err = kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": &retention}, "orders")
	require.NoError(t, err)
	record := &kgo.Record{Topic: "orders", Key: []byte("42"), Value: []byte(`{"item":"tea"}`), Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte("7f")}}}
	require.NoError(t, client.ProduceSync(t.Context(), record).FirstErr())
	require.NoError(t, client.PollFetches(t.Context()).Err())
	require.NoError(t, client.CommitUncommittedOffsets(t.Context()))
	payments, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.TransactionalID("payments-3"))
	require.NoError(t, err)
	t.Cleanup(payments.Close)
	require.NoError(t, payments.BeginTransaction())
	require.NoError(t, payments.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	console := New(Options{Broker: func() string { return b.Addr }, Change: func(*http.Request) error { return nil },
		Connections: func() []Connection { return []Connection{{Client: "billing-1"}} }})
	t.Cleanup(console.Close)
	for _, change := range regexp.MustCompile("(?m)^\\| `POST /api/v1/(users|acls|quotas)` \\| `([^`]*)`").FindAllStringSubmatch(string(doc), -1) {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/api/v1/"+change[1], strings.NewReader(change[2]))
		r.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		console.ServeHTTP(w, r)
		require.Equal(t, http.StatusOK, w.Code, "%s: %s", change[0], w.Body)
	}

	asked := map[string]bool{}
	for _, example := range regexp.MustCompile(`(?m)^\$ curl -s '?http://127.0.0.1:8080([^' \n]*)'?\n(.*)$`).FindAllStringSubmatch(string(doc), -1) {
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, example[1], nil)
		_, pattern := console.mux.Handler(r)
		asked[pattern] = true
		console.ServeHTTP(w, r)
		body, err := io.ReadAll(w.Result().Body)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, w.Code, "%s: %s", example[1], body)
		var got, want any
		require.NoError(t, json.Unmarshal(body, &got))
		require.NoError(t, json.Unmarshal([]byte(example[2]), &want), example[1])
		require.Equal(t, shape(want), shape(got), "%s answers\n%s", example[1], strings.TrimSpace(string(body)))
	}
	w := httptest.NewRecorder()
	console.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/api/v1/topics/orders/search?q=tea", nil))
	require.Contains(t, string(doc), "/api/v1/topics/orders/search?q=tea")
	events := regexp.MustCompile(`(?m)^event: .*$`)
	require.Equal(t, []string{"event: records", "event: progress"}, events.FindAllString(w.Body.String(), -1))
	require.Equal(t, events.FindAllString(string(doc), -1), events.FindAllString(w.Body.String(), -1))
	w = httptest.NewRecorder()
	require.Contains(t, string(doc), "/api/v1/topics/orders/export?q=tea'")
	console.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/api/v1/topics/orders/export?q=tea", nil))
	require.Equal(t, 1, strings.Count(w.Body.String(), "\n"), w.Body)
	require.Equal(t, "attachment; filename=orders.jsonl", w.Result().Header.Get("Content-Disposition"))
	for pattern := range console.routes() {
		require.True(t, asked[pattern], "docs/guides/console.md has no example of %s", pattern)
	}
}

// This needs no Node.js. That the sources give just these files is for `make web-check` to say.
func TestBuiltPagesAreFromTheseSources(t *testing.T) {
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
			case d.IsDir() || filepath.Ext(path) == ".mjs":
				return nil
			}
			file, err := os.ReadFile(path)
			fmt.Fprintf(&got, "%x  %s\n", sha256.Sum256(file), filepath.ToSlash(path))
			return err
		}))
	}
	lines := func(s string) []string { return slices.Sorted(strings.Lines(s)) }
	require.Equal(t, lines(string(sums)), lines(got.String()), "web/ui or web/dist has changed: make web")
}

func TestRecordsThatClaimManyHeadersTakeNoRoomForThem(t *testing.T) {
	records := make([]byte, maxBatchBytes)
	n := binary.PutVarint(records, int64(len(records)-4)) // 4: the length itself
	at := n + 5                                           // attributes, time, offset, key and value
	binary.PutVarint(records[at:], int64(len(records)-at-4)/2)
	batch := newTestBatch(0, 1, records)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	var shown *record
	require.NoError(t, eachRecord(batch, func(r *protocol.Record) bool { shown = newRecord(0, batch, r, 100); return true }))
	runtime.ReadMemStats(&after)
	require.Len(t, shown.Headers, maxHeaders)
	require.Greater(t, shown.Skipped, 8<<20-100)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<20))
}

func TestSessionsAreBoundedAndEnd(t *testing.T) {
	c := New(Options{Login: &Login{}})
	t.Cleanup(c.Close)
	from := func(id string) *http.Request {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost:8080/", nil)
		r.AddCookie(&http.Cookie{Name: "minikafka8080", Value: id})
		return r
	}
	begin := func(user string) string {
		return c.beginSession(user, &access{newClient: func() (*kgo.Client, error) { return kgo.NewClient() }})
	}
	first, second := begin("first"), begin("second")
	require.NotNil(t, c.session(from(first)), "it is used later than the second")
	way := c.sessions.all[second].access
	for i := range sessionsAtOnce - 1 {
		begin(fmt.Sprint(i))
	}
	require.Len(t, c.sessions.all, sessionsAtOnce)
	require.NotNil(t, c.session(from(first)))
	require.Nil(t, c.session(from(second)))
	_, _, err := way.connect()
	require.Error(t, err, "its password is of no use any more")

	c.sessions.all[first].began = time.Now().Add(-sessionTime)
	c.session(from(first)) // sees that it is over
	require.Eventually(t, func() bool { return c.session(from(first)) == nil }, 10*time.Second, time.Millisecond)
}

func TestAUserEndsNobodyElsesSession(t *testing.T) {
	c := New(Options{Login: &Login{}})
	t.Cleanup(c.Close)
	begin := func(user string) string {
		return c.beginSession(user, &access{newClient: func() (*kgo.Client, error) { return kgo.NewClient() }})
	}
	alice, first := begin("alice"), begin("mallory")
	for range 2 * sessionsAtOnce {
		begin("mallory")
	}
	require.Contains(t, c.sessions.all, alice)
	require.NotContains(t, c.sessions.all, first)
	require.Len(t, c.sessions.all, 1+sessionsOfUser)
}

// logInFrom is a request that waits a short time.
func logInFrom(ctx context.Context, c *Console, remote, forwarded string) int {
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/api/v1/session", strings.NewReader(`{"user":"alice","password":"x"}`))
	r.Header.Set("Content-Type", "application/json")
	if r.RemoteAddr = remote; forwarded != "" {
		r.Header.Set("X-Forwarded-For", forwarded)
	}
	w := httptest.NewRecorder()
	c.ServeHTTP(w, r)
	return w.Code
}

func TestWhoHangsUpStillWaitsForTheAnswerToAWrongPassword(t *testing.T) {
	b := brokertest.Start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "connection.failed.authentication.delay.ms=50", "listener.name.sasl_plaintext.plain.sasl.jaas.config="+
			`org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="n" user_node="n";`)
	ctx, hangUp := context.WithCancel(t.Context())
	var tried atomic.Int32
	c := New(Options{Login: &Login{Mechanisms: []string{"SCRAM-SHA-256", "PLAIN"}, Broker: func() string { return b.Addr }, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			tried.Add(1)
		}
		hangUp()
		return nc, err
	}}})
	t.Cleanup(c.Close)
	require.Equal(t, http.StatusUnauthorized, logInFrom(ctx, c, "192.0.2.1:1", ""))
	require.EqualValues(t, 2, tried.Load(), "he has the place until each mechanism has said no")
}

func TestOneAddressDoesNotKeepOthersFromLoggingIn(t *testing.T) {
	const wait, refused = http.StatusServiceUnavailable, http.StatusTooManyRequests
	for _, from := range []struct {
		what      string
		remote    string
		forwarded []string
		want      []int
	}{
		{"one machine", "192.0.2.1:%d", []string{"", "", ""}, []int{refused, wait, wait}},
		{"several behind a proxy", "127.0.0.1:%d", []string{"192.0.2.1", "192.0.2.2", "192.0.2.3"}, []int{wait, wait, wait}},
		{"one behind a proxy, which says that it is one itself", "127.0.0.1:%d", []string{"1.1.1.1, 192.0.2.1", "2.2.2.2, 192.0.2.1", "192.0.2.1"}, []int{refused, wait, wait}},
	} {
		c := New(Options{Login: &Login{}})
		for range loginsAtOnce {
			c.trying <- struct{}{} // all places are taken
		}
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		answers := make(chan int)
		for i, forwarded := range from.forwarded {
			go func() { answers <- logInFrom(ctx, c, fmt.Sprintf(from.remote, i), forwarded) }()
		}
		var got []int
		for range from.forwarded {
			got = append(got, <-answers)
		}
		slices.Sort(got)
		require.Equal(t, from.want, got, from.what)
		cancel()
		c.Close()
	}
}

func TestASessionThatIsUsedIsNotIdle(t *testing.T) {
	c := New(Options{Login: &Login{}})
	t.Cleanup(c.Close)
	way := &access{idle: idleTime, newClient: func() (*kgo.Client, error) { return kgo.NewClient() }}
	id := c.beginSession("alice", way)
	lives := func() bool {
		c.sessions.mu.Lock()
		defer c.sessions.mu.Unlock()
		return c.sessions.all[id] != nil
	}
	_, done, err := way.connect() // a long export
	require.NoError(t, err)
	c.sessions.all[id].forget.Reset(0)
	require.Never(t, func() bool { return !lives() }, 100*time.Millisecond, 10*time.Millisecond)
	done()
	c.sessions.all[id].forget.Reset(0)
	require.Eventually(t, func() bool { return !lives() }, 10*time.Second, time.Millisecond)
}
