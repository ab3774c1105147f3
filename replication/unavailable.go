package replication

import (
	"cmp"
	"errors"
	"slices"

	"minikafka/logstore"
)

// UnavailableLog is a local replica whose log could not be loaded or created, or does not fit the metadata.
type UnavailableLog struct {
	logstore.TopicPartition
	Err error
}

// UnavailableLogs returns the replicas without a usable log, sorted by topic and partition. It performs no I/O.
func (m *Manager) UnavailableLogs() (logs []UnavailableLog) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, t := range m.topics {
		for _, p := range *t.partitions.Load() {
			if p == nil || p.NeedsLogOpen() {
				continue
			}
			role := p.role.Load()
			err := cmp.Or(role.offlineErr, role.lostEpochError(m.o.NodeID))
			if err == nil {
				continue
			}
			if p.log == nil || errors.Is(err, errLostEpoch) {
				logs = append(logs, UnavailableLog{p.tp, err})
			}
		}
	}
	slices.SortFunc(logs, func(a, b UnavailableLog) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return logs
}
