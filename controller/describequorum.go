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
func (f *metadataFetchServer) describeQuorum(req *kmsg.DescribeQuorumRequest) *kmsg.DescribeQuorumResponse {
	resp := req.ResponseKind().(*kmsg.DescribeQuorumResponse)
	resp.ErrorMessage = new(string)
	resp.Topics = []kmsg.DescribeQuorumResponseTopic{}
	known := len(req.Topics) == 1 &&
		req.Topics[0].Topic == metadataTopicName &&
		len(req.Topics[0].Partitions) == 1 &&
		req.Topics[0].Partitions[0].Partition == 0
	for _, t := range req.Topics {
		topicResp := kmsg.NewDescribeQuorumResponseTopic()
		topicResp.Topic = t.Topic
		for _, p := range t.Partitions {
			partitionResp := kmsg.NewDescribeQuorumResponseTopicPartition()
			partitionResp.Partition = p.Partition
			if known {
				f.describeReplicas(&partitionResp)
			} else {
				message := "This server does not host this topic-partition."
				partitionResp.ErrorCode = kerr.UnknownTopicOrPartition.Code
				partitionResp.ErrorMessage = &message
			}
			topicResp.Partitions = append(topicResp.Partitions, partitionResp)
		}
		resp.Topics = append(resp.Topics, topicResp)
	}
	if known {
		for _, v := range f.voters() {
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
func (f *metadataFetchServer) voters() voterSet {
	if members := f.members.Load(); members != nil {
		return members.withStaticAddresses(f.config)
	}
	return voterSet{newVoter(f.nodeID, f.directory, f.endpoints)}
}

// hasDifferentDirectory reports whether the replica's directory ID is known and differs from v's.
func (o replicaProgress) hasDifferentDirectory(v *metadata.KRaftVoter) bool {
	return o.directory != metadata.UUID{} && o.directory != v.VoterDirectoryID
}

func (f *metadataFetchServer) describeReplicas(partitionResp *kmsg.DescribeQuorumResponseTopicPartition) {
	now := f.clock.Now()
	partitionResp.ErrorMessage, partitionResp.LeaderID, partitionResp.LeaderEpoch = new(string), f.nodeID,
		f.leader.Load().epoch
	partitionResp.HighWatermark, _ = f.committed.get()
	state := func(id int32, o replicaProgress) kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
		s := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		s.ReplicaID = id
		s.ReplicaDirectoryID = o.directory
		s.LogEndOffset = o.endOffset
		if !o.lastFetch.IsZero() {
			s.LastFetchTimestamp = o.lastFetch.UnixMilli()
		}
		if !o.lastCaughtUp.IsZero() {
			s.LastCaughtUpTimestamp = o.lastCaughtUp.UnixMilli()
		}
		return s
	}
	members := f.voters()
	f.replicas.mu.Lock()
	defer f.replicas.mu.Unlock()
	for _, v := range members {
		o := f.replicas.lookup(v.VoterID, v.VoterDirectoryID)
		if v.VoterID == f.nodeID {
			o = replicaProgress{endOffset: partitionResp.HighWatermark, lastFetch: now, lastCaughtUp: now}
		}
		if o.directory = v.VoterDirectoryID; f.image().KRaftVersion == 0 {
			o.directory = metadata.UUID{} // kraft.version 0 has no directory IDs.
		}
		partitionResp.CurrentVoters = append(partitionResp.CurrentVoters, state(v.VoterID, o))
	}
	for id, o := range f.replicas.nodes {
		if v := members.byNodeID(id); (v == nil || id != f.nodeID && o.hasDifferentDirectory(v)) &&
			now.Sub(o.lastFetch) < observerSessionTimeout {
			partitionResp.Observers = append(partitionResp.Observers, state(id, o))
		}
	}
	slices.SortFunc(partitionResp.Observers, func(a, b kmsg.DescribeQuorumResponseTopicPartitionReplicaState) int {
		return cmp.Compare(a.ReplicaID, b.ReplicaID)
	})
}
