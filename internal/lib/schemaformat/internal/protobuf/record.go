package protobuf

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// Decode converts message indexes and a binary message to JSON.
func (s *Schema) Decode(payload []byte, maxBytes int) ([]byte, error) {
	if s.recordErr != nil {
		return nil, s.recordErr
	}
	descriptor, data, err := s.selectMessage(payload)
	if err != nil {
		return nil, err
	}
	return Message{s, descriptor}.Decode(data, maxBytes)
}

// Message converts between JSON and one binary message of a schema, without message indexes.
type Message struct {
	schema     *Schema
	descriptor messageDescriptor
}

// Message returns the message with the given full name or unique suffix, or for "" the first.
func (s *Schema) Message(name string) (Message, error) {
	if s.recordErr != nil {
		return Message{}, s.recordErr
	}
	descriptor, err := s.findMessage(name)
	return Message{s, descriptor}, err
}

// Name returns the full name of m.
func (m Message) Name() string { return string(m.descriptor.FullName()) }

// Decode converts a binary message to JSON.
func (m Message) Decode(data []byte, maxBytes int) ([]byte, error) {
	r := renderer{measurer: m.schema.newMeasurer(maxBytes), maxBytes: maxBytes}
	if message := r.unmarshal(data, m.descriptor, false); message != nil {
		r.renderMessage(message)
	}
	if !r.proceed(0) {
		return nil, r.err
	}
	return r.out, nil
}

func (s *Schema) newMeasurer(maxBytes int) measurer {
	return measurer{budget: new(base.NewDecodeBudget(maxBytes)), types: s.types, scanCost: s.scanWidth / 4}
}

// MessageName returns the full name of the message that a payload's indexes select, or "".
func (s *Schema) MessageName(payload []byte) string {
	message, _, err := s.selectMessage(payload)
	if err != nil {
		return ""
	}
	return string(message.FullName())
}

// selectMessage returns the message that a payload's indexes select, and the data after them.
//
// Confluent's serializers for Python and Go count the entries of maps as nested messages, and the one
// for JavaScript does not. The first counting is used unless only the second matches the data.
func (s *Schema) selectMessage(payload []byte) (messageDescriptor, []byte, error) {
	indexes, data, err := readIndexes(payload)
	if err != nil {
		return nil, nil, err
	}
	message, err := s.followIndexes(indexes, true)
	other, _ := s.followIndexes(indexes, false)
	isAmbiguous := other != nil && other != message
	if isAmbiguous && message == nil {
		return other, data, nil
	}
	if isAmbiguous && !s.matches(data, message) && s.matches(data, other) {
		return other, data, nil
	}
	return message, data, err
}

// matches reports whether message declares all fields of data, or of the start of a large record.
func (s *Schema) matches(data []byte, message messageDescriptor) bool {
	m := s.newMeasurer(0)
	err := m.skipMessage(data, message, nil, 0)
	isWellFormed := err == nil || errors.Is(err, base.ErrTooLarge)
	return !m.sawUnknown && isWellFormed
}

// readIndexes reads Confluent's message indexes: a count and that many indexes of nested messages,
// as zigzag varints. The count 0 stands for the first message.
func readIndexes(payload []byte) (indexes []int64, data []byte, err error) {
	const malformed = "the Protobuf message indexes after the schema ID are malformed"
	count, length := binary.Varint(payload)
	if length <= 0 || count < 0 || count > maxNesting {
		return nil, nil, errors.New(malformed)
	}
	data, indexes = payload[length:], make([]int64, max(count, 1))
	for i := range count {
		indexes[i], length = binary.Varint(data)
		if length <= 0 {
			return nil, nil, errors.New(malformed)
		}
		data = data[length:]
	}
	return indexes, data, nil
}

func (s *Schema) followIndexes(indexes []int64, countMapEntries bool) (message messageDescriptor, _ error) {
	messages := s.file.Messages()
	for _, index := range indexes {
		message = messageAt(messages, index, countMapEntries)
		if message == nil || message.IsMapEntry() {
			return nil, fmt.Errorf("the schema has no message with the index %d", index)
		}
		messages = message.Messages()
	}
	return message, nil
}

// messageAt returns the message at an index, or nil.
func messageAt(messages protoreflect.MessageDescriptors, index int64, countMapEntries bool) messageDescriptor {
	for i := range messages.Len() {
		if message := messages.Get(i); countMapEntries || !message.IsMapEntry() {
			if index == 0 {
				return message
			}
			index--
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
	m, err := s.Message(name)
	if err != nil {
		return nil, err
	}
	return m.AppendEncoded(appendIndexes(nil, m.descriptor), text)
}

// AppendEncoded converts JSON to a binary message, and appends it to dst.
func (m Message) AppendEncoded(dst, text []byte) ([]byte, error) {
	value, err := jsontree.ParseRecordOf(text, min(base.MaxRecordValues, maxScanWork/max(m.schema.scanWidth, 1)))
	if err != nil {
		return nil, err
	}
	e := encoder{schema: m.schema, out: slices.Grow(dst, len(text))}
	if err := e.encodeMessage(value, m.descriptor, nil); err != nil {
		return nil, err
	}
	return e.out, nil
}

// findMessage returns the message with the given full name or unique suffix, or for "" the first.
func (s *Schema) findMessage(name string) (protoreflect.MessageDescriptor, error) {
	if s.file.Messages().Len() == 0 {
		return nil, errors.New("the schema defines no message")
	}
	name = strings.TrimPrefix(name, ".")
	if first := s.file.Messages().Get(0); name == "" && !first.IsMapEntry() {
		return first, nil
	}
	if typ, err := s.types.FindMessageByName(protoreflect.FullName(name)); err == nil {
		if message := typ.Descriptor(); message.ParentFile() == s.file && !message.IsMapEntry() {
			return message, nil
		}
	}
	all := allMessages(s.file.Messages())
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
