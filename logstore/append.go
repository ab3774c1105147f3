package logstore

import (
	"cmp"
	"errors"
	"fmt"

	"minikafka/internal/lib/invariant"
	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// This file implements the append path. recover.go describes how a log is reopened after a crash,
// and relies on the order of the writes described here.
//
// An append ends in the page cache. Only the records below the recovery point are known to be synced in
// the log's own files. The journal may have a durable copy of later ones (journal.go).
//
// Appends are serialized by appendMu. Readers do not take it: they load the immutable segment list,
// a segment's size and the log end offset atomically, and ignore the bytes beyond that size. An
// append therefore works on state that no reader uses and makes it visible last:
//
//  1. Prepare. A leader assigns offsets and its epoch (assignOffsets). A follower keeps the
//     leader's, and checks their order and the checksums (prepareReplicated).
//  2. Check the producer state and the disk reserve. Nothing has been modified yet, so a rejected
//     or duplicate batch needs no undo. Holding appendMu from the check through step 5 keeps two
//     retries of one batch from both passing it.
//  3. Roll the segment if needed. The producer snapshot that a roll writes must describe exactly
//     the offsets below the new segment, so this precedes the batch's effect on producer state.
//  4. Write the batches. This is the last step that can fail without taking the log offline: on a
//     full disk, the partial write is trimmed and nothing else refers to it.
//  5. Update the leader epoch cache, the indexes and the producer state. All can be derived from
//     the batches, so they follow the write, and recovery rebuilds what a crash leaves out. They
//     precede step 6, so that a reader that sees a record also sees its epoch and its transaction.
//  6. Publish the log end offset and then the segment size (publish).
//
// An append does not flush. If flush.messages is reached (NeedsFlush), the caller requests a flush and
// delays its acknowledgment. Appends continue during the fdatasync and share the next one (flushqueue.go).
//
// A flush syncs the segments, the directory and the leader epoch checkpoint, and only then advances
// the recovery point. The recovery point reaches its checkpoint file later still. A stale checkpoint
// thus only makes recovery verify more. The opposite error would make it trust torn data, so a
// truncation lowers the checkpoint before it removes anything (lowerCheckpoints).

// AppendInfo describes the result of an append.
type AppendInfo struct {
	// FirstOffset and LastOffset are the inclusive offset range of the appended records.
	FirstOffset, LastOffset int64
	// LogAppendTime is the append time in Unix ms, or -1 for CreateTime topics. For a duplicate
	// batch it is the timestamp of the original batch, as in Kafka.
	LogAppendTime  int64
	LogStartOffset int64
	// Duplicate is set if the batch is a producer's retry. Nothing was written, and the offsets are
	// those of the original batch.
	Duplicate bool
}

// preparedAppend holds a validated append until it is written. It refers to the caller's buffer,
// which may be an entire request, so it must stay on the stack.
type preparedAppend struct {
	bytes        []byte
	firstOffset  int64
	nextOffset   int64
	maxTimestamp int64
}

// Append writes batches that have passed protocol.Validate. It modifies batches in place to assign
// offsets and the leader epoch, and does not retain them. logAppendTime is -1 for CreateTime topics.
// It does not flush; see NeedsFlush.
func (l *Log) Append(batches []byte, leaderEpoch int32, origin Origin, logAppendTime int64) (AppendInfo, error) {
	return l.AppendWithOptions(AppendOptions{Origin: origin}, batches, leaderEpoch, logAppendTime)
}

// AppendWithOptions is like Append but also takes options for transaction validation.
func (l *Log) AppendWithOptions(
	opts AppendOptions, batches []byte, leaderEpoch int32, logAppendTime int64,
) (AppendInfo, error) {
	info, err := l.append(batches, leaderEpoch, opts)
	if errors.Is(err, errLogStartInsideBatch) {
		err = l.resetToBatchBase(batches)
		if err == nil {
			info, err = l.append(batches, leaderEpoch, opts)
		}
	}
	if !info.Duplicate {
		info.LogAppendTime = logAppendTime
	}
	info.LogStartOffset = l.logStart.Load()
	return info, err
}

// append performs the steps at the top of this file. It writes nothing if:
//
//   - the batches are invalid, too large, or rejected by the producer state or the disk reserve;
//   - a follower has no complete batch in its leader epoch, so that the offset range is empty;
//   - the batch is a duplicate, for which it returns the offsets of the original.
func (l *Log) append(batches []byte, leaderEpoch int32, opts AppendOptions) (info AppendInfo, err error) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.checkOnline(); err != nil {
		return info, err
	}
	p := new(preparedAppend)
	if opts.Origin == OriginReplication {
		batches, err = l.prepareReplicated(p, batches, leaderEpoch)
		if err == nil && opts.Contiguous {
			err = checkContiguous(batches, l.leo.Load(), l.EpochAt(l.leo.Load()-1))
		}
	} else {
		err = p.assignOffsets(batches, l.leo.Load(), leaderEpoch)
	}
	if err != nil || len(batches) == 0 {
		info.FirstOffset = l.leo.Load()
		info.LastOffset = info.FirstOffset - 1
		return info, err
	}

	config := l.config.Load()
	// The limit is for clients and coordinators. A follower must accept whatever its leader has.
	if opts.Origin <= OriginCoordinator && len(batches) > int(config.SegmentBytes) {
		return info, fmt.Errorf("%w: batch size is %d bytes", ErrRecordListTooBig, len(batches))
	}
	dup, duplicate, err := l.producers.CheckBatches(p.bytes, opts)
	// On a full disk, a skipped sequence number probably belongs to a batch that was just rejected.
	// This batch must get the same retriable error, so the test precedes that of err.
	isNewClientBatch := !duplicate && opts.Origin == OriginClient
	if isNewClientBatch && l.DirFull() && l.producers.SkipsSequence(p.bytes, err) {
		return info, fmt.Errorf("%w: %s", ErrDiskFull, l.logDir().path)
	}
	if err != nil {
		return info, err
	}
	if duplicate {
		info = AppendInfo{
			FirstOffset:   dup.FirstOffset(),
			LastOffset:    dup.LastOffset,
			LogAppendTime: dup.Timestamp,
			Duplicate:     true,
		}
		return info, nil
	}

	// Coordinator and metadata records may use the disk reserve, so that groups, transactions and
	// elections continue while producers are rejected.
	sparesReserve := opts.Origin == OriginClient || opts.Origin == OriginReplication
	if err := l.checkSpace(p, config, sparesReserve); err != nil {
		return info, err
	}
	if err := l.write(p, config, opts.NowMs); err != nil {
		return info, err
	}
	if invariant.Enabled && opts.Origin == OriginClient {
		l.producers.AssertDetectsRetry(p.bytes)
	}
	info.FirstOffset = p.firstOffset
	info.LastOffset = p.nextOffset - 1
	return info, nil
}

