package fsm

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/server/metadata"
)

// raiseLeaderEpoch handles an AlterPartition entry with privatetag.LostLeaderEpoch, whose value is tag. Any replica
// may send one (ADR 0046). It returns FENCED_LEADER_EPOCH if another replica has already had the epoch raised.
func raiseLeaderEpoch(t *metadata.Topic, partition, broker int32, tag []byte) (*metadata.PartitionRecord, *kerr.Error) {
	const epochBytes = 4
	switch {
	case t == nil:
		return nil, kerr.UnknownTopicID
	case partition < 0 || int(partition) >= len(t.Partitions):
		return nil, kerr.UnknownTopicOrPartition
	case len(tag) < epochBytes:
		return nil, kerr.InvalidRequest
	}
	p := &t.Partitions[partition]
	switch lost := int32(binary.BigEndian.Uint32(tag)); {
	case !slices.Contains(p.Replicas, broker), p.Leader == metadata.NoLeader, lost <= p.LeaderEpoch:
		return nil, kerr.FencedLeaderEpoch // The broker's metadata is stale.
	case p.HasLostEpoch(lost):
		return p.RaiseLeaderEpoch(t.ID, partition, lost), nil
	}
	return nil, kerr.InvalidRequest
}
