package apply

import (
	"context"
	"slices"
	"strings"

	"minikafka/admin"
)

// markDataLoss sets DataLoss of the changed configs and of the deleted and grown topics, from the cluster's records.
func (p *plan) markDataLoss(ctx context.Context, cluster *admin.Cluster) error {
	var shrunk []string
	for _, c := range p.changes {
		if c.step == stepDeleteTopics || lowersFactor(c) {
			shrunk = append(shrunk, c.Name)
		}
	}
	records := cluster.TopicRecordCounts(ctx, shrunk...)
	for _, c := range p.changes {
		count, exists := records[c.Name]
		if exists && c.step == stepDeleteTopics {
			c.DataLoss = admin.TopicDeletionLoss(c.Name, count)
		}
		if exists && count == 0 && lowersFactor(c) {
			c.DataLoss = ""
		}
		if c.step == stepAddPartitions {
			for _, effect := range cluster.GrowthEffects(ctx, c.Name) {
				c.DataLoss = effect.Message
			}
		}
	}
	updates := slices.DeleteFunc(slices.Clone(p.changes), func(c *Change) bool {
		hasTopicConfigs := c.Kind == Topics || c.Kind == Brokers
		return !hasTopicConfigs || c.Action != Update
	})
	losses, err := cluster.ConfigLosses(ctx, configChanges(updates))
	for _, loss := range losses {
		for _, c := range updates {
			c.addLoss(loss)
		}
	}
	return wrapError("check the changed configs for data loss", err)
}

// configChanges merges the changes of each resource, because a new default and a new override can offset each other.
func configChanges(updates []*Change) admin.ConfigChanges {
	changes := admin.ConfigChanges{}
	for _, c := range updates {
		r := c.resource.configResource()
		merged := changes[r]
		if merged.Set == nil {
			merged.Set = map[string]*string{}
		}
		for key, value := range c.set {
			merged.Set[key] = &value
		}
		merged.Unset = append(merged.Unset, c.unset...)
		changes[r] = merged
	}
	return changes
}

// addLoss adds loss to DataLoss if c causes it.
func (c *Change) addLoss(loss admin.ConfigLoss) {
	if c.resource.configResource() != loss.Resource {
		return
	}
	_, isSet := c.set[loss.Name]
	if !isSet && !slices.Contains(c.unset, loss.Name) {
		return
	}
	if isSet && c.DataLoss == "" {
		c.pos = c.spec.settings[loss.Name].pos
	}
	c.DataLoss = strings.TrimPrefix(c.DataLoss+"; "+loss.Message, "; ")
}

// Effects returns the side effects of c, without its resource.
func (c *Change) Effects() (effects admin.Effects) {
	if c.DataLoss != "" {
		effects = append(effects, admin.Effect{Kind: admin.DataLoss, Message: c.DataLoss})
	}
	if c.WiderAccess != "" {
		effects = append(effects, admin.Effect{Kind: admin.WiderAccess, Message: c.WiderAccess})
	}
	return effects
}
