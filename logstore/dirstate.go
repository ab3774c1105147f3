package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
)

// DirState is the condition of a log directory. Only DirFailed is permanent.
type DirState int32

// The states of a log directory, in order of severity.
const (
	DirOK      DirState = iota
	DirFull             // Only the disk reserve is free, or a write failed for lack of space.
	DirStalled          // A write has not completed within log.dir.failure.timeout.ms.
	DirFailed           // An I/O error took the directory offline until restart.
)

// String returns "ok", "full", "stalled" or "failed".
func (s DirState) String() string { return [...]string{"ok", "full", "stalled", "failed"}[s] }

// DirStatus is the state of a log directory or of the metadata directory.
type DirStatus struct {
	Path  string
	ID    UUID
	State DirState
	// Since is when CheckDirs first observed State. It is zero if the state has never changed.
	Since time.Time
	// Metadata is true if the directory holds the metadata log.
	Metadata bool
	// Slow is true if a write is overdue, but not yet for long enough to count as a stall.
	Slow bool
	// Overdue is how long CheckDirs has seen a write outstanding, or zero.
	Overdue time.Duration
	// WriteOverdue is like Overdue, but does not count the time in fsync.
	WriteOverdue time.Duration
	// WritesSlow is true if buffered writes complete, but have taken a second or more for some time.
	WritesSlow bool
	// SyncsSlow is true if syncs complete, but have taken far longer than on other brokers for some time.
	SyncsSlow bool
	// WritesBlocked is true if a stall affects buffered writes. Otherwise only fsync is stalled, and
	// appends that do not flush still complete.
	WritesBlocked bool
	// Full is true if the directory is full, even if State reports a more severe fault.
	Full bool
}

const (
	// probeFile is written and synced periodically to detect a stalled disk. Apache Kafka ignores
	// it, and a clean shutdown removes it.
	probeFile = ".probe"
	// ballastBytes is the size of probeFile. The space is released if another process fills the
	// disk, so that the metadata log can still record the leader changes.
	ballastBytes = 1 << 20
	// OverdueWarning is the duration from which an outstanding write is reported to operators.
	OverdueWarning = 5 * time.Second
	// slowWrite is the duration from which a buffered write counts as slow. It normally takes microseconds.
	slowWrite = time.Second
	// minSlowPeriod is the minimum time for which writes must be slow, or prompt again, before
	// DirStatus.WritesSlow changes.
	minSlowPeriod = 10 * time.Second
	// overdueLogInterval is the interval at which a write that remains outstanding is logged again.
	overdueLogInterval = time.Minute
)

// The limits of DirStatus.SyncsSlow.
const (
	// slowSync is the duration below which a sync is never slow, so that a sound hard disk can serve beside SSDs.
	slowSync = 50 * time.Millisecond
	// slowSyncFactor is how many times longer than on the other brokers a slow sync takes.
	slowSyncFactor = 4
	// slowSyncPeriod is for how long syncs must be slow, or prompt again. It exceeds the age of the other brokers'
	// latency, which is one check and two heartbeats, so disks that become slow together are not mistaken for one.
	slowSyncPeriod = 12 * time.Second
	// maxSyncRecoveryPeriod limits the time for which syncs must be prompt again after repeated relapses.
	maxSyncRecoveryPeriod = 15 * time.Minute
)

