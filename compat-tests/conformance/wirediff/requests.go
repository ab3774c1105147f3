package wirediff

import "github.com/twmb/franz-go/pkg/kmsg"

// apiRange is an API key with the range of versions to compare.
type apiRange struct{ key, min, max int16 }

// supportedAPIs lists the APIs that the corpus covers. Other entries of ApiVersions responses are
// ignored.
var supportedAPIs = []apiRange{
	{0, 3, 13}, {1, 4, 18}, {2, 1, 11}, {3, 0, 13}, {8, 2, 10}, {9, 1, 10}, {10, 0, 6}, {11, 0, 9}, {12, 0, 4},
	{13, 0, 5},
	{14, 0, 5}, {15, 0, 6}, {16, 0, 5}, {17, 0, 1}, {36, 0, 2}, {50, 0, 0}, {51, 0, 0}, {42, 0, 3}, {47, 0, 0},
	{18, 0, 5}, {19, 2, 7}, {20, 1, 6}, {21, 0, 2}, {22, 0, 5},
	{23, 2, 4}, {24, 0, 5}, {25, 0, 4}, {26, 0, 5}, {27, 1, 2}, {28, 0, 6}, {29, 1, 3}, {30, 1, 3}, {31, 1, 3},
	{32, 1, 4}, {33, 0, 2}, {34, 1, 2}, {35, 1, 5}, {37, 0, 3}, {38, 1, 3}, {39, 1, 2}, {40, 1, 2}, {41, 1, 3},
	{43, 0, 2}, {44, 0, 1}, {45, 0, 1}, {46, 0, 0}, {48, 0, 1}, {49, 0, 1}, {55, 0, 2}, {57, 0, 2}, {60, 0, 2},
	{61, 0, 0}, {64, 0, 0}, {65, 0, 0}, {66, 0, 2}, {68, 0, 1}, {69, 0, 1}, {74, 0, 1}, {75, 0, 0}, {80, 0, 1},
	{81, 0, 0}, {94, 0, 0},
	{76, 1, 1}, {77, 1, 1}, {78, 1, 2}, {79, 1, 2}, {83, 0, 0}, {84, 0, 0}, {85, 0, 1}, {86, 0, 0}, {87, 0, 1},
	{90, 0, 1}, {91, 0, 0}, {92, 0, 0},
	{71, 0, 0}, {72, 0, 0}, {88, 0, 1}, {89, 0, 1}, {93, 0, 0},
}

// adminTimeoutMs is the default timeout of admin requests, in milliseconds.
const adminTimeoutMs = 15_000

var unknownTopicID = [16]byte{0xde, 0xad, 0xbe, 0xef, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}

func metadata(names ...string) *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	for _, name := range names {
		t := kmsg.NewMetadataRequestTopic()
		t.Topic = kmsg.StringPtr(name)
		req.Topics = append(req.Topics, t)
	}
	return req
}

func createTopic(name string, partitions int32, configs ...string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = name
	t.NumPartitions = partitions
	t.ReplicationFactor = 1
	for i := 0; i < len(configs); i += 2 {
		c := kmsg.NewCreateTopicsRequestTopicConfig()
		c.Name = configs[i]
		c.Value = kmsg.StringPtr(configs[i+1])
		t.Configs = append(t.Configs, c)
	}
	return t
}

// topicWithAssignment returns a CreateTopics entry that assigns replicas[i] to partition i.
func topicWithAssignment(name string, replicas ...[]int32) kmsg.CreateTopicsRequestTopic {
	t := createTopic(name, -1)
	t.ReplicationFactor = -1
	for i, r := range replicas {
		a := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
		a.Partition, a.Replicas = int32(i), r
		t.ReplicaAssignment = append(t.ReplicaAssignment, a)
	}
	return t
}

func createTopics(topics ...kmsg.CreateTopicsRequestTopic) *kmsg.CreateTopicsRequest {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = topics
	req.TimeoutMillis = adminTimeoutMs
	return req
}

// deleteTopics returns a DeleteTopics request that is valid at every version.
func deleteTopics(names ...string) *kmsg.DeleteTopicsRequest {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = adminTimeoutMs
	for _, name := range names {
		t := kmsg.NewDeleteTopicsRequestTopic()
		t.Topic = kmsg.StringPtr(name)
		req.TopicNames = append(req.TopicNames, name)
		req.Topics = append(req.Topics, t)
	}
	return req
}

func deleteTopicIDs(ids ...[16]byte) *kmsg.DeleteTopicsRequest {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = adminTimeoutMs
	for _, id := range ids {
		t := kmsg.NewDeleteTopicsRequestTopic()
		t.TopicID = id
		req.Topics = append(req.Topics, t)
	}
	return req
}

func createPartitions(topics ...kmsg.CreatePartitionsRequestTopic) *kmsg.CreatePartitionsRequest {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.Topics = topics
	req.TimeoutMillis = adminTimeoutMs
	return req
}

// newPartitions returns a CreatePartitions entry with the new partition count and optional replica
// assignments.
func newPartitions(name string, count int32, replicas ...[]int32) kmsg.CreatePartitionsRequestTopic {
	t := kmsg.NewCreatePartitionsRequestTopic()
	t.Topic, t.Count = name, count
	for _, r := range replicas {
		a := kmsg.NewCreatePartitionsRequestTopicAssignment()
		a.Replicas = r
		t.Assignment = append(t.Assignment, a)
	}
	return t
}

