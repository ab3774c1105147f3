package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/loggers"
	"minikafka/logstore/internal/layout"
)

// CleanerConfig holds the broker's log.cleaner.* configs. They can be updated at runtime.
type CleanerConfig struct {
	Disabled bool // Disabled is set if log.cleaner.enable is false.
	Threads  int
	// DedupeBufferSize is the total size in bytes of the offset maps of all cleaner threads.
	DedupeBufferSize int64
	// Maximum fill ratio of the dedupe buffer (log.cleaner.io.buffer.load.factor).
	LoadFactor        float64
	MaxBytesPerSecond float64 // Limit on combined read and write I/O. Zero means unlimited.
	Backoff           time.Duration
}

func (c CleanerConfig) withDefaults() CleanerConfig {
	if c.Threads <= 0 {
		c.Threads = 1
	}
	if c.DedupeBufferSize <= 0 {
		c.DedupeBufferSize = 128 << 20
	}
	if c.LoadFactor <= 0 {
		c.LoadFactor = 0.9
	}
	if c.Backoff <= 0 {
		c.Backoff = 15 * time.Second
	}
	return c
}

// cleaner compacts a store's logs in order of dirty ratio, one log per thread (Kafka's LogCleaner).
// It has its own goroutines so that a long compaction does not block the scheduler.
type cleaner struct {
	store  *Store
	config atomic.Pointer[CleanerConfig]
	quit   chan struct{}
	wg     sync.WaitGroup
	// maxSegmentBytes limits a cleaned segment, because index positions are int32. Tests lower it.
	maxSegmentBytes int64

	mu         sync.Mutex
	running    int           // Number of running cleaner threads.
	inProgress map[*Log]bool // Logs being compacted.
	// aborted holds the logs whose compaction was aborted, for example by a full disk. The cleaner
	// skips them until its next round.
	aborted     map[*Log]bool
	windowBytes float64 // Bytes of I/O since windowStart, for throttling.
	windowStart time.Time
}

func newCleaner(s *Store, c CleanerConfig) *cleaner {
	k := &cleaner{store: s, quit: make(chan struct{}), inProgress: map[*Log]bool{}, aborted: map[*Log]bool{}}
	k.maxSegmentBytes = math.MaxInt32
	k.setConfig(c)
	return k
}

// SetCleanerConfig applies updated log.cleaner.* configs.
func (s *Store) SetCleanerConfig(c CleanerConfig) { s.cleaner.setConfig(c) }

// UncleanablePartitions returns, by log directory path, the number of partitions that the cleaner
// skips until restart because compaction failed (Kafka's uncleanable-partitions-count).
func (s *Store) UncleanablePartitions() map[string]int {
	counts := map[string]int{}
	for _, d := range s.logDirs {
		counts[d.path] = 0
	}
	for _, l := range s.Logs() {
		if l.uncleanable.Load() && l.checkOnline() == nil {
			counts[l.Dir()]++
		}
	}
	return counts
}

func (k *cleaner) setConfig(c CleanerConfig) {
	c = c.withDefaults()
	k.config.Store(&c)
	k.mu.Lock()
	defer k.mu.Unlock()
	for !c.Disabled && k.running < c.Threads {
		k.running++
		k.wg.Add(1)
		go k.run(k.running)
	}
}

// stop aborts running compactions and waits for the cleaner threads to exit.
func (k *cleaner) stop() {
	if k == nil {
		return
	}
	k.mu.Lock() // acquireLog must not add to wg during the wait.
	close(k.quit)
	k.mu.Unlock()
	k.wg.Wait()
}

func (k *cleaner) stopping() bool {
	select {
	case <-k.quit:
		return true
	default:
		return false
	}
}

// run is the loop of one cleaner thread. It exits on shutdown or when the thread count is reduced.
func (k *cleaner) run(threadID int) {
	defer k.wg.Done()
	timer := k.store.opts.Clock.NewTimer(k.config.Load().Backoff)
	defer timer.Stop()
	for {
		select {
		case <-k.quit:
			return
		case <-timer.C():
		}
		k.cleanAll()
		k.mu.Lock()
		c := k.config.Load()
		isSurplus := c.Disabled || threadID > c.Threads
		if isSurplus && threadID == k.running { // Threads exit in reverse order, so that IDs stay contiguous.
			k.running--
			k.mu.Unlock()
			return
		}
		k.mu.Unlock()
		timer.Reset(c.Backoff)
	}
}

// cleanAll runs one round, which compacts every log that needs compaction.
func (k *cleaner) cleanAll() {
	k.mu.Lock()
	clear(k.aborted)
	k.mu.Unlock()
	for !k.stopping() && k.cleanDirtiest() {
	}
}

// cleanDirtiest compacts the dirtiest log and then applies retention to all compacted logs. It
// returns false if no log needed compaction.
func (k *cleaner) cleanDirtiest() bool {
	c, ok := k.acquireDirtiestLog()
	if ok {
		_, err := k.clean(&c)
		k.releaseLog(c.log, err)
		if isContentError(err) { // Locate any corruption, so that it can be repaired.
			c.log.verifyBelow(c.firstUncleanable, k.throttle)
		}
	}
	for _, l := range k.store.Logs() {
		if !l.config.Load().CleanupCompact || !l.acceptsCleaning() || k.stopping() {
			continue
		}
		if err := l.DeleteOldSegments(); err != nil && l.checkOnline() == nil {
			l.logger.Error("failed to delete old segments", "error", err)
		}
	}
	return ok
}

