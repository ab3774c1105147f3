// Package skeleton derives code for a learner to complete from working code. It never modifies an
// existing file.
package skeleton

import (
	"errors"
	"fmt"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"minikafka/devtools/archtest"
)

// Action is the treatment of a top-level declaration.
type Action int

// The actions.
const (
	Keep   Action = iota
	Stub          // replace the function's body with a panic
	Remove        // omit the declaration and its comment
)

// Selector returns the action for a declaration. The name is that of a function or Type.method, and
// is empty for other declarations. The doc comment includes directives.
type Selector func(name, doc string) Action

// Derive returns source with the selected actions applied and without the imports that they leave
// unused. A stub panics with "TODO", label and the function's name.
func Derive(source []byte, label string, selector Selector) ([]byte, error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "", source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	offset := func(p token.Pos) int { return files.Position(p).Offset }
	text := string(source)
	for _, decl := range slices.Backward(file.Decls) { // Later edits leave earlier offsets valid.
		var name, doc string
		var comment *ast.CommentGroup
		function, isFunction := decl.(*ast.FuncDecl)
		if isFunction {
			name = archtest.FuncName(function)
			comment = function.Doc
		} else if general, ok := decl.(*ast.GenDecl); ok {
			comment = general.Doc
		}
		start := decl.Pos()
		if comment != nil {
			start = comment.Pos()
			doc = text[offset(start):offset(comment.End())]
		}
		switch selector(name, doc) {
		case Keep:
		case Remove:
			text = text[:offset(start)] + text[offset(decl.End()):]
		case Stub:
			if !isFunction {
				return nil, fmt.Errorf("line %d: only a function can be a stub", files.Position(start).Line)
			}
			body := fmt.Sprintf("{\n\tpanic(%q)\n}", "TODO "+label+": "+name)
			text = text[:offset(function.Body.Pos())] + body + text[offset(decl.End()):]
		}
	}
	return removeUnusedImports(text)
}

// removeUnusedImports assumes that a package is named after its directory and is never shadowed.
func removeUnusedImports(text string) ([]byte, error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "", text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	used := map[string]bool{"_": true}
	ast.Inspect(file, func(n ast.Node) bool {
		if selector, ok := n.(*ast.SelectorExpr); ok {
			if x, ok := selector.X.(*ast.Ident); ok {
				used[x.Name] = true
			}
		}
		return true
	})
	lines := strings.SplitAfter(text, "\n")
	majorVersion := regexp.MustCompile(`/v\d+$`)
	for _, spec := range file.Imports {
		name := path.Base(majorVersion.ReplaceAllString(strings.Trim(spec.Path.Value, `"`), ""))
		if spec.Name != nil {
			name = spec.Name.Name
		}
		if !used[name] {
			lines[files.Position(spec.Pos()).Line-1] = ""
		}
	}
	text = regexp.MustCompile(`(?m)^import \(\s*\)\n`).ReplaceAllString(strings.Join(lines, ""), "")
	return format.Source([]byte(text))
}

// Create writes a new file and its parent directories. If the file exists, Create leaves it
// unchanged and returns false.
func Create(name string, data []byte) (created bool, err error) {
	if err := os.MkdirAll(filepath.Dir(name), 0o750); err != nil {
		return false, err
	}
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	_, err = file.Write(data)
	if err = errors.Join(err, file.Close()); err != nil {
		return false, errors.Join(err, os.Remove(name)) // A partial file would be kept as the learner's.
	}
	return true, nil
}
