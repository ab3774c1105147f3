package kafkatools

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// partitionFile is the JSON in which Kafka's tools take partitions.
type partitionFile struct {
	Version    *int `json:"version"`
	Partitions []struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		Offset    int64  `json:"offset"`
	} `json:"partitions"`
}

func readPartitions(file string) (partitionFile, error) {
	var list partitionFile
	text, err := os.ReadFile(file)
	if err != nil {
		return list, err
	}
	if err := json.Unmarshal(text, &list); err != nil {
		return list, fmt.Errorf("The input string is not a valid JSON\n%s: %w", file, err)
	}
	if list.Partitions == nil {
		return list, fmt.Errorf("Missing partitions field\n%s is to be {\"partitions\":[{\"topic\":\"t\",\"partition\":0}],\"version\":1}", file)
	}
	if list.Version != nil && *list.Version != 1 {
		return list, fmt.Errorf("Not supported version field value %d", *list.Version)
	}
	return list, nil
}

// DeleteRecords is kafka-delete-records.
func DeleteRecords() *cobra.Command {
	return command("delete-records", "This tool helps to delete records of the given partitions down to the specified offset.", func(f *pflag.FlagSet) {
		connection(f)
		f.String("offset-json-file", "", `the records before these offsets go: {"partitions":[{"topic":"t","partition":0,"offset":5}],"version":1}`)
	}, func(l *line) error {
		if err := l.need("bootstrap-server", "offset-json-file"); err != nil {
			return err
		}
		list, err := readPartitions(l.value("offset-json-file"))
		if err != nil {
			return err
		}
		a, err := l.admin()
		if err != nil {
			return err
		}
		defer a.close()
		return deleteRecords(l, a, list)
	})
}

func deleteRecords(l *line, a *admin, list partitionFile) error {
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.TimeoutMillis = 30000
	var seen []partition
	for _, p := range list.Partitions {
		if at := (partition{p.Topic, p.Partition}); slices.Contains(seen, at) {
			return fmt.Errorf("Offset json file contains duplicate topic partitions: %s", at)
		}
		seen = append(seen, partition{p.Topic, p.Partition})
		rp := kmsg.NewDeleteRecordsRequestTopicPartition()
		rp.Partition, rp.Offset = p.Partition, p.Offset
		rt := kmsg.NewDeleteRecordsRequestTopic()
		rt.Topic, rt.Partitions = p.Topic, append(rt.Partitions, rp)
		req.Topics = append(req.Topics, rt)
	}
	l.printf("Executing records delete operation\n")
	resp, err := ask[*kmsg.DeleteRecordsResponse](a, req)
	if err != nil {
		return err
	}
	l.printf("Records delete operation completed:\n")
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := refusal(p.ErrorCode, nil); err != nil {
				l.printf("partition: %s-%d\terror: %v\n", t.Topic, p.Partition, thrown(err))
				continue
			}
			l.printf("partition: %s-%d\tlow_watermark: %d\n", t.Topic, p.Partition, p.LowWatermark)
		}
	}
	return nil
}

// LeaderElection is kafka-leader-election.
func LeaderElection() *cobra.Command {
	return command("leader-election", "This tool attempts to elect a new leader for a set of topic partitions. "+
		"The type of elections supported are preferred replicas and unclean replicas.", func(f *pflag.FlagSet) {
		connection(f)
		f.String("admin.config", "", "the old name of --command-config")
		f.String("election-type", "", "preferred, or unclean: also replicas that are not in sync, which loses records")
		f.String("topic", "", "the topic of --partition")
		f.Int("partition", 0, "the partition")
		f.Bool("all-topic-partitions", false, "all partitions that need it")
		f.String("path-to-json-file", "", `{"partitions":[{"topic":"t","partition":0}]}`)
	}, electLeaders)
}

func checkElection(l *line) error {
	var missing []string
	for _, name := range []string{"bootstrap-server", "election-type"} {
		if !l.has(name) {
			missing = append(missing, name)
		}
	}
	kind := strings.ToLower(l.value("election-type"))
	switch {
	case len(missing) > 0:
		return fmt.Errorf("Missing required option(s): %s", strings.Join(missing, ", "))
	case l.count("topic", "all-topic-partitions", "path-to-json-file") != 1:
		return errors.New("One and only one of the following options is required: topic, all-topic-partitions, path-to-json-file")
	case l.has("topic") && !l.has("partition"):
		return errors.New("Missing required option(s): partition")
	case !l.has("topic") && l.has("partition"):
		return errors.New("Option partition is only allowed if topic is used")
	case kind != "preferred" && kind != "unclean":
		return l.usage("Cannot parse argument '%s' of option election-type", l.value("election-type"))
	}
	return l.forbid("admin.config", "command-config")
}

