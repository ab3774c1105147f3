package wirediff

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The authorization scenario needs no authentication. Every client is User:ANONYMOUS with a
// different source address, and the ACLs match by host. Each client sends all requests relevant to
// its permissions.

// permissions lists a client's ACLs as "OPERATION resource_type", such as "READ topic". They apply
// to all resources prefixed with the scenario name.
type permissions []string

// clientPermissions returns the permission sets to test: none, each single permission, the
// combinations that some APIs require, and broad access with DENY exceptions.
func clientPermissions() []permissions {
	all := []permissions{{}}
	for _, on := range []struct{ kind, operations string }{
		{"topic", "READ WRITE CREATE DELETE ALTER DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS"},
		{"group", "READ DELETE DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS"},
		{"cluster", "CREATE DELETE ALTER DESCRIBE CLUSTER_ACTION DESCRIBE_CONFIGS ALTER_CONFIGS IDEMPOTENT_WRITE"},
		{"transactional_id", "WRITE DESCRIBE"},
	} {
		for _, op := range strings.Fields(on.operations) {
			all = append(all, permissions{op + " " + on.kind})
		}
	}
	return append(all,
		permissions{"READ topic", "READ group"}, permissions{"DESCRIBE topic", "DESCRIBE group"},
		permissions{"DESCRIBE topic", "CREATE topic"},
		permissions{"DELETE topic", "DESCRIBE_CONFIGS topic", "CREATE topic"},
		permissions{"READ topic", "DELETE group"},
		permissions{"WRITE topic", "WRITE transactional_id"}, permissions{"READ group", "WRITE transactional_id"},
		permissions{"READ topic", "READ group", "WRITE transactional_id"},
		permissions{"ALL topic", "ALL group", "ALL cluster", "ALL transactional_id"},
		permissions{"ALL topic", "ALL group", "ALL transactional_id", "DENY DESCRIBE topic", "DENY READ topic"},
		permissions{"ALL topic", "ALL group", "ALL cluster", "ALL transactional_id", "NOT topic"},
	)
}

// acls returns the ACLs that grant the permissions to the client at host.
func (r permissions) acls(s *script, host string) (list []kmsg.CreateACLsRequestCreation) {
	for _, permission := range r {
		words := strings.Fields(permission)
		c := newACL(s.name, withPrefixedPattern, func(c *kmsg.CreateACLsRequestCreation) {
			c.Principal, c.Host = "User:ANONYMOUS", host
		})
		if words[0] == "DENY" {
			words = words[1:]
			c.PermissionType = kmsg.ACLPermissionTypeDeny
		}
		if words[0] == "NOT" { // The permission "NOT topic" denies all operations on one topic.
			words[0], c.PermissionType, c.ResourceName, c.ResourcePatternType = "ALL", kmsg.ACLPermissionTypeDeny,
				s.scopedName("t"), kmsg.ACLResourcePatternTypeLiteral
		}
		c.Operation, _ = kmsg.ParseACLOperation(words[0])
		c.ResourceType, _ = kmsg.ParseACLResourceType(words[1])
		if words[1] == "cluster" {
			c.ResourceName = "kafka-cluster"
			c.ResourcePatternType = kmsg.ACLResourcePatternTypeLiteral
		}
		list = append(list, c)
	}
	return list
}

func authorizationScenario(s *script) {
	s.normalizer.sortAll = true
	s.awaitCoordinator()
	s.awaitTxnCoordinator(s.scopedName("before"))
	s.createTopic("t", 1)
	s.createTopic("read", 1)
	s.appendBatches(s.scopedName("read"), newBatch("a"))
	s.awaitShareCoordinator(s.scopedName("read"))
	s.sendUnrecorded(0, alterShareOffsets(s.scopedName("share"), s.scopedName("read"), 0, 0))
	const administrator = "127.0.0.1" // The broker also connects from this address.
	var acls []kmsg.CreateACLsRequestCreation
	for _, kind := range []kmsg.ACLResourceType{
		kmsg.ACLResourceTypeTopic,
		kmsg.ACLResourceTypeGroup,
		kmsg.ACLResourceTypeTransactionalId,
		kmsg.ACLResourceTypeCluster,
	} {
		acls = append(acls, newACL("*", func(c *kmsg.CreateACLsRequestCreation) {
			c.Principal = "User:ANONYMOUS"
			c.Host = administrator
			c.ResourceType = kind
			c.Operation = kmsg.ACLOperationAll
			if kind == kmsg.ACLResourceTypeCluster {
				c.ResourceName = "kafka-cluster"
			}
		}))
	}
	clients := clientPermissions()
	host := func(i int) string { return fmt.Sprintf("127.0.1.%d", i+1) }
	for i, r := range clients {
		acls = append(acls, r.acls(s, host(i))...)
	}
	for _, result := range s.sendUnrecorded(3, createACLs(acls...)).(*kmsg.CreateACLsResponse).Results {
		if result.ErrorCode != 0 {
			panic(setupFailure{
				fmt.Errorf("CreateAcls failed with error code %d: %s", result.ErrorCode, *result.ErrorMessage),
			})
		}
	}
	s.client.close()
	s.client.localIP = administrator
	unauthorized := map[string]Exchange{}
	for i, r := range clients {
		s.recreateTopic("doomed", 1)
		s.client.close()
		s.client.localIP = host(i)
		for _, q := range s.authzCases() {
			if r.relevantTo(q.kinds) {
				s.send(strings.Join(r, ", ")+": "+q.name, q.version, q.request)
				last := &s.exchanges[len(s.exchanges)-1]
				if i == 0 {
					unauthorized[q.name] = *last
				} else if w := unauthorized[q.name]; w.Outcome == last.Outcome &&
					reflect.DeepEqual(w.Response, last.Response) {
					last.Outcome = "as without rights"
					last.Response = nil
				}
			}
		}
		s.client.close()
		s.client.localIP = administrator
	}
}

