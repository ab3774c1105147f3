package stage10

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"minikafka/course/checks/check"
	"minikafka/course/checks/grouptest"
	"minikafka/course/checks/nettest"
	"minikafka/course/coord"
	"minikafka/course/group"
)

func TestConfigCenter(t *testing.T) {
	ctx := check.Context(t)
	s := nettest.Start(t, nettest.Orders(t))
	check.OK(t, s.Broker.CreateTopic(coord.ConfigTopic, 1))
	operator := coord.BrokerConfig(nettest.Client(t, s.Address))
	other := coord.BrokerConfig(nettest.Client(t, s.Address))
	for _, c := range [][2]string{{"max.message.bytes=5", "5"}, {"max.message.bytes=", "1048576"}} {
		err := operator.Set(ctx, c[0])
		check.OK(t, other.Sync(ctx))
		check.Equal(t, []any{other.Current()[coord.MaxMessageBytes], err}, []any{c[1], nil},
			"After Set("+c[0]+"), another watcher must get this value, or the brokers disagree.",
			"Set("+c[0]+") 之后，别的跟踪者应得到这个值，否则各 Broker 的配置不一致。")
	}
	for _, change := range []string{"max.message.bytes=big", "max.mesage.bytes=", "max.message.bytes"} {
		err := operator.Set(ctx, change)
		_, end, _ := s.Broker.Offsets(operator.Log.TopicPartition)
		check.True(t, err != nil && end == 2,
			"Set("+change+") must fail and publish nothing, or the operator believes that it is in effect.",
			"Set("+change+") 应报错且不发布，否则运维人员会误以为它已生效。", err, end)
	}
}

func TestAssignSticky(t *testing.T) {
	type owned = map[string][]int32
	for _, c := range []struct {
		owned      owned
		partitions int32
		stay       int
	}{
		{owned{"a": nil, "b": nil}, 3, 0},
		{owned{"a": nil, "b": {0, 1, 2}, "c": {3, 4, 5}}, 6, 4},
		{owned{"a": {0, 5}, "c": {2, 3}}, 6, 4},
		{owned{"a": {4}, "b": {3}, "c": {0, 1, 2}}, 5, 4},
		{owned{"a": nil, "b": nil, "c": {0}}, 1, 1},
		{owned{"a": {0, 1}, "b": {1, 2, 9}}, 4, 3},
	} {
		call := fmt.Sprintf("AssignSticky(%v, %d)", c.owned, c.partitions)
		got := coord.AssignSticky(c.owned, c.partitions)
		var all, want []int32
		var counts []int
		stayed := 0
		for id, before := range c.owned {
			all = append(all, got[id]...)
			counts = append(counts, len(got[id]))
			for _, p := range got[id] {
				if slices.Contains(before, p) {
					stayed++
				}
			}
		}
		for p := range c.partitions {
			want = append(want, p)
		}
		slices.Sort(all)
		check.Equal(t, all, want, call+" must assign each partition once, or it is consumed twice or never.",
			call+" 应把每个分区恰好分配一次，否则会重复消费或无人消费。")
		check.True(t, slices.Max(counts)-slices.Min(counts) <= 1,
			call+" must return counts that differ by at most 1, or a new member takes no load.",
			call+" 分给各成员的个数相差不能超过 1，否则新成员分担不了负载。", got)
		check.Equal(t, stayed, c.stay, call+" must leave this many partitions in place, or members lose their state.",
			call+" 应让这么多分区留在原处，否则成员会白白丢掉本地状态。")
	}
}

func TestAssignStickyInGroup(t *testing.T) {
	s, _ := grouptest.Start(t, nettest.Orders(t), filepath.Join(t.TempDir(), "offsets"))
	session := grouptest.Session(t, s, "billing")
	var claims [][]int32
	assign := func(owned map[string][]int32, partitions int32) map[string][]int32 {
		claims = append(claims, slices.Sorted(slices.Values(owned[session.Membership.MemberID])))
		return coord.AssignSticky(owned, partitions)
	}
	session.Assignor = &group.Assignor{Name: "course-sticky", Assign: assign}
	for range 2 {
		_, err := session.Join(check.Context(t))
		check.OK(t, err)
	}
	check.Equal(t, claims, "[[] [0 1 2]]", "Join must report the owned partitions, or no assignment is sticky.",
		"Join 应上报原有的分区，否则分配不可能有粘性。")
}

func TestScaler(t *testing.T) {
	scaler := coord.Scaler{LagPerMember: 100, Cooldown: time.Minute}
	for _, c := range []struct {
		second, lag int64
		want        int
		en, zh      string
	}{
		{0, 0, 1, "no one reads the next message", "下一条消息没人读"},
		{1, 100, 1, "a member is wasted", "会多开一个成员"},
		{2, 101, 2, "the lag keeps growing", "积压会继续增长"},
		{3, 9000, 4, "members have no partition", "多出来的成员分不到分区"},
		{50, 400, 4, "the lag keeps growing", "积压会继续增长"},
		{109, 0, 4, "every short pause causes two rebalances", "每次短暂的空闲都会引起两次 Rebalance"},
		{110, 150, 2, "the group never shrinks", "这个组永远不会缩容"},
		{111, 0, 2, "the group rebalances again at once", "刚缩容完又要 Rebalance"},
	} {
		call := fmt.Sprintf("Members(second %d, lag %d, 4 partitions)", c.second, c.lag)
		check.Equal(t, scaler.Members(at(c.second), c.lag, 4), c.want, call+" must return this count, or "+c.en+".",
			call+" 返回的成员数不对，"+c.zh+"。")
	}
}

func TestMirrorSyncGroup(t *testing.T) {
	ctx := check.Context(t)
	east, _ := grouptest.Start(t, trimmedBroker(t, 2, "-", "-", "a", "b", "c"), filepath.Join(t.TempDir(), "east"))
	west, coordinator := grouptest.Start(t, nettest.Orders(t), filepath.Join(t.TempDir(), "west"))
	mirror := coord.Mirror{Source: connect(t, east), Target: connect(t, west)}
	check.OK(t, mirror.Copy(ctx))
	syncs := func(want, en, zh string) {
		t.Helper()
		err := mirror.SyncGroup(ctx, "billing")
		check.Equal(t, fmt.Sprint(coordinator.Committed()["billing"], err), want+" <nil>", en, zh)
	}
	commit := func(s *nettest.Server, offset int64) {
		check.OK(t, grouptest.Session(t, s, "billing").Commit(ctx, group.NoMembership, map[int32]int64{0: offset}))
	}
	syncs("map[]", "Without a source offset, SyncGroup must commit nothing, or it invents a position.",
		"源上没有 offset 时 SyncGroup 不应提交，否则就是凭空捏造进度。")
	commit(east, 3)
	syncs("map[orders-0:1]", "SyncGroup must commit the translated offset, or a failover skips or repeats messages.",
		"SyncGroup 应提交换算后的 offset，否则故障转移会漏掉或重复消息。")
	commit(east, 4)
	syncs("map[orders-0:2]", "SyncGroup must follow the source, or a failover repeats more and more messages.",
		"SyncGroup 应跟上源的进度，否则故障转移时重复的消息会越来越多。")
	commit(west, 3)
	syncs("map[orders-0:3]", "SyncGroup must not lower the offset, or a group that has failed over repeats messages.",
		"SyncGroup 不能让 offset 倒退，否则已经切换过去的组会重复消费。")
}
