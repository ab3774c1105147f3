// The final demo runs your broker, producer and consumer commands as processes, with all ten stages.
//
// 最终演示：把你的 broker、producer 和 consumer 命令作为进程运行，用上全部十个阶段。
package demo

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"minikafka/course/checks/check"
)

// caughtUp reports whether billing has no lag in any of the three partitions.
//
// caughtUp 判断 billing 在三个分区上是否都没有积压。
func (p *programs) caughtUp(id int) bool {
	noLag := regexp.MustCompile(`(?m)^consumer_lag\{group="billing".* 0$`)
	return len(noLag.FindAllString(p.get(id, "/metrics"), -1)) == 3
}

func TestFinalDemo(t *testing.T) {
	t.Parallel()
	p := newPrograms(t)
	const flags = "-data data -replicate -fast -dynamic -config broker.properties"
	brokers := map[int]*process{}
	for id := 1; id <= 3; id++ {
		brokers[id] = p.startBroker(fmt.Sprint(flags, " -id ", id))
	}
	seeds := " -brokers " + p.address(1) + "," + p.address(2) + "," + p.address(3)
	producer := p.start("producer -batch zstd" + seeds)
	member := "consumer -group billing -sticky" + seeds
	members := []*process{p.start(member), p.start(member)}
	consumed := func() []string { return slices.Concat(members[0].lines(), members[1].lines()) }
	sent := 0
	send := func(count int) {
		for range count {
			sent++
			_, err := fmt.Fprintf(producer.stdin, "order-%d\n", sent)
			check.Is(t, err, nil, "producer must keep running, or orders are lost.", "producer 不应退出，否则订单会丢失。")
			time.Sleep(2 * time.Millisecond)
		}
	}
	drain := func(observer int) {
		t.Helper()
		check.Eventually(t, func() bool { return len(producer.lines()) == sent },
			"producer must get an acknowledgement for every order, or the cluster is not writable.",
			"producer 的每个订单都应得到确认，否则说明集群不可写。")
		check.Eventually(t, func() bool {
			got := consumed()
			return !slices.ContainsFunc(producer.lines(), func(line string) bool { return !slices.Contains(got, line) })
		}, "consumer must print every line that producer printed, or an acknowledged order is lost.",
			"producer 打印过的每一行（分区、offset、内容）consumer 都应打印，否则说明已确认的订单丢了。")
		check.Eventually(t, func() bool { return p.caughtUp(observer) },
			"/metrics must show a lag of 0 in all partitions, or the group has stopped.",
			"/metrics 中各分区的积压应降到 0，否则说明这个组停下了。")
	}
	check.Eventually(t, func() bool {
		send(30)
		drain(1)
		return len(members[0].lines()) > 0 && len(members[1].lines()) > 0
	}, "Both consumers must get partitions, or the group does not share its load.", "两个消费者都应分到分区，否则这个组没有分担负载。")

	victim := 0
	check.Eventually(t, func() bool {
		victim = p.coordinator(1)
		page := p.get(1, "/")
		fullISR := regexp.MustCompile(`(?m)^<tr><td>(orders|__consumer_offsets)-.*\[\d \d \d\]$`)
		leads := regexp.MustCompile(fmt.Sprintf(`orders-\d<td>%d<`, victim))
		return len(fullISR.FindAllString(page, -1)) == 6 && leads.MatchString(page)
	}, "The page must show full ISRs and a coordinator that leads a partition, or the demo has no broker to kill.",
		"网页上应能看到完整的 ISR，以及同时担任分区 Leader 的协调器，否则演示找不到该杀掉的 Broker。")
	committed := producer.lines()
	before := consumed()
	send(30)
	t.Log("kill -9 broker", victim)
	brokers[victim].kill()
	send(60)
	survivor := victim%3 + 1
	drain(survivor)

	old := func(lines []string) int {
		return len(slices.DeleteFunc(lines, func(line string) bool { return !slices.Contains(committed, line) }))
	}
	check.Equal(t, old(consumed()), old(before),
		"consumer must not repeat orders that were committed before the kill, or the new coordinator lost the offsets.",
		"consumer 不应重复故障前已提交的订单，否则说明新协调器丢了 offset。")
	check.Eventually(t, func() bool {
		coordinator := p.coordinator(survivor)
		return coordinator != 0 && coordinator != victim && strings.Contains(p.get(survivor, "/"), "Live brokers: 2")
	}, "The page must show two brokers and a new coordinator, or the operator misses the failure.",
		"网页应显示只剩两个 Broker，且协调器已更换，否则运维人员发现不了故障。")
	t.Log(p.get(survivor, "/"))

	check.Equal(t, p.run("producer -set max.message.bytes=5"+seeds, ""), "<nil>",
		"producer -set must succeed, or no setting can change.", "producer -set 应当成功，否则配置无法修改。")
	rejected := func() bool { return strings.Contains(p.run("producer"+seeds, "too long"), "MESSAGE_TOO_LARGE") }
	check.Eventually(t, rejected,
		"The brokers must reject a message above the new max.message.bytes, or a change needs a restart.",
		"Broker 应拒绝超过新 max.message.bytes 的消息，否则改配置就得重启。")
}

// coordinator returns the coordinator of billing on the page of a node, or 0.
//
// coordinator 返回某个节点的网页上 billing 的协调器，没有则返回 0。
func (p *programs) coordinator(id int) (coordinator int) {
	match := regexp.MustCompile(`Coordinator of billing: broker (\d)`).FindStringSubmatch(p.get(id, "/"))
	if match != nil {
		coordinator, _ = strconv.Atoi(match[1])
	}
	return coordinator
}

func TestSecondDataCenter(t *testing.T) {
	t.Parallel()
	east := newPrograms(t)
	west := newPrograms(t)
	source := east.startBroker("-offsets offsets.log -config broker.properties")
	check.True(t, strings.Contains(east.run("broker -listen "+east.address(1), ""), "did NOT start"),
		"broker must fail on a busy port, or a demonstration uses another broker.",
		"端口被占用时 broker 必须报错，否则演示会连上别的 Broker。", check.Want("did NOT start"))
	check.True(t, strings.Contains(east.manage("create-topic", "orders"), "orders-2"),
		"create-topic must add the topic to the page, or the page manages nothing.",
		"create-topic 之后网页上应出现这个 Topic，否则网页什么也管理不了。",
		check.Want("a page with orders-2 / 网页上有 orders-2"))
	east.run("producer -brokers "+east.address(1), "a\nb\nc\nd\n")
	east.manage("reset-offset", "billing orders 0 1")

	west.startBroker("-offsets offsets.log -config broker.properties -mirror-group billing -mirror " + east.address(1))
	everything := west.start("consumer -brokers " + west.address(1))
	check.Eventually(t, func() bool { return len(everything.lines()) == 4 && west.coordinator(1) == 1 },
		"broker -mirror must copy all messages and the group's offset, or a failover loses them.",
		"broker -mirror 应复制全部消息和这个组的 offset，否则故障转移会丢掉它们。")
	source.kill()
	member := west.start("consumer -group billing -autoscale -brokers " + west.address(1))
	check.Eventually(t, func() bool { return west.caughtUp(1) && len(member.lines()) >= 3 },
		"consumer -autoscale must start a member, or the group does not resume.",
		"consumer -autoscale 应启动成员，否则这个组无法继续。")
	check.Equal(t, len(member.lines()), 3,
		"consumer must omit the message that reset-offset skipped in the first data center, or its offset was lost.",
		"consumer 不应收到在第一个机房用 reset-offset 跳过的那条消息，否则说明 offset 丢了。")
}
