package stage05

import (
	"fmt"
	"testing"
	"time"

	"minikafka/course/checks/check"
	"minikafka/course/group"
	"minikafka/course/queue"
)

func at(seconds int64) time.Time { return time.Unix(1_000_000+seconds, 0) }

// request has a session timeout of 10 s and a rebalance timeout of 60 s.
//
// request 的会话超时是 10 秒，Rebalance 超时是 60 秒。
func request(id string, protocols ...string) group.JoinRequest {
	req := group.JoinRequest{MemberID: id, SessionTimeout: 10 * time.Second, RebalanceTimeout: time.Minute}
	if protocols == nil {
		protocols = []string{"range"}
	}
	for _, name := range protocols {
		req.Protocols = append(req.Protocols, group.Protocol{Name: name, Metadata: []byte("for " + name)})
	}
	return req
}

func ready[R any](t *testing.T, pending <-chan R) R {
	t.Helper()
	check.Equal(t, len(pending), 1,
		"The channel of a Join or Sync must hold its response by now. Without it, the member waits forever.",
		"此时 Join 或 Sync 返回的 channel 里应当已有响应，否则这个成员会一直等下去。")
	return <-pending
}

func expectState(t *testing.T, g *group.Group, state group.State, members int, en, zh string) {
	t.Helper()
	check.Equal(t, fmt.Sprint(g.Describe().State, " ", g.Describe().Members), fmt.Sprint(state, " ", members), en, zh)
}

// joinedPair returns a group in CompletingRebalance at generation 2, at time 0.
//
// joinedPair 返回的组在时刻 0 处于 CompletingRebalance，Generation 为 2。
func joinedPair(t *testing.T) (g *group.Group, leader, follower string) {
	t.Helper()
	g = group.NewGroup()
	a := ready(t, g.Join(at(0), request("", "sticky", "range")))
	check.OK(t, a.Err)
	check.OK(t, ready(t, g.Sync(at(0), a.MemberID, 1, nil)).Err)
	pending := g.Join(at(0), request(""))
	check.True(t, len(pending) == 0,
		"The new member must wait until the old one rejoins, or both would own a partition.",
		"新成员必须等老成员重新加入，否则两者会同时消费同一个分区。",
		check.Want("no response yet / 暂不响应"), "a response / 已响应")
	a = ready(t, g.Join(at(0), request(a.MemberID, "sticky", "range")))
	b := ready(t, pending)
	if a.LeaderID != a.MemberID {
		a, b = b, a
	}
	check.Equal(t, []any{a.Err, b.Err, a.Generation, b.Generation, a.Protocol, b.Protocol},
		"[<nil> <nil> 2 2 range range]",
		"Both members need the next generation and a protocol that both support, or they cannot agree on "+
			"an assignment.",
		"两个成员应得到新的 Generation 和双方都支持的 Protocol，否则它们无法就分配方案达成一致。")
	check.True(t, a.LeaderID == a.MemberID && b.LeaderID == a.MemberID && len(b.Members) == 0 && len(a.Members) == 2 &&
		string(a.Members[a.MemberID]) == "for range" && string(a.Members[b.MemberID]) == "for range",
		"Exactly one member is the leader and gets all subscriptions. Otherwise assignments conflict or omit members.",
		"有且只有一个 Leader，只有它拿到所有成员的订阅信息，否则分配方案会冲突或漏掉成员。",
		check.Want("one LeaderID, and both subscriptions for the leader only / LeaderID 一致，只有 Leader 拿到两份订阅"), a, b)
	return g, a.MemberID, b.MemberID
}

func stablePair(t *testing.T) (g *group.Group, leader, follower string) {
	t.Helper()
	g, leader, follower = joinedPair(t)
	check.OK(t, ready(t, g.Sync(at(0), leader, 2, map[string][]byte{follower: []byte("p1")})).Err)
	check.Equal(t, string(ready(t, g.Sync(at(0), follower, 2, nil)).Assignment), "p1",
		"A member that syncs after the leader must still get its assignment, or its partitions stay unconsumed.",
		"晚于 Leader 发来 Sync 的成员也要拿到分配结果，否则它的分区无人消费。")
	return g, leader, follower
}

