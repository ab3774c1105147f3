package journal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"minikafka/internal/lib/vfs"
)

const (
	// MinSize is the smallest size of a ring, in bytes.
	MinSize = 8 * pageSize
	// slack is the free space that entries must leave: for the headers of their frame and of the one that Release
	// writes, and for the padding of a write.
	slack = 2 * pageSize
	// fillSize is the size of the writes that fill a new ring. Larger ones make Linux cache the file in large folios,
	// all of whose blocks each sync must visit.
	fillSize = 4 * pageSize
)

// ErrNotWritten means that a write has failed for lack of disk space. The journal is still usable.
var ErrNotWritten = errors.New("no disk space to write to the journal")

// Mark is a point between two frames.
type Mark struct {
	sequence uint64 // The number of the next frame.
	position int64  // Grows without bound. The position in the ring is the remainder.
}

// Writer appends frames to a journal. Only Close may be called concurrently with another method.
type Writer struct {
	header
	file       vfs.File
	start, end Mark  // The live frames.
	err        error // The first failure. A failed sync is never retried.
}

// Create replaces the journal at path, which must have no live entries, with one that has a ring of about size bytes.
// salt must be random. The ring is written once in full, so that later syncs need not update the file system's
// metadata.
func Create(fsys vfs.FS, path string, id, salt uint64, size int64) (*Writer, error) {
	tmp := path + ".tmp"
	f, err := fsys.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return nil, err
	}
	w := &Writer{header: header{id, salt, max(size, MinSize) / fillSize * fillSize}, file: f}
	_, err = f.WriteAt(w.encode(), 0)
	zeros := make([]byte, fillSize)
	for position := int64(0); position < w.ringSize && err == nil; position += fillSize {
		_, err = f.WriteAt(zeros, pageSize+position)
	}
	if err == nil {
		err = w.Commit(&Frame{})
	}
	if err = errors.Join(err, f.Close()); err == nil { // Windows cannot rename an open file.
		err = fsys.Rename(tmp, path)
	}
	if err != nil {
		_ = fsys.Remove(tmp) // The next attempt overwrites it anyway.
		return nil, err
	}
	if err := fsys.SyncDir(filepath.Dir(path)); err != nil {
		return nil, err
	}
	if w.file, err = fsys.OpenFile(path, os.O_WRONLY, 0); err != nil {
		return nil, err
	}
	return w, nil
}

func (w *Writer) used() int64 { return w.end.position - w.start.position }

// Capacity returns the Frame.Size that the next Commit accepts. It may be negative.
func (w *Writer) Capacity() int64 {
	// A frame that does not fit at the end of the ring skips fewer bytes than it has.
	return min((w.ringSize-w.used()-slack)/2, w.ringSize/8)
}

// IsHalfFull reports whether the caller should Release frames.
func (w *Writer) IsHalfFull() bool { return w.used() >= w.ringSize/2 }

// Commit makes the entries of f durable. Their size must not exceed Capacity.
// After any error other than ErrNotWritten, all later calls fail.
func (w *Writer) Commit(f *Frame) error { return w.write(f, w.start) }

// End returns the point after all committed frames.
func (w *Writer) End() Mark { return w.end }

// Release durably discards the frames before m, whose data the caller has synced elsewhere. Its errors are those
// of Commit.
func (w *Writer) Release(m Mark) error { return w.write(&Frame{}, m) }

// write appends and syncs f, which declares the frames before start dead.
func (w *Writer) write(f *Frame, start Mark) error {
	if w.err != nil {
		return w.err
	}
	b := f.seal(w.salt, w.end.sequence, start.sequence)
	position := w.end.position
	if remaining := w.ringSize - position%w.ringSize; int64(len(b)) > remaining {
		position += remaining
	}
	end := position + int64(len(b))
	// The kernel would first read a partly written page if it has been evicted since the last round.
	padding := -end & (pageSize - 1)
	if end+padding-w.start.position > w.ringSize {
		return fmt.Errorf("%w: a frame of %d bytes exceeds its free space", ErrNotWritten, len(b))
	}
	_, err := w.file.WriteAt(append(b, make([]byte, padding)...), pageSize+position%w.ringSize)
	if vfs.IsDiskFull(err) { // A copy-on-write file system needs space to overwrite. The next frame replaces this one.
		return fmt.Errorf("%w: %w", ErrNotWritten, err)
	}
	if err == nil {
		err = w.file.Sync()
	}
	if w.err = err; err == nil {
		w.start, w.end = start, Mark{w.end.sequence + 1, end}
	}
	return err
}

// Close closes the file, and leaves its entries live.
func (w *Writer) Close() error { return w.file.Close() }
