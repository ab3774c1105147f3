package testapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/humanize"
)

// listFaults returns the rules, oldest first. A rule that should have fired and has not has a Warning.
func (k *Kit) listFaults(ctx context.Context) []Fault {
	ctx, cancel := context.WithTimeout(ctx, groupListTimeout)
	defer cancel()
	list := []Fault{}
	for _, rule := range k.Faults.copyRules() {
		switch {
		case rule.watcher != nil && rule.nearMiss != "":
			rule.Warning = rule.describeMissingEffect() + "."
		case rule.Fired == 0 && rule.Probability == 0:
			rule.Warning = fmt.Sprintf("Fault rule %d (%s) never fired: %s.",
				rule.ID, rule.describe(), k.explainUnfired(ctx, &rule))
		}
		list = append(list, rule.Fault)
	}
	return list
}

// faultWarnings returns the warnings of all rules.
func (k *Kit) faultWarnings(ctx context.Context) []string {
	warnings := []string{}
	for _, fault := range k.listFaults(ctx) {
		if fault.Warning != "" {
			warnings = append(warnings, fault.Warning)
		}
	}
	return warnings
}

// describe returns the selectors of the rule, such as "Produce, topic orders".
func (r *faultRule) describe() string {
	parts := []string{cmp.Or(r.event, r.API, "any API")}
	if r.Group != "" {
		parts = append(parts, "group "+humanize.Name(r.Group))
	}
	if r.Topic != "" {
		parts = append(parts, "topic "+r.Topic)
	}
	if r.Partition != nil {
		parts = append(parts, fmt.Sprint("partition ", *r.Partition))
	}
	if r.ClientID != "" {
		parts = append(parts, "client "+humanize.Name(r.ClientID))
	}
	if r.Node != nil {
		parts = append(parts, fmt.Sprint("node ", *r.Node))
	}
	return strings.Join(parts, ", ")
}

// explainUnfired returns the most probable reason why a rule has not fired.
func (k *Kit) explainUnfired(ctx context.Context, rule *faultRule) string {
	return cmp.Or(
		rule.nearMiss,
		k.explainMissingTarget(rule),
		k.explainGroupMismatch(ctx, rule),
		"no matching request has arrived since it was added",
	)
}

// explainMissingTarget names the topic, partition or node of a rule if it does not exist, or returns "".
func (k *Kit) explainMissingTarget(rule *faultRule) string {
	n, err := k.latestBroker()
	if err != nil {
		return err.Error()
	}
	image := n.Cluster.Image()
	topic := image.TopicByName(rule.Topic)
	switch {
	case rule.Topic != "" && topic == nil:
		return fmt.Sprintf("topic %s does not exist", rule.Topic)
	case topic != nil && rule.Partition != nil && int(*rule.Partition) >= len(topic.Partitions):
		return fmt.Sprintf("the last partition of topic %s is %d", rule.Topic, len(topic.Partitions)-1)
	case rule.Node != nil && image.Broker(*rule.Node) == nil:
		return fmt.Sprintf("broker %d does not exist", *rule.Node)
	}
	return ""
}

// heartbeatAPI returns the API with which the members of a type of group, as in ListGroups, keep their
// membership.
func heartbeatAPI(groupType string) string {
	switch strings.ToLower(groupType) {
	case "consumer":
		return "ConsumerGroupHeartbeat"
	case "share":
		return "ShareGroupHeartbeat"
	case "streams":
		return "StreamsGroupHeartbeat"
	}
	return "Heartbeat"
}

// explainGroupMismatch returns the reason why no group can match a rule, or "". The cases are:
//   - The rule's group does not exist.
//   - The rule's API belongs to a group protocol that none of the selected groups uses.
func (k *Kit) explainGroupMismatch(ctx context.Context, rule *faultRule) string {
	heartbeat := rule.API
	if slices.Contains([]string{"JoinGroup", "SyncGroup", "LeaveGroup"}, rule.API) {
		heartbeat = "Heartbeat"
	}
	isMembershipAPI := strings.HasSuffix(heartbeat, "Heartbeat")
	if rule.Group == "" && !isMembershipAPI {
		return ""
	}
	groups, ok := k.listAllGroups(ctx)
	if !ok {
		return ""
	}
	if rule.Group != "" {
		groups = slices.DeleteFunc(groups, func(g kmsg.ListGroupsResponseGroup) bool { return g.Group != rule.Group })
		if len(groups) == 0 {
			return fmt.Sprintf("group %s does not exist", humanize.Name(rule.Group))
		}
	}
	usesAPI := func(g kmsg.ListGroupsResponseGroup) bool { return heartbeatAPI(g.GroupType) == heartbeat }
	if !isMembershipAPI || len(groups) == 0 || slices.ContainsFunc(groups, usesAPI) {
		return ""
	}
	return fmt.Sprintf("the members of group %s send %s instead; the events rebalance, evict and failCommit "+
		"work with both classic and KIP-848 groups", humanize.Name(groups[0].Group), heartbeatAPI(groups[0].GroupType))
}

// groupListTimeout limits the wait for the coordinators when a warning is worded.
const groupListTimeout = time.Second

// listAllGroups is like listGroups for the whole cluster. ok is false if some may be missing.
func (k *Kit) listAllGroups(ctx context.Context) (groups []kmsg.ListGroupsResponseGroup, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, groupListTimeout)
	defer cancel()
	n, err := k.latestBroker()
	if err != nil {
		return nil, false
	}
	for b := range n.Cluster.Image().Brokers() {
		if _, isLocal := k.registrations.Load(b.ID); !isLocal {
			return nil, false
		}
	}
	groups, err = k.listGroups(ctx)
	return groups, err == nil
}
