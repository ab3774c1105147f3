package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/explain"
	"minikafka/internal/spec/groupmember"
	"minikafka/internal/spec/topics"
)

// DiagnoseGroup returns the conditions that block a consumer group: disconnected members, stalled
// rebalances, unconsumed or deleted records, offsets beyond a log's end, the delivery faults of a share
// group, the topics that a streams group lacks, and the topic findings for the group's partitions.
func (c *Cluster) DiagnoseGroup(ctx context.Context, g *GroupDetail) ([]Finding, error) {
	all := append(diagnoseRebalance(g), diagnoseGroupOffsets(g)...)
	if g.Type == "share" {
		var err error
		all, err = c.diagnoseShareGroup(ctx, g)
		if err != nil {
			return nil, err
		}
	}
	if len(g.Disconnected) > 0 {
		all = slices.Insert(all, 0, diagnoseDisconnected(g))
	}
	if g.State == "NotReady" && g.topology != nil {
		all = append(all, g.topology.diagnoseNotReady())
	}
	set := kadm.TopicsSet{}
	for _, o := range g.Offsets {
		set.Add(o.Topic, o.Partition)
	}
	if len(set) > 0 {
		m, err := c.Metadata(ctx, set.Topics()...)
		if err != nil {
			return nil, err
		}
		topics, err := c.diagnosePartitions(ctx, m.Topics, set.Lookup)
		if err != nil {
			return nil, err
		}
		all = slices.Concat(c.diagnoseLogEnds(ctx, g, m.Topics), all, topics)
	}
	return all, nil
}

// diagnoseDisconnected returns the finding about a group's disconnected members.
func diagnoseDisconnected(g *GroupDetail) Finding {
	problem := "A member has disconnected without leaving the group"
	if len(g.Disconnected) > 1 {
		problem = fmt.Sprintf("%d members have disconnected without leaving the group", len(g.Disconnected))
	}
	var cause strings.Builder
	for _, m := range g.Disconnected[:min(len(g.Disconnected), 10)] {
		expiry := "its session timeout starts when the rebalance continues"
		if m.ExpiresInMs >= 0 {
			expiry = fmt.Sprintf("its session expires in %d s", (m.ExpiresInMs+999)/1000)
		}
		member := formatMember(Member{ID: m.MemberID, ClientID: m.ClientID, Host: m.Host})
		fmt.Fprintf(&cause, "Member %s has closed its connection; %s. ", member, expiry)
	}
	if !IsApplicationGroup(g.Name) {
		return Finding{
			Problem: problem,
			Cause:   cause.String() + "A holder keeps its lock until then.",
			Remedy:  "Wait for the session timeout.",
		}
	}
	cause.WriteString("Until then, no other consumer gets its partitions.")
	remedy := "Wait for the session timeout, or run: " + removeMemberCommand(g, "--disconnected")
	couldExpireSooner := func(m groupmember.Disconnected) bool { return !m.IsExempt && !m.HasDisconnectTimeout }
	if slices.ContainsFunc(g.Disconnected, couldExpireSooner) {
		remedy = "In development, start the broker with --expire-disconnected-members " +
			"(minikafka.group.disconnect.timeout.ms=1000) to avoid this wait. " + remedy
	}
	return Finding{Problem: problem, Cause: cause.String(), Remedy: remedy}
}

func removeMemberCommand(g *GroupDetail, argument string) string {
	return explain.Command("group remove-member", g.Name, argument)
}

