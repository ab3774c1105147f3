package controller

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/metadata"
)

// Request answers a request that has an [fsm.Rule] when its records are committed and every subscriber has applied them. A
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
	case *kmsg.BrokerRegistrationRequest:
		return c.registerBroker(ctx, q)
	case *kmsg.BrokerHeartbeatRequest:
		c.confirmBroker(q)
	case *kmsg.AddRaftVoterRequest:
		return c.changeVoters(ctx, q, func(image *metadata.Image) kmsg.Response { return c.awaitCandidate(ctx, image, q) })
	case *kmsg.RemoveRaftVoterRequest:
		return c.changeVoters(ctx, q, func(image *metadata.Image) kmsg.Response { return c.awaitMajority(ctx, image, q) })
	case *kmsg.UpdateRaftVoterRequest:
		if refused := c.refuseEpoch(q); refused != nil {
			return refused, nil
		}
	}
	r := fsm.RuleFor(kmsg.Key(req.Key()))
	if r == nil {
		return nil, fmt.Errorf("%w: %s is not answered by the controller", kerr.InvalidRequest, kmsg.Key(req.Key()).Name())
	}
	var resp kmsg.Response
	asks, _ := ctx.Value(askerKey{}).(Asker)
	asks.token = c.tokenOf(req)
	if err := c.submit(ctx, c.change(r, req, asks, &resp), timeoutOf(req)); err != nil {
		return nil, err // resp may be the active part's yet
	}
	if r.AwaitBrokers {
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
func (c *Controller) change(r *fsm.Rule, req kmsg.Request, asks Asker, resp *kmsg.Response) *change {
	return &change{divisible: r.Splittable, atOnce: r.SkipCommitWait, done: make(chan error, 1), decide: func(v fsm.View) (records []metadata.Record, _ error) {
		v.Caller = fsm.Caller{Principal: asks.Principal, TokenAuthenticated: asks.ByToken, ChargeMutations: asks.Spend, TokenID: asks.token}
		records, *resp = r.Handle(c.machine, v, req)
		return records, nil
	}}
}

// tokenOf is the id of the token that a request is about. It looks at all tokens, so it does that before the request's turn.
func (c *Controller) tokenOf(req kmsg.Request) string {
	var mac []byte
	switch r := req.(type) {
	case *kmsg.RenewDelegationTokenRequest:
		mac = r.HMAC
	case *kmsg.ExpireDelegationTokenRequest:
		mac = r.HMAC
	default:
		return ""
	}
	if token := c.Image().TokenOf(string(config.Get(c.o.Config, config.DelegationTokenSecretKey)), mac); token != nil {
		return token.TokenID
	}
	return ""
}
