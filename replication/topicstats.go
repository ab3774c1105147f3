package replication

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"

	"minikafka/logstore"
)

// Stat identifies a per-partition counter, as in Kafka's BrokerTopicStats.
type Stat int

// Per-partition counters. The write counters must precede FetchRequests, where
// partitionStats.counter splits them from the read counters.
const (
	ProduceRequests       Stat = iota // Attempted appends.
	FailedProduceRequests             // Appends rejected as invalid or under min ISR.
	MessagesIn                        // Records appended as leader.
	BytesIn                           // Bytes appended as leader.
	BytesRejected                     // Bytes of oversized batches.
	ReplicaBytesIn                    // Bytes appended as follower.
	FetchRequests                     // Attempted reads.
	FailedFetchRequests               // Reads that failed with a storage error.
	BytesOut                          // Bytes sent to consumers.
	ReplicaBytesOut                   // Bytes sent to followers.
	numStats
)

// partitionStats holds a partition's cumulative counters. Padding keeps the write and read counters
// on separate cache lines.
type partitionStats struct{ written, _, read [8]atomic.Int64 }

func (t *partitionStats) counter(c Stat) *atomic.Int64 {
	if c < FetchRequests {
		return &t.written[c]
	}
	return &t.read[c-FetchRequests]
}

// AddStat adds n to one of the partition's counters.
func (p *Partition) AddStat(c Stat, n int64) { p.stats.counter(c).Add(n) }

// Stats holds counter sums, indexed by Stat. Removing a partition does not decrease them.
type Stats [numStats]int64

func (t *Stats) addPartition(p *Partition) {
	for c := range numStats {
		t[c] += p.stats.counter(c).Load()
	}
}

func (t *Stats) merge(other *Stats) {
	for c := range t {
		t[c] += other[c]
	}
}

// setPartitions replaces the topic's partitions. The caller holds Manager.mu, so readers count each
// partition exactly once, either in the list or in removedStats.
func (t *hostedTopic) setPartitions(list []*Partition) {
	for i, old := range *t.partitions.Load() {
		if old != nil && old != list[i] {
			t.removedStats.addPartition(old)
		}
	}
	t.partitions.Store(&list)
}

// sumStats returns the topic's counters. The caller holds Manager.mu.
func (t *hostedTopic) sumStats() Stats {
	sum := t.removedStats
	for _, p := range *t.partitions.Load() {
		if p != nil {
			sum.addPartition(p)
		}
	}
	return sum
}

// TopicStats holds the counters of one topic.
type TopicStats struct {
	Topic string
	Stats
}

// Stats returns the broker-wide counters, including removed topics, and the counters of each hosted
// topic, sorted by name.
func (m *Manager) Stats() (all Stats, topics []TopicStats) {
	m.mu.RLock()
	all = m.removedStats
	topics = make([]TopicStats, 0, len(m.topics))
	for name, t := range m.topics {
		topics = append(topics, TopicStats{name, t.sumStats()})
	}
	m.mu.RUnlock()
	for i := range topics {
		all.merge(&topics[i].Stats)
	}
	slices.SortFunc(topics, func(a, b TopicStats) int { return cmp.Compare(a.Topic, b.Topic) })
	return all, topics
}

// TopicSizes returns the total size in bytes of the open local logs of each topic.
func (m *Manager) TopicSizes() map[string]int64 {
	m.mu.RLock()
	topics := slices.Collect(maps.Values(m.topics))
	m.mu.RUnlock()
	sizes := make(map[string]int64, len(topics))
	for _, t := range topics {
		for _, p := range *t.partitions.Load() {
			if p != nil && !p.NeedsLogOpen() && p.Log() != nil {
				sizes[p.tp.Topic] += p.Log().SizeBytes()
			}
		}
	}
	return sizes
}

// MinISR returns the topic's min.insync.replicas.
func (p *Partition) MinISR() int { return int(p.config.Load().minInsync) }

// Lag returns how many records this follower was behind the leader's high watermark at its last
// fetch.
func (p *Partition) Lag() int64 { return p.lag.Load() }

// ISRChangeCounts counts the ISR shrinks and expansions proposed by this broker.
type ISRChangeCounts struct{ Shrinks, Expands atomic.Int64 }

// ISRChanges returns the ISR change counters for all partitions.
func (m *Manager) ISRChanges() *ISRChangeCounts { return &m.alterPartition.changes }

// Partitions returns all local partitions, sorted by topic and index, without opening their logs.
func (m *Manager) Partitions() (list []*Partition) {
	m.mu.RLock()
	topics := slices.Collect(maps.Values(m.topics))
	m.mu.RUnlock()
	for _, t := range topics {
		for _, p := range *t.partitions.Load() {
			if p != nil {
				list = append(list, p)
			}
		}
	}
	slices.SortFunc(list, func(a, b *Partition) int { return compareTopicPartitions(a.tp, b.tp) })
	return list
}

func compareTopicPartitions(a, b logstore.TopicPartition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}
