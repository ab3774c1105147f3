// Package coordinator runs deterministic state machines backed by a partition log, like Kafka's
// CoordinatorRuntime. There is one [Shard] for each partition of an internal topic that this broker
// leads. Its [Machine] handles requests and returns a [Result] with the records to append and the
// replies to send.
//
// In each round, the shard's event loop drains its queue, runs each request, replays the resulting
// records into the state machine immediately, and appends all of them as one batch. Replies are
// released once the high watermark reaches the offset they observed. Between rounds, the in-memory
// state equals a replay of the local log up to its end offset.
//
// Design notes:
//   - Records are replayed before they are appended, so each request sees the effects of the
//     previous one. This is safe because a failed append, or an append at an unexpected offset,
//     discards the state machine, including its soft state, and reloads the log.
//   - Replies to reads also wait for the high watermark, so clients never observe uncommitted
//     state.
//   - Leadership and min.insync.replicas are checked before a write reaches the state machine.
//   - The event loop never blocks on a caller: it stores each reply in the caller's [Call].
package coordinator

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"minikafka/internal/lib/clock"
)

// Token identifies a request awaiting its reply. It is unique within a shard.
type Token uint64

// Record is one record of the log; a nil Value is a tombstone.
type Record struct{ Key, Value []byte }

// Reply is the response to a request. The state machine and the caller agree on its type.
// Another goroutine reads it, so it must not point to anything that the state machine modifies later.
type Reply struct {
	Token    Token
	Response any
}

// LogEvent is a log message with slog attributes, emitted by the shard on behalf of the state
// machine.
type LogEvent struct {
	// Message is a constant. Each shard rate-limits its events by message.
	Message string
	// Args are slog key-value pairs. The first value, such as a group ID, identifies a suppressed event.
	Args    []any
	Warning bool // Log at level WARN instead of INFO.
}

func (e LogEvent) level() slog.Level {
	if e.Warning {
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

func (e LogEvent) subject() string {
	if len(e.Args) < 2 {
		return ""
	}
	return fmt.Sprint(e.Args[1])
}

// Result is the output of a state machine step. Its records are appended atomically in one batch,
// unless they exceed the maximum batch size.
type Result struct {
	Records []Record
	Replies []Reply
	Events  []LogEvent
	// Actions are side effects, such as writing transaction markers. They are passed to
	// Options.RunAction, in order, once the records are committed. Uncommitted actions are dropped
	// when the shard stops; the state machine must recreate them in OnLoaded.
	Actions []any
}

// ErrUnknownRecordType is returned by Machine.Replay for a record whose type belongs to another version
// or implementation.
var ErrUnknownRecordType = errors.New("unknown record type")

// Machine is a deterministic state machine without I/O, clocks or goroutines. Requests reach it as
// Step functions.
type Machine interface {
	// Replay applies a record: from the log before OnLoaded, and from the machine's own steps
	// afterward. producerID is -1 for non-transactional records. During loading, a record that
	// returns an error is logged and skipped.
	Replay(offset, producerID int64, r Record) error
	// ReplayMarker commits or aborts a producer's transaction.
	ReplayMarker(producerID int64, commit bool)
	// OnLoaded is called once, after the log has been replayed.
	OnLoaded(now time.Time) Result
	// Tick processes expired timers.
	Tick(now time.Time) Result
	// NextDeadline returns when Tick must be called next, or the zero time for never.
	NextDeadline() time.Time
}

// Log is the leader's view of the partition that stores a shard's state.
type Log interface {
	// CheckWritable returns nil if a write can succeed now. Its error is passed to callers
	// unchanged.
	CheckWritable() error
	// Append writes one batch and returns the offset of its first record. It returns an ErrNotCoordinator if the
	// leader epoch has ended.
	Append(batch []byte) (firstOffset int64, err error)
	// CheckProducer validates a transactional batch header or marker against the producer state.
	CheckProducer(batch []byte, r ProducerRules) error
	// Read returns batches starting with the one that contains offset; the last may be partial. It
	// returns at least one complete batch regardless of maxBytes, and nothing at the log end
	// offset.
	Read(offset int64, maxBytes int32) ([]byte, error)
	LogStartOffset() int64
	LogEndOffset() int64
	HighWatermark() int64
	// Watch signals c, a channel of capacity 1, when the high watermark may have advanced.
	Watch(c chan struct{}) (cancel func())
	// MaxBatchBytes returns the size of the largest batch that Append accepts.
	MaxBatchBytes() int
}

// Clock is a shard's time source.
type Clock = clock.Clock
