package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"
)

// dirCheckpoints are a directory's checkpoint files.
type dirCheckpoints struct {
	recoveryPoints, logStarts, highWatermarks, cleaned map[TopicPartition]int64
}

// listDir finds the logs of a directory and what the checkpoints say of each. An I/O error takes the directory
// offline. The error is one that must end the start.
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
			s.o.Logger.Warn("ignoring a directory that is not a partition's", "dir", path)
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
				s.o.Logger.Warn("a partition is on its way to two directories: ignoring one", "dir", path, "other", other.path)
				continue
			}
			s.futures[tp] = newFuture(d, path, points.of(tp, d))
		}
	}
	return nil
}

// restoreCleanMarkers follows a start that was refused before any log was opened: the logs are as their clean stop left them.
func (s *Store) restoreCleanMarkers() (err error) {
	for _, d := range s.dirs {
		if d.hadCleanStop && d.usable() == nil {
			err = errors.Join(err, writeCleanShutdown(s.o.FS, d.path, d.lastEpoch))
		}
	}
	return err
}

// of is what the checkpoints say of one log.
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

// readCheckpoints reads the files; a malformed one is as good as none.
func (s *Store) readCheckpoints(d *logDir) (dirCheckpoints, error) {
	var c dirCheckpoints
	for name, into := range map[string]*map[TopicPartition]int64{
		recoveryPointFile: &c.recoveryPoints, logStartFile: &c.logStarts, highWatermarkFile: &c.highWatermarks,
		cleanerFile: &c.cleaned,
	} {
		path := filepath.Join(d.path, name)
		offsets, err := readOffsets(s.o.FS, path)
		if errors.Is(err, errMalformedCheckpoint) {
			s.o.Logger.Warn("ignoring a checkpoint file", "file", path, "err", err)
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

// loadTopicID reads partition.metadata; one that is missing or torn leaves the topic id zero. It is made durable
// with the first flush, so a power failure before that may tear it, or take it.
func (l *Log) loadTopicID() error {
	id, err := readPartitionMetadata(l.fs, l.path().get())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		l.idLost = true
		return nil
	case errors.Is(err, errMalformedFile):
		l.logger.Warn("the topic id is not readable", "err", err)
		l.idLost = true
		return nil
	}
	l.topicID = id
	return err
}

// AdoptTopicID gives a log whose partition.metadata was lost or torn the id that the metadata log has for its
// partition, and says whether it did.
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
	l.logger.Info("the topic id was lost and is the metadata log's again", "topicID", formatUUID(id))
	return true, nil
}

func (s *Store) newLog(tp TopicPartition, path string, d *logDir, c Config) *Log {
	tp.Topic = strings.Clone(tp.Topic) // it may alias a request's buffer
	l := newLog(tp, path, d, s.o.FS, s.files, s.o.Clock, s.o.Logger, c)
	l.bg = s.bg
	return l
}

// Delete renames the log away at once (its name can be used again) and removes the files later.
func (s *Store) Delete(tp TopicPartition) error {
	s.Forget(tp)
	copyErr := s.DeleteFuture(tp) // its directory may be offline: the log goes all the same
	gone, err := s.retire(tp, deleteDirSuffix)
	if err == nil && gone.disk != nil {
		s.bg.after(gone.delay, gone.path, s.removeLater(gone.disk, tp, gone.path))
	}
	return errors.Join(err, copyErr)
}

// MarkStray renames a log that the metadata does not know.
func (s *Store) MarkStray(tp TopicPartition) error {
	_, err := s.retire(tp, strayDirSuffix)
	return err
}

// retired is where a log is that was taken out; disk is nil when there was none.
type retired struct {
	disk  *logDir
	path  string
	delay time.Duration // file.delete.delay.ms, for its readers
}

// retire takes a log out and renames its directory.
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

// takeOut is nil for a log that nobody has loaded. It need not be: that may take long, and it goes.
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
		delete(s.logs, tp) // appends and checkpoints that have it see a closed log
		return l, retired{disk: l.disk(), delay: l.config.Load().FileDeleteDelay}
	}
	if !unread {
		return nil, retired{}
	}
	delete(s.unloaded, tp)
	return nil, retired{disk: u.disk}
}
