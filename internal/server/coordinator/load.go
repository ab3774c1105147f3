package coordinator

import (
	"errors"
	"fmt"

	"minikafka/protocol"
)

// load builds a new state machine by replaying the log to its current end offset. On the leader,
// this shard is the only writer.
func (s *Shard[M]) load() error {
	if s.o.Log.LogStartOffset() < s.o.Log.LogEndOffset() {
		if err := s.o.Log.CheckWritable(); err != nil {
			// No warning: after a restart of the cluster, the first broker leads before its followers are in sync.
			s.o.Logger.Info("loading coordinator partition that is not writable", "error", err)
		}
	}
	s.machine, s.waiting, s.deferred, s.actions, s.producer = s.o.NewMachine(), map[Token]*Call{}, nil, nil, nil
	s.builder.Reset(protocol.NoProducer())
	start := s.o.Log.LogStartOffset()
	end := s.o.Log.LogEndOffset()
	startTime := s.o.Clock.Now()
	skipped, err := s.replayRange(start, end)
	if err != nil {
		return err
	}
	s.endOffset = end
	s.readBackoff = 0
	now := s.o.Clock.Now()
	if end > start {
		s.o.Logger.Info("coordinator shard loaded",
			"logStartOffset", start, "logEndOffset", end, "took", now.Sub(startTime))
	}
	if skipped > 0 {
		s.o.Logger.Warn("skipped unrecognized records while loading coordinator state", "count", skipped)
	}
	if err := s.applyResult(s.machine.OnLoaded(now), now); err != nil {
		return err
	}
	if s.builder.Count() > 0 {
		if err := s.flush(); err != nil {
			return err
		}
	}
	s.setStateError(nil)
	return nil
}

// catchUp replays the records that another writer has appended since the last round. The shard has no
// pending batch between rounds.
func (s *Shard[M]) catchUp() error {
	end := s.o.Log.LogEndOffset()
	if end < s.endOffset {
		return fmt.Errorf("%w: the log was truncated from offset %d to %d", ErrFailed, s.endOffset, end)
	}
	if _, err := s.replayRange(max(s.endOffset, s.o.Log.LogStartOffset()), end); err != nil {
		return err
	}
	s.endOffset = end
	return nil
}

// replayRange applies the records in [start, end) and returns the number that the state machine rejected.
func (s *Shard[M]) replayRange(start, end int64) (skipped int, err error) {
	for offset := start; offset < end; {
		if s.stopped() {
			return 0, ErrNotCoordinator
		}
		b, err := s.o.Log.Read(offset, s.o.LoadBufferBytes)
		if err != nil {
			s.readBackoff = min(max(2*s.readBackoff, retryBackoff), maxReadBackoff)
			return 0, fmt.Errorf("reading coordinator log at offset %d: %w", offset, err)
		}
		next, bad, err := s.replayBatches(b, offset, end)
		if err != nil {
			return 0, fmt.Errorf("replaying coordinator log at offset %d: %w", offset, err)
		}
		if len(b) == 0 { // Compaction removed the remaining records.
			next = end
		}
		if next == offset {
			return 0, fmt.Errorf("coordinator log has no complete batch at offset %d, below the log end offset %d",
				offset, end)
		}
		offset, skipped = next, skipped+bad
	}
	return skipped, nil
}

// replayBatches applies the complete batches of b in [offset, end) and returns the next offset.
// Records that the state machine rejects are skipped and counted.
func (s *Shard[M]) replayBatches(b []byte, offset, end int64) (next int64, skipped int, err error) {
	for offset < end {
		batch, rest, err := protocol.NextBatch(b)
		if errors.Is(err, protocol.ErrShortBatch) {
			return offset, skipped, nil
		}
		if err != nil {
			return offset, skipped, err
		}
		bad, err := s.replayBatch(batch, offset)
		if err != nil {
			return offset, skipped, err
		}
		skipped += bad
		offset = max(offset, batch.NextOffset())
		b = rest
	}
	return offset, skipped, nil
}

func (s *Shard[M]) replayBatch(batch protocol.Batch, from int64) (skipped int, err error) {
	if batch.IsControl() {
		marker, ok, err := protocol.ParseMarker(batch)
		if err == nil && ok && batch.BaseOffset() >= from {
			s.machine.ReplayMarker(batch.ProducerID(), marker.Commit)
		}
		return 0, err
	}
	producer := protocol.NoProducerID
	if batch.IsTransactional() {
		producer = batch.ProducerID()
	}
	records := batch.Iterate()
	defer records.Close()
	var r protocol.Record
	for records.Next(&r) {
		offset := batch.BaseOffset() + int64(r.OffsetDelta)
		if offset < from {
			continue
		}
		if err := s.machine.Replay(offset, producer, Record{r.Key, r.Value}); err != nil {
			skipped++
			s.o.Logger.Debug("skipping unrecognized coordinator record", "offset", offset, "error", err)
		}
	}
	return skipped, records.Err()
}
