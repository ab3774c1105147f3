package main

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

// TestDocsAreCurrent checks that the generated part of docs/reference/cli.md matches the commands'
// help text.
func TestDocsAreCurrent(t *testing.T) {
	const path, mark = "../../docs/reference/cli.md", "do not edit. -->\n"
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	handwritten, _, found := strings.Cut(string(text), mark)
	require.True(t, found)
	want := handwritten + mark
	for _, c := range rootCommand().Commands() {
		if c.GroupID == "use" {
			want += commandMarkdown(c)
		}
	}
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o600))
		return
	}
	require.Equal(t, want, string(text), "run: make gen")
}

// commandMarkdown renders the reference documentation of a command and its subcommands.
func commandMarkdown(c *cobra.Command) string {
	var b strings.Builder
	description := c.Long
	if description == "" {
		description = c.Short + "."
	}
	if c.HasSubCommands() {
		for _, sub := range c.Commands() {
			b.WriteString(commandMarkdown(sub))
		}
		return b.String()
	}
	fmt.Fprintf(&b, "\n## %s\n\n%s\n\n```\n%s\n```\n", c.CommandPath(), description, c.Example)
	head := "\n| Flag | Description |\n|---|---|\n"
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		// Common flags are documented in the page's introduction.
		if slices.Contains([]string{
			"bootstrap-server", "command-config", "command-property", "profile", "output", "help",
		}, f.Name) {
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
