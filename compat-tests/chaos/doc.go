// Package chaos injects host-level faults into a cluster of broker processes, each with its own
// network namespace and disk: crashes, pauses, power loss, network partitions and disk failures.
// Meanwhile, package txncheck runs transactional and idempotent clients and checks their history
// for anomalies. Afterwards, all replicas must be byte-identical.
//
// Run it as root with `make chaos NAME=hosts`, which creates temporary network and mount
// namespaces.
package chaos
