package wirediff

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file holds the requests of the role scenarios, which send every API to nodes of a cluster
// (roles_test.go). No request changes the metadata, so all nodes of a phase see the same cluster.

// controllerOnlyAPIs lists the APIs that only a controller listener serves.
var controllerOnlyAPIs = []apiRange{
	{56, 2, 3}, {58, 0, 0}, {59, 0, 1}, {62, 0, 4}, {63, 0, 2}, {67, 0, 0}, {73, 0, 0}, {82, 0, 0},
}

// Names and IDs in the requests of the role scenarios.
const (
	roleGroup         = "roles.g"
	roleTransactional = "roles.x"
	roleMember        = "AAAAAAAAAAAAAAAAAAAAAQ"
	unknownProducerID = 1 << 40
	unknownNodeID     = 77
	debuggingReplica  = -2
)

// roleRequest builds one request for any version of its API.
type roleRequest struct {
	variant string // Distinguishes the requests of one API; may be empty.
	key     kmsg.Key
	build   func(version int16) kmsg.Request
}

// atEveryVersion returns a roleRequest for a request whose fields are valid at every version.
func atEveryVersion(variant string, req kmsg.Request) roleRequest {
	return roleRequest{variant, kmsg.Key(req.Key()), func(int16) kmsg.Request { return req }}
}

// unnamed returns the roleRequests of requests that need no variant and are valid at every version.
func unnamed(requests ...kmsg.Request) (all []roleRequest) {
	for _, req := range requests {
		all = append(all, atEveryVersion("", req))
	}
	return all
}

// sendRoleRequests sends and records each request at every version of its API.
func (s *script) sendRoleRequests(label string, requests []roleRequest) {
	apis := slices.Concat(supportedAPIs, controllerOnlyAPIs)
	for _, r := range requests {
		api := apis[slices.IndexFunc(apis, func(a apiRange) bool { return a.key == r.key.Int16() })]
		step := label + ": " + r.key.Name()
		if r.variant != "" {
			step += " " + r.variant
		}
		s.sendVersions(step, api.min, api.max, r.build)
	}
}

// everyRoleRequest returns at least one request for every API. The requests name partition 0 of topic,
// the given node, and that node's log directory dir.
func (s *script) everyRoleRequest(topic string, node int32, dir string) []roleRequest {
	return slices.Concat(
		s.partitionRequests(topic, dir), s.groupRequests(topic), s.shareRequests(topic), s.transactionRequests(topic),
		nodeRequests(topic, node), securityRequests(), s.controllerRequests(topic),
	)
}

// partitionRequests returns the requests whose responses depend on the state of partition 0 of topic.
func (s *script) partitionRequests(topic, dir string) []roleRequest {
	fetchAs := func(replica int32) func(int16) kmsg.Request {
		return func(v int16) kmsg.Request {
			req := s.fetch(v, topic, 0)
			req.MaxBytes = 1 // Only the first batch.
			req.ReplicaID = replica
			if v >= 15 {
				req.ReplicaState.ID = replica
			}
			return req
		}
	}
	listOffsetsAs := func(replica int32, timestamp int64) kmsg.Request {
		req := listOffsets(topic, timestamp)
		req.ReplicaID = replica
		return req
	}
	growTopic := createPartitions(newPartitions(topic, 2))
	growTopic.ValidateOnly = true
	requests := []roleRequest{
		{"", kmsg.Fetch, fetchAs(-1)},
		{"of an unknown replica", kmsg.Fetch, fetchAs(unknownNodeID)},
		{"for debugging", kmsg.Fetch, fetchAs(debuggingReplica)},
		{"in a later epoch", kmsg.Fetch, func(v int16) kmsg.Request {
			req := fetchAs(-1)(v).(*kmsg.FetchRequest)
			req.Topics[0].Partitions[0].CurrentLeaderEpoch = 100
			return req
		}},
		atEveryVersion("", listOffsetsAs(-1, -1)),
		atEveryVersion("of a replica", listOffsetsAs(unknownNodeID, -1)),
		atEveryVersion("latest for debugging", listOffsetsAs(debuggingReplica, -1)),
		atEveryVersion("earliest for debugging", listOffsetsAs(debuggingReplica, -2)),
		atEveryVersion("by time for debugging", listOffsetsAs(debuggingReplica, baseTimestamp)),
		atEveryVersion("unclean", electLeaders(1, topic, 0)),
	}
	requests = append(requests, unnamed(
		metadata(topic), offsetForLeaderEpoch(topic, -1, 0), deleteRecords(topic, 0), growTopic,
		electLeaders(0, topic, 0), reassign(topic, nil), alterLogDirs(moveToDir(dir, topic, 0)),
		&kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{
			Topic:      topic,
			Partitions: []int32{0},
		}}},
		&kmsg.DescribeProducersRequest{
			Topics: []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: []int32{0}}},
		},
		&kmsg.DescribeTopicPartitionsRequest{
			Topics:                 []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: topic}},
			ResponsePartitionLimit: 10,
		},
	)...)
	// Writes come last, so that the reads do not depend on the progress of a follower.
	return append(requests,
		roleRequest{"", kmsg.Produce, func(v int16) kmsg.Request { return s.produce(v, topic, -1, newBatch("v")) }},
		roleRequest{"in a transaction", kmsg.Produce, func(v int16) kmsg.Request {
			b := newBatch("v")
			b.producerID = unknownProducerID
			b.epoch = 0
			b.sequence = 0
			b.attributes = attrTransactional
			req := s.produce(v, topic, -1, b)
			req.TransactionID = new(roleTransactional)
			return req
		}},
		atEveryVersion("", &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
			ProducerID: unknownProducerID + 1,
			Topics:     []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: []int32{0}}},
		}}}),
	)
}

