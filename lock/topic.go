package lock

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const maxReplicationFactor = 3

// topicInfo identifies one incarnation of Topic and its leader.
type topicInfo struct {
	id     [16]byte
	leader int32
}

// grant is the content of the commit that grants and renews a lock.
type grant struct {
	token   int64
	topicID [16]byte // the topic that issued the token
	value   string
}

func describeTopic(ctx context.Context, from kmsg.Requestor) (topicInfo, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: new(Topic)}}
	resp, err := req.RequestWith(ctx, from)
	if err != nil {
		return topicInfo{}, err
	}
	if len(resp.Topics) != 1 {
		return topicInfo{}, errors.New("invalid Metadata response")
	}
	t := resp.Topics[0]
	if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
		return topicInfo{}, err
	}
	if len(t.Partitions) != 1 {
		// Other clients' assignors would move partition 0 to balance the group.
		return topicInfo{}, fmt.Errorf("%w: it has %d partitions but must have 1; delete it, which resets all tokens", errInvalidTopic, len(t.Partitions))
	}
	return topicInfo{t.TopicID, t.Partitions[0].Leader}, nil
}

// ensureTopic describes Topic, creating it if it does not exist.
func (m *member) ensureTopic(ctx context.Context) (topicInfo, error) {
	describe := func() (topicInfo, error) {
		ctx, cancel := context.WithTimeout(ctx, m.requestTimeout)
		defer cancel()
		topic, err := describeTopic(ctx, m.client)
		return topic, explainDenial(err, m.group, "Read and Write")
	}
	topic, err := describe()
	if !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return topic, err
	}
	// Metadata lists only running brokers, so the controller decides how many replicas are possible.
	for replicas := int16(maxReplicationFactor); replicas > 0; replicas-- {
		if err = m.createTopic(ctx, replicas); !errors.Is(err, kerr.InvalidReplicationFactor) {
			break
		}
	}
	if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return topicInfo{}, fmt.Errorf("failed to create topic %s: %w", Topic, explainDenial(err, m.group, "Create"))
	}
	return describe()
}

func (m *member) createTopic(ctx context.Context, replicas int16) error {
	minISR := "1"
	if replicas == maxReplicationFactor {
		minISR = "2"
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: Topic, NumPartitions: 1, ReplicationFactor: replicas,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: "cleanup.policy", Value: new("compact")},
			{Name: "min.insync.replicas", Value: &minISR},
			// An unclean election could truncate the log and issue a token twice.
			{Name: "unclean.leader.election.enable", Value: new("false")},
			// So could a power failure of all in-sync replicas, unless each token is flushed.
			{Name: "flush.messages", Value: new("1")},
		},
	}}
	ctx, cancel := context.WithTimeout(ctx, maxRequestTimeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, m.client)
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 {
		return errors.New("invalid CreateTopics response")
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// produceToken appends a record to Topic and returns its offset as a token. It sends the request
// itself, so that it knows the topic's ID and no retry outlives ctx.
func (m *member) produceToken(ctx context.Context, options Options) (grant, error) {
	topic, err := m.ensureTopic(ctx)
	if err != nil {
		return grant{}, err
	}
	if topic.leader < 0 {
		return grant{}, fmt.Errorf("topic %s: %w", Topic, kerr.LeaderNotAvailable)
	}
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, int32(m.requestTimeout.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: Topic, TopicID: topic.id,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: encodeBatch(options.Name, m.id, time.Now())}},
	}}
	ctx, cancel := context.WithTimeout(ctx, m.requestTimeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, m.client.Broker(int(topic.leader)))
	if err != nil {
		return grant{}, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return grant{}, errors.New("invalid Produce response")
	}
	partition := resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
		return grant{}, fmt.Errorf("failed to produce a token: %w", explainDenial(err, m.group, "Write"))
	}
	return grant{partition.BaseOffset, topic.id, options.Value}, nil
}

// encodeBatch returns a record batch with one record.
func encodeBatch(key, value string, now time.Time) []byte {
	const lengthEnd, crcStart, crcEnd = 12, 17, 21 // byte positions in the batch header
	record := kmsg.Record{Key: []byte(key), Value: []byte(value)}
	// The length excludes its own varint, which takes one byte while it is zero.
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	batch := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: now.UnixMilli(), MaxTimestamp: now.UnixMilli(),
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(nil),
	}
	batch.Length = int32(len(batch.AppendTo(nil)) - lengthEnd)
	encoded := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(encoded[crcStart:], crc32.Checksum(encoded[crcEnd:], crc32.MakeTable(crc32.Castagnoli)))
	return encoded
}
