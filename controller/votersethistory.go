package controller

import (
	"slices"

	"minikafka/internal/server/metadata"
)

// voterSetEntry is a voter set together with the raft index at which it takes effect.
type voterSetEntry struct {
	index   uint64   // raft index of the entry
	version int16    // kraft.version level
	voters  voterSet // nil if the log has no voter set
}

// voterSetHistory lists the voter sets in the log, oldest first, like Kafka's VoterSetHistory. The
// last one applies even if it is uncommitted, so a restart cannot revert to an obsolete set.
// Truncating its entry restores the previous set. The history is never empty: the first element
// applies at the log start.
type voterSetHistory []voterSetEntry

func newVoterSetHistory(index uint64, controls []metadata.ControlRecord) voterSetHistory {
	return voterSetHistory{voterSetEntry{index: index}.withRecords(controls)}
}

func (e voterSetEntry) withRecords(controls []metadata.ControlRecord) voterSetEntry {
	for _, c := range controls {
		switch r := c.(type) {
		case *metadata.KRaftVersionRecord:
			e.version = r.KRaftVersion
		case *metadata.VotersRecord:
			e.voters = r.Voters
		}
	}
	return e
}

func (h voterSetHistory) last() voterSetEntry { return h[len(h)-1] }

// add records the voter set or kraft.version in an entry's control records, if any.
func (h voterSetHistory) add(index uint64, controls []metadata.ControlRecord) voterSetHistory {
	changesVoters := func(c metadata.ControlRecord) bool {
		switch c.(type) {
		case *metadata.KRaftVersionRecord, *metadata.VotersRecord:
			return true
		}
		return false
	}
	if !slices.ContainsFunc(controls, changesVoters) {
		return h
	}
	next := h.last().withRecords(controls)
	next.index = index
	return append(h, next)
}

// truncateFrom removes the voter sets at or after the given index.
func (h voterSetHistory) truncateFrom(from uint64) voterSetHistory {
	for len(h) > 1 && h.last().index >= from {
		h = h[:len(h)-1]
	}
	return h
}

// compact removes the voter sets that were superseded at or before index.
func (h voterSetHistory) compact(index uint64) voterSetHistory {
	for len(h) > 1 && h[1].index <= index {
		h = h[1:]
	}
	return slices.Clone(h)
}

// controlRecords returns the KRaftVersion and Voters records for this entry.
func (e voterSetEntry) controlRecords() []metadata.ControlRecord {
	return []metadata.ControlRecord{
		&metadata.KRaftVersionRecord{KRaftVersion: e.version},
		&metadata.VotersRecord{Voters: e.voters},
	}
}
