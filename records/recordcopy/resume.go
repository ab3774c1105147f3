package recordcopy

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/registryspec"
	"minikafka/records/recordmask"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
)

// This file lets a copy continue. It keeps no state, because the destination's records are the only account that
// survives every crash.
//
// Invariant: a record is skipped only if the destination's partition has its copy, after those of the records before
// it, or if compaction can have removed that copy. So continuing loses nothing, whatever the earlier run selected.

// skipPresent advances the ranges of t past the records that the destination has. It returns an effect if the next
// record would follow others than these, because it may then be among them in another form or order.
func (c *Copier) skipPresent(ctx context.Context, t *Topic) (admin.Effects, error) {
	if t.isMissing {
		return nil, nil
	}
	target := c.readTarget(t)
	ranges, held, err := t.listHeld(ctx, target)
	if err != nil || len(held) == 0 {
		return nil, DestinationSide.blame(err)
	}
	if t.table != nil {
		t.table.others = c.newKeySorter()
		defer t.table.others.Close()
	}
	p := presenceCheck{Copier: c, ctx: ctx, topic: t, hasOthers: map[int]bool{}}
	isCompacted := false
	if err = c.addHeldKeys(ctx, t, target, held); err == nil && t.target.IsTable {
		isCompacted, err = hasGaps(held, 0, target.NewReader().Read(ctx, held))
	}
	// Without the Read ACL, the comparison below fails too, and explains it.
	if err != nil && !admin.IsAuthorizationError(err) {
		return nil, DestinationSide.blame(err)
	}
	if isCompacted {
		if p.lasting, err = c.findLasting(ctx, t); err != nil {
			return nil, err
		}
		defer p.lasting.close()
	}
	next, stop := iter.Pull2(target.NewReader().Read(ctx, held))
	defer stop()
	p.next = next
	if err = p.advance(ranges); err == nil {
		err = p.consumeMatches()
	}
	name := humanize.Name(t.Destination)
	if admin.IsAuthorizationError(p.readErr) {
		return admin.Effectf(admin.Disruption, "topic %s has records that cannot be compared without the Read ACL, "+
			"so some may be copied twice", name), nil
	} else if err != nil {
		return nil, err
	}
	var effects admin.Effects
	switch {
	case len(p.hasOthers) > 0:
		effects = admin.Effectf(admin.Disruption, "topic %s has other records, so the copies would mix with them and "+
			"may repeat some (to keep them apart, copy to a new topic with --as)", name)
	case t.table != nil && t.table.unlinked > 0 && c.source.HasFilter():
		effects = admin.Effectf(admin.Disruption, "topic %s has masked keys whose records the source no longer has, "+
			"so they stay even if they are deleted (to get the current state, copy to a new topic with --as)", name)
	}
	losses, err := c.checkDeletions(ctx, t, t.AlreadyPresent > 0 && len(p.hasOthers) == 0 /* isContinued */)
	return append(effects, losses...), err
}

// advance moves the start of each range past the records that are present.
func (p *presenceCheck) advance(ranges []*recordreader.Range) (err error) {
	t := p.topic
	for first := 0; first < len(ranges) && err == nil && p.remaining != 0; {
		// Where the copies of a partition end, the rest of it is not read.
		rest := make([]recordreader.Range, len(ranges)-first)
		for i := range rest {
			rest[i] = *ranges[first+i]
		}
		base := first
		first = len(ranges)
		var pending struct{ index, present, unmaskable int } // The records from the first one that is unconfirmed.
		err = p.scanSelected(p.ctx, comparing, rest, func(i int, r *kgo.Record) error {
			if i != pending.index {
				pending.index, pending.present, pending.unmaskable = i, 0, 0
			}
			state, err := p.check(base+i, r)
			switch {
			case errors.Is(err, recordmask.ErrUnmaskable):
				p.FirstOmitted = cmp.Or(p.FirstOmitted, err)
				pending.unmaskable++
			case err != nil:
				return err
			case state == copyAbsent:
				first = base + i + 1
				return recordscan.ErrStop
			default:
				pending.present++
			}
			// Nothing depends on a replaced value, so only a doubt about the gap is a reason to wait for a copy.
			isInDoubt := p.hasOthers[base+i] || len(p.matches) > 0
			isNeedless := pending.present == 1 && r.Value != nil && state == copyUnconfirmed && !isInDoubt
			if state != copyPresent && pending.present > 0 && !isNeedless {
				return nil
			}
			t.AlreadyPresent, t.Unmaskable = t.AlreadyPresent+pending.present, t.Unmaskable+pending.unmaskable
			if p.remaining > 0 {
				p.remaining = max(0, p.remaining-pending.present-pending.unmaskable)
			}
			pending.present, pending.unmaskable = 0, 0
			if ranges[base+i].Start = r.Offset + 1; p.remaining == 0 {
				return recordscan.ErrStop
			}
			return nil
		})
	}
	return err
}

