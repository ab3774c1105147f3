package replication

import (
	"errors"
	"fmt"

	"minikafka/logstore"
)

var (
	// errDirStalled fails writes that would block on a stalled disk.
	errDirStalled = fmt.Errorf("%w: writes to the disk have stalled", logstore.ErrStorage)
	// errEpochNotStarted signals that startLeaderEpoch must run before the append is retried.
	errEpochNotStarted = errors.New("leader epoch start offset is not assigned yet")
	errAwaitingPeer    = fmt.Errorf(
		"%w: no eligible replica has confirmed the end of the log since the unclean shutdown", ErrNotLeader)
)

// operation is the set of requirements that a request has for its replica.
type operation uint8

// The requirements, in the order in which admit checks them.
const (
	needsLeader          operation = 1 << iota
	needsDisk                      // Writes do not block, and the leader is not about to yield because of its disk.
	needsCompleteRestore           // Unlike the error of needsWritableTopic, this one is retriable.
	needsWritableTopic
	needsCopy
	needsStartedEpoch
	needsMinISR
	needsConfirmedEnd // No peer may have records beyond the end of the log.
)

// The admission table. Reads below the log end offset need only replicaRole.checkRead.
const (
	// opBeginWrite precedes validation and the wait for diskMu. The write is admitted again under that lock.
	opBeginWrite = needsLeader | needsDisk

	opAppend = needsLeader | needsCompleteRestore | needsWritableTopic | needsStartedEpoch | needsConfirmedEnd
	// opAppendMarker lets the open transactions of a frozen topic complete.
	opAppendMarker  = opAppend &^ (needsCompleteRestore | needsWritableTopic)
	opCheckWritable = needsLeader | needsMinISR | needsConfirmedEnd
	// opDeleteRecords skips opBeginWrite: writes also block while they wait for space, which a deletion frees.
	opDeleteRecords = needsLeader | needsWritableTopic | needsConfirmedEnd
	opCopy          = needsLeader | needsCopy | needsConfirmedEnd
	opRestore       = opCopy | needsMinISR
	// opRevealEnd is any response from which a client or a follower could infer the end of the log.
	opRevealEnd = needsConfirmedEnd
)

// admit returns the error for the first requirement of op that the replica does not meet in role. A leaderEpoch of -1
// matches any. The caller must not hold mu if op has needsMinISR.
func (p *Partition) admit(op operation, role *replicaRole, leaderEpoch int32) error {
	if op&needsLeader != 0 {
		if err := role.checkLeader(leaderEpoch); err != nil {
			return err
		}
	}
	switch {
	case op&needsDisk != 0 && p.isDiskStalled(role):
		return errDirStalled
	case op&needsCompleteRestore != 0 && role.mode.awaitsRestore():
		return ErrRestoring
	case op&needsWritableTopic != 0 && role.mode.rejectsWrites():
		return role.mode.readOnlyError()
	case op&needsCopy != 0 && !role.mode.isCopy():
		return ErrFencedLeaderEpoch
	case op&needsStartedEpoch != 0 && role.needsEpochStart():
		return errEpochNotStarted
	case op&needsMinISR != 0 && !role.soleReplica && p.underMinISR():
		return ErrNotEnoughReplicas
	case op&needsConfirmedEnd != 0 && role.recovery.AwaitsPeer:
		return errAwaitingPeer
	}
	return nil
}

// isDiskStalled reports whether writes block, or the leader is about to yield because of its disk.
func (p *Partition) isDiskStalled(role *replicaRole) bool {
	if p.log.WritesBlocked() {
		return true
	}
	drainUntil := &role.recovery.DrainUntil
	return !drainUntil.IsZero() && p.now().Before(*drainUntil)
}
