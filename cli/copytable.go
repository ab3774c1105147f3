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
	"minikafka/admin/recordquery"
	"minikafka/admin/schema"
	"minikafka/internal/kclient/recordreader"
	"minikafka/internal/kclient/recordwriter"
	"minikafka/internal/lib/humanize"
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
}

// An entry of copyCmd.heldKeys has the identity of a key as its key. Its value is nil if the destination has deleted
// the key. Otherwise it is one of these bytes, followed by the key as the destination has it.
const (
	// copiedKey belongs to the copy of a record that the source has.
	copiedKey byte = iota
	// foundKey belongs to another record that passes the filters. Compaction may have removed its original.
	foundKey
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
		t.table = &filteredTable{heldPartitions: map[int32]bool{}}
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

// addCopiedKey notes that held is the copy of original. Only that links a key to the pseudonym of an earlier run.
func (c *copyCmd) addCopiedKey(t *topicCopy, original, held *kgo.Record) error {
	if t.table != nil && held.Value != nil && c.hasPseudonymInKey(held) {
		t.table.unlinked--
	}
	id, err := c.identifyKey(t, c.source.decoding.decoder, original.Key, original)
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
	if !isSelected || r.Attrs.IsTransactional() { // copy uses no transactions.
		r.Value = nil
	}
	id, err := c.identifyKey(t, to.decoding.decoder, r.Key, r)
	return cmp.Or(err, c.addKey(t, id, r, 2*r.Offset, foundKey))
}

// deleteStaleKeys writes the tombstones of all topics.
func (c *copyCmd) deleteStaleKeys() error {
	omitted := newKeySorter()
	defer omitted.Close()
	for _, t := range c.topics {
		if err := c.addOmittedKeys(t, omitted); err != nil && c.source.ctx.Err() != nil {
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
		d.start(c.source.ctx)
		for err == nil && ok && stale.held.Topic == t.Source {
			if err = c.deleteKey(t, d, stale); err == nil {
				stale, err, ok = next()
			}
		}
		err = cmp.Or(c.finishDelivery(t, d), err)
		t.Deleted = d.Stored()
		d.close()
	}
	return err
}

// addOmittedKeys reads the source again. It adds an entry for each record, which has a value if the record ends its
// key's presence in the copy.
func (c *copyCmd) addOmittedKeys(t *topicCopy, omitted recordquery.LatestPerKey) error {
	from := &c.source
	if t.table == nil || len(t.table.heldPartitions) == 0 {
		return nil
	}
	ranges := slices.Clone(t.selected)
	if from.decoding.filter.IsEmpty() { // A small --count does not cost a read of every partition.
		hasNoCopy := func(r recordreader.Range) bool { return !t.table.heldPartitions[r.Partition] }
		ranges = slices.DeleteFunc(ranges, hasNoCopy)
	}
	return c.scanAll(ranges, "checking the keys", func(_ int, records []*kgo.Record) error {
		for _, r := range records {
			isAfterUntil := from.times.Until != nil && r.Timestamp.UnixMilli() >= *from.times.Until
			if r.Key == nil || isAfterUntil {
				continue
			}
			matches, matchErr := from.matchRecord(r)
			id, err := c.identifyKey(t, from.decoding.decoder, r.Key, r)
			if err = cmp.Or(matchErr, err); err != nil {
				return c.from.explain(err)
			}
			entry := &kgo.Record{
				Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp, Key: id,
			}
			if !matches || r.Value == nil {
				entry.Value = []byte{}
			}
			if err := omitted.Add(entry); err != nil {
				return err
			}
		}
		return nil
	})
}

// staleKey has the entries of a key that the copy holds, and whose latest record is omitted.
type staleKey struct{ held, omitted *kgo.Record }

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
func (c *copyCmd) deleteKey(t *topicCopy, d *delivery, stale staleKey) error {
	held, isFound := stale.held, stale.held.Value[0] == foundKey
	tombstone := &kgo.Record{
		Partition: held.Partition, Key: held.Value[1:], Headers: held.Headers, Timestamp: stale.omitted.Timestamp,
	}
	isHeldNewer := held.Timestamp.After(tombstone.Timestamp)
	switch {
	case isFound && isHeldNewer && t.target.KeepsTimestamps:
		return nil
	case isFound && t.AlreadyPresent == 0 && !c.acceptsOthers: // Nothing shows that the topic is an earlier copy.
		effects := admin.Effectf(admin.Disruption, "topic %s has other records that match the filter, and copy would "+
			"delete the keys that no longer match in the source", humanize.Name(t.Destination))
		if err := effects.Check(c.destination.consent()); err != nil {
			return err
		}
	case isHeldNewer:
		tombstone.Timestamp = held.Timestamp
	}
	c.hasChanged = true
	return d.send(tombstone)
}
