// Package protobuf implements Protobuf schemas, given as .proto files or as descriptors.
//
// github.com/bufbuild/protocompile parses and links .proto files, and google.golang.org/protobuf
// validates descriptors and converts records. The root package of protocompile is not used: it
// starts goroutines, and its initialization costs every process.
package protobuf

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"minikafka/internal/lib/schemaformat/internal/base"
)

// rootPath is the file name of a schema, as in Confluent's registry.
const rootPath = "default"

var (
	errNotProtobuf     = errors.New("it is neither a .proto file nor a descriptor in base64")
	errTooManyWarnings = base.TooLargef("it has too many names that differ only in case or underscores")
)

// Schema is a parsed Protobuf schema.
type Schema struct {
	file       protoreflect.FileDescriptor
	descriptor *descriptorpb.FileDescriptorProto
	annotations
	shapes
	types *dynamicpb.Types // of the file and its imports
}

// annotations holds the parts of a .proto file that its linked descriptor lacks.
type annotations struct {
	// written maps the address of a type name in the descriptor to its spelling in the source.
	written map[**string]string
	// unresolved maps an options message to its custom options that no import declares.
	// Confluent's registry accepts those.
	unresolved map[proto.Message][]*descriptorpb.UninterpretedOption
}

// unit is a compiled file.
type unit struct {
	linked linker.File
	// publicPaths is 1 plus the number of paths along public imports. The linker follows each.
	publicPaths int
}

type compiler struct {
	strict  bool
	texts   map[string]string // by import path
	units   map[string]*unit  // nil while the file is being compiled
	symbols linker.Symbols
	files   protoregistry.Files
	// optionNames holds the unqualified names of all extensions so far.
	optionNames map[string]bool
	limits      limits
	shapes      shapes
}

// Parse parses the last file. The other files can be imported by the names of their references.
func Parse(files []base.File, strict bool) (*Schema, error) {
	c := &compiler{
		strict: strict, limits: newLimits(),
		texts: map[string]string{}, units: map[string]*unit{}, optionNames: map[string]bool{},
	}
	// Import paths are global. Later files are closer to the root, so their references win.
	for _, file := range files {
		for _, ref := range file.Imports {
			c.texts[ref.Name] = files[ref.File].Text
		}
	}
	path := rootPath
	for c.texts[path] != "" {
		path += "_"
	}
	s, _, err := c.compile(path, files[len(files)-1].Text)
	if err != nil {
		return nil, err
	}
	// A copy of the registry, so that the schema does not retain the compiler.
	var registry protoregistry.Files
	c.files.RangeFiles(func(file protoreflect.FileDescriptor) bool {
		err = registry.RegisterFile(file)
		return err == nil
	})
	s.types, s.shapes = dynamicpb.NewTypes(&registry), c.shapes
	return s, err
}

func (c *compiler) importFile(path string) (*unit, error) {
	if u, seen := c.units[path]; seen {
		if u == nil {
			return nil, fmt.Errorf("%s imports itself", base.Quote(path))
		}
		return u, nil
	}
	c.units[path] = nil
	// The libraries need their own version of descriptor.proto, so references cannot replace these.
	if file := wellKnownFile(path); file != nil {
		return c.importWellKnown(file)
	}
	text, ok := c.texts[path]
	if !ok {
		text, ok = embeddedFile(path)
	}
	if !ok {
		return nil, &base.MissingReferenceError{Name: path, Message: "import " + base.Quote(path) +
			" not found; register that file, and add a reference with this name"}
	}
	_, u, err := c.compile(path, text)
	if err != nil {
		return nil, fmt.Errorf("in import %s: %w", base.Quote(path), err)
	}
	c.units[path] = u
	return u, nil
}

