package stage05

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"minikafka/course/checks/check"
	"minikafka/course/group"
	"minikafka/course/queue"
)

// replay calls a Group as the examples in the text do, with members named A, B and C.
//
// replay 像课文里的示例那样调用 Group，成员用 A、B、C 来称呼。
type replay struct {
	t        *testing.T
	g        *group.Group
	second   int64             // time of the next call; 下一次调用的时刻
	ids      map[string]string // member IDs by name; 各名字对应的成员 ID
	requests []*sentRequest
	call     string   // the latest call; 最近一次调用
	results  []string // of the latest call; 最近一次调用的结果
}

// sentRequest is a Join or a Sync. One of its channels is nil.
//
// sentRequest 是一次 Join 或 Sync，两个 channel 中有一个是 nil。
type sentRequest struct {
	member    string
	join      <-chan group.JoinResult
	sync      <-chan group.SyncResult
	responses int
}

func newReplay(t *testing.T) *replay {
	return &replay{t: t, g: group.NewGroup(), ids: map[string]string{"ghost": "ghost"}}
}

// replayJoined returns a group of A and the others in CompletingRebalance at generation 2.
//
// replayJoined 返回的组由 A 和 others 组成，处于 CompletingRebalance，Generation 为 2。
func replayJoined(t *testing.T, others ...string) *replay {
	t.Helper()
	r := newReplay(t)
	for _, member := range slices.Concat([]string{"A"}, others, []string{"A"}) {
		r.join(member, "range")
	}
	want := group.Description{State: group.CompletingRebalance, Generation: 2, Members: 1 + len(others)}
	check.Equal(t, r.g.Describe(), want, "Join must form the group that this check uses. Pass task 2 first.",
		"这项检查要先用 Join 建组。请先通过任务 2。")
	return r
}

// replayStable returns a Stable group of A and B at generation 2.
//
// replayStable 返回的组由 A 和 B 组成，处于 Stable，Generation 为 2。
func replayStable(t *testing.T) *replay {
	t.Helper()
	r := replayJoined(t, "B")
	r.sync("A", 2, "A:p0", "B:p1")
	check.Equal(t, r.g.Describe().State, group.Stable,
		"The leader's Sync must make the group Stable. Pass task 3 first.", "Leader 的 Sync 应使组进入 Stable。请先通过任务 3。")
	return r
}

// join sends an empty ID until the member has received one.
//
// 成员还没拿到 ID 时，join 发送空 ID。
func (r *replay) join(member string, protocols ...string) {
	r.t.Helper()
	req := request(r.ids[member], protocols...)
	req.Protocols = req.Protocols[:len(protocols)]
	call := fmt.Sprintf("Join(%s, %v)", member, protocols)
	if req.MemberID == "" {
		call = fmt.Sprintf(`Join("", %v) by %s`, protocols, member)
	}
	r.requests = append(r.requests, &sentRequest{member: member, join: r.g.Join(at(r.second), req)})
	r.record(call)
}

// sync takes assignments such as "A:p0".
//
// sync 的 assignments 形如 "A:p0"。
func (r *replay) sync(member string, generation int32, assignments ...string) {
	r.t.Helper()
	byID := map[string][]byte{}
	for _, assignment := range assignments {
		owner, partitions, _ := strings.Cut(assignment, ":")
		byID[r.ids[owner]] = []byte(partitions)
	}
	result := r.g.Sync(at(r.second), r.ids[member], generation, byID)
	r.requests = append(r.requests, &sentRequest{member: member, sync: result})
	r.record(fmt.Sprintf("Sync(%s, %d, {%s})", member, generation, strings.Join(assignments, ", ")))
}

func (r *replay) heartbeat(member string, generation int32) {
	r.t.Helper()
	err := r.g.Heartbeat(at(r.second), r.ids[member], generation)
	r.record(fmt.Sprintf("Heartbeat(%s, %d)", member, generation), "returns "+errorName(err))
}

func (r *replay) leave(member string) {
	r.t.Helper()
	err := r.g.Leave(at(r.second), r.ids[member])
	r.record("Leave("+member+")", "returns "+errorName(err))
}

