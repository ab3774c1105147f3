package api

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/registryspec"
	"minikafka/protocol"
)

// sample is a request that exercises one required ACL. When authorized, it either changes nothing
// or fails for another reason.
type sample struct {
	key     kmsg.Key
	need    handlers.RequiredACL
	with    []handlers.RequiredACL // other ACLs that the client is always granted
	request func() kmsg.Request
	name    string                   // resource name; defaults to resourceName
	hidden  func(kmsg.Response) bool // detects a denial that has no error code
	before  kmsg.Request             // setup request sent by the administrator
	// requestByID replaces request for APIs that need the ID of sampleTopic.
	requestByID func(topicID [16]byte) kmsg.Request
}

func (s *sample) withResourceName(c kmsg.CreateACLsRequestCreation) kmsg.CreateACLsRequestCreation {
	if name := resourceName(c.ResourceType); s.name != "" && c.ResourceName == name {
		c.ResourceName = s.name
	}
	return c
}

const (
	consumers    = "group.consumers"
	noPartition  = 99
	invalidTopic = "topic/impossible" // valid in an ACL but not as a topic name
)

func aclOn(kind kmsg.ACLResourceType) func(kmsg.ACLOperation) handlers.RequiredACL {
	return func(op kmsg.ACLOperation) handlers.RequiredACL {
		return handlers.RequiredACL{Operation: op, ResourceType: kind}
	}
}

func createTopic(name string, validateOnly bool) *kmsg.CreateTopicsRequest {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, 1, 1
	return &kmsg.CreateTopicsRequest{
		Version:       7,
		TimeoutMillis: 10_000,
		ValidateOnly:  validateOnly,
		Topics:        []kmsg.CreateTopicsRequestTopic{t},
	}
}

func commitOffset(group string, partition int32) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{
			Topic:      sampleTopic,
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: partition, LeaderEpoch: -1}},
		},
	}}
}

func produce(transactional bool) kmsg.Request {
	var b protocol.Builder
	b.Reset(protocol.BuilderOptions{ProducerID: 1, Transactional: transactional})
	b.Append(1, nil, nil, nil)
	records, _ := b.AppendTo(nil)
	req := &kmsg.ProduceRequest{Version: 9, Acks: 1, TimeoutMillis: 1000, Topics: []kmsg.ProduceRequestTopic{
		{
			Topic:      sampleTopic,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: noPartition, Records: records}},
		},
	}}
	if id := sampleTxnID; transactional {
		req.TransactionID = &id
	}
	return req
}

func fetch(replica int32) kmsg.Request {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = noPartition
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.SessionEpoch = 12, replica, -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: sampleTopic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return req
}

func metadataRequest(version int16, name string) *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{
		Version:                version,
		AllowAutoTopicCreation: true,
		Topics:                 []kmsg.MetadataRequestTopic{{Topic: &name}},
	}
}

func samples() []sample {
	return slices.Concat(
		topicSamples(), groupSamples(), shareGroupSamples(), shareFetchSamples(), streamsGroupSamples(),
		transactionSamples(), clusterSamples(),
	)
}

