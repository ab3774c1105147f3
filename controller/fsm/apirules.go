package fsm

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// Rule describes how the active controller handles one API.
type Rule struct {
	// Handle returns the records to append and the response to send once they are committed. It
	// panics if the request belongs to another API.
	Handle func(*Machine, View, kmsg.Request) ([]metadata.Record, kmsg.Response)
	// Splittable is true if every prefix of the records leaves the metadata consistent, so that a
	// large result may be split across batches.
	Splittable bool
	// AwaitBrokers delays the response until the other brokers have the change. A client that
	// creates a topic then finds it on any broker, and does not see an earlier topic of the same
	// name.
	AwaitBrokers bool
	// SkipCommitWait sends a response that generated no records immediately, without waiting for
	// earlier writes to be committed and applied.
	SkipCommitWait bool
}

func newRule[Req kmsg.Request, Resp kmsg.Response](handle func(*Machine, View, Req) ([]metadata.Record, Resp)) Rule {
	return Rule{Handle: func(m *Machine, v View, req kmsg.Request) ([]metadata.Record, kmsg.Response) {
		return handle(m, v, req.(Req))
	}}
}

func withBatchSplitting(r Rule) Rule {
	r.Splittable = true
	return r
}

func withBrokerPropagationWait(r Rule) Rule {
	r.AwaitBrokers = true
	return r
}

func withoutCommitWait(r Rule) Rule {
	r.SkipCommitWait = true
	return r
}

// rules lists the APIs that only the active controller handles: first the brokers' own requests,
// then forwarded client requests.
var rules = map[kmsg.Key]Rule{ //nolint:gochecknoglobals // read-only lookup table
	kmsg.BrokerRegistration:   withBatchSplitting(newRule((*Machine).registerBroker)),
	kmsg.BrokerHeartbeat:      withoutCommitWait(withBatchSplitting(newRule((*Machine).brokerHeartbeat))),
	kmsg.AlterPartition:       withBatchSplitting(newRule((*Machine).alterPartition)),
	kmsg.AllocateProducerIDs:  newRule((*Machine).allocateProducerIDs),
	kmsg.AssignReplicasToDirs: withBatchSplitting(newRule((*Machine).assignReplicasToDirs)),

	kmsg.CreateTopics:            withBrokerPropagationWait(newRule((*Machine).createTopics)),
	kmsg.DeleteTopics:            withBrokerPropagationWait(newRule((*Machine).deleteTopics)),
	kmsg.CreatePartitions:        withBrokerPropagationWait(newRule((*Machine).createPartitions)),
	kmsg.AlterConfigs:            withBrokerPropagationWait(newRule((*Machine).alterConfigs)),
	kmsg.IncrementalAlterConfigs: withBrokerPropagationWait(newRule((*Machine).incrementalAlterConfigs)),
	kmsg.CreateACLs:              withBrokerPropagationWait(withBatchSplitting(newRule((*Machine).createACLs))),
	kmsg.DeleteACLs:              withBrokerPropagationWait(withBatchSplitting(newRule((*Machine).deleteACLs))),
	kmsg.ElectLeaders:            withBatchSplitting(newRule((*Machine).electLeaders)),

	kmsg.AlterPartitionAssignments:  withBatchSplitting(newRule((*Machine).alterPartitionReassignments)),
	kmsg.ListPartitionReassignments: newRule((*Machine).listPartitionReassignments),
	kmsg.UpdateFeatures:             newRule((*Machine).updateFeatures),
	kmsg.UnregisterBroker:           withBatchSplitting(newRule((*Machine).unregisterBroker)),
	kmsg.AlterClientQuotas:          newRule((*Machine).alterClientQuotas),
	kmsg.AlterUserSCRAMCredentials:  withBrokerPropagationWait(newRule((*Machine).alterUserScramCredentials)),
	kmsg.CreateDelegationToken:      withBrokerPropagationWait(newRule((*Machine).createDelegationToken)),
	kmsg.RenewDelegationToken:       withBrokerPropagationWait(newRule((*Machine).renewDelegationToken)),
	kmsg.ExpireDelegationToken:      withBrokerPropagationWait(newRule((*Machine).expireDelegationToken)),
	// Before AddRaftVoter reaches the state machine, package controller waits for the new voter to
	// catch up.
	kmsg.AddRaftVoter:         newRule((*Machine).addRaftVoter),
	kmsg.RemoveRaftVoter:      newRule((*Machine).removeRaftVoter),
	kmsg.UpdateRaftVoter:      newRule((*Machine).updateRaftVoter),
	kmsg.UnregisterController: newRule((*Machine).unregisterController),
}

// RuleFor returns the rule for an API, or nil if the state machine does not handle the API.
func RuleFor(key kmsg.Key) *Rule {
	if r, ok := rules[key]; ok {
		return &r
	}
	return nil
}
