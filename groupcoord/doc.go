// Package groupcoord implements the group coordinator: classic groups, consumer groups (KIP-848),
// streams groups (KIP-1071), the members of share groups (KIP-932) and committed offsets, stored in
// __consumer_offsets in Kafka's record formats.
//
// A [Machine] holds the groups of one partition, like Kafka's GroupMetadataManager and
// OffsetMetadataManager. It does no I/O; package coordinator runs it. [Service] routes each request
// to its group's shard. Offsets and the last recorded generation of each group are persistent. As
// in Kafka, joins in progress and all deadlines exist only in memory and are lost on failover.
//
// Invariants and differences from Kafka:
//   - A classic group is persisted when it is created, when its leader syncs, when a static member
//     is replaced and when it becomes empty. The state changes first, and the record is part of the
//     same result. A Stable or Empty group equals the replay of its last record.
//   - A generation that completed its join phase but never synced is not persisted, so its number
//     may be reused after a restart. Such a generation rejects non-transactional commits with
//     REBALANCE_IN_PROGRESS. This ensures that no two generations that accept commits share a
//     number, and that none accepts a commit after a later one has. Kafka accepts these commits
//     once the next rebalance has started.
//   - Members are kept in join order. Where Kafka depends on hash map order (the next leader, ties
//     between protocols), the oldest member wins.
//   - A member's second JoinGroup or SyncGroup replaces its deferred first request. Kafka never
//     responds to the first; here it gets REBALANCE_IN_PROGRESS, which makes clients rejoin.
//   - All consumer group state except deadlines is persistent. It changes through the save and drop
//     methods in machine_consumer_records.go, which also write the records, and only after the
//     request has been validated. A group notices topic changes on the next heartbeat of any
//     member.
//   - A subscription regex is resolved before its heartbeat is queued, so the first response
//     includes the matching topics. Kafka resolves it asynchronously, as this package does only if
//     the topic names change in the same heartbeat. The state machine never evaluates a regex: when
//     topics change, it emits a RefreshRegexAction.
//   - A share group is assigned only partitions whose state the share coordinator has initialized.
//     The state machine requests that with a ShareStateAction, one at a time per group.
//   - The state machine must never emit a record that exceeds the batch limit; see
//     machine_recordsize.go.
//   - A member's connection is tracked for diagnostics and for the optional disconnect timeout; see
//     machine_disconnect.go.
//   - The test kit can rebalance a group, evict its members and rewind its offsets; see
//     machine_disturb.go.
//   - Deadlines share one lazily updated heap, so extending a session needs no heap operation.
package groupcoord