// assignOffsets sets the base offset and leader epoch of each batch, starting at offset next. The CRC
// covers neither field.
func (p *preparedAppend) assignOffsets(batches []byte, next int64, leaderEpoch int32) error {
	*p = preparedAppend{bytes: batches, firstOffset: next, maxTimestamp: -1}
	for pos := 0; pos < len(batches); {
		h, err := segmentfile.ParseHeader(batches[pos:], int64(pos))
		if err != nil || h.Magic != 2 || h.EndPosition() > int64(len(batches)) {
			return fmt.Errorf("%w: invalid batch at byte %d of %d: %w",
				protocol.ErrCorrupt, pos, len(batches), cmp.Or(err, segmentfile.ErrPartialBatch))
		}
		b := protocol.Batch(batches[pos:])
		b.SetBaseOffset(next)
		b.SetLeaderEpoch(leaderEpoch)
		next += h.LastOffset - h.BaseOffset + 1
		p.maxTimestamp = max(p.maxTimestamp, h.MaxTimestamp)
		pos = int(h.EndPosition())
	}
	p.nextOffset = next
	return nil
}

// prepareReplicated validates batches fetched by a follower, fills p and returns the prefix to
// append. It stops at a partial batch or at the first batch with an epoch newer than leaderEpoch.
func (l *Log) prepareReplicated(p *preparedAppend, batches []byte, leaderEpoch int32) ([]byte, error) {
	next := l.leo.Load()
	*p = preparedAppend{firstOffset: next, maxTimestamp: -1}
	pos := 0
	for pos < len(batches) {
		h, err := segmentfile.ParseHeader(batches[pos:], int64(pos))
		hasPartialBody := err == nil && h.EndPosition() > int64(len(batches))
		if hasPartialBody || errors.Is(err, segmentfile.ErrPartialBatch) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("%w: invalid replicated batch at byte %d: %w", protocol.ErrCorrupt, pos, err)
		}
		if h.LeaderEpoch > leaderEpoch {
			// The leader has moved to an epoch that this follower has not learned of (KAFKA-18723). The
			// batch is fetched again in that epoch, after the check for divergence.
			break
		}
		b := batches[pos:h.EndPosition()]
		if h.Magic == 2 && !protocol.Batch(b).CheckCRC() {
			return nil, fmt.Errorf("%w: checksum mismatch at offset %d", protocol.ErrCorrupt, h.BaseOffset)
		}
		if pos == 0 {
			if err := l.checkFirstReplicatedBatch(&h); err != nil {
				return nil, err
			}
			p.firstOffset = h.BaseOffset
			next = h.BaseOffset
		}
		if h.BaseOffset < next {
			return nil, fmt.Errorf("%w: out-of-order offset %d after %d", protocol.ErrCorrupt, h.BaseOffset, next-1)
		}
		next = h.LastOffset + 1
		p.maxTimestamp = max(p.maxTimestamp, h.MaxTimestamp)
		pos = int(h.EndPosition())
	}
	p.bytes = batches[:pos]
	p.nextOffset = next
	return batches[:pos], nil
}

