// Package txncoord implements the transaction coordinator. For each transactional ID it tracks the
// producer ID and epoch, the partitions of the current transaction, and its state. [Machine] is the
// pure state machine. [Service] runs one for each __transaction_state partition that this broker
// leads, and writes the commit and abort markers.
//
// Design notes:
//   - While the previous transaction's markers are in flight, Kafka rejects requests with
//     CONCURRENT_TRANSACTIONS and clients back off. Here requests first wait for the markers, for
//     up to maxMarkerWait.
//   - A step updates memory before its records are committed. The shard holds responses and markers
//     until the commit, and reloads the log if an append fails.
//   - Markers are written independently, so an unavailable partition does not block consumers of
//     the others. One sender per transaction collects the results and retries.
//   - A transactional ID has at most one marker sender at a time. Before transaction version 2,
//     transactions share an epoch, so a late marker would end the next transaction.
//   - Clients never receive an epoch above 32766. The transaction that exhausts the epoch ends with
//     a new producer ID and epoch 0.
package txncoord
