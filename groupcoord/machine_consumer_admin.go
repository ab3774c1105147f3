package groupcoord

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
)

// Values of MemberType in a ConsumerGroupDescribe response.
const (
	memberTypeClassic  int8 = 0
	memberTypeConsumer int8 = 1
)

// ConsumerDescribe replies with a []kmsg.ConsumerGroupDescribeResponseGroup in the order of ids.
// Assignments omit deleted topics because their names are unknown.
func (m *Machine) ConsumerDescribe(now time.Time, from coordinator.Token, ids []string) coordinator.Result {
	return m.runEvent(now, func() {
		list := make([]kmsg.ConsumerGroupDescribeResponseGroup, 0, len(ids))
		for _, id := range ids {
			list = append(list, m.describeConsumerGroup(id))
		}
		m.reply(from, list)
	})
}

func (m *Machine) describeConsumerGroup(id string) kmsg.ConsumerGroupDescribeResponseGroup {
	resp := kmsg.NewConsumerGroupDescribeResponseGroup()
	resp.Group = id
	resp.Members = []kmsg.ConsumerGroupDescribeResponseGroupMember{}
	g := m.findConsumerGroup(id)
	if g == nil {
		text := m.groupNotFoundMessage("consumer", id)
		resp.ErrorCode = kerr.GroupIDNotFound.Code
		resp.ErrorMessage = &text
		return resp
	}

	resp.State = g.state().String()
	resp.Epoch = g.epoch
	resp.AssignmentEpoch = g.assignmentEpoch
	resp.AssignorName = m.preferredAssignor(g).Name()
	for _, memberID := range g.memberIDs() {
		c := g.members[memberID]
		r := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		r.MemberID = c.id
		r.InstanceID = c.instanceID
		r.RackID = c.rack
		r.MemberEpoch = c.epoch
		r.ClientID = c.clientID
		r.ClientHost = c.clientHost
		r.SubscribedTopics = c.topics
		r.SubscribedTopicRegex = c.regex
		r.MemberType = memberTypeConsumer
		if r.SubscribedTopics == nil {
			r.SubscribedTopics = []string{}
		}
		if c.classic != nil {
			r.MemberType = memberTypeClassic
		}

		r.Assignment = describeAssignment(c.ownedPartitions(), m.topics)
		r.TargetAssignment = describeAssignment(g.target[memberID], m.topics)
		resp.Members = append(resp.Members, r)
	}
	return resp
}

func describeAssignment(a Assignment, topics Topics) kmsg.Assignment {
	list := kmsg.Assignment{TopicPartitions: []kmsg.AssignmentTopicPartition{}}
	for _, id := range sortedTopics(a) {
		if t, ok := topics.ByID(id); ok {
			list.TopicPartitions = append(list.TopicPartitions,
				kmsg.AssignmentTopicPartition{TopicID: id, Topic: t.Name, Partitions: a[id]})
		}
	}
	return list
}
