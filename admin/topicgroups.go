package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
)

// TopicGroup is a group of any type that subscribes to a topic, or has offsets or the state of a
// streams application in it.
type TopicGroup struct {
	Name string `json:"name"`
	// MemberCount is that of the whole group, or -1 if it is unknown.
	MemberCount int `json:"memberCount"`
}

// TopicGroups holds the groups of some topics.
type TopicGroups struct {
	// ByTopic has an entry for each topic. The groups with members come first.
	ByTopic map[string][]TopicGroup `json:"byTopic"`
	// IsComplete is false if a topic may have further groups. A Gap or an omission then says why.
	IsComplete bool `json:"isComplete"`
}

// GroupsOfTopics returns the groups of topics, without those of locks. It describes none if the cluster
// has more than maxGroups. The number of requests does not depend on that of the topics.
func (c *Cluster) GroupsOfTopics(ctx context.Context, topics []*Topic, maxGroups int) TopicGroups {
	result := TopicGroups{ByTopic: make(map[string][]TopicGroup, len(topics))}
	for _, t := range topics {
		result.ByTopic[t.Name] = []TopicGroup{}
	}
	own := NewCluster(c.raw) // It has only the gaps of this operation.
	awaitAccess := InBackground(func() error { return own.checkListsAllGroups(ctx) })
	groups, err := own.GroupSummaries(ctx)
	groups = slices.DeleteFunc(groups, func(g Group) bool { return !IsApplicationGroup(g.Name) })
	if len(groups) > maxGroups {
		cause := fmt.Sprintf("the cluster has %d groups; add --usage to read them all", len(groups))
		own.RecordGaps(Gap{Action: omitAction, Subject: "the groups", Cause: cause})
		groups = nil
	}
	recordError := func(subject string, err error) {
		if !own.Omit("some groups", err) {
			own.recordFailure("describe", subject, err)
		}
	}
	recordError("the groups", cmp.Or(err, withGroupReadPermit(ctx, func() error {
		own.describeGroups(ctx, groups, func(g *GroupDetail) {
			recordError("group "+humanize.Name(g.Name), g.describeErr)
			for _, topic := range g.usedTopics() {
				if list, isListed := result.ByTopic[topic]; isListed {
					result.ByTopic[topic] = append(list, TopicGroup{g.Name, g.MemberCount})
				}
			}
		})
		return awaitAccess()
	})))

	for _, list := range result.ByTopic {
		slices.SortFunc(list, func(a, b TopicGroup) int {
			return cmp.Or(cmp.Compare(min(b.MemberCount, 1), min(a.MemberCount, 1)), cmp.Compare(a.Name, b.Name))
		})
	}
	gaps := own.Gaps()
	for _, g := range gaps {
		g.OmitsEntries = false // IsComplete shows it, and a list of topics still has all its entries.
		c.RecordGaps(g)
	}
	result.IsComplete = len(gaps) == 0
	return result
}

// checkListsAllGroups returns an error if the principal lacks Describe on the cluster, without which
// ListGroups silently omits groups.
func (c *Cluster) checkListsAllGroups(ctx context.Context) error {
	resp, err := kclient.DescribeCluster(ctx, c.raw)
	switch {
	case kclient.IsUnsupported(err): // DescribeACLs needs the same ACL, but its denial shows in the audit log.
		if _, err := c.ACLs(ctx); !kclient.IsUnsupported(err) && !hasErrorCode(err, kerr.SecurityDisabled) {
			return err
		}
	case err != nil:
		return err
	case resp.ClusterAuthorizedOperations&(1<<kadm.OpDescribe) == 0:
		return kerr.ClusterAuthorizationFailed
	}
	return nil
}

// offsetTopics returns the sorted topics of the group's assignments and offsets.
func (v *GroupDetail) offsetTopics() (names []string) {
	for i := range v.Offsets {
		names = append(names, v.Offsets[i].Topic)
	}
	return slices.Compact(names)
}

// usedTopics is like offsetTopics, with the subscriptions and the changelogs. A streams group reads a
// changelog only to restore its state, and commits no offsets in it.
func (v *GroupDetail) usedTopics() []string {
	names := slices.Concat(v.subscribedTopics, v.offsetTopics())
	if v.topology != nil {
		for i := range v.topology.subtopologies {
			for _, t := range v.topology.subtopologies[i].StateChangelogTopics {
				names = append(names, t.Topic)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
