package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"minikafka/internal/vfs"
	"minikafka/protocol"
)

// bootstrapFile is in a directory that the storage tool of Kafka before 4.4 formatted.
const bootstrapFile = "bootstrap.checkpoint"

const lockFile = ".lock"

// claim finds out whose directories these are, and makes them ours. Everything is read before anything is written:
// a start with the wrong directories is refused and leaves no trace. So an empty directory is not even locked before
// the others were looked at. It may be the place where a disk is not mounted.
func (s *Store) claim() error {
	paths := slices.Clone(s.o.Dirs)
	if s.o.MetadataDir != "" && !slices.Contains(paths, s.o.MetadataDir) {
		paths = append(paths, s.o.MetadataDir)
	}
	for _, path := range paths {
		d := &logDir{
			fs: s.o.FS, path: path, logger: s.o.Logger, onFailure: s.o.OnDirFailure, lastEpoch: -1,
			onDisk: map[string]map[TopicPartition]int64{}, retired: map[TopicPartition]bool{},
		}
		s.dirs = append(s.dirs, d)
		if err := s.look(d); err != nil {
			return err
		}
	}
	if err := s.compareOwners(); err != nil {
		return err
	}
	if err := s.findMetadataLog(); err != nil {
		return err
	}
	if s.o.Metadata != nil {
		known, err := s.o.Metadata.Admit(s.o.MetadataDir)
		if err != nil {
			return err
		}
		if err := s.missNone(known); err != nil {
			return err
		}
	}
	for _, d := range s.dirs {
		if d.found.vacant {
			if err := s.occupy(d); err != nil {
				return err
			}
		}
	}
	if err := s.unusable(); err != nil {
		return err
	}
	if err := s.format(); err != nil {
		return err
	}
	if err := s.unusable(); err != nil {
		return errors.Join(err, s.halfFormatted())
	}
	return nil
}

// halfFormatted says how to take back a format that failed in some directories: the others would be refused as formatted.
// Only what held nothing before may be emptied.
func (s *Store) halfFormatted() (err error) {
	var empty []string
	for _, d := range s.dirs {
		if !slices.ContainsFunc(d.found.entries, foreign) {
			empty = append(empty, d.path)
			continue
		}
		if !d.found.formatted && d.usable() == nil {
			err = errors.Join(err, fmt.Errorf("before the next try, remove %s", filepath.Join(d.path, metaPropertiesFile)))
		}
		hadLog := slices.ContainsFunc(d.found.entries, func(e fs.DirEntry) bool { return e.Name() == metadataLogDir })
		if s.o.Metadata != nil && d == s.metadataDir() && !hadLog { // its voter has a directory id that the next try does not draw
			err = errors.Join(err, fmt.Errorf("before the next try, remove %s, which this one made", filepath.Join(d.path, metadataLogDir)))
		}
	}
	if len(empty) > 0 {
		err = errors.Join(fmt.Errorf("before the next try, empty %s, which held nothing", strings.Join(empty, ", ")), err)
	}
	return err
}

// unusable says why directories cannot be used, where all are wanted.
func (s *Store) unusable() (err error) {
	if !s.o.AllDirs {
		return nil
	}
	for _, d := range s.dirs {
		err = errors.Join(err, d.usable())
	}
	return err
}

// found is what a directory held before the start changed anything.
type found struct {
	vacant  bool // nothing at all
	entries []fs.DirEntry
	metaProperties
	formatted bool   // it has metaProperties
	partition string // one of the partitions' directories, "" for none
	// metadata says that it has the metadata log, or the checkpoint that the log is to begin with; started that
	// somebody wrote to it.
	metadata, started bool
	bootstrap         bool // bootstrapFile
}

// look locks a directory that is not vacant, and reads what it holds.
func (s *Store) look(d *logDir) error {
	if _, err := s.o.FS.Stat(filepath.Join(d.path, lockFile)); err != nil {
		entries, err := s.o.FS.ReadDir(d.path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			d.fail(err)
			return nil
		}
		if d.found.vacant = !slices.ContainsFunc(entries, foreign); d.found.vacant {
			return nil
		}
	}
	if err := s.lockDir(d); err != nil || d.usable() != nil {
		return err
	}
	entries, err := s.o.FS.ReadDir(d.path)
	if err != nil {
		d.fail(err)
		return nil
	}
	d.found.entries = entries
	for _, e := range entries {
		_, _, notPartition := parseDirName(e.Name())
		switch {
		case e.Name() == metadataLogDir:
			err = s.lookForMetadata(d)
		case e.Name() == bootstrapFile:
			d.found.bootstrap = true
		case e.IsDir() && notPartition == nil:
			d.found.partition = e.Name()
		}
		if err != nil {
			d.fail(err)
			return nil
		}
	}
	d.found.metaProperties, err = readMetaProperties(s.o.FS, d.path)
	switch {
	case errors.Is(err, errMalformedFile):
		return err
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		d.fail(err)
	}
	d.found.formatted = err == nil
	return nil
}

