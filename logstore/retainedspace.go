package logstore

import (
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/spec/deletedtopic"
)

// Retained logs count as free space, so they must give way to every other use:
//
//   - In the background, a directory keeps a headroom of bytes and inodes, so that other processes find space
//     and appends rarely wait for a removal. Held logs are exempt.
//   - A write that would use the disk reserve, or that fails for lack of space, evicts logs until it fits. That
//     includes held logs, and the logs of other directories on the same volume.
//
// A directory is therefore marked as full only if it has no retained log left.

const (
	// The headroom is deletedtopic.HeadroomBytes, and headroomInodes but at most 1/headroomDivisor of all inodes.
	headroomInodes, headroomDivisor = 100_000, 20
	// maxRetainedLogs limits a directory's retained logs, of which each needs about 250 bytes of memory and
	// 6 inodes. The logs of the latest deletion are exempt.
	maxRetainedLogs = 20_000
)

// evictionCause is a reason for removing retained logs before they expire.
type evictionCause struct {
	text       string
	evictsHeld bool
	// sparesLatest exempts the latest deletion, so that a topic with very many partitions can be restored.
	sparesLatest bool
}

//nolint:gochecknoglobals // read-only table
var (
	diskFull    = evictionCause{text: "the disk is full", evictsHeld: true}
	lowOnSpace  = evictionCause{text: "the disk is low on space"}
	lowOnInodes = evictionCause{text: "the disk is low on inodes"}
	tooManyLogs = evictionCause{text: "too many deleted logs are retained", sparesLatest: true}
)

const (
	// creditPeriod is the time within which a file system is assumed to report the space of removed files.
	creditPeriod = 30 * time.Second
	// A write that lacks space waits up to maxCreditWait for a credit of at least minAwaitedCredit bytes.
	maxCreditWait, minAwaitedCredit = 2 * time.Second, 1 << 20
	// borrowDivisor gives the fraction of the disk reserve that appends may use against a credit. Coordinators may use
	// half of the reserve, so they and the metadata log keep space even if the credit never arrives.
	borrowDivisor = 4
)

// evictionCredit is the space that evictions have freed and that the file system does not report yet, as on
// btrfs, ZFS and NFS. Without it, the directory would evict all its logs and still be marked as full.
// It is an upper bound: concurrent writes, compression and snapshots make it too high. It therefore postpones
// evictions, but does not count as free space.
type evictionCredit struct {
	bytes atomic.Int64 // It changes under mu.

	mu        sync.Mutex
	usable    int64 // The last usable bytes that the file system has reported.
	evictedAt time.Time
}

// add records an eviction, before which the file system reported the given usable bytes.
func (c *evictionCredit) add(freed, usable int64, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bytes.Add(freed)
	c.usable, c.evictedAt = usable, now
}

// update deducts any increase of the reported usable bytes from the credit, and returns the rest.
func (c *evictionCredit) update(usable int64, now time.Time) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	credit := max(c.bytes.Load()-max(usable-c.usable, 0), 0)
	if now.Sub(c.evictedAt) >= creditPeriod {
		credit = 0
	}
	c.usable = usable
	c.bytes.Store(credit)
	return credit
}

// cancel drops a credit that is not coming, for example because a snapshot holds the space.
func (c *evictionCredit) cancel() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bytes.Store(0)
}

// chooseVictim returns the index of the log to evict, or -1. It prefers logs that are not held, then the topics
// with the lowest entry in topicBytes, which may be nil, and then the oldest. The caller holds r.mu.
func (r *retainedIndex) chooseVictim(cause evictionCause, topicBytes map[deletedtopic.ID]int64, now time.Time) int {
	victim := -1
	for i, l := range r.logs {
		switch {
		case l.heldUntil.After(now), cause.sparesLatest && l.key.ID == r.logs[len(r.logs)-1].key.ID:
		case topicBytes[l.key.ID] == 0:
			return i
		case victim < 0 || topicBytes[l.key.ID] < topicBytes[r.logs[victim].key.ID]:
			victim = i
		}
	}
	if victim < 0 && cause.evictsHeld && len(r.logs) > 0 {
		return 0
	}
	return victim
}

