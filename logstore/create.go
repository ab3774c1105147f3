package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/epochs"
	"minikafka/logstore/internal/layout"
)

// Create creates a partition's log in its preferred directory or else the directory with the fewest
// logs. The partition directory becomes durable with the first flush. Create is safe for concurrent
// use. It returns ErrUnusableName if the file system cannot store the partition's name.
func (s *Store) Create(tp TopicPartition, topicID UUID, c Config) (*Log, error) {
	return s.CreateReplica(tp, topicID, c, Redundancy{})
}

// CreateReplica is like Create. r applies if an operator has just restored the directory, which is then loaded.
func (s *Store) CreateReplica(tp TopicPartition, topicID UUID, c Config, r Redundancy) (*Log, error) {
	d, err := s.reserveCreation(tp)
	if err != nil {
		return nil, err
	}
	l := s.newLog(tp, filepath.Join(d.path, tp.DirName()), d, c)
	defer s.releaseCreation(l.tp)
	if err := s.clearStaleCheckpoints(d, tp); err != nil {
		return nil, err
	}
	l.topicID = topicID
	if err := s.syncRenamesOf(tp, d); err != nil {
		return nil, err
	}
	if err := l.create(r); err != nil {
		return nil, l.handleIOError("creating", err)
	}
	s.mu.Lock()
	s.logs[l.tp] = l
	d.logCount.Add(1)
	s.mu.Unlock()
	return l, nil
}

// create creates the partition directory, or loads the log if the directory already exists. It removes
// the directory again if the paths of its files are too long, or if the log is deleted meanwhile.
func (l *Log) create(r Redundancy) error {
	dir := l.path().get()
	created, err := makeDir(l.fs, dir, l.topicID)
	if err != nil {
		return l.undoCreate(created, err)
	}
	l.logDir().hasNewLogs.Store(true)
	if err := writeNewPartitionMetadata(l.fs, dir, l.topicID); err != nil {
		return l.undoCreate(created, err)
	}
	if !created {
		return newLogLoader(l, checkpointState{cleanShutdown: true}, r).open()
	}
	if err := l.initEmpty(); err != nil {
		return l.undoCreate(created, err)
	}
	return nil
}

// writeNewPartitionMetadata writes partition.metadata without a sync, unless topicID is zero.
func writeNewPartitionMetadata(fsys vfs.FS, dir string, topicID UUID) error {
	if topicID == (UUID{}) {
		return nil
	}
	text := "version: 0\ntopic_id: " + layout.FormatUUID(topicID)
	return layout.WriteInPlace(fsys, filepath.Join(dir, layout.PartitionMetadataFile), []byte(text), false)
}

// undoCreate handles an error of create, and returns the error to report. created is true if the
// directory is new.
func (l *Log) undoCreate(created bool, cause error) error {
	dir := l.path().get()
	switch {
	case created && errors.Is(cause, syscall.ENAMETOOLONG):
		// The directory's path is within the limit, but the paths of its files are not.
		cause = rejectedNameError(dir, cause)
	case errors.Is(cause, errAbandoned): // Delete does not know of this log.
	default:
		return cause
	}
	if err := l.fs.RemoveAll(dir); err != nil {
		return err
	}
	return cause
}

// initEmpty initializes the log in a newly created directory, skipping the scan that load performs.
func (l *Log) initEmpty() error {
	l.assertLeftJournal("creating")
	s, err := l.newSegmentFiles(0)
	if err != nil {
		return err
	}
	l.setSegments(segmentList{s})
	l.isNew = true
	l.epochs = epochs.NewCache(l.fs, filepath.Join(l.path().get(), layout.EpochsFile))
	l.lastFlush.Store(l.clock.Now().UnixMilli())
	return nil
}

// reserveCreation selects the directory for a new log and blocks other attempts to create it until
// releaseCreation.
func (s *Store) reserveCreation(tp TopicPartition) (*logDir, error) {
	s.createMu.Lock()
	defer s.createMu.Unlock()
	if err := s.checkLoadable(tp); err != nil {
		return nil, err
	}
	if err := s.checkNoUnpromotedFuture(tp); err != nil {
		return nil, err
	}
	if s.creating[tp] != nil || s.Log(tp) != nil {
		return nil, fmt.Errorf("creating %s: %w", tp, fs.ErrExist)
	}
	d := s.preferredDirs[tp]
	delete(s.preferredDirs, tp)
	if d == nil || d.checkOnline() != nil {
		var err error
		d, err = s.leastLoadedDir()
		if err != nil {
			return nil, err
		}
	}
	s.creating[tp] = d
	return d, nil
}

func (s *Store) releaseCreation(tp TopicPartition) {
	s.createMu.Lock()
	delete(s.creating, tp)
	s.createMu.Unlock()
}

// maxPreferredDirs bounds the stored directory preferences, because clients can request them for
// arbitrary partitions.
const maxPreferredDirs = 100_000

// SetPreferredDir selects the log directory for a partition whose log does not exist yet. dir is a
// path from Dirs.
func (s *Store) SetPreferredDir(tp TopicPartition, dir string) {
	s.createMu.Lock()
	defer s.createMu.Unlock()
	if len(s.preferredDirs) < maxPreferredDirs {
		// Clone the topic name, which may alias a request buffer.
		tp.Topic = strings.Clone(tp.Topic)
		s.preferredDirs[tp] = s.logDirs.byPath(dir)
	}
}

// Cordon excludes the given directories from placement of new logs and uncordons all others. "*"
// matches every directory. Paths are compared in absolute form. It returns the IDs of the cordoned
// directories.
func (s *Store) Cordon(paths []string) (ids []UUID) {
	for _, d := range s.logDirs {
		cordoned := slices.ContainsFunc(paths, func(path string) bool {
			namesDir := path != "" && absolutePath(path) == absolutePath(d.path)
			return path == "*" || namesDir
		})
		d.cordoned.Store(cordoned)
		if cordoned {
			ids = append(ids, d.id)
		}
	}
	return ids
}

// absolutePath returns the absolute form of path, or its clean form if the working directory is unknown.
func absolutePath(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		return absolute
	}
	return filepath.Clean(path)
}

// leastLoadedDir returns the online directory with the fewest logs. It picks a cordoned directory
// only as a last resort. The caller must hold createMu.
func (s *Store) leastLoadedDir() (*logDir, error) {
	if len(s.opts.Dirs) == 1 {
		return s.dirs[0], s.dirs[0].checkOnline()
	}
	count := map[*logDir]int{}
	s.mu.RLock()
	for _, d := range s.logDirs {
		count[d] = int(d.logCount.Load())
	}
	for tp, d := range s.creating {
		if s.logs[tp] == nil {
			count[d]++
		}
	}
	s.mu.RUnlock()
	var best *logDir
	var err error
	for _, d := range s.logDirs {
		// Each penalty outweighs any number of logs, and the worse condition has the larger one.
		if d.cordoned.Load() {
			count[d] += math.MaxInt32
		}
		switch {
		case d.state() != DirOK:
			count[d] += math.MaxInt32 / 2
		case d.delaysWrites() || d.health.slow.active.Load(): // One late write can cause this on a healthy disk.
			count[d] += math.MaxInt32 / 4
		}
		if e := d.checkOnline(); e != nil {
			err = e
		} else if best == nil || count[d] < count[best] {
			best = d
		}
	}
	if best == nil {
		return nil, err
	}
	return best, nil
}
