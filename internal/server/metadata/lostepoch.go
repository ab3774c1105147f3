package metadata

import "math"

// If the controllers lose the end of the metadata log, a partition's leader epoch can fall below the epoch of its
// records. The controller then raises it, because replication needs leader epochs to be unique and increasing within a
// log (docs/design/quorum.md).

const (
	// maxLostEpochs is the largest number of lost leader changes that is plausible. No checksum covers the leader epoch
	// of a batch, so a larger difference is taken for corruption.
	maxLostEpochs = 1 << 16
	// lostEpochGap keeps a raised epoch above the lost epochs that only other replicas or clients have seen.
	lostEpochGap = 1000
)

// HasLostEpoch reports whether a log that ends in logEpoch shows that the metadata has lost leader changes.
func (p *Partition) HasLostEpoch(logEpoch int32) bool {
	return logEpoch > p.LeaderEpoch && int64(logEpoch)-int64(p.LeaderEpoch) <= maxLostEpochs &&
		logEpoch <= math.MaxInt32-2*lostEpochGap
}

// RaiseLeaderEpoch returns the record that raises the leader epoch well above lost, which must not be below it. The
// leader and the replicas do not change. A PartitionChangeRecord could only increment the epoch.
func (p *Partition) RaiseLeaderEpoch(topic UUID, id, lost int32) *PartitionRecord {
	r := p.Record(topic, id)
	r.LeaderEpoch = lost + lostEpochGap
	r.PartitionEpoch++
	return r
}
