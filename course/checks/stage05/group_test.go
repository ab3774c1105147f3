package stage05

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"minikafka/course/checks/check"
	"minikafka/course/group"
	"minikafka/course/queue"
)

// The tests are in the order of the tasks, and each name starts with the last method that it needs.
//
// 测试按任务的顺序排列，名字里 TestGroup 之后是它用到的最后一个方法。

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

func TestGroupJoinExample(t *testing.T) {
	r := newReplay(t)
	r.join("A", "sticky", "range")
	r.expect("CompletingRebalance, generation 1, members 1; A: 1, leader A, sticky, Members{A}",
		"The first member waits for nobody. Its Join increases the generation, enters CompletingRebalance and "+
			"puts the result into a channel of capacity 1 (step 5). Otherwise the group never starts.",
		"第一个成员不用等任何人：它的 Join 让 Generation 加 1，进入 CompletingRebalance，"+
			"并把结果放进容量为 1 的 channel（第 5 步），否则这个组永远无法开始。")
	r.join("B", "range")
	r.expect("PreparingRebalance, generation 1, members 2; B waits",
		"Join counts B at once and enters PreparingRebalance (steps 3 and 4). The generation stays and B waits "+
			"until A has joined again, or both would own a partition.",
		"Join 立即把 B 算作成员，并进入 PreparingRebalance（第 3、4 步）。A 重新加入之前，Generation 不变，B 要等待，"+
			"否则两者会同时消费同一个分区。")
	r.join("C", "sticky")
	r.expect("PreparingRebalance, generation 1, members 2; B waits; C: ErrInconsistentProtocol",
		"B does not support sticky, so Join rejects C and changes nothing (step 2). "+
			"Otherwise the group has no common assignor.",
		"B 不支持 sticky，所以 Join 应拒绝 C，且不改变组（第 2 步），否则组里就没有共同的分配策略了。")
	r.join("A", "sticky", "range")
	r.expect("CompletingRebalance, generation 2, members 2; A: 2, leader A, range, Members{A B}; B: 2, leader A, range",
		"The last Join responds to all, with the next generation and a protocol that all support (step 5). Only "+
			"the longest-serving member leads and gets the Metadata for that protocol, or assignments conflict.",
		"最后一个 Join 要响应所有成员，带上新的 Generation 和大家都支持的 Protocol（第 5 步）。"+
			"最早加入的成员是 Leader，只有它拿到该 Protocol 下的 Metadata，否则分配方案会冲突。")
}

func TestGroupJoinRejectsRequests(t *testing.T) {
	r := replayJoined(t, "B")
	r.join("ghost", "range")
	r.expect("CompletingRebalance, generation 2, members 2; ghost: ErrUnknownMemberID",
		"Join rejects an ID that it has not issued, and changes nothing (step 1). "+
			"Otherwise two clients can act as one member.",
		"Join 应拒绝不是它发放的 ID，且不改变组（第 1 步），否则两个客户端可能被当成同一个成员。")
	r.join("C", "sticky")
	r.expect("CompletingRebalance, generation 2, members 2; C: ErrInconsistentProtocol",
		"A rejected Join must not start a rebalance (step 2), or one misconfigured client stops all members.",
		"被拒绝的 Join 不应发起 Rebalance（第 2 步），否则一个配错的客户端就能让所有成员停下。")
	r = newReplay(t)
	r.join("A")
	r.expect("Empty, generation 0, members 0; A: ErrInconsistentProtocol",
		"Join rejects a request without protocols (step 2), or the group has no assignor.",
		"Join 应拒绝没有任何 Protocol 的请求（第 2 步），否则这个组没有分配策略可用。")
}

