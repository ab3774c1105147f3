package avro

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// Print returns the printed forms. Text is what Java's Schema.toString returns.
func (s *Schema) Print() (base.Printed, error) {
	text, err := s.print(printer{external: s.imported})
	if err != nil {
		return base.Printed{}, err
	}
	normalized, err := s.print(printer{external: s.imported, sorted: true})
	printed := base.Printed{Text: text, Normalized: normalized, Identity: text}
	if len(s.imported) > 0 {
		// An inlined form that exceeds the limits cannot be registered, so nothing has to equal it.
		if inlined, err := s.print(printer{sorted: true}); err == nil {
			printed.Inlined = inlined
		}
	}
	return printed, err
}

// Format supports "resolved", which includes the definitions of referenced types.
func (s *Schema) Format(name string) (text string, supported bool, err error) {
	if name != "resolved" {
		return "", false, nil
	}
	text, err = s.print(printer{})
	return text, true, err
}

// printer defines each named type at its first use, and names it afterwards.
type printer struct {
	external      map[*node]bool // types that are only named
	sorted        bool           // order properties and aliases by name
	structureOnly bool           // omit all that does not affect the binary encoding

	out     []byte
	named   map[string]*node
	defined map[*node]bool
	depth   int // of the JSON output
	err     error
}

func (s *Schema) print(p printer) (string, error) {
	p.named, p.defined = s.named, map[*node]bool{}
	p.printType(s.root, "")
	if p.err == nil && !p.structureOnly {
		// Defaults and properties add to the depth, and the result must be parsable.
		p.err = jsontree.Validate(p.out)
	}
	return string(p.out), p.err
}

func (p *printer) printType(n *node, namespace string) {
	// References and forward declarations can nest the output deeper than the input.
	if p.depth > base.MaxDepth {
		p.err = base.TooDeep(base.MaxDepth)
	} else if len(p.out) > base.MaxPrintedBytes {
		p.err = base.TooLargef("its printed form exceeds %d bytes", base.MaxPrintedBytes)
	}
	switch {
	case p.err != nil:
	case n.kind == "union":
		p.open('[')
		for _, branch := range n.branches {
			p.separate()
			p.printType(branch, namespace)
		}
		p.close(']')
	case p.defined[n] || p.external[n]:
		p.out = jsontree.AppendString(p.out, p.referenceName(n.name, namespace))
	case n.name != "":
		p.printNamed(n, namespace)
	case n.element != nil:
		p.open('{')
		p.printString("type", n.kind)
		p.printKey(elementKey(n.kind))
		p.printType(n.element, namespace)
		p.printProperties(n.json, isTypeAttribute)
		p.close('}')
	case n.json == nil || p.structureOnly ||
		!slices.ContainsFunc(n.json.Items, func(member *jsontree.Value) bool { return !isTypeAttribute(member.Key) }):
		p.out = jsontree.AppendString(p.out, n.kind)
	default:
		p.open('{')
		p.printString("type", n.kind)
		p.printProperties(n.json, isTypeAttribute)
		p.close('}')
	}
}

// referenceName returns the shortest name that resolves to the full name within namespace.
func (p *printer) referenceName(name, namespace string) string {
	space, short := splitName(name)
	if space == namespace && !isPrimitive(short) {
		return short
	}
	if name == short && namespace != "" && p.named[qualify(name, namespace)] != nil {
		return "." + name // the enclosing namespace takes precedence over the null namespace
	}
	return name
}

func (p *printer) printNamed(n *node, enclosing string) {
	p.defined[n] = true
	namespace, short := splitName(n.name)
	p.open('{')
	if p.structureOnly {
		p.printString("type", n.kind)
	} else {
		p.printString("type", n.json.Get("type").Text) // "error" is also a record
	}
	p.printString("name", short)
	if namespace != enclosing {
		p.printString("namespace", namespace)
	}
	p.printText(n.json, "doc")
	switch n.kind {
	case "record":
		p.printKey("fields")
		p.open('[')
		for _, f := range n.fields {
			p.separate()
			p.printField(f, namespace)
		}
		p.close(']')
	case "enum":
		p.printStrings("symbols", n.symbols)
		p.printText(n.json, "default")
	default:
		p.printKey("size")
		p.out = strconv.AppendInt(p.out, int64(n.size), 10)
	}
	p.printProperties(n.json, func(key string) bool {
		isEnumDefault := key == "default" && n.kind == "enum"
		return isTypeAttribute(key) || isEnumDefault
	})
	var aliases []string
	for _, alias := range n.aliases {
		if space, _ := splitName(alias); space == "" && namespace != "" {
			alias = "." + alias
		}
		aliases = append(aliases, p.referenceName(alias, namespace))
	}
	p.printAliases(aliases)
	p.close('}')
}