// listHeld returns the ranges of t whose partitions have records in target, and the offsets of these.
func (t *Topic) listHeld(
	ctx context.Context, target *recordscan.Source,
) (ranges []*recordreader.Range, held []recordreader.Range, _ error) {
	all, err := target.ListBounds(ctx)
	if err != nil {
		return nil, nil, err
	}
	for i, r := range t.ranges {
		if other := all[r.Partition]; other.Start < other.End {
			ranges, held = append(ranges, &t.ranges[i]), append(held, other)
		}
	}
	return ranges, held, nil
}

// presenceCheck reads the destination once, in step with the source.
type presenceCheck struct {
	*Copier
	ctx   context.Context
	topic *Topic

	next    func() (*recordreader.Chunk, error, bool)
	index   int           // The range that records belong to.
	records []*kgo.Record // The destination's next records.
	readErr error

	lasting    *lastingRecords // Nil unless compaction can have removed copies.
	nextOffset int64           // It follows the last record that peekHeld has returned in this range.
	removed    int64           // The offsets without a record since the last copy that no original explains yet.
	// matches has an original for each of the first records. They are not consumed while the gap before them can
	// stand for these originals, because they can then be the copies of later, equal records.
	matches []original

	hasOthers map[int]bool // The ranges in which the next record would follow one that is no copy.
}

// copyState says whether the destination has the copy of a record.
type copyState int

const (
	copyAbsent copyState = iota
	copyPresent
	copyUnconfirmed // Compaction can have removed it. A later copy confirms that.
)

// peekHeld returns the destination's next record in a range, or nil.
func (p *presenceCheck) peekHeld(index int) *kgo.Record {
	for p.index < index || p.index == index && len(p.records) == 0 {
		chunk, err, ok := p.next()
		if p.readErr = cmp.Or(p.readErr, err); !ok || err != nil {
			return nil
		}
		if chunk.Index != p.index {
			p.nextOffset, p.removed = 0, 0
		}
		p.index, p.records = chunk.Index, chunk.Records
	}
	if p.index != index {
		return nil
	}
	held := p.records[0]
	p.removed += max(0, held.Offset-p.nextOffset)
	p.nextOffset = held.Offset + 1
	return held
}

// check advances the destination to the copy of r, or to the gap that it has left.
func (p *presenceCheck) check(index int, r *kgo.Record) (copyState, error) {
	masked, isLasting, err := p.prepare(index, r)
	if err != nil {
		return copyAbsent, err
	}
	for held := p.peekHeld(index); held != nil; held = p.peekHeld(index) {
		fitsGap := !isLasting && p.removed > 0
		isCopy, err := p.match(0, r, masked)
		if n := len(p.matches); err == nil && !isCopy && fitsGap && 0 < n && n < len(p.records) {
			isCopy, err = p.match(n, r, masked)
			// Compaction leaves one record of a key, so the gap ends at a second one.
			fitsGap = !isCopy || !bytes.Equal(p.records[n].Key, held.Key)
		}
		if err != nil {
			return copyAbsent, err
		}
		// deleteStaleKeys has added such tombstones after the copies of an earlier run.
		isDeletion := p.topic.target.IsTable && held.Key != nil && held.Value == nil
		if isCopy {
			delete(p.hasOthers, index)
		} else if !isDeletion && len(p.matches) == 0 {
			p.hasOthers[index] = true
		}
		switch {
		case fitsGap && isCopy:
			p.removed--
			return copyPresent, nil
		case fitsGap:
			p.removed--
			return copyUnconfirmed, nil
		case len(p.matches) == 0:
			p.records = p.records[1:]
		default:
			if err := p.consumeMatches(); err != nil || isCopy {
				return copyPresent, err
			}
		}
	}
	if p.readErr != nil {
		return copyAbsent, DestinationSide.blame(p.readErr)
	}
	return copyAbsent, nil
}

