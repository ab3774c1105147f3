package schema

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/schemaformat"
)

// stubRegistry serves fixed bodies by path, and 40403 for other paths.
type stubRegistry struct {
	mu       sync.Mutex
	bodies   map[string]any
	status   int // If not zero, the status of every response.
	requests int
}

const valueHeader = "__value_schema_id"

func (s *stubRegistry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	body, ok := s.bodies[r.URL.Path]
	switch {
	case s.status != 0:
		w.WriteHeader(s.status)
		body = "<html>"
	case !ok:
		w.WriteHeader(http.StatusNotFound)
		body = map[string]any{"error_code": 40403, "message": "Schema not found"}
	}
	_ = json.NewEncoder(w).Encode(body)
}

// setStatus sets s.status, and returns and resets the number of requests.
func (s *stubRegistry) setStatus(status int) (requests int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	requests, s.requests, s.status = s.requests, 0, status
	return requests
}

func connect(t *testing.T, handler http.Handler) *Client {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	c, err := New(properties.Properties{URLProperty: server.URL})
	require.NoError(t, err)
	return c
}

const testGUID = "01020304-0506-0708-090a-0b0c0d0e0f10"

// newStubDecoder returns a Decoder whose clock reads *now.
func newStubDecoder(t *testing.T) (_ *Decoder, _ *stubRegistry, now *time.Time) {
	long := Definition{Text: `"long"`}
	referrer := func(subject string) Definition {
		return Definition{
			Text:       `{"type":"record","name":"A","fields":[{"name":"b","type":"B"}]}`,
			References: []Reference{{"B", subject, 1}},
		}
	}
	stub := &stubRegistry{bodies: map[string]any{
		"/schemas/ids/1":             long,
		"/schemas/guids/" + testGUID: long,
		"/schemas/ids/2":             referrer("b"),
		"/subjects/b/versions/1":     Definition{Text: `{"type":"enum","name":"B","symbols":["X","Y"]}`},
		"/schemas/ids/3":             referrer("cycle"),
		"/subjects/cycle/versions/1": referrer("cycle"),
		"/schemas/ids/4":             referrer("missing"),
		"/schemas/ids/5":             Definition{Text: `"string"`},
		"/subjects/:.c:b/versions/1": Definition{Text: `{"type":"enum","name":"B","symbols":["P","Q"]}`},
	}}
	now = new(time.Now())
	return &Decoder{Registry: connect(t, stub), MaxBytes: 20, now: func() time.Time { return *now }}, stub, now
}

func frame(id uint32, payload string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, id), payload...)
}

func decode(t *testing.T, d *Decoder, key, value []byte, headers ...string) *admin.Record {
	r := &admin.Record{Topic: "t", Key: key, Value: value, Headers: func(yield func(_, _ []byte) bool) {
		for i := 0; i < len(headers) && yield([]byte(headers[i]), []byte(headers[i+1])); {
			i += 2
		}
	}}
	d.Decode(t.Context(), r)
	return r
}

func describe(d admin.Decoded) string {
	if d.Err != nil {
		return "error: " + d.Err.Error()
	}
	return strings.TrimSpace(d.Format + " " + string(d.JSON))
}

func TestDecoderRecognizesEachFraming(t *testing.T) {
	d, _, _ := newStubDecoder(t)
	guid := "\x01\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d\x0e\x0f\x10"
	for _, c := range []struct {
		value  []byte
		header string
		want   string
	}{
		{nil, guid, `^$`},
		{[]byte("text"), "", `^$`},
		{[]byte{0, 0, 0, 0}, "", `^$`},
		{frame(0, "\x02"), "", `^$`},
		{frame(1<<31, "\x02"), "", `^$`},
		{frame(1, "\x54"), "", `^AVRO 42$`},
		{[]byte{0x54}, guid, `^AVRO 42$`},
		{[]byte{0x54}, string(frame(1, "")), `^AVRO 42$`},
		{[]byte{0x54}, guid[:9], `invalid schema ID header`},
		{frame(1, ""), "", `failed to decode with schema 1`},
		{frame(2, "\x02"), "", `^AVRO {"b":"Y"}$`},
		{frame(3, "\x02"), "", `cycle version 1 refers to itself`},
		{frame(4, "\x02"), "", `failed to read the referenced missing version 1`},
		{frame(5, "\x3c"+strings.Repeat("x", 30)), "", `too large`},
		{frame(9, "\x02"), "", `the registry has no schema 9`},
	} {
		var headers []string
		if c.header != "" {
			headers = []string{valueHeader, "overridden", valueHeader, c.header}
		}
		require.Regexp(t, c.want, describe(decode(t, d, nil, c.value, headers...).DecodedValue), "%q", c.value)
	}
	inContext := &Decoder{Registry: d.Registry, Context: "c", MaxBytes: 20}
	require.Equal(t, `AVRO {"b":"Q"}`, describe(decode(t, inContext, nil, frame(2, "\x02")).DecodedValue))
}

