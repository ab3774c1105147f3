package fsm

import (
	"fmt"
	"strings"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// reassign: reassign TOPIC-PARTITION [to=(1,2)] [same-factor]: without brokers, it is cancelled.
func (s *story) reassign(d *datadriven.TestData) []metadata.Record {
	name, partition, _ := strings.Cut(d.CmdArgs[0].Key, "-")
	p := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
	p.Partition = int32(number(partition))
	for _, id := range list(d, "to") {
		p.Replicas = append(p.Replicas, int32(number(id)))
	}
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.AllowReplicationFactorChange = !d.HasArg("same-factor")
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{p}}}
	records, resp := s.machine.alterPartitionReassignments(s.view(), req)
	answer := resp.Topics[0].Partitions[0]
	s.answer(d.CmdArgs[0].Key, answer.ErrorCode, answer.ErrorMessage)
	return records
}

// reassignments [TOPIC-PARTITION …] lists those that run.
func (s *story) reassignments(d *datadriven.TestData) {
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	for _, a := range d.CmdArgs {
		name, partition, _ := strings.Cut(a.Key, "-")
		req.Topics = append(req.Topics, kmsg.ListPartitionReassignmentsRequestTopic{Topic: name, Partitions: []int32{int32(number(partition))}})
	}
	_, resp := s.machine.listPartitionReassignments(s.view(), req)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			fmt.Fprintf(&s.out, "%s-%d replicas=%v adding=%v removing=%v\n", t.Topic, p.Partition, p.Replicas, p.AddingReplicas, p.RemovingReplicas)
		}
	}
}
