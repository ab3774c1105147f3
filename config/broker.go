package config

import (
	"math"
	"time"
)

// Node identity, roles and controller quorum configs.
var (
	NodeID = intKey("node.id", 0, "Unique ID of this node in the cluster.", mustBeSet, atLeast(0))
	// brokerID is the deprecated alias of node.id. Load sets both to the same value.
	brokerID     = intKey("broker.id", -1, "Deprecated alias of node.id.")
	processRoles = listKey("process.roles", "", "Roles of this node: broker, controller, or both.",
		mustBeSet, withValidator(ListOf{Values: []string{"broker", "controller"}, NonEmpty: true}))
	BrokerRack = stringKey("broker.rack", null,
		"Rack of this broker, used for replica placement and rack-aware fetching.")

	quorumVoters = listKey("controller.quorum.voters", "",
		"Voters of a static controller quorum, as id@host:port entries.",
		withValidator(ListOf{Description: "non-empty list"}))
	quorumBootstrapServers = listKey("controller.quorum.bootstrap.servers", "",
		"Endpoints (host:port) used to discover a dynamic controller quorum.",
		withValidator(ListOf{Description: "non-empty list"}))
	QuorumAutoJoin = boolKey("controller.quorum.auto.join.enable", false,
		"Whether a non-voting controller automatically adds itself to the voter set.")

	// QuorumFetchTimeoutMs is the failure detection timeout between the raft leader and its
	// followers.
	QuorumFetchTimeoutMs = durationKey("controller.quorum.fetch.timeout.ms", 2000,
		"Time without contact after which a voter starts an election or the active controller resigns, and the "+
			"longest tolerated fsync of the metadata log. Values below 500 are treated as 500.", withIntType,
		atLeast(0))
	// QuorumElectionTimeoutMs is the initial timeout of a controller election.
	QuorumElectionTimeoutMs = durationKey("controller.quorum.election.timeout.ms", 1000,
		"Time after which an undecided controller election is retried. It doubles with each failed election, up "+
			"to 8 times this value. Values below 500 are treated as 500.", withIntType, atLeast(0))
	// QuorumRequestTimeoutMs is the timeout of a request to a controller.
	QuorumRequestTimeoutMs = durationKey("controller.quorum.request.timeout.ms", 2000,
		"Timeout of a node's request to a controller, excluding the time to commit records. Values below 500 "+
			"are treated as 500.", withIntType, atLeast(0))
	// InitialBrokerRegistrationTimeoutMs limits the wait for the controllers at startup.
	InitialBrokerRegistrationTimeoutMs = durationKey("initial.broker.registration.timeout.ms", 60000,
		"Time after which a starting broker exits if it cannot get the cluster ID or register with the controller.",
		withIntType)
	// QuorumRetryBackoffMs is the delay before a failed raft request or metadata fetch is retried.
	QuorumRetryBackoffMs = durationKey("controller.quorum.retry.backoff.ms", 20,
		"Delay before a failed raft request or metadata fetch is retried.", withIntType, atLeast(0))
)

