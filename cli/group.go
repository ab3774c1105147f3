package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"minikafka/admin"
)

func groupCommand() *cobra.Command {
	return parentCommand("group", "List, describe, reset and delete consumer groups and share groups",
		groupListCommand(), groupShowCommand(), groupResetCommand(), groupDeleteCommand())
}

func groupListCommand() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:     "list [FILTER]",
		Short:   "List groups with their lag",
		Args:    requireArgs("filter", 0, 1),
		Example: "minikafka group list",
	}, func(s *session, args []string) error {
		groups, warning, err := s.Groups(s.ctx)
		if err != nil {
			return err
		}
		if warning != "" {
			_, _ = fmt.Fprintf(s.stderr, "Warning: %s\n", warning)
		}
		groups = slices.DeleteFunc(groups, func(g admin.Group) bool {
			return !strings.Contains(g.Name, strings.Join(args, ""))
		})
		return s.printResult(groups, func() {
			if len(groups) == 0 {
				s.printHint(
					"No groups found. A group is created by its first consumer: minikafka consume TOPIC --group NAME")
			}
			rows := [][]string{{"GROUP", "STATE", "LAG", "PROTOCOL"}}
			for _, g := range groups {
				rows = append(rows, []string{g.Name, g.State, formatCount(g.Lag), g.Type})
			}
			s.printTable(rows...)
		})
	})
}

// groupDescription is the output of "group show": the group's details and diagnostics.
type groupDescription struct {
	*admin.GroupDetail
	Findings []admin.Finding `json:"findings"`
}

func groupShowCommand() *cobra.Command {
	return withCompletion(adminCommand(&cobra.Command{
		Use:     "show GROUP",
		Aliases: []string{"describe"},
		Short:   "Show a group's members, lag and diagnostics",
		Args:    requireArgs("group", 1, 1),
		Example: "minikafka group show billing",
	}, func(s *session, args []string) error {
		g, err := s.Group(s.ctx, args[0])
		if err != nil {
			return s.suggestIfNotFound(err, "group", args[0], s.groupNames)
		}
		findings, err := s.DiagnoseGroup(s.ctx, g)
		if err != nil {
			return err
		}
		return s.printResult(groupDescription{g, findings}, func() {
			s.printf("Group %s is %s: %s, lag %s, coordinator %d.\n\n",
				g.Name, g.State, pluralize(len(g.Members), "member"), formatCount(g.Lag), g.Coordinator)
			s.printTable(offsetRows(g)...)
			if g.Type == admin.StreamsGroupType && len(g.Members) > 0 {
				s.printf("\n")
				s.printTable(taskRows(g)...)
			}
			if len(findings) == 0 {
				s.printf("\nNo problems detected.\n")
			}
			s.printFindings(findings)
		})
	}), (*session).groupNames)
}

func offsetRows(g *admin.GroupDetail) [][]string {
	consumers := map[string]string{"": "none"}
	for _, m := range g.Members {
		consumers[m.ID] = m.ClientID + " on " + strings.TrimPrefix(m.Host, "/")
	}
	rows := [][]string{{"TOPIC", "PARTITION", "COMMITTED", "HIGH-WATERMARK", "LAG", "CONSUMER"}}
	if g.Type == admin.ShareGroupType {
		rows[0][2] = "START-OFFSET"
		rows[0][5] = "CONSUMERS"
	}
	for _, o := range g.Offsets {
		consumer := consumers[o.Member]
		if g.Type == admin.ShareGroupType {
			consumer = fmt.Sprint(countAssignedMembers(g.Members, o.Topic, o.Partition))
		}
		committed := "none"
		if o.Committed >= 0 {
			committed = formatCount(o.Committed)
		}
		rows = append(rows, []string{
			o.Topic, fmt.Sprint(o.Partition), committed, formatCount(o.HighWatermark), formatCount(o.Lag), consumer,
		})
	}
	return rows
}

