package explain

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"minikafka/internal/diagnosis/activity"
)

// This file holds what the names of clients and topics say about their habits.

// These match the usual names of topics for failed records. Both kinds are normally empty, and the reader of a retry
// topic delays each record.
var (
	retryTopic      = regexp.MustCompile(`(?i)(^|[-._])retry([-._]|$)`)
	deadLetterTopic = regexp.MustCompile(`(?i)(^|[-._])(dl[qt]|dead[-._]?letters?)([-._]|$)`)
)

// usualCommitInterval is the default of auto.commit.interval.ms, with a margin.
const usualCommitInterval = 7 * time.Second

// commitHabit says how often a kind of client commits with its default configs.
type commitHabit struct {
	interval time.Duration // The default, with a margin.
	cause    string        // A possible cause for a commit that does not move.
}

func commitHabitOf(c activity.Client) commitHabit {
	switch {
	case isStreamsClient(c):
		return commitHabit{StallTime, "commit.interval.ms is long"}
	case strings.HasPrefix(c.ID, "connector-consumer-"):
		return commitHabit{70 * time.Second, "the connector waits for offset.flush.interval.ms"}
	}
	return commitHabit{usualCommitInterval, "it commits rarely"}
}

// hasPolledAgain reports whether the fetches of f prove that its application has come back for more records. Other
// libraries, such as librdkafka, fetch hundreds of records ahead of a handler that hangs.
func (f *fetcher) hasPolledAgain() bool {
	// A library continues to fetch a partition by itself until it has this number of deliveries.
	buffers := map[string]int64{"apache-kafka-java": 0, "kafka-python": 0, "kafkajs": 0, "kgo": 2, "aiokafka": 2}
	buffer, isBounded := buffers[libraryOf(f.client)]
	return isBounded && f.deliveries > buffer && f.last.Sub(f.firstDelivery) >= usualCommitInterval
}

// isStreamsClient reports whether a client belongs to a thread of Kafka Streams.
func isStreamsClient(c activity.Client) bool { return strings.Contains(c.ID, "-StreamThread-") }

// isSparkExecutor reports whether a client fetches the records that a Spark driver commits for a group.
func isSparkExecutor(c activity.Client, group string) bool {
	return strings.Contains(c.ID, "spark-executor-"+group)
}

func isStreamsInternal(topic string) bool {
	suffixes := []string{
		"-changelog", "-repartition", "-subscription-registration-topic", "-subscription-response-topic",
	}
	return slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(topic, suffix) })
}

// streamsOwner returns the Kafka Streams application of which topic is an internal topic, or nil.
func (a *Analysis) streamsOwner(topic string) *group {
	for i := len(topic) - 1; i > 0 && isStreamsInternal(topic); i-- {
		g := a.groups[topic[:i]]
		if topic[i] == '-' && g != nil && (g.Type == "streams" || isStreamsClient(a.clientOf(g))) {
			return g
		}
	}
	return nil
}
