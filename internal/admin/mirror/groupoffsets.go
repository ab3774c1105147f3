package mirror

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

// GroupOffset is the committed offset of a group in a partition, or the start offset of a share group.
type GroupOffset struct {
	Group, Topic string
	Partition    int32
	Offset       int64
	Metadata     string
	IsShare      bool
}

// ReadGroupOffsets returns the offsets that a mirror of all groups would copy from a cluster, sorted by group,
// topic and partition. It also returns the listed groups that the principal may not describe. A listing omits
// the groups of an unavailable coordinator; see admin.Cluster.GroupCoordinatorGaps.
func ReadGroupOffsets(ctx context.Context, client *kgo.Client) (offsets []GroupOffset, denied []string, err error) {
	c := &cluster{client: client}
	groups, err := c.listGroups(ctx, new(selector).selectsGroup)
	if err != nil {
		return nil, nil, err
	}
	fetched, denied, err := c.fetchOffsets(ctx, groups)
	for group, partitions := range fetched {
		for tp, o := range partitions {
			offsets = append(offsets, GroupOffset{group, tp.topic, tp.partition, o.offset, o.metadata, o.isShare})
		}
	}
	slices.SortFunc(offsets, func(a, b GroupOffset) int {
		return cmp.Or(
			cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return offsets, denied, err
}
