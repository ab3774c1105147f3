package protobuf

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/reflect/protoreflect"

	"minikafka/schemaregistry/format/internal/base"
	"minikafka/schemaregistry/format/internal/jsontree"
)

// This file adjusts the standard JSON mapping in two ways, so that numbers look as they do in the
// other formats: 64-bit integers are not quoted, and a confluent.type.Decimal is a number.

const decimalName = "confluent.type.Decimal"

// visitor may replace the content of v, a single value of the field.
type visitor func(v *jsontree.Value, field protoreflect.FieldDescriptor, path *base.Path) error

// walkJSON visits the field values in the JSON form of a message, innermost first.
// It skips what does not match the descriptor, which the library reports.
func walkJSON(v *jsontree.Value, message protoreflect.MessageDescriptor, path *base.Path, visit visitor) error {
	if v.Kind != jsontree.Object || message.ParentFile().Package() == "google.protobuf" {
		return nil
	}
	for _, member := range v.Items {
		field := message.Fields().ByTextName(member.Key)
		if field == nil {
			field = message.Fields().ByJSONName(member.Key)
		}
		if field == nil {
			continue
		}
		if err := walkField(member, field, path.Field(member.Key), visit); err != nil {
			return err
		}
	}
	return nil
}

func walkField(v *jsontree.Value, field protoreflect.FieldDescriptor, path *base.Path, visit visitor) error {
	values := []*jsontree.Value{v}
	if field.IsList() || field.IsMap() {
		values, path = v.Items, path.Items()
	}
	if field.IsMap() {
		field = field.MapValue()
	}
	for _, value := range values {
		if field.Message() != nil {
			if err := walkJSON(value, field.Message(), path, visit); err != nil {
				return err
			}
		}
		if err := visit(value, field, path); err != nil {
			return err
		}
	}
	return nil
}

func isInteger(field protoreflect.FieldDescriptor) bool {
	if message := field.Message(); message != nil {
		return message.FullName() == "google.protobuf.Int64Value" || message.FullName() == "google.protobuf.UInt64Value"
	}
	kind := field.Kind().String()
	return strings.HasSuffix(kind, "32") || strings.HasSuffix(kind, "64")
}

func isDecimal(field protoreflect.FieldDescriptor) bool {
	return field.Message() != nil && field.Message().FullName() == decimalName && field.Message().Fields().Len() == 3
}

// simplifyValue converts a value from the standard mapping to the form that Decode returns.
func simplifyValue(v *jsontree.Value, field protoreflect.FieldDescriptor, _ *base.Path) error {
	if isInteger(field) {
		v.Kind = jsontree.Number
	}
	encoded, ok := v.GetString("value")
	if !isDecimal(field) || !ok || !v.Get("scale").Is(jsontree.Number) {
		return nil
	}
	data, _ := base64.StdEncoding.DecodeString(encoded)
	scale, _ := strconv.Atoi(v.Get("scale").Text)
	if len(data) > 0 && len(data) <= maxDecimalDigits/3 && scale >= 0 && scale <= maxDecimalDigits {
		text := jsontree.FormatScaled(jsontree.FromTwosComplement(data), scale)
		*v = jsontree.Value{Kind: jsontree.Number, Key: v.Key, Text: text}
	}
	return nil
}

// maxDecimalDigits bounds the growth of a decimal. Longer ones keep the form of a message.
const maxDecimalDigits = 150

// standardizeValue is the inverse of simplifyValue. The library accepts unquoted integers.
// A decimal gets the precision 0, which means unlimited.
func standardizeValue(v *jsontree.Value, field protoreflect.FieldDescriptor, path *base.Path) error {
	if !isDecimal(field) || v.Kind != jsontree.Number {
		return nil
	}
	unscaled, scale := jsontree.ParseScaled(v.Text, maxDecimalDigits)
	if unscaled == nil {
		return path.Errorf("the decimal %s has more than %d digits", v, maxDecimalDigits)
	}
	encoded := base64.StdEncoding.EncodeToString(jsontree.ToTwosComplement(unscaled, 0))
	*v = jsontree.Value{Kind: jsontree.Object, Key: v.Key, Items: []*jsontree.Value{
		{Kind: jsontree.String, Key: "value", Text: encoded},
		{Kind: jsontree.Number, Key: "scale", Text: strconv.Itoa(scale)},
	}}
	return nil
}

// locateError replaces the column in an error of protojson, which refers to the compact form of root,
// with the path of the field.
func locateError(err error, root *jsontree.Value) error {
	err = libraryError(err)
	if strings.Contains(err.Error(), "exceeded max recursion depth") {
		return base.TooDeep(maxNesting)
	}
	match := regexp.MustCompile(`(?s)^(?:syntax error )?\(line 1:(\d+)\): (.*)`).FindStringSubmatch(err.Error())
	if match == nil {
		return err
	}
	column, _ := strconv.Atoi(match[1])
	remaining := column - 1
	path, _ := findColumn(root, nil, &remaining)
	detail := match[2]
	if token, ok := strings.CutPrefix(detail, "unexpected token "); ok {
		detail = fmt.Sprintf("the value starts with %s, which does not match the type in the schema", token)
	}
	return path.Errorf("%s", detail)
}

// findColumn returns the path of the innermost member that covers the character at *remaining in the
// compact form of v. If v ends before that character, it deducts the length of v and returns false.
func findColumn(v *jsontree.Value, path *base.Path, remaining *int) (*base.Path, bool) {
	consume := func(characters int) bool {
		*remaining -= characters
		return *remaining < 0
	}
	if len(v.Items) == 0 {
		return path, consume(utf8.RuneCount(v.Append(nil, jsontree.Style{})))
	}
	for i, item := range v.Items {
		if consume(1) { // the opening bracket or a comma
			return path, true
		}
		itemPath := path.Index(i)
		if v.Kind == jsontree.Object {
			if itemPath = path.Field(item.Key); consume(utf8.RuneCount(jsontree.AppendString(nil, item.Key)) + 1) {
				return itemPath, true
			}
		}
		if found, ok := findColumn(item, itemPath, remaining); ok {
			return found, true
		}
	}
	return path, consume(1)
}
