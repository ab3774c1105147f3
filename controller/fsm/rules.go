package fsm

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// rule is how the active controller decides a request that changes metadata.
type Rule struct {
	Handle func(*Machine, View, kmsg.Request) ([]metadata.Record, kmsg.Response)
	// divisible: the records are right in parts as well, and may be too many for one batch.
	Splittable bool
	// everywhere: the answer waits until the other brokers have the change. A client that makes a topic and asks another
	// broker for it finds it, and finds no topic of that name from before.
	AwaitBrokers bool
	// atOnce: an answer that changes nothing waits for no writes, and for nobody who applies them.
	SkipCommitWait bool
}

func decides[Req kmsg.Request, Resp kmsg.Response](decide func(*Machine, View, Req) ([]metadata.Record, Resp)) Rule {
	return Rule{Handle: func(m *Machine, v View, req kmsg.Request) ([]metadata.Record, kmsg.Response) {
		return decide(m, v, req.(Req))
	}}
}

func inParts(r Rule) Rule {
	r.Splittable = true
	return r
}

func everywhere(r Rule) Rule {
	r.AwaitBrokers = true
	return r
}

func atOnce(r Rule) Rule {
	r.SkipCommitWait = true
	return r
}

// rules are the requests that only the active controller answers: those that brokers send for themselves, then those
// that they forward.
var rules = map[kmsg.Key]Rule{ //nolint:gochecknoglobals // a table
	kmsg.BrokerRegistration:   inParts(decides((*Machine).registerBroker)),
	kmsg.BrokerHeartbeat:      atOnce(inParts(decides((*Machine).heartbeat))),
	kmsg.AlterPartition:       inParts(decides((*Machine).alterPartition)),
	kmsg.AllocateProducerIDs:  decides((*Machine).allocateProducerIDs),
	kmsg.AssignReplicasToDirs: inParts(decides((*Machine).assignReplicasToDirs)),

	kmsg.CreateTopics:            everywhere(decides((*Machine).createTopics)),
	kmsg.DeleteTopics:            everywhere(decides((*Machine).deleteTopics)),
	kmsg.CreatePartitions:        everywhere(decides((*Machine).createPartitions)),
	kmsg.AlterConfigs:            everywhere(decides((*Machine).alterConfigs)),
	kmsg.IncrementalAlterConfigs: everywhere(decides((*Machine).incrementalAlterConfigs)),
	kmsg.CreateACLs:              everywhere(inParts(decides((*Machine).createACLs))),
	kmsg.DeleteACLs:              everywhere(inParts(decides((*Machine).deleteACLs))),
	kmsg.ElectLeaders:            inParts(decides((*Machine).electLeaders)),

	kmsg.AlterPartitionAssignments:  inParts(decides((*Machine).alterPartitionReassignments)),
	kmsg.ListPartitionReassignments: decides((*Machine).listPartitionReassignments),
	kmsg.UpdateFeatures:             decides((*Machine).updateFeatures),
	kmsg.UnregisterBroker:           inParts(decides((*Machine).unregisterBroker)),
	kmsg.AlterClientQuotas:          decides((*Machine).alterClientQuotas),
	kmsg.AlterUserSCRAMCredentials:  everywhere(decides((*Machine).alterUserScramCredentials)),
	kmsg.CreateDelegationToken:      everywhere(decides((*Machine).createDelegationToken)),
	kmsg.RenewDelegationToken:       everywhere(decides((*Machine).renewDelegationToken)),
	kmsg.ExpireDelegationToken:      everywhere(decides((*Machine).expireDelegationToken)),
	kmsg.AddRaftVoter:               decides((*Machine).addRaftVoter), // a running controller listens first (changeVoters)
	kmsg.RemoveRaftVoter:            decides((*Machine).removeRaftVoter),
	kmsg.UpdateRaftVoter:            decides((*Machine).updateRaftVoter),
	kmsg.UnregisterController:       decides((*Machine).unregisterController),
}

// RuleFor returns the rule for an API, or nil if the state machine does not handle the API.
func RuleFor(key kmsg.Key) *Rule {
	if r, ok := rules[key]; ok {
		return &r
	}
	return nil
}
