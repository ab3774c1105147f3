package stage04

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"minikafka/course/checks/check"
	"minikafka/course/placement"
	"minikafka/course/queue"
)

var ids = []int32{11, 5, 42, 7, 30, 2, 19}

// load validates an assignment and returns the replica and leader counts of the brokers.
//
// load 校验分配方案，并返回各 Broker 的副本数和 Leader 数。
func load(t *testing.T, a placement.Assignment, brokers []int32, partitions, replicas int) (all, leaders []int) {
	t.Helper()
	check.Equal(t, len(a), partitions,
		"Every partition needs replicas, or its messages have nowhere to go.", "每个分区都要有副本，否则它的消息无处可存。")
	all = make([]int, len(brokers))
	leaders = make([]int, len(brokers))
	for _, list := range a {
		check.True(t, len(list) == replicas && len(slices.Compact(slices.Sorted(slices.Values(list)))) == replicas,
			"A partition needs all its replicas on different brokers, or one failure destroys several copies.",
			"副本数要够，且必须在不同 Broker 上，否则一次故障会同时毁掉多份。",
			check.Want("the requested number of distinct brokers / 数量足够且互不相同的 Broker"), list)
		for _, id := range list {
			check.True(t, slices.Contains(brokers, id),
				"A replica is on a broker that does not exist. That copy would never be made.",
				"副本被放到了不存在的 Broker 上。这份副本永远建不起来。",
				check.Want("one of the given brokers / 给定的 Broker 之一"), id)
			all[slices.Index(brokers, id)]++
		}
		leaders[slices.Index(brokers, list[0])]++
	}
	return all, leaders
}

func spread(counts []int) int { return slices.Max(counts) - slices.Min(counts) }

// expectPure calls a function repeatedly, and checks that neither its result nor its arguments change.
//
// expectPure 反复调用一个函数，检查它的结果和入参都没有变化。
func expectPure(t *testing.T, name string, call func() any, arguments ...any) {
	t.Helper()
	before := fmt.Sprintf("%v", arguments)
	first := fmt.Sprint(call())
	check.Equal(t, arguments, before, name+" must not modify or sort its arguments, which the caller still uses.",
		name+" 不能修改入参，也不能就地排序，调用方还在用它们。")
	for range 50 { // A small map often repeats its order; 小 map 的遍历顺序常常碰巧相同
		check.Equal(t, call(), first,
			name+" must return equal results for equal input, or a repeated call moves data again. "+
				"Does it range over a map, or use random numbers?",
			name+" 对相同的输入必须给出相同的结果，否则再算一次就又要搬数据。是不是遍历了 map，或者用了随机数？")
	}
}

func TestPlace(t *testing.T) {
	for n := 1; n <= len(ids); n++ {
		for replicas := 1; replicas <= n; replicas++ {
			for partitions := 1; partitions <= 30; partitions++ {
				check.Arguments(t, "brokers=%v partitions=%d replicas=%d", ids[:n], partitions, replicas)
				a, err := placement.Place(ids[:n], partitions, replicas)
				check.OK(t, err)
				all, leaders := load(t, a, ids[:n], partitions, replicas)
				check.True(t, spread(leaders) <= 1 && spread(all) <= replicas,
					"One broker would get more than its share of traffic or data.", "流量或数据会向某个 Broker 倾斜。",
					check.Want("even leader and replica counts / Leader 数和副本数均衡"), a)
			}
		}
	}
	check.ClearArguments()
	check.Equal(t, ids, "[11 5 42 7 30 2 19]", "Place must not reorder its argument, which the caller still uses.",
		"Place 不能改变入参的顺序，调用方还在用它。")
	for _, replicas := range []int{2, 3} {
		check.Arguments(t, "replicas=%d", replicas)
		a, err := placement.Place(ids[:4], 24, replicas)
		check.OK(t, err)
		pairs := map[string]bool{}
		for _, list := range a {
			pairs[fmt.Sprint(list[:2])] = true
		}
		check.Equal(t, len(pairs), 12,
			"When a broker fails, its leaderships must spread over all the others, or one of them is overloaded.",
			"一个 Broker 宕机后，它的 Leader 应分散到其余所有 Broker，而不是压到同一个上，否则那个 Broker 会过载。")
	}
	for _, replicas := range []int{-1, 0, 3} {
		check.Arguments(t, "brokers=%v replicas=%d", ids[:2], replicas)
		_, err := placement.Place(ids[:2], 1, replicas)
		check.Is(t, err, queue.ErrInvalidReplicationFactor,
			"The request cannot be met. Without an error, the topic has fewer copies than its owner expects.",
			"这个副本数无法满足。不报错的话，用户会误以为副本是够的。")
	}
}

