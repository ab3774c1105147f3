package sim

import (
	"cmp"
	"slices"
	"time"

	"minikafka/internal/spec/health"
)

// healthCheckInterval is the interval between evaluations of the health model. It exceeds the time
// that a producer needs to notice a recovered partition.
const healthCheckInterval = 15 * time.Second

// checkHealthPeriodically verifies that the cluster is not reported healthy twice in a row while a
// partition has rejected writes for maxOutage.
func (s *scenario) checkHealthPeriodically(wasHealthy bool) {
	report := s.evaluateHealth()
	healthy := report.Status == health.Healthy
	if id, outage := s.longestOutage(); healthy && wasHealthy && outage > maxOutage+healthCheckInterval {
		s.failf("cluster is reported healthy, but %v has rejected writes for %v", id, outage)
	}
	s.after(healthCheckInterval, func() { s.checkHealthPeriodically(healthy) })
}

// checkHealthDuringReassignment verifies that a reassignment without faults is not reported as a
// problem that affects clients.
func (s *scenario) checkHealthDuringReassignment() {
	if s.violation != nil {
		return
	}
	s.reassignPartition()
	for end := s.now + 3*time.Second; s.now < end && s.violation == nil; s.runUntil(s.now + 20*time.Millisecond) {
		if report := s.evaluateHealth(); report.Status == health.Unhealthy {
			s.failf("cluster is reported unhealthy during a reassignment: %s", report.Summary)
		}
	}
}

// longestOutage returns the partition whose producer has waited longest for an acknowledgment.
func (s *scenario) longestOutage() (id partitionID, outage time.Duration) {
	for _, p := range s.activeProducers {
		// Break ties by name, because map iteration order is random.
		d := s.now - max(p.lastAck, p.createdAt)
		if cmp.Or(cmp.Compare(d, outage), cmp.Compare(p.partition.String(), id.String())) > 0 {
			id, outage = p.partition, d
		}
	}
	return id, outage
}

// evaluateHealth applies the health model to the committed metadata, to the active controller's
// DescribeQuorum response, and to the list of brokers whose listeners are closed.
func (s *scenario) evaluateHealth() *health.Report {
	snapshot := &health.Snapshot{Quorum: health.Quorum{Known: true, Leader: -1}}
	for _, c := range s.controllers {
		if c.process != nil && !c.process.paused && c.status.Active && c.status.Epoch >= snapshot.Quorum.Epoch {
			snapshot.Quorum = health.NewQuorum(c.driver.DescribeQuorum(health.NewDescribeQuorumRequest()), nil)
		}
	}
	for b := range s.latestImage.Brokers() {
		snapshot.Brokers = append(snapshot.Brokers, health.Broker{
			ID:           b.ID,
			Fenced:       b.Fenced,
			ShuttingDown: b.InControlledShutdown,
		})
		// A restarted broker serves no client until it has registered. The metadata shows it as active meanwhile.
		if node := s.brokers[b.ID]; node != nil && (node.process == nil || node.lifecycle.Epoch() < 0) {
			snapshot.Nodes = append(snapshot.Nodes, health.Node{ID: b.ID, Unreachable: "connection refused"})
		}
	}
	slices.SortFunc(snapshot.Brokers, func(a, b health.Broker) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(snapshot.Nodes, func(a, b health.Node) int { return cmp.Compare(a.ID, b.ID) })
	for t := range s.latestImage.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			snapshot.Partitions.Add(&health.Partition{
				Topic:    t.Name,
				Index:    int32(i),
				Leader:   p.Leader,
				Replicas: p.Replicas,
				ISR:      p.ISR,
				Adding:   p.Adding,
				MinISR:   s.topicMinISR(t.Name),
				Exempt:   p.ExemptReplicas(),
				Offline:  s.latestImage.ReplicasInOfflineDirs(p),
			})
		}
	}
	return health.Evaluate(snapshot)
}
