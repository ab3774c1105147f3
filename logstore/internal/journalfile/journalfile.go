// Package journalfile reads and writes the files of a log directory's journal.
//
// A file is a sequence of frames. Each is written with one write and one sync. Integers are big-endian.
//
//	frame:  CRC-32C of the rest (4) | size of the entries (4) | generation (8) | entries
//	entry:  topic length (2) | topic | partition (4) | topic ID (16) | segment base offset (8) |
//	        position (4) | data length (4) | data
//
// A file is overwritten from its start when it is used again, because a sync that allocates no blocks costs
// a third of the disk operations. The first frame gives the file's generation. The file ends before the first
// frame that is incomplete or has another generation. Generations must be unpredictable, or a producer could
// put a frame in a record, and a later reader would find it behind the last real one.
package journalfile

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
)

const (
	frameHeaderSize = 16
	// entryFieldsSize is the size of the fields between the topic and the data.
	entryFieldsSize = 36
	// growthStep is the unit in which a file is extended with zeros.
	growthStep = 256 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli) //nolint:gochecknoglobals // a constant table

// Entry is a copy of a range of a segment's .log file. An entry without data cancels the earlier
// entries of its partition.
type Entry struct {
	Partition layout.TopicPartition
	TopicID   layout.UUID
	Base      int64 // Base offset of the segment.
	// Position is the file position of the first batch. Data has the AnchorSize(Position) bytes before it,
	// and then complete batches.
	Position int64
	Data     []byte
}

// AnchorSize returns how many bytes before position an entry repeats. They identify the file that it continues.
func AnchorSize(position int64) int64 { return min(position, 32) }

// Frame collects the entries of one write. The zero value is empty.
type Frame struct{ buf []byte }

// Size returns the number of bytes that the frame occupies in a file, or 0 if it is empty.
func (f *Frame) Size() int64 { return int64(len(f.buf)) }

// Reset empties the frame and keeps its memory.
func (f *Frame) Reset() { f.buf = f.buf[:0] }

// Add appends e with dataSize bytes of data, which fill must write. It ignores e.Data. If fill fails, the
// frame is unchanged.
func (f *Frame) Add(e Entry, dataSize int, fill func(data []byte) error) error {
	b := f.buf
	if len(b) == 0 {
		b = append(b, make([]byte, frameHeaderSize)...)
	}
	b = binary.BigEndian.AppendUint16(b, uint16(len(e.Partition.Topic)))
	b = append(b, e.Partition.Topic...)
	b = binary.BigEndian.AppendUint32(b, uint32(e.Partition.Partition))
	b = append(b, e.TopicID[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(e.Base))
	b = binary.BigEndian.AppendUint32(b, uint32(e.Position))
	b = binary.BigEndian.AppendUint32(b, uint32(dataSize))
	b = slices.Grow(b, dataSize)[:len(b)+dataSize]
	if err := fill(b[len(b)-dataSize:]); err != nil {
		return err
	}
	f.buf = b
	return nil
}

// AddCancellation appends an entry that cancels the earlier entries of tp.
func (f *Frame) AddCancellation(tp layout.TopicPartition) {
	_ = f.Add(Entry{Partition: tp}, 0, func([]byte) error { return nil }) // Only fill can fail.
}

// Writer appends frames to a file that was empty when it was opened. It is not safe for concurrent use.
type Writer struct {
	File vfs.File
	// Generation must be set while Used is 0, to a value that the file has not had.
	Generation uint64

	used, allocated int64
}

// Used returns the size of the frames that were written since the file was last emptied.
func (w *Writer) Used() int64 { return w.used }

// Allocated returns the size of the file.
func (w *Writer) Allocated() int64 { return max(w.allocated, w.used) }

// Grow extends the file with zeros until it has space for size more bytes.
func (w *Writer) Grow(size int64) error {
	from := w.Allocated()
	steps := (w.used + size - from + growthStep - 1) / growthStep
	if steps <= 0 {
		return nil
	}
	if _, err := w.File.WriteAt(make([]byte, steps*growthStep), from); err != nil {
		return err
	}
	w.allocated = from + steps*growthStep
	return nil
}

// Write durably appends a frame that is not empty. After an error the frame may be durable, until the next
// call overwrites it.
func (w *Writer) Write(f *Frame) error {
	b := f.buf
	binary.BigEndian.PutUint32(b[4:], uint32(len(b)-frameHeaderSize))
	binary.BigEndian.PutUint64(b[8:], w.Generation)
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[4:], castagnoli))
	if _, err := w.File.WriteAt(b, w.used); err != nil {
		return err
	}
	if err := w.File.Sync(); err != nil {
		return err
	}
	w.used += int64(len(b))
	return nil
}