func TestGroupJoinReplacesRequest(t *testing.T) {
	r := replayJoined(t, "B")
	r.join("B", "range")
	r.expect("PreparingRebalance, generation 2, members 2; B waits",
		"The Join of an existing member adds no member, and waits for the others (steps 3 and 4). "+
			"Otherwise they keep an outdated assignment.",
		"已有成员的 Join 不增加成员，而且要等其他成员（第 3、4 步），否则它们会继续用过时的分配结果。")
	r.join("B", "sticky", "range")
	r.expect("PreparingRebalance, generation 2, members 2; B waits; B: ErrRebalanceInProgress",
		"A second Join ends the first and waits in its place (step 3), or the first one's connection stays blocked.",
		"第二次 Join 应结束第一次，并接替它等待（第 3 步），否则第一次的连接会一直被占着。")
	r.join("A", "sticky")
	r.expect("CompletingRebalance, generation 3, members 2; "+
		"A: 3, leader A, sticky, Members{A B}; B: 3, leader A, sticky",
		"Join replaces a member's protocols, and compares them only with those of the others (steps 2 and 3). "+
			"Otherwise a group can never change its assignor.",
		"Join 应替换成员原来的 Protocols，而且只和其他成员的比较（第 2、3 步），否则这个组永远换不了分配策略。")
}

func TestGroupJoinPassesSubscriptions(t *testing.T) {
	r := replayJoined(t, "B")
	subscribe := func(name, topics string) <-chan group.JoinResult {
		req := request(r.ids[name])
		req.Protocols[0].Metadata = []byte(topics)
		return r.g.Join(at(0), req)
	}
	subscribe("B", "payments")
	members := ready(t, subscribe("A", "orders")).Members
	check.Equal(t, fmt.Sprintf("A: %s, B: %s", members[r.ids["A"]], members[r.ids["B"]]), "A: orders, B: payments",
		"The leader gets each member's own Metadata, from its latest Join (step 3). "+
			"Otherwise a newly subscribed topic is never assigned.",
		"Leader 拿到的应是每个成员自己的 Metadata，以它最近一次 Join 为准（第 3 步），否则新订阅的 Topic 永远分不到。")
}

func TestGroupJoinFollowsLeader(t *testing.T) {
	r := replayJoined(t, "B")
	r.join("A", "sticky", "range")
	r.join("B", "range", "sticky")
	r.expect("CompletingRebalance, generation 3, members 2; "+
		"A: 3, leader A, sticky, Members{A B}; B: 3, leader A, sticky",
		"The longest-serving member leads, whoever joins last, and its list decides the protocol. "+
			"Otherwise the assignor changes from one rebalance to the next.",
		"不管谁最后到，Leader 都是最早加入的成员，Protocol 也按它的列表来选，否则每次 Rebalance 都可能换一种分配策略。")
}

func TestGroupJoinNeedsProtocolOfAll(t *testing.T) {
	r := replayJoined(t, "B")
	r.join("B", "range", "sticky")
	r.join("A", "range", "rack")
	r.join("C", "sticky", "rack")
	r.expect("CompletingRebalance, generation 3, members 2; C: ErrInconsistentProtocol",
		"C shares a protocol with each member, but none with both (step 2). The group would have no assignor.",
		"C 和每个成员都有共同的 Protocol，却没有一个是三方都支持的（第 2 步）。接受它，这个组就没有分配策略可用。")
	r.join("B", "range")
	r.join("B", "sticky")
	r.expect("PreparingRebalance, generation 3, members 2; B waits; B: ErrInconsistentProtocol",
		"A rejected Join changes nothing (step 2), so the member's earlier one still waits. "+
			"Otherwise the rebalance waits for a member that has joined.",
		"被拒绝的 Join 不改变任何东西（第 2 步），该成员之前的 Join 应继续挂起，否则 Rebalance 会去等一个已经到了的成员。")
}

func TestGroupSyncExample(t *testing.T) {
	r := replayJoined(t, "B", "C")
	r.sync("B", 2)
	r.expect("CompletingRebalance, generation 2, members 3; B waits",
		"A Sync that arrives before the leader's waits. An early response leaves the member without partitions.",
		"早于 Leader 到达的 Sync 要等待。提前响应会让该成员分不到分区。")
	r.sync("A", 2, "A:p0", "B:p1", "C:p2")
	r.expect("Stable, generation 2, members 3; A: p0; B: p1",
		"The leader's Sync makes the group Stable, and gives every waiting member its own assignment. "+
			"Otherwise partitions are consumed twice or never.",
		"Leader 的 Sync 使组进入 Stable，并让每个等待的成员拿到自己的那一份，否则分区会被重复消费或无人消费。")
	r.sync("C", 2)
	r.expect("Stable, generation 2, members 3; C: p2",
		"The leader's Sync stores the assignment of every member, and a later Sync returns it at once. "+
			"Otherwise nobody consumes the partitions of C.",
		"Leader 的 Sync 要保存每个成员的分配结果，晚到的 Sync 立即返回它，否则 C 的分区无人消费。")
	r.heartbeat("C", 1)
	r.expect("Stable, generation 2, members 3; returns ErrIllegalGeneration",
		"Heartbeat rejects another generation, or a stale member keeps reading another member's partitions.",
		"Heartbeat 应拒绝别的 Generation，否则过期的成员会继续消费别人的分区。")
}

