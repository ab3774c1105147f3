package logdirs

import (
	"log/slog"
	"path/filepath"
	"runtime"

	"minikafka/internal/lib/vfs"

	"minikafka/internal/spec/topics"
)

// RestrictMetadataFiles removes group and other permissions from metadata that Apache Kafka
// wrote. It holds SCRAM keys and dynamic passwords. New files are created private.
func RestrictMetadataFiles(fs vfs.FS, metadataDir string, log *slog.Logger) {
	if runtime.GOOS == "windows" { // Windows has no permission bits.
		return
	}
	const groupAndOthers = 0o077
	dir := filepath.Join(metadataDir, topics.ClusterMetadataDir)
	paths := []string{dir, filepath.Join(metadataDir, "bootstrap.checkpoint")}
	entries, _ := fs.ReadDir(dir) // The quorum reports an unreadable directory.
	for _, e := range entries {
		paths = append(paths, filepath.Join(dir, e.Name()))
	}
	for _, path := range paths {
		info, err := fs.Stat(path)
		if err != nil || info.Mode()&groupAndOthers == 0 {
			continue
		}
		if err := fs.Chmod(path, info.Mode().Perm()&^groupAndOthers); err != nil {
			log.Warn("failed to make cluster metadata private; other users may be able to read credentials (run chmod -R go= on it)",
				"path", path, "error", err)
			return
		}
	}
}
