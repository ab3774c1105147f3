package cli

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordfilter"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
)

// recordSelection holds the flags with which a command selects records, and the source that they describe. A command
// calls register, parseRange, connect, parseDecoding and loadTopics, in this order.
type recordSelection struct {
	names       []string // The arguments: topic names, or patterns with --regex.
	regex       bool
	from, until string
	decoding    recordDecoding
	// follow makes loadTopics wait for missing topics.
	follow bool

	*session
	source   recordscan.Source
	patterns []*regexp.Regexp
	// awaitedTopics lists the topics that did not exist when the command started.
	awaitedTopics []string
}

// register adds the flags that select partitions, offsets and records.
func (c *recordSelection) register(f *pflag.FlagSet) {
	f.StringVar(&c.from, "offset", "earliest",
		"start position: earliest, latest, an offset, -10 (last ten of each partition), @15m (15 minutes ago) or @2026-01-31T12:00:00Z")
	f.StringVar(&c.until, "until", "latest", "end position, exclusive, in the same form as --offset")
	f.Int32SliceVarP(&c.source.Partitions, "partition", "p", nil, "read only these partitions, such as 0,3")
	c.decoding.register(f)
}

// parseRange validates the flags that select topics, partitions and offsets.
func (c *recordSelection) parseRange() (err error) {
	if c.from, err = parsePosition(c.from); err != nil {
		return usageError("invalid --offset %w", err)
	}
	if c.until, err = parsePosition(c.until); err != nil {
		return usageError("invalid --until %w", err)
	}
	start, startErr := strconv.ParseUint(c.from, 10, 63)
	end, endErr := strconv.ParseUint(c.until, 10, 63)
	since, until := recordfilter.ParseBound(c.from), recordfilter.ParseBound(c.until)
	switch {
	case since != nil && until != nil && *until < *since:
		return usageError("--until @%s is before --offset @%s", c.until, c.from)
	case startErr == nil && endErr == nil && end < start:
		return usageError("--until %d is before --offset %d", end, start)
	case !c.regex:
		return nil
	case len(c.source.Partitions) > 0:
		return usageError("--partition %s cannot be combined with --regex", humanize.IDs(c.source.Partitions, ","))
	}
	for i, name := range c.names {
		c.names[i] = "^(?:" + name + ")$"
		pattern, err := regexp.Compile(c.names[i])
		if err != nil {
			return usageError("invalid --regex %s: %w", name, err)
		}
		c.patterns = append(c.patterns, pattern)
	}
	return nil
}

// connect makes c read from the cluster of s, and print its warnings there.
func (c *recordSelection) connect(s *session) {
	c.session, s.IsConsumer = s, true
	c.source.Cluster = s.recordCluster()
	c.source.OnUndecodable = c.reportDecodeFailure
	c.source.OnDeleted = func(r recordreader.Range) {
		c.printNotice("warning: offsets %d to %d of %s-%d were deleted before they were read",
			r.Start, r.End-1, r.Topic, r.Partition)
	}
}

// recordCluster returns the session's cluster for the record engine.
func (s *session) recordCluster() recordscan.Cluster {
	return recordscan.Cluster{
		Cluster: s.Cluster, BeforeWait: s.noticeIfSlow,
		HasUnreachableBroker: func() bool { return s.unreachable.Load() != nil },
	}
}

// loadTopics gives the source the metadata of the selected topics.
func (c *recordSelection) loadTopics() (err error) {
	if c.regex {
		c.source.Topics, err = c.findMatchingTopics()
	} else {
		c.source.Topics, err = c.findNamedTopics()
	}
	c.requireAccess("topic", "read", slices.Sorted(maps.Keys(c.source.Topics))...)
	return err
}

// findNamedTopics also returns the topics up to one that has failed.
func (c *recordSelection) findNamedTopics() (_ kadm.TopicDetails, err error) {
	var listed kadm.TopicDetails
	if len(c.names) > 1 {
		listed, _ = c.ListTopics(c.ctx, c.names...) // awaitTopic explains a failure.
	}
	topics := kadm.TopicDetails{}
	for _, name := range c.names {
		if t, ok := listed[name]; ok && t.Err == nil {
			topics[name] = t
		} else if topics[name], err = c.awaitTopic(name); err != nil {
			break
		}
	}
	return topics, err
}

func (c *recordSelection) findMatchingTopics() (kadm.TopicDetails, error) {
	topics, err := c.ListTopics(c.ctx)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(topics, func(name string, _ kadm.TopicDetail) bool { return !c.matchesPattern(name) })
	if patterns := strings.Join(c.names, " or "); len(topics) == 0 && !c.follow {
		return nil, exitErrorf(exitNotFound, "no topic matches %s; see minikafka topic list", patterns)
	} else if len(topics) == 0 {
		_, _ = fmt.Fprintf(c.stderr, "waiting for a topic that matches %s\n", patterns)
	}
	return topics, nil
}

func (c *recordSelection) matchesPattern(topic string) bool {
	return slices.ContainsFunc(c.patterns, func(p *regexp.Regexp) bool { return p.MatchString(topic) })
}

// awaitTopic returns a topic's metadata. With --follow, it waits for the topic to be created.
func (c *recordSelection) awaitTopic(name string) (kadm.TopicDetail, error) {
	t, err := c.FindTopic(c.ctx, name)
	if !c.follow || !admin.IsNotFound(err) {
		return t, c.suggestIfNotFound(err, "topic", name, c.topicNames)
	}
	_, _ = fmt.Fprintf(c.stderr, "waiting for topic %s, which does not exist yet\n", name)
	c.awaitedTopics = append(c.awaitedTopics, name)
	for admin.IsNotFound(err) {
		if !kclient.Sleep(c.ctx, 100*time.Millisecond) {
			return t, c.ctx.Err()
		}
		t, err = c.FindTopic(c.ctx, name)
	}
	return t, err
}
