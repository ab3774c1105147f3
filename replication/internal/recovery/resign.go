package recovery

import (
	"slices"
	"time"

	"minikafka/internal/server/metadata"
)

// A replica with a fault reports it by assigning itself to a reserved directory ID (KIP-858), and
// returns by reporting its real directory. See docs/design/replication.md.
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

// Condition is the ability of a replica or a log directory to serve, in order of severity.
type Condition int8

// The values of a Condition.
const (
	Healthy Condition = iota
	// Slow means that the replica's syncs take far longer than those of other brokers. It yields like a degraded
	// replica, but keeps fetching outside the ISR, so that it can rejoin at once if the partition needs it.
	Slow
	// Degraded means that the replica can append and serve reads, but its fsyncs stall, its writes are slow, or it
	// has corrupt records that no peer can repair.
	Degraded
	corrupt  // The replica fetches only the records that repair it.
	ReadOnly // The disk is full.
	Blocked  // Writes to the disk block, and reads may.
	Failed   // The log directory is offline until restart.
)

// logCondition returns the replica's condition regardless of its directory.
func (s *stepper) logCondition() Condition {
	switch {
	case !s.f.Log.HasCorruptRange():
		return Healthy
	case s.Log == RepairBlocked:
		return Degraded
	}
	return corrupt
}

// stopsFetchingAt keeps an unfit replica from fetching, which would put it back in the ISR. A corrupt replica
// continues: it fetches only the records that repair it.
func (s *stepper) stopsFetchingAt() Condition {
	switch condition := s.logCondition(); {
	case s.lostEpoch.current > 0: // The leader could not tell where the logs diverge.
		return Healthy
	case condition == corrupt || !s.f.Partition.HasResigned(s.f.Self):
		return ReadOnly
	case condition == Degraded:
		return Healthy
	}
	return Degraded
}

// isFaultMarker reports whether directory is one of the IDs with which a replica reports a fault.
func isFaultMarker(directory metadata.UUID) bool {
	return directory == metadata.ResignedDirectory || directory == metadata.DegradedDirectory
}

// resignationHistory holds the effects of a replica's previous decisions.
type resignationHistory struct {
	// returning is true if the last decision was RealDirectory.
	returning bool
	// recalled is true if the replica had to return despite its fault. It does not report itself as
	// degraded again until it has recovered, or it would leave and return indefinitely. A Slow replica is
	// exempt: it leaves again when its peers are back. Only a controller that checks CanSpare compares sync latencies.
	recalled bool
}

// resign decides whether the replica resigns or returns.
func (s *stepper) resign(e Tick) {
	condition := max(e.Dir, s.logCondition())
	if condition != Healthy {
		s.do(ScheduleTick) // The metadata or the config may change.
	}
	if condition != Failed && !s.f.SelfRepair {
		condition = Healthy
	}
	history := &s.assignment.resignationHistory
	directory := decideResignation(resignInput{
		resignationHistory: *history, state: s.f.Partition, self: s.f.Self, condition: condition, minISR: s.f.MinISR,
	})
	history.returning = directory == RealDirectory
	hasReturned := history.recalled || history.returning
	history.recalled = condition > Slow && hasReturned
	if !s.drainBeforeYield(directory, e.IsDirStalled) {
		s.out.Directory = directory
	}
}

// resignInput holds everything on which a replica's decision depends.
type resignInput struct {
	resignationHistory
	state     *metadata.Partition
	self      int32
	condition Condition
	minISR    int // The topic's min.insync.replicas.
}

