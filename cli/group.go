package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/logguard"
	"minikafka/internal/spec/catchup"
	"minikafka/lock"
)

func groupCommand() *cobra.Command {
	return parentCommand("group", "Show the lag of consumer groups, and reset their offsets",
		groupListCommand(), groupShowCommand(), groupResetCommand(), groupDeleteOffsetsCommand(), groupDeleteCommand(),
		groupRemoveMemberCommand(), groupWaitCommand(), groupTestCommand())
}

func groupListCommand() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:     "list [FILTER]",
		Short:   "List groups with their lag",
		Example: "minikafka group list",
	}, func(s *session, args []string) error {
		groups, err := s.Groups(s.ctx)
		if err != nil {
			return err
		}
		groups = slices.DeleteFunc(groups, func(g admin.Group) bool {
			return !strings.Contains(g.Name, strings.Join(args, "")) || strings.HasPrefix(g.Name, lock.GroupPrefix)
		})
		return s.printResult(groups, func() {
			if len(groups) == 0 && s.isComplete() {
				s.printHint(
					"No groups found. A group is created by its first consumer: minikafka consume TOPIC --group NAME")
			}
			rows := [][]string{{"GROUP", "STATE", "LAG", "PROTOCOL"}}
			for _, g := range groups {
				rows = append(rows, []string{humanize.Name(g.Name), g.State, formatCount(g.Lag), g.Type})
			}
			s.printTable(rows...)
		})
	})
}

// groupDescription is the output of "group show": the group's details and diagnostics.
type groupDescription struct {
	*admin.GroupDetail
	explain.Summary
	Forecasts []catchup.Forecast `json:"forecasts"`
}

func groupShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "show GROUP",
		Short:   "Show a group's members and lag, whether it will catch up, and where its records stop",
		Example: "minikafka group show billing\nminikafka group show billing --measure 30s",
	}
	measure := cmd.Flags().Duration("measure", 0,
		"watch the group for up to this long if the brokers do not know its rates (default 20s on a terminal)")
	return withCompletion(withOutputFlag(addConnectFlag(cmd), func(s *session, args []string) error {
		if *measure < 0 {
			return usageError("invalid --measure %s: must not be negative", *measure)
		}
		connectors, err := s.startConnectCheck(explain.Selector{Group: args[0]})
		if err != nil {
			return err
		}
		defer connectors.print()
		var d groupDescription
		err = s.withTimeout(requestTimeout, func() (err error) {
			d.GroupDetail, d.Summary, err = s.ExplainGroup(s.ctx, args[0])
			if err != nil {
				return withSummary(s.suggestIfNotFound(err, "group", args[0], s.groupNames), err, d.Summary)
			}
			return nil
		})
		if err != nil {
			return err
		}
		if s.output == "table" {
			s.printGroup(d.GroupDetail, d.Summary)
		}
		connectors.addTo(&d.Summary, d.Offsets...)

		polls := new(catchup.Store)
		d.Forecasts = s.ForecastLag(s.ctx, d.GroupDetail, polls)
		limit := *measure
		isWorthwhile := slices.ContainsFunc(d.Forecasts, needsMeasuring)
		isInteractive := s.output == "table" && logguard.IsTerminal(cmd.OutOrStdout())
		if isWorthwhile && isInteractive && !cmd.Flags().Changed("measure") {
			limit = terminalMeasureTime
		}
		lacksRate := func(f catchup.Forecast) bool {
			return f.Trend == catchup.Unknown || (f.Trend == catchup.NoMembers && f.In == nil)
		}
		if limit > 0 && slices.ContainsFunc(d.Forecasts, lacksRate) {
			connectors.print()
			d.Forecasts = s.measureLag(args[0], polls, limit, d.Forecasts)
		}
		return s.printResult(d, func() {
			s.printForecasts(d.Forecasts)
			if isWorthwhile && limit == 0 {
				s.printf("\nTo measure the rates, add --measure 30s.\n")
			}
		})
	}), (*session).groupNames)
}

