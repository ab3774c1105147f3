package main

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

var shareDir = flag.String("share", "",
	"write man pages and shell completions to this directory, in the layout of /usr/share")

// With -share, this test also generates the man pages for packaging/build.sh. The binary does not
// generate them because cobra/doc uses text/template, which prevents the linker from removing
// unused methods.
func TestManPagesMatchHelpText(t *testing.T) {
	dir := *shareDir
	if dir == "" {
		dir = t.TempDir()
	}
	file := func(path ...string) string {
		path = append([]string{dir}, path...)
		require.NoError(t, os.MkdirAll(filepath.Join(path[:len(path)-1]...), 0o755))
		return filepath.Join(path...)
	}
	program := rootCommand()
	program.DisableAutoGenTag = true
	program.InitDefaultCompletionCmd()
	require.NoError(t, program.GenBashCompletionFileV2(file("bash-completion", "completions", "minikafka"), true))
	require.NoError(t, program.GenZshCompletionFile(file("zsh", "site-functions", "_minikafka")))
	require.NoError(t, program.GenFishCompletionFile(file("fish", "vendor_completions.d", "minikafka.fish"), true))
	header := &doc.GenManHeader{Source: "minikafka " + version, Manual: "Mini Kafka"}
	require.NoError(t, doc.GenManTree(program, header, filepath.Dir(file("man", "man1", "minikafka.1"))))

	unescapeRoff := strings.NewReplacer(`\-`, "-", `\\`, `\`, `\&`, "", `\fB`, "", `\fP`, "", `\fI`, "")
	var check func(*cobra.Command)
	check = func(c *cobra.Command) {
		page, err := os.ReadFile(file("man", "man1", strings.ReplaceAll(c.CommandPath(), " ", "-")+".1"))
		require.NoError(t, err)
		text := unescapeRoff.Replace(string(page))
		require.Contains(t, text, c.Short)
		require.Contains(t, text, c.Example)
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden { // The help text omits it too.
				require.Contains(t, text, f.Usage, "%s --%s", c.CommandPath(), f.Name)
			}
		})
		for _, subcommand := range c.Commands() {
			if subcommand.IsAvailableCommand() {
				check(subcommand)
			}
		}
	}
	check(program)
}