// relevantTo reports whether a client with these permissions sends a request that involves the
// resource types in kinds (see authzCase). Resource types match by their first letter, so
// transactional_id matches t, not x. A client with no or more than three permissions sends every
// request.
func (r permissions) relevantTo(kinds string) bool {
	if len(r) == 0 || len(r) > 3 {
		return true
	}
	for _, permission := range r {
		if strings.Contains(kinds, permission[strings.LastIndexByte(permission, ' ')+1:][:1]) {
			return true
		}
	}
	return false
}

// authzCase is a request to authorize. kinds lists the resource types involved: t (topic), g
// (group), c (cluster) and x (transactional ID).
type authzCase struct {
	name    string
	kinds   string
	version int16
	request kmsg.Request
}

// authzCases returns the requests that each client sends. Most mutating requests are validate-only
// or fail after authorization, so that every client sees the same state.
func (s *script) authzCases() []authzCase {
	t := s.scopedName("t")
	missing := s.scopedName("missing")
	group := s.scopedName("g")
	id := s.scopedName("x")
	both := func(req *kmsg.MetadataRequest, modify func(*kmsg.MetadataRequest)) *kmsg.MetadataRequest {
		req.AllowAutoTopicCreation = false
		modify(req)
		return req
	}
	byID := metadata()
	for _, topic := range [][16]byte{s.topicID(t), unknownTopicID} {
		byID.Topics = append(byID.Topics, kmsg.MetadataRequestTopic{TopicID: topic})
	}
	create := createTopics(createTopic(t, 1), createTopic(s.scopedName("new"), 1), createTopic("other", 1))
	create.ValidateOnly = true
	more := createPartitions(newPartitions(t, 2), newPartitions(missing, 2))
	more.ValidateOnly = true
	transactional := newBatch("a")
	transactional.producerID = 1
	transactional.epoch = 0
	transactional.sequence = 0
	transactional.attributes = attrTransactional
	inTransaction := s.produce(9, t, -1, transactional)
	inTransaction.TransactionID = &id
	replica := s.fetch(12, s.scopedName("read"), 0)
	replica.ReplicaID = 9
	all := metadata()
	all.Topics = nil
	return slices.Concat([]authzCase{
		{"produce", "t", 9, s.produce(9, t, 1, newBatch("a"))},
		{"produce to none", "t", 9, s.produce(9, missing, 1, newBatch("a"))},
		{"produce v13", "t", 13, s.produce(13, t, 1, newBatch("a"))},
		{"produce in a transaction", "tx", 9, inTransaction},
		{"fetch", "t", 12, s.fetch(12, s.scopedName("read"), 0)},
		{"fetch v17", "t", 17, s.fetch(17, s.scopedName("read"), 0)},
		{"fetch of none", "t", 12, s.fetch(12, missing, 0)},
		{"fetch as replica", "tc", 12, replica},
		{"offsets", "t", 7, listOffsets(t, -2)},
		{"offsets of none", "t", 7, listOffsets(missing, -2)},
		{
			"metadata",
			"tc",
			12,
			both(metadata(t, missing), func(r *kmsg.MetadataRequest) { r.IncludeTopicAuthorizedOperations = true }),
		},
		{
			"metadata v8",
			"tc",
			8,
			both(metadata(t), func(r *kmsg.MetadataRequest) { r.IncludeClusterAuthorizedOperations = true }),
		},
		{"metadata by id", "t", 12, both(byID, func(*kmsg.MetadataRequest) {})},
		{"all metadata", "t", 12, all},
		{
			"describe topics",
			"t",
			0,
			&kmsg.DescribeTopicPartitionsRequest{
				ResponsePartitionLimit: 9,
				Topics:                 []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: t}, {Topic: missing}},
			},
		},
		{"describe all topics", "t", 0, &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 9}},
		{"create topics", "tc", 7, create},
		{"delete topics", "tc", 6, deleteTopics(s.scopedName("doomed"), missing)},
		{"delete topic by id", "tc", 6, deleteTopicIDs(s.topicID(s.scopedName("read")), unknownTopicID)},
		{"delete records", "t", 2, deleteRecords(t, 0)},
		{"delete records of none", "t", 2, deleteRecords(missing, 0)},
		{"create partitions", "t", 3, more},
		{"epochs", "tc", 4, offsetForLeaderEpoch(t, -1, 0)},
		{"epochs of none", "tc", 4, offsetForLeaderEpoch(missing, -1, 0)},
		{
			"producers",
			"t",
			0,
			&kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{
				{Topic: s.scopedName("read"), Partitions: []int32{0}},
				{Topic: missing, Partitions: []int32{0}},
			}},
		},
	}, s.groupAuthzCases(group, t, missing), s.shareAuthzCases(t, missing),
		s.transactionAuthzCases(id, t, missing, group), s.clusterAuthzCases(t))
}

