package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"minikafka/admin"
	"minikafka/admin/mirror"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/units"
	"minikafka/internal/spec/mirrorspec"
)

// defaultMirrorWait bounds a mirror command unless --wait is set.
const defaultMirrorWait = 5 * time.Minute

func mirrorCommand() *cobra.Command {
	cmd := parentCommand("mirror", "Mirror another cluster's topics, and fail over to them",
		mirrorCreateCommand(), mirrorAlterCommand(), mirrorListCommand(), mirrorShowCommand(),
		mirrorToggleCommand("pause", "Suspend copying; the topics stay read-only",
			"Paused %s of mirror %s. Its RPO grows until you resume it.\n", (*mirror.Admin).Pause),
		mirrorToggleCommand("resume", "Continue copying after a pause",
			"Resumed %s of mirror %s.\n", (*mirror.Admin).Resume),
		mirrorDeleteCommand(), mirrorVerifyCommand(), promoteCommand(), failoverCommand(), failbackCommand(),
		resyncCommand(),
		unfreezeCommand())
	cmd.Long = "A mirror keeps read-only copies of another cluster's topics, with the same offsets, and copies its\n" +
		"group offsets. --bootstrap-server is the cluster that holds the copies. An interrupted command\n" +
		"continues when you run it again."
	return cmd
}

// withMirrorAdmin makes cmd call run with a mirror.Admin that reports progress on standard error.
// The command is limited by its --wait flag, if it has one.
func withMirrorAdmin(cmd *cobra.Command, run func(*session, *mirror.Admin, []string) error) *cobra.Command {
	return withOutputFlag(cmd, func(s *session, args []string) error {
		wait, err := cmd.Flags().GetDuration("wait")
		if err != nil {
			wait = time.Minute
		} else if wait <= 0 {
			return usageError("invalid --wait %v: must be positive", wait)
		}
		a, err := mirror.NewAdmin(s.client)
		if err != nil {
			return err
		}
		defer a.Close()
		a.Progress = func(message string) { _, _ = fmt.Fprintln(s.stderr, humanize.Line(message)) }
		// An interrupted promotion unfreezes its source. A second signal ends the process.
		interruptible, stop := s.interruptible()
		defer stop()
		var hasExpired bool
		attempt := func() error {
			ctx, cancel := context.WithTimeout(interruptible, wait)
			defer cancel()
			parent := s.ctx
			s.ctx = ctx
			err := run(s, a, args)
			s.ctx, hasExpired = parent, errors.Is(ctx.Err(), context.DeadlineExceeded)
			return err
		}
		a.Consent = s.consent()
		err = attempt()
		if refused, ok := errors.AsType[*admin.RefusedError](err); ok {
			if err := s.confirm(refused.Effects); err != nil {
				return withCopyACLsRemedy(err)
			}
			a.Consent = admin.Consent{DataLoss: true, WiderAccess: true} // No command has both kinds.
			err = attempt()
		}
		if err != nil && interruptible.Err() != nil {
			return exitErrorf(exitFailure, "interrupted: %w\nAny steps above are done; run the same command again to "+
				"complete the rest", err)
		}
		waitExpired := hasExpired && cmd.Flags().Lookup("wait") != nil
		timedOut := waitExpired || errors.Is(err, mirror.ErrWaitExpired)
		if err != nil && !errors.As(err, new(*exitError)) && timedOut {
			return &exitError{exitMismatch, err}
		}
		return withExitCode(err, admin.ErrInvalidArgument, admin.ErrUnavailable, admin.ErrRejected)
	})
}

// withCopyACLsRemedy adds the alternative to accepting wider access, if err refuses that.
func withCopyACLsRemedy(err error) error {
	if refused, ok := errors.AsType[*admin.RefusedError](err); !ok || refused.Effects[0].Kind != admin.WiderAccess {
		return err
	}
	return fmt.Errorf("%w\nTo protect the copies, enable this cluster's authorizer, and create their ACLs or add --acls", err)
}

// mirrorNameCommand returns a command whose only argument is the name of an existing mirror.
func mirrorNameCommand(name, short, example string) *cobra.Command {
	return withCompletion(&cobra.Command{
		Use:     name + " NAME",
		Short:   short,
		Example: example,
	}, (*session).mirrorNames)
}

func (s *session) mirrorNames() []string {
	names, _ := mirror.Names(s.ctx, s.client) // On error, no names are suggested.
	return names
}

func addSourceConfigFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("source-config", "",
		"client properties file with the TLS and SASL configs for the source")
}

func addTopicsFlag(cmd *cobra.Command) *[]string {
	return cmd.Flags().StringSlice("topic", nil, "local name of a topic of the mirror (repeatable; default all)")
}

// readMirrorSecret converts a client properties file, or returns nil if file is empty.
func readMirrorSecret(flag, file string) (*mirrorspec.Secret, error) {
	if file == "" {
		return nil, nil
	}
	props, err := readClientFile(file)
	if err == nil {
		preferUsername(props)
		err = props.ResolveReferences()
	}
	var secret *mirrorspec.Secret
	if err == nil {
		secret, err = props.MirrorSecret()
	}
	if err != nil {
		return nil, usageError("invalid --%s %s: %v", flag, file, err)
	}
	return secret, nil
}

