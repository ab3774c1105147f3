package schemaformat

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"minikafka/internal/lib/schemaformat/internal/base"
)

// MaxSchemaBytes is the maximum length of the text that Parse accepts, without references.
const MaxSchemaBytes = 1 << 20

const (
	// maxTotalBytes limits a new schema together with its direct and indirect references.
	maxTotalBytes = 4 << 20
	// maxStoredBytes is the same limit for ParseStored.
	maxStoredBytes = 16 << 20
	// maxFiles limits the number of distinct references, and maxEdges the number of uses.
	maxFiles = 1000
	maxEdges = 20_000
)

// Source is the text of a schema with its references.
type Source struct {
	// Type defaults to Avro.
	Type Type
	// Text is JSON, or for Protobuf a .proto file or a FileDescriptorProto in base64.
	Text       string
	References []Reference
}

// Reference is a schema that another schema uses. Sources that are reachable in several ways should
// be one pointer, so that they count once toward the limits. A Protobuf file counts once for each name.
type Reference struct {
	// Name is an Avro type name, a Protobuf import path or the URI of a JSON Schema $ref.
	Name   string
	Source *Source
}

func typeOf(src *Source) Type { return cmp.Or(src.Type, Avro) }

// flatten returns the distinct sources that src depends on in dependency order, and src last.
func flatten(src *Source, strict bool) ([]base.File, error) {
	if src == nil {
		return nil, errors.New("the schema is missing")
	}
	f := flattener{typ: typeOf(src), index: map[Reference]int{}, maxBytes: maxStoredBytes}
	if strict {
		if len(src.Text) > MaxSchemaBytes {
			return nil, base.TooLargef("it has %d bytes, and the limit is %d", len(src.Text), MaxSchemaBytes)
		}
		f.maxBytes = maxTotalBytes
	}
	_, err := f.visit(Reference{Source: src})
	return f.files, err
}

type flattener struct {
	typ      Type
	files    []base.File
	index    map[Reference]int // position in files, or -1 during the visit
	edges    int
	bytes    int
	maxBytes int
}

func (f *flattener) visit(ref Reference) (int, error) {
	src := ref.Source
	key := Reference{Source: src}
	if f.typ == Protobuf {
		key.Name = ref.Name // a file is compiled once for each import path
	}
	index, seen := f.index[key]
	switch {
	case src == nil:
		return 0, fmt.Errorf("reference %s has no schema", base.Quote(ref.Name))
	case len(ref.Name) > base.MaxNameBytes:
		return 0, base.NameTooLong(ref.Name)
	case index < 0:
		return 0, fmt.Errorf("reference %s depends on itself", base.Quote(ref.Name))
	case seen:
		return index, nil
	case typeOf(src) != f.typ:
		return 0, fmt.Errorf("reference %s is %s, but the schema is %s", base.Quote(ref.Name), typeOf(src), f.typ)
	}
	f.index[key] = -1
	f.edges += len(src.References)
	f.bytes += len(src.Text)
	if len(f.index) > maxFiles+1 || f.edges > maxEdges {
		return 0, base.TooLargef("it depends on more than %d schemas or %d references", maxFiles, maxEdges)
	}
	if f.bytes > f.maxBytes {
		return 0, base.TooLargef("it has more than %d bytes with its references", f.maxBytes)
	}
	file := base.File{Name: ref.Name, Text: src.Text}
	for _, child := range src.References {
		i, err := f.visit(child)
		if err != nil {
			return 0, err
		}
		file.Imports = append(file.Imports, base.Import{Name: child.Name, File: i})
	}
	f.index[key] = len(f.files)
	f.files = append(f.files, file)
	return len(f.files) - 1, nil
}

// ParseCost returns an upper estimate of the bytes of memory that Parse or ParseStored needs at once.
func ParseCost(src *Source) int64 {
	files, err := flatten(src, false)
	if err != nil {
		return 1 << 20 // parsing fails at the same point
	}
	cost := 3 * estimateMemory(typeOf(src), files)
	if typeOf(src) == Protobuf {
		// The syntax tree of a file also has nodes for comments and punctuation.
		largest := slices.MaxFunc(files, func(a, b base.File) int { return len(a.Text) - len(b.Text) })
		cost += min(50*int64(len(largest.Text)), 250*base.MaxTokens)
	}
	return cost
}

// estimateMemory returns an upper estimate of the memory that a parsed schema retains. It is
// proportional to the number of values or declarations, which the parsers limit, and to the length.
// TestEstimatesCoverMemoryOfLargeSchemas checks the factors.
func estimateMemory(typ Type, files []base.File) int64 {
	var bytes, structure int64
	for _, file := range files {
		count := func(text string) int64 { return int64(strings.Count(file.Text, text)) }
		bytes += int64(len(file.Text))
		structure += 4<<10 + 300*(count("{")+count("[")+count(",")+count(":"))
		switch {
		case typ != Protobuf:
		case count(";")+count("{") == 0: // a descriptor
			structure += 128<<10 + 160*int64(len(file.Text))
		default:
			structure += 8<<10 + 1000*(count("{")+count(";")+count("(")) + 3500*count("<") +
				32<<10*min(count("import"), 20)
		}
	}
	return 8*bytes + min(structure, 500*base.MaxTokens)
}
