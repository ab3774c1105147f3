package schema

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/sergi/go-diff/diffmatchpatch"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/schemaformat"
)

// Type is a schema format.
type Type = schemaformat.Type

// The schema formats.
const (
	Avro     = schemaformat.Avro
	Protobuf = schemaformat.Protobuf
	JSON     = schemaformat.JSON
)

const (
	// MaxTextBytes is the size limit of a schema file.
	MaxTextBytes = schemaformat.MaxSchemaBytes
	// maxReferences bounds the transitive references of one schema.
	maxReferences = 1000
	// maxIndentDepth bounds the growth of a text that Pretty indents.
	maxIndentDepth = 64
	// maxDiffLines bounds the lines that Diff aligns, which takes quadratic time. Twice as many
	// line numbers must be valid runes.
	maxDiffLines = 10_000
)

// Definition is a schema as the REST API transfers it.
type Definition struct {
	Type       Type        `json:"schemaType,omitempty"`
	Text       string      `json:"schema"`
	References []Reference `json:"references,omitempty"`
	// Metadata and RuleSet are JSON objects that only serializers interpret.
	Metadata json.RawMessage `json:"metadata,omitempty"`
	RuleSet  json.RawMessage `json:"ruleSet,omitempty"`
}

// Reference binds a name in a schema's text to a version of a subject. The name is an Avro type, a
// Protobuf import or the target of a JSON Schema $ref.
type Reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// ParseSubjectVersion parses SUBJECT or SUBJECT@VERSION. Without a version, it selects Latest.
func ParseSubjectVersion(text string) (SubjectVersion, error) {
	i := strings.LastIndexByte(text, '@')
	if i < 0 {
		return SubjectVersion{text, Latest}, nil
	}
	version, err := ParseVersion(text[i+1:])
	return SubjectVersion{text[:i], version}, err
}

// ParseReferences parses references of the form NAME=SUBJECT[@VERSION] for a schema of subject. It replaces
// a missing version by the latest one.
func (c *Client) ParseReferences(ctx context.Context, subject string, texts []string) ([]Reference, error) {
	var references []Reference
	for _, text := range texts {
		name, target, _ := strings.Cut(text, "=")
		v, err := ParseSubjectVersion(target)
		if err != nil || name == "" || v.Subject == "" {
			return nil, admin.Errorf(admin.ErrInvalidArgument,
				"invalid reference %q: must be NAME=SUBJECT or NAME=SUBJECT@VERSION", text)
		}
		found, err := c.Version(ctx, Qualify(subject, v.Subject), v.Version)
		if err != nil {
			return nil, wrapf(err, "failed to resolve reference %s", name)
		}
		references = append(references, Reference{name, v.Subject, found.Version})
	}
	return references, nil
}

// ParseType returns the format with a name, ignoring case. If name is empty, it infers the format from the
// extension of file, which may be empty, and from text.
func ParseType(name, file, text string) (Type, error) {
	if t := Type(strings.ToUpper(name)); slices.Contains([]Type{Avro, Protobuf, JSON}, t) {
		return t, nil
	} else if name != "" {
		return "", admin.Errorf(admin.ErrInvalidArgument, "invalid schema type %q: must be avro, protobuf or json",
			name)
	}
	extension := strings.ToLower(path.Ext(file))
	if t, ok := map[string]Type{".avsc": Avro, ".proto": Protobuf, ".jsonschema": JSON}[extension]; ok {
		return t, nil
	}
	text = strings.TrimSpace(text)
	var object map[string]json.RawMessage
	isObject := json.Unmarshal([]byte(text), &object) == nil
	switch {
	case strings.IndexAny(text, `{["`) != 0 && extension != ".json":
		return Protobuf, nil
	case !isObject && strings.Contains(text, `"$schema"`): // The syntax error must not be reported as Avro's.
		return JSON, nil
	case !isObject: // Only Avro has schemas that are strings or arrays.
		return Avro, nil
	case object["$schema"] != nil, object["properties"] != nil, string(object["type"]) == `"object"`:
		return JSON, nil
	case object["fields"] != nil, object["symbols"] != nil, object["name"] != nil, object["logicalType"] != nil:
		return Avro, nil
	}
	return "", admin.Errorf(admin.ErrInvalidArgument, "cannot infer the schema's type; specify avro, protobuf or json")
}