func (s *session) printGroup(g *admin.GroupDetail, summary explain.Summary) {
	members := humanize.Count(len(g.Members), "member")
	if g.HasHiddenMembers() {
		members = "? members"
	}
	s.printf("Group %s is %s: %s, lag %s, coordinator %d.\n\n",
		humanize.Name(g.Name), g.State, members, formatCount(g.Lag), g.Coordinator)
	s.printTable(offsetRows(g)...)
	if g.Type == admin.StreamsGroupType && len(g.Members) > 0 {
		s.printf("\n")
		s.printTable(taskRows(g)...)
	}
	s.printSummary(summary)
	if g.Disconnected == nil {
		s.printf("\nThe broker did not report which members are disconnected.\n")
	}
}

func offsetRows(g *admin.GroupDetail) [][]string {
	consumers := map[string]string{"": "none"}
	if g.HasHiddenMembers() {
		consumers[""] = "?"
	}
	for _, m := range g.Members {
		consumers[m.ID] = humanize.Name(m.ClientID) + " on " + strings.TrimPrefix(m.Host, "/")
		if g.MayNameEarlierClient(m) {
			consumers[m.ID] = "instance " + humanize.Name(*m.GroupInstanceID) + ", first joined as " + consumers[m.ID]
		}
		if g.IsDisconnected(m.ID) {
			consumers[m.ID] += " (disconnected)"
		}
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
		if o.Committed >= 0 || o.IsUnavailable() {
			committed = formatCount(o.Committed)
		}
		rows = append(rows, []string{
			humanize.Name(o.Topic), fmt.Sprint(o.Partition), committed, formatCount(o.HighWatermark),
			formatCount(o.Lag), consumer,
		})
	}
	return rows
}

