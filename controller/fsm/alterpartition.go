package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// alterPartition takes the in-sync replicas that leaders propose (KIP-497). Each partition is answered with its state
// after the change, or with the reason against it.
func (m *Machine) alterPartition(v View, req *kmsg.AlterPartitionRequest) ([]metadata.Record, *kmsg.AlterPartitionResponse) {
	resp := req.ResponseKind().(*kmsg.AlterPartitionResponse)
	if _, err := registered(v.Image, req.BrokerID, req.BrokerEpoch); err != nil {
		resp.ErrorCode = kerr.StaleBrokerEpoch.Code
		return nil, resp
	}
	var records []metadata.Record
	for i := range req.Topics {
		t := &req.Topics[i]
		answers := kmsg.NewAlterPartitionResponseTopic()
		answers.TopidID = t.TopicID
		topic := v.Image.TopicByID(t.TopicID)
		for j := range t.Partitions {
			p := &t.Partitions[j]
			answer := kmsg.NewAlterPartitionResponseTopicPartition()
			answer.Partition = p.Partition
			change, code := alterISR(v, topic, p, req)
			if change != nil {
				records = append(records, change)
			}
			if code != nil {
				answer.ErrorCode = code.Code
			} else {
				after := topic.Partitions[p.Partition]
				if change != nil {
					after = after.Changed(change)
				}
				answer.LeaderID, answer.LeaderEpoch, answer.PartitionEpoch = after.Leader, after.LeaderEpoch, after.PartitionEpoch
				answer.ISR, answer.LeaderRecoveryState = after.ISR, after.LeaderRecoveryState
			}
			answers.Partitions = append(answers.Partitions, answer)
		}
		resp.Topics = append(resp.Topics, answers)
	}
	return records, resp
}

// alterISR decides one partition. A change may come with an error: the caller lost its leadership by it.
func alterISR(v View, t *metadata.Topic, req *kmsg.AlterPartitionRequestTopicPartition, by *kmsg.AlterPartitionRequest) (*metadata.PartitionChangeRecord, *kerr.Error) {
	if t == nil {
		return nil, kerr.UnknownTopicID
	}
	if req.Partition < 0 || int(req.Partition) >= len(t.Partitions) {
		return nil, kerr.UnknownTopicOrPartition
	}
	p := &t.Partitions[req.Partition]
	wanted := proposedISR(req)
	if code := checkProposal(v.Image, p, req, by, wanted); code != nil {
		return nil, code
	}
	c := changeOf(v, t, req.Partition, func(id int32) bool { return canLead(v.Image, p, id) })
	c.wanted.ISR, c.wanted.LeaderRecoveryState = make([]int32, len(wanted)), req.LeaderRecoveryState
	for i, w := range wanted {
		c.wanted.ISR[i] = w.BrokerID
	}
	change := c.record()
	if change != nil && change.Leader != nil && *change.Leader != by.BrokerID {
		return change, kerr.NewLeaderElected
	}
	return change, nil
}

// proposedISR has the brokers' epochs from version 3 on; -1 is not checked.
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

// checkProposal has Kafka's checks in Kafka's order (ReplicationControlManager.validateAlterPartitionData).
func checkProposal(image *metadata.Image, p *metadata.Partition, req *kmsg.AlterPartitionRequestTopicPartition, by *kmsg.AlterPartitionRequest,
	wanted []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR,
) *kerr.Error {
	recovering := req.LeaderRecoveryState == LeaderRecovering
	names := func(id int32) bool {
		return slices.ContainsFunc(wanted, func(w kmsg.AlterPartitionRequestTopicPartitionNewEpochISR) bool { return w.BrokerID == id })
	}
	switch {
	case req.LeaderEpoch > p.LeaderEpoch || req.PartitionEpoch > p.PartitionEpoch:
		return kerr.NotController // this one is behind
	case req.LeaderEpoch < p.LeaderEpoch:
		return kerr.FencedLeaderEpoch
	case by.BrokerID != p.Leader:
		return kerr.InvalidRequest
	case req.PartitionEpoch < p.PartitionEpoch:
		return kerr.InvalidUpdateVersion
	case slices.ContainsFunc(wanted, func(w kmsg.AlterPartitionRequestTopicPartitionNewEpochISR) bool {
		return !slices.Contains(p.Replicas, w.BrokerID)
	}),
		!names(p.Leader), twice(wanted), recovering && len(wanted) > 1, recovering && p.LeaderRecoveryState != LeaderRecovering:
		return kerr.InvalidRequest
	}
	for _, w := range wanted {
		b := image.Broker(w.BrokerID)
		if b == nil || !b.Active() || w.BrokerEpoch != -1 && w.BrokerEpoch != b.Epoch {
			return kerr.IneligibleReplica
		}
	}
	return nil
}

// twice says whether a replica is named more than once: it would count so for min.insync.replicas.
func twice(wanted []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR) bool {
	seen := map[int32]bool{}
	for _, w := range wanted {
		if seen[w.BrokerID] {
			return true
		}
		seen[w.BrokerID] = true
	}
	return false
}
