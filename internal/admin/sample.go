package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/maphash"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/registryspec"
	"minikafka/protocol"
)

// This file derives facts from the newest records of a topic. Each can be intended.

const (
	// A sample has one fetch of the last sampleOffsets offsets in each of the first samplePartitions partitions.
	sampleOffsets    = 200
	samplePartitions = 64
	// SampleTimeout limits the time of SampleRecords.
	SampleTimeout = 2 * time.Second
	// maxSampledBatchBytes limits a batch after decompression.
	maxSampledBatchBytes = 4 * FetchMaxBytes
)

// Sample describes the newest records of a topic. The zero value has none.
type Sample struct {
	// Gaps names what could not be read in time. A sample only adds notes, so the caller may ignore that.
	Gaps Gaps

	partitions int
	seed       maphash.Seed
	keys       map[uint64]*sampledKey
	values     int // The records that are no tombstones.
	// plain counts the values without a schema ID. plainExample is the location of one.
	plain        int
	plainExample string
	// hasContent is true if a record has a key, or a value of anything but lowercase letters.
	hasContent bool
}

type sampledKey struct {
	partitions     []int32 // The partitions that have the key.
	murmur2, crc32 int32   // The partitions that these hashes select.
}

// CRC32Partition returns the partition that librdkafka selects for a key by default.
func CRC32Partition(key []byte, partitions int) int {
	return int(int64(crc32.ChecksumIEEE(key)) % int64(partitions))
}

// murmur2Partition returns the partition that Java's producer selects for a key that is not nil.
func murmur2Partition(key []byte, partitions int) int {
	return kgo.StickyKeyPartitioner(nil).ForTopic("").Partition(&kgo.Record{Key: key}, partitions)
}

// hasSchemaID reports whether a record's value has the registry's framing, or an ID in a header.
func hasSchemaID(value, header []byte) bool {
	_, isFramed, _ := registryspec.ParseFramed(header, value)
	return isFramed
}

// SampleRecords reads the newest records of a topic, if the principal may. It omits what it cannot read.
func (c *Cluster) SampleRecords(ctx context.Context, topic string) *Sample {
	ctx, cancel := context.WithTimeout(ctx, SampleTimeout)
	defer cancel()
	s := &Sample{keys: map[uint64]*sampledKey{}}
	t, err := c.FindTopic(ctx, topic)
	if err != nil || t.IsInternal || !c.mayRead(ctx, topic) {
		if ctx.Err() != nil {
			s.Gaps = Gaps{SampleGap(topic, ctx.Err())}
		}
		return s
	}
	// The broker does not take this client ID for a reader of the topic.
	client, err := kgo.NewClient(append(slices.Clone(c.raw.Opts()), kgo.ClientID("minikafka-task-sample"))...)
	if err != nil {
		return s
	}
	defer client.Close()
	reader := NewCluster(client)

	s.partitions = len(t.Partitions)
	s.seed = maphash.MakeSeed()
	stats := reader.fetchPartitionOffsets(ctx, kadm.TopicDetails{topic: t})[topic]
	for id := range int32(min(s.partitions, samplePartitions)) {
		if err := s.addPartition(ctx, reader, t, id, stats[id]); err != nil {
			s.Gaps = append(s.Gaps, SampleGap(fmt.Sprintf("%s-%d", topic, id), err))
		}
	}
	return s
}

// SampleGap returns the gap of a sample that lacks a topic or a partition.
func SampleGap(subject string, err error) Gap {
	return Gap{Action: "check the newest records of", Subject: subject, Cause: ErrorMessage(err), OmitsEntries: true}
}

func (s *Sample) addPartition(ctx context.Context, c *Cluster, t kadm.TopicDetail, id int32, e *partitionStats) error {
	switch {
	case e == nil || min(e.logStartOffset, e.highWatermark) < 0:
		return errors.New("its offsets are unavailable")
	case e.highWatermark <= e.logStartOffset:
		return nil
	}
	from := max(e.logStartOffset, e.highWatermark-sampleOffsets)
	fetched, err := c.Fetch(ctx, t, id, from, false /* readCommitted */)
	if err == nil {
		s.addBatches(id, from, fetched.RecordBatches)
	}
	return err
}

// mayRead asks for the principal's operations, so that a missing permission is not logged as a denial.
func (c *Cluster) mayRead(ctx context.Context, topic string) bool {
	req := kmsg.NewPtrMetadataRequest()
	req.IncludeTopicAuthorizedOperations = true
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := kclient.Send(ctx, c.raw, req)
	return err == nil && len(resp.Topics) == 1 && resp.Topics[0].AuthorizedOperations&(1<<kmsg.ACLOperationRead) != 0
}

func (s *Sample) addBatches(partition int32, from int64, batches []byte) {
	for {
		batch, rest, err := protocol.NextBatch(batches)
		if err != nil {
			return
		}
		batches = rest
		if batch.IsControl() {
			continue
		}
		records := batch.IterateBuffered(maxSampledBatchBytes)
		for r := new(protocol.Record); records.Next(r); {
			if offset := batch.BaseOffset() + int64(r.OffsetDelta); offset >= from && offset < from+sampleOffsets {
				s.addRecord(partition, offset, r)
			}
		}
		records.Close()
	}
}

