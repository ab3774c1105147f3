// Package privatetag declares the tagged fields (KIP-482) that Mini Kafka adds to Kafka's messages.
// Apache Kafka and its clients ignore unknown tags, so a sender must work without a reply to its tag.
//
// The numbers are part of the wire format: never change or reuse one. Kafka numbers the tags of each
// struct from 0, so private tags start at 10,000. They are unique across all messages.
package privatetag

const (
	// HealthSnapshot is a field of DescribeCluster. In the request it is empty, health.LocalSnapshot or
	// health.ControllersSnapshot. In the response it is a health.Snapshot as JSON. On a controller listener, the
	// response has only the controller's health.Node.
	HealthSnapshot = 10_200

	// History is a field of DescribeCluster. It is a history.Query in the request and a
	// history.Result in the response, both as JSON.
	History = 10_201

	// ExemptsAdding is an empty field of DescribeCluster. The response has it if the request does, and
	// all unfenced brokers have minisr.Feature.
	ExemptsAdding = 10_202

	// OfflineCoordinators is a field of DescribeCluster. In the request it is the name of __consumer_offsets
	// or __transaction_state. In the response it is a JSON object that maps each partition that has no
	// leader, or that this broker leads but cannot serve, to its leader.
	OfflineCoordinators = 10_203

	// NodePrincipals is a field of DescribeCluster. In the request it is empty. If the client has Alter on the
	// cluster, the response has a JSON object that maps the principals as which the broker authenticates to other
	// nodes with SCRAM to true, and its other super users to false.
	NodePrincipals = 10_204

	// ShareStats is a field of a group entry in DescribeShareGroupOffsets. In the request it is
	// empty. In the response it is a JSON array with a sharestats.Partition for each of the group's
	// share partitions that the broker has loaded and that the client may describe.
	ShareStats = 10_210

	// ShareEpochLimit is a field of a partition in the WriteShareGroupState request and the ReadShareGroupState
	// response, and of the record values in __share_group_state. It is sharecoord.State.EpochLimit as a
	// big-endian int32.
	ShareEpochLimit = 10_211

	// ShareTruncation is a field of a partition in the WriteShareGroupState request. It is
	// sharecoord.State.TruncateAt as a big-endian int64.
	ShareTruncation = 10_212

	// UnusableName is a field of a partition in a ListOffsets response with KAFKA_STORAGE_ERROR. It is
	// the reason, as text, why the leader's file system cannot store the partition's directory.
	UnusableName = 10_220

	// ReplicaReport is a field of the BrokerHeartbeat request. It is an encoded
	// metadata.ReplicaReport. Its presence, even if empty, shows that the broker sends reports.
	ReplicaReport = 10_221

	// KnowsDegraded is an empty field of the AssignReplicasToDirs request. It shows that the broker
	// replaces metadata.DegradedDirectory with the real directory when the replica recovers.
	KnowsDegraded = 10_222

	// RetainedRecords is a field of a partition in a follower's Fetch request. It is the number of offsets
	// from the fetch offset onward that the follower may have in a stray or corrupt log, as a big-endian
	// int32. The largest value means that the number is unknown or larger. Padding may follow.
	RetainedRecords = 10_223

	// ReplicaLogEnd is a field of a partition in the ListOffsets request of a follower that cannot fetch. It
	// is the broker epoch (int64), log end offset (int64) and last leader epoch (int32), all big-endian.
	// Padding may follow.
	ReplicaLogEnd = 10_224

	// AwaitedReplicas is a field of a partition in a ListOffsets response with NOT_LEADER_OR_FOLLOWER. It shows
	// that the leader's log may be incomplete, and lists the replicas that can confirm it as big-endian int32s.
	AwaitedReplicas = 10_225

	// ComparesLogs is an empty field of the response to a BrokerHeartbeat request with ReplicaReport. It shows that
	// the controller compares the replicas' logs if a leader reports a wait that no replica can end.
	ComparesLogs = 10_226
	// LostLeaderEpoch is a field of a partition in the AlterPartition request. It asks the controller to raise the
	// leader epoch above the last epoch in the replica's log, which is a big-endian int32. Padding may follow.
	LostLeaderEpoch = 10_227

	// ReplicaHighWatermark accompanies ReplicaLogEnd. It is the topic ID, the high watermark with which the
	// follower last led (int64) and the leader epoch of the offset before it (int32), both big-endian. Padding may
	// follow.
	ReplicaHighWatermark = 10_228

	// WallClock is a field of ApiVersions. In the request it is empty. In the response it is the node's
	// time in Unix ms, as a big-endian int64.
	WallClock = 10_230

	// DiskUsage is an empty field of the DescribeLogDirs request. In a directory's entry of the
	// response it is a diskusage.Dir as JSON.
	DiskUsage = 10_240

	// DeleteStrayLogs is a field of AlterReplicaLogDirs. In the request it is a JSON array with the paths
	// of stray logs. In the response it is the first error as text, or empty if all were deleted.
	DeleteStrayLogs = 10_241

	// SchemaRegistryCall is a field of DescribeCluster. It is an encoded registryspec.Request in the request,
	// and a registryspec.Response in the response if the schema registry is enabled.
	SchemaRegistryCall = 10_260

	// SchemaRegistryURL is a field of DescribeCluster. In the request it is empty. If the schema registry is
	// enabled, the response has the base URL of the broker's REST API, or an empty value if it has none.
	SchemaRegistryURL = 10_261

	// SchemaRegistryExcluded is a field of DescribeCluster. In the request it is empty. If the schema registry
	// is enabled, the response has a JSON array with the IDs of the brokers that cannot run the schema registry.
	SchemaRegistryExcluded = 10_262

	// RestoreAppend is a field of Produce. In the request it is an encoded mirrorspec.RestoreAppend. The
	// response has it, empty, if the broker has handled the request as part of a restore.
	RestoreAppend = 10_280

	// RestoreOffsets is an empty field of the OffsetCommit and AlterShareGroupOffsets requests. Their offsets
	// are accepted only while the topics' restore awaits them, and by OffsetCommit even if the group has members.
	RestoreOffsets = 10_281

	// DeletedTopics is a field of DescribeLogDirs, AlterReplicaLogDirs and DeleteTopics, whose ACLs decide which
	// operations they accept. It is a deletedtopic.Request in the request and a deletedtopic.Response in the
	// response, both as JSON.
	DeletedTopics = 10_290

	// DeletedRecords is a field of the AlterReplicaLogDirs response to a deletedtopic.Read. It holds record batches.
	DeletedRecords = 10_291

	// AppliedOffset is a field of the controller's Envelope, CreateTopics and BrokerHeartbeat
	// responses. It is the metadata offset that includes the change, as a big-endian int64.
	AppliedOffset = 0x6d6b
)
