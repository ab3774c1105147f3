package replication

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// A replica with a fault reports it by assigning itself to a reserved directory ID (KIP-858), and
// returns by reporting its real directory. See ADR 0013.
//
//   - metadata.ResignedDirectory means that the replica cannot replicate. Any controller, including
//     Apache Kafka's, treats it as offline: it removes the replica from the ISR, elects another
//     leader, and skips the replica in elections.
//   - metadata.DegradedDirectory means that the replica works but should be avoided. It gives up
//     leadership to any healthy ISR member, and leaves the ISR only if enough of them remain.
//
// A replica resigns only if a peer is better off, and the last usable replica keeps serving. The
// assignments are also how replicas learn of each other's faults, so replicas that fail together
// all see healthy peers and all resign. The controller therefore repeats the check, one request at
// a time (metadata.Partition.CanSpare). Apache Kafka's controller does not, so decideResignation
// also recalls replicas once the metadata shows that too many have left.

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

// replicaCondition is a replica's ability to serve, in order of severity.
type replicaCondition int8

const (
	conditionHealthy replicaCondition = iota
	// conditionDegraded means that the replica can append and serve reads, but its fsyncs stall, its
	// writes are slow, or it has corrupt records that no peer can repair.
	conditionDegraded
	conditionCorrupt  // The replica fetches only the records that repair it.
	conditionReadOnly // The disk is full, or Manager.Resign was called.
	conditionBlocked  // Writes to the disk block, and reads may.
	conditionFailed   // The log directory is offline until restart.
)

// dirCondition returns the condition that a log directory imposes on its replicas.
func dirCondition(state logstore.DirState, writesBlocked, full, slow bool) replicaCondition {
	switch {
	case state == logstore.DirFailed:
		return conditionFailed
	case writesBlocked:
		return conditionBlocked
	case full:
		return conditionReadOnly
	case state == logstore.DirStalled, slow:
		return conditionDegraded
	}
	return conditionHealthy
}

// logCondition returns the replica's condition regardless of its directory.
func (p *Partition) logCondition() replicaCondition {
	switch {
	case !p.resignRequested.Load():
		return conditionHealthy
	case p.NeedsLogOpen() || p.log == nil || p.log.Condition().Corruption == nil:
		return conditionReadOnly
	case p.repairBlocked.Load():
		return conditionDegraded
	}
	return conditionCorrupt
}

// mustResign reports whether an open replica must stop fetching, because it is unfit to be in the
// ISR. A corrupt replica continues: it fetches only the records that repair it.
func (p *Partition) mustResign() bool {
	condition := p.logCondition()
	if p.log != nil {
		l := p.log
		condition = max(condition, dirCondition(l.DirState(), l.WritesBlocked(), l.DirFull(), l.WritesSlow()))
	}
	return condition >= conditionReadOnly || condition == conditionDegraded && p.role.Load().resigned
}

// isFaultMarker reports whether directory is one of the IDs with which a replica reports a fault.
func isFaultMarker(directory metadata.UUID) bool {
	return directory == metadata.ResignedDirectory || directory == metadata.DegradedDirectory
}

// resignAction is the directory assignment that a replica must report.
type resignAction int8

const (
	resignNone    resignAction = iota
	resignLeave                // Report metadata.ResignedDirectory.
	resignDegrade              // Report metadata.DegradedDirectory.
	resignReturn               // Report the real directory.
)

// resignationHistory holds the effects of a replica's previous decisions.
type resignationHistory struct {
	// returning is true if the last decision was resignReturn.
	returning bool
	// recalled is true if the replica had to return despite its fault. It does not report itself as
	// degraded again until it has recovered, or it would leave and return indefinitely.
	recalled bool
	// fetchStopped is the last result of mustResign.
	fetchStopped bool
}

// resignInput holds everything on which a replica's decision depends.
type resignInput struct {
	resignationHistory
	state     *metadata.Partition
	self      int32
	condition replicaCondition
	minISR    int // The topic's min.insync.replicas.
}

