package schema

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/parser/fastscan"

	"minikafka/admin"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/textfile"
	"minikafka/internal/spec/registryspec"
)

// ErrSeveralMessages accompanies admin.ErrInvalidArgument if the user must give the name of a message.
var ErrSeveralMessages = errors.New("several messages")

// PlainCodec converts between JSON and one Protobuf message in its plain encoding, which has neither a schema ID
// nor message indexes. It is safe for concurrent use.
type PlainCodec struct {
	message schemaformat.Message
	budget  *Budget
}

// ProtoFile is a .proto file that is not in the registry.
type ProtoFile struct {
	Name string `json:"name"` // The import path, or only its last element. It is never opened.
	Text string `json:"text"`
}

// PlainCodecOfSubject returns the codec for a message of a subject's version. message is a full name or a unique
// suffix, and may be empty if the schema has one top-level message.
func (c *Client) PlainCodecOfSubject(ctx context.Context, name SubjectVersion, message string) (*PlainCodec, error) {
	v, err := c.Version(ctx, name.Subject, name.Version)
	if err != nil {
		return nil, err
	}
	if v.Type != Protobuf {
		return nil, admin.Errorf(admin.ErrInvalidArgument, "%s is not a Protobuf schema", v.Name())
	}
	parsed, err := c.NewResolver().Parse(ctx, v)
	if err != nil {
		return nil, err
	}
	return newPlainCodec(parsed, v.Name().String(), message, c.budget)
}

// PlainCodecOfFiles is like PlainCodecOfSubject for the only one of files that no other imports. It uses the Budget
// of c, but neither the registry nor the file system. Errors wrap admin.ErrInvalidArgument.
func (c *Client) PlainCodecOfFiles(files []ProtoFile, message string) (*PlainCodec, error) {
	if len(files) > maxReferences {
		return nil, admin.Errorf(admin.ErrInvalidArgument, "cannot use more than %d files", maxReferences)
	}
	texts := map[string]string{}
	for _, file := range files {
		if _, isDuplicate := texts[file.Name]; isDuplicate {
			return nil, admin.Errorf(admin.ErrInvalidArgument, "two files have the name %q", file.Name)
		}
		texts[file.Name] = file.Text
	}
	// A browser reports only the last element of a file's path.
	nameOf := func(importPath string) string {
		if _, ok := texts[importPath]; ok {
			return importPath
		}
		return path.Base(importPath)
	}
	isImported := map[string]bool{}
	for _, file := range files {
		imports, err := scanImports(file.Text, c.budget)
		if err != nil {
			return nil, admin.Errorf(admin.ErrInvalidArgument, "%s: %v", file.Name, err)
		}
		for _, imported := range imports {
			if name := nameOf(imported.Path); name != file.Name {
				isImported[name] = true
			}
		}
	}
	roots := slices.DeleteFunc(slices.Clone(files), func(file ProtoFile) bool { return isImported[file.Name] })
	if len(roots) != 1 {
		return nil, admin.Errorf(admin.ErrInvalidArgument, "select one .proto file and only the files that it imports")
	}
	return compileProto(roots[0], message, c.budget, func(importPath string) (string, error) {
		text, ok := texts[nameOf(importPath)]
		if !ok {
			return "", errors.New("select that file too")
		}
		return text, nil
	})
}

// ReadPlainCodec is like PlainCodecOfSubject for a local file. Imports are relative to the file's directory or, as
// in a source tree, to the nearest directory above it that has them. Errors wrap admin.ErrInvalidArgument.
func ReadPlainCodec(file, message string) (*PlainCodec, error) {
	text, err := readProtoFile(file)
	if err != nil {
		return nil, admin.Errorf(admin.ErrInvalidArgument, "%v", err)
	}
	start, err := filepath.Abs(filepath.Dir(file))
	if err != nil {
		return nil, admin.Errorf(admin.ErrInvalidArgument, "%v", err)
	}
	return compileProto(ProtoFile{file, text}, message, nil, func(importPath string) (string, error) {
		for dir := start; ; dir = filepath.Dir(dir) {
			text, err := readProtoFile(filepath.Join(dir, filepath.FromSlash(importPath)))
			if !errors.Is(err, fs.ErrNotExist) {
				return text, err
			}
			if dir == filepath.Dir(dir) {
				return "", fmt.Errorf("no such file in %s or a directory above it", start)
			}
		}
	})
}

func readProtoFile(name string) (string, error) {
	text, err := textfile.ReadFile(name, MaxTextBytes)
	return string(text), err
}

// scanImports returns the imports of a .proto file, except for the built-in ones such as the well-known types.
// Scanning a malformed file can need 50 times its size, so it counts as parsing.
func scanImports(text string, budget *Budget) (imports []fastscan.Import, err error) {
	err = budget.runParser(&schemaformat.Source{Type: Protobuf, Text: text}, func() error {
		result, _ := fastscan.Scan("", strings.NewReader(text)) // The parser reports syntax errors.
		imports = result.Imports
		return nil
	})
	return slices.DeleteFunc(imports, func(imported fastscan.Import) bool {
		return schemaformat.IsOptionalReference(Protobuf, imported.Path)
	}), err
}

