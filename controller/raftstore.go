package controller

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"minikafka/internal/lib/invariant"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
)

// metadataLog is the subset of logstore.Log that the quorum uses.
type metadataLog interface {
	Append(batches []byte, leaderEpoch int32, origin logstore.Origin, logAppendTime int64) (logstore.AppendInfo, error)
	Batches(from, upTo int64, fn func(b protocol.Batch) error) error
	Flush() error
	SyncDir() error
	LogStartOffset() int64
	LogEndOffset() int64
	LatestEpoch() int32
	EndOffsetForEpoch(epoch int32) (foundEpoch int32, endOffset int64)
	SetHighWatermark(hw int64)
	IncrementLogStartOffset(offset int64) error
	Truncate(offset int64, d logstore.Disposal) error
	TruncateFullyAndStartAt(offset int64) error
	Close() error
}

// entryMeta locates the record batch that stores one raft entry.
type entryMeta struct {
	term       uint64
	baseOffset int64 // base offset of the batch
	lastOffset int64 // last offset of the batch
}

// raftStore implements raft.Storage over the metadata log. Each record batch is one entry, indexed
// consecutively from the snapshot, and the entry's data is the on-disk batch, identical on all
// voters. A new leader's empty entry is stored and replicated as a LeaderChange control batch.
type raftStore struct {
	fs        vfs.FS
	dir       string // directory of the metadata partition
	log       metadataLog
	snapIndex uint64 // entries[0] has index snapIndex+1
	snapTerm  uint64
	entries   []entryMeta
	// unapplied caches the data of unapplied entries, so that a commit needs no disk read.
	unapplied map[uint64][]byte
	hardState *raftpb.HardState
	confState *raftpb.ConfState
	// history holds the voter sets in the log. votersChanged is set until quorum.applyVoterSet
	// runs.
	history       voterSetHistory
	votersChanged bool
	// leaderChange builds the control batch for a new leader's empty entry.
	leaderChange func() []byte
	// latestSnapshot returns the snapshot that ends at snapIndex, for followers that need compacted
	// entries.
	latestSnapshot func() snapshotID
}

// InitialState implements raft.Storage.
func (s *raftStore) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return s.hardState, s.confState, nil
}

// FirstIndex implements raft.Storage.
func (s *raftStore) FirstIndex() (uint64, error) { return s.snapIndex + 1, nil }

// LastIndex implements raft.Storage.
func (s *raftStore) LastIndex() (uint64, error) { return s.snapIndex + uint64(len(s.entries)), nil }

// Term implements raft.Storage.
func (s *raftStore) Term(i uint64) (uint64, error) {
	switch {
	case i < s.snapIndex:
		return 0, raft.ErrCompacted
	case i == s.snapIndex:
		return s.snapTerm, nil
	case i > s.snapIndex+uint64(len(s.entries)):
		return 0, raft.ErrUnavailable
	}
	return s.entryMeta(i).term, nil
}

// Snapshot implements raft.Storage. The data is only the snapshot's name; followers download the
// content with FetchSnapshot.
func (s *raftStore) Snapshot() (*raftpb.Snapshot, error) {
	id := s.latestSnapshot()
	return &raftpb.Snapshot{
		Data:     []byte(id.name()),
		Metadata: &raftpb.SnapshotMetadata{ConfState: s.confState, Index: new(s.snapIndex), Term: new(s.snapTerm)},
	}, nil
}

// Entries implements raft.Storage.
func (s *raftStore) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if lo <= s.snapIndex {
		return nil, raft.ErrCompacted
	}
	if last, _ := s.LastIndex(); hi > last+1 {
		return nil, raft.ErrUnavailable
	}
	if _, ok := s.unapplied[lo]; ok {
		return s.cachedEntries(lo, hi, maxSize), nil
	}
	return s.readEntries(lo, hi, maxSize)
}

// entryOverheadBytes is the number of bytes added to each entry's data size when applying size
// limits.
const entryOverheadBytes = 32

