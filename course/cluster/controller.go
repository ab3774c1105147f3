package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"minikafka/course/placement"
	"minikafka/course/queue"
)

// Controller makes all changes to the metadata. Its methods decide inside Update.
//
// Controller 负责元数据的一切变更。它的各个方法都在 Update 里做决定。
type Controller struct {
	log            MetadataLog
	elect          Elector
	sessionTimeout time.Duration

	mu    sync.Mutex
	image *Image
	// The last registration or heartbeat of each broker. It is not in the log, so it is empty when
	// a controller becomes active. Use it only inside Update.
	// 各 Broker 最近一次注册或心跳的时间。它不写入日志，所以 Controller 刚上任时是空的。只能在 Update 内访问。
	lastContact map[int32]time.Time
}

// NewController returns a controller that replays log.
//
// NewController 返回从 log 重放状态的 Controller。
func NewController(log MetadataLog, elect Elector, sessionTimeout time.Duration) *Controller {
	return &Controller{
		log: log, elect: elect, sessionTimeout: sessionTimeout, image: &Image{}, lastContact: map[int32]time.Time{},
	}
}

// Update calls decide with the current image, under a lock, and commits the records atomically.
// It returns the error of decide, or ErrNotController if this controller is not the active one.
//
// Update 持锁调用 decide 并传入最新的 Image，再把返回的记录原子地提交。它返回 decide 的错误；
// 本节点不是活跃 Controller 时返回 ErrNotController。
func (c *Controller) Update(ctx context.Context, decide func(*Image) ([]Record, error)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.log.Active() {
		clear(c.lastContact)
		return queue.ErrNotController
	}
	if committed := c.log.Read(c.image.Version); len(committed) > 0 {
		c.image = c.image.Apply(committed...)
	}
	records, err := decide(c.image)
	if err != nil || len(records) == 0 {
		return err
	}
	return c.log.Append(ctx, c.image.Version, records)
}

// Register starts a session and returns the broker's new epoch: the Version of the image that
// results from this call's records. If the broker is still alive, it has restarted, so Register
// first fences it as ExpireSessions does. It then unfences it and runs the elections with c.elect.
//
// Register 开始一个会话，返回该 Broker 的新 epoch，其值为本次所有记录生效后 Image 的 Version。如果该 Broker 仍被
// 视为存活，说明它重启过，要先像 ExpireSessions 那样隔离它。然后解除隔离，并用 c.elect 重新选举。
//
//course:task
func (c *Controller) Register(ctx context.Context, now time.Time, id int32, address string) (epoch int, err error) {
	err = c.Update(ctx, func(im *Image) ([]Record, error) {
		var records []Record
		if im.Alive(id) {
			records = c.fence(im, id)
		}
		b := &Broker{ID: id, Address: address}
		records = append(records, Record{Broker: b})
		records = append(records, im.Apply(records...).Elections(c.elect)...)
		epoch = im.Version + len(records)
		b.Epoch = epoch
		c.lastContact[id] = now
		return records, nil
	})
	return epoch, err
}

//course:solution
func (c *Controller) fence(im *Image, ids ...int32) []Record {
	var records []Record
	for _, id := range ids {
		b := im.Brokers[id]
		b.Fenced = true
		records = append(records, Record{Broker: &b})
	}
	return append(records, im.Apply(records...).Elections(c.elect)...)
}

// Heartbeat renews a session without writing a record. It returns ErrStaleBrokerEpoch unless the
// broker is alive and has that epoch.
//
// Heartbeat 为会话续期，不写任何记录。Broker 不存活或 epoch 不符时返回 queue.ErrStaleBrokerEpoch。
//
//course:task
func (c *Controller) Heartbeat(ctx context.Context, now time.Time, id int32, epoch int) error {
	return c.Update(ctx, func(im *Image) ([]Record, error) {
		if !im.Alive(id) || im.Brokers[id].Epoch != epoch {
			return nil, queue.ErrStaleBrokerEpoch
		}
		c.lastContact[id] = now
		return nil, nil
	})
}

// ExpireSessions fences the live brokers without contact for more than c.sessionTimeout, and then runs
// the elections once. For a broker that has not contacted this controller yet, the session starts now.
//
// ExpireSessions 隔离超过 c.sessionTimeout 没有联系的存活 Broker，然后统一选举一次。
// 对于还没联系过本 Controller 的 Broker，会话从 now 开始计时。
//
//course:task
func (c *Controller) ExpireSessions(ctx context.Context, now time.Time) error {
	return c.Update(ctx, func(im *Image) ([]Record, error) {
		var expired []int32
		for id := range im.Brokers {
			if _, known := c.lastContact[id]; !known {
				c.lastContact[id] = now
			}
			if im.Alive(id) && now.Sub(c.lastContact[id]) > c.sessionTimeout {
				expired = append(expired, id)
			}
		}
		if len(expired) == 0 {
			return nil, nil
		}
		return c.fence(im, expired...), nil
	})
}

// CreateTopic places a topic on the live brokers with placement.Place. All replicas start in the
// ISR, and the first leads. It returns ErrTopicAlreadyExists, or the error of Place or ValidateTopic.
//
// CreateTopic 用 placement.Place 把 Topic 分配到存活的 Broker 上。起初所有副本都在 ISR 中，第一个是 Leader。
// 可能返回 queue.ErrTopicAlreadyExists，或 Place、queue.ValidateTopic 的错误。
//
//course:task
func (c *Controller) CreateTopic(ctx context.Context, name string, partitions int32, replicas int) error {
	if err := queue.ValidateTopic(name, partitions); err != nil {
		return err
	}
	return c.Update(ctx, func(im *Image) ([]Record, error) {
		if im.PartitionCount(name) > 0 {
			return nil, queue.ErrTopicAlreadyExists
		}
		live := slices.DeleteFunc(slices.Sorted(maps.Keys(im.Brokers)), func(id int32) bool { return !im.Alive(id) })
		assignment, err := placement.Place(live, int(partitions), replicas)
		var records []Record
		for p, ids := range assignment {
			tp := queue.TopicPartition{Topic: name, Partition: int32(p)}
			records = append(records, Record{
				Partition: &Partition{TopicPartition: tp, Replicas: ids, ISR: ids, Leader: ids[0]},
			})
		}
		return records, err
	})
}
