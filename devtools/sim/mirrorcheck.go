package sim

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"time"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/protocol"
	"minikafka/replication"
)

// This file checks the consistency guarantee of docs/design/mirroring-and-backups.md.

// fingerprint identifies a batch at its offset in a partition. A batch and its copies have the same
// fingerprint only if the producer ID was mapped.
type fingerprint uint64

const noBatch fingerprint = 0

func newFingerprint(p *replication.Partition, b protocol.Batch) fingerprint {
	neutralID := mirrorspec.NewProducerIDMask(mirrorspec.TopicID{}, mirrorspec.TopicID(p.TopicID())).Map(b.ProducerID())
	h := fnv.New64a()
	_, _ = fmt.Fprint(h, p.TopicPartition().Partition, b.BaseOffset(), b.LastOffset(), b.Attributes(), b.MaxTimestamp(),
		mirrorspec.ProducerKey(neutralID), b.ProducerEpoch(), b.BaseSequence())
	_, _ = h.Write(b.Body())
	return fingerprint(h.Sum64())
}

// logScan is the checker's position in a replica's committed batches.
type logScan struct {
	offset int64
	last   fingerprint
}

// scanMirroredLogs checks the batches that the broker's replicas have committed since the last call.
func (b *brokerNode) scanMirroredLogs() {
	s := b.scenario.site
	if s == nil {
		return
	}
	if b.scans == nil {
		b.scans = map[*replication.Partition]*logScan{}
	}
	for _, tracked := range b.trackedReplicas {
		p := tracked.replica
		if p == nil || isCoordinatorTopic(tracked.id.name) || p.Log().CheckOnline() != nil {
			continue
		}
		if b.scans[p] == nil {
			b.scans[p] = &logScan{}
		}
		scan := b.scans[p]
		start, highWatermark, _, _ := p.Offsets()
		if scan.offset < start || scan.offset > highWatermark {
			*scan = logScan{offset: start}
			s.checkCopyStart(b, p)
		}
		if scan.offset < highWatermark {
			s.scanLog(b, p, scan, highWatermark)
		}
	}
}

// scanLog records the batches of a writable topic. For a copy, it verifies that the source committed
// each batch, after the same predecessor.
func (s *site) scanLog(b *brokerNode, p *replication.Partition, scan *logScan, highWatermark int64) {
	tp := p.TopicPartition()
	known := s.pair.predecessors
	spec := mirrorState(b.observer.Image(), tp.Topic)
	_, _, isLeader := p.Leader()
	err := p.Log().Batches(scan.offset, highWatermark, func(batch protocol.Batch) error {
		id := newFingerprint(p, batch)
		previous := scan.last
		if scan.last = id; id == previous {
			return nil // A high watermark that was checkpointed before a truncation can split a batch.
		}
		isLocalMarker := spec.State == mirrorspec.Stopping && batch.IsControl() && batch.MaxTimestamp() == spec.SinceMs
		switch {
		case !spec.State.IsCopy() || isLocalMarker:
			if known[id] == nil || previous != noBatch && !slices.Contains(known[id], previous) {
				known[id] = append(known[id], previous)
			}
		case known[id] == nil:
			s.failf("%s broker %d: the source has not committed the batch at offset %d of %v",
				s.name, b.id, batch.BaseOffset(), tp)
		case previous == noBatch || slices.Contains(known[id], previous) || known[id][0] == noBatch:
		case spec.SourceTopic == lossyTopic && batch.BaseOffset() <= s.sourceDeletedBelow(spec, tp.Partition):
			// The logs could not be compared, and the log start offset is about to pass the old batches.
		default:
			s.failf("%s broker %d: the batch at offset %d of %v follows another batch than at the source",
				s.name, b.id, batch.BaseOffset(), tp)
		}
		if isLeader && tp.Topic == switchTopic && spec.SinceMs >= s.generationMs && spec.State != mirrorspec.Stopping {
			s.committedEnd[tp.Partition] = max(s.committedEnd[tp.Partition], batch.NextOffset())
		}
		return nil
	})
	if scan.offset = highWatermark; err != nil {
		s.failf("%s broker %d failed to read %v: %v", s.name, b.id, tp, err)
	}
}

func (s *site) sourceDeletedBelow(spec mirrorspec.Topic, partition int32) int64 {
	return s.peer.checker.historyFor(partitionID{metadata.UUID(spec.SourceTopicID), spec.SourceTopic, partition}).
		deletedBelow
}

// checkCopyStart verifies that the leader of a copy has deleted only records that the source has.
func (s *site) checkCopyStart(b *brokerNode, p *replication.Partition) {
	tp := p.TopicPartition()
	spec := mirrorState(b.observer.Image(), tp.Topic)
	if _, _, isLeader := p.Leader(); !isLeader || spec.State != mirrorspec.Mirroring {
		return
	}
	if start, deleted := p.Log().LogStartOffset(), s.sourceDeletedBelow(spec, tp.Partition); start > deleted {
		s.failf("%s broker %d: %v starts at offset %d, but the source has deleted only up to %d",
			s.name, b.id, tp, start, deleted)
	}
}