// decideResignation compares a replica's condition with its partition's metadata. It is pure and
// level-triggered: it returns the same assignment until the metadata reflects it. The first case wins:
//
//  1. The replica is assigned to LostDirectory: other rules decide.
//  2. Its directory has failed: it reports that directory.
//  3. The partition has no leader, and the replica could lead: it returns.
//  4. It is healthy: it returns.
//  5. It is slow or degraded: see decideDegraded.
//  6. It cannot replicate, and the ISR can spare it: it resigns.
//  7. It is the last usable ISR member: it stays.
//
// A replica reports a fault with a reserved directory ID (a marker), and returns by reporting its
// real directory.
func decideResignation(in resignInput) Directory {
	directory := in.state.ReplicaDirectory(in.self)
	marked := isFaultMarker(directory)
	inISR := slices.Contains(in.state.ISR, in.self)
	hasSuccessor := inISR && in.state.CanSpare(in.self, metadata.ResignedDirectory, in.minISR)
	switch {
	case directory == metadata.LostDirectory:
		return NoAssignment
	case in.condition == Failed:
		// The real directory is offline, so reporting it removes the replica from the ISR. Apache
		// Kafka's controller lets a late fetch put it back, and a marker hides the failure.
		return assignIf(marked || hasSuccessor, RealDirectory)
	case in.condition < Blocked && awaitsElection(in.state, in.self):
		// The other replicas failed or resigned at the same time. A read-only leader is better than
		// none. Apache Kafka's controller elects by the directories that preceded the request, so
		// only a repeated assignment elects a replica that has returned.
		return assignIf(marked || in.returning, RealDirectory)
	case in.condition == Healthy:
		return assignIf(marked, RealDirectory)
	case in.condition <= Degraded:
		return in.decideDegraded()
	case hasSuccessor:
		// This also applies to a resigned replica that a late fetch has put back in the ISR.
		return ResignedDirectory
	}
	// The last ISR member stays. If it is corrupt, followers must not discard their logs for its copy.
	// A recalled replica had to return despite its fault, and must not report it again.
	hasReported := marked || in.recalled
	mustReport := in.condition == corrupt && inISR && !hasReported
	return assignIf(mustReport && slices.ContainsFunc(in.state.Directories, isFaultMarker), DegradedDirectory)
}

// decideDegraded is the part of decideResignation for Slow and Degraded.
func (in *resignInput) decideDegraded() Directory {
	state := in.state
	self := in.self
	directory := state.ReplicaDirectory(self)
	inISR := slices.Contains(state.ISR, self)
	switch {
	case in.recalled:
		return assignIf(isFaultMarker(directory), RealDirectory)
	case directory == metadata.ResignedDirectory: // The condition has improved.
		return DegradedDirectory
	case directory != metadata.DegradedDirectory:
		// A lone ISR member reports its fault only if that lets other replicas return.
		affectsPeers := len(state.ISR) > 1 || slices.ContainsFunc(state.Directories, isFaultMarker)
		return assignIf(inISR && affectsPeers, DegradedDirectory)
	case inISR:
		// Repeating the assignment makes the controller decide again, now that peers have recovered.
		canYield := state.Leader == self && state.HealthyPeers(self) > 0
		return assignIf(canYield || state.CanSpare(self, directory, in.minISR), DegradedDirectory)
	}
	// A slow replica is better than a partition that rejects acks=all.
	return assignIf(state.HasResigned(self) && !state.CanSpare(self, directory, in.minISR), RealDirectory)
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

// drainBeforeYield starts or ends the drain of a leader, and reports whether the assignment must wait for a later
// Tick. A replica drains once for as long as it keeps wanting to yield.
func (s *stepper) drainBeforeYield(directory Directory, isDirStalled bool) bool {
	f := &s.f
	start := &s.assignment.drainStart
	yields := directory == DegradedDirectory && f.isLeader() && f.hasHealthyPeer()
	switch {
	case !yields || !f.Log.Exists || !isDirStalled:
		*start = time.Time{}
		return false
	case start.IsZero():
		*start = f.Now
		return true // Appends are still in flight.
	}
	return f.Log.HighWatermark < f.Log.End && f.Now.Sub(*start) < maxDrainWait
}

func assignIf(condition bool, directory Directory) Directory {
	if condition {
		return directory
	}
	return NoAssignment
}
