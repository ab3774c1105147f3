package cluster

import (
	"context"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"

	"minikafka/course/disklog"
	"minikafka/course/queue"
)

// OpenLog opens a log in the node's directory. It flushes every append.
//
// OpenLog 打开节点目录下的一份日志，每次追加都会刷盘。
func (o Options) OpenLog(name string) (*disklog.Log, error) {
	config := disklog.DefaultConfig()
	config.Sync = true
	return disklog.Open(filepath.Join(o.Dir, name), config)
}

// Run runs a node of stage 8: node 1 is the controller, and each partition has one replica.
//
// Run 运行第 8 阶段的节点：节点 1 是 Controller，每个分区只有一个副本。
func Run(ctx context.Context, o Options) error {
	file, err := o.OpenLog("metadata")
	if err != nil {
		return err
	}
	defer file.Close()
	log, err := OpenLocalLog(file, o.ID == 1)
	if err != nil {
		return err
	}
	storage := &unreplicated{options: o, logs: map[queue.TopicPartition]*disklog.Log{}}
	storage.Publish(&Image{})
	defer storage.close()
	node := &Node{
		Options:           o,
		Peers:             NewPeers(o),
		Mux:               http.NewServeMux(),
		Controller:        NewController(log, FirstReplica, o.SessionTimeout),
		Storage:           storage,
		ReplicationFactor: 1,
	}
	return node.Run(ctx)
}

// unreplicated is a Storage that serves the partitions that its node leads.
//
// unreplicated 是单副本的 Storage，只为本节点担任 Leader 的分区服务。
type unreplicated struct {
	options Options
	image   atomic.Pointer[Image]
	changed queue.Signal

	mu   sync.Mutex
	logs map[queue.TopicPartition]*disklog.Log
}

func (u *unreplicated) Publish(im *Image)        { u.image.Store(im) }
func (u *unreplicated) Changed() <-chan struct{} { return u.changed.Next() }

func (u *unreplicated) Log(tp queue.TopicPartition) (queue.Log, error) {
	if err := u.image.Load().CheckLeader(u.options.ID, tp); err != nil {
		return nil, err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.logs[tp] == nil {
		log, err := u.options.OpenLog(tp.String())
		if err != nil {
			return nil, err
		}
		u.logs[tp] = log
	}
	return u.logs[tp], nil
}

func (u *unreplicated) Append(_ context.Context, tp queue.TopicPartition, m []queue.Message, _ int16) (int64, error) {
	log, err := u.Log(tp)
	if err != nil {
		return 0, err
	}
	defer u.changed.Broadcast()
	return log.Append(m)
}

func (u *unreplicated) Read(tp queue.TopicPartition, offset int64, limit int) ([]queue.Message, error) {
	log, err := u.Log(tp)
	if err != nil {
		return nil, err
	}
	return log.Read(offset, limit)
}

func (u *unreplicated) Offsets(tp queue.TopicPartition) (start, end int64, err error) {
	log, err := u.Log(tp)
	if err != nil {
		return 0, 0, err
	}
	start, end = log.Offsets()
	return start, end, nil
}

func (u *unreplicated) close() {
	for _, log := range u.logs {
		log.Close()
	}
}
