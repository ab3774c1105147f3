package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordmask"
	"minikafka/records/recordreader"
)

// This file holds what copy checks before it writes.

// plan sets c.topics, and returns the effects of copying them. It changes nothing.
func (c *copyCmd) plan() (effects admin.Effects, err error) {
	from, to := &c.source, c.destination
	sourceAccess, destinationAccess := from.requestAccess(), to.requestAccess()
	err = from.loadTopics()
	from.requireAccess("topic", "read", slices.Sorted(maps.Keys(from.topics))...)
	var ranges []recordreader.Range
	if err == nil {
		ranges, err = from.initRanges()
	}
	if err != nil {
		return nil, c.from.explain(err)
	}
	c.sameStart, c.count = c.describeSameStart(ranges), from.remaining
	var names []admin.TopicCopy
	for _, source := range from.topics.Sorted() {
		t := &topicCopy{Source: source.Topic, Destination: cmp.Or(c.as, source.Topic)}
		count := 0
		for count < len(ranges) && ranges[count].Topic == t.Source {
			count++
		}
		t.selected, t.ranges, ranges = slices.Clone(ranges[:count]), ranges[:count], ranges[count:]
		c.topics = append(c.topics, t)
		names = append(names, admin.TopicCopy{Source: t.Source, Copy: t.Destination})
	}
	// checkFirstRecords usually needs these records. The read is discarded if another one comes first.
	c.startEarlyRead(firstOffsets(c.listUnchecked(), firstCheckedOffsets))
	defer c.stopEarlyRead()
	const maxConcurrentTopics = 16
	for batch := range slices.Chunk(c.topics, maxConcurrentTopics) {
		if err := to.withTimeout(requestTimeout, func() error { return c.planTargets(batch) }); err != nil {
			return nil, c.to.explain(err)
		}
	}
	if err := c.checkExposures(); err != nil {
		return nil, err
	}
	for _, t := range c.topics {
		effects = append(effects, c.planTable(t)...)
	}
	for _, t := range c.topics {
		found, err := c.skipPresent(t)
		if err != nil {
			return nil, err
		}
		rekeyed, err := c.checkMaskedKeys(t)
		if err != nil {
			return nil, err
		}
		effects = slices.Concat(effects, t.target.Effects, found, rekeyed)
	}
	losses, err := c.checkFirstRecords()
	if err == nil {
		err = c.checkMasks()
	}
	if err == nil { // These records may have shown that a mask selects an object, or lack its data.
		err = c.checkExposures()
	}
	if err != nil {
		return nil, err
	}
	return slices.Concat(effects, losses, admin.CopyAccessEffects(sourceAccess(), destinationAccess(), names)), nil
}

// planTargets sets the targets of topics concurrently.
func (c *copyCmd) planTargets(topics []*topicCopy) error {
	errs := make([]error, len(topics))
	var wg sync.WaitGroup
	for i, t := range topics {
		wg.Go(func() { errs[i] = c.planTarget(t) })
	}
	wg.Wait()
	for i, t := range topics {
		c.destination.requireAccess("topic", "write", t.Destination)
		if errs[i] != nil {
			return errs[i]
		}
		if len(t.target.Topic.Partitions) == 0 {
			c.destination.requireAccess("topic", "create", t.Destination)
		}
	}
	return nil
}

func (c *copyCmd) planTarget(t *topicCopy) (err error) {
	to := c.destination
	if err := to.GuardRecords(to.ctx, t.Destination); err != nil {
		return err
	}
	t.target, err = to.PlanCopyTarget(to.ctx, c.source.Cluster, c.source.topics[t.Source], t.Destination)
	if errors.Is(err, admin.ErrInvalidArgument) {
		return usageError("%w; choose another cluster, or another name with --as", err)
	} else if err != nil {
		return err
	}
	has, needs := len(t.target.Topic.Partitions), int(t.ranges[len(t.ranges)-1].Partition)+1
	if has > 0 && has < needs {
		return exitErrorf(exitFailure, "topic %s has %s, but the records need %d; add some with minikafka topic alter "+
			"%[1]s --partitions %[3]d, or choose another name with --as",
			t.Destination, humanize.Count(has, "partition"), needs)
	}
	if has == 0 && t != c.topics[0] { // Its creation follows other writes.
		return to.WithDryRun().CreateCopyTarget(to.ctx, t.target)
	}
	return nil
}

