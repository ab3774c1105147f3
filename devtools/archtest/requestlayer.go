package archtest

import (
	"fmt"
	"go/ast"
	"strings"
)

const requestLayer = "internal/kclient"

// requestLayerReplacements maps the selectors that client-side code may not use to their replacements
// in package kclient. A key without a package matches any receiver.
func requestLayerReplacements() map[string]string {
	return map[string]string{
		"kerr.ErrorForCode":      "ResponseError",
		"kerr.TypedErrorForCode": "ResponseError",
		"kerr.IsRetriable":       "IsRetriable",
		"Retriable":              "IsRetriable",
		"RequestWith":            "Send",
		"RetriableRequest":       "RetryingBroker",

		"kmsg.DescribeConfigsRequest":               "DescribeConfigs",
		"kmsg.NewPtrDescribeConfigsRequest":         "DescribeConfigs",
		"DescribeTopicConfigs":                      "DescribeConfigs",
		"DescribeBrokerConfigs":                     "DescribeConfigs",
		"kmsg.IncrementalAlterConfigsRequest":       "AlterConfigs",
		"kmsg.NewPtrIncrementalAlterConfigsRequest": "AlterConfigs",
		"kmsg.AlterConfigsRequest":                  "AlterConfigs",
		"kmsg.NewPtrAlterConfigsRequest":            "AlterConfigs",
		"AlterTopicConfigs":                         "AlterConfigs",
		"AlterBrokerConfigs":                        "AlterConfigs",
	}
}

// usesRequestLayer reports whether pkg is client-side code that must send its requests through package
// kclient. internal/cli/kafkatools is exempt, because it reproduces the errors and retries of Kafka's tools.
func usesRequestLayer(pkg string) bool {
	const users = "internal/admin/... internal/cli/... internal/web lock internal/kclient/systemtopic"
	return packageSet(users).contains(pkg) && pkg != "internal/cli/kafkatools"
}

// RequestLayerViolations returns the places where non-test client-side code duplicates package kclient.
func RequestLayerViolations(sources []Source) []string {
	var violations []string
	replacements := requestLayerReplacements()
	for _, s := range sources {
		if s.Test || !usesRequestLayer(s.Package) {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if name, replacement := duplicateOfRequestLayer(n, replacements); replacement != "" {
				violations = append(violations, fmt.Sprintf("%s:%d: replace %s with %s.%s",
					s.Path, s.set.Position(n.Pos()).Line, name, requestLayer, replacement))
			}
			return true
		})
	}
	return violations
}

// duplicateOfRequestLayer returns the name of n and its replacement, which is empty if n is allowed.
func duplicateOfRequestLayer(n ast.Node, replacements map[string]string) (name, replacement string) {
	switch n := n.(type) {
	case *ast.FuncDecl:
		if strings.EqualFold(n.Name.Name, "sleep") {
			return n.Name.Name, "Sleep"
		}
	case *ast.CallExpr:
		// Request is also the name of a type and a field in net/http, so only a call counts.
		if method, ok := n.Fun.(*ast.SelectorExpr); ok && method.Sel.Name == "Request" && len(n.Args) == 2 {
			return "Request", "Send"
		}
	case *ast.SelectorExpr:
		if x, ok := n.X.(*ast.Ident); ok {
			if qualified := x.Name + "." + n.Sel.Name; replacements[qualified] != "" {
				return qualified, replacements[qualified]
			}
		}
		return n.Sel.Name, replacements[n.Sel.Name]
	}
	return "", ""
}
