package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"minikafka/devtools/skeleton"
)

// sumFile records what the course has supplied to a learner's directory. Each line has a file name
// and the file's checksums with comments in both languages, in English and in Chinese.
const sumFile = "course.sum"

// checksum does not depend on the module's name or on line endings.
func (t target) checksum(data []byte) string {
	text := strings.NewReplacer(`"`+t.module+"/", `"`+referenceModule+"/", "\r\n", "\n").Replace(string(data))
	return fmt.Sprintf("%.6x", sha256.Sum256([]byte(text)))
}

// readSums returns the recorded checksums by file name.
func (t target) readSums() (map[string][]string, error) {
	data, err := fs.ReadFile(os.DirFS(t.dir), sumFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	sums := map[string][]string{}
	for line := range strings.Lines(string(data)) {
		if fields := strings.Fields(line); len(fields) > 0 {
			sums[fields[0]] = fields[1:]
		}
	}
	return sums, err
}

// installedFiles returns the stage of each file of the installed stages.
func (t target) installedFiles(source fs.FS) (map[string]stage, error) {
	files := map[string]stage{}
	for _, s := range stages() {
		if !t.has(s) {
			continue
		}
		names, err := s.files(source)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			files[name] = s
		}
	}
	return files, nil
}

// record writes the sumFile for the installed stages.
func record(source fs.FS, to target) error {
	files, err := to.installedFiles(source)
	if err != nil {
		return err
	}
	var text bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(files)) {
		text.WriteString(name)
		for _, comments := range []string{"", "en", "zh"} {
			data, err := files[name].render(source, name, target{module: to.module, comments: comments}, true)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			text.WriteString(" " + to.checksum(data))
		}
		text.WriteString("\n")
	}
	return os.WriteFile(filepath.Join(to.dir, sumFile), text.Bytes(), 0o600)
}

// update brings the installed stages up to date without losing any of the learner's work. It adds new
// files, and replaces or deletes supplied files that the learner has not modified. It never changes a
// file with tasks or their helpers, and files that the learner has renamed or deleted do not return.
func update(source fs.FS, to target, out io.Writer) error {
	sums, err := to.readSums()
	if err != nil {
		return err
	}
	files, err := to.installedFiles(source)
	if err != nil {
		return err
	}
	var report string
	for _, name := range slices.Sorted(maps.Keys(files)) {
		line, err := files[name].updateFile(source, name, to, sums[name])
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		report += line
	}
	for _, name := range slices.Sorted(maps.Keys(sums)) {
		_, missing := fs.Stat(source, name)
		current, err := fs.ReadFile(os.DirFS(to.dir), name)
		if missing == nil || err != nil || !slices.Contains(sums[name], to.checksum(current)) {
			continue
		}
		if err := os.Remove(filepath.Join(to.dir, name)); err != nil {
			return err
		}
		report += fmt.Sprintf("removed %s / 课程不再需要，已删除\n", name)
	}
	_, err = io.WriteString(out, report)
	return err
}

// updateFile updates one file, given its recorded checksums, and returns a line for the learner.
func (s stage) updateFile(source fs.FS, name string, to target, sums []string) (string, error) {
	reference, err := fs.ReadFile(source, name)
	if err != nil {
		return "", err
	}
	learnerEdits := bytes.Contains(reference, []byte(taskMarker)) || bytes.Contains(reference, []byte(solutionMarker))
	if sums != nil && learnerEdits {
		return "", nil
	}
	data, err := s.render(source, name, to, false)
	if err != nil {
		return "", err
	}
	path := filepath.Join(to.dir, name)
	if sums == nil {
		created, err := skeleton.Create(path, data)
		if created {
			return fmt.Sprintf("added %s / 已添加\n", name), nil
		}
		// A learner's own file of this name is treated like a modified one.
		if err != nil || learnerEdits {
			return "", err
		}
	}
	if slices.Contains(sums, to.checksum(data)) {
		return "", nil
	}
	current, err := fs.ReadFile(os.DirFS(to.dir), name)
	switch {
	case errors.Is(err, fs.ErrNotExist) || bytes.Equal(current, data):
		return "", nil
	case err != nil:
		return "", err
	case slices.Contains(sums, to.checksum(current)):
		return fmt.Sprintf("updated %s / 已更新\n", name), os.WriteFile(path, data, 0o600)
	default:
		line := fmt.Sprintf("kept your %s; merge %[1]s.new into it / 你改过它，请把 .new 文件合并进去\n", name)
		return line, os.WriteFile(path+".new", data, 0o600)
	}
}
