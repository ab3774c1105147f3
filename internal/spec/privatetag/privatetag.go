// Package privatetag declares and encodes the tagged fields (KIP-482) that Mini Kafka adds to Kafka's messages.
// Apache Kafka and its clients ignore unknown tags, so a sender must work without a reply to its tag.
//
// Each tag is a constant whose type selects its encoding: Flag, Field, Call or Padded.
//
// The numbers are part of the wire format: never change or reuse one. Kafka numbers the tags of each
// struct from 0, so private tags start at 10,000. They are unique across all messages.
package privatetag

import (
	"minikafka/internal/spec/diskusage"
	"minikafka/internal/spec/groupmember"
	"minikafka/internal/spec/groupreport"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/history"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/sharestats"
	"minikafka/internal/spec/userspec"
)

// The administrative extensions. handlers/extensiontable.go gives their ACLs and limits.
const (
	// HealthSnapshot is a field of DescribeCluster and ApiVersions. The request is empty,
	// health.LocalSnapshot or health.ControllersSnapshot.
	HealthSnapshot Call[string, *health.Snapshot] = 10_200

	// ControllerHealth is the form of HealthSnapshot on a controller listener.
	ControllerHealth = Call[string, *health.Node](HealthSnapshot)

	// History is a field of DescribeCluster. It returns the broker's recent samples, events or client activity.
	History Call[history.Query, *history.Result] = 10_201

	// ExemptsAdding is a field of DescribeCluster. The response has it if all unfenced brokers have minisr.Feature.
	ExemptsAdding Call[Empty, Empty] = 10_202

	// OfflineCoordinators is a field of DescribeCluster. The request is the name of __consumer_offsets or
	// __transaction_state. The response maps each partition that has no leader, or that this broker leads but
	// cannot serve, to its leader.
	OfflineCoordinators Call[string, map[int32]int32] = 10_203

	// NodePrincipals is a field of DescribeCluster. The response maps the principals as which the broker
	// authenticates to other nodes with SCRAM to true, and its other super users to false.
	NodePrincipals Call[Empty, map[string]bool] = 10_204

	// DisconnectedMembers is a field of a DescribeGroups request without groups. The request is the ID of a group
	// of any type. The response has the field if the broker coordinates the group and the client may describe it.
	DisconnectedMembers Call[string, []groupmember.Disconnected] = 10_205

	// GroupReports is a field of DescribeCluster. It returns what the broker knows about the groups and share
	// partitions that it coordinates.
	GroupReports Call[groupreport.Query, *groupreport.Result] = 10_295

	// JAASUsers is a field of DescribeCluster. The response maps each user that a JAAS config of the broker defines
	// for PLAIN to the names of its listeners. No request can change or delete such a user.
	JAASUsers Call[userspec.JAASQuery, map[string][]string] = 10_208

	// DevelopmentBroker is a field of DescribeCluster. The response has it if the node is a development broker.
	DevelopmentBroker Call[Empty, Empty] = 10_209

	// WallClock is a field of ApiVersions. The response is the node's time in Unix ms.
	WallClock Call[Empty, int64] = 10_230

	// DeleteStrayLogs is a field of AlterReplicaLogDirs. The request lists the paths of stray logs and values of
	// diskusage.LossFile.Ref. The response is the first error, or empty if all were deleted.
	DeleteStrayLogs Call[[]string, string] = 10_241

	// SchemaRegistryCall is a field of DescribeCluster. The response has it if the schema registry is enabled.
	SchemaRegistryCall Call[registryspec.Request, registryspec.Response] = 10_260

	// SchemaRegistryURL is a field of DescribeCluster. If the schema registry is enabled, the response is the
	// base URL of the broker's REST API, or empty if it has none.
	SchemaRegistryURL Call[Empty, string] = 10_261

	// SchemaRegistryExcluded is a field of DescribeCluster. If the schema registry is enabled, the response
	// lists the brokers that cannot run it.
	SchemaRegistryExcluded Call[Empty, []int32] = 10_262

	// MirrorStatus is a field of DescribeCluster. It returns the status of the read-only partitions that the broker
	// leads.
	MirrorStatus Call[Empty, mirrorspec.Status] = 10_270

	// MirrorRelease is a field of a DeleteRecords request without topics, which a broker without the extension
	// therefore ignores. The response is the Kafka error code of a partition that was not released, or 0.
	MirrorRelease Call[mirrorspec.Releases, int32] = 10_271
)

