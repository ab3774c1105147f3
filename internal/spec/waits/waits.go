// Package waits decides when a group has caught up, and describes why a wait has timed out. The test API
// and the commands group wait and consume share it. The former reads the logs of its brokers, and the
// commands use the Kafka protocol.
package waits

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"minikafka/internal/lib/humanize"
)

// maxLines limits the partitions in one message.
const maxLines = 20

// Indent returns the first lines, each after a line break and an indentation.
func Indent(lines []string) string {
	if omitted := len(lines) - maxLines; omitted > 0 {
		lines = append(slices.Clip(lines[:maxLines]), fmt.Sprintf("and %d more", omitted))
	}
	return strings.Join(append([]string{""}, lines...), "\n  ")
}

// DescribeLog returns the offsets of a partition as one line.
func DescribeLog(topic string, partition int32, logStart, lastStable, highWatermark int64) string {
	line := fmt.Sprintf("%s-%d: log start offset %d, high watermark %d", topic, partition, logStart, highWatermark)
	if lastStable < highWatermark {
		line += fmt.Sprintf(", open transaction at offset %d", lastStable)
	}
	return line
}

// Lag describes a partition that has a record for a group.
type Lag struct {
	Topic     string
	Partition int32
	// Committed is negative if the group has no offset, and Next, the offset of that record, if it is unknown.
	Committed, Next int64
	End             int64  // The last stable offset or, if that is unknown, the high watermark.
	Owner           string // The member that has the partition, or empty.
}

// String returns l as one line.
func (l Lag) String() string {
	position := "no committed offset"
	if l.Committed >= 0 {
		position = fmt.Sprint("committed offset ", l.Committed)
	}
	if l.Next >= 0 {
		position += fmt.Sprint(", next record at offset ", l.Next)
	}
	return fmt.Sprintf("%s-%d: %s, end offset %d, assigned to %s",
		l.Topic, l.Partition, position, l.End, cmp.Or(l.Owner, "no member"))
}

// Group is the state of a group. It is zero if the group does not exist.
type Group struct {
	State               string
	Members             int
	IsStable, IsStreams bool
	Topics              []string // Those that the group subscribes to or has offsets for.
}

// Pending returns why g has not caught up with topic or, if that is empty, with all its topics. It returns "" if
// g is not rebalancing, and a read_committed consumer that starts at its offsets would get no record.
//
// describeLag returns a line for each partition in which that consumer would get one. It must read the logs later
// than the offsets, so that it sees the records that the group has written to its own input before its commit.
func (g Group) Pending(
	topic string, describeLag func(topic string) (lines []string, exists bool, err error),
) (string, error) {
	topics := g.Topics
	if topic != "" {
		topics = []string{topic}
	}
	var lagging []string
	hasTopic := false
	for _, name := range topics {
		lines, exists, err := describeLag(name)
		if err != nil {
			return "", err
		}
		hasTopic = hasTopic || exists // A subscription may name any topic.
		lagging = append(lagging, lines...)
	}

	state := "the group does not exist"
	if g.State != "" {
		state = fmt.Sprintf("the group is %s with %s", g.State, humanize.Count(g.Members, "member"))
	}
	isRebalancing := g.Members > 0 && !g.IsStable
	switch {
	case !hasTopic && topic != "":
		return "topic " + humanize.Name(topic) + " does not exist", nil
	case !hasTopic:
		return state + ", and no existing topic is known for it", nil
	case len(lagging) > 0 && g.IsStreams:
		return state + Indent(lagging) +
			"\nKafka Streams commits every 30 s by default; set commit.interval.ms=100 in tests", nil
	case isRebalancing || len(lagging) > 0:
		return state + Indent(lagging), nil
	}
	return "", nil
}
