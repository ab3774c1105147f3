// Package group is stage 5: consumer groups with Kafka's classic rebalance protocol.
//
// 第 5 阶段：Consumer Group，使用 Kafka 的 classic Rebalance 协议。
package group

import (
	"crypto/rand"
	"slices"
	"time"

	"minikafka/course/queue"
)

// State is the phase of a group.
//
// State 是组所处的阶段。
type State string

// The states, with Kafka's names.
//
// 各状态的名称与 Kafka 相同。
const (
	Empty               State = "Empty"               // no members; 没有成员
	PreparingRebalance  State = "PreparingRebalance"  // waiting for all to join; 等待所有成员 Join
	CompletingRebalance State = "CompletingRebalance" // waiting for the leader's Sync; 等待 Leader 的 Sync
	Stable              State = "Stable"
)

// Protocol is an assignor that a member supports. Metadata holds the member's subscription, which
// the coordinator does not interpret.
//
// Protocol 是成员支持的一种分配策略。Metadata 里是订阅信息，协调器只转发、不解析。
type Protocol struct {
	Name     string
	Metadata []byte
}

// JoinRequest is a JoinGroup request.
//
// JoinRequest 对应 JoinGroup 请求。
type JoinRequest struct {
	MemberID         string // empty for a new member; 新成员为空
	SessionTimeout   time.Duration
	RebalanceTimeout time.Duration
	Protocols        []Protocol
}

// JoinResult is a JoinGroup response.
//
// JoinResult 对应 JoinGroup 响应。
type JoinResult struct {
	Err        error
	MemberID   string
	Generation int32
	Protocol   string
	LeaderID   string
	// Members has every member's Metadata for Protocol, by member ID. Only the leader gets it.
	// 各成员在所选 Protocol 下的 Metadata，只发给 Leader。
	Members map[string][]byte
}

// SyncResult is a SyncGroup response.
//
// SyncResult 对应 SyncGroup 响应。
type SyncResult struct {
	Err        error
	Assignment []byte
}

// Group is the state machine of one group. It has no locks, goroutines or clock: the Coordinator
// serializes the calls and passes the time. Methods never block. A response that must wait is
// delivered later through a channel of capacity 1.
//
// Group 是一个组的状态机，没有锁、goroutine 和时钟：Coordinator 保证调用串行，并传入当前时间。
// 所有方法都不能阻塞；需要等待的响应，稍后通过容量为 1 的 channel 送出。
type Group struct {
	state      State
	generation int32
	members    []*member // in order of joining; 按加入顺序排列
	deadline   time.Time // of the current rebalance phase; 当前 Rebalance 阶段的截止时间
}

type member struct {
	JoinRequest
	lastContact time.Time
	assignment  []byte
	join        chan JoinResult // not nil while its Join waits; Join 挂起期间非 nil
	sync        chan SyncResult // not nil while its Sync waits; Sync 挂起期间非 nil
}

// NewGroup returns an empty group at generation 0.
//
// NewGroup 返回 Generation 为 0 的空组。
func NewGroup() *Group { return &Group{state: Empty} }

// Description is a summary of a group.
//
// Description 是组的概况。
type Description struct {
	State      State
	Generation int32
	Members    int
}

// Describe returns a summary of the group.
//
// Describe 返回组的概况。
func (g *Group) Describe() Description {
	return Description{State: g.state, Generation: g.generation, Members: len(g.members)}
}

// NewMemberID returns an ID that is unique even across restarts of the coordinator.
//
// NewMemberID 生成成员 ID，即使协调器重启也不会重复。
func NewMemberID() string { return "member-" + rand.Text()[:12] }

