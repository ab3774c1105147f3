package stage09

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"minikafka/course/api"
	"minikafka/course/checks/check"
	"minikafka/course/cluster"
	"minikafka/course/disklog"
	"minikafka/course/queue"
	"minikafka/course/replica"
)

func aliveOnly(ids ...int32) func(int32) bool {
	return func(id int32) bool { return slices.Contains(ids, id) }
}

func TestControllerElect(t *testing.T) {
	p := cluster.Partition{Replicas: []int32{1, 2, 3}, ISR: []int32{2, 3}, Leader: 3}
	check.Equal(
		t, fmt.Sprint(replica.Elect(p, aliveOnly(1, 2, 3))), "3 [2 3]",
		"A healthy leader stays. A needless election interrupts clients.", "健康的 Leader 应当留任。多余的选举会打断客户端。",
	)
	check.Equal(
		t, fmt.Sprint(replica.Elect(p, aliveOnly(1, 2))), "2 [2]",
		"The leader must come from the ISR, or acknowledged messages are lost.",
		"Leader 必须来自 ISR，否则已确认的消息会丢失。",
	)
	check.Equal(t, fmt.Sprint(replica.Elect(p, aliveOnly(1))), "-1 [2 3]",
		"Only the ISR has all acknowledged messages. With no member alive, return NoLeader and the unchanged ISR. "+
			"Electing another replica loses messages.",
		"只有 ISR 成员拥有全部已确认的消息。它们都不在时，应返回 NoLeader 和原来的 ISR。选别的副本会丢消息。")
	check.Equal(t, p.ISR, "[2 3]", "Elect modified the image. Other goroutines would read a wrong ISR.",
		"Elect 修改了 Image 里的切片。别的 goroutine 会读到错误的 ISR。")
	p.ISR = []int32{3, 1, 2}
	check.Equal(t, fmt.Sprint(replica.Elect(p, aliveOnly(1, 2, 3))), "3 [3 1 2]",
		"The ISR keeps its order, or every election writes a needless record.", "ISR 应保持原来的顺序，否则每次选举都会多写一条记录。")

	p.Leader = api.NoLeader
	check.Equal(t, fmt.Sprint(replica.Elect(p, aliveOnly(2))), "2 [2]",
		"A partition without a leader elects the first member of its ISR that returns, or it stays offline forever.",
		"没有 Leader 的分区，只要有 ISR 成员回来就应选它，否则这个分区永远不可用。")
}

func TestControllerAlterISR(t *testing.T) {
	p := cluster.Partition{Replicas: []int32{1, 2, 3}, ISR: []int32{1}, Leader: 1, LeaderEpoch: 4, Version: 7}
	im := new(cluster.Image).Apply(cluster.Record{Partition: &p},
		cluster.Record{Broker: &cluster.Broker{ID: 1}}, cluster.Record{Broker: &cluster.Broker{ID: 2}})
	p.ISR = []int32{1, 2, 3}
	records, err := replica.AlterISR(im, p)
	check.OK(t, err)
	check.Equal(t, p.ISR, "[1 2 3]", "AlterISR must not modify the proposal, whose members the leader still waits for.",
		"AlterISR 不能修改提案，Leader 还在等其中的成员。")
	im = im.Apply(records...)
	got := im.Partitions[p.TopicPartition]
	check.Equal(
		t,
		fmt.Sprint(got.ISR, got.LeaderEpoch, got.Version),
		"[1 2] 4 8",
		"The record has the proposed members that are alive, the same LeaderEpoch and the next Version. "+
			"Otherwise writes wait for a dead broker, or for a proposal that never ends.",
		"记录里应是提案中存活的成员，LeaderEpoch 不变，Version 加 1，否则写入会一直等已宕机的 Broker，或等一个不会结束的提案。",
	)
	_, err = replica.AlterISR(im, p)
	check.Is(t, err, queue.ErrInvalidUpdateVersion,
		"A deposed leader could shrink the ISR and acknowledge writes alone.",
		"已被罢免的 Leader 可以收缩 ISR，然后自己确认写入（脑裂）。")

	got.ISR = []int32{1, 2, 3} // Broker 3 is still not alive, so the ISR does not change; Broker 3 仍未存活，所以 ISR 不变
	records, err = replica.AlterISR(im, got)
	check.OK(t, err)
	check.Equal(t, im.Apply(records...).Partitions[p.TopicPartition].Version, 9,
		"Only a new Version ends the proposal. Without one, the leader waits for broker 3 and acknowledges nothing.",
		"只有新的 Version 才能结束提案。否则 Leader 会一直等 Broker 3，任何写入都得不到确认。")
}

func TestControllerAlterISRTakesOnlyISR(t *testing.T) {
	p := cluster.Partition{Replicas: []int32{1, 2}, ISR: []int32{1}, Leader: 1, LeaderEpoch: 4, Version: 7}
	im := new(cluster.Image).Apply(cluster.Record{Partition: &p},
		cluster.Record{Broker: &cluster.Broker{ID: 1}}, cluster.Record{Broker: &cluster.Broker{ID: 2}})
	before := fmt.Sprintf("%#v", im.Partitions)
	proposal := cluster.Partition{ISR: []int32{2, 1}, Leader: 2, Version: 8}
	_, err := replica.AlterISR(im, proposal)
	check.Is(t, err, queue.ErrInvalidUpdateVersion,
		"A later Version is not the current one either. The proposal rests on a state that the controller never had.",
		"更大的 Version 同样不是当前的。这个提案依据的状态，Controller 从来没有过。")
	proposal.Version = 7
	records, err := replica.AlterISR(im, proposal)
	check.Equal(t, []any{len(records), err}, "[1 <nil>]",
		"AlterISR returns exactly one record, or the metadata log grows needlessly.",
		"AlterISR 应恰好返回一条记录，否则元数据日志会白白增长。")
	p.ISR = []int32{2, 1}
	p.Version = 8
	check.Equal(t, fmt.Sprintf("%#v", *records[0].Partition), fmt.Sprintf("%#v", p),
		"The record takes only the ISR from the proposal, in its order, and the other fields from the image. "+
			"Otherwise a proposal can replace the leader.",
		"记录里只有 ISR 来自提案，顺序不变；其他字段都取自 Image，否则一个提案就能换掉 Leader。")
	check.Equal(t, fmt.Sprintf("%#v", im.Partitions), before,
		"AlterISR must not modify the image, which other goroutines are reading.",
		"AlterISR 不能修改 Image，别的 goroutine 正在读它。")
}

func TestControllerAlterISROfUnknownPartition(t *testing.T) {
	records, err := replica.AlterISR(&cluster.Image{}, cluster.Partition{ISR: []int32{1}})
	check.True(t, errors.Is(err, queue.ErrInvalidUpdateVersion) && len(records) == 0,
		"A proposal must not create a partition that has no replicas. Clients could never use it.",
		"提案不能凭空建出一个没有副本的分区。客户端永远用不了这样的分区。",
		check.Want("ErrInvalidUpdateVersion and no records / ErrInvalidUpdateVersion，没有记录"), records, err)
}

type brokenLog struct{ queue.MemoryLog }

func (*brokenLog) Read(int64, int) ([]queue.Message, error) { return nil, queue.ErrCorruptMessage }

