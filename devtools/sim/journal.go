package sim

import (
	"bytes"
	"encoding/binary"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
)

// This file watches the writes to the brokers' journals, so that a run can show which cases it has covered.

// JournalEvent is something that happens to a journal that has entries.
type JournalEvent int

// The events from JournalTruncation on count only if all nodes lose power while the journal still has the entries
// that preceded them.
const (
	JournalWrite JournalEvent = iota
	JournalCheckpoint
	// JournalInterruptedCheckpoint is a power failure of all nodes while both files of a journal have entries.
	JournalInterruptedCheckpoint
	JournalTruncation
	JournalLargeWrite
	JournalTopicDeletion
	JournalReassignment // The broker has lost its replica.
	JournalDirMove
	journalEventCount
)

func (e JournalEvent) String() string {
	return [journalEventCount]string{
		"writes", "checkpoints", "interrupted checkpoints", "truncations", "large writes", "topic deletions",
		"reassignments", "moves between directories",
	}[e]
}

// JournalCounts holds the number of occurrences of each JournalEvent.
type JournalCounts [journalEventCount]int

// Add adds other to c.
func (c *JournalCounts) Add(other JournalCounts) {
	for event, n := range other {
		c[event] += n
	}
}

// journalWatcher is a broker's disk as its log store sees it.
type journalWatcher struct {
	vfs.FS
	broker *brokerNode
}

func (w journalWatcher) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := w.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasPrefix(filepath.Base(name), ".journal-") || flag == os.O_RDONLY {
		return f, err
	}
	watched := &journalFile{File: f, broker: w.broker}
	w.broker.journalFiles = append(w.broker.journalFiles, watched)
	return watched, nil
}

// journalFile is a file of a journal that is open for writing.
type journalFile struct {
	vfs.File
	broker    *brokerNode
	hasFrames bool
	logs      []partitionID // The logs with entries that are not canceled.
	events    JournalCounts // What has happened to logs with entries in the file.
}

func (f *journalFile) WriteAt(data []byte, position int64) (int, error) {
	const frameHeaderSize = 16
	switch isFrame := !bytes.HasPrefix(data, make([]byte, frameHeaderSize)); {
	case isFrame:
		f.recordFrame(data)
	case len(data) == frameHeaderSize: // Longer runs of zeros extend the file.
		f.recordEmptied()
	}
	return f.File.WriteAt(data, position)
}

func (f *journalFile) Truncate(size int64) error {
	f.recordEmptied()
	return f.File.Truncate(size)
}

func (f *journalFile) Sync() error {
	err := f.File.Sync()
	isOtherHalf := func(other *journalFile) bool {
		return other != f && other.hasFrames && filepath.Dir(other.Name()) == filepath.Dir(f.Name())
	}
	if f.hasFrames && slices.ContainsFunc(f.broker.journalFiles, isOtherHalf) {
		f.broker.maybeInterruptCheckpoint()
	}
	return err
}

func (f *journalFile) recordFrame(frame []byte) {
	f.hasFrames = true
	f.broker.scenario.journal[JournalWrite]++
	for _, h := range f.broker.trackedReplicas {
		// An entry has the partition index and then the topic ID. A cancellation has no topic ID.
		key := append(binary.BigEndian.AppendUint32(nil, uint32(h.id.partition)), h.id.topic[:]...)
		if !slices.Contains(f.logs, h.id) && bytes.Contains(frame, key) {
			f.logs = append(f.logs, h.id)
		}
	}
}

func (f *journalFile) recordEmptied() {
	if f.hasFrames {
		f.broker.scenario.journal[JournalCheckpoint]++
	}
	*f = journalFile{File: f.File, broker: f.broker}
}

// recordJournalEvent records an event of a log, if that has entries in a journal.
func (b *brokerNode) recordJournalEvent(id partitionID, event JournalEvent) {
	for _, f := range b.journalFiles {
		if i := slices.Index(f.logs, id); i >= 0 {
			b.scenario.tracef("broker %d: %v has journal entries; counted among the %v", b.id, id, event)
			f.events[event]++
			if event != JournalLargeWrite {
				f.logs = slices.Delete(f.logs, i, i+1)
			}
			b.scenario.maybeArmOutageSoon()
		}
	}
}

// recordLogChanges records a truncation or move of an open replica since the checker last saw it.
func (b *brokerNode) recordLogChanges(h *trackedReplica) {
	log := h.replica.Log()
	switch {
	case log.LogEndOffset() < h.logEndOffset:
		b.recordJournalEvent(h.id, JournalTruncation)
	case h.logDir != "" && h.logDir != log.Dir():
		b.recordJournalEvent(h.id, JournalDirMove)
	}
	h.logDir = log.Dir()
}

// recordRemovedReplicas records the replicas in old that image has taken from the broker.
func (b *brokerNode) recordRemovedReplicas(old []*trackedReplica, image *metadata.Image) {
	for _, h := range old {
		switch {
		case image.TopicByID(h.id.topic) == nil:
			b.recordJournalEvent(h.id, JournalTopicDeletion)
		case !slices.Contains(b.trackedReplicas, h):
			b.recordJournalEvent(h.id, JournalReassignment)
		}
	}
}