// checkCuts verifies the result of the state Stopping.
func (s *site) checkCuts(status topicStatus, planned bool) {
	for i, p := range status {
		switch aborted := int64(len(p.AbortedProducerIDs)); {
		case p.Cut < s.committedEnd[i]:
			s.failf("%s: the cut %d of partition %d is below offset %d, which consumers could read",
				s.name, p.Cut, i, s.committedEnd[i])
		case p.LogEndOffset != p.Cut+aborted || p.LastStableOffset != p.LogEndOffset:
			s.failf("%s: partition %d does not end with one marker for each open transaction: %+v", s.name, i, *p)
		case planned && aborted > 0:
			s.failf("%s: a promotion aborted transactions in partition %d: %+v", s.name, i, *p)
		}
	}
}

// checkPeerFullyCopied verifies that a promotion has lost nothing.
func (s *site) checkPeerFullyCopied(cuts []int64) {
	for i, cut := range cuts {
		if end := s.peer.committedEnd[i]; cut != end {
			s.failf("%s was promoted at offset %d of partition %d, but %s has committed up to %d",
				s.name, cut, i, s.peer.name, end)
		}
	}
}

// openReplica returns a broker's replica, or nil if the broker is down or the log is not open.
func (s *site) openReplica(id int32, t *metadata.Topic, partition int) *replication.Partition {
	b := s.brokers[id]
	if b == nil || b.process == nil || b.replicas == nil {
		return nil
	}
	p, _ := b.replicas.Lookup(t.Name, int32(partition))
	if p == nil || p.NeedsLogOpen() || p.Log() == nil || p.TopicID() != t.ID {
		return nil
	}
	return p
}

// checkTruncated verifies that no replica that could become leader has records above its cut.
func (s *site) checkTruncated(topic string, cuts []int64) {
	t := s.latestImage.TopicByName(topic)
	for i, state := range t.Partitions {
		for _, id := range slices.Concat(state.ISR, state.ELR) {
			if p := s.openReplica(id, t, i); p != nil && p.Log().LogEndOffset() > cuts[i] {
				s.failf("%s: the truncation of %s-%d to %d has settled, but broker %d ends at %d",
					s.name, topic, i, cuts[i], id, p.Log().LogEndOffset())
			}
		}
	}
}

// awaitConvergence stops the producers and runs until every replica of every copy equals its source.
func (t *twoSites) awaitConvergence() {
	for start := t.now; t.violation == nil; t.runUntil(t.now + time.Second) {
		problems := []string{"a switch-over is in progress"}
		if t.primary != nil { // A promotion needs the writer to end its transactions.
			t.quiet = true
			problems = t.primary.peer.copyProblems(switchTopic, switchTopic)
		}
		for _, s := range t.sites {
			for _, p := range s.activeProducers {
				p.stopped = true
			}
			for _, name := range dataTopics {
				problems = append(problems, s.copyProblems(copyPrefix+name, name)...)
			}
		}
		if len(problems) == 0 {
			return
		}
		if t.now > start+recoveryTimeout {
			t.failf("the copies have not converged %v after the last fault: %s",
				t.now-start, strings.Join(problems, "; "))
		}
	}
}

// copyProblems describes each partition of a copy that differs from its source.
func (s *site) copyProblems(name, sourceName string) (problems []string) {
	t := s.latestImage.TopicByName(name)
	source := s.peer.latestImage.TopicByName(sourceName)
	if t == nil || source == nil || mirrorState(s.latestImage, name).SourceTopicID != mirrorspec.TopicID(source.ID) {
		return []string{fmt.Sprintf("%s: %s is not a copy of the current %s", s.name, name, sourceName)}
	}
	status := s.status(name)
	for i, state := range t.Partitions {
		original := s.peer.openReplica(source.Partitions[i].Leader, source, i)
		differs := func(id int32) bool { return !isCompleteCopy(s.openReplica(id, t, i), original) }
		if p := status[i]; p == nil || p.Error != "" || p.Lag() != 0 || slices.ContainsFunc(state.Replicas, differs) {
			problems = append(problems, fmt.Sprintf("%s: %s-%d differs from its source (%s)",
				s.name, name, i, s.describeStatus(name, i)))
		}
	}
	return problems
}

// isCompleteCopy reports whether p has exactly the original's committed records. Its log start offset
// may be higher, because a source leader can fail before its followers learn of DeleteRecords.
func isCompleteCopy(p, original *replication.Partition) bool {
	if p == nil || original == nil {
		return false
	}
	start, highWatermark, _, end := p.Offsets()
	originalStart, _, _, originalEnd := original.Offsets()
	if start < originalStart || highWatermark != end || end != originalEnd {
		return false
	}
	var logs [2][]fingerprint
	for i, replica := range []*replication.Partition{p, original} {
		if replica.Log().Batches(start, end, func(b protocol.Batch) error {
			logs[i] = append(logs[i], newFingerprint(replica, b))
			return nil
		}) != nil {
			return false
		}
	}
	return slices.Equal(logs[0], logs[1])
}
