package avro

import (
	"math"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
	"minikafka/internal/lib/schemaformat/internal/shape"
)

// Shape describes the JSON that Encode accepts.
func (s *Schema) Shape(string) (*shape.Shape, error) {
	return shapeOf(s.root, map[*node]*shape.Shape{}, &converter{budget: base.MaxRecordBytes}), nil
}

// shapeOf returns the shape of n. defaults checks the default values, which may be invalid.
func shapeOf(n *node, known map[*node]*shape.Shape, defaults *converter) *shape.Shape {
	if known[n] != nil {
		return known[n]
	}
	s := scalarShape(n)
	known[n] = s
	for _, f := range n.fields {
		hasDefault := f.defaultValue != nil && defaults.convertField(f, nil, nil) == nil
		s.Fields = append(s.Fields, shape.Field{
			Name: f.name, Shape: shapeOf(f.typ, known, defaults), IsOptional: hasDefault, HasDefault: hasDefault,
		})
	}
	for _, symbol := range n.symbols {
		s.Values = append(s.Values, string(jsontree.AppendString(nil, symbol)))
	}
	for _, branch := range n.branches {
		choice := shape.Choice{Shape: shapeOf(branch, known, defaults), Branch: branch.tag()}
		if branch.kind != "null" && !n.isOptionalValue() {
			choice.Tag = branch.tag()
		}
		s.Choices = append(s.Choices, choice)
	}
	if n.element != nil {
		s.Keys, s.Items = shape.New(shape.StringKind), shapeOf(n.element, known, defaults)
	}
	return s
}

// isOptionalValue reports whether a union has null and one other branch.
func (n *node) isOptionalValue() bool { return len(n.branches) == 2 && n.branchByTag("null") != nil }

// scalarShape returns the shape of n without those of its parts.
func scalarShape(n *node) *shape.Shape {
	kind, ok := map[string]shape.Kind{
		"null": shape.NullKind, "boolean": shape.BoolKind, "int": shape.IntegerKind, "long": shape.IntegerKind,
		"float": shape.NumberKind, "double": shape.NumberKind, "enum": shape.EnumKind, "array": shape.ArrayKind,
		"map": shape.MapKind, "record": shape.ObjectKind, "union": shape.UnionKind,
	}[n.kind]
	if !ok {
		kind = shape.StringKind
	}
	s := shape.New(kind)
	switch logical, _ := n.json.GetString("logicalType"); {
	case n.logical.isTime():
		return shape.NewTime(n.logical.time)
	case n.logical.name == "uuid", n.kind == "string" && logical == "uuid":
		return shape.NewFormat(shape.UUID)
	case n.logical.name == bigDecimal:
		s.Kind = shape.NumberKind
	case n.logical.isDecimal():
		s.Kind, s.Step = shape.NumberKind, math.Pow10(-n.logical.scale)
		s.Max = math.Nextafter(math.Pow10(n.logical.precision-n.logical.scale), 0)
		s.Min = -s.Max
	case n.logical.name == "duration":
		s.Kind = shape.ObjectKind
		for _, name := range []string{"months", "days", "milliseconds"} {
			part := shape.New(shape.IntegerKind)
			part.Narrow(0, math.MaxUint32)
			s.Fields = append(s.Fields, shape.Field{Name: name, Shape: part})
		}
	case n.kind == "fixed":
		s.Min, s.Max = float64(n.size), float64(n.size)
	case n.kind == "float", n.kind == "double":
		s.HasNaN = true
	case n.kind == "int":
		s.Min, s.Max = math.MinInt32, math.MaxInt32
	case n.kind == "string" && (logical == "varchar" || logical == "char"): // As Hive declares them.
		if length, ok := integerMember(n.json, "maxLength"); ok {
			s.Max = float64(length)
		}
	}
	s.ApplyConnectName(n.json, "connect.name")
	return s
}
