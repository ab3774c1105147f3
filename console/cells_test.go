package console_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

type cellsJSON struct {
	Columns []string
	Records []struct {
		Partition   int32
		Offset      int64
		Transaction string
		Cells       []struct {
			Text        *string
			IsTruncated bool
		}
		Paths []string
		Error string
	}
}

func TestCellsAreReadForScatteredRecords(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	s.createTopic("t", 2)
	var records []*kgo.Record
	for i := range 6000 {
		value := fmt.Appendf(nil, `{"n":%d}`, i)
		records = append(records, &kgo.Record{Topic: "t", Partition: int32(i % 2), Value: value})
	}
	s.produce(records...)
	var got cellsJSON
	s.getJSON("/api/v1/topics/t/cells?at=1:2999,0:5,0:2500,1:0,0:6,0:3000,0:5&select=n", &got)
	var cells []string
	for _, r := range got.Records {
		cells = append(cells, fmt.Sprintf("%d:%d=%s", r.Partition, r.Offset, *r.Cells[0].Text))
	}
	require.ElementsMatch(t, []string{"0:5=10", "0:6=12", "0:2500=5000", "1:0=1", "1:2999=5999"}, cells)

	for _, query := range []string{
		"select=n", "at=2:0", "at=0:-1", "at=0", "at=0:0&select=n[", "at=0:0" + strings.Repeat(",0:1", 200),
	} {
		status, body := s.get("/api/v1/topics/t/cells?" + query)
		require.Equal(t, http.StatusBadRequest, status, body)
	}
}

func TestCellsOfListedPathsHoldTheirValues(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	s.createTopic("t", 1)
	long := strings.Repeat("€", 2000)
	value := `{"long":"` + long + `","http.status":200,"a,b":{"id":9007199254740993},"none":null}`
	s.produce(&kgo.Record{Topic: "t", Value: []byte(value)})
	var listed, got cellsJSON
	s.getJSON("/api/v1/topics/t/cells?at=0:0&paths=true", &listed)
	paths := listed.Records[0].Paths
	s.getJSON("/api/v1/topics/t/cells?at=0:0&select="+url.QueryEscape(strings.Join(paths, ",")), &got)
	require.Equal(t, paths, got.Columns)
	cells := got.Records[0].Cells
	require.Len(t, cells, 4)
	require.True(t, cells[0].IsTruncated)
	require.True(t, strings.HasPrefix(long, *cells[0].Text))
	require.Equal(t, []string{"200", "9007199254740993"}, []string{*cells[1].Text, *cells[2].Text})
	require.Nil(t, cells[3].Text)
}

func TestCellsMarkInvalidUTF8(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	s.createTopic("t", 1)
	s.produce(&kgo.Record{Topic: "t", Value: []byte("{\"name\":\"caf\xe9 noir\"}")})
	var got cellsJSON
	s.getJSON("/api/v1/topics/t/cells?at=0:0&select=name", &got)
	require.Equal(t, "caf\uFFFD noir", *got.Records[0].Cells[0].Text)
}

func TestCellsReportWhatWasNotDecoded(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	s.createTopic("t", 1)
	s.produce(&kgo.Record{Topic: "t", Key: []byte{0xff}, Value: []byte{0xff}})
	const choice = `{"files":[{"name":"a.proto","text":"syntax = \"proto3\"; message A { int32 a = 1; }"}]}`
	for _, c := range []struct {
		field, query string
		hasError     bool
	}{
		{"value", "select=a", true},
		{"value", "select=@key&paths=true", true},
		{"value", "select=@key", false},
		{"key", "select=@key", true},
		{"key", "paths=true", false},
	} {
		response := s.send("POST topics/t/cells/protobuf?at=0:0&"+c.query, `{"`+c.field+`":`+choice+`}`)
		require.Regexp(t, "^200 ", response)
		require.Equal(t, c.hasError, strings.Contains(response, `"error"`), "%v: %s", c, response)
	}
}

