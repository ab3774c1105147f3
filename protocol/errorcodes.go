package protocol

import (
	"reflect"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// LazyResponse is a response whose entries are generated during encoding.
type LazyResponse interface {
	// ErrorCodes returns the number of entries per error code, including 0, in the most recent
	// encoding.
	ErrorCodes() map[int16]int
}

// EachErrorCode calls failed for each nonzero error code in resp and returns the number of zero
// codes. resp must already have been encoded in the given version. Like Kafka's errorCounts, it
// counts both top-level and per-entry codes.
func EachErrorCode(resp kmsg.Response, version int16, failed func(code int16)) (successes int) {
	switch r := resp.(type) {
	case *FetchResponse:
		for i := range r.Rejected {
			failed(r.Rejected[i].ErrorCode)
		}
		return eachErrorCode(r.FetchResponse, version, failed)
	case *ShareFetchResponse:
		return eachErrorCode(r.ShareFetchResponse, version, failed)
	case LazyResponse:
		for code, count := range r.ErrorCodes() {
			if code == 0 {
				successes += count
				continue
			}
			for range count {
				failed(code)
			}
		}
		return successes
	}
	return eachErrorCode(resp, version, failed)
}

// errorCodeField is a struct's ErrorCode field, or an array of structs that contain error codes.
type errorCodeField struct {
	index   int              // Index of the field in its struct.
	element []errorCodeField // Fields of the array's elements, or nil for an ErrorCode field.
}

// responseErrorCodeFields returns the error code fields of each kmsg response, by its pointer type.
//
//nolint:gochecknoglobals // read-only lookup table
var responseErrorCodeFields = sync.OnceValue(func() map[reflect.Type][]errorCodeField {
	fields := map[reflect.Type][]errorCodeField{}
	for key := range int16(kmsg.MaxKey + 1) {
		if resp := kmsg.ResponseForKey(key); resp != nil {
			t := reflect.TypeOf(resp)
			fields[t] = findErrorCodeFields(t.Elem())
		}
	}
	return fields
})

func findErrorCodeFields(t reflect.Type) (fields []errorCodeField) {
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case f.Name == "ErrorCode":
			fields = append(fields, errorCodeField{index: i})
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			if element := findErrorCodeFields(f.Type.Elem()); element != nil {
				fields = append(fields, errorCodeField{index: i, element: element})
			}
		}
	}
	return fields
}

// reflectErrorCodes implements eachErrorCode for any kmsg response, without allocating.
// hasTopLevelCode is false if the response's version does not encode its ErrorCode field.
func reflectErrorCodes(resp kmsg.Response, hasTopLevelCode bool, failed func(code int16)) (successes int) {
	fields := responseErrorCodeFields()[reflect.TypeOf(resp)]
	if fields == nil {
		return 0
	}
	return visitErrorCodeFields(reflect.ValueOf(resp).Elem(), fields, hasTopLevelCode, failed)
}

func visitErrorCodeFields(
	v reflect.Value, fields []errorCodeField, hasOwnCode bool, failed func(code int16),
) (successes int) {
	for _, f := range fields {
		switch value := v.Field(f.index); {
		case f.element != nil:
			for i := range value.Len() {
				successes += visitErrorCodeFields(value.Index(i), f.element, true, failed)
			}
		case hasOwnCode:
			successes += visitErrorCode(int16(value.Int()), failed)
		}
	}
	return successes
}

func visitErrorCode(code int16, failed func(code int16)) (successes int) {
	if code == 0 {
		return 1
	}
	failed(code)
	return 0
}

// ErrorName returns Apache Kafka's name for an error code.
func ErrorName(code int16) string {
	switch e := kerr.TypedErrorForCode(code); {
	case code == 0:
		return "NONE"
	case e == nil:
		return kerr.UnknownServerError.Message
	case e == kerr.NotLeaderForPartition: // kerr uses the name from before Kafka 2.6.
		return "NOT_LEADER_OR_FOLLOWER"
	default:
		return e.Message
	}
}
