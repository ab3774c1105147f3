package logstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/spec/diskusage"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// This file lists the deleted and stray logs of a log directory, and deletes stray logs on request.
// It reads the directory each time, because operators may remove stray logs by hand. A failed read
// never takes the directory offline.

const (
	// endScanTime bounds the time that one listing spends on finding the ends of stray logs. The next
	// listing continues.
	endScanTime = 500 * time.Millisecond
	// strayTotalsWait is the time for which StrayTotals waits for a listing.
	strayTotalsWait = 200 * time.Millisecond
	// Totals are reused for strayTotalsCostFactor times the duration of their listing, within these
	// bounds, so that scraping a directory with many partitions stays cheap.
	minStrayTotalsAge, maxStrayTotalsAge = time.Second, time.Minute
	strayTotalsCostFactor                = 1000
)

// inactiveLogs caches the properties of a directory's deleted and stray logs.
type inactiveLogs struct {
	mu   sync.Mutex              // Serializes listings.
	logs map[string]*inactiveLog // By directory name.

	totals     atomic.Pointer[StrayTotal]
	refreshing atomic.Bool
}

type inactiveLog struct {
	diskusage.StrayLog
	modified time.Time // Of the log's directory.
	// segments holds the paths of the non-empty segments that scanEnd has yet to read.
	segments []string
	// lacksTimestamp reports that the largest timestamp of a segment is unknown.
	lacksTimestamp bool
	// position and scanned are the progress of scanEnd in the first of segments.
	position   int64
	scanned    diskusage.LogEnd
	unreadable bool
}

// StrayTotal summarizes the stray logs of a log directory.
type StrayTotal struct {
	Path        string
	Logs        int
	ReplicaLost int // The number of these logs that MarkReplicaLost renamed.
	Bytes       int64
	VolumeBytes int64 // The capacity of the file system, or 0 if it is unknown.

	expires time.Time
}

// MarkReassigned is like MarkStray for a log whose partition exists but has no replica on this
// broker. It records that in the directory's name; see diskusage.StrayLog.Reassigned.
func (s *Store) MarkReassigned(tp TopicPartition) error {
	return s.markStrayWithSuffix(tp, layout.ReassignedDirSuffix)
}

// MarkReplicaLost is like MarkStray for a log whose replica is missing from the cluster metadata although it
// was neither deleted nor reassigned. It records that in the directory's name; see StrayTotal.ReplicaLost.
func (s *Store) MarkReplicaLost(tp TopicPartition) error {
	return s.markStrayWithSuffix(tp, layout.ReplicaLostDirSuffix)
}

// DiskUsage describes the log directory with the given path. It returns an error if the directory is
// unknown, offline, stalled or unreadable.
func (s *Store) DiskUsage(path string) (diskusage.Dir, error) {
	d, err := s.logDirs.responsive(path)
	if err != nil {
		return diskusage.Dir{}, err
	}
	usage, err := d.listInactiveLogs(endScanTime)
	usage.LossFiles = []diskusage.LossFile{}
	for _, file := range s.SetAsideFiles() {
		if filepath.Dir(file) == d.path {
			if f, exists := d.describeLossFile(file); exists {
				usage.LossFiles = append(usage.LossFiles, f)
			}
		}
	}
	return usage, err
}

// StrayTotals returns a recent summary for each log directory that has been listed. It does not block
// on a stalled disk.
func (s *Store) StrayTotals() (totals []StrayTotal) {
	dirs := s.logDirs
	listed := make(chan struct{}, len(dirs))
	pending := 0
	for _, d := range dirs {
		t := d.inactive.totals.Load()
		isRecent := t != nil && s.opts.Clock.Now().Before(t.expires)
		if isRecent || d.state() >= DirStalled || d.inactive.refreshing.Swap(true) {
			continue
		}
		pending++
		go func() {
			// The previous totals remain after an error.
			_, _ = d.listInactiveLogs(0 /* scanTime */)
			d.inactive.refreshing.Store(false)
			listed <- struct{}{}
		}()
	}
	timer := s.opts.Clock.NewTimer(strayTotalsWait)
	defer timer.Stop()
	for ; pending > 0; pending-- {
		select {
		case <-listed:
		case <-timer.C():
			pending = 0
		}
	}
	for _, d := range dirs {
		if t := d.inactive.totals.Load(); t != nil {
			totals = append(totals, *t)
		}
	}
	return totals
}

