package logstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/clock"
	"minikafka/internal/vfs"
)

// Options say what a store stands on.
type Options struct {
	FS          vfs.FS
	Clock       clock.Clock
	Logger      *slog.Logger
	Dirs        []string // log.dirs
	MetadataDir string   // metadata.log.dir; "": in one of Dirs
	NodeID      int32
	ClusterID   string // wanted; "" takes what the dirs say, or makes one
	// NewClusterID makes the id where the dirs say nothing; nil: it is random.
	NewClusterID           func() (string, error)
	DefaultConfig          Config // for logs found on disk, until SetConfig
	RecoveryThreads        int
	RetentionCheckInterval time.Duration
	// InitialTaskDelay is when retention runs first; 0 is Kafka's 30 s. Up to those, a shorter interval counts instead.
	InitialTaskDelay time.Duration
	// How often the checkpoint files are written; 0 is Kafka's default, Never is once.
	HighWatermarkInterval, RecoveryPointInterval, LogStartInterval time.Duration
	// OpenFiles bounds the segment files that are open at once; 0 is half of what the process may open.
	OpenFiles int
	// Cleaner says how compaction runs; the zero value is Kafka's defaults.
	Cleaner CleanerConfig
	// Lazy leaves the logs on disk unloaded until Log or LoadAll asks for them.
	Lazy bool
	// AllDirs: Open fails where one directory cannot be used, before it formats another.
	AllDirs bool
	// Untended: the store has no goroutine for what is due now and then. Its owner calls Tend.
	Untended bool
	// OnDirFailure is called once for each directory that went offline.
	OnDirFailure func(dir string, cause error)
	// Metadata keeps the metadata log in one of the directories; nil: there is none.
	Metadata MetadataLog
	// MetadataDirID is the directory.id that its directory gets, if it has none yet; zero: a random one.
	MetadataDirID UUID
}

// MetadataLog is what a start asks of the owner of the metadata log.
type MetadataLog interface {
	// Admit looks at the directory before anything was changed, and says which log directories the metadata log knows
	// of this node. Its error ends Open.
	Admit(dir string) ([]UUID, error)
	// Format writes what the log of a new cluster begins with; it may be there already. id is that of the directory.
	Format(dir string, id UUID) error
}

