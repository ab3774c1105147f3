package logstore

import (
	"slices"

	"minikafka/protocol"
)

// cleanedTxnMetadata tracks transactions during compaction to identify aborted data and markers
// whose transaction has no data left (Kafka's CleanedTransactionMetadata).
type cleanedTxns struct {
	waiting   []abortedEntry // Aborted transactions not reached yet, sorted by first offset.
	aborted   map[int64]*abortedSeen
	committed map[int64]bool // Producers with data in an ongoing transaction that is not aborted.
	// onAbortRetained, if not nil, receives the index entry of each aborted transaction that still
	// had data.
	kept func(abortedEntry) error
}

type abortedSeen struct {
	entry abortedEntry
	data  bool // A data batch of the transaction was read.
}

func newCleanedTxns() *cleanedTxns {
	return &cleanedTxns{aborted: map[int64]*abortedSeen{}, committed: map[int64]bool{}}
}

// addAbortedTxns registers aborted transactions. It must be called before their first batch is
// read.
func (t *cleanedTxns) add(entries []abortedEntry) {
	for _, e := range entries {
		i, _ := slices.BinarySearchFunc(t.waiting, e, func(a, b abortedEntry) int {
			if a.FirstOffset <= b.FirstOffset {
				return -1
			}
			return 1
		})
		t.waiting = slices.Insert(t.waiting, i, e)
	}
}

func (t *cleanedTxns) reach(offset int64) {
	n := 0
	for n < len(t.waiting) && t.waiting[n].FirstOffset <= offset {
		e := t.waiting[n]
		if t.aborted[e.ProducerID] == nil {
			t.aborted[e.ProducerID] = &abortedSeen{entry: e}
		}
		n++
	}
	t.waiting = t.waiting[n:]
}

// onDataBatch records a data batch and reports whether it belongs to an aborted transaction.
func (t *cleanedTxns) data(b protocol.Batch) (aborted bool) {
	t.reach(b.LastOffset())
	if !b.IsTransactional() {
		return false
	}
	if seen := t.aborted[b.ProducerID()]; seen != nil {
		seen.data = true
		return true
	}
	t.committed[b.ProducerID()] = true
	return false
}

// onControlBatch records a control batch and reports whether its transaction has no data left,
// which makes the marker removable.
func (t *cleanedTxns) control(b protocol.Batch) (empty bool, err error) {
	t.reach(b.LastOffset())
	if b.Count() == 0 {
		return true, nil // An earlier compaction emptied this batch.
	}
	m, ok, err := protocol.MarkerOf(b)
	if err != nil || !ok {
		return false, err
	}
	id := b.ProducerID()
	if m.Commit {
		had := t.committed[id]
		delete(t.committed, id)
		return !had, nil
	}
	seen := t.aborted[id]
	delete(t.aborted, id)
	if seen == nil || !seen.data {
		return true, nil
	}
	if t.kept != nil {
		err = t.kept(seen.entry)
	}
	return false, err
}
