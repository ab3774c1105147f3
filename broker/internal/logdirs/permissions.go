package broker

import (
	"path/filepath"
	"runtime"

	"minikafka/internal/topics"
)

// restrictMetadataFiles removes group and other permissions from metadata that Apache Kafka or an
// earlier version wrote. It holds SCRAM keys and dynamic passwords. New files are created private.
func (b *Broker) restrictMetadataFiles() {
	if runtime.GOOS == "windows" { // Windows has no permission bits.
		return
	}
	const groupAndOthers = 0o077
	dir := filepath.Join(b.store.MetadataDir(), topics.ClusterMetadataDir)
	paths := []string{dir, filepath.Join(b.store.MetadataDir(), "bootstrap.checkpoint")}
	entries, _ := b.opts.FS.ReadDir(dir) // The quorum reports an unreadable directory.
	for _, e := range entries {
		paths = append(paths, filepath.Join(dir, e.Name()))
	}
	for _, path := range paths {
		info, err := b.opts.FS.Stat(path)
		if err != nil || info.Mode()&groupAndOthers == 0 {
			continue
		}
		if err := b.opts.FS.Chmod(path, info.Mode().Perm()&^groupAndOthers); err != nil {
			b.opts.Logger.Warn("failed to make cluster metadata private; other users may be able to read credentials (run chmod -R go= on it)", "path", path, "error", err)
			return
		}
	}
}
