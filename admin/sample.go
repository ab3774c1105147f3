package admin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/registryspec"
	"minikafka/records/recordreader"
	"minikafka/records/recordwriter"
)

// This file derives facts from the newest records of a topic. Each can be intended.

const (
	// A sample has the last sampleOffsets offsets, up to about sampleBytes, of the first samplePartitions partitions.
	sampleBytes      = 1 << 20
	sampleOffsets    = 200
	samplePartitions = 64
	// SampleTimeout limits the time of SampleRecords.
	SampleTimeout = 2 * time.Second
	// maxSampledBatchBytes limits a batch after decompression.
	maxSampledBatchBytes = 4 * sampleBytes
)

// Sample describes the newest records of a topic. The zero value has none.
type Sample struct {
	// Gaps names what could not be read in time. A sample only adds notes, so the caller may ignore that.
	Gaps Gaps
	// Keys holds some of the keys that are short.
	Keys [][]byte
	// IsPartial is true if SampleFirstResponse may have omitted records that SampleRecords reads.
	IsPartial bool

	visit      func(*kgo.Record) // It may be nil.
	partitions int
	seed       maphash.Seed
	keys       map[uint64]*sampledKey
	values     int // The records that are no tombstones.
	// plain counts the values without a schema ID. plainPartition and plainOffset locate one.
	plain          int
	plainPartition int32
	plainOffset    int64
	// hasContent is true if a record has a key, or a value of anything but lowercase letters.
	hasContent bool
}

type sampledKey struct {
	partitions     []int32 // The partitions that have the key.
	murmur2, crc32 int32   // The partitions that these hashes select.
}

// SampleRecords reads the newest records of a topic, if the principal may. It omits what it cannot read.
func (c *Cluster) SampleRecords(ctx context.Context, topic string) *Sample {
	return c.sample(ctx, topic, recordreader.Limits{RangeBytes: sampleBytes}, SampleTimeout, nil)
}

// VisitSample is like SampleRecords with another timeout. It calls visit for each record, and returns the gaps.
func (c *Cluster) VisitSample(ctx context.Context, topic string, timeout time.Duration, visit func(*kgo.Record)) Gaps {
	return c.sample(ctx, topic, recordreader.Limits{RangeBytes: sampleBytes}, timeout, visit).Gaps
}

// SampleFirstResponse is like SampleRecords, but reads one small response for one partition, whereas SampleRecords
// may read a large batch of each.
func (c *Cluster) SampleFirstResponse(ctx context.Context, topic string) *Sample {
	const fetchBytes = 64 << 10
	return c.sample(ctx, topic, recordreader.Limits{FetchBytes: fetchBytes, OneResponse: true}, SampleTimeout, nil)
}

func (c *Cluster) sample(
	ctx context.Context, topic string, limits recordreader.Limits, timeout time.Duration, visit func(*kgo.Record),
) *Sample {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s := &Sample{keys: map[uint64]*sampledKey{}, visit: visit}
	client, err := c.newUnrecordedClient()
	if err != nil {
		return s
	}
	defer client.Close()
	discoverBrokers := InBackground(func() error { return client.Ping(ctx) })

	// Unlike a denied fetch, a request for the principal's operations is not logged.
	t, err := c.FindTopic(kadm.WithAuthorizedOps(ctx), topic)
	if err != nil || t.IsInternal || !slices.Contains(t.AuthorizedOperations, kadm.OpRead) {
		if ctx.Err() != nil {
			s.Gaps = Gaps{SampleGap(topic, ctx.Err())}
		}
		return s
	}
	go func() { // An empty request opens the connection for fetches while the offsets are listed.
		if discoverBrokers() == nil {
			_, _ = client.Broker(int(t.Partitions[0].Leader)).Request(ctx, kmsg.NewPtrFetchRequest())
		}
	}()

	s.partitions = len(t.Partitions)
	s.seed = maphash.MakeSeed()
	limits.BatchBytes = maxSampledBatchBytes
	reader := recordreader.Reader{
		Client: client, Topics: kadm.TopicDetails{topic: t}, OnDeleted: func(recordreader.Range) {},
		RequestTimeout: timeout, Limits: limits,
	}
	starts, ends := c.ListBounds(ctx, reader.Topics)
	var ranges []recordreader.Range
	for id := range int32(min(s.partitions, samplePartitions)) {
		start, hasStart := starts[topic][id]
		end, hasEnd := ends[topic][id]
		r := recordreader.Range{Topic: topic, Partition: id, Start: max(start, end-sampleOffsets), End: end}
		if !hasStart || !hasEnd {
			s.addGap(r, errors.New("its offsets are unavailable"))
		} else if start < end {
			ranges = append(ranges, r)
		}
	}
	if limits.OneResponse && len(ranges) > 0 {
		s.IsPartial, ranges = true, ranges[:1]
	}
	for len(ranges) > 0 {
		ranges = s.addRanges(ctx, &reader, ranges)
	}
	return s
}

