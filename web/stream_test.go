package web_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/testtier"
)

// openEventStream opens a server-sent event stream. next returns the next event, or empty strings
// at the end of the stream.
func (s *testConsole) openEventStream(path string, cookies ...string) (next func() (name, data string)) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), 2*time.Minute)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+path, nil)
	require.NoError(s, err)
	req.Header["Cookie"] = cookies
	resp, err := http.DefaultClient.Do(req)
	require.NoError(s, err)
	s.Cleanup(func() { cancel(); _ = resp.Body.Close() })
	require.Equal(s, http.StatusOK, resp.StatusCode, path)
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, 1<<24)
	return func() (name, data string) {
		for lines.Scan() {
			switch field, text, _ := strings.Cut(lines.Text(), ": "); field {
			case "event":
				name = text
			case "data":
				return name, text
			}
		}
		return "", ""
	}
}

func TestSearchMatchesKeysValuesAndHeaders(t *testing.T) {
	s := startConsole(t)
	s.createTopic("t", 2)
	var records []*kgo.Record
	for i := range 5000 {
		r := &kgo.Record{Topic: "t", Partition: int32(i % 2), Value: fmt.Appendf(nil, "v%d.", i)}
		switch i {
		case 2000:
			r.Key = []byte("a needle")
		case 3001:
			r.Value = []byte("needles")
		case 4000:
			r.Headers = []kgo.RecordHeader{{Key: "h", Value: []byte("needle")}}
		}
		records = append(records, r)
	}
	s.produce(records...)
	// run executes a search to completion and returns the matches and the resume cursor.
	run := func(path string) (ids []string, next string) {
		event := s.openEventStream("/api/v1/topics/t/search?" + path)
		for {
			name, data := event()
			switch name {
			case "records":
				var found []recordJSON
				require.NoError(t, json.Unmarshal([]byte(data), &found))
				for _, m := range found {
					ids = append(ids, m.id())
				}
			case "progress":
				var p struct {
					Searched, Total int64
					Done            bool
					Next            string
				}
				require.NoError(t, json.Unmarshal([]byte(data), &p))
				require.LessOrEqual(t, p.Searched, p.Total)
				if p.Done {
					name, _ = event()
					require.Empty(t, name, "the stream must end after the final progress event")
					return ids, p.Next
				}
			default:
				require.Fail(t, "unexpected event", "%s %s", name, data)
			}
		}
	}
	ids, next := run("q=needle")
	require.Equal(t, []string{"0:1000", "0:2000", "1:1500"}, ids)
	require.Empty(t, next)
	ids, next = run("q=needle&limit=2")
	require.Equal(t, []string{"0:1000", "0:2000"}, ids)
	ids, _ = run("q=needle&limit=2&cursor=" + next)
	require.Equal(t, []string{"1:1500"}, ids)
	status, body := s.get("/api/v1/topics/t/search")
	require.Equal(t, `400 {"error":"missing query parameter q (the search text)"}`, fmt.Sprintf("%d %s", status, strings.TrimSpace(body)))
}

func TestLiveTailReportsSkippedOffsets(t *testing.T) {
	s := startConsole(t)
	s.createTopic("t", 2)
	s.produce(&kgo.Record{Topic: "t", Value: []byte("old")})
	event := s.openEventStream("/api/v1/topics/t/tail")
	_, data := event()
	require.Equal(t, "[]", data, "the stream must start with an empty records event")
	const all = 5000
	var records []*kgo.Record
	for i := range all {
		records = append(records, &kgo.Record{Topic: "t", Partition: int32(i % 2)})
	}
	s.produce(records...)
	last := map[int32]int64{}
	for seen := int64(0); seen < all; {
		switch name, data := event(); name {
		case "skipped":
			var skipped struct{ Offsets int64 }
			require.NoError(t, json.Unmarshal([]byte(data), &skipped))
			seen += skipped.Offsets
		case "records":
			var found []recordJSON
			require.NoError(t, json.Unmarshal([]byte(data), &found))
			for _, m := range found {
				require.Greater(t, m.Offset, last[m.Partition]-1)
				last[m.Partition] = m.Offset + 1
			}
			seen += int64(len(found))
			require.LessOrEqual(t, seen, int64(all))
		default:
			require.Fail(t, "unexpected event", "%s %s", name, data)
		}
	}
	require.Equal(t, map[int32]int64{0: all/2 + 1, 1: all / 2}, last, "the newest records must be delivered")

	s.openEventStream("/api/v1/topics/t/tail")
	status, body := s.get("/api/v1/topics/t/tail")
	require.Equal(t, http.StatusServiceUnavailable, status, body)
}

func TestLiveTailFailsWhenTopicIsDeleted(t *testing.T) {
	testtier.Slow(t)
	t.Parallel() // The tail retries for several seconds before it fails.
	s := startConsole(t)
	s.createTopic("t", 1)
	event := s.openEventStream("/api/v1/topics/t/tail")
	_, data := event()
	require.Equal(t, "[]", data, "the stream must start with an empty records event")
	_, err := kadm.NewClient(s.client).DeleteTopic(t.Context(), "t")
	require.NoError(t, err)
	name, data := event()
	require.Equal(t, `problem "topic \"t\" does not exist"`, name+" "+data)
}

func TestSearchCompletesWhenThrottledByQuota(t *testing.T) {
	t.Parallel()
	s := startConsole(t, "quota.window.num=2", "quota.window.size.seconds=1")
	s.createTopic("t", 1)
	random := rand.NewChaCha8([32]byte{})
	for range 4 {
		large := make([]byte, 900000)
		_, _ = random.Read(large)
		s.produce(&kgo.Record{Topic: "t", Value: large})
	}
	s.produce(&kgo.Record{Topic: "t", Value: []byte("a needle")})
	require.Contains(t, s.request(http.MethodPost, "/api/v1/quotas", `{"entity":{"client-id":"minikafka-console"},"limits":{"consumer_byte_rate":2000000}}`), "200 ")
	resp := s.request(http.MethodGet, "/api/v1/topics/t/search?q=a+needle", "")
	require.Contains(t, resp, `"text":"a needle"`)
	require.NotContains(t, resp, "event: problem")
}