// requestAccess starts to read the ACLs of the cluster. They count as hidden if they cannot be read.
func (s *session) requestAccess() (await func() admin.Access) {
	ctx, cancel := context.WithTimeout(s.ctx, requestTimeout)
	return admin.InBackground(func() admin.Access {
		defer cancel()
		access, err := s.ReadAccess(ctx)
		if err != nil {
			return admin.Access{HasAuthorizer: true, IsHidden: true}
		}
		return access
	})
}

func (c *copyCmd) needsInspection() bool { return !c.isInspected && c.masker.CanExpose() }

// checkExposures returns an error if a mask leaves a field of its name, or of a name that it covers, readable, or if
// keys or headers hold masked data. Any record can be the first to show that, such as the first update among change
// events. So it reads all selected records, but only once, and not before the masks can have such a fault.
func (c *copyCmd) checkExposures() error {
	if !c.needsInspection() {
		return nil
	}
	c.isInspected = true
	exposed := new(recordmask.ExposedError)
	early, err := c.inspect(c.count, exposed)
	if err == nil {
		_, err = c.inspect(early, exposed)
	}
	for i := 0; i < len(c.topics) && err == nil && c.masker.HasUnchecked(); i++ {
		err = c.checkSample(c.topics[i])
	}
	switch {
	case err != nil || len(exposed.Exposures) == 0:
		return err
	case c.hasChanged:
		return exitErrorf(exitFailure, "%w\nThe records that were copied so far can have that field", exposed)
	}
	return exitErrorf(exitFailure, "%w", exposed)
}

// sampledRecords is the number of records with a value that checkSample reads in each partition.
const sampledRecords = 1000

// checkSample returns an error if the first records of t, selected or not, show that keys or headers hold masked data.
// The selection can have the tombstone of a key without its value.
func (c *copyCmd) checkSample(t *topicCopy) error {
	from := &c.source
	masker, _ := recordmask.New(c.masks, c.keeps) // What c.masker learns must come from the selection.
	topic := consumeCmd{
		session: from.session, partitions: from.partitions, topics: kadm.TopicDetails{t.Source: from.topics[t.Source]},
	}
	ranges, err := topic.listPartitions()
	if err != nil {
		return c.from.explain(err)
	}
	for i := 0; i < len(ranges) && err == nil; i++ {
		remaining := sampledRecords
		err = c.scanAll(ranges[i:i+1], "checking the masks", func(_ int, records []*kgo.Record) error {
			for _, r := range records {
				if r.Value == nil {
					continue
				}
				err := masker.Apply(from.ctx, c.schemas.From, new(*r))
				if errors.Is(err, recordmask.ErrRepeatedOutsideValue) {
					return c.explainMaskError(r, err)
				} else if remaining--; remaining == 0 {
					return errStopScan
				}
			}
			return nil
		})
	}
	return err
}

// inspect adds the exposures of the first count selected records, or of all if count is negative. It returns how many
// of them it has inspected before it knew all covered names.
func (c *copyCmd) inspect(count int, exposed *recordmask.ExposedError) (early int, err error) {
	seen := 0
	isDone := func() bool { return seen == count || len(exposed.Exposures) == recordmask.MaxExposures }
	for i := 0; i < len(c.topics) && err == nil && !isDone(); i++ {
		err = c.scan(c.topics[i].selected, "checking the masks", func(_ int, r *kgo.Record) error {
			names := c.masker.CoveredNames()
			found, err := c.masker.Inspect(c.source.ctx, c.schemas.From, r)
			for _, exposure := range found {
				exposed.Add(exposure)
			}
			if seen++; c.masker.CoveredNames() > names {
				early = seen
			}
			if err == nil && isDone() {
				return errStopScan
			}
			return c.explainMaskError(r, err)
		})
	}
	return early, err
}