// dirHealth holds the recoverable conditions of a directory.
type dirHealth struct {
	// full stays set until half of the disk reserve is available to producers again, so that
	// leadership does not move back and forth at the limit.
	full            atomic.Bool
	durable         stallDetector // Watches writes including their fsync.
	buffered        stallDetector // Watches writes excluding their fsync.
	slow            slowDetector  // Watches writes excluding their fsync.
	syncLatency     latencyFilter // Of the probes, which also run while the directory has no traffic.
	slowSyncs       slowSyncDetector
	probing         atomic.Bool  // A probe is in flight.
	syncing         atomic.Bool  // The probe in flight has reached its fsync.
	probingBuffered atomic.Bool  // A second probe, which does not sync, is in flight.
	retrying        atomic.Int32 // Number of operations that retryFS is retrying.
	deleting        atomic.Int32 // Number of rolls that retention is waiting for.
	// syncsAwaitingSpace is the number of syncs that retryFS is retrying.
	syncsAwaitingSpace atomic.Int32
	// usesReserveFiles is set from the release of a reserve file until all of them are restored.
	usesReserveFiles atomic.Bool
	hasBallast       atomic.Bool
	probed           bool                           // A probe has been started. Only CheckDirs and Close access it.
	reported         atomic.Pointer[dirStateChange] // Nil until the first state change.
}

// stallDetector turns periodic samples of an outstanding operation into a stall with hysteresis.
type stallDetector struct {
	stalled atomic.Bool
	overdue atomic.Int64  // Nanoseconds for which an operation has been seen outstanding.
	sampled time.Duration // The last result of sample. Only CheckDirs accesses it.
}

// observe records one sample.
func (s *stallDetector) observe(outstanding bool, interval, timeout time.Duration) {
	s.update(s.sample(outstanding, interval), timeout)
}

// sample returns for how long consecutive samples have found an operation outstanding.
func (s *stallDetector) sample(outstanding bool, interval time.Duration) time.Duration {
	s.sampled += interval
	if !outstanding {
		s.sampled = 0
	}
	return s.sampled
}

// update records the age of the oldest outstanding operation, which is zero if there is none.
func (s *stallDetector) update(overdue, timeout time.Duration) {
	previous := time.Duration(s.overdue.Swap(int64(overdue)))
	switch {
	case overdue == 0 && previous <= timeout/2:
		// The write that caused the stall does not end it. A later one must be prompt.
		s.stalled.Store(false)
	case overdue >= timeout:
		s.stalled.Store(true)
	}
}

// slowDetector turns the durations of the probes' operations into a condition with hysteresis.
type slowDetector struct {
	lastWasSlow atomic.Bool // The last completed operation was slow.
	active      atomic.Bool
	pending     time.Duration // For how long lastWasSlow has differed from active.
}

// observe records one check and reports whether the condition has changed.
func (s *slowDetector) observe(interval, period time.Duration) bool {
	slow := s.lastWasSlow.Load()
	s.pending += interval
	if slow == s.active.Load() {
		s.pending = 0
	}
	if s.pending < period {
		return false
	}
	s.pending = 0
	s.active.Store(slow)
	return true
}

// slowSyncDetector is a slowDetector that recovers later after each relapse. A disk that is slow only under the load
// of a leader seems to recover whenever it has yielded, and would otherwise move the leaderships indefinitely.
type slowSyncDetector struct {
	slowDetector
	recoveryPeriod time.Duration // Zero unless the condition has been active recently.
	inactiveFor    time.Duration
}

// observe records one check and reports whether the condition has changed.
func (s *slowSyncDetector) observe(isSlow bool, interval time.Duration) bool {
	s.lastWasSlow.Store(isSlow)
	if s.active.Load() {
		return s.slowDetector.observe(interval, s.recoveryPeriod)
	}
	s.inactiveFor += interval
	if s.inactiveFor > maxSyncRecoveryPeriod {
		s.recoveryPeriod = 0
	}
	if !s.slowDetector.observe(interval, slowSyncPeriod) {
		return false
	}
	s.inactiveFor = 0
	s.recoveryPeriod = min(max(4*s.recoveryPeriod, slowSyncPeriod), maxSyncRecoveryPeriod)
	return true
}

// latencyFilter holds the latest samples of a latency. Their median ignores a single outlier.
type latencyFilter struct {
	mu      sync.Mutex
	samples [3]time.Duration
}

