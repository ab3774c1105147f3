package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/metadata"
	"minikafka/protocol"
)

// Kafka's limits of one request, and of a name.
const (
	maxPartitionsPerRequest = 10_000
	maxNameLength           = 249
)

type refusal = protocol.Refusal

// createTopics decides each topic of a request, in Kafka's order of checks. The records of all of them
// are one batch.
func (m *Machine) createTopics(v View, req *kmsg.CreateTopicsRequest) ([]metadata.Record, *kmsg.CreateTopicsResponse) {
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	resp.Topics = []kmsg.CreateTopicsResponseTopic{}
	whole, configs := tooManyPartitions(v, req.Topics), &createdConfigs{values: v.Config}
	var records []metadata.Record
	for i := range req.Topics {
		answer := kmsg.NewCreateTopicsResponseTopic()
		answer.Topic, answer.Configs = req.Topics[i].Topic, []kmsg.CreateTopicsResponseTopicConfig{}
		refused := whole
		if refused == nil {
			var made []metadata.Record
			if made, refused = m.createTopic(v, &req.Topics[i], &answer, configs); refused == nil {
				records = append(records, made...)
			}
		}
		if refused != nil {
			answer.ErrorCode, answer.ErrorMessage = refused.Code.Code, refused.Message()
		}
		resp.Topics = append(resp.Topics, answer)
	}
	if req.ValidateOnly {
		records = nil
	}
	return records, resp
}

func tooManyPartitions(v View, topics []kmsg.CreateTopicsRequestTopic) *refusal {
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
		return protocol.Refuse(kerr.PolicyViolation, "Excessively large number of partitions per request.")
	}
	return nil
}

func (m *Machine) createTopic(
	v View, t *kmsg.CreateTopicsRequestTopic, answer *kmsg.CreateTopicsResponseTopic, described *createdConfigs,
) ([]metadata.Record, *refusal) {
	if r := checkNewName(v.Image, t.Topic); r != nil {
		return nil, r
	}
	configs, configRecords, r := newTopicConfigs(v, t)
	if r != nil {
		return nil, r
	}
	assignments, r := m.assign(v, t)
	if r != nil {
		return nil, r
	}
	if r := v.mayChange(len(assignments)); r != nil {
		return nil, r
	}
	id := m.newID()
	records := append([]metadata.Record{&metadata.TopicRecord{Name: t.Topic, TopicID: id}}, configRecords...)
	for p, replicas := range assignments {
		records = append(records, newPartition(v.Image, id, int32(p), replicas))
	}
	answer.TopicID = id
	answer.NumPartitions, answer.ReplicationFactor = int32(len(assignments)), int16(len(assignments[0]))
	answer.Configs = described.of(configs)
	return records, nil
}

// createdConfigs are the configurations of new topics, as answers show them. Those of topics that set none are made once.
type createdConfigs struct {
	values *config.Values
	plain  []kmsg.CreateTopicsResponseTopicConfig
}

func (c *createdConfigs) of(configs map[string]string) []kmsg.CreateTopicsResponseTopicConfig {
	if len(configs) == 0 && c.plain != nil {
		return c.plain
	}
	entries := c.values.CreatedTopic(configs)
	rows := make([]kmsg.CreateTopicsResponseTopicConfig, len(entries))
	for i, e := range entries {
		rows[i].Name, rows[i].Value, rows[i].ReadOnly, rows[i].Source, rows[i].IsSensitive = e.Name, e.Value, e.ReadOnly, int8(e.Source), e.Sensitive
	}
	if len(configs) == 0 {
		c.plain = rows
	}
	return rows
}

// checkNewName: a name that exists beats everything else that may be wrong with it.
func checkNewName(image *metadata.Image, name string) *refusal {
	if image.TopicByName(name) != nil {
		return protocol.Refuse(kerr.TopicAlreadyExists, "Topic '%s' already exists.", name)
	}
	if reason := invalidName(name); reason != "" {
		return protocol.Refuse(kerr.InvalidTopicException, "Topic name is invalid: %s", reason)
	}
	if other, found := image.Collision(name); found {
		return protocol.Refuse(kerr.InvalidTopicException, "Topic '%s' collides with existing topic: %s", name, other)
	}
	return nil
}

// invalidName is Kafka's reason why a topic cannot have this name; empty for a good one.
func invalidName(name string) string {
	bad := func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("._-", r)
	}
	switch {
	case name == "":
		return "the empty string is not allowed"
	case name == "." || name == "..":
		return "'" + name + "' is not allowed"
	case len(name) > maxNameLength:
		return fmt.Sprintf("the length of '%s' is longer than the max allowed length %d", name, maxNameLength)
	case strings.ContainsFunc(name, bad):
		return "'" + name + "' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
	}
	return ""
}

// newTopicConfigs checks the configs of a new topic and makes their records.
func newTopicConfigs(v View, t *kmsg.CreateTopicsRequestTopic) (configs map[string]string, records []metadata.Record, r *refusal) {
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
		return nil, nil, protocol.Refuse(kerr.InvalidConfig, "Null value not supported for topic configs: %s", strings.Join(null, ","))
	}
	return configs, configChanges(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Topic}, nil, configs), checkTopicConfigs(v, configs)
}

