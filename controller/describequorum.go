package controller

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// observerSessionTimeout is how long DescribeQuorum lists an observer after its last fetch.
const observerSessionTimeout = 5 * time.Minute

// describeQuorum reports the replication progress of voters and observers. The request must name
// exactly the metadata partition; otherwise every partition gets an error.
func (s *metadataFetchServer) describeQuorum(req *kmsg.DescribeQuorumRequest) *kmsg.DescribeQuorumResponse {
	resp := req.ResponseKind().(*kmsg.DescribeQuorumResponse)
	resp.ErrorMessage = new(string)
	resp.Topics = []kmsg.DescribeQuorumResponseTopic{}
	hasOnePartition := len(req.Topics) == 1 && len(req.Topics[0].Partitions) == 1
	isMetadataLog := hasOnePartition && req.Topics[0].Topic == metadataTopicName &&
		req.Topics[0].Partitions[0].Partition == 0

	for _, t := range req.Topics {
		topicResp := kmsg.NewDescribeQuorumResponseTopic()
		topicResp.Topic = t.Topic
		for _, p := range t.Partitions {
			partitionResp := kmsg.NewDescribeQuorumResponseTopicPartition()
			partitionResp.Partition = p.Partition
			if isMetadataLog {
				s.describeReplicas(&partitionResp)
			} else {
				message := "This server does not host this topic-partition."
				partitionResp.ErrorCode = kerr.UnknownTopicOrPartition.Code
				partitionResp.ErrorMessage = &message
			}
			topicResp.Partitions = append(topicResp.Partitions, partitionResp)
		}
		resp.Topics = append(resp.Topics, topicResp)
	}

	if isMetadataLog {
		for _, v := range s.voters() {
			node := kmsg.NewDescribeQuorumResponseNode()
			node.NodeID = v.VoterID
			for _, e := range v.Endpoints {
				node.Listeners = append(node.Listeners, kmsg.DescribeQuorumResponseNodeListener{
					Name: e.Name,
					Host: e.Host,
					Port: e.Port,
				})
			}
			resp.Nodes = append(resp.Nodes, node)
		}
	}
	return resp
}

// voters returns the voter set with statically configured addresses applied. For a single
// controller it contains only this node.
func (s *metadataFetchServer) voters() voterSet {
	if members := s.members.Load(); members != nil {
		return members.withStaticAddresses(s.config)
	}
	return voterSet{newVoter(s.nodeID, s.directory, s.endpoints)}
}

// hasDifferentDirectory reports whether the replica's directory ID is known and differs from v's.
func (p replicaProgress) hasDifferentDirectory(v *metadata.KRaftVoter) bool {
	return p.directory != metadata.UUID{} && p.directory != v.VoterDirectoryID
}

// describe returns the DescribeQuorum entry of the replica with the given node ID.
func (p replicaProgress) describe(id int32) kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
	state := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
	state.ReplicaID = id
	state.ReplicaDirectoryID = p.directory
	state.LogEndOffset = p.endOffset
	if !p.lastFetch.IsZero() {
		state.LastFetchTimestamp = p.lastFetch.UnixMilli()
	}
	if !p.lastCaughtUp.IsZero() {
		state.LastCaughtUpTimestamp = p.lastCaughtUp.UnixMilli()
	}
	return state
}

// describeReplicas fills in the leader, all voters, and the observers that have fetched recently.
func (s *metadataFetchServer) describeReplicas(partitionResp *kmsg.DescribeQuorumResponseTopicPartition) {
	now := s.clock.Now()
	partitionResp.ErrorMessage = new(string)
	partitionResp.LeaderID = s.nodeID
	partitionResp.LeaderEpoch = s.leader.Load().epoch
	partitionResp.HighWatermark, _ = s.committed.get()

	members := s.voters()
	s.replicas.mu.Lock()
	defer s.replicas.mu.Unlock()
	for _, v := range members {
		progress := s.replicas.lookup(v.VoterID, v.VoterDirectoryID)
		if v.VoterID == s.nodeID {
			progress = replicaProgress{endOffset: partitionResp.HighWatermark, lastFetch: now, lastCaughtUp: now}
		}
		progress.directory = v.VoterDirectoryID
		if s.image().KRaftVersion == 0 {
			progress.directory = metadata.UUID{} // kraft.version 0 has no directory IDs.
		}
		partitionResp.CurrentVoters = append(partitionResp.CurrentVoters, progress.describe(v.VoterID))
	}

	for id, progress := range s.replicas.nodes {
		voter := members.byNodeID(id)
		hasReplacedDisk := voter != nil && id != s.nodeID && progress.hasDifferentDirectory(voter)
		isObserver := voter == nil || hasReplacedDisk
		if isObserver && now.Sub(progress.lastFetch) < observerSessionTimeout {
			partitionResp.Observers = append(partitionResp.Observers, progress.describe(id))
		}
	}
	slices.SortFunc(partitionResp.Observers, func(a, b kmsg.DescribeQuorumResponseTopicPartitionReplicaState) int {
		return cmp.Compare(a.ReplicaID, b.ReplicaID)
	})
}
