// Package txncoord implements the transaction coordinator. For each transactional ID it tracks the
// producer ID and epoch, the partitions of the current transaction, and its state. [Machine] is the
// pure state machine. [Service] runs one for each __transaction_state partition that this broker
// leads, and writes the commit and abort markers.
//
// # State machine
//
// A transaction is a two-phase commit whose participants cannot refuse: their records are already
// in their logs, and a marker only tells consumers the outcome.
//
//	idle --AddPartitions--> Ongoing --EndTxn(commit)----------------> PrepareCommit --> CompleteCommit
//	                                --EndTxn(abort), timeout, fence--> PrepareAbort  --> CompleteAbort
//
// Empty and the two Complete states are idle; validPreviousStates has all transitions. A step
// updates memory before its records are committed. The shard holds its responses and markers until
// the commit, and reloads the log if an append fails. Atomicity rests on this order:
//
//  1. A partition is in the Ongoing record before it accepts the transaction's first batch, unless
//     transaction.partition.verification.enable is off. The coordinator thus knows every partition
//     that needs a marker. A transaction that it does not know would hang, and hold back the last
//     stable offset forever.
//  2. The Prepare record is committed before any marker is sent and before EndTxn is answered. It
//     is the decision: its only successor is the matching Complete state, so no later coordinator
//     can choose the other outcome.
//  3. The Complete record, which drops the partition list, is written only after every marker is
//     committed or can never be written. A coordinator that loads a Prepare state sends all markers
//     again, so a partition can receive a marker twice. The second finds no open transaction.
//  4. The next transaction starts only after Complete, so a transactional ID has one marker sender
//     at a time. Kafka rejects requests with CONCURRENT_TRANSACTIONS until then, and clients back
//     off. Here they first wait for the markers, for up to maxMarkerWait.
//
// Markers are written independently, so an unavailable partition does not block consumers of the
// others. Consumers can therefore see the outcome in one partition before another.
//
// # Epochs
//
// The producer epoch fences an earlier instance of a producer. InitProducerID bumps it, and so does
// the abort of a transaction that has timed out or whose producer was replaced. That bump is in the
// PrepareAbort record, so the abort markers carry the new epoch, and each partition rejects the old
// instance from the offset at which its transaction ends.
//
// Transaction version 2 (KIP-890) also bumps the epoch with every EndTxn. An epoch then identifies
// one transaction, and a request with the previous epoch is a retry; see endTxnTable. In earlier
// versions, transactions share an epoch, so a late EndTxn or marker would end the next transaction.
// That is why waiting EndTxn retries run first, and why a marker sender waits for its predecessor.
//
// Clients never receive an epoch above 32766, which leaves one for the markers that fence them. In
// version 2, the transaction that exhausts the epoch stores a new producer ID in its Prepare record.
// Its markers still use the old ID, by which the partitions know it, and Complete switches to the
// new ID with epoch 0. In earlier versions the next InitProducerID assigns the new ID.
//
// The coordinator epoch is the leader epoch of the __transaction_state partition. A partition
// rejects a marker whose coordinator epoch is lower than that of the producer's last marker, so a
// deposed coordinator cannot end a transaction that started under its successor. It may take the
// rejection for completion, but it can no longer commit the Complete record.
//
// # Lost writes
//
// The order above assumes that committed records survive. An unreplicated log can lose them, as in a
// power failure. The [Service] then aborts the transactions that the logs show to be incomplete or
// without a coordinator; see recovery.go and docs/design/recovery.md.
//
// # The partition's side
//
// Each log derives its producer state from its own batches (producers.State in logstore), so every
// replica knows the open transactions without the coordinator. A producer's first transactional
// batch opens a transaction, and its next marker ends it.
//
// For rule 1, the leader asks the coordinator before it appends that first batch. The append follows
// the response without a lock, so the transaction can end in between, and the batch would then open
// one that no marker will end. In version 2, the marker's higher epoch rejects the batch. In earlier
// versions, the leader notes the number of markers before it asks, and rejects the batch if the
// producer has had a marker since (logstore.TxnVerification).
//
// A read_committed consumer reads up to the last stable offset: the first offset of the earliest
// transaction that is open or whose marker is not below the high watermark. A marker above the high
// watermark does not count yet, because a new leader may lack it. An abort is added to the segment's
// transaction index before its marker becomes visible, so a fetch that returns aborted records also
// lists their transaction.
package txncoord