func electLeaders(l *line) error {
	if err := checkElection(l); err != nil {
		return err
	}
	if l.has("admin.config") {
		l.printf("Option --admin.config has been deprecated and will be removed in a future version. Use --command-config instead.\n")
	}
	req := kmsg.NewPtrElectLeadersRequest()
	req.TimeoutMillis = 30000
	kind := strings.ToUpper(l.value("election-type"))
	if kind == "UNCLEAN" {
		req.ElectionType = 1
	}
	add := func(topic string, id int32) {
		rt := kmsg.NewElectLeadersRequestTopic()
		rt.Topic, rt.Partitions = topic, []int32{id}
		req.Topics = append(req.Topics, rt)
	}
	if l.has("topic") {
		add(l.value("topic"), int32(l.number("partition")))
	}
	if l.has("path-to-json-file") {
		list, err := readPartitions(l.value("path-to-json-file"))
		if err != nil {
			return err
		}
		for _, p := range list.Partitions {
			add(p.Topic, p.Partition)
		}
	}
	a, err := l.connect(l.value("command-config")+l.value("admin.config"), l.value("bootstrap-server"))
	if err != nil {
		return err
	}
	defer a.close()
	resp, err := ask[*kmsg.ElectLeadersResponse](a, req)
	if err != nil {
		return err
	}
	if err := refusal(resp.ErrorCode, nil); err != nil {
		return thrown(err)
	}
	return printElection(l, kind, resp)
}

func printElection(l *line, kind string, resp *kmsg.ElectLeadersResponse) error {
	var elected, already, failed []string
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			name := partition{t.Topic, p.Partition}.String()
			switch err := refusal(p.ErrorCode, p.ErrorMessage); {
			case err == nil:
				elected = append(elected, name)
			case p.ErrorCode == kerr.ElectionNotNeeded.Code:
				already = append(already, name)
			default:
				failed = append(failed, fmt.Sprintf("Error completing leader election (%s) for partition: %s: %v\n", kind, name, thrown(err)))
			}
		}
	}
	if len(elected) > 0 {
		l.printf("Successfully completed leader election (%s) for partitions %s\n", kind, strings.Join(elected, ", "))
	}
	if len(already) > 0 {
		l.printf("Valid replica already elected for partitions %s\n", strings.Join(already, ", "))
	}
	if len(failed) > 0 {
		l.printf("%s", strings.Join(failed, ""))
		return fmt.Errorf("%d replica(s) could not be elected", len(failed))
	}
	return nil
}

// LogDirs is kafka-log-dirs.
func LogDirs() *cobra.Command {
	return command("log-dirs", "This tool helps to query log directory usage on the specified brokers.", func(f *pflag.FlagSet) {
		connection(f)
		f.Bool("describe", false, "print the directories as JSON")
		f.String("topic-list", "", "topics, with commas between; all when there are none")
		f.String("broker-list", "", "brokers, with commas between; all when there are none")
	}, asks(describeLogDirs, "bootstrap-server", "describe"))
}

func fields(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}

// logDir and replica are in the order of Kafka's JSON.
type logDir struct {
	Partitions []replica `json:"partitions"`
	Error      *string   `json:"error"`
	LogDir     string    `json:"logDir"`
}

type replica struct {
	Partition string `json:"partition"`
	Size      int64  `json:"size"`
	OffsetLag int64  `json:"offsetLag"`
	IsFuture  bool   `json:"isFuture"`
}

type brokerDirs struct {
	Broker  int32    `json:"broker"`
	LogDirs []logDir `json:"logDirs"`
}

func describeLogDirs(l *line, a *admin) error {
	cluster, err := a.cluster(false)
	if err != nil {
		return err
	}
	var live, absent []string
	for _, b := range cluster.Brokers {
		live = append(live, strconv.Itoa(int(b.NodeID)))
	}
	brokers := fields(l.value("broker-list"))
	for _, id := range brokers {
		if !slices.Contains(live, id) {
			absent = append(absent, id)
		}
	}
	if len(absent) > 0 {
		return fmt.Errorf("ERROR: The given brokers do not exist from --broker-list: %s. Current existent brokers: %s", strings.Join(absent, ","), strings.Join(live, ","))
	}
	if len(brokers) == 0 {
		brokers = live
	}
	l.printf("Querying brokers for log directories information\n")
	var all struct {
		Brokers []brokerDirs `json:"brokers"`
		Version int          `json:"version"`
	}
	all.Version = 1
	for _, text := range brokers {
		id, _ := strconv.ParseInt(text, 10, 32)
		resp, err := a.Broker(int(id)).Request(a.ctx, kmsg.NewPtrDescribeLogDirsRequest())
		if err != nil {
			return fmt.Errorf("broker %d: %w", id, err)
		}
		all.Brokers = append(all.Brokers, brokerDirs{int32(id), logDirs(resp.(*kmsg.DescribeLogDirsResponse), fields(l.value("topic-list")))})
	}
	l.printf("Received log directory information from brokers %s\n", strings.Join(brokers, ","))
	text, err := json.Marshal(all)
	l.printf("%s\n", text)
	return err
}

func logDirs(resp *kmsg.DescribeLogDirsResponse, topics []string) []logDir {
	list := []logDir{}
	for _, d := range resp.Dirs {
		dir := logDir{LogDir: d.Dir, Partitions: []replica{}}
		if err := refusal(d.ErrorCode, nil); err != nil {
			class, _, _ := strings.Cut(thrown(err).Error(), ": ")
			dir.Error = &class
		}
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				if len(topics) == 0 || slices.Contains(topics, t.Topic) {
					dir.Partitions = append(dir.Partitions, replica{partition{t.Topic, p.Partition}.String(), p.Size, p.OffsetLag, p.IsFuture})
				}
			}
		}
		list = append(list, dir)
	}
	return list
}