func TestEpochEndReportsReadError(t *testing.T) {
	log := &brokenLog{}
	check.Append(t, log, "a")
	_, err := replica.FindEpochEnd(log, 1)
	check.Is(t, err, queue.ErrCorruptMessage, "A failed read is not an empty log. The follower would truncate it all.",
		"读取失败不等于日志为空，否则 Follower 会把日志全部截掉。")
}

type countingLog struct {
	queue.MemoryLog
	read int
}

func (l *countingLog) Read(offset int64, limit int) ([]queue.Message, error) {
	messages, err := l.MemoryLog.Read(offset, limit)
	l.read += len(messages)
	return messages, err
}

func TestEpochEnd(t *testing.T) {
	log := &countingLog{}
	for _, epoch := range []int32{1, 2, 5} {
		_, err := log.Append(slices.Repeat([]queue.Message{{LeaderEpoch: epoch}}, 1000))
		check.OK(t, err)
	}
	for epoch, want := range map[int32]string{
		-1: "{-1 0}",
		0:  "{-1 0}",
		1:  "{1 1000}",
		4:  "{2 2000}",
		5:  "{5 3000}",
		9:  "{5 3000}",
	} {
		check.Arguments(t, "epoch=%d, log: 1000 messages each of epochs 1, 2, 5", epoch)
		end, err := replica.FindEpochEnd(log, epoch)
		check.OK(t, err)
		check.Equal(t, end, want,
			"FindEpochEnd returns the largest epoch in the log that is at most the argument, and the offset after "+
				"its last message. Otherwise followers truncate at the wrong offset.",
			"FindEpochEnd 应返回日志里不大于参数的最大 epoch，以及它最后一条消息之后的 offset，否则 Follower 会在错误的位置截断。")
	}
	check.ClearArguments()
	check.True(t, log.read < 1000,
		"The search reads too much of the log. Every follower's fetch would be slow.", "查找时读的消息太多了。Follower 的每次拉取都会变慢。",
		check.Want("under 1000 messages read / 读取少于 1000 条消息"), log.read)
	end, err := replica.FindEpochEnd(&queue.MemoryLog{}, 3)
	check.Equal(t, fmt.Sprint(end, err), "{-1 0} <nil>",
		"The log is empty. Another result makes a follower keep messages that the leader lacks.",
		"日志为空。返回别的结果，Follower 会留着 Leader 没有的消息。")
}

func TestEpochEndOfShortLog(t *testing.T) {
	var log queue.MemoryLog
	for epoch := int32(1); epoch <= 3; epoch++ {
		check.Arguments(t, "epoch=%d, log: one message of each epoch from 1 to %[1]d", epoch)
		_, err := log.Append([]queue.Message{{LeaderEpoch: epoch}})
		check.OK(t, err)
		end, err := replica.FindEpochEnd(&log, epoch)
		check.OK(t, err)
		check.Equal(t, end, replica.EpochEnd{Epoch: epoch, Offset: int64(epoch)},
			"The search must include the first and the last message, or followers truncate at the wrong offset.",
			"查找范围要包括第一条和最后一条消息，否则 Follower 会在错误的位置截断。")
	}
}

// scenario drives replicas 1, 2 and 3 of one partition by hand.
//
// scenario 手动驱动一个分区的副本 1、2、3。
type scenario struct {
	t     *testing.T
	now   time.Time
	state cluster.Partition
	r     [4]*replica.Replica
	logs  [4]*disklog.Log
	dirs  [4]string
}

func newScenario(t *testing.T, isr ...int32) *scenario {
	s := &scenario{t: t, now: time.Unix(1000, 0), state: cluster.Partition{Replicas: []int32{1, 2, 3}}}
	for id := int32(1); id <= 3; id++ {
		s.dirs[id] = t.TempDir()
		log, err := disklog.Open(s.dirs[id], disklog.Config{SegmentBytes: 8 << 20, IndexIntervalBytes: 4 << 10})
		check.OK(t, err)
		t.Cleanup(func() { log.Close() })
		s.logs[id] = log
		s.r[id] = replica.NewReplica(id, log)
	}
	s.publish(isr...)
	return s
}

// publish sends a new state to all replicas. The first member of the ISR leads.
//
// publish 把新状态发给所有副本，ISR 的第一个成员是 Leader。
func (s *scenario) publish(isr ...int32) {
	if isr[0] != s.state.Leader {
		s.state.LeaderEpoch++
	}
	s.state.Leader = isr[0]
	s.state.ISR = isr
	s.state.Version++
	for _, r := range s.r[1:] {
		r.SetState(s.now, s.state)
	}
}

func (s *scenario) leader() *replica.Replica { return s.r[s.state.Leader] }

func (s *scenario) append(values ...string) {
	s.t.Helper()
	_, err := s.leader().Append(check.Messages(values...))
	check.OK(s.t, err)
}

func (s *scenario) request(id int32) (replica.FetchRequest, replica.FetchResponse) {
	s.t.Helper()
	req, err := s.r[id].NextFetch()
	check.OK(s.t, err)
	resp, err := s.leader().HandleFetch(s.now, req)
	check.OK(s.t, err)
	return req, resp
}

// fetch performs one fetch for each argument.
//
// fetch 让参数中的副本依次各拉取一次。
func (s *scenario) fetch(ids ...int32) {
	s.t.Helper()
	for _, id := range ids {
		check.OK(s.t, s.r[id].ApplyFetch(s.request(id)))
	}
}

func (s *scenario) proposal() string {
	p, ok := s.leader().ProposeISR(s.now, aliveOnly(1, 2, 3))
	if !ok {
		return "none"
	}
	check.Equal(
		s.t, p.Version, s.state.Version,
		"A proposal carries the Version that it is based on. Otherwise the controller cannot reject a stale one.",
		"提案应带上它所依据的 Version，否则 Controller 无法拒绝过时的提案。",
	)
	return fmt.Sprint(slices.Sorted(slices.Values(p.ISR)))
}

func (s *scenario) entries(id int32) []string { return check.Entries(check.ReadAll(s.t, s.logs[id])) }

// progress returns the log end offsets and the high watermarks of replicas 1, 2 and 3.
//
// progress 返回副本 1、2、3 的 LEO 和高水位。
func (s *scenario) progress() string {
	var ends, highWatermarks []int64
	for _, r := range s.r[1:] {
		ends = append(ends, r.LogEnd())
		highWatermarks = append(highWatermarks, r.HighWatermark())
	}
	return fmt.Sprint("LEO ", ends, ", HW ", highWatermarks)
}