func (s *script) groupAuthzCases(group, t, missing string) []authzCase {
	join := joinGroup(group, "")
	join.SessionTimeoutMillis = 1
	describe := describeGroups(group)
	describe.IncludeAuthorizedOperations = true
	return []authzCase{
		{"commit", "gt", 8, offsetCommit(s, 8, group, "", -1, t, 0, 1)},
		{"commit v10", "gt", 10, offsetCommit(s, 10, group, "", -1, t, 0, 1)},
		{"commit of none", "gt", 8, offsetCommit(s, 8, group, "", -1, missing, 0, 1)},
		{"committed v1", "gt", 1, offsetFetch(s, 1, group, t, missing)},
		{"committed v7", "gt", 7, offsetFetch(s, 7, group, t, missing)},
		{"committed v9", "gt", 9, offsetFetch(s, 9, group, t, missing)},
		{"committed v10", "gt", 10, offsetFetch(s, 10, group, t)},
		{"all committed", "gt", 9, offsetFetchAll(group)},
		{"coordinator v3", "g", 3, &kmsg.FindCoordinatorRequest{CoordinatorKey: group}},
		{"coordinator", "g", 4, &kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{group, "other"}}},
		{"join", "g", 9, join},
		{"heartbeat", "g", 4, heartbeat(group, "m", 1)},
		{"sync", "g", 4, syncGroup(group, "m", 1)},
		{"leave", "g", 4, leaveGroup(group, "m")},
		{"describe groups", "g", 5, describe},
		{"list groups", "gc", 4, listGroups()},
		{"delete groups", "g", 2, deleteGroups(s.scopedName("none"), "other")},
		{"delete offsets", "gt", 0, offsetDelete(group, t, 5)},
		{"delete offsets of none", "gt", 0, offsetDelete(group, missing, 0)},
		{"consumer heartbeat", "gt", 1, consumerHeartbeat(s.scopedName("none"), "m", 5, withTopics(t, missing))},
		{"describe consumers", "g", 1, describeConsumers(s.scopedName("none"), "other")},
	}
}

func (s *script) shareAuthzCases(t, missing string) []authzCase {
	group := s.scopedName("share")
	state := shareStateKey{group, unknownTopicID, 0}
	return []authzCase{
		{"share heartbeat", "gt", 1, shareHeartbeat(group, "m", 5, t, missing)},
		{"describe share groups", "g", 1, describeShareGroups(group, "other")},
		{"describe share offsets", "gt", 1, describeShareOffsets(group, missing, 0)},
		{"alter share offsets", "gt", 0, alterShareOffsets(group, missing, 0, 0)},
		{"delete share offsets", "gt", 0, deleteShareOffsets(group, missing)},
		{"share coordinator", "c", 6, state.findCoordinator()},
		{"initialize share state", "c", 0, state.initialize(1, 0)},
		{"read share state", "c", 0, state.read(0)},
		{"write share state", "c", 1, state.write(1, 0, 0, 0)},
		{"delete share state", "c", 0, state.delete()},
		{"share state summary", "c", 1, state.summary()},
	}
}

func offsetFetchAll(group string) *kmsg.OffsetFetchRequest {
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = group
	return &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{g}}
}

