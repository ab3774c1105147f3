package logstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
	"minikafka/protocol"
)

// bootstrapFile is created by the storage tool of Kafka versions before 4.4 when it formats a
// directory.
const bootstrapFile = "bootstrap.checkpoint"

const lockFile = ".lock"

// Other users cannot read records. A log directory that already exists, such as a mount point, keeps its mode, so
// the directories and record files directly in it have these modes too.
const (
	dirMode        = 0o750
	recordFileMode = 0o640
)

// dirIdentity establishes which cluster and node the directories belong to, and where the metadata log is.
// Only Open uses it, so it needs no lock.
type dirIdentity struct {
	opts      *Options // findMetadataLog sets MetadataDir.
	dirs      dirList
	clusterID string
}

// verifyAndFormatDirs verifies that the directories belong to this node, locks them, and formats
// new ones (compare Kafka's MetaPropertiesEnsemble). All checks precede all writes, so a
// misconfigured startup changes nothing. Empty directories are locked last because they may be
// mount points of unmounted disks.
func (s *dirIdentity) verifyAndFormatDirs(ctx context.Context) error {
	for _, d := range s.dirs {
		if err := s.scanDir(d); err != nil {
			return err
		}
	}
	if err := s.verifyMetaProperties(); err != nil {
		return err
	}
	if err := s.findMetadataLog(); err != nil {
		return err
	}
	if s.opts.Metadata != nil {
		if err := s.opts.Metadata.Verify(ctx, s.opts.MetadataDir, s.clusterID); err != nil {
			return err
		}
	}
	for _, d := range s.dirs {
		if d.scan.empty {
			if err := d.createAndLock(); err != nil {
				return err
			}
		}
	}
	if err := s.checkRequiredDirs(); err != nil {
		return err
	}
	if err := s.format(); err != nil {
		return err
	}
	// A failed write in format only takes its directory offline.
	if err := s.checkRequiredDirs(); err != nil {
		return errors.Join(err, s.partialFormatError())
	}
	return nil
}

// partialFormatError explains how to undo a format that failed in some directories. Otherwise a
// retry would reject the others as already formatted. It advises emptying only directories that
// were empty before.
func (s *dirIdentity) partialFormatError() (err error) {
	var empty []string
	for _, d := range s.dirs {
		if !slices.ContainsFunc(d.scan.entries, isDataEntry) {
			empty = append(empty, d.path)
			continue
		}
		if !d.scan.formatted && d.checkOnline() == nil {
			path := filepath.Join(d.path, layout.MetaPropertiesFile)
			err = errors.Join(err, fmt.Errorf("before retrying, remove %s", path))
		}
		hadLog := slices.ContainsFunc(d.scan.entries, func(e fs.DirEntry) bool {
			return e.Name() == layout.MetadataLogDir
		})
		// The new metadata log must be removed too, because its voter set has a random directory ID
		// that a retry would not reuse.
		if s.opts.Metadata != nil && d == s.metadataDir() && !hadLog {
			err = errors.Join(err, fmt.Errorf("before retrying, remove %s, which this attempt created",
				filepath.Join(d.path, layout.MetadataLogDir)))
		}
	}
	if len(empty) > 0 {
		err = errors.Join(
			fmt.Errorf("before retrying, empty %s (empty before this attempt)", strings.Join(empty, ", ")), err,
		)
	}
	return err
}

// checkRequiredDirs returns the errors of all offline directories if Options.RequireAllDirs is set.
func (s *dirIdentity) checkRequiredDirs() (err error) {
	if !s.opts.RequireAllDirs {
		return nil
	}
	for _, d := range s.dirs {
		err = errors.Join(err, d.checkOnline())
	}
	return err
}

// dirScan describes a directory's contents before startup modified anything.
type dirScan struct {
	empty   bool // empty is set if the directory is empty or does not exist.
	entries []fs.DirEntry
	layout.MetaProperties
	formatted bool   // formatted is set if the directory contains meta.properties.
	partition string // Name of any partition directory, or "" if there is none.
	// hasMetadataLog is set if the metadata log or its bootstrap snapshot exists.
	// hasMetadataSegments is set if that log has a segment.
	hasMetadataLog, hasMetadataSegments bool
	// hasBootstrapFile is set if the directory contains bootstrap.checkpoint.
	hasBootstrapFile bool
	// identityRestored is set if MetaProperties comes from the copy, because the original is damaged.
	identityRestored bool
}

