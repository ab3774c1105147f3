package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/invariant"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
)

// raiseLeaderEpoch handles an AlterPartition entry whose tags have privatetag.LostLeaderEpoch. Any
// replica may send one (docs/design/quorum.md). It returns FENCED_LEADER_EPOCH if another replica has already
// had the epoch raised.
func raiseLeaderEpoch(
	t *metadata.Topic, partition, broker int32, tags *kmsg.Tags,
) (*metadata.PartitionRecord, *kerr.Error) {
	lost, isValid, _ := privatetag.LostLeaderEpoch.Get(tags)
	switch {
	case t == nil:
		return nil, kerr.UnknownTopicID
	case partition < 0 || int(partition) >= len(t.Partitions):
		return nil, kerr.UnknownTopicOrPartition
	case !isValid:
		return nil, kerr.InvalidRequest
	}
	p := &t.Partitions[partition]
	switch {
	case !slices.Contains(p.Replicas, broker), p.Leader == metadata.NoLeader, lost <= p.LeaderEpoch:
		return nil, kerr.FencedLeaderEpoch // The broker's metadata is stale.
	case p.HasLostEpoch(lost):
		r := p.RaiseLeaderEpoch(t.ID, partition, lost)
		if invariant.Enabled {
			// This is the only change whose record has the epochs. All others increment them.
			invariant.Check(r.LeaderEpoch > lost && r.PartitionEpoch > p.PartitionEpoch,
				"%+v does not raise the epochs of %+v above leader epoch %d", r, p, lost)
		}
		return r, nil
	}
	return nil, kerr.InvalidRequest
}