func (r *replay) tick(second int64) {
	r.t.Helper()
	r.second = second
	r.g.Tick(at(second))
	r.record("Tick")
}

// record notes a call, what it has returned, and for each open request its result or that it waits.
//
// record 记下一次调用和它的返回值，以及每个未完成的请求是得到了结果，还是仍在等待。
func (r *replay) record(call string, returned ...string) {
	r.t.Helper()
	r.call = call
	if r.second > 0 {
		r.call += fmt.Sprintf(" at %d s", r.second)
	}
	// One result can name the member of another, so all IDs are noted first.
	// 一个结果里可能提到别的成员，所以先记下所有的 ID。
	joined := map[*sentRequest]group.JoinResult{}
	for _, req := range r.requests {
		if len(req.join) > 0 {
			joined[req] = <-req.join
			r.ids[req.member] = cmp.Or(r.ids[req.member], joined[req].MemberID)
		}
	}
	var results []string
	for _, req := range r.requests {
		result, hasJoined := joined[req]
		switch {
		case hasJoined:
			req.responses++
			results = append(results, req.member+": "+r.describeJoin(req.member, result))
		case len(req.sync) > 0:
			req.responses++
			results = append(results, req.member+": "+describeSync(<-req.sync))
		case req.responses == 0:
			results = append(results, req.member+" waits")
		}
		if req.responses > 1 {
			check.Step(r.t, r.call, "a second result for an earlier request of "+req.member, "one result per request",
				"A request that has had its result no longer waits. Set its channel to nil when you send, "+
					"or the next rebalance counts the member as arrived.",
				"已经得到结果的请求不再是挂起的。发送结果时要把它的 channel 置为 nil，否则下一次 Rebalance 会以为该成员已经到了。")
		}
	}
	slices.Sort(results)
	r.results = append(returned, results...)
}

// expect prints the expected and the actual state after the latest call, and fails if they differ.
//
// expect 打印最近一次调用之后期望的状态和实际的状态，两者不同则测试失败。
func (r *replay) expect(want, en, zh string) {
	r.t.Helper()
	d := r.g.Describe()
	state := fmt.Sprintf("%s, generation %d, members %d", d.State, d.Generation, d.Members)
	check.Step(r.t, r.call, strings.Join(append([]string{state}, r.results...), "; "), want, en, zh)
}

func (r *replay) name(id string) string {
	for name, known := range r.ids {
		if known == id && id != "" {
			return name
		}
	}
	return fmt.Sprintf("%q", id)
}

// describeJoin shows the MemberID and a member's Metadata only if they are wrong.
//
// describeJoin 只在 MemberID 或某个成员的 Metadata 不对时才显示它们。
func (r *replay) describeJoin(member string, result group.JoinResult) string {
	if result.Err != nil {
		return errorName(result.Err)
	}
	text := fmt.Sprintf("%d, leader %s, %s", result.Generation, r.name(result.LeaderID), result.Protocol)
	if r.name(result.MemberID) != member {
		text += ", MemberID " + r.name(result.MemberID)
	}
	var members []string
	for id, metadata := range result.Members {
		entry := r.name(id)
		if string(metadata) != "for "+result.Protocol {
			entry += fmt.Sprintf("(Metadata %q)", metadata)
		}
		members = append(members, entry)
	}
	if len(members) > 0 {
		slices.Sort(members)
		text += ", Members{" + strings.Join(members, " ") + "}"
	}
	return text
}

func describeSync(result group.SyncResult) string {
	if result.Err != nil {
		return errorName(result.Err)
	}
	return cmp.Or(string(result.Assignment), "no partitions")
}

// errorName returns the name that the text uses for err.
//
// errorName 返回 err 在课文里的名字。
func errorName(err error) string {
	switch {
	case err == nil:
		return "nil"
	case errors.Is(err, queue.ErrUnknownMemberID):
		return "ErrUnknownMemberID"
	case errors.Is(err, queue.ErrIllegalGeneration):
		return "ErrIllegalGeneration"
	case errors.Is(err, queue.ErrRebalanceInProgress):
		return "ErrRebalanceInProgress"
	case errors.Is(err, queue.ErrInconsistentProtocol):
		return "ErrInconsistentProtocol"
	}
	return err.Error()
}
