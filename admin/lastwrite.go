package admin

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"minikafka/internal/kclient"
)

// Kafka does not report when a record was appended. The closest fact is the highest timestamp in a
// topic, which needs only the ACL Describe. A broker sets it for a transaction marker and with
// LogAppendTime. Otherwise the producer does, so a topic that receives old records looks old.

const (
	// highestTimestamp makes ListOffsets select the record with the highest timestamp (KIP-734).
	highestTimestamp, highestTimestampMinVersion = -3, 7
	// maxClockSkew is how far in the future a timestamp may be and still count as the present.
	maxClockSkew = 5 * time.Minute
	// searchPrecisionMs is how much searchHighestTimestamps may understate a timestamp.
	searchPrecisionMs = 1000
	// neverWritten stands for the highest timestamp of a partition whose high watermark is 0.
	neverWritten = math.MinInt64
)

// LastWrite says when a topic was last written to. The zero value is unknown.
type LastWrite struct {
	// Time is the highest timestamp that was found. It is zero if there is none.
	Time time.Time `json:"time,omitzero"`
	// IsKnown is false if the last write may be later than Time. That is so if a partition is unavailable,
	// has lost all its records, or has a timestamp in the future. If it is true and Time is zero, the
	// topic was never written to.
	IsKnown bool `json:"isKnown"`

	isUnavailable bool
}

// timestampsByPartition holds Unix milliseconds.
type timestampsByPartition map[kclient.TopicPartition]int64

// FillLastWrites sets LastWrite. It takes topics from TopicSummaries.
func (c *Cluster) FillLastWrites(ctx context.Context, topics []*Topic) {
	highest := timestampsByPartition{}
	var mu sync.Mutex
	forEachLeader(topics, func(leader int32, led []ledPartitions, _ map[string]*Topic) {
		found := c.findHighestTimestamps(ctx, leader, led)
		mu.Lock()
		defer mu.Unlock()
		maps.Copy(highest, found)
	})
	now := time.Now()
	for _, t := range topics {
		t.LastWrite = newLastWrite(t, highest, now)
	}
}

func newLastWrite(t *Topic, highest timestampsByPartition, now time.Time) *LastWrite {
	last := &LastWrite{IsKnown: len(t.partitions) > 0, isUnavailable: len(t.partitions) == 0}
	for i := range t.partitions {
		p := kclient.TopicPartition{Topic: t.Name, Partition: t.partitions[i].Partition}
		millis, isAvailable := highest[p]
		switch written := time.UnixMilli(millis).UTC(); {
		case millis == neverWritten:
		case !isAvailable:
			last.IsKnown, last.isUnavailable = false, true
		case millis <= 0, millis > now.Add(maxClockSkew).UnixMilli(): // A producer that sets no time can send 0.
			last.IsKnown = false
		case written.After(last.Time):
			last.Time = written
		}
	}
	return last
}

// findHighestTimestamps returns -1 for a partition without a timestamp. It omits the unavailable ones.
func (c *Cluster) findHighestTimestamps(ctx context.Context, leader int32, led []ledPartitions) timestampsByPartition {
	highest, queries := timestampsByPartition{}, timestampsByPartition{}
	c.listLeaderOffsets(ctx, leader, led, latestTimestamp, func(key partitionKey, end int64) {
		if p := (kclient.TopicPartition{Topic: key.topic, Partition: key.partition}); end == 0 {
			highest[p] = neverWritten
		} else {
			queries[p] = highestTimestamp
		}
	})
	for p, millis := range c.lookUpTimestamps(ctx, leader, queries) {
		if millis >= 0 { // While records are being appended, the highest may be above the high watermark.
			highest[p] = millis
			delete(queries, p)
		}
	}
	maps.Copy(highest, searchHighestTimestamps(slices.Collect(maps.Keys(queries)), time.Now(),
		func(queries timestampsByPartition) timestampsByPartition {
			return c.lookUpTimestamps(ctx, leader, queries)
		}))
	return highest
}

// searchHighestTimestamps bisects the timestamps of all partitions at once, for a broker before Kafka
// 3.0 and for a busy partition. lookUp is like lookUpTimestamps. The result omits the partitions for
// which that fails. A busy partition takes one round, and an empty one two.
func searchHighestTimestamps(
	partitions []kclient.TopicPartition, now time.Time,
	lookUp func(timestampsByPartition) timestampsByPartition,
) timestampsByPartition {
	// A record has the timestamp in highest. None has the one in limits or a higher one, except in the future.
	highest, limits, queries := timestampsByPartition{}, timestampsByPartition{}, timestampsByPartition{}
	for _, p := range partitions {
		highest[p], limits[p], queries[p] = -1, now.UnixMilli(), now.UnixMilli()-searchPrecisionMs
	}
	for len(queries) > 0 {
		results := lookUp(queries)
		for p, queried := range queries {
			found, ok := results[p]
			if found >= queried {
				highest[p] = found
			} else {
				limits[p] = queried
			}
			queries[p] = highest[p] + (limits[p]-highest[p])/2
			if highest[p] < 0 {
				queries[p] = 0 // Any record.
			}
			if !ok {
				delete(highest, p)
			}
			if !ok || limits[p]-highest[p] <= searchPrecisionMs {
				delete(queries, p)
			}
		}
	}
	return highest
}

// lookUpTimestamps returns the timestamp of the record that ListOffsets selects for each query, or -1 if
// there is none. It omits the partitions that fail, and those whose leader lacks highestTimestamp.
func (c *Cluster) lookUpTimestamps(
	ctx context.Context, leader int32, queries timestampsByPartition,
) timestampsByPartition {
	found := timestampsByPartition{}
	// A broker limits the work of one request, and fails the partitions beyond that limit.
	for rest := slices.Collect(maps.Keys(queries)); len(rest) > 0; {
		req := kclient.NewListOffsetsRequest(rest, 0)
		for _, t := range req.Topics {
			for i, p := range t.Partitions {
				t.Partitions[i].Timestamp = queries[kclient.TopicPartition{Topic: t.Topic, Partition: p.Partition}]
			}
		}
		resp, err := kclient.Send(ctx, c.node(leader), req)
		if err != nil {
			break
		}
		for p, result := range kclient.ListedOffsets(resp) {
			// An old broker takes highestTimestamp for a time, and returns its first record.
			isMisread := queries[p] == highestTimestamp && resp.Version < highestTimestampMinVersion
			if result.ErrorCode == 0 && !isMisread {
				found[p] = result.Timestamp
			}
		}
		count := len(rest)
		rest = slices.DeleteFunc(rest, func(p kclient.TopicPartition) bool { _, ok := found[p]; return ok })
		if len(rest) == count {
			break
		}
	}
	return found
}

// SelectIdle calls FillLastWrites, and returns the topics that are known to have had no write for a
// duration. It also names those that might be idle, but whose last write is unknown.
func (c *Cluster) SelectIdle(ctx context.Context, topics []*Topic, d time.Duration) (idle []*Topic, unknown []string) {
	cutoff := time.Now().Add(-d)
	c.FillLastWrites(ctx, topics)
	idle = []*Topic{}
	for _, t := range topics {
		switch last := t.LastWrite; {
		case last.Time.After(cutoff):
		case last.IsKnown:
			idle = append(idle, t)
		case last.isUnavailable:
			c.RecordGaps(Gap{"read the last write of", t.Name, "not all partitions are available", true})
		default:
			unknown = append(unknown, t.Name)
		}
	}
	return idle, unknown
}
