package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/admin"
	"minikafka/internal/admin/undelete"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// undeleteHintTimeout bounds the lookup for the hint after a deletion.
var undeleteHintTimeout = 2 * time.Second //nolint:gochecknoglobals // tests of the hint raise it

func topicUndeleteCommand() *cobra.Command {
	var o undelete.Options
	cmd := &cobra.Command{
		Use:   "undelete TOPIC…",
		Short: "Restore deleted topics with their records, configs and group offsets",
		Long: `Restore deleted topics with their records, configs and group offsets.

Brokers keep a deleted topic for minikafka.deleted.topic.retention.ms, one hour by default, unless they need its disk
space. This command copies its committed records to a new topic, at their original offsets. Producers retry
until the copy is complete. All topics are checked before any is created. After an interruption, run the same command
again. If a client has created the topic again, see docs/operations/undelete.md#merge-with-a-recreated-topic.`,
		Example: `minikafka topic undelete orders
minikafka topic undelete orders --as orders-restored --dry-run`,
	}
	flags := addRestoreFlags(cmd)
	f := cmd.Flags()
	f.StringVar(&o.ID, "id", "", "topic ID, if the name was deleted more than once (see topic list --deleted)")
	f.BoolVar(&o.AllowIncomplete, "allow-incomplete", false,
		"restore what is available although committed records or group offsets may be missing")
	f.BoolVar(&o.SkipSpaceCheck, "skip-space-check", false,
		"copy even if a disk may fill up, which would evict this or other deleted topics")

	return withCompletion(withOutputFlag(cmd, func(s *session, args []string) (err error) {
		if o.Restore, err = flags.options(); err != nil {
			return err
		}
		o.Names, o.DryRun, o.OnVerified = args, s.DryRun, s.verificationPrinter()
		source, err := undelete.Prepare(s.ctx, s.client, o)
		if err == nil {
			s.warnAll(source.Warnings)
			err = s.runRestore(source, source.Options)
			source.Close(s.ctx, err == nil)
		}
		return s.explainUndeleteError(err)
	}), (*session).deletedTopicNames)
}

// explainUndeleteError keeps an unreachable broker from replacing a result that already accounts for it.
func (s *session) explainUndeleteError(err error) error {
	if err == nil || errors.Is(err, admin.ErrRejected) || errors.Is(err, admin.ErrUnavailable) {
		s.unreachable.Store(nil)
	}
	return withExitCode(err, admin.ErrInvalidArgument)
}

// verificationPrinter returns an undelete.Options.OnVerified that prints the progress at intervals.
func (s *session) verificationPrinter() func(bytes, totalBytes int64) {
	printedAt := time.Now()
	return func(bytes, totalBytes int64) {
		if time.Since(printedAt) >= restoreProgressInterval {
			printedAt = time.Now()
			_, _ = fmt.Fprintf(s.stderr, "verifying: %s of %s\n", humanize.Bytes(bytes), humanize.Bytes(totalBytes))
		}
	}
}

func (s *session) deletedTopicNames() (names []string) {
	deleted, _, _ := undelete.List(s.ctx, s.client, "") // On error, no names are suggested.
	for _, t := range deleted {
		names = append(names, t.Name)
	}
	return slices.Compact(names)
}

// listDeletedTopics prints the deleted topics whose names contain filter.
func (s *session) listDeletedTopics(filter string) error {
	deleted, gaps, err := undelete.List(s.ctx, s.client, "")
	if err != nil {
		return err
	}
	s.RecordGaps(gaps...)
	deleted = slices.DeleteFunc(deleted, func(t *undelete.DeletedTopic) bool {
		return !strings.Contains(strings.ToLower(t.Name), strings.ToLower(filter))
	})
	return s.printResult(deleted, func() {
		s.printDeletedTopics(deleted)
		for _, t := range deleted {
			for _, problem := range t.Problems {
				s.printf("\n%s (%s) is incomplete: %s\n", t.Name, t.ID, problem)
			}
			for _, note := range t.Notes {
				s.printf("\n%s (%s): %s\n", t.Name, t.ID, note)
			}
		}
		if originals := slices.DeleteFunc(deleted, (*undelete.DeletedTopic).LacksOwnRecords); len(originals) > 0 {
			_ = s.out.Flush() // Write errors are reported by the final flush.
			s.printHint("\nRestore one with: %s", originals[len(originals)-1].Command)
		}
	})
}

