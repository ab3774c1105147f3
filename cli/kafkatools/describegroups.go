package kafkatools

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// groupMember is a member of a group of either protocol.
type groupMember struct {
	id, instance, host, client string
	epoch                      string // "-" in the classic protocol
	assigned, target           []partition
}

// consumerGroup is a group of either protocol.
type consumerGroup struct {
	name, state, assignor string
	epoch, targetEpoch    string
	members               []groupMember
}

const missing = "-"

// describeGroup asks for a group as one of the new protocol, then as a classic one.
func (a *admin) describeGroup(name string) (*consumerGroup, error) {
	req := kmsg.NewPtrConsumerGroupDescribeRequest()
	req.Groups = []string{name}
	resp, err := ask[*kmsg.ConsumerGroupDescribeResponse](a, req)
	if err != nil {
		return nil, err
	}
	if len(resp.Groups) == 0 || resp.Groups[0].ErrorCode == kerr.GroupIDNotFound.Code || resp.Groups[0].ErrorCode == kerr.UnsupportedVersion.Code {
		return a.describeClassicGroup(name)
	}
	r := resp.Groups[0]
	if err := refusal(r.ErrorCode, r.ErrorMessage); err != nil {
		return nil, thrown(err)
	}
	g := &consumerGroup{name: name, state: r.State, assignor: r.AssignorName, epoch: fmt.Sprint(r.Epoch), targetEpoch: fmt.Sprint(r.AssignmentEpoch)}
	for _, m := range r.Members {
		g.members = append(g.members, groupMember{
			id: m.MemberID, instance: text(m.InstanceID), host: m.ClientHost, client: m.ClientID, epoch: fmt.Sprint(m.MemberEpoch),
			assigned: assignment(m.Assignment), target: assignment(m.TargetAssignment),
		})
	}
	return g, nil
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func assignment(a kmsg.Assignment) []partition {
	var list []partition
	for _, t := range a.TopicPartitions {
		for _, p := range t.Partitions {
			list = append(list, partition{t.Topic, p})
		}
	}
	return list
}

func (a *admin) describeClassicGroup(name string) (*consumerGroup, error) {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{name}
	resp, err := ask[*kmsg.DescribeGroupsResponse](a, req)
	if err != nil {
		return nil, err
	}
	r := resp.Groups[0]
	if err := refusal(r.ErrorCode, r.ErrorMessage); err != nil {
		return nil, thrown(err)
	}
	g := &consumerGroup{name: name, state: r.State, assignor: r.Protocol, epoch: missing, targetEpoch: missing}
	for _, m := range r.Members {
		member := groupMember{id: m.MemberID, instance: text(m.InstanceID), host: m.ClientHost, client: m.ClientID, epoch: missing}
		var assigned kmsg.ConsumerMemberAssignment
		if len(m.MemberAssignment) > 0 {
			if err := assigned.ReadFrom(m.MemberAssignment); err != nil {
				return nil, fmt.Errorf("the assignment of member %s: %w", m.MemberID, err)
			}
		}
		for _, t := range assigned.Topics {
			for _, p := range t.Partitions {
				member.assigned = append(member.assigned, partition{t.Topic, p})
			}
		}
		g.members = append(g.members, member)
	}
	return g, nil
}

func describeGroups(l *line, a *admin) error {
	names, err := groupNames(l, a)
	if err != nil {
		return err
	}
	var groups []*consumerGroup
	for _, name := range names {
		g, err := a.describeGroup(name)
		if err != nil {
			return err
		}
		groups = append(groups, g)
	}
	for _, g := range groups {
		switch {
		case l.has("members"):
			g.printMembers(l)
		case l.has("state"):
			err = g.printState(l, a)
		default:
			err = g.printOffsets(l, a)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// alive says what is special about the group's state.
func (g *consumerGroup) alive(l *line) bool {
	switch g.state {
	case "Dead":
		l.printf("\nError: Consumer group '%s' does not exist.\n", g.name)
		return false
	case "Empty":
		l.complain("\nConsumer group '%s' has no active members.\n", g.name)
	case "Stable":
	default:
		l.complain("\nWarning: Consumer group '%s' is rebalancing.\n", g.name)
	}
	return true
}

func (g *consumerGroup) printState(l *line, a *admin) error {
	if !g.alive(l) {
		return nil
	}
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorKeys = []string{g.name}
	resp, err := ask[*kmsg.FindCoordinatorResponse](a, req)
	if err != nil {
		return err
	}
	c := resp.Coordinators[0]
	if err := refusal(c.ErrorCode, c.ErrorMessage); err != nil {
		return thrown(err)
	}
	coordinator := fmt.Sprintf("%s:%d  (%d)", c.Host, c.Port, c.NodeID)
	row := func(group, coordinator, assignor, state, epoch, target, members string) {
		l.printf("\n%-*s %-*s %-20s %-20s ", max(15, len(g.name)), group, max(25, len(coordinator)), coordinator, assignor, state)
		if l.has("verbose") {
			l.printf("%-15s %-25s ", epoch, target)
		}
		l.printf("%s", members)
	}
	row("GROUP", fmt.Sprintf("%-*s", len(coordinator), "COORDINATOR (ID)"), "ASSIGNMENT-STRATEGY", "STATE", "GROUP-EPOCH", "TARGET-ASSIGNMENT-EPOCH", "#MEMBERS")
	row(g.name, coordinator, cmp.Or(g.assignor, missing), g.state, g.epoch, g.targetEpoch, fmt.Sprint(len(g.members)))
	l.printf("\n")
	return nil
}

// written has partitions as topic:0,1;topic2:0.
func written(partitions []partition) string {
	if len(partitions) == 0 {
		return missing
	}
	partitions = slices.SortedFunc(slices.Values(partitions), comparePartitions)
	var text strings.Builder
	for i, p := range partitions {
		switch {
		case i > 0 && partitions[i-1].topic == p.topic:
			_, _ = fmt.Fprintf(&text, ",%d", p.id)
		case i > 0:
			_, _ = fmt.Fprintf(&text, ";%s:%d", p.topic, p.id)
		default:
			_, _ = fmt.Fprintf(&text, "%s:%d", p.topic, p.id)
		}
	}
	return text.String()
}

func comparePartitions(a, b partition) int {
	return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.id, b.id))
}

func (g *consumerGroup) printMembers(l *line) {
	if !g.alive(l) {
		return
	}
	rows := [][]string{{"GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS", "CURRENT-EPOCH", "CURRENT-ASSIGNMENT", "TARGET-EPOCH", "TARGET-ASSIGNMENT"}}
	static := false
	for _, m := range g.members {
		static = static || m.instance != ""
		target := missing
		if g.targetEpoch != missing {
			target = written(m.target)
		}
		rows = append(rows, []string{g.name, m.id, m.instance, m.host, m.client, fmt.Sprint(len(m.assigned)), m.epoch, written(m.assigned), g.targetEpoch, target})
	}
	widths := []int{15, 15, 17, 15, 15, 15, 15, 20, 15, 20}
	for _, row := range rows[1:] {
		for i := range row {
			widths[i] = max(widths[i], len(row[i]))
		}
	}
	for i, row := range rows {
		if i == 0 {
			l.printf("\n")
		}
		for column, field := range row {
			if column == 2 && !static || column > 5 && !l.has("verbose") {
				continue
			}
			l.printf("%-*s ", widths[column], field)
		}
		l.printf("\n")
	}
}

// offsetRow is a line of --describe.
type offsetRow struct {
	partition
	consumer, host, client string
}

func (g *consumerGroup) printOffsets(l *line, a *admin) error {
	committed, err := a.committed(g.name)
	if err != nil {
		return err
	}
	var rows []offsetRow
	var partitions []partition
	slices.SortStableFunc(g.members, func(a, b groupMember) int { return len(b.assigned) - len(a.assigned) })
	for _, m := range g.members {
		for _, p := range slices.SortedFunc(slices.Values(m.assigned), comparePartitions) {
			rows, partitions = append(rows, offsetRow{p, m.id, m.host, m.client}), append(partitions, p)
		}
	}
	var left []partition
	for p := range committed {
		if !slices.Contains(partitions, p) {
			left = append(left, p)
		}
	}
	slices.SortFunc(left, comparePartitions)
	for _, p := range left {
		rows, partitions = append(rows, offsetRow{p, missing, missing, missing}), append(partitions, p)
	}
	if !g.alive(l) || len(rows) == 0 {
		return nil
	}
	ends, failed, err := a.offsets(partitions, -1)
	if err != nil {
		return err
	}
	table := [][]string{{"GROUP", "TOPIC", "PARTITION", "LEADER-EPOCH", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID"}}
	for _, r := range rows {
		epoch, current, end, lag := missing, missing, missing, missing
		offset, known := committed[r.partition]
		if known {
			current = fmt.Sprint(offset.At)
			if offset.LeaderEpoch >= 0 {
				epoch = fmt.Sprint(offset.LeaderEpoch)
			}
		}
		if at, ok := ends[r.partition]; ok && failed[r.partition] == nil {
			end = fmt.Sprint(at)
			if known {
				lag = fmt.Sprint(at - offset.At)
			}
		}
		table = append(table, []string{g.name, r.topic, fmt.Sprint(r.id), epoch, current, end, lag, r.consumer, r.host, r.client})
	}
	printOffsetTable(l, table)
	return nil
}

func printOffsetTable(l *line, table [][]string) {
	widths := []int{15, 15, 10, 15, 15, 15, 15, 15, 15, 0}
	for _, row := range table[1:] {
		for _, column := range []int{0, 1, 7, 8} {
			widths[column] = max(widths[column], len(row[column]))
		}
	}
	for _, row := range table {
		l.printf("\n")
		for column, field := range row {
			switch {
			case column == 3 && !l.has("verbose"):
			case column == len(row)-1:
				l.printf("%s", field)
			default:
				l.printf("%-*s ", widths[column], field)
			}
		}
	}
	l.printf("\n")
}

// committed are a group's offsets.
func (a *admin) committed(group string) (map[partition]kadm.Offset, error) {
	answers, err := kadm.NewClient(a.Client).FetchOffsets(a.ctx, group)
	if err != nil {
		return nil, err
	}
	offsets := map[partition]kadm.Offset{}
	for topic, partitions := range answers {
		for id, answer := range partitions {
			if answer.Err != nil {
				return nil, answer.Err
			}
			if answer.At >= 0 {
				offsets[partition{topic, id}] = answer.Offset
			}
		}
	}
	return offsets, nil
}
