package logstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/spec/deletedtopic"
)

// deletionRecordFile has one line of JSON, one with its CRC-32C, and later a trailer with the end of the last
// hold. Any version of Mini Kafka or Apache Kafka deletes a file with such a name when it loads a log, so a
// crash before the directory's rename leaves no trace.
const deletionRecordFile = "00000000000000000000.deletion" + deletedSuffix

// trailerFormat has a fixed width, so that one write in place replaces the trailer.
const trailerFormat = "%020d\n"

const (
	// A record is synced only if its log is older than minSyncedLogAge, and is retained for at least
	// minSyncedRetention. A test suite that creates and deletes topics then waits for no fsync.
	minSyncedLogAge    = 5 * time.Second
	minSyncedRetention = time.Minute
)

// deletionRecord is the content of deletionRecordFile. The field names are part of the format.
type deletionRecord struct {
	deletedtopic.Log
	Segments []retainedSegment `json:"segments"` // Sorted by base offset.

	isSettled   bool  // The file has a trailer.
	heldUntilMs int64 // The trailer, in Unix ms.
}

type retainedSegment struct {
	Base int64 `json:"base"`
	Size int64 `json:"size"`
}

// closeAndRecordDeletion closes the log, completes record.Replica and writes the deletion record.
func (l *Log) closeAndRecordDeletion(record *deletedtopic.Log, maySync bool) error {
	defer l.lockWrites()()
	d := l.logDir()
	if err := d.checkOnline(); err != nil {
		return err
	}
	if d.health.full.Load() {
		return fmt.Errorf("%w: %s", ErrDiskFull, d.path)
	}
	segments := l.describeReplica(&record.Replica)
	l.offline.CompareAndSwap(nil, &offlineError{errClosed})
	line, err := json.Marshal(deletionRecord{Log: *record, Segments: segments})
	if err != nil {
		return err
	}
	isOld := l.dirDurable || l.clock.Now().Sub(time.UnixMilli(l.lastFlush.Load())) > minSyncedLogAge
	sync := isOld && record.Replica.LogEnd > 0 && record.Topic.RetentionMs >= minSyncedRetention.Milliseconds()
	data := fmt.Appendf(line, "\n%08x\n", crc32.Checksum(line, castagnoli))
	return l.env.retry.writeDeletionRecord(l.path().get(), data, sync && maySync)
}

// writeDeletionRecord waits for file descriptors, but not for disk space, which the deletion may have to free.
func (r *retryFS) writeDeletionRecord(dir string, data []byte, sync bool) error {
	const minAttempts = 20 // These are made even during startup and shutdown.
	for attempt := 1; ; attempt++ {
		err := overwriteFile(r.FS, filepath.Join(dir, deletionRecordFile), data, sync)
		if err == nil && sync {
			err = r.FS.SyncDir(dir)
		}
		if !vfs.IsTooManyOpenFiles(err) || attempt >= minAttempts && !r.enabled.Load() {
			return err
		}
		if !r.files.closeIdle() {
			time.Sleep(exhaustionBackoff)
		}
	}
}

// describeReplica sets the fields of r that the log knows, and returns its segments. The caller holds appendMu.
func (l *Log) describeReplica(r *deletedtopic.Replica) (segments []retainedSegment) {
	r.LogStart, r.LogEnd = l.logStart.Load(), l.leo.Load()
	for _, s := range l.segments() {
		segments = append(segments, retainedSegment{s.base, s.size.Load()})
	}
	if err := l.checkOnline(); err != nil {
		// Loading may have stopped at any segment. The records below the high watermark are worth reading anyway.
		r.Fault = "its log was offline: " + err.Error()
		r.LogEnd = max(r.LogEnd, r.HighWatermark)
		segments = listSegmentFiles(l.fs, l.path().get())
	} else if l.Condition().HasLostEnd {
		r.Fault = "it had lost the end of its log"
	}
	r.HighWatermark = min(max(r.HighWatermark, r.LogStart), r.LogEnd)
	r.ValidEnd = r.LogEnd
	r.IsCompacted = l.cleanedTo.Load() >= 0 || l.config.Load().CleanupCompact
	if c := l.Condition(); c.HasValidEnd {
		r.ValidEnd = min(r.ValidEnd, max(c.ValidEnd, r.LogStart))
	}
	for _, c := range l.corruption.list() {
		if c.kind != suspectedGap || !l.config.Load().CleanupCompact {
			r.ValidEnd = min(r.ValidEnd, max(c.Offset, r.LogStart))
		}
	}
	for _, e := range slices.Backward(l.epochs.entries()) {
		if e.StartOffset < r.LogEnd {
			r.Epochs = append(r.Epochs, deletedtopic.Epoch{Epoch: e.Epoch, Start: e.StartOffset})
		}
		if e.StartOffset < r.HighWatermark {
			break
		}
	}
	slices.Reverse(r.Epochs)
	for _, s := range segments {
		r.Bytes += s.Size
	}
	return segments
}

// listSegmentFiles returns the segments whose files can be listed.
func listSegmentFiles(fsys vfs.FS, dir string) (segments []retainedSegment) {
	entries, _ := fsys.ReadDir(dir) // Reads of the retained log report the missing segments.
	for _, e := range entries {
		if base, suffix, ok := parseSegmentFileName(e.Name()); ok && suffix == logSuffix {
			if info, err := e.Info(); err == nil {
				segments = append(segments, retainedSegment{base, info.Size()})
			}
		}
	}
	return segments
}

// readDeletionRecord reads the record of the retained log in dir.
func readDeletionRecord(fsys vfs.FS, dir string) (*deletionRecord, error) {
	data, err := fsys.ReadFile(filepath.Join(dir, deletionRecordFile))
	if err != nil {
		return nil, err
	}
	line, rest, _ := bytes.Cut(data, []byte("\n"))
	trailer, isIntact := bytes.CutPrefix(rest, fmt.Appendf(nil, "%08x\n", crc32.Checksum(line, castagnoli)))
	if !isIntact {
		return nil, errChecksum
	}
	record := &deletionRecord{isSettled: len(trailer) > 0}
	record.heldUntilMs, _ = strconv.ParseInt(string(bytes.TrimSpace(trailer)), 10, 64) // A torn trailer is no hold.
	return record, json.Unmarshal(line, record)
}

// writeDeletionTrailer replaces the trailer of the record in dir. It does nothing if the log has been removed.
func writeDeletionTrailer(fsys vfs.FS, dir string, heldUntil time.Time) error {
	path := filepath.Join(dir, deletionRecordFile)
	data, err := fsys.ReadFile(path)
	if err == nil {
		position := bytes.IndexByte(data, '\n') + len("\n00000000\n")
		err = writeAt(fsys, path, fmt.Appendf(nil, trailerFormat, max(heldUntil.UnixMilli(), 0)), int64(position))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