func (s *session) printDeletedTopics(deleted []*undelete.DeletedTopic) {
	rows := [][]string{{"TOPIC", "ID", "PARTITIONS", "APPROX-RECORDS", "SIZE", "DELETED", "RESTORABLE-UNTIL", "STATE"}}
	for _, t := range deleted {
		state := "complete"
		if !t.Complete {
			state = "incomplete"
		}
		rows = append(rows, []string{
			t.Name, t.ID, fmt.Sprint(t.Partitions), formatCount(t.ApproxRecordCount), humanize.Bytes(t.Bytes),
			t.DeletedAt.Local().Format(time.RFC3339), t.ExpiresAt.Local().Format(time.RFC3339), state,
		})
	}
	s.printTable(rows...)
}

// lookUpDeletedTopics calls lookup, whose result is optional, with a short timeout.
func (s *session) lookUpDeletedTopics(lookup func(context.Context)) {
	// An unreachable broker must not fail the command. OnBrokerConnect ignores a canceled dial, but not a late one.
	defer s.unreachable.Store(s.unreachable.Load())
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	defer time.AfterFunc(undeleteHintTimeout, cancel).Stop()
	lookup(ctx)
}

// printUndeleteHint says whether and until when the topics that were just deleted, given as name → ID, can be
// restored. It prints nothing if the brokers are configured to keep nothing or the principal may not list them.
func (s *session) printUndeleteHint(ids map[string]string) {
	if len(ids) == 0 || s.output != "table" {
		return
	}
	var kept []*undelete.DeletedTopic
	var lost []string
	s.lookUpDeletedTopics(func(ctx context.Context) { kept, lost = undelete.ListJustDeleted(ctx, s.client, ids) })
	for _, name := range lost {
		cause := "it had file.delete.delay.ms=0, or a disk was full" // Its configs are gone, and so is its disk usage.
		if !topics.AllowsMirrorState(name) {
			cause = "it is an internal topic"
		}
		s.printNotice("The brokers have not kept the data of %s, so it cannot be undeleted: %s.", name, cause)
	}
	if len(kept) == 0 {
		return
	}
	first := slices.MinFunc(kept, func(a, b *undelete.DeletedTopic) int { return a.ExpiresAt.Compare(b.ExpiresAt) })
	advice := "restore it with: " + first.Command
	switch {
	case len(ids) > 1:
		advice = "see: minikafka topic list --deleted"
	case first.IsPartialCopy():
		advice = "it was an incomplete restore, so repeat that restore to get all records"
	case !first.Complete:
		advice = "some of it is missing or unavailable; see: minikafka topic list --deleted"
	}
	s.printNotice("The brokers keep the data until %s, unless they need the space; %s",
		first.ExpiresAt.Local().Format(time.RFC3339), advice)
}

// topicDeleteCmd holds the flags of "topic delete".
type topicDeleteCmd struct {
	ifExists, immediate, deleted bool
	id                           string
}

func topicDeleteCommand() *cobra.Command {
	var c topicDeleteCmd
	cmd := &cobra.Command{
		Use:   "delete TOPIC…",
		Short: "Delete topics; their data can be restored for a time with topic undelete",
		Example: `minikafka topic delete orders
minikafka topic delete orders --immediate --dry-run
minikafka topic delete orders --deleted --dry-run`,
	}
	f := cmd.Flags()
	f.BoolVar(&c.ifExists, "if-exists", false, "succeed if the topic does not exist")
	f.BoolVar(&c.immediate, "immediate", false, "also remove the files at once, so that the topic cannot be restored")
	f.BoolVar(&c.deleted, "deleted", false,
		"remove the files of topics that were deleted earlier, and leave any existing topic of that name alone")
	f.StringVar(&c.id, "id", "", "with --deleted, only the deletion with this topic ID (default: all of that name)")
	withGuards := addForceFlag(cmd, "delete it", forceInternalUsage)
	return withCompletion(withOutputFlag(withDryRun(cmd), withGuards(c.run)), (*session).topicNames)
}

