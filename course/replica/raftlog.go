package replica

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"minikafka/course/cluster"
	"minikafka/course/disklog"
	"minikafka/course/queue"
)

// raftLog is a cluster.MetadataLog replicated with etcd's Raft library. The library is a state
// machine without I/O. This file supplies its clock, disk and network. The voters never change and
// the log is never compacted.
//
// raftLog 是用 etcd 的 Raft 库复制的元数据日志。该库只是不做 I/O 的状态机，本文件为它提供时钟、磁盘和网络。投票成员固定，日志也不清理。
type raftLog struct {
	cluster.Committed
	node    raft.Node
	memory  *raft.MemoryStorage
	disk    *disklog.Log
	peers   *cluster.Peers
	outbox  map[uint64]chan []byte
	leader  atomic.Bool
	waiting sync.Map // proposal ID to chan bool; 提案 ID 到 chan bool
}

// proposal is the data of a Raft entry.
//
// proposal 是一条 Raft 日志的内容。
type proposal struct {
	ID      string
	At      int
	Records []cluster.Record
}

// The keys of the messages on disk.
//
// 磁盘上两类消息的 key。
const (
	entryKey = "entry"
	stateKey = "state"
)

func openRaftLog(o cluster.Options, peers *cluster.Peers, mux *http.ServeMux) (*raftLog, error) {
	disk, err := o.OpenLog("raft")
	if err != nil {
		return nil, err
	}
	l := &raftLog{memory: raft.NewMemoryStorage(), disk: disk, peers: peers, outbox: map[uint64]chan []byte{}}
	members := &raftpb.ConfState{}
	for id := range o.Nodes {
		if id <= 3 { // Further nodes are only brokers; 其余节点只当 Broker
			members.Voters = append(members.Voters, uint64(id))
			l.outbox[uint64(id)] = make(chan []byte, 64)
		}
	}
	// The library takes its initial voters from a snapshot, which is otherwise empty.
	// Raft 库从快照中读取初始的投票成员，所以先给它一个只有成员信息的空快照。
	err = l.memory.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{ConfState: members}})
	if err := errors.Join(err, cluster.Replay(disk, l.load)); err != nil {
		return nil, errors.Join(err, disk.Close())
	}
	l.node = raft.RestartNode(&raft.Config{
		ID:                        uint64(o.ID),
		Storage:                   l.memory,
		HeartbeatTick:             1,
		ElectionTick:              10,
		MaxSizePerMsg:             1 << 20,
		MaxInflightMsgs:           16,
		CheckQuorum:               true, // A leader that loses its majority steps down; 联系不上多数派的 Leader 主动退位
		PreVote:                   true, // A returning node does not disrupt the others; 失联的节点回来时不会打扰别人
		DisableProposalForwarding: true,
		Logger:                    &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
	})
	cluster.HandleRPC(mux, "raft", func(ctx context.Context, data []byte) (any, error) {
		var m raftpb.Message
		if err := proto.Unmarshal(data, &m); err != nil {
			return nil, err
		}
		return nil, l.node.Step(ctx, &m)
	})
	return l, nil
}

// load copies a message from the disk to memory. An entry replaces those at and after its index.
//
// load 把磁盘上的一条消息载入内存。一条日志会覆盖位置相同及更靠后的日志。
func (l *raftLog) load(m queue.Message) error {
	if string(m.Key) == stateKey {
		var state raftpb.HardState
		return errors.Join(proto.Unmarshal(m.Value, &state), l.memory.SetHardState(&state))
	}
	var entry raftpb.Entry
	if err := proto.Unmarshal(m.Value, &entry); err != nil {
		return err
	}
	return l.memory.Append([]*raftpb.Entry{&entry})
}

func (l *raftLog) Active() bool { return l.leader.Load() }