// Resolver loads the references of schemas. It reads each version once. It is not safe for concurrent use.
type Resolver struct {
	read func(context.Context, SubjectVersion) (*Version, error)
	// sources holds nil for a version whose references are being loaded.
	sources map[SubjectVersion]*schemaformat.Source
	// references and textBytes count what the current call of Source has loaded.
	references, textBytes int
	budget                *Budget
}

// NewResolver returns a Resolver that reads from the registry. Like the built-in registry, it lets a caller
// read the references of any schema that the caller has.
func (c *Client) NewResolver() *Resolver {
	return &Resolver{read: c.readVersion, sources: map[SubjectVersion]*schemaformat.Source{}, budget: c.budget}
}

// Source returns def, a schema of subject, with its transitive references.
func (r *Resolver) Source(ctx context.Context, subject string, def *Definition) (*schemaformat.Source, error) {
	r.references, r.textBytes = 0, 0
	return r.resolve(ctx, subject, def)
}

func (r *Resolver) resolve(ctx context.Context, subject string, def *Definition) (*schemaformat.Source, error) {
	source := &schemaformat.Source{Type: def.Type, Text: def.Text}
	for _, reference := range def.References {
		name := SubjectVersion{Qualify(subject, reference.Subject), reference.Version}
		target, err := r.load(ctx, name)
		if err != nil {
			return nil, err
		}
		source.References = append(source.References, schemaformat.Reference{Name: reference.Name, Source: target})
	}
	return source, nil
}

func (r *Resolver) load(ctx context.Context, name SubjectVersion) (*schemaformat.Source, error) {
	if source, ok := r.sources[name]; source != nil {
		return source, nil
	} else if ok {
		return nil, admin.Errorf(admin.ErrRejected, "%s refers to itself", name)
	}
	v, err := r.read(ctx, name)
	if err != nil {
		return nil, wrapf(err, "failed to read the referenced %s", name)
	}
	r.references++
	maxBytes := r.budget.limits().textBytes
	r.textBytes += len(v.Text)
	if r.references > maxReferences || r.textBytes > maxBytes {
		return nil, admin.Errorf(errors.Join(admin.ErrRejected, schemaformat.ErrTooLarge),
			"the schema has more than %d references or %d MiB of them", maxReferences, maxBytes>>20)
	}
	r.sources[name] = nil
	source, err := r.resolve(ctx, name.Subject, &v.Definition)
	r.sources[name] = source
	if err != nil {
		delete(r.sources, name)
	}
	return source, err
}

// Parse parses a version that the registry has accepted. The result encodes no record if a rule prevents that.
func (r *Resolver) Parse(ctx context.Context, v *Version) (*schemaformat.Schema, error) {
	source, err := r.Source(ctx, v.Subject, &v.Definition)
	if err != nil {
		return nil, err
	}
	parsed, err := r.budget.parse(schemaformat.ParseStored, source)
	if err != nil {
		return nil, wrapf(err, "failed to parse schema %d", v.ID)
	}
	return parsed.WithRules(v.RuleSet), nil
}

