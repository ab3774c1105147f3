package network

import (
	"log/slog"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

// fillWithSecrets stores "secret" in all byte fields and in the strings that can hold credentials
// or user data.
func fillWithSecrets(field string, v reflect.Value) {
	switch v.Kind() { //nolint:exhaustive // other kinds hold no text
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillWithSecrets(field, v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				fillWithSecrets(f.Name, v.Field(i))
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte("secret"))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillWithSecrets(field, v.Index(0))
	case reflect.String:
		if field == "Value" || field == "ErrorMessage" || field == "Metadata" || field == "TokenID" {
			v.SetString("secret")
		}
	}
}

func TestRequestLogHidesSecretsOfEveryAPI(t *testing.T) {
	for key := range int16(kmsg.MaxKey + 1) {
		if req := kmsg.RequestForKey(key); req != nil {
			for _, message := range []any{req, req.ResponseKind()} {
				fillWithSecrets("", reflect.ValueOf(message).Elem())
				text := formatMessage(message)
				require.NotContains(t, text, "secret")
				require.NotContains(t, text, "115 101 99", "bytes must not be logged as numbers")
			}
		}
	}
}

func TestRequestLogShowsNamesAndIsBounded(t *testing.T) {
	req := &kmsg.ProduceRequest{
		Acks: -1,
		Topics: []kmsg.ProduceRequestTopic{{
			Topic:      "t",
			Partitions: []kmsg.ProduceRequestTopicPartition{{Records: []byte("abc")}},
		}},
	}
	require.Equal(t, "{Acks:-1 TimeoutMillis:0 Topics:[{Topic:t Partitions:[{Partition:0 Records:(3 bytes)}]}]}",
		formatMessage(req))
	req.Topics = make([]kmsg.ProduceRequestTopic, 100_000)
	require.Len(t, formatMessage(req), maxLoggedMessageBytes+len("..."))
	require.Equal(t, "null", formatMessage(nil))
}

func TestDisabledRequestLogDoesNotAllocate(t *testing.T) {
	c := &conn{ctx: t.Context(), group: &ListenerGroup{requestLog: slog.New(slog.DiscardHandler)}}
	req := &kmsg.ProduceRequest{}
	require.Zero(t, testing.AllocsPerRun(10, func() { c.newRequestLogEntry(protocol.Header{}, req) }))
}
