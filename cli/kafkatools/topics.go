package kafkatools

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Topics is kafka-topics.
func Topics() *cobra.Command {
	return command("topics", "This tool helps to create, delete, describe, or change a topic.", func(f *pflag.FlagSet) {
		connection(f)
		f.Bool("list", false, "list topics")
		f.Bool("create", false, "create a topic")
		f.Bool("delete", false, "delete topics")
		f.Bool("alter", false, "add partitions")
		f.Bool("describe", false, "show topics")
		f.String("topic", "", "the topic; a regular expression, but for --create")
		f.String("topic-id", "", "the id of the topic to describe")
		f.StringArray("config", nil, "name=value of the new topic")
		f.String("delete-config", "", "has no effect; see kafka-configs")
		f.Int("partitions", -1, "how many partitions the topic gets")
		f.Int("replication-factor", -1, "replicas of each partition")
		f.String("replica-assignment", "", "brokers of each partition: 1:2,2:3 are two partitions of two replicas")
		f.Bool("under-replicated-partitions", false, "describe only partitions without some of their replicas")
		f.Bool("unavailable-partitions", false, "describe only partitions without a leader")
		f.Bool("under-min-isr-partitions", false, "describe only partitions with fewer replicas in sync than min.insync.replicas")
		f.Bool("at-min-isr-partitions", false, "describe only partitions with just min.insync.replicas in sync")
		f.Bool("topics-with-overrides", false, "describe only topics with configurations of their own")
		f.Bool("if-exists", false, "no error when the topic does not exist")
		f.Bool("if-not-exists", false, "no error when the topic exists")
		f.Bool("exclude-internal", false, "leave internal topics out")
		f.Int("partition-size-limit-per-response", 2000, "partitions that one answer may have")
	}, runTopics)
}

func runTopics(l *line) error {
	if err := checkTopics(l); err != nil {
		return err
	}
	a, err := l.admin()
	if err != nil {
		return err
	}
	defer a.close()
	switch {
	case l.has("create"):
		err = createTopic(l, a)
	case l.has("alter"):
		err = addPartitions(l, a)
	case l.has("list"):
		err = listTopics(l, a)
	case l.has("describe"):
		err = describeTopics(l, a)
	default:
		err = deleteTopics(l, a)
	}
	if err != nil {
		l.printf("Error while executing topic command : %v\n", err)
		return errSaid
	}
	return nil
}

func checkTopics(l *line) error {
	actions := []string{"list", "describe", "create", "alter", "delete"}
	if l.count(actions...) != 1 {
		return l.usage("Command must include exactly one action: --list, --describe, --create, --alter or --delete")
	}
	if l.has("delete-config") {
		l.complain("delete-config option is no longer supported and deprecated since version 4.0. The config will be fully removed in future releases.\n")
	}
	if !l.has("bootstrap-server") {
		return l.usage("--bootstrap-server must be specified")
	}
	if l.has("describe") && l.has("if-exists") && l.count("topic", "topic-id") == 0 {
		return l.usage("--topic or --topic-id is required to describe a topic")
	}
	if l.count("list", "describe") == 0 {
		if err := l.need("topic"); err != nil {
			return err
		}
	}
	if l.has("alter") {
		if l.has("config") {
			return l.usage(`Option combination "[[config], [bootstrap-server]]" can't be used with option "[alter]" (To alter topic configurations, the kafka-configs tool can be used.)`)
		}
		if err := l.need("partitions"); err != nil {
			return err
		}
	}
	for _, option := range []struct{ name, actions, others string }{
		{"config", "create", ""},
		{"partitions", "create alter", ""},
		{"replication-factor", "create", ""},
		{"replica-assignment", "create alter", ""},
		{"under-replicated-partitions", "describe", "topics-with-overrides"},
		{"under-min-isr-partitions", "describe", "topics-with-overrides"},
		{"at-min-isr-partitions", "describe", "topics-with-overrides"},
		{"unavailable-partitions", "describe", "topics-with-overrides"},
		{"if-exists", "alter delete describe", ""},
		{"if-not-exists", "create", ""},
		{"exclude-internal", "list describe", ""},
	} {
		allowed := strings.Fields(option.actions)
		forbidden := slices.DeleteFunc(slices.Clone(actions), func(a string) bool { return slices.Contains(allowed, a) })
		if err := l.forbid(option.name, append(forbidden, strings.Fields(option.others)...)...); err != nil {
			return err
		}
	}
	if l.has("create") {
		return l.forbid("replica-assignment", "partitions", "replication-factor")
	}
	return nil
}

func createTopic(l *line, a *admin) error {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = l.value("topic"), int32(l.number("partitions")), int16(l.number("replication-factor"))
	if n := l.number("replication-factor"); l.has("replication-factor") && (n < 1 || n > 32767) {
		return errors.New("The replication factor must be between 1 and 32767 inclusive")
	}
	if l.has("partitions") && l.number("partitions") < 1 {
		return errors.New("The partitions must be greater than 0")
	}
	for _, pair := range l.values("config") {
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return errors.New(`requirement failed: Invalid topic config: all configs to be added must be in the format "key=val".`)
		}
		c := kmsg.NewCreateTopicsRequestTopicConfig()
		c.Name, c.Value = strings.TrimSpace(name), kmsg.StringPtr(strings.TrimSpace(value))
		topic.Configs = append(topic.Configs, c)
	}
	assignment, err := replicaAssignment(l.value("replica-assignment"))
	if err != nil {
		return err
	}
	for i, replicas := range assignment {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: replicas})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics, req.TimeoutMillis = append(req.Topics, topic), 30000
	resp, err := ask[*kmsg.CreateTopicsResponse](a, req)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		if strings.ContainsAny(t.Topic, "._") && t.ErrorCode != kerr.InvalidConfig.Code {
			l.printf("WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. " +
				"To avoid issues it is best to use either, but not both.\n")
		}
		if t.ErrorCode == kerr.TopicAlreadyExists.Code && l.has("if-not-exists") {
			return nil
		}
		if err := refusal(t.ErrorCode, t.ErrorMessage); err != nil {
			return err
		}
		l.printf("Created topic %s.\n", t.Topic)
	}
	return nil
}

