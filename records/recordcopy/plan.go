package recordcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordmask"
	"minikafka/records/recordreader"
)

// Plan checks the copy, and returns its side effects. It changes nothing. It must be called once, before Run.
func (c *Copier) Plan(ctx context.Context) (effects admin.Effects, err error) {
	sourceAccess := requestAccess(ctx, c.source.Cluster.Cluster)
	destinationAccess := requestAccess(ctx, c.destination.Cluster.Cluster)
	if c.Selected, err = c.source.Select(ctx, c.options.From, c.options.Until); err != nil {
		return nil, SourceSide.blame(err)
	}
	names := c.addTopics()
	if err := c.planTargets(ctx); err != nil {
		return nil, DestinationSide.blame(err)
	}
	if err := c.checkExposures(ctx); err != nil {
		return nil, err
	}
	for _, t := range c.Topics {
		effects = append(effects, c.planTable(t)...)
	}
	for _, t := range c.Topics {
		found, err := c.skipPresent(ctx, t)
		if err != nil {
			return nil, err
		}
		effects = slices.Concat(effects, t.target.Effects, found)
	}
	remasked, err := c.checkContinuedMasks(ctx)
	if err != nil {
		return nil, err
	}
	effects = append(effects, remasked...)
	losses, err := c.checkFirstRecords(ctx)
	if err == nil {
		err = c.checkMasks(ctx)
	}
	if err == nil { // These records may have shown that a mask selects an object, or lack its data.
		err = c.checkExposures(ctx)
	}
	if err != nil {
		return nil, err
	}
	return slices.Concat(effects, losses, admin.CopyAccessEffects(sourceAccess(), destinationAccess(), names)), nil
}

// Warnings returns what a user should know about a planned copy, although it needs no consent.
func (c *Copier) Warnings() (warnings []string) {
	for _, t := range c.Topics {
		if t.AlreadyPresent > 0 && !c.masker.IsEmpty() {
			warnings = append(warnings, fmt.Sprintf("the records that %s already has keep the pseudonyms of their "+
				"run; to mask all alike, %s", humanize.Name(t.Destination), c.DescribeFreshStart()))
		}
		if t.target.IsPolicyGuessed {
			warnings = append(warnings, fmt.Sprintf("the configs of %s cannot be read without the DescribeConfigs "+
				"ACL, so %s gets the destination's default cleanup policy and retention", t.Source, t.Destination))
		}
	}
	return warnings
}

// requestAccess starts to read the ACLs of a cluster. They count as hidden if they cannot be read.
func requestAccess(ctx context.Context, cluster *admin.Cluster) (await func() admin.Access) {
	const timeout = 10 * time.Second
	return admin.InBackground(func() admin.Access {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		access, err := cluster.ReadAccess(ctx)
		if err != nil {
			return admin.Access{HasAuthorizer: true, IsHidden: true, Err: err}
		}
		return access
	})
}

// addTopics divides c.Selected among c.Topics, and returns their names.
func (c *Copier) addTopics() (names []admin.TopicCopy) {
	var t *Topic
	for _, r := range c.Selected {
		if t == nil || t.Source != r.Topic {
			t = &Topic{Source: r.Topic, Destination: cmp.Or(c.options.As, r.Topic)}
			c.Topics = append(c.Topics, t)
			names = append(names, admin.TopicCopy{Source: t.Source, Copy: t.Destination})
		}
		t.selected, t.ranges = append(t.selected, r), append(t.ranges, r)
	}
	return names
}

// planTargets sets the targets of all topics. Meanwhile, it fetches the records that checkFirstRecords usually needs.
func (c *Copier) planTargets(ctx context.Context) error {
	const maxConcurrentTopics = 16
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var prefetch sync.WaitGroup
	defer prefetch.Wait()
	reader, windows := c.source.NewReader(), firstOffsets(c.listUnchecked(), FirstCheckedOffsets)
	prefetch.Go(func() { reader.Prefetch(ctx, windows) })

	for topics := range slices.Chunk(c.Topics, maxConcurrentTopics) {
		if err := c.destination.Cluster.Request(ctx, func(ctx context.Context) error {
			errs := make([]error, len(topics))
			var wg sync.WaitGroup
			for i, t := range topics {
				wg.Go(func() { errs[i] = c.planTarget(ctx, t) })
			}
			wg.Wait()
			return cmp.Or(errs...)
		}); err != nil {
			cancel()
			return err
		}
	}
	return nil
}

