package controller

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/server/metadata"
)

// A proposal from an earlier epoch arrives after this node was re-elected and has a batch in
// flight. Releasing the permit would allow two uncommitted voter changes at once.
func TestStaleEpochProposalDoesNotUnblockNextBatch(t *testing.T) {
	r := &replica{raftMember: &raftMember{activeEpoch: &activeEpoch{epoch: 6}}, proposalPermit: make(chan struct{}, 1)}
	require.NoError(t, r.propose(proposal{epoch: 5}))
	require.Empty(t, r.proposalPermit)
}

// A stale proposal may still fill the channel when the replica fails. Blocking on the next proposal
// would prevent the process from exiting.
func TestVoterChangeDoesNotBlockOnFailedReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		permit, failed, done := make(chan struct{}, 1), make(chan struct{}), make(chan bool, 1)
		permit <- struct{}{}
		batches := make(chan proposal, 1)
		batches <- proposal{epoch: 5}
		a := &activeController{
			opts:           testOptions(t, nil),
			config:         config.New(nil),
			epoch:          6,
			proposals:      batches,
			proposalPermit: permit,
			failed:         failed,
			proposed:       metadata.NewReplayer(metadata.Empty("")),
		}
		go func() {
			done <- a.proposeControlRecords([]metadata.ControlRecord{&metadata.KRaftVersionRecord{KRaftVersion: 1}})
		}()
		synctest.Wait()
		require.Empty(t, done)
		close(failed)
		require.False(t, <-done)
	})
}

// Another controller has taken over the leader's former address.
func TestPeerIsUnreachableWhenAnotherNodeHasItsAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, other := newVoter(2, metadata.UUID{2}, nil), &Controller{opts: testOptions(t, nil), replica: &replica{}}
		w := &pipeServer{t: t, envelope: func(r *kmsg.EnvelopeRequest) *kmsg.EnvelopeResponse {
			resp := kmsg.NewPtrEnvelopeResponse()
			resp.ResponseData, _ = other.HandlePeerMessage(t.Context(), r.RequestData)
			return resp
		}}
		w.setController(other)
		o := testOptions(t, nil)
		o.NodeID, o.Dial = 3, w.dial
		other.replica.knownPeers.Store(&voterSet{leader, newVoter(3, o.DirectoryID, nil)})
		p := newPeerTransport(o, func() int64 { return 0 })
		defer p.close()
		p.setPeers(voterSet{leader})
		id := raftID(2, leader.VoterDirectoryID)
		p.reportAppliedOffset(id)
		synctest.Wait()
		require.False(t, p.isReachable(id))
	})
}

// Peers send to a voter's old directory ID ten times a second, and each error would log a warning.
func TestControllerIgnoresMessagesForOldDirectoryID(t *testing.T) {
	o := testOptions(t, nil)
	c := &Controller{opts: o, replica: &replica{}}
	leader := newVoter(2, metadata.UUID{2}, nil)
	c.replica.knownPeers.Store(&voterSet{leader})
	send := func(from, to uint64) error {
		content, err := proto.Marshal(&raftpb.Message{From: new(from), To: new(to)})
		require.NoError(t, err)
		_, err = c.HandlePeerMessage(t.Context(), append([]byte{0, 0, peerMsgRaft}, content...))
		return err
	}
	require.NoError(t, send(raftID(2, leader.VoterDirectoryID), raftID(o.NodeID, metadata.UUID{99})))
}

// A controller that joins the quorum receives messages before it has identified their senders, and
// the network layer would log a returned error.
func TestUnknownPeerIsRejectedInResponse(t *testing.T) {
	c := &Controller{opts: testOptions(t, nil), replica: &replica{}}
	c.replica.knownPeers.Store(&voterSet{})
	content, err := proto.Marshal(&raftpb.Message{From: new(uint64(2)), To: new(uint64(1))})
	require.NoError(t, err)
	resp, err := c.HandlePeerMessage(t.Context(), append([]byte{0, 0, peerMsgRaft}, content...))
	require.NoError(t, err)
	require.Equal(t, errUnknownPeer.Error(), string(resp))
}