func (f *latencyFilter) add(sample time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	copy(f.samples[1:], f.samples[:])
	f.samples[0] = max(sample, 1) // A coarse clock can measure zero, which stands for no sample.
}

// median returns zero until there are two samples.
func (f *latencyFilter) median() time.Duration {
	f.mu.Lock()
	sorted := f.samples
	f.mu.Unlock()
	slices.Sort(sorted[:])
	return sorted[len(sorted)/2]
}

type dirStateChange struct {
	state DirState
	at    time.Time
}

func (d *logDir) state() DirState {
	switch {
	case d.failed.Load() != nil:
		return DirFailed
	case d.health.durable.stalled.Load(), d.health.buffered.stalled.Load():
		return DirStalled
	case d.health.full.Load():
		return DirFull
	}
	return DirOK
}

// DirState returns the state of the directory that contains the log. It does not block.
func (l *Log) DirState() DirState { return l.logDir().state() }

// WritesBlocked returns DirStatus.WritesBlocked for the log's directory. It does not block.
func (l *Log) WritesBlocked() bool { return l.logDir().health.buffered.stalled.Load() }

// WritesSlow returns DirStatus.WritesSlow for the log's directory. It does not block.
func (l *Log) WritesSlow() bool { return l.logDir().health.slow.active.Load() }

// DirFull returns DirStatus.Full for the log's directory. It does not block.
func (l *Log) DirFull() bool { return l.logDir().health.full.Load() }

// DirStatuses returns the state of each log directory, followed by that of the metadata directory
// if it is separate. It performs no I/O.
func (s *Store) DirStatuses() []DirStatus {
	list := make([]DirStatus, 0, len(s.dirs))
	for _, d := range s.dirs {
		status := DirStatus{Path: d.path, ID: d.id, State: d.state(), Metadata: d.path == s.opts.MetadataDir}
		status.Overdue = time.Duration(d.health.durable.overdue.Load())
		status.WriteOverdue = time.Duration(d.health.buffered.overdue.Load())
		status.WritesSlow = d.health.slow.active.Load()
		status.SyncsSlow = d.health.slowSyncs.active.Load()
		status.WritesBlocked = d.health.buffered.stalled.Load()
		status.Full = d.health.full.Load()
		status.Slow = status.State < DirStalled && status.Overdue > 0
		if last := d.health.reported.Load(); last != nil && last.state == status.State {
			status.Since = last.at
		} else if status.State != DirOK {
			status.Since = s.opts.Clock.Now()
		}
		list = append(list, status)
	}
	return list
}

// CheckDirs updates the directory states and starts the next probes. It must be called every
// interval, from one goroutine, and not after Close. A directory is stalled once a write or a requested
// flush has been outstanding for timeout. Intervals are counted rather than measured, so that a paused
// process is not mistaken for a stalled disk. With Options.ManualScheduling the probes run synchronously;
// otherwise CheckDirs performs no I/O.
func (s *Store) CheckDirs(interval, timeout time.Duration) {
	for _, d := range s.dirs {
		h := &d.health
		retrying := h.retrying.Load() > 0
		syncing := h.syncing.Load()
		probing := h.probing.Load()
		probeIsWriting := probing && !syncing
		isWriting := retrying || probeIsWriting || h.probingBuffered.Load()
		// h.buffered excludes the time in fsync, and h.durable includes it. A write is overdue as
		// soon as a check finds it outstanding, and stalled only after timeout.
		h.buffered.observe(isWriting, interval, timeout)
		overdue := h.durable.sample(retrying || probing, interval)
		// The fsync of one file can hang while the probe succeeds. A flush may write far more than the
		// probe, so a short delay is no sign of a fault.
		if age := d.flushes.checkRunning(interval); age >= min(OverdueWarning, timeout) {
			overdue = max(overdue, age)
		}
		h.durable.update(overdue, timeout)
		if overdue >= OverdueWarning && (overdue-OverdueWarning)%overdueLogInterval < interval {
			d.logger.Warn("a write to the log directory has not completed; check the disk",
				"dir", d.path, "duration", overdue)
		}
		if retrying && h.full.Load() { // The scheduler may be the one that waits for space.
			s.probes.Go(func() { s.scheduler.runDueDeletions() })
		}
		if syncing && h.probingBuffered.CompareAndSwap(false, true) {
			// A stalled fsync does not show whether appends still complete, so test that separately.
			s.probes.Go(func() {
				defer h.probingBuffered.Store(false)
				// Only the duration matters. The next durable probe reports any error.
				_ = d.writeProbe(1 /* size */, nil /* syncing */)
			})
		}
		if d.failed.Load() == nil && h.probing.CompareAndSwap(false, true) {
			h.probed = true
			if s.opts.ManualScheduling {
				d.probe()
			} else {
				s.probes.Go(func() { d.probe() })
			}
		}
		d.reportState(s.opts.Clock.Now(), timeout)
		d.checkWriteSpeed(interval, timeout)
	}
}

