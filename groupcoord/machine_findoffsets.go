package groupcoord

import (
	"time"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/groupoffset"
)

// FindOffsets replies with the []groupoffset.Commit that q selects, in no particular order. It omits the
// offsets of open transactions, and those of a deleted topic with the same name.
func (m *Machine) FindOffsets(now time.Time, from coordinator.Token, q groupoffset.Query) coordinator.Result {
	return m.runEvent(now, func() {
		var commits []groupoffset.Commit
		for group, topics := range m.offsets.byGroup {
			for topic := range topics {
				commits = m.appendOffsetsAbove(commits, group, topic, q[topic])
			}
		}
		m.reply(from, commits)
	})
}

func (m *Machine) appendOffsetsAbove(
	commits []groupoffset.Commit, group, topic string, limits map[int32]int64,
) []groupoffset.Commit {
	if len(limits) == 0 {
		return commits
	}
	current, _ := m.topics.ByName(topic)
	for partition, o := range m.offsets.byGroup[group][topic] {
		limit, isSelected := limits[partition]
		isOfDeletedTopic := o.topicID != UUID{} && o.topicID != current.ID
		if !isSelected || o.offset <= limit || isOfDeletedTopic {
			continue
		}
		commits = append(commits, groupoffset.Commit{
			Group:     group,
			Topic:     topic,
			Partition: partition,
			Offset:    o.offset,
			AgeMs:     m.nowMs() - o.committedAt,
		})
	}
	return commits
}
