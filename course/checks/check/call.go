package check

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"go/types"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// trace holds the calls of your code that led to a failure. It is read from the source of the checks,
// from top to bottom, so it ignores their loops and branches.
//
// trace 是失败之前对你的代码的调用。它是从检查的源码里自上而下读出来的，不考虑其中的循环和分支。
type trace struct {
	files     *token.FileSet
	helpers   map[string]*ast.BlockStmt // functions and closures of the checks, by name; 检查里的函数和闭包
	calls     []string
	name      string // of the function that failed; 出错的函数的名字
	condition string // of the True that failed, if any; 失败的 True 的条件，可以为空
}

// String returns the latest calls, oldest first.
//
// String 按先后顺序返回最近的几次调用。
func (t *trace) String() string { return strings.Join(t.calls[max(0, len(t.calls)-3):], "") }

// singleCall returns the trace of a failure whose call is known.
//
// singleCall 用于已经知道是哪次调用出错的情况。
func singleCall(call string) *trace { return &trace{calls: []string{"call/调用: " + call + "\n"}} }

func (t *trace) add(name, text string, at frame) {
	t.name = name
	t.calls = slices.Compact(append(t.calls, fmt.Sprintf("call/调用: %.160s (%s)\n", text, at.position())))
}

// traceCalls follows a stack from the test down to the assertion, or to the first task of yours.
//
// traceCalls 沿着调用栈，从测试一直追到断言，或者追到第一个你写的任务。
func traceCalls(frames []frame) *trace {
	t := &trace{files: token.NewFileSet(), helpers: map[string]*ast.BlockStmt{}}
	inChecks := true
	for _, f := range slices.Backward(frames) {
		if inChecks = inChecks && f.isCheck(); inChecks {
			if isAssertion(strings.TrimPrefix(f.function, "checks/check.")) {
				break
			}
			t.follow(f)
			continue
		}
		parts := strings.Split(f.function, ".")
		if i := slices.IndexFunc(parts, isTask); i >= 0 {
			if parts[i] != t.name {
				t.add(parts[i], f.function, f)
			}
			break
		}
	}
	return t
}

func isAssertion(name string) bool {
	return slices.Contains([]string{"True", "Equal", "Is", "OK", "Step", "Eventually"}, name)
}

// parse returns the file of a frame, and collects the helpers of its package.
//
// parse 返回某一帧所在的文件，并收集同一个包里的辅助函数。
func (t *trace) parse(f frame) (own *ast.File) {
	names, _ := filepath.Glob(path.Dir(f.file) + "/*.go")
	for _, name := range names {
		file, err := parser.ParseFile(t.files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			continue
		}
		if filepath.ToSlash(name) == f.file {
			own = file
		}
		for _, decl := range file.Decls {
			if function, ok := decl.(*ast.FuncDecl); ok && !function.Name.IsExported() {
				t.helpers[function.Name.Name] = function.Body
			}
		}
	}
	return own
}

// follow adds the calls that the function of a frame has made, up to and including its current line.
//
// follow 记下某一帧的函数已经做过的调用，直到它的当前行为止。
func (t *trace) follow(f frame) {
	file := t.parse(f)
	if file == nil {
		return
	}
	line := func(pos token.Pos) int { return t.files.Position(pos).Line }
	var body *ast.BlockStmt
	var current *ast.CallExpr
	for n := range ast.Preorder(file) {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if line(n.Pos()) <= f.line && f.line <= line(n.End()) {
				body = n.Body
			}
		case *ast.FuncLit:
			if line(n.Body.Lbrace) < f.line && f.line < line(n.End()) {
				body = n.Body
			}
		case *ast.CallExpr:
			if current == nil && line(n.Lparen) == f.line {
				current = n
			}
		}
	}
	if body == nil {
		return
	}
	t.walk(body, func(c *ast.CallExpr) bool { return line(c.Lparen) < f.line && line(c.End()) <= f.line }, 0)
	if current == nil {
		return
	}
	for _, operand := range append([]ast.Expr{current.Fun}, current.Args...) {
		t.walk(operand, func(*ast.CallExpr) bool { return true }, 0)
	}
	switch {
	case callsTask(current):
		t.addCall(current)
	case callee(current) == "True":
		t.condition = types.ExprString(current.Args[1])
	case callee(current) == "OK":
		// The error may come from the standard library instead.
		// 错误也可能来自标准库。
		if c := sourceOfError(body, current); c != nil && !callsTask(c) && t.helpers[callee(c)] == nil {
			t.addCall(c)
		}
	}
}

// walk adds the selected calls in root, and those of the helpers that they call.
//
// walk 记下 root 里被选中的调用，以及它们用到的辅助函数里的调用。
func (t *trace) walk(root ast.Node, selected func(*ast.CallExpr) bool, depth int) {
	ast.Inspect(root, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.DeferStmt:
			return false
		case *ast.AssignStmt:
			if closure, ok := n.Rhs[0].(*ast.FuncLit); ok {
				t.helpers[types.ExprString(n.Lhs[0])] = closure.Body
				return false
			}
		case *ast.CallExpr:
			if callee(n) == "Cleanup" {
				return false
			}
			for _, operand := range append([]ast.Expr{n.Fun}, n.Args...) {
				t.walk(operand, selected, depth)
			}
			if helper := t.helpers[callee(n)]; selected(n) && helper != nil && depth < 4 {
				t.walk(helper, func(*ast.CallExpr) bool { return true }, depth+1)
			} else if selected(n) && callsTask(n) {
				t.addCall(n)
			}
			return false
		}
		return true
	})
}

func (t *trace) addCall(c *ast.CallExpr) {
	var source strings.Builder
	_ = printer.Fprint(&source, t.files, c) // A strings.Builder does not fail; strings.Builder 不会失败
	position := t.files.Position(c.Pos())
	at := frame{file: filepath.ToSlash(position.Filename), line: position.Line}
	t.add(callee(c), strings.Join(strings.Fields(source.String()), " "), at)
}

// sourceOfError returns the call whose error an OK checks, or nil if there is none.
//
// sourceOfError 返回 OK 所检查的错误来自哪次调用，找不到则返回 nil。
func sourceOfError(body *ast.BlockStmt, assertion *ast.CallExpr) *ast.CallExpr {
	source := assertion.Args[1]
	isError := func(e ast.Expr) bool { return types.ExprString(e) == types.ExprString(assertion.Args[1]) }
	for n := range ast.Preorder(body) {
		if a, ok := n.(*ast.AssignStmt); ok && a.End() <= assertion.Pos() && slices.ContainsFunc(a.Lhs, isError) {
			source = a.Rhs[0]
		}
	}
	c, _ := source.(*ast.CallExpr)
	return c
}

func callee(c *ast.CallExpr) string {
	name := types.ExprString(c.Fun)
	return name[strings.LastIndexByte(name, '.')+1:]
}

// callsTask tells the tasks from the functions of the standard library that have the same names.
//
// callsTask 区分任务和标准库里的同名函数。
func callsTask(c *ast.CallExpr) bool {
	receiver, _, _ := strings.Cut(types.ExprString(c.Fun), ".")
	if slices.Contains([]string{"errors", "strings", "filepath", "net", "os", "file", "closed"}, receiver) {
		return false
	}
	switch callee(c) {
	case "Load":
		return len(c.Args) > 0
	case "Write":
		return len(c.Args) == 2
	case "Get":
		return len(c.Args) == 0
	case "Add":
		return strings.HasPrefix(receiver, "b") // A Batcher; 即 Batcher
	}
	return isTask(callee(c))
}