// replayFetch performs one fetch, and compares the state after each of its two calls. The explanation
// is that of HandleFetch.
//
// replayFetch 执行一次拉取，并比较其中两次调用之后的状态。en 和 zh 是对 HandleFetch 的说明。
func (s *scenario) replayFetch(id int32, wantHandled, wantApplied, en, zh string) {
	s.t.Helper()
	req, resp := s.request(id)
	var batches [][]string
	for _, messages := range resp.Batches {
		batches = append(batches, check.Entries(messages))
	}
	response := fmt.Sprint("Batches ", batches, ", HighWatermark ", resp.HighWatermark)
	if resp.Diverging != nil {
		response = fmt.Sprint("Diverging ", *resp.Diverging)
	}
	call := fmt.Sprintf("HandleFetch(Follower %d, Offset %d, LastEpoch %d)", id, req.Offset, req.LastEpoch)
	check.Step(s.t, call, response+"; "+s.progress(), wantHandled, en, zh)

	en = "ApplyFetch appends the batches. Even without any, it then raises the high watermark to the lower of the " +
		"leader's and its own LEO. Otherwise this replica lacks or hides committed messages when it is elected."
	zh = "ApplyFetch 应追加各个批次，再把高水位推进到 Leader 的高水位与自己 LEO 的较小者，没有批次时也要推进。" +
		"否则这个副本当选时，已提交的消息会缺失或不可见。"
	if resp.Diverging != nil {
		en = "ApplyFetch truncates to the lower of Diverging.Offset and the end of that epoch in its own log, not to " +
			"the high watermark. Otherwise the follower keeps wrong messages or loses committed ones."
		zh = "ApplyFetch 应截断到该 epoch 在两份日志中较早的结束位置，而不是高水位，否则 Follower 会留着错误的消息，或丢掉已提交的。"
	}
	check.OK(s.t, s.r[id].ApplyFetch(req, resp))
	check.Step(s.t, fmt.Sprintf("ApplyFetch(%s) on %d", response, id), s.progress(), wantApplied, en, zh)
}

// replayClients compares the results of Committed(1, 2) and Read(0, 10) on the leader.
//
// replayClients 比较 Leader 上 Committed(1, 2) 和 Read(0, 10) 的结果。
func (s *scenario) replayClients(wantCommitted, wantRead string) {
	s.t.Helper()
	suffix := fmt.Sprint(" at HW ", s.leader().HighWatermark())
	committed, err := s.leader().Committed(1, 2)
	check.OK(s.t, err)
	check.Step(s.t, "Committed(1, 2)"+suffix, fmt.Sprint(committed), wantCommitted,
		"Committed reports whether the high watermark is at least end. Otherwise producers wait forever, "+
			"or are acknowledged for messages that can be lost.",
		"Committed 判断的是高水位是否不小于 end，否则生产者会永远等下去，或者可能丢失的消息会得到确认。")
	messages, err := s.leader().Read(0, 10)
	check.OK(s.t, err)
	check.Step(s.t, "Read(0, 10)"+suffix, fmt.Sprint(check.Entries(messages)), wantRead,
		"Read returns exactly the messages below the high watermark. One at or above it can still be lost.",
		"Read 恰好返回 offset 小于高水位的消息。等于或大于高水位的消息仍可能丢失。")
}

func TestReplicaStateFollowsVersion(t *testing.T) {
	r := newScenario(t, 1, 2, 3).r[1]
	setState := func(version, leader int32, want, en, zh string) {
		t.Helper()
		ids := []int32{1, 2, 3}
		p := cluster.Partition{Replicas: ids, ISR: ids, Leader: leader, LeaderEpoch: version, Version: version}
		r.SetState(time.Unix(1000, 0), p)
		got := fmt.Sprint("Version ", r.State().Version, ", Leader ", r.State().Leader)
		check.Step(t, fmt.Sprintf("SetState(Version %d, Leader %d)", version, leader), got, want, en, zh)
	}
	setState(3, 2, "Version 3, Leader 2", "SetState adopts a larger Version, or the replica never learns its role.",
		"SetState 应采用更大的 Version，否则副本不知道自己的角色。")
	for _, version := range []int32{2, 3} {
		setState(version, 3, "Version 3, Leader 2",
			"SetState ignores a Version that is not larger, or the replica follows a deposed leader.",
			"SetState 应忽略不比现有的更大的 Version，否则副本会去跟随已被罢免的 Leader。")
	}
}

func TestReplicaStateCommitsNothingUnconfirmed(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	for id := 1; id <= 3; id++ {
		check.Append(t, s.logs[id], "a", "b")
	}
	s.publish(2, 3)
	check.Step(t, "SetState(Leader 2, ISR [2 3])", s.progress(), "LEO [2 2 2], HW [0 0 0]",
		"Only the leader computes the high watermark, and in a new epoch SetState marks the progress of every "+
			"follower as unknown. Otherwise messages are committed that a follower may lack.",
		"只有 Leader 计算高水位，而且进入新的 epoch 时，SetState 应把每个 Follower 的进度记为未知，否则会提交 Follower 可能没有的消息。")
	s.publish(2)
	check.Step(t, "SetState(Leader 2, ISR [2])", s.progress(), "LEO [2 2 2], HW [0 0 0]",
		"SetState must not advance the high watermark while the ISR is smaller than MinISR, "+
			"or one failure loses an acknowledged message.",
		"ISR 小于 MinISR 时，SetState 不能推进高水位，否则一次故障就会丢掉已确认的消息。")
}

// followers returns the leader's entries for the other replicas, with times in seconds since the start.
//
// followers 返回 Leader 为其他副本记下的进度，时间是距开始的秒数。
func (s *scenario) followers() string {
	var entries []string
	for _, id := range s.state.Replicas {
		if logEnd, caughtUp, ok := s.leader().Progress(id); ok && id != s.state.Leader {
			entries = append(entries, fmt.Sprintf("%d: logEnd %d, caughtUp %d s", id, logEnd, caughtUp.Unix()-1000))
		}
	}
	return strings.Join(entries, "; ")
}

func TestReplicaStateResetsFollowers(t *testing.T) {
	s := newScenario(t, 1, 2)
	expect := func(call, want, en, zh string) {
		t.Helper()
		got := fmt.Sprint("epochStart ", s.leader().EpochStart(), "; ", s.followers())
		check.Step(t, fmt.Sprintf("%s at %d s", call, s.now.Unix()-1000), got, want, en, zh)
		s.now = s.now.Add(time.Second)
	}
	expect("SetState(Leader 1, ISR [1 2])", "epochStart 0; 2: logEnd -1, caughtUp 0 s; 3: logEnd -1, caughtUp 0 s",
		"In a new epoch, every other replica gets an entry with logEnd -1 and caughtUp now, even outside the ISR. "+
			"Otherwise it can never join, or is removed before its first fetch.",
		"进入新的 epoch 时，其他每个副本都要有一条记录，logEnd 为 -1，caughtUp 为 now，不在 ISR 里的也一样。"+
			"否则它永远加入不了 ISR，或者还没来拉取就被移出。")
	check.Append(t, s.logs[1], "a", "b")
	s.leader().SetProgress(2, 2)
	s.leader().SetProgress(3, 1)
	s.publish(1, 2)
	expect("SetState(Leader 1, ISR [1 2])", "epochStart 0; 2: logEnd 2, caughtUp 0 s; 3: logEnd 1, caughtUp 0 s",
		"Within an epoch, SetState keeps epochStart and the followers' progress, or commits and joins are late.",
		"同一个 epoch 内，SetState 应保留 epochStart 和各 Follower 的进度，否则提交和加入 ISR 都会被推迟。")
	s.publish(1, 3)
	expect("SetState(Leader 1, ISR [1 3])", "epochStart 0; 2: logEnd -1, caughtUp 2 s; 3: logEnd 1, caughtUp 0 s",
		"SetState resets only a follower that has left the ISR. Otherwise a dead broker rejoins and blocks writes.",
		"SetState 只重置刚离开 ISR 的 Follower。不重置的话，已宕机的 Broker 会回到 ISR 并挡住写入。")
	s.publish(3, 1)
	s.publish(1, 3)
	expect("SetState(Leader 3), then SetState(Leader 1)",
		"epochStart 2; 2: logEnd -1, caughtUp 3 s; 3: logEnd -1, caughtUp 3 s",
		"In a new epoch, SetState notes the LEO as epochStart and forgets all progress, because followers may "+
			"have truncated. Otherwise messages are committed that they lack.",
		"进入新的 epoch 时，SetState 应把 LEO 记为 epochStart，并清掉所有进度，因为 Follower 可能截断过日志。否则会提交它们没有的消息。")
}

