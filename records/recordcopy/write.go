package recordcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/protocol"
	"minikafka/records/recordmask"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
	"minikafka/records/recordwriter"
)

// Run copies the planned records, one topic after another. The caller must have accepted the effects of Plan.
// Whatever ends it, it waits for the records that it has sent, so the counts of the Result are exact.
func (c *Copier) Run(ctx context.Context) (err error) {
	if c.schemas != nil { // The registry may reject one, so no record precedes them.
		err = explainSchemaError(c.schemas.RegisterChecked(ctx))
	}
	for i := 0; i < len(c.Topics) && err == nil; i++ {
		t := c.Topics[i]
		err = c.copyRanges(ctx, t)
		if t.Copied, err = c.closeWriter(ctx, t, err); err == nil {
			err = c.createTarget(ctx, t) // It may have no records.
		}
	}
	if err != nil {
		return err
	}
	return c.deleteStaleKeys(ctx)
}

var errUninspected = errors.New("a record has shown that the masks can expose data")

// copyRanges copies the remaining records of t. It pauses for checkExposures if a name that has selected only text
// selects an object, or if a record lacks the data of a mask.
func (c *Copier) copyRanges(ctx context.Context, t *Topic) error {
	if c.remaining == 0 {
		return nil
	}
	c.source.OnBlocked = func(withheld recordreader.Range, _ int64) {
		c.IsIncomplete = c.IsIncomplete || c.source.MayHaveCommitted(ctx, withheld)
	}
	err := c.scanChunks(ctx, copying, t.ranges, func(chunk *recordreader.Chunk) error {
		selected := chunk.Records[:0]
		filterErr := c.eachSelected(ctx, chunk.Records, func(r *kgo.Record) error {
			selected = append(selected, r)
			return nil
		})
		return cmp.Or(c.copyRecords(ctx, t, &t.ranges[chunk.Index], selected), filterErr)
	})
	c.source.OnBlocked = nil
	if !errors.Is(err, errUninspected) {
		return err
	}
	if err := c.checkExposures(ctx); err != nil {
		return err
	}
	return c.copyRanges(ctx, t)
}

// copyRecords masks and writes records of span. It returns recordscan.ErrStop at the count, and errUninspected before
// it writes any.
func (c *Copier) copyRecords(ctx context.Context, t *Topic, span *recordreader.Range, records []*kgo.Record) error {
	var maskErrs []error
	var keys [][]byte // Before the masks.
	if !c.masker.IsEmpty() {
		keys = make([][]byte, len(records))
		for i, r := range records {
			keys[i] = r.Key
		}
		maskErrs = c.masker.ApplyAll(ctx, c.source.Decoder, records)
		if c.needsInspection() {
			return errUninspected
		}
	}
	for i, r := range records {
		var err error
		if keys == nil {
			err = c.copyRecord(ctx, t, r, r.Key)
		} else {
			err = c.copyMasked(ctx, t, r, keys[i], maskErrs[i])
		}
		if err != nil {
			return err
		}
		if c.remaining--; c.remaining == 0 {
			return recordscan.ErrStop
		}
		if c.options.Limiter != nil { // A chunk can take minutes.
			span.Start = r.Offset + 1
			c.options.Observer.OnProgress()
		}
	}
	return nil
}

// copyMasked copies or omits a record to which the masks have been applied, with the result maskErr.
func (c *Copier) copyMasked(ctx context.Context, t *Topic, r *kgo.Record, sourceKey []byte, maskErr error) error {
	if maskErr == nil {
		maskErr = c.checkLongKey(ctx, r, sourceKey)
	}
	switch err := explainMaskError(r, maskErr); {
	case err == nil:
		return c.copyRecord(ctx, t, r, sourceKey)
	case errors.Is(err, recordmask.ErrUnmaskable):
		t.Unmaskable++
		c.FirstOmitted = cmp.Or(c.FirstOmitted, err)
		return nil
	default:
		return err
	}
}

// copyRecord gives r the destination's schema IDs, and writes it. sourceKey is its key before the masks.
func (c *Copier) copyRecord(ctx context.Context, t *Topic, r *kgo.Record, sourceKey []byte) error {
	keyID, err := t.identifyKey(ctx, c.source.Decoder, sourceKey, r)
	if err != nil {
		return SourceSide.blame(err)
	}
	if c.schemas != nil {
		err = c.schemas.Rewrite(ctx, r, t.Destination)
	}
	// The plan has seen only the first records.
	effects, err := t.findEffects(r, c.pass.now, err)
	if err = cmp.Or(err, effects.Check(c.options.Consent)); err != nil {
		return err
	}
	for _, effect := range effects {
		c.options.Observer.OnEffect(effect)
	}
	if err := c.addKey(t, keyID, r, firstWrittenOrder+r.Offset, copiedKey); err != nil {
		return err
	}
	return c.write(ctx, t, r)
}

