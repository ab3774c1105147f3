package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/admin"
)

func topicCommand() *cobra.Command {
	return family("topic", "List, create, show, change, empty and delete topics",
		listTopics(), createTopics(), showTopic(), alterTopic(), purgeTopics(), deleteTopics())
}

func listTopics() *cobra.Command {
	var internal bool
	cmd := &cobra.Command{
		Use: "list [PART OF THE NAME]", Short: "List topics with their size and health", Args: named("part of the name", 0, 1),
		Example: "minikafka topic list\nminikafka topic list order -o json",
	}
	cmd.Flags().BoolVar(&internal, "internal", false, "Kafka's own, too")
	return asks(cmd, func(s *session, args []string) error {
		topics, err := s.Topics(s.ctx, strings.Join(args, ""), internal)
		if err != nil {
			return err
		}
		return s.show(topics, func() {
			if len(topics) == 0 {
				s.note("There is no such topic. Make one: minikafka topic create orders")
			}
			rows := [][]string{{"TOPIC", "PARTITIONS", "REPLICAS", "OFFSETS", "SIZE", "HEALTH"}}
			for _, t := range topics {
				rows = append(rows, []string{t.Name, fmt.Sprint(t.Partitions), fmt.Sprint(t.Replicas), count(t.Offsets), size(t.Bytes), health(t)})
			}
			s.rows(rows...)
		})
	})
}

func health(t *admin.Topic) string {
	switch {
	case t.Offline > 0:
		return plural(t.Offline, "partition") + " without a leader"
	case t.UnderReplicated > 0:
		return plural(t.UnderReplicated, "partition") + " not in sync"
	}
	return "ok"
}

// created is what is said of a new topic.
type created struct {
	Name       string `json:"name"`
	Partitions int32  `json:"partitions"`
	Replicas   int16  `json:"replicas"`
}

func createTopics() *cobra.Command {
	var partitions int32
	var replicas int16
	var configs []string
	var lenient bool
	cmd := &cobra.Command{
		Use: "create TOPIC…", Short: "Create topics", Args: named("topic", 1, -1),
		Example: "minikafka topic create orders\nminikafka topic create orders -p 6 -c retention.ms=7d -c cleanup.policy=compact",
	}
	f := cmd.Flags()
	f.Int32VarP(&partitions, "partitions", "p", -1, "how many partitions; -1: as the broker has it (num.partitions)")
	f.Int16VarP(&replicas, "replicas", "r", -1, "brokers that have each partition; -1: as the broker has it (default.replication.factor)")
	f.StringArrayVarP(&configs, "config", "c", nil, "a setting, name=value; times may be 90s, 12h or 7d, sizes 64MB")
	f.BoolVar(&lenient, "if-not-exists", false, "no error for a topic that there is")
	return asks(cmd, func(s *session, args []string) error {
		settings, err := parseSettings(configs)
		if err != nil {
			return err
		}
		answers, err := s.CreateTopics(s.ctx, partitions, replicas, settings, args...)
		if err != nil {
			return err
		}
		done, errs := []created{}, []error{}
		for _, name := range args {
			switch t := answers[name]; {
			case errors.Is(t.Err, kerr.TopicAlreadyExists) && lenient:
			case errors.Is(t.Err, kerr.TopicAlreadyExists):
				errs = append(errs, fmt.Errorf("topic %s exists already: minikafka topic show %[1]s (with --if-not-exists this is no error)", name))
			case t.Err != nil:
				errs = append(errs, fmt.Errorf("topic %s is not created: %w", name, told(t.Err, t.ErrMessage)))
			default:
				done = append(done, created{name, t.NumPartitions, t.ReplicationFactor})
			}
		}
		return cmp.Or(s.show(done, func() {
			for _, t := range done {
				s.printf("Created topic %s with %s and %s.\n", t.Name, plural(t.Partitions, "partition"), plural(t.Replicas, "replica"))
			}
		}), errors.Join(errs...))
	})
}

// told is a broker's error with what it says beside the code.
func told(err error, message string) error {
	if err == nil || message == "" {
		return err
	}
	return &explained{err, message}
}

// explained is an error that has the broker's own words instead of those that its code always has.
type explained struct {
	error
	text string
}

func (e *explained) Error() string { return e.text }
func (e *explained) Unwrap() error { return e.error }

// shownTopic is a topic, and what holds up its clients.
type shownTopic struct {
	*admin.TopicDetail
	Findings []admin.Finding `json:"findings"`
}