func (s *raftStore) entry(i uint64, data []byte) *raftpb.Entry {
	return &raftpb.Entry{Term: new(s.entryMeta(i).term), Index: new(i), Data: data}
}

// cachedEntries returns entries in [lo, hi) from the cache of unapplied entries. As raft requires,
// the first entry may exceed maxSize.
func (s *raftStore) cachedEntries(lo, hi, maxSize uint64) (out []*raftpb.Entry) {
	size := uint64(0)
	for i := lo; i < hi; i++ {
		data, ok := s.unapplied[i]
		if !ok {
			break
		}
		size += uint64(len(data)) + entryOverheadBytes
		if size > maxSize && len(out) > 0 {
			break
		}
		out = append(out, s.entry(i, data))
	}
	return out
}

var errSizeLimitReached = errors.New("metadata log read reached its byte limit")

// readEntries reads entries in [lo, hi) from the log in a single scan. The first entry may exceed
// maxSize.
func (s *raftStore) readEntries(lo, hi, maxSize uint64) (out []*raftpb.Entry, err error) {
	size := uint64(0)
	index := lo
	from := s.entryMeta(lo).baseOffset
	end := s.entryMeta(hi-1).lastOffset + 1
	err = s.log.Batches(from, end, func(b protocol.Batch) error {
		batch, err := checkBatch(b)
		if err != nil {
			return err
		}
		if m := s.entryMeta(index); batch.BaseOffset() != m.baseOffset || batch.LastOffset() != m.lastOffset {
			return fmt.Errorf("%w: batch has offsets %d to %d, expected %d to %d",
				protocol.ErrCorrupt, batch.BaseOffset(), batch.LastOffset(), m.baseOffset, m.lastOffset)
		}
		data := slices.Clone(batch)
		size += uint64(len(data)) + entryOverheadBytes
		if size > maxSize && len(out) > 0 {
			return errSizeLimitReached
		}
		out = append(out, s.entry(index, data))
		index++
		return nil
	})
	if err != nil && !errors.Is(err, errSizeLimitReached) {
		return nil, fmt.Errorf("reading entry %d of the metadata log: %w", index, err)
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("reading entry %d of the metadata log: %w: batch not found", lo, protocol.ErrCorrupt)
	}
	return out, nil
}

func (s *raftStore) entryMeta(i uint64) entryMeta { return s.entries[i-s.snapIndex-1] }

// append durably stores entries, truncating any conflicting suffix. epoch is the current term.
//
// Each entry is synced before the next is written, unless there are enough for a bulk append (see
// unsyncedtail.go).
func (s *raftStore) append(entries []*raftpb.Entry, epoch int32) error {
	first := entries[0].GetIndex()
	if last, _ := s.LastIndex(); first <= last {
		truncateOffset := s.entryMeta(first).baseOffset
		if err := s.log.Truncate(truncateOffset, logstore.Discard); err != nil {
			return fmt.Errorf("truncating the metadata log to %d: %w", truncateOffset, err)
		}
		s.entries = s.entries[:first-s.snapIndex-1]
		s.history = s.history.truncateFrom(first)
		s.votersChanged = true
	}

	bulk := len(entries) >= minBulkEntries
	if bulk {
		if err := errors.Join(s.log.Flush(), writeUnsyncedOffset(s.fs, s.dir, s.log.LogEndOffset())); err != nil {
			return fmt.Errorf("appending to the metadata log: %w", err)
		}
	}
	for _, e := range entries {
		if err := s.appendEntry(e, epoch, !bulk /* sync */); err != nil {
			return err
		}
	}
	if bulk {
		return finishBulkAppend(s.fs, s.dir, s.log)
	}
	return nil
}