func TestDecoderDecodesBinaryKeys(t *testing.T) {
	d, _, _ := newStubDecoder(t)
	// The large integer starts like a schema ID.
	for key, want := range map[string]string{
		"abcd": "", "café-42": "", "\x00\x01\x02": "",
		"\x00\x00\x00\x2a": "INT32 42", "\xff\xff\xff\xfe": "INT32 -2",
		"\x00\x00\x00\x00\x00\x00\x00\x2a":                                 "INT64 42",
		"\x00\x00\x01\x8c\x00\x00\x00\x00":                                 "INT64 1700807049216",
		"\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d\x0e\x0f\x10": `UUID "` + testGUID + `"`,
		string(frame(5, "\x04ab")):                                         `AVRO "ab"`,
	} {
		require.Equal(t, want, describe(decode(t, d, []byte(key), nil).DecodedKey), "%q", key)
	}
}

func TestDecoderNeitherStallsNorReportsAbsenceDuringOutage(t *testing.T) {
	// A 404 without the registry's error code comes from a proxy or from a wrong URL.
	for _, status := range []int{http.StatusServiceUnavailable, http.StatusNotFound, http.StatusFound} {
		d, stub, now := newStubDecoder(t)
		require.NoError(t, decode(t, d, nil, frame(1, "\x02")).DecodedValue.Err)
		stub.setStatus(status)
		*now = now.Add(2 * schemaTTL)
		for id := range uint32(100) {
			require.NoError(t, decode(t, d, nil, frame(1, "\x02")).DecodedValue.Err, "a known schema remains usable")
			require.ErrorIs(t, decode(t, d, nil, frame(2+id, "\x02")).DecodedValue.Err, admin.ErrUnavailable)
		}
		require.Equal(t, 1, stub.setStatus(0))
		*now = now.Add(outageBackoff)
		require.NoError(t, decode(t, d, nil, frame(2, "\x02")).DecodedValue.Err)
	}
}

