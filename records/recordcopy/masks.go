package recordcopy

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/spec/registryspec"
	"minikafka/records/recordmask"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
	"minikafka/records/recordwriter"
)

// This file checks the masks before data leaves the source.

// mask returns a record of the source with the masks applied. It shares bytes with r.
func (c *Copier) mask(ctx context.Context, r *kgo.Record) (*kgo.Record, error) {
	if c.masker.IsEmpty() {
		return r, nil
	}
	masked := *r
	err := c.masker.Apply(ctx, c.source.Decoder, &masked)
	if err == nil {
		err = c.checkLongKey(ctx, &masked, r.Key)
	}
	return &masked, explainMaskError(r, err)
}

var errAmbiguousKey = errors.New("its key is either a 64-bit number, or has a masked field in the schema of another " +
	"topic\nTo mask the key, add --mask @key; if it is a number that may stay readable, add --keep @key")

// checkLongKey returns an error if the masks have left a key as a number that may instead hold masked data. The schema
// of such a key belongs to another topic, as in a topic of dead letters. See registryspec.Sample.
func (c *Copier) checkLongKey(ctx context.Context, masked *kgo.Record, sourceKey []byte) error {
	header := recordwriter.SchemaHeader(masked, true /* isKey */)
	framed, isFramed, _ := registryspec.ParseFramed(nil, sourceKey)
	if !isFramed || !registryspec.MayBeLong(header, sourceKey) || !bytes.Equal(masked.Key, sourceKey) {
		return nil
	}
	// A schema that a header names needs no further evidence.
	probe := &kgo.Record{
		Topic: masked.Topic, Key: framed.Payload,
		Headers: []kgo.RecordHeader{{Key: registryspec.KeySchemaHeader, Value: framed.Prefix}},
	}
	err := c.trialMasker.Apply(ctx, c.source.Decoder, probe)
	_, isExposed := errors.AsType[*recordmask.ExposedError](err)
	if isExposed || err == nil && !bytes.Equal(probe.Key, framed.Payload) {
		return errAmbiguousKey
	}
	return nil
}

// explainMaskError adds the position of r to an error of a recordmask.Masker, which may be nil.
func explainMaskError(r *kgo.Record, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, schemaformat.ErrWriteRule) {
		err = admin.Errorf(admin.ErrRejected,
			"%v\nWithout a mask for that schema's fields, the bytes are copied as they are", err)
	}
	return SourceSide.blame(fmt.Errorf("cannot mask %s: %w", describePosition(r), err))
}

func (c *Copier) needsInspection() bool { return !c.isInspected && c.masker.CanExpose() }

// checkExposures returns an error if a mask leaves a field of its name, or of a name that it covers, readable, or if
// keys or headers hold masked data. Any record can be the first to show that, such as the first update among change
// events. So it reads all selected records, but only once, and not before the masks can have such a fault.
func (c *Copier) checkExposures(ctx context.Context) error {
	if !c.needsInspection() {
		return nil
	}
	c.isInspected = true
	exposed := new(recordmask.ExposedError)
	early, err := c.inspect(ctx, c.options.Count, exposed)
	if err == nil {
		_, err = c.inspect(ctx, early, exposed)
	}
	for i := 0; i < len(c.Topics) && err == nil && c.masker.HasUnchecked(); i++ {
		err = c.checkSample(ctx, c.Topics[i])
	}
	switch {
	case err != nil || len(exposed.Exposures) == 0:
		return err
	case c.HasChanged:
		return fmt.Errorf("%w\nThe records that were copied so far can have that field", exposed)
	}
	return exposed
}

// inspect adds the exposures of the first count selected records, or of all if count is negative. It returns how many
// of them it has inspected before it knew all covered names.
func (c *Copier) inspect(ctx context.Context, count int, exposed *recordmask.ExposedError) (early int, err error) {
	seen := 0
	isDone := func() bool { return seen == count || len(exposed.Exposures) == recordmask.MaxExposures }
	if isDone() {
		return 0, nil
	}
	err = c.scanSelected(ctx, checkingMasks, c.Selected, func(_ int, r *kgo.Record) error {
		names := c.masker.CoveredNames()
		found, err := c.masker.Inspect(ctx, c.source.Decoder, r)
		for _, exposure := range found {
			exposed.Add(exposure)
		}
		if seen++; c.masker.CoveredNames() > names {
			early = seen
		}
		if err == nil && isDone() {
			return recordscan.ErrStop
		}
		return explainMaskError(r, err)
	})
	return early, err
}

