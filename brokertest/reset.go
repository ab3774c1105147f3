package brokertest

// Reset prepares shared brokers for the next test, while the application keeps running. It deletes all
// records, faults and subjects, heals the network and starts the stopped nodes. Topics, the groups of
// live consumers, producer IDs and schema IDs remain, and offsets continue.
//
// It does not end [Cluster.StallDisk] and [Cluster.FillDisk]; defer the functions that those return.
func (f fixtures) Reset() {
	f.t.Helper()
	f.requireResetAllowed("Reset")
	f.removeRules()
	f.call("/reset", nil, nil)
}

// Snapshot saves the topics, records, committed offsets and schemas of a single broker under a name.
func (f fixtures) Snapshot(name string) {
	f.t.Helper()
	f.call("/snapshot", fields{"name": name}, nil)
}

// Restore returns to a snapshot. It replaces all topics and groups, so create new clients afterwards.
func (f fixtures) Restore(name string) {
	f.t.Helper()
	f.requireResetAllowed("Restore")
	f.removeRules()
	f.call("/restore", fields{"name": name}, nil)
}
