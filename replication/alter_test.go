package replication

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A proposal may wait long for a controller. A follower that comes back meanwhile may have lost its records, and the controller
// can keep it out of the ISR only by the broker epoch in which it had them (KIP-903).
func TestAProposalNamesTheLifeOfAFollowerThatHadTheRecords(t *testing.T) {
	n := newNode(t)
	n.stepped = true // nobody asks a controller
	n.apply(replicatedTopic(1, 1)...)
	p := n.Partition("t", 0)
	mustAppend(t, p, 5)
	proposedAfter := func(f FollowerFetch) (brokerEpoch int64, proposal int) {
		f.Replica, f.Eligible = 2, true
		require.NoError(t, p.Fetched(f, 0))
		q, proposal, ok := p.proposal()
		require.True(t, ok)
		return q.NewEpochISR[1].BrokerEpoch, proposal
	}
	proposedAfter(FollowerFetch{BrokerEpoch: 7, Offset: 5})
	epoch, proposal := proposedAfter(FollowerFetch{BrokerEpoch: 8, Offset: 0, LastEpoch: -1})
	require.EqualValues(t, 7, epoch, "a replica without any record would be in sync, and might lead next")

	require.True(t, p.altered(proposal, &kmsg.AlterPartitionResponseTopicPartition{ErrorCode: kerr.IneligibleReplica.Code}))
	epoch, _ = proposedAfter(FollowerFetch{BrokerEpoch: 8, Offset: 5})
	require.EqualValues(t, 8, epoch, "it has them again")
}
