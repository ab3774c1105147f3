package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// Kafka's limits on the partitions created per request and on the length of a topic name.
const (
	maxPartitionsPerRequest = 10_000
	maxTopicNameLength      = 249
)

type apiError = protocol.APIError

// createTopics handles CreateTopics, validating each topic in the same order as Kafka. The records
// of all topics form one batch.
func (m *Machine) createTopics(v View, req *kmsg.CreateTopicsRequest) ([]metadata.Record, *kmsg.CreateTopicsResponse) {
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	resp.Topics = []kmsg.CreateTopicsResponseTopic{}
	requestErr := checkPartitionLimit(v, req.Topics)
	configs := &topicConfigDescriber{values: v.Config}
	var records []metadata.Record
	for i := range req.Topics {
		result := kmsg.NewCreateTopicsResponseTopic()
		result.Topic = req.Topics[i].Topic
		result.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
		apiErr := requestErr
		if apiErr == nil {
			var newRecords []metadata.Record
			newRecords, apiErr = m.createTopic(v, &req.Topics[i], &result, configs)
			if apiErr == nil {
				records = append(records, newRecords...)
			}
		}
		if apiErr != nil {
			result.ErrorCode = apiErr.Code.Code
			result.ErrorMessage = apiErr.Message()
		}
		resp.Topics = append(resp.Topics, result)
	}

	if req.ValidateOnly {
		records = nil
	}
	return records, resp
}

func checkPartitionLimit(v View, topics []kmsg.CreateTopicsRequestTopic) *apiError {
	total := int64(0)
	for i := range topics {
		switch t := &topics[i]; {
		case len(t.ReplicaAssignment) > 0:
			total += int64(len(t.ReplicaAssignment))
		case t.NumPartitions == -1:
			total += int64(config.Get(v.Config, config.NumPartitions))
		case t.NumPartitions > 0:
			total += int64(t.NumPartitions)
		}
	}
	if total > maxPartitionsPerRequest {
		return protocol.NewAPIError(kerr.PolicyViolation, "Excessively large number of partitions per request.")
	}
	return nil
}

// createTopic validates one topic, places its replicas, and charges the memory limit and the
// mutation quota. On success it fills in result and returns the topic's, configs' and partitions'
// records.
func (m *Machine) createTopic(
	v View, t *kmsg.CreateTopicsRequestTopic, result *kmsg.CreateTopicsResponseTopic, describer *topicConfigDescriber,
) ([]metadata.Record, *apiError) {
	if r := validateNewTopicName(v.Image, t.Topic); r != nil {
		return nil, r
	}
	configs, configRecords, r := newTopicConfigs(v, t)
	if r != nil {
		return nil, r
	}
	if r := validateNewMirrorState(v.Image, t.Topic, configs); r != nil {
		return nil, r
	}
	if r := v.reserveConfigs(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Topic}, configs); r != nil {
		return nil, r
	}

	assignments, r := m.assignReplicas(v, t)
	if r != nil {
		return nil, r
	}
	if r := validateRestoredPartitions(t.Topic, configs, len(assignments)); r != nil {
		return nil, r
	}
	if r := v.reservePartitions(t.Topic, 0 /* existing */, assignments); r != nil {
		return nil, r
	}
	if r := v.chargeMutationQuota(len(assignments)); r != nil {
		return nil, r
	}

	id := m.newID()
	records := append([]metadata.Record{&metadata.TopicRecord{Name: t.Topic, TopicID: id}}, configRecords...)
	leaderEpoch := initialLeaderEpoch(configs) // 0 unless the topic is restored from a backup.
	for p, replicas := range assignments {
		record := newPartitionRecord(v.Image, id, int32(p), replicas)
		record.LeaderEpoch = leaderEpoch
		records = append(records, record)
	}

	result.TopicID = id
	result.NumPartitions = int32(len(assignments))
	result.ReplicationFactor = int16(len(assignments[0]))
	result.Configs = describer.describe(configs)
	return records, nil
}

// topicConfigDescriber builds the config entries of a CreateTopics response. It caches the entries
// for topics without config overrides.
type topicConfigDescriber struct {
	values   *config.Values
	defaults []kmsg.CreateTopicsResponseTopicConfig
}

func (c *topicConfigDescriber) describe(configs map[string]string) []kmsg.CreateTopicsResponseTopicConfig {
	if len(configs) == 0 && c.defaults != nil {
		return c.defaults
	}
	entries := c.values.DescribeCreatedTopic(configs)
	out := make([]kmsg.CreateTopicsResponseTopicConfig, len(entries))
	for i, e := range entries {
		out[i].Name = e.Name
		out[i].Value = e.Value
		out[i].ReadOnly = e.ReadOnly
		out[i].Source = int8(e.Source)
		out[i].IsSensitive = e.Sensitive
	}
	if len(configs) == 0 {
		c.defaults = out
	}
	return out
}

