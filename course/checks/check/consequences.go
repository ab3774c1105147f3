package check

import (
	"slices"
	"strings"
)

// consequences says what goes wrong if a function fails, hangs or panics. It lists every task, and the
// other functions through which the checks reach one.
//
// consequences 说明某个函数失败、卡住或 panic 的后果。表里有全部任务，以及检查借以调用任务的其他函数。
var consequences = []struct{ names, en, zh string }{
	{"CreateTopic", "the topic cannot be used", "这个 Topic 无法使用"},
	{"Topics Log CheckLeader Describe", "clients cannot find their partitions", "客户端找不到自己的分区"},
	{"Append Send Produce ProduceSync", "producers cannot store their messages", "生产者的消息存不进去"},
	{
		"Read Poll Fetch PollFetches Locate Lookup ReadFrom SendRegion",
		"consumers do not get their messages", "消费者拿不到消息",
	},
	{"Offsets", "consumers cannot tell where the log starts and ends", "消费者不知道日志的起止位置"},
	{"Partition", "a producer cannot choose a partition", "生产者选不出分区"},
	{
		"ReadFrame WriteFrame ParseHeader ParseMetadataRequest",
		"clients and the broker cannot understand each other", "客户端和 Broker 无法通信",
	},
	{"Serve", "the broker can neither serve clients nor shut down cleanly", "Broker 无法正常服务，也无法正常退出"},
	{"RoundTrip Dial Dispatch NewConnPool", "the request gets no response", "请求得不到响应"},
	{"Open OpenBroker", "the broker cannot start with its stored messages", "Broker 无法带着已有的消息启动"},
	{"Close", "the last messages may never be stored", "最后几条消息可能存不下来"},
	{"DeleteOldSegments", "the disk fills up", "磁盘会被写满"},
	{"Truncate", "a follower keeps messages that its leader lacks", "Follower 会留着 Leader 没有的消息"},
	{"Place Modulo NewRing Owner", "partitions get no brokers", "分区分不到 Broker"},
	{"Reassign Plan ExecuteStep", "brokers cannot be added or retired", "无法增加或下线 Broker"},
	{"Join", "no member of the group gets its partitions", "组里的成员都分不到分区"},
	{"Sync", "the caller never learns its current assignment or settings", "调用方得不到最新的分配结果或配置"},
	{"Heartbeat", "a healthy member or broker loses its session", "健康的成员或 Broker 会丢掉会话"},
	{"Leave Tick", "the partitions of a departed member stay unconsumed", "离开的成员留下的分区无人消费"},
	{"AssignRange AssignSticky", "partitions stay unconsumed", "有分区无人消费"},
	{
		"CheckCommit Commit Ack CommitUncommittedOffsets",
		"the group loses its progress and repeats messages", "这个组会丢掉进度，重复消费",
	},
	{"OpenOffsetStore All Load Coordinator", "groups cannot resume from their offsets", "各个组无法从已提交的 offset 继续"},
	{"Committed", "producers and groups cannot tell what is stored safely", "生产者和消费者组不知道哪些数据已经存好"},
	{"Add Compress Decompress", "the batch never reaches the log", "这个批次到不了日志"},
	{"Get Put", "responses get no buffers", "响应拿不到缓冲区"},
	{"LoadConfig Set", "the operator's settings do not take effect", "运维人员的配置不会生效"},
	{
		"Series Observe Instrument Update WriteStatus HealthHandler",
		"the operator cannot see a failure", "运维人员看不到故障",
	},
	{
		"ManageHandler ServeHTTP ResetOffset",
		"the operator cannot inspect or manage the broker", "运维人员无法查看和管理 Broker",
	},
	{"Apply Register", "brokers do not learn their roles", "Broker 不知道自己的角色"},
	{
		"ExpireSessions Elections Elect",
		"the partitions of a failed broker get no new leader", "故障 Broker 上的分区选不出新 Leader",
	},
	{
		"SetState HandleFetch ApplyFetch NextFetch FindEpochEnd",
		"replication stops and no write is acknowledged", "复制会停止，写入都得不到确认",
	},
	{"ProposeISR AlterISR", "one failed follower blocks all writes", "一个 Follower 故障就会挡住所有写入"},
	{"Acquire Release Write", "the holder of the lock cannot do its work", "锁的持有者无法工作"},
	{"Copy Translate SyncGroup", "consumers cannot fail over to the second cluster", "消费者无法切换到第二个集群"},
	{"Members", "the group does not follow its load", "组的大小跟不上负载"},
}

const (
	otherEnglish = "the check cannot continue; an earlier call may have left wrong files or state"
	otherChinese = "检查无法继续；可能是之前的调用留下了错误的文件或状态"
)

func consequence(name string) (en, zh string) {
	for _, c := range consequences {
		if slices.Contains(strings.Fields(c.names), name) {
			return c.en, c.zh
		}
	}
	return otherEnglish, otherChinese
}

func isTask(name string) bool {
	en, _ := consequence(name)
	return en != otherEnglish
}
