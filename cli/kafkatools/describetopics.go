package kafkatools

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// described is what kafka-topics --describe needs to know.
type described struct {
	live    []int32                                                                    // brokers
	configs map[string][]kmsg.DescribeConfigsResponseResourceConfig                    // by topic
	moves   map[string]map[int32]kmsg.ListPartitionReassignmentsResponseTopicPartition // by topic and partition
}

func describeTopics(l *line, a *admin) error {
	if l.has("topic") && l.has("topic-id") && l.has("if-exists") {
		l.printf("Only topic id will be used when both --topic and --topic-id are specified and topicId is not Uuid.ZERO_UUID\n")
	}
	names, err := namesToDescribe(l, a)
	if err != nil || len(names) == 0 {
		return err
	}
	topics, err := a.describeTopics(names, int32(l.number("partition-size-limit-per-response")))
	if err != nil {
		return err
	}
	d, err := a.describeMore(names)
	if err != nil {
		return err
	}
	for _, t := range topics {
		d.print(l, t)
	}
	return nil
}

func namesToDescribe(l *line, a *admin) ([]string, error) {
	if !l.has("topic-id") || l.value("topic-id") == uuid([16]byte{}) {
		topics, err := chosenTopics(l, a, l.has("if-exists"))
		names := make([]string, len(topics))
		for i, t := range topics {
			names[i] = *t.Topic
		}
		return names, err
	}
	topics, err := a.topics()
	if err != nil {
		return nil, err
	}
	for _, t := range topics {
		if uuid(t.TopicID) == l.value("topic-id") && (!t.IsInternal || !l.has("exclude-internal")) {
			return []string{*t.Topic}, nil
		}
	}
	if l.has("if-exists") {
		return nil, nil
	}
	return nil, fmt.Errorf("TopicId '%s' does not exist as expected", l.value("topic-id"))
}

// describeTopics asks page by page: an answer has at most limit partitions.
func (a *admin) describeTopics(names []string, limit int32) ([]kmsg.DescribeTopicPartitionsResponseTopic, error) {
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit = limit
	for _, name := range names {
		topic := kmsg.NewDescribeTopicPartitionsRequestTopic()
		topic.Topic = name
		req.Topics = append(req.Topics, topic)
	}
	var all []kmsg.DescribeTopicPartitionsResponseTopic
	for {
		resp, err := ask[*kmsg.DescribeTopicPartitionsResponse](a, req)
		if err != nil {
			return nil, err
		}
		for _, t := range resp.Topics {
			if err := refusal(t.ErrorCode, nil); err != nil {
				return nil, err
			}
			if last := len(all) - 1; last >= 0 && *all[last].Topic == *t.Topic {
				all[last].Partitions = append(all[last].Partitions, t.Partitions...)
			} else {
				all = append(all, t)
			}
		}
		if resp.NextCursor == nil {
			return all, nil
		}
		next := kmsg.NewDescribeTopicPartitionsRequestCursor()
		next.Topic, next.Partition = resp.NextCursor.Topic, resp.NextCursor.Partition
		req.Cursor = &next
		req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.DescribeTopicPartitionsRequestTopic) bool { return t.Topic < next.Topic })
	}
}

