package handlers

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/sharestats"
)

// addShareStats sets privatetag.ShareStats in entry if g requests it. The client must be authorized to
// describe the group.
func (h *Handlers) addShareStats(
	r *Request, g *kmsg.DescribeShareGroupOffsetsRequestGroup, entry *kmsg.DescribeShareGroupOffsetsResponseGroup,
) {
	if !privatetag.ShareStats.Request().IsSet(&g.UnknownTags) {
		return
	}
	partitions := []sharestats.Partition{}
	for _, p := range h.ShareFetch.GroupStats(g.GroupID) {
		if r.authorizeUnaudited(opDescribe, resourceTopic, p.Topic) {
			partitions = append(partitions, p.Partition)
		}
	}
	privatetag.ShareStats.Response().Set(&entry.UnknownTags, partitions)
}
