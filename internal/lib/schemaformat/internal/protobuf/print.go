package protobuf

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/descriptorpb"

	"minikafka/internal/lib/schemaformat/internal/base"
)

type (
	fieldProto   = descriptorpb.FieldDescriptorProto
	messageProto = descriptorpb.DescriptorProto
)

type style struct {
	qualified     bool // print full type names instead of the source's spelling
	sortedImports bool
	sortedFields  bool // order fields, oneofs, enum values and reserved ranges by number
}

// printer prints a descriptor as a .proto file, in the layout of Confluent's registry.
type printer struct {
	style
	annotations
	file  *descriptorpb.FileDescriptorProto
	out   []byte
	depth int
	// blank requests an empty line before the next line, unless that starts or ends a block.
	blank bool
	// optionBytes counts the text of options, at each level of nesting. Options are formatted before
	// they are added to out, and a value of one byte can stand for a long name. They are copied
	// several times, so they have half the limit of out.
	optionBytes int
}

// scope is a file or a message, with the messages that are declared directly in it.
//
// Records identify their message by its index, so printing must preserve the indexes. Map and group
// fields declare a message implicitly, at the position of the field. The invariant is that an
// explicit message with the index i is printed after exactly i explicit or implicit messages.
type scope struct {
	name     string // full name with a leading dot, or "" for a file without a package
	messages []*messageProto
	implicit map[*fieldProto]*messageProto
	skip     map[*messageProto]bool // the values of implicit
	printed  int
}

func newScope(name string, messages []*messageProto, fieldLists ...[]*fieldProto) *scope {
	s := &scope{name: name, messages: messages}
	s.implicit, s.skip = map[*fieldProto]*messageProto{}, map[*messageProto]bool{}
	byName := map[string]*messageProto{}
	for _, message := range messages {
		byName[message.GetName()] = message
	}
	for _, field := range slices.Concat(fieldLists...) {
		typeName := field.GetTypeName()
		message := byName[lastName(typeName)]
		if message == nil || s.skip[message] || !refersTo(typeName, name+"."+message.GetName()) {
			continue
		}
		isMap := message.GetOptions().GetMapEntry() && len(message.GetField()) == 2
		if isMap || field.GetType() == descriptorpb.FieldDescriptorProto_TYPE_GROUP {
			s.implicit[field], s.skip[message] = message, true
		}
	}
	return s
}

// refersTo reports whether typeName is fullName, or a relative name that consists of its last parts.
func refersTo(typeName, fullName string) bool {
	return typeName == fullName || strings.HasSuffix(fullName, "."+typeName)
}

func printFile(file *descriptorpb.FileDescriptorProto, a annotations, st style) (string, error) {
	p := printer{style: st, annotations: a, file: file}
	if p.isEdition() {
		p.line("edition = %q;", strings.TrimPrefix(file.GetEdition().String(), "EDITION_"))
	} else {
		p.line("syntax = %q;", cmp.Or(file.GetSyntax(), "proto2"))
	}
	name := ""
	if file.GetPackage() != "" {
		name = "." + file.GetPackage()
		p.line("package %s;", file.GetPackage())
	}
	p.printImports()
	p.printOptionStatements(file.GetOptions())
	s := newScope(name, file.GetMessageType(), file.GetExtension())
	p.printDeclarations(s, file.GetEnumType(), file.GetExtension())
	for _, service := range file.GetService() {
		p.printService(service)
	}
	if p.isFull() {
		return "", base.TooLargef("its printed form exceeds %d bytes", base.MaxPrintedBytes)
	}
	return string(p.out), nil
}

// isFull reports whether the printer has exceeded its limit, after which it prints nothing.
func (p *printer) isFull() bool { return max(len(p.out), 2*p.optionBytes) > base.MaxPrintedBytes }

func (p *printer) isEdition() bool { return p.file.GetSyntax() == "editions" }

func (p *printer) line(format string, args ...any) {
	if p.isFull() {
		return
	}
	if p.blank && !strings.HasSuffix(string(p.out[max(len(p.out)-2, 0):]), "{\n") {
		p.out = append(p.out, '\n')
	}
	p.blank = false
	p.out = append(p.out, strings.Repeat("  ", p.depth)...)
	p.out = append(fmt.Appendf(p.out, format, args...), '\n')
}

// block prints "header {", the body and "}", or "header {}" if the body is empty.
func (p *printer) block(header string, body func()) {
	p.line("%s {", header)
	if p.isFull() {
		return
	}
	start := len(p.out)
	p.depth++
	body()
	p.depth--
	p.blank = false
	if len(p.out) == start {
		p.out = append(p.out[:start-1], "}\n"...)
	} else {
		p.line("}")
	}
}

