package server

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"minikafka/config"
	"minikafka/internal/lib/vfs"
	"minikafka/logstore"
)

// formatRecords remembers, outside a server's volumes, which of its directories have been formatted. An empty
// directory does not show whether it is new, or the mount point of a volume that is not mounted.
// See docs/design/packaging.md.
type formatRecords struct {
	nodeID int32
	dirs   []string // The absolute paths of the log and metadata directories.
	places []string // The directories that may hold records, in order of preference.

	logDirs     []string // The value of log.dirs.
	metadataDir string   // The element of dirs that has only a broker's metadata log, or "".

	isController     bool
	isOnlyController bool
}

// formatRecord is a file that holds the ID of the cluster for which dir was formatted.
type formatRecord struct{ path, dir, clusterID string }

// formatRecords returns the records of the node with the given configs. They cover no directory in a container,
// whose other files do not outlive the volume.
func (s *serverFlags) formatRecords(v *config.Values) *formatRecords {
	r := &formatRecords{
		nodeID: config.Get(v, config.NodeID), isController: config.IsController(v),
		isOnlyController: isOnlyController(v), logDirs: config.Get(v, config.LogDirs),
	}
	if s.inContainer || runsInImage() {
		return r
	}
	for _, dir := range storageDirs(v) {
		isExperiment := filepath.Clean(dir) == defaultDataDir || s.config == "" && !filepath.IsAbs(dir)
		if absolute, err := filepath.Abs(dir); err == nil && !isExperiment {
			r.dirs = append(r.dirs, absolute)
			if config.IsBroker(v) && !slices.Contains(r.logDirs, dir) {
				r.metadataDir = absolute
			}
		}
	}
	for _, place := range []string{configFileDir(s.config), stateDir(s.environ)} {
		containsPlace := func(dir string) bool {
			relative, err := filepath.Rel(dir, place)
			return err == nil && filepath.IsLocal(relative)
		}
		if place != "" && !slices.ContainsFunc(r.dirs, containsPlace) {
			r.places = append(r.places, place)
		}
	}
	return r
}

// configFileDir returns the absolute directory of a config file, or "" if it is no regular file, such as a pipe.
func configFileDir(file string) string {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() {
		return ""
	}
	if file, err = filepath.Abs(file); err != nil {
		return ""
	}
	if file, err = filepath.EvalSymlinks(file); err != nil {
		return ""
	}
	return filepath.Dir(file)
}

// stateDir returns the program's directory in the XDG state home, or "" if the user has none.
func stateDir(environ []string) string {
	if home := lookupEnv(environ, "XDG_STATE_HOME"); filepath.IsAbs(home) {
		return filepath.Join(home, "minikafka")
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return ""
	}
	return filepath.Join(home, ".local", "state", "minikafka")
}

// fileName returns the name of dir's record. Each directory has its own, because nodes can share a place.
func (r *formatRecords) fileName(dir string) string {
	sum := sha256.Sum256([]byte(dir))
	return fmt.Sprintf("node%d-%x.formatted", r.nodeID, sum[:6])
}

// read returns the records of dir from all places.
func (r *formatRecords) read(dir string) (records []formatRecord) {
	for _, place := range r.places {
		path := filepath.Join(place, r.fileName(dir))
		if _, err := os.Stat(path); err != nil {
			continue
		}
		text, _ := os.ReadFile(path) // An unreadable record still shows that the directory was formatted.
		properties, _ := config.ParseProperties(text)
		records = append(records, formatRecord{path, dir, cmp.Or(properties["cluster.id"], "(unknown)")})
	}
	return records
}