func TestGroupHeartbeatReportsRebalance(t *testing.T) {
	r := replayJoined(t, "B")
	r.heartbeat("B", 2)
	r.expect("CompletingRebalance, generation 2, members 2; returns nil",
		"In CompletingRebalance, Heartbeat returns nil. The member has just joined, and would rejoin endlessly.",
		"CompletingRebalance 时 Heartbeat 应返回 nil。该成员刚刚加入，报错会让它不停地重新加入。")
	r.heartbeat("ghost", 1)
	r.expect("CompletingRebalance, generation 2, members 2; returns ErrUnknownMemberID",
		"Heartbeat checks the ID first, because only this error makes a client drop its ID.",
		"Heartbeat 应先检查 ID，因为只有这个错误才会让客户端丢掉旧 ID。")
	r.join("C", "range")
	r.heartbeat("B", 2)
	r.expect("PreparingRebalance, generation 2, members 3; returns ErrRebalanceInProgress; C waits",
		"Members learn of a rebalance only from Heartbeat. Without the error, the new member waits forever.",
		"成员只能从 Heartbeat 得知 Rebalance。不返回这个错误，新成员会一直等下去。")
}

func TestGroupSyncIsInterrupted(t *testing.T) {
	r := replayJoined(t, "B")
	r.sync("B", 2)
	r.sync("B", 2)
	r.expect("CompletingRebalance, generation 2, members 2; B waits; B: ErrRebalanceInProgress",
		"A second Sync ends the first and waits in its place, or the first one's connection stays blocked.",
		"第二次 Sync 应结束第一次，并接替它等待，否则第一次的连接会一直被占着。")
	r.join("C", "range")
	r.expect("PreparingRebalance, generation 2, members 3; B: ErrRebalanceInProgress; C waits",
		"A Join that starts a rebalance ends all waiting Syncs (step 4 of task 2). "+
			"Otherwise they wait for an assignment that never comes.",
		"发起 Rebalance 的 Join 应结束所有挂起的 Sync（任务 2 的第 4 步），否则它们会一直等一个不会到来的分配结果。")
	r.sync("A", 2, "A:p0", "B:p1")
	r.expect("PreparingRebalance, generation 2, members 3; A: ErrRebalanceInProgress; C waits",
		"In PreparingRebalance, Sync rejects the leader's assignment. It omits C, which would get no partitions.",
		"PreparingRebalance 时，Sync 应拒绝 Leader 的分配方案。里面没有 C，接受它，C 就分不到分区。")
	r.join("B", "range")
	r.expect("PreparingRebalance, generation 2, members 3; B waits; C waits",
		"Join waits for every member (step 5 of task 2). A has not joined, so it would get no partitions.",
		"Join 要等所有成员到齐（任务 2 的第 5 步）。A 还没加入，不等它，它就分不到分区。")
}

