package logstore

import (
	"math"

	"minikafka/logstore/internal/layout"
)

// A truncation must lower the log's checkpoint entries before it removes anything, and a checkpoint
// file lists all logs of its directory. Truncating n logs one after another would therefore write
// n² entries. A caller avoids that by announcing all truncations first: the first one then writes
// the lower entries of all logs, and the others find nothing to write.
//
// Invariant: an announcement changes only the values that a checkpoint write records, and only to
// values that a stale checkpoint could also have. A crash, or a truncation that does not happen,
// therefore costs at most a longer recovery. Each truncation still checks its own entries.

// announcedTruncation holds the checkpoint entries that an announced truncation will need.
type announcedTruncation struct {
	recoveryPoint int64
	isReset       bool // A reset also needs a high watermark of 0.
}

// AnnounceTruncation prepares the checkpoints for Truncate(offset). It writes nothing. The caller
// must call WithdrawAnnouncement afterward, whether or not it has truncated the log.
func (l *Log) AnnounceTruncation(offset int64) {
	if l.checkOnline() != nil || offset >= l.leo.Load() {
		return
	}
	segments := l.segments()
	if offset < segments[0].base {
		// Truncate resets such a log, but needs the high watermark until it has set records aside.
		return
	}
	saved := l.logDir().checkpointedOffset(layout.RecoveryPointFile, l.tp)
	recoveryPoint := segments[segments.floor(offset)].safeRecoveryPoint(saved, offset)
	l.announced.Store(&announcedTruncation{recoveryPoint: recoveryPoint})
}

// AnnounceReset is like AnnounceTruncation for TruncateFullyAndStartAt with an offset beyond the
// log end offset, which discards only records that the leader has deleted.
func (l *Log) AnnounceReset() { l.announced.Store(&announcedTruncation{isReset: true}) }

// WithdrawAnnouncement makes later checkpoints record the log's actual offsets again.
func (l *Log) WithdrawAnnouncement() { l.announced.Store(nil) }

// recoveryPointLimit returns the maximum recovery point that a checkpoint may record.
func (l *Log) recoveryPointLimit() int64 {
	announced := l.announced.Load()
	if announced == nil {
		return math.MaxInt64
	}
	// Recovery accepts the cleaner's offset gaps only below the recovery point (see compact.go).
	if segments := l.segments(); len(segments) > 1 && l.cleanedTo.Load() >= 0 {
		return max(announced.recoveryPoint, segments.active().base)
	}
	return announced.recoveryPoint
}

func (l *Log) isResetAnnounced() bool {
	announced := l.announced.Load()
	return announced != nil && announced.isReset
}