func (c *compiler) importWellKnown(file protoreflect.FileDescriptor) (*unit, error) {
	var imports linker.Files
	for i := range file.Imports().Len() {
		u, err := c.importFile(file.Imports().Get(i).Path())
		if err != nil {
			return nil, err
		}
		imports = append(imports, u.linked)
	}
	linked, err := linker.NewFile(file, imports)
	if err != nil {
		return nil, err
	}
	for i := range file.Extensions().Len() {
		c.optionNames[string(file.Extensions().Get(i).Name())] = true
	}
	c.units[file.Path()] = &unit{linked: linked, publicPaths: 1}
	return c.units[file.Path()], c.files.RegisterFile(file)
}

// importAll compiles the imports of file. It also returns the file's own publicPaths, and the number
// of files that the linker visits to resolve a name.
func (c *compiler) importAll(file *descriptorpb.FileDescriptorProto) (_ linker.Files, public, visible int, _ error) {
	var imports linker.Files
	isPublic := map[int32]bool{}
	for _, i := range file.GetPublicDependency() {
		isPublic[i] = true
	}
	public, visible = 1, 1
	for i, path := range file.GetDependency() {
		u, err := c.importFile(path)
		if err != nil {
			return nil, 0, 0, err
		}
		imports = append(imports, u.linked)
		visible += u.publicPaths
		if visible > maxVisibleFiles {
			return nil, 0, 0, base.TooLargef("it has more than %d direct and public imports", maxVisibleFiles)
		}
		if isPublic[int32(i)] {
			public += u.publicPaths
		}
	}
	return imports, public, visible, nil
}

// compile compiles a .proto file or a descriptor in base64. A descriptor is printed first, so both
// forms are validated in the same way, and the stored text is known to be parsable.
func (c *compiler) compile(path, text string) (_ *Schema, _ *unit, err error) {
	if data, ok := decodeBase64(text); ok {
		text, err = c.printDescriptor(path, data)
		if err != nil {
			return nil, nil, err
		}
	}
	parsed, source, err := c.parseText(path, text)
	if err != nil {
		return nil, nil, err
	}
	s := &Schema{descriptor: parsed.FileDescriptorProto()}
	imports, public, visible, err := c.importAll(s.descriptor)
	if err != nil {
		return nil, nil, err
	}
	if err := c.limits.checkDescriptor(s.descriptor, visible); err != nil {
		return nil, nil, err
	}
	s.annotations = c.annotate(s.descriptor)
	linked, err := c.link(parsed, imports, len(text))
	if err != nil {
		return nil, nil, source.locate(err)
	}
	s.file, err = c.newFile(s.descriptor)
	if err != nil {
		if c.strict {
			return nil, nil, err
		}
		s.file = linked
	}
	if err := c.shapes.inspect(s.file, err != nil); err != nil {
		return nil, nil, err
	}
	return s, &unit{linked: linked, publicPaths: public}, c.files.RegisterFile(s.file)
}

// newFile validates a descriptor whose imports have been compiled.
func (c *compiler) newFile(file *descriptorpb.FileDescriptorProto) (protoreflect.FileDescriptor, error) {
	// protodesc skips its own check for some file names, and then calls os.Exit.
	if file.GetSyntax() == "editions" && file.GetEdition() != descriptorpb.Edition_EDITION_2023 {
		return nil, fmt.Errorf("the edition %s is not supported; use proto2, proto3 or edition 2023", file.GetEdition())
	}
	validated, err := protodesc.NewFile(file, &c.files)
	if err != nil {
		return nil, libraryError(err)
	}
	return validated, nil
}

// decodeBase64 reports whether text is base64. No .proto file is, since each statement has a ';' or '{'.
func decodeBase64(text string) ([]byte, bool) {
	text = strings.TrimRight(strings.TrimSpace(text), "=")
	if text == "" || strings.ContainsAny(text, ";{ ") {
		return nil, false
	}
	data, err := base64.RawStdEncoding.DecodeString(text)
	return data, err == nil
}

