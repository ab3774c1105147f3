package mirror

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"minikafka/admin"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/protocol"
)

// prepareSaveDir creates dir and checks that it is writable, unless dir is empty.
func prepareSaveDir(dir string) error {
	if dir == "" {
		return nil
	}
	err := os.MkdirAll(dir, 0o700)
	var probe *os.File
	if err == nil {
		probe, err = os.CreateTemp(dir, ".tmp")
	}
	if err == nil {
		err = cmp.Or(probe.Close(), os.Remove(probe.Name()), syncDir(filepath.Dir(filepath.Clean(dir))))
	}
	if err != nil {
		return fmt.Errorf("cannot save records in %s: %w", dir, err)
	}
	return nil
}

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	_ = f.Sync() // Some platforms and file systems cannot sync a directory.
	return f.Close()
}

// recordFile counts records and writes them as JSON lines to a temporary file, which commit renames.
type recordFile struct {
	path string // Empty if the records are only counted.
	// Only the records in [from, to) are added. A log start offset can be inside a batch.
	from, to int64
	// transaction is the admin.Record.Transaction of the records, which keeps produce from committing them.
	transaction string

	count  int64
	file   *os.File
	writer *bufio.Writer
}

func (f *recordFile) add(b *batch, topic string, partition int32) error {
	isOnlyCounted := f.path == "" && f.from <= b.FirstOffset && b.endOffset() <= f.to
	if b.NumRecords == 0 || isOnlyCounted {
		f.count += int64(b.NumRecords)
		return nil
	}
	raw, err := b.verified()
	if err != nil {
		return err
	}
	records := raw.Iterate()
	defer records.Close()
	for r := new(protocol.Record); records.Next(r); {
		offset := b.FirstOffset + int64(r.OffsetDelta)
		if offset < f.from || offset >= f.to {
			continue
		}
		timestamp := b.FirstTimestamp + r.TimestampDelta
		if raw.IsLogAppendTime() {
			timestamp = b.MaxTimestamp
		}
		if err := f.write(&admin.Record{
			Topic: topic, Partition: partition, Offset: offset, Timestamp: time.UnixMilli(timestamp),
			Key: r.Key, Value: r.Value, Headers: r.AllHeaders(), Transaction: f.transaction,
		}); err != nil {
			return err
		}
	}
	return b.decodeError(records.Err())
}

func (f *recordFile) write(r *admin.Record) (err error) {
	f.count++
	if f.path == "" {
		return nil
	}
	if f.file == nil {
		f.file, err = createTempFile(f.path)
		if err != nil {
			return err
		}
		f.writer = bufio.NewWriter(f.file)
	}
	return r.WriteJSON(f.writer)
}

// createTempFile creates the temporary file for path. It first removes those of killed runs, which
// end in a partial record. The names are unique, so that concurrent runs cannot mix their writes.
func createTempFile(path string) (*os.File, error) {
	dir := filepath.Dir(path)
	prefix := fmt.Sprintf(".tmp-%x-", sha256.Sum256([]byte(filepath.Base(path))))
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), prefix) {
			_ = os.Remove(filepath.Join(dir, entry.Name())) // A leftover does not affect this run.
		}
	}
	return os.CreateTemp(dir, prefix)
}

// commit makes the file durable, and appends its path to paths if it has records.
func (f *recordFile) commit(paths *[]string) error {
	if f.file == nil {
		return nil
	}
	if err := cmp.Or(f.writer.Flush(), f.file.Sync(), f.file.Close()); err != nil {
		return err
	}
	if err := vfs.OS().Rename(f.file.Name(), f.path); err != nil {
		return err
	}
	f.file, *paths = nil, append(*paths, f.path)
	return syncDir(filepath.Dir(f.path))
}

// discard removes the temporary file unless it was committed.
func (f *recordFile) discard() {
	if f.file != nil {
		_, _ = f.file.Close(), os.Remove(f.file.Name())
	}
}

// verified returns the bytes of b, or an error if its checksum does not match.
func (b *batch) verified() (protocol.Batch, error) {
	if !protocol.Batch(b.raw).CheckCRC() {
		return nil, b.decodeError(protocol.ErrCorrupt)
	}
	return b.raw, nil
}

// decodeError returns nil if cause is nil.
func (b *batch) decodeError(cause error) error {
	if cause == nil {
		return nil
	}
	return fmt.Errorf("failed to decode the batch at offset %d: %w", b.FirstOffset, cause)
}

// marker ends a transaction.
type marker struct {
	offset   int64
	isCommit bool
}

// readMarkers returns the markers from offset by producer ID, in offset order.
func (r *logReader) readMarkers(ctx context.Context, offset int64) (map[int64][]marker, error) {
	markers := map[int64][]marker{}
	return markers, r.scan(ctx, offset, r.end, func(b *batch) error {
		if !b.isControl() {
			return nil
		}
		raw, err := b.verified()
		if err != nil {
			return err
		}
		m, isMarker, err := protocol.ParseMarker(raw)
		if isMarker {
			markers[b.ProducerID] = append(markers[b.ProducerID], marker{b.FirstOffset, m.Commit})
		}
		return b.decodeError(err)
	})
}

