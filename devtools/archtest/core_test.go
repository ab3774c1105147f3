package archtest

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBrokertestLinksOnlyTheCore(t *testing.T) {
	module(t) // Reading the sources makes the test cache notice a new import.
	const format = "{{if not .Standard}}{{.Module.Path}} {{.ImportPath}}{{end}}"
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", format, Module()+"/brokertest").Output()
	require.NoError(t, err)
	var modules []string
	for line := range strings.Lines(string(out)) {
		path, pkg, _ := strings.Cut(strings.TrimSpace(line), " ")
		require.False(t, optionalPackages.contains(strings.TrimPrefix(pkg, Module()+"/")), "brokertest links %s", pkg)
		if !slices.Contains(modules, path) {
			modules = append(modules, path)
		}
	}
	require.ElementsMatch(t, coreModules(), modules, "see coreModules in imports.go")
}
