package controller

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// rule is how the active controller decides a request that changes metadata.
type rule struct {
	decide func(*machine, view, kmsg.Request) ([]metadata.Record, kmsg.Response)
	// divisible: the records are right in parts as well, and may be too many for one batch.
	divisible bool
	// everywhere: the answer waits until the other brokers have the change. A client that makes a topic and asks another
	// broker for it finds it, and finds no topic of that name from before.
	everywhere bool
	// atOnce: an answer that changes nothing waits for no writes, and for nobody who applies them.
	atOnce bool
}

func decides[Req kmsg.Request, Resp kmsg.Response](decide func(*machine, view, Req) ([]metadata.Record, Resp)) rule {
	return rule{decide: func(m *machine, v view, req kmsg.Request) ([]metadata.Record, kmsg.Response) {
		return decide(m, v, req.(Req))
	}}
}

func inParts(r rule) rule {
	r.divisible = true
	return r
}

func everywhere(r rule) rule {
	r.everywhere = true
	return r
}

func atOnce(r rule) rule {
	r.atOnce = true
	return r
}

// rules are the requests that only the active controller answers: those that brokers send for themselves, then those
// that they forward.
var rules = map[kmsg.Key]rule{ //nolint:gochecknoglobals // a table
	kmsg.BrokerRegistration:   inParts(decides((*machine).registerBroker)),
	kmsg.BrokerHeartbeat:      atOnce(inParts(decides((*machine).heartbeat))),
	kmsg.AlterPartition:       inParts(decides((*machine).alterPartition)),
	kmsg.AllocateProducerIDs:  decides((*machine).allocateProducerIDs),
	kmsg.AssignReplicasToDirs: inParts(decides((*machine).assignReplicasToDirs)),

	kmsg.CreateTopics:            everywhere(decides((*machine).createTopics)),
	kmsg.DeleteTopics:            everywhere(decides((*machine).deleteTopics)),
	kmsg.CreatePartitions:        everywhere(decides((*machine).createPartitions)),
	kmsg.AlterConfigs:            everywhere(decides((*machine).alterConfigs)),
	kmsg.IncrementalAlterConfigs: everywhere(decides((*machine).incrementalAlterConfigs)),
	kmsg.CreateACLs:              everywhere(inParts(decides((*machine).createACLs))),
	kmsg.DeleteACLs:              everywhere(inParts(decides((*machine).deleteACLs))),
	kmsg.ElectLeaders:            inParts(decides((*machine).electLeaders)),

	kmsg.AlterPartitionAssignments:  inParts(decides((*machine).alterPartitionReassignments)),
	kmsg.ListPartitionReassignments: decides((*machine).listPartitionReassignments),
	kmsg.UpdateFeatures:             decides((*machine).updateFeatures),
	kmsg.UnregisterBroker:           inParts(decides((*machine).unregisterBroker)),
	kmsg.AlterClientQuotas:          decides((*machine).alterClientQuotas),
	kmsg.AlterUserSCRAMCredentials:  everywhere(decides((*machine).alterUserScramCredentials)),
	kmsg.CreateDelegationToken:      everywhere(decides((*machine).createDelegationToken)),
	kmsg.RenewDelegationToken:       everywhere(decides((*machine).renewDelegationToken)),
	kmsg.ExpireDelegationToken:      everywhere(decides((*machine).expireDelegationToken)),
	kmsg.AddRaftVoter:               decides((*machine).addRaftVoter), // a running controller listens first (changeVoters)
	kmsg.RemoveRaftVoter:            decides((*machine).removeRaftVoter),
	kmsg.UpdateRaftVoter:            decides((*machine).updateRaftVoter),
	kmsg.UnregisterController:       decides((*machine).unregisterController),
}

// Request answers a request of the table above when its records are committed and every subscriber has applied them. A
// timeout in it bounds the wait: then the error is ErrTimedOut, and the change may still be committed, as in Kafka.
// Handlers refuse requests without any time. A nil error always comes with a response; errors are *kerr.Error
// (wrapped), the context's, or the quorum's end. req belongs to the caller again when Request returns.
//
// Where there are several controllers, the active one answers, wherever it is.
func (c *Controller) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if c.way != nil {
		return c.way.request(ctx, req)
	}
	return c.Decide(ctx, req)
}

// Decide is Request for other nodes: they look for the active controller themselves. Where that is not this node, the error
// is kerr.NotController.
func (c *Controller) Decide(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if c.replica.stalled() {
		return nil, errNotLeader
	}
	if q, ok := req.(*kmsg.DescribeQuorumRequest); ok { // it changes nothing, and is about the log, not the metadata
		if c.replica.leader.Load().id != c.o.NodeID {
			return nil, errNotLeader
		}
		return c.feed.describeQuorum(q), nil
	}
	switch q := req.(type) {
	case *kmsg.AddRaftVoterRequest:
		return c.changeVoters(ctx, q, func(image *metadata.Image) kmsg.Response { return c.awaitCandidate(ctx, image, q) })
	case *kmsg.RemoveRaftVoterRequest:
		return c.changeVoters(ctx, q, func(image *metadata.Image) kmsg.Response { return c.awaitMajority(ctx, image, q) })
	case *kmsg.UpdateRaftVoterRequest:
		if refused := c.refuseEpoch(q); refused != nil {
			return refused, nil
		}
	}
	r, ok := rules[kmsg.Key(req.Key())]
	if !ok {
		return nil, fmt.Errorf("%w: %s is not answered by the controller", kerr.InvalidRequest, kmsg.Key(req.Key()).Name())
	}
	var resp kmsg.Response
	asks, _ := ctx.Value(askerKey{}).(Asker)
	asks.token = c.tokenOf(req)
	if err := c.submit(ctx, c.change(r, req, asks, &resp), timeoutOf(req)); err != nil {
		return nil, err // resp may be the active part's yet
	}
	if r.everywhere {
		c.feed.awaitBrokers(ctx)
	}
	return resp, nil
}

// timeoutOf is how long a request waits for its change; 0: as long as it takes.
func timeoutOf(req kmsg.Request) time.Duration {
	if t, ok := req.(kmsg.TimeoutRequest); ok {
		return time.Duration(t.Timeout()) * time.Millisecond
	}
	return 0
}

// change is a request as the active part takes it; resp is set when it is decided.
func (c *Controller) change(r rule, req kmsg.Request, asks Asker, resp *kmsg.Response) *change {
	return &change{divisible: r.divisible, atOnce: r.atOnce, done: make(chan error, 1), decide: func(v view) (records []metadata.Record, _ error) {
		v.asks = asks
		records, *resp = r.decide(c.machine, v, req)
		return records, nil
	}}
}
