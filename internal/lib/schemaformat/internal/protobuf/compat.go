package protobuf

import (
	"google.golang.org/protobuf/reflect/protoreflect"

	"minikafka/internal/lib/schemaformat/internal/base"
)

type (
	messageDescriptor = protoreflect.MessageDescriptor
	fieldDescriptor   = protoreflect.FieldDescriptor
)

// CanRead applies the rules that Confluent documents for Protobuf. Messages are matched by name and
// fields by number. Enums may change freely, since a reader preserves unknown values.
func CanRead(reader, writer *Schema) []base.Incompatibility {
	var c checker
	c.Checker = base.NewChecker(c.compare)
	return c.Run(func() base.Problems { return c.compareFiles(reader, writer) })
}

func (c *checker) compareFiles(reader, writer *Schema) base.Problems {
	if r, w := reader.file.Package(), writer.file.Package(); r != w {
		return c.Problemf("PACKAGE_CHANGED", nil, "the writer's package is %q but the reader's is %q, "+
			"which renames every message; keep the package, or use a new subject", w, r)
	}
	var problems base.Problems
	for _, w := range allMessages(writer.file.Messages()) {
		// A message that has moved to an imported file still exists.
		if r, err := reader.types.FindMessageByName(w.FullName()); err == nil {
			problems.Add(c.Check(r.Descriptor(), w, nil))
		} else {
			problems.Add(c.Problemf("MESSAGE_REMOVED", messagePath(w), "the writer can write this message, but the "+
				"reader does not define it; keep the message %s under its name, even if it is unused", w.Name()))
		}
	}
	return problems
}

type checker struct {
	*base.Checker[messageDescriptor]
}

func messagePath(message messageDescriptor) *base.Path {
	return (*base.Path)(nil).Field(string(message.FullName()))
}

func (c *checker) compare(r, w messageDescriptor, _ *base.Path) base.Problems {
	c.Spend(r.Fields().Len() + w.Fields().Len())
	var problems base.Problems
	path := messagePath(r)
	for i := range r.Fields().Len() {
		rf := r.Fields().Get(i)
		wf, fieldPath := w.Fields().ByNumber(rf.Number()), path.Field(string(rf.Name()))
		isAlwaysWritten := wf != nil && isRequired(wf)
		if isRequired(rf) && !isAlwaysWritten {
			problems.Add(c.Problemf("REQUIRED_FIELD_ADDED", fieldPath, "the reader requires field number %d, "+
				"but the writer does not always write it; make the field optional", rf.Number()))
		}
		if wf != nil {
			problems.Add(c.compareField(rf, wf, fieldPath))
		}
	}
	for i := range w.Fields().Len() {
		problems.Add(c.checkRemoval(r, w.Fields().Get(i), path))
	}
	for i := range r.Oneofs().Len() {
		problems.Add(c.checkOneof(r.Oneofs().Get(i), w, path))
	}
	return problems
}

func isRequired(field fieldDescriptor) bool {
	return field.Cardinality() == protoreflect.Required
}

// realOneof returns the oneof of a field, or nil. The oneof of a proto3 optional field does not count.
func realOneof(field fieldDescriptor) protoreflect.OneofDescriptor {
	if field == nil || field.ContainingOneof() == nil || field.ContainingOneof().IsSynthetic() {
		return nil
	}
	return field.ContainingOneof()
}

func (c *checker) checkRemoval(r messageDescriptor, wf fieldDescriptor, path *base.Path) base.Problems {
	rf := r.Fields().ByNumber(wf.Number())
	if rf == nil && isRequired(wf) {
		return c.Problemf("REQUIRED_FIELD_REMOVED", path.Field(string(wf.Name())), "the writer requires field "+
			"number %d, but the reader does not have it; a required field must be in both schemas", wf.Number())
	}
	if oneof := realOneof(wf); oneof != nil {
		if kept := r.Oneofs().ByName(oneof.Name()); kept != nil && realOneof(rf) != kept {
			return c.Problemf("ONEOF_FIELD_REMOVED", path.Field(string(wf.Name())), "the writer's oneof %s has field "+
				"number %d but the reader's does not, so the reader would see an empty oneof; keep the field in "+
				"the oneof, and mark it [deprecated = true] if it is unused", oneof.Name(), wf.Number())
		}
	}
	return nil
}

