package fsm

import (
	"fmt"
	"slices"
	"testing"

	"minikafka/internal/server/metadata"
)

// A failure message explains the wrong result of chooseLeader and its consequence.
func TestLeaderLessons(t *testing.T) {
	for _, c := range []struct {
		isr, elr, last []int32 // subsets of replicas 1, 2 and 3
		alive          []int32
		old            int32
		election       electionType
		want           int32
		unclean        bool
	}{
		{isr: []int32{1, 3}, alive: []int32{2, 3}, old: 1, want: 3},
		{isr: []int32{1, 2, 3}, alive: []int32{1, 2, 3}, old: 2, want: 2},
		{isr: []int32{1, 2, 3}, alive: []int32{1, 2, 3}, old: 2, election: electPreferred, want: 1},
		{isr: []int32{2, 3}, alive: []int32{1, 2, 3}, old: 3, election: electPreferred, want: 3},
		{elr: []int32{3}, alive: []int32{2, 3}, old: metadata.NoLeader, want: 3},
		{isr: []int32{1}, alive: []int32{2, 3}, old: 1, want: metadata.NoLeader},
		{isr: []int32{1}, alive: []int32{2, 3}, old: 1, election: electUnclean, want: 2, unclean: true},
		{last: []int32{3}, alive: []int32{2, 3}, old: metadata.NoLeader, want: 3, unclean: true},
		// The ELR does not count while the ISR has a member, even an unavailable one.
		{isr: []int32{3}, elr: []int32{1}, alive: []int32{1, 3}, old: 2, want: 3},
		{isr: []int32{2}, elr: []int32{1}, alive: []int32{1, 2}, old: 2, election: electPreferred, want: 2},
		{isr: []int32{1}, elr: []int32{2}, alive: []int32{2}, old: 1, want: metadata.NoLeader},
	} {
		replicas := []int32{1, 2, 3}
		old := metadata.Partition{Replicas: replicas, ISR: c.isr, ELR: c.elr, LastKnownELR: c.last, Leader: c.old}
		change := &partitionChange{
			target: old, election: c.election, elrEnabled: true,
			isAvailable: func(id int32) bool { return slices.Contains(c.alive, id) },
		}
		got := change.chooseLeader(&old)
		if got == c.want && change.uncleanLeader == c.unclean {
			continue
		}
		t.Fatalf(
			"replicas %v, ISR %v, ELR %v, LastKnownELR %v, election %s, available replicas %v, previous leader: %s.\n"+
				"Want %s with uncleanLeader=%t, got %s with uncleanLeader=%t.\n"+
				"副本 %[1]v，ISR %[2]v，ELR %[3]v，LastKnownELR %[4]v，选举类型 %[5]s，可用的副本 %[6]v，原 Leader：%[7]s。\n"+
				"应选出 %[8]s（uncleanLeader=%[9]t），实际是 %[10]s（uncleanLeader=%[11]t）。\n%[12]s",
			replicas, c.isr, c.elr, c.last, []string{"electAny", "electPreferred", "electUnclean"}[c.election], c.alive,
			formatLeader(c.old),
			formatLeader(c.want), c.unclean, formatLeader(got), change.uncleanLeader,
			explainWrongLeader(change, c.old, got, c.want))
	}
}

func formatLeader(id int32) string {
	if id == metadata.NoLeader {
		return "NoLeader"
	}
	return fmt.Sprint("broker ", id)
}

// explainWrongLeader describes the consequence of electing got instead of want.
func explainWrongLeader(c *partitionChange, old, got, want int32) string {
	complete := append(slices.Clone(c.target.ISR), c.target.ELR...)
	switch {
	case got == want:
		return "uncleanLeader must be set exactly when the new leader may lack committed records. " +
			"Followers truncate the records that it lacks.\n" +
			"当且仅当新 Leader 可能缺少已提交的消息时，才设置 uncleanLeader。Follower 会截掉它缺少的那些消息。"
	case got == metadata.NoLeader:
		return "The partition would be offline although a replica is eligible to lead it.\n" +
			"明明有副本可以当选，分区却会离线。"
	case !c.isAvailable(got):
		return "The elected leader is unavailable, so clients could not produce or fetch.\n" +
			"选出的 Leader 不可用，客户端既不能生产也不能消费。"
	case len(c.target.ISR) > 0 && slices.Contains(c.target.ELR, got):
		return "An ELR member may lead only if the ISR is empty. It is out of sync, so the ISR members " +
			"would truncate records that were acknowledged with acks=1.\n" +
			"只有 ISR 为空时才能从 ELR 中选。ELR 成员已经落后，ISR 成员会跟着它截掉以 acks=1 确认过的消息。"
	case want == metadata.NoLeader:
		return "No available replica has all committed records. " +
			"They would be lost although unclean leader election is disabled.\n" +
			"可用的副本都没有全部已提交的消息。明明没有开启 unclean 选举，这些消息却会丢失。"
	case !slices.Contains(complete, got):
		return "The elected leader lacks acknowledged records, " +
			"and the other replicas would truncate their logs to match it.\n" +
			"选出的 Leader 缺少已确认的消息，其他副本还会跟着它截断。"
	case want == old:
		return "All clients would have to discover a new leader although the current leader is healthy.\n" +
			"现任 Leader 明明是健康的，所有客户端却都得重新查找 Leader。"
	}
	return "Ignoring the replica order would distribute leadership unevenly across the brokers.\n" +
		"不按副本顺序选，Leader 在各 Broker 之间就会分布不均。"
}

func TestELRIgnoresAddingReplicas(t *testing.T) {
	for _, c := range []struct{ adding, wantELR []int32 }{
		{adding: []int32{2, 3}}, // The leader keeps committing, so replica 2 becomes stale.
		{adding: []int32{3}, wantELR: []int32{2}},
	} {
		old := metadata.Partition{Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2}, Adding: c.adding, Leader: 1}
		change := &partitionChange{target: old, elrEnabled: true, minISR: 2}
		change.removeFromISR(2).updateELR(&old)
		if !slices.Equal(change.target.ELR, c.wantELR) {
			t.Errorf("adding %v: got ELR %v, want %v", c.adding, change.target.ELR, c.wantELR)
		}
	}
}
