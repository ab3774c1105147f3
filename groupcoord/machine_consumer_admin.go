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

// describeConsumerGroup returns a group's ConsumerGroupDescribe entry, or GROUP_ID_NOT_FOUND. A
// member's assignment includes the partitions that it is still revoking.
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
		member := g.members[memberID]
		entry := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		entry.MemberID = member.id
		entry.InstanceID = member.instanceID
		entry.RackID = member.rack
		entry.MemberEpoch = member.epoch
		entry.ClientID = member.clientID
		entry.ClientHost = member.clientHost
		entry.SubscribedTopics = member.topics
		entry.SubscribedTopicRegex = member.regex
		entry.MemberType = memberTypeConsumer
		if entry.SubscribedTopics == nil {
			entry.SubscribedTopics = []string{}
		}
		if member.classic != nil {
			entry.MemberType = memberTypeClassic
		}

		entry.Assignment = describeAssignment(member.ownedPartitions(), m.topics)
		entry.TargetAssignment = describeAssignment(g.target[memberID], m.topics)
		resp.Members = append(resp.Members, entry)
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
