package replication

import (
	"errors"
	"fmt"
	"slices"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// The metadata log records each replica's log directory (KIP-858). At startup this distinguishes a
// log that was never created from a log whose directory is missing. The former is created. The
// latter is a loss, and recovery.PlanOpen decides whether it is replaced. Kafka silently creates an
// empty log in both cases.

// DirAssignment maps a local replica to the ID of its log directory.
type DirAssignment struct {
	Topic     metadata.UUID
	Partition int32
	Directory metadata.UUID
	// IsRepeated is true if the next CheckReplicas decides again, so a failed request must not be retried.
	IsRepeated bool
}

// isDirAssigned reports whether directory is a log directory ID or LostDirectory, as opposed to the
// unassigned and migrating placeholders.
func isDirAssigned(directory metadata.UUID) bool {
	return directory != metadata.UnassignedDirectory && directory != metadata.MigratingDirectory
}

// checkLogNotLost returns an error if a missing log existed before. path is from Store.MissingLog.
func (m *Manager) checkLogNotLost(path string, state *metadata.Partition) error {
	switch id := state.ReplicaDirectory(m.o.NodeID); {
	case path != "":
		return fmt.Errorf("log is missing: %s does not exist", path)
	case id == metadata.LostDirectory:
		// The report does not record a cause, which need not be the log directory.
		return errors.New("log is missing: this broker has reported it as lost")
	case isDirAssigned(id) && !slices.Contains(m.onlineDirIDs(), id):
		return fmt.Errorf("log is missing: its log directory (directory.id=%s) is offline or not in log.dirs", id)
	}
	return nil
}

// errLogLost fails requests to a Partition that is being replaced because its log is unusable.
var errLogLost = fmt.Errorf("%w: log was lost and is being replicated again", logstore.ErrStorage)

// isLogUnusable reports whether the log has failed. It is false for an unopened log.
func (p *Partition) isLogUnusable() bool {
	if p.NeedsLogOpen() {
		return false
	}
	return p.log == nil || p.log.CheckOnline() != nil
}

// anyDirOffline performs no I/O.
func (m *Manager) anyDirOffline() bool {
	return slices.ContainsFunc(m.o.Store.DirStatuses(), func(d logstore.DirStatus) bool {
		return d.State == logstore.DirFailed
	})
}

// onlineDirIDs returns the IDs of the online log directories.
func (m *Manager) onlineDirIDs() (ids []metadata.UUID) {
	for _, d := range m.o.Store.Dirs() {
		if !d.Offline {
			ids = append(ids, metadata.UUID(d.ID))
		}
	}
	return ids
}

// MismatchedDirAssignments returns the local replicas whose actual directory differs from the
// metadata. last is this broker's previous registration. An unassigned replica without a log is
// reported as lost if a directory of that registration is missing; otherwise its log was never
// created. It writes a loss report for each unreplicated log of an earlier disk that has returned.
func (m *Manager) MismatchedDirAssignments(last *metadata.Broker, image *metadata.Image) (assignments []DirAssignment) {
	online := m.onlineDirIDs()
	dirMissing := slices.ContainsFunc(last.Directories, func(id metadata.UUID) bool {
		return !slices.Contains(online, id)
	})
	for t := range image.Topics() {
		for i := range t.Partitions {
			if !m.hasReplica(t, int32(i)) {
				continue
			}
			assigned := t.Partitions[i].ReplicaDirectory(m.o.NodeID)
			tp := logstore.TopicPartition{Topic: t.Name, Partition: int32(i)}
			dirID, found := m.o.Store.PartitionDirID(tp)
			actual := metadata.UUID(dirID)
			wasReplaced := slices.Contains(last.Directories, assigned) && !slices.Contains(online, assigned)
			hasReturned := wasReplaced && !slices.Contains(last.Directories, actual)
			mayBeInMissingDir := dirMissing && !isDirAssigned(assigned)
			switch {
			case !found && !mayBeInMissingDir:
				continue
			case !found:
				actual = metadata.LostDirectory
			case hasReturned && len(t.Partitions[i].Replicas) == 1:
				m.o.Store.ReportReturnedLog(tp, logstore.UUID(t.ID), logstore.UUID(assigned))
			}
			if actual != assigned {
				assignments = append(assignments, DirAssignment{Topic: t.ID, Partition: int32(i), Directory: actual})
			}
		}
	}
	return assignments
}

// reportDirAssignments reports the log directories of the given open partitions.
func (m *Manager) reportDirAssignments(partitions []*Partition) {
	var assignments []DirAssignment
	for _, p := range partitions {
		if !p.NeedsLogOpen() && p.log != nil {
			assignments = append(assignments, DirAssignment{
				Topic:     p.topicID,
				Partition: p.tp.Partition,
				Directory: metadata.UUID(p.log.DirID()),
			})
		}
	}
	if len(assignments) > 0 && m.o.AssignDirs != nil {
		m.o.AssignDirs(assignments)
	}
}
