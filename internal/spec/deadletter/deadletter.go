// Package deadletter knows the record headers with which frameworks describe a record that has failed.
package deadletter

// IsTopicHeader reports whether a header names the topic that a dead letter or a retried record came from.
func IsTopicHeader[Name string | []byte](name Name) bool {
	switch string(name) {
	case "kafka_dlt-original-topic", "kafka_original-topic", // Spring Kafka's dead letters, and its retry topics.
		"x-original-topic",       // Spring Cloud Stream.
		"dead-letter-topic",      // SmallRye Reactive Messaging, which Quarkus uses.
		"__connect.errors.topic", // Kafka Connect.
		"__streams.errors.topic", // Kafka Streams (KIP-1034).
		"__dlq.errors.topic":     // Share groups (KIP-1191).
		return true
	}
	return false
}

// Integer returns the number in a header that Spring writes as a big-endian integer. ok is false for other headers,
// and for a value of another form, such as the decimal text that programs in other languages write.
func Integer[Name string | []byte](name Name, value []byte) (n int64, ok bool) {
	const int32Bytes, int64Bytes = 4, 8
	switch size := len(value); string(name) {
	case "kafka_dlt-original-partition", "kafka_original-partition", "x-original-partition", "kafka_deliveryAttempt",
		"kafka_replyPartition":
		ok = size == int32Bytes
	case "kafka_dlt-original-offset", "kafka_original-offset", "x-original-offset",
		"kafka_dlt-original-timestamp", "kafka_original-timestamp", "x-original-timestamp":
		ok = size == int64Bytes
	case "retry_topic-attempts": // Early releases wrote one byte.
		ok = size == int32Bytes || size == 1
	case "retry_topic-original-timestamp", "retry_topic-backoff-timestamp": // Java's BigInteger.toByteArray.
		ok = size >= 1 && size <= int64Bytes
	}
	// No real partition, offset, count or time is so large that it starts with a printable character.
	if !ok || value[0] >= ' ' && value[0] != 0xff {
		return 0, false
	}
	n = int64(int8(value[0]))
	for _, b := range value[1:] {
		n = n<<8 | int64(b)
	}
	return n, true
}
