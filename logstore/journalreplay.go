package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"minikafka/logstore/internal/journal"
)

// Startup replays a directory's journal before any log is loaded, so recovery sees only segments. A replay writes the
// bytes that the segments had, and can be repeated until the journal is emptied.
//
// A journal that cannot be replayed is set aside. The markers in the partition directories then name a journal that
// does not exist, which shows each log that it may have lost its last records (checkJournalMarker).

// replayJournal completes the segments with the entries of the journal, and empties it. After an error, the journal
// is unchanged.
func (d *logDir) replayJournal(aside *setAsideIndex) error {
	contents, readErr := journal.Read(d.fs, d.journalPath())
	switch {
	case errors.Is(readErr, fs.ErrNotExist):
		return nil
	case readErr != nil && !errors.Is(readErr, journal.ErrCorrupt):
		return readErr
	case d.hadCleanShutdown && len(contents.Entries) > 0:
		// This broker empties the journal before it marks a shutdown as clean.
		readErr = errors.New("another broker has used the directory after an unclean shutdown")
	default:
		if err := d.writeEntries(contents.Entries, contents.ID); err != nil {
			return err
		}
	}
	if readErr == nil {
		d.journal.id = contents.ID
		if contents.IsEmpty {
			return nil
		}
		return d.emptyJournal()
	}
	if d.hadCleanShutdown && len(contents.Entries) == 0 {
		d.logger.Warn("deleting a corrupt journal, which a clean shutdown has left empty", "file", d.journalPath())
		return errors.Join(d.fs.Remove(d.journalPath()), d.fs.SyncDir(d.path))
	}
	path := filepath.Join(d.path, fmt.Sprintf("journal-%016x%s", randomID(), invalidSuffix))
	d.logger.Error("the journal cannot be replayed; after a power failure, it may have had acknowledged records",
		"file", d.journalPath(), "keptAs", path, "error", readErr)
	if err := d.fs.Rename(d.journalPath(), path); err != nil {
		return err
	}
	aside.add(path)
	return d.fs.SyncDir(d.path)
}

// writeEntries durably writes the entries whose logs still have their marker.
func (d *logDir) writeEntries(entries []journal.Entry, id uint64) error {
	type source struct {
		log     string
		token   uint64
		segment int64
	}
	// Join adjacent entries, because a segment can have thousands.
	ranges := map[source][]journal.Entry{}
	var sources []source
	for _, e := range entries {
		key := source{e.Log, e.Token, e.Segment}
		list := ranges[key]
		if len(list) == 0 {
			sources = append(sources, key)
		} else if last := &list[len(list)-1]; last.Position+int64(len(last.Data)) == e.Position {
			last.Data = append(last.Data, e.Data...)
			continue
		}
		ranges[key] = append(list, e)
	}
	var written []string
	for _, s := range sources {
		dir := filepath.Join(d.path, filepath.Base(s.log))
		path := filepath.Join(dir, segmentFileName(s.segment, logSuffix))
		_, err := d.fs.Stat(filepath.Join(dir, journalMarkerName(id, s.token)))
		for i := 0; i < len(ranges[s]) && err == nil; i++ {
			err = writeAt(d.fs, path, ranges[s][i].Data, ranges[s][i].Position)
		}
		// Loading the log reports a segment that is missing although its marker exists.
		if err == nil {
			written = append(written, path)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if len(written) > 0 {
		d.logger.Info("replayed the journal", "file", d.journalPath(), "segments", len(written))
	}
	sync := func(path string) error { return syncFile(d.fs, path) }
	return eachConcurrently(written, d.flushes.limit(closeConcurrency), sync)
}

// ownsMarker reports whether the marker with the given name belongs to the journal. If so, startup has replayed it.
func (j *dirJournal) ownsMarker(name string) bool {
	return strings.HasPrefix(name, fmt.Sprintf("%s%016x-", journalMarkerPrefix, j.id))
}

// removeJournalMarkers deletes the markers of a log that has been loaded. A failed load keeps them for the next one.
func (l *logLoader) removeJournalMarkers() error {
	dir := l.path().get()
	for _, name := range l.onDisk.markers {
		isLost := !l.logDir().journal.ownsMarker(name)
		// Without a replay, the page cache may have the only copy of acknowledged records.
		for i := l.loaded.floor(l.recoveryPoint.Load()); isLost && i < len(l.loaded); i++ {
			if err := l.loaded[i].sync(false); err != nil {
				return err
			}
		}
		err := l.fs.Remove(filepath.Join(dir, name))
		if err == nil && isLost { // A power failure would otherwise report the loss again.
			err = l.fs.SyncDir(dir)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkJournalMarker reports that the log may have lost its last records if the marker with the given name belongs to
// a journal that was not replayed.
func (l *logLoader) checkJournalMarker(name string) {
	d := l.logDir()
	if d.journal.ownsMarker(name) || l.checkpoint.cleanShutdown || l.env.standalone {
		return
	}
	cause := fmt.Errorf("%s is missing or corrupt after an unclean shutdown", d.journalPath())
	if l.checkpoint.writesIntact {
		l.logger.Warn("the journal is lost, but the log is complete", "error", cause)
		return
	}
	l.logger.Error("the log may have lost its last records",
		"hasCompletePeer", l.replicas.HasCompletePeer, "error", cause)
	l.env.integrity.corruptions.Add(1)
	l.journal.wasLost.Store(true)
	switch loss := (&JournalLoss{l.lossReports(), l.checkpoint.recoveryPoint, cause}); {
	case l.replicas.IsCopy:
	case l.replicas.HasCompletePeer:
		l.journal.unreported.Store(loss)
	default:
		loss.Report()
	}
}

// JournalLoss describes a log that may have lost its last records with the journal.
type JournalLoss struct {
	reports lossReports
	offset  int64
	cause   error
}

// Report writes a loss report.
func (j *JournalLoss) Report() {
	j.reports.write(j.offset, "may have lost its last records, and then reuses their offsets", j.cause)
}
