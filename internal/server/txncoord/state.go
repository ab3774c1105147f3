package txncoord

import "minikafka/internal/lib/invariant"

// State is a transaction state. Its values and names match Kafka's TransactionState.
type State int8

// Transaction states. Dead and PrepareEpochFence are never persisted.
const (
	Empty State = iota
	Ongoing
	PrepareCommit
	PrepareAbort
	CompleteCommit
	CompleteAbort
	Dead
	PrepareEpochFence
	stateCount
)

var stateNames = [stateCount]string{ //nolint:gochecknoglobals // immutable lookup table
	"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence",
}

// String returns Kafka's name for the state.
func (s State) String() string { return stateNames[s] }

// validPreviousStates lists the allowed predecessors of each state. Aborting from an idle state
// requires transaction version 2.
var validPreviousStates = [stateCount][]State{ //nolint:gochecknoglobals // immutable lookup table
	Empty:             {Empty, CompleteCommit, CompleteAbort},
	Ongoing:           {Ongoing, Empty, CompleteCommit, CompleteAbort},
	PrepareCommit:     {Ongoing},
	PrepareAbort:      {Ongoing, PrepareEpochFence, Empty, CompleteCommit, CompleteAbort},
	CompleteCommit:    {PrepareCommit},
	CompleteAbort:     {PrepareAbort},
	Dead:              {Empty, CompleteCommit, CompleteAbort},
	PrepareEpochFence: {Ongoing},
}

// transitionTo returns next after asserting that the transition is valid.
func (s State) transitionTo(next State) State {
	valid := false
	for _, from := range validPreviousStates[next] {
		valid = valid || from == s
	}
	invariant.Check(valid, "invalid transaction state transition to %v from %v", next, s)
	return next
}

// isPreparing reports whether the outcome is decided and the markers are in flight.
func (s State) isPreparing() bool { return s == PrepareCommit || s == PrepareAbort }

// isIdle reports whether no transaction is in progress.
func (s State) isIdle() bool { return s == Empty || s == CompleteCommit || s == CompleteAbort }
