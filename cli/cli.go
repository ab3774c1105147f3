// Package cli has the program's own commands for people who use a cluster: topic, produce, consume, group (docs/reference/cli.md). They are
// Kafka clients like Apache Kafka's tools in package tools, which they have their connection from, and work with any broker.
//
// Next: [minikafka/web], whose view of the cluster they print.
package cli

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Add gives the program these commands, beside those that run a broker.
func Add(program *cobra.Command) {
	program.AddGroup(&cobra.Group{ID: "use", Title: "Use a cluster:"}, &cobra.Group{ID: "run", Title: "Run one:"})
	for _, c := range program.Commands() {
		c.GroupID = "run"
	}
	for _, c := range []*cobra.Command{topicCommand(), produceCommand(), consumeCommand(), groupCommand(), clusterCommand(), configCommand(),
		userCommand(), aclCommand(), doctorCommand(), perfCommand()} {
		c.GroupID = "use"
		program.AddCommand(c)
	}
	program.Args = known
	program.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if cmd.HasSubCommands() { // the flag may be right, and belong to a command whose name is wrong
			if wrong := known(cmd, cmd.Flags().Args()); wrong != nil {
				return wrong
			}
		}
		return misuse("%w: %s --help lists the flags", err, cmd.CommandPath())
	})
}

// Where options are when no flag has them.
const (
	brokersVariable = "MINIKAFKA_BROKERS"
	configVariable  = "MINIKAFKA_COMMAND_CONFIG"
	defaultBroker   = "127.0.0.1:9092"
)

// options are the flags of all commands.
type options struct{ brokers, config, output string }

func (o *options) register(f *pflag.FlagSet) {
	f.StringVarP(&o.brokers, "brokers", "b", os.Getenv(brokersVariable),
		"host:port[,host:port…] of some brokers; also "+brokersVariable+" (default \""+defaultBroker+"\")")
	f.StringVar(&o.config, "command-config", os.Getenv(configVariable),
		"a file with a client's properties, as Kafka's tools take it: TLS, user, password; also "+configVariable)
	for _, name := range []string{"brokers", "command-config"} {
		f.Lookup(name).DefValue = ""
	}
}

// asks makes a command that prints what it has learnt, or done, and waits no longer than answerTime.
func asks(cmd *cobra.Command, run func(*session, []string) error) *cobra.Command {
	return shows(cmd, func(s *session, args []string) error {
		return s.within(answerTime, func() error { return run(s, args) })
	})
}

// shows makes a command that prints something as a table, or as data for programs.
func shows(cmd *cobra.Command, run func(*session, []string) error) *cobra.Command {
	o := new(options)
	cmd.Flags().StringVarP(&o.output, "output", "o", "table", "table, json or yaml")
	return connects(cmd, o, func(s *session, args []string) error {
		if !slices.Contains([]string{"table", "json", "yaml"}, o.output) {
			return misuse("--output %s: it has to be table, json or yaml", o.output)
		}
		return run(s, args)
	})
}

// connects makes a command that has a connection while it runs.
func connects(cmd *cobra.Command, o *options, run func(*session, []string) error) *cobra.Command {
	o.register(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s, err := o.open(cmd)
		if err != nil {
			return err
		}
		defer s.close()
		return s.explain(cmp.Or(run(s, args), s.out.Flush()))
	}
	return cmd
}

// family is a command whose next word says what to do.
func family(name, about string, commands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: about, Args: known, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(commands...)
	return cmd
}

// known are the arguments of a command that has none but its commands: another word is refused, with the one that may be meant.
func known(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	cmd.SuggestionsMinimumDistance = typos
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		return misuse("%s has no command %q: do you mean %s?", cmd.CommandPath(), args[0], strings.Join(near, " or "))
	}
	return misuse("%s has no command %q: %[1]s --help lists them", cmd.CommandPath(), args[0])
}

// typos is how many letters may be wrong in a name for it to be proposed.
const typos = 2

// near are the names that may be meant by a wrong one. Cobra knows how to find a command in this way, so they become commands.
func near(name string, names []string) []string {
	all := &cobra.Command{SuggestionsMinimumDistance: typos}
	for _, n := range names {
		all.AddCommand(&cobra.Command{Use: n, Run: func(*cobra.Command, []string) {}})
	}
	return all.SuggestionsFor(name)
}

// named wants so many names of something; most -1: any number.
func named(what string, least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		example, _, _ := strings.Cut(strings.TrimSpace(cmd.Example), "\n")
		switch {
		case len(args) < least:
			return misuse("%s: which %s? For example: %s", cmd.CommandPath(), what, example)
		case most == 0 && len(args) > 0:
			return misuse("%s takes no argument, and %q is one. For example: %s", cmd.CommandPath(), args[0], example)
		case most > 0 && len(args) > most:
			return misuse("%s takes one %s, and %q is too much. For example: %s", cmd.CommandPath(), what, args[most], example)
		}
		return nil
	}
}

// completes has the shell propose names that the cluster has.
func completes(cmd *cobra.Command, names func(*session) []string) *cobra.Command {
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) (list []string, _ cobra.ShellCompDirective) {
		o := options{brokers: cmd.Flag("brokers").Value.String(), config: cmd.Flag("command-config").Value.String()}
		s, err := o.open(cmd)
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		defer s.close()
		_ = s.within(answerTime, func() error { list = names(s); return nil })
		return slices.DeleteFunc(list, func(name string) bool { return slices.Contains(args, name) }), cobra.ShellCompDirectiveNoFileComp
	}
	return cmd
}

func (s *session) topicNames() (names []string) {
	m, _ := s.Metadata(s.ctx) // an error: no proposal
	for _, t := range m.Topics.Sorted() {
		if !t.IsInternal {
			names = append(names, t.Topic)
		}
	}
	return names
}

func (s *session) groupNames() []string {
	groups, _ := s.ListGroups(s.ctx)
	return groups.Groups()
}

// plural is a number of things.
func plural[N int | int16 | int32 | int64](n N, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}
