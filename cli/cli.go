// Package cli implements the minikafka client commands, such as topic, produce, consume and group
// (see docs/reference/cli.md). Except for inject, they use only the Kafka protocol and work with any
// broker. Client configuration is shared with package kafkatools, and administrative operations are in
// package admin.
package cli

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/units"
)

// The reference page is generated in cmd/minikafka, which assembles the complete command tree.
//go:generate go test -count=1 -vet=off -run AreCurrent ../cmd/minikafka -update

// verbAliases maps the name of a subcommand to the other usual spellings of its action.
//
//nolint:gochecknoglobals // Read-only table.
var verbAliases = map[string][]string{
	"list":     {"ls"},
	"show":     {"describe", "get"},
	"info":     {"show", "describe"},
	"status":   {"show", "describe"},
	"create":   {"add"},
	"register": {"create", "add"},
	"alter":    {"update", "edit"},
	"delete":   {"rm", "remove"},
	"unset":    {"delete", "rm", "remove"},
}

// AddCommands adds the client commands to root, and applies the conventions to all of its commands.
func AddCommands(root *cobra.Command) {
	root.AddCommand(topicCommand(), produceCommand(), consumeCommand(), groupCommand(), clusterCommand(),
		brokerCommand(), configCommand(), schemaCommand(), userCommand(), aclCommand(), quotaCommand(),
		transactionCommand(), logLevelCommand(), profileCommand(), exportCommand(), diffCommand(), applyCommand(),
		lockCommand(), mirrorCommand(), doctorCommand(), backupCommand(), perfCommand(), traceCommand(),
		injectCommand(), consoleCommand(), copyCommand(), redriveCommand(), stopCommand(), envCommand())
	applyConventions(root)
	addHelp(root)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		// The flag may be valid for a subcommand whose name was misspelled.
		return cmp.Or(rejectUnknownSubcommand(cmd, cmd.Flags().Args()),
			usageError("%w; see %s --help", err, cmd.CommandPath()))
	})
}

// applyConventions adds aliases, argument validators and the duration syntax to cmd and its subcommands.
func applyConventions(cmd *cobra.Command) {
	if isParentCommand(cmd) {
		cmd.Args = rejectUnknownSubcommand
	} else if cmd.Args == nil && !cmd.DisableFlagParsing {
		cmd.Args = checkArgsAgainstUse
	}
	cmd.Aliases = append(cmd.Aliases, verbAliases[cmd.Name()]...)
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "duration" {
			f.Value = durationFlag{f.Value}
			if f.DefValue == "0s" {
				f.DefValue = "0" // The help omits only this zero value of a custom type.
			}
		}
	})
	for _, c := range cmd.Commands() {
		applyConventions(c)
	}
}

// durationFlag makes a duration flag of pflag accept the syntax of units.ParseDuration.
type durationFlag struct{ pflag.Value }

func (f durationFlag) Set(text string) error {
	d, err := units.ParseDuration(text)
	if err != nil {
		return err
	}
	return f.Value.Set(d.String())
}

// Execute runs the command of root that args select. If args follow the habits of another tool, its
// usage error names the equivalent command, or its help if that command would reject a flag.
func Execute(root *cobra.Command, args []string) error {
	root.SetArgs(args)
	cmd, err := root.ExecuteC()
	if err == nil { // Cobra does not validate the arguments when it prints help.
		rest := cmd.Flags().Args()
		if cmd.Name() == "help" {
			cmd, rest, _ = root.Find(rest) // It fails only for a root without Args.
		}
		err = rejectUnknownSubcommand(cmd, rest)
	}
	err = quoteArguments(err, cmd.Flags().Args())
	if ExitCode(err) != exitUsage {
		return err
	}
	equivalent := translateHabits(args)
	if equivalent == "" {
		return err
	}
	cmd, flags, _ := root.Find(regexp.MustCompile(`(?:\\'|'[^']*'|\S)+`).FindAllString(equivalent, -1)) // Shell words.
	checkValue := func(f *pflag.Flag, value string) error {
		if f.Name == "command-property" {
			return setProperty(map[string]string{}, strings.Trim(value, "'"))
		}
		return nil // The value may be a placeholder.
	}
	if cmd.Flags().ParseAll(flags, checkValue) != nil {
		return fmt.Errorf("%w\nFor the options of the closest command, see %s --help", err, cmd.CommandPath())
	}
	return fmt.Errorf("%w\nThe equivalent command is: minikafka %s", err, equivalent)
}

