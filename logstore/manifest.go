package logstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/producers"
	"minikafka/logstore/internal/segmentfile"
)

// Kafka's formats do not record which files a log must have, and its small files have no checksum.
// A lost segment looks like retention or compaction, a lost transaction index like a segment without
// aborts, and a flipped digit like DeleteRecords. The manifest is the missing evidence: a checksummed
// summary of a log's files, with which loading compares them (manifestcheck.go, docs/design/recovery.md).
//
// Invariants:
//
//   - A manifest may lag behind appends, but never lists what the log has removed on purpose.
//     Retention, compaction and truncation durably delete it first, and write a new one afterwards.
//     Deleting needs no space, so they also work on a full disk.
//   - It has a segment's size only after that segment is inactive and flushed.
//   - A missing or invalid manifest proves nothing. It therefore needs no atomic write.
//
// The file must not outlive changes that it does not describe. Apache Kafka deletes every file with the suffix
// .deleted when it loads a log. The offset in the name is the highest possible one,
// so that an operator who deletes the oldest segments does not delete the manifest too.
const manifestFile = "09223372036854775807.manifest" + layout.DeletedSuffix

// manifest is the content of manifestFile: one line of JSON and one with its CRC-32C. The field names
// are part of the format.
type manifest struct {
	TopicID  string
	LogStart int64
	Epochs   uint32 // Checksum of the entries in the leader epoch checkpoint.
	Segments []manifestSegment
	// WriteTimes lets producers expire by their last write after a restart.
	WriteTimes []producers.WriteTime `json:",omitempty"`
}

type manifestSegment struct {
	Base int64
	// Size is the size of the .log file, or -1 if the segment is active or not flushed.
	Size int64
	// MaxTimestamp is set together with Size, and for the active segment. There it covers at least the
	// batches below the newest producer snapshot.
	MaxTimestamp int64 `json:",omitempty"`
	// OffsetsChecksum covers the base offsets of a segment that may have offset gaps. It is set only
	// together with Size.
	OffsetsChecksum uint32 `json:",omitempty"`
	// TxnChecksum covers the first TxnEntries entries of the transaction index.
	TxnEntries  int    `json:",omitempty"`
	TxnChecksum uint32 `json:",omitempty"`
	// TxnUnverified is set instead while the transaction index has not been compared with the batches.
	TxnUnverified bool `json:",omitempty"`
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli) //nolint:gochecknoglobals // a constant table

func (m *manifest) encode() []byte {
	line, _ := json.Marshal(m) // The type has only numbers and strings.
	return fmt.Appendf(line, "\n%08x\n", crc32.Checksum(line, castagnoli))
}

// topicID returns the topic ID, or zero if m is nil.
func (m *manifest) topicID() UUID {
	if m == nil {
		return UUID{}
	}
	id, _ := layout.ParseUUID(m.TopicID) // The checksum has covered it.
	return id
}

// startWithinSegments returns the log start offset if the segments' names do not imply it, and otherwise 0.
func (m *manifest) startWithinSegments() int64 {
	if m.LogStart > m.Segments[0].Base {
		return m.LogStart
	}
	return 0
}

// parseManifest returns nil if data is not an intact manifest.
func parseManifest(data []byte) *manifest {
	line, sum, _ := bytes.Cut(data, []byte("\n"))
	if string(sum) != fmt.Sprintf("%08x\n", crc32.Checksum(line, castagnoli)) {
		return nil
	}
	m := new(manifest)
	if err := json.Unmarshal(line, m); err != nil || len(m.Segments) == 0 {
		return nil
	}
	return m
}

func txnChecksum(entries []segmentfile.TxnEntry) (sum uint32) {
	buf := make([]byte, 0, segmentfile.TxnEntrySize)
	for _, e := range entries {
		sum = crc32.Update(sum, castagnoli, e.AppendTo(buf))
	}
	return sum
}

// savedEpochsChecksum returns the checksum of the entries in the leader epoch checkpoint.
func (l *Log) savedEpochsChecksum() uint32 {
	return crc32.Checksum(l.epochs.Saved().Format(), castagnoli)
}

// manifestState tracks a log's manifest file.
type manifestState struct {
	// current is false if the log may have changed in a way that the file does not reflect.
	current atomic.Bool
	// exists, checksum and syncedStart are guarded by Log.flushMu.
	exists      bool
	checksum    uint32 // Covers the entire file.
	syncedStart int64  // The file's manifest.startWithinSegments.
	// topicID is the topic ID in the manifest that was loaded, or zero. It is immutable.
	topicID UUID
}

func (l *Log) manifestPath() string { return filepath.Join(l.path().get(), manifestFile) }

// removeManifest durably deletes the manifest. It must precede any removal or replacement of
// records. The caller must hold flushMu or be loading the log.
func (l *Log) removeManifest() error {
	l.manifest.current.Store(false)
	if !l.manifest.exists {
		return nil
	}
	err := l.fs.Remove(l.manifestPath())
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = l.fs.SyncDir(l.path().get())
	}
	if err != nil {
		return l.handleIOError("deleting the manifest of", err)
	}
	l.manifest.exists = false
	l.manifest.syncedStart = 0
	return nil
}

