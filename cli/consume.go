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

// consumeCmd holds the flags and the progress of the consume command.
type consumeCmd struct {
	commonFlags
	from, group, format   string
	partition             int32
	remaining             int // Number of records left to print. Negative means no limit.
	follow, readCommitted bool
	fromBeginning         bool
	isolationLevel        string

	*session
	topic   kadm.TopicDetail
	print   recordPrinter
	offsets map[int32]int64 // Next offset to read in each selected partition.
}

func consumeCommand() *cobra.Command {
	c := new(consumeCmd)
	cmd := &cobra.Command{
		Use:   "consume TOPIC",
		Short: "Print the records of a topic as JSON lines or in a custom format",
		Long: `Print the records of a topic as JSON lines or in a custom format.

By default, consume reads each partition in turn from the earliest offset to the current high
watermark, then exits. With --follow it keeps waiting for new records. With --group it starts at
the group's committed offsets and commits the records it prints.`,
		Args: requireArgs("topic", 1, 1),
		Example: `minikafka consume orders --follow
minikafka consume orders -f '%k: %s\n'
minikafka consume orders -o -10
minikafka consume orders -o @15m -n 100
minikafka consume orders --group billing`,
	}
	f := cmd.Flags()
	f.BoolVar(&c.follow, "follow", false, "keep waiting for new records")
	f.StringVarP(&c.from, "offset", "o", "earliest", "start position: earliest, latest, an offset, -10 (last ten of each partition), @15m (15 minutes ago) or @2026-01-31T12:00:00Z")
	f.StringVarP(&c.format, "format", "f", "", `kcat-style format: %t topic, %p partition, %o offset, %T timestamp in ms, %k key, %s value, %h headers, %K and %S lengths; \n newline`)
	f.IntVarP(&c.remaining, "count", "n", -1, "exit after this many records")
	f.StringVarP(&c.group, "group", "g", "", "resume from and commit this group's offsets; with --follow, join the group")
	f.Int32VarP(&c.partition, "partition", "p", -1, "consume only this partition")
	f.BoolVar(&c.fromBeginning, "from-beginning", false, "same as --offset earliest, which is the default")
	f.StringVar(&c.isolationLevel, "isolation-level", "", "read_committed or read_uncommitted (default: the isolation.level property, else read_uncommitted)")
	f.BoolVar(&c.readCommitted, "committed", false, "alias for --isolation-level read_committed")
	return withCompletion(withSession(cmd, &c.commonFlags, func(s *session, args []string) (err error) {
		if c.from, err = parsePosition(c.from); err != nil {
			return usageError("invalid --offset %w", err)
		}
		if c.fromBeginning && c.from != "oldest" {
			return usageError("--from-beginning conflicts with --offset")
		}
		if c.print, err = newRecordPrinter(c.format); err != nil {
			return err
		}
		if c.group != "" && c.partition >= 0 {
			return usageError("--partition %d cannot be combined with --group", c.partition)
		}
		c.session = s
		if err := c.resolveIsolationLevel(); err != nil {
			return err
		}
		if err = c.run(args[0]); errors.Is(err, kerr.TopicAuthorizationFailed) {
			return fmt.Errorf("failed to consume topic %s: %w", args[0], err)
		}
		return err
	}), (*session).topicNames)
}

// resolveIsolationLevel sets readCommitted from the flags, or else from the client properties.
func (c *consumeCmd) resolveIsolationLevel() error {
	if !slices.Contains([]string{"", "read_committed", "read_uncommitted"}, c.isolationLevel) {
		return usageError("invalid --isolation-level %s: must be read_committed or read_uncommitted", c.isolationLevel)
	}
	c.readCommitted = c.readCommitted || cmp.Or(c.isolationLevel, c.props["isolation.level"]) == "read_committed"
	return nil
}