func TestReplicaStateExample(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	check.Append(t, s.logs[1], make([]string, 9)...)
	s.leader().SetProgress(2, 7)
	s.leader().SetProgress(3, 4)
	expect := func(isr []int32, want int64, en, zh string) {
		t.Helper()
		s.publish(isr...)
		call := fmt.Sprintf("SetState(Leader %d, ISR %v) on 1, which has LEO 9", isr[0], isr)
		check.Step(t, call, fmt.Sprint("HW ", s.r[1].HighWatermark()), fmt.Sprint("HW ", want), en, zh)
	}
	expect([]int32{1, 2, 3}, 4,
		"Broker 2 has reached 7 and broker 3 has reached 4. SetState raises the high watermark to the minimum of "+
			"these and the leader's LEO. With more, an election loses messages; with less, producers wait.",
		"Broker 2 到了 7，Broker 3 到了 4。SetState 应把高水位推进到它们与 Leader 的 LEO 的最小值。再高，选举会丢消息；再低，生产者得白等。")
	expect([]int32{1, 2}, 7,
		"A follower outside the ISR does not count, and an ISR of exactly MinISR is enough. "+
			"Otherwise writes are never acknowledged.",
		"不在 ISR 里的 Follower 不计入，ISR 恰好有 MinISR 个成员就够了，否则写入永远得不到确认。")
	expect([]int32{2, 1}, 7,
		"The high watermark never decreases, not even on a follower, or committed messages disappear.",
		"高水位不能回退，变成 Follower 也一样，否则已提交的消息又会变得不可见。")
	expect([]int32{1, 2}, 7,
		"The progress of broker 2 is unknown in the new epoch, but the high watermark must not fall, "+
			"or committed messages disappear.",
		"新的 epoch 里 Broker 2 的进度未知，但高水位不能回退，否则已提交的消息又会变得不可见。")
}

func TestReplicaStateEndsProposal(t *testing.T) {
	s := newScenario(t, 1, 2)
	check.Append(t, s.logs[1], "a")
	s.leader().SetProgress(2, 1)
	s.leader().SetProposal(1, 2, 3)
	s.leader().SetState(s.now, s.state)
	check.Equal(t, s.leader().HighWatermark(), 0,
		"SetState with the same Version keeps the pending proposal. Broker 3 could be elected without message a.",
		"Version 相同时，SetState 应保留未决的提案。Broker 3 缺着消息 a 也可能当选。")
	s.publish(1, 2)
	check.Equal(t, s.leader().HighWatermark(), 1,
		"A larger Version ends the pending proposal, before the high watermark is updated. "+
			"Otherwise writes wait for broker 3, which the controller has not added.",
		"Version 变大时，SetState 应先结束未决的提案，再更新高水位，否则写入会一直等并没有加入 ISR 的 Broker 3。")
}

func TestReplicaClientsAppend(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	appendTo := func(id int32, want, en, zh string) {
		t.Helper()
		base, err := s.r[id].Append(check.Messages("a", "b"))
		result := fmt.Sprint("base ", base)
		if err != nil {
			result = queue.ErrorFor(queue.Code(err)).Error()
		}
		var epochs []int32
		for _, m := range check.ReadAll(t, s.logs[id]) {
			epochs = append(epochs, m.LeaderEpoch)
		}
		call := fmt.Sprintf("Append(a, b) on %d, Leader %d, ISR %v", id, s.state.Leader, s.state.ISR)
		check.Step(t, call, fmt.Sprint(result, "; epochs in the log ", epochs), want, en, zh)
	}
	appendTo(2, queue.ErrNotLeader.Error()+"; epochs in the log []",
		"Append on a follower fails and writes nothing. Otherwise the logs diverge.",
		"Follower 上的 Append 应当报错，且不写入，否则各份日志会分叉。")
	for _, want := range []string{"base 0; epochs in the log [1 1]", "base 2; epochs in the log [1 1 1 1]"} {
		appendTo(1, want,
			"Append sets LeaderEpoch on each message in the slice, and returns the first offset. "+
				"Without the epochs, replicas cannot detect that their logs diverge.",
			"Append 应给切片里的每条消息设置 LeaderEpoch，并返回第一个 offset。没有 epoch，副本就发现不了日志分叉。")
	}
	s.publish(1)
	appendTo(1, queue.ErrNotEnoughReplicas.Error()+"; epochs in the log [1 1 1 1]",
		"With an ISR smaller than MinISR, Append fails and writes nothing. One failure would lose the only copy.",
		"ISR 小于 MinISR 时，Append 应当报错，且不写入。消息只有一份的话，一次故障就会丢掉它。")
	appendTo(2, queue.ErrNotLeader.Error()+"; epochs in the log []",
		"Append checks the role before the ISR, because only ErrNotLeader sends the producer to the leader.",
		"Append 应先检查角色，再检查 ISR，因为只有 ErrNotLeader 才会让生产者去找 Leader。")
	batches, err := s.logs[1].ReadBatches(0, 1<<20)
	check.Equal(t, []any{len(batches), err}, "[2 <nil>]",
		"Each Append is one r.log.Append, or a failure stores only some of a producer's messages.",
		"每次 Append 只调用一次 r.log.Append，否则中途出错时，生产者的消息只存下一部分。")
}

func TestReplicaClientsSeeNothingUncommitted(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	s.append("a", "b")
	s.replayClients("false", "[]")
	committed, err := s.leader().Committed(1, 0)
	check.Equal(t, []any{committed, err}, "[true <nil>]",
		"Committed is true if the high watermark equals end, which is exclusive. "+
			"Otherwise the last write is never acknowledged.",
		"高水位等于 end 时 Committed 就应返回 true，因为 end 本身不包含在内，否则最后一次写入永远得不到确认。")
	_, err = s.leader().Committed(2, 0)
	check.Is(t, err, queue.ErrNotLeader,
		"Committed fails for every other epoch, even a later one. This replica knows nothing of its messages.",
		"只要不是当前的 epoch，Committed 就应报错，更大的也一样：这个副本对那个任期的消息一无所知。")
	messages, err := s.leader().Read(1, 1)
	check.Equal(t, []any{len(messages), err}, "[0 <nil>]",
		"An offset between the high watermark and the LEO is valid. An error makes the consumer reset its position.",
		"高水位和 LEO 之间的 offset 是合法的，应返回空。报错会让消费者重置自己的位置。")
	_, err = s.leader().Read(5, 1)
	check.Is(t, err, queue.ErrOffsetOutOfRange, "A consumer beyond the log end offset would wait forever.",
		"位置超过 LEO 的消费者会永远等下去。")
	_, err = s.r[2].Read(0, 1)
	check.Is(t, err, queue.ErrNotLeader,
		"Only the leader serves consumers. Otherwise they read outdated data.", "只有 Leader 能供消费者读取，否则消费者会读到过时的数据。")
	s.publish(2, 1)
	_, err = s.r[1].Committed(1, 2)
	check.Is(t, err, queue.ErrNotLeader,
		"Committed must fail once the epoch is over, because those offsets may hold other messages by now.",
		"任期结束之后 Committed 应当报错，因为这些 offset 上可能已是别的消息。")
}

