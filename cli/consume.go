package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
)

// consuming is what consume's flags say, and how far it is.
type consuming struct {
	options
	from, group, format string
	partition           int32
	left                int // records; negative: no limit
	follow, committed   bool

	*session
	topic kadm.TopicDetail
	print printer
	at    map[int32]int64 // the next offset of each partition that is read
}

func consumeCommand() *cobra.Command {
	c := new(consuming)
	cmd := &cobra.Command{
		Use:   "consume TOPIC",
		Short: "Print the records of a topic, as lines of JSON or in a format",
		Long: `Print the records of a topic, as lines of JSON or in a format.

It begins at the oldest record and ends behind the newest, or waits there for others with --follow. Records of a partition come
in their order, one partition after the other. With --group it begins where the group is, and moves the group on.`,
		Args: named("topic", 1, 1),
		Example: `minikafka consume orders --follow
minikafka consume orders -f '%k: %s\n'
minikafka consume orders -o -10
minikafka consume orders -o @15m -n 100
minikafka consume orders --group billing`,
	}
	f := cmd.Flags()
	f.BoolVar(&c.follow, "follow", false, "wait for new records at the end")
	f.StringVarP(&c.from, "offset", "o", "start", "where to begin: start, end, an offset, -10 for the last ten of each partition, @15m for those of the last 15 minutes, @2026-01-31T12:00:00Z")
	f.StringVarP(&c.format, "format", "f", "", `as kcat has it: %t topic, %p partition, %o offset, %T time in ms, %k key, %s value, %h headers, %K and %S lengths; \n ends a line`)
	f.IntVarP(&c.left, "count", "n", -1, "end after so many records")
	f.StringVarP(&c.group, "group", "g", "", "read on for this group; with --follow as one of its members")
	f.Int32VarP(&c.partition, "partition", "p", -1, "read this partition alone")
	f.BoolVar(&c.committed, "committed", false, "leave out records of transactions that are open or aborted")
	return completes(connects(cmd, &c.options, func(s *session, args []string) (err error) {
		if c.from, err = position(c.from); err != nil {
			return misuse("--offset %w", err)
		}
		if c.print, err = newPrinter(c.format); err != nil {
			return err
		}
		if c.group != "" && c.partition >= 0 {
			return misuse("--partition %d: a group shares out all partitions, so --group cannot be there", c.partition)
		}
		c.session = s
		c.committed = c.committed || s.props["isolation.level"] == "read_committed"
		return c.run(args[0])
	}), (*session).topicNames)
}

// position makes of where to begin what package web reads.
func position(text string) (string, error) {
	since, isTime := strings.CutPrefix(text, "@")
	if !isTime {
		if known, ok := map[string]string{"start": "oldest", "end": "newest"}[text]; ok {
			return known, nil
		}
		if _, err := strconv.ParseInt(text, 10, 64); err == nil {
			return text, nil
		}
	} else if ago, ok := parseTime(strings.TrimPrefix(since, "-")); ok {
		return time.Now().Add(-ago).UTC().Format(time.RFC3339Nano), nil
	} else if ms, err := strconv.ParseInt(since, 10, 64); err == nil {
		return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano), nil
	} else {
		for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
			if at, err := time.ParseInLocation(layout, since, time.Local); err == nil {
				return at.UTC().Format(time.RFC3339Nano), nil
			}
		}
	}
	return "", fmt.Errorf("%q: it has to be start, end, an offset, -10 for the last ten, or a time: @15m, @2026-01-31T12:00:00Z", text)
}

func (c *consuming) run(topic string) error {
	if err := c.await(topic); err != nil {
		return err
	}
	if c.group != "" {
		var stop func()
		c.ctx, stop = signal.NotifyContext(c.ctx, os.Interrupt, syscall.SIGTERM) // to commit what is printed
		defer stop()
		if c.follow {
			return c.join()
		}
	}
	ends, err := c.begin()
	if err != nil {
		return err
	}
	for _, p := range slices.Sorted(maps.Keys(c.at)) {
		if err = c.history(p, ends[p]); err != nil {
			break
		}
	}
	switch {
	case c.group != "":
		return cmp.Or(c.commit(), err)
	case err != nil || !c.follow || c.left == 0:
		return err
	}
	return c.tail()
}

// await finds the topic. A consumer that follows it may start before it exists.
func (c *consuming) await(topic string) (err error) {
	if c.topic, err = c.FindTopic(c.ctx, topic); !c.follow || !admin.IsNotFound(err) {
		return c.missing(err, "topic", topic, c.topicNames)
	}
	_, _ = fmt.Fprintf(c.err, "waiting for topic %s, which does not exist yet\n", topic)
	for admin.IsNotFound(err) {
		select {
		case <-c.ctx.Done():
			return c.ctx.Err()
		case <-time.After(100 * time.Millisecond):
			c.topic, err = c.FindTopic(c.ctx, topic)
		}
	}
	return err
}

