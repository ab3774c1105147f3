package protobuf

import (
	"cmp"
	"encoding/base64"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

const (
	valueName     = "google.protobuf.Value"
	nullValueName = "google.protobuf.NullValue"
)

// encoder is the inverse of renderer. It accepts what protojson does, and writes the fields in the order of their
// numbers. protojson itself knows neither decimals nor unknown fields, and builds each message by reflection first.
type encoder struct {
	schema *Schema
	out    []byte
	depth  int
	anys   int // The enclosing values of google.protobuf.Any. Required fields are optional in them.
}

// encodeMessage appends the fields of a message.
func (e *encoder) encodeMessage(v *jsontree.Value, message messageDescriptor, path *base.Path) error {
	e.depth++
	defer func() { e.depth-- }()
	if e.depth > maxNesting+1 {
		return base.TooDeep(maxNesting)
	}
	name := message.FullName()
	hasAnyMembers := name == valueName || name == "google.protobuf.Struct"
	switch {
	case v.Kind == jsontree.Number && isDecimal(message):
		return e.encodeDecimal(v, message, path)
	case specialMessage(name) == nil, !hasAnyMembers && v.Get(unknownKey) != nil && v.Get("@type") == nil:
		return e.encodeMembers(v, message, path, "")
	case name == anyName:
		return e.encodeAny(v, path)
	}
	return e.encodeWellKnown(v, message, path)
}

// member is a JSON member with its field.
type member struct {
	number protowire.Number
	field  fieldDescriptor
	value  *jsontree.Value
}

// encodeMembers appends the members of an object, except one with the name ignored, if that is not empty.
func (e *encoder) encodeMembers(v *jsontree.Value, message messageDescriptor, path *base.Path, ignored string) error {
	if v.Kind != jsontree.Object {
		return path.Errorf("expected an object for the message %s, but got %s", message.FullName(), v)
	}
	members := make([]member, 0, 16)
	for _, item := range v.Items {
		field := e.schema.fieldByKey(message, item.Key)
		switch {
		case field == nil && (item.Key == unknownKey || ignored != "" && item.Key == ignored):
		case field == nil:
			return path.Field(item.Key).Errorf("unknown field; the message %s does not declare it", message.FullName())
		case item.Kind != jsontree.Null || isNullable(field):
			members = append(members, member{field.Number(), field, item})
		}
	}
	slices.SortFunc(members, func(a, b member) int { return cmp.Compare(a.number, b.number) })
	if err := e.checkMembers(members, message, path); err != nil {
		return err
	}
	for _, m := range members {
		if err := e.encodeField(m, path.Field(m.value.Key)); err != nil {
			return err
		}
	}
	if unknown := v.Get(unknownKey); unknown != nil {
		return e.encodeUnknown(unknown, path.Field(unknownKey))
	}
	return nil
}

// fieldByKey returns the field or extension that a JSON member names, or nil. The order of the
// lookups is that of protojson.
func (s *Schema) fieldByKey(message messageDescriptor, key string) fieldDescriptor {
	if strings.HasPrefix(key, "[") && strings.HasSuffix(key, "]") {
		extension, err := s.types.FindExtensionByName(protoreflect.FullName(key[1 : len(key)-1]))
		if err != nil || extension.TypeDescriptor().ContainingMessage().FullName() != message.FullName() {
			return nil
		}
		return extension.TypeDescriptor()
	}
	fields := message.Fields()
	if field := fields.ByJSONName(key); field != nil {
		return field
	}
	return fields.ByTextName(key)
}

// isNullable reports whether null is a value of a field rather than its absence.
func isNullable(field fieldDescriptor) bool {
	isValue := field.Message() != nil && field.Message().FullName() == valueName
	isNullValue := field.Enum() != nil && field.Enum().FullName() == nullValueName
	return !field.IsList() && (isValue || isNullValue)
}

// checkMembers checks that sorted members set each field and each oneof at most once, and each required field.
func (e *encoder) checkMembers(members []member, message messageDescriptor, path *base.Path) error {
	var oneofs map[int]string // The names of the members that are set, by the index of their oneof.
	for i, m := range members {
		if i > 0 && members[i-1].number == m.number {
			return path.Field(m.value.Key).Errorf("it is the same field as %q", members[i-1].value.Key)
		}
		oneof := m.field.ContainingOneof()
		if oneof == nil || oneof.Fields().Len() == 1 {
			continue
		}
		if other, ok := oneofs[oneof.Index()]; ok {
			return path.Field(m.value.Key).Errorf("the oneof %s is already set by %q", oneof.Name(), other)
		}
		if oneofs == nil {
			oneofs = map[int]string{}
		}
		oneofs[oneof.Index()] = m.value.Key
	}
	required := message.RequiredNumbers()
	for i := 0; i < required.Len() && e.anys == 0; i++ {
		byNumber := func(m member, number protowire.Number) int { return cmp.Compare(m.number, number) }
		if _, ok := slices.BinarySearchFunc(members, required.Get(i), byNumber); !ok {
			name := message.Fields().ByNumber(required.Get(i)).TextName()
			return path.Field(name).Errorf("the field is required, but missing")
		}
	}
	return nil
}

func (e *encoder) encodeUnknown(v *jsontree.Value, path *base.Path) error {
	data, ok := parseBytes(v)
	for rest := data; ok && len(rest) > 0; {
		_, _, length := protowire.ConsumeField(rest)
		rest, ok = rest[max(length, 0):], length > 0
	}
	if !ok {
		return path.Errorf("expected Protobuf fields in base64, but got %s; restore the member or remove it", v)
	}
	e.out = append(e.out, data...)
	return nil
}

func (e *encoder) encodeField(m member, path *base.Path) error {
	field, v := m.field, m.value
	if field.Cardinality() != protoreflect.Repeated {
		return e.encodeTagged(v, field, !field.HasPresence(), path)
	}
	switch {
	case field.IsMap() && v.Kind == jsontree.Object:
		return e.encodeMap(m, path)
	case field.IsMap():
		return path.Errorf("expected an object for the map, but got %s", v)
	case v.Kind != jsontree.Array:
		return path.Errorf("expected an array for the repeated field, but got %s", v)
	case field.IsPacked() && len(v.Items) > 0:
		start := e.startDelimited(m.number)
		for i, item := range v.Items {
			if _, err := e.encodeScalar(item, field, path.Index(i)); err != nil {
				return err
			}
		}
		e.endDelimited(start)
		return nil
	}
	for i, item := range v.Items {
		if err := e.encodeTagged(item, field, false, path.Index(i)); err != nil {
			return err
		}
	}
	return nil
}

func (e *encoder) encodeMap(m member, path *base.Path) error {
	for _, item := range m.value.Items {
		key := jsontree.Value{Kind: jsontree.String, Text: item.Key}
		if m.field.MapKey().Kind() == protoreflect.BoolKind && (item.Key == "true" || item.Key == "false") {
			key.Kind = jsontree.Bool
		}
		start, itemPath := e.startDelimited(m.number), path.Field(item.Key)
		if err := e.encodeTagged(&key, m.field.MapKey(), false, itemPath); err != nil {
			return err
		}
		if err := e.encodeTagged(item, m.field.MapValue(), false, itemPath); err != nil {
			return err
		}
		e.endDelimited(start)
	}
	return nil
}

// startDelimited appends a tag and room for a short length. It returns the argument for endDelimited.
func (e *encoder) startDelimited(number protowire.Number) (start int) {
	e.out = append(protowire.AppendTag(e.out, number, protowire.BytesType), 0)
	return len(e.out)
}

func (e *encoder) endDelimited(start int) {
	length := protowire.AppendVarint(make([]byte, 0, 10), uint64(len(e.out)-start))
	e.out = slices.Replace(e.out, start-1, start, length...)
}

// encodeTagged appends one value of a field with its tag. With omitsZero, it appends nothing for a zero scalar.
func (e *encoder) encodeTagged(v *jsontree.Value, field fieldDescriptor, omitsZero bool, path *base.Path) error {
	start, typ := len(e.out), wireTypeOf(field.Kind())
	switch {
	case field.Kind() == protoreflect.MessageKind:
		start = e.startDelimited(field.Number())
		err := e.encodeMessage(v, field.Message(), path)
		e.endDelimited(start)
		return err
	case typ == protowire.StartGroupType:
		e.out = protowire.AppendTag(e.out, field.Number(), typ)
		err := e.encodeMessage(v, field.Message(), path)
		e.out = protowire.AppendTag(e.out, field.Number(), protowire.EndGroupType)
		return err
	}
	e.out = protowire.AppendTag(e.out, field.Number(), typ)
	isZero, err := e.encodeScalar(v, field, path)
	if isZero && omitsZero {
		e.out = e.out[:start]
	}
	return err
}

// encodeScalar appends a value that is no message, without its tag.
func (e *encoder) encodeScalar(v *jsontree.Value, field fieldDescriptor, path *base.Path) (isZero bool, _ error) {
	kind := field.Kind()
	if kind == protoreflect.StringKind && v.Kind == jsontree.String {
		e.out = protowire.AppendString(e.out, v.Text)
		return v.Text == "", nil
	}
	if kind == protoreflect.BytesKind {
		data, ok := parseBytes(v)
		if !ok {
			return false, path.Errorf("invalid value for bytes field: expected base64, but got %s", v)
		}
		e.out = protowire.AppendBytes(e.out, data)
		return len(data) == 0, nil
	}
	bits, ok := scalarBits(v, field)
	switch typ := wireTypeOf(kind); {
	case !ok && kind == protoreflect.EnumKind:
		return false, path.Errorf("invalid value for enum field: %s is not a value of %s, such as %s",
			v, field.Enum().FullName(), field.Enum().Values().Get(0).Name())
	case !ok:
		return false, path.Errorf("invalid value for %s field: %s", kind, v)
	case typ == protowire.Fixed32Type:
		e.out = protowire.AppendFixed32(e.out, uint32(bits))
	case typ == protowire.Fixed64Type:
		e.out = protowire.AppendFixed64(e.out, bits)
	default:
		e.out = protowire.AppendVarint(e.out, bits)
	}
	return bits == 0, nil
}

// scalarBits returns the integer that stands for a number, a Boolean or an enum value on the wire.
func scalarBits(v *jsontree.Value, field fieldDescriptor) (bits uint64, ok bool) {
	kind, size := field.Kind(), 64
	if strings.HasSuffix(kind.String(), "32") || kind == protoreflect.FloatKind || kind == protoreflect.EnumKind {
		size = 32
	}
	isNumber := v.Kind == jsontree.Number || v.Kind == jsontree.String && jsontree.IsNumber(v.Text)
	switch {
	case kind == protoreflect.BoolKind:
		return protowire.EncodeBool(v.Text == "true"), v.Kind == jsontree.Bool
	case kind == protoreflect.EnumKind && v.Kind == jsontree.Null:
		return 0, field.Enum().FullName() == nullValueName
	case kind == protoreflect.EnumKind && v.Kind == jsontree.String:
		if named := field.Enum().Values().ByName(protoreflect.Name(v.Text)); named != nil {
			return uint64(named.Number()), true
		}
		return 0, false
	case kind == protoreflect.FloatKind || kind == protoreflect.DoubleKind:
		isNonFinite := v.Text == "NaN" || strings.TrimPrefix(v.Text, "-") == "Infinity"
		f, err := strconv.ParseFloat(v.Text, size)
		if bits = math.Float64bits(f); size == 32 {
			bits = uint64(math.Float32bits(float32(f)))
		}
		return bits, err == nil && (isNumber || isNonFinite)
	case !isNumber || kind == protoreflect.StringKind:
		return 0, false
	case kind == protoreflect.Uint32Kind || kind == protoreflect.Uint64Kind ||
		kind == protoreflect.Fixed32Kind || kind == protoreflect.Fixed64Kind:
		return jsontree.ParseUint(v.Text, size)
	}
	n, ok := jsontree.ParseInt(v.Text, size)
	if kind == protoreflect.Sint32Kind || kind == protoreflect.Sint64Kind {
		return protowire.EncodeZigZag(n), ok
	}
	return uint64(n), ok
}

// parseBytes accepts the standard and the URL alphabet, with or without padding.
func parseBytes(v *jsontree.Value) (data []byte, ok bool) {
	encoding := base64.StdEncoding
	if strings.ContainsAny(v.Text, "-_") {
		encoding = base64.URLEncoding
	}
	if len(v.Text)%4 != 0 {
		encoding = encoding.WithPadding(base64.NoPadding)
	}
	data, err := encoding.DecodeString(v.Text)
	return data, err == nil && v.Kind == jsontree.String
}

// encodeAny appends a google.protobuf.Any. A type that the schema does not import has its value in base64.
func (e *encoder) encodeAny(v *jsontree.Value, path *base.Path) error {
	e.anys++
	defer func() { e.anys-- }()
	typeURL, _ := v.GetString("@type")
	switch {
	case e.anys > maxAnyNesting:
		return base.TooLargef("it nests google.protobuf.Any more than %d levels deep", maxAnyNesting)
	case v.Kind == jsontree.Object && len(v.Items) == 0:
		return nil
	case typeURL == "":
		return path.Errorf(`expected an object with "@type" for a google.protobuf.Any, but got %s`, v)
	}
	e.out = protowire.AppendString(protowire.AppendTag(e.out, 1, protowire.BytesType), typeURL)
	before, start := len(e.out), e.startDelimited(2)
	err := e.encodeAnyValue(v, typeURL, path)
	if len(e.out) == start {
		e.out = e.out[:before]
	} else {
		e.endDelimited(start)
	}
	return err
}

func (e *encoder) encodeAnyValue(v *jsontree.Value, typeURL string, path *base.Path) error {
	typ, lookupErr := e.schema.types.FindMessageByURL(typeURL)
	value := v.Get("value")
	if lookupErr == nil {
		name := typ.Descriptor().FullName()
		if specialMessage(name) == nil && (name != "google.protobuf.Empty" || value == nil) {
			return e.encodeMembers(v, typ.Descriptor(), path, "@type")
		}
	}
	if value == nil || len(v.Items) != 2 {
		return path.Errorf(`expected only "@type" and "value" for the type %s`, base.Quote(typeURL))
	}
	if lookupErr == nil {
		return e.encodeMessage(value, typ.Descriptor(), path.Field("value"))
	}
	data, ok := parseBytes(value)
	if !ok {
		return path.Field("value").Errorf("expected base64 for a type that the schema does not import, but got %s",
			value)
	}
	e.out = append(e.out, data...)
	return nil
}

// encodeWellKnown leaves a message with a special JSON form to protojson.
func (e *encoder) encodeWellKnown(v *jsontree.Value, descriptor messageDescriptor, path *base.Path) error {
	message := dynamicpb.NewMessage(descriptor)
	options := protojson.UnmarshalOptions{RecursionLimit: maxNesting + 2 - e.depth}
	err := options.Unmarshal(v.Append(nil, jsontree.Style{}), message)
	if err == nil {
		e.out, err = proto.MarshalOptions{Deterministic: true}.MarshalAppend(e.out, message)
	}
	switch {
	case err == nil:
		return nil
	case strings.Contains(err.Error(), "exceeded max recursion depth"):
		return base.TooDeep(maxNesting)
	}
	// The position refers to the compact form of v.
	detail := regexp.MustCompile(`^(syntax error )?\(line 1:\d+\): `).ReplaceAllString(libraryError(err).Error(), "")
	return path.Errorf("invalid value for %s: %s", descriptor.FullName(), detail)
}
