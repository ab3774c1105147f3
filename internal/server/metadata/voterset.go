package metadata

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
)

// VoterSet lists the voters of the controller quorum, as stored in a VotersRecord (KIP-853).
type VoterSet []KRaftVoter

// NewVoter returns a voter with the given endpoints that supports kraft.version 0 and 1.
func NewVoter(id int32, directory UUID, endpoints []Endpoint) KRaftVoter {
	v := KRaftVoter{
		VoterID: id, VoterDirectoryID: directory, Endpoints: []KRaftVoterEndpoint{},
		KRaftVersionFeature: KRaftVersionRange{MaxSupportedVersion: 1},
	}
	for _, e := range endpoints {
		v.Endpoints = append(v.Endpoints, KRaftVoterEndpoint{Name: e.Name, Host: e.Host, Port: e.Port})
	}
	return v
}

// RaftID returns a voter's etcd raft ID, a hash of its node ID and directory ID. A node that loses
// its disk therefore never rejoins under the ID with which it voted or acknowledged entries.
func RaftID(node int32, directory UUID) uint64 {
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, "%d %s", node, directory) // writing to a hash never fails
	// Keep the ID nonzero and below the IDs that etcd raft reserves for local messages.
	return h.Sum64()>>2 + 1
}

// ReplicaKey formats a voter as Apache Kafka does in error messages.
func ReplicaKey(id int32, directory UUID) string {
	return fmt.Sprintf("ReplicaKey(id=%d, directoryId=%s)", id, directory)
}

// ByNodeID returns a pointer to the voter with the given node ID, or nil if there is none.
func (v VoterSet) ByNodeID(id int32) *KRaftVoter {
	if i := slices.IndexFunc(v, func(m KRaftVoter) bool { return m.VoterID == id }); i >= 0 {
		return &v[i]
	}
	return nil
}

// ByRaftID returns a pointer to the voter with the given [RaftID], or nil if there is none.
func (v VoterSet) ByRaftID(id uint64) *KRaftVoter {
	i := slices.IndexFunc(v, func(m KRaftVoter) bool { return RaftID(m.VoterID, m.VoterDirectoryID) == id })
	if i >= 0 {
		return &v[i]
	}
	return nil
}

// Without returns a copy of the voter set without the given node.
func (v VoterSet) Without(id int32) VoterSet {
	return slices.DeleteFunc(slices.Clone(v), func(m KRaftVoter) bool { return m.VoterID == id })
}

// ControlRecords returns the control records that set kraft.version to 1 and store the voter set.
func (v VoterSet) ControlRecords() []ControlRecord {
	return []ControlRecord{&KRaftVersionRecord{KRaftVersion: 1}, &VotersRecord{Voters: v}}
}

// ReplicaKeys formats the voter set as a bracketed list of [ReplicaKey] strings.
func (v VoterSet) ReplicaKeys() string {
	keys := make([]string, len(v))
	for i, m := range v {
		keys[i] = ReplicaKey(m.VoterID, m.VoterDirectoryID)
	}
	return "[" + strings.Join(keys, ", ") + "]"
}
