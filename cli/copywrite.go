package cli

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/humanize"
	"minikafka/protocol"
	"minikafka/records/recordmask"
	"minikafka/records/recordreader"
	"minikafka/records/recordwriter"
)

func (c *copyCmd) copyTopic(t *topicCopy) (err error) {
	hasRecords := slices.ContainsFunc(t.ranges, func(r recordreader.Range) bool { return r.Start < r.End })
	if hasRecords && c.source.remaining != 0 {
		err = c.copyRanges(t, t.ranges)
	}
	if err != nil && c.source.ctx.Err() != nil {
		err = errSignaled
	}
	if !t.hasStarted() && err == nil {
		return c.createTarget(t)
	} else if !t.hasStarted() {
		return err
	}
	// The records before a failure of the source are still delivered.
	err = cmp.Or(c.finishDelivery(t, t.delivery), err)
	t.Copied, t.Unacknowledged = t.delivery.Stored(), t.delivery.Ledger().Ranges(recordwriter.Unknown).Count()
	return err
}

var errUninspected = errors.New("a record has shown that the masks can expose data")

// copyRanges copies records of t. It pauses for checkExposures if a name that has selected only text selects an object,
// or if a record lacks the data of a mask.
func (c *copyCmd) copyRanges(t *topicCopy, ranges []recordreader.Range) error {
	err := c.scanChunks(ranges, copyingActivity, func(index int, records []*kgo.Record) error {
		err := c.copyRecords(t, records)
		if errors.Is(err, errUninspected) {
			ranges = slices.Clone(ranges[index:])
			ranges[0].Start = records[0].Offset
		}
		return err
	})
	if !errors.Is(err, errUninspected) {
		return err
	}
	if err := c.checkExposures(); err != nil {
		return err
	}
	return c.copyRanges(t, ranges)
}

// finishDelivery waits for the records of d, and adds its duplicates to t.
func (c *copyCmd) finishDelivery(t *topicCopy, d *recordwriter.Writer) error {
	err := c.destination.closeWriter(d)
	found := d.FindDuplicates(c.source.ctx)
	t.Duplicated += found.Duplicated
	t.MayHaveDuplicates = t.MayHaveDuplicates || found.MayHaveDuplicates
	if err != nil {
		return c.to.explain(c.destination.explainWrite(t.Destination, err))
	}
	return nil
}

// copyRecords masks and writes records. It returns errStopScan at --count, and errUninspected before it writes any.
func (c *copyCmd) copyRecords(t *topicCopy, records []*kgo.Record) error {
	from := &c.source
	var maskErrs []error
	var keys [][]byte // Before the masks.
	if !c.masker.IsEmpty() {
		keys = make([][]byte, len(records))
		for i, r := range records {
			keys[i] = r.Key
		}
		maskErrs = c.masker.ApplyAll(from.ctx, c.schemas.From, records)
		if c.needsInspection() {
			return errUninspected
		}
	}
	for i, r := range records {
		switch {
		case maskErrs == nil || maskErrs[i] == nil:
			key := r.Key
			if keys != nil {
				key = keys[i]
			}
			if err := c.copyRecord(t, r, key); err != nil {
				return err
			}
		case errors.Is(maskErrs[i], recordmask.ErrUnmaskable):
			t.Unmaskable++
			c.firstOmitted = cmp.Or(c.firstOmitted, c.explainMaskError(r, maskErrs[i]))
		default:
			return c.explainMaskError(r, maskErrs[i])
		}
		if from.remaining--; from.remaining == 0 {
			return errStopScan
		}
		if c.rate > 0 { // A chunk can take minutes.
			from.offsets[r.Topic][r.Partition] = r.Offset
			from.progress.update()
		}
	}
	return nil
}

