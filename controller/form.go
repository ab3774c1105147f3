package controller

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/protocol"
)

// formAgain is how long a node waits before it asks the others anew who they are.
const formAgain = 20 * time.Millisecond

// forming answers others who this node is, also when its quorum is there.
type forming struct {
	mu     sync.Mutex
	self   introduction
	warned time.Time // that others want to follow this node, and cannot
}

// warnEvery is how often that is said: they ask twice a second.
const warnEvery = time.Minute

func (f *forming) warns(now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now.Sub(f.warned) < warnEvery {
		return false
	}
	f.warned = now
	return true
}

func (f *forming) set(self introduction) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.self = self
}

func (f *forming) get() introduction {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.self
}

// introduction is what this node says of itself, with the voters that its log names.
func (c *Controller) introduction() introduction {
	self := c.forming.get()
	if members := c.replica.members.Load(); members != nil && len(*members) > 0 {
		self.Voters = *members
	}
	return self
}

// mostIntroductionBytes has room for a hundred voters.
const mostIntroductionBytes = 64 << 10

// introduced answers an introduction.
func (c *Controller) introduced(content []byte) ([]byte, error) {
	if len(content) > mostIntroductionBytes {
		return nil, fmt.Errorf("%w: an introduction of %d bytes, the limit is %d", kerr.InvalidRequest, len(content), mostIntroductionBytes)
	}
	var other introduction
	if err := json.Unmarshal(content, &other); err != nil {
		return nil, fmt.Errorf("an introduction: %w", err)
	}
	self := c.introduction()
	switch r := c.replica; {
	case other.Node.VoterID == probeNodeID:
	case other.ClusterID == self.ClusterID && self.apart(other):
		if c.forming.warns(c.o.Clock.Now()) {
			c.o.Logger.Error("two quorums have this cluster's id, and are kept apart. If the only voter of one has lost its disk, start it empty and "+
				"without --standalone; if it is the true one, start the others empty", "voters", self.Voters.keys(), "others", other.Voters.keys())
		}
	case r.contacts.Load() != nil && other.ClusterID == self.ClusterID:
		r.admitPeer(other)
	case c.Alone() && c.forming.warns(c.o.Clock.Now()):
		c.o.Logger.Warn("another controller wants to follow this one, which was started to be alone: name all of them in its "+
			"controller.quorum.bootstrap.servers, and start it again", "controller", other.Node.VoterID)
	}
	answer, err := json.Marshal(self)
	if err != nil {
		return nil, fmt.Errorf("encoding an introduction: %w", err)
	}
	return answer, nil
}

// several says whether the quorum has other voters, or may get them.
func (c *Controller) several(found *Inspection) bool {
	members := voters(found.image.Voters)
	return members.several() || len(members) == 1 && members.node(c.o.NodeID) == nil || c.named.several() ||
		found.image.KRaftVersion > 0 && config.QuorumChanges(c.o.Config)
}

// join finds the other voters, and takes part. It returns when the image has all that was committed.
func (c *Controller) join(ctx context.Context, found *Inspection) error {
	self := introduction{ClusterID: c.o.ClusterID, Node: voterAt(c.o.NodeID, c.o.DirectoryID, c.o.Endpoints), Voters: found.image.Voters}
	if v := c.named.node(c.o.NodeID); v != nil {
		self.Node.Endpoints = v.Endpoints // where others find it
	}
	self.Incarnation = rand.Text()
	if err := c.checkNotClone(ctx, self); err != nil {
		return errors.Join(fmt.Errorf("joining the metadata quorum: %w", err), c.replica.log.Close())
	}
	if found.alone(c.o) {
		// Nobody else knows where it was. If others are named it has been alone until now, and they look for it where it is named.
		if self.Voters = ownVoter(c.o, self.Voters); c.named.several() {
			self.Voters = voters{self.Node}
		}
	} else if self.Voters != nil {
		if err := found.remembers(c.o); err != nil {
			return errors.Join(fmt.Errorf("joining the metadata quorum: %w", err), c.replica.log.Close())
		}
	}
	c.forming.set(self)
	if c.o.Serve != nil {
		c.o.Serve(c)
	}
	if self.Voters == nil {
		var members voters
		var err error
		if c.named.several() {
			members, err = c.form(ctx, self)
		}
		if err == nil && members != nil {
			err = found.name(c.o, members)
		}
		if err != nil {
			return errors.Join(fmt.Errorf("forming the metadata quorum: %w", err), c.replica.log.Close())
		}
		self.Voters = members
		c.forming.set(self)
		found.state.version, found.state.voters = 1, nil
	}
	first, err := c.enroll(found, self.Voters)
	if err != nil {
		return errors.Join(fmt.Errorf("starting the metadata quorum: %w", err), c.replica.log.Close())
	}
	go c.run()
	if err := c.applier.awaitImage(ctx, c.o, first); err != nil {
		return errors.Join(fmt.Errorf("joining the metadata quorum: %w", err), c.Close())
	}
	return nil
}