// quoteArguments formats the arguments that have invisible characters as names, where err repeats them. A script
// may pass on a name that a client chose.
func quoteArguments(err error, args []string) error {
	for _, arg := range args {
		// An argument that is only white space would also match the layout of the message.
		isPrintable := humanize.Line(arg) == arg || strings.TrimSpace(arg) == ""
		if err != nil && !isPrintable {
			err = admin.Errorf(err, "%s", strings.ReplaceAll(err.Error(), arg, humanize.Name(arg)))
		}
	}
	return err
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
	onlyReads                bool     // The session only reads, even if its command writes.
	ignoresEnvironment       bool     // The environment describes another cluster.
	namesNoBroker            bool     // No flag, variable or file names a broker. Set by clientConfig.
}

func (o *commonFlags) register(f *pflag.FlagSet) {
	f.SetNormalizeFunc(resolveFlagAlias)
	f.StringVarP(&o.brokers, "bootstrap-server", "b", "",
		"comma-separated host:port list of bootstrap brokers; env "+brokersEnvVar+
			" (default: this directory's broker, else "+defaultBroker+")")
	f.StringVar(&o.config, "command-config", "",
		"client properties file with TLS and SASL configs, as for Kafka's tools; env "+commandConfigEnvVar)
	f.StringVar(&o.profile, "profile", "", "saved connection settings (see minikafka profile); env "+profileEnvVar)
	f.VarP((*repeatedFlag)(&o.properties), "command-property", "X",
		"client property as name=value, such as security.protocol=SSL (repeatable)")
}

// repeatedFlag is pflag's string array without a default. pflag would allocate 4 KiB to format that
// default, for each of more than 100 commands at every start.
type repeatedFlag []string

func (*repeatedFlag) Type() string     { return "stringArray" }
func (r *repeatedFlag) String() string { return strings.Join(*r, ",") }

func (r *repeatedFlag) Set(value string) error {
	*r = append(*r, value)
	return nil
}

