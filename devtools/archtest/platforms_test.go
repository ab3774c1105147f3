package archtest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

// Type checking takes seconds, whereas cross-compiling for go vet takes minutes per platform.
func TestModuleTypeChecksOnOtherPlatforms(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t)
	checker := newPlatformChecker()
	for _, goos := range []string{"darwin", "freebsd", "windows"} {
		require.Empty(t, checker.check(t, "../..", goos), "GOOS=%s", goos)
	}
}

func TestPlatformCheckReportsLinuxOnlyCalls(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t)
	dir := t.TempDir()
	const call = "package p\nimport \"syscall\"\nfunc %s() { _ = syscall.Fdatasync(0) }\n"
	for name, text := range map[string]string{
		"go.mod":    "module p\n",
		"p.go":      fmt.Sprintf(call, "f"),
		"p_test.go": fmt.Sprintf(call, "g"),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	problems := strings.Join(newPlatformChecker().check(t, dir, "windows"), "\n")
	require.Regexp(t, `p\.go:.*undefined: syscall.Fdatasync`, problems)
	require.Regexp(t, `p_test\.go:.*undefined: syscall.Fdatasync`, problems)
}

// platformChecker type-checks modules from source and parses each file only once.
type platformChecker struct {
	positions *token.FileSet
	files     map[string]*ast.File
}

func newPlatformChecker() *platformChecker {
	return &platformChecker{token.NewFileSet(), map[string]*ast.File{}}
}

type importerFunc func(path string) (*types.Package, error)

func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }

// check returns the type errors of the module in dir, including its tests, for the given GOOS.
func (c *platformChecker) check(t *testing.T, dir, goos string) (problems []string) {
	cmd := exec.CommandContext(
		t.Context(), "go", "list", "-deps", "-test", "-json=ImportPath,Dir,GoFiles,ImportMap,ForTest,Module", "./...",
	)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	// The Makefile's per-package compiler flags would make go list ten times slower.
	cmd.Env = append(os.Environ(), "GOOS="+goos, "GOARCH=amd64", "CGO_ENABLED=0", "GOFLAGS=-buildvcs=false")
	out, err := cmd.Output()
	require.NoError(t, err)
	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	// go list prints each package after its dependencies.
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p struct {
			ImportPath, Dir, ForTest string
			GoFiles                  []string
			ImportMap                map[string]string
			Module                   struct{ Main bool }
		}
		require.NoError(t, decoder.Decode(&p))
		if p.ImportPath == "unsafe" || strings.HasSuffix(p.ImportPath, ".test") {
			continue
		}
		// A package that is rebuilt for another package's test is listed as "path [other.test]".
		path, _, _ := strings.Cut(p.ImportPath, " ")
		rebuilt := p.ForTest != "" && p.ForTest != strings.TrimSuffix(path, "_test")
		config := types.Config{
			IgnoreFuncBodies: !p.Module.Main || rebuilt,
			Sizes:            types.SizesFor("gc", "amd64"),
			Error:            func(err error) { problems = append(problems, err.Error()) },
			Importer: importerFunc(func(path string) (*types.Package, error) {
				if mapped, ok := p.ImportMap[path]; ok {
					path = mapped
				}
				return checked[path], nil
			}),
		}
		// Error collects the errors.
		checked[p.ImportPath], _ = config.Check(path, c.positions, c.parse(t, p.Dir, p.GoFiles), nil)
	}
	return problems
}

func (c *platformChecker) parse(t *testing.T, dir string, names []string) (files []*ast.File) {
	for _, name := range names {
		name = filepath.Join(dir, name)
		if c.files[name] == nil {
			file, err := parser.ParseFile(c.positions, name, nil, parser.SkipObjectResolution)
			require.NoError(t, err)
			c.files[name] = file
		}
		files = append(files, c.files[name])
	}
	return files
}