func (s *Store) lookForMetadata(d *logDir) error {
	entries, err := s.o.FS.ReadDir(filepath.Join(d.path, metadataLogDir))
	for _, e := range entries {
		switch filepath.Ext(e.Name()) {
		case logSuffix:
			d.found.metadata, d.found.started = true, true
		case ".checkpoint":
			d.found.metadata = true
		}
	}
	return err
}

// lockDir takes the directory for this process before anything else in it is touched.
func (s *Store) lockDir(d *logDir) error {
	lock, err := s.o.FS.Lock(filepath.Join(d.path, lockFile))
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return fmt.Errorf("log directory %s is in use: %w", d.path, err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("log directory %s cannot be used: %w", d.path, err)
	case err != nil:
		d.fail(err)
		return nil
	}
	d.lock = lock
	return nil
}

// compareOwners holds the directories against each other and the configuration.
func (s *Store) compareOwners() error {
	s.clusterID = s.o.ClusterID
	ids := map[UUID]string{}
	for _, d := range s.dirs {
		if !d.found.formatted {
			continue
		}
		m := d.found.metaProperties
		if s.clusterID == "" {
			s.clusterID = m.ClusterID
		}
		if m.ClusterID != s.clusterID {
			return fmt.Errorf("log directory %s belongs to cluster %s, not %s", d.path, m.ClusterID, s.clusterID)
		}
		if m.NodeID != s.o.NodeID {
			return fmt.Errorf("log directory %s belongs to node %d, but node.id is %d", d.path, m.NodeID, s.o.NodeID)
		}
		if other, twice := ids[m.DirectoryID]; twice && m.DirectoryID != (UUID{}) {
			return fmt.Errorf("log directories %s and %s have the same directory.id: one is a copy", other, d.path)
		}
		ids[m.DirectoryID] = d.path
	}
	for _, d := range s.dirs {
		if d.found.formatted || d.usable() != nil {
			continue
		}
		log := d.found.partition
		if log == "" && d.found.started && len(ids) == 0 { // with others beside it, it was moved here
			log = metadataLogDir
		}
		if log != "" {
			return fmt.Errorf("no readable %s in %s, which holds the log %s", metaPropertiesFile, d.path, log)
		}
	}
	return nil
}

// findMetadataLog decides where the metadata log is, or is to be. Without metadata.log.dir it is in any of log.dirs:
// their order says nothing. A new one is begun only where there is no trace of a cluster.
func (s *Store) findMetadataLog() error {
	var holders []string
	for _, d := range s.dirs {
		if d.found.metadata {
			holders = append(holders, d.path)
		}
	}
	wanted := s.o.MetadataDir
	switch {
	case len(holders) > 1:
		return fmt.Errorf("there are two metadata logs, %s and %s, and only one of them knows the topics of this broker; nothing was changed. "+
			"Look into them with `minikafka dump-log --cluster-metadata-decoder`, and move the wrong one away",
			filepath.Join(holders[0], metadataLogDir), filepath.Join(holders[1], metadataLogDir))
	case len(holders) == 1 && wanted != "" && wanted != holders[0]:
		return fmt.Errorf("metadata.log.dir is %s, but the metadata log is %s; nothing was changed. "+
			"Set metadata.log.dir to %s, or move the log to %s", wanted, filepath.Join(holders[0], metadataLogDir), holders[0], wanted)
	case len(holders) == 1:
		s.o.MetadataDir = holders[0]
		return nil
	case wanted == "":
		s.o.MetadataDir = s.o.Dirs[0]
	}
	return s.mayBeginCluster()
}

func (s *Store) mayBeginCluster() error {
	if s.o.Metadata == nil {
		return nil
	}
	for _, d := range s.dirs {
		var trace string
		switch {
		case d.usable() != nil:
			trace = fmt.Sprintf("%s cannot be read (%s)", d.path, d.failed.Load().cause)
		case d.found.partition != "":
			trace = fmt.Sprintf("%s holds the log %s", d.path, d.found.partition)
		case d.found.formatted && !s.metadataDir().found.bootstrap:
			trace = fmt.Sprintf("%s belongs to cluster %s", d.path, d.found.ClusterID)
		default:
			continue
		}
		return fmt.Errorf("the metadata log (%s) is in none of %s, but %s; nothing was changed. Mount or restore the directory that held it, "+
			"and name that in metadata.log.dir or log.dirs. Only for a new cluster, empty the directories",
			metadataLogDir, strings.Join(s.paths(), ", "), trace)
	}
	return nil
}

func (s *Store) paths() []string {
	paths := make([]string, len(s.dirs))
	for i, d := range s.dirs {
		paths[i] = d.path
	}
	return paths
}

func (s *Store) metadataDir() *logDir {
	return s.dirs[slices.Index(s.paths(), s.o.MetadataDir)]
}

