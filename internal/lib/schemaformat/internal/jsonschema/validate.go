package jsonschema

import (
	"cmp"
	"strconv"
	"strings"
	"unicode/utf8"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

const (
	// maxValidationSteps bounds a validation to about a second. Without a bound, shared definitions
	// in combinators take exponential time.
	maxValidationSteps = 10_000_000
	maxValidationDepth = 8 * base.MaxDepth
)

type validator struct {
	matcher
	tracksEvaluation bool
	steps            int
	// scope holds the resource of each schema that is being applied, outermost first. It may hold nil.
	scope []*resource
	// abort is set when the outcome is unknown. It is separate from the result of validate, which
	// "not" and the combinators invert or discard.
	abort error
}

// evaluated holds the members or items of a value that a successful schema has applied a subschema to.
// It is nil unless the validator tracks evaluation.
type evaluated map[*jsontree.Value]bool

func (e evaluated) mark(item *jsontree.Value) {
	if e != nil {
		e[item] = true
	}
}

func (v *validator) spend(steps int) bool {
	v.steps -= steps
	if v.steps < 0 && v.abort == nil {
		v.abort = base.TooLargef("validating it against this schema takes too long")
	}
	return v.abort == nil
}

func (v *validator) validate(n *node, value *jsontree.Value, path *base.Path) (seen evaluated, err error) {
	if len(v.scope) > maxValidationDepth {
		v.abort = base.TooDeep(maxValidationDepth)
	}
	if !v.spend(2 + len(value.Text)/16) {
		return nil, v.abort
	}
	v.scope = append(v.scope, n.resource)
	defer func() { v.scope = v.scope[:len(v.scope)-1] }()
	if v.tracksEvaluation && len(value.Items) > 0 {
		seen = evaluated{}
	}
	switch n.operator {
	case leaf:
		err = v.validateLeaf(n, value, path, seen)
	case never:
		err = path.Errorf("the schema does not allow it")
	case allOf:
		err = v.validateAll(v.dynamicParts(n), value, path, seen)
	case anyOf, oneOf:
		err = v.validateAlternatives(n, value, path, seen)
	}
	if err == nil && n.restrictsUnevaluated() {
		err = v.validateUnevaluated(n, value, path, seen)
	}
	return seen, err
}

// apply validates value against a subschema at the same location, if n is not nil.
func (v *validator) apply(n *node, value *jsontree.Value, path *base.Path, seen evaluated) error {
	if n == nil {
		return nil
	}
	more, err := v.validate(n, value, path)
	if err == nil && v.spend(len(more)) {
		for item := range more {
			seen.mark(item)
		}
	}
	return err
}

// descend validates a member or item against a subschema, if n is not nil.
func (v *validator) descend(n *node, item *jsontree.Value, path *base.Path, seen evaluated) error {
	if n == nil {
		return nil
	}
	_, err := v.validate(n, item, path)
	if err == nil {
		seen.mark(item)
	}
	return err
}

// dynamicParts returns the parts of n. A dynamic reference selects the outermost anchor in scope.
func (v *validator) dynamicParts(n *node) []*node {
	if n.dynamicAnchor != "" && v.spend(len(v.scope)) {
		for _, r := range v.scope {
			if r != nil && r.dynamic[n.dynamicAnchor] != nil {
				return []*node{r.dynamic[n.dynamicAnchor]}
			}
		}
	}
	return n.parts
}

func (v *validator) validateAll(parts []*node, value *jsontree.Value, path *base.Path, seen evaluated) error {
	for _, part := range parts {
		if err := v.apply(part, value, path, seen); err != nil {
			return err
		}
	}
	return nil
}

func (v *validator) validateAlternatives(n *node, value *jsontree.Value, path *base.Path, seen evaluated) error {
	matches := 0
	var closest error // of the first alternative that allows the value's type
	for _, part := range n.parts {
		isDecided := matches > 0 && n.operator == anyOf && seen == nil
		if !v.spend(1) || isDecided {
			break
		}
		if part.operator == leaf && !hasType(value, part.typ) {
			v.spend(len(value.Text) / 16)
		} else if err := v.apply(part, value, path, seen); err == nil {
			matches++
		} else if closest == nil {
			closest = err
		}
	}
	switch {
	case matches > 1 && n.operator == oneOf:
		return path.Errorf(`the value matches %d alternatives of "oneOf", but must match exactly one`, matches)
	case matches > 0:
		return nil
	case closest != nil:
		return closest
	}
	return path.Errorf("expected %s, but got %s", n, value)
}

// String describes the types that n allows, for messages.
func (n *node) String() string {
	if n.operator == leaf {
		return cmp.Or(n.typ, "any value")
	}
	var types []string
	for _, part := range n.parts[:min(len(n.parts), 8)] {
		if part.operator != leaf {
			return "a combination of schemas"
		}
		types = append(types, part.String())
	}
	if n.operator == allOf {
		return strings.Join(types, " and ")
	}
	return cmp.Or(strings.Join(types, " or "), "no value")
}

func (v *validator) validateUnevaluated(n *node, value *jsontree.Value, path *base.Path, seen evaluated) error {
	v.spend(len(value.Items))
	for i, item := range value.Items {
		schema, itemPath := n.unevaluatedItems, path.Index(i)
		if value.Kind == jsontree.Object {
			schema, itemPath = n.unevaluatedProperties, path.Field(item.Key)
		}
		if !seen[item] {
			if err := v.descend(schema, item, itemPath, seen); err != nil {
				return err
			}
		}
	}
	return nil
}

func (v *validator) validateLeaf(n *node, value *jsontree.Value, path *base.Path, seen evaluated) (err error) {
	if !hasType(value, n.typ) {
		return path.Errorf("expected %s, but got %s", n, value)
	}
	if n.empty {
		return nil
	}
	if n.enumSet != nil && !n.enumSet[v.canonical(value)] {
		return path.Errorf("expected one of %v, but got %s", n.enum[:min(len(n.enum), 10)], value)
	}
	if err := v.validateBounds(n.keywords, value, path); err != nil {
		return err
	}
	switch {
	case value.Kind == jsontree.Object:
		err = v.validateObject(n.keywords, value, path, seen)
	case value.Kind == jsontree.Array:
		err = v.validateArray(n.keywords, value, path, seen)
	case value.Kind == jsontree.String && n.pattern != nil && !v.matches(n.pattern, value.Text):
		err = path.Errorf("%s does not match the pattern %q", value, n.pattern.source)
	case value.Kind == jsontree.Number && n.multipleOf != nil &&
		v.spend(multipleSteps(n.multipleOf, len(value.Text))) &&
		!jsontree.ParseDecimal(value.Text).IsMultipleOf(n.multipleOf.value):
		err = path.Errorf("%s is not a multiple of %s", value, n.multipleOf.text)
	}
	if err != nil {
		return err
	}
	return v.validateConditions(n.keywords, value, path, seen)
}

// multipleSteps estimates the cost of Decimal.IsMultipleOf for a dividend of the given length.
func multipleSteps(divisor *bound, digits int) int { return 10 + 2*len(divisor.value.Digits) + digits }

func (v *validator) validateConditions(k *keywords, value *jsontree.Value, path *base.Path, seen evaluated) error {
	if k.not != nil && v.apply(k.not, value, path, nil) == nil {
		return path.Errorf(`%s matches the schema under "not"`, value)
	}
	if v.apply(k.condition, value, path, seen) == nil {
		return v.apply(k.then, value, path, seen)
	}
	return v.apply(k.otherwise, value, path, seen)
}

func (v *validator) canonical(value *jsontree.Value) string {
	text := canonical(value)
	v.spend(1 + len(text)/2)
	return text
}

func (v *validator) matches(p *pattern, text string) bool {
	matched, err := v.match(p, text, v.spend)
	v.abort = cmp.Or(v.abort, err)
	return matched
}

func (v *validator) validateBounds(k *keywords, value *jsontree.Value, path *base.Path) error {
	for i, limit := range k.bounds {
		keyword := boundKeywords[i]
		if limit == nil || keyword.kind != value.Kind {
			continue
		}
		measure, subject := value.Text, "the value"
		if value.Kind != jsontree.Number {
			measure, subject = strconv.Itoa(len(value.Items)+utf8.RuneCountInString(value.Text)), "the length"
		}
		v.spend(len(value.Text) / 16)
		if !keyword.allows(limit.value, jsontree.ParseDecimal(measure)) {
			return path.Errorf("%s is %s, but %q is %s", subject, base.Abbreviate(measure, 60), keyword.name,
				limit.text)
		}
	}
	return nil
}

// itemSchema returns the schema of the item at an index, or nil.
func (k *keywords) itemSchema(index int) *node {
	if index < len(k.prefixItems) {
		return k.prefixItems[index]
	}
	return k.items
}

func (v *validator) validateArray(k *keywords, value *jsontree.Value, path *base.Path, seen evaluated) error {
	contained, distinct := 0, map[string]bool{}
	for i, item := range value.Items {
		if !v.spend(1) {
			return v.abort
		}
		itemPath := path.Index(i)
		if err := v.descend(k.itemSchema(i), item, itemPath, seen); err != nil {
			return err
		}
		if k.contains != nil && v.descend(k.contains, item, itemPath, seen) == nil {
			contained++
		}
		if k.uniqueItems {
			distinct[v.canonical(item)] = true
			if len(distinct) <= i {
				return itemPath.Errorf(`the item is a duplicate, but "uniqueItems" is true`)
			}
		}
	}
	if k.contains != nil && contained < k.minContains {
		return path.Errorf(`%d items match "contains", but at least %d must`, contained, k.minContains)
	}
	if k.contains != nil && k.maxContains >= 0 && contained > k.maxContains {
		return path.Errorf(`%d items match "contains", but at most %d may`, contained, k.maxContains)
	}
	return nil
}

func (v *validator) validateObject(k *keywords, value *jsontree.Value, path *base.Path, seen evaluated) error {
	if err := v.validateRequired(k.required, value, path); err != nil {
		return err
	}
	for _, d := range k.dependentRequired {
		if v.spend(nameSteps(d.name)) && value.Get(d.name) != nil {
			if err := v.validateRequired(d.required, value, path); err != nil {
				return err
			}
		}
	}
	for _, member := range value.Items {
		if !v.spend(nameSteps(member.Key)) {
			return v.abort
		}
		if err := v.validateMember(k, member, path.Field(member.Key), seen); err != nil {
			return err
		}
		if err := v.apply(k.dependentSchemas.byName[member.Key], value, path, seen); err != nil {
			return err
		}
	}
	return nil
}

// nameSteps returns the cost of looking up a name.
func nameSteps(name string) int { return 1 + len(name)/128 }

func (v *validator) validateRequired(names []string, value *jsontree.Value, path *base.Path) error {
	for _, name := range names {
		if v.spend(nameSteps(name)) && value.Get(name) == nil {
			return path.Field(name).Errorf("the field is required, but missing")
		}
	}
	return nil
}

func (v *validator) validateMember(k *keywords, member *jsontree.Value, path *base.Path, seen evaluated) error {
	if k.propertyNames != nil {
		if v.descend(k.propertyNames, &jsontree.Value{Kind: jsontree.String, Text: member.Key}, path, nil) != nil {
			return path.Errorf(`the name does not match "propertyNames"`)
		}
	}
	if len(k.patternProperties) == 0 { // The usual case needs no list.
		return v.descend(cmp.Or(k.properties.byName[member.Key], k.additionalProperties), member, path, seen)
	}
	for _, schema := range k.memberSchemas(member.Key, v.matches) {
		if err := v.descend(schema, member, path, seen); err != nil {
			return err
		}
	}
	return nil
}

// memberSchemas returns the schemas that apply to a member of an object.
func (k *keywords) memberSchemas(name string, matches func(*pattern, string) bool) []*node {
	var schemas []*node
	if declared := k.properties.byName[name]; declared != nil {
		schemas = append(schemas, declared)
	}
	for _, p := range k.patternProperties {
		if matches(p.pattern, name) {
			schemas = append(schemas, p.schema)
		}
	}
	if schemas == nil && k.additionalProperties != nil {
		return []*node{k.additionalProperties}
	}
	return schemas
}
