// Package sharestats defines the delivery statistics that partition leaders report for share
// groups. Kafka's APIs expose only the start offset and the lag.
package sharestats

// Partition describes a share partition on its leader. All counts are in offsets.
type Partition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// StartOffset is the first offset that is not final, and EndOffset the first never delivered. No
	// new records are delivered while their difference is at least MaxRecordLocks.
	StartOffset    int64 `json:"startOffset"`
	EndOffset      int64 `json:"endOffset"`
	MaxRecordLocks int64 `json:"maxRecordLocks"`

	Acquired           int64 `json:"acquired"`
	AwaitingRedelivery int64 `json:"awaitingRedelivery"`
	AwaitingDeadLetter int64 `json:"awaitingDeadLetter"`

	// The remaining counts start at 0 when the leader loads the share partition: after a leader
	// change, or when a member connects to a broker on which the group has no other session.
	// CountedSinceMs is that time, in Unix milliseconds.
	CountedSinceMs int64 `json:"countedSinceMs"`
	Accepted       int64 `json:"accepted"`
	Rejected       int64 `json:"rejected"`
	Redelivered    int64 `json:"redelivered"`
	LockExpired    int64 `json:"lockExpired"`
	LimitReached   int64 `json:"limitReached"` // Reached share.delivery.count.limit.
	DeadLettered   int64 `json:"deadLettered"`

	// Faults lists the faults of the last five minutes.
	Faults []Fault `json:"faults,omitempty"`
}

// Fault is an event that delays or discards records.
type Fault string

// The faults of a share partition.
const (
	LockExpired Fault = "lock_expired"
	// Discarded means that records reached the delivery limit and the group has no dead-letter topic.
	Discarded        Fault = "discarded"
	DeadLetterFailed Fault = "dead_letter_failed"
	StateWriteFailed Fault = "state_write_failed"
	// SkipsRecords means that the group had finished offsets beyond the log end when the leader loaded the share
	// partition. It does not expire while the share partition stays loaded.
	SkipsRecords Fault = "skips_records"
)
