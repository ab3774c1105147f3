package groupcoord

import (
	"iter"
	"slices"
)

// partitionMap maps a topic name and partition to a value.
type partitionMap[V any] map[string]map[int32]V

func (b partitionMap[V]) put(topic string, partition int32, v V) {
	partitions := b[topic]
	if partitions == nil {
		partitions = map[int32]V{}
		b[topic] = partitions
	}
	partitions[partition] = v
}

func (b partitionMap[V]) remove(topic string, partition int32) {
	delete(b[topic], partition)
	if len(b[topic]) == 0 {
		delete(b, topic)
	}
}

// offsetStore holds committed offsets and the pending offsets of open transactions. Only Replay and
// ReplayMarker modify it.
type offsetStore struct {
	byGroup map[string]partitionMap[offsetAndMetadata]
	// pending holds transactional offsets by producer ID and group.
	pending map[int64]map[string]partitionMap[offsetAndMetadata]
	// openTxns lists the IDs of the producers with a pending offset, by group and partition.
	openTxns map[string]partitionMap[[]int64]
}

func newOffsetStore() offsetStore {
	return offsetStore{
		byGroup:  map[string]partitionMap[offsetAndMetadata]{},
		pending:  map[int64]map[string]partitionMap[offsetAndMetadata]{},
		openTxns: map[string]partitionMap[[]int64]{},
	}
}

// putGroupPartition sets the value for a group's partition, creating the nested maps as needed.
func putGroupPartition[V any](groups map[string]partitionMap[V], group, topic string, partition int32, v V) {
	if groups[group] == nil {
		groups[group] = partitionMap[V]{}
	}
	groups[group].put(topic, partition, v)
}

func removeGroupPartition[V any](groups map[string]partitionMap[V], group, topic string, partition int32) {
	groups[group].remove(topic, partition)
	if len(groups[group]) == 0 {
		delete(groups, group)
	}
}

func (s *offsetStore) get(group, topic string, partition int32) (offsetAndMetadata, bool) {
	o, ok := s.byGroup[group][topic][partition]
	return o, ok
}

func (s *offsetStore) put(group, topic string, partition int32, o offsetAndMetadata) {
	putGroupPartition(s.byGroup, group, topic, partition, o)
}

// remove deletes a partition's committed and pending offsets.
func (s *offsetStore) remove(group, topic string, partition int32) {
	removeGroupPartition(s.byGroup, group, topic, partition)
	for _, producer := range s.openTxns[group][topic][partition] {
		removeGroupPartition(s.pending[producer], group, topic, partition)
	}
	removeGroupPartition(s.openTxns, group, topic, partition)
}

func (s *offsetStore) putPending(producer int64, group, topic string, partition int32, o offsetAndMetadata) {
	if s.pending[producer] == nil {
		s.pending[producer] = map[string]partitionMap[offsetAndMetadata]{}
	}
	if _, exists := s.pending[producer][group][topic][partition]; !exists {
		producers := append(s.openTxns[group][topic][partition], producer)
		putGroupPartition(s.openTxns, group, topic, partition, producers)
	}
	putGroupPartition(s.pending[producer], group, topic, partition, o)
}

// endTransaction commits or discards a producer's pending offsets. A pending offset does not
// overwrite a commit that is later in the log.
func (s *offsetStore) endTransaction(producer int64, commit bool) {
	for group, topics := range s.pending[producer] {
		for topic, partitions := range topics {
			for partition, o := range partitions {
				s.removeOpenTxn(producer, group, topic, partition)
				existing, exists := s.get(group, topic, partition)
				isLatest := !exists || o.recordOffset > existing.recordOffset
				if commit && isLatest {
					s.put(group, topic, partition, o)
				}
			}
		}
	}
	delete(s.pending, producer)
}

// removeOpenTxn removes a producer from a partition's entry in openTxns.
func (s *offsetStore) removeOpenTxn(producer int64, group, topic string, partition int32) {
	others := slices.DeleteFunc(s.openTxns[group][topic][partition], func(p int64) bool { return p == producer })
	if len(others) > 0 {
		putGroupPartition(s.openTxns, group, topic, partition, others)
	} else {
		removeGroupPartition(s.openTxns, group, topic, partition)
	}
}

// isPending reports whether an open transaction has an offset for the partition.
func (s *offsetStore) isPending(group, topic string, partition int32) bool {
	return len(s.openTxns[group][topic][partition]) > 0
}

// hasOffset reports whether the partition has a committed or pending offset.
func (s *offsetStore) hasOffset(group, topic string, partition int32) bool {
	_, committed := s.get(group, topic, partition)
	return committed || s.isPending(group, topic, partition)
}

// topics iterates over a group's distinct topics with committed or pending offsets. The store must
// not change during iteration.
func (s *offsetStore) topics(group string) iter.Seq[string] {
	return unionKeys(s.byGroup[group], s.openTxns[group])
}

// partitions iterates over a topic's distinct partitions with committed or pending offsets. The
// store must not change during iteration.
func (s *offsetStore) partitions(group, topic string) iter.Seq[int32] {
	return unionKeys(s.byGroup[group][topic], s.openTxns[group][topic])
}

// unionKeys iterates over the union of the keys of two maps.
func unionKeys[K comparable, V, W any](a map[K]V, b map[K]W) iter.Seq[K] {
	return func(yield func(K) bool) {
		for k := range a {
			if !yield(k) {
				return
			}
		}
		for k := range b {
			if _, both := a[k]; !both && !yield(k) {
				return
			}
		}
	}
}

// allOffsetsMatch reports whether pred holds for the partition's committed offset and all its
// pending offsets.
func (s *offsetStore) allOffsetsMatch(group, topic string, partition int32, pred func(*offsetAndMetadata) bool) bool {
	if o, ok := s.get(group, topic, partition); ok && !pred(&o) {
		return false
	}
	for _, producer := range s.openTxns[group][topic][partition] {
		if o := s.pending[producer][group][topic][partition]; !pred(&o) {
			return false
		}
	}
	return true
}
