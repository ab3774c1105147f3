package logstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/producers"
)

// Options holds the dependencies and configuration of a Store.
type Options struct {
	FS          vfs.FS
	Clock       clock.Clock
	Logger      *slog.Logger
	Dirs        []string // Dirs lists the log directories (log.dirs).
	MetadataDir string   // MetadataDir is metadata.log.dir. If it is empty, one of Dirs is used.
	NodeID      int32
	// Expected cluster ID. If empty, it is read from the directories or generated.
	ClusterID string
	// NewClusterID supplies the cluster ID if no directory is formatted. If nil, a random ID is
	// used.
	NewClusterID func() (string, error)
	// IsClockTrusted reports whether data may be deleted because of its age. It is called after Clock
	// was read. If it is nil, the clock is always trusted.
	IsClockTrusted func() bool
	// DefaultConfig applies to existing logs until SetConfig is called.
	DefaultConfig          Config
	RecoveryThreads        int
	RetentionCheckInterval time.Duration
	// FlushCheckInterval is the interval at which logs are checked against flush.ms. Zero means 5 s, and
	// RunOnce checks them once.
	FlushCheckInterval time.Duration
	// InitialTaskDelay is the delay before the first retention check. Zero means Kafka's default of
	// 30 s. Unless it exceeds the default, it is capped at RetentionCheckInterval.
	InitialTaskDelay time.Duration
	// Checkpoint intervals. Zero means Kafka's default, and RunOnce writes the checkpoint once.
	HighWatermarkInterval, RecoveryPointInterval, LogStartInterval time.Duration
	// ProducerExpirationCheckInterval is the interval at which expired producers are removed. Zero means
	// Kafka's default of 10 minutes.
	ProducerExpirationCheckInterval time.Duration
	// ProducerMemory is charged for the producer state of all logs. If nil, there is no limit.
	ProducerMemory *membudget.Account
	// ProducerRetryWindow is the idle time before which ProducerMemory does not expire a producer.
	// Zero means 15 minutes.
	ProducerRetryWindow time.Duration
	// OpenFiles limits the number of open segment files. Zero derives the limit from the process
	// limit.
	OpenFiles int
	// Cleaner configures compaction. The zero value uses Kafka's defaults.
	Cleaner CleanerConfig
	// Scrub configures background verification. The zero value disables it.
	Scrub ScrubConfig
	// Lazy defers loading each log until Log or LoadAll is called.
	Lazy bool
	// RequireAllDirs makes Open fail, before formatting anything, if any directory is unusable.
	RequireAllDirs bool
	// ManualScheduling disables the scheduler goroutine. The caller must call RunDueTasks.
	ManualScheduling bool
	// ManualFlushes keeps Log.RequestFlush from starting goroutines. The caller must call RunNextFlush.
	ManualFlushes bool
	// JournalBytes is the size at which one of the two files of a directory's journal is full. Zero means 64 MiB.
	JournalBytes int64
	// OnDirFailure is called once for each directory that went offline.
	OnDirFailure func(dir string, cause error)
	// OnLoss is called for each loss report, with the first lost offset. It must not block, and may be nil.
	OnLoss func(tp TopicPartition, offset int64)
	// Metadata verifies and formats the metadata log. It is nil if the node stores none.
	Metadata MetadataLog
	// MayReplaceMetadata, if not nil, reports whether an empty log may replace the missing metadata
	// log of the given cluster. Otherwise Open fails if that log is missing while other data exists.
	MayReplaceMetadata func(clusterID string) bool
	// MetadataDirID is the directory.id for an unformatted metadata directory. Zero means a random
	// ID.
	MetadataDirID UUID
}

// MetadataLog lets Open verify and format the metadata log, which another package manages.
type MetadataLog interface {
	// Verify checks the metadata directory before anything is modified. An error makes Open fail.
	// clusterID is empty if it is not known yet.
	Verify(ctx context.Context, dir, clusterID string) error
	// Format writes the bootstrap metadata of a new cluster unless it already exists. id is the
	// directory ID.
	Format(dir string, id UUID) error
}