// Listener, connection and request limit configs.
var (
	listeners = listKey("listeners", "PLAINTEXT://:9092", "Listeners to bind, as NAME://host:port entries.",
		perBroker, nonEmptyList)
	advertisedListeners = listKey("advertised.listeners", null,
		"Listener addresses advertised to clients and other nodes. Defaults to listeners.", nonEmptyList)
	listenerProtocols = stringKey("listener.security.protocol.map",
		"SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
		"Map from listener name to security protocol.", perBroker)
	interBrokerListener = stringKey("inter.broker.listener.name", null,
		"Name of the listener used for inter-broker communication.")
	interBrokerProtocol = stringKey("security.inter.broker.protocol", "PLAINTEXT",
		"Security protocol for inter-broker communication if inter.broker.listener.name is not set.",
		oneOf("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"))
	controllerListeners = listKey("controller.listener.names", "", "Names of the controller listeners.", mustBeSet,
		nonEmptyList)

	SocketRequestMaxBytes = intKey("socket.request.max.bytes", 104857600,
		"Maximum request size in bytes. A larger request closes the connection.", atLeast(1))
	SocketSendBufferBytes = intKey("socket.send.buffer.bytes", 102400,
		"Send buffer size (SO_SNDBUF) of accepted connections. If it is unset or -1, the OS sizes the buffer automatically.")
	SocketReceiveBufferBytes = intKey("socket.receive.buffer.bytes", 102400,
		"Receive buffer size (SO_RCVBUF) of accepted connections. If it is unset or -1, the OS sizes the buffer automatically.")
	ConnectionsMaxIdleMs = durationKey("connections.max.idle.ms", 600000,
		"Idle time after which a connection is closed.")
	MaxConnections = intKey("max.connections", 2147483647,
		"Maximum number of open connections of the node or, with a listener prefix, of that listener.", clusterWide,
		atLeast(0))
	MaxConnectionsPerIP = intKey("max.connections.per.ip", 2147483647,
		"Maximum number of open connections per IP address.", clusterWide, atLeast(0))
	MaxConnectionsPerIPOverrides = stringKey("max.connections.per.ip.overrides", "",
		"Comma-separated host:count overrides of max.connections.per.ip, by IP address or hostname.", clusterWide,
		withValidator(hostLimitsValidator{}))
	MaxConnectionCreationRate = intKey("max.connection.creation.rate", 2147483647,
		"Maximum rate of new connections per second. Excess connections are delayed by up to one quota window.",
		clusterWide, atLeast(0))
	QuotaWindowNum = intKey("quota.window.num", 11,
		"Number of sample windows for client quotas.", atLeast(1))
	QuotaWindowSizeSeconds = durationKey("quota.window.size.seconds", 1, "Length of each client quota sample window.",
		withIntType, withUnit(time.Second), atLeast(1))
	ControllerQuotaWindowNum = intKey("controller.quota.window.num", 11,
		"Number of windows of controller_mutation_rate quota that a client can accumulate for a burst.", atLeast(1))
	ControllerQuotaWindowSizeSeconds = durationKey("controller.quota.window.size.seconds", 1,
		"Length of each controller mutation quota window.", withIntType, withUnit(time.Second), atLeast(1))
	QueuedMaxRequestBytes = longKey("queued.max.request.bytes", -1,
		"Total size of in-flight requests at which the broker stops reading new requests; -1 means no limit.")
	FetchMaxBytes = intKey("fetch.max.bytes", 57671680,
		"Maximum number of bytes returned for a Fetch request.", atLeast(1024))
	MaxRequestPartitionSizeLimit = intKey("max.request.partition.size.limit", 2000,
		"Maximum number of partitions in a DescribeTopicPartitions response.", atLeast(1))
	MaxIncrementalFetchSessionCacheSlots = intKey("max.incremental.fetch.session.cache.slots", 1000,
		"Maximum number of cached incremental fetch sessions.", atLeast(0))
)

// RackAwareReplicaSelector is the only supported value of replica.selector.class.
const RackAwareReplicaSelector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"

const standardAuthorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

