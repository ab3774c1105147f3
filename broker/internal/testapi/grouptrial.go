package testapi

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/groupcoord"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
	"minikafka/records/recordwriter"
)

const (
	// quietTime is how long output may follow a commit, and missingOutputTime how long it may if it is missing.
	quietTime         = 3 * time.Second
	missingOutputTime = 10 * time.Second
	// stopTime is how long a group has no member before its application counts as stopped. kafka-go takes 19 s
	// to join again after an eviction.
	stopTime          = 30 * time.Second
	trialPollInterval = 50 * time.Millisecond
)

// counts holds a number of committed records by topic. It has no zeros.
type counts map[string]int

// String returns a phrase such as "1 record in bills and 2 records in mails".
func (c counts) String() string {
	var parts []string
	for _, topic := range slices.Sorted(maps.Keys(c)) {
		parts = append(parts, humanize.Count(c[topic], "record")+" in "+topic)
	}
	if len(parts) == 0 {
		return "no record in any topic"
	}
	return strings.Join(parts, " and ")
}

// input is a record that a step sends.
type input struct {
	value  *Data
	output counts // What the application writes for it without a fault.
	offset int64
}

// trial is what the broker has seen during one step.
type trial struct {
	start      time.Time
	before     map[groupcoord.Partition]committedRange
	inputs     []input
	faultStage int           // The index of the stage that meets the step's fault.
	committed  int           // The number of inputs that the group has committed.
	commitTime time.Duration // How long the last wait for the commit has taken.
	written    counts        // The output since the step's start, without the background topics.
	// ends has the offset after the last record of each partition that has received an input or an output.
	ends   map[groupcoord.Partition]int64
	events []activity.Event // Those of all brokers since start.
	// hasMovedInput is true if a topic outside the usual output has probably received the first input: a record
	// has its key or contains its value, or the topic was empty. Any other may be a rare heartbeat.
	hasMovedInput bool
	// mayShareCommit is true if the second input was sent before the first was committed.
	mayShareCommit bool
	// lacksIdempotence has the topics in which a record has no producer ID.
	lacksIdempotence map[string]bool
	// hasStopped is true if the group has lost a member for long during the step, and isStopped if it still has none.
	hasStopped, isStopped bool
}

func (tr *trial) isCommitted() bool { return tr.committed == len(tr.inputs) }

// expected returns the output that the committed inputs have without a fault.
func (tr *trial) expected() counts {
	total := counts{}
	for _, in := range tr.inputs[:tr.committed] {
		for topic, n := range in.output {
			total[topic] += n
		}
	}
	return total
}

func (t *groupTest) partition() groupcoord.Partition {
	return groupcoord.Partition{Topic: t.original.Topic, Index: t.original.Partition}
}

func sleep(ctx context.Context, d time.Duration) error {
	clock.Sleep(ctx, clock.Real(), d)
	return ctx.Err()
}

// readRanges returns the ranges of the partitions of all user topics.
func (t *groupTest) readRanges(ctx context.Context) (all map[groupcoord.Partition]committedRange, err error) {
	ctx, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	err = await(ctx, "the offsets of all topics", func() error {
		n, err := t.kit.latestBroker()
		if err != nil {
			return err
		}
		all = map[groupcoord.Partition]committedRange{}
		for topic := range n.Cluster.Image().Topics() {
			if topics.Lookup(topic.Name).Name != "" {
				continue
			}
			ranges, err := t.kit.committedRanges(ctx, topic)
			if err != nil {
				return err
			}
			for i, r := range ranges {
				all[groupcoord.Partition{Topic: topic.Name, Index: int32(i)}] = r
			}
		}
		return nil
	})
	return all, err
}

// runTrial notes the ends of all topics, sends a record, and observes its commit and its output.
func (t *groupTest) runTrial(ctx context.Context, in input, timeout time.Duration) (*trial, error) {
	before, err := t.readRanges(ctx)
	if err != nil {
		return nil, err
	}
	tr := &trial{start: time.Now(), before: before}
	if err := t.send(ctx, tr, in); err != nil {
		return nil, err
	}
	return tr, t.observe(ctx, tr, timeout)
}

