package coord

import (
	"context"

	"minikafka/course/group"
)

// SyncGroup copies a group's position in the mirrored partition from the source cluster to the
// target cluster, with Translate and group.NoMembership. It does nothing if the source has no
// committed offset, and never moves the target's offset backwards: the group may have failed over.
// It returns the error of any step, such as a commit that is rejected because the group has members.
//
// SyncGroup 把一个组在被镜像分区上的进度，从源集群同步到目标集群，要用到 Translate 和 group.NoMembership。
// 源上没有已提交的 offset 就什么也不做。这个组可能已经切换过去了，所以不能让目标上的 offset 倒退。
// 各步的错误都要返回，比如该组在目标上有成员，提交被协调器拒绝。
//
//course:task
func (m Mirror) SyncGroup(ctx context.Context, name string) error {
	source := &group.Session{Client: m.Source.Client, Group: name, Topic: m.Source.Topic}
	target := &group.Session{Client: m.Target.Client, Group: name, Topic: m.Target.Topic}
	offsets, err := source.Committed(ctx)
	committed, exists := offsets[m.Source.Partition]
	if err != nil || !exists {
		return err
	}
	translated, err := m.Translate(ctx, committed)
	if err != nil {
		return err
	}
	if offsets, err = target.Committed(ctx); err != nil {
		return err
	}
	if current, exists := offsets[m.Target.Partition]; exists && current >= translated {
		return nil
	}
	return target.Commit(ctx, group.NoMembership, map[int32]int64{m.Target.Partition: translated})
}
