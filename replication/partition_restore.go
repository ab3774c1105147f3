package replication

import (
	"errors"
	"fmt"

	"minikafka/internal/spec/mirrorspec"
	"minikafka/logstore"
	"minikafka/protocol"
)

// This file appends the batches of a restore (docs/design/mirroring-and-backups.md).
//
// Invariants:
//   - The log is a prefix of the source's, because a request is applied only at the log end offset that it
//     names, under diskMu. A retry, a delayed request and a second command therefore append nothing twice.
//   - The log has an offset gap only if its topic is compacted, and never at its end. Recovery and the
//     scrubber report other gaps as lost records, so empty batches fill them.
//   - No batch has a producer ID that this cluster can issue.

// maxFilledOffsets limits the gaps that one request fills, because each 2^31 offsets start a segment.
const maxFilledOffsets = 32 * protocol.MaxFillerOffsets

var (
	errNotRestoring = fmt.Errorf("%w: this restore of the topic is not in progress", ErrReadOnly)
	// errStartNotReplicated is the retriable result for an empty log. The high watermark cannot show that the
	// followers have moved to its start offset.
	errStartNotReplicated = fmt.Errorf("%w: the followers have not confirmed the log start offset yet",
		ErrNotEnoughReplicasAfterAppend)
)

// RestoreRequest holds the parameters of AppendRestored.
type RestoreRequest struct {
	mirrorspec.RestoreAppend
	Batches       []byte // Modified in place.
	Decompression *protocol.DecompressionBudget
}

// AppendRestored validates the batches of a restore and appends them if they continue the log. It returns the
// log end offset, which the caller must report only once CheckCommitted confirms it in leaderEpoch. It fails
// with ErrReadOnly if the topic is not being restored, and otherwise like Append. A final request without
// batches also flushes the log.
func (p *Partition) AppendRestored(r RestoreRequest) (logEnd int64, leaderEpoch int32, err error) {
	role := p.role.Load()
	if err := role.checkLeader(-1 /* currentLeaderEpoch */); err != nil {
		return 0, 0, err
	}
	start, end, ok := role.mode.expectedBounds(p.tp.Partition)
	if !ok || role.mode.mirror.Restore.StartedMs != r.StartedMs {
		return 0, 0, errNotRestoring
	}
	if err := p.admit(opBeginWrite, role, -1 /* leaderEpoch */); err != nil {
		return 0, 0, err
	}
	w := restoreWriter{
		RestoreRequest: r, CopyWriter: p.CopyWriter(role.leaderEpoch), spec: role.mode.mirror, start: start, end: end,
		isCompacted: p.config.Load().log.CleanupCompact,
	}
	if err := w.localize(); err != nil { // This holds no lock, because decompression is slow.
		return 0, 0, err
	}
	err = w.withLock(opRestore, func() error {
		err := w.write()
		logEnd = p.log.LogEndOffset()
		return err
	})
	if errors.Is(err, ErrFencedLeaderEpoch) { // Produce has no such error.
		err = ErrNotLeader
	}
	if err == nil && w.Final && logEnd >= end {
		err = w.finish(logEnd)
	}
	return logEnd, role.leaderEpoch, err
}

// finish follows a final request after which the log is complete, and ends at logEnd.
func (w *restoreWriter) finish(logEnd int64) error {
	if len(w.Batches) > 0 {
		w.p.requestFlush() // The request that confirms the end then rarely waits.
		return nil
	}
	isEmptyWithStart := w.start > 0 && logEnd == w.start
	if isEmptyWithStart && !w.IsSettledAt(logEnd) {
		return errStartNotReplicated
	}
	// The change that completes the restore is durable, so the records must be too.
	return w.p.log.Flush()
}

// restoreWriter applies one RestoreRequest in one leader epoch.
type restoreWriter struct {
	RestoreRequest
	CopyWriter
	spec        *mirrorspec.Topic
	start, end  int64 // See topicMode.expectedBounds.
	isCompacted bool
}

