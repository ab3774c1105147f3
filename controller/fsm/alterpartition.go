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
//   - Each member must be on an active broker, in the incarnation that the leader saw (KIP-903), and
//     an added member must be available. The partition epoch does not cover this, because fencing a
//     broker outside the ISR does not change the partition.
//
// The order of the checks matters. INELIGIBLE_REPLICA tells the leader that its proposal was not
// applied, and the leader then stops waiting for the added replica. So the epochs are checked first:
// the retry of a request that was applied must fail with INVALID_UPDATE_VERSION instead.
//
// An accepted ISR goes through partitionChange like any other change. One record thus also updates
// the ELR, completes a reassignment that waited for the added replica, and moves leadership if needed.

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

// alterOnePartition handles one entry of an AlterPartition request. record is nil if nothing changes.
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
		newEvidence(v).carryOverWait(t, p.Partition, raise.LeaderEpoch)
		return raise, result
	}
	change, code := alterISR(v, t, p, req)
	if change != nil {
		record = change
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
	v View, t *metadata.Topic, req *kmsg.AlterPartitionRequestTopicPartition, request *kmsg.AlterPartitionRequest,
) (*metadata.PartitionChangeRecord, *kerr.Error) {
	if t == nil {
		return nil, kerr.UnknownTopicID
	}
	if req.Partition < 0 || int(req.Partition) >= len(t.Partitions) {
		return nil, kerr.UnknownTopicOrPartition
	}
	p := &t.Partitions[req.Partition]
	newISR := proposedISR(req)
	if code := validateISRChange(v.Image, p, req, request, newISR); code != nil {
		return nil, code
	}
	c := newPartitionChange(v, t, req.Partition, func(id int32) bool { return v.Image.IsReplicaAvailable(p, id) })
	c.target.ISR = make([]int32, len(newISR))
	c.target.LeaderRecoveryState = req.LeaderRecoveryState
	c.provisionalELR = nil // The leader commits with the new ISR as soon as it has the response.
	for i, w := range newISR {
		c.target.ISR[i] = w.BrokerID
	}
	c.evidence.recordISRChange(p, c.target.ISR, v.Now)
	change := c.buildRecord()
	if change != nil && change.Leader != nil && *change.Leader != request.BrokerID {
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
		out[i].BrokerID, out[i].BrokerEpoch = id, -1
	}
	return out
}

// validateISRChange applies the checks of Kafka's
// ReplicationControlManager.validateAlterPartitionData, in the same order.
func validateISRChange(image *metadata.Image, p *metadata.Partition, req *kmsg.AlterPartitionRequestTopicPartition,
	request *kmsg.AlterPartitionRequest,
	newISR []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR,
) *kerr.Error {
	recovering := req.LeaderRecoveryState == LeaderRecovering
	inNewISR := func(id int32) bool {
		return slices.ContainsFunc(newISR, func(w kmsg.AlterPartitionRequestTopicPartitionNewEpochISR) bool {
			return w.BrokerID == id
		})
	}
	switch {
	case req.LeaderEpoch > p.LeaderEpoch || req.PartitionEpoch > p.PartitionEpoch:
		return kerr.NotController // this controller's metadata is stale
	case req.LeaderEpoch < p.LeaderEpoch:
		return kerr.FencedLeaderEpoch
	case request.BrokerID != p.Leader:
		return kerr.InvalidRequest
	case req.PartitionEpoch < p.PartitionEpoch:
		return kerr.InvalidUpdateVersion
	case slices.ContainsFunc(newISR, func(w kmsg.AlterPartitionRequestTopicPartitionNewEpochISR) bool {
		return !slices.Contains(p.Replicas, w.BrokerID)
	}),
		!inNewISR(p.Leader), hasDuplicateReplica(newISR), recovering && len(newISR) > 1,
		recovering && p.LeaderRecoveryState != LeaderRecovering:
		return kerr.InvalidRequest
	}
	for _, w := range newISR {
		b := image.Broker(w.BrokerID)
		if b == nil || !b.Active() || w.BrokerEpoch != -1 && w.BrokerEpoch != b.Epoch {
			return kerr.IneligibleReplica
		}
		// Kafka omits this check, so a fetch that was sent before the directory failed can undo the
		// replica's removal. Current members are exempt, so that they cannot block other changes.
		if !slices.Contains(p.ISR, w.BrokerID) && !image.IsReplicaAvailable(p, w.BrokerID) {
			return kerr.IneligibleReplica
		}
	}
	return nil
}

// hasDuplicateReplica reports whether the ISR lists a replica more than once. A duplicate would
// count twice toward min.insync.replicas.
func hasDuplicateReplica(newISR []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR) bool {
	seen := map[int32]bool{}
	for _, w := range newISR {
		if seen[w.BrokerID] {
			return true
		}
		seen[w.BrokerID] = true
	}
	return false
}