func TestReplicaClientsSeeCommittedMessages(t *testing.T) {
	s := newScenario(t, 1, 2)
	_, err := s.leader().Append(check.Messages("a", "b", "c"))
	check.Is(t, err, nil, "An ISR of exactly MinISR accepts writes, or one failed broker stops all producers.",
		"ISR 恰好有 MinISR 个成员时应接受写入，否则一个 Broker 故障就会挡住所有生产者。")
	s.leader().SetProgress(2, 2)
	s.publish(1, 2)
	s.replayClients("true", "[0:a 1:b]")
}

func TestReplicaFetchExample(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	s.append("a", "b")
	const (
		sendsEnglish = "HandleFetch returns the batches above the high watermark too. The follower's progress is " +
			"req.Offset, not what it is sent. Otherwise a lost response commits messages that it lacks."
		sendsChinese = "HandleFetch 也要返回高水位之后的批次。Follower 的进度是 req.Offset，而不是发给它的内容，" +
			"否则响应一丢，它没有的消息就被提交了。"
	)
	s.replayFetch(2, "Batches [[0:a 1:b]], HighWatermark 0; LEO [2 0 0], HW [0 0 0]", "LEO [2 2 0], HW [0 0 0]",
		sendsEnglish, sendsChinese)
	s.replayFetch(3, "Batches [[0:a 1:b]], HighWatermark 0; LEO [2 2 0], HW [0 0 0]", "LEO [2 2 2], HW [0 0 0]",
		sendsEnglish, sendsChinese)
	s.replayFetch(2, "Batches [], HighWatermark 0; LEO [2 2 2], HW [0 0 0]", "LEO [2 2 2], HW [0 0 0]",
		"The high watermark is the lowest progress in the ISR, and broker 3 has not reported offset 2 yet. "+
			"Otherwise its election can lose acknowledged messages.",
		"高水位是 ISR 中最小的进度，而 Broker 3 还没报告 offset 2。不等它的话，它一旦当选就可能丢掉已确认的消息。")
	s.replayClients("false", "[]")
	s.replayFetch(3, "Batches [], HighWatermark 2; LEO [2 2 2], HW [2 0 0]", "LEO [2 2 2], HW [2 0 2]",
		"HandleFetch records the progress, updates the high watermark and then returns it. The leader counts with "+
			"its LEO, so SetState gives it no follower entry. Otherwise producers and consumers wait forever.",
		"HandleFetch 应先记下进度、更新高水位，再把高水位放进响应。Leader 自己按 LEO 计入，SetState 不应为它建 follower 记录。"+
			"否则生产者和消费者会永远等下去。")
	s.append("c")
	s.replayClients("true", "[0:a 1:b]")
}

func TestReplicaFetchKeepsBatches(t *testing.T) {
	s := newScenario(t, 1, 2)
	s.append("a", "b")
	s.append("c")
	s.fetch(2)
	batches, err := s.logs[2].ReadBatches(0, 1<<20)
	check.True(t, err == nil && len(batches) == 2,
		"ApplyFetch appends each batch as one batch. With other boundaries than the leader's, "+
			"a later truncation removes committed messages.",
		"ApplyFetch 应把每个批次原样作为一个批次追加。批次边界与 Leader 不一致的话，之后的截断会删掉已提交的消息。",
		check.Want("2 batches / 2 个批次"), len(batches), err)
}

func TestReplicaFetchUpdatesCaughtUp(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	expect := func(offset, want int64, en, zh string) {
		t.Helper()
		s.now = s.now.Add(time.Second)
		req := replica.FetchRequest{Follower: 2, LeaderEpoch: 1, Offset: offset, LastEpoch: 1}
		_, err := s.leader().HandleFetch(s.now, req)
		check.OK(t, err)
		_, caughtUp, _ := s.leader().Progress(2)
		call := fmt.Sprintf("HandleFetch(Offset %d) at %d s and LEO %d", offset, s.now.Unix()-1000, s.leader().LogEnd())
		got := fmt.Sprint("caughtUp ", caughtUp.Unix()-1000, " s")
		check.Step(t, call, got, fmt.Sprint("caughtUp ", want, " s"), en, zh)
	}
	s.append("a", "b")
	expect(1, 0, "A first fetch below the LEO leaves caughtUp as it is, or the ISR keeps or loses the wrong followers.",
		"第一次拉取没到 LEO 时，caughtUp 保持不变，否则 ISR 会留错或移错 Follower。")
	s.append("c")
	expect(2, 1,
		"The follower has reached the LEO of its previous fetch, so caughtUp becomes the time of that fetch. "+
			"Otherwise steady writes remove every follower from the ISR.",
		"Follower 达到了上一次拉取时的 LEO，caughtUp 应设为上一次拉取的时间，否则持续的写入会把所有 Follower 都移出 ISR。")
	expect(2, 1,
		"The follower has not reached the LEO of its previous fetch, so caughtUp stays. "+
			"Otherwise a stuck follower remains in the ISR and blocks all writes.",
		"Follower 没有达到上一次拉取时的 LEO，caughtUp 应保持不变，否则卡住的 Follower 会留在 ISR 里，挡住所有写入。")
	expect(3, 4, "A fetch at the LEO sets caughtUp to now, or a healthy follower is removed from the ISR.",
		"拉取的位置等于 LEO 时，caughtUp 应设为 now，否则健康的 Follower 会被移出 ISR。")
}

func TestReplicaFetchWithShrinkingISR(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	s.append("a", "b", "c")
	s.fetch(2, 2)
	s.publish(1, 2)
	check.Equal(t, s.leader().HighWatermark(), 3,
		"SetState also updates the high watermark, and a follower outside the ISR does not count (task 4). "+
			"Otherwise writes are never acknowledged.",
		"SetState 也要更新高水位，而且不在 ISR 里的 Follower 不计入（任务 4），否则写入永远得不到确认。")
	s.append("d")
	s.publish(1)
	check.Equal(t, s.leader().HighWatermark(), 3,
		"Message d has only one copy. If it counts as committed, one failure loses an acknowledged message.",
		"消息 d 只有一份，不能算已提交，否则一次故障就会丢掉已确认的消息。")
}

func TestReplicaFetchWithPendingProposal(t *testing.T) {
	s := newScenario(t, 1, 2)
	s.append("a")
	s.leader().SetProposal(1, 2, 3)
	s.fetch(2, 2)
	check.Equal(t, s.leader().HighWatermark(), 0,
		"The high watermark also waits for the members of the pending proposal (task 4). "+
			"The controller may already have added broker 3 and could elect it without message a.",
		"高水位也要等未决提案里的成员（任务 4）。Controller 可能已经把 Broker 3 加入 ISR，它缺着消息 a 也可能当选。")
}

