package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/waits"
)

// consumeWait holds --timeout and what its error reports.
type consumeWait struct {
	timeout time.Duration // Zero without the flag.
	// wantsAny is true if the command ends once it has printed the existing records, or else the first new one.
	wantsAny bool
	// printed and omitted count the records that the filter has selected and rejected.
	printed, omitted int
}

var errWaitExpired = errors.New("the timeout has expired")

// parseTimeout validates --timeout, which implies --follow.
func (c *consumeCmd) parseTimeout(f *pflag.FlagSet) error {
	switch {
	case !f.Changed("timeout"):
		return nil
	case c.wait.timeout <= 0:
		return usageError("invalid --timeout %v: must be positive, such as 10s", c.wait.timeout)
	case f.Changed("until"):
		return usageError("--until cannot be combined with --timeout, which waits for new records; use --count")
	}
	c.wait.wantsAny = c.remaining < 0 && !c.follow && c.group == "" && c.share.group == ""
	c.follow = true
	return nil
}

// runWithTimeout is like run, and applies --timeout. Its end acts like a signal, so a group commits what was printed.
func (c *consumeCmd) runWithTimeout() error {
	if c.wait.timeout == 0 {
		return c.run()
	}
	parent, wanted := c.ctx, c.remaining
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	defer time.AfterFunc(c.wait.timeout, func() { cancel(errWaitExpired) }).Stop()
	c.ctx = ctx
	err := c.run()

	hasExpired := errors.Is(context.Cause(ctx), errWaitExpired)
	isEndedByTimeout := hasExpired && (errors.Is(err, errSignaled) || errors.Is(err, context.Canceled))
	// Without --count, a member of a group and --follow read until the timeout.
	isOpenEnded := wanted < 0 && !c.wait.wantsAny
	switch {
	case err != nil && !isEndedByTimeout:
		return err
	case err == nil && (c.remaining == 0 || c.wait.printed > 0):
		return nil
	case !hasExpired:
		return errSignaled
	case isOpenEnded && c.wait.printed > 0:
		return nil
	}
	return c.timeoutError(parent, wanted)
}

// timeoutError says how far the command has come, and what its topics hold. wanted is the value of --count.
func (c *consumeCmd) timeoutError(ctx context.Context, wanted int) error {
	goal := "a record"
	if wanted > 0 {
		goal = humanize.Count(wanted, "record")
	} else if c.wait.printed > 0 {
		goal = "the remaining records"
	}
	progress := fmt.Sprint("printed ", c.wait.printed)
	if c.wait.omitted > 0 {
		progress += ", and skipped " + humanize.Count(c.wait.omitted, "record") + " that did not match"
	}
	topics := c.names
	if c.regex {
		topics = slices.Sorted(maps.Keys(c.source.Topics))
	}
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	var lines []string
	for _, topic := range topics {
		lines = append(lines, c.describeTopic(ctx, topic)...)
	}
	return exitErrorf(exitFailure, "timed out after %v waiting for %s in %s: %s%s", c.wait.timeout, goal,
		humanize.Line(strings.Join(c.names, ", ")), progress, waits.Indent(lines))
}

// describeTopic returns a line for each selected partition of a topic, or one that says why it cannot.
func (c *consumeCmd) describeTopic(ctx context.Context, topic string) (lines []string) {
	detail, err := c.Topic(ctx, topic)
	if admin.IsNotFound(err) {
		names := func() []string {
			listed, _ := c.ListTopics(ctx) // On error, no names are suggested.
			return listed.Names()
		}
		return []string{c.suggestIfNotFound(err, "topic", topic, names).Error()}
	} else if err != nil {
		return []string{fmt.Sprintf("failed to describe topic %s: %v", humanize.Name(topic), err)}
	}
	for _, p := range detail.Partitions {
		switch {
		case len(c.source.Partitions) > 0 && !slices.Contains(c.source.Partitions, p.Partition):
		case min(p.LogStartOffset, p.LastStableOffset, p.HighWatermark) < 0:
			lines = append(lines, fmt.Sprintf("%s-%d: its offsets are unavailable", topic, p.Partition))
		default:
			lines = append(lines,
				waits.DescribeLog(topic, p.Partition, p.LogStartOffset, p.LastStableOffset, p.HighWatermark))
		}
	}
	return lines
}
