package groupcoord

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/sharecoord"
	"minikafka/protocol"
)

// ShareDescribe replies with a []kmsg.ShareGroupDescribeResponseGroup in the order of ids.
func (m *Machine) ShareDescribe(now time.Time, from coordinator.Token, ids []string) coordinator.Result {
	return m.runEvent(now, func() {
		list := make([]kmsg.ShareGroupDescribeResponseGroup, 0, len(ids))
		for _, id := range ids {
			list = append(list, m.describeShareGroup(id))
		}
		m.reply(from, list)
	})
}

// describeShareGroup returns a group's ShareGroupDescribe entry, or GROUP_ID_NOT_FOUND.
func (m *Machine) describeShareGroup(id string) kmsg.ShareGroupDescribeResponseGroup {
	g := m.findShareGroup(id)
	if g == nil {
		resp := ShareDescribeError(id, kerr.GroupIDNotFound)
		resp.ErrorMessage = m.shareGroupNotFoundError(id).Message()
		return resp
	}

	resp := kmsg.NewShareGroupDescribeResponseGroup()
	resp.GroupID = id
	resp.GroupState = g.stateName()
	resp.Assignor = simpleAssignorName
	resp.GroupEpoch = g.epoch
	resp.AssignmentEpoch = g.assignmentEpoch
	for _, memberID := range g.memberIDs() {
		member := g.members[memberID]
		entry := kmsg.ShareGroupDescribeResponseGroupMember{
			MemberID:             member.id,
			RackID:               member.rack,
			MemberEpoch:          member.epoch,
			ClientID:             member.clientID,
			ClientHost:           member.clientHost,
			SubscribedTopicNames: member.topics,
		}
		for _, t := range describeAssignment(member.assigned, m.topics).TopicPartitions {
			entry.Assignment.TopicPartitions = append(entry.Assignment.TopicPartitions,
				kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{
					TopicID:    t.TopicID,
					Topic:      t.Topic,
					Partitions: t.Partitions,
				})
		}
		resp.Members = append(resp.Members, entry)
	}
	return resp
}

// InitializedSharePartitions replies with an Assignment of the partitions that have state. It is
// empty if there is no such share group.
func (m *Machine) InitializedSharePartitions(now time.Time, from coordinator.Token, id string) coordinator.Result {
	return m.runEvent(now, func() {
		initialized := Assignment{}
		if g := m.findShareGroup(id); g != nil {
			initialized = g.partitions.initialized()
		}
		m.reply(from, initialized)
	})
}

// checkIdle returns an error unless the group's state may be altered or deleted now.
func (g *shareGroup) checkIdle() *apiError {
	switch {
	case !g.isEmpty():
		return &apiError{Code: kerr.NonEmptyGroup, Text: kerr.NonEmptyGroup.Description}
	case g.operation != nil:
		return protocol.NewAPIError(
			kerr.CoordinatorLoadInProgress, "Another change to the state of share group %s is in progress.", g.id,
		)
	}
	return nil
}

// StartOffsets holds the new start offsets of share partitions, by topic ID and partition.
type StartOffsets map[UUID]map[int32]int64

// AlterShareOffsetsResult is the reply of AlterShareOffsets.
type AlterShareOffsetsResult struct {
	Err    *protocol.APIError // Error for the whole request.
	Failed map[sharecoord.Key]*protocol.APIError
}

// AlterShareOffsets resets share partitions of an empty group, which it creates if necessary, and
// replies with an AlterShareOffsetsResult once the share coordinator has responded.
//
// Unlike Kafka 4.4, it starts a new group epoch. That becomes the state epoch, which fences a
// partition leader that still holds the old state (KAFKA-20910).
func (m *Machine) AlterShareOffsets(
	now time.Time, from coordinator.Token, c Client, id string, offsets StartOffsets,
) coordinator.Result {
	return m.runEvent(now, func() {
		if apiErr := m.startAlterShareOffsets(from, c, id, offsets); apiErr != nil {
			m.reply(from, AlterShareOffsetsResult{Err: apiErr})
		}
	})
}