// Rewind durably empties the file, and keeps its disk space for the next frames.
func (w *Writer) Rewind() error {
	if _, err := w.File.WriteAt(make([]byte, frameHeaderSize), 0); err != nil {
		return err
	}
	if err := w.File.Sync(); err != nil {
		return err
	}
	w.allocated = w.Allocated()
	w.used = 0
	return nil
}

// Truncate durably empties the file, and releases its disk space.
func (w *Writer) Truncate() error {
	w.allocated = 0
	if err := errors.Join(w.File.Truncate(0), w.File.Sync()); err != nil {
		return err
	}
	w.used = 0
	return nil
}

// Reader reads the frames of a file in order.
type Reader struct {
	file           vfs.File
	size, position int64
	generation     uint64
	buf            []byte
}

// NewReader returns a reader at the start of f.
func NewReader(f vfs.File) (*Reader, error) {
	size, err := f.Size()
	return &Reader{file: f, size: size}, err
}

// Generation returns the generation of the file, once Next has returned a frame.
func (r *Reader) Generation() uint64 { return r.generation }

// Next returns the entries of the next frame, or io.EOF if there is none. Their data is valid until the next call.
func (r *Reader) Next() ([]Entry, error) {
	var header [frameHeaderSize]byte
	if r.size-r.position < frameHeaderSize {
		return nil, io.EOF
	}
	if err := segmentfile.ReadFull(r.file, header[:], r.position); err != nil {
		return nil, err
	}
	size := int64(binary.BigEndian.Uint32(header[4:]))
	generation := binary.BigEndian.Uint64(header[8:])
	isStale := r.position > 0 && generation != r.generation
	if isStale || size > r.size-r.position-frameHeaderSize {
		return nil, io.EOF
	}
	r.buf = slices.Grow(r.buf[:0], int(size))[:size]
	if err := segmentfile.ReadFull(r.file, r.buf, r.position+frameHeaderSize); err != nil {
		return nil, err
	}
	checksum := crc32.Update(crc32.Checksum(header[4:], castagnoli), castagnoli, r.buf)
	if checksum != binary.BigEndian.Uint32(header[:]) {
		return nil, io.EOF
	}
	entries, ok := parseEntries(r.buf)
	if !ok {
		return nil, io.EOF
	}
	r.generation = generation
	r.position += frameHeaderSize + size
	return entries, nil
}

func parseEntries(b []byte) (entries []Entry, ok bool) {
	for len(b) >= 2 {
		topicEnd := 2 + int(binary.BigEndian.Uint16(b))
		if len(b) < topicEnd+entryFieldsSize {
			return nil, false
		}
		fields := b[topicEnd:]
		e := Entry{
			Partition: layout.TopicPartition{
				Topic: string(b[2:topicEnd]), Partition: int32(binary.BigEndian.Uint32(fields)),
			},
			TopicID:  layout.UUID(fields[4:20]),
			Base:     int64(binary.BigEndian.Uint64(fields[20:])),
			Position: int64(binary.BigEndian.Uint32(fields[28:])),
		}
		dataSize := int64(binary.BigEndian.Uint32(fields[32:]))
		b = fields[entryFieldsSize:]
		if dataSize > int64(len(b)) || dataSize < AnchorSize(e.Position) {
			return nil, false
		}
		e.Data = b[:dataSize]
		b = b[dataSize:]
		entries = append(entries, e)
	}
	return entries, len(b) == 0
}