func (o Options) withDefaults() Options {
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	if o.IsClockTrusted == nil {
		o.IsClockTrusted = func() bool { return true }
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.Dirs = slices.Clone(o.Dirs)
	for i, dir := range o.Dirs {
		o.Dirs[i] = filepath.Clean(dir)
	}
	if o.MetadataDir != "" {
		o.MetadataDir = filepath.Clean(o.MetadataDir)
	}
	if o.RecoveryThreads <= 0 {
		o.RecoveryThreads = runtime.GOMAXPROCS(0)
	}
	if o.RetentionCheckInterval <= 0 {
		o.RetentionCheckInterval = 5 * time.Minute
	}
	o.FlushCheckInterval = cmp.Or(o.FlushCheckInterval, maintenanceInterval)
	o.JournalBytes = cmp.Or(o.JournalBytes, defaultJournalBytes)
	o.InitialTaskDelay = cmp.Or(o.InitialTaskDelay, defaultInitialTaskDelay)
	o.ProducerExpirationCheckInterval = cmp.Or(o.ProducerExpirationCheckInterval, 10*time.Minute)
	o.HighWatermarkInterval = cmp.Or(o.HighWatermarkInterval, 5*time.Second)
	o.RecoveryPointInterval = cmp.Or(o.RecoveryPointInterval, time.Minute)
	o.LogStartInterval = cmp.Or(o.LogStartInterval, time.Minute)
	return o
}

// DirInfo describes a log directory. The byte counts are -1 if unavailable.
type DirInfo struct {
	Path                    string
	ID                      UUID
	Offline                 bool
	State                   DirState
	TotalBytes, UsableBytes int64
}

// Store manages the log directories, including their locks, meta.properties, checkpoints and
// partition logs (Kafka's LogManager).
type Store struct {
	producerLimit *producers.Limit // Nil if there is no limit.

	opts Options
	// dirs holds the log directories in Options.Dirs order, followed by the metadata directory if
	// it is separate.
	dirs      dirList
	logDirs   dirList // The prefix of dirs that holds partitions.
	files     *fileCache
	retry     *retryFS // retry wraps the caller's file system and replaces it in opts.
	probes    sync.WaitGroup
	stopping  sync.WaitGroup // The functions that StopUnlessStalled has started.
	clusterID string
	scheduler *scheduler
	cleaner   *cleaner
	strays    *StrayLogs
	scrubber  scrubber
	env       *logEnv
	// retentionStarted is set by the first retention check.
	retentionStarted atomic.Bool
	// logStartDirty is set while the log start offset checkpoint is out of date.
	logStartDirty atomic.Bool
	// Current broker epoch, or the previous one until the broker registers.
	brokerEpoch atomic.Int64
	// brokerEpochDirty is set while the broker epoch in the .running files is out of date.
	brokerEpochDirty atomic.Bool

	// syncFSThreshold is the number of unsynced logs above which shutdown syncs the entire file
	// system. Tests override it.
	syncFSThreshold int
	isClosing       atomic.Bool
	closeOnce       sync.Once
	closeErr        error

	// strayMu serializes the restoration and the deletion of stray logs. Acquire it before all others.
	strayMu sync.Mutex

	// createMu guards the creating and preferredDirs maps. Acquire it before checkpointMu.
	createMu sync.Mutex
	creating map[TopicPartition]*logDir
	// Requested directories for logs that do not exist yet. Guarded by createMu.
	preferredDirs map[TopicPartition]*logDir
	mu            sync.RWMutex
	logs          map[TopicPartition]*Log
	futures       map[TopicPartition]*futureLog
	// Logs not loaded yet. A partition is never in both logs and unloaded.
	unloaded map[TopicPartition]*unloadedLog
	missing  map[TopicPartition]missingLog // Checkpointed logs that had no directory at startup.
}

// Open locks the directories, formats empty ones, and loads and recovers every log, unless
// Options.Lazy is set. A directory with an I/O error is taken offline, and Open fails if all
// directories are offline.
func Open(ctx context.Context, o Options) (*Store, error) {
	o = o.withDefaults()
	if len(o.Dirs) == 0 {
		return nil, errors.New("no log directory is configured")
	}
	directFS := o.FS
	retry := &retryFS{FS: directFS}
	o.FS = retry
	s := &Store{
		retry:           retry,
		opts:            o,
		files:           newFileCache(o.FS, o.OpenFiles),
		syncFSThreshold: syncFSThreshold,
		producerLimit:   newProducerLimit(&o),
		logs:            map[TopicPartition]*Log{},
		unloaded:        map[TopicPartition]*unloadedLog{},
		futures:         map[TopicPartition]*futureLog{},
		creating:        map[TopicPartition]*logDir{},
		preferredDirs:   map[TopicPartition]*logDir{},
		strays:          newStrayLogs(&o, directFS),
		missing:         map[TopicPartition]missingLog{},
	}
	s.dirs = newDirs(&o, directFS)
	s.logDirs = s.dirs[:len(o.Dirs)]
	retry.dirs = s.dirs
	retry.files = s.files
	s.scheduler = newScheduler(s)
	s.env = &logEnv{
		retry:            retry,
		isClockTrusted:   o.IsClockTrusted,
		onLoss:           o.OnLoss,
		writeCheckpoint:  s.writeCheckpoint,
		scheduleFlush:    s.scheduler.scheduleFlush,
		scheduleDeletion: s.scheduler.scheduleDeletion,
		onLogStartChange: func() {
			s.logStartDirty.Store(true)
			s.scheduler.wake()
		},
	}
	if err := s.open(ctx); err != nil {
		for _, d := range s.logDirs {
			d.journal.close()
		}
		s.dirs.unlock()
		return nil, err
	}
	s.scrubber.store = s
	s.scrubber.due = o.Clock.Now().Add(min(scrubStartDelay, o.Scrub.Interval))
	s.SetScrubConfig(o.Scrub)
	s.scheduler.tasks = s.scheduler.periodicTasks(o.Clock.Now())
	if !o.ManualScheduling {
		s.scheduler.start()
	}
	s.cleaner = newCleaner(s, o.Cleaner)
	return s, nil
}

func (s *Store) open(ctx context.Context) error {
	identity := &dirIdentity{opts: &s.opts, dirs: s.dirs}
	if err := identity.verifyAndFormatDirs(ctx); err != nil {
		return err
	}
	s.clusterID = identity.clusterID
	for i, d := range s.dirs {
		// A separate metadata directory has no partitions.
		if d.checkOnline() != nil || i >= len(s.opts.Dirs) {
			continue
		}
		if err := s.discoverLogs(d); err != nil {
			return errors.Join(err, s.restoreCleanShutdownMarkers())
		}
	}
	s.brokerEpoch.Store(s.PreviousBrokerEpoch())
	s.detectMissingLogs()
	if !s.opts.Lazy {
		if err := s.LoadAll(ctx); err != nil {
			return err
		}
	}
	s.createRunningMarkers()
	for _, d := range s.dirs {
		if d.checkOnline() == nil {
			d.detectFullAtStartup()
		}
	}
	for _, d := range s.dirs {
		if d.checkOnline() == nil {
			return nil
		}
	}
	return fmt.Errorf("every log directory is offline: %w", s.dirs[0].checkOnline())
}

// ClusterID returns the ID of the cluster that the directories belong to.
func (s *Store) ClusterID() string { return s.clusterID }

// MetadataDir returns the directory that contains the metadata log. It need not be in log.dirs.
func (s *Store) MetadataDir() string { return s.opts.MetadataDir }

// MetadataDirID returns the directory.id of MetadataDir.
func (s *Store) MetadataDirID() UUID { return s.dirs.byPath(s.opts.MetadataDir).id }

// Dirs lists the log directories.
func (s *Store) Dirs() []DirInfo {
	infos := make([]DirInfo, 0, len(s.opts.Dirs))
	for _, d := range s.logDirs {
		info := DirInfo{
			Path:        d.path,
			ID:          d.id,
			Offline:     d.checkOnline() != nil,
			State:       d.state(),
			TotalBytes:  -1,
			UsableBytes: -1,
		}
		if info.State < DirStalled { // The call could block on a stalled disk.
			if total, usable, err := s.opts.FS.Space(d.path); err == nil {
				info.TotalBytes = total
				info.UsableBytes = usable
			}
		}
		infos = append(infos, info)
	}
	return infos
}

// PreviousBrokerEpoch returns the broker epoch of the previous run if no writes were lost, that is,
// after a clean shutdown or a process kill without a reboot. Otherwise it returns -1.
func (s *Store) PreviousBrokerEpoch() int64 {
	epoch := s.dirs[0].prevBrokerEpoch
	for _, d := range s.logDirs {
		if d.prevBrokerEpoch != epoch {
			return -1
		}
	}
	return epoch
}

// Log returns the partition's log, loading it if necessary. It returns nil if the log does not
// exist or cannot be loaded because its directory is offline.
func (s *Store) Log(tp TopicPartition) *Log {
	return s.LoadReplica(tp, s.opts.DefaultConfig, Redundancy{})
}

// LoadReplica is like Log but uses the topic configuration c and the redundancy r if the log has to be loaded.
func (s *Store) LoadReplica(tp TopicPartition, c Config, r Redundancy) *Log {
	l, u := s.lookup(tp)
	if l != nil || u == nil {
		return l
	}
	return s.loadOnce(tp, u, c, r)
}

// lookup returns the partition's log in its loaded or unloaded form. At least one result is nil.
func (s *Store) lookup(tp TopicPartition) (*Log, *unloadedLog) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.logs[tp], s.unloaded[tp]
}

// Logs lists the logs that are loaded.
func (s *Store) Logs() []*Log {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.AppendSeq(make([]*Log, 0, len(s.logs)), maps.Values(s.logs))
}

// newDirs returns the directories for Store.dirs.
func newDirs(o *Options, directFS vfs.FS) (dirs dirList) {
	paths := slices.Clone(o.Dirs)
	if o.MetadataDir != "" && !slices.Contains(paths, o.MetadataDir) {
		paths = append(paths, o.MetadataDir)
	}
	for _, path := range paths {
		dirs = append(dirs, &logDir{
			fs: o.FS, directFS: directFS, clock: o.Clock, logger: o.Logger, onFailure: o.OnDirFailure,
			path: path, flushes: flushQueue{manual: o.ManualFlushes}, prevBrokerEpoch: -1,
			checkpoints: map[string]map[TopicPartition]int64{}, deletedOrStray: map[TopicPartition]bool{},
		})
	}
	return dirs
}
