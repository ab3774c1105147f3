package recordquery

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
)

// The memory of a held record, and of each of its headers, besides their bytes.
const recordBytes, headerBytes = 216, 40

// Storage limits where a Pipeline holds records.
type Storage struct {
	MemoryBytes int
	// TempDir is the directory for the records that exceed MemoryBytes. If it is empty, they are rejected.
	TempDir string
}

// sorter collects records, and returns them in another order. The caller must call close.
type sorter struct {
	storage Storage
	compare func(a, b *kgo.Record) int
	// prune removes, from sorted records, some that cannot be part of the result.
	prune  func([]*kgo.Record) []*kgo.Record
	finish func(sorted iter.Seq2[*kgo.Record, error]) iter.Seq2[*kgo.Record, error]

	held      []*kgo.Record
	heldBytes int
	spill     spillFile
}

// newTimeOrder returns a sorter that orders records by timestamp, and then by topic, partition and offset. If the
// caller needs only the first few, limit saves memory. A negative limit means all.
func newTimeOrder(storage Storage, limit int) *sorter {
	return &sorter{
		storage: storage,
		compare: func(a, b *kgo.Record) int {
			if order := a.Timestamp.Compare(b.Timestamp); order != 0 {
				return order
			}
			return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition),
				cmp.Compare(a.Offset, b.Offset))
		},
		prune: func(sorted []*kgo.Record) []*kgo.Record {
			if limit < 0 || limit >= len(sorted) {
				return sorted
			}
			return slices.Delete(sorted, limit, len(sorted))
		},
		finish: func(sorted iter.Seq2[*kgo.Record, error]) iter.Seq2[*kgo.Record, error] { return sorted },
	}
}

// newLatestPerKey returns a sorter that yields the latest record of each key of each topic, ordered by topic and
// key, unless that record is a tombstone. The caller must omit records without a key.
//
// As in compaction, keys are compared as bytes, and the offset decides within a partition. If a key is in several
// partitions, as after adding some, the timestamps of their last records decide.
func newLatestPerKey(storage Storage) *sorter {
	return &sorter{
		storage: storage,
		compare: func(a, b *kgo.Record) int {
			if order := CompareKeys(a, b); order != 0 {
				return order
			}
			return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(b.Offset, a.Offset))
		},
		prune: func(sorted []*kgo.Record) []*kgo.Record {
			return slices.CompactFunc(sorted, func(a, b *kgo.Record) bool {
				return a.Partition == b.Partition && haveSameKey(a, b)
			})
		},
		finish: selectLatest,
	}
}

// LatestPerKey is that stage of a Pipeline, for a caller that collects the records itself. The caller must call Close.
type LatestPerKey struct{ sorter *sorter }

// NewLatestPerKey returns an empty LatestPerKey.
func NewLatestPerKey(storage Storage) LatestPerKey { return LatestPerKey{newLatestPerKey(storage)} }

// Add copies a record, which must have a key. The error wraps admin.ErrRejected if the records exceed the Storage.
func (l LatestPerKey) Add(r *kgo.Record) error { return l.sorter.add(r) }

// All yields the latest record of each key once, unless it is a tombstone, in the order of CompareKeys.
func (l LatestPerKey) All() iter.Seq2[*kgo.Record, error] { return l.sorter.all() }

// Close removes the temporary file, if there is one.
func (l LatestPerKey) Close() { l.sorter.close() }

// CompareKeys orders records by topic and key.
func CompareKeys(a, b *kgo.Record) int {
	return cmp.Or(strings.Compare(a.Topic, b.Topic), bytes.Compare(a.Key, b.Key))
}

func haveSameKey(a, b *kgo.Record) bool { return a.Topic == b.Topic && bytes.Equal(a.Key, b.Key) }

// selectLatest expects the records of a key by partition, and in each partition the last one first.
func selectLatest(sorted iter.Seq2[*kgo.Record, error]) iter.Seq2[*kgo.Record, error] {
	return func(yield func(*kgo.Record, error) bool) {
		var latest, previous *kgo.Record
		emit := func() bool { return latest == nil || latest.Value == nil || yield(latest, nil) }
		for r, err := range sorted {
			switch {
			case err != nil:
				yield(nil, err)
				return
			case latest == nil || !haveSameKey(r, latest):
				if !emit() {
					return
				}
				latest = r
			case r.Partition != previous.Partition && !r.Timestamp.Before(latest.Timestamp):
				latest = r
			}
			previous = r
		}
		emit()
	}
}

