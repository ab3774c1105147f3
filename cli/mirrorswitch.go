package cli

import (
	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/admin/mirror"
	"minikafka/internal/lib/humanize"
)

// addWaitFlag adds --wait, which withMirrorAdmin reads.
func addWaitFlag(cmd *cobra.Command) {
	cmd.Flags().Duration("wait", defaultMirrorWait, "maximum duration; after it, the command exits with status 5")
}

func mirrorVerifyCommand() *cobra.Command {
	cmd := mirrorNameCommand("verify", "Compare the copies with the source",
		"minikafka mirror verify dr\nminikafka mirror verify dr --topic orders --checksums")
	cmd.Long = "Compares the topics, partitions, start and end offsets, retention configs, groups and copied\n" +
		"ACLs of both clusters, and changes nothing. It exits with status 5 if a difference is unsafe: a\n" +
		"switch-over would lose records, skip records or widen access because of it."
	topics := addTopicsFlag(cmd)
	sourceConfig := addSourceConfigFlag(cmd)
	checksums := cmd.Flags().Bool("checksums", false, "also read both clusters in full and compare every record batch")
	addWaitFlag(cmd)
	return withMirrorAdmin(cmd, func(s *session, a *mirror.Admin, args []string) (err error) {
		opts := mirror.VerifyOptions{Topics: *topics, Checksums: *checksums}
		opts.SourceSecret, err = readMirrorSecret("source-config", *sourceConfig)
		if err != nil {
			return err
		}
		result, err := a.Verify(s.ctx, args[0], opts)
		if err != nil {
			return err
		}
		err = s.printResult(result, func() {
			for _, d := range result.Differences {
				s.printf("%s: %s\n", d.Severity, d.Message)
			}
			s.printf("Compared %s of mirror %s and found %s.\n",
				humanize.Count(result.TopicCount, "topic"), result.Name,
				humanize.Count(len(result.Differences), "difference"))
		})
		if unsafe := result.Check(); err == nil && unsafe != nil {
			return &exitError{exitMismatch, unsafe}
		}
		return err
	})
}

func promoteCommand() *cobra.Command {
	cmd := mirrorNameCommand("promote", "Switch over from a running source without losing records",
		"minikafka mirror promote dr --dry-run\nminikafka mirror promote dr --reverse")
	cmd.Long = "Freezes the source topics, waits until their records and group offsets are copied, and makes the\n" +
		"copies writable. If the wait expires, the source topics become writable again.\n\n" +
		"Apache Kafka cannot be frozen: stop its producers first. The command then waits until the source's\n" +
		"end offsets are unchanged for 10 seconds."
	topics := addTopicsFlag(cmd)
	sourceConfig := addSourceConfigFlag(cmd)
	addWaitFlag(withDryRun(cmd))
	reverse := cmd.Flags().Bool("reverse", false, "make the old source mirror this cluster afterwards")
	reverseConfig := cmd.Flags().String("reverse-config", "",
		"client properties file with which the old source connects to this cluster")
	reverseFrom := cmd.Flags().String("reverse-from", "",
		"host:port list under which the old source reaches this cluster (default: as before, or the listener of --bootstrap-server)")
	force := cmd.Flags().Bool("force", false, "promote in spite of the unsafe differences that mirror verify lists")
	return withMirrorAdmin(cmd, func(s *session, a *mirror.Admin, args []string) (err error) {
		if *reverseConfig != "" && !*reverse {
			return usageError("--reverse-config needs --reverse")
		}
		opts := mirror.PromoteOptions{Topics: *topics, Reverse: *reverse, Force: *force, DryRun: s.DryRun}
		if *reverseFrom != "" {
			opts.ReverseServers, err = parseFromFlag(*reverseFrom)
			if err != nil || !*reverse {
				return usageError("invalid --reverse-from %s: must be host:port[,host:port…], with --reverse",
					*reverseFrom)
			}
		}
		opts.SourceSecret, err = readMirrorSecret("source-config", *sourceConfig)
		if err != nil {
			return err
		}
		opts.ReverseSecret, err = readMirrorSecret("reverse-config", *reverseConfig)
		if err != nil {
			return err
		}
		result, err := a.Promote(s.ctx, args[0], opts)
		if err != nil {
			return err
		}
		return s.printSwitchResult(result, "Promoted",
			"repeat this command with --reverse. If you no longer need them, delete them.")
	})
}

func failoverCommand() *cobra.Command {
	cmd := mirrorNameCommand("failover", "Make the copies writable while the source is unavailable",
		"minikafka mirror failover dr --dry-run\nminikafka mirror failover dr")
	cmd.Long = "Stops copying, aborts the open transactions, makes the copies writable and prints the offset at\n" +
		"which each partition was cut. Records that were not copied remain only in the source, where\n" +
		"minikafka mirror failback can save them.\n\n" +
		"A source that still responds is frozen first. If it cannot be frozen, or has records that were not\n" +
		"copied, the command needs --allow-data-loss; minikafka mirror promote loses none. With --topic, as\n" +
		"in a test of the standby, the source is never frozen.\n\n" +
		"A group that has read further in the copies is moved back to its last known offsets in the source."
	topics := addTopicsFlag(cmd)
	addWaitFlag(withDryRun(withGuard(cmd, admin.DataLoss)))
	force := cmd.Flags().Bool("force", false,
		"continue if a group cannot be moved back or a topic is incomplete; groups may then skip records")
	allowIncomplete := cmd.Flags().Bool("allow-incomplete-topics", false,
		"continue if a topic is in its initial copy or has none; groups that write to it may then skip input")
	return withMirrorAdmin(cmd, func(s *session, a *mirror.Admin, args []string) error {
		opts := mirror.FailoverOptions{
			Topics: *topics, Force: *force, AllowIncompleteTopics: *allowIncomplete, DryRun: s.DryRun,
			ChecksSource: true,
		}
		result, err := a.Failover(s.ctx, args[0], opts)
		if err != nil {
			return err
		}
		return s.printSwitchResult(result, "Failed over", "run minikafka mirror failback on the source. "+
			"Do not delete them before that, because the failback saves any records that were not copied.")
	})
}