func findCoordinator(kind int8, key string) *kmsg.FindCoordinatorRequest {
	return &kmsg.FindCoordinatorRequest{CoordinatorType: kind, CoordinatorKey: key, CoordinatorKeys: []string{key}}
}

func (s *script) groupRequests(topic string) []roleRequest {
	leave := leaveGroup(roleGroup, roleMember)
	leave.MemberID = roleMember
	return append(
		unnamed(
			findCoordinator(0, roleGroup), joinGroup(roleGroup, roleMember), syncGroup(roleGroup, roleMember, 1),
			heartbeat(roleGroup, roleMember, 1), leave, describeGroups(roleGroup), listGroups(),
			deleteGroups(roleGroup), offsetDelete(roleGroup, topic, 0),
			consumerJoin(roleGroup, roleMember, []string{topic}), describeConsumers(roleGroup),
			streamsJoin(roleGroup, roleMember, reading(topic)), describeStreamsGroups(roleGroup),
			&kmsg.StreamsGroupTopologyDescriptionUpdateRequest{Group: roleGroup, MemberID: roleMember},
		),
		roleRequest{"", kmsg.OffsetCommit, func(v int16) kmsg.Request {
			return offsetCommit(s, v, roleGroup, "", -1, topic, 0, 1)
		}},
		roleRequest{"", kmsg.OffsetFetch, func(v int16) kmsg.Request { return offsetFetch(s, v, roleGroup, topic) }},
	)
}

func (s *script) shareRequests(topic string) []roleRequest {
	key := shareStateKey{group: roleGroup, topic: s.topicID(topic)}
	// Each version has its own member, whose ShareFetch opens the session for its ShareAcknowledge.
	member := func(version int16, sessionEpoch int32) *shareConsumer {
		id := fmt.Sprintf("%d%s", version, roleMember[1:])
		return &shareConsumer{group: roleGroup, member: id, topic: key.topic, epoch: sessionEpoch}
	}
	return append(
		unnamed(
			shareHeartbeat(roleGroup, roleMember, 0, topic), describeShareGroups(roleGroup),
			describeShareOffsets(roleGroup, topic, 0), alterShareOffsets(roleGroup, topic, 0, 0),
			deleteShareOffsets(roleGroup, topic),
			key.initialize(1, 0), key.read(0), key.write(1, 0, 0, 0), key.summary(), key.delete(),
		),
		roleRequest{"", kmsg.ShareFetch, func(v int16) kmsg.Request { return member(v, 0).request(10) }},
		roleRequest{"", kmsg.ShareAcknowledge, func(v int16) kmsg.Request {
			return member(v, 1).acknowledgeRequest(acks(0, 0, 1))
		}},
	)
}

func (s *script) transactionRequests(topic string) []roleRequest {
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID = roleTransactional
	commit.Group = roleGroup
	commit.ProducerID = unknownProducerID
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic:      topic,
		TopicID:    s.topicID(topic),
		Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}},
	}}
	return append(
		unnamed(
			initTxn(roleTransactional, 60_000, -1, -1), commit, kmsg.NewPtrListTransactionsRequest(),
			&kmsg.AddOffsetsToTxnRequest{
				TransactionalID: roleTransactional,
				ProducerID:      unknownProducerID,
				Group:           roleGroup,
			},
			&kmsg.EndTxnRequest{TransactionalID: roleTransactional, ProducerID: unknownProducerID},
			&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{roleTransactional}},
		),
		atEveryVersion("of a transaction", findCoordinator(1, roleTransactional)),
		atEveryVersion("for idempotence", kmsg.NewPtrInitProducerIDRequest()),
		roleRequest{"", kmsg.AddPartitionsToTxn, func(v int16) kmsg.Request {
			return addPartitions(v, roleTransactional, unknownProducerID, 0, false, topic, 0)
		}},
	)
}