// abortedAcrossCut returns the first offsets, by local ProducerKey, of the transactions that start
// below cut and that the source has aborted after it. The local log may have committed them, and
// their records below cut stop being readable when it follows the source.
func (c *comparison) abortedAcrossCut(ctx context.Context, cut int64) (map[int64]int64, error) {
	firstOffsets := map[int64]int64{}
	if cut <= c.local.start || cut < c.source.start || cut >= c.source.end {
		return firstOffsets, nil
	}
	resp, err := c.source.fetch(ctx, cut, probeBytes, true)
	if err != nil {
		return nil, err
	}
	for _, txn := range resp.AbortedTransactions {
		if txn.FirstOffset < cut {
			firstOffsets[mirrorspec.ProducerKey(c.mask.Map(txn.ProducerID))] = txn.FirstOffset
		}
	}
	return firstOffsets, nil
}

// saveLocalOnly counts the records that the local log loses by following the source, and writes them
// to dir unless it is empty. They are the diverged records, which the truncation to p.CutOffset
// removes, and the unexpired records below the source's log start offset, which the copy adopts. It
// skips the records of aborted transactions.
func (c *comparison) saveLocalOnly(ctx context.Context, dir string, p *RejoinedPartition) error {
	aborted, err := c.abortedAcrossCut(ctx, p.CutOffset)
	if err != nil {
		return err
	}
	divergedFrom := p.CutOffset
	for _, offset := range aborted {
		divergedFrom = min(divergedFrom, offset)
	}
	isDiverged := func(b *batch) bool {
		first, isAborted := aborted[mirrorspec.ProducerKey(b.ProducerID)]
		isInAbortedTxn := isAborted && b.isTransactional() && b.FirstOffset >= first
		return b.endOffset() > p.CutOffset || isInAbortedTxn
	}
	diverged := recordFile{from: c.local.start, to: math.MaxInt64}
	uncommitted := recordFile{from: c.local.start, to: math.MaxInt64, transaction: "open"}
	deleted := recordFile{from: c.local.start, to: min(c.source.start, p.CutOffset)}
	defer diverged.discard()
	defer uncommitted.discard()
	defer deleted.discard()
	if c.drained {
		deleted.to = deleted.from
	}
	if deleted.from < deleted.to {
		deleted.from, err = c.local.unexpiredStart(ctx)
		if err != nil {
			return err
		}
	}
	if dir != "" {
		// A rerun replaces its own files, but not those of an earlier failback.
		base := filepath.Join(dir, fmt.Sprintf("%s-%d.%d", c.local.topic.name, p.Partition, c.local.topic.spec.SinceMs))
		diverged.path = base + ".jsonl"
		uncommitted.path = base + ".uncommitted.jsonl"
		deleted.path = base + ".deleted.jsonl"
	}
	saver := batchSaver{log: c.local, uncommitted: &uncommitted}
	err = saver.save(ctx, deleted.from, deleted.to, &deleted, func(b *batch) bool { return !isDiverged(b) })
	if err == nil {
		err = saver.save(ctx, max(divergedFrom, c.local.start), c.local.end, &diverged, isDiverged)
	}
	if err != nil {
		return err
	}
	p.DivergedRecords = diverged.count
	p.UncommittedRecords = uncommitted.count
	p.DeletedRecords = deleted.count
	return cmp.Or(diverged.commit(&p.Files), uncommitted.commit(&p.Files), deleted.commit(&p.Files))
}

// batchSaver sorts the data batches of a log into files by the outcome of their transactions.
type batchSaver struct {
	log         *logReader
	uncommitted *recordFile
	// markers holds the markers from offset markersFrom. It is nil until a batch is transactional.
	markers     map[int64][]marker
	markersFrom int64
}

// save adds the selected batches in [from, to) to committed, or to s.uncommitted if their transaction
// is open.
func (s *batchSaver) save(ctx context.Context, from, to int64, committed *recordFile, selects func(*batch) bool) error {
	return s.log.scan(ctx, from, to, func(b *batch) (err error) {
		switch {
		case b.isControl() || !selects(b):
			return nil
		case !b.isTransactional():
			return committed.add(b, s.log.topic.name, s.log.partition)
		case s.markers == nil || b.FirstOffset < s.markersFrom:
			s.markersFrom = b.FirstOffset
			s.markers, err = s.log.readMarkers(ctx, max(b.FirstOffset, s.log.start))
			if err != nil {
				return err
			}
		}
		list := s.markers[b.ProducerID]
		i, _ := slices.BinarySearchFunc(list, b.FirstOffset, func(m marker, offset int64) int {
			return cmp.Compare(m.offset, offset)
		})
		switch {
		case i == len(list):
			return s.uncommitted.add(b, s.log.topic.name, s.log.partition)
		case list[i].isCommit:
			return committed.add(b, s.log.topic.name, s.log.partition)
		}
		return nil
	})
}
