package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
)

// This file is the controller's side of ISR changes. replication/isr.go explains the protocol.
//
// The controller sees no logs, so it trusts the leader that the proposed members have all committed
// records. It checks only that the leader's knowledge is still current:
//
//   - The leader epoch and the sender prove that the request comes from the current leader.
//   - The partition epoch makes the change a compare-and-swap. Every change of the partition
//     increments it, so a delayed or repeated request cannot undo a removal by the controller.
//   - Each member must be on an active broker, in the incarnation that the leader saw (KIP-903),
//     and an added member must be available. The partition epoch does not cover this, because
//     fencing a broker outside the ISR does not change the partition.
//
// The order of the checks matters. INELIGIBLE_REPLICA tells the leader that its proposal was not
// applied, and the leader then stops waiting for the added replica. So the epochs are checked
// first: the retry of a request that was applied must fail with INVALID_UPDATE_VERSION instead.
//
// An accepted ISR goes through partitionChange like any other change. One record thus also updates
// the ELR, completes a reassignment that waited for the added replica, and moves leadership if
// needed.

// alterPartition handles the ISR changes that partition leaders propose (KIP-497). The response has
// each partition's new state or an error code.
func (m *Machine) alterPartition(
	v View, req *kmsg.AlterPartitionRequest,
) ([]metadata.Record, *kmsg.AlterPartitionResponse) {
	resp := req.ResponseKind().(*kmsg.AlterPartitionResponse)
	if _, err := registeredBroker(v.Image, req.BrokerID, req.BrokerEpoch); err != nil {
		resp.ErrorCode = kerr.StaleBrokerEpoch.Code
		return nil, resp
	}

	var records []metadata.Record
	for i := range req.Topics {
		t := &req.Topics[i]
		topicResp := kmsg.NewAlterPartitionResponseTopic()
		topicResp.TopidID = t.TopicID
		topic := v.Image.TopicByID(t.TopicID)
		for j := range t.Partitions {
			record, result := alterOnePartition(v, topic, &t.Partitions[j], req)
			if record != nil {
				records = append(records, record)
			}
			topicResp.Partitions = append(topicResp.Partitions, result)
		}
		resp.Topics = append(resp.Topics, topicResp)
	}
	return records, resp
}

// alterOnePartition handles one entry of an AlterPartition request, which either raises the leader
// epoch (docs/design/quorum.md) or changes the ISR. record is nil if nothing changes. It may accompany an error;
// see alterISR.
func alterOnePartition(
	v View, t *metadata.Topic, p *kmsg.AlterPartitionRequestTopicPartition, req *kmsg.AlterPartitionRequest,
) (record metadata.Record, result kmsg.AlterPartitionResponseTopicPartition) {
	result = kmsg.NewAlterPartitionResponseTopicPartition()
	result.Partition = p.Partition
	if privatetag.LostLeaderEpoch.IsSet(&p.UnknownTags) {
		raise, code := raiseLeaderEpoch(t, p.Partition, req.BrokerID, &p.UnknownTags)
		if code != nil {
			result.ErrorCode = code.Code
			return nil, result
		}
		// A leader that waits for a peer to confirm its log keeps waiting in the raised epoch.
		newEvidence(v).carryOverWait(t, p.Partition, raise.LeaderEpoch)
		return raise, result
	}

	change, code := alterISR(v, t, p, req)
	if change != nil {
		record = change // A nil pointer would make the interface non-nil.
	}
	if code != nil {
		result.ErrorCode = code.Code
		return record, result
	}

	after := t.Partitions[p.Partition]
	if change != nil {
		after = after.WithChange(change)
	}
	result.LeaderID = after.Leader
	result.LeaderEpoch = after.LeaderEpoch
	result.PartitionEpoch = after.PartitionEpoch
	result.ISR = after.ISR
	result.LeaderRecoveryState = after.LeaderRecoveryState
	return record, result
}