func (p *printer) printImports() {
	modifiers := map[int32]string{}
	for _, i := range p.file.GetWeakDependency() {
		modifiers[i] = "weak "
	}
	for _, i := range p.file.GetPublicDependency() {
		modifiers[i] = "public "
	}
	var imports []string
	for i, path := range p.file.GetDependency() {
		imports = append(imports, modifiers[int32(i)]+quote(path, false))
	}
	if p.sortedImports {
		slices.Sort(imports)
	}
	p.blank = true
	for _, text := range imports {
		p.line("import %s;", text)
	}
}

// printDeclarations prints the remaining messages of a scope, its enums and its extensions.
func (p *printer) printDeclarations(s *scope, enums []*descriptorpb.EnumDescriptorProto, extensions []*fieldProto) {
	p.blank = true
	p.printPendingMessages(s)
	for _, enum := range enums {
		p.printEnum(enum)
	}
	for len(extensions) > 0 {
		count := 1
		// A block ends before a group, since an explicit message may have to precede the group.
		for count < len(extensions) && extensions[count].GetExtendee() == extensions[0].GetExtendee() &&
			s.implicit[extensions[count]] == nil {
			count++
		}
		p.printPendingMessages(s)
		p.blank = true
		p.block("extend "+p.typeName(&extensions[0].Extendee), func() {
			for _, field := range extensions[:count] {
				p.printField(s, field)
			}
		})
		extensions = extensions[count:]
	}
	for ; s.printed < len(s.messages); s.printed++ {
		if message := s.messages[s.printed]; !s.skip[message] {
			p.printMessage(s, message)
		}
	}
}

// printPendingMessages prints the explicit messages that precede the next implicit message.
func (p *printer) printPendingMessages(s *scope) {
	for ; s.printed < len(s.messages) && !s.skip[s.messages[s.printed]]; s.printed++ {
		p.printMessage(s, s.messages[s.printed])
	}
}

func (p *printer) printMessage(parent *scope, message *messageProto) {
	p.block("message "+message.GetName(), func() { p.printMessageBody(parent, message) })
}

func (p *printer) printMessageBody(parent *scope, message *messageProto) {
	name := parent.name + "." + message.GetName()
	s := newScope(name, message.GetNestedType(), message.GetField(), message.GetExtension())
	var reserved [][2]int32
	for _, r := range message.GetReservedRange() {
		reserved = append(reserved, [2]int32{r.GetStart(), r.GetEnd() - 1})
	}
	p.printReserved(reserved, maxFieldNumber, message.GetReservedName())
	p.printOptionStatements(message.GetOptions())
	p.printFields(s, message)
	p.blank = true
	for _, r := range message.GetExtensionRange() {
		p.line("extensions %s%s;", formatRange(r.GetStart(), r.GetEnd()-1, maxFieldNumber),
			bracketed(p.formatOptions(r.GetOptions())))
	}
	p.printDeclarations(s, message.GetEnumType(), message.GetExtension())
}

const maxFieldNumber = 1<<29 - 1

// printFields prints the ordinary fields and then the oneofs. A oneof with a group stays in place,
// because the group declares a message.
func (p *printer) printFields(s *scope, message *messageProto) {
	fields := message.GetField()
	if p.sortedFields && !slices.ContainsFunc(fields, func(f *fieldProto) bool {
		return f.GetType() == descriptorpb.FieldDescriptorProto_TYPE_GROUP
	}) {
		fields = slices.SortedFunc(slices.Values(fields), func(a, b *fieldProto) int {
			return cmp.Compare(a.GetNumber(), b.GetNumber())
		})
	}
	members, hasGroup := map[int32][]*fieldProto{}, map[int32]bool{}
	for _, field := range fields {
		if i := field.GetOneofIndex(); inOneof(field) {
			members[i] = append(members[i], field)
			hasGroup[i] = hasGroup[i] || s.implicit[field] != nil
		}
	}
	var deferred []int32
	p.blank = true
	for _, field := range fields {
		switch i := field.GetOneofIndex(); {
		case !inOneof(field):
			if s.implicit[field] != nil {
				p.printPendingMessages(s)
			}
			p.printField(s, field)
		case members[i][0] != field:
		case hasGroup[i]:
			p.printPendingMessages(s)
			p.printOneof(s, message.GetOneofDecl()[i], members[i])
		default:
			deferred = append(deferred, i)
		}
	}
	p.blank = true
	for _, i := range deferred {
		p.printOneof(s, message.GetOneofDecl()[i], members[i])
	}
}

func inOneof(field *fieldProto) bool { return field.OneofIndex != nil && !field.GetProto3Optional() }

