package logstore

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"minikafka/internal/lib/vfs"
)

// metaPropertiesCopyFile is a checksummed copy of meta.properties, from which a node restores its
// identity. It is written once the node has joined its cluster with that identity. Operators edit
// meta.properties on purpose, so the copy wins only if the original is evidently damaged.
const metaPropertiesCopyFile = metaPropertiesFile + ".copy"

func (m metaProperties) encodeCopy() []byte {
	text := m.format()
	return fmt.Appendf(nil, "%s#%08x\n", text, crc32.Checksum([]byte(text), castagnoli))
}

// readIdentityCopy returns the copy of meta.properties in d, and false if there is no intact one.
func (d *logDir) readIdentityCopy() (metaProperties, bool) {
	data, err := d.fs.ReadFile(filepath.Join(d.path, metaPropertiesCopyFile))
	if err != nil {
		return metaProperties{}, false
	}
	m, err := parseMetaProperties(string(data))
	return m, err == nil && string(m.encodeCopy()) == string(data)
}

// SaveIdentity writes the copies of meta.properties in the background. SetBrokerEpoch does so too, but
// a dedicated controller never calls it.
func (s *Store) SaveIdentity() {
	s.brokerEpochDirty.Store(true)
	s.scheduler.wake()
}

// saveIdentityCopies writes the copies that are missing or outdated. A failure, such as a full disk,
// only leaves a directory without a copy.
func (s *Store) saveIdentityCopies() {
	for _, d := range s.dirs {
		s.scheduler.runInDir(d, "identity", func() { s.saveIdentityCopy(d) })
	}
}

func (s *Store) saveIdentityCopy(d *logDir) {
	if !d.acceptsPeriodicWrites() {
		return
	}
	m := metaProperties{ClusterID: s.clusterID, NodeID: s.opts.NodeID, DirectoryID: d.id}
	if saved, ok := d.readIdentityCopy(); ok && saved == m {
		return
	}
	if err := WriteAtomic(s.retry.FS, filepath.Join(d.path, metaPropertiesCopyFile), m.encodeCopy()); err != nil {
		d.logger.Warn("failed to write a copy of meta.properties", "dir", d.path, "error", err)
	}
}

// readIdentity sets the identity in d.scan from meta.properties or, if that is damaged, from its
// copy. It returns the errors of readMetaProperties.
func (s *dirIdentity) readIdentity(d *logDir) (err error) {
	d.scan.metaProperties, err = readMetaProperties(s.opts.FS, d.path)
	saved, ok := d.readIdentityCopy()
	isOtherCluster := s.opts.ClusterID != "" && saved.ClusterID != s.opts.ClusterID
	if !ok || saved.NodeID != s.opts.NodeID || isOtherCluster {
		return err
	}
	hasLogs := d.scan.partition != "" || d.scan.hasMetadataSegments
	isInvalid := errors.Is(err, errMalformedFile) || vfs.IsUnreadable(err)
	isLost := errors.Is(err, fs.ErrNotExist) && hasLogs
	hasFlippedByte := err == nil && differsInOneByte(d.scan.format(), saved.format())
	if isInvalid || isLost || hasFlippedByte {
		d.scan.metaProperties = saved
		d.scan.identityRestored = true
		return nil
	}
	return err
}

func differsInOneByte(a, b string) bool {
	differences := 0
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			differences++
		}
	}
	return len(a) == len(b) && differences == 1
}