func (c *compiler) parseText(path, text string) (parser.Result, *layout, error) {
	if strings.TrimSpace(text) == "" && c.strict {
		return nil, nil, errors.New("the schema is empty")
	}
	if err := c.limits.checkText(text); err != nil {
		return nil, nil, err
	}
	source := newLayout(text)
	tree, err := parser.Parse(path, bytes.NewReader(source.text), reporter.NewHandler(nil))
	if err != nil {
		return nil, nil, source.locate(err)
	}
	parsed, err := toDescriptor(tree, false)
	if err == nil && c.strict {
		// Validation is not linear either, so the limits come first. The caller charges them
		// once the imports are known.
		trial := c.limits
		err = trial.checkDescriptor(parsed.FileDescriptorProto(), 1)
		if err == nil {
			parsed, err = toDescriptor(tree, true)
		}
	}
	return parsed, source, source.locate(err)
}

func toDescriptor(tree *ast.FileNode, validate bool) (parser.Result, error) {
	handler := reporter.NewHandler(reporter.NewReporter(func(err reporter.ErrorWithPos) error {
		// Confluent's registry prints the maps of a descriptor as messages with this option.
		if strings.Contains(err.Unwrap().Error(), "map_entry option should not be set explicitly") {
			return nil
		}
		return err
	}, nil))
	parsed, err := parser.ResultFromAST(tree, validate, handler)
	if err != nil && !errors.Is(err, reporter.ErrInvalidSource) {
		return nil, err
	}
	return parsed, nil
}

func (c *compiler) link(parsed parser.Result, imports linker.Files, textBytes int) (_ linker.Result, err error) {
	// A warning's position costs a scan of its line, which can be the whole text. The library offers
	// no way to stop at a warning but a panic.
	handler := reporter.NewHandler(reporter.NewReporter(nil, func(reporter.ErrorWithPos) {
		c.limits.linkWork += int64(textBytes / 4)
		if c.limits.linkWork > 2*maxLinkWork {
			panic(errTooManyWarnings)
		}
	}))
	defer func() {
		if p := recover(); p == errTooManyWarnings { //nolint:errorlint // p is not wrapped
			err = errTooManyWarnings
		} else if p != nil {
			panic(p)
		}
	}()
	linked, err := linker.Link(parsed, imports, &c.symbols, handler)
	if err != nil {
		return nil, err
	}
	if !c.strict {
		_, err = options.InterpretOptionsLenient(linked)
	} else {
		_, err = options.InterpretOptions(linked, handler)
		if err == nil {
			err = linked.ValidateOptions(handler, &c.symbols)
		}
	}
	linked.RemoveAST()
	return linked, err
}

// annotate records the type names before the linker qualifies them, and detaches the custom options
// that the linker would reject as unknown.
func (c *compiler) annotate(file *descriptorpb.FileDescriptorProto) annotations {
	a := annotations{
		written:    map[**string]string{},
		unresolved: map[proto.Message][]*descriptorpb.UninterpretedOption{},
	}
	_ = walk.DescriptorProtos(file, func(_ protoreflect.FullName, element proto.Message) error {
		var names []**string
		switch element := element.(type) {
		case *descriptorpb.FieldDescriptorProto:
			names = []**string{&element.TypeName, &element.Extendee}
			if element.Extendee != nil {
				c.optionNames[element.GetName()] = true
			}
		case *descriptorpb.MethodDescriptorProto:
			names = []**string{&element.InputType, &element.OutputType}
		}
		for _, name := range names {
			if *name != nil {
				a.written[name] = **name
			}
		}
		return nil
	})
	eachOptions(file.ProtoReflect(), func(message protoreflect.Message) {
		field := message.Descriptor().Fields().ByName("uninterpreted_option")
		list, kept := message.Mutable(field).List(), 0
		for i := range list.Len() {
			option := list.Get(i).Message().Interface().(*descriptorpb.UninterpretedOption)
			if first := option.GetName()[0]; first.GetIsExtension() && !c.optionNames[lastName(first.GetNamePart())] {
				a.unresolved[message.Interface()] = append(a.unresolved[message.Interface()], option)
			} else {
				list.Set(kept, list.Get(i))
				kept++
			}
		}
		list.Truncate(kept)
	})
	return a
}

