package logstore

import (
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"strconv"
	"strings"
)

// validEndFile holds Log.ValidEnd of a log that was marked stray, in decimal and with a final newline. The
// suffix makes the next load discard the file if the log is restored.
const validEndFile = "00000000000000000000.valid-end" + deletedSuffix

// recordStray registers the log that was just renamed to path. l is nil if it was not loaded. A log that
// failed to load becomes a candidate for RestoreStray, because its valid part may be the longest copy.
func (s *Store) recordStray(tp TopicPartition, l *Log, path string) {
	s.mu.Lock()
	s.strayPaths[tp] = append(s.strayPaths[tp], path)
	s.mu.Unlock()
	if l == nil {
		return
	}
	end, ok := l.ValidEnd()
	if !ok {
		return
	}
	s.mu.Lock()
	s.strays[tp] = append(s.strays[tp], strayLog{l.logDir(), path, true, checkpointState{cleanedTo: -1}})
	s.mu.Unlock()
	// The write must fail on a full disk instead of waiting. Without the file, StrayEnd errs on the safe side.
	err := WriteAtomic(s.retry.FS, filepath.Join(path, validEndFile), []byte(strconv.FormatInt(end, 10)+"\n"))
	if err != nil {
		l.logger.Warn("failed to record the valid end of a stray log", "stray", path, "error", err)
	}
}

// RetireStrays makes RestoreStray and StrayEnd ignore the partition's stray logs, and deletes their valid ends,
// which are then unknown after a restart. It keeps their records, and logs its errors.
func (s *Store) RetireStrays(tp TopicPartition) {
	s.mu.Lock()
	paths := s.strayPaths[tp]
	delete(s.strayPaths, tp)
	delete(s.strays, tp)
	s.mu.Unlock()
	for _, path := range paths {
		err := s.retry.Remove(filepath.Join(path, validEndFile))
		if err == nil {
			err = s.retry.FS.SyncDir(path)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.opts.Logger.Warn("failed to delete the valid end of a stray log", "stray", path, "error", err)
		}
	}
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