// decideResignation compares a replica's condition with its partition's metadata. It is pure and
// level-triggered: it returns the same action until the metadata reflects it.
func decideResignation(in resignInput) resignAction {
	directory := in.state.ReplicaDirectory(in.self)
	marked := isFaultMarker(directory)
	inISR := slices.Contains(in.state.ISR, in.self)
	hasSuccessor := inISR && in.state.CanSpare(in.self, metadata.ResignedDirectory, in.minISR)
	switch {
	case directory == metadata.LostDirectory:
		return resignNone
	case in.condition == conditionFailed:
		// The real directory is offline, so reporting it removes the replica from the ISR. Apache
		// Kafka's controller lets a late fetch put it back, and a marker hides the failure.
		return actionIf(marked || hasSuccessor, resignReturn)
	case in.condition < conditionBlocked && awaitsElection(in.state, in.self):
		// The other replicas failed or resigned at the same time. A read-only leader is better than
		// none. Apache Kafka's controller elects by the directories that preceded the request, so
		// only a repeated assignment elects a replica that has returned.
		return actionIf(marked || in.returning, resignReturn)
	case in.condition == conditionHealthy:
		return actionIf(marked, resignReturn)
	case in.condition == conditionDegraded:
		return in.decideDegraded()
	case hasSuccessor:
		// This also applies to a resigned replica that a late fetch has put back in the ISR.
		return resignLeave
	}
	// The last ISR member stays. If it is corrupt, followers must not discard their logs for its copy.
	mustReport := in.condition == conditionCorrupt && inISR && !marked && !in.recalled
	return actionIf(mustReport && slices.ContainsFunc(in.state.Directories, isFaultMarker), resignDegrade)
}

// decideDegraded is the part of decideResignation for conditionDegraded.
func (in *resignInput) decideDegraded() resignAction {
	state, self := in.state, in.self
	directory := state.ReplicaDirectory(self)
	inISR := slices.Contains(state.ISR, self)
	switch {
	case in.recalled:
		return actionIf(isFaultMarker(directory), resignReturn)
	case directory == metadata.ResignedDirectory: // The condition has improved.
		return resignDegrade
	case directory != metadata.DegradedDirectory:
		// A lone ISR member reports its fault only if that lets other replicas return.
		affectsPeers := len(state.ISR) > 1 || slices.ContainsFunc(state.Directories, isFaultMarker)
		return actionIf(inISR && affectsPeers, resignDegrade)
	case inISR:
		// Repeating the assignment makes the controller decide again, now that peers have recovered.
		canYield := state.Leader == self && state.HealthyPeers(self) > 0
		return actionIf(canYield || state.CanSpare(self, directory, in.minISR), resignDegrade)
	}
	// A slow replica is better than a partition that rejects acks=all.
	return actionIf(state.HasResigned(self) && !state.CanSpare(self, directory, in.minISR), resignReturn)
}

// A leader with stalled fsyncs rejects appends until its followers have all of its records, and only then
// yields. Otherwise it, and any follower that is ahead of the new leader, would have to truncate. That needs
// an fsync, so if the stall has a common cause they could not replicate again until it ends.
const (
	// maxDrainWait limits the wait for the followers.
	maxDrainWait = 3 * time.Second
	// drainTimeout limits the rejection of appends, because the controller may be stalled too.
	drainTimeout = 5 * time.Second
)

// drainBeforeYield starts or ends the drain of a leader, and reports whether action must wait for a later
// check. A replica drains once for as long as it keeps wanting to yield.
func (p *Partition) drainBeforeYield(action resignAction, state *metadata.Partition, self int32) bool {
	yields := action == resignDegrade && state.Leader == self && state.HealthyPeers(self) > 0
	if !yields || p.NeedsLogOpen() || p.log == nil || p.log.DirState() != logstore.DirStalled {
		p.drainStart.Store(nil)
		return false
	}
	start := p.drainStart.Load()
	if start == nil {
		p.drainStart.Store(new(p.now()))
		return true // Appends are still in flight.
	}
	return p.log.HighWatermark() < p.log.LogEndOffset() && p.now().Sub(*start) < maxDrainWait
}