func TestGroupSyncOfLeaderAssignsOnce(t *testing.T) {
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

func TestGroupSyncRejectsStaleMembers(t *testing.T) {
	g, leader, _ := joinedPair(t)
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
}

func TestGroupHeartbeatRenewsSession(t *testing.T) {
	g, leader, follower := joinedPair(t)
	renewed := func(second int64, members int, en, zh string) {
		t.Helper()
		check.Arguments(t, "members with lastContact at %d s", second)
		check.Equal(t, g.RenewedAt(at(second)), members, en, zh)
	}
	check.OK(t, g.Heartbeat(at(1), leader, 2))
	renewed(1, 1, "Heartbeat sets its member's lastContact to now, or a healthy member is removed.",
		"Heartbeat 应把该成员的 lastContact 设为 now，否则健康的成员会被移除。")
	_ = g.Heartbeat(at(2), leader, 1)
	renewed(2, 0, "A heartbeat of an old generation must not renew the session, or a stale member keeps its partitions.",
		"旧 Generation 的心跳不能续期，否则过期的成员会一直占着分区。")
	g.Sync(at(3), follower, 2, nil)
	g.Sync(at(4), leader, 2, nil)
	renewed(4, 2, "The response to a waiting Sync renews the session, or a member is removed for having waited.",
		"响应挂起的 Sync 时也要续期，否则成员会仅仅因为等待而被移除。")
	g.Join(at(5), request(leader))
	_ = g.Heartbeat(at(6), follower, 2)
	renewed(6, 1,
		"Heartbeat must renew the session before it returns ErrRebalanceInProgress, "+
			"or a member that is finishing its batch is removed.",
		"Heartbeat 应先续期，再返回 ErrRebalanceInProgress，否则正在处理最后一批消息的成员会被移除。")
	g.Join(at(7), request(follower))
	renewed(7, 2,
		"The response to a waiting Join also renews the session, so set lastContact where Join sends its results. "+
			"Otherwise a member is removed for having waited.",
		"响应挂起的 Join 时也要续期：在 Join 发送结果的地方设置 lastContact，否则成员会仅仅因为等待而被移除。")
}

func TestGroupSyncAndHeartbeatInEachState(t *testing.T) {
	r := replayJoined(t, "B")
	for _, enterState := range []func(){
		func() {},
		func() { r.sync("A", 2) },
		func() { r.join("C", "range") },
	} {
		enterState()
		for _, generation := range []int32{1, 3, 2} {
			check.Arguments(t, "state=%s generation=%d, current generation 2", r.g.Describe().State, generation)
			r.second += 2
			err := r.g.Heartbeat(at(r.second-1), r.ids["B"], generation)
			renewed := []bool{r.g.RenewedAt(at(r.second-1)) == 1}
			r.g.Sync(at(r.second), r.ids["B"], generation, nil)
			renewed = append(renewed, r.g.RenewedAt(at(r.second)) == 1)
			isCurrent := generation == 2
			check.Equal(t, errors.Is(err, queue.ErrIllegalGeneration), !isCurrent,
				"Heartbeat rejects a lower or higher generation in every state, before it reports a rebalance. "+
					"Otherwise a stale member takes itself for a current one.",
				"不管在哪个状态，Heartbeat 都要先拒绝偏小或偏大的 Generation，再报告 Rebalance，否则过期的成员会以为自己仍然有效。")
			check.Equal(t, renewed, []bool{isCurrent, isCurrent},
				"In every state, Heartbeat and Sync renew the session exactly if the generation is current. "+
					"Otherwise a healthy member is removed, or a stale one stays.",
				"不管在哪个状态，Heartbeat 和 Sync 都是 Generation 正确才续期，而且必须续期，否则健康的成员会被移除，或者过期的成员赖着不走。")
		}
	}
}

func TestGroupLeaveExample(t *testing.T) {
	r := replayStable(t)
	r.join("C", "range")
	r.expect("PreparingRebalance, generation 2, members 3; C waits",
		"A Join in Stable starts a rebalance (step 4 of task 2), or the new member gets no partitions.",
		"Stable 时的 Join 应发起 Rebalance（任务 2 的第 4 步），否则新成员分不到分区。")
	r.join("B", "range")
	r.expect("PreparingRebalance, generation 2, members 3; B waits; C waits",
		"Join waits for every member (step 5 of task 2). A is still consuming, so two would own a partition.",
		"Join 要等所有成员到齐（任务 2 的第 5 步）。A 还在消费，不等它就会有两个成员消费同一个分区。")
	r.leave("A")
	r.expect("CompletingRebalance, generation 3, members 2; returns nil; "+
		"B: 3, leader B, range, Members{B C}; C: 3, leader B, range",
		"Leave also checks whether all remaining members have joined, and then responds to them with a new leader. "+
			"No further Join comes, so they would wait forever.",
		"Leave 也要检查剩下的成员是否都已到齐，到齐了就选出新 Leader 并响应它们。不会再有 Join 到来，否则它们会永远等下去。")
}

func TestGroupLeaveUntilEmpty(t *testing.T) {
	r := replayStable(t)
	r.leave("A")
	r.expect("PreparingRebalance, generation 2, members 1; returns nil",
		"Leave starts a rebalance, or the partitions of the member that has left stay unconsumed.",
		"Leave 应发起 Rebalance，否则离开者的分区就没人消费了。")
	r.join("B", "range")
	r.expect("CompletingRebalance, generation 3, members 1; B: 3, leader B, range, Members{B}",
		"The leader has left, so the next generation needs a new one. Otherwise nobody assigns the partitions.",
		"Leader 已经离开，新的 Generation 要有新 Leader，否则没有人来分配分区。")
	r.leave("A")
	r.expect("CompletingRebalance, generation 3, members 1; returns ErrUnknownMemberID",
		"A repeated Leave fails and changes nothing, or it starts a needless rebalance.",
		"重复的 Leave 应当报错，且不改变组，否则会引发多余的 Rebalance。")
	r.leave("B")
	r.expect("Empty, generation 3, members 0; returns nil",
		"After the last Leave, the group is Empty and keeps its generation. Otherwise tools cannot reset its "+
			"offsets, or old generations become valid again.",
		"最后一个成员 Leave 之后，组回到 Empty，Generation 不变，否则管理工具无法重置 offset，或者旧的 Generation 又会生效。")
}

func TestGroupLeaveEndsWaitingJoin(t *testing.T) {
	r := replayStable(t)
	r.join("B", "range")
	r.leave("B")
	r.expect("PreparingRebalance, generation 2, members 1; returns nil; B: ErrUnknownMemberID",
		"Leave ends the member's waiting Join, or its connection stays blocked.",
		"Leave 应结束该成员挂起的 Join，否则它的连接会一直被占着。")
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

func TestGroupTickAfterRenewal(t *testing.T) {
	r := replayStable(t)
	r.second = 8
	r.heartbeat("A", 2)
	r.tick(10)
	r.expect("Stable, generation 2, members 2",
		"Tick changes nothing until more than SessionTimeout (10 s) has passed since the response to a member's "+
			"Join, which sets lastContact. Removing a healthy member causes a needless rebalance.",
		"响应成员的 Join 时要设置 lastContact；此后没超过 SessionTimeout（10 秒），Tick 就什么也不做。"+
			"移除健康的成员会引发多余的 Rebalance。")
	r.tick(11)
	r.expect("PreparingRebalance, generation 2, members 1",
		"Tick removes the silent B and starts a rebalance. A stays, because Heartbeat set its lastContact at 8 s. "+
			"Otherwise partitions stay unconsumed, or healthy members stop.",
		"Tick 应移除没有心跳的 B，并发起 Rebalance。A 要留下，因为 Heartbeat 在第 8 秒更新了它的 lastContact。"+
			"否则有分区无人消费，或健康的成员被迫停下。")
	r.heartbeat("B", 2)
	r.expect("PreparingRebalance, generation 2, members 1; returns ErrUnknownMemberID",
		"Tick must have removed B, not A. Otherwise B keeps reading another member's partitions.",
		"Tick 移除的应当是 B，而不是 A，否则 B 会继续消费别人的分区。")
	r.second = 15
	r.heartbeat("A", 2)
	r.tick(20)
	r.expect("PreparingRebalance, generation 2, members 1",
		"Heartbeat must renew the session before it returns ErrRebalanceInProgress, as it did for A at 15 s "+
			"(task 3). Otherwise Tick removes a member that is finishing its batch.",
		"A 在第 15 秒发过心跳。Heartbeat 应先续期，再返回 ErrRebalanceInProgress（任务 3），否则 Tick 会移除正在处理最后一批的成员。")
}

func TestGroupTickExample(t *testing.T) {
	r := replayStable(t)
	r.join("A", "range")
	r.expect("PreparingRebalance, generation 2, members 2; A waits",
		"A Join in Stable starts a rebalance (step 4 of task 2), or a new subscription is never assigned.",
		"Stable 时的 Join 应发起 Rebalance（任务 2 的第 4 步），否则新的订阅永远分不到分区。")
	for second := int64(5); second <= 55; second += 5 {
		r.second = second
		r.heartbeat("B", 2)
		if second == 10 {
			r.tick(11)
			r.expect("PreparingRebalance, generation 2, members 2; A waits",
				"Tick never removes a member whose Join waits, because it cannot send heartbeats, "+
					"nor B before the deadline of 60 s. Removing either causes another rebalance.",
				"Tick 不能移除 Join 还挂起着的成员，它发不了心跳；第 60 秒的截止时间之前也不能移除 B。移除它们会再引发一次 Rebalance。")
		}
	}
	r.join("C", "range")
	r.expect("PreparingRebalance, generation 2, members 3; A waits; C waits",
		"Join waits for every member (step 5 of task 2). B is still consuming, so two would own a partition.",
		"Join 要等所有成员到齐（任务 2 的第 5 步）。B 还在消费，不等它就会有两个成员消费同一个分区。")
	r.tick(61)
	r.expect("CompletingRebalance, generation 3, members 2; A: 3, leader A, range, Members{A C}; C: 3, leader A, range",
		"The deadline is 60 s, and the Join of C must not move it. Tick then removes B, which has not joined, and "+
			"responds to the others. Otherwise one stuck member stops the group.",
		"截止时间是第 60 秒，C 的 Join 不能推迟它。过了这个时间，Tick 应移除没有 Join 的 B，并响应其他成员，"+
			"否则一个卡住的成员就能让整个组停下。")
	r.tick(62)
	r.expect("CompletingRebalance, generation 3, members 2",
		"The response to a Join sets lastContact, and CompletingRebalance gets a new deadline. "+
			"Otherwise Tick removes members for having waited.",
		"响应 Join 时要更新 lastContact，进入 CompletingRebalance 时要重新计算截止时间，否则成员会仅仅因为等待而被 Tick 移除。")
}

func TestGroupTickAtDeadline(t *testing.T) {
	r := replayJoined(t, "B", "C")
	r.join("A", "range")
	r.second = 55
	r.heartbeat("B", 2)
	r.leave("C")
	r.tick(60)
	r.expect("PreparingRebalance, generation 2, members 2; A waits",
		"The deadline is 60 s, and nothing expires at exactly that time. Otherwise B gets less than it asked for.",
		"截止时间是第 60 秒，恰好在这一刻还不算超时，否则 B 得到的时间比它要求的少。")
	r.tick(61)
	r.expect("CompletingRebalance, generation 3, members 1; A: 3, leader A, range, Members{A}",
		"The Leave of C must not move the deadline, or one stuck member stops the group for longer.",
		"C 的 Leave 不能推迟截止时间，否则一个卡住的成员会让整个组停得更久。")
}

func TestGroupTickRemovesAllBeforeRebalancing(t *testing.T) {
	r := replayJoined(t, "B", "C")
	slow := request(r.ids["C"])
	slow.RebalanceTimeout = time.Hour
	r.g.Join(at(0), slow)
	r.join("B", "range")
	r.join("A", "range")
	r.sync("A", 3)
	for _, second := range []int64{11, 72} {
		r.second = second
		r.heartbeat("A", 3)
		r.tick(second)
	}
	r.expect("Empty, generation 3, members 0",
		"At 11 s, Tick removes both B and C before it starts the rebalance, so the deadline is 71 s. "+
			"Otherwise the group waits for the RebalanceTimeout of C, which is gone.",
		"第 11 秒的 Tick 应先把 B 和 C 都移除，再发起 Rebalance，所以截止时间是第 71 秒。"+
			"否则 C 已经不在了，整个组却还要按它的 RebalanceTimeout 等下去。")
}

func TestGroupTickRemovesLeaderWithoutSync(t *testing.T) {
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

func TestGroupTickKeepsStableGroup(t *testing.T) {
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

func TestGroupTickUsesLatestJoin(t *testing.T) {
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

func TestGroupTickIgnoresStaleHeartbeat(t *testing.T) {
	g, leader, follower := joinedPair(t)
	check.OK(t, ready(t, g.Sync(at(0), leader, 2, nil)).Err)
	check.OK(t, g.Heartbeat(at(9), leader, 2))
	_ = g.Heartbeat(at(9), follower, 1)
	g.Tick(at(11))
	expectState(t, g, group.PreparingRebalance, 1,
		"A heartbeat of an old generation must not renew the session, or a stale member keeps its partitions.",
		"旧 Generation 的心跳不能续期，否则过期的成员会一直占着分区。")
}

func TestGroupTickCountsFromSyncResponse(t *testing.T) {
	g, leader, follower := joinedPair(t)
	g.Sync(at(0), follower, 2, nil)
	check.OK(t, g.Heartbeat(at(9), leader, 2))
	g.Sync(at(18), leader, 2, nil)
	g.Tick(at(20))
	expectState(t, g, group.Stable, 2,
		"The session restarts with the Sync response, or a slow leader gets the waiting members removed.",
		"会话应从 Sync 响应时重新计时，否则 Leader 一慢，等它的成员就会被移除。")
}

func TestGroupTickUsesLargestRebalanceTimeout(t *testing.T) {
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

func TestGroupCheckCommitExample(t *testing.T) {
	r := replayJoined(t, "B")
	expect := func(member string, generation int32, want error, en, zh string) {
		t.Helper()
		call := fmt.Sprintf("CheckCommit(%s, %d) in %s", r.name(r.ids[member]), generation, r.g.Describe().State)
		check.Step(t, call, errorName(r.g.CheckCommit(r.ids[member], generation)), errorName(want), en, zh)
	}
	rejectsStaleMembersAndTools := func() {
		t.Helper()
		expect("A", 1, queue.ErrIllegalGeneration,
			"A stale member would overwrite the offset of the partition's new owner (step 3).",
			"过期成员会覆盖分区新主人提交的 offset（第 3 步）。")
		expect("", -1, queue.ErrUnknownMemberID,
			"A tool would overwrite the offsets of running members (steps 1 and 2).",
			"管理工具会覆盖正在运行的成员的 offset（第 1、2 步）。")
	}
	rejectsStaleMembersAndTools()
	expect("A", 2, queue.ErrRebalanceInProgress,
		"The member owns no partitions yet (step 4). Its commit could overwrite another member's offset.",
		"该成员此时还没有分到分区（第 4 步）。它的提交可能覆盖别人的 offset。")
	r.sync("A", 2)
	rejectsStaleMembersAndTools()
	expect("A", 2, nil, "A current member must be able to commit (step 5), or the group loses its progress.",
		"当前的成员应当能提交（第 5 步），否则这个组会丢掉进度。")
	r.leave("B")
	rejectsStaleMembersAndTools()
	expect("A", 2, nil, "Members commit before they rejoin (step 5). Rejecting that causes duplicates.",
		"成员在重新加入之前要先提交进度（第 5 步），拒绝它会造成重复消费。")
	r.leave("A")
	for _, generation := range []int32{1, 2} {
		expect("A", generation, queue.ErrUnknownMemberID,
			"The member has left (step 2). Its commit could undo a tool's reset.",
			"该成员已经离开（第 2 步）。它的提交可能覆盖管理工具的修改。")
	}
	expect("", -1, nil, "An Empty group accepts this commit (step 1), or tools cannot reset its offsets.",
		"Empty 的组应接受这样的提交（第 1 步），否则管理工具无法重置 offset。")
}

func TestGroupCheckCommitOnlyDecides(t *testing.T) {
	r := replayStable(t)
	check.Is(t, r.g.CheckCommit(r.ids["A"], 3), queue.ErrIllegalGeneration,
		"A later generation is not the current one either (step 3). Its commit could overwrite another member's.",
		"更大的 Generation 同样不是当前的（第 3 步）。它的提交可能覆盖别人的 offset。")
	check.OK(t, r.g.CheckCommit(r.ids["A"], 2))
	check.Equal(t, r.g.RenewedAt(at(0)), 2,
		"CheckCommit has no now, and must leave lastContact alone. Otherwise sessions expire at the wrong time.",
		"CheckCommit 没有 now 参数，不能改动 lastContact，否则会话会在错误的时间过期。")
}

func TestGroupCheckCommitAfterAllExpire(t *testing.T) {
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
