package logstore

import (
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"strconv"
	"strings"
)

// validEndFile holds Condition.ValidEnd of a log that was marked stray, in decimal and with a final newline. The
// suffix makes the next load discard the file if the log is restored.
const validEndFile = "00000000000000000000.valid-end" + deletedSuffix

// supersededFile is an empty file in a stray log that RetireStrays has retired.
const supersededFile = "00000000000000000000.superseded" + deletedSuffix

// recordStray registers the log that was just renamed to path. l is nil if it was not loaded. A log that
// failed to load becomes a candidate for RestoreStray, because its valid part may be the longest copy.
func (s *Store) recordStray(tp TopicPartition, l *Log, path string) {
	s.mu.Lock()
	s.strayPaths[tp] = append(s.strayPaths[tp], path)
	s.mu.Unlock()
	if l == nil || !l.Condition().HasValidEnd {
		return
	}
	end := l.Condition().ValidEnd
	s.mu.Lock()
	s.strays[tp] = append(s.strays[tp], strayLog{l.logDir(), path, true, checkpointState{cleanedTo: -1}})
	s.mu.Unlock()
	// The write must fail on a full disk instead of waiting. Without the file, StrayEnd errs on the safe side.
	err := WriteAtomic(s.retry.FS, filepath.Join(path, validEndFile), []byte(strconv.FormatInt(end, 10)+"\n"))
	if err != nil {
		l.logger.Warn("failed to record the valid end of a stray log", "stray", path, "error", err)
	}
}

// RetireStrays makes RestoreStray and StrayEnd ignore the partition's stray logs. For those that do not belong to
// another topic, this also holds after a restart. It keeps their records, and logs its errors.
func (s *Store) RetireStrays(tp TopicPartition, topicID UUID) {
	s.mu.Lock()
	paths := s.strayPaths[tp]
	delete(s.strayPaths, tp)
	delete(s.strays, tp)
	s.mu.Unlock()
	for _, path := range paths {
		if err := s.retireStray(path, topicID); err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.opts.Logger.Warn("failed to mark a stray log as superseded; it can be restored after a restart",
				"stray", path, "error", err)
		}
	}
}

func (s *Store) retireStray(path string, topicID UUID) error {
	id, _, readErr := s.readTopicIDAndSize(path)
	if id != topicID && id != (UUID{}) {
		return nil // The broker may have been started with the wrong metadata log.
	}
	// This step also succeeds on a full disk, and keeps the log out of comparisons.
	if err := s.retry.Remove(filepath.Join(path, validEndFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if readErr != nil {
		return readErr // It may be the only copy of another topic.
	}
	return errors.Join(WriteAtomic(s.retry.FS, filepath.Join(path, supersededFile), nil), s.retry.FS.SyncDir(path))
}

// discoverStray registers a stray log at startup, unless it is superseded. Such a log does not explain the absence
// of the current log either, so detectMissingLogs reports that.
func (s *Store) discoverStray(d *logDir, tp TopicPartition, path string) {
	if _, err := s.opts.FS.Stat(filepath.Join(path, supersededFile)); err == nil {
		return
	}
	d.deletedOrStray[tp] = true
	s.strays[tp] = append(s.strays[tp], strayLog{d, path, true, checkpointState{cleanedTo: -1}})
	s.strayPaths[tp] = append(s.strayPaths[tp], path)
}

// StrayEnd returns the largest offset up to which a stray log of the partition may be valid, also after a
// restart. It returns 0 if no stray log has records of the topic, and math.MaxInt64 if the offset is unknown.
func (s *Store) StrayEnd(tp TopicPartition, topicID UUID) (end int64) {
	s.mu.RLock()
	paths := s.strayPaths[tp]
	s.mu.RUnlock()
	for _, path := range paths {
		id, size, err := s.readTopicIDAndSize(path)
		switch {
		case errors.Is(err, fs.ErrNotExist): // Operators can delete stray logs at any time.
		case err != nil:
			return math.MaxInt64
		case size > 0 && (id == topicID || id == UUID{}):
			end = max(end, s.readValidEnd(path))
		}
	}
	return end
}

// readValidEnd returns the offset in the validEndFile of dir, or math.MaxInt64 if it is missing or invalid.
func (s *Store) readValidEnd(dir string) int64 {
	data, readErr := s.opts.FS.ReadFile(filepath.Join(dir, validEndFile))
	digits, isComplete := strings.CutSuffix(string(data), "\n")
	end, err := strconv.ParseInt(digits, 10, 64)
	if readErr != nil || err != nil || !isComplete || end < 0 {
		return math.MaxInt64
	}
	return end
}
