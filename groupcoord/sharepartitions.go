package groupcoord

import (
	"maps"
	"slices"
)

// sharePartitions records which share partitions of a group have state on the share coordinator.
// A topic enters the record before the share coordinator is asked to change its state, so that
// deleting the group finds all state, whatever failed. It is immutable once saved.
type sharePartitions map[UUID]shareTopic

// shareTopic is one topic of sharePartitions. Its lists are sorted.
type shareTopic struct {
	name string
	// initializing lists the partitions whose initialization has not been confirmed. A partition is
	// in both lists while its start offset is being altered.
	initializing, initialized []int32
	// deleting is true if the state of any partition may remain after a deletion.
	deleting bool
}

// with returns a copy of p in which change has been applied to the given topics. A topic that ends
// up without partitions is removed, unless it is being deleted.
func (p sharePartitions) with(topics []UUID, change func(id UUID, t *shareTopic)) sharePartitions {
	next := make(sharePartitions, len(p))
	maps.Copy(next, p)
	for _, id := range topics {
		t := next[id]
		change(id, &t)
		next[id] = t
		if len(t.initializing)+len(t.initialized) == 0 && !t.deleting {
			delete(next, id)
		}
	}
	return next
}

// without returns a copy of p without the given topics.
func (p sharePartitions) without(topics []UUID) sharePartitions {
	return p.with(topics, func(_ UUID, t *shareTopic) { *t = shareTopic{} })
}

// withInitializing returns a copy of p in which partitions, all of existing topics, are
// initializing.
func (p sharePartitions) withInitializing(partitions Assignment, topics Topics) sharePartitions {
	return p.with(sortedTopics(partitions), func(id UUID, t *shareTopic) {
		info, _ := topics.ByID(id)
		t.name = info.Name
		t.initializing = unionPartitions(t.initializing, partitions[id])
		t.deleting = false
	})
}

// withInitialized returns a copy of p in which partitions are initialized. It skips the topics that
// were removed meanwhile.
func (p sharePartitions) withInitialized(partitions Assignment) sharePartitions {
	return p.with(sortedTopics(partitions), func(id UUID, t *shareTopic) {
		if len(t.initializing) > 0 {
			t.initializing = subtractPartitions(t.initializing, partitions[id])
			t.initialized = unionPartitions(t.initialized, partitions[id])
		}
	})
}

// initialized returns the initialized partitions.
func (p sharePartitions) initialized() Assignment {
	a := Assignment{}
	for id, t := range p {
		if len(t.initialized) > 0 {
			a[id] = t.initialized
		}
	}
	return a
}

// deletedTopics returns the topics of p that no longer exist.
func (p sharePartitions) deletedTopics(topics Topics) (deleted []UUID) {
	for id := range p {
		if _, ok := topics.ByID(id); !ok {
			deleted = append(deleted, id)
		}
	}
	return deleted
}

func unionPartitions(a, b []int32) []int32 {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// subtractPartitions returns the elements of a that are not in the sorted list b.
func subtractPartitions(a, b []int32) (rest []int32) {
	for _, partition := range a {
		if _, found := slices.BinarySearch(b, partition); !found {
			rest = append(rest, partition)
		}
	}
	return rest
}

func allPartitions(t TopicInfo) []int32 {
	all := make([]int32, t.Partitions)
	for i := range all {
		all[i] = int32(i)
	}
	return all
}

func (p sharePartitions) memoryBytes() (n int) {
	for _, t := range p {
		n += subscribedTopicOverhead + partitionBytes*(2+len(t.initializing)+len(t.initialized)) + len(t.name)
	}
	return n
}

func (p sharePartitions) toRecordValue() *sharePartitionsValue {
	v := &sharePartitionsValue{}
	for _, id := range sortedTopics(p) {
		t := p[id]
		if len(t.initializing) > 0 {
			v.InitializingTopics = append(v.InitializingTopics, shareTopicValue{id, t.name, t.initializing})
		}
		if len(t.initialized) > 0 {
			v.InitializedTopics = append(v.InitializedTopics, shareTopicValue{id, t.name, t.initialized})
		}
		if t.deleting {
			v.DeletingTopics = append(v.DeletingTopics, shareDeletingTopicValue{id, t.name})
		}
	}
	return v
}

func loadSharePartitions(v *sharePartitionsValue) sharePartitions {
	p := sharePartitions{}
	for _, r := range v.DeletingTopics {
		p[r.TopicID] = shareTopic{name: r.TopicName, deleting: true}
	}
	for _, r := range v.InitializingTopics {
		t := p[r.TopicID]
		t.name = r.TopicName
		t.initializing = unionPartitions(r.Partitions, nil)
		p[r.TopicID] = t
	}
	for _, r := range v.InitializedTopics {
		t := p[r.TopicID]
		t.name = r.TopicName
		t.initialized = unionPartitions(r.Partitions, nil)
		p[r.TopicID] = t
	}
	return p
}
