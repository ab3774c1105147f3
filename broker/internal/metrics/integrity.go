package metrics

import "minikafka/replication"

func (s *scrape) collectIntegrityProblems() {
	if s.Partitions == nil {
		return
	}
	counts := map[replication.IntegrityState]int64{}
	for _, p := range s.Partitions.IntegrityProblems() {
		counts[p.State]++
	}
	for _, state := range []replication.IntegrityState{
		replication.ReplicaCorrupt, replication.ReplicaIncomplete,
		replication.ReplicaRebuilding, replication.ReplicaUncleanable,
	} {
		s.writeInt("{"+formatLabel("state", string(state))+"} ", counts[state])
	}
}