func showTopic() *cobra.Command {
	return completes(asks(&cobra.Command{
		Use: "show TOPIC", Aliases: []string{"describe"}, Short: "Show a topic's partitions and settings, and what is wrong with it", Args: named("topic", 1, 1),
		Example: "minikafka topic show orders",
	}, func(s *session, args []string) error {
		t, err := s.Topic(s.ctx, args[0])
		if err != nil {
			return s.missing(err, "topic", args[0], s.topicNames)
		}
		findings, err := s.WhyTopic(s.ctx, t.Name)
		if err != nil {
			return err
		}
		return s.show(shownTopic{t, findings}, func() {
			s.printf("Topic %s has %s (id %s).\n", t.Name, plural(len(t.Partitions), "partition"), t.ID)
			for _, c := range t.Configs {
				if c.Source == "DYNAMIC_TOPIC_CONFIG" && c.Value != nil {
					s.printf("%s=%s\n", c.Name, *c.Value)
				}
			}
			rows := [][]string{{"PARTITION", "LEADER", "REPLICAS", "IN SYNC", "START", "END", "SIZE"}}
			for _, p := range t.Partitions {
				leader := "none"
				if p.Leader >= 0 {
					leader = fmt.Sprint(p.Leader)
				}
				rows = append(rows, []string{fmt.Sprint(p.Partition), leader, list(p.Replicas), list(p.ISR), count(p.Start), count(p.End), size(p.Bytes)})
			}
			s.printf("\n")
			s.rows(rows...)
			s.printFindings(findings)
		})
	}), (*session).topicNames)
}

func (s *session) printFindings(all []admin.Finding) {
	for _, f := range all {
		s.printf("\n%s\n  Cause: %s\n  Remedy: %s\n", f.Problem, f.Cause, f.Remedy)
	}
}

func alterTopic() *cobra.Command {
	var partitions, replicas int
	var configs, unset []string
	cmd := &cobra.Command{
		Use: "alter TOPIC", Short: "Change a topic's settings, add partitions, or change how many replicas they have", Args: named("topic", 1, 1),
		Example: "minikafka topic alter orders -c retention.ms=7d\nminikafka topic alter orders -p 12 --unset cleanup.policy",
	}
	f := cmd.Flags()
	f.IntVarP(&partitions, "partitions", "p", 0, "how many partitions it is to have; there can only be more than before")
	f.IntVarP(&replicas, "replicas", "r", 0, "how many brokers are to have each partition; new ones copy it first")
	f.StringArrayVarP(&configs, "config", "c", nil, "a setting, name=value; times may be 90s, 12h or 7d, sizes 64MB")
	f.StringSliceVar(&unset, "unset", nil, "settings that get their default back")
	return completes(asks(cmd, func(s *session, args []string) error {
		if partitions == 0 && replicas == 0 && len(configs)+len(unset) == 0 {
			return misuse("topic alter %s: nothing to change is given: --partitions, --replicas, --config or --unset", args[0])
		}
		settings, err := parseSettings(configs)
		if err != nil {
			return err
		}
		if _, err := s.find(args[0]); err != nil {
			return err
		}
		if changes := changes(settings, unset); len(changes) > 0 {
			if err := altered(s.AlterTopicConfigs(s.ctx, changes, args[0])); err != nil {
				return fmt.Errorf("topic %s is not changed: %w", args[0], err)
			}
		}
		if partitions > 0 {
			answers, err := s.UpdatePartitions(s.ctx, partitions, args[0])
			if err := cmp.Or(err, told(answers[args[0]].Err, answers[args[0]].ErrMessage)); err != nil {
				return fmt.Errorf("topic %s does not get %s: %w", args[0], plural(partitions, "partition"), err)
			}
		}
		if replicas != 0 {
			if err := s.replicate(args[0], replicas); err != nil {
				return fmt.Errorf("topic %s does not get %s: %w", args[0], plural(replicas, "replica"), err)
			}
		}
		return s.show(map[string]string{"name": args[0]}, func() { s.printf("Changed topic %s.\n", args[0]) })
	}), (*session).topicNames)
}

