package recordwriter

import (
	"hash/crc32"
	"hash/fnv"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// NewPartitioner returns the partitioner with the name of a hash or of a client, or nil if the name is unknown. It
// places a record with a key as that client does by default, which a tombstone needs to reach the key's records.
func NewPartitioner(name string) kgo.Partitioner {
	switch name {
	case "murmur2", "java":
		return kgo.StickyKeyPartitioner(nil)
	case "crc32", "librdkafka":
		// librdkafka's default, consistent_random, also spreads empty keys at random. Here they go to
		// partition 0, as with its "consistent".
		return kgo.StickyKeyPartitioner(CRC32Partition)
	case "fnv1a", "sarama":
		return kgo.StickyKeyPartitioner(kgo.SaramaCompatHasher(func(key []byte) uint32 {
			h := fnv.New32a()
			_, _ = h.Write(key) // A hash never fails.
			return h.Sum32()
		}))
	}
	return nil
}

// CRC32Partition returns the partition that librdkafka selects for a key by default.
func CRC32Partition(key []byte, partitions int) int {
	return int(int64(crc32.ChecksumIEEE(key)) % int64(partitions))
}

// javaPartitioner is shared because creating one seeds a random generator. It has no state for records with keys.
//
//nolint:gochecknoglobals // It is created on first use.
var javaPartitioner = sync.OnceValue(func() kgo.TopicPartitioner { return kgo.StickyKeyPartitioner(nil).ForTopic("") })

// keyRecords spares an allocation for each key. franz-go exports its murmur2 only for a record.
//
//nolint:gochecknoglobals // It is a pool.
var keyRecords = sync.Pool{New: func() any { return new(kgo.Record) }}

// Murmur2Partition returns the partition that Java's producer selects for a key that is not nil.
func Murmur2Partition(key []byte, partitions int) int {
	r := keyRecords.Get().(*kgo.Record)
	r.Key = key
	partition := javaPartitioner().Partition(r, partitions)
	r.Key = nil
	keyRecords.Put(r)
	return partition
}
