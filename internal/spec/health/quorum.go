package health

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/topics"
)

// voterTimeout is how long a voter may be out of sync with the active controller before it is
// reported as down. It is about the default broker.session.timeout.ms.
const voterTimeout = 10 * time.Second

// Quorum is the state of the controller quorum, as the active controller described it.
type Quorum struct {
	// Known is false if the state could not be requested, for example without authorization.
	Known bool `json:"known"`
	// IsLeftOut is true if the cluster has declined the request, and its health is judged without the quorum.
	// Only a client sets it.
	IsLeftOut bool `json:"-"`
	// Leader is the active controller, or -1 if no controller responded as the active one.
	Leader        int32 `json:"leader"`
	Epoch         int32 `json:"epoch"`
	HighWatermark int64 `json:"highWatermark"`
	// Time is the active controller's clock when it responded.
	Time      time.Time `json:"time,omitzero"`
	Voters    []Replica `json:"voters,omitempty"`
	Observers []Replica `json:"observers,omitempty"`
	Error     string    `json:"error,omitempty"` // Why Known is false or Leader is -1.
	// Unresponsive lists the voters that the reporting node could not reach, if Leader is -1.
	Unresponsive []int32 `json:"unresponsive,omitempty"`
}

// Replica is a voter or observer of the metadata log.
type Replica struct {
	ID          int32     `json:"id"`
	LastContact time.Time `json:"lastContact,omitzero"` // Zero if there was none in this epoch.
	// LastCaughtUp is when the replica last had the whole log, or zero if it never had.
	LastCaughtUp time.Time `json:"lastCaughtUp,omitzero"`
}

// NewDescribeQuorumRequest returns the request whose response NewQuorum interprets.
func NewDescribeQuorumRequest() *kmsg.DescribeQuorumRequest {
	req := kmsg.NewPtrDescribeQuorumRequest()
	topic := kmsg.NewDescribeQuorumRequestTopic()
	topic.Topic = topics.ClusterMetadata
	topic.Partitions = append(topic.Partitions, kmsg.NewDescribeQuorumRequestTopicPartition())
	req.Version = 2
	req.Topics = append(req.Topics, topic)
	return req
}

// NewQuorum interprets the result of a DescribeQuorum request. A timeout or any error other than
// an authorization failure means that there is no active controller.
func NewQuorum(response kmsg.Response, err error) Quorum {
	resp, _ := response.(*kmsg.DescribeQuorumResponse)
	if err == nil && resp != nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	hasOnePartition := resp != nil && len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1
	if err == nil && !hasOnePartition {
		return Quorum{Leader: -1, Error: "invalid DescribeQuorum response"}
	}
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	if err != nil {
		return Quorum{Known: !errors.Is(err, kerr.ClusterAuthorizationFailed), Leader: -1, Error: err.Error()}
	}
	p := &resp.Topics[0].Partitions[0]
	q := Quorum{
		Known: true, Leader: p.LeaderID, Epoch: p.LeaderEpoch, HighWatermark: p.HighWatermark,
		Voters: newReplicas(p.CurrentVoters), Observers: newReplicas(p.Observers),
	}
	q.Time = q.lastContact(q.Leader)
	return q
}

func newReplicas(states []kmsg.DescribeQuorumResponseTopicPartitionReplicaState) (replicas []Replica) {
	for _, s := range states {
		r := Replica{ID: s.ReplicaID}
		if s.LastFetchTimestamp > 0 {
			r.LastContact = time.UnixMilli(s.LastFetchTimestamp)
		}
		if s.LastCaughtUpTimestamp > 0 {
			r.LastCaughtUp = time.UnixMilli(s.LastCaughtUpTimestamp)
		}
		replicas = append(replicas, r)
	}
	slices.SortFunc(replicas, func(a, b Replica) int { return cmp.Compare(a.ID, b.ID) })
	return replicas
}

// HasLeader reports whether an active controller responded and a majority of the voters is
// caught up with it. A deposed controller can respond for a short time.
func (q *Quorum) HasLeader() bool {
	return q.Known && q.Leader >= 0 && len(q.Voters)-len(q.downVoters(voterTimeout)) >= q.majority()
}

func (q *Quorum) majority() int { return len(q.Voters)/2 + 1 }

// downVoters returns the voters that were last caught up more than timeout ago.
func (q *Quorum) downVoters(timeout time.Duration) (down []int32) {
	for _, v := range q.Voters {
		if v.ID != q.Leader && !q.isRecent(v.LastCaughtUp, timeout) {
			down = append(down, v.ID)
		}
	}
	return down
}

func (q *Quorum) isRecent(t time.Time, timeout time.Duration) bool {
	return !t.IsZero() && q.Time.Sub(t) <= timeout
}

func (q *Quorum) isVoter(id int32) bool {
	return slices.ContainsFunc(q.Voters, func(r Replica) bool { return r.ID == id })
}

// isInContact reports whether the node currently replicates the metadata log, in any role.
func (q *Quorum) isInContact(id int32) bool { return q.isRecent(q.lastContact(id), voterTimeout) }

// lastContact returns the node's last contact as a voter or observer, or the zero time.
func (q *Quorum) lastContact(id int32) (last time.Time) {
	for _, r := range slices.Concat(q.Voters, q.Observers) {
		if r.ID == id && r.LastContact.After(last) {
			last = r.LastContact
		}
	}
	return last
}

func (q *Quorum) isNewerThan(other *Quorum) bool {
	if q.Known != other.Known {
		return q.Known
	}
	if (q.Leader >= 0) != (other.Leader >= 0) {
		return q.Leader >= 0
	}
	return cmp.Or(cmp.Compare(q.Epoch, other.Epoch), q.Time.Compare(other.Time)) > 0
}
