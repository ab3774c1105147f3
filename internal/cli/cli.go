// Package cli implements the minikafka client commands, such as topic, produce, consume and group
// (see docs/reference/cli.md). They use only the Kafka protocol and work with any broker. Client
// configuration is shared with package kafkatools, and administrative operations are in package
// admin.
package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"minikafka/internal/admin"
)

// The reference page is generated in cmd/minikafka, which assembles the complete command tree.
//go:generate go test -count=1 -vet=off -run AreCurrent ../../cmd/minikafka -update

// AddCommands adds the client commands to root. Commands that root already has are grouped as
// server commands in the help.
func AddCommands(root *cobra.Command) {
	root.AddGroup(&cobra.Group{ID: "use", Title: "Client commands:"}, &cobra.Group{
		ID:    "run",
		Title: "Server commands:",
	})
	for _, c := range root.Commands() {
		c.GroupID = "run"
	}
	for _, c := range []*cobra.Command{
		topicCommand(), produceCommand(), consumeCommand(), groupCommand(), clusterCommand(), brokerCommand(),
		configCommand(), schemaCommand(),
		userCommand(), aclCommand(), quotaCommand(), transactionCommand(), logLevelCommand(), profileCommand(),
		exportCommand(), diffCommand(), applyCommand(), lockCommand(), mirrorCommand(), doctorCommand(),
		backupCommand(), perfCommand(),
	} {
		c.GroupID = "use"
		root.AddCommand(c)
	}
	root.Args = rejectUnknownSubcommand
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		// The flag may be valid for a subcommand whose name was misspelled.
		if cmd.HasSubCommands() {
			if commandErr := rejectUnknownSubcommand(cmd, cmd.Flags().Args()); commandErr != nil {
				return commandErr
			}
		}
		return usageError("%w; see %s --help", err, cmd.CommandPath())
	})
}

// Environment variables and the default address, used when the connection flags are not set.
const (
	brokersEnvVar       = "MINIKAFKA_BROKERS"
	commandConfigEnvVar = "MINIKAFKA_COMMAND_CONFIG"
	defaultBroker       = "127.0.0.1:9092"
)

// commonFlags holds the connection flags shared by the client commands.
type commonFlags struct {
	brokers, config, profile string
	registry                 string   // Value of --schema-registry.
	properties               []string // Values of -X.
}

func (o *commonFlags) register(f *pflag.FlagSet) {
	f.SetNormalizeFunc(resolveFlagAlias)
	f.StringVarP(&o.brokers, "bootstrap-server", "b", "",
		"comma-separated host:port list of bootstrap brokers; env "+brokersEnvVar+" (default \""+defaultBroker+"\")")
	f.StringVar(&o.config, "command-config", "",
		"client properties file with TLS and SASL configs, as for Kafka's tools; env "+commandConfigEnvVar)
	f.StringVar(&o.profile, "profile", "", "saved connection settings (see minikafka profile); env "+profileEnvVar)
	f.StringArrayVarP(&o.properties, "command-property", "X", nil,
		"client property as name=value, such as security.protocol=SSL (repeatable)")
}

// resolveFlagAlias maps alternative flag names to the names that Apache Kafka's tools use.
func resolveFlagAlias(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	switch name {
	case "brokers":
		return "bootstrap-server"
	case "replicas":
		return "replication-factor"
	}
	return pflag.NormalizedName(name)
}

// adminCommand is like withOutputFlag, but also limits the command to requestTimeout.
func adminCommand(cmd *cobra.Command, run func(*session, []string) error) *cobra.Command {
	return withOutputFlag(cmd, func(s *session, args []string) error {
		return s.withTimeout(requestTimeout, func() error { return run(s, args) })
	})
}

// withOutputFlag adds the --output flag to cmd and makes it call run with a connected session.
func withOutputFlag(cmd *cobra.Command, run func(*session, []string) error) *cobra.Command {
	output := addOutputFlag(cmd)
	return withSession(cmd, new(commonFlags), func(s *session, args []string) error {
		if err := checkOutputFormat(*output); err != nil {
			return err
		}
		s.output = *output
		return s.reportGaps(run(s, args))
	})
}

func addOutputFlag(cmd *cobra.Command) *string {
	return cmd.Flags().StringP("output", "o", "table", "output format: table, json or yaml")
}

