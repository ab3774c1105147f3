// Package replication manages the partition replicas on a broker: leader and follower roles, leader
// epochs, the ISR and high watermark, appends, reads, replica fetchers, and the watchers that
// complete delayed operations.
//
// [Manager], like Kafka's ReplicaManager, owns each [Partition] and applies metadata updates to it.
// The replication rules are pure state machines without disk, clock or network access: isr.go and
// isr_shrink_expand.go for the leader, fetchstate.go for the follower. Truncation of a diverged
// follower is in follower_truncation.go.
package replication