func (c *topicDeleteCmd) run(s *session, names []string) error {
	switch {
	case !c.deleted && c.id != "":
		return usageError("topic delete: --id applies only to --deleted")
	case c.id != "" && len(names) > 1:
		return usageError("topic delete: --id selects the deletion of one topic, but %d are named", len(names))
	case c.deleted:
		return s.explainUndeleteError(c.removeDeleted(s, names))
	}
	s.requireAccess("topic", "delete", names...)
	ids := map[string]string{}
	err := s.withTimeout(requestTimeout, func() error { return c.deleteTopics(s, names, ids) })
	if !c.immediate {
		s.printUndeleteHint(ids)
		return err
	}
	for _, name := range names {
		if ids[name] != "" {
			err = errors.Join(err, removeJustDeleted(s, name, ids[name]))
		}
	}
	return err
}

// deleteTopics deletes the named topics, and adds the ID of each deleted topic to ids.
func (c *topicDeleteCmd) deleteTopics(s *session, names []string, ids map[string]string) (err error) {
	var results kadm.DeleteTopicResponses
	if !s.DryRun {
		results, err = s.DeleteTopics(s.ctx, names...)
	}
	if err != nil {
		return err
	}
	return s.applyToEach("Deleted topic %s.\n", names, func(name string) error {
		t := results[name]
		if s.DryRun {
			t.Err = s.CheckTopicDeletion(s.ctx, name)
		}
		err := s.suggestIfNotFound(t.Err, "topic", name, s.topicNames)
		switch {
		case err == nil && s.DryRun:
			return s.previewRecordLoss("delete", name)
		case err == nil:
			ids[name] = undelete.FormatID(t.ID)
			return nil
		case ExitCode(err) != exitNotFound:
			return rejection(err, t.ErrMessage)
		case c.ifExists:
			return errSkipped
		case c.immediate:
			return fmt.Errorf("%w\nTo remove the files of a topic that is already deleted, use --deleted", err)
		}
		return err
	})
}

// removeJustDeleted removes the files of a topic that this command has deleted.
func removeJustDeleted(s *session, name, id string) error {
	_, gaps, err := undelete.Remove(s.ctx, s.client, name, id, false)
	if err == nil && len(gaps) > 0 {
		err = exitErrorf(exitUnavailable, "%s", strings.Join(gaps.Messages(), "; "))
	}
	if err != nil {
		return fmt.Errorf("topic %s is deleted, but some of its files may remain: %w\n"+
			"Remove them with: minikafka topic delete %[1]s --deleted --id=%[3]s", name, err, id)
	}
	return nil
}

// removeDeleted removes the files of topics that were deleted earlier.
func (c *topicDeleteCmd) removeDeleted(s *session, names []string) error {
	if err := undelete.CheckRemovable(s.ctx, s.client, names, c.id); err != nil {
		return err
	}
	removed, errs := []*undelete.DeletedTopic{}, []error{}
	for _, name := range names {
		found, gaps, err := undelete.Remove(s.ctx, s.client, name, c.id, s.DryRun)
		s.RecordGaps(gaps...)
		if err == nil && len(found)+len(gaps) == 0 && !c.ifExists {
			err = exitErrorf(exitNotFound, "no broker has such a deleted topic %q; see minikafka topic list --deleted", name)
		}
		removed, errs = append(removed, found...), append(errs, err)
	}
	return cmp.Or(s.printResult(removed, func() {
		verb := s.outcome("Removed", "Would remove")
		for _, t := range removed {
			s.printf("%s the files of topic %s (ID %s, %s), which was deleted at %s.\n",
				verb, t.Name, t.ID, humanize.Bytes(t.Bytes), t.DeletedAt.Local().Format(time.RFC3339))
		}
	}), errors.Join(errs...))
}
