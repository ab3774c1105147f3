package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"minikafka/config"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
)

// Inspection is what a directory holds, read without a change.
type Inspection struct {
	snapshot snapshot
	image    *metadata.Image // of the snapshot, but with the voters that the log names last
	entries  []entryMeta     // of the log, after the snapshot
	bytes    int64           // of these
	history  votersHistory   // of both
	end      int64           // offset after the last valid batch
	torn     bool            // there is a part of a batch behind it
	oldTail  bool            // the log is older than the snapshot: it begins anew behind that
	state    quorumState
	features map[string]int16  // levels of the last FeatureLevelRecord of each
	empty    bool              // neither snapshot nor log
	written  []metadata.Record // by Format, now or before
	// LogDirectories are those that this node had when it was registered last.
	LogDirectories []metadata.UUID
	nodeID         int32
	logins         []metadata.Record // passwords and tokens
}

// Inspect reads all of the metadata log below o.Dir and changes nothing: newest snapshot, every batch after
// it, quorum-state. Every record is decoded, so that a record or a feature level of a newer server is an
// error here, as is damage that a crash does not explain, and a quorum that has other voters.
func Inspect(o Options) (*Inspection, error) {
	f, err := inspect(o, filepath.Join(o.Dir, metadataLogName))
	if err == nil {
		err = f.admits(o.NodeID, len(config.QuorumServers(o.Config)) > 0)
	}
	if err != nil {
		return nil, fmt.Errorf("reading the metadata log: %w", err)
	}
	return f, nil
}