func parseFromFlag(from string) ([]string, error) {
	if from == "" {
		return nil, usageError("--from is required: the host:port of a broker in the source cluster")
	}
	servers, err := properties.ParseBootstrapServers(withDefaultPort(from))
	if err != nil {
		return nil, usageError("invalid --from %s: must be host:port[,host:port…]", from)
	}
	return servers, nil
}

// definitionFlags holds the flags that create and alter share.
type definitionFlags struct {
	flags                               *pflag.FlagSet
	from, topics, exclude, groups, rate string
	acls                                bool
	maxRPO, deleteDelay                 time.Duration
	sourceConfig                        *string
}

func addDefinitionFlags(cmd *cobra.Command) *definitionFlags {
	f := withDryRun(withGuard(cmd, admin.WiderAccess)).Flags()
	o := &definitionFlags{flags: f, sourceConfig: addSourceConfigFlag(cmd)}
	f.StringVar(&o.from, "from", "", "comma-separated host:port list of brokers in the source cluster")
	f.StringVar(&o.topics, "topics", "",
		"regular expression for the whole names of the source topics (default all except __*)")
	f.StringVar(&o.exclude, "exclude", "", "regular expression for the source topics to skip")
	f.StringVar(&o.groups, "groups", "",
		"regular expression for the groups whose offsets are copied (default all, or none with a prefix)")
	f.BoolVar(&o.acls, "acls", false, "copy the ACLs of topics, groups and transactional IDs")
	f.StringVar(&o.rate, "rate", "", "maximum bytes per second that each broker copies, such as 50MB; 0 is unlimited")
	f.DurationVar(&o.maxRPO, "max-rpo", mirror.DefaultMaxRPO, "RPO above which the cluster's health is degraded")
	f.DurationVar(&o.deleteDelay, "delete-delay", 0,
		"time for which the copies keep the records that the source has deleted, such as 6h")
	return o
}

// parse returns a function that applies the flags that are set, and the credentials, if any.
func (o *definitionFlags) parse() (apply func(*mirrorspec.Mirror), secret *mirrorspec.Secret, err error) {
	var servers []string
	if o.flags.Changed("from") {
		servers, err = parseFromFlag(o.from)
		if err != nil {
			return nil, nil, err
		}
	}
	rate, err := units.ParseRate(o.rate)
	if o.flags.Changed("rate") && err != nil {
		return nil, nil, usageError("invalid --rate %s: must be bytes per second, such as 50MB", o.rate)
	}
	if o.maxRPO < time.Second {
		return nil, nil, usageError("invalid --max-rpo %v: must be at least 1s", o.maxRPO)
	}
	if o.deleteDelay < 0 {
		return nil, nil, usageError("invalid --delete-delay %v: must not be negative", o.deleteDelay)
	}
	secret, err = readMirrorSecret("source-config", *o.sourceConfig)
	return func(m *mirrorspec.Mirror) {
		for name, set := range map[string]func(){
			"from":         func() { m.BootstrapServers = servers },
			"topics":       func() { m.Topics = o.topics },
			"exclude":      func() { m.Exclude = o.exclude },
			"groups":       func() { m.Groups = o.groups },
			"acls":         func() { m.ACLs = o.acls },
			"rate":         func() { m.RateBytesPerSecond = rate },
			"max-rpo":      func() { m.MaxRPOMs = o.maxRPO.Milliseconds() },
			"delete-delay": func() { m.DeleteDelayMs = o.deleteDelay.Milliseconds() },
		} {
			if o.flags.Changed(name) {
				set()
			}
		}
	}, secret, err
}

func mirrorCreateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Start mirroring the topics and group offsets of another cluster",
		Example: "minikafka mirror create dr --from east:9092\n" +
			"minikafka mirror create east --from east:9093 --source-config east.properties --prefix east.",
	}
	o := addDefinitionFlags(cmd)
	prefix := cmd.Flags().String("prefix", "", "prefix for the names of the copies, such as \"east.\"")
	allowSchemaMismatch := cmd.Flags().Bool("allow-schema-mismatch", false,
		"mirror without _schemas although this cluster's registry has other schemas")
	return withMirrorAdmin(cmd, func(s *session, a *mirror.Admin, args []string) error {
		a.AllowSchemaMismatch = *allowSchemaMismatch
		if _, err := parseFromFlag(o.from); err != nil {
			return err
		}
		apply, secret, err := o.parse()
		if err != nil {
			return err
		}
		def := mirrorspec.Mirror{Prefix: *prefix}
		apply(&def)
		result, err := a.Create(s.ctx, args[0], def, secret, s.DryRun)
		if err != nil {
			return err
		}
		return s.printDefineResult(
			result, "Created mirror %s of cluster %s. Follow its progress with: minikafka mirror show %[1]s\n",
		)
	})
}

