package logstore

import (
	"errors"
	"fmt"
)

// ErrCompactionPostponed means that Store.Compact cannot run now, but may succeed later.
var ErrCompactionPostponed = errors.New("compaction is postponed")

// Roll starts a new segment unless the active one is empty, and returns the base offset of the active
// segment.
func (l *Log) Roll() (base int64, err error) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.checkOnline(); err != nil {
		return 0, err
	}
	base = l.leo.Load()
	return base, l.roll(base)
}

// Compact compacts the inactive segments of l that end at or below the last stable offset, whatever
// min.cleanable.dirty.ratio and min.compaction.lag.ms are. It includes the segments that are already
// clean, so that it removes their expired tombstones. The caller must have checked cleanup.policy.
func (s *Store) Compact(l *Log) error {
	k := s.cleaner
	if err := k.acquireLog(l); err != nil {
		return err
	}
	defer k.wg.Done()
	err := k.cleanEntirely(l)
	k.releaseLog(l, err)
	if errors.Is(err, errCompactionAborted) || errors.Is(err, errSegmentRemoved) {
		return fmt.Errorf("%w: %w", ErrCompactionPostponed, err)
	}
	return err
}

// acquireLog marks l as in progress and adds the caller to k.wg. It excludes the same logs as
// acquireDirtiestLog.
func (k *cleaner) acquireLog(l *Log) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case l.uncleanable.Load() || l.corruption.first() != nil:
		return errors.New("the log is corrupt or uncleanable; see the broker log")
	case k.stopping() || !l.acceptsCleaning():
		return fmt.Errorf("%w: the log is not writable", ErrCompactionPostponed)
	case k.inProgress[l] || k.store.lookupFuture(l.tp) != nil:
		return fmt.Errorf("%w: the log is being compacted or moved", ErrCompactionPostponed)
	}
	k.inProgress[l] = true
	k.wg.Add(1)
	return nil
}

// cleanEntirely runs passes from the log start offset on. It needs several if the offset map fills up.
func (k *cleaner) cleanEntirely(l *Log) error {
	c := logToClean{log: l, truncationSeq: l.truncationSeq.Load(), firstDirty: l.logStart.Load()}
	segments := l.segments()
	c.firstUncleanable = segments[segments.floor(l.LastStableOffset())].base
	for c.firstDirty < c.firstUncleanable {
		result, err := k.clean(&c)
		if err != nil {
			return err
		}
		if result.To <= c.firstDirty { // Retention has deleted the range.
			return errCompactionAborted
		}
		c.firstDirty = result.To
	}
	return nil
}