func topicSamples() []sample {
	topic, cluster := aclOn(kmsg.ACLResourceTypeTopic), aclOn(kmsg.ACLResourceTypeCluster)
	const read, write, create, remove, alter, describe, act = kmsg.ACLOperationRead, kmsg.ACLOperationWrite,
		kmsg.ACLOperationCreate,
		kmsg.ACLOperationDelete, kmsg.ACLOperationAlter, kmsg.ACLOperationDescribe, kmsg.ACLOperationClusterAction
	noOperations := func(resp kmsg.Response) bool { return resp.(*kmsg.MetadataResponse).AuthorizedOperations == 0 }
	doomed, none := "topic.doomed", "topic.none"
	deleteTopic := func(name string) func() kmsg.Request {
		return func() kmsg.Request {
			return &kmsg.DeleteTopicsRequest{
				Version:       6,
				TimeoutMillis: 10_000,
				Topics:        []kmsg.DeleteTopicsRequestTopic{{Topic: &name}},
			}
		}
	}
	epochs := func() kmsg.Request {
		return &kmsg.OffsetForLeaderEpochRequest{
			Version:   4,
			ReplicaID: -1,
			Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
				{
					Topic:      sampleTopic,
					Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: noPartition}},
				},
			},
		}
	}
	return []sample{
		{key: kmsg.Produce, need: topic(write), request: func() kmsg.Request { return produce(false) }},
		{
			key: kmsg.Produce, need: cluster(kmsg.ACLOperationAlterConfigs), with: []handlers.RequiredACL{topic(write)},
			request: func() kmsg.Request {
				req := produce(false).(*kmsg.ProduceRequest)
				privatetag.RestoreAppend.Request().Set(&req.UnknownTags, mirrorspec.RestoreAppend{})
				return req
			},
		},
		{
			key: kmsg.OffsetCommit, need: cluster(kmsg.ACLOperationAlterConfigs),
			with: []handlers.RequiredACL{topic(read), aclOn(kmsg.ACLResourceTypeGroup)(read)},
			request: func() kmsg.Request {
				req := commitOffset(sampleGroup, 0)
				privatetag.RestoreOffsets.Set(&req.UnknownTags)
				return req
			},
		},
		{key: kmsg.Fetch, need: topic(read), request: func() kmsg.Request { return fetch(-1) }},
		{key: kmsg.Fetch, need: cluster(act), request: func() kmsg.Request { return fetch(5) }},
		{key: kmsg.ListOffsets, need: topic(describe), request: func() kmsg.Request {
			return &kmsg.ListOffsetsRequest{
				Version:   7,
				ReplicaID: -1,
				Topics: []kmsg.ListOffsetsRequestTopic{{
					Topic:      sampleTopic,
					Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: noPartition}},
				}},
			}
		}},
		{
			key:     kmsg.Metadata,
			need:    topic(describe),
			request: func() kmsg.Request { return metadataRequest(9, sampleTopic) },
		},
		{
			key:     kmsg.Metadata,
			need:    topic(create),
			with:    []handlers.RequiredACL{topic(describe)},
			name:    invalidTopic,
			request: func() kmsg.Request { return metadataRequest(9, invalidTopic) },
		},
		{
			key:     kmsg.Metadata,
			need:    cluster(create),
			with:    []handlers.RequiredACL{topic(describe)},
			request: func() kmsg.Request { return metadataRequest(9, invalidTopic) },
		},
		{key: kmsg.Metadata, need: cluster(describe), hidden: noOperations, request: func() kmsg.Request {
			return &kmsg.MetadataRequest{
				Version:                            8,
				Topics:                             []kmsg.MetadataRequestTopic{},
				IncludeClusterAuthorizedOperations: true,
			}
		}},
		{
			key:     kmsg.CreateTopics,
			need:    topic(create),
			with:    []handlers.RequiredACL{topic(kmsg.ACLOperationDescribeConfigs)},
			request: func() kmsg.Request { return createTopic(sampleTopic, true) },
		},
		{
			key:     kmsg.CreateTopics,
			need:    cluster(create),
			with:    []handlers.RequiredACL{topic(kmsg.ACLOperationDescribeConfigs)},
			request: func() kmsg.Request { return createTopic(sampleTopic, true) },
		},
		{
			key:     kmsg.CreateTopics,
			need:    topic(kmsg.ACLOperationDescribeConfigs),
			with:    []handlers.RequiredACL{cluster(create)},
			name:    none,
			request: func() kmsg.Request { return createTopic(none, true) },
		},
		{
			key:     kmsg.CreateTopics,
			need:    cluster(kmsg.ACLOperationAlterConfigs),
			with:    []handlers.RequiredACL{cluster(create)},
			request: createMirrorTopic,
		},
		{key: kmsg.DeleteTopics, need: topic(describe), name: none, request: deleteTopic(none)},
		{
			key:     kmsg.DeleteTopics,
			need:    topic(remove),
			name:    doomed,
			before:  createTopic(doomed, false),
			request: deleteTopic(doomed),
		},
		{key: kmsg.DeleteTopics, need: cluster(remove), request: deleteTopic(none)},
		{key: kmsg.DeleteRecords, need: topic(remove), request: func() kmsg.Request {
			return &kmsg.DeleteRecordsRequest{
				Version: 2,
				Topics: []kmsg.DeleteRecordsRequestTopic{{
					Topic:      sampleTopic,
					Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: noPartition}},
				}},
			}
		}},
		{
			key:     kmsg.DeleteRecords,
			need:    cluster(kmsg.ACLOperationAlterConfigs),
			with:    []handlers.RequiredACL{topic(remove)},
			request: releaseTopic(frozenTopic),
			hidden:  isReleaseRejected,
		},
		{
			key:     kmsg.DeleteRecords,
			need:    topic(remove),
			with:    []handlers.RequiredACL{cluster(kmsg.ACLOperationAlterConfigs)},
			request: releaseTopic(sampleTopic),
			hidden:  isReleaseRejected,
		},
		{key: kmsg.OffsetForLeaderEpoch, need: topic(describe), request: epochs},
		{key: kmsg.OffsetForLeaderEpoch, need: cluster(act), request: epochs},
		{key: kmsg.CreatePartitions, need: topic(alter), request: func() kmsg.Request {
			return &kmsg.CreatePartitionsRequest{
				Version:       3,
				TimeoutMillis: 1000,
				ValidateOnly:  true,
				Topics:        []kmsg.CreatePartitionsRequestTopic{{Topic: sampleTopic, Count: 2}},
			}
		}},
		{
			key:     kmsg.CreatePartitions,
			need:    cluster(kmsg.ACLOperationAlterConfigs),
			with:    []handlers.RequiredACL{topic(alter)},
			request: addPartitionToFrozenTopic,
			hidden:  isPolicyViolation,
		},
		{
			key:     kmsg.IncrementalAlterConfigs,
			need:    cluster(kmsg.ACLOperationAlterConfigs),
			with:    []handlers.RequiredACL{topic(kmsg.ACLOperationAlterConfigs)},
			request: freezeTopic,
		},
		{key: kmsg.DescribeProducers, need: topic(read), request: func() kmsg.Request {
			return &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{
				Topic:      sampleTopic,
				Partitions: []int32{noPartition},
			}}}
		}},
		{key: kmsg.DescribeTopicPartitions, need: topic(describe), request: func() kmsg.Request {
			return &kmsg.DescribeTopicPartitionsRequest{
				ResponsePartitionLimit: 1,
				Topics:                 []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: sampleTopic}},
			}
		}},
	}
}