// Append returns ErrNotController if the outcome is a rejection or unknown.
//
// 提案被拒绝或结果未知时，Append 都返回 ErrNotController。
func (l *raftLog) Append(ctx context.Context, at int, records []cluster.Record) error {
	p := proposal{ID: rand.Text(), At: at, Records: records}
	data, err := json.Marshal(p)
	if err != nil {
		return err
	}
	accepted := make(chan bool, 1)
	l.waiting.Store(p.ID, accepted)
	defer l.waiting.Delete(p.ID)
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if l.node.Propose(ctx, data) == nil {
		select {
		case ok := <-accepted:
			if ok {
				return nil
			}
		case <-ctx.Done():
		}
	}
	return queue.ErrNotController
}

func (l *raftLog) run(ctx context.Context) error {
	defer l.disk.Close()
	defer l.node.Stop()
	defer l.leader.Store(false)
	for id, outbox := range l.outbox {
		go l.send(ctx, int32(id), outbox)
	}
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			l.node.Tick()
		case ready := <-l.node.Ready():
			// Votes and entries must be on disk before any message promises that they are.
			// 投票和日志必须先落盘，然后才能发消息告诉别的节点。
			if err := l.persist(ready); err != nil {
				return err
			}
			if err := errors.Join(l.enqueue(ready.Messages), l.apply(ready.CommittedEntries)); err != nil {
				return err
			}
			if ready.SoftState != nil {
				l.leader.Store(ready.RaftState == raft.StateLeader)
			}
			l.node.Advance()
		case <-ctx.Done():
			return nil
		}
	}
}

func (l *raftLog) persist(ready raft.Ready) (err error) {
	var messages []queue.Message
	add := func(key string, m proto.Message) {
		value, marshalErr := proto.Marshal(m)
		messages = append(messages, queue.Message{Key: []byte(key), Value: value})
		err = errors.Join(err, marshalErr, l.load(messages[len(messages)-1]))
	}
	for _, entry := range ready.Entries {
		add(entryKey, entry)
	}
	if !raft.IsEmptyHardState(ready.HardState) {
		add(stateKey, ready.HardState)
	}
	if err == nil && len(messages) > 0 {
		_, err = l.disk.Append(messages)
	}
	return err
}

// enqueue drops a message if its peer is far behind. Raft tolerates that, but a slow peer must not block the loop.
//
// 对方积压太多时，enqueue 直接丢弃消息。Raft 容忍丢消息，但慢节点不能卡住循环。
func (l *raftLog) enqueue(messages []*raftpb.Message) error {
	for _, m := range messages {
		data, err := proto.Marshal(m)
		if err != nil {
			return err
		}
		select {
		case l.outbox[m.GetTo()] <- data:
		default:
		}
	}
	return nil
}

// send keeps one request in flight per peer, so that requests do not pile up on a busy machine.
//
// send 对每个节点同时只发一个请求，这样机器繁忙时请求不会越积越多。
func (l *raftLog) send(ctx context.Context, to int32, outbox <-chan []byte) {
	for {
		select {
		case data := <-outbox:
			if _, err := cluster.Call[any](ctx, l.peers, to, "raft", data); err != nil {
				l.node.ReportUnreachable(uint64(to))
			}
		case <-ctx.Done():
			return
		}
	}
}

// apply checks each proposal's condition. All nodes see the same entries, so they agree.
//
// apply 检查每个提案的条件。各节点看到的日志相同，所以结论一致。
func (l *raftLog) apply(entries []*raftpb.Entry) error {
	for _, entry := range entries {
		if len(entry.Data) == 0 {
			continue // A new leader appends an empty entry; 新 Leader 会追加一条空日志
		}
		var p proposal
		if err := json.Unmarshal(entry.Data, &p); err != nil {
			return err
		}
		ok := l.Add(p.At, p.Records)
		if accepted, waiting := l.waiting.Load(p.ID); waiting {
			accepted.(chan bool) <- ok
		}
	}
	return nil
}