// validateNewTopicName checks that a topic name is unused and legal. TOPIC_ALREADY_EXISTS takes
// precedence over other errors.
func validateNewTopicName(image *metadata.Image, name string) *apiError {
	if image.TopicByName(name) != nil {
		return protocol.NewAPIError(kerr.TopicAlreadyExists, "Topic '%s' already exists.", name)
	}
	if reason := invalidTopicNameReason(name); reason != "" {
		return protocol.NewAPIError(kerr.InvalidTopicException, "Topic name is invalid: %s", reason)
	}
	if other, found := image.CollidingTopic(name); found {
		return protocol.NewAPIError(
			kerr.InvalidTopicException, "Topic '%s' collides with existing topic: %s", name, other,
		)
	}
	return nil
}

// invalidTopicNameReason returns Kafka's message for an illegal topic name, or "" if the name is
// legal.
func invalidTopicNameReason(name string) string {
	invalid := func(r rune) bool {
		isLower := 'a' <= r && r <= 'z'
		isUpper := 'A' <= r && r <= 'Z'
		isDigit := '0' <= r && r <= '9'
		isAlphanumeric := isLower || isUpper || isDigit
		return !isAlphanumeric && !strings.ContainsRune("._-", r)
	}
	switch {
	case name == "":
		return "the empty string is not allowed"
	case name == "." || name == "..":
		return "'" + name + "' is not allowed"
	case len(name) > maxTopicNameLength:
		return fmt.Sprintf("the length of '%s' is longer than the max allowed length %d", name, maxTopicNameLength)
	case strings.ContainsFunc(name, invalid):
		return "'" + name + "' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
	}
	return ""
}

// newTopicConfigs validates the configs of a new topic and returns them with their ConfigRecords.
func newTopicConfigs(
	v View, t *kmsg.CreateTopicsRequestTopic,
) (configs map[string]string, records []metadata.Record, r *apiError) {
	configs = make(map[string]string, len(t.Configs))
	var null []string
	for _, c := range t.Configs {
		if c.Value == nil {
			null = append(null, c.Name)
			continue
		}
		configs[c.Name] = *c.Value
	}
	if len(null) > 0 {
		return nil, nil, protocol.NewAPIError(
			kerr.InvalidConfig, "Null value not supported for topic configs: %s", strings.Join(null, ","),
		)
	}
	records = diffConfigs(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Topic}, nil, configs)
	if err := validateTopicConfigs(v, configs); err != nil {
		return nil, nil, err
	}
	return configs, records, checkSchemaValidation(v, t.Topic, nil, configs)
}

// assignReplicas returns the replicas of each partition of a new topic, from the request's manual
// assignment or by automatic placement.
func (m *Machine) assignReplicas(v View, t *kmsg.CreateTopicsRequestTopic) ([][]int32, *apiError) {
	switch {
	case len(t.ReplicaAssignment) > 0 && t.ReplicationFactor != -1:
		return nil, protocol.NewAPIError(
			kerr.InvalidRequest,
			"A manual partition assignment was specified, but replication factor was not set to -1.",
		)
	case len(t.ReplicaAssignment) > 0 && t.NumPartitions != -1:
		return nil, protocol.NewAPIError(
			kerr.InvalidRequest, "A manual partition assignment was specified, but numPartitions was not set to -1.",
		)
	case len(t.ReplicaAssignment) > 0:
		return parseManualAssignment(v.Image, t.ReplicaAssignment)
	case t.ReplicationFactor < -1 || t.ReplicationFactor == 0:
		return nil, protocol.NewAPIError(
			kerr.InvalidReplicationFactor, "Replication factor must be larger than 0, or -1 to use the default value.",
		)
	case t.NumPartitions < -1 || t.NumPartitions == 0:
		return nil, protocol.NewAPIError(
			kerr.InvalidPartitions, "Number of partitions was set to an invalid non-positive value.",
		)
	}

	partitions := t.NumPartitions
	replicas := t.ReplicationFactor
	if partitions == -1 {
		partitions = config.Get(v.Config, config.NumPartitions)
	}
	if replicas == -1 {
		replicas = int16(config.Get(v.Config, config.DefaultReplicationFactor))
	}
	return m.placePartitions(v.Image, int(partitions), int(replicas))
}

// placePartitions places the replicas of new partitions. It fails with INVALID_REPLICATION_FACTOR
// if there are too few usable brokers.
func (m *Machine) placePartitions(image *metadata.Image, partitions, replicas int) ([][]int32, *apiError) {
	assignments, problem := placeReplicas(image, m.rng, partitions, replicas)
	lacksLeader := func(assignment []int32) bool { return len(activeReplicas(image, assignment)) == 0 }
	if problem == "" && slices.ContainsFunc(assignments, lacksLeader) {
		problem = "All brokers are currently fenced or in controlled shutdown."
	}
	if problem != "" {
		return nil, protocol.NewAPIError(
			kerr.InvalidReplicationFactor, "Unable to replicate the partition %d time(s): %s", replicas, problem,
		)
	}
	return assignments, nil
}

