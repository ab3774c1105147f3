package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"minikafka/internal/lib/vfs"
)

// validEndFile holds Condition.ValidEnd of a log that was marked stray, in decimal and with a final newline. The
// suffix makes the next load discard the file if the log is restored.
const validEndFile = "00000000000000000000.valid-end" + deletedSuffix

// supersededFile is an empty file in a stray log that Retire has retired.
const supersededFile = "00000000000000000000.superseded" + deletedSuffix

// StrayLogs lists the stray logs of a store that may hold a partition's records.
type StrayLogs struct {
	fs, directFS vfs.FS // As in logDir.
	logger       *slog.Logger

	mu sync.Mutex // mu is a leaf lock that guards both maps. Their slices are only appended to or replaced.
	// candidates holds the logs that Store.RestoreStray considers.
	candidates map[TopicPartition][]strayLog
	// paths holds the logs for End, including those that RestoreStray no longer considers.
	paths map[TopicPartition][]string
}

func newStrayLogs(o *Options, directFS vfs.FS) *StrayLogs {
	return &StrayLogs{
		fs: o.FS, directFS: directFS, logger: o.Logger,
		candidates: map[TopicPartition][]strayLog{}, paths: map[TopicPartition][]string{},
	}
}

// Strays returns the stray logs.
func (s *Store) Strays() *StrayLogs { return s.strays }

// updateCandidates replaces the partition's candidates by the result of update, which gets a copy of them.
func (s *StrayLogs) updateCandidates(tp TopicPartition, update func([]strayLog) []strayLog) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.candidates[tp] = update(slices.Clone(s.candidates[tp])); len(s.candidates[tp]) == 0 {
		delete(s.candidates, tp)
	}
}

func (s *StrayLogs) candidatesOf(tp TopicPartition) []strayLog {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.candidates[tp]
}

// recordStray registers the log in d that was just renamed to path. c is zero if it was not loaded. A log that
// failed to load becomes a candidate for RestoreStray, because its valid part may be the longest copy.
func (s *StrayLogs) recordStray(d *logDir, tp TopicPartition, path string, c Condition) {
	s.mu.Lock()
	s.paths[tp] = append(s.paths[tp], path)
	if c.HasValidEnd {
		s.candidates[tp] = append(s.candidates[tp], strayLog{d, path, true, checkpointState{cleanedTo: -1}})
	}
	s.mu.Unlock()
	if !c.HasValidEnd {
		return
	}
	// The write must fail on a full disk instead of waiting. Without the file, End errs on the safe side.
	err := WriteAtomic(s.directFS, filepath.Join(path, validEndFile), fmt.Appendln(nil, c.ValidEnd))
	if err != nil {
		s.logger.Warn("failed to record the valid end of a stray log",
			"topic", tp.Topic, "partition", tp.Partition, "stray", path, "error", err)
	}
}

// Retire makes RestoreStray and End ignore the partition's stray logs. For those that do not belong to
// another topic, this also holds after a restart. It keeps their records, and logs its errors.
func (s *StrayLogs) Retire(tp TopicPartition, topicID UUID) {
	s.mu.Lock()
	paths := s.paths[tp]
	delete(s.paths, tp)
	delete(s.candidates, tp)
	s.mu.Unlock()
	for _, path := range paths {
		if err := s.retireStray(path, topicID); err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.logger.Warn("failed to mark a stray log as superseded; it can be restored after a restart",
				"stray", path, "error", err)
		}
	}
}

func (s *StrayLogs) retireStray(path string, topicID UUID) error {
	id, _, readErr := readTopicIDAndSize(s.fs, path)
	if id != topicID && id != (UUID{}) {
		return nil // The broker may have been started with the wrong metadata log.
	}
	// This step also succeeds on a full disk, and keeps the log out of comparisons.
	if err := s.directFS.Remove(filepath.Join(path, validEndFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if readErr != nil {
		return readErr // It may be the only copy of another topic.
	}
	return errors.Join(WriteAtomic(s.directFS, filepath.Join(path, supersededFile), nil), s.directFS.SyncDir(path))
}

// discoverStray registers a stray log at startup, unless it is superseded. Such a log does not explain the absence
// of the current log either, so detectMissingLogs reports that.
func (s *StrayLogs) discoverStray(d *logDir, tp TopicPartition, path string) {
	if _, err := s.fs.Stat(filepath.Join(path, supersededFile)); err == nil {
		return
	}
	d.deletedOrStray[tp] = true
	s.candidates[tp] = append(s.candidates[tp], strayLog{d, path, true, checkpointState{cleanedTo: -1}})
	s.paths[tp] = append(s.paths[tp], path)
}

// End returns the largest offset up to which a stray log of the partition may be valid, also after a
// restart. It returns 0 if no stray log has records of the topic, and math.MaxInt64 if the offset is unknown.
func (s *StrayLogs) End(tp TopicPartition, topicID UUID) (end int64) {
	s.mu.Lock()
	paths := s.paths[tp]
	s.mu.Unlock()
	for _, path := range paths {
		id, size, err := readTopicIDAndSize(s.fs, path)
		switch {
		case errors.Is(err, fs.ErrNotExist): // Operators can delete stray logs at any time.
		case err != nil:
			return math.MaxInt64
		case size > 0 && (id == topicID || id == UUID{}):
			end = max(end, readValidEnd(s.fs, path))
		}
	}
	return end
}

// readValidEnd returns the offset in the validEndFile of dir, or math.MaxInt64 if it is missing or invalid.
func readValidEnd(fsys vfs.FS, dir string) int64 {
	data, readErr := fsys.ReadFile(filepath.Join(dir, validEndFile))
	digits, isComplete := strings.CutSuffix(string(data), "\n")
	end, err := strconv.ParseInt(digits, 10, 64)
	if readErr != nil || err != nil || !isComplete || end < 0 {
		return math.MaxInt64
	}
	return end
}