// checkContiguous checks the offsets and leader epochs of validated batches, which their checksums
// do not cover. They must start at offset next and in at least the given epoch.
func checkContiguous(batches []byte, next int64, epoch int32) error {
	for len(batches) > 0 {
		h, err := segmentfile.ParseHeader(batches, 0)
		if err != nil {
			return err
		}
		continuesLog := h.BaseOffset == next && h.LeaderEpoch >= epoch
		if h.Magic == 2 && !continuesLog {
			return fmt.Errorf("%w: offset %d in leader epoch %d follows offset %d in leader epoch %d",
				protocol.ErrCorrupt, h.BaseOffset, h.LeaderEpoch, next-1, epoch)
		}
		batches = batches[h.Size:]
		next = h.LastOffset + 1
		epoch = h.LeaderEpoch
	}
	return nil
}

// errLogStartInsideBatch means that an empty follower log starts in the middle of the fetched
// batch, because the leader's log start offset points there.
var errLogStartInsideBatch = errors.New("log start offset is inside the batch")

// checkFirstReplicatedBatch validates the first fetched batch against the log end offset.
func (l *Log) checkFirstReplicatedBatch(h *segmentfile.Header) error {
	end := l.leo.Load()
	if h.BaseOffset >= end {
		return nil
	}
	if end == l.logStart.Load() && h.LastOffset >= end {
		return errLogStartInsideBatch
	}
	return fmt.Errorf("%w: first offset %d is below the log end %d", protocol.ErrCorrupt, h.BaseOffset, end)
}

// resetToBatchBase recreates an empty log at the base offset of the first batch and keeps the log
// start offset. Replacing segments requires flushMu, which the normal append path must not wait
// for.
func (l *Log) resetToBatchBase(batches []byte) error {
	h, err := segmentfile.ParseHeader(batches, 0)
	if err != nil {
		return err
	}
	defer l.lockWrites()()
	if err := l.checkOnline(); err != nil {
		return err
	}
	if !errors.Is(l.checkFirstReplicatedBatch(&h), errLogStartInsideBatch) {
		// The log changed concurrently, so skip the reset. The caller's retry validates the batch again.
		return nil
	}
	defer l.beginTruncation()()
	if err := l.resetTo(h.BaseOffset, l.leo.Load()); err != nil {
		return err
	}
	// The segment's name no longer implies the log start offset, so a crash would expose deleted records.
	return l.env.writeCheckpoint(l.logDir(), layout.LogStartFile, false)
}

// write appends the prepared batches to the active segment and publishes them. After a write error
// the batches stay invisible. Unless the disk was full, the log is then offline, and recovery
// truncates any partial write. nowMs is AppendOptions.NowMs.
func (l *Log) write(p *preparedAppend, config *Config, nowMs int64) error {
	if err := l.maybeRoll(p, config); err != nil {
		return err
	}
	s := l.segments().active()
	// Test the condition outside invariant.Check to avoid allocating its arguments on every append.
	if end := l.leo.Load(); p.firstOffset < end {
		invariant.Check(false, "append at %d below the log end %d", p.firstOffset, end)
	}
	reserved := s.reserved
	if err := s.write(p.bytes, !l.logDir().space.low.Load() /* reserveAhead */); err != nil {
		return l.handleAppendError(s, err)
	}
	// The batches are now in the file, so a later failure leaves the derived state behind them. Only
	// recovery can reconcile the two, and handleIOError takes the log offline until then.
	if err := l.epochs.AssignFrom(p.bytes); err != nil {
		return l.handleIOError("writing the leader epochs of", err)
	}
	// Disk space that the write has reserved ahead also counts toward the next free space check.
	if s.reserved != reserved {
		l.logDir().space.untilCheck.Add(reserved - s.reserved)
	}
	if err := s.indexAppended(p.bytes, config.IndexIntervalBytes); err != nil {
		return l.handleIOError("indexing", err)
	}
	if err := l.updateProducers(s, p.bytes, nowMs); err != nil {
		return l.handleIOError("indexing transactions of", err)
	}
	if l.hasTailReader.Load() {
		l.files.tail.add(s, p.bytes)
	}
	l.publish(s, p.nextOffset, int64(len(p.bytes)))
	return nil
}

// handleAppendError handles a failed write to the active segment. If the disk is full, it removes
// the partial write and returns ErrDiskFull, and the log stays online.
func (l *Log) handleAppendError(s *segment, cause error) error {
	if !vfs.IsDiskFull(cause) || l.env.standalone {
		return l.handleIOError("appending to", cause)
	}
	l.logDir().markFull()
	s.preallocated = true // As with preallocation, the file extends beyond the segment's size.
	if err := s.trim(); err != nil {
		return l.handleIOError("removing a partial write from", err)
	}
	return fmt.Errorf("%w: %w", ErrDiskFull, cause)
}

// publish makes an append visible by storing the log end offset and then the segment size. Readers
// load them in the opposite order (see visibleBounds), so the bytes they see never extend past the
// log end offset they see.
func (l *Log) publish(s *segment, end, size int64) {
	l.leo.Store(end)
	s.size.Add(size)
}

// visibleBounds returns the readable size of a segment and the log end offset, loaded in that
// order.
func (l *Log) visibleBounds(s *segment) (size, end int64) {
	size = s.size.Load()
	return size, l.leo.Load()
}