// Join adds or updates a member and starts a rebalance, unless the group is already preparing one.
//   - An ID that is neither empty nor a member's gets ErrUnknownMemberID. A member that shares no
//     protocol with all the others gets ErrInconsistentProtocol. Neither affects the group.
//   - Starting a rebalance fails all waiting Syncs with ErrRebalanceInProgress. If a member sends a
//     second Join or Sync while the first waits, the first also gets that error.
//   - As soon as all members have a waiting Join, the generation increases by 1, the group enters
//     CompletingRebalance, and all get results with the same leader and a protocol that all support.
//     The leader is the longest-serving member, and the protocol is the first such one in its list.
//   - A known member's request replaces its protocols and timeouts. The generation never starts over.
//
// Join 添加或更新成员，并发起 Rebalance（已处于 PreparingRebalance 则不必重新发起）。
//   - ID 非空却不是本组成员：ErrUnknownMemberID；与其他成员没有共同的 Protocol：ErrInconsistentProtocol。
//     这两种情况都不影响组的状态。
//   - 发起 Rebalance 时，所有挂起的 Sync 以 ErrRebalanceInProgress 结束。同一成员重复发送 Join 或 Sync 时，
//     先前挂起的那个也以此错误结束。
//   - 所有成员的 Join 一到齐，Generation 加 1，进入 CompletingRebalance，并给每个成员返回结果：
//     Leader 相同，Protocol 是大家都支持的一种。Leader 是最早加入的成员，Protocol 取它的列表里第一个符合条件的。
//   - 已有成员的请求会替换它原来的 Protocols 和超时时间。Generation 永远不会从头计数。
//
//course:task
func (g *Group) Join(now time.Time, req JoinRequest) <-chan JoinResult {
	result := make(chan JoinResult, 1)
	m := g.member(req.MemberID)
	if m == nil && req.MemberID != "" {
		result <- JoinResult{Err: queue.ErrUnknownMemberID}
		return result
	}
	if _, ok := g.commonProtocol(req); !ok {
		result <- JoinResult{Err: queue.ErrInconsistentProtocol}
		return result
	}
	if m == nil {
		req.MemberID = NewMemberID()
		m = &member{}
		g.members = append(g.members, m)
	}
	m.failWaiting(now, queue.ErrRebalanceInProgress)
	m.JoinRequest = req
	m.join = result
	g.rebalance(now)
	return result
}

// Sync returns the member's assignment. In CompletingRebalance it waits for the leader's Sync, which
// carries the assignments by member ID and makes the group Stable. In Stable it responds at once.
// Its errors are those of Heartbeat. Only that one Sync sets assignments; a member that it omits gets none.
//
// Sync 返回该成员的分配结果。CompletingRebalance 时要等 Leader 的 Sync：它带来按成员 ID 索引的 assignments，
// 并使组进入 Stable。Stable 时立即返回。错误与 Heartbeat 相同。
// 只有 Leader 的这一次 Sync 能设置分配结果，其中没有提到的成员什么也分不到。
//
//course:task
func (g *Group) Sync(now time.Time, id string, generation int32, assignments map[string][]byte) <-chan SyncResult {
	result := make(chan SyncResult, 1)
	if err := g.Heartbeat(now, id, generation); err != nil {
		result <- SyncResult{Err: err}
		return result
	}
	caller := g.member(id)
	caller.failWaiting(now, queue.ErrRebalanceInProgress)
	caller.sync = result
	if g.state == CompletingRebalance && caller == g.members[0] {
		g.state = Stable
		for _, m := range g.members {
			m.assignment = assignments[m.MemberID]
		}
	}
	for _, m := range g.members {
		if g.state == Stable && m.sync != nil {
			m.sync <- SyncResult{Assignment: m.assignment}
			m.sync = nil
			m.lastContact = now
		}
	}
	return result
}

// Heartbeat returns ErrUnknownMemberID or ErrIllegalGeneration, checked in that order. Otherwise it
// renews the member's session, and in PreparingRebalance returns ErrRebalanceInProgress.
//
// Heartbeat 依次检查 ErrUnknownMemberID、ErrIllegalGeneration。通过后为该成员的会话续期；
// 如果组处于 PreparingRebalance，再返回 ErrRebalanceInProgress。
//
//course:task
func (g *Group) Heartbeat(now time.Time, id string, generation int32) error {
	if err := g.checkMember(id, generation); err != nil {
		return err
	}
	g.member(id).lastContact = now
	if g.state == PreparingRebalance {
		return queue.ErrRebalanceInProgress
	}
	return nil
}

// Leave removes a member or returns ErrUnknownMemberID. The member's waiting request also gets that
// error. The remaining members rebalance; without any, the group becomes Empty.
//
// Leave 移除成员（不存在则返回 ErrUnknownMemberID），它挂起的请求也以该错误结束。剩余成员进行 Rebalance；
// 没有剩余成员则进入 Empty。
//
//course:task
func (g *Group) Leave(now time.Time, id string) error {
	if !g.remove(now, func(m *member) bool { return m.MemberID == id }) {
		return queue.ErrUnknownMemberID
	}
	return nil
}

// Tick removes members as Leave does, but never one whose Join or Sync is waiting:
//   - those whose SessionTimeout has passed since their last heartbeat or response;
//   - all of them, if the group has been in PreparingRebalance or in CompletingRebalance for longer
//     than the largest RebalanceTimeout of the members with which it entered that state.
//
// Tick 像 Leave 一样移除以下成员，但有 Join 或 Sync 挂起的成员除外：
//   - 距上一次心跳或上一次收到响应，已超过其 SessionTimeout 的；
//   - Rebalance 超时的时候，还没发来请求的。PreparingRebalance 和 CompletingRebalance 分别计时，从进入该状态算起，
//     时限是当时各成员 RebalanceTimeout 的最大值。
//
//course:task
func (g *Group) Tick(now time.Time) {
	overdue := g.state != Stable && now.After(g.deadline)
	g.remove(now, func(m *member) bool {
		waiting := m.join != nil || m.sync != nil
		return !waiting && (overdue || now.Sub(m.lastContact) > m.SessionTimeout)
	})
}

