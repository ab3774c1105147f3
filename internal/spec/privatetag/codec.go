package privatetag

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The generic methods only pass their values to ordinary functions, because each importing package compiles them.

// Empty is the type of a value without content. A receiver ignores any bytes in it.
type Empty struct{}

// Int32s is a list that is encoded in binary. A []int32 is encoded as JSON.
type Int32s []int32

// Flag is the number of an empty field, whose presence is its meaning.
type Flag uint32

// Set adds the field to tags.
func (f Flag) Set(tags *kmsg.Tags) { tags.Set(uint32(f), nil) }

// IsSet reports whether tags has the field.
func (f Flag) IsSet(tags *kmsg.Tags) bool {
	_, found := Find(tags, uint32(f))
	return found
}

// Field is the number of a field with a value. T selects the encoding:
//
//   - Empty: no bytes
//   - string, []byte: the bytes themselves
//   - int32, int64, Int32s: big-endian, without a length
//   - a type whose pointer has the methods Encode() []byte and Decode([]byte) error: those methods
//   - any other type: JSON
type Field[T any] uint32

// Set adds the field to tags. It omits a value that JSON cannot represent, such as NaN.
func (f Field[T]) Set(tags *kmsg.Tags, value T) {
	if data, err := encode(&value); err == nil {
		tags.Set(uint32(f), data)
	}
}

// IsSet reports whether tags has the field, even if it is malformed.
func (f Field[T]) IsSet(tags *kmsg.Tags) bool { return Flag(f).IsSet(tags) }

// Get returns the field's value. ok is false if the field is absent or malformed, and err is set if it is malformed.
// Only a []byte value references the message's buffer.
func (f Field[T]) Get(tags *kmsg.Tags) (value T, ok bool, err error) {
	data, found := Find(tags, uint32(f))
	if !found {
		return value, false, nil
	}
	decoded := new(T) // It escapes, so decoding into value would allocate for an absent field too.
	if err := decode(data, decoded); err != nil {
		return value, false, err
	}
	return *decoded, true, nil
}

// Call is the number of a field that has one type in a request and another in its response.
type Call[Request, Response any] uint32

// Request returns the field of the request.
func (c Call[Request, _]) Request() Field[Request] { return Field[Request](c) }

// Response returns the field of the response.
func (c Call[_, Response]) Response() Field[Response] { return Field[Response](c) }

// paddedBytes is the size of a Padded field. protocol.CheckRequest limits the memory of a decoded request to a
// multiple of its size, and each partition with a tag needs a map. Without the padding, the receiver would reject
// every request with a few thousand such partitions.
const paddedBytes = 96

// Padded is the number of a field of a partition in a request. Its value is T in big-endian order, followed by
// zeros. T is an integer or a struct of fixed size.
type Padded[T any] uint32

// Set adds the field to tags.
func (p Padded[T]) Set(tags *kmsg.Tags, value T) {
	data := make([]byte, paddedBytes)
	_, _ = binary.Encode(data, binary.BigEndian, &value) // T has a fixed size below paddedBytes.
	tags.Set(uint32(p), data)
}

// IsSet reports whether tags has the field, even if it is malformed.
func (p Padded[T]) IsSet(tags *kmsg.Tags) bool { return Flag(p).IsSet(tags) }

// Get is like Field.Get. A value may have any amount of padding.
func (p Padded[T]) Get(tags *kmsg.Tags) (value T, ok bool, err error) {
	data, ok := Find(tags, uint32(p))
	if ok {
		_, err = binary.Decode(data, binary.BigEndian, &value)
	}
	return value, ok && err == nil, err
}

// Find returns the encoded value of a field, which references the message's buffer.
func Find(tags *kmsg.Tags, number uint32) (data []byte, found bool) {
	tags.Each(func(n uint32, value []byte) {
		if n == number {
			data, found = value, true
		}
	})
	return data, found
}

// codec is a value with its own encoding. Decode must copy the bytes that it keeps.
type codec interface {
	Encode() []byte
	Decode(data []byte) error
}

func encode(pointer any) ([]byte, error) {
	switch v := pointer.(type) {
	case *Empty:
		return nil, nil
	case *string:
		return []byte(*v), nil
	case *[]byte:
		return *v, nil
	case *int32, *int64, *Int32s:
		return binary.Append(nil, binary.BigEndian, v)
	case codec:
		return v.Encode(), nil
	}
	return json.Marshal(pointer)
}

func decode(data []byte, pointer any) (err error) {
	switch v := pointer.(type) {
	case *Empty:
	case *string:
		*v = string(data)
	case *[]byte:
		*v = data
	case *int32, *int64:
		if len(data) != binary.Size(v) {
			return fmt.Errorf("invalid integer of %d bytes", len(data))
		}
		_, err = binary.Decode(data, binary.BigEndian, v)
	case *Int32s:
		*v = make(Int32s, len(data)/4)
		_, err = binary.Decode(data, binary.BigEndian, v)
	case codec:
		err = v.Decode(data)
	default:
		err = json.Unmarshal(data, pointer)
	}
	return err
}