func (s *Sample) addRecord(partition int32, offset int64, r *protocol.Record) {
	isNoLetter := func(c rune) bool { return c < 'a' || c > 'z' }
	s.hasContent = s.hasContent || len(r.Key) > 0 || bytes.ContainsFunc(r.Value, isNoLetter)
	if len(r.Key) > 0 { // librdkafka spreads empty keys at random.
		hash := maphash.Bytes(s.seed, r.Key)
		key := cmp.Or(s.keys[hash], &sampledKey{
			murmur2: int32(murmur2Partition(r.Key, s.partitions)), crc32: int32(CRC32Partition(r.Key, s.partitions)),
		})
		if !slices.Contains(key.partitions, partition) {
			key.partitions = append(key.partitions, partition)
		}
		s.keys[hash] = key
	}
	if r.Value == nil {
		return
	}
	var header []byte
	for name, value := range r.AllHeaders() {
		if string(name) == registryspec.ValueSchemaHeader {
			header = value
		}
	}
	s.values++
	if !hasSchemaID(r.Value, header) {
		s.plain++
		s.plainExample = fmt.Sprintf("offset %d of partition %d", offset, partition)
	}
}

// Findings returns a note if a key is in several partitions, and one if a value has no schema ID although the
// topic has a subject. It calls findSubject, which returns the subject or "", only for such a value.
func (s *Sample) Findings(findSubject func() string) (findings []Finding) {
	split, isByHashes := 0, true
	for _, key := range s.keys {
		if len(key.partitions) > 1 {
			split++
			hasBoth := slices.Contains(key.partitions, key.murmur2) && slices.Contains(key.partitions, key.crc32)
			isByHashes = isByHashes && len(key.partitions) == 2 && hasBoth
		}
	}
	if split > 0 {
		f := Finding{
			IsNote:  true,
			Problem: fmt.Sprintf("Keys in more than one partition: %d of the newest %d", split, len(s.keys)),
			Cause:   "Perhaps partitions were added, a producer chooses the partition itself, or producers hash differently.",
			Remedy:  "Order, joins and compaction apply within a partition. If they matter, write each key to one.",
		}
		if isByHashes {
			f.Cause = "Each is in the two partitions that the default partitioners of Java (murmur2) and of " +
				"librdkafka (CRC-32) select."
			f.Remedy = "Use one partitioner in all producers, such as partitioner=murmur2_random in librdkafka."
		}
		findings = append(findings, f)
	}
	if s.plain == 0 {
		return findings
	}
	if subject := findSubject(); subject != "" {
		findings = append(findings, Finding{
			IsNote:  true,
			Problem: fmt.Sprintf("Values without a schema ID: %d of the newest %d", s.plain, s.values),
			Cause: fmt.Sprintf("The subject %s exists, but %s has no schema ID.", humanize.Name(subject),
				s.plainExample),
			Remedy: "A deserializer that uses the registry fails on such a record. Write it with the topic's serializer.",
		})
	}
	return findings
}

// CheckKey returns a warning if murmur2 would send a key to another partition than CRC-32, and the sample shows
// that the topic's producers use CRC-32. Otherwise it returns "".
func (s *Sample) CheckKey(key []byte) string {
	const minEvidence = 2 // One key can be in its CRC-32 partition by chance.
	evidence := 0
	for _, k := range s.keys {
		if !slices.Contains(k.partitions, k.crc32) {
			return ""
		}
		if k.crc32 != k.murmur2 {
			evidence++
		}
	}
	if evidence < minEvidence || len(key) == 0 ||
		murmur2Partition(key, s.partitions) == CRC32Partition(key, s.partitions) {
		return ""
	}
	return fmt.Sprintf("the topic's newest keys are where librdkafka's partitioner (CRC-32) puts them; "+
		"that selects partition %d for this key, but murmur2 selects %d",
		CRC32Partition(key, s.partitions), murmur2Partition(key, s.partitions))
}

// LoadTestEffects returns the harm of filling a topic with random letters. There is none if it has only such records.
func (c *Cluster) LoadTestEffects(ctx context.Context, topic string) Effects {
	const harm = "its consumers would get random ones, which count toward its retention.bytes"
	switch s := c.SampleRecords(ctx, topic); {
	case s.hasContent:
		return Effectf(DataLoss, "topic %s has an application's records; %s", humanize.Name(topic), harm)
	case s.partitions == 0 || len(s.Gaps) > 0:
		return Effectf(DataLoss, "the records of topic %s cannot be read; %s", humanize.Name(topic), harm)
	}
	return nil
}

// LacksSchemaID reports whether a record that is no tombstone has no schema ID for its value.
func LacksSchemaID(r *kgo.Record) bool {
	var header []byte
	for _, h := range r.Headers {
		if h.Key == registryspec.ValueSchemaHeader {
			header = h.Value
		}
	}
	return r.Value != nil && !hasSchemaID(r.Value, header)
}
