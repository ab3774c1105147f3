package groupcoord

import (
	"time"

	"minikafka/internal/server/coordinator"
)

// Producer identifies the transactional producer of an offset commit.
type Producer = coordinator.Producer

// TxnOffsetCommit submits [Machine.OffsetCommit] as part of a producer's transaction. If the log
// rejects the producer, the call fails with the log's error.
func (s *Service) TxnOffsetCommit(p Producer, c *Commit) *Call {
	sh, ok := s.shards.ForKey(c.Group)
	if !ok {
		return coordinator.CompletedCall(nil, coordinator.ErrNotCoordinator)
	}
	return sh.WriteTransactional(p, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.OffsetCommit(now, t, c)
	})
}

// EndTransaction writes a transaction marker to a __consumer_offsets partition. onAppend is as for
// coordinator.Shard.EndTransaction.
func (s *Service) EndTransaction(partition int32, marker coordinator.Marker, onAppend func()) *Call {
	sh, ok := s.shards.ForPartition(partition)
	if !ok {
		return coordinator.CompletedCall(nil, coordinator.ErrNotCoordinator)
	}
	return sh.EndTransaction(marker, onAppend)
}
