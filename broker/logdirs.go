package broker

import (
	"context"
	"fmt"
	"math"
	"time"

	"minikafka/broker/internal/logdirs"
	"minikafka/broker/internal/network"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

func (b *Broker) openStore(ctx context.Context) (err error) {
	v := b.opts.Config
	defer close(b.storeOpened)
	if id := b.opts.FormerClusterID; id != "" && !b.mayReplaceMetadata(ctx, id) {
		return ErrFormerClusterNotFound
	}
	files, _ := network.FileDescriptorLimits()
	clusterID := b.opts.ClusterID
	formatter := logstore.MetadataLog(&b.metadataLog)
	if !config.IsController(v) {
		// A broker-only node just replicates the metadata log and does not format it.
		formatter = nil
		if clusterID == "" {
			clusterID, err = b.clusterID.Fetch(ctx, config.QuorumServers(v))
			if err != nil {
				return err
			}
		}
	}
	b.store, err = logstore.Open(ctx, logstore.Options{
		FS: b.opts.FS, Clock: b.opts.Clock, Logger: b.logger(loggers.LogManager),
		Dirs: config.Get(v, config.LogDirs), MetadataDir: config.Get(v, config.MetadataLogDir),
		NodeID: b.nodeID, ClusterID: clusterID, NewClusterID: func() (string, error) { return b.clusterID.Choose(ctx) },
		// Disable retention until each topic's config is known.
		DefaultConfig:                   logstore.Config{RetentionBytes: -1, RetentionMs: -1, IndexIntervalBytes: -1},
		RecoveryThreads:                 int(config.Get(v, config.NumRecoveryThreadsPerDataDir)),
		ProducerExpirationCheckInterval: config.Get(v, config.ProducerIDExpirationCheckIntervalMs),
		RetentionCheckInterval:          config.Get(v, config.LogRetentionCheckIntervalMs),
		FlushCheckInterval:              flushCheckInterval(v),
		InitialTaskDelay:                max(config.Get(v, config.LogInitialTaskDelayMs), time.Nanosecond),
		HighWatermarkInterval:           checkpointInterval(v, config.ReplicaHighWatermarkCheckpointIntervalMs),
		RecoveryPointInterval:           checkpointInterval(v, config.LogFlushOffsetCheckpointIntervalMs),
		LogStartInterval:                checkpointInterval(v, config.LogFlushStartOffsetCheckpointIntervalMs),
		Cleaner:                         cleanerConfig(v),
		Scrub:                           scrubConfig(v),
		OnDirFailure:                    b.onLogDirFailure,
		OnLoss:                          b.onLoss,
		IsClockTrusted:                  b.clockCheck.IsTrusted,
		OpenFiles:                       files,
		ProducerMemory:                  b.memory.Account(membudget.Producers),
		ProducerRetryWindow:             config.Get(v, config.ProducerRetryWindowMs),
		RequireAllDirs:                  b.opts.formatOnly,
		Lazy:                            true,
		Metadata:                        formatter,
		MayReplaceMetadata:              func(clusterID string) bool { return b.mayReplaceMetadata(ctx, clusterID) },
		MetadataDirID:                   logstore.UUID(controller.VoterDirectoryID(b.opts.initialVoters, b.nodeID)),
	})
	if b.store != nil {
		b.stops.components.PushContext(func(context.Context) error { return b.store.Close(b.finalEpoch) })
	}
	return err
}

// startDirMonitor starts acting on full, stalled and failed directories.
func (b *Broker) startDirMonitor() {
	local, _ := b.cluster.(*controller.Controller)
	b.stops.diskHandling.Push(logdirs.StartMonitor(logdirs.MonitorOptions{
		NodeID: b.nodeID, Config: b.opts.Config, Standalone: b.standalone,
		Store: b.store, Image: b.cluster.Image, Controller: local,
		Lifecycle: b.lifecycle.Load(), Partitions: b.partitions,
		CloseConnections: b.network.Broker.CloseConnections, Fatal: b.handleFatalError,
		Listener: b.interBrokerListener, Dial: b.dialBroker, Clock: b.opts.Clock, Logger: b.opts.Logger,
		SelfRepair: func() bool { return config.Get(b.currentConfig.Load(), config.SelfRepairEnable) },
		IsDurable:  b.IsDurable,
	}))
}

// metadataLogFormatter lets the log store inspect and format the controller's metadata log.
type metadataLogFormatter struct {
	options func(dir string) controller.Options
	// formatOnly is true for `storage format`, which must not replace a corrupt log.
	formatOnly bool
	// inspected describes the metadata log as Verify found it, before this process wrote to it.
	inspected *controller.Inspection
}

func (m *metadataLogFormatter) Verify(ctx context.Context, dir, clusterID string) (err error) {
	o := m.options(dir)
	if m.formatOnly {
		m.inspected, err = controller.Inspect(o)
	} else {
		m.inspected, err = controller.InspectOrReplace(ctx, o, clusterID)
	}
	return err
}

func (m *metadataLogFormatter) Format(dir string, id logstore.UUID) error {
	o := m.options(dir)
	o.DirectoryID = metadata.UUID(id)
	return m.inspected.Format(o)
}

// onLogDirFailure reports a failed log directory to the controller, which moves the leadership of
// its partitions. The failure is fatal if it is the metadata directory or the last online
// directory. It is called with a log's locks held.
func (b *Broker) onLogDirFailure(dir string, cause error) {
	<-b.storeOpened // A directory can fail while the store is still being opened.
	if b.store == nil {
		return // The log store failed to open, and Start returns that error.
	}
	var offline []metadata.UUID
	dirs := b.store.Dirs()
	for _, d := range dirs {
		if d.Offline {
			offline = append(offline, metadata.UUID(d.ID))
		}
	}
	if len(offline) == len(dirs) || dir == b.store.MetadataDir() {
		b.handleFatalError(fmt.Errorf("log directory %s failed: %w", dir, cause))
		return
	}
	// Without a lifecycle manager, the broker has not registered yet. Its registration will omit
	// the failed directory.
	if l := b.lifecycle.Load(); l != nil {
		l.SetOfflineDirs(offline)
	}
}

// cordonLogDirs stops the creation of new logs in cordoned.log.dirs and returns the IDs of these
// directories.
func (b *Broker) cordonLogDirs() [][16]byte {
	return b.store.Cordon(config.Get(b.currentConfig.Load(), config.CordonedLogDirs))
}

// cleanerConfig returns the log cleaner's configs. All but log.cleaner.enable are dynamic.
func cleanerConfig(v *config.Values) logstore.CleanerConfig {
	threads := int(config.Get(v, config.LogCleanerThreads))
	dedupeBytes := config.Get(v, config.LogCleanerDedupeBufferSize)
	if _, set := v.Raw(config.LogCleanerDedupeBufferSize.Name()); !set {
		dedupeBytes = int64(membudget.Current().Cap(membudget.Cleaner, int(dedupeBytes)))
	}
	return logstore.CleanerConfig{
		Disabled:          !config.Get(v, config.LogCleanerEnable) || threads == 0,
		Threads:           threads,
		DedupeBufferSize:  dedupeBytes,
		LoadFactor:        config.Get(v, config.LogCleanerIOBufferLoadFactor),
		MaxBytesPerSecond: config.Get(v, config.LogCleanerIOMaxBytesPerSecond),
		// A log cleaner backoff of zero would cause a busy loop.
		Backoff: max(config.Get(v, config.LogCleanerBackoffMs), time.Millisecond),
	}
}

func scrubConfig(v *config.Values) logstore.ScrubConfig {
	return logstore.ScrubConfig{
		BytesPerSecond: config.Get(v, config.LogScrubBytesPerSecond),
		Interval:       config.Get(v, config.LogScrubIntervalMs),
	}
}

// checkpointInterval returns the interval configured by k. Zero or less means a single checkpoint
// after startup.
func checkpointInterval(v *config.Values, k config.Key[time.Duration]) time.Duration {
	if d := config.Get(v, k); d > 0 {
		return d
	}
	return logstore.RunOnce
}

// flushCheckInterval returns logstore.Options.FlushCheckInterval. Apache Kafka's default interval is infinite,
// so that flush.ms alone has no effect there. Here, it selects the store's default.
func flushCheckInterval(v *config.Values) time.Duration {
	if config.Get(v, config.LogFlushSchedulerIntervalMs) == math.MaxInt64 {
		return 0
	}
	return checkpointInterval(v, config.LogFlushSchedulerIntervalMs)
}
