package wirediff

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// corpus returns the scenarios that share one broker, in execution order. Each name is also the
// recording's file name.
func corpus() []scenario {
	return []scenario{
		{"apiversions", apiVersionsScenario},
		{"group-life", groupLifecycleScenario},
		{"group-two", twoMembersScenario},
		{"group-static", staticMembersScenario},
		{"group-refused", groupValidationScenario},
		{"group-offsets", groupOffsetsScenario},
		{"group-admin", groupAdminScenario},
		{"find-coordinator", findCoordinatorScenario},
		{"versions", unsupportedVersionsScenario},
		{"framing", framingScenario},
		{"pipeline", pipelineScenario},
		{"telemetry", telemetryScenario}, // Before config-resources, which subscribes all clients.
		{"cluster", describeClusterScenario},
		{"metadata", metadataScenario},
		{"metadata-autocreate", autoCreateScenario},
		{"describe-partitions", describePartitionsScenario},
		{"logdirs", logDirsScenario},
		{"logdirs-alter", alterLogDirsScenario},
		{"init-producer", initProducerScenario},
		{"txn-life", txnLifecycleScenario},
		{"txn-batches", txnBatchesScenario},
		{"txn-refused", txnValidationScenario},
		{"txn-offsets", txnOffsetsScenario},
		{"txn-admin", txnAdminScenario},
		{"txn-fence", txnFenceScenario},
		{"txn-aborted", abortedTxnScenario},
		{"txn-deleted", txnDeletedTopicScenario},
		{"create", createTopicsScenario},
		{"create-wrong", createInvalidTopicsScenario},
		{"create-configs", createConfigsScenario},
		{"delete", deleteTopicsScenario},
		{"partitions", createPartitionsScenario},
		{"configs", describeConfigsScenario},
		{"incremental", incrementalAlterConfigsScenario},
		{"alter", alterConfigsScenario},
		{"broker-configs", brokerConfigsScenario},
		{"produce", produceScenario},
		{"produce-wrong", produceInvalidScenario},
		{"produce-rules", produceValidationScenario},
		{"idempotent", idempotentScenario},
		{"fetch", fetchScenario},
		{"fetch-limits", fetchLimitsScenario},
		{"fetch-sessions", fetchSessionsScenario},
		{"listoffsets", listOffsetsScenario},
		{"epochs", offsetForLeaderEpochScenario},
		{"delete-records", deleteRecordsScenario},
		{"consumer-refused", consumerValidationScenario},
		{"consumer-life", consumerLifecycleScenario},
		{"consumer-static", consumerStaticScenario},
		{"consumer-assignors", consumerAssignorsScenario},
		{"consumer-regex", consumerRegexScenario},
		{"consumer-topics", consumerTopicsScenario},
		{"consumer-timeout", consumerTimeoutScenario},
		{"consumer-offsets", consumerOffsetsScenario},
		{"consumer-admin", consumerAdminScenario},
		{"consumer-configs", consumerConfigsScenario},
		{"upgrade", groupUpgradeScenario},
		{"downgrade", groupDowngradeScenario},
		{"convert", groupConversionScenario},
		{"elect-leaders", electLeadersScenario},
		{"sasl", saslDisabledScenario}, {"tokens-off", tokensUnavailableScenario},
		{"scram", scramScenario},
		{"quotas", quotasScenario},
		{"reassign", reassignScenario},
		{"quorum", describeQuorumScenario},
		{"change-voters", changeVotersScenario},
		{"config-resources", configResourcesScenario},
		{"features", updateFeaturesScenario},
		{"acls-off", aclsDisabledScenario},
		{"share-validation", shareValidationScenario},
		{"share-lifecycle", shareLifecycleScenario},
		{"share-offsets", shareOffsetsScenario},
		{"share-state", shareStateScenario},
		{"share-delivery", shareDeliveryScenario},
		{"share-sessions", shareSessionsScenario},
		{"share-limits", shareLimitsScenario},
		{"share-log", shareLogScenario},
		{"streams-validation", streamsValidationScenario},
		{"streams-lifecycle", streamsLifecycleScenario},
		{"streams-topics", streamsTopicsScenario},
		{"streams-migration", streamsMigrationScenario},
		// Must be last because it unregisters the broker.
		{"unregister", unregisterScenario},
	}
}