// assign is the replicas of each new partition: those that were asked for, or placed.
func (m *Machine) assign(v View, t *kmsg.CreateTopicsRequestTopic) ([][]int32, *refusal) {
	switch {
	case len(t.ReplicaAssignment) > 0 && t.ReplicationFactor != -1:
		return nil, protocol.Refuse(kerr.InvalidRequest, "A manual partition assignment was specified, but replication factor was not set to -1.")
	case len(t.ReplicaAssignment) > 0 && t.NumPartitions != -1:
		return nil, protocol.Refuse(kerr.InvalidRequest, "A manual partition assignment was specified, but numPartitions was not set to -1.")
	case len(t.ReplicaAssignment) > 0:
		return manualAssignment(v.Image, t.ReplicaAssignment)
	case t.ReplicationFactor < -1 || t.ReplicationFactor == 0:
		return nil, protocol.Refuse(kerr.InvalidReplicationFactor, "Replication factor must be larger than 0, or -1 to use the default value.")
	case t.NumPartitions < -1 || t.NumPartitions == 0:
		return nil, protocol.Refuse(kerr.InvalidPartitions, "Number of partitions was set to an invalid non-positive value.")
	}
	partitions, replicas := t.NumPartitions, t.ReplicationFactor
	if partitions == -1 {
		partitions = config.Get(v.Config, config.NumPartitions)
	}
	if replicas == -1 {
		replicas = int16(config.Get(v.Config, config.DefaultReplicationFactor))
	}
	return m.placed(v.Image, int(partitions), int(replicas))
}

// placed places new partitions, and says why it cannot.
func (m *Machine) placed(image *metadata.Image, partitions, replicas int) ([][]int32, *refusal) {
	assignments, problem := place(image, m.rand, partitions, replicas)
	if problem == "" && slices.ContainsFunc(assignments, func(replicas []int32) bool { return len(activeOf(image, replicas)) == 0 }) {
		problem = "All brokers are currently fenced or in controlled shutdown."
	}
	if problem != "" {
		return nil, protocol.Refuse(kerr.InvalidReplicationFactor, "Unable to replicate the partition %d time(s): %s", replicas, problem)
	}
	return assignments, nil
}

func manualAssignment(image *metadata.Image, wanted []kmsg.CreateTopicsRequestTopicReplicaAssignment) ([][]int32, *refusal) {
	byPartition := map[int32][]int32{}
	factor := -1
	for _, a := range wanted {
		if _, twice := byPartition[a.Partition]; twice {
			return nil, protocol.Refuse(kerr.InvalidReplicaAssignment, "Found multiple manual partition assignments for partition %d", a.Partition)
		}
		if r := checkAssignment(image, a.Partition, a.Replicas, factor); r != nil {
			return nil, r
		}
		factor = len(a.Replicas)
		byPartition[a.Partition] = a.Replicas
	}
	out := make([][]int32, len(byPartition))
	for i := range out {
		replicas, ok := byPartition[int32(i)]
		if !ok {
			return nil, protocol.Refuse(kerr.InvalidReplicaAssignment, "partitions should be a consecutive 0-based integer sequence")
		}
		out[i] = replicas
	}
	return out, nil
}

// checkAssignment checks the replicas that were asked for one partition; factor -1: any number.
func checkAssignment(image *metadata.Image, partition int32, replicas []int32, factor int) *refusal {
	if r := checkReplicas(image, replicas, factor); r != nil {
		return r
	}
	if len(activeOf(image, replicas)) == 0 {
		return protocol.Refuse(kerr.InvalidReplicaAssignment, "All brokers specified in the manual partition assignment for partition %d "+
			"are fenced or in controlled shutdown.", partition)
	}
	return nil
}

// checkReplicas wants brokers that are registered, each once; factor -1: any number of them.
func checkReplicas(image *metadata.Image, replicas []int32, factor int) *refusal {
	if len(replicas) == 0 {
		return protocol.Refuse(kerr.InvalidReplicaAssignment, "The manual partition assignment includes an empty replica list.")
	}
	sorted := slices.Sorted(slices.Values(replicas))
	for i, id := range sorted {
		if image.Broker(id) == nil {
			return protocol.Refuse(kerr.InvalidReplicaAssignment, "The manual partition assignment includes broker %d, but no such broker is registered.", id)
		}
		if i > 0 && sorted[i-1] == id {
			return protocol.Refuse(kerr.InvalidReplicaAssignment, "The manual partition assignment includes the broker %d more than once.", id)
		}
	}
	if factor >= 0 && len(replicas) != factor {
		return protocol.Refuse(kerr.InvalidReplicaAssignment, "The manual partition assignment includes a partition with %d replica(s), "+
			"but this is not consistent with previous partitions, which have %d replica(s).", len(replicas), factor)
	}
	return nil
}

func activeOf(image *metadata.Image, replicas []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(replicas), func(id int32) bool { return !isActive(image, id) })
}

// newPartition is led by the first active replica; the active ones are its ISR.
func newPartition(image *metadata.Image, topic metadata.UUID, id int32, replicas []int32) *metadata.PartitionRecord {
	isr := activeOf(image, replicas)
	dirs := make([]metadata.UUID, len(replicas))
	for i, r := range replicas {
		dirs[i] = firstDirectory(image, r)
	}
	return &metadata.PartitionRecord{
		PartitionID: id, TopicID: topic, Replicas: replicas, ISR: isr, RemovingReplicas: []int32{}, AddingReplicas: []int32{},
		Leader: isr[0], Directories: dirs,
	}
}

// firstDirectory is where a broker's new replica lies: in its directory if it has one, else it chooses.
func firstDirectory(image *metadata.Image, id int32) metadata.UUID {
	if b := image.Broker(id); b != nil && len(b.Directories) == 1 {
		return b.Directories[0]
	}
	return metadata.UnassignedDirectory
}
