package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
)

// strayLog is a log that was put aside, <topic>-<p>.<32 hex>-stray: whoever started with another metadata log, or
// with other log directories, did not know its topic.
type strayLog struct {
	disk *logDir
	path string
	// earlier: not this start has put it aside. What checkpoint files say under its name is of another log.
	earlier bool
	checkpointed
}

// choose decides between two logs of the same partition, one in each of two log directories.
func (s *Store) choose(tp TopicPartition, one, other *unloadedLog) (*unloadedLog, error) {
	if copied := s.copied(tp, one, other); copied == one {
		return other, nil
	} else if copied == other {
		return one, nil
	}
	return s.putAside(tp, one, other)
}

// putAside keeps one of two logs of the same partition. They are of two topics of the same name, or one of them is empty: it
// was made while the directory of the other was away. Two of the same topic that have records are an error, and so are records of no known topic.
func (s *Store) putAside(tp TopicPartition, one, other *unloadedLog) (kept *unloadedLog, err error) {
	var ids [2]UUID
	var sizes [2]int64
	for i, u := range []*unloadedLog{one, other} {
		if ids[i], sizes[i], err = s.identify(filepath.Join(u.disk.path, tp.dirName())); err != nil {
			return nil, fmt.Errorf("%s is in two log directories, %s and %s, and one cannot be read: %w", tp, one.disk.path, other.disk.path, err)
		}
	}
	idLost := [2]bool{ids[0] == UUID{}, ids[1] == UUID{}}
	if sizes[0] > 0 && sizes[1] > 0 && (ids[0] == ids[1] || idLost[0] || idLost[1]) {
		return nil, fmt.Errorf("%s is in two log directories, %s and %s: remove the one that is a copy", tp, one.disk.path, other.disk.path)
	}
	kept, aside, keptLost := one, other, idLost[0]
	if sizes[1] > sizes[0] || sizes[0] == 0 && idLost[0] { // of two empty ones that with an id stays
		kept, aside, keptLost = other, one, idLost[1]
	}
	if keptLost && max(sizes[0], sizes[1]) > 0 { // they may be a deleted topic's, and would get the id of the new one
		return nil, fmt.Errorf("%s is in two log directories: with records but without a topic id in %s, and empty in %s. "+
			"Remove the empty one, unless the records are of a topic that was deleted", tp, kept.disk.path, aside.disk.path)
	}
	stray := filepath.Join(aside.disk.path, tp.suffixedDirName(strayDirSuffix))
	s.o.Logger.Warn("a partition is in two log directories: one is put aside as stray", "partition", tp.String(), "kept", kept.disk.path, "stray", stray)
	s.strays[tp] = append(s.strays[tp], strayLog{aside.disk, stray, false, aside.checkpointed})
	defer aside.disk.noteRenamed(tp)
	return kept, s.o.FS.Rename(filepath.Join(aside.disk.path, tp.dirName()), stray)
}

// identify reads the topic id of a log that is not open, and the bytes of its records. The id is zero if it is lost: a power failure
// before a log's first flush may take it.
func (s *Store) identify(dir string) (id UUID, size int64, err error) {
	id, err = readPartitionMetadata(s.o.FS, dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errMalformedFile) {
		id, err = UUID{}, nil
	}
	if err == nil {
		size, err = s.recordBytes(dir)
	}
	return id, size, err
}

// recordBytes is the size of a log's segments.
func (s *Store) recordBytes(dir string) (size int64, err error) {
	entries, err := s.o.FS.ReadDir(dir)
	for _, e := range entries {
		if _, suffix, ok := parseSegmentFileName(e.Name()); !ok || suffix != logSuffix {
			continue
		}
		info, err := e.Info()
		if err != nil {
			return 0, err
		}
		size += info.Size()
	}
	return size, err
}

// TakeBack makes a stray the log of its partition again, if there is one of this topic and the partition has no log,
// or an empty one.
func (s *Store) TakeBack(tp TopicPartition, topicID UUID) error {
	s.mu.RLock()
	strays := s.strays[tp]
	s.mu.RUnlock()
	if len(strays) == 0 {
		return nil
	}
	if err := s.takeBack(tp, topicID, strays); err != nil {
		return err // and so will the next call
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.strays, tp)
	return nil
}