// parsePosition converts an --offset or --to value to the syntax of admin.Cluster.SeekOffsets.
func parsePosition(text string) (string, error) {
	since, isTime := strings.CutPrefix(text, "@")
	if !isTime {
		if known, ok := map[string]string{"earliest": "oldest", "latest": "newest", "start": "oldest", "end": "newest"}[text]; ok {
			return known, nil
		}
		if _, err := strconv.ParseInt(text, 10, 64); err == nil {
			return text, nil
		}
	} else if ago, ok := admin.ParseDuration(strings.TrimPrefix(since, "-")); ok {
		return time.Now().Add(-ago).UTC().Format(time.RFC3339Nano), nil
	} else if ms, err := strconv.ParseInt(since, 10, 64); err == nil {
		return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano), nil
	} else {
		for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
			if timestamp, err := time.ParseInLocation(layout, since, time.Local); err == nil {
				return timestamp.UTC().Format(time.RFC3339Nano), nil
			}
		}
	}
	return "", fmt.Errorf("%q: must be earliest, latest, an offset, -N for the last N offsets, or a time such as @15m or @2026-01-31T12:00:00Z", text)
}

func (c *consumeCmd) run(topic string) error {
	if err := c.awaitTopic(topic); err != nil {
		return err
	}
	if c.group != "" {
		var stop func()
		// Catch signals so that the printed offsets are committed before exit.
		c.ctx, stop = signal.NotifyContext(c.ctx, os.Interrupt, syscall.SIGTERM)
		defer stop()
		if c.follow {
			return c.consumeAsGroupMember()
		}
	}
	endOffsets, err := c.initOffsets()
	if err != nil {
		return err
	}
	for _, p := range slices.Sorted(maps.Keys(c.offsets)) {
		if err = c.consumePartition(p, endOffsets[p]); err != nil {
			break
		}
	}
	switch {
	case c.group != "":
		return cmp.Or(c.commitOffsets(), err)
	case err != nil || !c.follow || c.remaining == 0:
		return err
	}
	return c.followPartitions()
}

