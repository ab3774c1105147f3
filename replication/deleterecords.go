package replication

import "minikafka/logstore"

// DeleteRecords advances the log start offset to offset, or to the high watermark if offset is -1.
// The deletion is complete once LowWatermark reaches the returned offset.
func (p *Partition) DeleteRecords(offset int64) (logStart int64, err error) {
	return p.deleteRecords(offset, false /* isReset */)
}

// DeleteRecordsForReset is like DeleteRecords for the test kit. It accepts cleanup.policy=compact, and does
// not log.
func (p *Partition) DeleteRecordsForReset(offset int64) (logStart int64, err error) {
	return p.deleteRecords(offset, true /* isReset */)
}

func (p *Partition) deleteRecords(offset int64, isReset bool) (logStart int64, err error) {
	p.diskMu.RLock()
	defer p.diskMu.RUnlock()
	if err := p.admit(opDeleteRecords, p.role.Load(), -1 /* leaderEpoch */); err != nil {
		return -1, err
	}
	if !isReset && !p.config.Load().deletable {
		return -1, ErrPolicyViolation
	}
	highWatermark := p.log.HighWatermark()
	if offset == -1 {
		offset = highWatermark
	}
	if offset < 0 || offset > highWatermark {
		return -1, logstore.ErrOffsetOutOfRange
	}
	if offset > p.log.LogStartOffset() {
		if err := p.log.IncrementLogStartOffset(offset); err != nil {
			return -1, err
		}
		if !isReset {
			p.logger.Info("advanced the log start offset for a DeleteRecords request",
				"topic", p.tp.Topic, "partition", p.tp.Partition, "logStartOffset", offset)
		}
		p.watchers.wake(nil /* actions */)
	}
	p.requestStartFlush() // With flush.messages=1, LowWatermark counts only a durable offset.
	return offset, nil
}

// LowWatermark returns the lowest log start offset among the partition's live replicas. With
// flush.messages=1, only durable offsets count.
func (p *Partition) LowWatermark() (int64, error) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if err := p.role.Load().checkLeader(-1); err != nil {
		return -1, err
	}
	if failed, err := p.checkFlushFailed(); failed {
		return -1, err
	}
	return p.isr.lowWatermark(p.log.AcknowledgeableStart()), nil
}
