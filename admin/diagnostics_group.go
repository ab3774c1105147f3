package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
)

// WhyGroup says what holds up a group.
func (c *Cluster) WhyGroup(ctx context.Context, g *GroupDetail) ([]Finding, error) {
	all := append(memberFindings(g), offsetFindings(g)...)
	set := kadm.TopicsSet{}
	for _, o := range g.Offsets {
		set.Add(o.Topic, o.Partition)
	}
	if len(set) > 0 {
		m, err := c.Metadata(ctx, set.Topics()...)
		if err != nil {
			return nil, err
		}
		topics, err := c.topicFindings(ctx, m.Topics, set.Lookup)
		if err != nil {
			return nil, err
		}
		all = append(all, topics...)
	}
	return all, nil
}

// memberFindings are about a rebalance that does not come to an end.
func memberFindings(g *GroupDetail) (all []Finding) {
	switch g.State {
	case "PreparingRebalance":
		all = append(all, Finding{
			"The group does not read: it waits until all members have joined again",
			"One of them has not asked since the rebalance began, most often because it works on what its last poll gave it: " + names(g.Members) + ".",
			"It joins with its next poll, or is removed after its max.poll.interval.ms (5 minutes). Look for the one that works long; give it a smaller max.poll.records.",
		})
	case "CompletingRebalance":
		all = append(all, Finding{
			"The group does not read: it waits for its assignment",
			"The member that leads the group has not sent it yet: it is one of " + names(g.Members) + ".",
			"If this lasts, the leader hangs: it is removed after its session.timeout.ms.",
		})
	}
	for _, m := range g.Members { // by the protocol of KIP-848
		if kept := keeps(m); kept != "" {
			all = append(all, Finding{
				"Other members wait for " + kept,
				fmt.Sprintf("%s still reads them and has to give them up.", name(m)),
				"It does so with its next poll, or is removed after its max.poll.interval.ms (5 minutes). If this lasts, it works long on one poll, or hangs.",
			})
		}
	}
	return all
}

// keeps names what a member reads but is not to read any more.
func keeps(m Member) string {
	if m.Target == nil {
		return ""
	}
	target, kept := kadm.TopicsSet{}, []string{}
	for _, t := range m.Target {
		target.Add(t.Topic, t.Partitions...)
	}
	for _, t := range m.Partitions {
		for _, p := range t.Partitions {
			if !target.Lookup(t.Topic, p) {
				kept = append(kept, fmt.Sprintf("%s-%d", t.Topic, p))
			}
		}
	}
	return strings.Join(kept[:min(len(kept), 10)], ", ")
}

func name(m Member) string {
	return fmt.Sprintf("%s on %s", m.Client, strings.TrimPrefix(m.Host, "/"))
}

func names(members []Member) string {
	var all []string
	for _, m := range members[:min(len(members), 10)] {
		all = append(all, name(m))
	}
	return strings.Join(all, ", ")
}

// offsetFindings are about partitions that nobody reads, and records that were deleted before somebody did.
func offsetFindings(g *GroupDetail) (all []Finding) {
	if len(g.Members) == 0 && g.Lag > 0 {
		all = append(all, Finding{
			fmt.Sprintf("Nobody reads: %d offsets wait", g.Lag),
			"The group has no member. Its consumers have ended, do not reach broker " + fmt.Sprint(g.Coordinator) + ", or were silent for longer than their session.timeout.ms.",
			"Start one with group.id=" + g.Name + ". If one runs, look into its log for where it tries to connect.",
		})
	}
	var unread []string
	for _, o := range g.Offsets {
		if o.Member == "" && o.Lag > 0 && g.State == "Stable" {
			unread = append(unread, fmt.Sprintf("%s-%d", o.Topic, o.Partition))
		}
		if o.Committed >= 0 && o.Committed < o.Start {
			all = append(all, Finding{
				fmt.Sprintf("%s-%d: the group's next offset, %d, is not there any more", o.Topic, o.Partition, o.Committed),
				fmt.Sprintf("The log begins at %d: records were deleted before the group has read them (retention.ms, retention.bytes).", o.Start),
				"Its consumer goes on where its auto.offset.reset says. Keep records for longer, or read faster.",
			})
		}
	}
	if len(unread) > 0 {
		all = append(all, Finding{
			"No member reads " + strings.Join(unread[:min(len(unread), 10)], ", "),
			"The group has offsets there, but none of its members subscribes to the topic, or assigns itself these partitions.",
			"Subscribe to it again, or delete the group's offsets of the topic.",
		})
	}
	return slices.Clip(all)
}