// SampledRecords is the number of records with a value in each partition that are searched for masked data in keys
// and headers, whatever is selected.
const SampledRecords = 1000

// checkSample returns an error if the first records of t, selected or not, show that keys or headers hold masked data.
// The selection can have the tombstone of a key without its value.
func (c *Copier) checkSample(ctx context.Context, t *Topic) (err error) {
	for i := 0; i < len(t.selected) && err == nil; i++ {
		remaining := SampledRecords
		partition := []recordreader.Range{c.source.Bounds(t.selected[i])}
		err = c.scanChunks(ctx, checkingMasks, partition, func(chunk *recordreader.Chunk) error {
			for _, r := range chunk.Records {
				if r.Value == nil {
					continue
				}
				err := c.trialMasker.Apply(ctx, c.source.Decoder, new(*r))
				if errors.Is(err, recordmask.ErrRepeatedOutsideValue) {
					return explainMaskError(r, err)
				} else if remaining--; remaining == 0 {
					return recordscan.ErrStop
				}
			}
			return nil
		})
	}
	return err
}

// checkMasks reads until each mask has matched data. A misspelled one, or one that selects an object, would otherwise
// be noticed after the data has left. It also reads the first records of each topic, because the limits of a masked
// field in one topic apply to the pseudonyms in all.
func (c *Copier) checkMasks(ctx context.Context) error {
	const minTopicRecords = 100
	unmaskable, remaining, seen := c.FirstOmitted, c.remaining, 0
	isDone := func() bool { return remaining == 0 || c.masker.HasSeenData() && seen >= minTopicRecords }
	check := func(_ int, r *kgo.Record) error {
		if _, err := c.mask(ctx, r); errors.Is(err, recordmask.ErrUnmaskable) {
			unmaskable = cmp.Or(unmaskable, err)
		} else if err != nil {
			return err
		}
		seen++
		if remaining--; isDone() {
			return recordscan.ErrStop
		}
		return nil
	}
	for i := 0; i < len(c.Topics) && remaining != 0 && !c.masker.IsEmpty(); i++ {
		seen = 0
		if err := c.scanSelected(ctx, checkingMasks, c.Topics[i].ranges, check); err != nil {
			return err
		}
	}
	unmatched, unseen := strings.Join(c.masker.Unmatched(), ", "), strings.Join(c.masker.Unseen(), ", ")
	switch {
	case unmatched == "":
		return nil
	case unmaskable != nil && unseen == "":
		return fmt.Errorf("no selected record that has %s can be masked, so nothing was copied\n%w",
			unmatched, unmaskable)
	case unmaskable != nil:
		return fmt.Errorf("--mask %s applies to none of the records that can be masked, so nothing was copied\n%w",
			unseen, unmaskable)
	}
	return fmt.Errorf("--mask %s matches none of the selected records, so nothing was copied; write %s",
		unmatched, recordmask.Syntax)
}

// checkContinuedMasks returns an effect if this run would add its pseudonyms to those of an earlier run. Records join
// across topics, so the two need not be in the same one.
func (c *Copier) checkContinuedMasks(ctx context.Context) (effects admin.Effects, err error) {
	remaining := c.remaining
	check := func(_ int, r *kgo.Record) error {
		switch masked, err := c.mask(ctx, r); {
		case errors.Is(err, recordmask.ErrUnmaskable):
		case err != nil:
			return err
		case hasPseudonym(masked, r):
			effects = admin.Effectf(admin.Disruption, "%s: its masked data would get another pseudonym than in the "+
				"records that the destination has, so it would not join them, or replace them by its key (to mask "+
				"all records alike, %s)", describePosition(r), c.DescribeFreshStart())
			remaining = 0
			return recordscan.ErrStop
		}
		if remaining--; remaining == 0 {
			return recordscan.ErrStop
		}
		return nil
	}
	for i := 0; c.hasEarlierPseudonyms && i < len(c.Topics) && remaining != 0 && err == nil; i++ {
		err = c.scanSelected(ctx, checkingMasks, c.Topics[i].ranges, check)
	}
	return effects, err
}

// hasPseudonym reports whether the masks have changed a record.
func hasPseudonym(masked, original *kgo.Record) bool {
	return !bytes.Equal(masked.Key, original.Key) || !bytes.Equal(masked.Value, original.Value) ||
		!haveSameHeaders(masked, original)
}