func TestGroupRebalance(t *testing.T) {
	g, leader, follower := joinedPair(t)
	first := g.Sync(at(0), follower, 2, nil)
	second := g.Sync(at(0), follower, 2, nil)
	check.Is(t, ready(t, first).Err, queue.ErrRebalanceInProgress,
		"A replaced request must end, or its connection stays blocked.", "被取代的请求应当结束，否则它的连接会一直被占着。")
	check.True(t, len(second) == 0,
		"There is no assignment before the leader's Sync. An early response leaves the member without partitions.",
		"Leader 发来 Sync 之前还没有分配结果。提前响应会让该成员分不到分区。",
		check.Want("no response yet / 暂不响应"), "a response / 已响应")
	own := g.Sync(at(0), leader, 2, map[string][]byte{leader: []byte("p0"), follower: []byte("p1")})
	check.Equal(t, string(ready(t, own).Assignment)+string(ready(t, second).Assignment), "p0p1",
		"Each member must get its own assignment, or partitions are consumed twice or never.",
		"每个成员应拿到自己的那一份，否则分区会被重复消费或无人消费。")
	check.Is(t, ready(t, g.Join(at(0), request("ghost"))).Err, queue.ErrUnknownMemberID,
		"Only the coordinator issues IDs. Otherwise two clients can act as one member.",
		"成员 ID 只能由协调器发放，否则两个客户端可能被当成同一个成员。")
	check.Is(t, ready(t, g.Join(at(0), request("", "sticky"))).Err, queue.ErrInconsistentProtocol,
		"The group would have no common assignor.", "加入之后，组里就没有共同的分配策略了。")
	expectState(t, g, group.Stable, 2,
		"A rejected Join must not disturb the group, or one misconfigured client stops all members.",
		"被拒绝的 Join 不应影响组，否则一个配错的客户端就能让所有成员停下。")

	check.OK(t, g.Leave(at(0), leader))
	check.Is(t, g.Heartbeat(at(0), follower, 2), queue.ErrRebalanceInProgress,
		"Members learn of a rebalance only from heartbeats. The partitions that were left would stay unconsumed.",
		"成员只能从心跳得知 Rebalance，否则离开者的分区就没人消费了。")
	check.Equal(
		t,
		ready(t, g.Join(at(0), request(follower))).LeaderID,
		follower,
		"The group needs a new leader, or no one assigns the partitions.",
		"应选出新的 Leader，否则没有人来分配分区。",
	)
	check.OK(t, g.Leave(at(0), follower))
	expectState(t, g, group.Empty, 0,
		"The last member has left. Unless the group is Empty, tools cannot reset its offsets.",
		"最后一个成员已经离开。组不回到 Empty，管理工具就无法重置 offset。")
	check.Is(t, g.Leave(at(0), follower), queue.ErrUnknownMemberID,
		"The member has already left. A repeated Leave must fail, or it can start a needless rebalance.",
		"该成员已经离开。重复的 Leave 应当报错，否则可能引发多余的 Rebalance。")
}

func TestGroupRebalanceInterrupted(t *testing.T) {
	g, leader, follower := joinedPair(t)
	sync := g.Sync(at(0), follower, 2, nil)
	third := g.Join(at(0), request(""))
	check.Is(t, ready(t, sync).Err, queue.ErrRebalanceInProgress,
		"The member must rejoin, or it waits for an assignment that never comes.", "该成员应重新加入，否则它会一直等一个不会到来的分配结果。")
	check.Is(t, ready(t, g.Sync(at(0), leader, 2, nil)).Err, queue.ErrRebalanceInProgress,
		"The leader's assignment is obsolete: it omits the new member. That member would get no partitions.",
		"Leader 的分配方案已经过时，里面没有新成员。接受它，新成员就分不到分区。")
	replaced := g.Join(at(0), request(follower))
	leaving := g.Join(at(0), request(follower))
	check.Is(t, ready(t, replaced).Err, queue.ErrRebalanceInProgress,
		"A replaced request must end, or its connection stays blocked.", "被取代的请求应当结束，否则它的连接会一直被占着。")
	check.OK(t, g.Leave(at(0), follower))
	check.Is(t, ready(t, leaving).Err, queue.ErrUnknownMemberID,
		"The member has left. Its waiting Join must end, or its connection stays blocked.",
		"该成员已经离开。它挂起的 Join 应当结束，否则连接会一直被占着。")
	check.OK(t, g.Leave(at(0), leader))
	check.Equal(
		t, ready(t, third).Generation, 3,
		"The group must not wait for a member that has left, or all consumption stops until the timeout.",
		"不应再等待已经离开的成员，否则消费会一直停到超时。",
	)
}

