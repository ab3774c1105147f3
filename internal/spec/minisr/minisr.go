// Package minisr defines the effective minimum ISR size. The partition leader, the controller's ELR
// rules, resignation, health and the balancer all use it (docs/design/replication.md).
package minisr

// Feature is the feature with which a broker registers if it exempts adding replicas. As a leader, such a broker
// also commits nothing while its partition has an ELR, and asks the controller to clear an ELR that remains although
// the ISR is large enough (docs/design/replication.md). The feature is never finalized. Apache Kafka lacks it.
const Feature = "minikafka.exempt.adding.replicas"

// Effective returns the ISR size that acks=all and the high watermark require: configured, the
// topic's min.insync.replicas, capped at the number of replicas that are not exempt.
//
// replicas includes those that a reassignment is adding. They are exempt, because a move would
// otherwise stop the writes to a partition with fewer than configured replicas until it is copied.
// With exempt set to 0, the result is that of Kafka's Partition.effectiveMinIsr.
func Effective(configured, replicas, exempt int) int { return max(1, min(configured, replicas-exempt)) }