// scanDir locks a non-empty directory and records its contents in d.scan.
func (s *dirIdentity) scanDir(d *logDir) error {
	if _, err := s.opts.FS.Stat(filepath.Join(d.path, lockFile)); err != nil {
		entries, err := s.opts.FS.ReadDir(d.path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			d.markOffline(err)
			return nil
		}
		d.scan.empty = !slices.ContainsFunc(entries, isDataEntry)
		if d.scan.empty {
			return nil
		}
	}
	// This precedes the lock, which creates a file and fails in a volume of another user. Other errors are
	// handled when the file is read again under the lock.
	if _, err := layout.ReadMetaProperties(s.opts.FS, d.path); errors.Is(err, layout.ErrZooKeeperMode) {
		return err
	}
	if err := d.acquireLock(); err != nil || d.checkOnline() != nil {
		return err
	}
	entries, err := s.opts.FS.ReadDir(d.path)
	if err != nil {
		d.markOffline(err)
		return nil
	}
	d.scan.entries = entries
	for _, e := range entries {
		_, _, notPartition := layout.ParseDirName(e.Name())
		switch {
		case e.Name() == layout.MetadataLogDir:
			err = d.scanMetadataLogDir()
		case e.Name() == bootstrapFile:
			d.scan.hasBootstrapFile = true
		case e.IsDir() && notPartition == nil:
			d.scan.partition = e.Name()
		}
		if err != nil {
			d.markOffline(err)
			return nil
		}
	}
	err = s.readIdentity(d)
	switch {
	case errors.Is(err, layout.ErrMalformedFile):
		return err
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		d.markOffline(err)
	}
	d.scan.formatted = err == nil
	return nil
}

func (d *logDir) scanMetadataLogDir() error {
	entries, err := d.fs.ReadDir(filepath.Join(d.path, layout.MetadataLogDir))
	for _, e := range entries {
		switch filepath.Ext(e.Name()) {
		case layout.LogSuffix:
			d.scan.hasMetadataLog = true
			d.scan.hasMetadataSegments = true
		case ".checkpoint":
			d.scan.hasMetadataLog = true
		}
	}
	return err
}

// acquireLock acquires the directory's lock file. It must precede any other change to the directory.
func (d *logDir) acquireLock() error {
	lock, err := d.fs.Lock(filepath.Join(d.path, lockFile))
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return fmt.Errorf("log directory %s is in use: %w", d.path, err)
	case errors.Is(err, fs.ErrPermission), errors.Is(err, vfs.ErrUnsupportedFS):
		return fmt.Errorf("log directory %s cannot be used: %w", d.path, err)
	case err != nil:
		d.markOffline(err)
		return nil
	}
	d.lock = lock
	return nil
}

// verifyMetaProperties checks cluster, node and directory IDs for consistency across the
// directories and with the configuration.
func (s *dirIdentity) verifyMetaProperties() error {
	s.clusterID = s.opts.ClusterID
	ids := map[UUID]string{}
	for _, d := range s.dirs {
		if !d.scan.formatted {
			continue
		}
		m := d.scan.MetaProperties
		if s.clusterID == "" {
			s.clusterID = m.ClusterID
		}
		if m.ClusterID != s.clusterID {
			return fmt.Errorf("log directory %s belongs to cluster %s, not %s", d.path, m.ClusterID, s.clusterID)
		}
		if m.NodeID != s.opts.NodeID {
			return fmt.Errorf("log directory %s belongs to node %d, but node.id is %d: "+
				"to add this host to a cluster as node %[3]d, move the directory's content aside. "+
				"To continue as node %[2]d with this data, set node.id (KAFKA_NODE_ID) to %[2]d, unless another node has that ID",
				d.path, m.NodeID, s.opts.NodeID)
		}
		if other, duplicate := ids[m.DirectoryID]; duplicate && m.DirectoryID != (UUID{}) {
			return fmt.Errorf("log directories %s and %s have the same directory.id: one is a copy", other, d.path)
		}
		ids[m.DirectoryID] = d.path
	}
	for _, d := range s.dirs {
		if d.scan.formatted || d.checkOnline() != nil {
			continue
		}
		log := d.scan.partition
		// A metadata log without meta.properties is an error only if no directory is formatted.
		// Otherwise the operator has moved the log here.
		if log == "" && d.scan.hasMetadataSegments && len(ids) == 0 {
			log = layout.MetadataLogDir
		}
		if log != "" {
			return fmt.Errorf("no readable %s in %s, which holds the log %s", layout.MetaPropertiesFile, d.path, log)
		}
	}
	return nil
}

