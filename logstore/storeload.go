package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"
)

// dirCheckpoints holds the contents of a log directory's checkpoint files.
type dirCheckpoints struct {
	recoveryPoints, logStarts, highWatermarks, cleaned map[TopicPartition]int64
}

// discoverLogs registers the logs in a directory with their checkpointed state. An I/O error takes
// the directory offline. A returned error must abort startup.
func (s *Store) listDir(d *logDir) error {
	clean, epoch, err := readCleanShutdown(s.o.FS, d.path)
	if err == nil {
		err = removeCleanShutdown(s.o.FS, d.path)
	}
	if err != nil {
		d.fail(err)
		return nil
	}
	d.hadCleanStop, d.lastEpoch = clean, epoch
	intact, killedIn, err := s.readLifetime(d)
	if err != nil {
		d.fail(err)
		return nil
	}
	if d.intact = intact; intact && !clean {
		d.lastEpoch = killedIn
	}
	points, err := s.readCheckpoints(d)
	if err != nil {
		d.fail(err)
		return nil
	}
	entries := d.found.entries
	d.found.entries = nil
	for _, e := range entries {
		if !e.IsDir() || e.Name() == metadataLogDir {
			continue
		}
		path := filepath.Join(d.path, e.Name())
		tp, suffix, err := parseDirName(e.Name())
		switch {
		case err != nil:
			s.o.Logger.Warn("ignoring directory with an invalid partition name", "dir", path)
		case suffix == deleteDirSuffix:
			d.retired[tp] = true
			s.bg.after(0, path, s.removeLater(d, tp, path))
		case suffix == strayDirSuffix:
			d.retired[tp] = true
			s.strays[tp] = append(s.strays[tp], strayLog{d, path, true, checkpointed{cleanedTo: -1}})
		case suffix == "":
			found := &unloadedLog{disk: d, checkpointed: points.of(tp, d)}
			if other := s.unloaded[tp]; other != nil {
				if found, err = s.choose(tp, found, other); err != nil {
					return err
				}
			}
			s.unloaded[tp] = found
		case suffix == futureDirSuffix:
			if other := s.futures[tp]; other != nil {
				s.o.Logger.Warn("ignoring duplicate future log", "dir", path, "other", other.path)
				continue
			}
			s.futures[tp] = newFuture(d, path, points.of(tp, d))
		}
	}
	return nil
}

// restoreCleanShutdownMarkers rewrites the markers if startup fails before any log is opened.
func (s *Store) restoreCleanMarkers() (err error) {
	for _, d := range s.dirs {
		if d.hadCleanStop && d.usable() == nil {
			err = errors.Join(err, writeCleanShutdown(s.o.FS, d.path, d.lastEpoch))
		}
	}
	return err
}

// forPartition returns the checkpointed state of one log.
func (c *dirCheckpoints) of(tp TopicPartition, d *logDir) checkpointed {
	cleanedTo, compacted := c.cleaned[tp]
	if !compacted {
		cleanedTo = -1
	}
	return checkpointed{
		recoveryPoint: c.recoveryPoints[tp], logStart: c.logStarts[tp], highWatermark: c.highWatermarks[tp],
		clean: d.hadCleanStop, intact: d.intact, compacted: compacted, cleanedTo: cleanedTo,
	}
}

// readCheckpoints reads a directory's checkpoint files. A malformed file is treated as empty.
func (s *Store) readCheckpoints(d *logDir) (dirCheckpoints, error) {
	var c dirCheckpoints
	for name, into := range map[string]*map[TopicPartition]int64{
		recoveryPointFile: &c.recoveryPoints, logStartFile: &c.logStarts, highWatermarkFile: &c.highWatermarks,
		cleanerFile: &c.cleaned,
	} {
		path := filepath.Join(d.path, name)
		offsets, err := readOffsets(s.o.FS, path)
		if errors.Is(err, errMalformedCheckpoint) {
			s.o.Logger.Warn("ignoring malformed checkpoint file", "file", path, "err", err)
			offsets, err = map[TopicPartition]int64{}, nil
		}
		if err != nil {
			return c, err
		}
		*into = offsets
		d.onDisk[name] = offsets
	}
	return c, nil
}

