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

// populateRequest adds one element to every array in a request and sets every string to "t".
func populateRequest(v reflect.Value) {
	for i := range v.NumField() {
		switch field := v.Field(i); {
		case field.Kind() == reflect.String:
			field.SetString("t")
		case field.Kind() == reflect.Slice && field.Type().Elem().Kind() != reflect.Uint8:
			elem := reflect.New(field.Type().Elem())
			switch elem.Elem().Kind() { //nolint:exhaustive // Other kinds keep their zero value.
			case reflect.Struct:
				populateRequest(elem.Elem())
			case reflect.String:
				elem.Elem().SetString("t")
			}
			field.Set(reflect.Append(field, elem.Elem()))
		}
	}
}

func TestBuildErrorResponseSupportsEveryAPI(t *testing.T) {
	for _, a := range handlers.Table {
		for version := a.Min; version <= a.Max; version++ {
			req := kmsg.RequestForKey(a.Key)
			req.SetVersion(version)
			populateRequest(reflect.ValueOf(req).Elem())
			extractResources(req, func([16]byte) string { return "t" })
			resp := buildErrorResponse(a, req, kerr.InvalidRequest.Code)
			codes := 0
			protocol.EachErrorCode(resp, version, func(int16) { codes++ })
			require.Positive(t, codes, "%s v%d", protocol.APIName(a.Key), version)
			decoded := kmsg.ResponseForKey(a.Key)
			decoded.SetVersion(version)
			require.NoError(t, decoded.ReadFrom(resp.AppendTo(nil)))
		}
	}
}
