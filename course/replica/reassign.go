package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"minikafka/course/api"
	"minikafka/course/cluster"
	"minikafka/course/placement"
	"minikafka/course/queue"
)

// ExecuteStep advances one step of stage 4's Plan, and is called until it is done. It returns the
// partition's next state, which may be p, and does not modify p.
//   - To add a broker, it appends it to Replicas only. The step is done once the broker is in the ISR.
//   - To remove one, it waits until there is a leader and the ISR has MinISR other members. It then
//     removes the broker from Replicas and the ISR, and replaces it as leader with a member of the ISR.
//     The step is done once p no longer has the broker.
//   - A change increases Version and LeaderEpoch by 1, so that the leader tracks the new followers.
//
// ExecuteStep 推进第 4 阶段 Plan 中的一步，会被反复调用直到 done。它返回分区的下一个状态（可以就是 p），不修改 p。
//   - 增加副本：只把它追加到 Replicas。等它进入 ISR，这一步才算完成。
//   - 删除副本：先等到分区有 Leader，且 ISR 中除它之外还有 MinISR 个成员；再把它移出 Replicas 和 ISR，
//     它若是 Leader，则由 ISR 的成员接任。传入的 p 中已没有它时，这一步才算完成。
//   - 只要有变更，Version 和 LeaderEpoch 都加 1，Leader 才会跟踪新的 Follower。
//
//course:task
func ExecuteStep(p cluster.Partition, step placement.Step) (next cluster.Partition, done bool) {
	isBroker := func(id int32) bool { return id == step.Broker }
	present := slices.Contains(p.Replicas, step.Broker)
	switch {
	case step.Add && present:
		return p, slices.Contains(p.ISR, step.Broker)
	case step.Add:
		p.Replicas = append(slices.Clone(p.Replicas), step.Broker)
	case !present:
		return p, true
	default:
		isr := slices.DeleteFunc(slices.Clone(p.ISR), isBroker)
		if p.Leader == api.NoLeader || len(isr) < MinISR {
			return p, false
		}
		p.Replicas = slices.DeleteFunc(slices.Clone(p.Replicas), isBroker)
		p.ISR = isr
		if p.Leader == step.Broker {
			p.Leader = isr[0]
		}
	}
	p.Version++
	p.LeaderEpoch++
	return p, false
}

type stepRequest struct {
	Topic string
	placement.Step
}

func handleStep(ctx context.Context, c *cluster.Controller, req stepRequest) (done bool, err error) {
	err = c.Update(ctx, func(im *cluster.Image) ([]cluster.Record, error) {
		p, exists := im.Partitions[queue.TopicPartition{Topic: req.Topic, Partition: int32(req.Partition)}]
		if !exists {
			return nil, queue.ErrUnknownTopicOrPartition
		}
		var next cluster.Partition
		if next, done = ExecuteStep(p, req.Step); next.Version == p.Version {
			return nil, nil
		}
		return []cluster.Record{{Partition: &next}}, nil
	})
	return done, err
}

// Reassign spreads every topic over the brokers, with your Reassign and Plan from stage 4, while
// clients keep working. Run one at a time. If it fails or takes more than a minute, call it again.
//
// Reassign 用你在第 4 阶段写的 Reassign 和 Plan，把所有 Topic 均匀迁移到 brokers 上，期间客户端照常工作。
// 同一时刻只能运行一个。失败或超过一分钟时，再调用一次即可。
func Reassign(ctx context.Context, node *cluster.Node, brokers []int32) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	brokers = slices.Compact(slices.Sorted(slices.Values(brokers)))
	for _, id := range brokers {
		if !node.Image().Alive(id) {
			return fmt.Errorf("broker %d is not alive: %w", id, queue.ErrInvalidRequest)
		}
	}
	for topic, partitions := range node.Describe().Topics {
		var current placement.Assignment
		var steps []placement.Step
		for i, p := range partitions {
			current = append(current, p.Replicas[:replicationFactor])
			for _, id := range p.Replicas[replicationFactor:] { // Left by an interrupted call; 上一次中断时留下的
				steps = append(steps, placement.Step{Partition: i, Broker: id})
			}
		}
		target, err := placement.Reassign(current, brokers)
		if err != nil {
			return err
		}
		for _, step := range append(steps, placement.Plan(current, target)...) {
			for done := false; !done; {
				done, err = cluster.CallController[bool](ctx, node.Peers, "step", stepRequest{topic, step})
				if !queue.Sleep(ctx, 50*time.Millisecond) {
					return fmt.Errorf("step %+v of %s: %w", step, topic, errors.Join(queue.ErrRequestTimedOut, err))
				}
			}
		}
	}
	return nil
}
