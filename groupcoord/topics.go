package groupcoord

import (
	"iter"

	"minikafka/internal/server/metadata"
	"minikafka/internal/server/sharecoord"
)

// imageTopics implements Topics on top of a metadata image.
type imageTopics struct {
	image   *metadata.Image
	version int64
	// shareStateVersion is the offset of the image in which __share_group_state last changed.
	shareStateVersion int64
}

// withImage returns the snapshot for the next metadata image. A new version makes every consumer
// group rehash its topics, so leader and replica changes, which are frequent during broker restarts
// and not part of TopicInfo, do not bump it.
func (i *imageTopics) withImage(image *metadata.Image, delta *metadata.Delta) *imageTopics {
	changed := len(delta.DeletedTopics) > 0
	for id, t := range delta.Topics {
		before, _ := i.ByID(id)
		after, _ := newTopicInfo(t)
		if before != after {
			changed = true
		}
	}
	next := *i
	next.image = image
	if changed {
		next.version = image.Offset
	}
	// Images share the topics that have not changed.
	if image.TopicByName(sharecoord.Topic) != i.image.TopicByName(sharecoord.Topic) {
		next.shareStateVersion = image.Offset
	}
	return &next
}

func newTopicInfo(t *metadata.Topic) (TopicInfo, bool) {
	if t == nil {
		return TopicInfo{}, false
	}
	return TopicInfo{Name: t.Name, ID: t.ID, Partitions: int32(len(t.Partitions))}, true
}

// Version returns the metadata offset of the image in which a TopicInfo last changed.
func (i *imageTopics) Version() int64 { return i.version }

// ShareStateVersion implements Topics.
func (i *imageTopics) ShareStateVersion() int64 { return i.shareStateVersion }

// ByName implements Topics.
func (i *imageTopics) ByName(name string) (TopicInfo, bool) {
	return newTopicInfo(i.image.TopicByName(name))
}

// ByID implements Topics.
func (i *imageTopics) ByID(id UUID) (TopicInfo, bool) { return newTopicInfo(i.image.TopicByID(id)) }

// All implements Topics.
func (i *imageTopics) All() iter.Seq[TopicInfo] {
	return func(yield func(TopicInfo) bool) {
		for t := range i.image.Topics() {
			if info, _ := newTopicInfo(t); !yield(info) {
				return
			}
		}
	}
}
