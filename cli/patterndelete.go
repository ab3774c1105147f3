package cli

import (
	"cmp"
	"errors"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
)

// addRegexFlag adds --regex to a command that deletes by name. Without the flag, no name is a pattern.
func addRegexFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("regex", false,
		"treat each argument as a regular expression for a whole name; shows the matches, and a script needs --yes")
}

// deleteMatching deletes what the patterns select, once the user has accepted the matches. If ifExists is
// set, neither a plan without names nor a name that is already gone is an error.
func (s *session) deleteMatching(deleter admin.PatternDeleter, texts []string, ifExists bool) error {
	patterns := make([]*regexp.Regexp, len(texts))
	for i, text := range texts {
		var err error
		if patterns[i], err = admin.CompileNamePattern(text); err != nil {
			return usageError("%w", err)
		}
	}
	var plan admin.DeletionPlan
	err := s.withTimeout(usageTimeout, func() (err error) {
		plan, err = deleter.Plan(s.Cluster, s.ctx, patterns)
		return err
	})
	if err != nil {
		return err
	}
	for _, reason := range plan.Skipped {
		s.printNotice("note: %s", reason)
	}
	switch {
	case len(plan.Names) == 0 && !ifExists && !s.Gaps().OmitEntries(): // Otherwise, the outage is the error.
		return exitErrorf(exitNotFound, "no %s that can be deleted matches %s; a pattern must match a whole name, "+
			"so end a prefix with .*", deleter.Kind, humanize.Names(texts, " or "))
	case s.DryRun:
		var denials []error
		err := deleter.Delete(s.ctx, s.WithDryRun(), plan.Names, func(_ string, err error) {
			denials = append(denials, err)
		})
		if err := errors.Join(append(denials, err)...); err != nil {
			return err
		}
		for _, effect := range plan.Effects {
			s.printDryRun("%s", effect.Message)
		}
		s.printDryRun("Would delete %s.", humanize.Count(len(plan.Names), deleter.Kind))
		return s.printChange(plan.Names, "")
	}
	if err := s.confirmMatches(plan.Effects); err != nil {
		return err
	}

	deleted, errs := []string{}, []error{}
	err = deleter.Delete(s.ctx, s.Cluster, plan.Names, func(name string, err error) {
		if err != nil {
			if !ifExists || !admin.IsNotFound(err) {
				errs = append(errs, err)
			}
			return
		}
		deleted = append(deleted, name)
		if s.output == "table" {
			s.printf("Deleted %s %s.\n", deleter.Kind, humanize.Name(name))
			_ = s.out.Flush() // It shows the progress. Write errors are reported by the final flush.
		}
	})
	return cmp.Or(s.printChange(deleted, ""), errors.Join(append(errs, err)...))
}

// confirmMatches is like confirm, but a script needs --yes, because it has not named what it deletes.
func (s *session) confirmMatches(effects admin.Effects) error {
	if len(effects) == 0 || s.guard.yes || s.guard.canAsk() {
		return s.confirm(effects)
	}
	var lines strings.Builder
	for _, effect := range effects {
		lines.WriteString(effect.Message + "\n")
	}
	return exitErrorf(exitFailure, "%sA deletion by pattern requires --yes. Nothing was changed",
		humanize.Lines(lines.String()))
}