// parseManualAssignment returns the requested replicas, indexed by partition. The partitions must
// be numbered from 0 without gaps and have the same replication factor.
func parseManualAssignment(
	image *metadata.Image, requested []kmsg.CreateTopicsRequestTopicReplicaAssignment,
) ([][]int32, *apiError) {
	byPartition := map[int32][]int32{}
	factor := -1 // The first entry may have any replication factor.
	for _, a := range requested {
		if _, duplicate := byPartition[a.Partition]; duplicate {
			return nil, protocol.NewAPIError(
				kerr.InvalidReplicaAssignment,
				"Found multiple manual partition assignments for partition %d",
				a.Partition,
			)
		}
		if r := validateManualAssignment(image, a.Partition, a.Replicas, factor); r != nil {
			return nil, r
		}
		factor = len(a.Replicas)
		byPartition[a.Partition] = a.Replicas
	}

	out := make([][]int32, len(byPartition))
	for i := range out {
		replicas, ok := byPartition[int32(i)]
		if !ok {
			return nil, protocol.NewAPIError(
				kerr.InvalidReplicaAssignment, "partitions should be a consecutive 0-based integer sequence",
			)
		}
		out[i] = replicas
	}
	return out, nil
}

// validateManualAssignment validates the replicas requested for a new partition; at least one must
// be active. A factor of -1 allows any replication factor.
func validateManualAssignment(image *metadata.Image, partition int32, replicas []int32, factor int) *apiError {
	if r := validateReplicas(image, replicas, factor); r != nil {
		return r
	}
	if len(activeReplicas(image, replicas)) == 0 {
		return protocol.NewAPIError(kerr.InvalidReplicaAssignment,
			"All brokers specified in the manual partition assignment for partition %d "+
				"are fenced or in controlled shutdown.", partition)
	}
	return nil
}

// validateReplicas checks that replicas lists distinct, registered brokers that are not fully
// cordoned. As in Kafka, this includes brokers that already hold the replica. A factor of -1 allows
// any replication factor.
func validateReplicas(image *metadata.Image, replicas []int32, factor int) *apiError {
	if len(replicas) == 0 {
		return protocol.NewAPIError(
			kerr.InvalidReplicaAssignment, "The manual partition assignment includes an empty replica list.",
		)
	}
	sorted := slices.Sorted(slices.Values(replicas))
	for i, id := range sorted {
		b := image.Broker(id)
		if b == nil {
			return protocol.NewAPIError(
				kerr.InvalidReplicaAssignment,
				"The manual partition assignment includes broker %d, but no such broker is registered.",
				id,
			)
		}
		if isFullyCordoned(b) {
			return protocol.NewAPIError(
				kerr.InvalidReplicaAssignment,
				"The manual partition assignment includes broker %d, but all its log directories are cordoned.",
				id,
			)
		}
		if i > 0 && sorted[i-1] == id {
			return protocol.NewAPIError(
				kerr.InvalidReplicaAssignment,
				"The manual partition assignment includes the broker %d more than once.",
				id,
			)
		}
	}
	if factor >= 0 && len(replicas) != factor {
		return protocol.NewAPIError(kerr.InvalidReplicaAssignment,
			"The manual partition assignment includes a partition with %d replica(s), "+
				"but this is not consistent with previous partitions, which have %d replica(s).", len(replicas), factor)
	}
	return nil
}

func activeReplicas(image *metadata.Image, replicas []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(replicas), func(id int32) bool { return !isBrokerActive(image, id) })
}

// newPartitionRecord returns the record for a new partition. The active replicas form the ISR, and
// the first of them is the leader.
func newPartitionRecord(
	image *metadata.Image, topic metadata.UUID, id int32, replicas []int32,
) *metadata.PartitionRecord {
	isr := activeReplicas(image, replicas)
	dirs := make([]metadata.UUID, len(replicas))
	for i, r := range replicas {
		dirs[i] = defaultLogDir(image, r)
	}
	return &metadata.PartitionRecord{
		PartitionID:      id,
		TopicID:          topic,
		Replicas:         replicas,
		ISR:              isr,
		RemovingReplicas: []int32{},
		AddingReplicas:   []int32{},
		Leader:           isr[0],
		Directories:      dirs,
	}
}

// defaultLogDir returns the directory ID for a new replica: the broker's only log directory, or
// UnassignedDirectory to let the broker choose.
func defaultLogDir(image *metadata.Image, id int32) metadata.UUID {
	if b := image.Broker(id); b != nil && len(b.Directories) == 1 {
		return b.Directories[0]
	}
	return metadata.UnassignedDirectory
}
