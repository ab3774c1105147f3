package main

import (
	_ "embed"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"minikafka/devtools/overlay"
)

//go:embed testdata/mutant.go
var mutantPackage string

// instrumentPackages returns the sources of the module in root with all mutants of the packages.
func instrumentPackages(root string, packages []string) (*overlay.Overlay, []mutant, error) {
	files := token.NewFileSet()
	dependencies, err := newImporter(files, root, packages)
	if err != nil {
		return nil, nil, err
	}
	sources := overlay.New(root)
	sources.SetFile("mutant/mutant.go", mutantPackage)
	var mutants []mutant
	for _, dir := range packages {
		parsed, texts, err := parsePackage(files, root, dir)
		if err != nil {
			return nil, nil, err
		}
		info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
		pkg, err := (&types.Config{Importer: dependencies}).Check(dir, files, parsed, info)
		if err != nil {
			return nil, nil, err
		}
		for i, file := range parsed {
			in := instrumenter{files: files, info: info, pkg: pkg, file: file, source: texts[i], mutants: mutants}
			sources.SetFile(files.File(file.Pos()).Name(), in.instrument())
			mutants = in.mutants
		}
	}
	return sources, mutants, nil
}

// newImporter takes the dependencies of the packages from the build cache.
func newImporter(files *token.FileSet, root string, packages []string) (types.Importer, error) {
	args := []string{"list", "-C", root, "-deps", "-export", "-f", "{{.ImportPath}} {{.Export}}"}
	for _, dir := range packages {
		args = append(args, "./"+dir)
	}
	cmd := exec.Command("go", args...) //nolint:gosec // the arguments come from the table of stages
	cmd.Stderr = os.Stderr
	listed, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("failed to list the dependencies: %w", err)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(listed)) {
		name, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[name] = file
	}
	open := func(name string) (io.ReadCloser, error) { return os.Open(exports[name]) }
	return importer.ForCompiler(files, "gc", open), nil
}

// parsePackage returns the files of a package and their text. Their names are relative to root.
func parsePackage(files *token.FileSet, root, dir string) (parsed []*ast.File, texts []string, err error) {
	paths, err := filepath.Glob(filepath.Join(root, dir, "*.go"))
	if err != nil {
		return nil, nil, err
	}
	for _, name := range paths {
		data, err := os.ReadFile(name)
		if err != nil {
			return nil, nil, err
		}
		file, err := parser.ParseFile(files, path.Join(dir, filepath.Base(name)), data, parser.ParseComments)
		if err != nil {
			return nil, nil, err
		}
		parsed = append(parsed, file)
		texts = append(texts, string(data))
	}
	return parsed, texts, nil
}
