// Package sharefetch implements the partition leader's part of share groups (KIP-932): share
// sessions, acquisition locks, acknowledgements and dead-letter topics (KIP-1191).
//
// A share partition is one group's view of one topic partition. Its delivery state is a pure state
// machine (machine*.go). Partition connects that machine to the log, the clock and the share
// coordinator, and Manager owns the share sessions and share partitions of a broker.
package sharefetch
