package cli

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"iter"
	"os"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordquery"
	"minikafka/records/recordreader"
	"minikafka/records/recordwriter"
)

// This file keeps the filtered copy of a compacted topic from reviving keys. A filter omits the tombstone of a key, or
// the record with which it stopped matching, so its last copied record would remain current.
//
// After the records are copied, two sorted lists are joined: the keys that the copy holds, and the keys whose latest
// record in the source is omitted or a tombstone. Each key in both gets a tombstone. The lists use the sorter of
// consume --latest-per-key, so they have its meaning of "latest" and its bound on memory.
//
// Invariant: a tombstone takes its key from a record of the destination, so it reveals no other key.

// filteredTable is the state of a topicCopy that needs this file.
type filteredTable struct {
	// heldPartitions has the partitions in which the destination has keys.
	heldPartitions map[int32]bool
	// unlinked counts the destination's records with a value and a masked key, whose original has not been found.
	unlinked int
	// others is like copyCmd.heldKeys for the records that are not known to be copies. Only skipPresent has it open.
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

// An entry of copyCmd.heldKeys has the identity of a key as its key. Its value is nil if the destination has deleted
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

func newKeySorter() recordquery.LatestPerKey {
	return recordquery.NewLatestPerKey(recordquery.Storage{MemoryBytes: sortMemoryBytes, TempDir: os.TempDir()})
}

// planTable sets t.table if t needs it. It returns an effect if that is unknown.
func (c *copyCmd) planTable(t *topicCopy) admin.Effects {
	from := &c.source
	hasFilter := !from.decoding.filter.IsEmpty()
	// Timestamps can be out of order, so a start time also omits records that follow copied ones.
	canOmitLaterRecords := hasFilter || from.remaining >= 0 || from.times.Since != nil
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
func (c *copyCmd) identifyKey(t *topicCopy, decoder *schema.Decoder, key []byte, r *kgo.Record) ([]byte, error) {
	const identityBytes = 16
	if t.table == nil || key == nil {
		return nil, nil
	}
	if decoder == nil {
		digest := sha256.Sum256(key)
		return digest[:identityBytes], nil
	}
	digest, err := decoder.IdentifyKey(c.source.ctx, &kgo.Record{Topic: r.Topic, Key: key, Headers: r.Headers})
	return digest[:identityBytes], annotateRegistryError(err)
}

// addKey adds an entry to c.heldKeys for held, which is a record as the destination has it. id may be nil.
func (c *copyCmd) addKey(t *topicCopy, id []byte, held *kgo.Record, order int64, origin byte) error {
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

// addWrittenKey notes a record that this run writes.
func (c *copyCmd) addWrittenKey(t *topicCopy, id []byte, r *kgo.Record) error {
	return c.addKey(t, id, r, firstWrittenOrder+r.Offset, copiedKey)
}

// addCopiedKey notes that held is the copy of from. Only that links a key to the pseudonym of an earlier run.
func (c *copyCmd) addCopiedKey(t *topicCopy, from original, held *kgo.Record) (err error) {
	if t.table == nil {
		return nil
	}
	t.table.lastCopies[held.Partition] = copyOffsets{held: held.Offset, original: from.offset}
	id := from.keyID
	if held.Value != nil && c.hasPseudonymInKey(held) {
		t.table.unlinked--
	} else if held.Value != nil && id != nil {
		t.table.otherCount--
		err = t.table.others.Add(&kgo.Record{Partition: held.Partition, Offset: 2*held.Offset + 1, Key: id,
			Topic: t.Source, Timestamp: held.Timestamp})
	}
	return cmp.Or(err, c.addKey(t, id, held, 2*held.Offset+1, copiedKey))
}

// hasPseudonymInKey reports whether a mask applies to the key of a record of the destination.
func (c *copyCmd) hasPseudonymInKey(held *kgo.Record) bool {
	if c.masker.IsEmpty() {
		return false
	}
	blanked := *held
	_, _ = c.masker.Blank(c.source.ctx, c.schemas.To, &blanked) // A key that fails counts as masked.
	return !bytes.Equal(blanked.Key, held.Key)
}

// addHeldKeys notes the records that the destination has in ranges.
func (c *copyCmd) addHeldKeys(t *topicCopy, ranges []recordreader.Range) error {
	if t.table == nil {
		return nil
	}
	to := c.consumeTarget(t)
	if c.schemas != nil {
		to.decoding.decoder = c.schemas.To
	}
	for chunk, err := range to.newReader().Read(to.ctx, ranges) {
		if err != nil {
			return err
		}
		for _, r := range chunk.Records {
			if err := c.addHeldKey(t, to, r); err != nil {
				return err
			}
		}
	}
	return nil
}

// addHeldKey notes and changes a record that to has read. If the filters would not select it, it is no result of this
// command, and its key is left alone.
func (c *copyCmd) addHeldKey(t *topicCopy, to *consumeCmd, r *kgo.Record) error {
	if c.hasPseudonymInKey(r) { // It can equal another key of the source.
		if r.Value != nil {
			t.table.unlinked++
		}
		return nil
	}
	filter := c.source.decoding.filter
	matches, _ := filter.Match(to.setRecord(r), to.decodeKey, to.decodeValue) // If that is unknown, it is false.
	isSelected := matches && !filter.IsEmpty() && c.source.times.Contains(r.Timestamp)
	id, err := c.identifyKey(t, to.decoding.decoder, r.Key, r)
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
func (c *copyCmd) checkDeletions(t *topicCopy, isContinued bool) (admin.Effects, error) {
	if t.table == nil || t.table.otherCount == 0 {
		return nil, nil
	}
	omitted, written := newKeySorter(), newKeySorter()
	defer omitted.Close()
	defer written.Close()
	if err := c.addOmittedKeys(t, t.selected, omitted); err != nil {
		return nil, err
	}
	if err := c.addRemainingKeys(t, written); err != nil {
		return nil, err
	}
	next, stop := iter.Pull2(written.All())
	defer stop()
	copied, copiedErr, ok := next()
	hasLostOriginals := map[recordreader.Range]bool{}
	for stale, err := range joinKeys(t.table.others.All(), omitted.All()) {
		for err == nil && copiedErr == nil && ok && recordquery.CompareKeys(copied, stale.held) < 0 {
			copied, copiedErr, ok = next()
		}
		if err = cmp.Or(err, copiedErr); err != nil {
			return nil, err
		}
		isWritten := ok && recordquery.CompareKeys(copied, stale.held) == 0
		if !isWritten && !stale.isDeleted(t) {
			continue
		}
		// The record counts as a copy if compaction can have removed its original.
		span, first := t.locateOriginal(stale.held)
		if isContinued && span.Start < span.End && !hasLostOriginals[span] {
			ranges := []recordreader.Range{span}
			if hasLostOriginals[span], err = hasGaps(ranges, first, c.read(ranges)); err != nil {
				return nil, c.from.explain(err)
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
func (t *topicCopy) locateOriginal(entry *kgo.Record) (span recordreader.Range, first int64) {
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
func (c *copyCmd) addRemainingKeys(t *topicCopy, keys recordquery.LatestPerKey) error {
	remaining := c.source.remaining
	return c.scan(t.ranges, "checking the keys", func(_ int, r *kgo.Record) error {
		if remaining == 0 {
			return errStopScan
		}
		remaining--
		id, err := c.identifyKey(t, c.source.decoding.decoder, r.Key, r)
		if err != nil {
			return c.from.explain(err)
		} else if id == nil {
			return nil
		}
		return keys.Add(&kgo.Record{Topic: t.Source, Key: id, Value: []byte{}})
	})
}

// deleteStaleKeys writes the tombstones of all topics.
func (c *copyCmd) deleteStaleKeys() error {
	omitted := newKeySorter()
	defer omitted.Close()
	for _, t := range c.topics {
		if t.table == nil || len(t.table.heldPartitions) == 0 {
			continue
		}
		ranges := slices.Clone(t.selected)
		if c.source.decoding.filter.IsEmpty() { // A small --count does not cost a read of every partition.
			hasNoCopy := func(r recordreader.Range) bool { return !t.table.heldPartitions[r.Partition] }
			ranges = slices.DeleteFunc(ranges, hasNoCopy)
		}
		if err := c.addOmittedKeys(t, ranges, omitted); err != nil && c.source.ctx.Err() != nil {
			return errSignaled
		} else if err != nil {
			return err
		}
	}
	next, stop := iter.Pull2(joinKeys(c.heldKeys.All(), omitted.All()))
	defer stop()
	stale, err, ok := next()
	for _, t := range c.topics { // They are sorted by name, as the keys are.
		if err != nil || !ok {
			break
		}
		if stale.held.Topic != t.Source {
			continue
		}
		d, failure := c.newDelivery(t)
		if failure != nil {
			return failure
		}
		for err == nil && ok && stale.held.Topic == t.Source {
			if err = c.deleteKey(t, d, stale); err == nil {
				stale, err, ok = next()
			}
		}
		err = cmp.Or(c.finishDelivery(t, d), err)
		t.Deleted = d.Stored()
	}
	return err
}

// addOmittedKeys reads the source again. It adds an entry for each record, which has a value if the record ends its
// key's presence in the copy.
func (c *copyCmd) addOmittedKeys(t *topicCopy, ranges []recordreader.Range, omitted recordquery.LatestPerKey) error {
	return c.scanKeyed(ranges, func(r *kgo.Record) error {
		matches, matchErr := c.source.matchRecord(r)
		id, err := c.identifyKey(t, c.source.decoding.decoder, r.Key, r)
		if err = cmp.Or(matchErr, err); err != nil {
			return c.from.explain(err)
		}
		entry := &kgo.Record{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp, Key: id}
		if !matches || r.Value == nil {
			entry.Value = []byte{}
		}
		return omitted.Add(entry)
	})
}

// scanKeyed calls visit for each record of ranges that has a key and precedes --until, whatever the filters select.
func (c *copyCmd) scanKeyed(ranges []recordreader.Range, visit func(*kgo.Record) error) error {
	until := c.source.times.Until
	return c.scanAll(ranges, "checking the keys", func(_ int, records []*kgo.Record) error {
		for _, r := range records {
			if isAfterUntil := until != nil && r.Timestamp.UnixMilli() >= *until; r.Key == nil || isAfterUntil {
				continue
			}
			if err := visit(r); err != nil {
				return err
			}
		}
		return nil
	})
}

// staleKey has the entries of a key that the copy holds, and whose latest record is omitted.
type staleKey struct{ held, omitted *kgo.Record }

// isDeleted reports whether the key gets a tombstone. A record that is no copy stays if the filters would not select
// it, or if it is newer than that of the source.
func (s staleKey) isDeleted(t *topicCopy) bool {
	isNewer := t.target.KeepsTimestamps && s.held.Timestamp.After(s.omitted.Timestamp)
	return s.held.Value[0] == copiedKey || s.held.Value[0] == foundKey && !isNewer
}

// joinKeys yields the keys that both sorted lists have. An error ends it.
func joinKeys(held, omitted iter.Seq2[*kgo.Record, error]) iter.Seq2[staleKey, error] {
	return func(yield func(staleKey, error) bool) {
		next, stop := iter.Pull2(omitted)
		defer stop()
		other, otherErr, ok := next()
		for entry, err := range held {
			for err == nil && otherErr == nil && ok && recordquery.CompareKeys(other, entry) < 0 {
				other, otherErr, ok = next()
			}
			if err = cmp.Or(err, otherErr); err != nil {
				yield(staleKey{}, err)
				return
			}
			if !ok || recordquery.CompareKeys(other, entry) == 0 && !yield(staleKey{entry, other}, nil) {
				return
			}
		}
	}
}

// deleteKey writes the tombstone of a key, unless its record is not from the source.
func (c *copyCmd) deleteKey(t *topicCopy, d *recordwriter.Writer, stale staleKey) error {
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
	c.hasChanged = true
	return d.Write(c.source.ctx, tombstone)
}
