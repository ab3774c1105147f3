package schema

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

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

func TestLongHasSchemaOnlyIfItsTopicCanUseThat(t *testing.T) {
	const asNumber, asText = "INT64 84173154", `AVRO "ab"`
	data := frame(5, "\x04ab")
	for subjects, want := range map[string][2]string{
		"other-key other-value": {asNumber, ""},
		"":                      {asNumber, ""},
		"t-key":                 {asText, ""},
		"other-key t-value":     {asNumber, asText},
		":.staging:t-key":       {asText, ""},
		"com.example.Name":      {asText, asText},
	} {
		d, _ := withSubjects(t, strings.Fields(subjects)...)
		require.Equal(t, asText, describe(decode(t, d, nil, data).DecodedValue), "it may be a dead letter")
		require.Zero(t, decode(t, d, nil, frame(5, "\x00ab")).DecodedValue)
		r := decode(t, d, data, data)
		require.Equal(t, want, [2]string{describe(r.DecodedKey), describe(r.DecodedValue)}, subjects)

		exported := new(admin.FetchedRecord).Reset(&kgo.Record{Topic: "t", Key: data}, true)
		d.Registry.NewExporter("").Identify(t.Context(), exported)
		require.Equal(t, want[0] == asText, exported.DecodedKey.SchemaHash != "", subjects)

		copied, err := d.findSchema(t.Context(), &kgo.Record{Topic: "t", Key: data}, true)
		require.NoError(t, err)
		require.Equal(t, want[0] == asText, copied.schema != nil, subjects)

		r = decode(t, d, frame(5, "\x06abc"), []byte("\x04ab"), valueHeader, string(frame(5, "")))
		require.Equal(t, `AVRO "abc"`, describe(r.DecodedKey), "no number has this size")
		require.Equal(t, asText, describe(r.DecodedValue), "a header names the schema")
	}
}

func TestAnyLongValueIsEvidenceAgainstSchemaOfAnotherTopic(t *testing.T) {
	for earlier, want := range map[string]string{
		string(frame(0, "\x00\x00\x07")): "", string(frame(9, "\x04ab")): "", string(frame(5, "\x00ab")): "",
		"bad data": `AVRO "ab"`, string(frame(5, "\x7f")): `AVRO "ab"`,
	} {
		d, _ := withSubjects(t, "other-value")
		decode(t, d, frame(0, "\x00\x00\x07"), []byte(earlier))
		require.Equal(t, want, describe(decode(t, d, nil, frame(5, "\x04ab")).DecodedValue), "%q", earlier)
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

func TestLookupOfKnownSchemaDoesNotAllocate(t *testing.T) {
	d, _ := withSubjects(t, "t-value")
	ctx := t.Context()
	require.Zero(t, testing.AllocsPerRun(100, func() { d.lookup(ctx, &schemaKey{topic: "t", id: 5}) }))
}