func TestStandaloneControllerRateLimitsJoinWarning(t *testing.T) {
	o, out := testOptions(t, newDataDir(t)), new(bytes.Buffer)
	o.Logger = slog.New(slog.NewTextHandler(out, nil))
	c := openController(t, o)
	defer func() { require.NoError(t, c.Close()) }()
	for range 3 {
		_, err := c.handleHandshake([]byte(`{"Node":{"VoterID":2}}`))
		require.NoError(t, err)
	}
	require.Equal(t, 1, bytes.Count(out.Bytes(), []byte("another controller cannot join")))
}

// The leader changed its address while this node was offline. Heartbeats arrive, but responses go
// to the old address, so this node must rediscover the leader and redirect its broker.
func TestFollowerRediscoversLeaderAfterAddressChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, nil)
		o.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
			return nil, fmt.Errorf("%s: %w", address, syscall.ECONNREFUSED)
		}
		voterOnPort := func(port uint16) metadata.KRaftVoter {
			return newVoter(2, metadata.UUID{2}, []metadata.Endpoint{{Name: "CONTROLLER", Host: "two", Port: port}})
		}
		id := raftID(2, metadata.UUID{2})
		r := &replica{
			opts: o, quorum: &quorum{members: voterSet{voterOnPort(1)}},
			raftMember: &raftMember{
				peers:     newPeerTransport(o, func() int64 { return 0 }),
				forwarder: &forwarder{opts: o, leader: &leaderTracker{}},
				discovery: discoveryState{idleTicks: map[uint64]int{}},
			},
		}
		r.leader.Store(&leaderAndEpoch{id: 2, raftID: id, epoch: 1})
		r.syncPeers()
		heartbeat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &id}
		r.discovery.leaderlessTicks = 1
		r.recordContact(heartbeat)
		require.Zero(t, r.discovery.leaderlessTicks)
		r.peers.send([]*raftpb.Message{{Type: raftpb.MsgHeartbeatResp.Enum(), To: &id}})
		synctest.Wait()
		r.discovery.leaderlessTicks = 1
		r.recordContact(heartbeat)
		require.NotZero(t, r.discovery.leaderlessTicks)

		require.NoError(t, r.registerPeer(voterOnPort(9)))
		address, _ := r.forwarder.leader.get()
		require.Equal(t, "two:9", address)
		// The leader returns to the address in the log.
		require.NoError(t, r.registerPeer(voterOnPort(1)))
		address, _ = r.forwarder.leader.get()
		require.Equal(t, "two:1", address)
		r.peers.close()
	})
}

// A voter's final messages may arrive after it has exited and after a request to remove another
// voter. The remaining two would then have no majority. The same applies if the voter can send but
// not receive.
func TestRemoveVoterRequiresTwoWayContactWithMajority(t *testing.T) {
	for _, voter := range []struct {
		messages           int
		acks, wantRejected bool
	}{{0, true, true}, {1, false, true}, {2, false, true}, {1, true, false}} {
		synctest.Test(t, func(t *testing.T) {
			o, messages, wantRejected := testOptions(t, nil), voter.messages, voter.wantRejected
			other := &peer{}
			other.lastAcked.Store(new(time.Now())) // The voter was reachable before the request.
			c := &Controller{
				opts:         o,
				fetchServer:  &metadataFetchServer{replicas: newReplicaTracker(newWatermark(0))},
				stateMachine: newStateMachine(o),
				replica: &replica{raftMember: &raftMember{
					peers: &peerTransport{byID: map[uint64]*peer{raftID(2, metadata.UUID{2}): other}},
				}},
			}
			image := metadata.Empty("")
			image.KRaftVersion = 1
			image.Voters = voterSet{
				newVoter(o.NodeID, o.DirectoryID, nil),
				newVoter(2, metadata.UUID{2}, nil),
				newVoter(3, metadata.UUID{3}, nil),
			}
			go func() {
				if time.Sleep(tickInterval); voter.acks {
					other.lastAcked.Store(new(time.Now()))
				}
				for range messages {
					time.Sleep(tickInterval)
					c.fetchServer.replicas.recordFetch(2, metadata.UUID{2}, 0, o.Clock.Now())
				}
			}()
			resp := c.awaitRemainingMajority(t.Context(), image, &kmsg.RemoveRaftVoterRequest{
				VoterID:          3,
				VoterDirectoryID: metadata.UUID{3},
			})
			require.Equal(t, wantRejected, resp != nil, "%+v", voter)
		})
	}
}