// produceOversizedBatch writes a small batch that decompresses to more than the console reads.
func (s *testConsole) produceOversizedBatch(topic string) {
	s.Helper()
	client := s.newKafkaClient(kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(28<<20))
	record := &kgo.Record{Topic: topic, Value: make([]byte, 17<<20)}
	require.NoError(s, client.ProduceSync(s.Context(), record).FirstErr())
}

func TestCellsReportUnreadableBatch(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	s.createTopic("t", 1)
	s.produceOversizedBatch("t")
	s.produce(&kgo.Record{Topic: "t", Value: []byte("behind")})
	response := s.send("GET topics/t/cells?at=0:0,0:1&select=@value", "")
	require.Regexp(t, `^200 .*"text":"behind"`, response)
	require.Contains(t, response, "failed to read some records of t-0: decompressed batch exceeds 16 MiB")
}

func TestCellsLimitSearchForMarkers(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	s.createTopic("t", 1)
	s.beginTransaction(s.newKafkaClient(kgo.TransactionalID("slow")), "t")
	long := s.newKafkaClient(kgo.TransactionalID("long"))
	s.beginTransaction(long, "t")
	for range 20 {
		s.produce(&kgo.Record{Topic: "t", Value: make([]byte, 900_000)})
	}
	last := &kgo.Record{Topic: "t"}
	require.NoError(t, long.ProduceSync(t.Context(), last).FirstErr())
	require.NoError(t, long.EndTransaction(t.Context(), kgo.TryAbort))
	s.beginTransaction(long, "t") // It waits for the previous marker.
	for offset, want := range map[int64]string{1: "open", last.Offset: "aborted"} {
		var got cellsJSON
		s.getJSON(fmt.Sprint("/api/v1/topics/t/cells?at=0:", offset), &got)
		require.Equal(t, want, got.Records[0].Transaction, offset)
	}
}

func TestCellsTellOutcomeOfTransactionsBehindOpenOne(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	s.createTopic("t", 1)
	begin := func(client *kgo.Client) string {
		record := &kgo.Record{Topic: "t"}
		require.NoError(t, client.BeginTransaction())
		require.NoError(t, client.ProduceSync(t.Context(), record).FirstErr())
		return fmt.Sprint("0:", record.Offset)
	}
	at := []string{begin(s.newKafkaClient(kgo.TransactionalID("slow")))}
	fast := s.newKafkaClient(kgo.TransactionalID("fast"))
	for _, outcome := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		at = append(at, begin(fast))
		require.NoError(t, fast.EndTransaction(t.Context(), outcome))
	}
	at = append(at, begin(fast))
	var got cellsJSON
	s.getJSON("/api/v1/topics/t/cells?at="+strings.Join(at, ","), &got)
	var states []string
	for _, r := range got.Records {
		states = append(states, r.Transaction)
	}
	require.Equal(t, []string{"open", "aborted", "committed", "open"}, states)
}

func TestLiveTailEndsAtEndCursor(t *testing.T) {
	t.Parallel()
	s := startConsole(t)
	s.createTopic("t", 2)
	s.produce(&kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"})
	s.produce(&kgo.Record{Topic: "t", Partition: 1})
	for end, want := range map[string]int{"newer-0:2": 1, "newer-0:2,1:1": 2, "newer-0:0": 0, "newest": 3} {
		status, body := s.get("/api/v1/topics/t/tail?cursor=newer-0:1&endCursor=" + end)
		require.Equal(t, http.StatusOK, status, body)
		require.Equal(t, want, strings.Count(body, `"offset"`), end)
		require.Contains(t, body, "event: end\n", end)
	}
	response := s.request(http.MethodPost, "/api/v1/topics/t/tail/protobuf",
		`{"cursor":"newer-0:0","endCursor":"newer-0:2"}`)
	require.Equal(t, 2, strings.Count(response, `"offset"`), response)
}