// ParseNew parses a schema that is to be registered under subject. Like the registry, it ignores defects such
// as invalid names if the subject's config validateNewSchemas is false.
func (c *Client) ParseNew(
	ctx context.Context, subject string, source *schemaformat.Source,
) (*schemaformat.Schema, error) {
	parsed, strictErr := c.budget.parse(schemaformat.Parse, source)
	if strictErr == nil {
		return parsed, nil
	}
	parsed, err := c.budget.parse(schemaformat.ParseStored, source)
	if err != nil || !errors.Is(strictErr, schemaformat.ErrInvalid) {
		return nil, admin.Errorf(admin.ErrRejected, "%v", strictErr)
	}
	options, err := c.Options(ctx, subject)
	isOn, isSet := options[validateNewSchemas].(bool)
	validates := isOn || !isSet
	if err == nil && validates {
		return nil, admin.Errorf(admin.ErrRejected, "%v; to accept this schema, turn off the config %s: "+
			"minikafka schema config %s --validate-new-schemas false", strictErr, validateNewSchemas,
			humanize.Arg(subject, "SUBJECT"))
	}
	return parsed, err
}

// Pretty returns the schema's text for display, with one JSON member per line and no final newline.
func (d *Definition) Pretty() string {
	depth, deepest := 0, 0
	isQuoted := false
	for i := 0; i < len(d.Text); i++ {
		switch c := d.Text[i]; {
		case c == '\\':
			i++
		case c == '"':
			isQuoted = !isQuoted
		case isQuoted:
		case c == '{', c == '[':
			depth++
			deepest = max(deepest, depth)
		case c == '}', c == ']':
			depth--
		}
	}
	var indented bytes.Buffer
	if d.Type == Protobuf || deepest > maxIndentDepth || json.Indent(&indented, []byte(d.Text), "", "  ") != nil {
		return strings.TrimSpace(d.Text)
	}
	return strings.TrimSpace(indented.String())
}

// DiffLine is a line of the comparison of two schemas.
type DiffLine struct {
	Change string `json:"change"` // "+" if the line was added, "-" if it was removed, and otherwise " ".
	Text   string `json:"text"`
}

// Diff returns all lines of two schemas, followed by lines for their references, metadata and rules.
func Diff(from, to *Definition) []DiffLine {
	a, b := from.lines(), to.lines()
	var diff []DiffLine
	add := func(change string, lines ...string) {
		for _, line := range lines {
			diff = append(diff, DiffLine{change, line})
		}
	}
	if max(len(a), len(b)) > maxDiffLines {
		add("-", a...)
		add("+", b...)
		return diff
	}
	// The library compares runes, so each line becomes the number of its last occurrence.
	all := slices.Concat(a, b)
	numbers := map[string]rune{}
	for i, line := range all {
		numbers[line] = rune(i)
	}
	runes := make([]rune, len(all))
	for i, line := range all {
		runes[i] = numbers[line]
	}
	changes := map[diffmatchpatch.Operation]string{
		diffmatchpatch.DiffEqual:  " ",
		diffmatchpatch.DiffDelete: "-",
		diffmatchpatch.DiffInsert: "+",
	}
	edits := new(diffmatchpatch.DiffMatchPatch).DiffMainRunes(runes[:len(a):len(a)], runes[len(a):], false)
	for _, edit := range edits {
		for _, number := range edit.Text {
			add(changes[edit.Type], all[number])
		}
	}
	return diff
}

func (d *Definition) lines() []string {
	lines := strings.Split(d.Pretty(), "\n")
	for _, r := range d.References {
		lines = append(lines, "// reference "+r.Name+": "+SubjectVersion{r.Subject, r.Version}.String())
	}
	if text := canonicalJSON(d.Metadata); text != "" {
		lines = append(lines, "// metadata: "+text)
	}
	if text := canonicalJSON(d.RuleSet); text != "" {
		lines = append(lines, "// rules: "+text)
	}
	return lines
}

// canonicalJSON returns a JSON value in compact form with sorted keys, or "" if it is null or absent.
func canonicalJSON(text json.RawMessage) string {
	var value any
	if json.Unmarshal(text, &value) != nil || value == nil {
		return ""
	}
	canonical, _ := json.Marshal(value) // A decoded value can be encoded.
	return string(canonical)
}
