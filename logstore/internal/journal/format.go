// Package journal implements a redo journal: one file that makes appends to many segments durable with one sync
// (ADR 0058). It stores entries and knows nothing of logs. Package logstore decides which entries are replayed.
//
// # Format
//
// The file has a header and, from byte 4096, a ring of frames. All numbers are big-endian.
//
//	header: ID (8), salt (8), ring size (8), CRC-32C (4)
//	frame:  salt (8), CRC-32C of the rest (4), payload size (4), sequence number (8), first live number (8), entries
//	entry:  token (8), segment (8), position (8), name size (2), data size (4), name, data
//
// The header is immutable, and the file is replaced atomically. An empty journal has no ring. The salt is random and
// never leaves the file, so no record that a client has produced can pass for a frame.
//
// # Invariants
//
//   - A frame is written only after the previous one is synced, so only the newest can be torn.
//   - The newest intact frame names the oldest live one. A ring always has a frame, and all frames between these two
//     are intact. Anything else is corruption.
//   - The space of a frame is reused only after a synced frame has declared it dead.
package journal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"minikafka/internal/lib/vfs"
)

const (
	pageSize        = 4096
	headerSize      = 28
	frameHeaderSize = 32
	entryHeaderSize = 30
)

// ErrCorrupt means that live entries may be missing from a journal.
var ErrCorrupt = errors.New("journal is corrupt")

// Entry is a range of bytes that was appended to a segment.
type Entry struct {
	Log      string // The name of the partition directory.
	Token    uint64 // Distinguishes the logs that have had this name.
	Segment  int64  // The base offset of the segment.
	Position int64  // The position of Data in the segment, in bytes.
	Data     []byte
}

type header struct {
	id, salt uint64
	ringSize int64
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

func (h header) encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, h.id)
	b = binary.BigEndian.AppendUint64(b, h.salt)
	b = binary.BigEndian.AppendUint64(b, uint64(h.ringSize))
	return binary.BigEndian.AppendUint32(b, checksum(b))
}

// Empty returns the content of a journal without entries.
func Empty(id uint64) []byte { return header{id: id}.encode() }

// Frame collects the entries of one commit. The zero value is an empty frame.
type Frame struct{ buf []byte }

// Size returns the number of bytes that the entries take in the journal.
func (f *Frame) Size() int64 { return int64(max(len(f.buf)-frameHeaderSize, 0)) }

// EntrySize returns the number of bytes by which Add increases Size.
func EntrySize(log string, dataSize int64) int64 { return entryHeaderSize + int64(len(log)) + dataSize }

// Add adds e with size bytes of data, which fill must supply. e.Data is ignored. If fill fails, nothing is added.
func (f *Frame) Add(e Entry, size int, fill func(data []byte) error) error {
	f.buf = withHeader(f.buf)
	b := binary.BigEndian.AppendUint64(f.buf, e.Token)
	b = binary.BigEndian.AppendUint64(b, uint64(e.Segment))
	b = binary.BigEndian.AppendUint64(b, uint64(e.Position))
	b = binary.BigEndian.AppendUint16(b, uint16(len(e.Log)))
	b = binary.BigEndian.AppendUint32(b, uint32(size))
	b = append(b, e.Log...)
	b = slices.Grow(b, size)[:len(b)+size]
	if err := fill(b[len(b)-size:]); err != nil {
		return err
	}
	f.buf = b
	return nil
}

// Reset removes all entries, and keeps the buffer.
func (f *Frame) Reset() { f.buf = f.buf[:0] }

func withHeader(b []byte) []byte {
	if len(b) > 0 {
		return b
	}
	return append(b, make([]byte, frameHeaderSize)...)
}

// seal completes the frame's header and returns its bytes.
func (f *Frame) seal(salt, sequence, firstLive uint64) []byte {
	f.buf = withHeader(f.buf)
	binary.BigEndian.PutUint64(f.buf, salt)
	binary.BigEndian.PutUint32(f.buf[12:], uint32(f.Size()))
	binary.BigEndian.PutUint64(f.buf[16:], sequence)
	binary.BigEndian.PutUint64(f.buf[24:], firstLive)
	binary.BigEndian.PutUint32(f.buf[8:], checksum(f.buf[12:]))
	return f.buf
}