func groupSamples() []sample {
	topic := aclOn(kmsg.ACLResourceTypeTopic)
	group := aclOn(kmsg.ACLResourceTypeGroup)
	cluster := aclOn(kmsg.ACLResourceTypeCluster)
	const read, remove, describe = kmsg.ACLOperationRead, kmsg.ACLOperationDelete, kmsg.ACLOperationDescribe
	commit := func() kmsg.Request { return commitOffset(sampleGroup, noPartition) }
	committed := func() kmsg.Request {
		return &kmsg.OffsetFetchRequest{
			Version: 7,
			Group:   sampleGroup,
			Topics:  []kmsg.OffsetFetchRequestTopic{{Topic: sampleTopic, Partitions: []int32{0}}},
		}
	}
	list := func() kmsg.Request { return &kmsg.ListGroupsRequest{Version: 4} }
	none := func(resp kmsg.Response) bool { return len(resp.(*kmsg.ListGroupsResponse).Groups) == 0 }
	offsets := func() kmsg.Request {
		return &kmsg.OffsetDeleteRequest{
			Group: sampleGroup,
			Topics: []kmsg.OffsetDeleteRequestTopic{{
				Topic:      sampleTopic,
				Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: noPartition}},
			}},
		}
	}
	heartbeat := func() kmsg.Request {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.MemberEpoch, req.SubscribedTopicNames = sampleGroup, "m", 5, []string{sampleTopic}
		return req
	}
	describeConsumers := func() kmsg.Request { return &kmsg.ConsumerGroupDescribeRequest{Groups: []string{consumers}} }
	return []sample{
		{key: kmsg.OffsetCommit, need: group(read), with: []handlers.RequiredACL{topic(read)}, request: commit},
		{key: kmsg.OffsetCommit, need: topic(read), with: []handlers.RequiredACL{group(read)}, request: commit},
		{
			key:     kmsg.OffsetFetch,
			need:    group(describe),
			with:    []handlers.RequiredACL{topic(describe)},
			request: committed,
		},
		{
			key:     kmsg.OffsetFetch,
			need:    topic(describe),
			with:    []handlers.RequiredACL{group(describe)},
			request: committed,
		},
		{key: kmsg.FindCoordinator, need: group(describe), request: func() kmsg.Request {
			return &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: []string{sampleGroup}}
		}},
		{
			key:     kmsg.JoinGroup,
			need:    group(read),
			request: func() kmsg.Request { return &kmsg.JoinGroupRequest{Version: 5, Group: sampleGroup} },
		},
		{
			key:     kmsg.Heartbeat,
			need:    group(read),
			request: func() kmsg.Request { return &kmsg.HeartbeatRequest{Version: 4, Group: sampleGroup} },
		},
		{
			key:     kmsg.LeaveGroup,
			need:    group(read),
			request: func() kmsg.Request { return &kmsg.LeaveGroupRequest{Version: 4, Group: sampleGroup} },
		},
		{
			key:     kmsg.SyncGroup,
			need:    group(read),
			request: func() kmsg.Request { return &kmsg.SyncGroupRequest{Version: 4, Group: sampleGroup} },
		},
		{key: kmsg.DescribeGroups, need: group(describe), request: func() kmsg.Request {
			return &kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{sampleGroup}}
		}},
		{key: kmsg.ListGroups, need: group(describe), request: list, hidden: none},
		{key: kmsg.ListGroups, need: cluster(describe), request: list, hidden: none},
		{key: kmsg.DeleteGroups, need: group(remove), name: "group.none", request: func() kmsg.Request {
			return &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{"group.none"}}
		}},
		{key: kmsg.OffsetDelete, need: group(remove), with: []handlers.RequiredACL{topic(read)}, request: offsets},
		{key: kmsg.OffsetDelete, need: topic(read), with: []handlers.RequiredACL{group(remove)}, request: offsets},
		{
			key:     kmsg.ConsumerGroupHeartbeat,
			need:    group(read),
			with:    []handlers.RequiredACL{topic(describe)},
			request: heartbeat,
		},
		{
			key:     kmsg.ConsumerGroupHeartbeat,
			need:    topic(describe),
			with:    []handlers.RequiredACL{group(read)},
			request: heartbeat,
		},
		{
			key:     kmsg.ConsumerGroupDescribe,
			need:    group(describe),
			name:    consumers,
			with:    []handlers.RequiredACL{topic(describe)},
			request: describeConsumers,
		},
		{
			key:     kmsg.ConsumerGroupDescribe,
			need:    topic(describe),
			with:    []handlers.RequiredACL{group(describe)},
			request: describeConsumers,
		},
	}
}

