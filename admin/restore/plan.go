package restore

// Plan is a restore that has been compared with the cluster.
type Plan struct {
	Report
}
