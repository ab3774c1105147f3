package recordquery

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/admin"
)

// The memory of a held record, and of each of its headers, besides their bytes.
const recordBytes, headerBytes = 216, 40

// Storage limits where a Sorter holds records.
type Storage struct {
	MemoryBytes int
	// TempDir is the directory for the records that exceed MemoryBytes. If it is empty, Add rejects them.
	TempDir string
}

// Sorter collects records, and returns them in another order. The caller must call Close.
type Sorter struct {
	storage Storage
	compare func(a, b *kgo.Record) int
	// prune removes, from sorted records, some that cannot be part of the result.
	prune  func([]*kgo.Record) []*kgo.Record
	finish func(sorted iter.Seq2[*kgo.Record, error]) iter.Seq2[*kgo.Record, error]

	held      []*kgo.Record
	heldBytes int
	spill     spillFile
}

// NewTimeOrder returns a Sorter that orders records by timestamp, and then by topic, partition and offset. If the
// caller needs only the first few, limit saves memory. A negative limit means all.
func NewTimeOrder(storage Storage, limit int) *Sorter {
	return &Sorter{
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

// NewLatestPerKey returns a Sorter that yields the latest record of each key of each topic, ordered by topic and
// key, unless that record is a tombstone. The caller must omit records without a key.
//
// As in compaction, keys are compared as bytes, and the offset decides within a partition. If a key is in several
// partitions, as after adding some, the timestamps of their last records decide.
func NewLatestPerKey(storage Storage) *Sorter {
	return &Sorter{
		storage: storage,
		compare: func(a, b *kgo.Record) int {
			if order := cmp.Or(strings.Compare(a.Topic, b.Topic), bytes.Compare(a.Key, b.Key)); order != 0 {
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

// Add copies r into the Sorter. The error wraps admin.ErrRejected if the records exceed the Storage.
func (s *Sorter) Add(r *kgo.Record) error {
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

func (s *Sorter) sortHeld() {
	slices.SortFunc(s.held, s.compare)
	s.held, s.heldBytes = s.prune(s.held), 0
	for _, r := range s.held {
		s.heldBytes += sizeOf(r)
	}
}

// All yields the result once. An error ends it.
func (s *Sorter) All() iter.Seq2[*kgo.Record, error] {
	s.sortHeld()
	runs := append(s.spill.readRuns(), func() (r *kgo.Record, _ error) {
		if len(s.held) > 0 {
			r, s.held[0], s.held = s.held[0], nil, s.held[1:]
		}
		return r, nil
	})
	return s.finish(mergeRuns(runs, s.compare))
}

// Close removes the temporary file, if there is one.
func (s *Sorter) Close() { s.spill.close() }

// run returns the next of some sorted records, or nil after the last.
type run func() (*kgo.Record, error)

func mergeRuns(runs []run, compare func(a, b *kgo.Record) int) iter.Seq2[*kgo.Record, error] {
	type head struct {
		record *kgo.Record
		rest   run
	}
	return func(yield func(*kgo.Record, error) bool) {
		var heads []head // In descending order.
		advance := func(next run) bool {
			r, err := next()
			if err != nil {
				yield(nil, err)
			} else if r != nil {
				i, _ := slices.BinarySearchFunc(heads, r, func(h head, r *kgo.Record) int {
					return compare(r, h.record)
				})
				heads = slices.Insert(heads, i, head{r, next})
			}
			return err == nil
		}
		for _, next := range runs {
			if !advance(next) {
				return
			}
		}
		for len(heads) > 0 {
			first := heads[len(heads)-1]
			heads = heads[:len(heads)-1]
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
