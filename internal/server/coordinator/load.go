package coordinator

import (
	"errors"
	"fmt"

	"minikafka/protocol"
)

// skippedRecords counts the records that the state machine has rejected since the last load began.
type skippedRecords struct {
	unknownType int // Replay returned ErrUnknownRecordType.
	invalid     int // Replay returned any other error.
}

// load builds a new state machine by replaying the log to its current end offset. On the leader,
// this shard is the only writer.
func (s *Shard[M]) load() error {
	if s.o.Log.LogStartOffset() < s.o.Log.LogEndOffset() {
		if err := s.o.Log.CheckWritable(); err != nil {
			// No warning: after a restart of the cluster, the first broker leads before its followers are in sync.
			s.o.Logger.Info("loading coordinator partition that is not writable", "error", err)
		}
	}
	s.machine = s.o.NewMachine()
	s.waiting = map[Token]*Call{}
	s.deferred = nil
	s.actions = nil
	s.producer = nil
	s.builder.Reset(protocol.NoProducer())
	start := s.o.Log.LogStartOffset()
	end := s.o.Log.LogEndOffset()
	startTime := s.o.Clock.Now()
	s.skipped = skippedRecords{}
	if err := s.replayRange(start, end); err != nil {
		return err
	}
	s.endOffset = end
	s.readBackoff = 0
	now := s.o.Clock.Now()
	if end > start {
		s.o.Logger.Info("coordinator shard loaded",
			"logStartOffset", start, "logEndOffset", end, "took", now.Sub(startTime))
	}
	// No warning: nothing deletes the records of another version, so it would recur at every load.
	if n := s.skipped.unknownType; n > 0 {
		s.o.Logger.Info("skipped records of unknown types while loading coordinator state", "count", n)
	}
	if n := s.skipped.invalid; n > 0 {
		s.o.Logger.Warn("skipped invalid records while loading coordinator state", "count", n)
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
	if err := s.replayRange(max(s.endOffset, s.o.Log.LogStartOffset()), end); err != nil {
		return err
	}
	s.endOffset = end
	return nil
}

// replayRange applies the records in [start, end).
func (s *Shard[M]) replayRange(start, end int64) error {
	for offset := start; offset < end; {
		if s.stopped() {
			return ErrNotCoordinator
		}
		b, err := s.o.Log.Read(offset, s.o.LoadBufferBytes)
		if err != nil {
			s.readBackoff = min(max(2*s.readBackoff, retryBackoff), maxReadBackoff)
			return fmt.Errorf("reading coordinator log at offset %d: %w", offset, err)
		}
		next, err := s.replayBatches(b, offset, end)
		if err != nil {
			return fmt.Errorf("replaying coordinator log at offset %d: %w", offset, err)
		}
		if len(b) == 0 { // Compaction removed the remaining records.
			next = end
		}
		if next == offset {
			return fmt.Errorf("coordinator log has no complete batch at offset %d, below the log end offset %d",
				offset, end)
		}
		offset = next
	}
	return nil
}

// replayBatches applies the complete batches of b in [offset, end) and returns the next offset.
// Records that the state machine rejects are skipped and counted.
func (s *Shard[M]) replayBatches(b []byte, offset, end int64) (next int64, err error) {
	for offset < end {
		batch, rest, err := protocol.NextBatch(b)
		if errors.Is(err, protocol.ErrShortBatch) {
			return offset, nil
		}
		if err != nil {
			return offset, err
		}
		if err := s.replayBatch(batch, offset); err != nil {
			return offset, err
		}
		offset = max(offset, batch.NextOffset())
		b = rest
	}
	return offset, nil
}

func (s *Shard[M]) replayBatch(batch protocol.Batch, from int64) error {
	if batch.IsControl() {
		marker, ok, err := protocol.ParseMarker(batch)
		if err == nil && ok && batch.BaseOffset() >= from {
			s.machine.ReplayMarker(batch.ProducerID(), marker.Commit)
		}
		return err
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
			if errors.Is(err, ErrUnknownRecordType) {
				s.skipped.unknownType++
			} else {
				s.skipped.invalid++
			}
			s.o.Logger.Debug("skipping unrecognized coordinator record", "offset", offset, "error", err)
		}
	}
	return records.Err()
}
