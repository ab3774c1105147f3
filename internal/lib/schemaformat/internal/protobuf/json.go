package protobuf

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/reflect/protoreflect"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// This file adjusts the standard JSON mapping in two ways, so that numbers look as they do in the
// other formats: 64-bit integers are not quoted, and a confluent.type.Decimal is a number.

const decimalName = "confluent.type.Decimal"

// standardizeMessage converts the decimals in the JSON form of a message to the standard mapping.
// It skips what does not match the descriptor, which the library reports. anys counts the enclosing
// values of google.protobuf.Any.
func (s *Schema) standardizeMessage(v *jsontree.Value, message messageDescriptor, path *base.Path, anys int) error {
	switch {
	case !v.Is(jsontree.Object):
		return nil
	case message.FullName() == anyName:
		return s.standardizeAny(v, path, anys+1)
	case specialMessage(message.FullName()) != nil:
		return nil
	}
	for _, member := range v.Items {
		if field := s.fieldByKey(message, member.Key); field != nil {
			if err := s.standardizeField(member, field, path.Field(member.Key), anys); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Schema) standardizeAny(v *jsontree.Value, path *base.Path, anys int) error {
	if anys > maxAnyNesting {
		return base.TooLargef("it nests google.protobuf.Any more than %d levels deep", maxAnyNesting)
	}
	typeURL, _ := v.GetString("@type")
	typ, _ := s.types.FindMessageByURL(typeURL)
	if typ == nil {
		return nil
	}
	if typ.Descriptor().FullName() == anyName {
		v = v.Get("value")
	}
	return s.standardizeMessage(v, typ.Descriptor(), path, anys)
}

// fieldByKey returns the field or extension that a JSON member names, or nil. The order of the
// lookups is that of protojson.
func (s *Schema) fieldByKey(message messageDescriptor, key string) fieldDescriptor {
	if strings.HasPrefix(key, "[") && strings.HasSuffix(key, "]") {
		if extension, err := s.types.FindExtensionByName(protoreflect.FullName(key[1 : len(key)-1])); err == nil {
			return extension.TypeDescriptor()
		}
		return nil
	}
	if field := message.Fields().ByJSONName(key); field != nil {
		return field
	}
	return message.Fields().ByTextName(key)
}

func (s *Schema) standardizeField(v *jsontree.Value, field fieldDescriptor, path *base.Path, anys int) error {
	values := []*jsontree.Value{v}
	if field.IsList() || field.IsMap() {
		values, path = v.Items, path.Items()
	}
	if field.IsMap() {
		field = field.MapValue()
	}
	if field.Message() == nil {
		return nil
	}
	for _, value := range values {
		if err := s.standardizeMessage(value, field.Message(), path, anys); err != nil {
			return err
		}
		if err := standardizeDecimal(value, field.Message(), path); err != nil {
			return err
		}
	}
	return nil
}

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

// standardizeDecimal is the inverse of formatDecimal. A decimal gets the precision 0, which means unlimited.
func standardizeDecimal(v *jsontree.Value, message messageDescriptor, path *base.Path) error {
	if !isDecimal(message) || v.Kind != jsontree.Number {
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
			itemPath = path.Field(item.Key)
			if consume(utf8.RuneCount(jsontree.AppendString(nil, item.Key)) + 1) {
				return itemPath, true
			}
		}
		if found, ok := findColumn(item, itemPath, remaining); ok {
			return found, true
		}
	}
	return path, consume(1)
}