// The fields that modify a client's ordinary request or its entries. The API's handler serves them.
const (
	// ShareStats is a field of a group entry in DescribeShareGroupOffsets. The response lists the group's share
	// partitions that the broker has loaded and that the client may describe.
	ShareStats Call[Empty, []sharestats.Partition] = 10_210

	// UnusableName is a field of a partition in a ListOffsets response with KAFKA_STORAGE_ERROR. It is
	// the reason why the leader's file system cannot store the partition's directory.
	UnusableName Field[string] = 10_220

	// AwaitedReplicas is a field of a partition in a ListOffsets response with NOT_LEADER_OR_FOLLOWER. It shows
	// that the leader's log may be incomplete, and lists the replicas that can confirm it.
	AwaitedReplicas Field[Int32s] = 10_225

	// DiskUsage is a field of the DescribeLogDirs request, and of each directory's entry in the response.
	DiskUsage Call[Empty, diskusage.Dir] = 10_240

	// RestoreAppend is a field of Produce. The response has it if the broker has handled the request as part of
	// a restore.
	RestoreAppend Call[mirrorspec.RestoreAppend, Empty] = 10_280

	// RestoreOffsets is a field of the OffsetCommit and AlterShareGroupOffsets requests. Their offsets are
	// accepted only while the topics' restore awaits them, and by OffsetCommit even if the group has members.
	RestoreOffsets Flag = 10_281

	// OmitMissingTopics is a field of the Metadata request. The response then has no entry for a topic that does
	// not exist, so that looking for an internal topic does not count as a request error. A denied topic keeps
	// its entry and its line in the audit log, but is not reported as a rejection.
	OmitMissingTopics Flag = 10_207

	// ListLockGroups is a field of the ListGroups request. Without it, the response omits the groups of locks.
	// Their offsets are fencing tokens, which Kafka's tools would report as a lag that never ends.
	ListLockGroups Flag = 10_217
)

// The fields that nodes send to each other.
const (
	// ShareEpochLimit is a field of a partition in the WriteShareGroupState request and the ReadShareGroupState
	// response, and of the record values in __share_group_state. It is sharecoord.State.EpochLimit.
	ShareEpochLimit Field[int32] = 10_211

	// ShareTruncation is a field of a partition in the WriteShareGroupState request. It is
	// sharecoord.State.TruncateAt.
	ShareTruncation Field[int64] = 10_212

	// ShareFinished is a field of the ReadShareGroupStateSummary request, and of each partition in the response,
	// where it is sharecoord.Response.Finished.
	ShareFinished Call[Empty, [][2]int64] = 10_213

	// ReplicaReport is a field of the BrokerHeartbeat request. It is an encoded
	// metadata.ReplicaReport. Its presence, even if empty, shows that the broker sends reports.
	ReplicaReport Field[[]byte] = 10_221

	// RetainedRecords is a field of a partition in a follower's Fetch request. It is the number of offsets
	// from the fetch offset onward that the follower may have in a stray or corrupt log. A value of at least
	// math.MaxInt32 means that the number is unknown or larger.
	RetainedRecords Padded[uint32] = 10_223

	// ReplicaLogEnd is a field of a partition in the ListOffsets request of a follower that cannot fetch.
	ReplicaLogEnd Padded[LogEnd] = 10_224

	// ComparesLogs is a field of the response to a BrokerHeartbeat request with ReplicaReport. It shows that
	// the controller compares the replicas' logs if a leader reports a wait that no replica can end.
	ComparesLogs Flag = 10_226

	// LostLeaderEpoch is a field of a partition in the AlterPartition request. It asks the controller to raise the
	// leader epoch above its value, which is the last epoch in the replica's log.
	LostLeaderEpoch Padded[int32] = 10_227

	// ReplicaHighWatermark accompanies ReplicaLogEnd.
	ReplicaHighWatermark Padded[HighWatermark] = 10_228

	// SyncLatency is a field of BrokerHeartbeat, in nanoseconds. The request is how long a sync takes on the
	// broker, and the response how long it takes on the other brokers. Either is absent if it is unknown.
	SyncLatency Call[int64, int64] = 10_229

	// AppliedOffset is a field of the controller's Envelope, CreateTopics and BrokerHeartbeat
	// responses. It is the metadata offset that includes the change.
	AppliedOffset Field[int64] = 0x6d6b
)

// LogEnd is a follower's broker epoch, log end offset and last leader epoch. The field order is the wire format.
type LogEnd struct {
	BrokerEpoch, Offset int64
	LastEpoch           int32
}

// HighWatermark is the high watermark with which a follower last led, and the leader epoch of the offset before it.
// The field order is the wire format.
type HighWatermark struct {
	TopicID   [16]byte
	Offset    int64
	LastEpoch int32
}
