package protobuf

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// unknownKey is the member that holds the fields that the schema does not declare, in base64.
const unknownKey = "@unknown"

// renderer prints a message as JSON. protojson cannot be used, because it limits neither its output
// nor its recursion. The invariant is that each value passes through proceed before it is printed.
type renderer struct {
	measurer
	out      []byte
	maxBytes int
	depth    int
	err      error // the first error; nothing is printed after it
}

// proceed charges memory to the budget, and reports whether the record is still within all limits.
func (r *renderer) proceed(memory int) bool {
	switch {
	case r.err != nil:
	case len(r.out) > r.maxBytes:
		r.err = base.DecodedTooLarge(r.maxBytes)
	case r.depth > maxNesting+1:
		r.err = base.TooDeep(maxNesting)
	default:
		r.err = r.budget.Charge(0, memory)
	}
	return r.err == nil
}

// unmarshal measures and decodes a message. It sets r.err and returns nil on failure.
func (r *renderer) unmarshal(data []byte, descriptor messageDescriptor, partial bool) protoreflect.Message {
	r.err = r.skipMessage(data, descriptor, nil, r.depth)
	if r.err != nil {
		return nil
	}
	message := dynamicpb.NewMessage(descriptor)
	if err := (proto.UnmarshalOptions{Resolver: r.types, AllowPartial: partial}).Unmarshal(data, message); err != nil {
		r.err = libraryError(err)
		return nil
	}
	return message
}

func (r *renderer) renderMessage(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	r.depth++
	defer func() { r.depth-- }()
	if !r.proceed(4 * fields.Len()) { // absent fields take time without producing output
		return
	}
	switch name := m.Descriptor().FullName(); {
	case specialMessage(name) == nil || len(m.GetUnknown()) > 0:
		r.out = append(r.out, '{')
		r.renderMembers(m)
		r.out = append(r.out, '}')
	case name == anyName:
		r.renderAny(m.Get(fields.ByNumber(1)).String(), m.Get(fields.ByNumber(2)).Bytes())
	case name == "google.protobuf.Value":
		if field := m.WhichOneof(m.Descriptor().Oneofs().Get(0)); field != nil {
			r.renderField(field, m.Get(field))
		} else {
			r.err = errors.New("a google.protobuf.Value has none of its fields set")
		}
	case name == "google.protobuf.Timestamp" || name == "google.protobuf.Duration" ||
		name == "google.protobuf.FieldMask":
		text, err := protojson.Marshal(m.Interface()) // one string, in linear time
		r.out = append(r.out, text...)
		if err != nil {
			r.err = libraryError(err)
		}
	default: // the wrappers, Struct and ListValue have the form of their only field
		r.renderField(fields.Get(0), m.Get(fields.Get(0)))
	}
}

// renderMembers prints the fields in the order of the schema, then extensions and unknown fields.
func (r *renderer) renderMembers(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := 0; i < fields.Len() && r.err == nil; i++ {
		if field := fields.Get(i); !field.HasPresence() || m.Has(field) {
			r.renderKey(field.TextName())
			r.renderField(field, m.Get(field))
		}
	}
	if m.Descriptor().ExtensionRanges().Len() > 0 {
		for _, field := range populatedFields(m) {
			if field.IsExtension() {
				r.renderKey(field.TextName())
				r.renderField(field, m.Get(field))
			}
		}
	}
	if unknown := m.GetUnknown(); len(unknown) > 0 {
		r.renderKey(unknownKey)
		r.renderBytes(unknown)
	}
}

func (r *renderer) renderKey(key string) {
	if !r.proceed(0) {
		return
	}
	if r.out[len(r.out)-1] != '{' {
		r.out = append(r.out, ',')
	}
	r.renderString(key)
	r.out = append(r.out, ':')
}

