// Command course adds a stage of the course to a learner's directory: `make course STAGE=5 DIR=../my-kafka`.
//
// The only source is the reference broker in course/. In a skeleton, a function marked //course:task
// becomes a stub, and a declaration marked //course:solution is omitted. COMMENTS=en or COMMENTS=zh
// keeps the comments in only that language. See docs/design/packaging.md.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"minikafka/devtools/skeleton"
)

const (
	taskMarker     = "//course:task"
	solutionMarker = "//course:solution"
)

const restartHint = "This stage is already in the directory. For a new skeleton, choose another DIR.\n" +
	"目录里已经有这个阶段。想拿到全新的骨架，请换一个 DIR。\n"

const solvedHint = "The directory holds the reference solution of this stage, so it has no tasks left. " +
	"To write it yourself, choose another DIR.\n" +
	"目录里的这个阶段是参考实现，没有留给你的任务。想自己写，请换一个 DIR。\n"

// files returns the slash-separated names of the stage's files, with its checks last.
func (s stage) files(source fs.FS) (names []string, err error) {
	for _, root := range append(s.paths, s.checks()) {
		err = errors.Join(err, fs.WalkDir(source, root, func(name string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				names = append(names, name)
			}
			return err
		}))
	}
	return names, err
}

// render returns a file of the stage as the learner receives it.
func (s stage) render(source fs.FS, name string, to target, solved bool) ([]byte, error) {
	data, err := fs.ReadFile(source, name)
	if err != nil {
		return nil, err
	}
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n")) // Git may check files out with CRLF.
	if path.Ext(name) != ".go" {
		return data, nil
	}
	if !solved && bytes.Contains(data, []byte("//course:")) {
		if data, err = skeleton.Derive(data, fmt.Sprint("stage ", s.number), actionForMarker); err != nil {
			return nil, err
		}
	}
	text := string(data)
	for _, marker := range []string{taskMarker, solutionMarker} {
		text = strings.ReplaceAll(text, "\n//\n"+marker+"\n", "\n")
		text = strings.ReplaceAll(text, "\n"+marker+"\n", "\n")
	}
	text = strings.ReplaceAll(text, `"`+referenceModule+"/", `"`+to.module+"/")
	if to.comments != "" {
		text, err = selectComments(text, to.comments)
	}
	return []byte(text), err
}

func actionForMarker(_, doc string) skeleton.Action {
	switch {
	case strings.Contains(doc, taskMarker):
		return skeleton.Stub
	case strings.Contains(doc, solutionMarker):
		return skeleton.Remove
	default:
		return skeleton.Keep
	}
}

// install creates the stage's files. It skips an installed stage entirely, which update
// maintains instead.
func (s stage) install(source fs.FS, to target, solved bool, out io.Writer) error {
	if to.has(s) {
		_, err := fmt.Fprintf(out, "stage %d: already present / 已存在\n", s.number)
		return err
	}
	names, err := s.files(source)
	if err != nil {
		return err
	}
	report := fmt.Sprintf("stage %d: added the skeleton and tests / 已添加骨架和测试\n", s.number)
	if solved {
		report = fmt.Sprintf("stage %d: added the reference solution / 已添加参考实现\n", s.number)
	}
	for _, name := range names {
		data, err := s.render(source, name, to, solved)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		created, err := skeleton.Create(filepath.Join(to.dir, name), data)
		if err != nil {
			return err
		}
		if !created {
			report += fmt.Sprintf("  kept your %s / 保留了你的文件\n", name)
		}
	}
	_, err = io.WriteString(out, report)
	return err
}

// isReference reports whether the stage's files with tasks equal the reference solution, with comments in any
// language. It returns false if a file cannot be read.
func (s stage) isReference(source fs.FS, to target) bool {
	names, err := s.files(source)
	if err != nil {
		return false
	}
	for _, name := range names {
		original, err := fs.ReadFile(source, name)
		if err == nil && !bytes.Contains(original, []byte(taskMarker)) {
			continue
		}
		installed, err := fs.ReadFile(os.DirFS(to.dir), name)
		matches := func(comments string) bool {
			solution, err := s.render(source, name, target{module: to.module, comments: comments}, true)
			return err == nil && bytes.Equal(installed, solution)
		}
		if err != nil || !slices.ContainsFunc([]string{"", "en", "zh"}, matches) {
			return false
		}
	}
	return true
}

// generate adds the skeleton of stage s, and the solutions of its missing prerequisites. It first
// updates the supplied files of the installed stages, on which the new files rely.
func generate(source fs.FS, s stage, to target, out io.Writer) error {
	if err := update(source, to, out); err != nil {
		return err
	}
	for _, number := range s.needs {
		if err := stages()[number-1].install(source, to, true, out); err != nil {
			return err
		}
	}
	if to.has(s) {
		hint := restartHint
		if s.isReference(source, to) {
			hint = solvedHint // The stage arrived as a prerequisite of another.
		}
		if _, err := io.WriteString(out, hint); err != nil {
			return err
		}
	}
	if err := s.install(source, to, false, out); err != nil {
		return err
	}
	if err := record(source, to); err != nil {
		return err
	}
	dir := to.dir
	if regexp.MustCompile(`[^\w./-]`).MatchString(dir) {
		dir = "'" + strings.ReplaceAll(dir, "'", `'\''`) + "'"
	}
	_, err := fmt.Fprintf(out,
		"\nRead  docs/learn/course/en/%[1]s\n阅读  docs/learn/course/zh/%[1]s\n\ncd %s && go test ./%s\n",
		s.text, dir, s.checks())
	return err
}

func run(args []string, out io.Writer) error {
	usage := fmt.Errorf("usage: make course STAGE=1..%d DIR=../my-kafka [COMMENTS=en|zh]", len(stages()))
	if len(args) != 3 || args[1] == "" || !slices.Contains([]string{"", "en", "zh"}, args[2]) {
		return usage
	}
	number, err := strconv.Atoi(args[0])
	if err != nil || number < 1 || number > len(stages()) {
		return usage
	}
	dir := args[1]
	if rest, ok := strings.CutPrefix(dir+"/", "~/"); ok { // Not every shell expands ~ in DIR=~/path.
		home, err := os.UserHomeDir()
		if err != nil {
			return err
		}
		dir = filepath.Join(home, rest)
	}
	to, err := openTarget(dir, args[2])
	if err != nil {
		return err
	}
	return generate(os.DirFS("course"), stages()[number-1], to, out)
}

func main() {
	if err := run(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