// resolveFlagAlias maps alternative flag names to the names that Apache Kafka's tools use.
func resolveFlagAlias(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	switch name {
	case "brokers", "broker-list", "bootstrap-servers":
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
	return withSession(cmd, func(s *session, args []string) error {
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

// withDryRun adds --dry-run to cmd. The session passes its value to admin.Cluster.DryRun.
func withDryRun(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Bool("dry-run", false, "check the change and show its effect without making it")
	return cmd
}

func checkOutputFormat(format string) error {
	if !slices.Contains([]string{"table", "json", "yaml"}, format) {
		return usageError("invalid --output %s: must be table, json or yaml", format)
	}
	return nil
}

// withSession adds the connection flags to cmd and makes it call run with a connected session.
func withSession(cmd *cobra.Command, run func(*session, []string) error) *cobra.Command {
	o := new(commonFlags)
	o.register(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s, err := o.openSession(cmd)
		if err != nil {
			return err
		}
		defer s.close()
		if s.profile != "" && !isReadOnly(cmd) {
			s.printAsyncNotice("using profile %s (%s)", s.profile, s.servers)
		}
		if err = cmp.Or(run(s, args), s.out.Flush()); s.connectErr != nil {
			return s.connectErr
		}
		err = s.annotateError(admin.WithoutShardDetails(err))
		if ExitCode(err) == exitUnavailable {
			return s.nameProfile(err)
		}
		return err
	}
	return cmd
}

// WithClient is like withSession for a command of another package.
func WithClient(cmd *cobra.Command, run func(*kgo.Client, properties.Properties) error) *cobra.Command {
	return withSession(cmd, func(s *session, _ []string) error { return run(s.client, s.props) })
}

// isReadOnly reports whether cmd is known to change nothing in the cluster.
func isReadOnly(cmd *cobra.Command) bool {
	switch cmd.Name() {
	case "check", "check-restart", "diff", "doctor", "export", "find-hanging", "health", "info", "list", "losses",
		"plan", "quorum", "show", "status", "trace", "verify", "wait":
		return true
	case "consume": // A group's member commits offsets or acknowledges records.
		if cmd.HasParent() && cmd.Parent().Name() == "perf" { // Without a topic, it fills a temporary one.
			return cmd.Flags().NArg() > 0
		}
		return !cmd.Flags().Changed("group") && !cmd.Flags().Changed("share-group")
	case "console":
		return !cmd.Flags().Changed(allowWritesFlag)
	case "create":
		return cmd.HasParent() && cmd.Parent().Name() == "backup"
	case "config", "mode": // The subcommands of schema show the settings unless a flag changes one.
		return !slices.ContainsFunc([]string{
			"set", "unset", "alias", "compatibility", "compatibility-group", "normalize", "validate-new-schemas",
		}, cmd.Flags().Changed)
	}
	return false
}

// isDryRun reports whether cmd only shows a change. It may ask the brokers to validate that change.
func isDryRun(cmd *cobra.Command) bool {
	dryRun, _ := cmd.Flags().GetBool("dry-run") // They are zero for a command without the flag.
	planFile, _ := cmd.Flags().GetString("plan")
	return dryRun || planFile != "" || cmd.Name() == "diff"
}

// parentCommand returns a command that only groups subcommands.
func parentCommand(name, short string, commands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   name,
		Short: short,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(commands...)
	return cmd
}

// isParentCommand reports whether the first argument of cmd can only be a subcommand.
func isParentCommand(cmd *cobra.Command) bool { return cmd.HasSubCommands() && len(cmd.ValidArgs) == 0 }

// rejectUnknownSubcommand is the argument validator of a parent command. It rejects any argument
// and suggests similar subcommand names.
func rejectUnknownSubcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 || !isParentCommand(cmd) {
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

// suggestNames returns the three closest of the names that are similar to typed or start with it.
func suggestNames(typed string, names []string) []string {
	const maxSuggestions = 3
	typed = strings.ToLower(typed)
	distance := func(name string) int { return humanize.EditDistance(typed, strings.ToLower(name)) }
	similar := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return !strings.HasPrefix(strings.ToLower(name), typed) && distance(name) > maxSuggestionDistance
	})
	slices.SortStableFunc(similar, func(a, b string) int { return distance(a) - distance(b) })
	return similar[:min(len(similar), maxSuggestions)]
}

// checkArgsAgainstUse validates the number of positional arguments against the placeholders that precede the
// flags and parentheses in cmd.Use. A placeholder in brackets is optional, and … allows more arguments.
func checkArgsAgainstUse(cmd *cobra.Command, args []string) error {
	example, _, _ := strings.Cut(cmd.Example, "\n")
	positional, _, _ := strings.Cut(strings.ReplaceAll(cmd.Use, " (", " -"), " -")
	placeholders := strings.Fields(positional)[1:]
	switch given, listed := len(args), len(placeholders); {
	case given < listed && !strings.HasSuffix(placeholders[given], "]"):
		missing := strings.ToLower(strings.Trim(placeholders[given], "…"))
		return usageError("%s: missing %s. Example: %s", cmd.CommandPath(), missing, example)
	case given > listed && !strings.Contains(cmd.Use, "…"):
		return usageError("%s: unexpected argument %q. Example: %s", cmd.CommandPath(), args[listed], example)
	}
	return nil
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
		o.onlyReads = true
		o.properties = *cmd.Flag("command-property").Value.(*repeatedFlag)
		s, err := o.openSession(cmd)
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		defer s.close()
		_ = s.withTimeout(requestTimeout, func() error { list = names(s); return nil })
		return slices.DeleteFunc(list, func(name string) bool {
			// A shell would take a line break for another name, and may expand what it inserts.
			return slices.Contains(args, name) || !humanize.IsSafeArg(name)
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