// renderAny prints the base64 of a value whose type the schema does not import.
func (r *renderer) renderAny(typeURL string, value []byte) {
	r.out = append(r.out, '{')
	defer func() { r.out = append(r.out, '}') }()
	if typeURL == "" {
		if len(value) > 0 {
			r.err = errors.New("a google.protobuf.Any has a value but no type")
		}
		return
	}
	r.renderKey("@type")
	r.renderString(typeURL)
	typ, err := r.types.FindMessageByURL(typeURL)
	if err != nil {
		r.renderKey("value")
		r.renderBytes(value)
		return
	}
	if !r.proceed(4 * typ.Descriptor().Fields().Len()) {
		return
	}
	switch m := r.unmarshal(value, typ.Descriptor(), true); {
	case m == nil:
	case specialMessage(m.Descriptor().FullName()) != nil:
		r.renderKey("value")
		r.renderMessage(m)
	default:
		r.renderMembers(m)
	}
}

func (r *renderer) renderField(field fieldDescriptor, value protoreflect.Value) {
	switch {
	case !r.proceed(0):
	case field.IsMap():
		r.out = append(r.out, '{')
		for _, key := range sortedKeys(value.Map()) {
			r.renderKey(key.String())
			r.renderValue(field.MapValue(), value.Map().Get(key))
		}
		r.out = append(r.out, '}')
	case field.IsList():
		r.out = append(r.out, '[')
		for i := 0; i < value.List().Len() && r.err == nil; i++ {
			if i > 0 {
				r.out = append(r.out, ',')
			}
			r.renderValue(field, value.List().Get(i))
		}
		r.out = append(r.out, ']')
	default:
		r.renderValue(field, value)
	}
}

func sortedKeys(entries protoreflect.Map) []protoreflect.MapKey {
	keys := make([]protoreflect.MapKey, 0, entries.Len())
	entries.Range(func(key protoreflect.MapKey, _ protoreflect.Value) bool {
		keys = append(keys, key)
		return true
	})
	slices.SortFunc(keys, func(a, b protoreflect.MapKey) int {
		switch a.Interface().(type) {
		case int32, int64:
			return cmp.Compare(a.Int(), b.Int())
		case uint32, uint64:
			return cmp.Compare(a.Uint(), b.Uint())
		}
		return strings.Compare(a.String(), b.String())
	})
	return keys
}

func (r *renderer) renderValue(field fieldDescriptor, value protoreflect.Value) {
	if !r.proceed(r.scanCost) {
		return
	}
	switch v := value.Interface().(type) {
	case protoreflect.Message:
		if number, ok := formatDecimal(v); ok {
			r.out = append(r.out, number...)
		} else {
			r.renderMessage(v)
		}
	case protoreflect.EnumNumber:
		if field.Enum().FullName() == "google.protobuf.NullValue" {
			r.out = append(r.out, "null"...)
		} else if named := field.Enum().Values().ByNumber(v); named != nil {
			r.renderString(string(named.Name()))
		} else {
			r.out = strconv.AppendInt(r.out, int64(v), 10)
		}
	case bool:
		r.out = strconv.AppendBool(r.out, v)
	case int32, int64:
		r.out = strconv.AppendInt(r.out, value.Int(), 10)
	case uint32, uint64:
		r.out = strconv.AppendUint(r.out, value.Uint(), 10)
	case float32, float64:
		r.renderFloat(value)
	case string:
		r.renderString(v)
	case []byte:
		r.renderBytes(v)
	}
}

func (r *renderer) renderFloat(value protoreflect.Value) {
	switch f := value.Float(); {
	case math.IsNaN(f):
		r.renderString("NaN")
	case math.IsInf(f, 1):
		r.renderString("Infinity")
	case math.IsInf(f, -1):
		r.renderString("-Infinity")
	default:
		text, _ := json.Marshal(value.Interface()) //nolint:errchkjson // the number is finite
		r.out = append(r.out, text...)
	}
}

// clamp shortens the length of a value that exceeds the limit in any case.
func (r *renderer) clamp(length int) int { return min(length, max(r.maxBytes, 0)) }

func (r *renderer) renderString(text string) {
	if r.proceed(0) {
		r.out = jsontree.AppendString(r.out, text[:r.clamp(len(text))])
	}
}

func (r *renderer) renderBytes(data []byte) {
	if r.proceed(0) {
		r.out = append(base64.StdEncoding.AppendEncode(append(r.out, '"'), data[:r.clamp(len(data))]), '"')
	}
}