// loadTopicID reads partition.metadata and leaves the topic ID zero if the file is missing or torn.
// A power failure before the first flush can cause either.
func (l *Log) loadTopicID() error {
	id, err := readPartitionMetadata(l.fs, l.path().get())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		l.idLost = true
		return nil
	case errors.Is(err, errMalformedFile):
		l.logger.Warn("failed to parse topic ID in partition.metadata", "err", err)
		l.idLost = true
		return nil
	}
	l.topicID = id
	return err
}

// AdoptTopicID sets the topic ID from cluster metadata if partition.metadata was missing or torn,
// and reports whether it did.
func (l *Log) AdoptTopicID(id UUID) (bool, error) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if l.usable() != nil || !l.idLost {
		return false, nil
	}
	if err := writePartitionMetadata(l.fs, l.path().get(), id); err != nil {
		return false, l.ioFailed("writing partition.metadata of", err)
	}
	l.topicID, l.idLost = id, false
	l.logger.Info("restored missing topic ID from cluster metadata", "topicID", formatUUID(id))
	return true, nil
}

func (s *Store) newLog(tp TopicPartition, path string, d *logDir, c Config) *Log {
	tp.Topic = strings.Clone(tp.Topic) // The name may alias a request buffer.
	l := newLog(tp, path, d, s.o.FS, s.files, s.o.Clock, s.o.Logger, c)
	l.bg = s.bg
	return l
}

// Delete renames the log's directory immediately, so that the partition can be recreated, and
// deletes the files in the background.
func (s *Store) Delete(tp TopicPartition) error {
	s.Forget(tp)
	copyErr := s.DeleteFuture(tp) // Delete the log even if the future log's directory is offline.
	gone, err := s.retire(tp, deleteDirSuffix)
	if err == nil && gone.disk != nil {
		s.bg.after(gone.delay, gone.path, s.removeLater(gone.disk, tp, gone.path))
	}
	return errors.Join(err, copyErr)
}

// MarkStray adds the -stray suffix to a log that does not match the cluster metadata.
func (s *Store) MarkStray(tp TopicPartition) error {
	_, err := s.retire(tp, strayDirSuffix)
	return err
}

// removedLog is the location of a log that was removed from the store. logDir is nil if there was
// no log.
type retired struct {
	disk  *logDir
	path  string
	delay time.Duration // file.delete.delay.ms, which lets active reads finish.
}

// removeAndRename removes a log from the store and adds suffix to its directory name.
func (s *Store) retire(tp TopicPartition, suffix string) (retired, error) {
	l, gone := s.takeOut(tp)
	if gone.disk == nil {
		return gone, nil
	}
	if err := gone.disk.usable(); err != nil {
		return retired{}, err
	}
	gone.path = filepath.Join(gone.disk.path, tp.suffixedDirName(suffix))
	if len(s.dirs) > 1 {
		defer gone.disk.noteRenamed(tp)
	}
	if l != nil {
		return gone, l.retire(gone.path)
	}
	if err := s.o.FS.Rename(filepath.Join(gone.disk.path, tp.dirName()), gone.path); err != nil {
		gone.disk.fail(fmt.Errorf("renaming %s: %w", tp, err))
		return gone, gone.disk.usable()
	}
	return gone, nil
}

// unregisterLog removes a log from the store without loading it, which could be slow. The returned
// Log is nil if it was not loaded.
func (s *Store) takeOut(tp TopicPartition) (*Log, retired) {
	s.mu.RLock()
	u := s.unloaded[tp]
	s.mu.RUnlock()
	unread := false
	if u != nil {
		u.once.Do(func() { unread = true })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.logs[tp]; l != nil {
		delete(s.logs, tp) // Callers that still hold the log will find it closed.
		return l, retired{disk: l.disk(), delay: l.config.Load().FileDeleteDelay}
	}
	if !unread {
		return nil, retired{}
	}
	delete(s.unloaded, tp)
	return nil, retired{disk: u.disk}
}