func TestIdleLeaderResignsOnlyIfDiskIsHung(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNetwork(t, time.Millisecond)
		leader, followers := n.waitForLeader(n.startQuorum(staticQuorumConfig("prod")), time.Minute)
		time.Sleep(time.Second)
		c := leader.controller.Load()
		leader.fsyncLatency.Store(int64(20 * time.Second))
		c.ResignIfDiskHung(c.opts.commitTimeout()-time.Second, false)
		followers[0].controller.Load().ResignIfDiskHung(time.Hour, true)
		time.Sleep(10 * time.Second)
		id, _ := followers[0].controller.Load().Leader()
		require.Equal(t, leader.options.NodeID, id)

		c.ResignIfDiskHung(c.opts.commitTimeout(), false)
		time.Sleep(10 * time.Second)
		id, _ = followers[1].controller.Load().Leader()
		require.Equal(t, leader.options.NodeID, id, "only one voter has a working disk")

		followers[0].controller.Load().ResignIfDiskHung(0, false)
		time.Sleep(time.Second)
		c.ResignIfDiskHung(c.opts.commitTimeout(), false)
		n.waitForLeader(followers, time.Second)
		leader.fsyncLatency.Store(0)
	})
}

func TestLeaderWithBlockedLoaderResignsOnlyIfAnotherVoterApplies(t *testing.T) {
	for name, c := range map[string]struct {
		onAll, disabled, wantResigned bool
	}{
		"leader only":             {wantResigned: true},
		"all voters":              {onAll: true},
		"self-repair is disabled": {disabled: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestNetwork(t, time.Millisecond)
				overrides := staticQuorumConfig("prod")
				overrides[config.SelfRepairEnable.Name()] = strconv.FormatBool(!c.disabled)
				hosts := n.startQuorum(overrides)
				leader, followers := n.waitForLeader(hosts, time.Minute)
				time.Sleep(time.Second)
				release := make(chan struct{})
				defer close(release)
				for _, h := range hosts {
					if h == leader || c.onAll {
						h.controller.Load().Subscribe("blocked", func(image *metadata.Image, _ *metadata.Delta) {
							if image.Broker(7) != nil {
								<-release
							}
						})
					}
				}
				active := leader.controller.Load()
				_, epoch := active.Leader()
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := active.HandleLocally(ctx, registrationAt(active, 7, "broker"))
				require.ErrorIs(t, err, context.DeadlineExceeded)
				time.Sleep(4 * minLeaderStall)
				id, newEpoch := followers[0].controller.Load().Leader()
				require.Equal(t, c.wantResigned, id != leader.options.NodeID)
				require.Equal(t, c.wantResigned, newEpoch != epoch)
			})
		})
	}
}

func TestLeaderWithBlockedEventLoopResigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNetwork(t, time.Millisecond)
		leader, followers := n.waitForLeader(n.startQuorum(staticQuorumConfig("prod")), time.Minute)
		time.Sleep(time.Second)
		c := leader.controller.Load()
		release := make(chan struct{})
		defer close(release)
		for range 2 {
			c.queue <- &writeEvent{done: make(chan error, 1), generate: func(fsm.View) ([]metadata.Record, error) {
				<-release
				return nil, nil
			}}
		}
		time.Sleep(minLeaderStall - time.Second)
		id, _ := c.Leader()
		require.Equal(t, leader.options.NodeID, id)
		n.waitForLeader(followers, 5*time.Second)
	})
}