// Log, replication and metadata configs.
var (
	LogDirs = listKey("log.dirs", null, "Log directories. Defaults to log.dir.", nonEmptyList,
		pathList, withFallbacks(logDir.def))
	CordonedLogDirs = listKey("cordoned.log.dirs", "",
		"Log directories that receive no new partitions; * cordons all of them.", perBroker, pathList)
	logDir = listKey("log.dir", "/tmp/kafka-logs", "Log directory used if log.dirs is not set.",
		nonEmptyList, pathList)
	MetadataLogDir = stringKey("metadata.log.dir", null,
		"Directory of the metadata log. Defaults to the log directory that already contains it, or else the first log directory.")
	NumPartitions = intKey("num.partitions", 1,
		"Default number of partitions for new topics. The controller's value applies, except to topics auto-created by a broker that sets it.",
		atLeast(1))
	DefaultReplicationFactor = intKey("default.replication.factor", 1,
		"Default replication factor for new topics. The controller's value applies, except to topics auto-created by a broker that sets it.")
	AutoCreateTopicsEnable = boolKey("auto.create.topics.enable", true,
		"Whether a Metadata request for an unknown topic creates the topic.")
	AuthorizerClassName = stringKey("authorizer.class.name", "",
		"Set to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enforce ACLs; empty disables authorization. "+
			"The authorizer also reads super.users and allow.everyone.if.no.acl.found.",
		withValidator(nonNullValidator{}),
		builtInClasses("custom classes are not supported. Use "+standardAuthorizer+
			", or remove the config to disable authorization", standardAuthorizer))
	DeleteTopicEnable = boolKey("delete.topic.enable", true,
		"Whether topics can be deleted. It must be true on both the broker that receives the request and the active controller.")

	LogCleanerEnable = boolKey("log.cleaner.enable", true,
		"Whether the log cleaner runs, which log compaction requires.")
	LogCleanerThreads = intKey("log.cleaner.threads", 1, "Number of logs that are compacted concurrently.",
		clusterWide, atLeast(0))
	LogCleanerBackoffMs = durationKey("log.cleaner.backoff.ms", 15000,
		"Time the log cleaner sleeps when no log needs compaction.", clusterWide, atLeast(0))
	LogScrubBytesPerSecond = longKey("minikafka.log.scrub.bytes.per.second", 8388608,
		"Rate at which stored records are read in the background to detect corruption, in bytes per second. 0 disables scrubbing.",
		clusterWide, atLeast(0), hiddenUnlessSet)
	LogScrubIntervalMs = durationKey("minikafka.log.scrub.interval.ms", 86400000,
		"Minimum time between the starts of two scrub passes over all logs. The first pass starts at most 30 seconds after startup.",
		clusterWide, atLeast(1000), hiddenUnlessSet)
	LogCleanerDedupeBufferSize = longKey("log.cleaner.dedupe.buffer.size", 134217728,
		"Total memory in bytes for key deduplication across all log cleaner threads.", clusterWide)
	LogCleanerIOBufferLoadFactor = doubleKey("log.cleaner.io.buffer.load.factor", 0.9,
		"Maximum load factor of the log cleaner's deduplication buffer.", clusterWide)
	LogCleanerIOMaxBytesPerSecond = doubleKey("log.cleaner.io.max.bytes.per.second", math.MaxFloat64,
		"Limit on the log cleaner's combined read and write rate, in bytes per second.", clusterWide)

	LogRetentionCheckIntervalMs = durationKey("log.retention.check.interval.ms", 300000,
		"Interval between log retention checks.", atLeast(1))
	LogDirFailureTimeoutMs = durationKey("log.dir.failure.timeout.ms", 30000,
		"Time after which a log directory with an unfinished write counts as stalled and its replicas resign. The broker stops if it cannot report a failed directory to the controller within this time.",
		atLeast(1))
	SelfRepairEnable = boolKey("minikafka.self.repair.enable", true,
		"Whether nodes move leadership and ISR membership away from replicas that are slow, unreachable, corrupt or on a faulty disk, elect the longest log after a power loss, and suspend time-based deletion while their clock is wrong. If false, such faults are still reported.",
		clusterWide, hiddenUnlessSet)
	SoleReplicaStrictEnable = boolKey("minikafka.sole.replica.strict.enable", false,
		"Whether a partition with one replica stays offline after it has lost records, so that an operator can restore its files first. If false, it continues with its intact records and reports the loss.",
		clusterWide, hiddenUnlessSet)
	LogInitialTaskDelayMs = durationKey("log.initial.task.delay.ms", 30000,
		"Delay between startup and the first log retention check. Internal in Apache Kafka.", atLeast(0),
		hiddenUnlessSet)
	LogFlushOffsetCheckpointIntervalMs = durationKey("log.flush.offset.checkpoint.interval.ms", 60000,
		"Interval between recovery point checkpoints; 0 checkpoints only once.", withIntType, atLeast(0))
	LogFlushStartOffsetCheckpointIntervalMs = durationKey("log.flush.start.offset.checkpoint.interval.ms", 60000,
		"Interval between log start offset checkpoints; 0 checkpoints only once.", withIntType, atLeast(0))
	ReplicaHighWatermarkCheckpointIntervalMs = durationKey("replica.high.watermark.checkpoint.interval.ms", 5000,
		"Interval between high watermark checkpoints; 0 checkpoints only once.")
	NumRecoveryThreadsPerDataDir = intKey("num.recovery.threads.per.data.dir", 2,
		"Number of logs per log directory that are loaded concurrently at startup. "+
			"If it is not set, a broker with many logs loads one per 2,500 logs, up to 16.", clusterWide, atLeast(1))
	ProducerIDExpirationMs = durationKey("producer.id.expiration.ms", 86400000,
		"Idle time after which a partition expires a producer ID and its sequence numbers.", withIntType, clusterWide,
		atLeast(1))
	ProducerIDExpirationCheckIntervalMs = durationKey("producer.id.expiration.check.interval.ms", 600000,
		"Interval between checks for expired producer IDs.", withIntType, hiddenUnlessSet, atLeast(1))
	ProducerRetryWindowMs = durationKey("minikafka.producer.retry.window.ms", 900000,
		"Idle time before which memory pressure does not expire a producer ID. Keep it above the clients' delivery.timeout.ms.",
		atLeast(1000), hiddenUnlessSet)
	ReplicaSelectorClass = stringKey("replica.selector.class", null,
		"Selects the preferred read replica for consumers that set client.rack. "+
			RackAwareReplicaSelector+
			" selects a replica in the same rack. By default, consumers fetch from the leader.",
		builtInClasses("custom classes are not supported. Use "+RackAwareReplicaSelector, RackAwareReplicaSelector))
	ReplicaLagTimeMaxMs = durationKey("replica.lag.time.max.ms", 30000,
		"Maximum time a follower may lag before it is removed from the ISR.")

	ReplicaAlterLogDirsIOMaxBytesPerSecond = longKey("replica.alter.log.dirs.io.max.bytes.per.second", math.MaxInt64,
		"Limit on the total rate of replica moves between log directories, in bytes per second.", clusterWide,
		atLeast(0), hiddenUnlessSet)
	LeaderReplicationThrottledRate = longKey("leader.replication.throttled.rate", math.MaxInt64,
		"Limit in bytes per second on leader-side traffic to out-of-sync followers, for replicas in leader.replication.throttled.replicas.",
		clusterWide, atLeast(0), hiddenUnlessSet)
	FollowerReplicationThrottledRate = longKey("follower.replication.throttled.rate", math.MaxInt64,
		"Limit in bytes per second on fetches by out-of-sync replicas in follower.replication.throttled.replicas.",
		clusterWide, atLeast(0), hiddenUnlessSet)

	AutoLeaderRebalanceEnable = boolKey("auto.leader.rebalance.enable", true,
		"Whether the controller automatically moves leadership back to preferred leaders.")
	LeaderImbalanceCheckIntervalSeconds = durationKey("leader.imbalance.check.interval.seconds", 300,
		"Interval at which the controller checks for partitions with no leader or a non-preferred leader.",
		withUnit(time.Second), atLeast(1))
	UncleanLeaderElectionIntervalMs = durationKey("unclean.leader.election.interval.ms", 300000,
		"Interval of an additional check for offline partitions that allow an unclean election. Internal in Apache Kafka.",
		atLeast(1), hiddenUnlessSet)
	BrokerSessionTimeoutMs = durationKey("broker.session.timeout.ms", 9000,
		"Time without a heartbeat after which the controller fences a broker.", withIntType)
	ControlledShutdownEnable = boolKey("controlled.shutdown.enable", true,
		"Whether a broker moves its partition leaderships to other brokers before it stops.")
	BrokerHeartbeatIntervalMs = durationKey("broker.heartbeat.interval.ms", 2000,
		"Interval between a broker's heartbeats to the controller.", withIntType)

	MetadataLogMaxRecordBytesBetweenSnapshots = longKey("metadata.log.max.record.bytes.between.snapshots", 20971520,
		"Number of bytes appended to the metadata log that triggers a snapshot.", atLeast(1))
	MetadataLogSegmentBytes = intKey("metadata.log.segment.bytes", 1<<30,
		"Size at which a metadata log segment is rolled.",
		atLeast(8<<20))
	MetadataLogSegmentMs = durationKey("metadata.log.segment.ms", 604800000,
		"Age at which a metadata log segment is rolled.")
	MetadataLogMaxSnapshotIntervalMs = durationKey("metadata.log.max.snapshot.interval.ms", 3600000,
		"Maximum time between snapshots if the metadata has changed; 0 disables time-based snapshots.", atLeast(0))
)
