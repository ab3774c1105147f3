package protocol

import (
	"errors"
	"math"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrStringTooLong means that a message cannot be encoded. Kafka limits strings to 32,767 bytes in all versions.
var ErrStringTooLong = errors.New("a string is longer than 32767 bytes")

// AppendResponseBody appends resp to dst, which must not be nil. An error message that is too long, such as one that
// quotes a name of the maximum length, is truncated in resp. Any other such string is an ErrStringTooLong.
func AppendResponseBody(dst []byte, resp kmsg.Response) ([]byte, error) {
	encoded := resp.AppendTo(dst)
	if encoded == nil {
		truncateErrorMessages(reflect.ValueOf(resp))
		encoded = resp.AppendTo(dst)
	}
	if encoded == nil {
		return dst, ErrStringTooLong
	}
	return encoded, nil
}

func truncateErrorMessages(v reflect.Value) {
	v = reflect.Indirect(v)
	switch {
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		for i := range v.Len() {
			truncateErrorMessages(v.Index(i))
		}
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if !value.CanSet() {
				continue
			}
			message, _ := reflect.TypeAssert[*string](value)
			if message != nil && strings.HasSuffix(field.Name, "ErrorMessage") && len(*message) > math.MaxInt16 {
				value.Set(reflect.ValueOf(new(strings.ToValidUTF8((*message)[:math.MaxInt16], ""))))
			}
			truncateErrorMessages(value)
		}
	}
}
