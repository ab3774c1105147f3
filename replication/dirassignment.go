package replication

import (
	"cmp"
	"fmt"
	"slices"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// The metadata log records each replica's log directory (KIP-858). At startup this distinguishes a
// log that was never created from a log whose directory is missing. The former is created. The
// latter stays offline until the directory returns or another replica can supply the records. Kafka
// creates an empty log in both cases and so loses the records.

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

// checkLogNotLost returns an error if a missing log existed before and so must not be recreated
// empty.
func (m *Manager) checkLogNotLost(p *Partition, state *metadata.Partition) error {
	name := p.tp.String()
	if path := m.o.Store.MissingLogPath(p.tp); path != "" {
		return fmt.Errorf(
			"%w: log is missing: restore %s, or create an empty directory there to continue without its records",
			logstore.ErrStorage, path)
	}
	directory := state.ReplicaDirectory(m.o.NodeID)
	if !isDirAssigned(directory) || slices.Contains(m.onlineDirIDs(), directory) {
		return nil
	}
	location := "a log directory that is"
	if directory != metadata.LostDirectory {
		location = "the log directory with directory.id=" + directory.String() + " in its meta.properties, which is"
	}
	return fmt.Errorf("%w: the log is in %s offline or not in log.dirs; to continue without its records, create an empty directory %s in one of log.dirs",
		logstore.ErrStorage, location, name)
}

// explainLostLog returns the reason why a replica has no log, given the error of checkLogNotLost. A
// replica whose name the file system rejects is also assigned to LostDirectory, and the metadata does
// not record why.
func (m *Manager) explainLostLog(p *Partition, state *metadata.Partition, lost error) error {
	if state.ReplicaDirectory(m.o.NodeID) != metadata.LostDirectory {
		return lost
	}
	return cmp.Or(m.o.Store.CheckName(p.tp), lost)
}

// errLogLost fails requests to a Partition that is being replaced because its log is unusable.
var errLogLost = fmt.Errorf("%w: log was lost and is being replicated again", logstore.ErrStorage)

// isLogUnusable reports whether the log has failed. It is false for an unopened log.
func (p *Partition) isLogUnusable() bool {
	return !p.NeedsLogOpen() && (p.log == nil || p.log.CheckOnline() != nil)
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
// created.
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
			dirID, found := m.o.Store.PartitionDirID(logstore.TopicPartition{Topic: t.Name, Partition: int32(i)})
			actual := metadata.UUID(dirID)
			if !found {
				if isDirAssigned(assigned) || !dirMissing {
					continue
				}
				actual = metadata.LostDirectory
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