// replicaAssignment reads 1:2,2:3: the brokers of each partition.
func replicaAssignment(text string) ([][]int32, error) {
	if text == "" {
		return nil, nil
	}
	var all [][]int32
	for i, partition := range strings.Split(text, ",") {
		var brokers []int32
		for broker := range strings.SplitSeq(partition, ":") {
			id, err := strconv.ParseInt(strings.TrimSpace(broker), 10, 32)
			if err != nil {
				return nil, fmt.Errorf("For input string: \"%s\"", broker)
			}
			if slices.Contains(brokers, int32(id)) {
				return nil, fmt.Errorf("Partition replica lists may not contain duplicate entries: %d", id)
			}
			brokers = append(brokers, int32(id))
		}
		all = append(all, brokers)
		if len(brokers) != len(all[0]) {
			return nil, fmt.Errorf("Partition %d has different replication factor: [%s]", i, ids(brokers, ", "))
		}
	}
	return all, nil
}

// ids joins broker ids.
func ids(list []int32, separator string) string {
	words := make([]string, len(list))
	for i, id := range list {
		words[i] = strconv.Itoa(int(id))
	}
	return strings.Join(words, separator)
}

// topicPattern is Kafka's filter for topics: a regular expression of the whole name, in which a comma is an "or".
func topicPattern(text string) (*regexp.Regexp, error) {
	text = strings.Trim(strings.NewReplacer(",", "|", " ", "").Replace(strings.TrimSpace(text)), `"'`)
	pattern, err := regexp.Compile(`^(?:` + text + `)$`)
	if err != nil {
		return nil, fmt.Errorf("%s is an invalid regex.", text)
	}
	return pattern, nil
}

// topics are all topics, sorted by name.
func (a *admin) topics() ([]kmsg.MetadataResponseTopic, error) {
	resp, err := ask[*kmsg.MetadataResponse](a, kmsg.NewPtrMetadataRequest())
	if err != nil {
		return nil, err
	}
	slices.SortFunc(resp.Topics, func(a, b kmsg.MetadataResponseTopic) int { return cmp.Compare(*a.Topic, *b.Topic) })
	return resp.Topics, nil
}

// chosenTopics are those that --topic and --exclude-internal leave. None is an error when --topic is there, unless --if-exists is.
func chosenTopics(l *line, a *admin, mayBeNone bool) ([]kmsg.MetadataResponseTopic, error) {
	all, err := a.topics()
	if err != nil {
		return nil, err
	}
	pattern, err := topicPattern(cmp.Or(l.value("topic"), ".*"))
	if err != nil {
		return nil, err
	}
	chosen := slices.DeleteFunc(all, func(t kmsg.MetadataResponseTopic) bool {
		return !pattern.MatchString(*t.Topic) || t.IsInternal && l.has("exclude-internal")
	})
	if len(chosen) == 0 && l.value("topic") != "" && !mayBeNone {
		return nil, fmt.Errorf("Topic '%s' does not exist as expected", l.value("topic"))
	}
	return chosen, nil
}

func listTopics(l *line, a *admin) error {
	topics, err := chosenTopics(l, a, true)
	if err != nil {
		return err
	}
	names := make([]string, len(topics))
	for i, t := range topics {
		names[i] = *t.Topic
	}
	l.printf("%s\n", strings.Join(names, "\n"))
	return nil
}

func addPartitions(l *line, a *admin) error {
	assignment, err := replicaAssignment(l.value("replica-assignment"))
	if err != nil {
		return err
	}
	topics, err := chosenTopics(l, a, l.has("if-exists"))
	if err != nil || len(topics) == 0 {
		return err
	}
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.TimeoutMillis = 30000
	for _, t := range topics {
		topic := kmsg.NewCreatePartitionsRequestTopic()
		topic.Topic, topic.Count = *t.Topic, int32(l.number("partitions"))
		for _, replicas := range assignment[min(len(t.Partitions), len(assignment)):] {
			topic.Assignment = append(topic.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: replicas})
		}
		req.Topics = append(req.Topics, topic)
	}
	resp, err := ask[*kmsg.CreatePartitionsResponse](a, req)
	if err != nil {
		return err
	}
	return firstRefusal(resp.Topics, func(t kmsg.CreatePartitionsResponseTopic) (int16, *string) { return t.ErrorCode, t.ErrorMessage })
}

func deleteTopics(l *line, a *admin) error {
	topics, err := chosenTopics(l, a, l.has("if-exists"))
	if err != nil || len(topics) == 0 {
		return err
	}
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = 30000
	for _, t := range topics {
		topic := kmsg.NewDeleteTopicsRequestTopic()
		topic.Topic = t.Topic
		req.Topics, req.TopicNames = append(req.Topics, topic), append(req.TopicNames, *t.Topic)
	}
	resp, err := ask[*kmsg.DeleteTopicsResponse](a, req)
	if err != nil {
		return err
	}
	return firstRefusal(resp.Topics, func(t kmsg.DeleteTopicsResponseTopic) (int16, *string) { return t.ErrorCode, t.ErrorMessage })
}

// uuid is an id as Kafka prints it.
func uuid(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }
