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
	"minikafka/metadata"
)

// voters are the members of a quorum, by node id, as a VotersRecord names them.
type voters []metadata.KRaftVoter

// namedVoters are those of controller.quorum.voters. Their directories are not known.
func namedVoters(v *config.Values) (named voters, err error) {
	list, err := config.QuorumVoters(v)
	if err != nil {
		return nil, err
	}
	listeners, err := config.ControllerListeners(v)
	if err != nil {
		return nil, err
	}
	for _, one := range list {
		var endpoints []metadata.Endpoint
		for _, l := range listeners {
			endpoints = append(endpoints, metadata.Endpoint{Name: l.Name, Host: one.Host, Port: one.Port})
		}
		named = append(named, voterAt(one.ID, metadata.UUID{}, endpoints))
	}
	return named, nil
}

// InitialVoters reads the voters of a new cluster, as kafka-storage's --initial-controllers has them.
func InitialVoters(text string, v *config.Values) ([]metadata.KRaftVoter, error) {
	if text == "" || !config.IsController(v) {
		return nil, nil
	}
	listeners, err := config.ControllerListeners(v)
	if err != nil || len(listeners) == 0 {
		return nil, errors.Join(err, errors.New("a controller needs a listener of controller.listener.names"))
	}
	var all voters
	for one := range strings.SplitSeq(text, ",") {
		id, rest, _ := strings.Cut(one, "@")
		at := max(strings.LastIndexByte(rest, ':'), 0)
		node, err1 := strconv.ParseInt(id, 10, 32)
		host, port, err2 := net.SplitHostPort(rest[:at])
		n, err3 := strconv.ParseUint(port, 10, 16)
		directory, err4 := metadata.ParseUUID(strings.TrimPrefix(rest[at:], ":"))
		if errors.Join(err1, err2, err3, err4) != nil || all.node(int32(node)) != nil {
			return nil, fmt.Errorf("initial controllers are id@host:port:directory.id, with commas between, each once, and not %q", one)
		}
		all = append(all, voterAt(int32(node), directory, []metadata.Endpoint{{Name: listeners[0].Name, Host: host, Port: uint16(n)}}))
	}
	slices.SortFunc(all, func(a, b metadata.KRaftVoter) int { return cmp.Compare(a.VoterID, b.VoterID) })
	return all, nil
}

// DirectoryOf is the directory.id of a node among voters; zero: it is none of them.
func DirectoryOf(all []metadata.KRaftVoter, id int32) (directory metadata.UUID) {
	if v := voters(all).node(id); v != nil {
		directory = v.VoterDirectoryID
	}
	return directory
}

// node is the voter with a node id; nil: there is none.
func (v voters) node(id int32) *metadata.KRaftVoter {
	return metadata.VoterSet(v).ByNodeID(id)
}

// member is the voter with an id in raft; nil: there is none.
func (v voters) member(id uint64) *metadata.KRaftVoter {
	return metadata.VoterSet(v).ByRaftID(id)
}

// without are the others.
func (v voters) without(id int32) voters {
	return voters(metadata.VoterSet(v).Without(id))
}

func (v voters) ids() []int32 {
	ids := make([]int32, len(v))
	for i, m := range v {
		ids[i] = m.VoterID
	}
	return ids
}

func (v voters) raftIDs() []uint64 {
	ids := make([]uint64, len(v))
	for i, m := range v {
		ids[i] = raftID(m.VoterID, m.VoterDirectoryID)
	}
	return ids
}

// common are the names of the listeners that all of them have.
func (v voters) common() (names []string) {
	for _, e := range v[0].Endpoints {
		if !slices.ContainsFunc(v, func(m metadata.KRaftVoter) bool {
			return !slices.ContainsFunc(m.Endpoints, func(other metadata.KRaftVoterEndpoint) bool { return other.Name == e.Name })
		}) {
			names = append(names, e.Name)
		}
	}
	return names
}

// controls are the control records by which a log names its voters.
func (v voters) controls() []metadata.ControlRecord {
	return metadata.VoterSet(v).ControlRecords()
}

func (v voters) keys() string { return metadata.VoterSet(v).ReplicaKeys() }

func raftID(node int32, directory metadata.UUID) uint64 { return metadata.RaftID(node, directory) }

// several says that raft has somebody to talk to.
func (v voters) several() bool { return len(v) > 1 }

// addressOf is where a voter listens, host:port. All of its listeners lead to the same controller.
func addressOf(v *metadata.KRaftVoter) string {
	if len(v.Endpoints) == 0 {
		return ""
	}
	return net.JoinHostPort(v.Endpoints[0].Host, strconv.Itoa(int(v.Endpoints[0].Port)))
}

// voterAt is a node as a voter. Both versions of the quorum are known here.
func voterAt(id int32, directory metadata.UUID, endpoints []metadata.Endpoint) metadata.KRaftVoter {
	return metadata.NewVoter(id, directory, endpoints)
}

func endpointsOf(v *metadata.KRaftVoter) []metadata.Endpoint {
	list := make([]metadata.Endpoint, len(v.Endpoints))
	for i, e := range v.Endpoints {
		list[i] = metadata.Endpoint{Name: e.Name, Host: e.Host, Port: e.Port}
	}
	return list
}

// ownVoter is this node as the only voter. One that others cannot reach now stays where the log had it.
func ownVoter(o Options, before voters) voters {
	own := voterAt(o.NodeID, o.DirectoryID, o.Endpoints)
	if v := before.node(o.NodeID); v != nil && len(own.Endpoints) == 0 {
		own.Endpoints = v.Endpoints
	}
	return voters{own}
}