func TestPlaceIsPure(t *testing.T) {
	brokers := slices.Clone(ids)
	expectPure(t, "Place", func() any { return fmt.Sprint(placement.Place(brokers, 10, 3)) }, brokers)
}

func TestReassign(t *testing.T) {
	for _, brokers := range [][]int32{ids[:5], ids[:6], ids[:7], ids[1:5], ids[1:6]} {
		check.Arguments(t, "60 partitions, 3 replicas, from %v to brokers=%v", ids[:5], brokers)
		current, err := placement.Place(ids[:5], 60, 3)
		check.OK(t, err)
		before := fmt.Sprint(current)
		target, err := placement.Reassign(current, slices.Clone(brokers))
		check.OK(t, err)
		check.Equal(t, current, before, "Reassign modified its input, so no plan can be computed from it.",
			"Reassign 修改了入参，之后就算不出迁移计划了。")
		all, _ := load(t, target, brokers, 60, 3)
		check.True(t, spread(all) <= 1,
			"The brokers are not balanced. One of them fills its disk first.", "各 Broker 的副本数不均衡。其中一台的磁盘会先被写满。",
			check.Want("replica counts that differ by at most 1 / 副本数至多差 1"), all)
		necessary := 0
		for i, id := range brokers {
			had := 0
			for _, list := range current {
				if slices.Contains(list, id) {
					had++
				}
			}
			necessary += max(0, all[i]-had)
		}
		moved := movedReplicas(current, target)
		check.True(t, moved <= necessary+necessary/4,
			"Each unnecessary move copies a whole partition over the network.", "每一次多余的迁移，都要通过网络复制整个分区（允许比最优多 25%）。",
			check.Want("at most 25% more moves than necessary / 迁移数至多比必需的多 25%"),
			"moved", moved, "necessary", necessary)
	}
	check.ClearArguments()
	_, err := placement.Reassign(placement.Assignment{{1, 2, 3}}, []int32{1, 2})
	check.Is(t, err, queue.ErrInvalidReplicationFactor,
		"Three replicas need three brokers. Without an error, a partition silently loses a copy.",
		"三个副本需要三个 Broker。不报错的话，分区会悄悄少一份副本。")
}

func TestReassignWithFewBrokers(t *testing.T) {
	for _, c := range []struct {
		current placement.Assignment
		brokers []int32
	}{
		{placement.Assignment{{1, 2}, {2, 3}, {3, 1}}, []int32{1, 2}},
		{placement.Assignment{{1}, {2}, {3}}, []int32{4}},
		{placement.Assignment{{1}, {1}, {1}, {1}}, []int32{1, 2}},
	} {
		check.Arguments(t, "current=%v brokers=%v", c.current, c.brokers)
		target, err := placement.Reassign(c.current, c.brokers)
		check.OK(t, err)
		all, _ := load(t, target, c.brokers, len(c.current), len(c.current[0]))
		check.True(t, spread(all) <= 1,
			"The brokers are not balanced. One of them fills its disk first.", "各 Broker 的副本数不均衡。其中一台的磁盘会先被写满。",
			check.Want("replica counts that differ by at most 1 / 副本数至多差 1"), all)
	}
}

func TestReassignIsPure(t *testing.T) {
	current := placement.Assignment{{11, 5}, {5, 1}, {1, 11}, {11, 5}, {5, 1}, {1, 11}}
	brokers := slices.Clone(ids)
	expectPure(t, "Reassign", func() any { return fmt.Sprint(placement.Reassign(current, brokers)) }, current, brokers)
}

func TestReassignKeepsBalancedTable(t *testing.T) {
	current := placement.Assignment{{3}, {2, 3}, {1, 2, 3}, {1}}
	target, err := placement.Reassign(current, []int32{1, 2, 3})
	check.OK(t, err)
	var counts []int
	for _, replicas := range target {
		counts = append(counts, len(replicas))
	}
	check.Equal(t, counts, "[1 2 3 1]",
		"Each partition keeps its own number of replicas, or it loses a copy or wastes disk space.",
		"每个分区要保持它自己的副本数，否则会少一份副本，或者浪费磁盘。")
	check.Equal(t, movedReplicas(current, target), 0,
		"The counts differ by at most 1 already. Each unnecessary move copies a whole partition over the network.",
		"各 Broker 的副本数本来就至多差 1。每一次多余的迁移，都要通过网络复制整个分区。")
	for _, replicas := range target {
		clear(replicas)
	}
	check.Equal(t, current, "[[3] [2 3] [1 2 3] [1]]",
		"The result must copy even the unchanged rows, or a caller that edits it changes the current table.",
		"没有变化的行也要复制，否则调用方一改结果，当前的分配表也跟着变了。")
	_, err = placement.Reassign(current, []int32{1, 2})
	check.Is(t, err, queue.ErrInvalidReplicationFactor,
		"Partition 2 has three replicas. Without an error, it silently loses a copy.",
		"分区 2 有三个副本。不报错的话，它会悄悄少一份。")
}

