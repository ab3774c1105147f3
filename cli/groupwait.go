package cli

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/waits"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
)

// The pause between two checks grows, because a check of a group with lag fetches records.
const (
	minGroupWaitPause = 20 * time.Millisecond
	maxGroupWaitPause = time.Second
)

func groupWaitCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "wait GROUP",
		Short: "Wait until a group has committed all records of its topics",
		Long: `Wait until a group is not rebalancing, and has committed or acknowledged every record of its topics.
Transaction markers, aborted records and the records from an open transaction on do not count.
The group and its topics need not exist yet. After the timeout, the command says what is missing,
and exits with status 1.`,
		Example: "minikafka group wait billing\nminikafka group wait billing --topic orders --timeout 2m",
	}
	topic := cmd.Flags().String("topic", "",
		"wait only for this topic (default: those that the group subscribes to or has offsets for)")
	timeout := cmd.Flags().Duration("timeout", 30*time.Second, "how long to wait; 0 checks once")
	return withCompletion(withSession(cmd, func(s *session, args []string) error {
		if *timeout < 0 {
			return usageError("invalid --timeout %v: must not be negative", *timeout)
		}
		return s.awaitGroup(args[0], *topic, *timeout)
	}), (*session).groupNames)
}

func (s *session) awaitGroup(group, topic string, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	for pause := minGroupWaitPause; ; pause = min(pause*3/2, maxGroupWaitPause) {
		// The deadline does not interrupt a check, which would leave the state unknown.
		ctx, cancel := context.WithTimeout(s.ctx, requestTimeout)
		check := &groupCheck{session: s}
		pending, err := check.run(ctx, group, topic)
		cancel()
		isOver := !time.Now().Before(deadline)
		switch {
		case err == nil && pending == "":
			s.unreachable.Store(nil) // An earlier outage does not matter any more.
			return nil
		case err != nil && (isOver || admin.IsDeclined(err)):
			return err
		case isOver:
			advice := "For more, run: minikafka group show " + humanize.Arg(group, "GROUP")
			if check.group.State == "" { // That command would fail.
				advice = "For the groups that exist, run: minikafka group list"
			}
			return exitErrorf(exitFailure, "timed out after %v waiting for group %s to catch up: %s\n%s",
				timeout, humanize.Name(group), pending, advice)
		case !kclient.Sleep(s.ctx, min(pause, time.Until(deadline))):
			return s.ctx.Err()
		}
	}
}

// groupCheck is one check of group wait.
type groupCheck struct {
	*session
	group   *admin.GroupDetail // It is empty if the group does not exist.
	offsets map[kclient.TopicPartition]admin.GroupOffset
	// hasLag is true once a record has been found. That decides the check, so further partitions are not read.
	hasLag bool
}

// run returns the result of waits.Group.Pending.
func (c *groupCheck) run(ctx context.Context, group, topic string) (_ string, err error) {
	if c.group, err = c.Group(ctx, group); errors.Is(err, admin.ErrNotFound) {
		c.group = new(admin.GroupDetail)
	} else if err != nil {
		return "", err
	}
	topics := c.group.SubscribedTopics()
	c.offsets = map[kclient.TopicPartition]admin.GroupOffset{}
	for _, o := range c.group.Offsets {
		topics = append(topics, o.Topic)
		c.offsets[kclient.TopicPartition{Topic: o.Topic, Partition: o.Partition}] = o
	}
	slices.Sort(topics)
	state := waits.Group{
		State: c.group.State, Members: len(c.group.Members), IsStable: c.group.State == "Stable",
		IsStreams: c.group.Type == admin.StreamsGroupType || c.group.Assignor == "stream",
		Topics:    slices.Compact(topics),
	}
	return state.Pending(topic, func(topic string) ([]string, bool, error) { return c.describeLag(ctx, topic) })
}

func (c *groupCheck) describeLag(ctx context.Context, topic string) (lines []string, exists bool, _ error) {
	t, err := c.FindTopic(ctx, topic)
	if admin.IsNotFound(err) {
		return nil, false, nil
	} else if err != nil {
		return nil, false, err
	}
	source := &recordscan.Source{Cluster: c.recordCluster(), Topics: kadm.TopicDetails{topic: t}}
	ranges, err := source.ListBounds(ctx)
	if err != nil {
		return nil, true, err
	}
	for _, r := range ranges {
		lag := waits.Lag{Topic: topic, Partition: r.Partition, Committed: -1, Next: -1, End: r.End}
		o, hasOffset := c.offsets[kclient.TopicPartition{Topic: topic, Partition: r.Partition}]
		if hasOffset {
			lag.Committed, lag.Owner = o.Committed, c.describeMember(o.Member)
		}
		r.Start = max(r.Start, lag.Committed)
		// A share group's start offset can be older than its acknowledgements.
		isAcknowledged := hasOffset && c.group.Type == admin.ShareGroupType && o.Lag == 0
		if r.Start >= r.End || isAcknowledged {
			continue
		}
		if !c.hasLag {
			// A principal that may not read the topic has only the offsets, which never show too little lag.
			if lag.Next, err = firstRecord(ctx, source, r); err != nil && !admin.IsAuthorizationError(err) {
				return nil, true, err
			}
			c.hasLag = lag.Next >= 0 || err != nil
		}
		if c.hasLag {
			lines = append(lines, lag.String())
		}
	}
	return lines, true, nil
}

func (c *groupCheck) describeMember(id string) string {
	for _, m := range c.group.Members {
		if m.ID == id {
			return "client " + humanize.Name(m.ClientID)
		}
	}
	return ""
}

// firstRecord returns the offset of the first record of r that a read_committed consumer gets, or -1.
func firstRecord(ctx context.Context, source *recordscan.Source, r recordreader.Range) (int64, error) {
	offset := int64(-1)
	err := source.Scan(ctx, []recordreader.Range{r}, func(chunk *recordreader.Chunk) error {
		if len(chunk.Records) == 0 {
			return nil
		}
		offset = chunk.Records[0].Offset
		return recordscan.ErrStop
	})
	return offset, err
}
