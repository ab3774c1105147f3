package controller

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// observerForgotten is how long a node that does not fetch the metadata any more is still described.
const observerForgotten = 5 * time.Minute

// describeQuorum tells who has the metadata log, and how much of it. There is one answer, whatever the broker asked.
func (f *feed) describeQuorum(req *kmsg.DescribeQuorumRequest) *kmsg.DescribeQuorumResponse {
	resp := req.ResponseKind().(*kmsg.DescribeQuorumResponse)
	resp.ErrorMessage, resp.Topics = new(string), []kmsg.DescribeQuorumResponseTopic{}
	known := len(req.Topics) == 1 && req.Topics[0].Topic == metadataTopicName && len(req.Topics[0].Partitions) == 1 && req.Topics[0].Partitions[0].Partition == 0
	for _, t := range req.Topics {
		answers := kmsg.NewDescribeQuorumResponseTopic()
		answers.Topic = t.Topic
		for _, p := range t.Partitions {
			answer := kmsg.NewDescribeQuorumResponseTopicPartition()
			answer.Partition = p.Partition
			if known {
				f.describeReplicas(&answer)
			} else {
				text := "This server does not host this topic-partition."
				answer.ErrorCode, answer.ErrorMessage = kerr.UnknownTopicOrPartition.Code, &text
			}
			answers.Partitions = append(answers.Partitions, answer)
		}
		resp.Topics = append(resp.Topics, answers)
	}
	if known {
		for _, v := range f.voters() {
			node := kmsg.NewDescribeQuorumResponseNode()
			node.NodeID = v.VoterID
			for _, e := range v.Endpoints {
				node.Listeners = append(node.Listeners, kmsg.DescribeQuorumResponseNodeListener{Name: e.Name, Host: e.Host, Port: e.Port})
			}
			resp.Nodes = append(resp.Nodes, node)
		}
	}
	return resp
}

// voters are those of the quorum, be it this node alone.
func (f *feed) voters() voters {
	if members := f.members.Load(); members != nil {
		return members.withStaticAddresses(f.config)
	}
	return voters{voterAt(f.nodeID, f.directory, f.endpoints)}
}

// elsewhere says that a node has another disk than the voter with its id.
func (o observed) elsewhere(v *metadata.KRaftVoter) bool {
	return o.directory != metadata.UUID{} && o.directory != v.VoterDirectoryID
}

func (f *feed) describeReplicas(answer *kmsg.DescribeQuorumResponseTopicPartition) {
	now := f.clock.Now()
	answer.ErrorMessage, answer.LeaderID, answer.LeaderEpoch = new(string), f.nodeID, f.leader.Load().epoch
	answer.HighWatermark, _ = f.committed.get()
	state := func(id int32, o observed) kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
		s := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		s.ReplicaID, s.ReplicaDirectoryID, s.LogEndOffset = id, o.directory, o.end
		if !o.fetched.IsZero() {
			s.LastFetchTimestamp, s.LastCaughtUpTimestamp = o.fetched.UnixMilli(), o.fetched.UnixMilli()
		}
		return s
	}
	members := f.voters()
	f.observers.mu.Lock()
	defer f.observers.mu.Unlock()
	for _, v := range members {
		o := f.observers.nodes[v.VoterID]
		if v.VoterID == f.nodeID {
			o = observed{end: answer.HighWatermark, fetched: now}
		} else if o.elsewhere(&v) {
			o = observed{}
		}
		if o.directory = v.VoterDirectoryID; f.image().KRaftVersion == 0 {
			o.directory = metadata.UUID{} // static voters have no known ones
		}
		answer.CurrentVoters = append(answer.CurrentVoters, state(v.VoterID, o))
	}
	for id, o := range f.observers.nodes {
		if v := members.node(id); (v == nil || id != f.nodeID && o.elsewhere(v)) && now.Sub(o.fetched) < observerForgotten {
			answer.Observers = append(answer.Observers, state(id, o))
		}
	}
	slices.SortFunc(answer.Observers, func(a, b kmsg.DescribeQuorumResponseTopicPartitionReplicaState) int {
		return cmp.Compare(a.ReplicaID, b.ReplicaID)
	})
}
