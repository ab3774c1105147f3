// Package chaos injects host-level faults into a cluster of broker processes, each with its own
// network namespace and disk: crashes, pauses, power loss, network partitions and disk failures.
// Meanwhile, package txncheck runs transactional and idempotent clients and checks their history
// for anomalies. Afterwards, all replicas must be byte-identical.
//
// Two more invariants cover faults that last until an operator repairs them. Availability: with one
// faulty node, every partition accepts writes within 60 seconds. Truthfulness: the cluster is never
// reported healthy after a partition has rejected writes for 60 seconds, nor unhealthy because of a
// reassignment.
//
// The same hosts run each runtime fault once, and heavy load without faults. These tests need root,
// and create temporary network and mount namespaces.
package chaos