func transactionSamples() []sample {
	topic := aclOn(kmsg.ACLResourceTypeTopic)
	group := aclOn(kmsg.ACLResourceTypeGroup)
	id := aclOn(kmsg.ACLResourceTypeTransactionalId)
	cluster := aclOn(kmsg.ACLResourceTypeCluster)
	const read, write, describe, act = kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe,
		kmsg.ACLOperationClusterAction
	transaction := sampleTxnID
	newID := func() kmsg.Request { return &kmsg.InitProducerIDRequest{Version: 4, ProducerID: -1, ProducerEpoch: -1} }
	add := func() kmsg.Request {
		return &kmsg.AddPartitionsToTxnRequest{
			Version:         3,
			TransactionalID: transaction,
			ProducerID:      1 << 40,
			Topics:          []kmsg.AddPartitionsToTxnRequestTopic{{Topic: sampleTopic, Partitions: []int32{0}}},
		}
	}
	addOffsets := func() kmsg.Request {
		return &kmsg.AddOffsetsToTxnRequest{
			Version:         3,
			TransactionalID: transaction,
			ProducerID:      1 << 40,
			Group:           sampleGroup,
		}
	}
	markers := func() kmsg.Request {
		return &kmsg.WriteTxnMarkersRequest{
			Version: 1,
			Markers: []kmsg.WriteTxnMarkersRequestMarker{{Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{
				Topic:      sampleTopic,
				Partitions: []int32{noPartition},
			}}}},
		}
	}
	commit := func() kmsg.Request {
		return &kmsg.TxnOffsetCommitRequest{
			Version:         3,
			TransactionalID: transaction,
			Group:           sampleGroup,
			ProducerID:      1 << 40,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{
				{Topic: sampleTopic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: noPartition}}},
			},
		}
	}
	describeIt := func() kmsg.Request {
		return &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{transaction}}
	}
	return []sample{
		{
			key:     kmsg.Produce,
			need:    id(write),
			with:    []handlers.RequiredACL{topic(write)},
			request: func() kmsg.Request { return produce(true) },
		},
		{key: kmsg.FindCoordinator, need: id(describe), request: func() kmsg.Request {
			return &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorType: 1, CoordinatorKeys: []string{transaction}}
		}},
		// The transaction timeout is invalid on purpose.
		{key: kmsg.InitProducerID, need: id(write), request: func() kmsg.Request {
			return &kmsg.InitProducerIDRequest{
				Version:                  4,
				TransactionalID:          &transaction,
				TransactionTimeoutMillis: 1 << 30,
				ProducerID:               -1,
				ProducerEpoch:            -1,
			}
		}},
		{key: kmsg.InitProducerID, need: topic(write), request: newID},
		{key: kmsg.InitProducerID, need: cluster(kmsg.ACLOperationIdempotentWrite), request: newID},
		{key: kmsg.AddPartitionsToTxn, need: id(write), with: []handlers.RequiredACL{topic(write)}, request: add},
		{key: kmsg.AddPartitionsToTxn, need: topic(write), with: []handlers.RequiredACL{id(write)}, request: add},
		{
			key:     kmsg.AddPartitionsToTxn,
			need:    cluster(act),
			request: func() kmsg.Request { return &kmsg.AddPartitionsToTxnRequest{Version: 4} },
		},
		{key: kmsg.AddOffsetsToTxn, need: id(write), with: []handlers.RequiredACL{group(read)}, request: addOffsets},
		{key: kmsg.AddOffsetsToTxn, need: group(read), with: []handlers.RequiredACL{id(write)}, request: addOffsets},
		{key: kmsg.EndTxn, need: id(write), request: func() kmsg.Request {
			return &kmsg.EndTxnRequest{Version: 3, TransactionalID: transaction, ProducerID: 1 << 40}
		}},
		{key: kmsg.WriteTxnMarkers, need: cluster(act), request: markers},
		{key: kmsg.WriteTxnMarkers, need: cluster(kmsg.ACLOperationAlter), request: markers},
		{
			key:     kmsg.TxnOffsetCommit,
			need:    id(write),
			with:    []handlers.RequiredACL{group(read), topic(read)},
			request: commit,
		},
		{
			key:     kmsg.TxnOffsetCommit,
			need:    group(read),
			with:    []handlers.RequiredACL{id(write), topic(read)},
			request: commit,
		},
		{
			key:     kmsg.TxnOffsetCommit,
			need:    topic(read),
			with:    []handlers.RequiredACL{id(write), group(read)},
			request: commit,
		},
		{key: kmsg.DescribeTransactions, need: id(describe), request: describeIt},
		{
			key:     kmsg.DescribeTransactions,
			need:    topic(describe),
			with:    []handlers.RequiredACL{id(describe)},
			request: describeIt,
			hidden: func(resp kmsg.Response) bool {
				return len(resp.(*kmsg.DescribeTransactionsResponse).TransactionStates[0].Topics) == 0
			},
		},
		{
			key:     kmsg.ListTransactions,
			need:    id(describe),
			request: func() kmsg.Request { return kmsg.NewPtrListTransactionsRequest() },
			hidden: func(resp kmsg.Response) bool {
				return len(resp.(*kmsg.ListTransactionsResponse).TransactionStates) == 0
			},
		},
	}
}