// findMetadataLog selects the metadata log's directory. Without metadata.log.dir it can be any of
// log.dirs, regardless of order. A new metadata log is allowed only if no directory has data from
// an existing cluster.
func (s *dirIdentity) findMetadataLog() error {
	var metadataDirs []string
	for _, d := range s.dirs {
		if d.scan.hasMetadataLog {
			metadataDirs = append(metadataDirs, d.path)
		}
	}
	configured := s.opts.MetadataDir
	switch {
	case len(metadataDirs) > 1:
		return fmt.Errorf("found two metadata logs, %s and %s; nothing was changed. "+
			"Inspect them with `minikafka dump-log --cluster-metadata-decoder` and move away the one that lacks this broker's topics",
			filepath.Join(metadataDirs[0], layout.MetadataLogDir),
			filepath.Join(metadataDirs[1], layout.MetadataLogDir))
	case len(metadataDirs) == 1 && configured != "" && configured != metadataDirs[0]:
		return fmt.Errorf("metadata.log.dir is %s, but the metadata log is %s; nothing was changed. "+
			"Set metadata.log.dir to %s, or move the log to %s", configured,
			filepath.Join(metadataDirs[0], layout.MetadataLogDir), metadataDirs[0], configured)
	case len(metadataDirs) == 1:
		s.opts.MetadataDir = metadataDirs[0]
		return nil
	case configured == "":
		s.opts.MetadataDir = s.opts.Dirs[0]
	}
	return s.checkNoExistingCluster()
}

// checkNoExistingCluster is called if no directory has a metadata log. It returns an error if one
// may have existed, because a new log would not know the cluster's topics.
func (s *dirIdentity) checkNoExistingCluster() error {
	if s.opts.Metadata == nil {
		return nil
	}
	for _, d := range s.dirs {
		var evidence string
		switch {
		case d.checkOnline() != nil:
			evidence = fmt.Sprintf("%s cannot be read (%s)", d.path, *d.failed.Load())
		case d.scan.partition != "":
			evidence = fmt.Sprintf("%s holds the log %s", d.path, d.scan.partition)
		// Before 4.4, Kafka's storage tool wrote a bootstrap file instead of a metadata log.
		case d.scan.formatted && !s.metadataDir().scan.hasBootstrapFile:
			evidence = fmt.Sprintf("%s belongs to cluster %s", d.path, d.scan.ClusterID)
		default:
			continue
		}
		if s.mayReplaceMetadata() {
			return nil
		}
		return fmt.Errorf("the metadata log (%s) is in none of %s, but %s; nothing was changed. "+
			"If another controller has the metadata, as after `storage recover-quorum`, keep these directories, "+
			"start that controller first and then start this node again. "+
			"Otherwise mount or restore the directory that held the log, and list it in metadata.log.dir or log.dirs. "+
			"If the only controller has lost the log, put its settings, including log.dirs=%s, into a properties file "+
			"and run `minikafka storage format --config FILE --ignore-formatted --allow-data-loss --cluster-id %s`, "+
			"which starts over without topics, and keeps their records as stray logs",
			layout.MetadataLogDir, strings.Join(s.dirs.paths(), ", "), evidence,
			strings.Join(s.opts.Dirs, ","), s.clusterID)
	}
	return nil
}

// mayReplaceMetadata reports whether a missing metadata log may be replaced by an empty one. An
// unreadable directory might still hold it.
func (s *dirIdentity) mayReplaceMetadata() bool {
	offline := slices.ContainsFunc(s.dirs, func(d *logDir) bool { return d.checkOnline() != nil })
	return !offline && s.opts.MayReplaceMetadata != nil && s.opts.MayReplaceMetadata(s.clusterID)
}

func (s *dirIdentity) metadataDir() *logDir { return s.dirs.byPath(s.opts.MetadataDir) }

