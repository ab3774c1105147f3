package sim

import (
	"cmp"
	"errors"
	"slices"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
)

// checker records committed state and verifies the safety invariants after every event.
type checker struct {
	*scheduler
	scenario          *scenario
	partitions        map[partitionID]*partitionHistory
	metadataBatches   map[int64]committedBatch // committed metadata batches by base offset
	metadataEnd       int64
	topics            map[metadata.UUID]bool // IDs of all topics ever committed
	activeControllers map[int32]int32        // active controller ID by epoch
	latestEpoch       int32                  // highest controller epoch seen
	// coordinatorResponses counts the successful responses of all coordinators.
	coordinatorResponses int
	// shardLoads counts how often a coordinator finished loading a partition.
	shardLoads int
}

// partitionHistory records a partition's committed batches, which must never change.
type partitionHistory struct {
	id           partitionID
	batches      []committedBatch
	committedEnd int64
	deletedBelow int64           // deletedBelow is the highest offset passed to DeleteRecords.
	leaders      map[int32]int32 // leader ID by leader epoch
	latestEpoch  int32           // highest leader epoch seen
	// nextSequence is the expected sequence number by producer ID.
	nextSequence map[int64]int32
	// lossy is set if the topic allows unclean leader election. Committed records may then be lost,
	// but the replicas must still converge. It is also set for the topics that mirrorcheck.go checks.
	lossy bool
	// coordinator is nil unless the partition belongs to a coordinator's internal topic.
	coordinator *coordinatorHistory
}

// committedBatch identifies a batch below the high watermark.
type committedBatch struct {
	base  int64
	crc   uint32
	epoch int32
}

// trackedReplica holds the last observed state of one broker's replica.
type trackedReplica struct {
	*partitionHistory
	replica                     *replication.Partition
	logDir                      string
	isLeader, mayCommit         bool
	epoch                       int32
	logEndOffset, highWatermark int64
	// verifiedOffset is the offset up to which the replica is known to match the history.
	verifiedOffset int64
}

func (c *checker) historyFor(id partitionID) *partitionHistory {
	h := c.partitions[id]
	if h == nil {
		h = &partitionHistory{
			id:           id,
			leaders:      map[int32]int32{},
			nextSequence: map[int64]int32{},
			lossy:        id.name == lossyTopic || isMirroredTopic(id.name),
		}
		if isCoordinatorTopic(id.name) {
			h.coordinator = newCoordinatorHistory()
		}
		c.partitions[id] = h
	}
	return h
}

// trackReplicas updates the broker's tracked replicas from image. It also checks that no topic is
// visible with only some of its partitions.
func (c *checker) trackReplicas(b *brokerNode, image *metadata.Image) {
	old := b.trackedReplicas
	b.trackedReplicas = nil
	for t := range image.Topics() {
		if want := int(topicPartitionCount(t.Name)); len(t.Partitions) != want {
			c.failf("broker %d sees %d partitions of topic %s, which was created with %d",
				b.id, len(t.Partitions), t.Name, want)
		}
		for i := range t.Partitions {
			id := partitionID{t.ID, t.Name, int32(i)}
			if !slices.Contains(t.Partitions[i].Replicas, b.id) {
				continue
			}
			if index := slices.IndexFunc(old, func(h *trackedReplica) bool { return h.id == id }); index >= 0 {
				b.trackedReplicas = append(b.trackedReplicas, old[index])
				continue
			}
			b.trackedReplicas = append(b.trackedReplicas, &trackedReplica{partitionHistory: c.historyFor(id)})
		}
	}
	b.recordRemovedReplicas(old, image)
	slices.SortFunc(b.trackedReplicas, func(x, y *trackedReplica) int {
		return cmp.Or(cmp.Compare(x.id.name, y.id.name), cmp.Compare(x.id.partition, y.id.partition))
	})
}