// prepare returns r as it would be copied, and reports whether compaction keeps that copy. If r starts another
// partition, it settles the matches of the previous one.
func (p *presenceCheck) prepare(index int, r *kgo.Record) (masked *kgo.Record, isLasting bool, err error) {
	masked, err = p.mask(p.ctx, r)
	isLasting = true
	if err == nil && p.lasting != nil {
		isLasting, err = p.lasting.has(r)
	}
	if err == nil && p.index != index {
		err = p.consumeMatches()
	}
	return masked, isLasting, err
}

// match reports whether p.records[i] is the copy of r. If so, r replaces p.matches from i on.
func (p *presenceCheck) match(i int, r, masked *kgo.Record) (bool, error) {
	if isCopy, err := p.isCopy(r, masked, p.records[i]); err != nil || !isCopy {
		return false, err
	}
	p.hasEarlierPseudonyms = p.hasEarlierPseudonyms || hasPseudonym(masked, r)
	id, err := p.topic.identifyKey(p.ctx, p.source.Decoder, r.Key, r)
	p.matches = append(p.matches[:i], original{offset: r.Offset, keyID: id})
	return true, err
}

// consumeMatches advances the destination past the records of p.matches, and notes them as copies.
func (p *presenceCheck) consumeMatches() error {
	for _, match := range p.matches {
		held := p.records[0]
		p.records, p.nextOffset, p.removed = p.records[1:], held.Offset+1, 0
		if err := p.addCopiedKey(p.ctx, p.topic, match, held); err != nil {
			return err
		}
	}
	p.matches = p.matches[:0]
	return nil
}

// isCopy reports whether held equals masked, which is original with the masks, apart from pseudonyms and schema IDs.
func (p *presenceCheck) isCopy(original, masked, held *kgo.Record) (bool, error) {
	hasOtherTime := p.topic.target.KeepsTimestamps && !held.Timestamp.Equal(original.Timestamp)
	if hasOtherTime || held.Attrs.IsTransactional() { // copy uses no transactions, and this one may have aborted.
		return false, nil
	}
	if p.masker.IsEmpty() {
		return p.haveSameContent(original, held)
	}
	ctx, from := p.ctx, p.schemas.From
	a, b, source := *masked, *held, *original
	pseudonyms, errA := p.masker.Blank(ctx, from, &a)
	heldData, errB := p.masker.Blank(ctx, p.schemas.To, &b)
	sourceData, errSource := p.masker.Blank(ctx, from, &source)
	if err := cmp.Or(errA, errB, errSource); errors.Is(err, recordmask.ErrUnmaskable) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	for i, fields := range sourceData {
		if len(heldData[i]) != len(fields) || len(pseudonyms[i]) != len(fields) { // Another mask has hidden a name.
			continue
		}
		for j, data := range fields {
			if isReadable := heldData[i][j] == data; isReadable && pseudonyms[i][j] != data {
				return false, nil // The earlier run lacked this mask.
			}
		}
	}
	return p.haveSameContent(&a, &b)
}

func (p *presenceCheck) haveSameContent(a, b *kgo.Record) (bool, error) {
	haveSameNulls := (a.Key == nil) == (b.Key == nil) && (a.Value == nil) == (b.Value == nil)
	if !haveSameNulls || !haveSameHeaders(a, b) {
		return false, nil
	}
	if p.schemas == nil {
		return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value), nil
	}
	return p.schemas.HaveSameData(p.ctx, a, b)
}

func haveSameHeaders(a, b *kgo.Record) bool {
	return slices.EqualFunc(a.Headers, b.Headers, func(x, y kgo.RecordHeader) bool {
		namesSchema := x.Key == registryspec.KeySchemaHeader || x.Key == registryspec.ValueSchemaHeader
		return x.Key == y.Key && (namesSchema || bytes.Equal(x.Value, y.Value))
	})
}