func TestGroupSessionTimeout(t *testing.T) {
	g, alive, dead := stablePair(t)
	check.OK(t, g.Heartbeat(at(8), alive, 2))
	g.Tick(at(9))
	expectState(t, g, group.Stable, 2,
		"No session has expired yet. Removing a healthy member causes a needless rebalance.",
		"还没有会话超时。移除健康的成员会引发多余的 Rebalance。")
	g.Tick(at(11))
	expectState(t, g, group.PreparingRebalance, 1,
		"Only the silent member must be removed, and its partitions reassigned. "+
			"Otherwise they stay unconsumed, or healthy members stop.",
		"应当只移除没有心跳的成员，并重新分配它的分区，否则这些分区无人消费，或健康的成员被迫停下。")
	check.Is(t, g.Heartbeat(at(11), dead, 2), queue.ErrUnknownMemberID,
		"The member was removed. Unless it is told, it keeps reading another member's partitions.",
		"该成员已被移除。不告诉它，它会继续消费别人的分区。")
}

func TestGroupRebalanceTimeout(t *testing.T) {
	g, a, stuck := stablePair(t)
	pending := g.Join(at(0), request(a))
	for s := int64(5); s < 60; s += 5 {
		check.Arguments(t, "s=%d", s)
		_ = g.Heartbeat(at(s), stuck, 2)
		g.Tick(at(s))
		expectState(t, g, group.PreparingRebalance, 2,
			"A member that waits for Join cannot send heartbeats, and one that sends them is alive. "+
				"Removing either causes another rebalance.",
			"等待 Join 响应的成员发不了心跳，不能算它超时；仍在发心跳的成员也还活着。移除它们会再引发一次 Rebalance。")
	}
	check.ClearArguments()
	g.Tick(at(61))
	check.OK(t, ready(t, pending).Err)
	g.Tick(at(62))
	expectState(
		t, g, group.CompletingRebalance, 1,
		"The session must restart with the Join response, or a member is removed for having waited.",
		"会话应从 Join 响应时重新计时，否则成员会仅仅因为等待而被移除。",
	)

	g, leader, follower := joinedPair(t)
	sync := g.Sync(at(0), follower, 2, nil)
	check.OK(t, g.Heartbeat(at(59), leader, 2))
	g.Tick(at(61))
	check.Is(t, ready(t, sync).Err, queue.ErrRebalanceInProgress,
		"The leader never synced. The others must rejoin, or they wait forever.",
		"Leader 一直没有发来 Sync。其他成员应重新加入，否则会永远等下去。")
	g.Tick(at(62))
	expectState(
		t, g, group.PreparingRebalance, 1,
		"The session must restart with the Sync response, or a member is removed for having waited.",
		"会话应从 Sync 响应时重新计时，否则成员会仅仅因为等待而被移除。",
	)
}

func TestGroupJoinDoesNotExtendRebalance(t *testing.T) {
	g, a, stuck := stablePair(t)
	g.Join(at(0), request(a))
	g.Join(at(55), request(""))
	_ = g.Heartbeat(at(55), stuck, 2)
	g.Tick(at(61))
	expectState(t, g, group.CompletingRebalance, 2,
		"The timeout counts from the start of the phase. Otherwise new members can delay the rebalance forever.",
		"超时应从进入该阶段时算起。否则只要不断有新成员加入，Rebalance 就永远完不成。")
}

func TestGroupFencesCommits(t *testing.T) {
	check.OK(t, group.NewGroup().CheckCommit("", -1))
	g, a, b := stablePair(t)
	check.OK(t, g.CheckCommit(a, 2))
	check.Is(t, g.CheckCommit("", -1), queue.ErrUnknownMemberID,
		"A tool would overwrite the offsets of running members.",
		"管理工具会覆盖正在运行的成员的 offset。")
	check.Is(t, g.CheckCommit(a, 1), queue.ErrIllegalGeneration,
		"A stale member would overwrite the offset of the partition's new owner.", "过期成员会覆盖分区新主人提交的 offset。")
	check.Is(t, g.Heartbeat(at(0), a, 1), queue.ErrIllegalGeneration,
		"The member is stale. Unless it is told, it keeps reading another member's partitions.",
		"该成员的 Generation 已过期。不告诉它，它会继续消费别人的分区。")
	check.OK(t, g.Leave(at(0), b))
	check.Is(t, g.CheckCommit(a, 2), nil, "Members commit before they rejoin. Rejecting that causes duplicates.",
		"成员在重新加入之前要先提交进度，拒绝它会造成重复消费。")
	g.Join(at(0), request(a))
	check.Is(
		t, g.CheckCommit(a, 3), queue.ErrRebalanceInProgress,
		"The member owns no partitions yet. Its commit could overwrite another member's offset.",
		"该成员此时还没有分到分区。它的提交可能覆盖别人的 offset。",
	)
}

