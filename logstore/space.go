package logstore

import (
	"fmt"
	"sync/atomic"
)

// A full disk is fatal because the metadata log cannot be written, so some space is reserved. When
// only the reserve is left, produced records are rejected with the retriable KAFKA_STORAGE_ERROR.
// Metadata, offset commits, transaction markers and checkpoints may use the reserve, so topics can
// still be deleted.
const (
	// The reserve is diskReserveBytes, but at most 1/diskReserveDivisor of the file system.
	keptFree, keptShare = 64 << 20, 16
	// spaceCheckIntervalBytes is the number of bytes written between free space checks.
	lookEvery = 16 << 20
	// lowSpaceThreshold is the free space below which segments stop reserving space ahead of
	// writes.
	plentyFree = 1 << 30
)

// diskSpace tracks the free space of a log directory's file system.
type room struct {
	left atomic.Int64 // Bytes that can be written before the next free space check.
	low  atomic.Bool  // Free space is below lowSpaceThreshold.
	full atomic.Bool  // Client appends are being rejected.
	kept atomic.Int64 // Size of the reserve in bytes.
}

// accountWrite accounts for a write of n bytes. It returns ErrDiskFull if a client write would use
// the reserve.
func (d *logDir) takeRoom(n int64, client bool) error {
	if d.fs == nil || d.room.left.Add(-n) >= 0 {
		return nil
	}
	free, err := d.free()
	if err != nil {
		return nil //nolint:nilerr // the write itself will report the error
	}
	full := free < n
	d.room.left.Store(max(min(free, lookEvery)-n, 0))
	if d.room.full.Swap(full) != full {
		d.logger.Warn("room on the disk of a log directory", "dir", d.path, "free", free+d.room.kept.Load(), "refusing records", full)
	}
	if full && client {
		return fmt.Errorf("%w: %s", ErrNoRoom, d.path)
	}
	return nil
}

// availableBytes returns the free space minus the reserve. The result may be negative.
func (d *logDir) free() (int64, error) {
	total, usable, err := d.fs.Space(d.path)
	if err != nil {
		return 0, err
	}
	d.room.kept.Store(min(keptFree, total/keptShare))
	free := usable - d.room.kept.Load()
	d.room.low.Store(free < plentyFree)
	return free, nil
}

// HasDiskSpace reports whether a coordinator may write, which it may until half of the reserve is
// used.
func (l *Log) HasRoom() bool {
	if !l.disk().room.full.Load() {
		return true
	}
	free, err := l.disk().free()
	return err != nil || free > -l.disk().room.kept.Load()/2
}

// checkCompactionSpace returns errCompactionAborted if fewer than size bytes are available.
func (d *logDir) roomToClean(size int64) error {
	if d.fs == nil {
		return nil
	}
	if free, err := d.free(); err == nil && free < size {
		return fmt.Errorf("%w: not enough disk space in %s for %d bytes", errCleanAborted, d.path, size)
	}
	return nil
}
