package controller

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/controller/fsm"
	"minikafka/metadata"
)

// What a controller does as one of several: it decides while it leads, and otherwise sends callers to the leader.

// reign runs an active part in each of this node's tenures. At other times callers are told that this node does not lead.
func (c *Controller) reign() {
	for {
		select {
		case t := <-c.replica.tenures:
			c.govern(t)
		case t := <-c.queue:
			t.done <- errNotLeader
		case <-c.quit:
			return
		case <-c.failed:
			return
		}
	}
}

// govern decides until the tenure is over. It begins when all that was committed before is applied.
func (c *Controller) govern(t tenure) {
	applied := make(chan error, 1)
	c.applier.reached.add(t.end, anyEpoch, applied)
	select {
	case <-applied: //nolint:errcheck // with any epoch there is none
	case <-t.over:
		return
	case <-c.quit:
		return
	case <-c.failed:
		return
	}
	var a *active
	c.applier.between(func() { a = c.ascend(t) })
	if a == nil {
		return // the applier has ended
	}
	for b := range c.Image().Brokers() {
		if !b.Fenced && b.ID != c.o.NodeID {
			c.feed.observers.expect(b.ID)
			go c.lookAfter(b)
		}
	}
	c.o.Logger.Info("this controller is active", "epoch", a.epoch, "offset", a.next)
	a.run(c.quit)
}

// ascend makes the active part of a tenure. Nothing may be applied meanwhile.
func (c *Controller) ascend(t tenure) *active {
	a := c.newActive(t.epoch, fsm.NoBroker, t.idle)
	a.over = t.over
	a.sessions.MarkAllDisconnected()
	c.begin(a)
	return a
}

// lookAfter fences a broker whose process has ended: its connection was to another controller, perhaps to that which ended with it.
func (c *Controller) lookAfter(b *metadata.Broker) {
	if !b.Fenced && c.gone(b) && !c.blind(b) {
		c.o.Logger.Warn("a broker's process has ended: others take its partitions", "broker", b.ID, "epoch", b.Epoch)
		c.vanished(b.ID, b.Epoch, true)
	}
}

// Controllers are all voters, and which of them is active; -1: none is known to be.
func (c *Controller) Controllers() (active int32, all []metadata.KRaftVoter) {
	active, _ = c.Leader()
	return active, c.feed.voters()
}

// Leader is the active controller, as far as this node knows, and its epoch; -1: none is known.
func (c *Controller) Leader() (id, epoch int32) {
	l := c.replica.leader.Load()
	if c.replica.stalled() {
		return -1, l.epoch
	}
	return l.id, l.epoch
}

// Alone says that this node is the only controller, and so always the active one.
func (c *Controller) Alone() bool { return !c.joins }

// Times of a clean stop; a healthy quorum needs milliseconds.
const (
	lingerWithin   = 2 * time.Second
	handOverWithin = time.Second
)

// Resign prepares a clean stop, while other nodes can still be heard: nobody has to find out that this controller has ended. Where
// a whole cluster is stopped it stays until the other brokers have given up their leaderships, which takes a quorum.
func (c *Controller) Resign(ctx context.Context) {
	if c.Alone() {
		return
	}
	c.await(ctx, lingerWithin, func() bool {
		for b := range c.Image().Brokers() {
			if b.ID != c.o.NodeID && b.InControlledShutdown && !b.Fenced {
				return false
			}
		}
		return true
	})
	if len(*c.replica.members.Load()) < 2 {
		return
	}
	c.replica.post(c.replica.handOver)
	// What the next one writes first says what became of the last changes. Nobody hears it once the listeners close, which wait for the callers.
	c.await(ctx, handOverWithin, func() bool { return c.replica.leader.Load().id != c.o.NodeID && !c.applier.reached.owe() })
	c.applier.reached.forget(math.MaxInt64)
}

