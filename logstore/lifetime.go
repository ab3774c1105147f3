package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// runningMarkerFile lets startup distinguish a process kill from a power failure. It is written
// once every log in the directory is known to be intact. Its first line is the file's own
// vfs.FS.BootMountID. If that ID is unchanged at startup, all writes of the killed process have
// survived. The ID differs after a reboot or remount and in a copy of the directory.
//
// The second line is the broker epoch. After a kill the broker registers with it, as after a clean
// shutdown, and stays eligible for leadership.
//
// The file is never synced. Losing it only causes a full recovery and an unclean registration.
const runningFile = ".running"

// readRunningMarker reports whether all writes of the previous process survived, and returns its
// broker epoch or -1. It removes a stale marker.
func (s *Store) readLifetime(d *logDir) (intact bool, epoch int64, err error) {
	path := filepath.Join(d.path, runningFile)
	data, err := s.o.FS.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, -1, nil
	}
	if err != nil {
		return false, -1, err
	}
	lifetime, second, _ := strings.Cut(string(data), "\n")
	if lifetime == "" || lifetime != s.o.FS.Lifetime(path) {
		return false, -1, s.o.FS.Remove(path)
	}
	if epoch, err = strconv.ParseInt(second, 10, 64); err != nil {
		epoch = -1
	}
	d.marked.Store(true)
	return true, epoch, nil
}

// SetBrokerEpoch records the broker epoch after each registration. The marker files are updated in
// the background so that a stalled disk cannot block heartbeats.
func (s *Store) Registered(brokerEpoch int64) {
	s.brokerEpoch.Store(brokerEpoch)
	s.epochMoved.Store(true)
	s.bg.wake()
}

// refreshRunningMarkers rewrites the existing markers with the current broker epoch.
func (s *Store) markAnew() {
	for _, d := range s.dirs[:len(s.o.Dirs)] {
		if d.marked.Load() && d.usable() == nil {
			s.mark(d)
		}
	}
}

// writeRunningMarker writes the marker unless it has been invalidated. A write error, such as a
// full disk, disables the marker but leaves the directory online.
func (s *Store) mark(d *logDir) {
	d.markMu.Lock()
	defer d.markMu.Unlock()
	if d.unmarked {
		return
	}
	path := filepath.Join(d.path, runningFile)
	err := writeInPlace(s.o.FS, path, nil, false)
	if lifetime := s.o.FS.Lifetime(path); err == nil && lifetime != "" {
		err = writeInPlace(s.o.FS, path, fmt.Appendf(nil, "%s\n%d", lifetime, s.brokerEpoch.Load()), false)
	}
	if err != nil {
		d.unmarked = true
		d.logger.Warn("failed to write running marker; an unclean shutdown will require full log recovery", "dir", d.path, "err", errors.Join(err, s.o.FS.Remove(path)))
	}
}

// createRunningMarkers writes the marker in each directory that was shut down cleanly or is fully
// recovered. A directory with a corrupt log gets no marker, so every startup recovers it.
func (s *Store) markWhole() {
	for _, d := range s.dirs[:len(s.o.Dirs)] {
		if d.marked.Load() || d.usable() != nil || !d.hadCleanStop && s.anyUnloaded(d) || s.withOfflineLogs()[d] {
			continue
		}
		d.marked.Store(true)
		s.mark(d)
	}
}

// invalidateRunningMarker removes the marker to force a full recovery at the next startup.
func (d *logDir) forgetLifetime() {
	d.markMu.Lock()
	defer d.markMu.Unlock()
	d.unmarked = true
	if d.fs != nil && d.marked.Load() {
		_ = d.fs.Remove(filepath.Join(d.path, runningFile)) // Removal may fail on a failed disk.
	}
}

// recoveryStateIntervalBytes is the segment growth after which the indexes and producer state are
// saved. Recovery after a kill reads at most this much per log, plus the data from one
// flushCheckInterval.
const progressEvery = 16 << 20

// prepareFastRecovery is a periodic task that saves the state needed to recover quickly from a
// process kill.
func (s *Store) easeNextStart(time.Time) {
	s.markWhole()
	for _, l := range s.Logs() {
		if err := l.saveProgress(progressEvery); err != nil && l.usable() == nil {
			l.logger.Error("failed to save indexes and producer snapshot for fast recovery", "err", err)
		}
	}
}

// saveRecoveryState writes the active segment's indexes and then a producer snapshot if the segment
// has grown by minGrowth bytes since the last save. See fastrecovery.go.
func (l *Log) saveProgress(every int64) error {
	segments := l.segments()
	if len(segments) == 0 { // A corrupt log has no segments.
		return nil
	}
	if s := segments.active(); s.size.Load()-s.saved.Load() < every {
		return nil
	}
	l.flushMu.Lock() // Blocks truncation, deletion and segment swaps, but not appends.
	defer l.flushMu.Unlock()
	w, err := l.progress()
	if err != nil || w.s == nil {
		return err
	}
	err = errors.Join(
		writeAt(l.fs, w.s.filePath(indexSuffix), w.offsets, w.offsetsAt),
		writeAt(l.fs, w.s.filePath(timeIndexSuffix), w.times, w.timesAt),
	)
	if err == nil {
		err = writeInPlace(l.fs, l.snapshotPath(w.end), w.producers, false)
	}
	if err == nil && l.progressAt != w.end {
		err = l.dropSnapshots([]int64{l.progressAt}, l.beginsSegment)
	}
	if err != nil {
		return l.ioFailed("writing the indexes of", err)
	}
	l.progressAt = w.end
	w.s.saved.Store(w.size)
	return nil
}

// isSegmentBaseOffset reports whether a segment starts at offset. Producer snapshots at such
// offsets must be kept.
func (l *Log) beginsSegment(offset int64) bool {
	segments := l.segments()
	return segments[segments.floor(offset)].base == offset
}

// recoveryState is a consistent capture of the active segment's new index entries and the producer
// state.
type progress struct {
	s                  *segment
	size, end          int64
	offsets, times     []byte
	offsetsAt, timesAt int64 // Write positions in the index files.
	producers          []byte
}

func (l *Log) progress() (w progress, err error) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.usable(); err != nil {
		return w, err
	}
	w = progress{s: l.segments().active(), end: l.leo.Load(), producers: l.producers.snapshot()}
	w.size = w.s.size.Load()
	w.s.indexMu.Lock()
	defer w.s.indexMu.Unlock()
	w.offsets, w.offsetsAt = w.s.offsets.unwritten()
	w.times, w.timesAt = w.s.times.unwritten()
	return w, nil
}
