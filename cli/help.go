package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpGroups lists the sections of the root help in order, with the names of their commands.
//
//nolint:gochecknoglobals // Read-only table.
var helpGroups = [][2]string{
	{"Everyday commands:", "dev stop env topic produce consume schema group trace inject copy redrive console health"},
	{"Inspect and operate a cluster:", "cluster broker config doctor log-level transaction lock perf"},
	{"Connections and access:", "profile user acl quota"},
	{"Copy and restore:", "export diff apply backup mirror"},
	{"Deploy brokers:", "server container generate secrets storage migrate dump-log"},
}

// addHelp sorts the commands of root into helpGroups. Its help shows only the first group, so that it fits on one
// screen, and "help --all" shows everything.
func addHelp(root *cobra.Command) {
	for _, group := range helpGroups {
		root.AddGroup(&cobra.Group{ID: group[0], Title: group[0]})
		for _, c := range root.Commands() {
			if slices.Contains(strings.Fields(group[1]), c.Name()) {
				c.GroupID = group[0]
			}
		}
	}
	root.InitDefaultHelpCmd()
	help, _, _ := root.Find([]string{"help"}) // It exists.
	showsAll := help.Flags().Bool("all", false, "list every command, and the flags of the broker")
	OmitBoolValuesFromHelp(root)
	fullHelp := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if cmd == root && !*showsAll {
			_, _ = fmt.Fprint(cmd.OutOrStdout(), shortHelp(root))
		} else {
			fullHelp(cmd, args)
		}
	})
}

func shortHelp(root *cobra.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\nUsage:\n  minikafka [command] [flags]\n\nExamples:\n%s\n\n", root.Long, root.Example)
	title, names := helpGroups[0][0], helpGroups[0][1]
	fmt.Fprintln(&b, title)
	for name := range strings.FieldsSeq(names) {
		if c, _, _ := root.Find([]string{name}); c != root { // The tests of this package have no server commands.
			fmt.Fprintf(&b, "  %-9s %s\n", name, c.Short)
		}
	}
	b.WriteString(`
For the flags of a command, run "minikafka COMMAND --help".
For clusters, access, backups and deployment, run "minikafka help --all".
`)
	return b.String()
}

// OmitBoolValuesFromHelp makes the help of root and its subcommands show --follow instead of --follow[=true|false].
func OmitBoolValuesFromHelp(root *cobra.Command) {
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() == "bool" {
				f.Value = struct{ pflag.Value }{f.Value} // This hides the method by which pflag adds the values.
			}
		})
		help(cmd, args)
	})
}
