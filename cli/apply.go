package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"minikafka/admin"
	"minikafka/admin/apply"
	"minikafka/admin/balance"
	"minikafka/config"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/logguard"
)

// exportTimeout bounds an export, which reads the configs of every topic.
const exportTimeout = 5 * time.Minute

func exportCommand() *cobra.Command {
	var names []string
	var prefix string
	cmd := &cobra.Command{
		Use:     "export",
		Short:   "Print topics, configs, ACLs and more as a state file",
		Long:    "Print the topics, configs, ACLs, quotas, users and schemas as a state file, without passwords.",
		Example: "minikafka export > cluster.yaml\nminikafka export --kinds topics --prefix shop. | minikafka apply -f - -b other:9092",
	}
	cmd.Flags().StringSliceVar(&names, "kinds", nil,
		"kinds to export: topics, acls, quotas, users, brokers, groups, schemas; default all, or topics, acls, groups and schemas with --prefix")
	cmd.Flags().StringVar(&prefix, "prefix", "",
		"export only the topics, groups, ACLs and subjects whose name starts with this prefix")
	return withSession(addRegistryFlag(cmd), func(s *session, _ []string) error {
		var kinds []apply.Kind
		for _, name := range names {
			kinds = append(kinds, apply.Kind(name))
			if !slices.Contains(apply.Kinds(), apply.Kind(name)) {
				return usageError("invalid --kinds %s: must be topics, acls, quotas, users, brokers, groups or schemas", name)
			}
		}
		ctx, cancel := context.WithTimeout(s.ctx, exportTimeout)
		defer cancel()
		text, gaps, err := apply.Export(ctx, s.client, s.optionalRegistry(), kinds, prefix)
		if err != nil && len(kinds) != 1 {
			return fmt.Errorf("%w\nUse --kinds to export only some kinds of resources", err)
		} else if err != nil {
			return err
		}
		if bytes.Contains(text, []byte(apply.SchemaIDsComment)) && !logguard.IsTerminal(cmd.OutOrStdout()) {
			_, _ = fmt.Fprint(s.stderr, apply.SchemaIDsComment) // The reader of a pipe would not see it.
		}
		s.RecordGaps(gaps...)
		_, err = s.out.Write(text)
		return s.reportGaps(err)
	})
}

// stateFlags holds the flags that diff and apply share.
type stateFlags struct {
	files []string
	opts  apply.Options
}

func (f *stateFlags) register(flags *pflag.FlagSet) {
	flags.StringArrayVarP(&f.files, "file", "f", nil,
		"state file, directory, - for standard input, or ALIAS:PATH of a config provider in --command-config (repeatable)")
	flags.BoolVar(&f.opts.Prune, "prune", false,
		"also delete the resources and configs that are in the file's scope but not in the file")
}

// sources returns the sources that --file and args name. Arguments allow -f *.yaml. It also selects the registry.
func (f *stateFlags) sources(s *session, args []string) (*apply.Sources, error) {
	if len(f.files) == 0 {
		return nil, usageError("missing state file: specify -f FILE")
	}
	f.opts.Registry = s.optionalRegistry()
	providers, err := config.NewProviders(s.props)
	return &apply.Sources{Names: slices.Concat(f.files, args), Providers: providers, Stdin: s.in}, err
}

func diffCommand() *cobra.Command {
	var f stateFlags
	cmd := &cobra.Command{
		Use: "diff -f SOURCE…", Short: "Compare the cluster with a state file; exit 5 if it differs",
		Example: "minikafka diff -f cluster.yaml\nminikafka diff -f state/ --prune -o json",
	}
	f.register(addRegistryFlag(cmd).Flags())
	return withOutputFlag(cmd, func(s *session, args []string) error {
		sources, err := f.sources(s, args)
		if err != nil {
			return err
		}
		spec, err := sources.Load(s.ctx)
		if err != nil {
			return annotateApplyError(err)
		}
		f.opts.Caller.Principal, f.opts.Caller.SCRAMPassword = s.props.Identity()
		changes, rewritten, err := apply.NewReconciler(s.client, f.opts).Diff(s.ctx, spec)
		if err != nil {
			return annotateApplyError(err)
		}
		err = s.printResult(changes, func() {
			s.printChanges(changes)
			if len(changes) == 0 {
				s.printf("No differences.\n")
			}
		})
		for _, name := range rewritten {
			s.printNotice("apply would set the password of user %s; passwords cannot be compared", humanize.Name(name))
		}
		if err == nil && len(changes) > 0 {
			return exitErrorf(exitMismatch, "found %s", humanize.Count(len(changes), "difference"))
		}
		return err
	})
}