func TestReplicaFetchRepairExample(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	s.append("a")
	s.fetch(2)
	s.append("x", "y")
	s.publish(2, 1)
	s.append("b", "c")
	s.replayFetch(1, "Diverging {1 1}; LEO [3 3 0], HW [0 0 0]", "LEO [1 3 0], HW [0 0 0]",
		"Epoch 1 ends before req.Offset, so HandleFetch responds with Diverging and records no progress. "+
			"Otherwise the logs keep different messages at the same offsets.",
		"epoch 1 在 req.Offset 之前就结束了，HandleFetch 应返回 Diverging，且不记录进度，否则两份日志在相同的 offset 上会是不同的消息。")
	const (
		agreeEnglish = "The logs agree up to req.Offset, so HandleFetch records that progress and returns the rest. " +
			"Otherwise the follower never catches up."
		agreeChinese = "两份日志在 req.Offset 之前一致，HandleFetch 应记下这个进度，并返回其余的消息，否则 Follower 永远追不上。"
	)
	s.replayFetch(1, "Batches [[1:b 2:c]], HighWatermark 1; LEO [1 3 0], HW [0 1 0]", "LEO [3 3 0], HW [1 1 0]",
		agreeEnglish, agreeChinese)
	s.replayFetch(1, "Batches [], HighWatermark 3; LEO [3 3 0], HW [1 3 0]", "LEO [3 3 0], HW [3 3 0]",
		agreeEnglish, agreeChinese)
}

func TestReplicaFetchRejectsWrongRoles(t *testing.T) {
	s := newScenario(t, 1, 2)
	req, _ := s.request(3)
	_, err := s.r[2].HandleFetch(s.now, req)
	check.Is(t, err, queue.ErrNotLeader, "Only the leader serves fetches, or followers copy an outdated log.",
		"只有 Leader 能处理拉取，否则 Follower 会复制过时的日志。")
	later := req
	later.LeaderEpoch++
	_, err = s.leader().HandleFetch(s.now, later)
	check.Is(t, err, queue.ErrFencedLeaderEpoch,
		"The follower knows of a later epoch, so this leader may be deposed. It must not count the fetch.",
		"Follower 已经知道了更新的 epoch，说明这个 Leader 可能已被罢免，不能采信这次拉取。")
	req.Follower = 9
	_, err = s.leader().HandleFetch(s.now, req)
	check.Is(t, err, queue.ErrNotLeader,
		"A broker outside Replicas must be rejected. One fetches after a reassignment. "+
			"It would keep copying a partition that it has lost.",
		"应拒绝不在 Replicas 里的 Broker，副本迁走之后它还可能来拉取。不拒绝的话，它会继续复制已不属于它的分区。")
}

func TestReplicaFetchDivergence(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	s.append("a")
	s.fetch(2, 3)
	s.append("lost", "too")
	staleReq, staleResp := s.request(3)
	s.publish(2, 3)
	check.OK(t, s.r[3].ApplyFetch(staleReq, staleResp))
	check.Equal(t, s.entries(3), "[0:a]",
		"A late response from the old leader was applied. The log now differs from the new leader's.",
		"旧 Leader 迟到的响应被写入了日志。这份日志从此与新 Leader 不一致。")
	_, err := s.leader().HandleFetch(s.now, staleReq)
	check.Is(t, err, queue.ErrFencedLeaderEpoch,
		"The request is from another epoch. Counting it could commit messages that the follower lacks.",
		"这个请求来自别的任期。采信它，可能会提交 Follower 没有的消息。")
	s.append("b", "c")
	s.fetch(3, 3, 1, 1, 1)
	check.Equal(t, s.entries(1), "[0:a 1:b 2:c]",
		"The logs have the same length but different messages. The old leader must truncate. "+
			"Otherwise consumers see other messages after an election.",
		"两份日志长度相同、内容却不同，旧 Leader 必须截断，否则选举之后消费者会读到不同的消息。")
	committed, err := s.r[1].Committed(1, 3)
	check.True(t, !committed && queue.Code(err) == queue.Code(queue.ErrNotLeader),
		"The old leader acknowledged messages that it has truncated.", "旧 Leader 确认了已被自己截断的消息。",
		check.Want("false and ErrNotLeader / false 和 ErrNotLeader"), committed, err)
}

func TestReplicaFetchDivergenceAcrossEpochs(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	s.append("a")
	s.fetch(2, 3)
	s.append("b") // Only on broker 1, in epoch 1; 只在 Broker 1 上，epoch 为 1
	s.publish(2, 1, 3)
	s.append("x") // Only on broker 2, in epoch 2; 只在 Broker 2 上，epoch 为 2
	s.publish(1, 2, 3)
	s.append("c")
	s.fetch(2, 2, 2)
	check.Equal(t, s.entries(2), "[0:a 1:b 2:c]",
		"The leader never saw the follower's last epoch. Both ends of the common epoch matter. "+
			"Otherwise the follower keeps a wrong message.",
		"Leader 没见过 Follower 最后的那个 epoch。共同的 epoch 在两边的结束位置都要考虑，否则 Follower 会留着错误的消息。")
}

func TestReplicaFetchOfDivergedFollowerConfirmsNothing(t *testing.T) {
	s := newScenario(t, 1, 2)
	s.append("lost")
	s.publish(2, 1)
	s.append("a")
	s.now = s.now.Add(time.Second)
	s.request(1)
	check.Equal(t, s.followers(), "1: logEnd -1, caughtUp 0 s; 3: logEnd -1, caughtUp 0 s",
		"HandleFetch records neither logEnd nor caughtUp for a diverged follower, or it stays in the ISR.",
		"Follower 分叉时，HandleFetch 既不记 logEnd，也不更新 caughtUp，否则它会一直留在 ISR 里。")
	check.Equal(t, s.leader().HighWatermark(), 0,
		"A diverged follower has other messages at these offsets. Message a would be acknowledged with one copy.",
		"分叉的 Follower 在这些 offset 上存的是别的消息。消息 a 只有一份，却会被确认。")
}

func TestReplicaFetchAfterReelection(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	s.append("lost")
	s.fetch(2, 2)
	old := s.state
	s.publish(3, 1, 2)
	s.fetch(1, 2) // Both truncate; 两个副本都会截断
	s.publish(1, 2, 3)
	s.append("a")
	s.fetch(3, 3)
	check.Equal(t, s.leader().HighWatermark(), 0,
		"Broker 2 lacks message a. Its progress from an earlier leader epoch is void, because it has truncated since.",
		"Broker 2 没有消息 a。它后来截断过日志，之前的 leader epoch 里记下的进度已经作废。")
	s.fetch(2, 2)
	_, err := s.leader().Committed(old.LeaderEpoch, 1)
	check.Is(t, err, queue.ErrNotLeader,
		"Broker 1 leads again, but offset 0 now holds another message. The lost one would be acknowledged.",
		"Broker 1 又成了 Leader，但 offset 0 上已是另一条消息，丢失的那条会被确认。")

	s.r[2].SetState(s.now, old)
	check.Equal(t, s.r[2].State().Version, s.state.Version,
		"An older state would make the replica follow a deposed leader.", "采用更旧的状态，副本会去跟随已被罢免的 Leader。")
}

func TestReplicaFetchOfLaggingFollower(t *testing.T) {
	s := newScenario(t, 1, 2)
	s.append("a")
	s.append("b")
	s.fetch(2, 2)
	req, resp := s.request(3)
	resp.Batches = resp.Batches[:1] // As if the response had reached its size limit; 模拟响应达到了大小上限
	check.OK(t, s.r[3].ApplyFetch(req, resp))
	check.Equal(t, s.r[3].HighWatermark(), 1,
		"A high watermark beyond the log end offset marks messages as committed that this replica lacks.",
		"高水位超过了自己的 LEO，等于把自己还没有的消息算作已提交。")
}

