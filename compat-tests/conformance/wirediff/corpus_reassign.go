package wirediff

import "github.com/twmb/franz-go/pkg/kmsg"

// reassign returns an AlterPartitionReassignments request that assigns replicas[i] to partition i.
// A nil element cancels the reassignment.
func reassign(topic string, replicas ...[]int32) *kmsg.AlterPartitionAssignmentsRequest {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.TimeoutMillis = adminTimeoutMs
	t := kmsg.NewAlterPartitionAssignmentsRequestTopic()
	t.Topic = topic
	for i, r := range replicas {
		p := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
		p.Partition, p.Replicas = int32(i), r
		t.Partitions = append(t.Partitions, p)
	}
	req.Topics = append(req.Topics, t)
	return req
}

func reassignScenario(s *script) {
	t := s.createTopic("t", 2)
	s.sendVersions("where it is", 0, 1, func(int16) kmsg.Request { return reassign(t, []int32{1}, []int32{1}) })
	s.sendVersions("cancel what does not run", 0, 1, func(int16) kmsg.Request { return reassign(t, nil, []int32{1}) })
	s.sendVersions("unknown topic", 0, 1, func(int16) kmsg.Request {
		return reassign(s.scopedName("none"), []int32{1}, nil)
	})
	s.sendVersions("unknown partition", 0, 1, func(int16) kmsg.Request {
		return reassign(t, []int32{1}, []int32{1}, []int32{1}, nil)
	})
	for _, a := range []struct {
		label    string
		replicas []int32
	}{
		{"unknown broker", []int32{9}},
		{"one broker of two unknown", []int32{1, 9}},
		{"same broker twice", []int32{1, 1}},
		{"negative broker", []int32{-1}},
		{"no replicas", []int32{}},
	} {
		s.send(a.label+" v1", 1, reassign(t, a.replicas, []int32{1}))
	}
	fixed := reassign(t, []int32{1}, []int32{1, 9})
	fixed.AllowReplicationFactorChange = false
	s.send("another number of replicas v1", 1, fixed)
	none := reassign(t)
	s.send("no partitions v1", 1, none)
	none.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{}
	s.send("no topics v1", 1, none)
	twice := reassign(t, []int32{1})
	twice.Topics = append(twice.Topics, twice.Topics[0])
	s.send("a topic twice v1", 1, twice)
	s.sendVersions("timeoutMs 0", 0, 1, func(int16) kmsg.Request {
		req := reassign(t, []int32{1})
		req.TimeoutMillis = 0
		return req
	})

	list := func(topics ...kmsg.ListPartitionReassignmentsRequestTopic) *kmsg.ListPartitionReassignmentsRequest {
		req := kmsg.NewPtrListPartitionReassignmentsRequest()
		req.Topics = topics
		req.TimeoutMillis = adminTimeoutMs
		return req
	}
	s.send("list all v0", 0, list())
	s.send("list one v0", 0, list(kmsg.ListPartitionReassignmentsRequestTopic{Topic: t, Partitions: []int32{0, 1, 7}}))
	s.send("list unknown v0", 0, list(kmsg.ListPartitionReassignmentsRequestTopic{
		Topic:      s.scopedName("none"),
		Partitions: []int32{0},
	}))
	s.send("list no topics v0", 0, list([]kmsg.ListPartitionReassignmentsRequestTopic{}...))
	late := list()
	late.TimeoutMillis = 0
	s.send("list, timeoutMs 0 v0", 0, late)
}
