package protobuf

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/runtime/protoiface"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"minikafka/schemaregistry/format/internal/base"
	"minikafka/schemaregistry/format/internal/jsontree"
)

// Decode converts message indexes and a binary message to JSON.
func (s *Schema) Decode(payload []byte, maxBytes int) ([]byte, error) {
	descriptor, data, err := s.readIndexes(payload)
	if err != nil {
		return nil, err
	}
	m := measurer{budget: new(base.NewDecodeBudget(maxBytes)), types: s.types}
	if err := m.measure(data, descriptor); err != nil {
		return nil, err
	}
	message := dynamicpb.NewMessage(descriptor)
	if err := (proto.UnmarshalOptions{Resolver: s.types}).Unmarshal(data, message); err != nil {
		return nil, libraryError(err)
	}
	options := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true, Resolver: anyResolver{s.types}}
	text, err := options.Marshal(message)
	if err != nil {
		return nil, libraryError(err)
	}
	// The library's whitespace varies on purpose, so its output is always printed again.
	budget := maxBytes/2 + 1000 // each value has at least one character and a separator
	value, err := jsontree.Parse(string(text), &budget)
	if err != nil {
		return nil, err
	}
	_ = walkJSON(value, descriptor, nil, simplifyValue)
	return value.Append(nil, jsontree.Style{}), nil
}

// MessageName returns the full name of the message that a payload's indexes select, or "".
func (s *Schema) MessageName(payload []byte) string {
	message, _, err := s.readIndexes(payload)
	if err != nil {
		return ""
	}
	return string(message.FullName())
}

// readIndexes reads Confluent's message indexes: a count and that many indexes of nested messages,
// as zigzag varints. The count 0 stands for the first message.
func (s *Schema) readIndexes(payload []byte) (protoreflect.MessageDescriptor, []byte, error) {
	errMalformed := errors.New("the Protobuf message indexes after the schema ID are malformed")
	count, length := binary.Varint(payload)
	if length <= 0 || count < 0 {
		return nil, nil, errMalformed
	}
	payload = payload[length:]
	var message protoreflect.MessageDescriptor
	messages := s.file.Messages()
	for range max(count, 1) {
		var index int64
		if count > 0 {
			if index, length = binary.Varint(payload); length <= 0 {
				return nil, nil, errMalformed
			}
			payload = payload[length:]
		}
		if index < 0 || index >= int64(messages.Len()) {
			return nil, nil, fmt.Errorf("the schema has no message with the index %d", index)
		}
		if message = messages.Get(int(index)); message.IsMapEntry() {
			if message = explicitMessage(messages, int(index)); message == nil {
				return nil, nil, fmt.Errorf("the message index %d selects the entry of a map", index)
			}
		}
		messages = message.Messages()
	}
	return message, payload, nil
}

// explicitMessage returns the message at an index that does not count map entries, or nil.
// Confluent's JavaScript serializer counts in this way, unlike those for Python and Go.
func explicitMessage(messages protoreflect.MessageDescriptors, index int) protoreflect.MessageDescriptor {
	for i := range messages.Len() {
		if !messages.Get(i).IsMapEntry() {
			if index--; index < 0 {
				return messages.Get(i)
			}
		}
	}
	return nil
}

func appendIndexes(dst []byte, message protoreflect.MessageDescriptor) []byte {
	var indexes []int
	for d := protoreflect.Descriptor(message); d.Parent() != nil; d = d.Parent() {
		indexes = append(indexes, d.Index())
	}
	if slices.Equal(indexes, []int{0}) {
		return append(dst, 0)
	}
	dst = binary.AppendVarint(dst, int64(len(indexes)))
	for _, index := range slices.Backward(indexes) {
		dst = binary.AppendVarint(dst, int64(index))
	}
	return dst
}

// Encode converts JSON to message indexes and a binary message.
func (s *Schema) Encode(text []byte, name string) ([]byte, error) {
	descriptor, err := s.findMessage(name)
	if err != nil {
		return nil, err
	}
	value, err := jsontree.ParseRecord(text)
	if err != nil {
		return nil, err
	}
	if err := walkJSON(value, descriptor, nil, standardizeValue); err != nil {
		return nil, err
	}
	message := dynamicpb.NewMessage(descriptor)
	options := protojson.UnmarshalOptions{Resolver: anyResolver{s.types}, RecursionLimit: maxNesting + 1}
	if err := options.Unmarshal(value.Append(nil, jsontree.Style{}), message); err != nil {
		return nil, locateError(err, value)
	}
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend(appendIndexes(nil, descriptor), message)
}

// findMessage returns the message with the given full name or unique suffix, or for "" the first.
func (s *Schema) findMessage(name string) (protoreflect.MessageDescriptor, error) {
	all := allMessages(s.file.Messages())
	if len(all) == 0 {
		return nil, errors.New("the schema defines no message")
	}
	name = strings.TrimPrefix(name, ".")
	var matches []protoreflect.MessageDescriptor
	for _, message := range all {
		if name == "" || string(message.FullName()) == name {
			return message, nil
		}
		if strings.HasSuffix(string(message.FullName()), "."+name) {
			matches = append(matches, message)
		}
	}
	if len(matches) != 1 {
		return nil, fmt.Errorf("%s does not identify one message; use one of %s",
			base.Quote(name), strings.Join(s.Messages(), ", "))
	}
	return matches[0], nil
}

// anyResolver resolves the type of a google.protobuf.Any. A type that the schema does not import is
// shown as {"@type": url, "value": base64}, so that the rest of the record remains readable.
type anyResolver struct{ *dynamicpb.Types }

func (r anyResolver) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	if typ, err := r.Types.FindMessageByURL(url); err == nil {
		return typ, nil
	}
	return opaqueType{(&wrapperspb.BytesValue{}).ProtoReflect().Type()}, nil
}

type opaqueType struct{ protoreflect.MessageType }

func (opaqueType) New() protoreflect.Message {
	value := &wrapperspb.BytesValue{}
	return opaqueMessage{value.ProtoReflect(), value}
}

// opaqueMessage has the JSON form of a BytesValue, and its value as its binary form.
type opaqueMessage struct {
	protoreflect.Message
	value *wrapperspb.BytesValue
}

func (m opaqueMessage) Interface() protoreflect.ProtoMessage { return m }
func (m opaqueMessage) ProtoReflect() protoreflect.Message   { return m }

func (m opaqueMessage) ProtoMethods() *protoiface.Methods {
	return &protoiface.Methods{
		Flags: protoiface.SupportMarshalDeterministic | protoiface.SupportUnmarshalDiscardUnknown,
		Marshal: func(in protoiface.MarshalInput) (protoiface.MarshalOutput, error) {
			return protoiface.MarshalOutput{Buf: append(in.Buf, m.value.GetValue()...)}, nil
		},
		Unmarshal: func(in protoiface.UnmarshalInput) (protoiface.UnmarshalOutput, error) {
			m.value.Value = in.Buf
			return protoiface.UnmarshalOutput{}, nil
		},
	}
}
