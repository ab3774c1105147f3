package replication

import (
	"cmp"
	"fmt"
	"slices"

	"minikafka/logstore"
	"minikafka/metadata"
)

// A replica that cannot write resigns by assigning itself to metadata.ResignedDirectory (KIP-858).
// Any controller, including Apache Kafka's, treats that unregistered directory as offline: it
// removes the replica from the ISR, elects another leader, and skips the replica in elections. The
// replica returns by reporting its real directory. See ADR 0013.

// errDirStalled fails appends that would block on a stalled disk.
var errDirStalled = fmt.Errorf("%w: writes to the disk have stalled", logstore.ErrStorage)

// Resign makes the replica stop fetching, and give up leadership and leave the ISR whenever another
// in-sync replica exists. A nil cause lets the replica return. The change takes effect with the
// next call of ReconcileResignations. Replicas in a full or stalled directory resign automatically.
func (m *Manager) Resign(p *Partition, cause error) {
	if was := p.resignRequested.Swap(cause != nil); !was && cause != nil {
		m.o.Logger.Warn("resigning replica", "topic", p.tp.Topic, "partition", p.tp.Partition, "error", cause)
	}
	m.resignationsDirty.Store(true)
}

// mustResign reports whether an open replica must stop fetching, because it is unfit to be in the
// ISR. A corrupt replica continues: it fetches only the records that repair it.
func (p *Partition) mustResign() bool {
	return p.resignRequested.Load() && (p.log == nil || p.log.Corruption() == nil) || p.log != nil && p.log.DirState() != logstore.DirOK
}

// resignAction is the directory assignment that a replica must report.
type resignAction int8

const (
	resignNone   resignAction = iota
	resignLeave               // Report metadata.ResignedDirectory.
	resignReturn              // Report the real directory.
)

// decideResignation compares a replica's condition with its partition's metadata. unfit means that
// it cannot write, and readable that it could nevertheless serve consumers.
func decideResignation(state *metadata.Partition, self int32, unfit, readable bool) resignAction {
	directory := state.ReplicaDirectory(self)
	switch {
	case directory == metadata.LostDirectory:
		return resignNone
	case unfit && slices.Contains(state.ISR, self) && len(state.ISR) > 1:
		// This also applies to a resigned replica that a late fetch has put back in the ISR.
		return resignLeave
	case directory != metadata.ResignedDirectory:
		return resignNone
	case !unfit:
		return resignReturn
	case readable && awaitsElection(state, self):
		// The other replicas failed or resigned at the same time. A read-only leader is better
		// than none.
		return resignReturn
	}
	return resignNone
}

// awaitsElection reports whether the partition has no leader and self has all committed records.
func awaitsElection(state *metadata.Partition, self int32) bool {
	return state.Leader == metadata.NoLeader && (slices.Contains(state.ISR, self) || slices.Contains(state.ELR, self))
}

// ReconcileResignations returns the directory assignments that resign unfit replicas and return
// recovered ones. The caller must send them to the controller and call it again periodically: it
// repeats an assignment until the image reflects it. It performs no I/O, and is cheap while all
// replicas are healthy. Calls must not be concurrent.
func (m *Manager) ReconcileResignations(image *metadata.Image) (assignments []DirAssignment) {
	states := map[logstore.UUID]logstore.DirState{}
	for _, d := range m.o.Store.DirStatuses() {
		if d.State == logstore.DirFull || d.State == logstore.DirStalled {
			states[d.ID] = d.State
		}
	}
	if !m.resignationsDirty.Swap(false) && len(states) == 0 {
		return nil
	}
	for t := range image.Topics() {
		for i := range t.Partitions {
			p := m.findPartition(t.Name, int32(i))
			if p == nil || p.topicID != t.ID {
				continue
			}
			if directory, ok := m.reconcileReplica(p, &t.Partitions[i], states); ok {
				assignments = append(assignments, DirAssignment{Topic: t.ID, Partition: int32(i), Directory: directory})
			}
		}
	}
	slices.SortFunc(assignments, func(a, b DirAssignment) int { // Keep simulations deterministic.
		return cmp.Or(slices.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Partition, b.Partition))
	})
	return assignments
}

// reconcileReplica returns the directory to report for p, if any. states holds the full and stalled
// directories.
func (m *Manager) reconcileReplica(p *Partition, state *metadata.Partition, states map[logstore.UUID]logstore.DirState) (metadata.UUID, bool) {
	dirID, exists := m.o.Store.PartitionDirID(p.tp)
	dirState, requested := states[dirID], p.resignRequested.Load()
	resigned := state.ReplicaDirectory(m.o.NodeID) == metadata.ResignedDirectory
	if requested || resigned {
		m.resignationsDirty.Store(true)
	}
	if !exists {
		// The creation of the log may be blocked by any of the unhealthy directories.
		for _, s := range states {
			dirState = max(dirState, s)
		}
	}
	unfit := requested || dirState != logstore.DirOK
	action := decideResignation(state, m.o.NodeID, unfit, dirState != logstore.DirStalled)
	if p.returning && state.ReplicaDirectory(m.o.NodeID) == metadata.UUID(dirID) && awaitsElection(state, m.o.NodeID) && dirState != logstore.DirStalled {
		// Apache Kafka's controller elects by the directories that preceded the request, so only
		// a repeated assignment elects a replica that has returned.
		action = resignReturn
		m.resignationsDirty.Store(true)
	}
	p.returning = action == resignReturn
	switch action {
	case resignLeave:
		m.fetchers.refreshPartition(p)
		return metadata.ResignedDirectory, true
	case resignReturn:
		return metadata.UUID(dirID), exists
	case resignNone:
	}
	return metadata.UUID{}, false
}

// refreshPartition makes p's fetcher check again whether it may fetch p. An idle partition would
// otherwise stay in the fetch session, and the leader would add it to the ISR again.
func (s *fetcherManager) refreshPartition(p *Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, ok := s.assignments[p]
	f := s.running[a.fetcherID]
	if !ok || f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if entry := f.partitions[partitionKey{p.topicID, p.tp.Partition}]; entry != nil {
		f.markDirty(entry)
		f.interruptFetch()
	}
}
