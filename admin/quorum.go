package admin

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/health"
)

// QuorumReplica is the replication status of one voter or observer of the metadata log.
type QuorumReplica struct {
	ID           int32  `json:"id"`
	Role         string `json:"role"` // One of "leader", "follower" or "observer".
	LogEndOffset int64  `json:"logEndOffset"`
	Lag          int64  `json:"lag"` // Number of offsets behind the leader.
	// CaughtUpMs is the time in milliseconds since the replica was last caught up with the leader,
	// or -1 if unknown.
	CaughtUpMs int64 `json:"caughtUpMs"`
}

// Quorum returns the voters of the controller quorum, starting with the leader, and its observers.
// It needs DESCRIBE on the cluster, and returns ErrUnavailable if there is no active controller.
func (c *Cluster) Quorum(ctx context.Context) ([]QuorumReplica, error) {
	// Without an active controller, the request would block all later requests on its connection.
	client, err := kgo.NewClient(c.raw.Opts()...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	q, err := NewCluster(client).DescribeQuorum(ctx)
	if err == nil {
		return quorumReplicas(q), nil
	}
	if kclient.IsUnsupported(err) {
		return nil, Errorf(err, "%s; it may use ZooKeeper instead of a controller quorum", DeclineReason(err))
	} else if IsDeclined(err) {
		return nil, err
	}
	return nil, Errorf(ErrUnavailable,
		"the active controller did not respond; check that a majority of the controllers is running (%s)",
		ErrorMessage(err))
}

// DescribeQuorum returns the leader, voters and observers of the metadata log (KIP-595). It needs
// DESCRIBE on the cluster.
func (c *Cluster) DescribeQuorum(ctx context.Context) (q kmsg.DescribeQuorumResponseTopicPartition, err error) {
	resp, err := kclient.Send(ctx, c.raw, health.NewDescribeQuorumRequest())
	if err == nil {
		err = kclient.ResponseError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return q, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return q, errors.New("invalid DescribeQuorum response")
	}
	q = resp.Topics[0].Partitions[0]
	return q, kclient.ResponseError(q.ErrorCode, q.ErrorMessage)
}

// quorumReplicas converts a DescribeQuorum response. Times are relative to the leader's
// LastCaughtUpTimestamp, which is the time of the response.
func quorumReplicas(q kmsg.DescribeQuorumResponseTopicPartition) (nodes []QuorumReplica) {
	var leader kmsg.DescribeQuorumResponseTopicPartitionReplicaState
	for _, v := range q.CurrentVoters {
		if v.ReplicaID == q.LeaderID {
			leader = v
		}
	}
	add := func(role string, r kmsg.DescribeQuorumResponseTopicPartitionReplicaState) {
		c := QuorumReplica{r.ReplicaID, role, r.LogEndOffset, leader.LogEndOffset - r.LogEndOffset, -1}
		if r.LastCaughtUpTimestamp >= 0 {
			c.CaughtUpMs = max(leader.LastCaughtUpTimestamp-r.LastCaughtUpTimestamp, 0)
		}
		nodes = append(nodes, c)
	}
	add("leader", leader)
	for _, v := range q.CurrentVoters {
		if v.ReplicaID != q.LeaderID {
			add("follower", v)
		}
	}
	for _, o := range q.Observers {
		add("observer", o)
	}
	return nodes
}