func apiVersionsRequest(name, version string) *kmsg.ApiVersionsRequest {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName = name
	req.ClientSoftwareVersion = version
	return req
}

func apiVersionsScenario(s *script) {
	s.sendVersions("usual", 0, 5, func(int16) kmsg.Request { return apiVersionsRequest("wirediff", "1.0") })
	for _, bad := range [][2]string{
		{"", "1.0"},
		{"wirediff", ""},
		{"a b", "1.0"},
		{"-x", "1"},
		{"x-", "1"},
		{"wirediff", "1.0+7"},
		{"a.b-c", "1_0"},
		{"a", "1"},
	} {
		s.send(fmt.Sprintf("software %q %q v3", bad[0], bad[1]), 3, apiVersionsRequest(bad[0], bad[1]))
	}
	s.send("bad name v4", 4, apiVersionsRequest("", ""))
	s.send("bad name v5", 5, apiVersionsRequest("", ""))
	cluster := *s.sendUnrecorded(12, metadata()).(*kmsg.MetadataResponse).ClusterID
	for _, id := range []struct {
		label   string
		cluster string
		node    int32
	}{
		{"right", cluster, 1},
		{"wrong cluster", "nothere", 1},
		{"wrong node", cluster, 7},
		{"cluster only", cluster, -1},
		{"node only", "", 1},
		{"wrong both", "nothere", 9},
	} {
		req := apiVersionsRequest("wirediff", "1.0")
		if req.NodeID = id.node; id.cluster != "" {
			req.ClusterID = &id.cluster
		}
		s.send("identity "+id.label+" v5", 5, req)
	}
	// An unsupported ApiVersions version gets a v0 response, regardless of the request body.
	for _, v := range []int16{6, 99, 32767, -1} {
		s.client.correlationID++
		id := clientID
		bytes := encodeFrame(
			append(encodeHeader(apiVersionsKey, v, s.client.correlationID, &id, true), 0xff, 0xff, 0xff),
		)
		s.sendUnsupportedAPIVersions(fmt.Sprintf("too new v%d", v), v, bytes)
	}
	s.sendRawBody("tag bomb v3", apiVersionsKey, 3, true, []byte{1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f})
	s.sendRawBody("unknown tags v3", apiVersionsKey, 3, true, []byte{2, 'a', 2, '1', 2, 5, 2, 'h', 'i', 9, 0})
	s.sendRawBody("truncated v3", apiVersionsKey, 3, true, []byte{9, 'a'})
	s.sendRawBody("null name v3", apiVersionsKey, 3, true, []byte{0, 2, '1', 0})
	s.sendRawBody("trailing bytes v0", apiVersionsKey, 0, false, []byte{1, 2, 3, 4})
	s.sendRawBody("trailing bytes v3", apiVersionsKey, 3, true, []byte{2, 'a', 2, '1', 0, 1, 2, 3, 4})
}

// sendUnsupportedAPIVersions decodes the response as ApiVersions v0 but records the requested
// version.
func (s *script) sendUnsupportedAPIVersions(step string, version int16, bytes []byte) {
	s.sendRaw(step, apiVersionsKey, 0, bytes)
	s.exchanges[len(s.exchanges)-1].Version = version
}

// unsupportedVersionsScenario sends versions outside each API's supported range. The broker closes
// the connection for every API except ApiVersions.
func unsupportedVersionsScenario(s *script) {
	for _, a := range supportedAPIs {
		if a.key == apiVersionsKey {
			continue
		}
		for _, v := range []int16{a.min - 1, a.max + 1, -1, 99} {
			if v < -1 || (v == -1 && a.min == 0) {
				continue
			}
			s.sendRawBody(fmt.Sprintf("key %d v%d", a.key, v), a.key, v, v > a.max, []byte{0, 0, 0, 0, 0, 0, 0, 0})
		}
	}
	// Produce v0-v2 are advertised for librdkafka but close the connection.
	for v := int16(0); v <= 2; v++ {
		req := kmsg.NewPtrProduceRequest()
		req.Acks, req.TimeoutMillis = 1, 1000
		s.send(fmt.Sprintf("Produce v%d", v), v, req)
	}
	// Kafka marks v6 as unstable.
	s.send("InitProducerId v6", 6, kmsg.NewPtrInitProducerIDRequest())
}

