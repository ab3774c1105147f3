package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// A release check and an endurance run each record the suites' results in a directory that is named after
// the level and the source tree.
//
// Invariant: a recorded pass means that the suite succeeded at that level on exactly that tree. To keep
// it, the old result is removed before a suite starts, the new result is written only after the suite
// has exited and only if the tree is unchanged, and a result that cannot be parsed counts as not run.

// enableResume makes the runner keep its logs and results in a subdirectory of parent.
func (r *runner) enableResume(treeID func() (string, error), parent string) error {
	id, err := treeID()
	r.treeID = treeID
	r.dir = filepath.Join(parent, id)
	return err
}

func (r *runner) resultPath(s suite) string { return filepath.Join(r.dir, s.name+".json") }

// recordedResult returns the result of an earlier run on the same tree.
func (r *runner) recordedResult(s suite) result {
	var recorded result
	if r.treeID == nil {
		return result{Status: notRun}
	}
	text, err := os.ReadFile(r.resultPath(s))
	if err != nil || json.Unmarshal(text, &recorded) != nil {
		return result{Status: notRun}
	}
	return recorded
}

// recordResult stores a suite's result. It fails if the tree has changed since the run began.
func (r *runner) recordResult(s suite, res result) error {
	if r.treeID == nil {
		return nil
	}
	id, err := r.treeID()
	if err != nil {
		return err
	}
	if id != filepath.Base(r.dir) {
		return fmt.Errorf("the source tree changed while %s ran; restore it to resume (see git status)", s.name)
	}
	text, err := json.Marshal(res)
	if err != nil {
		return err
	}
	return os.WriteFile(r.resultPath(s), text, 0o600)
}

// treeID returns the abbreviated commit of the checkout in dir. If files are modified or untracked,
// it appends a hash of the changes.
func treeID(ctx context.Context, dir string) (string, error) {
	git := func(stdin string, args ...string) (string, error) {
		// An interruption must not prevent the result of a suite that has just passed from being recorded.
		//nolint:gosec // The arguments are constant.
		cmd := exec.CommandContext(context.WithoutCancel(ctx), "git", args...)
		cmd.Dir = dir
		cmd.Stdin = strings.NewReader(stdin)
		out, err := cmd.Output()
		if err != nil {
			return "", fmt.Errorf("git %s: %w; recording results needs a Git checkout", args[0], err)
		}
		return string(out), nil
	}
	commit, err := git("", "rev-parse", "HEAD")
	if err != nil {
		return "", err
	}
	diff, err := git("", "diff", "--binary", "HEAD")
	if err != nil {
		return "", err
	}
	untracked, err := git("", "ls-files", "--others", "--exclude-standard")
	if err != nil {
		return "", err
	}
	if diff == "" && untracked == "" {
		return commit[:12], nil
	}
	contents, err := git(untracked, "hash-object", "--stdin-paths")
	sum := sha256.Sum256([]byte(diff + untracked + contents))
	return fmt.Sprintf("%s-dirty-%x", commit[:12], sum[:6]), err
}