// checkReplicas verifies the broker's replicas that changed since the last call.
func (c *checker) checkReplicas(b *brokerNode) {
	for _, h := range b.trackedReplicas {
		p := b.openReplica(h.id)
		if p == nil {
			continue
		}
		if p != h.replica {
			*h = trackedReplica{partitionHistory: h.partitionHistory, replica: p}
		}
		b.recordLogChanges(h)
		_, epoch, isLeader := p.Leader()
		_, highWatermark, _, end := p.Offsets()
		if epoch == h.epoch && isLeader == h.isLeader && end == h.logEndOffset && highWatermark == h.highWatermark {
			continue
		}
		elected := isLeader && (!h.isLeader || epoch != h.epoch)
		// A leader may commit records and lose leadership in the same event.
		h.mayCommit = isLeader || h.isLeader
		h.epoch = epoch
		h.isLeader = isLeader
		h.logEndOffset = end
		h.highWatermark = highWatermark
		if elected {
			c.checkNewLeader(b, h)
		}
		if h.lossy {
			continue
		}
		if end < h.verifiedOffset {
			c.failf("broker %d truncated %v to %d, below committed offset %d", b.id, h.id, end, h.verifiedOffset)
		}
		if highWatermark > end {
			c.failf("broker %d: high watermark %d of %v exceeds log end offset %d", b.id, highWatermark, h.id, end)
		}
		c.checkCommittedBatches(b, h, highWatermark)
	}
}

// checkNewLeader verifies that the epoch has only one leader and that the leader has all committed
// records.
func (c *checker) checkNewLeader(b *brokerNode, h *trackedReplica) {
	c.tracef("broker %d became leader of %v in epoch %d: log end offset %d, high watermark %d",
		b.id, h.id, h.epoch, h.logEndOffset, h.highWatermark)
	if other, exists := h.leaders[h.epoch]; exists && other != b.id {
		c.failf("brokers %d and %d both lead %v in epoch %d", other, b.id, h.id, h.epoch)
	}
	h.leaders[h.epoch] = b.id
	h.latestEpoch = max(h.latestEpoch, h.epoch)
	if h.lossy || h.epoch < h.latestEpoch {
		return // Unclean leaders and already superseded leaders may lack records.
	}
	if h.logEndOffset < h.committedEnd {
		c.failf("broker %d leads %v in epoch %d with log end offset %d, below committed offset %d",
			b.id, h.id, h.epoch, h.logEndOffset, h.committedEnd)
		return
	}
	c.checkCommittedBatches(b, h, h.committedEnd)
}

// checkCommittedBatches verifies that the replica matches the history below offset to, and appends
// newly committed batches to the history.
func (c *checker) checkCommittedBatches(b *brokerNode, h *trackedReplica, to int64) {
	if to <= h.verifiedOffset || c.violation != nil {
		return
	}
	start := h.replica.Log().LogStartOffset()
	if start > h.deletedBelow {
		c.failf("broker %d: %v has log start offset %d, but records were deleted only up to %d",
			b.id, h.id, start, h.deletedBelow)
	}
	from := max(h.verifiedOffset, min(start, to))
	next := h.batchIndex(from)
	err := h.replica.Log().Batches(from, to, func(batch protocol.Batch) error {
		got := committedBatch{batch.BaseOffset(), batch.CRC(), batch.LeaderEpoch()}
		switch {
		case next < len(h.batches) && h.batches[next] != got:
			c.failf("broker %d: batch at offset %d of %v differs from the committed batch: got %+v, want %+v",
				b.id, got.base, h.id, got, h.batches[next])
		case next == len(h.batches) && !h.mayCommit:
			c.failf("follower %d exposes offset %d of %v, which no leader has committed", b.id, got.base, h.id)
		case next == len(h.batches):
			c.checkNewBatch(b, h.partitionHistory, batch)
			h.batches = append(h.batches, got)
			h.committedEnd = batch.NextOffset()
			c.checkELR(h.id)
			c.checkCommitIsDurable(h.partitionHistory)
		}
		next++
		return c.violation
	})
	if err != nil {
		c.failf("broker %d failed to read %v: %v", b.id, h.id, err)
	}
	h.verifiedOffset = to
}

// checkELR verifies that a commit has left no ELR member behind. checkImage would miss that if the next metadata
// change clears the ELR.
func (c *checker) checkELR(id partitionID) {
	image := c.scenario.latestImage
	if t := image.TopicByID(id.topic); t != nil {
		for _, member := range t.Partitions[id.partition].ELR {
			c.checkLeaderCandidate(image, id, member)
		}
	}
}