func clusterSamples() []sample {
	cluster := aclOn(kmsg.ACLResourceTypeCluster)
	const alter, describe = kmsg.ACLOperationAlter, kmsg.ACLOperationDescribe
	all := []sample{
		{key: kmsg.FindCoordinator, need: cluster(kmsg.ACLOperationClusterAction), request: func() kmsg.Request {
			return &kmsg.FindCoordinatorRequest{
				Version:         6,
				CoordinatorType: 2,
				CoordinatorKeys: []string{"g:AAAAAAAAAAAAAAAAAAAAAQ:0"},
			}
		}},
		{key: kmsg.DescribeCluster, need: cluster(describe), request: func() kmsg.Request {
			return &kmsg.DescribeClusterRequest{Version: 1, EndpointType: 1, IncludeClusterAuthorizedOperations: true}
		}, hidden: func(resp kmsg.Response) bool {
			return resp.(*kmsg.DescribeClusterResponse).ClusterAuthorizedOperations == 0
		}},
		{key: kmsg.DescribeCluster, need: cluster(kmsg.ACLOperationDescribeConfigs), request: func() kmsg.Request {
			req := &kmsg.DescribeClusterRequest{Version: 1, EndpointType: 1}
			privatetag.MirrorStatus.Request().Set(&req.UnknownTags, privatetag.Empty{})
			return req
		}},
		{key: kmsg.DescribeCluster, need: cluster(kmsg.ACLOperationClusterAction), request: func() kmsg.Request {
			call := registryspec.Request{Method: "GET", URI: "/subjects", Principal: "User:other", Forwarded: true}
			req := &kmsg.DescribeClusterRequest{Version: 1, EndpointType: 1}
			privatetag.SchemaRegistryCall.Request().Set(&req.UnknownTags, call)
			return req
		}},
	}
	filter := kmsg.DeleteACLsRequestFilter{
		ResourceType:        1,
		ResourcePatternType: 1,
		Operation:           1,
		PermissionType:      1,
		Principal:           new(string),
	}
	for op, requests := range map[kmsg.ACLOperation][]kmsg.Request{
		describe: {
			&kmsg.DescribeACLsRequest{
				Version:             3,
				ResourceType:        1,
				ResourcePatternType: 1,
				Operation:           1,
				PermissionType:      1,
				Principal:           new(string),
			},
			&kmsg.DescribeLogDirsRequest{Version: 4, Topics: []kmsg.DescribeLogDirsRequestTopic{}},
			kmsg.NewPtrListPartitionReassignmentsRequest(),
			&kmsg.DescribeQuorumRequest{Version: 2},
			&kmsg.DescribeUserSCRAMCredentialsRequest{},
		},
		alter: {
			&kmsg.CreateACLsRequest{
				Version: 3,
				Creations: []kmsg.CreateACLsRequestCreation{{
					ResourceType:        2,
					ResourcePatternType: 3,
					Operation:           3,
					PermissionType:      3,
				}},
			},
			&kmsg.AlterReplicaLogDirsRequest{
				Version: 2,
				Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{
					Dir:    "/none",
					Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: sampleTopic, Partitions: []int32{0}}},
				}},
			},
			&kmsg.DeleteACLsRequest{Version: 3, Filters: []kmsg.DeleteACLsRequestFilter{filter}},
			&kmsg.ElectLeadersRequest{Version: 2, TimeoutMillis: 1000},
			&kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: 1000},
			&kmsg.UpdateFeaturesRequest{Version: 1, ValidateOnly: true},
			&kmsg.UnregisterBrokerRequest{BrokerID: 99},
			&kmsg.AddRaftVoterRequest{VoterID: 99, TimeoutMillis: 1000}, &kmsg.RemoveRaftVoterRequest{VoterID: 99},
			&kmsg.UnregisterControllerRequest{ControllerID: 99},
			&kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{
				Name:      "unknown",
				Mechanism: 1,
			}}},
		},
		kmsg.ACLOperationDescribeConfigs: {
			&kmsg.ListConfigResourcesRequest{Version: 1},
			&kmsg.DescribeClientQuotasRequest{Version: 1},
		},
		kmsg.ACLOperationAlterConfigs: {&kmsg.AlterClientQuotasRequest{
			Version: 1,
			Entries: []kmsg.AlterClientQuotasRequestEntry{{
				Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: new(string)}},
			}},
		}},
	} {
		for _, req := range requests {
			all = append(all, sample{
				key:     kmsg.Key(req.Key()),
				need:    cluster(op),
				request: func() kmsg.Request { return req },
			})
		}
	}
	return append(all, configSamples()...)
}