// diagnoseRebalance returns findings about members that delay a rebalance, unless they are disconnected.
func diagnoseRebalance(g *GroupDetail) (all []Finding) {
	// Even a broker that reports disconnects misses those of a failed host, or from before its own restart.
	ifStopped := " A member that has stopped is removed after its session timeout, or by: " +
		removeMemberCommand(g, "MEMBER")
	cause := "usually because it is still processing its last poll."
	if g.Disconnected == nil {
		cause = "because it is still processing its last poll or has stopped. The broker does not report which."
	}
	// The session of a member that has rejoined is suspended.
	hasNotRejoined := func(m groupmember.Disconnected) bool { return m.ExpiresInMs >= 0 }
	switch {
	case slices.ContainsFunc(g.Disconnected, hasNotRejoined):
	case g.State == "PreparingRebalance":
		all = append(all, Finding{
			Problem: "Rebalance in progress: the group is waiting for all members to rejoin",
			Cause:   "A member has not rejoined, " + cause + " Members: " + formatMembers(g.Members) + ".",
			Remedy: "The member rejoins on its next poll or is removed after max.poll.interval.ms (default 5 minutes). Find the slow consumer and lower its max.poll.records." +
				ifStopped,
		})
	case g.State == "CompletingRebalance":
		all = append(all, Finding{
			Problem: "Rebalance in progress: the group is waiting for its assignment",
			Cause: "The group leader has not sent the assignment yet. The leader is one of: " +
				formatMembers(g.Members) + ".",
			Remedy: "If this persists, the group leader is stalled. It is removed after session.timeout.ms.",
		})
	}
	for _, m := range g.Members { // Only members of consumer and streams groups have a target assignment.
		if pending := pendingRevocations(m); pending != "" && !g.IsDisconnected(m.ID) {
			all = append(all, Finding{
				Problem: "Other members are waiting for partitions " + pending,
				Cause:   fmt.Sprintf("Member %s has not revoked these partitions yet, %s", formatMember(m), cause),
				Remedy: "The member revokes them on its next poll or is removed after max.poll.interval.ms (default 5 minutes)." +
					ifStopped,
			})
		}
	}
	return all
}

// pendingRevocations lists up to 10 partitions that m owns but that are not in its target
// assignment.
func pendingRevocations(m Member) string {
	if m.Target == nil {
		return ""
	}
	target, pending := kadm.TopicsSet{}, []string{}
	for _, t := range m.Target {
		target.Add(t.Topic, t.Partitions...)
	}
	for _, t := range m.Partitions {
		for _, p := range t.Partitions {
			if !target.Lookup(t.Topic, p) {
				pending = append(pending, fmt.Sprintf("%s-%d", humanize.Name(t.Topic), p))
			}
		}
	}
	return strings.Join(pending[:min(len(pending), 10)], ", ")
}

func formatMember(m Member) string {
	return fmt.Sprintf("%s (client %s on %s)",
		humanize.Name(m.ID), humanize.Name(m.ClientID), strings.TrimPrefix(m.Host, "/"))
}

func formatMembers(members []Member) string {
	var all []string
	for _, m := range members[:min(len(members), 10)] {
		all = append(all, formatMember(m))
	}
	return cmp.Or(strings.Join(all, ", "), "none")
}

// diagnoseGroupOffsets returns findings about lagging partitions without a consumer and committed
// offsets below the log start offset.
func diagnoseGroupOffsets(g *GroupDetail) (all []Finding) {
	if len(g.Members) == 0 && g.Lag > 0 {
		client := "a consumer with group.id="
		if g.Type == StreamsGroupType {
			client = "the Kafka Streams application with application.id="
		}
		all = append(all, Finding{
			Problem: fmt.Sprintf("No active consumers: lag is %d", g.Lag),
			Cause: "The group has no members. Its consumers have stopped, cannot reach broker " +
				fmt.Sprint(g.Coordinator) + ", or missed heartbeats for longer than session.timeout.ms.",
			Remedy: "Start " + client + humanize.Name(g.Name) +
				". If one is running, check its log for connection errors.",
		})
	}
	var unassigned []string
	for _, o := range g.Offsets {
		isUnassigned := o.Member == "" && !g.HasHiddenMembers() && !g.HasUnknownAssignments()
		if isUnassigned && o.Lag > 0 && g.State == "Stable" {
			unassigned = append(unassigned, fmt.Sprintf("%s-%d", o.Topic, o.Partition))
		}
		if o.Committed >= 0 && o.Committed < o.LogStartOffset && !topics.IsLockToken(g.Name, o.Topic) {
			all = append(all, Finding{
				Problem: fmt.Sprintf("%s-%d: committed offset %d is out of range", o.Topic, o.Partition, o.Committed),
				Cause: fmt.Sprintf(
					"The log start offset is %d: records were deleted before the group consumed them (retention.ms, retention.bytes).",
					o.LogStartOffset),
				Remedy: "Consumers resume according to auto.offset.reset. Increase retention or consume faster, " +
					"unless minikafka cluster losses shows that the records were lost.",
			})
		}
	}
	if len(unassigned) > 0 {
		all = append(all, Finding{
			Problem: "No member is assigned to " + strings.Join(unassigned[:min(len(unassigned), 10)], ", "),
			Cause:   "The group has committed offsets for these partitions, but no member subscribes to the topic or is assigned to them.",
			Remedy:  "Subscribe to the topic again, or delete the group's offsets for it.",
		})
	}
	return slices.Clip(all)
}
