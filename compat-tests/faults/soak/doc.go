// Package soak runs one mixed workload against secured clusters of real processes, in two tests.
//
// TestSoak enables every feature on three nodes, mirrors them to three more,
// and injects seeded faults for two hours. Node 1 of each cluster is never restarted, so that its
// resource usage reveals leaks.
//
// TestUpgrade replaces the binary of each node under load, from that of a
// released commit to the current one.
//
// Package txncheck provides the transactional clients, and checks their complete history at the end.
// Its topics must keep every record. The topics of this package have retention or compaction, so they
// are checked continuously instead. Each has one idempotent producer that never abandons a record, and
// the content of a record is a function of its sequence number. A lost, duplicated or reordered record
// therefore leaves a record whose content does not match its offset.
package soak
