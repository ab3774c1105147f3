package fsm

import (
	"fmt"
	"strings"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// reassign starts a reassignment, or cancels it if "to" is omitted.
//
//	reassign TOPIC-PARTITION [to=(1,2)] [same-factor]
func (s *scenario) reassign(d *datadriven.TestData) []metadata.Record {
	name, partition, _ := strings.Cut(d.CmdArgs[0].Key, "-")
	p := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
	p.Partition = int32(mustAtoi(partition))
	for _, id := range argValues(d, "to") {
		p.Replicas = append(p.Replicas, int32(mustAtoi(id)))
	}
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.AllowReplicationFactorChange = !d.HasArg("same-factor")
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic:      name,
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{p},
	}}
	records, resp := s.machine.alterPartitionReassignments(s.view(), req)
	result := resp.Topics[0].Partitions[0]
	s.printResult(d.CmdArgs[0].Key, result.ErrorCode, result.ErrorMessage)
	return records
}

// listReassignments prints the ongoing reassignments: reassignments [TOPIC-PARTITION ...]
func (s *scenario) listReassignments(d *datadriven.TestData) {
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	for _, a := range d.CmdArgs {
		name, partition, _ := strings.Cut(a.Key, "-")
		req.Topics = append(req.Topics, kmsg.ListPartitionReassignmentsRequestTopic{
			Topic:      name,
			Partitions: []int32{int32(mustAtoi(partition))},
		})
	}
	_, resp := s.machine.listPartitionReassignments(s.view(), req)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			fmt.Fprintf(&s.out, "%s-%d replicas=%v adding=%v removing=%v\n",
				t.Topic, p.Partition, p.Replicas, p.AddingReplicas, p.RemovingReplicas)
		}
	}
}
