package protobuf

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// This file prints options. The output of prototext is unstable on purpose, so it cannot be stored.

func (p *printer) printOptionStatements(options proto.Message) {
	p.blank = true
	for _, option := range p.formatOptions(options) {
		p.line("option %s;", option)
	}
}

func bracketed(options []string) string {
	if len(options) == 0 {
		return ""
	}
	return " [" + strings.Join(options, ", ") + "]"
}

// formatFieldOptions includes default and json_name, which a descriptor does not store as options.
func (p *printer) formatFieldOptions(field *fieldProto) []string {
	var options []string
	if field.DefaultValue != nil {
		value := field.GetDefaultValue()
		if field.GetType() == descriptorpb.FieldDescriptorProto_TYPE_STRING {
			value = quote(value, false)
		} else if field.GetType() == descriptorpb.FieldDescriptorProto_TYPE_BYTES {
			value = `"` + value + `"` // already escaped
		} else if bits := floatBits(field); bits > 0 {
			// Compilers differ in how they spell the same number.
			if number, err := strconv.ParseFloat(value, bits); err == nil {
				value = formatFloat(number, bits)
			}
		}
		options = append(options, "default = "+value)
	}
	// Some compilers fill in the default JSON name, and others do not.
	name := field.GetJsonName()
	if field.JsonName != nil && field.Extendee == nil && name != jsonName(field.GetName()) {
		options = append(options, "json_name = "+quote(name, false))
	}
	return append(options, p.formatOptions(field.GetOptions())...)
}

func floatBits(field *fieldProto) int {
	switch field.GetType() { //nolint:exhaustive // other types have no width
	case descriptorpb.FieldDescriptorProto_TYPE_FLOAT:
		return 32
	case descriptorpb.FieldDescriptorProto_TYPE_DOUBLE:
		return 64
	}
	return 0
}

// jsonName returns the default JSON name of a field: underscores are removed and capitalize the next letter.
func jsonName(name string) string {
	parts := strings.Split(name, "_")
	for i, part := range parts {
		if i > 0 && part != "" {
			parts[i] = strings.ToUpper(part[:1]) + part[1:]
		}
	}
	return strings.Join(parts, "")
}

// formatOptions returns "name = value" for each option, ordered by name with custom options last.
func (p *printer) formatOptions(options proto.Message) []string {
	var result []string
	uninterpreted := slices.Clone(p.unresolved[options])
	message := options.ProtoReflect()
	for _, field := range populatedFields(message) {
		name := string(field.Name())
		if field.IsExtension() {
			name = "(" + string(field.FullName()) + ")"
		}
		for _, value := range fieldValues(message, field) {
			switch {
			case p.isFull():
			case name == "uninterpreted_option":
				uninterpreted = append(uninterpreted, value.Message().Interface().(*descriptorpb.UninterpretedOption))
			default:
				result = append(result, p.charge(name+" = "+p.formatValue(field, value)))
			}
		}
	}
	for _, option := range uninterpreted {
		if !p.isFull() {
			result = append(result, p.charge(formatUninterpreted(option)))
		}
	}
	return result
}

// charge counts text toward the printer's limit, and returns it.
func (p *printer) charge(text string) string {
	p.optionBytes += len(text)
	return text
}

func populatedFields(message protoreflect.Message) []protoreflect.FieldDescriptor {
	var fields []protoreflect.FieldDescriptor
	message.Range(func(field protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		fields = append(fields, field)
		return true
	})
	slices.SortFunc(fields, func(a, b protoreflect.FieldDescriptor) int {
		switch {
		case a.IsExtension() == b.IsExtension():
			return strings.Compare(string(a.FullName()), string(b.FullName()))
		case a.IsExtension():
			return 1
		}
		return -1
	})
	return fields
}

// fieldValues returns the elements of a repeated field, or the value of another field.
func fieldValues(message protoreflect.Message, field protoreflect.FieldDescriptor) []protoreflect.Value {
	value := message.Get(field)
	if !field.IsList() {
		return []protoreflect.Value{value}
	}
	values := make([]protoreflect.Value, value.List().Len())
	for i := range values {
		values[i] = value.List().Get(i)
	}
	return values
}