// checkNewBatch verifies that a newly committed batch has its producer's next sequence number.
// Coordinator batches go to recordCoordinatorBatch instead.
func (c *checker) checkNewBatch(b *brokerNode, h *partitionHistory, batch protocol.Batch) {
	if h.coordinator != nil {
		c.recordCoordinatorBatch(h, batch)
		return
	}
	if batch.BaseSequence() != h.nextSequence[batch.ProducerID()] {
		c.failf("broker %d committed sequence %d of producer %d to %v after %d: duplicate or gap",
			b.id, batch.BaseSequence(), batch.ProducerID(), h.id, h.nextSequence[batch.ProducerID()]-1)
	}
	h.nextSequence[batch.ProducerID()] = batch.LastSequence() + 1
}

// batchIndex returns the index of the batch containing offset, or len(h.batches) if offset is not
// committed yet.
func (h *partitionHistory) batchIndex(offset int64) int {
	next, first := slices.BinarySearchFunc(h.batches, offset, func(a committedBatch, offset int64) int {
		return cmp.Compare(a.base, offset)
	})
	if !first && offset < h.committedEnd {
		next--
	}
	return next
}

// checkAcknowledgedProduce verifies that an acknowledged batch is committed at the reported offset.
func (c *checker) checkAcknowledgedProduce(b *brokerNode, produce *produceRequest) {
	h := c.historyFor(produce.partition)
	if h.lossy || c.violation != nil {
		return
	}
	c.scenario.acknowledged++
	index, _ := slices.BinarySearchFunc(h.batches, produce.lastOffset+1, func(a committedBatch, offset int64) int {
		return cmp.Compare(a.base, offset)
	})
	if produce.lastOffset >= h.committedEnd ||
		index == 0 ||
		h.batches[index-1].crc != protocol.Batch(produce.batch).CRC() {
		c.failf("broker %d acknowledged an uncommitted batch at offset %d of %v (committed offset %d)",
			b.id, produce.lastOffset, produce.partition, h.committedEnd)
	}
}

// checkRejectedProduce verifies that the current leader does not reject a producer's next batch as
// out of order, which would mean that an acknowledged batch was lost.
func (c *checker) checkRejectedProduce(b *brokerNode, produce *produceRequest, epoch int32, appendErr error) {
	h := c.historyFor(produce.partition)
	sender := c.scenario.activeProducers[produce.partition]
	if h.lossy || epoch < h.latestEpoch || sender == nil ||
		protocol.Batch(produce.batch).BaseSequence() != sender.sequence {
		// A rejection does not indicate a bug if the topic allows unclean elections or was deleted,
		// the leader is stale, or the request is a delayed duplicate.
		return
	}
	if errors.Is(appendErr, logstore.ErrOutOfOrderSeq) {
		c.failf("broker %d lacks an acknowledged batch of %v: %v", b.id, produce.partition, appendErr)
	}
}

// checkActiveController verifies that the epoch has only one active controller and that it has all
// committed metadata.
func (c *checker) checkActiveController(n *controllerNode) {
	other, exists := c.activeControllers[n.status.Epoch]
	if !exists {
		c.tracef("controller %d became active in epoch %d: high watermark %d",
			n.id, n.status.Epoch, n.status.HighWatermark)
	}
	if exists && other != n.id {
		c.failf("controllers %d and %d are both active in epoch %d", other, n.id, n.status.Epoch)
	}
	c.activeControllers[n.status.Epoch] = n.id
	if n.status.HighWatermark < c.metadataEnd && n.status.Epoch >= c.latestEpoch {
		c.failf("controller %d is active in epoch %d with high watermark %d, below committed offset %d",
			n.id, n.status.Epoch, n.status.HighWatermark, c.metadataEnd)
	}
	c.latestEpoch = max(c.latestEpoch, n.status.Epoch)
}

// metadataLog reads the metadata log of a controller or broker.
type metadataLog interface {
	Batches(from, to int64, visit func(protocol.Batch) error) (start int64, err error)
}

