// Package nodememory connects a node's memory pool to the cluster metadata and to health reports.
package nodememory

import (
	"slices"
	"time"

	"minikafka/controller/fsm"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/topics"
	"minikafka/logstore"
)

// sustainedDelays is the number of consecutive delays from which backpressure is reported. A single slow
// client or a pause of the host does not make a node degraded.
const sustainedDelays = 5

// Monitor maintains the accounts that depend on the cluster metadata, and reports rejections.
type Monitor struct {
	Pool   *membudget.Pool // Nil if the node has no memory limit.
	NodeID int32
	// SetFollowers is logstore.Store.SetFollowers. Only Apply needs it.
	SetFollowers func([]logstore.Follower)

	// Only Apply uses these fields.
	previous   *metadata.Image // Nil before the first call.
	keyedBytes int             // The result of fsm.MeasureKeyedRecords for previous.
}

// Apply is a metadata.Subscriber that charges the metadata, and leaves the coordinators headroom
// for the state that they can inherit, and followers for the producers that they replicate.
func (m *Monitor) Apply(image *metadata.Image, delta *metadata.Delta) {
	if m.Pool == nil {
		return
	}
	m.Pool.Account(membudget.Metadata).Add(int64(m.metadataGrowth(image, delta)))
	if len(delta.Topics)+len(delta.DeletedTopics) == 0 {
		return
	}
	partitions := m.Pool.Account(membudget.Partitions)
	partitions.Add(int64((&fsm.PartitionMemory{NodeID: m.NodeID}).Measure(image)) - partitions.Used())
	m.Pool.Account(membudget.Groups).SetFailoverFactor(m.failoverFactor(image.TopicByName(topics.ConsumerOffsets)))
	m.Pool.Account(membudget.Transactions).SetFailoverFactor(
		m.failoverFactor(image.TopicByName(topics.TransactionState)))
	m.SetFollowers(m.followers(image))
}

// followers returns the brokers that replicate partitions from this node, in no particular order.
func (m *Monitor) followers(image *metadata.Image) (followers []logstore.Follower) {
	type link struct{ leader, follower int32 }
	links := map[link]bool{}
	partitions := map[int32][]logstore.TopicPartition{} // By follower.
	for t := range image.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			for _, id := range p.Replicas {
				if id == p.Leader || p.Leader < 0 {
					continue
				}
				links[link{p.Leader, id}] = true
				if p.Leader == m.NodeID {
					partitions[id] = append(partitions[id], logstore.TopicPartition{Topic: t.Name, Partition: int32(i)})
				}
			}
		}
	}
	leaders := map[int32]int{} // By follower.
	for l := range links {
		leaders[l.follower]++
	}
	for id, list := range partitions {
		followers = append(followers, logstore.Follower{Leaders: leaders[id], Partitions: list})
	}
	return followers
}

// metadataGrowth returns the bytes by which delta changes the configs, ACLs, quotas, users and tokens. It
// visits only the changed configs, because clients without a cluster ACL can create many.
func (m *Monitor) metadataGrowth(image *metadata.Image, delta *metadata.Delta) (bytes int) {
	for r := range delta.Configs {
		bytes += fsm.MeasureConfigs(r, image.Configs(r))
		if m.previous != nil {
			bytes -= fsm.MeasureConfigs(r, m.previous.Configs(r))
		}
	}
	if len(delta.ACLs)+len(delta.DeletedACLs) > 0 || delta.Quotas || delta.Credentials {
		keyedBytes := fsm.MeasureKeyedRecords(image)
		bytes += keyedBytes - m.keyedBytes
		m.keyedBytes = keyedBytes
	}
	m.previous = image
	return bytes
}

// failoverFactor returns the factor by which the node's coordinator state grows if it comes to lead
// all its replicas of t, which may be nil. The factor is at most the replication factor: the topic
// survives the loss of fewer brokers than that, and each of them admits as much as this node.
func (m *Monitor) failoverFactor(t *metadata.Topic) float64 {
	if t == nil {
		return 1
	}
	hosted := 0
	led := 0
	replicationFactor := 1
	for i := range t.Partitions {
		p := &t.Partitions[i]
		replicationFactor = max(replicationFactor, len(p.Replicas))
		if slices.Contains(p.Replicas, m.NodeID) {
			hosted++
		}
		if p.Leader == m.NodeID {
			led++
		}
	}
	return max(1, min(float64(hosted)/float64(max(led, 1)), float64(replicationFactor)))
}

// CheckHealth reports the uses that have recently reached their limit.
func (m *Monitor) CheckHealth(n *health.Node) {
	for _, u := range m.Pool.Usage() {
		if u.Use == membudget.Backpressure && u.Streak < sustainedDelays {
			continue
		}
		// The store reports producers itself, with the partition.
		if u.Use != membudget.Producers && time.Since(u.LastRejected) < membudget.ReportPeriod {
			n.MemoryLimits = append(n.MemoryLimits, health.ExhaustedMemory{
				Use: u.Use.String(), Holder: u.Holder, Loaded: u.Holder == membudget.LoadedState,
			})
		}
	}
}