// sampleRequests returns well-formed requests that framingScenario truncates and pads.
func sampleRequests() []kmsg.Request {
	return []kmsg.Request{
		apiVersionsRequest("wirediff", "1.0"), metadata("framing.none"), kmsg.NewPtrDescribeClusterRequest(),
		createTopics(createTopic("framing.x*x", 1)), deleteTopics("framing.none"),
		createPartitions(newPartitions("framing.none", 2)),
		describeConfigs(true, true, topicResource("framing.none", "retention.ms")),
		incrementalAlterConfigs(kmsg.ConfigResourceTypeTopic, "framing.none", configOp(opSet, "retention.ms", "1")),
		alterConfigs(kmsg.ConfigResourceTypeTopic, "framing.none", "retention.ms", "1"),
		listOffsets("framing.none", -1), offsetForLeaderEpoch("framing.none", -1, 0), deleteRecords("framing.none", 0),
		kmsg.NewPtrInitProducerIDRequest(),
		&kmsg.DescribeTopicPartitionsRequest{
			Topics:                 []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "framing.none"}},
			ResponsePartitionLimit: 5,
		},
		&kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{
			Topic:      "framing.none",
			Partitions: []int32{0},
		}}},
	}
}

func framingScenario(s *script) {
	for _, key := range []int16{4, 5, 6, 7, 52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73, 82, 95, 999, 32767, -1} {
		s.sendRawBody(fmt.Sprintf("key %d", key), key, 0, false, []byte{0, 0, 0, 0})
	}
	for _, n := range []uint32{0x7fffffff, 0xffffffff, 0x80000000, 104857601} {
		s.sendRaw(
			fmt.Sprintf("frame of %d bytes", int32(n)),
			apiVersionsKey,
			0,
			append(binary.BigEndian.AppendUint32(nil, n), 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff),
		)
	}
	s.sendRaw("empty frame", apiVersionsKey, 0, []byte{0, 0, 0, 0})
	s.sendRaw("frame of 4 bytes", apiVersionsKey, 0, encodeFrame([]byte{0, 18, 0, 0}))
	s.sendRaw("header without client id", apiVersionsKey, 0, encodeFrame([]byte{0, 18, 0, 0, 0, 0, 0, 1}))
	s.sendRaw("client id past the end", apiVersionsKey, 0, encodeFrame([]byte{0, 18, 0, 0, 0, 0, 0, 1, 0, 50, 'x'}))
	s.client.correlationID = 1
	s.sendRaw("client id of length -2", apiVersionsKey, 0, encodeFrame([]byte{
		0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xfe, 'x',
	}))
	s.sendRaw("HTTP", apiVersionsKey, 0, []byte("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"))
	s.client.correlationID++
	s.sendRaw("null client id", apiVersionsKey, 0,
		encodeFrame(encodeHeader(apiVersionsKey, 0, s.client.correlationID, nil, false)))
	s.client.correlationID++
	id := strings.Repeat("c", 3000)
	s.sendRaw("long client id", apiVersionsKey, 0,
		encodeFrame(encodeHeader(apiVersionsKey, 0, s.client.correlationID, &id, false)))
	s.client.correlationID++
	tagged := encodeHeader(apiVersionsKey, 3, s.client.correlationID, kmsg.StringPtr("x"), true)
	tagged = append(tagged[:len(tagged)-1], 1, 7, 3, 'a', 'b', 'c', 2, 'a', 2, '1', 0)
	s.sendRaw("header with an unknown tag", apiVersionsKey, 3, encodeFrame(tagged))
	s.awaitProducerIDs()
	for _, req := range sampleRequests() {
		max := lookupAPI(req.Key()).max
		encoded := s.client.encode(req, max)
		s.sendRaw(
			fmt.Sprintf("key %d v%d with trailing bytes", req.Key(), max),
			req.Key(),
			max,
			encodeFrame(append(encoded[4:], 1, 2, 3)),
		)
		for _, missing := range []int{1, 3} {
			encoded = s.client.encode(req, max)
			if len(encoded)-missing < 4+8+2+len(clientID)+1 {
				continue
			}
			s.sendRaw(
				fmt.Sprintf("key %d v%d less %d bytes", req.Key(), max, missing),
				req.Key(),
				max,
				encodeFrame(encoded[4:len(encoded)-missing]),
			)
		}
	}
	sendMalformedFields(s)
}

