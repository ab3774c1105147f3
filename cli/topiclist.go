package cli

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
)

const (
	// maxPlainUsage is the number of partitions, and that of groups, up to which a plain list shows the usage
	// of its topics. The brokers read from each log and describe each group, which would slow a long list.
	maxPlainUsage = 1000
	// plainUsageTimeout keeps an unresponsive broker from failing a plain list.
	plainUsageTimeout = requestTimeout / 2
	// usageTimeout bounds an operation on all topics or groups of a large cluster.
	usageTimeout = 2 * time.Minute
)

// topicListCmd holds the flags of "topic list".
type topicListCmd struct {
	internal, usage bool
	idle            time.Duration
}

// listedTopic is the output of "topic list" for one topic.
type listedTopic struct {
	*admin.Topic
	Groups []admin.TopicGroup `json:"groups"`
	// HasAllGroups is false if the topic may have further groups.
	HasAllGroups bool `json:"hasAllGroups"`
}

func topicListCommand() *cobra.Command {
	var c topicListCmd
	cmd := &cobra.Command{
		Use: "list [FILTER]", Short: "List topics with their size, health, last write and groups",
		Long: `List topics with their size, health, last write and groups.

The last write is the highest timestamp of a topic's records. Producers set that timestamp unless the topic has
message.timestamp.type=LogAppendTime, so a topic that receives old records looks old. The last write is unknown (?),
or only a lower bound (>=), if a partition is unavailable, has lost all its records, or has a timestamp in the future.
--idle never lists such a topic.`,
		Example: "minikafka topic list\nminikafka topic list order -o json\nminikafka topic list --idle 30d",
	}
	f := cmd.Flags()
	f.BoolVar(&c.internal, "internal", false, "include internal topics")
	f.DurationVar(&c.idle, "idle", 0,
		"list only the topics without a write for this long, such as 30d; implies --usage")
	f.BoolVar(&c.usage, "usage", false,
		fmt.Sprintf("read the last writes and the groups even with more than %d partitions or groups", maxPlainUsage))
	return withOutputFlag(cmd, func(s *session, args []string) error {
		if f.Changed("idle") && c.idle <= 0 {
			return usageError("invalid --idle %s: must be positive, such as 30d", c.idle)
		}
		timeout := requestTimeout
		if c.usage = c.usage || c.idle > 0; c.usage {
			timeout = usageTimeout
		}
		return s.withTimeout(timeout, func() error {
			topics, err := c.load(kclient.ReuseSeed(s.ctx), s, strings.Join(args, ""))
			if err != nil {
				return err
			}
			return s.printResult(topics, func() { c.print(s, topics) })
		})
	})
}

func (c *topicListCmd) load(ctx context.Context, s *session, filter string) ([]listedTopic, error) {
	topics, err := s.TopicSummaries(ctx, filter, c.internal)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(topics, func(a, b *admin.Topic) int { return strings.Compare(a.Name, b.Name) })
	if c.idle > 0 {
		var unknown []string
		if topics, unknown = s.SelectIdle(ctx, topics, c.idle); len(unknown) > 0 {
			const maxNames = 10
			s.printNotice("note: not listed, because the last write is unknown: %s; the records were deleted, or "+
				"their timestamps are missing or in the future", admin.ListNames(unknown, maxNames))
		}
	}
	awaitGroups := admin.InBackground(func() admin.TopicGroups { return c.loadUsage(ctx, s, topics) })
	err = s.FillTopicSizes(ctx, topics)
	groups := awaitGroups()
	listed := make([]listedTopic, len(topics))
	for i, t := range topics {
		t.LastWrite = cmp.Or(t.LastWrite, new(admin.LastWrite))
		listed[i] = listedTopic{t, append([]admin.TopicGroup{}, groups.ByTopic[t.Name]...), groups.IsComplete}
	}
	return listed, err
}

