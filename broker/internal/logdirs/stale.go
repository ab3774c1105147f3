package logdirs

import (
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// CheckStale checks the log directories against those in last, the broker's previous registration,
// which may be nil. See logstore.Store.CheckStaleDirs.
func CheckStale(store *logstore.Store, last *metadata.Broker) error {
	if last == nil {
		return nil
	}
	known := make([]logstore.UUID, 0, len(last.Directories))
	for _, id := range last.Directories {
		known = append(known, logstore.UUID(id))
	}
	return store.CheckStaleDirs(known)
}
