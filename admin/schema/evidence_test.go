package schema

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
)

// withSubjects returns a Decoder whose schema 5, an Avro string, has versions in subjects.
func withSubjects(t *testing.T, subjects ...string) (*Decoder, *stubRegistry) {
	d, stub, _ := newStubDecoder(t)
	uses := []SubjectVersion{}
	for _, subject := range subjects {
		uses = append(uses, SubjectVersion{subject, 1})
	}
	stub.bodies["/schemas/ids/5/versions"] = uses
	return d, stub
}

// samplesOf returns the Samples of a topic whose records have data as both their key and their value.
func samplesOf(data ...[]byte) *Samples {
	visitSample := func(_ context.Context, _ string, _ time.Duration, visit func(*kgo.Record)) admin.Gaps {
		for _, d := range data {
			visit(&kgo.Record{Key: d, Value: d})
		}
		return nil
	}
	return &Samples{visitSample: visitSample}
}

func TestLongHasSchemaOnlyIfItsTopicUsesThat(t *testing.T) {
	const asNumber, asText, inDoubt = "INT64 84173154", `AVRO "ab"`, "error: the value is either a 64-bit number"
	data, otherSize := frame(5, "\x04ab"), frame(5, "\x06abc")
	small, unknownID, mismatch := frame(0, "\x00\x00\x07"), frame(9, "\x04ab"), frame(5, "\x00ab")
	for i, c := range []struct {
		subjects   string
		others     [][]byte
		key, value string
	}{
		{"other-key other-value", nil, asNumber, inDoubt},
		{"", nil, asNumber, inDoubt},
		{"t-key", nil, asText, inDoubt},
		{"other-key t-value", nil, asNumber, asText},
		{":.staging:t-key", nil, asText, inDoubt},
		{"com.example.Name", nil, asText, asText},
		{"t-key t-value", [][]byte{small}, asText, asText},
		{"other-value", [][]byte{otherSize, nil, []byte("bad data"), frame(9, "x")}, asText, asText},
		{"other-value", [][]byte{frame(1, "\x02")}, asNumber, inDoubt},
		{"other-value", [][]byte{otherSize, small}, asNumber, ""},
		{"com.example.Name", [][]byte{small}, asNumber, ""},
		{"com.example.Name", [][]byte{unknownID}, asNumber, ""},
		{"t-com.example.Name", [][]byte{mismatch}, asNumber, ""},
	} {
		d, _ := withSubjects(t, strings.Fields(c.subjects)...)
		d.Samples = samplesOf(append(c.others, data)...)
		r := decode(t, d, data, data)
		require.Equal(t, c.key, describe(r.DecodedKey), i)
		value, _, _ := strings.Cut(describe(r.DecodedValue), " or has schema 5")
		require.Equal(t, c.value, value, i)

		for isKey, want := range map[bool]string{true: c.key, false: c.value} {
			copied, err := d.findSchema(t.Context(), &kgo.Record{Topic: "t", Key: data, Value: data}, isKey)
			require.Equal(t, want == inDoubt, errors.Is(err, ErrUnknownID), i)
			require.Equal(t, want == asText, copied.schema != nil, i)
		}
		exported := new(admin.FetchedRecord).Reset(&kgo.Record{Topic: "t", Key: data, Value: data}, true)
		keyHasSchema, valueHasSchema := d.Registry.NewExporter("", d.Samples).Identify(t.Context(), exported)
		require.Equal(t, [2]bool{c.key == asText, c.value == asText}, [2]bool{keyHasSchema, valueHasSchema}, i)

		r = decode(t, d, otherSize, []byte("\x04ab"), valueHeader, string(frame(5, "")))
		require.Equal(t, `AVRO "abc"`, describe(r.DecodedKey), "no number has this size")
		require.Equal(t, asText, describe(r.DecodedValue), "a header names the schema")
	}
}