// saveManifest brings the manifest up to date. The caller must hold flushMu.
func (l *Log) saveManifest() error {
	// A standalone log is the metadata log, which is read entirely at startup. A future log
	// gets its manifest when it becomes the current log.
	if l.env.standalone || l.path().isFuture() {
		return nil
	}
	if l.checkOnline() != nil || l.leo.Load() == 0 {
		return nil //nolint:nilerr // A failed log keeps its last manifest.
	}
	l.manifest.current.Store(true)
	m, err := l.buildManifest()
	if err == nil {
		err = l.writeManifest(m)
	}
	if isExhaustion(err) || isContentError(err) {
		return l.removeManifest() // The periodic task tries again.
	}
	if err != nil {
		return l.handleIOError("writing the manifest of", err)
	}
	return nil
}

// buildManifest describes the log's files. Size stays -1 for a segment that can still change: one
// that is active, not flushed, or being refilled by a repair.
func (l *Log) buildManifest() (*manifest, error) {
	m := &manifest{TopicID: layout.FormatUUID(l.topicID), LogStart: l.logStart.Load(), Epochs: l.savedEpochsChecksum()}
	// New batches get the offsets that a power failure loses, and must not inherit their times.
	datedEnd := l.leo.Load()
	if l.IsDurable() {
		datedEnd = l.durableEnd()
	}
	m.WriteTimes = l.producers.WriteTimes(datedEnd)
	flushed := l.recoveryPoint.Load()
	segments := l.segments()
	for i, s := range segments {
		txns, isVerified := s.verifiedTxnEntries()
		entry := manifestSegment{
			Base: s.base, Size: -1, TxnEntries: len(txns), TxnChecksum: txnChecksum(txns), TxnUnverified: !isVerified,
		}
		if s == segments.active() {
			entry.MaxTimestamp = s.maxTimestamp.Load()
		} else if segments[i+1].base <= flushed && s.refilledEnd.Load() == 0 {
			var err error
			entry.Size = s.size.Load()
			entry.MaxTimestamp, err = s.largestTimestamp()
			if err != nil && !isContentError(err) {
				return nil, err
			}
			entry.OffsetsChecksum, err = l.manifestOffsetsChecksum(s, segments[i+1].base)
			if err != nil && !isContentError(err) {
				return nil, err
			}
		}
		m.Segments = append(m.Segments, entry)
	}
	return m, nil
}

func (l *Log) writeManifest(m *manifest) error {
	data := m.encode()
	sum := crc32.ChecksumIEEE(data)
	if l.manifest.exists && l.manifest.checksum == sum {
		return nil
	}
	// With a manifest, a log that ends below its checkpointed high watermark has lost records. A
	// truncation leaves the checkpoint above the log end offset, so it must be lowered first.
	d := l.logDir()
	if !l.manifest.exists && d.checkpointedOffset(layout.HighWatermarkFile, l.tp) > l.leo.Load() {
		if err := l.env.writeCheckpoint(d, layout.HighWatermarkFile, true); err != nil {
			return err
		}
	}
	l.manifest.exists = true
	l.manifest.checksum = sum
	// The manifest's log start offset overrides the checkpoint's, so a new one must be as durable.
	start := m.startWithinSegments()
	sync := start > 0 && start != l.manifest.syncedStart
	l.manifest.syncedStart = start
	return layout.OverwriteFile(l.env.retry.FS, l.manifestPath(), data, sync)
}

// saveManifests is a periodic task that writes the outdated manifests.
func (s *Store) saveManifests(time.Time) {
	s.forEachLog("manifests", func(l *Log) {
		l.refreshManifest()
	})
}

// refreshManifest writes the manifest if it is outdated and the write is not expected to block.
func (l *Log) refreshManifest() {
	if l.manifest.current.Load() || !l.logDir().acceptsPeriodicWrites() {
		return
	}
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	_ = l.saveManifest() // An error takes the directory offline, which is logged.
}

// ManifestTopicID returns the topic ID in the manifest with which the log was loaded, or zero if it had none.
func (l *Log) ManifestTopicID() UUID { return l.manifest.topicID }

// RestoreTopicID rewrites a lost or damaged partition.metadata if the manifest shows that the log
// belongs to the topic with the given ID, and reports whether it did.
func (l *Log) RestoreTopicID(id UUID) (bool, error) {
	defer l.lockWrites()()
	if l.checkOnline() != nil || l.manifest.topicID != id {
		return false, nil
	}
	l.logger.Warn("restoring the topic ID in partition.metadata from the log manifest",
		"found", layout.FormatUUID(l.topicID), "topicID", layout.FormatUUID(id))
	return true, l.setTopicID(id)
}