// copyRecord changes r, and writes it. sourceKey is its key before the masks.
func (c *copyCmd) copyRecord(t *topicCopy, r *kgo.Record, sourceKey []byte) (err error) {
	isKeyMasked := !bytes.Equal(r.Key, sourceKey)
	keyID, err := c.identifyKey(t, c.source.decoding.decoder, sourceKey, r)
	if err != nil {
		return c.from.explain(err)
	}
	if c.schemas != nil {
		err = c.schemas.Rewrite(c.source.ctx, r, t.Destination)
	}
	// The plan has seen only the first records.
	effects, err := t.findEffects(r, err)
	if err = cmp.Or(err, effects.Check(c.destination.consent())); err != nil {
		return err
	}
	for _, effect := range effects {
		c.destination.printAsyncNotice("warning: %s", effect.Message)
	}
	if !t.hasStarted() {
		if err := c.startDelivery(t); err != nil {
			return err
		}
	}
	t.hasMaskedKeys = t.hasMaskedKeys || isKeyMasked
	if err := c.addWrittenKey(t, keyID, r); err != nil {
		return err
	}
	if codec := r.Attrs.CompressionType(); codec != 0 {
		t.delivery.SetCodec(protocol.Codec(codec))
	}
	return t.delivery.Write(c.source.ctx, r)
}

// findEffects returns the effects of copying r, except for the kinds that it has returned before. schemaErr is the
// result of the schema.Copier for r.
func (t *topicCopy) findEffects(r *kgo.Record, schemaErr error) (effects admin.Effects, _ error) {
	switch {
	case schemaErr == nil:
	case !errors.Is(schemaErr, schema.ErrUnknownID):
		return nil, explainSchemaError(fmt.Errorf("%s: %w", describePosition(r), schemaErr))
	case !t.hasUnknownSchema:
		t.hasUnknownSchema = true
		effects = admin.Effectf(admin.Disruption, "%s: %v, so the copy may decode with another schema (name the "+
			"source's registry with --from-registry URL, or copy the bytes as they are with --decode=false)",
			describePosition(r), schemaErr)
	}
	if t.hasExpired {
		return effects, nil
	}
	for _, expiry := range t.target.Retention.ExpiryEffects(r.Timestamp, time.Now()) {
		t.hasExpired = true
		effects = append(effects, admin.Effectf(expiry.Kind, "%s: %s (to keep it, give the topic a longer "+
			"retention.ms with minikafka topic create or topic alter; to omit it, use --offset @TIME)",
			describePosition(r), expiry.Message)...)
	}
	return effects, nil
}

// explainSchemaError adds the exit code and the remedy to an error of a schema.Copier, which may be nil.
func explainSchemaError(err error) error {
	switch {
	case errors.Is(err, schema.ErrNoRegistry):
		return exitErrorf(exitUnavailable, "records have a schema, but the destination has no schema registry\n"+
			"Start it with minikafka --schema-registry, or name one with --to-registry URL")
	case errors.Is(err, schema.ErrOtherRules):
		err = fmt.Errorf("%w\nChoose another name with --as, or another registry with --to-registry URL", err)
	case errors.Is(err, schema.ErrIncompatible):
		err = fmt.Errorf("%w\nChoose another name with --as, or change the subject's level with minikafka schema config",
			err)
	}
	return annotateRegistryError(err)
}

// createTarget creates the topic if it is missing. That waits for the first record, so that a copy which is
// rejected leaves nothing behind.
func (c *copyCmd) createTarget(t *topicCopy) error {
	to := c.destination
	if len(t.target.Topic.Partitions) > 0 {
		return nil
	}
	err := to.withTimeout(requestTimeout, func() error { return to.CreateCopyTarget(to.ctx, t.target) })
	if err != nil {
		return c.to.explain(err)
	}
	c.hasChanged = true
	to.printAsyncNotice("created topic %s with %s", t.Destination,
		humanize.Count(len(c.source.topics[t.Source].Partitions), "partition"))
	return nil
}

func (c *copyCmd) newDelivery(t *topicCopy) (*recordwriter.Writer, error) {
	to := c.destination
	to.props["acks"] = "all" // Only an idempotent producer keeps the order when it retries.
	return to.newWriter(c.source.ctx, t.Destination, recordwriter.Options{
		Limiter: newLimiter(c.rate), BatchBytes: func() int32 { return t.target.MaxMessageBytes },
	})
}

func (c *copyCmd) startDelivery(t *topicCopy) (err error) {
	if err := c.createTarget(t); err != nil {
		return err
	}
	c.hasChanged = true
	t.delivery, err = c.newDelivery(t)
	return err
}
