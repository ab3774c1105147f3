package nodehealth

import (
	"sync/atomic"
	"time"
)

// Phase is a stage of a node's startup or shutdown.
type Phase int32

// The phases, in the order in which a node passes through them.
const (
	PhaseNew Phase = iota
	PhaseOpeningLogDirs
	PhaseWaitingForMetadata
	PhaseLoadingPartitions
	PhaseRunning
	PhaseStopping
)

// String returns the phase's name as reported in Health.Phase.
func (p Phase) String() string {
	return [...]string{
		"new", "opening_log_dirs", "waiting_for_metadata",
		"loading_partitions", "running", "stopping",
	}[p]
}

// Progress tracks the current phase. Only the node's Start and Stop write it. A goroutine that
// observes a phase may read the fields that were set before that phase began.
type Progress struct {
	phase     atomic.Int32
	loadStart atomic.Int64 // When partition loading started, in Unix nanoseconds.
}

// Phase returns the current phase.
func (p *Progress) Phase() Phase { return Phase(p.phase.Load()) }

// SetPhase enters the next phase.
func (p *Progress) SetPhase(next Phase) {
	if next == PhaseLoadingPartitions {
		p.loadStart.Store(time.Now().UnixNano())
	}
	p.phase.Store(int32(next))
}