func TestPlan(t *testing.T) {
	current := placement.Assignment{{1, 2}, {2, 3}, {1}, {3, 1}}
	target := placement.Assignment{{1, 4}, {4, 5}, {2}, {1, 3}}
	state := placement.Assignment{{1, 2}, {2, 3}, {1}, {3, 1}}
	steps := placement.Plan(current, target)
	for _, s := range steps {
		state[s.Partition] = slices.DeleteFunc(state[s.Partition], func(id int32) bool { return id == s.Broker })
		if s.Add {
			state[s.Partition] = append(state[s.Partition], s.Broker)
		}
		check.True(t, len(state[s.Partition]) >= len(current[s.Partition]),
			"A replica was removed before its replacement existed, which can lose the only copy.",
			"新副本还没建好就删了旧副本，唯一的一份数据可能就此丢失。",
			check.Want("each addition before its removal / 先添加，后删除"), s)
	}
	for _, list := range state {
		slices.Sort(list)
	}
	check.Equal(t, state, target, "The plan does not reach the target. Replicas would stay on the wrong brokers.",
		"执行完计划没有得到目标方案。副本会留在错误的 Broker 上。")
	check.Equal(t, len(steps), 8, "Replicas that stay must not be copied again, or the move wastes network and disk.",
		"不需要迁移的副本不应重新复制，否则迁移会浪费网络和磁盘。")
}

func TestPlanIsPure(t *testing.T) {
	current := placement.Assignment{{3, 2, 1}, {2, 1, 3}, {1, 3, 2}}
	target := placement.Assignment{{6, 5, 4}, {5, 4, 1}, {7, 3, 6}}
	expectPure(t, "Plan", func() any { return placement.Plan(current, target) }, current, target)
}

func TestModulo(t *testing.T) {
	brokers := slices.Clone(ids)
	expectPure(t, "Modulo", func() any { return placement.Modulo("orders-0", brokers) }, brokers)
	for i := range 1000 {
		key := fmt.Sprint("orders-", i)
		check.Arguments(t, "key=%s ids=%v", key, ids)
		check.Equal(t, placement.Modulo(key, ids), ids[placement.Hash(key)%7],
			"Modulo must return a broker ID, or keys go to brokers that do not exist.",
			"Modulo 应返回 Broker ID，而不是下标，否则 key 会被分给不存在的 Broker。")
	}
}

func TestHashing(t *testing.T) {
	const keys = 10000
	before := placement.NewRing([]int32{1, 2, 3, 4}, 200)
	after := placement.NewRing([]int32{5, 4, 3, 2, 1}, 200)
	small := placement.NewRing([]int32{1, 2}, 1)
	counts := make([]int, 5)
	for i := range keys {
		key := fmt.Sprint("orders-", i)
		check.Arguments(t, "key=%s", key)
		owner := after.Owner(key)
		check.True(t, owner == before.Owner(key) || owner == 5,
			"A key moved between two old brokers, which consistent hashing exists to avoid. "+
				"Is each point named after its broker's ID, not its index?",
			"有 key 在两个旧 Broker 之间迁移了，一致性哈希正是为了避免这一点。虚拟节点是按 Broker ID 命名的吗？不能用下标。",
			check.Want("the old owner or broker 5 / 原来的 Broker 或 Broker 5"), owner)
		check.True(t, small.Owner(key) > 0 && owner > 0,
			"Keys after the last point belong to the first. Otherwise they have no broker.",
			"最后一个虚拟节点之后的 key 应绕回第一个，否则它们分不到 Broker。",
			check.Want("a broker of the ring / 环上的某个 Broker"))
		counts[owner-1]++
	}
	check.ClearArguments()
	check.True(t, slices.Min(counts) > keys/7 && slices.Max(counts) < keys*2/7,
		"With 200 virtual nodes, each of five brokers should own about a fifth of the keys, or one is overloaded.",
		"有 200 个虚拟节点时，五个 Broker 应各分到约五分之一的 key，否则其中一个会过载。",
		check.Want("1429 to 2856 keys for each broker / 每个 Broker 1429 到 2856 个 key"), counts)
}

