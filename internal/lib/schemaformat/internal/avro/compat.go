package avro

import (
	"slices"
	"strings"

	"minikafka/internal/lib/schemaformat/internal/base"
)

// CanRead applies the schema resolution rules of the Avro specification. The verdicts and the rule
// names are those of org.apache.avro.SchemaCompatibility, which ignores logical types. Unlike that class,
// it also checks each default that the reader needs, because reading fails if one does not match its type.
func CanRead(reader, writer *Schema) []base.Incompatibility {
	c := checker{defaults: converter{budget: base.MaxRecordBytes, inDefault: true, standardOnly: true}}
	c.Checker = base.NewChecker(c.compare)
	return c.Run(func() base.Problems { return c.Check(reader.root, writer.root, nil) })
}

type checker struct {
	*base.Checker[*node]
	defaults converter // Its budget covers all defaults of the comparison.
}

func (c *checker) compare(r, w *node, path *base.Path) base.Problems {
	switch {
	case w.kind == "union":
		var problems base.Problems
		for _, branch := range w.branches {
			problems.Add(c.compareBranch(r, branch, path))
		}
		return problems
	case r.kind == "union":
		return c.compareBranch(r, w, path)
	case !kindsMatch(r.kind, w.kind):
		return c.Problemf("TYPE_MISMATCH", path, "the writer's type %s cannot be read as the reader's type %s; "+
			"keep the type, or add a new field with a default value instead", w, r)
	case r.element != nil:
		return c.Check(r.element, w.element, path.Items())
	case r.name == "":
		return nil
	}
	var problems base.Problems
	if !c.namesMatch(r, w) {
		problems = c.Problemf("NAME_MISMATCH", path, "the writer's %s is named %s in the reader; "+
			`keep the name, or add "aliases": [%q] to the reader's type`, w, r.name, w.name)
	}
	switch {
	case r.kind == "record":
		problems.Add(c.compareFields(r, w, path))
	case r.kind == "enum":
		problems.Add(c.compareSymbols(r, w, path))
	case r.size != w.size:
		problems.Add(c.Problemf("FIXED_SIZE_MISMATCH", path, "the writer's %s has %d bytes but the reader's has %d; "+
			"keep the size, or add a new field with a default value instead", w, w.size, r.size))
	}
	return problems
}

// kindsMatch reports whether the kinds are equal, or the writer's can be promoted to the reader's.
func kindsMatch(reader, writer string) bool {
	numeric := []string{"int", "long", "float", "double"}
	if i := slices.Index(numeric, writer); i >= 0 {
		return slices.Contains(numeric[i:], reader)
	}
	switch writer {
	case "string", "bytes":
		return reader == "string" || reader == "bytes"
	}
	return reader == writer
}

// namesMatch compares unqualified names, and the reader's aliases with the writer's full name.
func (c *checker) namesMatch(r, w *node) bool {
	_, readerName := splitName(r.name)
	_, writerName := splitName(w.name)
	c.Spend(len(r.aliases) + (len(r.name)+len(w.name))/64)
	return readerName == writerName || slices.Contains(r.aliases, w.name)
}

// compareBranch checks that r, or one of its branches, reads the type w, which is not a union.
func (c *checker) compareBranch(r, w *node, path *base.Path) base.Problems {
	candidates := r.branches
	if r.kind != "union" {
		if kindsMatch(r.kind, w.kind) {
			return c.Check(r, w, path)
		}
		return c.Problemf("TYPE_MISMATCH", path, "the writer's union allows %s, which cannot be read as the "+
			"reader's type %s; make the reader's type a union that includes %s", w, r, w.tag())
	}
	if i, ok := r.members[w.tag()]; ok && len(c.Check(candidates[i], w, path)) == 0 {
		return nil
	}
	// The problems of a branch with the right name say more than that the branch is missing.
	var closest base.Problems
	for _, branch := range candidates {
		c.Spend(1)
		if kindsMatch(branch.kind, w.kind) && c.namesMatch(branch, w) {
			closest = c.Check(branch, w, path)
			if len(closest) == 0 {
				return nil
			}
		}
	}
	if closest != nil {
		return closest
	}
	return c.Problemf("MISSING_UNION_BRANCH", path, "the writer can write %s, but the reader's union %s has no "+
		"branch for it; add %s to the reader's union", w, r, w.tag())
}

func (c *checker) compareSymbols(r, w *node, path *base.Path) base.Problems {
	fallback, ok := r.json.GetString("default")
	if _, valid := r.members[fallback]; ok && valid {
		return nil
	}
	c.Spend(len(w.symbols))
	var missing []string
	for _, symbol := range w.symbols {
		if _, ok := r.members[symbol]; !ok && len(missing) < 10 {
			missing = append(missing, base.Abbreviate(symbol, 60))
		}
	}
	if missing == nil {
		return nil
	}
	return c.Problemf("MISSING_ENUM_SYMBOLS", path, "the writer can write %s, which the reader's %s lacks; keep all "+
		`symbols, or give the reader's enum a "default" for unknown symbols`, strings.Join(missing, ", "), r)
}

func (c *checker) compareFields(r, w *node, path *base.Path) base.Problems {
	var problems base.Problems
	for _, f := range r.fields {
		c.Spend(1 + len(f.aliases))
		matches, fieldPath := matchingFields(f, w), path.Field(f.name)
		switch {
		case len(matches) == 1:
			problems.Add(c.Check(f.typ, matches[0].typ, fieldPath))
		case len(matches) > 1:
			problems.Add(c.Problemf("AMBIGUOUS_FIELD_ALIAS", fieldPath, "the reader's field matches both %q and %q "+
				"of the writer; remove one of its aliases", matches[0].name, matches[1].name))
		case f.defaultValue == nil:
			problems.Add(c.Problemf("READER_FIELD_MISSING_DEFAULT_VALUE", fieldPath, "the writer does not write "+
				`this field, and the reader has no default value for it; add a "default" to the field %q, `+
				`or if it was renamed, list the writer's name in its "aliases"`, f.name))
		default:
			problems.Add(c.checkDefault(f, fieldPath))
		}
	}
	return problems
}

func (c *checker) checkDefault(f *field, path *base.Path) base.Problems {
	c.defaults.out = c.defaults.out[:0]
	err := c.defaults.convert(f.typ, f.defaultValue, nil)
	if err == nil {
		return nil
	}
	return c.Problemf("READER_FIELD_INVALID_DEFAULT_VALUE", path, "the writer does not write this field, and the "+
		`reader cannot use its default value (%v); keep the field %q in the writer, or if the reader is the new `+
		`schema, give it a "default" of its type (null needs a union that starts with "null")`, err, f.name)
}

// matchingFields returns the fields of the record w that have the name or an alias of f.
// Java throws an exception if an alias repeats the name; here that alias has no effect.
func matchingFields(f *field, w *node) []*field {
	var matches []*field
	if i, ok := w.members[f.name]; ok {
		matches = append(matches, w.fields[i])
	}
	for _, alias := range f.aliases {
		if i, ok := w.members[alias]; ok && alias != f.name {
			matches = append(matches, w.fields[i])
		}
	}
	return matches
}