// formatValue returns a single value, or all entries of a map, in the text format.
func (p *printer) formatValue(field protoreflect.FieldDescriptor, value protoreflect.Value) string {
	switch v := value.Interface().(type) {
	case protoreflect.Message:
		return p.formatMessage(v)
	case protoreflect.Map:
		var entries []string
		v.Range(func(key protoreflect.MapKey, value protoreflect.Value) bool {
			entries = append(entries, p.charge(fmt.Sprintf("{ key: %s, value: %s }",
				p.formatValue(field.MapKey(), key.Value()), p.formatValue(field.MapValue(), value))))
			return !p.isFull()
		})
		slices.Sort(entries)
		return "[" + strings.Join(entries, ", ") + "]"
	case protoreflect.EnumNumber:
		if named := field.Enum().Values().ByNumber(v); named != nil {
			return string(named.Name())
		}
	case string:
		return quote(v, false)
	case []byte:
		return quote(string(v), true)
	case float32:
		return formatFloat(float64(v), 32)
	case float64:
		return formatFloat(v, 64)
	}
	return value.String()
}

func (p *printer) formatMessage(message protoreflect.Message) string {
	var members []string
	for _, field := range populatedFields(message) {
		var values []string
		for _, value := range fieldValues(message, field) {
			values = append(values, p.charge(p.formatValue(field, value)))
			if p.isFull() {
				return ""
			}
		}
		text := strings.Join(values, ", ")
		if field.IsList() {
			text = "[" + text + "]"
		}
		members = append(members, p.charge(field.TextName()+": "+text))
	}
	if len(members) == 0 {
		return "{}"
	}
	return "{ " + strings.Join(members, ", ") + " }"
}

func formatFloat(value float64, bits int) string {
	switch {
	case math.IsNaN(value):
		return "nan"
	case math.IsInf(value, 1):
		return "inf"
	case math.IsInf(value, -1):
		return "-inf"
	case value == 0 && math.Signbit(value):
		return "-0.0"
	}
	// Square Wire, the parser of Confluent's Java clients, ends a number at a plus sign.
	return strings.Replace(strconv.FormatFloat(value, 'g', -1, bits), "e+", "e", 1)
}

func formatUninterpreted(option *descriptorpb.UninterpretedOption) string {
	var parts []string
	for _, part := range option.GetName() {
		if part.GetIsExtension() {
			parts = append(parts, "("+part.GetNamePart()+")")
		} else {
			parts = append(parts, part.GetNamePart())
		}
	}
	value := option.GetIdentifierValue()
	switch {
	case option.PositiveIntValue != nil:
		value = strconv.FormatUint(option.GetPositiveIntValue(), 10)
	case option.NegativeIntValue != nil:
		value = strconv.FormatInt(option.GetNegativeIntValue(), 10)
	case option.DoubleValue != nil:
		value = formatFloat(option.GetDoubleValue(), 64)
	case option.AggregateValue != nil:
		value = "{ " + joinTokens(option.GetAggregateValue()) + " }"
	case option.IdentifierValue == nil:
		value = quote(string(option.GetStringValue()), false)
	}
	return strings.Join(parts, ".") + " = " + value
}

// joinTokens removes the spaces that the compiler puts within negative numbers and qualified names, as in "- 90"
// and "[ a . b ]". Square Wire cannot parse those.
func joinTokens(aggregate string) string {
	var out []byte
	isJoined := true // Whether the next token follows without a space.
	for rest := aggregate; rest != ""; {
		length := 0
		for length < len(rest) && rest[length] != ' ' {
			length += tokenLength(rest[length:]) // A string may contain spaces.
		}
		token := rest[:length]
		rest = strings.TrimLeft(rest[length:], " ")
		isSeparator := token == "." || token == "/"
		if !isJoined && !isSeparator {
			out = append(out, ' ')
		}
		out = append(out, token...)
		isJoined = isSeparator || token == "-"
	}
	return string(out)
}

// quote returns a string literal. Unprintable bytes, and if binary all bytes beyond ASCII, are octal.
func quote(text string, binary bool) string {
	out := []byte{'"'}
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		isBinaryByte := binary && r >= utf8.RuneSelf
		switch i := strings.IndexRune("\"\\\n\r\t", r); {
		case i >= 0:
			out = append(out, '\\', `"\nrt`[i])
		case unicode.IsPrint(r) && r != utf8.RuneError && !isBinaryByte:
			out = append(out, text[:size]...)
		default:
			for _, b := range []byte(text[:size]) {
				out = fmt.Appendf(out, `\%03o`, b)
			}
		}
		text = text[size:]
	}
	return string(append(out, '"'))
}
