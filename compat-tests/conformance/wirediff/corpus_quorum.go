package wirediff

import "github.com/twmb/franz-go/pkg/kmsg"

func describeQuorumScenario(s *script) {
	quorum := func(topic string, partitions ...int32) *kmsg.DescribeQuorumRequest {
		req := kmsg.NewPtrDescribeQuorumRequest()
		t := kmsg.NewDescribeQuorumRequestTopic()
		t.Topic = topic
		for _, p := range partitions {
			t.Partitions = append(t.Partitions, kmsg.DescribeQuorumRequestTopicPartition{Partition: p})
		}
		req.Topics = append(req.Topics, t)
		return req
	}
	t := s.createTopic("t", 1)
	s.sendVersions("the quorum", 0, 2, func(int16) kmsg.Request { return quorum("__cluster_metadata", 0) })
	s.sendVersions("another topic", 0, 2, func(int16) kmsg.Request { return quorum(t, 0) })
	s.sendVersions("another partition", 0, 2, func(int16) kmsg.Request { return quorum("__cluster_metadata", 1) })
	s.sendVersions("two partitions", 0, 2, func(int16) kmsg.Request { return quorum("__cluster_metadata", 0, 1) })
	none := kmsg.NewPtrDescribeQuorumRequest()
	none.Topics = []kmsg.DescribeQuorumRequestTopic{}
	s.sendVersions("no topics", 0, 2, func(int16) kmsg.Request { return none })
}

// changeVotersScenario covers AddRaftVoter, RemoveRaftVoter and UnregisterController errors. It
// leaves the voter set unchanged.
func changeVotersScenario(s *script) {
	foreign := "AAAAAAAAQACEAAAAAAAAAB"
	directory := [16]byte{7}
	add := func(cluster *string, id int32, directory [16]byte, listeners ...string) *kmsg.AddRaftVoterRequest {
		req := kmsg.NewPtrAddRaftVoterRequest()
		req.ClusterID = cluster
		req.VoterID = id
		req.VoterDirectoryID = directory
		req.TimeoutMillis = adminTimeoutMs
		for _, name := range listeners {
			req.Listeners = append(req.Listeners, kmsg.AddRaftVoterRequestListener{
				Name: name,
				Host: "127.0.0.1",
				Port: 1,
			})
		}
		return req
	}
	s.sendVersions("add: another cluster", 0, 1, func(int16) kmsg.Request {
		return add(&foreign, -1, directory, "CONTROLLER")
	})
	s.sendVersions("add: negative id", 0, 1, func(int16) kmsg.Request { return add(nil, -1, directory, "CONTROLLER") })
	s.sendVersions("add: no directory", 0, 1, func(int16) kmsg.Request { return add(nil, 9, [16]byte{}, "CONTROLLER") })
	s.sendVersions("add: no listener", 0, 1, func(int16) kmsg.Request { return add(nil, 9, directory) })
	s.sendVersions("add: another listener", 0, 1, func(int16) kmsg.Request { return add(nil, 9, directory, "OTHER") })
	s.sendVersions("add: the voter itself", 0, 1, func(int16) kmsg.Request {
		return add(nil, 1, directory, "CONTROLLER")
	})
	s.sendVersions("add: nobody is there", 0, 1, func(int16) kmsg.Request {
		return add(nil, 9, directory, "CONTROLLER")
	})
	remove := func(cluster *string, id int32, directory [16]byte) *kmsg.RemoveRaftVoterRequest {
		req := kmsg.NewPtrRemoveRaftVoterRequest()
		req.ClusterID = cluster
		req.VoterID = id
		req.VoterDirectoryID = directory
		return req
	}
	s.send("remove: another cluster v0", 0, remove(&foreign, -1, directory))
	s.send("remove: negative id v0", 0, remove(nil, -1, directory))
	s.send("remove: no directory v0", 0, remove(nil, 1, [16]byte{}))
	s.send("remove: unknown v0", 0, remove(nil, 9, directory))
	s.send("remove: another directory v0", 0, remove(nil, 1, directory))
	for _, id := range []int32{9, -1} {
		req := kmsg.NewPtrUnregisterControllerRequest()
		req.ControllerID = id
		s.send(map[int32]string{9: "unregister: unknown v0", -1: "unregister: negative v0"}[id], 0, req)
	}
}

