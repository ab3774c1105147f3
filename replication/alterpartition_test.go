package replication

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A follower that restarts while an ISR proposal is pending may have lost its records. The
// controller can reject it only if the proposal carries the broker epoch in which it caught up
// (KIP-903).
func TestISRProposalKeepsBrokerEpochWhenFollowerRestarts(t *testing.T) {
	n := newTestNode(t)
	n.simulated = true // Do not send AlterPartition requests.
	n.apply(replicatedTopic(1, 1)...)
	p := n.Partition("t", 0)
	mustAppend(t, p, 5)
	proposedAfter := func(f FollowerFetch) (brokerEpoch int64, proposal int) {
		f.Replica, f.Eligible = 2, true
		require.NoError(t, p.UpdateFollowerState(f, 0))
		q, proposal, ok := p.pendingISRProposal()
		require.True(t, ok)
		return q.NewEpochISR[1].BrokerEpoch, proposal
	}
	proposedAfter(FollowerFetch{BrokerEpoch: 7, Offset: 5})
	epoch, proposal := proposedAfter(FollowerFetch{BrokerEpoch: 8, Offset: 0, LastEpoch: -1})
	require.EqualValues(t, 7, epoch, "an empty replica could join the ISR and be elected")

	require.True(t, p.handleAlterPartitionResult(proposal, &kmsg.AlterPartitionResponseTopicPartition{
		ErrorCode: kerr.IneligibleReplica.Code,
	}))
	epoch, _ = proposedAfter(FollowerFetch{BrokerEpoch: 8, Offset: 5})
	require.EqualValues(t, 8, epoch, "the restarted follower has caught up")
}