// SampleGap returns the gap of a sample that lacks a topic or a partition.
func SampleGap(subject string, err error) Gap {
	return Gap{Action: "check the newest records of", Subject: subject, Cause: ErrorMessage(err), OmitsEntries: true}
}

func (s *Sample) addGap(r recordreader.Range, err error) {
	s.Gaps = append(s.Gaps, SampleGap(fmt.Sprintf("%s-%d", r.Topic, r.Partition), err))
}

// addRanges adds the records of ranges until one fails, and returns those after it.
func (s *Sample) addRanges(
	ctx context.Context, reader *recordreader.Reader, ranges []recordreader.Range,
) (rest []recordreader.Range) {
	rest = ranges
	for chunk, err := range reader.Read(ctx, ranges) {
		if err != nil {
			if len(rest) == 0 { // The time has run out after the last record.
				return nil
			}
			s.addGap(rest[0], err)
			return rest[1:]
		}
		for _, r := range chunk.Records {
			s.addRecord(r)
		}
		if rest = ranges[chunk.Index:]; chunk.IsLast {
			rest = rest[1:]
		}
	}
	return nil
}

func (s *Sample) addRecord(r *kgo.Record) {
	if s.visit != nil {
		s.visit(r)
	}
	isNoLetter := func(c rune) bool { return c < 'a' || c > 'z' }
	s.hasContent = s.hasContent || len(r.Key) > 0 || bytes.ContainsFunc(r.Value, isNoLetter)
	if len(r.Key) > 0 { // librdkafka spreads empty keys at random.
		s.addKey(r.Key)
		hash := maphash.Bytes(s.seed, r.Key)
		key := s.keys[hash]
		if key == nil {
			murmur2 := recordwriter.Murmur2Partition(r.Key, s.partitions)
			crc := recordwriter.CRC32Partition(r.Key, s.partitions)
			key = &sampledKey{murmur2: int32(murmur2), crc32: int32(crc)}
			s.keys[hash] = key
		}
		if !slices.Contains(key.partitions, r.Partition) {
			key.partitions = append(key.partitions, r.Partition)
		}
	}
	if r.Value == nil {
		return
	}
	s.values++
	if LacksSchemaID(r) {
		s.plain++
		s.plainPartition, s.plainOffset = r.Partition, r.Offset
	}
}

func (s *Sample) addKey(key []byte) {
	const maxKeys, maxKeyBytes = 1000, 4 << 10
	if len(s.Keys) < maxKeys && len(key) <= maxKeyBytes {
		s.Keys = append(s.Keys, bytes.Clone(key))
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
			f.Cause += " Each is where the default partitioners of Java (murmur2) and of librdkafka (CRC-32) put it."
			f.Remedy += " If both kinds of producer write, set partitioner=murmur2_random in librdkafka."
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
			Cause: fmt.Sprintf("The subject %s exists, but offset %d of partition %d has no schema ID.",
				humanize.Name(subject), s.plainOffset, s.plainPartition),
			Remedy: "A deserializer that uses the registry fails on such a record. Write it with the topic's serializer.",
		})
	}
	return findings
}

// countCRC32Evidence returns the number of keys that are where only CRC-32 puts them, and of those that are not where
// it does.
func (s *Sample) countCRC32Evidence() (supporting, opposing int) {
	for _, k := range s.keys {
		if !slices.Contains(k.partitions, k.crc32) {
			opposing++
		} else if k.crc32 != k.murmur2 {
			supporting++
		}
	}
	return supporting, opposing
}

// RulesOutCRC32 reports whether even a partial sample shows that the producers do not use CRC-32. A misplaced key
// alone does not, because an unread partition may have it too.
func (s *Sample) RulesOutCRC32() bool {
	supporting, opposing := s.countCRC32Evidence()
	return supporting == 0 && opposing > 0
}

// CheckKey returns a warning if murmur2 would send a key to another partition than CRC-32, and the sample shows
// that the topic's producers use CRC-32. Otherwise it returns "".
func (s *Sample) CheckKey(key []byte) string {
	const minEvidence = 2 // One key can be in its CRC-32 partition by chance.
	supporting, opposing := s.countCRC32Evidence()
	if supporting < minEvidence || opposing > 0 || len(key) == 0 ||
		recordwriter.Murmur2Partition(key, s.partitions) == recordwriter.CRC32Partition(key, s.partitions) {
		return ""
	}
	return fmt.Sprintf("the topic's newest keys are where librdkafka's partitioner (CRC-32) puts them; "+
		"that selects partition %d for this key, but murmur2 selects %d",
		recordwriter.CRC32Partition(key, s.partitions), recordwriter.Murmur2Partition(key, s.partitions))
}

// LacksSchemaID reports whether a record that is no tombstone has no schema ID for its value.
func LacksSchemaID(r *kgo.Record) bool {
	_, isFramed, _ := registryspec.ParseFramed(recordwriter.SchemaHeader(r, false), r.Value)
	return r.Value != nil && !isFramed
}