// missNone refuses to take a new log directory as long as one is missing that the metadata log knows: the new one may
// be its path without its disk. One that cannot be read is not missing.
func (s *Store) missNone(known []UUID) error {
	var fresh *logDir
	unread := 0
	for _, d := range s.dirs[:len(s.o.Dirs)] {
		switch {
		case d.usable() != nil:
			unread++
		case !d.found.formatted:
			fresh = d
		}
	}
	missing := slices.DeleteFunc(slices.Clone(known), func(id UUID) bool {
		return slices.ContainsFunc(s.dirs, func(d *logDir) bool { return d.found.formatted && d.found.DirectoryID == id })
	})
	if fresh == nil || len(missing) <= unread {
		return nil
	}
	return fmt.Errorf("log directory %s is new, but one that this broker had is missing, with directory.id=%s in its %s; nothing was changed. "+
		"Mount it, or correct log.dirs. To go on without its records, copy %s to %s and take the line directory.id out of the copy",
		fresh.path, formatUUID(missing[0]), metaPropertiesFile, filepath.Join(s.o.MetadataDir, metaPropertiesFile), fresh.path)
}

// Stale is an error when a directory has come back with logs that may be older than they look: this broker did not have it in
// its last life, and one of those that it had then (known) is missing. While a disk is not mounted, its logs may be fetched
// again, and written to, in a directory on its mount point. An operator accepts it by taking directory.id out of meta.properties.
func (s *Store) Stale(known []UUID) error {
	back, unread := (*logDir)(nil), 0
	missing := slices.Clone(known)
	for _, d := range s.dirs[:len(s.o.Dirs)] {
		was := d.found.DirectoryID
		switch {
		case d.usable() != nil:
			unread++
		case d.found.partition != "" && was != UUID{} && !slices.Contains(known, was):
			back = d
		}
		missing = slices.DeleteFunc(missing, func(id UUID) bool { return id == d.id })
	}
	if back == nil || len(missing) <= unread {
		return nil
	}
	return fmt.Errorf("log directory %s has logs, but this broker did not have it when it ran last, and one that it had then is missing, "+
		"with directory.id=%s in its %s: newer records may be there. Mount it, or correct log.dirs. To go on without it, empty %s, if other brokers "+
		"have its records; or take the line directory.id out of %s", back.path, formatUUID(missing[0]), metaPropertiesFile, back.path,
		filepath.Join(back.path, metaPropertiesFile))
}

// occupy makes and locks a directory that was vacant.
func (s *Store) occupy(d *logDir) error {
	if err := s.o.FS.MkdirAll(d.path, 0o755); err != nil {
		d.fail(err)
		return nil
	}
	if err := s.lockDir(d); err != nil || d.usable() != nil {
		return err
	}
	entries, err := s.o.FS.ReadDir(d.path)
	if err != nil {
		d.fail(err)
	}
	for _, e := range entries {
		if foreign(e) {
			return fmt.Errorf("log directory %s was empty a moment ago: another process uses it", d.path)
		}
	}
	return nil
}

// foreign is what a vacant directory does not have.
func foreign(e fs.DirEntry) bool { return e.Name() != lockFile && e.Name() != "lost+found" }

// format writes meta.properties where it, or the directory id in it, is missing. The metadata log comes first: from
// the first meta.properties on, a start without that log is refused.
func (s *Store) format() error {
	if s.clusterID == "" && s.o.NewClusterID != nil {
		id, err := s.o.NewClusterID()
		if err != nil {
			return err
		}
		s.clusterID = id
	}
	if s.clusterID == "" {
		s.clusterID = formatUUID(protocol.NewUUID())
	}
	if s.o.Metadata != nil && s.metadataDir().usable() == nil {
		d := s.metadataDir()
		d.id = cmp.Or(d.found.DirectoryID, s.o.MetadataDirID, protocol.NewUUID())
		if err := s.o.Metadata.Format(s.o.MetadataDir, d.id); err != nil {
			return err
		}
	}
	for _, d := range s.dirs {
		if d.usable() != nil {
			continue
		}
		m := d.found.metaProperties
		if m.DirectoryID == (UUID{}) {
			if d.id == (UUID{}) {
				d.id = protocol.NewUUID()
			}
			m = metaProperties{ClusterID: s.clusterID, NodeID: s.o.NodeID, DirectoryID: d.id}
			if err := m.write(s.o.FS, d.path, s.o.Clock.Now()); err != nil {
				d.fail(fmt.Errorf("writing %s: %w", metaPropertiesFile, err))
				continue
			}
			s.syncAncestors(d.path)
		}
		d.id = m.DirectoryID
	}
	return nil
}

// syncAncestors makes the names on the way to a new log directory durable. Those that we may not open are
// not ours to have made.
func (s *Store) syncAncestors(path string) {
	for parent := filepath.Dir(path); parent != path; path, parent = parent, filepath.Dir(parent) {
		if err := s.o.FS.SyncDir(parent); err != nil {
			s.o.Logger.Debug("not synced", "dir", parent, "err", err)
		}
	}
}