// CheckCommit decides whether an offset commit is accepted. An Empty group accepts an empty ID with
// generation -1, which tools use. Otherwise it returns ErrUnknownMemberID, ErrIllegalGeneration or,
// in CompletingRebalance, ErrRebalanceInProgress, checked in that order.
//
// CheckCommit 判断能否提交 offset。Empty 的组接受 ID 为空且 Generation 为 -1 的提交（管理工具这样用）。
// 其余情况依次检查 ErrUnknownMemberID、ErrIllegalGeneration；处于 CompletingRebalance 时返回 ErrRebalanceInProgress。
//
//course:task
func (g *Group) CheckCommit(id string, generation int32) error {
	if g.state == Empty && id == "" && generation == -1 {
		return nil
	}
	if err := g.checkMember(id, generation); err != nil {
		return err
	}
	if g.state == CompletingRebalance {
		return queue.ErrRebalanceInProgress
	}
	return nil
}

//course:solution
func (g *Group) member(id string) *member {
	for _, m := range g.members {
		if m.MemberID == id {
			return m
		}
	}
	return nil
}

//course:solution
func (g *Group) checkMember(id string, generation int32) error {
	if g.member(id) == nil {
		return queue.ErrUnknownMemberID
	}
	if generation != g.generation {
		return queue.ErrIllegalGeneration
	}
	return nil
}

// commonProtocol returns the first protocol of req that all other members support.
//
// commonProtocol 返回 req 中第一个其他成员也都支持的 Protocol。
//
//course:solution
func (g *Group) commonProtocol(req JoinRequest) (string, bool) {
	for _, p := range req.Protocols {
		lacks := func(m *member) bool { return m.MemberID != req.MemberID && m.protocolIndex(p.Name) < 0 }
		if !slices.ContainsFunc(g.members, lacks) {
			return p.Name, true
		}
	}
	return "", false
}

//course:solution
func (m *member) protocolIndex(name string) int {
	return slices.IndexFunc(m.Protocols, func(p Protocol) bool { return p.Name == name })
}

//course:solution
func (m *member) failWaiting(now time.Time, err error) {
	if m.join != nil {
		m.join <- JoinResult{Err: err}
	}
	if m.sync != nil {
		m.sync <- SyncResult{Err: err}
	}
	m.join = nil
	m.sync = nil
	m.lastContact = now
}

// remove removes the matching members and reports whether there were any.
//
// remove 移除符合条件的成员，并返回是否有成员被移除。
//
//course:solution
func (g *Group) remove(now time.Time, match func(*member) bool) bool {
	var remaining []*member
	for _, m := range g.members {
		if match(m) {
			m.failWaiting(now, queue.ErrUnknownMemberID)
		} else {
			remaining = append(remaining, m)
		}
	}
	if len(remaining) == len(g.members) {
		return false
	}
	g.members = remaining
	g.rebalance(now)
	return true
}

//course:solution
func (g *Group) enterPhase(now time.Time, state State) {
	g.state = state
	var timeout time.Duration
	for _, m := range g.members {
		timeout = max(timeout, m.RebalanceTimeout)
	}
	g.deadline = now.Add(timeout)
}

// rebalance runs after every change of membership. The longest-serving member becomes the leader.
//
// 成员每有变化都要调用 rebalance。最早加入的成员担任 Leader。
//
//course:solution
func (g *Group) rebalance(now time.Time) {
	if len(g.members) == 0 {
		g.state = Empty
		return
	}
	if g.state != PreparingRebalance {
		g.enterPhase(now, PreparingRebalance)
		for _, m := range g.members {
			if m.sync != nil {
				m.failWaiting(now, queue.ErrRebalanceInProgress)
			}
		}
	}
	if slices.ContainsFunc(g.members, func(m *member) bool { return m.join == nil }) {
		return
	}

	g.generation++
	g.enterPhase(now, CompletingRebalance)
	leader := g.members[0]
	protocol, _ := g.commonProtocol(leader.JoinRequest) // Join ensures that there is one; Join 已保证它存在
	metadata := map[string][]byte{}
	for _, m := range g.members {
		metadata[m.MemberID] = m.Protocols[m.protocolIndex(protocol)].Metadata
	}
	for _, m := range g.members {
		result := JoinResult{
			MemberID:   m.MemberID,
			Generation: g.generation,
			Protocol:   protocol,
			LeaderID:   leader.MemberID,
		}
		if m == leader {
			result.Members = metadata
		}
		m.join <- result
		m.join = nil
		m.lastContact = now // The member could not send heartbeats while it waited; 挂起期间成员发不了心跳
	}
}
