package replication

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/clock"
	"minikafka/metadata"
)

// Controller answers what only the active controller decides.
type Controller interface {
	Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error)
}

// alterer asks the controller for the in-sync replicas that this broker's leaders want (KIP-497): as many as fit into one
// request, and one request at a time.
type alterer struct {
	controller Controller
	nodeID     int32
	epoch      func() int64 // this broker's
	clock      clock.Clock
	logger     *slog.Logger

	mu      sync.Mutex
	waiting map[*Partition]struct{}
	wake    chan struct{} // one slot
	changes Changes
}

// alterAgain is the pause after an answer that decides nothing.
const alterAgain = 50 * time.Millisecond

// add has a partition's proposal sent.
func (a *alterer) add(p *Partition) {
	a.mu.Lock()
	a.waiting[p] = struct{}{}
	a.mu.Unlock()
	a.hurry()
}

func (a *alterer) hurry() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

func (a *alterer) run(ctx context.Context) {
	for {
		select {
		case <-a.wake:
		case <-ctx.Done():
			return
		}
		if a.send(ctx) {
			continue
		}
		timer := a.clock.NewTimer(alterAgain)
		select {
		case <-timer.C():
		case <-ctx.Done():
		}
		timer.Stop()
		a.hurry()
	}
}

// sent is a proposal that the controller has to answer.
type sent struct {
	p        *Partition
	proposal int
}

// send asks for what waits; false: something has to be asked again.
func (a *alterer) send(ctx context.Context) (done bool) {
	req, open := a.request()
	if req == nil {
		return true
	}
	resp, err := a.controller.Request(ctx, req)
	if err != nil && ctx.Err() != nil {
		return false
	}
	return a.answered(resp, err, open)
}

// next are partitions that wait, as many as one request names.
func (a *alterer) next() (next []*Partition) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for p := range a.waiting {
		if len(next) == mostNamed {
			a.hurry()
			break
		}
		next = append(next, p)
		delete(a.waiting, p)
	}
	return next
}

// request asks for what waits; nil: nothing does. open are the proposals in it.
func (a *alterer) request() (req *kmsg.AlterPartitionRequest, open map[partitionKey]sent) {
	req = kmsg.NewPtrAlterPartitionRequest()
	req.Version, req.BrokerID, req.BrokerEpoch = 3, a.nodeID, a.epoch()
	topics := map[metadata.UUID]int{}
	open = map[partitionKey]sent{}
	for _, p := range a.next() {
		q, proposal, ok := p.proposal()
		if !ok {
			continue
		}
		i, known := topics[p.topicID]
		if !known {
			i = len(req.Topics)
			topics[p.topicID] = i
			req.Topics = append(req.Topics, kmsg.AlterPartitionRequestTopic{TopicID: p.topicID})
		}
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, q)
		open[partitionKey{p.topicID, p.tp.Partition}] = sent{p, proposal}
	}
	if len(open) == 0 {
		return nil, nil
	}
	return req, open
}

// answered takes the controller's answer, or why there is none; false: something has to be asked again.
func (a *alterer) answered(resp kmsg.Response, err error, open map[partitionKey]sent) (done bool) {
	if err == nil {
		err = a.take(resp.(*kmsg.AlterPartitionResponse), open)
	}
	if err != nil {
		a.logger.Warn("the controller does not decide on in-sync replicas", "partitions", len(open), "error", err)
	}
	for _, s := range open { // what was not answered
		a.add(s.p)
	}
	return len(open) == 0
}

// take gives each partition its answer, and takes those out of open that are decided.
func (a *alterer) take(resp *kmsg.AlterPartitionResponse, open map[partitionKey]sent) error {
	if resp.ErrorCode != 0 {
		return kerr.ErrorForCode(resp.ErrorCode)
	}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			answer := &t.Partitions[j]
			key := partitionKey{t.TopidID, answer.Partition}
			if s, ok := open[key]; ok && s.p.altered(s.proposal, answer) {
				delete(open, key)
			}
		}
	}
	return nil
}

// proposal is what a leader asks for; false: it does not, any more.
func (p *Partition) proposal() (q kmsg.AlterPartitionRequestTopicPartition, proposal int, ok bool) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if p.isr == nil || p.isr.state == isrCommitted {
		return q, 0, false
	}
	q = kmsg.NewAlterPartitionRequestTopicPartition()
	q.Partition, q.LeaderEpoch, q.PartitionEpoch = p.tp.Partition, p.isr.leaderEpoch, p.isr.partitionEpoch
	for _, id := range p.isr.proposed {
		member := kmsg.NewAlterPartitionRequestTopicPartitionNewEpochISR()
		member.BrokerID, member.BrokerEpoch = id, -1
		if f := p.isr.follower(id); f != nil {
			member.BrokerEpoch = f.proposedEpoch
		}
		q.NewEpochISR = append(q.NewEpochISR, member)
	}
	return q, p.isr.proposal, true
}

// altered takes the controller's answer to a proposal; false: it has to be asked again.
func (p *Partition) altered(proposal int, answer *kmsg.AlterPartitionResponseTopicPartition) (decided bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isr == nil || p.isr.proposal != proposal || p.isr.state == isrCommitted {
		return true
	}
	now := p.now()
	switch err := kerr.ErrorForCode(answer.ErrorCode); {
	case err == nil:
		if answer.LeaderEpoch != p.isr.leaderEpoch {
			return true // the metadata says what follows
		}
		p.isr.commit(answer.ISR, answer.PartitionEpoch, now)
	case errors.Is(err, kerr.OperationNotAttempted), errors.Is(err, kerr.IneligibleReplica):
		p.isr.refuse(now)
	case errors.Is(err, kerr.FencedLeaderEpoch), errors.Is(err, kerr.InvalidUpdateVersion), errors.Is(err, kerr.InvalidRequest),
		errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.UnknownTopicID), errors.Is(err, kerr.NewLeaderElected):
		return true // it stays pending until the metadata tells
	default:
		return false
	}
	p.publish(p.isr.highWatermark, nil)
	return true
}