// pipelineScenario checks that pipelined requests get their responses in order, even if an earlier
// request is slow.
func pipelineScenario(s *script) {
	t := s.createTopic("t", 1)
	waiting := s.fetch(12, t, 2)
	waiting.MaxWaitMillis = 100
	waiting.MinBytes = 1 << 20
	s.sendPipelined(
		pipelinedRequest{"1 produce", 9, s.produce(9, t, -1, newBatch("a"))},
		pipelinedRequest{"2 produce, acks 1", 9, s.produce(9, t, 1, newBatch("b"))},
		pipelinedRequest{"3 fetch that waits", 12, waiting},
		pipelinedRequest{"4 metadata", 12, metadata(t)},
		pipelinedRequest{"5 produce", 9, s.produce(9, t, -1, newBatch("c"))},
		pipelinedRequest{"6 fetch", 12, s.fetch(12, t, 0)},
		pipelinedRequest{"7 create", 7, createTopics(createTopic(t, 1))},
		pipelinedRequest{"8 versions", 3, apiVersionsRequest("wirediff", "1")},
	)
	old := metadata(t)
	s.sendPipelined(
		pipelinedRequest{"before a wrong frame", 9, s.produce(9, t, -1, newBatch("d"))},
		pipelinedRequest{"wrong frame", 99, old},
		pipelinedRequest{"after a wrong frame", 9, s.produce(9, t, -1, newBatch("e"))},
	)
	s.send("what was stored", 12, s.fetch(12, t, 0))
}

