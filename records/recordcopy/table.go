package recordcopy

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordquery"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
	"minikafka/records/recordwriter"
)

// This file keeps the filtered copy of a compacted topic from reviving keys. A filter omits the tombstone of a key, or
// the record with which it stopped matching, so its last copied record would remain current.
//
// After the records are copied, two sorted lists are joined: the keys that the copy holds, and the keys whose latest
// record in the source is omitted or a tombstone. Each key in both gets a tombstone.
//
// Invariant: a tombstone takes its key from a record of the destination, so it reveals no other key.

// filteredTable is the state of a Topic that needs this file.
type filteredTable struct {
	// heldPartitions has the partitions in which the destination has keys.
	heldPartitions map[int32]bool
	// unlinked counts the destination's records with a value and a masked key, whose original has not been found.
	unlinked int
	// others is like Copier.heldKeys for the records that are not known to be copies. Only skipPresent has it open.
	others recordquery.LatestPerKey
	// otherCount counts those that have a value.
	otherCount int
	// lastCopies has the last record of each partition that is known to be a copy.
	lastCopies map[int32]copyOffsets
}

// copyOffsets has the offsets of a copy and of its original.
type copyOffsets struct{ held, original int64 }

// original is a record of the source whose copy the destination has.
type original struct {
	offset int64
	keyID  []byte // See identifyKey.
}

// An entry of Copier.heldKeys has the identity of a key as its key. Its value is nil if the destination has deleted
// the key. Otherwise it is one of these bytes, followed by the key as the destination has it.
const (
	// copiedKey belongs to the copy of a record that the source has.
	copiedKey byte = iota
	// foundKey belongs to another record that passes the filters. Compaction may have removed its original.
	foundKey
	// otherKey belongs to a record that the filters would not select. Only filteredTable.others has it.
	otherKey
)

// The offset of an entry orders what is known about a key. For a record that the destination had, it is twice the
// record's offset, and one more once the record is known to be a copy. The records of this run follow.
const firstWrittenOrder = 1 << 62

// planTable sets t.table if t needs it. It returns an effect if that is unknown.
func (c *Copier) planTable(t *Topic) admin.Effects {
	hasFilter := c.source.HasFilter()
	// Timestamps can be out of order, so a start time also omits records that follow copied ones.
	canOmitLaterRecords := hasFilter || c.remaining >= 0 || c.source.Times.Since != nil
	switch {
	case t.target.IsTable && canOmitLaterRecords:
		t.table = &filteredTable{heldPartitions: map[int32]bool{}, lastCopies: map[int32]copyOffsets{}}
	case t.target.IsPolicyGuessed && hasFilter:
		return admin.Effectf(admin.Disruption, "topic %s may be compacted, which only the DescribeConfigs ACL can "+
			"tell, and the filter would then revive its deleted keys (to prevent that, first create topic %s with "+
			"the right cleanup.policy)", humanize.Name(t.Source), humanize.Name(t.Destination))
	}
	return nil
}

// identifyKey returns the identity of a key, which is the same in both clusters unless it is masked. r provides the
// topic and the headers, and decoder, which may be nil, is that of its cluster. The result is nil if t needs none.
func (t *Topic) identifyKey(ctx context.Context, decoder *schema.Decoder, key []byte, r *kgo.Record) ([]byte, error) {
	const identityBytes = 16
	if t.table == nil || key == nil {
		return nil, nil
	}
	if decoder == nil {
		digest := sha256.Sum256(key)
		return digest[:identityBytes], nil
	}
	digest, err := decoder.IdentifyKey(ctx, &kgo.Record{Topic: r.Topic, Key: key, Headers: r.Headers})
	return digest[:identityBytes], err
}

// addKey adds an entry to c.heldKeys for held, which is a record as the destination has it. id may be nil.
func (c *Copier) addKey(t *Topic, id []byte, held *kgo.Record, order int64, origin byte) error {
	if id == nil {
		return nil
	}
	entry := &kgo.Record{Topic: t.Source, Partition: held.Partition, Offset: order, Timestamp: held.Timestamp, Key: id}
	if held.Value != nil {
		entry.Value = append([]byte{origin}, held.Key...)
		t.table.heldPartitions[held.Partition] = true
	}
	if i := recordwriter.SchemaHeaderIndex(held, true /* isKey */); i >= 0 {
		entry.Headers = held.Headers[i : i+1]
	}
	return c.heldKeys.Add(entry)
}

