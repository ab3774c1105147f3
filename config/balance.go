package config

// Configs of the balancer that runs inside the brokers. DescribeConfigs includes them only if they
// are set.
var (
	BalanceMode = stringKey(extensionPrefix+"balance.mode", "off",
		"Moves that the brokers make on their own (docs/operations/balancing.md). `repair` rebuilds the replicas of dead brokers and "+
			"enforces rack spread and the disk limit; `full` also balances load.", clusterWide, hiddenUnlessSet,
		oneOf("off", "repair", "full"))
	BalanceRate = longKey(extensionPrefix+"balance.rate", 50_000_000,
		"Bytes per second that each broker may send, and receive, for the balancer's moves.", clusterWide,
		hiddenUnlessSet, atLeast(1))
	BalanceMoves = intKey(extensionPrefix+"balance.moves", 2,
		"Maximum number of concurrent moves from or to each broker.", clusterWide, hiddenUnlessSet, between(1, 1000))
	BalanceMaxDiskPercent = intKey(extensionPrefix+"balance.max.disk.percent", 80,
		"Disk usage above which the balancer moves replicas out of a log directory and adds none.", clusterWide,
		hiddenUnlessSet, between(1, 100))
	BalanceMinBytes = longKey(extensionPrefix+"balance.min.bytes", 1_000_000_000,
		"Deviation from a broker's share of the bytes that is always tolerated.", clusterWide, hiddenUnlessSet,
		atLeast(1))
	BalanceLeaderRacks = listKey(extensionPrefix+"balance.leader.racks", "",
		"Racks that should hold the partition leaders. Empty means all racks.", clusterWide, hiddenUnlessSet)
	BalanceRepairAfterMs = durationKey(extensionPrefix+"balance.repair.after.ms", 900_000,
		"Time for which a broker must be fenced before its replicas are rebuilt on other brokers.", clusterWide,
		hiddenUnlessSet, atLeast(1000))
	BalanceIntervalMs = durationKey(extensionPrefix+"balance.interval.ms", 10_000,
		"Interval at which the balancer checks the cluster while nothing moves.", clusterWide, hiddenUnlessSet,
		between(100, 60_000))
)