// createAndLock creates and locks a directory that was empty or missing during the scan.
func (d *logDir) createAndLock() error {
	err := d.fs.MkdirAll(filepath.Dir(d.path), 0o755) // Other users may need the parents.
	if err == nil {
		err = d.fs.MkdirAll(d.path, dirMode)
	}
	if err != nil {
		d.markOffline(err)
		return nil
	}
	if err := d.acquireLock(); err != nil || d.checkOnline() != nil {
		return err
	}
	entries, err := d.fs.ReadDir(d.path)
	if err != nil {
		d.markOffline(err)
	}
	for _, e := range entries {
		if isDataEntry(e) {
			return fmt.Errorf("log directory %s was modified during startup: another process is using it", d.path)
		}
	}
	return nil
}

// isDataEntry reports whether e makes a log directory count as non-empty.
func isDataEntry(e fs.DirEntry) bool {
	return !slices.Contains([]string{lockFile, "lost+found", ".gitignore"}, e.Name())
}

// format writes meta.properties in each directory that lacks the file or a directory ID. The
// metadata log is created first, because startup fails if meta.properties exists without it.
func (s *dirIdentity) format() error {
	if s.clusterID == "" && s.opts.NewClusterID != nil {
		id, err := s.opts.NewClusterID()
		if err != nil {
			return err
		}
		s.clusterID = id
	}
	if s.clusterID == "" {
		s.clusterID = layout.FormatUUID(protocol.NewUUID())
	}
	s.syncNewDirs()
	if s.opts.Metadata != nil && s.metadataDir().checkOnline() == nil {
		d := s.metadataDir()
		d.id = cmp.Or(d.scan.DirectoryID, s.opts.MetadataDirID, protocol.NewUUID())
		if err := s.opts.Metadata.Format(s.opts.MetadataDir, d.id); err != nil {
			return err
		}
	}
	for _, d := range s.dirs {
		if d.checkOnline() != nil {
			continue
		}
		m := d.scan.MetaProperties
		if m.DirectoryID == (UUID{}) {
			if d.id == (UUID{}) {
				d.id = protocol.NewUUID()
			}
			m = layout.MetaProperties{ClusterID: s.clusterID, NodeID: s.opts.NodeID, DirectoryID: d.id}
			if err := s.writeMetaProperties(d, m); err != nil {
				d.markOffline(fmt.Errorf("writing %s: %w", layout.MetaPropertiesFile, err))
				continue
			}
		} else if d.scan.identityRestored {
			// After a failure, the next start uses the copy again.
			err := s.writeMetaProperties(d, m)
			d.logger.Warn("restoring a damaged meta.properties from its copy", "dir", d.path, "error", err)
		}
		d.id = m.DirectoryID
	}
	return nil
}

// writeMetaProperties replaces meta.properties in d. The file is durable when Open returns.
func (s *dirIdentity) writeMetaProperties(d *logDir, m layout.MetaProperties) error {
	// Store.recoverShutdownState syncs each of log.dirs, but too late for checkRequiredDirs.
	isSyncedLater := slices.Contains(s.opts.Dirs, d.path) && !s.opts.RequireAllDirs
	if err := m.Write(s.opts.FS, d.path, s.opts.Clock.Now()); err != nil || isSyncedLater {
		return err
	}
	return s.opts.FS.SyncDir(d.path)
}

// syncNewDirs makes the directories that format will write durable. It must precede the first meta.properties.
// Otherwise a power failure could keep that file, and lose another directory with the metadata log.
func (s *dirIdentity) syncNewDirs() {
	for _, d := range s.dirs {
		if d.checkOnline() == nil && d.scan.DirectoryID == (UUID{}) {
			d.syncAncestors()
		}
	}
}

// syncAncestors fsyncs the parent directories of a new log directory. Errors are only logged,
// because the broker cannot have created a parent that it may not open.
func (d *logDir) syncAncestors() {
	var ancestors []string
	for path := d.path; filepath.Dir(path) != path; path = filepath.Dir(path) {
		ancestors = append(ancestors, filepath.Dir(path))
	}
	var err error
	if d.lock.IsSyncFSSelective() {
		err = d.lock.SyncFS(slices.Values(ancestors))
	} else {
		err = eachConcurrently(ancestors, closeConcurrency, d.fs.SyncDir)
	}
	if err != nil {
		d.logger.Debug("failed to sync parent directory", "dir", d.path, "error", err)
	}
}