// awaitTopic loads the topic's metadata. With --follow, it waits for the topic to be created.
func (c *consumeCmd) awaitTopic(topic string) (err error) {
	if c.topic, err = c.FindTopic(c.ctx, topic); !c.follow || !admin.IsNotFound(err) {
		return c.suggestIfNotFound(err, "topic", topic, c.topicNames)
	}
	_, _ = fmt.Fprintf(c.stderr, "waiting for topic %s, which does not exist yet\n", topic)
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

// initOffsets sets the starting offset of each selected partition and returns the current high
// watermarks.
func (c *consumeCmd) initOffsets() (endOffsets map[int32]int64, err error) {
	err = c.withTimeout(requestTimeout, func() error {
		if c.offsets, err = c.ResolveOffsets(c.ctx, c.topic, c.from); err != nil {
			return err
		}
		if endOffsets, err = c.ResolveOffsets(c.ctx, c.topic, "newest"); err != nil || c.group == "" {
			return err
		}
		return c.seekToCommitted()
	})
	if err != nil {
		return nil, err
	}
	if c.partition >= 0 {
		if _, ok := c.topic.Partitions[c.partition]; !ok {
			return nil, exitErrorf(exitNotFound, "topic %s has no partition %d: it has %s, numbered from 0", c.topic.Topic, c.partition, pluralize(len(c.topic.Partitions), "partition"))
		}
		maps.DeleteFunc(c.offsets, func(p int32, _ int64) bool { return p != c.partition })
	}
	for p := range c.topic.Partitions {
		_, hasStart := c.offsets[p]
		_, hasEnd := endOffsets[p]
		if (!hasStart || !hasEnd) && (c.partition < 0 || p == c.partition) {
			return nil, exitErrorf(exitUnavailable, "partition %d of %s has no leader; run minikafka topic show %[2]s for diagnostics, or select another with --partition", p, c.topic.Topic)
		}
	}
	return endOffsets, nil
}

// seekToCommitted moves the starting offsets to the group's committed offsets. It fails if the
// group has members.
func (c *consumeCmd) seekToCommitted() error {
	g, err := c.Group(c.ctx, c.group)
	if admin.IsNotFound(err) { // A new group has no committed offsets.
		return nil
	}
	if err != nil {
		return err
	}
	if len(g.Members) > 0 {
		return fmt.Errorf("group %s already has %s; join it with --follow or stop the other consumers", c.group, pluralize(len(g.Members), "member"))
	}
	for _, o := range g.Offsets {
		if _, ok := c.offsets[o.Partition]; ok && o.Topic == c.topic.Topic && o.Committed >= 0 {
			c.offsets[o.Partition] = max(o.Committed, o.LogStartOffset)
		}
	}
	return nil
}

// consumePartition prints the records of partition p up to, but not including, offset end.
func (c *consumeCmd) consumePartition(p int32, end int64) error {
	opts := kgo.ProcessFetchPartitionOpts{Topic: c.topic.Topic, Partition: p}
	if c.readCommitted {
		opts.IsolationLevel = kgo.ReadCommitted()
	}
	// A signal stops the loop; the caller then commits the printed offsets.
	for c.offsets[p] < end && c.remaining != 0 && c.ctx.Err() == nil {
		resp, err := c.Fetch(c.ctx, c.topic, p, c.offsets[p], c.readCommitted)
		// The partition leader may have changed.
		if code := new(kerr.Error); errors.As(err, &code) && code.Retriable {
			if err = c.withTimeout(requestTimeout, func() error { return c.awaitLeader(p) }); err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		opts.Offset = c.offsets[p]
		read, next := kgo.ProcessFetchPartition(opts, resp, kgo.DefaultDecompressor(), nil)
		if read.Err != nil {
			return read.Err
		}
		// The remaining offsets are blocked by an open transaction or were removed by compaction.
		if next == c.offsets[p] {
			return nil
		}
		read.Records = slices.DeleteFunc(read.Records, func(r *kgo.Record) bool { return r.Offset >= end })
		if all, err := c.printRecords(read.Records); err != nil || !all {
			return err
		}
		c.offsets[p] = min(next, end)
	}
	return nil
}

// awaitLeader polls the topic metadata until partition p has a leader.
func (c *consumeCmd) awaitLeader(p int32) error {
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

// printRecords prints records until --count is reached and reports whether it printed all of them.
func (c *consumeCmd) printRecords(records []*kgo.Record) (all bool, err error) {
	for _, r := range records {
		if c.remaining == 0 {
			return false, c.out.Flush()
		}
		if err := c.print(c.out, r); err != nil {
			return false, err
		}
		c.remaining--
		if c.offsets != nil {
			c.offsets[r.Partition] = r.Offset + 1
		}
	}
	return true, c.out.Flush()
}

// commitOffsets commits the offsets that follow the last printed records.
func (c *consumeCmd) commitOffsets() error {
	offsets := kadm.Offsets{}
	for p, offset := range c.offsets {
		offsets.AddOffset(c.topic.Topic, p, offset, -1)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), requestTimeout)
	defer cancel()
	return c.CommitAllOffsets(ctx, c.group, offsets)
}

// followPartitions prints new records from the current offsets, without joining a group.
func (c *consumeCmd) followPartitions() error {
	from := map[int32]kgo.Offset{}
	for p, offset := range c.offsets {
		from[p] = kgo.NewOffset().At(offset)
	}
	return c.pollAndPrint(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{c.topic.Topic: from}))
}

// consumeAsGroupMember joins the group and prints the records of the assigned partitions.
func (c *consumeCmd) consumeAsGroupMember() error {
	resetOffset := kgo.NewOffset().AtStart()
	switch c.from {
	case "oldest":
	case "newest":
		resetOffset = kgo.NewOffset().AtEnd()
	default:
		return usageError("--offset must be earliest or latest with --group and --follow; use minikafka group reset for other positions")
	}
	return c.pollAndPrint(kgo.ConsumerGroup(c.group), kgo.ConsumeTopics(c.topic.Topic), kgo.ConsumeResetOffset(resetOffset), kgo.AutoCommitMarks(),
		kgo.SessionTimeout(c.props.Millis("session.timeout.ms", 45*time.Second)))
}

func (c *consumeCmd) pollAndPrint(opts ...kgo.Opt) error {
	if c.readCommitted {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	client, err := c.newClient(opts...)
	if err != nil {
		return err
	}
	defer client.Close()
	c.reportOutages.Store(true)
	for c.remaining != 0 {
		// A limit below 1 returns all buffered records.
		fetches := client.PollRecords(c.ctx, c.remaining)
		if c.ctx.Err() != nil {
			break
		}
		if err := fetches.Err(); err != nil {
			return err
		}
		records := fetches.Records()
		if _, err := c.printRecords(records); err != nil {
			return err
		}
		client.MarkCommitRecords(records...)
	}
	if c.group == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), requestTimeout)
	defer cancel()
	return cmp.Or(client.CommitMarkedOffsets(ctx), client.LeaveGroupContext(ctx))
}
