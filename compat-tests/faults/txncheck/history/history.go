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
	// Unknown means that the commit was requested but not acknowledged. Either all or none of the
	// records must be visible.
	Unknown
	Committed
)

// Write describes a record that a producer sent.
type Write struct {
	Value     Value
	Partition Partition
	Offset    int64 // acknowledged offset, or -1 if unacknowledged
	// Source identifies the consumed record that this record was copied from. It is 0 if the record
	// is not a copy.
	Source Value
}

// Txn is a transaction, or one record of a producer without transactions.
type Txn struct {
	// ID is the transactional ID, or the name of a non-transactional producer.
	ID      string
	Outcome Outcome
	// NonTransactional marks a single write outside a transaction. Its Outcome is Committed if it
	// was acknowledged, and otherwise Unknown.
	NonTransactional bool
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
	// From holds the start offset in each partition for a reader that consumed only a range of
	// records. If From is nil, the reader must have consumed all partitions completely.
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
	Output  string // Output is the name of the topic that the group produces to.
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
	// LSOStalls lists the periods in which a last stable offset did not advance. A stall longer
	// than MaxLSOStall is an anomaly.
	LSOStalls   []LSOStall
	MaxLSOStall time.Duration
	// OpenTxns describes the transactions that were still open after the run.
	OpenTxns []string
}