// checkWriteSpeed updates DirStatus.WritesSlow and logs a change.
func (d *logDir) checkWriteSpeed(interval, timeout time.Duration) {
	switch {
	case !d.health.slow.observe(interval, max(timeout/2, minSlowPeriod)):
	case d.health.slow.active.Load():
		d.logger.Warn("log directory is slow; its replicas yield to healthy ones until it recovers", "dir", d.path)
	default:
		d.logger.Info("log directory is no longer slow", "dir", d.path)
	}
}

// SyncLatency returns how long a sync takes in the slowest online log directory, or zero if that is unknown.
// It performs no I/O.
func (s *Store) SyncLatency() (latency time.Duration) {
	for _, d := range s.logDirs {
		if d.failed.Load() == nil {
			// A sync that hangs yields no sample.
			latency = max(latency, d.health.syncLatency.median(), time.Duration(d.health.durable.overdue.Load()))
		}
	}
	return latency
}

// CompareSyncLatency updates DirStatus.SyncsSlow and logs a change. peers is the SyncLatency of the other brokers.
// If it is zero, no sync counts as slow. It must be called every interval, from one goroutine, and performs no I/O.
func (s *Store) CompareSyncLatency(peers, interval time.Duration) {
	for _, d := range s.logDirs {
		latency := d.health.syncLatency.median()
		isSlow := peers > 0 && latency >= slowSync && latency/slowSyncFactor >= peers
		switch detector := &d.health.slowSyncs; {
		case !detector.observe(isSlow, interval):
		case isSlow:
			d.logger.Warn("log directory syncs far slower than those of other brokers; check the disk",
				"dir", d.path, "latency", latency, "peerLatency", peers, "recoveryPeriod", detector.recoveryPeriod)
		default:
			d.logger.Info("log directory no longer yields to those of other brokers",
				"dir", d.path, "latency", latency, "peerLatency", peers)
		}
	}
}

// reportState records and logs a state change.
func (d *logDir) reportState(now time.Time, timeout time.Duration) {
	state := d.state()
	previous := DirOK
	if last := d.health.reported.Load(); last != nil {
		previous = last.state
	}
	if state == previous {
		return
	}
	d.health.reported.Store(&dirStateChange{state, now})
	switch state {
	case DirOK:
		d.logger.Info("log directory recovered", "dir", d.path, "previousState", previous.String())
	case DirFull:
		d.logger.Error("log directory is full; its replicas resign until space is freed", "dir", d.path)
	case DirStalled:
		d.logger.Error("log directory is stalled; its replicas yield to healthy ones until it recovers",
			"dir", d.path, "timeout", timeout)
	case DirFailed: // markOffline has logged the cause.
	}
}

