package replication

import (
	"cmp"
	"fmt"
	"slices"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/replication/internal/recovery"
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

// isOutOfSyncFollower reports whether another broker leads and this replica is in neither the ISR
// nor the ELR.
func (m *Manager) isOutOfSyncFollower(state *metadata.Partition) bool {
	return state.Leader != metadata.NoLeader && state.Leader != m.o.NodeID &&
		!slices.Contains(state.ISR, m.o.NodeID) && !slices.Contains(state.ELR, m.o.NodeID)
}

// canRefetchLog reports whether a lost log may be recreated and replicated from the leader. As in
// Kafka, logs are not recreated while a directory is offline, because it may hold them.
func (m *Manager) canRefetchLog(state *metadata.Partition) bool {
	return m.isOutOfSyncFollower(state) && !m.anyDirOffline()
}

// errLogLost fails requests to a Partition that is being replaced because its log is unusable.
var errLogLost = fmt.Errorf("%w: log was lost and is being replicated again", logstore.ErrStorage)

// isLogLost reports whether an opened partition's log is missing or corrupt.
func (p *Partition) isLogLost() bool { return p.log == nil || p.log.Condition().IsCorrupt }

// reliesOnPeer reports whether the log failed to load while another replica had all committed records.
func (p *Partition) reliesOnPeer() bool { return p.log != nil && p.log.Condition().ReliesOnPeer }

// isLogUnusable reports whether the log has failed. It is false for an unopened log.
func (p *Partition) isLogUnusable() bool {
	return !p.NeedsLogOpen() && (p.log == nil || p.log.CheckOnline() != nil)
}

// canRecoverFromPeers reports whether another replica has all committed records and no directory,
// which might hold the log, is offline. Otherwise only an operator may decide to discard records.
func (m *Manager) canRecoverFromPeers(state *metadata.Partition) bool {
	return hasCompletePeer(state, m.o.NodeID) && !m.anyDirOffline()
}

// hasCompletePeer reports whether a replica other than self has all committed records.
func hasCompletePeer(state *metadata.Partition, self int32) bool {
	other := func(id int32) bool { return id != self }
	return slices.ContainsFunc(state.ISR, other) || slices.ContainsFunc(state.ELR, other)
}

// reportLogLost assigns the replica to LostDirectory, so the controller removes it from leadership
// and the ISR. planReplicaUpdate then recreates the log.
func (m *Manager) reportLogLost(p *Partition) {
	m.o.Logger.Warn("local log is lost; recovering from other replicas",
		"topic", p.tp.Topic, "partition", p.tp.Partition)
	m.assignToLostDirectory(p)
}

func (m *Manager) assignToLostDirectory(p *Partition) {
	if m.o.AssignDirs != nil {
		m.o.AssignDirs(m.closing, []DirAssignment{{
			Topic:     p.topicID,
			Partition: p.tp.Partition,
			Directory: metadata.LostDirectory,
		}})
	}
}

// revertLostDirectory reports the real directory of p in the background.
func (m *Manager) revertLostDirectory(p *Partition) {
	if p.log != nil {
		p.shadow.oldSent.Store(uint32(recovery.RealDirectory))
	}
	p.reverted.Store(true)
	m.resignationsDirty.Store(true)
	m.reportInBackground(func() { m.reportDirAssignments([]*Partition{p}) })
}

// reconcileLostDirectory returns the directory that p must report again to give up leadership or its log, or to
// become electable afterwards. Background reports are unordered, and a later one replaces a queued one. If the
// remaining one changes nothing, no metadata update follows, and the partition would stay offline.
func (m *Manager) reconcileLostDirectory(p *Partition, state *metadata.Partition) (metadata.UUID, bool) {
	switch self := m.o.NodeID; {
	case p.NeedsLogOpen() || p.log == nil:
	case p.role.Load().partitionEpoch != state.PartitionEpoch:
		m.resignationsDirty.Store(true) // An update is being applied.
	case p.mustRevertLostDirectory(state, self):
		return metadata.UUID(p.log.DirID()), true
	case state.ReplicaDirectory(self) == metadata.LostDirectory:
	case state.Leader == self && p.hasYielded(self),
		(p.reliesOnPeer() || p.mustRestoreStray(state, self)) && !m.anyDirOffline():
		return metadata.LostDirectory, true
	case p.reverted.Swap(false):
		p.resignation.returning = true // Apache Kafka's controller needs another assignment; see decideResignation.
	}
	return metadata.UUID{}, false
}

// hasYielded reports whether this leader has called its yield function for a reason that still holds.
func (p *Partition) hasYielded(self int32) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.tailCheck != nil && p.tailCheck.yielded ||
		p.lostEnd != nil && p.lostEnd.isShared.Load() ||
		p.leadsWithUnreadableLog(self)
}

// scheduleLostLogReport calls reportLogLost in the background unless a directory is offline.
// Another replica must have all committed records.
func (m *Manager) scheduleLostLogReport(p *Partition) {
	if !m.anyDirOffline() {
		p.shadow.oldSent.Store(uint32(recovery.LostDirectory))
	}
	m.resignationsDirty.Store(true)
	m.reportInBackground(func() {
		if !m.anyDirOffline() {
			m.reportLogLost(p)
		}
	})
}

// reportInBackground runs report, which calls Options.AssignDirs, in the background. In a
// simulation it runs report directly, so AssignDirs must only queue the assignments.
func (m *Manager) reportInBackground(report func()) {
	if !m.runInBackground(report) && m.simulated {
		report()
	}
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
		m.o.AssignDirs(m.closing, assignments)
	}
}