// localize validates the request, and sets the leader epoch and the local producer ID of each batch.
func (w *restoreWriter) localize() error {
	if w.From < 0 {
		return fmt.Errorf("%w: invalid log end offset %d", protocol.ErrInvalidRecord, w.From)
	}
	// The local topic ID is new, so the mask differs from every mask that the source's IDs have been through.
	mask := mirrorspec.NewProducerIDMask(w.spec.SourceTopicID, mirrorspec.TopicID(w.p.topicID))
	maxRecordBytes := w.p.config.Load().log.MaxDecompressedMessageBytes
	next := w.From
	// filled counts the offsets that need fillers. Recovery takes a gap for a loss, unless compaction
	// explains it, and a log can reach its final offset only through a batch.
	filled := int64(0)
	for rest := w.Batches; len(rest) > 0; {
		if w.Decompression.Exhausted() { // The client sends the other batches again, with a new budget.
			w.Batches = w.Batches[:len(w.Batches)-len(rest)]
			w.Final = false
			break
		}
		b, after, err := protocol.NextBatch(rest)
		if err != nil {
			return fmt.Errorf("invalid batch after offset %d: %w", next-1, err)
		}
		if err := protocol.ValidateStored(b, maxRecordBytes, w.Decompression); err != nil {
			return fmt.Errorf("invalid batch at offset %d: %w", b.BaseOffset(), err)
		}
		// Only the first batch of the log may contain the log start offset.
		overlapsLog := b.BaseOffset() < next && next != w.start
		if overlapsLog || b.LastOffset() < next || b.NextOffset() > w.end {
			return fmt.Errorf("%w: the batch with the offsets %d to %d is outside the remaining range %d to %d",
				protocol.ErrInvalidRecord, b.BaseOffset(), b.LastOffset(), next, w.end-1)
		}
		if !w.isCompacted {
			filled += max(b.BaseOffset()-next, 0)
		}
		// A restored batch must not have an ID that this cluster can issue, or a new producer's
		// batches could be dropped as duplicates.
		if id := mask.Map(b.ProducerID()); mirrorspec.IsIssuableProducerID(id) {
			b.SetProducerID(id | mirrorspec.ReturnedProducerFlag)
		} else if b.HasProducerID() {
			b.SetProducerID(id)
		}
		b.SetLeaderEpoch(w.leaderEpoch)
		next = b.NextOffset()
		rest = after
	}
	if w.Final {
		filled += max(w.end-next, 0)
	}
	if filled > maxFilledOffsets {
		return fmt.Errorf("%w: %d offsets have no batch, but at most %d can be skipped; "+
			"restore the topic with cleanup.policy=compact", protocol.ErrInvalidRecord, filled, int64(maxFilledOffsets))
	}
	return nil
}

// write applies the request. The caller holds diskMu exclusively.
func (w *restoreWriter) write() error {
	p := w.p
	if err := w.establishStart(); err != nil {
		return err
	}
	if p.log.LogEndOffset() == w.From {
		if err := w.appendBatches(); err != nil {
			return err
		}
		if w.Final {
			if err := w.fillTo(w.end); err != nil {
				return err
			}
		}
	}
	if !w.Final || p.log.LogEndOffset() < w.end {
		return nil
	}
	return w.abortTransactionsLocked(w.spec.SinceMs)
}

// establishStart moves the log to its start offset. Every request does so, because a new leader may not have
// followed the previous one there.
func (w *restoreWriter) establishStart() error {
	if w.p.log.LogEndOffset() >= w.start {
		return nil
	}
	return w.restartLocked(w.start)
}

