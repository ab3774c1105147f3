package brokertest

// Reset prepares shared brokers for the next test, while the application keeps running. It deletes all
// records, faults and subjects, heals the network and starts the stopped nodes. Topics, the groups of
// live consumers, producer IDs and schema IDs remain, and offsets continue. A live group that lags first gets
// two seconds to finish.
//
// It does not end [Cluster.StallDisk] and [Cluster.FillDisk]; defer the functions that those return.
func (f fixtures) Reset() {
	f.t.Helper()
	if f.forbidsReset {
		f.t.Fatalf("brokertest: Reset would delete the data of an attached broker; set AttachOptions.AllowReset")
	}
	f.call("/reset", nil, nil)
}