func configSamples() (all []sample) {
	for kind, on := range map[kmsg.ConfigResourceType]func(kmsg.ACLOperation) handlers.RequiredACL{
		kmsg.ConfigResourceTypeTopic:       aclOn(kmsg.ACLResourceTypeTopic),
		kmsg.ConfigResourceTypeGroupConfig: aclOn(kmsg.ACLResourceTypeGroup),
		kmsg.ConfigResourceTypeBroker:      aclOn(kmsg.ACLResourceTypeCluster),
	} {
		name := resourceName(on(0).ResourceType)
		if kind == kmsg.ConfigResourceTypeBroker {
			name = "1"
		}
		const alter = kmsg.ACLOperationAlterConfigs
		all = append(all,
			sample{key: kmsg.DescribeConfigs, need: on(kmsg.ACLOperationDescribeConfigs), request: func() kmsg.Request {
				return &kmsg.DescribeConfigsRequest{
					Version:   4,
					Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}},
				}
			}},
			sample{key: kmsg.AlterConfigs, need: on(alter), request: func() kmsg.Request {
				return &kmsg.AlterConfigsRequest{
					Version:      2,
					ValidateOnly: true,
					Resources:    []kmsg.AlterConfigsRequestResource{{ResourceType: kind, ResourceName: name}},
				}
			}},
			sample{key: kmsg.IncrementalAlterConfigs, need: on(alter), request: func() kmsg.Request {
				return &kmsg.IncrementalAlterConfigsRequest{
					Version:      1,
					ValidateOnly: true,
					Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
						ResourceType: kind,
						ResourceName: name,
					}},
				}
			}})
	}
	return all
}