func TestTopicIsSampledOnceAndOnlyInDoubt(t *testing.T) {
	d, _ := withSubjects(t, "other-value", "t-key")
	reads := 0
	d.Samples = &Samples{visitSample: func(context.Context, string, time.Duration, func(*kgo.Record)) admin.Gaps {
		reads++
		return nil
	}}
	decode(t, d, frame(5, "\x04ab"), frame(5, "\x00ab"))
	decode(t, d, frame(9, "\x04ab"), frame(5, "\x06abc"))
	require.Zero(t, reads)
	decode(t, d, nil, frame(5, "\x04ab"))
	decode(t, d.Clone(), nil, frame(5, "\x04cd"))
	require.Equal(t, 1, reads)
}

func TestSampleDecidesForUserWhoMayNotListSubjects(t *testing.T) {
	_, stub := withSubjects(t, "other-key")
	registry := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/schemas/ids/5" {
			stub.ServeHTTP(w, r)
		} else {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	data := frame(5, "\x04ab")
	for other, want := range map[string]string{"\x04cd": `AVRO "ab"`, "\x00ab": "INT64 84173154"} {
		d := &Decoder{MaxBytes: 20, Registry: registry, Samples: samplesOf(data, frame(5, other))}
		require.Equal(t, want, describe(decode(t, d, data, nil).DecodedKey))
	}
}

func TestLongIsUnknownWhileSubjectsAreUnavailable(t *testing.T) {
	_, stub := withSubjects(t, "other-key")
	d := &Decoder{MaxBytes: 20, Registry: connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/versions") {
			w.WriteHeader(http.StatusServiceUnavailable)
		} else {
			stub.ServeHTTP(w, r)
		}
	}))}
	require.ErrorIs(t, decode(t, d, frame(5, "\x04ab"), nil).DecodedKey.Err, admin.ErrUnavailable)
}

func TestBinaryDataThatStartsWithZeroHasNoSchema(t *testing.T) {
	d, _ := withSubjects(t, "other-value")
	for _, data := range [][]byte{
		frame(9, "abc"), frame(9, "elevenbytes"), frame(1<<24, "any length"), []byte("\x00\x41binary data of a file"),
	} {
		require.Zero(t, decode(t, d, nil, data).DecodedValue, "%q", data)
		require.NoError(t, decode(t, d, data, nil).DecodedKey.Err, "%q", data)
		_, err := d.findSchema(t.Context(), &kgo.Record{Topic: "t", Value: data}, false)
		require.NoError(t, err, "%q", data)
	}
	require.Error(t, decode(t, d, nil, frame(9, "other size")).DecodedValue.Err)
}

func TestCopierKeepsBytesThatDoNotMatchSchemaOfAnotherTopic(t *testing.T) {
	d, _ := withSubjects(t, "other-key")
	copier := &Copier{From: d, To: d}
	// Kafka Streams appends the start of a window to a key, and for a join also a sequence number.
	windowed := append(frame(5, "\x00\x00\x01"), "\x00\x00\x01\x8c\x00\x00\x00\x00"...)
	for size, want := range map[int]error{16: nil, 20: ErrUnknownID} {
		key := append(bytes.Clone(windowed), make([]byte, size-len(windowed))...)
		r := &kgo.Record{Topic: "t", Key: bytes.Clone(key)}
		require.ErrorIs(t, copier.Rewrite(t.Context(), r, "t"), want, size)
		require.Equal(t, key, r.Key)
	}
}

func TestCopierAsksAboutWindowedKeyThatMayStartWithLong(t *testing.T) {
	d, _ := withSubjects(t, "com.example.Name")
	key := frame(5, "\x00\x00\x01\x00\x00\x01\x8c\x00\x00\x00\x00")
	r := &kgo.Record{Topic: "t", Key: bytes.Clone(key)}
	require.ErrorIs(t, (&Copier{From: d, To: d}).Rewrite(t.Context(), r, "t"), ErrUnknownID)
	require.Equal(t, key, r.Key)
}

func TestLookupOfKnownSchemaDoesNotAllocate(t *testing.T) {
	d, _ := withSubjects(t, "t-value")
	ctx := t.Context()
	require.Zero(t, testing.AllocsPerRun(100, func() { d.lookup(ctx, &schemaKey{topic: "t", id: 5}) }))
}

