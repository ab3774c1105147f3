package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"
)

// Create creates a partition's log in its preferred directory or else the directory with the fewest
// logs. The partition directory becomes durable with the first flush. Create is safe for concurrent
// use.
func (s *Store) Create(tp TopicPartition, topicID UUID, c Config) (*Log, error) {
	d, err := s.reserve(tp)
	if err != nil {
		return nil, err
	}
	l := s.newLog(tp, filepath.Join(d.path, tp.dirName()), d, c)
	defer s.unreserve(l.tp)
	l.topicID = topicID
	for _, other := range s.dirs {
		if other != d && other.renamed.has(tp) {
			other.syncRenames()
		}
	}
	if err := l.create(); err != nil {
		return nil, l.ioFailed("creating", err)
	}
	s.mu.Lock()
	s.logs[l.tp] = l
	s.mu.Unlock()
	return l, nil
}

// create creates the partition directory, or loads the log if the directory already exists.
func (l *Log) create() error {
	dir := l.path().get()
	err := l.fs.Mkdir(dir, 0o755)
	fresh := err == nil
	if errors.Is(err, fs.ErrExist) {
		err = nil
	}
	if err == nil && l.topicID != (UUID{}) {
		text := "version: 0\ntopic_id: " + formatUUID(l.topicID)
		err = writeInPlace(l.fs, filepath.Join(dir, partitionMetadataFile), []byte(text), false)
	}
	switch {
	case err != nil:
		return err
	case fresh:
		return l.begin()
	}
	return l.load(checkpointed{clean: true})
}

// initEmpty initializes the log in a newly created directory, skipping the scan that load performs.
func (l *Log) begin() error {
	s, err := l.newSegmentFiles(0)
	if err != nil {
		return err
	}
	l.list.Store(&segmentList{s})
	l.epochs = newEpochCache(l.fs, filepath.Join(l.path().get(), epochsFile))
	l.lastFlush.Store(l.clock.Now().UnixMilli())
	return nil
}

// reserveCreation selects the directory for a new log and blocks other attempts to create it until
// releaseCreation.
func (s *Store) reserve(tp TopicPartition) (*logDir, error) {
	s.createMu.Lock()
	defer s.createMu.Unlock()
	if err := s.failedToLoad(tp); err != nil {
		return nil, err
	}
	if s.creating[tp] != nil || s.Log(tp) != nil {
		return nil, fmt.Errorf("creating %s: %w", tp, fs.ErrExist)
	}
	d := s.wanted[tp]
	if delete(s.wanted, tp); d == nil || d.usable() != nil {
		var err error
		if d, err = s.emptiest(); err != nil {
			return nil, err
		}
	}
	if err := s.forget(d, tp); err != nil {
		return nil, err
	}
	s.creating[tp] = d
	return d, nil
}

func (s *Store) unreserve(tp TopicPartition) {
	s.createMu.Lock()
	delete(s.creating, tp)
	s.createMu.Unlock()
}

// maxPreferredDirs bounds the stored directory preferences, because clients can request them for
// arbitrary partitions.
const mostWanted = 100_000

// SetPreferredDir selects the log directory for a partition whose log does not exist yet. dir is a
// path from Dirs.
func (s *Store) Want(tp TopicPartition, dir string) {
	s.createMu.Lock()
	defer s.createMu.Unlock()
	if len(s.wanted) < mostWanted {
		tp.Topic = strings.Clone(tp.Topic) // The name may alias a request buffer.
		s.wanted[tp] = s.dirAt(dir)
	}
}

// Cordon excludes the given directories from placement of new logs and uncordons all others. "*"
// matches every directory. It returns the IDs of the cordoned directories.
func (s *Store) Cordon(paths []string) (ids []UUID) {
	for _, d := range s.dirs[:len(s.o.Dirs)] {
		cordoned := slices.Contains(paths, d.path) || slices.Contains(paths, "*")
		if d.cordoned.Store(cordoned); cordoned {
			ids = append(ids, d.id)
		}
	}
	return ids
}

// leastLoadedDir returns the online directory with the fewest logs. It picks a cordoned directory
// only as a last resort. The caller must hold createMu.
func (s *Store) emptiest() (*logDir, error) {
	if len(s.o.Dirs) == 1 {
		return s.dirs[0], s.dirs[0].usable()
	}
	count := map[*logDir]int{}
	s.mu.RLock()
	for _, l := range s.logs {
		count[l.disk()]++
	}
	for _, u := range s.unloaded {
		count[u.disk]++
	}
	for tp, d := range s.creating {
		if s.logs[tp] == nil {
			count[d]++
		}
	}
	s.mu.RUnlock()
	var best *logDir
	var err error
	for _, d := range s.dirs[:len(s.o.Dirs)] {
		if d.cordoned.Load() {
			count[d] += math.MaxInt32
		}
		if e := d.usable(); e != nil {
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
