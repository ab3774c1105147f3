package cli

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "rewrite docs/reference/cli.md")

// TestDocsAreCurrent makes the second part of docs/reference/cli.md of the commands' own help.
func TestDocsAreCurrent(t *testing.T) {
	const path, mark = "../docs/reference/cli.md", "do not edit. -->\n"
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	byHand, _, found := strings.Cut(string(text), mark)
	require.True(t, found)
	want := byHand + mark
	for _, c := range program().Commands() {
		if c.GroupID == "use" {
			want += chapter(c)
		}
	}
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o600))
		return
	}
	require.Equal(t, want, string(text), "run: make gen")
}

// chapter describes a command and those below it.
func chapter(c *cobra.Command) string {
	var b strings.Builder
	about := c.Long
	if about == "" {
		about = c.Short + "."
	}
	if c.HasSubCommands() {
		for _, sub := range c.Commands() {
			b.WriteString(chapter(sub))
		}
		return b.String()
	}
	fmt.Fprintf(&b, "\n## %s\n\n%s\n\n```\n%s\n```\n", c.CommandPath(), about, c.Example)
	head := "\n| flag | |\n|---|---|\n"
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if slices.Contains([]string{"brokers", "command-config", "output", "help"}, f.Name) { // all have them: they are said above
			return
		}
		name := "`--" + f.Name + "`"
		if f.Shorthand != "" {
			name = "`-" + f.Shorthand + "`, " + name
		}
		fmt.Fprintf(&b, "%s| %s | %s |\n", head, name, strings.ReplaceAll(f.Usage, "|", `\|`))
		head = ""
	})
	return b.String()
}
