package backup

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

type topicPartition struct {
	topic     string
	partition int32
}

// record is a record without its padding. Its ID is unique in a test.
type record struct {
	topicPartition
	offset      int64 // -1 if no response has told the producer.
	id, key     string
	isTombstone bool
}

// ledger holds what the clients of the source cluster have done. It is safe for concurrent use.
type ledger struct {
	mu sync.Mutex
	// allowed holds, by ID, the records that a read_committed consumer may see: those that were sent outside a
	// transaction, and those whose commit was requested.
	allowed map[string]record
	// committed lists the records whose commit was acknowledged, in the order of the acknowledgments.
	committed []record
	consumed  map[string]bool          // IDs of the records that the group has processed.
	positions map[topicPartition]int64 // The group's acknowledged offsets.
}

func newLedger() *ledger {
	return &ledger{allowed: map[string]record{}, consumed: map[string]bool{}, positions: map[topicPartition]int64{}}
}

func (l *ledger) allow(records ...record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range records {
		l.allowed[r.id] = r
	}
}

func (l *ledger) commit(records ...record) {
	l.allow(records...)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.committed = append(l.committed, records...)
}

func (l *ledger) consume(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.consumed[id] = true
}

func (l *ledger) commitOffset(tp topicPartition, offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.positions[tp] = max(l.positions[tp], offset)
}

// guarantee is what a backup must contain, because it was acknowledged before the backup began.
type guarantee struct {
	committed []record
	positions map[topicPartition]int64
	starts    map[topicPartition]int64 // The log start offsets.
}

func (l *ledger) guarantee(starts map[topicPartition]int64) guarantee {
	l.mu.Lock()
	defer l.mu.Unlock()
	return guarantee{slices.Clip(l.committed), maps.Clone(l.positions), starts}
}

// view is what clients see in a restored cluster.
type view struct {
	records   []record                 // The read_committed records, in offset order within each partition.
	positions map[topicPartition]int64 // The group's committed offsets.
}

// check returns the ways in which v violates g. The ledger must not change anymore.
func (l *ledger) check(g guarantee, v view) error {
	errs := slices.Concat(l.checkVisible(g, v), checkComplete(g, v), l.checkGroup(g, v))
	if len(errs) > 10 {
		errs = append(errs[:10], fmt.Errorf("and %d more", len(errs)-10))
	}
	return errors.Join(errs...)
}

// checkVisible checks that each visible record may be visible, once, at its original offset.
func (l *ledger) checkVisible(g guarantee, v view) (errs []error) {
	seen := map[string]bool{}
	for _, r := range v.records {
		want, isAllowed := l.allowed[r.id]
		if want.offset < 0 {
			want.offset = r.offset
		}
		switch {
		case !isAllowed:
			errs = append(errs, fmt.Errorf("aborted record is visible: %+v", r))
		case seen[r.id]:
			errs = append(errs, fmt.Errorf("duplicate record: %+v", r))
		case r != want:
			errs = append(errs, fmt.Errorf("record has changed from %+v to %+v", want, r))
		case r.offset < g.starts[r.topicPartition]:
			errs = append(errs, fmt.Errorf("deleted record is visible: %+v", r))
		}
		seen[r.id] = true
	}
	return errs
}

// checkComplete checks that each guaranteed record is visible, unless it was deleted or, in a compacted topic,
// a later record with its key is visible.
func checkComplete(g guarantee, v view) (errs []error) {
	type key struct {
		topicPartition
		key string
	}
	isVisible, latest := map[string]bool{}, map[key]int64{}
	for _, r := range v.records {
		isVisible[r.id], latest[key{r.topicPartition, r.key}] = true, r.offset
	}
	for _, r := range g.committed {
		isReplaced := isCompacted(r.topic) && latest[key{r.topicPartition, r.key}] > r.offset
		if !isVisible[r.id] && !isReplaced && r.offset >= g.starts[r.topicPartition] {
			errs = append(errs, fmt.Errorf("committed record is missing: %+v", r))
		}
	}
	return errs
}

// checkGroup checks that the group has kept its progress, and has processed each record below its offsets.
func (l *ledger) checkGroup(g guarantee, v view) (errs []error) {
	for tp, want := range g.positions {
		if got := v.positions[tp]; got < want {
			errs = append(errs, fmt.Errorf("group has moved back in %v from offset %d to %d", tp, want, got))
		}
	}
	for _, r := range v.records {
		if r.offset < v.positions[r.topicPartition] && !l.consumed[r.id] {
			errs = append(errs, fmt.Errorf("group skips the record %+v", r))
		}
	}
	return errs
}

func TestCheckerFindsEachViolation(t *testing.T) {
	orders, table := topicPartition{transactionalTopic, 0}, topicPartition{compactedTopic, 0}
	deleted := record{topicPartition: orders, offset: 0, id: "deleted"}
	valid := []record{
		{topicPartition: orders, offset: 1, id: "consumed"},
		{topicPartition: orders, offset: 3, id: "unconsumed"},
		{topicPartition: table, offset: 1, id: "new", key: "k", isTombstone: true},
	}
	replaced := record{topicPartition: table, offset: 0, id: "old", key: "k"}
	l := newLedger()
	l.commit(append(slices.Clone(valid), deleted, replaced)...)
	l.consume("consumed")
	l.commitOffset(orders, 2)
	g := l.guarantee(map[topicPartition]int64{orders: 1})
	for want, violate := range map[string]func(*view){
		"": func(*view) {},
		"missing: {topicPartition:{topic:" + transactionalTopic: func(v *view) {
			v.records = slices.Delete(v.records, 1, 2)
		},
		"missing: {topicPartition:{topic:" + compactedTopic: func(v *view) { v.records[2] = replaced },
		"has changed":               func(v *view) { v.records[1].offset++ },
		"aborted record is visible": func(v *view) { v.records = append(v.records, record{id: "aborted"}) },
		"duplicate record":          func(v *view) { v.records = append(v.records, valid[1]) },
		"deleted record is visible": func(v *view) { v.records = append(v.records, deleted) },
		"group skips":               func(v *view) { v.positions[orders] = 4 },
		"group has moved back":      func(v *view) { clear(v.positions) },
	} {
		v := view{slices.Clone(valid), map[topicPartition]int64{orders: 2}}
		if violate(&v); want == "" {
			require.NoError(t, l.check(g, v))
		} else {
			require.ErrorContains(t, l.check(g, v), want)
		}
	}
}
