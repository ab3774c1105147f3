package api

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/internal/server/sharecoord"
	"minikafka/protocol"
)

const sampleShareGroup = "group.share"

// joinSampleShareGroup adds a member to sampleShareGroup and waits until it is assigned sampleTopic.
func joinSampleShareGroup(t *testing.T, admin *protocol.Client) {
	t.Helper()
	join := &kmsg.ShareGroupHeartbeatRequest{
		Version:              1,
		GroupID:              sampleShareGroup,
		MemberID:             "member",
		SubscribedTopicNames: []string{sampleTopic},
	}
	require.Eventually(t, func() bool {
		a := mustRequest(t, admin, join).(*kmsg.ShareGroupHeartbeatResponse).Assignment
		return a != nil && len(a.TopicPartitions) > 0
	}, time.Minute, time.Millisecond)
}

func shareGroupSamples() []sample {
	topic := aclOn(kmsg.ACLResourceTypeTopic)
	group := aclOn(kmsg.ACLResourceTypeGroup)
	cluster := aclOn(kmsg.ACLResourceTypeCluster)
	const read, remove, describe = kmsg.ACLOperationRead, kmsg.ACLOperationDelete, kmsg.ACLOperationDescribe
	// The group has no members, so that its topics are checked too.
	const idle = "group.idle"
	alter := func(partition int32) kmsg.Request {
		return &kmsg.AlterShareGroupOffsetsRequest{GroupID: idle, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
			{
				Topic:      sampleTopic,
				Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition}},
			},
		}}
	}
	var all []sample
	add := func(name string, onGroup, onTopic kmsg.ACLOperation, before, req kmsg.Request) {
		key, request := kmsg.Key(req.Key()), func() kmsg.Request { return req }
		all = append(all,
			sample{
				key:     key,
				need:    group(onGroup),
				name:    name,
				with:    []handlers.RequiredACL{topic(onTopic)},
				before:  before,
				request: request,
			},
			sample{
				key:     key,
				need:    topic(onTopic),
				with:    []handlers.RequiredACL{group(onGroup)},
				before:  before,
				request: request,
			})
	}
	add(idle, read, describe, nil, &kmsg.ShareGroupHeartbeatRequest{
		Version:              1,
		GroupID:              idle,
		MemberID:             "m",
		MemberEpoch:          5,
		SubscribedTopicNames: []string{sampleTopic},
	})
	add(sampleShareGroup, describe, describe, nil, &kmsg.ShareGroupDescribeRequest{
		Version:  1,
		GroupIDs: []string{sampleShareGroup},
	})
	add(idle, describe, describe, nil,
		&kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{
			{
				GroupID: idle,
				Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{
					Topic:      sampleTopic,
					Partitions: []int32{0},
				}},
			},
		}})
	add(idle, read, read, nil, alter(noPartition))
	add(idle, remove, read, alter(0), &kmsg.DeleteShareGroupOffsetsRequest{
		GroupID: idle,
		Topics:  []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: sampleTopic}},
	})
	for op := sharecoord.Initialize; op <= sharecoord.ReadSummary; op++ {
		req := sharecoord.EncodeRequests([]sharecoord.Request{{
			Operation: op,
			Key:       sharecoord.Key{Group: idle, Partition: noPartition},
		}})
		all = append(all, sample{
			key:     kmsg.Key(req.Key()),
			need:    cluster(kmsg.ACLOperationClusterAction),
			request: func() kmsg.Request { return req },
		})
	}
	return all
}