// add copies r into the sorter. The error wraps admin.ErrRejected if the records exceed the Storage.
func (s *sorter) add(r *kgo.Record) error {
	s.held = append(s.held, cloneRecord(r))
	if s.heldBytes += sizeOf(r); s.heldBytes <= s.storage.MemoryBytes {
		return nil
	}
	// Each sort frees half of the memory, so the total cost stays proportional to the input.
	if s.sortHeld(); s.heldBytes <= s.storage.MemoryBytes/2 {
		return nil
	}
	const advice = "select fewer records by time or partition"
	if s.storage.TempDir == "" {
		return admin.Errorf(admin.ErrRejected, "too many records to sort in %d MiB; %s",
			s.storage.MemoryBytes>>20, advice)
	}
	if err := s.spill.writeRun(s.storage.TempDir, s.held); err != nil {
		return admin.Errorf(admin.ErrRejected, "failed to sort on disk: %v; set TMPDIR to another directory, or %s",
			err, advice)
	}
	clear(s.held)
	s.held, s.heldBytes = s.held[:0], 0
	return nil
}

func (s *sorter) sortHeld() {
	slices.SortFunc(s.held, s.compare)
	s.held, s.heldBytes = s.prune(s.held), 0
	for _, r := range s.held {
		s.heldBytes += sizeOf(r)
	}
}

// all yields the result once. An error ends it.
func (s *sorter) all() iter.Seq2[*kgo.Record, error] {
	s.sortHeld()
	return s.finish(mergeRuns(append(s.spill.readRuns(), (*heldRun)(&s.held)), s.compare))
}

// close removes the temporary file, if there is one.
func (s *sorter) close() { s.spill.close() }

// run holds sorted records. A merge has the first record of every run in memory, so that may lack its content.
type run interface {
	// next returns a record with all that decides its order, or nil after the last.
	next() (*kgo.Record, error)
	// load adds the value and the headers to the last result of next.
	load(r *kgo.Record) error
}

// heldRun is a run in memory.
type heldRun []*kgo.Record

func (h *heldRun) next() (r *kgo.Record, _ error) {
	if records := *h; len(records) > 0 {
		r, records[0], *h = records[0], nil, records[1:]
	}
	return r, nil
}

func (*heldRun) load(*kgo.Record) error { return nil }

func mergeRuns(runs []run, compare func(a, b *kgo.Record) int) iter.Seq2[*kgo.Record, error] {
	type head struct {
		record *kgo.Record
		rest   run
	}
	return func(yield func(*kgo.Record, error) bool) {
		var heads []head // In descending order.
		advance := func(rest run) bool {
			r, err := rest.next()
			if err != nil {
				yield(nil, err)
			} else if r != nil {
				i, _ := slices.BinarySearchFunc(heads, r, func(h head, r *kgo.Record) int {
					return compare(r, h.record)
				})
				heads = slices.Insert(heads, i, head{r, rest})
			}
			return err == nil
		}
		for _, rest := range runs {
			if !advance(rest) {
				return
			}
		}
		for len(heads) > 0 {
			first := heads[len(heads)-1]
			heads = slices.Delete(heads, len(heads)-1, len(heads))
			if err := first.rest.load(first.record); err != nil {
				yield(nil, err)
				return
			}
			if !yield(first.record, nil) || !advance(first.rest) {
				return
			}
		}
	}
}

func sizeOf(r *kgo.Record) int {
	size := recordBytes + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerBytes + len(h.Key) + len(h.Value)
	}
	return size
}

func cloneRecord(r *kgo.Record) *kgo.Record {
	clone := *r
	clone.Key, clone.Value, clone.Headers = bytes.Clone(r.Key), bytes.Clone(r.Value), slices.Clone(r.Headers)
	for i, h := range r.Headers {
		clone.Headers[i].Value = bytes.Clone(h.Value)
	}
	return &clone
}
