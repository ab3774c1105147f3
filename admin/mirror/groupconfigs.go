package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
)

// affectsDelivery reports whether a group config decides which records a share group receives.
func affectsDelivery(key string) bool {
	return key == "share.auto.offset.reset" || key == "share.isolation.level"
}

func describeGroups(ctx context.Context, c *cluster, groups []string) (map[string]resourceConfigs, error) {
	queries := make([]kclient.ConfigQuery, len(groups))
	for i, group := range groups {
		queries[i] = kclient.ConfigQuery{Resource: kclient.GroupResource(group)}
	}
	return describeResources(ctx, c.client, queries)
}

// planGroupConfigs returns, by group, the changes that give the due groups the configs that are set on
// them in the source. It leaves out the groups that have members in this cluster, and those whose configs
// the source does not return, because it is too old or its principal lacks the DescribeConfigs ACL.
func (l *link) planGroupConfigs(ctx context.Context, groups groupList) (map[string]map[string]*string, error) {
	groups = maps.Clone(groups)
	maps.DeleteFunc(groups, func(_ string, g listedGroup) bool { return !g.hasType })
	if len(groups) == 0 {
		return nil, nil
	}
	own, err := l.local.listGroups(ctx, l.selector.selectsGroup)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(groups, func(name string, _ listedGroup) bool { return own[name].hasMembers })
	due := l.rotations.shareGroups.next(groups.names(true))
	maps.Copy(due, l.rotations.groups.next(groups.names(false)))
	names := slices.Sorted(maps.Keys(due))
	source, err := describeGroups(ctx, l.source, names)
	if err != nil {
		return nil, explainSourceError(l.def, err)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return source[name].err != nil })
	local, err := describeGroups(ctx, l.local, names)
	if err != nil {
		return nil, err
	}
	changes := map[string]map[string]*string{}
	for _, name := range names {
		want, got := source[name], local[name]
		if got.err != nil && len(want.overrides) > 0 {
			return nil, fmt.Errorf("failed to describe the configs of group %s: %w", name, got.err)
		}
		// The defaults belong to each cluster.
		maps.DeleteFunc(want.values, func(key, _ string) bool {
			return want.overrides[key] == nil && got.overrides[key] == nil
		})
		if c := configChanges(want, got); len(c) > 0 {
			changes[name] = c
		}
	}
	return changes, nil
}

// copyGroupConfigs makes the configs of the source groups follow the source.
func (l *link) copyGroupConfigs(ctx context.Context, groups groupList) error {
	changes, err := l.planGroupConfigs(ctx, groups)
	if err != nil || len(changes) == 0 {
		return err
	}
	failed, err := l.local.alterConfigs(ctx, kmsg.ConfigResourceTypeGroupConfig, changes, false)
	if err != nil {
		return err
	}
	for name := range changes {
		if failed[name] != nil {
			failed[name] = fmt.Errorf("failed to copy the configs of group %s: %w", name, failed[name])
		} else {
			l.progressf("copied %s of group %s", listNames(slices.Sorted(maps.Keys(changes[name]))), name)
		}
	}
	return firstError(failed)
}

// copyAllGroupConfigs is like copyGroupConfigs for all selected groups.
func (l *link) copyAllGroupConfigs(ctx context.Context) error {
	if l.def.Groups == NoGroups {
		return nil
	}
	groups, err := l.source.listGroups(ctx, l.selector.selectsGroup)
	if err != nil {
		return explainSourceError(l.def, err)
	}
	return l.copyGroupConfigs(ctx, groups)
}

// compareGroupConfigs compares the configs of the source groups.
func (l *link) compareGroupConfigs(ctx context.Context, groups groupList) (found []Difference, err error) {
	changes, err := l.planGroupConfigs(ctx, groups)
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		for _, key := range slices.Sorted(maps.Keys(changes[name])) {
			severity := Notice
			if affectsDelivery(key) {
				severity = Unsafe
			}
			found = append(found, differencef(severity, "group %s has %s=%s only in the source",
				name, key, *changes[name][key])...)
		}
	}
	return found, err
}