// appendEntry writes e's batch at the end of the log, and records any voter set in it. An entry
// without data is this node's first as leader, and is stored as a LeaderChange batch of the given
// epoch.
func (s *raftStore) appendEntry(e *raftpb.Entry, epoch int32, sync bool) error {
	next := s.log.LogEndOffset()
	data := protocol.Batch(e.GetData())
	if data == nil {
		data = s.leaderChange()
		data.SetBaseOffset(next)
		data.SetLeaderEpoch(epoch)
	}

	if _, err := checkBatch(data); err != nil || data.BaseOffset() != next {
		return fmt.Errorf("entry %d of the metadata log has base offset %d, but the log end offset is %d: %w",
			e.GetIndex(), data.BaseOffset(), next,
			errors.Join(err, protocol.ErrCorrupt))
	}

	info, err := s.log.Append(slices.Clone(data), int32(e.GetTerm()), logstore.OriginRaft, -1 /* logAppendTime */)
	if err != nil {
		return fmt.Errorf("appending to the metadata log: %w", err)
	}
	invariant.Check(
		info.LastOffset == data.LastOffset(),
		"last offset after append is %d, expected %d",
		info.LastOffset,
		data.LastOffset(),
	)
	if sync {
		if err := s.log.Flush(); err != nil {
			return fmt.Errorf("flushing the metadata log: %w", err)
		}
	}

	if data.IsControl() {
		controls, err := decodeControlRecords(data)
		if err != nil {
			return fmt.Errorf("decoding entry %d of the metadata log: %w", e.GetIndex(), err)
		}
		s.history = s.history.add(e.GetIndex(), controls)
		s.votersChanged = true
	}
	s.unapplied[e.GetIndex()] = data
	s.entries = append(s.entries, entryMeta{term: e.GetTerm(), baseOffset: next, lastOffset: data.LastOffset()})
	return nil
}

// fillEmptyEntries replaces a new leader's empty entry in outgoing messages with its LeaderChange
// batch. It does not modify raft's own entries.
func (s *raftStore) fillEmptyEntries(messages []*raftpb.Message) []*raftpb.Message {
	for _, m := range messages {
		for i, e := range m.GetEntries() {
			if e.Data == nil && m.GetType() == raftpb.MsgApp {
				m.Entries = slices.Clone(m.Entries)
				m.Entries[i] = s.entry(e.GetIndex(), s.unapplied[e.GetIndex()])
			}
		}
	}
	return messages
}

// resetToSnapshot discards all entries and continues after a snapshot with the given index, term
// and control records.
func (s *raftStore) resetToSnapshot(index, term uint64, controls []metadata.ControlRecord) {
	s.snapIndex = index
	s.snapTerm = term
	s.entries = nil
	s.history = newVoterSetHistory(index, controls)
	s.votersChanged = true
	clear(s.unapplied)
}

// markApplied evicts an applied entry from the cache.
func (s *raftStore) markApplied(i uint64) { delete(s.unapplied, i) }

// indexForEndOffset returns the index of the entry whose exclusive end offset is offset. ok is
// false if there is no such entry.
func (s *raftStore) indexForEndOffset(offset int64) (index uint64, ok bool) {
	lo := 0
	hi := len(s.entries)
	for lo < hi {
		mid := (lo + hi) / 2
		if s.entries[mid].lastOffset+1 < offset {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	if lo == len(s.entries) || s.entries[lo].lastOffset+1 != offset {
		return 0, false
	}
	return s.snapIndex + 1 + uint64(lo), true
}

// compact discards the entries up to and including index, which a snapshot covers.
func (s *raftStore) compact(index uint64) {
	m := s.entryMeta(index)
	s.entries = append([]entryMeta(nil), s.entries[index-s.snapIndex:]...)
	s.history = s.history.compact(index)
	s.snapIndex = index
	s.snapTerm = m.term
}

// lastTerm returns the term of the last entry, or of the snapshot if there are no entries.
func (s *raftStore) lastTerm() uint64 {
	if len(s.entries) == 0 {
		return s.snapTerm
	}
	return s.entries[len(s.entries)-1].term
}
