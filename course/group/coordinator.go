package group

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/api"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

// Locator returns the ID and address of the broker that coordinates a group.
//
// Locator 返回某个组的协调器所在 Broker 的 ID 和地址。
type Locator func(ctx context.Context, group string) (id int32, address string, err error)

// Store holds committed offsets: in your OffsetStore, or from stage 8 in a partition.
//
// Store 保存已提交的 offset：存在你的 OffsetStore 里，或者从第 8 阶段起存在分区里。
type Store interface {
	Commit(ctx context.Context, group string, offsets Offsets) error
	Load(ctx context.Context, group string) (Offsets, error)
	// All includes the groups of other brokers.
	// All 也包括由其他 Broker 协调的组。
	All(ctx context.Context) (map[string]Offsets, error)
}

type fileStore struct{ file *OffsetStore }

func (s fileStore) All(context.Context) (map[string]Offsets, error) { return s.file.All(), nil }

func (s fileStore) Load(_ context.Context, group string) (Offsets, error) {
	return s.file.All()[group], nil
}

func (s fileStore) Commit(_ context.Context, group string, offsets Offsets) error {
	return s.file.Commit(group, offsets)
}

// Coordinator connects the group APIs to a Group for each group and to the Store.
//
// Coordinator（协调器）把组相关的 API 接到各个 Group 状态机和 Store 上。
type Coordinator struct {
	Locate   Locator
	Store    Store
	brokerID int32

	mu     sync.Mutex
	groups map[string]*Group
}

// NewCoordinator returns the coordinator of a broker. It serves the groups that locate maps to it.
//
// NewCoordinator 返回一个 Broker 的协调器，它只负责 locate 分给它的组。
func NewCoordinator(brokerID int32, locate Locator, store Store) *Coordinator {
	return &Coordinator{brokerID: brokerID, Locate: locate, Store: store, groups: map[string]*Group{}}
}

// NewSingleCoordinator returns the coordinator of a standalone broker.
//
// NewSingleCoordinator 返回单机 Broker 的协调器。
func NewSingleCoordinator(address string, store *OffsetStore) *Coordinator {
	self := func(context.Context, string) (int32, string, error) { return api.SingleBrokerID, address, nil }
	return NewCoordinator(api.SingleBrokerID, self, fileStore{store})
}

// Register adds the group APIs to router.
//
// Register 把组相关的 API 注册到 router。
func (c *Coordinator) Register(router *wire.Router) {
	wire.Handle(router, 0, 2, c.findCoordinator)
	wire.Handle(router, 0, 3, c.joinGroup)
	wire.Handle(router, 0, 2, c.syncGroup)
	wire.Handle(router, 0, 2, c.heartbeat)
	wire.Handle(router, 0, 2, c.leaveGroup)
	wire.Handle(router, 1, 6, c.offsetCommit)
	wire.Handle(router, 1, 5, c.offsetFetch)
}

// Run expires members until ctx is done.
//
// Run 定期移除超时的成员，直到 ctx 结束。
func (c *Coordinator) Run(ctx context.Context) {
	for queue.Sleep(ctx, 100*time.Millisecond) {
		c.mu.Lock()
		for name, g := range c.groups {
			now := time.Now()
			if id, _, err := c.Locate(ctx, name); err != nil || id != c.brokerID {
				// The group has moved. Its members here must not outlast that, in case it moves back.
				// 这个组已改由别的 Broker 协调。让留在这里的成员全部过期，以免它迁回来时旧成员还在。
				now = now.AddDate(1, 0, 0)
			}
			g.Tick(now)
			if g.Describe().State == Empty {
				delete(c.groups, name) // Its offsets stay in the store; 它的 offset 仍保留在 store 里
			}
		}
		c.mu.Unlock()
	}
}

// Describe returns a summary of a group.
//
// Describe 返回某个组的概况。
func (c *Coordinator) Describe(name string) Description {
	c.mu.Lock()
	defer c.mu.Unlock()
	if g, exists := c.groups[name]; exists {
		return g.Describe()
	}
	return Description{State: Empty}
}

// Committed returns the committed offsets, by group, or nil if the Store fails.
//
// Committed 返回各组已提交的 offset；Store 出错时返回 nil。
func (c *Coordinator) Committed() map[string]Offsets {
	all, _ := c.Store.All(context.Background())
	return all
}