// evictOne removes the log that chooseVictim selects, and reports whether there was one. The caller holds
// d.retained.evictMu.
func (s *RetainedLogs) evictOne(d *logDir, cause evictionCause, topicBytes map[deletedtopic.ID]int64) bool {
	s.loadRetained(d)
	r := &d.retained
	r.mu.Lock()
	i := r.chooseVictim(cause, topicBytes, s.clock.Now())
	if i < 0 {
		r.mu.Unlock()
		return false
	}
	l := r.logs[i]
	r.logs = slices.Delete(r.logs, i, i+1)
	r.mu.Unlock()
	if l.key.ID != r.lastEvicted || l.key.ID == (deletedtopic.ID{}) {
		r.lastEvicted = l.key.ID
		d.logger.Warn("evicting the logs of a deleted topic; they can no longer be restored from this broker",
			"topic", l.topic.Value(), "topicID", l.key.ID.String(), "dir", d.path, "reason", cause.text)
	}
	_, usable, spaceErr := d.fs.Space(d.path)
	if s.removeRetainedFiles(d, l) == nil && spaceErr == nil {
		r.credit.add(l.bytes, usable, s.clock.Now())
		_, _ = d.availableBytes() // Most file systems report the space at once, which cancels the credit.
	}
	r.bytes.Add(-l.bytes)
	r.count.Add(-1) // A writer that sees no logs does not wait for evictMu, so this follows the removal.
	r.evictions.Add(1)
	return true
}

// evictWhile evicts logs of d for as long as isShort is true.
func (s *RetainedLogs) evictWhile(
	d *logDir, cause evictionCause, topicBytes map[deletedtopic.ID]int64, isShort func() bool,
) {
	for more := true; more; {
		d.retained.evictMu.Lock()
		// Only the evictions that a write needs may delay a shutdown.
		more = (cause == diskFull || !s.isStopping()) && isShort() && s.evictOne(d, cause, topicBytes)
		d.retained.evictMu.Unlock()
	}
}

// evictBytes evicts logs of d until at least the given number of bytes is available beyond the disk reserve.
func (s *RetainedLogs) evictBytes(d *logDir, bytes int64, cause evictionCause) {
	s.evictWhile(d, cause, nil, func() bool {
		free, credit, err := d.measureSpace()
		return err == nil && free+credit < bytes
	})
}

// evictSmallest is like evictWhile for a shortage that does not depend on the logs' sizes. It evicts the smallest
// topics first, so that a client that creates and deletes topics in a loop displaces its own.
func (s *RetainedLogs) evictSmallest(d *logDir, cause evictionCause, isShort func() bool) {
	if !isShort() {
		return
	}
	s.loadRetained(d)
	topicBytes := map[deletedtopic.ID]int64{}
	d.retained.updateFunc(func(l *retainedLog) bool {
		topicBytes[l.key.ID] += l.bytes
		return false
	})
	s.evictWhile(d, cause, topicBytes, isShort)
}

// restoreHeadroom evicts logs of d until it has its headroom.
func (s *RetainedLogs) restoreHeadroom(d *logDir) {
	if total, _, err := d.fs.Space(d.path); err == nil {
		s.evictBytes(d, deletedtopic.HeadroomBytes(total), lowOnSpace)
	}
	s.evictWhile(d, diskFull, nil, func() bool { return d.health.full.Load() && !s.isStopping() })
	s.evictSmallest(d, tooManyLogs, func() bool { return d.retained.count.Load() > s.maxRetainedLogs })
	s.evictSmallest(d, lowOnInodes, func() bool {
		total, free := s.countInodes(d.fs, d.path)
		return free < min(headroomInodes, total/headroomDivisor)
	})
}

// retainsOnVolumeOf reports whether evicting the logs of d can free space for other.
func (d *logDir) retainsOnVolumeOf(other *logDir) bool {
	return d.retained.count.Load() > 0 && d.sharesVolumeWith(other) && d.checkOnline() == nil
}

func (d *logDir) sharesVolumeWith(other *logDir) bool {
	return d == other || d.volume != "" && d.volume == other.volume
}

// unreportedBytes returns the eviction credits of the directories on d's volume, which reports the given usable bytes.
func (d *logDir) unreportedBytes(usable int64) (sum int64) {
	for _, other := range d.evictor.dirs {
		if credit := &other.retained.credit; credit.bytes.Load() > 0 && other.sharesVolumeWith(d) {
			sum += credit.update(usable, d.clock.Now())
		}
	}
	return sum
}

// reclaimBytes is like measureSpace, but first evicts retained logs, including held ones, if fewer than needed
// bytes are available or credited.
func (d *logDir) reclaimBytes(needed int64) (free, credit int64, err error) {
	// A concurrent write can take the space that a pass has freed. The passes are limited because a quota can make
	// two directories of a volume disagree about its space.
	const maxPasses = 8
	for pass := 0; ; pass++ {
		free, credit, err = d.measureSpace()
		if err != nil || free+credit >= needed || pass == maxPasses {
			return free, credit, err
		}
		hasRetainedLogs := false
		for _, other := range d.evictor.dirs {
			if other.retainsOnVolumeOf(d) {
				hasRetainedLogs = true
				d.evictor.evictBytes(other, needed, diskFull)
			}
		}
		if !hasRetainedLogs {
			return d.measureSpace() // Another writer may have just evicted the last log.
		}
	}
}

