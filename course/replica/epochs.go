package replica

import "minikafka/course/queue"

// EpochEnd says that the messages of Epoch end before Offset.
//
// EpochEnd 表示 Epoch 任内的消息结束于 Offset（不含）。
type EpochEnd struct {
	Epoch  int32
	Offset int64
}

// FindEpochEnd returns the largest leader epoch in log that is at most epoch, and the offset after
// its last message. If there is none, it returns epoch -1 and offset 0. The log starts at offset 0,
// and its epochs never decrease. It is called for every fetch, so it must not read the whole log.
//
// FindEpochEnd 返回 log 中不大于 epoch 的最大 leader epoch，以及该 epoch 最后一条消息之后的 offset；没有则返回
// {-1, 0}。日志从 0 开始，epoch 单调不减。每次拉取都会调用它，所以不能把日志整个读一遍。
//
//course:task
func FindEpochEnd(log queue.Log, epoch int32) (EpochEnd, error) {
	// Messages below found.Offset have at most the epoch, and those from high on have a larger one.
	// 不变式：found.Offset 之前的消息，epoch 都不大于所求的值；从 high 起都更大。
	found := EpochEnd{Epoch: -1}
	_, high := log.Offsets()
	for probe := high - 1; found.Offset < high; probe = (found.Offset + high) / 2 { // Try the end first; 先试末尾
		messages, err := log.Read(probe, 1)
		if err != nil {
			return EpochEnd{}, err
		}
		if messages[0].LeaderEpoch <= epoch {
			found = EpochEnd{Epoch: messages[0].LeaderEpoch, Offset: probe + 1}
		} else {
			high = probe
		}
	}
	return found, nil
}