func (p *printer) printOneof(s *scope, oneof *descriptorpb.OneofDescriptorProto, fields []*fieldProto) {
	p.block("oneof "+oneof.GetName(), func() {
		p.printOptionStatements(oneof.GetOptions())
		p.blank = true
		for _, field := range fields {
			p.printField(s, field)
		}
	})
}

func (p *printer) printField(s *scope, field *fieldProto) {
	suffix := fmt.Sprintf(" = %d%s", field.GetNumber(), bracketed(p.formatFieldOptions(field)))
	message := s.implicit[field]
	if message == nil {
		p.line("%s%s %s%s;", p.label(field), p.fieldType(field), field.GetName(), suffix)
		return
	}
	if s.printed < len(s.messages) && s.skip[s.messages[s.printed]] {
		s.printed++
	}
	if entry := message.GetField(); message.GetOptions().GetMapEntry() {
		p.line("map<%s, %s> %s%s;", p.fieldType(entry[0]), p.fieldType(entry[1]), field.GetName(), suffix)
	} else {
		p.block(p.label(field)+"group "+message.GetName()+suffix, func() { p.printMessageBody(s, message) })
	}
}

func (p *printer) label(field *fieldProto) string {
	hasImplicitPresence := p.file.GetSyntax() == "proto3" && !field.GetProto3Optional()
	switch {
	case field.GetLabel() == descriptorpb.FieldDescriptorProto_LABEL_REPEATED:
		return "repeated "
	case field.GetLabel() == descriptorpb.FieldDescriptorProto_LABEL_REQUIRED:
		return "required "
	case inOneof(field) || p.isEdition() || hasImplicitPresence:
		return ""
	}
	return "optional "
}

func (p *printer) fieldType(field *fieldProto) string {
	if field.GetTypeName() != "" {
		return p.typeName(&field.TypeName)
	}
	return strings.ToLower(strings.TrimPrefix(field.GetType().String(), "TYPE_"))
}

func (p *printer) typeName(name **string) string {
	if written, ok := p.written[name]; ok && !p.qualified {
		return written
	}
	if *name == nil {
		return ""
	}
	return **name
}

func (p *printer) printEnum(enum *descriptorpb.EnumDescriptorProto) {
	p.block("enum "+enum.GetName(), func() {
		var reserved [][2]int32
		for _, r := range enum.GetReservedRange() {
			reserved = append(reserved, [2]int32{r.GetStart(), r.GetEnd()})
		}
		p.printReserved(reserved, 1<<31-1, enum.GetReservedName())
		p.printOptionStatements(enum.GetOptions())
		values := slices.Clone(enum.GetValue())
		if p.sortedFields && len(values) > 0 {
			// The first value is the default, so it stays first.
			slices.SortStableFunc(values[1:], func(a, b *descriptorpb.EnumValueDescriptorProto) int {
				return cmp.Compare(a.GetNumber(), b.GetNumber())
			})
		}
		for _, value := range values {
			p.line("%s = %d%s;", value.GetName(), value.GetNumber(), bracketed(p.formatOptions(value.GetOptions())))
		}
	})
}

// printReserved prints inclusive ranges of numbers, and names.
func (p *printer) printReserved(ranges [][2]int32, maxNumber int32, names []string) {
	if p.sortedFields {
		slices.SortFunc(ranges, func(a, b [2]int32) int { return cmp.Compare(a[0], b[0]) })
		names = slices.Sorted(slices.Values(names))
	}
	for _, r := range ranges {
		p.line("reserved %s;", formatRange(r[0], r[1], maxNumber))
	}
	for _, name := range names {
		if !p.isEdition() {
			name = quote(name, false)
		}
		p.line("reserved %s;", name)
	}
}

func formatRange(first, last, maxNumber int32) string {
	switch last {
	case first:
		return strconv.Itoa(int(first))
	case maxNumber:
		return fmt.Sprintf("%d to max", first)
	}
	return fmt.Sprintf("%d to %d", first, last)
}

func (p *printer) printService(service *descriptorpb.ServiceDescriptorProto) {
	argument := func(streaming bool, name **string) string {
		if streaming {
			return "stream " + p.typeName(name)
		}
		return p.typeName(name)
	}
	p.blank = true
	p.block("service "+service.GetName(), func() {
		p.printOptionStatements(service.GetOptions())
		for _, method := range service.GetMethod() {
			header := fmt.Sprintf("rpc %s (%s) returns (%s)", method.GetName(),
				argument(method.GetClientStreaming(), &method.InputType),
				argument(method.GetServerStreaming(), &method.OutputType))
			if len(p.formatOptions(method.GetOptions())) == 0 {
				p.line("%s;", header)
			} else {
				p.block(header, func() { p.printOptionStatements(method.GetOptions()) })
			}
		}
	})
}
