package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
)

const referenceModule = "minikafka/course"

// target is a learner's directory.
type target struct {
	dir      string
	module   string // import path, which the learner may have changed
	comments string // "en", "zh", or empty for both
}

// openTarget returns an error if dir holds another project. It accepts a directory of the course,
// and one that is missing or has only the files of a new repository.
func openTarget(dir, comments string) (target, error) {
	to := target{dir: dir, module: referenceModule, comments: comments}
	goMod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return to, err
	}
	declaration := regexp.MustCompile(`(?m)^module\s+"?([^\s"]+)`).FindSubmatch(goMod)
	if declaration != nil {
		to.module = string(declaration[1])
	}
	if to.has(stages()[0]) || declaration != nil && to.module == referenceModule {
		return to, nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return to, err
	}
	newRepository := regexp.MustCompile(`^(\.|README|LICENSE)`)
	for _, entry := range entries {
		if !newRepository.MatchString(entry.Name()) {
			return to, fmt.Errorf("%s holds another project (%s); choose a new directory\n%[1]s 里已有别的项目，请换一个目录",
				dir, entry.Name())
		}
	}
	return to, nil
}

// has reports whether the directory has the stage, as a skeleton or solved.
func (t target) has(s stage) bool {
	_, err := os.Stat(filepath.Join(t.dir, s.checks()))
	return err == nil
}
