// Package producers tracks the idempotent and transactional producers of a partition (KIP-98, Kafka's
// ProducerStateManager). It performs no I/O.
//
// For each append, the log calls [State.CheckBatches], writes the batches, and calls [State.Apply].
// Loading a log calls [State.Restore] with a snapshot, and Apply for the batches after it. Readers
// get the last stable offset from an immutable [UnstableTxns]. A [Limit] bounds the memory of all
// states of a node (limit.go).
//
// # Invariants
//
//   - The state is derived from the log's batches, so a follower or a restarted broker can rebuild it.
//     Apply therefore accepts every batch, and only CheckBatches rejects.
//   - A producer has at most one open transaction, and up to five recent batches, all of its
//     current epoch. A retry of one of them is a duplicate.
//   - Neither expiration nor the limit removes a producer with an open transaction.
//   - A producer expires by the time of its last write, not by its record timestamps (writetimes.go).
//
// # Snapshots
//
// A producer snapshot, <offset>.snapshot, stores the state for all batches below offset.
// It is big-endian:
//
//	header: 0 version i16 = 1 · 2 crc u32 (CRC-32C from byte 6) · 6 count i32
//	entry:  0 producerId i64 · 8 epoch i16 · 10 lastSequence i32 · 14 lastOffset i64
//	        22 offsetDelta i32 · 26 timestamp i64 · 34 coordinatorEpoch i32
//	        38 currentTxnFirstOffset i64
//
// Kafka stores only each producer's last batch (lastOffset is -1 if there is none). After a restart
// it rejects retries of earlier batches as out of order, so the client bumps its epoch and writes
// duplicates. To avoid this, the older batches, if any, follow the entries. Kafka checksums these
// bytes but otherwise ignores them:
//
//	per entry: count i8 (0 to 4), then count batches, oldest first
//	batch:     0 lastSequence i32 · 4 lastOffset i64 · 12 offsetDelta i32 · 16 timestamp i64
//
// For one retry window after an eviction (see shedEntries), a snapshot also has an entry for
// evictionProducerID, so that the retries of the evicted producers are still rejected after a restart. Its
// timestamp is eviction.at, and its lastOffset is eviction.maxTimestamp.
package producers
