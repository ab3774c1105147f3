// Package history models the operations of transactional clients and checks them for anomalies.
//
// The anomaly definitions follow Jepsen's Kafka workload (see [AnomalyKind]). Every record has a
// unique value, so each occurrence can be compared with its producer's acknowledgment. Dependency
// cycles that Kafka allows, such as G0, are only counted (see [Report]).
package history

import (
	"fmt"
	"time"
)

// Partition identifies a topic partition.
type Partition struct {
	Topic string
	Index int32
}

// String formats p as "topic-index".
func (p Partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Index) }

// Value uniquely identifies a record. The upper 32 bits are the writer ID (one client incarnation),
// and the lower 32 bits are a sequence number.
type Value uint64

// NewValue returns the value for a writer ID and sequence number.
func NewValue(writer, seq uint32) Value { return Value(writer)<<32 | Value(seq) }

// Writer returns the ID of the client incarnation that sent v.
func (v Value) Writer() uint32 { return uint32(v >> 32) }

// String formats v as "writer/sequence".
func (v Value) String() string { return fmt.Sprintf("%d/%d", uint32(v>>32), uint32(v)) }

// Outcome is the result of a transaction as observed by its client.
type Outcome int8

// Transaction outcomes. Aborted includes transactions for which no commit was requested.
const (
	Aborted Outcome = iota
	Unknown         // commit requested but not acknowledged; all or no records must be visible
	Committed
)

// Write is a record that was sent.
type Write struct {
	Value     Value
	Partition Partition
	Offset    int64 // acknowledged offset, or -1 if unacknowledged
	Source    Value // input record that this record copies, or 0
}

// Txn is a transaction, or one record of a producer without transactions.
type Txn struct {
	// ID is the transactional ID, or the name of a non-transactional producer.
	ID               string
	Outcome          Outcome
	NonTransactional bool // a single write: Committed if acknowledged, otherwise Unknown
	Writes           []Write
	Reads            []Value // values consumed in the transaction
	// CommitSentAt and CommitAckedAt are measured from the start of the run. They are zero if the
	// event did not occur.
	CommitSentAt, CommitAckedAt time.Duration
	// FencedAt is when another client acquired the transactional ID, or zero.
	FencedAt time.Duration
}

// PolledRecord is a record that a reader received, with the time since the start of the run.
type PolledRecord struct {
	Offset int64
	Value  Value
	At     time.Duration
}

// Reader is the history of one consumer with manually assigned partitions.
type Reader struct {
	Name      string
	Committed bool // whether the isolation level is read_committed
	Polled    map[Partition][]PolledRecord
	// From holds the start offsets of a reader that read only part of these partitions. If nil, the
	// reader must have consumed all partitions completely.
	From map[Partition]int64
}

// Entry is a record in the final log. Visible is true if read_committed consumers receive it.
type Entry struct {
	Offset  int64
	Value   Value
	Source  Value
	Visible bool
}

// OffsetSample is a group's committed offset at one point in time.
type OffsetSample struct {
	Partition Partition
	Offset    int64
	At        time.Duration
}

// ProcessorGroup is the offset history of a consume-transform-produce group that copies Inputs to
// Output.
type ProcessorGroup struct {
	Inputs  []Partition
	Output  string // topic name
	Offsets []OffsetSample
	Final   map[Partition]int64
}

// LSOStall is a period in which a last stable offset was stuck below the high watermark.
type LSOStall struct {
	Partition Partition
	Offset    int64
	Duration  time.Duration
}

// History holds all client operations and the final state of a run.
type History struct {
	Txns    []*Txn
	Readers []*Reader
	// Logs holds the final records of each partition in offset order.
	Logs            map[Partition][]Entry
	ProcessorGroups []ProcessorGroup
	// LSOStalls holds the long stalls. A stall longer than MaxLSOStall is an anomaly.
	LSOStalls   []LSOStall
	MaxLSOStall time.Duration
	// OpenTxns describes the transactions that were still open after the run.
	OpenTxns []string
}
