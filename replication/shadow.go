package replication

import (
	"fmt"
	"os"
	"sync/atomic"
	"testing"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/replication/internal/recovery"
)

// shadow runs package recovery beside the code that it will replace. It is guarded by Partition.mu.
type shadow struct {
	state    recovery.State
	status   recovery.Status
	metadata *metadata.Partition
	opened   *recovery.Opened // The event for the next applyStateLocked.
	// The last assignments that did not come from a Tick.
	newSent recovery.Directory
	oldSent atomic.Uint32
	// hadPowerLoss is set before the old code can report the loss, which clears the condition.
	hadPowerLoss bool
	strikes      int // Consecutive ticks with a disagreement.
}

// disagree ends a test binary. It panics on another goroutine, because the broker recovers from panics.
func (p *Partition) disagree(what string, old, next any) {
	text := fmt.Sprintf("recovery disagrees: %s of %v: old %+v, new %+v; %+v; %+v\n",
		what, p.tp, old, next, p.shadow.state, p.shadow.metadata)
	_, _ = os.Stderr.WriteString(text)
	if testing.Testing() && os.Getenv("RECOVERY_KEEP_GOING") == "" {
		go panic(text)
	}
}

func (p *Partition) shadowStepAs(role *replicaRole, e recovery.Event) recovery.Decision {
	s := &p.shadow
	var log *logstore.Log
	if _, ok := e.(recovery.Opened); ok || !p.NeedsLogOpen() {
		log = p.log
	}
	facts := p.facts(s.metadata, log, role)
	facts.Log.EndsBelowCheckpoint = facts.Log.EndsBelowCheckpoint || s.hadPowerLoss
	next, d := recovery.Step(s.state, facts, e)
	if !d.Actions.Has(recovery.Reopen) {
		s.state, s.status = next, d.Status
	}
	if _, isTick := e.(recovery.Tick); !isTick && d.Directory != recovery.NoAssignment {
		s.newSent = d.Directory
	}
	return d
}

// shadowStepLocked also compares the state that the old code changes only under mu.
func (p *Partition) shadowStepLocked(e recovery.Event) {
	p.shadowStepAs(p.role.Load(), e)
	p.compareRole()
}

