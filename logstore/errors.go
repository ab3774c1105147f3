package logstore

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// Errors that callers map to Kafka error codes (see handlers/errors.go).
var (
	ErrOffsetOutOfRange = errors.New("offset out of range")
	// ErrStorage means that a log or its directory is unavailable. It is wrapped together with its
	// cause.
	ErrStorage = errors.New("storage error")
	// ErrCorruptRecords means that a read reached records that are corrupt or missing on this replica.
	ErrCorruptRecords = errors.New("stored records are unreadable")
	// ErrDiskFull means that only the space reserved for metadata and coordinators is left.
	ErrDiskFull = errors.New("the disk is full")
	// ErrNoRepairSpace means that a repair would take the space that the other logs on its disk need.
	ErrNoRepairSpace    = errors.New("waiting for free disk space to fetch the records again")
	ErrRecordListTooBig = errors.New("batch is larger than segment.bytes")
	// ErrNeedsNewLog means that another replica's batches cannot repair the log in place.
	ErrNeedsNewLog = errors.New("the log must be fetched again entirely")
	// ErrLookupLimit means that a request's timestamp lookups decompressed too much data. The
	// client can retry.
	ErrLookupLimit = errors.New("decompression limit of the request exceeded")
)

var (
	// errEndMissing means that a log has lost its last batches.
	errEndMissing = fmt.Errorf("%w at the end of the log", segmentfile.ErrPartialBatch)
	// errEpoch means that the leader epoch of a batch contradicts the log.
	errEpoch = fmt.Errorf("%w: leader epoch", segmentfile.ErrInvalidBatch)
	// errUnrepairable means that a corrupt log must be replaced by a copy of another replica.
	errUnrepairable = errors.New("log cannot be repaired in place")
	// errAbandoned means that a write did not wait for disk space, because its log is being deleted.
	errAbandoned = errors.New("the log is being deleted")
	// errCompactionOverflow means that compaction would grow a batch or segment beyond its limit.
	errCompactionOverflow = errors.New("compacted data is too large")
)

// isDiskFullError reports whether err is ErrDiskFull, after which the log and its directory are still online.
func isDiskFullError(err error) bool { return errors.Is(err, ErrDiskFull) }

// isContentError reports whether err was caused by the data in one partition rather than by the
// disk. Such an error must never take the log directory offline: it would recur after a restart,
// and possibly on every replica.
func isContentError(err error) bool {
	return slices.ContainsFunc([]error{
		segmentfile.ErrPartialBatch, segmentfile.ErrInvalidBatch, segmentfile.ErrChecksum,
		segmentfile.ErrCorruptIndex, segmentfile.ErrInvalidIndexEntry, errIndexMismatch,
		errCompactionOverflow, errUnrepairable, errAbandoned, io.ErrUnexpectedEOF,
		protocol.ErrCorrupt, protocol.ErrInvalidRecord, protocol.ErrTooLarge,
		protocol.ErrUndecodable, protocol.ErrUnknownCodec,
	}, func(target error) bool { return errors.Is(err, target) })
}
