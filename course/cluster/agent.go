package cluster

import (
	"context"
	"errors"

	"minikafka/course/queue"
)

// ControllerAPI is the active controller as a broker sees it. Any call can fail on the network.
//
// ControllerAPI 是 Broker 眼中的活跃 Controller。任何调用都可能因网络而失败。
type ControllerAPI interface {
	Register(ctx context.Context, id int32, address string) (epoch int, err error)
	Heartbeat(ctx context.Context, id int32, epoch int) error
	// Records returns the committed records after the first from.
	// Records 返回前 from 条之后已提交的记录。
	Records(ctx context.Context, from int) ([]Record, error)
}

// Agent keeps one broker registered and its metadata current. It is used by one goroutine.
//
// Agent 负责维持一个 Broker 的注册状态并同步元数据，只在一个 goroutine 中使用。
type Agent struct {
	ID         int32
	Address    string
	Controller ControllerAPI
	// Publish passes an image to the rest of the broker.
	// Publish 把 Image 交给 Broker 的其他部分。
	Publish func(*Image)

	epoch int // 0 while not registered; 未注册时为 0
	image Image
}

// Sync is called periodically. It registers if it has not yet, and otherwise sends a heartbeat; it
// registers again only after ErrStaleBrokerEpoch, in this call or the next. It then applies the new
// records and publishes the image, but never one whose Version is below the broker's epoch: such an
// image predates the registration and may still name this broker as a leader.
// It requests each record only once, and returns any other error of a.Controller.
//
// Sync 会被周期性调用。还没注册就注册，否则发心跳；只有收到 queue.ErrStaleBrokerEpoch 才重新注册（本次或下次调用均可）。
// 然后应用新记录并发布 Image，但不能发布 Version 小于本 Broker epoch 的 Image：它早于这次注册，可能还把本 Broker 当作 Leader。
// 每条记录只请求一次；a.Controller 的其他错误要原样返回。
//
//course:task
func (a *Agent) Sync(ctx context.Context) error {
	if a.epoch != 0 {
		err := a.Controller.Heartbeat(ctx, a.ID, a.epoch)
		if errors.Is(err, queue.ErrStaleBrokerEpoch) {
			a.epoch = 0
		} else if err != nil {
			return err
		}
	}
	if a.epoch == 0 {
		epoch, err := a.Controller.Register(ctx, a.ID, a.Address)
		if err != nil {
			return err
		}
		a.epoch = epoch
	}
	records, err := a.Controller.Records(ctx, a.image.Version)
	if err != nil || len(records) == 0 {
		return err
	}
	image := a.image.Apply(records...)
	a.image = *image
	if image.Version >= a.epoch {
		a.Publish(image)
	}
	return nil
}
