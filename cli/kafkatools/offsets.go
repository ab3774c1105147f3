package kafkatools

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// GetOffsets is kafka-get-offsets.
func GetOffsets() *cobra.Command {
	return command("get-offsets", "An interactive shell for getting topic-partition offsets.", func(f *pflag.FlagSet) {
		connection(f)
		f.String("topic", "", "a regular expression of topics; all when there is none")
		f.String("partitions", "", "partitions, with commas between")
		f.String("topic-partitions", "", "both in one: topic1:1,topic2:0-3,topic3,topic4:5-,topic5:-3; the end of a range is not in it")
		f.String("time", "latest", "milliseconds since 1970, or latest (-1), earliest (-2), max-timestamp (-3), earliest-local (-4), latest-tiered (-5), earliest-pending-upload (-6)")
		f.Bool("exclude-internal-topics", false, "leave internal topics out")
	}, func(l *line) error {
		if err := l.need("bootstrap-server"); err != nil {
			return err
		}
		if err := l.checkServers(); err != nil {
			return err
		}
		if err := getOffsets(l); err != nil {
			return fmt.Errorf("Error occurred: %w", err)
		}
		return nil
	})
}

// partition is one of a topic.
type partition struct {
	topic string
	id    int32
}

func (p partition) String() string { return fmt.Sprintf("%s-%d", p.topic, p.id) }

func getOffsets(l *line) error {
	if l.has("topic-partitions") && l.count("topic", "partitions") > 0 {
		return errors.New("--topic-partitions cannot be used with --topic or --partitions")
	}
	timestamp, err := offsetTime(l.value("time"))
	if err != nil {
		return err
	}
	chosen, err := partitionFilter(l)
	if err != nil {
		return err
	}
	a, err := l.admin()
	if err != nil {
		return err
	}
	defer a.close()
	topics, err := a.topics()
	if err != nil {
		return err
	}
	var partitions []partition
	for _, t := range topics {
		for _, p := range t.Partitions {
			if at := (partition{*t.Topic, p.Partition}); chosen(at) && (!t.IsInternal || !l.has("exclude-internal-topics")) {
				partitions = append(partitions, at)
			}
		}
	}
	if len(partitions) == 0 {
		return errors.New("Could not match any topic-partitions with the specified filters")
	}
	offsets, failed, err := a.offsets(partitions, timestamp)
	if err != nil {
		return err
	}
	slices.SortFunc(partitions, func(a, b partition) int { return cmp.Compare(a.String(), b.String()) })
	for _, p := range partitions {
		if err := failed[p]; err != nil {
			l.complain("Skip getting offsets for topic-partition %s due to error: %v\n", p, err)
		} else if offset, ok := offsets[p]; ok && offset >= 0 {
			l.printf("%s:%d:%d\n", p.topic, p.id, offset)
		}
	}
	return nil
}

func offsetTime(text string) (int64, error) {
	names := []string{"latest", "earliest", "max-timestamp", "earliest-local", "latest-tiered", "earliest-pending-upload"}
	if i := slices.Index(names, text); i >= 0 {
		return int64(-1 - i), nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("Malformed time argument %s. Please use -1 or latest / -2 or earliest / -3 or max-timestamp / "+
			"-4 or earliest-local / -5 or latest-tiered / -6 or earliest-pending-upload, or a specified long format timestamp", text)
	}
	return n, nil
}

// offsets asks the partitions' leaders for the first offset at or after a time; -1 where there is none.
func (a *admin) offsets(partitions []partition, timestamp int64) (offsets map[partition]int64, failed map[partition]error, err error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID, req.TimeoutMillis = -1, 30000
	byTopic := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for _, p := range partitions {
		rp := kmsg.NewListOffsetsRequestTopicPartition()
		rp.Partition, rp.Timestamp = p.id, timestamp
		byTopic[p.topic] = append(byTopic[p.topic], rp)
	}
	for topic, list := range byTopic {
		rt := kmsg.NewListOffsetsRequestTopic()
		rt.Topic, rt.Partitions = topic, list
		req.Topics = append(req.Topics, rt)
	}
	resp, err := ask[*kmsg.ListOffsetsResponse](a, req)
	if err != nil {
		return nil, nil, err
	}
	offsets, failed = map[partition]int64{}, map[partition]error{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			offsets[partition{t.Topic, p.Partition}] = p.Offset
			if err := refusal(p.ErrorCode, nil); err != nil {
				failed[partition{t.Topic, p.Partition}] = err
			}
		}
	}
	return offsets, failed, nil
}

// partitionFilter is what the options choose.
func partitionFilter(l *line) (func(partition) bool, error) {
	if l.has("topic-partitions") {
		var rules []func(partition) bool
		for rule := range strings.SplitSeq(l.value("topic-partitions"), ",") {
			chosen, err := partitionRule(rule)
			if err != nil {
				return nil, err
			}
			rules = append(rules, chosen)
		}
		return func(p partition) bool {
			return slices.ContainsFunc(rules, func(chosen func(partition) bool) bool { return chosen(p) })
		}, nil
	}
	topics, err := topicPattern(cmp.Or(l.value("topic"), ".*"))
	if err != nil {
		return nil, err
	}
	var wanted []int32
	for id := range strings.FieldsFuncSeq(l.value("partitions"), func(r rune) bool { return r == ',' }) {
		n, err := strconv.ParseInt(id, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("--partitions expects a comma separated list of numeric partition ids, but received: %s", l.value("partitions"))
		}
		wanted = append(wanted, int32(n))
	}
	return func(p partition) bool {
		return topics.MatchString(p.topic) && (len(wanted) == 0 || slices.Contains(wanted, p.id))
	}, nil
}

// partitionRule reads topic, topic:3, topic:0-3, topic:5- or topic:-3.
func partitionRule(rule string) (func(partition) bool, error) {
	match := regexp.MustCompile(`^([^:,]*)(?::(?:([0-9]*)|(?:([0-9]*)-([0-9]*))))?$`).FindStringSubmatch(rule)
	if match == nil {
		return nil, fmt.Errorf("Invalid rule specification: %s", rule)
	}
	topics, err := topicPattern(cmp.Or(match[1], ".*"))
	if err != nil {
		return nil, err
	}
	number := func(text string, otherwise int64) int64 {
		if n, err := strconv.ParseInt(text, 10, 32); err == nil {
			return n
		}
		return otherwise
	}
	from, to := number(match[3], 0), number(match[4], math.MaxInt32)
	if match[2] != "" {
		from = number(match[2], 0)
		to = from + 1
	}
	return func(p partition) bool { return topics.MatchString(p.topic) && int64(p.id) >= from && int64(p.id) < to }, nil
}
