package web_test

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/brokertest"
	"minikafka/internal/testtier"
)

// line is a record of an export, with its fields as strings of the same bytes; nil: null.
type line struct {
	Partition  int32
	Offset     int64
	Time       time.Time
	Key, Value *string
	Headers    []struct {
		Name  string
		Value *string
	}
	Base64 bool
}

func (s *site) lines(path string) (all []line) {
	s.Helper()
	status, body := s.get(path)
	require.Equal(s, http.StatusOK, status, "%s: %s", path, body)
	for text := range strings.Lines(body) {
		var l line
		require.NoError(s, json.Unmarshal([]byte(text), &l), text)
		fields := []*string{l.Key, l.Value}
		for _, h := range l.Headers {
			fields = append(fields, h.Value)
		}
		for _, f := range fields {
			if f != nil && l.Base64 {
				b, err := base64.StdEncoding.DecodeString(*f)
				require.NoError(s, err)
				*f = string(b)
			}
		}
		all = append(all, l)
	}
	return all
}

// some is a field of a record: none, empty, text with all that JSON escapes, or bytes.
func some(random *rand.Rand) []byte {
	switch random.IntN(5) {
	case 0:
		return nil
	case 1:
		return []byte{}
	case 2:
		return []byte(strings.Repeat("größe \x01\"<\\\n\u2028€", random.IntN(9000))) // longer than a piece
	}
	b := make([]byte, random.IntN(300))
	for i := range b {
		b[i] = byte(random.IntN(256))
	}
	return b
}

func TestAnExportIsTheSameBytes(t *testing.T) {
	s := open(t)
	s.create("t", 2, forEver)
	random := rand.New(rand.NewPCG(1, 2))
	sent := map[int32][]*kgo.Record{}
	for i := range 300 {
		p := int32(random.IntN(2))
		r := &kgo.Record{Topic: "t", Partition: p, Timestamp: time.UnixMilli(int64(1e12) + int64(i)), Key: some(random), Value: some(random)}
		for range random.IntN(3) * random.IntN(60) { // more than a page shows
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: "h", Value: some(random)[:0:0]})
		}
		if len(r.Headers) > 0 {
			r.Headers[len(r.Headers)-1].Value = some(random)
		}
		sent[p] = append(sent[p], r)
		s.produce(r)
	}
	text := func(b []byte) *string {
		if b == nil {
			return nil
		}
		t := string(b)
		return &t
	}
	all := s.lines("/api/v1/topics/t/export")
	require.Len(t, all, 300)
	for i, l := range all {
		r := append(sent[0], sent[1]...)[i]
		require.Equal(t, fmt.Sprint(r.Partition, r.Offset), fmt.Sprint(l.Partition, l.Offset))
		require.True(t, r.Timestamp.Equal(l.Time))
		require.Equal(t, text(r.Key), l.Key)
		require.Equal(t, text(r.Value), l.Value)
		require.Len(t, l.Headers, len(r.Headers))
		for j, h := range r.Headers {
			require.Equal(t, text(h.Value), l.Headers[j].Value)
		}
		if i%20 == 0 {
			path := fmt.Sprintf("/api/v1/topics/t/export?partition=%d&from=%d&to=%d&format=", r.Partition, r.Offset, r.Offset+1)
			_, key := s.get(path + "keys")
			_, value := s.get(path + "values")
			require.Equal(t, string(r.Key)+"\n"+string(r.Value), key+"\n"+value, "one record alone is its bytes")
		}
	}
}

func TestAnExportHasTheRangeThatWasAskedFor(t *testing.T) {
	s := open(t)
	s.create("t", 2, forEver)
	for i := range 10 {
		s.produce(&kgo.Record{Topic: "t", Partition: int32(i % 2), Key: []byte("k"), Value: fmt.Appendf(nil, "v%d", i), Timestamp: time.UnixMilli(int64(1e12 + i*1000))})
	}
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		p := s.connect(kgo.TransactionalID("x"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		require.NoError(t, p.BeginTransaction())
		require.NoError(t, p.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: fmt.Appendf(nil, "%v", end)}).FirstErr())
		require.NoError(t, p.EndTransaction(t.Context(), end))
	}
	for query, want := range map[string]string{
		"":                              "v0 v2 v4 v6 v8 true v1 v3 v5 v7 v9",
		"&uncommitted=true&partition=0": "v0 v2 v4 v6 v8 false true",
		"&limit=7":                      "v0 v2 v4 v6 v8 true v1",
		"&partition=1&from=1&to=3":      "v3 v5",
		"&partition=1&from=-2":          "v7 v9",
		"&from=2001-09-09T01:46:46Z&to=2001-09-09T01:46:48Z": "v6 v7",
		"&from=99":              "",
		"&q=9":                  "v9",
		"&q=v&cursor=newer-1:4": "v9",
	} {
		status, body := s.get("/api/v1/topics/t/export?format=values" + query)
		require.Equal(t, http.StatusOK, status, query)
		require.Equal(t, want, strings.ReplaceAll(body, "\n", " "), query)
	}
	for _, query := range []string{"from=newest", "format=csv", "limit=0", "to=noon", "partition=2"} {
		status, body := s.get("/api/v1/topics/t/export?" + query)
		require.Contains(t, []int{http.StatusBadRequest, http.StatusNotFound}, status, "%s: %s", query, body)
	}
}