func TestGroupStaysStable(t *testing.T) {
	g, a, b := stablePair(t)
	for s := int64(5); s <= 200; s += 5 {
		check.Arguments(t, "s=%d", s)
		check.OK(t, g.Heartbeat(at(s), a, 2))
		check.OK(t, g.Heartbeat(at(s), b, 2))
		g.Tick(at(s))
		expectState(t, g, group.Stable, 2,
			"RebalanceTimeout does not apply to a Stable group. Healthy members would be removed again and again.",
			"RebalanceTimeout 不适用于 Stable 的组，否则健康的成员会被反复移除。")
	}
}

func TestGroupRejoinUpdatesMember(t *testing.T) {
	g, a, b := stablePair(t)
	changed := request(b)
	changed.Protocols[0].Metadata = []byte("new topics")
	changed.SessionTimeout = 30 * time.Second
	pending := g.Join(at(0), changed)
	results := []group.JoinResult{ready(t, g.Join(at(0), request(a))), ready(t, pending)}
	check.Equal(t, string(results[0].Members[b])+string(results[1].Members[b]), "new topics",
		"The leader must get the subscription of the latest Join, or a newly subscribed topic is never assigned.",
		"Leader 应拿到最近一次 Join 的订阅信息，否则新订阅的 Topic 永远分不到。")
	g.Tick(at(11))
	check.Is(t, g.Heartbeat(at(11), b, 3), queue.ErrRebalanceInProgress,
		"Each member has the SessionTimeout of its latest Join. Otherwise a slow member is removed too early.",
		"每个成员的 SessionTimeout 以它最近一次 Join 为准，否则较慢的成员会被过早移除。")
	result := ready(t, g.Join(at(11), request(b, "sticky")))
	check.Equal(t, []any{result.Err, result.Protocol}, "[<nil> sticky]",
		"A member's old protocols do not count against its new ones, or it could never change its assignor.",
		"成员原来的 Protocol 不能妨碍它换用新的，否则它永远换不了分配策略。")
}

func TestGroupAssignmentComesFromLeadersFirstSync(t *testing.T) {
	g, leader, follower := joinedPair(t)
	pending := g.Sync(at(0), follower, 2, map[string][]byte{follower: []byte("all")})
	check.Equal(t, len(pending), 0, "Only the leader assigns, or two members own one partition.",
		"只有 Leader 能分配分区，否则两个成员会消费同一个分区。")
	assigned := map[string][]byte{leader: []byte("p0"), follower: []byte("p1")}
	g.Sync(at(0), leader, 2, assigned)
	again := ready(t, g.Sync(at(0), leader, 2, map[string][]byte{leader: []byte("p0 p1")}))
	check.Equal(t, string(again.Assignment), "p0",
		"In Stable, a repeated Sync must not change the assignment, which the other members already use. "+
			"Two of them would own one partition.",
		"Stable 状态下重复的 Sync 不能改变分配结果，其他成员已经在按它消费了。改了就会有两个成员消费同一个分区。")

	g.Join(at(0), request(leader))
	leader = ready(t, g.Join(at(0), request(follower))).LeaderID
	check.Equal(t, string(ready(t, g.Sync(at(0), leader, 3, nil)).Assignment), "",
		"A member that the leader omits gets nothing. Its old partitions may belong to another member now.",
		"Leader 没有提到的成员什么也分不到，它原来的分区可能已经属于别人了。")
}

func TestGroupRejectsStaleMembers(t *testing.T) {
	g, leader, follower := joinedPair(t)
	for _, generation := range []int32{1, 3} {
		check.Arguments(t, "generation=%d", generation)
		check.Is(t, ready(t, g.Sync(at(0), leader, generation, nil)).Err, queue.ErrIllegalGeneration,
			"An assignment for another generation would omit members or include departed ones.",
			"别的 Generation 的分配方案会漏掉成员，或包含已离开的成员。")
	}
	check.ClearArguments()
	check.Is(t, ready(t, g.Sync(at(0), "ghost", 1, nil)).Err, queue.ErrUnknownMemberID,
		"The ID is checked first, because only this error makes a client drop its ID. "+
			"Otherwise it retries with that ID forever.",
		"应先检查 ID，因为只有这个错误才会让客户端丢掉旧 ID，否则它会一直用旧 ID 重试。")
	check.OK(t, ready(t, g.Sync(at(0), leader, 2, nil)).Err)
	check.OK(t, g.Heartbeat(at(9), leader, 2))
	_ = g.Heartbeat(at(9), follower, 1)
	g.Tick(at(11))
	expectState(t, g, group.PreparingRebalance, 1,
		"A heartbeat of an old generation must not renew the session, or a stale member keeps its partitions.",
		"旧 Generation 的心跳不能续期，否则过期的成员会一直占着分区。")
}

