package main

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// mutant is one mistake in the reference. Its ID is its index in the list of all mutants, plus 1.
type mutant struct {
	id       int
	position token.Position
	operator string // a function of testdata/mutant.go, Removed or NotCloned
	code     string
}

func (m mutant) String() string {
	code, _, _ := strings.Cut(m.code, "\n")
	return fmt.Sprintf("%s:%d:%d: %s %s", m.position.Filename, m.position.Line, m.position.Column, m.operator, code)
}

// instrumenter rewrites one file so that it contains all its mutants, each behind a run-time switch.
// Lines keep their numbers.
type instrumenter struct {
	files   *token.FileSet
	info    *types.Info
	pkg     *types.Package
	file    *ast.File
	source  string
	mutants []mutant

	out    strings.Builder
	copied int // bytes of source that out covers
	lastID int // of the latest statement that locks a mutex
}

// instrument returns the new source, which is the old one if the learner writes nothing in the file.
func (in *instrumenter) instrument() string {
	before := len(in.mutants)
	in.insert(in.file.Name.End(), `; import "minikafka/course/mutant"`)
	for _, decl := range in.file.Decls {
		if function, ok := decl.(*ast.FuncDecl); ok && isLearners(function) {
			in.visit(function.Body, []ast.Node{function})
		}
	}
	if len(in.mutants) == before {
		return in.source
	}
	return in.out.String() + in.source[in.copied:]
}

// isLearners reports whether the function is a task, or a helper that the skeleton omits.
func isLearners(function *ast.FuncDecl) bool {
	isMarker := func(c *ast.Comment) bool { return strings.HasPrefix(c.Text, "//course:") }
	return function.Doc != nil && slices.ContainsFunc(function.Doc.List, isMarker)
}

func (in *instrumenter) offset(pos token.Pos) int { return in.files.Position(pos).Offset }

func (in *instrumenter) text(n ast.Node) string {
	return in.source[in.offset(n.Pos()):in.offset(n.End())]
}

func (in *instrumenter) insert(pos token.Pos, text string) { in.replace(pos, pos, text) }

// replace must be called in source order.
func (in *instrumenter) replace(from, to token.Pos, text string) {
	in.out.WriteString(in.source[in.copied:in.offset(from)] + text)
	in.copied = in.offset(to)
}

func (in *instrumenter) newMutant(n ast.Node, operator string) int {
	id := len(in.mutants) + 1
	m := mutant{id: id, position: in.files.Position(n.Pos()), operator: operator, code: in.text(n)}
	in.mutants = append(in.mutants, m)
	return id
}

// openCall returns the start of a call of the operator, up to its first operand.
func (in *instrumenter) openCall(n ast.Node, operator string) string {
	return fmt.Sprintf("mutant.%s(%d, ", operator, in.newMutant(n, operator))
}

// visit rewrites n. The parents are its ancestors, outermost first.
func (in *instrumenter) visit(n ast.Node, parents []ast.Node) {
	switch n := n.(type) {
	case *ast.ArrayType, *ast.DeclStmt:
		// They may need constants.
	case ast.Expr:
		operators := in.wrappers(n, parents)
		for _, operator := range operators {
			in.insert(n.Pos(), in.openCall(n, operator))
		}
		in.visitExpression(n, parents)
		in.insert(n.End(), strings.Repeat(")", len(operators)))
	case ast.Stmt:
		in.visitStatement(n, parents)
	}
}

func (in *instrumenter) visitChildren(n ast.Node, parents []ast.Node) {
	ast.Inspect(n, func(child ast.Node) bool {
		if child != n && child != nil {
			in.visit(child, append(parents, n))
		}
		return child == n
	})
}

func (in *instrumenter) visitStatement(s ast.Stmt, parents []ast.Node) {
	if !isRemovable(s, parents[len(parents)-1]) {
		in.visitChildren(s, parents)
		return
	}
	id := in.newMutant(s, "Removed")
	condition := fmt.Sprintf("!mutant.On(%d)", id)
	// A learner who forgets a lock also omits its release.
	if text := in.text(s); strings.HasSuffix(text, "Lock()") {
		in.lastID = id
	} else if strings.HasSuffix(text, "Unlock()") {
		condition += fmt.Sprintf(" && !mutant.On(%d)", in.lastID)
	}
	in.insert(s.Pos(), "if "+condition+" { ")
	in.visitChildren(s, parents)
	in.insert(s.End(), " }")
}

func (in *instrumenter) visitExpression(e ast.Expr, parents []ast.Node) {
	if value := in.info.Types[e]; value.Value != nil {
		// A generic function would give an untyped constant its default type.
		if len(in.constantOperators(e, parents)) > 0 {
			typeName, _ := in.typeName(value.Type)
			in.insert(e.Pos(), typeName+"(")
			in.insert(e.End(), ")")
		}
		return
	}
	switch e := e.(type) {
	case *ast.BinaryExpr:
		if operator := in.binaryOperator(e); operator != "" {
			in.insert(e.Pos(), in.openCall(e, operator))
			in.visit(e.X, append(parents, e))
			in.replace(e.OpPos, e.OpPos+token.Pos(len(e.Op.String())), ",")
			in.visit(e.Y, append(parents, e))
			in.insert(e.End(), ")")
			return
		}
	case *ast.CallExpr:
		if operator := extremumOperator(in.text(e.Fun)); operator != "" {
			in.replace(e.Pos(), e.Lparen+1, in.openCall(e, operator))
			for _, arg := range e.Args {
				in.visit(arg, append(parents, e))
			}
			return
		}
		if original := in.cloned(e); original != nil {
			in.insert(e.Pos(), fmt.Sprintf("mutant.Either(%d, ", in.newMutant(e, "NotCloned")))
			in.insert(e.End(), ", "+in.text(original)+")")
			return
		}
	}
	in.visitChildren(e, parents)
}

// typeName returns the name of a type, and whether the file can refer to it.
func (in *instrumenter) typeName(t types.Type) (name string, ok bool) {
	ok = true
	name = types.TypeString(types.Default(t), func(p *types.Package) string {
		if p == in.pkg {
			return ""
		}
		isImport := func(spec *ast.ImportSpec) bool { return strings.Trim(spec.Path.Value, `"`) == p.Path() }
		ok = slices.ContainsFunc(in.file.Imports, isImport)
		return p.Name()
	})
	return name, ok
}