// send writes a record with the original's key, headers and partition.
func (t *groupTest) send(ctx context.Context, tr *trial, in input) error {
	ctx, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	o := &t.original
	record := &recordwriter.Record{Partition: o.Partition, HasPartition: true}
	record.Key.Data, record.Value.Data = o.Key.bytes(), in.value.bytes()
	for _, h := range o.Headers {
		record.Headers = append(record.Headers,
			recordwriter.Header{Name: h.Key, Value: recordwriter.Field{Data: h.Value.bytes()}})
	}
	seeded, err := t.kit.Seed(ctx, SeedRequest{Topic: o.Topic, Records: seedRecords{record}})
	if err != nil {
		return err
	}
	in.offset = seeded.Records[0].Offset
	tr.inputs = append(tr.inputs, in)
	return nil
}

// observe waits for the commit of all inputs and for the output that follows it, and sets tr.written.
func (t *groupTest) observe(ctx context.Context, tr *trial, timeout time.Duration) error {
	start := time.Now()
	if err := t.awaitCommit(ctx, tr, timeout); err != nil {
		return err
	}
	tr.commitTime = time.Since(start)
	for waited := time.Duration(0); ; {
		if err := sleep(ctx, time.Second); err != nil {
			return err
		}
		waited += time.Second
		openTopic, err := t.countOutput(ctx, tr)
		isMissing := t.isOutputMissing(tr)
		mayFollow := isMissing || (t.usual == nil && len(tr.written) == 0) || len(t.findLaggingGroups(tr)) > 0
		switch {
		case err != nil:
			return err
		case t.awaitsLaterStage(tr) && time.Since(start) < max(timeout, t.timeout):
			waited = 0
		case waited < quietTime:
		case waited < missingOutputTime && mayFollow:
		case isMissing && openTopic != "":
			return cannotTell("A transaction is open in %s, and may hide the output. "+
				"Wait until it has timed out.", openTopic)
		default:
			return nil
		}
	}
}

// awaitCommit returns when the group has committed all inputs, or without an error if:
//   - It has had a member for timeout. That time starts again when it has joined again, at most twice.
//   - It has had no member for stopTime, and then for t.timeout, in which the user could restart it.
func (t *groupTest) awaitCommit(ctx context.Context, tr *trial, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	lastMemberAt := time.Now()
	lastIntactAt := time.Now() // When no member was disconnected.
	for rejoins, wasEmpty := 0, false; ; {
		g, err := t.kit.describeMembership(ctx, t.req.Group)
		if err != nil {
			return cannotTell("The group is not available: %v.", err)
		}
		if g == nil {
			return cannotTell("The group was deleted during the test.")
		}
		if t.updateCommitted(ctx, tr, g) {
			return nil
		}

		hasMember := slices.ContainsFunc(g.Members, isConnected)
		if !slices.ContainsFunc(g.Members, isDisconnected) {
			lastIntactAt = time.Now()
		}
		// A client that has only lost its connection has a new one by then.
		if hasMember && time.Since(lastIntactAt) > quietTime {
			t.evictDisconnected(ctx, g)
			tr.hasStopped = true
		}
		if hasMember && wasEmpty && rejoins < 2 {
			rejoins++
			deadline = time.Now().Add(timeout)
		}
		wasEmpty = !hasMember

		switch {
		case hasMember:
			lastMemberAt = time.Now()
			tr.isStopped = false
			if time.Now().After(deadline) {
				return nil
			}
		case time.Since(lastMemberAt) > stopTime+t.timeout:
			return nil
		case time.Since(lastMemberAt) > stopTime && !tr.isStopped:
			tr.hasStopped = true
			tr.isStopped = true
			t.emit(GroupTestUpdate{Notice: fmt.Sprintf("%s has had no member for %v. If its process has exited, "+
				"restart it within %v, and the test continues.", t.name, stopTime, t.timeout)})
		}
		if err := sleep(ctx, trialPollInterval); err != nil {
			return err
		}
	}
}

