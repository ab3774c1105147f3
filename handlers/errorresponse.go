package handlers

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TooManyElementsResponse returns the INVALID_REQUEST response for a request that exceeds
// MaxElements. The request was not decoded, so any nested entries are unnamed. It returns nil for
// Produce, which may have acks=0.
func (a API) TooManyElementsResponse(version int16) kmsg.Response {
	if a.Key == kmsg.Produce.Int16() {
		return nil
	}
	return a.ErrorResponse(version, kerr.InvalidRequest)
}

// ErrorResponse returns a response with code in every error code field.
func (a API) ErrorResponse(version int16, code *kerr.Error) kmsg.Response {
	resp := kmsg.ResponseForKey(a.Key)
	resp.SetVersion(version)
	setAllErrorCodes(reflect.ValueOf(resp).Elem(), code)
	return resp
}

// setAllErrorCodes sets every ErrorCode field, adding one element to each array that has such a
// field, and reports whether it found any. The encoder omits the fields that a version lacks.
func setAllErrorCodes(v reflect.Value, code *kerr.Error) (found bool) {
	for i := range v.NumField() {
		field := v.Field(i)
		switch {
		case v.Type().Field(i).Name == "ErrorCode":
			field.SetInt(int64(code.Code))
			found = true
		case field.Kind() == reflect.Slice && field.Type().Elem().Kind() == reflect.Struct:
			entry := reflect.New(field.Type().Elem())
			entry.Interface().(interface{ Default() }).Default()
			if setAllErrorCodes(entry.Elem(), code) {
				field.Set(reflect.Append(field, entry.Elem()))
				found = true
			}
		}
	}
	return found
}