// form asks the others who they are until it is known who the voters are. Nil: there is a quorum, and this node is none of its voters.
func (c *Controller) form(ctx context.Context, self introduction) (voters, error) {
	clients := map[int32]*protocol.Client{}
	for i := range c.named {
		m := &c.named[i]
		if m.VoterID != c.o.NodeID {
			clients[m.VoterID] = &protocol.Client{ID: fmt.Sprintf("controller-%d", c.o.NodeID), Address: addressOf(m), Dial: c.o.dialController()}
			defer clients[m.VoterID].Close()
		}
	}
	f, told := newFormation(self, c.named.ids()), time.Now()
	for {
		for _, client := range clients {
			other, err := c.askWho(ctx, client, self)
			if err == nil {
				err = f.hear(other)
			} else if ctx.Err() == nil {
				err = nil
			}
			if err != nil {
				return nil, err
			}
		}
		if members := f.decide(); members != nil || f.follows {
			return members, nil
		}
		if time.Since(told) > 5*time.Second {
			told = time.Now()
			c.o.Logger.Info("waiting for the other controllers: a new quorum begins when all of them have been there", "missing", f.missing())
		}
		select {
		case <-time.After(formAgain):
		case <-ctx.Done():
			return nil, fmt.Errorf("the controllers %v do not answer: %w", f.missing(), ctx.Err())
		}
	}
}

func (c *Controller) askWho(ctx context.Context, client *protocol.Client, self introduction) (introduction, error) {
	ctx, cancel := context.WithTimeout(ctx, c.o.requestTimeout())
	defer cancel()
	return askWho(ctx, client, self)
}

// enroll makes this node a voter of its quorum.
func (c *Controller) enroll(found *Inspection, members voters) (first <-chan int64, err error) {
	r := c.replica
	answered := make(chan int64, 1)
	c.way = newForwarder(c)
	r.member = &member{
		way:    c.way,
		events: make(chan func() error, 1024), tenures: make(chan tenure, 1), first: answered,
		peers: newPeers(c.o, c.applier.reached.now), introduction: c.introduction,
		electionTimer: electionTimer{epoch: found.state.leaderEpoch},
		guests:        guests{silence: map[uint64]int{}, alone: seekAfter - 1},
	}
	r.peers.incarnation = c.forming.get().Incarnation
	if members == nil {
		members = voters{}
	}
	r.store.history = found.history
	if r.quorum, err = newQuorum(c.o, r.dir, r.store, found.state, members, r); err != nil {
		r.peers.close()
		return nil, err
	}
	c.applier.published = func() { r.peers.tell(r.leader.Load().voter) }
	r.members.Store(&members)
	r.acquaint()
	if members.member(r.quorum.id) == nil {
		c.o.Logger.Warn("this controller does not vote: it follows the others until `kafka-metadata-quorum add-controller` makes it a voter",
			"controller", c.o.NodeID, "directory.id", c.o.DirectoryID.String(), "voters", members.ids())
	}
	r.lost, r.lostEpoch = nobody, r.quorum.epoch() // as if a leader had just ended: they stand in turn, so that the first election needs no time-out
	r.post(func() error {
		r.succeed()
		if err := r.advance(); err != nil {
			return err
		}
		r.quorum.node.ReadIndex(firstRead) // the only voter leads already
		return r.advance()
	})
	return answered, nil
}
