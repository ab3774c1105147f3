package logstore

import (
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/vfs"
)

// A full disk is fatal because the metadata log cannot be written, so some space is reserved. When
// only the reserve is left, produced records are rejected with the retriable KAFKA_STORAGE_ERROR.
// Metadata, offset commits, transaction markers and checkpoints may use the reserve, so topics can
// still be deleted.
const (
	// The reserved disk space is diskReserveBytes, but at most 1/diskReserveDivisor of the file
	// system.
	diskReserveBytes, diskReserveDivisor = 64 << 20, 16
	// spaceCheckIntervalBytes is the number of bytes written between free space checks.
	spaceCheckIntervalBytes = 16 << 20
	// lowDiskSpaceBytes is the free space below which segments stop preallocating disk space.
	lowDiskSpaceBytes = 1 << 30
	// A disk is nearly full if less than nearlyFullBytes and less than 1/nearlyFullDivisor are free.
	nearlyFullBytes, nearlyFullDivisor = 16 << 30, 10
)

// diskSpace tracks the free space of a log directory's file system.
type diskSpace struct {
	untilCheck atomic.Int64 // Bytes that can be written before the next free space check.
	low        atomic.Bool  // low is set while free space is below lowDiskSpaceBytes.
	nearlyFull atomic.Bool
	// full is set while client and replication appends are rejected for lack of disk space.
	full atomic.Bool
	// reserve is the number of bytes kept free for metadata and coordinator writes.
	reserve atomic.Int64
	// forRepair is the number of bytes that repairs may use. They leave the other logs lowDiskSpaceBytes, but at
	// most 1/nearlyFullDivisor of the file system.
	forRepair   atomic.Int64
	forSetAside atomic.Int64 // The number of bytes that Log.copyAside may use.
}

// accountWrite deducts a write of n bytes from the directory's free space. With sparesReserve, it
// returns ErrDiskFull for a write that would use the space reserved for metadata and coordinators.
func (d *logDir) accountWrite(n int64, sparesReserve bool) error {
	// A standalone log (d.fs is nil) has no checks. Others check once untilCheck is used up.
	if d.fs == nil || d.space.untilCheck.Add(-n) >= 0 {
		return nil
	}
	free, err := d.availableBytes()
	if err != nil {
		if vfs.IsUnsupported(err) {
			d.space.untilCheck.Store(spaceCheckIntervalBytes) // Do not repeat the call for every append.
		}
		return nil // The write itself will report the error.
	}
	full := free < n
	d.space.untilCheck.Store(max(min(free, spaceCheckIntervalBytes)-n, 0))
	if d.space.full.Swap(full) != full {
		logger := d.logger.With("dir", d.path, "free", free+d.space.reserve.Load())
		if full {
			logger.Warn("log directory is low on disk space; rejecting produce requests")
		} else {
			logger.Info("disk space recovered; accepting produce requests")
		}
	}
	if full && sparesReserve {
		d.health.full.Store(true) // Unlike space.full, only a successful probe clears it.
		return fmt.Errorf("%w: %s", ErrDiskFull, d.path)
	}
	return nil
}

// checkSpace is like accountWrite. With sparesReserve, it also rejects an append that needs a new segment
// while reserve files are in use, because the directory may have run out of inodes.
func (l *Log) checkSpace(p *preparedAppend, c *Config, sparesReserve bool) error {
	d := l.logDir()
	if sparesReserve && d.health.syncsAwaitingSpace.Load() > 0 { // The free space does not show this.
		return fmt.Errorf("%w: %s", ErrDiskFull, d.path)
	}
	if sparesReserve && d.isExhausted() {
		if due, err := l.shouldRoll(l.segments().active(), p, c); err == nil && due {
			return fmt.Errorf("%w: %s", ErrDiskFull, d.path)
		}
	}
	return d.accountWrite(int64(len(p.bytes)), sparesReserve)
}

// expireSpaceEstimates makes the next append to each directory check the free space, which other
// processes may have used.
func (s *Store) expireSpaceEstimates(time.Time) {
	for _, d := range s.dirs {
		d.space.untilCheck.Store(0)
	}
}

// availableBytes returns the free space minus the reserve. The result may be negative.
func (d *logDir) availableBytes() (int64, error) {
	total, usable, err := d.fs.Space(d.path)
	if err != nil {
		return 0, err
	}
	d.space.reserve.Store(min(diskReserveBytes, total/diskReserveDivisor))
	free := usable - d.space.reserve.Load()
	d.space.forSetAside.Store(free + d.space.reserve.Load()/2)
	d.space.low.Store(free < lowDiskSpaceBytes)
	d.space.nearlyFull.Store(free < min(nearlyFullBytes, total/nearlyFullDivisor))
	d.space.forRepair.Store(free - min(lowDiskSpaceBytes, total/nearlyFullDivisor))
	return free, nil
}

// measureRepairSpace updates and returns diskSpace.forRepair. It returns math.MaxInt64 if the free space is unknown.
func (d *logDir) measureRepairSpace() int64 {
	if _, err := d.availableBytes(); err != nil {
		return math.MaxInt64
	}
	return d.space.forRepair.Load()
}

// CheckRepairSpace returns ErrNoRepairSpace unless the disk can spare size bytes for records that the log has lost.
func (l *Log) CheckRepairSpace(size int64) error {
	if l.logDir().measureRepairSpace() < size {
		return fmt.Errorf("%w; free space in %s, or delete its stray logs", ErrNoRepairSpace, l.Dir())
	}
	return nil
}

// DiskNearlyFull reports whether the log's file system was nearly full at the last free space check.
// Records that are kept only as a precaution should then be deleted.
func (l *Log) DiskNearlyFull() bool { return l.logDir().space.nearlyFull.Load() }

// HasDiskSpace reports whether a coordinator may append to the log. Coordinators may use half of
// the reserved disk space that is unavailable to producers.
func (l *Log) HasDiskSpace() bool {
	if !l.logDir().space.full.Load() {
		return true
	}
	free, err := l.logDir().availableBytes()
	return err != nil || free > -l.logDir().space.reserve.Load()/2
}

// checkCompactionSpace returns errCompactionAborted if fewer than size bytes are available.
func (d *logDir) checkCompactionSpace(size int64) error {
	if d.fs == nil {
		return nil
	}
	if free, err := d.availableBytes(); err == nil && free < size {
		return fmt.Errorf("%w: not enough disk space in %s for %d bytes", errCompactionAborted, d.path, size)
	}
	return nil
}