// evictDisconnected spares a restarted application the wait for the session of its former member.
func (t *groupTest) evictDisconnected(ctx context.Context, g *groupcoord.Membership) {
	for _, m := range g.Members {
		if m.IsDisconnected {
			_, _ = t.kit.Evict(ctx, EvictRequest{Group: g.Group, Member: m.ID}) // It may have expired.
		}
	}
}

func isDisconnected(m groupcoord.Member) bool { return m.IsDisconnected }

// updateCommitted sets tr.committed, and reports whether the group has finished all inputs. Kafka Streams has
// not while a repartition topic has lag.
func (t *groupTest) updateCommitted(ctx context.Context, tr *trial, g *groupcoord.Membership) bool {
	for _, topic := range g.Topics {
		if isStreamsTopic(g, topic) && t.kit.checkCaughtUp(ctx, AwaitCaughtUpRequest{g.Group, topic}) != nil {
			return false
		}
	}
	for tr.committed < len(tr.inputs) && tr.inputs[tr.committed].offset < g.Committed[t.partition()] {
		tr.committed++
	}
	return tr.isCommitted()
}

// countOutput sets what tr holds about the output, and returns an output topic with an open transaction, if any.
func (t *groupTest) countOutput(ctx context.Context, tr *trial) (openTopic string, err error) {
	ranges, err := t.readRanges(ctx)
	if err != nil {
		return "", err
	}
	tr.written = counts{}
	tr.ends = map[groupcoord.Partition]int64{}
	tr.lacksIdempotence = map[string]bool{}
	tr.events = t.kit.readEvents(tr.start)
	for p, r := range ranges {
		if t.background[p.Topic] || t.isInternalToOtherGroup(p.Topic) {
			continue
		}
		if r.end < r.highWatermark && t.usual[p.Topic] > 0 {
			openTopic = p.Topic
		}
		from := tr.before[p].highWatermark
		// Kafka Streams deletes the records of a repartition topic that it has processed.
		if isStreamsTopic(t.group, p.Topic) && !strings.HasSuffix(p.Topic, changelogSuffix) {
			continue
		}
		if r.start > from || r.end < tr.before[p].end {
			return "", cannotTell("Records of %s were deleted during the test, as by a reset.", p.Topic)
		}
		err := r.scan(ctx, from, func(record *kgo.Record) bool {
			tr.written[p.Topic]++
			tr.ends[p] = record.Offset + 1
			if t.usual[p.Topic] == 0 && p.Topic != t.original.Topic {
				tr.hasMovedInput = tr.hasMovedInput || t.sizes[p.Topic] == 0 || t.resemblesInput(record, tr.inputs[0])
			}
			tr.lacksIdempotence[p.Topic] = tr.lacksIdempotence[p.Topic] || record.ProducerID < 0
			return true
		})
		if err != nil {
			return "", err
		}
	}
	if tr.written[t.original.Topic] != len(tr.inputs) {
		return "", otherRecordsError(t.original.Topic)
	}
	delete(tr.written, t.original.Topic)
	return openTopic, nil
}

// readEvents returns the events of all brokers that have had an action since a time.
func (k *Kit) readEvents(since time.Time) (events []activity.Event) {
	for _, r := range k.allNodes() {
		if snapshot := r.Activity.Snapshot(); snapshot != nil {
			events = append(events, snapshot.Events...)
		}
	}
	return slices.DeleteFunc(events, func(e activity.Event) bool { return e.Last.Before(since) })
}

func (t *groupTest) resemblesInput(record *kgo.Record, in input) bool {
	key, value := t.original.Key.bytes(), in.value.bytes()
	return (len(key) > 0 && bytes.Equal(record.Key, key)) || (len(value) > 0 && bytes.Contains(record.Value, value))
}
