package sim

import (
	"bytes"
	"path/filepath"
	"strings"

	"minikafka/protocol"
)

// This file holds the invariants of each replica in a durable scenario. Those of check.go would miss most losses of a
// single replica, because it fetches the records again.

// checkCommitIsDurable verifies that each running ISR member has synced the batch that was just committed.
func (c *checker) checkCommitIsDurable(h *partitionHistory) {
	image := c.scenario.latestImage
	t := image.TopicByID(h.id.topic)
	if !c.scenario.durable || t == nil {
		return
	}
	for _, member := range t.Partitions[h.id.partition].ISR {
		b := c.scenario.brokers[member]
		if b.process == nil || b.replicas == nil || b.lifecycle.Epoch() != brokerEpoch(image, member) {
			continue
		}
		if p := b.openReplica(h.id); p != nil && p.Log().AcknowledgeableEnd() < h.committedEnd {
			c.failf("broker %d is in the ISR of %v and durable up to %d, below committed offset %d",
				member, h.id, p.Log().AcknowledgeableEnd(), h.committedEnd)
		}
	}
}

// durableLog holds the batches that a log has reported as durable.
type durableLog struct {
	id      partitionID
	end     int64
	batches []byte
}

// readDurableLogs returns the durable batches of the broker's open logs.
func (b *brokerNode) readDurableLogs() (logs []durableLog) {
	for _, h := range b.trackedReplicas {
		p := b.openReplica(h.id)
		if p == nil {
			continue
		}
		l := durableLog{id: h.id, end: p.Log().AcknowledgeableEnd()}
		err := p.Log().Batches(p.Log().LogStartOffset(), l.end, func(batch protocol.Batch) error {
			l.batches = append(l.batches, batch...)
			return nil
		})
		if err != nil {
			b.scenario.failf("broker %d failed to read %v: %v", b.id, h.id, err)
		}
		logs = append(logs, l)
	}
	return logs
}

// checkDurableLogs verifies that the segments have the batches, once the store has replayed its journals. It reads
// the files, because the broker loads a log only when it needs it.
func (b *brokerNode) checkDurableLogs(logs []durableLog) {
	for _, l := range logs {
		dir := b.partitionDir(l.id)
		entries, _ := b.disk.ReadDir(dir) // What cannot be read counts as lost.
		var stored []byte
		for _, e := range entries {
			if strings.HasSuffix(e.Name(), ".log") {
				segment, _ := b.disk.ReadFile(filepath.Join(dir, e.Name()))
				stored = append(stored, segment...)
			}
		}
		if !bytes.Contains(stored, l.batches) {
			b.scenario.failf("broker %d has lost records of %v in a power failure, although it was durable up to %d",
				b.id, l.id, l.end)
		}
	}
}