func taskRows(g *admin.GroupDetail) [][]string {
	format := func(tasks []string) string { return cmp.Or(humanize.Names(tasks, ","), "none") }
	rows := [][]string{{"MEMBER", "PROCESS", "ACTIVE-TASKS", "STANDBY-TASKS"}}
	for _, m := range g.Members {
		rows = append(rows, []string{
			humanize.Name(m.ClientID), humanize.Name(m.Streams.ProcessID), format(m.Streams.ActiveTasks),
			format(m.Streams.StandbyTasks),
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
	var reset admin.OffsetReset
	cmd := &cobra.Command{
		Use:   "reset GROUP (--to POSITION | --shift-by N)",
		Short: "Reset the offsets of an inactive consumer group or share group",
		Example: `minikafka group reset billing --to earliest --dry-run
minikafka group reset billing --to @2h --topic orders
minikafka group reset billing --to 42 --topic orders --partition 0
minikafka group reset billing --shift-by -10
minikafka group reset reports --create --to latest --topic orders`,
	}
	f := cmd.Flags()
	to := f.String("to", "",
		"target position: earliest, latest, an offset, -10 (last ten of each partition), @2h (two hours ago) or @2026-01-31T12:00:00Z")
	f.Int64Var(&reset.ShiftBy, "shift-by", 0, "move the committed offsets forward, or back if negative, within the log")
	f.StringSliceVar(&reset.Topics, "topic", nil, "topics to reset (default: all topics with committed offsets)")
	f.Int32SliceVarP(&reset.Partitions, "partition", "p", nil, "reset only these partitions of --topic, such as 0,3")
	f.BoolVar(&reset.Create, "create", false, "create the consumer group if it does not exist; requires --topic")
	f.BoolVar(&reset.DryRun, "dry-run", false, "print the new offsets without committing them")
	withGuard(cmd, admin.Deletion)
	return withCompletion(adminCommand(cmd, func(s *session, args []string) (err error) {
		isShift := f.Changed("shift-by")
		needsAbsolutePosition := f.Changed("to") || reset.Create
		needsTopic := reset.Create || len(reset.Partitions) > 0
		switch {
		case isShift && needsAbsolutePosition:
			return usageError("--shift-by cannot be combined with --to or --create")
		case isShift && reset.ShiftBy == 0:
			return usageError("invalid --shift-by 0: must be positive or negative")
		case len(reset.Topics) == 0 && needsTopic:
			return usageError("--partition and --create require --topic")
		case !isShift && !f.Changed("to"):
			return usageError("%s: missing --to or --shift-by, such as --to earliest", cmd.CommandPath())
		case !isShift:
			reset.To, err = parsePosition(*to)
			if err != nil {
				return usageError("invalid --to %w", err)
			}
		}
		changes, err := s.resetOffsets(args[0], reset)
		if err != nil {
			return err
		}
		if len(changes) == 0 {
			return exitErrorf(exitNotFound, "group %s has no committed offsets to reset; use --topic with --to",
				humanize.Name(args[0]))
		}
		return s.printOffsetChanges(changes, "OFFSET")
	}), (*session).groupNames)
}

// printOffsetChanges prints the result of a command that moves or deletes offsets. column names the kind
// of offset.
func (s *session) printOffsetChanges(changes []admin.OffsetChange, column string) error {
	format := func(offset int64) string {
		if offset < 0 {
			return "none"
		}
		return formatCount(offset)
	}
	return s.printResult(changes, func() {
		rows := [][]string{{"TOPIC", "PARTITION", "OLD-" + column, "NEW-" + column}}
		for _, c := range changes {
			rows = append(rows, []string{c.Topic, fmt.Sprint(c.Partition), format(c.From), format(c.To)})
		}
		s.printTable(rows...)
		if s.DryRun {
			s.printf("Dry run: no offsets were changed.\n")
		}
	})
}

func groupDeleteOffsetsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete-offsets GROUP --topic TOPIC",
		Short: "Delete a group's offsets for a topic that it no longer consumes",
		Example: `minikafka group delete-offsets billing --topic orders --dry-run
minikafka group delete-offsets billing --topic orders --partition 0`,
	}
	f := cmd.Flags()
	topic := f.String("topic", "", "topic whose offsets to delete")
	partitions := f.Int32SliceP("partition", "p", nil, "delete only the offsets of these partitions, such as 0,3")
	withGuard(cmd, admin.Deletion)
	return withCompletion(adminCommand(withDryRun(cmd), func(s *session, args []string) error {
		if *topic == "" {
			return usageError("%s: --topic is required; to delete all offsets, use minikafka group delete",
				cmd.CommandPath())
		}
		if s.guard.asksAboutDeletion() {
			if _, err := s.confirmOffsetChanges(args[0], func() ([]admin.OffsetChange, error) {
				return s.DeleteGroupOffsets(s.ctx, args[0], *topic, *partitions, true)
			}); err != nil {
				return err
			}
		}
		changes, err := s.DeleteGroupOffsets(s.ctx, args[0], *topic, *partitions, s.DryRun)
		if err != nil {
			return err
		}
		return s.printOffsetChanges(changes, "OFFSET")
	}), (*session).groupNames)
}

// resetOffsets resets a group's offsets, with suggestions for misspelled names.
func (s *session) resetOffsets(group string, reset admin.OffsetReset) ([]admin.OffsetChange, error) {
	switch _, err := s.Group(s.ctx, group); {
	case err == nil, reset.Create && admin.IsNotFound(err):
	case admin.IsNotFound(err) && len(reset.Topics) > 0:
		return nil, fmt.Errorf("%w\nTo set the offsets of a new group, add --create",
			s.suggestIfNotFound(err, "group", group, s.groupNames))
	default:
		return nil, s.suggestIfNotFound(err, "group", group, s.groupNames)
	}
	for _, topic := range reset.Topics {
		if _, err := s.lookupTopic(topic); err != nil {
			return nil, err
		}
	}
	if err := s.rejectOffsetBeyondEnd(group, reset); err != nil {
		return nil, err
	}
	if s.guard.asksAboutDeletion() {
		preview := reset
		preview.DryRun = true
		changes, err := s.confirmOffsetChanges(group, func() ([]admin.OffsetChange, error) {
			return s.ResetGroupOffsets(s.ctx, group, preview)
		})
		if err != nil {
			return nil, err
		}
		reset.Previewed = map[string]map[int32]int64{} // The records that arrive during the question are not skipped.
		for _, c := range changes {
			if reset.Previewed[c.Topic] == nil {
				reset.Previewed[c.Topic] = map[int32]int64{}
			}
			reset.Previewed[c.Topic][c.Partition] = c.To
		}
	}
	return s.ResetGroupOffsets(s.ctx, group, reset)
}

// rejectOffsetBeyondEnd fails if no selected partition reaches the offset of a reset.
// Clamping that offset would skip all records.
func (s *session) rejectOffsetBeyondEnd(group string, reset admin.OffsetReset) error {
	target, _ := strconv.ParseInt(reset.To, 10, 64)
	if target <= 0 {
		return nil
	}
	reset.DryRun = true
	changes, err := s.ResetGroupOffsets(s.ctx, group, reset)
	if err != nil || len(changes) == 0 {
		return err
	}
	highest := slices.MaxFunc(changes, func(a, b admin.OffsetChange) int { return cmp.Compare(a.To, b.To) })
	if highest.To >= target {
		return nil
	}
	return usageError("--to %d is beyond the end of %s-%d, which is offset %d; to skip all records, use --to latest",
		target, highest.Topic, highest.Partition, highest.To)
}

// confirmOffsetChanges asks about the changes that preview returns, and returns them.
func (s *session) confirmOffsetChanges(
	group string, preview func() ([]admin.OffsetChange, error),
) ([]admin.OffsetChange, error) {
	changes, err := preview()
	if err != nil {
		return nil, err
	}
	return changes, s.confirm(s.OffsetChangeEffects(s.ctx, group, changes))
}

func groupDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete GROUP…",
		Short: "Delete inactive groups and their committed offsets",
		Example: `minikafka group delete billing --dry-run
minikafka group delete billing
minikafka group delete --regex 'console-consumer-.*'`,
	}
	isRegex := addRegexFlag(cmd)
	run := func(s *session, args []string) error {
		if *isRegex {
			return s.deleteMatching(admin.GroupDeleter(), args, false /* ifExists */)
		}
		return s.withTimeout(requestTimeout, func() error { return s.deleteGroups(args) })
	}
	return withCompletion(withOutputFlag(withGuard(withDryRun(cmd), admin.Deletion), run), (*session).groupNames)
}

