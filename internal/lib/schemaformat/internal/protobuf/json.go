package protobuf

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// This file adjusts the standard JSON mapping in two ways, so that numbers look as they do in the
// other formats: 64-bit integers are not quoted, and a confluent.type.Decimal is a number.

const decimalName = "confluent.type.Decimal"

func isDecimal(message messageDescriptor) bool {
	has := func(name protoreflect.Name, kind protoreflect.Kind) bool {
		field := message.Fields().ByName(name)
		return field != nil && field.Kind() == kind && !field.IsList()
	}
	return message.FullName() == decimalName && message.Fields().Len() == 3 &&
		has("value", protoreflect.BytesKind) && has("scale", protoreflect.Int32Kind)
}

// formatDecimal returns a JSON number, or false if m is to be printed as a message.
func formatDecimal(m protoreflect.Message) (string, bool) {
	if !isDecimal(m.Descriptor()) || len(m.GetUnknown()) > 0 {
		return "", false
	}
	fields := m.Descriptor().Fields()
	data, scale := m.Get(fields.ByName("value")).Bytes(), int(m.Get(fields.ByName("scale")).Int())
	if len(data) == 0 || len(data) > maxDecimalDigits/3 || scale < 0 || scale > maxDecimalDigits {
		return "", false
	}
	return jsontree.FormatScaled(jsontree.FromTwosComplement(data), scale), true
}

// maxDecimalDigits bounds the growth of a decimal. Longer ones keep the form of a message.
const maxDecimalDigits = 150

// encodeDecimal is the inverse of formatDecimal. A decimal gets the precision 0, which means unlimited.
func (e *encoder) encodeDecimal(v *jsontree.Value, message messageDescriptor, path *base.Path) error {
	unscaled, scale := jsontree.ParseScaled(v.Text, maxDecimalDigits)
	if unscaled == nil {
		return path.Errorf("the decimal %s has more than %d digits", v, maxDecimalDigits)
	}
	e.out = protowire.AppendTag(e.out, message.Fields().ByName("value").Number(), protowire.BytesType)
	e.out = protowire.AppendBytes(e.out, jsontree.ToTwosComplement(unscaled, 0))
	if scale != 0 {
		e.out = protowire.AppendTag(e.out, message.Fields().ByName("scale").Number(), protowire.VarintType)
		e.out = protowire.AppendVarint(e.out, uint64(scale))
	}
	return nil
}