func TestReplicaFetchSize(t *testing.T) {
	s := newScenario(t, 1, 2)
	for range 3 {
		s.append(strings.Repeat("x", 400<<10))
	}
	_, resp := s.request(2)
	check.Equal(t, len(resp.Batches), 2,
		"A response has the batches that fit in 1 MiB. With fewer a follower is slow, and with more it times out.",
		"响应应包含 1 MiB 放得下的批次。再少 Follower 会追得很慢，再多请求会超时。")
}

func TestReplicaFetchKeepsHighWatermark(t *testing.T) {
	s := newScenario(t, 1, 2)
	s.append("a")
	s.fetch(2, 2)
	req, resp := s.request(2)
	resp.HighWatermark = 0 // As from a leader that has just restarted; 模拟刚重启的 Leader
	check.OK(t, s.r[2].ApplyFetch(req, resp))
	check.Equal(t, s.r[2].HighWatermark(), 1, "The high watermark only advances, or committed messages disappear.",
		"高水位只能前进，否则已提交的消息又会变得不可见。")
}

func TestReplicaFetchReportsDiskErrors(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	s.append("a")
	s.fetch(2)
	for range 3 {
		s.append(strings.Repeat("x", 2000))
	}
	req, resp := s.request(2)
	corrupt := func(id int32, bytesFromEnd int) {
		path := disklog.SegmentPath(s.dirs[id], 0, ".log")
		data, err := os.ReadFile(path)
		check.OK(t, err)
		data[len(data)-bytesFromEnd] ^= 1
		check.OK(t, os.WriteFile(path, data, 0o644))
	}
	for _, bytesFromEnd := range []int{3000, 2} { // A middle batch, then the last; 先是中间的批次，再是最后一个
		check.Arguments(t, "bytesFromEnd=%d", bytesFromEnd)
		corrupt(1, bytesFromEnd)
		_, err := s.leader().HandleFetch(s.now, req)
		check.Is(t, err, queue.ErrCorruptMessage,
			"A leader that cannot read must say so, or followers truncate or stall.",
			"Leader 读不了日志时应当报错，否则 Follower 会误截断或停滞。")
	}
	check.ClearArguments()
	corrupt(2, 2)
	err := s.r[2].ApplyFetch(req, replica.FetchResponse{Diverging: &replica.EpochEnd{Epoch: 1, Offset: 1}})
	check.Is(t, err, queue.ErrCorruptMessage, "A follower that cannot read its log must not guess where to truncate.",
		"Follower 读不了自己的日志时应当报错，不能猜一个位置去截断。")
	check.OK(t, s.logs[2].Close())
	if _, err := s.logs[2].Append(check.Messages("a")); err != nil {
		check.True(t, s.r[2].ApplyFetch(req, resp) != nil,
			"A failed append must be reported, or no one sees why it lags.",
			"追加失败时应当报错，否则没人知道这个副本为什么落后。")
	}
}

func TestReplicaISRStartsUnchanged(t *testing.T) {
	check.Step(t, "SetState(ISR [1 2 3]), then ProposeISR", newScenario(t, 1, 2, 3).proposal(), "none",
		"ProposeISR has nothing to change: in a new epoch, SetState sets caughtUp to now (task 4). "+
			"Otherwise every election shrinks the ISR.",
		"ProposeISR 此时不应有提案：进入新的 epoch 时，SetState 把 caughtUp 设为 now（任务 4），否则每次选举都会收缩 ISR。")
	check.Step(t, "SetState(ISR [1 2]), then ProposeISR", newScenario(t, 1, 2).proposal(), "none",
		"Broker 3 has never fetched: SetState sets its logEnd to -1 (task 4), and ProposeISR must not add it, "+
			"even if the log is empty. If it is unreachable, it blocks writes.",
		"Broker 3 从没来拉取过：SetState 把它的 logEnd 设为 -1（任务 4），即使日志为空，ProposeISR 也不能让它加入。"+
			"它可能根本连不上，那样会挡住写入。")
	check.Step(t, "SetState(ISR [1 3 2]), then ProposeISR", newScenario(t, 1, 3, 2).proposal(), "none",
		"Another order of the same members is not a change. Proposing it writes needless records.",
		"成员相同、只是顺序不同，不算变化。为它发起提案只会多写记录。")
}

func TestReplicaISRDropsSilentFollower(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	s.now = s.now.Add(4 * time.Second)
	s.fetch(2)
	check.Step(t, "ProposeISR at 4 s, after 2 has fetched at the LEO", s.proposal(), "[1 2]",
		"ProposeISR removes the silent broker 3, which blocks all writes. It keeps the leader, and broker 2, "+
			"whose caughtUp HandleFetch has just set to now (task 6).",
		"ProposeISR 应移出一直没来拉取的 Broker 3，它会挡住所有写入。Leader 要留下；Broker 2 也要留下，"+
			"HandleFetch 刚把它的 caughtUp 设为 now（任务 6）。")
	s.publish(1, 2)
	check.Step(t, "SetState(ISR [1 2]), then ProposeISR", s.proposal(), "none",
		"SetState must end the pending proposal (task 4), or the leader repeats it forever and the ISR never changes.",
		"SetState 应结束未决的提案（任务 4），否则 Leader 会永远重复它，ISR 再也无法改变。")
}

func TestReplicaISRExample(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	advance := func() {
		s.now = s.now.Add(time.Second)
		s.append("m")
		s.fetch(2)
	}
	for second := 1; second <= 3; second++ {
		advance()
		check.Step(t, fmt.Sprintf("ProposeISR at %d s", second), s.proposal(), "none",
			"ProposeISR removes a member only after more than MaxLag, or a short delay shrinks the ISR.",
			"ProposeISR 只移出超过 MaxLag 仍未追上的成员，否则短暂的延迟就会收缩 ISR。")
	}
	advance()
	check.Step(t, "ProposeISR at 4 s", s.proposal(), "[1 2]",
		"Broker 2 always reaches the LEO of its previous fetch, so HandleFetch must set its caughtUp to the time "+
			"of that fetch (task 6). Otherwise steady writes remove every follower. Only broker 3 is out.",
		"Broker 2 每次都达到了上一次拉取时的 LEO，HandleFetch 应把它的 caughtUp 设为上一次拉取的时间（任务 6），"+
			"否则持续的写入会把所有 Follower 都移出 ISR。只有 Broker 3 应被移出。")
}

