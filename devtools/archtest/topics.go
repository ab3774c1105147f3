package archtest

import (
	"fmt"
	"go/ast"
	"go/token"
	"slices"
	"strconv"
	"strings"

	"minikafka/internal/spec/topics"
)

// TopicLiteralViolations returns the string literals in product code, outside internal/spec/topics, that
// name an internal topic or a prefix of internal topics. Messages and help texts may mention the
// names; they are recognized by containing a space.
func TopicLiteralViolations(sources []Source) []string {
	var violations []string
	for _, s := range sources {
		if s.Package == "internal/spec/topics" || exemptFromImportPolicy(s) {
			continue
		}
		for node := range ast.Preorder(s.file) {
			literal, ok := node.(*ast.BasicLit)
			if !ok || literal.Kind != token.STRING {
				continue
			}
			if text, err := strconv.Unquote(literal.Value); err == nil && namesInternalTopic(text) {
				line := s.set.Position(literal.Pos()).Line
				violations = append(violations,
					fmt.Sprintf("%s:%d: use internal/spec/topics instead of %q", s.Path, line, text))
			}
		}
	}
	return violations
}

func namesInternalTopic(text string) bool {
	if strings.Contains(text, " ") {
		return false
	}
	return strings.TrimPrefix(text, "^") == topics.ReservedPrefix ||
		strings.Contains(text, topics.ProjectPrefix) ||
		slices.ContainsFunc(topics.All(), func(t topics.Topic) bool { return strings.Contains(text, t.Name) })
}