func lastName(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }

// eachOptions calls visit for each options message in a descriptor.
func eachOptions(element protoreflect.Message, visit func(options protoreflect.Message)) {
	element.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.Message() == nil:
		case field.Name() == "options":
			visit(value.Message())
		case field.IsList():
			for i := range value.List().Len() {
				eachOptions(value.List().Get(i).Message(), visit)
			}
		}
		return true
	})
}

// printDescriptor converts a serialized FileDescriptorProto to a .proto file.
func (c *compiler) printDescriptor(path string, data []byte) (string, error) {
	file := &descriptorpb.FileDescriptorProto{}
	if err := c.limits.checkSerialized(data, file.ProtoReflect().Descriptor(), nil); err != nil {
		return "", err
	}
	// Without a resolver, the extensions that are linked into the program would be applied.
	if err := (proto.UnmarshalOptions{Resolver: &protoregistry.Types{}}).Unmarshal(data, file); err != nil {
		return "", fmt.Errorf("%w: %w", errNotProtobuf, libraryError(err))
	}
	file.Name, file.SourceCodeInfo = &path, nil
	_, _, visible, err := c.importAll(file)
	if err != nil {
		return "", err
	}
	if err := c.limits.checkDescriptor(file, visible); err != nil {
		return "", err
	}
	validated, err := c.newFile(file)
	if err != nil {
		return "", err
	}
	// Custom options are unknown fields until the extensions that declare them are known.
	var registry protoregistry.Files
	c.files.RangeFiles(func(imported protoreflect.FileDescriptor) bool {
		return registry.RegisterFile(imported) == nil
	})
	if err := registry.RegisterFile(validated); err != nil {
		return "", libraryError(err)
	}
	types := dynamicpb.NewTypes(&registry)
	if err := c.limits.checkSerialized(data, file.ProtoReflect().Descriptor(), types); err != nil {
		return "", err
	}
	if err := (proto.UnmarshalOptions{Resolver: types, AllowPartial: true}).Unmarshal(data, file); err != nil {
		return "", libraryError(err)
	}
	return printFile(file, annotations{}, style{})
}

// libraryError removes the prefix of the Protobuf runtime's errors, whose space varies on purpose.
func libraryError(err error) error {
	text := strings.ReplaceAll(err.Error(), "\u00a0", " ")
	return errors.New(strings.TrimPrefix(text, "proto: "))
}

// Print returns the printed forms. The identity has qualified names, as a descriptor does.
func (s *Schema) Print() (printed base.Printed, err error) {
	var errs [3]error
	printed.Text, errs[0] = printFile(s.descriptor, s.annotations, style{})
	printed.Identity, errs[1] = printFile(s.descriptor, s.annotations, style{qualified: true, sortedImports: true})
	printed.Normalized, errs[2] = printFile(s.descriptor, s.annotations,
		style{qualified: true, sortedImports: true, sortedFields: true})
	return printed, cmp.Or(errs[:]...)
}

// Format supports "serialized".
func (s *Schema) Format(name string) (text string, supported bool, err error) {
	if name != "serialized" {
		return "", false, nil
	}
	data, err := proto.MarshalOptions{Deterministic: true, AllowPartial: true}.Marshal(s.descriptor)
	return base64.StdEncoding.EncodeToString(data), true, err
}

// Messages returns the full names of the file's messages, each before its nested messages.
func (s *Schema) Messages() []string {
	var names []string
	for _, message := range allMessages(s.file.Messages()) {
		names = append(names, string(message.FullName()))
	}
	return names
}

// allMessages returns the messages and their nested messages, except for map entries.
func allMessages(messages protoreflect.MessageDescriptors) []protoreflect.MessageDescriptor {
	var all []protoreflect.MessageDescriptor
	for i := range messages.Len() {
		if message := messages.Get(i); !message.IsMapEntry() {
			all = append(append(all, message), allMessages(message.Messages())...)
		}
	}
	return all
}
