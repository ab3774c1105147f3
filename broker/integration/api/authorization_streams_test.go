package api

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/protocol"
)

const sampleStreamsGroup = "group.streams"

func streamsJoinRequest(group string) *kmsg.StreamsGroupHeartbeatRequest {
	none := []kmsg.TaskIDs{}
	return &kmsg.StreamsGroupHeartbeatRequest{
		Version:                1,
		Group:                  group,
		MemberID:               "member",
		RebalanceTimeoutMillis: 60_000,
		ActiveTasks:            none,
		StandbyTasks:           none,
		WarmupTasks:            none,
		Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{
				SubtopologyID: "0",
				SourceTopics:  []string{sampleTopic},
			}},
		},
	}
}

func joinSampleStreamsGroup(t *testing.T, admin *protocol.Client) {
	t.Helper()
	require.Zero(t,
		mustRequest(t, admin, streamsJoinRequest(sampleStreamsGroup)).(*kmsg.StreamsGroupHeartbeatResponse).ErrorCode)
}

func streamsGroupSamples() (all []sample) {
	topic, group := aclOn(kmsg.ACLResourceTypeTopic), aclOn(kmsg.ACLResourceTypeGroup)
	const read, describe = kmsg.ACLOperationRead, kmsg.ACLOperationDescribe
	add := func(onGroup kmsg.ACLOperation, req kmsg.Request) {
		key, request := kmsg.Key(req.Key()), func() kmsg.Request { return req }
		all = append(all,
			sample{
				key:     key,
				need:    group(onGroup),
				name:    sampleStreamsGroup,
				with:    []handlers.RequiredACL{topic(describe)},
				request: request,
			},
			sample{key: key, need: topic(describe), with: []handlers.RequiredACL{group(onGroup)}, request: request})
	}
	add(read, streamsJoinRequest(sampleStreamsGroup))
	add(describe, &kmsg.StreamsGroupDescribeRequest{Version: 1, Groups: []string{sampleStreamsGroup}})
	// The invalid config makes each creation fail, so that every heartbeat attempts it.
	const changelog = "topic.changelog"
	stateful := streamsJoinRequest("group.stateful")
	stateful.Topology.Subtopologies[0].StateChangelogTopics = []kmsg.TopicInfo{{
		Topic:   changelog,
		Configs: []kmsg.TopicInfoConfig{{Key: "invalid"}},
	}}
	creation := sample{
		key:     kmsg.StreamsGroupHeartbeat,
		need:    aclOn(kmsg.ACLResourceTypeCluster)(kmsg.ACLOperationCreate),
		with:    []handlers.RequiredACL{group(read), topic(describe)},
		request: func() kmsg.Request { return stateful },
		hidden: func(resp kmsg.Response) bool {
			status := fmt.Sprint(resp.(*kmsg.StreamsGroupHeartbeatResponse).Status)
			return !regexp.MustCompile(`Creation failed: \S*` + changelog).MatchString(status)
		},
	}
	all = append(all, creation)
	creation.need, creation.name = topic(kmsg.ACLOperationCreate), changelog
	return append(all, creation,
		sample{
			key:  kmsg.StreamsGroupTopologyDescriptionUpdate,
			need: group(read),
			name: sampleStreamsGroup,
			request: func() kmsg.Request {
				return &kmsg.StreamsGroupTopologyDescriptionUpdateRequest{Group: sampleStreamsGroup}
			},
		})
}
