package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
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
	for _, c := range allCommands() {
		want += commandMarkdown(c)
	}
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o600))
		return
	}
	require.Equal(t, want, string(text), "run: make gen")
}

// allCommands returns the root command and the commands that its help lists, each before its subcommands.
func allCommands() []*cobra.Command {
	root := rootCommand()
	root.InitDefaultCompletionCmd()
	var all []*cobra.Command
	var visit func(*cobra.Command)
	visit = func(c *cobra.Command) {
		all = append(all, c)
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() && c.Name() != "completion" { // Cobra's text for each shell is not Markdown.
				visit(sub)
			}
		}
	}
	visit(root)
	return all
}

// commandMarkdown renders the reference documentation of a command.
func commandMarkdown(c *cobra.Command) string {
	var b strings.Builder
	description := cmp.Or(strings.TrimSpace(c.Long), strings.TrimSuffix(c.Short, ".")+".")
	// A paragraph with aligned columns needs a fixed-width font.
	aligned := regexp.MustCompile(`(?m)(^\S+  +\S.*\n?)+`)
	description = aligned.ReplaceAllStringFunc(description, func(columns string) string {
		return "```\n" + strings.TrimSpace(columns) + "\n```"
	})
	fmt.Fprintf(&b, "\n## %s\n\n%s\n", c.CommandPath(), description)
	if len(c.Aliases) > 0 {
		fmt.Fprintf(&b, "\nAliases: `%s`\n", strings.Join(c.Aliases, "`, `"))
	}
	if c.Example != "" {
		fmt.Fprintf(&b, "\n```\n%s\n```\n", c.Example)
	}
	head := "\n| Command | Description |\n|---|---|\n"
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() && c.Name() != "completion" {
			anchor := strings.ReplaceAll(sub.CommandPath(), " ", "-")
			fmt.Fprintf(&b, "%s| [`%s`](#%s) | %s |\n", head, sub.Name(), anchor, sub.Short)
			head = ""
		}
	}
	head = "\n| Flag | Description |\n|---|---|\n"
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		// Common flags are documented in the page's introduction.
		if f.Hidden || slices.Contains([]string{
			"bootstrap-server", "command-config", "command-property", "profile", "output", "help",
		}, f.Name) {
			return
		}
		name := "`--" + f.Name + "`"
		if f.Shorthand != "" {
			name = "`-" + f.Shorthand + "`, " + name
		}
		usage := strings.ReplaceAll(f.Usage, "|", `\|`)
		hasDefault := !slices.Contains([]string{"", "false", "[]", "0", "0s", "-1"}, f.DefValue)
		if hasDefault && !strings.Contains(usage, "default") {
			usage += " (default: `" + f.DefValue + "`)"
		}
		fmt.Fprintf(&b, "%s| %s | %s |\n", head, name, usage)
		head = ""
	})
	return b.String()
}