func configResourcesScenario(s *script) {
	s.createTopic("t", 1)
	list := func(kinds ...int8) *kmsg.ListConfigResourcesRequest {
		req := kmsg.NewPtrListConfigResourcesRequest()
		req.ResourceTypes = kinds
		return req
	}
	s.sendUnrecorded(1, incrementalAlterConfigs(
		kmsg.ConfigResourceTypeGroupConfig, s.scopedName("g"), configOp(opSet, "consumer.session.timeout.ms", "46000"),
	))
	s.sendUnrecorded(1, incrementalAlterConfigs(
		kmsg.ConfigResourceTypeClientMetrics, s.scopedName("m"), configOp(opSet, "interval.ms", "60000"),
	))
	// Kafka applies the configs shortly after it responds.
	s.await("the new configurations", func() bool {
		return len(s.sendUnrecorded(0, list()).(*kmsg.ListConfigResourcesResponse).ConfigResources) > 0
	})
	s.send("client metrics v0", 0, list())
	s.send("everything v1", 1, list())
	for _, kind := range []int8{2, 4, 8, 16, 32} {
		s.send(kmsg.ConfigResourceType(kind).String()+" v1", 1, list(kind))
	}
	s.send("two kinds v1", 1, list(16, 2))
	s.send("a kind twice v1", 1, list(16, 16))
	s.send("unknown kind v1", 1, list(2, 77))
	s.send("kind 0 v1", 1, list(0))
}

func unregisterScenario(s *script) {
	for _, id := range []int32{9, -1, 1} {
		req := kmsg.NewPtrUnregisterBrokerRequest()
		req.BrokerID = id
		s.send(
			map[int32]string{9: "unknown broker v0", -1: "negative broker v0", 1: "the broker itself v0"}[id], 0, req,
		)
	}
}

func updateFeaturesScenario(s *script) {
	update := func(validate bool, features ...kmsg.UpdateFeaturesRequestFeatureUpdate) *kmsg.UpdateFeaturesRequest {
		req := kmsg.NewPtrUpdateFeaturesRequest()
		req.FeatureUpdates = features
		req.ValidateOnly = validate
		req.TimeoutMillis = adminTimeoutMs
		return req
	}
	feature := func(name string, level int16, upgrade int8) kmsg.UpdateFeaturesRequestFeatureUpdate {
		return kmsg.UpdateFeaturesRequestFeatureUpdate{
			Feature:         name,
			MaxVersionLevel: level,
			UpgradeType:     upgrade,
			AllowDowngrade:  upgrade > 1,
		}
	}
	s.sendVersions("as it is", 0, 2, func(int16) kmsg.Request { return update(false, feature("group.version", 1, 1)) })
	s.sendVersions("two as they are", 0, 2, func(int16) kmsg.Request {
		return update(false, feature("transaction.version", 2, 1), feature("group.version", 1, 1))
	})
	s.sendVersions("nothing", 0, 2, func(int16) kmsg.Request { return update(false) })
	s.sendVersions("unknown feature", 0, 2, func(int16) kmsg.Request { return update(false, feature("no.such", 1, 1)) })
	s.sendVersions("too high", 0, 2, func(int16) kmsg.Request { return update(false, feature("group.version", 9, 1)) })
	s.sendVersions("negative", 0, 2, func(int16) kmsg.Request { return update(false, feature("group.version", -1, 1)) })
	s.sendVersions("lower without leave", 0, 2, func(int16) kmsg.Request {
		return update(false, feature("group.version", 0, 1))
	})
	s.sendVersions("good and bad together", 0, 2, func(int16) kmsg.Request {
		return update(false, feature("group.version", 1, 1), feature("no.such", 1, 1))
	})
	s.sendVersions("a feature twice", 0, 2, func(int16) kmsg.Request {
		return update(false, feature("group.version", 1, 1), feature("group.version", 0, 2))
	})
	s.sendVersions("unknown kind of change", 1, 2, func(int16) kmsg.Request {
		return update(false, feature("group.version", 1, 7))
	})
	s.sendVersions("lower, validated", 1, 2, func(int16) kmsg.Request {
		return update(true, feature("transaction.version", 1, 2))
	})
	s.sendVersions("higher with leave to lower", 1, 2, func(int16) kmsg.Request {
		return update(true, feature("group.version", 1, 2))
	})
	s.sendVersions("metadata.version, lower without leave", 1, 2, func(int16) kmsg.Request {
		return update(true, feature("metadata.version", 25, 1))
	})
	s.sendVersions("metadata.version, lower", 1, 2, func(int16) kmsg.Request {
		return update(true, feature("metadata.version", 25, 2))
	})
	s.sendVersions("metadata.version, lower, unsafe", 1, 2, func(int16) kmsg.Request {
		return update(true, feature("metadata.version", 25, 3))
	})
	s.sendVersions("metadata.version, unknown", 1, 2, func(int16) kmsg.Request {
		return update(true, feature("metadata.version", 99, 1))
	})
	s.sendVersions("metadata.version, too low", 1, 2, func(int16) kmsg.Request {
		return update(true, feature("metadata.version", 3, 2))
	})
	s.sendVersions("timeoutMs 0", 0, 2, func(int16) kmsg.Request {
		req := update(false, feature("group.version", 1, 1))
		req.TimeoutMillis = 0
		return req
	})
	for _, level := range []int16{0, 1} { // Downgrade the feature, then restore it.
		s.send(
			[]string{"down v2", "up v2"}[level],
			2,
			update(false, feature("transaction.version", 1+level, 2-int8(level))),
		)
	}
}