// sendMalformedFields sends nulls in non-nullable fields, invalid lengths and invalid UTF-8.
func sendMalformedFields(s *script) {
	s.sendRawBody("null topics Metadata v0", 3, 0, false, []byte{0xff, 0xff, 0xff, 0xff})
	s.sendRawBody("null topics CreateTopics v2", 19, 2, false, []byte{0xff, 0xff, 0xff, 0xff, 0, 0, 0x10, 0, 0})
	s.sendRawBody("null topics CreateTopics v7", 19, 7, true, []byte{0, 0, 0, 0x10, 0, 0, 0})
	s.sendRawBody("null topics DeleteTopics v6", 20, 6, true, []byte{0, 0, 0, 0x10, 0, 0})
	s.sendRawBody("null topics ListOffsets v1", 2, 1, false, []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	s.sendRawBody("null topics Produce v3", 0, 3, false, []byte{
		0xff, 0xff, 0, 1, 0, 0, 0x10, 0, 0xff, 0xff, 0xff, 0xff,
	})
	s.sendRawBody("null resources DescribeConfigs v1", 32, 1, false, []byte{0xff, 0xff, 0xff, 0xff, 0})
	s.sendRawBody("null name CreateTopics v2", 19, 2, false,
		append([]byte{0, 0, 0, 1}, appendUint16s(nil, -1, 0, 1, 1, 0, 0, 0, 0, 0, 1000, 0)...))
	s.sendRawBody("negative count Metadata v1", 3, 1, false, []byte{0xff, 0xff, 0xff, 0xfe})
	s.sendRawBody("huge count Metadata v1", 3, 1, false, []byte{0x7f, 0xff, 0xff, 0xff})
	s.sendRawBody("huge count Fetch v4", 1, 4, false, append(make([]byte, 17), 0x7f, 0xff, 0xff, 0xff))
	s.sendRawBody("huge count CreateTopics v7", 19, 7, true, []byte{0xff, 0xff, 0xff, 0xff, 0x0f})
	s.sendRawBody("bad UTF-8 name Metadata v1", 3, 1, false, []byte{0, 0, 0, 1, 0, 3, 'a', 0xff, 0xfe})
	s.sendRawBody("negative string Metadata v1", 3, 1, false, []byte{0, 0, 0, 1, 0xff, 0xf0})
	s.sendRawBody("null string Metadata v1", 3, 1, false, []byte{0, 0, 0, 1, 0xff, 0xff})
}

func lookupAPI(key int16) apiRange {
	for _, a := range supportedAPIs {
		if a.key == key {
			return a
		}
	}
	panic(setupFailure{fmt.Errorf("unsupported API key %d", key)})
}

func describeClusterScenario(s *script) {
	s.sendVersions("usual", 0, 2, func(int16) kmsg.Request { return kmsg.NewPtrDescribeClusterRequest() })
	s.sendVersions("operations", 0, 2, func(int16) kmsg.Request {
		return &kmsg.DescribeClusterRequest{IncludeClusterAuthorizedOperations: true, EndpointType: 1}
	})
	for _, endpoint := range []int8{2, 0, 3, -1} {
		s.sendVersions(fmt.Sprintf("endpoint type %d", endpoint), 1, 2, func(int16) kmsg.Request {
			return &kmsg.DescribeClusterRequest{EndpointType: endpoint}
		})
	}
	s.send("fenced brokers v2", 2, &kmsg.DescribeClusterRequest{EndpointType: 1, IncludeFencedBrokers: true})
}

func metadataScenario(s *script) {
	one := s.createTopic("one", 1)
	three := s.createTopic("three", 3)
	s.sendVersions("topics", 0, 13, func(int16) kmsg.Request { return metadata(one, three) })
	s.sendVersions("all", 0, 13, func(v int16) kmsg.Request {
		req := metadata()
		if v > 0 {
			req.Topics = nil
		}
		return req
	})
	s.sendVersions("none", 1, 13, func(int16) kmsg.Request { return metadata() })
	s.sendVersions("unknown and wrong names", 4, 13, func(int16) kmsg.Request {
		return metadata(
			one, s.scopedName("none"), "a b", "", ".", "..", strings.Repeat("x", 250), strings.Repeat("x", 249), "ü",
		)
	})
	s.sendVersions("twice", 1, 13, func(int16) kmsg.Request { return metadata(one, one) })
	s.sendVersions("operations", 8, 13, func(int16) kmsg.Request {
		req := metadata(one, s.scopedName("none"))
		req.IncludeClusterAuthorizedOperations = true
		req.IncludeTopicAuthorizedOperations = true
		return req
	})
	byID := func(ids ...[16]byte) *kmsg.MetadataRequest {
		req := metadata()
		for _, id := range ids {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{TopicID: id})
		}
		return req
	}
	s.sendVersions("by id", 10, 13, func(int16) kmsg.Request { return byID(s.topicID(three)) })
	s.sendVersions("by id twice and unknown", 10, 13, func(int16) kmsg.Request {
		return byID(s.topicID(three), s.topicID(three), unknownTopicID)
	})
	s.sendVersions("by id and name", 10, 13, func(int16) kmsg.Request {
		req := byID(s.topicID(one))
		req.Topics = append(req.Topics, metadata(three).Topics...)
		return req
	})
	s.sendVersions("id with its name", 10, 13, func(int16) kmsg.Request {
		req := metadata(one)
		req.Topics[0].TopicID = s.topicID(one)
		return req
	})
	s.sendVersions("id with another name", 10, 13, func(int16) kmsg.Request {
		req := metadata(three)
		req.Topics[0].TopicID = s.topicID(one)
		return req
	})
	s.sendVersions("null name and zero id", 10, 13, func(int16) kmsg.Request { return byID([16]byte{}) })
}

// autoCreateScenario covers automatic topic creation. Kafka returns UNKNOWN_TOPIC_OR_PARTITION and
// creates the topic asynchronously, so a later request records the result.
func autoCreateScenario(s *script) {
	s.sendVersions("first", 0, 13, func(v int16) kmsg.Request {
		req := metadata(s.scopedName(fmt.Sprintf("auto%d", v)))
		req.AllowAutoTopicCreation = v >= 4
		return req
	})
	for v := range int16(14) {
		s.awaitTopic(s.scopedName(fmt.Sprintf("auto%d", v)), 1)
	}
	s.send("then", 13, metadata(s.scopedName("auto0"), s.scopedName("auto13")))
	invalid := metadata("a b", "", "..", strings.Repeat("x", 250))
	invalid.AllowAutoTopicCreation = true
	s.send("wrong names v9", 9, invalid)
	collides := metadata(strings.ReplaceAll(s.scopedName("auto1"), ".", "_"))
	collides.AllowAutoTopicCreation = true
	s.send("name that collides v9", 9, collides)
}