func mirrorAlterCommand() *cobra.Command {
	cmd := mirrorNameCommand("alter", "Change a mirror's address, credentials, selection or rate limit",
		"minikafka mirror alter dr --rate 50MB\nminikafka mirror alter dr --source-config new-password.properties")
	o := addDefinitionFlags(cmd)
	return withMirrorAdmin(cmd, func(s *session, a *mirror.Admin, args []string) error {
		changed := false
		for _, name := range []string{
			"from", "source-config", "topics", "exclude", "groups", "acls", "rate", "max-rpo", "delete-delay",
		} {
			changed = changed || cmd.Flags().Changed(name)
		}
		if !changed {
			return usageError("%s: nothing to change; see %[1]s --help", cmd.CommandPath())
		}
		apply, secret, err := o.parse()
		if err != nil {
			return err
		}
		result, err := a.Alter(s.ctx, args[0], apply, secret, s.DryRun)
		if err != nil {
			return err
		}
		return s.printDefineResult(result, "Changed mirror %s of cluster %s.\n")
	})
}

func mirrorListCommand() *cobra.Command {
	return withMirrorAdmin(&cobra.Command{
		Use:     "list",
		Short:   "List mirrors with their RPO and lag",
		Example: "minikafka mirror list",
	}, func(s *session, a *mirror.Admin, _ []string) error {
		list, err := a.List(s.ctx)
		if err != nil {
			return err
		}
		frozen, err := a.FrozenTopics(s.ctx)
		if err != nil {
			return err
		}
		if len(frozen) > 0 {
			a.Progress("Warning: these topics are frozen for a switch-over and reject records; see minikafka mirror unfreeze --help: " +
				strings.Join(frozen, ", "))
		}
		return cmp.Or(s.printResult(list, func() { s.printMirrors(list) }), s.requireEveryBroker())
	})
}

func mirrorShowCommand() *cobra.Command {
	cmd := mirrorNameCommand("show", "Show a mirror's RPO, lag, progress and errors",
		"minikafka mirror show dr\nminikafka mirror show dr --max-rpo 30s")
	maxRPO := cmd.Flags().Duration("max-rpo", 0,
		"exit with status 5 if the RPO is higher or unknown, or a topic is in its initial copy")
	partitions := cmd.Flags().Bool("partitions", false, "list every partition")
	return withMirrorAdmin(cmd, func(s *session, a *mirror.Admin, args []string) error {
		d, err := a.Describe(s.ctx, args[0])
		if err != nil {
			return err
		}
		if err := s.printResult(d, func() { s.printMirror(d, *partitions) }); err != nil {
			return err
		}
		if err := d.CheckRPO(*maxRPO); err != nil && cmd.Flags().Changed("max-rpo") {
			return &exitError{exitMismatch, err}
		}
		return s.requireEveryBroker()
	})
}

// mirrorToggleCommand returns pause or resume. message is formatted with the topic count and the mirror's name.
func mirrorToggleCommand(
	name, short, message string,
	action func(*mirror.Admin, context.Context, string, []string) (*mirror.ChangeResult, error),
) *cobra.Command {
	cmd := mirrorNameCommand(name, short, "minikafka mirror "+name+" dr")
	topics := addTopicsFlag(cmd)
	return withMirrorAdmin(cmd, func(s *session, a *mirror.Admin, args []string) error {
		result, err := action(a, s.ctx, args[0], *topics)
		if err != nil {
			return err
		}
		return s.printChange(result, fmt.Sprintf(message, humanize.Count(len(result.Topics), "topic"), result.Name))
	})
}

func mirrorDeleteCommand() *cobra.Command {
	cmd := mirrorNameCommand("delete", "Delete a mirror whose topics are stopped; the topics remain",
		"minikafka mirror delete dr --dry-run\nminikafka mirror delete dr")
	withGuard(cmd, admin.Deletion)
	return withMirrorAdmin(withDryRun(cmd), func(s *session, a *mirror.Admin, args []string) error {
		mustAsk := s.guard.asksAboutDeletion() && !a.Consent.DataLoss
		result, err := a.Delete(s.ctx, args[0], s.DryRun || mustAsk)
		if err != nil {
			return err
		}
		kept := humanize.Count(len(result.Topics), "topic")
		if mustAsk { // withMirrorAdmin asks about the effects, if there are any, and then repeats the command.
			refusal := &admin.RefusedError{}
			if len(result.Topics) > 0 {
				refusal.Effects = admin.Effectf(admin.Deletion, "deleting mirror %s prevents a failback of %s, which "+
					"recovers the records that were not copied", humanize.Name(result.Name), kept)
			}
			return refusal
		}
		s.printDryRun("Dry run: deleting mirror %s would keep %s, but not the cut offsets that a failback needs.",
			result.Name, kept)
		return s.printChange(result, fmt.Sprintf("Deleted mirror %s and kept %s. A failback is no longer possible. "+
			"After a failover, the old source may have the only copy of the last records.\n", result.Name, kept))
	})
}