func TestAnExportThatBreaksOffIsNotTakenForTheWhole(t *testing.T) {
	s := open(t, "message.max.bytes=30000000")
	s.create("t", 1)
	large := s.connect(kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(28<<20))
	s.produce(&kgo.Record{Topic: "t", Value: make([]byte, 100000)})
	require.NoError(t, large.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, 17<<20)}).FirstErr())
	s.produce(&kgo.Record{Topic: "t", Value: []byte("behind")})
	get := func(query string) (int, string, error) {
		resp, err := http.Get(s.url + "/api/v1/topics/t/export?" + query)
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		body, err := io.ReadAll(resp.Body)
		return resp.StatusCode, string(body), err
	}
	const reason = `{"error":"t-0 from offset 1: its records take more than 16 MiB when they are decompressed: read them with a consumer"}` + "\n"
	_, body, err := get("")
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.Equal(t, reason, body[strings.IndexByte(body, '\n')+1:])
	_, _, err = get("format=values")
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	status, body, err := get("from=1")
	require.NoError(t, err)
	require.Equal(t, fmt.Sprint(http.StatusBadGateway, reason), fmt.Sprint(status, body), "nothing was sent before")
	_, body, err = get("from=2&format=values")
	require.NoError(t, err)
	require.Equal(t, "behind", body)
}

func TestAnExportGoesOnWhenALeaderMoves(t *testing.T) {
	b := brokertest.Start(t, "minikafka.http.faults=true", "minikafka.http.listeners=127.0.0.1:0")
	s := over(t, b.Addr)
	s.create("t", 1)
	s.produce(&kgo.Record{Topic: "t", Value: []byte("tea")})
	resp, err := http.Post("http://"+b.HTTPAddress()+"/faults", "application/json", strings.NewReader(`{"api":"Fetch","error":"NOT_LEADER_OR_FOLLOWER","times":1}`))
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.Equal(t, http.StatusCreated, resp.StatusCode)
	began := time.Now()
	require.Len(t, s.lines("/api/v1/topics/t/export"), 1)
	require.Greater(t, time.Since(began), 400*time.Millisecond, "it has met the fault, and waited")
}

func TestALargeRecordTakesLittleMemoryAsALine(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	control := []byte(strings.Repeat("\x01", 16<<20))
	r := admin.Record{Value: control, Headers: func(func(_, _ []byte) bool) {}}
	before := heapInUse()
	var out heapPeak
	require.NoError(t, r.WriteJSON(bufio.NewWriter(&out)))
	require.Less(t, out.most, before+16<<20, "the line has 96 MB")
	runtime.KeepAlive(control)
}

// heapPeak takes what is written, and notes how much memory is in use meanwhile.
type heapPeak struct {
	writes int
	most   int64
}

func (p *heapPeak) Write(b []byte) (int, error) {
	if p.writes%1000 == 0 {
		p.most = max(p.most, heapInUse())
	}
	p.writes++
	return len(b), nil
}

func heapInUse() int64 {
	var now runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&now)
	return int64(now.HeapAlloc)
}

func TestTheLastLineOfAnExportSaysWhyItBreaksOff(t *testing.T) {
	s := open(t, "message.max.bytes=30000000")
	s.create("t", 1)
	s.produce(&kgo.Record{Topic: "t", Value: []byte(strings.Repeat("a", 64<<10))}) // its line is a little longer than what is sent at once
	large := s.connect(kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(28<<20))
	require.NoError(t, large.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, 17<<20)}).FirstErr())
	resp, err := http.Get(s.url + "/api/v1/topics/t/export")
	require.NoError(t, err)
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.Contains(t, string(body), "\n"+`{"error":"t-0 from offset 1:`)
}

func TestWhoTakesHisExportSlowlyHoldsUpNobodyElse(t *testing.T) {
	s := open(t)
	s.create("t", 1)
	s.produce(&kgo.Record{Topic: "t", Value: []byte("tea")})
	for range 6 { // a line of 5 MB each: more than the sockets take
		s.produce(&kgo.Record{Topic: "t", Value: make([]byte, 900000)})
	}
	resp, err := http.Get(s.url + "/api/v1/topics/t/export")
	require.NoError(t, err)
	defer func() { _ = resp.Body.Close() }()
	require.Equal(t, http.StatusOK, resp.StatusCode)
	require.Equal(t, "no", resp.Header.Get("X-Accel-Buffering"), "nginx would take all of it")
	const export, search = "/api/v1/topics/t/export?format=values&limit=1", "/api/v1/topics/t/search?q=tea&limit=1"
	require.Contains(t, s.change(http.MethodGet, export, ""), "503 ", "he has one already")
	require.Contains(t, s.change(http.MethodGet, search, ""), `"text":"tea"`)
	require.Equal(t, "200 tea", s.change(http.MethodGet, export, "", "X-Forwarded-For", "192.0.2.1"))
}
