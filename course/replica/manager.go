package replica

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"minikafka/course/api"
	"minikafka/course/cluster"
	"minikafka/course/queue"
)

const replicationFactor = 3

// Run runs a node of stage 9: any of nodes 1 to 3 can become the controller, and topics have three replicas.
//
// Run 运行第 9 阶段的节点：节点 1 到 3 都可能成为 Controller，每个分区有三个副本。
func Run(ctx context.Context, o cluster.Options) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	peers := cluster.NewPeers(o)
	mux := http.NewServeMux()
	log, err := openRaftLog(o, peers, mux)
	if err != nil {
		return err
	}
	controller := cluster.NewController(log, Elect, o.SessionTimeout)
	m := &manager{ctx: ctx, options: o, peers: peers, replicas: map[queue.TopicPartition]*Replica{}}
	cluster.HandleRPC(mux, "fetch", m.handleFetch)
	cluster.HandleRPC(mux, "alter-isr", func(ctx context.Context, proposal cluster.Partition) (any, error) {
		return nil, controller.Update(ctx, func(im *cluster.Image) ([]cluster.Record, error) {
			return AlterISR(im, proposal)
		})
	})
	cluster.HandleRPC(mux, "step", func(ctx context.Context, req stepRequest) (bool, error) {
		return handleStep(ctx, controller, req)
	})
	node := &cluster.Node{
		Options: o, Peers: peers, Mux: mux, Controller: controller, Storage: m, ReplicationFactor: replicationFactor,
	}
	cluster.HandleRPC(mux, "reassign", func(ctx context.Context, brokers []int32) (any, error) {
		return nil, Reassign(ctx, node, brokers)
	})

	raftErr := make(chan error, 1)
	go func() {
		defer cancel()
		raftErr <- log.run(ctx)
	}()
	err = node.Run(ctx)
	cancel()
	return errors.Join(err, <-raftErr, m.close())
}

// manager is a cluster.Storage that drives a Replica for each partition of its node. One lock
// serializes all calls to them, and it is never held during a request to another node.
//
// manager 实现 cluster.Storage，驱动本节点上的各个 Replica。所有调用由一把锁串行化；请求其他节点时不持锁。
type manager struct {
	ctx     context.Context
	options cluster.Options
	peers   *cluster.Peers
	changed queue.Signal
	loops   sync.WaitGroup

	mu       sync.Mutex
	image    *cluster.Image
	replicas map[queue.TopicPartition]*Replica
}

func (m *manager) Changed() <-chan struct{} { return m.changed.Next() }

func (m *manager) Publish(im *cluster.Image) {
	defer m.changed.Broadcast()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.image = im
	for tp, p := range im.Partitions {
		if !slices.Contains(p.Replicas, m.options.ID) {
			m.remove(tp)
			continue
		}
		if m.replicas[tp] == nil {
			log, err := m.options.OpenLog(tp.String())
			if err != nil {
				slog.Error("failed to open log; the replica is offline", "partition", tp, "error", err)
				continue
			}
			if _, returning := m.replicas[tp]; !returning {
				m.loops.Go(func() { m.replicate(tp) })
			}
			m.replicas[tp] = NewReplica(m.options.ID, log)
		}
		m.replicas[tp].SetState(time.Now(), p)
	}
}

// remove deletes the replica of a partition that has been reassigned, if there is one.
//
// remove 删除已迁走的分区在本节点上的副本（如果有）。
func (m *manager) remove(tp queue.TopicPartition) {
	var err error
	if r := m.replicas[tp]; r != nil {
		err = r.log.Close()
		m.replicas[tp] = nil // Its loop stays, in case the partition returns; 循环保留，分区迁回来时继续用
	}
	if err := errors.Join(err, os.RemoveAll(filepath.Join(m.options.Dir, tp.String()))); err != nil {
		slog.Error("failed to delete a reassigned replica", "partition", tp, "error", err)
	}
}