// addRejoinFlags adds the flags that failback and resync share, and returns their parser.
func addRejoinFlags(cmd *cobra.Command) func(*session) (mirror.RejoinOptions, error) {
	topics := addTopicsFlag(cmd)
	sourceConfig := addSourceConfigFlag(cmd)
	addWaitFlag(withDryRun(cmd))
	save := cmd.Flags().String("save", "",
		"directory for the diverged records, in the format of minikafka produce --json")
	discard := cmd.Flags().Bool("discard", false, "delete the diverged records without saving them")
	return func(s *session) (opts mirror.RejoinOptions, err error) {
		hasBoth := *save != "" && *discard
		lacksChoice := *save == "" && !*discard && !s.DryRun
		if hasBoth || lacksChoice {
			return opts, usageError(
				"%s removes the records that the source lacks: set either --save DIR or --discard, or count them with --dry-run",
				cmd.CommandPath())
		}
		opts = mirror.RejoinOptions{Topics: *topics, SaveDir: *save, Discard: *discard, DryRun: s.DryRun}
		opts.SourceSecret, err = readMirrorSecret("source-config", *sourceConfig)
		return opts, err
	}
}

func failbackCommand() *cobra.Command {
	cmd := mirrorNameCommand("failback", "Make the old source follow the cluster that took over",
		"minikafka mirror failback dr --from west:9092 --dry-run\nminikafka mirror failback dr --from west:9092 --save diverged")
	cmd.Long = "Run this command with --bootstrap-server set to the old source. It freezes the topics, saves the\n" +
		"records that were not copied before the failover, truncates them, and mirrors the rest from --from.\n" +
		"To move the clients back afterwards, run minikafka mirror promote on the old source.\n\n" +
		"On a second standby of the old source, the command redirects the mirror to --from in the same way."
	from := cmd.Flags().String("from", "", "comma-separated host:port list of brokers in the cluster that took over")
	parse := addRejoinFlags(cmd)
	force := cmd.Flags().Bool("force", false, "continue in spite of unsafe differences in ACLs, configs or groups")
	return withMirrorAdmin(cmd, func(s *session, a *mirror.Admin, args []string) error {
		servers, err := parseFromFlag(*from)
		if err != nil {
			return err
		}
		opts, err := parse(s)
		if err != nil {
			return err
		}
		opts.Force = *force
		result, err := a.Failback(s.ctx, args[0], servers, opts)
		if err != nil {
			return err
		}
		return s.printResult(result, func() { s.printRejoinResult(result, opts.Discard) })
	})
}

func resyncCommand() *cobra.Command {
	cmd := mirrorNameCommand("resync", "Make a failed or stopped topic follow its source again",
		"minikafka mirror resync dr --topic orders --dry-run\nminikafka mirror resync dr --topic orders --save diverged")
	cmd.Long = "Finds the last batch of each partition that matches the source, saves the records after it,\n" +
		"truncates them, and resumes copying. A stale, recreated or deleted topic is copied again in full."
	parse := addRejoinFlags(cmd)
	cmd.Flag("topic").Usage = "local name of a topic of the mirror (required; repeatable)"
	return withMirrorAdmin(cmd, func(s *session, a *mirror.Admin, args []string) error {
		opts, err := parse(s)
		if err != nil {
			return err
		}
		if len(opts.Topics) == 0 {
			return usageError("%s: --topic is required; see minikafka mirror show %s",
				cmd.CommandPath(), humanize.Arg(args[0], "NAME"))
		}
		result, err := a.Resync(s.ctx, args[0], opts)
		if err != nil {
			return err
		}
		return s.printResult(result, func() { s.printRejoinResult(result, opts.Discard) })
	})
}

func unfreezeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "unfreeze --topic TOPIC",
		Short: "Make a topic writable that promote or failback has frozen",
		Long: "Run this command with --bootstrap-server set to the cluster of the frozen topic. If the topic's copy\n" +
			"was promoted, both clusters then accept writes and their records diverge.",
		Example: "minikafka mirror unfreeze --topic orders",
	}
	topics := cmd.Flags().StringSlice("topic", nil, "name of a frozen topic (required; repeatable)")
	return withMirrorAdmin(withDryRun(cmd), func(s *session, a *mirror.Admin, _ []string) error {
		if len(*topics) == 0 {
			return usageError("%s: --topic is required. Example: %s", cmd.CommandPath(), cmd.Example)
		}
		result, err := a.Unfreeze(s.ctx, *topics, s.DryRun)
		if err != nil {
			return err
		}
		count := humanize.Count(len(result.Topics), "topic")
		s.printDryRun("Dry run: %s would be unfrozen.", count)
		return s.printChange(result, "Unfroze "+count+".\n")
	})
}