// nodeRequests returns the requests that describe or validate changes to the cluster and its nodes.
func nodeRequests(topic string, node int32) []roleRequest {
	const broker = kmsg.ConfigResourceTypeBroker
	create := func(t kmsg.CreateTopicsRequestTopic) kmsg.Request {
		req := createTopics(t)
		req.ValidateOnly = true
		return req
	}
	alter := func(id int32, key, value string) kmsg.Request {
		req := incrementalAlterConfigs(broker, fmt.Sprint(id), configOp(opSet, key, value))
		req.ValidateOnly = true
		return req
	}
	replace := alterConfigs(broker, fmt.Sprint(node), "max.connections", "5000")
	replace.ValidateOnly = true
	onEveryBroker := createTopic("roles.new", 1)
	onEveryBroker.ReplicationFactor = 3
	instance := [16]byte{0: 7, 15: 1}
	return append(
		unnamed(
			apiVersionsRequest("wirediff", "1.0"), create(onEveryBroker), deleteTopics("roles.none"),
			describeConfigs(true, false, configResource(broker, fmt.Sprint(node), "max.connections")),
			alter(node, "max.connections", "5000"), replace, kmsg.NewPtrListPartitionReassignmentsRequest(),
			&kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(broker)}},
			&kmsg.DescribeClusterRequest{EndpointType: 1},
			&kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{{
				Topic:      "__cluster_metadata",
				Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
			}}},
			&kmsg.UpdateFeaturesRequest{
				TimeoutMillis:  adminTimeoutMs,
				FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "group.version", UpgradeType: 1}},
			},
			&kmsg.UnregisterBrokerRequest{BrokerID: unknownNodeID},
			&kmsg.UnregisterControllerRequest{ControllerID: unknownNodeID},
			&kmsg.AddRaftVoterRequest{VoterID: unknownNodeID, TimeoutMillis: adminTimeoutMs, AckWhenCommitted: true},
			&kmsg.RemoveRaftVoterRequest{VoterID: unknownNodeID},
			&kmsg.GetTelemetrySubscriptionsRequest{ClientInstanceID: instance},
			&kmsg.PushTelemetryRequest{ClientInstanceID: instance, Metrics: []byte{}},
		),
		atEveryVersion("on broker 1", create(topicWithAssignment("roles.new", []int32{leaderID}))),
		atEveryVersion("on the controller", create(topicWithAssignment("roles.new", []int32{controllerID}))),
		atEveryVersion("of a topic", describeConfigs(false, false, topicResource(topic, "retention.ms"))),
		atEveryVersion("of broker 1",
			describeConfigs(false, false, configResource(broker, fmt.Sprint(leaderID), "max.connections"))),
		atEveryVersion("of broker 1", alter(leaderID, "max.connections", "5000")),
		atEveryVersion("cordoning broker 1", alter(leaderID, "cordoned.log.dirs", "*")),
		atEveryVersion("uncordoning broker 1", alter(leaderID, "cordoned.log.dirs", "")),
		atEveryVersion("of an unknown node", alter(unknownNodeID, "max.connections", "5000")),
		atEveryVersion("of controllers", &kmsg.DescribeClusterRequest{EndpointType: 2}),
		atEveryVersion("with fenced brokers", &kmsg.DescribeClusterRequest{
			EndpointType:         1,
			IncludeFencedBrokers: true,
		}),
		atEveryVersion("of the active controller", &kmsg.UnregisterControllerRequest{ControllerID: controllerID}),
	)
}

func securityRequests() []roleRequest {
	filter := aclFilter(kmsg.ACLResourcePatternTypeLiteral, "none")
	quotas := alterQuotas(quotaEntry(quotaEntity("user", "u"), setQuota("producer_byte_rate", 1000)))
	quotas.ValidateOnly = true
	return unnamed(
		&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"}, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte{}},
		filter, createACLs(newACL("none")), deleteACLs(filter), describeQuotas(false), quotas,
		describeScram("u"), alterScram([]kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "u", Mechanism: 1}}),
		createToken(-1), renewToken([]byte{1}, -1), expireToken([]byte{1}, -1), describeTokens(),
	)
}

// controllerRequests returns the requests that brokers and controllers send to a controller.
func (s *script) controllerRequests(topic string) []roleRequest {
	return unnamed(
		&kmsg.AlterPartitionRequest{BrokerID: unknownNodeID, Topics: []kmsg.AlterPartitionRequestTopic{{
			TopicID:    s.topicID(topic),
			Partitions: []kmsg.AlterPartitionRequestTopicPartition{{}},
		}}},
		&kmsg.EnvelopeRequest{RequestData: []byte{}, ClientHostAddress: []byte{}},
		&kmsg.FetchSnapshotRequest{ReplicaID: unknownNodeID, Topics: []kmsg.FetchSnapshotRequestTopic{{
			Topic:      topic,
			Partitions: []kmsg.FetchSnapshotRequestTopicPartition{{}},
		}}},
		&kmsg.BrokerRegistrationRequest{BrokerID: unknownNodeID, ClusterID: "other"},
		&kmsg.BrokerHeartbeatRequest{BrokerID: unknownNodeID},
		&kmsg.AllocateProducerIDsRequest{BrokerID: unknownNodeID},
		&kmsg.AssignReplicasToDirsRequest{BrokerID: unknownNodeID},
		&kmsg.UpdateRaftVoterRequest{ClusterID: new("other"), VoterID: unknownNodeID},
	)
}

// Node IDs of the cluster, named after their roles for the topics of the healthy cluster.
const (
	leaderID     int32 = 1
	followerID   int32 = 2
	noReplicaID  int32 = 3
	controllerID int32 = 9
)
