package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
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
const runningMarkerFile = ".running"

// readRunningMarker reports whether all writes of the previous process survived, and returns its
// broker epoch or -1. It removes a stale marker.
func (d *logDir) readRunningMarker() (intact bool, epoch int64, err error) {
	path := filepath.Join(d.path, runningMarkerFile)
	data, err := d.fs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, -1, nil
	}
	if vfs.IsUnreadable(err) {
		return false, -1, d.fs.Remove(path)
	}
	if err != nil {
		return false, -1, err
	}
	bootMountID, epochLine, _ := strings.Cut(string(data), "\n")
	if bootMountID == "" || bootMountID != d.fs.BootMountID(path) {
		return false, -1, d.fs.Remove(path)
	}
	epoch, err = strconv.ParseInt(epochLine, 10, 64)
	if err != nil {
		epoch = -1
	}
	d.hasMarker.Store(true)
	return true, epoch, nil
}

// SetBrokerEpoch records the broker epoch after each registration. The marker files are updated in
// the background so that a stalled disk cannot block heartbeats.
func (s *Store) SetBrokerEpoch(brokerEpoch int64) {
	s.brokerEpoch.Store(brokerEpoch)
	s.brokerEpochDirty.Store(true)
	s.scheduler.wake()
}

// refreshRunningMarkers rewrites the existing .running files with the current broker epoch.
func (s *Store) refreshRunningMarkers() {
	s.forEachDir("refresh marker", func(d *logDir) {
		if d.hasMarker.Load() && d.checkOnline() == nil {
			s.writeRunningMarker(d)
		}
	})
}

// writeRunningMarker writes the .running file, which enables fast recovery, unless it has been
// invalidated. A write error, such as a full disk, disables the file but leaves the directory
// online.
func (s *Store) writeRunningMarker(d *logDir) {
	d.markerMu.Lock()
	defer d.markerMu.Unlock()
	if d.markerDisabled {
		return
	}
	path := filepath.Join(d.path, runningMarkerFile)
	if err := writeMarkerFile(s.opts.FS, path, s.brokerEpoch.Load()); err != nil {
		d.markerDisabled = true
		d.logger.Warn("failed to write running marker; an unclean shutdown will require full log recovery",
			"dir", d.path, "error", errors.Join(err, s.opts.FS.Remove(path)))
	}
}

// writeMarkerFile creates or updates a running marker. A kill at any point leaves an existing marker
// valid: the file is not truncated first, and the epoch has a fixed width, so one write replaces it.
func writeMarkerFile(fsys vfs.FS, path string, brokerEpoch int64) error {
	// The ID includes the file's inode, so the file must exist first.
	f, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	var content []byte
	if bootMountID := fsys.BootMountID(path); bootMountID != "" {
		content = fmt.Appendf(nil, "%s\n%019d", bootMountID, brokerEpoch)
	}
	return layout.OverwriteFile(fsys, path, content, false)
}

// createRunningMarkers writes the marker in each directory that was shut down cleanly or is fully
// recovered. A directory with a corrupt log gets no marker, so every startup recovers it.
func (s *Store) createRunningMarkers() {
	s.forEachDir("create marker", func(d *logDir) {
		if d.hasMarker.Load() || d.checkOnline() != nil || !s.isRecovered(d) || s.dirsWithOfflineLogs()[d] {
			return
		}
		d.hasMarker.Store(true)
		s.writeRunningMarker(d)
	})
}

// isRecovered reports whether all logs in d are known to be intact. Logs that were never loaded are intact
// only if the previous shutdown was clean.
func (s *Store) isRecovered(d *logDir) bool { return d.hadCleanShutdown || !s.hasUnloadedLogs(d) }

// invalidateRunningMarker removes the .running file to force a full recovery at the next startup.
func (d *logDir) invalidateRunningMarker() {
	d.markerMu.Lock()
	defer d.markerMu.Unlock()
	d.markerDisabled = true
	if d.fs != nil && d.hasMarker.Load() {
		// Ignore the error, because the disk may already have failed.
		_ = d.fs.Remove(filepath.Join(d.path, runningMarkerFile))
	}
}

// recoveryStateIntervalBytes is the segment growth after which the indexes and producer state are
// saved. Recovery after a kill reads at most this much per log, plus the data from one
// maintenanceInterval.
const recoveryStateIntervalBytes = 16 << 20

// prepareFastRecovery is a periodic task that saves the state needed to recover quickly from a
// process kill.
func (s *Store) prepareFastRecovery(time.Time) {
	s.createRunningMarkers()
	s.forEachLog("recovery state", func(l *Log) {
		if l.DirState() != DirOK {
			return // The write would block the scheduler.
		}
		if err := l.saveRecoveryState(recoveryStateIntervalBytes); err != nil && l.checkOnline() == nil {
			l.logger.Error("failed to save indexes and producer snapshot for fast recovery", "error", err)
		}
	})
}

// saveRecoveryState writes the active segment's indexes and then a producer snapshot if the segment
// has grown by minGrowth bytes since the last save. See fastrecovery.go.
func (l *Log) saveRecoveryState(minGrowth int64) error {
	segments := l.segments()
	if len(segments) == 0 { // A corrupt log has no segments.
		return nil
	}
	if s := segments.active(); s.size.Load()-s.savedSize.Load() < minGrowth {
		return nil
	}
	// Holding flushMu blocks truncation, deletion and segment swaps, but not appends.
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	state, err := l.captureRecoveryState()
	if err != nil || state.segment == nil {
		return err
	}
	// Fast recovery verifies the time and transaction indexes below the snapshot with the manifest.
	if err := l.saveManifest(); err != nil {
		return err
	}
	err = errors.Join(
		layout.WriteAt(l.fs, state.segment.filePath(layout.IndexSuffix), state.offsets, state.offsetsPos),
		layout.WriteAt(l.fs, state.segment.filePath(layout.TimeIndexSuffix), state.times, state.timesPos),
	)
	if err == nil {
		err = layout.WriteInPlace(l.fs, l.snapshots().path(state.end), state.producers, false /* sync */)
	}
	if err == nil && l.recoverySnapshot != state.end {
		// Producer snapshots at the base offset of a segment must be kept.
		segments = l.segments()
		isBase := func(offset int64) bool { return segments[segments.floor(offset)].base == offset }
		err = l.snapshots().remove([]int64{l.recoverySnapshot}, isBase)
	}
	if err != nil {
		return l.handleIOError("writing the indexes of", err)
	}
	l.recoverySnapshot = state.end
	state.segment.savedSize.Store(state.size)
	return nil
}

// recoveryState is a consistent capture of the active segment's new index entries and the producer
// state.
type recoveryState struct {
	segment              *segment
	size, end            int64
	offsets, times       []byte
	offsetsPos, timesPos int64 // Write positions in the index files.
	producers            []byte
}

func (l *Log) captureRecoveryState() (state recoveryState, err error) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.checkOnline(); err != nil {
		return state, err
	}
	state = recoveryState{segment: l.segments().active(), end: l.leo.Load(), producers: l.producers.EncodeSnapshot()}
	state.size = state.segment.size.Load()
	state.segment.indexMu.Lock()
	defer state.segment.indexMu.Unlock()
	state.offsets, state.offsetsPos = state.segment.offsetIndex.TakeUnwritten()
	state.times, state.timesPos = state.segment.timeIndex.TakeUnwritten()
	return state, nil
}