func TestGroupSessionRestartsWithSyncResponse(t *testing.T) {
	g, leader, follower := joinedPair(t)
	g.Sync(at(0), follower, 2, nil)
	check.OK(t, g.Heartbeat(at(9), leader, 2))
	g.Sync(at(18), leader, 2, nil)
	g.Tick(at(20))
	expectState(t, g, group.Stable, 2,
		"The session restarts with the Sync response, or a slow leader gets the waiting members removed.",
		"会话应从 Sync 响应时重新计时，否则 Leader 一慢，等它的成员就会被移除。")
}

func TestGroupUsesLargestRebalanceTimeout(t *testing.T) {
	for slow := range 2 {
		g, a, b := stablePair(t)
		requests := []group.JoinRequest{request(a), request(b)}
		requests[slow].RebalanceTimeout = 100 * time.Second
		g.Join(at(0), requests[0])
		g.Join(at(50), requests[1]) // CompletingRebalance starts now; 此时进入 CompletingRebalance
		for _, c := range []struct {
			second  int64
			state   group.State
			members int
		}{{149, group.CompletingRebalance, 2}, {151, group.Empty, 0}} {
			check.Arguments(t, "second=%d slow=%d", c.second, slow)
			_ = g.Heartbeat(at(c.second), a, 3)
			_ = g.Heartbeat(at(c.second), b, 3)
			g.Tick(at(c.second))
			expectState(t, g, c.state, c.members,
				"Each phase lasts up to the largest RebalanceTimeout, or the slowest member is always removed.",
				"每个阶段都以最大的 RebalanceTimeout 为限，否则最慢的成员总会被移除。")
		}
	}
}

func TestGroupBecomesEmptyAndIsReused(t *testing.T) {
	g, old, _ := stablePair(t)
	g.Tick(at(11))
	expectState(t, g, group.Empty, 0, "One Tick removes all expired members, or new ones must wait for them.",
		"一次 Tick 应移除所有超时的成员，否则新成员还得等它们。")
	check.OK(t, g.CheckCommit("", -1))
	for _, m := range []group.Membership{{MemberID: old, Generation: -1}, {MemberID: old, Generation: 2}, {}} {
		check.Arguments(t, "m=%+v", m)
		check.Is(t, g.CheckCommit(m.MemberID, m.Generation), queue.ErrUnknownMemberID,
			"An Empty group accepts only an empty ID with generation -1, or a removed member undoes a reset.",
			"Empty 的组只接受空 ID 加 Generation -1，否则已被移除的成员会覆盖管理工具的修改。")
	}
	check.ClearArguments()
	result := ready(t, g.Join(at(12), request("")))
	check.True(t, result.Err == nil && result.Generation > 2 && result.MemberID != old,
		"Generations and IDs must never repeat, or a removed member's requests are accepted again.",
		"Generation 和 ID 都不能重复，否则已被移除的成员的请求又会被接受。",
		check.Want("a new member ID and a generation above 2 / 新的成员 ID，Generation 大于 2"), result)
}

func TestGroupLeaveEndsWaitingSync(t *testing.T) {
	g, leader, follower := joinedPair(t)
	pending := g.Sync(at(0), follower, 2, nil)
	check.OK(t, g.Leave(at(0), leader))
	check.Is(t, ready(t, pending).Err, queue.ErrRebalanceInProgress,
		"The leader has left without an assignment, so the follower must rejoin instead of waiting. "+
			"Otherwise it waits forever.",
		"Leader 没给出分配方案就离开了，Follower 应重新加入，而不是继续等，否则它会永远等下去。")
	g, _, follower = joinedPair(t)
	pending = g.Sync(at(0), follower, 2, nil)
	check.OK(t, g.Leave(at(0), follower))
	check.Is(t, ready(t, pending).Err, queue.ErrUnknownMemberID,
		"The Sync of a member that has left must end, or its connection stays blocked.",
		"已离开的成员挂起的 Sync 应当结束，否则它的连接会一直被占着。")
}