// checkMasks reads until each mask has matched data. A misspelled one, or one that selects an object, would otherwise
// be noticed after the data has left.
func (c *copyCmd) checkMasks() error {
	unmaskable := c.firstOmitted
	remaining := c.source.remaining
	for _, t := range c.topics {
		if c.masker.HasSeenData() || remaining == 0 {
			break
		}
		if err := c.scan(t.ranges, "checking the masks", func(_ int, r *kgo.Record) error {
			if _, err := c.mask(r); errors.Is(err, recordmask.ErrUnmaskable) {
				unmaskable = cmp.Or(unmaskable, err)
			} else if err != nil {
				return err
			}
			if remaining--; remaining == 0 || c.masker.HasSeenData() {
				return errStopScan
			}
			return nil
		}); err != nil {
			return err
		}
	}
	unmatched := strings.Join(c.masker.Unmatched(), ", ")
	switch {
	case unmatched == "":
		return nil
	case unmaskable != nil:
		return fmt.Errorf("--mask %s applies to none of the selected records, so nothing was copied\n%w",
			unmatched, unmaskable)
	}
	return fmt.Errorf("--mask %s matches none of the selected records, so nothing was copied; write %s",
		unmatched, recordmask.Syntax)
}

// uncheckedRange holds the offsets of a partition in which checkFirstRecords has yet to look.
type uncheckedRange struct {
	*recordreader.Range // An element of topic.ranges.
	topic               *topicCopy
	limit               int64 // Whatever the filters select, --count does not end the copy before this offset.
	hasSelected         bool
}

// firstCheckedOffsets is the number of offsets of each partition that checkFirstRecords reads first.
const firstCheckedOffsets = 100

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
func (c *copyCmd) checkFirstRecords() (effects admin.Effects, _ error) {
	const widthGrowth = 8
	pending := c.listUnchecked()
	for width := int64(firstCheckedOffsets); len(pending) > 0; width *= widthGrowth {
		windows := firstOffsets(pending, width)
		if err := c.scan(windows, "checking", func(i int, r *kgo.Record) error {
			pending[i].hasSelected = true
			found, err := c.checkRecord(pending[i].topic, r)
			effects = append(effects, found...)
			return err
		}); err != nil {
			return nil, err
		}
		var next []uncheckedRange
		for i, u := range pending {
			if u.hasSelected {
				continue
			}
			u.Start = c.source.offsets[u.Topic][u.Partition]
			if isBlocked := u.Start < windows[i].End; !isBlocked && u.Start < u.limit {
				next = append(next, u)
			}
		}
		pending = next
	}
	return effects, nil
}

func (c *copyCmd) listUnchecked() (ranges []uncheckedRange) {
	remaining := int64(c.source.remaining)
	if remaining < 0 {
		remaining = math.MaxInt64
	}
	for _, t := range c.topics {
		for i, r := range t.ranges {
			if offsets := min(r.End-r.Start, remaining); offsets > 0 {
				ranges = append(ranges, uncheckedRange{Range: &t.ranges[i], topic: t, limit: r.Start + offsets})
				remaining -= offsets
			}
		}
	}
	return ranges
}

// checkRecord returns the effects of copying r.
func (c *copyCmd) checkRecord(t *topicCopy, r *kgo.Record) (admin.Effects, error) {
	r, err := c.mask(r)
	if errors.Is(err, recordmask.ErrUnmaskable) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if c.schemas != nil {
		err = c.schemas.Check(c.source.ctx, r, t.Destination)
	}
	return t.findEffects(r, err)
}

// checkMaskedKeys returns an effect if records with masked keys would follow those of an earlier run.
func (c *copyCmd) checkMaskedKeys(t *topicCopy) (effects admin.Effects, _ error) {
	if !t.hasMaskedKeys || c.source.remaining == 0 {
		return nil, nil
	}
	err := c.scan(t.ranges, "checking the masks", func(_ int, r *kgo.Record) error {
		switch masked, err := c.mask(r); {
		case errors.Is(err, recordmask.ErrUnmaskable):
			return nil
		case err != nil || bytes.Equal(masked.Key, r.Key):
			return err
		}
		effects = admin.Effectf(admin.Disruption, "%s: its key would get another pseudonym than in the records that "+
			"the destination has, so it would not replace or delete them (to mask all keys alike, copy to a new "+
			"topic with --as)", describePosition(r))
		return errStopScan
	})
	return effects, err
}
