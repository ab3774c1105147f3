package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
)

// Inspection is the result of a read-only scan of a metadata log directory.
type Inspection struct {
	snapshot snapshot
	// image is the snapshot's metadata image, updated with the latest voter set in the log.
	image     *metadata.Image
	entries   []entryMeta     // log entries after the snapshot
	bytes     int64           // total size of entries
	history   voterSetHistory // voter sets from the snapshot and the log
	endOffset int64           // offset after the last valid batch
	torn      bool            // torn is true if an incomplete or invalid batch follows endOffset.
	staleLog  bool            // the log predates the snapshot and must be truncated fully
	state     quorumState
	features  map[string]int16 // latest level of each feature
	// empty is true if the directory has neither a snapshot nor log records.
	empty     bool
	bootstrap []metadata.Record // records of the bootstrap snapshot
	// LogDirectories holds the directory IDs in this node's latest broker registration.
	LogDirectories []metadata.UUID
	nodeID         int32
	credentials    []metadata.Record // SCRAM credential and delegation token records
	topicNames     map[string]bool   // topics that the snapshot or the log creates, even if deleted later
}

// Inspect reads the latest snapshot, all later batches and the quorum-state file under o.Dir
// without modifying them. It decodes every record, and returns an error for an unsupported record
// or feature level, corruption other than a torn tail, or a voter set that this node cannot join.
func Inspect(o Options) (*Inspection, error) {
	f, err := inspectAndCheck(o)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// inspectAndCheck is like Inspect, but may return a partial result with an error, as inspect does.
func inspectAndCheck(o Options) (*Inspection, error) {
	f, err := inspect(o, filepath.Join(o.Dir, metadataLogName))
	if err == nil {
		err = f.checkLogEnd(o)
	}
	if err == nil {
		err = f.checkMembership(o.NodeID, len(config.QuorumServers(o.Config)) > 0)
	}
	if err != nil {
		return f, fmt.Errorf("reading the metadata log: %w", err)
	}
	return f, nil
}

// inspect scans the metadata log in dir. If it fails after it has read the snapshot, it also returns a
// partial result, of which only logPosition may be used.
func inspect(o Options, dir string) (*Inspection, error) {
	f := &Inspection{features: map[string]int16{}, topicNames: map[string]bool{}, nodeID: o.NodeID}
	ids, err := listSnapshots(o.FS, dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(ids) > 0 {
		if err := f.readLatestSnapshot(o, dir, ids[len(ids)-1]); err != nil {
			return nil, err
		}
	}
	if err := f.applySnapshot(o.ClusterID); err != nil {
		return nil, err
	}

	if err := f.readLog(o, dir); err != nil {
		return f, err
	}
	if err := f.readState(o, dir); err != nil {
		return f, err
	}

	f.empty = len(ids) == 0 && f.endOffset == 0
	if f.endOffset == 0 {
		records, err := f.bootstrapRecords(o)
		if err != nil {
			return f, err
		}
		f.visitRecords(records)
	}
	return f, f.checkFeatures()
}

// readLatestSnapshot sets f.snapshot. It accepts a damaged raft index only on a node without peers.
func (f *Inspection) readLatestSnapshot(o Options, dir string, id snapshotID) error {
	s, err := readSnapshot(o.FS, dir, id)
	if err != nil {
		onlyIndexDamaged := s != nil && isDamaged(err)
		if !onlyIndexDamaged {
			return err
		}
		voters := metadata.Empty("").WithQuorum(s.controls).Voters
		if len(o.peerAddresses(voters)) > 0 {
			return err
		}
		// A sole voter may choose any raft index. ensureRaftIndex rewrites the file.
		o.Logger.Warn("ignoring the damaged raft index of the latest snapshot", "error", err)
	}
	f.snapshot = *s
	return nil
}

// applySnapshot builds the image and the voter set history from f.snapshot, which is the zero value if
// the directory has none. It then releases the snapshot's records.
func (f *Inspection) applySnapshot(clusterID string) error {
	id := f.snapshot.id
	records := f.snapshot.records
	if id.EndOffset == 0 { // The first leader appends the bootstrap records to the log.
		f.bootstrap = records
		records = nil
	}
	position := metadata.Position{Offset: id.EndOffset - 1, Epoch: id.Epoch, Timestamp: f.snapshot.lastTimestamp}
	image, _, err := metadata.Apply(metadata.Empty(clusterID), records, position)
	if err != nil {
		return fmt.Errorf("applying snapshot %s: %w", id.name(), err)
	}

	f.image = image.WithQuorum(f.snapshot.controls)
	f.history = newVoterSetHistory(f.snapshot.index, f.snapshot.controls)
	f.visitRecords(f.snapshot.records)
	f.snapshot.records = nil
	return nil
}

// readLog visits the batches after the snapshot and sets f.endOffset. A log that the snapshot has
// replaced counts as empty, and is marked as stale.
func (f *Inspection) readLog(o Options, dir string) error {
	snapshotEnd := f.snapshot.id.EndOffset
	if f.snapshot.replacesLog {
		f.staleLog = true
		f.endOffset = snapshotEnd
		return nil
	}

	start, end, torn, err := scanLog(o.FS, dir, snapshotEnd, f.visitBatch)
	switch {
	case errors.Is(err, errStaleLog):
		f.staleLog = true
		end = snapshotEnd
	case err != nil:
		return err
	case start > snapshotEnd:
		return fmt.Errorf(
			"%w: records are missing: the log starts at offset %d, but the latest snapshot ends at %d",
			protocol.ErrCorrupt, start, snapshotEnd)
	}
	f.endOffset = end
	f.torn = torn
	return nil
}

// readState sets f.state from the quorum-state file. It accepts a corrupt file only if this node is,
// or is about to become, the only voter.
func (f *Inspection) readState(o Options, dir string) (err error) {
	f.state, err = readQuorumState(o.FS, dir)
	if err != nil {
		if !errors.Is(err, protocol.ErrCorrupt) {
			return err
		}
		isSoleVoter := o.recoversQuorum || len(o.peerAddresses(f.image.Voters)) == 0
		if !isSoleVoter {
			return err
		}
		// A sole voter cannot have voted for another node. Its next election rewrites the file.
		o.Logger.Warn("ignoring the corrupt quorum-state file; taking the epoch from the log",
			"error", err)
		f.state = initialQuorumState()
	}

	// Use the log's kraft.version, because the quorum-state file may predate an upgrade.
	f.state.version = int(f.image.KRaftVersion)
	if f.state.version == 0 && len(f.state.voters) == 0 {
		f.state.voters = []int32{o.NodeID}
	}
	return nil
}

// lastEpoch returns the leader epoch of the last batch.
func (f *Inspection) lastEpoch() int32 {
	if n := len(f.entries); n > 0 {
		return int32(f.entries[n-1].term)
	}
	return f.snapshot.id.Epoch
}

// logPosition returns a handshake with only the latest voter set and the end of the batches that were read.
func (f *Inspection) logPosition() peerHandshake {
	end := f.snapshot.id.EndOffset
	if n := len(f.entries); n > 0 {
		end = f.entries[n-1].lastOffset + 1
	}
	return peerHandshake{Voters: f.image.Voters, LastEpoch: f.lastEpoch(), EndOffset: end}
}

// checkLogEnd returns protocol.ErrCorrupt if the log has lost synced records that the latest snapshot does
// not cover. A clean shutdown syncs the log and then writes a producer snapshot at its end offset, and a
// truncation deletes that file first, so no torn write can explain a log that ends below it.
func (f *Inspection) checkLogEnd(o Options) error {
	dir := filepath.Join(o.Dir, metadataLogName)
	entries, err := o.FS.ReadDir(dir)
	if f.staleLog || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("listing %s: %w", dir, err)
	}

	unsynced, err := readUnsyncedOffset(o.FS, dir)
	if err != nil {
		return err
	}

	end := max(f.endOffset, f.snapshot.id.EndOffset)
	syncedEnd := end
	var evidence []string
	for _, e := range entries {
		offset, suffix, ok := logstore.SegmentFile(e.Name())
		isProducerSnapshot := ok && suffix == ".snapshot"
		if !isProducerSnapshot || offset <= end || offset > unsynced {
			continue
		}
		// A segment roll also writes a producer snapshot, and Apache Kafka does so before it syncs.
		if _, err := o.FS.Stat(segmentPath(dir, offset)); err != nil {
			syncedEnd = offset
			evidence = append(evidence, filepath.Join(dir, e.Name()))
		}
	}

	if len(evidence) == 0 {
		return nil
	}
	return shrunkLogError{
		error: fmt.Errorf("%w: the metadata log ends at offset %d, but was synced up to offset %d",
			protocol.ErrCorrupt, end, syncedEnd),
		dir: dir, evidence: evidence,
	}
}

// shrunkLogError adds the manual remedies to the finding of checkLogEnd.
type shrunkLogError struct {
	error
	dir      string
	evidence []string // paths of the producer snapshots beyond the end of the log
}

func (e shrunkLogError) Unwrap() error { return e.error }

func (e shrunkLogError) Error() string {
	return fmt.Sprintf("%v; nothing was changed. Restore %s from a backup. To continue without the lost metadata, "+
		"which turns the logs of the topics that it created into stray logs, run: rm %s",
		e.error, e.dir, strings.Join(e.evidence, " "))
}

// errStaleLog means that a former leader with uncommitted batches received a later leader's
// snapshot and exited before it truncated its log.
var errStaleLog = errors.New("the log is older than the snapshot")

// visitBatch decodes the next batch of the log and records it as a raft entry. It returns an error if
// the leader epoch decreases.
func (f *Inspection) visitBatch(b protocol.Batch) error {
	if len(f.entries) == 0 && b.LeaderEpoch() < f.snapshot.id.Epoch {
		return errStaleLog
	}
	if b.IsControl() {
		controls, err := decodeControlRecords(b)
		if err != nil {
			return err
		}
		f.image = f.image.WithQuorum(controls)
		raftIndex := f.snapshot.index + uint64(len(f.entries)) + 1
		f.history = f.history.add(raftIndex, controls)
	} else {
		records, err := decodeRecords(b)
		if err != nil {
			return err
		}
		f.visitRecords(records)
	}

	term := uint64(f.snapshot.id.Epoch)
	if n := len(f.entries); n > 0 {
		term = f.entries[n-1].term
	}
	if uint64(b.LeaderEpoch()) < term {
		return fmt.Errorf("%w: batch at offset %d has leader epoch %d, lower than the previous epoch %d",
			protocol.ErrCorrupt, b.BaseOffset(), b.LeaderEpoch(), term)
	}

	f.bytes += int64(len(b))
	f.entries = append(f.entries, entryMeta{
		term: uint64(b.LeaderEpoch()), baseOffset: b.BaseOffset(), lastOffset: b.LastOffset(),
	})
	return nil
}

// Credentials returns an image of the SCRAM credentials and delegation tokens in the log, committed
// or not. Controllers need them to authenticate each other before they can elect a leader.
//
// local is this node's configured credential, or nil. It overrides the log, except in a new
// cluster, where every node must be formatted with the credential.
func (f *Inspection) Credentials(local *metadata.UserScramCredentialRecord) (*metadata.Image, error) {
	credentials := f.credentials
	if local != nil && f.endOffset > 0 {
		credentials = append(credentials, local)
	}
	image, _, err := metadata.Apply(metadata.Empty(""), credentials, metadata.Position{})
	if err != nil {
		return nil, fmt.Errorf("loading credentials from the metadata log: %w", err)
	}
	return image, nil
}

// HasLostTopic reports whether a voter's metadata has lost the creation of a topic that has a log in
// the directory dirID. A broker creates a log only after the topic's record is in the local metadata, and
// that record remains until the broker has applied the deletion. There is no evidence if the metadata
// directory is new, or if dirID had failed and so missed the deletion.
func (f *Inspection) HasLostTopic(name string, dirID metadata.UUID) bool {
	wasOnline := len(f.LogDirectories) == 0 || slices.Contains(f.LogDirectories, dirID)
	return !f.empty && wasOnline && !f.topicNames[name]
}

func (f *Inspection) visitRecords(records []metadata.Record) {
	for _, r := range records {
		switch r := r.(type) {
		case *metadata.UserScramCredentialRecord, *metadata.RemoveUserScramCredentialRecord,
			*metadata.DelegationTokenRecord, *metadata.RemoveDelegationTokenRecord:
			f.credentials = append(f.credentials, r)
		case *metadata.TopicRecord:
			f.topicNames[r.Name] = true
		case *metadata.FeatureLevelRecord:
			f.features[r.Name] = r.FeatureLevel
		case *metadata.RegisterBrokerRecord:
			if r.BrokerID == f.nodeID {
				f.LogDirectories = r.LogDirs
			}
		case *metadata.BrokerRegistrationChangeRecord:
			if r.BrokerID == f.nodeID && len(r.LogDirs) > 0 {
				f.LogDirectories = r.LogDirs
			}
		}
	}
}

// checkFeatures returns an error if this server does not support the log's latest feature levels.
func (f *Inspection) checkFeatures() error {
	for _, name := range slices.Sorted(maps.Keys(f.features)) {
		if err := metadata.CheckControllerFeature(name, f.features[name]); err != nil {
			return err
		}
	}
	return metadata.CheckFeature(metadata.KRaftVersion, f.image.KRaftVersion)
}

// checkMembership returns an error unless this node is a voter or may join as a learner. mayFollow is
// true if the config names controllers to follow.
func (f *Inspection) checkMembership(nodeID int32, mayFollow bool) error {
	if members := voterSet(f.image.Voters); members != nil {
		if members.byNodeID(nodeID) == nil && !mayFollow {
			return fmt.Errorf("the voter set %v does not include this node (%d)", members.nodeIDs(), nodeID)
		}
		return nil
	}
	if len(f.state.voters) > 0 && !slices.Equal(f.state.voters, []int32{nodeID}) {
		return fmt.Errorf("the voter set %v has no directory IDs (kraft.version 0): "+
			"upgrade kraft.version to 1 with Kafka's kafka-features.sh first", f.state.voters)
	}
	return nil
}

// isSoleVoter reports whether this node is the only voter. A matching node ID is not enough: a node
// with a new disk may have replicated only a prefix of the log, in which its old disk is the sole
// voter. If the directory ID differs, the quorum-state file must show that this node was the last
// leader or voted for itself.
func (f *Inspection) isSoleVoter(o Options) bool {
	members := voterSet(f.image.Voters)
	if len(members) != 1 || members[0].VoterID != o.NodeID {
		return false
	}
	electedSelf := f.state.leaderID == o.NodeID || f.state.votedID == o.NodeID
	return electedSelf || members[0].VoterDirectoryID == o.DirectoryID
}

// checkQuorumState returns an error if the quorum-state file is older than the log, because the
// voter could then vote twice in one epoch.
func (f *Inspection) checkQuorumState(o Options) error {
	if epoch := f.lastEpoch(); f.state.leaderEpoch < epoch {
		return fmt.Errorf(
			"%s is missing or older than the log (epoch %d, log epoch %d), so this voter could vote twice "+
				"in the same epoch. Restore the directory to the state in which this node left it",
			filepath.Join(o.Dir, metadataLogName, quorumStateFileName), f.state.leaderEpoch, epoch)
	}
	return nil
}

// needsBootstrap reports whether the metadata log is empty and has no voter set.
func (f *Inspection) needsBootstrap() bool {
	return f.endOffset == 0 && f.snapshot.id.EndOffset == 0 && f.image.Voters == nil
}

// writeInitialVoters rewrites the bootstrap snapshot with the voter set of a new cluster.
func (f *Inspection) writeInitialVoters(o Options, members voterSet) error {
	records, err := f.bootstrapRecords(o)
	if err != nil {
		return err
	}
	now := o.Clock.Now().UnixMilli()
	s := &snapshot{
		lastTimestamp:   now,
		controls:        members.controlRecords(),
		records:         records,
		metadataVersion: f.image.MetadataVersion(),
	}

	content, err := s.encode(now)
	if err != nil {
		return err
	}
	f.image = f.image.WithQuorum(s.controls)
	f.history = newVoterSetHistory(0, s.controls)
	return logstore.WriteAtomic(o.FS, filepath.Join(o.Dir, metadataLogName, s.id.name()+checkpointSuffix), content)
}