// withGroup calls f under the lock, if this broker coordinates the group.
//
// withGroup 在本 Broker 是该组的协调器时，持锁调用 f。
func (c *Coordinator) withGroup(ctx context.Context, name string, f func(*Group) error) error {
	id, _, err := c.Locate(ctx, name)
	if err != nil {
		return err
	}
	if id != c.brokerID {
		return queue.ErrNotCoordinator
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.groups[name] == nil {
		c.groups[name] = NewGroup()
	}
	return f(c.groups[name])
}

// await starts a request under the lock and waits for its result without the lock.
//
// await 持锁发起请求，释放锁之后再等待结果。
func await[R any](ctx context.Context, c *Coordinator, name string, start func(*Group) <-chan R) (result R, err error) {
	var pending <-chan R
	err = c.withGroup(ctx, name, func(g *Group) error {
		pending = start(g)
		return nil
	})
	if err != nil {
		return result, err
	}
	select {
	case result = <-pending:
		return result, nil
	case <-ctx.Done():
		return result, queue.ErrCoordinatorNotAvailable
	}
}

func (c *Coordinator) findCoordinator(ctx context.Context, req *kmsg.FindCoordinatorRequest) (kmsg.Response, error) {
	if req.CoordinatorType != 0 { // Transactions are not supported; 不支持事务
		return &kmsg.FindCoordinatorResponse{ErrorCode: queue.Code(queue.ErrInvalidRequest)}, nil
	}
	id, address, err := c.Locate(ctx, req.CoordinatorKey)
	host, port := api.SplitAddress(address)
	return &kmsg.FindCoordinatorResponse{ErrorCode: queue.Code(err), NodeID: id, Host: host, Port: port}, nil
}

func (c *Coordinator) joinGroup(ctx context.Context, req *kmsg.JoinGroupRequest) (kmsg.Response, error) {
	join := JoinRequest{
		MemberID:         req.MemberID,
		SessionTimeout:   time.Duration(req.SessionTimeoutMillis) * time.Millisecond,
		RebalanceTimeout: time.Duration(req.RebalanceTimeoutMillis) * time.Millisecond,
	}
	if req.Version == 0 {
		join.RebalanceTimeout = join.SessionTimeout
	}
	for _, p := range req.Protocols {
		join.Protocols = append(join.Protocols, Protocol{Name: p.Name, Metadata: p.Metadata})
	}
	result, err := await(ctx, c, req.Group, func(g *Group) <-chan JoinResult { return g.Join(time.Now(), join) })
	if err == nil {
		err = result.Err
	}
	resp := &kmsg.JoinGroupResponse{
		ErrorCode:  queue.Code(err),
		Generation: result.Generation,
		Protocol:   &result.Protocol,
		LeaderID:   result.LeaderID,
		MemberID:   result.MemberID,
	}
	for id, metadata := range result.Members {
		resp.Members = append(resp.Members, kmsg.JoinGroupResponseMember{MemberID: id, ProtocolMetadata: metadata})
	}
	return resp, nil
}

func (c *Coordinator) syncGroup(ctx context.Context, req *kmsg.SyncGroupRequest) (kmsg.Response, error) {
	assignments := map[string][]byte{}
	for _, a := range req.GroupAssignment {
		assignments[a.MemberID] = a.MemberAssignment
	}
	result, err := await(ctx, c, req.Group, func(g *Group) <-chan SyncResult {
		return g.Sync(time.Now(), req.MemberID, req.Generation, assignments)
	})
	if err == nil {
		err = result.Err
	}
	return &kmsg.SyncGroupResponse{ErrorCode: queue.Code(err), MemberAssignment: result.Assignment}, nil
}

func (c *Coordinator) heartbeat(ctx context.Context, req *kmsg.HeartbeatRequest) (kmsg.Response, error) {
	err := c.withGroup(ctx, req.Group, func(g *Group) error {
		return g.Heartbeat(time.Now(), req.MemberID, req.Generation)
	})
	return &kmsg.HeartbeatResponse{ErrorCode: queue.Code(err)}, nil
}

func (c *Coordinator) leaveGroup(ctx context.Context, req *kmsg.LeaveGroupRequest) (kmsg.Response, error) {
	err := c.withGroup(ctx, req.Group, func(g *Group) error { return g.Leave(time.Now(), req.MemberID) })
	return &kmsg.LeaveGroupResponse{ErrorCode: queue.Code(err)}, nil
}

func (c *Coordinator) offsetCommit(ctx context.Context, req *kmsg.OffsetCommitRequest) (kmsg.Response, error) {
	offsets := Offsets{}
	for _, topic := range req.Topics {
		for _, p := range topic.Partitions {
			offsets[queue.TopicPartition{Topic: topic.Topic, Partition: p.Partition}] = p.Offset
		}
	}
	// The check and the write share the lock, so no rebalance can complete between them.
	// 检查和写入在同一次加锁内完成，所以两者之间不可能完成一次 Rebalance。
	err := c.withGroup(ctx, req.Group, func(g *Group) error {
		if err := g.CheckCommit(req.MemberID, req.Generation); err != nil {
			return err
		}
		return c.Store.Commit(ctx, req.Group, offsets)
	})
	resp := kmsg.NewPtrOffsetCommitResponse()
	for _, topic := range req.Topics {
		result := kmsg.OffsetCommitResponseTopic{Topic: topic.Topic}
		for _, p := range topic.Partitions {
			entry := kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: queue.Code(err)}
			result.Partitions = append(result.Partitions, entry)
		}
		resp.Topics = append(resp.Topics, result)
	}
	return resp, nil
}

func (c *Coordinator) offsetFetch(ctx context.Context, req *kmsg.OffsetFetchRequest) (kmsg.Response, error) {
	var committed Offsets
	err := c.withGroup(ctx, req.Group, func(*Group) (err error) {
		committed, err = c.Store.Load(ctx, req.Group)
		return err
	})
	if req.Topics == nil { // A null array asks for all partitions; null 数组表示全部分区
		byTopic := map[string][]int32{}
		for tp := range committed {
			byTopic[tp.Topic] = append(byTopic[tp.Topic], tp.Partition)
		}
		for topic, partitions := range byTopic {
			req.Topics = append(req.Topics, kmsg.OffsetFetchRequestTopic{Topic: topic, Partitions: partitions})
		}
	}
	resp := &kmsg.OffsetFetchResponse{ErrorCode: queue.Code(err)}
	for _, topic := range req.Topics {
		result := kmsg.OffsetFetchResponseTopic{Topic: topic.Topic}
		for _, p := range topic.Partitions {
			offset, exists := committed[queue.TopicPartition{Topic: topic.Topic, Partition: p}]
			if !exists {
				offset = -1
			}
			result.Partitions = append(result.Partitions, kmsg.OffsetFetchResponseTopicPartition{
				Partition: p, Offset: offset, LeaderEpoch: -1, ErrorCode: resp.ErrorCode,
			})
		}
		resp.Topics = append(resp.Topics, result)
	}
	return resp, nil
}