func describeConfigs(
	synonyms, documentation bool, resources ...kmsg.DescribeConfigsRequestResource,
) *kmsg.DescribeConfigsRequest {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = resources
	req.IncludeSynonyms = synonyms
	req.IncludeDocumentation = documentation
	return req
}

// configResource returns a DescribeConfigs entry for the given keys, or for all configs if keys is
// empty.
func configResource(kind kmsg.ConfigResourceType, name string, keys ...string) kmsg.DescribeConfigsRequestResource {
	r := kmsg.NewDescribeConfigsRequestResource()
	r.ResourceType = kind
	r.ResourceName = name
	r.ConfigNames = keys
	return r
}

func topicResource(name string, keys ...string) kmsg.DescribeConfigsRequestResource {
	return configResource(kmsg.ConfigResourceTypeTopic, name, keys...)
}

// alterConfigs returns an AlterConfigs request. configs alternates keys and values.
func alterConfigs(kind kmsg.ConfigResourceType, name string, configs ...string) *kmsg.AlterConfigsRequest {
	req := kmsg.NewPtrAlterConfigsRequest()
	r := kmsg.NewAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = kind, name
	for i := 0; i < len(configs); i += 2 {
		c := kmsg.NewAlterConfigsRequestResourceConfig()
		c.Name = configs[i]
		c.Value = kmsg.StringPtr(configs[i+1])
		r.Configs = append(r.Configs, c)
	}
	req.Resources = append(req.Resources, r)
	return req
}

const (
	opSet      = kmsg.IncrementalAlterConfigOpSet
	opDelete   = kmsg.IncrementalAlterConfigOpDelete
	opAppend   = kmsg.IncrementalAlterConfigOpAppend
	opSubtract = kmsg.IncrementalAlterConfigOpSubtract
)

// configOp returns one IncrementalAlterConfigs operation. A nil value encodes as null.
func configOp(
	kind kmsg.IncrementalAlterConfigOp, name string, value any,
) kmsg.IncrementalAlterConfigsRequestResourceConfig {
	c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	c.Op, c.Name = kind, name
	if text, ok := value.(string); ok {
		c.Value = &text
	}
	return c
}

func incrementalAlterConfigs(
	kind kmsg.ConfigResourceType, name string, ops ...kmsg.IncrementalAlterConfigsRequestResourceConfig,
) *kmsg.IncrementalAlterConfigsRequest {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType = kind
	r.ResourceName = name
	r.Configs = ops
	req.Resources = append(req.Resources, r)
	return req
}

func listOffsetsPartition(partition int32, timestamp int64) kmsg.ListOffsetsRequestTopicPartition {
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition = partition
	p.Timestamp = timestamp
	p.CurrentLeaderEpoch = -1
	return p
}

// listOffsets returns a ListOffsets request for partition 0.
func listOffsets(topic string, timestamp int64) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	t := kmsg.NewListOffsetsRequestTopic()
	t.Topic = topic
	t.Partitions = append(t.Partitions, listOffsetsPartition(0, timestamp))
	req.Topics = append(req.Topics, t)
	return req
}

// fetch returns a sessionless Fetch request for partition 0 with no wait time.
func (s *script) fetch(version int16, topic string, offset int64) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID = -1
	req.MaxWaitMillis = 0
	req.MinBytes = 1
	req.MaxBytes = 1 << 20
	req.SessionEpoch = -1
	if version >= 15 {
		req.ReplicaState.ID = -1
	}
	req.Topics = append(req.Topics, s.fetchTopic(version, topic, fetchPartition(0, offset)))
	return req
}

func (s *script) fetchTopic(
	version int16, topic string, partitions ...kmsg.FetchRequestTopicPartition,
) kmsg.FetchRequestTopic {
	t := kmsg.NewFetchRequestTopic()
	if t.Topic, t.Partitions = topic, partitions; version >= 13 {
		t.TopicID = s.topicID(topic)
	}
	return t
}

func fetchPartition(partition int32, offset int64) kmsg.FetchRequestTopicPartition {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = partition
	p.FetchOffset = offset
	p.PartitionMaxBytes = 1 << 20
	p.CurrentLeaderEpoch = -1
	p.LastFetchedEpoch = -1
	p.LogStartOffset = -1
	return p
}

// offsetForLeaderEpoch returns a request for the end offset of epoch in partition 0. current is the
// leader epoch known to the client.
func offsetForLeaderEpoch(topic string, current, epoch int32) *kmsg.OffsetForLeaderEpochRequest {
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID = -1
	t := kmsg.NewOffsetForLeaderEpochRequestTopic()
	t.Topic = topic
	p := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	p.CurrentLeaderEpoch = current
	p.LeaderEpoch = epoch
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}

// deleteRecords returns a request to delete the records of partition 0 before offset.
func deleteRecords(topic string, offset int64) *kmsg.DeleteRecordsRequest {
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.TimeoutMillis = adminTimeoutMs
	t := kmsg.NewDeleteRecordsRequestTopic()
	t.Topic = topic
	p := kmsg.NewDeleteRecordsRequestTopicPartition()
	p.Offset = offset
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}