func taskRows(g *admin.GroupDetail) [][]string {
	format := func(tasks []string) string { return cmp.Or(strings.Join(tasks, ","), "none") }
	rows := [][]string{{"MEMBER", "PROCESS", "ACTIVE-TASKS", "STANDBY-TASKS"}}
	for _, m := range g.Members {
		rows = append(rows, []string{
			m.ClientID, m.Streams.ProcessID, format(m.Streams.ActiveTasks), format(m.Streams.StandbyTasks),
		})
	}
	return rows
}

func countAssignedMembers(members []admin.Member, topic string, partition int32) (n int) {
	for _, m := range members {
		for _, t := range m.Partitions {
			if t.Topic == topic && slices.Contains(t.Partitions, partition) {
				n++
			}
		}
	}
	return n
}

func groupResetCommand() *cobra.Command {
	var topics []string
	var to string
	var dryRun bool
	cmd := &cobra.Command{
		Use:     "reset GROUP --to POSITION",
		Short:   "Reset the offsets of an inactive consumer group or share group",
		Args:    requireArgs("group", 1, 1),
		Example: "minikafka group reset billing --to earliest --dry-run\nminikafka group reset billing --to @2h --topic orders",
	}
	f := cmd.Flags()
	f.StringVar(&to, "to", "",
		"target position: earliest, latest, an offset, -10 (last ten of each partition), @2h (two hours ago) or @2026-01-31T12:00:00Z")
	f.StringSliceVar(&topics, "topic", nil, "topics to reset (default: all topics with committed offsets)")
	f.BoolVar(&dryRun, "dry-run", false, "print the new offsets without committing them")
	return withCompletion(adminCommand(cmd, func(s *session, args []string) error {
		target, err := parsePosition(to)
		if err != nil {
			return usageError("invalid --to %w", err)
		}
		offsetChanges, err := s.resetOffsets(args[0], admin.OffsetReset{Topics: topics, To: target, DryRun: dryRun})
		if err != nil {
			return err
		}
		return s.printResult(offsetChanges, func() {
			rows := [][]string{{"TOPIC", "PARTITION", "OLD-OFFSET", "NEW-OFFSET"}}
			for _, m := range offsetChanges {
				from := "none"
				if m.From >= 0 {
					from = formatCount(m.From)
				}
				rows = append(rows, []string{m.Topic, fmt.Sprint(m.Partition), from, formatCount(m.To)})
			}
			s.printTable(rows...)
			if dryRun {
				s.printf("Dry run: no offsets were changed.\n")
			}
		})
	}), (*session).groupNames)
}

// resetOffsets resets a group's offsets, with suggestions for misspelled names.
func (s *session) resetOffsets(group string, reset admin.OffsetReset) ([]admin.OffsetChange, error) {
	if _, err := s.Group(s.ctx, group); err != nil {
		return nil, s.suggestIfNotFound(err, "group", group, s.groupNames)
	}
	for _, topic := range reset.Topics {
		if _, err := s.lookupTopic(topic); err != nil {
			return nil, err
		}
	}
	return s.ResetGroupOffsets(s.ctx, group, reset)
}

func groupDeleteCommand() *cobra.Command {
	return withCompletion(adminCommand(&cobra.Command{
		Use:     "delete GROUP…",
		Short:   "Delete inactive groups and their committed offsets",
		Args:    requireArgs("group", 1, -1),
		Example: "minikafka group delete billing",
	}, func(s *session, args []string) error {
		return s.applyToEach("Deleted group %s.\n", args, func(name string) error {
			err := s.DeleteInactiveGroup(s.ctx, name)
			if errors.Is(err, admin.ErrRejected) {
				return fmt.Errorf("%w (see minikafka group show %s)", err, name)
			}
			return s.suggestIfNotFound(err, "group", name, s.groupNames)
		})
	}), (*session).groupNames)
}