// addCopiedKey notes that held is the copy of from. Only that links a key to the pseudonym of an earlier run.
func (c *Copier) addCopiedKey(ctx context.Context, t *Topic, from original, held *kgo.Record) (err error) {
	if t.table == nil {
		return nil
	}
	t.table.lastCopies[held.Partition] = copyOffsets{held: held.Offset, original: from.offset}
	id := from.keyID
	if held.Value != nil && c.hasPseudonymInKey(ctx, held) {
		t.table.unlinked--
	} else if held.Value != nil && id != nil {
		t.table.otherCount--
		err = t.table.others.Add(&kgo.Record{Partition: held.Partition, Offset: 2*held.Offset + 1, Key: id,
			Topic: t.Source, Timestamp: held.Timestamp})
	}
	return cmp.Or(err, c.addKey(t, id, held, 2*held.Offset+1, copiedKey))
}

// hasPseudonymInKey reports whether a mask applies to the key of a record of the destination.
func (c *Copier) hasPseudonymInKey(ctx context.Context, held *kgo.Record) bool {
	if c.masker.IsEmpty() {
		return false
	}
	blanked := *held
	_, _ = c.masker.Blank(ctx, c.schemas.To, &blanked) // A key that fails counts as masked.
	return !bytes.Equal(blanked.Key, held.Key)
}

// addHeldKeys notes the records that the destination has in ranges.
func (c *Copier) addHeldKeys(
	ctx context.Context, t *Topic, target *recordscan.Source, ranges []recordreader.Range,
) error {
	if t.table == nil {
		return nil
	}
	for chunk, err := range target.NewReader().Read(ctx, ranges) {
		if err != nil {
			return err
		}
		for _, r := range chunk.Records {
			if err := c.addHeldKey(ctx, t, target, r); err != nil {
				return err
			}
		}
	}
	return nil
}

// addHeldKey notes and changes a record of target. If the filters would not select it, it is no result of this
// copy, and its key is left alone.
func (c *Copier) addHeldKey(ctx context.Context, t *Topic, target *recordscan.Source, r *kgo.Record) error {
	if c.hasPseudonymInKey(ctx, r) { // It can equal another key of the source.
		if r.Value != nil {
			t.table.unlinked++
		}
		return nil
	}
	matches, _ := target.Test(ctx, r) // If that is unknown, it is false.
	isSelected := matches && target.HasFilter()
	id, err := t.identifyKey(ctx, target.Decoder, r.Key, r)
	if err != nil || id == nil {
		return err
	}
	origin := foundKey
	if !isSelected || r.Attrs.IsTransactional() { // copy uses no transactions.
		origin = otherKey
	}
	other := &kgo.Record{Topic: t.Source, Partition: r.Partition, Offset: 2 * r.Offset, Timestamp: r.Timestamp, Key: id}
	if r.Value != nil {
		other.Value = []byte{origin}
		t.table.otherCount++
	}
	if origin == otherKey {
		r.Value = nil
	}
	return cmp.Or(t.table.others.Add(other), c.addKey(t, id, r, other.Offset, foundKey))
}

// checkDeletions returns an effect if the copy would delete a key whose current record in the destination is no copy.
// isContinued is true if the destination's records end like those of an earlier run.
func (c *Copier) checkDeletions(ctx context.Context, t *Topic, isContinued bool) (admin.Effects, error) {
	if t.table == nil || t.table.otherCount == 0 {
		return nil, nil
	}
	omitted, written := c.newKeySorter(), c.newKeySorter()
	defer omitted.Close()
	defer written.Close()
	if err := c.addOmittedKeys(ctx, t, t.selected, omitted); err != nil {
		return nil, err
	}
	if err := c.addRemainingKeys(ctx, t, written); err != nil {
		return nil, err
	}
	writtenKeys := newKeyCursor(written)
	defer writtenKeys.stop()
	hasLostOriginals := map[recordreader.Range]bool{}
	for stale, err := range joinKeys(t.table.others, omitted) {
		if err != nil {
			return nil, err
		}
		replacement, err := writtenKeys.find(stale.held)
		if err != nil {
			return nil, err
		}
		if replacement == nil && !stale.isDeleted(t) {
			continue
		}
		// The record counts as a copy if compaction can have removed its original.
		span, first := t.locateOriginal(stale.held)
		if isContinued && span.Start < span.End && !hasLostOriginals[span] {
			ranges := []recordreader.Range{span}
			hasLostOriginals[span], err = hasGaps(ranges, first, c.source.NewReader().Read(ctx, ranges))
			if err != nil {
				return nil, SourceSide.blame(err)
			}
		}
		if !hasLostOriginals[span] {
			return admin.Effectf(admin.DataLoss, "topic %s has records that may be another producer's, and copy would "+
				"delete those whose keys the source has deleted or no longer selects (to keep them, copy to a new "+
				"topic with --as)", humanize.Name(t.Destination)), nil
		}
	}
	return nil, nil
}