func describePartitionsScenario(s *script) {
	one := s.createTopic("one", 1)
	four := s.createTopic("four", 4)
	request := func(
		limit int32, cursor *kmsg.DescribeTopicPartitionsRequestCursor, names ...string,
	) *kmsg.DescribeTopicPartitionsRequest {
		req := kmsg.NewPtrDescribeTopicPartitionsRequest()
		req.ResponsePartitionLimit = limit
		req.Cursor = cursor
		for _, n := range names {
			req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: n})
		}
		return req
	}
	cursorAt := func(topic string, partition int32) *kmsg.DescribeTopicPartitionsRequestCursor {
		return &kmsg.DescribeTopicPartitionsRequestCursor{Topic: topic, Partition: partition}
	}
	s.send("two topics", 0, request(2000, nil, one, four))
	s.send("unknown and wrong names", 0, request(2000, nil, one, s.scopedName("none"), "a b", ""))
	s.send("twice", 0, request(2000, nil, one, one))
	s.send("all", 0, request(2000, nil))
	s.send("limit 2", 0, request(2, nil, four, one))
	s.send("limit 1", 0, request(1, nil, four, one))
	s.send("limit 0", 0, request(0, nil, four, one))
	s.send("limit -1", 0, request(-1, nil, four, one))
	s.send("cursor in the middle", 0, request(2000, cursorAt(four, 2), four, one))
	s.send("cursor with limit", 0, request(1, cursorAt(four, 2), four, one))
	s.send("cursor past the partitions", 0, request(2000, cursorAt(four, 9), four, one))
	s.send("cursor at an unlisted topic", 0, request(2000, cursorAt(s.scopedName("gone"), 1), four, one))
	s.send("cursor at partition -1", 0, request(2000, cursorAt(four, -1), four, one))
	s.send("cursor behind all", 0, request(2000, cursorAt("zzz", 0), four, one))
}

func logDirsScenario(s *script) {
	two := s.createTopic("two", 2)
	s.appendBatches(two, newBatch("a", "b"))
	request := func(topic string, partitions ...int32) kmsg.DescribeLogDirsRequestTopic {
		return kmsg.DescribeLogDirsRequestTopic{Topic: topic, Partitions: partitions}
	}
	s.sendVersions("all", 1, 5, func(int16) kmsg.Request { return &kmsg.DescribeLogDirsRequest{} })
	s.sendVersions("none", 1, 5, func(int16) kmsg.Request {
		return &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{}}
	})
	s.sendVersions("some", 1, 5, func(int16) kmsg.Request {
		return &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{
			request(two, 0), request(s.scopedName("none"), 0),
		}}
	})
	s.sendVersions("unknown partition", 1, 5, func(int16) kmsg.Request {
		return &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{request(two, 7, -1)}}
	})
	s.send("no partitions v5", 5, &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{
		request(two),
	}})
}

func initProducerScenario(s *script) {
	request := func(id *string, timeout int32, pid int64, epoch int16) *kmsg.InitProducerIDRequest {
		return &kmsg.InitProducerIDRequest{
			TransactionalID:          id,
			TransactionTimeoutMillis: timeout,
			ProducerID:               pid,
			ProducerEpoch:            epoch,
		}
	}
	s.awaitProducerIDs()
	s.sendVersions("idempotent", 0, 5, func(int16) kmsg.Request { return request(nil, 60000, -1, -1) })
	s.sendVersions("no timeout", 0, 5, func(int16) kmsg.Request { return request(nil, -1, -1, -1) })
	s.sendVersions("zero timeout", 0, 5, func(int16) kmsg.Request { return request(nil, 0, -1, -1) })
	s.sendVersions("empty transactional id", 0, 5, func(int16) kmsg.Request {
		return request(kmsg.StringPtr(""), 60000, -1, -1)
	})
	s.sendVersions("with id and epoch", 3, 5, func(int16) kmsg.Request { return request(nil, 60000, 4000, 3) })
	s.sendVersions("id without epoch", 3, 5, func(int16) kmsg.Request { return request(nil, 60000, 4000, -1) })
	s.sendVersions("epoch without id", 3, 5, func(int16) kmsg.Request { return request(nil, 60000, -1, 3) })
	s.sendVersions("negative id", 3, 5, func(int16) kmsg.Request { return request(nil, 60000, -2, -2) })
}