func (p *printer) printField(f *field, namespace string) {
	p.open('{')
	p.printString("name", f.name)
	p.printKey("type")
	p.printType(f.typ, namespace)
	p.printText(f.json, "doc")
	if f.defaultValue != nil && !p.structureOnly {
		p.printValue(f.defaultValue)
	}
	if order, ok := f.json.GetString("order"); ok && !strings.EqualFold(order, "ascending") && !p.structureOnly {
		p.printString("order", strings.ToLower(order))
	}
	p.printAliases(f.aliases)
	p.printProperties(f.json, isFieldAttribute)
	p.close('}')
}

func (p *printer) printAliases(aliases []string) {
	if p.sorted {
		aliases = slices.Sorted(slices.Values(aliases))
	}
	if len(aliases) > 0 && !p.structureOnly {
		p.printStrings("aliases", aliases)
	}
}

func isTypeAttribute(key string) bool {
	return slices.Contains([]string{
		"type", "name", "namespace", "doc", "aliases", "fields", "symbols", "size", "items", "values",
	}, key)
}

func isFieldAttribute(key string) bool {
	return slices.Contains([]string{"name", "type", "doc", "default", "order", "aliases"}, key)
}

// printProperties prints the members of v that the specification does not reserve.
func (p *printer) printProperties(v *jsontree.Value, isReserved func(key string) bool) {
	members := v.Items
	if p.sorted {
		members = jsontree.SortMembers(members)
	}
	for _, member := range members {
		if !p.structureOnly && !isReserved(member.Key) {
			p.printValue(member)
		}
	}
}

// printText prints an optional member of v if it is a string.
func (p *printer) printText(v *jsontree.Value, key string) {
	if text, ok := v.GetString(key); ok && !p.structureOnly {
		p.printString(key, text)
	}
}

func (p *printer) printValue(member *jsontree.Value) {
	p.printKey(member.Key)
	p.out = member.Append(p.out, jsontree.Style{Sorted: p.sorted, Number: javaNumber})
}

func (p *printer) printString(key, text string) {
	p.printKey(key)
	p.out = jsontree.AppendString(p.out, text)
}

func (p *printer) printStrings(key string, list []string) {
	p.printKey(key)
	p.open('[')
	for _, text := range list {
		p.separate()
		p.out = jsontree.AppendString(p.out, text)
	}
	p.close(']')
}

func (p *printer) printKey(key string) {
	p.separate()
	p.out = append(jsontree.AppendString(p.out, key), ':')
}

// separate appends a comma unless the next item is the first of its array or object.
func (p *printer) separate() {
	if last := p.out[len(p.out)-1]; last != '[' && last != '{' {
		p.out = append(p.out, ',')
	}
}

func (p *printer) open(bracket byte) {
	p.out = append(p.out, bracket)
	p.depth++
}

func (p *printer) close(bracket byte) {
	p.out = append(p.out, bracket)
	p.depth--
}

// javaNumber keeps integers, and formats other numbers as Java's Double.toString does.
func javaNumber(literal string) string {
	if !strings.ContainsAny(literal, ".eE") {
		return literal
	}
	f, err := strconv.ParseFloat(literal, 64)
	if err != nil {
		return literal
	}
	withFraction := func(digits string) string {
		if strings.Contains(digits, ".") {
			return digits
		}
		return digits + ".0"
	}
	abs := math.Abs(f)
	isInPlainRange := abs >= 1e-3 && abs < 1e7
	if abs == 0 || isInPlainRange {
		return withFraction(strconv.FormatFloat(f, 'f', -1, 64))
	}
	mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(f, 'e', -1, 64), "e")
	power, _ := strconv.Atoi(exponent)
	return withFraction(mantissa) + "E" + strconv.Itoa(power)
}