func (a *admin) describeMore(names []string) (described, error) {
	d := described{
		configs: map[string][]kmsg.DescribeConfigsResponseResourceConfig{},
		moves:   map[string]map[int32]kmsg.ListPartitionReassignmentsResponseTopicPartition{},
	}
	none := kmsg.NewPtrMetadataRequest()
	none.Topics = []kmsg.MetadataRequestTopic{}
	cluster, err := ask[*kmsg.MetadataResponse](a, none)
	if err != nil {
		return d, err
	}
	for _, b := range cluster.Brokers {
		d.live = append(d.live, b.NodeID)
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range names {
		resource := kmsg.NewDescribeConfigsRequestResource()
		resource.ResourceType, resource.ResourceName = kmsg.ConfigResourceTypeTopic, name
		req.Resources = append(req.Resources, resource)
	}
	configs, err := ask[*kmsg.DescribeConfigsResponse](a, req)
	if err != nil {
		return d, err
	}
	for _, r := range configs.Resources {
		if err := refusal(r.ErrorCode, r.ErrorMessage); err != nil {
			return d, err
		}
		d.configs[r.ResourceName] = r.Configs
	}
	// Whoever may not ask for moves sees the rest, as with Kafka.
	moves, err := ask[*kmsg.ListPartitionReassignmentsResponse](a, kmsg.NewPtrListPartitionReassignmentsRequest())
	if err != nil {
		return d, err
	}
	for _, t := range moves.Topics {
		d.moves[t.Topic] = map[int32]kmsg.ListPartitionReassignmentsResponseTopicPartition{}
		for _, p := range t.Partitions {
			d.moves[t.Topic][p.Partition] = p
		}
	}
	return d, nil
}

// print says all of a topic, or what the options ask for.
func (d described) print(l *line, t kmsg.DescribeTopicPartitionsResponseTopic) {
	slices.SortFunc(t.Partitions, func(a, b kmsg.DescribeTopicPartitionsResponseTopicPartition) int {
		return int(a.Partition - b.Partition)
	})
	minISR := 1
	var own []string
	for _, c := range d.configs[*t.Topic] {
		value := ""
		if c.Value != nil {
			value = *c.Value
		}
		if c.Name == "min.insync.replicas" {
			minISR, _ = strconv.Atoi(value)
		}
		if c.Source != kmsg.ConfigSourceDefaultConfig {
			own = append(own, c.Name+"="+value)
		}
	}
	filtered := l.count("under-replicated-partitions", "unavailable-partitions", "under-min-isr-partitions", "at-min-isr-partitions") > 0
	if !filtered && (!l.has("topics-with-overrides") || len(own) > 0) {
		l.printf("Topic: %s\tTopicId: %s\tPartitionCount: %d\tReplicationFactor: %d\tConfigs: %s\n",
			*t.Topic, uuid(t.TopicID), len(t.Partitions), d.replicas(*t.Topic, t.Partitions[0]), strings.Join(own, ","))
	}
	if l.has("topics-with-overrides") {
		return
	}
	for _, p := range t.Partitions {
		if !filtered ||
			l.has("under-replicated-partitions") && d.replicas(*t.Topic, p) > len(p.ISR) ||
			l.has("unavailable-partitions") && !slices.Contains(d.live, p.LeaderID) ||
			l.has("under-min-isr-partitions") && (p.LeaderID < 0 || len(p.ISR) < minISR) ||
			l.has("at-min-isr-partitions") && len(p.ISR) == minISR {
			d.printPartition(l, *t.Topic, p)
		}
	}
}

// replicas is the replication factor: while a partition moves, without the replicas that it is to get.
func (d described) replicas(topic string, p kmsg.DescribeTopicPartitionsResponseTopicPartition) int {
	return len(p.Replicas) - len(d.moves[topic][p.Partition].AddingReplicas)
}

func (d described) printPartition(l *line, topic string, p kmsg.DescribeTopicPartitionsResponseTopicPartition) {
	leader := strconv.Itoa(int(p.LeaderID))
	if p.LeaderID < 0 {
		leader = "none"
	}
	l.printf("\tTopic: %s\tPartition: %d\tLeader: %s\tReplicas: %s\tIsr: %s", topic, p.Partition, leader, ids(p.Replicas, ","), ids(p.ISR, ","))
	if move, ok := d.moves[topic][p.Partition]; ok {
		l.printf("\tAdding Replicas: %s\tRemoving Replicas: %s", ids(move.AddingReplicas, ","), ids(move.RemovingReplicas, ","))
	}
	l.printf("\tElr: %s\tLastKnownElr: %s\n", ids(p.EligibleLeaderReplicas, ","), ids(p.LastKnownELR, ","))
}