// isDraining reports whether appends must be rejected because the leader is about to yield.
func (p *Partition) isDraining() bool {
	start := p.drainStart.Load()
	return start != nil && p.now().Sub(*start) < drainTimeout
}

func actionIf(condition bool, action resignAction) resignAction {
	if condition {
		return action
	}
	return resignNone
}

// awaitsElection reports whether the partition has no leader, and self has all committed records or
// may have the longest log.
func awaitsElection(state *metadata.Partition, self int32) bool {
	return state.Leader == metadata.NoLeader &&
		(slices.Contains(state.ISR, self) || slices.Contains(state.ELR, self) || state.NeedsUncleanRecovery())
}

// ReconcileResignations returns the directory assignments that resign unfit replicas and return
// recovered ones. The caller must send them to the controller and call it again periodically: it
// repeats an assignment until the image reflects it. It performs no I/O, and is cheap while all
// replicas are healthy. Calls must not be concurrent.
func (m *Manager) ReconcileResignations(image *metadata.Image) (assignments []DirAssignment) {
	states := map[logstore.UUID]replicaCondition{}
	for _, d := range m.o.Store.DirStatuses() {
		if condition := dirCondition(d.State, d.WritesBlocked, d.Full, d.WritesSlow); condition != conditionHealthy {
			states[d.ID] = condition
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

// reconcileReplica returns the directory to report for p, if any. dirs holds the conditions of the
// unhealthy directories.
func (m *Manager) reconcileReplica(
	p *Partition, state *metadata.Partition, dirs map[logstore.UUID]replicaCondition,
) (reported metadata.UUID, isDue bool) {
	dirID, exists := m.o.Store.PartitionDirID(p.tp)
	condition := dirs[dirID]
	if !exists {
		// The creation of the log may be blocked by any directory that is still in use.
		for _, c := range dirs {
			if c != conditionFailed {
				condition = max(condition, c)
			}
		}
	}
	defer func(dir replicaCondition) { p.shadowTick(state, dir, reported, isDue) }(condition)
	m.reconcileFetching(p, state)
	if directory, ok := m.reconcileLostDirectory(p, state); ok {
		m.resignationsDirty.Store(true)
		return directory, true
	}
	condition = max(condition, p.logCondition())
	if condition != conditionHealthy && condition != conditionFailed && !m.selfRepairEnabled() {
		m.resignationsDirty.Store(true) // Decide again if the config changes.
		condition = conditionHealthy
	}
	history := &p.resignation
	action := decideResignation(resignInput{
		resignationHistory: *history,
		state:              state,
		self:               m.o.NodeID,
		condition:          condition,
		minISR:             int(p.config.Load().minInsync),
	})
	history.returning = action == resignReturn
	history.recalled = condition != conditionHealthy && (history.recalled || history.returning)
	if condition != conditionHealthy || action != resignNone {
		m.resignationsDirty.Store(true)
	}
	if p.drainBeforeYield(action, state, m.o.NodeID) {
		return metadata.UUID{}, false
	}
	switch action {
	case resignLeave:
		return metadata.ResignedDirectory, true
	case resignDegrade:
		return metadata.DegradedDirectory, true
	case resignReturn:
		return metadata.UUID(dirID), exists
	case resignNone:
	}
	return metadata.UUID{}, false
}

// reconcileFetching resumes a blocked repair once a healthy replica is in the ISR, and notifies the
// fetcher if p must stop or resume fetching.
func (m *Manager) reconcileFetching(p *Partition, state *metadata.Partition) {
	if p.NeedsLogOpen() || p.log == nil {
		return
	}
	canRepair := state.HealthyPeers(m.o.NodeID) > 0 && !p.leaderCannotRepair() || p.log.Condition().Corruption == nil
	repairResumed := canRepair && p.repairBlocked.Swap(false)
	if stop := p.mustResign(); repairResumed || stop != p.resignation.fetchStopped {
		p.resignation.fetchStopped = stop
		m.fetchers.refreshPartition(p)
	}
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
