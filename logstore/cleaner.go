package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"minikafka/internal/vfs"
)

// CleanerConfig holds the broker's log.cleaner.* configs. They can be updated at runtime.
type CleanerConfig struct {
	Disabled         bool // log.cleaner.enable=false
	Threads          int
	DedupeBufferSize int64 // Total bytes across all cleaner threads.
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
	s      *Store
	config atomic.Pointer[CleanerConfig]
	quit   chan struct{}
	wg     sync.WaitGroup
	// maxSegmentBytes limits a cleaned segment, because index positions are int32. Tests lower it.
	maxSegmentBytes int64

	mu         sync.Mutex
	running    int           // Number of running cleaner threads.
	inProgress map[*Log]bool // Logs being compacted.
	// Logs skipped until the next round, for example because the disk is full.
	aborted   map[*Log]bool
	spent     float64 // Bytes of I/O since windowStart, for throttling.
	spentFrom time.Time
}

func newCleaner(s *Store, c CleanerConfig) *cleaner {
	k := &cleaner{s: s, quit: make(chan struct{}), inProgress: map[*Log]bool{}, aborted: map[*Log]bool{}}
	k.maxSegmentBytes = math.MaxInt32
	k.set(c)
	return k
}

// SetCleanerConfig applies updated log.cleaner.* configs.
func (s *Store) SetCleanerConfig(c CleanerConfig) { s.cleaner.set(c) }

// UncleanablePartitions returns, by log directory path, the number of partitions that the cleaner
// skips until restart because compaction failed (Kafka's uncleanable-partitions-count).
func (s *Store) UncleanablePartitions() map[string]int {
	counts := map[string]int{}
	for _, d := range s.dirs[:len(s.o.Dirs)] {
		counts[d.path] = 0
	}
	for _, l := range s.Logs() {
		if l.uncleanable.Load() && l.usable() == nil {
			counts[l.Dir()]++
		}
	}
	return counts
}

func (k *cleaner) set(c CleanerConfig) {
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
	close(k.quit)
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
func (k *cleaner) run(number int) {
	defer k.wg.Done()
	timer := k.s.o.Clock.NewTimer(k.config.Load().Backoff)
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
		if number == k.running && (c.Disabled || number > c.Threads) {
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
	c, ok := k.take()
	if ok {
		_, err := k.clean(&c)
		k.release(c.log, err)
	}
	for _, l := range k.s.Logs() {
		if config := l.config.Load(); !config.CleanupCompact || l.usable() != nil || k.stopping() {
			continue
		}
		if err := l.DeleteOldSegments(); err != nil && l.usable() == nil {
			l.logger.Error("failed to delete old segments", "err", err)
		}
	}
	return ok
}

// acquireDirtiestLog selects the eligible log with the highest dirty ratio and marks it as in
// progress.
func (k *cleaner) take() (cleanable, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.s.o.Clock.Now()
	var due []cleanable
	for _, l := range k.s.Logs() {
		if !l.config.Load().CleanupCompact || k.inProgress[l] || l.uncleanable.Load() || k.aborted[l] || k.s.future(l.tp) != nil || l.usable() != nil {
			continue
		}
		c, err := l.cleanableNow(now)
		if err != nil {
			k.failed(l, l.cleanFailed(err))
			continue
		}
		if c.due() {
			due = append(due, c)
		}
	}
	if len(due) == 0 {
		return cleanable{}, false
	}
	dirtiest := slices.MaxFunc(due, func(a, b cleanable) int { return cmp.Compare(a.ratio(), b.ratio()) })
	k.inProgress[dirtiest.log] = true
	return dirtiest, true
}

// releaseLog clears the log's in-progress mark and records the compaction error, if any.
func (k *cleaner) release(l *Log, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.inProgress, l)
	k.failed(l, err)
}

// recordFailure skips the log for this round if compaction was aborted, and marks it uncleanable
// until restart after any other error. The caller must hold mu.
func (k *cleaner) failed(l *Log, err error) {
	switch {
	case err == nil, l.usable() != nil:
	case errors.Is(err, errCleanAborted), errors.Is(err, errRemoved):
		k.aborted[l] = true
		l.logger.Info("compaction was aborted", "err", err)
	default:
		l.uncleanable.Store(true)
		l.logger.Error("compaction failed; partition is uncleanable until restart", "error", err)
	}
}

// handleCompactionError classifies a compaction error. Content errors and resource exhaustion leave
// the log online. Any other error takes the log directory offline.
func (l *Log) cleanFailed(err error) error {
	switch {
	case errors.Is(err, errCleanAborted), errors.Is(err, errRemoved), errors.Is(err, ErrStorage), isContentError(err):
		return err
	case vfs.NoDescriptors(err), errors.Is(err, syscall.ENOSPC):
		// Only temporary files were being written, so compaction can be retried.
		return fmt.Errorf("%w: %w", errCleanAborted, err)
	}
	return l.ioFailed("compacting", err)
}

// clean runs one compaction pass over a log.
func (k *cleaner) clean(c *cleanable) (CleanResult, error) {
	l, config := c.log, k.config.Load()
	run := cleaning{
		l: l, c: *c, nowMs: k.s.o.Clock.Now().UnixMilli(),
		keys:       newOffsetMap(config.DedupeBufferSize/int64(config.Threads), config.LoadFactor),
		checkpoint: func() error { return k.s.checkpoint(l.disk(), cleanerFile) },
		pause:      k.pause,

		maxSegmentBytes: k.maxSegmentBytes,
	}
	if c.lastCleanBroken {
		l.logger.Warn("cleaner checkpoint is beyond the log end offset; treating the entire log as dirty", "logEndOffset", l.leo.Load())
	}
	if err := run.clean(); err != nil {
		if isContentError(err) && l.cuts.Load() != c.cuts {
			err = errCleanAborted // The read raced with a truncation.
		}
		return run.result, l.cleanFailed(err)
	}
	r := run.result
	l.logger.Info("compacted", "from", r.From, "to", r.To, "keys", r.Keys, "bytesBefore", r.BytesBefore,
		"bytesAfter", r.BytesAfter, "took", r.Took)
	return r, nil
}

// throttle accounts for n bytes of I/O and sleeps to enforce log.cleaner.io.max.bytes.per.second.
func (k *cleaner) pause(n int) error {
	if k.stopping() {
		return errCleanAborted
	}
	limit := k.config.Load().MaxBytesPerSecond
	if limit <= 0 {
		return nil
	}
	k.mu.Lock()
	now := k.s.o.Clock.Now()
	if now.Sub(k.spentFrom) > time.Second {
		k.spent, k.spentFrom = 0, now
	}
	k.spent += float64(n)
	wait := time.Duration(k.spent/limit*float64(time.Second)) - now.Sub(k.spentFrom)
	k.mu.Unlock()
	if wait <= 0 {
		return nil
	}
	timer := k.s.o.Clock.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C():
		return nil
	case <-k.quit:
		return errCleanAborted
	}
}