// withReplica calls f under the lock.
//
// withReplica 持锁调用 f。
func (m *manager) withReplica(tp queue.TopicPartition, f func(*Replica) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.replicas[tp] == nil {
		return queue.ErrNotLeader
	}
	return f(m.replicas[tp])
}

// replicate polls for simplicity. Kafka's followers use long polling, like consumers.
//
// 为了简单，replicate 定时轮询。Kafka 的 Follower 和消费者一样使用长轮询。
func (m *manager) replicate(tp queue.TopicPartition) {
	for queue.Sleep(m.ctx, 20*time.Millisecond) {
		if err := errors.Join(m.fetchFromLeader(tp), m.maintainISR(tp)); err != nil {
			slog.Debug("replication failed", "node", m.options.ID, "partition", tp, "error", err)
		}
	}
}

func (m *manager) fetchFromLeader(tp queue.TopicPartition) error {
	var req FetchRequest
	var leader int32
	err := m.withReplica(tp, func(r *Replica) (err error) {
		leader = r.State().Leader
		req, err = r.NextFetch()
		return err
	})
	if err != nil || leader == m.options.ID || leader == api.NoLeader {
		return err
	}
	resp, err := cluster.Call[FetchResponse](m.ctx, m.peers, leader, "fetch", req)
	if err != nil {
		return err
	}
	return m.withReplica(tp, func(r *Replica) error { return r.ApplyFetch(req, resp) })
}

func (m *manager) maintainISR(tp queue.TopicPartition) error {
	var proposal cluster.Partition
	var ok bool
	err := m.withReplica(tp, func(r *Replica) error {
		proposal, ok = r.ProposeISR(time.Now(), m.image.Alive)
		return nil
	})
	if ok {
		_, err = cluster.CallController[any](m.ctx, m.peers, "alter-isr", proposal)
	}
	return err
}

func (m *manager) handleFetch(_ context.Context, req FetchRequest) (resp FetchResponse, err error) {
	err = m.withReplica(req.TopicPartition, func(r *Replica) (err error) {
		before := r.HighWatermark()
		resp, err = r.HandleFetch(time.Now(), req)
		if r.HighWatermark() != before {
			m.changed.Broadcast()
		}
		return err
	})
	return resp, err
}

// Append waits for the high watermark if acks is -1 (all).
//
// acks 为 -1（all）时，Append 要等高水位越过这些消息。
func (m *manager) Append(
	ctx context.Context, tp queue.TopicPartition, messages []queue.Message, acks int16,
) (base int64, err error) {
	var epoch int32
	err = m.withReplica(tp, func(r *Replica) (err error) {
		epoch = r.State().LeaderEpoch
		base, err = r.Append(messages)
		return err
	})
	for committed := acks != -1; err == nil && !committed; {
		changed := m.Changed()
		err = m.withReplica(tp, func(r *Replica) (err error) {
			committed, err = r.Committed(epoch, base+int64(len(messages)))
			return err
		})
		if err == nil && !committed {
			select {
			case <-changed:
			case <-ctx.Done():
				err = queue.ErrRequestTimedOut
			}
		}
	}
	return base, err
}

func (m *manager) Read(tp queue.TopicPartition, offset int64, limit int) (messages []queue.Message, err error) {
	err = m.withReplica(tp, func(r *Replica) (err error) {
		messages, err = r.Read(offset, limit)
		return err
	})
	return messages, err
}

func (m *manager) Offsets(tp queue.TopicPartition) (start, end int64, err error) {
	err = m.withReplica(tp, func(r *Replica) error {
		end = r.HighWatermark()
		return m.image.CheckLeader(m.options.ID, tp)
	})
	return 0, end, err
}

func (m *manager) Log(tp queue.TopicPartition) (log queue.Log, err error) {
	err = m.withReplica(tp, func(r *Replica) error {
		log = r.log
		return m.image.CheckLeader(m.options.ID, tp)
	})
	return log, err
}

func (m *manager) close() (err error) {
	m.loops.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range m.replicas {
		if r != nil {
			err = errors.Join(err, r.log.Close())
		}
	}
	clear(m.replicas)
	return err
}
