// Package overlay compiles modified Go sources without changing the working tree, using the go
// command's -overlay flag.
package overlay

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

// Overlay is a set of in-memory source changes. All paths are relative to the module root.
type Overlay struct {
	root  string
	files map[string]string // contents by path, joined with root
}

// New returns an empty overlay for the module in directory root.
func New(root string) *Overlay {
	return &Overlay{root: root, files: map[string]string{}}
}

// SetFile adds a file or replaces its contents.
func (o *Overlay) SetFile(path, source string) {
	o.files[filepath.Join(o.root, path)] = source
}

// DeclareEnvVar adds a package-level string variable, initialized from the environment variable
// env, to the package in directory pkg. This lets one binary select among many changes at run
// time. The package must be named after its directory.
func (o *Overlay) DeclareEnvVar(pkg, variable, env string) {
	source := fmt.Sprintf("package %s\n\nimport \"os\"\n\nvar %s = os.Getenv(%q)\n", filepath.Base(pkg), variable, env)
	o.SetFile(filepath.Join(pkg, "overlay_"+variable+".go"), source)
}

// Replace substitutes replacement for old in the package in directory pkg, on top of earlier
// changes. It returns an error unless old occurs exactly once in the package's non-test files.
func (o *Overlay) Replace(pkg, old, replacement string) error {
	entries, err := os.ReadDir(filepath.Join(o.root, pkg))
	if err != nil {
		return err
	}
	var matches int
	var matchPath, matchSource string
	for _, entry := range entries {
		path := filepath.Join(o.root, pkg, entry.Name())
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			continue
		}
		source, err := o.readFile(path)
		if err != nil {
			return err
		}
		if n := strings.Count(source, old); n > 0 {
			matches += n
			matchPath, matchSource = path, source
		}
	}
	if matches != 1 {
		return fmt.Errorf("found %d occurrences of %q in package %s, want 1", matches, old, pkg)
	}
	o.files[matchPath] = strings.Replace(matchSource, old, replacement, 1)
	return nil
}

func (o *Overlay) readFile(path string) (string, error) {
	if source, ok := o.files[path]; ok {
		return source, nil
	}
	data, err := os.ReadFile(path)
	return string(data), err
}

// Build compiles the main package pkg to binary. The error includes the compiler's output.
func (o *Overlay) Build(pkg, binary string) error {
	return o.compile(pkg, binary, "build")
}

// BuildTest compiles the tests of pkg to binary, passing flags to the go command. The error
// includes the compiler's output.
func (o *Overlay) BuildTest(pkg, binary string, flags ...string) error {
	return o.compile(pkg, binary, append([]string{"test", "-c", "-vet=off"}, flags...)...)
}

func (o *Overlay) compile(pkg, binary string, args ...string) error {
	dir, err := os.MkdirTemp("", "overlay")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	manifest, err := o.writeManifest(dir)
	if err != nil {
		return err
	}
	args = append(args, "-ldflags=-s -w", "-overlay", manifest, "-o", binary, "./"+pkg)
	cmd := exec.Command("go", args...) //nolint:gosec // the arguments come from tables in devtools
	cmd.Dir = o.root
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("failed to compile %s: %w\n%s", pkg, err, out)
	}
	return nil
}

// writeManifest writes the changed files to dir and returns the path of the JSON file that the
// -overlay flag expects.
func (o *Overlay) writeManifest(dir string) (string, error) {
	replacements := map[string]string{}
	for path, source := range o.files {
		original, err := filepath.Abs(path)
		if err != nil {
			return "", err
		}
		changed := filepath.Join(dir, strconv.Itoa(len(replacements))+"-"+filepath.Base(path))
		if err := os.WriteFile(changed, []byte(source), 0o600); err != nil {
			return "", err
		}
		replacements[original] = changed
	}
	data, err := json.Marshal(map[string]any{"Replace": replacements})
	if err != nil {
		return "", err
	}
	manifest := filepath.Join(dir, "overlay.json")
	return manifest, os.WriteFile(manifest, data, 0o600)
}