func (c *Copier) planTarget(ctx context.Context, t *Topic) (err error) {
	to := c.destination.Cluster
	if err := to.GuardRecords(ctx, t.Destination); err != nil {
		return err
	}
	t.target, err = to.PlanCopyTarget(ctx, c.source.Cluster.Cluster, c.source.Topics[t.Source], t.Destination)
	if errors.Is(err, admin.ErrInvalidArgument) {
		return fmt.Errorf("%w; choose another cluster, or another name with --as", err)
	} else if err != nil {
		return err
	}
	has, needs := len(t.target.Topic.Partitions), int(t.ranges[len(t.ranges)-1].Partition)+1
	if t.isMissing = has == 0; !t.isMissing && has < needs {
		return admin.Errorf(admin.ErrRejected, "topic %s has %s, but the records need %d; add some with "+
			"minikafka topic alter %[1]s --partitions %[3]d, or choose another name with --as",
			t.Destination, humanize.Count(has, "partition"), needs)
	}
	if t.isMissing && t != c.Topics[0] { // Its creation follows other writes.
		return to.WithDryRun().CreateCopyTarget(ctx, t.target)
	}
	return nil
}

// FirstCheckedOffsets is the least number of offsets of each partition whose timestamps and schemas Plan checks.
const FirstCheckedOffsets = 100

// uncheckedRange holds the offsets of a partition in which checkFirstRecords has yet to look.
type uncheckedRange struct {
	*recordreader.Range // An element of topic.ranges.
	topic               *Topic
	limit               int64 // Whatever the filters select, the count does not end the copy before this offset.
	hasSelected         bool
}

func (c *Copier) listUnchecked() (ranges []uncheckedRange) {
	remaining := int64(c.remaining)
	if remaining < 0 {
		remaining = math.MaxInt64
	}
	for _, t := range c.Topics {
		for i, r := range t.ranges {
			if offsets := min(r.End-r.Start, remaining); offsets > 0 {
				ranges = append(ranges, uncheckedRange{Range: &t.ranges[i], topic: t, limit: r.Start + offsets})
				remaining -= offsets
			}
		}
	}
	return ranges
}

// firstOffsets returns the ranges of up to width offsets with which those of pending start.
func firstOffsets(pending []uncheckedRange, width int64) []recordreader.Range {
	windows := make([]recordreader.Range, len(pending))
	for i, u := range pending {
		windows[i] = *u.Range
		windows[i].End = min(u.limit, u.Start+width)
	}
	return windows
}

// checkFirstRecords returns the effects that the first selected records of each partition reveal. Those are the oldest,
// and usually have the schemas of the others. Checking all would read the source twice. It advances the ranges past
// what the filters omit before these records.
func (c *Copier) checkFirstRecords(ctx context.Context) (effects admin.Effects, _ error) {
	const widthGrowth = 8
	pending := c.listUnchecked()
	for width := int64(FirstCheckedOffsets); len(pending) > 0; width *= widthGrowth {
		windows := firstOffsets(pending, width)
		if err := c.scanChunks(ctx, checking, windows, func(chunk *recordreader.Chunk) error {
			return c.eachSelected(ctx, chunk.Records, func(r *kgo.Record) error {
				pending[chunk.Index].hasSelected = true
				found, err := c.checkRecord(ctx, pending[chunk.Index].topic, r)
				effects = append(effects, found...)
				return err
			})
		}); err != nil {
			return nil, err
		}
		var next []uncheckedRange
		for i, u := range pending {
			if u.hasSelected {
				continue
			}
			u.Start = windows[i].Start
			if isBlocked := u.Start < windows[i].End; !isBlocked && u.Start < u.limit {
				next = append(next, u)
			}
		}
		pending = next
	}
	return effects, nil
}

// checkRecord returns the effects of copying r.
func (c *Copier) checkRecord(ctx context.Context, t *Topic, r *kgo.Record) (admin.Effects, error) {
	r, err := c.mask(ctx, r)
	if errors.Is(err, recordmask.ErrUnmaskable) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if c.schemas != nil {
		err = c.schemas.Check(ctx, r, t.Destination)
	}
	return t.findEffects(r, c.pass.now, err)
}