// listInactiveLogs lists the deleted and stray logs of d and updates its totals. It searches for
// the ends of reassigned logs for at most scanTime.
func (d *logDir) listInactiveLogs(scanTime time.Duration) (diskusage.Dir, error) {
	d.inactive.mu.Lock()
	defer d.inactive.mu.Unlock()
	start := d.clock.Now()
	entries, err := d.fs.ReadDir(d.path)
	if err != nil {
		return diskusage.Dir{}, err
	}
	usage := diskusage.Dir{Volume: vfs.VolumeID(d.fs, d.path)}
	total := &StrayTotal{Path: d.path}
	if capacity, _, err := d.fs.Space(d.path); err == nil {
		total.VolumeBytes = capacity
		usage.ReservedBytes = min(diskReserveBytes, capacity/diskReserveDivisor)
	}
	logs := map[string]*inactiveLog{}
	for _, e := range entries {
		l := d.describeInactiveLog(e)
		if l == nil {
			continue
		}
		logs[l.Name] = l
		if !strings.HasSuffix(l.Name, layout.StrayDirSuffix) {
			usage.DeletingBytes += l.Bytes
			continue
		}
		needsEnd := l.Reassigned && l.End == nil && !l.unreadable
		if needsEnd && scanTime > 0 {
			l.unreadable = d.scanEnd(l, start.Add(scanTime)) != nil
		}
		usage.Strays = append(usage.Strays, l.StrayLog)
		total.Logs++
		if l.ReplicaLost {
			total.ReplicaLost++
		}
		total.Bytes += l.Bytes
	}
	now := d.clock.Now()
	total.expires = now.Add(min(max(strayTotalsCostFactor*now.Sub(start), minStrayTotalsAge), maxStrayTotalsAge))
	d.inactive.logs = logs
	d.inactive.totals.Store(total)
	return usage, nil
}

// describeInactiveLog returns nil unless e is a stray or deleted log. The caller holds
// d.inactive.mu.
func (d *logDir) describeInactiveLog(e fs.DirEntry) *inactiveLog {
	name := e.Name()
	isInactive := strings.HasSuffix(name, layout.StrayDirSuffix) || strings.HasSuffix(name, layout.DeleteDirSuffix)
	if !e.IsDir() || !isInactive {
		return nil
	}
	tp, _, parseErr := layout.ParseDirName(name)
	info, err := e.Info()
	if parseErr != nil || err != nil {
		return nil
	}
	if l := d.inactive.logs[name]; l != nil && l.modified.Equal(info.ModTime()) {
		return l
	}
	l := &inactiveLog{modified: info.ModTime(), scanned: diskusage.LogEnd{Epoch: -1}}
	l.StrayLog = diskusage.StrayLog{
		Name: name, Topic: tp.Topic, Partition: tp.Partition,
		Reassigned:  strings.HasSuffix(name, layout.ReassignedDirSuffix),
		ReplicaLost: strings.HasSuffix(name, layout.ReplicaLostDirSuffix),
	}
	path := filepath.Join(d.path, name)
	if id, err := layout.ReadPartitionMetadata(d.fs, path); err == nil {
		l.TopicID = id
	}
	files, err := d.fs.ReadDir(path)
	l.unreadable = err != nil
	for _, f := range files {
		info, err := f.Info()
		if err != nil {
			l.unreadable = true
			continue
		}
		if _, suffix, ok := layout.ParseSegmentFileName(f.Name()); ok && suffix == layout.LogSuffix && info.Size() > 0 {
			l.Bytes += info.Size()
			l.segments = append(l.segments, filepath.Join(path, f.Name()))
		}
	}
	data, _ := d.fs.ReadFile(filepath.Join(path, manifestFile)) // Without it, all segments are read.
	if m := parseManifest(data); m != nil {
		l.skipSegmentsIn(m, path)
	}
	return l
}

