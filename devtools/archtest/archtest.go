// Package archtest checks the module's source against the project's policies, such as allowed
// imports and package documentation. It parses the files itself, because Go's test cache would not
// notice a new import if the test ran `go list`.
package archtest

import (
	"bufio"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Module is the import path of the main module.
const Module = "minikafka"

// Source is one parsed Go file of the module.
type Source struct {
	Path      string // slash-separated, relative to the module root
	Package   string // directory relative to the module root, or "."
	Test      bool
	Generated bool
	file      *ast.File
	set       *token.FileSet
}

// Load parses every Go file below root, except nested modules, testdata and hidden directories.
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
	file, err := parser.ParseFile(set, rel, text, parser.ParseComments)
	if err != nil {
		return Source{}, err
	}
	dir := "."
	if i := strings.LastIndexByte(rel, '/'); i >= 0 {
		dir = rel[:i]
	}
	return Source{
		Path: rel, Package: dir, Test: strings.HasSuffix(rel, "_test.go"),
		Generated: ast.IsGenerated(file), file: file, set: set,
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

// Documented reports whether the file has a package doc comment.
func (s Source) Documented() bool {
	return s.file.Doc != nil && strings.TrimSpace(s.file.Doc.Text()) != ""
}

// Functions returns the names of the functions and methods declared in the file, in the format of
// FuncName.
func (s Source) Functions() []string {
	var names []string
	for _, d := range s.file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok {
			names = append(names, FuncName(f))
		}
	}
	return names
}

// HasFunc reports whether package pkg declares the named function.
func HasFunc(sources []Source, pkg, function string) bool {
	return slices.ContainsFunc(sources, func(s Source) bool {
		return s.Package == pkg && slices.Contains(s.Functions(), function)
	})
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

// Layers is the import policy. It maps each package to the packages of this module that it may
// import.
type Layers map[string][]string

// ParseLayers parses lines of the form `package : import import`. An import must be declared on an
// earlier line, which rules out cycles.
func ParseLayers(text string) (Layers, error) {
	layers := Layers{}
	scan := bufio.NewScanner(strings.NewReader(text))
	for scan.Scan() {
		line := strings.TrimSpace(scan.Text())
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		name, permitted, ok := strings.Cut(line, ":")
		if !ok {
			return nil, fmt.Errorf("layers: no colon in %q", line)
		}
		name = strings.TrimSpace(name)
		if _, duplicate := layers[name]; duplicate {
			return nil, fmt.Errorf("layers: duplicate package %s", name)
		}
		for _, m := range strings.Fields(permitted) {
			if _, lower := layers[m]; !lower {
				return nil, fmt.Errorf("layers: %s may not import %s, which is not below it", name, m)
			}
		}
		layers[name] = strings.Fields(permitted)
	}
	return layers, scan.Err()
}

// transitiveImports returns the packages that pkg may import directly or indirectly.
func (l Layers) transitiveImports(pkg string) map[string]bool {
	reached := map[string]bool{}
	var visit func(string)
	visit = func(p string) {
		for _, m := range l[p] {
			if !reached[m] {
				reached[m] = true
				visit(m)
			}
		}
	}
	visit(pkg)
	return reached
}

// exemptFromImportPolicy reports whether pkg is developer tooling. The simulator is not exempt,
// because it wires up production packages.
func exemptFromImportPolicy(pkg string) bool {
	return strings.HasPrefix(pkg, "devtools/") && pkg != "devtools/sim"
}

// importableByTests returns the test support packages, and the clients with which a test can combine its
// package with another feature.
func importableByTests() []string {
	return []string{
		"broker", "brokertasks", "brokertest", "internal/clock", "internal/objstore", "internal/objstore/objstoretest",
		"internal/testcluster", "internal/testport", "internal/testtier", "internal/vfs",
		"admin/backup", "admin/mirror", "admin/restore", "lock",
	}
}

// Violations returns the imports that violate the policy. Test files may also import their
// package's transitive dependencies and those of importableByTests.
func (l Layers) Violations(sources []Source) []string {
	linkedByBrokertest := l.transitiveImports("brokertest")
	var violations []string
	for _, s := range sources {
		if exemptFromImportPolicy(s.Package) {
			continue
		}
		permitted, known := l[s.Package]
		if !known {
			violations = append(violations, fmt.Sprintf("%s: package %s is not in the layers", s.Path, s.Package))
			continue
		}
		reach := l.transitiveImports(s.Package)
		for _, path := range s.Imports() {
			p, inModule := strings.CutPrefix(path, Module+"/")
			if !inModule || p == s.Package {
				continue
			}
			allowed := slices.Contains(permitted, p)
			if s.Test {
				allowed = allowed || reach[p] || slices.Contains(importableByTests(), p)
			}
			if p == "brokertest" && linkedByBrokertest[s.Package] && !strings.HasSuffix(s.file.Name.Name, "_test") {
				violations = append(violations, s.Path+": importing brokertest is a cycle; "+
					"use testcluster.WithoutTasks or an external test package")
			}
			if !allowed {
				violations = append(violations, fmt.Sprintf("%s: %s may not import %s", s.Path, s.Package, p))
			}
		}
	}
	return violations
}

// restrictedLibraries maps an import path prefix to the packages whose non-test code may import it.
func restrictedLibraries() map[string][]string {
	return map[string][]string{
		"go.etcd.io/raft/v3":     {"controller"},
		"github.com/prometheus/": {"broker/internal/metrics"},
		"github.com/spf13/cobra": {"cmd/minikafka", "cli", "cli/dumplog", "cli/server", "cli/kafkatools"},
		// Imports text/template, so a test generates the man pages.
		"github.com/spf13/cobra/doc": {},
		"go.yaml.in/yaml/v3":         {"admin/apply", "cli", "cli/redpanda"},
		"github.com/HdrHistogram/":   {"cli/kafkatools"},
		"github.com/minio/":          {"internal/objstore"},
		"github.com/twmb/franz-go/pkg/kgo": {
			"admin/backup", "admin/restore",
			"admin", "admin/apply", "admin/balance", "admin/balance/autoscale", "admin/mirror", "admin/state",
			"admin/task", "internal/kclient", "internal/kclient/properties", "lock", "web", "cli", "cli/kafkatools",
			"brokertest", "internal/testcluster", "internal/storagematrix", "admin/undelete", "cli/redpanda",
		},
		"github.com/twmb/franz-go/pkg/kadm": {
			"admin", "admin/apply", "admin/balance", "admin/mirror", "admin/state", "admin/task", "lock", "web", "cli",
			"cli/kafkatools", "brokertest", "internal/testcluster", "internal/storagematrix", "admin/backup",
		},
		"github.com/twmb/franz-go/pkg/kfake": {},
		// Prevents the linker from removing unused methods, which adds 4 MB.
		"text/template": {},
	}
}

// LibraryViolations returns the imports of restricted libraries by packages that may not use them.
func LibraryViolations(sources []Source) []string {
	var violations []string
	for _, s := range sources {
		if s.Test || exemptFromImportPolicy(s.Package) {
			continue
		}
		for _, path := range s.Imports() {
			for prefix, permitted := range restrictedLibraries() {
				if strings.HasPrefix(path, prefix) && !slices.Contains(permitted, s.Package) {
					violations = append(violations, fmt.Sprintf("%s: %s may not import %s", s.Path, s.Package, path))
				}
			}
		}
	}
	return violations
}

// Undocumented returns the packages that have no package doc comment.
func Undocumented(sources []Source) []string {
	documented := map[string]bool{}
	for _, s := range sources {
		if !s.Test {
			documented[s.Package] = documented[s.Package] || s.Documented()
		}
	}
	var missing []string
	for p, ok := range documented {
		if !ok {
			missing = append(missing, p)
		}
	}
	slices.Sort(missing)
	return missing
}