// begin finds where the partitions are to be read from, and where they end now.
func (c *consuming) begin() (ends map[int32]int64, err error) {
	err = c.within(answerTime, func() error {
		if c.at, err = c.ResolveOffsets(c.ctx, c.topic, c.from); err != nil {
			return err
		}
		if ends, err = c.ResolveOffsets(c.ctx, c.topic, "newest"); err != nil || c.group == "" {
			return err
		}
		return c.resume()
	})
	if err != nil {
		return nil, err
	}
	if c.partition >= 0 {
		if _, ok := c.topic.Partitions[c.partition]; !ok {
			return nil, fail(notThere, "topic %s has no partition %d: it has %s, counted from 0", c.topic.Topic, c.partition, plural(len(c.topic.Partitions), "partition"))
		}
		maps.DeleteFunc(c.at, func(p int32, _ int64) bool { return p != c.partition })
	}
	for p := range c.topic.Partitions {
		if _, ok := c.at[p]; !ok && (c.partition < 0 || p == c.partition) {
			return nil, fail(noBroker, "partition %d of %s has no leader: minikafka topic show %[2]s says why, and --partition reads another", p, c.topic.Topic)
		}
	}
	return ends, nil
}

// resume moves the begin to where the group is.
func (c *consuming) resume() error {
	g, err := c.Group(c.ctx, c.group)
	if admin.IsNotFound(err) { // it begins here
		return nil
	}
	if err != nil {
		return err
	}
	if len(g.Members) > 0 {
		return fmt.Errorf("group %s has %s already: join with --follow, or end the others first", c.group, plural(len(g.Members), "member"))
	}
	for _, o := range g.Offsets {
		if _, ok := c.at[o.Partition]; ok && o.Topic == c.topic.Topic && o.Committed >= 0 {
			c.at[o.Partition] = max(o.Committed, o.Start)
		}
	}
	return nil
}

// history prints a partition up to an offset.
func (c *consuming) history(p int32, end int64) error {
	how := kgo.ProcessFetchPartitionOpts{Topic: c.topic.Topic, Partition: p}
	if c.committed {
		how.IsolationLevel = kgo.ReadCommitted()
	}
	for c.at[p] < end && c.left != 0 && c.ctx.Err() == nil { // a signal ends it: what is printed is committed
		answer, err := c.Fetch(c.ctx, c.topic, p, c.at[p], c.committed)
		if code := new(kerr.Error); errors.As(err, &code) && code.Retriable { // another broker leads it now
			if err = c.within(answerTime, func() error { return c.moved(p) }); err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		how.Offset = c.at[p]
		read, next := kgo.ProcessFetchPartition(how, answer, kgo.DefaultDecompressor(), nil)
		if read.Err != nil {
			return read.Err
		}
		if next == c.at[p] { // the rest belongs to an open transaction, or compaction has removed it
			return nil
		}
		read.Records = slices.DeleteFunc(read.Records, func(r *kgo.Record) bool { return r.Offset >= end })
		if all, err := c.show(read.Records); err != nil || !all {
			return err
		}
		c.at[p] = min(next, end)
	}
	return nil
}

// moved waits a moment for a partition's next leader.
func (c *consuming) moved(p int32) error {
	for {
		select {
		case <-c.ctx.Done():
			return c.ctx.Err()
		case <-time.After(100 * time.Millisecond):
		}
		t, err := c.FindTopic(c.ctx, c.topic.Topic)
		if err != nil || t.Partitions[p].Leader >= 0 {
			c.topic = t
			return err
		}
	}
}

// show prints as many of the records as are still wanted, and says whether these were all.
func (c *consuming) show(records []*kgo.Record) (all bool, err error) {
	for _, r := range records {
		if c.left == 0 {
			return false, c.out.Flush()
		}
		if err := c.print(c.out, r); err != nil {
			return false, err
		}
		c.left--
		if c.at != nil {
			c.at[r.Partition] = r.Offset + 1
		}
	}
	return true, c.out.Flush()
}

// commit moves the group to behind what is printed.
func (c *consuming) commit() error {
	offsets := kadm.Offsets{}
	for p, at := range c.at {
		offsets.AddOffset(c.topic.Topic, p, at, -1)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), answerTime)
	defer cancel()
	return c.CommitAllOffsets(ctx, c.group, offsets)
}

// tail prints what comes after the history.
func (c *consuming) tail() error {
	from := map[int32]kgo.Offset{}
	for p, at := range c.at {
		from[p] = kgo.NewOffset().At(at)
	}
	return c.poll(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{c.topic.Topic: from}))
}

// join prints what the group gives this member.
func (c *consuming) join() error {
	begin := kgo.NewOffset().AtStart()
	switch c.from {
	case "oldest":
	case "newest":
		begin = kgo.NewOffset().AtEnd()
	default:
		return misuse("--offset: a member of a group begins at start or end where the group has no offset; minikafka group reset moves it elsewhere")
	}
	return c.poll(kgo.ConsumerGroup(c.group), kgo.ConsumeTopics(c.topic.Topic), kgo.ConsumeResetOffset(begin), kgo.AutoCommitMarks(),
		kgo.SessionTimeout(c.props.Millis("session.timeout.ms", 45*time.Second)))
}

func (c *consuming) poll(how ...kgo.Opt) error {
	if c.committed {
		how = append(how, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	client, err := c.connect(how...)
	if err != nil {
		return err
	}
	defer client.Close()
	c.patient.Store(true)
	for c.left != 0 {
		fetches := client.PollRecords(c.ctx, c.left) // below 1: all that there are
		if c.ctx.Err() != nil {
			break
		}
		if err := fetches.Err(); err != nil {
			return err
		}
		records := fetches.Records()
		if _, err := c.show(records); err != nil {
			return err
		}
		client.MarkCommitRecords(records...)
	}
	if c.group == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), answerTime)
	defer cancel()
	return cmp.Or(client.CommitMarkedOffsets(ctx), client.LeaveGroupContext(ctx))
}
