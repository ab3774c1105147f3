package controller

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/metadata"
	"minikafka/protocol"
)

// OtherControllers are the addresses where an empty controller finds the quorum that it is to follow. None: it begins one, or its
// peers are those of controller.quorum.voters. own are where it listens itself.
func OtherControllers(v *config.Values, own []metadata.Endpoint) []string {
	if !config.QuorumChanges(v) {
		return nil
	}
	self := voterAt(0, metadata.UUID{}, own)
	return slices.DeleteFunc(slices.Clone(config.QuorumServers(v)), func(server string) bool {
		return slices.ContainsFunc(self.Endpoints, func(e metadata.KRaftVoterEndpoint) bool {
			one := self
			one.Endpoints = []metadata.KRaftVoterEndpoint{e}
			return addressOf(&one) == server
		})
	})
}

// follows says whether this node is empty, and to follow a quorum that there is.
func (o Options) follows(found *Inspection) bool {
	return found.fresh() && len(OtherControllers(o.Config, o.Endpoints)) > 0
}

// candidateSpoke is the maximum age of a new voter's last message.
const candidateSpoke = 2 * time.Second

// awaitCandidate waits until a controller that is to vote has what is committed now: as a voter it is needed for the next change. It answers for
// one that does not get there.
func (c *Controller) awaitCandidate(ctx context.Context, image *metadata.Image, req *kmsg.AddRaftVoterRequest) kmsg.Response {
	if c.machine.ValidateAddVoter(image, req) != nil {
		return nil // the reason is given when the request's turn has come
	}
	id, end := raftID(req.VoterID, req.VoterDirectoryID), c.applier.reached.now()
	there := func() bool {
		contacts := c.replica.contacts.Load()
		return contacts != nil && contacts.member(id) != nil && c.feed.observers.has(req.VoterID, req.VoterDirectoryID, end, c.o.Clock.Now().Add(-candidateSpoke))
	}
	if !there() {
		c.await(ctx, c.o.requestTimeout(), there)
	}
	if there() {
		return nil
	}
	why := "it does not follow this controller, or is behind"
	if c.Alone() {
		why = "the controller was started to be alone. Name all controllers in its controller.quorum.bootstrap.servers, and start it again"
	}
	resp := req.ResponseKind().(*kmsg.AddRaftVoterResponse)
	r := protocol.Refuse(kerr.RequestTimedOut, "New voter %s is not ready to receive requests: %s", metadata.ReplicaKey(req.VoterID, req.VoterDirectoryID), why)
	resp.ErrorCode, resp.ErrorMessage = r.Code.Code, r.Message()
	return resp
}

// changeVoters decides an AddRaftVoter or a RemoveRaftVoter when it has heard that those who are needed are there; listen answers where they are
// not. If another change of the voters comes between, it listens again when that is committed.
func (c *Controller) changeVoters(ctx context.Context, req kmsg.Request, listen func(*metadata.Image) kmsg.Response) (kmsg.Response, error) {
	var resp kmsg.Response
	for resp == nil {
		if c.replica.leader.Load().id != c.o.NodeID {
			return nil, errNotLeader
		}
		heard := c.Image()
		if refused := listen(heard); refused != nil {
			return refused, nil
		}
		t := c.change(fsm.RuleFor(kmsg.Key(req.Key())), req, Asker{}, &resp)
		decide := t.decide
		t.decide = func(v fsm.View) ([]metadata.Record, error) {
			if v.Image.KRaftVersion != heard.KRaftVersion || !slices.Equal(voters(v.Image.Voters).raftIDs(), voters(heard.Voters).raftIDs()) {
				return nil, nil
			}
			return decide(v)
		}
		if err := c.submit(ctx, t, timeoutOf(req)); err != nil {
			return nil, err
		}
	}
	if removal, ok := resp.(*kmsg.RemoveRaftVoterResponse); ok && removal.ErrorCode == kerr.NotController.Code {
		c.replica.post(c.replica.handOver)
		return nil, errNotLeader
	}
	return resp, nil
}

// awaitMajority hears whether the voters that stay can decide without the one that is to be removed. Else the quorum would end with that: they
// count from then on, and could not even take it back. It answers for one that is needed.
func (c *Controller) awaitMajority(ctx context.Context, image *metadata.Image, req *kmsg.RemoveRaftVoterRequest) kmsg.Response {
	if c.machine.ValidateRemoveVoter(image, req) != nil {
		return nil // the reason is given when the request's turn has come
	}
	left, asked, began := voters(image.Voters).without(req.VoterID), c.o.Clock.Now(), time.Now()
	// A voter has to speak, and to answer. Its words alone may be its last ones, or come from behind a firewall that lets nothing in.
	var silent voters
	enough := func() bool {
		silent = slices.DeleteFunc(slices.Clone(left), func(v metadata.KRaftVoter) bool {
			return v.VoterID == c.o.NodeID ||
				c.feed.observers.has(v.VoterID, v.VoterDirectoryID, 0, asked) && c.replica.peers.tookSince(raftID(v.VoterID, v.VoterDirectoryID), began)
		})
		return len(silent) <= (len(left)-1)/2
	}
	if c.await(ctx, c.o.requestTimeout(), enough); enough() {
		return nil
	}
	resp := req.ResponseKind().(*kmsg.RemoveRaftVoterResponse)
	r := protocol.Refuse(kerr.InvalidRequest, "Controller %d is needed: of the others, %v, too few would be there without it. Start %v, or remove them first",
		req.VoterID, left.ids(), silent.ids())
	resp.ErrorCode, resp.ErrorMessage = r.Code.Code, r.Message()
	return resp
}

