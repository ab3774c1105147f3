package recordredrive

import (
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/spec/deadletter"
)

// origin is what the headers of a letter say about the record that has failed. Unknown numbers are negative.
type origin struct {
	topic             string
	partition, offset int64
	omitsHeaders      bool // The letter lacks the headers of that record.
}

// findOrigin returns the last origin that is not the letter's own topic. Each failure appends its headers to those of
// the record, so an earlier origin is a topic whose consumer has since passed the record on.
func findOrigin(r *kgo.Record) origin {
	last := -1
	for i, h := range r.Headers {
		if deadletter.IsTopicHeader(h.Key) && isErrorHeader(h.Key) && string(h.Value) != r.Topic {
			last = i
		}
	}
	if last < 0 || len(r.Headers[last].Value) == 0 { // Kafka Streams names no topic if a punctuation fails.
		return origin{partition: -1, offset: -1}
	}
	topic, earlier := r.Headers[last], 0
	for _, h := range r.Headers[:last] {
		if h.Key == topic.Key {
			earlier++
		}
	}
	prefix := strings.TrimSuffix(topic.Key, "topic")
	return origin{
		topic: string(topic.Value), omitsHeaders: prefix == "__dlq.errors.",
		partition: findNumber(r, prefix, "partition", earlier), offset: findNumber(r, prefix, "offset", earlier),
	}
}

// findNumber returns the number in the header prefix+suffix that follows some earlier ones of that name, or -1.
func findNumber(r *kgo.Record, prefix, suffix string, earlier int) int64 {
	for _, h := range r.Headers {
		if len(h.Key) != len(prefix)+len(suffix) || h.Key[len(prefix):] != suffix || h.Key[:len(prefix)] != prefix {
			continue
		} else if earlier--; earlier >= 0 {
			continue
		}
		if n, ok := deadletter.Integer(h.Key, h.Value); ok {
			return n
		} else if n, err := strconv.ParseInt(string(h.Value), 10, 64); err == nil {
			return n
		}
		break
	}
	return -1
}

// isErrorHeader reports whether a header describes a failure. If Spring's stayed, the next failure would count as a
// further attempt, or be taken for one of deserialization.
func isErrorHeader(name string) bool {
	has := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return has("kafka_dlt-") || has("__connect.errors.") || has("__streams.errors.") || has("__dlq.errors.") ||
		has("kafka_original-") || has("kafka_exception-") || has("kafka_key-exception-") || has("retry_topic-") ||
		has("springDeserializerException") || name == "kafka_deliveryAttempt"
}