// annotateApplyError keeps annotateError from replacing an error that is not about a broker.
func annotateApplyError(err error) error {
	return withExitCode(err, apply.ErrInvalid, config.ErrRemoteProvider)
}

func (s *session) printChanges(changes []*apply.Change) {
	for _, c := range changes {
		s.printf("%s\n", humanize.Line(c.String()))
		if c.DataLoss != "" {
			s.printf("  data loss: %s\n", c.DataLoss)
		}
		if c.WiderAccess != "" {
			s.printf("  wider access: %s\n", c.WiderAccess)
		}
		if c.Warning != "" {
			s.printf("  warning: %s\n", c.Warning)
		}
		if c.Deferred != "" {
			s.printf("  deferred: %s\n", c.Deferred)
		}
	}
}

func applyCommand() *cobra.Command {
	var f stateFlags
	var watch bool
	var interval time.Duration
	var throttle, principal string
	cmd := &cobra.Command{
		Use: "apply -f SOURCE…", Short: "Make the cluster match a state file",
		Long: "Make the cluster match a state file. Nothing is changed unless the whole file is valid. " +
			"The command waits for replication factor changes, and exits with status 5 if it had to defer a change.",
		Example: "minikafka apply -f cluster.yaml\nminikafka apply -f state/ --prune --allow-data-loss\n" +
			"minikafka apply -f consul:kafka/cluster.yaml --watch --command-config admin.properties",
	}
	flags := addRegistryFlag(withGuard(withDryRun(cmd), admin.DataLoss, admin.WiderAccess)).Flags()
	f.register(flags)
	flags.BoolVar(&f.opts.AllowLockout, "allow-lockout", false,
		"allow ACL and user changes that can revoke the access of the caller or the brokers")
	flags.StringVar(&principal, "principal", "",
		"the caller's principal for the lockout check, if it authenticates with a certificate or a token")
	flags.StringVar(&throttle, "throttle", "",
		"bytes per second and broker for copying new replicas; default minikafka.balance.rate")
	flags.BoolVar(&watch, "watch", false, "keep running, read the sources again and correct drift")
	flags.DurationVar(&interval, "interval", 10*time.Second, "time between the rounds of --watch; default 10s")
	flags.Lookup("interval").DefValue = "0"
	return withOutputFlag(cmd, func(s *session, args []string) (err error) {
		f.opts.Throttle, err = parseRate("throttle", throttle, minThrottle)
		if err != nil {
			return err
		}
		lacksWatch := flags.Changed("interval") && !watch
		if interval <= 0 || lacksWatch {
			return usageError("invalid --interval %v: must be positive and requires --watch", interval)
		}
		sources, err := f.sources(s, args)
		if err != nil {
			return err
		}
		f.opts.Caller.Principal, f.opts.Caller.SCRAMPassword = s.props.Identity()
		if principal != "" {
			f.opts.Caller.Principal = principal
		}
		f.opts.AllowDataLoss, f.opts.AllowWiderAccess = s.consent().DataLoss, s.consent().WiderAccess
		f.opts.LockClientID = s.lockClientID()
		if watch {
			f.opts.LockTimeout = apply.WatchLockTimeout
		}
		if isTerminal(s.stderr) || watch {
			f.opts.OnLockWait = func() {
				_, _ = fmt.Fprintf(s.stderr, "waiting for lock %s; see minikafka lock show %[1]s\n", apply.LockName)
			}
		}
		// Stopping on a signal releases the lock at once instead of after its TTL.
		ctx, stop := s.interruptible()
		defer stop()
		reconciler := apply.NewReconciler(s.client, f.opts)
		if watch && !s.DryRun {
			return s.watchState(ctx, reconciler, sources, interval)
		}
		return annotateApplyError(s.applyState(ctx, reconciler, sources))
	})
}