// alterISR handles the ISR change of one partition. It returns both a record and NEW_LEADER_ELECTED
// if the change moves leadership away from the requesting broker.
func alterISR(
	v View, t *metadata.Topic, entry *kmsg.AlterPartitionRequestTopicPartition, req *kmsg.AlterPartitionRequest,
) (*metadata.PartitionChangeRecord, *kerr.Error) {
	if t == nil {
		return nil, kerr.UnknownTopicID
	}
	if entry.Partition < 0 || int(entry.Partition) >= len(t.Partitions) {
		return nil, kerr.UnknownTopicOrPartition
	}

	p := &t.Partitions[entry.Partition]
	newISR := proposedISR(entry)
	if code := validateISRChange(v.Image, p, entry, req, newISR); code != nil {
		return nil, code
	}

	c := newPartitionChange(v, t, entry.Partition, func(id int32) bool { return v.Image.IsReplicaAvailable(p, id) })
	c.target.ISR = make([]int32, len(newISR))
	c.target.LeaderRecoveryState = entry.LeaderRecoveryState
	c.provisionalELR = nil // The leader commits with the new ISR as soon as it has the response.
	for i, member := range newISR {
		c.target.ISR[i] = member.BrokerID
	}
	// For maxELRAge, a removed replica may replace this leader if it becomes unreachable.
	c.evidence.recordISRChange(p, c.target.ISR, v.Now)

	change := c.buildRecord()
	if change != nil && change.Leader != nil && *change.Leader != req.BrokerID {
		return change, kerr.NewLeaderElected
	}
	return change, nil
}

// proposedISR returns the requested ISR with broker epochs. Requests before v3 carry no epochs and
// get -1, which disables the epoch check.
func proposedISR(req *kmsg.AlterPartitionRequestTopicPartition) []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR {
	if len(req.NewEpochISR) > 0 {
		return req.NewEpochISR
	}
	out := make([]kmsg.AlterPartitionRequestTopicPartitionNewEpochISR, len(req.NewISR))
	for i, id := range req.NewISR {
		out[i].BrokerID = id
		out[i].BrokerEpoch = -1
	}
	return out
}

// validateISRChange applies the checks of Kafka's
// ReplicationControlManager.validateAlterPartitionData, in the same order.
func validateISRChange(
	image *metadata.Image,
	p *metadata.Partition,
	entry *kmsg.AlterPartitionRequestTopicPartition,
	req *kmsg.AlterPartitionRequest,
	newISR []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR,
) *kerr.Error {
	switch {
	case entry.LeaderEpoch > p.LeaderEpoch || entry.PartitionEpoch > p.PartitionEpoch:
		return kerr.NotController // this controller's metadata is stale
	case entry.LeaderEpoch < p.LeaderEpoch:
		return kerr.FencedLeaderEpoch
	case req.BrokerID != p.Leader:
		return kerr.InvalidRequest
	case entry.PartitionEpoch < p.PartitionEpoch:
		return kerr.InvalidUpdateVersion
	case !isWellFormedISR(p, newISR):
		return kerr.InvalidRequest
	}
	if entry.LeaderRecoveryState == LeaderRecovering {
		// A leader that still recovers is the only member, and only an election starts a recovery.
		if len(newISR) > 1 || p.LeaderRecoveryState != LeaderRecovering {
			return kerr.InvalidRequest
		}
	}

	for _, member := range newISR {
		b := image.Broker(member.BrokerID)
		if b == nil || !b.Active() {
			return kerr.IneligibleReplica
		}
		// -1 means that the request has no epoch for this member.
		if member.BrokerEpoch != -1 && member.BrokerEpoch != b.Epoch {
			return kerr.IneligibleReplica
		}
		// Kafka omits this check, so a fetch that was sent before the directory failed can undo the
		// replica's removal. Current members are exempt, so that they cannot block other changes.
		if !slices.Contains(p.ISR, member.BrokerID) && !image.IsReplicaAvailable(p, member.BrokerID) {
			return kerr.IneligibleReplica
		}
	}
	return nil
}

// isWellFormedISR reports whether newISR consists of distinct replicas of p and includes its
// leader.
func isWellFormedISR(p *metadata.Partition, newISR []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR) bool {
	hasLeader := false
	for _, member := range newISR {
		if !slices.Contains(p.Replicas, member.BrokerID) {
			return false
		}
		if member.BrokerID == p.Leader {
			hasLeader = true
		}
	}
	return hasLeader && !hasDuplicateReplica(newISR)
}

// hasDuplicateReplica reports whether the ISR lists a replica more than once. A duplicate would
// count twice toward min.insync.replicas.
func hasDuplicateReplica(newISR []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR) bool {
	seen := map[int32]bool{}
	for _, member := range newISR {
		if seen[member.BrokerID] {
			return true
		}
		seen[member.BrokerID] = true
	}
	return false
}
