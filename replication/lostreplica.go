package replication

import (
	"slices"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// A broker creates a log only after the metadata has assigned it the replica, and a running broker removes the log
// when that assignment ends. So each log at startup belongs to a replica of the local metadata snapshot or of a later
// record. Any other log shows that the controllers have lost metadata, such as a topic's creation, a partition increase
// or a reassignment. It may hold the only copy of acknowledged records, so it is kept and degrades health.

// ReplicaHistory records which local logs the metadata has assigned to this broker, from the local snapshot up to the
// first Manager.Apply. Its Apply and Manager.Apply must be called from one goroutine.
type ReplicaHistory struct {
	nodeID int32
	// topics has an entry for each topic name that has local logs.
	topics map[string]*topicHistory
	// isIncomplete is true if a snapshot may hide an assignment whose end this broker has not applied.
	isIncomplete bool
	// isStarted is set by the first update, and isClosed by the first Manager.Apply.
	isStarted, isClosed bool
}

// topicHistory covers all topics that have had one name.
type topicHistory struct {
	local []int32 // The partitions that have a local log.
	// unassigned holds, for each topic ID, the elements of local that have not had a replica on this broker.
	unassigned map[metadata.UUID][]int32
}

// NewReplicaHistory returns an empty history for the logs of store.
func NewReplicaHistory(store *logstore.Store, nodeID int32) *ReplicaHistory {
	h := &ReplicaHistory{nodeID: nodeID, topics: map[string]*topicHistory{}}
	for _, tp := range store.Partitions() {
		if h.topics[tp.Topic] == nil {
			h.topics[tp.Topic] = &topicHistory{unassigned: map[metadata.UUID][]int32{}}
		}
		h.topics[tp.Topic].local = append(h.topics[tp.Topic].local, tp.Partition)
	}
	return h
}

// Apply implements controller.Options.OnUpdate. The first image is that of the local snapshot.
func (h *ReplicaHistory) Apply(image *metadata.Image, delta *metadata.Delta) {
	if h.isClosed {
		return
	}
	if !h.isStarted && image.Offset >= 0 {
		// A snapshot from the time when this broker was down or starting has changes that it may never have applied.
		self := image.Broker(h.nodeID)
		h.isIncomplete = self == nil || self.Fenced
	}
	h.isStarted = true
	h.isIncomplete = h.isIncomplete || delta.SkipsRecords
	for id, t := range delta.Topics {
		history := h.topics[t.Name]
		if history == nil {
			continue
		}
		// Keep the local partitions that this topic has never assigned to this broker.
		unassigned, isKnown := history.unassigned[id]
		if !isKnown {
			unassigned = slices.Clone(history.local)
		}
		history.unassigned[id] = slices.DeleteFunc(unassigned, func(partition int32) bool {
			return int(partition) < len(t.Partitions) && slices.Contains(t.Partitions[partition].Replicas, h.nodeID)
		})
	}
}

// wasAssigned reports whether this broker has had a replica of tp in the topic with the given ID. A zero ID, which
// means that the log has lost its own, matches every topic with the name. tp must have had a log at startup.
func (h *ReplicaHistory) wasAssigned(tp logstore.TopicPartition, topicID metadata.UUID) bool {
	for id, unassigned := range h.topics[tp.Topic].unassigned {
		matches := id == topicID || topicID == metadata.UUID{}
		if matches && !slices.Contains(unassigned, tp.Partition) {
			return true
		}
	}
	return false
}

// hadLog reports whether tp had a local log at startup. h may be nil.
func (h *ReplicaHistory) hadLog(tp logstore.TopicPartition) bool {
	return h != nil && h.topics[tp.Topic] != nil && slices.Contains(h.topics[tp.Topic].local, tp.Partition)
}

// belongsToPredecessor reports whether the unloaded log of tp must count as that of a deleted topic that had the name
// of t. It reads the log's topic ID only if the name may have been reused.
//
// A power failure can undo a deletion, and can also take the topic ID of a log that was never synced. Such a log
// may belong to t too, but then it has no record that was promised to be durable.
func (m *Manager) belongsToPredecessor(tp logstore.TopicPartition, t *metadata.Topic) bool {
	h := m.o.ReplicaHistory
	if h == nil || h.topics[tp.Topic] == nil {
		return false
	}
	isNameReused := len(h.topics[tp.Topic].unassigned) > 1
	mayHavePredecessor := isNameReused || m.mayHaveMissedDeletion(tp)
	if mayHavePredecessor && m.o.Store.IsUnsyncedRemnant(tp) {
		return true
	}
	if !isNameReused {
		return false
	}
	id := metadata.UUID(m.o.Store.StoredTopicID(tp))
	_, isKnown := h.topics[tp.Topic].unassigned[id]
	return isKnown && id != t.ID
}

// closeReplicaHistory ends the history at image, which is that of the first Apply.
func (m *Manager) closeReplicaHistory(image *metadata.Image) {
	if m.o.ReplicaHistory != nil {
		m.o.ReplicaHistory.isClosed = true
	}
	if previous := image.Broker(m.o.NodeID); previous != nil {
		m.previousDirs = previous.Directories
	}
}

// wasNeverAssigned reports whether the history proves that the metadata has lost the replica of a log. topicID is the
// ID in the log.
func (m *Manager) wasNeverAssigned(tp logstore.TopicPartition, topicID metadata.UUID) bool {
	h := m.o.ReplicaHistory
	return h.hadLog(tp) && !h.wasAssigned(tp, topicID) && !m.mayHaveMissedDeletion(tp)
}

// mayHaveMissedDeletion reports whether the log of tp may have outlived an assignment that the history does not show.
func (m *Manager) mayHaveMissedDeletion(tp logstore.TopicPartition) bool {
	// A directory that had failed has missed the deletions and reassignments of that run.
	dirID, _ := m.o.Store.PartitionDirID(tp)
	hadFailed := len(m.previousDirs) > 0 && !slices.Contains(m.previousDirs, metadata.UUID(dirID))
	return hadFailed || m.o.ReplicaHistory.isIncomplete
}

// isReplicaLost reports whether an unloaded log that has no replica in the first image is evidence of lost metadata.
// t is the topic with the log's name, or nil.
func (m *Manager) isReplicaLost(tp logstore.TopicPartition, t *metadata.Topic) bool {
	h := m.o.ReplicaHistory
	id := metadata.UUID(m.o.Store.StoredTopicID(tp))
	switch {
	case m.wasNeverAssigned(tp, id):
		return true
	case t == nil:
		wasDeleted := h.hadLog(tp) && h.wasAssigned(tp, id)
		return m.o.LostTopicLogs[tp] && !wasDeleted
	case t.ID != id:
		return false
	}
	// This evidence needs no history, because neither a topic's partition count nor a leader epoch ever decreases.
	return int(tp.Partition) >= len(t.Partitions) ||
		t.Partitions[tp.Partition].HasLostEpoch(m.o.Store.StoredLeaderEpoch(tp))
}

// markReplicaLost marks a log as stray in a way that degrades health until an operator deletes it.
func (m *Manager) markReplicaLost(tp logstore.TopicPartition) {
	m.o.Logger.Error("found a log whose replica was never deleted or reassigned but is missing from the cluster "+
		"metadata; the controllers may have lost metadata. The log is kept as stray; run minikafka cluster health",
		"topic", tp.Topic, "partition", tp.Partition)
	m.renameStrayLog(tp, m.o.Store.MarkReplicaLost)
}
