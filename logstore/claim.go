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

// bootstrapFile is created by the storage tool of Kafka versions before 4.4 when it formats a
// directory.
const bootstrapFile = "bootstrap.checkpoint"

const lockFile = ".lock"

// verifyAndFormatDirs verifies that the directories belong to this node, locks them, and formats
// new ones (compare Kafka's MetaPropertiesEnsemble). All checks precede all writes, so a
// misconfigured startup changes nothing. Empty directories are locked last because they may be
// mount points of unmounted disks.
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

// partialFormatError explains how to undo a format that failed in some directories. Otherwise a
// retry would reject the others as already formatted. It advises emptying only directories that
// were empty before.
func (s *Store) halfFormatted() (err error) {
	var empty []string
	for _, d := range s.dirs {
		if !slices.ContainsFunc(d.found.entries, foreign) {
			empty = append(empty, d.path)
			continue
		}
		if !d.found.formatted && d.usable() == nil {
			err = errors.Join(err, fmt.Errorf("before retrying, remove %s", filepath.Join(d.path, metaPropertiesFile)))
		}
		hadLog := slices.ContainsFunc(d.found.entries, func(e fs.DirEntry) bool { return e.Name() == metadataLogDir })
		// The metadata log's voter has a random directory ID that a retry would not reuse.
		if s.o.Metadata != nil && d == s.metadataDir() && !hadLog {
			err = errors.Join(err, fmt.Errorf("before retrying, remove %s, which this attempt created", filepath.Join(d.path, metadataLogDir)))
		}
	}
	if len(empty) > 0 {
		err = errors.Join(fmt.Errorf("before retrying, empty %s (empty before this attempt)", strings.Join(empty, ", ")), err)
	}
	return err
}

// checkRequiredDirs returns the errors of all offline directories if Options.RequireAllDirs is set.
func (s *Store) unusable() (err error) {
	if !s.o.AllDirs {
		return nil
	}
	for _, d := range s.dirs {
		err = errors.Join(err, d.usable())
	}
	return err
}

// dirScan describes a directory's contents before startup modified anything.
type found struct {
	vacant  bool // The directory is empty or does not exist.
	entries []fs.DirEntry
	metaProperties
	formatted bool   // The directory contains meta.properties.
	partition string // Name of any partition directory, or "" if there is none.
	// hasMetadataLog is set if the metadata log or its bootstrap snapshot exists.
	// hasMetadataSegments is set if that log has a segment.
	metadata, started bool
	bootstrap         bool // The directory contains bootstrapFile.
}

// scanDir locks a non-empty directory and records its contents in d.scan.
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

// lockDir acquires the directory's lock file. It must precede any other change to the directory.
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

// verifyMetaProperties checks cluster, node and directory IDs for consistency across the
// directories and with the configuration.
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
		// If other directories are formatted, the metadata log was moved here.
		if log == "" && d.found.started && len(ids) == 0 {
			log = metadataLogDir
		}
		if log != "" {
			return fmt.Errorf("no readable %s in %s, which holds the log %s", metaPropertiesFile, d.path, log)
		}
	}
	return nil
}

// findMetadataLog selects the metadata log's directory. Without metadata.log.dir it can be any of
// log.dirs, regardless of order. A new metadata log is allowed only if no directory has data from
// an existing cluster.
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
		return fmt.Errorf("found two metadata logs, %s and %s; nothing was changed. "+
			"Inspect them with `minikafka dump-log --cluster-metadata-decoder` and move away the one that lacks this broker's topics",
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
			"and list it in metadata.log.dir or log.dirs. To create a new cluster instead, empty the directories",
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

// checkMissingDirs rejects a new log directory while a directory registered in the metadata log is
// missing, because the new one may be the mount point of an unmounted disk. Unreadable directories
// do not count as missing.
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
	return fmt.Errorf("log directory %s is new, but a registered directory is missing (directory.id=%s in its %s); nothing was changed. "+
		"Mount it or correct log.dirs. To continue without its records, copy %s to %s and remove the directory.id line from the copy",
		fresh.path, formatUUID(missing[0]), metaPropertiesFile, filepath.Join(s.o.MetadataDir, metaPropertiesFile), fresh.path)
}

// CheckStaleDirs returns an error if a directory that contains logs is not in known, the
// directories of the broker's previous registration, while one of those is missing. Such logs may
// be stale: while their disk was unmounted, newer records may have been written to a directory at
// its mount point. An operator overrides the check by removing directory.id from meta.properties.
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
	return fmt.Errorf("log directory %s has logs but was not used in this broker's previous run, and a directory from that run is missing "+
		"(directory.id=%s in its %s) and may have newer records. Mount it or correct log.dirs. To continue without it, empty %s if other brokers "+
		"have its records, or remove the directory.id line from %s", back.path, formatUUID(missing[0]), metaPropertiesFile, back.path,
		filepath.Join(back.path, metaPropertiesFile))
}

// createAndLockDir creates and locks a directory that was empty or missing during the scan.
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
			return fmt.Errorf("log directory %s was modified during startup: another process is using it", d.path)
		}
	}
	return nil
}

// isDataEntry reports whether e makes a log directory count as non-empty.
func foreign(e fs.DirEntry) bool { return e.Name() != lockFile && e.Name() != "lost+found" }

// format writes meta.properties in each directory that lacks the file or a directory ID. The
// metadata log is created first, because startup fails if meta.properties exists without it.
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

// syncAncestors fsyncs the parent directories of a new log directory. Errors are only logged,
// because the broker cannot have created a parent that it may not open.
func (s *Store) syncAncestors(path string) {
	for parent := filepath.Dir(path); parent != path; path, parent = parent, filepath.Dir(parent) {
		if err := s.o.FS.SyncDir(parent); err != nil {
			s.o.Logger.Debug("failed to sync parent directory", "dir", parent, "err", err)
		}
	}
}