// loadUsage sets the last writes of topics and returns their groups, as far as the flags ask for that.
func (c *topicListCmd) loadUsage(ctx context.Context, s *session, topics []*admin.Topic) admin.TopicGroups {
	partitions, maxGroups := 0, math.MaxInt
	for _, t := range topics {
		partitions += t.Partitions
	}
	switch {
	case len(topics) == 0:
		return admin.TopicGroups{}
	case c.usage:
	case partitions > maxPlainUsage:
		s.printAsyncNotice("note: left out the last writes and the groups: the list has %d partitions; "+
			"add --usage to read them all", partitions)
		return admin.TopicGroups{}
	default:
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, plainUsageTimeout)
		defer cancel()
		maxGroups = maxPlainUsage
	}
	awaitGroups := admin.InBackground(func() admin.TopicGroups {
		// ListGroups would outlast ctx while a broker is frozen.
		groups, err := kclient.Call(ctx, kclient.NoTimeout, func(ctx context.Context) (admin.TopicGroups, error) {
			return s.GroupsOfTopics(ctx, topics, maxGroups), nil
		})
		if err != nil {
			s.RecordGaps(admin.Gap{Action: "read", Subject: "the groups", Cause: "a broker did not respond in time"})
		}
		return groups
	})
	if c.idle == 0 { // Otherwise, the selection has read them.
		s.FillLastWrites(ctx, topics)
	}
	return awaitGroups()
}

func (c *topicListCmd) print(s *session, topics []listedTopic) {
	switch {
	case len(topics) == 0 && c.idle == 0:
		s.printHint("No topics found. Create one with: minikafka topic create orders")
	case len(topics) > 0 && c.idle > 0:
		s.printNotice("note: the last write is the highest timestamp, so a topic that receives old records looks idle")
	}
	rows := [][]string{
		{"TOPIC", "PARTITIONS", "REPLICATION-FACTOR", "APPROX-RECORDS", "SIZE", "HEALTH", "LAST-WRITE", "GROUPS"},
	}
	for _, t := range topics {
		rows = append(rows, []string{
			t.Name, fmt.Sprint(t.Partitions), fmt.Sprint(t.ReplicationFactor), formatCount(t.ApproxRecordCount),
			humanize.Bytes(t.Bytes), formatTopicHealth(t.Topic), formatLastWrite(t.LastWrite), t.formatGroups(),
		})
	}
	s.printTable(rows...)
}

func formatLastWrite(last *admin.LastWrite) string {
	switch {
	case last.Time.IsZero() && last.IsKnown:
		return "never"
	case last.Time.IsZero():
		return "?"
	case last.IsKnown:
		return last.Time.Format(time.RFC3339)
	}
	return ">=" + last.Time.Format(time.RFC3339)
}

func (t listedTopic) formatGroups() string {
	const maxNames = 3
	var names []string
	for _, g := range t.Groups[:min(len(t.Groups), maxNames)] {
		name := humanize.Name(g.Name)
		if g.MemberCount == 0 {
			name += " (no members)"
		}
		names = append(names, name)
	}
	if more := len(t.Groups) - maxNames; more > 0 {
		names = append(names, fmt.Sprint(more, " more"))
	}
	if !t.HasAllGroups {
		names = append(names, "?")
	}
	return cmp.Or(strings.Join(names, ", "), "none")
}

func formatTopicHealth(t *admin.Topic) string {
	var problems []string
	add := func(partitions int, state string) {
		if partitions > 0 {
			problems = append(problems, humanize.Count(partitions, "partition")+" "+state)
		}
	}
	if t.Restoring {
		problems = append(problems, "restore incomplete")
	}
	add(t.Offline, "offline")
	add(t.UnderReplicated, "under-replicated")
	add(t.Unresponsive, "not responding")
	add(t.Unavailable, "unavailable: "+t.UnavailableReason)
	text := cmp.Or(strings.Join(problems, ", "), "ok")
	if t.MirrorState != "" {
		text += ", read-only (" + t.MirrorState + ")"
	}
	return text
}
