package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"minikafka/devtools/sim"
	"minikafka/internal/invariant"
)

// bug is one line of the program made wrong. Its new text asks planted("…") whether it is the bug's turn, so that one
// program has them all. No file of the tree is changed: the compiler reads the bugs from temporary files (-overlay).
type bug struct {
	name     string // for planted
	breaks   string // what is wrong
	file     string
	old, new string // old is in the file exactly once
	several  bool   // it shows where there are several controllers
	panics   string // a part of the text or the stack of the panic that is expected of it; "": none is
}

// verdict is the line of a failed story's output by which the bug was found, or else all of it. A panic may come of a row's own
// clumsy text. So only one of internal/invariant counts, or the one that the row expects.
func (b *bug) verdict(out string) (why string, found bool) {
	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "BROKEN: ") {
			return line, true
		}
		text, panicked := strings.CutPrefix(line, "panic: ")
		if panicked && (strings.HasPrefix(text, invariant.Prefix) || b.panics != "" && strings.Contains(out, b.panics)) {
			return line, true
		}
	}
	return out, false
}

// fits says whether a bug can be planted in its file's text.
func (b *bug) fits(text []byte) error {
	if n := bytes.Count(text, []byte(b.old)); n != 1 {
		return fmt.Errorf("the bug %q is stale: its old text is in %s %d times, not once", b.name, b.file, n)
	}
	return nil
}

// budget is how many stories may be told until a bug is found.
const budget = 100

// switches is the file that each package with bugs gets.
const switches = `package %s

import "os"

var plantedBug = os.Getenv("SIM_PLANTED")

func planted(bug string) bool { return bug == plantedBug }
`

// plantAll plants the bugs whose names match a regular expression. It fails when one is not found, or is stale.
func plantAll(names string) error {
	chosen, err := regexp.Compile(names)
	if err != nil {
		return err
	}
	temp, err := os.MkdirTemp("", "sim")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(temp) }()
	program := filepath.Join(temp, "sim")
	if err := build(program, "./devtools/sim/run", temp); err != nil {
		return err
	}
	work, missed := make(chan bug), make(chan string, len(bugs))
	var planters sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		planters.Go(func() {
			for b := range work {
				began := time.Now()
				found, seed, why := search(program, b)
				result := fmt.Sprintf("found by story %d (%v)", seed, time.Since(began).Round(time.Millisecond))
				if !found {
					result = "NOT FOUND"
					missed <- b.name
				}
				_, _ = fmt.Fprintf(os.Stdout, "%s: %s\n\t%s: %s\n", b.file, b.breaks, result, why)
			}
		})
	}
	planted := 0
	for _, b := range bugs {
		if chosen.MatchString(b.name) {
			planted++
			work <- b
		}
	}
	close(work)
	planters.Wait()
	_, _ = fmt.Fprintf(os.Stdout, "%d bugs planted, %d found\n", planted, planted-len(missed))
	if planted == 0 || len(missed) > 0 {
		return errors.New("not every planted bug was found")
	}
	return nil
}

// plantBroker makes a broker with all bugs in it. SIM_PLANTED in its environment names the one whose turn it is.
func plantBroker(program string) error {
	temp, err := os.MkdirTemp("", "sim")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(temp) }()
	return build(program, "./cmd/minikafka", temp)
}

// build makes a program of a package with all bugs in it.
func build(program, pkg, temp string) error {
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	texts := map[string][]byte{}
	for _, b := range bugs {
		if texts[b.file] == nil {
			if texts[b.file], err = os.ReadFile(filepath.Join(root, b.file)); err != nil {
				return err
			}
			dir := path.Dir(b.file)
			texts[dir+"/planted.go"] = fmt.Appendf(nil, switches, path.Base(dir))
		}
		if err := b.fits(texts[b.file]); err != nil {
			return err
		}
		texts[b.file] = bytes.Replace(texts[b.file], []byte(b.old), []byte(b.new), 1)
	}
	replace := map[string]string{}
	for file, text := range texts {
		to := filepath.Join(temp, strconv.Itoa(len(replace))+".go")
		replace[filepath.Join(root, file)] = to
		if err := os.WriteFile(to, text, 0o600); err != nil {
			return err
		}
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(temp, "overlay.json"), overlay, 0o600); err != nil {
		return err
	}
	compile := exec.Command("go", "build", "-ldflags", "-s -w", "-overlay", filepath.Join(temp, "overlay.json"), "-o", program, pkg) //nolint:gosec // our own
	if out, err := compile.CombinedOutput(); err != nil {
		return fmt.Errorf("the bugs do not compile: %w\n%s", err, out)
	}
	return nil
}

// search tells stories with a bug, until one finds it. The first seeds are those of the sound program, which finds nothing.
func search(program string, b bug) (found bool, seed int, why string) {
	for n := range budget {
		if seed = n + 1; b.several {
			seed = 2*n + 1
		}
		story := exec.Command(program, "-seed", strconv.Itoa(seed)) //nolint:gosec // our own
		story.Env = append(os.Environ(), "SIM_PLANTED="+b.name, "GOMAXPROCS=1")
		out, err := story.CombinedOutput()
		if err == nil {
			continue
		}
		if why, found = b.verdict(string(out)); !found {
			why = fmt.Sprintf("story %d ended without a broken promise: %s", seed, why)
		}
		return found, seed, why
	}
	return false, budget, fmt.Sprintf("no promise was broken in %v", budget*sim.Length)
}
