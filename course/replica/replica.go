package replica

import (
	"slices"
	"time"

	"minikafka/course/api"
	"minikafka/course/cluster"
	"minikafka/course/disklog"
	"minikafka/course/queue"
)

// MaxLag is how long a follower may fail to catch up before it leaves the ISR.
//
// Follower 超过 MaxLag 仍未追上，就会被移出 ISR。
const MaxLag = 3 * time.Second

// MinISR is the smallest ISR that accepts writes (min.insync.replicas).
//
// ISR 至少要有 MinISR 个成员才接受写入（min.insync.replicas）。
const MinISR = 2

// Replica is one broker's copy of a partition, as leader or follower. Like a Group, it has no locks,
// goroutines or clock. Its log starts at offset 0, because the cluster has no retention.
//
// Replica 是分区在一个 Broker 上的副本，可能是 Leader，也可能是 Follower。和 Group 一样，它没有锁、goroutine 和时钟。
// 集群版没有保留策略，所以日志总是从 offset 0 开始。
type Replica struct {
	id            int32
	log           *disklog.Log
	state         cluster.Partition
	highWatermark int64

	// The rest applies to a leader.
	// 以下字段只对 Leader 有意义。
	epochStart int64 // log end offset when it became leader; 当选时的 LEO
	followers  map[int32]*follower
	proposed   []int32 // ISR of the pending proposal, or nil; 尚无结论的提案中的 ISR
}

// follower is the leader's knowledge of a follower.
//
// follower 是 Leader 记录的某个 Follower 的进度。
type follower struct {
	logEnd               int64 // -1 until it fetches; 还没来拉取过时为 -1
	caughtUp             time.Time
	lastFetch            time.Time
	leaderEndAtLastFetch int64 // the leader's log end offset at lastFetch; 上次拉取时 Leader 的 LEO
}

// NewReplica returns the replica of broker id. It has no role until SetState.
//
// NewReplica 返回 Broker id 上的副本。调用 SetState 之前，它没有角色。
func NewReplica(id int32, log *disklog.Log) *Replica {
	return &Replica{id: id, log: log, state: cluster.Partition{Leader: api.NoLeader, LeaderEpoch: -1, Version: -1}}
}

// State returns the state from the last SetState.
//
// State 返回最近一次 SetState 采用的状态。
func (r *Replica) State() cluster.Partition { return r.state }

// HighWatermark returns the offset below which messages are committed.
//
// HighWatermark 返回高水位，它之前的消息都已提交。
func (r *Replica) HighWatermark() int64 { return r.highWatermark }

// LogEnd returns the log end offset.
//
// LogEnd 返回 LEO。
func (r *Replica) LogEnd() int64 {
	_, end := r.log.Offsets()
	return end
}

// FetchRequest asks the leader for the batches from Offset, the follower's log end offset.
//
// FetchRequest 向 Leader 请求从 Offset（即 Follower 的 LEO）开始的批次。
type FetchRequest struct {
	queue.TopicPartition
	Follower    int32
	LeaderEpoch int32 // of the follower's state; Follower 所知的当前 leader epoch
	Offset      int64
	LastEpoch   int32 // of the follower's last message, or -1; Follower 最后一条消息的 epoch，日志为空时是 -1
}

// FetchResponse has either Diverging, or the batches and the high watermark.
//
// FetchResponse 要么带 Diverging，要么带批次和高水位。
type FetchResponse struct {
	Batches       [][]queue.Message
	HighWatermark int64
	Diverging     *EpochEnd
}

// NextFetch returns the request that a follower sends next.
//
// NextFetch 返回 Follower 接下来要发的请求。
func (r *Replica) NextFetch() (FetchRequest, error) {
	last, err := FindEpochEnd(r.log, r.state.LeaderEpoch)
	return FetchRequest{
		TopicPartition: r.state.TopicPartition,
		Follower:       r.id,
		LeaderEpoch:    r.state.LeaderEpoch,
		Offset:         r.LogEnd(),
		LastEpoch:      last.Epoch,
	}, err
}