func TestDecoderLeavesTimeToCallerIfRegistryHangs(t *testing.T) {
	var deadlines []time.Time
	hang := roundTripper(func(r *http.Request) (*http.Response, error) {
		deadline, _ := r.Context().Deadline()
		deadlines = append(deadlines, deadline)
		return nil, context.DeadlineExceeded
	})
	d := &Decoder{Registry: newClient([]string{"http://r"}, "r", hang)}
	deadline := time.Now().Add(lookupTimeout)
	ctx, cancel := context.WithDeadline(t.Context(), deadline)
	defer cancel()
	require.ErrorIs(t, d.decodeFramed(ctx, schemaKey{}, nil, frame(1, "")).Err, admin.ErrUnavailable)
	require.Len(t, deadlines, 1)
	require.True(t, deadlines[0].Before(deadline))
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestExternalRegistryUsesItsOwnTLSSettings(t *testing.T) {
	stub := &stubRegistry{bodies: map[string]any{"/schemas/ids/1": Definition{Text: `"int"`}}}
	server := httptest.NewUnstartedServer(stub)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	for prefix, isTrusted := range map[string]bool{PropertyPrefix: true, "": false} {
		c, err := New(properties.Properties{
			URLProperty: server.URL, prefix + "ssl.truststore.type": "PEM",
			prefix + "ssl.truststore.certificates": certificate,
		})
		require.NoError(t, err)
		_, err = c.ByID(t.Context(), 1, "")
		require.Equal(t, isTrusted, err == nil, "%v", err)
	}
}

func TestDecoderForgetsSchemaAfterAccessIsRevoked(t *testing.T) {
	d, stub, now := newStubDecoder(t)
	require.NoError(t, decode(t, d, nil, frame(1, "\x02")).DecodedValue.Err)
	stub.setStatus(http.StatusForbidden)
	*now = now.Add(schemaTTL)
	require.ErrorIs(t, decode(t, d, nil, frame(1, "\x02")).DecodedValue.Err, ErrDenied)
	stub.setStatus(0)
	*now = now.Add(missTTL)
	require.NoError(t, decode(t, d, nil, frame(1, "\x02")).DecodedValue.Err)
}

func TestDecoderBoundsLookupsAndCacheForUnknownIDs(t *testing.T) {
	d, stub, now := newStubDecoder(t)
	for id := range uint32(10 * maxMisses) {
		r := decode(t, d, frame(1000+id, "key"), frame(1, "\x02"))
		require.Equal(t, "INT64", r.DecodedKey.Format)
		require.NoError(t, r.DecodedValue.Err)
	}
	require.Equal(t, 1+2*maxMisses, stub.setStatus(0))
	require.NoError(t, decode(t, d, nil, frame(2, "\x02")).DecodedValue.Err, "keys must not use up the values' lookups")
	stub.setStatus(0)
	require.Equal(t, "AVRO", decode(t, d, frame(5, "\x04ab"), nil).DecodedKey.Format, "a lower ID is still looked up")
	require.Equal(t, 3, stub.setStatus(0), "one request is for the schema, and two are for its subjects")
	require.Equal(t, "INT64", decode(t, d, frame(9000, "key"), nil).DecodedKey.Format)
	require.Zero(t, stub.setStatus(0))
	*now = now.Add(missTTL)
	decode(t, d, frame(9000, "key"), nil)
	require.Equal(t, 2, stub.setStatus(0), "the limit applies to one window")

	for id := range 2 * maxCacheEntries {
		d.store(&schemaKey{id: id}, &cacheEntry{bytes: int64(id%2) << 20})
		require.LessOrEqual(t, len(d.cache), maxCacheEntries)
		require.LessOrEqual(t, d.cacheBytes, d.Registry.budget.limits().cacheBytes)
	}
}

func TestCredentialsGoOnlyWhereTheUserSentThem(t *testing.T) {
	authorization := make(chan string, 2)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := r.Header.Get("Authorization")
		if user, password, ok := r.BasicAuth(); ok {
			header = user + ":" + password
		}
		authorization <- header
		http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
	}))
	defer server.Close()
	for extra, want := range map[string]string{
		"client.id=c": "",
		CredentialsSourceProperty + "=" + InheritSASL:                           "kafka:secret",
		UserInfoProperty + "=a:sec:ret":                                         "a:sec:ret",
		PropertyPrefix + TokenProperty + "=secret":                              "Bearer secret",
		URLProperty + "=" + strings.Replace(server.URL, "//", "//u:secret@", 1): "u:secret",
	} {
		props := properties.Properties{
			URLProperty: server.URL, "security.protocol": "SASL_SSL",
			"sasl.jaas.config": `M required username="kafka" password="secret";`,
		}
		props.SetPairs([]string{extra})
		c, err := New(props)
		require.NoError(t, err)
		_, err = c.ByID(t.Context(), 1, "")
		require.ErrorIs(t, err, admin.ErrUnavailable)
		require.NotContains(t, err.Error(), "secret")
		require.Equal(t, want, <-authorization)
		require.Empty(t, authorization, "the redirect must not be followed")
	}
	for _, url := range []string{"u:secret@host:8081", "file:///secret", "http://u:secret@a,http://b",
		"http://u:secret@"} {
		_, err := New(properties.Properties{URLProperty: url})
		require.Error(t, err, url)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestSubjectsReadsEveryPageOnce(t *testing.T) {
	var all []string
	for i := range 2*minPagedSubjects + 1 {
		all = append(all, fmt.Sprintf("s%05d", i))
	}
	for _, honorsOffset := range []bool{true, false} {
		c := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			page, offset := all, 0
			if _, _ = fmt.Sscan(r.URL.Query().Get("offset"), &offset); honorsOffset {
				page = all[offset:min(len(all), offset+minPagedSubjects)]
			}
			if r.URL.Path != "/subjects" {
				w.WriteHeader(http.StatusNotFound)
			}
			_ = json.NewEncoder(w).Encode(page)
		}))
		subjects, err := c.Subjects(t.Context(), false)
		require.NoError(t, err)
		require.Equal(t, all, subjects)
	}
}

func TestParseTypeInfersFormat(t *testing.T) {
	for _, c := range [][3]string{
		{"a.avsc", `{}`, "AVRO"}, {"a.proto", ``, "PROTOBUF"}, {"-", `syntax = "proto3";`, "PROTOBUF"},
		{"a.json", `{"type":"record","fields":[]}`, "AVRO"}, {"", ` ["null"]`, "AVRO"},
		{"a.json", `{"type":"object"}`, "JSON"}, {"", `{"$schema":"x","name":"y"}`, "JSON"},
		{"a.json", `{"type":"string"}`, ""}, {"A.AVSC", `{}`, "AVRO"}, {"a.json", `{"$schema":"x",}`, "JSON"},
	} {
		got, err := ParseType("", c[0], c[1])
		require.EqualValues(t, c[2], got, c)
		require.Equal(t, c[2] == "", err != nil, c)
	}
}

func TestFramedKeyIsNotAnIntegerIfLookupFails(t *testing.T) {
	d, stub, _ := newStubDecoder(t)
	stub.setStatus(http.StatusUnauthorized)
	require.ErrorIs(t, decode(t, d, frame(5, "\x04ab"), nil).DecodedKey.Err, ErrDenied)
	d = &Decoder{Registry: Misconfigured(errors.New("no URL"))}
	require.ErrorIs(t, decode(t, d, frame(5, "\x04ab"), nil).DecodedKey.Err, ErrMisconfigured)
}

