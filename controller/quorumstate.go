package controller

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
)

const quorumStateFileName = "quorum-state"

// checksumField starts the last field of the file, which covers the bytes before it. Without it, a
// flipped digit would change the epoch or the vote. Apache Kafka ignores the field, and omits it
// when it writes the file.
const checksumField = `,"crc32":`

func checksumOf(fields []byte) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE(fields)) }

// quorumState holds the epoch, leader and vote stored in Kafka's quorum-state file. Version 0
// (static quorum) and version 1 (kraft.version 1) have different fields.
type quorumState struct {
	version     int // the file's data_version
	leaderID    int32
	leaderEpoch int32
	votedID     int32
	// votedDir is the directory ID of the candidate votedID. Only file version 1 stores it.
	votedDir metadata.UUID
	// voters lists the node IDs of a static quorum. Only file version 0 stores it.
	voters []int32
}

// jsonQuorumStateV0 and jsonQuorumStateV1 match Kafka's JSON field names and order.
type jsonQuorumStateV0 struct {
	ClusterID     string      `json:"clusterId"` // always empty, as in Kafka
	LeaderID      int32       `json:"leaderId"`
	LeaderEpoch   int32       `json:"leaderEpoch"`
	VotedID       int32       `json:"votedId"`
	AppliedOffset int64       `json:"appliedOffset"`
	CurrentVoters []jsonVoter `json:"currentVoters"`
	DataVersion   int         `json:"data_version"`
}

type jsonVoter struct {
	VoterID int32 `json:"voterId"`
}

type jsonQuorumStateV1 struct {
	LeaderID         int32  `json:"leaderId"`
	LeaderEpoch      int32  `json:"leaderEpoch"`
	VotedID          int32  `json:"votedId"`
	VotedDirectoryID string `json:"votedDirectoryId"`
	DataVersion      int    `json:"data_version"`
}

func initialQuorumState() quorumState { return quorumState{leaderID: -1, votedID: -1} }

// readQuorumState reads the quorum-state file, or returns the initial state if it does not exist.
func readQuorumState(fsys vfs.FS, dir string) (s quorumState, err error) {
	path := filepath.Join(dir, quorumStateFileName)
	data, err := fsys.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return initialQuorumState(), nil
	}
	if err != nil {
		return s, fmt.Errorf("reading %s: %w", path, err)
	}

	var decoded struct {
		jsonQuorumStateV0
		VotedDirectoryID string `json:"votedDirectoryId"`
		Checksum         string `json:"crc32"`
	}
	if err := json.Unmarshal(data, &decoded); err != nil {
		return s, fmt.Errorf("%s: %w: %w", path, protocol.ErrCorrupt, err)
	}
	fields, _, _ := bytes.Cut(data, []byte(checksumField))
	// A file that Apache Kafka wrote has no checksum.
	if decoded.Checksum != "" && decoded.Checksum != checksumOf(fields) {
		return s, fmt.Errorf("%w: %s does not match its checksum; if you edited the file, remove its crc32 field",
			protocol.ErrCorrupt, path)
	}
	if decoded.DataVersion < 0 || decoded.DataVersion > 1 {
		return s, fmt.Errorf("%w: %s has unsupported data_version %d", protocol.ErrCorrupt, path, decoded.DataVersion)
	}
	// No election could follow the maximum epoch.
	if decoded.LeaderEpoch < 0 || decoded.LeaderEpoch == math.MaxInt32 {
		return s, fmt.Errorf("%w: %s has invalid leaderEpoch %d", protocol.ErrCorrupt, path, decoded.LeaderEpoch)
	}

	s = quorumState{
		version:     decoded.DataVersion,
		leaderID:    decoded.LeaderID,
		leaderEpoch: decoded.LeaderEpoch,
		votedID:     decoded.VotedID,
	}
	for _, v := range decoded.CurrentVoters {
		s.voters = append(s.voters, v.VoterID)
	}
	if decoded.VotedDirectoryID != "" {
		s.votedDir, err = metadata.ParseUUID(decoded.VotedDirectoryID)
		if err != nil {
			return s, fmt.Errorf("%s: %w: %w", path, protocol.ErrCorrupt, err)
		}
	}
	return s, nil
}

// write durably replaces the quorum-state file in dir.
func (s quorumState) write(fsys vfs.FS, dir string) error {
	if err := s.replaceFile(fsys, dir); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// replaceFile atomically replaces the quorum-state file in dir, in the format of s.version and with
// a checksum. The caller must then sync dir.
func (s quorumState) replaceFile(fsys vfs.FS, dir string) error {
	var v any
	if s.version == 0 {
		v0 := jsonQuorumStateV0{LeaderID: s.leaderID, LeaderEpoch: s.leaderEpoch, VotedID: s.votedID}
		for _, id := range s.voters {
			v0.CurrentVoters = append(v0.CurrentVoters, jsonVoter{id})
		}
		v = v0
	} else {
		v = jsonQuorumStateV1{
			LeaderID:         s.leaderID,
			LeaderEpoch:      s.leaderEpoch,
			VotedID:          s.votedID,
			VotedDirectoryID: s.votedDir.String(),
			DataVersion:      1,
		}
	}
	data, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encoding quorum-state: %w", err)
	}
	fields := bytes.TrimSuffix(data, []byte("}"))
	data = fmt.Appendf(nil, "%s%s%q}", fields, checksumField, checksumOf(fields))
	return logstore.ReplaceFile(fsys, filepath.Join(dir, quorumStateFileName), data)
}

func (s quorumState) equal(t quorumState) bool {
	return s.version == t.version && s.leaderID == t.leaderID && s.leaderEpoch == t.leaderEpoch &&
		s.votedID == t.votedID && s.votedDir == t.votedDir && slices.Equal(s.voters, t.voters)
}