// await looks again and again, for a short time.
func (c *Controller) await(ctx context.Context, within time.Duration, reached func() bool) {
	const pause = time.Millisecond
	for left := within; left > 0 && !reached(); left -= pause {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// maxHeardBytes bounds the messages of others that wait for the replica. Raft sends again what was dropped.
const maxHeardBytes = 64 << 20

// voices are the connections by which the other voters speak.
type voices struct {
	mu    sync.Mutex
	conns map[uint64]context.Context //nolint:containedctx // by raft's id of the voter
}

// Hear takes what another controller says, in an Envelope, and returns the answer; conn ends with its connection.
func (c *Controller) Hear(conn context.Context, request []byte) ([]byte, error) {
	content := request[peerHeader:]
	switch request[peerHeader-1] {
	case saysWho:
		return c.introduced(content)
	case saysRaft:
		err := c.hearRaft(conn, content)
		if errors.Is(err, errNotHere) || errors.Is(err, errUnverifiedSender) { // ten times a second, until somebody removes that voter: no error, which would be logged
			return []byte(err.Error()), nil
		}
		return nil, err
	}
	return nil, fmt.Errorf("%w: controllers say nothing of the kind %d", kerr.InvalidRequest, request[peerHeader-1])
}

func (c *Controller) hearRaft(conn context.Context, content []byte) error {
	known := c.replica.contacts.Load()
	if known == nil {
		return nil // this node is not so far; raft says it again
	}
	batch, err := openRaft(content, raftID(c.o.NodeID, c.o.DirectoryID), *known)
	if err != nil {
		return err
	}
	v, applied, messages := known.member(batch.GetFrom()), int64(batch.GetIndex()), batch.GetResponses()
	if !c.replica.verifySender(v, string(batch.GetContext())) {
		return errUnverifiedSender
	}
	c.feed.observers.fetched(v.VoterID, v.VoterDirectoryID, applied, c.o.Clock.Now())
	c.listenTo(conn, v)
	if len(messages) == 0 {
		return nil
	}
	size := int64(len(content))
	if c.replica.heard.Add(size) > maxHeardBytes || !c.replica.post(func() error {
		c.replica.heard.Add(-size)
		return c.replica.receive(messages)
	}) {
		c.replica.heard.Add(-size)
	}
	return nil
}

// listenTo has the end of a voter's process noticed by that of its connection.
func (c *Controller) listenTo(conn context.Context, v *metadata.KRaftVoter) {
	id := raftID(v.VoterID, v.VoterDirectoryID)
	c.voices.mu.Lock()
	defer c.voices.mu.Unlock()
	if c.voices.conns[id] == conn {
		return
	}
	if c.voices.conns == nil {
		c.voices.conns = map[uint64]context.Context{}
	}
	c.voices.conns[id] = conn
	context.AfterFunc(conn, func() {
		c.voices.mu.Lock()
		last := c.voices.conns[id] == conn
		c.voices.mu.Unlock()
		if last && c.closed(endpointsOf(v)) {
			c.replica.post(func() error { return c.replica.bereaved(id) })
			c.bereave(v.VoterID)
		}
	})
}

// bereave gives others the partitions of a broker that was in the process of a controller.
func (c *Controller) bereave(id int32) {
	if b := c.Image().Broker(id); b != nil && c.replica.leader.Load().id == c.o.NodeID {
		c.lookAfter(b)
	}
}

// newForwarder is the way from this node's broker to the active controller, which may be this one.
func newForwarder(c *Controller) *forwarder {
	return &forwarder{o: c.o, leader: &leaderMark{}, links: newLinks(c.o), applied: &c.applier.reached, image: c.Image, here: c.Decide}
}

// led tells the node's broker who the active controller is.
func (f *forwarder) led(by leadership, known voters) {
	address := ""
	if v := known.member(by.voter); v != nil {
		address = addressOf(v)
	}
	if by.id == f.o.NodeID {
		address = inThisProcess
	}
	f.leader.set(by.id, address)
}
