package mirror

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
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
	path   string // Empty if the records are only counted.
	count  int64
	file   *os.File
	writer *bufio.Writer
}

func (f *recordFile) add(b *batch, topic string, partition int32) error {
	if f.count += int64(b.NumRecords); f.path == "" || b.NumRecords == 0 {
		return nil
	}
	records, err := decodeBatch(b)
	if err != nil {
		return err
	}
	if f.file == nil {
		if f.file, err = os.CreateTemp(filepath.Dir(f.path), ".tmp"); err != nil {
			return err
		}
		f.writer = bufio.NewWriter(f.file)
	}
	for _, r := range records {
		line := admin.Record{Topic: topic, Partition: partition, Offset: r.Offset, Timestamp: r.Timestamp, Key: r.Key, Value: r.Value,
			Headers: func(yield func([]byte, []byte) bool) {
				for _, h := range r.Headers {
					if !yield([]byte(h.Key), h.Value) {
						return
					}
				}
			}}
		if err := line.WriteJSON(f.writer); err != nil {
			return err
		}
	}
	return nil
}

// commit makes the file durable, and appends its path to paths if it has records.
func (f *recordFile) commit(paths *[]string) error {
	if f.file == nil {
		return nil
	}
	if err := cmp.Or(f.writer.Flush(), f.file.Sync(), f.file.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.file.Name(), f.path); err != nil {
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

func decodeBatch(b *batch) ([]*kgo.Record, error) {
	opts := kgo.ProcessFetchPartitionOpts{Offset: b.FirstOffset, KeepControlRecords: true}
	decoded, _ := kgo.ProcessFetchPartition(opts, &kmsg.FetchResponseTopicPartition{RecordBatches: b.raw}, kgo.DefaultDecompressor(), nil)
	if decoded.Err == nil && len(decoded.Records) != int(b.NumRecords) {
		decoded.Err = fmt.Errorf("found %d of %d records", len(decoded.Records), b.NumRecords)
	}
	if decoded.Err != nil {
		return nil, fmt.Errorf("failed to decode the batch at offset %d: %w", b.FirstOffset, decoded.Err)
	}
	return decoded.Records, nil
}

// marker ends a transaction.
type marker struct {
	offset   int64
	isCommit bool
}

// readMarkers returns the markers from offset by producer ID, in offset order.
func (r *logReader) readMarkers(ctx context.Context, offset int64) (map[int64][]marker, error) {
	markers := map[int64][]marker{}
	return markers, r.scan(ctx, offset, func(b *batch) error {
		if !b.isControl() {
			return nil
		}
		records, err := decodeBatch(b)
		for _, record := range records {
			var key kmsg.ControlRecordKey
			if key.ReadFrom(record.Key) == nil && key.Type <= 1 {
				markers[b.ProducerID] = append(markers[b.ProducerID], marker{record.Offset, key.Type == 1})
			}
		}
		return err
	})
}

// abortedAcrossCut returns the first offsets, by local producer ID, of the transactions that start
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
			firstOffsets[c.mask.Map(txn.ProducerID)] = txn.FirstOffset
		}
	}
	return firstOffsets, nil
}

// saveDiverged counts the records that a truncation to p.CutOffset loses, and writes them to dir
// unless it is empty. It skips the records of aborted transactions.
func (c *comparison) saveDiverged(ctx context.Context, dir string, p *RejoinedPartition) error {
	aborted, err := c.abortedAcrossCut(ctx, p.CutOffset)
	if err != nil {
		return err
	}
	start, t := p.CutOffset, c.local.topic
	for _, offset := range aborted {
		start = min(start, offset)
	}
	var committed, uncommitted recordFile
	defer committed.discard()
	defer uncommitted.discard()
	if dir != "" {
		// A rerun replaces its own files, but not those of an earlier failback.
		base := filepath.Join(dir, fmt.Sprintf("%s-%d.%d", t.name, p.Partition, t.spec.SinceMs))
		committed.path, uncommitted.path = base+".jsonl", base+".uncommitted.jsonl"
	}
	var markers map[int64][]marker
	err = c.local.scan(ctx, max(start, c.local.start), func(b *batch) (err error) {
		first, isAborted := aborted[b.ProducerID]
		switch {
		case b.isControl(), b.endOffset() <= p.CutOffset && (!isAborted || !b.isTransactional() || b.FirstOffset < first):
			return nil
		case !b.isTransactional():
			return committed.add(b, t.name, p.Partition)
		case markers == nil:
			if markers, err = c.local.readMarkers(ctx, b.FirstOffset); err != nil {
				return err
			}
		}
		list := markers[b.ProducerID]
		switch i, _ := slices.BinarySearchFunc(list, b.FirstOffset, func(m marker, offset int64) int { return cmp.Compare(m.offset, offset) }); {
		case i == len(list):
			return uncommitted.add(b, t.name, p.Partition)
		case list[i].isCommit:
			return committed.add(b, t.name, p.Partition)
		}
		return nil
	})
	if err != nil {
		return err
	}
	p.DivergedRecords, p.UncommittedRecords = committed.count, uncommitted.count
	return cmp.Or(committed.commit(&p.Files), uncommitted.commit(&p.Files))
}