// check returns an error if the node must not format its empty directories. newClusterID is the configured ID of
// a new cluster, or "". If the result lost is not empty, the node may start only by joining its former cluster.
//
// A node of a larger cluster may have a new disk, whose data the other nodes replace.
func (r *formatRecords) check(newClusterID string) (lost []formatRecord, err error) {
	if !r.isController {
		return nil, nil
	}
	empty := slices.DeleteFunc(slices.Clone(r.dirs), mayHaveLogs)
	for _, dir := range empty {
		lost = append(lost, r.read(dir)...)
	}
	if err := r.checkLogDirsMatchMetadata(lost); err != nil {
		return nil, err
	}
	isFormerCluster := func(record formatRecord) bool { return record.clusterID == newClusterID }
	requestsNewCluster := newClusterID != "" && !slices.ContainsFunc(lost, isFormerCluster)
	switch {
	case len(empty) == 0, requestsNewCluster && len(lost) > 0:
		return nil, nil
	case r.isOnlyController && len(lost) > 0:
		return nil, lostVolumeError(lost)
	case r.isOnlyController && !slices.ContainsFunc(r.places, canCreateFile):
		// Without a record, every start on a missing volume would look like the first one.
		return nil, fmt.Errorf("log directory %s is empty, and this node cannot tell a new directory from a volume "+
			"that is not mounted, because it can write neither beside its config file nor to its state directory; "+
			"nothing was changed. Mount the volume. If the directory is new, format it with "+
			"`minikafka storage format`, or set XDG_STATE_HOME to a writable directory outside the volume", empty[0])
	case len(empty) < len(r.dirs):
		return nil, nil // The log store checks a node that still has a directory.
	}
	return lost, nil
}

// checkLogDirsMatchMetadata returns an error if the only controller has run with its metadata
// directory, but all log directories are empty. Their own records, in lost, do not cover a mistyped
// path. The broker would serve empty logs, and could not tell later that those got no writes.
func (r *formatRecords) checkLogDirsMatchMetadata(lost []formatRecord) error {
	hasMetadata := r.metadataDir != "" && mayHaveLogs(r.metadataDir)
	if !r.isOnlyController || !hasMetadata || slices.ContainsFunc(r.logDirs, mayHaveLogs) {
		return nil
	}
	records := r.read(r.metadataDir)
	if len(records) == 0 {
		return nil
	}
	return fmt.Errorf("log directory %s is empty or missing, but %s has the metadata of cluster %s; "+
		"nothing was changed. Mount its volume, or correct the path in log.dirs or --data-dir, and start the node "+
		"again. %s", strings.Join(r.logDirs, ", "), r.metadataDir, records[0].clusterID,
		lostDataAdvice(slices.Concat(lost, records)))
}

// mayHaveLogs reports whether dir is unreadable, or has an identity or a partition. The log store repairs or
// rejects such a directory.
func mayHaveLogs(dir string) bool {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	partition := regexp.MustCompile(`-\d+$`)
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.Name() == metaPropertiesFile || e.IsDir() && partition.MatchString(e.Name())
	})
}

// canCreateFile creates dir, and reports whether it is writable.
func canCreateFile(dir string) bool {
	_ = os.MkdirAll(dir, 0o750) // A failure also makes the next call fail.
	file, err := os.CreateTemp(dir, ".minikafka-")
	return err == nil && errors.Join(file.Close(), os.Remove(file.Name())) == nil
}

// lostVolumeError returns the error of a node whose directories in lost have become empty.
func lostVolumeError(lost []formatRecord) error {
	var dirs []string
	for _, record := range lost {
		dirs = append(dirs, record.dir)
	}
	return fmt.Errorf("log directory %s is empty or missing, but it had data of cluster %s; nothing was changed. "+
		"Mount its volume, and start the node again. %s",
		strings.Join(slices.Compact(dirs), ", "), lost[0].clusterID, lostDataAdvice(lost))
}

// lostDataAdvice returns the sentence that explains how to override a refusal based on records.
func lostDataAdvice(records []formatRecord) string {
	var paths []string
	for _, record := range records {
		paths = append(paths, "'"+strings.ReplaceAll(record.path, "'", `'\''`)+"'")
	}
	return "If the data is lost or was deleted on purpose, continue without it after running: rm " +
		strings.Join(paths, " ")
}

// save records that the formatted directories belong to a cluster.
func (r *formatRecords) save(clusterID string, log *slog.Logger) {
	for _, dir := range r.dirs {
		records := r.read(dir)
		isCurrent := len(records) > 0 && records[0].clusterID == clusterID
		if isCurrent || !r.isController || !isFormatted(dir) {
			continue
		}
		i := slices.IndexFunc(r.places, canCreateFile)
		if i < 0 {
			return // The only controller then formats no directory by itself; see check.
		}
		path := filepath.Join(r.places[i], r.fileName(dir))
		text := fmt.Sprintf("# Mini Kafka has formatted %q. While this file exists, it creates no new cluster there.\n"+
			"cluster.id=%s\n", dir, clusterID)
		if err := logstore.WriteAtomic(vfs.OS(), path, []byte(text)); err != nil {
			log.Error("failed to record that a log directory is formatted; retrying at the next start",
				"dir", dir, "error", err)
		}
	}
}
