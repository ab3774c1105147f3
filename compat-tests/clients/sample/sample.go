// Package sample provides the records for client round-trip tests. They cover keys, headers, null
// and empty fields, and 1 MB values.
package sample

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// BaseTimestamp is the timestamp of the first record. It is one hour old, so retention does not
// delete the records.
var BaseTimestamp = time.UnixMilli(time.Now().Add(-time.Hour).UnixMilli())

// TimestampStep is the timestamp difference between consecutive records.
const TimestampStep = 100 * time.Millisecond

// MaxValueSize is the size of the largest value in bytes. The record fits within Kafka's default
// max.message.bytes.
const MaxValueSize = 1_000_000

// Header is a record header. Value may be nil.
type Header struct {
	Key   string
	Value []byte
}

// Record is a client-independent Kafka record. Nil and empty byte slices are distinct.
type Record struct {
	Key, Value []byte
	Headers    []Header
	Time       time.Time
}

// Records returns the same 100 sample records on every call.
func Records() []Record {
	noise := make([]byte, MaxValueSize)
	rng := rand.NewChaCha8([32]byte{7})
	_, _ = rng.Read(noise)
	out := []Record{
		{Key: []byte("key"), Value: []byte("value")},
		{Key: nil, Value: []byte("null key")},
		{Key: []byte("null value"), Value: nil},
		{Key: []byte{}, Value: []byte("empty key")},
		{Key: []byte("empty value"), Value: []byte{}},
		{
			Key:     []byte("headers"),
			Value:   []byte("v"),
			Headers: []Header{{"a", []byte("1")}, {"a", []byte("2")}, {"empty", []byte{}}, {"ü", []byte{0, 255}}},
		},
		{Key: []byte("big, compressible"), Value: bytes.Repeat([]byte("minikafka "), MaxValueSize/10)},
		{Key: []byte("big, noise"), Value: noise},
	}
	for i := range 92 {
		out = append(out, Record{Key: fmt.Appendf(nil, "k%d", i%7), Value: fmt.Appendf(nil, "record %d", i)})
	}
	for i := range out {
		out[i].Time = BaseTimestamp.Add(time.Duration(i) * TimestampStep)
	}
	return out
}

// RequireEqual fails the test unless got equals want. Pass strict=false for clients that do not
// distinguish null from empty.
func RequireEqual(t testing.TB, want, got []Record, strict bool) {
	t.Helper()
	require.Len(t, got, len(want))
	for i, w := range want {
		g := got[i]
		require.True(t, bytes.Equal(w.Key, g.Key), "key of record %d: %.40q, want %.40q", i, g.Key, w.Key)
		require.True(t, bytes.Equal(w.Value, g.Value), "value of record %d: %.40q, want %.40q", i, g.Value, w.Value)
		require.Equal(t, w.Time.UnixMilli(), g.Time.UnixMilli(), "wrong timestamp in record %d", i)
		require.Len(t, g.Headers, len(w.Headers), "wrong number of headers in record %d", i)
		for j, h := range w.Headers {
			require.Equal(t, h.Key, g.Headers[j].Key)
			require.True(t, bytes.Equal(h.Value, g.Headers[j].Value), "wrong value in header %d of record %d", j, i)
		}
		if strict {
			require.Equal(t, w.Key == nil, g.Key == nil, "key of record %d changed between null and empty", i)
			require.Equal(t, w.Value == nil, g.Value == nil, "value of record %d changed between null and empty", i)
		}
	}
}

// Topic returns a unique topic name derived from the test name.
func Topic(t testing.TB) string {
	t.Helper()
	name := []byte(t.Name())
	for i, c := range name {
		ok := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-'
		if !ok {
			name[i] = '-'
		}
	}
	return fmt.Sprintf("%s-%08x", name, rand.Uint32())
}