func (s *script) transactionAuthzCases(id, t, missing, group string) []authzCase {
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID = id
	commit.Group = group
	commit.ProducerID = 1
	for _, topic := range []string{t, missing} {
		c := kmsg.NewTxnOffsetCommitRequestTopic()
		c.Topic = topic
		c.Partitions = []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: 0, Offset: 3, LeaderEpoch: -1}}
		commit.Topics = append(commit.Topics, c)
	}
	withUnknownTopic := addPartitions(3, id, 1, 0, false, t, 0)
	withUnknownTopic.Topics = append(withUnknownTopic.Topics, kmsg.AddPartitionsToTxnRequestTopic{
		Topic:      missing,
		Partitions: []int32{0},
	})
	marker := &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{
			{
				Topic:      missing,
				Partitions: []int32{0},
			},
		},
	}}}
	return []authzCase{
		{"producer id", "ct", 4, kmsg.NewPtrInitProducerIDRequest()},
		// Exceeds the maximum transaction timeout.
		{"transactional producer id", "x", 4, initTxn(id, 1<<30, -1, -1)},
		{
			"transaction's coordinator",
			"x",
			4,
			&kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKeys: []string{id, "other"}},
		},
		{"add partitions", "xt", 3, addPartitions(3, id, 1, 0, false, t, 0)},
		{"add partitions, one of none", "xt", 3, withUnknownTopic},
		{"add partitions v4", "xc", 4, addPartitions(4, id, 1, 0, false, t, 0)},
		{"add offsets", "xg", 3, &kmsg.AddOffsetsToTxnRequest{TransactionalID: id, ProducerID: 1, Group: group}},
		{"end", "x", 3, &kmsg.EndTxnRequest{TransactionalID: id, ProducerID: 1}},
		{"markers", "c", 1, marker},
		{"commit offsets", "xgt", 3, commit},
		{"describe transactions", "x", 0, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id, "other"}}},
		{"list transactions", "x", 0, kmsg.NewPtrListTransactionsRequest()},
	}
}

func (s *script) clusterAuthzCases(t string) []authzCase {
	const topic, broker, logger, metrics, group = kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker,
		kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig
	modify := &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: true}
	old := &kmsg.AlterConfigsRequest{ValidateOnly: true}
	for _, r := range []struct {
		kind            kmsg.ConfigResourceType
		name, key, text string
	}{
		{topic, t, "retention.ms", "5"},
		{topic, s.scopedName("missing"), "retention.ms", "5"},
		{broker, "1", "message.max.bytes", "2000000"},
		{group, s.scopedName("g"), "consumer.session.timeout.ms", "45000"},
		{metrics, "m", "interval.ms", "1000"},
	} {
		modify.Resources = append(modify.Resources,
			incrementalAlterConfigs(r.kind, r.name, configOp(opSet, r.key, r.text)).Resources...)
		old.Resources = append(old.Resources, alterConfigs(r.kind, r.name, r.key, r.text).Resources...)
	}
	describe := kmsg.NewPtrDescribeClusterRequest()
	describe.IncludeClusterAuthorizedOperations = true
	return []authzCase{
		{
			"describe configs", "tgc", 4,
			describeConfigs(false, false, topicResource(t, "retention.ms"),
				topicResource(s.scopedName("missing"), "retention.ms"),
				configResource(broker, "1", "message.max.bytes"), configResource(logger, "1", "none"),
				configResource(metrics, "m", "interval.ms"),
				configResource(group, s.scopedName("g"), "consumer.session.timeout.ms")),
		},
		{"alter configs", "tgc", 1, modify},
		{"alter configs as of old", "tgc", 1, old},
		{"describe log dirs v1", "c", 1, &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{}}},
		{"describe log dirs", "c", 4, &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{}}},
		{"elect leaders", "c", 2, electLeaders(0, t, 0)},
		{"reassign", "c", 0, reassign(t, nil)},
		{"list reassignments", "c", 0, kmsg.NewPtrListPartitionReassignmentsRequest()},
		{
			"quorum",
			"c",
			2,
			&kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{{
				Topic:      "none",
				Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
			}}},
		},
		{"features", "c", 1, &kmsg.UpdateFeaturesRequest{ValidateOnly: true}},
		{"describe cluster", "c", 1, describe},
		{"unregister", "c", 0, &kmsg.UnregisterBrokerRequest{BrokerID: 99}},
		{"config resources", "c", 1, &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(logger)}}},
		{"describe ACLs", "c", 3, aclFilter(kmsg.ACLResourcePatternTypeAny, "none")},
		{"create ACLs", "c", 3, createACLs(newACL(""))},
		{"delete ACLs", "c", 3, deleteACLs(aclFilter(kmsg.ACLResourcePatternTypeAny, "none"))},
	}
}