func TestHashingSeparatesSimilarIDs(t *testing.T) {
	ring := placement.NewRing([]int32{1, 11}, 200)
	reversed := placement.NewRing([]int32{11, 1}, 200)
	for i := range 1000 {
		key := fmt.Sprint("orders-", i)
		check.Arguments(t, "key=%s", key)
		check.Equal(t, reversed.Owner(key), ring.Owner(key),
			"The order of brokers must not matter, or two nodes disagree about the owner. "+
				"Can two points have the same name, such as point 11 of broker 1 and point 1 of broker 11?",
			"结果不能受 brokers 顺序的影响，否则两个节点会算出不同的归属。"+
				"会不会有两个虚拟节点同名，比如 Broker 1 的第 11 个和 Broker 11 的第 1 个？")
	}
}

func TestHashingIsPure(t *testing.T) {
	brokers := slices.Clone(ids)
	expectPure(t, "NewRing", func() any { return placement.NewRing(brokers, 3).Owner("orders-0") }, brokers)
}

func TestHashingFormsArcs(t *testing.T) {
	byHash := map[uint64]string{}
	for i := range 2000 {
		key := fmt.Sprint("orders-", i)
		byHash[placement.Hash(key)] = key
	}
	hashes := slices.Sorted(maps.Keys(byHash))
	const rings = 5
	wrapped := 0
	for id := range int32(rings) {
		ring := placement.NewRing([]int32{id + 1, id + 11}, 1)
		var arcs []int32
		for _, hash := range hashes {
			arcs = append(arcs, ring.Owner(byHash[hash]))
		}
		arcs = slices.Compact(arcs)
		check.True(t, len(arcs) <= 3,
			"NewRing gives each broker virtualNodes points, and Owner searches them by Hash(key). "+
				"Two points cut the hashes into at most three ranges. Otherwise virtualNodes has no effect.",
			"NewRing 给每个 Broker 放 virtualNodes 个点，Owner 按 Hash(key) 查找。两个点最多把哈希值切成三段，"+
				"否则 virtualNodes 就没起作用。",
			check.Want("at most 3 ranges / 至多 3 段"), len(arcs))
		if arcs[0] == arcs[len(arcs)-1] {
			wrapped++
		}
	}
	// By chance, a point of one ring can lie beyond all keys.
	// 个别环上的点可能碰巧落在所有 key 之外。
	check.True(t, wrapped > rings/2,
		"Keys after the last point wrap around to the lowest point, or one broker gets too many and another too few.",
		"最后一个点之后的 key 应绕回最小的点，否则一个 Broker 会多分，另一个会少分。",
		check.Want("one owner for the lowest and the highest hash / 最小和最大的哈希值属于同一个 Broker"))
}

// movedReplicas returns the number of replicas in target that must be copied to a new broker.
//
// movedReplicas 返回 target 中需要复制到新 Broker 的副本数。
func movedReplicas(current, target placement.Assignment) (moved int) {
	for p, replicas := range target {
		for _, id := range replicas {
			if !slices.Contains(current[p], id) {
				moved++
			}
		}
	}
	return moved
}

// With -v, this prints how much each method moves when a fifth broker joins, and how even the result is.
//
// 加上 -v 运行，可以看到第五台 Broker 加入时，各方案要迁移多少数据，结果是否均匀。
func TestMovement(t *testing.T) {
	const partitions = 1000
	four := []int32{1, 2, 3, 4}
	five := []int32{1, 2, 3, 4, 5}
	assign := func(owner func(key string) int32) (a placement.Assignment) {
		for p := range partitions {
			a = append(a, []int32{owner(fmt.Sprint("orders-", p))})
		}
		return a
	}
	report := func(method string, before, after placement.Assignment, low, high int) {
		load := map[int32]int{}
		for _, replicas := range after {
			load[replicas[0]]++
		}
		percent := 100 * movedReplicas(before, after) / partitions
		t.Logf("%-10s moved %2d%%, partitions by broker: %v", method, percent, load)
		check.True(t, percent >= low && percent <= high,
			fmt.Sprintf("%s must move %d%% to %d%% to a fifth broker, or it is another method.", method, low, high),
			fmt.Sprintf("加入第五台 Broker 时，%s 应迁移 %d%% 到 %d%%，否则实现的就不是这种方案。", method, low, high),
			check.Want("a percentage in that range / 上述范围内的百分比"), percent)
	}
	report("Modulo",
		assign(func(key string) int32 { return placement.Modulo(key, four) }),
		assign(func(key string) int32 { return placement.Modulo(key, five) }), 70, 84)
	for _, ring := range []struct{ points, low, high int }{{1, 0, 100}, {10, 1, 60}, {200, 14, 28}} {
		report(fmt.Sprint("Ring x", ring.points), assign(placement.NewRing(four, ring.points).Owner),
			assign(placement.NewRing(five, ring.points).Owner), ring.low, ring.high)
	}
	before, err := placement.Place(four, partitions, 1)
	check.OK(t, err)
	after, err := placement.Reassign(before, five)
	check.OK(t, err)
	report("Reassign", before, after, 20, 25)
}