// has says whether a node has the log up to end, and was heard of since.
func (o *observers) has(id int32, directory metadata.UUID, end int64, since time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	n := o.nodes[id]
	return n.directory == directory && n.end >= end && n.fetched.After(since)
}

// refuseEpoch answers a voter that has another active controller in mind. The checks are in Kafka's order: the cluster's id comes first.
func (c *Controller) refuseEpoch(req *kmsg.UpdateRaftVoterRequest) *kmsg.UpdateRaftVoterResponse {
	leader := *c.replica.leader.Load()
	code := c.feed.leads(leader, req.CurrentLeaderEpoch)
	if req.ClusterID != nil && *req.ClusterID != c.o.ClusterID {
		code = kerr.InconsistentClusterID
	}
	if code == nil {
		return nil
	}
	resp := req.ResponseKind().(*kmsg.UpdateRaftVoterResponse)
	resp.ErrorCode, resp.CurrentLeader.LeaderID, resp.CurrentLeader.LeaderEpoch = code.Code, leader.id, leader.epoch
	return resp
}

// placeEvery is how often a controller looks whether the quorum knows it as it is.
const placeEvery = 500 * time.Millisecond

// keepPlace has the quorum know where this controller listens, and makes it a voter where it is to become one by itself.
func (c *Controller) keepPlace() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-c.quit:
		case <-c.failed:
		}
		cancel()
	}()
	for {
		timer := c.o.Clock.NewTimer(placeEvery)
		select {
		case <-timer.C():
		case <-ctx.Done():
			timer.Stop()
			return
		}
		req := c.claim()
		if req == nil {
			continue
		}
		tried, cancel := context.WithTimeout(ctx, c.o.requestTimeout())
		if _, err := c.askLeader(tried, req); err != nil {
			c.o.Logger.Debug("the active controller does not take this one as it is", "error", err)
		}
		cancel()
	}
}

// claim is what the quorum has to change for this controller; nil: nothing.
func (c *Controller) claim() kmsg.Request {
	members, self := *c.replica.members.Load(), c.forming.get().Node
	known := members.member(raftID(self.VoterID, self.VoterDirectoryID))
	switch joins := config.Get(c.o.Config, config.QuorumAutoJoin); {
	case known != nil && !slices.Equal(known.Endpoints, self.Endpoints) && len(self.Endpoints) > 0:
		req := kmsg.NewPtrUpdateRaftVoterRequest()
		req.ClusterID, req.CurrentLeaderEpoch, req.VoterID, req.VoterDirectoryID = &c.o.ClusterID, c.replica.leader.Load().epoch, self.VoterID, self.VoterDirectoryID
		for _, e := range self.Endpoints {
			req.Listeners = append(req.Listeners, kmsg.UpdateRaftVoterRequestListener{Name: e.Name, Host: e.Host, Port: e.Port})
		}
		req.KRaftVersionFeature.MaxSupportedVersion = self.KRaftVersionFeature.MaxSupportedVersion
		return req
	case known != nil || !joins || len(members) == 0:
		return nil
	case members.node(self.VoterID) != nil: // with the disk that this node had before
		if _, live := probeVoter(c.replica.peers.running, c.o, members.withStaticAddresses(c.o.Config).node(self.VoterID)); live {
			if c.forming.warns(c.o.Clock.Now()) {
				c.o.Logger.Warn("not joining the quorum: a running voter has the same node.id", "controller", self.VoterID)
			}
			return nil
		}
		req := kmsg.NewPtrRemoveRaftVoterRequest()
		req.ClusterID, req.VoterID, req.VoterDirectoryID = &c.o.ClusterID, self.VoterID, members.node(self.VoterID).VoterDirectoryID
		return req
	}
	req := kmsg.NewPtrAddRaftVoterRequest()
	req.ClusterID, req.VoterID, req.VoterDirectoryID, req.TimeoutMillis = &c.o.ClusterID, self.VoterID, self.VoterDirectoryID, int32(c.o.requestTimeout().Milliseconds())
	for _, e := range self.Endpoints {
		req.Listeners = append(req.Listeners, kmsg.AddRaftVoterRequestListener{Name: e.Name, Host: e.Host, Port: e.Port})
	}
	return req
}

// askLeader asks the active controller for this one, and for no client.
func (c *Controller) askLeader(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	address, _ := c.way.leader.get()
	switch address {
	case "":
		return nil, errNotLeader
	case inThisProcess:
		return c.Decide(ctx, req)
	}
	client := protocol.Client{ID: strconv.Itoa(int(c.o.NodeID)), Address: address, Dial: c.o.dialController(), AskVersions: true}
	defer client.Close()
	return client.Do(ctx, req)
}