// findEffects returns the effects of copying r, except for the kinds that it has returned before. schemaErr is the
// result of the schema.Copier for r.
func (t *Topic) findEffects(r *kgo.Record, now time.Time, schemaErr error) (effects admin.Effects, _ error) {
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
	for _, expiry := range t.target.Retention.ExpiryEffects(r.Timestamp, now) {
		t.hasExpired = true
		effects = append(effects, admin.Effectf(expiry.Kind, "%s: %s (to keep it, give the topic a longer "+
			"retention.ms with minikafka topic create or topic alter; to omit it, use --offset @TIME)",
			describePosition(r), expiry.Message)...)
	}
	return effects, nil
}

// explainSchemaError adds the remedy to an error of a schema.Copier, which may be nil.
func explainSchemaError(err error) error {
	switch {
	case errors.Is(err, schema.ErrNoRegistry):
		return admin.Errorf(admin.ErrUnavailable, "records have a schema, but the destination has no schema registry\n"+
			"Start it with minikafka --schema-registry, or name one with --to-registry URL")
	case errors.Is(err, schema.ErrOtherRules):
		return fmt.Errorf("%w\nChoose another name with --as, or another registry with --to-registry URL", err)
	case errors.Is(err, schema.ErrIncompatible):
		return fmt.Errorf("%w\nChoose another name with --as, or change the subject's level with "+
			"minikafka schema config", err)
	}
	return err
}

// write sends r to the destination of t. The first record creates the topic, so that a copy which is rejected leaves
// nothing behind. The caller must call closeWriter.
func (c *Copier) write(ctx context.Context, t *Topic, r *kgo.Record) (err error) {
	if t.writer == nil {
		if err := c.createTarget(ctx, t); err != nil {
			return err
		}
		options := recordwriter.Options{
			BatchBytes: func() int32 { return t.target.MaxMessageBytes }, Limiter: c.options.Limiter,
		}
		if t.writer, err = c.destination.NewWriter(ctx, t.Destination, options); err != nil {
			return DestinationSide.blame(err)
		}
		c.HasChanged = true
	}
	// Producers leave some batches uncompressed, so a codec stays in use until a batch has another one.
	if codec := protocol.Codec(r.Attrs.CompressionType()); codec != protocol.CodecNone && !c.destination.HasOwnCodec {
		t.writer.SetCodec(codec)
	}
	err = t.writer.Write(ctx, r)
	if limit := int64(t.target.MaxMessageBytes); limit > 0 && recordwriter.Size(r) > limit {
		t.writer.Flush() // It may fit only with this codec, which the next record can replace.
	}
	return err
}

// closeWriter waits for the records of t, and returns the number that are stored. cause is the error, if any, that has
// ended the writing. It is returned unless the writer has failed, because the records before it are still delivered.
func (c *Copier) closeWriter(ctx context.Context, t *Topic, cause error) (stored int64, _ error) {
	if cause != nil {
		cause = cmp.Or(ctx.Err(), cause)
	}
	w := t.writer
	if w == nil {
		return 0, cause
	}
	t.writer = nil
	if err := c.destination.Cluster.Await(w.Close); err != nil {
		cause = &SideError{Side: DestinationSide, WrittenTopic: t.Destination, Err: err}
	}
	found := w.FindDuplicates(ctx)
	t.Duplicated += found.Duplicated
	t.MayHaveDuplicates = t.MayHaveDuplicates || found.MayHaveDuplicates
	t.Unacknowledged += w.Ledger().Ranges(recordwriter.Unknown).Count()
	return w.Stored(), cause
}

// createTarget creates the topic if it is missing. An interruption does not end the request, so its result is known.
func (c *Copier) createTarget(ctx context.Context, t *Topic) error {
	if !t.isMissing {
		return nil
	}
	to := c.destination.Cluster
	create := func(ctx context.Context) error { return to.CreateCopyTarget(ctx, t.target) }
	if err := to.Request(context.WithoutCancel(ctx), create); err != nil {
		return DestinationSide.blame(err)
	}
	t.isMissing, c.HasChanged = false, true
	c.options.Observer.OnCreateTopic(t.Destination, len(c.source.Topics[t.Source].Partitions))
	return nil
}