// reclaimForWrite returns the bytes that appends may use after reclaimBytes. If the append needs a credit that it
// cannot borrow against and mayWait is set, it waits for the credit, and then cancels it and evicts further logs.
func (d *logDir) reclaimForWrite(needed int64, mayWait bool) (int64, error) {
	var waited, total time.Duration
	var evictions int64
	for {
		free, credit, err := d.reclaimBytes(needed)
		usable := free + min(credit, d.space.reserve.Load()/borrowDivisor)
		if err != nil || usable >= needed || free+credit < needed || !mayWait {
			return usable, err
		}
		// Each eviction gets the whole time, but the append must not wait that long for each of many logs.
		if n := d.evictor.Totals().Evictions; n != evictions && total < creditPeriod {
			evictions, waited = n, 0
		}
		if waited += exhaustionBackoff; waited <= d.evictor.maxCreditWait {
			time.Sleep(exhaustionBackoff)
			total += exhaustionBackoff
			continue
		}
		for _, other := range d.evictor.dirs {
			if other.sharesVolumeWith(d) {
				other.retained.credit.cancel()
			}
		}
	}
}

// reclaimBytesIfSufficient is like reclaimBytes for work that can wait. It evicts only logs of d that are not held,
// and none unless that frees enough.
func (d *logDir) reclaimBytesIfSufficient(needed int64) (int64, error) {
	free, err := d.availableBytes()
	if err != nil || free >= needed || d.retained.count.Load() == 0 {
		return free, err
	}
	evictable, now := int64(0), d.clock.Now()
	d.retained.updateFunc(func(l *retainedLog) bool {
		if !l.heldUntil.After(now) {
			evictable += l.bytes
		}
		return false
	})
	if free+evictable >= needed {
		d.evictor.evictBytes(d, needed, lowOnSpace)
	}
	return d.availableBytes()
}

// evictingFS repeats the operations that fail for lack of space, as long as a retained log can be evicted. That
// covers the shortages that the free space does not show, such as a quota or a lack of inodes.
type evictingFS struct {
	vfs.FS
	evictor *RetainedLogs
}

// evictFor reports whether an operation on path that returned err should be repeated, because space was freed.
func (e *evictingFS) evictFor(path string, err error) bool {
	if err == nil || !vfs.IsDiskFull(err) {
		return false
	}
	cause := diskFull
	if strings.HasSuffix(path, cleanedSuffix) || filepath.Base(path) == deletionRecordFile {
		cause = lowOnSpace // These writes may fail, so they evict no held log.
	}
	target := e.evictor.dirs.containing(path)
	return target != nil && slices.ContainsFunc(e.evictor.dirs, func(d *logDir) bool {
		if !d.retainsOnVolumeOf(target) {
			return false
		}
		evictions := d.retained.evictions.Load()
		d.retained.evictMu.Lock()
		defer d.retained.evictMu.Unlock()
		return d.retained.evictions.Load() != evictions || d.awaitCredit() || e.evictor.evictOne(d, cause, nil)
	})
}

// awaitCredit waits until the file system reports the space of the last evictions, and reports whether it did.
func (d *logDir) awaitCredit() bool {
	credit := &d.retained.credit
	if credit.bytes.Load() < minAwaitedCredit {
		return false
	}
	for range d.evictor.maxCreditWait / exhaustionBackoff {
		time.Sleep(exhaustionBackoff)
		if _, err := d.availableBytes(); err == nil && credit.bytes.Load() < minAwaitedCredit {
			return true
		}
	}
	credit.cancel()
	return true
}

func (e *evictingFS) do(path string, op func() error) error {
	for {
		if err := op(); !e.evictFor(path, err) {
			return err
		}
	}
}

func (e *evictingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	for {
		f, err := e.FS.OpenFile(name, flag, perm)
		if err == nil {
			return &evictingFile{f, e}, nil
		}
		if !e.evictFor(name, err) {
			return nil, err
		}
	}
}

func (e *evictingFS) Rename(from, to string) error {
	return e.do(to, func() error { return e.FS.Rename(from, to) })
}

func (e *evictingFS) Mkdir(name string, perm fs.FileMode) error {
	return e.do(name, func() error { return e.FS.Mkdir(name, perm) })
}

func (e *evictingFS) MkdirAll(name string, perm fs.FileMode) error {
	return e.do(name, func() error { return e.FS.MkdirAll(name, perm) })
}

type evictingFile struct {
	vfs.File
	fs *evictingFS
}

func (f *evictingFile) WriteAt(p []byte, off int64) (int, error) {
	for {
		n, err := f.File.WriteAt(p, off)
		if err == nil || !f.fs.evictFor(f.Name(), err) {
			return n, err
		}
	}
}
