package recordmask

import (
	"slices"

	"github.com/tidwall/gjson"

	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordpath"
)

// findDeclared adds the enums and the names within value that the schema declares to found, by their position. An
// enum has its values there, and a name only itself. shapes holds the shapes that value may have.
func findDeclared(shapes []*schemaformat.Shape, value gjson.Result, found map[int][]string) {
	var choices []schemaformat.ShapeChoice
	for _, s := range shapes {
		choices = append(choices, s.Alternatives()...)
	}
	if value.Type != gjson.JSON {
		for _, c := range choices {
			if c.Shape.Kind == schemaformat.EnumKind && slices.Contains(c.Shape.Values, value.Raw) {
				found[value.Index] = c.Shape.Values
			}
		}
		return
	}
	for name, child := range value.ForEach {
		shapes, isDeclared := findChildShapes(choices, name.Str)
		if isDeclared && name.Type == gjson.String {
			found[name.Index] = []string{name.Raw}
		}
		if len(shapes) > 0 {
			findDeclared(shapes, child, found)
		}
	}
}

// findChildShapes returns the shapes that a member or an element may have, each once. isDeclared is true for the name
// of a field or of a union's branch, and false for the key of a map.
func findChildShapes(choices []schemaformat.ShapeChoice, name string) (shapes []*schemaformat.Shape, isDeclared bool) {
	add := func(s *schemaformat.Shape) {
		if s != nil && !slices.Contains(shapes, s) {
			shapes = append(shapes, s)
		}
	}
	for _, c := range choices {
		if c.Tag != "" && c.Tag == name {
			add(c.Shape)
			isDeclared = true
			continue
		}
		fields := c.Shape.Fields
		i := slices.IndexFunc(fields, func(f schemaformat.ShapeField) bool { return f.Name == name })
		if i < 0 { // A Protobuf field has two names.
			i = slices.IndexFunc(fields, func(f schemaformat.ShapeField) bool {
				return recordpath.NormalizeName(f.Name) == recordpath.NormalizeName(name)
			})
		}
		if i >= 0 {
			add(fields[i].Shape)
			isDeclared = true
		} else {
			add(c.Shape.Items)
		}
	}
	return shapes, isDeclared
}