// probe checks the free space of a directory and performs one durable write in it:
//
//   - A full directory that seems to have space again writes twice the ballast. If that succeeds, it
//     is no longer full.
//   - A directory that is not full restores the ballast and the reserve files, if any is missing.
//   - Otherwise it writes one byte.
//
// A lack of space marks the directory as full, and a lack of file descriptors changes nothing. Any
// other I/O error takes it offline.
//
// The ballast is the probe file itself, which retryFS deletes to make space on a full disk.
func (d *logDir) probe() {
	defer d.health.probing.Store(false)
	h := &d.health
	size := 1
	free, err := d.availableBytes() // Negative if the disk reserve is in use.
	mayHaveSpace := err != nil || free >= d.recoveryBytes()
	recovering := h.full.Load() && mayHaveSpace
	hasAllReserves := h.hasBallast.Load() && !h.usesReserveFiles.Load()
	switch {
	case err == nil && free < 0:
		h.full.Store(true)
	case recovering:
		size = 2 * ballastBytes // A quota does not show in the free space, so test it with a write.
	case !h.full.Load() && !hasAllReserves:
		size = ballastBytes
	}
	err = d.writeProbe(size, &h.syncing)
	if err == nil && size >= ballastBytes {
		// A lack of inodes does not show in the free space either.
		err = d.restoreReserveFiles(recovering)
	}
	switch {
	case vfs.IsDiskFull(err):
		h.full.Store(true)
	case vfs.IsTooManyOpenFiles(err): // The probe is inconclusive.
	case err != nil:
		d.markOffline(fmt.Errorf("probing the disk: %w", err))
	case size >= ballastBytes:
		h.hasBallast.Store(true)
		if recovering {
			h.full.Store(false)
		}
	}
}

// recoveryBytes returns the space beyond the disk reserve that a full directory needs to recover.
func (d *logDir) recoveryBytes() int64 {
	if d.health.hasBallast.Load() {
		return d.space.reserve.Load() / 2
	}
	return d.space.reserve.Load()/2 + ballastBytes // The recovery writes the ballast.
}

// detectFullAtStartup marks the directory as full if the ballast and one large batch would not fit. The previous
// run may have rejected appends while that little space beyond the reserve was left.
func (d *logDir) detectFullAtStartup() {
	free, err := d.availableBytes()
	if err == nil && free < min(2*ballastBytes, d.recoveryBytes()) {
		d.markFull()
	}
}

// writeProbe durably writes size bytes and then limits the file to ballastBytes. syncing is set
// during the fsync. If it is nil, the write is not synced.
func (d *logDir) writeProbe(size int, syncing *atomic.Bool) error {
	monotonic := clock.WithoutOffset(d.clock)
	start := monotonic.Now()
	f, err := d.directFS.OpenFile(filepath.Join(d.path, probeFile), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	chunk := make([]byte, min(size, 64<<10))
	for pos := 0; pos < size && err == nil; pos += len(chunk) {
		_, err = f.WriteAt(chunk, int64(pos))
		if pos == 0 {
			d.health.slow.lastWasSlow.Store(monotonic.Now().Sub(start) >= slowWrite)
		}
	}
	if size > ballastBytes {
		if length, sizeErr := f.Size(); sizeErr == nil && length > ballastBytes {
			err = errors.Join(err, f.Truncate(ballastBytes))
		}
	}
	if err == nil && syncing != nil {
		syncing.Store(true)
		start = monotonic.Now()
		err = f.Sync()
		d.health.syncLatency.add(monotonic.Now().Sub(start))
		syncing.Store(false)
	}
	return errors.Join(err, f.Close())
}

// markFull records that a write failed for lack of space.
func (d *logDir) markFull() {
	d.health.full.Store(true)
	d.space.untilCheck.Store(0)
}

// removeProbe deletes the probe file at shutdown.
func (d *logDir) removeProbe() {
	if !d.health.probed || d.checkOnline() != nil {
		return
	}
	if err := d.directFS.Remove(filepath.Join(d.path, probeFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.logger.Warn("failed to remove the probe file", "dir", d.path, "error", err)
	}
}