func inspect(o Options, dir string) (*Inspection, error) {
	f := &Inspection{features: map[string]int16{}, nodeID: o.NodeID}
	ids, err := listSnapshots(o.FS, dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(ids) > 0 {
		s, err := readSnapshot(o.FS, dir, ids[len(ids)-1])
		if err != nil {
			return nil, err
		}
		f.snapshot = *s
	}
	id, records := f.snapshot.id, f.snapshot.records
	if id.EndOffset == 0 { // the first active controller wrote its own into the log
		f.written, records = records, nil
	}
	f.image, _, err = metadata.Apply(metadata.Empty(o.ClusterID), records,
		metadata.Position{Offset: id.EndOffset - 1, Epoch: id.Epoch, Timestamp: f.snapshot.lastTime})
	if err != nil {
		return nil, fmt.Errorf("snapshot %s: %w", id.name(), err)
	}
	f.image, f.history = f.image.WithQuorum(f.snapshot.controls), newHistory(f.snapshot.index, f.snapshot.controls)
	f.note(f.snapshot.records)
	f.snapshot.records = nil
	start, end, torn, err := int64(0), int64(0), false, errOldTail
	if !f.snapshot.takesOver {
		start, end, torn, err = scanLog(o.FS, dir, id.EndOffset, f.visit)
	}
	if errors.Is(err, errOldTail) {
		f.oldTail = true
		start, end, err = id.EndOffset, id.EndOffset, nil
	}
	if err != nil {
		return nil, err
	}
	if start > id.EndOffset {
		return nil, fmt.Errorf("%w: the log starts at offset %d, but the newest snapshot ends at %d: what is between is lost", protocol.ErrCorrupt, start, id.EndOffset)
	}
	f.end, f.torn = end, torn
	if f.state, err = readQuorumState(o.FS, dir); err != nil {
		return nil, err
	}
	f.state.version = int(f.image.KRaftVersion) // the file is older where that was raised
	if f.state.version == 0 && len(f.state.voters) == 0 {
		f.state.voters = []int32{o.NodeID}
	}
	f.empty = len(ids) == 0 && end == 0
	if end == 0 {
		records, err := f.formatted(o)
		if err != nil {
			return nil, err
		}
		f.note(records)
	}
	return f, f.admissible()
}

// errOldTail: this node led, wrote batches that were never committed, and got the snapshot of a later leader. The process ended before
// its log began anew.
var errOldTail = errors.New("the log is older than the snapshot")

func (f *Inspection) visit(b protocol.Batch) error {
	if len(f.entries) == 0 && b.LeaderEpoch() < f.snapshot.id.Epoch {
		return errOldTail
	}
	if b.IsControl() {
		controls, err := controlsOf(b)
		if err != nil {
			return err
		}
		f.image = f.image.WithQuorum(controls)
		f.history = f.history.add(f.snapshot.index+uint64(len(f.entries))+1, controls)
	} else {
		records, err := recordsOf(b)
		if err != nil {
			return err
		}
		f.note(records)
	}
	term := uint64(f.snapshot.id.Epoch)
	if n := len(f.entries); n > 0 {
		term = f.entries[n-1].term
	}
	if uint64(b.LeaderEpoch()) < term {
		return fmt.Errorf("batch at offset %d has leader epoch %d, below %d of the one before", b.BaseOffset(), b.LeaderEpoch(), term)
	}
	f.bytes += int64(len(b))
	f.entries = append(f.entries, entryMeta{
		term: uint64(b.LeaderEpoch()), offset: b.BaseOffset(), last: b.LastOffset(),
	})
	return nil
}

// Logins has the passwords and tokens that stand in the log, committed or not. Controllers that log in to each other by them
// need these before they can elect the one that says what is committed. own is this node's user, nil if it has none. His password counts as
// this node has it, but not in a new cluster: there it has to be given to each.
func (f *Inspection) Logins(own *metadata.UserScramCredentialRecord) (*metadata.Image, error) {
	logins := f.logins
	if own != nil && f.end > 0 {
		logins = append(logins, own)
	}
	image, _, err := metadata.Apply(metadata.Empty(""), logins, metadata.Position{})
	if err != nil {
		return nil, fmt.Errorf("passwords and tokens of the metadata log: %w", err)
	}
	return image, nil
}

func (f *Inspection) note(records []metadata.Record) {
	for _, r := range records {
		switch r := r.(type) {
		case *metadata.UserScramCredentialRecord, *metadata.RemoveUserScramCredentialRecord, *metadata.DelegationTokenRecord, *metadata.RemoveDelegationTokenRecord:
			f.logins = append(f.logins, r)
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

// admissible says whether this server can go on where the log ends: with its feature levels.
func (f *Inspection) admissible() error {
	for _, name := range slices.Sorted(maps.Keys(f.features)) {
		if err := metadata.CheckWritten(name, f.features[name]); err != nil {
			return err
		}
	}
	return metadata.CheckFeature(metadata.KRaftVersion, f.image.KRaftVersion)
}

// admits says whether this node is a voter of the quorum, or may follow it without a vote.
func (f *Inspection) admits(nodeID int32, mayFollow bool) error {
	if members := voters(f.image.Voters); members != nil {
		if members.node(nodeID) == nil && !mayFollow {
			return fmt.Errorf("its quorum has the voters %v, and not this node, %d", members.ids(), nodeID)
		}
		return nil
	}
	if len(f.state.voters) > 0 && !slices.Equal(f.state.voters, []int32{nodeID}) {
		return fmt.Errorf("its quorum has the voters %v, and does not say in which directories they are (kraft.version 0): "+
			"raise kraft.version to 1 with Kafka's kafka-features.sh first", f.state.voters)
	}
	return nil
}

// alone says that this node is the only voter. Its id is not enough for that. With a new disk it fetches a log that may begin with the
// old disk as the only voter, and it may have stopped there. A directory that only has another id now was its own leader last.
func (f *Inspection) alone(o Options) bool {
	members := voters(f.image.Voters)
	if len(members) != 1 || members[0].VoterID != o.NodeID {
		return false
	}
	led := f.state.leaderID == o.NodeID || f.state.votedID == o.NodeID
	return led || members[0].VoterDirectoryID == o.DirectoryID
}

// remembers says whether a voter among others still knows what it promised.
func (f *Inspection) remembers(o Options) error {
	epoch := f.snapshot.id.Epoch
	if n := len(f.entries); n > 0 {
		epoch = int32(f.entries[n-1].term)
	}
	if f.state.leaderEpoch < epoch {
		return fmt.Errorf("%s is missing, or older than the log (epoch %d, the log has %d): this voter has forgotten whom it elected, and could elect a second "+
			"controller in the same epoch. Mount the directory as this node left it", filepath.Join(o.Dir, metadataLogName, quorumStateName), f.state.leaderEpoch, epoch)
	}
	return nil
}

// fresh says that the metadata log is that of a new cluster, whose voters nobody has named yet.
func (f *Inspection) fresh() bool {
	return f.end == 0 && f.snapshot.id.EndOffset == 0 && f.image.Voters == nil
}

// name writes down who the voters of a new cluster are.
func (f *Inspection) name(o Options, members voters) error {
	records, err := f.formatted(o)
	if err != nil {
		return err
	}
	now := o.Clock.Now().UnixMilli()
	s := &snapshot{lastTime: now, controls: members.controls(), records: records, level: f.image.MetadataVersion()}
	content, err := s.encode(now)
	if err != nil {
		return err
	}
	f.image, f.history = f.image.WithQuorum(s.controls), newHistory(0, s.controls)
	return logstore.WriteAtomic(o.FS, filepath.Join(o.Dir, metadataLogName, s.id.name()+checkpointSuffix), content)
}
