package protobuf

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// This file checks what the libraries assume about descriptors without checking it themselves.

const anyName = "google.protobuf.Any"

// specialMessage returns the standard definition of a message with a special JSON form, or nil.
// protojson recognizes these messages by their name alone.
func specialMessage(name protoreflect.FullName) messageDescriptor {
	short, ok := strings.CutPrefix(string(name), "google.protobuf.")
	if !ok {
		return nil
	}
	path := "google/protobuf/wrappers.proto"
	switch short {
	case "Any":
		path = "google/protobuf/any.proto"
	case "Timestamp":
		path = "google/protobuf/timestamp.proto"
	case "Duration":
		path = "google/protobuf/duration.proto"
	case "FieldMask":
		path = "google/protobuf/field_mask.proto"
	case "Struct", "Value", "ListValue":
		path = "google/protobuf/struct.proto"
	}
	return wellKnownFile(path).Messages().ByName(protoreflect.Name(short))
}

// shapes summarizes the declarations of a schema and its imports.
type shapes struct {
	// recordErr is set if records cannot be converted, because a well-known type is redefined.
	recordErr error
	// scanWidth is the longest list that the libraries scan for one value of a record. dynamicpb
	// clears each member of a oneof, and the linker's descriptors search fields and enum values linearly.
	scanWidth int
}

// declarations is a file or a message.
type declarations interface {
	Messages() protoreflect.MessageDescriptors
	Enums() protoreflect.EnumDescriptors
}

// inspect adds the declarations in parent. linear is set if they are the linker's descriptors, which
// protodesc has rejected. It returns an error for a malformed map entry.
func (s *shapes) inspect(parent declarations, linear bool) error {
	for i := 0; linear && i < parent.Enums().Len(); i++ {
		s.scanWidth = max(s.scanWidth, parent.Enums().Get(i).Values().Len())
	}
	for i := range parent.Messages().Len() {
		message := parent.Messages().Get(i)
		if message.IsMapEntry() && !isValidMapEntry(message) {
			return fmt.Errorf("%s has the option map_entry, but not the key and value of a map", message.FullName())
		}
		if standard := specialMessage(message.FullName()); standard != nil && !sameShape(message, standard) {
			s.recordErr = fmt.Errorf("the schema redefines %s; import %q instead",
				message.FullName(), standard.ParentFile().Path())
		}
		if linear {
			s.scanWidth = max(s.scanWidth, message.Fields().Len())
		}
		for j := range message.Oneofs().Len() {
			s.scanWidth = max(s.scanWidth, message.Oneofs().Get(j).Fields().Len())
		}
		if err := s.inspect(message, linear); err != nil {
			return err
		}
	}
	return nil
}

func isValidMapEntry(entry messageDescriptor) bool {
	key, value := entry.Fields().ByNumber(1), entry.Fields().ByNumber(2)
	if entry.Fields().Len() != 2 || key == nil || value == nil {
		return false
	}
	isValidKey := key.Message() == nil && key.Cardinality() != protoreflect.Repeated
	isNestedMap := value.Message() != nil && value.Message().IsMapEntry()
	return isValidKey && value.Cardinality() != protoreflect.Repeated && !isNestedMap
}

// sameShape reports whether a message has exactly the fields of a standard message.
func sameShape(message, standard messageDescriptor) bool {
	if message.Fields().Len() != standard.Fields().Len() || message.Oneofs().Len() != standard.Oneofs().Len() ||
		message.ExtensionRanges().Len() > 0 {
		return false
	}
	for i := range standard.Fields().Len() {
		want := standard.Fields().Get(i)
		got := message.Fields().ByNumber(want.Number())
		if got == nil || got.HasDefault() || got.Cardinality() != want.Cardinality() || got.IsMap() != want.IsMap() ||
			(got.ContainingOneof() == nil) != (want.ContainingOneof() == nil) {
			return false
		}
		// An entry must be valid before describeType follows it.
		isInvalidMap := got.IsMap() && !isValidMapEntry(got.Message())
		if isInvalidMap || describeType(got) != describeType(want) {
			return false
		}
	}
	return true
}