// importLoader loads the transitive imports of a .proto file, each once.
type importLoader struct {
	read           func(importPath string) (text string, err error)
	sources        map[string]*schemaformat.Source // By import path.
	budget         *Budget
	remainingBytes int
}

// load adds the references of source. It does not detect cycles, which schemaformat.Parse rejects.
func (l *importLoader) load(source *schemaformat.Source) error {
	imports, err := scanImports(source.Text, l.budget)
	if err != nil {
		return err
	}
	for _, imported := range imports {
		name := imported.Path
		if l.sources[name] == nil {
			text, err := l.read(name)
			if err != nil {
				return fmt.Errorf("failed to import %.200q: %w", name, err)
			}
			l.remainingBytes -= len(text)
			if l.remainingBytes < 0 || len(l.sources) == maxReferences {
				return errors.New("its imports are too many or too large")
			}
			l.sources[name] = &schemaformat.Source{Type: Protobuf, Text: text}
			if err := l.load(l.sources[name]); err != nil {
				return err
			}
		}
		source.References = append(source.References, schemaformat.Reference{Name: name, Source: l.sources[name]})
	}
	return nil
}

// compileProto parses root within budget. read returns the text of an import.
func compileProto(
	root ProtoFile, message string, budget *Budget, read func(importPath string) (string, error),
) (*PlainCodec, error) {
	source := &schemaformat.Source{Type: Protobuf, Text: root.Text}
	loader := importLoader{read, map[string]*schemaformat.Source{}, budget, budget.limits().textBytes}
	if err := loader.load(source); err != nil {
		return nil, admin.Errorf(admin.ErrInvalidArgument, "%s: %v", root.Name, err)
	}
	parsed, err := budget.parse(schemaformat.Parse, source)
	if err != nil {
		return nil, admin.Errorf(admin.ErrInvalidArgument, "%s: %v", root.Name, err)
	}
	return newPlainCodec(parsed, root.Name, message, budget)
}

// newPlainCodec selects a message of parsed. Errors refer to the schema as name.
func newPlainCodec(parsed *schemaformat.Schema, name, message string, budget *Budget) (*PlainCodec, error) {
	// A plain record does not identify its message, and often decodes as another one without an error.
	all := parsed.Messages()
	isOutsideFirst := func(other string) bool { return !strings.HasPrefix(other, all[0]+".") }
	if message == "" && len(all) > 1 && slices.ContainsFunc(all[1:], isOutsideFirst) {
		return nil, admin.Errorf(errors.Join(admin.ErrInvalidArgument, ErrSeveralMessages),
			"%s has several messages; select one of %.2000s", name, strings.Join(all, ", "))
	}
	selected, err := parsed.Message(message)
	if err != nil {
		return nil, admin.Errorf(admin.ErrInvalidArgument, "%s: %v", name, err)
	}
	return &PlainCodec{selected, budget}, nil
}

// Encode validates JSON text and returns its plain encoding, which is empty but not nil for a message without set
// fields. The error wraps admin.ErrInvalidArgument.
func (p *PlainCodec) Encode(text []byte) (data []byte, err error) {
	p.budget.run(func() { data, err = p.message.Encode(text) })
	if err != nil {
		return nil, encodeError("as "+p.message.Name(), err)
	}
	return data, nil
}

// Shape describes the JSON that Encode accepts.
func (p *PlainCodec) Shape() (*schemaformat.Shape, error) { return p.message.Shape(), nil }

// appliesTo reports whether p, which may be nil, decodes data. header is the value of its schema ID header, or nil.
// A plain message never looks framed, because no field has the number 0.
func (p *PlainCodec) appliesTo(header, data []byte) bool {
	if p == nil || data == nil || header != nil {
		return false
	}
	_, isFramed, _ := registryspec.ParseFramed(nil, data) // Only a header can be invalid.
	return !isFramed
}

// decode converts data to JSON of at most maxBytes.
func (p *PlainCodec) decode(data []byte, maxBytes int) admin.Decoded {
	var text []byte
	var err error
	p.budget.run(func() { text, err = p.message.Decode(data, min(maxBytes, p.budget.limits().jsonBytes)) })
	if err != nil {
		return admin.Decoded{Err: fmt.Errorf("failed to decode as %s: %w", p.message.Name(), err)}
	}
	return admin.Decoded{JSON: text, Format: string(Protobuf), Schema: (*plainSchema)(p)}
}

// plainSchema is a PlainCodec as the Schema of admin.Decoded.
type plainSchema PlainCodec

func (s *plainSchema) Shape(string) (*schemaformat.Shape, error) { return s.message.Shape(), nil }
