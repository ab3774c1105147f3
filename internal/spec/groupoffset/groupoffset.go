// Package groupoffset defines how a partition's leader asks the group coordinators for the offsets that are
// beyond the end of its recovered log (ADR 0065).
package groupoffset

// MaxQueryBytes limits an encoded Query.
const MaxQueryBytes = 256 << 10

// maxEntryBytes bounds the JSON of one partition, or that of one topic without its name.
const maxEntryBytes = 34

// Query selects the committed offsets above a limit. It maps a topic and a partition to that limit.
type Query map[string]map[int32]int64

// Add sets the limit of a partition. It keeps the lower limit if the partition already has one.
func (q Query) Add(topic string, partition int32, limit int64) {
	if q[topic] == nil {
		q[topic] = map[int32]int64{}
	}
	if previous, ok := q[topic][partition]; !ok || limit < previous {
		q[topic][partition] = limit
	}
}

// Split divides q into queries of at most MaxQueryBytes.
func (q Query) Split() (parts []Query) {
	freeBytes := 0
	for topic, limits := range q {
		for partition, limit := range limits {
			if freeBytes < len(topic)+2*maxEntryBytes {
				parts = append(parts, Query{})
				freeBytes = MaxQueryBytes
			}
			last := parts[len(parts)-1]
			if last[topic] == nil {
				freeBytes -= len(topic) + maxEntryBytes
			}
			freeBytes -= maxEntryBytes
			last.Add(topic, partition, limit)
		}
	}
	return parts
}

// Result is the response of one broker to a Query.
type Result struct {
	Commits []Commit `json:"commits"`
	// Partitions lists the partitions of __consumer_offsets that Commits covers. It omits those that the
	// broker does not lead or has not loaded.
	Partitions []int32 `json:"partitions"`
}

// Commit is the committed offset of a classic, consumer or streams group in one partition.
type Commit struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	// AgeMs is the time since the commit. Unlike a timestamp, it does not depend on the clocks being in sync.
	AgeMs int64 `json:"ageMs"`
}
