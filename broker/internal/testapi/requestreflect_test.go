package testapi

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/protocol"
)

// fill has one element in every array of a request, and "t" in every text.
func fill(v reflect.Value) {
	for i := range v.NumField() {
		switch field := v.Field(i); {
		case field.Kind() == reflect.String:
			field.SetString("t")
		case field.Kind() == reflect.Slice && field.Type().Elem().Kind() != reflect.Uint8:
			one := reflect.New(field.Type().Elem())
			switch one.Elem().Kind() { //nolint:exhaustive // of others the zero value will do
			case reflect.Struct:
				fill(one.Elem())
			case reflect.String:
				one.Elem().SetString("t")
			}
			field.Set(reflect.Append(field, one.Elem()))
		}
	}
}

func TestRequestsOfEveryAPICanBeRefused(t *testing.T) {
	for _, a := range handlers.Table {
		for version := a.Min; version <= a.Max; version++ {
			req := kmsg.RequestForKey(a.Key)
			req.SetVersion(version)
			fill(reflect.ValueOf(req).Elem())
			whatIsNamed(req, func([16]byte) string { return "t" })
			resp := refusalOf(a, req, kerr.InvalidRequest.Code)
			codes := 0
			protocol.EachErrorCode(resp, version, func(int16) { codes++ })
			require.Positive(t, codes, "%s v%d", protocol.APIName(a.Key), version)
			decoded := kmsg.ResponseForKey(a.Key)
			decoded.SetVersion(version)
			require.NoError(t, decoded.ReadFrom(resp.AppendTo(nil)))
		}
	}
}