// checkOneof checks that the writer sets at most one field of the reader's oneof.
func (c *checker) checkOneof(oneof protoreflect.OneofDescriptor, w messageDescriptor, path *base.Path) base.Problems {
	if oneof.IsSynthetic() {
		return nil
	}
	existing := w.Oneofs().ByName(oneof.Name())
	var first fieldDescriptor
	for i := range oneof.Fields().Len() {
		rf := oneof.Fields().Get(i)
		switch wf := w.Fields().ByNumber(rf.Number()); {
		case wf == nil:
		case existing != nil && realOneof(wf) != existing:
			return c.Problemf("FIELD_MOVED_TO_EXISTING_ONEOF", path.Field(string(rf.Name())), "the writer can set "+
				"this field together with a field of the oneof %s, and the reader would keep only one of them; "+
				"leave the field where it was, and add a field with a new number to the oneof", oneof.Name())
		case first == nil:
			first = wf
		case realOneof(wf) == nil || realOneof(wf) != realOneof(first):
			return c.Problemf("MULTIPLE_FIELDS_MOVED_TO_ONEOF", path.Field(string(oneof.Name())), "the writer can set "+
				"both %s and %s, and the reader would keep only one of them; move at most one existing field "+
				"into a new oneof", first.Name(), wf.Name())
		}
	}
	return nil
}

func (c *checker) compareField(r, w fieldDescriptor, path *base.Path) base.Problems {
	var rule string
	hasMessage := r.Message() != nil || w.Message() != nil
	changesMessageKind := hasMessage && r.Kind() != w.Kind()
	switch {
	case r.IsMap() && w.IsMap():
		problems := c.compareField(r.MapKey(), w.MapKey(), path)
		problems.Add(c.compareField(r.MapValue(), w.MapValue(), path.Items()))
		return problems
	case r.IsMap() != w.IsMap() || changesMessageKind:
		rule = "FIELD_KIND_CHANGED"
	case r.Message() != nil && r.Message().FullName() != w.Message().FullName():
		rule = "FIELD_NAMED_TYPE_CHANGED"
	case r.Message() != nil:
		return c.Check(r.Message(), w.Message(), nil)
	case encodingGroup(r.Kind()) != encodingGroup(w.Kind()):
		rule = "FIELD_SCALAR_KIND_CHANGED"
	case r.IsList() != w.IsList() && encodingGroup(r.Kind()) != protoreflect.BytesKind:
		return c.Problemf("FIELD_NUMERIC_LABEL_CHANGED", path, "field number %d is repeated in only one of the "+
			"schemas, and lists of numbers are encoded differently from single numbers; add a field with a new "+
			"number instead", r.Number())
	default:
		return nil
	}
	return c.Problemf(rule, path, "the writer's type %s cannot be read as the reader's type %s; keep the type, "+
		"or add a field with a new number and reserve the old number", describeType(w), describeType(r))
}

// encodingGroup returns one kind for all scalar kinds that can read each other.
func encodingGroup(kind protoreflect.Kind) protoreflect.Kind {
	switch kind { //nolint:exhaustive // the other kinds stand for themselves
	case protoreflect.Int32Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.BoolKind,
		protoreflect.EnumKind:
		return protoreflect.Int64Kind
	case protoreflect.Sint32Kind:
		return protoreflect.Sint64Kind
	case protoreflect.StringKind:
		return protoreflect.BytesKind
	case protoreflect.Sfixed32Kind:
		return protoreflect.Fixed32Kind
	case protoreflect.Sfixed64Kind:
		return protoreflect.Fixed64Kind
	default:
		return kind
	}
}

func describeType(field fieldDescriptor) string {
	switch {
	case field.IsMap():
		return "map<" + describeType(field.MapKey()) + ", " + describeType(field.MapValue()) + ">"
	case field.Message() != nil:
		return field.Kind().String() + " " + string(field.Message().FullName())
	case field.Enum() != nil:
		return "enum " + string(field.Enum().FullName())
	}
	return field.Kind().String()
}