// deleteGroups deletes the named groups, or previews their deletion in a dry run.
func (s *session) deleteGroups(names []string) error {
	if err := s.confirmDeletion(func() admin.Effects { return s.GroupDeletionEffects(s.ctx, names...) }); err != nil {
		return err
	}
	return s.applyToEach("Deleted group %s.\n", names, func(name string) error {
		err := s.DeleteInactiveGroup(s.ctx, name)
		if err == nil && s.DryRun {
			g, err := s.Group(s.ctx, name)
			if err != nil {
				return err
			}
			s.printDryRun("Would delete group %s and its %s.",
				humanize.Name(name), humanize.Count(len(g.Offsets), "offset"))
		}
		return s.suggestIfNotFound(err, "group", name, s.groupNames)
	})
}

func groupRemoveMemberCommand() *cobra.Command {
	var removal admin.MemberRemoval
	cmd := &cobra.Command{
		Use:   "remove-member GROUP [MEMBER…]",
		Short: "Remove members from a group without waiting for their session timeout",
		Long: "Remove members from a group without waiting for their session timeout. MEMBER is a member ID or a\n" +
			"group.instance.id. A consumer that is still running loses its partitions and rejoins.",
		Example: `minikafka group remove-member billing --disconnected
minikafka group remove-member billing worker-1 --dry-run`,
	}
	cmd.Flags().BoolVar(&removal.Disconnected, "disconnected", false,
		"remove all members that have closed their connection")
	return withCompletion(adminCommand(withDryRun(cmd), func(s *session, args []string) error {
		removal.Members, removal.DryRun = args[1:], s.DryRun
		if removal.Disconnected == (len(removal.Members) > 0) {
			return usageError("%s: give either member IDs or --disconnected", cmd.CommandPath())
		}
		if _, err := s.FindGroup(s.ctx, args[0]); err != nil {
			return s.suggestIfNotFound(err, "group", args[0], s.groupNames)
		}
		removed, err := s.RemoveGroupMembers(s.ctx, args[0], removal)
		if err != nil {
			return err
		}
		return s.printResult(removed, func() {
			verb := s.outcome("Removed", "Would remove")
			for _, m := range removed {
				s.printf("%s member %s (client %s on %s).\n",
					verb, humanize.Name(m.ID), humanize.Name(m.ClientID), strings.TrimPrefix(m.Host, "/"))
			}
			if len(removed) == 0 {
				s.printf("Group %s has no disconnected members.\n", humanize.Name(args[0]))
			}
		})
	}), (*session).groupNames)
}