// startAlterShareOffsets implements AlterShareOffsets. If it returns an error, the caller replies.
// Otherwise it replies itself: immediately if none of the partitions exists, or else when the share
// coordinator has responded.
func (m *Machine) startAlterShareOffsets(
	from coordinator.Token, c Client, id string, offsets StartOffsets,
) *apiError {
	g := m.findShareGroup(id)
	if g == nil {
		if m.groups[id] != nil {
			return m.shareGroupNotFoundError(id)
		}
		g = newShareGroup(id)
	}
	if apiErr := g.checkIdle(); apiErr != nil {
		return apiErr
	}

	result := AlterShareOffsetsResult{Failed: map[sharecoord.Key]*apiError{}}
	partitions := Assignment{} // the requested partitions that exist
	for topic, starts := range offsets {
		info, _ := m.topics.ByID(topic)
		for partition := range starts {
			if partition < 0 || partition >= info.Partitions {
				key := sharecoord.Key{Group: id, TopicID: topic, Partition: partition}
				result.Failed[key] = sharecoord.ErrorResponse(kerr.UnknownTopicOrPartition).Err
				continue
			}
			partitions[topic] = append(partitions[topic], partition)
		}
		slices.Sort(partitions[topic])
	}
	if len(partitions) == 0 {
		m.reply(from, result)
		return nil
	}
	if apiErr := m.markInitializing(g, c, partitions); apiErr != nil {
		return apiErr
	}

	m.groups[id] = g
	// The new epoch becomes the state epoch, which fences a leader that holds the old state.
	m.bumpShareGroupEpoch(g)
	var requests []sharecoord.Request
	for _, topic := range sortedTopics(partitions) {
		for _, partition := range partitions[topic] {
			requests = append(requests, g.initializeRequest(topic, partition, offsets[topic][partition]))
		}
	}

	m.startShareOperation(g, requests, func(responses []sharecoord.Response) {
		succeeded := Assignment{}
		for i := range requests {
			key := requests[i].Key
			if responses[i].Err != nil {
				result.Failed[key] = responses[i].Err
			} else {
				succeeded[key.TopicID] = append(succeeded[key.TopicID], key.Partition)
			}
		}
		result.Err = m.markInitialized(g, succeeded)
		m.logEvent(g, "altered share group start offsets", "partitions", len(requests), "failed", len(result.Failed))
		m.reply(from, result)
	})
	return nil
}

// DeleteShareOffsets deletes an empty group's state in the named topics, which must be distinct. It
// replies with a *kmsg.DeleteShareGroupOffsetsResponse once the share coordinator has responded.
func (m *Machine) DeleteShareOffsets(
	now time.Time, from coordinator.Token, id string, names []string,
) coordinator.Result {
	return m.runEvent(now, func() {
		if apiErr := m.startDeleteShareOffsets(from, id, names); apiErr != nil {
			m.reply(from, &kmsg.DeleteShareGroupOffsetsResponse{
				ErrorCode:    apiErr.Code.Code,
				ErrorMessage: apiErr.Message(),
			})
		}
	})
}

// startDeleteShareOffsets implements DeleteShareOffsets. If it returns an error, the caller
// replies. Otherwise it replies itself. A topic that is unknown or has no state fails individually.
func (m *Machine) startDeleteShareOffsets(from coordinator.Token, id string, names []string) *apiError {
	g := m.findShareGroup(id)
	if g == nil {
		return m.shareGroupNotFoundError(id)
	}
	if apiErr := g.checkIdle(); apiErr != nil {
		return apiErr
	}

	var topics []UUID
	resp := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	for _, name := range names {
		entry := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: name, ErrorCode: kerr.UnknownTopicOrPartition.Code}
		t, exists := m.topics.ByName(name)
		_, hasState := g.partitions[t.ID]
		switch {
		case !exists:
			entry.ErrorMessage = &kerr.UnknownTopicOrPartition.Description
		case !hasState:
			entry.ErrorMessage = kmsg.StringPtr("There is no offset information to delete.")
		default:
			entry.TopicID = t.ID
			entry.ErrorCode = 0
			topics = append(topics, t.ID)
		}
		resp.Topics = append(resp.Topics, entry)
	}

	return m.deleteShareState(g, topics, func(failed map[UUID]*apiError) {
		for i := range resp.Topics {
			entry := &resp.Topics[i]
			if apiErr := failed[entry.TopicID]; apiErr != nil {
				entry.ErrorCode = apiErr.Code.Code
				entry.ErrorMessage = apiErr.Message()
			}
		}
		m.reply(from, resp)
	})
}

// deleteShareGroup deletes the state of an empty group and then the group. It calls done with the
// result, possibly in a later event.
func (m *Machine) deleteShareGroup(g *shareGroup, done func(*kerr.Error)) {
	if apiErr := g.checkIdle(); apiErr != nil {
		done(apiErr.Code)
		return
	}
	apiErr := m.deleteShareState(g, sortedTopics(g.partitions), func(failed map[UUID]*apiError) {
		if topics := sortedTopics(failed); len(topics) > 0 {
			done(failed[topics[0]].Code)
			return
		}
		done(m.deleteGroup(g.id)) // Fails if a member has joined meanwhile.
	})
	if apiErr != nil {
		done(apiErr.Code)
	}
}