// checkMetadataLog verifies that a node's committed metadata batches in [*verified, to) match those
// seen on other nodes, then advances *verified.
func (c *checker) checkMetadataLog(nodeName string, log metadataLog, to int64, verified *int64) {
	if to <= *verified || c.violation != nil {
		return
	}
	start, err := log.Batches(*verified, to, func(b protocol.Batch) error {
		got := committedBatch{b.BaseOffset(), b.CRC(), b.LeaderEpoch()}
		if known, seen := c.metadataBatches[got.base]; seen && known != got {
			c.failf("%s: metadata batch at offset %d differs from the committed batch: got %+v, want %+v",
				nodeName, got.base, got, known)
		}
		// The first node that has this batch in its log, rather than in a snapshot, sets the
		// expected value.
		c.metadataBatches[got.base] = got
		return c.violation
	})
	if err != nil && c.violation == nil {
		c.failf("%s failed to read the metadata log from %d to %d (log start offset %d): %v",
			nodeName, *verified, to, start, err)
	}
	*verified, c.metadataEnd = to, max(c.metadataEnd, to)
}

// checkTopicCreated verifies that an acknowledged topic creation was committed.
func (c *checker) checkTopicCreated(name string, id metadata.UUID) {
	if !c.topics[id] {
		c.failf("creation of topic %s (%v) was acknowledged but never committed", name, id)
	}
}

// checkImage verifies every partition after a committed metadata change.
func (c *checker) checkImage(before, now *metadata.Image) {
	for t := range now.Topics() {
		c.topics[t.ID] = true
		for i := range t.Partitions {
			var old *metadata.Partition
			if before != nil {
				if o := before.TopicByID(t.ID); o != nil && i < len(o.Partitions) {
					old = &o.Partitions[i]
				}
			}
			c.checkPartitionState(now, partitionID{t.ID, t.Name, int32(i)}, old, &t.Partitions[i])
		}
	}
}

func (c *checker) checkPartitionState(image *metadata.Image, id partitionID, old, p *metadata.Partition) {
	if old != nil {
		if p.LeaderEpoch < old.LeaderEpoch || p.PartitionEpoch < old.PartitionEpoch {
			c.failf("leader or partition epoch of %v decreased: %+v, then %+v", id, *old, *p)
		}
		if p.Leader != old.Leader && p.LeaderEpoch == old.LeaderEpoch {
			c.failf("leader of %v changed without an epoch bump: %+v, then %+v", id, *old, *p)
		}
	}
	if p.Leader != metadata.NoLeader && !slices.Contains(p.ISR, p.Leader) {
		c.failf("%v: leader %d is not in the ISR: %+v", id, p.Leader, *p)
	}
	for _, member := range p.ISR {
		if b := image.Broker(member); b == nil || !b.Active() || !slices.Contains(p.Replicas, member) {
			c.failf("broker %d is in the ISR of %v but is fenced or not a replica: %+v", member, id, *p)
		}
		if slices.Contains(p.ELR, member) {
			c.failf("broker %d is in both the ISR and the ELR of %v: %+v", member, id, *p)
		}
		c.checkLeaderCandidate(image, id, member)
	}
	for _, member := range p.ELR {
		c.checkLeaderCandidate(image, id, member)
	}
}

// checkLeaderCandidate verifies that an ISR or ELR member has all committed records.
func (c *checker) checkLeaderCandidate(image *metadata.Image, id partitionID, member int32) {
	h := c.historyFor(id)
	b := c.scenario.brokers[member]
	if h.lossy || b == nil || b.process == nil || b.replicas == nil {
		return
	}
	if r := image.Broker(member); r == nil || r.Epoch != b.lifecycle.Epoch() {
		return // This incarnation of the broker has not registered yet.
	}
	p, _ := b.replicas.Lookup(id.name, id.partition)
	if p == nil || p.NeedsLogOpen() || p.TopicID() != id.topic {
		return
	}
	if _, _, _, end := p.Offsets(); end < h.committedEnd {
		c.failf("broker %d is in the ISR or ELR of %v with log end offset %d, below committed offset %d",
			member, id, end, h.committedEnd)
	}
}
