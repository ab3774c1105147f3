package cli

import (
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
)

// permanentDeletionHint follows the preview of a topic's deletion.
const permanentDeletionHint = "A deleted topic can be restored only from a backup; see minikafka backup create --help"

func topicDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete TOPIC…",
		Short: "Delete topics permanently; only a backup can restore them",
		Example: `minikafka topic delete orders
minikafka topic delete orders --dry-run
minikafka topic delete --regex 'test-.*'`,
	}
	ifExists := cmd.Flags().Bool("if-exists", false, "succeed if the topic does not exist")
	isRegex := addRegexFlag(cmd)
	withGuards := addForceFlag(cmd, "delete it", forceInternalUsage)
	run := withGuards(func(s *session, names []string) error {
		if *isRegex {
			return s.deleteMatching(admin.TopicDeleter(), names, *ifExists)
		}
		s.requireAccess("topic", "delete", names...)
		return s.withTimeout(requestTimeout, func() error { return s.deleteTopics(names, *ifExists) })
	})
	return withCompletion(withOutputFlag(withGuard(withDryRun(cmd), admin.Deletion), run), (*session).topicNames)
}

// deleteTopics deletes the named topics, or previews their deletion in a dry run. If ifExists is
// set, an unknown topic is not an error.
func (s *session) deleteTopics(names []string, ifExists bool) error {
	var results kadm.DeleteTopicResponses
	if !s.DryRun {
		err := s.GuardRecords(s.ctx, names...)
		if err == nil {
			err = s.confirmDeletion(func() admin.Effects { return s.TopicDeletionEffects(s.ctx, names...) })
		}
		if err == nil {
			results, err = s.DeleteTopics(s.ctx, names...)
		}
		if err != nil {
			return err
		}
	}
	err := s.applyToEach("Deleted topic %s.\n", names, func(name string) error {
		t := results[name]
		if s.DryRun {
			t.Err = s.CheckTopicDeletion(s.ctx, name)
		}
		err := s.suggestIfNotFound(t.Err, "topic", name, s.topicNames)
		switch {
		case err == nil:
			return s.previewRecordLoss("delete", name)
		case ExitCode(err) != exitNotFound:
			return rejection(err, t.ErrMessage)
		case ifExists:
			return errSkipped
		}
		return err
	})
	if err == nil && s.DryRun {
		s.printPermanentDeletionHint()
	}
	return err
}

func (s *session) printPermanentDeletionHint() {
	_ = s.out.Flush() // Write errors are reported by the final flush.
	s.printHint(permanentDeletionHint)
}
