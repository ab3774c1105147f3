package replication

import (
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// recoverFutureLogs handles the future logs of log directory moves that a shutdown interrupted. It
// runs before any append. If the current log exists, resumeLogDirMoves continues the move.
// Otherwise, as in Kafka, the future log is promoted if the metadata assigns the replica to its
// directory.
func (m *Manager) recoverFutureLogs(image *metadata.Image) {
	futures := m.o.Store.FutureDirIDs()
	if len(futures) == 0 {
		return
	}
	present := map[logstore.TopicPartition]bool{}
	for _, tp := range m.o.Store.Partitions() {
		present[tp] = true
	}
	for tp, dir := range futures {
		resolve := m.o.Store.MarkFutureStray
		action := "marked stray"
		if m.hasReplicaInImage(image, tp) {
			if present[tp] || !m.isAssignedToDir(image, tp, dir) {
				continue
			}
			resolve = m.o.Store.PromoteFuture
			action = "promoted to current log"
		}
		if err := resolve(tp); err != nil {
			m.o.Logger.Error("failed to recover future log", "topic", tp.Topic, "partition", tp.Partition, "error", err)
			continue
		}
		m.o.Logger.Warn("resolved interrupted log directory move",
			"topic", tp.Topic, "partition", tp.Partition, "futureLog", action)
	}
}

// resumeLogDirMoves restarts the moves whose future logs remain after recoverFutureLogs.
func (m *Manager) resumeLogDirMoves() {
	for tp := range m.o.Store.FutureDirIDs() {
		if p := m.findPartition(tp.Topic, tp.Partition); p != nil {
			m.scheduleLogDirMove(p)
		}
	}
}

func (m *Manager) hasReplicaInImage(image *metadata.Image, tp logstore.TopicPartition) bool {
	t := image.TopicByName(tp.Topic)
	return t != nil && m.hasReplica(t, tp.Partition)
}

// isAssignedToDir reports whether the metadata assigns this broker's replica to dir.
func (m *Manager) isAssignedToDir(image *metadata.Image, tp logstore.TopicPartition, dir logstore.UUID) bool {
	return image.TopicByName(tp.Topic).Partitions[tp.Partition].ReplicaDirectory(m.o.NodeID) == metadata.UUID(dir)
}