func TestReplicaISR(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	check.Equal(t, s.proposal(), "none",
		"Followers get MaxLag to start fetching. Otherwise every election shrinks the ISR.",
		"应给 Follower 留出 MaxLag 的时间，否则每次选举都会收缩 ISR。")
	for range 5 {
		s.now = s.now.Add(time.Second)
		s.append("m")
		s.fetch(2)
	}
	check.Equal(t, s.proposal(), "[1 2]",
		"Broker 3 is silent. Broker 2 keeps up, although it never sees the current end. "+
			"Keeping 3 blocks writes; removing 2 loses a copy.",
		"Broker 3 一直没来拉取；Broker 2 虽然总差一步，但跟得上，不应被移出。留着 3 会挡住写入，移出 2 会少一份副本。")
	s.fetch(2)
	check.Equal(t, s.leader().HighWatermark(), 0,
		"Until the controller agrees, broker 3 can still be elected. Committing without it can lose messages.",
		"Controller 同意之前，Broker 3 仍可能当选，所以还得等它。不等它就提交，可能丢消息。")
	s.publish(1, 2)
	s.fetch(3)
	check.Equal(t, s.proposal(), "none",
		"Broker 3 lacks committed messages. In the ISR, it could be elected and lose them.",
		"Broker 3 还缺少已提交的消息。让它加入 ISR，它一旦当选就会丢掉这些消息。")
	s.fetch(3)
	_, proposed := s.leader().ProposeISR(s.now, aliveOnly(1, 2))
	check.True(t, !proposed,
		"The controller would not add a fenced broker, and writes wait for each proposal.",
		"Controller 不会让被隔离的 Broker 加入 ISR，而提案未决期间写入都得等它。",
		check.Want("no proposal / 没有提案"))
	check.Equal(t, s.proposal(), "[1 2 3]",
		"Broker 3 has caught up. Unless it rejoins, the partition tolerates fewer failures.",
		"Broker 3 已经追上。不让它回到 ISR，分区能承受的故障就更少。")
	s.append("n")
	s.fetch(2, 2)
	check.Equal(t, s.leader().HighWatermark(), 5,
		"The high watermark also waits for the members of the pending proposal (task 4). "+
			"The controller may already have added broker 3 and could elect it without message n.",
		"高水位也要等未决提案里的成员（任务 4）。Controller 可能已经把 Broker 3 加入 ISR，它缺着消息 n 也可能当选。")
	s.leader().SetState(s.now, s.state) // The same Version again changes nothing; Version 相同，不应有任何效果
	check.Equal(t, fmt.Sprint(s.leader().HighWatermark(), " ", s.proposal()), "5 [1 2 3]",
		"SetState with the same Version must keep the pending proposal, or broker 3 can be elected without message n.",
		"Version 相同时，SetState 应保留未决的提案，否则 Broker 3 缺着消息 n 也可能当选。")
	s.publish(1, 2, 3)
	s.fetch(3, 3)
	s.publish(1, 2)
	check.Equal(t, s.proposal(), "none",
		"A removed follower must fetch again before it returns, or a dead broker rejoins and blocks writes.",
		"被移出的副本要重新拉取之后才能回来，否则已宕机的 Broker 会回到 ISR 并挡住写入。")
}

func TestReplicaISROfNewLeader(t *testing.T) {
	s := newScenario(t, 1, 2)
	s.append("a")
	s.fetch(2, 3, 2)
	s.append("b")
	s.fetch(2)
	// Commits b. The response is lost, so broker 2 still has high watermark 1.
	// b 已提交，但响应丢了，Broker 2 的高水位仍是 1。
	s.request(2)
	s.publish(2, 1)
	s.request(3)
	check.Equal(t, s.leader().HighWatermark(), 1,
		"The high watermark never decreases. Otherwise committed messages disappear.", "高水位不能回退，否则已提交的消息又会变得不可见。")
	check.Equal(t, s.proposal(), "none",
		"A new leader's high watermark may be stale, so ProposeISR also requires epochStart, which SetState notes "+
			"(task 4). Broker 3 lacks committed message b. Its election would lose b.",
		"新 Leader 的高水位可能偏低，所以 ProposeISR 还要求达到 SetState 记下的 epochStart（任务 4）。"+
			"Broker 3 还缺已提交的消息 b，它一旦当选，b 就丢了。")
}

func TestReplicaISRProposals(t *testing.T) {
	s := newScenario(t, 1, 2)
	_, ok := s.r[2].ProposeISR(s.now.Add(time.Hour), aliveOnly(1, 2, 3))
	check.Equal(t, ok, false, "A follower must propose nothing, or it removes the leader from the ISR.",
		"Follower 不能发起提案，否则会把 Leader 移出 ISR。")

	s.fetch(3)
	s.publish(1, 2)
	check.Equal(t, s.proposal(), "[1 2 3]", "Within an epoch, a new state must keep the progress, or joins are late.",
		"同一个 epoch 内，新状态不应清掉 Follower 的进度，否则它加入 ISR 会被推迟。")
	s.now = s.now.Add(time.Hour)
	check.Equal(t, s.proposal(), "[1 2 3]",
		"A pending proposal must not change. The controller may have accepted it, so its members still count. "+
			"Ignoring one can lose acknowledged messages.",
		"未决的提案不能改变。Controller 可能已经接受了它，其中的成员仍要计入高水位。漏掉一个就可能丢失已确认的消息。")
}

func TestReplicaISRDependsOnCaughtUp(t *testing.T) {
	s := newScenario(t, 1, 2)
	_, ok := s.leader().ProposeISR(s.now, aliveOnly(1))
	check.Equal(t, ok, false,
		"For a member, only caughtUp counts. The controller removes a fenced broker, so a proposal is needless.",
		"对现有成员只看 caughtUp。被隔离的 Broker 由 Controller 移出，用不着提案。")
	s.fetch(3)
	s.now = s.now.Add(replica.MaxLag + time.Second)
	check.Equal(t, s.proposal(), "[1]",
		"After MaxLag, broker 2 cannot stay and broker 3 cannot join, even if the ISR falls below MinISR. "+
			"Otherwise producers wait for silent brokers instead of getting an error.",
		"超过 MaxLag 之后，Broker 2 不能留下，Broker 3 也不能加入，哪怕 ISR 因此小于 MinISR。"+
			"否则生产者得不到错误，只能干等没有响应的 Broker。")
	check.Equal(t, s.leader().State().ISR, "[1 2]",
		"ProposeISR must not change r.state. Until the controller agrees, broker 2 can still be elected.",
		"ProposeISR 不能改动 r.state。Controller 同意之前，Broker 2 仍可能当选。")
}

func TestReplicaISRLag(t *testing.T) {
	s := newScenario(t, 1, 2, 3)
	s.append("a")
	s.fetch(2)
	s.now = s.now.Add(replica.MaxLag)
	check.Equal(t, s.proposal(), "none", "A follower gets all of MaxLag, even if its first fetch is behind.",
		"即使第一次拉取时落后，Follower 也有完整的 MaxLag 可用，否则每次选举都会收缩 ISR。")
	s.fetch(3, 3)
	s.now = s.now.Add(replica.MaxLag)
	check.Equal(t, s.proposal(), "[1 3]", "Broker 2 must leave, or it blocks all writes. Broker 3 is at the end.",
		"Broker 2 应被移出，否则它会挡住所有写入；Broker 3 已在末尾。")

	s = newScenario(t, 1, 2, 3)
	s.append("a")
	s.fetch(2)
	for range 3 {
		s.now = s.now.Add(2 * time.Second)
		s.fetch(2)
		s.request(3) // Broker 3 never stores the response; Broker 3 始终没能写入响应
	}
	s.request(3)
	s.now = s.now.Add(2 * time.Second)
	check.Equal(t, s.proposal(), "[1 2]",
		"A fetch at the end has caught up now, and one that makes no progress has not. Broker 3 blocks all writes.",
		"在末尾的拉取算作此刻已追上，没有进展的拉取则不算。Broker 3 会挡住所有写入。")
}
