// Package archtest checks the module's imports against the rules in imports.go. It parses the files
// itself, because Go's test cache would not notice a new import if the test ran `go list`.
package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
)

// Module returns the import path of the main module.
func Module() string {
	return strings.TrimSuffix(reflect.TypeFor[Source]().PkgPath(), "/devtools/archtest")
}

// Source is one parsed Go file of the module.
type Source struct {
	Path    string // slash-separated, relative to the module root
	Package string // directory relative to the module root, or "."
	Test    bool
	file    *ast.File
}

// Load parses every Go file below root, except nested modules, testdata, hidden directories, and the
// directories that go.mod ignores.
func Load(root string) ([]Source, error) {
	var sources []Source
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			return skipDir(root, path, d.Name())
		}
		if !strings.HasSuffix(path, ".go") {
			return nil
		}
		s, err := parseSource(root, path)
		if err != nil {
			return err
		}
		sources = append(sources, s)
		return nil
	})
	return sources, err
}

func skipDir(root, path, name string) error {
	if path == root {
		return nil
	}
	if strings.HasPrefix(name, ".") || strings.HasPrefix(name, "_") || name == "testdata" {
		return filepath.SkipDir
	}
	if path == filepath.Join(root, "bin") || path == filepath.Join(root, "minikafka-data") {
		return filepath.SkipDir
	}
	if _, err := os.Stat(filepath.Join(path, "go.mod")); err == nil {
		return filepath.SkipDir
	}
	return nil
}

func parseSource(root, path string) (Source, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return Source{}, err
	}
	rel, err := filepath.Rel(root, path)
	if err != nil {
		return Source{}, err
	}
	rel = filepath.ToSlash(rel)
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, rel, text, parser.ImportsOnly)
	if err != nil {
		return Source{}, err
	}
	dir := "."
	if i := strings.LastIndexByte(rel, '/'); i >= 0 {
		dir = rel[:i]
	}
	return Source{
		Path: rel, Package: dir, Test: strings.HasSuffix(rel, "_test.go"),
		file: file,
	}, nil
}

// Imports returns the file's import paths.
func (s Source) Imports() []string {
	paths := make([]string, 0, len(s.file.Imports))
	for _, i := range s.file.Imports {
		paths = append(paths, strings.Trim(i.Path.Value, `"`))
	}
	return paths
}

// moduleImports returns the directories of the packages that the file imports from the main module.
func (s Source) moduleImports() (packages []string) {
	for _, path := range s.Imports() {
		if pkg, inModule := strings.CutPrefix(path, Module()+"/"); inModule {
			packages = append(packages, pkg)
		}
	}
	return packages
}

// TestFuncs returns the names of the functions that the test files in directory dir declare. It
// relies on gofmt's layout, because parsing the files takes much longer.
func TestFuncs(dir string) ([]string, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}
	var names []string
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		for _, declaration := range strings.Split(string(text), "\nfunc ")[1:] {
			if name, _, _ := strings.Cut(declaration, "("); name != "" { // A method starts with its receiver.
				names = append(names, name)
			}
		}
	}
	return names, nil
}

// FuncName returns the name of a function, or Receiver.Name for a method.
func FuncName(f *ast.FuncDecl) string {
	if f.Recv != nil && len(f.Recv.List) > 0 {
		return receiverTypeName(f.Recv.List[0].Type) + "." + f.Name.Name
	}
	return f.Name.Name
}

func receiverTypeName(e ast.Expr) string {
	switch t := e.(type) {
	case *ast.StarExpr:
		return receiverTypeName(t.X)
	case *ast.IndexExpr:
		return receiverTypeName(t.X)
	case *ast.IndexListExpr:
		return receiverTypeName(t.X)
	case *ast.Ident:
		return t.Name
	}
	return "?"
}
