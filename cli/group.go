package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/admin"
)

func groupCommand() *cobra.Command {
	return family("group", "List, show, move and delete consumer groups; show says why one is stuck",
		listGroups(), showGroup(), resetGroup(), deleteGroups())
}

func listGroups() *cobra.Command {
	return asks(&cobra.Command{
		Use: "list [PART OF THE NAME]", Short: "List groups with their lag", Args: named("part of the name", 0, 1), Example: "minikafka group list",
	}, func(s *session, args []string) error {
		groups, err := s.Groups(s.ctx)
		if err != nil {
			return err
		}
		groups = slices.DeleteFunc(groups, func(g admin.Group) bool { return !strings.Contains(g.Name, strings.Join(args, "")) })
		return s.show(groups, func() {
			if len(groups) == 0 {
				s.note("There is no such group. One begins with its first consumer: minikafka consume TOPIC --group NAME")
			}
			rows := [][]string{{"GROUP", "STATE", "LAG", "PROTOCOL"}}
			for _, g := range groups {
				rows = append(rows, []string{g.Name, g.State, count(g.Lag), g.Type})
			}
			s.rows(rows...)
		})
	})
}

// shownGroup is a group, and what holds it up.
type shownGroup struct {
	*admin.GroupDetail
	Findings []admin.Finding `json:"findings"`
}

func showGroup() *cobra.Command {
	return completes(asks(&cobra.Command{
		Use: "show GROUP", Aliases: []string{"describe"}, Short: "Show a group's members and lag, and why it is stuck", Args: named("group", 1, 1),
		Example: "minikafka group show billing",
	}, func(s *session, args []string) error {
		g, err := s.Group(s.ctx, args[0])
		if err != nil {
			return s.missing(err, "group", args[0], s.groupNames)
		}
		findings, err := s.WhyGroup(s.ctx, g)
		if err != nil {
			return err
		}
		return s.show(shownGroup{g, findings}, func() {
			s.printf("Group %s is %s: %s, lag %s. Broker %d coordinates it.\n\n", g.Name, g.State, plural(len(g.Members), "member"), count(g.Lag), g.Coordinator)
			s.rows(offsetRows(g)...)
			if len(findings) == 0 {
				s.printf("\nNothing is seen that holds it up.\n")
			}
			s.printFindings(findings)
		})
	}), (*session).groupNames)
}

func offsetRows(g *admin.GroupDetail) [][]string {
	who := map[string]string{"": "nobody"}
	for _, m := range g.Members {
		who[m.ID] = m.Client + " on " + strings.TrimPrefix(m.Host, "/")
	}
	rows := [][]string{{"TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "READ BY"}}
	for _, o := range g.Offsets {
		committed := "none"
		if o.Committed >= 0 {
			committed = count(o.Committed)
		}
		rows = append(rows, []string{o.Topic, fmt.Sprint(o.Partition), committed, count(o.End), count(o.Lag), who[o.Member]})
	}
	return rows
}

func resetGroup() *cobra.Command {
	var topics []string
	var to string
	var dry bool
	cmd := &cobra.Command{
		Use: "reset GROUP --to POSITION", Short: "Have a group without members go on elsewhere", Args: named("group", 1, 1),
		Example: "minikafka group reset billing --to start --dry-run\nminikafka group reset billing --to @2h --topic orders",
	}
	f := cmd.Flags()
	f.StringVar(&to, "to", "", "start, end, an offset, -10 for the last ten of each partition, @2h for those of the last two hours, @2026-01-31T12:00:00Z")
	f.StringSliceVar(&topics, "topic", nil, "these topics; without it all of which the group has offsets")
	f.BoolVar(&dry, "dry-run", false, "only say what would change")
	return completes(asks(cmd, func(s *session, args []string) error {
		where, err := position(to)
		if err != nil {
			return misuse("--to %w", err)
		}
		moves, err := s.reset(args[0], topics, admin.Reset{To: where, DryRun: dry})
		if err != nil {
			return err
		}
		return s.show(moves, func() {
			rows := [][]string{{"TOPIC", "PARTITION", "FROM", "TO"}}
			for _, m := range moves {
				from := "none"
				if m.From >= 0 {
					from = count(m.From)
				}
				rows = append(rows, []string{m.Topic, fmt.Sprint(m.Partition), from, count(m.To)})
			}
			s.rows(rows...)
			if dry {
				s.printf("Nothing is changed: this is a dry run.\n")
			}
		})
	}), (*session).groupNames)
}

type topicMove struct {
	Topic string `json:"topic"`
	admin.Move
}

// reset moves a group in these topics; none: in all of which it has offsets.
func (s *session) reset(group string, topics []string, how admin.Reset) ([]topicMove, error) {
	g, err := s.Group(s.ctx, group)
	if err != nil {
		return nil, s.missing(err, "group", group, s.groupNames)
	}
	if len(topics) == 0 {
		for _, o := range g.Offsets {
			topics = append(topics, o.Topic)
		}
		topics = slices.Compact(topics) // they are in order
	}
	moves := []topicMove{}
	for _, how.Topic = range topics {
		all, err := s.ResetGroup(s.ctx, group, how)
		if err != nil {
			return nil, s.missing(err, "topic", how.Topic, s.topicNames)
		}
		for _, m := range all {
			moves = append(moves, topicMove{how.Topic, m})
		}
	}
	return moves, nil
}

func deleteGroups() *cobra.Command {
	return completes(asks(&cobra.Command{
		Use: "delete GROUP…", Short: "Forget groups without members, and their offsets", Args: named("group", 1, -1), Example: "minikafka group delete billing",
	}, func(s *session, args []string) error {
		answers, err := s.DeleteGroups(s.ctx, args...)
		if err != nil {
			return err
		}
		return s.each("Deleted group %s.\n", args, func(name string) error {
			err := answers[name].Err
			if errors.Is(err, kerr.NonEmptyGroup) {
				return fmt.Errorf("group %s has members that read for it: end them first; minikafka group show %[1]s names them", name)
			}
			return cmp.Or(s.missing(err, "group", name, s.groupNames), nil)
		})
	}), (*session).groupNames)
}