func TestDeadLetterIsReadLikeRecordOfItsOriginalTopic(t *testing.T) {
	data := frame(5, "\x04ab")
	for origin, want := range map[string]string{"orders": `AVRO "ab"`, "counts": "INT64 84173154"} {
		d, _ := withSubjects(t, "orders-key")
		d.Samples = samplesOf(data, frame(0, "\x00\x00\x07"))
		require.Equal(t, want, describe(decode(t, d, data, nil, "kafka_dlt-original-topic", origin).DecodedKey))
		require.Equal(t, "INT64 84173154", describe(decode(t, d, data, nil).DecodedKey), "it has no such header")

		header := kgo.RecordHeader{Key: "__connect.errors.topic", Value: []byte(origin)}
		letter := &kgo.Record{Topic: "t", Key: data, Headers: []kgo.RecordHeader{header}}
		copied, err := d.findSchema(t.Context(), letter, true /* isKey */)
		require.NoError(t, err)
		require.Equal(t, origin == "orders", copied.schema != nil)
	}
}

func TestLongIsUnknownWhileSampleIsIncomplete(t *testing.T) {
	data, gaps := frame(5, "\x04ab"), admin.Gaps{admin.SampleGap("t-1", errors.New("it has no leader"))}
	for i, c := range []struct {
		read [][]byte
		gaps admin.Gaps
		want string
	}{
		{nil, nil, "cannot be read (no record was returned)"},
		{[][]byte{data}, gaps, "cannot be read (t-1: it has no leader)"},
		{[][]byte{data, frame(0, "\x00\x00\x07")}, gaps, "INT64 84173154"},
		{[][]byte{data, frame(5, "\x06abc")}, gaps, `AVRO "ab"`},
	} {
		d, _ := withSubjects(t, "com.example.Name")
		now := time.Now()
		d.now = func() time.Time { return now }
		visitRead := samplesOf(c.read...).visitSample
		d.Samples = &Samples{}
		d.Samples.visitSample = func(ctx context.Context, _ string, _ time.Duration, v func(*kgo.Record)) admin.Gaps {
			return append(visitRead(ctx, "t", 0, v), c.gaps...)
		}
		key := decode(t, d, data, nil).DecodedKey
		require.Contains(t, describe(key), c.want, i)
		if key.Err == nil {
			d.Samples.visitSample = samplesOf().visitSample
			now = now.Add(missTTL)
			require.Equal(t, c.want, describe(decode(t, d, data, nil).DecodedKey), "a run keeps its evidence")
			continue
		}
		require.True(t, MayBeDecodable(key.Err), "a filter must not omit the record")
		_, err := d.findSchema(t.Context(), &kgo.Record{Topic: "t", Key: data}, true /* isKey */)
		require.ErrorIs(t, err, ErrUnknownID)

		d.Samples.visitSample = samplesOf(data).visitSample
		require.Error(t, decode(t, d, data, nil).DecodedKey.Err, "the topic is not read for each record")
		now = now.Add(missTTL)
		require.Equal(t, `AVRO "ab"`, describe(decode(t, d, data, nil).DecodedKey))
	}
}

func TestFormatsOfOtherRegistriesAreNamed(t *testing.T) {
	d, _ := withSubjects(t)
	const uuid, longID = "0123456789abcdef", "\x00\x00\x00\x00\x00\x00\x00\x07"
	apicurio := []string{"apicurio.value.globalId", longID}
	for _, c := range []struct {
		value   string
		headers []string
		want    string
	}{
		{"\x03\x00" + uuid + `{"id":1}`, nil, "AWS Glue"},
		{"\x03\x05" + uuid + "x\x9c", nil, "AWS Glue"},
		{"\x00" + longID + "\x02\x06tea", nil, "Apicurio"},
		{"\x02\x06tea", apicurio, "Apicurio"},
		{`{"id":1}`, apicurio, ""},
		{"\x02\x06tea", nil, ""},
		{"\x03\x00short", nil, ""},
		{longID, nil, ""},
		{longID + longID, nil, ""},
	} {
		err := decode(t, d, nil, []byte(c.value), c.headers...).DecodedValue.Err
		if c.want == "" {
			require.NoError(t, err, "%q", c.value)
			continue
		}
		require.ErrorIs(t, err, ErrOtherFraming, "%q", c.value)
		require.ErrorContains(t, err, c.want)
	}
}
