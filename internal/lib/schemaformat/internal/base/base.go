// Package base holds what the schema formats share: limits, field paths and the memoizing driver of
// compatibility checks.
package base

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	// MaxDepth limits the nesting of JSON and of records. It bounds the stack of recursive functions.
	MaxDepth = 800
	// MaxTokens limits the JSON values or Protobuf tokens of a schema with its references.
	MaxTokens = 250_000
	// MaxNameBytes limits qualified names and URIs. Each nested declaration repeats the enclosing
	// name, so without a limit memory would be quadratic in the length of the schema.
	MaxNameBytes = 1024
	// MaxPrintedBytes limits the output of the printers.
	MaxPrintedBytes = 32 << 20
	// MaxRecordBytes limits the input and output of Encode.
	MaxRecordBytes = 16 << 20
	// MaxRecordValues limits the JSON values in the input of Encode.
	MaxRecordValues = 500_000
)

// ErrTooLarge is matched by the errors of all limits.
var ErrTooLarge = errors.New("too large")

type limitError string

func (e limitError) Error() string      { return string(e) }
func (limitError) Is(target error) bool { return target == ErrTooLarge }

// TooLargef returns an error that matches ErrTooLarge and has only the given text.
func TooLargef(format string, args ...any) error { return limitError(fmt.Sprintf(format, args...)) }

// TooDeep returns the error for nesting beyond limit.
func TooDeep(limit int) error { return TooLargef("it is nested more than %d levels deep", limit) }

// NameTooLong returns the error for a name that exceeds MaxNameBytes.
func NameTooLong(name string) error {
	return TooLargef("the name %s is longer than %d bytes", Quote(name), MaxNameBytes)
}

// DecodedTooLarge returns the error for a record whose decoded form exceeds maxBytes.
func DecodedTooLarge(maxBytes int) error {
	return TooLargef("its decoded form exceeds the limit of %d bytes", maxBytes)
}

// DecodeBudget accounts for a record before a library decodes it. A few bytes can stand for any
// number of values, and the libraries build all of them in memory.
type DecodeBudget struct{ maxBytes, output, memory int64 }

// NewDecodeBudget returns a budget for maxBytes of JSON and for 4 MiB plus 32 times as much memory.
func NewDecodeBudget(maxBytes int) DecodeBudget {
	limit := min(int64(maxBytes), 1<<40)
	return DecodeBudget{maxBytes: limit, output: limit, memory: 4<<20 + 32*limit}
}

// Charge deducts a lower bound of a value's JSON length and an estimate of its memory, in bytes.
func (b *DecodeBudget) Charge(output, memory int) error {
	b.output -= int64(output)
	b.memory -= int64(memory)
	if b.output < 0 || b.memory < 0 {
		return DecodedTooLarge(int(b.maxBytes))
	}
	return nil
}

// MissingReferenceError reports an import, a type or a $ref that no reference provides.
type MissingReferenceError struct {
	Name    string // The name of the reference that would provide it.
	Message string
}

func (e *MissingReferenceError) Error() string { return e.Message }

// File is one schema text. In a list of files, each follows its imports, and the root is last.
type File struct {
	Name    string // name of the first reference to the file; "" for the root
	Text    string
	Imports []Import
}

// Import is a reference to the file at an index of the list.
type Import struct {
	Name string
	File int
}

// WrapError adds the name of a referenced file to err.
func (f File) WrapError(err error) error {
	if f.Name == "" {
		return err
	}
	return fmt.Errorf("in reference %s: %w", Quote(f.Name), err)
}

// Printed holds the printed forms of a schema. Identity is hashed to form its key. Inlined is Normalized with
// the definitions of its references, or "" if the schema has no such form.
type Printed struct{ Text, Normalized, Identity, Inlined string }

// Abbreviate returns s, or about limit bytes from its start and end if it is longer.
func Abbreviate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit/2]+"..."+s[len(s)-limit/2:], "")
}

// Quote returns s abbreviated and quoted, for messages.
func Quote(s string) string { return strconv.Quote(Abbreviate(s, 120)) }

// Path locates a value in a record, as in "items[2].price". Nil is the record itself.
type Path struct {
	parent *Path
	name   string
	index  int // fieldStep, anyIndexStep or an array index
}

const (
	fieldStep    = -1
	anyIndexStep = -2
)

// Field returns the path of a field or map entry of p.
func (p *Path) Field(name string) *Path { return &Path{parent: p, name: name, index: fieldStep} }

// Index returns the path of one item of p.
func (p *Path) Index(i int) *Path { return &Path{parent: p, index: i} }

// Items returns the path of all items or map values of p.
func (p *Path) Items() *Path { return &Path{parent: p, index: anyIndexStep} }

// String returns the path, limited to its last 16 steps.
func (p *Path) String() string {
	var steps []string
	for ; p != nil && len(steps) < 16; p = p.parent {
		switch p.index {
		case fieldStep:
			steps = append(steps, "."+Abbreviate(p.name, 120))
		case anyIndexStep:
			steps = append(steps, "[]")
		default:
			steps = append(steps, "["+strconv.Itoa(p.index)+"]")
		}
	}
	slices.Reverse(steps)
	text := strings.TrimPrefix(strings.Join(steps, ""), ".")
	if p != nil {
		return "..." + text
	}
	return text
}

// Errorf returns an error about the value at p. The text is formatted on demand, because most such
// errors only rule out one alternative of a union.
func (p *Path) Errorf(format string, args ...any) error { return &pathError{p, format, args} }

type pathError struct {
	path   *Path
	format string
	args   []any
}

func (e *pathError) Error() string {
	text := fmt.Sprintf(e.format, e.args...)
	if e.path == nil {
		return text
	}
	return fmt.Sprintf("field %q: %s", e.path.String(), text)
}
