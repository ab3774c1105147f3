package controller

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
)

// A snapshot is stored as <20-digit end offset>-<10-digit epoch>.checkpoint and contains a
// SnapshotHeader control batch, data batches and a SnapshotFooter control batch, with offsets
// starting at 0 (KIP-630). A sidecar file with the suffix .raft holds the raft index of the end
// offset. Apache Kafka ignores the sidecar, and snapshots written by Kafka or by a broker have none
// (see raftindex.go).
const (
	checkpointSuffix = ".checkpoint"
	raftIndexSuffix  = ".raft"
	// recordsPerSnapshotBatch limits the number of records in each batch of a snapshot.
	recordsPerSnapshotBatch = 1024
)

// snapshotID identifies a snapshot by its exclusive end offset and the leader epoch of its last
// entry.
type snapshotID struct {
	EndOffset int64
	Epoch     int32
}

func (s snapshotID) name() string { return fmt.Sprintf("%020d-%010d", s.EndOffset, s.Epoch) }

func parseSnapshotName(name, suffix string) (id snapshotID, ok bool) {
	stem, ok := strings.CutSuffix(name, suffix)
	if !ok || len(stem) != 31 || stem[20] != '-' {
		return id, false
	}
	end, endErr := strconv.ParseInt(stem[:20], 10, 64)
	epoch, epochErr := strconv.ParseInt(stem[21:], 10, 32)
	isNumeric := endErr == nil && epochErr == nil
	return snapshotID{end, int32(epoch)}, isNumeric && end >= 0 && epoch >= 0
}

// listSnapshots returns the snapshots in dir, oldest first.
func listSnapshots(fsys vfs.FS, dir string) ([]snapshotID, error) {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("listing %s: %w", dir, err)
	}
	var out []snapshotID
	// ReadDir sorts by name, and the zero-padded snapshot names sort by offset.
	for _, e := range entries {
		if id, ok := parseSnapshotName(e.Name(), checkpointSuffix); ok {
			out = append(out, id)
		}
	}
	return out, nil
}

// snapshot is a decoded snapshot file.
type snapshot struct {
	id snapshotID
	// index is the raft index of the snapshot's last entry. It is 0 in a snapshot that a broker
	// generates.
	index uint64
	// lastTimestamp is the timestamp of the snapshot's last entry, in Unix milliseconds.
	lastTimestamp   int64
	controls        []metadata.ControlRecord // KRaftVersion and KRaftVoters records, in file order
	records         []metadata.Record
	metadataVersion int16 // metadata.version used for encoding
	// replacesLog is true if the snapshot came from the leader and the local log has not been
	// truncated yet.
	replacesLog  bool
	hasRaftIndex bool // hasRaftIndex is true if index was read from the snapshot's .raft file.
}

// readSnapshot reads and validates a snapshot and its raft index. If only the raft index is
// damaged, it returns the snapshot with the error.
func readSnapshot(fsys vfs.FS, dir string, id snapshotID) (*snapshot, error) {
	s := &snapshot{id: id}
	complete, err := readCheckpoint(fsys, filepath.Join(dir, id.name()+checkpointSuffix), s)
	if err != nil {
		return nil, err
	}
	if !complete {
		return nil, fmt.Errorf("%w: snapshot %s is incomplete: missing header or footer",
			protocol.ErrCorrupt, id.name())
	}
	indexFile, err := readRaftIndex(fsys, dir, id)
	s.index = indexFile.Index
	s.replacesLog = indexFile.ReplacesLog
	s.hasRaftIndex = err == nil
	// Without a raft index file, use the end offset. It is an upper bound for the index, because
	// every entry has at least one record.
	if err != nil {
		s.index = uint64(id.EndOffset)
		s.replacesLog = false
	}
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	return s, err
}

// readCheckpoint reads a snapshot or the bootstrap.checkpoint file of Kafka before 4.4. complete
// reports whether both header and footer are present, which only a snapshot requires.
func readCheckpoint(fsys vfs.FS, path string, s *snapshot) (complete bool, err error) {
	data, err := fsys.ReadFile(path)
	if err != nil {
		return false, fmt.Errorf("reading a snapshot: %w", err)
	}
	return s.decode(path, data)
}

// decode parses snapshot data into s. complete reports whether both header and footer are present.
// path is used only in error messages.
func (s *snapshot) decode(path string, data []byte) (complete bool, err error) {
	var hasHeader, hasFooter bool
	for len(data) > 0 {
		batch, err := checkBatch(data)
		if err != nil {
			if !errors.Is(err, protocol.ErrCorrupt) { // A snapshot is written atomically, so it cannot be torn.
				err = fmt.Errorf("%w: %w", protocol.ErrCorrupt, err)
			}
			return false, fmt.Errorf("%s: %w", path, err)
		}
		data = data[len(batch):]

		if !batch.IsControl() {
			records, err := decodeRecords(batch)
			if err != nil {
				return false, fmt.Errorf("%s: %w", path, err)
			}
			s.records = append(s.records, records...)
			continue
		}

		controls, err := decodeControlRecords(batch)
		if err != nil {
			return false, fmt.Errorf("%s: %w", path, err)
		}
		for _, c := range controls {
			switch r := c.(type) {
			case *metadata.SnapshotHeaderRecord:
				hasHeader = true
				s.lastTimestamp = r.LastContainedLogTimestamp
			case *metadata.SnapshotFooterRecord:
				hasFooter = true
			default:
				s.controls = append(s.controls, c)
			}
		}
	}
	return hasHeader && hasFooter, nil
}

