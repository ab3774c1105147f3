package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
	"minikafka/records/recordredrive"
)

// redriveBatchBytes is large enough that the commits take little of a run's time.
const redriveBatchBytes = 32 << 20

func redriveCommand() *cobra.Command {
	selection, assignments := new(recordSelection), []string(nil)
	r := &recordredrive.Redriver{Source: &selection.source, BatchBytes: redriveBatchBytes}
	cmd := &cobra.Command{
		Use:   "redrive TOPIC",
		Short: "Send dead letters back to the topics that they came from",
		Long: `Send the committed records of a dead-letter topic back to the topics that they came from, on any Kafka.

redrive reads the headers of Spring Kafka, Kafka Connect, Kafka Streams and share groups. A letter keeps its partition,
key, value and other headers. It loses the error headers, and gets a new timestamp. If a letter only points to the
original record, redrive sends that. A letter that cannot be sent is reported, and the exit status is 1.

redrive shows the destinations and their groups, and asks. Without a terminal, it requires --yes. If a letter would
replace a newer value in a compacted topic, it requires --allow-data-loss.

The topic ` + topics.Redriven + ` lists the sent letters, so no run sends one again. With transactions, that also holds
after a kill, but consumers without isolation.level=read_committed then see the aborted letters too.`,
		Example: `minikafka redrive orders-dlt --dry-run
minikafka redrive orders-dlt --search timeout --set currency=EUR
minikafka redrive failed-orders --topic orders --offset @1h --yes`,
	}
	f := cmd.Flags()
	selection.register(f)
	f.Lookup("decode").Usage = "--decode=false ignores schemas: it filters the bytes as they are"
	f.StringVar(&r.Topic, "topic", "", "the destination of the letters whose headers name none")
	f.IntVarP(&r.MaxLetters, "count", "n", 0, "send only the first unsent letters, up to this number")
	f.StringArrayVar(&assignments, "set", nil,
		"repair a field of the value, as PATH=VALUE, or as PATH:=JSON to change its type (repeatable)")
	withOutputFlag(cmd, func(s *session, args []string) (err error) {
		selection.names = args
		if f.Changed("count") && r.MaxLetters < 1 {
			return usageError("invalid --count %d: must be at least 1; to send all letters, omit it", r.MaxLetters)
		}
		if r.Repairs, err = recordredrive.ParseRepairs(assignments); err != nil {
			return usageError("--set: %w", err)
		}
		selection.connect(s)
		if err := cmp.Or(selection.parseRange(), selection.parseDecoding(f, true)); err != nil {
			return err
		}
		return runRedrive(selection, r)
	})
	return withCompletion(withGuard(withDryRun(cmd), admin.Disruption, admin.DataLoss), (*session).topicNames)
}

func runRedrive(s *recordSelection, r *recordredrive.Redriver) (err error) {
	s.props["acks"] = "all" // Only then is the producer idempotent.
	r.Client, r.DryRun = s.client, s.DryRun
	if r.ClientOpts, err = s.producerOpts(""); err != nil {
		return err
	}
	if err := s.loadTopics(); err != nil {
		return err
	}
	if r.Ranges, err = s.source.Select(s.ctx, s.from, s.until); err != nil {
		return err
	}
	for _, operation := range []string{"read", "write", "create"} {
		s.requireAccess("topic", operation, topics.Redriven)
	}
	activity, done := "checking", int64(0)
	progress := s.newProgressLine(func() string { return fmt.Sprintf("%s: %d%% of %s", activity, done, s.names[0]) })
	r.OnProgress = func(percent int64) {
		done = percent
		progress.update()
	}
	effects, err := r.Plan(s.ctx)
	if progress.clear(); errors.Is(err, schema.ErrNoRegistry) {
		return annotateRegistryError(err)
	} else if err != nil {
		return withExitCode(err, admin.ErrInvalidArgument) // Other errors get their remedies from annotateError.
	}
	s.reportMissingField()
	s.warnAll(r.Warnings)
	if r.Letters > 0 {
		s.printNotice("%s", r.Example)
	}
	if r.Letters > 0 && r.Unsendable > 0 && !s.DryRun { // The user should know that before the question.
		s.printNotice("warning: %s cannot be sent", humanize.Count(r.Unsendable, "other letter"))
	}
	if err := s.confirm(effects); err != nil {
		return err
	}
	if !s.DryRun {
		ctx, stop := s.interruptible()
		defer stop()
		s.reportOutages.Store(true)
		activity = "sending"
		warned := len(r.Warnings)
		err = r.Run(ctx)
		progress.clear()
		s.warnAll(r.Warnings[warned:])
	}
	return reportRedrive(s.session, &r.Result, err)
}

// reportRedrive prints the counts, and returns the error of the command.
func reportRedrive(s *session, r *recordredrive.Result, err error) error {
	printErr := s.printResult(r, func() {
		for _, d := range r.Destinations {
			count := map[bool]int{false: d.Sent, true: d.Letters}[s.DryRun]
			s.printf("%s %s to %s.\n", s.outcome("Sent", "Would send"), humanize.Count(count, "letter"), d.Topic)
		}
		if r.Letters == 0 {
			s.printf("No letters to send.\n")
		}
		if r.AlreadySent > 0 {
			s.printf("Skipped %s that an earlier run has sent.\n", humanize.Count(r.AlreadySent, "letter"))
		}
	})
	if errors.Is(err, context.Canceled) {
		err = errSignaled
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w\nTo send the other letters, run the command again", err)
	case r.Unsendable > 0:
		return exitErrorf(exitFailure, "%s cannot be sent; the first for each reason is:\n  %s",
			humanize.Count(r.Unsendable, "letter"), strings.Join(r.Problems, "\n  "))
	}
	return printErr
}