// replicate gives each partition of a topic so many replicas. Those that it has stay, unless there are too many.
func (s *session) replicate(topic string, replicas int) error {
	t, err := s.find(topic)
	if err != nil {
		return err
	}
	brokers, err := s.ListBrokers(s.ctx)
	if err != nil {
		return err
	}
	if replicas < 1 || replicas > len(brokers) {
		return fmt.Errorf("it can have 1 to %d, as there are so many brokers", len(brokers))
	}
	var wanted kadm.AlterPartitionAssignmentsReq
	for partition, now := range spread(t.Partitions, brokers.NodeIDs(), replicas) {
		wanted.Assign(topic, partition, now)
	}
	answers, err := s.AlterPartitionAssignments(s.ctx, wanted)
	for _, a := range answers.Sorted() {
		err = cmp.Or(err, told(a.Err, a.ErrMessage))
	}
	return err
}

// spread chooses brokers for new replicas: always the one with the fewest of this topic. Where there are too many, those go first that
// are not in sync: they may be lost.
func spread(partitions kadm.PartitionDetails, brokers []int32, replicas int) map[int32][]int32 {
	load, wanted := map[int32]int{}, map[int32][]int32{}
	for _, p := range partitions {
		kept := slices.Clone(p.Replicas)
		if replicas < len(kept) {
			inSync := slices.DeleteFunc(slices.Clone(kept), func(id int32) bool { return !slices.Contains(p.ISR, id) })
			behind := slices.DeleteFunc(kept, func(id int32) bool { return slices.Contains(p.ISR, id) })
			kept = slices.Concat(inSync, behind)[:replicas]
		}
		wanted[p.Partition] = kept
		for _, id := range wanted[p.Partition] {
			load[id]++
		}
	}
	for _, p := range partitions.Numbers() {
		for len(wanted[p]) < replicas {
			others := slices.DeleteFunc(slices.Clone(brokers), func(id int32) bool { return slices.Contains(wanted[p], id) })
			next := slices.MinFunc(others, func(a, b int32) int { return cmp.Or(load[a]-load[b], int(a-b)) })
			wanted[p] = append(wanted[p], next)
			load[next]++
		}
	}
	return wanted
}

func deleteTopics() *cobra.Command {
	var lenient bool
	cmd := &cobra.Command{
		Use: "delete TOPIC…", Short: "Delete topics with all their records", Args: named("topic", 1, -1), Example: "minikafka topic delete orders",
	}
	cmd.Flags().BoolVar(&lenient, "if-exists", false, "no error for a topic that there is not")
	return completes(asks(cmd, func(s *session, args []string) error {
		answers, err := s.DeleteTopics(s.ctx, args...)
		if err != nil {
			return err
		}
		return s.each("Deleted topic %s.\n", args, func(name string) error {
			t := answers[name]
			if err := s.missing(t.Err, "topic", name, s.topicNames); err == nil || Status(err) != notThere {
				return told(err, t.ErrMessage)
			} else if !lenient {
				return err
			}
			return errSkipped
		})
	}), (*session).topicNames)
}

// errSkipped is for a thing with which there was nothing to do.
var errSkipped = errors.New("skipped")

// each says of each name that something is done, or why it is not.
func (s *session) each(done string, names []string, do func(name string) error) error {
	good, errs := []string{}, []error{}
	for _, name := range names {
		if err := do(name); err == nil {
			good = append(good, name)
		} else if !errors.Is(err, errSkipped) {
			errs = append(errs, err)
		}
	}
	return cmp.Or(s.show(good, func() {
		for _, name := range good {
			s.printf(done, name)
		}
	}), errors.Join(errs...))
}

func purgeTopics() *cobra.Command {
	return completes(asks(&cobra.Command{
		Use: "purge TOPIC…", Short: "Delete all records of topics; the topics stay", Args: named("topic", 1, -1), Example: "minikafka topic purge orders",
	}, func(s *session, args []string) error {
		return s.each("Purged topic %s.\n", args, func(name string) error {
			t, err := s.find(name)
			if err != nil {
				return err
			}
			ends, err := s.ResolveOffsets(s.ctx, t, "newest")
			if err != nil {
				return err
			}
			offsets := kadm.Offsets{}
			for p, end := range ends {
				offsets.AddOffset(name, p, end, -1)
			}
			answers, err := s.DeleteRecords(s.ctx, offsets)
			if err := cmp.Or(err, answers.Error()); err != nil {
				return fmt.Errorf("topic %s is not purged: %w (with cleanup.policy=compact alone, records go only by a newer one of their key)", name, err)
			}
			if len(ends) < len(t.Partitions) {
				return fmt.Errorf("topic %s: %s without a leader are not purged", name, plural(len(t.Partitions)-len(ends), "partition"))
			}
			return nil
		})
	}), (*session).topicNames)
}