// skipSegmentsIn takes the largest timestamps of the first segments from the manifest of the log in dir.
// Their time indexes are no alternative, because only the batches can confirm those.
func (l *inactiveLog) skipSegmentsIn(m *manifest, dir string) {
	for _, s := range m.Segments {
		name := layout.SegmentFileName(s.Base, layout.LogSuffix)
		isNext := len(l.segments) > 1 && l.segments[0] == filepath.Join(dir, name)
		if isNext && s.Size >= 0 && s.MaxTimestamp != 0 {
			l.addTimestamp(s.MaxTimestamp)
			l.segments = l.segments[1:]
		}
	}
}

// scanEnd sets l.End, unless deadline passes first. It returns an error if the end cannot be determined.
func (d *logDir) scanEnd(l *inactiveLog, deadline time.Time) error {
	for len(l.segments) > 0 {
		if err := d.scanNextSegment(l, deadline); !errors.Is(err, io.EOF) {
			return err
		}
		l.segments = l.segments[1:]
		l.position = 0
	}
	l.End = new(l.scanned)
	return nil
}

// scanNextSegment continues in the first of l.segments. It returns io.EOF at its end, and nil at the deadline.
func (d *logDir) scanNextSegment(l *inactiveLog, deadline time.Time) error {
	f, err := d.fs.OpenFile(l.segments[0], os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	size, err := f.Size()
	if err != nil {
		return err
	}
	scanner := segmentfile.ScanHeaders(f, l.position, size)
	defer scanner.Release()
	for d.clock.Now().Before(deadline) {
		h, err := scanner.Next()
		// A torn batch could also be a corrupt length that hides later records, so it is an error.
		if err != nil {
			return err
		}
		l.position = h.EndPosition()
		l.scanned.Offset = h.LastOffset + 1
		l.scanned.Epoch = h.LeaderEpoch
		if h.LeaderEpoch >= 0 { // A legacy message set has another header.
			l.scanned.CRC = protocol.Batch(scanner.Buffered()).CRC()
		}
		l.addTimestamp(h.MaxTimestamp)
	}
	return nil
}

// addTimestamp updates the log's largest timestamp. A timestamp that is not positive makes it unknown.
func (l *inactiveLog) addTimestamp(timestamp int64) {
	l.scanned.MaxTimestamp = max(l.scanned.MaxTimestamp, timestamp)
	if timestamp <= 0 {
		l.lacksTimestamp = true
	}
	if l.lacksTimestamp {
		l.scanned.MaxTimestamp = 0
	}
}

// DeleteStray deletes the stray log at path, in the background. It returns nil if the log no longer
// exists, and an error for a path that does not name a stray log of this store.
func (s *Store) DeleteStray(path string) error {
	d, err := s.logDirs.responsive(filepath.Dir(path))
	if err != nil {
		return err
	}
	name := filepath.Base(path)
	tp, suffix, err := layout.ParseDirName(name)
	if err != nil || suffix != layout.StrayDirSuffix || path != filepath.Clean(path) {
		return fmt.Errorf("%s is not a stray log", path)
	}
	path = filepath.Join(d.path, name) // The store's paths are relative if the configured directory is.
	s.strayMu.Lock()
	defer s.strayMu.Unlock()
	// The rename is durable first, so that a crash cannot leave a part of the log for RestoreStray.
	deleted, err := renameAside(s.opts.FS, path, filepath.Join(d.path, tp.SuffixedDirName(layout.DeleteDirSuffix)))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = s.opts.FS.SyncDir(d.path)
	}
	if err != nil {
		return fmt.Errorf("failed to delete stray log %s: %w", path, err)
	}
	s.strays.updateCandidates(tp, func(logs []strayLog) []strayLog {
		return slices.DeleteFunc(logs, func(l strayLog) bool { return l.path == path })
	})
	if t := d.inactive.totals.Load(); t != nil {
		expired := *t
		expired.expires = time.Time{}
		d.inactive.totals.Store(&expired)
	}
	s.scheduleDirDeletion(d, tp, deleted, 0 /* delay */)
	s.opts.Logger.Info("deleting stray log", "stray", path)
	return nil
}
