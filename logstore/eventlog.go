package logstore

import (
	"io/fs"
	"log/slog"
	"slices"

	"minikafka/internal/lib/loggers"
)

// cleanerLogger returns the logger for the compaction of l.
func (l *Log) cleanerLogger() *slog.Logger { return l.logger.With(loggers.Key, loggers.LogCleaner) }

// logUncleanShutdown warns if d was in use and has no clean shutdown marker. It must be called
// before d.scan is consumed.
func (s *Store) logUncleanShutdown(d *logDir) {
	if d.hadCleanShutdown {
		return
	}
	isPartitionDir := func(e fs.DirEntry) bool {
		_, _, err := parseDirName(e.Name())
		return err == nil && e.IsDir() && e.Name() != metadataLogDir
	}
	if d.writesIntact {
		s.opts.Logger.Warn("unclean shutdown detected: the process was killed or crashed; recovering logs",
			"dir", d.path)
	} else if slices.ContainsFunc(d.scan.entries, isPartitionDir) {
		s.opts.Logger.Warn("unclean shutdown detected: unflushed writes may be lost; recovering logs", "dir", d.path)
	}
}
