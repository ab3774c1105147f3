package avro

import (
	"math"
	"time"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// Shape describes the JSON that Encode accepts.
func (s *Schema) Shape(string) (*base.Shape, error) {
	return shapeOf(s.root, map[*node]*base.Shape{}), nil
}

func shapeOf(n *node, known map[*node]*base.Shape) *base.Shape {
	if known[n] != nil {
		return known[n]
	}
	s := scalarShape(n)
	known[n] = s
	for _, f := range n.fields {
		s.Fields = append(s.Fields,
			base.ShapeField{Name: f.name, Shape: shapeOf(f.typ, known), IsOptional: f.defaultValue != nil})
	}
	for _, symbol := range n.symbols {
		s.Values = append(s.Values, string(jsontree.AppendString(nil, symbol)))
	}
	for _, branch := range n.branches {
		choice := base.ShapeChoice{Shape: shapeOf(branch, known)}
		if branch.kind != "null" && !n.isOptionalValue() {
			choice.Tag = branch.tag()
		}
		s.Choices = append(s.Choices, choice)
	}
	if n.element != nil {
		s.Keys, s.Items = base.NewShape(base.StringKind), shapeOf(n.element, known)
	}
	return s
}

// isOptionalValue reports whether a union has null and one other branch.
func (n *node) isOptionalValue() bool { return len(n.branches) == 2 && n.branchByTag("null") != nil }

// scalarShape returns the shape of n without those of its parts.
func scalarShape(n *node) *base.Shape {
	kind, ok := map[string]base.ShapeKind{
		"null": base.NullKind, "boolean": base.BoolKind, "int": base.IntegerKind, "long": base.IntegerKind,
		"float": base.NumberKind, "double": base.NumberKind, "enum": base.EnumKind, "array": base.ArrayKind,
		"map": base.MapKind, "record": base.ObjectKind, "union": base.UnionKind,
	}[n.kind]
	if !ok {
		kind = base.StringKind
	}
	s := base.NewShape(kind)
	switch logical, _ := n.json.GetString("logicalType"); {
	case n.logical.layout != "":
		s = base.NewFormatShape(map[string]string{
			time.DateOnly: "date", timeLayout: "local-time", time.RFC3339Nano: "date-time",
			localTimestampLayout: "local-date-time",
		}[n.logical.layout])
		s.Step = float64(time.Second / n.logical.unit)
	case n.logical.name == "uuid", n.kind == "string" && logical == "uuid":
		return base.NewFormatShape("uuid")
	case n.logical.name == bigDecimal:
		s.Kind = base.NumberKind
	case n.logical.isDecimal():
		s.Kind, s.Step = base.NumberKind, math.Pow10(-n.logical.scale)
		s.Max = math.Pow10(n.logical.precision-n.logical.scale) - s.Step
		s.Min = -s.Max
	case n.logical.name == "duration":
		s.Kind = base.ObjectKind
		for _, name := range []string{"months", "days", "milliseconds"} {
			s.Fields = append(s.Fields, base.ShapeField{Name: name, Shape: base.NewShape(base.IntegerKind)})
		}
	case n.kind == "fixed":
		s.Min, s.Max = float64(n.size), float64(n.size)
	case n.kind == "int":
		s.Min, s.Max = math.MinInt32, math.MaxInt32
	}
	return s
}
