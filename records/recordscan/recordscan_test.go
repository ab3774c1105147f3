package recordscan

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/kclient/properties"
	"minikafka/records/recordfilter"
	"minikafka/records/recordreader"
)

// readLog yields one chunk for each word of a log. A word is "plain", a producer's letter, or that with "+" for its
// commit marker or "-" for its abort marker. The timestamp of a record is its offset.
func readLog(log string) func(func(*recordreader.Chunk, error) bool) {
	return func(yield func(*recordreader.Chunk, error) bool) {
		for i, word := range strings.Fields(log) {
			if word == "error" {
				yield(nil, io.ErrUnexpectedEOF)
				return
			}
			r := &kgo.Record{
				Offset: int64(i), Timestamp: time.UnixMilli(int64(i)), ProducerID: int64(word[0]),
				Key:   []byte{0, 0, 0, byte(strings.Count(word, "+"))},
				Attrs: kgo.NewRecordAttrs(kgo.RecordAttrsOpts{Transactional: word != "plain", Control: len(word) == 2}),
			}
			if !yield(&recordreader.Chunk{Records: []*kgo.Record{r}, Next: r.Offset + 1}, nil) {
				return
			}
		}
	}
}

func TestHasCommittedCountsOnlySelectedRecordsThatAreCommitted(t *testing.T) {
	for _, c := range []struct {
		log        string
		end, since int64
		want       bool
	}{
		{"a b a", 3, 0, false},
		{"a plain", 2, 0, true},
		{"a plain", 1, 0, false},
		{"a plain a", 3, 2, false},
		{"a b b+", 3, 0, true},
		{"a b b+", 2, 0, true},
		{"a b b+", 1, 0, false},
		{"a b b-", 3, 0, false},
		{"a b b- b b+", 3, 0, false},
		{"a a- error", 1, 0, false},
	} {
		got, err := HasCommitted(readLog(c.log), c.end, recordfilter.TimeRange{Since: &c.since})
		require.NoError(t, err, c)
		require.Equal(t, c.want, got, c)
	}
	_, err := HasCommitted(readLog("a error"), 2, recordfilter.TimeRange{})
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
}

// newMatcher returns a Matcher whose registry has an Avro string as schema 1, and is down for other IDs.
func newMatcher(t *testing.T, conditions recordfilter.Conditions) *Matcher {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/schemas/ids/1" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = io.WriteString(w, `{"schema":"\"string\""}`)
	}))
	t.Cleanup(server.Close)
	registry, err := schema.New(properties.Properties{schema.URLProperty: server.URL})
	filter, filterErr := recordfilter.New(conditions)
	require.NoError(t, errors.Join(err, filterErr))
	decoder := &schema.Decoder{Registry: registry, MaxBytes: 100}
	return &Matcher{Filter: filter, Decoder: decoder, BytesOption: "raw=true"}
}

const (
	tea     = "\x00\x00\x00\x00\x01\x06tea"
	corrupt = "\x00\x00\x00\x00\x01\x7f"
	unknown = "\x00\x00\x00\x00\x02\x06tea"
)

func TestMatcherDecodesEachPartOnlyOnceAndOnlyIfNeeded(t *testing.T) {
	m := newMatcher(t, recordfilter.Conditions{Key: "tea"})
	decoded := 0
	m.AfterDecode = func() { decoded++ }
	matches, err := m.Match(t.Context(), kgo.KeyStringRecord(tea, tea))
	require.NoError(t, err)
	require.True(t, matches)
	require.Equal(t, 1, decoded)

	require.JSONEq(t, `"tea"`, string(m.Decoded(t.Context()).DecodedValue.JSON))
	require.Equal(t, 2, decoded)
	require.Zero(t, m.Raw().DecodedKey)
	require.JSONEq(t, `"tea"`, string(m.Decoded(t.Context()).DecodedKey.JSON))
}

type valueColumn bool

func (c valueColumn) NeedsKey() bool   { return !bool(c) }
func (c valueColumn) NeedsValue() bool { return bool(c) }

func TestMatcherOmitsCorruptRecordButFailsDuringOutage(t *testing.T) {
	m := newMatcher(t, recordfilter.Conditions{Text: "coffee"})
	omitted := 0
	m.OnUndecodable = func(*admin.Record, error) { omitted++ }
	matches, err := m.Match(t.Context(), kgo.StringRecord(corrupt))
	require.NoError(t, err)
	require.False(t, matches)
	_, err = m.DecodedFor(t.Context(), valueColumn(true))
	require.NoError(t, err)

	_, err = m.Match(t.Context(), kgo.StringRecord(unknown))
	require.ErrorIs(t, err, admin.ErrUnavailable)
	require.ErrorContains(t, err, "add raw=true")
	_, err = m.DecodedFor(t.Context(), valueColumn(true))
	require.ErrorIs(t, err, admin.ErrUnavailable)
	_, err = m.DecodedFor(t.Context(), valueColumn(false))
	require.NoError(t, err)
	require.Equal(t, 1, omitted)
}
