package server

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// fallbackDataDirs returns the default data directories of the apache/kafka image, a plain Kafka
// installation and the Bitnami image. Each entry lists the data directory, followed by any other
// mount point that may contain it.
func fallbackDataDirs() [][]string {
	return [][]string{{"/tmp/kraft-combined-logs"}, {"/tmp/kafka-logs"}, {"/bitnami/kafka/data", "/bitnami/kafka"}}
}

// findFallbackDataDir supports users who switch from another Kafka image. If defaultDir is empty
// and a fallback directory is formatted or mounted as a volume, it returns that directory and true.
// Otherwise it returns defaultDir. mounts is the content of /proc/self/mountinfo.
func findFallbackDataDir(defaultDir string, fallbacks [][]string, mounts string) (dir string, found bool) {
	if entries, err := os.ReadDir(defaultDir); err != nil && !errors.Is(err, fs.ErrNotExist) ||
		slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" }) {
		return defaultDir, false
	}
	for _, paths := range fallbacks {
		if isFormatted(paths[0]) {
			return paths[0], true
		}
	}
	for line := range strings.Lines(mounts) {
		fields := strings.Fields(line) // The fifth field is the mount point.
		for _, paths := range fallbacks {
			if len(fields) > 4 && slices.Contains(paths, fields[4]) {
				return paths[0], true
			}
		}
	}
	return defaultDir, false
}
