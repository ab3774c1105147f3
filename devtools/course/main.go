// Command course adds a stage of the course to a learner's directory: `make course STAGE=5 DIR=../my-kafka`.
//
// The only source is the reference broker in course/. In a skeleton, a function marked //course:task
// becomes a stub, and a declaration marked //course:solution is omitted. See ADR 0030.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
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
func (s stage) render(source fs.FS, name string, solved bool) ([]byte, error) {
	data, err := fs.ReadFile(source, name)
	if err != nil || !bytes.Contains(data, []byte("//course:")) {
		return data, err
	}
	if !solved {
		data, err = skeleton.Derive(data, fmt.Sprint("stage ", s.number), func(_, doc string) skeleton.Action {
			switch {
			case strings.Contains(doc, taskMarker):
				return skeleton.Stub
			case strings.Contains(doc, solutionMarker):
				return skeleton.Remove
			default:
				return skeleton.Keep
			}
		})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return regexp.MustCompile(`(?m)^(//\r?\n)?//course:\w+\r?\n`).ReplaceAll(data, nil), nil
}

// installed reports whether dir has the stage, as a skeleton or solved.
func (s stage) installed(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, s.checks())) //nolint:gosec // the learner chooses the directory
	return err == nil
}

// install creates the stage's files in dir. It skips an installed stage entirely, so files that the
// learner has renamed or deleted do not return.
func (s stage) install(source fs.FS, dir string, solved bool, out io.Writer) error {
	if s.installed(dir) {
		_, err := fmt.Fprintf(out, "stage %d: already present, unchanged / 已存在，未改动\n", s.number)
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
		data, err := s.render(source, name, solved)
		if err != nil {
			return err
		}
		created, err := skeleton.Create(filepath.Join(dir, name), data)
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

// generate adds the skeleton of stage s to dir, and the solutions of its missing prerequisites.
func generate(source fs.FS, s stage, dir string, out io.Writer) error {
	module, err := os.ReadFile(filepath.Join(dir, "go.mod")) //nolint:gosec // the learner chooses the directory
	if err == nil && !bytes.Contains(module, []byte("module minikafka/course")) {
		return fmt.Errorf("%s holds another Go module; choose a new directory / 该目录属于别的 Go 模块，请换一个", dir)
	}
	for _, number := range s.needs {
		if err := stages()[number-1].install(source, dir, true, out); err != nil {
			return err
		}
	}
	if s.installed(dir) {
		// The stage may have arrived solved, as a prerequisite of another.
		if _, err := io.WriteString(out, restartHint); err != nil {
			return err
		}
	}
	if err := s.install(source, dir, false, out); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out,
		"\nRead  docs/learn/course/en/%[1]s\n阅读  docs/learn/course/zh/%[1]s\n\ncd %s && go test ./%s\n",
		s.text, dir, s.checks())
	return err
}

func run(args []string, out io.Writer) error {
	usage := fmt.Errorf("usage: make course STAGE=1..%d DIR=../my-kafka", len(stages()))
	if len(args) != 2 || args[1] == "" {
		return usage
	}
	number, err := strconv.Atoi(args[0])
	if err != nil || number < 1 || number > len(stages()) {
		return usage
	}
	dir := args[1]
	if rest, ok := strings.CutPrefix(dir, "~/"); ok { // Not every shell expands ~ in DIR=~/path.
		home, err := os.UserHomeDir()
		if err != nil {
			return err
		}
		dir = filepath.Join(home, rest)
	}
	return generate(os.DirFS("course"), stages()[number-1], dir, out)
}

func main() {
	if err := run(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
