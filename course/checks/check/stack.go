package check

import (
	"fmt"
	"path"
	"reflect"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
)

// module is the path of your module, with a final slash.
//
// module 是你的模块路径，以斜杠结尾。
var module = strings.TrimSuffix(reflect.TypeFor[frame]().PkgPath(), "checks/check")

type frame struct {
	function string // without the module; 不含模块路径
	file     string
	line     int
}

func (f frame) position() string {
	return fmt.Sprint(path.Base(path.Dir(f.file)), "/", path.Base(f.file), ":", f.line)
}

func (f frame) isCheck() bool { return strings.HasPrefix(f.function, "checks/") }

type goroutine struct {
	text   string
	state  string
	frames []frame // of your module only, innermost first; 只含你的模块里的帧，由内向外
}

var (
	headerPattern = regexp.MustCompile(`(?m)^goroutine \d+ .*\[([^,\]]*).*\]:$`)
	framePattern  = regexp.MustCompile(
		`(?m)^(?:created by )?` + regexp.QuoteMeta(module) + `(.*?)(?:\([^()]*\)| in goroutine \d+)\n\t(.*):(\d+)`)
)

// parseStacks parses the stack traces that the runtime prints.
//
// parseStacks 解析运行时打印的调用栈。
func parseStacks(stacks string) (all []goroutine) {
	for text := range strings.SplitSeq(stacks, "\n\n") {
		header := headerPattern.FindStringSubmatch(text)
		if header == nil {
			continue
		}
		g := goroutine{text: text, state: header[1]}
		for _, match := range framePattern.FindAllStringSubmatch(text, -1) {
			line, _ := strconv.Atoi(match[3])
			g.frames = append(g.frames, frame{function: match[1], file: match[2], line: line})
		}
		all = append(all, g)
	}
	return all
}

func callers() []frame { return parseStacks(string(debug.Stack()))[0].frames }

// runningTest returns the goroutine of a test that is not waiting for another test.
//
// runningTest 返回正在运行、而不是在等别的测试的那个测试的 goroutine。
func runningTest(goroutines []goroutine) goroutine {
	waits := regexp.MustCompile(`(?m)^(testing\.\(\*T\)\.(Run|Parallel)|testing/synctest\.Test)\(`)
	for _, g := range goroutines {
		if strings.Contains(g.text, "testing.tRunner(") && len(g.frames) > 0 && !waits.MatchString(g.text) {
			return g
		}
	}
	// The test has returned, and has left a goroutine behind.
	// 测试已经返回，但留下了 goroutine。
	for _, g := range slices.Backward(goroutines) {
		if len(g.frames) > 0 {
			return g
		}
	}
	return goroutine{}
}

func (g goroutine) testName() string {
	if match := regexp.MustCompile(`/checks/\w+\.(Test\w+)`).FindStringSubmatch(g.text); match != nil {
		return match[1]
	}
	return "goroutine"
}

// locations returns the first few places at which the goroutines are in your code.
//
// locations 返回这些 goroutine 停在你的代码里的前几个位置。
func locations(goroutines []goroutine) string {
	var lines []string
	for _, g := range goroutines {
		i := slices.IndexFunc(g.frames, func(f frame) bool { return !f.isCheck() })
		if i < 0 {
			continue
		}
		line := fmt.Sprintf("at/位置: %s %s [%s]\n", g.frames[i].position(), g.frames[i].function, g.state)
		if len(lines) < 5 && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "")
}