// SetState adopts a state from the controller, unless its Version is not newer. It ends a pending
// proposal. With a new leader epoch, a leader forgets what it knew about the followers and gives
// each MaxLag from now. It also forgets the progress of a follower that leaves the ISR.
//
// A leader's high watermark is the lowest log end offset in the ISR and in the pending proposal. It
// never decreases, and does not advance while the ISR is smaller than MinISR. SetState and
// HandleFetch keep it current.
//
// SetState 采用 Controller 下发的状态（Version 不比现有的新则忽略），同时结束尚无结论的提案。leader epoch 变化时，
// Leader 清空对各 Follower 的了解，并从 now 起给它们 MaxLag 的时间。Follower 被移出 ISR 时，也要清空它的进度。
//
// Leader 的高水位是 ISR 与未决提案中所有成员 LEO 的最小值，只增不减；ISR 小于 MinISR 时不推进。
// SetState 和 HandleFetch 都要更新它。
//
//course:task
func (r *Replica) SetState(now time.Time, p cluster.Partition) {
	if p.Version <= r.state.Version {
		return
	}
	newEpoch := p.LeaderEpoch != r.state.LeaderEpoch
	if newEpoch {
		r.epochStart = r.LogEnd()
		r.followers = map[int32]*follower{}
	}
	for _, id := range p.Replicas {
		removed := slices.Contains(r.state.ISR, id) && !slices.Contains(p.ISR, id)
		if id != r.id && (newEpoch || removed) {
			r.followers[id] = &follower{logEnd: -1, caughtUp: now}
		}
	}
	r.state = p
	r.proposed = nil
	r.advanceHighWatermark()
}

//course:solution
func (r *Replica) advanceHighWatermark() {
	if r.state.Leader != r.id || len(r.state.ISR) < MinISR {
		return
	}
	lowest := r.LogEnd()
	for id, f := range r.followers {
		// The controller may already have accepted the proposal, and could elect any of its members.
		// Controller 可能已经接受了提案，其中任何成员都可能当选。
		if slices.Contains(r.state.ISR, id) || slices.Contains(r.proposed, id) {
			lowest = min(lowest, f.logEnd)
		}
	}
	r.highWatermark = max(r.highWatermark, lowest)
}

// Append sets the current leader epoch on the messages and appends them as one batch. It returns
// ErrNotLeader, or ErrNotEnoughReplicas if the ISR is smaller than MinISR.
//
// Append 给消息标上当前的 leader epoch，作为一个批次追加。不是 Leader 时返回 queue.ErrNotLeader；
// ISR 小于 MinISR 时返回 queue.ErrNotEnoughReplicas。
//
//course:task
func (r *Replica) Append(messages []queue.Message) (base int64, err error) {
	if r.state.Leader != r.id {
		return 0, queue.ErrNotLeader
	}
	if len(r.state.ISR) < MinISR {
		return 0, queue.ErrNotEnoughReplicas
	}
	for i := range messages {
		messages[i].LeaderEpoch = r.state.LeaderEpoch
	}
	return r.log.Append(messages)
}

// Committed reports whether messages that Append wrote in leaderEpoch, ending before offset end, can
// be acknowledged. It returns ErrNotLeader once that epoch is over.
//
// Committed 判断在 leaderEpoch 任内追加、结束于 end（不含）的消息能否向生产者确认。该任期已结束时返回 queue.ErrNotLeader。
//
//course:task
func (r *Replica) Committed(leaderEpoch int32, end int64) (bool, error) {
	if r.state.LeaderEpoch != leaderEpoch {
		return false, queue.ErrNotLeader // Those offsets may hold other messages by now; 这些 offset 上可能已是别的消息
	}
	return r.highWatermark >= end, nil
}

// Read serves a consumer like queue.Log.Read, but omits messages at or above the high watermark.
// It returns ErrNotLeader on a follower.
//
// Read 像 queue.Log.Read 一样供消费者读取，但不返回高水位及之后的消息。不是 Leader 时返回 queue.ErrNotLeader。
//
//course:task
func (r *Replica) Read(offset int64, limit int) ([]queue.Message, error) {
	if r.state.Leader != r.id {
		return nil, queue.ErrNotLeader
	}
	messages, err := r.log.Read(offset, limit)
	return slices.DeleteFunc(messages, func(m queue.Message) bool { return m.Offset >= r.highWatermark }), err
}