// acceptsCleaning reports whether the log is online, and its directory does not delay writes.
func (l *Log) acceptsCleaning() bool {
	return l.checkOnline() == nil && !l.logDir().delaysWrites()
}

// acquireDirtiestLog selects the eligible log with the highest dirty ratio and marks it as in
// progress.
func (k *cleaner) acquireDirtiestLog() (logToClean, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.store.opts.Clock.Now()
	var due []logToClean
	for _, l := range k.store.Logs() {
		if !l.config.Load().CleanupCompact || k.inProgress[l] {
			continue
		}
		// Compaction during a move could make the future log miss a tombstone.
		hasFailed := l.uncleanable.Load() || k.aborted[l]
		if hasFailed || k.store.lookupFuture(l.tp) != nil || !l.acceptsCleaning() {
			continue
		}
		if l.corruption.first() != nil { // Compaction would move or hide the corrupt range.
			continue
		}
		c, err := l.cleanableRange(now)
		if err != nil {
			k.recordFailure(l, l.handleCompactionError(err))
			continue
		}
		if c.needsCompaction() {
			due = append(due, c)
		}
	}
	if len(due) == 0 {
		return logToClean{}, false
	}
	dirtiest := slices.MaxFunc(due, func(a, b logToClean) int { return cmp.Compare(a.dirtyRatio(), b.dirtyRatio()) })
	k.inProgress[dirtiest.log] = true
	return dirtiest, true
}

// releaseLog clears the log's in-progress mark and records the compaction error, if any.
func (k *cleaner) releaseLog(l *Log, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.inProgress, l)
	k.recordFailure(l, err)
}

// recordFailure skips the log for this round if compaction was aborted, and marks it uncleanable
// until restart after any other error. The caller must hold mu.
func (k *cleaner) recordFailure(l *Log, err error) {
	switch {
	case err == nil, l.checkOnline() != nil:
	case errors.Is(err, errCompactionAborted), errors.Is(err, errSegmentRemoved):
		k.aborted[l] = true
		l.cleanerLogger().Info("compaction was aborted", "error", err)
	default:
		l.uncleanable.Store(true)
		l.cleanerLogger().Error("compaction failed; partition is uncleanable until restart", "error", err)
	}
}

// handleCompactionError classifies a compaction error. Content errors and resource exhaustion leave
// the log online. Any other error takes the log directory offline.
func (l *Log) handleCompactionError(err error) error {
	switch {
	case errors.Is(err, errCompactionAborted), errors.Is(err, errSegmentRemoved), errors.Is(err, ErrStorage),
		isContentError(err):
		return err
	case isExhaustion(err), errors.Is(err, fs.ErrNotExist) && l.recordDeletedSegments():
		// Only temporary files were being written, so compaction can be retried.
		return fmt.Errorf("%w: %w", errCompactionAborted, err)
	}
	return l.handleIOError("compacting", err)
}

// clean runs one compaction pass over a log.
func (k *cleaner) clean(c *logToClean) (CleanResult, error) {
	l := c.log
	config := k.config.Load()
	run := compaction{
		log:    l,
		target: *c,
		nowMs:  k.store.opts.Clock.Now().UnixMilli(),
		keys:   newOffsetMap(config.DedupeBufferSize/int64(config.Threads), config.LoadFactor),
		checkpoint: func() error {
			// Recovery suspects offset gaps above both checkpoints.
			return errors.Join(
				k.store.checkpoint(l.logDir(), layout.RecoveryPointFile),
				k.store.checkpoint(l.logDir(), layout.CleanerFile),
			)
		},
		throttle:        k.throttle,
		maxSegmentBytes: k.maxSegmentBytes,
	}
	run.isClockSuspect = !l.env.isClockTrusted()
	if c.checkpointInvalid {
		l.cleanerLogger().Warn("cleaner checkpoint is beyond the log end offset; treating the entire log as dirty",
			"logEndOffset", l.leo.Load())
	}
	if err := run.run(); err != nil {
		if isContentError(err) && l.truncationSeq.Load() != c.truncationSeq {
			err = errCompactionAborted // The read raced with a truncation.
		}
		return run.result, l.handleCompactionError(err)
	}
	r := run.result
	l.cleanerLogger().Info("compacted", "from", r.From, "to", r.To, "keys", r.Keys, "bytesBefore", r.BytesBefore,
		"bytesAfter", r.BytesAfter, "took", r.Elapsed)
	return r, nil
}

// throttle accounts for n bytes of I/O and sleeps to enforce log.cleaner.io.max.bytes.per.second.
func (k *cleaner) throttle(n int) error {
	if k.stopping() {
		return errCompactionAborted
	}
	limit := k.config.Load().MaxBytesPerSecond
	if limit <= 0 {
		return nil
	}
	k.mu.Lock()
	now := k.store.opts.Clock.Now()
	if now.Sub(k.windowStart) > time.Second {
		k.windowBytes = 0
		k.windowStart = now
	}
	k.windowBytes += float64(n)
	wait := time.Duration(k.windowBytes/limit*float64(time.Second)) - now.Sub(k.windowStart)
	k.mu.Unlock()
	if wait <= 0 {
		return nil
	}
	timer := k.store.opts.Clock.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C():
		return nil
	case <-k.quit:
		return errCompactionAborted
	}
}

// cleanerLogger returns the logger for the compaction of l.
func (l *Log) cleanerLogger() *slog.Logger { return l.logger.With(loggers.Key, loggers.LogCleaner) }
