package controller

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"minikafka/config"
	"minikafka/internal/server/metadata"
)

// voterSet lists the voters of a quorum in node ID order, as in a VotersRecord.
type voterSet []metadata.KRaftVoter

// configuredVoters returns the voters in controller.quorum.voters, without directory IDs.
func configuredVoters(v *config.Values) (configured voterSet, err error) {
	list, err := config.QuorumVoters(v)
	if err != nil {
		return nil, err
	}
	listeners, err := config.ControllerListeners(v)
	if err != nil {
		return nil, err
	}
	for _, entry := range list {
		var endpoints []metadata.Endpoint
		for _, l := range listeners {
			endpoints = append(endpoints, metadata.Endpoint{Name: l.Name, Host: entry.Host, Port: entry.Port})
		}
		configured = append(configured, newVoter(entry.ID, metadata.UUID{}, endpoints))
	}
	return configured, nil
}

// InitialVoters parses the value of kafka-storage's --initial-controllers, a comma-separated list
// of id@host:port:directory.id. It returns nil if the value is empty or the node is not a
// controller.
func InitialVoters(value string, v *config.Values) ([]metadata.KRaftVoter, error) {
	if value == "" || !config.IsController(v) {
		return nil, nil
	}
	listeners, err := config.ControllerListeners(v)
	if err != nil || len(listeners) == 0 {
		return nil, errors.Join(err, errors.New("a controller needs a listener named in controller.listener.names"))
	}

	var all voterSet
	for entry := range strings.SplitSeq(value, ",") {
		voter, ok := parseInitialVoter(entry, listeners[0].Name)
		if !ok || all.byNodeID(voter.VoterID) != nil {
			return nil, fmt.Errorf("invalid initial controller %q: expected comma-separated id@host:port:directory.id entries with unique IDs", entry)
		}
		all = append(all, voter)
	}
	slices.SortFunc(all, func(a, b metadata.KRaftVoter) int { return cmp.Compare(a.VoterID, b.VoterID) })
	return all, nil
}

// parseInitialVoter parses id@host:port:directory.id as a voter with one endpoint for listener.
func parseInitialVoter(entry, listener string) (voter metadata.KRaftVoter, ok bool) {
	idText, rest, _ := strings.Cut(entry, "@")
	separator := max(strings.LastIndexByte(rest, ':'), 0)
	id, idErr := strconv.ParseInt(idText, 10, 32)
	host, portText, addressErr := net.SplitHostPort(rest[:separator])
	port, portErr := strconv.ParseUint(portText, 10, 16)
	directory, directoryErr := metadata.ParseUUID(strings.TrimPrefix(rest[separator:], ":"))
	if errors.Join(idErr, addressErr, portErr, directoryErr) != nil {
		return voter, false
	}
	return newVoter(int32(id), directory, []metadata.Endpoint{{Name: listener, Host: host, Port: uint16(port)}}), true
}

// VoterDirectoryID returns the directory ID of the voter with the given node ID, or the zero UUID
// if there is none.
func VoterDirectoryID(all []metadata.KRaftVoter, id int32) (directory metadata.UUID) {
	if v := voterSet(all).byNodeID(id); v != nil {
		directory = v.VoterDirectoryID
	}
	return directory
}

// byNodeID returns the voter with the given node ID, or nil.
func (v voterSet) byNodeID(id int32) *metadata.KRaftVoter {
	return metadata.VoterSet(v).ByNodeID(id)
}

// byRaftID returns the voter with the given raft ID, or nil.
func (v voterSet) byRaftID(id uint64) *metadata.KRaftVoter {
	return metadata.VoterSet(v).ByRaftID(id)
}

// without returns a copy of the voter set without the given node.
func (v voterSet) without(id int32) voterSet {
	return voterSet(metadata.VoterSet(v).Without(id))
}

func (v voterSet) nodeIDs() []int32 {
	ids := make([]int32, len(v))
	for i, m := range v {
		ids[i] = m.VoterID
	}
	return ids
}

// containsAll reports whether v has every voter of other, with the same directory ID.
func (v voterSet) containsAll(other voterSet) bool {
	return !slices.ContainsFunc(other.raftIDs(), func(id uint64) bool { return v.byRaftID(id) == nil })
}

func (v voterSet) raftIDs() []uint64 {
	ids := make([]uint64, len(v))
	for i, m := range v {
		ids[i] = raftID(m.VoterID, m.VoterDirectoryID)
	}
	return ids
}

// commonListeners returns the listener names that all voters have.
func (v voterSet) commonListeners() (names []string) {
	for _, e := range v[0].Endpoints {
		hasSameName := func(other metadata.KRaftVoterEndpoint) bool { return other.Name == e.Name }
		lacksListener := func(m metadata.KRaftVoter) bool { return !slices.ContainsFunc(m.Endpoints, hasSameName) }
		if !slices.ContainsFunc(v, lacksListener) {
			names = append(names, e.Name)
		}
	}
	return names
}

// controlRecords returns the control records that store the voter set in the log.
func (v voterSet) controlRecords() []metadata.ControlRecord {
	return metadata.VoterSet(v).ControlRecords()
}

func (v voterSet) replicaKeys() string { return metadata.VoterSet(v).ReplicaKeys() }

func raftID(node int32, directory metadata.UUID) uint64 { return metadata.RaftID(node, directory) }

// isMultiVoter reports whether the set has more than one voter.
func (v voterSet) isMultiVoter() bool { return len(v) > 1 }

// voterAddress returns the host:port of a voter's first listener, or "" if it has none. Any
// listener reaches the same controller.
func voterAddress(v *metadata.KRaftVoter) string {
	if len(v.Endpoints) == 0 {
		return ""
	}
	return net.JoinHostPort(v.Endpoints[0].Host, strconv.Itoa(int(v.Endpoints[0].Port)))
}

// newVoter returns a voter that supports kraft.version 0 and 1.
func newVoter(id int32, directory metadata.UUID, endpoints []metadata.Endpoint) metadata.KRaftVoter {
	return metadata.NewVoter(id, directory, endpoints)
}

func voterEndpoints(v *metadata.KRaftVoter) []metadata.Endpoint {
	list := make([]metadata.Endpoint, len(v.Endpoints))
	for i, e := range v.Endpoints {
		list[i] = metadata.Endpoint{Name: e.Name, Host: e.Host, Port: e.Port}
	}
	return list
}

// soleVoterSet returns a voter set containing only this node. A node without endpoints keeps those
// from the previous set.
func soleVoterSet(opts Options, previous voterSet) voterSet {
	self := newVoter(opts.NodeID, opts.DirectoryID, opts.Endpoints)
	if v := previous.byNodeID(opts.NodeID); v != nil && len(self.Endpoints) == 0 {
		self.Endpoints = v.Endpoints
	}
	return voterSet{self}
}
