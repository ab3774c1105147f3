package logstore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/producers"
)

// LogOptions configures a standalone log, such as the metadata log.
type LogOptions struct {
	FS             vfs.FS
	Clock          clock.Clock
	Logger         *slog.Logger
	Dir            string // Path of the partition directory.
	TopicPartition TopicPartition
	TopicID        UUID
	Config         Config
}

// OpenLog opens or creates a standalone log. No background tasks run for it: the caller must call
// Flush, and old segments are deleted by IncrementLogStartOffset. Each call verifies all segments,
// and rebuilds the indexes and leader epochs from them, so a flush need not sync these.
//
// A caller that puts files into o.Dir beforehand must create it with MakeDirDurably.
func OpenLog(ctx context.Context, o LogOptions) (*Log, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	if err := layout.MakeDirDurably(o.FS, o.Dir, dirMode); err != nil {
		return nil, err
	}
	disk := &logDir{path: filepath.Dir(o.Dir), logger: o.Logger, clock: o.Clock}
	l := newLog(o.TopicPartition, o.Dir, disk, newFileCache(o.FS, 0), newStandaloneEnv(), o.Config)
	l.topicID = o.TopicID
	err := newLogLoader(l, checkpointState{}, Redundancy{}).open()
	if err == nil {
		err = l.saveStandaloneTopicID()
	}
	if err != nil {
		l.closeFiles()
		return nil, fmt.Errorf("opening %s: %w", o.Dir, err)
	}
	return l, nil
}

// saveStandaloneTopicID writes and syncs partition.metadata, unless the file is intact and the log
// has records. An earlier call has then synced it. The first flush syncs its directory entry.
func (l *Log) saveStandaloneTopicID() error {
	l.dirDurable = true
	dir := l.path().get()
	if id, err := layout.ReadPartitionMetadata(l.fs, dir); err == nil && id == l.topicID && l.SizeBytes() > 0 {
		return nil
	}
	if err := writeNewPartitionMetadata(l.fs, dir, l.topicID); err != nil {
		return err
	}
	return layout.SyncFile(l.fs, filepath.Join(dir, layout.PartitionMetadataFile))
}

func newLog(tp TopicPartition, dir string, disk *logDir, files *fileCache, env *logEnv, config Config) *Log {
	l := &Log{
		tp: tp, fs: files.fs, files: files, clock: disk.clock, env: env,
		logger: disk.logger.With("topic", tp.Topic, "partition", tp.Partition),
	}
	location := &logLocation{logDir: disk}
	location.set(dir)
	l.location.Store(location)
	l.SetConfig(config)
	l.SetRedundancy(Redundancy{})
	l.segmentList.Store(&segmentList{})
	l.cleanedTo.Store(-1)
	l.lastSnapshot = -1
	l.producers = producers.NewState(l.config.Load().ProducerIDExpiration)
	l.producers.SetTimeConversion(l.toClockTime)
	return l
}

// toClockTime converts a record timestamp to the log's clock, which tests may have advanced.
func (l *Log) toClockTime(ms int64) int64 { return clock.FromSystemTime(l.clock, ms) }

var errClosed = errors.New("the log is closed")

// Close flushes the log, writes its indexes and a producer snapshot, and closes its files.
func (l *Log) Close() error {
	if l.checkOnline() != nil {
		l.closeFiles()
		return nil // The log is offline or already closed.
	}
	err := l.Flush()
	defer l.lockWrites()()
	if err == nil {
		err = l.writeShutdownState(true)
	}
	if err == nil && l.env.standalone {
		// Flushes extend the file in place, and Apache Kafka does not start with a torn one.
		err = layout.SyncFile(l.fs, filepath.Join(l.path().get(), layout.EpochsFile))
	}
	l.markClosed()
	l.closeFiles()
	return err
}

// closeWithoutSync is like Close, but the caller must sync unsyncedPaths afterwards. It returns
// false if the log is offline or already closed.
func (l *Log) closeWithoutSync() (bool, error) {
	defer l.lockWrites()()
	if l.checkOnline() != nil {
		l.closeFiles()
		return false, nil
	}
	err := l.writeShutdownState(false)
	l.markClosed()
	l.closeFiles()
	return err == nil, err
}

// unsyncedPaths returns the paths that closeWithoutSync may have left unsynced, except for the log
// directory. Some of the files may not exist.
func (l *Log) unsyncedPaths() []string {
	dir := l.path().get()
	paths := []string{
		dir, filepath.Join(dir, layout.PartitionMetadataFile), filepath.Join(dir, layout.EpochsFile),
		l.snapshots().path(l.leo.Load()), l.manifestPath(),
	}
	for _, s := range l.unflushedSegments() {
		paths = append(paths, s.filePath(layout.LogSuffix))
		paths = append(paths, s.derivedFiles()...)
	}
	return paths
}

// writeShutdownState writes the indexes, leader epochs and producer snapshot that a clean startup
// relies on. The caller must hold flushMu and appendMu.
func (l *Log) writeShutdownState(sync bool) error {
	s := l.segments().active()
	if s.needsFinalize() {
		if err := s.finalize(false); err != nil {
			return l.handleIOError("finishing a segment of", err)
		}
		if sync {
			if err := s.sync(!l.env.standalone /* indexes */); err != nil {
				return l.handleIOError("flushing", err)
			}
		}
	}
	isCompacted := l.cleanedTo.Load() >= 0
	if err := l.epochs.PersistWith(l.leo.Load(), sync || isCompacted); err != nil {
		return l.handleIOError("writing the leader epochs of", err)
	}
	if err := l.snapshotProducersAtEnd(); err != nil {
		return err
	}
	return l.saveManifest()
}

// closeFiles closes each segment file once its last reader releases it.
func (l *Log) closeFiles() {
	l.producers.Release()
	for _, s := range l.segments() {
		s.log.close()
	}
}

// closeAndRename closes a deleted or stray log and renames its directory. Active readers keep their
// open files.
func (l *Log) closeAndRename(dir string) error {
	defer l.lockWrites()()
	var err error
	if j := l.logDir().journal; j.hasEntriesOf(l) {
		defer j.startCancellation(l)
		err = l.syncForRename(dir)
	}
	l.markClosed()
	l.closeFiles()
	if err != nil {
		return err
	}
	dir, err = l.renameWhenIdle(l.location.Load(), dir)
	if err != nil {
		return l.handleIOError("renaming", classifyRenameError(l.fs, l.path().get(), err))
	}
	l.path().set(dir)
	return nil
}
