package handlers

import (
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/sharestats"
)

// addShareStats sets privatetag.ShareStats in entry if g requests it. The client must be authorized to
// describe the group.
func (h *Handlers) addShareStats(
	r *Request, g *kmsg.DescribeShareGroupOffsetsRequestGroup, entry *kmsg.DescribeShareGroupOffsetsResponseGroup,
) {
	requested := false
	g.UnknownTags.Each(func(tag uint32, _ []byte) { requested = requested || tag == privatetag.ShareStats })
	if !requested {
		return
	}
	partitions := []sharestats.Partition{}
	for _, p := range h.ShareFetch.GroupStats(g.GroupID) {
		if r.authorizeUnaudited(opDescribe, resourceTopic, p.Topic) {
			partitions = append(partitions, p.Partition)
		}
	}
	if encoded, err := json.Marshal(partitions); err == nil {
		entry.UnknownTags.Set(privatetag.ShareStats, encoded)
	}
}