func checkOutputFormat(format string) error {
	if !slices.Contains([]string{"table", "json", "yaml"}, format) {
		return usageError("invalid --output %s: must be table, json or yaml", format)
	}
	return nil
}

// withSession adds the connection flags to cmd and makes it call run with a connected session.
func withSession(cmd *cobra.Command, o *commonFlags, run func(*session, []string) error) *cobra.Command {
	o.register(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s, err := o.openSession(cmd)
		if err != nil {
			return err
		}
		defer s.close()
		return s.annotateError(admin.WithoutShardDetails(cmp.Or(run(s, args), s.out.Flush())))
	}
	return cmd
}

// parentCommand returns a command that only groups subcommands.
func parentCommand(name, short string, commands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   name,
		Short: short,
		Args:  rejectUnknownSubcommand,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(commands...)
	return cmd
}

// rejectUnknownSubcommand is the argument validator of a parent command. It rejects any argument
// and suggests similar subcommand names.
func rejectUnknownSubcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	cmd.SuggestionsMinimumDistance = maxSuggestionDistance
	if suggestions := cmd.SuggestionsFor(args[0]); len(suggestions) > 0 {
		return usageError("%s: unknown command %q; did you mean %s?", cmd.CommandPath(), args[0],
			strings.Join(suggestions, " or "))
	}
	return usageError("%s: unknown command %q; see %[1]s --help", cmd.CommandPath(), args[0])
}

// maxSuggestionDistance is the largest edit distance at which a name is suggested.
const maxSuggestionDistance = 2

// suggestNames returns the names that are similar to name. It wraps them in commands to reuse
// Cobra's suggestion logic.
func suggestNames(name string, names []string) []string {
	all := &cobra.Command{SuggestionsMinimumDistance: maxSuggestionDistance}
	for _, n := range names {
		all.AddCommand(&cobra.Command{Use: n, Run: func(*cobra.Command, []string) {}})
	}
	return all.SuggestionsFor(name)
}

// requireArgs returns a validator for minArgs to maxArgs positional arguments. A maxArgs of -1
// means no limit.
func requireArgs(argName string, minArgs, maxArgs int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		example, _, _ := strings.Cut(strings.TrimSpace(cmd.Example), "\n")
		switch {
		case len(args) < minArgs:
			return usageError("%s: missing %s. Example: %s", cmd.CommandPath(), argName, example)
		case maxArgs == 0 && len(args) > 0:
			return usageError("%s: unexpected argument %q. Example: %s", cmd.CommandPath(), args[0], example)
		case maxArgs > 0 && len(args) > maxArgs:
			return usageError("%s takes one %s: unexpected argument %q. Example: %s", cmd.CommandPath(), argName,
				args[maxArgs], example)
		}
		return nil
	}
}

// withCompletion adds shell completion of cmd's arguments, using names fetched from the cluster.
func withCompletion(cmd *cobra.Command, names func(*session) []string) *cobra.Command {
	cmd.ValidArgsFunction = func(
		cmd *cobra.Command, args []string, _ string,
	) (list []string, _ cobra.ShellCompDirective) {
		o := commonFlags{
			brokers: cmd.Flag("bootstrap-server").Value.String(),
			config:  cmd.Flag("command-config").Value.String(),
			profile: cmd.Flag("profile").Value.String(),
		}
		o.properties, _ = cmd.Flags().GetStringArray("command-property")
		s, err := o.openSession(cmd)
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		defer s.close()
		_ = s.withTimeout(requestTimeout, func() error { list = names(s); return nil })
		return slices.DeleteFunc(list, func(name string) bool {
			return slices.Contains(args, name)
		}), cobra.ShellCompDirectiveNoFileComp
	}
	return cmd
}

func (s *session) topicNames() (names []string) {
	m, _ := s.Metadata(s.ctx) // On error, no names are suggested.
	for _, t := range m.Topics.Sorted() {
		if !t.IsInternal && !s.IsInternalTopic(s.ctx, t.Topic) {
			names = append(names, t.Topic)
		}
	}
	return names
}

func (s *session) groupNames() []string {
	groups, _ := s.ListGroups(s.ctx)
	return groups.Groups()
}

// pluralize formats a count and a noun, such as "1 topic" or "2 topics".
func pluralize[N int | int16 | int32 | int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
