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

// spillFile holds sorted runs of records. A record has two entries, each after its length. The first is the offset,
// the topic, and a kmsg.Record with the key, whose deltas hold the timestamp and the partition. The second is a
// kmsg.Record with the value and the headers.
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
	writeEntry := func() { // Flush returns the error.
		_, _ = w.Write(binary.AppendUvarint(w.AvailableBuffer(), uint64(len(entry))))
		_, _ = w.Write(entry)
	}
	for _, r := range records {
		headers = headers[:0]
		for _, h := range r.Headers {
			headers = append(headers, kmsg.Header{Key: h.Key, Value: h.Value})
		}
		head := kmsg.Record{TimestampDelta64: r.Timestamp.UnixMilli(), OffsetDelta: r.Partition, Key: r.Key}
		if r.Attrs.IsTransactional() {
			head.Attributes = 1
		}
		entry = binary.BigEndian.AppendUint64(entry[:0], uint64(r.Offset))
		entry = head.AppendTo(append(append(entry, byte(len(r.Topic))), r.Topic...))
		writeEntry()
		entry = (&kmsg.Record{Value: r.Value, Headers: headers}).AppendTo(entry[:0])
		writeEntry()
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
		runs = append(runs, spilledRun{in})
		start = end
	}
	return runs
}

// spilledRun is a run in a spillFile.
type spilledRun struct{ in *bufio.Reader }

func (s spilledRun) readEntry() ([]byte, error) {
	size, err := binary.ReadUvarint(s.in)
	entry := make([]byte, size)
	if err == nil {
		_, err = io.ReadFull(s.in, entry)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to read the temporary file of the sort: %w", err)
	}
	return entry, nil
}

func (s spilledRun) next() (r *kgo.Record, _ error) {
	if _, err := s.in.Peek(1); errors.Is(err, io.EOF) {
		return r, nil
	}
	entry, err := s.readEntry()
	if err != nil {
		return nil, err
	}
	offset, topicBytes, rest := binary.BigEndian.Uint64(entry), entry[8], entry[9:]
	var head kmsg.Record
	err = head.ReadFrom(rest[topicBytes:])
	return &kgo.Record{
		Topic: string(rest[:topicBytes]), Partition: head.OffsetDelta, Offset: int64(offset),
		Timestamp: time.UnixMilli(head.TimestampDelta64), Key: head.Key,
		Attrs: kgo.NewRecordAttrs(kgo.RecordAttrsOpts{Transactional: head.Attributes != 0}),
	}, err
}

func (s spilledRun) load(r *kgo.Record) error {
	entry, err := s.readEntry()
	if err != nil {
		return err
	}
	var content kmsg.Record
	err = content.ReadFrom(entry)
	r.Value = content.Value
	for _, h := range content.Headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h.Key, Value: h.Value})
	}
	return err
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