// appendBatches appends the batches in as few writes as possible. A write ends at a gap that must be filled, and
// before its offsets would exceed the 32-bit range of a segment.
func (w *restoreWriter) appendBatches() error {
	for rest := w.Batches; len(rest) > 0; {
		first := protocol.Batch(rest)
		if !w.isCompacted {
			if err := w.fillTo(first.BaseOffset()); err != nil {
				return err
			}
		}
		size := first.Size()
		next := first.NextOffset()
		for size < len(rest) {
			b := protocol.Batch(rest[size:])
			span := b.NextOffset() - first.BaseOffset()
			needsFiller := b.BaseOffset() > next && !w.isCompacted
			if needsFiller || span > protocol.MaxFillerOffsets {
				break
			}
			size += b.Size()
			next = b.NextOffset()
		}
		if err := w.appendLocked(rest[:size]); err != nil {
			return err
		}
		rest = rest[size:]
	}
	return nil
}

// fillTo appends empty batches until the log ends at offset or later.
func (w *restoreWriter) fillTo(offset int64) error {
	for end := w.p.log.LogEndOffset(); end < offset; end = w.p.log.LogEndOffset() {
		filler := protocol.AppendFiller(nil, end, min(offset-end, protocol.MaxFillerOffsets), w.leaderEpoch)
		if err := w.appendLocked(filler); err != nil {
			return err
		}
	}
	return nil
}

// SkipOffsets moves the log end offset of a writable topic toward offset, by at most one empty batch. Its results
// are those of AppendRestored. actions is as in AppendRequest.
func (p *Partition) SkipOffsets(offset int64, actions *ActionQueue) (logEnd int64, leaderEpoch int32, err error) {
	role := p.role.Load()
	if err := role.checkLeader(-1); err != nil {
		return 0, 0, err
	}
	logEnd = p.log.LogEndOffset()
	if logEnd >= offset {
		return logEnd, role.leaderEpoch, nil
	}
	filler := protocol.AppendFiller(nil, 0, min(offset-logEnd, protocol.MaxFillerOffsets), role.leaderEpoch)
	result, err := p.Append(AppendRequest{Batch: filler, Acks: -1, Internal: true, Actions: actions})
	return result.LastOffset + 1, result.LeaderEpoch, err
}

// ExpectedLogEnd returns the log end offset, or the higher one that a restore in progress will reach.
func (p *Partition) ExpectedLogEnd() int64 {
	_, restoredEnd, _ := p.role.Load().mode.expectedBounds(p.tp.Partition)
	_, _, _, logEnd := p.Offsets()
	return max(logEnd, restoredEnd)
}

// awaitsRestoredOffset reports whether err means only that the restore has not reached a consumer's offset yet.
// The consumer must wait, because OFFSET_OUT_OF_RANGE would reset its position.
func (p *Partition) awaitsRestoredOffset(r *ReadRequest, err error) bool {
	start, end, ok := p.role.Load().mode.expectedBounds(p.tp.Partition)
	if !ok || r.Isolation == ReadLogEnd {
		return false
	}
	return start <= r.Offset && r.Offset <= end && errors.Is(err, logstore.ErrOffsetOutOfRange)
}

// listRestoredOffset implements ListOffset for a consumer while the log is being restored. It returns the offsets
// of the complete log, so that the result does not depend on the restore's progress. They have no leader
// epoch, because a consumer would take one for evidence of a truncation after the next election.
func (p *Partition) listRestoredOffset(r ListOffsetsRequest, start, end int64) (logstore.TimestampedOffset, error) {
	found, err := p.listLogOffset(r)
	if err != nil {
		return found, err
	}
	switch {
	case r.Timestamp == TimestampLatest:
		found.Offset = max(found.Offset, end)
		found.LeaderEpoch = -1
	case r.Timestamp == TimestampEarliest, r.Timestamp == TimestampEarliestLocal:
		found.Offset = max(found.Offset, start)
		found.LeaderEpoch = -1
	case r.Timestamp == TimestampMax, r.Timestamp >= 0 && found.Offset < 0:
		if p.readLimit(r.Isolation) < end {
			return logstore.TimestampedOffset{Offset: -1, Timestamp: -1, LeaderEpoch: -1}, ErrOffsetNotAvailable
		}
	}
	return found, nil
}