func (s *session) applyState(ctx context.Context, reconciler *apply.Reconciler, sources *apply.Sources) error {
	spec, err := sources.Load(ctx)
	if err != nil {
		return err
	}
	if s.DryRun {
		changes, _, err := reconciler.Diff(ctx, spec)
		return cmp.Or(err, s.printResult(changes, func() {
			s.printChanges(changes)
			s.printf("Dry run: nothing was changed.\n")
		}), reconciler.Validate(ctx, spec))
	}
	if err := s.confirmState(ctx, reconciler, spec); err != nil {
		return err
	}
	total := &apply.Result{Applied: []*apply.Change{}}
	err = reconciler.Complete(ctx, spec, func(round *apply.Result) {
		if s.output == "table" {
			s.printChanges(round.Applied)
			if round.Reassigning && !total.Reassigning {
				s.printf("Waiting for the reassignment. If you interrupt this command, run it again to continue.\n")
			}
			_ = s.out.Flush() // Write errors are reported by the final flush.
		}
		if round.Unlocked != "" && total.Unlocked == "" {
			total.Unlocked = round.Unlocked
			_, _ = fmt.Fprintf(s.stderr, "warning: applying without lock %s: %s\n", apply.LockName, round.Unlocked)
		}
		total.Applied = append(total.Applied, round.Applied...)
		total.Unconfirmed = append(total.Unconfirmed, round.Unconfirmed...)
		total.Deferred = round.Deferred
		total.PasswordsWritten = total.PasswordsWritten + round.PasswordsWritten
		total.Reassigning = round.Reassigning
	})
	printErr := s.printResult(total, func() {
		s.printChanges(total.Deferred)
		switch {
		case len(total.Unconfirmed) > 0:
			s.printf("Applied at least %s; %d more got no response, and may have been applied too.\n",
				humanize.Count(len(total.Applied), "change"), len(total.Unconfirmed))
		case len(total.Applied) > 0:
			s.printf("Applied %s.\n", humanize.Count(len(total.Applied), "change"))
		case err == nil:
			s.printf("No changes.\n")
		}
		if total.PasswordsWritten > 0 {
			s.printf("Wrote the password of %s, because passwords cannot be compared.\n",
				humanize.Count(total.PasswordsWritten, "existing user"))
		}
	})
	switch {
	case err != nil && ctx.Err() != nil:
		return exitErrorf(exitFailure, "interrupted; run the command again to complete the changes")
	case errors.As(err, new(*balance.BlockedError)):
		return &exitError{exitMismatch, err}
	case err == nil && len(total.Deferred) > 0:
		return exitErrorf(exitMismatch, "deferred %s; run the command again later",
			humanize.Count(len(total.Deferred), "change"))
	}
	return errors.Join(err, printErr)
}

// confirmState asks about the side effects of applying spec, if there is a terminal. Otherwise the reconciler refuses
// them, with their positions in the sources.
func (s *session) confirmState(ctx context.Context, reconciler *apply.Reconciler, spec *apply.Spec) error {
	if !s.guard.canAsk() {
		return nil
	}
	changes, _, err := reconciler.Diff(ctx, spec)
	var effects admin.Effects
	for _, c := range changes {
		for _, effect := range c.Effects() {
			effects = append(effects, admin.Effectf(effect.Kind, "%s: %s", c, effect.Message)...)
		}
	}
	if err != nil || effects.Check(s.consent()) == nil {
		return err
	}
	reconciler.Confirm(changes)
	if err := reconciler.Validate(ctx, spec); err != nil {
		return err
	}
	return s.confirm(effects)
}

// watchState runs rounds until ctx is done. It fails only if the sources are invalid at the start.
// It prints each change, and each error or set of deferred changes once.
func (s *session) watchState(
	ctx context.Context, reconciler *apply.Reconciler, sources *apply.Sources, interval time.Duration,
) error {
	if _, err := sources.Load(ctx); errors.Is(err, apply.ErrInvalid) {
		return annotateApplyError(err)
	}
	if s.output == "yaml" {
		return usageError("--watch supports --output table or json")
	}
	lastStatus := ""
	reconciler.Watch(ctx, sources, func(round *apply.Result, err error) time.Duration {
		status := "the cluster matches the sources"
		if err != nil {
			status = fmt.Sprintf("failed to apply; retrying every %v: %v", interval, err)
		} else if round.Unlocked != "" {
			status = "applied the changes without the lock: " + round.Unlocked
		} else if round.Reassigning {
			status = "waiting for the reassignment"
		} else if len(round.Deferred) > 0 {
			status = fmt.Sprintf("deferred %s, such as %s: %s", humanize.Count(len(round.Deferred), "change"),
				round.Deferred[0], round.Deferred[0].Deferred)
		}
		if s.output == "table" {
			s.printChanges(round.Applied)
		} else if len(round.Applied) > 0 {
			_ = json.NewEncoder(s.out).Encode(round) // Write errors are reported by the final flush.
		}
		_ = s.out.Flush()
		if status != lastStatus || len(round.Applied) > 0 {
			_, _ = fmt.Fprintln(s.stderr, time.Now().Format(time.RFC3339), logguard.Escape(status, "\n"))
		}
		lastStatus = status
		return interval
	})
	return nil
}