// storedFrame is an intact frame of a ring.
type storedFrame struct {
	sequence, firstLive uint64
	payload             []byte
}

// scanFrames returns the intact frames of a ring, live or dead, in the order in which they were written.
func scanFrames(ring []byte, salt uint64) (frames []storedFrame) {
	start := binary.BigEndian.AppendUint64(nil, salt)
	for {
		i := bytes.Index(ring, start)
		if i < 0 || len(ring)-i < frameHeaderSize {
			break
		}
		ring = ring[i:]
		size := frameHeaderSize + int64(binary.BigEndian.Uint32(ring[12:]))
		if size > int64(len(ring)) || binary.BigEndian.Uint32(ring[8:]) != checksum(ring[12:size]) {
			ring = ring[1:]
			continue
		}
		frames = append(frames, storedFrame{
			sequence: binary.BigEndian.Uint64(ring[16:]), firstLive: binary.BigEndian.Uint64(ring[24:]),
			payload: ring[frameHeaderSize:size],
		})
		ring = ring[size:]
	}
	slices.SortStableFunc(frames, func(a, b storedFrame) int { return cmp.Compare(a.sequence, b.sequence) })
	return frames
}

// appendEntries decodes a frame's payload. It reports false if that is malformed.
func appendEntries(entries []Entry, b []byte) (_ []Entry, ok bool) {
	for len(b) >= entryHeaderSize {
		nameEnd := entryHeaderSize + int64(binary.BigEndian.Uint16(b[24:]))
		end := nameEnd + int64(binary.BigEndian.Uint32(b[26:]))
		if end > int64(len(b)) {
			break
		}
		entries = append(entries, Entry{
			Log: string(b[entryHeaderSize:nameEnd]), Token: binary.BigEndian.Uint64(b),
			Segment: int64(binary.BigEndian.Uint64(b[8:])), Position: int64(binary.BigEndian.Uint64(b[16:])),
			Data: b[nameEnd:end:end],
		})
		b = b[end:]
	}
	return entries, len(b) == 0
}

// Contents describes a journal file.
type Contents struct {
	ID      uint64
	IsEmpty bool    // The file is the result of Empty.
	Entries []Entry // The live entries, in the order in which they were committed.
}

// Read reads the journal at path into memory. A torn last frame is no error. After ErrCorrupt, the result has the
// live entries that are intact.
func Read(fsys vfs.FS, path string) (Contents, error) {
	data, err := fsys.ReadFile(path)
	if vfs.IsUnreadable(err) {
		return Contents{}, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if err != nil {
		return Contents{}, err
	}
	if len(data) < headerSize || binary.BigEndian.Uint32(data[24:]) != checksum(data[:24]) {
		return Contents{}, fmt.Errorf("%w: its header is invalid", ErrCorrupt)
	}
	h := header{
		id: binary.BigEndian.Uint64(data), salt: binary.BigEndian.Uint64(data[8:]),
		ringSize: int64(binary.BigEndian.Uint64(data[16:])),
	}
	if h.ringSize == 0 {
		return Contents{ID: h.id, IsEmpty: true}, nil
	}
	entries, err := liveEntries(scanFrames(data[min(len(data), pageSize):], h.salt))
	if size := pageSize + h.ringSize; int64(len(data)) != size {
		err = fmt.Errorf("%w: it has %d bytes instead of %d", ErrCorrupt, len(data), size)
	}
	return Contents{ID: h.id, Entries: entries}, err
}

func liveEntries(frames []storedFrame) (entries []Entry, err error) {
	if len(frames) == 0 {
		return nil, fmt.Errorf("%w: it has no intact frame", ErrCorrupt)
	}
	first := frames[len(frames)-1].firstLive
	next := first
	for _, f := range frames {
		if f.sequence < first {
			continue
		}
		// A write that fails with ErrNotWritten can leave an intact frame, whose number the next frame repeats.
		var isValid bool
		if entries, isValid = appendEntries(entries, f.payload); !isValid || f.sequence > next {
			err = cmp.Or(err, fmt.Errorf("%w: frame %d is invalid", ErrCorrupt, next))
		}
		next = f.sequence + 1
	}
	return entries, err
}
