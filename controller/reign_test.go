package controller

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"minikafka/metadata"
)

// An active part that is over sends its last batch late: this node leads again, and has a batch under way. Two at a time would be two changes of the
// voters, of which neither knows whether the other holds.
func TestLateBatchOfAnEarlierTenureLetsNoSecondOneThrough(t *testing.T) {
	r := &replica{member: &member{tenure: &tenure{epoch: 6}}, idle: make(chan struct{}, 1)}
	require.NoError(t, r.agree(proposal{epoch: 5}))
	require.Empty(t, r.idle)
}

// That late batch may still be before the replica when this fails. Who waited for ever to hand over the next one would keep the process from its end.
func TestChangeOfTheVotersDoesNotWaitForAReplicaThatFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idle, failed, ended := make(chan struct{}, 1), make(chan struct{}), make(chan bool, 1)
		idle <- struct{}{}
		batches := make(chan proposal, 1)
		batches <- proposal{epoch: 5}
		a := &active{
			o: testOptions(t, nil), epoch: 6, batches: batches, idle: idle, failed: failed, proposed: metadata.NewReplay(metadata.Empty("")),
		}
		go func() { ended <- a.addQuorum([]metadata.ControlRecord{&metadata.KRaftVersionRecord{KRaftVersion: 1}}) }()
		synctest.Wait()
		require.Empty(t, ended)
		close(failed)
		require.False(t, <-ended)
	})
}

// Another controller has got the address that the active one had.
func TestControllerIsNotHeardByWhoHasItsLeadersAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, other := voterAt(2, metadata.UUID{2}, nil), &Controller{o: testOptions(t, nil), replica: &replica{}}
		w := &wire{t: t, envelope: func(r *kmsg.EnvelopeRequest) *kmsg.EnvelopeResponse {
			resp := kmsg.NewPtrEnvelopeResponse()
			resp.ResponseData, _ = other.Hear(t.Context(), r.RequestData)
			return resp
		}}
		w.connect(other)
		o := testOptions(t, nil)
		o.NodeID, o.Dial = 3, w.dial
		other.replica.contacts.Store(&voters{leader, voterAt(3, o.DirectoryID, nil)})
		p := newPeers(o, func() int64 { return 0 })
		defer p.close()
		p.set(voters{leader})
		id := raftID(2, leader.VoterDirectoryID)
		p.tell(id)
		synctest.Wait()
		require.False(t, p.reaches(id))
	})
}

// The others speak to a voter that lost its disk ten times a second, and each refusal would be a warning in its log.
func TestControllerWithANewDiskIgnoresWhatIsForTheOldOne(t *testing.T) {
	o := testOptions(t, nil)
	c := &Controller{o: o, replica: &replica{}}
	leader := voterAt(2, metadata.UUID{2}, nil)
	c.replica.contacts.Store(&voters{leader})
	say := func(from, to uint64) error {
		content, err := proto.Marshal(&raftpb.Message{From: new(from), To: new(to)})
		require.NoError(t, err)
		_, err = c.Hear(t.Context(), append([]byte{0, 0, saysRaft}, content...))
		return err
	}
	require.NoError(t, say(raftID(2, leader.VoterDirectoryID), raftID(o.NodeID, metadata.UUID{99})))
	require.ErrorIs(t, say(raftID(3, metadata.UUID{3}), raftID(o.NodeID, o.DirectoryID)), errStranger)
}

func TestLoneControllerSaysOnceThatOthersWantToFollowIt(t *testing.T) {
	o, out := testOptions(t, nil), new(bytes.Buffer)
	o.Logger = slog.New(slog.NewTextHandler(out, nil))
	c := &Controller{o: o, replica: &replica{}}
	for range 3 {
		_, err := c.introduced([]byte(`{"Node":{"VoterID":2}}`))
		require.NoError(t, err)
	}
	require.Equal(t, 1, bytes.Count(out.Bytes(), []byte("another controller wants to follow this one")))
}

// The active controller was given another address while this node was away. It speaks, but what this node answers goes where it was: so this one has to
// look for it, and then its broker goes there, too.
func TestControllerLooksForALeaderThatDoesNotHearIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, nil)
		o.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
			return nil, fmt.Errorf("%s: %w", address, syscall.ECONNREFUSED)
		}
		at := func(port uint16) metadata.KRaftVoter {
			return voterAt(2, metadata.UUID{2}, []metadata.Endpoint{{Name: "CONTROLLER", Host: "two", Port: port}})
		}
		id := raftID(2, metadata.UUID{2})
		r := &replica{
			o: o, quorum: &quorum{members: voters{at(1)}},
			member: &member{peers: newPeers(o, func() int64 { return 0 }), way: &forwarder{o: o, leader: &leaderMark{}}, guests: guests{silence: map[uint64]int{}}},
		}
		r.leader.Store(&leadership{id: 2, voter: id, epoch: 1})
		r.acquaint()
		beat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &id}
		r.guests.alone = 1
		r.hears(beat)
		require.Zero(t, r.guests.alone)
		r.peers.send([]*raftpb.Message{{Type: raftpb.MsgHeartbeatResp.Enum(), To: &id}})
		synctest.Wait()
		r.guests.alone = 1
		r.hears(beat)
		require.NotZero(t, r.guests.alone)

		require.NoError(t, r.meet(at(9)))
		address, _ := r.way.leader.get()
		require.Equal(t, "two:9", address)
		require.NoError(t, r.meet(at(1))) // back where the log has it
		address, _ = r.way.leader.get()
		require.Equal(t, "two:1", address)
		r.peers.close()
	})
}

// A voter's last words arrive after its end, and after the request to remove another. The two that stayed could decide nothing any more.
// Nor could they if it speaks, and hears nothing.
func TestLastWordsOfAVoterDoNotLetAnotherGo(t *testing.T) {
	for _, voter := range []struct {
		words            int
		answers, refused bool
	}{{0, true, true}, {1, false, true}, {2, false, true}, {1, true, false}} {
		synctest.Test(t, func(t *testing.T) {
			o, words, refused := testOptions(t, nil), voter.words, voter.refused
			other := &peer{}
			other.took.Store(new(time.Now())) // all was well until the request came
			c := &Controller{o: o, feed: &feed{}, machine: newMachine(o), replica: &replica{member: &member{
				peers: &peers{list: map[uint64]*peer{raftID(2, metadata.UUID{2}): other}},
			}}}
			image := metadata.Empty("")
			image.KRaftVersion = 1
			image.Voters = voters{voterAt(o.NodeID, o.DirectoryID, nil), voterAt(2, metadata.UUID{2}, nil), voterAt(3, metadata.UUID{3}, nil)}
			go func() {
				if time.Sleep(tick); voter.answers {
					other.took.Store(new(time.Now()))
				}
				for range words {
					time.Sleep(tick)
					c.feed.observers.fetched(2, metadata.UUID{2}, 0, o.Clock.Now())
				}
			}()
			resp := c.awaitMajority(t.Context(), image, &kmsg.RemoveRaftVoterRequest{VoterID: 3, VoterDirectoryID: metadata.UUID{3}})
			require.Equal(t, refused, resp != nil, "%+v", voter)
		})
	}
}
