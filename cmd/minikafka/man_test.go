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

var share = flag.String("share", "", "write the man pages and completions below this directory, each where packages have it below /usr/share")

// TestManPagesTellWhatHelpTells writes them, too: `make man` (docs/reference/cli.md). The program cannot, for cobra's doc has text/template.
func TestManPagesTellWhatHelpTells(t *testing.T) {
	dir := *share
	if dir == "" {
		dir = t.TempDir()
	}
	file := func(path ...string) string {
		path = append([]string{dir}, path...)
		require.NoError(t, os.MkdirAll(filepath.Join(path[:len(path)-1]...), 0o755))
		return filepath.Join(path...)
	}
	program := root()
	program.DisableAutoGenTag = true
	program.InitDefaultCompletionCmd()
	require.NoError(t, program.GenBashCompletionFileV2(file("bash-completion", "completions", "minikafka"), true))
	require.NoError(t, program.GenZshCompletionFile(file("zsh", "site-functions", "_minikafka")))
	require.NoError(t, program.GenFishCompletionFile(file("fish", "vendor_completions.d", "minikafka.fish"), true))
	header := &doc.GenManHeader{Source: "minikafka " + version, Manual: "Mini Kafka"}
	require.NoError(t, doc.GenManTree(program, header, filepath.Dir(file("man", "man1", "minikafka.1"))))

	plain := strings.NewReplacer(`\-`, "-", `\\`, `\`, `\&`, "", `\fB`, "", `\fP`, "", `\fI`, "")
	var check func(*cobra.Command)
	check = func(c *cobra.Command) {
		page, err := os.ReadFile(file("man", "man1", strings.ReplaceAll(c.CommandPath(), " ", "-")+".1"))
		require.NoError(t, err)
		text := plain.Replace(string(page))
		require.Contains(t, text, c.Short)
		require.Contains(t, text, c.Example)
		c.LocalFlags().VisitAll(func(f *pflag.Flag) { require.Contains(t, text, f.Usage, "%s --%s", c.CommandPath(), f.Name) })
		for _, below := range c.Commands() {
			if below.IsAvailableCommand() {
				check(below)
			}
		}
	}
	check(program)
}