func (o Options) withDefaults() Options {
	if o.Clock == nil {
		o.Clock = clock.Real()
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
	o.InitialTaskDelay = cmp.Or(o.InitialTaskDelay, defaultInitialTaskDelay)
	o.HighWatermarkInterval = cmp.Or(o.HighWatermarkInterval, 5*time.Second)
	o.RecoveryPointInterval = cmp.Or(o.RecoveryPointInterval, time.Minute)
	o.LogStartInterval = cmp.Or(o.LogStartInterval, time.Minute)
	return o
}

// DirInfo is one log directory.
type DirInfo struct {
	Path                    string
	ID                      UUID
	Offline                 bool
	TotalBytes, UsableBytes int64
}

// Store owns the log directories: lock, meta.properties, checkpoints, and every partition's log.
type Store struct {
	o             Options
	dirs          []*logDir // in the order of Options.Dirs; the metadata directory may come last
	files         *fileCache
	clusterID     string
	bg            *background
	cleaner       *cleaner
	logStartMoved atomic.Bool  // a log start is newer than its checkpoint
	brokerEpoch   atomic.Int64 // of this life; before its registration, when nothing is written, that of the last one
	epochMoved    atomic.Bool  // it is newer than what the markers say (lifetime.go)

	syncEach  int // as the constant; tests have another
	closeOnce sync.Once
	closeErr  error

	createMu sync.Mutex // guards creating; before cpMu
	creating map[TopicPartition]*logDir
	wanted   map[TopicPartition]*logDir // where logs are to be made that are not here yet; guarded by createMu
	cpMu     sync.Mutex                 // held while checkpoint files are written; guards logDir.onDisk; before mu
	mu       sync.RWMutex
	logs     map[TopicPartition]*Log
	futures  map[TopicPartition]*futureLog
	unloaded map[TopicPartition]*unloadedLog // in none of them twice, and never in logs as well
	strays   map[TopicPartition][]strayLog
	missing  map[TopicPartition]*logDir // logs that are gone, and where from
}

// Open locks the directories, formats empty ones, and loads every log (recovering after a kill). A
// directory with an I/O error is offline from the start; only when all are, Open fails. With Options.Lazy
// the logs are only listed.
func Open(ctx context.Context, o Options) (*Store, error) {
	o = o.withDefaults()
	if len(o.Dirs) == 0 {
		return nil, errors.New("no log directory is configured")
	}
	s := &Store{
		o: o, files: newFileCache(o.FS, o.OpenFiles),
		syncEach: syncEach,
		logs:     map[TopicPartition]*Log{}, unloaded: map[TopicPartition]*unloadedLog{}, futures: map[TopicPartition]*futureLog{}, creating: map[TopicPartition]*logDir{}, wanted: map[TopicPartition]*logDir{},
		strays: map[TopicPartition][]strayLog{}, missing: map[TopicPartition]*logDir{},
	}
	s.bg = newBackground(s)
	if err := s.open(ctx); err != nil {
		s.unlock()
		return nil, err
	}
	s.bg.tasks = s.bg.periodic(o.Clock.Now())
	if !o.Untended {
		s.bg.started = true
		go s.bg.run()
	}
	s.cleaner = newCleaner(s, o.Cleaner)
	return s, nil
}

func (s *Store) open(ctx context.Context) error {
	if err := s.claim(); err != nil {
		return err
	}
	for i, d := range s.dirs {
		if d.usable() != nil || i >= len(s.o.Dirs) {
			continue
		}
		if err := s.listDir(d); err != nil {
			return errors.Join(err, s.restoreCleanMarkers())
		}
	}
	s.brokerEpoch.Store(s.PreviousBrokerEpoch())
	s.noteMissing()
	if !s.o.Lazy {
		if err := s.LoadAll(ctx); err != nil {
			return err
		}
	}
	s.markWhole()
	for _, d := range s.dirs {
		if d.usable() == nil {
			return nil
		}
	}
	return fmt.Errorf("every log directory is offline: %w", s.dirs[0].usable())
}

func (s *Store) unlock() {
	for _, d := range s.dirs {
		if d.lock != nil {
			_ = d.lock.Close()
			d.lock = nil
		}
	}
}

// ClusterID is the cluster that the directories belong to.
func (s *Store) ClusterID() string { return s.clusterID }

// MetadataDir is where the metadata log lives, in one of log.dirs or beside them.
func (s *Store) MetadataDir() string { return s.o.MetadataDir }

// MetadataDirID is the directory.id of MetadataDir.
func (s *Store) MetadataDirID() UUID { return s.metadataDir().id }

// Dirs lists the log directories.
func (s *Store) Dirs() []DirInfo {
	infos := make([]DirInfo, 0, len(s.o.Dirs))
	for _, d := range s.dirs[:len(s.o.Dirs)] {
		info := DirInfo{Path: d.path, ID: d.id, Offline: d.usable() != nil, TotalBytes: -1, UsableBytes: -1}
		if !info.Offline {
			if total, usable, err := s.o.FS.Space(d.path); err == nil {
				info.TotalBytes, info.UsableBytes = total, usable
			}
		}
		infos = append(infos, info)
	}
	return infos
}

// PreviousBrokerEpoch is the broker epoch of the last life, if every directory still has all that was written in it: after a clean
// stop, or a kill that the machine outlived. -1: records may be missing.
func (s *Store) PreviousBrokerEpoch() int64 {
	epoch := s.dirs[0].lastEpoch
	for _, d := range s.dirs[:len(s.o.Dirs)] {
		if d.lastEpoch != epoch {
			return -1
		}
	}
	return epoch
}

// Log finds a log, and loads it if need be; nil when there is none, or its directory failed meanwhile.
func (s *Store) Log(tp TopicPartition) *Log { return s.LogOf(tp, s.o.DefaultConfig) }

// LogOf is Log for a caller that knows the topic's configuration: a log that is not loaded yet is read by it.
func (s *Store) LogOf(tp TopicPartition, c Config) *Log {
	s.mu.RLock()
	l, u := s.logs[tp], s.unloaded[tp]
	s.mu.RUnlock()
	if l != nil || u == nil {
		return l
	}
	return s.loadUnloaded(tp, u, c)
}

// Logs lists the logs that are loaded.
func (s *Store) Logs() []*Log {
	s.mu.RLock()
	defer s.mu.RUnlock()
	logs := make([]*Log, 0, len(s.logs))
	for _, l := range s.logs {
		logs = append(logs, l)
	}
	return logs
}
