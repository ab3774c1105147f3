package recordquery

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const spillBufferBytes = 64 << 10

// spillFile holds sorted runs of records. An entry is its length, the offset, the topic, and a kmsg.Record whose
// deltas hold the timestamp and the partition.
type spillFile struct {
	file *os.File
	// isLinked is true where an open file cannot be removed. Elsewhere, even a killed process leaves nothing behind.
	isLinked bool
	ends     []int64
}

func (f *spillFile) writeRun(dir string, records []*kgo.Record) (err error) {
	if f.file == nil {
		if f.file, err = os.CreateTemp(dir, "minikafka-sort-"); err != nil {
			return err
		}
		f.isLinked = os.Remove(f.file.Name()) != nil
	}
	w := bufio.NewWriterSize(f.file, spillBufferBytes)
	var entry []byte
	var headers []kmsg.Header
	for _, r := range records {
		headers = headers[:0]
		for _, h := range r.Headers {
			headers = append(headers, kmsg.Header{Key: h.Key, Value: h.Value})
		}
		body := kmsg.Record{
			TimestampDelta64: r.Timestamp.UnixMilli(), OffsetDelta: r.Partition,
			Key: r.Key, Value: r.Value, Headers: headers,
		}
		if r.Attrs.IsTransactional() {
			body.Attributes = 1
		}
		entry = binary.BigEndian.AppendUint64(entry[:0], uint64(r.Offset))
		entry = body.AppendTo(append(append(entry, byte(len(r.Topic))), r.Topic...))
		_, _ = w.Write(binary.AppendUvarint(w.AvailableBuffer(), uint64(len(entry)))) // Flush returns the error.
		_, _ = w.Write(entry)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	end, err := f.file.Seek(0, io.SeekCurrent)
	f.ends = append(f.ends, end)
	return err
}

func (f *spillFile) readRuns() (runs []run) {
	start := int64(0)
	for _, end := range f.ends {
		in := bufio.NewReaderSize(io.NewSectionReader(f.file, start, end-start), spillBufferBytes)
		runs = append(runs, func() (*kgo.Record, error) {
			r, err := readSpilled(in)
			if err != nil && !errors.Is(err, io.EOF) {
				return nil, fmt.Errorf("failed to read the temporary file of the sort: %w", err)
			}
			return r, nil
		})
		start = end
	}
	return runs
}

func readSpilled(in *bufio.Reader) (*kgo.Record, error) {
	size, err := binary.ReadUvarint(in)
	if err != nil {
		return nil, err
	}
	entry := make([]byte, size)
	if _, err := io.ReadFull(in, entry); err != nil {
		return nil, err
	}
	offset, topicBytes, rest := binary.BigEndian.Uint64(entry), entry[8], entry[9:]
	var body kmsg.Record
	if err := body.ReadFrom(rest[topicBytes:]); err != nil {
		return nil, err
	}
	r := &kgo.Record{
		Topic: string(rest[:topicBytes]), Partition: body.OffsetDelta, Offset: int64(offset),
		Timestamp: time.UnixMilli(body.TimestampDelta64), Key: body.Key, Value: body.Value,
		Attrs: kgo.NewRecordAttrs(kgo.RecordAttrsOpts{Transactional: body.Attributes != 0}),
	}
	for _, h := range body.Headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h.Key, Value: h.Value})
	}
	return r, nil
}

func (f *spillFile) close() {
	if f.file == nil {
		return
	}
	_ = f.file.Close() // Its content is not needed.
	if f.isLinked {
		_ = os.Remove(f.file.Name())
	}
}
