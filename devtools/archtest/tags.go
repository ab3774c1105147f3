package archtest

import (
	"fmt"
	"go/ast"
	"go/types"
)

// TagSearchViolations returns the places where product code iterates over tagged fields instead of using package
// privatetag.
func TagSearchViolations(sources []Source) []string {
	var violations []string
	for _, s := range sources {
		if exemptFromImportPolicy(s) || s.Package == "internal/spec/privatetag" {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok && iteratesOverTags(call) {
				violations = append(violations, fmt.Sprintf(
					"%s:%d: replace Each with a typed tag of package privatetag",
					s.Path, s.set.Position(n.Pos()).Line))
			}
			return true
		})
	}
	return violations
}

// iteratesOverTags recognizes kmsg.Tags.Each by its receiver's name, or by its callback's first parameter.
func iteratesOverTags(call *ast.CallExpr) bool {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || method.Sel.Name != "Each" || len(call.Args) != 1 {
		return false
	}
	if receiver, ok := method.X.(*ast.SelectorExpr); ok && receiver.Sel.Name == "UnknownTags" {
		return true
	}
	callback, ok := call.Args[0].(*ast.FuncLit)
	return ok && callback.Type.Params.NumFields() == 2 &&
		types.ExprString(callback.Type.Params.List[0].Type) == "uint32"
}
