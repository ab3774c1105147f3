package groupcoord

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
)

// newStableGroups returns a state machine with stable classic groups of ten members each, and the
// member IDs.
func newStableGroups(b *testing.B, groups int) (*machineHarness, [][]string) {
	b.Helper()
	s := newMachineHarness()
	members := make([][]string, groups)
	for i := range groups {
		id := fmt.Sprintf("group-%d", i)
		join := func(member string) *kmsg.JoinGroupRequest {
			return &kmsg.JoinGroupRequest{
				Group:                  id,
				MemberID:               member,
				ProtocolType:           "consumer",
				SessionTimeoutMillis:   45000,
				RebalanceTimeoutMillis: 60000,
				Protocols: []kmsg.JoinGroupRequestProtocol{{
					Name:     "range",
					Metadata: encodeSubscription("topic", ""),
				}},
			}
		}
		send := func(req *kmsg.JoinGroupRequest) coordinator.Result {
			s.token++
			o := s.m.JoinGroup(s.now, s.token, Client{ID: "client", Host: "/127.0.0.1"}, req)
			s.appendRecords(o)
			return o
		}
		first := send(join("")).Replies[0].Response.(*kmsg.JoinGroupResponse).MemberID
		for range 9 {
			send(join(""))
		}
		var leader *kmsg.JoinGroupResponse
		for _, r := range send(join(first)).Replies {
			resp := r.Response.(*kmsg.JoinGroupResponse)
			members[i] = append(members[i], resp.MemberID)
			if len(resp.Members) > 0 {
				leader = resp
			}
		}
		req := &kmsg.SyncGroupRequest{Group: id, MemberID: leader.MemberID, Generation: leader.Generation}
		for _, m := range members[i] {
			req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{
				MemberID:         m,
				MemberAssignment: []byte("assignment"),
			})
		}
		s.token++
		s.appendRecords(s.m.SyncGroup(s.now, s.token, Client{}, req))
	}
	return s, members
}

func BenchmarkHeartbeatOf10000Members(b *testing.B) {
	s, members := newStableGroups(b, 1000)
	req := &kmsg.HeartbeatRequest{Generation: 2}
	b.ReportAllocs()
	i := 0
	for b.Loop() {
		group := i % 1000
		req.Group, req.MemberID = fmt.Sprintf("group-%d", group), members[group][i/1000%10]
		o := s.m.Heartbeat(s.now, 1, Client{}, req)
		if o.Replies[0].Response.(*kmsg.HeartbeatResponse).ErrorCode != 0 {
			b.Fatal("heartbeat failed")
		}
		i++
	}
}

func fourPartitionCommit(group string) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = group, -1
	t := kmsg.OffsetCommitRequestTopic{Topic: "topic", TopicID: [16]byte{1}}
	for p := range int32(4) {
		t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{
			Partition:   p,
			Offset:      5,
			LeaderEpoch: 1,
		})
	}
	req.Topics = append(req.Topics, t)
	return req
}

func BenchmarkCommitOfFourPartitions(b *testing.B) {
	s := newMachineHarness()
	req := fourPartitionCommit("group")
	b.ReportAllocs()
	for b.Loop() {
		o := s.m.OffsetCommit(s.now, 1, NewCommit(req))
		for _, r := range o.Records {
			if err := s.m.Replay(0, -1, r); err != nil {
				b.Fatal(err)
			}
		}
	}
}

func BenchmarkReplayOfOffset(b *testing.B) {
	s := newMachineHarness()
	o := s.m.OffsetCommit(s.now, 1, NewCommit(fourPartitionCommit("group")))
	s.m = NewMachine(s.settings)
	b.ReportAllocs()
	for b.Loop() {
		if err := s.m.Replay(0, -1, o.Records[0]); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkAssignmentOf10000Members measures how long assigning a very large group blocks the
// shard's other groups.
func BenchmarkAssignmentOf10000Members(b *testing.B) {
	topics, names := map[string]int32{}, []string{}
	for i := range 100 {
		names = append(names, fmt.Sprint(i))
		topics[names[i]] = 100
	}
	snapshot, g := newFakeTopics(1, topics), newConsumerGroup("g")
	for i := range 10_000 {
		c := newConsumerMember(fmt.Sprint(i))
		c.topics = slices.Clone(names)
		g.putMember(c)
	}
	for _, a := range []Assignor{RangeAssignor{}, UniformAssignor{}} {
		b.Run(a.Name(), func(b *testing.B) {
			for b.Loop() {
				a.Assign(g.buildAssignSpec(snapshot))
			}
		})
	}
}
