package broker

import (
	"context"
	"fmt"
	"time"

	"minikafka/broker/internal/network"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/logstore"
	"minikafka/metadata"
)

func (b *Broker) openStore(ctx context.Context) (err error) {
	v := b.o.Config
	defer close(b.storeOpened)
	files, _ := network.FileDescriptorLimits()
	clusterID, forms := b.o.ClusterID, logstore.MetadataLog(&b.metadataLog)
	if !config.IsController(v) {
		forms = nil // the controllers have the metadata log; here is a copy
		if clusterID == "" {
			if clusterID, err = b.findCluster(ctx, config.QuorumServers(v)); err != nil {
				return err
			}
		}
	}
	b.store, err = logstore.Open(ctx, logstore.Options{
		FS: b.o.FS, Clock: b.o.Clock, Logger: b.o.Logger,
		Dirs: config.Get(v, config.LogDirs), MetadataDir: config.Get(v, config.MetadataLogDir),
		NodeID: b.nodeID, ClusterID: clusterID, NewClusterID: func() (string, error) { return b.newClusterID(ctx) },
		// Nothing is deleted before the topic's own configuration is known.
		DefaultConfig:          logstore.Config{RetentionBytes: -1, RetentionMs: -1, IndexIntervalBytes: -1},
		RecoveryThreads:        int(config.Get(v, config.NumRecoveryThreadsPerDataDir)),
		RetentionCheckInterval: config.Get(v, config.LogRetentionCheckIntervalMs),
		InitialTaskDelay:       max(config.Get(v, config.LogInitialTaskDelayMs), time.Nanosecond),
		HighWatermarkInterval:  checkpointInterval(v, config.ReplicaHighWatermarkCheckpointIntervalMs),
		RecoveryPointInterval:  checkpointInterval(v, config.LogFlushOffsetCheckpointIntervalMs),
		LogStartInterval:       checkpointInterval(v, config.LogFlushStartOffsetCheckpointIntervalMs),
		Cleaner:                cleanerConfig(v),
		OnDirFailure:           b.dirFailed,
		OpenFiles:              files,
		AllDirs:                b.o.formats,
		Lazy:                   true,
		Metadata:               forms,
		MetadataDirID:          logstore.UUID(controller.DirectoryOf(b.o.initial, b.nodeID)),
	})
	return err
}

// metadataLog is the broker as the store's logstore.MetadataLog.
type metadataLog struct {
	options   func(dir string) controller.Options
	inspected *controller.Inspection // Contents of the metadata log before anything was written.
}

func (m *metadataLog) Admit(dir string) (known []logstore.UUID, err error) {
	if m.inspected, err = controller.Inspect(m.options(dir)); err != nil {
		return nil, err
	}
	for _, id := range m.inspected.LogDirectories {
		known = append(known, logstore.UUID(id))
	}
	return known, nil
}

func (m *metadataLog) Format(dir string, id logstore.UUID) error {
	o := m.options(dir)
	o.DirectoryID = metadata.UUID(id)
	return m.inspected.Format(o)
}

// dirFailed: the partitions of other directories go on, and other replicas lead those of this one; without the metadata's
// directory, or any, nothing does. It is called with a log's locks held.
func (b *Broker) dirFailed(dir string, cause error) {
	<-b.storeOpened // a directory may fail while the store is being opened
	if b.store == nil {
		return // the start ends with an error of its own
	}
	b.o.Logger.Error("log directory is offline", "dir", dir, "error", cause)
	var offline []metadata.UUID
	dirs := b.store.Dirs()
	for _, d := range dirs {
		if d.Offline {
			offline = append(offline, metadata.UUID(d.ID))
		}
	}
	if len(offline) == len(dirs) || dir == b.store.MetadataDir() {
		b.fatal(fmt.Errorf("log directory %s: %w", dir, cause))
		return
	}
	if l := b.life.Load(); l != nil { // else the registration says which are online
		l.SetOfflineDirs(offline)
	}
}

// findStaleLogs holds the directories against those of this broker's last life.
func (b *Broker) findStaleLogs() error {
	last := b.cluster.Image().Broker(b.nodeID)
	if last == nil {
		return nil
	}
	known := make([]logstore.UUID, 0, len(last.Directories))
	for _, id := range last.Directories {
		known = append(known, logstore.UUID(id))
	}
	return b.store.Stale(known)
}

// cordon has new logs made in the directories alone that are not in cordoned.log.dirs.
func (b *Broker) cordon() [][16]byte {
	return b.store.Cordon(config.Get(b.values.Load(), config.CordonedLogDirs))
}

// cleanerConfig is what compaction reads of the broker's configuration; all of it but enable is dynamic.
func cleanerConfig(v *config.Values) logstore.CleanerConfig {
	threads := int(config.Get(v, config.LogCleanerThreads))
	return logstore.CleanerConfig{
		Disabled:          !config.Get(v, config.LogCleanerEnable) || threads == 0,
		Threads:           threads,
		DedupeBufferSize:  config.Get(v, config.LogCleanerDedupeBufferSize),
		LoadFactor:        config.Get(v, config.LogCleanerIOBufferLoadFactor),
		MaxBytesPerSecond: config.Get(v, config.LogCleanerIOMaxBytesPerSecond),
		Backoff:           max(config.Get(v, config.LogCleanerBackoffMs), time.Millisecond), // 0 would spin
	}
}

// checkpointInterval: 0, or less, is once after the start.
func checkpointInterval(v *config.Values, k config.Key[time.Duration]) time.Duration {
	if d := config.Get(v, k); d > 0 {
		return d
	}
	return logstore.Never
}
