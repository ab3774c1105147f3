// Command adopt creates a clone of the repository that uses a public URL:
// `make adopt PROJECT_URL=https://github.com/owner/name DIR=../copy`.
//
// It rewrites the module path, the image name and the links in the clone, and only reads the checkout
// in which it runs. See docs/releasing.md.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
)

const usage = "usage: make adopt PROJECT_URL=https://github.com/OWNER/NAME DIR=../copy [IMAGE=REGISTRY/NAME]"

// ownDir is not rewritten, because its rules and tests quote the text that they replace.
const ownDir = "devtools/adopt"

const report = `Cloned the last commit, without uncommitted changes, into %[1]s. Changed %[2]d files there:

  Module path  %[3]s, also in the PGO profile
  Image        %[4]s, also in the chart and the rendered manifests
  Links        %[5]s, also as the Git remote origin

Nothing is committed or pushed. Next:

  cd %[1]s
  git diff --stat && make test
  git commit -am 'docs: adopt the public URL' && git push -u origin HEAD

"First publication" in docs/releasing.md lists what remains manual: the repository's settings, pushing the
image, the names of the test fixtures, and the sentences which say that nothing is published.
`

func main() {
	if err := run(".", os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run clones the checkout and rewrites the clone. The arguments are the URL, the directory and the image.
func run(checkout string, args []string, out io.Writer) error {
	if len(args) != 3 || args[0] == "" || args[1] == "" {
		return errors.New(usage)
	}
	to, err := parseNames(args[0], args[2])
	if err != nil {
		return err
	}
	dir, err := resolveTarget(checkout, args[1])
	if err != nil {
		return err
	}
	// An existing tag has the old module path, and the Go module proxy would keep it if it were pushed.
	err = runCommand(checkout, "git", "clone", "--quiet", "--no-hardlinks", "--no-tags", "--origin=origin", ".", dir)
	if err != nil {
		return err
	}
	if err := runCommand(dir, "git", "config", "--file=.git/config", "remote.origin.url", to.url); err != nil {
		return err
	}
	changed, err := rewriteTree(dir, to)
	if err != nil {
		return fmt.Errorf("failed to rewrite %s; delete it before you try again: %w", dir, err)
	}
	_, err = fmt.Fprintf(out, report, dir, changed, to.module, to.image, to.url)
	return err
}

// resolveTarget returns the absolute path of dir, which may be relative to the checkout. It returns an
// error unless dir is outside the checkout, and is empty or can be created in an existing directory.
func resolveTarget(checkout, dir string) (string, error) {
	checkout, err := filepath.Abs(checkout)
	if err != nil {
		return "", err
	}
	if checkout, err = filepath.EvalSymlinks(checkout); err != nil {
		return "", err
	}
	if rest, ok := strings.CutPrefix(dir, "~/"); ok { // Not every shell expands ~ in DIR=~/path.
		home, err := os.UserHomeDir()
		if err != nil {
			return "", err
		}
		dir = filepath.Join(home, rest)
	}
	if !filepath.IsAbs(dir) {
		dir = filepath.Join(checkout, dir)
	}
	dir = filepath.Clean(dir)

	entries, err := os.ReadDir(dir)
	existing := dir
	switch {
	case errors.Is(err, fs.ErrNotExist):
		existing = filepath.Dir(dir)
	case err != nil:
		return "", fmt.Errorf("invalid DIR: %w", err)
	case len(entries) > 0:
		return "", fmt.Errorf("invalid DIR: %s is not empty; choose a new directory", dir)
	}
	if existing, err = filepath.EvalSymlinks(existing); err != nil {
		return "", fmt.Errorf("invalid DIR: its parent must exist: %w", err)
	}
	relative, err := filepath.Rel(checkout, existing)
	if err == nil && filepath.IsLocal(relative) {
		return "", fmt.Errorf("invalid DIR: %s is inside this checkout; choose a directory outside it", dir)
	}
	return dir, nil
}

// rewriteTree changes the names in the files below dir, and returns the number of changed files.
func rewriteTree(dir string, to names) (int, error) {
	tree := os.DirFS(dir)
	from, err := readNames(tree)
	if err != nil {
		return 0, err
	}
	files, err := listFiles(tree)
	if err != nil {
		return 0, err
	}
	r := newRewriter(from, to, files)
	changed := 0
	var modules []string
	// The manifests come last, because they record a hash of the rewritten chart.
	for _, name := range append(files, manifestFile) {
		before, err := fs.ReadFile(tree, name)
		if err != nil {
			return 0, err
		}
		after, err := r.rewriteFile(tree, name, before)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", name, err)
		}
		if bytes.Equal(before, after) {
			continue
		}
		// The file exists, so it keeps its mode.
		if err := os.WriteFile(filepath.Join(dir, name), after, 0o600); err != nil {
			return 0, err
		}
		changed++
		if path.Base(name) == "go.mod" {
			modules = append(modules, name)
		}
	}
	for _, name := range modules { // This sorts the requirements.
		if err := runCommand(dir, "go", "mod", "edit", "-fmt", name); err != nil {
			return 0, err
		}
	}
	return changed, nil
}

// listFiles returns the regular files of the tree, except for manifestFile and the files of ownDir.
func listFiles(tree fs.FS) (files []string, err error) {
	err = fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case name == ".git" || name == ownDir:
			return fs.SkipDir
		case d.Type().IsRegular() && name != manifestFile:
			files = append(files, name)
		}
		return nil
	})
	return files, err
}

func runCommand(dir string, args ...string) error {
	cmd := exec.Command(args[0], args[1:]...) //nolint:gosec // The programs are git and go.
	cmd.Dir = dir
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("failed to run %s: %w\n%s", strings.Join(args, " "), err, output)
	}
	return nil
}