// HandleFetch serves a follower on the leader. It returns ErrNotLeader, or ErrFencedLeaderEpoch if
// the request is from another epoch. A broker that is not in Replicas also gets ErrNotLeader.
//   - The logs diverge if FindEpochEnd for req.LastEpoch finds another epoch or ends before
//     req.Offset. The response then has only that result.
//   - Otherwise req.Offset is the follower's progress, and the response has up to 1 MiB of batches
//     (disklog.Log.ReadBatches).
//   - The follower has caught up as of now if req.Offset is the log end offset. It has caught up as
//     of its previous fetch if req.Offset reaches what was the log end offset then.
//
// HandleFetch 在 Leader 上处理 Follower 的拉取。不是 Leader 返回 queue.ErrNotLeader；epoch 不同返回 queue.ErrFencedLeaderEpoch。
// 不在 Replicas 里的 Broker 来拉取，也返回 queue.ErrNotLeader。
//   - 用 req.LastEpoch 调用 FindEpochEnd：得到的 epoch 不同，或其结束位置小于 req.Offset，说明日志已分叉，响应里只带这个结果。
//   - 否则 req.Offset 就是该 Follower 的进度，响应里带最多 1 MiB 的批次（disklog.Log.ReadBatches）。
//   - req.Offset 等于当前 LEO，算作“此刻已追上”；达到它上一次拉取时的 LEO，算作“上一次拉取时已追上”。
//
//course:task
func (r *Replica) HandleFetch(now time.Time, req FetchRequest) (FetchResponse, error) {
	f := r.followers[req.Follower]
	if r.state.Leader != r.id || f == nil {
		return FetchResponse{}, queue.ErrNotLeader
	}
	if req.LeaderEpoch != r.state.LeaderEpoch {
		return FetchResponse{}, queue.ErrFencedLeaderEpoch
	}
	end, err := FindEpochEnd(r.log, req.LastEpoch)
	if err != nil {
		return FetchResponse{}, err
	}
	if end.Epoch != req.LastEpoch || end.Offset < req.Offset {
		return FetchResponse{Diverging: &end}, nil
	}
	if req.Offset == r.LogEnd() {
		f.caughtUp = now
	} else if req.Offset >= f.leaderEndAtLastFetch && f.lastFetch.After(f.caughtUp) {
		f.caughtUp = f.lastFetch
	}
	f.logEnd = req.Offset
	f.lastFetch = now
	f.leaderEndAtLastFetch = r.LogEnd()
	r.advanceHighWatermark()
	batches, err := r.log.ReadBatches(req.Offset, 1<<20)
	return FetchResponse{Batches: batches, HighWatermark: r.highWatermark}, err
}

// ApplyFetch handles the response to req on a follower, unless the leader epoch has changed since.
//   - For Diverging, it truncates to where that epoch ends in the leader's log or in its own,
//     whichever is lower.
//   - Otherwise it appends each batch as one batch, and advances its high watermark to the leader's,
//     but not beyond its own log end offset.
//
// ApplyFetch 在 Follower 上处理 req 的响应；如果 leader epoch 已经变了，就丢弃这个响应。
//   - 带 Diverging 时：该 epoch 在 Leader 和自己的日志中各有一个结束位置，截断到较小的那个。
//   - 否则逐个追加批次（保持批次边界），并把高水位推进到 Leader 的高水位，但不超过自己的 LEO。
//
//course:task
func (r *Replica) ApplyFetch(req FetchRequest, resp FetchResponse) error {
	if req.LeaderEpoch != r.state.LeaderEpoch {
		return nil
	}
	if resp.Diverging != nil {
		own, err := FindEpochEnd(r.log, resp.Diverging.Epoch)
		if err != nil {
			return err
		}
		return r.log.Truncate(min(own.Offset, resp.Diverging.Offset))
	}
	for _, messages := range resp.Batches {
		if _, err := r.log.Append(messages); err != nil {
			return err
		}
	}
	r.highWatermark = max(r.highWatermark, min(resp.HighWatermark, r.LogEnd()))
	return nil
}

// ProposeISR returns a proposal for AlterISR if this is the leader and its ISR should change. The
// ISR itself changes only in SetState; until then, the same proposal is returned again.
//   - A follower that has not caught up for more than MaxLag is out.
//   - Another one joins if it is alive and has reached both the high watermark and the offset at
//     which this leader epoch started.
//
// ProposeISR 在本副本是 Leader 且 ISR 需要调整时，返回交给 AlterISR 的提案。ISR 本身只在 SetState 中改变；
// 在那之前，每次调用都返回同一个提案。
//   - 超过 MaxLag 没追上的 Follower 不能留在（或加入）ISR。
//   - 其他 Follower 要加入，必须存活，且进度同时达到高水位和本任期开始时的 LEO。
//
//course:task
func (r *Replica) ProposeISR(now time.Time, alive func(int32) bool) (proposal cluster.Partition, ok bool) {
	if r.state.Leader != r.id {
		return proposal, false
	}
	if r.proposed == nil {
		isr := []int32{r.id}
		changed := false
		for _, id := range r.state.Replicas {
			f := r.followers[id]
			if f == nil {
				continue
			}
			member := slices.Contains(r.state.ISR, id)
			mayJoin := alive(id) && f.logEnd >= max(r.highWatermark, r.epochStart)
			inSync := now.Sub(f.caughtUp) <= MaxLag && (member || mayJoin)
			if inSync {
				isr = append(isr, id)
			}
			changed = changed || inSync != member
		}
		if !changed {
			return proposal, false
		}
		r.proposed = isr
	}
	proposal = r.state
	proposal.ISR = r.proposed
	return proposal, true
}