// encode returns the contents of the snapshot file.
func (s *snapshot) encode(now int64) ([]byte, error) {
	head := append([]metadata.ControlRecord{&metadata.SnapshotHeaderRecord{
		LastContainedLogTimestamp: s.lastTimestamp,
	}}, s.controls...)
	var out []byte
	next := int64(0)
	add := func(batch protocol.Batch) {
		batch.SetBaseOffset(next) // The CRC covers neither the base offset nor the leader epoch.
		batch.SetLeaderEpoch(s.id.Epoch)
		next = batch.NextOffset()
		out = append(out, batch...)
	}

	add(encodeControlBatch(now, head...))
	for records := range slices.Chunk(s.records, recordsPerSnapshotBatch) {
		batch, err := encodeRecords(records, s.metadataVersion, now)
		if err != nil {
			return nil, fmt.Errorf("encoding a snapshot: %w", err)
		}
		add(batch)
	}
	add(encodeControlBatch(now, &metadata.SnapshotFooterRecord{}))
	return out, nil
}

// write stores the snapshot atomically.
func (s *snapshot) write(fsys vfs.FS, dir string, now int64) error {
	content, err := s.encode(now)
	if err != nil {
		return err
	}
	if s.index == 0 { // Brokers do not know the raft index.
		return logstore.WriteAtomic(fsys, filepath.Join(dir, s.id.name()+checkpointSuffix), content)
	}
	return writeSnapshot(fsys, dir, s.id, raftIndexFile{Index: s.index}, content)
}

// writeSnapshot writes the raft index file and then the snapshot file.
func writeSnapshot(fsys vfs.FS, dir string, id snapshotID, indexFile raftIndexFile, content []byte) error {
	if err := indexFile.write(fsys, dir, id); err != nil {
		return err
	}
	return logstore.WriteAtomic(fsys, filepath.Join(dir, id.name()+checkpointSuffix), content)
}

type raftIndexFile struct {
	Version int    `json:"version"`
	Index   uint64 `json:"index"`
	// ReplacesLog marks a snapshot received from the leader until the local log has been truncated.
	// While it is set, startup ignores any remains of the old log.
	ReplacesLog bool `json:"takes_over,omitempty"`
	// Check is the bitwise complement of Index. A wrong index would make this voter's entries
	// appear to conflict with the leader's.
	Check uint64 `json:"check"`
}

func (f raftIndexFile) write(fsys vfs.FS, dir string, id snapshotID) error {
	f.Check = ^f.Index
	content, err := json.Marshal(f)
	if err != nil {
		return fmt.Errorf("encoding a raft index: %w", err)
	}
	return logstore.WriteAtomic(fsys, filepath.Join(dir, id.name()+raftIndexSuffix), append(content, '\n'))
}

// readRaftIndex reads a snapshot's raft index file.
func readRaftIndex(fsys vfs.FS, dir string, id snapshotID) (f raftIndexFile, err error) {
	path := filepath.Join(dir, id.name()+raftIndexSuffix)
	data, err := fsys.ReadFile(path)
	if err != nil {
		return f, fmt.Errorf("reading a raft index: %w", err)
	}
	if err := json.Unmarshal(data, &f); err != nil {
		return f, fmt.Errorf("%s: %w: %w", path, protocol.ErrCorrupt, err)
	}
	if f.Check != ^f.Index {
		return f, fmt.Errorf("%s: %w: index %d does not match its check value", path, protocol.ErrCorrupt, f.Index)
	}
	return f, nil
}

// removeSnapshotsBelow deletes the snapshots and raft index files older than keep.
func removeSnapshotsBelow(fsys vfs.FS, dir string, keep snapshotID) error {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("listing %s: %w", dir, err)
	}
	for _, e := range entries {
		for _, suffix := range []string{checkpointSuffix, raftIndexSuffix} {
			id, ok := parseSnapshotName(e.Name(), suffix)
			if !ok || id.EndOffset >= keep.EndOffset {
				continue
			}
			if err := fsys.Remove(filepath.Join(dir, e.Name())); err != nil {
				return fmt.Errorf("removing snapshot %s: %w", id.name(), err)
			}
		}
	}
	return nil
}

// removePartialFiles deletes the temporary files left by a crash.
func removePartialFiles(fsys vfs.FS, dir string) error {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("listing %s: %w", dir, err)
	}
	for _, e := range entries {
		// Mini Kafka uses .tmp and Apache Kafka uses .part.
		if ext := filepath.Ext(e.Name()); ext == ".tmp" || ext == ".part" {
			if err := fsys.Remove(filepath.Join(dir, e.Name())); err != nil {
				return fmt.Errorf("removing a partial file: %w", err)
			}
		}
	}
	return nil
}