func (s *Store) takeBack(tp TopicPartition, topicID UUID, strays []strayLog) error {
	l := s.Log(tp)
	if l == nil && s.Unloaded(tp) {
		return nil // its directory is offline
	}
	if l != nil && (l.usable() != nil || l.LogEndOffset() > 0) {
		return nil
	}
	best, err := s.largestOf(strays, topicID)
	if best == nil {
		return err
	}
	if err := best.disk.usable(); err != nil {
		return err
	}
	if l != nil {
		if err := s.Delete(tp); err != nil {
			return err
		}
	}
	if best.earlier {
		if err := s.forget(best.disk, tp); err != nil {
			return err
		}
	}
	best.disk.forgetLifetime() // it may have met a power failure, and nobody has read it since
	path := filepath.Join(best.disk.path, tp.dirName())
	err = s.o.FS.Rename(best.path, path)
	if err == nil {
		err = s.o.FS.SyncDir(best.disk.path)
	}
	if err != nil {
		best.disk.fail(fmt.Errorf("taking back %s: %w", best.path, err))
		return best.disk.usable()
	}
	s.o.Logger.Warn("a stray log is its partition's again", "stray", best.path, "log", path)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.missing, tp)
	s.unloaded[tp] = &unloadedLog{disk: best.disk, checkpointed: best.checkpointed}
	return nil
}

// largestOf is the topic's stray with the most records, or nil. One that cannot be read is an error: it may be that one.
func (s *Store) largestOf(strays []strayLog, topicID UUID) (best *strayLog, err error) {
	var most int64
	for i := range strays {
		id, size, err := s.identify(strays[i].path)
		removed := errors.Is(err, fs.ErrNotExist) && strays[i].disk.usable() == nil // an operator may do that at any time
		if err != nil && !removed {
			return nil, fmt.Errorf("%w: %s may have the partition's records, and cannot be read; mend or remove it: %w", ErrStorage, strays[i].path, err)
		}
		if id == (UUID{}) && size > 0 {
			s.o.Logger.Warn("a stray log has lost its topic id, and is not taken back", "stray", strays[i].path)
		}
		if id == topicID && size > most {
			best, most = &strays[i], size
		}
	}
	return best, nil
}

// noteMissing finds the logs that were here and are gone. The names of logs are durable before a checkpoint file
// speaks of them, so that no crash explains it; and a log that was deleted leaves its directory until no checkpoint
// file speaks of it.
func (s *Store) noteMissing() {
	for _, d := range s.dirs[:len(s.o.Dirs)] {
		for tp := range d.onDisk[highWatermarkFile] {
			if d.usable() == nil && s.unloaded[tp] == nil && s.futures[tp] == nil && !d.retired[tp] {
				s.missing[tp] = d
			}
		}
	}
}

// Missing are the logs that were here at the last checkpoint and are gone.
func (s *Store) Missing() []TopicPartition {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Keys(s.missing))
}

// MissingFrom is the path of a log that is missing, "" for any other.
func (s *Store) MissingFrom(tp TopicPartition) string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if d := s.missing[tp]; d != nil {
		return filepath.Join(d.path, tp.dirName())
	}
	return ""
}

// Forget gives up a log that is missing: its partition is deleted.
func (s *Store) Forget(tp TopicPartition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.missing, tp)
}

// DirOf is the directory of a partition's log, without loading it.
func (s *Store) DirOf(tp TopicPartition) (id UUID, found bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if l := s.logs[tp]; l != nil {
		return l.disk().id, true
	}
	if u := s.unloaded[tp]; u != nil {
		return u.disk.id, true
	}
	return id, false
}

// removeLater removes the directory of a deleted log. Before, no checkpoint file speaks of the log any more: else the
// next start would miss it.
func (s *Store) removeLater(d *logDir, tp TopicPartition, path string) func() error {
	return func() error {
		s.cpMu.Lock()
		_, known := d.onDisk[highWatermarkFile][tp]
		s.cpMu.Unlock()
		if known {
			if err := s.checkpoint(d, highWatermarkFile); err != nil {
				return err
			}
		}
		return s.o.FS.RemoveAll(path)
	}
}