func (p *Partition) shadowStep(e recovery.Event) recovery.Decision {
	if p.manager == nil {
		return recovery.Decision{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.shadowStepAs(p.role.Load(), e)
}

func (p *Partition) compareRole() {
	s, r := &p.shadow, p.role.Load()
	old := [...]any{
		r.awaitsPeer, p.tailCheck == nil, p.tailCheck != nil && p.tailCheck.yielded,
		p.lostEnd != nil, p.lostEnd != nil && p.lostEnd.isShared.Load(), p.strayEnd.Load(), r.lostEpoch,
	}
	next := [...]any{
		s.status.AwaitsPeer, s.state.End == recovery.Confirmed, s.state.End == recovery.Yielded,
		s.state.Log == recovery.LastCopyCorrupt || s.state.Log == recovery.LossShared,
		s.state.Log == recovery.LossShared, s.status.StrayEnd, s.status.LostEpoch,
	}
	if r.offlineErr != nil {
		next[6] = int32(0)
	}
	if old != next {
		p.disagree("role", old, next)
	}
}

// shadowApply runs at the end of applyStateLocked.
func (p *Partition) shadowApply(state *metadata.Partition, reportedPowerLoss bool) {
	s := &p.shadow
	s.metadata = state
	var e recovery.Event = recovery.MetadataChanged{}
	if s.opened != nil {
		e, s.opened = *s.opened, nil
	}
	d := p.shadowStepAs(p.role.Load(), e)
	if d.Actions.Has(recovery.Reopen) {
		if !p.manager.mustRefetchLog(p, state) { // The old code checks this after it has applied the state.
			p.disagree("reopen after apply", false, true)
		}
		return
	}
	p.compareRole()
	if d.Actions.Has(recovery.ReportPowerLoss) != reportedPowerLoss {
		p.disagree("power loss", reportedPowerLoss, !reportedPowerLoss)
	}
	m, self := p.manager, p.manager.o.NodeID
	retires := p.hasStray.Load() && p.log != nil && p.log.CheckOnline() == nil && p.role.Load().inISR &&
		(len(state.ISR) > 1 || len(state.Replicas) == 1 && p.log.LogEndOffset() > 0)
	if d.Actions.Has(recovery.RetireStrays) != retires && m.simulated {
		p.disagree(fmt.Sprint("strays on ", self), retires, !retires)
	}
}

// compareReopen compares the decisions to open the log again.
func (p *Partition) compareReopen(state *metadata.Partition, e recovery.Event, reopens, truncates bool) {
	_, d := recovery.Step(p.shadow.state, p.facts(state, p.log, p.role.Load()), e)
	if d.Actions.Has(recovery.Reopen) != reopens || d.Actions.Has(recovery.TruncateSharedLoss) != truncates {
		p.disagree("reopen", [2]bool{reopens, truncates}, d.Actions)
	}
}

// compareSettled compares the state that the old code changes without mu.
func (p *Partition) compareSettled(oldDirectory, newDirectory recovery.Directory, isFinal bool) {
	s := &p.shadow
	old, next := [7]any{oldDirectory}, [7]any{newDirectory}
	if !p.NeedsLogOpen() {
		old[1], next[1] = recovery.Directory(s.oldSent.Load()), s.newSent
		old[2], next[2] = p.rebuilding.Load(), s.status.IsRebuilding
	}
	if l := p.log; !p.NeedsLogOpen() && l != nil && l.CheckOnline() == nil && !p.isOffline() {
		dir := dirCondition(l.DirState(), l.WritesBlocked(), l.DirFull(), l.WritesSlow())
		old[3] = p.mustResign() || p.role.Load().lostEpoch > 0
		next[3] = recovery.Condition(dir) >= s.status.StopsFetchingAt
		old[4], next[4] = p.currentFetchPosition(0).repair, s.status.FetchesCorruptRange
		old[5], next[5] = p.drainStart.Load() != nil, !s.status.DrainUntil.IsZero()
	}
	if s.strikes++; old == next {
		s.strikes = 0
	} else if isFinal || s.strikes >= 2 {
		p.disagree("settled state", old, next)
	}
}

// shadowTick runs after reconcileReplica has returned directory and ok.
func (p *Partition) shadowTick(state *metadata.Partition, dir replicaCondition, directory metadata.UUID, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &p.shadow
	isCurrent := s.metadata.PartitionEpoch == state.PartitionEpoch
	isStalled := !p.NeedsLogOpen() && p.log != nil && p.log.DirState() == logstore.DirStalled
	d := p.shadowStepAs(p.role.Load(), recovery.Tick{Dir: recovery.Condition(dir), IsDirStalled: isStalled})
	old := map[metadata.UUID]recovery.Directory{
		metadata.LostDirectory:     recovery.LostDirectory,
		metadata.ResignedDirectory: recovery.ResignedDirectory,
		metadata.DegradedDirectory: recovery.DegradedDirectory,
	}[directory]
	_, exists := p.manager.o.Store.PartitionDirID(p.tp)
	switch {
	case ok && old == recovery.NoAssignment, !exists && d.Directory == recovery.RealDirectory:
		old = recovery.RealDirectory
	case !ok && d.Directory == recovery.LostDirectory && s.oldSent.Load() == uint32(recovery.LostDirectory):
		old = recovery.LostDirectory // The old code retries this report in Options.AssignDirs.
	}
	if isCurrent {
		p.compareSettled(old, d.Directory, p.manager.simulated)
	}
}

// compareAtClose runs once the background work has ended.
func (m *Manager) compareAtClose() {
	for _, t := range m.hostedTopics() {
		for _, p := range *t.partitions.Load() {
			if p != nil {
				p.mu.Lock()
				p.compareSettled(0, 0, true)
				p.mu.Unlock()
			}
		}
	}
}
