package protocol

// ParseProduceBatch returns the single batch that a Produce request holds for a partition. It runs
// the checks that Kafka applies before validating acks and the partition
// (ProduceRequest.validateRecords). Validate repeats these checks.
func ParseProduceBatch(records []byte, version int16) (Batch, error) {
	return parseProduceBatch(records, version)
}