// locateOriginal returns the selected offsets on that side of the last copy's original on which an entry of
// t.table.others would have its own, and the lowest offset that this can have. Without a copy, the range is empty.
func (t *Topic) locateOriginal(entry *kgo.Record) (span recordreader.Range, first int64) {
	last, hasCopy := t.table.lastCopies[entry.Partition]
	if !hasCopy {
		return span, 0
	}
	span = t.selected[slices.IndexFunc(t.selected, func(r recordreader.Range) bool {
		return r.Partition == entry.Partition
	})]
	if entry.Offset < 2*last.held {
		span.End = last.original + 1
		return span, 0
	}
	span.Start = last.original + 1
	return span, span.Start
}

// addRemainingKeys adds an entry for each record of t that this run is to copy.
func (c *Copier) addRemainingKeys(ctx context.Context, t *Topic, keys recordquery.LatestPerKey) error {
	remaining := c.remaining
	return c.scanSelected(ctx, checkingKeys, t.ranges, func(_ int, r *kgo.Record) error {
		if remaining == 0 {
			return recordscan.ErrStop
		}
		remaining--
		id, err := t.identifyKey(ctx, c.source.Decoder, r.Key, r)
		if err != nil || id == nil {
			return SourceSide.blame(err)
		}
		return keys.Add(&kgo.Record{Topic: t.Source, Key: id, Value: []byte{}})
	})
}

// deleteStaleKeys writes the tombstones of all topics.
func (c *Copier) deleteStaleKeys(ctx context.Context) error {
	omitted := c.newKeySorter()
	defer omitted.Close()
	for _, t := range c.Topics {
		if t.table == nil || len(t.table.heldPartitions) == 0 {
			continue
		}
		ranges := slices.Clone(t.selected)
		if !c.source.HasFilter() { // A small count does not cost a read of every partition.
			hasNoCopy := func(r recordreader.Range) bool { return !t.table.heldPartitions[r.Partition] }
			ranges = slices.DeleteFunc(ranges, hasNoCopy)
		}
		if err := c.addOmittedKeys(ctx, t, ranges, omitted); err != nil {
			return cmp.Or(ctx.Err(), err)
		}
	}
	next, stop := iter.Pull2(joinKeys(c.heldKeys, omitted))
	defer stop()
	stale, err, ok := next()
	for _, t := range c.Topics { // They are sorted by name, as the keys are.
		for err == nil && ok && stale.held.Topic == t.Source {
			if err = c.deleteKey(ctx, t, stale); err == nil {
				stale, err, ok = next()
			}
		}
		t.Deleted, err = c.closeWriter(ctx, t, err)
	}
	return err
}

// addOmittedKeys reads the source again. It adds an entry for each record, which has a value if the record ends its
// key's presence in the copy.
func (c *Copier) addOmittedKeys(
	ctx context.Context, t *Topic, ranges []recordreader.Range, omitted recordquery.LatestPerKey,
) error {
	return c.scanKeyed(ctx, ranges, func(r *kgo.Record) error {
		matches, matchErr := c.source.Match(ctx, r)
		id, err := t.identifyKey(ctx, c.source.Decoder, r.Key, r)
		if err = cmp.Or(matchErr, err); err != nil {
			return SourceSide.blame(err)
		}
		entry := &kgo.Record{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp, Key: id}
		if !matches || r.Value == nil {
			entry.Value = []byte{}
		}
		return omitted.Add(entry)
	})
}

// staleKey has the entries of a key that the copy holds, and whose latest record is omitted.
type staleKey struct{ held, omitted *kgo.Record }

// isDeleted reports whether the key gets a tombstone. A record that is no copy stays if the filters would not select
// it, or if it is newer than that of the source.
func (s staleKey) isDeleted(t *Topic) bool {
	isNewer := t.target.KeepsTimestamps && s.held.Timestamp.After(s.omitted.Timestamp)
	return s.held.Value[0] == copiedKey || s.held.Value[0] == foundKey && !isNewer
}

// joinKeys yields the keys that both sorters have. An error ends it.
func joinKeys(held, omitted recordquery.LatestPerKey) iter.Seq2[staleKey, error] {
	return func(yield func(staleKey, error) bool) {
		omittedKeys := newKeyCursor(omitted)
		defer omittedKeys.stop()
		for entry, err := range held.All() {
			var other *kgo.Record
			if err == nil {
				other, err = omittedKeys.find(entry)
			}
			if err != nil {
				yield(staleKey{}, err)
				return
			}
			if other != nil && !yield(staleKey{entry, other}, nil) {
				return
			}
		}
	}
}

// deleteKey writes the tombstone of a key, unless its record is not from the source.
func (c *Copier) deleteKey(ctx context.Context, t *Topic, stale staleKey) error {
	if !stale.isDeleted(t) {
		return nil
	}
	held := stale.held
	tombstone := &kgo.Record{
		Partition: held.Partition, Key: held.Value[1:], Headers: held.Headers, Timestamp: stale.omitted.Timestamp,
	}
	if held.Timestamp.After(tombstone.Timestamp) {
		tombstone.Timestamp = held.Timestamp
	}
	return c.write(ctx, t, tombstone)
}