func TestGuardAppliesToGUIDsAndDefaultLevel(t *testing.T) {
	const listsIDs = "/schemas/guids/" + testGUID + "/ids"
	for _, c := range []struct {
		hasIDs           bool
		subject, allowed string
		want             error
	}{
		{true, "other-value", "other", nil}, {true, "other-value", "t", ErrDenied},
		{false, "t-value", "t", nil}, {false, "t-value", "other", ErrDenied}, {false, "other-value", "t", ErrDenied},
	} {
		stub := &stubRegistry{bodies: map[string]any{
			"/schemas/guids/" + testGUID: Definition{Text: `"long"`},
			listsIDs:                     []map[string]any{{"context": ".", "id": 1}},
			"/schemas/ids/1/versions":    []SubjectVersion{{c.subject, 1}},
			"/subjects/" + c.subject:     Definition{Text: `"long"`},
			"/config":                    map[string]string{"compatibilityLevel": "FULL"},
		}}
		client := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == listsIDs && !c.hasIDs {
				http.NotFound(w, r)
			} else {
				stub.ServeHTTP(w, r)
			}
		}))
		client.guard = func(context.Context, []string) (map[string]int32, error) {
			return map[string]int32{c.allowed: 1 << kmsg.ACLOperationDescribe}, nil
		}
		guid := "\x01\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d\x0e\x0f\x10"
		r := decode(t, &Decoder{Registry: client, MaxBytes: 20}, nil, []byte{0x54}, valueHeader, guid)
		require.ErrorIs(t, r.DecodedValue.Err, c.want, c)
		_, err := client.Own(t.Context(), Compatibility(), Global)
		require.ErrorIs(t, err, ErrDenied)
		level, _, err := client.Effective(t.Context(), Compatibility(), c.allowed)
		require.NoError(t, err)
		require.Equal(t, "FULL", level)
	}
}

func TestBudgetSerializesDecodingAndRejectsLargeSchemas(t *testing.T) {
	d, stub, _ := newStubDecoder(t)
	stub.bodies["/schemas/ids/6"] = Definition{Text: `{"type":"long","doc":"` + strings.Repeat(",", 50_000) + `"}`}
	require.NoError(t, decode(t, d, nil, frame(6, "\x02")).DecodedValue.Err)
	budget := new(Budget)
	d = &Decoder{Registry: d.Registry.WithBudget(budget), MaxBytes: 20}
	require.ErrorIs(t, decode(t, d, nil, frame(6, "\x02")).DecodedValue.Err, schemaformat.ErrTooLarge)

	require.NoError(t, decode(t, d, nil, frame(1, "\x02")).DecodedValue.Err)
	done := make(chan *admin.Record, 1)
	budget.run(func() {
		go func() { done <- decode(t, d, nil, frame(1, "\x02")) }()
		require.Never(t, func() bool { return len(done) > 0 }, 100*time.Millisecond, 10*time.Millisecond)
	})
	require.NoError(t, (<-done).DecodedValue.Err)
}

func TestSmallBudgetRejectsRecordThatExpands(t *testing.T) {
	d, stub, _ := newStubDecoder(t)
	stub.bodies["/schemas/ids/6"] = Definition{Text: `{"type":"array","items":"boolean"}`}
	record := frame(6, string(binary.AppendVarint(nil, 60_000))+strings.Repeat("\x00", 60_001))
	decodeWithin := func(bytes int64) error {
		limited := &Decoder{Registry: d.Registry.WithBudget(&Budget{Bytes: bytes}), MaxBytes: 2 << 20}
		return decode(t, limited, nil, record).DecodedValue.Err
	}
	require.NoError(t, decodeWithin(0))
	require.ErrorIs(t, decodeWithin(8<<20), schemaformat.ErrTooLarge)
}

func TestLostSchemaIsNotAnOutage(t *testing.T) {
	_, stub, _ := newStubDecoder(t)
	stub.bodies["/subjects/gone/versions"] = []int{1}
	c := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/schemas/ids/7" || r.URL.RequestURI() == "/subjects/gone/versions" {
			http.Error(w, `{"error_code":50001,"message":"It may have been lost."}`, http.StatusInternalServerError)
		} else {
			stub.ServeHTTP(w, r)
		}
	}))
	d := &Decoder{Registry: c, MaxBytes: 20}
	r := decode(t, d, frame(7, "key"), frame(7, "\x02"))
	require.Equal(t, "INT64", r.DecodedKey.Format)
	require.ErrorIs(t, r.DecodedValue.Err, admin.ErrNotFound)
	require.NoError(t, decode(t, d, nil, frame(1, "\x02")).DecodedValue.Err)
	versions, err := c.Versions(t.Context(), "gone")
	require.NoError(t, err)
	require.Equal(t, []VersionState{{1, true}}, versions)
}
