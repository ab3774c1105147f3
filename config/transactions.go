package config

// Transaction coordinator configs.
var (
	TransactionMaxTimeoutMs = durationKey("transaction.max.timeout.ms", 900000,
		"Maximum transaction timeout that a producer may request.", withIntType, atLeast(1))
	TransactionalIDExpirationMs = durationKey("transactional.id.expiration.ms", 604800000,
		"Idle time after which a transactional ID expires.", withIntType, atLeast(1))
	TransactionRemoveExpiredIntervalMs = durationKey("transaction.remove.expired.transaction.cleanup.interval.ms",
		3600000,
		"Interval between checks for expired transactional IDs.", withIntType, atLeast(1))
	TransactionPartitionVerificationEnable = boolKey("transaction.partition.verification.enable", true,
		"Whether to verify that a partition was added to the transaction before appending, for producers that use the older transaction protocol.",
		clusterWide)
	AddPartitionsRetryBackoffMs = durationKey("add.partitions.to.txn.retry.backoff.ms", 20,
		"Maximum backoff between AddPartitionsToTxn retries while the previous transaction is completing.", withIntType,
		atLeast(1))
	AddPartitionsRetryBackoffMaxMs = durationKey("add.partitions.to.txn.retry.backoff.max.ms", 100,
		"Total time the broker retries AddPartitionsToTxn before it returns a retriable error to the producer.",
		withIntType, atLeast(0))
	TransactionStateLogLoadBufferSize = intKey("transaction.state.log.load.buffer.size", 5242880,
		"Read size in bytes for loading a __transaction_state partition.", atLeast(1))
	TransactionStateLogMinISR = intKey("transaction.state.log.min.isr", 2,
		"Minimum number of in-sync replicas for writes to __transaction_state.", atLeast(1))
	TransactionStateLogNumPartitions = intKey("transaction.state.log.num.partitions", 50,
		"Number of partitions of __transaction_state. Do not change it after the topic is created.", atLeast(1))
	TransactionStateLogReplicationFactor = shortKey("transaction.state.log.replication.factor", 3,
		"Replication factor of __transaction_state.", atLeast(1))
	TransactionStateLogSegmentBytes = intKey("transaction.state.log.segment.bytes", 104857600,
		"Segment size of __transaction_state.", atLeast(1))
)
