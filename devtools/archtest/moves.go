package archtest

import (
	"fmt"
	"go/ast"
	"slices"
	"strings"
)

// ReplicaMoveViolations returns the places in product code that build a partition reassignment
// request or name a replication throttle config. Only the balancer's executor may, because it
// journals each move and throttle, and the Kafka-compatible tools, which must behave like Kafka's.
func ReplicaMoveViolations(sources []Source) []string {
	// Package config defines the keys, and the storage matrix reassigns as part of a test.
	const allowed packageSet = "internal/admin/balance internal/cli/kafkatools config internal/testutil/storagematrix"
	var violations []string
	for _, s := range sources {
		if allowed.contains(s.Package) || exemptFromImportPolicy(s) {
			continue
		}
		for node := range ast.Preorder(s.file) {
			if action := replicaMoveAction(node); action != "" {
				line := s.set.Position(node.Pos()).Line
				violations = append(violations,
					fmt.Sprintf("%s:%d: only internal/admin/balance may %s", s.Path, line, action))
			}
		}
	}
	return violations
}

// replicaMoveAction describes what node does, or returns "" if that is allowed everywhere. The
// broker may use the request's type and read the configs' values, as it must to serve them.
func replicaMoveAction(node ast.Node) string {
	const (
		request  = "AlterPartitionAssignments"
		reassign = "reassign partitions"
		throttle = "set replication throttles"
	)
	switch n := node.(type) {
	case *ast.CompositeLit:
		if selectedName(n.Type) == request+"Request" {
			return reassign
		}
	case *ast.CallExpr:
		name := selectedName(n.Fun)
		// The first is kadm's method, and the others are kmsg's constructors.
		if slices.Contains([]string{request, "New" + request + "Request", "NewPtr" + request + "Request"}, name) {
			return reassign
		}
		if name == "Name" && strings.Contains(selectedName(n.Fun.(*ast.SelectorExpr).X), "ReplicationThrottled") {
			return throttle
		}
	case *ast.BasicLit:
		// Messages may mention the configs; they are recognized by containing a space.
		if strings.Contains(n.Value, "replication.throttled.") && !strings.Contains(n.Value, " ") {
			return throttle
		}
	}
	return ""
}

// selectedName returns Name for the expression x.Name, and otherwise "".
func selectedName(e ast.Expr) string {
	if selector, ok := e.(*ast.SelectorExpr); ok {
		return selector.Sel.Name
	}
	return ""
}
